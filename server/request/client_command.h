#ifndef SERVER_REQUEST_CLIENT_COMMAND_H
#define SERVER_REQUEST_CLIENT_COMMAND_H
#include "client/wire/message.h"

struct env_addr;
struct request;

/* An observer hears how a command ends, before its owner does, and may change the reply. The caller embeds it. */
struct request_observer {
    struct request_observer *next;
    void (*ended)(struct request_observer *o, struct request *r, struct kv_reply *reply);
};

/* A command holds what belongs to the client that has sent it, and a request (request.h) is one call that works for it.
 * A command begins and ends with its first call. A transaction that travels to another node has a second call
 * meanwhile, which is a TXRUN. Internal requests and the parts of a command have no command. */
struct client_command {
    struct request *call;               /* The call that works for the command now. */
    struct request_observer *observers; /* The latest comes first. */
    uint64_t started_ns;                /* It is 0 if another node has forwarded the command. */
    bool is_queued : 1;                 /* It has a position in the queue of its connection (order.h). */
    bool needs_client : 1;              /* It is a blocking pop, which starts no write once its client is gone. */
    bool is_probed : 1;                 /* See protocol/gateway/blocking_probe.h. */
    bool read_undeclared : 1;           /* It is a transaction whose reply may depend on keys that it does not name. */
    struct { /* These are the client's rights (enum access_right), if the command may run a script. */
        uint8_t keyspace, cluster;
    } rights;
    struct { /* For FLUSHALL and KVDATABASE, bit N says that the client lacks the right on database N. */
        uint16_t read, write;
    } denied;
    struct { /* The statistics and the slow log need these (gateway/traffic.h) when the arguments may be gone. */
        uint32_t arg_count, key_size;
        uint16_t op;
        uint8_t key[38];
    } trace;
    enum kv_op flush;      /* The flush that a transaction has reached, for the audit log, or KV_OP_NONE. */
    uint32_t held_bytes;   /* limit.client_memory is charged so much for its arguments. */
    uint64_t connected_ns; /* With body.led_only: when its connection was opened, or last sent a flush. */
    uint64_t ticket;       /* If the command may run a script, this names its user's rules (access_ticket()). */
    const struct env_addr *peer; /* A command with a ticket has its client's address, for ACL LOG. */
};

/* Makes a new request the first call of a command, unless it is that already, and returns the command. */
struct client_command *client_command_begin(struct request *r);
/* Lets a new request work for the command of a suspended one, until it finishes or client_command_end_call() runs. */
void client_command_begin_call(struct request *first, struct request *call);
void client_command_end_call(struct request *call);
void request_observe(struct request *r, struct request_observer *o,
                     void (*ended)(struct request_observer *o, struct request *r, struct kv_reply *reply));
#endif
