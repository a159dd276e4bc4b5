#include "client/base/text.h"
#include "server/commands/collection/element_key.h"
#include "server/commands/transitions.h"
#include "tools/kvlog/salvage.h"

/* Replays the entries that change descriptors. An ABSORB is left out, and so is a split that may have been refused for
 * dividing a collection. The replay then stops at the first entry behind it, and reports the rest as lost.
 *
 * A group that has a log but no mark was born by an entry behind its parent's mark (server/reshape/heirs.h). Replaying
 * that entry gives it a mark. Ids only rise, so a parent comes before its children in salvage.groups. */

static struct salvage_group *find_unborn(const struct salvage *s, uint64_t id)
{
    for (size_t i = 0; i < s->group_count; i++)
        if (s->groups[i]->group == id) return s->groups[i]->has_mark ? NULL : s->groups[i];
    return NULL;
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

void salvage_reshape(struct salvage *s, struct salvage_group *g, const struct command *c)
{
    const struct descriptor *now = &g->descriptor;
    struct descriptor next;
    const char *why = NULL;
    if (c->op == KV_OP_SPLIT) split(s, g, c);
    else if ((c->op == KV_OP_DESCRIBE && transition_describe(now, c, &next)) ||
             (c->op == KV_OP_FREEZE && transition_freeze(now, c, &next, &why) == KV_OK) ||
             (c->op == KV_OP_UNFREEZE && transition_unfreeze(now, c, &next, &why) == KV_OK))
        describe(s, g, &next);
}
