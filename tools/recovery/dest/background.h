#ifndef KVCTL_DEST_BACKGROUND_H
#define KVCTL_DEST_BACKGROUND_H
#include "tools/recovery/dest/dest.h"

/* The threads behind dest_begin(). Each has a dest of its own, and so its own connection. */

/* Waits for a call that was begun, and replaces `out` with its result. KV_NOT_FOUND: the caller must make the call
 * itself, because it was not begun, or has failed. KV_CLOSED: `waiting` returned false. */
enum kv_err background_collect(struct dest *d, enum dest_call call, const char *name, struct kv_buf *out);
/* Gives the objects in the result of a DEST_LIST to the listing. */
void background_listing_run(struct kv_slice result, const struct dest_listing *l);
void background_stop(struct dest *d);
#endif
