#ifndef SERVER_REQUEST_STATE_H
#define SERVER_REQUEST_STATE_H
#include "server/core/node.h"
#include "server/request/backpressure.h"
#include "server/request/catalog_check.h"
#include "server/request/pace.h"
#include "server/request/patience.h"
#include "server/request/reach.h"
#include "server/request/session.h"

/* The state of request/: worker.routing. */
struct partition_line {
    struct partition **at;
    uint32_t count, room;
};

struct open_requests { /* places [head, tail), each that of a request, or empty; place p: at[p & (room - 1)] */
    struct request **at;
    uint64_t head, tail;
    uint32_t room, count; /* count: of requests */
    bool is_walked;       /* by request_tick(), which may end some and start others */
};

struct routing {
    struct worker *w;
    struct partition_line collecting;     /* with writes of this turn */
    struct open_requests open;          /* every request that waits (request_open.c) */
    struct kv_slab requests;            /* they lie in it: request_make() */
    bool has_parked;                  /* or had, when they were last walked */
    uint64_t deadlines_ns;            /* the next walk in any case */
    struct request *ready, **ready_end; /* The queued requests that order_run() will route. */
    bool woken;             /* parked requests are due now */
    uint8_t client_id[KV_CLIENT_BYTES]; /* of this process, for the writes it forwards */
    uint64_t sequence;                  /* of those writes */
    struct session_state session;
    struct backpressure backpressure;
    struct catalog_check catalog;
    struct node_reach reach;
    struct node_patience patience;
    uint64_t refused; /* requests, at limit.queue or limit.service_rate */
    struct pace pace; /* limit.service_rate */
    struct scan_cursors *cursors;     /* SCAN handles (fanout/fan_walk.c) */
    struct led_slots *led_slots;      /* fanout/led_slots.h */
    struct kv_arena turn_memory; /* arguments of collected writes */
    void (*prefetch_owner)(const struct request *r); /* cache hint before a reply; set by the connection host */
    bool (*owner_is_gone)(const struct request *r);  /* its connection is closed or closing; likewise */
    struct kv_buf check_reply; /* the error text of exec_check() */
};

bool routing_init(struct worker *w); /* false: out of memory */
void routing_discard(struct worker *w); /* frees the open requests without answering them */
void routing_free(struct worker *w);
#endif
