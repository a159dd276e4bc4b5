#ifndef JEPSEN_STEPS_H
#define JEPSEN_STEPS_H
#include "jepsen/clients/workload.h"

/* Operations with f = HISTORY_TXN are lists of steps, each one command. Several steps are sent as one transaction. */
enum { STEP_ARGS_MAX = 4 };

struct step_command {
    enum kv_op op;
    struct kv_slice args[STEP_ARGS_MAX];
    uint32_t arg_count;
    char number[24];
};
/* `out` points into itself, the step and the chooser. */
void step_command(const struct step *s, const struct chooser *ch, struct step_command *out);

struct step_script {
    struct kv_slice args[2 + 2 * STEPS_MAX]; /* These are the arguments of EVAL. */
    uint32_t arg_count;
    char key_count[4], elements[STEPS_MAX][24];
};
/* Makes a script that replies as a transaction of the steps would. `out` points into itself and the operation. */
void steps_script(const struct op *op, struct step_script *out);

json_t *steps_invoked(const struct op *op); /* the value of the invoke */
/* The value of the ok, from the reply: an array for several steps, else the command's own. NULL: it makes no sense.
 * Clears `*is_applied` if the reply says that there was nothing to remove. */
json_t *steps_completed(const struct op *op, enum shape shape, struct kv_slice reply, struct chooser *ch,
                        bool *is_applied);
#endif
