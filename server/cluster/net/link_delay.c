#include "server/cluster/net/link_delay.h"

#include "server/cluster/net/fault.h"
#include "server/cluster/net/peer_impl.h"

enum { QUEUE_BYTES_MAX = 2 * PEER_BACKLOG_MAX };

struct chunk_header {
    uint64_t queued_ns;
    size_t size;
};

/* The handshake is never delayed, so that even the longest delay can be cleared over a new connection. */
static uint64_t delay_ns_of(const struct peer *peer)
{
    return peer->state == LINK_UP ? fault_delay_ns(peer->p, peer->node.id) : 0;
}

static bool is_idle(const struct kv_buf *queue)
{
    return queue->size == 0 && !queue->failed;
}

static void take_due(const struct peer *peer, struct kv_buf *queue, struct kv_buf *out)
{
    uint64_t now_ns = env_now_ns(peer->p->w->env), delay_ns = delay_ns_of(peer);
    while (queue->size > 0 && !queue->failed) {
        const uint8_t *front = kv_buf_slice(queue).data;
        struct chunk_header header;
        memcpy(&header, front, sizeof header);
        if (now_ns - header.queued_ns < delay_ns) return;
        kv_buf_append(out, front + sizeof header, header.size);
        kv_buf_consume(queue, sizeof header + header.size);
    }
}

/* Fires every millisecond while anything is queued. */
static void release(struct env_timer *timer)
{
    struct peer *peer = container_of(timer, struct peer, delay.timer);
    struct link_delay *d = &peer->delay;
    struct env *env = peer->p->w->env;
    struct kv_buf due = {0};
    take_due(peer, &d->inbound, &due);
    if (due.failed || d->inbound.failed || d->outbound.failed)
        link_drop(peer, "the injected delay holds too many bytes");
    else if (due.size > 0) link_receive(peer, kv_buf_slice(&due));
    kv_buf_free(&due);
    link_write(peer);
    if (is_idle(&d->inbound) && is_idle(&d->outbound)) link_delay_reset(peer);
    else env->ops->timer_start(env, timer, KV_MS(1));
}

static void enqueue(struct peer *peer, struct kv_buf *queue, struct kv_slice bytes)
{
    struct env *env = peer->p->w->env;
    struct chunk_header header = {.queued_ns = env_now_ns(env), .size = bytes.size};
    queue->size_max = QUEUE_BYTES_MAX;
    kv_buf_append(queue, &header, sizeof header);
    kv_buf_append_slice(queue, bytes);
    if (peer->delay.timer.fire != NULL) return;
    peer->delay.timer.fire = release;
    env->ops->timer_start(env, &peer->delay.timer, KV_MS(1));
}

void link_delay_outbound(struct peer *peer, bool can_write)
{
    struct kv_buf *queue = &peer->delay.outbound;
    if (is_idle(queue) && delay_ns_of(peer) == 0) return;
    if (peer->out.size > 0) enqueue(peer, queue, kv_buf_slice(&peer->out));
    kv_buf_clear(&peer->out);
    if (can_write) take_due(peer, queue, &peer->out);
}

bool link_delay_inbound(struct peer *peer, struct kv_slice bytes)
{
    if (is_idle(&peer->delay.inbound) && delay_ns_of(peer) == 0) return false;
    enqueue(peer, &peer->delay.inbound, bytes);
    return true;
}

void link_delay_reset(struct peer *peer)
{
    if (peer->delay.timer.fire == NULL) return;
    struct env *env = peer->p->w->env;
    env->ops->timer_stop(env, &peer->delay.timer);
    kv_buf_free(&peer->delay.outbound);
    kv_buf_free(&peer->delay.inbound);
    peer->delay = (struct link_delay){0};
}
