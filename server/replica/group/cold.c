#include <stdlib.h>

#include "server/commands/dedup.h"
#include "server/commands/txn/txn_plan.h"
#include "server/commands/txn/txn_step.h"
#include "server/replica/group/group_impl.h"
#include "server/replica/group/rehearsal.h"
#include "server/request/request.h"

/* While the store is cold, reads and committed entries wait until other threads have fetched their rows (R5). They
 * then run on the loop as always, so a row that was missed here costs time but changes no result. */
struct warming {
    struct worker_job job;
    struct store_warm io;
    struct worker *w;
    uint32_t group, range_epoch;
    uint64_t life;
    struct request *request; /* of a read; NULL: it has ended */
};

static void discard(struct worker_job *j)
{
    free(container_of(j, struct warming, job));
}

static struct warming *warming_make(struct group *g, void (*done)(struct store_warm *))
{
    struct warming *x = malloc(sizeof *x);
    if (x == NULL) return NULL;
    *x = (struct warming){.job.discard = discard,
                          .io.done = done,
                          .w = g->w,
                          .group = g->id,
                          .range_epoch = g->descriptor.range_epoch,
                          .life = g->life};
    return x;
}

/* False: nothing has to be fetched, and it is freed. */
static bool warming_begin(struct warming *x)
{
    if (x->io.pending == 0) {
        free(x);
        return false;
    }
    worker_job_begin(x->w, &x->job);
    worker_turn(x->w);
    return true;
}

/* Frees it, and returns its group if that still exists. */
static struct group *warming_end(struct warming *x)
{
    struct group *g = worker_group(x->w, x->group);
    if (g != NULL && g->life != x->life) g = NULL;
    worker_job_end(&x->job);
    free(x);
    return g;
}

static void warm_key(struct group *g, struct warming *x, struct kv_slice key)
{
    store_warm_row(g->w->store, &x->io, &(struct store_row){.class = STORE_DATA, .key = key});
}

/* The steps that come later touch the rows that TXLOCK has read. */
static void warm_step(struct group *g, struct warming *x, const struct command *c)
{
    struct kv_range range = {kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)};
    struct txn_step step;
    struct txn_item item;
    bool reads = kv_op_has(c->op, KV_CMD_FETCHES);
    if (!reads || c->arg_count != 2 || !txn_step_parse(c->args[1], &step)) return;
    if (store_may_have(g->w->store, STORE_ELEMENTS)) rehearsal_start_step(g, &x->io, c->op, step);
    while (txn_item_next(&step.items, &item) && kv_range_has(range, item.key)) warm_key(g, x, item.key);
}

static void warm_transaction(struct group *g, struct warming *x, const struct command *c)
{
    struct txn_plan plan;
    if (c->arg_count != 2) return;
    enum kv_err err = txn_plan_make(&plan, &g->rule, &(struct kv_txn_command){c->op, c->args, c->arg_count});
    for (uint32_t i = 0; err == KV_OK && i < plan.key_count; i++) warm_key(g, x, plan.keys[i].key);
    txn_plan_free(&plan);
}

/* Whether the command may read the pieces of a long string. */
static bool may_read_pieces(struct group *g, const struct command *c, const struct kv_keys *keys)
{
    struct kv_key key;
    if (keys->count == 0 || !exec_runs(c->op) || !kv_op_has(c->op, KV_CMD_MULTI) || kv_op_has(c->op, KV_CMD_BLIND) ||
        !store_may_have(g->w->store, STORE_ELEMENTS) || exec_finds_keys(c->op, c->args, c->arg_count) ||
        exec_overwrites(c->op, c->args, c->arg_count))
        return false;
    for (uint32_t i = 0; i < keys->count; i++)
        if (kv_key_encode(&g->rule, kv_keys_at(keys, i), &key) == KV_OK &&
            store_may_have_elements(g->w->store, kv_key_slice(&key)))
            return true;
    return false;
}

static void warm_command(struct group *g, struct warming *x, const struct command *c)
{
    uint8_t sub[STORE_SUB_BYTES];
    struct kv_key key;
    const struct kv_op_info *info = kv_op_info(c->op);
    struct kv_keys keys = info == NULL ? (struct kv_keys){0} : kv_op_key_args(info, c->args, c->arg_count);
    bool has_elements = (kv_op_is_collection(c->op) && exec_runs(c->op)) || c->op == KV_OP_TXN;
    bool rehearses = has_elements ? store_may_have(g->w->store, STORE_ELEMENTS) : may_read_pieces(g, c, &keys);
    /* Notifications compare the old row with the new one. */
    bool overwrites = keys.count > 0 && g->w->changes_wanted == 0 && exec_overwrites(c->op, c->args, c->arg_count);
    if (txn_is_step(c->op)) warm_step(g, x, c);
    if (c->op == KV_OP_TXN) warm_transaction(g, x, c);
    for (uint32_t i = 0; i < keys.count; i++) {
        if (kv_key_encode(&g->rule, kv_keys_at(&keys, i), &key) != KV_OK) continue;
        struct store_row row = {.class = STORE_DATA, .key = kv_key_slice(&key)};
        if (rehearses && i == 0) rehearsal_start(g, &x->io, c, &key);
        if (!rehearses && (!overwrites || store_may_have_elements(g->w->store, row.key))) warm_key(g, x, row.key);
        if (i > 0 || c->sequence == 0) continue;
        command_sub(c, sub);
        store_warm_row(g->w->store, &x->io, &(struct store_row){STORE_DEDUP, .key = row.key, .sub = {sub, sizeof sub}});
    }
}

/* ---- reads ---- */

static void abandon(struct request *r, void *holder)
{
    (void)r;
    ((struct warming *)holder)->request = NULL;
}

static void read_warmed(struct store_warm *io)
{
    struct warming *x = container_of(io, struct warming, io);
    struct request *r = x->request;
    uint32_t range_epoch = x->range_epoch;
    if (r != NULL) request_resume(r, x);
    struct group *g = warming_end(x);
    if (r == NULL) return;
    worker_clock_forget(r->w);
    if (g == NULL || !group_is_running(g) || g->rowless) request_park(r, 1);
    else if (g->descriptor.range_epoch != range_epoch) request_redirect(r);
    else group_read_warm(g, r);
}

bool cold_read_waits(struct group *g, struct request *r)
{
    if (g->id == KV_PARTITION_SYSTEM) return false;
    if (!request_own(r)) return true;
    struct warming *x = warming_make(g, read_warmed);
    if (x == NULL) return false;
    warm_command(g, x, &(struct command){.op = r->body.op, .args = r->body.args, .arg_count = r->body.arg_count});
    if (!warming_begin(x)) return false;
    x->request = r;
    r->phase = KV_PHASE_READ;
    request_suspend(r, x, abandon);
    return true;
}

/* ---- apply ---- */

static void entries_warmed(struct store_warm *io)
{
    struct group *g = warming_end(container_of(io, struct warming, io));
    if (g == NULL) return;
    g->fetching = false;
    group_touch(g);
}

bool cold_apply_waits(struct group *g, const struct log_entry *entries, uint32_t count)
{
    if (g->id == KV_PARTITION_SYSTEM || g->applied < g->warmed_to) return false;
    struct warming *x = warming_make(g, entries_warmed);
    if (x == NULL) return false;
    struct kv_arena arena = {0};
    struct command c;
    for (uint32_t i = 0; i < count; i++) {
        if (command_decode(entries[i].bytes, &arena, &c) == KV_OK) warm_command(g, x, &c);
        kv_arena_reset(&arena);
    }
    kv_arena_free(&arena);
    g->warmed_to = g->applied + count;
    g->fetching = warming_begin(x);
    return g->fetching;
}
