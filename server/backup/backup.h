#ifndef SERVER_BACKUP_H
#define SERVER_BACKUP_H
#include "server/core/node.h"

/* One node's part in a backup (docs/guide/backup.md). kvctl takes all nodes through these steps together, each a
 * KVBACKUP with the arguments: 0, step, id of the backup. Every step may be repeated. Replies are JSON.
 *
 *   PREPARE   defers checkpoints, and wakes leaders. "ready": none is under way
 *   FENCE     stops proposals. "ready": all earlier ones are applied, and no transaction is committed but unresolved
 *   PIN       cuts a checkpoint, and keeps a view of it
 *   UNFENCE   lets writes go on. "ready": leaders without a lease have heard from their quorums. Then "ranges": the
 *             partitions that this node has led since it was drained. As of PIN, "copies": the applied index of each
 *             replica; "ap": the AP ranges that it owned with all their rows
 *   SALVAGE   keyspace id, from, to, element: a page of records (page.h). Keyspace 0 has the rows of partition 0
 *   KEYED     the same for the records of idempotency keys
 *   END       releases the view
 *
 * A node whose reply says that it "leads" nothing may be left out, as if it were down.
 * None of this is logged. A fence lapses by itself, and so does a backup whose kvctl has gone silent. */
void backup_start(struct request *r);
void backup_tick(struct worker *w, uint64_t now_ns);
void backup_free(struct worker *w); /* after store_close() */
#endif
