#ifndef SERVER_CORE_LIMITS_H
#define SERVER_CORE_LIMITS_H
#include <stdint.h>

#include "client/wire/txn.h"
#include "storage/format/backup_record.h"

enum { GROUP_WORK_PER_TICK = 256 << 10 };

/* The limits of commands and transactions, and the sizes of their pages. A node always runs with the defaults.
 * Tests and the simulator shrink them, so that small inputs reach them. Some decide what a log entry does, so all nodes
 * must use the same values, from before the first entry is applied. Any value from `least` to the default is legal,
 * whatever the others are. The queues of lock waiters and blocked clients are bounded by the setting limit.queue.
 *
 * X(name, default, least, what it bounds) */
#define SERVER_LIMITS(X)                                                                                               \
    X(command_rows, 4 << 20, 4, "elements that one command reads")                                                     \
    X(command_read_bytes, 2047 << 20, 4 << 20, "rows that one Redis command reads, counted at each access")            \
    X(command_write_bytes, 16 << 20, 256, "rows that one command writes to collections")                               \
    X(element_bytes, BACKUP_ELEMENT_BYTES_MAX, 128, "the row of an element, together with its user key")               \
    X(command_reply_bytes, 15 << 20, 64, "the reply of a write to a collection; limit.output bounds that of a read")   \
    X(glob_steps, 32 << 20, 16 << 10, "steps in which one command matches its pattern")                                \
    X(command_scratch_bytes, 256 << 20, 1024, "working memory of one command")                                         \
    X(entry_memory_bytes, 8 << 20, 256, "memory of a write at apply, beyond what its arguments account for")           \
    X(txn_keys, KV_TXN_KEYS_MAX, 4, "distinct keys that a transaction names")                                          \
    X(txn_found_keys, 250000, 4, "those together with the keys that its scripts, patterns and listings find")          \
    X(bulk_elements, 10000000, 64, "elements that a large command reads")                                              \
    X(bulk_chunk_bytes, 1 << 20, 1, "rows that a large command stages with one log entry")                             \
    X(txn_items, KV_TXN_ITEMS_MAX, 4, "conditions and commands of a transaction")                                      \
    X(txn_request_bytes, KV_TXN_BYTES_MAX, 512, "an encoded transaction")                                              \
    X(txn_write_bytes, KV_TXN_BYTES_MAX, 256, "the effects of a transaction, without the upkeep of packs and blocks")  \
    X(txn_row_bytes, 128 << 20, 256, "those effects with that upkeep")                                                 \
    X(txn_commit_bytes, KV_TXN_BYTES_MAX, 1, "effects that a commit carries; more are prepared first")                 \
    X(txn_reply_bytes, KV_TXN_BYTES_MAX, 128, "the reply of a transaction, of a script, or of a script's command")     \
    X(txn_read_bytes, KV_TXN_BYTES_MAX, 512, "the values and heads in one answer to a coordinator; listed keys")       \
    X(txn_step_keys, 5000, 1, "keys that one step reads or locks; its answer holds a pack or open block for each")     \
    X(txn_element_bytes, 96 << 20, 2048, "the memory of the values that a coordinator fetches; of the elements")       \
    X(txn_work_bytes, 256 << 20, 256, "rows that a transaction reads and writes, counted at each access")              \
    X(txn_misses, 250000, 4, "distinct rows not yet fetched, in one execution at a coordinator")                       \
    X(txn_listings, 256, 2, "distinct patterns that a transaction lists keys by")                                      \
    X(batch_members, 1024, 1, "scripts that share a log entry")                                                        \
    X(batch_bytes, 1 << 20, 64, "effects and replies of a batch, from which on it takes no further script")            \
    X(txn_batch_requests, 1024, 2, "transactions across partitions that share one commit")                             \
    X(watched_keys, 1 << 17, 64, "missing keys under WATCH that a node remembers at least")                            \
    X(script_store_count, 10000, 2, "stored scripts of SCRIPT LOAD; of EVAL")                                          \
    X(script_store_bytes, 16 << 20, 4096, "the sources of those")                                                      \
    X(element_page_rows, 64, 1, "elements that a cursor reads at a time")                                              \
    X(string_piece_bytes, 16320, 12, "a piece of a string; by default its row fills four pages, and can be cached")    \
    X(pack_rows, 64, 0, "element rows that a collection in one row stands for")                                        \
    X(pack_bytes, 640, 8, "the elements of a collection in one row")                                                   \
    X(expired_fields, 8192, 1, "due fields that one log entry removes, beyond a few for each of its keys")             \
    X(stream_block_bytes, 896, 16, "a block of stream entries, from which on it takes no further one")                 \
    X(overlay_gap_steps, 8, 1, "deletions of its own that a transaction passes before it notes a gap")                 \
    X(scan_deletions, 1024, 1, "deleted keys that one page of a scan passes")                                          \
    X(store_shadow_steps, 16, 2, "hidden rows that a read passes before it notes a shadowed range")                    \
    X(rank_leaf_members, 48, 1, "a leaf of a rank tree, and a sorted set without a tree")                              \
    X(rank_node_children, 48, 4, "a node of a rank tree")                                                              \
    X(rank_pending_bytes, 400, 0, "changes that wait in the head of a sorted set for its rank tree")                   \
    X(rank_step_rows, 16384, 1, "rows that one KVRANKSTEP reads to cut oversized leaves")                              \
    X(fetch_ahead_elements, 48, 0, "a collection whose elements are sent with its head")                               \
    X(fetch_ahead_bytes, 16 << 10, 1, "elements that are sent with a head")                                            \
    X(fetch_first_bytes, 8 << 10, 4, "read-ahead in the first fetch from a collection")                                \
    X(fetch_unread_bytes, 32 << 20, 64, "read-ahead that a coordinator holds and has not read")                        \
    X(fetch_answer_bytes, 4 << 20, 64, "elements in the answer to one fetch")                                          \
    X(link_window_bytes, 32 << 10, 64, "what an idle link between nodes sends before it waits for a confirmation")     \
    X(lock_list_rows, 1000, 1, "locks in one page of a listing")                                                       \
    X(sweep_rows, 1 << 17, 1, "keys that one log entry looks through for the owner of orphaned elements")              \
    X(group_work_per_tick, GROUP_WORK_PER_TICK, 16, "elements that a replica processes between two ticks")

struct server_limits {
#define X(name, standard, least, text) uint32_t name;
    SERVER_LIMITS(X)
#undef X
};

extern struct server_limits server_limits;
extern const struct server_limits server_limits_default, server_limits_least;

#define LIMIT_GLOB_FORMAT "matching the pattern takes more than %u steps; next: use a simpler pattern"

/* A limit in bytes as an error message states it: "15 MiB" or "300 bytes". */
struct limit_text {
    char text[24];
};
struct limit_text limit_text(uint32_t bytes);
#endif
