#include "server/protocol/admin/survey.h"

#include <stdio.h>
#include <stdlib.h>

#include "client/base/map.h"
#include "server/ap/needs.h"
#include "server/cluster/verdict.h"

struct survey_partition {
    uint32_t id, keyspace;
    uint32_t leader; /* its node; 0: none has answered */
    uint64_t term, conf_epoch;
    struct roster roster;
    bool awaits_rebuild[DESCRIPTOR_REPLICAS_MAX]; /* by member. Such a voter counts until its successor is added */
};

struct survey {
    struct survey_node {
        uint32_t id;
        bool is_impaired; /* its disk is full or does not answer */
        bool is_full;
        char refused_file[SURVEY_WHY_BYTES / 2]; /* The setting that names a file which it has refused, or empty. */
        struct survey_link {
            uint32_t to, relay;
        } relayed[KV_NODES_MAX]; /* its links that only one node can carry, as it says itself (peer_relays()) */
        uint32_t relayed_count;
    } answered[KV_NODES_MAX];
    uint32_t answered_count;
    struct kv_map partitions; /* id -> struct survey_partition, owned */
    struct kv_map replicas;   /* partition << 32 | node -> the standing that the node gives its own replica */
    struct kv_map joint;      /* likewise -> its conf_epoch, if that is a joint configuration */
    bool is_failed;           /* out of memory */
    bool is_partial;          /* a node has shown only the keyspaces of this user */
};

static uint64_t number_of(const json_t *object, const char *name)
{
    json_int_t value = json_integer_value(json_object_get(object, name));
    return value < 0 ? 0 : (uint64_t)value;
}

static bool text_is(const json_t *object, const char *name, const char *text)
{
    const char *value = json_string_value(json_object_get(object, name));
    return value != NULL && strcmp(value, text) == 0;
}

static enum descriptor_role role_of(const json_t *replica)
{
    if (text_is(replica, "role", "voter")) return DESCRIPTOR_VOTER;
    if (text_is(replica, "role", "incoming")) return DESCRIPTOR_VOTER_INCOMING;
    return text_is(replica, "role", "outgoing") ? DESCRIPTOR_VOTER_OUTGOING : DESCRIPTOR_LEARNER;
}

static enum standing standing_said(const json_t *replica) /* STANDING_COUNT: none that this release knows */
{
    enum standing s = STANDING_WHOLE;
    while (s < STANDING_COUNT && !text_is(replica, "standing", standing_text(s))) s++;
    return s;
}

static enum standing standing_at_leader(const json_t *replica)
{
    enum standing said = standing_said(replica);
    bool is_active = json_is_true(json_object_get(replica, "active"));
    return said == STANDING_LOST || (is_active && said != STANDING_COUNT) ? said : STANDING_AWAY;
}

/* ---- collecting ---- */

static struct roster roster_of(const json_t *group, bool leads)
{
    const json_t *replicas = json_object_get(group, "replicas");
    struct roster r = {0};
    for (; r.count < json_array_size(replicas) && r.count < DESCRIPTOR_REPLICAS_MAX; r.count++) {
        const json_t *replica = json_array_get(replicas, r.count);
        r.at[r.count] = (struct roster_member){.id = (uint32_t)number_of(replica, "id"),
                                               .node = (uint32_t)number_of(replica, "node"),
                                               .role = role_of(replica)};
    }
    for (uint32_t i = 0; i < r.count; i++) {
        const json_t *replica = json_array_get(replicas, i);
        if (leads) r.at[i].standing = standing_at_leader(replica);
        else if (standing_said(replica) == STANDING_LOST) r.at[i].standing = STANDING_LOST;
    }
    return r;
}

static void partition_add(struct survey *s, uint32_t node, const json_t *group)
{
    uint32_t id = (uint32_t)number_of(group, "id");
    uint64_t term = number_of(group, "term"), conf_epoch = number_of(group, "conf_epoch");
    bool leads = text_is(group, "role", "leader");
    struct survey_partition *p = kv_map_get(&s->partitions, id);
    if (p != NULL && (p->leader != 0 ? !leads || term <= p->term : !leads && conf_epoch <= p->conf_epoch)) return;
    if (p == NULL && ((p = malloc(sizeof *p)) == NULL || !kv_map_put(&s->partitions, id, p))) {
        free(p);
        s->is_failed = true;
        return;
    }
    *p = (struct survey_partition){.id = id,
                                   .keyspace = (uint32_t)number_of(group, "keyspace"),
                                   .leader = leads ? node : 0,
                                   .term = term,
                                   .conf_epoch = conf_epoch,
                                   .roster = roster_of(group, leads)};
    const json_t *replicas = json_object_get(group, "replicas");
    for (uint32_t i = 0; i < p->roster.count; i++)
        p->awaits_rebuild[i] = json_is_true(json_object_get(json_array_get(replicas, i), "awaits_rebuild"));
}

static enum standing standing_by_itself(const json_t *group)
{
    if (json_is_true(json_object_get(group, "behind"))) return STANDING_BEHIND;
    return json_object_get(group, "quarantine") != NULL ? STANDING_QUARANTINED : STANDING_WHOLE;
}

static bool is_joint(const json_t *group)
{
    const json_t *replicas = json_object_get(group, "replicas");
    for (size_t i = 0; i < json_array_size(replicas); i++) {
        enum descriptor_role role = role_of(json_array_get(replicas, i));
        if (role == DESCRIPTOR_VOTER_INCOMING || role == DESCRIPTOR_VOTER_OUTGOING) return true;
    }
    return false;
}

static void links_add(struct survey_node *n, const json_t *links)
{
    for (size_t i = 0; i < json_array_size(links) && n->relayed_count < KV_NODES_MAX; i++) {
        const json_t *link = json_array_get(links, i);
        struct survey_link l = {(uint32_t)number_of(link, "node"), (uint32_t)number_of(link, "sole_relay")};
        if (l.relay != 0) n->relayed[n->relayed_count++] = l;
    }
}

void survey_add(struct survey *s, const json_t *status)
{
    static const enum standing values[] = {
#define X(symbol, name) STANDING_##symbol,
        STANDINGS(X)
#undef X
    };
    if (s == NULL || status == NULL || s->answered_count == KV_NODES_MAX) return;
    uint32_t node = (uint32_t)number_of(status, "node");
    const json_t *groups = json_object_get(status, "groups");
    s->is_partial |= json_is_true(json_object_get(status, "partial"));
    bool is_stalled = json_object_get(status, "disk_stall") != NULL && !text_is(status, "disk_stall", "none");
    struct survey_node *n = &s->answered[s->answered_count++];
    bool is_full = json_is_true(json_object_get(status, "full"));
    *n = (struct survey_node){.id = node, .is_impaired = is_stalled || is_full, .is_full = is_full};
    const char *refused = json_string_value(json_object_get(status, "refused_file"));
    if (refused != nullptr) (void)snprintf(n->refused_file, sizeof n->refused_file, "%s", refused);
    links_add(n, json_object_get(status, "links"));
    for (size_t i = 0; i < json_array_size(groups); i++) {
        const json_t *group = json_array_get(groups, i);
        uint64_t key = number_of(group, "id") << 32 | node;
        const enum standing *own = &values[standing_by_itself(group)];
        s->is_failed |= !kv_map_put(&s->replicas, key, (void *)(uintptr_t)own);
        if (is_joint(group))
            s->is_failed |= !kv_map_put(&s->joint, key, (void *)(uintptr_t)number_of(group, "conf_epoch"));
        partition_add(s, node, group);
    }
}

static const struct survey_node *node_find(const struct survey *s, uint32_t node) /* NULL: it has not answered */
{
    for (uint32_t i = 0; i < s->answered_count; i++)
        if (s->answered[i].id == node) return &s->answered[i];
    return NULL;
}

struct survey *survey_create(void)
{
    return calloc(1, sizeof(struct survey));
}

void survey_destroy(struct survey *s)
{
    uint64_t id;
    void *p;
    if (s == NULL) return;
    for (uint32_t cursor = 0; kv_map_next(&s->partitions, &cursor, &id, &p);) free(p);
    kv_map_free(&s->partitions);
    kv_map_free(&s->replicas);
    kv_map_free(&s->joint);
    free(s);
}

/* ---- questions ---- */

/* With what the members' own nodes say. One that the asker does not reach may still be heard by the leader. */
static struct roster roster_heard(const struct survey *s, const struct survey_partition *p)
{
    struct roster r = p->roster;
    for (struct roster_member *m = r.at; m < r.at + r.count; m++) {
        const enum standing *own = kv_map_get(&s->replicas, (uint64_t)p->id << 32 | m->node);
        if (own != NULL) roster_lower(m, *own);
        else if (p->leader == 0) roster_lower(m, STANDING_AWAY);
        else roster_lower(m, node_find(s, m->node) != NULL ? STANDING_BEHIND : STANDING_UNCONFIRMED);
    }
    return r;
}

struct survey_counts survey_counts(const struct survey *s, uint32_t partition)
{
    const struct survey_partition *p = s == NULL ? NULL : kv_map_get(&s->partitions, partition);
    if (p == NULL || p->leader == 0) return (struct survey_counts){0};
    struct roster r = roster_heard(s, p);
    struct verdict v = verdict_of(&r, 0);
    struct survey_counts counts = {.whole = v.whole, .has_quorum = v.has_quorum};
    for (const struct roster_member *m = r.at; m < r.at + r.count; m++) {
        counts.voters += m->role != DESCRIPTOR_LEARNER;
        counts.active += m->role != DESCRIPTOR_LEARNER && m->standing < STANDING_AWAY;
    }
    return counts;
}

static const struct kv_keyspace *keyspace_find(const struct survey_catalog *catalog, uint32_t id)
{
    for (uint32_t i = 0; i < catalog->keyspace_count; i++)
        if (catalog->keyspaces[i].id == id) return &catalog->keyspaces[i];
    return nullptr;
}

static const struct kv_keyspace *ap_keyspace(const struct survey_catalog *catalog, uint32_t id) /* NULL: it is not AP */
{
    const struct kv_keyspace *k = keyspace_find(catalog, id);
    return k != nullptr && k->mode == KV_MODE_AP ? k : nullptr;
}

static uint32_t owner_count(const struct roster *r)
{
    uint32_t count = 0;
    for (const struct roster_member *m = r->at; m < r->at + r->count; m++)
        count += m->role == DESCRIPTOR_VOTER || m->role == DESCRIPTOR_VOTER_OUTGOING;
    return count;
}

/* As `copies` of cluster/verdict.h. A scan needs all that a read does. */
static uint32_t owners_needed(const struct roster *r, const struct kv_keyspace *k)
{
    if (k == NULL) return 0;
    uint32_t scan = ap_quorum_needed(k->read_quorum, owner_count(r), k, ap_quorum_is_strict(k, true));
    uint32_t write = ap_quorum_is_strict(k, false) ? ap_quorum_needed(k->write_quorum, owner_count(r), k, true) : 1;
    return scan > write ? scan : write;
}

/* Members and stand-ins that take a write, other than `without`. */
static uint32_t writers_left(const struct survey *s, const struct roster *r, const struct kv_keyspace *k,
                             const struct survey_catalog *catalog, uint32_t without)
{
    uint32_t count = 0;
    for (const struct kv_node_info *n = catalog->nodes; n < catalog->nodes + catalog->node_count; n++) {
        const struct survey_node *answered = node_find(s, n->id);
        bool takes = answered != NULL && !answered->is_impaired && ap_may_stand_in(n, k);
        for (const struct roster_member *m = r->at; m < r->at + r->count; m++)
            takes = takes || (m->node == n->id && m->standing == STANDING_WHOLE);
        count += takes && n->id != without;
    }
    return count;
}

/* Returns whether the partition is about to go, or to get enough replicas to spare one. Partition 0, and a keyspace
 * that declares no number, follow the nodes' cluster.replicas. A status lacks that setting, so its default counts. */
static bool is_in_transition(const struct survey_partition *p, const struct survey_catalog *catalog)
{
    const struct kv_keyspace *k = keyspace_find(catalog, p->keyspace);
    bool is_system = p->keyspace == KV_KEYSPACE_SYSTEM;
    if (k == nullptr && !is_system) return true;
    uint32_t wanted = k == nullptr || k->replicas == 0 ? KV_REPLICAS_DEFAULT : k->replicas, eligible = 0;
    if (k != nullptr && k->target.replicas > wanted) wanted = k->target.replicas;
    for (const struct kv_node_info *n = catalog->nodes; n < catalog->nodes + catalog->node_count; n++)
        eligible += n->state != KV_NODE_REMOVED && (k == nullptr || kv_zone_is_allowed(k, n->zone)) &&
                    kv_node_has(n->roles, is_system ? KV_NODE_COORDINATOR : KV_NODE_STORAGE);
    if (wanted > eligible) wanted = eligible;
    return wanted > owner_count(&p->roster) && (wanted >= 3 || ap_keyspace(catalog, p->keyspace) != nullptr);
}

static void member_explain(const struct survey *s, const struct survey_partition *p, const struct roster_member *m,
                           char why[SURVEY_WHY_BYTES])
{
    const struct survey_node *n = node_find(s, m->node);
    const char *state = standing_text(m->standing);
    if (m->role == DESCRIPTOR_LEARNER) state = "a copy that does not vote yet";
    else if (m->standing == STANDING_WHOLE)
        state = m->role == DESCRIPTOR_VOTER ? "waiting to be rebuilt" : "changing its role";
    else if (m->standing == STANDING_BEHIND && n != nullptr && n->is_impaired)
        state = n->is_full ? "on a full disk" : "on a disk that does not answer";
    (void)snprintf(why, SURVEY_WHY_BYTES, "the replica of partition %u on node %u is %s", p->id, m->node, state);
}

/* An AP partition serves without a leader, and may need a node that holds no replica of it as a stand-in. */
static bool needs_node(const struct survey *s, const struct survey_partition *p, const struct survey_catalog *catalog,
                       uint32_t node, struct survey_answer *answer)
{
    char *why = answer->why;
    const struct kv_keyspace *k = ap_keyspace(catalog, p->keyspace);
    struct roster r = roster_heard(s, p);
    const struct roster_member *weak = NULL;
    bool votes = false;
    for (struct roster_member *m = r.at; m < r.at + r.count; m++) {
        const struct survey_node *n = node_find(s, m->node);
        if (m->role == DESCRIPTOR_LEARNER) continue;
        if (n != NULL && n->is_impaired) roster_lower(m, STANDING_BEHIND);
        votes = votes || m->node == node;
        if (m->node != node && m->standing != STANDING_WHOLE) weak = m;
    }
    bool may_stop = verdict_may_stop(&r, owners_needed(&r, k), node);
    if (may_stop && k != NULL) {
        uint32_t needed = ap_quorum_needed(k->write_quorum, owner_count(&r), k, ap_quorum_is_strict(k, false));
        uint32_t left = writers_left(s, &r, k, catalog, node);
        if (left >= needed || left == writers_left(s, &r, k, catalog, 0)) return false;
        (void)snprintf(why, SURVEY_WHY_BYTES, "a write to partition %u needs %u nodes, and %u would be left", p->id,
                       needed, left);
        answer->is_lasting = weak == NULL && !is_in_transition(p, catalog);
        return true;
    }
    if (!votes || (may_stop && p->leader != 0)) return false;
    answer->is_lasting = !may_stop && weak == NULL && !is_in_transition(p, catalog);
    if (may_stop) (void)snprintf(why, SURVEY_WHY_BYTES, "partition %u has no leader", p->id);
    else if (weak != NULL) member_explain(s, p, weak, why);
    else if (k != NULL && owners_needed(&r, k) >= owner_count(&r))
        (void)snprintf(why, SURVEY_WHY_BYTES, "the quorums of keyspace %.*s need every owner of partition %u",
                       (int)k->name.size, (const char *)k->name.data, p->id);
    else (void)snprintf(why, SURVEY_WHY_BYTES, "partition %u has too few replicas to do without one", p->id);
    return true;
}

static bool is_only_relay(const struct survey *s, uint32_t node, char why[SURVEY_WHY_BYTES])
{
    for (const struct survey_node *from = s->answered; from < s->answered + s->answered_count; from++)
        for (uint32_t i = 0; i < from->relayed_count; i++) {
            if (from->relayed[i].relay != node) continue;
            (void)snprintf(why, SURVEY_WHY_BYTES,
                           "the link from node %u to node %u is broken, and no other node can carry its traffic",
                           from->id, from->relayed[i].to);
            return true;
        }
    return false;
}

struct survey_answer survey_may_leave(const struct survey *s, uint32_t node, const struct survey_catalog *catalog)
{
    struct survey_answer a = {0};
    uint64_t id, lowest = UINT64_MAX;
    void *v;
    if (s == NULL || s->is_failed) return (struct survey_answer){.why = "out of memory"};
    if (s->is_partial) return (struct survey_answer){.why = "only a user with the right read on '*' can tell"};
    if (node_find(s, node) == NULL)
        return (struct survey_answer){.why = "it does not answer, so what it holds is unknown"};
    for (uint32_t cursor = 0; kv_map_next(&s->partitions, &cursor, &id, &v);) {
        const struct survey_partition *p = v;
        if (id < lowest && needs_node(s, p, catalog, node, &a)) lowest = id;
    }
    a.is_yes = lowest == UINT64_MAX && !is_only_relay(s, node, a.why);
    return a;
}

struct survey_answer survey_may_stop(const struct survey *s, uint32_t node, const struct survey_catalog *catalog)
{
    const struct survey_node *n = s == nullptr ? nullptr : node_find(s, node);
    if (n == nullptr || n->refused_file[0] == '\0') return survey_may_leave(s, node, catalog);
    struct survey_answer a = {};
    (void)snprintf(a.why, sizeof a.why, "it has refused the new contents of %s, so its next start could fail",
                   n->refused_file);
    return a;
}

static bool lacks_node(const struct survey *s, const struct survey_partition *p, uint32_t node,
                       char why[SURVEY_WHY_BYTES])
{
    struct roster r = roster_heard(s, p);
    /* Until it hears that a joint configuration has ended, it may need the vote of a member that is gone. */
    uint64_t joint_epoch = (uintptr_t)kv_map_get(&s->joint, (uint64_t)p->id << 32 | node);
    for (struct roster_member *m = r.at; m < r.at + r.count; m++) {
        if (joint_epoch != 0 && joint_epoch < p->conf_epoch) roster_lower(m, STANDING_BEHIND);
        bool is_whole = m->standing == STANDING_WHOLE && m->role == DESCRIPTOR_VOTER;
        if (m->node != node || (is_whole && !p->awaits_rebuild[m - r.at])) continue;
        member_explain(s, p, m, why);
        return true;
    }
    return false;
}

struct survey_answer survey_is_whole(const struct survey *s, uint32_t node)
{
    struct survey_answer a = {0};
    uint64_t id, lowest = UINT64_MAX;
    void *p;
    if (s == NULL || s->is_failed) return (struct survey_answer){.why = "out of memory"};
    for (uint32_t cursor = 0; kv_map_next(&s->partitions, &cursor, &id, &p);)
        if (id < lowest && lacks_node(s, p, node, a.why)) lowest = id;
    a.is_yes = lowest == UINT64_MAX;
    return a;
}

/* The oldest one on that node; NULL: none. */
static const struct roster_member *voter_on(const struct roster *r, uint32_t node)
{
    const struct roster_member *oldest = NULL;
    for (const struct roster_member *m = r->at; m < r->at + r->count; m++)
        if (m->node == node && m->role != DESCRIPTOR_LEARNER && (oldest == NULL || m->id < oldest->id)) oldest = m;
    return oldest;
}

static bool is_replaced(const struct survey *now, const struct survey_partition *before, uint32_t node)
{
    const struct survey_partition *p = kv_map_get(&now->partitions, before->id);
    const struct roster_member *was = voter_on(&before->roster, node);
    if (was == NULL) return false;
    if (p == NULL) return node_find(now, node) != NULL; /* merged away, or dropped */
    if (p->conf_epoch < before->conf_epoch) return false;
    for (uint32_t i = 0; i < p->roster.count; i++)
        if (p->roster.at[i].id == was->id) return roster_has_successor_beside(&p->roster, i);
    return true;
}

uint32_t survey_count_voters(const struct survey *s, uint32_t node)
{
    uint32_t count = 0;
    uint64_t id;
    void *p;
    if (s == NULL || s->is_failed) return 0;
    for (uint32_t cursor = 0; kv_map_next(&s->partitions, &cursor, &id, &p);)
        count += voter_on(&((const struct survey_partition *)p)->roster, node) != NULL;
    return count;
}

uint32_t survey_count_replaced(const struct survey *before, const struct survey *now, uint32_t node)
{
    uint32_t count = 0;
    uint64_t id;
    void *p;
    if (before == NULL || now == NULL || before->is_failed || now->is_failed) return 0;
    for (uint32_t cursor = 0; kv_map_next(&before->partitions, &cursor, &id, &p);) count += is_replaced(now, p, node);
    return count;
}
