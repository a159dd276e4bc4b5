#ifndef KVCTL_SETTINGS_H
#define KVCTL_SETTINGS_H
#include "client/base/json.h"
#include "client/wire/database.h"
#include "tools/kvctl/kvctl.h"

/* --database, --protect, --unprotect and --flushall. What returns an int returns an exit code, and has explained it. */
#define SETTINGS_ALONE_TEXT                                                                                            \
    "--database, --protect, --unprotect, --flushall, --max-value and a budget take no other change beside them; "      \
    "run two commands"

bool settings_parse(struct kvctl *k, const struct args *a, struct kv_keyspace *wanted);

/* keyspace alter */
bool settings_are_given(const struct args *a);
int settings_alter(struct kvctl *k, const struct args *a, const char *name);
/* Sends KSSET, and waits until every node that answers knows, and a former number is free. */
int settings_set(struct kvctl *k, struct kv_slice name, const char *setting, const char *value);

void settings_json(struct kv_json *json, const struct kv_keyspace *s, uint32_t database);
#endif
