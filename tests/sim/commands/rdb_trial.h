#ifndef SIM_RDB_TRIAL_H
#define SIM_RDB_TRIAL_H
#include "client/base/buf.h"

/* Checks of Redis's serialization on any bytes. They return NULL, or the violation. */

/* `value` is a payload without its footer. RESTORE must refuse it, or store sound rows that DUMP and RESTORE preserve.
 * Appends the reply of the first RESTORE. */
const char *rdb_trial_value(struct kv_slice value, struct kv_buf *reply);
/* `records` is a file without its magic. The reader must give the same items however the bytes are divided. */
const char *rdb_trial_file(struct kv_slice records);
/* Appends the value of one of the grammar's payloads. */
void rdb_trial_sample(uint64_t seed, struct kv_buf *value);
#endif
