#ifndef SERVER_ADMIN_STATUS_H
#define SERVER_ADMIN_STATUS_H
#include "server/ap/quorum.h"
#include "server/cluster/verdict.h"
#include "server/protocol/admin/status_fields.h"
#include "server/protocol/admin/usage.h"
#include "server/protocol/gateway/host.h"
#include "server/replica/group/quarantine.h"
#include "server/replica/group/stall.h"

/* A node's status as data. status_fields.h lists the fields. KVSTATUS, INFO and /metrics are each written from it. */

#define STATUS_UNKNOWN                           UINT64_MAX /* of a size or a time */
#define STATUS_MEMBER(type, name, writer, value) type name;

struct status_replicas {
    uint32_t count;
    struct status_replica {
        uint32_t id, node;
        enum descriptor_role role;
        enum standing standing;
        bool is_active, awaits_rebuild;
        uint64_t match; /* only the leader knows that of others */
    } at[DESCRIPTOR_REPLICAS_MAX];
};

struct group_status {
    GROUP_STATUS_FIELDS(STATUS_MEMBER)
};

struct status_groups {
    struct group_status *at; /* by id */
    uint32_t count;
};

struct status_links { /* to the other nodes that are not removed */
    uint32_t count;
    struct status_link {
        uint32_t node;
        uint32_t via; /* the node that carries it; 0: none does */
        uint32_t sole_relay; /* it is not direct, and only this node can carry it; 0: none, or several */
        bool is_up;
    } at[KV_NODES_MAX];
};

struct status_raft { /* a summary of the groups */
    uint32_t led, quarantined;
    uint32_t under_replicated; /* led here, with a voter that is away, lost or being rebuilt */
    uint64_t apply_lag;        /* the most committed entries that a replica here has yet to apply */
    uint64_t follower_lag;     /* the most that a connected voter lacks, where this node leads */
};

struct replica_counts {
    uint32_t replicas, leads, led_by; /* led_by: those that know a leader */
};

struct key_census {
    struct key_count {
        uint64_t keys, expiring;
    } held[KV_DATABASE_MAX + 1], led; /* by database, on all replicas here; on those that lead a part of `default` */
    uint64_t expired;
};

struct node_status { /* owns nothing, and is valid until the worker goes on */
    NODE_STATUS_FIELDS(STATUS_MEMBER)
};

struct status_keyspaces {
    uint32_t count;
    struct status_keyspace {
        struct kv_slice name;
        uint64_t partitions, leaderless; /* of those that this node knows */
        uint64_t led_keys, led_bytes;
    } at[2 * KV_KEYSPACES_MAX], system; /* system: partition 0, whose keys are not counted */
};

/* ---- status_collect.c ---- */

/* The caller frees out->at. False: out of memory. */
bool status_groups_collect(const struct worker *w, struct status_groups *out);
/* `groups` is borrowed. If it is empty, so are `groups` and `raft` of the result. */
void status_collect(const struct worker *w, struct status_groups groups, struct node_status *s);
void status_keyspaces(const struct worker *w, struct status_groups groups, struct status_keyspaces *out);
struct roster status_roster(const struct group_status *g);

/* ---- the outputs ---- */

void status_json(const struct node_status *s, struct kv_buf *out);
struct access_caller;
void status_info(void *node, struct access_caller *caller, uint32_t keyspace, enum gate_port port, const char *section,
                 struct kv_buf *out);
void status_memory_stats(void *node, struct kv_buf *out);
void status_script_info(struct worker *w, uint32_t keyspace, const char *section, struct kv_buf *out);
/* The sections Stats and Commandstats of INFO count from now on. /metrics and KVSTATUS are not affected. */
void status_info_reset(void *node, struct traffic *t);
struct request;
void status_map(struct worker *w, const struct request *asker, struct kv_buf *out); /* kv_map_encode bytes */

/* Finishes the request with what `write` makes of the whole status (request_here.c). */
typedef void admin_status_writer(const struct request *r, const struct node_status *status, struct kv_buf *out);
void admin_status_answer(struct request *r, admin_status_writer *write);
#endif
