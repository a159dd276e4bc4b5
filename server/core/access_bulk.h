#ifndef SERVER_CORE_ACCESS_BULK_H
#define SERVER_CORE_ACCESS_BULK_H
#include "server/core/access_table.h"

/* These functions of access_table.c let one change cover a thousand users without a pass over the table for each. */

/* Returns the next row for which access_row_describes() holds, or nullptr. `row` is nullptr at first. */
const struct access_row *access_table_next_of_user(const struct access_table *t, const struct access_row *row,
                                                   const char *user);
/* Puts all rows of `more`, as access_table_put() does. Returns false if memory ran out, and `t` is then unchanged. */
[[nodiscard]] bool access_table_merge(struct access_table *t, const struct access_table *more);
#endif
