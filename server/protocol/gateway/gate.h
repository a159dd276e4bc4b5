#ifndef SERVER_GATE_H
#define SERVER_GATE_H
#include "client/base/buf.h"
#include "client/base/err.h"
#include "client/env/env.h"
#include "client/wire/message.h"
#include "server/cluster/cluster_face.h"
#include "server/cluster/transport.h"
#include "server/core/budget.h"
#include "server/request/access/access.h"

constexpr size_t GATE_SETTING_BYTES = 512; /* of a setting's value as text */

/* A gateway translates one client protocol to kv_request and back. It holds no
 * socket: the connection host (server/protocol/gateway/host.h) feeds it bytes, drains `out` and
 * enforces the limits on connections and output. Replies arrive in any order,
 * also inside submit(); a gate with `ordered` set (RESP) sends them in the order
 * of its requests, the native gate as they come. */
struct gate;
struct gate_services;
struct traffic;

/* A gate that keeps something about each request keeps that of the latest ones here in its state, by their ids: each of a few bytes, met when it is
 * answered and therefore fetched ahead (host_prefetch()). */
enum { GATE_SLOTS_AT = 256,
       GATE_SLOTS = 16, /* a power of two */
       GATE_SLOT_BYTES = 16 };

struct gate_ops {
    const char *name; /* "native", "resp" */
    const char *refusal; /* sent to a connection beyond limit.connections; may be NULL */
    bool ordered;
    bool outlasts_elections; /* Its requests are patient (request/patience.h). */
    /* Other nodes connect here too. So every node listens, and accepts beyond limit.connections until host_admit(). */
    bool serves_nodes;
    bool serves_probes; /* it accepts beyond limit.connections too, and asks host_admit() for all other requests */
    bool is_encrypted;  /* by the protocol itself: the host adds no TLS */
    size_t state_bytes; /* zeroed memory the host gives to each connection */
    enum kv_err (*open)(struct gate *g);
    void (*certify)(struct gate *g); /* gate.certified has been set, before any input. May be NULL */
    /* Takes what it can from `in` and sets *consumed. KV_OK: all whole commands taken;
     * KV_BUSY: stopped early (a read behind a pending write, output or request limit),
     * the host calls again after the next reply or write with what was not consumed and
     * more, perhaps nothing; other errors: send `out`, then close. */
    enum kv_err (*feed)(struct gate *g, struct kv_slice in, size_t *consumed);
    void (*reply)(struct gate *g, const struct kv_reply *reply); /* reply->id: as submitted; borrowed for the call */
    /* Comes before a reply that may depend on keys which its request does not name. May be NULL. */
    void (*read_undeclared)(struct gate *g, uint64_t id);
    void (*close)(struct gate *g);                               /* frees what state owns; later replies are dropped by the host */
    bool (*is_welcome)(struct gate *g);            /* after users or rights changed; false closes it. May be NULL */
    void (*tick)(struct gate *g, uint64_t now_ns); /* may be NULL */
    void (*seal)(struct gate *g); /* end of turn: moves what it has held back into `out`. May be NULL */
    /* The node is stopping: tells the client to go elsewhere, and the host reads on. NULL: the host stops reading,
     * and closes once everything is answered. */
    void (*drain)(struct gate *g);
    void (*send_away)(struct gate *g); /* gate_services.sends_away has just been set. May be NULL */
    /* The peer has closed its sending side. Called at the end of each turn that touches the connection, also while
     * feed() has input left. Cancels what would wait for ever; true: every request taken so far has its whole reply.
     * NULL: the end of input closes the connection at once. */
    bool (*input_ended)(struct gate *g);
    size_t (*held_bytes)(const struct gate *g); /* the memory that `state` owns, for limit.client_memory */
    /* Frees unused buffers of more than about that size. Never inside another call of the gate. May be NULL. */
    void (*trim)(struct gate *g, size_t spare_bytes);
};

struct gate {
    /* What every answer looks at. */
    const struct gate_ops *ops;
    void *state;
    struct kv_buf *out; /* bytes for the peer; the host sends them at the end of the turn */
    uint32_t pending;   /* requests submitted and not replied; kept by the host */
    bool is_stranger;   /* set by the gate while nobody has shown a right to be here: closed after a while */
    bool is_node;       /* set by the gate: what comes is of all its clients, and limited where they are */
    bool closing;       /* set by the gate: close when `out` is sent and nothing is pending */
    bool is_silent;     /* The gate sets it before a flush if the client has turned its replies off. */
    const struct gate_services *services;

    uint64_t id;       /* of the connection; not reused until a restart, and other nodes give other ids */
    uint64_t commands; /* taken from the peer, counted by the gate */
    uint64_t opened_ns;
    struct access_caller caller; /* set by the gate; every request is checked against it */
    struct env_addr peer, local;
    uint8_t last_login[32]; /* kept by auth.c */
    enum transport transport; /* It is known before the first input. */
    const char *certified;    /* The user that the client's certificate names; nullptr: none. */
    size_t shared_bytes; /* unsent output that is not in `out` (host_put_shared()); kept by the host */
    bool is_parked;      /* set by the gate: a command may wait for long, so the host reads on to notice a disconnect */
    bool is_resending; /* set by the gate: that command's write may have been applied, so it is sent in any case */
    bool needs_all_keys; /* set by the gate: that command's next attempt is not narrowed (blocking_probe.h) */
    uint32_t pop_keys;   /* set by the probe: the last pop was narrowed to so many keys; 0: it was not */
    uint32_t pop_copies; /* Set by the gate: so many identical pops may share the commit of this attempt. */
    uint32_t pop_batch;  /* Set by the probe: the last write was a batch of so many pops; 0: it was a single pop. */
    struct probe *probe; /* kept by blocking_probe.c */
};

struct gate_user {               /* who has shown a password or a certificate */
    const char *name, *keyspace; /* the one that it is bound to; "": none. Borrowed for the call */
    const char *start;           /* the keyspace that its connections start in; borrowed too */
    uint64_t mark;               /* another one once anything about the user changes */
    bool has_own_zero;           /* The user's database 0 is `start`, and not `default`. */
};
typedef void gate_authenticated(struct gate *g, enum kv_err err, const struct gate_user *user); /* user: NULL unless KV_OK */

enum gate_port { GATE_PORT_PLAIN, GATE_PORT_CLUSTER, GATE_PORT_REPLICA }; /* INFO differs among the Redis ports */

/* What a gate may ask of the node. */
struct gate_services {
    struct env *env;
    void *node; /* struct worker */
    /* Starts a request; arguments are borrowed for the call. The reply may come inside the
     * call. KV_BUSY: over the connection's limit of open requests, stop reading. */
    enum kv_err (*submit)(struct gate *g, const struct kv_request *request);
    /* INFO sections, CONFIG names, node facts; text is appended to `out`. */
    void (*info)(void *node, struct access_caller *caller, uint32_t keyspace, enum gate_port port, const char *section,
                 struct kv_buf *out);
    void (*info_reset)(void *node, struct traffic *t); /* CONFIG RESETSTAT; `t` is `traffic` below */
    bool (*config_next)(void *node, uint32_t *cursor, const char **name, char value[GATE_SETTING_BYTES]);
    enum kv_err (*config_set)(void *node, struct kv_slice name, struct kv_slice value, const char **why);
    void (*memory_stats)(void *node, struct kv_buf *out); /* the reply to MEMORY STATS */
    /* Every open connection of gates with this name; `each` returns false to stop. */
    void (*connections)(void *node, const char *gate_name, bool (*each)(void *context, struct gate *g), void *context);
    void (*kill)(void *node, struct gate *g); /* closes another connection after its output */
    bool (*auth_required)(void *node);
    bool (*has_passwords)(void *node); /* even if none is required; may be NULL: as auth_required() */
    /* access_admit() for this connection. May be NULL: everything is allowed. */
    bool (*authorize)(struct gate *g, const struct access_demand *demands, uint32_t count, struct kv_reply *refusal);
    /* Checks a password off the loop (R25). done may come inside the call; `g` may be gone:
     * then done is not called. The errors are those of auth_start(). */
    void (*auth)(struct gate *g, struct kv_slice user, struct kv_slice password, gate_authenticated *done);
    /* The user is still what it was when done() told its mark: there, with that password and that binding. */
    bool (*user_is_current)(void *node, struct kv_slice user, uint64_t mark);
    uint32_t (*followers_of)(void *node, uint32_t keyspace); /* owners_followers() */
    uint32_t (*keyspace)(void *node,
                         struct kv_slice name); /* kv_keyspace_first_id() by name; 0: this node knows none */
    uint32_t (*database)(void *node, uint32_t number);      /* likewise by the number of SELECT, or it is unsure */
    uint32_t (*database_of)(void *node, uint32_t keyspace); /* that number, or KV_DATABASE_NONE */
    bool (*has_transactions)(void *node, uint32_t keyspace); /* may be NULL: never */
    const struct kv_keyspace *(*ap_keyspace)(void *node, uint32_t id); /* NULL: it is no AP keyspace. May be NULL */
    /* The keyspace with that number, or with that id if the number is 0; NULL: none is known. May be NULL. */
    const struct kv_keyspace *(*settings)(void *node, uint32_t id, uint32_t number);
    void (*checkpoint)(void *node); /* begins one, or one more behind that under way */
    uint64_t (*checkpoint_ms)(void *node); /* the oldest worker.checkpoint_ms of the node */
    struct gate_owner (*owner)(void *node, uint16_t slot);
    /* Ranges in ascending order, together all slots; *slot from 0. Nodes by id; *cursor from 0. */
    bool (*range_next)(void *node, uint32_t *slot, struct gate_range *out);
    bool (*node_next)(void *node, uint32_t *cursor, struct gate_node *out);
    struct traffic *traffic; /* traffic.h; may be NULL */
    struct buffer_pool *pool; /* The pool (buffer_pool.h) may be NULL. */
    uint32_t value_bytes_max;
    uint32_t string_bytes_max;   /* of the value of a SET on the Redis ports; 0: value_bytes_max */
    bool is_sentinel_open;       /* resp.sentinel_open */
    uint16_t cluster_port;       /* resp.cluster_port */
    bool sends_away; /* the node is cut off (request/reach.h), or its disk has failed and there are others */
    uint64_t output_bytes_max;   /* limit.output */
    uint64_t output_share_bytes; /* what limit.client_memory leaves to the connection being fed; 0: no bound */
};

/* With more output than this waiting or expected, feed() returns KV_BUSY. */
static inline uint64_t gate_output_pause_bytes(const struct gate *g)
{
    uint64_t most = g->services->output_bytes_max / 4, share = g->services->output_share_bytes;
    return share != 0 && share < most ? share : most;
}

extern const struct gate_ops gate_native, gate_resp;
void gate_native_send(struct gate *g, struct kv_slice frame); /* on a connection of gate_native */
extern const struct gate_ops gate_resp_cluster; /* RESP too, and foreign keys are moved, not fetched */
extern const struct gate_ops gate_resp_replica; /* as gate_resp, but ROLE, INFO and HELLO say that it is a replica */
extern const struct gate_ops gate_sentinel;     /* RESP too, with the commands of gateway/sentinel/ */
bool gate_resp_is_welcome(struct gate *g);      /* the user it has authenticated as is still the same */
#endif
