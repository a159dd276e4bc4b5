#include "tools/kvctl/backup/backup.h"

/* Until its upgrade is finalized, a cluster has no hidden keyspaces and cannot swap. A restore then loads the target
 * itself, and only one whose keys are absent or given up by name. The next release deletes this file. */

int restore_in_place_check(struct restore *r)
{
    const struct kv_map_info *map;
    struct kv_result result;
    if (kv_map_read(r->k->kv, true, &map, &result) != KV_OK) return kvctl_fail(r->k, &result);
    r->is_in_place = map->feature_level < kv_op_feature(KV_OP_KSRESTORE);
    for (const struct restore_item *item = r->items; r->is_in_place && item < r->items + r->item_count; item++) {
        bool is_free = item->present == nullptr || item->is_empty || item->discards;
        if (is_free && !r->refills) continue;
        kvctl_say(r->k,
                  "nothing is restored: the keys of keyspace %.*s can be kept for an undo only at feature level 6; "
                  "next: kvctl upgrade finalize, or restore --as another name, or give them up with --discard %.*s",
                  (int)item->wanted.name.size, (const char *)item->wanted.name.data, (int)item->wanted.name.size,
                  (const char *)item->wanted.name.data);
        return EXIT_CONDITION;
    }
    return EXIT_OK;
}

/* The idempotency key of a write that the restore undoes would swallow that write's retry. */
static int records_clear(struct kvctl *k, const struct kv_keyspace *target)
{
    struct kv_result result;
    struct kv_key at, end;
    kv_key_start(target->kind, target->id, &at);
    kv_key_end(target->kind, target->id, &end);
    while (kv_slice_cmp(kv_key_slice(&at), kv_key_slice(&end)) < 0) {
        const struct kv_slice args[] = {kv_key_slice(&at), kv_key_slice(&end)};
        if (kv_command(k->kv, KV_OP_KEYEDCLEAR, args, 2, &result) != KV_OK) return kvctl_fail(k, &result);
        if (result.value.size > sizeof at.bytes || kv_slice_cmp(result.value, args[0]) <= 0) return EXIT_INTERNAL;
        memcpy(at.bytes, result.value.data, at.size = (uint16_t)result.value.size);
    }
    return EXIT_OK;
}

/* A flush also deletes elements that have no key. An AP keyspace may hold tombstones, so it is created again. */
int restore_in_place_empty(struct restore *r, const struct restore_item *item)
{
    const struct kv_keyspace *present = item->present;
    struct kv_result result;
    if (present == nullptr || (present->mode == KV_MODE_CP && r->replay != nullptr)) return EXIT_OK;
    if (present->mode == KV_MODE_AP) {
        struct kv_keyspace wanted = item->wanted;
        wanted.based_on = present->id;
        wanted.database = item->database != 0 ? item->database : present->database;
        return restore_keyspace_define(r->k, KV_OP_KSCREATE, &wanted);
    }
    int code = backup_use(r->k, present->name);
    if (code == EXIT_OK) code = records_clear(r->k, present);
    if (code != EXIT_OK || present->is_protected) return code;
    return kv_command(r->k->kv, KV_OP_FLUSHDB, nullptr, 0, &result) == KV_OK ? EXIT_OK : kvctl_fail(r->k, &result);
}
