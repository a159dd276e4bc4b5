#include <stdarg.h>
#include <stdlib.h>

#include "client/wire/zone.h"
#include "server/backup/restore_plan.h"
#include "server/commands/collection/element_key.h"
#include "server/commands/entry_rules.h"
#include "server/core/archive_hold.h"
#include "storage/format/string_form.h"
#include "tools/kvctl/keyspace/zones.h"
#include "tools/recovery/archive/fetch.h"
#include "tools/recovery/commands/archive.h"
#include "tools/recovery/standby/role_row.h"

/* Everything that a restore needs of the backup and of the cluster is checked here, before anything is changed. */

struct plan {
    struct restore *r;
    struct node *nodes;
    uint32_t node_count;
    struct kv_keyspace *present;
    uint32_t present_count;
};

__attribute__((format(printf, 3, 4))) static int refuse(const struct restore *r, const struct restore_item *item,
                                                        const char *format, ...)
{
    char why[512];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(why, sizeof why, format, args);
    va_end(args);
    kvctl_say(r->k, "nothing is restored: keyspace %.*s %s", (int)item->wanted.name.size,
              (const char *)item->wanted.name.data, why);
    return EXIT_CONDITION;
}

/* ---- the cluster ---- */

/* Stores nothing, because a second record is refused. It also shows that the user's rights allow a restore. */
static int value_probe(struct kvctl *k, struct kv_slice key, size_t size, bool *fits)
{
    struct kv_buf bytes = {0};
    struct backup_record record;
    struct kv_result result = {.err = KV_NO_MEMORY, .text = "out of memory"};
    if (size > VALUE_WHOLE_BYTES_MAX) size = VALUE_WHOLE_BYTES_MAX; /* a longer string comes in pieces */
    uint8_t *zeros = calloc(1, size + 1);
    if (zeros != NULL)
        backup_put_value(&bytes, key, &(struct value){.type = VALUE_STRING, .payload = kv_slice(zeros, size)});
    if (!bytes.failed && backup_record_next(&(struct kv_slice){bytes.data, bytes.size}, &record))
        (void)kv_command(k->kv, KV_OP_KVRESTORE, (struct kv_slice[]){key, record.data, key, kv_str("")}, 4, &result);
    kv_buf_free(&bytes);
    free(zeros);
    *fits =
        result.err == KV_BAD_ARGUMENT || (result.err == KV_DENIED && strstr(result.text, HOLD_READ_ONLY_WHY) != NULL);
    return *fits || result.err == KV_TOO_BIG ? EXIT_OK : kvctl_fail(k, &result);
}

/* The definition of `default` has no limit. The map has it. */
static int default_fits(struct kvctl *k, size_t size, bool *fits)
{
    const struct kv_map_info *map;
    struct kv_result result;
    if (kv_map_read(k->kv, true, &map, &result) != KV_OK) return kvctl_fail(k, &result);
    for (const struct kv_keyspace *s = map->keyspaces; s < map->keyspaces + map->keyspace_count; s++)
        if (kv_keyspace_is_default(s) && s->value_bytes_max != 0) *fits = size <= s->value_bytes_max;
    return EXIT_OK;
}

static bool stores(const struct node *n)
{
    return n->state != KV_NODE_REMOVED && (n->roles == 0 || (n->roles & KV_NODE_STORAGE) != 0);
}

static uint32_t storage_nodes(const struct plan *p, const struct kv_keyspace *k)
{
    uint32_t count = 0;
    for (const struct node *n = p->nodes; n < p->nodes + p->node_count; n++)
        count += kv_zone_is_allowed(k, kv_str(n->zone)) && n->state == KV_NODE_UP && stores(n);
    return count;
}

static int nodes_check(const struct plan *p, const struct restore_item *item)
{
    if (storage_nodes(p, &(struct kv_keyspace){0}) == 0)
        return refuse(p->r, item, "has no node that takes replicas; next: kvctl node list");
    for (const struct node *n = p->nodes; n < p->nodes + p->node_count; n++) {
        if (!stores(n)) continue;
        if (json_is_true(json_object_get(n->json, "full")))
            return refuse(p->r, item, "needs room, and the disk of node %u is full; next: free some", n->id);
        if (n->json != NULL || item->saved.mode != KV_MODE_AP) continue;
        (void)refuse(p->r, item,
                     "is AP, so its rows go to all owners, and node %u does not answer; next: start or remove that "
                     "node, or restore CP keyspaces with --keyspace",
                     n->id);
        return EXIT_NO_QUORUM;
    }
    return EXIT_OK;
}

static int unanswered(const struct restore *r, const struct restore_item *item, int code)
{
    if (code == EXIT_NO_QUORUM || code == EXIT_TIMEOUT)
        (void)refuse(r, item, "has a partition that does not answer; next: kvctl doctor");
    return code;
}

/* Finds out how many partitions of a CP keyspace wait for a restore. That also shows that all have a leader. */
static int closed_count(struct restore *r, const struct restore_item *item, uint32_t *partitions, uint32_t *closed)
{
    struct session s;
    session_init(&s, r->k, NULL);
    enum kv_err err = fetch_count_closed(&s.link, item->present, partitions, closed);
    return err == KV_OK ? EXIT_OK : unanswered(r, item, session_fail(&s, err));
}

/* Counting an AP keyspace also shows that every partition has all its owners. */
static int keys_count(struct restore *r, struct restore_item *item)
{
    uint64_t count;
    int code = backup_keys_count(r->k, item->wanted.name, item->saved.mode == KV_MODE_AP, &count);
    if (code != EXIT_OK) return code;
    item->is_empty = count == 0;
    return backup_use(r->k, kv_str("default"));
}

static int present_check(struct restore *r, struct restore_item *item)
{
    if (item->present->mode != item->saved.mode || item->present->conflict != item->saved.conflict)
        return refuse(r, item, "exists with another mode or conflict rule; next: drop it, or restore with --as");
    bool is_ap = item->saved.mode == KV_MODE_AP, replaces = r->replaces || item->discards;
    if (is_ap ? replaces : r->refills) return EXIT_OK;
    uint32_t partitions = 0, closed = 0;
    int code = is_ap ? EXIT_OK : closed_count(r, item, &partitions, &closed);
    if (code == EXIT_OK && closed == 0) code = keys_count(r, item);
    else item->is_empty = closed == partitions;
    if (code != EXIT_OK || item->is_empty) return code;
    if (closed > 0 && (!replaces || item->discards))
        return refuse(r, item, "has partitions that wait for a restore; next: --lost restores them alone, --force all");
    const struct kv_map_info *map = kv_client_map(kv_client_of(r->k->kv));
    if (replaces && !item->discards && map != NULL && map->feature_level < ENTRY_SWAPPED_NAMES)
        return refuse(r, item,
                      "has keys, which cannot be replaced before the upgrade is finalized; next: restore it --as "
                      "another name, or kvctl upgrade finalize");
    if (replaces) return EXIT_OK;
    return refuse(r, item, "is not empty; next: restore it --as another name, or --force to replace its keys");
}

/* ---- the definition ---- */

/* Until it is altered, `default` has no number of replicas in its definition. */
static uint32_t default_replicas(const struct plan *p)
{
    const struct kv_map_info *map = kv_client_map(kv_client_of(p->r->k->kv));
    for (uint32_t i = 0; map != NULL && i < map->partition_count; i++)
        if (map->partitions[i].keyspace == p->present[0].id) return map->partitions[i].node_count;
    return 1;
}

/* Nobody creates `default`, so it gets the saved settings unless it was altered here. */
static bool takes_settings(const struct restore_item *item, bool gets_zones)
{
    return item->present != NULL && kv_keyspace_is_default(item->present) && item->present->replicas == 0 &&
           kv_keyspace_is_default(&item->saved) && (item->saved.replicas != 0 || gets_zones);
}

static bool is_within_zones(const struct kv_keyspace *k, const struct kv_keyspace *asked)
{
    for (uint32_t i = 0; i < k->zone_count; i++)
        if (!kv_zone_is_allowed(asked, k->zones[i])) return false;
    return k->zone_count > 0 || asked->zone_count == 0;
}

static int settings_take(const struct plan *p, struct restore_item *item, struct kv_keyspace fitted)
{
    const struct kv_map_info *map;
    struct kv_result result;
    if (kv_map_read(p->r->k->kv, true, &map, &result) != KV_OK) return kvctl_fail(p->r->k, &result);
    uint32_t present = default_replicas(p), saved = restore_saved_replicas(&fitted);
    item->wanted = restore_default_alteration(item->present, present, &fitted);
    if (item->wanted.replicas == 0 && saved != present)
        kvctl_say(p->r->k, "keyspace default keeps its replicas; it was saved with %u", saved);
    return EXIT_OK;
}

static int definition_fit(const struct plan *p, struct restore_item *item)
{
    struct restore *r = p->r;
    struct kv_slice name = item->wanted.name;
    bool fits = true;
    struct kv_keyspace asked = {0};
    if (!zones_parse(r->k, r->zones, &asked)) return EXIT_USAGE;
    item->is_altered = !r->refills && takes_settings(item, asked.zone_count > 0);
    bool keeps_settings = item->present != NULL && !item->is_altered;
    if (keeps_settings && item->present->mode == KV_MODE_CP) {
        item->wanted = *item->present;
        if (is_within_zones(item->present, &asked)) return EXIT_OK;
        return refuse(r, item, "exists, and may be outside these zones; next: kvctl keyspace alter --zones");
    }
    struct kv_keyspace model = keeps_settings && !r->replaces ? *item->present : item->saved;
    if (keeps_settings && item->present->zone_count > 0) { /* also if it is created again */
        model.zone_count = item->present->zone_count;
        memcpy(model.zones, item->present->zones, sizeof model.zones);
    }
    (void)zones_parse(r->k, r->zones, &model);
    if (model.zone_count == 0 && storage_nodes(p, &model) == 0)
        return refuse(r, item, "has no node that may take replicas; next: kvctl node list");
    if (storage_nodes(p, &model) == 0)
        return refuse(r, item, "has no node in its zones, such as %.*s; next: start one with --zone, or give --zones",
                      (int)model.zones[0].size, (const char *)model.zones[0].data);
    item->wanted = restore_definition(&model, storage_nodes(p, &model));
    if (item->is_altered) return settings_take(p, item, item->wanted);
    item->wanted.name = name;
    if (kv_slice_eq(name, kv_str("system")) || hidden_name_restore(name) != 0)
        return refuse(r, item, "is a reserved name; next: choose another");
    int code = model.value_bytes_max == 0 ? EXIT_OK : value_probe(r->k, kv_str("key"), model.value_bytes_max, &fits);
    if (!fits) item->wanted.value_bytes_max = 0; /* the cluster's lower limit, which the values may still meet */
    return code;
}

/* ---- the records ---- */

struct border { /* a partition boundary that can separate elements from their key */
    struct element_key anchor;
    uint32_t split; /* its index among the split keys of a keyspace that is to be created */
    bool divides;
};

struct survey {
    const struct restore *r;
    const struct restore_item *item;
    struct border *borders;
    uint32_t border_count;
    size_t value_bytes_max;
    struct kv_buf largest; /* the key of that value, for messages */
    uint64_t bytes;
    int code;
};

static void border_add(struct survey *s, struct kv_slice boundary, uint32_t split)
{
    struct border *b = &s->borders[s->border_count];
    *b = (struct border){.split = split};
    s->border_count += element_boundary_cuts(s->item->wanted.kind, boundary, &b->anchor);
}

static int borders_find(struct survey *s)
{
    struct kvctl *k = s->r->k;
    const struct kv_keyspace *wanted = &s->item->wanted;
    struct kv_result result;
    struct kv_key key;
    if (wanted->mode == KV_MODE_AP || wanted->kind == KV_KEY_HASH) return EXIT_OK;
    if (kv_command(k->kv, KV_OP_KVMAP, NULL, 0, &result) != KV_OK) return kvctl_fail(k, &result);
    const struct kv_map_info *map = kv_client_map(kv_client_of(k->kv));
    s->borders = calloc((size_t)map->partition_count + wanted->split_count + 1, sizeof *s->borders);
    if (s->borders == NULL) return refuse(s->r, s->item, "cannot be checked: out of memory");
    for (uint32_t i = 0; s->item->present != NULL && i < map->partition_count; i++)
        if (map->partitions[i].keyspace == wanted->id) border_add(s, map->partitions[i].from, 0);
    for (uint32_t i = 0; s->item->present == NULL && i < wanted->split_count; i++)
        if (kv_key_range(wanted->rule.keyspace, wanted->splits[i], &key) == KV_OK) border_add(s, kv_key_slice(&key), i);
    return EXIT_OK;
}

static bool record_check(void *context, struct kv_slice bytes)
{
    struct survey *s = context;
    const struct kv_keyspace *wanted = &s->item->wanted;
    struct backup_record record;
    struct element_key prefix;
    struct kv_key key;
    struct value v = {0};
    s->bytes += bytes.size;
    if (!backup_record_next(&bytes, &record)) return true;
    uint8_t kind = record.data.data[0];
    if (kind == BACKUP_KEYED) return true;
    if (kv_key_encode(&wanted->rule, record.key, &key) != KV_OK)
        s->code = refuse(s->r, s->item, "does not list the label of key '%.*s'; next: kvctl keyspace alter --group",
                         record.key.size < 80 ? (int)record.key.size : 80, (const char *)record.key.data);
    else if ((kind == BACKUP_AP) != (wanted->mode == KV_MODE_AP) ||
             (kind == BACKUP_VALUE && !backup_value_read(backup_body(record.data), &v)))
        s->code = refuse(s->r, s->item, "has a record that this version of kvd does not know");
    if (s->code != EXIT_OK || kind != BACKUP_VALUE) return s->code == EXIT_OK;
    if (v.type == VALUE_STRING && backup_string_size(&v) > s->value_bytes_max) {
        s->value_bytes_max = backup_string_size(&v);
        kv_buf_clear(&s->largest);
        output_name(&s->largest, record.key);
    }
    if (!value_may_have_elements(&v) || s->border_count == 0) return true;
    element_prefix(wanted->kind, kv_key_slice(&key), &prefix);
    for (struct border *b = s->borders; b < s->borders + s->border_count; b++)
        b->divides |= memcmp(b->anchor.bytes, prefix.bytes, b->anchor.size) == 0;
    return true;
}

/* A keyspace that is to be created does without such a boundary. */
static int borders_settle(const struct survey *s, struct restore_item *item)
{
    struct kv_keyspace *k = &item->wanted;
    for (uint32_t i = s->border_count; i-- > 0;) {
        uint32_t at = s->borders[i].split;
        if (!s->borders[i].divides) continue;
        if (item->present != NULL)
            return refuse(s->r, item,
                          "has a partition boundary that would divide a collection; next: kvctl keyspace merge where "
                          "a boundary is over %d bytes or ends in a zero byte, or drop the keyspace",
                          ELEMENT_ANCHOR_BYTES);
        k->split_count--;
        memmove(k->splits + at, k->splits + at + 1, (k->split_count - at) * sizeof *k->splits);
    }
    return EXIT_OK;
}

static int records_check(struct restore *r, struct restore_item *item)
{
    struct survey s = {.r = r, .item = item};
    s.code = borders_find(&s);
    if (s.code == EXIT_OK && !backup_records(&r->dir, &item->saved, record_check, &s) && s.code == EXIT_OK)
        s.code = backup_fail(r->k, &r->dir);
    if (s.code == EXIT_OK) s.code = borders_settle(&s, item);
    free(s.borders);
    item->bytes = s.bytes + (r->replay_bytes != NULL ? r->replay_bytes(r, item) : 0);
    bool fits = s.value_bytes_max <= item->wanted.value_bytes_max;
    if (s.code == EXIT_OK && item->wanted.value_bytes_max == 0)
        s.code = value_probe(r->k, kv_str("key"), s.value_bytes_max, &fits);
    if (s.code == EXIT_OK && fits && kv_slice_eq(item->wanted.name, kv_str("default")))
        s.code = default_fits(r->k, s.value_bytes_max, &fits);
    if (s.code == EXIT_OK && !fits)
        s.code =
            refuse(r, item,
                   "has a value of %zu bytes in key '%.*s', which is over the limit here; next: kvctl keyspace alter "
                   "--max-value, or restore it --as a new keyspace, or into a cluster that was started with a higher "
                   "limit.value",
                   s.value_bytes_max, (int)s.largest.size, s.largest.size == 0 ? "" : (const char *)s.largest.data);
    kv_buf_free(&s.largest);
    return s.code;
}

/* ---- room ---- */

static const struct restore_item *item_replacing(const struct restore *r, uint64_t keyspace)
{
    for (const struct restore_item *item = r->items; item < r->items + r->item_count; item++)
        if (item->present != NULL && item->present->id == keyspace) return item;
    return NULL;
}

/* At most: the free space, and what the node's data file takes beside the keys that stay. UINT64_MAX: it does not say.
 * Sets *can_discard if the restore replaces keys there. */
static uint64_t room_of(const struct restore *r, const struct node *n, bool *can_discard)
{
    if (json_object_get(n->json, "free_bytes") == NULL) return UINT64_MAX;
    json_t *groups = json_object_get(n->json, "groups");
    uint64_t used = nodes_number(n->json, "disk_bytes") - nodes_number(n->json, "log_bytes"), kept = 0;
    for (size_t i = 0; i < json_array_size(groups); i++) {
        json_t *g = json_array_get(groups, i);
        const struct restore_item *item = item_replacing(r, nodes_number(g, "keyspace"));
        bool is_given_up = item != NULL && (item->is_empty || (item->discards && item->saved.mode == KV_MODE_CP));
        if (!is_given_up) kept += nodes_number(g, "bytes");
        *can_discard |= !is_given_up && item != NULL && item->saved.mode == KV_MODE_CP && !r->refills;
    }
    return nodes_number(n->json, "free_bytes") + (used > kept ? used - kept : 0);
}

/* Refuses only what cannot fit under any placement. No node needs room for more than one copy of the backup. */
static int room_check(const struct plan *p)
{
    const struct restore *r = p->r;
    uint32_t nodes = storage_nodes(p, &(struct kv_keyspace){0});
    uint64_t copy = 0, needed = 0, room = 0;
    bool can_discard = false;
    for (const struct restore_item *item = r->items; item < r->items + r->item_count; item++) {
        uint32_t replicas = item->wanted.replicas != 0 ? item->wanted.replicas : default_replicas(p);
        copy += item->bytes;
        needed += item->bytes * (replicas < nodes ? replicas : nodes);
    }
    for (const struct node *n = p->nodes; n < p->nodes + p->node_count; n++) {
        uint64_t own = stores(n) ? room_of(r, n, &can_discard) : 0;
        room += own < copy ? own : copy;
    }
    if (room >= needed) return EXIT_OK;
    char lacking[24];
    nodes_size_text(needed - room, lacking);
    kvctl_say(r->k, "nothing is restored: the disks lack room for at least %s; next: free some, %sor add nodes",
              lacking, can_discard ? "give up a keyspace's present keys with --discard NAME, " : "");
    return EXIT_CONDITION;
}

/* ---- the whole ---- */

static int items_read(struct restore *r)
{
    size_t count = backup_dir_count(&r->dir, "keyspaces");
    r->items = kv_arena_alloc(&r->arena, (count + 1) * sizeof *r->items);
    if (r->items == NULL) return EXIT_INTERNAL;
    for (size_t i = 0; i < count; i++) {
        struct restore_item *item = &r->items[r->item_count];
        *item = (struct restore_item){0};
        if (!backup_dir_keyspace(&r->dir, i, &r->arena, &item->saved)) return backup_fail(r->k, &r->dir);
        item->wanted.name = r->as != NULL ? kv_str(r->as) : item->saved.name;
        r->item_count += r->only == NULL || kv_slice_eq(item->saved.name, kv_str(r->only));
    }
    return r->as == NULL || r->item_count == 1 ? EXIT_OK : kvctl_usage(r->k, "--as needs --keyspace: which to rename");
}

/* Marks the keyspaces that --discard names. */
static int discards_read(struct restore *r)
{
    for (const char *at = r->discarded; at != NULL;) {
        struct kv_slice name = kv_slice(at, strcspn(at, ","));
        struct restore_item *item = r->items, *end = item + r->item_count;
        while (item < end && !kv_slice_eq(item->wanted.name, name)) item++;
        if (item == end)
            return kvctl_usage(r->k, "--discard %.*s: no keyspace of that name is restored", (int)name.size, at);
        item->discards = item->present != NULL;
        at = at[name.size] == ',' ? at + name.size + 1 : NULL;
    }
    return EXIT_OK;
}

/* An archive has only hourly copies of an AP keyspace, so going back to a moment would lose its earlier writes too. */
static int item_choose(struct restore *r, struct restore_item *item, bool *is_chosen)
{
    uint32_t partitions = 0, closed = 0;
    bool is_ap = item->saved.mode == KV_MODE_AP;
    int code = EXIT_OK;
    *is_chosen = true;
    if (r->refills) {
        if (!is_ap && item->present != NULL && item->present->mode == KV_MODE_CP)
            code = closed_count(r, item, &partitions, &closed);
        *is_chosen = closed > 0;
    } else if (is_ap && r->replay != NULL && r->only == NULL && item->present != NULL) {
        if (!r->replaces && item->present->mode == KV_MODE_AP) code = keys_count(r, item);
        *is_chosen = item->is_empty;
        if (code == EXIT_OK && !*is_chosen)
            kvctl_say(r->k, "keyspace %.*s is AP, and keeps its keys; to replace them, name it with --keyspace",
                      (int)item->wanted.name.size, (const char *)item->wanted.name.data);
    }
    return code;
}

static int items_choose(struct plan *p)
{
    struct restore *r = p->r;
    uint32_t count = r->item_count;
    int code = EXIT_OK;
    r->item_count = 0;
    for (uint32_t i = 0; code == EXIT_OK && i < count; i++) {
        struct restore_item item = r->items[i];
        bool is_chosen;
        item.present = archive_keyspace_named(p->present, p->present_count, item.wanted.name);
        code = item_choose(r, &item, &is_chosen);
        if (is_chosen) r->items[r->item_count++] = item;
    }
    if (code != EXIT_OK || r->item_count > 0 || !r->refills) return code == EXIT_OK ? discards_read(r) : code;
    kvctl_say(r->k, "nothing is restored: no partition of these keyspaces waits for a restore; next: kvctl doctor");
    return EXIT_CONDITION;
}

static int items_check(struct plan *p)
{
    struct restore *r = p->r;
    uint32_t keyspaces = p->present_count;
    int code = items_choose(p);
    for (struct restore_item *item = r->items; code == EXIT_OK && item < r->items + r->item_count; item++) {
        keyspaces += item->present == NULL;
        if (keyspaces > KV_KEYSPACES_MAX + 1)
            return refuse(r, item, "would be over the limit of %d keyspaces; next: drop some", KV_KEYSPACES_MAX);
        code = nodes_check(p, item);
        if (code == EXIT_OK && item->present != NULL) code = present_check(r, item);
        if (code == EXIT_OK) code = definition_fit(p, item);
        if (code == EXIT_OK) code = records_check(r, item);
    }
    return code;
}

/* A promoted cluster still has a role note, so only role_require_primary() can tell a standby. */
static int standby_check(struct restore *r)
{
    struct session s;
    session_init(&s, r->k, NULL);
    enum kv_err err = role_require_primary(&s.link, "nothing is restored");
    return err == KV_CONDITION ? session_fail(&s, err) : EXIT_OK;
}

int restore_plan(struct restore *r)
{
    struct plan p = {.r = r};
    bool fits;
    if (r->as != NULL && !kv_name_is_valid(kv_str(r->as))) return kvctl_usage(r->k, "--as %s: not a name", r->as);
    int code = backup_check(r->k, &r->dir, r->only);
    if (code == EXIT_OK) code = items_read(r);
    if (code == EXIT_OK) code = kvctl_open(r->k);
    if (code == EXIT_OK) code = standby_check(r);
    if (code == EXIT_OK) code = value_probe(r->k, kv_str("key"), 0, &fits);
    if (code == EXIT_OK) code = keyspaces_read(r->k, &r->arena, &p.present, &p.present_count);
    if (code == EXIT_OK) p.nodes = nodes_read_status(r->k, &p.node_count, &code);
    if (p.nodes == NULL) return code;
    code = items_check(&p);
    if (code == EXIT_OK) code = restore_settings_plan(r, p.present, p.present_count);
    if (code == EXIT_OK) code = room_check(&p);
    nodes_free(p.nodes, p.node_count);
    if (code == EXIT_OK) code = restore_state_check(r);
    return code == EXIT_OK && r->has_users ? restore_users_check(r) : code;
}
