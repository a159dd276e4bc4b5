#ifndef KVCTL_FEED_H
#define KVCTL_FEED_H
#include "tools/kvctl/kvctl.h"

int watch_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);

/* Sets wanted->feed_ms from --feed, if that is given. False: said why. */
bool feed_option(struct kvctl *k, const struct args *a, struct kv_keyspace *wanted);
/* Applies --feed to the keyspace, and waits until every node knows. `prints`: it is all that was asked for. */
int feed_alter(struct kvctl *k, const struct args *a, const struct kv_keyspace *current, bool prints);
void feed_describe(const struct kv_keyspace *s, struct kv_buf *out); /* a line, if it has a feed */

/* keyspace.c: waits until every node that answers has that state of the catalog. */
int keyspace_await_catalog(struct kvctl *k, uint64_t directory);
#endif
