#include "server/reshape/split.h"

#include <assert.h>
#include <stdlib.h>

#include "client/wire/resp.h"
#include "server/commands/collection/element_key.h"
#include "server/commands/collection/element_shape.h"
#include "server/commands/transitions.h"
#include "server/group/rollback.h"
#include "server/reshape/birth.h"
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
    if (err == KV_BUSY) abort(); /* out of memory in the middle of an entry: the log replays it exactly */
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

void split_apply(struct applying *a)
{
    struct group *g = a->g;
    const struct command *c = a->command;
    struct descriptor left, right;
    const char *why = NULL;
    enum kv_err err = transition_split(&g->descriptor, c, &left, &right, &why);
    bool is_split = c->op == KV_OP_SPLIT, cuts = err == KV_OK && right.id != 0;
    if (cuts) err = check_collections(g, c->args[0], entry_has(a->x, ENTRY_CUT_COLLECTIONS), &why);
    if (err != KV_OK) {
        apply_refuse(a, err, why);
        return;
    }
    assert(!is_split || (left.range_epoch == a->range_epoch_before + 1 && right.range_epoch == left.range_epoch));
    assert(!cuts || kv_slice_eq(kv_key_slice(&left.to), kv_key_slice(&right.from)));
    g->descriptor = left;
    if (MUTANT(split_keeps_right)) g->descriptor.to = right.to;
    apply_store_descriptor(g, &left);
    birth_apply(g, &right); /* if none is born here, the store deletes the rows of the right side */
    map_settle(g->w);
    map_tell(g);
    if (is_split)
        JOURNAL(g->w->journal, raft, INFO, "split", "group=%u range_epoch=%u right=%u", g->id, left.range_epoch,
                right.id);
    else
        rollback_report(g, "partition 0 has a later row of its keys", "those that have not moved go on from this copy");
    resp_put_integer(a->x->reply, right.id);
    a->reply.value = kv_buf_slice(a->x->reply);
}
