#ifndef KV_DATABASE_H
#define KV_DATABASE_H
#include "client/wire/message.h"

/* Which keyspace a number of Redis's SELECT means. No two keyspaces have the same number.
 *
 * (1) `default` has 0, and db1 to db15 have the numbers in their names.
 * (2) Any other keyspace has the number that the operator gave it, or none.
 * (3) A keyspace from below feature level 5 records nothing. It inherits its id as its number, unless dbN has that.
 * (4) A number that a keyspace gives up is its `former_database` until every node knows. No other may take it so long.
 *
 * `list` is all keyspaces of the cluster. */
#define KV_DATABASE_NONE UINT32_MAX
enum { KV_DATABASE_NUMBER_MAX = 999999999 };

/* `default` or dbN: the keyspaces that FLUSHALL covers. */
static inline bool kv_is_plain_database(const struct kv_keyspace *k)
{
    return kv_keyspace_is_default(k) || kv_database_number(k->name) != 0;
}

static inline bool kv_database_is_inherited(const struct kv_keyspace *k)
{
    return k->database == 0 && !kv_is_plain_database(k);
}

/* Those that KSSET changes. */
static inline bool kv_keyspace_has_settings_of(const struct kv_keyspace *a, const struct kv_keyspace *b)
{
    return a->database == b->database && a->former_database == b->former_database &&
           a->is_protected == b->is_protected && a->allows_flushall == b->allows_flushall &&
           kv_keyspace_budget(a) == kv_keyspace_budget(b) && a->eviction == b->eviction;
}

uint32_t kv_database_of(const struct kv_keyspace *k, const struct kv_keyspace *list, uint32_t count);
/* NULL: no keyspace has that number. */
const struct kv_keyspace *kv_database_holder(uint32_t number, const struct kv_keyspace *list, uint32_t count);
/* "none", or a number from 1 to KV_DATABASE_NUMBER_MAX. */
bool kv_database_parse(struct kv_slice text, uint32_t *number);
#endif
