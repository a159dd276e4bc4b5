#ifndef STORAGE_COMMAND_H
#define STORAGE_COMMAND_H
#include <assert.h>

#include "client/base/arena.h"
#include "client/base/buf.h"
#include "client/base/err.h"
#include "client/base/key.h"
#include "client/base/op.h"
#include "client/base/version.h"

/* Log commands and partition descriptors as plain structs, and their conversion to
 * and from the messages of command.proto. */
enum {
    COMMAND_FEATURE = KV_FEATURE_LEVEL, /* the highest feature level that this program applies */
    COMMAND_CLIENT_BYTES = 16,
    DESCRIPTOR_REPLICAS_MAX = 16
};
enum { STORE_ORIGINAL = 1 }; /* birthmark of a directory that was made when the cluster began: store_birthmark() */

struct command {
    enum kv_op op;
    const struct kv_slice *args;
    uint32_t arg_count;
    uint32_t keyspace, range_epoch;
    uint64_t stamp_ms, seed;
    uint64_t latest_ms; /* the latest of several clocks that disagree; 0: they do not */
    uint64_t archive_clock; /* server/core/archive_clock.h; 0: the cluster is not archived */
    uint32_t feature;
    uint8_t client[COMMAND_CLIENT_BYTES];
    uint64_t sequence; /* 0 = no idempotency key */
};
/* Under which a write is remembered beside its first key: client, sequence. Big-endian, as keys are (R10): the records of
 * a client at one key stand in the order they came, new ones behind, and those that expire side by side. */
enum { COMMAND_SUB_BYTES = COMMAND_CLIENT_BYTES + 8 };
void command_sub(const struct command *c, uint8_t sub[COMMAND_SUB_BYTES]);
void command_encode(const struct command *c, struct kv_buf *out);
/* Slices point into `bytes` or the arena. KV_MALFORMED; KV_VERSION: a later feature level; KV_TOO_BIG: arena. */
enum kv_err command_decode(struct kv_slice bytes, struct kv_arena *arena, struct command *out);

enum descriptor_kind { DESCRIPTOR_RANGE,
                       DESCRIPTOR_HASH,
                       DESCRIPTOR_LIST };
enum descriptor_role {
    DESCRIPTOR_VOTER,          /* in the (incoming) configuration */
    DESCRIPTOR_LEARNER,        /* receives the log, does not vote */
    DESCRIPTOR_VOTER_INCOMING, /* joint: votes in the new configuration only */
    DESCRIPTOR_VOTER_OUTGOING  /* joint: votes in the old configuration only, then is demoted, then gone */
};
struct descriptor_replica {
    uint32_t id, node;
    enum descriptor_role role;
    uint32_t succeeds; /* a learner's: the voter that goes when it comes; 0: none. See descriptor_awaits_rebuild() */
    uint64_t store;    /* store_birthmark() of the directory that it was given to; 0: not known */
};
struct descriptor {         /* what each write looks at comes last: what its owner keeps behind it is in the same line of memory then */
    struct kv_key from, to; /* to.size == 0: to the end */
    /* Merges (server/control/merge.h). */
    uint64_t frozen_index, frozen_ms;
    uint32_t frozen_left, frozen_epoch; /* by whom, and as of which range epoch, it may be absorbed */
    uint64_t merge_void, merge_done, merge_index;
    struct kv_slice list; /* kind LIST: a List, borrowed from the bytes it was decoded from; whoever keeps the descriptor longer keeps those */
    uint64_t dedup_retention_ms;
    uint32_t to_epoch; /* whoever ends at `to` has ended there since that range epoch */
    uint32_t conf_epoch, replica_next;
    uint32_t demoted; /* the id of the outgoing voter, once it is demoted (descriptor_has_demoted()) */
    uint32_t feature; /* the highest level of any entry applied; 0 means 1: descriptor_feature() */
    uint32_t first_partitions; /* of partition 0; 0 means KV_PARTITIONS_DEFAULT: descriptor_first_partitions() */
    struct descriptor_replica replicas[DESCRIPTOR_REPLICAS_MAX];

    uint32_t version_base;          /* descriptor_version_epoch() */
    uint64_t archive_clock;         /* the generation of its archive stream, and the time at which its segment began */
    uint64_t hold;                  /* server/core/archive_hold.h; 0: no restore ever held it */
    uint64_t feed_version, feed_ms; /* the keyspace's, as last logged here; feed_ms 0: no change feed */
    uint64_t frozen_merge; /* the right side's; 0: not frozen */
    uint32_t id, keyspace;
    enum descriptor_kind kind;
    uint32_t range_epoch, replica_count, value_bytes_max;
};
/* Returns the epoch in the versions of the partition's next writes. A split or a merge raises it by the range epoch,
 * and a restore or a standby's load by the base. */
static inline uint32_t descriptor_version_epoch(const struct descriptor *d)
{
    return d->version_base + d->range_epoch;
}
static_assert((int)DESCRIPTOR_RANGE == KV_KEY_RANGE && (int)DESCRIPTOR_HASH == KV_KEY_HASH &&
                  (int)DESCRIPTOR_LIST == KV_KEY_LIST,
              "one numbering");
/* Of partition 0: `default` was founded with the partitions from 1 to this. */
static inline uint32_t descriptor_first_partitions(const struct descriptor *d)
{
    return d->first_partitions == 0 ? KV_PARTITIONS_DEFAULT : d->first_partitions;
}
/* Of partition 0: the ids that it gives out are above this. */
static inline uint32_t descriptor_reserved_ids(const struct descriptor *d)
{
    return d->first_partitions > KV_PARTITIONS_DEFAULT ? d->first_partitions : KV_PARTITIONS_DEFAULT;
}
void descriptor_encode(const struct descriptor *d, struct kv_buf *out);
enum kv_err descriptor_decode(struct kv_slice bytes, struct descriptor *out); /* KV_MALFORMED, KV_TOO_BIG */
/* How the partition's user keys are encoded. Its labels lie in the arena. KV_MALFORMED, KV_TOO_BIG. */
enum kv_err descriptor_rule(const struct descriptor *d, struct kv_arena *arena, struct kv_key_rule *out);
/* A List from the labels of a rule whose buckets lie in [first, end), and its rest if that does. */
void descriptor_list_encode(const struct kv_key_rule *rule, uint32_t first, uint32_t end, struct kv_buf *out);
/* command_wire.c: the bytes of a message's last field of that number, inside `message`; size 0: none. */
struct kv_slice command_field_bytes(struct kv_slice message, uint32_t field);
static inline uint32_t descriptor_feature(const struct descriptor *d)
{
    return d->feature == 0 ? 1 : d->feature;
}

/* It is a voter once a joint configuration, if there is one, has ended. */
static inline bool descriptor_will_vote(const struct descriptor_replica *r)
{
    return r->role == DESCRIPTOR_VOTER || r->role == DESCRIPTOR_VOTER_INCOMING;
}

/* Both epochs as one number, which rises with every change of the range or of the members. */
static inline uint64_t descriptor_epochs(const struct descriptor *d)
{
    return (uint64_t)d->range_epoch << 32 | d->conf_epoch;
}

static inline bool descriptor_is_joint(const struct descriptor *d)
{
    for (uint32_t i = 0; i < d->replica_count; i++)
        if (d->replicas[i].role >= DESCRIPTOR_VOTER_INCOMING) return true;
    return false;
}

/* The last stage of a joint descriptor. For Raft only the new configuration counts, and the outgoing voter is a
 * learner. For everything else it is still a member, because replicas that missed this commit need its vote. */
static inline bool descriptor_has_demoted(const struct descriptor *d)
{
    for (uint32_t i = 0; i < d->replica_count; i++)
        if (d->replicas[i].id == d->demoted) return true;
    return false;
}

/* A learner, a voter that comes or one that goes: its members are being changed. */
static inline bool descriptor_is_changing(const struct descriptor *d)
{
    for (uint32_t i = 0; i < d->replica_count; i++)
        if (d->replicas[i].role != DESCRIPTOR_VOTER) return true;
    return false;
}
/* The birthmark of the directory that a replica was given to. 0: not known, or it is no member. */
static inline uint64_t descriptor_store_of(const struct descriptor *d, uint32_t replica)
{
    for (uint32_t i = 0; i < d->replica_count; i++)
        if (d->replicas[i].id == replica) return d->replicas[i].store;
    return 0;
}
/* A voter that names itself in `succeeds` is to be rebuilt once the quorum can spare it, which takes three members.
 * Earlier releases keep that mark and ignore it. */
static inline bool descriptor_awaits_rebuild(const struct descriptor *d, uint32_t index)
{
    const struct descriptor_replica *r = &d->replicas[index];
    return d->replica_count > 2 && r->role == DESCRIPTOR_VOTER && r->succeeds == r->id;
}
#endif
