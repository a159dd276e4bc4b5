#ifndef KV_ERR_H
#define KV_ERR_H
#include <stdbool.h>
#include <stdint.h>

/* One error space for every library in this repository. KV_OK is zero; all
 * others are operating errors a caller can act on. Broken invariants are not
 * errors: they are asserts. Wire value = enum value; never renumber once released.
 * Whether a request applied (no, maybe, yes) travels beside the code: see kv_applied. */
#define KV_ERRORS(X)                                                                                                   \
    X(OK, 0, "ok")                                                                                                     \
    X(NOT_FOUND, 1, "no such key")                                                                                     \
    X(CONFLICT, 2, "compare-and-set lost the race")                                                                    \
    X(NOT_LEADER, 3, "this replica does not lead")                                                                     \
    X(WRONG_SHARD, 4, "this node does not own the key, or the epoch is stale")                                         \
    X(BUSY, 5, "limit reached, back off and retry")                                                                    \
    X(UNAVAILABLE, 6, "no quorum answers")                                                                             \
    X(TIMEOUT, 7, "deadline passed")                                                                                   \
    X(TOO_BIG, 8, "key, value or frame over its limit")                                                                \
    X(MALFORMED, 9, "bytes do not parse")                                                                              \
    X(CORRUPT, 10, "checksum or invariant on disk broken")                                                             \
    X(IO, 11, "the device refused")                                                                                    \
    X(NO_SPACE, 12, "the device is full")                                                                              \
    X(AUTH, 13, "authentication failed")                                                                               \
    X(CLOSED, 14, "the connection was closed")                                                                         \
    X(THROTTLED, 15, "rate limit reached")                                                                             \
    X(DENIED, 16, "permission denied")                                                                                 \
    X(CONDITION, 17, "a condition of the request did not hold")                                                        \
    X(WRONG_TYPE, 18, "the value is of another type")                                                                  \
    X(BAD_ARGUMENT, 19, "an argument is out of its range")                                                             \
    X(WRONG_CLUSTER, 20, "the peer belongs to another cluster")                                                        \
    X(VERSION, 21, "format or protocol version not supported")                                                         \
    X(POISONED, 22, "a failed sync stopped this worker")                                                               \
    X(NO_LEADER, 23, "the partition has no leader now")                                                                \
    X(LOADING, 24, "the node is recovering its data")                                                                  \
    X(CROSS_SHARD, 25, "the keys live in different partitions")                                                        \
    X(NO_KEYSPACE, 26, "no such keyspace")                                                                             \
    X(NO_MEMORY, 27, "out of memory")                                                                                  \
    X(NO_FILES, 28, "too many open files")                                                                             \
    X(MAP_FULL, 29, "the state has reached storage.map")                                                               \
    X(ROLLED_BACK, 36, "a command failed, so its transaction was undone")                                              \
    X(KEY_REUSED, 37, "the idempotency key was used for another request")                                              \
    X(QUARANTINED, 45, "the partition is quarantined")                                                                 \
    X(VOIDED, 46, "an administrator voided the write")                                                                 \
    X(OVER_BUDGET, 50, "the keyspace has used up its budget")                                                          \
    X(NO_FEED, 55, "the keyspace has no change feed")                                                                  \
    X(CURSOR_EXPIRED, 56, "the cursor is older than the feed's retention")                                             \
    X(INTERNAL, 60, "a bug in the node spoiled the reply")
/* With KV_ERR_NODISCARD defined, a C23 compiler warns about a call whose error is ignored. */
#ifdef KV_ERR_NODISCARD
#define KV_ERR_ATTRIBUTES [[nodiscard]]
#else
#define KV_ERR_ATTRIBUTES
#endif
enum KV_ERR_ATTRIBUTES kv_err {
#define X(name, code, text) KV_##name = code,
    KV_ERRORS(X)
#undef X
};

/* What is known of a mutation's effect. MAYBE is an outcome, not an error: the
 * request may still take effect later, once, or never. */
enum kv_applied { KV_APPLIED_NO,
                  KV_APPLIED_MAYBE,
                  KV_APPLIED_YES };

const char *kv_err_text(enum kv_err err);             /* static, never NULL, also for unknown codes */
const char *kv_err_name(enum kv_err err);             /* "NOT_FOUND"; "UNKNOWN" for unknown codes */
const char *kv_applied_text(enum kv_applied applied); /* "no", "maybe", "yes" */

/* An assertion guards state. A rule that only one reply depends on, such as the nesting of its JSON, is checked with
 * KV_EXPECT() instead, so that a node can fail that request and go on.
 *
 * KV_EXPECT(out, rule) is true if the rule holds. Otherwise it aborts, as assert() does, unless the program has called
 * kv_bugs_contain(). Then it sets `failed` and `has_bug` of `out`, the buffer of the reply, and is false. The first bug
 * of a buffer is counted and reported. Whoever sends the buffer must say whether the request was applied. */
#define KV_EXPECT(out, rule) ((rule) || kv_bug((out), __FILE__, __LINE__, #rule))
struct kv_buf;
bool kv_bug(struct kv_buf *out, const char *file, int line, const char *rule);

typedef void kv_bug_reporter(void *context, const char *file, int line, const char *rule); /* called on any thread */
void kv_bugs_contain(kv_bug_reporter *report, void *context); /* before threads start. NULL: abort again */
uint64_t kv_bug_count(void);                                  /* of the process */
#endif
