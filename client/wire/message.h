#ifndef KV_MESSAGE_H
#define KV_MESSAGE_H
#include "client/base/arena.h"
#include "client/base/buf.h"
#include "client/base/err.h"
#include "client/base/key.h"
#include "client/base/op.h"
#include "client/wire/quorum.h"

/* The client protocol as plain structs, and their conversion to and from the
 * protobuf messages of kv.proto. Slices of a decoded message point into the
 * frame or the arena: valid as long as both. */
enum kv_frame_kind { /* the first byte of every frame */
                     KV_FRAME_REQUEST = 1,
                     KV_FRAME_REPLY = 2,
                     KV_FRAME_PING = 3, /* 8 bytes echoed back as PONG: connection health */
                     KV_FRAME_PONG = 4,
                     KV_FRAME_DRAIN = 5,    /* the node is going away: finish and dial another */
                     KV_FRAME_PEER = 16,    /* from here on node to node only: server/peer.proto */
                     KV_FRAME_FAULT = 17,   /* server/cluster/net/fault.h */
                     KV_FRAME_BUSY = 18,    /* on a keepalive's connection: server/cluster/net/keepalive.h */
                     KV_FRAME_PIECE = 19,   /* of any other frame: server/cluster/net/flows.h */
                     KV_FRAME_TUNNEL = 20,  /* opens a tunnel: server/cluster/net/tunnel.h */
                     KV_FRAME_CULPRIT = 21, /* on a keepalive's connection: a hash of 64 bits, little-endian */
                     KV_FRAME_PROCESS = 22  /* begins a link: server/cluster/net/admission.h */
};

/* What a read may return. All but the first are answered by any replica, which says what it held to. */
enum kv_level { KV_LEVEL_LINEARIZABLE,          /* all that was acknowledged before it was asked; the leader answers */
                KV_LEVEL_LEASE,                 /* the same, by a replica whose leader says under its lease how far it must be */
                KV_LEVEL_BOUNDED,               /* what was true at most `bounded_ms` ago, or since it was asked */
                KV_LEVEL_ANY };                 /* what the replica holds, however old */
const char *kv_level_text(enum kv_level level); /* "linearizable", "lease", "bounded", "any" */
/* "linearizable", "lease", "bounded:MS" or "bounded=MS", "any". False: none of these. */
bool kv_level_parse(struct kv_slice text, enum kv_level *level, uint32_t *bounded_ms);
enum kv_phase { /* where a request ended */
                KV_PHASE_NONE,
                KV_PHASE_PARSE,
                KV_PHASE_ROUTE,
                KV_PHASE_WAIT_LEADER,
                KV_PHASE_PROPOSE,
                KV_PHASE_REPLICATE,
                KV_PHASE_READ,
                KV_PHASE_APPLY,
                KV_PHASE_FORWARD
};
const char *kv_phase_text(enum kv_phase phase);

/* An idempotency key is remembered for five minutes of its partition's clock. Nothing is sent again under it
 * after four, lest it take effect twice. */
enum { KV_DEDUP_MS = 5 * 60 * 1000,
       KV_REPEAT_MS_MAX = 4 * 60 * 1000 };

enum { KV_REPLICAS_DEFAULT = 3 };
enum { KV_ARGS_MAX = 1 << 20,
       KV_REQUEST_ARENA_BYTES = 160 << 20, /* enough to decode a frame with that many arguments */
       KV_CLIENT_BYTES = 16,
       KV_NODES_MAX = 64,
       KV_REPLICAS_MAX = 16,
       KV_ZONES_MAX = 16, /* of a keyspace */
       KV_PARTITIONS_MAX = 1 << 16 };

struct kv_version { /* R16: compared lexicographically; {0,0} = no such key */
    uint32_t epoch;
    uint64_t index;
};
static inline int kv_version_cmp(struct kv_version a, struct kv_version b)
{
    if (a.epoch != b.epoch) return a.epoch < b.epoch ? -1 : 1;
    return a.index < b.index ? -1 : a.index > b.index;
}

/* Which earlier requests of its connection a request must not overtake (server/request/order.h). */
enum kv_order { KV_ORDER_NONE, KV_ORDER_CONNECTION, KV_ORDER_PARTITION };

/* How a request may share a batch or a log with its neighbours on the connection. */
enum kv_batching {
    KV_BATCH_ANY,
    KV_BATCH_AS_READ, /* It is an EXEC without writes. */
    KV_BATCH_NEVER    /* It needs a log entry of its own. */
};

struct kv_request {
    /* One line of memory: what each is asked on its way. */
    uint64_t id; /* chosen by the sender, returned in the reply */
    enum kv_op op;
    enum kv_level level;
    const struct kv_slice *args;
    uint32_t arg_count;
    uint32_t keyspace;
    uint64_t sequence; /* 0 = no idempotency key */
    uint8_t client[KV_CLIENT_BYTES];
    uint32_t hops;
    uint32_t predecessor_gap; /* Forwarded: it follows the request whose id is so much lower; 0: it follows none. */

    bool wants_receipt : 1; /* CP keyspaces fill kv_reply.quorum only on request */
    bool pinned : 1;        /* partition and range_epoch are set: refuse with WRONG_SHARD rather than re-route */
    bool is_poll : 1;       /* a pop, sent for the first time, and alone on its connection until it ends */
    bool expects_empty : 1; /* not on the wire: such a pop, and the one before it found nothing */
    unsigned batching : 2;  /* Not on the wire: enum kv_batching. */
    uint8_t read_quorum, write_quorum; /* AP keyspaces (quorum.h) */
    uint8_t order; /* enum kv_order */
    uint32_t partition, range_epoch;
    uint32_t bounded_ms;
    uint32_t deadline_ms; /* time left; 0 = the node's default */
    /* Not on the wire: */
    bool roams;        /* it came from a client that asks another node when this one cannot help */
    bool led_only;     /* of all keys only those of partitions that this node leads */
    uint16_t in_slot;  /* KEYS, DBSIZE: only this hash slot, plus one; 0: all */
    union {
        uint32_t keys_max;     /* KEYS: no more than these; 0: all */
        uint32_t first_sent_s; /* On the wire: a resent write was first sent at this Unix time. Otherwise it is 0. */
    };
};

struct kv_reply {
    uint64_t id;
    enum kv_err err;
    enum kv_applied applied;
    struct kv_slice value; /* one RESP3 value; empty with most errors */
    struct kv_version version;
    uint64_t expire_ms;
    uint32_t partition, range_epoch, node, leader;
    uint64_t index; /* of a write in its partition's log; 0: of several, or of none */
    enum kv_phase phase;
    enum kv_level level; /* achieved, of reads */
    uint32_t stale_ms;   /* at lease and bounded: how old what was read may have been, at most, when it was read */
    uint32_t retry_after_ms;
    struct kv_slice detail;
    struct kv_quorum_receipt quorum;
};

/* kv_result.is_unsure. The size of kv_reply is part of libkv's ABI and it has no padding, so an unsure read is one at
 * KV_LEVEL_ANY with this stale_ms. The wire and kv_result have a member of their own for it. */
#define KV_STALE_UNSURE UINT32_MAX
static inline bool kv_reply_is_unsure(const struct kv_reply *r)
{
    return r->level == KV_LEVEL_ANY && r->stale_ms == KV_STALE_UNSURE;
}
static inline uint32_t kv_reply_stale_ms(const struct kv_reply *r) /* 0: no bound is known */
{
    return kv_reply_is_unsure(r) ? 0 : r->stale_ms;
}

/* What becomes of a node's replicas; as on disk and on the wire. A removed node's row stays, so that it is refused by name. */
enum kv_node_state { KV_NODE_UP,
                     KV_NODE_CORDONED, /* gets no new replicas */
                     KV_NODE_DRAINING, /* and gives its own away */
                     KV_NODE_REMOVED };
/* What a node is for, as bits; as on disk and on the wire. */
enum kv_node_role { KV_NODE_STORAGE = 1,     /* may hold replicas of users' partitions */
                    KV_NODE_COORDINATOR = 2, /* and of partition 0 */
                    KV_NODE_GATEWAY = 4,     /* takes clients */
                    KV_NODE_ROLES_ALL = 7 };
enum { KV_NODE_CAPACITY_DEFAULT = 100,
       KV_NODE_CAPACITY_MAX = 10000 };
struct kv_node_info {
    uint32_t id;
    struct kv_slice host;
    uint16_t port, resp, resp_cluster;
    struct kv_slice key;
    struct kv_slice zone; /* up to KV_NAME_BYTES_MAX; empty: not told */
    uint32_t roles;       /* 0: not told, all of them */
    uint32_t capacity;    /* replicas are spread in proportion; up to KV_NODE_CAPACITY_MAX; 0: not told, counts as KV_NODE_CAPACITY_DEFAULT */
    enum kv_node_state state;
    struct kv_slice machine; /* up to KV_NAME_BYTES_MAX; empty: not told */
};
struct kv_partition_info {
    uint32_t id, keyspace, range_epoch, conf_epoch, leader;
    struct kv_slice from, to;
    uint32_t nodes[KV_REPLICAS_MAX];
    uint32_t node_count;
    uint32_t leaving; /* in joint consensus: the one of them that votes in the old configuration only; 0: none */
};
struct kv_label_group {
    struct kv_slice name;
    struct kv_label *labels;
    uint32_t label_count;
};
struct kv_replication {
    uint8_t replicas;                  /* 0: none is set */
    uint8_t read_quorum, write_quorum; /* numbers or words */
};
/* Whether requests across partitions have a say in where the partitions of a CP hash keyspace begin. */
enum kv_layout {
    KV_LAYOUT_UNSET, /* pinned. At creation: adaptive, unless a number of partitions is given */
    KV_LAYOUT_PINNED,
    KV_LAYOUT_ADAPTIVE
};
/* What a keyspace does at its budget. */
enum kv_eviction {
    KV_EVICTION_NONE, /* refuses growth */
    KV_EVICTION_LRU,
    KV_EVICTION_LFU,
    KV_EVICTION_TTL,          /* evicts the keys with the nearest deadlines, and no key without one */
    KV_EVICTION_VOLATILE_LRU, /* these two evict no key without a deadline either; from feature level 6 */
    KV_EVICTION_VOLATILE_LFU
};
struct kv_keyspace {
    uint32_t id;
    uint32_t database; /* as recorded; 0: nothing is. database.h says which number SELECT takes */
    struct kv_slice name;
    enum kv_key_kind kind;
    uint32_t partitions, first_partition; /* as they were at creation */
    uint32_t former_database;             /* a number that it has given up and is not yet free (database.h); 0: none */
    struct kv_slice *splits;              /* kind RANGE: user keys; partitions - 1 of them */
    uint32_t split_count;
    uint32_t budget_low;           /* kv_keyspace_budget() */
    struct kv_label_group *groups; /* kind LIST */
    uint32_t group_count;
    bool is_born_held;             /* made for a standby or a restore, which releases it (core/archive_hold.h) */
    bool is_protected;             /* against flushes and drops */
    bool allows_flushall;          /* of `default`: FLUSHALL empties it and db1 to db15 together */
    uint8_t eviction;              /* enum kv_eviction; NONE without a budget */
    struct kv_slice default_group; /* empty: labels that nobody listed are refused */
    uint8_t delimiter;
    bool is_target_implied; /* nobody chose `target`, so a cluster that is too small for it has no fault */
    uint16_t rest;          /* bucket of unlisted labels, if there is a default group */
    uint32_t replicas, value_bytes_max;
    uint32_t based_on; /* in KSALTER: kv_keyspace_digest() of what was read; 0: any. In KSCREATE: id to replace */
    uint64_t dedup_retention_ms;
    uint64_t idempotency_retention_ms; /* of keys that callers choose (txn.h); 0: the default, or no change */
    uint32_t nodes[KV_REPLICAS_MAX], node_count; /* those there were at creation */
    struct kv_slice zones[KV_ZONES_MAX];         /* where its replicas may be; none: anywhere */
    uint32_t zone_count;
    uint32_t budget_high;
    uint64_t stores[KV_REPLICAS_MAX]; /* has_stores: birthmarks of their directories; they were chosen among all nodes */
    bool has_stores;
    uint8_t former_replicas; /* in a logged KSALTER: the number that cancelling it declares; 0: as in the old row */
    bool sloppy;             /* a new AP keyspace is strict unless this is set; decoded, the opposite of `strict` */
    bool alters_strict;      /* in KSALTER: strict is taken, and nothing else */
    enum kv_mode mode;
    uint64_t feed_ms, feed_version;    /* retention of the change feed, 0: none; how often that has changed */
    bool alters_feed;                  /* in KSALTER: feed_ms is taken, and nothing else */
    struct kv_replication target;      /* what it grows to, if it was created or restored on too few nodes */
    enum kv_conflict conflict;         /* this and the next three: AP keyspaces only */
    uint8_t read_quorum, write_quorum; /* the cluster stores them as numbers */
    bool strict;                       /* fallback nodes never count towards a quorum */
    uint8_t read_rule, write_rule;     /* how the quorums were given (quorum.h) */
    uint8_t first_replicas;            /* that its partitions began with; 0: not recorded */
    uint8_t layout;                    /* enum kv_layout */
    bool alters_layout;                /* in KSALTER: layout is taken, and nothing else */
    struct kv_key_rule rule; /* made of the above by the decoder and by kv_keyspace_rule() */
};
/* The most bytes that a CP keyspace should hold; 0: no limit. The halves lie where the struct had padding, since its
 * size is part of libkv's ABI. */
static inline uint64_t kv_keyspace_budget(const struct kv_keyspace *k)
{
    return (uint64_t)k->budget_high << 32 | k->budget_low;
}
static inline void kv_keyspace_set_budget(struct kv_keyspace *k, uint64_t max_bytes)
{
    k->budget_high = (uint32_t)(max_bytes >> 32);
    k->budget_low = (uint32_t)max_bytes;
}
/* A restore gives the name of a keyspace to other storage, which has another id. Returns the id that the name had when
 * it was created. A request for that id reaches whichever storage has the name now. */
static inline uint32_t kv_keyspace_first_id(const struct kv_keyspace *k)
{
    return k->rule.first_id != 0 ? k->rule.first_id : k->id;
}
static inline bool kv_keyspace_is_default(const struct kv_keyspace *k)
{
    return kv_slice_eq(k->name, kv_str("default"));
}
static inline bool kv_keyspace_may_adapt(const struct kv_keyspace *k)
{
    return k->kind == KV_KEY_HASH && k->mode == KV_MODE_CP;
}
struct kv_map_info {
    struct kv_node_info *nodes;
    uint32_t node_count;
    struct kv_partition_info *partitions;
    uint32_t partition_count;
    struct kv_keyspace *keyspaces; /* all there are, if directory is not 0 */
    uint32_t keyspace_count;
    uint64_t directory;      /* of two maps the one with the higher number tells later */
    uint64_t nodes_version;  /* likewise, of the nodes; 0: as the configuration says */
    struct kv_slice cluster; /* id, 16 B; empty: not told */
    uint64_t wall_ms;        /* the cluster's time when the map was sent; 0: not told */
    uint32_t feature_level;  /* 0: not told */
};

/* Encoders append the kind byte and the message to `out`. */
void kv_request_encode(const struct kv_request *r, struct kv_buf *out);
void kv_reply_encode(const struct kv_reply *r, struct kv_buf *out);
void kv_map_encode(const struct kv_map_info *m, struct kv_buf *out); /* no kind byte: it is a reply's value bytes */
/* Decoders take the bytes behind the kind byte. KV_MALFORMED, KV_TOO_BIG (arena or
 * argument limit), KV_BAD_ARGUMENT (unknown op or enum value). */
enum kv_err kv_request_decode(struct kv_slice bytes, struct kv_arena *arena, struct kv_request *out);
enum kv_err kv_reply_decode(struct kv_slice bytes, struct kv_arena *arena, struct kv_reply *out);
enum kv_err kv_map_decode(struct kv_slice bytes, struct kv_arena *arena, struct kv_map_info *out);

void kv_node_encode(const struct kv_node_info *n, struct kv_buf *out);
enum kv_err kv_node_decode(struct kv_slice bytes, struct kv_arena *arena, struct kv_node_info *out);
const char *kv_node_state_text(enum kv_node_state state); /* "up", "cordoned", "draining", "removed" */
bool kv_node_state_parse(struct kv_slice text, enum kv_node_state *out);
/* One that tells no roles has all of them. */
static inline bool kv_node_has(uint32_t roles, enum kv_node_role role)
{
    return roles == 0 || (roles & (uint32_t)role) != 0;
}
enum { KV_NODE_ROLES_TEXT_BYTES = 32 };
/* "storage,coordinator,gateway", those it has in this order. */
void kv_node_roles_text(uint32_t roles, char out[KV_NODE_ROLES_TEXT_BYTES]);
/* Words in any order, each once. False: `bad` is the word at fault, empty: none is there. */
bool kv_node_roles_parse(struct kv_slice text, uint32_t *out, struct kv_slice *bad);

void kv_keyspace_encode(const struct kv_keyspace *k, struct kv_buf *out);
enum kv_err kv_keyspace_decode(struct kv_slice bytes, struct kv_arena *arena, struct kv_keyspace *out);
/* The reply to KSLIST. The list lives in the arena alone. */
enum kv_err kv_keyspace_list_decode(struct kv_slice reply, struct kv_arena *arena, struct kv_keyspace **list,
                                    uint32_t *count);
/* Sets k->rule, its labels in the arena. KV_TOO_BIG: the arena; KV_CONFLICT: a label twice. */
enum kv_err kv_keyspace_rule(struct kv_keyspace *k, struct kv_arena *arena);
/* Of the settings that KSALTER replaces together. Never 0. Replicas compare it, so its definition cannot change. */
uint32_t kv_keyspace_digest(const struct kv_keyspace *k);
/* A copy that lives in the arena alone; false: it refused. */
bool kv_keyspace_copy(const struct kv_keyspace *from, struct kv_arena *arena, struct kv_keyspace *out);
const char *kv_key_kind_text(enum kv_key_kind kind); /* "range", "hash", "list" */
#endif
