#include "server/ap/ap.h"
#include "server/cluster/keyspaces.h"

/* When a replica may destroy what has expired.
 *
 * A replica hides an entry as soon as its own clock passes the deadline. But another node may have extended that
 * deadline in time, and removing a member or resetting a tally wins over every such extension. So the entry stays until
 * its deadline is *settled*: this replica holds every extension that can ever exist. An owner finds that out in steps:
 *
 *   1. It notes a time that the clocks of all nodes have passed. No later request can extend a deadline before it.
 *   2. It waits for the barrier of gossip.c. Earlier requests have then ended, their rows have reached an owner, and
 *      this node has been told if it may have missed one. That time is now *flushed*.
 *   3. If so, it asks all other owners for their rows. An earlier wish does not count, because the write that was
 *      missed may have reached them after they served it.
 *
 * Then that time is settled. Without faults the steps need no message of their own. The first two repeat also while the
 * third waits, as it does on a full disk, because the purge (repair.c) makes do with a flushed time. */

void ap_settle_forget(struct ap *ap, struct ap_shard *s, uint64_t pause_ns)
{
    s->settlement = (struct ap_settlement){.rotten_found = ap->table.summary.rotten_found,
                                           .rest_ns = env_now_ns(ap->w->env) + pause_ns};
}

void ap_settle_served(struct ap_shard *s, uint32_t member, uint64_t wish)
{
    struct ap_settlement *x = &s->settlement;
    if (wish >= x->awaited_wish) x->awaited &= ~(1u << member);
    if (x->awaited == 0) x->settled_ms = x->awaited_ms;
}

/* A sibling's deadline never changes, and nothing is removed from a last-write-wins row. */
static bool needs_rows(const struct ap *ap, const struct ap_shard *s)
{
    const struct kv_keyspace *k = keyspaces_find(ap->w, s->descriptor.keyspace);
    return k == NULL || k->conflict == KV_CONFLICT_COUNTER || k->conflict == KV_CONFLICT_SET;
}

static void catch_up(struct ap *ap, struct ap_shard *s)
{
    struct ap_settlement *x = &s->settlement;
    ap_sync_want(ap, s);
    x->seen_wish = x->awaited_wish = s->wish;
    x->awaited = MUTANT(ap_settles_without_rows) ? 0 : s->needs;
    x->caught_up_round = x->round;
}

static void lower_to(uint64_t *ms, uint64_t most_ms)
{
    if (*ms > most_ms) *ms = most_ms;
}

void ap_settle_tick(struct ap *ap, struct ap_shard *s, uint64_t now_ns)
{
    struct ap_settlement *x = &s->settlement;
    if (s->self < 0 || s->is_changing) return;
    if (x->rotten_found != ap->table.summary.rotten_found) ap_settle_forget(ap, s, 0);
    lower_to(&x->next_ms, ap->gossip.passed_ms); /* clocks may have been set back */
    lower_to(&x->flushed_ms, ap->gossip.passed_ms);
    lower_to(&x->awaited_ms, ap->gossip.passed_ms);
    lower_to(&x->settled_ms, ap->gossip.passed_ms);
    if (x->seen_wish != s->wish) x->missed_round = ap->gossip.round;
    x->seen_wish = s->wish;
    enum ap_verdict verdict = ap_gossip_flushed(ap, s->descriptor.keyspace, x->round);
    if (verdict == AP_BARRIER_PASSED) x->flushed_ms = x->next_ms;
    if (verdict == AP_BARRIER_PASSED && x->awaited == 0 && now_ns >= x->rest_ns) {
        x->awaited_ms = x->flushed_ms;
        if (x->missed_round >= x->caught_up_round && needs_rows(ap, s)) catch_up(ap, s);
    }
    if (x->awaited == 0) x->settled_ms = x->awaited_ms;
    if (verdict == AP_BARRIER_NOT_YET) return;
    x->next_ms = ap->gossip.passed_ms;
    x->round = ap->gossip.round;
}

/* The next tick has not yet seen a corrupt row, or a clock that was set back. */
static uint64_t if_valid(struct ap *ap, const struct ap_shard *s, uint64_t ms)
{
    return s->settlement.rotten_found == ap->table.summary.rotten_found && ms <= ap_now_ms(ap) ? ms : 0;
}

uint64_t ap_flushed_ms(struct ap *ap, const struct ap_shard *s)
{
    return if_valid(ap, s, s->settlement.flushed_ms);
}

uint64_t ap_settled_ms(struct ap *ap, const struct ap_shard *s)
{
    return if_valid(ap, s, s->settlement.settled_ms);
}
