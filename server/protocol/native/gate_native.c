#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/endian.h"
#include "client/wire/channel.h"
#include "client/wire/hello.h"
#include "client/wire/join_token.h"
#include "client/wire/message_clock.h"
#include "server/ap/quorum.h"
#include "server/backup/archive/archive.h"
#include "server/cluster/accident.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/net/admission.h"
#include "server/cluster/net/fault.h"
#include "server/cluster/net/history.h"
#include "server/cluster/net/keepalive.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/net/tunnel.h"
#include "server/cluster/nodes.h"
#include "server/commands/catalog/exec_nodes.h"
#include "server/core/archive_clock.h"
#include "server/core/feature.h"
#include "server/protocol/gateway/gate.h"
#include "server/protocol/gateway/host.h"
#include "server/protocol/native/splice.h"
#include "server/protocol/resp/gate_resp_detached.h"
#include "server/request/request.h"

/* The native front door: frames over a Noise channel, for clients and for other nodes. Who
 * is at the other end is settled by its key during the handshake (R25): a node of ours, a
 * client of ours, or nobody. Replies leave as they come. */
enum { STANDBY_FRAME_BYTES_MAX = 4 * ARCHIVE_NOTE_BYTES_MAX };
enum { JOIN_FRAME_BYTES_MAX = 1024,
       JOIN_NODE_BYTES_MAX = 512,
       JOIN_ANSWER_MS = 3000 };
struct joiner { /* its question, asked twice: whether it is welcome, which costs no entry, then to join */
    uint64_t id;
    uint8_t hash[JOIN_TOKEN_HASH_BYTES], node[JOIN_NODE_BYTES_MAX];
    size_t node_size;
    bool is_asked, is_welcome;
};

struct native {
    struct channel *channel;
    struct kv_arena arena;
    struct kv_buf frame;   /* being encoded */
    uint32_t node;         /* of a peer node; 0 = a client */
    struct joiner *joiner; /* NULL: not one that asks to join */
    enum hello_role role;  /* of `node`'s connection: its link, its keepalive, or a tunnel */
    struct hello hello;    /* of a link, without its name */
    struct flows flows;    /* of a link */
    struct splice *splice; /* of a tunnel, until its other side closes */
    uint8_t client_level;  /* the feature level that a client has stated in its hello; 0: none */
    bool is_early;         /* a client that came before this node knew the cluster's keys */
    bool is_standby;       /* The client is another site, which may only ask for the role, or fence this cluster. */
    bool draining;
    uint64_t unanswered_ns; /* when a client's first bytes came since it was last sent a frame; 0: none did */
    char mismatch[HELLO_MISMATCH_BYTES];
};

/* A node that has just joined gets the access table from the first peer that dials it, ahead of the keyspaces. */
static bool awaits_keys(const struct worker *w)
{
    enum { AWAIT_MS = 3000 };
    return !nodes_are_one(w) && !keyspaces_are_known(w) && env_now_ns(w->env) - w->started_ns < KV_MS(AWAIT_MS);
}

static void link_open(struct gate *g, const struct hello *hello)
{
    struct native *n = g->state;
    struct worker *w = host_worker(g);
    struct flows_options o = peer_flows_options(w, n->channel);
    o.queue_bytes_max = w->config->output_max / 2; /* the rest goes to `out`, where it stops the input */
    flows_init(&n->flows, &o);
    n->hello = *hello;
    n->hello.name = kv_slice(NULL, 0);
}

static enum kv_err judge(void *context, const uint8_t key[CHANNEL_KEY_BYTES], struct kv_slice payload, const char **why)
{
    struct gate *g = context;
    struct native *n = g->state;
    struct worker *w = host_worker(g);
    struct hello hello;
    enum kv_err err = hello_decode(payload, &hello);
    if (err != KV_OK) {
        *why = "the handshake's hello does not parse";
        return err;
    }
    err = node_match(w, &hello, n->mismatch);
    if (err != KV_OK) {
        *why = n->mismatch;
        return err;
    }
    if (hello.role == HELLO_HANDOVER) {
        if (history_is_outgrown(peers_history(w->peers), hello.store)) accident_proven(w, &g->peer);
        *why = "no handover is expected from that key";
        if (!quorum_expects_handover(w, key)) return KV_AUTH;
        n->node = hello.node;
        g->is_node = true;
        n->role = hello.role;
    } else if (hello.role != HELLO_CLIENT && hello.role != HELLO_JOIN) {
        const struct nodes_entry *node = nodes_find(w, hello.node);
        if (node == NULL || memcmp(node->key, key, CHANNEL_KEY_BYTES) != 0) {
            (void)snprintf(
                n->mismatch, sizeof n->mismatch,
                "no node of this cluster has that id and key: node %u was replaced, or this machine has lost "
                "its key; next: kvctl node list, and kvctl node replace %u if it is down",
                hello.node, hello.node);
            *why = node == NULL ? "no node of this cluster has that id and key" : n->mismatch;
            return KV_AUTH;
        }
        if (node->state == KV_NODE_REMOVED) {
            (void)snprintf(n->mismatch, sizeof n->mismatch,
                           "node %u was removed from this cluster; to come back it needs a fresh key and a new token", node->id);
            *why = n->mismatch;
            return KV_AUTH;
        }
        n->node = hello.node;
        g->is_node = true;
        n->role = hello.role;
        if (n->role == HELLO_NODE) link_open(g, &hello);
    } else if (hello.role == HELLO_JOIN) { /* stays a stranger, with one small question */
        n->joiner = calloc(1, sizeof *n->joiner);
        if (n->joiner == NULL) return KV_BUSY;
        g->caller.kind = CALLER_NODE;
        channel_limit(n->channel, JOIN_FRAME_BYTES_MAX);
        return KV_OK;
    } else if (archive_is_standby_key(w, key) && !access_key_caller(w, key, &g->caller)) {
        n->is_standby = true;
        g->caller = (struct access_caller){.kind = CALLER_NODE}; /* refuse_standby() decides what it may ask. */
        channel_limit(n->channel, STANDBY_FRAME_BYTES_MAX);
    } else if (!access_key_caller(w, key, &g->caller)) {
        char hex[2 * CHANNEL_KEY_BYTES + 1];
        keys_hex(key, hex);
        n->is_early = awaits_keys(w);
        (void)snprintf(n->mismatch, sizeof n->mismatch,
                       "node %u is up but does not accept your key; next: kvctl user add NAME --public-key %s, or put "
                       "it in client.keys and send SIGHUP",
                       w->node_id, hex);
        if (!access_is_informed(w))
            (void)snprintf(n->mismatch, sizeof n->mismatch,
                           "node %u is up but does not accept your key; it has no contact with its cluster, which may "
                           "know the key; next: try another node, or put the key in client.keys and send SIGHUP",
                           w->node_id);
        *why = n->mismatch;
        return KV_AUTH;
    }
    n->client_level = hello.level;
    g->is_stranger = !host_admit(g);
    return KV_OK;
}

static bool native_is_welcome(struct gate *g)
{
    const struct native *n = g->state;
    if (n->node != 0 || n->joiner != NULL || !channel_established(n->channel)) return true; /* a peer; or it will be judged yet */
    return access_is_current(host_worker(g), &g->caller);
}

static enum kv_err native_open(struct gate *g)
{
    struct native *n = g->state;
    struct worker *w = host_worker(g);
    void *memory = malloc(channel_memory());
    if (memory == NULL) return KV_NO_SPACE;
    uint8_t bytes[HELLO_BYTES_MAX];
    struct channel_options o = node_channel(w, CHANNEL_ACCEPT, bytes);
    o.judge = judge;
    o.judge_context = g;
    n->channel = channel_init(memory, &o);
    g->is_stranger = true;
    kv_arena_init(&n->arena, KV_REQUEST_ARENA_BYTES);
    return KV_OK;
}

static void send_frame(struct gate *g, struct kv_slice frame)
{
    struct native *n = g->state;
    n->unanswered_ns = 0;
    if (channel_send(n->channel, &frame, 1) != KV_OK) g->closing = true;
    host_touch(g);
}

void gate_native_send(struct gate *g, struct kv_slice frame)
{
    send_frame(g, frame);
    worker_turn(host_worker(g));
}

static void join_submit(struct gate *g, enum kv_op op)
{
    struct joiner *j = ((struct native *)g->state)->joiner;
    struct kv_slice args[2] = {kv_slice(j->hash, sizeof j->hash), kv_slice(j->node, j->node_size)};
    struct kv_request r = {.id = j->id, .op = op, .args = args, .arg_count = 2, .deadline_ms = JOIN_ANSWER_MS};
    (void)g->services->submit(g, &r); /* the only one open */
}

/* The one request of who joins: the token, of which only the hash goes further, and a node with the key that the handshake proved. */
static enum kv_err join_take(struct gate *g, struct kv_slice body)
{
    struct native *n = g->state;
    struct joiner *j = n->joiner;
    struct kv_request r;
    struct kv_node_info node;
    if (j->is_asked) return KV_DENIED;
    j->is_asked = true;
    kv_arena_reset(&n->arena);
    enum kv_err err = kv_request_decode(body, &n->arena, &r);
    if (err != KV_OK) return err;
    if (r.op != KV_OP_KSJOIN || r.arg_count != 2 || r.args[0].size != JOIN_TOKEN_SECRET_BYTES || r.args[1].size > sizeof j->node)
        return KV_DENIED;
    if (kv_node_decode(r.args[1], &n->arena, &node) != KV_OK) return KV_MALFORMED;
    if (!kv_slice_eq(node.key, kv_slice(channel_peer_key(n->channel), CHANNEL_KEY_BYTES))) return KV_AUTH;
    j->id = r.id;
    join_token_hash(r.args[0].data, j->hash);
    memcpy(j->node, r.args[1].data, j->node_size = r.args[1].size);
    join_submit(g, KV_OP_KSWELCOME);
    return KV_OK;
}

/* n->frame holds a reply to a client that is too large. Puts an error in its place. */
static void replace_large_reply(struct gate *g, const struct kv_reply *reply)
{
    struct native *n = g->state;
    struct kv_reply error = *reply;
    error.err = KV_TOO_BIG;
    error.value = kv_slice(NULL, 0);
    error.detail = kv_str("the reply is over the 16 MiB of a native frame; ask for less at a time");
    if (reply->err == KV_OK && reply->phase == KV_PHASE_APPLY) {
        error.applied = KV_APPLIED_MAYBE; /* libkv takes an error with YES for a refusal that changed nothing */
        error.detail = kv_str("the request has run, but its reply is over the 16 MiB of a native frame");
    }
    kv_buf_free(&n->frame);
    kv_reply_encode(&error, &n->frame);
}

/* Replies need no order. Those of about one size share a flow, so that none waits for a much larger one. */
static void send_reply_in_flow(struct gate *g, struct kv_slice frame)
{
    struct native *n = g->state;
    assert(frame.size > 0); /* it has its kind */
    uint32_t size_class = 0;
    for (size_t size = frame.size >> 12; size > 0; size >>= 2) size_class++;
    uint64_t now_ns = worker_event_now_ns(host_worker(g));
    flows_send(&n->flows, flow_id(FLOW_REPLIES, size_class), frame.data[0], kv_slice(frame.data + 1, frame.size - 1),
               now_ns);
    if (n->flows.queued_bytes > n->flows.o.queue_bytes_max) flows_pump(&n->flows, now_ns);
    host_touch(g);
}

static void native_reply(struct gate *g, const struct kv_reply *reply)
{
    struct native *n = g->state;
    if (n->joiner != NULL && !n->joiner->is_welcome && reply->err == KV_OK) {
        n->joiner->is_welcome = true;
        join_submit(g, KV_OP_KSJOIN);
        return;
    }
    kv_buf_clear(&n->frame);
    kv_reply_encode(reply, &n->frame);
    if (n->node != 0 && host_worker(g)->archive_clock != 0)
        kv_frame_add_clock(&n->frame, host_worker(g)->archive_clock);
    if (n->frame.size > CHANNEL_FRAME_BYTES_MAX && n->role != HELLO_NODE) replace_large_reply(g, reply);
    if (n->frame.failed) g->closing = true;
    else if (n->role == HELLO_NODE) send_reply_in_flow(g, kv_buf_slice(&n->frame));
    else send_frame(g, kv_buf_slice(&n->frame));
    if (channel_pending(n->channel) > 256 << 10) channel_flush(n->channel, g->out);
}

/* About a node or the cluster, nobody's data: every node answers who shows a client's key, or an operator could not look
 * at one that takes no clients; and KVMAP tells them where to go. */
static bool is_administration(enum kv_op op)
{
    const struct kv_op_info *info = kv_op_info(op);
    return info == NULL || info->kind == KV_OP_KIND_A || kv_op_is_directory(op) || kv_op_has(op, KV_CMD_PLACES);
}

/* Clients may ask KSNODE, except in the form by which a node describes itself. */
static bool is_for_nodes_only(const struct kv_request *r)
{
    if (kv_op_has(r->op, KV_CMD_NODES)) return true;
    return r->op == KV_OP_KSNODE && r->arg_count > 2 && kv_slice_eq(r->args[1], kv_str(EXEC_NODE_SELF));
}

/* With the error that has a client fetch the map: it knows this node by another role. */
static void refuse_client(struct gate *g, const struct kv_request *r)
{
    char text[120];
    (void)snprintf(text, sizeof text, "node %u takes no clients, it has not the role gateway; next: another node, see kvctl node list",
                   host_worker(g)->node_id);
    struct kv_reply reply = {.id = r->id, .err = KV_WRONG_SHARD, .applied = KV_APPLIED_NO, .node = host_worker(g)->node_id, .detail = kv_str(text)};
    native_reply(g, &reply);
}

/* A client beyond limit.connections may inspect the node, and is admitted once another one has left. */
static bool refuse_surplus(struct gate *g, const struct kv_request *r)
{
    g->is_stranger = !host_admit(g);
    if (!g->is_stranger) return false;
    struct kv_reply reply = {.id = r->id,
                             .err = KV_BUSY,
                             .retry_after_ms = 100,
                             .node = host_worker(g)->node_id,
                             .detail = kv_str("max number of clients reached (limit.connections)")};
    native_reply(g, &reply);
    return true;
}

/* A client below the cluster's feature level would leave out of a backup whatever it does not know. */
static bool refuse_outdated(struct gate *g, const struct kv_request *r)
{
    const struct native *n = g->state;
    const struct worker *w = host_worker(g);
    if (!kv_op_has(r->op, KV_CMD_SAVES) || n->client_level >= feature_level(w)) return false;
    struct kv_reply reply = {
        .id = r->id,
        .err = KV_VERSION,
        .applied = KV_APPLIED_NO,
        .node = w->node_id,
        .detail = kv_str("this kvctl is too old to save all that the cluster stores; next: use kvctl " KVD_VERSION)};
    native_reply(g, &reply);
    return true;
}

/* Another site may read the map, the role, and whether a partition is closed. */
static bool refuse_standby(struct gate *g, const struct kv_request *r)
{
    const struct worker *w = host_worker(g);
    const uint8_t *key = channel_peer_key(((const struct native *)g->state)->channel);
    struct archive_position position;
    bool is_allowed = r->op == KV_OP_KVMAP || (r->op == KV_OP_ARCHIVENOTE && archive_standby_may_note(w, key, r)) ||
                      (r->op == KV_OP_ARCHIVEREAD && r->arg_count == 2 &&
                       archive_position_decode(r->args[1], &position) && position.generation == 0);
    if (is_allowed && archive_is_standby_key(w, key)) {
        if (r->op == KV_OP_ARCHIVENOTE && r->arg_count > 1)
            JOURNAL(w->journal, client, WARN, "fenced", "peer=%s:%u action=\"a standby takes over\"", g->peer.host,
                    g->peer.port);
        return false;
    }
    struct kv_reply reply = {.id = r->id,
                             .err = KV_DENIED,
                             .applied = KV_APPLIED_NO,
                             .node = w->node_id,
                             .detail = kv_str("the key of a standby does not permit this")};
    native_reply(g, &reply);
    return true;
}

static void redis_command_answer(struct gate *g, const struct kv_request *r)
{
    struct kv_buf value = {0};
    struct kv_reply reply;
    resp_detached_run(g, r, &value, &reply);
    reply.node = host_worker(g)->node_id;
    native_reply(g, &reply);
    kv_buf_free(&value);
}

static enum kv_err keepalive_take(struct gate *g, uint8_t kind, struct kv_slice body)
{
    const struct native *n = g->state;
    struct worker *w = host_worker(g);
    uint64_t busy_ns;
    if (kind == KV_FRAME_CULPRIT && body.size == sizeof(uint64_t)) {
        JOURNAL(w->journal, peer, WARN, "peer-crashed", "node=%u action=\"the script call that it ran is refused\"",
                n->node);
        if (w->o.keepalive != NULL) keepalive_note_culprit(w->o.keepalive, le64_get(body.data), env_now_ns(w->env));
        return KV_OK;
    }
    if (kind != KV_FRAME_BUSY || !keepalive_decode(body, &busy_ns)) return KV_MALFORMED;
    if (peer_is_heard(w->peers, n->node)) w->link_events->busy(w, n->node, busy_ns);
    return KV_OK;
}

/* Its one frame. The answer is the last that this channel seals. */
static enum kv_err tunnel_take(struct gate *g, struct kv_slice frame)
{
    struct native *n = g->state;
    struct env_addr to;
    if (n->splice != NULL) return KV_MALFORMED;
    if (!tunnel_target(host_worker(g)->peers, frame, &to)) return KV_UNAVAILABLE;
    if (!splice_open(g, &to, &n->splice)) return KV_NO_MEMORY;
    send_frame(g, kv_slice(frame.data, 1));
    channel_flush(n->channel, g->out);
    return KV_OK;
}

/* All that a removed node may send. */
static enum kv_err handover_take(struct gate *g, struct kv_slice frame)
{
    struct native *n = g->state;
    if (frame.data[0] != KV_FRAME_PEER) return KV_DENIED;
    kv_buf_clear(&n->frame);
    kv_buf_append_u8(&n->frame, KV_FRAME_PEER);
    enum kv_err err = quorum_take_handover(host_worker(g), channel_peer_key(n->channel),
                                           kv_slice(frame.data + 1, frame.size - 1), &n->frame);
    if (err == KV_OK) send_frame(g, kv_buf_slice(&n->frame));
    return err;
}

static enum kv_err frame_take(struct gate *g, struct kv_slice frame)
{
    struct native *n = g->state;
    if (frame.size == 0) return KV_MALFORMED;
    if (n->role == HELLO_TUNNEL) return tunnel_take(g, frame);
    if (n->role == HELLO_HANDOVER) return handover_take(g, frame);
    if (n->role == HELLO_NODE && !peer_is_inbound(host_worker(g)->peers, n->node, g)) {
        if (frame.data[0] != KV_FRAME_PROCESS) return KV_CLOSED;
        return admission_apply(host_worker(g)->peers, &n->hello, g, kv_slice(frame.data + 1, frame.size - 1));
    }
    if (n->role == HELLO_NODE) {
        enum kv_err err = flows_receive(&n->flows, &frame, worker_event_now_ns(host_worker(g)));
        if (err != KV_OK || frame.size == 0) return err;
    }
    struct kv_slice body = kv_slice(frame.data + 1, frame.size - 1);
    if (n->joiner != NULL) return frame.data[0] == KV_FRAME_REQUEST ? join_take(g, body) : KV_DENIED;
    if (n->role == HELLO_KEEPALIVE) return keepalive_take(g, frame.data[0], body);
    if (n->node != 0 && frame.data[0] == KV_FRAME_FAULT) return fault_receive(host_worker(g)->peers, body);
    if (n->node != 0 && fault_cuts(host_worker(g)->peers, n->node)) return KV_CLOSED;
    switch (frame.data[0]) {
    case KV_FRAME_REQUEST: {
        struct kv_request r;
        kv_arena_reset(&n->arena);
        uint64_t clock = 0;
        enum kv_err err = kv_request_decode_clock(body, &n->arena, &r, &clock);
        if (clock != 0 && n->node != 0) archive_clock_raise(&host_worker(g)->archive_clock, clock);
        if (err == KV_BAD_ARGUMENT) { /* the frame is whole, the operation is unknown here */
            struct kv_reply reply = {.id = r.id, .err = err, .detail = kv_str("no such operation or level")};
            native_reply(g, &reply);
            return KV_OK;
        }
        if (err != KV_OK) return err;
        if (n->is_standby && refuse_standby(g, &r)) return KV_OK;
        if (n->node == 0 && is_for_nodes_only(&r)) {
            struct kv_reply reply = {.id = r.id, .err = KV_DENIED, .detail = kv_str("only a node asks that, for itself")};
            native_reply(g, &reply);
            return KV_OK;
        }
        if (n->node == 0 && !nodes_serves_clients(host_worker(g)) && !is_administration(r.op)) {
            refuse_client(g, &r);
            return KV_OK;
        }
        if (g->is_stranger && !is_administration(r.op) && refuse_surplus(g, &r)) return KV_OK;
        if (n->node == 0 && refuse_outdated(g, &r)) return KV_OK;
        r.roams = n->node == 0;
        if (r.roams) r.hops = 0; /* only nodes forward */
        if (r.hops == 0) r.order = KV_ORDER_NONE;
        if (n->node == 0) g->commands++; /* what nodes forward is counted where it came in */
        if (n->node == 0 && r.op == KV_OP_KVREDIS) {
            redis_command_answer(g, &r);
        } else if (g->services->submit(g, &r) == KV_BUSY) {
            struct kv_reply reply = {.id = r.id, .err = KV_BUSY, .retry_after_ms = 20, .detail = kv_str("over limit.requests on this connection")};
            native_reply(g, &reply);
        }
        return KV_OK;
    }
    case KV_FRAME_PING: {
        uint8_t pong[9] = {KV_FRAME_PONG};
        if (body.size != 8) return KV_MALFORMED;
        memcpy(pong + 1, body.data, 8);
        send_frame(g, kv_slice(pong, sizeof pong));
        return KV_OK;
    }
    case KV_FRAME_PEER: {
        if (n->node == 0) return KV_DENIED;
        kv_buf_clear(&n->frame);
        enum kv_err err = host_worker(g)->link_events->message(host_worker(g), n->node, body, &n->frame);
        if (err == KV_OK && n->frame.size > 0) send_frame(g, kv_buf_slice(&n->frame));
        return err;
    }
    default: return KV_MALFORMED;
    }
}

/* Who asks and does not read is not answered further; the host closes readers at the whole limit. */
static bool output_is_full(const struct gate *g)
{
    const struct native *n = g->state;
    return g->out->size + channel_pending(n->channel) > gate_output_pause_bytes(g);
}

/* A client's PING waits behind its large requests, and on a slow link it would take the silence for death. */
static void confirm_arrival(struct gate *g)
{
    enum { SILENCE_MS = 200 };
    static const uint8_t pong[1 + sizeof(uint64_t)] = {KV_FRAME_PONG};
    const struct native *n = g->state;
    if (n->unanswered_ns != 0 && worker_event_now_ns(host_worker(g)) >= n->unanswered_ns + KV_MS(SILENCE_MS))
        send_frame(g, kv_slice(pong, sizeof pong));
}

static enum kv_err native_feed(struct gate *g, struct kv_slice in, size_t *consumed)
{
    struct native *n = g->state;
    if (n->splice != NULL) return splice_feed(n->splice, in, consumed);
    *consumed = in.size; /* the channel keeps what is incomplete */
    bool is_client = channel_established(n->channel) && n->node == 0 && n->joiner == NULL;
    if (is_client && in.size > 0 && n->unanswered_ns == 0) n->unanswered_ns = worker_event_now_ns(host_worker(g));
    enum kv_err err = channel_feed(n->channel, in, g->out);
    if (n->is_early) { /* a refusal would be final, but after a closed connection the client tries again */
        kv_buf_clear(g->out);
        return KV_CLOSED;
    }
    struct kv_slice frame;
    while (err == KV_OK) {
        if (output_is_full(g)) return KV_BUSY; /* the channel keeps the frames for the next call */
        if (!channel_next(n->channel, &frame)) break;
        err = frame_take(g, frame);
    }
    if (err != KV_OK) {
        struct worker *w = host_worker(g);
        JOURNAL(w->journal, client, WARN, "native-refused", "peer=%s:%u err=%s why=\"%s\"", g->peer.host, g->peer.port,
                kv_err_name(err), channel_refusal(n->channel));
        accident_refused(w, channel_refusal(n->channel), &g->peer);
        return err;
    }
    confirm_arrival(g);
    if (channel_established(n->channel)) channel_flush(n->channel, g->out);
    return KV_OK;
}

/* Replies of one turn are sealed together. */
static void native_seal(struct gate *g)
{
    struct native *n = g->state;
    if (n->role == HELLO_NODE && channel_established(n->channel)) {
        flows_pump(&n->flows, worker_event_now_ns(host_worker(g)));
        if (n->flows.failed) host_drop(g);
    }
    if (n->channel != NULL && channel_pending(n->channel) > 0) channel_flush(n->channel, g->out);
}

static void native_tick(struct gate *g, uint64_t now_ns)
{
    struct native *n = g->state;
    if (n->splice != NULL) splice_tick(n->splice);
    if (flows_is_slow(&n->flows, now_ns)) peer_inbound_slow(host_worker(g)->peers, n->node, now_ns);
}

static void native_drain(struct gate *g)
{
    struct native *n = g->state;
    if (n->node == 0 && !n->draining && channel_established(n->channel)) {
        uint8_t drain = KV_FRAME_DRAIN;
        send_frame(g, kv_slice(&drain, 1));
    }
    n->draining = true;
}

static void native_close(struct gate *g)
{
    struct native *n = g->state;
    if (n->node != 0) peer_inbound_closed(host_worker(g)->peers, n->node, g);
    if (n->splice != NULL) splice_close(n->splice);
    flows_free(&n->flows);
    if (n->channel != NULL) channel_wipe(n->channel);
    free(n->channel);
    n->channel = NULL;
    free(n->joiner);
    n->joiner = NULL;
    kv_arena_free(&n->arena);
    kv_buf_free(&n->frame);
}

static size_t native_held_bytes(const struct gate *g)
{
    const struct native *n = g->state;
    return channel_held_bytes(n->channel) + n->arena.size + budget_buffer_bytes(&n->frame);
}

static void native_trim(struct gate *g, size_t spare_bytes)
{
    struct native *n = g->state;
    channel_trim(n->channel, spare_bytes);
    if (n->arena.size > spare_bytes) kv_arena_free(&n->arena);
    kv_buf_clear(&n->frame);
    kv_buf_shrink(&n->frame, spare_bytes);
}

const struct gate_ops gate_native = {
    .name = "native",
    .ordered = false,
    .serves_nodes = true,
    .is_encrypted = true,
    .state_bytes = sizeof(struct native),
    .open = native_open,
    .feed = native_feed,
    .reply = native_reply,
    .close = native_close,
    .is_welcome = native_is_welcome,
    .tick = native_tick,
    .seal = native_seal,
    .drain = native_drain,
    .held_bytes = native_held_bytes,
    .trim = native_trim,
};
