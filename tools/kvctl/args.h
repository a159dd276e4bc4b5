#ifndef KVCTL_ARGS_H
#define KVCTL_ARGS_H
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Words and options of one command line, from argv or from a line of the REPL. Pure. */
#define KVCTL_OPTIONS(X)                                                                                               \
    /* X(name, letter, value, help); value "": a flag */                                                               \
    X("cluster", 0, "FILE", "cluster.json that names nodes and key (KVD_CLUSTER)")                                     \
    X("addr", 0, "HOST:PORT,..", "native addresses of some nodes (KVD_ADDR)")                                          \
    X("key", 0, "FILE", "file of the client's secret key (KVD_KEY)")                                                   \
    X("server-key", 0, "HEX,..", "public keys that the first node may have (KVD_SERVER_KEY)")                          \
    X("timeout", 0, "DURATION", "deadline of each call, as 500ms or 5s (default 5s)")                                  \
    X("output", 'o', "FORMAT", "table, json or raw (default table)")                                                   \
    X("level", 0, "LEVEL", "read level: linearizable, lease, bounded:MS or any")                                       \
    X("quiet", 'q', "", "print no progress bar or remarks")                                                            \
    X("help", 'h', "", "describe the command, with an example")                                                        \
    X("ttl", 0, "DURATION", "how long it lasts")                                                                       \
    X("dry-run", 0, "", "change nothing, and only list obstacles")                                                     \
    X("if-absent", 0, "", "only if the key does not exist (else exit 4)")                                              \
    X("version", 0, "EPOCH:INDEX", "the version the key must have")                                                    \
    X("old", 0, "VALUE", "the value the key must have")                                                                \
    X("idempotency-key", 0, "TEXT", "a repeat under this key changes nothing and gets the same reply")                 \
    X("idempotency-retention", 0, "TIME", "how long idempotency keys are kept: 1s to 90d (24h)")                       \
    X("context", 0, "C", "replace the siblings of this context, which `get` prints")                                   \
    X("receipt", 0, "", "report the mode, the quorum or level, and the nodes that answered")                           \
    X("via", 0, "NODE", "send the request only to this node")                                                          \
    X("mode", 0, "MODE", "cp: replicated by Raft (default); ap: leaderless, by quorums")                               \
    X("conflict", 0, "RULE", "AP: lww (default), siblings, counter or set")                                            \
    X("strict", 0, "", "AP: only a key's owners count towards a quorum (default)")                                     \
    X("sloppy", 0, "", "AP: other nodes stand in for unreachable owners, so reads can miss writes")                    \
    X("read-quorum", 0, "R", "AP: nodes that must answer a read: a number, one, quorum or all")                        \
    X("write-quorum", 0, "W", "AP: nodes that must sync a write: a number, one, quorum or all")                        \
    X("prefix", 0, "P", "only keys that begin with P")                                                                 \
    X("from", 0, "A", "only keys from A on")                                                                           \
    X("to", 0, "B", "only keys below B")                                                                               \
    X("limit", 0, "N", "at most so many")                                                                              \
    X("cursor", 0, "C", "continue where an earlier run stopped")                                                       \
    X("feed", 0, "RETENTION", "keep a change feed for this long, from 1s to 365d; or off")                             \
    X("format", 0, "FORMAT", "tsv, csv, jsonl or rdb (default: by the file's name, else tsv)")                         \
    X("columns", 0, "A,B,..", "which columns")                                                                         \
    X("header", 0, "", "the first row names the columns")                                                              \
    X("no-header", 0, "", "the first row is data")                                                                     \
    X("skip", 0, "LINES", "ignore this many lines at the top, such as a title")                                        \
    X("encoding", 0, "NAME", "the file's encoding, such as windows-1252; binary keeps every byte")                     \
    X("no-escapes", 0, "", "backslashes in TSV are plain characters")                                                  \
    X("spreadsheet", 0, "", "keep cells that begin with = + - @ as text")                                              \
    X("relative-expiry", 0, "", "write remaining lifetimes, which count from the import")                              \
    X("db", 0, "N", "Redis: only this database; --keyspace says where it is kept")                                     \
    X("rdb-for", 0, "SERVER", "valkey (9 or later) or redis (7.4 or later): the format for field deadlines")           \
    X("skip-unsupported", 0, "", "Redis: leave out what kvd cannot hold, instead of storing nothing")                  \
    X("apply", 0, "", "carry out the plan, instead of only printing it")                                               \
    X("tls-ca", 0, "FILE", "rediss://: trust these certificates instead of the system's")                              \
    X("tls-cert", 0, "FILE", "rediss://: the client certificate")                                                      \
    X("tls-key", 0, "FILE", "rediss://: the key of the client certificate")                                            \
    X("restart", 0, "", "start from the beginning, ignoring FILE.kvprogress")                                          \
    X("in-flight", 0, "N", "open requests, 1 to 1024 (default 256)")                                                   \
    X("model", 0, "MODEL", "register, counter, set, list (inferred); bank, queue, eventual, quorum")                   \
    X("order", 0, "SCOPE", "where pipelined transactions keep their order: connection (default) or partition")         \
    X("keyspace", 0, "NAME", "the keyspace to use (default: default)")                                                 \
    X("layout", 0, "HOW", "adaptive: merge partitions that transactions keep crossing; or pinned")                     \
    X("database", 0, "N", "the number by which SELECT finds it, or none (default)")                                    \
    X("protect", 0, "", "refuse flushes and drops of the keyspace")                                                    \
    X("unprotect", 0, "", "allow flushes and drops again")                                                             \
    X("flushall", 0, "HOW", "`default` only: allow or refuse a FLUSHALL that would empty other databases")             \
    X("max-bytes", 0, "SIZE", "the budget of a CP keyspace, such as 512MiB, or none")                                  \
    X("max-value", 0, "SIZE", "the limit of its strings, up to 512MiB; alter only raises it")                          \
    X("eviction", 0, "POLICY", "at the budget: none (default), lru, lfu, ttl, volatile-lru or volatile-lfu")           \
    X("partition", 0, "HOW", "hash[:P], range[:KEY,KEY,..] or list:GROUP=LABEL|LABEL,..")                              \
    X("replicas", 0, "N", "copies of each partition (default 3, or fewer until nodes join)")                           \
    X("delimiter", 0, "C", "CSV: the character between cells")                                                         \
    X("default", 0, "GROUP", "list: where labels go that no group lists (default: refused)")                           \
    X("at", 0, "WHERE", "the key at which the new partition begins")                                                   \
    X("user", 0, "NAME", "whose requests to limit")                                                                    \
    X("password", 0, "", "ask for a password, or read it from stdin")                                                  \
    X("add-password", 0, "", "like --password, but the present one stays valid too")                                   \
    X("remove-old-password", 0, "", "end the older of two passwords, and close its connections")                       \
    X("start-in", 0, "KEYSPACE", "where the user's Redis connections start")                                           \
    X("rules", 0, "RULES", "what the user may do, as in Redis's ACL SETUSER: '~app:* +@read'")                         \
    X("no-rules", 0, "", "remove the user's rules, so that only its rights limit it")                                  \
    X("prune", 0, "", "remove the users that the file does not list")                                                  \
    X("no-password", 0, "", "leave the user without a password")                                                       \
    X("anonymous", 0, "", "user default only: local clients without a password act as it")                             \
    X("new-key", 0, "FILE", "write a new secret key for the user to FILE")                                             \
    X("public-key", 0, "HEX", "add a key that the user has already")                                                   \
    X("remove-key", 0, "HEX", "delete one of the user's keys")                                                         \
    X("burst", 0, "N", "requests allowed at once (default: those of one period)")                                      \
    X("zones", 0, "Z,..", "the zones that may hold its replicas, or any")                                              \
    X("group", 0, "NAME=L|L", "labels that a group of a list keyspace gains; or a new group")                          \
    X("no-wait", 0, "", "return as soon as the job has begun")                                                         \
    X("force", 0, "", "override a refusal")                                                                            \
    X("without", 0, "ID,..", "dead nodes to leave out; they can come back only upgraded")                              \
    X("full", 0, "", "read every row, which also finds corrupt ones")                                                  \
    X("as", 0, "NAME", "restore the keyspace under this name")                                                         \
    X("key-file", 0, "FILE", "encrypt or decrypt the backup with the 64 hex digits in FILE")                           \
    X("users", 0, "", "restore users although the cluster has had some; removed ones come back")                       \
    X("keep", 0, "DURATION", "how far back the archive reaches; the archive remembers it (at first 7d)")               \
    X("base-every", 0, "DURATION", "how often it takes a new base (default 1d, or half of --keep)")                    \
    X("follow", 0, "", "keep restoring as the archive grows, as a read-only standby")                                  \
    X("timeline", 0, "N", "with --follow: give up the standby's keys for those of timeline N")                         \
    X("drill", 0, "", "promote only to try the standby out, and leave the primary alone")                              \
    X("only-users", 0, "", "like --users, but restore no keys or settings")                                            \
    X("discard", 0, "NAME,..", "first delete the keys of these keyspaces for good, to make room")                      \
    X("lost", 0, "", "restore only the partitions that were given up")                                                 \
    X("empty", 0, "", "CP: go on without keys, instead of waiting for a restore")                                      \
    X("no-users", 0, "", "leave out users, rights and rate limits")                                                    \
    X("yes", 0, "NAME", "confirm with the keyspace's name, instead of being asked")

enum { ARGS_WORDS_MAX = 16384, ARGS_OPTIONS_MAX = 128, ARGS_WHY_BYTES = 256 };
struct args_option {
    const char *name;
    char letter;
    const char *value; /* "": a flag */
    const char *help;
};
struct args {
    const char *words[ARGS_WORDS_MAX]; /* without options; borrowed from argv */
    uint32_t word_count;
    uint32_t literal_count;               /* So many of the words stand behind "--". */
    const char *values[ARGS_OPTIONS_MAX]; /* by index of the option; NULL: not given; "" flags */
};

/* Options may stand anywhere before "--"; "-" and negative numbers are words. False: `why` says what
 * is wrong: unknown option, missing value, given twice. */
bool args_parse(struct args *a, int argc, const char *const *argv, char why[ARGS_WHY_BYTES]);
/* The same, but if `is_data` holds for the first word, later ones may begin with '-', as -inf does. Only what looks
 * like an option is then taken for one. */
bool args_parse_data(struct args *a, int argc, const char *const *argv, bool (*is_data)(const char *first),
                     char why[ARGS_WHY_BYTES]);
bool args_list_has(const char *list, const char *name);       /* the list is blank-separated */
const char *args_get(const struct args *a, const char *name); /* NULL: not given; name must exist */
const struct args_option *args_option(uint32_t index);        /* NULL past the last */

/* Cuts a line into words as a shell would: blanks separate; '..' takes everything literally; ".."
 * and plain text know \n \t \r \\ \" \' \xHH. The words are written into `storage`. Returns their
 * number, or -1 and `why`: an open quote, a bad escape, \x00 (give such bytes by stdin), too many. */
int args_split(const char *line, char *storage, size_t storage_size, const char **words, int words_max,
               char why[ARGS_WHY_BYTES]);
#endif
