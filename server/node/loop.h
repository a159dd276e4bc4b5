#ifndef SERVER_WORKER_LOOP_H
#define SERVER_WORKER_LOOP_H
#include "server/core/node.h"
#include "server/node/worker.h"

/* What the files of node/ share. */
struct loop { /* worker.loop */
    struct worker *w;
    size_t taken;        /* bytes of clients and nodes since the last turn ended */
    size_t taken_before; /* when the sockets were last looked at again (turn.c) */
    bool looks;          /* and they are about to be */
    struct env_timer tick;
    uint64_t excused_ns;                  /* up to when its own lag has been excused (lag.c) */
    uint64_t beat_ns;                     /* the last heartbeat of all groups led here */
    uint64_t checkpoints_seen;
    uint64_t stop_deadline_ns;
    void *stopped_context;
    void (*stopped)(void *context);
    bool host_stopped, closing, yielded;
};

void worker_wire(struct worker *w); /* sets the interfaces through which lower folders call upward */
/* Likewise for the Raft groups, with the state of the folders that attach to them. False: out of memory. */
bool worker_wire_groups(struct worker *w);
void worker_unwire_groups(struct worker *w);
void turn_init(struct worker *w);
void turn_free(struct worker *w);
void lag_tick(struct worker *w, uint64_t now_ns);                  /* before any timeout is looked at */
void lag_excuse(struct worker *w, uint32_t node, uint64_t lag_ns); /* node 0: this worker's own lag */
void worker_took(struct worker *w, size_t bytes); /* of a connection, which may be gone behind this: the turn may end in it */
/* An inbound frame of kind KV_FRAME_PEER from `node`; `reply` gets the answer frame, if any. */
enum kv_err peer_receive(struct worker *w, uint32_t node, struct kv_slice bytes, struct kv_buf *reply);
extern const struct script_host wiring_script_host;
#endif
