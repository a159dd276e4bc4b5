#include "server/protocol/native/splice.h"

#include <stdlib.h>

#include "server/core/address.h"
#include "server/protocol/gateway/host.h"

enum { WAITING_BYTES_MAX = 1 << 20 };

struct splice {
    struct worker_job job; /* until its socket is closed */
    struct env *env;
    struct gate *gate; /* NULL: it has closed */
    struct splice **slot;
    struct env_conn socket;
    struct env_write write;
    struct kv_slice part;
    struct kv_buf out, sending;
    bool is_open, is_writing;
};

static void discard(struct worker_job *job)
{
    struct splice *s = container_of(job, struct splice, job);
    kv_buf_free(&s->out);
    kv_buf_free(&s->sending);
    free(s);
}

static void on_close(struct env_conn *socket, enum kv_err err)
{
    struct splice *s = container_of(socket, struct splice, socket);
    (void)err;
    if (s->gate != NULL) { /* its last bytes may be a refusal, which says why */
        *s->slot = NULL;
        s->gate->closing = true;
        host_touch(s->gate);
    }
    worker_job_end(&s->job);
    discard(&s->job);
}

static void written(struct env_write *write, enum kv_err err);

static void flush(struct splice *s)
{
    if (!s->is_open || s->is_writing || s->out.size == 0) return;
    struct kv_buf empty = s->sending;
    s->sending = s->out;
    s->out = empty;
    s->part = kv_buf_slice(&s->sending);
    s->write = (struct env_write){.done = written, .parts = &s->part, .part_count = 1};
    s->is_writing = true;
    s->env->ops->write(s->env, &s->socket, &s->write);
    if (s->gate != NULL && s->sending.size >= WAITING_BYTES_MAX) host_touch(s->gate); /* it is fed again */
}

static void written(struct env_write *write, enum kv_err err)
{
    struct splice *s = container_of(write, struct splice, write);
    s->is_writing = false;
    kv_buf_clear(&s->sending);
    if (err == KV_OK) flush(s);
    else s->env->ops->close(s->env, &s->socket);
}

static void on_open(struct env_conn *socket, enum kv_err err)
{
    struct splice *s = container_of(socket, struct splice, socket);
    s->is_open = err == KV_OK;
    flush(s);
}

static void on_bytes(struct env_conn *socket, struct kv_slice bytes)
{
    struct splice *s = container_of(socket, struct splice, socket);
    if (s->gate == NULL) return;
    kv_buf_append_slice(s->gate->out, bytes);
    host_touch(s->gate);
    splice_tick(s);
}

bool splice_open(struct gate *g, const struct env_addr *to, struct splice **slot)
{
    struct worker *w = host_worker(g);
    struct splice *s = malloc(sizeof *s);
    if (s == NULL) return false;
    *s = (struct splice){.job.discard = discard,
                         .env = w->env,
                         .gate = g,
                         .slot = slot,
                         .socket = {.on_open = on_open, .on_bytes = on_bytes, .on_close = on_close}};
    worker_job_begin(w, &s->job);
    *slot = s;
    struct env_addr from = address_dialled_from(w->config);
    w->env->ops->connect(w->env, &s->socket, to, &from);
    return true;
}

enum kv_err splice_feed(struct splice *s, struct kv_slice in, size_t *consumed)
{
    *consumed = 0;
    if (s->out.size >= WAITING_BYTES_MAX) return KV_BUSY;
    kv_buf_append_slice(&s->out, in);
    if (s->out.failed) return KV_NO_MEMORY;
    *consumed = in.size;
    flush(s);
    return KV_OK;
}

void splice_tick(struct splice *s)
{
    uint64_t most = gate_output_pause_bytes(s->gate);
    s->env->ops->read(s->env, &s->socket, s->gate->out->size < (most < WAITING_BYTES_MAX ? most : WAITING_BYTES_MAX));
}

void splice_close(struct splice *s)
{
    s->gate = NULL;
    s->env->ops->close(s->env, &s->socket);
}
