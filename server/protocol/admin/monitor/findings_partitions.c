#include <stdio.h>

#include "client/wire/zone.h"
#include "server/ap/needs.h"
#include "server/ap/quorum.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/owners.h"
#include "server/commands/catalog/restore_record.h"
#include "server/control/coordinator.h"
#include "server/control/regrow.h"
#include "server/core/machine.h"
#include "server/core/members.h"
#include "server/protocol/admin/monitor/state.h"

/* The checks of partitions. Every node judges all of them by its map, so the last survivor still knows what is missing.
 * The node of a replica knows more, and uses that. */
enum { KEYSPACES_NAMED = 3, PARTITIONS_NAMED = 8, UNKNOWN_GRACE_MS = 10000 };

enum partition_health { PARTITION_WHOLE, PARTITION_MISPLACED, PARTITION_SHORT, PARTITION_LEADERLESS, PARTITION_LOST };

static const struct group_status *group_here(const struct examination *e, uint32_t id)
{
    const struct status_groups groups = e->status->groups;
    const struct group_status *best = NULL;
    uint32_t low = 0, high = groups.count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (groups.at[middle].id < id) low = middle + 1;
        else high = middle;
    }
    for (; low < groups.count && groups.at[low].id == id; low++)
        if (best == NULL || groups.at[low].role == RAFT_LEADER) best = &groups.at[low];
    return best;
}

/* A node that only this one cannot reach is found as a broken link. */
static struct roster roster_of(const struct examination *e, const struct descriptor *d)
{
    const struct group_status *g = group_here(e, d->id);
    struct roster r = g != NULL && g->conf_epoch >= d->conf_epoch ? status_roster(g) : owners_roster(e->w, d);
    for (struct roster_member *m = r.at; m < r.at + r.count; m++)
        if (m->standing == STANDING_AWAY && findings_is_alive(e, m->node)) m->standing = STANDING_UNCONFIRMED;
    return r;
}

static uint32_t voters_in_zone(const struct worker *w, const struct roster *r, const struct nodes_entry *of)
{
    uint32_t count = 0;
    for (const struct roster_member *m = r->at; m < r->at + r->count; m++) {
        const struct nodes_entry *n = nodes_find(w, m->node);
        if (n == NULL || m->role == DESCRIPTOR_LEARNER || m->role == DESCRIPTOR_VOTER_OUTGOING) continue;
        count += n == of || (of->zone[0] != '\0' && strcmp(n->zone, of->zone) == 0);
    }
    return count;
}

static bool has_stray(const struct worker *w, const struct descriptor *d, const struct roster *r)
{
    for (const struct roster_member *m = r->at; m < r->at + r->count; m++) {
        const struct nodes_entry *n = nodes_find(w, m->node);
        if (m->role != DESCRIPTOR_VOTER || n == NULL) continue;
        if (!kv_zone_is_allowed(keyspaces_find(w, d->keyspace), kv_str(n->zone))) return true;
    }
    return false;
}

/* A voter is outside the zones of its keyspace, or shares a zone while one that could take it has none. */
static bool is_misplaced(const struct worker *w, const struct descriptor *d, const struct roster *r)
{
    const struct nodes_entry *n;
    bool shares_zone = false;
    if (has_stray(w, d, r)) return true;
    for (const struct roster_member *m = r->at; m < r->at + r->count; m++) {
        if (m->role != DESCRIPTOR_VOTER || (n = nodes_find(w, m->node)) == NULL) continue;
        shares_zone = shares_zone || (n->zone[0] != '\0' && voters_in_zone(w, r, n) > 1);
    }
    for (uint32_t i = 0; shares_zone && (n = nodes_at(w, i)) != NULL; i++)
        if (coordinator_may_place(w, d, n) && voters_in_zone(w, r, n) == 0) return true;
    return false;
}

/* A voter that is being rebuilt still votes until its snapshot arrives. If no election succeeds, that has happened. */
static void discount_replaced(const struct examination *e, const struct partition *p, struct roster *r)
{
    if (map_is_led(e->w, p) || monitor_ms_since(e->w, e->w->monitor->leaderless_ns) < FINDING_GRACE_MS) return;
    for (struct roster_member *m = r->at; m < r->at + r->count; m++)
        if (m->standing == STANDING_REPLACED) m->standing = STANDING_LOST;
}

/* With sloppy quorums one owner is enough only if other nodes can stand in for the rest. */
static bool lacks_stand_ins(const struct examination *e, const struct kv_keyspace *k, const struct roster *r)
{
    const struct nodes_entry *n;
    uint32_t owners = 0, in_reach = 0;
    if (k == NULL || k->mode != KV_MODE_AP || k->strict) return false;
    for (uint32_t i = 0; (n = nodes_at(e->w, i)) != NULL; i++) {
        bool is_owner = false;
        for (const struct roster_member *m = r->at; m < r->at + r->count; m++)
            is_owner |= m->node == n->id && m->role != DESCRIPTOR_LEARNER;
        struct kv_node_info info = {.state = n->state, .roles = n->roles, .zone = kv_str(n->zone)};
        owners += is_owner;
        in_reach += (is_owner || ap_may_stand_in(&info, k)) && findings_is_alive(e, n->id);
    }
    return in_reach < ap_quorum_among(k->read_quorum, owners, k) ||
           in_reach < ap_quorum_among(k->write_quorum, owners, k);
}

static bool are_all_linked(const struct node_status *s)
{
    for (uint32_t i = 0; i < s->links.count; i++)
        if (!s->links.at[i].is_up) return false;
    return true;
}

/* All nodes run, and still no replica has spoken of some partition. */
static bool is_silence_final(const struct examination *e)
{
    return monitor_ms_since(e->w, e->w->monitor->leaderless_ns) >= UNKNOWN_GRACE_MS && are_all_linked(e->status);
}

static bool has_no_copy(const struct worker *w, const struct descriptor *d)
{
    return keyspaces_is_ap(w, d->keyspace) && quorum_best_copy(w, d, 0) == AP_COPY_NONE;
}

static enum partition_health health_of(const struct examination *e, const struct partition *p, struct roster *r)
{
    const struct descriptor *d = map_newest_descriptor(p);
    const struct kv_keyspace *k = keyspaces_find(e->w, d->keyspace);
    if (k == NULL && p->id != KV_PARTITION_SYSTEM) return PARTITION_WHOLE; /* it is being dropped */
    *r = roster_of(e, d);
    if (verdict_copies(k) == 0) discount_replaced(e, p, r);
    struct verdict v = verdict_of(r, verdict_copies(k));
    if (!v.serves || lacks_stand_ins(e, k, r) || has_no_copy(e->w, d)) return PARTITION_LOST;
    if (verdict_copies(k) == 0 && map_is_silent(p) && is_silence_final(e)) return PARTITION_LOST;
    /* An AP partition serves without a leader, but cannot heal. */
    if (v.has_quorum && !map_is_led(e->w, p) && !(MUTANT(lost_owner_unnoticed) && verdict_copies(k) != 0))
        return PARTITION_LEADERLESS;
    for (const struct roster_member *m = r->at; m < r->at + r->count; m++)
        if (m->role != DESCRIPTOR_LEARNER && m->standing >= STANDING_REPLACED) return PARTITION_SHORT;
    bool awaits_nodes = k != NULL && (v.voters < k->replicas || v.voters < regrow_due(e->w, k));
    if (awaits_nodes || v.voters < coordinator_replicas(e->w, d->keyspace)) return PARTITION_SHORT;
    return is_misplaced(e->w, d, r) ? PARTITION_MISPLACED : PARTITION_WHOLE;
}

/* Leaders tell every node of their partitions, so one that stays unknown has none, or has no replica left. */
static const struct kv_keyspace *unknown_next(const struct worker *w, uint32_t *cursor)
{
    uint32_t count;
    uint64_t directory;
    const struct kv_keyspace *all = keyspaces_all(w, &count, &directory);
    while (keyspaces_are_known(w) && *cursor < count)
        if (!map_is_whole(w, &all[(*cursor)++])) return &all[*cursor - 1];
    return NULL;
}

static const struct partition *catalog_of(const struct worker *w) /* NULL: unknown */
{
    const struct partition *p = map_get(w, KV_PARTITION_SYSTEM);
    return p != NULL && map_descriptor(p) != NULL ? p : NULL;
}

static bool lacks_catalog(const struct worker *w)
{
    return keyspaces_are_known(w) && catalog_of(w) == NULL;
}

bool findings_any_leaderless(const struct examination *e)
{
    const struct partition *p;
    struct roster r;
    uint32_t cursor = 0;
    for (uint32_t i = 0; (p = map_at(e->w, i)) != NULL; i++)
        if (health_of(e, p, &r) >= PARTITION_LEADERLESS) return true;
    return lacks_catalog(e->w) || unknown_next(e->w, &cursor) != NULL;
}

bool findings_catalog_serves(const struct examination *e)
{
    const struct partition *p = catalog_of(e->w);
    struct roster r;
    return p != NULL && health_of(e, p, &r) != PARTITION_LOST;
}

const char *findings_partition_health(const struct examination *e, const struct partition *p)
{
    static const char *const names[] = {"whole", "misplaced", "short", "leaderless", "lost"};
    static_assert(sizeof names / sizeof *names == PARTITION_LOST + 1, "one for each");
    struct roster r;
    return names[health_of(e, p, &r)];
}

static enum partition_health health_of_check(enum finding_check check)
{
    if (check == FINDING_MAJORITY_LOST) return PARTITION_LOST;
    if (check == FINDING_LEADERLESS) return PARTITION_LEADERLESS;
    if (check == FINDING_MISPLACED) return PARTITION_MISPLACED;
    return check == FINDING_UNDER_REPLICATED ? PARTITION_SHORT : PARTITION_WHOLE;
}

void findings_partitions_json(const struct examination *e, enum finding_check check, struct kv_json *j)
{
    const struct partition *p;
    struct roster r;
    if (health_of_check(check) == PARTITION_WHOLE) return;
    kv_json_array(j, "partitions");
    for (uint32_t i = 0; (p = map_at(e->w, i)) != NULL; i++)
        if (health_of(e, p, &r) == health_of_check(check)) kv_json_u64(j, NULL, p->id);
    kv_json_array_end(j);
}

/* ---- partitions of one health ---- */

struct tally {
    uint32_t partitions, unknown; /* unknown: keyspaces of which this node lacks some */
    uint32_t keyspaces, last_keyspace;
    uint32_t last_restore;            /* The hidden keyspaces of one restore are named once. */
    uint32_t dead_node, rebuilt_node; /* one that has a voter of them; 0: none */
    bool lacks_place;                 /* one of them has no node to put another replica on */
    uint32_t awaited_node;            /* one of them has only nodes that take nothing now, such as this */
    bool needs_cluster;               /* one is of a keyspace that cannot be dropped */
    const struct kv_keyspace *gone;   /* one that no surviving replica can bring back */
    char names[FINDING_TEXT_BYTES];
    uint32_t copyless;                     /* AP partitions of which no owner has the rows */
    char copyless_ids[FINDING_TEXT_BYTES]; /* of the first ones */
    uint32_t cp_count;                     /* partitions of CP keyspaces */
    char cp_ids[FINDING_TEXT_BYTES];       /* likewise */
};

/* The map is in key order, so the partitions of a keyspace come together. */
static void tally_name(struct tally *t, const struct worker *w, uint32_t keyspace)
{
    const struct kv_keyspace *k = keyspaces_find(w, keyspace);
    struct kv_slice name = k != NULL ? k->name : kv_str("the catalog");
    t->needs_cluster = t->needs_cluster || k == NULL || kv_keyspace_is_default(k);
    uint32_t restore = hidden_name_restore(name);
    bool is_named = t->keyspaces > 0 && (t->last_keyspace == keyspace || (restore != 0 && t->last_restore == restore));
    if (is_named) return;
    const char *comma = t->keyspaces++ > 0 ? ", " : "";
    t->last_keyspace = keyspace;
    t->last_restore = restore;
    if (t->keyspaces <= KEYSPACES_NAMED && restore == RESTORE_OF_STANDBY)
        finding_append(t->names, "%skeys of the primary's restores", comma);
    else if (t->keyspaces <= KEYSPACES_NAMED && restore != 0)
        finding_append(t->names, "%skeys of restore %u", comma, restore);
    else if (t->keyspaces <= KEYSPACES_NAMED)
        finding_append(t->names, "%s%.*s", comma, (int)name.size, (const char *)name.data);
    else if (t->keyspaces == KEYSPACES_NAMED + 1) finding_append(t->names, " and more");
}

/* Of the nodes where another replica would mend it, one that takes nothing now. 0: there is none, or one that does. */
static uint32_t awaited_node(const struct worker *w, const struct descriptor *d, const struct roster *r,
                             enum partition_health health)
{
    const struct nodes_entry *n;
    uint32_t awaited = 0;
    bool needs_zone = health == PARTITION_MISPLACED && !has_stray(w, d, r);
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) {
        if (!coordinator_is_place(w, d, n) || (needs_zone && voters_in_zone(w, r, n) > 0)) continue;
        if (owners_takes_copy(w, n->id)) return 0;
        awaited = n->id;
    }
    return awaited;
}

static void tally_add(struct tally *t, const struct worker *w, const struct descriptor *d, const struct roster *r,
                      enum partition_health health)
{
    for (const struct roster_member *m = r->at; m < r->at + r->count; m++) {
        if (m->role == DESCRIPTOR_LEARNER || m->standing < STANDING_REPLACED) continue;
        uint32_t *node = owners_is_linked(w, m->node) ? &t->rebuilt_node : &t->dead_node;
        if (*node == 0) *node = m->node;
    }
    t->partitions++;
    if (has_no_copy(w, d) && t->copyless++ < PARTITIONS_NAMED) finding_append(t->copyless_ids, " %u", d->id);
    bool is_cp =
        d->id != KV_PARTITION_SYSTEM && !keyspaces_is_ap(w, d->keyspace) && !keyspaces_is_hidden(w, d->keyspace);
    if (is_cp && t->cp_count++ < PARTITIONS_NAMED) finding_append(t->cp_ids, " %u", d->id);
    t->lacks_place = t->lacks_place || (!descriptor_is_changing(d) && !coordinator_has_place(w, d));
    if (t->awaited_node == 0 && !descriptor_is_changing(d)) t->awaited_node = awaited_node(w, d, r, health);
    if (!keyspaces_is_ap(w, d->keyspace) || !verdict_of(r, 1).serves) t->gone = keyspaces_find(w, d->keyspace);
    tally_name(t, w, d->keyspace);
}

static struct finding finding_of_tally(enum finding_check check, const struct tally *t, const char *what)
{
    struct finding f = finding_of(check, NULL, 0);
    if (t->unknown > 0) finding_append(f.text, "some partitions have");
    else finding_append(f.text, "%u %s", t->partitions, t->partitions == 1 ? "partition has" : "partitions have");
    finding_append(f.text, " %s (%s)", what, t->names);
    return f;
}

/* Returns false if the partitions can come back without a loss of data. */
static bool offer_loss(const struct examination *e, const struct tally *t, struct finding *f)
{
    if (t->needs_cluster && t->cp_count > 0 && findings_catalog_serves(e)) {
        finding_offer_risky(f,
                            "Only if they are lost for good, follow \"A lost partition\" in the runbook: give the "
                            "partitions up, then restore them",
                            "kvctl partition give-up%s", t->cp_ids);
    } else if (t->needs_cluster || !findings_catalog_serves(e)) {
        finding_offer_risky(f,
                            "Only if they are lost for good, follow \"A lost majority\" in the runbook: stop the "
                            "survivors, start a new cluster, and run",
                            "kvctl backup rebuild DATA_DIR.. NEW_BACKUP_DIR");
    } else if (t->copyless > 0) {
        finding_offer_risky(f,
                            "If no such directory is left, restore the keyspace from a backup. Only if there is none, "
                            "give up the rows that are missing",
                            "kvctl partition give-up%s", t->copyless_ids);
    } else if (t->gone != nullptr && hidden_name_restore(t->gone->name) == RESTORE_OF_STANDBY) {
        finding_offer_risky(f, "Only if they are lost for good, give up the keys that a restore keeps, at the primary",
                            "kvctl backup forget ID");
    } else if (keyspace_is_hidden(t->gone)) {
        finding_offer_risky(f, "Only if they are lost for good, give up the keys that the restore keeps",
                            "kvctl backup forget %u", hidden_name_restore(t->gone->name));
    } else if (t->gone != NULL) {
        int size = (int)t->gone->name.size;
        const char *name = (const char *)t->gone->name.data;
        finding_offer_risky(f,
                            "Only if the data is lost for good, follow \"A lost keyspace\" in the runbook: save what "
                            "is readable, drop it, then restore it from a backup",
                            "kvctl keyspace drop %.*s --yes %.*s --force", size, name, size, name);
    }
    return f->risky_command[0] != '\0';
}

static void report_lost(const struct examination *e, const struct tally *t)
{
    const char *what =
        t->copyless == t->partitions + t->unknown ? "no intact owner" : "no majority of replicas in reach";
    struct finding f = finding_of_tally(FINDING_MAJORITY_LOST, t, what);
    if (!offer_loss(e, t, &f)) {
        if (t->dead_node != 0) findings_report_dead(e, &f, t->dead_node);
        else findings_report_wait(e, &f, t->rebuilt_node);
    } else if (t->needs_cluster || !findings_catalog_serves(e)) {
        finding_report(e, &f, "Reconnect the unreachable nodes, or start them on their machines",
                       "systemctl start kvd");
    } else if (t->copyless > 0) {
        finding_report(e, &f, "Start an owner on its former data directory", "systemctl start kvd");
    } else if (t->dead_node != 0) {
        finding_append(f.advice, "Other keyspaces are not affected. Reconnect node %u", t->dead_node);
        finding_report(e, &f, ", or start it on its machine", "systemctl start kvd");
    } else {
        finding_report(e, &f, "Other keyspaces are not affected. If a partition is quarantined, retry it. See which",
                       "kvctl status");
    }
}

static void report_placement(const struct examination *e, struct finding *f, const struct tally *t)
{
    if (t->lacks_place) {
        finding_report(e, f, "No node may take another replica. Uncordon one, or add one", "kvctl node add");
    } else if (t->awaited_node != 0 && !owners_is_linked(e->w, t->awaited_node)) {
        findings_report_dead(e, f, t->awaited_node);
    } else if (t->awaited_node != 0) {
        finding_append(f->advice, "They wait for node %u, which is full, stalled or stopping. ", t->awaited_node);
        finding_report(e, f, "Mend that, or add a node in its zone", "kvctl node add");
    } else if (!e->w->config->coordinator_enabled) {
        finding_report(e, f, "Nothing moves by itself. Set coordinator.enabled, and restart one node at a time",
                       "systemctl restart kvd");
    } else {
        finding_report(e, f, "The coordinator is moving replicas. If this lasts, see its jobs", "kvctl job list");
    }
}

static void report_short(const struct examination *e, const struct tally *t)
{
    struct finding f = finding_of_tally(FINDING_UNDER_REPLICATED, t, "too few replicas");
    if (t->dead_node != 0) findings_report_dead(e, &f, t->dead_node);
    else if (t->rebuilt_node != 0) findings_report_wait(e, &f, t->rebuilt_node);
    else report_placement(e, &f, t);
}

/* Returns a node whose machine holds several of the voters, and leaves the others without a majority. */
static const struct nodes_entry *crowded_node(const struct worker *w, const struct descriptor *d)
{
    const struct nodes_entry *voters[KV_REPLICAS_MAX];
    uint32_t count = 0;
    for (const struct descriptor_replica *r = d->replicas; r < d->replicas + d->replica_count; r++)
        if (descriptor_will_vote(r) && count < KV_REPLICAS_MAX && (voters[count] = nodes_find(w, r->node)) != nullptr)
            count++;
    for (uint32_t i = 0; i + 1 < count; i++) {
        uint32_t together = 1;
        for (uint32_t k = i + 1; k < count; k++) together += machine_is_shared(voters[i], voters[k]);
        if (together > 1 && 2 * together >= count) return voters[i];
    }
    return nullptr;
}

static void check_machines(const struct examination *e)
{
    const struct nodes_entry *first = nullptr;
    const struct partition *p;
    uint32_t count = 0;
    for (uint32_t i = 0; (p = map_at(e->w, i)) != nullptr; i++) {
        const struct nodes_entry *n = crowded_node(e->w, map_newest_descriptor(p));
        if (first == nullptr) first = n;
        count += n != nullptr && machine_is_shared(n, first);
    }
    if (first == nullptr) return;
    struct finding f = finding_of(FINDING_MACHINE_MAJORITY, nullptr, 0);
    finding_append(f.text, "if the machine %s fails, %u partition%s will have no majority", machine_of(first), count,
                   count == 1 ? "" : "s");
    finding_report(e, &f, "Unless replicas are still moving, run one of its nodes on another machine, or add one there",
                   "kvctl node list");
}

void findings_of_partitions(const struct examination *e)
{
    struct tally tallies[PARTITION_LOST + 1] = {0};
    const struct partition *p;
    const struct kv_keyspace *k;
    uint64_t leaderless_ms = monitor_ms_since(e->w, e->w->monitor->leaderless_ns);
    for (uint32_t i = 0; (p = map_at(e->w, i)) != NULL; i++) {
        struct roster r;
        enum partition_health health = health_of(e, p, &r);
        if (health != PARTITION_WHOLE) tally_add(&tallies[health], e->w, map_newest_descriptor(p), &r, health);
    }
    struct tally *t = &tallies[is_silence_final(e) ? PARTITION_LOST : PARTITION_LEADERLESS];
    if (lacks_catalog(e->w)) {
        tally_name(t, e->w, KV_KEYSPACE_SYSTEM);
        t->unknown++;
    }
    for (uint32_t cursor = 0; (k = unknown_next(e->w, &cursor)) != NULL; t->unknown++) {
        tally_name(t, e->w, k->id);
        t->gone = k;
    }

    if (tallies[PARTITION_LOST].keyspaces > 0) report_lost(e, &tallies[PARTITION_LOST]);
    if (tallies[PARTITION_LEADERLESS].keyspaces > 0 && leaderless_ms >= FINDING_GRACE_MS) {
        struct finding f = finding_of_tally(FINDING_LEADERLESS, &tallies[PARTITION_LEADERLESS], "no leader in reach");
        finding_report(e, &f, "Start their nodes, restore the links between them, and see who can vote",
                       "kvctl status");
    }
    check_machines(e);
    if (tallies[PARTITION_SHORT].keyspaces > 0) report_short(e, &tallies[PARTITION_SHORT]);
    if (tallies[PARTITION_MISPLACED].keyspaces > 0) {
        struct finding f =
            finding_of_tally(FINDING_MISPLACED, &tallies[PARTITION_MISPLACED], "replicas in the wrong zones");
        report_placement(e, &f, &tallies[PARTITION_MISPLACED]);
    }
}
