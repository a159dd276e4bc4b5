#ifndef SERVER_CORE_ACCESS_MIRROR_H
#define SERVER_CORE_ACCESS_MIRROR_H
#include "server/core/access_table.h"

/* Brings the users, limits and settings of a standby's table in line with its source's.
 *
 * (1) A row that the source had in `before` is the source's. It changes and goes as it does there.
 * (2) Any other row is the standby's own, and stays unless the source now has a row with its key.
 * (3) Keys, grants and attributes go with their user, even if they are the standby's own.
 * (4) The nodes' files and ACCESS_ROLE belong to each cluster, and a closed table is never opened.
 *
 * `own` borrows words from `source`. False: out of memory. */
[[nodiscard]] bool access_mirror(struct access_table *own, const struct access_table *before,
                                 const struct access_table *source);
/* Takes the changes from `before` to `after` back in `own`, except in rows that have changed again since. (3) and (4)
 * hold too. `own` borrows words from `before`. False: out of memory. */
[[nodiscard]] bool access_revert(struct access_table *own, const struct access_table *before,
                                 const struct access_table *after);
#endif
