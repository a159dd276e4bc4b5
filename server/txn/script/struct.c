#include <ctype.h>

#include "server/txn/script/sandbox.h"

/* The interface of Redis's library `struct`, which Debian does not package. A format is a series of these:
 *
 *     > < =    big, little or native byte order      b B h H l L T   integers of 1, 2, 8 and 8 bytes
 *     ![n]     align to at most n bytes              i[n] I[n]       integers of n bytes, 4 by default
 *     x        a byte of padding                     f d             float, double
 *     s        a string that ends in a zero byte     c[n]            n bytes; c0: all, or as many as the last number
 *
 * Capital letters are unsigned. */
enum { INTEGER_BYTES_MAX = 32, ALIGNMENT_DEFAULT = 8, NUMBER_MAX = 1 << 30, WORD_BYTES = 8 };

enum item_kind { ITEM_END, ITEM_PADDING, ITEM_SIGNED, ITEM_UNSIGNED, ITEM_FLOAT, ITEM_BYTES, ITEM_TEXT };
struct item {
    enum item_kind kind;
    size_t size, gap; /* gap: the padding that aligns it */
};

struct format {
    lua_State *L;
    const char *at;
    bool is_big_endian;
    size_t alignment;
};

union number {
    float narrow;
    double wide;
    uint32_t narrow_bits;
    uint64_t wide_bits;
};

static const bool IS_NATIVE_BIG_ENDIAN = __BYTE_ORDER__ == __ORDER_BIG_ENDIAN__;

static struct format format_open(lua_State *L)
{
    return (struct format){L, luaL_checkstring(L, 1), IS_NATIVE_BIG_ENDIAN, 1};
}

static size_t take_number(struct format *f, size_t fallback)
{
    size_t number = isdigit((unsigned char)*f->at) ? 0 : fallback;
    for (; isdigit((unsigned char)*f->at); f->at++) {
        number = number * 10 + (size_t)(*f->at - '0');
        if (number > NUMBER_MAX) luaL_error(f->L, "integral size overflow");
    }
    return number;
}

static struct item integer_item(struct format *f, char letter, size_t size)
{
    if (size > INTEGER_BYTES_MAX)
        luaL_error(f->L, "integral size %d is larger than limit of %d", (int)size, INTEGER_BYTES_MAX);
    return (struct item){.kind = islower((unsigned char)letter) ? ITEM_SIGNED : ITEM_UNSIGNED, .size = size};
}

static void set_alignment(struct format *f)
{
    f->alignment = take_number(f, ALIGNMENT_DEFAULT);
    if (f->alignment == 0 || (f->alignment & (f->alignment - 1)) != 0)
        luaL_error(f->L, "alignment %d is not a power of 2", (int)f->alignment);
}

static struct item take_item(struct format *f)
{
    for (char letter; (letter = *f->at) != '\0';) {
        f->at++;
        switch (letter) {
        case 'b':
        case 'B': return integer_item(f, letter, 1);
        case 'h':
        case 'H': return integer_item(f, letter, 2);
        case 'i':
        case 'I': return integer_item(f, letter, take_number(f, 4));
        case 'l':
        case 'L':
        case 'T': return integer_item(f, letter, WORD_BYTES);
        case 'f': return (struct item){.kind = ITEM_FLOAT, .size = sizeof(float)};
        case 'd': return (struct item){.kind = ITEM_FLOAT, .size = sizeof(double)};
        case 'x': return (struct item){.kind = ITEM_PADDING, .size = 1};
        case 'c': return (struct item){.kind = ITEM_BYTES, .size = take_number(f, 1)};
        case 's': return (struct item){.kind = ITEM_TEXT};
        case '>':
        case '<': f->is_big_endian = letter == '>'; break;
        case '=': f->is_big_endian = IS_NATIVE_BIG_ENDIAN; break;
        case '!': set_alignment(f); break;
        case ' ': break;
        default: luaL_argerror(f->L, 1, lua_pushfstring(f->L, "invalid format option '%c'", letter));
        }
    }
    return (struct item){.kind = ITEM_END};
}

static struct item next_item(struct format *f, size_t offset)
{
    struct item item = take_item(f);
    size_t unit = item.size < f->alignment ? item.size : f->alignment;
    if (item.kind != ITEM_BYTES && unit > 0) item.gap = (unit - (offset & (unit - 1))) & (unit - 1);
    return item;
}

/* ---- pack ---- */

static uint64_t bits_of(struct item item, lua_Number number)
{
    union number u = {.wide = number};
    if (item.kind == ITEM_FLOAT && item.size == sizeof(double)) return u.wide_bits;
    u.narrow = (float)number;
    if (item.kind == ITEM_FLOAT) return u.narrow_bits;
    if (number >= 0 && number < 0x1p64) return (uint64_t)number;
    return number < 0 && number >= -0x1p63 ? (uint64_t)(int64_t)number : 0;
}

static void pack_number(const struct format *f, struct item item, lua_Number number, luaL_Buffer *out)
{
    uint64_t bits = bits_of(item, number);
    for (size_t i = 0; i < item.size; i++) {
        size_t place = f->is_big_endian ? item.size - 1 - i : i;
        luaL_addchar(out, place < WORD_BYTES ? (char)(bits >> 8 * place) : '\0');
    }
}

static size_t pack_string(lua_State *L, struct item item, int argument, luaL_Buffer *out)
{
    size_t size;
    const char *text = luaL_checklstring(L, argument, &size);
    luaL_argcheck(L, size >= item.size, argument + 1, "string too short");
    if (item.size > 0) size = item.size;
    if (item.kind == ITEM_TEXT) size++; /* Lua ends its strings with a zero byte */
    luaL_addlstring(out, text, size);
    return size;
}

static int pack(lua_State *L)
{
    struct format f = format_open(L);
    luaL_Buffer out;
    size_t offset = 0;
    int argument = 2;
    lua_pushnil(L); /* a missing argument is not taken from the buffer's part of the stack */
    luaL_buffinit(L, &out);
    for (struct item item; (item = next_item(&f, offset)).kind != ITEM_END; offset += item.gap + item.size) {
        for (size_t i = 0; i < item.gap + (item.kind == ITEM_PADDING); i++) luaL_addchar(&out, '\0');
        if (item.kind == ITEM_BYTES || item.kind == ITEM_TEXT) item.size = pack_string(L, item, argument++, &out);
        else if (item.kind != ITEM_PADDING) pack_number(&f, item, luaL_checknumber(L, argument++), &out);
    }
    luaL_pushresult(&out);
    return 1;
}

/* ---- unpack ---- */

static lua_Number unpack_number(const struct format *f, struct item item, const char *bytes)
{
    union number u = {.wide_bits = 0};
    for (size_t i = 0; i < item.size; i++)
        u.wide_bits = u.wide_bits << 8 | (uint8_t)bytes[f->is_big_endian ? i : item.size - 1 - i];
    if (item.kind == ITEM_UNSIGNED || item.size == 0) return (lua_Number)u.wide_bits;
    if (item.kind == ITEM_SIGNED) {
        uint64_t sign = UINT64_C(1) << (8 * (item.size < WORD_BYTES ? item.size : WORD_BYTES) - 1);
        return (lua_Number)(int64_t)((u.wide_bits ^ sign) - sign);
    }
    if (item.size == sizeof(double)) return u.wide;
    u.narrow_bits = (uint32_t)u.wide_bits;
    return u.narrow;
}

/* Of c0: the last value unpacked, which is no result then. */
static size_t take_size(lua_State *L, int results)
{
    if (results == 0 || !lua_isnumber(L, -1)) luaL_error(L, "format 'c0' needs a previous size");
    lua_Number size = lua_tonumber(L, -1);
    lua_pop(L, 1);
    return size >= 0 && size <= NUMBER_MAX ? (size_t)size : SIZE_MAX;
}

static int unpack(lua_State *L)
{
    struct format f = format_open(L);
    size_t size;
    const char *data = luaL_checklstring(L, 2, &size);
    lua_Integer first = luaL_optinteger(L, 3, 1);
    luaL_argcheck(L, first > 0, 3, "offset must be 1 or greater");
    size_t offset = (size_t)first - 1;
    int base = lua_gettop(L);
    for (struct item item; (item = next_item(&f, offset)).kind != ITEM_END; offset += item.size) {
        offset += item.gap;
        if (item.kind == ITEM_BYTES && item.size == 0) item.size = take_size(L, lua_gettop(L) - base);
        luaL_argcheck(L, offset <= size && item.size <= size - offset, 2, "data string too short");
        luaL_checkstack(L, 2, "too many results");
        if (item.kind == ITEM_TEXT) item.size = strnlen(data + offset, size - offset) + 1;
        if (item.size > size - offset) luaL_error(L, "unfinished string in data");
        if (item.kind == ITEM_BYTES || item.kind == ITEM_TEXT)
            lua_pushlstring(L, data + offset, item.size - (item.kind == ITEM_TEXT));
        else if (item.kind != ITEM_PADDING) lua_pushnumber(L, unpack_number(&f, item, data + offset));
    }
    lua_pushnumber(L, (lua_Number)offset + 1);
    return lua_gettop(L) - base;
}

static int packed_size(lua_State *L)
{
    struct format f = format_open(L);
    size_t offset = 0;
    for (struct item item; (item = next_item(&f, offset)).kind != ITEM_END; offset += item.gap + item.size) {
        luaL_argcheck(L, item.kind != ITEM_TEXT, 1, "option 's' has no fixed size");
        luaL_argcheck(L, item.kind != ITEM_BYTES || item.size > 0, 1, "option 'c0' has no fixed size");
    }
    lua_pushnumber(L, (lua_Number)offset);
    return 1;
}

void sandbox_open_struct(lua_State *L)
{
    static const luaL_Reg functions[] = {{"pack", pack}, {"unpack", unpack}, {"size", packed_size}, {NULL, NULL}};
    lua_newtable(L);
    luaL_register(L, NULL, functions);
}
