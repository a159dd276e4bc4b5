#ifndef SERVER_TXN_BATCH_H
#define SERVER_TXN_BATCH_H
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

/* Validates what an execution without locks has read, for TXBATCH and for votes. `row` names a key or a dedup record,
 * and its value is the header that was read, or empty if the row was missing. Returns whether that still holds, and
 * replaces the value by the current row, which is empty if it is missing. */
bool txn_read_holds(struct exec *x, struct store_row *row);
#endif
