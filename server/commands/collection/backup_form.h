#ifndef SERVER_BACKUP_FORM_H
#define SERVER_BACKUP_FORM_H
#include "client/base/buf.h"
#include "server/commands/collection/element_key.h"
#include "server/commands/collection/element_shape.h"

/* Backups hold every collection in its plain form, a row for each element, which clusters of any feature level can
 * restore. KVRESTORE packs them again (exec_restore.c). */

/* Appends the last records of a key: the elements that its head holds, if any, and then its value.
 * False: the head is malformed, and nothing was appended. */
bool backup_form_put_value(struct kv_buf *out, struct kv_slice user_key, struct value v);
#endif
