#ifndef SERVER_ADMIN_STATUS_H
#define SERVER_ADMIN_STATUS_H
#include "server/admin/status_fields.h"
#include "server/admin/usage.h"
#include "server/cluster/seats.h"
#include "server/cluster/verdict.h"
#include "server/gateway/host.h"
#include "server/group/quarantine.h"
#include "server/group/stall.h"
#include "server/quorum/quorum.h"

/* A node's status as data. status_fields.h lists the fields.
 *
 *   each worker   status_groups_encode()   its replicas, as a part (gather.h)
 *   worker 0      status_groups_decode()   the parts of all workers
 *                 status_collect()         those, and all that concerns the whole node
 *
 * KVSTATUS, INFO and /metrics are each written from the result. */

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
        bool is_up;
    } at[KV_NODES_MAX];
};

struct status_raft { /* a summary of the groups */
    uint32_t led, quarantined;
    uint32_t under_replicated; /* led here, with a voter that is away, lost or being rebuilt */
    uint64_t apply_lag;        /* the most committed entries that a replica here has yet to apply */
    uint64_t follower_lag;     /* the most that a connected voter lacks, where this node leads */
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
    } at[KV_KEYSPACES_MAX + 1], system; /* system: partition 0, whose keys are not counted */
};

/* ---- status_collect.c ---- */

void status_groups_encode(const struct worker *w, struct kv_buf *out);
/* `parts` must come from status_groups_encode() of this process. The caller frees out->at. False: out of memory. */
bool status_groups_decode(struct kv_slice parts, struct status_groups *out);
/* Worker 0 only. `groups` is borrowed. If it is empty, so are `groups` and `raft` of the result. */
void status_collect(const struct worker *w, struct status_groups groups, struct node_status *s);
void status_keyspaces(const struct worker *w, struct status_groups groups, struct status_keyspaces *out);
struct roster status_roster(const struct group_status *g);
void worker_census(const struct worker *w, struct key_census *sum); /* adds this worker's keys */

/* ---- the outputs ---- */

void status_json(const struct node_status *s, struct kv_buf *out);
void status_info(void *node, bool on_cluster_face, const char *section, struct kv_buf *out);
/* The sections Stats and Commandstats of INFO count from now on. /metrics and KVSTATUS are not affected. */
void status_info_reset(void *node, struct traffic *t);
struct request;
void status_map(struct worker *w, const struct request *asker, struct kv_buf *out); /* kv_map_encode bytes */

/* For a gather_question that is answered from the status of all workers. */
typedef void admin_status_writer(const struct request *r, const struct node_status *status, struct kv_buf *out);
void admin_status_part(const struct request *r, struct kv_buf *out);
void admin_status_merge(const struct request *r, struct kv_slice parts, admin_status_writer *write, struct kv_buf *out);
#endif
