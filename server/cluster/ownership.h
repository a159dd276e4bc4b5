#ifndef SERVER_CLUSTER_OWNERSHIP_H
#define SERVER_CLUSTER_OWNERSHIP_H
#include "server/commands/catalog/exec_owners.h"
#include "server/core/node.h"

/* The ownership rows (commands/catalog/exec_owners.h), as the local replica of partition 0 has applied them. Only at
 * its leader, once that has caught up, are they complete. See docs/design/ownership.md.
 *
 * (1) Of the rows that cover a key, the one with the highest range epoch lists every node on which the key's partition
 *     has a member.
 * (2) A row is *current* until rows of higher range epochs cover all its keys, or its keyspace is dropped. An obsolete
 *     row never becomes current again.
 * (3) Keys without a row are of a partition that began before the rows did, and whose leader has not been heard since.
 *
 * Returned rows are valid until partition 0 applies its next entry. Cursors start at 0. */
bool ownership_init(struct worker *w); /* false: out of memory */
void ownership_free(struct worker *w);
enum kv_err ownership_load(struct worker *w); /* partition 0 was opened, or restored from a snapshot */
void ownership_observe(struct worker *w, const struct store_op *ops, uint32_t count); /* the effects of its entry */

const struct owner_row *ownership_next(const struct worker *w, uint32_t *cursor); /* the current rows, in key order */
const struct owner_row *ownership_next_obsolete(const struct worker *w, uint32_t *cursor);
/* Of the current rows that have keys of `d` and are later than it, the last in key order; NULL: none. */
const struct owner_row *ownership_last_later(const struct worker *w, const struct descriptor *d);
uint64_t ownership_changed_ns(const struct owner_row *row); /* when this node read it */
bool ownership_is_adopted(const struct worker *w); /* OWNERSET ADOPT has been applied */
/* The keyspaces with keys by (3), if that node may hold them. */
const struct kv_keyspace *ownership_next_unlisted(const struct worker *w, uint32_t node, uint32_t *cursor);
bool ownership_covers(const struct worker *w, const struct kv_keyspace *k); /* it has no keys by (3) */
bool ownership_is_superseded(const struct worker *w,
                             const struct descriptor *d); /* a later range epoch has some keys */
/* Its row has `d`, and lists no incoming node. True of partition 0, which has no row. */
bool ownership_confirms(const struct worker *w, const struct descriptor *d);
/* Whether the first members of a keyspace's partition may create empty replicas. Once false, it stays so. */
bool ownership_may_begin(const struct worker *w, const struct descriptor *first);

/* A leader has announced `d`. Every replica of partition 0 keeps it until a row has it, since any may lead next. */
void ownership_hear(struct worker *w, const struct descriptor *d);
/* Forgets what the rows have meanwhile, and returns up to `max` of the other descriptors. They are valid until the next
 * call of either function. */
uint32_t ownership_news(struct worker *w, const struct descriptor **out, uint32_t max);
#endif
