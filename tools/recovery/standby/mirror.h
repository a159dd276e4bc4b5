#ifndef SERVER_ARCHIVE_CLIENT_MIRROR_H
#define SERVER_ARCHIVE_CLIENT_MIRROR_H
#include "tools/recovery/standby/standby.h"

/* Gives a standby the keyspaces that its source has in the replay's catalog, with their settings. */

/* Drops and creates keyspaces, and makes the CP ones the loader's targets. *needs_base: one must be made anew although
 * the source has it, so nothing more is done until the position is cleared. */
enum kv_err mirror_keyspaces(struct standby *s, bool *needs_base);
/* Gives each name to the storage that mirrors the source's keyspace of that name, once that is whole here. */
enum kv_err mirror_names(struct standby *s);
enum kv_err
mirror_drop_hidden(struct standby *s); /* A promoted cluster has no use for the source's hidden keyspaces. */
bool mirror_is_named(struct standby *s, const struct role_pair *pair); /* Its source is no hidden keyspace. */
/* Does the part that concerns numbers and settings. */
enum kv_err mirror_settings(struct standby *s);
/* Replaces the loader's targets by the paired keyspaces, without the archive. They then take only this cluster's keys,
 * through loader_put_own(). A keyspace that has been dropped gets no target. */
enum kv_err mirror_own_targets(struct standby *s);
void mirror_remove_targets(struct standby *s);
#endif
