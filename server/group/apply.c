#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/commands/dedup.h"
#include "server/commands/catalog/exec_directory.h"
#include "server/commands/flush.h"
#include "server/commands/txn/txn_plan.h"
#include "server/core/feature.h"
#include "server/reshape/absorb.h"
#include "server/reshape/birth.h"
#include "server/feed/feed_log.h"
#include "server/group/group.h"
#include "server/txn/locks.h"
#include "server/feed/wakeups.h"
#include "server/group/witnesses.h"
#include "server/group/work_limit.h"
#include "server/request/request.h"

/* Executing committed entries (R7): a pure function of (state, entry). The idempotency
 * record of a write stands at its first key and commits in the same entry (commands/dedup.h). */
enum {
    MEMBERS_TEXT_BYTES = 32 * DESCRIPTOR_REPLICAS_MAX,
    DIRECTORY_OPS = 3
}; /* a step's row and its idempotency record; more: it changed a keyspace's row, or ended */
static_assert((int)COMMAND_SUB_BYTES == (int)STORE_SUB_BYTES, "as the store keeps them");

static struct exec *exec_prepare(struct group *g, uint64_t clock_ms)
{
    struct worker *w = g->w;
    struct exec *x = &w->replicas->exec;
    kv_buf_clear(&w->replicas->exec_reply);
    kv_buf_clear(&w->replicas->exec_rows);
    x->state = &w->replicas->exec_state;
    x->rule = &g->rule;
    x->clock_ms = clock_ms;
    x->wall_ms = 0;
    x->value_bytes_max = g->descriptor.value_bytes_max;
    x->feature = descriptor_feature(&g->descriptor);
    x->place = g->id == KV_PARTITION_SYSTEM ? exec_place_read(&g->descriptor, &w->replicas->place) : NULL;
    x->reply = &w->replicas->exec_reply;
    x->rows = &w->replicas->exec_rows;
    x->known_key = NULL;
    x->op_count = x->born_count = 0;
    x->read_version = (struct kv_version){0};
    x->expire_ms = 0;
    x->needs_clock = false;
    x->err = KV_OK;
    x->failed = KV_OK;
    return x;
}

/* A row that rotted is this replica's affair. All else, and what the store itself stumbled over, is
 * the node's: it stops. */
static void corrupt(struct group *g, const char *what, uint64_t index, enum kv_err err)
{
    struct worker *w = g->w;
    if (w->poisoned) return;
    if (err == KV_CORRUPT) {
        group_corrupt(g, "a row is not what was written", index);
        return;
    }
    JOURNAL(w->journal, store, ERROR, what, "group=%u index=%llu err=%s", g->id, (unsigned long long)index, kv_err_name(err));
    w->poisoned = true;
    if (w->o.stop_wanted != NULL) w->o.stop_wanted(w->o.context);
}

/* Who is in it, for the journal: `replica@node`, and what it is, if no voter of both configurations. */
static void members_text(const struct descriptor *d, char out[MEMBERS_TEXT_BYTES])
{
    static const char *const roles[] = {"", ":learner", ":incoming", ":outgoing"};
    size_t used = 0;
    for (uint32_t i = 0; i < d->replica_count; i++) {
        const struct descriptor_replica *r = &d->replicas[i];
        used += (size_t)snprintf(out + used, MEMBERS_TEXT_BYTES - used, "%s%u@%u%s", i > 0 ? " " : "", r->id, r->node, roles[r->role]);
        assert(used < MEMBERS_TEXT_BYTES);
    }
}

static void describe(struct group *g, const struct command *c, uint64_t index)
{
    struct descriptor d;
    g->due_ns = 0; /* of the members before */
    if (c->arg_count != 1 || descriptor_decode(c->args[0], &d) != KV_OK || d.id != g->id ||
        d.conf_epoch <= g->descriptor.conf_epoch || d.range_epoch != g->descriptor.range_epoch ||
        g->descriptor.frozen_merge != 0) {
        raft_conf_applied(g->raft, &g->conf); /* refused alike everywhere: the old one stays; it may be of before a split */
        return;
    }
    merge_keeps(&g->descriptor, &d); /* it may be of before a FREEZE or VOID */
    if (group_describe(g, &d) != KV_OK) {
        raft_conf_applied(g->raft, &g->conf);
        return;
    }
    if (!MUTANT(conf_half_applied)) conf_from_descriptor(&d, &g->conf);
    member_forget(g);
    struct kv_buf bytes = {0};
    descriptor_encode(&d, &bytes);
    if (bytes.failed) abort(); /* mid-apply: the log replays it exactly */
    store_describe(g->w->store, g->id, kv_buf_slice(&bytes));
    kv_buf_free(&bytes);
    raft_conf_applied(g->raft, &g->conf);                          /* the log remembers that it is committed */
    if (d.replica_count == 1) store_checkpoint(g->w->store, NULL); /* whom it succeeds may wait for that (leave_waits()) */
    map_tell(g);
    g->described = index;
    char members[MEMBERS_TEXT_BYTES];
    members_text(&d, members);
    JOURNAL(g->w->journal, raft, INFO, "descriptor", "group=%u conf_epoch=%u replicas=%u joint=%d members=\"%s\"", g->id,
            d.conf_epoch, d.replica_count, descriptor_is_joint(&d), members);
}

static void refuse(struct exec *x, struct kv_reply *reply, enum kv_err err, const char *why)
{
    resp_put_error(x->reply, "ERR %s", why);
    reply->err = err;
    reply->applied = KV_APPLIED_NO;
    reply->value = kv_buf_slice(x->reply);
    reply->detail = kv_str(why);
}

/* Effects on rows that no command of the table has. */
struct apply_own {
    struct store_op ops[STORE_REPLICATED_CLASSES];
    struct kv_key from, to;
    uint32_t count;
};

/* A learner keeps no rows of a side that it is no member of. */
static void drop_rows(const struct descriptor *d, struct apply_own *own)
{
    own->from = d->from;
    own->to = d->to;
    struct kv_range range = {kv_key_slice(&own->from), kv_key_slice(&own->to)};
    for (int k = 0; k < STORE_REPLICATED_CLASSES; k++)
        own->ops[own->count++] = (struct store_op){.kind = STORE_DELETE_RANGE, .row = {.class = (enum store_class)k}, .range = range};
}

static void split(struct group *g, const struct command *c, struct exec *x, struct kv_reply *reply, struct apply_own *own)
{
    struct descriptor left, right;
    const char *why = "SPLIT key id";
    uint64_t id;
    bool parsed = c->arg_count == 2 && kv_parse_u64(c->args[1], &id) && id <= INT32_MAX;
    enum kv_err err = parsed ? split_of(&g->descriptor, c->args[0], (uint32_t)id, &left, &right, &why) : KV_BAD_ARGUMENT;
    if (err == KV_OK) err = split_keeps_collections(g, c->args[0], &why);
    if (err != KV_OK) {
        refuse(x, reply, err, why);
        return;
    }
    struct kv_buf bytes = {0};
    descriptor_encode(&left, &bytes);
    if (bytes.failed) abort(); /* mid-apply: the log replays it exactly */
    if (MUTANT(split_keeps_right)) left.to = g->descriptor.to;
    g->descriptor = left;
    store_describe(g->w->store, g->id, kv_buf_slice(&bytes));
    kv_buf_free(&bytes);
    if (!birth_apply(g, &right)) drop_rows(&right, own);
    map_settle(g->w);
    map_tell(g);
    JOURNAL(g->w->journal, raft, INFO, "split", "group=%u range_epoch=%u right=%u", g->id, left.range_epoch, right.id);
    resp_put_integer(x->reply, (int64_t)id);
    reply->value = kv_buf_slice(x->reply);
}

/* KVFLUSH and KVCLEAR; the reply of one who named a key says where it ended. */
static void flush_all(const struct group *g, const struct command *c, struct exec *x, struct kv_reply *reply, struct apply_own *own)
{
    struct kv_range range;
    if (!flush_range(&g->descriptor, c, &range)) {
        refuse(x, reply, KV_BAD_ARGUMENT, "the range is empty or does not begin in this partition");
        return;
    }
    if (c->arg_count == 0) resp_put_status(x->reply, "OK");
    else resp_put_bulk(x->reply, range.to);
    reply->value = kv_buf_slice(x->reply);
    own->ops[own->count++] = (struct store_op){.kind = STORE_DELETE_RANGE, .row = {.class = STORE_DATA}, .range = range};
    own->ops[own->count++] =
        (struct store_op){.kind = STORE_DELETE_RANGE, .row = {.class = STORE_ELEMENTS}, .range = range};
}

/* What only transactions, and collections outside hash keyspaces, need; it lies in cold parts of the descriptor. */
static void exec_prepare_more(const struct group *g, struct exec *x)
{
    x->range = (struct kv_range){kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)};
    x->dedup_retention_ms = g->descriptor.dedup_retention_ms;
}

static struct dedup_id dedup_id_of(const struct apply_ahead *a)
{
    return (struct dedup_id){kv_key_slice(&a->key), a->sub};
}

static void remember(struct exec *x, const struct apply_ahead *a, const struct kv_reply *reply)
{
    bool keeps_long = x->feature >= 2 && !kv_op_is_directory(a->command.op);
    x->clock_ms = a->command.stamp_ms;
    dedup_record(x, dedup_id_of(a), reply, keeps_long ? DEDUP_LONG_REPLY_BYTES : DEDUP_SHORT_REPLY_BYTES);
    exec_seal(x);
}

/* Every change of a row passes here, whatever command or transaction made it. */
static void observe_effects(struct group *g, const struct store_op *ops, uint32_t count)
{
    for (const struct store_op *op = ops; count > 0; op++, count--) {
        if (op->kind != STORE_PUT || op->row.class == STORE_LOCKS) locks_observe(g, op);
    }
}

/* Effects of one command; the reply goes into *reply, the rows into x->ops. */
static void execute(struct group *g, uint64_t index, const struct command *c, struct exec *x, struct kv_reply *reply)
{
    if (c->op == KV_OP_NOOP || c->op == KV_OP_CLOCK || c->op == KV_OP_FEEDSYNC) return;
    x->version = (struct kv_version){g->descriptor.range_epoch, index};
    x->seed = exec_seed_of_entry(index, c->stamp_ms);
    if (g->rule.kind != KV_KEY_HASH) exec_prepare_more(g, x);
    enum kv_err err = c->op == KV_OP_CLOCKSTEP ? clock_reset_apply(g, c, x) : exec_run(x, c->op, c->args, c->arg_count);
    work_charge(g, x);
    if (err != KV_OK) {
        reply->err = err;
        return;
    }
    reply->err = x->err;
    reply->version = x->read_version;
    reply->expire_ms = x->expire_ms;
    reply->value = kv_buf_slice(x->reply);
}

#define VOIDED_WHY "an administrator voided this write, because it stopped the nodes"
static void refuse_voided(const struct group *g, uint64_t index, const struct command *c, struct exec *x,
                          struct kv_reply *reply)
{
    reply->err = KV_VOIDED;
    reply->value = kv_str("-ERR " VOIDED_WHY " (applied: no)\r\n");
    reply->detail = kv_str(VOIDED_WHY);
    if (c->op == KV_OP_TXN) txn_record_refusal(x, &(struct kv_txn_command){c->op, c->args, c->arg_count}, reply);
    JOURNAL(g->w->journal, raft, WARN, "entry-voided", "group=%u index=%llu", g->id, (unsigned long long)index);
    store_checkpoint(g->w->store, NULL);
}

/* The partition keeps the level, so it does not fall under a leader that has not yet heard of the upgrade. */
static void raise_feature(struct group *g, uint32_t level)
{
    struct kv_buf bytes = {0};
    g->descriptor.feature = level;
    descriptor_encode(&g->descriptor, &bytes);
    if (bytes.failed) abort(); /* mid-apply: the log replays it exactly */
    store_describe(g->w->store, g->id, kv_buf_slice(&bytes));
    kv_buf_free(&bytes);
    feature_learn(g->w, level);
}

bool apply_entry(struct group *g, uint64_t index, const struct log_entry *e, const struct apply_ahead *a,
                 struct request *waiting)
{
    struct worker *w = g->w;
    const struct command c = a->command;
    if (a->err != KV_OK) { /* written by a newer feature level, or a bug: never guess */
        corrupt(g, "undecodable-entry", index, a->err == KV_CORRUPT ? KV_VERSION : a->err);
        if (waiting != NULL) request_fail(waiting, a->err, "a log entry does not decode");
        return false;
    }
    if (c.feature > descriptor_feature(&g->descriptor)) raise_feature(g, c.feature);
    if (c.stamp_ms > g->clock_ms) g->clock_ms = c.stamp_ms;
    if (w->o.keeps_history) g->hash = kv_hash64(e->bytes, g->hash ^ index);

    struct kv_reply reply = {.applied = KV_APPLIED_YES, .phase = KV_PHASE_APPLY};
    uint64_t clock_ms = g->clock_ms;
    if (MUTANT(ttl_by_local_clock) && env_wall_ms(w->env) > clock_ms + 4000) clock_ms = env_wall_ms(w->env);
    struct exec *x = exec_prepare(g, clock_ms);
    struct apply_own own;
    own.count = 0; /* not all of it: this is the path of every write */
    const struct store_op *ops = NULL;
    uint32_t op_count = 0;
    if (a->has_key) {
        x->known = a->user_key;
        x->known_key = &a->key;
    }

    bool has_dedup = c.sequence != 0 && a->has_key;
    if (has_dedup) x->dedup_retention_ms = g->descriptor.dedup_retention_ms;
    if (c.op == KV_OP_TXN || txn_is_step(c.op)) exec_prepare_more(g, x);
    /* R12: what was proposed behind a split does nothing, and is asked before the records that went with their keys. */
    bool is_astray = c.op != KV_OP_NOOP && c.op != KV_OP_CLOCK && c.op != KV_OP_DESCRIBE &&
                     ((c.range_epoch != g->descriptor.range_epoch && !MUTANT(write_across_split)) || merge_voids(g, c.op));
    /* Leaders propose nothing behind a lock, but isolation does not rest on that. */
    if (!is_astray && !g->is_unlocked && !a->is_voided) is_astray = locks_block(g, &c);
    if (c.op == KV_OP_SPLIT || kv_op_is_of_merges(c.op)) locks_park(g);
    uint32_t epoch_before = g->descriptor.range_epoch;
    uint64_t frozen_before = g->descriptor.frozen_merge;
    if (is_astray) {
        reply.err = KV_WRONG_SHARD;
        reply.applied = KV_APPLIED_NO;
    } else if (has_dedup && !MUTANT(dedup_not_asked) && dedup_find(x, dedup_id_of(a), &reply)) {
        /* done before: the original reply, no effect */
        JOURNAL(w->journal, raft, DEBUG, "dedup-hit", "group=%u index=%llu", g->id, (unsigned long long)index);
    } else if (a->is_voided) {
        refuse_voided(g, index, &c, x, &reply);
        if (has_dedup) remember(x, a, &reply);
        if (x->failed != KV_OK) corrupt(g, "apply-failed", index, x->failed);
        ops = x->ops;
        op_count = x->op_count;
    } else if (kv_op_is_of_merges(c.op)) {
        merge_apply(g, index, &c, x, &reply);
    } else if (c.op == KV_OP_KVFLUSH || c.op == KV_OP_DESCRIBE || c.op == KV_OP_SPLIT) {
        if (c.op == KV_OP_KVFLUSH) flush_all(g, &c, x, &reply, &own);
        else if (c.op == KV_OP_SPLIT) split(g, &c, x, &reply, &own);
        else describe(g, &c, index);
        ops = own.ops;
        op_count = own.count;
    } else {
        bool clears = c.op == KV_OP_KVCLEAR;
        if (clears) flush_all(g, &c, x, &reply, &own);
        else execute(g, index, &c, x, &reply);
        for (uint32_t i = 0; i < own.count; i++) exec_emit(x, &own.ops[i]);
        if (has_dedup && reply.applied == KV_APPLIED_YES) remember(x, a, &reply);
        else if (clears) exec_seal(x);
        if (x->failed != KV_OK) corrupt(g, "apply-failed", index, x->failed);
        ops = x->ops;
        op_count = x->op_count;
    }
    if (reply.err == KV_VOIDED) reply.applied = KV_APPLIED_NO; /* also where a record said so */
    if (feed_log_is_concerned(g, c.op) && !is_astray && !a->is_voided && !w->poisoned && !g->dead) {
        feed_log_apply(g, x, &(struct feed_entry){&c, index, epoch_before, ops, op_count});
        if (x->failed != KV_OK) corrupt(g, "apply-failed", index, x->failed);
        ops = x->ops;
        op_count = x->op_count;
    }
    bool applies = !w->poisoned && !g->dead; /* else the state could not be read: it stays as it is */
    bool is_directory =
        applies && !a->is_voided && g->id == KV_PARTITION_SYSTEM && kv_op_is_directory(c.op) && op_count > 0;
    for (uint32_t i = 0; is_directory && i < x->born_count; i++) birth_apply(g, &x->born[i]);
    if (applies && w->wakeups != NULL) wakeups_observe(w, ops, op_count);
    if (applies) observe_effects(g, ops, op_count);
    if (applies && c.op == KV_OP_KVEXPIRE) expiry_count(g, ops, op_count);
    if (applies) store_apply(w->store, g->id, index, e->term, g->clock_ms, ops, op_count);
    if (g->descriptor.range_epoch != epoch_before) locks_reload(g);
    bool steps = c.op == KV_OP_JOBOPEN || c.op == KV_OP_JOBCLAIM || (c.op == KV_OP_JOBSTEP && op_count < DIRECTORY_OPS); /* of jobs alone */
    if (is_directory && !steps) keyspaces_load(w);
    if (is_directory) w->observer->catalog_applied(w);
    if (!applies) {
        if (waiting != NULL) request_fail(waiting, KV_CORRUPT, "this replica cannot apply it; it is committed");
        return false;
    }
    g->applied = index;
    if (w->o.keeps_history) g->applied_term = e->term;
    if (waiting != NULL && is_astray) { /* its own entry did nothing, an earlier sending may have */
        waiting->maybe = waiting->doubted;
        if (waiting->memory == NULL) waiting->body.args = c.args; /* whoever lent them has gone on; the entry kept them */
        if (request_own(waiting)) request_redirect(waiting);
        return true;
    }
    if (waiting != NULL) {
        if (a->has_key && c.op != KV_OP_KVCLEAR && load_count(&w->replicas->loads, &g->load, LOAD_WRITE))
            load_sample(g, LOAD_WRITE, kv_key_slice(&a->key));
        reply.partition = g->id;
        reply.index = index;
        reply.range_epoch = g->descriptor.range_epoch;
        reply.node = w->node_id;
        if (waiting->body.wants_receipt) witnesses_of_write(g, index, &reply.quorum);
        request_finish(waiting, &reply);
    }
    if (g->descriptor.range_epoch != epoch_before || g->descriptor.frozen_merge != frozen_before) birth_settle(g);
    return true;
}

bool apply_read(struct group *g, struct request *r, struct kv_reply *reply)
{
    uint64_t wall_ms = group_time_ms(g);
    bool any = r->body.level == KV_LEVEL_ANY;
    struct exec *x = exec_prepare(g, any && wall_ms > g->clock_ms ? wall_ms : g->clock_ms);
    x->wall_ms = wall_ms;
    if (r->body.op == KV_OP_FEEDREAD) {
        feed_log_read(g, x, r->body.args, reply);
        if (x->failed != KV_OK) corrupt(g, "read-failed", g->applied, x->failed);
        return true;
    }
    /* One value always fits, and a buffer with a limit is slower. */
    bool is_limited = r->body.op != KV_OP_GET && r->body.op != KV_OP_KVGET && g->id != KV_PARTITION_SYSTEM;
    x->reply->size_max = is_limited ? g->w->config->output_max : 0;
    if (txn_is_step(r->body.op)) {
        exec_prepare_more(g, x);
        x->deletions = &locks_of(g)->deletions;
    }
    enum kv_err err = KV_OK;
    if (r->body.op == KV_OP_TXLIST) locks_list(g, r->body.args[0], x->reply);
    else err = exec_run(x, r->body.op, r->body.args, r->body.arg_count);
    work_charge(g, x);
    x->reply->size_max = 0;
    if (err == KV_IO && !g->w->poisoned) { /* a failure of the disk would have poisoned the store */
        *reply = (struct kv_reply){.err = KV_BUSY, .phase = KV_PHASE_READ, .detail = kv_str("out of memory")};
        return true;
    }
    if (err != KV_OK) {
        corrupt(g, "read-failed", g->applied, err);
        *reply = (struct kv_reply){.err = err, .phase = KV_PHASE_READ};
        return true;
    }
    if (x->needs_clock && !any) return false;
    if (x->reply->failed) {
        *reply = (struct kv_reply){.err = KV_TOO_BIG, .phase = KV_PHASE_READ, .detail = kv_str(REQUEST_REPLY_TOO_BIG)};
        return true;
    }
    *reply = (struct kv_reply){.err = x->err,
                               .value = kv_buf_slice(x->reply),
                               .version = x->read_version,
                               .expire_ms = x->expire_ms,
                               .phase = KV_PHASE_READ};
    return true;
}
