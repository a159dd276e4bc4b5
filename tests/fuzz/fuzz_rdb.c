#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>

#include "tests/sim/commands/rdb_trial.h"

/* The input is the records of an RDB file, and the value of a RESTORE. As pairs of offset and byte it also damages a
 * valid value, so that streams are reached without a corpus. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check(const char *why)
{
    if (why == NULL) return;
    (void)fprintf(stderr, "%s\n", why);
    abort();
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    enum { EDITS_BYTES_MAX = 16 };
    struct kv_buf value = {0}, reply = {0};
    if (sodium_init() < 0) abort();
    check(rdb_trial_file(kv_slice(data, size)));
    check(rdb_trial_value(kv_slice(data, size), &reply));
    if (size > 0 && size <= EDITS_BYTES_MAX) {
        rdb_trial_sample(data[0], &value);
        for (size_t i = 1; i + 1 < size; i += 2) value.data[data[i] % value.size] = data[i + 1];
        check(rdb_trial_value(kv_buf_slice(&value), &reply));
    }
    kv_buf_free(&value);
    kv_buf_free(&reply);
    return 0;
}
