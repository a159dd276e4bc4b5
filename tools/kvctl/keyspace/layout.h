#ifndef KVCTL_LAYOUT_H
#define KVCTL_LAYOUT_H
#include "tools/kvctl/kvctl.h"

const char *layout_text(const struct kv_keyspace *s);                      /* NULL: its kind has no layout */
bool layout_parse(struct kvctl *k, const char *word, enum kv_layout *out); /* false: it has said why not */
/* Sets the layout of `current`, and waits until all nodes know. Returns an exit code. */
int layout_alter(struct kvctl *k, const struct kv_keyspace *current, enum kv_layout layout, bool prints);
#endif
