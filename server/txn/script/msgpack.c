#include <math.h>

#include "server/txn/script/sandbox.h"

/* The interface of Redis's cmsgpack. It allocates only from the sandbox, and so can be ended anywhere. */
enum {
    PACK_DEPTH_MAX = 16, /* deeper tables become nil */
    UNPACK_DEPTH_MAX = 4000
};

/* First bytes, from the MessagePack specification. A fixed form holds its value or size in the low bits. The other
 * forms of a type follow its first one, each with a field twice as wide. */
enum {
    FIXMAP = 0x80,
    FIXARRAY = 0x90,
    FIXSTR = 0xa0,
    NIL = 0xc0,
    BOOL_FALSE = 0xc2,
    BOOL_TRUE = 0xc3,
    BIN8 = 0xc4,
    BIN32 = 0xc6,
    FLOAT32 = 0xca,
    FLOAT64 = 0xcb,
    UINT8 = 0xcc,
    UINT64 = 0xcf,
    INT8 = 0xd0,
    INT64 = 0xd3,
    STR8 = 0xd9,
    STR32 = 0xdb,
    ARRAY16 = 0xdc,
    ARRAY32 = 0xdd,
    MAP16 = 0xde,
    MAP32 = 0xdf,
    NEGATIVE_FIXINT = 0xe0
};

union number {
    float narrow;
    double wide;
    uint32_t narrow_bits;
    uint64_t wide_bits;
};

/* ---- pack ---- */

static void put(lua_State *L, uint64_t first, uint64_t field, size_t field_bytes)
{
    uint8_t bytes[1 + sizeof field] = {(uint8_t)first};
    for (size_t i = field_bytes; i > 0; i--, field >>= 8) bytes[i] = (uint8_t)field;
    sandbox_text_append(L, bytes, 1 + field_bytes);
}

/* Takes the narrowest form, from `first` on, whose field can hold `magnitude`. */
static void put_narrowest(lua_State *L, uint64_t first, size_t field_bytes, uint64_t field, uint64_t magnitude)
{
    for (; field_bytes < sizeof field && magnitude >> 8 * field_bytes != 0; field_bytes *= 2) first++;
    put(L, first, field, field_bytes);
}

static void put_size(lua_State *L, uint64_t fixed, size_t size)
{
    if (size < (fixed == FIXSTR ? 32 : 16)) put(L, fixed + size, 0, 0);
    else if (fixed == FIXSTR) put_narrowest(L, STR8, 1, size, size);
    else put_narrowest(L, fixed == FIXARRAY ? ARRAY16 : MAP16, 2, size, size);
}

static void pack_number(lua_State *L, lua_Number number)
{
    if (number == trunc(number) && number >= -0x1p63 && number < 0x1p63) {
        uint64_t bits = (uint64_t)(int64_t)number;
        if (number >= -32 && number < 128) put(L, bits, 0, 0);
        else if (number > 0) put_narrowest(L, UINT8, 1, bits, bits);
        else put_narrowest(L, INT8, 1, bits, ~bits << 1);
    } else if ((lua_Number)(float)number == number) {
        put(L, FLOAT32, (union number){.narrow = (float)number}.narrow_bits, sizeof(float));
    } else {
        put(L, FLOAT64, (union number){.wide = number}.wide_bits, sizeof(double));
    }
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
static void pack_value(lua_State *L, int depth) // NOLINT(misc-no-recursion): bounded by depth
{
    size_t size = 0;
    if (lua_type(L, -1) == LUA_TSTRING) {
        const char *text = lua_tolstring(L, -1, &size);
        put_size(L, FIXSTR, size);
        sandbox_text_append(L, text, size);
    } else if (lua_type(L, -1) == LUA_TNUMBER) {
        pack_number(L, lua_tonumber(L, -1));
    } else if (lua_isboolean(L, -1)) {
        put(L, lua_toboolean(L, -1) ? BOOL_TRUE : BOOL_FALSE, 0, 0);
    } else if (!lua_istable(L, -1) || depth == PACK_DEPTH_MAX) {
        put(L, NIL, 0, 0);
    } else if (is_sequence(L, &size)) {
        put_size(L, FIXARRAY, size);
        for (int i = 1; i <= (int)size; i++) {
            lua_rawgeti(L, -1, i);
            pack_value(L, depth + 1);
        }
    } else {
        put_size(L, FIXMAP, size);
        for (lua_pushnil(L); lua_next(L, -2) != 0;) {
            lua_pushvalue(L, -2);
            pack_value(L, depth + 1);
            pack_value(L, depth + 1);
        }
    }
    lua_pop(L, 1);
}

static int pack(lua_State *L)
{
    int count = lua_gettop(L);
    luaL_argcheck(L, count > 0, 1, "MessagePack pack needs input.");
    luaL_checkstack(L, 4 * (PACK_DEPTH_MAX + 1), "too many arguments");
    sandbox_text_begin(L);
    for (int i = 1; i <= count; i++) {
        lua_pushvalue(L, i);
        pack_value(L, 0);
    }
    sandbox_text_push(L);
    return 1;
}

/* ---- unpack ---- */

struct reader {
    lua_State *L;
    const char *at, *end;
    int depth;
};

static const char *take(struct reader *r, uint64_t size)
{
    if (size > (size_t)(r->end - r->at)) luaL_error(r->L, "Missing bytes in input.");
    r->at += size;
    return r->at - size;
}

static uint64_t take_field(struct reader *r, int size)
{
    const char *bytes = take(r, (uint64_t)size);
    uint64_t field = 0;
    for (int i = 0; i < size; i++) field = field << 8 | (uint8_t)bytes[i];
    return field;
}

static void push_string(struct reader *r, uint64_t size)
{
    lua_pushlstring(r->L, take(r, size), size);
}

static void push_signed(struct reader *r, int size)
{
    uint64_t sign = UINT64_C(1) << (8 * size - 1);
    lua_pushnumber(r->L, (lua_Number)(int64_t)((take_field(r, size) ^ sign) - sign));
}

static void push_float(struct reader *r, int size)
{
    uint64_t bits = take_field(r, size);
    if (size == sizeof(double)) lua_pushnumber(r->L, (union number){.wide_bits = bits}.wide);
    else lua_pushnumber(r->L, (union number){.narrow_bits = (uint32_t)bits}.narrow);
}

static void push_value(struct reader *r);

/* The table grows with what is read, since `count` is only a claim. */
static void push_table(struct reader *r, uint64_t count, bool is_map) // NOLINT(misc-no-recursion): UNPACK_DEPTH_MAX
{
    if (++r->depth > UNPACK_DEPTH_MAX) luaL_error(r->L, "Input is nested more than %d levels deep.", UNPACK_DEPTH_MAX);
    lua_newtable(r->L);
    for (uint64_t i = 1; i <= count; i++) {
        if (is_map) push_value(r);
        push_value(r);
        if (is_map) lua_rawset(r->L, -3);
        else lua_rawseti(r->L, -2, (int)i);
    }
    r->depth--;
}

static void push_value(struct reader *r) // NOLINT(misc-no-recursion)
{
    lua_State *L = r->L;
    luaL_checkstack(L, 1, "too many values to unpack");
    int first = (int)take_field(r, 1);
    if (first < FIXMAP) lua_pushinteger(L, first);
    else if (first < FIXSTR) push_table(r, first & 15, first < FIXARRAY);
    else if (first < NIL) push_string(r, first & 31);
    else if (first == NIL) lua_pushnil(L);
    else if (first == BOOL_FALSE || first == BOOL_TRUE) lua_pushboolean(L, first == BOOL_TRUE);
    else if (first >= BIN8 && first <= BIN32) push_string(r, take_field(r, 1 << (first - BIN8)));
    else if (first == FLOAT32 || first == FLOAT64) push_float(r, 4 << (first - FLOAT32));
    else if (first >= UINT8 && first <= UINT64) lua_pushnumber(L, (lua_Number)take_field(r, 1 << (first - UINT8)));
    else if (first >= INT8 && first <= INT64) push_signed(r, 1 << (first - INT8));
    else if (first >= STR8 && first <= STR32) push_string(r, take_field(r, 1 << (first - STR8)));
    else if (first == ARRAY16 || first == ARRAY32) push_table(r, take_field(r, 2 << (first - ARRAY16)), false);
    else if (first == MAP16 || first == MAP32) push_table(r, take_field(r, 2 << (first - MAP16)), true);
    else if (first >= NEGATIVE_FIXINT) lua_pushinteger(L, first - 256);
    else luaL_error(L, "Bad data format in input.");
}

/* Pushes up to `limit` values of the first argument, from `offset` on. Returns where the next begins; -1: nowhere. */
static lua_Integer push_objects(lua_State *L, lua_Integer limit, lua_Integer offset)
{
    size_t size;
    const char *bytes = luaL_checklstring(L, 1, &size);
    if (limit < 0 || offset < 0 || (size_t)offset > size) luaL_error(L, "Invalid offset or limit to unpack.");
    lua_settop(L, 1);
    struct reader r = {.L = L, .at = bytes + offset, .end = bytes + size};
    for (; limit > 0 && r.at < r.end; limit--) push_value(&r);
    luaL_checkstack(L, 1, "too many values to unpack");
    return r.at == r.end ? -1 : r.at - bytes;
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
    lua_pushliteral(L, "cmsgpack");
    lua_setfield(L, -2, "_NAME");
    lua_pushliteral(L, "lua-cmsgpack 0.4.0");
    lua_setfield(L, -2, "_VERSION");
}
