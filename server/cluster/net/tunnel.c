#include "server/cluster/net/tunnel.h"

#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/mutant.h"
#include "client/wire/message.h"
#include "server/cluster/net/peer_impl.h"
#include "server/core/address.h"

enum { FAILURES_MIN = 2 }; /* one dial may fail by a lost packet, or by a busy moment */

static bool is_direct(const struct peer *peer)
{
    return peer != NULL && peer->state == LINK_UP && peer->tunnel.via == 0;
}

/* Two nodes may share a bit. Then a tunnel is asked for in vain, and the next dial asks another node. */
static uint64_t offer_bit(uint32_t node)
{
    return UINT64_C(1) << node % 64;
}

uint64_t tunnel_offers(const struct peers *p)
{
    uint64_t bits = 0;
    if (p->w->stopping) return 0;
    for (uint32_t i = 0; i < p->count; i++)
        if (is_direct(p->list[i])) bits |= offer_bit(p->list[i]->node.id);
    return bits;
}

bool tunnel_target(const struct peers *p, struct kv_slice frame, struct env_addr *out)
{
    if (frame.size != 1 + sizeof(uint32_t) || frame.data[0] != KV_FRAME_TUNNEL) return false;
    const struct peer *target = peer_find(p, le32_get(frame.data + 1));
    if (!is_direct(target)) return false;
    *out = target->socket->peer;
    return true;
}

/* ---- opening one ---- */

static bool can_relay(const struct peer *via, uint32_t target)
{
    return is_direct(via) && via->inbound != NULL && (via->beat.reaches & offer_bit(target)) != 0;
}

uint32_t peer_relays(const struct peers *p, uint32_t node, uint32_t *out, uint32_t max)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < p->count && count < max; i++)
        if (can_relay(p->list[i], node)) out[count++] = p->list[i]->node.id;
    return count;
}

static const struct peer *next_offer(const struct peer *peer)
{
    const struct peers *p = peer->p;
    for (uint32_t i = 0; i < p->count; i++) {
        const struct peer *other = p->list[(peer->tunnel.choices + i) % p->count];
        if (can_relay(other, peer->node.id)) return other;
    }
    return NULL;
}

void tunnel_choose(struct peer *peer, struct env_addr *to)
{
    struct tunnel *t = &peer->tunnel;
    const struct peer *offer = next_offer(peer);
    t->via = offer != NULL && t->failures >= FAILURES_MIN && !MUTANT(link_never_tunnels) ? offer->node.id : 0;
    t->failures = offer != NULL && t->via == 0 ? t->failures + 1 : 0;
    if (t->via == 0) return;
    t->choices++;
    *to = offer->socket->peer;
}

static enum kv_err judge_key(const struct peer *expected, const uint8_t key[CHANNEL_KEY_BYTES])
{
    return expected != NULL && memcmp(key, expected->node.key, CHANNEL_KEY_BYTES) == 0 ? KV_OK : KV_AUTH;
}

/* Our own link to that node has checked the rest of its hello. */
static enum kv_err judge_via(void *context, const uint8_t key[CHANNEL_KEY_BYTES], struct kv_slice hello,
                             const char **why)
{
    const struct peer *peer = context;
    (void)hello, (void)why;
    return judge_key(peer_find(peer->p, peer->tunnel.via), key);
}

void tunnel_begin(struct peer *peer)
{
    uint8_t hello[HELLO_BYTES_MAX];
    struct channel_options o = link_channel(peer->p->w, HELLO_TUNNEL, hello);
    o.judge = judge_via;
    o.judge_context = peer;
    peer->channel = channel_init(peer->channel_memory, &o);
    peer->state = LINK_TUNNEL;
    peer->beat_ns = env_now_ns(peer->p->w->env);
    peer->tunnel.is_asked = false;
    channel_start(peer->channel, &peer->out);
}

bool tunnel_receive(struct peer *peer, struct kv_slice bytes)
{
    struct kv_slice answer;
    enum kv_err err = channel_feed(peer->channel, bytes, &peer->out);
    if (err == KV_OK && channel_established(peer->channel) && !peer->tunnel.is_asked) {
        uint8_t frame[1 + sizeof(uint32_t)] = {KV_FRAME_TUNNEL};
        le32_put(frame + 1, peer->node.id);
        err = channel_send(peer->channel, (struct kv_slice[]){kv_slice(frame, sizeof frame)}, 1);
        channel_flush(peer->channel, &peer->out);
        peer->tunnel.is_asked = true;
    }
    if (err == KV_OK && !channel_next(peer->channel, &answer)) return false;
    if (err != KV_OK || answer.data[0] != KV_FRAME_TUNNEL) {
        link_drop(peer, "the tunnel was refused");
        return false;
    }
    channel_wipe(peer->channel);
    return true;
}

/* ---- finding out that the direct way works again ---- */

/* A proxy or a firewall may accept a connection that leads nowhere, so the probe waits for the target to prove its key.
 * It does not finish the handshake. */
struct tunnel_probe {
    struct worker_job job; /* until its socket is closed */
    struct peer *peer;     /* NULL: given up */
    struct env *env;
    struct env_conn socket;
    struct env_write write;
    struct kv_slice part;
    struct kv_buf greeting;
    struct channel *channel;
};

static void probe_discard(struct worker_job *job)
{
    struct tunnel_probe *probe = container_of(job, struct tunnel_probe, job);
    if (probe->peer != NULL) probe->peer->tunnel.probe = NULL;
    channel_wipe(probe->channel);
    free(probe->channel);
    kv_buf_free(&probe->greeting);
    free(probe);
}

static void probe_closed(struct env_conn *socket, enum kv_err err)
{
    struct tunnel_probe *probe = container_of(socket, struct tunnel_probe, socket);
    (void)err;
    worker_job_end(&probe->job);
    probe_discard(&probe->job);
}

static void probe_written(struct env_write *write, enum kv_err err)
{
    (void)write, (void)err; /* a failure closes the socket */
}

static void probe_opened(struct env_conn *socket, enum kv_err err)
{
    struct tunnel_probe *probe = container_of(socket, struct tunnel_probe, socket);
    if (err != KV_OK) return;
    channel_start(probe->channel, &probe->greeting);
    probe->part = kv_buf_slice(&probe->greeting);
    probe->write = (struct env_write){.done = probe_written, .parts = &probe->part, .part_count = 1};
    probe->env->ops->write(probe->env, socket, &probe->write);
}

static enum kv_err probe_judge(void *context, const uint8_t key[CHANNEL_KEY_BYTES], struct kv_slice hello,
                               const char **why)
{
    const struct tunnel_probe *probe = context;
    (void)hello, (void)why;
    return judge_key(probe->peer, key);
}

static void probe_heard(struct env_conn *socket, struct kv_slice bytes)
{
    struct tunnel_probe *probe = container_of(socket, struct tunnel_probe, socket);
    struct kv_buf unsent = {0};
    enum kv_err err = channel_feed(probe->channel, bytes, &unsent);
    kv_buf_free(&unsent);
    if (probe->peer != NULL && channel_established(probe->channel)) probe->peer->tunnel.is_needless = true;
    if (err != KV_OK || channel_established(probe->channel)) probe->env->ops->close(probe->env, socket);
}

static void probe_start(struct peer *peer)
{
    struct worker *w = peer->p->w;
    struct tunnel_probe *probe = calloc(1, sizeof *probe);
    void *memory = probe != NULL ? malloc(channel_memory()) : NULL;
    if (memory == NULL) {
        free(probe);
        return;
    }
    uint8_t hello[HELLO_BYTES_MAX];
    struct channel_options o = link_channel(w, HELLO_TUNNEL, hello);
    o.judge = probe_judge;
    o.judge_context = probe;
    *probe =
        (struct tunnel_probe){.job.discard = probe_discard,
                              .peer = peer,
                              .env = w->env,
                              .socket = {.on_open = probe_opened, .on_bytes = probe_heard, .on_close = probe_closed},
                              .channel = channel_init(memory, &o)};
    worker_job_begin(w, &probe->job);
    peer->tunnel.probe = probe;
    peer->dials++;
    struct env_addr to = link_address(peer), from = address_dialled_from(w->config);
    w->env->ops->connect(w->env, &probe->socket, &to, &from);
}

void tunnel_free(struct peer *peer)
{
    struct tunnel_probe *probe = peer->tunnel.probe;
    peer->tunnel.probe = NULL;
    peer->tunnel.is_needless = false;
    if (probe == NULL) return;
    probe->peer = NULL;
    probe->env->ops->close(probe->env, &probe->socket);
}

void tunnel_tick(struct peer *peer, uint64_t now_ns)
{
    if (peer->tunnel.is_needless) {
        link_drop(peer, "the direct link works again");
        peer->dials--; /* the probe's address */
        link_dial(peer);
    } else if (now_ns >= peer->tunnel.probe_ns) {
        tunnel_free(peer);
        peer->tunnel.probe_ns = now_ns + KV_MS(TUNNEL_PROBE_MS) + 2 * link_dial_patience_ns(peer);
        probe_start(peer);
    }
}
