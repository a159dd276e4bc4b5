#ifndef RECOVERY_STANDBY_ROLE_ROW_H
#define RECOVERY_STANDBY_ROLE_ROW_H
#include "server/backup/archive/role.h"
#include "tools/recovery/archive/link.h"

/* Reads and changes the role of a cluster. */
struct role_row {
    struct role role;
    struct kv_buf bytes; /* as last read or written */
};
enum kv_err role_read(struct archive_link *l, struct role_row *row);
/* Stores row->role, with changes to the rows of the role (protocol.h). It waits for an election. KV_CONDITION: another
 * process has changed the role, and nothing is stored. */
enum kv_err role_write(struct archive_link *l, struct role_row *row, struct kv_slice changes);
/* Appends the change that sets a row of the role, or deletes it if the payload is empty. */
void role_change_put(struct kv_buf *changes, const char *name, struct kv_slice payload);
enum kv_err role_write_changes(struct archive_link *l, struct role_row *row, struct kv_buf *changes); /* frees them */
void role_close(struct role_row *row);
/* Fails with KV_CONDITION and a message that begins with `refusal`, unless the cluster is a primary. */
enum kv_err role_require_primary(struct archive_link *l, const char *refusal);
enum kv_err role_waive_archiver(struct archive_link *l); /* Clears `wants_archiver` of a primary. */
#endif
