#include "storage/store/store_impl.h"
#include "tests/unit/storage/store/node.h"
#include "tests/unit/unit.h"

/* Scans of keys after many deletions: what they return, and how many rows they look at. Keys are numbers. */
enum { KEYS_MAX = 20000, KEY_BYTES = 8, DELETIONS_MAX = 100, VISITS_MAX = 100 };

static struct node n;
static uint64_t applied;
static uint32_t model[KEYS_MAX]; /* the version of each key; 0: absent */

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

/* `to` counts for a range only. */
static void change(enum store_op_kind kind, uint32_t number, uint32_t to)
{
    uint8_t low[KEY_BYTES], high[KEY_BYTES], value[VALUE_HEADER_BYTES];
    struct store_op op = {.kind = kind, .row.class = STORE_DATA};
    applied++;
    if (kind == STORE_DELETE_RANGE) op.range = (struct kv_range){key_of(number, low), key_of(to, high)};
    else op.row.key = key_of(number, low);
    if (kind == STORE_PUT) {
        value_header_write(op.row.key, &(struct value){.type = VALUE_STRING, .version_index = applied}, value);
        op.row.value = kv_slice(value, sizeof value);
    }
    for (uint32_t k = number; k < (kind == STORE_DELETE_RANGE ? to : number + 1); k++)
        model[k] = kind == STORE_PUT ? (uint32_t)applied : 0;
    store_apply(n.store, 0, applied, 1, 0, &op, 1);
}

/* The table stays frozen until node_settle(). */
static void freeze(void)
{
    store_checkpoint(n.store, NULL);
    store_flush(n.store, false);
}

static void checkpoint(void)
{
    freeze();
    node_settle(&n);
}

static uint32_t below(uint32_t limit)
{
    return (uint32_t)(kv_random_next(&n.seed) % limit);
}

struct page {
    uint32_t from, to, rows_max, deletions_max;
    void (*meanwhile)(void);
    uint64_t visits; /* out; `from` moves to the next page */
};

/* Compares a page with the model of the instant when it began. */
static void read_page(struct page *p)
{
    static uint32_t then[KEYS_MAX];
    uint8_t low[KEY_BYTES], high[KEY_BYTES];
    struct node_scan s = {.scan = {.done = node_scanned,
                                   .class = STORE_DATA,
                                   .range = {key_of(p->from, low), key_of(p->to, high)},
                                   .rows_max = p->rows_max,
                                   .bytes_max = SIZE_MAX,
                                   .deletions_max = p->deletions_max}};
    memcpy(then + p->from, model + p->from, (p->to - p->from) * sizeof *model);
    store_scan(n.store, &s.scan);
    if (p->meanwhile != NULL) p->meanwhile();
    while (!s.done) ck_assert(node_step(&n));
    ck_assert_int_eq(s.err, KV_OK);
    uint32_t end = p->to, count = 0;
    if (s.scan.next.size > 0) end = be32_get(s.scan.next.data + 4);
    else if (s.scan.more) end = be32_get(s.scan.rows[p->rows_max - 1].key.data + 4) + 1;
    ck_assert(p->from < end && end <= p->to);
    for (uint32_t k = p->from; k < end; k++) {
        struct value v;
        if (then[k] == 0) continue;
        const struct store_row *row = count < s.scan.row_count ? &s.scan.rows[count++] : NULL;
        if (row != NULL) value_peek(row->value, &v);
        if (row == NULL || be32_get(row->key.data + 4) != k || v.version_index != then[k])
            ck_abort_msg("key %u is missing or wrong after entry %lu", k, (unsigned long)applied);
    }
    ck_assert_uint_eq(count, s.scan.row_count);
    p->from = end;
    p->visits = s.scan.visits;
    store_scan_free(&s.scan);
}

static uint32_t key_count;

static void change_a_run(void)
{
    uint32_t what = below(100), from = below(key_count), to = from + 1 + below(below(4) == 0 ? key_count / 4 : 8);
    for (uint32_t k = from, stride = below(3) == 0 ? 1 + below(9) : 1; k < to && what < 70; k += stride)
        change(what < 25 ? STORE_PUT : STORE_DELETE, k, 0);
    if (what >= 70 && what < 73) change(STORE_DELETE_RANGE, from, to);
    if (what >= 94 && what < 98) freeze();
}

static void change_and_freeze(void)
{
    change_a_run();
    if (below(20) == 0) freeze();
}

START_TEST(pages_agree_with_the_model)
{
    key_count = _i % 2 == 0 ? 100 : 1500;
    n.seed = (uint64_t)_i;
    n.store->o.shadow_steps = _i < 2 ? 0 : 2;
    for (int step = 0; step < 2500; step++) {
        change_a_run();
        if (below(25) == 0) node_settle(&n);
        if (below(10) == 0) change_a_run(); /* perhaps above a frozen table */
        struct page p = {.from = below(2) == 0 ? 0 : below(key_count),
                         .rows_max = below(4) == 0 ? key_count : 1 + below(4),
                         .deletions_max = below(2) == 0 ? 0 : 1 + below(40),
                         .meanwhile = change_and_freeze};
        p.to = p.from + 1 + below(2 * key_count);
        for (int i = 0; i < 3 && p.from < p.to; i++) read_page(&p);
    }
}
END_TEST

/* Every other key of the checkpoint is deleted, and the memtable has no value that would end a page. */
START_TEST(a_page_does_not_copy_all_deletions_ahead)
{
    for (uint32_t k = 0; k < KEYS_MAX; k++) change(STORE_PUT, k, 0);
    checkpoint();
    for (uint32_t k = 0; k < KEYS_MAX; k += 2) change(STORE_DELETE, k, 0);
    for (struct page p = {.to = KEYS_MAX, .rows_max = 10, .deletions_max = DELETIONS_MAX}; p.from < p.to;) {
        read_page(&p);
        ck_assert_uint_le(p.visits, DELETIONS_MAX + VISITS_MAX);
    }
}
END_TEST

/* Three keys are left of many. 1: the keys are in the checkpoint. */
START_TEST(deleted_keys_are_passed_once)
{
    for (uint32_t k = 0; k < KEYS_MAX; k++) change(STORE_PUT, k, 0);
    if (_i == 1) checkpoint();
    for (uint32_t k = 0; k < KEYS_MAX; k++)
        if (k % 5000 != 0 || k == 0) change(STORE_DELETE, k, 0);
    struct page p = {.to = KEYS_MAX, .rows_max = 10, .deletions_max = DELETIONS_MAX};
    while (p.from < p.to) read_page(&p);
    change(STORE_PUT, 7777, 0);
    for (int round = 0; round < 2; round++) { /* the first marks the deleted rows in the tree */
        p.from = 0;
        read_page(&p);
        ck_assert_uint_eq(p.from, p.to);
    }
    ck_assert_uint_le(p.visits, 2 * VISITS_MAX);
}
END_TEST

START_TEST(a_scan_seeks_past_a_deleted_range)
{
    for (uint32_t k = 0; k < KEYS_MAX; k++) change(STORE_PUT, k, 0);
    checkpoint();
    change(STORE_DELETE_RANGE, 1, KEYS_MAX - 1);
    struct page p = {.to = KEYS_MAX, .rows_max = 10};
    read_page(&p);
    ck_assert_uint_le(p.visits, VISITS_MAX);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("scan");
    TCase *tc = tcase_create("scan");
    suite_add_tcase(suite, tc);
    tcase_add_checked_fixture(tc, setup, teardown);
    tcase_add_loop_test(tc, pages_agree_with_the_model, 0, 6);
    tcase_add_test(tc, a_page_does_not_copy_all_deletions_ahead);
    tcase_add_loop_test(tc, deleted_keys_are_passed_once, 0, 2);
    tcase_add_test(tc, a_scan_seeks_past_a_deleted_range);
    tcase_set_timeout(tc, 60);
    return unit_finish(suite);
}
