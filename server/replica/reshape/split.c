#include "server/replica/reshape/split.h"

#include <assert.h>
#include <stdlib.h>

#include "client/wire/resp.h"
#include "server/commands/collection/element_key.h"
#include "server/commands/collection/element_shape.h"
#include "server/commands/transitions.h"
#include "server/replica/group/rollback.h"
#include "server/replica/reshape/birth.h"
#include "storage/store/store_iterator.h"

/* Returns whether a key in the range has elements in its head, which a split would leave nowhere to spill. Of the keys
 * with one anchor, only the first can be a pack, but any can be a stream. The search holds the loop, so it is bounded,
 * and keys beyond that bound count as streams. */
static bool has_packed_head(const struct applying *a, struct kv_range range)
{
    enum { KEYS_MAX = 4096 };
    bool finds_streams = entry_has(a->x, ENTRY_CUT_STREAMS), is_found = false;
    enum kv_err err = KV_OK;
    struct store_iterator rows;
    struct store_row row;
    store_iterator_open(&rows, a->g->w->store, STORE_DATA, range, STORE_ASCENDING);
    store_iterator_pass(&rows);
    for (uint32_t i = 0; !is_found && i < (finds_streams ? KEYS_MAX : 1); i++) {
        struct value head;
        if ((err = store_iterator_next(&rows, &row)) != KV_OK) break;
        if (row.value.size < VALUE_HEADER_BYTES) continue;
        value_peek(row.value, &head);
        is_found = head_is_pack(&head) || (finds_streams && head_packed_bytes(&head) > 0);
    }
    if (!is_found && err == KV_OK && entry_has(a->x, ENTRY_UNSEARCHED_ANCHORS))
        is_found = (err = store_iterator_next(&rows, &row)) == KV_OK;
    store_iterator_close(&rows);
    if (err == KV_NO_MEMORY) abort(); /* The replicas must agree, and the log replays this entry exactly. */
    return is_found;
}

/* KV_CONDITION, with `why`, if that boundary would separate the elements of a collection from its key. */
static enum kv_err check_collections(const struct applying *a, struct kv_slice key, const char **why)
{
    struct group *g = a->g;
    struct element_key from, to;
    struct store_row row;
    if (!element_boundary_cuts(g->rule.kind, key, &from)) return KV_OK;
    to = from;
    element_key_successor(&to);
    struct kv_range anchored = {element_key_slice(&from), element_key_slice(&to)};
    struct kv_range own = {kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)};
    if (!kv_range_has(own, anchored.from)) { /* a boundary cuts this anchor already */
        if (!entry_has(a->x, ENTRY_CUT_COLLECTIONS) || !kv_range_has(anchored, own.from)) return KV_OK;
        anchored.from = own.from; /* the rows before are another partition's */
    }
    enum kv_err err = store_first(g->w->store, STORE_ELEMENTS, anchored, STORE_ASCENDING, &row);
    if (err == KV_NO_MEMORY) abort(); /* out of memory in the middle of an entry: the log replays it exactly */
    bool has_elements = err == KV_OK && kv_range_has(own, row.key);
    struct kv_range heads = {element_safe_boundary(g->rule.kind, key), anchored.to};
    if (!kv_range_has(own, heads.from)) heads.from = own.from;
    if (!kv_range_has(own, heads.to)) heads.to = own.to;
    if (!has_elements && !has_packed_head(a, heads)) return KV_OK;
    *why = "it would divide a collection; choose a key of at most 128 bytes that does not end in a zero byte";
    return KV_CONDITION;
}

bool split_must_wait(const struct group *g, const struct command *c)
{
    (void)c;
    return !birth_has_room(g, 1);
}

/* False: the entry is refused. */
static bool divide(struct applying *a, const struct descriptor *left, const struct descriptor *right)
{
    struct group *g = a->g;
    const char *why = NULL;
    assert(right->id == 0 || kv_slice_eq(kv_key_slice(&left->to), kv_key_slice(&right->from)));
    if (right->id != 0 && check_collections(a, kv_key_slice(&right->from), &why) != KV_OK) {
        apply_refuse(a, KV_CONDITION, why);
        return false;
    }
    g->descriptor = *left;
    if (MUTANT(split_keeps_right)) g->descriptor.to = right->to;
    apply_store_descriptor(g, left);
    birth_apply(g, right); /* if none is born here, the store deletes the rows of the right side */
    map_settle(g->w);
    map_tell(g);
    resp_put_integer(a->x->reply, right->id);
    a->reply.value = kv_buf_slice(a->x->reply);
    return true;
}

void split_apply(struct applying *a)
{
    struct group *g = a->g;
    struct descriptor left, right;
    const char *why = NULL;
    enum kv_err err = transition_split(&g->descriptor, a->command, &left, &right, &why);
    assert(err != KV_OK || (left.range_epoch == a->range_epoch_before + 1 && right.range_epoch == left.range_epoch));
    if (err != KV_OK) apply_refuse(a, err, why);
    if (err != KV_OK || !divide(a, &left, &right)) return;
    JOURNAL(g->w->journal, raft, INFO, "split", "group=%u range_epoch=%u right=%u", g->id, left.range_epoch, right.id);
}

void split_apply_reclaim(struct applying *a)
{
    struct descriptor left, right;
    const char *why = NULL;
    enum kv_err err = transition_reclaim(&a->g->descriptor, a->command, &left, &right, &why);
    if (err != KV_OK) apply_refuse(a, err, why);
    if (err != KV_OK || !divide(a, &left, &right)) return;
    store_checkpoint(a->g->w->store, NULL); /* kvlog does not replay it */
    rollback_report(a->g, "partition 0 has a later row of its keys", "those that have not moved go on from this copy");
}
