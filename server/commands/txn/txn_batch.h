#ifndef SERVER_TXN_BATCH_H
#define SERVER_TXN_BATCH_H
#include "client/base/map.h"
#include "server/commands/exec.h"

/* The log entry TXBATCH: the effects of transactions that a partition's leader has executed (txn/commit/batch.h), and
 * what they read. It takes effect only if executing them at its place in the log would have read the same; otherwise
 * it ends with KV_CONFLICT. Its arguments:
 *
 *   header    4 B and 8 B version, 8 B clock, 1 B flags; little-endian
 *   reads     changes (txn_step.h): a PUT holds the header of a key's row, and a DELETE stands for a missing key or a
 *             missing idempotency record. Elements are not listed, since every change of one rewrites its key's row.
 *             KVRANKSTEP keeps the row's version, and changes its checksum.
 *             Empty if the execution saw the entry just before this one
 *   effects   changes, in order; a row may occur several times
 *   events    of keyspace notifications (events.h) */
enum { TXN_BATCH_HEADER, TXN_BATCH_READS, TXN_BATCH_EFFECTS, TXN_BATCH_EVENTS, TXN_BATCH_ARGS };
enum { TXN_BATCH_HEADER_BYTES = 4 + 8 + 8 + 1 };

struct txn_batch_header {
    struct kv_version version; /* of the rows written; the entry must stand there */
    uint64_t clock_ms;         /* of the execution; the entry's must not be earlier */
    bool adds_data;            /* full_disk.h */
};
void txn_batch_header_put(const struct txn_batch_header *h, uint8_t out[TXN_BATCH_HEADER_BYTES]);
bool txn_batch_header_parse(struct kv_slice bytes, struct txn_batch_header *out);

/* A state that passes reads on to one partition's rows, and lists them. A read that the partition cannot answer is a
 * fault of the execution, and so is every later one until `obstacle` and the counts are reset. */
enum txn_obstacle { TXN_NO_OBSTACLE, TXN_FOREIGN_KEY, TXN_LOCKED_KEY, TXN_TOO_MANY_KEYS };
struct txn_reader {
    struct exec_state state;
    /* Set by the caller. */
    struct exec_state *base;
    struct kv_range range;
    uint64_t logged_clock_ms, clock_ms; /* the group clock; that of the execution */
    uint64_t dedup_retention_ms;
    bool (*is_locked)(struct txn_reader *r, struct kv_slice key);

    enum txn_obstacle obstacle;
    struct kv_key obstacle_key; /* that is foreign or locked */
    uint32_t miss_count; /* for txn_listings */
    uint32_t key_count;  /* listed */
    bool needs_clock;    /* a key has expired only by the execution's clock, so the log must get that clock (R14) */
    struct kv_buf reads;
    struct kv_map seen; /* hash of each key of `reads` -> 1 + where it stands there */
};
void txn_reader_init(struct txn_reader *r); /* after the caller's fields are set, and the others zeroed */
void txn_reader_free(struct txn_reader *r);
/* Lists a key unless it is listed. Errors as from the state, but KV_NOT_FOUND. */
enum kv_err txn_reader_note(struct txn_reader *r, struct kv_slice key);
#endif
