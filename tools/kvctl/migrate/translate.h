#ifndef KVCTL_TRANSLATE_H
#define KVCTL_TRANSLATE_H
#include "client/wire/migration.h"
#include "tools/kvctl/load/transaction.h"

/* Keys that begin with CHECKPOINT_KEY serve as scratch space within one write. */

/* While kvd follows, only the source decides that a key has expired, and it sends a DEL then. If kvd's clock decided, a
 * late PERSIST would find its key gone, and a late INCR would create it anew. Every deadline is therefore stored
 * suspended: 10^18 ms later. It still moves with its key through RENAME, COPY and KEEPTTL. The same holds for the
 * deadlines of hash fields, which the source ends with HDEL. */
uint64_t deadline_suspend(uint64_t deadline_ms);
uint64_t deadline_resume(uint64_t stored_ms); /* any that is not suspended stays as it is */

/* A command of the replication stream. */
struct write {
    struct kv_slice name;
    const struct kv_slice *args;
    uint32_t count;
};
bool word_is(struct kv_slice word, const char *name); /* in any case */

struct kv_slice write_key(const struct write *w); /* the first, for messages; else the first argument */

/* Appends commands with the same effect. The source sends only writes that succeeded, so their conditions are dropped.
 * Returns NULL, or why kvd cannot apply the write; then nothing is appended.
 * The number and shape of the commands depend on the write alone, since a checkpoint may count them. */
const char *translate(const struct write *w, uint64_t wall_ms, struct transaction *out);

extern const char translate_malformed[]; /* one of its reasons */

/* translate_stream.c, for translate() */
const char *translate_xadd(const struct write *w, uint64_t wall_ms, struct transaction *out);   /* and XTRIM */
const char *translate_xdelex(const struct write *w, uint64_t wall_ms, struct transaction *out); /* and XACKDEL */
const char *translate_xclaim(const struct write *w, uint64_t wall_ms, struct transaction *out);
const char *translate_xnack(const struct write *w, uint64_t wall_ms, struct transaction *out);
#endif
