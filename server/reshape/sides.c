#include "server/reshape/sides.h"

#include <string.h>

#include "client/base/text.h"

static enum kv_err split_of(const struct descriptor *whole, struct kv_slice key, uint32_t id, struct descriptor *left,
                            struct descriptor *right, const char **why)
{
    if (id <= KV_PARTITIONS_DEFAULT || id == whole->id) {
        *why = "not an id that partition 0 gave out";
        return KV_BAD_ARGUMENT;
    }
    if (key.size > KV_KEY_PREFIX_BYTES_MAX + KV_SHORT_KEY_BYTES_MAX ||
        !kv_range_has((struct kv_range){kv_key_slice(&whole->from), kv_key_slice(&whole->to)}, key)) {
        *why = "the key is not in the partition any more; ask again";
        return KV_CONDITION;
    }
    if (kv_slice_eq(key, kv_key_slice(&whole->from))) {
        *why = "a partition begins at that key already";
        return KV_CONDITION;
    }
    if (whole->kind == DESCRIPTOR_HASH && key.size != KV_KEY_PREFIX_BYTES_MAX) {
        *why = "partitions of a hash keyspace begin at a slot";
        return KV_BAD_ARGUMENT;
    }
    if (descriptor_is_joint(whole)) {
        *why = "its replicas are being changed; try again in a moment";
        return KV_CONDITION;
    }
    *left = *right = *whole;
    left->to.size = (uint16_t)key.size;
    memcpy(left->to.bytes, key.data, key.size);
    right->from = left->to;
    left->range_epoch = right->range_epoch = left->to_epoch =
        whole->range_epoch + 1; /* R9, R16: versions go on rising on both sides */
    right->id = id;
    right->conf_epoch = 1;
    right->merge_index = right->merge_void = right->merge_done = 0;
    right->replica_count = 0;
    for (uint32_t i = 0; i < whole->replica_count; i++)
        if (whole->replicas[i].role == DESCRIPTOR_VOTER) right->replicas[right->replica_count++] = whole->replicas[i];
    return KV_OK;
}

enum kv_err sides_of(const struct descriptor *whole, const struct command *split, struct descriptor *left,
                     struct descriptor *right, const char **why)
{
    uint64_t id = 0;
    *why = "SPLIT key id";
    if (split->arg_count != 2 || !kv_parse_u64(split->args[1], &id) || id > INT32_MAX) return KV_BAD_ARGUMENT;
    return split_of(whole, split->args[0], (uint32_t)id, left, right, why);
}
