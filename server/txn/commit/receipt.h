#ifndef SERVER_TXN_RECEIPT_H
#define SERVER_TXN_RECEIPT_H
#include "server/txn/commit/driver.h"

/* Who took part in a transaction, and how long its phases took. */
enum { RECEIPT_PARTITIONS_MAX = 12 }; /* listed by id; the others are only counted */
struct txn_receipt {
    uint32_t attempts; /* to take the locks; 0: it needed none */
    uint32_t partitions[RECEIPT_PARTITIONS_MAX], partition_count, last_partition;
    uint64_t phase_ns[TXN_PHASES];
};
void txn_receipt_add(struct txn_receipt *r, uint32_t partition); /* of each key, in key order */
/* Fills the empty `out`. If that fails it stays empty: the transaction has committed, and does without a receipt. */
void txn_receipt_json(const struct txn_receipt *r, const struct txn_id *id, struct kv_buf *out);
#endif
