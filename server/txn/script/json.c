#include <ctype.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "client/base/text.h"
#include "server/txn/script/sandbox.h"

/* The interface of Redis's cjson, with its settings and its error texts. It allocates only from the sandbox,
 * and so can be ended anywhere. lua-cjson cannot: it calls malloc() itself, and exit() when that fails. Like it, and
 * unlike client/base/json.h, this passes bytes that are not UTF-8, and reads every number that strtod() does. */
enum { DEPTH_MAX = 1000 }; /* whatever the settings say, since it bounds the C stack */
enum { PRECISION_MAX = 14 };
enum { SWITCH_OFF, SWITCH_ON, SWITCH_NULL };
static const char ESCAPED[] = "\"\\/\b\f\n\r\t", ESCAPE_LETTERS[] = "\"\\/bfnrt";

const struct json_settings json_defaults = {.encode_sparse_ratio = 2,
                                            .encode_sparse_safe = 10,
                                            .encode_max_depth = DEPTH_MAX,
                                            .decode_max_depth = DEPTH_MAX,
                                            .encode_number_precision = PRECISION_MAX,
                                            .encode_keep_buffer = SWITCH_ON,
                                            .decode_invalid_numbers = SWITCH_ON};

/* Every function of the library has the settings as its upvalue. */
static struct json_settings *settings_of(lua_State *L)
{
    return lua_touserdata(L, lua_upvalueindex(1));
}

/* ---- encode ---- */

static void put(lua_State *L, const char *text)
{
    sandbox_text_append(L, text, strlen(text));
}

static void put_string(lua_State *L, int index)
{
    size_t size, from = 0;
    const char *text = lua_tolstring(L, index, &size);
    put(L, "\"");
    for (size_t i = 0; i < size; i++) {
        uint8_t c = (uint8_t)text[i];
        if (c >= ' ' && c != '"' && c != '\\' && c != '/' && c != 0x7f) continue;
        sandbox_text_append(L, text + from, i - from);
        from = i + 1;
        static const char hex[] = "0123456789abcdef";
        const char *known = memchr(ESCAPED, c, strlen(ESCAPED));
        if (known != NULL) sandbox_text_append(L, (char[]){'\\', ESCAPE_LETTERS[known - ESCAPED]}, 2);
        else sandbox_text_append(L, (char[]){'\\', 'u', '0', '0', hex[c >> 4], hex[c & 15]}, 6);
    }
    sandbox_text_append(L, text + from, size - from);
    put(L, "\"");
}

static void refuse_value(lua_State *L, int index, const char *why)
{
    luaL_error(L, "Cannot serialise %s: %s", luaL_typename(L, index), why);
}

static void put_number(lua_State *L, int index)
{
    lua_Number number = lua_tonumber(L, index);
    const struct json_settings *s = settings_of(L);
    if (!isfinite(number)) {
        if (s->encode_invalid_numbers == SWITCH_OFF) refuse_value(L, index, "must not be NaN or Inf");
        put(L, s->encode_invalid_numbers == SWITCH_NULL ? "null" : isnan(number) ? "nan" : number < 0 ? "-inf" : "inf");
        return;
    }
    char text[32];
    int precision = s->encode_number_precision;
    bool is_integer = number == trunc(number) && fabs(number) < 1e14 && number != 0; /* zero has a sign */
    size_t size = is_integer && precision == PRECISION_MAX
                      ? kv_format_i64((int64_t)number, text)
                      : (size_t)snprintf(text, sizeof text, "%.*g", precision, number);
    sandbox_text_append(L, text, size);
}

/* Of the table on top. 0: it is an object. */
static int array_length(lua_State *L)
{
    lua_Number highest = 0;
    int count = 0;
    for (lua_pushnil(L); lua_next(L, -2) != 0; lua_pop(L, 1), count++) {
        lua_Number key = lua_type(L, -2) == LUA_TNUMBER ? lua_tonumber(L, -2) : 0;
        if (key < 1 || key != trunc(key)) {
            lua_pop(L, 2);
            return 0;
        }
        highest = fmax(highest, key);
    }
    if (highest > INT_MAX) return 0; /* keys such as times in milliseconds */
    const struct json_settings *s = settings_of(L);
    bool is_sparse = s->encode_sparse_ratio > 0 && highest > (double)s->encode_sparse_ratio * count &&
                     highest > s->encode_sparse_safe;
    if (is_sparse && s->encode_sparse_convert == SWITCH_OFF) refuse_value(L, -1, "excessively sparse array");
    return is_sparse ? 0 : (int)highest;
}

static void put_key(lua_State *L, int index)
{
    if (lua_type(L, index) == LUA_TSTRING) {
        put_string(L, index);
        put(L, ":");
        return;
    }
    if (lua_type(L, index) != LUA_TNUMBER) refuse_value(L, index, "table key must be a number or string");
    put(L, "\"");
    put_number(L, index);
    put(L, "\":");
}

static void put_value(lua_State *L, int depth);

static void put_table(lua_State *L, int depth) // NOLINT(misc-no-recursion): bounded by DEPTH_MAX
{
    if (depth > DEPTH_MAX || depth > settings_of(L)->encode_max_depth || !lua_checkstack(L, 3))
        luaL_error(L, "Cannot serialise, excessive nesting (%d)", depth);
    int length = array_length(L);
    if (length > 0) {
        for (int i = 1; i <= length; i++) {
            put(L, i == 1 ? "[" : ",");
            lua_rawgeti(L, -1, i);
            put_value(L, depth);
        }
        put(L, "]");
        return;
    }
    put(L, "{");
    lua_pushnil(L);
    for (bool is_first = true; lua_next(L, -2) != 0; is_first = false) {
        if (!is_first) put(L, ",");
        put_key(L, -2);
        put_value(L, depth);
    }
    put(L, "}");
}

/* Pops it. */
static void put_value(lua_State *L, int depth) // NOLINT(misc-no-recursion)
{
    int type = lua_type(L, -1);
    if (type == LUA_TSTRING) put_string(L, -1);
    else if (type == LUA_TNUMBER) put_number(L, -1);
    else if (type == LUA_TBOOLEAN) put(L, lua_toboolean(L, -1) ? "true" : "false");
    else if (type == LUA_TTABLE) put_table(L, depth + 1);
    else if (type == LUA_TNIL || type == LUA_TLIGHTUSERDATA) put(L, "null");
    else refuse_value(L, -1, "type not supported");
    lua_pop(L, 1);
}

static int encode(lua_State *L)
{
    luaL_argcheck(L, lua_gettop(L) == 1, 1, "expected 1 argument");
    sandbox_text_begin(L);
    put_value(L, 0);
    sandbox_text_push(L);
    return 1;
}

/* ---- decode ---- */

#define TOKENS(X)                                                                                                      \
    X(OBJ_BEGIN) X(OBJ_END) X(ARR_BEGIN) X(ARR_END) X(COLON) X(COMMA) X(END) X(STRING) X(NUMBER) X(BOOLEAN) X(NULL)
#define AS_ENUM(name) TOKEN_##name,
#define AS_NAME(name) "T_" #name,
enum token { TOKENS(AS_ENUM) };
static const char *const token_names[] = {TOKENS(AS_NAME)};
static const char PUNCTUATION[] = "{}[]:,"; /* in the order of the tokens; its zero byte is TOKEN_END */

struct parser {
    lua_State *L;
    const char *text, *at; /* it ends with a zero byte, as all of Lua's strings do */
    const char *token_start, *expected;
    int depth;
};

static void refuse_text(const struct parser *p, const char *found, const char *where)
{
    luaL_error(p->L, "Expected %s but found %s at character %d", p->expected, found, (int)(where - p->text) + 1);
}

/* The value of \uXXXX. -1: it is something else. */
static int32_t code_unit(const char *at)
{
    uint8_t unit[2];
    if (at[0] != '\\' || at[1] != 'u' || !kv_hex_decode(kv_slice(at + 2, strnlen(at + 2, 4)), unit, 2)) return -1;
    return unit[0] << 8 | unit[1];
}

static void take_code_point(struct parser *p)
{
    int32_t point = code_unit(p->at);
    if (point >= 0xd800 && point < 0xe000) {
        int32_t low = point < 0xdc00 ? code_unit(p->at + 6) : -1;
        point = low >= 0xdc00 && low < 0xe000 ? 0x10000 + ((point - 0xd800) << 10) + (low - 0xdc00) : -1;
    }
    if (point < 0) refuse_text(p, "invalid unicode escape code", p->at);
    p->at += point < 0x10000 ? 6 : 12;
    static const uint8_t leads[] = {0, 0xc0, 0xe0, 0xf0};
    size_t last = (size_t)(point >= 0x80) + (point >= 0x800) + (point >= 0x10000);
    uint8_t utf8[4];
    for (size_t i = last; i > 0; i--, point >>= 6) utf8[i] = (uint8_t)(0x80 | (point & 0x3f));
    utf8[0] = (uint8_t)(leads[last] | point);
    sandbox_text_append(p->L, utf8, last + 1);
}

static void take_string(struct parser *p)
{
    sandbox_text_begin(p->L);
    for (p->at++; *p->at != '"';) {
        size_t plain = strcspn(p->at, "\"\\");
        if (plain > 0) {
            sandbox_text_append(p->L, p->at, plain);
            p->at += plain;
        } else if (*p->at == '\0') {
            refuse_text(p, "unexpected end of string", p->at);
        } else if (p->at[1] == 'u') {
            take_code_point(p);
        } else {
            const char *known = memchr(ESCAPE_LETTERS, p->at[1], strlen(ESCAPE_LETTERS));
            if (known == NULL) refuse_text(p, "invalid escape code", p->at);
            else sandbox_text_append(p->L, &ESCAPED[known - ESCAPE_LETTERS], 1);
            p->at += 2;
        }
    }
    p->at++;
    sandbox_text_push(p->L);
}

static bool take_word(struct parser *p, const char *word)
{
    if (*p->at != *word || strncmp(p->at, word, strlen(word)) != 0) return false;
    p->at += strlen(word);
    return true;
}

/* Returns whether strtod() would read more here than JSON allows. */
static bool is_invalid_number(const char *at)
{
    if (*at == '+') return true;
    at += *at == '-';
    if (*at == '0') return at[1] == 'x' || at[1] == 'X' || isdigit((unsigned char)at[1]);
    return strncasecmp(at, "inf", 3) == 0 || strncasecmp(at, "nan", 3) == 0;
}

static void take_number(struct parser *p)
{
    bool begins_number = isdigit((unsigned char)*p->at) || *p->at == '-';
    bool is_lenient = settings_of(p->L)->decode_invalid_numbers == SWITCH_ON;
    if (!begins_number && !(is_lenient && is_invalid_number(p->at))) refuse_text(p, "invalid token", p->at);
    if (!is_lenient && is_invalid_number(p->at)) refuse_text(p, "invalid number", p->at);
    char *end;
    lua_pushnumber(p->L, strtod(p->at, &end));
    if (end == p->at) refuse_text(p, "invalid number", p->at);
    p->at = end;
}

/* Pushes its value, if it has one. `expected` is for error texts. */
static enum token take_token(struct parser *p, const char *expected)
{
    while (*p->at == ' ' || *p->at == '\t' || *p->at == '\n' || *p->at == '\r') p->at++;
    p->token_start = p->at;
    p->expected = expected;
    const char *mark = strchr(PUNCTUATION, *p->at);
    if (mark != NULL) {
        p->at += *mark != '\0';
        return (enum token)(mark - PUNCTUATION);
    }
    if (*p->at == '"') {
        take_string(p);
        return TOKEN_STRING;
    }
    if (take_word(p, "true") || take_word(p, "false")) {
        lua_pushboolean(p->L, *p->token_start == 't');
        return TOKEN_BOOLEAN;
    }
    if (take_word(p, "null")) {
        lua_pushlightuserdata(p->L, NULL);
        return TOKEN_NULL;
    }
    take_number(p);
    return TOKEN_NUMBER;
}

static void require(const struct parser *p, enum token found, enum token wanted)
{
    if (found != wanted) refuse_text(p, token_names[found], p->token_start);
}

static void finish_value(struct parser *p, enum token first);

static void fill_array(struct parser *p) // NOLINT(misc-no-recursion): bounded by DEPTH_MAX
{
    enum token token = take_token(p, "value");
    if (token == TOKEN_ARR_END) return;
    for (int i = 1;; i++, token = take_token(p, "value")) {
        finish_value(p, token);
        lua_rawseti(p->L, -2, i);
        token = take_token(p, "comma or array end");
        if (token == TOKEN_ARR_END) return;
        require(p, token, TOKEN_COMMA);
    }
}

static void fill_object(struct parser *p) // NOLINT(misc-no-recursion)
{
    enum token token = take_token(p, "object key string");
    if (token == TOKEN_OBJ_END) return;
    for (;; token = take_token(p, "object key string")) {
        require(p, token, TOKEN_STRING);
        require(p, take_token(p, "colon"), TOKEN_COLON);
        finish_value(p, take_token(p, "value"));
        lua_rawset(p->L, -3);
        token = take_token(p, "comma or object end");
        if (token == TOKEN_OBJ_END) return;
        require(p, token, TOKEN_COMMA);
    }
}

/* Leaves on top the value that begins with the token just taken. */
static void finish_value(struct parser *p, enum token first) // NOLINT(misc-no-recursion)
{
    if (first >= TOKEN_STRING) return;
    if (first != TOKEN_ARR_BEGIN) require(p, first, TOKEN_OBJ_BEGIN);
    if (++p->depth > DEPTH_MAX || p->depth > settings_of(p->L)->decode_max_depth || !lua_checkstack(p->L, 4))
        luaL_error(p->L, "Found too many nested data structures (%d) at character %d", p->depth,
                   (int)(p->at - p->text));
    lua_newtable(p->L);
    if (first == TOKEN_ARR_BEGIN) fill_array(p);
    else fill_object(p);
    p->depth--;
}

static int decode(lua_State *L)
{
    size_t size;
    luaL_argcheck(L, lua_gettop(L) == 1, 1, "expected 1 argument");
    const char *text = luaL_checklstring(L, 1, &size);
    if (size >= 2 && (text[0] == '\0' || text[1] == '\0'))
        luaL_error(L, "JSON parser does not support UTF-16 or UTF-32");
    struct parser p = {.L = L, .text = text, .at = text};
    finish_value(&p, take_token(&p, "value"));
    require(&p, take_token(&p, "the end"), TOKEN_END);
    return 1;
}

/* ---- settings: each takes new values or nil, and returns the present ones ---- */

static struct json_settings *expect_arguments(lua_State *L, int count)
{
    luaL_argcheck(L, lua_gettop(L) <= count, count + 1, "found too many arguments");
    lua_settop(L, count);
    return settings_of(L);
}

static int set_integer(lua_State *L, int index, int *setting, int least, int most)
{
    if (!lua_isnil(L, index)) {
        lua_Number number = trunc(luaL_checknumber(L, index));
        if (!(number >= least && number <= most))
            return luaL_argerror(L, 1, lua_pushfstring(L, "expected integer between %d and %d", least, most));
        *setting = (int)number;
    }
    lua_pushinteger(L, *setting);
    return 1;
}

static int set_switch(lua_State *L, int index, int *setting, bool takes_null)
{
    const char *const names[] = {"off", "on", takes_null ? "null" : NULL, NULL};
    if (lua_isboolean(L, index)) *setting = lua_toboolean(L, index) ? SWITCH_ON : SWITCH_OFF;
    else if (!lua_isnil(L, index)) *setting = luaL_checkoption(L, index, NULL, names);
    if (*setting == SWITCH_NULL) lua_pushliteral(L, "null");
    else lua_pushboolean(L, *setting);
    return 1;
}

static int encode_sparse_array(lua_State *L)
{
    struct json_settings *s = expect_arguments(L, 3);
    (void)set_switch(L, 1, &s->encode_sparse_convert, false);
    (void)set_integer(L, 2, &s->encode_sparse_ratio, 0, INT_MAX);
    (void)set_integer(L, 3, &s->encode_sparse_safe, 0, INT_MAX);
    return 3;
}

static int encode_max_depth(lua_State *L)
{
    return set_integer(L, 1, &expect_arguments(L, 1)->encode_max_depth, 1, INT_MAX);
}

static int decode_max_depth(lua_State *L)
{
    return set_integer(L, 1, &expect_arguments(L, 1)->decode_max_depth, 1, INT_MAX);
}

static int encode_number_precision(lua_State *L)
{
    return set_integer(L, 1, &expect_arguments(L, 1)->encode_number_precision, 1, PRECISION_MAX);
}

/* It changes no result, and the sandbox keeps no buffer either way. */
static int encode_keep_buffer(lua_State *L)
{
    return set_switch(L, 1, &expect_arguments(L, 1)->encode_keep_buffer, false);
}

static int encode_invalid_numbers(lua_State *L)
{
    return set_switch(L, 1, &expect_arguments(L, 1)->encode_invalid_numbers, true);
}

static int decode_invalid_numbers(lua_State *L)
{
    return set_switch(L, 1, &expect_arguments(L, 1)->decode_invalid_numbers, false);
}

/* ---- the library ---- */

static int new_library(lua_State *L);

/* Replaces the settings on top with a library that uses them. */
static void make_library(lua_State *L)
{
    static const luaL_Reg functions[] = {{"encode", encode},
                                         {"decode", decode},
                                         {"encode_sparse_array", encode_sparse_array},
                                         {"encode_max_depth", encode_max_depth},
                                         {"decode_max_depth", decode_max_depth},
                                         {"encode_number_precision", encode_number_precision},
                                         {"encode_keep_buffer", encode_keep_buffer},
                                         {"encode_invalid_numbers", encode_invalid_numbers},
                                         {"decode_invalid_numbers", decode_invalid_numbers},
                                         {"new", new_library}};
    lua_newtable(L);
    for (size_t i = 0; i < sizeof functions / sizeof functions[0]; i++) {
        lua_pushvalue(L, -2);
        lua_pushcclosure(L, functions[i].func, 1);
        lua_setfield(L, -2, functions[i].name);
    }
    lua_pushlightuserdata(L, NULL);
    lua_setfield(L, -2, "null");
    lua_pushliteral(L, "cjson");
    lua_setfield(L, -2, "_NAME");
    lua_pushliteral(L, "2.1.0");
    lua_setfield(L, -2, "_VERSION");
    lua_remove(L, -2);
}

static int new_library(lua_State *L)
{
    *(struct json_settings *)lua_newuserdata(L, sizeof json_defaults) = json_defaults;
    make_library(L);
    return 1;
}

void sandbox_open_json(lua_State *L)
{
    lua_pushlightuserdata(L, &sandbox_of(L)->json);
    make_library(L);
}
