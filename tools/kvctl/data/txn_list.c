#include <inttypes.h>
#include <stdlib.h>

#include "client/kv_client.h"
#include "client/wire/resp.h"
#include "tools/kvctl/nodes.h"
#include "tools/kvctl/output.h"

/* kvctl txn list: collects the locks of a keyspace, partition by partition, and groups them by transaction. */
enum { KEYS_SHOWN_MAX = 4, KEY_SHOWN_BYTES_MAX = 40 };

struct listed_lock {
    struct kv_slice id, key;
    bool is_primary, is_committed, has_voted;
    int64_t age_ms, node;
};

static bool take_lock(struct kv_slice *page, struct kv_buf *locks)
{
    struct resp_value v[6]; /* the array, then id, key, role, age, node */
    for (int i = 0; i < 6; i++)
        if (resp_next(page, SIZE_MAX, &v[i]) != KV_OK) return false;
    struct listed_lock lock = {.id = v[1].text,
                               .key = v[2].text,
                               .is_primary = kv_slice_eq(v[3].text, kv_str("primary")),
                               .is_committed = kv_slice_eq(v[3].text, kv_str("committed")),
                               .has_voted = kv_slice_eq(v[3].text, kv_str("voted")),
                               .age_ms = v[4].number,
                               .node = v[5].number};
    kv_buf_append(locks, &lock, sizeof lock);
    return !locks->failed;
}

/* Where the partition after the cursor's begins. Empty: there is none, or it is not known. */
static struct kv_slice next_partition(struct kvctl *k, struct kv_slice cursor, struct kv_arena *arena)
{
    const struct kv_map_info *map = kv_client_map(kv_client_of(k->kv));
    const struct kv_key_rule *rule = kv_client_rule(kv_client_of(k->kv));
    struct kv_key start, end;
    if (map == NULL || rule == NULL) return kv_str("");
    kv_key_start(rule->kind, rule->keyspace, &start);
    kv_key_end(rule->kind, rule->keyspace, &end);
    for (const struct kv_partition_info *p = map->partitions; p < map->partitions + map->partition_count; p++)
        if (kv_range_has((struct kv_range){p->from, p->to}, cursor.size > 0 ? cursor : kv_key_slice(&start)) &&
            kv_slice_cmp(p->to, kv_key_slice(&end)) < 0)
            return kv_arena_copy(arena, p->to);
    return kv_str("");
}

/* Goes on past a partition that does not answer, since locks elsewhere may be waiting for it. */
static int collect(struct kvctl *k, struct kv_arena *arena, struct kv_buf *locks)
{
    struct resp_value header, cursor = {.text = kv_str("")};
    struct kv_result r;
    int code = EXIT_OK;
    do {
        struct kv_slice from = cursor.text;
        if (kv_admin(k->kv, 0, KV_OP_TXLIST, &from, 1, &r) != KV_OK) {
            code = kvctl_fail(k, &r);
            if (code != EXIT_NO_QUORUM && code != EXIT_TIMEOUT) break;
            cursor.text = next_partition(k, from, arena);
            continue;
        }
        struct kv_slice page = kv_arena_copy(arena, r.value);
        bool is_whole = page.data != NULL && resp_next(&page, SIZE_MAX, &header) == KV_OK &&
                        resp_next(&page, SIZE_MAX, &cursor) == KV_OK;
        while (is_whole && page.size > 0) is_whole = take_lock(&page, locks);
        if (!is_whole) {
            kvctl_say(k, "the node's answer does not parse");
            return EXIT_INTERNAL;
        }
    } while (cursor.text.size > 0 && cursor.text.data != NULL);
    return code;
}

static int lock_order(const void *left, const void *right)
{
    const struct listed_lock *a = left, *b = right;
    int order = kv_slice_cmp(a->id, b->id);
    return order != 0 ? order : kv_slice_cmp(a->key, b->key);
}

/* A transaction is voting once some partition has stored its effects. Otherwise, one whose primary is gone has been
 * decided, and its other locks are being released. */
static const char *phase_of(const struct listed_lock *locks, size_t count)
{
    bool has_primary = false, has_voted = false;
    for (size_t i = 0; i < count; i++) {
        if (locks[i].is_committed) return "committed";
        has_primary |= locks[i].is_primary;
        has_voted |= locks[i].has_voted;
    }
    return has_voted ? "voting" : has_primary ? "prepared" : "releasing";
}

static void put_keys(const struct listed_lock *locks, size_t count, struct kv_buf *out)
{
    for (size_t i = 0; i < count && i < KEYS_SHOWN_MAX; i++) {
        struct kv_slice key = locks[i].key;
        if (i > 0) kv_buf_append_u8(out, ' ');
        output_escaped(out, kv_slice(key.data, key.size < KEY_SHOWN_BYTES_MAX ? key.size : KEY_SHOWN_BYTES_MAX));
    }
    if (count > KEYS_SHOWN_MAX) kv_buf_printf(out, " and %zu more", count - KEYS_SHOWN_MAX);
    kv_buf_append_u8(out, 0);
}

static void put_transaction(const struct kvctl *k, const struct listed_lock *locks, size_t count,
                            struct output_table *table, struct kv_buf *out)
{
    int64_t age_ms = 0;
    for (size_t i = 0; i < count; i++) age_ms = locks[i].age_ms > age_ms ? locks[i].age_ms : age_ms;
    struct kv_buf keys = {0};
    if (k->format == FORMAT_TABLE) put_keys(locks, count, &keys);
    int id_size = (int)locks->id.size;
    const char *id = (const char *)locks->id.data, *phase = phase_of(locks, count);
    if (keys.failed) {
        out->failed = true;
    } else if (k->format == FORMAT_JSON) {
        struct kv_json json = output_record(out);
        kv_json_text(&json, "id", locks->id);
        kv_json_str(&json, "phase", phase);
        kv_json_i64(&json, "age_ms", age_ms);
        kv_json_i64(&json, "node", locks->node);
        kv_json_array(&json, "keys");
        for (size_t i = 0; i < count; i++) kv_json_bytes(&json, NULL, locks[i].key);
        kv_json_array_end(&json);
        output_record_end(&json);
    } else if (k->format == FORMAT_RAW) {
        kv_buf_printf(out, "%.*s\n", id_size, id);
    } else {
        output_table_cell(table, "%.*s", id_size, id);
        output_table_cell(table, "%s", phase);
        output_table_cell(table, "%" PRId64 "ms", age_ms);
        output_table_cell(table, "%" PRId64, locks->node);
        output_table_cell(table, "%s", (const char *)keys.data);
    }
    kv_buf_free(&keys);
}

static int print_all(struct kvctl *k, struct listed_lock *locks, size_t count)
{
    static const char *const heads[] = {"TXN", "PHASE", "AGE", "COORDINATOR", "KEYS"};
    struct output_table table;
    struct kv_buf out = {0};
    output_table_init(&table, 5, "..rr.");
    for (int i = 0; i < 5 && k->format == FORMAT_TABLE; i++) output_table_cell(&table, "%s", heads[i]);
    if (count > 0) qsort(locks, count, sizeof *locks, lock_order);
    for (size_t first = 0, end = 0; first < count; first = end) {
        while (end < count && kv_slice_eq(locks[end].id, locks[first].id)) end++;
        put_transaction(k, &locks[first], end - first, &table, &out);
    }
    output_table_print(&table, &out);
    return nodes_buf_print(k, &out);
}

int txn_list_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)a, (void)words, (void)count;
    struct kv_arena arena = {0};
    struct kv_buf locks = {0};
    int code = kvctl_open(k);
    const struct kv_map_info *map;
    struct kv_result r;
    if (code == EXIT_OK && kv_map_read(k->kv, false, &map, &r) != KV_OK) code = kvctl_fail(k, &r);
    if (code == EXIT_OK) code = collect(k, &arena, &locks);
    if (code == EXIT_OK || locks.size > 0) {
        int printed = print_all(k, (void *)locks.data, locks.size / sizeof(struct listed_lock));
        if (code == EXIT_OK) code = printed;
    }
    kv_buf_free(&locks);
    kv_arena_free(&arena);
    return code;
}
