#ifndef SERVER_NODE_H
#define SERVER_NODE_H
/* What the files of server/ share about the worker. Private to server/. */
#include "client/base/map.h"
#include "client/base/mutant.h"
#include "client/base/slab.h"
#include "client/base/version.h"
#include "client/wire/message.h"
#include "server/core/budget.h"
#include "server/core/clock.h"
#include "server/core/options.h"
#include "storage/format/command.h"

struct group;
struct partition;
struct request;
struct worker_job;

enum { NODE_TICK_MS = 10,
       NODE_FORWARD_HOPS_MAX = 1 };

struct group_line { /* each is in it once at most, and there is room for all of the worker */
    struct group **at;
    uint32_t next, count, room; /* next: what is before has been taken */
};

struct worker {
    struct worker_options o;
    const struct config *config;
    struct env *env;
    struct journal *journal;
    struct store *store;
    uint32_t node_id;
    uint32_t feature_level; /* feature.h */
    uint32_t feature_floor, feature_raising; /* cluster/upgrade.h; the floor that the store was last raised for */
    uint32_t outdated_level; /* cluster/upgrade.h: of a cluster that this empty node stays out of; 0: none was met */
    uint8_t cluster_id[16];
    uint64_t started_ns;
    uint64_t idle_ns;       /* ever spent between the end of a turn and the next event */
    uint64_t idle_since_ns; /* 0: it is at work */
    uint64_t listened_ns;   /* a clock that ticks advance, and that stands still while the loop is stalled */
    uint64_t tick_ns;       /* the last tick; 0: none yet */
    uint64_t checkpoint_ms; /* wall time at which its store last ended a checkpoint, or else at which it started */
    struct clock clock; /* how far env's wall clock is to be believed (R14) */

    uint64_t archive_clock;    /* archive/clock.h */
    uint64_t archive_check_ns; /* archive/: when the backlog is measured next */

    struct kv_map groups;                            /* partition id -> struct group */
    bool awaits_bootstrap; /* whether it will found the cluster is not decided yet (cluster/bootstrap.h) */
    struct group_line dirty;              /* with something to pump this turn */
    struct group_line settling;           /* pumped, and not settled yet */
    struct group_line active;             /* those that ticks look at, in no order (rest.c) */
    bool is_beat;                         /* this tick is one */
    struct env_task turn;                 /* the end of this turn */
    uint64_t event_now_ns, event_wall_ms; /* 0: not looked at yet */
    bool in_turn;
    bool is_alone;       /* nodes_are_one() when the turn began, for what is fetched ahead (group_prefetch()) */

    uint64_t snapshot_free_ns;          /* the bandwidth cap allows the next chunk from here on */
    uint64_t turns, read_turn;        /* turn counter, and the last turn that served a read (R5) */
    uint64_t reads_sent;              /* at a level that any replica serves, sent to another node for want of one here */

    struct worker_job *jobs;
    bool stopping, poisoned;
    const struct membership *members; /* members.h */
    uint64_t members_serial;
    struct budget budget; /* limit.client_memory */

    /* The state of each folder, from the bottom up. */
    struct peers *peers;         /* net/ */
    struct nodes *nodes;         /* cluster/ */
    struct lineage *lineage;     /* cluster/ */
    struct keyspaces *keyspaces; /* cluster/ */
    struct shard_map *map;       /* cluster/ */
    struct ownership *ownership; /* cluster/ */
    struct routing *routing;     /* request/ */
    struct access_state *access; /* access/ */
    struct group_state *replicas; /* group/ */
    struct snapshot_state *snapshots; /* snapshot/ */
    struct reshape_state *reshape;    /* reshape/ */
    struct expiry_state *expiry;      /* expiry/ */
    struct quotas *quotas;            /* eviction/ */
    struct wakeups *wakeups;          /* feed/ */
    struct feed_state *feed;      /* feed/ */
    struct pubsub *pubsub;        /* pubsub/ */
    struct changes *changes;      /* pubsub/ */
    uint32_t changes_wanted;      /* pubsub/changes.h: asked for every entry and command */
    struct blocking *blocking;    /* gateway/ */
    struct ap *ap;                /* ap/ */
    struct txn_state *txn;        /* txn/ */
    struct control *control;     /* control/ */
    struct host *host;           /* gateway/ */
    struct auth *auth;           /* gateway/ */
    struct sentinel *sentinel;   /* gateway/ */
    struct monitor *monitor;     /* admin/ */
    struct http_server *http;    /* http/; NULL: off */
    struct backup *backup;       /* backup/: the one under way; NULL: none */
    struct swap *swap;           /* The restores' swap (backup/restore/) is NULL until this node coordinates. */
    struct loop *loop;           /* node/ */

    /* Calls upward (node/wiring.c). */
    const struct link_events *link_events;
    const struct partition_observer *observer;
    const struct op_handler *handlers;
    const struct routers *routers;
    const struct host_events *host_events;
    const struct group_hooks *hooks; /* node/group_wiring.c, as the next */
    const struct group_op *group_ops;
};

/* What the store will answer later: a node that is dropped before frees what stayed unanswered. */
struct worker_job {
    struct worker_job *next, **link;
    void (*discard)(struct worker_job *j); /* frees it */
};
void worker_job_begin(struct worker *w, struct worker_job *j);
void worker_job_end(struct worker_job *j);

bool turn_reserve(struct worker *w, uint32_t groups); /* that there are; false: no memory */
void turn_forget(struct worker *w, const struct group *g);
void group_line_put(struct group_line *l, struct group *g);
void worker_turn(struct worker *w); /* asks for an end of this turn */
/* The clocks as first read since the bytes now at hand came, so that a pipeline asks once: for
 * deadlines and stamps, never for leases. Whoever takes new input forgets them first; a stamp from
 * before a request came would shorten its TTL. */
uint64_t worker_event_now_ns(struct worker *w);
uint64_t worker_event_wall_ms(struct worker *w);
static inline void worker_clock_forget(struct worker *w)
{
    w->event_now_ns = 0;
}
static inline void worker_end_idle(struct worker *w, uint64_t now_ns)
{
    if (w->idle_since_ns != 0) w->idle_ns += now_ns - w->idle_since_ns;
    w->idle_since_ns = 0;
}
struct group *worker_group(const struct worker *w, uint32_t partition);
uint64_t worker_random(struct worker *w);

void worker_open_failed(struct worker *w, uint32_t partition, enum kv_err err);

/* The store has failed: no vote, no ack and no lease from here on, and the node stops (R15). */
void worker_poison(struct worker *w, enum kv_err err);
#endif
