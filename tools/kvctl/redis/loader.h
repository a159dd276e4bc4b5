#ifndef KVCTL_LOADER_H
#define KVCTL_LOADER_H
#include "server/commands/rdb/reader.h"
#include "tools/kvctl/redis/databases.h"
#include "tools/kvctl/redis/libraries.h"

/* Stores the keys of an RDB file, from any source of bytes:
 *
 *     struct loader l = {.databases = &databases, .source = "dump.rdb", .fill = read_more, .context = mine};
 *     int code = loader_run(&l);
 *     loader_report(&l);
 *
 * Each key replaces the one that is there, so a load may be repeated. A collection is stored in pieces, one after the
 * other, and gets its exact deadline with the last. A key whose deadline has passed is left out.
 * A function library replaces the one of its name, if library_effect_of() allows that. LOADER_CHECK finds those that
 * clash or do not fit, but only kvd can tell whether the code loads. Servers write the libraries before the keys,
 * and library_batch.h stores them together. */
#define LOADER_OBSTACLES(X)                                                                                            \
    X(module_values, "keys of module types", "are left out")                                                           \
    X(arrays, "keys of the type array", "are left out")                                                                \
    X(other_types, "keys of other types", "are left out")                                                              \
    X(module_data, "records of modules", "are left out")                                                               \
    X(functions, "function libraries that it refuses", "are left out")                                                 \
    X(oversized, "keys with a name, value or element over the size limit", "are left out")                             \
    X(databases, "keys of databases that have no keyspace (see --db)", "are left out")                                 \
    X(checkpoints, "checkpoints of an unfinished migration into this server", "are left out")                          \
    X(ap_collections, "collections for an AP keyspace", "are left out")

enum loader_obstacle {
#define X(name, what, outcome) OBSTACLE_##name,
    LOADER_OBSTACLES(X)
#undef X
        OBSTACLE_COUNT
};

enum loader_mode {
    LOADER_STRICT, /* stop with EXIT_CONDITION at the first thing that kvd cannot hold */
    LOADER_SKIP,   /* count those and go on */
    LOADER_CHECK   /* the same, but store nothing */
};

enum { LOADER_EXAMPLES = 5, LOADER_EXAMPLE_BYTES = 160 };

struct loader {
    struct databases *databases;
    const char *source; /* for messages */
    enum loader_mode mode;
    bool ignores_eviction; /* The caller turns eviction off before it stores anything. */
    bool has_checkpoint;   /* The caller keeps its own value under CHECKPOINT_KEY. */
    uint32_t window;      /* open requests; 0: the most */
    uint64_t keys_before; /* pass over so many keys: the keys_done of an earlier run */
    /* As in struct rdb_reader. It explains its own errors. */
    enum kv_err (*fill)(void *context, struct kv_slice *bytes);
    void (*aux)(void *context, struct kv_slice name, struct kv_slice value); /* may be NULL */
    void (*tick)(void *context); /* may be NULL; called often while requests are waited for */
    uint64_t (*deadline)(uint64_t time_ms); /* may be NULL; the deadline to store in place of a key's or field's own */
    void *context;
    /* May be NULL. LOADER_CHECK lists here the collections that turn out to be oversized. A later run then leaves them
     * out from their first element, and so does not replace the keys of those names. The caller frees it. */
    struct kv_buf *oversized;
    /* Both may be NULL. The caller deletes those of the `brought` libraries that the file lacks. The loader adds to
     * `own` the libraries of the file that have the effect LIBRARY_OWN. */
    const struct library_names *brought;
    struct library_names *own;

    /* Results, which the callbacks may read too. */
    struct rdb_reader reader; /* `offset`, `has_checksum`, and in `input` the bytes that were filled behind the end */
    uint64_t keys_done;       /* the keys of the file up to here are all acknowledged or left out */
    uint64_t stored, expiring, expired, bytes, tries, libraries;
    uint64_t pending_dropped; /* pending entries that are no longer in their stream */
    uint64_t longest_string_bytes; /* of the strings that come in parts; 0: there is none */
    char longest_string[LOADER_EXAMPLE_BYTES];
    struct {
        uint64_t count;
        char examples[LOADER_EXAMPLES][LOADER_EXAMPLE_BYTES];
    } obstacles[OBSTACLE_COUNT];
};

/* Reads to the end of the file and waits for every request. Returns an exit code, and has explained a failure. */
int loader_run(struct loader *l);
uint64_t loader_obstacle_count(const struct loader *l);
const char *loader_obstacle_text(enum loader_obstacle obstacle);
/* Lists the obstacles on stderr. */
void loader_report(const struct loader *l);
const char *loader_obstacle_name(enum loader_obstacle obstacle);
#endif
