#include "server/txn/script/convert.h"

#include <math.h>

#include "client/wire/resp.h"
#include "server/core/limits.h"

enum { DEPTH_MAX = 64, LINE_BYTES_MAX = 32 << 10 };
constexpr size_t FORMAT_BYTES = 3; /* A verbatim string begins with its format and a colon. */

struct kv_slice convert_text(lua_State *L, int index)
{
    size_t size = 0;
    const char *text = lua_tolstring(L, index, &size);
    return text == NULL ? kv_str("") : kv_slice(text, size);
}

static void push_text(lua_State *L, struct kv_slice text)
{
    lua_pushlstring(L, (const char *)text.data, text.size);
}

/* Replaces the value on top by {name = value}. */
static void wrap(lua_State *L, const char *name)
{
    lua_createtable(L, 0, 1);
    lua_insert(L, -2);
    lua_setfield(L, -2, name);
}

void convert_push_field(lua_State *L, const char *name, struct kv_slice text)
{
    push_text(L, text);
    wrap(L, name);
}

// NOLINTNEXTLINE(misc-no-recursion): commands nest their replies only a few levels deep
static void push_aggregate(lua_State *L, struct kv_slice *reply, const struct resp_value *header, int protocol)
{
    lua_createtable(L, header->type == RESP_ARRAY ? (int)header->number : 0, 0);
    for (int i = 1; i <= header->number; i++) {
        if (header->type == RESP_ARRAY) lua_pushinteger(L, i);
        convert_to_lua(L, reply, protocol);
        if (header->type == RESP_MAP) convert_to_lua(L, reply, protocol);
        if (header->type == RESP_SET) lua_pushboolean(L, true);
        lua_rawset(L, -3);
    }
    if (header->type != RESP_ARRAY) wrap(L, header->type == RESP_MAP ? "map" : "set");
}

void convert_to_lua(lua_State *L, struct kv_slice *reply, int protocol) // NOLINT(misc-no-recursion)
{
    struct resp_value v = {.is_null = true};
    luaL_checkstack(L, 4, "the reply is nested too deeply");
    (void)resp_next(reply, SIZE_MAX, &v);
    if (v.is_null) {
        if (protocol == 2) lua_pushboolean(L, false);
        else lua_pushnil(L);
    } else if (v.type == RESP_INTEGER) {
        lua_pushnumber(L, (lua_Number)v.number);
    } else if (v.type == RESP_BOOL) {
        lua_pushboolean(L, v.number != 0);
    } else if (v.type == RESP_STATUS || v.type == RESP_ERROR) {
        convert_push_field(L, v.type == RESP_STATUS ? "ok" : "err", v.text);
    } else if (v.type == RESP_DOUBLE) {
        push_text(L, v.text);
        lua_pushnumber(L, lua_tonumber(L, -1));
        lua_replace(L, -2);
        wrap(L, "double");
    } else if (v.type == RESP_ARRAY || v.type == RESP_MAP || v.type == RESP_SET) {
        push_aggregate(L, reply, &v, protocol);
    } else if (v.type == RESP_VERBATIM) {
        convert_push_field(L, "format", kv_slice(v.text.data, FORMAT_BYTES));
        push_text(L, kv_slice(v.text.data + FORMAT_BYTES + 1, v.text.size - FORMAT_BYTES - 1));
        lua_setfield(L, -2, "string");
        wrap(L, "verbatim_string");
    } else {
        push_text(L, v.text);
    }
}

/* ---- from Lua ---- */

struct writer {
    lua_State *L;
    int protocol, depth;
    struct kv_buf *out;
};

void convert_put_line(struct kv_buf *out, char type, struct kv_slice text)
{
    kv_buf_append_u8(out, (uint8_t)type);
    for (size_t i = 0; i < text.size && i < LINE_BYTES_MAX; i++)
        kv_buf_append_u8(out, text.data[i] == '\r' || text.data[i] == '\n' || text.data[i] == 0 ? ' ' : text.data[i]);
    kv_buf_append_text(out, "\r\n");
}

/* If the table on top has such a field, replaces the table by it. */
static bool take_field(lua_State *L, const char *name, int type)
{
    lua_pushstring(L, name);
    lua_rawget(L, -2);
    bool has_it = lua_type(L, -1) == type;
    lua_remove(L, has_it ? -2 : -1);
    return has_it;
}

/* Writes the table on top if it is {verbatim_string = {format = .., string = ..}}. A short format is padded. */
static bool put_verbatim(struct writer *w)
{
    lua_State *L = w->L;
    int top = lua_gettop(L);
    lua_pushvalue(L, top);
    bool is_verbatim = take_field(L, "verbatim_string", LUA_TTABLE);
    lua_pushvalue(L, -1);
    is_verbatim = is_verbatim && take_field(L, "format", LUA_TSTRING);
    lua_pushvalue(L, top + 1);
    if (is_verbatim && take_field(L, "string", LUA_TSTRING)) {
        struct kv_slice text = convert_text(L, -1);
        kv_buf_printf(w->out, "=%zu\r\n%-3.3s:", FORMAT_BYTES + 1 + text.size, lua_tostring(L, -2));
        kv_buf_append_slice(w->out, text);
        kv_buf_append_text(w->out, "\r\n");
    } else {
        is_verbatim = false;
    }
    lua_settop(L, top);
    return is_verbatim;
}

static bool put_value(struct writer *w);

static bool put_entries(struct writer *w, bool with_values) // NOLINT(misc-no-recursion): bounded by DEPTH_MAX
{
    lua_State *L = w->L;
    size_t count = 0;
    sandbox_look_through(L, lua_gettop(L));
    for (lua_pushnil(L); lua_next(L, -2) != 0; lua_pop(L, 1)) count++;
    if (with_values) resp_put_map(w->out, count);
    else resp_put_set(w->out, count);
    for (lua_pushnil(L); lua_next(L, -2) != 0;) {
        lua_pushvalue(L, -2);
        if (!put_value(w) || (with_values && !put_value(w))) return false;
        if (!with_values) lua_pop(L, 1);
    }
    return true;
}

/* An array ends at its first nil. */
static bool put_array(struct writer *w) // NOLINT(misc-no-recursion)
{
    lua_State *L = w->L;
    int count = 0;
    for (bool has_more = true; has_more; count += has_more) {
        lua_rawgeti(L, -1, count + 1);
        has_more = !lua_isnil(L, -1);
        lua_pop(L, 1);
    }
    resp_put_array(w->out, (size_t)count);
    for (int i = 1; i <= count; i++) {
        lua_rawgeti(L, -1, i);
        if (!put_value(w)) return false;
    }
    return true;
}

static bool put_table(struct writer *w) // NOLINT(misc-no-recursion)
{
    lua_State *L = w->L;
    if (take_field(L, "err", LUA_TSTRING)) convert_put_line(w->out, RESP_ERROR, convert_text(L, -1));
    else if (take_field(L, "ok", LUA_TSTRING)) convert_put_line(w->out, RESP_STATUS, convert_text(L, -1));
    else if (take_field(L, "double", LUA_TNUMBER)) resp_put_double(w->out, lua_tonumber(L, -1));
    else if (take_field(L, "big_number", LUA_TSTRING)) resp_put_bignum(w->out, convert_text(L, -1));
    else if (take_field(L, "map", LUA_TTABLE)) return put_entries(w, true);
    else if (take_field(L, "set", LUA_TTABLE)) return put_entries(w, false);
    else return put_verbatim(w) || put_array(w);
    return true;
}

static bool put_value(struct writer *w) // NOLINT(misc-no-recursion)
{
    lua_State *L = w->L;
    int type = lua_type(L, -1);
    if (type == LUA_TSTRING) {
        resp_put_bulk(w->out, convert_text(L, -1));
    } else if (type == LUA_TNUMBER) {
        lua_Number number = lua_tonumber(L, -1);
        resp_put_integer(w->out, fabs(number) < 0x1p63 ? (int64_t)number : INT64_MIN);
    } else if (type == LUA_TBOOLEAN && w->protocol == 3) {
        kv_buf_append_text(w->out, lua_toboolean(L, -1) ? "#t\r\n" : "#f\r\n");
    } else if (type == LUA_TBOOLEAN && lua_toboolean(L, -1)) {
        resp_put_integer(w->out, 1);
    } else if (type == LUA_TTABLE) {
        if (++w->depth > DEPTH_MAX || !lua_checkstack(L, 6) || !put_table(w)) return false;
        w->depth--;
    } else {
        resp_put_null(w->out);
    }
    lua_pop(L, 1);
    return !w->out->failed && w->out->size <= server_limits.txn_reply_bytes && !sandbox_is_ending(L);
}

bool convert_to_reply(lua_State *L, int protocol, struct kv_buf *out)
{
    return put_value(&(struct writer){.L = L, .protocol = protocol, .out = out});
}
