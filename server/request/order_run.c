#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/commands/logged_read.h"
#include "server/commands/txn/txn_plan.h"
#include "server/core/limits.h"
#include "server/request/order_impl.h"

/* Whether a request may follow its predecessor. order_admit() and order_follow() choose how it runs. The order itself
 * rests on the checks before a request is sent or proposed, on order_repeats_read(), and on txn_member_is_in_order(). */
enum {
    LOOKAHEAD = 16,        /* So many successors decide whether a run becomes a batch. */
    TWO_PHASE_COMMITS = 3, /* A two-phase batch takes about as long as so many commits, */
    READ_BATCH_READS = 2   /* and a batch of readers as long as so many reads. */
};

/* ---- kinds of requests ---- */

static bool is_ap(const struct request *r)
{
    return r->body.keyspace != KV_KEYSPACE_DEFAULT && keyspaces_is_ap(r->w, r->body.keyspace);
}

static bool is_transaction(const struct request *r)
{
    return kv_op_route(r->body.op) == KV_CMD_ROUTE_TXN;
}

static bool carries_transaction(const struct request *r)
{
    return r->w->handlers[r->body.op].carries_transaction;
}

static struct kv_keys keys_of(const struct request *r)
{
    return kv_op_key_args(kv_op_info(r->body.op), r->body.args, r->body.arg_count);
}

/* Other requests take effect in several steps, or at a node that is not their partition's leader. */
static bool may_overlap(const struct request *r)
{
    enum kv_op op = r->body.op;
    if (carries_transaction(r)) return true;
    if (plan_runs_alone(r->reason)) return false;
    if (kv_op_route(op) != KV_CMD_ROUTE_KEYS && !is_transaction(r)) return false;
    if (kv_op_has(op, KV_CMD_PER_KEY) && r->body.arg_count > server_limits.txn_keys) return false;
    return r->w->handlers[op].start == nullptr && !request_is_anywhere(r) && !request_is_of_system(r) && !is_ap(r);
}

/* Messages keep their order by themselves (pubsub.h), and reads in an AP keyspace have none. */
static bool commutes(const struct order_position *p)
{
    const struct request *r = call_at(p), *before = call_at(p->before);
    if (!p->before->has_begun) return false;
    if (r->w->handlers[r->body.op].keeps_own_order) return before->body.op == r->body.op;
    return p->queue_id != 0 && !r->is_write && !before->is_write && is_ap(r);
}

static bool is_small(const struct request *r)
{
    constexpr uint32_t ARGS_MAX = 1024;
    return r->body.arg_count <= ARGS_MAX && request_args_bytes(r) < server_limits.batch_bytes;
}

/* A member of a batch does what it would do alone. If it is too large for a batch, the scheduler runs it alone. */
static bool may_batch(const struct order_position *p)
{
    const struct request *r = first_call_at(p);
    enum kv_op op = r->body.op;
    if (!p->may_overlap || r->reason == PLAN_UNBATCHED || r->reason == PLAN_LOGGED_READ) return false;
    if (is_transaction(r) || plan_is_pipelined(r->reason)) return true;
    if (!txn_allows(op) || kv_op_has(op, KV_CMD_BLOCKS) || request_may_have_applied(r)) return false;
    return keys_of(r).count > 0 && is_small(r);
}

/* A command that spans partitions by itself may turn out to be large. It then starts again after its batch has
 * ended. */
static bool takes_successors(const struct order_position *p)
{
    const struct request *r = first_call_at(p);
    return may_batch(p) && (plan_is_pipelined(r->reason) || !kv_op_has(r->body.op, KV_CMD_LARGE));
}

static bool may_log(const struct request *r)
{
    return logged_read_allows(r->body.op) && keys_of(r).count == 1 && r->reason != PLAN_UNBATCHED && is_small(r);
}

static bool needs_batch(const struct request *r)
{
    return plan_is_pipelined(r->reason) || carries_transaction(r) || kv_op_is_script(r->body.op);
}

/* Only the origin knows whether the transaction in a TXRUN only reads. */
static void classify(struct order_position *p)
{
    const struct request *r = first_call_at(p);
    bool is_reader = !r->is_write || r->body.batching == KV_BATCH_AS_READ;
    p->may_overlap = may_overlap(r);
    p->only_reads = p->may_overlap && is_reader && !plan_is_logged_read(r->reason) && !carries_transaction(r);
}

static enum order_place own_place(const struct request *r)
{
    return carries_transaction(r) ? ORDER_IN_BATCH : r->is_write ? ORDER_IN_LOG : ORDER_AMONG_READS;
}

/* Returns the place in which another command could follow this one. */
static enum order_place place_of(const struct order_position *p)
{
    const struct request *r = call_at(p);
    if (!p->may_overlap || p->follows_failure) return ORDER_NOWHERE;
    if (r->body.is_poll && !MUTANT(poll_overtaken)) return ORDER_NOWHERE;
    switch (r->state) {
    case REQUEST_SUSPENDED: return r->held_in;
    case REQUEST_READING: return ORDER_AMONG_READS;
    case REQUEST_COLLECTED:
    case REQUEST_PROPOSED:
    case REQUEST_FORWARDED: return own_place(r);
    default: return ORDER_NOWHERE;
    }
}

/* ---- the head of a queue ---- */

const struct partition *order_partition_of(const struct request *r, struct kv_slice key)
{
    const struct kv_keyspace *k = nullptr;
    if (r->body.keyspace != KV_KEYSPACE_DEFAULT && (k = keyspaces_find(r->w, r->body.keyspace)) == nullptr)
        return nullptr;
    struct partition *p = nullptr;
    (void)request_partition_of(r->w, k != nullptr ? &k->rule : &kv_key_rule_default, key, &p);
    return p;
}

static const struct partition *first_partition(const struct request *r)
{
    struct kv_keys keys = keys_of(r);
    return keys.count == 0 ? nullptr : order_partition_of(r, kv_keys_at(&keys, 0));
}

struct outlook {
    uint32_t partition_changes;
    uint32_t unloggable; /* Scripts and reads of several keys cannot follow a write into the log. */
};

static struct outlook look_ahead(const struct order_position *head)
{
    struct outlook o = {};
    const struct partition *previous = first_partition(call_at(head));
    const struct order_position *p = head->after;
    for (int count = 0; p != nullptr && count < LOOKAHEAD; p = p->after, count++) {
        const struct request *r = call_at(p);
        bool has_arguments = r->state == REQUEST_QUEUED || place_of(p) == ORDER_IN_BATCH;
        if (!has_arguments || carries_transaction(r) || r->body.keyspace != call_at(head)->body.keyspace) break;
        if (!may_batch(p) || (head->only_reads && !p->only_reads)) break;
        const struct partition *partition = first_partition(r);
        o.partition_changes += partition != previous;
        o.unloggable += kv_op_is_script(r->body.op) || (p->only_reads && !may_log(r));
        previous = partition;
    }
    return o;
}

/* Returns whether a batch across partitions is faster than one run after the other. For reads on a single node it never
 * is, because such a node answers each read at once. The connection remembers the result for writes. */
static bool note_scattered(const struct order_position *head, struct outlook o)
{
    head->connection->is_scattered = !head->only_reads && o.partition_changes >= TWO_PHASE_COMMITS;
    if (!head->only_reads) return head->connection->is_scattered;
    return o.partition_changes >= READ_BATCH_READS && !call_at(head)->w->is_alone;
}

bool order_is_scattered(struct request *r)
{
    const struct order_position *p = position_of(r);
    if (p == nullptr || r->body.hops > 0) return false;
    return note_scattered(p, p->after != nullptr && takes_successors(p) ? look_ahead(p) : (struct outlook){});
}

static bool has_begun_run(const struct order_position *p)
{
    return call_at(p)->tries > 0 || p->batch_turn != 0;
}

/* A command is routed before the next one is parsed, so the first of a pipeline would take a commit of its own. After a
 * scattered pipeline, a write therefore waits once, until the input that has arrived with it is parsed. */
static bool awaits_successors(const struct order_position *head)
{
    if (!head->connection->is_scattered || head->after != nullptr || has_begun_run(head)) return false;
    if (head->only_reads || needs_batch(call_at(head)) || !may_batch(head)) return false;
    head->connection->is_scattered = false;
    return true;
}

/* Decides how the head of a queue runs. A poll saves a log entry if it finds nothing, but its successors must wait for
 * it. So a pop with successors becomes a poll only if the connection's previous pop has found nothing. */
static void begin_run(const struct order_position *head)
{
    struct request *r = call_at(head);
    assert(head->before == nullptr);
    if (has_begun_run(head)) return;
    if (head->after != nullptr && !needs_batch(r) && may_batch(head)) {
        struct outlook o = look_ahead(head);
        bool would_alternate = !head->only_reads && o.partition_changes == 0 && o.unloggable > 0;
        if (note_scattered(head, o) || would_alternate) r->reason = PLAN_PIPELINED;
    }
    if (!kv_op_has(r->body.op, KV_CMD_POPS)) return;
    r->body.expects_empty = r->body.expects_empty && !plan_is_pipelined(r->reason) && !head->connection->has_popped;
    r->body.is_poll = r->body.expects_empty || head->after == nullptr;
}

/* ---- its successors ---- */

static uint32_t current_turn(const struct worker *w)
{
    return (uint32_t)w->turns | UINT32_C(1) << 31;
}

void order_enter_batch(struct request *r)
{
    assert(r->state == REQUEST_SUSPENDED);
    r->held_in = ORDER_IN_BATCH;
    if (order_is_queued(r)) position_of(r)->batch_turn = current_turn(r->w);
}

/* A plain command costs more in a batch than alone. So it joins only a batch that is still being formed, unless it
 * is a write in a scattered pipeline. Such a pipeline would otherwise commit in halves for good, once it was cut. */
static bool joins_batch(struct order_position *p)
{
    struct request *r = call_at(p);
    if (carries_transaction(r)) return true;
    bool is_worthwhile = is_transaction(r) || plan_is_pipelined(r->reason) ||
                         p->before->batch_turn == current_turn(r->w) || (p->connection->is_scattered && !p->only_reads);
    if (!is_worthwhile || !may_batch(p) || !takes_successors(p->before)) return false;
    bool is_logged = r->reason == PLAN_PIPELINED_READ || (p->only_reads && !p->before->only_reads);
    r->reason = is_logged ? PLAN_PIPELINED_READ : PLAN_PIPELINED;
    p->only_reads = p->only_reads && !is_logged;
    return true;
}

static bool joins_run(struct order_position *p)
{
    const struct request *r = call_at(p);
    if (!p->may_overlap) return commutes(p);
    if (r->body.keyspace != call_at(p->before)->body.keyspace || (p->before->only_reads && !p->only_reads))
        return false;
    switch (place_of(p->before)) {
    case ORDER_IN_LOG: return !needs_batch(r) && (r->is_write || may_log(r));
    case ORDER_AMONG_READS: return !needs_batch(r) && !r->is_write;
    case ORDER_IN_BATCH: return joins_batch(p);
    case ORDER_NOWHERE: break;
    }
    return false;
}

/* A write behind a failure goes on until it would be proposed, since it may fail for reasons of its own. Otherwise a
 * full disk would cost a round trip for each write of a pipeline. */
static bool joins_forwarded_run(const struct order_position *p)
{
    enum order_place own = own_place(call_at(p));
    if (p->follows_failure) return p->may_overlap && own == ORDER_IN_LOG;
    return p->before == nullptr || (p->may_overlap && place_of(p->before) == own);
}

static bool pass_or_wait(struct order_position *p, bool passes)
{
    if (passes) p->has_begun = true;
    else order_wait(call_at(p));
    return passes;
}

/* A paused request without a predecessor has nothing that would wake it, so it asks again. */
static bool wait_if_paused(const struct order_position *p, struct request *r)
{
    constexpr uint64_t ASK_AGAIN_MS = 5;
    if (!order_is_paused(r)) return false;
    if (p->before != nullptr) order_wait(r);
    else request_park(r, KV_MS(ASK_AGAIN_MS));
    return true;
}

bool order_admit(struct request *r)
{
    struct order_position *p = position_of(r);
    if (p == nullptr) return true;
    assert(!p->is_ready);
    if (wait_if_paused(p, r)) return false;
    classify(p);
    if (r->body.hops > 0) return pass_or_wait(p, joins_forwarded_run(p));
    p->follows_failure = false;
    if (p->before != nullptr ? !joins_run(p) : awaits_successors(p)) return pass_or_wait(p, false);
    if (p->before == nullptr) begin_run(p);
    else r->body.is_poll = r->body.expects_empty = false;
    return pass_or_wait(p, true);
}

bool order_admit_start(struct request *r)
{
    struct order_position *p = position_of(r);
    return p == nullptr || pass_or_wait(p, !p->follows_failure && (p->before == nullptr || commutes(p)));
}

bool order_follow(struct request *r, const struct partition *partition)
{
    struct order_position *p = position_of(r);
    if (p == nullptr || p->before == nullptr) return true;
    bool is_same = partition != nullptr && partition->id == call_at(p->before)->partition;
    if (!pass_or_wait(p, p->follows_failure || is_same)) return false;
    return r->is_write || r->body.hops > 0 || place_of(p->before) != ORDER_IN_LOG || order_log_read(r);
}

/* ---- the last checks ---- */

bool order_may_send(const struct request *r, uint32_t node)
{
    const struct order_position *p = position_of(r);
    if (p == nullptr || p->before == nullptr || !p->may_overlap) return true;
    const struct request *before = call_at(p->before);
    return before->state == REQUEST_FORWARDED && place_of(p->before) != ORDER_NOWHERE && before->forward_node == node &&
           before->partition == r->partition && p->before->only_reads == p->only_reads;
}

/* If the predecessor's entry is overwritten, or has no effect because its range epoch is over, so is this one. */
bool order_may_propose(const struct request *r, uint32_t partition, uint64_t term, uint32_t range_epoch)
{
    const struct order_position *p = position_of(r);
    if (p == nullptr || (p->before == nullptr && !p->follows_failure)) return true;
    if (p->follows_failure || order_is_paused(r)) return false;
    const struct request *before = call_at(p->before);
    return before->state == REQUEST_PROPOSED && before->partition == partition &&
           ((before->term == term && before->range_epoch == range_epoch) || MUTANT(run_outlives_epoch));
}
