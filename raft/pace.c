/* Pacing: a busy leader sends few and large batches, because each costs every replica a sync and two messages.
 *
 *   Holding  After a large batch, new entries wait until it has committed, and until they are half of all that were
 *            under way then. So the writers form two batches, and one is answered while the other is synced.
 *   Sparing  Followers that the last commit did not need get their entries only every other `pace_ns`. They take the
 *            place of any follower that is slower than they are.
 *
 * (1) shared <= released <= log.last. Both only delay appends, as a network may, so safety does not depend on them.
 * (2) Either ends `pace_ns` after the latest batch was released, or committed.
 * (3) Only a group with fast commits is paced. Slow disks make large batches by themselves, and far followers need
 *     many batches in flight.
 * (4) A writer that is alone is not held: nobody else proposes while its batch is in flight. Sparing applies to it too,
 *     unless a WAIT or a follower read has lately needed the spared followers. */
#include "raft/internal.h"
#include <assert.h>

enum {
    FAST_SHARE = 4,       /* a commit is fast within this part of pace_ns */
    LOADED_ENTRIES = 2,   /* so many uncommitted entries are load, */
    LOADED_BATCHES = 16,  /* for so many batches */
    AWAITED_BATCHES = 64, /* Without load, no follower is spared for so many batches after raft_share(). */
    HOLD_ENTRIES_MIN = 8, /* nothing is held behind a smaller batch */
    HOLD_ENTRIES_MAX = UINT8_MAX,
    SHARE_PACES = 2,
    BACKOFF_HITS = 32 /* each wait that fills its batch takes this part off the backoff */
};

/* A transfer or a change of members waits for particular followers. */
static bool is_paced(const struct raft *r)
{
    return r->pace.fast > 0 && (r->pace.loaded > 0 || r->pace.awaited == 0) && r->transferee == 0 &&
           r->conf.old_count == 0 && r->conf.learner_count == 0;
}

static uint64_t late_at_ns(const struct raft *r)
{
    return r->pace.since_ns + r->o.pace_ns;
}

static bool is_batch_full(const struct raft *r)
{
    const struct pace *p = &r->pace;
    uint64_t count = r->log.last - p->released;
    return p->wanted == 0 || count >= HOLD_ENTRIES_MAX || (r->commit >= p->released && count >= p->wanted);
}

static uint64_t release_at_ns(const struct raft *r)
{
    if (r->pace.released == r->log.last) return RAFT_NEVER;
    return is_paced(r) && !is_batch_full(r) ? late_at_ns(r) : r->now;
}

static uint64_t share_at_ns(const struct raft *r)
{
    const struct pace *p = &r->pace;
    if (p->shared == p->released) return RAFT_NEVER;
    if (!is_paced(r) || p->spared == 0) return r->now;
    uint64_t at_ns = p->shared_ns + SHARE_PACES * r->o.pace_ns;
    return r->commit < p->released && late_at_ns(r) < at_ns ? late_at_ns(r) : at_ns;
}

uint64_t raft_pace_deadline(const struct raft *r)
{
    if (r->role != RAFT_LEADER || r->peer_count == 1) return RAFT_NEVER;
    uint64_t release_ns = release_at_ns(r), share_ns = share_at_ns(r);
    return release_ns < share_ns ? release_ns : share_ns;
}

/* Writers that do not come back are waited for less and less often. */
static void back_off(struct raft *r)
{
    struct pace *p = &r->pace;
    if (p->skips > 0) p->skips--;
    if (!p->is_holding || r->commit < p->released) return;
    if (r->now < late_at_ns(r)) p->backoff = (uint8_t)(p->backoff * (BACKOFF_HITS - 1) / BACKOFF_HITS);
    else p->skips = p->backoff = (uint8_t)(p->backoff < UINT8_MAX / 2 ? 2 * p->backoff + 1 : UINT8_MAX);
}

static void release(struct raft *r)
{
    struct pace *p = &r->pace;
    uint64_t count = r->log.last - p->released;
    back_off(r);
    p->wanted = count >= HOLD_ENTRIES_MIN && count < HOLD_ENTRIES_MAX && p->skips == 0 ? (uint8_t)count : 0;
    p->released = r->log.last;
    p->since_ns = r->now;
    if (r->log.last - r->commit >= LOADED_ENTRIES) p->loaded = LOADED_BATCHES;
    else if (p->loaded > 0) p->loaded--;
    if (p->fast > 0) p->fast--;
    if (p->awaited > 0) p->awaited--;
    if (p->timed > r->commit) return;
    p->timed = p->released;
    p->fast_until_ns = r->now + r->o.pace_ns / FAST_SHARE;
}

static void share(struct raft *r)
{
    r->pace.shared = r->pace.released;
    r->pace.shared_ns = r->now;
}

void pace_step(struct raft *r)
{
    struct pace *p = &r->pace;
    bool shares = share_at_ns(r) <= r->now; /* a release would put it off */
    if (release_at_ns(r) <= r->now) release(r);
    if (shares || share_at_ns(r) <= r->now) share(r);
    p->is_holding = p->released < r->log.last;
}

void pace_commit(struct raft *r, raft_index index)
{
    struct pace *p = &r->pace;
    static_assert(RAFT_MEMBERS_MAX <= 8 * sizeof p->spared, "a bit for each");
    p->spared = 0;
    for (uint32_t i = 0; i < r->peer_count; i++)
        if (r->peers[i].id != r->o.id && r->peers[i].match < index) p->spared |= (uint16_t)(1u << i);
    if (r->commit < p->timed && index >= p->timed && r->now < p->fast_until_ns) p->fast = UINT8_MAX;
    if (r->commit >= p->released || index < p->released) return;
    uint64_t held = r->log.last - p->released;
    bool waits = p->wanted > 0 && held > 0 && held < HOLD_ENTRIES_MAX;
    p->wanted = waits ? (uint8_t)((p->wanted + held) / 2) : 0;
    p->since_ns = r->now;
}

raft_index pace_last(const struct raft *r, const struct peer *p)
{
    if (p->progress != PROGRESS_REPLICATE) return r->log.last;
    return r->pace.spared >> (p - r->peers) & 1 ? r->pace.shared : r->pace.released;
}

void raft_pace(struct raft *r, uint64_t now_ns)
{
    raft_at(r, now_ns);
}

void raft_unpace(struct raft *r)
{
    if (r->pace.fast == 0) return;
    r->pace.fast = 0;
    r->stirred = true;
}

void raft_share(struct raft *r)
{
    r->stirred = true;
    r->pace.awaited = AWAITED_BATCHES;
    share(r);
}

bool raft_is_holding(const struct raft *r)
{
    return r->role == RAFT_LEADER && r->peer_count > 1 && r->pace.is_holding;
}
