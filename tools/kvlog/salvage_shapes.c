#include "client/base/text.h"
#include "server/commands/collection/element_key.h"
#include "server/commands/transitions.h"
#include "tools/kvlog/salvage.h"

/* Replays the entries that change descriptors. A split that may have been refused for dividing a collection is left
 * out. The replay then stops at the first entry behind it, and reports the rest as lost.
 *
 * A group that has a log but no mark was born by an entry behind its parent's mark (reshape/heirs.h). Replaying
 * that entry gives it a mark. Ids only rise, so a parent comes before its children in salvage.groups. */

static struct salvage_group *find_unborn(const struct salvage *s, uint64_t id)
{
    struct salvage_group *g = salvage_find(s, id);
    return g == NULL || g->has_mark ? NULL : g;
}

static void describe(struct salvage *s, struct salvage_group *g, const struct descriptor *d)
{
    struct kv_buf bytes = {0};
    descriptor_encode(d, &bytes);
    if (bytes.failed || !salvage_describe(g, kv_buf_slice(&bytes))) s->out_of_memory = true;
    kv_buf_free(&bytes);
}

void salvage_expect_split(struct salvage *s, const struct salvage_group *parent, const struct command *c)
{
    uint64_t id;
    if (c->arg_count != 2 || !kv_parse_u64(c->args[1], &id)) return;
    struct salvage_group *child = find_unborn(s, id);
    if (child != NULL) child->rule = parent->rule;
}

void salvage_bear(struct salvage *s, const struct salvage_group *parent, const struct descriptor *d)
{
    struct salvage_group *child = find_unborn(s, d->id);
    if (child == NULL) return;
    describe(s, child, d);
    child->mark = (struct checkpoint_mark){
        .group = d->id, .index = STORE_BIRTH_INDEX, .term = STORE_BIRTH_TERM, .clock_ms = parent->mark.clock_ms};
    child->has_mark = true;
}

static void split(struct salvage *s, struct salvage_group *parent, const struct command *c)
{
    struct descriptor left, right;
    struct element_key anchor;
    const char *why = NULL;
    if (transition_split(&parent->descriptor, c, &left, &right, &why) != KV_OK) return;
    if (find_unborn(s, right.id) == NULL || element_boundary_cuts(parent->rule.kind, c->args[0], &anchor)) return;
    salvage_bear(s, parent, &right);
    describe(s, parent, &left);
}

/* An ABSORB that was never committed must not outrank another survivor's right side. An entry of a later range epoch
 * proves that it was. Without one it is left out, and both sides are exported as they were before the merge. The right
 * side has FREEZE in its mark (R9). */
static void absorb(struct salvage *s, struct salvage_group *left, uint64_t index, const struct command *c)
{
    struct descriptor frozen, next;
    const char *why = NULL;
    if (left->logged_epoch <= left->descriptor.range_epoch) return;
    if (transition_absorb(&left->descriptor, c, index, &frozen, &next, &why) != KV_OK) return;
    const struct salvage_group *right = salvage_find(s, frozen.id);
    if (right == NULL || !right->has_mark || right->installing) return;
    if (right->descriptor.frozen_merge != frozen.frozen_merge) return;
    describe(s, left, &next);
    if (frozen.frozen_ms > left->mark.clock_ms) left->mark.clock_ms = frozen.frozen_ms;
}

void salvage_reshape(struct salvage *s, struct salvage_group *g, uint64_t index, const struct command *c)
{
    const struct descriptor *now = &g->descriptor;
    struct descriptor next;
    struct merge_name merge;
    enum merge_outcome outcome;
    const char *why = NULL;
    if (c->op == KV_OP_SPLIT) split(s, g, c);
    else if (c->op == KV_OP_ABSORB) absorb(s, g, index, c);
    else if ((c->op == KV_OP_DESCRIBE && transition_describe(now, c, &next)) ||
             (c->op == KV_OP_FREEZE && transition_freeze(now, c, &next, &why) == KV_OK) ||
             (c->op == KV_OP_VOID && transition_void(now, c, &merge, &next, &outcome, &why) == KV_OK) ||
             (c->op == KV_OP_UNFREEZE && transition_unfreeze(now, c, &next, &why) == KV_OK))
        describe(s, g, &next);
}
