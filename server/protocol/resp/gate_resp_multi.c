#include "server/commands/evict.h"
#include "server/protocol/resp/gate_resp_multi.h"

#include <stdio.h>
#include <stdlib.h>

#include "server/commands/copy_db.h"
#include "server/commands/txn/txn_plan.h"
#include "server/commands/types/exec_usage.h"
#include "server/core/limits.h"
#include "server/protocol/resp/gate_resp_database.h"
#include "server/protocol/resp/gate_resp_pubsub.h"
#include "server/protocol/resp/gate_resp_rights.h"
#include "server/protocol/resp/gate_resp_subcommand.h"

enum {
    ARGUMENT_OVERHEAD_BYTES = 16, /* charged against the limit, for its slice here and its framing later */
    WATCH_OVERHEAD_BYTES = 32,
    PUBLISHERS_BYTES_MAX = 4 << 20 /* of resp_conn.publishers and the next EXEC; beyond it that runs alone */
};

/* A command that the gateway answers itself. It runs after the commit, and its reply is spliced in. */
struct local_command {
    const struct resp_command *command;
    const struct kv_slice *args;
    uint32_t arg_count;
    uint32_t position; /* how many data commands come before it */
    uint32_t keyspace; /* selected by then */
    struct kv_slice words[3]; /* its name and first arguments, which decide its right */
    uint32_t word_count;
    enum kv_op help_of; /* the data command whose HELP it is; `command` then only gives the right */
};

struct resp_multi {
    struct kv_arena memory;                     /* of all arguments */
    struct kv_buf conditions, commands, locals; /* arrays of kv_txn_condition, kv_txn_command, local_command */
    uint32_t item_count;
    size_t size_bytes;
    uint32_t keyspace; /* of its keys; 0: it has none yet */
    struct resp_selection selected; /* after the SELECTs that are queued */
    struct resp_multi *next;        /* in resp_conn.publishers */
    uint64_t slot;                  /* likewise */
    uint64_t access_serial;         /* access_serial() had this value at MULTI. */
    bool has_failed;
    bool is_admitted;   /* by admit_whole(), and EXEC then had to wait */
    bool needs_gateway; /* for more than to publish */
    bool has_backlog;                /* the connection's last input has not been used up */
    const struct kv_slice *watching; /* the keys of the WATCH under way; NULL during EXEC */
    uint32_t watching_count;
};

bool resp_has_transactions(const struct gate *g)
{
    const struct resp_conn *c = g->state;
    return g->services->has_transactions != NULL && g->services->has_transactions(g->services->node, c->keyspace);
}

static void multi_free(struct resp_multi *m)
{
    if (m == NULL) return;
    kv_arena_free(&m->memory);
    kv_buf_free(&m->conditions);
    kv_buf_free(&m->commands);
    kv_buf_free(&m->locals);
    free(m);
}

size_t resp_multi_bytes(const struct resp_multi *m)
{
    return sizeof *m + m->memory.size + m->conditions.size + m->commands.size + m->locals.size;
}

void resp_multi_reset(struct resp_conn *c)
{
    multi_free(c->multi);
    c->multi = NULL;
    c->in_multi = false;
}

/* NULL: that EXEC publishes nothing. */
static struct resp_multi *take_publisher(struct resp_conn *c, uint64_t slot)
{
    struct resp_publishers *p = &c->publishers;
    struct resp_multi *before = NULL, *m = p->first;
    for (; m != NULL && m->slot < slot; m = m->next) before = m;
    if (m == NULL || m->slot != slot) return NULL;
    *(before == NULL ? &p->first : &before->next) = m->next;
    if (p->last == m) p->last = before;
    p->bytes -= resp_multi_bytes(m);
    return m;
}

static void add_publisher(struct resp_conn *c, struct resp_multi *m, uint64_t slot)
{
    struct resp_publishers *p = &c->publishers;
    m->slot = slot;
    m->next = NULL;
    *(p->last == NULL ? &p->first : &p->last->next) = m;
    p->last = m;
    p->bytes += resp_multi_bytes(m);
}

void resp_multi_close(struct resp_conn *c)
{
    resp_multi_reset(c);
    while (c->publishers.first != NULL) multi_free(take_publisher(c, c->publishers.first->slot));
}

bool resp_multi_passes_publishers(const struct resp_command *command)
{
    return command->run == resp_run_multi || command->run == resp_run_exec || command->run == resp_run_ping;
}

void resp_multi_fail(struct resp_conn *c)
{
    if (c->in_multi) c->multi->has_failed = true;
}

void resp_multi_abort(struct resp_conn *c, struct kv_buf *error)
{
    struct kv_slice text = kv_buf_slice(error);
    char cause[512];
    resp_multi_reset(c);
    if (error->failed) return;
    assert(text.size >= strlen("-\r\n") && text.data[0] == RESP_ERROR);
    size_t skipped = text.size > strlen("-ERR ") && memcmp(text.data, "-ERR ", 5) == 0 ? 5 : 1;
    (void)snprintf(cause, sizeof cause, "%.*s", (int)(text.size - skipped - 2), (const char *)text.data + skipped);
    kv_buf_clear(error);
    resp_put_error(error, "EXECABORT Transaction discarded because of: %s", cause);
}

/* A client whose only WATCH was refused believes that it watches nothing, and sends no UNWATCH before it returns the
 * connection to a pool. So the refusal aborts only a transaction that was sent before the client could read it. */
void resp_multi_input_begins(struct resp_conn *c)
{
    const struct resp_multi *m = c->multi;
    bool is_idle = !m->has_backlog && !c->in_multi && !c->awaits_multi;
    if (m->has_failed && is_idle && m->conditions.size == 0) resp_multi_reset(c);
}

void resp_multi_input_ends(struct resp_conn *c, bool has_backlog)
{
    c->multi->has_backlog = has_backlog;
}

/* NULL: out of memory. The connection ends then, or the commands behind a MULTI would run one by one. */
static struct resp_multi *multi_of(struct gate *g, struct kv_buf *out)
{
    struct resp_conn *c = resp_conn(g);
    if (c->multi == NULL) c->multi = calloc(1, sizeof *c->multi);
    if (c->multi == NULL) out->failed = true;
    return c->multi;
}

struct resp_selection *resp_multi_selection(struct resp_conn *c)
{
    assert(c->in_multi);
    return &c->multi->selected;
}

void resp_multi_fail_watch(struct gate *g, struct kv_buf *out)
{
    struct resp_multi *m = multi_of(g, out);
    if (m != NULL) m->has_failed = true;
}

/* ---- collecting. Whatever returns false or NULL has put an error into `out`. ---- */

static struct kv_slice *keep_args(struct resp_multi *m, const struct kv_slice *args, uint32_t count, struct kv_buf *out)
{
    for (uint32_t i = 0; i < count; i++) m->size_bytes += args[i].size + ARGUMENT_OVERHEAD_BYTES;
    if (m->item_count > server_limits.txn_items || m->size_bytes > server_limits.txn_request_bytes) {
        resp_put_error(out, "ERR transaction exceeds %u commands or %s", server_limits.txn_items,
                       limit_text(server_limits.txn_request_bytes).text);
        return NULL;
    }
    struct kv_slice *copies = kv_arena_alloc(&m->memory, count * sizeof *copies);
    for (uint32_t i = 0; i < count && copies != NULL; i++) {
        copies[i] = kv_arena_copy(&m->memory, args[i]);
        if (copies[i].data == NULL) copies = NULL;
    }
    if (copies == NULL) resp_put_error(out, "BUSY out of memory");
    return copies;
}

static bool admit_keys(struct gate *g, uint32_t keyspace, const struct kv_txn_command *command, struct kv_buf *out)
{
    struct resp_conn *c = resp_conn(g);
    struct kv_request request = {.op = command->op, .args = command->args, .arg_count = command->arg_count};
    if (c->is_face && !resp_face_admits(g, kv_op_info(command->op), &request)) return false;
    if (c->multi->keyspace == 0) c->multi->keyspace = keyspace;
    if (c->multi->keyspace == keyspace) return true;
    resp_put_error(out, "ERR the keys of a transaction must be in one keyspace");
    return false;
}

static bool refuse_command(const char *name, struct kv_buf *out)
{
    resp_put_error(out, "ERR %s is not allowed inside a transaction", name);
    return false;
}

static bool queue_data(struct gate *g, struct kv_txn_command command, struct kv_buf *out)
{
    struct resp_multi *m = resp_conn(g)->multi;
    if (!kv_op_has(command.op, KV_CMD_MULTI)) return refuse_command(kv_op_info(command.op)->name, out);
    if (!admit_keys(g, m->selected.keyspace, &command, out)) return false;
    /* As in Redis, bad syntax fails only its own command at EXEC, but a bad subcommand refuses all. So does a key or
     * value over the limit. */
    enum kv_err err = exec_check(command.op, command.args, command.arg_count, g->services->value_bytes_max, out);
    if (err == KV_TOO_BIG || (err != KV_OK && resp_subcommand_is_checked_early(command.op))) return false;
    kv_buf_clear(out);
    struct kv_slice *args = keep_args(m, command.args, command.arg_count, out);
    if (args == NULL) return false;
    command.args = args;
    bool is_foreign =
        kv_op_has(command.op, KV_CMD_NAMES_DB) &&
        copy_db_names_other(g->services->database_of(g->services->node, m->keyspace), args, command.arg_count);
    if (is_foreign) resp_put_error(out, "ERR " COPY_DB_REFUSAL " (applied: no)");
    else kv_buf_append(&m->commands, &command, sizeof command);
    return !is_foreign;
}

static bool answers_at_once(const struct local_command *local)
{
    if (!resp_command_has(local->command, KV_CMD_MULTI)) return false;
    return local->command->run != resp_run_client ||
           (!resp_word(local->args[0], "REPLY") && !resp_word(local->args[0], "KILL"));
}

static bool queue_local(struct gate *g, struct local_command local, struct kv_buf *out)
{
    struct resp_multi *m = resp_conn(g)->multi;
    if (!answers_at_once(&local)) return refuse_command(local.command->name, out);
    if (local.command->run == resp_run_select && !resp_database_choose(g, local.args[0], &m->selected, out))
        return false;
    local.position = (uint32_t)(m->commands.size / sizeof(struct kv_txn_command));
    local.args = keep_args(m, local.args, local.arg_count, out);
    if (local.args == NULL) return false;
    local.keyspace = m->selected.keyspace;
    local.words[local.word_count++] = kv_str(local.command->name);
    for (uint32_t i = 0; i < local.arg_count && local.word_count < sizeof local.words / sizeof *local.words; i++)
        local.words[local.word_count++] = local.args[i];
    kv_buf_append(&m->locals, &local, sizeof local);
    m->needs_gateway |= local.command->run != resp_run_publish && local.command->run != resp_run_spublish;
    return true;
}

bool resp_multi_queue(struct gate *g, enum kv_op op, const struct resp_command *local, const struct kv_slice *args,
                      uint32_t count)
{
    if (local != NULL && resp_command_has(local, KV_CMD_UNQUEUED)) return false;
    struct resp_conn *c = resp_conn(g);
    c->multi->item_count++;
    struct local_command queued = {.command = local, .args = args, .arg_count = count};
    if (local == NULL && help_answer(op, args, count, &c->scratch)) {
        kv_buf_clear(&c->scratch);
        queued.command = resp_command_find(kv_str("PING"));
        queued.help_of = op;
    }
    bool is_queued;
    if (local != NULL && local->run == resp_run_memory && usage_is_meant(args, count))
        is_queued = usage_check(args, count, &c->scratch) &&
                    queue_data(g, (struct kv_txn_command){KV_OP_KVUSAGE, args + 1, 1}, &c->scratch);
    else if (queued.command != NULL) is_queued = queue_local(g, queued, &c->scratch);
    else is_queued = queue_data(g, (struct kv_txn_command){op, args, count}, &c->scratch);
    if (is_queued) resp_put_status(&c->scratch, "QUEUED");
    else resp_multi_fail(c);
    return true;
}

/* ---- replies ---- */

static void move_value(struct kv_slice *from, struct kv_buf *to)
{
    const uint8_t *start = from->data;
    struct resp_value v;
    for (int64_t left = 1; left > 0 && resp_next(from, SIZE_MAX, &v) == KV_OK; left--) {
        if ((v.type == RESP_ARRAY || v.type == RESP_SET) && !v.is_null) left += v.number;
        if (v.type == RESP_MAP) left += 2 * v.number;
    }
    kv_buf_append(to, start, (size_t)(from->data - start));
}

static struct resp_multi *take_multi(struct resp_conn *c)
{
    struct resp_multi *m = c->multi;
    c->multi = NULL;
    c->in_multi = false;
    return m;
}

/* Ends a transaction that has committed, and frees it. `replies` is the array of its data commands. */
static void finish_exec(struct gate *g, struct resp_multi *m, struct kv_slice replies, struct kv_buf *out)
{
    struct resp_conn *c = resp_conn(g);
    const struct local_command *locals = (const void *)m->locals.data;
    size_t local_count = m->locals.size / sizeof *locals;
    struct resp_value header = {0};
    (void)resp_next(&replies, SIZE_MAX, &header);
    resp_put_array(out, (size_t)header.number + local_count);
    struct kv_buf value = {0};
    c->in_exec = true;
    for (size_t i = 0, moved = 0; i < local_count; i++) {
        for (; moved < locals[i].position; moved++) move_value(&replies, out);
        kv_buf_clear(&value);
        if (out->size > 2 * (size_t)server_limits.txn_reply_bytes)
            resp_put_error(&value, "ERR not run: the reply is too large");
        else if (locals[i].help_of != KV_OP_NONE)
            (void)help_answer(locals[i].help_of, locals[i].args, locals[i].arg_count, &value);
        else if (resp_rights_allow(g, locals[i].command, locals[i].words, locals[i].word_count, &value))
            (void)locals[i].command->run(g, locals[i].args, locals[i].arg_count, &value);
        kv_buf_append_slice(out, kv_buf_slice(&value));
    }
    c->in_exec = false;
    kv_buf_append_slice(out, replies);
    kv_buf_free(&value);
    multi_free(m);
}

static int64_t next_number(struct kv_slice *from)
{
    struct resp_value v = {0};
    (void)resp_next(from, 0, &v);
    return v.number;
}

static bool finish_watch(struct resp_multi *m, const struct kv_reply *reply, struct kv_buf *out)
{
    const struct kv_slice *keys = m->watching;
    struct kv_slice value = reply->value;
    m->watching = NULL;
    if (reply->err != KV_OK || next_number(&value) != 3 * (int64_t)m->watching_count) {
        m->has_failed = true; /* a pipelined EXEC must not run unguarded */
        return false;
    }
    for (uint32_t i = 0; i < m->watching_count; i++) {
        struct kv_txn_condition condition = {.key = keys[i], .test = (enum kv_txn_test)next_number(&value)};
        condition.version.epoch = (uint32_t)next_number(&value);
        condition.version.index = (uint64_t)next_number(&value);
        kv_buf_append(&m->conditions, &condition, sizeof condition);
    }
    resp_put_status(out, "OK");
    return true;
}

static void answer(struct gate *g, uint64_t id, struct kv_buf *out)
{
    if (out->failed) g->closing = true;
    resp_slot_answer(g, id, kv_buf_slice(out));
    resp_pubsub_send_own(g);
    kv_buf_free(out);
}

/* Frees `m`, which may be NULL if it had no command of the gateway. */
static bool answer_exec(struct gate *g, struct resp_multi *m, const struct kv_reply *reply)
{
    struct kv_buf out = {0};
    if (m != NULL && reply->err == KV_OK && reply->value.size > 0 && reply->value.data[0] == RESP_ARRAY) {
        finish_exec(g, m, reply->value, &out);
    } else {
        multi_free(m);
        if (reply->err == KV_CONDITION) resp_put_null_array(&out);
        else if (reply->err != KV_OVER_BUDGET || reply->applied == KV_APPLIED_MAYBE) return false;
        else resp_put_error(&out, "EXECABORT Transaction discarded because of: OOM " OVER_BUDGET_TEXT);
    }
    answer(g, reply->id, &out);
    return true;
}

bool resp_exec_reply(struct gate *g, const struct kv_reply *reply)
{
    return answer_exec(g, take_publisher(resp_conn(g), reply->id), reply);
}

bool resp_multi_reply(struct gate *g, const struct kv_reply *reply)
{
    struct resp_conn *c = resp_conn(g);
    struct kv_buf out = {0};
    c->awaits_multi = false;
    if (c->multi->watching == NULL) return answer_exec(g, take_multi(c), reply);
    if (!finish_watch(c->multi, reply, &out)) return false;
    answer(g, reply->id, &out);
    return true;
}

/* ---- commands ---- */

static enum resp_ran say(struct kv_buf *out, const char *line)
{
    kv_buf_append_text(out, line);
    kv_buf_append_text(out, "\r\n");
    return RESP_RAN;
}

/* Nothing else is open on the connection, so only a lack of memory can refuse it. */
static enum resp_ran submit(struct gate *g, const struct kv_txn_command *command, struct kv_buf *out)
{
    struct resp_conn *c = resp_conn(g);
    struct kv_request request = {.op = command->op, .args = command->args, .arg_count = command->arg_count};
    request.keyspace = c->multi->keyspace;
    c->awaits_multi = true;
    if (resp_submit(g, kv_op_info(request.op), &request) == KV_OK) return RESP_LATER;
    out->failed = true;
    return RESP_RAN;
}

enum resp_ran resp_run_multi(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    (void)a, (void)n;
    struct resp_conn *c = resp_conn(g);
    if (c->in_multi) return say(out, "-ERR MULTI calls can not be nested");
    if (multi_of(g, out) == NULL) return RESP_RAN;
    c->in_multi = true;
    c->multi->selected = resp_selection(c);
    if (resp_worker(g) != nullptr) c->multi->access_serial = access_serial(resp_worker(g));
    return say(out, "+OK");
}

static bool has_writes(const struct kv_txn_body *body)
{
    for (uint32_t i = 0; i < body->command_count; i++)
        if (kv_op_writes(body->commands[i].op)) return true;
    return false;
}

/* The connection goes on behind it. The reply may come inside the call. */
static enum resp_ran submit_pipelined(struct gate *g, const struct kv_slice args[2], bool is_reader)
{
    struct resp_conn *c = resp_conn(g);
    struct kv_request request = {.op = KV_OP_TXN, .args = args, .arg_count = 2, .keyspace = c->multi->keyspace};
    struct resp_multi *m = take_multi(c);
    bool publishes = m->locals.size > 0;
    if (publishes) add_publisher(c, m, c->tail);
    if (resp_submit_exec(g, &request, is_reader) != KV_OK) {
        c->multi = publishes ? take_publisher(c, c->tail) : m;
        c->in_multi = true;
        return RESP_WAITS;
    }
    if (!publishes) multi_free(m);
    return RESP_LATER;
}

/* A transaction with commands of the gateway is admitted whole, as one request in each of its keyspaces. */
static bool admit_whole(struct gate *g, const struct kv_txn_body *body, struct kv_buf *out)
{
    const struct resp_multi *m = resp_conn(g)->multi;
    const struct local_command *locals = (const void *)m->locals.data;
    struct kv_slice name = kv_str("EXEC");
    struct kv_buf demands = {0};
    struct access_demand data = {m->keyspace, RIGHT_READ, .counts = true, .words = &name, .word_count = 1};
    for (uint32_t i = 0; i < body->command_count; i++)
        if (kv_op_right(body->commands[i].op) != KV_CMD_RIGHT_READ) data.right = RIGHT_WRITE;
    if (m->keyspace != 0) kv_buf_append(&demands, &data, sizeof data);
    for (size_t i = 0; i < m->locals.size / sizeof *locals; i++) {
        const struct local_command *l = &locals[i];
        struct access_demand d = resp_rights_demand(l->command, l->keyspace, l->words, l->word_count);
        d.counts = true;
        if (d.right != RIGHT_NONE) kv_buf_append(&demands, &d, sizeof d);
    }
    uint32_t count = (uint32_t)(demands.size / sizeof data);
    bool is_admitted = !demands.failed && (count == 0 || resp_rights_admit(g, (const void *)demands.data, count, out));
    if (demands.failed) resp_put_error(out, "BUSY out of memory (applied: no)");
    kv_buf_free(&demands);
    return is_admitted;
}

/* Each command was checked when it was queued, but the user's rules may have changed since. */
static bool rules_allow_queued(struct gate *g, const struct kv_txn_body *body, struct kv_buf *out)
{
    const struct resp_multi *m = resp_conn(g)->multi;
    struct kv_reply refusal;
    if (resp_rules(g) == nullptr || m->access_serial == access_serial(resp_worker(g))) return true;
    for (uint32_t i = 0; i < body->command_count; i++) {
        const struct kv_txn_command *c = &body->commands[i];
        struct kv_request q = {.op = c->op, .args = c->args, .arg_count = c->arg_count, .keyspace = m->keyspace};
        if (access_permits(resp_worker(g), &g->caller, &g->peer, &q, &refusal)) continue;
        resp_error_of(g, &refusal, false, out);
        return false;
    }
    acl_each(const struct local_command, l, m->locals)
    {
        struct acl_call call = {resp_acl_command(l->command), l->args, .arg_count = l->arg_count};
        if (l->help_of != KV_OP_NONE) call.command = &acl_commands[l->help_of];
        if (!resp_rules_allow(g, call, (struct resp_selection){.keyspace = l->keyspace}, out)) return false;
    }
    return true;
}

/* Returns whether later commands may be submitted before this EXEC is answered. Its reply must not depend on the
 * connection's state. An EXEC that only reads may run twice, so it must not publish either. */
static bool may_pipeline(const struct resp_conn *c, const struct resp_multi *m, bool is_reader)
{
    if (m->keyspace == 0 || m->conditions.size > 0 || m->needs_gateway || c->listener != NULL) return false;
    if (m->locals.size > 0 && (is_reader || c->subscriber != NULL)) return false;
    return c->publishers.bytes + m->size_bytes < PUBLISHERS_BYTES_MAX;
}

enum resp_ran resp_run_exec(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    (void)a, (void)n;
    struct resp_conn *c = resp_conn(g);
    struct resp_multi *m = c->multi;
    if (!c->in_multi) return say(out, "-ERR EXEC without MULTI");
    struct kv_txn_body body = {.conditions = (const void *)m->conditions.data,
                               .condition_count = (uint32_t)(m->conditions.size / sizeof *body.conditions),
                               .commands = (const void *)m->commands.data,
                               .command_count = (uint32_t)(m->commands.size / sizeof *body.commands)};
    bool is_reader = !has_writes(&body), is_pipelined = may_pipeline(c, m, is_reader);
    if (c->head != c->tail && !is_pipelined) return RESP_WAITS;
    struct kv_buf bytes = {0};
    enum resp_ran ran = RESP_RAN;
    kv_txn_encode(&body, &bytes);
    if (m->has_failed || m->conditions.failed || m->commands.failed || m->locals.failed || bytes.failed) {
        resp_multi_reset(c);
        say(out, "-EXECABORT Transaction discarded because of previous errors.");
    } else if (!rules_allow_queued(g, &body, out) ||
               (m->locals.size > 0 && !m->is_admitted && !admit_whole(g, &body, out))) {
        resp_multi_reset(c);
    } else if (m->keyspace == 0) {
        finish_exec(g, take_multi(c), kv_str("*0\r\n"), out);
    } else {
        /* The reply may come inside the call and free the queue, so the key is copied too. */
        size_t body_bytes = bytes.size;
        kv_buf_append_slice(&bytes, kv_txn_first_key(&body));
        struct kv_slice args[] = {{bytes.data + body_bytes, bytes.size - body_bytes}, {bytes.data, body_bytes}};
        g->caller.is_counted = m->is_admitted = m->locals.size > 0;
        ran = is_pipelined ? submit_pipelined(g, args, is_reader)
                           : submit(g, &(struct kv_txn_command){KV_OP_TXN, args, 2}, out);
        g->caller.is_counted = false;
    }
    kv_buf_free(&bytes);
    return ran;
}

enum resp_ran resp_run_discard(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    return resp_conn(g)->in_multi ? resp_run_unwatch(g, a, n, out) : say(out, "-ERR DISCARD without MULTI");
}

enum resp_ran resp_run_watch(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    struct resp_conn *c = resp_conn(g);
    if (c->in_multi) return say(out, "-ERR WATCH inside MULTI is not allowed");
    if (!resp_has_transactions(g)) return say(out, "-ERR WATCH needs a cp keyspace");
    if (c->head != c->tail) return RESP_WAITS;
    struct resp_multi *m = multi_of(g, out);
    if (m == NULL) return RESP_RAN;
    struct kv_txn_command watch = {KV_OP_TXWATCH, a, n};
    m->item_count += n;
    m->size_bytes += (size_t)n * WATCH_OVERHEAD_BYTES;
    m->watching = admit_keys(g, c->keyspace, &watch, out) ? keep_args(m, a, n, out) : NULL;
    m->watching_count = n;
    if (m->watching != NULL) return submit(g, &watch, out);
    m->has_failed = true;
    return RESP_RAN;
}

enum resp_ran resp_run_unwatch(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    (void)a, (void)n;
    resp_multi_reset(resp_conn(g));
    return say(out, "+OK");
}
