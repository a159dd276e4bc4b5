#ifndef SERVER_GATEWAY_BLOCKING_COMMAND_H
#define SERVER_GATEWAY_BLOCKING_COMMAND_H
#include "client/wire/message.h"
#include "storage/format/value.h"

/* What a command that may block waits for, and how long. The slices are borrowed from the request. */
struct blocking_command {
    enum value_type type;
    struct kv_keys keys;   /* those that it waits for; a destination is not among them */
    bool has_timeout;      /* false: it does not wait */
    uint64_t timeout_ms;   /* 0: for ever */
    bool in_group;         /* it reads streams as a consumer of `group` */
    bool reads_history;    /* as such it names an id, and so does not wait */
    struct kv_slice group; /* the last GROUP counts, as in the command */
};

/* The command must have KV_CMD_BLOCKS, and its arguments must have passed exec_check(). */
struct blocking_command blocking_command_parse(const struct kv_request *request);
#endif
