#include <stdio.h>

#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/cluster/keyspaces.h"
#include "server/commands/copy_db.h"
#include "server/commands/exec_command.h"
#include "server/commands/help.h"
#include "server/commands/types/exec_usage.h"
#include "server/core/feature.h"
#include "server/request/access/access.h"
#include "server/txn/script/script_impl.h"

/* The library `redis`. Commands run under a shield and touch no Lua value, so nothing can jump out of them. */

static struct script_run *run_of(lua_State *L)
{
    return sandbox_of(L)->context;
}

/* ---- commands ---- */

/* Checks a command against the rules of the script's user. If `reply` is given, a denial is logged and appended to it.
 * A guest leaves every denial to its origin, so that it shows in the ACL LOG of the client's node. */
static bool rules_allow(struct script_run *r, const struct kv_slice *words, uint32_t count, struct kv_buf *reply)
{
    struct script_session *s = r->session;
    struct worker *w = r->scripts->w;
    const char *user;
    if (s->ticket == 0) return true;
    const struct acl_command *command = acl_command_find(words[0]);
    const struct acl_rules *rules = access_rules_of_ticket(w, s->ticket, &user);
    s->needs_origin |= access_version(w) < s->access_version;
    if (command == nullptr || rules == nullptr) return true;
    struct acl_call call = {acl_subcommand(command, words + 1, count - 1), words + 1, .arg_count = count - 1};
    if (rules->names_databases) call.database = access_database(w, user, s->keyspace);
    struct acl_verdict v = acl_check(rules, &call);
    if (v.reason == ACL_ALLOWED || reply == nullptr) return v.reason == ACL_ALLOWED;
    s->needs_origin |= s->is_guest;
    bool is_moot = s->miss_count != nullptr && *s->miss_count > 0, is_sort = v.reason >= ACL_DENIED_SORT_BY;
    if (!s->is_guest && !is_moot && !is_sort)
        (void)access_log_denial(w, user, &s->peer, "lua", v.reason, acl_object(&call, v));
    struct kv_buf why = {};
    kv_buf_append_text(&why, is_sort ? "ERR " : "ERR ACL failure in script: ");
    acl_explain(user, &call, v, false, &why);
    convert_put_line(reply, RESP_ERROR, kv_buf_slice(&why));
    reply->failed |= why.failed;
    kv_buf_free(&why);
    return false;
}

static bool run_command(struct script_run *r, struct kv_slice *words, uint32_t count, struct kv_buf *reply)
{
    struct kv_txn_command c = {kv_op_find(words[0]), words + 1, count - 1};
    if (!rules_allow(r, words, count, reply)) return true;
    if (exec_word(words[0], "MEMORY") && usage_is_meant(c.args, c.arg_count))
        return !usage_check(c.args, c.arg_count, reply) ||
               txn_execution_call(r->execution, &(struct kv_txn_command){KV_OP_KVUSAGE, c.args + 1, 1}, reply);
    if (!kv_op_has(c.op, KV_CMD_LUA)) return script_run_keyless(r, words, count, reply);
    if (help_answer(c.op, c.args, c.arg_count, reply)) return true;
    const struct kv_op_info *info = kv_op_info(c.op);
    const char *error = NULL;
    bool has_arity =
        c.arg_count >= (uint32_t)info->arity_min && (info->arity_max < 0 || c.arg_count <= (uint32_t)info->arity_max);
    if (!has_arity) error = SCRIPT_WRONG_ARITY;
    else if (kv_op_feature(c.op) > feature_level(r->scripts->w)) error = "ERR " FEATURE_REFUSAL;
    else if (r->is_read_only && info->kind == KV_OP_KIND_W) error = SCRIPT_READ_ONLY;
    else if (kv_op_has(c.op, KV_CMD_NAMES_DB) &&
             !copy_db_resolve(keyspaces_database(r->scripts->w, r->session->keyspace), words + 1, &c.arg_count))
        error = "ERR " COPY_DB_REFUSAL " (applied: no)";
    if (error == NULL) return txn_execution_call(r->execution, &c, reply);
    resp_put_error(reply, "%s", error);
    return true;
}

/* Turns numbers into text as Redis does, with more digits than Lua. False: an argument is of another type. */
static bool spell_arguments(lua_State *L)
{
    for (int i = lua_gettop(L); i > 0; i--) {
        if (lua_type(L, i) == LUA_TSTRING) continue;
        if (lua_type(L, i) != LUA_TNUMBER) return false;
        char text[RESP_DOUBLE_BYTES];
        struct kv_slice spelled = resp_format_double(lua_tonumber(L, i), text);
        lua_pushlstring(L, (const char *)spelled.data, spelled.size);
        lua_replace(L, i);
    }
    return true;
}

/* The arguments are strings. Returns the reply in the script's protocol; empty: the script must halt. */
static struct kv_slice call_shielded(lua_State *L, struct script_run *r)
{
    struct kv_buf *args = &r->scripts->args, *reply = &sandbox_of(L)->scratch[0], *shaped = &sandbox_of(L)->scratch[1];
    uint32_t count = (uint32_t)lua_gettop(L);
    kv_buf_clear(args);
    kv_buf_clear(reply);
    kv_buf_clear(shaped);
    struct kv_slice *words = (void *)kv_buf_reserve(args, count * sizeof *words);
    for (uint32_t i = 0; i < count && words != NULL; i++) words[i] = convert_text(L, (int)i + 1);
    reply->size_max = server_limits.txn_reply_bytes;
    bool goes_on = words != NULL && run_command(r, words, count, reply);
    reply->size_max = 0;
    if (goes_on && !reply->failed) (r->protocol == 2 ? resp_to_resp2 : resp_to_resp3)(kv_buf_slice(reply), shaped);
    if (words == NULL || reply->failed || shaped->failed) r->limit = "gets a reply of more than 15 MiB";
    return goes_on && r->limit == NULL ? kv_buf_slice(shaped) : kv_str("");
}

/* Pushes the reply. True: it is an error. */
static bool push_reply(lua_State *L)
{
    struct script_run *r = run_of(L);
    struct kv_slice reply;
    if (r->is_registering) {
        reply = kv_str("-ERR the top level of a library cannot call commands\r\n");
    } else if (lua_gettop(L) == 0) {
        reply = kv_str("-ERR Please specify at least one argument for this redis lib call\r\n");
    } else if (!spell_arguments(L)) {
        reply = kv_str("-ERR Lua redis lib command arguments must be strings or integers\r\n");
    } else if (sandbox_is_ending(L)) {
        reply = kv_str("");
    } else {
        watchdog_shield(&sandbox_of(L)->watchdog);
        reply = call_shielded(L, r);
        watchdog_unshield(&sandbox_of(L)->watchdog);
    }
    if (reply.size == 0) return sandbox_halt(L);
    bool is_error = reply.data[0] == RESP_ERROR;
    lua_settop(L, 0); /* the arguments may have filled the stack */
    convert_to_lua(L, &reply, r->protocol);
    return is_error;
}

static int call(lua_State *L)
{
    return push_reply(L) ? lua_error(L) : 1;
}

static int protected_call(lua_State *L)
{
    (void)push_reply(L);
    return 1;
}

/* ---- rights ---- */

/* To run at all, it needed the right to read its keyspace, or to write it. */
bool script_client_has(struct script_run *r, bool is_on_cluster, enum access_right right)
{
    struct script_session *s = r->session;
    enum access_right proven = kv_op_writes(r->eval->op) ? RIGHT_WRITE : RIGHT_READ;
    if (right <= (is_on_cluster ? RIGHT_NONE : proven)) return true;
    s->needs_origin |= s->is_guest;
    return right <= (is_on_cluster ? s->cluster_right : s->right);
}

static int acl_check_cmd(lua_State *L)
{
    struct script_run *r = run_of(L);
    struct kv_slice words[] = {convert_text(L, 1), convert_text(L, 2)};
    struct script_need need;
    if (r->is_registering) return luaL_error(L, "the top level of a library has no user");
    if (lua_gettop(L) == 0) return luaL_error(L, "Please specify at least one argument for this redis lib call");
    if (!r->scripts->host->need_of(words, lua_gettop(L) > 1 ? 2 : 1, &need)) {
        convert_push_field(L, "err", kv_str("ERR Invalid command passed to redis.acl_check_cmd()"));
        return lua_error(L);
    }
    if (!spell_arguments(L)) return luaL_error(L, "Lua redis lib command arguments must be strings or integers");
    uint32_t count = (uint32_t)lua_gettop(L);
    struct kv_slice *all = lua_newuserdata(L, count * sizeof *all);
    for (uint32_t i = 0; i < count; i++) all[i] = convert_text(L, (int)i + 1);
    watchdog_shield(&sandbox_of(L)->watchdog);
    bool is_allowed = script_client_has(r, need.is_on_cluster, need.right) && rules_allow(r, all, count, nullptr);
    watchdog_unshield(&sandbox_of(L)->watchdog);
    lua_pushboolean(L, is_allowed);
    return 1;
}

/* ---- helpers ---- */

static bool has_one_string(lua_State *L)
{
    if (lua_gettop(L) == 1 && lua_type(L, 1) == LUA_TSTRING) return true;
    convert_push_field(L, "err", kv_str("ERR wrong number or type of arguments"));
    return false;
}

static int status_reply(lua_State *L)
{
    if (has_one_string(L)) convert_push_field(L, "ok", convert_text(L, 1));
    return 1;
}

/* The first of several words is the error's code. */
static int error_reply(lua_State *L)
{
    if (!has_one_string(L)) return 1;
    const char *text = lua_tostring(L, 1);
    text += text[0] == '-';
    lua_pushfstring(L, "%s%s", strchr(text, ' ') == NULL ? "ERR " : "", text);
    convert_push_field(L, "err", convert_text(L, -1));
    return 1;
}

static int sha1hex(lua_State *L)
{
    if (lua_gettop(L) != 1) return luaL_error(L, "wrong number of arguments");
    struct kv_slice text = convert_text(L, 1);
    watchdog_shield(&sandbox_of(L)->watchdog);
    struct script_sha sha = script_sha_of(text);
    watchdog_unshield(&sandbox_of(L)->watchdog);
    lua_pushstring(L, sha.text);
    return 1;
}

static int setresp(lua_State *L)
{
    lua_Integer protocol = luaL_checkinteger(L, 1);
    if (protocol != 2 && protocol != 3) return luaL_error(L, "RESP version must be 2 or 3.");
    run_of(L)->protocol = (int)protocol;
    return 0;
}

/* Effects are always replicated. */
static int replicate_commands(lua_State *L)
{
    lua_pushboolean(L, true);
    return 1;
}

/* No debugger is ever attached. */
static int refuse_breakpoint(lua_State *L)
{
    lua_pushboolean(L, false);
    return 1;
}

static int do_nothing(lua_State *L)
{
    (void)L;
    return 0;
}

int script_open_redis(lua_State *L)
{
    static const luaL_Reg functions[] = {{"call", call},
                                         {"pcall", protected_call},
                                         {"status_reply", status_reply},
                                         {"error_reply", error_reply},
                                         {"sha1hex", sha1hex},
                                         {"setresp", setresp},
                                         {"replicate_commands", replicate_commands},
                                         {"acl_check_cmd", acl_check_cmd},
                                         {"register_function", function_register},
                                         {"set_repl", do_nothing},
                                         {"log", do_nothing},
                                         {"debug", do_nothing},
                                         {"breakpoint", refuse_breakpoint},
                                         {NULL, NULL}};
    static const struct {
        const char *name;
        int value;
    } constants[] = {
        {"LOG_DEBUG", 0}, {"LOG_VERBOSE", 1}, {"LOG_NOTICE", 2},   {"LOG_WARNING", 3}, {"REPL_NONE", 0},
        {"REPL_AOF", 1},  {"REPL_SLAVE", 2},  {"REPL_REPLICA", 2}, {"REPL_ALL", 3},    {"REDIS_VERSION_NUM", 0x70400}};
    lua_newtable(L);
    luaL_register(L, NULL, functions);
    for (size_t i = 0; i < sizeof constants / sizeof constants[0]; i++) {
        lua_pushinteger(L, constants[i].value);
        lua_setfield(L, -2, constants[i].name);
    }
    lua_pushliteral(L, "7.4.0");
    lua_setfield(L, -2, "REDIS_VERSION");
    sandbox_make_read_only(L);
    lua_pushvalue(L, -1);
    sandbox_add_library(L, "redis");
    sandbox_add_library(L, "server"); /* as Valkey calls it */
    return 0;
}
