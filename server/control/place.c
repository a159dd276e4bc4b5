#include "server/control/place.h"

#include <stdio.h>

#include "client/wire/zone.h"
#include "server/ap/command.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/net/peer_codec.h"
#include "server/cluster/nodes.h"
#include "server/cluster/owners.h"
#include "server/cluster/ownership.h"
#include "server/commands/catalog/exec_directory.h"
#include "server/commands/catalog/restore_record.h"
#include "server/commands/entry_rules.h"
#include "server/control/coordinator.h"
#include "server/control/state.h"
#include "server/core/machine.h"
#include "server/replica/reshape/birth.h"
#include "server/request/request.h"

enum { LOOK_MS = 50, BIRTHS_MAX = 256 }; /* partitions of which nodes are told in one look */

/* ---- choosing ---- */

struct candidate {
    const struct nodes_entry *node;
    uint32_t replicas, capacity;
    uint64_t store;
    bool is_away;
};

/* Whether it is a better place: there, and with less on it for its size, were it chosen. */
static bool is_before(const struct candidate *a, const struct candidate *b)
{
    return a->is_away != b->is_away ? b->is_away : (uint64_t)(a->replicas + 1) * b->capacity < (uint64_t)(b->replicas + 1) * a->capacity;
}

static bool may_hold(const struct nodes_entry *n, const struct kv_keyspace *k)
{
    return kv_node_has(n->roles, KV_NODE_STORAGE) && kv_zone_is_allowed(k, kv_str(n->zone));
}

/* The best places first. One whose directory is not known cannot be told to begin there. */
static uint32_t candidates_find(struct worker *w, const struct kv_keyspace *k, struct candidate out[KV_NODES_MAX])
{
    const struct nodes_entry *n;
    uint32_t count = 0;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) {
        struct candidate c = {.node = n,
                              .capacity = n->capacity == 0 ? KV_NODE_CAPACITY_DEFAULT : n->capacity,
                              .store = peer_birthmark(w->peers, n->id)};
        if (n->state != KV_NODE_UP || c.store == 0 || !may_hold(n, k)) continue;
        c.replicas = nodes_replicas(w, n->id);
        c.is_away = n->id != w->node_id && !peer_connected(w->peers, n->id);
        uint32_t at = count++;
        for (; at > 0 && is_before(&c, &out[at - 1]); at--) out[at] = out[at - 1];
        out[at] = c;
    }
    return count;
}

/* Measures how likely two nodes are to fail together. As in placement.c, a shared zone outweighs any machines. */
static uint32_t crowding(const struct nodes_entry *a, const struct nodes_entry *b)
{
    bool shares_machine = machine_is_shared(a, b);
    bool shares_zone = shares_machine || (a->zone[0] != '\0' && strcmp(a->zone, b->zone) == 0);
    return shares_zone ? KV_REPLICAS_MAX * KV_REPLICAS_MAX + shares_machine : 0;
}

/* Sums the crowding within the `replicas` candidates from `first` on, in a ring of `count`. */
static uint32_t partition_crowding(const struct candidate *ring, uint32_t count, uint32_t first, uint32_t replicas)
{
    uint32_t sum = 0;
    for (uint32_t i = first; i < first + replicas; i++)
        for (uint32_t k = first; k < i; k++) sum += crowding(ring[i % count].node, ring[k % count].node);
    return sum;
}

static bool is_evenly_spread(const struct candidate *ring, uint32_t count, uint32_t replicas)
{
    for (uint32_t first = 1; first < count; first++)
        if (partition_crowding(ring, count, first, replicas) > partition_crowding(ring, count, 0, replicas))
            return false;
    return true;
}

/* exec_partition() gives each partition consecutive nodes of a ring. So this orders the candidates to keep neighbours
 * in different zones and machines. It returns the size of the largest ring in which no partition is more crowded than
 * the first one. A node that is away counts only if there are too few others. */
static uint32_t candidates_spread(struct candidate *ring, uint32_t count, uint32_t replicas)
{
    for (uint32_t at = 1; at < count; at++) {
        uint32_t best = at, least = UINT32_MAX;
        for (uint32_t i = at; i < count && ring[i].is_away == ring[at].is_away; i++) {
            uint32_t sum = 0;
            for (uint32_t back = 1; back < replicas && back <= at; back++)
                sum += crowding(ring[i].node, ring[at - back].node);
            if (sum >= least) continue;
            best = i;
            least = sum;
        }
        struct candidate next = ring[best];
        memmove(ring + at + 1, ring + at, (best - at) * sizeof *ring);
        ring[at] = next;
    }
    uint32_t size = count < KV_REPLICAS_MAX ? count : KV_REPLICAS_MAX;
    while (size > replicas && (ring[size - 1].is_away || !is_evenly_spread(ring, size, replicas))) size--;
    return size;
}

/* As they will be after a membership change that is under way. */
static uint32_t voters_of(const struct descriptor *d)
{
    uint32_t voters = 0;
    for (const struct descriptor_replica *r = d->replicas; r < d->replicas + d->replica_count; r++)
        voters += descriptor_will_vote(r);
    return voters;
}

/* Gives a keyspace that lacks nodes for its usual number of replicas that number as a target. True if it did. */
static bool let_grow(struct kv_keyspace *k, uint32_t replicas, uint32_t usual)
{
    if (replicas >= usual) return false;
    k->target = (struct kv_replication){(uint8_t)usual, k->read_quorum, k->write_quorum};
    k->is_target_implied = true;
    return true;
}

/* Partition 0's own nodes will do. With fewer replicas than it has, all of a partition's might miss the entry. Just
 * after a join it has fewer than the `present` nodes could hold. */
static bool is_at_home(const struct group *g, const struct kv_keyspace *k, uint32_t present)
{
    uint32_t voters = voters_of(&g->descriptor);
    /* A restore's keyspace is full before the balancer could spread it, and then takes the whole load of its name. */
    if (keyspace_is_hidden(k) && present > voters) return false;
    for (uint32_t i = 0; i < g->descriptor.replica_count; i++) {
        const struct descriptor_replica *r = &g->descriptor.replicas[i];
        const struct nodes_entry *n = nodes_find(g->w, r->node);
        if (n == NULL ? k->zone_count > 0 : !may_hold(n, k)) return false;
    }
    if (k->replicas != 0) return k->replicas == voters;
    return voters == KV_REPLICAS_DEFAULT || (voters < KV_REPLICAS_DEFAULT && voters >= present);
}

/* Returns the highest limit that a new keyspace of this kind can have. */
static uint32_t value_max_possible(const struct kv_keyspace *k)
{
    return k->mode != KV_MODE_AP ? VALUE_STRING_BYTES_MAX : VALUE_WHOLE_BYTES_MAX;
}

/* Siblings that were written concurrently are never refused, and their merged row must still fit into a frame. */
static uint32_t default_value_max(const struct worker *w, const struct kv_keyspace *k)
{
    uint32_t bytes = (uint32_t)w->config->value_max;
    bool has_siblings = k->mode == KV_MODE_AP && k->conflict == KV_CONFLICT_SIBLINGS;
    return has_siblings && bytes > AP_VALUES_BYTES_MAX ? AP_VALUES_BYTES_MAX : bytes;
}

bool place_choose(struct group *g, struct kv_slice wanted, struct kv_buf *out)
{
    struct kv_arena arena = {0};
    struct candidate found[KV_NODES_MAX];
    struct kv_keyspace k;
    bool can = true;
    if (kv_keyspace_decode(wanted, &arena, &k) == KV_OK) { /* else the entry says what is wrong with it */
        bool was_chosen = k.has_stores;                    /* by who asked, who has no say in it */
        uint32_t count = candidates_find(g->w, &k, found), present = 0;
        uint32_t needed = k.replicas == 0 ? KV_REPLICAS_DEFAULT : k.replicas;
        while (present < count && !found[present].is_away) present++;
        k.has_stores = !is_at_home(g, &k, present);
        k.node_count = k.has_stores ? candidates_spread(found, count, needed) : 0;
        for (uint32_t i = 0; i < k.node_count; i++) {
            k.stores[i] = found[i].store;
            k.nodes[i] = found[i].node->id;
        }
        can = !k.has_stores || k.node_count > 0;
        bool gets_limit = k.value_bytes_max == 0;
        if (gets_limit) k.value_bytes_max = default_value_max(g->w, &k);
        bool is_lowered = k.value_bytes_max > value_max_possible(&k) && k.value_bytes_max <= VALUE_STRING_BYTES_MAX;
        if (is_lowered) k.value_bytes_max = value_max_possible(&k);
        uint32_t nodes = k.has_stores ? k.node_count : voters_of(&g->descriptor);
        bool grows = k.replicas == 0 && let_grow(&k, nodes, KV_REPLICAS_DEFAULT);
        if (can && (k.has_stores || was_chosen || gets_limit || is_lowered || grows)) kv_keyspace_encode(&k, out);
    }
    kv_arena_free(&arena);
    return can && !out->failed;
}

static bool is_undeclared(const struct worker *w, uint32_t keyspace)
{
    const struct kv_keyspace *k = keyspaces_find(w, keyspace);
    return k != NULL && k->replicas == 0;
}

/* Without a declared number the coordinator adds replicas up to `cluster.replicas` and removes none. So a change
 * from or to a higher number is undone only by declaring the present one. Returns 0 if there is no need. */
static uint32_t former_replicas(const struct worker *w, const struct kv_keyspace *wanted)
{
    if (!is_undeclared(w, wanted->id)) return 0;
    uint32_t usual = (uint32_t)w->config->cluster_replicas, fewest = 0;
    const struct partition *p;
    for (uint32_t i = 0; (p = map_at(w, i)) != NULL; i++) {
        const struct descriptor *d = map_newest_descriptor(p);
        uint32_t voters = voters_of(d);
        if (d->keyspace == wanted->id && (fewest == 0 || voters < fewest)) fewest = voters;
    }
    if (fewest > usual) return fewest;
    return wanted->replicas > usual ? usual : 0;
}

bool place_count(struct group *g, struct kv_slice wanted, struct kv_buf *out)
{
    struct kv_arena arena = {0};
    struct kv_keyspace k;
    if (kv_keyspace_decode(wanted, &arena, &k) == KV_OK) {
        uint32_t former = former_replicas(g->w, &k);
        bool changes = k.replicas == 0 || k.former_replicas != former;
        if (k.replicas == 0) {
            k.replicas = former != 0 ? former : coordinator_replicas(g->w, k.id);
            if (is_undeclared(g->w, k.id)) let_grow(&k, k.replicas, (uint32_t)g->w->config->cluster_replicas);
        }
        k.former_replicas = (uint8_t)former;
        if (changes) kv_keyspace_encode(&k, out);
    }
    kv_arena_free(&arena);
    return !out->failed;
}

/* ---- beginning ---- */

void place_offer(struct worker *w, const struct descriptor *d)
{
    struct kv_buf bytes = {0};
    descriptor_encode(d, &bytes);
    for (uint32_t i = 0; !bytes.failed && i < d->replica_count; i++) {
        const struct descriptor_replica *r = &d->replicas[i];
        struct peer_birth offer = {
            .descriptor = kv_buf_slice(&bytes), .replica = r->id, .founds = true, .is_planned = true};
        if (r->node == w->node_id) birth_receive(w, &offer);
        else peer_send_birth(w->peers, r->node, &offer);
    }
    kv_buf_free(&bytes);
}

/* A partition that began below feature level 5 may have been given other members than `first` names. */
static bool map_shows_begun(const struct worker *w, const struct descriptor *first)
{
    const struct partition *p = map_find(w, kv_key_slice(&first->from));
    const struct descriptor *known = p == NULL ? NULL : map_newest_descriptor(p);
    return known != NULL && (map_leader(p) != 0 || descriptor_epochs(known) > descriptor_epochs(first) ||
                             known->replica_count != first->replica_count);
}

/* Until the ownership rows are adopted, only the map tells what has begun. It lacks the partitions whose majority has
 * been away since before this term, and their first nodes may be older copies by now. */
static bool may_offer(const struct worker *w, const struct kv_keyspace *k, uint64_t now_ns)
{
    const struct control *c = w->control;
    uint32_t replicas = k->replicas != 0 && k->replicas < k->first_replicas ? k->replicas : k->first_replicas;
    assert(replicas >= 1 && replicas <= KV_REPLICAS_MAX);
    return ownership_is_adopted(w) || k->id >= c->first_own_keyspace ||
           now_ns - c->unlinked_ns[(replicas - 1) / 2] > w->config->coordinator_settle;
}

static void note_unlinked(struct control *c, uint32_t nodes, uint64_t now_ns)
{
    for (uint32_t n = 0; n < nodes && n < sizeof c->unlinked_ns / sizeof *c->unlinked_ns; n++)
        c->unlinked_ns[n] = now_ns;
}

/* Offers the partitions that have not begun, and returns their number. */
static uint32_t begin(struct worker *w, const struct kv_keyspace *k, uint32_t room, uint64_t now_ns)
{
    uint32_t missing = 0;
    /* Other members than the first ones could be an empty majority beside those that hold the rows. */
    if (!k->has_stores || k->first_replicas == 0) return 0;
    struct kv_keyspace first = *k;
    first.replicas = k->first_replicas;
    for (uint32_t i = 0; i < k->partitions && missing < room; i++) {
        struct descriptor d;
        struct kv_buf list = {0};
        exec_partition(&first, i, &d);
        if (!ownership_may_begin(w, &d) || (!ownership_is_adopted(w) && map_shows_begun(w, &d))) continue;
        missing++;
        if (may_offer(w, k, now_ns) && exec_partition_list(k, i, &list)) {
            d.list = kv_buf_slice(&list);
            place_offer(w, &d);
        }
        kv_buf_free(&list);
    }
    return missing;
}

bool place_is_done(const struct worker *w)
{
    uint32_t count;
    uint64_t directory;
    (void)keyspaces_all(w, &count, &directory);
    return w->control->placed == directory;
}

void place_tick(struct worker *w, uint64_t now_ns)
{
    const struct group *g = worker_group(w, KV_PARTITION_SYSTEM);
    uint32_t count, missing = 0, unlinked = 0;
    uint64_t directory;
    const struct kv_keyspace *all = keyspaces_all(w, &count, &directory);
    const struct nodes_entry *n;
    if (g == NULL || !group_has_caught_up(g)) {
        w->control->placed = 0; /* whoever leads next looks at all */
        w->control->first_own_keyspace = 0;
        return;
    }
    if (w->control->first_own_keyspace == 0) {
        for (uint32_t i = 0; i < count; i++)
            if (all[i].id >= w->control->first_own_keyspace) w->control->first_own_keyspace = all[i].id + 1;
        unlinked = KV_NODES_MAX;
    }
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++)
        unlinked += n->state != KV_NODE_REMOVED && !owners_is_linked(w, n->id);
    note_unlinked(w->control, unlinked, now_ns);
    if (w->control->placed == directory || now_ns < w->control->place_ns || w->poisoned) return;
    w->control->place_ns = now_ns + KV_MS(LOOK_MS);
    for (uint32_t i = count; i-- > 0 && missing < BIRTHS_MAX;)
        missing += begin(w, &all[i], BIRTHS_MAX - missing, now_ns);
    if (missing == 0) w->control->placed = directory;
}

/* The leader's setting bounds the values of a new keyspace, also in a cluster founded with less. */
static bool is_over_value_limit(const struct group *g, struct request *r)
{
    struct kv_arena arena = {0};
    struct kv_keyspace k;
    uint32_t limit = (uint32_t)g->w->config->value_max;
    if (limit < g->descriptor.value_bytes_max) limit = g->descriptor.value_bytes_max;
    uint32_t wanted = kv_keyspace_decode(r->body.args[1], &arena, &k) == KV_OK ? k.value_bytes_max : 0;
    kv_arena_free(&arena);
    if (wanted <= limit || limit >= VALUE_WHOLE_BYTES_MAX) return false; /* longer strings come in pieces */
    char why[96];
    (void)snprintf(why, sizeof why, "values of %u bytes are over this cluster's limit of %u (limit.value)", wanted,
                   limit);
    request_fail(r, KV_CONDITION, why);
    return true;
}

bool place_before_create(struct group *g, struct request *r, struct kv_buf *argument)
{
    if (is_over_value_limit(g, r)) return false;
    if (place_choose(g, r->body.args[1], argument)) return true;
    request_fail(r, KV_UNAVAILABLE,
                 "no node with the role storage is there to hold its partitions, in its zones if it has some; "
                 "next: kvctl node list");
    return false;
}

bool place_before_alter(struct group *g, struct request *r, struct kv_buf *argument)
{
    if (place_count(g, r->body.args[1], argument)) return true;
    request_fail(r, KV_NO_SPACE, NULL);
    return false;
}
