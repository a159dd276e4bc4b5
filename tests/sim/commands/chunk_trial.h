#ifndef SIM_CHUNK_TRIAL_H
#define SIM_CHUNK_TRIAL_H
#include "tests/sim/commands/model.h"

/* Runs a command in chunks on a model, as txn/commit/large.c does on a cluster. After each chunk its keys must still
 * have their old values. */
enum chunk_trial_outcome {
    CHUNK_TRIAL_DONE,    /* the RESP2 reply is appended */
    CHUNK_TRIAL_SKIPPED, /* it cannot run in chunks, and nothing has changed */
    CHUNK_TRIAL_FAILED   /* m->why says how */
};
enum chunk_trial_outcome chunk_trial_run(struct model *m, const struct grammar_command *c, struct kv_buf *reply);

/* Whether the key has the same value, encoding and deadline in both. */
bool chunk_trial_agree(struct model *a, struct model *b, struct kv_slice key);
#endif
