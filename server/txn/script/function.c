#include "client/wire/resp.h"
#include "server/commands/collection/collection_args.h"
#include "server/txn/script/script_impl.h"

/* A library in the sandbox. Its top level runs when it is loaded, to list its functions, and again before each call,
 * to make that function's closure. So no call sees what another has left in the library's locals. */
static const char CALLBACK[] = "callback"; /* in the registry, while the top level runs */

/* ---- redis.register_function ---- */

static int refuse(lua_State *L, const char *why)
{
    lua_pushfstring(L, "ERR %s", why);
    convert_push_field(L, "err", convert_text(L, -1));
    return lua_error(L);
}

static uint32_t take_flags(lua_State *L)
{
    uint32_t flags = 0;
    if (!lua_istable(L, -1))
        refuse(L, "flags argument to redis.register_function must be a table representing function flags");
    for (int i = 1; i <= (int)lua_objlen(L, -1); i++) {
        lua_rawgeti(L, -1, i);
        uint32_t flag = script_flag_of(convert_text(L, -1));
        if (flag == 0) refuse(L, "unknown flag given");
        flags |= flag;
        lua_pop(L, 1);
    }
    return flags;
}

/* The text stays in the table, which keeps it from the collector. */
static struct kv_slice take_text(lua_State *L, const char *why_not)
{
    if (lua_type(L, -1) != LUA_TSTRING) refuse(L, why_not);
    return convert_text(L, -1);
}

/* Leaves the callback at index 2, as the positional form has it. */
static void take_named_arguments(lua_State *L, struct library_function *f)
{
    if (!lua_istable(L, 1))
        refuse(L, "calling redis.register_function with a single argument is only applicable to Lua table "
                  "(representing named arguments).");
    lua_settop(L, 2);
    for (lua_pushnil(L); lua_next(L, 1) != 0; lua_pop(L, 1)) {
        struct kv_slice key = lua_type(L, -2) == LUA_TSTRING ? convert_text(L, -2) : kv_str("");
        if (exec_word(key, "FUNCTION_NAME")) {
            f->name = take_text(L, "function_name argument given to redis.register_function must be a string");
        } else if (exec_word(key, "DESCRIPTION")) {
            f->description = take_text(L, "description argument given to redis.register_function must be a string");
        } else if (exec_word(key, "FLAGS")) {
            f->flags = take_flags(L);
        } else if (exec_word(key, "CALLBACK")) {
            if (!lua_isfunction(L, -1))
                refuse(L, "callback argument given to redis.register_function must be a function");
            lua_pushvalue(L, -1);
            lua_replace(L, 2);
        } else {
            refuse(L, "unknown argument given to redis.register_function");
        }
    }
    if (f->name.data == NULL) refuse(L, "redis.register_function must get a function name argument");
    if (lua_isnil(L, 2)) refuse(L, "redis.register_function must get a callback argument");
}

static void list_function(lua_State *L, struct script_run *r, const struct library_function *f)
{
    if (!library_name_is_valid(f->name))
        refuse(L, "Function names can only contain letters, numbers, or underscores(_) and must be at least one "
                  "character long");
    watchdog_shield(&sandbox_of(L)->watchdog);
    library_put_function(f, r->registered);
    watchdog_unshield(&sandbox_of(L)->watchdog);
    if (++r->registered_count <= LIBRARY_FUNCTIONS_MAX && r->registered->size <= LIBRARIES_BYTES_MAX) return;
    r->limit = "registers more than 10,000 functions, or 8 MiB of names and descriptions";
    sandbox_halt(L);
}

int function_register(lua_State *L)
{
    struct script_run *r = sandbox_of(L)->context;
    struct library_function f = {0};
    if (!r->is_registering) return refuse(L, "redis.register_function can only be called on FUNCTION LOAD command");
    if (lua_gettop(L) == 1) take_named_arguments(L, &f);
    else if (lua_gettop(L) != 2) return refuse(L, "wrong number of arguments to redis.register_function");
    else if (!lua_isstring(L, 1)) return refuse(L, "first argument to redis.register_function must be a string");
    else if (!lua_isfunction(L, 2)) return refuse(L, "second argument to redis.register_function must be a function");
    else f.name = convert_text(L, 1);
    if (r->function == NULL) {
        list_function(L, r, &f);
    } else if (kv_slice_eq(f.name, r->function->name)) {
        lua_pushvalue(L, 2);
        lua_setfield(L, LUA_REGISTRYINDEX, CALLBACK);
    }
    return 0;
}

/* ---- the top level ---- */

bool function_run_top_level(lua_State *L, struct script_run *r)
{
    r->is_registering = true;
    int status = lua_pcall(L, 0, 0, 0);
    r->is_registering = false;
    lua_getfield(L, LUA_REGISTRYINDEX, CALLBACK);
    lua_pushnil(L);
    lua_setfield(L, LUA_REGISTRYINDEX, CALLBACK);
    if (status == 0 && (r->function == NULL || !lua_isnil(L, -1))) return true;
    if (status == 0) {
        lua_pushliteral(L, "ERR the library does not always register this function");
        return false;
    }
    lua_pop(L, 1);
    bool has_code = lua_istable(L, -1);
    if (has_code) {
        lua_pushliteral(L, "err");
        lua_rawget(L, -2);
    }
    const char *text = lua_tostring(L, -1);
    lua_pushfstring(L, "ERR Error registering functions: %s%s", has_code && text != NULL ? "" : "ERR ",
                    text != NULL ? text : "unknown error");
    return false;
}

/* ---- loading ---- */

/* "#!lua name=NAME" on the first line. `name` is zeroed at first. */
static bool parse_metadata(struct kv_slice code, struct kv_slice *name, struct kv_buf *out)
{
    if (code.size < 2 || memcmp(code.data, "#!", 2) != 0)
        return script_refuse(out, "ERR Missing library metadata", kv_str(""));
    const uint8_t *end = memchr(code.data, '\n', code.size);
    if (end == NULL) return script_refuse(out, "ERR Invalid library metadata", kv_str(""));
    struct kv_slice line = kv_slice(code.data + 2, (size_t)(end - code.data) - 2);
    struct kv_slice engine = script_take_word(&line, SCRIPT_SPACES);
    while (line.size > 0) {
        struct kv_slice option = script_unquote(script_take_word(&line, SCRIPT_SPACES)), value = option;
        if (option.size == 0) continue;
        if (!exec_word(script_take_word(&value, "="), "NAME") || option.size == strlen("name"))
            return script_refuse(out, "ERR Invalid metadata value given: ", option);
        if (name->data != NULL)
            return script_refuse(out, "ERR Invalid metadata value, name argument was given multiple times", kv_str(""));
        *name = script_unquote(value);
    }
    if (name->data == NULL) resp_put_error(out, "ERR Library name was not given");
    else if (!library_name_is_valid(*name))
        resp_put_error(out, "ERR Library names can only contain letters, numbers, or underscores(_) and must be at "
                            "least one character long");
    else if (!exec_word(engine, "LUA")) resp_put_error(out, "ERR Engine '%.*s' not found", ARGS_QUOTED(engine));
    else return true;
    return false;
}

bool function_inspect(struct scripts *s, struct kv_slice code, struct watchdog_budget *time, struct kv_buf *library,
                      struct kv_buf *out)
{
    struct kv_slice name = {0};
    if (!parse_metadata(code, &name, out)) return false;
    struct kv_buf functions = {0};
    struct script_run r = {
        .scripts = s, .sha = script_sha_of(code), .source = code, .is_library = true, .registered = &functions};
    size_t before = out->size;
    (void)script_run_source(&r, 0, time, out);
    if (out->size == before && r.registered_count == 0) resp_put_error(out, "ERR No functions registered");
    if (functions.failed) out->failed = true;
    bool is_good = out->size == before && !out->failed;
    if (is_good) library_put(name, code, kv_buf_slice(&functions), r.registered_count, library);
    kv_buf_free(&functions);
    return is_good;
}
