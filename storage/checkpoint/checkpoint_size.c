#include "storage/checkpoint/checkpoint.h"

/* The choice of a range's middle, shared by both implementations. */

static struct kv_slice unit_of(const struct checkpoint_size *of, struct kv_slice key)
{
    return kv_slice(key.data, of->unit_bytes != 0 && of->unit_bytes < key.size ? of->unit_bytes : key.size);
}

void checkpoint_size_offer(struct checkpoint_size *of, struct kv_slice previous, struct kv_slice key,
                           uint64_t bytes_before, uint64_t bytes_after)
{
    uint64_t side_bytes = bytes_before < bytes_after ? bytes_before : bytes_after;
    struct kv_slice middle = unit_of(of, key);
    if (side_bytes <= of->side_bytes || side_bytes < of->side_bytes_min) return;
    if (middle.size > sizeof of->middle.bytes || kv_slice_cmp(previous, middle) >= 0) return;
    if (!kv_range_has(of->range, previous) || !kv_range_has(of->range, key)) return;
    of->side_bytes = side_bytes;
    of->middle.size = (uint16_t)middle.size;
    memcpy(of->middle.bytes, middle.data, middle.size);
}
