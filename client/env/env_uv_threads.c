/* I/O threads. Each runs an env of its own, with the same sockets and filters as the owner's loop. A relay stands for
 * one of its connections on the owner's loop: calls go to the thread as orders, and callbacks come back as events.
 * Both travel in order and in batches.
 * (1) Each half of a relay and of a thread belongs to one thread. Only `shared` and the descriptor have a lock.
 * (2) CLOSED is a relay's last event. The owner's loop answers it with FREE, its last order.
 * (3) A write's bytes are borrowed until its WRITTEN or CLOSED has been delivered.
 * (4) A connection stops reading after WINDOW_BYTES, until the owner has seen them and could turn reading off.
 * (5) A thread waits while EVENT_BYTES_MAX of its events are not taken. The owner's loop takes them unconditionally,
 *     and waits for a thread only to end it. */
#include "client/env/env_uv_impl.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    WINDOW_BYTES = 16 << 10,
    BATCH_BYTES = 32 << 10, /* of events, from which they do not wait for the end of the thread's turn */
    EVENT_BYTES_MAX = 128 << 10,
    ROUNDS_MAX = 8, /* of tasks that events wait for more; libuv polls between every two */
    CROWD_READS = 4,
    CROWD_NS = 50000000,
    LINE_BYTES = 64, /* between what different threads write */
};

enum order_kind {
    ORDER_OPEN,
    ORDER_WRITE,
    ORDER_READ_ON,
    ORDER_READ_OFF,
    ORDER_RESUME,
    ORDER_SAMPLE,
    ORDER_CLOSE,
    ORDER_FREE,
    ORDER_STOP
};
struct order {
    enum order_kind kind;
    struct relay *relay;
    const struct env_write *write; /* WRITE */
};

enum event_kind {
    EVENT_OPENED,
    EVENT_BYTES,
    EVENT_WINDOW_FULL,
    EVENT_ENDED,
    EVENT_WRITTEN,
    EVENT_SAMPLED,
    EVENT_CLOSED
};
struct event {
    enum event_kind kind;
    struct relay *relay;
    union {
        size_t size;          /* BYTES: they follow the event */
        const char *why;      /* ENDED */
        enum kv_err err;      /* OPENED, WRITTEN, CLOSED */
        uint64_t acked_bytes; /* SAMPLED */
    };
};

struct relay {
    struct { /* on the owner's loop */
        struct uv_layer layer;
        struct io_thread *thread;
        struct env_conn *conn;
        struct env_write *write; /* open, or NULL */
        uint64_t acked_bytes;
        bool is_closing, is_sampling;
        struct kv_list in_loop;
    } owner;
    struct uv_descriptor descriptor;
    struct uv_accepted options;
    char gap[LINE_BYTES];
    struct { /* on the I/O thread */
        struct io_thread *thread;
        struct env_conn conn;
        struct env_write write;
        size_t window_bytes; /* read since the last RESUME */
        bool is_paused, has_input_ended;
    } io;
};

struct io_thread {
    struct env_uv *home, *loop; /* the owner's; its own */
    struct {
        struct kv_buf orders, events; /* being collected; being delivered */
        uint32_t relay_count;
    } owner;
    char gap_before[LINE_BYTES];
    struct {
        pthread_mutex_t lock;
        pthread_cond_t taken;
        struct kv_buf orders, events;
        bool is_stopping;
    } shared;
    char gap_after[LINE_BYTES];
    struct {
        struct kv_buf orders, events; /* being carried out; being collected */
        struct env_task flush;
        uint32_t rounds, rounds_quiet; /* of `flush`: since the first of `events`; since the last */
    } io;
    char gap_last[LINE_BYTES];
};

/* --- queues --- */

static void queue_put(struct kv_buf *q, const void *data, size_t size)
{
    kv_buf_append(q, data, size);
    if (!q->failed) return;
    fprintf(stderr, "out of memory: %zu bytes for an I/O thread\n", q->size + size);
    abort(); /* as env_uv_alloc() does */
}

/* Returns whether `to` was empty. */
static bool queue_move(struct kv_buf *from, struct kv_buf *to)
{
    bool was_empty = to->size == 0;
    if (was_empty) {
        struct kv_buf spare = *to;
        *to = *from;
        *from = spare;
    } else {
        queue_put(to, kv_buf_slice(from).data, from->size);
    }
    kv_buf_clear(from);
    return was_empty;
}

/* --- on an I/O thread --- */

static void events_flush(struct io_thread *t)
{
    t->io.rounds = 0;
    if (t->io.events.size == 0) return;
    pthread_mutex_lock(&t->shared.lock);
    while (t->shared.events.size >= EVENT_BYTES_MAX && !t->shared.is_stopping)
        pthread_cond_wait(&t->shared.taken, &t->shared.lock);
    bool is_first = queue_move(&t->io.events, &t->shared.events);
    pthread_mutex_unlock(&t->shared.lock);
    if (is_first) t->home->env.ops->wake(&t->home->env);
}

/* Waking the owner costs it more than several requests do. So the sockets are polled again while that brings more. */
static void on_flush(struct env_task *task)
{
    struct io_thread *t = container_of(task, struct io_thread, io.flush);
    if (++t->io.rounds < ROUNDS_MAX && ++t->io.rounds_quiet <= 2) env_uv_post(&t->loop->env, task);
    else events_flush(t);
}

static void event_put(struct event v)
{
    struct io_thread *t = v.relay->io.thread;
    queue_put(&t->io.events, &v, sizeof v);
    t->io.rounds_quiet = 0;
    env_uv_post(&t->loop->env, &t->io.flush);
}

static void reading_update(struct relay *r)
{
    bool on = !r->io.is_paused && r->io.window_bytes < WINDOW_BYTES && !r->io.has_input_ended;
    env_uv_read(&r->io.thread->loop->env, &r->io.conn, on);
}

static void on_io_open(struct env_conn *c, enum kv_err err)
{
    event_put((struct event){.kind = EVENT_OPENED, .relay = container_of(c, struct relay, io.conn), .err = err});
}

static void on_io_bytes(struct env_conn *c, struct kv_slice bytes)
{
    struct relay *r = container_of(c, struct relay, io.conn);
    struct io_thread *t = r->io.thread;
    if (bytes.size == 0) {
        r->io.has_input_ended = true;
        event_put((struct event){.kind = EVENT_ENDED, .relay = r, .why = c->why});
        return;
    }
    event_put((struct event){.kind = EVENT_BYTES, .relay = r, .size = bytes.size});
    queue_put(&t->io.events, bytes.data, bytes.size);
    r->io.window_bytes += bytes.size;
    if (r->io.window_bytes >= WINDOW_BYTES) {
        reading_update(r);
        event_put((struct event){.kind = EVENT_WINDOW_FULL, .relay = r});
    }
    if (t->io.events.size >= BATCH_BYTES) events_flush(t);
}

static void on_io_written(struct env_write *w, enum kv_err err)
{
    event_put((struct event){.kind = EVENT_WRITTEN, .relay = container_of(w, struct relay, io.write), .err = err});
}

static void on_io_close(struct env_conn *c, enum kv_err err)
{
    event_put((struct event){.kind = EVENT_CLOSED, .relay = container_of(c, struct relay, io.conn), .err = err});
}

static void order_run(struct io_thread *t, struct order o)
{
    struct env *env = &t->loop->env;
    struct relay *r = o.relay;
    switch (o.kind) {
    case ORDER_OPEN: env_uv_adopt(t->loop, &r->io.conn, &r->descriptor, r->options); return;
    case ORDER_WRITE:
        if (r->io.conn.impl == NULL) return; /* CLOSED is on its way, and the bytes may be gone */
        r->io.write = (struct env_write){.done = on_io_written,
                                         .parts = o.write->parts,
                                         .part_count = o.write->part_count,
                                         .is_last = o.write->is_last};
        env_uv_write(env, &r->io.conn, &r->io.write);
        return;
    case ORDER_READ_ON:
    case ORDER_READ_OFF:
        r->io.is_paused = o.kind == ORDER_READ_OFF;
        reading_update(r);
        return;
    case ORDER_RESUME:
        r->io.window_bytes = 0;
        reading_update(r);
        return;
    case ORDER_SAMPLE:
        if (r->io.conn.impl == NULL) return;
        event_put(
            (struct event){.kind = EVENT_SAMPLED, .relay = r, .acked_bytes = env_uv_acked_bytes(env, &r->io.conn)});
        return;
    case ORDER_CLOSE: env_uv_close(env, &r->io.conn); return;
    case ORDER_FREE:
        assert(r->io.conn.impl == NULL);
        free(r);
        return;
    case ORDER_STOP: env_uv_stop(t->loop); return;
    }
}

static void on_orders(struct env *env)
{
    struct io_thread *t = env->owner;
    pthread_mutex_lock(&t->shared.lock);
    queue_move(&t->shared.orders, &t->io.orders);
    pthread_mutex_unlock(&t->shared.lock);
    struct kv_slice orders = kv_buf_slice(&t->io.orders);
    for (size_t at = 0; at < orders.size; at += sizeof(struct order)) {
        struct order o;
        memcpy(&o, orders.data + at, sizeof o);
        order_run(t, o);
    }
    kv_buf_clear(&t->io.orders);
}

/* --- on the owner's loop: calls --- */

static void order_put(struct io_thread *t, struct order o)
{
    queue_put(&t->owner.orders, &o, sizeof o);
    t->home->has_orders = true;
}

static void relay_order(struct relay *r, enum order_kind kind)
{
    if (!r->owner.is_closing) order_put(r->owner.thread, (struct order){kind, r, r->owner.write});
}

void env_uv_threads_flush(struct env_uv *e)
{
    e->has_orders = false;
    for (struct io_thread *t = e->io_threads; t < e->io_threads + e->io_thread_count; t++) {
        if (t->owner.orders.size == 0) continue;
        pthread_mutex_lock(&t->shared.lock);
        bool is_first = queue_move(&t->owner.orders, &t->shared.orders);
        pthread_mutex_unlock(&t->shared.lock);
        if (is_first) t->loop->env.ops->wake(&t->loop->env);
    }
}

static void relay_write(struct uv_layer *l, struct env_write *w)
{
    struct relay *r = container_of(l, struct relay, owner.layer);
    assert(r->owner.write == NULL);
    r->owner.write = w;
    relay_order(r, ORDER_WRITE);
}

static void relay_read(struct uv_layer *l, bool on)
{
    relay_order(container_of(l, struct relay, owner.layer), on ? ORDER_READ_ON : ORDER_READ_OFF);
}

static void relay_close(struct uv_layer *l)
{
    struct relay *r = container_of(l, struct relay, owner.layer);
    relay_order(r, ORDER_CLOSE);
    r->owner.is_closing = true;
}

static uint64_t relay_acked_bytes(struct uv_layer *l)
{
    struct relay *r = container_of(l, struct relay, owner.layer);
    if (!r->owner.is_sampling) relay_order(r, ORDER_SAMPLE);
    r->owner.is_sampling = true;
    return r->owner.is_closing ? 0 : r->owner.acked_bytes;
}

void env_uv_threads_take(struct env_uv *e, struct env_conn *c, int fd, struct uv_accepted options)
{
    static const struct uv_layer_ops ops = {
        .write = relay_write, .read = relay_read, .close = relay_close, .acked_bytes = relay_acked_bytes};
    struct io_thread *t = e->io_threads;
    for (uint32_t i = 1; i < e->io_thread_count; i++)
        if (e->io_threads[i].owner.relay_count < t->owner.relay_count) t = &e->io_threads[i];
    struct relay *r = env_uv_alloc(sizeof *r);
    r->descriptor = (struct uv_descriptor){.lock = PTHREAD_MUTEX_INITIALIZER, .fd = fd};
    r->options = options;
    r->io.conn =
        (struct env_conn){.on_open = on_io_open, .on_bytes = on_io_bytes, .on_close = on_io_close, .filter = c->filter};
    r->owner.layer = (struct uv_layer){.ops = &ops, .descriptor = &r->descriptor};
    r->owner.thread = r->io.thread = t;
    r->owner.conn = c;
    c->impl = &r->owner.layer;
    kv_list_append(&e->relays, &r->owner.in_loop);
    t->owner.relay_count++;
    relay_order(r, ORDER_OPEN);
}

void env_uv_threads_close(struct env_uv *e)
{
    kv_list_each(at, &e->relays) relay_close(&container_of(at, struct relay, owner.in_loop)->owner.layer);
}

/* --- on the owner's loop: callbacks --- */

static void write_finish(struct relay *r, enum kv_err err)
{
    struct env_write *w = r->owner.write;
    r->owner.write = NULL;
    w->done(w, err);
}

static void relay_detach(struct relay *r)
{
    r->owner.conn->impl = NULL;
    r->owner.thread->owner.relay_count--;
    kv_list_remove(&r->owner.in_loop);
}

static void relay_closed(struct relay *r, enum kv_err err)
{
    struct env_conn *c = r->owner.conn;
    r->owner.is_closing = true;
    if (r->owner.write != NULL) write_finish(r, KV_CLOSED);
    assert(r->owner.write == NULL); /* done() may not write again after an error */
    relay_detach(r);
    order_put(r->owner.thread, (struct order){.kind = ORDER_FREE, .relay = r});
    c->on_close(c, err);
}

static void event_deliver(struct event v, const uint8_t *bytes)
{
    struct relay *r = v.relay;
    struct env_conn *c = r->owner.conn;
    switch (v.kind) {
    case EVENT_OPENED:
        if (!r->owner.is_closing) c->on_open(c, v.err);
        return;
    case EVENT_BYTES:
        if (!r->owner.is_closing) c->on_bytes(c, kv_slice(bytes, v.size));
        return;
    case EVENT_WINDOW_FULL: relay_order(r, ORDER_RESUME); return;
    case EVENT_ENDED:
        c->why = v.why;
        if (!r->owner.is_closing) c->on_bytes(c, kv_slice(NULL, 0));
        return;
    case EVENT_WRITTEN: write_finish(r, v.err); return;
    case EVENT_SAMPLED:
        r->owner.acked_bytes = v.acked_bytes;
        r->owner.is_sampling = false;
        return;
    case EVENT_CLOSED: relay_closed(r, v.err); return;
    }
}

/* Returns how many reads it has delivered. */
static uint32_t thread_deliver(struct io_thread *t)
{
    uint32_t reads = 0;
    pthread_mutex_lock(&t->shared.lock);
    queue_move(&t->shared.events, &t->owner.events);
    pthread_cond_signal(&t->shared.taken);
    pthread_mutex_unlock(&t->shared.lock);
    struct kv_slice events = kv_buf_slice(&t->owner.events);
    for (size_t at = 0; at < events.size;) {
        struct event v;
        memcpy(&v, events.data + at, sizeof v);
        at += sizeof v;
        /* What the callbacks so far have asked for must not wait behind commands, which may take long. */
        if (v.kind == EVENT_BYTES && t->home->has_orders) env_uv_threads_flush(t->home);
        event_deliver(v, events.data + at);
        if (v.kind != EVENT_BYTES) continue;
        at += v.size;
        reads++;
    }
    kv_buf_clear(&t->owner.events);
    return reads;
}

void env_uv_threads_deliver(struct env_uv *e)
{
    uint32_t reads = 0;
    for (uint32_t i = 0; i < e->io_thread_count; i++) reads += thread_deliver(&e->io_threads[i]);
    /* Lingering is for few clients. Many gain more from larger batches. */
    if (reads >= CROWD_READS) e->crowded_ns = uv_hrtime() + CROWD_NS;
}

void env_uv_threads_linger(struct env_uv *e)
{
    for (uint32_t i = 0; i < e->io_thread_count; i++) env_uv_linger(e->io_threads[i].loop, e->linger_ns);
}

/* --- life --- */

static bool thread_start(struct env_uv *e, struct io_thread *t)
{
    *t = (struct io_thread){.home = e,
                            .shared = {.lock = PTHREAD_MUTEX_INITIALIZER, .taken = PTHREAD_COND_INITIALIZER},
                            .io.flush.run = on_flush};
    if (env_uv_create(&t->loop) != KV_OK) return false;
    t->loop->env.owner = t;
    t->loop->env.on_wake = on_orders;
    env_uv_linger(t->loop, e->linger_ns);
    bool has_started = env_uv_spawn(t->loop) == KV_OK;
    if (has_started) (void)pthread_setname_np(t->loop->thread, "kvd-io");
    else env_uv_destroy(t->loop);
    return has_started;
}

uint32_t env_uv_start_threads(struct env_uv *e, uint32_t count)
{
    assert(e->io_threads == NULL);
    if (count > 0) e->io_threads = env_uv_alloc(count * sizeof *e->io_threads);
    while (e->io_thread_count < count && thread_start(e, &e->io_threads[e->io_thread_count])) e->io_thread_count++;
    return e->io_thread_count;
}

/* It carries out all earlier orders first, so a write that its socket takes at once is not lost. */
static void thread_stop(struct io_thread *t)
{
    pthread_mutex_lock(&t->shared.lock);
    t->shared.is_stopping = true;
    pthread_cond_signal(&t->shared.taken);
    pthread_mutex_unlock(&t->shared.lock);
    order_put(t, (struct order){.kind = ORDER_STOP});
    env_uv_threads_flush(t->home);
    env_uv_join(t->loop);
    env_uv_abandon(t->loop);
    env_uv_destroy(t->loop);
    struct kv_buf *queues[] = {&t->owner.orders,  &t->owner.events, &t->shared.orders,
                               &t->shared.events, &t->io.orders,    &t->io.events};
    for (size_t i = 0; i < sizeof queues / sizeof queues[0]; i++) kv_buf_free(queues[i]);
}

void env_uv_threads_stop(struct env_uv *e)
{
    for (uint32_t i = 0; i < e->io_thread_count; i++) thread_stop(&e->io_threads[i]);
    kv_list_each(at, &e->relays)
    {
        struct relay *r = container_of(at, struct relay, owner.in_loop);
        relay_detach(r);
        free(r);
    }
    free(e->io_threads);
    e->io_threads = NULL;
    e->io_thread_count = 0;
}
