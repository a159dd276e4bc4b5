#ifndef RAFT_H
#define RAFT_H
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The consensus core (Ongaro and Ousterhout, "In Search of an Understandable
 * Consensus Algorithm"; Ongaro's dissertation for pre-vote 9.6, transfer 3.10, joint
 * consensus 4.3, reads 6.4): a pure function of (state, input). It performs no I/O,
 * reads no clock, calls no allocator and owns no entry bytes: it knows the log only
 * as runs of (term, count). Same inputs, same outputs, on every machine.
 *
 * The owner's loop: step, tick, propose, read_index ...; then while raft_ready() has
 * one: take the ready, raft_advance(). Persistence may be asynchronous: several
 * readies may be under way; raft_durable() and raft_applied() report progress. */
struct raft;
typedef uint64_t raft_index; /* 1-based; 0 means none */
typedef uint64_t raft_term;  /* 0 means none */
typedef uint32_t raft_id;    /* a replica id, never reused (R4); 0 means none */

enum {
    RAFT_MEMBERS_MAX = 16,
    RAFT_WINDOW_MAX = 4096,       /* entries in flight per follower, at most */
    RAFT_INFLIGHT_MAX = 64,       /* append messages in flight per follower */
    RAFT_READY_MAX = 24,          /* messages in one ready; more come with the next */
    RAFT_READS_MAX = 32,          /* ReadIndex requests under way; more are RAFT_WINDOW_FULL */
    RAFT_UNCOMMITTED_MAX = 65536, /* entries a leader takes beyond its commit; more are RAFT_WINDOW_FULL */
    RAFT_RUNS_MAX = 64            /* runs kept; committed ones fold, overflow is RAFT_WINDOW_FULL (R18) */
};
enum raft_role { RAFT_FOLLOWER,
                 RAFT_PRECANDIDATE,
                 RAFT_CANDIDATE,
                 RAFT_LEADER };
enum raft_verdict { /* why an input was refused; the core never fails otherwise */
                    RAFT_OK,
                    RAFT_NOT_LEADER,
                    RAFT_WINDOW_FULL,
                    RAFT_CONF_PENDING, /* a configuration change is under way, or the inherited log is not yet applied */
                    RAFT_STALE         /* the message or the request is outdated; dropped */
};

struct raft_run { /* `count` consecutive entries, all of `term` */
    raft_term term;
    uint32_t count;
    bool is_conf; /* they change the configuration (R18) */
};

/* A joint configuration while old_count > 0: decisions need a majority of `voters` and
 * of `old`. Order is the descriptor's; it decides who campaigns first (R13). */
struct raft_conf {
    uint8_t voter_count, old_count, learner_count;
    raft_id voters[RAFT_MEMBERS_MAX], old[RAFT_MEMBERS_MAX], learners[RAFT_MEMBERS_MAX];
};
/* A voter at least; no id twice in a list; learners are no voters (but may be `old`, on
 * their way out); RAFT_MEMBERS_MAX members in all. Check before proposing: an applied
 * configuration that is not valid is an assert. */
bool raft_conf_is_valid(const struct raft_conf *c);

enum raft_msg_type {
    RAFT_PREVOTE,
    RAFT_PREVOTE_REPLY,
    RAFT_VOTE,
    RAFT_VOTE_REPLY,
    RAFT_APPEND,
    RAFT_APPEND_REPLY,
    RAFT_SNAPSHOT,
    RAFT_SNAPSHOT_REPLY,
    RAFT_HEARTBEAT,
    RAFT_HEARTBEAT_REPLY,
    RAFT_TIMEOUT_NOW,
    RAFT_READ,
    RAFT_READ_REPLY
};

struct raft_msg {
    enum raft_msg_type type;
    raft_id from, to;
    raft_term term;
    raft_index index;     /* APPEND: previous entry. VOTE: last entry. *_REPLY: matched, or, rejecting, the hint */
    raft_term index_term; /* term of the entry at `index` */
    raft_index commit;
    uint64_t context; /* READ, HEARTBEAT, APPEND: echoed back unchanged; HEARTBEAT 0: no answer wanted */
    bool reject;
    bool transfer;               /* VOTE: asked for by the old leader; overrides a lease promise (R2) */
    bool quiet;                  /* HEARTBEAT: be quiet with us; its REPLY: agreed */
    bool overtakes;              /* HEARTBEAT, set by the transport and echoed: APPENDs from before are still to come */
    bool no_lease;               /* APPEND, HEARTBEAT, SNAPSHOT: the leader needs no promise (R2) */
    uint32_t entry_count;        /* APPEND: entries index+1 .. index+entry_count;   */
    uint32_t run_count;          /*   outbound: the caller fetches their bytes and may send fewer, see raft_sent();   */
    const struct raft_run *runs; /*   inbound: their terms, borrowed for the call.  */
};
/* APPEND_REPLY rejecting: `commit` is the `index` refused. HEARTBEAT_REPLY: `index` is
 * matched and durable, `commit` matched in memory. (PRE)VOTE_REPLY, TIMEOUT_NOW: `index` is what the
 * sender knows to be committed. PREVOTE_REPLY: `transfer` says that the sender has heard no leader since its start.
 * PREVOTE: `transfer` asks for the end of the receiver's log. The reply then has its index plus one in `context`, and
 * its term in `commit`.
 * Carry all fields of all types.
 * A ready holds at most one APPEND per peer: raft_sent() between ready and advance is
 * heeded by the next one.
 * SNAPSHOT outbound: the receiver needs one of at least `index`; the caller exports,
 * streams and installs it by its own means, the core waits (raft_snapshot_done).
 * RAFT_READ, RAFT_READ_REPLY: a follower's ReadIndex, forwarded to the leader.
 * HEARTBEAT_REPLY with context 0: nobody asked; a follower is quiet no more. */

struct raft_hard {
    raft_term term;
    raft_id vote;
    raft_index commit;
};

struct raft_read { /* serve once applied >= index; index 0: refused, ask again */
    uint64_t context;
    raft_index index;
};

struct raft_write {    /* to be persisted, in this order */
    uint64_t sequence; /* give it back to raft_durable() */
    struct raft_hard hard;
    bool hard_changed;        /* 1. `hard`; a commit change alone is no change (R8), but for that of a configuration */
    raft_index truncate_from; /* 2. drop index >= this; 0 = none */
    raft_index append_first;  /* 3. persist these entries: on a follower those of the */
    uint32_t append_count;    /*    APPEND just stepped, on a leader those proposed */
};

struct raft_ready { /* what to do now, in this order; what it points to is the core's, until raft_advance() */
    struct raft_write write;
    bool must_sync;              /* `write` holds something: raft_durable() is awaited */
    const struct raft_msg *send; /* now */
    uint32_t send_count;
    const struct raft_msg *send_durable; /* after `write` is durable; copy them before raft_advance() (R18) */
    uint32_t send_durable_count;
    raft_index apply_first, apply_last; /* committed; apply in order; 0,0 = none */
    const struct raft_read *reads;
    uint32_t read_count;
    bool role_changed; /* role, leader or term below are new */
    enum raft_role role;
    raft_id leader;
};

struct raft_options {
    raft_id id;
    uint32_t drift_ppm;         /* bound on the rate error of any clock in the group */
    uint64_t election_ns;       /* each election waits a random time in [election, 2 x election) */
    uint64_t heartbeat_ns;      /* < election / 3 */
    uint64_t lease_ns;          /* no vote for so long after hearing the leader; <= election */
    uint64_t quiet_ns;          /* a leader asks for quiet after so long with nothing to do; 0: it never does, nor agrees */
    uint64_t stagger_ns;        /* k-th voter waits k times this after a known death (R13) */
    uint64_t pace_ns;           /* how long entries are held for a larger batch (pace.c); 0: no pacing */
    uint32_t window_entries;    /* unacknowledged entries per follower; <= RAFT_WINDOW_MAX */
    uint32_t batch_entries;     /* entries per append message, at most */
    uint64_t seed;              /* election jitter, ids of reads; different on every node and at every start */
    bool prevote, check_quorum; /* both true in production; false only in transcripts of the bare algorithm */
    bool lease_reads;           /* as a leader it trusts its clock: it asks for promises, and reads by the lease */
    uint32_t restart_skip;      /* about how many terms an election after a restart may skip (rollback.c); 0: none */
    void (*trace)(void *context, const char *event, uint64_t a, uint64_t b);
    void *trace_context; /* trace must not call back into the core */
};
struct raft_boot { /* what storage recovered */
    struct raft_hard hard;
    struct raft_conf conf;     /* as of `applied` */
    raft_index snapshot_index; /* compaction point: entries <= this are gone */
    raft_term snapshot_term;
    raft_index applied;
    const struct raft_run *runs; /* entries after the compaction point */
    uint32_t run_count;
    /* No promise to a leader can be outstanding, so the silence of one lease after a restart
     * (R2) is not needed: first start ever, or a group that never had a second member. */
    bool fresh;
    /* Its log was given up for a snapshot that never became whole: with no log it waits for one of at least
     * that index (R11). It votes as one that holds it, for entries it had acknowledged may be committed; it
     * neither campaigns nor takes entries. 0, 0: none. */
    raft_index owed_index;
    raft_term owed_term;
};

/* What is wrong with them, for people; NULL: nothing. raft_init() asserts that. */
const char *raft_options_fault(const struct raft_options *o);
/* Whether what storage recovered can be: a replica that cannot is corrupt (R4). Likewise. */
const char *raft_boot_fault(const struct raft_boot *b);
size_t raft_memory(void); /* bytes; the only memory ever used */
struct raft *raft_init(void *memory, const struct raft_options *o, const struct raft_boot *b, uint64_t now_ns);

/* Time is an input (monotonic ns, R1); the core reads no clock. */
void raft_tick(struct raft *r, uint64_t now_ns);
uint64_t raft_deadline(const struct raft *r); /* when raft_tick() has something to do next */
/* A follower's APPEND: on RAFT_OK the caller looks at the next ready for what to persist. */
enum raft_verdict raft_step(struct raft *r, const struct raft_msg *m, uint64_t now_ns);
enum raft_verdict raft_propose(struct raft *r, uint32_t count, bool is_conf, raft_index *first, uint64_t now_ns);
enum raft_verdict raft_read_index(struct raft *r, uint64_t context, uint64_t now_ns);
/* Nothing has been sent for that ReadIndex yet, so its answer also holds for a read that arrives now. */
bool raft_read_is_unsent(const struct raft *r, uint64_t context);
/* target 0: the most advanced. While under way (an election timeout at most) proposals are
 * RAFT_WINDOW_FULL. Once the target was told, the lease is gone for the rest of the term, also
 * if the transfer fails: reads go by ReadIndex then. */
enum raft_verdict raft_transfer(struct raft *r, raft_id target, uint64_t now_ns);
/* For the first replica of a group just born: asks at once whether it would be elected, and again with each call, as the
 * others may be born later. It may itself be born again, after a restart, and the group have a leader: whoever knows that
 * does not help. Nothing happens while votes are on their way, and where it may not campaign or knows a leader. */
void raft_campaign(struct raft *r, uint64_t now_ns);
/* Ask after the value is copied out. Implies an own-term commit. Without `lease_reads` only a sole voter holds it. */
bool raft_lease_held(const struct raft *r, uint64_t now_ns);
bool raft_may_hold_lease(const struct raft *r); /* false: not at any time, as things are */
/* It leads, and a quorum has answered a round that began after that time: nobody else was elected until then. Unlike a
 * lease, this also holds after a transfer that failed. */
bool raft_led_beyond(const struct raft *r, uint64_t time_ns);
/* The connection to its node is gone. `after_ns`: wait so much longer before campaigning, so that not all groups
 * which that node led do at once. */
void raft_peer_closed(struct raft *r, raft_id peer, uint64_t after_ns, uint64_t now_ns);
/* So much of the peer's silence is no sign of failure: it was busy, or we were. A follower waits that much longer for
 * its leader, and a leader for its quorum, up to `total_ns` for one silence. Promises and leases are not lengthened. */
void raft_excuse(struct raft *r, raft_id peer, uint64_t silence_ns, uint64_t total_ns, uint64_t now_ns);

/* What the last APPEND, HEARTBEAT or SNAPSHOT revealed about this replica's log (rollback.c). Asking clears it. */
enum raft_log_fault {
    RAFT_LOG_SOUND,
    RAFT_LOG_REGRESSED,     /* it lacks entries that it acknowledged: the owner must end this replica */
    RAFT_LOG_DIVERGED,      /* the sender's log contradicts what is committed here; the message was dropped */
    RAFT_LOG_STILL_DIVERGED /* the same, and it was said before */
};
enum raft_log_fault raft_log_fault_take(struct raft *r);
/* Has the next Ready store the commit index, so that a restarted replica can tell a contradiction up to there. */
void raft_store_commit(struct raft *r);
/* Says that the log may lack entries which this replica has acknowledged. It then votes, also for itself, only after
 * every other voter has told how its log ends, and only for a log that is as new as all of those. This lasts until it
 * leads, or until raft_trust(). */
void raft_distrust(struct raft *r);
void raft_trust(struct raft *r); /* It has caught up with a leader. Does nothing while those entries are not durable. */
bool raft_is_distrusted(const struct raft *r);
bool raft_awaits(const struct raft *r, raft_id peer); /* It is distrusted, and that voter has not told its log's end. */

/* Quiet groups (quiet.c). Of a leader: nothing of the owner's needs this group awake; once nothing of the core's does
 * either, for quiet_ns, its followers are asked to be quiet, and when all are it sends nothing any more. The owner sees
 * to it that the node of each member is heard, calls raft_peer_closed() when one is not, on leader and follower, and
 * lets a follower agree only while it hears the leader's node. */
void raft_rest(struct raft *r, uint64_t now_ns);
bool raft_is_quiet(const struct raft *r); /* raft_tick() has nothing to do, until something else is called */
/* Something is wrong, or to be done, that the core does not see: a follower asks its leader for a sign of life. */
void raft_wake(struct raft *r, uint64_t now_ns);
/* All groups of this node send their heartbeats now, in one turn: so does this one, where the last was not just sent.
 * False: to nobody. */
bool raft_beat(struct raft *r, uint64_t now_ns);

/* Pacing (pace.c). When a leader next sends entries that it holds back; UINT64_MAX: it holds none. raft_deadline()
 * includes this, but an owner whose ticks are coarser than pace_ns calls raft_pace() at that time. */
uint64_t raft_pace_deadline(const struct raft *r);
void raft_pace(struct raft *r, uint64_t now_ns);
void raft_unpace(struct raft *r);           /* before a ready: pacing would gain nothing now */
bool raft_is_holding(const struct raft *r); /* its latest entries went to nobody yet, so their sync can wait as well */
void raft_share(struct raft *r);            /* somebody waits for more followers than a quorum: none is spared now */

bool raft_has_ready(struct raft *r);                               /* raft_ready() would say something, or may: it need not be asked else */
bool raft_ready(struct raft *r, struct raft_ready *out);           /* false: nothing to do */
void raft_advance(struct raft *r, const struct raft_ready *taken); /* it was; before raft_ready() is asked again */
/* The same in short for an only member, if new entries are all that a ready would say, which is so of most writes: they are handed out by
 * this, and nothing is to be advanced. False: take a ready. */
bool raft_appended(struct raft *r, struct raft_write *out);
/* What a leader has committed and not handed out yet, if that is all a ready would say: it is handed out by this. 0: take a ready. Others
 * hear of it with what they are sent next. */
raft_index raft_committed(struct raft *r);
/* From memory what the calls above look at, is_alone: of the only member. A node meets another group each time. */
void raft_prefetch(const struct raft *r, bool is_alone);
void raft_durable(struct raft *r, uint64_t sequence); /* that write, and all before */
void raft_applied(struct raft *r, raft_index index);
void raft_conf_applied(struct raft *r, const struct raft_conf *c); /* while applying its entry, before raft_applied */
void raft_compacted(struct raft *r, raft_index index);             /* entries <= index are gone; index <= applied */
/* A snapshot was installed durably in place of the whole log. Only if raft_needs_snapshot()
 * says so, asked before the install began; no APPEND may be stepped in between, or entries
 * already promised would be lost (an assert). */
bool raft_needs_snapshot(const struct raft *r, raft_index index, raft_term term);
void raft_restored(struct raft *r, raft_index index, raft_term term, const struct raft_conf *c, uint64_t now_ns);
/* Outbound APPEND to `peer` carried only `sent` of its entry_count entries (byte limits). */
void raft_sent(struct raft *r, raft_id peer, raft_index first, uint32_t sent);
/* Flow control: `peer` is sent no further APPEND until it answers what was sent before, or until raft_resume(). */
void raft_hold(struct raft *r, raft_id peer);
void raft_resume(struct raft *r, raft_id peer);
void raft_unreachable(struct raft *r, raft_id peer);            /* a message to it was dropped */
void raft_snapshot_done(struct raft *r, raft_id peer, bool ok); /* streaming ended; ok: it reported installed */
/* Poison, shutdown: give up lease and leadership for good; the most advanced voter is told by
 * TIMEOUT_NOW. A shutting-down caller goes on for a moment, so that its vote helps; a poisoned
 * one makes nothing durable any more, so nothing that waits for that leaves. */
void raft_yield(struct raft *r, uint64_t now_ns);
/* For a sole voter that knows of a later configuration: it only follows and votes until it has applied one with other
 * voters. False, and no change: its own log has one. */
bool raft_stand_down(struct raft *r, uint64_t now_ns);

struct raft_peer_status {
    raft_id id;
    bool voter, learner, active; /* active: heard from within the election timeout, or quiet */
    bool snapshot;               /* waits for a snapshot */
    raft_index match, next;
    uint64_t held;     /* entries at the end of the log that pacing keeps from it */
    uint64_t heard_ns; /* when an answer last arrived */
};
struct raft_status {
    enum raft_role role;
    raft_id id, leader, vote;
    raft_term term;
    raft_index commit, applied, last, compacted;
    bool lease_held, transferring, conf_pending, quiet;
    struct raft_conf conf;
    struct raft_peer_status peers[RAFT_MEMBERS_MAX]; /* a leader's view */
    uint8_t peer_count;
};
void raft_status(const struct raft *r, uint64_t now_ns, struct raft_status *out);
raft_term raft_term_now(const struct raft *r);
enum raft_role raft_role_now(const struct raft *r);
raft_id raft_leader_now(const struct raft *r);
raft_index raft_owed_now(const struct raft *r); /* the snapshot it waits for; 0: none */
/* A change of configuration, committed or not, may follow that index of the leader's log. Never if diverged. */
bool raft_has_conf_after(const struct raft *r, raft_id leader, raft_index index);
const char *raft_role_text(enum raft_role role);
const char *raft_msg_text(enum raft_msg_type type);

void raft_check(const struct raft *r); /* asserts every invariant; the simulator calls it each step */
#endif
