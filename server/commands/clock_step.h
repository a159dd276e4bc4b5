#ifndef SERVER_COMMANDS_CLOCK_STEP_H
#define SERVER_COMMANDS_CLOCK_STEP_H
#include "server/commands/exec.h"
#include "storage/format/command.h"

/* The entries by which a leader sets its group clock back (expiry/clock_reset.h). Nothing else is written between the
 * leader's scan and the entry that it makes from it.
 *
 *   CLOCKSTEP keys key..                      deletes these expired keys and WATCH placeholders
 *   CLOCKSTEP fields key..                    removes due fields from these hashes, up to a limit
 *   CLOCKSTEP records from to [key sub row].. leaves only these dedup records in the range
 *   CLOCKSTEP set ms                          the group clock is now that */
#define CLOCK_STEP_KEYS    "keys"
#define CLOCK_STEP_FIELDS  "fields"
#define CLOCK_STEP_RECORDS "records"
#define CLOCK_STEP_SET     "set"

/* As exec_run(). `clock_ms` is the group clock. */
enum kv_err clock_step_run(struct exec *x, const struct command *c, uint64_t *clock_ms);
#endif
