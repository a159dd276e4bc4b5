#ifndef SIM_EXEC_TRIAL_H
#define SIM_EXEC_TRIAL_H
#include <stdio.h>

#include "client/base/slice.h"

/* Runs generated commands on one partition in memory under tiny limits: plainly, as a transaction in one entry, and as
 * a coordinator does, also over rows that change while it fetches them. A model must get the same replies and rows from
 * those that were not refused, and the rows must pass row_check.h. */
struct exec_trial_options {
    struct kv_slice tape; /* all choices are taken from it, and the trial ends with it */
    uint64_t seed;        /* or they come from this, for `rounds` */
    uint32_t rounds;
    FILE *log; /* NULL, or where each command is written before it runs */
};

/* False: `why` names the violation. */
bool exec_trial(const struct exec_trial_options *o, char *why, size_t why_size);
#endif
