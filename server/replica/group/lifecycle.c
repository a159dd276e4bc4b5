#include <stdlib.h>

#include "server/cluster/net/peer.h"
#include "server/replica/group/group.h"
#include "server/request/request.h"

/* Adds Raft groups to a worker and removes them. cluster/life.h decides when. */

static void life_describe(struct replica_life *life, const struct descriptor *d, uint32_t node)
{
    life->range_epoch = d->range_epoch;
    life->is_only_voter = descriptor_votes_only_on(d, node);
}

struct replica_life worker_life(const struct worker *w, uint32_t partition)
{
    struct replica_life life = {.state = REPLICA_NONE, .incarnation = peer_birthmark(w->peers, w->node_id)};
    const struct group *g = worker_group(w, partition);
    struct store_group sg;
    struct descriptor d;
    if (g != NULL) {
        life.state = (enum replica_state)g->state;
        life.id = g->replica;
        life_describe(&life, &g->descriptor, w->node_id);
    } else if (store_group_get(w->store, partition, &sg) && sg.replica != 0) {
        life.state = sg.unborn ? REPLICA_UNBORN : REPLICA_DAMAGED;
        if (sg.state == CHECKPOINT_GROUP_TOMBSTONE) life.state = REPLICA_TOMBSTONE;
        life.id = sg.replica;
        if (life.state == REPLICA_DAMAGED && descriptor_decode(sg.descriptor, &d) == KV_OK)
            life_describe(&life, &d, w->node_id);
    }
    return life;
}

bool worker_may_begin(const struct worker *w, uint32_t partition, const struct evidence *e)
{
    struct replica_life now = worker_life(w, partition), next = replica_next(now, e);
    return next.id == e->replica && replica_is_open(next.state) && (now.id != next.id || now.state != next.state);
}

void group_learn(struct group *g, const struct evidence *e)
{
    struct replica_life next = replica_next(worker_life(g->w, g->id), e);
    assert(next.id == g->replica);
    g->state = (uint8_t)next.state;
}

void worker_add_group(struct worker *w, struct group *g)
{
    if (!kv_map_put(&w->groups, g->id, g) || !turn_reserve(w, w->groups.count)) abort(); /* out of memory at start: nothing to lose yet */
    g->at = map_make(w, g->id);
    map_add_replica(w, &g->base);
    if (g->id == KV_PARTITION_SYSTEM && !g->rowless) catalog_load(w);
    group_touch(g);
}

void worker_remove_group(struct worker *w, struct group *g)
{
    g->dead = true;
    turn_forget(w, g);
    g->w->hooks->locks.park(g);
    uint64_t place = 0;
    for (struct request *r; (r = request_open_next(w, &place)) != NULL;) {
        bool queued = r->state == REQUEST_PROPOSED || r->state == REQUEST_READING || r->state == REQUEST_AWAITING;
        if (queued && r->partition == g->id) request_update_deadline(r, DEADLINE_CANCELLED);
    }
    w->routing->deadlines_ns = 0;
    for (struct request *r = g->waiting_head; r != NULL; r = r->queue_next) request_enter(r, REQUEST_ROUTING);
    for (struct request *r = g->reads_head; r != NULL; r = r->queue_next) request_enter(r, REQUEST_ROUTING);
    for (struct request *r = g->acks_head; r != NULL; r = r->queue_next) request_enter(r, REQUEST_ROUTING);
    kv_map_remove(&w->groups, g->id);
    map_remove_replica(w, g->at);
    group_close(g);
}

/* ---- replicas that begin ---- */

struct creation {
    struct log_append append;
    struct worker_job job;
    struct worker *w;
    uint32_t partition;
    bool is_first; /* ever: afterwards it has all of its log */
};

static void discard_creation(struct worker_job *j)
{
    free(container_of(j, struct creation, job));
}

static void created(struct log_append *a, enum kv_err err)
{
    struct creation *c = container_of(a, struct creation, append);
    struct worker *w = c->w;
    struct store_group sg;
    struct group *g = NULL;
    if (err == KV_OK && !store_group_get(w->store, c->partition, &sg)) err = KV_NOT_FOUND;
    if (err == KV_OK) err = group_open(w, &sg, c->is_first, &g);
    if (err == KV_OK) worker_add_group(w, g);
    else worker_open_failed(w, c->partition, err);
    worker_job_end(&c->job);
    free(c);
}

static bool create(struct worker *w, const struct descriptor *d, uint32_t replica, uint64_t owed_index,
                   uint64_t owed_term, uint64_t term)
{
    struct creation *c = calloc(1, sizeof *c);
    struct kv_buf bytes = {0};
    descriptor_encode(d, &bytes);
    bool begins = c != NULL && !bytes.failed;
    if (begins) {
        *c = (struct creation){.append.done = created, .job.discard = discard_creation, .w = w, .partition = d->id, .is_first = owed_index == 0};
        c->append.term = term;
        worker_job_begin(w, &c->job); /* before it can be over */
        begins = store_group_create(w->store, d->id, replica, kv_buf_slice(&bytes), owed_index, owed_term, &c->append) == KV_OK;
        if (!begins) worker_job_end(&c->job);
    }
    kv_buf_free(&bytes);
    if (begins) worker_turn(w);
    else free(c);
    return begins;
}

bool worker_create_replica(struct worker *w, const struct descriptor *d, uint32_t replica, uint64_t owed_index,
                           uint64_t owed_term)
{
    return create(w, d, replica, owed_index, owed_term, 0);
}

bool worker_restart_group(struct worker *w, const struct descriptor *d, uint32_t replica, uint64_t term)
{
    struct evidence won = {.kind = EVIDENCE_RECOVERY, .replica = replica};
    return worker_may_begin(w, d->id, &won) && create(w, d, replica, 0, 0, term);
}
