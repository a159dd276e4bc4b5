#ifndef SERVER_BACKUP_AP_CATALOG_H
#define SERVER_BACKUP_AP_CATALOG_H
#include "client/wire/message.h"

/* The list of keyspaces that a node keeps among its AP rows, so that it can serve them without partition 0. */
struct ap_catalog {
    uint64_t version; /* of two lists, the one with the higher number is later */
    struct kv_keyspace *keyspaces;
    uint32_t count;
};
/* False: this STORE_AP row is another one, or is damaged. `out` lies in the arena. */
bool ap_catalog_read(struct kv_slice key, struct kv_slice stored, struct kv_arena *arena, struct ap_catalog *out);
#endif
