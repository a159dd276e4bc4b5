#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "client/wire/resp.h"
#include "server/cluster/net/keepalive.h"
#include "server/pubsub/pubsub.h"
#include "server/request/request.h"
#include "server/txn/script/script_impl.h"

/* EVAL, FCALL and their relatives. A compiled script or library is kept in Lua's registry under its SHA-1. */
enum {
    RUN_MS_MAX = 2000, /* one execution holds the loop */
    MOOT_SHARE = 5     /* of the time that is left, for an execution that goes on after a miss */
};

uint64_t script_run_limit_ns(const struct worker *w)
{
    return w->config->script_time < KV_MS(RUN_MS_MAX) ? w->config->script_time : KV_MS(RUN_MS_MAX);
}

struct scripts *scripts_create(struct worker *w, const struct script_host *host)
{
    struct scripts *s = calloc(1, sizeof *s);
    if (s != NULL) s->w = w, s->host = host;
    return s;
}

void scripts_destroy(struct scripts *s)
{
    if (s == NULL) return;
    if (s->has_sandbox) sandbox_free(&s->sandbox);
    script_sources_clear(&s->sources);
    libraries_free(&s->functions.libraries);
    kv_buf_free(&s->args);
    kv_buf_free(&s->reply);
    free(s);
}

struct watchdog_budget script_time_from_now(const struct scripts *s)
{
    return (struct watchdog_budget){.limit_ns = script_run_limit_ns(s->w), .began_ns = env_now_ns(s->w->env)};
}

/* ---- inside the sandbox ---- */

static const char *chunk_name(const struct script_run *r)
{
    return r->is_library ? "@user_function" : "@user_script";
}

/* Replies with the text on top, as an error. */
static void reply_error(lua_State *L, struct script_run *r)
{
    struct kv_slice text = convert_text(L, -1);
    watchdog_shield(&sandbox_of(L)->watchdog);
    convert_put_line(&r->scripts->reply, RESP_ERROR, text);
    watchdog_unshield(&sandbox_of(L)->watchdog);
}

/* The message handler: makes the text of an error, with the line of the script that caused it. */
static int describe_error(lua_State *L)
{
    const struct script_run *r = sandbox_of(L)->context;
    bool has_code = lua_istable(L, 1);
    if (has_code) {
        lua_pushliteral(L, "err");
        lua_rawget(L, 1);
    }
    const char *text = lua_tostring(L, -1);
    lua_Debug frame = {.currentline = 0};
    for (int level = 1; frame.currentline <= 0 && lua_getstack(L, level, &frame) != 0; level++)
        lua_getinfo(L, "l", &frame);
    struct kv_slice name = r->function != NULL ? r->function->name : kv_str(r->sha.text);
    lua_pushlstring(L, (const char *)name.data, name.size);
    lua_pushfstring(L, "%s%s script: %s, on %s:%d.", has_code && text != NULL ? "" : "ERR ",
                    text != NULL ? text : "unknown error", lua_tostring(L, -1), chunk_name(r), frame.currentline);
    return 1;
}

static void push_arguments(lua_State *L, const struct kv_slice *args, uint32_t count)
{
    lua_createtable(L, (int)count, 0);
    for (uint32_t i = 0; i < count; i++) {
        lua_pushlstring(L, (const char *)args[i].data, args[i].size);
        lua_rawseti(L, -2, (int)i + 1);
    }
}

static bool push_compiled(lua_State *L, struct script_run *r)
{
    lua_getfield(L, LUA_REGISTRYINDEX, r->sha.text);
    if (!lua_isnil(L, -1)) return true;
    lua_pop(L, 1);
    if (sandbox_load(L, r->source, chunk_name(r)) != 0) {
        lua_pushfstring(L, "ERR Error compiling %s: %s", r->is_library ? "function" : "script (new function)",
                        lua_tostring(L, -1));
        reply_error(L, r);
        return false;
    }
    lua_pushvalue(L, -1);
    lua_setfield(L, LUA_REGISTRYINDEX, r->sha.text);
    return true;
}

/* Pops the two tables into the globals that hold them. */
static void set_arguments(lua_State *L)
{
    sandbox_set_global(L, "ARGV");
    sandbox_set_global(L, "KEYS");
}

static bool open_library(lua_State *L, struct script_run *r)
{
    lua_pushnil(L); /* or it would see those of the last script */
    lua_pushnil(L);
    set_arguments(L);
    if (function_run_top_level(L, r)) return true;
    reply_error(L, r);
    return false;
}

static int compile_and_call(lua_State *L)
{
    struct sandbox *box = sandbox_of(L);
    struct script_run *r = box->context;
    lua_pushcfunction(L, describe_error);
    r->is_compiled = push_compiled(L, r);
    if (!r->is_compiled || (r->is_library && !open_library(L, r)) || r->session == NULL) return 0;
    const struct kv_txn_command *c = r->eval;
    uint32_t key_count = kv_op_key_args(kv_op_info(c->op), c->args, c->arg_count).count;
    push_arguments(L, c->args + 2, key_count);
    push_arguments(L, c->args + 2 + key_count, c->arg_count - 2 - key_count);
    if (!r->is_library) set_arguments(L);
    if (lua_pcall(L, r->is_library ? 2 : 0, 1, 1) != 0) {
        reply_error(L, r);
        return 0;
    }
    watchdog_shield(&box->watchdog);
    bool fits = convert_to_reply(L, r->protocol, &r->scripts->reply);
    watchdog_unshield(&box->watchdog);
    if (fits || sandbox_is_ending(L)) return 0;
    r->limit = "returns more than 15 MiB, or more than 64 levels of tables";
    return sandbox_halt(L);
}

/* ---- running ---- */

struct kv_slice script_take_word(struct kv_slice *rest, const char *delimiters)
{
    struct kv_slice word = kv_slice(rest->data, 0);
    while (word.size < rest->size && memchr(delimiters, rest->data[word.size], strlen(delimiters)) == NULL) word.size++;
    size_t taken = word.size + (word.size < rest->size);
    *rest = kv_slice(rest->data + taken, rest->size - taken);
    return word;
}

/* No valid word of a first line has blanks or escapes, so the quotes around it are all that there is to remove. */
struct kv_slice script_unquote(struct kv_slice word)
{
    bool is_quoted = word.size >= 2 && (word.data[0] == '"' || word.data[0] == '\'');
    return is_quoted && word.data[word.size - 1] == word.data[0] ? kv_slice(word.data + 1, word.size - 2) : word;
}

bool script_refuse(struct kv_buf *out, const char *why, struct kv_slice word)
{
    struct kv_buf text = {0};
    kv_buf_append_text(&text, why);
    kv_buf_append_slice(&text, word);
    convert_put_line(out, RESP_ERROR, kv_buf_slice(&text));
    kv_buf_free(&text);
    return false;
}

static void heed_flags(struct script_run *r, uint32_t flags)
{
    r->is_read_only |= (flags & SCRIPT_NO_WRITES) != 0;
    r->allows_oom |= (flags & SCRIPT_ALLOW_OOM) != 0;
}

static bool take_flags(struct script_run *r, struct kv_slice flags, struct kv_buf *out)
{
    while (flags.size > 0) {
        struct kv_slice name = script_take_word(&flags, ",");
        if (script_flag_of(name) == 0) return script_refuse(out, "ERR Unexpected flag in script shebang: ", name);
        heed_flags(r, script_flag_of(name));
    }
    return true;
}

/* "#!lua flags=no-writes,.." on the first line. The line break stays, so that lines keep their numbers.
 * False: an error is appended to `out`. */
static bool take_shebang(struct script_run *r, struct kv_buf *out)
{
    struct kv_slice s = r->source;
    if (s.size < 2 || memcmp(s.data, "#!", 2) != 0) return true;
    const uint8_t *end = memchr(s.data, '\n', s.size);
    if (end == NULL) return script_refuse(out, "ERR Invalid script shebang", kv_str(""));
    r->source = kv_slice(end, s.size - (size_t)(end - s.data));
    if (r->is_library) return true; /* function_inspect() has checked that line */
    struct kv_slice line = kv_slice(s.data, (size_t)(end - s.data)), engine = script_take_word(&line, SCRIPT_SPACES);
    if (!kv_slice_eq(engine, kv_str("#!lua")))
        return script_refuse(out, "ERR Unexpected engine in script shebang: ", engine);
    while (line.size > 0) {
        struct kv_slice option = script_unquote(script_take_word(&line, SCRIPT_SPACES)), flags = option;
        if (option.size == 0) continue;
        if (!kv_slice_eq(script_take_word(&flags, "="), kv_str("flags")) || option.size == strlen("flags"))
            return script_refuse(out, "ERR Unknown lua shebang option: ", option);
        if (!take_flags(r, script_unquote(flags), out)) return false;
    }
    return true;
}

static void refuse_late(const struct script_run *r, struct kv_buf *out)
{
    uint64_t limit_ns = r->scripts->w->config->script_time, one_ns = script_run_limit_ns(r->scripts->w);
    if (r->session != NULL && r->session->time.limit_ns < one_ns)
        resp_put_error(
            out, "ERR script ran for more than %" PRIu64 " ms (limit.script_time) in %" PRIu32 " runs (applied: no)",
            limit_ns / KV_MS(1), r->session->execution_count);
    else if (one_ns < limit_ns)
        resp_put_error(out, "ERR script ran for more than %d ms in one run (applied: no)", RUN_MS_MAX);
    else
        resp_put_error(out, "ERR script ran for more than %" PRIu64 " ms (limit.script_time) (applied: no)",
                       limit_ns / KV_MS(1));
}

/* The same for a call whoever sends it again, and whether by source or by SHA-1. Never 0. */
static uint64_t call_hash(const struct script_run *r)
{
    uint64_t hash = kv_hash64(kv_str(r->sha.text), r->session != NULL ? r->session->keyspace : 0);
    for (uint32_t i = !r->is_library; r->eval != NULL && i < r->eval->arg_count; i++)
        hash = kv_hash64(r->eval->args[i], hash);
    return hash | 1;
}

/* In a signal handler. The node may not live to answer, and then the call is sent to the next one. */
static void warn_peers(struct sandbox *box)
{
    const struct script_run *r = box->context;
    const struct worker *w = r->scripts->w;
    if (w->o.keepalive == NULL) return;
    uint64_t hash = call_hash(r);
    keepalive_note_culprit(w->o.keepalive, hash, env_now_ns(w->env));
    keepalive_report_culprit(w->o.keepalive, hash);
}

static bool has_crashed_before(const struct script_run *r)
{
    struct worker *w = r->scripts->w;
    uint64_t now_ns = worker_event_now_ns(w);
    if (w->o.keepalive == NULL || !keepalive_has_culprit(w->o.keepalive, NULL, now_ns)) return false;
    uint64_t hash = call_hash(r);
    return keepalive_has_culprit(w->o.keepalive, &hash, now_ns);
}

static enum kv_err refuse_crashed(const struct script_run *r, struct kv_buf *out)
{
    if (r->session != NULL) r->session->has_crashed = true;
    resp_put_error(out, "ERR " SCRIPT_CRASHED " (applied: no)");
    return KV_TOO_BIG;
}

enum kv_err script_run_source(struct script_run *r, uint64_t seed, struct watchdog_budget *time, struct kv_buf *out)
{
    struct scripts *s = r->scripts;
    struct kv_slice whole = r->source;
    if (!take_shebang(r, out)) return KV_OK;
    bool declares_writes = r->source.size != whole.size && !r->is_read_only && r->execution != NULL;
    if (declares_writes && !txn_execution_declare_writes(r->execution, r->allows_oom, out)) return KV_OK;
    if (has_crashed_before(r)) return refuse_crashed(r, out);
    if (!s->has_sandbox) s->has_sandbox = sandbox_init(&s->sandbox, s->w->env, script_open_redis);
    if (!s->has_sandbox) {
        resp_put_error(out, "ERR the node cannot create the timer that scripts need");
        return KV_OK;
    }
    kv_buf_clear(&s->reply);
    s->sandbox.random = seed;
    s->sandbox.on_crash = warn_peers;
    enum sandbox_outcome outcome = sandbox_run(&s->sandbox, compile_and_call, r, time);
    if (outcome == SANDBOX_CRASHED) {
        JOURNAL(s->w->journal, client, ERROR, "script-crashed", "sha=%s action=\"the node stops\"", r->sha.text);
        return refuse_crashed(r, out);
    }
    if (r->is_compiled && !r->is_library && !script_sources_add(&s->sources, &r->sha, whole))
        outcome = SANDBOX_NODE_FULL;
    if (outcome == SANDBOX_RETURNED && !s->reply.failed) kv_buf_append_slice(out, kv_buf_slice(&s->reply));
    else if (outcome == SANDBOX_NO_TIME) refuse_late(r, out);
    else if (outcome == SANDBOX_NO_MEMORY)
        resp_put_error(out, "ERR script needs more than %d MiB of memory (applied: no)",
                       SANDBOX_MEMORY_BYTES_MAX >> 20);
    else if (outcome == SANDBOX_BROKEN) resp_put_error(out, "ERR script failed inside the interpreter (applied: no)");
    else if (outcome != SANDBOX_HALTED)
        resp_put_error(out, "ERR the node has no memory left for the script (applied: no)");
    else if (r->limit != NULL) resp_put_error(out, "ERR script %s (applied: no)", r->limit);
    else return KV_CLOSED;
    bool is_whole = outcome == SANDBOX_RETURNED && !s->reply.failed;
    kv_buf_clear(&s->reply);
    kv_buf_shrink(&s->reply, 64 << 10);
    return is_whole ? KV_OK : KV_TOO_BIG;
}

bool script_load(struct scripts *s, struct kv_slice source, struct script_sha *sha, struct kv_buf *out)
{
    struct script_run r = {.scripts = s, .sha = script_sha_of(source), .source = source};
    struct watchdog_budget time = script_time_from_now(s);
    *sha = r.sha;
    return script_run_source(&r, 0, &time, out) == KV_OK && r.is_compiled;
}

/* False: an error is appended to `out`. */
static bool find_function(struct script_run *r, struct kv_buf *out)
{
    r->function = function_store_find(r->scripts, r->eval->args[0], out);
    if (r->function == NULL) return false;
    if (r->is_read_only && (r->function->flags & SCRIPT_NO_WRITES) == 0)
        return script_refuse(out, "ERR Can not execute a script with write flag using *_ro command.", kv_str(""));
    heed_flags(r, r->function->flags);
    r->is_library = true;
    r->source = r->function->library->code;
    r->sha = r->function->library->sha;
    return true;
}

static enum kv_err evaluate(struct txn_scripts *runner, struct txn_execution *e, const struct kv_txn_command *eval,
                            struct kv_buf *reply)
{
    struct script_session *session = container_of(runner, struct script_session, runner);
    struct script_run r = {.scripts = session->scripts,
                           .session = session,
                           .execution = e,
                           .eval = eval,
                           .source = eval->args[0],
                           .is_read_only = kv_op_info(eval->op)->kind == KV_OP_KIND_R,
                           .protocol = 2};
    if (kv_op_has(eval->op, KV_CMD_BY_NAME)) {
        if (!find_function(&r, reply)) return KV_OK;
    } else if (!kv_op_has(eval->op, KV_CMD_BY_SHA)) {
        r.sha = script_sources_sha_of(&r.scripts->sources, r.source);
    } else if (!script_sha_parse(eval->args[0], &r.sha) ||
               !script_sources_find(&r.scripts->sources, &r.sha, &r.source)) {
        bool is_unsure = worker_event_now_ns(r.scripts->w) < r.scripts->unsure_ns;
        resp_put_error(reply, "NOSCRIPT No matching script%s. Please use EVAL.",
                       is_unsure ? " on this node, and partition 0 does not answer" : "");
        return KV_OK;
    }
    if (session->script_count++ == 0) session->time.began_ns = env_now_ns(r.scripts->w->env);
    session->time.is_moot = session->miss_count;
    uint64_t seed =
        kv_hash64(kv_slice(&session->script_count, sizeof session->script_count), txn_execution_context(e)->seed);
    return script_run_source(&r, seed, &session->time, reply);
}

/* ---- sessions ---- */

void script_session_init(struct script_session *s, struct scripts *scripts, uint32_t keyspace)
{
    *s = (struct script_session){.runner.run = evaluate, .scripts = scripts, .keyspace = keyspace};
    s->time.limit_ns = script_run_limit_ns(scripts->w);
}

void script_session_restart(struct script_session *s)
{
    s->script_count = 0;
    s->has_read_time = false;
    s->earlier_ns += s->time.used_ns;
    uint64_t one_ns = script_run_limit_ns(s->scripts->w), all_ns = s->scripts->w->config->script_time;
    uint64_t left_ns = s->earlier_ns < all_ns ? all_ns - s->earlier_ns : 0;
    s->time =
        (struct watchdog_budget){.limit_ns = left_ns < one_ns ? left_ns : one_ns, .moot_ns = left_ns / MOOT_SHARE};
    s->execution_count += left_ns > 0;
    kv_buf_clear(&s->runner.messages);
}

/* Only the node that answers a request publishes. If a client has repeated the request itself, another node may have
 * done so already. So those subscribers are disconnected, like any that may have missed a message. */
void script_session_publish(struct script_session *s, const struct request *request)
{
    struct worker *w = s->scripts->w;
    struct kv_slice rest = kv_buf_slice(&s->runner.messages);
    struct resp_value v[3]; /* is_sharded or a mark, channel, payload */
    bool is_doubtful = false;
    while (rest.size > 0) {
        for (int i = 0; i < 3; i++) (void)resp_next(&rest, SIZE_MAX, &v[i]);
        if (v[0].number == TXN_MESSAGES_LOST) pubsub_report_lost(w, UINT64_MAX);
        else if (v[0].number == TXN_MESSAGES_RECORDED)
            is_doubtful =
                request == NULL || memcmp(request->body.client, w->routing->client_id, SESSION_PROCESS_BYTES) != 0;
        else if (is_doubtful) pubsub_report_lost(w, pubsub_channel_bit(v[1].text));
        else
            (void)pubsub_publish(
                w, &(struct pubsub_message){s->keyspace, v[0].number != 0, v[1].text, .payload = v[2].text});
    }
    kv_buf_clear(&s->runner.messages);
}

void script_session_free(struct script_session *s)
{
    kv_buf_free(&s->runner.messages);
}
