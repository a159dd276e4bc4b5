/* Merging the stores of several workers: everything arrives, whenever the power is cut, and what cannot be merged is
 * refused untouched. Partitions with two replicas in the directory: test_worker_plan.c. */
#include "server/replica/quarantine/suspects.h"
#include "server/replica/quarantine/voids.h"
#include "storage/store/key_index.h"
#include "tests/unit/server/node/migrate/workers.h"

#define THREE "1@1 2@2 3@3"

static struct kv_buf want;
static uint64_t want_incarnation;

static void void_add(uint32_t k, struct void_record record)
{
    static struct voids v;
    ck_assert_int_eq(voids_read(&v, disk_of(k)), KV_OK);
    ck_assert(voids_raise(&v, record));
    ck_assert_int_eq(voids_write(&v, disk_of(k)), KV_OK);
}

static void death_add(uint32_t k, uint32_t group, uint64_t index)
{
    static struct suspects s;
    s = (struct suspects){0};
    suspects_open(&s, disk_of(k), true);
    suspects_note_crash(&s, group, index);
    suspects_close(&s);
    if (k == 0) { /* a note, unlike a suspect, may be lost with the power at any start of its own store */
        s = (struct suspects){0};
        suspects_open(&s, disk_of(k), true);
        suspects_close(&s);
    }
    disk_mem_settle(dir.disks[k]);
}

static uint64_t impair(uint32_t k)
{
    struct store_identity identity;
    ck_assert_int_eq(identity_read(disk_of(k), NODE, &identity, NULL, 0), KV_OK);
    identity_renew(&identity);
    ck_assert_int_eq(identity_write(disk_of(k), &identity), KV_OK);
    return identity_incarnation(&identity);
}

static void index_build(void)
{
    struct indexer x;
    ck_assert_int_eq(indexer_begin(&x, dir.states[0]), KV_OK);
    ck_assert_int_eq(indexer_build(&x, 1000), KV_OK);
    ck_assert_int_eq(indexer_commit(&x), KV_OK);
}

/* Group i is as worker homes[i] has it. */
static const uint32_t homes[] = {0, 1, 2, 1, 2, 1, 2, 1, 2, 1, 0};

static void everything_build(uint64_t seed)
{
    dir_make(seed, true);
    store_format_raise(dir.stores[2], STORE_FORMAT_LATEST, NULL);
    struct replica catalog = REPLICA(0, 0, 1, "ac", THREE, .applied = 2, .vote = 2);
    append_write(&catalog);
    apply_rows(&catalog, 'e'); /* rows without an owner, where group 1 will be */
    checkpoint(0);
    append_write(&catalog);
    struct replica busy = REPLICA(1, 1, 1, "cf", THREE, .applied = 2, .vote = 3);
    store_release(dir.stores[1], 1, 1);
    for (int i = 0; i < 8; i++) append_write(&busy);
    append_members(&busy, THREE " 4@4L");
    REPLICA(2, 2, 1, "fh", THREE, .applied = 2, .is_frozen = true);
    REPLICA(1, 3, 4, "hj", THREE " 4@1L", .vote = 2, .is_installing = true);
    tombstone_make(0, 3, 1);
    REPLICA(2, 4, 1, "jl", THREE, .applied = 2);
    store_group_damage(dir.stores[2], 4, "a test");
    tombstone_make(1, 5, 7);
    tombstone_make(0, 5, 2);
    REPLICA(2, 6, 1, "lm", THREE, .applied = 1);
    ck_assert_int_eq(store_group_absorb(dir.stores[2], 6, 9), KV_OK); /* its rows stay, without an owner */
    struct replica parent = REPLICA(1, 7, 1, "mq", THREE, .applied = 4);
    REPLICA(2, 8, 1, "qs", THREE, .vote = 1);
    tombstone_make(0, 10, 1);
    unborn_make(&parent, 9);
    void_add(0, (struct void_record){1, VOID_PROMISED, 5});
    void_add(1, (struct void_record){1, VOID_VOIDED, 5});
    void_add(2, (struct void_record){2, VOID_PROMISED, 3});
    death_add(0, 0, 4);
    death_add(1, 1, 6);
    workers_close();
    index_build();
    uint64_t before = STORE_ORIGINAL;
    want_incarnation = kv_hash64(kv_slice(&before, sizeof before), impair(2));
    kv_buf_free(&want);
    for (uint32_t k = 0; k < WORKERS; k++) worker_open(k);
    for (uint32_t group = 0; group < sizeof homes / sizeof *homes; group++) group_text(homes[group], group, &want);
}

static void everything_check(void)
{
    static struct voids voids;
    static struct suspects suspects;
    struct kv_buf got = {0};
    for (uint32_t cursor = 0, group; store_group_next_known(dir.stores[0], &cursor, &group);)
        group_text(0, group, &got);
    rows_text(0, "lm", &got);
    expect_text(&want, &got);
    ck_assert(group_of(0, 9).unborn && group_of(0, 4).log.damaged && group_of(0, 6).absorbed == 9);
    ck_assert_uint_eq(store_format(dir.stores[0]), STORE_FORMAT_LATEST);
    ck_assert_uint_eq(store_id(dir.stores[0]), 100);
    ck_assert_uint_eq(store_birthmark(dir.stores[0]), want_incarnation);
    ck_assert_uint_eq(dir.kept, 1 << 2);

    struct checkpoint_view *view;
    struct store_tally tally;
    ck_assert_int_eq(dir.top_ops.view_open(dir.states[0], &view), KV_OK);
    ck_assert(index_tally(dir.states[0], view, (struct kv_range){0}, &tally));
    dir.top_ops.view_close(view);
    ck_assert_uint_eq(tally.keys, 12);

    ck_assert_int_eq(voids_read(&voids, disk_of(0)), KV_OK);
    ck_assert(voids.count == 2 && voids_state(&voids, 1, 5) == VOID_VOIDED &&
              voids_state(&voids, 2, 3) == VOID_PROMISED);
    suspects = (struct suspects){0};
    suspects_read(&suspects, disk_of(0));
    const struct suspect *x = suspects_find(&suspects, 1, 6, 6);
    ck_assert(x != NULL && x->deaths == 1 && x->has_crashed);
    ck_assert_ptr_nonnull(suspects_find(&suspects, 0, 4, 4));
}

START_TEST(everything_arrives_whenever_the_power_is_cut)
{
    merge_with_cuts(everything_build, everything_check, unit_sized(false, true));
    kv_buf_free(&want);
}
END_TEST

/* Earlier releases refuse a format above 1. */
START_TEST(the_record_bars_earlier_releases_before_anything_changes)
{
    for (uint64_t cut_at = 1; cut_at < 30; cut_at++) {
        struct disk_file f;
        uint8_t head[12];
        size_t got;
        everything_build(cut_at);
        ck_assert_int_ne(merge(cut_at), KV_OK);
        ck_assert_int_eq(disk_of(0)->ops->open(disk_of(0), "workers", false, &f), KV_OK);
        ck_assert_int_eq(disk_of(0)->ops->read(disk_of(0), f, 0, head, sizeof head, &got), KV_OK);
        ck_assert(le32_get(head + 8) == 2 || (cut_at <= 6 && dir.steps == 0));
    }
    dir_free();
    kv_buf_free(&want);
}
END_TEST

START_TEST(a_full_disk_stops_it_and_loses_nothing)
{
    everything_build(1);
    workers_close();
    disk_mem_capacity_set(dir.disks[0], disk_mem_bytes(dir.disks[0]) + SEGMENT_BYTES);
    expect_refusal(KV_NO_SPACE, "needs 1 MiB of free space");
    uint32_t stops = 0;
    for (uint64_t room = 0; room < 8 * SEGMENT_BYTES; room += SEGMENT_BYTES / 4) {
        everything_build(room);
        ck_assert_int_ne(merge(8), KV_OK); /* past the check for space */
        checkpoint_mem_place(dir.states[0], dir.disks[0]);
        disk_mem_capacity_set(dir.disks[0], disk_mem_bytes(dir.disks[0]) + room);
        enum kv_err err = merge(0);
        ck_assert(err == KV_OK || (err == KV_NO_SPACE && strstr(dir.why, "next: free some space") != NULL));
        stops += err != KV_OK;
        disk_mem_capacity_set(dir.disks[0], 0);
        merge_and_open();
        everything_check();
    }
    ck_assert_uint_gt(stops, 4);
    dir_free();
    kv_buf_free(&want);
}
END_TEST

static void plain_build(bool has_peers)
{
    dir_make(1, has_peers);
    REPLICA(0, 1, 1, "ac", has_peers ? THREE : "1@1", .applied = 1);
    struct replica r = REPLICA(1, 2, 1, "cf", has_peers ? THREE : "1@1", .applied = 3);
    append_write(&r);
    workers_close();
}

START_TEST(a_missing_or_replaced_folder_is_refused)
{
    plain_build(false);
    struct store_identity other = {.node = NODE, .id = 7};
    ck_assert_int_eq(identity_write(disk_of(2), &other), KV_OK);
    expect_refusal(KV_CONFLICT, "DATA/worker-2 is not the store that belongs there");
    folder_delete(2);
    expect_refusal(KV_CONFLICT, "DATA/worker-2 is not the store that belongs there");
    ck_assert(disk_mem_flip(dir.disks[1], "identity", 20, 1));
    expect_refusal(KV_CORRUPT, "DATA/worker-1: identity: the checksum does not match");
    dir_free();
}
END_TEST

START_TEST(a_damaged_or_missing_record_is_refused)
{
    for (uint64_t offset = 0; offset < 24 + 8 * WORKERS; offset++) {
        plain_build(false);
        ck_assert(disk_mem_flip(dir.disks[0], "workers", offset, 2));
        expect_refusal(KV_CORRUPT, "DATA/workers");
    }
    ck_assert_int_eq(worker_record_remove(disk_of(0)), KV_OK);
    expect_refusal(KV_NOT_FOUND, "it is missing");
    dir_make(1, false); /* as a first start leaves it that ended early */
    ck_assert_int_eq(worker_record_remove(disk_of(0)), KV_OK);
    ck_assert_int_eq(merge(0), KV_OK);
    dir_free();
}
END_TEST

START_TEST(a_damaged_list_of_voided_entries_is_refused)
{
    plain_build(false);
    void_add(1, (struct void_record){2, VOID_VOIDED, 4});
    ck_assert(disk_mem_flip(dir.disks[1], "voided", 9, 1));
    expect_refusal(KV_CORRUPT, "`voided` of worker 1");
    dir_free();
}
END_TEST

static void log_rot(uint32_t k)
{
    ck_assert(disk_mem_flip(dir.disks[k], "log-0000000000000001", 4096 + 80, 1));
}

static void damaged_log_build(uint64_t seed)
{
    (void)seed;
    plain_build(true);
    log_rot(1);
}

static void lost_state_build(uint64_t seed)
{
    (void)seed;
    plain_build(true);
    dir.states[1]->ops->destroy(dir.states[1]);
    dir.states[1] = checkpoint_mem_create();
}

static void damage_check(void)
{
    ck_assert(!group_of(0, 1).log.damaged && group_of(0, 2).log.damaged && group_of(0, 2).replica == 1);
    ck_assert(log_group_get(store_log(dir.stores[0]), 2, &(struct log_group){0}));
    ck_assert_uint_ne(store_birthmark(dir.stores[0]), STORE_ORIGINAL);
    ck_assert_uint_eq(dir.kept, 1 << 1);
}

START_TEST(damage_keeps_the_replica_away_and_renews_the_incarnation)
{
    merge_with_cuts(damaged_log_build, damage_check, false);
    merge_with_cuts(lost_state_build, damage_check, false);
    plain_build(true);
    merge_and_open();
    ck_assert_uint_eq(store_birthmark(dir.stores[0]), STORE_ORIGINAL);
    dir_free();
}
END_TEST

START_TEST(damage_on_a_single_node_is_left_for_salvage)
{
    plain_build(false);
    log_rot(1);
    expect_refusal(KV_CORRUPT, "kvlog salvage DATA");
    dir_free();
}
END_TEST

static void rotten_row_build(uint64_t seed)
{
    (void)seed;
    plain_build(true);
    struct checkpoint *c = dir.states[1];
    ck_assert_int_eq(c->ops->begin(c), KV_OK);
    ck_assert_int_eq(
        c->ops->put(c, &(struct store_row){.key = kv_str("d"), .value = kv_str("not what was written here once")}),
        KV_OK);
    ck_assert_int_eq(c->ops->commit(c), KV_OK);
}

static void rotten_row_check(void)
{
    struct kv_slice value, none = kv_slice(NULL, 0);
    ck_assert(group_of(0, 2).log.damaged && group_of(0, 2).log.last == 4);
    ck_assert_int_eq(store_get(dir.stores[0], STORE_DATA, kv_str("d"), none, &value), KV_NOT_FOUND);
    ck_assert_int_eq(store_get(dir.stores[0], STORE_DATA, kv_str("e"), none, &value), KV_OK);
    ck_assert_uint_eq(dir.kept, 1 << 1);
}

START_TEST(a_rotten_row_damages_only_its_replica)
{
    merge_with_cuts(rotten_row_build, rotten_row_check, false);
}
END_TEST

START_TEST(an_inherited_incarnation_ends_with_the_next_damage)
{
    plain_build(true);
    impair(1);
    merge_and_open();
    uint64_t inherited = store_birthmark(dir.stores[0]);
    workers_close();
    ck_assert(disk_mem_flip(dir.disks[0], "identity", 41, 1));
    ck_assert_int_eq(identity_read(disk_of(0), NODE, &(struct store_identity){0}, NULL, 0), KV_CORRUPT);
    ck_assert(disk_mem_flip(dir.disks[0], "identity", 41, 1));
    uint64_t renewed = impair(0);
    worker_open(0);
    ck_assert(store_birthmark(dir.stores[0]) == renewed && renewed != inherited && renewed != STORE_ORIGINAL);
    dir_free();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("worker_merge");
    TCase *tc = tcase_create("worker_merge");
    tcase_set_timeout(tc, 280);
    tcase_add_test(tc, everything_arrives_whenever_the_power_is_cut);
    tcase_add_test(tc, the_record_bars_earlier_releases_before_anything_changes);
    tcase_add_test(tc, a_full_disk_stops_it_and_loses_nothing);
    tcase_add_test(tc, a_missing_or_replaced_folder_is_refused);
    tcase_add_test(tc, a_damaged_or_missing_record_is_refused);
    tcase_add_test(tc, a_damaged_list_of_voided_entries_is_refused);
    tcase_add_test(tc, damage_keeps_the_replica_away_and_renews_the_incarnation);
    tcase_add_test(tc, damage_on_a_single_node_is_left_for_salvage);
    tcase_add_test(tc, a_rotten_row_damages_only_its_replica);
    tcase_add_test(tc, an_inherited_incarnation_ends_with_the_next_damage);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
