/* The layer that runs a connection's filter (filter.h), on the loop of its socket.
 * (1) At most one write to the socket is open. It holds the filter's own messages, and perhaps all of the owner's
 *     write.
 * (2) A write of the owner that is not in `sealed` begins as soon as the open one is done.
 * (3) After the end of input the filter sees no more bytes. */
#include "client/env/env_uv_impl.h"

#include <assert.h>
#include <stdlib.h>

#include "client/env/filter.h"

enum {
    SPARE_BYTES = 2 << 10,         /* that `sealed` keeps between writes */
    PENDING_BYTES_MAX = 256 << 10, /* of its own messages, for a peer that provokes them and does not read */
};

struct uv_filter {
    struct uv_layer layer;
    struct env_uv *e;
    struct env_filter *filter;
    struct env_conn *owner;
    struct env_conn socket;
    struct env_write *write; /* the owner's open one, or NULL */
    struct env_write socket_write;
    struct kv_slice part;
    struct kv_buf sealed;
    uint64_t plain_bytes, sealed_bytes; /* written so far */
    bool is_writing, is_write_sealed;
    bool is_established, has_input_ended, is_closing;
    struct kv_list in_loop;
};

static void filter_close(struct uv_layer *l)
{
    struct uv_filter *f = container_of(l, struct uv_filter, layer);
    f->is_closing = true;
    env_uv_close(&f->e->env, &f->socket);
}

static void on_socket_written(struct env_write *socket_write, enum kv_err err);

static void write_begin(struct uv_filter *f)
{
    if (f->is_writing || f->is_closing) return;
    const struct env_write *w = f->write;
    for (uint32_t i = 0; w != NULL && i < w->part_count; i++) {
        f->filter->ops->seal(f->filter, w->parts[i], false, &f->sealed);
        f->plain_bytes += w->parts[i].size;
    }
    if (w == NULL || w->is_last) f->filter->ops->seal(f->filter, kv_slice(NULL, 0), w != NULL, &f->sealed);
    if (f->sealed.failed) {
        filter_close(&f->layer);
        return;
    }
    f->is_writing = true;
    f->is_write_sealed = w != NULL;
    f->sealed_bytes += f->sealed.size;
    f->part = kv_buf_slice(&f->sealed);
    f->socket_write = (struct env_write){.done = on_socket_written, .parts = &f->part, .part_count = 1};
    env_uv_write(&f->e->env, &f->socket, &f->socket_write);
}

static void write_finish(struct uv_filter *f, enum kv_err err)
{
    struct env_write *w = f->write;
    f->write = NULL;
    f->is_write_sealed = false;
    w->done(w, err);
}

static void on_socket_written(struct env_write *socket_write, enum kv_err err)
{
    struct uv_filter *f = container_of(socket_write, struct uv_filter, socket_write);
    assert(f->is_writing);
    f->is_writing = false;
    if (err != KV_OK) f->is_closing = true; /* as the socket is */
    kv_buf_clear(&f->sealed);
    if (f->is_write_sealed) write_finish(f, err);
    if (f->write != NULL || f->filter->ops->pending_bytes(f->filter) > 0) write_begin(f);
    if (!f->is_writing) kv_buf_shrink(&f->sealed, SPARE_BYTES);
}

static void filter_write(struct uv_layer *l, struct env_write *w)
{
    struct uv_filter *f = container_of(l, struct uv_filter, layer);
    assert(f->write == NULL);
    f->write = w;
    write_begin(f);
}

static void on_socket_bytes(struct env_conn *socket, struct kv_slice bytes)
{
    struct uv_filter *f = container_of(socket, struct uv_filter, socket);
    struct kv_buf *plain = &f->e->plain;
    const char *why = NULL;
    if (f->has_input_ended) return;
    enum kv_err err = bytes.size == 0 ? KV_CLOSED : f->filter->ops->open(f->filter, bytes, plain, &why);
    f->has_input_ended = err != KV_OK;
    if (f->has_input_ended) env_uv_read(&f->e->env, socket, false);
    size_t pending_bytes = f->filter->ops->pending_bytes(f->filter);
    if (pending_bytes > PENDING_BYTES_MAX) filter_close(&f->layer);
    else if (pending_bytes > 0) write_begin(f);
    if (!f->is_established && !f->is_closing && f->filter->ops->is_established(f->filter)) {
        f->is_established = true;
        f->owner->on_open(f->owner, KV_OK);
    }
    if (plain->size > 0 && !f->is_closing) f->owner->on_bytes(f->owner, kv_buf_slice(plain));
    kv_buf_clear(plain);
    if (!f->has_input_ended || f->is_closing) return;
    f->owner->why = err == KV_CLOSED ? NULL : why;
    f->owner->on_bytes(f->owner, kv_slice(NULL, 0));
}

static void filter_read(struct uv_layer *l, bool on)
{
    struct uv_filter *f = container_of(l, struct uv_filter, layer);
    if (!f->has_input_ended) env_uv_read(&f->e->env, &f->socket, on);
}

/* Each byte that is not acknowledged counts as a plain one. So the result is a little low until all are. */
static uint64_t filter_acked_bytes(struct uv_layer *l)
{
    struct uv_filter *f = container_of(l, struct uv_filter, layer);
    uint64_t waiting = f->sealed_bytes - env_uv_acked_bytes(&f->e->env, &f->socket);
    return waiting < f->plain_bytes ? f->plain_bytes - waiting : 0;
}

static void filter_free(struct uv_filter *f)
{
    f->owner->impl = NULL;
    kv_list_remove(&f->in_loop);
    kv_buf_free(&f->sealed);
    free(f);
}

static void on_socket_closed(struct env_conn *socket, enum kv_err err)
{
    struct uv_filter *f = container_of(socket, struct uv_filter, socket);
    struct env_conn *owner = f->owner;
    assert(!f->is_writing);
    f->is_closing = true;
    if (f->write != NULL) write_finish(f, KV_CLOSED);
    assert(f->write == NULL); /* done() may not write again after an error */
    filter_free(f);
    owner->on_close(owner, err);
}

struct env_conn *env_uv_filter_insert(struct env_uv *e, struct env_conn *c, struct uv_descriptor *descriptor)
{
    static const struct uv_layer_ops ops = {
        .write = filter_write, .read = filter_read, .close = filter_close, .acked_bytes = filter_acked_bytes};
    struct uv_filter *f = env_uv_alloc(sizeof *f);
    f->layer = (struct uv_layer){.ops = &ops, .descriptor = descriptor};
    f->e = e;
    f->filter = c->filter;
    f->owner = c;
    f->socket = (struct env_conn){.on_bytes = on_socket_bytes, .on_close = on_socket_closed};
    kv_list_append(&e->filters, &f->in_loop);
    c->impl = &f->layer;
    return &f->socket;
}

void env_uv_filters_abandon(struct env_uv *e)
{
    kv_list_each(at, &e->filters) filter_free(container_of(at, struct uv_filter, in_loop));
}
