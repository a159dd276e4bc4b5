#ifndef KVCTL_SOURCE_H
#define KVCTL_SOURCE_H
#include "client/base/key.h"
#include "tools/kvctl/migrate/connection.h"

/* The Redis side of a migration: one server, or the primaries of a Redis Cluster. Each is a shard. Shards are numbered
 * in the order of their first slots, so a failover keeps their numbers. */
enum { SOURCE_SHARDS_MAX = 256, SOURCE_ID_BYTES = 40, SOURCE_SENTINELS_MAX = 16 };

/* Every Sentinel announces its master here every two seconds, and the master passes that on to its replicas. */
#define SENTINEL_CHANNEL "__sentinel__:hello"
struct announcement {
    struct endpoint sentinel, master;
    struct kv_slice name; /* of the master; borrowed from the message */
    uint64_t epoch;       /* grows with each failover */
};

struct source {
    struct endpoint seed;
    struct credentials credentials;
    bool is_cluster;
    uint32_t sentinel_count; /* If the seed is a Sentinel, `sentinels` holds the seed and its peers. */
    struct endpoint sentinels[SOURCE_SENTINELS_MAX];
    bool needs_majority;     /* One Sentinel may be cut off, so a majority of them must name the master. */
    bool has_acked_trims;    /* XTRIM and XADD have the option ACKED, or the version is unknown */
    bool has_pending_pages;  /* It is Redis 6.2 or later, or unknown, so XPENDING can go on behind an id. */
    uint64_t clock_start_ms; /* the source's Unix time less kvctl_now_ms() */
    uint32_t shard_count;
    struct endpoint shards[SOURCE_SHARDS_MAX];
    uint16_t shard_of_slot[KV_SLOTS];
    struct connection failed; /* its `code` and `why` explain a call that returned false */
};

/* Asks the seed, or else the shards or Sentinels that are known, which shards there are.
 * A failure changes nothing. */
bool source_discover(struct source *s);
/* Fails with EXIT_CONDITION while a shard moves a slot. Shards that do not answer pass, unless `needs_all`. */
bool source_is_settled(struct source *s, bool needs_all);
uint64_t source_now_ms(const struct source *s); /* by its clock, if INFO shows that */
uint64_t source_layout(const struct source *s); /* a digest of which slots belong together */
uint32_t source_shard_of(const struct source *s, struct kv_slice key);
/* How far the shard's replication stream has got, and the id of its history. With `asks_primary`, a replica does not
 * answer for itself, since it may lack the last writes. */
bool source_position(struct source *s, uint32_t shard, bool asks_primary, char id[SOURCE_ID_BYTES + 1],
                     uint64_t *offset);
/* Whether a migrator that has not got beyond `offset` still acknowledges the stream of the first shard. */
bool source_has_migrator(struct source *s, uint64_t offset);
/* Returns the offset up to which the shard has the history `id`, if a failover has ended that history there; else 0. */
uint64_t source_fork_offset(struct source *s, uint32_t shard, const char *id);
/* Finds out whether the primary of the first shard has this address. */
bool source_primary_is(struct source *s, const struct endpoint *at, bool *is_same);

/* sentinel.c */
static inline bool source_has_sentinel(const struct source *s)
{
    return s->credentials.master[0] != '\0';
}
bool sentinels_ask(struct source *s, struct endpoint *master);
bool announcement_parse(struct kv_slice message, struct announcement *out); /* false: the message is malformed */
/* Takes the text up to the next separator off the front, and drops the separator. */
struct kv_slice text_split(struct kv_slice *text, char separator);

/* The value of a field in the text of INFO; empty if there is none. */
struct kv_slice source_info_field(struct kv_slice info, const char *name);
#endif
