#ifndef SERVER_EXEC_DIRECTORY_IMPL_H
#define SERVER_EXEC_DIRECTORY_IMPL_H
#include "server/commands/catalog/exec_directory.h"
#include "server/commands/exec_command.h"

/* What exec_directory.c (keyspaces made, dropped, told of) and exec_alter.c (altered) share. Those that return bool: false, stop. */
enum { DIRECTORY_WANTED_BYTES_MAX = 1 << 20 }; /* of a description */
static inline int directory_shown(struct kv_slice s)
{
    return (int)(s.size < 32 ? s.size : 32);
}
#define SHOWN(s) directory_shown(s), (s).size == 0 ? "" : (const char *)(s).data

bool directory_check_name(struct exec *x, const char *what, struct kv_slice name);
bool directory_check_list(struct exec *x, struct kv_keyspace *k);                /* delimiter, groups and the labels in them */
/* Of an AP keyspace: makes them numbers, and notes the words that they follow. `old` is NULL at creation. */
bool directory_check_quorums(struct exec *x, const struct kv_keyspace *old, struct kv_keyspace *k);
bool directory_refuse_twice(struct exec *x, const struct kv_keyspace *k);        /* a label that is listed twice, by name */
bool directory_load(struct exec *x, struct kv_slice name, struct exec_entry *e); /* the live row of a keyspace */
/* The names, as they are to be: without `leave`, and with `add`; size 0 for none. */
bool directory_put_names(struct exec *x, struct kv_slice names, struct kv_slice leave, struct kv_slice add);
bool directory_touch_names(struct exec *x); /* the same list as of this entry, so all nodes read the rows again */
void directory_reply(struct exec *x, const struct kv_keyspace *k);

/* Ends all jobs of those keyspaces. */
bool directory_end_jobs(struct exec *x, const uint32_t *keyspaces, uint32_t count, struct kv_arena *arena);

/* exec_restores.c. Refuses the name of a hidden keyspace unless its restore is loading. */
bool restores_allow_hidden(struct exec *x, struct kv_slice name, struct kv_arena *arena);
/* Refuses if a restore needs the keyspace, which may hold the last copy of the keys that were replaced. */
bool restores_allow_drop(struct exec *x, const struct kv_keyspace *hidden, struct kv_arena *arena);
bool restores_end_ids(struct exec *x, struct kv_slice name); /* Deletes the keyspace's row of EXEC_ROW_IDS. */

/* exec_restore_undo.c. These keep the users and the functions as they are before or after that restore changes them. */
bool undo_keep_before(struct exec *x, uint32_t restore);
bool undo_keep_after(struct exec *x, uint32_t restore);
bool undo_has_state(struct exec *x, uint32_t restore);
/* Takes back what restore `undone` has changed of them, as a change of restore `undo`. */
bool undo_revert(struct exec *x, uint32_t undone, uint32_t undo);
bool undo_forget(struct exec *x, uint32_t restore);

/* exec_settings.c */
struct directory_list {
    struct kv_keyspace *list; /* without `default` */
    uint32_t count;
};
/* Reads the keyspaces that EXEC_ROW_NAMES or EXEC_ROW_HIDDEN names. */
bool directory_list_load(struct exec *x, const char *names_row, struct kv_arena *arena, struct directory_list *out);
bool directory_put_keyspace(struct exec *x, const struct kv_keyspace *k);
bool settings_check_budget(struct exec *x, const struct kv_keyspace *k);
bool settings_before_create(struct exec *x, struct kv_keyspace *k, struct kv_arena *arena); /* settles its number */
bool settings_before_drop(struct exec *x, const struct kv_keyspace *k, struct kv_arena *arena);
#endif
