#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/commands/logged_read.h"
#include "server/commands/txn/txn_plan.h"
#include "server/core/limits.h"
#include "server/request/order.h"
#include "server/request/path.h"
#include "server/request/request_impl.h"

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
    if (kv_op_route(op) != KV_CMD_ROUTE_KEYS && !is_transaction(r)) return false;
    if (kv_op_has(op, KV_CMD_PER_KEY) && r->body.arg_count > PATH_ATOMIC_KEYS_MAX) return false;
    return r->w->handlers[op].start == nullptr && !request_is_anywhere(r) && !request_is_of_system(r) && !is_ap(r);
}

/* Messages keep their order by themselves (pubsub.h), and reads in an AP keyspace have none. */
static bool commutes(const struct request *r, const struct request *before)
{
    if (!before->order.has_begun) return false;
    if (r->w->handlers[r->body.op].keeps_own_order) return before->body.op == r->body.op;
    return r->order.queue_id != 0 && !r->is_write && !before->is_write && is_ap(r);
}

static bool is_small(const struct request *r)
{
    return r->body.arg_count <= PATH_ATOMIC_KEYS_MAX && request_args_bytes(r) < server_limits.batch_bytes;
}

/* A member of a batch does what it would do alone. If it is too large for a batch, the scheduler runs it alone. */
static bool may_batch(const struct request *r)
{
    enum kv_op op = r->body.op;
    if (!r->order.may_overlap || r->body.is_unbatched) return false;
    if (is_transaction(r) || r->body.is_pipelined) return true;
    if (r->body.is_logged) return false; /* It has become a KVREAD. */
    if (!txn_allows(op) || kv_op_has(op, KV_CMD_BLOCKS) || request_may_have_applied(r)) return false;
    return keys_of(r).count > 0 && is_small(r);
}

/* A command that spans partitions by itself may turn out to be large. It then starts again after its batch has
 * ended. */
static bool takes_successors(const struct request *r)
{
    return may_batch(r) && (r->body.is_pipelined || !kv_op_has(r->body.op, KV_CMD_LARGE));
}

static bool may_log(const struct request *r)
{
    return logged_read_allows(r->body.op) && keys_of(r).count == 1 && !r->body.is_unbatched && is_small(r);
}

static bool needs_batch(const struct request *r)
{
    return r->body.is_pipelined || carries_transaction(r) || kv_op_is_script(r->body.op);
}

/* The origin has decided for a TXRUN whether it only reads. */
static void classify(struct request *r)
{
    r->order.may_overlap = may_overlap(r);
    if (carries_transaction(r)) return;
    r->order.only_reads = r->order.may_overlap && !r->body.is_logged && (!r->is_write || r->body.is_read_only);
}

/* Returns the place in which another request could follow this one. */
static enum order_place place_of(const struct request *r)
{
    if (!r->order.may_overlap || r->order.follows_failure) return ORDER_NOWHERE;
    if (r->body.is_poll && !MUTANT(poll_overtaken)) return ORDER_NOWHERE;
    switch (r->state) {
    case REQUEST_SUSPENDED: return r->order.place;
    case REQUEST_READING: return ORDER_AMONG_READS;
    case REQUEST_COLLECTED:
    case REQUEST_PROPOSED:
    case REQUEST_FORWARDED:
        return carries_transaction(r) ? ORDER_IN_BATCH : r->is_write ? ORDER_IN_LOG : ORDER_AMONG_READS;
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

static struct outlook look_ahead(const struct request *head)
{
    struct outlook o = {};
    const struct partition *previous = first_partition(head);
    const struct request *r = head->order.after;
    for (int count = 0; r != nullptr && count < LOOKAHEAD; r = r->order.after, count++) {
        bool has_arguments = r->state == REQUEST_QUEUED || place_of(r) == ORDER_IN_BATCH;
        if (!has_arguments || carries_transaction(r) || r->body.keyspace != head->body.keyspace) break;
        if (!may_batch(r) || (head->order.only_reads && !r->order.only_reads)) break;
        const struct partition *p = first_partition(r);
        o.partition_changes += p != previous;
        o.unloggable += kv_op_is_script(r->body.op) || (r->order.only_reads && !may_log(r));
        previous = p;
    }
    return o;
}

/* Returns whether a batch across partitions is faster than one run after the other. For reads on a single node it never
 * is, because such a node answers each read at once. The connection remembers the result for writes. */
static bool note_scattered(struct request *head, struct outlook o)
{
    bool scatters_writes = !head->order.only_reads && o.partition_changes >= TWO_PHASE_COMMITS;
    head->order.connection->is_scattered = scatters_writes;
    return head->order.only_reads ? o.partition_changes >= READ_BATCH_READS && !head->w->is_alone : scatters_writes;
}

bool order_is_scattered(struct request *r)
{
    if (r->order.connection == nullptr || r->body.hops > 0) return false;
    return note_scattered(r, r->order.after != nullptr && takes_successors(r) ? look_ahead(r) : (struct outlook){});
}

static bool has_begun_run(const struct request *r)
{
    return r->tries > 0 || r->order.batch_turn != 0 || r->order.delegator != nullptr;
}

/* A command is routed before the next one is parsed, so the first of a pipeline would take a commit of its own. After a
 * scattered pipeline, a write therefore waits once, until the input that has arrived with it is parsed. */
static bool awaits_successors(struct request *head)
{
    struct order_connection *c = head->order.connection;
    if (!c->is_scattered || head->order.after != nullptr || has_begun_run(head)) return false;
    if (head->order.only_reads || needs_batch(head) || !may_batch(head)) return false;
    c->is_scattered = false;
    return true;
}

/* Decides how the head of a queue runs. A poll saves a log entry if it finds nothing, but its successors must wait for
 * it. So a pop with successors becomes a poll only if the connection's previous pop has found nothing. */
static void begin_run(struct request *r)
{
    if (has_begun_run(r)) return;
    if (r->order.after != nullptr && !needs_batch(r) && may_batch(r)) {
        struct outlook o = look_ahead(r);
        bool would_alternate = !r->order.only_reads && o.partition_changes == 0 && o.unloggable > 0;
        r->body.is_pipelined = note_scattered(r, o) || would_alternate;
    }
    if (!kv_op_has(r->body.op, KV_CMD_POPS)) return;
    r->body.expects_empty = r->body.expects_empty && !r->body.is_pipelined && !r->order.connection->has_popped;
    r->body.is_poll = r->body.expects_empty || r->order.after == nullptr;
}

/* ---- its successors ---- */

static uint32_t current_turn(const struct worker *w)
{
    return (uint32_t)w->turns | UINT32_C(1) << 31;
}

void order_enter_batch(struct request *r)
{
    assert(r->state == REQUEST_SUSPENDED);
    r->order.place = ORDER_IN_BATCH;
    r->order.batch_turn = current_turn(r->w);
}

/* A plain command costs more in a batch than alone. So it joins only a batch that is still being formed, unless it
 * is a write in a scattered pipeline. Such a pipeline would otherwise commit in halves for good, once it was cut. */
static bool joins_batch(struct request *r, const struct request *before)
{
    if (carries_transaction(r)) return true;
    bool is_worthwhile = is_transaction(r) || r->body.is_pipelined || before->order.batch_turn == current_turn(r->w) ||
                         (r->order.connection->is_scattered && !r->order.only_reads);
    if (!is_worthwhile || !may_batch(r)) return false;
    if (!takes_successors(before->order.delegator != nullptr ? before->order.delegator : before)) return false;
    r->body.is_pipelined = true;
    r->body.is_logged |= r->order.only_reads && !before->order.only_reads;
    r->order.only_reads &= !r->body.is_logged;
    return true;
}

static bool joins_run(struct request *r, const struct request *before)
{
    if (!r->order.may_overlap) return commutes(r, before);
    if (r->body.keyspace != before->body.keyspace || (before->order.only_reads && !r->order.only_reads)) return false;
    switch (place_of(before)) {
    case ORDER_IN_LOG: return !needs_batch(r) && (r->is_write || may_log(r));
    case ORDER_AMONG_READS: return !needs_batch(r) && !r->is_write;
    case ORDER_IN_BATCH: return joins_batch(r, before);
    case ORDER_NOWHERE: break;
    }
    return false;
}

/* A write behind a failure goes on until it would be proposed, since it may fail for reasons of its own. Otherwise a
 * full disk would cost a round trip for each write of a pipeline. */
static bool joins_forwarded_run(const struct request *r, const struct request *before)
{
    enum order_place own = carries_transaction(r) ? ORDER_IN_BATCH : r->is_write ? ORDER_IN_LOG : ORDER_AMONG_READS;
    if (r->order.follows_failure) return r->order.may_overlap && own == ORDER_IN_LOG;
    return before == nullptr || (r->order.may_overlap && place_of(before) == own);
}

static bool pass_or_wait(struct request *r, bool passes)
{
    if (passes) r->order.has_begun = true;
    else order_wait(r);
    return passes;
}

bool order_admit(struct request *r)
{
    const struct request *before = r->order.before;
    classify(r);
    if (r->body.hops > 0) return pass_or_wait(r, joins_forwarded_run(r, before));
    r->order.follows_failure = false;
    if (before != nullptr ? !joins_run(r, before) : awaits_successors(r)) return pass_or_wait(r, false);
    if (before == nullptr) begin_run(r);
    else r->body.is_poll = r->body.expects_empty = false;
    return pass_or_wait(r, true);
}

bool order_follow(struct request *r, const struct partition *p)
{
    const struct request *before = r->order.before;
    if (!pass_or_wait(r, r->order.follows_failure || (p != nullptr && p->id == before->partition))) return false;
    return r->is_write || r->body.hops > 0 || place_of(before) != ORDER_IN_LOG || order_log_read(r);
}

/* ---- the last checks ---- */

bool order_may_start(struct request *r)
{
    const struct request *before = r->order.before;
    r->order.has_begun = !r->order.follows_failure && (before == nullptr || commutes(r, before));
    return r->order.has_begun;
}

bool order_may_send(const struct request *r, uint32_t node)
{
    const struct request *before = r->order.before;
    if (before == nullptr || !r->order.may_overlap) return true;
    return before->state == REQUEST_FORWARDED && place_of(before) != ORDER_NOWHERE && before->forward_node == node &&
           before->partition == r->partition && before->order.only_reads == r->order.only_reads;
}

/* If the predecessor's entry is overwritten, or has no effect because its range epoch is over, so is this one. */
bool order_may_propose(const struct request *r, uint32_t partition, uint64_t term, uint32_t range_epoch)
{
    const struct request *before = r->order.before;
    if (r->order.follows_failure) return false;
    if (before == nullptr) return true;
    return before->state == REQUEST_PROPOSED && before->partition == partition &&
           ((before->term == term && before->range_epoch == range_epoch) || MUTANT(run_outlives_epoch));
}
