/* A log and a checkpoint that do not fit together, and a store that fails or closes amid its work. */
#include "storage/store/store_impl.h"
#include "tests/unit/storage/store/node.h"
#include "tests/unit/unit.h"

static void reset_done(struct log_append *a, enum kv_err err)
{
    (void)a;
    ck_assert_int_eq(err, KV_OK);
}

/* As if an older checkpoint had been copied into the directory. */
START_TEST(a_gap_between_checkpoint_and_log_damages_the_replica)
{
    struct node n;
    struct store_group g;
    struct log_append reset = {.done = reset_done};
    one_group(&n, 1);
    ck_assert_int_eq(node_create_group(&n, 1, 1), KV_OK);
    ck_assert_int_eq(log_reset(store_log(n.store), 0, 10, 1, &reset), KV_OK);
    node_settle(&n);
    node_stop(&n);
    ck_assert_int_eq(node_open(&n), KV_OK);
    ck_assert_str_eq(store_damage(n.store), "group 0: the log begins behind the checkpoint");
    ck_assert(store_group_get(n.store, 0, &g) && g.log.damaged);
    ck_assert(store_group_get(n.store, 1, &g) && !g.log.damaged);
    node_free(&n);
}
END_TEST

START_TEST(an_install_mark_that_does_not_parse_stops_the_start)
{
    struct node n;
    const struct checkpoint_mark mark = {
        .replica = 1, .index = 5, .term = 1, .state = CHECKPOINT_GROUP_INSTALLING, .descriptor = kv_str("x")};
    one_group(&n, 1);
    node_stop(&n);
    struct checkpoint *c = n.checkpoint;
    ck_assert(c->ops->begin(c) == KV_OK && c->ops->mark(c, &mark) == KV_OK && c->ops->commit(c) == KV_OK);
    ck_assert_int_eq(node_open(&n), KV_CORRUPT);
    ck_assert_str_eq(store_damage(n.store), "group 0: its mark does not parse");
    node_free(&n);
}
END_TEST

static void put_retry_records(struct checkpoint *c, uint32_t keyspace, const char *user_key, uint32_t count)
{
    struct kv_key key;
    uint8_t sub[STORE_SUB_BYTES] = {0}, stamp[8] = {0};
    ck_assert_int_eq(kv_key_range(keyspace, kv_str(user_key), &key), KV_OK);
    const struct store_row row = {.class = STORE_DEDUP,
                                  .key = kv_key_slice(&key),
                                  .sub = kv_slice(sub, sizeof sub),
                                  .value = kv_slice(stamp, sizeof stamp)};
    for (uint32_t i = 0; i < count; i++) {
        be32_put(sub, i);
        ck_assert_int_eq(c->ops->put(c, &row), KV_OK);
    }
}

/* A range is deleted in steps of 20,000 rows, and a step cannot end inside a key. */
START_TEST(a_wipe_gets_past_a_key_with_more_rows_than_a_step)
{
    struct node n;
    struct kv_range range;
    struct checkpoint_view *view;
    uint8_t bounds[8];
    node_init(&n, 1);
    node_range(0, bounds, &range);
    struct checkpoint *c = n.checkpoint;
    ck_assert_int_eq(c->ops->begin(c), KV_OK);
    put_retry_records(c, 1, "before", 1);
    put_retry_records(c, 1, "hot", 25000);
    put_retry_records(c, 1, "later", 2);
    put_retry_records(c, 2, "of another partition", 7);
    ck_assert_int_eq(c->ops->commit(c), KV_OK);

    ck_assert_int_eq(c->ops->view_open(c, &view), KV_OK);
    ck_assert_int_eq(range_wipe(c, view, range), KV_OK);
    ck_assert_int_eq(c->ops->view_renew(view), KV_OK);
    ck_assert_uint_eq(c->ops->rows(view, STORE_DEDUP), 7);
    c->ops->view_close(view);
    node_free(&n);
}
END_TEST

static enum kv_err next_fails(struct checkpoint_cursor *cursor, struct store_row *row)
{
    (void)cursor, (void)row;
    return KV_CORRUPT;
}

static enum kv_err install_err;

static void install_done(struct store_install *i, enum kv_err err)
{
    (void)i;
    install_err = err;
}

START_TEST(an_unreadable_checkpoint_is_no_end_of_the_rows)
{
    struct node n;
    struct store_iterator it;
    struct store_row row;
    struct store_install install = {.done = install_done, .snapshot.index = 9};
    one_group(&n, 1);
    node_put(&n, 0, 1, "in the memtable");
    const struct checkpoint_ops *sound = n.checkpoint->ops;
    struct checkpoint_ops failing = *sound;
    failing.next = next_fails;
    n.checkpoint->ops = &failing;
    store_iterator_open(&it, n.store, STORE_DATA, (struct kv_range){0}, STORE_ASCENDING);
    ck_assert_int_eq(store_iterator_next(&it, &row), KV_CORRUPT);
    store_iterator_close(&it);
    n.checkpoint->ops = sound;
    ck_assert_int_eq(n.poisoned, KV_CORRUPT);

    store_install(n.store, &install);
    ck_assert_int_eq(install_err, KV_OK); /* not inside the call */
    while (node_step(&n)) continue;
    ck_assert_int_eq(install_err, KV_POISONED);
    node_free(&n);
}
END_TEST

START_TEST(a_store_is_original_only_once_that_is_written)
{
    struct node n;
    one_group(&n, 1);
    ck_assert(store_mark_original(n.store));
    node_stop(&n);
    ck_assert_int_eq(node_open(&n), KV_OK);
    ck_assert_uint_ne(store_birthmark(n.store), STORE_ORIGINAL);
    node_free(&n);
}
END_TEST

/* `make sanitize` also finds what is leaked. */
START_TEST(a_store_closes_while_it_gives_memory_back)
{
    struct node n;
    one_group(&n, 1);
    node_append(&n, 0, 1);
    node_apply(&n, 0, 1);
    store_checkpoint(n.store, NULL);
    node_settle(&n);
    n.now_ns += UINT64_C(10000000000);
    store_flush(n.store, false);
    ck_assert(!store_is_idle(n.store));
    node_stop(&n);
    ck_assert_int_eq(node_open(&n), KV_OK);
    node_check(&n);
    node_free(&n);
}
END_TEST

UNIT_MAIN("store recover", a_gap_between_checkpoint_and_log_damages_the_replica,
          an_install_mark_that_does_not_parse_stops_the_start, an_unreadable_checkpoint_is_no_end_of_the_rows,
          a_store_is_original_only_once_that_is_written, a_store_closes_while_it_gives_memory_back,
          a_wipe_gets_past_a_key_with_more_rows_than_a_step)
