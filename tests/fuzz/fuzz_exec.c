#include <stdlib.h>

#include "tests/sim/commands/exec_trial.h"

/* Command execution under tiny limits: the input makes the generator's choices. With FUZZ_LOG set, it prints the
 * limits and commands. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char why[512];
    struct exec_trial_options o = {.tape = kv_slice(data, size), .log = getenv("FUZZ_LOG") != NULL ? stderr : NULL};
    if (exec_trial(&o, why, sizeof why)) return 0;
    (void)fprintf(stderr, "%s\n", why);
    abort();
}
