#ifndef SERVER_GATEWAY_BLOCKING_COMMAND_H
#define SERVER_GATEWAY_BLOCKING_COMMAND_H
#include "client/wire/message.h"
#include "storage/format/value.h"

/* What a client wants from a key. */
struct blocked_want {
    enum value_type type;
    bool consumes;         /* it takes what it finds, so that others who want the same do not get it */
    struct kv_slice group; /* of a consumer of a stream; the last GROUP counts, as in the command */
};

/* Its command fails once the key is deleted, or changes its type. */
static inline bool blocked_want_hears_removal(struct blocked_want want)
{
    return want.consumes && want.type == VALUE_STREAM;
}

/* What a command that may block waits for, and how long. The slices are borrowed from the request. */
struct blocking_command {
    struct blocked_want want;
    struct kv_keys keys; /* those that it waits for; a destination is not among them */
    uint32_t count;      /* of the elements that it takes from a key at most */
    bool has_timeout;    /* false: it does not wait */
    uint64_t timeout_ms; /* 0: for ever */
    struct kv_slice consumer; /* of XREADGROUP */
    bool reads_history;  /* as a consumer it names an id, and so does not wait */
};

/* The command must have KV_CMD_BLOCKS, and its arguments must have passed exec_check(). */
struct blocking_command blocking_command_parse(const struct kv_request *request);
/* Leaves a pop from lists or sorted sets only its first `key_count` keys. `args` is request->args, followed by the
 * bytes of the arguments as after request_own(); both are changed in place. */
void blocking_command_narrow(struct kv_request *request, struct kv_slice *args, uint32_t key_count);
#endif
