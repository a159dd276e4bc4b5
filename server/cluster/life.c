#include "server/cluster/life.h"

#include <assert.h>

#define TO(state) (1u << REPLICA_##state)
static const unsigned successors[] = {/* under the same id */
                                      [REPLICA_MEMBER] = TO(MERGED) | TO(REMOVED) | TO(DAMAGED) | TO(TOMBSTONE),
                                      [REPLICA_MERGED] = TO(REMOVED) | TO(DAMAGED) | TO(TOMBSTONE),
                                      [REPLICA_REMOVED] = TO(DAMAGED) | TO(TOMBSTONE),
                                      [REPLICA_UNBORN] = TO(MEMBER) | TO(TOMBSTONE),
                                      [REPLICA_DAMAGED] = TO(TOMBSTONE),
                                      [REPLICA_TOMBSTONE] = 0,
                                      [REPLICA_NONE] = 0};

bool replica_is_open(enum replica_state state)
{
    return state == REPLICA_MEMBER || state == REPLICA_MERGED || state == REPLICA_REMOVED;
}

bool descriptor_excludes(const struct descriptor *d, raft_id replica)
{
    for (uint32_t i = 0; i < d->replica_count; i++)
        if (d->replicas[i].id == replica) return false;
    return replica < d->replica_next;
}

bool descriptor_votes_only_on(const struct descriptor *d, uint32_t node)
{
    for (uint32_t i = 0; i < d->replica_count; i++)
        if (d->replicas[i].node != node && d->replicas[i].role != DESCRIPTOR_LEARNER) return false;
    return true;
}

static struct replica_life become(struct replica_life life, enum replica_state state)
{
    assert(state == life.state || (successors[life.state] >> state & 1) != 0);
    life.state = state;
    return life;
}

static struct replica_life begin(struct replica_life life, raft_id id)
{
    assert(id > life.id); /* (2) */
    return (struct replica_life){.state = REPLICA_MEMBER, .id = id, .incarnation = life.incarnation};
}

/* An open replica closes first, at the end of the turn. An unborn one waits for its parent. */
static struct replica_life leave(struct replica_life life)
{
    if (replica_is_open(life.state)) return become(life, REPLICA_REMOVED);
    return life.state == REPLICA_DAMAGED ? become(life, REPLICA_TOMBSTONE) : life;
}

/* A partition keeps its first key until it is absorbed. A merge takes place on all its nodes: if this was the only one,
 * and was then put back from an older copy, the later owners of some keys may have been lost with the directory. Such a
 * replica keeps its rows, but must not serve them. */
static struct replica_life merge(struct replica_life life, const struct evidence *e)
{
    bool may_be_last_copy = life.is_only_voter && e->leaves_gap;
    if (e->range_epoch <= life.range_epoch) return life;
    if (life.state == REPLICA_MEMBER) return become(life, may_be_last_copy ? REPLICA_DAMAGED : REPLICA_MERGED);
    return life.state == REPLICA_DAMAGED && !may_be_last_copy ? become(life, REPLICA_TOMBSTONE) : life;
}

struct replica_life replica_next(struct replica_life now, const struct evidence *e)
{
    assert((now.state == REPLICA_NONE) == (now.id == 0));
    bool is_new = now.state == REPLICA_NONE && e->replica != 0;
    bool is_foreign = now.incarnation != 0 && e->incarnation != 0 && e->incarnation != now.incarnation;
    switch (e->kind) {
    case EVIDENCE_BIRTH:
        if (now.state == REPLICA_UNBORN && now.id == e->replica) return become(now, REPLICA_MEMBER);
        return is_new ? begin(now, e->replica) : now;
    case EVIDENCE_OFFER: /* it votes at once, so the directory must prove that it never has */
        return is_new && now.incarnation != 0 && e->incarnation == now.incarnation ? begin(now, e->replica) : now;
    case EVIDENCE_SNAPSHOT: return e->replica > now.id && !is_foreign ? begin(now, e->replica) : now;
    case EVIDENCE_RECOVERY: return e->replica > now.id && now.state >= REPLICA_TOMBSTONE ? begin(now, e->replica) : now;
    case EVIDENCE_DESCRIPTOR: /* RECLAIM overrides those of earlier range epochs */
        if (now.is_only_voter && e->descriptor->range_epoch < now.range_epoch) return now;
        return descriptor_excludes(e->descriptor, now.id) ? leave(now) : now;
    case EVIDENCE_REMOVAL: return e->replica == now.id ? leave(now) : now;
    case EVIDENCE_LATER_OWNER: return merge(now, e);
    case EVIDENCE_ORPHAN: return now.state == REPLICA_UNBORN ? become(now, REPLICA_TOMBSTONE) : now;
    case EVIDENCE_TAKEOVER:
    case EVIDENCE_DROP: return now.state == REPLICA_NONE ? now : become(now, REPLICA_TOMBSTONE);
    case EVIDENCE_DAMAGE: return replica_is_open(now.state) ? become(now, REPLICA_DAMAGED) : now;
    }
    return now;
}
