#ifndef SERVER_GROUP_H
#define SERVER_GROUP_H
#include "raft/raft.h"
#include "server/cluster/life.h"
#include "server/cluster/map.h"
#include "server/core/archive_hold.h"
#include "server/replica/group/catch_up.h"
#include "server/replica/group/hooks.h"
#include "server/replica/group/state.h"

/* One replica of one partition: joins the raft core, the store and the links. It alone
 * calls the core. Invariants:
 * (1) Entries reach the log in the order of the core's readies.
 * (2) `applied` never passes what the core reported as committed.
 * (3) A proposal waits in `waiting`, ordered by index, until its index is applied. */
struct group_read; /* a linearizable read under way */

struct group_staged {          /* entries on their way into the log */
    struct group_staged *next; /* a spare one */
    struct log_entry *entries;
    uint32_t count, capacity;
    uint64_t first;
    struct kv_buf bytes;
    size_t used;         /* of the bytes, by entries */
    const uint8_t *base; /* where the bytes began when the entries were last told where theirs are */
};

struct group_report {            /* a member has told its leader that it is quarantined (quarantine.h) */
    uint8_t beats : 7;           /* until that is forgotten */
    uint8_t is_checkpointed : 1; /* a snapshot of the leader would cover the entry */
};

/* A node has thousands of these, and each write meets another one: what it looks at are the four lines of memory from `w` on, and the one
 * before. With other members those of the replicas and of who spoke last as well (group_prefetch()). */
struct group {
    struct request *reads_tail;
    uint64_t hash;         /* of every applied entry, in order; only if the worker keeps_history, */
    uint64_t applied_term; /* as this is */
    struct kv_arena rule_memory;
    struct raft_conf conf;

    uint64_t checkpointed;
    uint64_t described;             /* index of the entry that last changed its members; 0: one that was in a checkpoint when it was opened */
    uint64_t reshape_index;         /* of the last entry of a split or merge that it proposed, in any term */
    raft_term lead_term;            /* it led in last */
    uint64_t leader_since_ns;       /* or since it last tried to give that back (member.c) */
    uint64_t led_ns;                /* since when it leads */
    uint64_t leaderless_ns;         /* since when no leader is known; 0: one is */

    struct group_report reports[DESCRIPTOR_REPLICAS_MAX];

    uint16_t quarantined_op;      /* of the entry before which it is quarantined */

    /* Puts the end of the descriptor at the start of a cache line. */
    alignas(64) uint8_t padding[64 - offsetof(struct descriptor, frozen_merge) % 64];
    struct descriptor descriptor; /* its end is looked at; its list lies in rule_memory */
    struct kv_key_rule rule;      /* how its keys are encoded, from the descriptor */

    alignas(64) struct worker *w;
    struct raft *raft;
    uint32_t id;
    raft_id replica;
    enum raft_role role;
    raft_id leader;
    bool dead;       /* being destroyed */
    uint8_t state;   /* enum replica_state; only group_learn() changes it */
    bool installing; /* a snapshot is being installed: nothing else happens */
    bool fetching;   /* apply waits for log_fetch, or for cold rows */
    bool is_dirty, settles;
    bool is_active; /* rest.c: ticks look at it */
    bool rowless;   /* an install was interrupted: it votes by the snapshot it owes itself, and awaits another (R11) */
    bool scrubs;    /* group_hooks.applied is called after each entry */
    bool was_read : 1;
    bool is_spent : 1;            /* until the next tick (work_limit.h) */
    bool is_unlocked : 1;         /* known to have no transaction lock, and nobody waiting for one (locks.h) */
    bool awaits_memory : 1;       /* apply waits for a checkpoint (store_apply_must_wait()) */
    bool is_quarantined : 1;      /* apply has stopped before the next entry (quarantine.h) */
    bool is_to_tell : 1;          /* other nodes are to know of it (announce.c) */
    bool defers_sync : 1;         /* entries that the core holds back wait in the log (pace.c) */
    uint32_t appends_open;        /* log_append under way */
    struct group_append *stalled; /* the log had no room yet: nothing goes on before it is taken */
    uint64_t life;                /* number of this object in the worker, never used again */

    struct group_staged *incoming;               /* entries of the APPEND being stepped */
    struct group_staged *staged;                 /* proposals not yet handed to the log; NULL: none */
    struct request *waiting_head, *waiting_tail; /* PROPOSED, by index */
    uint64_t waiting_last;                       /* none of them has a larger one */
    struct group_append *latest;                 /* the last of the appends under way; NULL: it is durable */
    struct request *reads_head;                  /* READING */
    struct request *acks_head;                   /* AWAITING (acks.c) */

    uint64_t apply_to; /* committed and handed to us */
    uint64_t applied, clock_ms;
    struct clock_stamp stamp; /* of proposals (R14) */
    uint64_t commit_synced;   /* known to be committed, and the log on the disk says so */
    uint64_t due_ns;          /* raft_deadline(); 0: the next tick asks for it */

    struct partition *at;  /* in the node's map */
    uint64_t lead_index;   /* our term's first entry; reads need it applied */
    uint64_t clock_index;  /* a CLOCK entry under way, 0 = none */
    uint64_t read_context;
    struct load load;      /* its front */
    uint32_t active_at;    /* its place in worker.active */

    struct replica base;
    uint64_t warmed_to; /* the rows of entries up to this index have been fetched (cold.c) */
    uint64_t replay_to; /* the last entry of its log when it was opened */
    uint64_t hidden_until_ns; /* Until then, reads wait for a load that hides the rows. */
    uint64_t read_ns; /* a leader's last read, if it was not since the last heartbeat */
    /* Who spoke last, and from where: a replica that is far behind knows no member that came
     * since, and has to answer it all the same. */
    raft_id heard_replica;
    uint32_t heard_node;
    uint64_t pace_ns; /* when pace_timer fires; 0: it does not run */
    struct env_timer pace_timer;
    /* looked at by every tick */
    uint32_t work;             /* since the last tick (work_limit.h) */
    struct group_fetch *sends; /* entries read back for peers, at most one run for each */

    /* What was acknowledged before recent_ns lies at or below recent_index: a leader said so since; 0: not known */
    uint64_t recent_ns, recent_index;

    struct catch_up catch_up;

    /* The state of higher folders, which group/ never reads (hooks.h). */
    struct group_locks *locks;         /* txn/ */
    struct group_reshape *reshape;     /* reshape/ */
    struct group_snapshots *snapshots; /* snapshot/ */
};

extern const struct replica_ops group_replica_ops;
/* The Raft group of a partition on this worker; NULL: none. */
static inline struct group *group_of(const struct partition *p)
{
    return p->replica == NULL ? NULL : container_of(p->replica, struct group, base);
}

/* Makes the replica that `store` recovered, `rowless` if an install was interrupted. KV_CORRUPT: its log is damaged, or descriptor and log contradict themselves
 * (journaled; such a replica stays away and gets a successor, R4). KV_NO_SPACE: memory. */
enum kv_err group_open(struct worker *w, const struct store_group *sg, bool fresh, struct group **out);
/* Its log has entries up to that index which it has not applied. */
bool group_is_replaying_to(const struct group *g, uint64_t index);
void group_close(struct group *g); /* frees; requests are answered */
/* Takes a new descriptor, with a copy of what it borrows. KV_MALFORMED: its list of labels; nothing has changed. */
enum kv_err group_describe(struct group *g, const struct descriptor *d);
bool group_lacks_room(struct group *g, const struct request *r);    /* budget_hooks.lacks_room, of any request */
void group_touch(struct group *g);                                  /* something changed: pump at the end of this turn */
void group_touch_pumped(struct group *g);                           /* the same, and that is to be applied: the core has no more to say */
void group_pump(struct group *g);                                   /* what the core has to say, to log and peers */
void group_settle(struct group *g);                                 /* applies what is committed, and serves who waited for that */
void group_pumped(struct group *g);                                 /* it was: to be settled in this turn, if there is anything to settle */
void group_stirred(struct group *g);                                /* the core was told something: touches the group if anything follows from that */
void group_prefetch(const struct worker *w, const struct group *g); /* what a turn looks at of it and its core, from memory */
void appends_init(struct worker *w);                                /* w->replicas->appends, which kv_slab_free() ends */
void staged_spares_free(struct worker *w);
struct foresight *foresight_create(void); /* of a worker, for its groups in turn; NULL: out of memory. free() ends it */
void group_tick(struct group *g, uint64_t now_ns);
/* Its rows are not what was applied (R21): it neither serves nor votes from here on, durably, and is
 * gone at the end of the turn; the others give it a successor (R4). */
void group_corrupt(struct group *g, const char *what, uint64_t index);
void group_yield(struct group *g, uint64_t now_ns); /* poisoned, not intact: gives leadership away, for good (R15) */

void room_look(struct worker *w); /* whether log and store take more writes, for all of a turn: w->replicas->room */
/* Requests. Both answer at once, or keep the request (request_own). */
void group_write(struct group *g, struct request *r);
void group_read(struct group *g, struct request *r);
enum kv_err group_propose_descriptor(struct group *g, const struct descriptor *d);
enum kv_err group_propose_clock(struct group *g);

/* From the links. `entries`: bytes of an APPEND's entries. */
void group_step(struct group *g, const struct raft_msg *m, const struct log_entry *entries);
void group_peer_closed(struct group *g, uint32_t node, uint64_t after_ns);
void group_restored(struct group *g, uint64_t index, uint64_t term, uint64_t clock_ms, const struct descriptor *d);
void group_release_log(struct group *g, uint64_t index);

uint32_t group_node_of(const struct group *g, raft_id replica); /* 0: unknown */
uint32_t group_leader_node(const struct group *g);              /* 0: unknown */
bool group_leads(const struct group *g);
/* It leads, and has applied all that earlier leaders logged. */
static inline bool group_has_caught_up(const struct group *g)
{
    return g->lead_index != 0 && g->applied >= g->lead_index;
}
/* Frozen for a merge (reshape/absorb.h): such an entry does nothing, and its request is routed again. */
static inline bool group_is_frozen_for(const struct group *g, enum kv_op op)
{
    return g->descriptor.frozen_merge != 0 && !kv_op_has(op, KV_CMD_FROZEN);
}
/* Likewise, and the request waits here instead of being proposed or read. */
static inline bool group_holds_back(const struct group *g, enum kv_op op)
{
    return group_is_frozen_for(g, op) && (group_leads(g) || kv_op_info(op)->kind == KV_OP_KIND_R);
}
/* A restore is loading it, or has retired it (core/archive_hold.h). */
static inline bool group_hides_rows(const struct group *g)
{
    return g->descriptor.hold % HOLD_STATES == HOLD_LOADING || hold_is_retired(g->descriptor.hold);
}
/* A standby hides its rows for a few milliseconds with each moment, so a read waits before it is refused. */
static inline bool group_may_soon_show_rows(const struct group *g)
{
    return env_now_ns(g->w->env) < g->hidden_until_ns;
}
static inline enum obstacle group_obstacle(const struct group *g)
{
    if (g->is_quarantined) return OBSTACLE_QUARANTINED;
    if (hold_lacks_keys(g->descriptor.hold)) return OBSTACLE_RESTORING;
    return hold_is_on(g->descriptor.hold) ? OBSTACLE_READ_ONLY : OBSTACLE_NONE;
}
/* The descriptor that it has applied is in a checkpoint. */
static inline bool group_descriptor_is_checkpointed(const struct group *g)
{
    return g->checkpointed >= g->described;
}
/* Others may hear of that descriptor: after a loss of power it would still know that this is committed. Told earlier, a
 * removed replica would leave, and with another member gone the rest could not elect a leader by the one before. */
static inline bool group_descriptor_is_durable(const struct group *g)
{
    return !g->installing && !g->rowless && (g->commit_synced >= g->described || group_descriptor_is_checkpointed(g));
}
/* It hears too few of its voters to decide anything, or for longer than elections take of no leader: other
 * nodes may know better. */
bool group_is_out_of_touch(const struct group *g, uint64_t now_ns);
uint64_t group_time_ms(struct group *g); /* what a proposal made now would be stamped with */
/* Makes a leader stamp no earlier time from now on. It ignores a time that is too far ahead for a sound clock. */
void group_raise_clock(struct group *g, uint64_t time_ms);
void conf_from_descriptor(const struct descriptor *d, struct raft_conf *out);

/* acks.c: WAIT, at the leader. */
void acks_await(struct group *g, struct request *r); /* r->body: KVAWAIT index, replicas, wait ms */
void acks_serve(struct group *g, uint64_t now_ns);   /* after match indexes moved or time passed */
void acks_forget(struct group *g, struct request *r);
void acks_park(struct group *g); /* leadership is lost */

/* Another replica that is intact, on a connected node that stays and has room and the role. */
bool group_may_lead(const struct group *g, raft_id id);
bool group_can_take_over(const struct group *g, const struct raft_status *s, raft_id id); /* also, it is up to date */
/* Leadership goes to the most advanced voter whose node stays, if possible to one that can take over. False: all others
 * are about to stop as well. */
bool group_hand_over(struct group *g, uint64_t now_ns);
const struct raft_peer_status *group_peer_status(const struct raft_status *s, raft_id id); /* NULL: none */
void group_members_reset(struct group *g); /* forgets what was seen of the replicas of an older configuration */
/* For the scrub: an entry that does nothing. */
enum kv_err group_propose_noop(struct group *g, uint64_t *index);

/* lifecycle.c */
struct replica_life worker_life(const struct worker *w, uint32_t partition); /* of its replica here, open or not */
bool worker_may_begin(const struct worker *w, uint32_t partition, const struct evidence *e); /* replica e->replica */
void group_learn(struct group *g, const struct evidence *e); /* takes its next state; the caller acts on that */
void worker_add_group(struct worker *w, struct group *g);
/* Begins a replica, not amid an entry: from its first, or, `owed_index` not 0, with a snapshot to come. False: refused. */
bool worker_create_replica(struct worker *w, const struct descriptor *d, uint32_t replica, uint64_t owed_index,
                           uint64_t owed_term);
/* Likewise the only replica of a group that begins again, with an empty log, at `term`. */
bool worker_restart_group(struct worker *w, const struct descriptor *d, uint32_t replica, uint64_t term);
void worker_remove_group(struct worker *w, struct group *g); /* frees it; its requests are answered */

/* announce.c */
void map_tell(struct group *g);        /* it leads, and something about it is new: all nodes are to know */
void map_tell_again(struct worker *w); /* a link came up */
void map_tick(struct worker *w, uint64_t now_ns);
void map_tell_stepped_down(struct group *g);

/* catalog.c */
/* From the rows: partition 0 was opened, restored from a snapshot, or one of its commands changed them. */
void keyspaces_load(struct worker *w);
void catalog_load(struct worker *w); /* likewise, and the ownership rows, which entries keep up to date */

/* scan.c: KVSCAN and KVCOUNT, over one partition's rows and off the loop. */
void scan_start(struct group *g, struct request *r, uint32_t stale_ms); /* of what it will read */
void count_start(struct group *g, struct request *r, uint32_t stale_ms); /* count.c: likewise */
/* group_read.c: counts an answered read, and says of what level it was. */
void read_account(const struct request *r, uint32_t stale_ms, struct kv_reply *reply);

enum {
    GROUP_SEND_ENTRIES_MAX = 1024, /* and the bound of raft.batch */
    GROUP_FETCH_BYTES = 1 << 20
}; /* of entries to apply that are looked at, or read back, at a time */

/* It takes part at all. */
static inline bool group_is_running(const struct group *g)
{
    return !g->dead && !g->installing && !g->w->poisoned;
}

/* What group_write() and group_read() do once no lock is in the way. */
bool group_propose_write(struct group *g, struct request *r); /* It takes the request. True: it was proposed. */
void group_read_unlocked(struct group *g, struct request *r);
/* What group_read() does once the rows of the read are in memory. */
void group_read_warm(struct group *g, struct request *r);

/* Proposes a command for which no request waits. */
enum kv_err group_propose_own(struct group *g, struct command *c, uint64_t *index);

/* Sends the open reads back to be routed, as when leadership is lost. */
void reads_park(struct group *g);
#endif
