#ifndef SERVER_CONFIG_H
#define SERVER_CONFIG_H
#include "client/base/buf.h"
#include "client/base/err.h"

/* Everything a node can be told, once: parser, defaults, bounds, --help-config and
 * CONFIG GET come from these rows. Key `log.level` is also the option `--log-level` and the
 * variable KVD_LOG_LEVEL; the command line wins over the environment, that over the file,
 * that over the default.
 *
 *   X(field, "key", TYPE, default, min, max, "help")
 *
 * TEXT: char[256]. NUMBER: u64. SIZE: bytes ("64MiB"). DURATION: ns ("250ms"). BOOL. */
#define CONFIG_KEYS(X)                                                                                                 \
    X(cluster_name, "cluster.name", TEXT, "kvd", 1, 64, "name of the cluster; nodes with another name are refused")    \
    X(cluster_id, "cluster.id", TEXT, "", 0, 32,                                                                       \
      "32 hex digits shared by all nodes; if empty, a single node generates them on its first start")                  \
    X(cluster_replicas, "cluster.replicas", NUMBER, "3", 1, 16,                                                        \
      "replicas of each initial partition of a new cluster, if it has that many nodes")                                \
    X(cluster_partitions, "cluster.partitions", NUMBER, "1", 1, 256,                                                   \
      "partitions that the keyspace `default` of a new cluster starts with; the same on all its first nodes")          \
    X(cluster_feature_level, "cluster.feature_level", NUMBER, "7", 6, 7,                                               \
      "feature level of a new cluster; 6 lets nodes of 0.5.0 join (see Upgrading in the manual)")                      \
    X(cluster_upgrade_data, "cluster.upgrade_data", BOOL, "false", 0, 1,                                               \
      "take a data directory below feature level 6 to that level; give it once to every node, after all have "         \
      "stopped; it cannot be undone")                                                                                  \
    X(coordinator_enabled, "coordinator.enabled", BOOL, "true", 0, 1,                                                  \
      "rebalance replicas and leaders, and split and merge partitions, while this node is the coordinator")            \
    X(coordinator_dead, "coordinator.dead_after", DURATION, "10m", 1000000000, 31536000000000000,                      \
      "how long a node may be unreachable before it counts as dead and its replicas are rebuilt elsewhere")            \
    X(coordinator_moves, "coordinator.moves", NUMBER, "2", 1, 1024,                                                    \
      "how many partitions may be moving replicas at the same time")                                                   \
    X(coordinator_split_bytes, "coordinator.split.bytes", SIZE, "4GiB", 16777216, 1125899906842624,                    \
      "size of keys and values above which a partition is split into halves of equal size")                            \
    X(coordinator_split_load, "coordinator.split.load", NUMBER, "0", 0, 1000000000,                                    \
      "requests per second above which a partition is split into halves of equal load, if it also serves over 40% "    \
      "of an average node's load; 0: when its leader is saturated and another node has room")                          \
    X(coordinator_merge_after, "coordinator.merge.after", DURATION, "10m", 0, 31536000000000000,                       \
      "how long two adjacent partitions must together stay within 1/8 of split.load (of 1000 if that is 0) and 1/4 "   \
      "of split.bytes before they are merged; 0 turns merging off")                                                    \
    X(coordinator_settle, "coordinator.settle", DURATION, "5s", 100000000, 3600000000000,                              \
      "how long a new coordinator collects load reports before it rebalances, and a new leader measures its load "     \
      "before it reports")                                                                                             \
    X(coordinator_partitions, "coordinator.partitions", NUMBER, "2048", 1, 1000000,                                    \
      "number of partitions at which a keyspace is no longer split automatically")                                     \
    X(coordinator_balance_load, "coordinator.balance.load", NUMBER, "100", 1, 1000000000,                              \
      "average requests per second per node from which leaders are balanced by load instead of by count")              \
    X(cluster_join, "cluster.join", TEXT, "", 0, 255,                                                                  \
      "HOST:PORT of a member's native port; this node joins that cluster on its first start; also --join")             \
    X(cluster_token, "cluster.token", TEXT, "", 0, 255,                                                                \
      "single-use token that admits this node to the cluster, from `kvctl node token`; also --token")                  \
    X(cluster_join_time, "cluster.join_time", DURATION, "60s", 100000000, 3600000000000,                               \
      "how long a node tries to join before it gives up")                                                              \
    X(workers, "workers", NUMBER, "0", 0, 16,                                                                          \
      "number of threads that serve clients: one keeps all state, and the others do socket I/O and TLS; 0 means 1 "    \
      "below four cores, else 3/4 of the cores that the process may use, at most 8")                                   \
    X(node_id, "node.id", NUMBER, "1", 1, 4294967279,                                                                  \
      "id of this node; never reuse an id; a joining node gets its id from the cluster")                               \
    X(node_zone, "node.zone", TEXT, "", 0, 64,                                                                         \
      "failure domain of this node, such as a rack or data centre; if not set, the node keeps its zone; also --zone")  \
    X(node_machine, "node.machine", TEXT, "", 0, 253,                                                                  \
      "name of the machine that this node runs on; a partition's replicas are spread over machines; if empty, nodes "  \
      "share a machine if they advertise the same host, unless that is a loopback address")                            \
    X(node_capacity, "node.capacity", NUMBER, "100", 1, 10000,                                                         \
      "relative share of replicas: a node with 200 gets twice as many as one with 100; if not set, the node keeps "    \
      "its capacity")                                                                                                  \
    X(node_roles, "node.roles", TEXT, "storage,coordinator,gateway", 1, 64,                                            \
      "roles of this node; if not set, it keeps those recorded in the cluster, or else takes those in "                \
      "cluster.nodes; also --role")                                                                                    \
    X(node_data, "node.data", TEXT, "./kvd-data", 1, 255, "directory for all data, and by default for the key files")  \
    X(node_key, "node.key", TEXT, "", 0, 255,                                                                          \
      "file with this node's secret key; if empty, node.key in the data directory")                                    \
    X(native_host, "native.host", TEXT, "127.0.0.1", 1, 63,                                                            \
      "address that the native port listens on, and the source address of connections to other nodes")                 \
    X(native_advertise, "native.advertise", TEXT, "", 0, 254,                                                          \
      "name or address at which others reach this node; if set, ports without a host listen on all interfaces; if "    \
      "empty, native.host; also --advertise")                                                                          \
    X(native_port, "native.port", NUMBER, "7401", 0, 65535, "port for kvctl, libkv and the other nodes")               \
    X(resp_host, "resp.host", TEXT, "127.0.0.1", 1, 63, "address that the Redis ports listen on")                      \
    X(resp_port, "resp.port", NUMBER, "7400", 0, 65535, "port for Redis clients; 0 turns it off")                      \
    X(resp_cluster_port, "resp.cluster_port", NUMBER, "7402", 0, 65535,                                                \
      "port for Redis Cluster clients, with the address and users of the Redis port; if not set, resp.port + 2; 0 "    \
      "turns it off")                                                                                                  \
    X(resp_sentinel_port, "resp.sentinel_port", NUMBER, "7404", 0, 65535,                                              \
      "port for Redis Sentinel clients, with the address and users of the Redis port; if not set, resp.port + 4 if "   \
      "that port is free; 0 turns it off")                                                                             \
    X(resp_replica_port, "resp.replica_port", NUMBER, "17405", 0, 65535,                                               \
      "port on which Sentinel lists this node as a replica; if not set, resp.port + 10005 if that port is free and "   \
      "the cluster has other nodes; 0 turns it off")                                                                   \
    X(resp_advertise, "resp.advertise", TEXT, "", 0, 254,                                                              \
      "name or address that Sentinel, MOVED and CLUSTER give for this node; if empty, resp.host if that is on a "      \
      "second network, and else the address that other nodes use")                                                     \
    X(resp_advertise_port, "resp.advertise_port", NUMBER, "0", 0, 65535,                                               \
      "port at which clients reach resp.port, behind NAT; 0 means resp.port")                                          \
    X(resp_advertise_cluster_port, "resp.advertise_cluster_port", NUMBER, "0", 0, 65535,                               \
      "port at which clients reach resp.cluster_port; 0 means that it is shifted as far as resp.port is")              \
    X(resp_advertise_sentinel_port, "resp.advertise_sentinel_port", NUMBER, "0", 0, 65535,                             \
      "port at which clients reach resp.sentinel_port; 0 means that it is shifted as far as resp.port is")             \
    X(resp_advertise_replica_port, "resp.advertise_replica_port", NUMBER, "0", 0, 65535,                               \
      "port at which clients reach resp.replica_port; 0 means that it is shifted as far as resp.port is")              \
    X(resp_sentinel_names, "resp.sentinel_names", TEXT, "", 0, 255,                                                    \
      "comma-separated master names that this node answers to while `kvctl sentinel set` has given the cluster none")  \
    X(resp_sentinel_open, "resp.sentinel_open", BOOL, "false", 0, 1,                                                   \
      "answer on the Sentinel port without a login; it tells only the addresses of the nodes")                         \
    X(resp_password, "resp.password", TEXT, "", 0, 255,                                                                \
      "password hash of the user default, from `kvctl passwd`; on an address other than loopback, clients need a "     \
      "password from here, resp.users or `kvctl user add`")                                                            \
    X(resp_users, "resp.users", TEXT, "", 0, 255,                                                                      \
      "private file of further users, with one line from `kvctl passwd --user` for each; reloaded when it changes")    \
    X(resp_require_auth, "resp.require_auth", BOOL, "false", 0, 1,                                                     \
      "refuse anonymous Redis and HTTP clients even while the cluster has no passwords")                               \
    X(tls_cert, "tls.cert", TEXT, "", 0, 255,                                                                          \
      "PEM certificate chain; if set, the Redis and HTTP ports accept only TLS; reloaded when it changes")             \
    X(tls_key, "tls.key", TEXT, "", 0, 255, "unencrypted PEM private key for tls.cert; reloaded when it changes")      \
    X(tls_allow_plain, "tls.allow_plain", BOOL, "false", 0, 1,                                                         \
      "accept plain text beside TLS on the same ports, while clients move to TLS")                                     \
    X(tls_client_ca, "tls.client_ca", TEXT, "", 0, 255,                                                                \
      "PEM certificates of authorities; if set, TLS clients must show a certificate from one of them; reloaded "       \
      "when it changes")                                                                                               \
    X(tls_client_optional, "tls.client_optional", BOOL, "false", 0, 1,                                                 \
      "with tls.client_ca, also accept TLS clients that show no certificate")                                          \
    X(tls_client_user, "tls.client_user", BOOL, "false", 0, 1,                                                         \
      "with tls.client_ca, log a client in as the user that its certificate's common name (CN) names; implies "        \
      "resp.require_auth")                                                                                             \
    X(access_trust_time, "access.trust_time", DURATION, "15m", 1000000000, 31536000000000000,                          \
      "how long a node that reaches no majority of the nodes still trusts its copy of the users' rights")              \
    X(resp_deadline, "resp.deadline", DURATION, "2s", 1000000, 3600000000000,                                          \
      "how long a Redis request may wait for a quorum, and a node without one keeps its Redis clients; elections and " \
      "very many arguments add to it")                                                                                 \
    X(http_host, "http.host", TEXT, "", 0, 63, "address that the HTTP port listens on; if empty, resp.host")           \
    X(http_port, "http.port", NUMBER, "7403", 0, 65535,                                                                \
      "port for HTTP clients; if not set, resp.port + 3 if that port is free; 0 turns it off")                         \
    X(http_names, "http.names", TEXT, "", 0, 511,                                                                      \
      "comma-separated host names that HTTP clients may use for this node, besides IP addresses and node names")       \
    X(http_origins, "http.origins", TEXT, "", 0, 255,                                                                  \
      "comma-separated origins of other web pages that may call the HTTP API")                                         \
    X(slowlog_threshold, "slowlog.threshold", DURATION, "100ms", 0, 3600000000000,                                     \
      "duration from which a client request is recorded in SLOWLOG")                                                   \
    X(archive_backlog, "archive.backlog", SIZE, "4GiB", 65536, 1125899906842624,                                       \
      "changes that a node keeps for kvctl backup follow; beyond that, or half of its free disk, the archive has a "   \
      "gap")                                                                                                           \
    X(doctor_archive_age, "doctor.archive_age", DURATION, "1m", 0, 31536000000000000,                                  \
      "age of the newest archived moment, or of a standby's, above which kvctl doctor warns; 0 turns the check off")   \
    X(doctor_backup_age, "doctor.backup_age", DURATION, "2d", 0, 31536000000000000,                                    \
      "age of the last backup above which kvctl doctor warns; 0 turns the check off")                                  \
    X(doctor_certificate, "doctor.certificate", DURATION, "14d", 0, 31536000000000000,                                 \
      "how long before tls.cert or tls.client_ca expires kvctl doctor warns")                                          \
    X(doctor_disk_free, "doctor.disk_free", SIZE, "1GiB", 0, 1125899906842624,                                         \
      "free disk space below which kvctl doctor warns")                                                                \
    X(doctor_stuck_after, "doctor.stuck_after", DURATION, "15m", 1000000000, 31536000000000000,                        \
      "how long a job, hints or the purging of tombstones may wait before kvctl doctor warns")                         \
    X(client_keys, "client.keys", TEXT, "", 0, 255,                                                                    \
      "file of native clients' public keys, 64 hex digits per line; if empty, clients.keys in the data directory; "    \
      "reloaded when it changes")                                                                                      \
    X(fault_enabled, "fault.enabled", BOOL, "false", 0, 1,                                                             \
      "allow `kvctl fault` to cut and delay the links between nodes")                                                  \
    X(log_level, "log.level", TEXT, "info", 1, 255,                                                                    \
      "error, warn, info or debug; or a comma-separated list of module=level")                                         \
    X(log_format, "log.format", TEXT, "text", 1, 255, "format of log lines: text or json")                             \
    X(raft_heartbeat, "raft.heartbeat", DURATION, "50ms", 1000000, 10000000000,                                        \
      "interval between a leader's heartbeats")                                                                        \
    X(raft_lease, "raft.lease", DURATION, "200ms", 1000000, 60000000000,                                               \
      "how long a follower refuses to vote for another node after it hears from its leader")                           \
    X(raft_lease_reads, "raft.lease_reads", BOOL, "false", 0, 1,                                                       \
      "leaders read by a lease, without asking a majority; reads can be stale if this node's clock ever stops")        \
    X(raft_election, "raft.election", DURATION, "300ms", 1000000, 60000000000,                                         \
      "election timeout; a follower starts an election after one to two times this long without a leader")             \
    X(raft_busy_max, "raft.busy_max", DURATION, "5s", 0, 60000000000,                                                  \
      "extra time that a busy but live node may stay silent before it loses its leaderships")                          \
    X(raft_quiet, "raft.quiet", DURATION, "2s", 0, 3600000000000,                                                      \
      "how long a partition must be idle before it stops sending heartbeats; 0 keeps them on")                         \
    X(raft_drift, "raft.drift_ppm", NUMBER, "500", 0, 100000,                                                          \
      "largest rate error assumed for any node's clock, in parts per million")                                         \
    X(raft_batch, "raft.batch", NUMBER, "1024", 1, 1024, "largest number of log entries in one append message")        \
    X(raft_log_keep, "raft.log_keep", SIZE, "256MiB", 1048576, 1099511627776,                                          \
      "how much log is kept for slow followers; one that falls further behind needs a snapshot")                       \
    X(memory, "memory", SIZE, "0", 0, 34359738368,                                                                     \
      "budget for memtables, checkpoints and caches, at least 32MiB; 0 uses a quarter of the machine's or cgroup's "   \
      "memory, up to 2GiB, and lets the row cache borrow more while it is spare")                                      \
    X(storage_memtable, "storage.memtable", SIZE, "64MiB", 1048576, 17179869184,                                       \
      "memory for rows that are not yet checkpointed; if not set, 3/8 of `memory`")                                    \
    X(storage_log_cache, "storage.log_cache", SIZE, "16MiB", 65536, 17179869184, "memory for recent log entries")      \
    X(storage_segment, "storage.segment", SIZE, "4MiB", 65536, 1073741824, "initial size of a log segment")            \
    X(storage_segment_max, "storage.segment_max", SIZE, "64MiB", 65536, 1073741824, "size that log segments grow to")  \
    X(storage_map, "storage.map", SIZE, "0", 0, 70368744177664,                                                        \
      "most address space to reserve for LMDB, at least 16MiB; 0 covers the disk. It is not a disk quota")             \
    X(storage_scrub, "storage.scrub", DURATION, "6h", 0, 31536000000000000,                                            \
      "how often replicas compare their rows to detect corruption, and remove rows without an owner; 0 turns it off")  \
    X(storage_reserve, "storage.reserve", SIZE, "64MiB", 1048576, 17179869184,                                         \
      "disk space set aside so that the node can keep working when the disk is full")                                  \
    X(ap_handover, "ap.handover", DURATION, "24h", 100000000, 31536000000000000,                                       \
      "how long a removed node may hand over its AP writes; no tombstone is purged until it has")                      \
    X(ap_hints, "ap.hints", SIZE, "1GiB", 0, 1125899906842624,                                                         \
      "largest total size of the AP writes that this node holds for unreachable replicas")                             \
    X(ap_repair, "ap.repair", DURATION, "10m", 100000000, 31536000000000000,                                           \
      "how often the replicas of an AP partition compare rows and purge tombstones")                                   \
    X(snapshot_rate, "snapshot.rate", SIZE, "64MiB", 65536, 17179869184,                                               \
      "bytes per second at which this node may send snapshots")                                                        \
    X(value_max, "limit.value", SIZE, "512MiB", 1024, 536870912,                                                       \
      "largest string of a new keyspace; an element or message is also at most 8MiB")                                  \
    X(connections_max, "limit.connections", NUMBER, "10000", 1, 1000000,                                               \
      "largest number of client connections, over all ports")                                                          \
    X(requests_max, "limit.requests", NUMBER, "1024", 1, 65536,                                                        \
      "largest number of requests in progress on one connection")                                                      \
    X(output_max, "limit.output", SIZE, "64MiB", 65536, 1073741824,                                                    \
      "largest reply; a client's requests pause once a quarter of it is left unread")                                  \
    X(client_memory, "limit.client_memory", SIZE, "0", 0, 1099511627776,                                               \
      "memory of all client connections and transactions; beyond it the largest is closed or refused; "                \
      "0: half of memory, but at least 192MiB and three times limit.output")                                           \
    X(output_seconds, "limit.output_time", DURATION, "10s", 100000000, 3600000000000,                                  \
      "how long a client may read none of its pending replies before it is disconnected")                              \
    X(handshake_seconds, "limit.handshake", DURATION, "10s", 100000000, 3600000000000,                                 \
      "how long a new connection may take to authenticate before it is closed")                                        \
    X(silence_seconds, "limit.silence", DURATION, "20s", 1000000000, 3600000000000,                                    \
      "how long a client's machine may acknowledge no packets before its connection is closed")                        \
    X(queue_max, "limit.queue", NUMBER, "65536", 16, 16777216,                                                         \
      "largest number of requests in progress on this node; further requests get BUSY")                                \
    X(script_time, "limit.script_time", DURATION, "6s", 1000000, 10000000000,                                          \
      "how long all runs of a transaction's Lua scripts may take; one run holds its node, for at most 2 s")            \
    X(service_rate, "limit.service_rate", NUMBER, "0", 0, 1000000000,                                                  \
      "for tests: largest number of user operations per second that this node's replicas serve; 0 means no limit")

enum {
    CONFIG_NODES_MAX = 64,
    CONFIG_TEXT_BYTES = 256, /* of a text field, unless its key takes a longer text */
    CONFIG_VALUE_BYTES = 512
}; /* of any key's value as text */
/* Where a key's value came from: a line of the file, or one of these. */
enum { CONFIG_PLACE_DEFAULT = 0,
       CONFIG_PLACE_OPTION = INT32_MAX - 1,
       CONFIG_PLACE_ENVIRONMENT = INT32_MAX };
#define X(field, key, type, def, min, max, help) CONFIG_ROW_##field,
enum config_row_index { CONFIG_KEYS(X) CONFIG_ROW_nodes,
                        CONFIG_ROW_COUNT };
#undef X
struct config_node { /* cluster.nodes: a list of mappings in the file only */
    uint32_t id;
    char host[64];
    uint16_t native, resp, resp_cluster;
    uint32_t roles;  /* bits of enum kv_node_role; 0: not said, all of them */
    uint8_t key[32]; /* public key, 64 hex digits in the file */
};
struct config {
#define CONFIG_FIELD_TEXT(field, max)            char field[(max) < CONFIG_TEXT_BYTES ? CONFIG_TEXT_BYTES : (max) + 1];
#define CONFIG_FIELD_NUMBER(field, max)          uint64_t field;
#define CONFIG_FIELD_SIZE(field, max)            uint64_t field;
#define CONFIG_FIELD_DURATION(field, max)        uint64_t field;
#define CONFIG_FIELD_BOOL(field, max)            bool field;
#define X(field, key, type, def, min, max, help) CONFIG_FIELD_##type(field, max)
    CONFIG_KEYS(X)
#undef X
    struct config_node nodes[CONFIG_NODES_MAX]; /* empty: a single node */
    uint32_t node_count;
    int32_t places[CONFIG_ROW_COUNT];
    const char *file; /* the one read last, NULL: none; borrowed from config_file()'s caller */
    bool bootstrap;   /* --bootstrap: the first start of a new cluster; never in the file */
};

void config_defaults(struct config *c);
/* Remembers where a key's value came from, for what config_check() has to say. */
void config_place(struct config *c, const char *key, int32_t place);
/* Reads one YAML file. On error `why` says "FILE:LINE: key: reason". KV_NOT_FOUND, KV_MALFORMED, KV_BAD_ARGUMENT. */
enum kv_err config_file(struct config *c, const char *path, char *why, size_t why_size);
enum kv_err config_environment(struct config *c, char *const *environ, char *why, size_t why_size);
/* One key as text, as from the file. resp.port takes resp.cluster_port along unless that has a place of its own. */
enum kv_err config_set(struct config *c, const char *key, const char *text, char *why, size_t why_size);
/* Whether `name` is a key or a section that counts as left out if it has no value. */
bool config_may_be_blank(const char *name);
void config_describe_sizes(const struct config *c, struct kv_buf *out); /* a line for each size that was given */
enum kv_err config_get(const struct config *c, const char *key, char text[CONFIG_VALUE_BYTES]);
/* Rules between keys: lease <= election, RESP beyond loopback without a password, nodes unique ..
 * `why` begins with the place of the key at fault: "FILE:LINE: ", "KVD_RAFT_LEASE: ", "--raft-lease: ".
 * It has one line for each broken rule. */
enum kv_err config_check(const struct config *c, char *why, size_t why_size);
bool config_requires_login(const struct config *c); /* even while the cluster has no passwords */
/* The largest value that this node takes from a client and passes on in one message. An unset limit.value
 * yields to limit.output and limit.client_memory, so that what it stores can be read. */
uint32_t config_value_accepted(const struct config *c);
/* The largest string that it takes from a Redis client, and stores in pieces. It is at least the former. */
uint32_t config_string_accepted(const struct config *c);
/* The cluster face of a node whose Redis port is `resp`, unless it is said: two above, 0 without one. */
uint16_t config_cluster_port(uint64_t resp);
void config_help(struct kv_buf *out); /* --help-config: every key, type, default, bounds, meaning */
bool config_next(const struct config *c, uint32_t *cursor, const char **key, char text[CONFIG_VALUE_BYTES]);
const struct config_node *config_node(const struct config *c, uint32_t id); /* NULL: unknown */
uint32_t config_capacity(const struct config *c);                           /* what node.capacity says; 0: it is not given */
uint32_t config_roles(const struct config *c);                              /* what node.roles says, as bits; 0: it is not given */
#endif
