#ifndef SERVER_MAP_H
#define SERVER_MAP_H
#include "server/cluster/replica.h"

/* The shard map of this node: every partition it knows, those that it holds a replica of and those that others told of.
 * About its own the replica is the authority (R12); about the others their leaders are, who tell all nodes of each new
 * descriptor and each change of leader, and anew when a link comes up and every few seconds. Of two descriptors of one partition the higher epoch
 * pair wins; a key is looked up where the range epoch is highest. Nothing of it is durable. Every descriptor in it
 * is committed, but may be outdated: a request that it sends astray is refused there and routed again. So the map never
 * proves that a node holds no replica; ownership.h does. */

struct load_asked { /* for a split or a merge */
    uint64_t ns;    /* when it last was; 0: never */
    uint32_t times; /* and how often, to no avail: what is done makes another range */
};

/* What a leader told of its partition; kept by who leads partition 0. */
struct load_report {
    uint32_t range_epoch;
    uint64_t told_ns;
    uint64_t rate; /* requests a second, rounded up */
    uint64_t keyless, would_cross; /* of those: so many name no key; have keys on both sides of `median` */
    bool has_bytes;
    uint64_t bytes;
    struct kv_slice median, middle; /* encoded keys where load and bytes are halved; size 0: none was told. Owned */
    bool is_lone;                   /* one key, or one slot, has most of the load: it cannot be halved */
    uint64_t cold_ns;               /* since when it is cold (coordinator.c); 0: it is not */
    struct load_asked asked;
    bool is_lone_said;
};
void load_report_free(struct load_report *r);

/* Transactions that nodes have coordinated, at a partition and the boundary where it begins (load_cross.c). */
struct load_tally {
    uint64_t count; /* told since the last step */
    double rate;    /* a second */
};
struct load_crossings {
    /* Counted here since they were last sent. */
    int64_t leaving;  /* those whose keys begin in it, less those whose keys end in it */
    uint64_t staying; /* those that do both */

    /* Kept by who leads partition 0. */
    struct load_tally across, inside; /* as in peer.proto */
    uint64_t told_ns, stepped_ns;
    uint64_t tied_ns;        /* since when the boundary should go (shaping.h); 0: it should not */
    uint64_t joins_until_ns; /* it is merged away before this, whatever is told meanwhile */
    struct load_asked asked;
};

struct partition { /* what each request looks at comes first, in one line of the processor's cache */
    alignas(64) uint32_t id;
    bool collects;
    struct request *collected;      /* writes of this turn, oldest first (request_collect.c); NULL: none */
    struct request **collected_end; /* where the next one is linked */
    struct replica *replica;        /* the replica here; NULL: none */
    uint32_t keyspace, range_epoch; /* of its descriptor, as of the last map_settle(); range_epoch 0: it has none */

    struct descriptor *told;  /* without one, or newer than that: as its leader last told; NULL: never. Owned */
    uint32_t leader;          /* likewise: its node; 0: unknown */
    uint64_t term;            /* of that leader */
    uint64_t announced_ns;    /* when it last told */
    enum obstacle obstacle;   /* as it last told */
    bool is_from_row;         /* `told` is: no replica has shown since that the partition is still there */
    bool has_ended;           /* what was told of it was overtaken by who holds all of its keys since: a merge */
    struct load_report *load; /* as its leader told who leads partition 0; NULL: never. Owned */
    struct load_crossings crossings;
};

enum { MAP_TELL_AGAIN_S = 10 }; /* between a leader's announcements, if nothing changes */
enum { NODE_SLOT_BLOCK = 64, NODE_SLOTS_MIXED = UINT16_MAX };
struct shard_map { /* worker.map */
    struct kv_map partitions;                        /* partition id -> struct partition (map.h) */
    struct kv_slab partitions_slab;                  /* they lie in it */
    uint16_t slot_blocks[KV_SLOTS / NODE_SLOT_BLOCK]; /* keyspace default: which of slot_partitions all slots of a block are of; few lines, since met at random */
    uint16_t slots[KV_SLOTS];                        /* the same of each slot, for blocks that are NODE_SLOTS_MIXED */
    struct partition *slot_partitions[KV_SLOTS + 1]; /* [0]: NULL, none known; a partition has a slot at least */
    struct partition **ranges;                       /* all whose ranges are known, by their start */
    uint32_t range_count;
    uint32_t slots_keyspace; /* the id that `default` had when the tables of slots were made */
    bool is_stale; /* the above is to be made anew */
    uint64_t generation; /* It counts the times that it was. */
};

struct replica *map_replica(const struct worker *w, uint32_t id); /* on this node; NULL: none */
struct partition *map_get(const struct worker *w, uint32_t id); /* NULL: never heard of */
struct partition *map_make(struct worker *w, uint32_t id);      /* heard of from now on; NULL: out of memory */
bool map_has_ended(const struct worker *w, uint32_t id);        /* by a merge, as who has its keys said, or a replica here knew; it never comes back */
/* The partition that holds an encoded key; NULL: not known. */
struct partition *map_find(const struct worker *w, struct kv_slice encoded);
/* Unlike map_find(), these count what leaders have announced and replicas here have yet to apply. */
const struct descriptor *map_newest_owner(const struct worker *w, struct kv_slice encoded);     /* NULL: not known */
/* Of all its keys. An owner that only a row tells of does not count: it may have lost its replicas. */
bool map_has_later_owners(const struct worker *w, struct kv_range range, uint32_t range_epoch);
/* Every key that the keyspace can have is in a known partition. */
bool map_is_whole(const struct worker *w, const struct kv_keyspace *k);
/* The one that holds what lies just before the key, if it ends there; NULL: not known, or it goes on. */
struct partition *map_ending(const struct worker *w, struct kv_slice encoded);
/* In order of their ranges, overlaps and all; NULL at the end. */
struct partition *map_at(const struct worker *w, uint32_t index);
static inline struct partition *map_slot(const struct worker *w, uint32_t slot) /* of keyspace `default` */
{
    uint16_t block = w->map->slot_blocks[slot / NODE_SLOT_BLOCK];
    return w->map->slot_partitions[block != NODE_SLOTS_MIXED ? block : w->map->slots[slot]];
}
const struct descriptor *map_descriptor(const struct partition *p); /* NULL: not known */
uint32_t map_leader(const struct partition *p);                     /* its node; 0: unknown */
enum obstacle map_obstacle(const struct partition *p);              /* of the replica here, or else of its leader */
bool map_is_silent(const struct partition *p); /* only a row tells of it: neither a replica here nor a leader */
/* A replica here may have changes yet to apply that its leader has announced, and a new one begins as old as its
 * snapshot. So whatever decides by a partition's members asks this. */
const struct descriptor *map_newest_descriptor(const struct partition *p);
/* A node to forward to: the leader, else one that is connected and holds a replica; 0: none. */
uint32_t map_way(const struct worker *w, const struct partition *p);
/* Its replica here can serve reads at levels below linearizable. */
bool map_serves(const struct partition *p);
/* The node to ask at such a level: of those connected that hold a voter the one that answers soonest (choice.h); 0: none. */
uint32_t map_nearest(const struct worker *w, const struct partition *p);
/* Neither a replica here nor a link to a node that has one, or a replica without contact: others may know better. */
bool map_is_out_of_touch(const struct worker *w, const struct partition *p, uint64_t now_ns);
bool map_is_led(const struct worker *w, const struct partition *p); /* by a node that this one can reach */
/* The announcement that a leader has stepped down is not repeated, so a node without a replica also goes by silence. */
bool map_is_led_lately(const struct worker *w, const struct partition *p);

void map_add_replica(struct worker *w, struct replica *replica);    /* a replica begins here */
void map_remove_replica(struct worker *w, struct partition *p); /* and ends; the partition stays known */
void map_changed(struct worker *w);                       /* a range changed: looked up anew from the next turn's end on, or map_settle() */
bool map_is_sound(const struct worker *w);                /* partitions say what their descriptors do */
void map_settle(struct worker *w);

void map_learn(struct worker *w, const struct descriptor *d, uint32_t leader, uint64_t term, enum obstacle obstacle);
/* A committed descriptor from a row of partition 0, or from a leader that has stepped down. `sender` does not lead the
 * partition; 0: this node. */
void map_learn_leaderless(struct worker *w, const struct descriptor *d, uint32_t sender);
/* A descriptor that no leader has announced: it only serves to look keys up, where nothing newer is known. */
void map_recall(struct worker *w, const struct descriptor *d);
void map_learn_leader(struct worker *w, uint32_t id, uint32_t leader); /* from a refusal; 0: nothing */
void map_forget(struct worker *w);                                     /* what was told of partitions of dropped keyspaces */
bool map_init(struct worker *w); /* false: out of memory */
void map_free(struct worker *w);
#endif
