#ifndef SERVER_BACKUP_FORM_H
#define SERVER_BACKUP_FORM_H
#include "client/base/buf.h"
#include "server/commands/collection/element_key.h"
#include "server/commands/collection/element_shape.h"
#include "server/commands/types/pieces.h"

/* Backups hold every collection in its plain form, a row for each element, which clusters of any feature level can
 * restore. KVRESTORE packs them again (exec_restore.c). */

/* Appends what a row stands for to the open record of elements. False: it is malformed. */
bool backup_form_put_element(struct kv_buf *out, const struct value *head, struct kv_slice suffix,
                             struct kv_slice payload);
/* Appends the last records of a key: the elements that its head holds, if any, and then its value.
 * False: the head is malformed. After either failure `out` is of no use. */
bool backup_form_put_value(struct kv_buf *out, struct kv_slice user_key, struct value v);
/* Appends the last record of a string over VALUE_WHOLE_BYTES_MAX, which follows `count` pieces. */
void backup_form_put_string_head(struct kv_buf *out, struct kv_slice user_key, struct value v, const struct pieces *p,
                                 uint64_t count);
#endif
