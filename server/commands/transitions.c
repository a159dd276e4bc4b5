#include "server/commands/transitions.h"

#include <assert.h>
#include <string.h>

#include "client/base/mutant.h"
#include "client/base/text.h"

static void keep_all_but_members(const struct descriptor *now, struct descriptor *next)
{
    next->frozen_merge = now->frozen_merge;
    next->frozen_index = now->frozen_index;
    next->frozen_ms = now->frozen_ms;
    next->frozen_left = now->frozen_left;
    next->frozen_epoch = now->frozen_epoch;
    next->merge_void = now->merge_void;
    next->merge_done = now->merge_done;
    next->merge_index = now->merge_index;
    next->to_epoch = now->to_epoch;
    next->feature = now->feature;
    next->value_bytes_max = now->value_bytes_max;
    next->feed_ms = now->feed_ms;
    next->feed_version = now->feed_version;
    next->archive_clock = now->archive_clock;
    next->hold = now->hold;
}

bool transition_describe(const struct descriptor *now, const struct command *c, struct descriptor *next)
{
    if (c->arg_count != 1 || descriptor_decode(c->args[0], next) != KV_OK || next->id != now->id ||
        next->conf_epoch <= now->conf_epoch || next->range_epoch != now->range_epoch || now->frozen_merge != 0)
        return false;
    keep_all_but_members(now, next); /* it may be of before a FREEZE or VOID */
    return true;
}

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

enum kv_err transition_reclaim(const struct descriptor *now, const struct command *c, struct descriptor *left,
                               struct descriptor *right, const char **why)
{
    enum { ID = 1, EPOCH, NEXT, ARGS };
    uint64_t n[ARGS] = {0};
    bool ok = c->arg_count == ARGS;
    for (uint32_t i = ID; ok && i < ARGS; i++) ok = kv_parse_u64(c->args[i], &n[i]) && n[i] <= UINT32_MAX;
    bool is_whole = ok && kv_slice_eq(c->args[0], kv_key_slice(&now->from));
    *why = "RECLAIM key id range_epoch replica_next";
    if (!ok || (n[EPOCH] <= now->range_epoch && (is_whole || n[EPOCH] != 0))) return KV_BAD_ARGUMENT;
    *left = *now;
    *right = (struct descriptor){0};
    enum kv_err err = is_whole ? KV_OK : split_of(now, c->args[0], (uint32_t)n[ID], left, right, why);
    left->range_epoch = now->range_epoch;
    left->to_epoch = now->to_epoch;
    struct descriptor *named = is_whole ? left : right;
    named->range_epoch = (uint32_t)n[EPOCH];
    if (n[NEXT] > named->replica_next) named->replica_next = (uint32_t)n[NEXT];
    if (n[EPOCH] == 0) right->replica_count = 0;
    return err;
}

enum kv_err transition_split(const struct descriptor *now, const struct command *c, struct descriptor *left,
                             struct descriptor *right, const char **why)
{
    uint64_t id = 0;
    *why = "SPLIT key id";
    if (c->arg_count != 2 || !kv_parse_u64(c->args[1], &id) || id > INT32_MAX) return KV_BAD_ARGUMENT;
    return split_of(now, c->args[0], (uint32_t)id, left, right, why);
}

/* Of FREEZE, UNFREEZE and VOID, which have `count` arguments: the key, and as much of the name. */
static enum kv_err merge_name_parse(const struct command *c, uint32_t count, struct merge_name *out, const char **why)
{
    enum { ID = 1, LEFT, EPOCH, RIGHT_EPOCH, ARGS_MAX };
    uint64_t n[ARGS_MAX] = {0};
    assert(count > ID && count <= ARGS_MAX);
    bool ok = c->arg_count == count;
    for (uint32_t i = ID; ok && i < count; i++) ok = kv_parse_u64(c->args[i], &n[i]) && (i == ID || n[i] <= UINT32_MAX);
    *out = (struct merge_name){n[ID], (uint32_t)n[LEFT], (uint32_t)n[EPOCH], (uint32_t)n[RIGHT_EPOCH]};
    *why = "key, merge id, left id, left range_epoch";
    return ok && out->id != 0 ? KV_OK : KV_BAD_ARGUMENT;
}

static const char *freeze_refusal(const struct descriptor *d, struct kv_slice key)
{
    if (!kv_slice_eq(kv_key_slice(&d->from), key)) return "no partition begins there any more";
    if (d->frozen_merge != 0) return "another merge of the partition behind it is under way";
    if (descriptor_is_changing(d))
        return "the replicas of the partition behind it are being changed; try again in a moment";
    return NULL;
}

enum kv_err transition_freeze(const struct descriptor *now, const struct command *c, struct descriptor *next,
                              const char **why)
{
    struct merge_name merge;
    enum kv_err err = merge_name_parse(c, 4, &merge, why);
    *next = *now;
    if (err != KV_OK || now->frozen_merge == merge.id) return err;
    *why = freeze_refusal(now, c->args[0]);
    if (*why != NULL) return KV_CONDITION;
    next->frozen_merge = merge.id;
    next->frozen_left = merge.left;
    next->frozen_epoch = merge.epoch;
    return KV_OK;
}

enum kv_err transition_unfreeze(const struct descriptor *now, const struct command *c, struct descriptor *next,
                                const char **why)
{
    struct merge_name merge;
    enum kv_err err = merge_name_parse(c, 2, &merge, why);
    *next = *now;
    if (err != KV_OK || now->frozen_merge != merge.id) return err;
    next->frozen_merge = next->frozen_index = next->frozen_ms = 0;
    next->frozen_left = next->frozen_epoch = 0;
    return KV_OK;
}

static bool has_voter_at(const struct descriptor *d, uint32_t node)
{
    for (uint32_t i = 0; i < d->replica_count; i++)
        if (d->replicas[i].node == node && d->replicas[i].role == DESCRIPTOR_VOTER) return true;
    return false;
}

/* A node has one replica of a partition, or a learner to succeed it. */
bool merge_has_same_nodes(const struct descriptor *a, const struct descriptor *b)
{
    if (a->replica_count != b->replica_count) return false;
    for (uint32_t i = 0; i < a->replica_count; i++)
        if (a->replicas[i].role != DESCRIPTOR_VOTER || !has_voter_at(b, a->replicas[i].node)) return false;
    return true;
}

static const char *absorb_refusal(const struct descriptor *left, const struct descriptor *right, uint32_t conf_epoch)
{
    if (right->frozen_merge == 0 || right->frozen_merge <= left->merge_void) return "the merge was given up meanwhile";
    if (left->id != right->frozen_left || left->range_epoch != right->frozen_epoch ||
        left->keyspace != right->keyspace || left->kind != right->kind ||
        !kv_slice_eq(kv_key_slice(&left->to), kv_key_slice(&right->from)))
        return "they are no neighbours any more";
    if (!kv_slice_eq(left->list, right->list)) return "they list different labels";
    /* A replica of ours that came since the others were asked may stand where none of the right is. */
    if (left->conf_epoch != conf_epoch || !merge_has_same_nodes(left, right))
        return "its replicas changed, or are not on the same nodes; try again in a moment";
    return NULL;
}

enum kv_err transition_absorb(const struct descriptor *now, const struct command *c, uint64_t index,
                              struct descriptor *right, struct descriptor *next, const char **why)
{
    uint64_t conf_epoch;
    *why = "ABSORB key descriptor conf_epoch";
    if (c->arg_count != 3 || descriptor_decode(c->args[1], right) != KV_OK || !kv_parse_u64(c->args[2], &conf_epoch) ||
        conf_epoch > UINT32_MAX)
        return KV_BAD_ARGUMENT;
    uint64_t merge = right->frozen_merge;
    if (merge != 0 && now->id == right->frozen_left && now->merge_done == merge) return KV_CONFLICT;
    *why = absorb_refusal(now, right, (uint32_t)conf_epoch);
    if (*why != NULL) return KV_CONDITION;
    bool is_later = now->range_epoch > right->range_epoch || MUTANT(absorb_own_epoch);
    *next = *now;
    next->to = right->to;
    next->range_epoch = (is_later ? now->range_epoch : right->range_epoch) + 1;
    next->to_epoch = right->to_epoch;
    next->merge_done = merge;
    next->merge_index = index;
    if (right->hold > next->hold) next->hold = right->hold;
    if (right->version_base > next->version_base) next->version_base = right->version_base;
    if (right->feature > next->feature) next->feature = right->feature;
    return KV_OK;
}

/* Also where it is frozen itself: should it be absorbed, nobody is named by that merge any more. */
enum kv_err transition_void(const struct descriptor *now, const struct command *c, struct merge_name *merge,
                            struct descriptor *next, enum merge_outcome *outcome, const char **why)
{
    enum kv_err err = merge_name_parse(c, 5, merge, why);
    *next = *now;
    if (err != KV_OK) return err;
    *why = "the partition does not end there any more";
    if (!kv_slice_eq(kv_key_slice(&now->to), c->args[0])) return KV_CONDITION;
    *outcome = now->to_epoch > merge->right_epoch ? MERGE_DONE : MERGE_VOIDED;
    bool is_named = now->id == merge->left && now->range_epoch == merge->epoch;
    if (*outcome == MERGE_VOIDED && is_named && merge->id > now->merge_void) next->merge_void = merge->id;
    return KV_OK;
}
