#ifndef KV_OP_TABLE_NATIVE_H
#define KV_OP_TABLE_NATIVE_H

/* kvd's own operations in the table of operations: those of the native protocol, and those between nodes. op_row.h
 * explains the columns. The comment above a row gives its arguments, then its reply. Codes are below 256.
 *
 *   X(NAME, code, kind, arity_min, arity_max, first, last, step, function, group, level, right, route, flag..) */

/* clang-format off */
/* Keys and ranges. */
#define KV_TABLE_DATA(X) \
    /* key; the reply carries version and deadline */ \
    X(KVGET, 64, R, 1, 1, 1, 1, 1, kvget, NONE, 1, READ, KEYS, MULTI, AP, POINT, LOOKUP) \
    /* key, value, deadline ms or "+" lifetime ms or "0", ["NX"] */ \
    X(KVPUT, 65, W, 3, 4, 1, 1, 1, kvput, NONE, 1, WRITE, KEYS, ADDS, MULTI, AP, BLIND) \
    /* key, new, "VERSION" "epoch:index" | "OLD" old */ \
    X(KVCAS, 66, W, 4, 4, 1, 1, 1, kvcas, NONE, 1, WRITE, KEYS, ADDS, MULTI) \
    /* key, [version "epoch:index"] */ \
    X(KVDEL, 67, W, 1, 2, 1, 1, 1, kvdel, NONE, 1, WRITE, KEYS, MULTI, AP, BLIND) \
    /* key, signed delta */ \
    X(KVINCR, 68, W, 2, 2, 1, 1, 1, kvincr, NONE, 1, WRITE, KEYS, ADDS, MULTI, AP) \
    /* from, to (encoded keys), rows max, bytes max; one partition */ \
    X(KVSCAN, 69, R, 4, 4, 0, 0, 0, none, NONE, 1, READ_BY_KEY, ENCODED, AP, RANGE) \
    /* [encoded key]: deletes every key of its partition, and says where that ends. In entries of level 1 */ \
    X(KVFLUSH, 70, W, 0, 1, 0, 0, 0, none, NONE, 1, WRITE_BY_KEY, ENCODED, FLUSH, NO_RESEND, AUDIT) \
    /* from, to (encoded keys): live keys of one partition */ \
    X(KVCOUNT, 71, R, 2, 2, 0, 0, 0, none, NONE, 1, READ_BY_KEY, ENCODED, AP, RANGE) \
    /* replicas, wait ms, [partition, index].. : how many followers hold them */ \
    X(KVAWAIT, 72, R, 2, -1, 0, 0, 0, none, NONE, 1, USER, AWAIT, LEADER, FROZEN)

/* Keyspaces: rows of partition 0, and answered by it, whatever keyspace is asked in. */
#define KV_TABLE_KEYSPACES(X) \
    /* name, an encoded Keyspace: what is wanted; the reply is what became of it */ \
    X(KSCREATE, 80, W, 2, 2, 1, 1, 1, kscreate, NONE, 1, ADMIN_BY_NAME, CATALOG, ADDS, BIRTHS, OF_KEYSPACES, AUDIT) \
    /* name, [JOB: it is one | FORCE: so, and jobs of it that people asked for end too] */ \
    X(KSDROP, 81, W, 1, 2, 1, 1, 1, ksdrop, NONE, 1, ADMIN_BY_NAME, CATALOG, OF_KEYSPACES, AUDIT) \
    /* name, an encoded Keyspace as it is to be: its replicas and zones are taken */ \
    X(KSALTER, 82, W, 2, 2, 1, 1, 1, ksalter, NONE, 1, ADMIN_BY_NAME, CATALOG, OF_KEYSPACES, AUDIT) \
    /* encoded Keyspaces, `default` first */ \
    X(KSLIST, 83, R, 0, 1, 0, 0, 0, kslist, NONE, 1, USER, CATALOG, OF_KEYSPACES) \
    /* name; an encoded Keyspace */ \
    X(KSSHOW, 84, R, 1, 1, 1, 1, 1, ksshow, NONE, 1, READ_BY_NAME, CATALOG, OF_KEYSPACES)

/* Nodes: likewise (server/commands/catalog/exec_nodes.h). */
#define KV_TABLE_NODES(X) \
    /* hash of a join token, how long it is good in ms; until when it is */ \
    X(KSTOKEN, 85, W, 2, 2, 1, 1, 1, kstoken, NONE, 1, ADMIN, CATALOG, NO_VOID, AUDIT) \
    /* as KSTOKEN, then a node id, [FORCE]: whoever joins by that token takes the place of that node */ \
    X(KSREPLACE, 109, W, 3, 4, 1, 1, 1, ksreplace, NONE, 3, ADMIN, CATALOG, NO_VOID, AUDIT) \
    /* hash of a join token, an encoded Node: asked by nodes only; an encoded Map of nodes */ \
    X(KSJOIN, 86, W, 2, 2, 1, 1, 1, ksjoin, NONE, 1, ADMIN, CATALOG, NODES, NO_VOID, AUDIT) \
    /* node id, its new state, [JOB: a drain is one | FORCE: also with nowhere to go]; the state before. Or node id, \
     * "self", an encoded Node: nodes only */ \
    X(KSNODE, 87, W, 2, 3, 1, 1, 1, ksnode, NONE, 1, ADMIN, CATALOG, NO_VOID, AUDIT) \
    /* an encoded Map of the nodes a cluster begins with: asked by nodes only */ \
    X(KSSEED, 88, W, 1, 1, 0, 0, 0, ksseed, NONE, 1, ADMIN, CATALOG, NODES, NO_VOID, AUDIT) \
    /* as KSJOIN, and only says what that would */ \
    X(KSWELCOME, 89, R, 2, 2, 0, 0, 0, kswelcome, NONE, 1, ADMIN, CATALOG, NODES)

/* Who may hold each partition: likewise (server/commands/catalog/exec_owners.h). Asked by nodes only. */
#define KV_TABLE_OWNERS(X) \
    /* verb, its arguments */ \
    X(OWNERSET, 55, W, 1, -1, 0, 0, 0, ownerset, NONE, 5, NODE, CATALOG, NODES, NO_VOID) \
    /* id of an AP partition, an empty argument: its owners may go on without the rows that they lack */ \
    X(KSGIVEUP, 104, W, 2, 2, 0, 0, 0, ksgiveup, NONE, 5, ADMIN, CATALOG, NO_VOID, AUDIT) \
    /* the first descriptor of a partition; 1 if it has not begun */ \
    X(MAYBEGIN, 56, R, 1, 1, 0, 0, 0, none, NONE, 5, NODE, CATALOG, NODES, LEADER) \
    /* a descriptor; the same, and the last row that is later than it and has some of its keys, or "" */ \
    X(OWNERGET, 58, R, 1, 1, 0, 0, 0, none, NONE, 5, NODE, CATALOG, NODES, LEADER) \
    /* partition, descriptor_epochs(): raises its conf epoch if it has these */ \
    X(KVFENCE, 57, R, 2, 2, 0, 0, 0, none, NONE, 5, NODE, BY_ID, NODES, UPKEEP, LEADER)

/* Jobs: likewise (server/commands/catalog/exec_jobs.h); the reply is the encoded Job. */
#define KV_TABLE_JOBS(X) \
    /* kind, an encoded Job: what is wanted; or the same one that is there */ \
    X(JOBOPEN, 90, W, 2, 2, 1, 1, 1, jobopen, NONE, 1, ADMIN, CATALOG, ADDS, OF_JOBS, AUDIT) \
    /* id, node, the fence it has: that node runs it, under the next. Asked by nodes only */ \
    X(JOBCLAIM, 91, W, 3, 3, 1, 1, 1, jobclaim, NONE, 1, ADMIN, CATALOG, NODES, OF_JOBS, AUDIT) \
    /* id, an encoded Job: how it stands, under its fence. Asked by nodes only */ \
    X(JOBSTEP, 92, W, 2, 2, 1, 1, 1, jobstep, NONE, 1, ADMIN, CATALOG, NODES, OF_JOBS, AUDIT) \
    /* id, pause | resume | cancel */ \
    X(JOBSET, 93, W, 2, 2, 1, 1, 1, jobset, NONE, 1, ADMIN, CATALOG, OF_JOBS, AUDIT) \
    /* "add", a saga of a backup: it gets a new id, and goes on where it was. Or "forget", the id of one that ended. \
     * Or "drop", the id of any saga, which is forgotten without being undone */ \
    X(SAGARESTORE, 218, W, 2, 2, 1, 1, 1, sagarestore, NONE, 5, ADMIN, CATALOG, ADDS, OF_JOBS, SAMPLED) \
    /* ["saga": those alone]; encoded Jobs */ \
    X(JOBLIST, 94, R, 0, 1, 0, 0, 0, joblist, NONE, 1, MONITOR, CATALOG, OF_JOBS) \
    /* id */ \
    X(JOBSHOW, 95, R, 1, 1, 1, 1, 1, jobshow, NONE, 1, JOB, CATALOG, OF_JOBS)

/* In the log only: written by the node itself. */
#define KV_TABLE_LOG(X) \
    /* a leader's first entry of its term */ \
    X(NOOP, 96, W, 0, 0, 0, 0, 0, none, NONE, 1, ADMIN, LOG, ADDS, UPKEEP, NO_VOID, SAMPLED) \
    /* moves the group clock to the entry's stamp (R14) */ \
    X(CLOCK, 97, W, 0, 0, 0, 0, 0, none, NONE, 1, ADMIN, LOG, ADDS, UPKEEP, NO_VOID, SAMPLED) \
    /* a new partition descriptor; a raft configuration entry */ \
    X(DESCRIBE, 98, W, 1, 1, 0, 0, 0, none, NONE, 1, ADMIN, LOG, ADDS, UPKEEP, DESCRIBES, NO_VOID, SAMPLED) \
    /* encoded key, partition id: from that key on it is a partition of its own */ \
    X(SPLIT, 99, W, 2, 2, 0, 0, 0, none, NONE, 1, ADMIN, ENCODED, ADDS, UPKEEP, RESHAPES, BIRTHS, NO_VOID, SAMPLED) \
    /* encoded key, partition id, range epoch or 0, next replica id: server/commands/transitions.h */ \
    X(RECLAIM, 59, W, 4, 4, 0, 0, 0, none, NONE, 5, NODE, LOG, UPKEEP, RESHAPES, BIRTHS, NO_VOID) \
    /* encoded key, merge id, left id, left range_epoch: serves nothing (R9) */ \
    X(FREEZE, 100, W, 4, 4, 0, 0, 0, none, NONE, 1, ADMIN, ENCODED, ADDS, UPKEEP, RESHAPES, MERGES, FROZEN, \
      NO_VOID, SAMPLED) \
    /* encoded key, merge id: it serves again */ \
    X(UNFREEZE, 101, W, 2, 2, 0, 0, 0, none, NONE, 1, ADMIN, ENCODED, ADDS, UPKEEP, RESHAPES, MERGES, \
      FROZEN, NO_VOID, SAMPLED) \
    /* encoded key, the right's descriptor as of its FREEZE, own conf_epoch */ \
    X(ABSORB, 102, W, 3, 3, 0, 0, 0, none, NONE, 1, ADMIN, ENCODED, ADDS, UPKEEP, RESHAPES, MERGES, \
      DESCRIBES, NO_VOID, SAMPLED) \
    /* as FREEZE, right range_epoch: no such ABSORB takes effect from then on */ \
    X(VOID, 103, W, 5, 5, 0, 0, 0, none, NONE, 1, ADMIN, ENDING, ADDS, UPKEEP, RESHAPES, MERGES, FROZEN, \
      NO_VOID, SAMPLED)

/* Administration of nodes and partitions. */
#define KV_TABLE_ADMIN(X) \
    /* the partitions, their leaders, the nodes. Clients route by it, so every user sees all keyspaces' boundaries */ \
    X(KVMAP, 112, A, 0, 0, 0, 0, 0, none, NONE, 1, USER, NODE, UPKEEP) \
    /* this node's view of its groups, as JSON */ \
    X(KVSTATUS, 113, A, 0, 0, 0, 0, 0, none, NONE, 1, MONITOR, NODE, UPKEEP) \
    /* "module=level" */ \
    X(KVLOGLEVEL, 114, A, 1, 1, 0, 0, 0, none, NONE, 1, ADMIN, NODE, UPKEEP, AUDIT) \
    /* node id: give its replicas new ids */ \
    X(KVREPLACE, 115, A, 1, 1, 0, 0, 0, none, NONE, 1, ADMIN, NODE, UPKEEP, AUDIT) \
    /* echoes its argument */ \
    X(KVPING, 116, A, 0, 1, 0, 0, 0, none, NONE, 1, USER, NODE, UPKEEP) \
    /* encoded key: splits its partition there; the new partition's id */ \
    X(KVSPLIT, 117, A, 1, 1, 0, 0, 0, none, NONE, 1, ADMIN_BY_KEY, NODE, UPKEEP, AUDIT) \
    /* encoded key: the partition that begins there ends in the one before; the id of that */ \
    X(KVMERGE, 118, A, 1, 1, 0, 0, 0, none, NONE, 1, ADMIN_BY_KEY, NODE, UPKEEP, AUDIT) \
    /* partition, node, node: a replica goes from here (0: a new one) to there (0: it ends), [conf_epoch: if nothing \
     * changed since]; the reply says how much of it is there. Or partition, 0, 0, descriptor_epochs(): succeeds if \
     * the partition has these and no change is pending */ \
    X(KVMOVE, 119, R, 3, 4, 0, 0, 0, none, NONE, 1, ADMIN, BY_ID, UPKEEP, LEADER, PLACES, SAMPLED) \
    /* partition, node: its voter there is to lead when it can */ \
    X(KVLEAD, 120, R, 2, 2, 0, 0, 0, none, NONE, 1, ADMIN, BY_ID, UPKEEP, LEADER, PLACES, SAMPLED) \
    /* keyspace id: how many replicas of it this node still has */ \
    X(KVLEFT, 121, A, 1, 1, 0, 0, 0, none, NONE, 1, READ_ALL, NODE, UPKEEP) \
    /* how many, [keyspace id]: the hottest keys this node serves, as JSON */ \
    X(KVHOT, 122, A, 1, 2, 0, 0, 0, none, NONE, 1, READ_BY_ID, NODE, UPKEEP) \
    /* partition, an encoded List: the last partition of a list keyspace lists these too */ \
    X(KVLABELS, 123, R, 2, 2, 0, 0, 0, none, NONE, 1, ADMIN, BY_ID, NODES, UPKEEP, SAMPLED)

/* Storage upkeep. */
#define KV_TABLE_STORAGE(X) \
    /* keys: removes the rows of those that have expired */ \
    X(KVEXPIRE, 124, W, 1, -1, 1, -1, 1, kvexpire, NONE, 2, WRITE, KEYS, MULTI) \
    /* key: one bounded step in building the rank tree of a sorted set */ \
    X(KVEVICT, 149, W, 2, -1, 1, -1, 2, kvevict, NONE, 5, NODE, KEYS, NODES, NO_TOUCH) \
    X(KVRANKSTEP, 157, W, 1, 1, 1, 1, 1, kvrankstep, NONE, 3, WRITE, KEYS, ADDS, MULTI, ELEMENTS) \
    /* in the log only: the prefix of a collection's elements; deletes them unless they have an owner */ \
    X(SWEEP, 199, W, 1, 2, 0, 0, 0, none, NONE, 4, NODE, ENCODED, NODES) \
    /* in the log only: encoded key, key, name; server/commands/strays.h */ \
    X(SETASIDE, 155, W, 3, 3, 0, 0, 0, setaside, NONE, 6, NODE, ENCODED, NODES) \
    /* encoded key, bytes: raises its partition's limit of values, and replies with the partition's end */ \
    X(VALUELIMIT, 251, W, 2, 2, 0, 0, 0, none, NONE, 6, ADMIN_BY_KEY, ENCODED, HELD) \
    /* 0, [START]: the state of its compaction, as JSON */ \
    X(KVCOMPACT, 125, A, 1, 2, 0, 0, 0, none, NONE, 2, ADMIN, NODE, SAMPLED, POLLS) \
    /* 0, step, id, ..: server/backup/backup.h */ \
    X(KVBACKUP, 126, A, 3, 7, 0, 0, 0, none, NONE, 2, ADMIN, NODE, SAVES) \
    /* key, the data of a backup record, .. */ \
    X(KVRESTORE, 127, W, 2, -1, 1, -1, 2, kvrestore, NONE, 2, ADMIN, KEYS, ADDS) \
    /* encoded key, rows, ..; and from, to: server/commands/keyed_records.h */ \
    X(KEYEDLOAD, 216, W, 2, -1, 0, 0, 0, keyedload, NONE, 5, ADMIN, ENCODED, ADDS, RECORDS) \
    X(KEYEDCLEAR, 217, W, 2, 2, 0, 0, 0, keyedclear, NONE, 5, ADMIN, ENCODED, RECORDS, AUDIT) \
    /* 0, step, partition, index: server/protocol/admin/quarantine_command.h */ \
    X(KVQUARANTINE, 143, A, 4, 4, 0, 0, 0, none, NONE, 3, ADMIN, NODE, AUDIT) \
    /* keyspace id, epoch, records: server/backup/ap_load.h */ \
    X(KVLOADROWS, 156, A, 3, 3, 0, 0, 0, none, NONE, 3, ADMIN, NODE, NONE)

/* AP keyspaces. */
#define KV_TABLE_QUORUM(X) \
    /* key; an array of the causal context and all values, newest first. \
     * key, index; the context, count and digest of all values, then value and deadline of some from that index on */ \
    X(KVSIBLINGS, 136, R, 1, 2, 1, 1, 1, none, NONE, 2, READ, QUORUM, AP) \
    /* key, value, deadline as for KVPUT, context: replaces what that covers */ \
    X(KVRESOLVE, 137, W, 4, 4, 1, 1, 1, none, NONE, 2, WRITE, QUORUM, ADDS, AP) \
    /* key, context: deletes what that covers */ \
    X(KVRETRACT, 138, W, 2, 2, 1, 1, 1, none, NONE, 2, WRITE, QUORUM, AP) \
    /* keyspace id, [START | FULL]: this node's repair progress, as JSON */ \
    X(KVREPAIR, 139, A, 1, 2, 0, 0, 0, none, NONE, 2, ADMIN_BY_ID, NODE, SAMPLED, POLLS) \
    /* key, the value of a STORE_AP row: merges it into the key's replicas */ \
    X(KVMERGEROW, 140, W, 2, 2, 1, 1, 1, none, NONE, 2, ADMIN, QUORUM, ADDS, AP)

/* Setting time back (server/keys/expiry/clock_reset.h). */
#define KV_TABLE_CLOCK(X) \
    /* partition, [RESET]; how many ms its clock is ahead, or 0 */ \
    X(KVCLOCK, 147, R, 1, 2, 0, 0, 0, none, NONE, 3, ADMIN, OWN, SAMPLED, HELD) \
    /* in the log only: server/commands/clock_step.h */ \
    X(CLOCKSTEP, 148, W, 2, -1, 0, 0, 0, none, NONE, 3, ADMIN, OWN, ADDS, NO_VOID, SAMPLED, HELD)

/* Transactions. server/commands/txn/txn_step.h describes the steps, TXLOCK to TXSTAGE: nodes only. */
#define KV_TABLE_TXN(X) \
    /* first key, an encoded Txn (client/wire/txn.h) */ \
    X(TXN, 160, W, 2, 2, 1, 1, 1, txn, NONE, 2, WRITE, TXN, ADDS) \
    /* keys; for each a condition: test, version epoch, version index */ \
    X(TXWATCH, 161, R, 1, -1, 1, -1, 1, none, NONE, 2, READ, OWN, NONE) \
    /* key; gives it a version if it is missing */ \
    X(TXMARK, 162, W, 1, 1, 1, 1, 1, txmark, NONE, 2, WRITE, KEYS, ADDS) \
    /* nodes only: key; as EXISTS, but 2 for a hash with fields that have expired and are still stored */ \
    X(TXPEEK, 154, R, 1, 1, 1, 1, 1, txpeek, NONE, 6, READ, KEYS, NODES, NO_TOUCH) \
    /* cursor or ""; the next one, then [id, key, state, age ms, node].. */ \
    X(TXLIST, 163, R, 1, 1, 0, 0, 0, none, NONE, 2, ADMIN, OWN, NONE) \
    X(TXLOCK, 164, W, 2, 2, 0, 0, 0, txlock, NONE, 2, ADMIN, STEP, ADDS, FETCHES, SAMPLED) \
    X(TXCOMMIT, 165, W, 2, 2, 0, 0, 0, txcommit, NONE, 2, ADMIN, STEP, ADDS, NO_VOID, UNLOCKS, SAMPLED) \
    X(TXRESOLVE, 166, W, 2, 2, 0, 0, 0, txresolve, NONE, 2, ADMIN, STEP, ADDS, NO_VOID, UNLOCKS, SAMPLED) \
    X(TXFORGET, 167, W, 2, 2, 0, 0, 0, txforget, NONE, 2, ADMIN, STEP, ADDS, NO_VOID, UNLOCKS, SAMPLED) \
    X(TXABORT, 168, W, 2, 2, 0, 0, 0, txabort, NONE, 2, ADMIN, STEP, ADDS, NO_VOID, UNLOCKS, SAMPLED) \
    X(TXSTATUS, 169, R, 2, 2, 0, 0, 0, txstatus, NONE, 2, ADMIN, STEP, SAMPLED) \
    X(TXREAD, 170, R, 2, 2, 0, 0, 0, txread, NONE, 2, ADMIN, STEP, FETCHES, SAMPLED) \
    X(TXFETCH, 171, R, 2, 2, 0, 0, 0, txfetch, NONE, 2, ADMIN, STEP, FETCHES, SAMPLED) \
    X(TXPARTLOCK, 176, R, 2, 2, 0, 0, 0, none, NONE, 6, ADMIN, STEP, SAMPLED) \
    X(TXPARTCHECK, 177, R, 2, 2, 0, 0, 0, none, NONE, 6, ADMIN, STEP, SAMPLED) \
    X(TXPREPARE, 141, W, 2, 2, 0, 0, 0, txprepare, NONE, 5, ADMIN, STEP, ADDS, SAMPLED) \
    X(TXSTAGE, 179, W, 2, 2, 0, 0, 0, txstage, NONE, 3, ADMIN, STEP, ADDS, SAMPLED) \
    /* a transaction to its home (txn/commit/message.h); the entry of a one-phase batch; its read instead */ \
    X(TXRUN, 185, W, 4, -1, 0, 0, 0, none, NONE, 3, NODE, OWN, NODES, HELD) \
    X(TXBATCH, 186, W, 4, 4, 0, 0, 0, txbatch, NONE, 3, NODE, OWN, ADDS, NODES) \
    X(TXCONFIRM, 187, R, 0, 0, 0, 0, 0, none, NONE, 3, NODE, OWN, NODES, LEADER) \
    /* a read among the writes of its pipeline (server/commands/logged_read.h) */ \
    X(KVREAD, 183, W, 3, -1, 1, 1, 1, kvread, NONE, 5, NODE, KEYS, NODES) \
    /* SCRIPT, for this node alone */ \
    X(SCRIPTRELAY, 172, A, 1, 2, 0, 0, 0, none, NONE, 2, ADMIN, NODE, SAMPLED) \
    /* nodes only: the cluster's scripts (server/commands/catalog/exec_scripts.h) */ \
    X(SCRIPTSTORE, 173, W, 3, 3, 1, 1, 1, scriptstore, NONE, 3, ADMIN, CATALOG, ADDS, NODES, OF_SCRIPTS, SAMPLED) \
    X(SCRIPTFETCH, 174, R, 1, -1, 0, 0, 0, scriptfetch, NONE, 3, ADMIN, CATALOG, NODES, OF_SCRIPTS) \
    X(SCRIPTCLEAR, 175, W, 1, 1, 1, 1, 1, scriptclear, NONE, 3, ADMIN, CATALOG, NODES, OF_SCRIPTS, SAMPLED) \
    X(FUNCTIONSTORE, 228, W, 3, 3, 1, 1, 1, functionstore, NONE, 5, ADMIN, CATALOG, ADDS, NODES, OF_SCRIPTS, SAMPLED) \
    X(FUNCTIONFETCH, 229, R, 1, 1, 0, 0, 0, functionfetch, NONE, 5, ADMIN, CATALOG, NODES, OF_SCRIPTS)

/* Change feeds. */
#define KV_TABLE_FEED(X) \
    /* cursor, prefix, wait ms, flags (client/wire/feed.h) */ \
    X(KVWATCH, 208, R, 4, 4, 0, 0, 0, none, NONE, 2, READ, OWN, NONE) \
    /* nodes only: two encoded keys, query (server/keys/feed/feed_log.h) */ \
    X(FEEDREAD, 209, R, 3, 3, 0, 0, 0, none, NONE, 2, ADMIN, OWN, RANGE, SAMPLED, HELD) \
    /* nodes only: encoded key, version and retention ms of the feed; trims it */ \
    X(FEEDSYNC, 210, W, 3, 3, 0, 0, 0, none, NONE, 2, ADMIN, OWN, SAMPLED, HELD)

/* Pub/sub (server/pubsub/pubsub.h), never in the log. */
#define KV_TABLE_PUBSUB(X) \
    /* "publish", kind, channel, payload */ \
    X(KVPUBLISH, 212, W, 4, 4, 0, 0, 0, none, NONE, 2, WRITE, OWN, ADDS) \
    /* form, kind, scope, ..: asked by the Redis gateway only */ \
    X(KVPUBSUB, 213, R, 3, -1, 0, 0, 0, none, NONE, 2, READ, OWN, NODES) \
    /* nodes only: either of them, for the subscribers of one node */ \
    X(KVRELAY, 214, A, 3, -1, 0, 0, 0, none, NONE, 2, ADMIN, NODE, SAMPLED)

/* Users, rights and rate limits (server/commands/catalog/exec_access.h). */
#define KV_TABLE_ACCESS(X) \
    /* verb, words..; the table's new version */ \
    X(ACCESSEDIT, 224, W, 2, -1, 1, 1, 1, accessedit, NONE, 2, ADMIN, CATALOG, AUDIT) \
    /* node id, its keys and users. Asked by nodes only */ \
    X(ACCESSFILES, 225, W, 2, 2, 1, 1, 1, accessfiles, NONE, 2, NODE, CATALOG, AUDIT) \
    /* the table */ \
    X(ACCESSLIST, 226, R, 0, 0, 0, 0, 0, accesslist, NONE, 2, ADMIN, CATALOG, NONE) \
    /* the version of the table that this node enforces */ \
    X(KVACCESS, 227, A, 0, 0, 0, 0, 0, none, NONE, 2, USER, NODE, NONE)

/* Parts of commands over a whole keyspace. */
#define KV_TABLE_CLEAR(X) \
    /* from, to (encoded keys): deletes as much of that range as lies in the partition of `from`, and replies with the \
     * key where it stopped. Unlike KVFLUSH it has a dedup record, at `from`. Its entry may have a \
     * third argument (server/commands/flush.h) */ \
    X(KVCLEAR, 54, W, 2, 2, 0, 0, 0, none, NONE, 2, WRITE_BY_KEY, ENCODED, FLUSH, AUDIT)

/* Monitoring. */
#define KV_TABLE_MONITOR(X) \
    /* key; its stored size in bytes, or null */ \
    X(KVUSAGE, 200, R, 1, 1, 1, 1, 1, kvusage, NONE, 2, READ, KEYS, MULTI, NO_TOUCH) \
    /* ids of nodes that the asker has heard from; what this node finds wrong, as JSON */ \
    X(KVDOCTOR, 201, A, 0, 64, 0, 0, 0, none, NONE, 3, READ_ALL, NODE, UPKEEP) \
    /* this node's load in the last hour, as JSON */ \
    X(KVHISTORY, 202, A, 0, 0, 0, 0, 0, none, NONE, 3, READ_ALL, NODE, UPKEEP) \
    /* a backup of all keyspaces is complete; OK once this node has recorded the time */ \
    X(KVBACKEDUP, 203, A, 0, 0, 0, 0, 0, none, NONE, 3, ADMIN, NODE, UPKEEP, AUDIT) \
    /* the words of a Redis command about the node, such as INFO; its reply. It needs that command's right */ \
    X(KVREDIS, 204, A, 1, -1, 0, 0, 0, none, NONE, 3, USER, NODE, UPKEEP)

/* Upgrades. */
#define KV_TABLE_UPGRADE(X) \
    /* the ids of dead nodes to leave out; begins to raise the cluster to the highest feature level */ \
    X(KVFINALIZE, 128, A, 0, -1, 0, 0, 0, none, NONE, 2, ADMIN, NODE, AUDIT)

/* Fault injection. */
#define KV_TABLE_FAULT(X) \
    /* server/protocol/admin/fault_command.h */ \
    X(KVFAULT, 184, A, 1, 4, 0, 0, 0, none, NONE, 2, ADMIN, NODE, AUDIT)

/* Numbered databases. */
#define KV_TABLE_DATABASES(X) \
    /* server/control/databases.h */ \
    X(KVDATABASE, 240, R, 1, 2, 0, 0, 0, none, NONE, 2, WRITE_ALL, OWN, SAMPLED) \
    /* name, then DATABASE number|none, PROTECT ON|OFF, FLUSHALL ON|OFF (of `default`), or RELEASE and the version \
     * of the catalog that all nodes have, which frees its former number; the encoded Keyspace */ \
    X(KSSET, 241, W, 3, 3, 1, 1, 1, ksset, NONE, 5, ADMIN_BY_NAME, CATALOG, OF_KEYSPACES, AUDIT)

/* Waiting for keys. */
#define KV_TABLE_WAIT(X) \
    /* nodes only: key, epoch, index [turn [PASS | GROUP name]] (server/keys/feed/key_wait.c) */ \
    X(KEYWAIT, 211, R, 3, 6, 1, 1, 1, none, NONE, 2, READ, OWN, NONE) \
    /* nodes only: key, group; 0 if it has been given every entry of the stream, else an estimate of the others */ \
    X(KVBACKLOG, 215, R, 2, 2, 1, 1, 1, kvbacklog, NONE, 4, ADMIN, KEYS, ELEMENTS, NODES)

/* The archive. server/backup/archive/protocol.h has the arguments and replies. */
#define KV_TABLE_ARCHIVE(X) \
    X(ARCHIVESYNC, 188, W, 2, 2, 0, 0, 0, none, NONE, 5, ADMIN, ENCODED, UPKEEP) \
    X(ARCHIVEREAD, 189, R, 2, 2, 0, 0, 0, none, NONE, 5, ADMIN, ENCODED, UPKEEP, LEADER, SAVES) \
    X(ARCHIVESCAN, 190, R, 3, 3, 0, 0, 0, none, NONE, 5, ADMIN, ENCODED, UPKEEP, LEADER, SAMPLED, SAVES) \
    X(ARCHIVELOAD, 191, W, 4, 6, 0, 0, 0, none, NONE, 5, ADMIN, ENCODED, ADDS, HELD) \
    X(ARCHIVENOTE, 192, W, 1, 4, 0, 0, 0, none, NONE, 5, ADMIN, ENCODED, UPKEEP)

/* Restores. server/commands/catalog/restore_record.h has the arguments and replies. */
#define KV_TABLE_RESTORES(X) \
    X(KSRESTORE, 244, W, 2, 2, 0, 0, 0, ksrestore, NONE, 6, ADMIN, CATALOG, SAMPLED, SAVES) \
    X(KSRESTORES, 245, R, 0, 0, 0, 0, 0, ksrestores, NONE, 6, ADMIN, CATALOG, SAVES) \
    /* id of a lost CP partition, an empty argument; the id of its successor (server/control/give_up.h) */ \
    X(KSSUCCEED, 246, W, 2, 2, 0, 0, 0, kssucceed, NONE, 6, ADMIN, CATALOG, NO_VOID, AUDIT)

#define KV_TABLE_NATIVE(X) \
    KV_TABLE_DATA(X) KV_TABLE_KEYSPACES(X) KV_TABLE_NODES(X) KV_TABLE_JOBS(X) KV_TABLE_LOG(X) KV_TABLE_ADMIN(X) \
    KV_TABLE_STORAGE(X) KV_TABLE_QUORUM(X) KV_TABLE_CLOCK(X) KV_TABLE_TXN(X) KV_TABLE_FEED(X) KV_TABLE_PUBSUB(X) \
    KV_TABLE_ARCHIVE(X) KV_TABLE_RESTORES(X) \
    KV_TABLE_ACCESS(X) KV_TABLE_CLEAR(X) KV_TABLE_MONITOR(X) KV_TABLE_UPGRADE(X) KV_TABLE_FAULT(X) \
    KV_TABLE_DATABASES(X) KV_TABLE_WAIT(X) KV_TABLE_OWNERS(X)
/* clang-format on */
#endif
