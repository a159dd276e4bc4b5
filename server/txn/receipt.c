#include "server/txn/receipt.h"

#include <inttypes.h>

void txn_receipt_add(struct txn_receipt *r, uint32_t partition)
{
    for (uint32_t i = 0; i < r->partition_count && i < RECEIPT_PARTITIONS_MAX; i++)
        if (r->partitions[i] == partition) return;
    if (r->partition_count < RECEIPT_PARTITIONS_MAX) r->partitions[r->partition_count] = partition;
    r->partition_count++;
}

void txn_receipt_json(const struct txn_receipt *r, const struct txn_id *id, struct kv_buf *out)
{
    static const char *const names[] = {[TXN_READ] = "read",
                                        [TXN_VALIDATE] = "validate",
                                        [TXN_LOCK] = "lock",
                                        [TXN_COMMIT] = "commit",
                                        [TXN_FETCH] = "fetch"};
    kv_buf_append_text(out, "{");
    if (r->attempts > 0) kv_buf_printf(out, "\"txn\":\"%016" PRIx64 "\",\"attempts\":%u,", id->nonce[0], r->attempts);
    kv_buf_printf(out, "\"participants\":%u,\"partitions\":[", r->partition_count);
    for (uint32_t i = 0; i < r->partition_count && i < RECEIPT_PARTITIONS_MAX; i++)
        kv_buf_printf(out, "%s%u", i > 0 ? "," : "", r->partitions[i]);
    kv_buf_append_text(out, "],\"phases_us\":{");
    const char *comma = "";
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        if (r->phase_ns[i] == 0) continue;
        kv_buf_printf(out, "%s\"%s\":%" PRIu64, comma, names[i], r->phase_ns[i] / 1000);
        comma = ",";
    }
    kv_buf_append_text(out, "}}");
}
