#include "server/ap/row.h"
#include "server/ap/table.h"
#include "server/backup/ap_merge.h"
#include "server/backup/restore_plan.h"
#include "server/control/regrow.h"
#include "tests/unit/unit.h"

static const struct kv_keyspace keyspace = {
    .id = 2, .kind = KV_KEY_RANGE, .mode = KV_MODE_AP, .rule = {.keyspace = 2, .kind = KV_KEY_RANGE}};

struct copies {
    struct kv_buf bytes[2], merged;
    size_t taken[2];
};

/* `value` NULL: a tombstone. */
static void row_add(struct kv_buf *copy, const char *key, uint64_t stamp, const char *value)
{
    static const uint8_t header[AP_STORED_HEADER_BYTES];
    struct ap_dot dot = {1, stamp};
    struct ap_entry entry = {.dot = dot, .value = kv_str(value == NULL ? "" : value)};
    size_t start = backup_record_begin(copy, BACKUP_AP, kv_str(key));
    kv_buf_append(copy, header, sizeof header);
    ap_row_encode(&(struct ap_row){.clock = &dot, .clock_count = 1, .entries = &entry, .entry_count = value != NULL},
                  copy);
    backup_record_end(copy, start);
}

static enum kv_err next(void *context, uint32_t copy, struct backup_record *out)
{
    struct copies *c = context;
    struct kv_slice rest = kv_slice(c->bytes[copy].data + c->taken[copy], c->bytes[copy].size - c->taken[copy]);
    if (!backup_record_next(&rest, out)) return KV_NOT_FOUND;
    c->taken[copy] = c->bytes[copy].size - rest.size;
    return KV_OK;
}

static enum kv_err each(void *context, struct kv_slice record)
{
    kv_buf_append_slice(&((struct copies *)context)->merged, record);
    return KV_OK;
}

static void copies_free(struct copies *c)
{
    kv_buf_free(&c->bytes[0]);
    kv_buf_free(&c->bytes[1]);
    kv_buf_free(&c->merged);
}

START_TEST(each_live_key_comes_once_and_no_deleted_one)
{
    struct copies c = {0};
    struct kv_buf expected = {0};
    row_add(&c.bytes[0], "a", 1, "old");
    row_add(&c.bytes[1], "a", 2, "new");
    row_add(&c.bytes[0], "b", 3, "stale");
    row_add(&c.bytes[1], "b", 4, NULL);
    row_add(&c.bytes[0], "c", 5, NULL);
    row_add(&c.bytes[1], "c", 6, "again");
    row_add(&c.bytes[1], "d", 7, "hint");
    row_add(&expected, "a", 2, "new");
    row_add(&expected, "c", 6, "again");
    row_add(&expected, "d", 7, "hint");
    ck_assert_int_eq(ap_merge_run(&(struct ap_merge){&keyspace, 2, &c, next, each}), KV_OK);
    ck_assert(kv_slice_eq(kv_buf_slice(&c.merged), kv_buf_slice(&expected)));
    kv_buf_free(&expected);
    copies_free(&c);
}
END_TEST

START_TEST(a_copy_out_of_order_is_refused)
{
    struct copies c = {0};
    row_add(&c.bytes[0], "b", 1, "x");
    row_add(&c.bytes[0], "a", 2, "y");
    ck_assert_int_eq(ap_merge_run(&(struct ap_merge){&keyspace, 1, &c, next, each}), KV_MALFORMED);
    copies_free(&c);
}
END_TEST

/* A replica that was apart: each of its actors has one sibling. */
static void siblings_add(struct kv_buf *copy, uint64_t first_actor, struct kv_slice value)
{
    static const uint8_t header[AP_STORED_HEADER_BYTES];
    struct ap_dot clock[3];
    struct ap_entry entries[3];
    for (uint64_t i = 0; i < 3; i++) {
        clock[i] = (struct ap_dot){first_actor + i, 1};
        entries[i] = (struct ap_entry){.dot = clock[i], .value = value};
    }
    size_t start = backup_record_begin(copy, BACKUP_AP, kv_str("k"));
    kv_buf_append(copy, header, sizeof header);
    ap_row_encode(
        &(struct ap_row){
            .conflict = KV_CONFLICT_SIBLINGS, .clock = clock, .clock_count = 3, .entries = entries, .entry_count = 3},
        copy);
    backup_record_end(copy, start);
}

START_TEST(a_row_over_the_limit_comes_in_parts_that_merge_to_it)
{
    static uint8_t value[4 << 20];
    struct kv_keyspace siblings = keyspace;
    siblings.conflict = KV_CONFLICT_SIBLINGS;
    struct copies c = {0}, again = {0};
    siblings_add(&c.bytes[0], 1, kv_slice(value, sizeof value));
    siblings_add(&c.bytes[1], 3, kv_slice(value, sizeof value));
    ck_assert_int_eq(ap_merge_run(&(struct ap_merge){&siblings, 2, &c, next, each}), KV_OK);

    struct kv_arena arena = {0};
    struct ap_row whole = {.conflict = KV_CONFLICT_SIBLINGS};
    struct backup_record record;
    uint32_t parts = 0;
    for (struct kv_slice rest = kv_buf_slice(&c.merged); backup_record_next(&rest, &record); parts++) {
        struct kv_slice stored = backup_body(record.data);
        struct kv_slice bytes = kv_slice(stored.data + AP_STORED_HEADER_BYTES, stored.size - AP_STORED_HEADER_BYTES);
        struct ap_row part, before = whole;
        ck_assert_uint_le(bytes.size, AP_ROW_BYTES_MAX);
        ck_assert_int_eq(ap_row_decode(bytes, &arena, &part), KV_OK);
        ck_assert_int_eq(ap_row_join(&before, &part, &arena, &whole), KV_OK);
    }
    ck_assert_uint_eq(parts, 2);
    ck_assert_uint_eq(whole.entry_count, 5);

    kv_buf_append_slice(&again.bytes[0], kv_buf_slice(&c.merged)); /* as a restore reads them */
    ck_assert_int_eq(ap_merge_run(&(struct ap_merge){&siblings, 1, &again, next, each}), KV_OK);
    ck_assert(kv_slice_eq(kv_buf_slice(&again.merged), kv_buf_slice(&c.merged)));
    kv_arena_free(&arena);
    copies_free(&again);
    copies_free(&c);
}
END_TEST

/* Taken in their order, these would need three rows. */
START_TEST(imported_values_fill_few_rows_and_keep_their_deadlines)
{
    enum { NOW_MS = 1000, MIB = 1 << 20 };
    static const uint8_t value[8 * MIB];
    static const enum kv_conflict conflicts[] = {KV_CONFLICT_SIBLINGS, KV_CONFLICT_SET};
    for (size_t k = 0; k < 2; k++) {
        struct ap_entry entries[] = {{.value = kv_slice(value, 6 * MIB), .expire_ms = 2000},
                                     {.value = kv_slice(value, 8 * MIB), .expire_ms = 3000},
                                     {.value = kv_slice(value, 7 * MIB), .expire_ms = 2000}};
        struct kv_buf records = {0};
        struct kv_arena arena = {0};
        struct ap_row whole = {.conflict = conflicts[k]};
        struct backup_record record;
        uint32_t parts = 0, live = 0;
        ap_concurrent_parts(conflicts[k], kv_str("k"), entries, 3, NOW_MS, &records);
        for (struct kv_slice rest = kv_buf_slice(&records); backup_record_next(&rest, &record); parts++) {
            struct kv_slice row = backup_body(record.data);
            struct ap_row part, before = whole;
            row = kv_slice(row.data + AP_STORED_HEADER_BYTES, row.size - AP_STORED_HEADER_BYTES);
            ck_assert_uint_le(row.size, AP_ROW_BYTES_MAX);
            ck_assert_int_eq(ap_row_decode(row, &arena, &part), KV_OK);
            ck_assert_int_eq(ap_row_join(&before, &part, &arena, &whole), KV_OK);
        }
        ck_assert_uint_eq(parts, 2);
        ck_assert_uint_eq(whole.entry_count, 3);
        for (uint32_t i = 0; i < whole.entry_count; i++) live += ap_entry_is_live(&whole, &whole.entries[i], 2500);
        ck_assert_uint_eq(live, conflicts[k] == KV_CONFLICT_SET ? 3 : 1);
        ck_assert(!ap_row_is_live(&whole, 3000));
        kv_arena_free(&arena);
        kv_buf_free(&records);
    }
}
END_TEST

START_TEST(what_puts_accept_is_not_over_the_limit)
{
    enum { MIB = 1 << 20 };
    static uint8_t value[4 * MIB];
    struct ap_entry members[] = {{.value = kv_slice(value, 3 * MIB), .expire_ms = 2000},
                                 {.value = kv_str("a")},
                                 {.value = kv_slice(value, 3 * MIB), .expire_ms = 3000},
                                 {.value = kv_str("a"), .expire_ms = 1000}};
    ck_assert_uint_eq(ap_members_make_distinct(members, 4), 2);
    ck_assert(members[0].expire_ms == 3000 && members[1].expire_ms == 0);
    ck_assert(!ap_values_are_over_limit(KV_CONFLICT_SET, members, 2));
    struct ap_entry siblings[] = {{.value = kv_slice(value, 3 * MIB)},
                                  {.value = kv_slice(value, MIB - sizeof(struct ap_dot))}};
    ck_assert(!ap_values_are_over_limit(KV_CONFLICT_SIBLINGS, siblings, 2));
    siblings[1].value.size++;
    ck_assert(ap_values_are_over_limit(KV_CONFLICT_SIBLINGS, siblings, 2));
}
END_TEST

START_TEST(quorums_overlap_while_a_keyspace_grows_back)
{
    struct kv_keyspace saved = keyspace;
    saved.replicas = 5;
    saved.read_quorum = 2;
    saved.write_quorum = 4;
    struct kv_keyspace k = restore_definition(&saved, 1);
    for (uint32_t nodes = 2; nodes <= 5; nodes++) {
        ck_assert_uint_eq(k.target.replicas, 5);
        regrow_fit(&k, nodes);
        ck_assert_uint_eq(k.replicas, nodes);
        ck_assert_uint_le(k.write_quorum, nodes);
        ck_assert_uint_gt(k.read_quorum + k.write_quorum, nodes);
    }
    ck_assert(k.target.replicas == 0 && k.read_quorum == 2 && k.write_quorum == 4);
}
END_TEST

START_TEST(a_restored_default_gives_up_replicas_only_to_fit_its_zones)
{
    static const struct {
        uint32_t saved, zones, nodes, present, replicas, target;
    } cases[] = {{1, 0, 3, 3, 0, 0}, {2, 0, 1, 1, 0, 0}, {3, 0, 3, 3, 0, 0},
                 {5, 0, 5, 3, 5, 0}, {5, 0, 2, 3, 3, 5}, {2, 1, 2, 3, 2, 0}};
    const struct kv_keyspace present = {.id = KV_KEYSPACE_DEFAULT, .name = kv_str("default")};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct kv_keyspace saved = {
            .replicas = cases[i].saved, .zone_count = cases[i].zones, .idempotency_retention_ms = 7000};
        struct kv_keyspace fitted = restore_definition(&saved, cases[i].nodes);
        struct kv_keyspace k = restore_default_alteration(&present, cases[i].present, &fitted);
        ck_assert_msg(k.replicas == cases[i].replicas && k.target.replicas == cases[i].target, "case %zu", i);
        ck_assert(k.zone_count == cases[i].zones && k.idempotency_retention_ms == 7000);
    }
}
END_TEST

START_TEST(the_fewest_copies_are_found_behind_the_end_of_a_range)
{
    struct kv_keyspace k = {.id = 5, .kind = KV_KEY_RANGE};
    struct kv_key start, h, p, end, where;
    kv_key_start(k.kind, k.id, &start);
    kv_key_end(k.kind, k.id, &end);
    ck_assert(kv_key_range(k.id, kv_str("h"), &h) == KV_OK && kv_key_range(k.id, kv_str("p"), &p) == KV_OK);
    const struct kv_range ranges[] = {{kv_key_slice(&start), kv_key_slice(&h)},
                                      {kv_key_slice(&p), kv_key_slice(&end)},
                                      {kv_key_slice(&start), kv_key_slice(&end)}};
    for (uint32_t count = 2; count <= 3; count++) {
        ck_assert_uint_eq(backup_copies_min(&k, ranges, count, &where), count - 2);
        ck_assert(kv_slice_eq(kv_key_slice(&where), kv_key_slice(&h)));
    }
}
END_TEST

UNIT_MAIN("ap_merge", each_live_key_comes_once_and_no_deleted_one, a_copy_out_of_order_is_refused,
          a_row_over_the_limit_comes_in_parts_that_merge_to_it, imported_values_fill_few_rows_and_keep_their_deadlines,
          what_puts_accept_is_not_over_the_limit, quorums_overlap_while_a_keyspace_grows_back,
          a_restored_default_gives_up_replicas_only_to_fit_its_zones,
          the_fewest_copies_are_found_behind_the_end_of_a_range)
