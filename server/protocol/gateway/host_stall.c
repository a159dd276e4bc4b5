#include "server/protocol/gateway/host_impl.h"

/* Tells a peer that reads slowly from one that does not read.
 *
 * A finished write is too rare a sign: the kernel takes more only when a third of its send buffer, up to megabytes, is
 * free. Acknowledged bytes are a finer one. They still come in steps, because the peer's kernel opens its window only
 * after a large part of its buffer was read. So the peer of a stream gets time to read each step. */
enum { QUIET_MS = 100, STREAM_BYTES_PER_SECOND_MIN = 8 << 10 };

void host_stream(struct gate *g)
{
    struct conn *c = conn_of(g);
    struct env *env = c->h->w->env;
    c->is_stream = true;
    if (c->open && env->ops->limit_unsent != NULL) env->ops->limit_unsent(env, &c->socket);
}

void host_excuse_reply(struct gate *g, size_t bytes)
{
    struct conn *c = conn_of(g);
    if (bytes > c->excused_bytes) c->excused_bytes = bytes;
}

static uint64_t later(uint64_t a_ns, uint64_t b_ns)
{
    return a_ns > b_ns ? a_ns : b_ns;
}

static void acked_sample(struct conn *c, uint64_t now_ns)
{
    struct worker *w = c->h->w;
    uint64_t acked = w->env->ops->acked_bytes != NULL ? w->env->ops->acked_bytes(w->env, &c->socket) : 0;
    if (acked <= c->acked_bytes) return;
    uint64_t grace_ms = c->is_stream ? (acked - c->acked_bytes) / (STREAM_BYTES_PER_SECOND_MIN / 1000) : 0;
    uint64_t grace_ms_max = w->config->output_seconds / KV_MS(1);
    if (c->taking_ns > now_ns) grace_ms += (c->taking_ns - now_ns) / KV_MS(1);
    c->taking_ns = now_ns + KV_MS(grace_ms < grace_ms_max ? grace_ms : grace_ms_max);
    c->acked_bytes = acked;
}

uint64_t host_stalled_ns(struct gate *g)
{
    struct conn *c = conn_of(g);
    if (!c->writing || !c->open) return 0;
    uint64_t now_ns = env_now_ns(c->h->w->env);
    if (now_ns - c->progress_ns > KV_MS(QUIET_MS)) acked_sample(c, now_ns);
    uint64_t active_ns = later(later(c->progress_ns, c->taking_ns), g->ops->ordered ? c->heard_ns : 0);
    return now_ns > active_ns ? now_ns - active_ns : 0;
}
