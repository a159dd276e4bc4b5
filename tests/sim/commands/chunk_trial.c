#include "tests/sim/commands/chunk_trial.h"

#include <stdio.h>

#include "client/wire/resp.h"
#include "server/commands/bulk/chunks.h"
#include "server/commands/txn/txn_fetch.h"

enum { RUNS_MAX = 100000, CHECKED_RUNS = 4 };

static void describe(struct model *m, struct kv_slice key, struct kv_buf *out)
{
    struct server_limits limits = server_limits;
    server_limits = server_limits_default;
    (void)model_run(m, KV_OP_DUMP, &key, 1, out);
    (void)model_run(m, KV_OP_PEXPIRETIME, &key, 1, out);
    (void)model_run(m, KV_OP_OBJECT, (struct kv_slice[]){kv_str("ENCODING"), key}, 2, out);
    server_limits = limits;
}

bool chunk_trial_agree(struct model *a, struct model *b, struct kv_slice key)
{
    struct kv_buf first = {0}, second = {0};
    describe(a, key, &first);
    describe(b, key, &second);
    bool agree = kv_slice_eq(kv_buf_slice(&first), kv_buf_slice(&second));
    kv_buf_free(&first);
    kv_buf_free(&second);
    return agree;
}

static void describe_keys(struct model *m, const struct grammar_command *c, struct kv_buf *out)
{
    struct kv_keys keys = kv_op_key_args(kv_op_info(c->op), c->args, c->arg_count);
    kv_buf_clear(out);
    for (uint32_t i = 0; i < keys.count; i++) describe(m, kv_keys_at(&keys, i), out);
}

static void apply(struct overlay *rows, const struct store_op *op)
{
    const struct overlay_change *applied = overlay_apply(rows, op);
    assert(applied != NULL);
}

static void lock(struct model *m, struct txn_plan *plan, struct chunks *ch)
{
    for (struct txn_key *k = plan->keys; k < plan->keys + plan->key_count; k++) {
        struct store_op op = {.kind = STORE_PUT, .row = {.class = STORE_DATA, .key = k->key}};
        k->grant = m->version;
        if (m->rows.state.get_row(&m->rows.state, &op.row) == KV_OK) apply(&ch->rows, &op);
    }
}

/* False: a row is staged a second time. */
static bool write_data(struct model *m, const struct txn_plan *plan, const struct chunks *ch, bool is_staged)
{
    for (uint32_t i = 0; i < plan->key_count; i++) {
        struct store_op op;
        for (struct kv_slice rest = kv_buf_slice(&ch->keys[i].data); txn_change_next(&rest, &op);) {
            struct store_row old = op.row;
            if (is_staged && m->rows.state.get_row(&m->rows.state, &old) == KV_OK) return false;
            apply(&m->rows, &op);
        }
    }
    return true;
}

static void fetch(struct model *m, const struct txn_plan *plan, struct chunks *ch)
{
    struct exec x = model_context(m);
    struct kv_buf changes = {0};
    for (uint32_t i = 0; i < plan->key_count; i++) {
        struct txn_item item = {.key = plan->keys[i].key, .data = kv_buf_slice(&ch->keys[i].data)};
        kv_buf_clear(&changes);
        txn_fetch_wanted(&x, &item, server_limits.fetch_answer_bytes, &changes);
        chunks_take(ch, i, kv_buf_slice(&changes));
    }
    kv_buf_free(&changes);
    exec_free(&x);
}

/* NULL, or the violation. */
static const char *run(struct model *m, const struct grammar_command *c, const struct txn_plan *plan, struct chunks *ch,
                       enum chunks_outcome *outcome)
{
    struct exec context = model_context(m);
    struct kv_buf before = {0}, now = {0};
    const char *why = NULL;
    describe_keys(m, c, &before);
    for (uint32_t i = 0; why == NULL && (*outcome = chunks_run(ch, &context, NULL)) == CHUNKS_PAUSED; i++) {
        if (i == RUNS_MAX) why = "it does not end";
        if (!write_data(m, plan, ch, true)) why = "it stages a row that exists";
        if (i < CHECKED_RUNS) describe_keys(m, c, &now);
        if (!kv_slice_eq(kv_buf_slice(&before), kv_buf_slice(&now))) why = "a staged row is visible";
        if (chunks_want(ch)) fetch(m, plan, ch);
    }
    if (why == NULL && *outcome != CHUNKS_DONE && *outcome != CHUNKS_UNDIVIDED) why = "it has a fault";
    kv_buf_free(&before);
    kv_buf_free(&now);
    return why;
}

enum chunk_trial_outcome chunk_trial_run(struct model *m, const struct grammar_command *c, struct kv_buf *reply)
{
    struct txn_plan plan = {0};
    struct chunks ch = {0};
    struct kv_buf refusal = {0};
    enum chunks_outcome outcome = CHUNKS_UNDIVIDED;
    const char *why = NULL;
    if (exec_check(c->op, c->args, c->arg_count, model_context(m).value_bytes_max, &refusal) == KV_OK &&
        txn_plan_make(&plan, &m->rule, &(struct kv_txn_command){c->op, c->args, c->arg_count}) == KV_OK &&
        !plan.finds_keys && chunks_init(&ch, &plan, m->rule.kind)) {
        ch.reply_bytes_max = SIZE_MAX;
        lock(m, &plan, &ch);
        why = run(m, c, &plan, &ch, &outcome);
    }
    if (why != NULL) (void)snprintf(m->why, sizeof m->why, "%s in chunks: %s", kv_op_info(c->op)->name, why);
    if (why == NULL && outcome == CHUNKS_DONE) {
        (void)write_data(m, &plan, &ch, false);
        resp_to_resp2(kv_buf_slice(&ch.reply), reply);
    }
    chunks_free(&ch);
    txn_plan_free(&plan);
    kv_buf_free(&refusal);
    return why != NULL ? CHUNK_TRIAL_FAILED : outcome == CHUNKS_DONE ? CHUNK_TRIAL_DONE : CHUNK_TRIAL_SKIPPED;
}
