#ifndef KVCTL_REPLY_H
#define KVCTL_REPLY_H
#include "client/base/json.h"
#include "tools/kvctl/kvctl.h"

/* RESP replies as text and JSON. The first two take one value off the front of `in`. */
void reply_text(struct kv_slice *in, struct kv_buf *out); /* escaped, on one line, without its end */
/* A map is an object, or an array of pairs unless all its keys are UTF-8 text. Too deep a reply fails the buffer. */
void reply_json(struct kv_slice *in, struct kv_json *json, const char *name);

bool reply_is_null(struct kv_slice reply);
/* Prints a whole reply in the chosen format, and returns an exit code. */
int reply_print(const struct kvctl *k, struct kv_slice reply);
#endif
