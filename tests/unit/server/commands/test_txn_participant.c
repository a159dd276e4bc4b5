/* The steps of two-phase commit, repeated and out of order, on two partitions that share one overlay. */
#include "server/commands/txn/overlay.h"
#include "server/commands/txn/txn_step.h"
#include "tests/unit/unit.h"

static struct overlay rows;
static uint64_t applied;
static const struct txn_id unknown_grant = {.nonce = {1, 2}}, id = {.nonce = {1, 2}, .grant = {1, 1}};

static void begin(void)
{
    overlay_clear(&rows);
    applied = 0;
}

static struct store_op put_op(enum store_class class, const char *key)
{
    return (struct store_op){.kind = STORE_PUT, .row = {.class = class, .key = kv_str(key), .value = kv_str("v")}};
}

static bool has(struct overlay *o, enum store_class class, const char *key)
{
    return o->state.get_row(&o->state, &(struct store_row){.class = class, .key = kv_str(key)}) == KV_OK;
}

/* A step for the primary "a", which entry 1 locks, or for "z", which entry 2 locks. Its effect is an element row. */
static enum kv_err step(enum kv_op op, struct txn_id of, const char *key)
{
    struct kv_buf effects = {0}, message = {0}, reply = {0}, memory = {0};
    struct store_op effect = put_op(STORE_ELEMENTS, key);
    if (op != KV_OP_TXLOCK) txn_change_put(&effects, &effect);
    txn_step_put(&message, &(struct txn_step){.id = of, .primary = kv_str("a")});
    txn_item_put(
        &message,
        &(struct txn_item){.key = kv_str(key), .grant = {1, key[0] == 'a' ? 1 : 2}, .data = kv_buf_slice(&effects)});
    if (op == KV_OP_TXCOMMIT) txn_item_put(&message, &(struct txn_item){.key = kv_str("z"), .grant = {1, 2}});
    struct exec x = {.state = &rows.state, .reply = &reply, .rows = &memory, .version = {1, ++applied}};
    x.rule = &kv_key_rule_default;
    if (key[0] == 'a') x.range.to = kv_str("m");
    x.clock_ms = applied; /* with a retention of zero */
    ck_assert_int_eq(exec_run(&x, op, (struct kv_slice[]){kv_str(key), kv_buf_slice(&message)}, 2), KV_OK);
    for (uint32_t i = 0; i < x.op_count; i++) overlay_apply(&rows, &x.ops[i]);
    exec_free(&x);
    struct kv_buf *buffers[] = {&effects, &message, &reply, &memory};
    for (size_t i = 0; i < 4; i++) kv_buf_free(buffers[i]);
    return x.err;
}

static void lock_both(void)
{
    ck_assert_int_eq(step(KV_OP_TXLOCK, unknown_grant, "a"), KV_OK);
    ck_assert_int_eq(step(KV_OP_TXLOCK, id, "z"), KV_OK);
}

START_TEST(a_replay_of_all_steps_has_no_effect)
{
    begin();
    for (int round = 0; round < 2; round++) {
        lock_both();
        ck_assert_int_eq(step(KV_OP_TXCOMMIT, id, "a"), KV_OK);
        step(KV_OP_TXRESOLVE, id, "z");
        step(KV_OP_TXFORGET, id, "a");
        ck_assert(has(&rows, STORE_ELEMENTS, "a") == (round == 0) && has(&rows, STORE_ELEMENTS, "z") == (round == 0));
        overlay_apply(&rows, &(struct store_op){
                                 .kind = STORE_DELETE_RANGE, .row.class = STORE_ELEMENTS, .range.to = kv_str("zz")});
    }
    ck_assert_int_eq(step(KV_OP_TXSTATUS, id, "a"), KV_NOT_FOUND); /* so recovery removes the late lock on "z" */
}
END_TEST

START_TEST(the_first_of_commit_and_abort_wins)
{
    begin();
    lock_both();
    ck_assert_int_eq(step(KV_OP_TXCOMMIT, id, "a"), KV_OK);
    step(KV_OP_TXABORT, id, "a");
    ck_assert_int_eq(step(KV_OP_TXSTATUS, id, "a"), KV_OK);

    begin();
    lock_both();
    step(KV_OP_TXABORT, id, "a");
    lock_both(); /* late copies */
    ck_assert_int_eq(step(KV_OP_TXCOMMIT, id, "a"), KV_NOT_FOUND);
    ck_assert(!has(&rows, STORE_ELEMENTS, "a"));
}
END_TEST

START_TEST(a_lock_yields_to_no_other_transaction)
{
    begin();
    lock_both();
    struct txn_id other = {.nonce = {3, 4}};
    ck_assert_int_eq(step(KV_OP_TXLOCK, other, "z"), KV_BUSY);
    step(KV_OP_TXABORT, other, "z");
    step(KV_OP_TXRESOLVE, other, "z");
    ck_assert(has(&rows, STORE_LOCKS, "z"));
}
END_TEST

START_TEST(a_deleted_range_hides_older_rows_of_its_class)
{
    begin();
    struct overlay top;
    overlay_init(&top, &rows.state);
    struct store_op ops[] = {put_op(STORE_ELEMENTS, "a"),
                             put_op(STORE_ELEMENTS, "d"),
                             put_op(STORE_DATA, "a"),
                             put_op(STORE_ELEMENTS, "b"),
                             {.kind = STORE_DELETE_RANGE, .row.class = STORE_ELEMENTS, .range.to = kv_str("d")},
                             put_op(STORE_ELEMENTS, "c")};
    for (size_t i = 0; i < 6; i++) overlay_apply(i < 2 ? &rows : &top, &ops[i]);
    ck_assert(!has(&top, STORE_ELEMENTS, "a") && !has(&top, STORE_ELEMENTS, "b"));
    ck_assert(has(&top, STORE_ELEMENTS, "c") && has(&top, STORE_ELEMENTS, "d") && has(&top, STORE_DATA, "a"));
    ck_assert(has(&rows, STORE_ELEMENTS, "a"));
    overlay_clear(&top);
}
END_TEST

UNIT_MAIN("txn_participant", a_replay_of_all_steps_has_no_effect, the_first_of_commit_and_abort_wins,
          a_lock_yields_to_no_other_transaction, a_deleted_range_hides_older_rows_of_its_class)
