#include "server/ap/quorum.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/net/peer_codec.h"
#include "server/cluster/nodes.h"
#include "server/cluster/ownership.h"
#include "server/control/merge.h"
#include "server/core/feature.h"
#include "server/keys/eviction/quota.h"
#include "server/keys/expiry/expiry.h"
#include "server/node/loop.h"
#include "server/pubsub/pubsub.h"
#include "server/replica/group/group.h"
#include "server/replica/group/load/load.h"
#include "server/replica/group/quarantine.h"
#include "server/replica/reshape/birth.h"
#include "server/replica/reshape/leave.h"
#include "server/replica/reshape/member.h"
#include "server/replica/snapshot/scrub.h"
#include "server/replica/snapshot/transfer.h"
#include "server/request/access/access.h"

/* Hands each part of a batch from another node to the folder that it concerns. */

struct receiver {
    struct worker *w;
    struct peers *p;
    uint32_t node;
    struct kv_buf *reply;
};

/* Not before it knows the feature level (cluster/upgrade.h), and whether it founds its replicas itself. */
static bool takes_replicas(const struct worker *w)
{
    return feature_is_known(w) && !w->awaits_bootstrap;
}

static void got_beat(void *context, const struct peer_beat *beat)
{
    struct receiver *v = context;
    if (beat->lost_channels != 0) pubsub_drop_subscribers(v->w, beat->lost_channels);
    if (beat->session_floor != 0) store_release_records(v->w->store, v->node, beat->session, beat->session_floor);
    peer_take_beat(v->p, v->node, beat, v->reply);
}

static void got_lost(void *context, const struct peer_lost *l)
{
    struct receiver *v = context;
    struct group *g = worker_group(v->w, l->group);
    if (l->gone) leave_learn(v->w, l->group, &(struct evidence){.kind = EVIDENCE_REMOVAL, .replica = l->replica});
    if (g == NULL || l->gone || group_node_of(g, l->replica) != v->node) return;
    if (l->quarantined != 0) quarantine_reported(g, l->replica, l->quarantined);
    else if (l->owed != 0) member_rowless(g, l->replica, l->owed);
    else if (l->unborn && birth_is_due(g, l->replica, peer_birthmark(v->p, v->node))) birth_send(g, l->replica);
    else member_lost(g, l->replica);
}

static void got_birth(void *context, const struct peer_birth *offer)
{
    struct receiver *v = context;
    if (takes_replicas(v->w)) birth_receive(v->w, offer);
}

/* Not for ever, as a damaged parent never applies it. */
static bool awaits_birth(const struct worker *w, uint32_t group, raft_id replica)
{
    return env_now_ns(w->env) - w->started_ns < KV_SECONDS(10) && birth_is_pending(w, group, replica);
}

/* To answer that such a replica is lost would have it replaced. */
static bool is_being_made(const struct worker *w, uint32_t group)
{
    return !takes_replicas(w) || store_group_is_coming(w->store, group);
}

static void coming(void *context, uint32_t group)
{
    const struct receiver *v = context;
    const struct group *g = worker_group(v->w, group);
    log_prefetch_group(store_log(v->w->store), group);
    if (g != NULL) group_prefetch(v->w, g);
}

static void got_raft(void *context, uint32_t group, const struct raft_msg *m, const struct log_entry *entries)
{
    struct receiver *v = context;
    struct group *g = worker_group(v->w, group);
    bool wants = m->type == RAFT_APPEND || m->type == RAFT_HEARTBEAT;
    if (g != NULL && descriptor_excludes(&g->descriptor, m->from) && group_descriptor_is_durable(g)) {
        peer_send_lost(v->p, v->node, &(struct peer_lost){.group = group, .replica = m->from, .gone = true});
        return;
    }
    if (g != NULL && g->replica == m->to) {
        g->heard_replica = m->from;
        g->heard_node = v->node;
        if (wants && g->rowless && !g->installing)
            peer_send_lost(v->p, v->node,
                           &(struct peer_lost){.group = group, .replica = m->to, .owed = raft_owed_now(g->raft)});
        group_step(g, m, entries);
        return;
    }
    if (g == NULL && absorbed_tell(v->w, v->node, group)) return;
    if (g == NULL && is_being_made(v->w, group)) return;
    bool asks = m->type == RAFT_PREVOTE || m->type == RAFT_VOTE;
    if (g == NULL ? !(wants || asks) || awaits_birth(v->w, group, m->to) : !wants || m->to < g->replica) return;
    struct peer_lost lost = {.group = group, .replica = m->to, .unborn = g == NULL && birth_is_unknown(v->w, group)};
    if (wants || lost.unborn) peer_send_lost(v->p, v->node, &lost);
}

static void got_told(void *context, const struct peer_told *told)
{
    struct receiver *v = context;
    struct descriptor d;
    if (descriptor_decode(told->descriptor, &d) != KV_OK) return;
    enum obstacle obstacle = told->obstacle < OBSTACLE_COUNT ? (enum obstacle)told->obstacle : OBSTACLE_NONE;
    if (told->is_leaderless) map_learn_leaderless(v->w, &d, v->node);
    else map_learn(v->w, &d, v->node, told->term, obstacle);
    ownership_hear(v->w, &d);
}

static void got_nodes(void *context, struct kv_slice map)
{
    nodes_told(((struct receiver *)context)->w, map);
}

static void got_quorum(void *context, struct kv_slice message)
{
    struct receiver *v = context;
    quorum_receive(v->w, v->node, message);
}

static void got_address(void *context, struct kv_slice address)
{
    struct receiver *v = context;
    peer_take_address(v->p, v->node, address);
}

static void got_access(void *context, struct kv_slice message)
{
    struct receiver *v = context;
    access_receive(v->w, v->node, message);
}

static void got_directory(void *context, const struct peer_directory *d)
{
    struct receiver *v = context;
    keyspaces_learn(v->w, d);
}

static void got_restoring(void *context, uint32_t keyspace)
{
    struct receiver *v = context;
    expiry_note_restore(v->w, keyspace);
}

static void got_usage(void *context, const struct peer_usage *u)
{
    struct receiver *v = context;
    quota_learn(v->w, u);
}

static void got_uses(void *context, struct kv_slice message)
{
    struct receiver *v = context;
    quota_receive_uses(v->w, v->node, message);
}

static void got_scrub(void *context, const struct peer_scrub *s)
{
    struct receiver *v = context;
    scrub_receive(v->w, v->node, s);
}

static void got_merge(void *context, const struct peer_merge *m)
{
    struct receiver *v = context;
    merge_receive(v->w, v->node, m);
}

static void got_load(void *context, const struct peer_load *l)
{
    struct receiver *v = context;
    load_learn(v->w, l);
}

static void got_snapshot(void *context, const struct peer_snapshot *s)
{
    struct receiver *v = context;
    if (takes_replicas(v->w)) transfer_receive(v->w, v->node, s);
}

enum kv_err peer_receive(struct worker *w, uint32_t node, struct kv_slice bytes, struct kv_buf *reply)
{
    struct receiver v = {w, w->peers, node, reply};
    struct peer_reader reader = {.context = &v, .beat = got_beat, .lost = got_lost, .birth = got_birth, .raft = got_raft, .ahead = coming, .snapshot = got_snapshot, .told = got_told, .directory = got_directory, .scrub = got_scrub, .nodes = got_nodes, .merge = got_merge, .load = got_load};
    reader.access = got_access;
    reader.restoring = got_restoring;
    reader.usage = got_usage;
    reader.uses = got_uses;
    reader.quorum = got_quorum;
    reader.address = got_address;
    return peer_read_batch(w->peers, node, bytes, &reader);
}
