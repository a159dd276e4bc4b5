#ifndef KV_CLIENT_ID_H
#define KV_CLIENT_ID_H
#include <stdbool.h>
#include <stdint.h>
#include <string.h>

/* A write is recorded under a client id and a sequence number. An id that a process draws for itself has a tag, so
 * that a backup can tell its records from those of callers who keep their ids across restarts. */
enum { KV_CLIENT_TAG_AT = 8, KV_CLIENT_TAG_BYTES = 4 };
#define KV_CLIENT_TAG_PROCESS "proc"
#define KV_CLIENT_TAG_SESSION "sess" /* server/request/session.h */

static inline void kv_client_id_tag(uint8_t *id, const char *tag)
{
    memcpy(id + KV_CLIENT_TAG_AT, tag, KV_CLIENT_TAG_BYTES);
}

static inline bool kv_client_id_is_transient(const uint8_t *id)
{
    return memcmp(id + KV_CLIENT_TAG_AT, KV_CLIENT_TAG_PROCESS, KV_CLIENT_TAG_BYTES) == 0 ||
           memcmp(id + KV_CLIENT_TAG_AT, KV_CLIENT_TAG_SESSION, KV_CLIENT_TAG_BYTES) == 0;
}
#endif
