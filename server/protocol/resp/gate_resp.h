#ifndef SERVER_GATE_RESP_H
#define SERVER_GATE_RESP_H
#include "client/base/key.h"
#include "client/base/list.h"
#include "client/base/op.h"
#include "client/wire/resp.h"
#include "server/commands/help.h"
#include "server/core/gateway_commands.h"
#include "server/protocol/gateway/gate.h"

/* What the files of the Redis front door share:
 *
 *   gate_resp.c          feed(), which command goes where
 *   gate_resp_parse.c    bytes to arguments
 *   gate_resp_ring.c     replies in the order of the requests
 *   gate_resp_memory.c   what a connection holds, for limit.client_memory
 *   gate_resp_error.c    kv_reply errors as Redis errors
 *   gate_resp_local.c    commands about the connection: PING, HELLO, AUTH ..
 *   gate_resp_user.c     who a connection is, and the keyspace that binds it to
 *   gate_resp_acl.c      ACL
 *   gate_resp_client.c   CLIENT; client_list.c has its LIST and KILL
 *   gate_resp_node.c     commands about the node: CONFIG, INFO, TIME, BGSAVE, ROLE, WAIT ..
 *   gate_resp_cluster.c  CLUSTER, READONLY ..; what the cluster face moves, and what it refuses
 *   gate_resp_command.c  COMMAND */
enum {
    RESP_COMMAND_BYTES_MAX = 15 << 20, /* a whole command: it must fit into one frame to be forwarded */
    RESP_BULK_BYTES_MAX = 512 << 20,   /* longer announcements are a protocol error, as in Redis */
    RESP_INLINE_BYTES_MAX = 64 << 10,
    RESP_STRANGER_ARGS_MAX = 10, /* before authentication, as in Redis */
    RESP_STRANGER_BYTES_MAX = 16 << 10,
    RESP_BULK_SLACK_BYTES = 1 << 10, /* over limit.value: refused by the command, not by the parser */
    RESP_RING_MAX = 1 << 16,         /* requests and local replies not yet sent */
    RESP_RING_FEW = GATE_SLOTS,      /* of them, without memory of their own */
    RESP_NAME_BYTES = 128,
    RESP_WAIT_MS_MAX = 60 * 1000 /* WAIT with 0, or longer: for ever is not offered */
};

/* ---- parser ---- */
struct resp_span {
    size_t offset, size; /* from the command's first byte */
};
struct resp_parser {
    struct resp_span *spans;  /* owned */
    struct kv_slice *args;    /* owned; legal after RESP_PARSED */
    uint32_t capacity, count; /* count: arguments read so far, then of the command */
    uint32_t want;            /* arguments announced; 0: at the start of a command */
    size_t at;                /* bytes of the command looked at */
    struct kv_buf words;      /* an inline command's words, unquoted */
    bool has_begun;           /* a command has come, so the peer speaks this protocol */
    /* A command that is refused unread: what is left of it is consumed as it comes. */
    bool discarding;
    uint64_t discard_bytes; /* of the argument being skipped, its line end included */
    char error[160];        /* of RESP_REFUSED and RESP_BROKEN, without the '-' */
};
struct resp_limits {
    bool is_stranger; /* not authenticated */
    uint32_t value_bytes_max;
    uint32_t string_bytes_max; /* of a long value (commands/types/long_value.h); none if it is not above the former */
};
enum resp_parsed {
    RESP_PARSED,  /* parser->args, parser->count; the command has parser->at bytes */
    RESP_NOTHING, /* an empty command of parser->at bytes, to be skipped */
    RESP_MORE,    /* not whole yet; *consumed bytes are not needed again */
    RESP_REFUSED, /* a command was skipped whole: answer parser->error; *consumed as RESP_MORE */
    RESP_BROKEN   /* answer parser->error and close */
};
/* `in` starts at a command, or, after RESP_MORE, *consumed bytes behind where it started then. */
enum resp_parsed resp_parse(struct resp_parser *p, const struct resp_limits *limits, struct kv_slice in,
                            size_t *consumed);
void resp_parser_reset(struct resp_parser *p); /* for the next command */
void resp_parser_free(struct resp_parser *p);

/* ---- replies in order ---- */
struct resp_slot { /* one command not yet answered on the wire; small, since thousands are */
    bool is_done, is_silent;
    bool is_write : 1;
    bool is_sized : 1; /* Its reply may be large, so it counts in resp_conn.sized_count. */
    bool is_exec : 1;   /* its reply needs nothing of resp_conn.multi */
    uint8_t protocol; /* 2 or 3, as of the command */
    uint8_t brief_size, brief[11]; /* its reply, while it waits for those before it, if it is short: "+OK" */
};
enum resp_reply_mode { RESP_REPLY_ON,
                       RESP_REPLY_OFF,
                       RESP_REPLY_SKIP,
                       RESP_REPLY_SKIPPING };

/* What a connection has written, for WAIT: the last index in each partition's log. */
enum { RESP_MARKS_MAX = 16 };
struct resp_marks {
    uint32_t count;
    bool all; /* too many partitions, or an unknown one */
    bool spans_keyspaces;
    uint32_t keyspace; /* The keyspace of its latest write; 0 before the first. */
    uint32_t partitions[RESP_MARKS_MAX];
    uint64_t indexes[RESP_MARKS_MAX];
};

struct resp_conn { /* gate->state */
    /* What an answer looks at that waits for others, one line up to marks.all. */
    struct resp_slot *ring; /* `few`, or owned; slot of id i: ring[i & (capacity - 1)] */
    struct kv_buf *held;    /* owned, likewise: replies waiting for those before them, but brief ones */
    uint64_t head, tail;    /* ids: oldest unanswered, next */
    size_t held_bytes;      /* of replies waiting in the ring */
    uint32_t capacity;
    struct resp_marks marks;
    alignas(64) struct resp_slot few[RESP_RING_FEW]; /* most pipelines are no longer: beside the rest */

    struct resp_parser parser;
    uint32_t sized_count;  /* So many reads, scripts and EXECs have replies that have not left. */
    size_t written_bytes;  /* The largest value that was written since the connection was last idle. */
    bool was_reader;       /* The latest request only reads. */
    size_t held_capacity;    /* of all buffers in `held` */
    bool awaits_long;        /* A long value or a change of users is open, and nothing may overtake it. */
    size_t read_reply_bytes; /* the expected size of a read's reply: a maximum that decays */
    struct kv_buf scratch; /* of a local reply */
    uint8_t protocol;
    uint32_t keyspace; /* SELECT */
    uint32_t database; /* unless 0, `keyspace` follows this number (gate_resp_database.h) */
    uint8_t read_quorum, write_quorum; /* KV.QUORUM */
    uint32_t bound;    /* the keyspace that the user is bound to, 0: none; it is `keyspace` then */
    enum resp_reply_mode mode;
    bool is_authenticated;
    bool in_refused_multi; /* nothing runs until EXEC, DISCARD or RESET */
    bool in_multi, awaits_multi;
    struct resp_lookup { /* gate_resp_database.h */
        bool is_open;
        uint8_t use;
        enum kv_err err;
        enum kv_phase phase;
        size_t covered_bytes; /* of the input from here on, for which its outcome holds */
        char *detail;         /* of `err`; owned, may be NULL */
    } lookup;
    bool in_exec;                       /* EXEC is running the commands that the gateway answers */
    bool is_pushing;                    /* the next answer confirms subscriptions, even under CLIENT REPLY OFF */
    struct resp_blocked *blocked;       /* gate_resp_blocking.h; NULL: no command waits */
    struct resp_subscriber *subscriber; /* gate_resp_pubsub.h; NULL: it has no subscription */
    struct resp_listener *listener;     /* gate_resp_listener.h; NULL: it has not listened to changes */
    struct sentinel_topics *sentinel_topics; /* sentinel/events.c; NULL: none */
    struct kv_buf own_messages;         /* that its EXEC has published to itself; they follow the reply */
    struct kv_list redirected;          /* the connections whose invalidations it gets (gate_resp_tracking.c) */
    uint64_t publish_end;               /* the id behind that of the latest PUBLISH */
    struct resp_multi *multi; /* gate_resp_multi.h; NULL: nothing is watched or queued */
    struct resp_publishers {  /* there: the EXECs under way that will publish, oldest first */
        struct resp_multi *first, *last;
        size_t bytes;
    } publishers;
    uint64_t waitaof_end;     /* the id behind that of the latest WAITAOF that was submitted */
    struct resp_pop_batch { /* pop_batch.h */
        uint32_t answered;  /* The next so many commands of the input have their replies already. */
        size_t reply_bytes; /* The expected size of a pop's reply is a maximum that decays; 0 before the first. */
    } pop_batch;
    struct resp_consumer { /* of its latest blocking XREADGROUP, and when its group should hear of it again */
        uint64_t hash, due_ns;
    } consumer;
    struct resp_unblock { /* its CLIENT UNBLOCK waits for the outcome of that client's pop */
        uint64_t target;  /* 0: none */
        bool is_decided, is_done;
    } unblock;
    char user[KV_NAME_BYTES_MAX + 1], bound_name[KV_NAME_BYTES_MAX + 1];
    char start[KV_NAME_BYTES_MAX + 1]; /* the keyspace that its login has put it in */
    char zero[KV_NAME_BYTES_MAX + 1];  /* the user's database 0; empty: `default` */
    bool has_selected_zero;            /* so it moves to the database 0 of the next login */
    bool has_selected;                 /* by SELECT, so no login changes its keyspace */
    bool auth_has_user;                /* the pending login names one */
    uint64_t user_mark; /* what gate_services.user_is_current() is asked with */
    bool is_face;       /* the cluster face: MOVED instead of proxied */
    bool is_sentinel;   /* the Sentinel port */
    bool is_readonly;   /* there: reads of level `any` */
    /* AUTH, or HELLO with it, under way: nothing is taken until it is answered. */
    bool auth_pending, auth_is_hello;
    uint64_t auth_id;
    uint8_t hello_protocol;
    bool hello_names;
    char hello_name[RESP_NAME_BYTES];
    char name[RESP_NAME_BYTES], lib_name[RESP_NAME_BYTES], lib_version[RESP_NAME_BYTES];
    const char *command; /* the last one, static; NULL: none yet */
    uint64_t active_ns;
};

static_assert(offsetof(struct resp_conn, marks.all) < 64, "the line of an answer that waits");
static_assert(offsetof(struct resp_conn, few) == GATE_SLOTS_AT && sizeof(struct resp_slot) == GATE_SLOT_BYTES, "where they are fetched ahead");

static inline struct resp_conn *resp_conn(struct gate *g)
{
    return g->state;
}

/* NULL: the services are not those of a node. Only a node measures its traffic. */
static inline struct worker *resp_worker(const struct gate *g)
{
    return g->services->traffic == NULL ? NULL : g->services->node;
}

/* Opens a slot for one command; *id names it. KV_BUSY: the ring is full or memory is out. */
enum kv_err resp_slot_open(struct resp_conn *c, bool is_write, uint64_t *id);
void resp_slot_cancel(struct resp_conn *c, uint64_t id); /* the newest one, not answered */
struct resp_slot *resp_slot(struct resp_conn *c, uint64_t id);
/* Answers a slot with a RESP3 value; what is then complete at the front goes out. */
void resp_slot_answer(struct gate *g, uint64_t id, struct kv_slice value);
void resp_slots_free(struct resp_conn *c);

size_t resp_held_bytes(const struct gate *g);       /* gate_ops.held_bytes */
void resp_trim(struct gate *g, size_t spare_bytes); /* gate_ops.trim */

/* Appends the reply's error as one Redis error line. On the cluster face whoever waited in vain for a leader or a
 * quorum is told what its clients know. After LOADING the connection closes. */
void resp_error_of(struct gate *g, const struct kv_reply *reply, bool is_write, struct kv_buf *out);
bool resp_is_outage(enum kv_err err); /* no leader or majority could be reached; a later attempt may succeed */

/* Submits a command about keys in its turn; request->id is set here. KV_BUSY: not now, try again later. */
struct kv_op_info;
enum kv_err resp_submit(struct gate *g, const struct kv_op_info *info, struct kv_request *request);
enum kv_err resp_submit_exec(struct gate *g, struct kv_request *request, bool is_reader); /* likewise, a TXN */
/* On the cluster face: true: submit it, at the level and with the scope set here; false: the answer
 * stands in the connection's scratch. */
bool resp_face_admits(struct gate *g, const struct kv_op_info *info, struct kv_request *request);

const struct kv_keyspace *resp_ap_keyspace(const struct gate *g); /* the selected one; NULL: it is a CP keyspace */

/* ---- users ---- */

/* The connection becomes this user's, in the keyspace that it is bound to. False: not; `out` says why. */
bool resp_user_enter(struct gate *g, const struct gate_user *who, struct kv_buf *out);
void resp_user_leave(struct gate *g); /* it is again as nobody has said anything */
/* False: it is bound to another keyspace, `out` says so. */
bool resp_user_may_select(const struct resp_conn *c, uint32_t keyspace, struct kv_buf *out);

/* ---- commands answered here ---- */
enum resp_ran {
    RESP_RAN,   /* the reply stands in `out` */
    RESP_LATER, /* a slot is open and will be answered */
    RESP_WAITS  /* not taken: try again when pending replies are out */
};
typedef enum resp_ran resp_run(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out);

#define X(name, function, ...) resp_run resp_run_##function;
RESP_LOCAL_COMMANDS(X)
#undef X

struct resp_command {
    const char *name;
    resp_run *run;
    int16_t arity_min, arity_max;
    int16_t key_first, key_last, key_step;
    const char *since, *summary;
    struct kv_op_row row; /* of kind A and level 1, with the route GATEWAY */
};
/* Whether it has at least one of these KV_CMD_ flags. */
static inline bool resp_command_has(const struct resp_command *command, uint64_t flags)
{
    return (command->row.flags & flags) != 0;
}
extern const struct resp_command resp_commands[];
extern const uint32_t resp_command_count;
const struct resp_command *resp_command_find(struct kv_slice name); /* NULL: none */

#define RESP_REDIS_VERSION "7.4.0" /* Clients choose their commands by this version. */
bool resp_has_passwords(struct gate *g);
bool resp_needs_login(struct gate *g); /* before any command but those that log in or leave */
/* Answers WAITAOF; `followers` is the reply that WAIT would give. */
void resp_waitaof_answer(struct gate *g, uint64_t id, struct kv_slice followers);

/* What several of them need. */
bool resp_word(struct kv_slice text, const char *upper);                              /* case-insensitive equality */
bool resp_integer(struct kv_slice text, int64_t *out, struct kv_buf *out_error);      /* else a Redis error */
void resp_bad_arity(struct kv_buf *out, const char *command, const char *subcommand); /* upper case; NULL: none */
void resp_unknown_command(struct kv_buf *out, const struct kv_slice *a, uint32_t n);
void resp_bad_subcommand(struct kv_buf *out, const char *command, struct kv_slice word);
bool resp_name_set(char name[RESP_NAME_BYTES], struct kv_slice text);
bool resp_client_reaches_others(struct kv_slice subcommand); /* it shows or changes other connections */
#endif
