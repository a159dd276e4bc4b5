#ifndef SERVER_REQUEST_ORDER_IMPL_H
#define SERVER_REQUEST_ORDER_IMPL_H
#include "server/request/request_impl.h"

/* A command's position in its queue. Only the files order*.c see it. It lies behind the command's first call. */
struct order_position {
    struct order_position *before, *after;
    union {
        struct order_connection *connection; /* The command was received from a client. */
        struct order_link *link;             /* The command was forwarded here. */
    };
    uint64_t queue_id;
    uint32_t batch_turn;      /* The event-loop iteration in which the scheduler took it, or 0. */
    uint8_t shared_err;       /* The enum kv_err of an earlier command's timeout that this one shares, or KV_OK. */
    bool is_awaited : 1;      /* Its successor waits for its next change of state. */
    bool is_ready : 1;        /* It is in the list that order_run() works off. */
    bool has_begun : 1;       /* It was allowed to go on, and has not been queued since. */
    bool may_overlap : 1;     /* It is a kind of command that can be part of a run. */
    bool only_reads : 1;      /* It leaves no dedup record, so a repeat would see the writes behind it. */
    bool is_unrecorded : 1;   /* It is a transaction that has succeeded without writing anything. */
    bool follows_failure : 1; /* It was forwarded behind a command that has failed, so the leader refuses it. */
};
static_assert(sizeof(struct order_position) == ORDER_POSITION_BYTES, "request.h reserves its memory");

static inline struct order_position *position_of_command(const struct client_command *c)
{
    return (struct order_position *)((uintptr_t)c - ORDER_POSITION_BYTES);
}

static inline struct client_command *command_at(const struct order_position *p)
{
    return (struct client_command *)((uintptr_t)p + ORDER_POSITION_BYTES);
}

/* Returns the position of the command that the request works for now, or nullptr if there is none. */
static inline struct order_position *position_of(const struct request *r)
{
    const struct client_command *c = r->command;
    return c != nullptr && c->is_queued && c->call == r ? position_of_command(c) : nullptr;
}

static inline struct request *call_at(const struct order_position *p)
{
    return command_at(p)->call;
}

/* The first call has the client's operation and arguments. */
static inline struct request *first_call_at(const struct order_position *p)
{
    return client_command_first_call(command_at(p));
}

struct order_position *order_enqueue(struct request *r, struct order_position *before);
/* Returns the partition of one of the request's keys, or nullptr if it is not known. */
const struct partition *order_partition_of(const struct request *r, struct kv_slice key);
[[nodiscard]] bool order_log_read(struct request *r); /* Returns false if it has failed the request. */
bool order_has_read_too_early(const struct order_position *p, const struct kv_reply *reply);
void order_link_leave(struct order_position *p, const struct kv_reply *reply);
#endif
