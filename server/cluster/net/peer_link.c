#include "server/cluster/net/peer_impl.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/host.h"
#include "client/pool.h"
#include "server/cluster/net/fault.h"
#include "server/cluster/net/keepalive.h"
#include "server/cluster/net/peer_clock.h"
#include "server/core/address.h"
#include "server/core/feature.h"

/* One connection to another node: who both sides are, dialling, heartbeats, and what is left of it when it ends. */

static struct hello self(const struct worker *w)
{
    struct hello h = {.role = HELLO_NODE,
                      .node = w->node_id,
                      .store = store_id(w->store),
                      .level = FEATURE_LEVEL_TOP,
                      .is_founder = store_birthmark(w->store) == STORE_ORIGINAL,
                      .name = kv_str(w->config->cluster_name)};
    memcpy(h.cluster, w->cluster_id, sizeof h.cluster);
    return h;
}

enum kv_err node_match(const struct worker *w, const struct hello *peer, char why[])
{
    struct hello h = self(w);
    const char *in_short;
    enum kv_err err = hello_match(&h, peer, &in_short);
    if (err != KV_OK) hello_mismatch(&h, peer, why);
    return err == KV_OK ? w->link_events->admit(w, peer, why) : err;
}

static struct channel_options channel_saying(struct worker *w, enum channel_role role, struct hello h, uint8_t *hello)
{
    struct kv_buf b = {0};
    hello_encode(&h, &b);
    size_t size = b.size;
    assert(!b.failed && size > 0 && size <= HELLO_BYTES_MAX);
    memcpy(hello, kv_buf_slice(&b).data, size);
    kv_buf_free(&b);
    struct channel_options o = {
        .role = role, .self = w->o.identity, .prologue = kv_str(HELLO_PROLOGUE), .payload = kv_slice(hello, size)};
    for (size_t i = 0; i < sizeof o.ephemeral_seed; i += 8) le64_put(o.ephemeral_seed + i, worker_random(w));
    return o;
}

struct channel_options node_channel(struct worker *w, enum channel_role role, uint8_t *hello)
{
    return channel_saying(w, role, self(w), hello);
}

struct channel_options link_channel(struct worker *w, enum hello_role role, uint8_t *hello)
{
    struct hello h = self(w);
    h.role = role;
    return channel_saying(w, CHANNEL_DIAL, h, hello);
}

/* Dialled anew with jitter, at least every 200 ms, so that within a second of healing every
 * link is up again (R13). A dial that met silence has waited already. */
void link_drop(struct peer *peer, const char *why)
{
    struct worker *w = peer->p->w;
    if (peer->socket == NULL) return;
    bool silent = peer->state == LINK_DIALLING && env_now_ns(w->env) - peer->beat_ns >= KV_MS(100);
    struct link *l = container_of(peer->socket, struct link, socket);
    bool is_starting = env_now_ns(w->env) < peer->starting_until_ns;
    if (!is_starting && (peer->state == LINK_UP || !peer->reported || peer->starting_until_ns != 0))
        JOURNAL(w->journal, peer, WARN, "link-down", "node=%u why=\"%s\"", peer->node.id, why);
    if (!is_starting) peer->starting_until_ns = 0;
    peer->reported = true;
    bool was_up = peer->state == LINK_UP;
    if (was_up) peer->seen_ns = env_now_ns(w->env);
    else admission_dial_failed(peer);
    if (was_up) history_save_soon(peer->p->history);
    peer->is_tried = true;
    peer->hands_over = false;
    l->peer = NULL;
    peer->socket = NULL;
    peer->state = LINK_DOWN;
    if (peer->channel != NULL) channel_wipe(peer->channel);
    peer->channel = NULL;
    flows_free(&peer->flows);
    tunnel_free(peer);
    kv_buf_clear(&peer->batch);
    kv_buf_clear(&peer->out);
    link_delay_reset(peer);
    peer_report_lost_messages(peer->p, peer->node.id, peer->doubted_channels);
    peer->doubted_channels = peer->doubted_beat = 0;
    uint64_t jitter = worker_random(w) % KV_MS(150);
    peer->dial_ns = env_now_ns(w->env) + (peer->stranger ? KV_SECONDS(1) + jitter : silent ? jitter / 8
                                                                                           : jitter);
    peer->stranger = false;
    w->env->ops->close(w->env, &l->socket);
    w->link_events->dropped(w, peer->node.id);
    if (was_up && !peer->p->stopping) w->link_events->down(w, peer->node.id);
}

static void dial_failed(struct peer *peer, const char *cause)
{
    const struct env_addr *to = &peer->socket->peer;
    char why[192];
    (void)snprintf(why, sizeof why, "cannot connect to %s:%u: %s", to->host, to->port, cause);
    link_drop(peer, why);
}

static void on_close(struct env_conn *s, enum kv_err err)
{
    struct link *l = container_of(s, struct link, socket);
    if (l->peer != NULL && l->peer->state == LINK_DIALLING)
        dial_failed(l->peer, s->why != NULL ? s->why : kv_err_text(err));
    else if (l->peer != NULL) link_drop(l->peer, kv_err_text(err));
    kv_buf_free(&l->sending);
    free(l);
}

void link_write(struct peer *peer);
static void write_done(struct env_write *write, enum kv_err err);

enum { PART_BYTES = 1 << 20 };

static void write_part(struct link *l)
{
    struct env *env = l->peer->p->w->env;
    l->part = kv_buf_slice(&l->sending);
    if (l->part.size > PART_BYTES) l->part.size = PART_BYTES;
    l->write = (struct env_write){.done = write_done, .parts = &l->part, .part_count = 1};
    l->writing = true;
    env->ops->write(env, &l->socket, &l->write);
}

static void write_done(struct env_write *write, enum kv_err err)
{
    struct link *l = container_of(write, struct link, write);
    if (err == KV_OK && l->peer != NULL && l->part.size < l->sending.size) {
        l->peer->streamed_ns = env_now_ns(l->peer->p->w->env); /* heartbeats queue behind a backlog that moves */
        kv_buf_consume(&l->sending, l->part.size);
        write_part(l);
        return;
    }
    l->writing = false;
    kv_buf_clear(&l->sending);
    kv_buf_shrink(&l->sending, 256 << 10);
    if (l->peer == NULL) return;
    if (err != KV_OK) link_drop(l->peer, "write failed");
    else link_write(l->peer);
}

void link_write(struct peer *peer)
{
    if (peer->socket == NULL) return;
    struct link *l = container_of(peer->socket, struct link, socket);
    link_delay_outbound(peer, !l->writing);
    if (l->writing || peer->out.size == 0) return;
    struct kv_buf swap = l->sending;
    l->sending = peer->out;
    peer->out = swap;
    write_part(l);
}

static enum kv_err judge(void *context, const uint8_t key[CHANNEL_KEY_BYTES], struct kv_slice payload, const char **why)
{
    struct peer *peer = context;
    struct hello h;
    enum kv_err err = hello_decode(payload, &h);
    if (err != KV_OK) return err;
    err = node_match(peer->p->w, &h, peer->mismatch);
    bool is_other =
        h.role != HELLO_NODE || h.node != peer->node.id || memcmp(key, peer->node.key, CHANNEL_KEY_BYTES) != 0;
    if (!is_other) peer->supported_level = h.level; /* A node that is refused for its level sends no heartbeat. */
    if (err == KV_OK && is_other) {
        (void)snprintf(peer->mismatch, sizeof peer->mismatch,
                       "it is not the node that the cluster knows by this id and key");
        err = KV_AUTH;
    }
    if (err == KV_OK) return KV_OK;
    size_t size = strlen(peer->mismatch);
    if (h.is_founder && err != KV_VERSION)
        (void)snprintf(peer->mismatch + size, sizeof peer->mismatch - size, "%s", PEER_MEMBER_EXPECTED);
    *why = peer->mismatch;
    return err;
}

static void handshake_begin(struct peer *peer)
{
    struct worker *w = peer->p->w;
    uint8_t bytes[HELLO_BYTES_MAX];
    struct hello h = self(w);
    if (peer->hands_over) { /* either this node was removed, or that one has forgotten it (history_is_outgrown()) */
        h.role = HELLO_HANDOVER;
        h.is_founder = false;
        h.store = history_mark_of(peer->p->history, peer->node.id).seal;
    }
    struct channel_options o = channel_saying(w, CHANNEL_DIAL, h, bytes);
    o.judge = judge;
    o.judge_context = peer;
    peer->channel = channel_init(peer->channel_memory, &o);
    peer->state = LINK_HANDSHAKE;
    peer->beat_ns = env_now_ns(w->env);
    peer->beat_sent = peer->beat_answered = 0;
    channel_start(peer->channel, &peer->out);
}

static void on_open(struct env_conn *s, enum kv_err err)
{
    struct peer *peer = container_of(s, struct link, socket)->peer;
    if (peer == NULL || err != KV_OK) return; /* on_close follows */
    if (peer->tunnel.via != 0) tunnel_begin(peer);
    else handshake_begin(peer);
    link_write(peer);
}

/* It falls at once and rises slowly, so that a busy moment does not count as distance. */
static void note_round_trip(struct peer *peer, uint64_t took_ns)
{
    uint64_t rise_ns = peer->is_slow ? 0 : peer->p->w->config->raft_heartbeat / PEER_BEATS;
    peer->round_trip_ns = took_ns < peer->round_trip_ns + rise_ns ? took_ns : peer->round_trip_ns + rise_ns;
}

static void beat_answered(void *context, const struct peer_beat *beat)
{
    struct peer *peer = context;
    if (beat->answers <= peer->beat_answered || beat->answers > peer->beat_sent) return;
    peer->beat_answered = beat->answers;
    if (peer->doubted_beat != 0 && beat->answers >= peer->doubted_beat) peer->doubted_channels = peer->doubted_beat = 0;
    uint64_t asked_ns = peer->beat_sent_ns[beat->answers % PEER_BEATS];
    note_round_trip(peer, peer->streamed_ns - asked_ns);
    peer_clock_answered(peer, beat, asked_ns);
}
static void lost_ignored(void *context, const struct peer_lost *l)
{
    (void)context, (void)l;
}
static void raft_ignored(void *context, uint32_t group, const struct raft_msg *m, const struct log_entry *e)
{
    (void)context, (void)group, (void)m, (void)e;
}
static void snapshot_ignored(void *context, const struct peer_snapshot *s)
{
    (void)context, (void)s;
}

/* The list of nodes can change only through partition 0, whose leader may have to dial this node first. And the other
 * node's cluster.nodes may be out of date. */
static void tell_address(struct peer *peer)
{
    struct env_addr now;
    char text[KV_HOST_NAME_BYTES_MAX + 16];
    (void)address_has_moved(peer->p->w, &now);
    if (now.port == 0) return;
    (void)snprintf(text, sizeof text, "[%s]:%u", kv_host_name(now.host), now.port);
    peer_put_address(&peer->batch, kv_str(text));
}

void link_moved(struct peer *peer, struct kv_slice address)
{
    if (peer == NULL || !pool_addr_parse(address, &peer->told)) return;
    if (peer->told.port == peer->node.native && strcmp(peer->told.host, peer->node.host) == 0) return;
    JOURNAL(peer->p->w->journal, peer, INFO, "node-moved", "node=%u address=%s:%u", peer->node.id, peer->told.host,
            peer->told.port);
}

static void link_up(struct peer *peer)
{
    struct worker *w = peer->p->w;
    peer->state = LINK_UP;
    peer->is_tried = true;
    peer->reported = peer->refusal_reported = peer->shuns = peer->expels = false;
    peer->beat_ns = peer->starting_until_ns = 0;
    peer->dials = 0;
    peer->link = ++peer->p->links;
    peer->tunnel.failures = 0;
    peer->tunnel.probe_ns = env_now_ns(w->env) + KV_MS(TUNNEL_PROBE_MS);
    tell_address(peer);
    if (peer->tunnel.via == 0) JOURNAL(w->journal, peer, INFO, "link-up", "node=%u", peer->node.id);
    else JOURNAL(w->journal, peer, WARN, "link-up", "node=%u via=%u", peer->node.id, peer->tunnel.via);
    w->link_events->up(w, peer->node.id);
}

static void on_bytes(struct env_conn *s, struct kv_slice bytes)
{
    struct peer *peer = container_of(s, struct link, socket)->peer;
    if (peer == NULL) return;
    if (peer->state == LINK_TUNNEL) {
        if (tunnel_receive(peer, bytes)) handshake_begin(peer);
        link_write(peer);
    } else if (!link_delay_inbound(peer, bytes)) {
        link_receive(peer, bytes);
    }
}

static void link_admitted(struct peer *peer)
{
    fault_announce(peer);
    if (fault_cuts(peer->p, peer->node.id)) peer->state = LINK_CUT;
    else link_up(peer);
}

static void handshake_done(struct peer *peer)
{
    struct flows_options o = peer_flows_options(peer->p->w, peer->channel);
    flows_init(&peer->flows, &o);
    peer->round_trip_ns = peer->streamed_ns - peer->beat_ns;
    peer->beat_ns = peer->streamed_ns;
    peer->state = peer->hands_over ? LINK_HANDOVER : LINK_ADMISSION;
    if (peer->hands_over) peer->p->w->link_events->handover(peer->p->w, peer->node.id, kv_slice(NULL, 0));
    else admission_ask(peer);
}

void peer_send_handover(struct peers *p, uint32_t node, struct kv_slice header, struct kv_slice body)
{
    static const uint8_t kind = KV_FRAME_PEER;
    struct peer *peer = peer_find(p, node);
    if (peer == NULL || peer->state != LINK_HANDOVER) return;
    (void)channel_send(peer->channel, (struct kv_slice[]){kv_slice(&kind, 1), header, body}, 3); /* or it times out */
    channel_flush(peer->channel, &peer->out);
    link_write(peer);
}

void peer_end_handover(struct peers *p, uint32_t node, const char *why)
{
    struct peer *peer = peer_find(p, node);
    if (peer == NULL || peer->state != LINK_HANDOVER) return;
    peer->stranger = true;
    peer->reported = false;
    link_drop(peer, why);
}

static enum kv_err take_handover(struct peer *peer, struct kv_slice frame)
{
    if (frame.size < 2 || frame.data[0] != KV_FRAME_PEER) return KV_MALFORMED;
    peer->p->w->link_events->handover(peer->p->w, peer->node.id, kv_slice(frame.data + 1, frame.size - 1));
    return KV_OK;
}

static enum kv_err take_admission(struct peer *peer, struct kv_slice frame)
{
    enum admission_word word;
    if (frame.size == 0 || frame.data[0] != KV_FRAME_PROCESS) return KV_MALFORMED;
    enum kv_err err = admission_hear(peer, kv_slice(frame.data + 1, frame.size - 1), &word);
    if (err == KV_OK && word == ADMISSION_GRANTED) link_admitted(peer);
    return err;
}

static enum kv_err take_frame(struct peer *peer, struct kv_slice frame)
{
    if (peer->state == LINK_ADMISSION) return take_admission(peer, frame);
    if (peer->state == LINK_HANDOVER) return take_handover(peer, frame);
    enum kv_err err = flows_receive(&peer->flows, &frame, peer->streamed_ns);
    if (err != KV_OK || frame.size == 0) return err;
    struct kv_slice body = kv_slice(frame.data + 1, frame.size - 1);
    if (frame.data[0] == KV_FRAME_REPLY) {
        peer->p->w->link_events->reply(peer->p->w, peer->node.id, body);
    } else if (frame.data[0] == KV_FRAME_PEER) {
        struct peer_reader reader = {.context = peer,
                                     .beat = beat_answered,
                                     .lost = lost_ignored,
                                     .raft = raft_ignored,
                                     .snapshot = snapshot_ignored};
        kv_arena_reset(&peer->p->arena);
        err = peer_batch_read(body, &peer->p->arena, &reader);
    }
    return err;
}

void link_receive(struct peer *peer, struct kv_slice bytes)
{
    const struct env_conn *s = peer->socket;
    struct worker *w = peer->p->w;
    worker_clock_forget(w);
    peer->streamed_ns = worker_event_now_ns(w); /* the answer to a heartbeat may be behind these bytes */
    enum kv_err err = channel_feed(peer->channel, bytes, &peer->out);
    if (err == KV_OK && peer->state == LINK_HANDSHAKE && channel_established(peer->channel)) handshake_done(peer);
    link_write(peer);
    struct kv_slice frame;
    while (err == KV_OK && peer->socket == s && channel_next(peer->channel, &frame)) err = take_frame(peer, frame);
    if (peer->socket == s && (peer->flows.queued_bytes > 0 || channel_pending(peer->channel) > 0)) worker_turn(w);
    if (err != KV_OK && peer->socket == s) {
        const char *why = channel_refusal(peer->channel);
        if (!peer->refusal_reported)
            JOURNAL(w->journal, peer, WARN, "link-refused", "node=%u err=%s why=\"%s\"", peer->node.id,
                    kv_err_name(err), why);
        peer->reported = peer->refusal_reported = true;
        peer->stranger = err == KV_AUTH || err == KV_WRONG_CLUSTER || err == KV_VERSION;
        bool is_news = peer->stranger && !peer->shuns;
        peer->shuns |= peer->stranger;
        peer->expels |= peer->stranger && peer->state != LINK_HANDSHAKE;
        bool hands_over = err == KV_AUTH && peer->state == LINK_ADMISSION;
        link_drop(peer, why[0] != '\0' ? why : kv_err_text(err));
        peer->hands_over = hands_over;
        if (hands_over) peer->dial_ns = 0;
        if (is_news) w->link_events->refused(w); /* who waited for it need not any more */
    }
}

const struct config_node *link_listing(const struct peer *peer)
{
    const struct config_node *listed = config_node(peer->p->w->config, peer->node.id);
    return listed != NULL && memcmp(listed->key, peer->node.key, CHANNEL_KEY_BYTES) == 0 ? listed : NULL; /* replaced */
}

/* cluster.nodes replaces the stored address. So all nodes can move at once, and a copy of a cluster never dials the
 * original. Every second attempt goes where the node itself has said. */
struct env_addr link_address(const struct peer *peer)
{
    const struct config_node *listed = link_listing(peer);
    if (peer->told.port != 0 && peer->dials % 2 == 0) return peer->told;
    struct env_addr to = {.port = listed != NULL ? listed->native : peer->node.native};
    memcpy(to.host, listed != NULL ? listed->host : peer->node.host, sizeof to.host);
    return to;
}

void link_dial(struct peer *peer)
{
    struct worker *w = peer->p->w;
    struct link *l = peer->p->is_copy ? NULL : calloc(1, sizeof *l);
    if (l == NULL) return;
    l->peer = peer;
    l->socket.on_open = on_open;
    l->socket.on_bytes = on_bytes;
    l->socket.on_close = on_close;
    peer->socket = &l->socket;
    peer->state = LINK_DIALLING;
    peer->beat_ns = env_now_ns(w->env);
    kv_buf_clear(&peer->out);
    peer->dials++;
    struct env_addr to = link_address(peer), from = address_dialled_from(w->config);
    tunnel_choose(peer, &to);
    w->env->ops->connect(w->env, &l->socket, &to, &from);
}

void link_free(struct peer *peer)
{
    if (peer->channel != NULL) channel_wipe(peer->channel);
    flows_free(&peer->flows);
    tunnel_free(peer);
    if (peer->socket == NULL) return;
    struct link *l = container_of(peer->socket, struct link, socket);
    kv_buf_free(&l->sending);
    free(l);
}

static bool has_queued(const struct peers *p, uint64_t now_ns)
{
    for (uint32_t i = 0; i < p->count; i++)
        if (p->list[i]->queued_ns != 0 && now_ns < p->list[i]->queued_ns + p->w->config->raft_heartbeat) return true;
    return false;
}

static void link_beat(struct peer *peer, uint64_t now_ns)
{
    struct worker *w = peer->p->w;
    peer->beat_ns = now_ns;
    peer->beat_sent_ns[++peer->beat_sent % PEER_BEATS] = now_ns;
    struct peer_beat beat = {.sequence = peer->beat_sent,
                             .wall_ms = env_wall_ms(w->env),
                             .birthmark = peer_birthmark(peer->p, w->node_id),
                             .mark = history_own_mark(peer->p->history),
                             .full = store_is_full(w->store),
                             .stopping = w->stopping,
                             .slow = has_queued(peer->p, now_ns),
                             .reaches = tunnel_offers(peer->p),
                             .lost_channels = peer->lost_channels};
    peer_doubt_messages(peer->p, peer->node.id, peer->lost_channels);
    peer->lost_channels = 0;
    if (peer->doubted_beat == 0 && peer->flows.queued_bytes == 0) peer->doubted_beat = peer->beat_sent;
    w->link_events->fill_beat(w, peer->node.id, &beat);
    peer_put_beat(&peer->batch, &beat);
    worker_turn(w);
}

/* Of the oldest heartbeat that has no answer. */
static uint64_t awaited_since_ns(const struct peer *peer)
{
    uint64_t sent_ns = peer->beat_sent_ns[(peer->beat_answered + 1) % PEER_BEATS];
    return sent_ns > peer->streamed_ns ? sent_ns : peer->streamed_ns;
}

void link_excuse(struct peer *peer, uint64_t silence_ns, uint64_t now_ns)
{
    if (peer->state != LINK_UP || peer->beat_answered == peer->beat_sent) return;
    if (peer->excused_ns < awaited_since_ns(peer)) peer->excused_ns = awaited_since_ns(peer);
    peer->excused_ns = now_ns - peer->excused_ns > silence_ns ? peer->excused_ns + silence_ns : now_ns;
}

static bool is_unanswered(const struct peer *peer, uint64_t now_ns)
{
    const struct config *c = peer->p->w->config;
    if (peer->beat_answered == peer->beat_sent) return false;
    uint64_t due_ns = awaited_since_ns(peer) + c->raft_election;
    return now_ns > due_ns && (now_ns > peer->excused_ns + c->raft_election || now_ns > due_ns + c->raft_busy_max);
}

static uint32_t keepalive_link(const struct peer *peer)
{
    return peer->state == LINK_UP && peer->tunnel.via == 0 ? peer->link : 0;
}

void links_tell_keepalive(struct peers *p)
{
    struct keepalive_peer list[KV_NODES_MAX];
    uint32_t count = 0;
    bool has_changed = false;
    for (uint32_t i = 0; i < p->count; i++) {
        const struct peer *peer = p->list[i];
        has_changed = has_changed || keepalive_link(peer) != peer->keepalive_link;
        if (keepalive_link(peer) == 0) continue;
        list[count] = (struct keepalive_peer){.node = peer->node.id, .link = peer->link, .address = peer->socket->peer};
        memcpy(list[count++].key, peer->node.key, CHANNEL_KEY_BYTES);
    }
    if (!has_changed && count == p->keepalive_count) return;
    struct hello h = self(p->w);
    struct kv_buf hello = {0};
    h.role = HELLO_KEEPALIVE;
    hello_encode(&h, &hello);
    if (!hello.failed && keepalive_set_peers(p->w->o.keepalive, kv_buf_slice(&hello), list, count)) {
        for (uint32_t i = 0; i < p->count; i++) p->list[i]->keepalive_link = keepalive_link(p->list[i]);
        p->keepalive_count = count;
    }
    kv_buf_free(&hello);
}

/* One SYN a dial, since the kernel repeats it only after 1 s. Now and then a dial waits longer, so that a node too far
 * for raft.election is still measured, and doctor can say so. */
uint64_t link_dial_patience_ns(const struct peer *peer)
{
    enum { NEAR_MS = 150, FAR_MS = 600, FAR_EVERY = 8 };
    uint64_t ns = KV_MS(peer->dials % FAR_EVERY == FAR_EVERY - 1 ? FAR_MS : NEAR_MS);
    if (ns < peer->p->w->config->raft_election / 2) ns = peer->p->w->config->raft_election / 2;
    uint64_t known_ns = 2 * peer->round_trip_ns < KV_MS(FAR_MS) ? 2 * peer->round_trip_ns : KV_MS(FAR_MS);
    return ns > known_ns ? ns : known_ns;
}

static void note_slowness(struct peer *peer, uint64_t now_ns)
{
    enum { REMEMBERED_MS = 1000 }; /* the last bytes are still to arrive, and to be answered */
    if (flows_is_slow(&peer->flows, now_ns)) peer->queued_ns = peer->slow_ns = now_ns;
    if (peer->state == LINK_UP && peer->inbound != NULL && peer->beat.slow) peer->slow_ns = now_ns;
    peer->is_slow = peer->state == LINK_UP && peer->slow_ns != 0 && now_ns < peer->slow_ns + KV_MS(REMEMBERED_MS);
}

/* A full line drops packets, also of links that carry little, and TCP takes 200 ms or more to repeat one. */
static void excuse_congestion(struct peer *peer, uint64_t now_ns)
{
    enum { SILENCE_MS_MAX = 1500 };
    struct worker *w = peer->p->w;
    if (!w->is_beat || peer->state != LINK_UP || now_ns > peer->streamed_ns + KV_MS(SILENCE_MS_MAX)) return;
    if (peers_any_slow(peer->p))
        w->link_events->busy(w, peer->node.id, w->config->raft_heartbeat + KV_MS(NODE_TICK_MS));
}

void link_tick(struct peer *peer, uint64_t now_ns)
{
    enum { HANDOVER_SILENCE_S = 10 };
    const struct worker *w = peer->p->w;
    const struct config *c = w->config;
    note_slowness(peer, now_ns);
    excuse_congestion(peer, now_ns);
    admission_decide(peer);
    switch (peer->state) {
    case LINK_DOWN:
        if (now_ns >= peer->dial_ns) link_dial(peer);
        break;
    case LINK_DIALLING:
        if (now_ns - peer->beat_ns >= link_dial_patience_ns(peer)) dial_failed(peer, "no answer to dialling");
        break;
    case LINK_TUNNEL:
    case LINK_HANDSHAKE:
    case LINK_ADMISSION:
        if (now_ns - peer->beat_ns > 2 * c->raft_election) link_drop(peer, "no answer to the handshake");
        break;
    case LINK_HANDOVER:
        if (now_ns > peer->streamed_ns + KV_SECONDS(HANDOVER_SILENCE_S)) link_drop(peer, "no answer to the handover");
        break;
    case LINK_CUT:
        if (!fault_cuts(peer->p, peer->node.id)) link_up(peer);
        break;
    case LINK_UP:
        if (fault_cuts(peer->p, peer->node.id)) link_drop(peer, "injected partition");
        else if (is_unanswered(peer, now_ns)) link_drop(peer, "heartbeats stayed unanswered");
        else if ((w->is_beat || peer->beat_ns == 0) && peer->beat_sent - peer->beat_answered < PEER_BEATS - 1)
            link_beat(peer, now_ns);
        if (peer->state == LINK_UP && peer->tunnel.via != 0) tunnel_tick(peer, now_ns);
        break;
    }
}
