#ifndef KVCTL_SOURCE_H
#define KVCTL_SOURCE_H
#include "client/base/key.h"
#include "tools/kvctl/migrate/connection.h"

/* The Redis side of a migration: one server, or the primaries of a Redis Cluster. Each is a shard. Shards are numbered
 * in the order of their first slots, so a failover keeps their numbers. */
enum { SOURCE_SHARDS_MAX = 256, SOURCE_ID_BYTES = 40 };

struct source {
    struct endpoint seed;
    struct credentials credentials;
    bool is_cluster, is_sentinel;
    bool has_acked_trims;    /* XTRIM and XADD have the option ACKED, or the version is unknown */
    uint64_t clock_start_ms; /* the source's Unix time less kvctl_now_ms() */
    uint32_t shard_count;
    struct endpoint shards[SOURCE_SHARDS_MAX];
    uint16_t shard_of_slot[KV_SLOTS];
    struct connection failed; /* its `code` and `why` explain a call that returned false */
};

/* Asks the seed, or else the shards that are known, which shards there are. A failure changes nothing. */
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
/* The value of a field in the text of INFO; empty if there is none. */
struct kv_slice source_info_field(struct kv_slice info, const char *name);
#endif
