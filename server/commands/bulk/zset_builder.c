#include "client/base/endian.h"
#include "client/base/hash.h"
#include "server/commands/bulk/chunked.h"
#include "server/commands/collection/zset.h"

/* The set has the rows of zset.h, and no rank tree yet. */

static void put_row(struct collection *c, bool is_of_scores, struct kv_slice name, double score)
{
    struct element_key key;
    uint8_t payload[MEMBER_SCORE_BYTES];
    uint64_t bits;
    memcpy(&bits, &score, sizeof bits);
    le64_put(payload, bits);
    if (is_of_scores) {
        element_key_of(c, TAG_SCORE, &key);
        element_key_add_u64(&key, zset_sortable(score));
        element_key_add_name(&key, name);
    } else {
        member_key(c, name, &key);
    }
    element_put(c, &key, kv_slice(payload, sizeof payload), kv_slice(NULL, 0));
}

void zset_builder_add(struct zset_builder *b, struct collection *target, struct kv_slice name, double score)
{
    union collection_head *head = &target->head;
    uint64_t sortable = zset_sortable(score);
    if (head->count == 0 || sortable < head->low) head->low = sortable;
    if (head->count == 0 || sortable > head->high) head->high = sortable;
    head->count++;
    member_weigh(target, name, kv_slice(NULL, 0));
    put_row(target, b->is_by_score, name, score);
    struct sort_record other = {.key = b->is_by_score ? kv_hash32(name, 0) : sortable, .score = score, .name = name};
    sorter_add(&b->sorter, target, other, false);
}

void zset_builder_end(struct zset_builder *b, struct collection *target)
{
    for (struct sort_record r; sorter_next(&b->sorter, target, &r);) put_row(target, !b->is_by_score, r.name, r.score);
    sorter_end(&b->sorter, target);
}
