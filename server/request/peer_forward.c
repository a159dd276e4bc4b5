#include <stdlib.h>

#include "client/wire/message_clock.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"
#include "server/core/archive_clock.h"
#include "server/request/request_impl.h"

/* This file sends requests to other nodes, and takes their replies. */

/* A forwarded write carries an idempotency key, so it may be sent again. KVFLUSH and the writes of AP keyspaces leave
 * no dedup record, so they fail instead. So does a question to that very node. */
bool peer_may_resend(const struct request *r)
{
    if (kv_op_has(r->body.op, KV_CMD_NO_RESEND) || kv_op_info(r->body.op)->kind == KV_OP_KIND_A) return false;
    return r->plan != PLAN_QUORUM || !r->is_write;
}

void peer_forwards_park(struct worker *w, uint32_t node)
{
    struct peer_forwards *forwards = peer_forwards(w->peers, node);
    assert(forwards != NULL);
    uint32_t cursor = 0;
    uint64_t id;
    void *v;
    struct kv_map old = forwards->open;
    kv_map_init(&forwards->open);
    while (kv_map_next(&old, &cursor, &id, &v)) {
        struct request *r = v;
        if (r->is_write) request_doubt(r);
        session_settle(r, false);
        if (request_is_anywhere(r)) kv_choice_forgotten(&forwards->choice);
        if (peer_may_resend(r)) request_park(r, KV_MS(20));
        else request_fail(r, KV_UNAVAILABLE, r->is_write ? "the link to the node that runs it broke" : nullptr);
    }
    kv_map_free(&old);
}

bool peer_refuses(const struct kv_reply *reply)
{
    bool elsewhere = reply->err == KV_NOT_LEADER || reply->err == KV_NO_LEADER || reply->err == KV_CLOSED ||
                     reply->err == KV_WRONG_SHARD;
    return elsewhere && reply->applied == KV_APPLIED_NO;
}

/* The node no longer leads the partition, which a quiescent replica would not notice by itself. */
static void leader_doubted(const struct worker *w, uint32_t node, uint32_t partition)
{
    struct replica *replica = map_replica(w, partition);
    if (replica != NULL && replica->ops->leader(replica) == node) replica->ops->wake(replica);
}

/* A sending just before a deadline that its client chose would only leave the outcome in doubt. */
static void wait_for_lock(struct request *r)
{
    if (!request_prolong(r)) request_send_back_to_wait(r);
    else if (r->deadline_ns > env_now_ns(r->w->env) + KV_MS(2 * REQUEST_REPLY_MARGIN_MS)) request_park(r, KV_MS(5));
    else request_fail(r, KV_BUSY, REQUEST_LOCKED_WHY);
}

/* The request may have been refused only because of its predecessor, so it needs no pause, and its time begins anew. */
static void requeue(struct request *r)
{
    if (r->patient_ns != 0) request_update_deadline(r, DEADLINE_QUEUED);
    order_wait(r);
}

static void answered(struct worker *w, uint32_t node, struct request *r, struct kv_reply *reply)
{
    bool refuses = peer_refuses(reply);
    session_settle(r, reply->applied != KV_APPLIED_MAYBE);
    if (refuses && request_is_anywhere(r)) r->reason = PLAN_REPLICA_DECLINED;
    order_note_reply(r, reply);
    if (refuses) leader_doubted(w, node, r->partition);
    if (reply->err != KV_OK && reply->applied == KV_APPLIED_NO) request_attempt_refused(r);
    bool is_told = r->body.pinned && reply->err == KV_WRONG_SHARD; /* A sender that named the partition retries. */
    if (reply->err != KV_OK) map_learn_leader(w, r->partition, reply->leader);
    if (refuses && !is_told) {
        /* A refused request that follows another is resent from its connection's queue. The request of an abandoned
         * transaction is no longer in that queue, so it is retried alone. */
        if (reply_says_to_wait(reply)) wait_for_lock(r);
        else if (r->body.predecessor_gap != 0 && order_is_queued(r)) requeue(r);
        else request_park(r, KV_MS(5));
        worker_turn(w);
        return;
    }
    bool is_in_doubt = r->outcome == REQUEST_IN_DOUBT;
    if (r->is_write && reply->applied == KV_APPLIED_NO && is_in_doubt && reply->err != KV_OK && r->tries > 1)
        reply->applied = KV_APPLIED_MAYBE; /* An earlier sending may have taken effect. */
    request_conclude(r, reply);
}

static void take_reply(struct worker *w, uint32_t node, struct kv_slice body, struct kv_arena *arena)
{
    struct peer_forwards *forwards = peer_forwards(w->peers, node);
    assert(forwards != NULL);
    struct kv_reply reply;
    uint64_t clock;
    if (kv_reply_decode_clock(body, arena, &reply, &clock) != KV_OK) {
        peer_drop_link(w->peers, node, "a reply that does not parse");
        return;
    }
    if (!MUTANT(archive_clock_stays_home)) archive_clock_raise(&w->archive_clock, clock);
    struct request *r = kv_map_remove(&forwards->open, reply.id);
    if (r == NULL) return; /* Its deadline has passed. */
    if (request_is_anywhere(r)) {
        uint64_t now_ns = env_now_ns(w->env), took_ns = now_ns - r->asked_ns;
        if (peer_refuses(&reply) && took_ns < KV_CHOICE_REFUSAL_NS) took_ns = KV_CHOICE_REFUSAL_NS;
        kv_choice_answered(&forwards->choice, took_ns, now_ns);
    }
    answered(w, node, r, &reply);
}

void peer_forward_reply(struct worker *w, uint32_t node, struct kv_slice body)
{
    struct kv_arena large = {0};
    take_reply(w, node, body, body.size < CHANNEL_FRAME_BYTES_MAX ? peers_frame_arena(w->peers) : &large);
    kv_arena_free(&large);
}

/* The requests of a partition keep their order. Those of different partitions could as well go to different nodes. */
static uint64_t flow_of(const struct request *r)
{
    if (r->partition == UINT32_MAX) return flow_id(FLOW_OPERATION, r->body.op);
    return flow_id(FLOW_REQUESTS, r->partition);
}

enum kv_err peer_forward(struct peers *p, uint32_t node, struct request *r)
{
    struct flows *flows = peer_flows_with_room(p, node);
    if (flows == NULL) return KV_UNAVAILABLE;
    struct peer_forwards *forwards = peer_forwards(p, node);
    uint64_t now = env_now_ns(r->w->env), round_trip_ns = peer_round_trip_ns(p, node);
    uint64_t id = ++forwards->last_id;
    enum kv_order order = order_note_sending(r, id);
    struct kv_request body = r->body;
    body.id = id;
    body.order = (uint8_t)order;
    body.hops = r->body.hops + 1;
    if (r->is_write) body.first_sent_s = request_first_sent_s(r);
    body.is_poll = body.is_poll && (!request_may_have_applied(r) || MUTANT(poll_resent_unlogged));
    uint64_t left_ns = deadline_left_ns(r->deadline_ns, now);
    if (left_ns > 2 * round_trip_ns) left_ns -= round_trip_ns; /* Its last reply then arrives in time. */
    body.deadline_ms = (uint32_t)(left_ns / KV_MS(1) + 1);
    kv_buf_clear(&forwards->frame);
    kv_request_encode(&body, &forwards->frame);
    if (r->w->archive_clock != 0) kv_frame_add_clock(&forwards->frame, r->w->archive_clock);
    struct kv_slice frame = kv_buf_slice(&forwards->frame);
    if (forwards->frame.failed || frame.size > CHANNEL_FRAME_BYTES_MAX || !kv_map_put(&forwards->open, body.id, r))
        return KV_UNAVAILABLE;
    assert(frame.size > 0); /* The first byte is the kind of the frame. */
    flows_send(flows, flow_of(r), frame.data[0], kv_slice(frame.data + 1, frame.size - 1), now);
    if (r->is_write) {
        if (!request_may_have_applied(r)) request_update_deadline(r, DEADLINE_KEY_USED);
        request_attempt_began(r);
    }
    if (request_is_anywhere(r)) {
        r->asked_ns = now;
        kv_choice_asked(&forwards->choice, now);
    }
    request_enter(r, REQUEST_FORWARDED);
    r->context = body.id;
    r->forward_node = node;
    return KV_OK;
}

void peer_forget(struct peers *p, struct request *r)
{
    struct peer_forwards *forwards = peer_forwards(p, r->forward_node);
    session_settle(r, false);
    if (forwards == NULL || kv_map_remove(&forwards->open, r->context) == NULL) return;
    if (request_is_anywhere(r)) kv_choice_forgotten(&forwards->choice);
}
