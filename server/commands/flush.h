#ifndef SERVER_COMMANDS_FLUSH_H
#define SERVER_COMMANDS_FLUSH_H
#include "storage/format/command.h"

/* The keys that a KVFLUSH or KVCLEAR entry deletes in a partition; the range points into `d` or `c`.
 * False: the range of a KVCLEAR is empty or does not begin in the partition. */
bool flush_range(const struct descriptor *d, const struct command *c, struct kv_range *out);
/* Where the dedup record of a KVCLEAR lives, or of an operation with KV_CMD_RECORDS.
 * False: the entry names no such key. */
bool flush_dedup_key(const struct command *c, struct kv_key *out);
/* The leader may add a third argument to KVCLEAR: encoded keys, as RESP bulk strings. Those of the range that
 * hold a placeholder of WATCH are put back, so that the watch of a missing key survives. */
struct exec;
void flush_keep_placeholders(struct exec *x, const struct command *c, struct kv_range range);
#endif
