#ifndef SERVER_SCRIPT_LIBRARY_H
#define SERVER_SCRIPT_LIBRARY_H
#include "client/base/arena.h"
#include "client/base/buf.h"
#include "client/base/err.h"
#include "server/txn/script/sources.h"

/* A set of function libraries, and its encoding, in which the catalog stores it and nodes pass it on. That is a RESP
 * array with one [name, code, [function..]] for each library. A function is [name, description or null, flags].
 * The names of libraries are compared exactly, and those of functions without case. */
enum { LIBRARIES_BYTES_MAX = 8 << 20, LIBRARY_FUNCTIONS_MAX = 10000 };

/* Of a function, or of a script's first line. The values are stored. */
enum script_flag { SCRIPT_NO_WRITES = 1, SCRIPT_ALLOW_OOM = 2 };
enum { SCRIPT_FLAG_COUNT = 5 };
extern const char *const script_flag_names[SCRIPT_FLAG_COUNT]; /* by bit */
uint32_t script_flag_of(struct kv_slice name);                 /* 0: there is no such flag */

struct library_function {
    struct kv_slice name, description; /* data NULL: it has no description */
    uint32_t flags;
    const struct library *library;
};

struct library {
    struct kv_slice name, code;
    struct kv_slice encoded; /* its element of the array */
    struct script_sha sha;   /* of its code */
    struct library_function *functions;
    uint32_t function_count;
};

struct libraries { /* zeroed, it is the empty set */
    struct library *at;
    uint32_t count, function_count;
    struct kv_slice encoded;
    /* private */
    const struct library_function **by_name;
    struct kv_arena memory;
};

/* Copies `encoded`, which may be empty. KV_MALFORMED, KV_NO_MEMORY: `out` is then the empty set. */
enum kv_err libraries_decode(struct kv_slice encoded, struct libraries *out);
void libraries_free(struct libraries *l);
const struct library *libraries_find(const struct libraries *l, struct kv_slice name);                   /* or NULL */
const struct library_function *libraries_find_function(const struct libraries *l, struct kv_slice name); /* or NULL */
const struct library_function *libraries_find_duplicate(const struct libraries *l); /* a name that two have, or NULL */

bool library_name_is_valid(struct kv_slice name); /* also for a function */
/* Append one element of an array. `functions` holds `count` of the first kind. */
void library_put_function(const struct library_function *f, struct kv_buf *out);
void library_put(struct kv_slice name, struct kv_slice code, struct kv_slice functions, uint32_t count,
                 struct kv_buf *out);
#endif
