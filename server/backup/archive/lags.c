#include "server/backup/archive/lags.h"

const struct archive_lag *archive_lag_find(const struct archive_lags *lags, uint32_t keyspace)
{
    for (uint32_t i = 0; i < lags->count; i++)
        if (lags->at[i].keyspace == keyspace) return &lags->at[i];
    return NULL;
}

uint64_t archive_lags_moment_of(const struct archive_lags *lags, uint32_t keyspace, uint64_t moment_ms)
{
    const struct archive_lag *lag = archive_lag_find(lags, keyspace);
    return lag != NULL && lag->complete_ms < moment_ms ? lag->complete_ms : moment_ms;
}

uint64_t archive_lags_moment_of_all(const struct archive_lags *lags, uint64_t moment_ms)
{
    for (uint32_t i = 0; i < lags->count; i++)
        if (lags->at[i].complete_ms < moment_ms) moment_ms = lags->at[i].complete_ms;
    return moment_ms;
}

void archive_lags_put(struct kv_buf *out, const struct archive_lags *lags)
{
    kv_feed_put_number(out, lags->count);
    for (const struct archive_lag *lag = lags->at; lag < lags->at + lags->count; lag++) {
        kv_feed_put_number(out, lag->keyspace);
        kv_feed_put_number(out, lag->complete_ms);
        kv_feed_put_number(out, lag->bytes);
    }
}

void archive_lags_get(struct kv_feed_input *in, struct archive_lags *out)
{
    out->count = (uint32_t)kv_feed_get_number(in, sizeof out->at / sizeof out->at[0]);
    for (struct archive_lag *lag = out->at; lag < out->at + out->count; lag++) {
        lag->keyspace = (uint32_t)kv_feed_get_number(in, UINT32_MAX);
        lag->complete_ms = kv_feed_get_number(in, INT64_MAX);
        lag->bytes = kv_feed_get_number(in, INT64_MAX);
    }
}
