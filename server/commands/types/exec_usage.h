#ifndef SERVER_EXEC_USAGE_H
#define SERVER_EXEC_USAGE_H
#include "client/base/buf.h"

/* MEMORY is a command of the Redis gateway, but MEMORY USAGE names a key and runs as KVUSAGE. `a` are the arguments
 * behind MEMORY, so the key is a[1]. */
bool usage_is_meant(const struct kv_slice *a, uint32_t n);
/* Checks the other arguments. False: it has appended an error to `reply`. */
bool usage_check(const struct kv_slice *a, uint32_t n, struct kv_buf *reply);
#endif
