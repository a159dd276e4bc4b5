#include "server/admin/status.h"
#include "server/cluster/upgrade.h"
#include "server/control/seats_plan.h"
#include "server/expiry/expiry.h"
#include "server/group/group.h"
#include "server/group/rest.h"
#include "server/net/siblings_frame.h"
#include "server/request/lines.h"
#include "server/request/request.h"
#include "server/request/state.h"
#include "server/reshape/founding.h"
#include "server/reshape/state.h"
#include "server/worker/loop.h"

/* Dispatches what other workers of this node sent, and reports this worker's state to them. */

/* ---- requests ---- */

static void reply_say(struct way *y, const struct kv_reply *reply)
{
    kv_reply_encode(reply, way_frame_begin(y, FRAME_REPLY, 0, 0));
    way_frame_end(y);
}

static void answered(struct request *r, const struct kv_reply *reply)
{
    struct way *y = r->owner;
    lines_note_reply(&y->lines, &r->body, reply);
    reply_say(y, reply);
}

static void request_came(struct way *y, uint8_t flags, struct kv_slice frame)
{
    struct worker *w = y->s->w;
    struct kv_request body;
    kv_arena_reset(&y->s->arena);
    enum kv_err err = frame.size == 0 ? KV_MALFORMED : kv_request_decode(kv_slice(frame.data + 1, frame.size - 1), &y->s->arena, &body);
    assert(err == KV_OK); /* of this very program */
    body.roams = (flags & FLAG_ROAMS) != 0;
    body.follows_failure = (flags & FLAG_FOLLOWS_FAILURE) != 0;
    if (siblings_is_face(w)) body.hops = body.round = 0; /* one of its own: it waits here, and goes wherever it has to */
    struct kv_reply refusal = {.id = body.id, .partition = body.line, .node = w->node_id};
    if (!lines_admit(&y->lines, &body, &refusal)) {
        reply_say(y, &refusal);
        return;
    }
    struct request *r = request_make(w);
    if (r == NULL) {
        refusal.err = KV_BUSY;
        refusal.retry_after_ms = 50;
        refusal.detail = kv_str("the node is over limit.queue");
        lines_note_reply(&y->lines, &body, &refusal);
        reply_say(y, &refusal);
        return;
    }
    r->body = body;
    r->done = answered;
    r->owner = y;
    r->owner_id = body.id;
    r->internal = siblings_is_face(w);
    request_start(r);
}

static void reply_came(struct way *y, struct kv_slice frame)
{
    struct kv_reply reply;
    kv_arena_reset(&y->s->arena);
    enum kv_err err = frame.size == 0 ? KV_MALFORMED : kv_reply_decode(kv_slice(frame.data + 1, frame.size - 1), &y->s->arena, &reply);
    assert(err == KV_OK);
    struct request *r = kv_map_remove(&y->forwards, reply.id);
    if (r != NULL) peer_answered(y->s->w, sibling_way(y->index), r, &reply); /* else its deadline passed */
}

/* ---- hearing ---- */

static void parts_came(struct way *y, uint32_t node, struct kv_slice parts)
{
    struct worker *w = y->s->w;
    bool for_here = !siblings_is_face(w) || node == 0 || node == w->node_id;
    if (siblings_is_face(w) && node != w->node_id) peers_pass(w->peers, node, parts);
    if (!for_here) return;
    enum kv_err err = peer_receive(w->peers, siblings_is_face(w) ? w->node_id : node, parts, NULL);
    assert(err == KV_OK || err == KV_TOO_BIG);
}

static void node_state_came(struct worker *w, const struct node_state *n)
{
    struct siblings *s = w->siblings;
    bool stops = n->stopping && !w->stopping;
    s->node = *n;
    w->clock = n->clock;
    if (n->feature_level > w->feature_level) w->feature_level = n->feature_level;
    if (n->feature_floor > w->feature_floor) w->feature_floor = n->feature_floor;
    upgrade_tick(w); /* first, so that no replica is durable in an older format */
    if (n->bootstraps && !w->bootstraps && !w->poisoned) founding_begin(w);
    if (n->poisoned) worker_poison(w);
    if (stops) worker_stop(w, NULL, NULL);
}

static void link_came(struct worker *w, uint32_t node, bool is_up)
{
    if (!is_up) {
        rest_peer_closed(w, node);
        return;
    }
    request_wake(w);
    map_tell_again(w);
}

static void levels_came(struct worker *w, struct kv_slice text)
{
    char levels[CONFIG_TEXT_BYTES];
    const char *why;
    if (text.size >= sizeof levels) return;
    memcpy(levels, text.data, text.size);
    levels[text.size] = '\0';
    (void)journal_set(w->journal, levels, &why);
}

static void frame_came(struct way *y, const struct frame_head *head, struct kv_slice body)
{
    struct worker *w = y->s->w;
    switch ((enum frame_kind)head->kind) {
    case FRAME_REQUEST: request_came(y, head->flags, body); break;
    case FRAME_REPLY: reply_came(y, body); break;
    case FRAME_PARTS: parts_came(y, head->node, body); break;
    case FRAME_SEAT: {
        struct seat seat;
        assert(body.size >= sizeof seat);
        memcpy(&seat, body.data, sizeof seat);
        seats_learn(w, y->index, &seat, kv_slice(body.data + sizeof seat, body.size - sizeof seat));
        break;
    }
    case FRAME_STATE:
        if (siblings_is_face(w)) {
            assert(body.size == sizeof y->state);
            memcpy(&y->state, body.data, sizeof y->state);
            if (y->state.poisoned) worker_poison(w);
        } else {
            struct node_state n;
            assert(body.size == sizeof n);
            memcpy(&n, body.data, sizeof n);
            node_state_came(w, &n);
        }
        break;
    case FRAME_LINK: link_came(w, head->node, (head->flags & FLAG_UP) != 0); break;
    case FRAME_BUSY: {
        uint64_t busy_ns;
        assert(body.size == sizeof busy_ns);
        memcpy(&busy_ns, body.data, sizeof busy_ns);
        lag_excuse(w, head->node, busy_ns);
        break;
    }
    case FRAME_LEVELS: levels_came(w, body); break;
    case FRAME_CHECKPOINT: store_checkpoint(w->store, NULL); break;
    case FRAME_END: worker_end(w); break;
    }
}

/* A sibling answers no faster than worker 0 takes it: a client that asks for much and reads nothing would fill the memory
 * with replies, before worker 0 sees that it is one. But for ever it does not wait: worker 0 may have ended. */
static bool is_to_wait(struct way *y, enum frame_kind kind)
{
    if (kind != FRAME_REQUEST || siblings_is_face(y->s->w)) return false;
    uint64_t now_ns = env_now_ns(y->s->w->env);
    if (y->said.size + mailbox_bytes(y->out) < REPLIES_BYTES_MAX) y->waits_ns = 0;
    else if (y->waits_ns == 0) y->waits_ns = now_ns;
    return y->waits_ns != 0 && now_ns - y->waits_ns < KV_MS(WAIT_MS_MAX);
}

/* False: some of it has to wait. */
static bool message_came(struct way *y)
{
    struct kv_slice all = kv_buf_slice(&y->heard);
    struct frame_head head;
    while (y->heard_at < all.size) {
        const uint8_t *at = all.data + y->heard_at;
        assert(all.size - y->heard_at >= sizeof head);
        memcpy(&head, at, sizeof head);
        assert(head.size <= all.size - y->heard_at - sizeof head);
        if (is_to_wait(y, (enum frame_kind)head.kind)) return false;
        y->heard_at += sizeof head + head.size;
        frame_came(y, &head, kv_slice(at + sizeof head, head.size));
    }
    return true;
}

void siblings_receive(struct worker *w)
{
    for (uint32_t k = 0; w->siblings != NULL && k < siblings_count(w); k++) {
        struct way *y = &w->siblings->ways[k];
        if (!siblings_has_way(w, k)) continue;
        mailbox_look(y->in);
        while (y->heard.size > 0 || mailbox_take(y->in, &y->heard)) {
            worker_clock_forget(w);
            if (!message_came(y)) break;
            mailbox_done(y->in, y->heard.size);
            kv_buf_free(&y->heard);
            y->heard_at = 0;
        }
    }
}

static void say_up(struct worker *w)
{
    struct siblings *s = w->siblings;
    struct sibling_state now;
    memset(&now, 0, sizeof now); /* compared as bytes */
    now.poisoned = w->poisoned;
    now.full = store_is_full(w->store);
    now.damaged = store_damage(w->store) != NULL;
    now.wants_map = now.damaged || w->reshape->has_lasting_unborn;
    now.birthmark = store_birthmark(w->store);
    now.impaired = now.birthmark != STORE_ORIGINAL && now.birthmark != store_id(w->store);
    now.sends = transfer_sends(w);
    now.stall = w->replicas->stall.state;
    now.behind = w->replicas->behind;
    now.refused = w->routing->refused;
    now.evicted = w->budget.transactions_refused;
    now.rolled_back = w->replicas->rolled_back;
    now.clock_lead_s = w->expiry->reset.lead_s;
    now.clock_latest_ms = w->expiry->reset.latest_ms;
    now.clocks_are_current = w->expiry->reset.are_current;
    now.store_format = store_format(w->store);
    now.feature_level = w->feature_level;
    now.handed_over = w->loop->handed_over;
    now.checkpoint_ms = w->checkpoint_ms;
    store_stats(w->store, &now.stats);
    worker_census(w, &now.census);
    memcpy(now.reads, w->replicas->reads, sizeof now.reads);
    now.read_rounds = w->replicas->read_rounds;
    now.served[LOAD_READ] = w->replicas->loads.served[LOAD_READ];
    now.served[LOAD_WRITE] = w->replicas->loads.served[LOAD_WRITE];
    for (uint32_t i = 0; i < w->active.count; i++) seats_tell(w->active.at[i]); /* that it is out of touch comes with time */
    /* NOLINTNEXTLINE(bugprone-suspicious-memory-comparison,cert-exp42-c,cert-flp37-c): both begin as zeros, padding too */
    if (memcmp(&now, &s->told_up, sizeof now) == 0) return;
    s->told_up = now;
    way_frame_say(&s->ways[0], FRAME_STATE, 0, 0, &now, sizeof now);
}

/* That a replica is behind goes in the same mail as its leader, or the node would seem ready until the next beat. */
void siblings_end_turn(struct worker *w)
{
    if (!siblings_is_face(w) && w->replicas->behind > 0 && w->siblings->told_up.behind == 0) say_up(w);
    siblings_flush(w);
}

void siblings_tick(struct worker *w, uint64_t now_ns)
{
    if (w->siblings == NULL) return;
    if (!siblings_is_face(w)) {
        siblings_receive(w); /* what waits for room; nobody says when there is some */
        if (w->is_beat || w->stopping || w->poisoned) say_up(w);
        return;
    }
    siblings_say_down(w);
    seats_tick(w, now_ns);
}
