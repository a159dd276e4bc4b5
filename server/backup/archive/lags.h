#ifndef SERVER_ARCHIVE_CLIENT_LAGS_H
#define SERVER_ARCHIVE_CLIENT_LAGS_H
#include "client/base/key.h"
#include "client/wire/feed.h"

/* A keyspace *lags* if the archive has gone on without it, because one of its partitions did not answer. It then has a
 * newest moment of its own. Transactions stay within one keyspace, so each is still restored whole or not at all. */
enum {
    ARCHIVE_LAG_AFTER_MS = 5000,
    ARCHIVE_LAG_BYTES_MAX = 256 << 20 /* a standby keeps these changes in memory until their keyspace catches up */
};

enum { ARCHIVE_KEYSPACES_MAX = 2 * KV_KEYSPACES_MAX }; /* with `default` and the hidden keyspaces of restores */

struct archive_lag {
    uint32_t keyspace;
    uint64_t complete_ms; /* the keyspace's newest moment */
    uint64_t bytes;       /* The size of the changes that were archived for the keyspace since it began to lag. */
};

struct archive_lags {
    struct archive_lag at[ARCHIVE_KEYSPACES_MAX];
    uint32_t count;
};
const struct archive_lag *archive_lag_find(const struct archive_lags *lags, uint32_t keyspace); /* NULL: none */
/* These return `moment_ms`, or the earlier newest moment of that keyspace, or of any keyspace. */
uint64_t archive_lags_moment_of(const struct archive_lags *lags, uint32_t keyspace, uint64_t moment_ms);
uint64_t archive_lags_moment_of_all(const struct archive_lags *lags, uint64_t moment_ms);
void archive_lags_put(struct kv_buf *out, const struct archive_lags *lags);
void archive_lags_get(struct kv_feed_input *in, struct archive_lags *out);
#endif
