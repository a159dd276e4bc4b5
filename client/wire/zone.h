#ifndef KV_ZONE_H
#define KV_ZONE_H
#include "client/wire/message.h"

/* Whether rows of the keyspace may be stored in that zone, as replicas or as hints. NULL has no restriction. */
static inline bool kv_zone_is_allowed(const struct kv_keyspace *k, struct kv_slice zone)
{
    for (uint32_t i = 0; k != NULL && i < k->zone_count; i++)
        if (kv_slice_eq(k->zones[i], zone)) return true;
    return k == NULL || k->zone_count == 0;
}
#endif
