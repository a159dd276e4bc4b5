#ifndef SIM_MODEL_H
#define SIM_MODEL_H
#include "server/commands/txn/overlay.h"
#include "tests/sim/commands/grammar.h"

/* One partition in memory, on which commands run one at a time under the default limits. It is the reference for every
 * other way to run them. */
struct model {
    struct overlay rows;
    struct kv_key_rule rule;
    uint32_t feature; /* the level of its entries; at first the highest */
    uint64_t clock_ms;
    struct kv_version version;
    char why[400]; /* of the last failure */
};

void model_init(struct model *m, enum kv_key_kind kind);
void model_clear(struct model *m);          /* and frees its memory */
struct exec model_context(struct model *m); /* the inputs of exec_run(), without `reply` and `rows` */
/* Runs a command as a leader does, under the limits in force, and appends its reply in RESP2.
 * False: it failed, its reply is not one value, or it changed rows although it is a read or was refused. */
bool model_run(struct model *m, enum kv_op op, const struct kv_slice *args, uint32_t arg_count, struct kv_buf *reply);
/* The same under the default limits. */
bool model_run_unlimited(struct model *m, const struct grammar_command *c, struct kv_buf *reply);
/* Takes the RESP2 reply that a command got elsewhere. If that is a refusal by a limit or a fault, the model stays as it
 * is. Otherwise it runs the command. False: the replies differ. */
bool model_follow(struct model *m, const struct grammar_command *c, struct kv_slice reply);

/* Takes one whole value off RESP2 `replies`. Empty: there is none. */
struct kv_slice reply_take(struct kv_slice *replies);
bool reply_is_error_with(struct kv_slice reply, const char *text);
#endif
