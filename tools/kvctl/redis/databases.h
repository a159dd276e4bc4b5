#ifndef KVCTL_DATABASES_H
#define KVCTL_DATABASES_H
#include "client/wire/eviction.h"
#include "tools/kvctl/kvctl.h"

/* Which keyspace stands for which numbered database of Redis, and a handle for each. Databases 0 to 15 are what
 * SELECT finds, but a number that a keyspace has only inherited from its id does not count. With --keyspace there is
 * only one database: that of --db, or 0. */
struct databases {
    struct kvctl *k;
    bool has_only; /* --db: the others are left out */
    bool may_lack_keyspace; /* a missing --keyspace is no error for databases_limits() */
    uint32_t only;
    uint32_t timeout_ms;                     /* of k->kv, which gets it back after a request to partition 0 */
    struct kv *handles[KV_DATABASE_MAX + 1]; /* private */
    char holders[KV_DATABASE_MAX + 1][KV_NAME_BYTES_MAX + 1]; /* private: named keyspaces with a number; "": none */
};

enum { CATALOG_TIMEOUT_MS = 30000 }; /* for partition 0: longer than a failover */

struct database_limits {
    bool exists;
    bool is_ap, is_protected, has_feed;
    uint64_t budget_bytes;
    enum kv_eviction eviction;
    bool is_multivalue; /* AP: a put adds a sibling or a member */
    uint32_t value_bytes_max;
};

/* All that return an int return an exit code, and have explained a failure. */
/* Reads --db, and connects. */
int databases_open(struct databases *d, struct kvctl *k, const struct args *a);
void databases_close(struct databases *d);
bool databases_is_left_out(const struct databases *d, uint32_t number);
/* False: no keyspace stands for it. */
bool databases_name(const struct databases *d, uint32_t number, char name[KV_NAME_BYTES_MAX + 1]);
/* The next two need a number that has a name. A keyspace that does not exist has the limits that it would get. */
int databases_limits(struct databases *d, uint32_t number, struct database_limits *out);
/* Creates db1 to db15 as SELECT does. Each handle has its own loop: finish the calls on one before turning another. */
int databases_handle(struct databases *d, uint32_t number, struct kv **out);
#endif
