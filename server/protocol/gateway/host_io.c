#include <assert.h>

#include "server/protocol/gateway/host_impl.h"

/* Output leaves in steps of WRITE_BYTES_MAX: a peer that takes one now and then is slow, not stuck.
 * TLS holds a copy of the step under way, so its steps are smaller. */
enum { WRITE_BYTES_MAX = 1 << 20, WRITE_TLS_BYTES_MAX = 256 << 10, STALL_MS = 100, STALL_TIGHT_MS = 1000 };

/* ---- input ---- */

/* Many Redis clients send a whole pipeline before they read a reply. If we waited for them to read while they wait for
 * us, both would be stuck. So while output is stalled, up to limit.output of commands are buffered.
 * When memory is short, a client that only reads slowly gets longer to show that. */
static bool reads_ahead(const struct conn *c)
{
    const struct worker *w = c->h->w;
    if (c->gate.is_parked && c->in.size < WRITE_BYTES_MAX) return true;
    return c->writing && c->gate.ops->ordered && !c->gate.is_stranger && c->in.size < w->config->output_max &&
           env_now_ns(w->env) - c->progress_ns > KV_MS(budget_slack(&w->budget) > 0 ? STALL_MS : STALL_TIGHT_MS);
}

static void set_reading(struct conn *c, bool want)
{
    if (want == c->reading || !c->open) return;
    c->reading = want;
    c->h->w->env->ops->read(c->h->w->env, &c->socket, want);
}

void host_io_update_reading(struct conn *c)
{
    bool has_room = (!c->blocked || reads_ahead(c)) && !kv_list_is_linked(&c->in_uploads);
    set_reading(c, has_room && !c->gate.closing && !c->has_input_ended && !conn_is_leaving(c));
}

void host_io_stop_reading(struct conn *c)
{
    set_reading(c, false);
}

/* Feeds the gate; what it leaves waits in `in`. */
static void conn_feed(struct conn *c, struct kv_slice bytes)
{
    if (c->dead || c->gate.closing) return;
    if (bytes.size == 0) worker_clock_forget(c->h->w);
    bool buffered = c->in.size > 0;
    size_t new_bytes = bytes.size;
    uint64_t commands = c->gate.commands;
    if (buffered) {
        kv_buf_append_slice(&c->in, bytes);
        bytes = kv_buf_slice(&c->in);
    }
    host_budget_share(c);
    size_t consumed = 0;
    bool held = c->blocked; /* the gate may keep whole commands itself */
    enum kv_err err = bytes.size == 0 && !held ? KV_OK : c->gate.ops->feed(&c->gate, bytes, &consumed);
    assert(consumed <= bytes.size);
    if (buffered) kv_buf_consume(&c->in, consumed);
    else if (consumed < bytes.size) kv_buf_append(&c->in, bytes.data + consumed, bytes.size - consumed);
    if (c->in.size == 0) kv_buf_shrink(&c->in, 0);
    c->blocked = err == KV_BUSY;
    if (err != KV_OK && err != KV_BUSY) c->gate.closing = true;
    if (c->in.failed) c->gate.closing = true;
    conn_set_dirty(c);
    host_budget_pace(c, new_bytes, c->gate.commands != commands && !c->blocked);
    host_io_update_reading(c);
}

static void input_ended(struct conn *c)
{
    if (c->socket.why == NULL) {
        c->has_input_ended = true;
        host_note_departure(c);
    } else if (!c->gate.closing) {
        JOURNAL(c->h->w->journal, client, WARN, "tls-refused", "peer=%s:%u why=\"%s\"", c->gate.peer.host,
                c->gate.peer.port, c->socket.why);
        c->gate.closing = true;
    }
    host_io_stop_reading(c);
    conn_set_dirty(c);
}

void host_io_on_bytes(struct env_conn *s, struct kv_slice bytes)
{
    struct conn *c = container_of(s, struct conn, socket);
    struct worker *w = c->h->w;
    if (bytes.size == 0) {
        input_ended(c);
        return;
    }
    if (conn_is_leaving(c)) return; /* an I/O thread had read it; the last reply may be on its way */
    if (!c->gate.is_node) c->h->input_bytes += bytes.size;
    if (c->blocked) c->heard_ns = env_now_ns(w->env);
    worker_clock_forget(w);
    host_note_input(c);
    conn_feed(c, bytes);
    w->host_events->took(w, bytes.size);
}

/* ---- output ---- */

static void write_done(struct env_write *write, enum kv_err err);

static void write_next(struct conn *c)
{
    assert(!c->writing && (c->sent < c->sending.size || c->owes_alert));
    size_t rest = c->sending.size - c->sent, step = c->socket.filter != NULL ? WRITE_TLS_BYTES_MAX : WRITE_BYTES_MAX;
    c->part =
        rest == 0 ? kv_slice(NULL, 0) : kv_slice(kv_buf_slice(&c->sending).data + c->sent, rest < step ? rest : step);
    c->write = (struct env_write){
        .done = write_done, .parts = &c->part, .part_count = 1, .is_last = c->is_sending_last && rest <= step};
    if (c->write.is_last) c->owes_alert = false;
    c->writing = true;
    c->written_bytes += c->part.size;
    if (!c->gate.is_node) c->h->output_bytes += c->part.size;
    c->progress_ns = env_now_ns(c->h->w->env);
    c->h->w->env->ops->write(c->h->w->env, &c->socket, &c->write);
}

static void write_done(struct env_write *write, enum kv_err err)
{
    struct conn *c = container_of(write, struct conn, write);
    assert(c->writing);
    c->writing = false;
    c->sent += c->part.size;
    assert(c->sent <= c->sending.size);
    if (err == KV_OK && c->open && c->sent < c->sending.size) {
        write_next(c);
        return;
    }
    kv_buf_clear(&c->sending);
    host_budget_trim(c);
    /* Without any of these a turn would find nothing to do. */
    bool more = c->out.size > 0 || c->blocked || c->gate.closing || conn_is_leaving(c);
    if (err != KV_OK) host_conn_close(c);
    else if (!c->dead && more) host_touch(&c->gate);
}

/* The connection counts as writing meanwhile, so later output collects in `out`. */
static void hold_back(struct conn *c)
{
    c->sending_barrier = c->out_barrier;
    if (c->out.size == 0 && c->gate.pending == 0) c->out_barrier = (struct changes_barrier){};
    c->writing = true;
    c->progress_ns = env_now_ns(c->h->w->env);
    kv_list_append(&c->h->held, &c->in_held);
}

static void write_begin(struct conn *c, bool is_finished)
{
    assert(!c->writing && c->sending.size == 0);
    if (c->gate.shared_bytes > 0) {
        host_shared_take(c, &c->sending);
    } else if (c->out.size > 0) {
        struct kv_buf swap = c->sending;
        c->sending = c->out;
        c->out = swap;
    }
    c->sent = 0;
    c->is_sending_last = is_finished && c->out.size == 0 && !c->out.failed && !c->sending.failed;
    if (c->sending.size > 0 && c->out_barrier.number != 0) hold_back(c);
    else if (c->sending.size > 0 || (c->is_sending_last && c->owes_alert)) write_next(c);
}

/* It runs after all connections have been flushed, so the invalidations are written first. */
void host_io_release(struct host *h)
{
    kv_list_each(at, &h->held)
    {
        struct conn *c = container_of(at, struct conn, in_held);
        if (!changes_have_passed(h->w, c->sending_barrier)) continue;
        kv_list_remove(at);
        c->writing = false;
        write_next(c);
    }
}

size_t host_io_unsent_bytes(const struct conn *c)
{
    assert(!c->writing || c->sent <= c->sending.size);
    return c->out.size + c->gate.shared_bytes + (c->writing ? c->sending.size - c->sent : 0);
}

/* ---- the end of a turn ---- */

void host_io_flush(struct conn *c)
{
    assert(c->open && !c->dead);
    /* A node's pending requests may be waiting for the Raft messages behind them on this connection. */
    bool node_has_room = c->gate.is_node && c->out.size == 0;
    if (c->blocked && (c->gate.pending == 0 || c->in.size > 0 || node_has_room)) conn_feed(c, kv_slice(NULL, 0));
    if (c->has_input_ended && c->gate.ops->input_ended(&c->gate) && !c->blocked) c->gate.closing = true;
    if (c->gate.ops->seal != NULL) c->gate.ops->seal(&c->gate);
    bool is_finished = (c->gate.closing || (conn_is_leaving(c) && !c->blocked)) && c->gate.pending == 0;
    if (!c->writing && !host_withholds_replies(c)) write_begin(c, is_finished);
    if (c->departure == DEPARTURE_DOUBTED) host_watch_departure(c);
    host_budget_trim(c);
    if (c->out.failed || c->sending.failed || (is_finished && !c->writing && c->out.size == 0)) host_conn_close(c);
}
