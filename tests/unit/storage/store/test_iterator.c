#include "storage/store/store_impl.h"
#include "tests/unit/storage/store/node.h"
#include "tests/unit/unit.h"

/* Ordered reads after many deletions: what they return, and how many rows they look at. Keys are numbers. */
enum { KEYS_MAX = 40000, KEY_BYTES = 8, VISITS_MAX = 60 };

static struct node n;
static uint64_t applied;
static uint32_t model[KEYS_MAX]; /* the value of each key; 0: absent */

static struct kv_slice key_of(uint32_t number, uint8_t bytes[KEY_BYTES])
{
    be32_put(bytes, 1);
    be32_put(bytes + 4, number);
    return kv_slice(bytes, KEY_BYTES);
}

static void setup(void)
{
    node_init(&n, 1);
    n.options.memtable_bytes_max = 64 << 20;
    ck_assert_int_eq(node_open(&n), KV_OK);
    ck_assert_int_eq(node_create_group(&n, 0, 1), KV_OK);
    node_settle(&n);
    applied = 0;
    memset(model, 0, sizeof model);
}

static void teardown(void)
{
    node_free(&n);
}

static void apply(struct store_op op)
{
    op.row.class = STORE_ELEMENTS;
    store_apply(n.store, 0, ++applied, 1, 0, &op, 1);
}

static void put(uint32_t number)
{
    uint8_t key[KEY_BYTES], value[4];
    model[number] = (uint32_t)applied + 1;
    le32_put(value, model[number]);
    apply((struct store_op){.kind = STORE_PUT, .row = {.key = key_of(number, key), .value = kv_slice(value, 4)}});
}

static void del(uint32_t number)
{
    uint8_t key[KEY_BYTES];
    model[number] = 0;
    apply((struct store_op){.kind = STORE_DELETE, .row.key = key_of(number, key)});
}

static void del_range(uint32_t from, uint32_t to)
{
    uint8_t low[KEY_BYTES], high[KEY_BYTES];
    memset(model + from, 0, (to - from) * sizeof *model);
    apply((struct store_op){.kind = STORE_DELETE_RANGE, .range = {key_of(from, low), key_of(to, high)}});
}

/* The table stays frozen until node_settle(). */
static void freeze(void)
{
    node_settle(&n);
    store_checkpoint(n.store, NULL);
    store_flush(n.store, false);
}

static void checkpoint(void)
{
    freeze();
    node_settle(&n);
}

/* Compares up to `rows_max` rows with the model. Returns the visits that it took. */
static uint64_t read_rows(uint32_t from, uint32_t to, bool is_descending, uint32_t rows_max)
{
    uint8_t low[KEY_BYTES], high[KEY_BYTES];
    struct store_iterator it;
    struct store_row row;
    store_iterator_open(&it, n.store, STORE_ELEMENTS, (struct kv_range){key_of(from, low), key_of(to, high)},
                        is_descending ? STORE_DESCENDING : STORE_ASCENDING);
    for (uint32_t i = 0; i < to - from && rows_max > 0; i++) {
        uint32_t number = is_descending ? to - 1 - i : from + i;
        if (model[number] == 0) continue;
        if (store_iterator_next(&it, &row) != KV_OK || be32_get(row.key.data + 4) != number ||
            le32_get(row.value.data) != model[number])
            ck_abort_msg("key %u is missing or wrong after entry %lu", number, (unsigned long)applied);
        rows_max--;
    }
    if (rows_max > 0) ck_assert_int_eq(store_iterator_next(&it, &row), KV_NOT_FOUND);
    store_iterator_close(&it);
    return it.visits;
}

static uint32_t below(uint32_t limit)
{
    return (uint32_t)(kv_random_next(&n.seed) % limit);
}

/* Changes come in runs, so that whole leaves die and revive and reads leave shadowed ranges. */
START_TEST(reads_agree_with_the_model)
{
    uint32_t keys = _i % 2 == 0 ? 400 : 6000;
    n.seed = (uint64_t)_i;
    n.store->o.shadow_steps = _i < 4 ? 0 : 2;
    for (int step = 0; step < 2500; step++) {
        uint32_t what = below(100), from = below(keys), to = from + 1 + below(below(4) == 0 ? keys / 4 : 8);
        uint32_t stride = below(3) == 0 ? 1 + below(3) : 1;
        for (uint32_t k = from; k < to && what < 60; k += stride) {
            if (what < 22) put(k);
            else if (what < 50) del(k);
            else if (what < 55) del_range(k, k + 1);
        }
        if (what >= 55 && what < 60) del_range(from, to);
        if (what == 98) freeze();
        if (what == 99 && below(2) == 0) node_settle(&n);
        from = below(2) == 0 ? 0 : below(keys);
        read_rows(from, from + 1 + below(2 * keys), below(2) == 0, below(4) == 0 ? keys : 1 + below(4));
    }
    checkpoint();
    read_rows(0, KEYS_MAX, false, KEYS_MAX);
}
END_TEST

/* Three rows are left of many. Bit 0: descending. Bit 1: by range deletions that do not touch. Then where the rows and
 * their deletions are: 0 the active table, 1 the frozen one, 2 the checkpoint. */
START_TEST(deleted_rows_are_passed_once)
{
    static const int places[][2] = {{0, 0}, {1, 0}, {1, 1}, {2, 0}, {2, 1}};
    bool is_descending = _i & 1, by_range = _i & 2;
    int rows_at = places[_i / 4][0], deletions_at = places[_i / 4][1];
    for (uint32_t k = 0; k < KEYS_MAX; k += 2) put(k);
    if (rows_at == 2) checkpoint();
    if (rows_at == 1 && deletions_at == 0) freeze();
    for (uint32_t k = 0; k < KEYS_MAX; k += 2) {
        if (k % 10000 == 0 && k > 0) continue;
        if (by_range) del_range(k, k + 1);
        else del(k);
    }
    if (deletions_at == 1) freeze();
    ck_assert((n.store->frozen != NULL) == (rows_at == 1 || deletions_at == 1));
    read_rows(0, KEYS_MAX, is_descending, KEYS_MAX);
    ck_assert_uint_le(read_rows(0, KEYS_MAX, is_descending, KEYS_MAX), 2 * VISITS_MAX);
    ck_assert_uint_le(read_rows(0, KEYS_MAX, !is_descending, KEYS_MAX), 2 * VISITS_MAX);
    put(15001);
    put(15002);
    ck_assert_uint_le(read_rows(12000, 18000, is_descending, KEYS_MAX), VISITS_MAX);
}
END_TEST

/* Each pop reads the first row and deletes it, through a backlog in the checkpoint and then through new rows. */
START_TEST(a_queue_costs_the_same_at_any_age)
{
    enum { JOBS = 12000, BACKLOG = 6000 };
    bool is_descending = _i & 1, by_range = _i & 2;
    for (uint32_t job = 0; job < JOBS; job++) {
        put(is_descending ? JOBS - 1 - job : job);
        if (job == BACKLOG) checkpoint();
        if (job == BACKLOG + 2000) freeze();
        if (job < BACKLOG) continue;
        for (uint32_t oldest = 2 * (job - BACKLOG); oldest < 2 * (job - BACKLOG + 1); oldest++) {
            uint32_t k = is_descending ? JOBS - 1 - oldest : oldest;
            ck_assert_uint_le(read_rows(0, JOBS, is_descending, 1), VISITS_MAX);
            if (by_range) del_range(k, k + 1);
            else del(k);
        }
    }
}
END_TEST

START_TEST(many_deleted_ranges_start_no_checkpoint)
{
    for (uint32_t k = 0; k < KEYS_MAX; k += 2) {
        put(k * 7 % KEYS_MAX);
        del_range(k * 7 % KEYS_MAX, k * 7 % KEYS_MAX + 1);
    }
    uint64_t checkpoints = n.store->stats.checkpoints;
    node_settle(&n);
    ck_assert_uint_eq(n.store->stats.checkpoints, checkpoints);
    ck_assert_uint_le(read_rows(0, KEYS_MAX, false, 1), VISITS_MAX);
}
END_TEST

START_TEST(deleting_a_range_again_takes_no_memory)
{
    put(5);
    del_range(0, 10);
    size_t bytes = memtable_bytes(n.store->active);
    for (uint32_t round = 0; round < 1000; round++) {
        put(5);
        del_range(0, 10 + round);
    }
    ck_assert_uint_eq(memtable_bytes(n.store->active), bytes);
}
END_TEST

/* An install writes straight into the checkpoint. */
START_TEST(rows_added_beneath_a_shadowed_range_are_seen)
{
    for (uint32_t k = 0; k < 200; k += 2) put(k);
    checkpoint();
    for (uint32_t k = 0; k < 200; k += 2) del(k);
    read_rows(0, 200, false, 200);
    uint8_t key[KEY_BYTES], value[4];
    le32_put(value, model[101] = 7);
    struct checkpoint *c = n.checkpoint;
    struct store_row row = {.class = STORE_ELEMENTS, .key = key_of(101, key), .value = kv_slice(value, 4)};
    ck_assert(c->ops->begin(c) == KV_OK && c->ops->put(c, &row) == KV_OK && c->ops->commit(c) == KV_OK);
    ck_assert_int_eq(c->ops->view_renew(n.store->view), KV_OK);
    store_view_changed(n.store);
    read_rows(0, 200, false, 200);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("iterator");
    TCase *tc = tcase_create("iterator");
    suite_add_tcase(suite, tc);
    tcase_add_checked_fixture(tc, setup, teardown);
    tcase_add_loop_test(tc, reads_agree_with_the_model, 0, 8);
    tcase_add_loop_test(tc, deleted_rows_are_passed_once, 0, 20);
    tcase_add_loop_test(tc, a_queue_costs_the_same_at_any_age, 0, 4);
    tcase_add_test(tc, many_deleted_ranges_start_no_checkpoint);
    tcase_add_test(tc, deleting_a_range_again_takes_no_memory);
    tcase_add_test(tc, rows_added_beneath_a_shadowed_range_are_seen);
    tcase_set_timeout(tc, 60);
    return unit_finish(suite);
}
