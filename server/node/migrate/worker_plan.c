#include "server/node/migrate/worker_plan.h"

#include <stdio.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "storage/format/command.h"

/* A move between workers leaves two replicas of a partition: an older one, and its successor under a higher id.
 *
 * (1) To drop the older one is to stop it for good, which Raft tolerates: the successor's id bars it (R4).
 * (2) Nothing bars a dropped successor from starting again, empty. So it is dropped only while it is a mere learner,
 *     or together with its place in the configuration.
 * (3) A voter is not dropped for a learner. All nodes move the same partition at once before a merge.
 * (4) If all voters are on this node, the older one has every committed entry until the successor proposes to demote
 *     or remove it. From then on the successor has them, as it was elected with the older one's vote.
 * (5) With one voter elsewhere, both configurations of a move need both nodes. Such a move cannot lose a replica.
 * (6) No two replicas in a store share a key, and an unborn replica keeps the parent that will bear it (R9). */
enum { ENTRY_ARENA_BYTES = 64 << 20 };

/* ---- what a replica knows of its members ---- */

struct history {
    uint32_t node;
    struct descriptor latest; /* of its last DESCRIBE, committed or not, or else of its mark; zero: none */
    struct kv_buf bytes;      /* that `latest` borrows from */
    uint64_t index, term;     /* of `latest` */
    uint64_t move_index;      /* of the last DESCRIBE that followed a local move; 0: none */
    uint32_t child;           /* in: a partition; 0: none */
    bool bears_child;         /* a SPLIT in its tail names that partition */
    struct kv_arena arena;
};

static const struct descriptor_replica *member(const struct descriptor *d, uint32_t replica)
{
    for (uint32_t i = 0; i < d->replica_count; i++)
        if (d->replicas[i].id == replica) return &d->replicas[i];
    return NULL;
}

static bool is_voter(const struct descriptor *d, uint32_t replica)
{
    return member(d, replica) != NULL && member(d, replica)->role != DESCRIPTOR_LEARNER;
}

static bool is_removed(const struct descriptor *d, uint32_t replica)
{
    return member(d, replica) == NULL && replica < d->replica_next;
}

static bool is_retired(const struct descriptor *d, uint32_t replica)
{
    return is_removed(d, replica) || d->demoted == replica;
}

/* The fewest that either configuration has. */
static uint32_t voters_elsewhere(const struct descriptor *d, uint32_t node)
{
    uint32_t of_role[DESCRIPTOR_VOTER_OUTGOING + 1] = {0};
    for (uint32_t i = 0; i < d->replica_count; i++) of_role[d->replicas[i].role] += d->replicas[i].node != node;
    uint32_t incoming = of_role[DESCRIPTOR_VOTER_INCOMING], outgoing = of_role[DESCRIPTOR_VOTER_OUTGOING];
    return of_role[DESCRIPTOR_VOTER] + (incoming < outgoing ? incoming : outgoing);
}

static bool is_local_move(const struct descriptor *d, uint32_t node)
{
    for (uint32_t i = 0; i < d->replica_count; i++)
        if (d->replicas[i].node != node && d->replicas[i].role != DESCRIPTOR_LEARNER) return false;
    return descriptor_is_joint(d);
}

static void history_note(struct history *h, struct kv_slice descriptor, uint64_t index, uint64_t term)
{
    struct descriptor d;
    if (descriptor.size == 0 || descriptor_decode(descriptor, &d) != KV_OK) return;
    if (is_local_move(&h->latest, h->node)) h->move_index = index;
    kv_buf_consume(&h->bytes, h->bytes.size);
    kv_buf_append_slice(&h->bytes, d.list);
    h->latest = d;
    h->latest.list = kv_buf_slice(&h->bytes);
    h->index = index;
    h->term = term;
}

static void on_entry(void *context, uint64_t index, const struct log_entry *e)
{
    struct history *h = context;
    struct command c;
    uint64_t id;
    bool is_conf = (e->flags & LOG_ENTRY_CONF) != 0;
    if (!is_conf && h->child == 0) return;
    kv_arena_reset(&h->arena);
    if (command_decode(e->bytes, &h->arena, &c) != KV_OK) return; /* apply stops there */
    if (is_conf && c.arg_count == 1) history_note(h, c.args[0], index, e->term);
    bool is_split = kv_op_info(c.op) != NULL && kv_op_has(c.op, KV_CMD_BIRTHS) && kv_op_has(c.op, KV_CMD_RESHAPES);
    h->bears_child |= is_split && c.arg_count == 2 && kv_parse_u64(c.args[1], &id) && id == h->child;
}

/* h->bytes is the caller's to free, also after an error. */
static enum kv_err history_read(struct store_offline *s, const struct offline_group *g, uint32_t child,
                                struct history *h)
{
    bool is_live = g->mark.state == CHECKPOINT_GROUP_LIVE; /* else the descriptor is older than the mark's index */
    *h = (struct history){.node = s->o.node, .child = child};
    kv_arena_init(&h->arena, ENTRY_ARENA_BYTES);
    history_note(h, g->descriptor, is_live ? g->mark.index : 0, is_live ? g->mark.term : 0);
    enum kv_err err = offline_tail_read(s, g, on_entry, h);
    kv_arena_free(&h->arena);
    return err == KV_OK && h->bytes.failed ? KV_NO_MEMORY : err;
}

/* The entries stay as they are, since what a SPLIT or FREEZE did depends on the members at its index. A joint
 * descriptor admits neither, so the new one has the right range; or a SPLIT came first, and both have no effect. */
enum kv_err plan_end_move(struct store_offline *to, struct store_offline *from, const struct offline_group *g)
{
    struct history h;
    struct kv_buf descriptor = {0}, command = {0};
    struct log_entry entry = {.term = g->log.term + 1, .flags = LOG_ENTRY_CONF};
    enum kv_err err = history_read(from, g, 0, &h);
    struct log_append a = {.group = g->id, .term = g->log.term, .vote = g->log.vote, .commit = h.move_index};
    if (err == KV_OK && is_local_move(&h.latest, h.node) && is_voter(&h.latest, g->replica) &&
        g->tail_last == g->log.last) {
        struct descriptor d = h.latest;
        d.conf_epoch++;
        d.demoted = d.replica_count = 0;
        for (const struct descriptor_replica *r = h.latest.replicas; r < h.latest.replicas + h.latest.replica_count;
             r++) {
            struct descriptor_replica voter = {.id = r->id, .node = r->node, .store = r->store};
            if (r->id == g->replica || r->node != h.node)
                d.replicas[d.replica_count++] = r->id == g->replica ? voter : *r;
        }
        descriptor_encode(&d, &descriptor);
        struct kv_slice argument = kv_buf_slice(&descriptor);
        command_encode(&(struct command){.op = KV_OP_DESCRIBE,
                                         .args = &argument,
                                         .arg_count = 1,
                                         .keyspace = d.keyspace,
                                         .range_epoch = d.range_epoch,
                                         .stamp_ms = g->mark.clock_ms,
                                         .feature = descriptor_feature(&d)},
                       &command);
        entry.bytes = kv_buf_slice(&command);
        a = (struct log_append){
            .group = g->id, .term = entry.term, .vote = g->replica, .entries = &entry, .entry_count = 1};
        a.commit = a.first = g->log.last + 1;
        if (descriptor.failed || command.failed) err = KV_NO_MEMORY;
    }
    a.hard_changed = a.commit > g->log.commit;
    if (err == KV_OK && a.hard_changed) err = offline_log_append(to, &a);
    kv_buf_free(&command);
    kv_buf_free(&descriptor);
    kv_buf_free(&h.bytes);
    return err;
}

/* ---- one replica of each partition ---- */

struct replica {
    const struct offline_group *g; /* NULL: none */
    uint8_t store;
};

struct planner {
    struct store_offline *stores;
    struct replica *replicas; /* of all stores, with tombstones; by group, then by replica id */
    uint32_t replica_count;
    struct plan_step *steps; /* by group */
    uint32_t step_count;
    char *why;
    size_t why_size;
};

static enum kv_err refuse(const struct planner *p, enum kv_err err, uint32_t group, const char *what)
{
    snprintf(p->why, p->why_size, "partition %u %s", group, what);
    return err;
}

static bool has_rows(const struct offline_group *g)
{
    return g->has_mark && g->mark.state == CHECKPOINT_GROUP_LIVE;
}

static bool is_whole(const struct offline_group *g)
{
    return has_rows(g) && !g->is_damaged;
}

static struct descriptor marked(const struct offline_group *g) /* zero: it has none */
{
    struct descriptor d;
    return g->descriptor.size > 0 && descriptor_decode(g->descriptor, &d) == KV_OK ? d : (struct descriptor){0};
}

/* Leaves in *kept either that replica or `successor`, which may be a tombstone. */
static enum kv_err pair_choose(const struct planner *p, struct replica *kept, struct replica successor, bool *ends_move)
{
    const struct offline_group *a = kept->g, *b = successor.g;
    struct history of_a, of_b = {0};
    enum kv_err err = history_read(&p->stores[kept->store], a, 0, &of_a);
    if (err == KV_OK) err = history_read(&p->stores[successor.store], b, 0, &of_b);
    kv_buf_free(&of_a.bytes);
    kv_buf_free(&of_b.bytes);
    if (err != KV_OK) return err;
    bool b_is_later =
        of_a.latest.replica_count == 0 || of_b.term > of_a.term || (of_b.term == of_a.term && of_b.index > of_a.index);
    const struct history *h = b_is_later ? &of_b : &of_a;
    const struct descriptor *d = &h->latest, of_b_mark = marked(b);
    bool succeeds = is_retired(d, a->replica);
    if (offline_is_tombstone(b)) { /* else that was a learner, and its move was given up */
        if (succeeds) *kept = successor;
        return KV_OK;
    }
    if (a->replica == b->replica) return refuse(p, KV_CORRUPT, a->id, "has the same replica on two workers");
    uint32_t others = voters_elsewhere(d, h->node);
    bool has_counted = b->log.vote != 0 || is_voter(d, b->replica) || is_voter(&of_b_mark, b->replica);
    succeeds = succeeds || (others > 0 && (has_counted || a->is_damaged)); /* (2), (3), (4) */
    const struct offline_group *stays = succeeds ? b : a, *goes = succeeds ? a : b, *source = b_is_later ? b : a;
    bool is_committed = h->index <= source->log.commit || h->index < source->tail_first;
    if (others == 1 && is_whole(goes) && !(is_committed && is_removed(d, goes->replica))) /* (5) */
        return refuse(p, KV_CONDITION, a->id, "has two replicas, and one of them is moving between workers");
    if (others == 0 && has_rows(goes) && !is_whole(stays))
        return refuse(p, stays->is_damaged ? KV_CORRUPT : KV_CONDITION, a->id,
                      "was moving between workers, and its latest copy is not whole");
    if (succeeds) *kept = successor;
    *ends_move = others == 0 && is_whole(stays);
    return KV_OK;
}

/* A successor that began before a split does not bear the child when it replays that, and its range overlaps the
 * child's until then. The older replica's checkpoint serves it as a snapshot from after the split. */
static bool is_better_state(const struct offline_group *g, const struct offline_group *than)
{
    struct descriptor d = marked(g);
    return is_whole(g) && is_whole(than) && member(&d, g->replica) != NULL && d.range_epoch > marked(than).range_epoch;
}

static void step_bury(struct plan_step *step, const struct replica *first, const struct replica *end, uint32_t absorbed)
{
    *step = (struct plan_step){first->g->id, end[-1].g->replica, PLAN_TOMBSTONE, PLAN_TOMBSTONE, false, absorbed};
    for (const struct replica *r = first; r < end; r++)
        if (offline_is_tombstone(r->g) && r->g->mark.index > step->absorbed)
            step->absorbed = (uint32_t)r->g->mark.index;
}

static enum kv_err group_choose(const struct planner *p, const struct replica *first, const struct replica *end,
                                struct plan_step *step)
{
    struct replica kept = *first;
    bool ends_move = false;
    for (const struct replica *r = first + 1; r < end; r++) {
        enum kv_err err = KV_OK;
        if (offline_is_tombstone(kept.g)) kept = *r;
        else err = pair_choose(p, &kept, *r, &ends_move);
        if (err != KV_OK) return err;
    }
    struct replica state = kept;
    for (const struct replica *r = first; r->g != kept.g; r++)
        if (is_better_state(r->g, state.g)) state = *r;
    *step = (struct plan_step){kept.g->id, kept.g->replica, state.store, kept.store, ends_move, 0};
    if (offline_is_tombstone(kept.g)) step_bury(step, first, end, 0);
    return KV_OK;
}

/* ---- one owner of each key ---- */

static const struct offline_group *state_of(const struct planner *p, const struct plan_step *step) /* NULL: no keys */
{
    const struct offline_group *g =
        step->state_from == PLAN_TOMBSTONE ? NULL : offline_group(&p->stores[step->state_from], step->group);
    return g != NULL && g->has_mark ? g : NULL;
}

static void step_end(const struct planner *p, struct plan_step *step, uint32_t absorbed)
{
    const struct replica *first = p->replicas, *end;
    while (first->g->id != step->group) first++;
    for (end = first; end < p->replicas + p->replica_count && end->g->id == step->group;) end++;
    step_bury(step, first, end, absorbed);
}

/* As when a snapshot of `owner` arrives (R9): `g` was merged away, and no left side here has yet to absorb it. */
static bool is_evicted(const struct planner *p, const struct offline_group *g, const struct offline_group *owner)
{
    struct descriptor d = marked(g);
    struct kv_range inner = offline_range(g), outer = offline_range(owner);
    bool ends_inside = outer.to.size == 0 || (inner.to.size != 0 && kv_slice_cmp(inner.to, outer.to) <= 0);
    if (!ends_inside || kv_slice_cmp(inner.from, outer.from) < 0 || d.range_epoch >= marked(owner).range_epoch)
        return false;
    for (uint32_t i = 0; d.frozen_merge != 0 && i < p->step_count; i++) {
        const struct offline_group *left = state_of(p, &p->steps[i]);
        if (left != NULL && kv_slice_eq(kv_key_slice(&left->to), inner.from) && marked(left).to_epoch <= d.range_epoch)
            return false;
    }
    return is_whole(owner) || voters_elsewhere(&d, p->stores->o.node) > 0;
}

static enum kv_err overlaps_resolve(const struct planner *p)
{
    for (struct plan_step *x = p->steps; x < p->steps + p->step_count; x++) {
        const struct offline_group *a = state_of(p, x);
        for (struct plan_step *y = p->steps; a != NULL && y < x && x->state_from != PLAN_TOMBSTONE; y++) {
            const struct offline_group *b = y->state_from == x->state_from ? NULL : state_of(p, y);
            if (b == NULL || !kv_range_meets(offline_range(a), offline_range(b))) continue;
            if (is_evicted(p, a, b)) step_end(p, x, marked(b).range_epoch);
            else if (is_evicted(p, b, a)) step_end(p, y, marked(a).range_epoch);
            else
                return refuse(
                    p, KV_CONDITION, y->group,
                    "shares keys with a partition on another worker, after a split or merge that is not checkpointed");
        }
    }
    return KV_OK;
}

/* Of a replica without a mark. Store 0 cannot take it if it has a mark of that partition, which is never deleted. */
static enum kv_err unborn_resolve(const struct planner *p, struct plan_step *step)
{
    const struct offline_group *there = offline_group(p->stores, step->group);
    bool is_barred = there != NULL && there->has_mark;
    const struct plan_step *of_parent = p->steps;
    for (const struct replica *r = p->replicas; r < p->replicas + p->replica_count; r++) {
        while (of_parent->group != r->g->id) of_parent++;
        if (r->store != step->log_from || (!is_barred && of_parent->log_from == r->store)) continue;
        struct history h;
        enum kv_err err = history_read(&p->stores[r->store], r->g, step->group, &h);
        kv_buf_free(&h.bytes);
        if (err != KV_OK) return err;
        if (h.bears_child)
            return refuse(p, KV_CONDITION, r->g->id,
                          "has a split that is not checkpointed, and one side has moved between workers");
    }
    if (is_barred) step_end(p, step, 0);
    return KV_OK;
}

/* ---- the plan ---- */

static int replica_order(const void *x, const void *y)
{
    const struct offline_group *a = ((const struct replica *)x)->g, *b = ((const struct replica *)y)->g;
    if (a->id != b->id) return a->id < b->id ? -1 : 1;
    if (a->replica != b->replica) return a->replica < b->replica ? -1 : 1;
    return offline_is_tombstone(b) - offline_is_tombstone(a);
}

static enum kv_err steps_choose(struct planner *p, bool has_peers)
{
    enum kv_err err = KV_OK;
    qsort(p->replicas, p->replica_count, sizeof *p->replicas, replica_order);
    for (const struct replica *first = p->replicas, *end = first, *last = first + p->replica_count;
         err == KV_OK && first < last; first = end) {
        while (end < last && end->g->id == first->g->id) end++;
        err = group_choose(p, first, end, &p->steps[p->step_count++]);
    }
    if (err == KV_OK) err = overlaps_resolve(p);
    for (struct plan_step *step = p->steps; err == KV_OK && step < p->steps + p->step_count; step++) {
        if (step->log_from == PLAN_TOMBSTONE) continue;
        const struct store_offline *s = &p->stores[step->log_from];
        const struct offline_group *g = offline_group(s, step->group);
        if (g->is_damaged && !has_peers) {
            snprintf(p->why, p->why_size, "worker %u: %s; no other node has a copy", step->log_from, s->damage);
            return KV_CORRUPT;
        }
        if (!g->has_mark) err = unborn_resolve(p, step);
    }
    return err;
}

enum kv_err plan_make(struct store_offline *stores, uint32_t store_count, bool has_peers, struct plan_step **steps,
                      uint32_t *step_count, char *why, size_t why_size)
{
    size_t room = 1;
    for (uint32_t k = 0; k < store_count; k++) room += stores[k].groups.count;
    struct planner p = {.stores = stores, .why = why, .why_size = why_size};
    p.replicas = calloc(room, sizeof *p.replicas);
    p.steps = calloc(room, sizeof *p.steps);
    enum kv_err err = p.replicas == NULL || p.steps == NULL ? KV_NO_MEMORY : KV_OK;
    for (uint32_t k = 0; err == KV_OK && k < store_count; k++) {
        uint64_t id;
        void *g;
        for (uint32_t cursor = 0; kv_map_next(&stores[k].groups, &cursor, &id, &g);)
            p.replicas[p.replica_count++] = (struct replica){g, (uint8_t)k};
    }
    if (err == KV_OK) err = steps_choose(&p, has_peers);
    free(p.replicas);
    *steps = p.steps;
    *step_count = p.step_count;
    return err;
}
