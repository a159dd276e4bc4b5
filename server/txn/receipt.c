#include "server/txn/receipt.h"

#include <inttypes.h>

#include "client/base/json.h"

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
    struct kv_json j = kv_json_writer(out);
    kv_json_object(&j, NULL);
    if (r->attempts > 0) {
        kv_json_format(&j, "txn", "%016" PRIx64, id->nonce[0]);
        kv_json_u64(&j, "attempts", r->attempts);
    }
    kv_json_u64(&j, "participants", r->partition_count);
    kv_json_array(&j, "partitions");
    for (uint32_t i = 0; i < r->partition_count && i < RECEIPT_PARTITIONS_MAX; i++)
        kv_json_u64(&j, NULL, r->partitions[i]);
    kv_json_array_end(&j);
    kv_json_object(&j, "phases_us");
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++)
        if (r->phase_ns[i] != 0) kv_json_u64(&j, names[i], r->phase_ns[i] / 1000);
    kv_json_object_end(&j);
    kv_json_object_end(&j);
}
