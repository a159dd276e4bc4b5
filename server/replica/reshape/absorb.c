#include <assert.h>
#include <stdlib.h>

#include "client/wire/resp.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/replica/group/group.h"
#include "server/replica/reshape/absorb.h"
#include "server/replica/reshape/birth.h"
#include "server/replica/reshape/state.h"
#include "server/request/request.h"

/* What the entries of a merge do. All of them may come twice: whoever proposed one and heard nothing proposes it again.
 *
 * ABSORB names who may apply it, as of which range epoch: once that one was split, merged or absorbed, it does nothing. Whether it
 * took effect is asked of the partition that ends where the right side begins, whichever it is by then. With the merge that
 * border is gone; if it is there again, a split made it, at a higher range epoch than the right side had. */

/* ---- as part of applying ---- */

static void describe(struct group *g, const struct descriptor *d)
{
    if (group_describe(g, d) != KV_OK) abort(); /* its list is what it was */
    apply_store_descriptor(g, d);
}

static bool is_accepted(struct applying *a, enum kv_err err, const char *const *why)
{
    if (err != KV_OK) apply_refuse(a, err, *why);
    return err == KV_OK;
}

void merge_apply_freeze(struct applying *a)
{
    struct group *g = a->g;
    uint64_t index = a->index;
    struct descriptor d;
    const char *why = NULL;
    if (!is_accepted(a, transition_freeze(&g->descriptor, a->command, &d, &why), &why)) return;
    if (d.frozen_merge != g->descriptor.frozen_merge) {
        d.frozen_index = index;
        d.frozen_ms = g->clock_ms;
        describe(g, &d);
        g->reshape->frozen_ns = env_now_ns(g->w->env);
        JOURNAL(g->w->journal, raft, INFO, "frozen", "group=%u merge=%llu index=%llu", g->id,
                (unsigned long long)d.frozen_merge, (unsigned long long)index);
    }
    store_checkpoint(g->w->store, NULL); /* it is what the merge waits for */
    struct kv_buf bytes = {0};
    descriptor_encode(&d, &bytes);
    if (bytes.failed) abort();
    resp_put_bulk(a->x->reply, kv_buf_slice(&bytes));
    kv_buf_free(&bytes);
    a->reply.value = kv_buf_slice(a->x->reply);
}

void merge_apply_unfreeze(struct applying *a)
{
    struct group *g = a->g;
    uint64_t merge = g->descriptor.frozen_merge;
    struct descriptor d;
    const char *why = NULL;
    if (!is_accepted(a, transition_unfreeze(&g->descriptor, a->command, &d, &why), &why)) return;
    if (d.frozen_merge != merge) {
        describe(g, &d);
        JOURNAL(g->w->journal, raft, INFO, "unfrozen", "group=%u merge=%llu", g->id, (unsigned long long)merge);
    }
    /* A frozen replica takes no snapshot, and a rehearsal (control/merge.c) waits for this checkpoint. */
    store_checkpoint(g->w->store, NULL);
    resp_put_status(a->x->reply, "OK");
    a->reply.value = kv_buf_slice(a->x->reply);
}

void merge_apply_void(struct applying *a)
{
    struct group *g = a->g;
    struct merge_name merge;
    struct descriptor d;
    enum merge_outcome outcome = MERGE_VOIDED;
    const char *why = NULL;
    if (!is_accepted(a, transition_void(&g->descriptor, a->command, &merge, &d, &outcome, &why), &why)) return;
    if (d.merge_void != g->descriptor.merge_void) describe(g, &d);
    JOURNAL(g->w->journal, raft, INFO, "merge-void", "group=%u merge=%llu outcome=%d", g->id,
            (unsigned long long)merge.id, (int)outcome);
    resp_put_integer(a->x->reply, (int64_t)outcome);
    a->reply.value = kv_buf_slice(a->x->reply);
}

static bool is_far_enough(const struct group *g, const struct descriptor *right)
{
    return g->descriptor.frozen_merge == right->frozen_merge && g->applied >= right->frozen_index && !g->installing && !g->rowless;
}

bool merge_must_wait(const struct group *g, const struct command *c)
{
    struct descriptor right, after;
    const char *why;
    if (group_is_frozen_for(g, c->op) || c->range_epoch != g->descriptor.range_epoch) return false;
    if (transition_absorb(&g->descriptor, c, 0, &right, &after, &why) != KV_OK) return false;
    const struct group *r = worker_group(g->w, right.id);
    /* Of a keyspace that is being dropped either side may have been destroyed first; the other one follows. */
    if (r == NULL) return keyspaces_is_gone(g->w, right.keyspace) || !keyspaces_are_known(g->w);
    /* Restored from an older copy, it has forgotten the FREEZE, and no other replica is left to tell it. */
    if (r->state == REPLICA_MERGED && r->descriptor.frozen_merge != right.frozen_merge && !r->installing) return false;
    return !r->dead && !is_far_enough(r, &right);
}

/* What was sent to the right side, or waits for it, goes to the left in its order. What was proposed there behind the FREEZE
 * never takes effect. */
static void requests_move(struct group *right)
{
    for (struct request *r = right->waiting_head; r != NULL; r = r->queue_next) request_attempt_refused(r);
    reads_park(right);
    acks_park(right);
}

/* False: its rows are not here, so that this replica is not what the others are. */
static bool right_ends(struct group *g, const struct descriptor *right, uint32_t range_epoch)
{
    struct worker *w = g->w;
    struct group *r = worker_group(w, right->id);
    if (r == NULL || r->dead || !is_far_enough(r, right)) return false;
    requests_move(r);
    group_learn(r, &(struct evidence){.kind = EVIDENCE_TAKEOVER});
    worker_remove_group(w, r);
    return store_group_absorb(w->store, right->id, range_epoch) == KV_OK;
}

void merge_apply_absorb(struct applying *a)
{
    struct group *g = a->g;
    const struct command *c = a->command;
    uint64_t index = a->index;
    struct descriptor right, after;
    const char *why = NULL;
    enum kv_err err = transition_absorb(&g->descriptor, c, index, &right, &after, &why);
    if (err != KV_OK && err != KV_CONFLICT) {
        apply_refuse(a, err, why);
        return;
    }
    if (err == KV_OK) {
        if (!right_ends(g, &right, after.range_epoch)) {
            group_corrupt(g, "the right side of a merge is not here", index);
            return;
        }
        assert(after.range_epoch > a->range_epoch_before && after.merge_index == index);
        describe(g, &after);
        if (right.frozen_ms > g->clock_ms) g->clock_ms = right.frozen_ms; /* what was gone there stays gone (R14) */
        map_settle(g->w);
        map_tell(g);
        JOURNAL(g->w->journal, raft, INFO, "absorbed", "group=%u range_epoch=%u right=%u merge=%llu", g->id, after.range_epoch,
                right.id, (unsigned long long)right.frozen_merge);
    }
    resp_put_integer(a->x->reply, (int64_t)g->id);
    a->reply.value = kv_buf_slice(a->x->reply);
}
