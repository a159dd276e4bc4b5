#ifndef SERVER_REQUEST_STATE_H
#define SERVER_REQUEST_STATE_H
#include "server/core/node.h"
#include "server/request/backpressure.h"
#include "server/request/catalog_check.h"
#include "server/request/pace.h"
#include "server/request/patience.h"
#include "server/request/reach.h"
#include "server/request/session.h"

struct partition_line {
    struct partition **at;
    uint32_t count, room;
};

/* Each place p in [head, tail) is at[p & (room - 1)], and holds a request or NULL (request_open.c). */
struct open_requests {
    struct request **at;
    uint64_t head, tail;
    uint32_t room, count; /* `count` is the number of requests. */
    bool is_walked;       /* request_tick() is walking the ring, so places must not move. */
};

/* This is the state of request/, at worker.routing. */
struct routing {
    struct worker *w;
    struct partition_line collecting; /* These partitions have collected writes (request_collect.c). */
    struct open_requests open;
    struct kv_slab requests;            /* request_make() allocates from this slab. */
    bool has_parked;                    /* A request is parked, or was at the last request_tick(). */
    uint64_t deadlines_ns;              /* request_tick() checks all deadlines at this time at the latest. */
    struct request *ready, **ready_end; /* The queued requests that order_run() will route. */
    bool woken;                         /* The parked requests are due now. */
    uint8_t client_id[KV_CLIENT_BYTES]; /* This identifies the process in the writes that it forwards. */
    uint64_t sequence;                  /* This is the number of the last such write. */
    struct session_state session;
    struct backpressure backpressure;
    struct catalog_check catalog;
    struct node_reach reach;
    struct node_patience patience;
    uint64_t refused;                 /* limit.queue and limit.service_rate have refused so many requests. */
    struct pace pace;                 /* This enforces limit.service_rate. */
    struct scan_cursors *cursors;     /* SCAN handles (fanout/fan_walk.c) */
    struct led_slots *led_slots;      /* fanout/led_slots.h */
    struct kv_arena turn_memory;      /* This holds the arguments of collected writes. */
    void (*prefetch_owner)(const struct request *r); /* The gateway sets these two. This one runs before a reply. */
    bool (*owner_is_gone)(const struct request *r);  /* Tests whether its connection is closed or closing. */
    struct kv_buf check_reply;                       /* This holds the error reply of exec_check(). */
};

bool routing_init(struct worker *w);    /* Returns false if memory is short. */
void routing_discard(struct worker *w); /* Frees the open requests without answering them. */
void routing_free(struct worker *w);
#endif
