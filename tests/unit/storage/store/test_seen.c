#include <stdio.h>

#include "tests/unit/storage/stingy.h"
#include "tests/unit/unit.h"

/* Idempotency records: one that is there is found, at any moment, and hardly any that is not is looked for in the checkpoint. */
enum { KEEPS_MS = 1000 }; /* node_descriptor() */

static int asked; /* the checkpoint, for a record */
static enum kv_err (*get_of_checkpoint)(struct checkpoint_view *v, enum store_class class, struct kv_slice key, struct kv_slice sub, struct kv_slice *value);
static enum kv_err get_counted(struct checkpoint_view *v, enum store_class class, struct kv_slice key, struct kv_slice sub, struct kv_slice *value)
{
    asked += class == STORE_DEDUP;
    return get_of_checkpoint(v, class, key, sub, value);
}

struct records {
    struct node n;
    struct stingy counting;
    uint64_t last; /* record i is of entry i, of that millisecond */
};

static void open_group(struct records *r, uint64_t seed)
{
    *r = (struct records){0};
    node_init(&r->n, seed);
    r->n.options.memtable_bytes_max = 64 << 20;
    stingy_wrap(&r->counting, &r->n);
    get_of_checkpoint = r->counting.ops.get;
    r->counting.ops.get = get_counted;
    asked = 0;
    ck_assert_int_eq(node_open(&r->n), KV_OK);
    ck_assert_int_eq(node_create_group(&r->n, 0, 1), KV_OK);
    node_settle(&r->n);
}

static struct store_row record(uint64_t i)
{
    static uint8_t key[8], sub[STORE_SUB_BYTES], value[8];
    be32_put(key, 1);
    be32_put(key + 4, (uint32_t)(i % 700));
    le64_put(sub, i);
    le64_put(value, i);
    return (struct store_row){.class = STORE_DEDUP, .key = kv_slice(key, 8), .sub = kv_slice(sub, sizeof sub), .value = kv_slice(value, 8)};
}

static void apply(struct records *r, uint64_t count, uint64_t step_ms)
{
    for (uint64_t end = r->last + count; r->last < end;) {
        uint64_t i = ++r->last;
        struct store_op op = {.kind = STORE_PUT, .row = record(i)};
        store_apply(r->n.store, 0, i, 1, step_ms == 0 ? 1 : i * step_ms, &op, 1);
    }
}

static bool is_there(struct records *r, uint64_t i)
{
    struct store_row row = record(i);
    struct kv_slice value;
    enum kv_err err = store_get(r->n.store, STORE_DEDUP, row.key, row.sub, &value);
    ck_assert(err == KV_OK || err == KV_NOT_FOUND);
    return err == KV_OK && le64_get(value.data) == i;
}

static void checkpoint(struct records *r)
{
    node_settle(&r->n); /* one that is under way was cut before */
    store_checkpoint(r->n.store, NULL);
    node_settle(&r->n);
}

static void lose_power(struct records *r)
{
    node_crash(&r->n, DISK_MEM_POWER_LOSS);
    node_stop(&r->n);
    disk_mem_restart(r->n.disk);
    ck_assert_int_eq(node_open(&r->n), KV_OK);
}

/* All records are found, and one in fifty at most is looked for in vain. */
static void check_filter(struct records *r)
{
    asked = 0;
    for (uint64_t i = 1; i <= 10000; i++) ck_assert(!is_there(r, r->last + i));
    ck_assert_int_lt(asked, 200);
    for (uint64_t i = 1; i <= r->last; i += 97) ck_assert(is_there(r, i));
}

/* More than one filter was made for: others follow it. */
START_TEST(hardly_any_is_looked_for_in_vain)
{
    struct records r;
    open_group(&r, 1);
    for (int round = 0; round < 12; round++) {
        apply(&r, 20000, 0);
        checkpoint(&r);
        check_filter(&r);
    }
    node_free(&r.n);
}
END_TEST

/* Behind a start it is made from the checkpoint, before there is another one. */
START_TEST(a_start_makes_it)
{
    struct records r;
    open_group(&r, 2);
    apply(&r, 100000, 0);
    checkpoint(&r);
    lose_power(&r);
    node_settle(&r.n);
    check_filter(&r);
    node_free(&r.n);
}
END_TEST

static int views_opened;
static enum kv_err (*view_open_of_checkpoint)(struct checkpoint *c, struct checkpoint_view **out);
static enum kv_err view_open_counted(struct checkpoint *c, struct checkpoint_view **out)
{
    views_opened++;
    return view_open_of_checkpoint(c, out);
}

/* A view from the cut would keep a file open that a compaction replaces before the checkpoint runs. */
START_TEST(a_checkpoint_that_waits_holds_no_view)
{
    struct records r;
    open_group(&r, 3);
    apply(&r, 2 * KEEPS_MS, 1);
    checkpoint(&r);
    apply(&r, 1, 1);
    view_open_of_checkpoint = r.counting.ops.view_open;
    r.counting.ops.view_open = view_open_counted;
    store_checkpoint(r.n.store, NULL);
    store_flush(r.n.store, false);
    while (node_complete(&r.n, DISK_MEM_APPEND)) {
    }
    ck_assert_int_eq(views_opened, 0);
    node_settle(&r.n);
    ck_assert_int_gt(views_opened, 0);
    ck_assert(!is_there(&r, 1));
    node_free(&r.n);
}
END_TEST

/* Checkpoints, sweeps and what the filter is made from come to any point while records come, and the power goes now and then. */
START_TEST(what_is_there_is_found)
{
    struct records r;
    open_group(&r, 100 + (uint64_t)_i);
    for (int step = 0; step < 1500; step++) {
        uint64_t what = kv_random_next(&r.n.seed) % 100;
        apply(&r, what * what / 10, 1);
        if (what < 10) store_checkpoint(r.n.store, NULL);
        store_flush(r.n.store, false);
        for (uint64_t k = what % 4; k > 0; k--) node_step(&r.n);
        if (what == 99) {
            checkpoint(&r);
            lose_power(&r);
        }
        uint64_t kept = r.last < KEEPS_MS ? r.last : KEEPS_MS;
        for (uint64_t i = 0; i < 40 && kept > 0; i++) ck_assert(is_there(&r, r.last - kv_random_next(&r.n.seed) % kept));
    }
    node_free(&r.n);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("seen");
    TCase *tc = tcase_create("seen");
    suite_add_tcase(suite, tc);
    tcase_add_test(tc, hardly_any_is_looked_for_in_vain);
    tcase_add_test(tc, a_start_makes_it);
    tcase_add_test(tc, a_checkpoint_that_waits_holds_no_view);
    tcase_add_loop_test(tc, what_is_there_is_found, 0, unit_sized(2, 6));
    tcase_set_timeout(tc, 60);
    return unit_finish(suite);
}
