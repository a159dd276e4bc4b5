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

static bool holds_pack(struct group *g, struct kv_slice key)
{
    struct kv_slice row;
    struct value v;
    if (store_get(g->w->store, STORE_DATA, key, kv_slice(NULL, 0), &row) != KV_OK) return false;
    if (row.size < VALUE_HEADER_BYTES) return false;
    value_peek(row, &v);
    return head_is_pack(&v);
}

/* KV_CONDITION, with `why`, if that boundary would separate the elements of a collection from its key. */
static enum kv_err check_collections(struct group *g, struct kv_slice key, bool checks_cut_anchor, const char **why)
{
    struct element_key from, to;
    struct store_row row;
    if (!element_boundary_cuts(g->rule.kind, key, &from)) return KV_OK;
    to = from;
    element_key_successor(&to);
    struct kv_range anchored = {element_key_slice(&from), element_key_slice(&to)};
    struct kv_range own = {kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)};
    if (!kv_range_has(own, anchored.from)) { /* a boundary cuts this anchor already */
        if (!checks_cut_anchor || !kv_range_has(anchored, own.from)) return KV_OK;
        anchored.from = own.from; /* the rows before are another partition's */
    }
    enum kv_err err = store_first(g->w->store, STORE_ELEMENTS, anchored, STORE_ASCENDING, &row);
    if (err == KV_NO_MEMORY) abort(); /* out of memory in the middle of an entry: the log replays it exactly */
    /* Of the keys with this anchor only one can hold a pack, which would then have nowhere to spill. */
    struct kv_slice packable = element_safe_boundary(g->rule.kind, key);
    bool cuts_pack = kv_range_has(own, packable) && holds_pack(g, packable);
    if (!cuts_pack && (err != KV_OK || !kv_range_has(own, row.key))) return KV_OK;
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
    bool checks_cut_anchor = entry_has(a->x, ENTRY_CUT_COLLECTIONS);
    assert(right->id == 0 || kv_slice_eq(kv_key_slice(&left->to), kv_key_slice(&right->from)));
    if (right->id != 0 && check_collections(g, kv_key_slice(&right->from), checks_cut_anchor, &why) != KV_OK) {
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
