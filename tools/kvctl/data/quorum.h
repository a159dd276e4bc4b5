#ifndef KVCTL_QUORUM_H
#define KVCTL_QUORUM_H
#include "client/base/json.h"
#include "tools/kvctl/kvctl.h"

/* What the commands on keys share: quorums, the node to ask, receipts, siblings. */

/* kvctl_open(), with --read-quorum, --write-quorum, --via and --receipt applied. Returns an exit code. */
int quorum_open(struct kvctl *k, const struct args *a);
/* Applies those options of `k` to its open handle. */
void quorum_apply(struct kvctl *k);
bool quorum_warn(const struct kvctl *k, const struct kv_keyspace *s); /* true: R + W <= N, and it has said so */

/* With --receipt, reports how the request was served: as the next member of `record`, which is for -o json, or on
 * stderr if that is NULL. */
void receipt_report(const struct kvctl *k, const struct kv_result *r, struct kv_json *record);

/* `get` in a keyspace whose keys can have several values. False: it is not one; else *code is the exit code. */
bool siblings_get(struct kvctl *k, struct kv_slice key, bool is_raw, int *code);
#endif
