#ifndef SERVER_TXN_SERIES_H
#define SERVER_TXN_SERIES_H
#include "server/commands/txn/txn_plan.h"

/* Transactions that run one after the other and commit together. Each sees the effects and the idempotency records of
 * those that were kept before it, and has its own reply, limits, effects and events:
 *
 *     err = txn_series_run(&series, plan, &context, sub, &result);
 *     if (err == KV_OK && the commit has room for result.effects) err = txn_series_keep(&series, &result);
 *
 * One that is not kept leaves no trace. */
struct txn_series {
    struct overlay effects; /* of all that were kept; a row that several wrote is there once */
};

void txn_series_init(struct txn_series *s, struct exec_state *base, uint64_t seed);
void txn_series_free(struct txn_series *s);
/* As txn_execute(), but over the series instead of context->state. Clears context->events first. */
enum kv_err txn_series_run(struct txn_series *s, const struct txn_plan *p, const struct exec *context,
                           const uint8_t *sequence_sub, struct txn_result *out);
/* Moves the effects of the last run into the series; the reply stays. KV_NO_MEMORY: the series is void. */
enum kv_err txn_series_keep(struct txn_series *s, struct txn_result *result);
/* Whether the last run creates a key that the series has deleted. Apply announces the new keys of a commit before its
 * other events, so while notifications are wanted, such a transaction belongs in the next commit. */
bool txn_series_recreates_key(const struct txn_series *s, const struct txn_result *result);
/* Whether its reply may show a version. The writes of a series to one key share a version, so behind such a member no
 * other may be kept that rewrites a key. */
bool txn_series_shows_versions(const struct txn_plan *p);
bool txn_series_rewrites_key(const struct txn_series *s, const struct txn_result *result); /* of the last run */
#endif
