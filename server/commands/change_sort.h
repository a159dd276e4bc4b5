#ifndef SERVER_COMMANDS_CHANGE_SORT_H
#define SERVER_COMMANDS_CHANGE_SORT_H

/* Reorders the changes of an entry so that a memtable takes them faster. They leave the same rows.
 *
 * Call it only just before the store applies them. Until then their order is replicated state, which no release may
 * change, because the archive encodes the changes into rows. */
struct exec;
void changes_sort(struct exec *x);
#endif
