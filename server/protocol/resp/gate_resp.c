#include "server/protocol/resp/gate_resp.h"
#include "server/protocol/gateway/traffic.h"
#include "server/protocol/resp/gate_resp_blocking.h"
#include "server/protocol/resp/gate_resp_database.h"
#include "server/protocol/resp/gate_resp_listener.h"
#include "server/protocol/resp/gate_resp_multi.h"
#include "server/protocol/resp/gate_resp_prefetch.h"
#include "server/protocol/resp/gate_resp_pubsub.h"
#include "server/protocol/resp/gate_resp_rights.h"
#include "server/protocol/resp/gate_resp_subcommand.h"
#include "server/protocol/resp/gate_resp_unsupported.h"
#include "server/protocol/resp/pop_batch.h"
#include "server/protocol/resp/send_away.h"
#include "server/protocol/sentinel/sentinel.h"
#include "storage/format/value.h"
#include <assert.h>
#include <ctype.h>
#include <stdio.h>

/* The Redis front door: RESP2 and RESP3, pipelined or typed by hand. Invariants:
 * (1) Replies leave in the order of the commands.
 * (2) The commands take effect in that order too. Requests keep it by request/order.h, and a command that the gateway
 *     answers itself is left unread for as long as it could overtake one.
 * (3) An unauthenticated peer can have one small command in memory. */

static enum kv_err resp_open(struct gate *g)
{
    struct resp_conn *c = resp_conn(g);
    c->protocol = 2;
    kv_list_init(&c->redirected);
    resp_user_leave(g);
    g->is_stranger = resp_needs_login(g);
    c->active_ns = g->opened_ns;
    c->read_reply_bytes = g->services->value_bytes_max;
    kv_buf_init(&c->scratch, 0);
    kv_buf_init(&c->parser.words, RESP_INLINE_BYTES_MAX);
    return KV_OK;
}

static enum kv_err resp_open_face(struct gate *g)
{
    resp_conn(g)->is_face = true;
    return resp_open(g);
}

static enum kv_err resp_open_sentinel(struct gate *g)
{
    resp_conn(g)->is_sentinel = true;
    return resp_open(g);
}

static void resp_close(struct gate *g)
{
    struct resp_conn *c = resp_conn(g);
    resp_database_reset(c);
    resp_multi_close(c);
    resp_blocking_reset(g);
    resp_pubsub_reset(c);
    resp_listener_reset(c);
    sentinel_unsubscribe_all(g);
    resp_tracking_target_closed(c);
    kv_buf_free(&c->own_messages);
    resp_slots_free(c);
    resp_parser_free(&c->parser);
    kv_buf_free(&c->scratch);
}

static void mark(struct resp_marks *m, const struct kv_reply *reply)
{
    uint32_t i = 0;
    if (m->all) return;
    while (i < m->count && m->partitions[i] != reply->partition) i++;
    if (reply->index == 0 || i == RESP_MARKS_MAX) {
        m->all = true;
        return;
    }
    if (i == m->count) {
        m->partitions[i] = reply->partition;
        m->indexes[i] = 0;
        m->count++;
    }
    if (reply->index > m->indexes[i]) m->indexes[i] = reply->index;
}

static void mark_keyspace(struct resp_marks *m, const struct kv_request *write)
{
    bool reaches_others = kv_op_has(write->op, KV_CMD_FLUSH | KV_CMD_NAMES_DB);
    m->spans_keyspaces |= reaches_others || (m->keyspace != 0 && m->keyspace != write->keyspace);
    m->keyspace = write->keyspace;
}

static void resp_reply(struct gate *g, const struct kv_reply *reply)
{
    struct resp_conn *c = resp_conn(g);
    if (reply->id == RESP_LOOKUP_ID) {
        resp_database_reply(c, reply);
        return;
    }
    if (reply->err != KV_OK && c->blocked == NULL && resp_slot(c, reply->id)->is_write && resp_away_withholds(g, reply))
        return;
    if (reply->applied == KV_APPLIED_YES && resp_slot(c, reply->id)->is_write) mark(&c->marks, reply);
    if (resp_slot(c, reply->id)->is_sized) {
        c->read_reply_bytes -= c->read_reply_bytes / 16;
        if (c->read_reply_bytes < reply->value.size) c->read_reply_bytes = reply->value.size;
    }
    if (c->listener != NULL) {
        if (c->listener->setting.is_pending && resp_notify_reply(g, reply)) return;
        if (resp_is_tracking(c) && reply->applied == KV_APPLIED_YES && resp_slot(c, reply->id)->is_write)
            resp_tracking_written(g, reply);
    }
    if (resp_slot(c, reply->id)->is_exec && resp_exec_reply(g, reply)) return;
    if (c->awaits_multi && resp_multi_reply(g, reply)) return;
    if (c->blocked != NULL && resp_blocking_reply(g, reply)) return;
    if (reply->id + 1 == c->waitaof_end && reply->err == KV_OK) {
        resp_waitaof_answer(g, reply->id, reply->value);
        return;
    }
    bool is_value = reply->value.size > 0 && (reply->err == KV_OK || reply->value.data[0] == '-');
    if (is_value) {
        resp_slot_answer(g, reply->id, reply->value);
        return;
    }
    struct kv_buf line;
    kv_buf_init(&line, 0);
    resp_error_of(g, reply, resp_slot(c, reply->id)->is_write, &line);
    resp_slot_answer(g, reply->id, kv_buf_slice(&line));
    kv_buf_free(&line);
}

/* ---- one command ---- */

/* A read that is answered at once slows its client down through the output buffer. Any other has no reply yet, so its
 * expected size counts, since a long pipeline would otherwise overrun limit.output. */
static bool replies_fill_output(const struct gate *g, const struct resp_conn *c)
{
    enum { OPEN_MIN = 4 };
    size_t reply_bytes = c->read_reply_bytes > c->written_bytes ? c->read_reply_bytes : c->written_bytes;
    uint64_t expected = (uint64_t)c->sized_count * reply_bytes, share = g->services->output_share_bytes;
    return (share != 0 && expected > share) ||
           (c->sized_count >= OPEN_MIN && expected > g->services->output_bytes_max / 4);
}

/* Nearly every command comes this way, so it costs no call of its own. */
__attribute__((always_inline)) static inline enum kv_err
start(struct gate *g, const struct kv_op_info *info, struct kv_request *request, bool is_reader, bool is_exec)
{
    struct resp_conn *c = resp_conn(g);
    uint64_t id;
    bool is_sized = info->kind != KV_OP_KIND_W || kv_op_route(request->op) == KV_CMD_ROUTE_TXN;
    if (c->head == c->tail) c->written_bytes = 0;
    else if (is_sized && replies_fill_output(g, c)) return KV_BUSY;
    /* Tracking must see a write's reply before a later read is submitted, and needs the write's own log entry. */
    if (c->listener != NULL && c->head != c->tail && is_reader != c->was_reader) return KV_BUSY;
    request->batching = KV_BATCH_ANY;
    if (c->listener != NULL && !is_reader) request->batching = KV_BATCH_NEVER;
    if (is_exec && is_reader) request->batching = KV_BATCH_AS_READ;
    request->order = c->is_face ? KV_ORDER_PARTITION : KV_ORDER_CONNECTION;
    if (c->keyspace != KV_KEYSPACE_DEFAULT && resp_ap_keyspace(g) != NULL) {
        request->read_quorum = c->read_quorum;
        request->write_quorum = c->write_quorum;
    }
    if (resp_slot_open(c, info->kind == KV_OP_KIND_W, &id) != KV_OK) return KV_BUSY;
    if (info->kind == KV_OP_KIND_W) mark_keyspace(&c->marks, request);
    resp_slot(c, id)->is_exec = is_exec;
    resp_slot(c, id)->is_sized = is_sized;
    c->sized_count += is_sized;
    size_t last_bytes = is_sized || request->arg_count == 0 ? 0 : request->args[request->arg_count - 1].size;
    request->id = id;
    enum kv_err err = g->services->submit(g, request);
    if (err != KV_OK) {
        c->sized_count -= is_sized;
        resp_slot_cancel(c, id);
        return KV_BUSY;
    }
    c->was_reader = is_reader;
    if (c->written_bytes < last_bytes) c->written_bytes = last_bytes;
    if (resp_is_tracking(c)) resp_tracking_submitted(g, request);
    return KV_OK;
}

enum kv_err resp_submit(struct gate *g, const struct kv_op_info *info, struct kv_request *request)
{
    return start(g, info, request, info->kind != KV_OP_KIND_W, false);
}

enum kv_err resp_submit_exec(struct gate *g, struct kv_request *request, bool is_reader)
{
    return start(g, kv_op_info(KV_OP_TXN), request, is_reader, true);
}

static enum kv_err answer(struct gate *g, const struct kv_buf *value)
{
    struct resp_conn *c = resp_conn(g);
    uint64_t id;
    if (value->failed || resp_slot_open(c, false, &id) != KV_OK) {
        g->closing = true;
        return KV_BUSY;
    }
    if (c->is_pushing) resp_slot(c, id)->is_silent = c->is_pushing = false;
    resp_slot_answer(g, id, kv_buf_slice(value));
    if (c->own_messages.size > 0) resp_pubsub_send_own(g);
    return KV_OK;
}

/* Answers with the error in the scratch buffer. `local` is the command, if the gateway runs it itself. */
static enum kv_err refuse(struct gate *g, const struct resp_command *local)
{
    struct resp_conn *c = resp_conn(g);
    if (local != nullptr && local->run == resp_run_exec) resp_multi_abort(c, &c->scratch);
    return answer(g, &c->scratch);
}

/* As refuse(), and counts the command among the rejected calls of INFO. */
static enum kv_err reject(struct gate *g, enum kv_op op, const struct resp_command *local)
{
    struct traffic *t = g->services->traffic;
    if (t != nullptr) {
        struct traffic_command *c = local != nullptr ? &t->local_commands[local - resp_commands] : &t->commands[op];
        c->calls++;
        c->rejected++;
    }
    return refuse(g, local);
}

static enum kv_err submit(struct gate *g, enum kv_op op, const struct kv_op_info *info,
                          const struct kv_slice *args, uint32_t n)
{
    struct resp_conn *c = resp_conn(g);
    struct kv_request request = {.op = op, .args = args, .arg_count = n, .keyspace = c->keyspace};
    if (c->is_face && !resp_face_admits(g, info, &request)) return answer(g, &c->scratch);
    if (resp_is_tracking(c) && !resp_tracking_admits(g, &request, &c->scratch)) return answer(g, &c->scratch);
    request.expects_empty = kv_op_has(op, KV_CMD_POPS) && !kv_op_has(op, KV_CMD_BLOCKS);
    if (!kv_op_has(op, KV_CMD_BLOCKS)) return start(g, info, &request, info->kind != KV_OP_KIND_W, false);
    if (info->kind == KV_OP_KIND_W) mark_keyspace(&c->marks, &request);
    enum kv_err err = resp_blocking_start(g, &request);
    if (err == KV_OK && resp_is_tracking(c)) resp_tracking_submitted(g, &request);
    return err;
}

void resp_unknown_command(struct kv_buf *out, const struct kv_slice *a, uint32_t n)
{
    enum { QUOTED_BYTES_MAX = 128 };
    char text[QUOTED_BYTES_MAX * 2 + 8];
    size_t size = 0;
    for (uint32_t i = 1; i < n && size < QUOTED_BYTES_MAX; i++) {
        size_t left = QUOTED_BYTES_MAX - size;
        int shown = (int)(a[i].size < left ? a[i].size : left);
        size += (size_t)snprintf(text + size, sizeof text - size, "'%.*s' ", shown,
                                 shown == 0 ? "" : (const char *)a[i].data);
    }
    text[size] = '\0';
    char line[512];
    int shown = (int)(a[0].size < QUOTED_BYTES_MAX ? a[0].size : QUOTED_BYTES_MAX);
    snprintf(line, sizeof line, "ERR unknown command '%.*s', with args beginning with: %s", shown,
             (const char *)a[0].data, text);
    for (char *c = line; *c != '\0'; c++)
        if (*c == '\r' || *c == '\n') *c = ' ';
    resp_put_error(out, "%s", line);
}

static bool arity_fits(uint32_t n, int16_t min, int16_t max)
{
    return n >= (uint32_t)min && (max < 0 || n <= (uint32_t)max);
}

static enum kv_err run_local(struct gate *g, const struct resp_command *command,
                             const struct kv_slice *args, uint32_t n)
{
    struct resp_conn *c = resp_conn(g);
    enum resp_ran ran = command->run(g, args, n, &c->scratch);
    if (ran != RESP_WAITS)
        traffic_local(g->services->traffic, (uint32_t)(command - resp_commands),
                      env_now_ns(g->services->env) - c->active_ns, kv_buf_slice(&c->scratch));
    switch (ran) {
    case RESP_RAN: return answer(g, &c->scratch);
    case RESP_LATER: return KV_OK;
    case RESP_WAITS: return KV_BUSY;
    }
    return KV_OK;
}

/* A browser tricked into talking to this port sends these first; nothing of it is run. */
static bool is_http(struct kv_slice word)
{
    return resp_word(word, "POST") || resp_word(word, "HOST:");
}

/* Clients send a transaction's commands without waiting for the reply to MULTI, so refusing MULTI alone would run them
 * one by one. True: the command is answered in the scratch buffer. */
static bool refuse_transaction(struct gate *g, struct kv_slice name)
{
    struct resp_conn *c = resp_conn(g);
    if (!c->in_refused_multi) {
        if (!c->is_authenticated || !resp_word(name, "MULTI") || resp_has_transactions(g)) return false;
        resp_multi_reset(c);
        c->in_refused_multi = true;
        resp_put_error(&c->scratch, "ERR MULTI %s; no command runs until EXEC or DISCARD",
                       resp_ap_keyspace(g) != NULL ? "needs consensus, so use a CP keyspace" : "is not supported");
    } else if (resp_word(name, "RESET") || resp_word(name, "QUIT")) {
        return false;
    } else if (resp_word(name, "DISCARD")) {
        c->in_refused_multi = false;
        resp_put_status(&c->scratch, "OK");
    } else if (resp_word(name, "EXEC")) {
        c->in_refused_multi = false;
        resp_put_error(&c->scratch, "EXECABORT Transaction discarded because of previous errors.");
    } else {
        resp_put_error(&c->scratch, "ERR not run, because MULTI was refused; next: DISCARD");
    }
    return true;
}

static enum kv_err dispatch_sentinel(struct gate *g, const struct kv_slice *args, uint32_t n)
{
    struct kv_buf *out = &resp_conn(g)->scratch;
    if (is_http(args[0])) return KV_MALFORMED;
    kv_buf_clear(out);
    enum resp_ran ran = sentinel_run(g, args, n, out);
    return ran == RESP_RAN ? answer(g, out) : ran == RESP_LATER ? KV_OK : KV_BUSY;
}

/* Checks the user's rules. A refusal puts its error into the scratch buffer, and fails an open MULTI. */
static bool rules_allow(struct gate *g, enum kv_op op, const struct resp_command *local, const struct kv_slice *args,
                        uint32_t n)
{
    struct resp_conn *c = resp_conn(g);
    struct acl_call call = {local != nullptr ? resp_acl_command(local) : &acl_commands[op], args, .arg_count = n};
    struct resp_selection selection = c->in_multi ? *resp_multi_selection(c) : resp_selection(c);
    if (resp_rules_allow(g, call, selection, &c->scratch)) return true;
    resp_multi_fail(c);
    return false;
}

/* KV_BUSY: to be tried again; KV_MALFORMED: this is no client of ours. */
static enum kv_err dispatch(struct gate *g, const struct kv_slice *args, uint32_t n)
{
    struct resp_conn *c = resp_conn(g);
    if (c->mode == RESP_REPLY_SKIP) c->mode = RESP_REPLY_SKIPPING;
    enum kv_op op = kv_op_find(args[0]);
    if (!kv_op_is_redis(op)) op = KV_OP_NONE; /* kvd's own live behind the native port */
    const struct kv_op_info *info = op == KV_OP_NONE ? NULL : kv_op_info(op);
    const struct resp_command *local = info == NULL ? resp_command_find(args[0]) : NULL;

    kv_buf_clear(&c->scratch);
    if ((c->in_refused_multi || info == NULL) && refuse_transaction(g, args[0])) return answer(g, &c->scratch);
    if (info == NULL && local == NULL) {
        if (is_http(args[0])) return KV_MALFORMED;
        if (!resp_refuse_unsupported(args[0], &c->scratch)) resp_unknown_command(&c->scratch, args, n);
        resp_multi_fail(c);
        return answer(g, &c->scratch);
    }
    const char *name = info != NULL ? info->name : local->name;
    bool fits = info != NULL ? arity_fits(n - 1, info->arity_min, info->arity_max)
                             : arity_fits(n - 1, local->arity_min, local->arity_max);
    bool is_flush = kv_op_has(op, KV_CMD_FLUSH); /* Redis counts their words later */
    if (!fits && !is_flush) {
        resp_bad_arity(&c->scratch, name, NULL);
        resp_multi_fail(c);
        return refuse(g, local);
    }
    if (!c->is_authenticated && (local == NULL || local->row.right != KV_CMD_RIGHT_NONE)) {
        resp_put_error(&c->scratch, "NOAUTH Authentication required.");
        return answer(g, &c->scratch);
    }
    bool has_subcommands = local != NULL ? resp_command_has(local, KV_CMD_SUBCOMMANDS)
                                         : info->key_first == 0 && kv_op_has(op, KV_CMD_SUBCOMMANDS);
    if (has_subcommands && resp_refuse_unsupported_subcommand(name, args[1], &c->scratch)) {
        resp_multi_fail(c);
        return answer(g, &c->scratch);
    }
    c->command = name;
    if (resp_rules(g) != nullptr && !rules_allow(g, op, local, args + 1, n - 1)) return reject(g, op, local);
    g->commands++;
    if (g->services->sends_away && resp_away_refuses(g, op, local, &c->scratch)) return answer(g, &c->scratch);
    if (c->subscriber != NULL && resp_pubsub_intercepts(g, name, local, args + 1, n - 1, &c->scratch))
        return answer(g, &c->scratch);
    if (c->database != 0 || c->keyspace != KV_KEYSPACE_DEFAULT || c->in_multi || local != NULL) {
        enum resp_prepared prepared = resp_database_prepare(g, op, local, args + 1, n - 1);
        if (prepared != RESP_READY) return prepared == RESP_ANSWERED ? refuse(g, local) : KV_BUSY;
    }
    struct kv_slice copy_words[RESP_COPY_WORDS_MAX];
    if (c->zero[0] != '\0' && kv_op_has(op, KV_CMD_NAMES_DB)) args = resp_database_copy_words(g, args, &n, copy_words);
    if (c->in_multi && resp_multi_queue(g, op, local, args + 1, n - 1)) return answer(g, &c->scratch);
    if (local != NULL && c->publishers.first != NULL && !resp_multi_passes_publishers(local)) return KV_BUSY;
    if (local != NULL && !resp_rights_allow(g, local, args, n, &c->scratch)) return reject(g, op, local);
    if (local != NULL) return run_local(g, local, args + 1, n - 1);
    if (!fits) {
        resp_put_error(&c->scratch, "ERR syntax error");
        return answer(g, &c->scratch);
    }
    if (n == 2 && kv_op_has(op, KV_CMD_SUBCOMMANDS) && resp_subcommand_answer(op, args[1], &c->scratch))
        return answer(g, &c->scratch);
    return submit(g, op, info, args + 1, n - 1);
}

/* MONITOR sees a command that is known and allowed to this connection's state, once it has been taken. */
static enum kv_err dispatch_traced(struct gate *g, const struct kv_slice *args, uint32_t n)
{
    uint64_t commands = g->commands;
    struct resp_selection selection = resp_selection(resp_conn(g));
    enum kv_err err = KV_OK;
    if (resp_conn(g)->pop_batch.answered > 0) pop_batch_skip(g, args[0]);
    else err = dispatch(g, args, n);
    const struct worker *w = resp_worker(g);
    if (w != NULL && changes_are_wanted(w, CHANGES_COMMANDS) && err == KV_OK && g->commands != commands)
        resp_trace(g, resp_database_shown(g, selection), args, n);
    return err;
}

/* Output in memory, sent or not yet in order; the host closes readers at the whole limit. */
static bool output_is_full(const struct gate *g, const struct resp_conn *c)
{
    return g->out->size + c->held_bytes > gate_output_pause_bytes(g);
}

static enum kv_err feed_commands(struct gate *g, struct kv_slice in, size_t *consumed)
{
    struct resp_conn *c = resp_conn(g);
    struct resp_parser *p = &c->parser;
    c->active_ns = env_now_ns(g->services->env);
    size_t prefetched = 0;
    *consumed = 0;
    while (*consumed < in.size && !g->closing) {
        if (c->auth_pending || c->awaits_multi || c->blocked != NULL || output_is_full(g, c)) return KV_BUSY;
        if (c->lookup.is_open || (c->listener != NULL && resp_listener_holds(g))) return KV_BUSY;
        if (c->awaits_long && c->head != c->tail) return KV_BUSY;
        struct resp_limits limits = {!c->is_authenticated, g->services->value_bytes_max,
                                     c->in_multi ? 0 : g->services->string_bytes_max};
        size_t dropped = 0;
        enum kv_err err = KV_OK;
        struct kv_slice rest = kv_slice(in.data + *consumed, in.size - *consumed);
        if (*consumed >= prefetched && p->want == 0) prefetched = *consumed + resp_prefetch(g, rest);
        enum resp_parsed parsed = resp_parse(p, &limits, rest, &dropped);
        *consumed += dropped;
        if (parsed != RESP_PARSED || p->at > c->lookup.covered_bytes) c->lookup.covered_bytes = 0;
        switch (parsed) {
        case RESP_MORE: return KV_OK;
        case RESP_NOTHING: break;
        case RESP_PARSED:
            c->awaits_long = p->at > VALUE_WHOLE_BYTES_MAX;
            if (c->awaits_long && c->head != c->tail) err = KV_BUSY;
            else err = c->is_sentinel ? dispatch_sentinel(g, p->args, p->count) : dispatch_traced(g, p->args, p->count);
            if (err == KV_MALFORMED) *consumed = in.size;
            if (c->lookup.is_open) c->lookup.covered_bytes = in.size - *consumed;
            if (err != KV_OK) {
                if (c->mode == RESP_REPLY_SKIPPING) c->mode = RESP_REPLY_SKIP;
                resp_parser_reset(p);
                return g->closing ? KV_OK : err;
            }
            if (c->lookup.covered_bytes > 0) c->lookup.covered_bytes -= p->at;
            if (c->blocked != NULL) g->pop_copies = pop_batch_count_copies(g, rest, p->at);
            break;
        case RESP_REFUSED:
        case RESP_BROKEN:
            if (c->mode == RESP_REPLY_SKIP) c->mode = RESP_REPLY_SKIPPING;
            kv_buf_clear(&c->scratch);
            resp_put_error(&c->scratch, "%s", p->error);
            resp_multi_fail(c);
            answer(g, &c->scratch);
            if (parsed == RESP_BROKEN) {
                *consumed = in.size;
                return KV_MALFORMED;
            }
            break;
        }
        if (c->mode == RESP_REPLY_SKIPPING && parsed != RESP_NOTHING) c->mode = RESP_REPLY_ON;
        if (parsed != RESP_REFUSED) *consumed += p->at;
        resp_parser_reset(p);
    }
    if (g->closing) *consumed = in.size;
    return KV_OK;
}

static enum kv_err resp_feed(struct gate *g, struct kv_slice in, size_t *consumed)
{
    struct resp_conn *c = resp_conn(g);
    if (c->multi != NULL) resp_multi_input_begins(c);
    enum kv_err err = feed_commands(g, in, consumed);
    if (c->multi != NULL) resp_multi_input_ends(c, *consumed < in.size);
    return err;
}

static bool resp_input_ended(struct gate *g)
{
    const struct resp_conn *c = resp_conn(g);
    if (c->blocked != NULL) resp_blocking_input_ended(g);
    return c->head == c->tail && !c->lookup.is_open;
}

static void resp_seal(struct gate *g)
{
    g->is_silent = resp_conn(g)->mode == RESP_REPLY_OFF;
    if (resp_is_tracking(resp_conn(g))) resp_tracking_send(g);
}

#define RESP_OPS(opens, ...)                                                                                           \
    {                                                                                                                  \
        .ordered = true, .outlasts_elections = true, .state_bytes = sizeof(struct resp_conn), .open = (opens),         \
        .refusal = "-ERR max number of clients reached\r\n", .feed = resp_feed, .reply = resp_reply,                   \
        .close = resp_close, .is_welcome = gate_resp_is_welcome, .input_ended = resp_input_ended,                      \
        .held_bytes = resp_held_bytes, .trim = resp_trim, .seal = resp_seal, .certify = resp_user_leave,               \
        .read_undeclared = resp_tracking_read_undeclared, __VA_ARGS__                                                  \
    }
const struct gate_ops gate_resp = RESP_OPS(resp_open, .name = "resp", .send_away = resp_send_away);
const struct gate_ops gate_resp_cluster = RESP_OPS(resp_open_face, .name = "resp", .send_away = resp_send_away);
const struct gate_ops gate_resp_replica = RESP_OPS(resp_open, .name = "resp", .send_away = resp_send_away);
const struct gate_ops gate_sentinel = RESP_OPS(resp_open_sentinel, .name = "sentinel", .drain = sentinel_drain);
