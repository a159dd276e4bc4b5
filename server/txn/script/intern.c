#include "server/txn/script/intern.h"

#include <assert.h>
#include <string.h>

#include "client/base/hash.h"

/* Lua keeps every string in one hash table, and hashes at most 32 bytes of each. Long strings that differ only in an
 * id thus share a chain, and making them takes quadratic time. Lua has no setting for this, so the linker sends its
 * calls of luaS_newlstr() here (targets.mk). Lua still makes and frees the strings; this file chooses their chains.
 *
 * It is the only code that knows Lua's private structures. They are those of 5.1.5, the final release of 5.1. */
static_assert(LUA_VERSION_NUM == 501, "the structures below");

enum {
    LUA_HASHES_WHOLE_BELOW = 32,
    REDIS_HASH_BYTES_MAX = 128,
    WHITE_BITS = 3 /* the collector's two whites: the current one, and that of garbage not yet swept */
};

struct string { /* TString; its bytes follow */
    struct string *next;
    uint8_t type, color, reserved;
    uint32_t hash;
    size_t size;
};

struct shared_state { /* the start of global_State */
    struct string **chains;
    uint32_t string_count;
    int chain_count; /* a power of two */
    lua_Alloc allocate;
    void *allocate_context;
    uint8_t current_white;
};

struct thread { /* the start of lua_State */
    void *next;
    uint8_t type, color, status;
    void *top, *base;
    struct shared_state *shared;
};

struct string *intern_original(lua_State *L, const char *bytes, size_t size) __asm__("__real_luaS_newlstr");
struct string *intern_string(lua_State *L, const char *bytes, size_t size) __asm__("__wrap_luaS_newlstr");

static struct shared_state *shared_of(lua_State *L)
{
    return ((struct thread *)L)->shared;
}

/* The hash decides the order of pairs() and cjson.encode(). Strings short enough to be usual keys get Lua's formula
 * over all their bytes, as in Redis. */
static uint32_t hash_of(const char *bytes, size_t size)
{
    if (size > REDIS_HASH_BYTES_MAX) return (uint32_t)kv_hash64(kv_slice(bytes, size), 0);
    uint32_t hash = (uint32_t)size;
    while (size > 0) hash ^= (hash << 5) + (hash >> 2) + (uint8_t)bytes[--size];
    return hash;
}

static struct string **chain_of(const struct shared_state *g, uint32_t hash)
{
    return &g->chains[hash & (uint32_t)(g->chain_count - 1)];
}

static void move_to_chain(struct shared_state *g, struct string *s, uint32_t hash)
{
    struct string **link = chain_of(g, s->hash);
    while (*link != s) link = &(*link)->next;
    *link = s->next;
    s->hash = hash;
    s->next = *chain_of(g, hash);
    *chain_of(g, hash) = s;
}

__attribute__((used)) struct string *intern_string(lua_State *L, const char *bytes, size_t size)
{
    if (size < LUA_HASHES_WHOLE_BELOW) return intern_original(L, bytes, size);
    struct shared_state *g = shared_of(L);
    uint32_t hash = hash_of(bytes, size);
    for (struct string *s = *chain_of(g, hash); s != NULL; s = s->next) {
        if (s->hash != hash || s->size != size || memcmp(s + 1, bytes, size) != 0) continue;
        bool is_garbage = (s->color & ~g->current_white & WHITE_BITS) != 0;
        if (is_garbage) s->color ^= WHITE_BITS;
        return s;
    }
    struct string *made = intern_original(L, bytes, size); /* it is white, so a sweep may pass it twice or never */
    move_to_chain(g, made, hash);
    return made;
}

void intern_check(lua_State *L)
{
    static const char text[] = "a string of which Lua itself would hash only every second byte";
    void *context;
    lua_Alloc allocate = lua_getallocf(L, &context);
    assert(shared_of(L)->allocate == allocate && shared_of(L)->allocate_context == context);
    lua_pushstring(L, text);
    const struct string *s = (const struct string *)(const void *)lua_tostring(L, -1) - 1;
    assert(s->type == LUA_TSTRING && s->size == strlen(text) && s->hash == hash_of(text, s->size));
    lua_pop(L, 1);
}
