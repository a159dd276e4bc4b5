#ifndef SERVER_SCRIPT_SANDBOX_H
#define SERVER_SCRIPT_SANDBOX_H
#include <lua5.1/lauxlib.h>
#include <lua5.1/lua.h>

#include "client/base/buf.h"
#include "server/core/crash.h"
#include "server/txn/script/watchdog.h"

/* A Lua 5.1 state for code that nobody has reviewed. It reaches no file, no process and no bytecode, keeps nothing from
 * one script for the next, and has limits of time and memory. Scripts see the libraries through read-only proxies. */
enum { SANDBOX_MEMORY_BYTES_MAX = 64 << 20 }; /* with the overhead of malloc() */

enum sandbox_outcome {
    SANDBOX_RETURNED,
    SANDBOX_NO_TIME,
    SANDBOX_NO_MEMORY,
    SANDBOX_NODE_FULL, /* malloc() failed below the limit */
    SANDBOX_HALTED,    /* by sandbox_halt() */
    SANDBOX_CRASHED,   /* a fatal signal in the interpreter; the node is stopping (core/crash.h) */
    SANDBOX_BROKEN     /* an error outside the script's own protected call */
};

struct json_settings { /* of cjson, or of what cjson.new() returns. The names are those of its functions */
    int encode_sparse_convert, encode_sparse_ratio, encode_sparse_safe;
    int encode_max_depth, decode_max_depth, encode_number_precision, encode_keep_buffer;
    int encode_invalid_numbers, decode_invalid_numbers;
};
extern const struct json_settings json_defaults;

struct sandbox {
    struct json_settings json; /* each run begins with the defaults */
    struct watchdog watchdog;
    uint64_t random; /* of math.random */
    void *context;   /* of the current sandbox_run() */
    void (*on_crash)(struct sandbox *s); /* called in the handler of a fatal signal during a run; may be NULL */
    /* Memory outside Lua's heap lives here, so that neither an error nor a jump leaks it. Change it under a shield. */
    struct kv_buf scratch[2];
    /* private */
    lua_State *volatile lua; /* NULL: made by the next run */
    lua_CFunction open_more, function;
    struct crash_hook crash_hook;
    void *crash_stack;
    struct sandbox_block *blocks;
    size_t heap_bytes, heap_bytes_peak;
    size_t collect_at_bytes; /* a larger heap asks for a full collection */
    struct {
        char *bytes; /* one of the blocks */
        size_t size, capacity;
    } text;
    enum sandbox_outcome outcome;
};

/* open_more() adds libraries with sandbox_add_library() whenever the state is made. False: no timer can be had. */
bool sandbox_init(struct sandbox *s, struct env *env, lua_CFunction open_more);
void sandbox_free(struct sandbox *s);
/* Calls `function` in protected mode. */
enum sandbox_outcome sandbox_run(struct sandbox *s, lua_CFunction function, void *context,
                                 struct watchdog_budget *time);

/* ---- inside a run ---- */

struct sandbox *sandbox_of(lua_State *L);
bool sandbox_is_ending(lua_State *L); /* it has been halted, or is over a limit */
int sandbox_halt(lua_State *L);       /* leaves the run, past every pcall() */
/* Both pop a value, and make it a global that scripts cannot change; a library is a table. */
void sandbox_set_global(lua_State *L, const char *name);
void sandbox_add_library(lua_State *L, const char *name);
void sandbox_make_read_only(lua_State *L); /* Replaces the table on top by a read-only view of it. */
bool sandbox_is_read_only(lua_State *L, int index);
int sandbox_refuse_write(lua_State *L); /* Raises the error for a write to such a view. */
/* Replaces a read-only view on the stack by its table, which must never reach a script. Other values stay. */
void sandbox_look_through(lua_State *L, int index);
/* As luaL_loadbuffer(), but refuses bytecode. */
int sandbox_load(lua_State *L, struct kv_slice source, const char *name);
/* Build one string at a time, within the limit of memory. Unlike a luaL_Buffer, they leave the stack to the caller. */
void sandbox_text_begin(lua_State *L);
void sandbox_text_append(lua_State *L, const void *bytes, size_t size);
void sandbox_text_push(lua_State *L);

/* These push the table of globals (stdlib.c), and the libraries cjson, cmsgpack and struct. */
void sandbox_open_stdlib(lua_State *L);
void sandbox_open_json(lua_State *L);
void sandbox_open_msgpack(lua_State *L);
void sandbox_open_struct(lua_State *L);
#endif
