#include <inttypes.h>
#include <stdlib.h>

#include "server/commands/keyed_records.h"
#include "tools/recovery/backup/backup.h"

/* Loads the idempotency keys of the backup. One that a keyspace lacked would let a retry run twice. */
enum { BATCH_BYTES = 256 << 10, BATCH_RECORDS = 1024 };

struct placed { /* two arguments of KEYEDLOAD */
    struct kv_slice key, rows;
};

static int reply_fail(const struct kvctl *k)
{
    kvctl_say(k, "keyspace %s: a partition does not take the records of idempotency keys", k->keyspace);
    return EXIT_INTERNAL;
}

static int rule_read(struct kvctl *k, const struct kv_key_rule **rule)
{
    const struct kv_map_info *map;
    struct kv_result result;
    if (kv_map_read(k->kv, true, &map, &result) != KV_OK) return kvctl_fail(k, &result);
    *rule = kv_client_rule(kv_client_of(k->kv));
    return *rule != NULL ? EXIT_OK : reply_fail(k);
}

static int placed_cmp(const void *a, const void *b)
{
    return kv_slice_cmp(((const struct placed *)a)->key, ((const struct placed *)b)->key);
}

/* Sorted, they take one request for each partition. */
static int placed_send(struct kvctl *k, struct placed *list, size_t count)
{
    struct kv_result result;
    qsort(list, count, sizeof *list, placed_cmp);
    for (size_t at = 0; at < count; at += (size_t)result.number) {
        if (kv_command(k->kv, KV_OP_KEYEDLOAD, &list[at].key, 2 * (uint32_t)(count - at), &result) != KV_OK)
            return kvctl_fail(k, &result);
        if (result.number < 1) return reply_fail(k);
    }
    return EXIT_OK;
}

int restore_keyed_flush(struct restore *r, struct keyed_batch *b)
{
    struct placed list[KEYED_PLACES_MAX * BATCH_RECORDS];
    struct kv_arena keys = {0};
    const struct kv_key_rule *rule = &kv_key_rule_default;
    struct backup_record record;
    struct kv_key places[KEYED_PLACES_MAX];
    struct kv_slice rows;
    size_t count = 0;
    if (b->count == 0) return EXIT_OK;
    int code = b->records.failed ? EXIT_INTERNAL : rule_read(r->k, &rule);
    for (struct kv_slice rest = kv_buf_slice(&b->records); code == EXIT_OK && backup_record_next(&rest, &record);) {
        uint32_t found = keyed_record_place(&record, b->saved, rule, places, &rows);
        b->left_out += found == 0;
        for (uint32_t i = 0; i < found; i++) {
            list[count] = (struct placed){kv_arena_copy(&keys, kv_key_slice(&places[i])), rows};
            if (list[count++].key.data == NULL) code = EXIT_INTERNAL;
        }
    }
    if (code == EXIT_OK) code = placed_send(r->k, list, count);
    kv_arena_free(&keys);
    kv_buf_clear(&b->records);
    b->count = 0;
    return code;
}

int restore_keyed_add(struct restore *r, struct keyed_batch *b, struct kv_slice record)
{
    kv_buf_append_slice(&b->records, record);
    return ++b->count < BATCH_RECORDS && b->records.size < BATCH_BYTES ? EXIT_OK : restore_keyed_flush(r, b);
}

void restore_keyed_end(struct restore *r, struct keyed_batch *b, const char *source)
{
    if (b->left_out > 0)
        kvctl_say(r->k,
                  "%s: %" PRIu64 " idempotency keys are not restored, so a retry runs again: they do not fit "
                  "this kind of partitioning",
                  source, b->left_out);
    kv_buf_free(&b->records);
}
