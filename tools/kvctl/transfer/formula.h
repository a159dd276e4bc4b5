#ifndef KVCTL_FORMULA_H
#define KVCTL_FORMULA_H
#include "client/base/slice.h"

/* Cells that a spreadsheet would run as formulas. In CSV, `--spreadsheet` puts an apostrophe before them. A cell that
 * already looks escaped gets one more, so removing one restores every cell exactly. */

/* An empty last column with this name tells import that the file is escaped. It survives saving in a spreadsheet. */
#define FORMULA_COLUMN "formulas_escaped"

/* It begins with = + - @ or their full-width forms, perhaps after spaces and control characters. */
bool formula_is(struct kv_slice cell);
bool formula_needs_escape(struct kv_slice cell);
struct kv_slice formula_unescape(struct kv_slice cell); /* a part of `cell` */
#endif
