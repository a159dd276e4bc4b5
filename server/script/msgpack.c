#include <math.h>

#include "server/script/sandbox.h"

/* The interface of Redis's cmsgpack, on msgpack-c. */
enum { PACK_DEPTH_MAX = 16 }; /* deeper tables become nil */

static int append(void *context, const char *bytes, size_t size)
{
    struct sandbox *s = context;
    watchdog_shield(&s->watchdog);
    kv_buf_append(&s->scratch[0], bytes, size);
    watchdog_unshield(&s->watchdog);
    return 0;
}

static void pack_number(msgpack_packer *p, lua_Number number)
{
    if (number == trunc(number) && number >= -0x1p63 && number < 0x1p63) msgpack_pack_int64(p, (int64_t)number);
    else if ((lua_Number)(float)number == number) msgpack_pack_float(p, (float)number);
    else msgpack_pack_double(p, number);
}

/* Counts the entries of the table on top. True: its keys are 1 to that count. */
static bool is_sequence(lua_State *L, size_t *count)
{
    bool has_indexes_only = true;
    lua_Number highest = 0;
    for (lua_pushnil(L); lua_next(L, -2) != 0; lua_pop(L, 1), ++*count) {
        lua_Number key = lua_type(L, -2) == LUA_TNUMBER ? lua_tonumber(L, -2) : 0;
        has_indexes_only = has_indexes_only && key >= 1 && key == trunc(key);
        highest = fmax(highest, key);
    }
    return has_indexes_only && highest == (lua_Number)*count;
}

/* Packs the value on top, and pops it. */
static void pack_value(lua_State *L, msgpack_packer *p, int depth) // NOLINT(misc-no-recursion): bounded by depth
{
    const struct kv_buf *packed = &sandbox_of(L)->scratch[0];
    size_t size = 0;
    if (lua_type(L, -1) == LUA_TSTRING) {
        const char *text = lua_tolstring(L, -1, &size);
        msgpack_pack_str(p, size);
        msgpack_pack_str_body(p, text, size);
    } else if (lua_type(L, -1) == LUA_TNUMBER) {
        pack_number(p, lua_tonumber(L, -1));
    } else if (lua_isboolean(L, -1)) {
        (void)(lua_toboolean(L, -1) ? msgpack_pack_true(p) : msgpack_pack_false(p));
    } else if (!lua_istable(L, -1) || depth == PACK_DEPTH_MAX) {
        msgpack_pack_nil(p);
    } else if (is_sequence(L, &size)) {
        msgpack_pack_array(p, size);
        for (int i = 1; i <= (int)size; i++) {
            lua_rawgeti(L, -1, i);
            pack_value(L, p, depth + 1);
        }
    } else {
        msgpack_pack_map(p, size);
        for (lua_pushnil(L); lua_next(L, -2) != 0;) {
            lua_pushvalue(L, -2);
            pack_value(L, p, depth + 1);
            pack_value(L, p, depth + 1);
        }
    }
    if (packed->failed || packed->size > SANDBOX_CODEC_BYTES_MAX) luaL_error(L, "The value is too large to pack.");
    lua_pop(L, 1);
}

static int pack(lua_State *L)
{
    struct sandbox *s = sandbox_of(L);
    int count = lua_gettop(L);
    luaL_argcheck(L, count > 0, 1, "MessagePack pack needs input.");
    luaL_checkstack(L, 4 * (PACK_DEPTH_MAX + 1), "too many arguments");
    msgpack_packer packer;
    msgpack_packer_init(&packer, s, append);
    kv_buf_clear(&s->scratch[0]);
    for (int i = 1; i <= count; i++) {
        lua_pushvalue(L, i);
        pack_value(L, &packer, 0);
    }
    lua_pushlstring(L, (const char *)s->scratch[0].data, s->scratch[0].size);
    return 1;
}

static void push_object(lua_State *L, const msgpack_object *o) // NOLINT(misc-no-recursion): msgpack-c bounds the depth
{
    luaL_checkstack(L, 3, "too many values to unpack");
    switch (o->type) {
    case MSGPACK_OBJECT_NIL: lua_pushnil(L); break;
    case MSGPACK_OBJECT_BOOLEAN: lua_pushboolean(L, o->via.boolean); break;
    case MSGPACK_OBJECT_POSITIVE_INTEGER: lua_pushnumber(L, (lua_Number)o->via.u64); break;
    case MSGPACK_OBJECT_NEGATIVE_INTEGER: lua_pushnumber(L, (lua_Number)o->via.i64); break;
    case MSGPACK_OBJECT_FLOAT32:
    case MSGPACK_OBJECT_FLOAT64: lua_pushnumber(L, o->via.f64); break;
    case MSGPACK_OBJECT_STR: lua_pushlstring(L, o->via.str.ptr, o->via.str.size); break;
    case MSGPACK_OBJECT_BIN: lua_pushlstring(L, o->via.bin.ptr, o->via.bin.size); break;
    case MSGPACK_OBJECT_EXT: luaL_error(L, "Bad data format in input."); break;
    case MSGPACK_OBJECT_ARRAY:
        lua_createtable(L, (int)o->via.array.size, 0);
        for (uint32_t i = 0; i < o->via.array.size; i++) {
            push_object(L, &o->via.array.ptr[i]);
            lua_rawseti(L, -2, (int)i + 1);
        }
        break;
    case MSGPACK_OBJECT_MAP:
        lua_createtable(L, 0, (int)o->via.map.size);
        for (uint32_t i = 0; i < o->via.map.size; i++) {
            push_object(L, &o->via.map.ptr[i].key);
            push_object(L, &o->via.map.ptr[i].val);
            lua_rawset(L, -3);
        }
        break;
    }
}

/* Pushes up to `limit` values of the first argument, from `offset` on. Returns where the next begins; -1: nowhere. */
static lua_Integer push_objects(lua_State *L, lua_Integer limit, lua_Integer offset)
{
    struct sandbox *s = sandbox_of(L);
    size_t size, at = (size_t)offset;
    const char *bytes = luaL_checklstring(L, 1, &size);
    luaL_argcheck(L, size <= SANDBOX_CODEC_BYTES_MAX, 1, "too large to unpack");
    if (limit < 0 || offset < 0 || at > size) luaL_error(L, "Invalid offset or limit to unpack.");
    lua_settop(L, 1);
    for (; limit > 0 && at < size; limit--) {
        watchdog_shield(&s->watchdog);
        msgpack_unpack_return result = msgpack_unpack_next(&s->unpacked, bytes, size, &at);
        watchdog_unshield(&s->watchdog);
        if (result == MSGPACK_UNPACK_CONTINUE) luaL_error(L, "Missing bytes in input.");
        if (result != MSGPACK_UNPACK_SUCCESS) luaL_error(L, "Bad data format in input.");
        push_object(L, &s->unpacked.data);
    }
    return at == size ? -1 : (lua_Integer)at;
}

static int unpack(lua_State *L)
{
    (void)push_objects(L, PTRDIFF_MAX, 0);
    return lua_gettop(L) - 1;
}

static int unpack_some(lua_State *L, lua_Integer limit, lua_Integer offset)
{
    lua_pushinteger(L, push_objects(L, limit, offset));
    lua_replace(L, 1);
    return lua_gettop(L);
}

static int unpack_one(lua_State *L)
{
    return unpack_some(L, 1, luaL_optinteger(L, 2, 0));
}

static int unpack_limit(lua_State *L)
{
    return unpack_some(L, luaL_checkinteger(L, 2), luaL_optinteger(L, 3, 0));
}

void sandbox_open_msgpack(lua_State *L)
{
    static const luaL_Reg functions[] = {
        {"pack", pack}, {"unpack", unpack}, {"unpack_one", unpack_one}, {"unpack_limit", unpack_limit}, {NULL, NULL}};
    lua_newtable(L);
    luaL_register(L, NULL, functions);
}
