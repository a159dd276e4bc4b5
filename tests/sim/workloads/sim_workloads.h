#ifndef SIM_WORKLOADS_H
#define SIM_WORKLOADS_H
/* X(name, percent of seeds that run it, help). A row refers to `const struct workload_plugin workload_<name>`. */
#define SIM_WORKLOADS(X)                                                                                               \
    X(multikey, 50, "MSET, DEL, MGET, scans and FLUSHDB in several keyspaces")                                         \
    X(append, 20, "list-append transactions over MULTI and WATCH; strict serializability")                             \
    X(feed, 20, "a change feed through splits, merges and moves; no gap and no repeat")                                \
    X(queue, 20, "a job queue on lists, a sorted set and a stream; no job lost, repeated or overtaken")                \
    X(blocking, 25, "blocking pops and consumer groups; a client that has closed takes no later job")                  \
    X(pops, 20, "pipelines of identical blocking pops, which share commits; each job arrives once, in order")          \
    X(clocks, 40, "one wall clock a day off, and clock resets; no key or field expires early, and none returns")       \
    X(bank, 20, "transfers across partitions over libkv, with idempotency keys")                                       \
    X(saga, 15, "sagas over two keyspaces: all steps done, or all compensated, each once")                             \
    X(scripts, 15, "Lua scripts with undeclared keys, and LMOVE, over long lists in several partitions")               \
    X(quorum, 20, "a strict AP keyspace with R + W > N; a read sees every completed write")                            \
    X(crdt, 25, "siblings, counters, sets, last-write-wins; convergence, no loss, no resurrection")                    \
    X(ap_commands, 15, "every command of an AP keyspace, with deadlines, against a model of Redis")                    \
    X(ap_deadlines, 20, "an AP key whose deadline was extended in time keeps all it held")                             \
    X(access, 15, "changes of users and rights; every node's copy is whole and catches up")                            \
    X(commands, 45, "every data command, run in every way on shared keys; no node stops, no row is lost or left")      \
    X(agreement, 25, "every way to run a command agrees with a model; a refusal changes nothing")                      \
    X(backup, 15, "backups and restores of CP and AP keyspaces; exactly the saved keys come back")                     \
    X(caching, 20, "clients with CLIENT TRACKING keep no stale value; no keyspace event is repeated")                  \
    X(listings, 15, "KEYS, SCAN, DBSIZE and FLUSHDB in transactions; loaded scripts run on every node")                \
    X(census, 20, "transactions that create, count and flush keys; the count always equals a counter")                 \
    X(atomic, 30, "MGET, EXISTS and DEL of any size, FLUSHDB and SCAN see an MSET whole; TIME never goes back")        \
    X(batches, 20, "pipelines of scripts on one hot key, beside plain writes and locks; in order, and once")           \
    X(adaptive, 20, "the bank in an adaptive keyspace, whose partitions its transfers merge")                          \
    X(order, 20, "pipelines that arrive slowly, beside splits, merges and large commands; writes stay in order")       \
    X(pipelines, 25, "pipelines of reads, writes, MULTIs and scripts; a read sees just the writes before it")          \
    X(connections, 25, "pipelines over shared lists; strict serializability in the order of each connection")          \
    X(databases, 20, "a numbered database: SETs pipelined behind FLUSHDB survive it; SELECT on starting nodes")        \
    X(budgets, 20, "changing budgets and policies; a key is evicted only if its keyspace asked for it")                \
    X(archive, 15, "archivers that crash and compete; a restore to any moment holds each transfer whole or not")       \
    X(sentinel, 25, "the Sentinel port names no node that is down, and after healing all name the same")               \
    /* end of table */
#endif
