#ifndef SERVER_QUORUM_QUORUM_H
#define SERVER_QUORUM_QUORUM_H
#include "client/wire/channel.h"
#include "server/request/handler.h"

/* Leaderless (AP) keyspaces: docs/guide/ap-keyspaces.md.
 *
 *   route.c, multi.c            which node coordinates a request; commands with several keys
 *   operation.c, targets.c      the coordinator: read R nodes, compute, write W nodes
 *   scan.c                      the same for a page of a range
 *   row.h, command.h            rows as CRDTs, and commands on them
 *   replica.c, table.h          this node's rows
 *   layout.h                    who owns which keys
 *   sync.c, repair.c, hints.c   anti-entropy, hinted handoff, moves
 *   summary.h                   hashes of key ranges, which repair compares first
 *   copies.c, recovery.c        which owners are intact; partitions that have lost their majority, or all rows
 *   horizon.c, loss.c           data directories that have missed a purge, or lost synced writes
 *   apart.c, handover.c         writes that an outdated or removed node took while it was cut off
 *   census.h                    how many keys a partition has
 *   gossip.c, settle.c          when a tombstone may go, and when an expired entry */

bool quorum_init(struct worker *w); /* once the store is open. False: out of memory */
void quorum_free(struct worker *w); /* after the store is closed */
void quorum_tick(struct worker *w, uint64_t now_ns);
void quorum_receive(struct worker *w, uint32_t node, struct kv_slice message);
void quorum_link_down(struct worker *w, uint32_t node);
void quorum_rolled_back(struct worker *w); /* link_events.rolled_back */

/* The writes of a removed node. At that node, as link_events.handover: */
void quorum_handover_next(struct worker *w, uint32_t node, struct kv_slice reply);
/* At a member, by the key that the connection has proved. An error closes it; otherwise `reply` is appended to. */
bool quorum_expects_handover(struct worker *w, const uint8_t key[CHANNEL_KEY_BYTES]);
enum kv_err quorum_take_handover(struct worker *w, const uint8_t key[CHANNEL_KEY_BYTES], struct kv_slice message,
                                 struct kv_buf *reply);

/* Takes every data request in an AP keyspace, and refuses in a CP keyspace those that only AP ones have. */
void quorum_route(struct request *r, const struct kv_key_rule *rule);
void quorum_repair_start(struct request *r); /* KVREPAIR */
/* Whether the member on `node`, a learner or a voter that is removed, is done copying. True in a CP keyspace. */
bool quorum_is_copied(struct worker *w, const struct descriptor *d, uint32_t node);
/* A learner could not be filled in place of an owner that is away, until that is back or counts as dead. */
bool quorum_awaits_owner(const struct worker *w, const struct descriptor *d);
/* This node owns the partition, and may lack writes that a node in reach is about to send. False in a CP keyspace. */
bool quorum_lacks_rows(const struct worker *w, const struct descriptor *d);
/* Likewise, but only after its own start, isolation or loss of data. When another node returns, all compare rows. */
bool quorum_is_catching_up(const struct worker *w, const struct descriptor *d);
uint64_t quorum_hints_on(const struct worker *w, uint32_t node); /* as it last said */

enum ap_copy {                 /* of a partition's rows, on one voter; from the best to the worst */
               AP_COPY_INTACT, /* it is in reach, and says that it has them all */
               AP_COPY_UNTOLD, /* it is in reach, and has yet to say */
               AP_COPY_AWAY,
               AP_COPY_NONE /* it says that it lacks some, or was removed. If that is the best, the partition is lost */
};
/* Among the voters of an AP partition, other than the one on node `without`. */
enum ap_copy quorum_best_copy(const struct worker *w, const struct descriptor *d, uint32_t without);
enum kv_err quorum_may_drop(struct worker *w, const struct descriptor *d, uint32_t node); /* partition_observer */
/* That node is down. How many of its replicas have no majority to move them, but can be restarted: by an intact voter,
 * or because they are given up? Only the leader of partition 0 is sure of that, so others may assume it. */
uint32_t quorum_stranded_on(const struct worker *w, uint32_t node, bool assumes_given_up);
bool quorum_is_given_up(const struct worker *w, const struct descriptor *d); /* by the local replica of partition 0 */
bool quorum_before_give_up(struct group *g, struct request *r, struct kv_buf *argument); /* KSGIVEUP's before_propose */

struct quorum_stats {
    uint64_t hints, hint_bytes; /* rows that wait here for their owners */
    /* Since the start: */
    uint64_t reads, writes, failures; /* coordinated here; failures: for want of a quorum */
    uint64_t handed_off;              /* hints delivered */
    uint64_t repaired;                /* rows that anti-entropy and handoff changed here */
    uint64_t compared;                /* rows that this node's repair passes have read */
    uint64_t read_repairs;            /* rows sent to replicas that a read found stale */
    uint64_t purged;                  /* tombstones and expired rows */
    uint64_t dropped;                 /* expired entries that were destroyed early, for want of room */
    uint64_t last_repair_ms;          /* wall clock when a partition was last compared with all owners; 0: never */
    bool is_counting;                 /* `hints` may be too low for now */
    /* Why tombstones are not purged: "unreachable", "layout", "checkpoint" or "hints"; NULL: nothing is in the way. */
    const char *purge_hold;
    uint32_t purge_hold_node;
    uint64_t purge_held_ms;
};
/* NULL if this worker knows no AP partition. */
const struct quorum_stats *quorum_stats(const struct worker *w);

struct quorum_status {
    bool has_partitions; /* false: the rest is zero */
    struct quorum_stats stats;
    uint64_t pending, owned; /* partitions with repair work; those of which this node is a member */
};
struct quorum_status quorum_status(const struct worker *w);
#endif
