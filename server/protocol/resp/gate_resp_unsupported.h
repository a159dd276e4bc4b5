#ifndef SERVER_GATE_RESP_UNSUPPORTED_H
#define SERVER_GATE_RESP_UNSUPPORTED_H
#include "client/base/buf.h"
#include "server/commands/missing_options.h"

/* What Valkey 9.1 or Redis 8.8 has and kvd refuses by name: X(name, its feature and the reason). The test
 * command_table checks that nothing is left out. */
/* clang-format off */
#define LACKS_MODULES     "modules: foreign code in a node could make its replicas differ"
#define LACKS_REPLICATION "Redis replication: partitions replicate by Raft; next: kvctl migrate, or kvctl node"
#define LACKS_DEBUGGING   "debugging Redis's internals, which it does not have; next: kvctl doctor"
#define LACKS_ACL         "Redis's ACL rules: it has its own users and rights; next: kvctl user"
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
    X("ACL", "CAT DELUSER DRYRUN GENPASS GETUSER LIST LOAD LOG SAVE SETUSER USERS", LACKS_ACL) \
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

/* Appends the error for one of them, or for a command of a well-known module. False: it is neither. */
bool resp_refuse_unsupported(struct kv_slice name, struct kv_buf *out);
bool resp_refuse_unsupported_subcommand(const char *command, struct kv_slice name, struct kv_buf *out);
#endif
