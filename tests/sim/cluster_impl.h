#ifndef SIM_CLUSTER_IMPL_H
#define SIM_CLUSTER_IMPL_H
#include "client/wire/join_token.h"
#include "server/cluster/join.h"
#include "server/replica/group/group.h"
#include "tests/sim/cluster.h"

/* What cluster.c (the nodes) and cluster_check.c (what must hold between them) share. */
enum { GROUPS_MAX = 256 };
struct node { /* what outlives a process */
    struct cluster *cluster;
    uint32_t id;
    struct sim_host *host;
    struct disk_sim *disk;
    struct checkpoint *checkpoint;
    struct worker *worker; /* NULL: down */
    uint64_t checkpoints_seen;
    bool was_damaged; /* a replica in its store, at any time */
    struct channel_identity identity;
    struct join_token token; /* It joins with this token, to which the pins are added. */
    struct config config;
    struct journal journal;
    struct keepalive *keepalive;
    struct join *join; /* it asks to join; cluster_reap() goes on when it is over */
    bool is_joined;    /* and it is: with join_err, how it ended */
    bool is_invited;   /* of those that come late: it has a token, and was started */
    bool is_welcome;   /* the token was given since, and it is to be started */
    bool is_to_go;     /* somebody was asked to remove it from the cluster */
    bool is_removed;   /* and it is, as a list of nodes says */
    bool is_told;      /* and it knows */
    bool is_new_machine; /* it has taken another's place, or is about to (cluster_replace()) */
    bool is_copied;      /* The node would find at its start that its files are copies. */
    bool was_restored; /* from an older copy (cluster_copy.h) */
    enum kv_err join_err;
    bool stop_wanted;
    uint64_t jobs_applied, jobs_life; /* of its replica of partition 0, when jobs were looked at */
    char why[256];
    uint64_t held_digest, held_since_ns; /* holder_check.c */
    struct held {                        /* by group, as last seen */
        raft_id replica;                 /* 0: none that is intact */
        uint32_t keyspace;
        bool is_deleted; /* in this step */
        struct kv_key from, to;
    } held[GROUPS_MAX];
    struct ap_holdings { /* ap_holder_check.c; in place of `replica`, the partition */
        uint64_t digest, since_ns;
        uint32_t count;
        struct held at[GROUPS_MAX];
    } ap_held;
};

enum {
    POINTS_PER_GROUP = 1 << 14,
    TERMS_PER_GROUP = 1 << 8,
    EPOCHS_PER_GROUP = 1 << 8,
    JOBS_SEEN = 1 << 12,
    KEYSPACES_KEPT = 1 << 6
}; /* by id; a run makes fewer */
/* What is known of a group for the whole run, whoever dies meanwhile. The arrays are rings: old
 * ones are overwritten. */
struct annals {
    struct point {
        uint64_t index, term;
        uint32_t node;
    } committed[POINTS_PER_GROUP]; /* by index: the term first seen committed there */
    struct reign {
        uint64_t term;
        uint32_t replica, node;
    } leaders[TERMS_PER_GROUP]; /* by term */
    uint64_t committed_max;
    uint64_t counted;         /* the highest index a leader counted as committed */
    struct descriptor frozen; /* as last seen frozen for a merge */
    uint32_t joint_epoch;     /* the last joint descriptor seen */
    struct epoch_seen {
        uint32_t conf_epoch;
        uint16_t voters; /* nodes, bits */
        bool is_joint;
    } epochs[EPOCHS_PER_GROUP];
    uint32_t conf_epoch; /* the newest descriptor seen, and an index not before its entry's */
    uint64_t conf_index;
    struct reach { /* of its range epochs, by epoch: which keys they mean */
        uint32_t range_epoch;
        uint64_t hash;
    } reaches[EPOCHS_PER_GROUP];
};

struct cluster {
    struct cluster_options o;
    struct node nodes[CLUSTER_NODES_MAX];
    struct node clones[CLUSTER_NODES_MAX];                             /* cluster_copy.h; no check looks into them */
    uint32_t roles[CLUSTER_NODES_MAX + 1], had[CLUSTER_NODES_MAX + 1]; /* by node, bits of enum kv_node_role: now; ever */
    struct channel_identity client;
    struct keys_allowed allowed;
    uint8_t allowed_keys[1][CHANNEL_KEY_BYTES];
    struct annals *annals[GROUPS_MAX];
    struct job_seen {
        uint64_t id, fence, applied;
        uint32_t state;
    } jobs[JOBS_SEEN];
    uint64_t checks;
    uint64_t catalog_applied, catalog_checked; /* indexes of partition 0 (holder_check.c) */
    struct ap_holdings ap_given_up;            /* at any time */
    uint64_t nodes_seen; /* version of the newest list of nodes that was looked at */
    uint32_t busy_node;  /* whose leader counted an entry last; 0: none yet */
    struct written {     /* into other keyspaces than the clients', and acknowledged */
        uint32_t keyspace;
        uint8_t keys; /* bit I: "a/0" .. "f/7", by their last digit */
    } written[KEYSPACES_KEPT];
};

struct annals *annals_of(struct cluster *c, uint32_t group); /* NULL: none is kept */
/* cluster.c: the life of one process and of its media. */
bool node_media_make(struct cluster *c, struct node *n, uint64_t seed); /* false: out of memory */
void node_media_end(struct node *n);
enum kv_err node_start(struct node *n);
void node_crash(struct node *n, enum sim_death how);
/* cluster_jobs.c */
bool jobs_check(struct cluster *c, struct node *n, char *why, size_t why_size);
void job_epochs_see(struct annals *a, const struct descriptor *d);
uint64_t cluster_job_open(struct cluster *c, uint32_t node, uint64_t drawn); /* one of those that its replica knows; 0: none */
bool cluster_jobs_over(const struct cluster *c, char *why, size_t why_size);
/* cluster.c: asks the node, as a client of its own would; the answer goes into the trace. */
void node_ask(struct node *n, enum kv_op op, uint32_t keyspace, const struct kv_slice *args, uint32_t count);
struct kv_job;
void job_ask(struct node *n, const struct kv_job *j); /* likewise, JOBOPEN */
/* cluster_nodes.c: all members have the same list of nodes, and it says which roles they have. */
bool cluster_nodes_agree(const struct cluster *c, char *why, size_t why_size);
/* Of cluster_replicas() as many as have a place: a node may be given a role while who drains it does not know of that yet. */
bool drains_can_end(const struct cluster *c); /* as many nodes may take replicas as each partition has */
void replacement_prepare(struct node *n);     /* before a new machine asks to join: whom it asks, and its token */
void removals_see(struct cluster *c);         /* by the lists of nodes, as they are now */
/* Those that were removed have no links and no replicas, and know it if they run. */
bool removed_are_apart(const struct cluster *c, char *why, size_t why_size);
/* cluster_owners.c */
bool ownership_check(struct cluster *c, char *why, size_t why_size);
bool reach_check(struct cluster *c, const struct descriptor *d, char *why, size_t why_size);
bool owners_tile(const struct cluster *c, char *why, size_t why_size); /* of a cluster at rest */
/* The descriptor of a group that most was done to, of all that are open anywhere; NULL: none is. */
const struct descriptor *descriptor_newest(const struct cluster *c, uint32_t group);
/* owner_check.c: rows outside every replica of the worker; elements without a head; false if any worker has either. */
uint64_t owner_count_strays(const struct worker *w);
uint64_t owner_count_orphans(const struct worker *w);
bool owner_check_rows(const struct cluster *c, char *why, size_t why_size);
/* ap_holder_check.c. `catalog`, unless NULL, has the newest replica of partition 0, which has changed. */
bool ap_holders_check(struct cluster *c, const struct worker *catalog, char *why, size_t why_size);
/* cluster_memory.c */
bool memory_check(const struct node *n, char *why, size_t why_size);
bool client_memory_check(const struct node *n, char *why, size_t why_size);
/* cluster_promises.c */
bool promises_check(struct cluster *c, const struct node *n, const struct group *g, char *why, size_t why_size);

static inline struct node *node_of(const struct cluster *c, uint32_t node)
{
    return (struct node *)(uintptr_t)&c->nodes[node - 1];
}
/* The node's replica of the group by that id; NULL: none is open. */
static inline struct group *replica_at(const struct cluster *c, uint32_t node, uint32_t group, raft_id replica)
{
    const struct worker *w = cluster_worker(c, node);
    struct group *g = w == NULL ? NULL : worker_group(w, group);
    return g != NULL && g->replica == replica ? g : NULL;
}
#endif
