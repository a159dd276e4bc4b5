#include "client/base/op.h"
#include "client/wire/resp.h"
#include "jepsen/run.h"
#include "jepsen/clients/steps.h"
#include <stdlib.h>

/* The RESP door: one connection, as a plain Redis client has it. It goes to the next node when one
 * refuses, closes or stays silent. Outcomes are read off the reply as a user would: the text of a
 * failed write says `(applied: no)` or `(applied: maybe)`; a write without a reply is open. */
enum { REDIAL_NS = 100000000, DIAL_NS = 1000000000, REPLY_BYTES_MAX = 1 << 20 };

enum resp_state { RESP_RESTING, RESP_DIALLING, RESP_OPEN, RESP_CLOSING };
struct resp {
    struct worker *worker;
    struct env_conn conn;
    struct env_write write;
    struct kv_slice part;
    struct env_timer timer; /* redial, dial or reply, by state */
    struct kv_buf in, out;
    enum resp_state state;
    uint32_t node; /* index */
    bool is_selecting; /* no operation is sent before that is answered: it might run in `default` */
    bool is_asked, is_writing, is_ending;
    const char *lost; /* why the connection was given up */
};

static void timer_set(struct resp *s, uint64_t delay_ns)
{
    s->worker->run->env->ops->timer_start(s->worker->run->env, &s->timer, delay_ns);
}

static void give_up(struct resp *s, const char *why)
{
    struct env *env = s->worker->run->env;
    if (s->state == RESP_CLOSING || s->state == RESP_RESTING) return;
    s->state = RESP_CLOSING;
    s->lost = why;
    env->ops->close(env, &s->conn);
}

static void on_close(struct env_conn *c, enum kv_err err)
{
    struct resp *s = container_of(c, struct resp, conn);
    struct worker *w = s->worker;
    (void)err;
    s->state = RESP_RESTING;
    /* A burst must reach every node, also one that has failed before. */
    if (!w->run->options.workload->bursts) s->node = (s->node + 1) % w->run->nodes.count;
    kv_buf_clear(&s->in);
    w->run->env->ops->timer_stop(w->run->env, &s->timer);
    if (!s->is_ending) timer_set(s, REDIAL_NS);
    while (s->is_asked && !s->is_ending) {
        struct answer a = {.outcome = op_only_reads(&w->op) ? HISTORY_FAIL : HISTORY_INFO,
                           .error = s->lost != NULL ? s->lost : "connection closed by the node"};
        worker_answer(w, &a);
        s->is_asked = w->is_asking;
    }
}

static void send_out(struct resp *s)
{
    struct env *env = s->worker->run->env;
    s->is_writing = true;
    s->part = kv_buf_slice(&s->out);
    s->write.parts = &s->part;
    s->write.part_count = 1;
    timer_set(s, KV_MS(WORKER_TIMEOUT_MS));
    env->ops->write(env, &s->conn, &s->write);
}

static void on_open(struct env_conn *c, enum kv_err err)
{
    struct resp *s = container_of(c, struct resp, conn);
    if (err != KV_OK || s->state != RESP_DIALLING) return; /* on_close follows */
    s->state = RESP_OPEN;
    s->worker->run->env->ops->timer_stop(s->worker->run->env, &s->timer);
    s->is_selecting = s->worker->run->options.workload->ap != NULL;
    if (!s->is_selecting) return;
    kv_buf_clear(&s->out);
    kv_buf_append_text(&s->out, "SELECT " WORKLOAD_KEYSPACE "\r\n");
    send_out(s);
}

static bool contains(struct kv_slice text, const char *part)
{
    return memmem(text.data, text.size, part, strlen(part)) != NULL;
}

static void answer_error(struct worker *w, struct kv_slice text, struct answer *a, char words[RECORDER_ERROR_BYTES])
{
    snprintf(words, RECORDER_ERROR_BYTES, "%.*s", (int)text.size, (const char *)text.data);
    a->error = words;
    a->outcome = HISTORY_FAIL;
    if (op_only_reads(&w->op)) return;
    bool no = contains(text, "(applied: no)"), maybe = contains(text, "(applied: maybe)");
    if (!no) a->outcome = HISTORY_INFO;
    if (no == maybe)
        run_fail(w->run, "a failed write does not say whether it was applied: %.*s", (int)text.size,
                 (const char *)text.data);
}

static void answer(struct resp *s, const struct resp_value *v, struct kv_slice whole)
{
    struct worker *w = s->worker;
    struct answer a = {.outcome = HISTORY_OK};
    char words[RECORDER_ERROR_BYTES];
    s->is_asked = w->behind_count > 0;
    if (!s->is_asked) w->run->env->ops->timer_stop(w->run->env, &s->timer);
    if (v->type == RESP_ERROR) {
        answer_error(w, v->text, &a, words);
    } else if (w->op.f == HISTORY_TXN) {
        a.bytes = whole;
    } else if (w->op.f == HISTORY_READ) {
        a.is_null = v->is_null;
        a.bytes = v->text;
    } else if (w->op.f == HISTORY_CAS && v->is_null) {
        a.outcome = HISTORY_FAIL; /* SET NX of a key that is there */
    } else if (w->op.f == HISTORY_INCR) {
        a.has_result = v->type == RESP_INTEGER;
        a.result = v->number;
    }
    worker_answer(w, &a);
}

/* Steps over one reply with all its elements; `v` gets its head. */
static enum kv_err reply_next(struct kv_slice *in, struct resp_value *v)
{
    struct resp_value element;
    enum kv_err err = resp_next(in, REPLY_BYTES_MAX, v);
    for (int64_t left = err == KV_OK && v->type == RESP_ARRAY ? v->number : 0; left > 0 && err == KV_OK; left--)
        err = resp_next(in, REPLY_BYTES_MAX, &element);
    return err;
}

/* Handles the replies to the oldest open operation, or to SELECT. Returns true if those to the next may follow. */
static bool take_replies(struct resp *s)
{
    struct kv_slice in = kv_buf_slice(&s->in), last;
    struct resp_value v;
    enum kv_err err;
    uint32_t replies = 0, steps = s->is_selecting || s->worker->op.is_script ? 0 : s->worker->op.step_count;
    uint32_t wanted = steps > 1 ? steps + 2 : 1; /* All but the last acknowledge MULTI or a queued command. */
    do {
        last = in;
        err = reply_next(&in, &v);
    } while (err == KV_OK && ++replies < wanted && v.type == RESP_STATUS);
    if (err == KV_BUSY && !s->in.failed) return false;
    if (err == KV_OK && s->is_selecting) {
        s->is_selecting = false;
        s->worker->run->env->ops->timer_stop(s->worker->run->env, &s->timer);
        if (v.type != RESP_STATUS) give_up(s, "SELECT was refused");
        kv_buf_clear(&s->in);
        return false;
    }
    if (err == KV_OK && replies < wanted) {
        give_up(s, "MULTI or a queued command was refused");
        return false;
    }
    if (err != KV_OK || !s->is_asked || (in.size != 0 && s->worker->behind_count == 0)) {
        run_fail(s->worker->run, "worker %u: node %u sent what is no reply", s->worker->number, s->node + 1);
        give_up(s, "malformed reply");
        return false;
    }
    answer(s, &v, kv_slice(last.data, last.size - in.size)); /* v points into s->in */
    kv_buf_consume(&s->in, s->in.size - in.size);
    return s->in.size > 0;
}

static void on_bytes(struct env_conn *c, struct kv_slice bytes)
{
    struct resp *s = container_of(c, struct resp, conn);
    if (s->state != RESP_OPEN) return;
    kv_buf_append_slice(&s->in, bytes);
    while (take_replies(s)) continue;
}

static void timer_fire(struct env_timer *t)
{
    struct resp *s = container_of(t, struct resp, timer);
    struct run *r = s->worker->run;
    if (s->state != RESP_RESTING) {
        give_up(s, s->state == RESP_OPEN ? "no reply in time" : "no connection in time");
        return;
    }
    if (s->is_writing) { /* of the connection before */
        timer_set(s, REDIAL_NS);
        return;
    }
    struct env_addr to = nodes_resp(&r->nodes.node[s->node]);
    s->conn = (struct env_conn){.on_open = on_open, .on_bytes = on_bytes, .on_close = on_close};
    s->state = RESP_DIALLING;
    s->lost = NULL;
    timer_set(s, DIAL_NS);
    r->env->ops->connect(r->env, &s->conn, &to, &s->worker->from);
}

static void on_written(struct env_write *write, enum kv_err err)
{
    container_of(write, struct resp, write)->is_writing = false;
    (void)err; /* on_close tells */
}

static bool resp_open(struct worker *w)
{
    struct resp *s = calloc(1, sizeof *s);
    if (s == NULL) return false;
    s->worker = w;
    s->timer.fire = timer_fire;
    s->write.done = on_written;
    s->node = w->number % w->run->nodes.count;
    kv_buf_init(&s->in, 2 * REPLY_BYTES_MAX);
    kv_buf_init(&s->out, 0);
    w->state = s;
    timer_set(s, 0);
    return true;
}

static bool resp_is_ready(const struct worker *w)
{
    const struct resp *s = w->state;
    return s->state == RESP_OPEN && !s->is_writing && !s->is_selecting;
}

static void put_command(struct kv_buf *out, uint32_t count, const char *const words[])
{
    kv_buf_printf(out, "*%u\r\n", count);
    for (uint32_t i = 0; i < count; i++) kv_buf_printf(out, "$%zu\r\n%s\r\n", strlen(words[i]), words[i]);
}

static void put_steps(struct resp *s, const struct op *op)
{
    if (op->is_script) {
        struct step_script script;
        steps_script(op, &script);
        resp_put_array(&s->out, 1 + script.arg_count);
        resp_put_bulk(&s->out, kv_str("EVAL"));
        for (uint32_t i = 0; i < script.arg_count; i++) resp_put_bulk(&s->out, script.args[i]);
        return;
    }
    if (op->step_count > 1) put_command(&s->out, 1, (const char *[]){"MULTI"});
    for (uint32_t i = 0; i < op->step_count; i++) {
        struct step_command c;
        step_command(&op->steps[i], &s->worker->chooser, &c);
        resp_put_array(&s->out, 1 + c.arg_count);
        resp_put_bulk(&s->out, kv_str(kv_op_info(c.op)->name));
        for (uint32_t k = 0; k < c.arg_count; k++) resp_put_bulk(&s->out, c.args[k]);
    }
    if (op->step_count > 1) put_command(&s->out, 1, (const char *[]){"EXEC"});
}

static void resp_ask(struct worker *w)
{
    struct resp *s = w->state;
    const struct op *op = &w->op;
    char value[48], ttl[24];
    snprintf(value, sizeof value, "%lld%s", (long long)op->value, op->f == HISTORY_APPEND ? "," : "");
    snprintf(ttl, sizeof ttl, "%u", op->ttl_ms);
    kv_buf_clear(&s->out);
    switch (op->f) {
    case HISTORY_READ: put_command(&s->out, 2, (const char *[]){"GET", op->key}); break;
    case HISTORY_WRITE:
        put_command(&s->out, op->ttl_ms != 0 ? 5 : 3, (const char *[]){"SET", op->key, value, "PX", ttl});
        break;
    case HISTORY_CAS: put_command(&s->out, 4, (const char *[]){"SET", op->key, value, "NX"}); break;
    case HISTORY_ADD: put_command(&s->out, 4, (const char *[]){"SETBIT", op->key, value, "1"}); break;
    case HISTORY_INCR: put_command(&s->out, 3, (const char *[]){"INCRBY", op->key, value}); break;
    case HISTORY_APPEND: put_command(&s->out, 3, (const char *[]){"APPEND", op->key, value}); break;
    case HISTORY_TXN: put_steps(s, op); break;
    }
    for (uint32_t i = 0; i < w->behind_count; i++) put_steps(s, &w->behind[i]);
    s->is_asked = true;
    send_out(s);
}

static void resp_close(struct worker *w)
{
    struct resp *s = w->state;
    s->is_ending = true;
    w->run->env->ops->timer_stop(w->run->env, &s->timer);
    give_up(s, "the run is over");
    while (s->state != RESP_RESTING) env_uv_run_once(w->run->uv);
    kv_buf_free(&s->in);
    kv_buf_free(&s->out);
    free(s);
    w->state = NULL;
}

const struct door door_resp = {"resp", resp_open, resp_is_ready, resp_ask, resp_close};
