#ifndef SERVER_QUORUM_LAYOUT_H
#define SERVER_QUORUM_LAYOUT_H
#include "server/core/node.h"

/* Who owns which keys of the AP keyspaces. A partition's Raft group decides its descriptor and holds no rows. The
 * layout has, for every key, the descriptor with the highest epoch that this node ever saw. Unlike the shard map it is
 * durable and never goes back, so a node serves from it without a leader and after a restart. */
struct ap;
struct ap_apart;

struct ap_member { /* a node with a replica of the partition. Masks in a shard have bit i for members[i] */
    uint32_t node;
    bool is_current, is_next; /* an owner before, and after, the change of members that is under way */
    bool is_learner;
    uint32_t predecessor;     /* the node whose place a learner takes; 0: none */
    uint32_t replica;         /* its voter, of two the current one; 0: it has none */
    uint64_t store;           /* birthmark of the directory that this voter was given to; 0: unknown */
    uint64_t wish, wish_done; /* its latest AP_WANT, and the latest that was served */
    bool was_served_all;      /* this node had all rows when that pass began */
};

struct ap_settlement {       /* settle.c */
    uint64_t settled_ms;     /* this replica has every extension of a deadline up to this time */
    uint64_t flushed_ms;     /* every such extension has reached some owner */
    uint64_t next_ms, round; /* the time that is being flushed, and the gossip round in which it was noted */
    uint32_t awaited;        /* owners that are still to serve `awaited_wish`, before `awaited_ms` is settled */
    uint64_t awaited_wish, awaited_ms;
    uint64_t seen_wish, missed_round; /* the shard's latest wish; when one last showed that a write may be missing */
    uint64_t caught_up_round;         /* writes that were missed before it have been asked for behind a barrier */
    uint64_t rotten_found;            /* of the table's summary: a corrupt row may be replaced by an older one */
    uint64_t rest_ns;                 /* nothing is settled before */
};

struct ap_shard { /* one descriptor, and this node's work on its range */
    struct descriptor descriptor;
    uint64_t epoch; /* range epoch << 32 | conf epoch */
    struct ap_member members[DESCRIPTOR_REPLICAS_MAX];
    uint32_t member_count, owner_count; /* owners: current ones */
    int self;                           /* index of this node; -1: rows here are hints */
    bool is_changing;                   /* some member is not both current and next */
    bool is_saved;
    /* What this node's rows are worth. These two are stored with the descriptor, and so is `is_filled`. */
    bool is_missing;       /* some were lost or deleted, and it is not filled again */
    bool is_stale;         /* they are of an outdated directory (horizon.c) */
    uint64_t serial;       /* of the layout, as it learned this shard */
    uint32_t spans;        /* of the layout that refer to it */
    struct ap_shard *next; /* among the retired */

    struct kv_key swept_to; /* horizon.c: stale rows before it are deleted; empty: none is */

    /* hints.c: rows below `counted_to` are counted */
    uint64_t hints, hint_bytes;
    struct kv_key counted_to;
    bool is_counted;

    /* census.c */
    uint64_t census_keys, census_bytes;
    bool has_census;

    /* sync.c */
    uint32_t needs;     /* members that may have rows that this node lacks */
    uint32_t filled_by; /* members that have sent all their rows since `first_wish` */
    uint32_t filled_by_intact; /* those of them that had all */
    uint32_t ready;     /* members that a change need not wait for */
    uint64_t wish, first_wish, wished_ns;
    uint64_t rotten_found; /* of the table's summary, when last looked at */
    bool is_filled; /* it has every completed write, whatever its directory has lost */
    bool was_filled; /* as stored by an earlier process */

    /* repair.c */
    uint32_t due; /* members that this node is to send its rows to */
    uint64_t full_due_stamp; /* not 0: passes read every row, until a later one has reached all members */
    enum kv_err refusal;     /* why the member on `refused_by` did not take the rows of the last pass to it */
    uint32_t refused_by;
    struct ap_pass *pass;
    uint64_t rest_ns, periodic_ns; /* no pass starts before; the next routine one */
    /* All members had every row that was here at that stamp, in that gossip round. 0: not known. */
    uint64_t confirmed_stamp, confirmed_round;
    uint64_t confirmed_ms; /* all clocks had passed it then */
    uint64_t confirmed_horizon; /* raised then (horizon.c) */
    uint64_t purged_ns;    /* when a tombstone was last purged here; 0: never */

    struct ap_settlement settlement;

    uint32_t recoverer; /* recovery.c: as partition 0 last said; 0: it has not */
    bool has_asked;     /* and was answered */
};

struct ap_span { /* keys from `from` up to the next span's */
    struct kv_key from;
    struct ap_shard *shard; /* NULL: no AP partition is known there */
};

struct ap_layout {
    struct ap_span *spans;
    uint32_t count, capacity;
    uint64_t digest;          /* equal on nodes that know the same descriptors */
    uint64_t serial;          /* counts the shards that it has learned */
    struct ap_shard *retired; /* still to be deleted from the table */
    bool is_dirty;            /* the table is behind */
    uint64_t catalog_saved;   /* version of the list of keyspaces in the table */
};

/* NULL: not known. `end`, if given, is where the shard's span ends. Both are valid until the layout learns. */
struct ap_shard *ap_layout_find(const struct ap_layout *l, struct kv_slice key, struct kv_slice *end);
struct ap_shard *ap_layout_next(const struct ap_layout *l, uint32_t *cursor); /* each once; *cursor from 0 */
void ap_layout_learn(struct ap *ap, const struct descriptor *d);
void ap_layout_follow_map(struct ap *ap); /* learns from the shard map, and forgets dropped keyspaces with their rows */
bool ap_has_keyspaces(const struct worker *w);
void ap_layout_free(struct ap_layout *l);

int ap_shard_member(const struct ap_shard *s, uint32_t node); /* -1: none */
uint32_t ap_shard_others(const struct ap_shard *s);           /* all members but this node */
uint32_t ap_shard_other_owners(const struct ap_shard *s);
uint64_t ap_shard_digest(const struct ap_shard *s); /* of its id and epoch */
void ap_shard_changed(struct ap_layout *l, struct ap_shard *s);              /* it is to be stored again */
bool ap_shard_is_whole(const struct ap_layout *l, const struct ap_shard *s); /* no newer one has a part of its range */
static inline struct kv_range ap_shard_range(const struct ap_shard *s)
{
    return (struct kv_range){kv_key_slice(&s->descriptor.from), kv_key_slice(&s->descriptor.to)};
}
static inline uint64_t ap_epoch(const struct descriptor *d)
{
    return (uint64_t)d->range_epoch << 32 | d->conf_epoch;
}

/* layout_store.c: the layout and the list of keyspaces as rows of the table, under keyspace 0. */
void ap_layout_load(struct ap *ap); /* once the table is ready */
void ap_layout_save(struct ap *ap); /* as far as the table takes it */
bool ap_layout_save_generation(struct ap *ap); /* the losses of earlier ones are marked in the shards. False: later */
enum kv_err ap_layout_save_apart(struct ap *ap, struct ap_apart apart); /* sets ap.apart, unless it fails */

void ap_key_set(struct kv_key *k, struct kv_slice bytes); /* cut to the longest key */
#endif
