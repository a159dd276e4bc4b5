#ifndef SERVER_GATEWAY_HOST_IMPL_H
#define SERVER_GATEWAY_HOST_IMPL_H
#include "server/protocol/gateway/buffer_pool.h"
#include "server/protocol/gateway/host.h"
#include "server/protocol/gateway/plain_clients.h"
#include "server/protocol/gateway/traffic.h"
#include "server/pubsub/changes.h"
#include "server/request/request.h"

enum departure : uint8_t { /* host_departure.c has the rules. */
                           DEPARTURE_NONE,
                           DEPARTURE_PROMPT,    /* The client closed directly after its last command. */
                           DEPARTURE_DOUBTED,   /* It closed its sending side after a wait, and may have given up. */
                           DEPARTURE_LISTENING, /* It has acknowledged a reply since. */
                           DEPARTURE_GIVEN_UP
};

/* Private to the files of the connection host. It knows a protocol only by its gate_ops.
 *
 *   host.c           the host's life, and what it does to all connections
 *   host_listen.c    ports, accepting, limit.connections
 *   host_conn.c      a connection's life, and the limits that end it
 *   host_io.c        its input and output
 *   host_shared.c    output that it has in common with others
 *   host_budget.c    its part in limit.client_memory
 *   host_requests.c  its requests in flight, and their flow control
 *   host_stall.c     whether its peer still reads
 *   host_departure.c whether its peer still wants its writes after it has closed
 *   host_services.c  what a gate may ask of the node
 *
 * A connection is
 *
 *   open --gate.closing--> finishing --nothing pending, all sent--> closing --on_close()--> dead --> freed
 *
 * and host_conn_close() takes it to closing from any state before. After the end of input it begins
 * finishing once the gate has taken and answered every whole command. Invariants:
 * (1) It is freed only when it is dead, no request points to it and it is not dirty. The gate is closed exactly once,
 *     when the connection becomes dead, and is not called afterwards.
 * (2) At most one write is under way, from `sending`; what comes meanwhile collects in `out`.
 * (3) `in` holds an unfinished command, or what the gate refuses to take. In the second case reading is off, so a peer
 *     can make us hold one read buffer and one unfinished command. The exceptions: reads_ahead(), and what an I/O
 *     thread has read by then, which is about one more buffer.
 * (4) host.request_bytes is the sum of client_command.held_bytes over the open requests of all connections.
 * (5) A connection counts as a client, as a node or as on probation: node_count + probation_count <= count.
 * (6) is_dirty is set exactly while it is in host.dirty, or in the part of it that host_flush() has yet to visit. */
struct conn {
    /* One cache line, up to gate.services: consecutive replies of a turn mostly go to different connections. */
    alignas(REQUEST_LINE_BYTES) struct host *h;
    struct conn *dirty_next;
    bool is_dirty; /* it is visited at the end of the turn */
    bool open;     /* the socket has not reported its close */
    bool dead;     /* the gate is closed, and its state is gone */
    bool writing, reading;
    bool blocked; /* the gate's last feed() returned KV_BUSY */
    struct gate gate;

    struct env_conn socket;
    struct conn *prev, *next;       /* all connections */
    struct kv_buf in, out, sending; /* never encrypted: TLS is socket.filter */
    bool awaits_handshake;          /* of TLS */
    bool is_plain;                  /* It uses plain text on a port that offers TLS. */
    bool owes_alert;                /* the one that closes a TLS stream has not been written */
    bool is_sending_last;           /* no output follows `sending` */
    size_t excused_bytes;           /* see host_excuse_reply() */
    uint64_t written_bytes;         /* handed to the socket so far */
    bool is_listening;              /* see host_confirm_listener() */
    uint64_t acked_bytes;           /* by the peer, when last asked */
    uint64_t taking_ns;             /* until when the peer counts as reading */
    bool is_stream;                 /* see host_stream() */
    struct env_write write;
    struct kv_slice part;
    size_t sent;                                  /* of `sending` */
    uint64_t progress_ns;                         /* when output last moved, or began to wait */
    uint64_t flushed_ns;                          /* when it last sent a flush to the cluster port; 0: never */
    uint64_t heard_ns;                            /* when input last came while output waited */
    struct {
        struct kv_list uses; /* in the order of the output */
        size_t gap_bytes;    /* of `out`, before the last use */
        size_t held_bytes;
    } shared;
    uint64_t read_ns, busy_ns; /* Input was last read then, and requests have been pending since then. */
    uint64_t departed_bytes;   /* This was written_bytes when its client departed. */
    enum departure departure;
    /* The replies in `out` and in `sending` leave only after the invalidations of their writes (pubsub/changes.h). */
    struct changes_barrier out_barrier, sending_barrier;
    struct kv_list in_held;        /* It is in host.held while `sending` waits for its barrier. */
    struct order_connection order; /* The queues of a client. */
    struct order_link link_order;  /* The queues that another node forwards. */
    struct budget_account account;
    struct kv_list in_uploads;                    /* It waits for its turn to send the rest of a long command. */
    size_t charged_out_bytes;                     /* out.size when it was last charged */
    bool is_evicted;                              /* by limit.client_memory: it is closing, and counts no more */
    bool is_trimmed;                              /* it has kept no spare memory */
    bool has_input_ended;                         /* the peer sends no more; `in` may still hold commands */
    alignas(REQUEST_LINE_BYTES) uint8_t state[]; /* the gate's */
};

static_assert(offsetof(struct conn, gate.id) == REQUEST_LINE_BYTES, "what every answer looks at is one line");

enum { FRONT_NATIVE, FRONT_RESP, FRONT_RESP_CLUSTER, FRONT_ADDED, FRONTS_MAX = FRONT_ADDED + 3 };
enum { PROBATION_NODES = 16, PROBATION_PROBES = 8, PROBATION_MAX = PROBATION_NODES + PROBATION_PROBES };
enum { UNCHARGED_BYTES_MAX = 1 << 10 }; /* of one reply or run of messages; less is charged at the end of the turn */
struct front { /* one listening port */
    struct env_listener listener;
    struct host *h;
    const struct gate_ops *ops;
    struct env_addr addr;
    bool listening;
};

struct host {
    struct worker *w;
    struct front fronts[FRONTS_MAX];
    struct gate_services services;
    struct conn *conns, *dirty;
    struct kv_list held;
    uint64_t awake_ns, resumed_ns; /* The event loop last ran then, and last ran again after a stall. */
    uint32_t count, node_count; /* of all connections; of those from other nodes */
    /* Connections accepted beyond limit.connections, until they show whether they are nodes or probes. */
    struct conn *probation[PROBATION_MAX];
    uint32_t probation_next[2], probation_count; /* next: on the native port, and on that of probes */
    uint64_t surplus_ns;                         /* when a connection last came beyond the limit; 0: never */
    size_t request_bytes;                        /* The arguments of all open requests take so much, */
    size_t window_bytes;                         /* and those of ordered gates so much. */
    struct budget_account requests; /* It follows request_bytes, and is pinned: no eviction can end a write. */
    struct {                        /* While memory is short, long commands are read one at a time. */
        struct kv_list waiting;
        struct conn *current; /* This connection has the turn, or it is nullptr. */
        uint64_t due_ns;      /* It loses the turn then, */
        size_t bytes;         /* unless this count of its input gets large enough. */
    } uploads;
    uint32_t busy_count; /* connections with requests or output under way, at the last tick */
    uint32_t sharing_count; /* connections that have shared output to send */
    uint64_t next_id;
    uint64_t access_serial; /* that the connections were last checked against */
    uint64_t commands;      /* of connections that are gone */
    uint64_t rejected, input_bytes, output_bytes;
    struct {
        uint64_t at_ns, commands, per_second;
    } rate;
    bool stopping;
    struct buffer_pool pool;
    struct traffic traffic;
    struct plain_clients plain_clients; /* of connections that have closed */
};

static inline struct conn *conn_of(struct gate *g)
{
    return container_of(g, struct conn, gate);
}

/* Its protocol cannot send a client elsewhere, so a stopping node answers what it has read, and then closes. */
static inline bool conn_is_leaving(const struct conn *c)
{
    return c->h->stopping && c->gate.ops->drain == NULL;
}

static inline void conn_set_dirty(struct conn *c)
{
    if (!c->is_dirty) {
        c->is_dirty = true;
        c->dirty_next = c->h->dirty;
        c->h->dirty = c;
    }
    worker_turn(c->h->w);
}

/* host_listen.c */
void host_unlisten(struct host *h);
void host_probation_end(struct conn *c); /* also fine if it is not on probation */

/* host_conn.c */
/* A connection that counts, and whose gate is not open yet. NULL: out of memory. */
struct conn *host_conn_make(const struct front *front, const struct env_addr *peer);
bool host_conn_open(struct conn *c);  /* false: it has been freed */
void host_conn_close(struct conn *c); /* drops its output; it becomes dead in a later callback */
void host_conn_reap(struct conn *c);  /* frees it if (1) allows */
void host_conn_tick(struct conn *c, uint64_t now_ns);
void host_conn_destroy(struct conn *c); /* when the loop has ended: frees it in any state */

/* host_io.c */
void host_io_on_bytes(struct env_conn *s, struct kv_slice bytes);
void host_io_update_reading(struct conn *c); /* after anything that (3) depends on has changed */
void host_io_stop_reading(struct conn *c);
void host_io_flush(struct conn *c); /* at the end of a turn: resumes input, sends output, closes if it has finished */
void host_io_release(struct host *h); /* Sends the output that has passed its barrier. */
size_t host_io_unsent_bytes(const struct conn *c);

/* host_shared.c; both may close any client's connection */
void host_shared_take(struct conn *c, struct kv_buf *step); /* moves the start of its output, `out` included, there */
void host_shared_drop(struct conn *c);

/* host_budget.c */
void host_budget_charge(struct conn *c); /* after its memory has changed; may close any client's connection */
void host_budget_trim(struct conn *c);   /* frees spare memory, and charges; never while its gate is running */
void host_budget_share(struct conn *c);  /* before its gate is fed: sets gate_services.output_share_bytes */
size_t host_budget_reply_bytes(struct conn *c); /* With more unsent output, it keeps no reply that can be repeated. */
void host_budget_pace(struct conn *c, size_t bytes, bool has_ended_command); /* It has been fed so many new bytes. */
void host_budget_leave(struct conn *c);                                      /* It neither has a turn nor awaits one. */
void host_budget_settle(struct host *h); /* At the end of a turn, charges the requests and resumes uploads. */
void host_budget_evict(struct budget_account *a, size_t bytes);

/* host_requests.c */
enum kv_err host_submit(struct gate *g, const struct kv_request *body); /* gate_services.submit */
void host_expire_closing(struct host *h); /* the requests of closing connections reach their deadlines now */
bool host_is_owner(const struct request *r); /* A connection has submitted it. */
bool host_owner_is_gone(const struct request *r);
void host_reply(struct conn *c, const struct kv_reply *reply);     /* gives it to the gate */
bool host_requests_are_counted(const struct host *h);              /* Checks (4). */

/* host_departure.c */
void host_note_departure(struct conn *c); /* Its input has just ended, or its socket has closed. */
void host_note_input(struct conn *c);     /* Call it before the input is fed to the gate. */
bool host_withholds_replies(struct conn *c);
void host_look_for_stall(struct host *h, uint64_t now_ns);
void host_watch_departure(struct conn *c); /* Call it after its output has moved. */
/* Returns whether the client has departed while it has requests. If any has, call host_expire_departed(). */
bool host_tick_departure(struct conn *c, uint64_t now_ns);
void host_expire_departed(struct host *h, uint64_t now_ns);

/* host_services.c */
void host_services_init(struct host *h);
#endif
