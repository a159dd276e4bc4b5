#ifndef KV_OP_ROW_H
#define KV_OP_ROW_H
#include <stdint.h>

/* The columns of the table of operations. An operation has one row, in op_table_redis.h or op_table_native.h, for the
 * gateways, the router and the log. Code asks for a property (op.h: kv_op_has(), kv_op_route(), ..) and does not list
 * operations. Paths in this file are below server/.
 *
 *   X(NAME, code, kind, arity_min, arity_max, first, last, step, function, group, level, right, route, flag..)
 *
 * code      Stands in log entries and on the native wire: never renumber, never reuse.
 * kind      R reads, W writes through the log, A a command of the node itself (never in the log).
 * arity     Counts the arguments behind the name; -1: no upper bound. Those of a Redis command are as in Redis.
 * first, last, step
 *           Which arguments are keys, 1-based. 0: none. A negative last counts from the end (-1 is the last
 *           argument). op_collections.h explains a step of 0.
 * function  exec_FUNCTION() runs it on a partition (commands/exec_command.h), or `none`. With the route FAN_OUT it only
 *           checks the arguments.
 * group     Its group in Redis's COMMAND DOCS; NONE: not a Redis command.
 * level     The feature level that introduced it. Never change it: it also decides what a stored transaction costs.
 * right     What the caller must be allowed. access/needs.c knows the few cases where arguments change that.
 * route     Where it runs.
 * flag..    One to twelve flags, or NONE.
 *
 * The last four and the group are written without their prefixes. The commands that the Redis gateway answers itself
 * have the same properties (resp/gate_resp.h). */

/* clang-format off */
enum kv_cmd_group {
    KV_CMD_GROUP_NONE,
    KV_CMD_GROUP_GENERIC,
    KV_CMD_GROUP_STRING,
    KV_CMD_GROUP_BITMAP,
    KV_CMD_GROUP_SET,
    KV_CMD_GROUP_HASH,
    KV_CMD_GROUP_LIST,
    KV_CMD_GROUP_ZSET,
    KV_CMD_GROUP_STREAM,
    KV_CMD_GROUP_SCRIPTING,
    KV_CMD_GROUP_TRANSACTIONS,
    KV_CMD_GROUP_PUBSUB,
    KV_CMD_GROUP_CONNECTION,
    KV_CMD_GROUP_SERVER,
    KV_CMD_GROUP_CLUSTER,
    KV_CMD_GROUP_HYPERLOGLOG,
    KV_CMD_GROUP_GEO
};

enum kv_cmd_right {
    KV_CMD_RIGHT_ADMIN,         /* administer the cluster; also what an unused code needs */
    KV_CMD_RIGHT_NODE,          /* be a node: no user has this right */
    KV_CMD_RIGHT_READ_BY_NAME,  /* read the keyspace that the first argument names */
    KV_CMD_RIGHT_READ_ALL,      /* read every keyspace */
    KV_CMD_RIGHT_ADMIN_BY_NAME, /* administer the keyspace that the first argument names */
    KV_CMD_RIGHT_ADMIN_BY_KEY,  /* administer the keyspace of the first argument, an encoded key */
    KV_CMD_RIGHT_ADMIN_BY_ID,   /* administer the keyspace whose id is the first argument */
    KV_CMD_RIGHT_WRITE_ALL,     /* write every keyspace */
    KV_CMD_RIGHT_WRITE,         /* write the request's keyspace */
    KV_CMD_RIGHT_WRITE_BY_KEY,  /* likewise, and the first argument must be an encoded key of it */
    KV_CMD_RIGHT_READ,          /* read the request's keyspace */
    KV_CMD_RIGHT_READ_BY_KEY,   /* likewise, and the first argument must be an encoded key of it */
    KV_CMD_RIGHT_READ_BY_ID,    /* read the keyspace whose id is the second argument, or else every keyspace */
    KV_CMD_RIGHT_JOB,           /* see the job that the first argument names */
    KV_CMD_RIGHT_MONITOR,       /* see the state of the cluster */
    KV_CMD_RIGHT_USER,          /* be authenticated */
    KV_CMD_RIGHT_NONE           /* allowed before authentication */
};

enum kv_cmd_route {
    KV_CMD_ROUTE_NONE,    /* an unused code */
    KV_CMD_ROUTE_KEYS,    /* the partition of its keys; a transaction if they span several; in AP, their quorums */
    KV_CMD_ROUTE_TXN,     /* planned as a transaction, since it may touch more keys than the key columns say */
    KV_CMD_ROUTE_STEP,    /* a participant of a transaction, by an encoded key */
    KV_CMD_ROUTE_QUORUM,  /* the quorum of its key: AP keyspaces only */
    KV_CMD_ROUTE_CATALOG, /* partition 0 */
    KV_CMD_ROUTE_FAN_OUT, /* all partitions of the keyspace */
    KV_CMD_ROUTE_AWAIT,   /* the partitions that its arguments list, or all */
    KV_CMD_ROUTE_ENCODED, /* the partition that holds the first argument, an encoded key */
    KV_CMD_ROUTE_ENDING,  /* the partition that ends at the first argument, an encoded key */
    KV_CMD_ROUTE_BY_ID,   /* the partition whose id is the first argument */
    KV_CMD_ROUTE_OWN,     /* wherever its handler decides (node/wiring.c) */
    KV_CMD_ROUTE_NODE,    /* the node that was asked: kind A */
    KV_CMD_ROUTE_LOG,     /* never a request: a leader appends it, and it applies in any range epoch */
    KV_CMD_ROUTE_GATEWAY  /* the Redis gateway answers it */
};

#define KV_CMD_BIT(n) (UINT64_C(1) << (n))
#define KV_CMD_NONE UINT64_C(0)
/* What it does to data. */
#define KV_CMD_ADDS KV_CMD_BIT(0)          /* may add data, so a full disk refuses it (commands/full_disk.h) */
#define KV_CMD_BLIND KV_CMD_BIT(1)         /* needs no old value, only the existence, type and deadline of its keys */
#define KV_CMD_BLIND_PLAIN KV_CMD_BIT(2)   /* is BLIND when it has no optional argument */
#define KV_CMD_ELEMENTS KV_CMD_BIT(3)      /* runs on the element rows of collections */
#define KV_CMD_POINT KV_CMD_BIT(4)         /* reads one string: its work needs no limit */
#define KV_CMD_LOOKUP KV_CMD_BIT(5)        /* replies with data of one key (a hit), or with no data (a miss) */
#define KV_CMD_COSTLY KV_CMD_BIT(6)        /* may take long, although it reads no elements */
#define KV_CMD_MOVES KV_CMD_BIT(7)         /* moves an element from its first key to its second */
#define KV_CMD_BLOCKS KV_CMD_BIT(8)        /* may wait for its keys, outside MULTI and scripts */
#define KV_CMD_POPS KV_CMD_BIT(59)         /* takes elements, or else changes nothing (group/poll.h) */
#define KV_CMD_PER_KEY KV_CMD_BIT(9)       /* treats each key alone, so it can be divided among partitions */
#define KV_CMD_PATTERNS KV_CMD_BIT(10)     /* may reach keys that it does not name, through BY and GET */
#define KV_CMD_EVALS KV_CMD_BIT(11)        /* runs a script */
#define KV_CMD_BY_SHA KV_CMD_BIT(12)       /* names its script by digest */
#define KV_CMD_BY_NAME KV_CMD_BIT(62)      /* its script is a function of a library */
#define KV_CMD_NAMES_DB KV_CMD_BIT(13)     /* may name a database (commands/copy_db.h) */
#define KV_CMD_VARIES KV_CMD_BIT(14)       /* its reply depends on the clock or on random choices */
#define KV_CMD_FLUSH KV_CMD_BIT(15)        /* deletes a whole keyspace, partition or range */
#define KV_CMD_RANGE KV_CMD_BIT(16)        /* reads a range of encoded keys in one partition */
#define KV_CMD_RECORDS KV_CMD_BIT(58)      /* changes dedup records; its own is at its first argument, an encoded key */
#define KV_CMD_NO_TOUCH KV_CMD_BIT(22)     /* is no use of its keys, for eviction */
#define KV_CMD_PAYLOAD KV_CMD_BIT(63)      /* its third argument is a whole serialized value */
#define KV_CMD_LARGE KV_CMD_BIT(61)        /* over the limits of one log entry it runs in chunks (txn/commit/large.h) */
/* Where it is allowed. */
#define KV_CMD_MULTI KV_CMD_BIT(17)        /* in MULTI, transactions and sagas */
#define KV_CMD_LUA KV_CMD_BIT(18)          /* in scripts */
#define KV_CMD_AP KV_CMD_BIT(19)           /* on the keys of an AP keyspace */
#define KV_CMD_NODES KV_CMD_BIT(20)        /* the native gateway refuses it from a client */
#define KV_CMD_PLACES KV_CMD_BIT(21)       /* moves a replica or the leadership: any node takes it from a client */
#define KV_CMD_SAVES KV_CMD_BIT(52)        /* serves a backup or an archive: only for clients of the cluster's level */
#define KV_CMD_FROZEN KV_CMD_BIT(23)       /* in a partition that is frozen for a merge */
#define KV_CMD_HELD KV_CMD_BIT(57)         /* in a partition that a restore holds, like all UPKEEP and UNLOCKS */
#define KV_CMD_LEADER KV_CMD_BIT(24)       /* a read that only the leader answers, at any read level */
#define KV_CMD_UNQUEUED KV_CMD_BIT(25)     /* gateway command: runs at once inside MULTI */
#define KV_CMD_SUBSCRIBED KV_CMD_BIT(26)   /* gateway command: allowed on a subscribed RESP2 connection */
/* What it is to a partition. */
#define KV_CMD_UPKEEP KV_CMD_BIT(27)       /* keeps a partition or a node going: no backpressure or rate limit */
#define KV_CMD_NO_RESEND KV_CMD_BIT(28)    /* a write that has no dedup record and is unsafe to send twice */
#define KV_CMD_NO_VOID KV_CMD_BIT(29)      /* an entry that an administrator cannot void (group/quarantine.h) */
#define KV_CMD_RESHAPES KV_CMD_BIT(30)     /* an entry of a split or a merge */
#define KV_CMD_MERGES KV_CMD_BIT(31)       /* an entry of a merge */
#define KV_CMD_BIRTHS KV_CMD_BIT(32)       /* may create partitions */
#define KV_CMD_DESCRIBES KV_CMD_BIT(33)    /* may change how the partition encodes keys */
#define KV_CMD_UNLOCKS KV_CMD_BIT(34)      /* a transaction step that others wait for: exempt from backpressure */
#define KV_CMD_FETCHES KV_CMD_BIT(35)      /* a transaction step that reads the rows of its keys */
#define KV_CMD_OF_KEYSPACES KV_CMD_BIT(36) /* a catalog operation on keyspaces */
#define KV_CMD_OF_JOBS KV_CMD_BIT(37)      /* a catalog operation on jobs */
#define KV_CMD_OF_SCRIPTS KV_CMD_BIT(60)   /* a catalog operation on scripts */
/* The audit log. */
#define KV_CMD_AUDIT KV_CMD_BIT(38)        /* always logged */
#define KV_CMD_SAMPLED KV_CMD_BIT(39)      /* logged at a limited rate */
#define KV_CMD_POLLS KV_CMD_BIT(40)        /* with one argument it only asks for progress, and is not logged */
/* What Redis says of it in COMMAND INFO, beyond what the other columns imply. These do not govern how kvd runs it. */
#define KV_CMD_SUBCOMMANDS KV_CMD_BIT(41)  /* its first argument is a subcommand */
#define KV_CMD_OOM KV_CMD_BIT(42)          /* denyoom */
#define KV_CMD_FAST KV_CMD_BIT(43)         /* fast */
#define KV_CMD_NOSCRIPT KV_CMD_BIT(44)     /* noscript */
#define KV_CMD_LOADING KV_CMD_BIT(45)      /* loading */
#define KV_CMD_STALE KV_CMD_BIT(46)        /* stale */
#define KV_CMD_BUSY KV_CMD_BIT(47)         /* allow_busy */
#define KV_CMD_NO_SLOWLOG KV_CMD_BIT(48)   /* skip_slowlog */
#define KV_CMD_NO_ASYNC KV_CMD_BIT(49)     /* no_async_loading */
#define KV_CMD_DANGEROUS KV_CMD_BIT(50)    /* the category @dangerous */
#define KV_CMD_CONNECTION KV_CMD_BIT(51)   /* the category @connection, outside that group */
#define KV_CMD_ADMIN KV_CMD_BIT(56)        /* the category @admin, without that right */

struct kv_op_row { /* 16 bytes: the size of kv_op_rows is part of libkv's ABI */
    uint64_t flags;
    uint8_t kind;  /* enum kv_op_kind */
    uint8_t group; /* enum kv_cmd_group */
    uint8_t level;
    uint8_t right; /* enum kv_cmd_right */
    uint8_t route; /* enum kv_cmd_route */
};

/* The flags of a row as one word. A thirteenth does not compile. */
#define KV_CMD_FLAGS(...) \
    KV_CMD_TWELVE(__VA_ARGS__, NONE, NONE, NONE, NONE, NONE, NONE, NONE, NONE, NONE, NONE, NONE, NONE, NONE)
#define KV_CMD_TWELVE(a, b, c, d, e, f, g, h, i, j, k, l, end, ...) \
    (KV_CMD_##a | KV_CMD_##b | KV_CMD_##c | KV_CMD_##d | KV_CMD_##e | KV_CMD_##f | KV_CMD_##g | KV_CMD_##h | \
     KV_CMD_##i | KV_CMD_##j | KV_CMD_##k | KV_CMD_##l | KV_CMD_END_##end)
#define KV_CMD_END_NONE 0
/* clang-format on */
#endif
