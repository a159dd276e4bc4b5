#include "server/protocol/resp/gate_resp_blocking.h"

#include <stdlib.h>

#include "client/base/hash.h"
#include "server/cluster/keyspaces.h"
#include "server/commands/collection/stream_group.h"
#include "server/commands/exec.h"
#include "server/protocol/gateway/blocking.h"
#include "server/protocol/gateway/blocking_probe.h"
#include "server/protocol/gateway/host.h"
#include "server/protocol/resp/gate_resp_rights.h"
#include "server/protocol/resp/pop_batch.h"

/* Every attempt is an ordinary request, with the client's rights and an idempotency key of its own. Only the
 * first counts against rate limits. A timeout never interrupts one, so an element that was popped is always sent.
 *
 * An attempt that an outage kept from running is made again later. A pop whose outcome is unknown is in doubt: it is
 * sent again under the same idempotency key, whatever the timeout, until its dedup record or its first execution gives
 * the reply. Only when that record may be gone does the client get UNCERTAIN. */
enum { KEYS_MAX = 1024, RECEIPT_POLL_MS = 5, RECEIPT_MS_MAX = 2000 };
#define TIMEOUT_MS_MAX (UINT64_C(100) * 365 * 24 * 3600 * 1000) /* longer is for ever */
#define NULL_ARRAY     "*-1\r\n"
#define OUT_OF_MEMORY  "-BUSY out of memory (applied: no)\r\n"

struct resp_blocked {
    struct blocked base;
    struct gate *gate;
    struct kv_request request; /* its id is that of the slot */
    struct kv_arena memory;
    struct kv_slice *args;
    struct kv_keys keys; /* those that it waits for */
    uint32_t unresolved; /* the keys before this one have no "$" in place of a stream id */
    uint64_t until_ns;   /* base.until_ns, while it is not in doubt */
    uint64_t sent_ns;    /* of the first request with this idempotency key */
    bool is_resolving, is_submitting, is_counted;
    bool is_in_doubt;
    bool is_immediate; /* it never waits, and has no null reply that could stand for a timeout */
    bool owes_attempt; /* a narrowed pop found nothing, so some keys have not been tried */
    bool owes_visit, is_visiting; /* visit_group() */
    const char *unblock_reply; /* of a CLIENT UNBLOCK that came during an attempt */
    uint64_t unblocker;        /* the connection that waits to hear whether that took effect; 0: none */
    uint8_t sent_type; /* the first byte of the reply, if it was sent ahead */
    struct env_timer receipt_timer;
    uint64_t receipt_until_ns;
};

struct unblock_outcome {
    uint64_t unblocker, target;
    bool is_done;
};

static bool tell_one(void *context, struct gate *g)
{
    const struct unblock_outcome *o = context;
    if (g->id != o->unblocker) return true;
    resp_conn(g)->unblock = (struct resp_unblock){.target = o->target, .is_decided = true, .is_done = o->is_done};
    host_touch(g);
    return false;
}

static void tell_unblocker(struct resp_blocked *b, bool is_done)
{
    struct unblock_outcome o = {.unblocker = b->unblocker, .target = b->gate->id, .is_done = is_done};
    b->unblocker = 0;
    b->unblock_reply = NULL;
    if (o.unblocker != 0) b->gate->services->connections(b->gate->services->node, "resp", tell_one, &o);
}

void resp_blocking_reset(struct gate *g)
{
    struct resp_blocked *b = resp_conn(g)->blocked;
    if (b == NULL) return;
    resp_conn(g)->blocked = NULL;
    g->is_parked = g->is_resending = false;
    g->pop_batch = 0;
    tell_unblocker(b, false);
    blocked_end(&b->base);
    if (b->sent_type != 0) g->services->env->ops->timer_stop(g->services->env, &b->receipt_timer);
    if (b->is_submitting) return; /* submit() frees it: the request still borrows its arguments */
    kv_arena_free(&b->memory);
    free(b);
}

static void finish(struct resp_blocked *b, const char *reply)
{
    struct gate *g = b->gate;
    uint64_t id = b->request.id;
    bool has_begun = b->sent_type != 0; /* as another reply */
    if (has_begun) g->closing = true;
    resp_blocking_reset(g);
    resp_slot_answer(g, id, kv_str(has_begun ? "" : reply));
    host_touch(g);
}

/* As in Redis, the command gets no reply, and those behind it do not run. */
static void cancel(struct resp_blocked *b)
{
    b->gate->closing = true;
    finish(b, "");
}

void resp_blocking_input_ended(struct gate *g)
{
    struct resp_blocked *b = resp_conn(g)->blocked;
    if (blocked_is_waiting(&b->base)) cancel(b);
}

size_t resp_blocking_bytes(const struct resp_blocked *b)
{
    enum { KEY_OVERHEAD_BYTES = 512 }; /* its link, its probe and its poll, which also has a copy of the name */
    return sizeof *b + 2 * b->memory.used + (size_t)b->keys.count * KEY_OVERHEAD_BYTES;
}

bool resp_blocking_is_allowed(struct gate *g)
{
    const struct kv_request *q = &resp_conn(g)->blocked->request;
    struct worker *w = resp_worker(g);
    if (w == nullptr) return true;
    /* If the keyspace is unknown here, the next attempt says what has become of it. */
    bool is_known = keyspaces_current(w, q->keyspace) != nullptr;
    return (!is_known || access_allows(w, &g->caller, q->keyspace, kv_op_writes(q->op) ? RIGHT_WRITE : RIGHT_READ)) &&
           access_permits(w, &g->caller, nullptr, q, nullptr);
}

/* ---- attempts ---- */

static void submit(struct resp_blocked *b, const struct kv_request *request)
{
    struct gate *g = b->gate;
    if (b->is_counted && !resp_blocking_is_allowed(g)) { /* The first attempt was checked as a command. */
        cancel(b);
        return;
    }
    b->is_submitting = true;
    g->caller.is_counted = b->is_counted;
    b->is_counted = true;
    if (g->services->submit(g, request) != KV_OK) finish(b, "-BUSY too many requests (applied: no)\r\n");
    g->caller.is_counted = false;
    b->is_submitting = false;
    if (resp_conn(g)->blocked == b) return;
    kv_arena_free(&b->memory);
    free(b);
}

static struct kv_slice *stream_id(struct resp_blocked *b, uint32_t stream)
{
    return &b->args[b->keys.first + b->keys.count + stream];
}

static void identify(struct resp_blocked *b)
{
    struct routing *routing = b->base.w->routing;
    memcpy(b->request.client, routing->client_id, sizeof b->request.client);
    b->request.sequence = ++routing->sequence;
    b->sent_ns = worker_event_now_ns(b->base.w);
}

static void set_in_doubt(struct resp_blocked *b, bool is_in_doubt)
{
    b->is_in_doubt = b->gate->is_resending = is_in_doubt;
    b->base.until_ns = is_in_doubt ? 0 : b->until_ns;
}

static bool may_resend(const struct resp_blocked *b)
{
    struct worker *w = b->base.w;
    return worker_event_now_ns(w) + w->config->resp_deadline < b->sent_ns + KV_MS(KV_REPEAT_MS_MAX);
}

/* Ends the command, and the other pops of its batch, with the error of a write that may have taken effect. */
static void fail_batch(struct resp_blocked *b, const struct kv_reply *failure)
{
    struct gate *g = b->gate;
    struct kv_buf line = {0};
    uint32_t count = g->pop_batch;
    resp_error_of(g, failure, true, &line);
    kv_buf_append_u8(&line, 0);
    if (line.failed) cancel(b);
    else finish(b, (const char *)line.data);
    for (uint32_t i = 1; i < count && !line.failed; i++) pop_batch_answer(g, kv_str((const char *)line.data));
    kv_buf_free(&line);
}

static void finish_uncertain(struct resp_blocked *b, struct kv_reply failure)
{
    failure.applied = KV_APPLIED_MAYBE;
    fail_batch(b, &failure);
}

/* Lets the group note a consumer that has found nothing. It reads the consumer's history from the end on, so however
 * late it runs, it takes no entry for a client that has gone. */
static void visit_group(struct resp_blocked *b)
{
    struct kv_request visit = b->request;
    struct kv_slice *args = kv_arena_alloc(&b->memory, visit.arg_count * sizeof *args);
    b->owes_visit = false;
    b->is_visiting = true;
    if (args == NULL) {
        finish(b, OUT_OF_MEMORY);
        return;
    }
    memcpy(args, b->args, visit.arg_count * sizeof *args);
    for (uint32_t i = 0; i < b->keys.count; i++) args[stream_id(b, i) - b->args] = kv_str("18446744073709551615-0");
    visit.args = args;
    visit.is_poll = false;
    visit.sequence = 0;
    blocked_try(&b->base);
    submit(b, &visit);
}

/* "$" means the last entry at the time of the command, so it is looked up once before the first attempt. */
static void attempt(struct resp_blocked *b)
{
    while (b->unresolved < b->keys.count && !kv_slice_eq(*stream_id(b, b->unresolved), kv_str("$"))) b->unresolved++;
    b->is_resolving = b->unresolved < b->keys.count;
    blocked_try(&b->base);
    b->gate->pop_copies = 0; /* A client that has waited takes one element in its turn. */
    if (!b->is_resolving) {
        b->request.is_poll = !b->is_in_doubt && kv_op_writes(b->request.op);
        if (b->request.is_poll) identify(b);
        if (!b->is_in_doubt) b->gate->pop_keys = b->gate->pop_batch = 0;
        submit(b, &b->request);
        return;
    }
    struct kv_slice args[] = {kv_keys_at(&b->keys, b->unresolved), kv_str("+"), kv_str("-"), kv_str("COUNT"),
                              kv_str("1")};
    struct kv_request last_entry = b->request;
    last_entry.op = KV_OP_XREVRANGE;
    last_entry.args = args;
    last_entry.arg_count = 5;
    submit(b, &last_entry);
}

/* A stopping node closes the connection without a reply, as Redis does, so that the client connects again. */
static void expire(struct blocked *base)
{
    struct resp_blocked *b = container_of(base, struct resp_blocked, base);
    if (base->w->stopping) b->gate->closing = true;
    finish(b, base->w->stopping ? "" : NULL_ARRAY);
}

/* A connection that is closing would take an element with it. */
static void retry(struct blocked *base)
{
    struct resp_blocked *b = container_of(base, struct resp_blocked, base);
    bool is_late = !b->is_resolving && base->until_ns != 0 && base->until_ns <= env_now_ns(base->w->env);
    bool owes_attempt = b->owes_attempt;
    b->owes_attempt = owes_attempt && b->owes_visit;
    b->gate->needs_all_keys = is_late; /* so that this attempt is the last */
    if (b->owes_visit && !b->is_in_doubt && !b->gate->closing && !base->w->stopping) visit_group(b);
    else if ((is_late && !owes_attempt) || b->gate->closing) expire(base);
    else if (b->is_in_doubt && !may_resend(b)) finish_uncertain(b, (struct kv_reply){.err = KV_TIMEOUT});
    else attempt(b);
}

static bool is_registered(struct resp_blocked *b)
{
    return b->base.links != NULL || blocked_begin(&b->base, b->request.keyspace, &b->keys);
}

/* The reply of XREVRANGE is [[id, fields]] or []. */
static bool resolved(struct resp_blocked *b, struct kv_slice reply)
{
    struct resp_value v = {0};
    while (resp_next(&reply, SIZE_MAX, &v) == KV_OK && v.type == RESP_ARRAY) continue;
    if (v.type == RESP_ERROR) return false;
    struct kv_slice id = kv_arena_copy(&b->memory, v.type == RESP_BULK ? v.text : kv_str("0-0"));
    if (id.data == NULL || !is_registered(b)) {
        finish(b, OUT_OF_MEMORY);
        return true;
    }
    *stream_id(b, b->unresolved) = id;
    blocked_hurry(&b->base); /* this may be the middle of an entry */
    return true;
}

/* An attempt has failed. False: the client gets that error. Overload refuses only one that is not waiting yet. */
static bool outlasts(struct resp_blocked *b, const struct kv_reply *failure)
{
    bool is_in_doubt = b->is_in_doubt || (kv_op_writes(b->request.op) && failure->applied == KV_APPLIED_MAYBE);
    bool is_transient = resp_is_outage(failure->err) || (failure->err == KV_BUSY && b->base.links != NULL);
    if (is_transient && !b->is_immediate && is_registered(b)) {
        JOURNAL(b->base.w->journal, client, DEBUG, "attempt-put-off", "command=%s err=%s",
                kv_op_info(b->request.op)->name, kv_err_name(failure->err));
        if (is_in_doubt) set_in_doubt(b, true);
        blocked_rest(&b->base, true);
        return true;
    }
    if (!is_in_doubt || (!b->is_in_doubt && b->gate->pop_batch == 0)) return false;
    finish_uncertain(b, *failure);
    return true;
}

/* ---- an element for a client whose input has ended ---- */

static void await_receipt(struct env_timer *t)
{
    struct resp_blocked *b = container_of(t, struct resp_blocked, receipt_timer);
    struct env *env = b->gate->services->env;
    worker_clock_forget(b->base.w);
    if (b->gate->closing || b->base.w->stopping) cancel(b);
    else if (host_confirm_listener(b->gate)) attempt(b);
    else if (env_now_ns(env) >= b->receipt_until_ns) cancel(b);
    else env->ops->timer_start(env, t, KV_MS(RECEIPT_POLL_MS));
}

/* A client that has closed would take the element with it, and looks like one that has only finished sending. TCP tells
 * them apart only when it is given data. So the reply's first byte goes ahead, and the pop waits for its receipt.
 * False: the command has waited before, or no such byte can be sent. */
static bool ask_for_receipt(struct resp_blocked *b)
{
    struct gate *g = b->gate;
    struct resp_conn *c = resp_conn(g);
    struct env *env = g->services->env;
    if (g->closing || b->base.links != NULL || b->sent_type != 0) return false;
    bool gets_pushes = c->subscriber != NULL || c->listener != NULL; /* one could land inside the reply */
    if (gets_pushes || resp_slot(c, b->request.id)->is_silent) return false;
    bool is_map = b->base.want.type == VALUE_STREAM && c->protocol == 3;
    b->sent_type = kv_op_has(b->request.op, KV_CMD_MOVES) ? RESP_BULK : is_map ? RESP_MAP : RESP_ARRAY;
    kv_buf_append_u8(g->out, b->sent_type);
    host_touch(g);
    b->receipt_until_ns = env_now_ns(env) + KV_MS(RECEIPT_MS_MAX);
    b->receipt_timer.fire = await_receipt;
    env->ops->timer_start(env, &b->receipt_timer, KV_MS(RECEIPT_POLL_MS));
    return true;
}

static void send_rest(struct resp_blocked *b, struct kv_slice reply)
{
    struct gate *g = b->gate;
    uint64_t id = b->request.id;
    uint8_t sent_type = b->sent_type;
    assert(g->out->size == 0); /* all was received, and nothing is pushed to it */
    resp_blocking_reset(g);
    resp_slot_answer(g, id, reply);
    bool fits = g->out->size > 0 && kv_buf_slice(g->out).data[0] == sent_type;
    kv_buf_consume(g->out, fits ? 1 : g->out->size);
    if (!fits) g->closing = true;
}

static bool is_null(struct kv_slice reply)
{
    return kv_slice_eq(reply, kv_str(NULL_ARRAY)) || kv_slice_eq(reply, kv_str("_\r\n"));
}

static void unblock(struct resp_blocked *b, const char *reply)
{
    tell_unblocker(b, true);
    finish(b, reply);
}

static bool has_taken_nothing(const struct resp_blocked *b, const struct kv_reply *reply)
{
    if (!kv_op_writes(b->request.op) || b->is_visiting) return true;
    return reply->err == KV_OK ? is_null(reply->value) : reply->applied == KV_APPLIED_NO;
}

static void found_nothing(struct resp_blocked *b)
{
    bool may_be_old = b->is_in_doubt; /* a recorded null says nothing about the elements that came since */
    set_in_doubt(b, false);
    b->owes_attempt = b->gate->pop_keys != 0 && !may_be_old;
    if (!is_registered(b)) finish(b, OUT_OF_MEMORY);
    else if (b->owes_attempt || b->owes_visit) blocked_hurry(&b->base);
    else blocked_rest(&b->base, may_be_old);
}

static bool attempt_replied(struct resp_blocked *b, const struct kv_reply *reply)
{
    struct gate *g = b->gate;
    if (b->unblock_reply != NULL && has_taken_nothing(b, reply)) {
        unblock(b, b->unblock_reply);
        return true;
    }
    tell_unblocker(b, false);
    if (reply->err == KV_CLOSED && reply->applied == KV_APPLIED_NO) { /* request_is_orphan() */
        if (!ask_for_receipt(b)) cancel(b);
        return true;
    }
    if (b->is_visiting) { /* the next attempt meets whatever made it fail */
        b->is_visiting = false;
        blocked_hurry(&b->base);
        return true;
    }
    if (b->sent_type != 0) {
        if (reply->err == KV_OK && !is_null(reply->value)) send_rest(b, reply->value);
        else cancel(b);
        return true;
    }
    if (b->is_resolving) {
        if (reply->err == KV_OK && resolved(b, reply->value)) return true;
    } else if (reply->err == KV_OK && is_null(reply->value)) {
        found_nothing(b);
        return true;
    }
    if (reply->err != KV_OK && outlasts(b, reply)) return true;
    if (reply->err == KV_OK && kv_op_writes(b->request.op)) pop_batch_note_reply(resp_conn(g), reply->value.size);
    resp_blocking_reset(g);
    return false;
}

/* ---- batches ---- */

/* Answers the pops that found an element. `replies` are those behind the first. */
static void finish_batch(struct resp_blocked *b, struct kv_slice first, struct kv_slice replies)
{
    struct gate *g = b->gate;
    uint64_t id = b->request.id;
    size_t largest = first.size;
    resp_blocking_reset(g);
    resp_slot_answer(g, id, first);
    for (struct kv_slice next; (next = pop_batch_next_reply(&replies)).size > 0 && !is_null(next);) {
        if (next.size > largest) largest = next.size;
        pop_batch_answer(g, next);
    }
    pop_batch_note_reply(resp_conn(g), largest);
}

/* A limit may refuse a transaction and allow a single pop, so the command gets no error before it has run alone. */
static void retry_alone(struct resp_blocked *b)
{
    b->gate->pop_batch = 0;
    b->owes_attempt = true;
    pop_batch_back_off(resp_conn(b->gate));
    if (b->unblock_reply != NULL) unblock(b, b->unblock_reply);
    else if (!is_registered(b)) finish(b, OUT_OF_MEMORY);
    else blocked_hurry(&b->base);
}

static bool batch_replied(struct resp_blocked *b, const struct kv_reply *reply)
{
    if (reply->err != KV_OK) {
        bool is_refused = !b->is_in_doubt && reply->applied != KV_APPLIED_MAYBE;
        if (!is_refused || reply->err == KV_CLOSED || resp_is_outage(reply->err)) return attempt_replied(b, reply);
        retry_alone(b);
        return true;
    }
    struct kv_slice replies = reply->value;
    struct resp_value header;
    if (resp_next(&replies, SIZE_MAX, &header) != KV_OK) { /* The dedup record of a resent batch lacks the replies. */
        fail_batch(b, reply);
        return true;
    }
    struct kv_slice first = pop_batch_next_reply(&replies);
    if (is_null(first)) return attempt_replied(b, &(struct kv_reply){.id = reply->id, .value = first});
    finish_batch(b, first, replies);
    return true;
}

bool resp_blocking_reply(struct gate *g, const struct kv_reply *reply)
{
    struct resp_blocked *b = resp_conn(g)->blocked;
    return g->pop_batch > 0 ? batch_replied(b, reply) : attempt_replied(b, reply);
}

/* ---- the command ---- */

static struct resp_blocked *blocked_make(struct gate *g, const struct kv_request *q,
                                         const struct blocking_command *command)
{
    struct resp_blocked *b = calloc(1, sizeof *b);
    if (b == NULL) return NULL;
    b->args = kv_arena_alloc(&b->memory, q->arg_count * sizeof *b->args);
    for (uint32_t i = 0; i < q->arg_count && b->args != NULL; i++) {
        b->args[i] = kv_arena_copy(&b->memory, q->args[i]);
        if (b->args[i].data == NULL) b->args = NULL;
    }
    if (b->args == NULL) {
        kv_arena_free(&b->memory);
        free(b);
        return NULL;
    }
    b->gate = g;
    b->request = *q;
    b->keys = command->keys;
    b->is_immediate = command->reads_history;
    b->request.args = b->keys.args = b->args;
    b->unresolved = command->want.consumes ? b->keys.count : 0;
    b->base = (struct blocked){.w = g->services->node,
                               .want = blocking_command_parse(&b->request).want, /* borrows the copy */
                               .count = command->count,
                               .has_destination = kv_op_has(q->op, KV_CMD_MOVES),
                               .retry = retry,
                               .expire = expire};
    return b;
}

/* A probe does not tell a group that its consumer is there. So now and then visit_group() does. */
static bool is_consumer_due(struct gate *g, const struct blocking_command *command, const struct kv_request *request)
{
    if (command->want.type != VALUE_STREAM || !command->want.consumes) return false;
    struct resp_conn *c = resp_conn(g);
    uint64_t now_ns = env_now_ns(g->services->env), hash = kv_hash64(command->consumer, request->keyspace);
    hash = kv_hash64(command->want.group, hash);
    for (uint32_t i = 0; i < command->keys.count; i++) hash = kv_hash64(kv_keys_at(&command->keys, i), hash);
    if (hash == c->consumer.hash && now_ns < c->consumer.due_ns) return false;
    c->consumer = (struct resp_consumer){hash, now_ns + KV_MS(STREAM_SEEN_STEP_MS)};
    return true;
}

/* An empty poll of several streams may be only a probe too, unless it is expected to find something. */
static enum kv_err start_without_timeout(struct gate *g, const struct blocking_command *command,
                                         struct kv_request *request)
{
    struct resp_conn *c = resp_conn(g);
    struct resp_consumer before = c->consumer;
    bool is_due = command->keys.count > 1 && is_consumer_due(g, command, request);
    request->expects_empty = kv_op_has(request->op, KV_CMD_POPS) && !is_due;
    enum kv_err err = resp_submit(g, kv_op_info(request->op), request);
    if (err != KV_OK) c->consumer = before; /* it is started again later */
    return err;
}

enum kv_err resp_blocking_start(struct gate *g, struct kv_request *request)
{
    struct resp_conn *c = resp_conn(g);
    const struct kv_op_info *info = kv_op_info(request->op);
    if (exec_check(request->op, request->args, request->arg_count, g->services->value_bytes_max, &c->scratch) != KV_OK)
        return resp_submit(g, info, request);
    struct blocking_command command = blocking_command_parse(request);
    if (!command.has_timeout) return start_without_timeout(g, &command, request);
    if (c->head != c->tail || resp_slot_open(c, info->kind == KV_OP_KIND_W, &request->id) != KV_OK) return KV_BUSY;
    struct resp_blocked *b = command.keys.count <= KEYS_MAX ? blocked_make(g, request, &command) : NULL;
    if (b == NULL) {
        if (command.keys.count <= KEYS_MAX) resp_put_error(&c->scratch, "BUSY out of memory");
        else resp_put_error(&c->scratch, "ERR a command can wait for at most %d keys", KEYS_MAX);
        resp_slot_answer(g, request->id, kv_buf_slice(&c->scratch));
        return KV_OK;
    }
    if (command.timeout_ms != 0 && command.timeout_ms < TIMEOUT_MS_MAX)
        b->until_ns = b->base.until_ns = env_now_ns(g->services->env) + KV_MS(command.timeout_ms);
    c->blocked = b;
    g->is_parked = true;
    g->needs_all_keys = false;
    b->owes_visit = is_consumer_due(g, &command, request);
    attempt(b);
    return KV_OK;
}

/* ---- CLIENT UNBLOCK ---- */

struct unblocking {
    struct gate *by;
    int64_t id;
    const char *reply;
    bool is_done, is_undecided;
};

/* An attempt that has only read is given up. One that may be taking an element decides the outcome. */
static bool unblock_one(void *context, struct gate *g)
{
    struct unblocking *u = context;
    if (g->id != (uint64_t)u->id) return true;
    struct resp_blocked *b = resp_conn(g)->blocked;
    if (b == NULL || b->is_in_doubt || b->is_immediate || b->sent_type != 0 || b->unblock_reply != NULL) return false;
    b->unblock_reply = u->reply;
    u->is_done = true;
    if (g->pending == 0) {
        unblock(b, u->reply);
    } else if (kv_op_writes(b->request.op) && !blocking_probe_cancel(g)) {
        u->is_done = false;
        u->is_undecided = !resp_conn(u->by)->in_exec; /* EXEC cannot wait */
        if (u->is_undecided) b->unblocker = u->by->id;
        else b->unblock_reply = NULL;
    }
    return false;
}

enum resp_ran resp_blocking_unblock(struct gate *g, const struct kv_slice *args, uint32_t count, struct kv_buf *out)
{
    struct resp_unblock *own = &resp_conn(g)->unblock;
    struct unblocking u = {.by = g, .reply = NULL_ARRAY};
    if (count == 2 && resp_word(args[1], "ERROR")) {
        u.reply = "-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n";
    } else if (count == 2 && !resp_word(args[1], "TIMEOUT")) {
        resp_put_error(out, "ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
        return RESP_RAN;
    }
    if (!resp_integer(args[0], &u.id, out)) return RESP_RAN;
    if (own->target == 0 || own->target != (uint64_t)u.id) {
        g->services->connections(g->services->node, "resp", unblock_one, &u);
        *own = (struct resp_unblock){.target = (uint64_t)u.id, .is_decided = !u.is_undecided, .is_done = u.is_done};
    }
    if (!own->is_decided) return RESP_WAITS;
    resp_put_integer(out, own->is_done);
    own->target = 0;
    return RESP_RAN;
}
