#include <lua5.1/lualib.h>
#include <math.h>
#include <time.h>

#include <lua5.1/lua-bitop.h> /* needs lua.h first */

#include "client/base/hash.h"
#include "server/txn/script/sandbox.h"

/* The part of Lua's standard library that scripts get. Globals are listed by name, so that nothing slips in. Functions
 * that trust their arguments get a guard, whose upvalue is the original. getfenv, setfenv and newproxy are left out,
 * and the strings' metatable is read-only, because scripts could reach each other through them (CVE-2025-46818). */
enum { PATTERN_BYTES_MAX = 4096 }; /* the matcher recurses for each item of a pattern */

static int call_original(lua_State *L)
{
    return lua_tocfunction(L, lua_upvalueindex(1))(L);
}

static int guard_raw_read(lua_State *L)
{
    if (lua_gettop(L) > 0) sandbox_look_through(L, 1);
    return call_original(L);
}

static int guard_raw_write(lua_State *L)
{
    return lua_istable(L, 1) && sandbox_is_read_only(L, 1) ? sandbox_refuse_write(L) : call_original(L);
}

/* The upvalues are the guarded next() and the original one, which is quicker for ordinary tables. */
static int list_pairs(lua_State *L)
{
    luaL_checktype(L, 1, LUA_TTABLE);
    lua_pushvalue(L, lua_upvalueindex(sandbox_is_read_only(L, 1) ? 1 : 2));
    lua_pushvalue(L, 1);
    lua_pushnil(L);
    return 3;
}

static int guard_pattern(lua_State *L)
{
    luaL_argcheck(L, lua_objlen(L, 2) <= PATTERN_BYTES_MAX, 2, "pattern is too long");
    return call_original(L);
}

static int guard_find(lua_State *L)
{
    bool is_plain = lua_toboolean(L, 4);
    return is_plain ? call_original(L) : guard_pattern(L);
}

static int int_argument(lua_State *L, int index, lua_Number fallback)
{
    lua_Number number = luaL_optnumber(L, index, fallback);
    luaL_argcheck(L, number >= INT_MIN && number <= INT_MAX, index, "out of range");
    return (int)number;
}

/* The original overflows an int while it counts the results (CVE-2025-46817). A table with a few large keys has a
 * length that does this too. */
static int unpack_range(lua_State *L)
{
    luaL_checktype(L, 1, LUA_TTABLE);
    int64_t first = int_argument(L, 2, 1), count = int_argument(L, 3, (lua_Number)lua_objlen(L, 1)) - first + 1;
    if (count <= 0) return 0;
    if (count > LUAI_MAXCSTACK || !lua_checkstack(L, (int)count)) return luaL_error(L, "too many results to unpack");
    for (int64_t i = 0; i < count; i++) lua_rawgeti(L, 1, (int)(first + i));
    return (int)count;
}

/* The original overruns its buffer for the lowest int (CVE-2024-31449). */
static int guard_tohex(lua_State *L)
{
    if (!lua_isnoneornil(L, 2)) {
        lua_pushnumber(L, fmax(-8, fmin(8, luaL_checknumber(L, 2))));
        lua_replace(L, 2);
    }
    return call_original(L);
}

/* The collector's settings would outlast the script. */
static int guard_collectgarbage(lua_State *L)
{
    (void)luaL_checkoption(L, 1, "collect", (const char *const[]){"collect", "count", "step", NULL});
    return call_original(L);
}

/* As in Redis, pcall() turns the error table of redis.call() into its text. */
static int guard_pcall(lua_State *L)
{
    int count = call_original(L);
    if (count != 2 || lua_toboolean(L, -2) || !lua_istable(L, -1)) return count;
    lua_pushliteral(L, "err");
    lua_rawget(L, -2);
    if (lua_isstring(L, -1)) lua_replace(L, -2);
    else lua_pop(L, 1);
    return count;
}

static int load_text(lua_State *L)
{
    size_t size;
    const char *source = luaL_checklstring(L, 1, &size);
    if (sandbox_load(L, kv_slice(source, size), luaL_optstring(L, 2, source)) == 0) return 1;
    lua_pushnil(L);
    lua_insert(L, -2);
    return 2;
}

/* Joins the pieces that the reader returns, so that the text passes the same checks as that of loadstring(). */
static int load_pieces(lua_State *L)
{
    luaL_checktype(L, 1, LUA_TFUNCTION);
    lua_pushstring(L, luaL_optstring(L, 2, "=(load)"));
    lua_insert(L, 2);
    lua_settop(L, 2);
    lua_pushliteral(L, "");
    for (;; lua_concat(L, 2)) {
        lua_pushvalue(L, 1);
        bool has_failed = lua_pcall(L, 0, 1, 0) != 0;
        if (!has_failed && (lua_isnil(L, -1) || (lua_isstring(L, -1) && lua_objlen(L, -1) == 0))) break;
        if (!has_failed && lua_isstring(L, -1)) continue;
        if (!has_failed) lua_pushliteral(L, "reader function must return a string");
        lua_pushnil(L);
        lua_insert(L, -2);
        return 2;
    }
    lua_pop(L, 1);
    lua_replace(L, 1);
    return load_text(L);
}

static int read_cpu_clock(lua_State *L)
{
    lua_pushnumber(L, (lua_Number)clock() / CLOCKS_PER_SEC);
    return 1;
}

/* A script may run several times, and must draw the same numbers in each. */
static int draw_number(lua_State *L)
{
    lua_Number fraction = (lua_Number)(kv_random_next(&sandbox_of(L)->random) >> 11) * 0x1p-53;
    int count = lua_gettop(L);
    if (count > 2) return luaL_error(L, "wrong number of arguments");
    if (count == 0) {
        lua_pushnumber(L, fraction);
        return 1;
    }
    lua_Number low = count == 2 ? trunc(luaL_checknumber(L, 1)) : 1, high = trunc(luaL_checknumber(L, count));
    luaL_argcheck(L, low <= high, count, "interval is empty");
    lua_pushnumber(L, low + floor(fraction * (high - low + 1)));
    return 1;
}

static int seed_numbers(lua_State *L)
{
    sandbox_of(L)->random = (uint64_t)luaL_checkinteger(L, 1);
    return 0;
}

static const struct {
    const char *library, *name;
    lua_CFunction function;
} replacements[] = {
    {"_G", "unpack", unpack_range},
    {"_G", "pcall", guard_pcall},
    {"_G", "collectgarbage", guard_collectgarbage},
    {"_G", "loadstring", load_text},
    {"_G", "load", load_pieces},
    {"_G", "next", guard_raw_read},
    {"_G", "rawget", guard_raw_read},
    {"_G", "rawset", guard_raw_write},
    {"table", "foreach", guard_raw_read},
    {"table", "insert", guard_raw_write},
    {"table", "remove", guard_raw_write},
    {"table", "sort", guard_raw_write},
    {"string", "find", guard_find},
    {"string", "match", guard_pattern},
    {"string", "gmatch", guard_pattern},
    {"string", "gfind", guard_pattern},
    {"string", "gsub", guard_pattern},
    {"math", "random", draw_number},
    {"math", "randomseed", seed_numbers},
    {"bit", "tohex", guard_tohex},
};

static const char *const globals[] = {
    "_VERSION",   "assert",       "collectgarbage", "error",    "gcinfo",   "getmetatable", "ipairs",
    "loadstring", "next",         "pairs",          "pcall",    "rawequal", "rawget",       "rawset",
    "select",     "setmetatable", "tonumber",       "tostring", "type",     "unpack",       "xpcall",
    "coroutine",  "string",       "table",          "math",     "bit",      "load",         "os"};

void sandbox_open_stdlib(lua_State *L)
{
    static const lua_CFunction openers[] = {luaopen_base, luaopen_string, luaopen_table, luaopen_math, luaopen_bit};
    for (size_t i = 0; i < sizeof openers / sizeof openers[0]; i++) {
        lua_pushcfunction(L, openers[i]);
        lua_call(L, 0, 0);
    }
    for (size_t i = 0; i < sizeof replacements / sizeof replacements[0]; i++) {
        lua_getglobal(L, replacements[i].library);
        lua_getfield(L, -1, replacements[i].name);
        lua_pushcclosure(L, replacements[i].function, 1);
        lua_setfield(L, -2, replacements[i].name);
        lua_pop(L, 1);
    }
    lua_getglobal(L, "next");
    (void)lua_getupvalue(L, -1, 1);
    lua_pushcclosure(L, list_pairs, 2);
    lua_setglobal(L, "pairs");
    luaL_register(L, "os", (const luaL_Reg[]){{"clock", read_cpu_clock}, {}});
    lua_pop(L, 1);

    lua_pushliteral(L, ""); /* Its metatable leads to the string library itself, so scripts see a stand-in. */
    lua_getmetatable(L, -1);
    lua_newtable(L);
    lua_getglobal(L, "string");
    sandbox_make_read_only(L);
    lua_setglobal(L, "string");
    lua_getglobal(L, "string");
    lua_setfield(L, -2, "__index");
    sandbox_make_read_only(L);
    lua_setfield(L, -2, "__metatable");
    lua_pop(L, 2);

    lua_newtable(L);
    for (size_t i = 0; i < sizeof globals / sizeof globals[0]; i++) {
        lua_getglobal(L, globals[i]);
        lua_setfield(L, -2, globals[i]);
    }
}
