#ifndef SERVER_QUORUM_AP_H
#define SERVER_QUORUM_AP_H
#include "server/ap/census.h"
#include "server/ap/layout.h"
#include "server/ap/message.h"
#include "server/ap/quorum.h"
#include "server/ap/row.h"
#include "server/ap/table.h"
#include "server/cluster/verdict.h"

/* What the files of this folder share. Invariants:
 * (1) Apart from hint handoff, the tombstone purge and an outdated directory, a stored row changes only by a merge.
 * (2) No dot is used twice. Actors are drawn anew by each process, and for each row that has none of this process. So a
 *     write may leave its node before it is durable there.
 * (3) A node acknowledges rows only once they are durable, and only under its own epoch of their shard.
 * (4) What has expired is hidden at once, and destroyed only when its deadline is settled (settle.c). */
enum { AP_PASSES_MAX = 4, AP_KEYSPACE_CLASSES = 32 };

struct ap_handover { /* handover.c: to one member */
    enum { AP_HANDOVER_PROBE, AP_HANDOVER_PAGES, AP_HANDOVER_SYNC, AP_HANDOVER_DONE } step;
    bool is_due;              /* the member was busy */
    bool is_outdated;         /* this directory took no part in a purge that the member knows */
    uint64_t index;           /* of its log, as it last answered */
    struct kv_key from, next; /* of the page that is under way, and of the one after it */
};

struct ap_peer { /* another node, as of its last AP_STATUS */
    uint32_t node;
    bool has_missed; /* it is still to be told that it may lack writes */
    uint64_t round, saved_round, digest, hints;
    bool awaits_handover;
    uint64_t clock_ms;     /* 0: it has not told */
    uint64_t saved_ns;     /* when saved_round last changed */
    uint64_t drained_ns;   /* when `hints` last fell, or it could first hand them to this node */
    uint64_t described_ns; /* when it last had the same layout, or was sent ours */
    bool is_greeted;       /* it was sent an AP_STATUS on this link */
    uint64_t horizon;      /* of its directory */
    struct kv_map lacks;   /* its report (copies.c) */
    uint64_t agreed_serial; /* of our layout, when it last had the same on this link */
    bool has_reported;      /* on this link */
    uint64_t report_stamps[2]; /* ap_stamp() at its latest AP_STATUS, and at the one before; 0: none */
    uint8_t key[CHANNEL_KEY_BYTES];
    struct ap_handover handover;
};

struct ap_gossip { /* gossip.c */
    struct ap_peer peers[KV_NODES_MAX];
    uint32_t peer_count;
    uint64_t sent_ns;
    uint64_t passed_ms; /* a time that the clocks of all nodes have passed; 0: this node does not know the time */
    uint64_t shunned_until_ns;
    bool is_outcast; /* this node was removed: no write that it takes would reach the cluster */
    uint64_t round, unsettled_round, saved_round;
    uint64_t hinted_rounds[AP_KEYSPACE_CLASSES]; /* like unsettled_round, by keyspace id modulo their number */
    uint64_t saved_ns, held_ns;                  /* when saved_round last changed; since when purging is held up */
    uint32_t open[2];                            /* operations and repair pages, by the parity of their `turnover` */
    uint8_t turnover;                            /* 0 or 1; changes with the round */
    uint64_t probe_index, probe_round, probe_ns; /* a checkpoint of that index raises saved_round to that round */
};

struct ap_horizon {         /* horizon.c */
    uint64_t own;           /* of this directory */
    uint64_t heard, purged; /* the highest that any node has told */
    uint32_t outdatings;    /* how often this process has marked rows as stale */
    bool is_dirty;          /* the table is behind */
};

struct ap_apart {         /* apart.c; as it is in the table */
    uint64_t floor;       /* 0: none */
    uint32_t expelled_by; /* a member that has confirmed this node's removal; 0: none has */
};

struct ap_claim { /* recovery.c: the question that is under way to partition 0 */
    bool is_open;
    struct kv_key from;
    uint64_t digest; /* of the shard that began there */
};

struct ap {
    struct worker *w;
    struct ap_table table;
    struct ap_layout layout;
    struct ap_gossip gossip;
    struct ap_horizon horizon;
    struct ap_apart apart;
    uint64_t unlogged_floor; /* apart.c; 0: none */
    uint64_t granted_ms;     /* handover.c: when the latest node left that has not handed over; 0: none */
    struct ap_claim claim;
    uint64_t given_up_look_ns;
    bool is_loaded; /* the stored layout has been read: the node serves */
    bool has_lost;  /* synced writes, perhaps also of shards that it has yet to learn (loss.c) */
    uint64_t loss_index; /* of the table, when all such shards were marked */
    bool has_caught_up; /* since `apart_ns` (sync.c) */
    uint64_t apart_ns;  /* when it was loaded, or last reached less than half of the nodes */
    uint64_t followed_ns;
    uint64_t actor_first, actor_next, stamp, id_next;
    uint64_t write_stamp;     /* of the last write */
    struct kv_arena scratch;  /* reset by whoever uses it; nothing in it outlives a call out of this folder */
    struct kv_buf merged;     /* likewise */
    struct kv_buf held;       /* messages that wait for a sync, oldest first (quorum.c) */
    struct kv_map operations; /* id -> struct ap_operation */
    struct ap_pass *passes[AP_PASSES_MAX];
    struct ap_waiting *waiting_first, *waiting_last; /* messages that wait for cold rows, or behind such (cold.c) */
    size_t waiting_bytes;
    struct quorum_stats stats;
    struct ap_census census;
};

/* ---- quorum.c ---- */
uint64_t ap_now_ms(struct ap *ap);
uint64_t ap_stamp(struct ap *ap); /* higher at every call */
uint64_t ap_write_stamp(struct ap *ap); /* likewise, unless the clock was set back */
bool ap_reaches(const struct ap *ap, uint32_t node);
bool ap_is_removed(const struct ap *ap, uint32_t node);
/* False: it was dropped. A message to this node itself must be a reply. */
bool ap_send(struct ap *ap, uint32_t node, const struct ap_message *m);
/* Sends it once everything in the table is durable; to this node itself never inside the call. */
void ap_send_synced(struct ap *ap, uint32_t node, const struct ap_message *m);
void ap_describe(struct ap *ap, uint32_t node, const struct ap_shard *s);
struct ap_message ap_notice(enum ap_kind kind, const struct ap_shard *s); /* about the whole shard */
void ap_receive(struct ap *ap, uint32_t node, const struct ap_message *m);
void ap_link_ended(struct ap *ap, uint32_t node);

/* ---- cold.c: rows that may not be in the page cache ---- */
/* True: the request is routed again once the row of `key`, or a page from there on, is fetched; or it has failed. */
bool ap_cold_request_waits(struct ap *ap, struct request *r, struct kv_slice key, bool is_scan);
/* True: a copy of `bytes`, which `m` was read from, goes to ap_receive() in its turn. */
bool ap_cold_message_waits(struct ap *ap, uint32_t node, const struct ap_message *m, struct kv_slice bytes);
void ap_cold_link_ended(struct ap *ap, uint32_t node); /* repeats ap_link_ended() behind the messages that wait */

/* ---- replica.c: this node's rows ---- */
struct ap_page { /* rows of a range, from its start */
    uint32_t rows_max;
    size_t bytes_max;
    struct kv_buf pairs; /* of key and row; the caller frees it */
    struct kv_key next;  /* where the page stopped; the end of the range if it holds all */
};
enum kv_err ap_page_read(struct ap *ap, struct kv_range range, struct ap_page *page);
uint64_t ap_row_hash(struct kv_slice key, struct kv_slice row);
/* Merges a row into the table, as a hint if this node is no member of `s`. `actor`, unless 0, becomes the row's own.
 * KV_BUSY, KV_NO_SPACE, KV_THROTTLED: the hint store is full; KV_TOO_BIG, KV_MALFORMED, KV_IO. */
enum kv_err ap_replica_merge(struct ap *ap, struct ap_shard *s, struct kv_slice key, struct kv_slice row,
                             uint64_t actor);
/* Deletes the row if it has that hash and, with `if_dead`, no live value. */
bool ap_replica_delete(struct ap *ap, struct ap_shard *s, struct kv_slice key, uint64_t hash, bool if_dead);
/* Answers an AP_GET or AP_SCAN. `reply` points into `page` and the table. */
void ap_replica_read(struct ap *ap, const struct ap_shard *s, const struct ap_message *m, struct ap_page *page,
                     struct ap_message *reply);
void ap_replica_receive(struct ap *ap, uint32_t node, const struct ap_message *m); /* questions and notices */

/* ---- hints.c: how many rows are here for other nodes ---- */
void ap_hints_changed(struct ap *ap, struct ap_shard *s, struct kv_slice key, size_t old_bytes, size_t new_bytes);
void ap_hints_recount(struct ap *ap, struct ap_shard *s);
void ap_hints_tick(struct ap *ap); /* counts some more, and holds up the purge where there are hints */

/* ---- sync.c: which replicas need rows, and which have all ---- */
void ap_sync_begin(struct ap *ap, struct ap_shard *s, bool was_complete, bool was_behind);
void ap_sync_fill(struct ap *ap, struct ap_shard *s);   /* it has all rows from now on */
void ap_sync_forget(struct ap *ap, struct ap_shard *s); /* it may lack any, and asks for them */
void ap_sync_want(struct ap *ap, struct ap_shard *s); /* this node may lack rows of it, or should hand its hints over */
bool ap_sync_has_rows(const struct ap *ap,
                      const struct ap_shard *s); /* it is a member, and has every completed write */
bool ap_sync_is_complete(const struct ap *ap, const struct ap_shard *s); /* its reads count as an owner's */
void ap_sync_receive(struct ap *ap, struct ap_shard *s, uint32_t node, const struct ap_message *m);
/* A pass has reached that member. `is_all`: this node had all rows when it began. */
void ap_sync_served(struct ap *ap, struct ap_shard *s, uint32_t member, uint64_t wish, bool is_all);
void ap_sync_tick(struct ap *ap, struct ap_shard *s, uint64_t now_ns);
void ap_sync_follow_return(struct ap *ap, uint64_t now_ns);
uint32_t ap_sync_reachable(const struct ap *ap, const struct ap_shard *s, uint32_t members);

/* ---- repair.c: anti-entropy, hint handoff and the purge ---- */
void ap_repair_consider(struct ap *ap, struct ap_shard *s, uint64_t now_ns); /* starts a pass if one is due */
void ap_repair_tick(struct ap *ap, uint64_t now_ns);
void ap_repair_reply(struct ap *ap, uint32_t node, const struct ap_message *m);
void ap_repair_repeat(struct ap *ap, uint32_t node); /* a message to it or from it may have been lost */
bool ap_repair_serves(const struct ap_shard *s, uint32_t member, uint64_t wish); /* by the running pass */
bool ap_repair_is_awaited(const struct ap *ap, const struct ap_shard *s);        /* a pass that is more than routine */
void ap_repair_serve_summary(struct ap *ap, uint32_t node, const struct ap_message *m);
bool ap_repair_awaits_summary(const struct ap *ap,
                              uint64_t now_ns); /* just after a start: passes would read all rows */
void ap_repair_cancel(struct ap *ap, struct ap_shard *s);
void ap_repair_free(struct ap *ap);

/* ---- settle.c: which deadlines no node can have extended unknown to this one ---- */
uint64_t ap_settled_ms(struct ap *ap, const struct ap_shard *s); /* those up to this time; 0: none */
uint64_t ap_flushed_ms(struct ap *ap, const struct ap_shard *s); /* likewise, unknown to all owners */
void ap_settle_tick(struct ap *ap, struct ap_shard *s, uint64_t now_ns);
void ap_settle_served(struct ap_shard *s, uint32_t member, uint64_t wish);   /* it has sent all its rows */
void ap_settle_forget(struct ap *ap, struct ap_shard *s, uint64_t pause_ns); /* a row here may be out of date */

/* ---- copies.c: which voters have the rows, and which their votes ---- */
void ap_copies_report(const struct ap *ap, struct kv_buf *out);
void ap_copies_hear(struct ap *ap, struct ap_peer *p, struct kv_slice report);
enum ap_copy ap_copy_of(const struct ap *ap, const struct ap_shard *s, const struct ap_member *m);
enum ap_copy ap_copies_best(const struct ap *ap, const struct ap_shard *s, uint32_t without); /* a node, or 0 */
struct verdict ap_copies_verdict(const struct ap *ap, const struct ap_shard *s);              /* on its Raft group */
void ap_copies_accept(struct ap *ap, struct ap_shard *s);                                     /* AP_ACCEPT */
void ap_copies_tick(struct ap *ap, uint64_t now_ns);

/* ---- horizon.c: directories that have missed a purge ---- */
void ap_horizon_hear(struct ap *ap, uint64_t horizon, uint64_t purged);
bool ap_horizon_distrusts(const struct ap *ap, const struct ap_peer *p);
uint64_t ap_horizon_raise(struct ap *ap);                      /* for tombstones that were just confirmed */
bool ap_horizon_admits_purge(struct ap *ap, uint64_t horizon); /* of those. False: it cannot be recorded now */
void ap_horizon_tick(struct ap *ap, struct ap_shard *s);

/* ---- loss.c: directories that have lost synced writes ---- */
void ap_loss_begin(struct ap *ap);
void ap_loss_tick(struct ap *ap); /* also before the layout is loaded */

/* ---- apart.c, handover.c: writes that are taken while a node is out of reach ---- */
/* Before a client's write is stored here. KV_BUSY, KV_NO_SPACE, KV_POISONED: it must not be. */
enum kv_err ap_apart_admit_write(struct ap *ap);
uint64_t ap_apart_floor(struct ap *ap); /* as stored, or as a write would store it now; UINT64_MAX: none */
uint64_t ap_apart_written_floor(const struct ap *ap); /* that writes have set; 0: none */
/* For a row of an outdated directory: puts it into ap->merged, with the entries from before the floor doubted. */
enum kv_err ap_apart_doubt(struct ap *ap, struct kv_slice row, uint64_t floor);
void ap_apart_log_floor(struct ap *ap);               /* this directory has turned out to be outdated */
void ap_apart_tick(struct ap *ap);
void ap_handover_expect(struct ap *ap, const uint8_t key[CHANNEL_KEY_BYTES]); /* its node has left the cluster */
void ap_handover_recount(struct ap *ap);          /* after a load, and whenever one is expected or has ended */
bool ap_handover_is_awaited(const struct ap *ap); /* it may bring rows that only a tombstone keeps deleted */
void ap_handover_tick(struct ap *ap);

/* ---- recovery.c: a partition whose Raft group has lost its majority ---- */
void ap_recovery_consider(struct ap *ap, struct ap_shard *s);
bool ap_recovery_is_orphaned(const struct ap *ap, const struct ap_shard *s); /* all its voters are removed */
void ap_recovery_adopt(struct ap *ap, struct ap_shard *s); /* one step; it is given up, and is to begin here */

/* ---- gossip.c ---- */
struct ap_peer *ap_gossip_peer(const struct ap *ap, uint32_t node); /* NULL: it is no other node of the cluster */
void ap_gossip_follow_nodes(struct ap *ap);                         /* makes `peers` those of the list */
bool ap_gossip_greet(struct ap *ap, uint32_t node); /* sends an AP_STATUS if this link has had none. False: dropped */
void ap_gossip_greet_again(struct ap *ap);          /* ahead of the next message to each node */
void ap_gossip_link_ended(struct ap *ap, uint32_t node);
void ap_gossip_free(struct ap *ap);
bool ap_gossip_is_agreed(const struct ap *ap);           /* all nodes are in reach, and have this node's layout */
void ap_gossip_hinted(struct ap *ap, uint32_t keyspace); /* this node holds a hint of it */
void ap_gossip_tick(struct ap *ap, uint64_t now_ns);
void ap_gossip_receive(struct ap *ap, uint32_t node, const struct ap_message *m);
void ap_gossip_missed(struct ap *ap, uint32_t node); /* a write was not sent to it */
void ap_gossip_unsettle(struct ap *ap);              /* this node may hold a hint */
/* Brackets work that holds copies of rows. */
uint8_t ap_gossip_enter(struct ap *ap);
void ap_gossip_leave(struct ap *ap, uint8_t ticket);
/* The barrier that began in `round`: all earlier operations, messages and hints of the keyspace have ended. */
enum ap_verdict { AP_BARRIER_NOT_YET, AP_BARRIER_PASSED, AP_BARRIER_VOID };
enum ap_verdict ap_gossip_flushed(const struct ap *ap, uint32_t keyspace, uint64_t round);
enum ap_verdict ap_gossip_saved(const struct ap *ap, uint32_t keyspace, uint64_t round); /* and all have checkpointed */
#endif
