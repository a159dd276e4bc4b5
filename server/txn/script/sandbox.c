#include "server/txn/script/sandbox.h"

#include <assert.h>
#include <malloc.h>
#include <stdlib.h>

#include "server/txn/script/intern.h"

/* The interpreter is Lua 5.1.5, although LuaJIT is better maintained. In LuaJIT 2.1 the order of `pairs` differs in
 * each process, deep recursion through string.gsub overflows the C stack, literals such as 1LL create FFI objects, and
 * some scripts written for Redis do not run. It also needs addresses below 2^47, which malloc on arm64 may exceed. */

/* A run that breaks a limit is left by a jump, so Lua never has to recover from a failed allocation. The state may
 * then be in any condition: it is dropped, block by block, and never closed. */
enum { KEPT_BYTES_MAX = 16 << 20, SCRATCH_KEPT_BYTES_MAX = 64 << 10, COLLECT_STEP_BYTES_MIN = 4 << 20 };
static const char GLOBALS[] = "globals"; /* in the registry */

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

static void leave(lua_State *L, lua_Debug *where)
{
    (void)where;
    watchdog_leave(&sandbox_of(L)->watchdog);
}

/* Leaves at the next instruction. lua_sethook() may be called from a signal handler. */
static void interrupt(lua_State *L)
{
    if (L != NULL) lua_sethook(L, leave, LUA_MASKCOUNT, 1);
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
    watchdog_leave(&sandbox_of(L)->watchdog);
}

/* A crash in the interpreter leaves the run, so that its request gets an answer. Shielded code may hold a lock or be
 * changing the node's own state: there the crash takes its course. */
static void crashed(struct crash_hook *hook)
{
    struct sandbox *s = container_of(hook, struct sandbox, crash_hook);
    bool may_leave = s->watchdog.shields == 0 && watchdog_is_running(&s->watchdog);
    watchdog_shield(&s->watchdog); /* or a tick could jump out of this handler, and the node would go on */
    if (s->on_crash != NULL) s->on_crash(s);
    if (!may_leave) return;
    s->outcome = SANDBOX_CRASHED;
    s->lua = NULL;
    s->blocks = NULL; /* their links may be damaged, so they are not freed */
    crash_contain();
    watchdog_leave(&s->watchdog);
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

/* What malloc() takes for a block: it adds a word, and rounds up. */
static size_t block_cost(size_t size)
{
    if (size == 0 || size > SANDBOX_MEMORY_BYTES_MAX) return size;
    size_t unit = alignof(max_align_t);
    return (sizeof(struct sandbox_block) + size + sizeof(size_t) + unit - 1) / unit * unit;
}

/* Lua would let garbage grow as large as the live data, and does not collect when memory runs out. So it is told to
 * collect whenever half of the remaining room is used. Both calls only set a field, which makes them safe here. */
static void pace_collector(struct sandbox *s)
{
    size_t step = s->heap_bytes < SANDBOX_MEMORY_BYTES_MAX ? (SANDBOX_MEMORY_BYTES_MAX - s->heap_bytes) / 2 : 0;
    size_t next = s->heap_bytes + (step > COLLECT_STEP_BYTES_MIN ? step : COLLECT_STEP_BYTES_MIN);
    bool is_due = s->heap_bytes > s->collect_at_bytes;
    if (is_due || next < s->collect_at_bytes) s->collect_at_bytes = next;
    if (!is_due || s->lua == NULL) return;
    (void)lua_gc(s->lua, LUA_GCSETSTEPMUL, 0); /* a step finishes the cycle */
    (void)lua_gc(s->lua, LUA_GCRESTART, 0);
}

static void *allocate(void *context, void *memory, size_t old_size, size_t size)
{
    struct sandbox *s = context;
    size_t others = s->heap_bytes - block_cost(old_size), cost = block_cost(size);
    if (size > old_size && (cost > SANDBOX_MEMORY_BYTES_MAX || others + cost > SANDBOX_MEMORY_BYTES_MAX)) {
        fail(s, SANDBOX_NO_MEMORY);
        /* Shielded code asks for little, and the script ends right after it. */
        if (s->watchdog.shields == 0) watchdog_leave(&s->watchdog);
    }
    watchdog_shield(&s->watchdog);
    struct sandbox_block *b = block_resize(s, memory == NULL ? NULL : (struct sandbox_block *)memory - 1, size);
    watchdog_unshield(&s->watchdog);
    if (b == NULL && size > 0) {
        fail(s, SANDBOX_NODE_FULL);
        if (s->watchdog.shields == 0) watchdog_leave(&s->watchdog);
        return NULL;
    }
    s->heap_bytes = others + cost;
    if (s->heap_bytes > s->heap_bytes_peak) s->heap_bytes_peak = s->heap_bytes;
    pace_collector(s);
    return b == NULL ? NULL : b + 1;
}

static void drop_state(struct sandbox *s)
{
    s->lua = NULL;
    for (struct sandbox_block *b = s->blocks, *next; b != NULL; b = next) {
        next = b->next;
        free(b);
    }
    if (s->heap_bytes_peak > KEPT_BYTES_MAX) (void)malloc_trim(0); /* free() keeps the pages of small blocks */
    s->blocks = NULL;
    s->heap_bytes = s->heap_bytes_peak = s->collect_at_bytes = 0;
    s->text.bytes = NULL;
    s->text.size = s->text.capacity = 0;
}

/* ---- text ---- */

static void text_resize(struct sandbox *s, size_t capacity)
{
    assert(s->watchdog.shields == 0); /* so allocate() does not return a failure */
    s->text.bytes = allocate(s, s->text.bytes, s->text.capacity, capacity);
    s->text.capacity = capacity;
}

void sandbox_text_begin(lua_State *L)
{
    struct sandbox *s = sandbox_of(L);
    s->text.size = 0;
    if (s->text.capacity != SCRATCH_KEPT_BYTES_MAX) text_resize(s, SCRATCH_KEPT_BYTES_MAX);
}

void sandbox_text_append(lua_State *L, const void *bytes, size_t size)
{
    struct sandbox *s = sandbox_of(L);
    size_t needed = s->text.size + size;
    if (needed > s->text.capacity) text_resize(s, needed + needed / 4);
    memcpy(s->text.bytes + s->text.size, bytes, size);
    s->text.size = needed;
}

void sandbox_text_push(lua_State *L)
{
    const struct sandbox *s = sandbox_of(L);
    lua_pushlstring(L, s->text.bytes, s->text.size);
    sandbox_text_begin(L); /* gives a large buffer back */
}

/* ---- read-only tables ---- */

int sandbox_refuse_write(lua_State *L)
{
    return luaL_error(L, "Attempt to modify a readonly table");
}

static int refuse_unknown_global(lua_State *L)
{
    const char *name = lua_tostring(L, 2);
    return luaL_error(L, "Script attempted to access nonexistent global variable '%s'", name != NULL ? name : "?");
}

/* Replaces the table on top by an empty one that reads through to it. Lua 5.1 has no read-only tables, so the functions
 * that bypass metatables ask sandbox_is_read_only() and sandbox_look_through(). */
void sandbox_make_read_only(lua_State *L)
{
    lua_newtable(L);
    lua_newtable(L);
    lua_pushvalue(L, -3);
    lua_setfield(L, -2, "__index");
    lua_pushcfunction(L, sandbox_refuse_write);
    lua_setfield(L, -2, "__newindex");
    lua_pushboolean(L, false);
    lua_setfield(L, -2, "__metatable");
    lua_setmetatable(L, -2);
    lua_replace(L, -2);
}

/* A script could build such a metatable too, but only if it had sandbox_refuse_write(), which it cannot reach. */
bool sandbox_is_read_only(lua_State *L, int index)
{
    if (luaL_getmetafield(L, index, "__newindex") == 0) return false;
    bool is_proxy = lua_tocfunction(L, -1) == sandbox_refuse_write;
    lua_pop(L, 1);
    return is_proxy;
}

void sandbox_look_through(lua_State *L, int index)
{
    assert(index > 0);
    if (sandbox_is_read_only(L, index) && luaL_getmetafield(L, index, "__index") != 0) lua_replace(L, index);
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
    if (!sandbox_is_read_only(L, -1)) sandbox_make_read_only(L);
    sandbox_set_global(L, name);
}

int sandbox_load(lua_State *L, struct kv_slice source, const char *name)
{
    if (source.size > 0 && source.data[0] == (uint8_t)LUA_SIGNATURE[0]) {
        lua_pushliteral(L, "bytecode is not accepted");
        return LUA_ERRSYNTAX;
    }
    lua_pushstring(L, name); /* the parser does not itself keep the name from the collector (CVE-2025-49844) */
    int status = luaL_loadbuffer(L, (const char *)source.data, source.size, name);
    lua_remove(L, -2);
    return status;
}

static int open_state(lua_State *L)
{
    intern_check(L);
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
    sandbox_make_read_only(L);
    lua_pushvalue(L, -1);
    sandbox_set_global(L, "_G");
    lua_replace(L, LUA_GLOBALSINDEX); /* the environment of all code that is loaded from now on */
    return sandbox_of(L)->open_more(L);
}

/* ---- running ---- */

bool sandbox_init(struct sandbox *s, struct env *env, lua_CFunction open_more)
{
    *s = (struct sandbox){.open_more = open_more, .crash_hook.run = crashed};
    if (!watchdog_init(&s->watchdog, env, expire)) return false;
    s->crash_stack = crash_stack_open();
    return true;
}

void sandbox_free(struct sandbox *s)
{
    drop_state(s);
    kv_buf_free(&s->scratch[0]);
    kv_buf_free(&s->scratch[1]);
    watchdog_free(&s->watchdog);
    crash_stack_close(s->crash_stack);
}

static int run_function(lua_State *L)
{
    lua_settop(L, 0);
    (void)sandbox_of(L)->function(L);
    return 0;
}

static void run_watched(struct watchdog *w)
{
    struct sandbox *s = container_of(w, struct sandbox, watchdog);
    if (s->lua == NULL) {
        s->lua = lua_newstate(allocate, s);
        if (s->lua == NULL || lua_cpcall(s->lua, open_state, NULL) != 0) fail(s, SANDBOX_BROKEN);
    }
    if (s->outcome == SANDBOX_RETURNED && lua_cpcall(s->lua, run_function, NULL) != 0) fail(s, SANDBOX_BROKEN);
}

enum sandbox_outcome sandbox_run(struct sandbox *s, lua_CFunction function, void *context, struct watchdog_budget *time)
{
    s->function = function;
    s->context = context;
    s->json = json_defaults;
    s->outcome = SANDBOX_RETURNED;
    struct crash_hook *outer = crash_hook_set(&s->crash_hook);
    bool is_late = !watchdog_run(&s->watchdog, time, run_watched);
    if (is_late && (s->outcome == SANDBOX_RETURNED || s->outcome == SANDBOX_BROKEN)) s->outcome = SANDBOX_NO_TIME;
    if (s->outcome != SANDBOX_RETURNED || s->heap_bytes_peak > KEPT_BYTES_MAX) drop_state(s);
    for (size_t i = 0; i < sizeof s->scratch / sizeof s->scratch[0]; i++) {
        kv_buf_clear(&s->scratch[i]);
        kv_buf_shrink(&s->scratch[i], SCRATCH_KEPT_BYTES_MAX);
    }
    (void)crash_hook_set(outer); /* only now, since free() is where a damaged heap shows */
    return s->outcome;
}
