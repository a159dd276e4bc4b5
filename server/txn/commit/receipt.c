#include "server/txn/commit/receipt.h"

#include <inttypes.h>

#include "client/base/json.h"

void txn_receipt_add(struct txn_receipt *r, uint32_t partition)
{
    if (r->partition_count > 0 && r->last_partition == partition) return;
    r->last_partition = partition;
    if (r->partition_count < RECEIPT_PARTITIONS_MAX) r->partitions[r->partition_count] = partition;
    r->partition_count++;
}

void txn_receipt_json(const struct txn_receipt *r, const struct txn_id *id, struct kv_buf *out)
{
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
    for (enum txn_phase phase = 0; phase < TXN_PHASES; phase++)
        if (r->phase_ns[phase] != 0) kv_json_u64(&j, txn_phase_name(phase), r->phase_ns[phase] / 1000);
    kv_json_object_end(&j);
    kv_json_object_end(&j);
    if (out->failed) kv_buf_clear(out);
}
