#include <stdlib.h>

#include "server/cluster/keyspaces.h"
#include "server/cluster/lineage.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/nodes.h"
#include "server/commands/catalog/restore_record.h"
#include "server/core/feature.h"
#include "server/keys/eviction/quota.h"
#include "server/keys/expiry/clock_reset.h"
#include "server/keys/expiry/expiry.h"
#include "server/protocol/admin/health.h"
#include "server/protocol/admin/monitor/monitor.h"
#include "server/protocol/admin/status.h"
#include "server/protocol/gateway/blocking.h"
#include "server/protocol/gateway/tls.h"
#include "server/pubsub/pubsub.h"
#include "server/replica/group/group.h"
#include "server/replica/reshape/standings.h"
#include "server/request/state.h"
#include "server/txn/commit/state.h"

/* Evaluates the rows of status_fields.h, and changes nothing. The writers of KVSTATUS, INFO and /metrics read no
 * struct group. */
#define FIELD_FILL(type, name, writer, value) s->name = (value);

/* ---- the groups ---- */

static const struct group *group_next(const struct worker *w, uint32_t *cursor)
{
    uint64_t id;
    void *g;
    return kv_map_next(&w->groups, cursor, &id, &g) ? g : NULL;
}

static struct status_replicas replicas_of(const struct group *g, const struct raft_status *raft)
{
    struct status_replicas all = {.count = g->descriptor.replica_count};
    struct roster roster = standings_of(g, raft);
    assert(all.count == roster.count);
    for (uint32_t i = 0; i < all.count; i++) {
        const struct descriptor_replica *d = &g->descriptor.replicas[i];
        struct status_replica *r = &all.at[i];
        *r = (struct status_replica){.id = d->id,
                                     .node = d->node,
                                     .role = d->role,
                                     .standing = roster.at[i].standing,
                                     .is_active = d->id == g->replica || d->id == raft->leader,
                                     .awaits_rebuild = descriptor_awaits_rebuild(&g->descriptor, i),
                                     .match = d->id == g->replica ? raft->last : 0};
        for (uint8_t k = 0; k < raft->peer_count; k++) {
            if (raft->peers[k].id != d->id) continue;
            r->match = raft->peers[k].match;
            r->is_active = r->is_active || raft->peers[k].active;
        }
    }
    return all;
}

static void group_fill(const struct group *g, const struct raft_status *raft, struct group_status *s)
{
    GROUP_STATUS_FIELDS(FIELD_FILL)
}

static int id_order(const void *a, const void *b)
{
    const struct group_status *x = a, *y = b;
    return x->id < y->id ? -1 : x->id > y->id;
}

bool status_groups_collect(const struct worker *w, struct status_groups *out)
{
    uint64_t now_ns = env_now_ns(w->env);
    uint32_t cursor = 0;
    *out = (struct status_groups){.at = calloc(w->groups.count + 1, sizeof *out->at)};
    if (out->at == NULL) return false;
    for (const struct group *g; (g = group_next(w, &cursor)) != NULL;) {
        struct raft_status raft;
        raft_status(g->raft, now_ns, &raft);
        group_fill(g, &raft, &out->at[out->count++]);
    }
    qsort(out->at, out->count, sizeof *out->at, id_order);
    return true;
}

struct roster status_roster(const struct group_status *g)
{
    struct roster r = {.count = g->replicas.count};
    for (uint32_t i = 0; i < r.count; i++) {
        const struct status_replica *m = &g->replicas.at[i];
        r.at[i] = (struct roster_member){.id = m->id, .node = m->node, .role = m->role, .standing = m->standing};
    }
    return r;
}

static void lag_raise(uint64_t *lag, uint64_t commit, uint64_t reached)
{
    if (commit > reached && commit - reached > *lag) *lag = commit - reached;
}

static struct status_raft raft_of(struct status_groups groups)
{
    struct status_raft sum = {0};
    for (uint32_t i = 0; i < groups.count; i++) {
        const struct group_status *g = &groups.at[i];
        bool is_degraded = false;
        assert(i == 0 || g[-1].id <= g->id);
        lag_raise(&sum.apply_lag, g->commit, g->applied);
        sum.quarantined += g->quarantine.index != 0;
        if (g->role != RAFT_LEADER) continue;
        for (const struct status_replica *r = g->replicas.at; r < g->replicas.at + g->replicas.count; r++) {
            if (r->role == DESCRIPTOR_LEARNER) continue;
            if (r->standing >= STANDING_REPLACED) is_degraded = true;
            else lag_raise(&sum.follower_lag, g->commit, r->match);
        }
        sum.led++;
        sum.under_replicated += is_degraded;
    }
    return sum;
}

void status_keyspaces(const struct worker *w, struct status_groups groups, struct status_keyspaces *out)
{
    const struct partition *p;
    uint64_t directory;
    *out = (struct status_keyspaces){.system.name = kv_str("_system")};
    const struct kv_keyspace *all = keyspaces_all(w, &out->count, &directory);
    assert(out->count <= sizeof out->at / sizeof out->at[0]);
    for (uint32_t i = 0; i < out->count; i++) out->at[i].name = all[i].name;
    for (uint32_t i = 0; (p = map_at(w, i)) != NULL; i++) {
        bool is_system = p->id == KV_PARTITION_SYSTEM;
        const struct kv_keyspace *k = keyspaces_find(w, map_descriptor(p)->keyspace);
        if (!is_system && k == NULL) continue;
        struct status_keyspace *row = is_system ? &out->system : &out->at[k - all];
        row->partitions++;
        row->leaderless += (is_system || k->mode != KV_MODE_AP) && !map_is_led(w, p);
    }
    for (uint32_t i = 0; i < groups.count; i++) {
        const struct group_status *g = &groups.at[i];
        const struct kv_keyspace *k = keyspaces_find(w, g->keyspace);
        if (k == NULL || g->role != RAFT_LEADER) continue;
        out->at[k - all].led_keys += g->keys;
        if (g->bytes != STATUS_UNKNOWN) out->at[k - all].led_bytes += g->bytes;
    }
    uint32_t named = 0;
    for (uint32_t i = 0; i < out->count; i++)
        if (!keyspace_is_hidden(&all[i])) out->at[named++] = out->at[i];
    out->count = named;
}

/* ---- the node ---- */

static void count_add(struct key_count *sum, uint64_t keys, uint64_t expiring)
{
    sum->keys += keys;
    sum->expiring += expiring;
}

static struct key_census node_census(const struct worker *w)
{
    uint32_t cursor = 0;
    struct key_census sum = {.expired = w->expiry->expired_keys};
    for (const struct group *g; (g = group_next(w, &cursor)) != NULL;) {
        uint32_t database = keyspaces_database(w, g->descriptor.keyspace);
        if (database > KV_DATABASE_MAX) continue;
        struct store_tally t = store_tally(w->store, g->id);
        count_add(&sum.held[database], t.keys, t.expiring);
        if (database == 0 && group_leads(g)) count_add(&sum.led, t.keys, t.expiring);
    }
    return sum;
}

static struct replica_counts replica_counts(const struct worker *w)
{
    struct replica_counts sum = {.replicas = w->groups.count};
    uint32_t cursor = 0;
    for (const struct group *g; (g = group_next(w, &cursor)) != NULL;) {
        sum.leads += group_leads(g);
        sum.led_by += g->leader != 0;
    }
    return sum;
}

static struct status_links links_of(const struct worker *w)
{
    struct status_links links = {0};
    const struct nodes_entry *n;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) {
        if (n->id == w->node_id || n->state == KV_NODE_REMOVED) continue;
        assert(links.count < KV_NODES_MAX);
        struct status_link *link = &links.at[links.count++];
        *link = (struct status_link){
            .node = n->id, .via = peer_via(w->peers, n->id), .is_up = peer_connected(w->peers, n->id)};
        if (link->is_up && link->via == 0) continue;
        uint32_t relays[2], count = peer_relays(w->peers, n->id, relays, 2);
        link->sole_relay = count == 0 ? link->via : count == 1 ? relays[0] : 0;
    }
    return links;
}

/* Returns the setting that names a file whose new contents the node has refused, or nullptr. */
static const char *refused_file_of(const struct worker *w)
{
    static const char *const settings[RELOADED_COUNT] = {[RELOADED_TLS] = "tls.cert, tls.key or tls.client_ca",
                                                         [RELOADED_USERS] = "resp.users",
                                                         [RELOADED_CLIENTS] = "client.keys"};
    for (size_t i = 0; w->o.refusals != nullptr && i < RELOADED_COUNT; i++)
        if (w->o.refusals->why[i][0] != '\0') return settings[i];
    return nullptr;
}

static uint32_t roles_of(const struct worker *w)
{
    const struct nodes_entry *self = nodes_find(w, w->node_id);
    return self == NULL ? 0 : self->roles;
}

static uint64_t directory_of(const struct worker *w)
{
    uint32_t count;
    uint64_t directory;
    (void)keyspaces_all(w, &count, &directory);
    return directory;
}

void status_collect(const struct worker *w, struct status_groups groups, struct node_status *s)
{
    NODE_STATUS_FIELDS(FIELD_FILL)
}
