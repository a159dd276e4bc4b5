#ifndef SERVER_COMMANDS_EVICT_H
#define SERVER_COMMANDS_EVICT_H
#include "client/base/endian.h"
#include "storage/format/value.h"

/* KVEVICT key version [key version..] deletes the keys that still have those versions, and replies with the number of
 * live ones among them. Only a leader logs it (eviction/victims.h). */
enum { EVICT_VERSION_BYTES = 4 + 8 };

static inline void evict_version_put(const struct value *v, uint8_t out[EVICT_VERSION_BYTES])
{
    le32_put(out, v->version_epoch);
    le64_put(out + 4, v->version_index);
}

#define OVER_BUDGET_TEXT "command not allowed when used memory > 'maxmemory'." /* Redis's, behind OOM */
#endif
