#ifndef SERVER_QUORUM_COMMAND_H
#define SERVER_QUORUM_COMMAND_H
#include "client/wire/message.h"
#include "server/ap/row.h"
#include "server/commands/args.h"

/* Commands on one key of an AP keyspace, as pure functions of its row.
 *
 *   command.c        the action and reply of each command, and why the others are refused
 *   command_read.c   replies to reads
 *   command_write.c  the row after a write */
enum {
    AP_SIBLINGS_MAX = 64,
    AP_VALUES_BYTES_MAX = 4 << 20, /* of all live siblings or members of a key */
    /* Beyond these, what has expired goes although its deadline is not settled. */
    AP_HIDDEN_BYTES_MAX = AP_VALUES_BYTES_MAX, /* of siblings or members */
    AP_OWN_TALLIES_MAX = 128                   /* of one process in one counter */
};

enum ap_action {
    AP_READ,
    AP_ASSIGN,  /* replaces what was read */
    AP_ADD,     /* a sibling, or members */
    AP_REMOVE,  /* members */
    AP_DELETE,  /* what was read */
    AP_RESOLVE, /* replaces what a context names by no value or one */
    AP_INCREMENT,
    AP_EXPIRE,
    AP_MERGE /* a whole row, from a backup */
};

enum ap_reply {
    AP_REPLY_OK,
    AP_REPLY_EXISTS,  /* 1 if the key is there, or was before the write */
    AP_REPLY_OUTCOME, /* the new sum, or how many members or deadlines changed */
    AP_REPLY_VALUE,
    AP_REPLY_VALUE_ARRAY, /* of one value, which is null for a set */
    AP_REPLY_SIBLINGS,
    AP_REPLY_LENGTH,
    AP_REPLY_TYPE,
    AP_REPLY_TIME,
    AP_REPLY_MEMBERS,
    AP_REPLY_MEMBER_COUNT,
    AP_REPLY_IS_MEMBER
};

struct ap_command;
struct ap_handler {
    enum kv_err (*parse)(struct ap_command *c);
    enum ap_reply reply;
    enum args_time time; /* of the argument or the reply, if the command's name decides it */
};
/* Exactly the commands that have KV_CMD_AP and name keys have a handler. For all others, scans included: NULL. */
const struct ap_handler *ap_handler_of(enum kv_op op);

struct ap_command {
    /* in */
    const struct kv_request *request;
    enum kv_conflict conflict;
    uint32_t value_bytes_max;
    struct kv_slice key; /* encoded */
    uint64_t now_ms;
    uint64_t latest_ms;  /* the time may be as late as this; 0: it is not in doubt */
    uint64_t settled_ms; /* the row has every extension of a deadline up to this time (settle.c) */
    struct kv_arena *arena;
    struct kv_buf *reply; /* one RESP3 value is appended; after an error, the error */
    /* from ap_command_parse() */
    enum ap_action action;
    const struct kv_slice *values; /* the request's arguments, or `value` */
    struct kv_slice value;
    uint32_t value_count;
    int64_t number;
    uint64_t expire_ms;
    bool keeps_expiry;
    struct ap_row given; /* AP_RESOLVE: the context; AP_MERGE: the row */
    /* from a write */
    uint32_t dropped; /* entries that it destroyed beyond those limits */
};

/* The number of arguments fits the command's arity. KV_BAD_ARGUMENT, KV_WRONG_TYPE, KV_TOO_BIG. */
enum kv_err ap_command_parse(struct ap_command *c);
enum kv_err ap_command_refuse(struct ap_command *c, enum kv_err err, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* Sets `expire_ms` and `value_count` to those of the key. KV_NO_MEMORY. */
enum kv_err ap_command_read(struct ap_command *c, const struct ap_row *row);
/* Changes `row` in the arena. Its new dots begin at `dot`, which lies above every stamp in the row.
 * KV_CONDITION: there is nothing to write, and the reply is no error. KV_TOO_BIG, KV_BAD_ARGUMENT, KV_NO_MEMORY. */
enum kv_err ap_command_write(struct ap_command *c, struct ap_row *row, struct ap_dot dot);

/* What a reader sees of a row: siblings newest first, distinct members in byte order, or a counter as decimal text.
 * Each value's `expire_ms` is the deadline that applies to it. */
struct ap_view {
    struct ap_entry *values;
    uint32_t count;
    int64_t number;     /* of a counter */
    uint64_t expire_ms; /* of the newest sibling; else when the last of the key expires */
};
bool ap_view(const struct ap_row *row, uint64_t now_ms, struct kv_arena *arena,
             struct ap_view *out);                      /* false: memory */
int ap_entry_value_order(const void *a, const void *b); /* for qsort() and bsearch() */
#endif
