#ifndef SERVER_CORE_GATEWAY_COMMANDS_H
#define SERVER_CORE_GATEWAY_COMMANDS_H

/* The Redis commands that are not in the table of operations. First come those that the Redis gateway answers itself.
 *
 *   X(NAME, function, arity_min, arity_max, first, last, step, group, right, since, summary, flag..)
 *
 * client/base/ops/op_row.h explains the columns; resp_run_FUNCTION() runs the command. Some subcommands need less than
 * the right given here (gate_resp_rights.c). What a command submits as an operation also needs that operation's right
 * and feature level. The keys of pub/sub commands are shard channels. */
/* clang-format off */
#define RESP_LOCAL_COMMANDS(X) \
    X("PING", ping, 0, 1, 0, 0, 0, CONNECTION, USER, "1.0.0", "Ping the server", MULTI, LUA, SUBSCRIBED, FAST) \
    X("ECHO", echo, 1, 1, 0, 0, 0, CONNECTION, USER, "1.0.0", "Echo the given string", \
      MULTI, LUA, FAST, LOADING, STALE) \
    X("HELLO", hello, 0, -1, 0, 0, 0, CONNECTION, NONE, "6.0.0", "Handshake with Redis", \
      FAST, NOSCRIPT, LOADING, STALE, BUSY) \
    X("AUTH", auth, 1, -1, 0, 0, 0, CONNECTION, NONE, "1.0.0", "Authenticate to the server", \
      FAST, NOSCRIPT, LOADING, STALE, BUSY) \
    X("ACL", acl, 1, -1, 0, 0, 0, SERVER, ADMIN, "6.0.0", "Users and their rules", SUBCOMMANDS) \
    X("SELECT", select, 1, 1, 0, 0, 0, CONNECTION, USER, "1.0.0", "Change the selected database", \
      MULTI, LUA, FAST, LOADING, STALE) \
    X("KV.QUORUM", quorum, 0, 2, 0, 0, 0, CONNECTION, USER, "1.0.0", "Set or show R and W in an AP keyspace", FAST) \
    X("QUIT", quit, 0, -1, 0, 0, 0, CONNECTION, NONE, "1.0.0", "Close the connection", \
      UNQUEUED, SUBSCRIBED, FAST, NOSCRIPT, LOADING, STALE, BUSY) \
    X("RESET", reset, 0, 0, 0, 0, 0, CONNECTION, NONE, "6.2.0", "Reset the connection", \
      UNQUEUED, SUBSCRIBED, FAST, NOSCRIPT, LOADING, STALE, BUSY) \
    X("MULTI", multi, 0, 0, 0, 0, 0, TRANSACTIONS, USER, "1.2.0", "Begin a transaction", \
      UNQUEUED, FAST, NOSCRIPT, LOADING, STALE, BUSY) \
    X("EXEC", exec, 0, 0, 0, 0, 0, TRANSACTIONS, USER, "1.2.0", "Run the queued commands atomically", \
      UNQUEUED, NOSCRIPT, LOADING, STALE, NO_SLOWLOG) \
    X("DISCARD", discard, 0, 0, 0, 0, 0, TRANSACTIONS, USER, "2.0.0", "Drop the queued commands", \
      UNQUEUED, FAST, NOSCRIPT, LOADING, STALE, BUSY) \
    X("WATCH", watch, 1, -1, 1, -1, 1, TRANSACTIONS, USER, "2.2.0", "Make EXEC fail if a key changes", \
      UNQUEUED, FAST, NOSCRIPT, LOADING, STALE, BUSY) \
    X("UNWATCH", unwatch, 0, 0, 0, 0, 0, TRANSACTIONS, USER, "2.2.0", "Forget all watched keys", \
      MULTI, FAST, NOSCRIPT, LOADING, STALE, BUSY) \
    X("SUBSCRIBE", subscribe, 1, -1, 0, 0, 0, PUBSUB, READ, "2.0.0", "Listen to channels", \
      MULTI, SUBSCRIBED, NOSCRIPT, LOADING, STALE) \
    X("PSUBSCRIBE", psubscribe, 1, -1, 0, 0, 0, PUBSUB, READ, "2.0.0", "Listen to channels by pattern", \
      MULTI, SUBSCRIBED, NOSCRIPT, LOADING, STALE) \
    X("SSUBSCRIBE", ssubscribe, 1, -1, 1, -1, 1, PUBSUB, READ, "7.0.0", "Listen to shard channels", \
      MULTI, SUBSCRIBED, NOSCRIPT, LOADING, STALE) \
    X("UNSUBSCRIBE", unsubscribe, 0, -1, 0, 0, 0, PUBSUB, USER, "2.0.0", "Stop listening to channels", \
      MULTI, SUBSCRIBED, NOSCRIPT, LOADING, STALE) \
    X("PUNSUBSCRIBE", punsubscribe, 0, -1, 0, 0, 0, PUBSUB, USER, "2.0.0", "Stop listening to patterns", \
      MULTI, SUBSCRIBED, NOSCRIPT, LOADING, STALE) \
    X("SUNSUBSCRIBE", sunsubscribe, 0, -1, 1, -1, 1, PUBSUB, USER, "7.0.0", "Stop listening to shard channels", \
      MULTI, SUBSCRIBED, NOSCRIPT, LOADING, STALE) \
    X("PUBLISH", publish, 2, 2, 0, 0, 0, PUBSUB, WRITE, "2.0.0", "Send a message to subscribers on all nodes", \
      MULTI, LUA, FAST, LOADING, STALE) \
    X("SPUBLISH", spublish, 2, 2, 1, 1, 1, PUBSUB, WRITE, "7.0.0", "Send a message to a shard channel", \
      MULTI, LUA, FAST, LOADING, STALE) \
    X("PUBSUB", pubsub, 1, -1, 0, 0, 0, PUBSUB, READ, "2.8.0", "Channels and subscribers of the cluster", \
      MULTI, LUA, SUBCOMMANDS) \
    X("CLIENT", client, 1, -1, 0, 0, 0, CONNECTION, ADMIN, "2.4.0", "Inspect and control connections", \
      MULTI, SUBCOMMANDS) \
    X("COMMAND", command, 0, -1, 0, 0, 0, SERVER, USER, "2.8.13", "Details of the commands", \
      LOADING, STALE, CONNECTION) \
    X("INFO", info, 0, -1, 0, 0, 0, SERVER, USER, "1.0.0", "Information and statistics of the node", \
      MULTI, LUA, LOADING, STALE, DANGEROUS) \
    X("CONFIG", config, 1, -1, 0, 0, 0, SERVER, ADMIN, "2.0.0", "Get or set the node's configuration", \
      MULTI, SUBCOMMANDS) \
    X("BGSAVE", bgsave, 0, 1, 0, 0, 0, SERVER, ADMIN, "1.0.0", "Begins a checkpoint of this node", \
      NOSCRIPT, NO_ASYNC, DANGEROUS) \
    X("LASTSAVE", lastsave, 0, 0, 0, 0, 0, SERVER, USER, "1.0.0", "When this node last ended a checkpoint", \
      MULTI, FAST, LOADING, STALE, ADMIN, DANGEROUS) \
    X("ROLE", role, 0, 0, 0, 0, 0, SERVER, USER, "2.8.12", "Master, or slave on the replica port", \
      MULTI, FAST, NOSCRIPT, LOADING, STALE, ADMIN, DANGEROUS) \
    X("SLOWLOG", slowlog, 1, -1, 0, 0, 0, SERVER, ADMIN, "2.2.12", "The slowest recent requests to this node", \
      SUBCOMMANDS) \
    X("LATENCY", latency, 1, -1, 0, 0, 0, SERVER, ADMIN, "2.8.13", "The slow log, as latency events", SUBCOMMANDS) \
    X("MONITOR", monitor, 0, 0, 0, 0, 0, SERVER, ADMIN, "1.0.0", "Show the commands that reach any node", \
      NOSCRIPT, LOADING, STALE, DANGEROUS) \
    X("MEMORY", memory, 1, -1, 0, 0, 0, SERVER, USER, "4.0.0", "Sizes of a key, or the node", SUBCOMMANDS) \
    X("TIME", time, 0, 0, 0, 0, 0, SERVER, USER, "2.6.0", "The node's wall clock", MULTI, LUA, FAST, LOADING, STALE) \
    X("WAIT", wait, 2, 2, 0, 0, 0, GENERIC, USER, "3.0.0", "Followers that hold the writes so far", \
      NOSCRIPT, CONNECTION) \
    X("WAITAOF", waitaof, 3, 3, 0, 0, 0, GENERIC, USER, "7.2.0", "Disks that hold the writes so far", \
      NOSCRIPT, CONNECTION) \
    X("CLUSTER", cluster, 1, -1, 0, 0, 0, CLUSTER, USER, "3.0.0", "Slots, nodes and which has which", SUBCOMMANDS) \
    X("READONLY", readonly, 0, 0, 0, 0, 0, CLUSTER, USER, "3.0.0", \
      "On the cluster face: reads of this connection may be answered by followers", FAST, LOADING, STALE, CONNECTION) \
    X("READWRITE", readwrite, 0, 0, 0, 0, 0, CLUSTER, USER, "3.0.0", "Ends READONLY", \
      FAST, LOADING, STALE, CONNECTION) \
    X("ASKING", asking, 0, 0, 0, 0, 0, CLUSTER, USER, "3.0.0", "Accepted: ASK is never sent", FAST, CONNECTION)
/* clang-format on */

/* What Valkey 9.1 or Redis 8.8 has and kvd refuses by name: X(name, its feature and the reason). The test
 * command_table checks that nothing is left out. */
/* clang-format off */
#define LACKS_MODULES     "modules: foreign code in a node could make its replicas differ"
#define LACKS_REPLICATION "Redis replication: partitions replicate by Raft; next: kvctl migrate, or kvctl node"
#define LACKS_DEBUGGING   "debugging Redis's internals, which it does not have; next: kvctl doctor"
#define LACKS_ACL         "files of users: the cluster stores every change; next: kvctl user apply"
#define LACKS_PAUSE       "pausing clients: failovers need no pause"
#define LACKS_ARRAYS      "the type array; next: a list or a hash"
#define LACKS_VECTORS     "vector sets"
#define LACKS_TOPOLOGY    "managing Redis Cluster: it places partitions itself; next: kvctl node, or kvctl partition"

#define RESP_UNSUPPORTED_COMMANDS(X) \
    X("MODULE", LACKS_MODULES) \
    X("MIGRATE", "moves to other servers: a node opens no connection for a client; next: DUMP and RESTORE") \
    X("MOVE", "moves between databases: a transaction stays in one keyspace; next: DUMP and RESTORE") \
    X("SWAPDB", "swapping databases: each is a keyspace with its own rights; next: kvctl keyspace alter --database") \
    X("REPLICAOF", LACKS_REPLICATION) X("SLAVEOF", LACKS_REPLICATION) X("FAILOVER", LACKS_REPLICATION) \
    X("SYNC", LACKS_REPLICATION) X("PSYNC", LACKS_REPLICATION) X("REPLCONF", LACKS_REPLICATION) \
    X("SAVE", "saving in the foreground: every write is durable when it is answered; next: kvctl backup create") \
    X("BGREWRITEAOF", "rewriting its log: checkpoints release it; next: BGSAVE") \
    X("SHUTDOWN", "stopping a node from a client, which could cost a majority; next: kvctl node may-stop") \
    X("DEBUG", LACKS_DEBUGGING) X("PFDEBUG", LACKS_DEBUGGING) X("PFSELFTEST", LACKS_DEBUGGING) \
    X("COMMANDLOG", "logs of large requests and replies: it keeps only that of slow ones; next: SLOWLOG") \
    X("CLUSTERSCAN", "cursors that move between nodes: on resp.port, SCAN covers all of them") \
    X("ARCOUNT", LACKS_ARRAYS) X("ARDEL", LACKS_ARRAYS) X("ARDELRANGE", LACKS_ARRAYS) X("ARGET", LACKS_ARRAYS) \
    X("ARGETRANGE", LACKS_ARRAYS) X("ARGREP", LACKS_ARRAYS) X("ARINFO", LACKS_ARRAYS) X("ARINSERT", LACKS_ARRAYS) \
    X("ARLASTITEMS", LACKS_ARRAYS) X("ARLEN", LACKS_ARRAYS) X("ARMGET", LACKS_ARRAYS) X("ARMSET", LACKS_ARRAYS) \
    X("ARNEXT", LACKS_ARRAYS) X("AROP", LACKS_ARRAYS) X("ARRING", LACKS_ARRAYS) X("ARSCAN", LACKS_ARRAYS) \
    X("ARSEEK", LACKS_ARRAYS) X("ARSET", LACKS_ARRAYS) \
    X("VADD", LACKS_VECTORS) X("VCARD", LACKS_VECTORS) X("VDIM", LACKS_VECTORS) X("VEMB", LACKS_VECTORS) \
    X("VGETATTR", LACKS_VECTORS) X("VINFO", LACKS_VECTORS) X("VISMEMBER", LACKS_VECTORS) X("VLINKS", LACKS_VECTORS) \
    X("VRANDMEMBER", LACKS_VECTORS) X("VRANGE", LACKS_VECTORS) X("VREM", LACKS_VECTORS) X("VSETATTR", LACKS_VECTORS) \
    X("VSIM", LACKS_VECTORS) \
    X("XCFGSET", LACKS_PRODUCERS) X("XIDMPRECORD", LACKS_PRODUCERS) \
    X("HOTKEYS", "sampling hot keys: it measures load by partition; next: kvctl status") \
    X("TRIMSLOTS", LACKS_TOPOLOGY) \
    X("LOLWUT", "computer art: it has none; next: INFO server")

#define RESP_UNSUPPORTED_SUBCOMMANDS(X) \
    X("ACL", "LOAD SAVE", LACKS_ACL) \
    X("CLIENT", "PAUSE UNPAUSE", LACKS_PAUSE) \
    X("CLIENT", "CAPA", "redirects on resp.port: every node serves every key") \
    X("CLIENT", "IMPORT-SOURCE", "an import mode; next: kvctl migrate") \
    X("CLUSTER", "CANCELSLOTMIGRATIONS FLUSHSLOT GETSLOTMIGRATIONS MIGRATESLOTS MIGRATION SYNCSLOTS", LACKS_TOPOLOGY) \
    X("CLUSTER", "MYSHARDID", "shard ids: a node holds replicas of many partitions; next: CLUSTER MYID") \
    X("CLUSTER", "SLOT-STATS", "statistics by slot: it keeps them by partition; next: kvctl status") \
    X("CONFIG", "REWRITE", "rewriting its configuration file, which belongs to the operator") \
    X("LATENCY", "GRAPH HISTOGRAM", "latency distributions by command; next: /metrics has them by kind") \
    X("MEMORY", "DOCTOR MALLOC-STATS PURGE", "advice on Redis's allocator: its data is on disk; next: kvctl doctor") \
    X("SCRIPT", "DEBUG", "debugging scripts: a paused script would hold its keys and its node") \
    X("SCRIPT", "SHOW", "showing scripts: all users share their store")
/* clang-format on */
#endif
