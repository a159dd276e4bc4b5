#include "server/script/sandbox.h"

#include <lua5.1/lua-cjson.h> /* needs lua.h first */

/* cjson.encode, cjson.decode and cjson.null, from lua-cjson. It allocates outside Lua's heap, so its work is bounded
 * beforehand and then shielded. Its settings are left out, since they would outlast the script. */
enum { DEPTH_MAX = 1000, VALUE_COST_BYTES = 16 };

/* A table may hold another one many times, so its text can be far larger than its memory. */
static void charge(lua_State *L, int depth, size_t *cost) // NOLINT(misc-no-recursion): bounded by DEPTH_MAX
{
    *cost += VALUE_COST_BYTES + (lua_type(L, -1) == LUA_TSTRING ? lua_objlen(L, -1) : 0);
    if (*cost > SANDBOX_CODEC_BYTES_MAX) luaL_error(L, "Cannot serialise, the value is too large");
    if (!lua_istable(L, -1)) return;
    if (depth == DEPTH_MAX) luaL_error(L, "Cannot serialise, excessive nesting (%d)", depth + 1);
    luaL_checkstack(L, 3, "Cannot serialise");
    for (lua_pushnil(L); lua_next(L, -2) != 0; lua_pop(L, 1)) {
        if (lua_type(L, -2) == LUA_TSTRING) *cost += lua_objlen(L, -2);
        charge(L, depth + 1, cost);
    }
}

static int call_shielded(lua_State *L)
{
    struct watchdog *w = &sandbox_of(L)->watchdog;
    lua_pushvalue(L, lua_upvalueindex(1));
    lua_insert(L, 1);
    watchdog_shield(w);
    int status = lua_pcall(L, lua_gettop(L) - 1, 1, 0);
    watchdog_unshield(w);
    return status == 0 ? 1 : luaL_error(L, "%s", lua_tostring(L, -1));
}

static int encode(lua_State *L)
{
    size_t cost = 0;
    luaL_checkany(L, 1);
    charge(L, 0, &cost);
    return call_shielded(L);
}

static int decode(lua_State *L)
{
    luaL_argcheck(L, lua_objlen(L, 1) <= SANDBOX_CODEC_BYTES_MAX, 1, "the text is too large");
    return call_shielded(L);
}

void sandbox_open_json(lua_State *L)
{
    struct watchdog *w = &sandbox_of(L)->watchdog;
    watchdog_shield(w);
    lua_pushcfunction(L, luaopen_cjson);
    lua_call(L, 0, 1);
    lua_getfield(L, -1, "encode_keep_buffer"); /* the state is dropped without running finalizers */
    lua_pushboolean(L, false);
    lua_call(L, 1, 0);
    watchdog_unshield(w);

    lua_newtable(L);
    lua_getfield(L, -2, "encode");
    lua_pushcclosure(L, encode, 1);
    lua_setfield(L, -2, "encode");
    lua_getfield(L, -2, "decode");
    lua_pushcclosure(L, decode, 1);
    lua_setfield(L, -2, "decode");
    lua_getfield(L, -2, "null");
    lua_setfield(L, -2, "null");
    lua_replace(L, -2);
}
