#ifndef SERVER_GATEWAY_SENTINEL_IMPL_H
#define SERVER_GATEWAY_SENTINEL_IMPL_H
#include "server/protocol/sentinel/master.h"
#include "server/protocol/sentinel/sentinel.h"

enum {
    SENTINEL_NAME_BYTES_MAX = 128, /* of a master, a channel or a pattern */
    SENTINEL_NAMES_MAX = 128,      /* that one node remembers having been asked for */
    SENTINEL_SUBSCRIPTIONS_MAX = 64,
    SENTINEL_ID_BYTES = 41
};

struct sentinel_name {
    uint32_t size;
    uint8_t bytes[SENTINEL_NAME_BYTES_MAX];
};

struct sentinel { /* worker.sentinel */
    struct sentinel_master master;
    uint16_t port; /* 0: it does not listen */
    uint32_t subscriber_count;
    uint32_t announced;                            /* the master, as subscribers know it */
    uint32_t serving[KV_NODES_MAX], serving_count; /* likewise the nodes that can serve */
    uint64_t stopping_ns;                          /* since when one of those is stopping; 0: none is */
    /* Events name a master, and clients ignore those of other names. So each is sent once for every name: the
     * configured ones, then the latest that clients have asked for. */
    struct sentinel_name *names; /* owned; room for SENTINEL_NAMES_MAX behind the configured ones */
    uint32_t configured_count, name_count;
};

static inline struct kv_slice sentinel_name(const struct sentinel_name *name)
{
    return kv_slice(name->bytes, name->size);
}

/* sentinel.c */
void sentinel_note_name(struct sentinel *s, struct kv_slice name);
const char *sentinel_host(struct gate *g, const struct nodes_entry *n); /* as own_address_for() */
void sentinel_id(const struct nodes_entry *n, char id[SENTINEL_ID_BYTES]);

/* events.c */
void sentinel_subscribe(struct gate *g, bool is_pattern, const struct kv_slice *names, uint32_t count,
                        struct kv_buf *out);
void sentinel_unsubscribe(struct gate *g, bool is_pattern, const struct kv_slice *names, uint32_t count,
                          struct kv_buf *out);
void sentinel_deliver(struct gate *g, const char *channel, struct kv_slice payload); /* if it subscribes to that */
#endif
