#include <inttypes.h>

#include "client/base/json.h"
#include "client/wire/eviction.h"
#include "server/ap/census.h"
#include "server/keys/eviction/quota.h"
#include "server/protocol/admin/status.h"
#include "server/protocol/gateway/traffic.h"
#include "server/replica/group/load/meter.h"

/* The answer to KVSTATUS: the writers that status_fields.h names. */
#define HIDDEN(j, name, value)               (void)0
#define FIELD_PUT(type, name, writer, value) writer(j, #name, s->name);

static void put_if_known(struct kv_json *j, const char *name, uint64_t value)
{
    if (value <= INT64_MAX) kv_json_u64(j, name, value);
}

static void put_if_given(struct kv_json *j, const char *name, const char *text)
{
    if (text != nullptr) kv_json_str(j, name, text);
}

static void put_or_null(struct kv_json *j, const char *name, uint64_t value)
{
    if (value == STATUS_UNKNOWN) kv_json_null(j, name);
    else kv_json_u64(j, name, value);
}

static void put_rate(struct kv_json *j, const char *name, double per_second)
{
    kv_json_double(j, name, per_second, 1);
}

static void put_seconds(struct kv_json *j, const char *name, double seconds)
{
    kv_json_double(j, name, seconds, 3);
}

/* ---- a group ---- */

static void put_raft_role(struct kv_json *j, const char *name, enum raft_role role)
{
    kv_json_str(j, name, raft_role_text(role));
}

static void put_quarantine(struct kv_json *j, const char *name, struct quarantine_status q)
{
    if (q.index == 0) return;
    kv_json_object(j, name);
    kv_json_u64(j, "index", q.index);
    kv_json_str(j, "operation", q.operation);
    kv_json_u64(j, "deaths", q.deaths);
    kv_json_str(j, "cause", q.cause);
    kv_json_str(j, "void", q.voiding);
    kv_json_object_end(j);
}

static const char *role_text(enum descriptor_role role)
{
    switch (role) {
    case DESCRIPTOR_VOTER: return "voter";
    case DESCRIPTOR_LEARNER: return "learner";
    case DESCRIPTOR_VOTER_INCOMING: return "incoming";
    case DESCRIPTOR_VOTER_OUTGOING: return "outgoing";
    }
    return "unknown";
}

static void put_replicas(struct kv_json *j, const char *name, struct status_replicas replicas)
{
    kv_json_array(j, name);
    for (const struct status_replica *r = replicas.at; r < replicas.at + replicas.count; r++) {
        kv_json_object(j, NULL);
        kv_json_u64(j, "id", r->id);
        kv_json_u64(j, "node", r->node);
        kv_json_str(j, "role", role_text(r->role));
        kv_json_u64(j, "match", r->match);
        kv_json_bool(j, "active", r->is_active);
        kv_json_str(j, "standing", standing_text(r->standing));
        if (r->awaits_rebuild) kv_json_bool(j, "awaits_rebuild", true);
        kv_json_object_end(j);
    }
    kv_json_array_end(j);
}

static void put_groups(struct kv_json *j, const char *name, struct status_groups groups)
{
    kv_json_array(j, name);
    for (uint32_t i = 0; i < groups.count; i++) {
        const struct group_status *s = &groups.at[i];
        kv_json_object(j, NULL);
        GROUP_STATUS_FIELDS(FIELD_PUT)
        kv_json_object_end(j);
    }
    kv_json_array_end(j);
}

/* ---- the node ---- */

static void put_roles(struct kv_json *j, const char *name, uint32_t roles)
{
    char text[KV_NODE_ROLES_TEXT_BYTES];
    kv_node_roles_text(roles, text);
    kv_json_str(j, name, text);
}

static void put_store_id(struct kv_json *j, const char *name, uint64_t id)
{
    kv_json_format(j, name, "%016" PRIx64, id);
}

static void put_stall(struct kv_json *j, const char *name, enum stall stall)
{
    kv_json_str(j, name, stall_text(stall));
}

static void put_budgets(struct kv_json *j, const char *name, const struct worker *w)
{
    struct quota_status q;
    uint32_t cursor = 0;
    if (w == NULL || !quota_status_next(w, &cursor, &q)) return;
    kv_json_array(j, name);
    do {
        kv_json_object(j, NULL);
        kv_json_u64(j, "keyspace", q.keyspace);
        kv_json_str(j, "eviction", kv_eviction_text(q.policy));
        kv_json_u64(j, "max_bytes", q.max_bytes);
        kv_json_u64(j, "used_bytes", q.used_bytes);
        kv_json_u64(j, "hits", q.hits);
        kv_json_u64(j, "misses", q.misses);
        kv_json_u64(j, "evicted_keys", q.evicted_keys);
        kv_json_object_end(j);
    } while (quota_status_next(w, &cursor, &q));
    kv_json_array_end(j);
}

static void put_ap(struct kv_json *j, const char *name, struct quorum_status ap)
{
    const struct quorum_stats *s = &ap.stats;
    if (!ap.has_partitions) return;
    kv_json_object(j, name);
    kv_json_u64(j, "hints", s->hints);
    kv_json_u64(j, "hint_bytes", s->hint_bytes);
    kv_json_u64(j, "handed_off", s->handed_off);
    kv_json_u64(j, "repaired", s->repaired);
    kv_json_u64(j, "read_repairs", s->read_repairs);
    kv_json_u64(j, "purged", s->purged);
    kv_json_u64(j, "pending", ap.pending);
    kv_json_u64(j, "last_repair_ms", s->last_repair_ms);
    kv_json_u64(j, "reads", s->reads);
    kv_json_u64(j, "writes", s->writes);
    kv_json_u64(j, "failures", s->failures);
    kv_json_u64(j, "compared", s->compared);
    kv_json_u64(j, "owned", ap.owned);
    kv_json_bool(j, "counting_hints", s->is_counting);
    if (s->purge_hold != NULL) {
        kv_json_object(j, "purge_held");
        kv_json_str(j, "reason", s->purge_hold);
        kv_json_u64(j, "node", s->purge_hold_node);
        kv_json_u64(j, "for_ms", s->purge_held_ms);
        kv_json_object_end(j);
    }
    kv_json_object_end(j);
}

static void put_ap_partitions(struct kv_json *j, const char *name, const struct worker *w)
{
    struct ap_census_result counted;
    kv_json_array(j, name);
    for (uint32_t cursor = 0; w != NULL && ap_census_next(w, &cursor, &counted);) {
        kv_json_object(j, NULL);
        kv_json_u64(j, "id", counted.partition);
        kv_json_u64(j, "keyspace", counted.keyspace);
        kv_json_u64(j, "keys", counted.keys);
        kv_json_u64(j, "bytes", counted.bytes);
        kv_json_object_end(j);
    }
    kv_json_array_end(j);
}

static void put_coordinated(struct kv_json *j, const char *name, const struct worker *w)
{
    uint32_t cursor = 0;
    kv_json_array(j, name);
    for (const struct meter *m; w != NULL && (m = meter_next(w, &cursor)) != NULL;) {
        kv_json_object(j, NULL);
        kv_json_u64(j, "id", m->partition.id);
        kv_json_u64(j, "keyspace", m->partition.keyspace);
        put_rate(j, "reads", m->reads / meter_seconds(w, m));
        put_rate(j, "writes", m->writes / meter_seconds(w, m));
        kv_json_object_end(j);
    }
    kv_json_array_end(j);
}

static void put_links(struct kv_json *j, const char *name, struct status_links links)
{
    kv_json_array(j, name);
    for (uint32_t i = 0; i < links.count; i++) {
        kv_json_object(j, NULL);
        kv_json_u64(j, "node", links.at[i].node);
        kv_json_bool(j, "up", links.at[i].is_up);
        if (links.at[i].via != 0) kv_json_u64(j, "via", links.at[i].via);
        if (links.at[i].sole_relay != 0) kv_json_u64(j, "sole_relay", links.at[i].sole_relay);
        kv_json_object_end(j);
    }
    kv_json_array_end(j);
}

/* The histogram of all protocols together. */
static void put_latency(struct kv_json *j, const char *name, const struct traffic *t, enum traffic_kind kind)
{
    kv_json_array(j, name);
    for (int i = 0; i <= TRAFFIC_BOUNDS; i++) {
        uint64_t count = 0;
        for (int protocol = 0; protocol < TRAFFIC_PROTOCOLS; protocol++) count += t->latency[protocol][kind].counts[i];
        kv_json_u64(j, NULL, count);
    }
    kv_json_array_end(j);
}

static void put_traffic(struct kv_json *j, const char *name, const struct traffic *t)
{
    kv_json_object(j, name);
    kv_json_u64(j, "failures", t->failures);
    kv_json_array(j, "bounds_us");
    for (int i = 0; i < TRAFFIC_BOUNDS; i++) kv_json_u64(j, NULL, traffic_bounds_ns[i] / 1000);
    kv_json_array_end(j);
    put_latency(j, "reads", t, TRAFFIC_READ);
    put_latency(j, "writes", t, TRAFFIC_WRITE);
    kv_json_object_end(j);
}

static void put_served(struct kv_json *j, const char *name, struct node_served served)
{
    kv_json_object(j, name);
    kv_json_u64(j, "reads", served.reads);
    kv_json_u64(j, "writes", served.writes);
    kv_json_object_end(j);
}

static void put_reads(struct kv_json *j, const char *name, struct node_reads reads)
{
    kv_json_object(j, name);
    kv_json_u64(j, "linearizable", reads.of[KV_LEVEL_LINEARIZABLE]);
    kv_json_u64(j, "lease", reads.of[KV_LEVEL_LEASE]);
    kv_json_u64(j, "bounded", reads.of[KV_LEVEL_BOUNDED]);
    kv_json_u64(j, "any", reads.of[KV_LEVEL_ANY]);
    kv_json_u64(j, "rounds", reads.rounds);
    kv_json_u64(j, "sent", reads.sent);
    kv_json_object_end(j);
}

void status_json(const struct node_status *s, struct kv_buf *out)
{
    struct kv_json writer = kv_json_writer(out), *j = &writer;
    kv_json_object(j, NULL);
    NODE_STATUS_FIELDS(FIELD_PUT)
    kv_json_object_end(j);
    (void)KV_EXPECT(out, j->depth == 0);
}
