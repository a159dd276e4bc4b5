#ifndef KVCTL_LIBRARIES_H
#define KVCTL_LIBRARIES_H
#include "client/wire/txn.h"
#include "tools/kvctl/kvctl.h"

/* kvd's function libraries, for import, export and migration. They belong to the cluster, not to a keyspace. */

/* Runs FUNCTION with these arguments. An error reply becomes KV_BAD_ARGUMENT, with its text in r->text. */
enum kv_err libraries_call(struct kvctl *k, const struct kv_slice *args, uint32_t count, struct kv_result *r);
/* Whether a call failed because of its library or the user's rights, so that repeating it cannot help. */
bool libraries_is_refusal(const struct kv_result *r);
/* Appends the records of all libraries, as an RDB file holds them. */
enum kv_err libraries_dump(struct kvctl *k, struct kv_buf *out, struct kv_result *r);
#endif
