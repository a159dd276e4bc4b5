#include "server/script/sandbox.h"

#include <stdalign.h>
#include <stdlib.h>

/* A run that ends badly may leave the state in any condition, so it is dropped, block by block, and never closed. */
enum { KEPT_BYTES_MAX = 16 << 20, SCRATCH_KEPT_BYTES_MAX = 64 << 10 };
static const char GLOBALS[] = "globals", PROXIES[] = "proxies"; /* in the registry */

struct sandbox_block {
    alignas(max_align_t) struct sandbox_block *next;
    struct sandbox_block **link;
};

struct sandbox *sandbox_of(lua_State *L)
{
    void *s;
    (void)lua_getallocf(L, &s);
    return s;
}

/* ---- limits ---- */

static void raise_always(lua_State *L, lua_Debug *where)
{
    (void)where;
    lua_pushboolean(L, false); /* needs no memory */
    lua_error(L);
}

/* Every further instruction fails. lua_sethook() may be called from a signal handler. */
static void interrupt(lua_State *L)
{
    if (L != NULL) lua_sethook(L, raise_always, LUA_MASKCOUNT, 1);
}

static void expire(struct watchdog *w)
{
    interrupt(container_of(w, struct sandbox, watchdog)->lua);
}

static void fail(struct sandbox *s, enum sandbox_outcome outcome)
{
    if (s->outcome == SANDBOX_RETURNED) s->outcome = outcome;
    interrupt(s->lua);
}

bool sandbox_is_ending(lua_State *L)
{
    const struct sandbox *s = sandbox_of(L);
    return s->outcome != SANDBOX_RETURNED || s->watchdog.has_expired;
}

int sandbox_halt(lua_State *L)
{
    if (!sandbox_is_ending(L)) fail(sandbox_of(L), SANDBOX_HALTED);
    interrupt(L);
    raise_always(L, NULL);
    return 0;
}

static void block_link(struct sandbox *s, struct sandbox_block *b)
{
    *b = (struct sandbox_block){.next = s->blocks, .link = &s->blocks};
    if (b->next != NULL) b->next->link = &b->next;
    s->blocks = b;
}

static struct sandbox_block *block_resize(struct sandbox *s, struct sandbox_block *old, size_t size)
{
    if (old != NULL) {
        *old->link = old->next;
        if (old->next != NULL) old->next->link = old->link;
    }
    if (size == 0) {
        free(old);
        return NULL;
    }
    struct sandbox_block *b = realloc(old, sizeof *b + size);
    if (b != NULL) block_link(s, b);
    else if (old != NULL) block_link(s, old);
    return b;
}

static void *allocate(void *context, void *memory, size_t old_size, size_t size)
{
    struct sandbox *s = context;
    struct sandbox_block *b = NULL;
    /* Shielded code is never refused, since it may hold memory of its own. The script ends right after it. */
    bool is_over = size > old_size && s->heap_bytes + (size - old_size) > SANDBOX_MEMORY_BYTES_MAX;
    if (!is_over || s->watchdog.shields > 0) {
        watchdog_shield(&s->watchdog);
        b = block_resize(s, memory == NULL ? NULL : (struct sandbox_block *)memory - 1, size);
        watchdog_unshield(&s->watchdog);
    }
    if (b != NULL || size == 0) s->heap_bytes += size - old_size;
    if (is_over || (b == NULL && size > 0)) fail(s, SANDBOX_NO_MEMORY);
    return b == NULL ? NULL : b + 1;
}

static void drop_state(struct sandbox *s)
{
    s->lua = NULL;
    for (struct sandbox_block *b = s->blocks, *next; b != NULL; b = next) {
        next = b->next;
        free(b);
    }
    s->blocks = NULL;
    s->heap_bytes = 0;
}

/* ---- read-only tables ---- */

static int refuse_write(lua_State *L)
{
    return luaL_error(L, "Attempt to modify a readonly table");
}

static int refuse_unknown_global(lua_State *L)
{
    const char *name = lua_tostring(L, 2);
    return luaL_error(L, "Script attempted to access nonexistent global variable '%s'", name != NULL ? name : "?");
}

/* Replaces the table on top by an empty one that reads through to it. */
static void make_proxy(lua_State *L)
{
    lua_newtable(L);
    lua_newtable(L);
    lua_pushvalue(L, -3);
    lua_setfield(L, -2, "__index");
    lua_pushcfunction(L, refuse_write);
    lua_setfield(L, -2, "__newindex");
    lua_pushboolean(L, false);
    lua_setfield(L, -2, "__metatable");
    lua_setmetatable(L, -2);
    lua_replace(L, -2);

    lua_getfield(L, LUA_REGISTRYINDEX, PROXIES);
    lua_pushvalue(L, -2);
    lua_rawseti(L, -2, (int)lua_objlen(L, -2) + 1);
    lua_pop(L, 1);
}

/* rawset() and table.insert() can write into a proxy. */
static bool are_proxies_clean(lua_State *L)
{
    lua_getfield(L, LUA_REGISTRYINDEX, PROXIES);
    for (int i = (int)lua_objlen(L, -1); i > 0; i--) {
        lua_rawgeti(L, -1, i);
        lua_pushnil(L);
        if (lua_next(L, -2) != 0) return false;
        lua_pop(L, 1);
    }
    return true;
}

void sandbox_set_global(lua_State *L, const char *name)
{
    lua_getfield(L, LUA_REGISTRYINDEX, GLOBALS);
    lua_insert(L, -2);
    lua_setfield(L, -2, name);
    lua_pop(L, 1);
}

void sandbox_add_library(lua_State *L, const char *name)
{
    make_proxy(L);
    sandbox_set_global(L, name);
}

int sandbox_load(lua_State *L, struct kv_slice source, const char *name)
{
    if (source.size == 0 || source.data[0] != (uint8_t)LUA_SIGNATURE[0])
        return luaL_loadbuffer(L, (const char *)source.data, source.size, name);
    lua_pushliteral(L, "bytecode is not accepted");
    return LUA_ERRSYNTAX;
}

static int open_state(lua_State *L)
{
    lua_newtable(L);
    lua_setfield(L, LUA_REGISTRYINDEX, PROXIES);
    sandbox_open_stdlib(L);
    lua_pushvalue(L, -1);
    lua_setfield(L, LUA_REGISTRYINDEX, GLOBALS);
    for (lua_pushnil(L); lua_next(L, -2) != 0; lua_pop(L, 1)) {
        if (!lua_istable(L, -1)) continue;
        lua_pushvalue(L, -1);
        sandbox_add_library(L, lua_tostring(L, -3));
    }
    sandbox_open_json(L);
    sandbox_add_library(L, "cjson");
    sandbox_open_msgpack(L);
    sandbox_add_library(L, "cmsgpack");
    sandbox_open_struct(L);
    sandbox_add_library(L, "struct");

    lua_newtable(L);
    lua_pushcfunction(L, refuse_unknown_global);
    lua_setfield(L, -2, "__index");
    lua_setmetatable(L, -2);
    make_proxy(L);
    lua_pushvalue(L, -1);
    sandbox_set_global(L, "_G");
    lua_replace(L, LUA_GLOBALSINDEX); /* the environment of all code that is loaded from now on */
    return sandbox_of(L)->open_more(L);
}

/* ---- running ---- */

bool sandbox_init(struct sandbox *s, struct env *env, lua_CFunction open_more)
{
    *s = (struct sandbox){.open_more = open_more};
    msgpack_unpacked_init(&s->unpacked);
    return watchdog_init(&s->watchdog, env, expire);
}

void sandbox_free(struct sandbox *s)
{
    drop_state(s);
    kv_buf_free(&s->scratch[0]);
    kv_buf_free(&s->scratch[1]);
    watchdog_free(&s->watchdog);
}

static int run_and_inspect(lua_State *L)
{
    struct sandbox *s = sandbox_of(L);
    lua_settop(L, 0);
    (void)s->function(L);
    lua_settop(L, 0);
    s->is_clean = are_proxies_clean(L);
    return 0;
}

static void run_watched(struct watchdog *w)
{
    struct sandbox *s = container_of(w, struct sandbox, watchdog);
    if (s->lua == NULL) {
        s->lua = lua_newstate(allocate, s);
        if (s->lua == NULL || lua_cpcall(s->lua, open_state, NULL) != 0) fail(s, SANDBOX_BROKEN);
    }
    if (s->outcome == SANDBOX_RETURNED && lua_cpcall(s->lua, run_and_inspect, NULL) != 0) fail(s, SANDBOX_BROKEN);
}

enum sandbox_outcome sandbox_run(struct sandbox *s, lua_CFunction function, void *context, struct watchdog_budget *time)
{
    s->function = function;
    s->context = context;
    s->outcome = SANDBOX_RETURNED;
    bool is_late = !watchdog_run(&s->watchdog, time, run_watched);
    if (is_late && s->outcome != SANDBOX_HALTED && s->outcome != SANDBOX_NO_MEMORY) s->outcome = SANDBOX_NO_TIME;
    bool is_spoiled = s->outcome != SANDBOX_RETURNED || !s->is_clean;
    if (is_spoiled || s->heap_bytes > KEPT_BYTES_MAX) drop_state(s);
    msgpack_unpacked_destroy(&s->unpacked);
    for (size_t i = 0; i < sizeof s->scratch / sizeof s->scratch[0]; i++) {
        kv_buf_clear(&s->scratch[i]);
        kv_buf_shrink(&s->scratch[i], SCRATCH_KEPT_BYTES_MAX);
    }
    return s->outcome;
}
