#include "server/replica/group/group_impl.h"

#include "server/cluster/net/peer_clock.h"
#include "server/replica/group/apply.h"
#include "server/replica/group/poll.h"
#include "server/replica/group/rest.h"
#include "server/replica/group/witnesses.h"
#include "server/request/request.h"

/* Reads (docs/guide/consistency.md). What a read rests on:
 *
 *   round    an index that the leader named after the read was asked, by ReadIndex or by its lease; on any replica
 *   lease    a sole voter's, or with raft.lease_reads; asked after the value was copied out, or before a long read
 *            (R1, R6)
 *   recent   the last such index, young enough for the read's bound; its age is asked after the value was copied out
 *   nothing  level any
 *
 * In any case the range is asked last (R12), and whoever is being installed, rowless or dead does not come here. */
enum proof {
    PROOF_NONE,
    PROOF_LEASE,
    PROOF_ROUND,
    PROOF_WAITED, /* one of the others held when it began to wait for a lock */
    PROOF_RECENT
};

static void read_queue(struct group *g, struct request *r, uint64_t index)
{
    request_enter(r, REQUEST_READING);
    r->phase = KV_PHASE_READ;
    r->index = index;
    r->partition = g->id;
    r->queue_next = NULL;
    if (g->reads_tail != NULL) g->reads_tail->queue_next = r;
    else g->reads_head = r;
    g->reads_tail = r;
}

static uint32_t age_ms(uint64_t since_ns, uint64_t now_ns)
{
    uint64_t ms = now_ns > since_ns ? (now_ns - since_ns + 999999) / 1000000 : 0;
    return ms < UINT32_MAX ? (uint32_t)ms : UINT32_MAX;
}

static bool is_recent(const struct group *g, const struct request *r, uint64_t now_ns)
{
    return g->recent_ns != 0 && g->applied >= g->recent_index && age_ms(g->recent_ns, now_ns) <= r->body.bounded_ms;
}

/* Whether it holds now, and since when nothing can have been missed. */
static bool proof_holds(const struct group *g, const struct request *r, enum proof proof, uint32_t *stale_ms)
{
    uint64_t now_ns = env_now_ns(g->w->env);
    *stale_ms = 0;
    switch (proof) {
    case PROOF_NONE: return true;
    case PROOF_LEASE: return MUTANT(read_without_lease) || raft_lease_held(g->raft, now_ns);
    case PROOF_WAITED:
    case PROOF_ROUND: *stale_ms = age_ms(r->asked_ns, now_ns); return true;
    case PROOF_RECENT: *stale_ms = age_ms(g->recent_ns, now_ns); return is_recent(g, r, now_ns);
    }
    return false;
}

void read_account(const struct request *r, uint32_t stale_ms, struct kv_reply *reply)
{
    bool is_validated = kv_op_route(r->body.op) == KV_CMD_ROUTE_STEP; /* by its transaction's next step */
    r->w->replicas->reads[is_validated ? KV_LEVEL_LINEARIZABLE : r->body.level]++;
    if (r->body.wants_receipt) witnesses_of_read(worker_group(r->w, r->partition), &reply->quorum);
    reply->level = r->body.level;
    reply->stale_ms = reply->level == KV_LEVEL_LEASE || reply->level == KV_LEVEL_BOUNDED ? stale_ms : 0;
}

void read_after_clock(struct group *g, struct request *r)
{
    if (!group_leads(g) && request_is_anywhere(r)) { /* whether it has expired is the leader's to say (R14) */
        request_to_leader(r);
        return;
    }
    enum kv_err err = group_leads(g) ? group_propose_clock(g) : KV_NOT_LEADER;
    if (err == KV_NOT_LEADER || err == KV_THROTTLED) request_park(r, KV_MS(10));
    else if (err != KV_OK) request_fail(r, err, NULL);
    else if (request_own(r)) read_queue(g, r, g->clock_index);
}

/* The transaction that holds a lock may have been acknowledged already. */
static bool meets_lock(struct group *g, const struct request *r, enum proof proof)
{
    const struct lock_hooks *locks = &g->w->hooks->locks;
    locks->renew(g, r);
    if (proof == PROOF_NONE || proof == PROOF_WAITED || MUTANT(txn_read_past_lock)) return false;
    return locks->blocks(g, &(struct command){.op = r->body.op, .args = r->body.args, .arg_count = r->body.arg_count});
}

/* Answers from the applied state, or sends the request where it can be answered. False: the proof does not hold (any more). */
static bool read_now(struct group *g, struct request *r, enum proof proof)
{
    struct kv_reply reply = {0};
    uint32_t stale_ms = 0;
    if (g->dead) {
        request_park(r, KV_MS(20));
        return true;
    }
    if (proof != PROOF_NONE && group_holds_back(g, r->body.op)) {
        request_park(r, KV_MS(20));
        return true;
    }
    if (r->range_epoch != g->descriptor.range_epoch) { /* split since: who leads the other side decides (R12) */
        request_redirect(r);
        return true;
    }
    /* A retired partition keeps the records of its transactions, which locks elsewhere may still wait for. */
    bool asks_for_record = hold_is_retired(g->descriptor.hold) && g->w->group_ops[r->body.op].reads_when_retired;
    if (group_hides_rows(g) && hold_refuses(g->descriptor.hold, r->body.op) && !asks_for_record) {
        if (r->is_write) request_fail(r, KV_DENIED, HOLD_READ_ONLY_WHY);
        else if (group_may_soon_show_rows(g)) request_park(r, KV_MS(2));
        else request_fail(r, KV_LOADING, HOLD_LOADING_WHY);
        return true;
    }
    if (!g->is_unlocked && meets_lock(g, r, proof)) {
        if (!proof_holds(g, r, proof, &stale_ms)) return false;
        r->asked_ns = env_now_ns(g->w->env) - KV_MS(stale_ms);
        if (r->is_write) poll_write(g, r);
        else if (group_leads(g)) g->w->hooks->locks.queue_read(g, r);
        else request_to_leader(r);
        return true;
    }
    const struct group_op *own = &g->w->group_ops[r->body.op];
    if (own->scan != NULL) {
        if (!proof_holds(g, r, proof, &stale_ms)) return false;
        (void)load_count(&g->w->replicas->loads, &g->load, LOAD_READ); /* of no one key */
        own->scan(g, r, stale_ms);
        return true;
    }
    /* A long read outlasts the lease. Nothing is applied meanwhile, so the lease is asked first, as for a scan. */
    bool is_proven = proof == PROOF_LEASE && kv_op_has(r->body.op, KV_CMD_ELEMENTS | KV_CMD_COSTLY);
    if (is_proven && !proof_holds(g, r, proof, &stale_ms)) return false;
    bool done = apply_read(g, r, &reply);
    if (g->dead) { /* its successor, or another leader, answers */
        request_park(r, KV_MS(20));
        return true;
    }
    if (!done) {
        read_after_clock(g, r);
        return true;
    }
    if (r->is_write && !poll_was_empty(g, &reply)) {
        poll_write(g, r);
        return true;
    }
    if (!is_proven && !proof_holds(g, r, proof, &stale_ms)) return false;
    read_account(r, stale_ms, &reply);
    if (load_count(&g->w->replicas->loads, &g->load, LOAD_READ))
        load_sample_command(g, LOAD_READ, &(struct kv_txn_command){r->body.op, r->body.args, r->body.arg_count});
    reply.partition = g->id;
    reply.range_epoch = g->descriptor.range_epoch;
    reply.node = g->w->node_id;
    request_conclude(r, &reply);
    return true;
}

void group_read_unlocked(struct group *g, struct request *r)
{
    (void)read_now(g, r, PROOF_WAITED);
}

/* One ReadIndex serves every read that came before it left: a round of a leader's, or a follower's question to it.
 * Those of all groups leave at the end of a turn, in one write to each node. */
static void ask_index(struct group *g, struct request *r)
{
    uint64_t now_ns = env_now_ns(g->w->env);
    if (!raft_read_is_unsent(g->raft, g->read_context)) {
        enum raft_verdict verdict = raft_read_index(g->raft, g->read_context + 1, now_ns);
        if (verdict != RAFT_OK) { /* no leader; or no own-term commit yet, or too many under way */
            request_park(r, verdict == RAFT_NOT_LEADER ? 0 : KV_MS(2));
            return;
        }
        g->read_context++;
        g->w->replicas->read_rounds++;
        group_touch(g);
    }
    r->context = g->read_context;
    r->asked_ns = now_ns;
    if (request_own(r)) read_queue(g, r, UINT64_MAX);
}

void group_read(struct group *g, struct request *r)
{
    if (!store_is_cold(g->w->store) || !cold_read_waits(g, r)) group_read_warm(g, r);
}

void group_read_warm(struct group *g, struct request *r)
{
    if (r->is_write && (hold_refuses(g->descriptor.hold, r->body.op) || !poll_looks_empty(g, r))) {
        poll_write(g, r);
        return;
    }
    bool is_anywhere = request_is_anywhere(r);
    r->phase = KV_PHASE_READ;
    r->context = 0;
    r->partition = g->id;
    r->range_epoch = g->descriptor.range_epoch;
    g->w->read_turn = g->w->turns;
    bool is_unconfirmed = MUTANT(bounded_unconfirmed) && r->body.level == KV_LEVEL_BOUNDED && g->leader == 0;
    if (is_anywhere && (r->body.level == KV_LEVEL_ANY || is_unconfirmed)) {
        if (!g->is_spent) (void)read_now(g, r, PROOF_NONE);
        else if (request_own(r)) read_queue(g, r, 0);
        return;
    }
    /* A key may have expired while the cluster was down. */
    if (peer_clock_is_awaited(g->w) || (g->lead_index == 0 && g->w->hooks->holds_leader(g))) {
        request_park(r, KV_MS(5));
        return;
    }
    if (g->role == RAFT_LEADER) {
        g->was_read = true;
        rest_wake(g);
    }
    const struct group_op *own = &g->w->group_ops[r->body.op];
    if (own->serve != NULL) {
        own->serve(g, r);
        return;
    }
    /* Not by the lease while a committed split may be unapplied: who was born by it may lead elsewhere. */
    bool current = group_has_caught_up(g) && g->applied == g->apply_to && raft_may_hold_lease(g->raft);
    if (g->is_spent && (g->role == RAFT_LEADER || is_anywhere)) { /* its lease may end while it is queued */
        ask_index(g, r);
        return;
    }
    if (current && read_now(g, r, PROOF_LEASE)) return;
    if (current) JOURNAL(g->w->journal, raft, DEBUG, "lease-missed", "group=%u", g->id);
    if (r->body.level == KV_LEVEL_BOUNDED && is_recent(g, r, env_now_ns(g->w->env)) && read_now(g, r, PROOF_RECENT)) return;
    if (g->role != RAFT_LEADER && !is_anywhere) { /* the next leader may be known already, if it waited for cold rows */
        request_park(r, 1);
        return;
    }
    ask_index(g, r);
}

static enum proof queued_proof(const struct request *r)
{
    if (r->body.level == KV_LEVEL_ANY && request_is_anywhere(r)) return PROOF_NONE;
    return r->context != 0 || r->index == 0 ? PROOF_ROUND : PROOF_LEASE;
}

/* Reads whose index is confirmed and applied, in order. */
void reads_serve(struct group *g)
{
    struct request *r = g->reads_head;
    struct request *kept_head = NULL, *kept_tail = NULL;
    g->reads_head = g->reads_tail = NULL;
    while (r != NULL) {
        struct request *next = r->queue_next;
        r->queue_next = NULL;
        if (r->index <= g->applied && !g->is_spent) {
            /* May queue it again behind a clock entry; and the lease may be over by now. */
            if (!read_now(g, r, queued_proof(r))) request_park(r, KV_MS(2));
        } else {
            if (kept_tail != NULL) kept_tail->queue_next = r;
            else kept_head = r;
            kept_tail = r;
        }
        r = next;
    }
    if (kept_tail != NULL) {
        kept_tail->queue_next = g->reads_head;
        g->reads_head = kept_head;
        if (g->reads_tail == NULL) g->reads_tail = kept_tail;
    }
}

void reads_confirm(struct group *g, const struct raft_read *reads, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        struct request **link = &g->reads_head, *last = NULL;
        while (*link != NULL) {
            struct request *r = *link;
            if (r->context != reads[i].context || r->index != UINT64_MAX) {
                last = r;
                link = &r->queue_next;
            } else if (reads[i].index != 0) {
                r->index = reads[i].index;
                if (r->asked_ns >= g->recent_ns) {
                    g->recent_ns = r->asked_ns;
                    g->recent_index = r->index;
                }
                last = r;
                link = &r->queue_next;
            } else {
                *link = r->queue_next;
                if (g->reads_tail == r) g->reads_tail = last;
                request_park(r, KV_MS(2));
            }
        }
    }
}

void reads_park(struct group *g)
{
    struct request *r = g->reads_head;
    g->reads_head = g->reads_tail = NULL;
    while (r != NULL) {
        struct request *next = r->queue_next;
        r->queue_next = NULL;
        r->context = 0;
        request_park(r, 0);
        r = next;
    }
}
