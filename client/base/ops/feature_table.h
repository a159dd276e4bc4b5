#ifndef CLIENT_BASE_OPS_FEATURE_TABLE_H
#define CLIENT_BASE_OPS_FEATURE_TABLE_H
#include <stdbool.h>
#include <stdint.h>

/* Every behaviour that depends on the feature level, with the level that introduced it. Operations have theirs in
 * their rows (op_row.h). Levels 1 to 3 are released: they gain no row, and their behaviour does not change. */
/* clang-format off */
#define FEATURES(X) \
    X(TRANSACTIONS, 2) /* transactions, and commands whose keys span partitions */ \
    X(COLLECTIONS, 2) /* a key may have elements */ \
    X(LONG_KEYS, 2) /* keys over 480 bytes */ \
    X(AP_KEYSPACES, 2) /* keyspaces replicated by quorums */ \
    X(FEEDS, 2) /* change feeds */ \
    X(SAGAS, 2) /* sagas as jobs */ \
    X(IDEMPOTENCY_KEYS, 2) /* long stored replies, and their retention by keyspace */ \
    X(NODE_ADDRESSES, 2) /* host names, and nodes that change their address */ \
    X(KEEPALIVES, 2) /* a thread tells peers that the node is busy */ \
    X(LARGE_VALUES, 3) /* 8 MiB by default; keys and catalog rows are exempt from limit.value */ \
    X(LARGE_COMMANDS, 3) /* commands that are applied in chunks */ \
    X(METERED_COMMANDS, 3) /* a command stops at its limit of work or reply size */ \
    X(PARTIAL_READS, 3) /* commands and read-ahead read only the elements that they need */ \
    X(RANK_TREES, 3) /* sorted sets count their members in a tree */ \
    X(LATER_OPTIONS, 3) /* options of Redis releases after 7.0 */ \
    X(NOTIFICATIONS, 3) /* keyspace notifications, tracking and MONITOR */ \
    X(STORED_SCRIPTS, 3) /* scripts in the catalog */ \
    X(BATCHES, 3) /* transactions share locks and log entries */ \
    X(WATCH_PLACEHOLDERS, 3) /* a flush spares the WATCH of a missing key */ \
    X(CUT_COLLECTIONS, 3) /* a replica refuses a collection that its boundary cuts */ \
    X(UNLOGGED_POLLS, 3) /* empty pops write nothing, and one element wakes one client */ \
    X(SAGA_OWNERS, 3) /* a saga has a user and a keyspace, and can be abandoned */ \
    X(CLUSTER_SETTINGS, 3) /* settings in the access table */ \
    X(NODE_REPLACE, 3) /* a joining node takes the place of another */ \
    X(REGROWTH, 3) /* restored keyspaces grow back to their replicas */ \
    X(AP_QUORUM_RULES, 3) /* quorums that follow N */ \
    X(AP_EXTENDED_ROWS, 3) /* deadlines that never undo a write, and rows restored in bulk */ \
    X(AP_HASHED_REPAIR, 3) /* repair compares hashes */ \
    X(AP_HINT_ROUNDS, 3) /* hints delay the purge only in their keyspace */ \
    X(AP_DEAD_OWNERS, 3) /* dead owners can be removed */ \
    X(CULPRITS, 4) /* a node that crashes in a script tells the others which call it was */ \
    X(AP_TIMED_EXPIRES, 4) /* in force at level 2, once all nodes support it: EXPIREs are ordered by time */ \
    X(METERED_PATTERNS, 4) /* matching a glob counts towards the limits of commands and transactions */ \
    X(PENDING_HEADS, 4) /* the elements of a restore have an owner before their head arrives */ \
    X(LINK_FLOWS, 4) /* links have a window, and cut large frames into pieces */ \
    X(LINK_TUNNELS, 4) /* a broken link goes through a third node */ \
    X(LOST_MESSAGES, 4) /* subscribers who missed a relayed message are disconnected */ \
    X(LONG_HOSTS, 4) /* host names over 63 bytes */ \
    X(ELEMENT_LIMIT, 4) /* an element that a backup could not hold is refused */ \
    X(HOMES, 4) /* a worker finishes any transaction that it is sent, and a leader says what a step waits for */ \
    X(BRIEF_RESERVATIONS, 4) /* a large command ends its reservation before it waits for locks */ \
    X(GROUP_WAITS, 4) /* a consumer of a stream waits for the entries of its group, not for every change */ \
    X(LOST_VOTERS, 4) /* a candidate is told of a voter that is damaged, or newer than its node's directory */ \
    X(LAYOUTS, 4) /* the partitions of a hash keyspace may adapt to requests that cross them */ \
    X(CONDITIONAL_ALTERS, 4) /* an alteration is refused if the settings that it was based on have changed */ \
    X(FORMER_REPLICAS, 4) /* cancelling the first alteration of `default` restores its number of replicas */ \
    X(DEMOTIONS, 4) /* an outgoing voter is demoted before it is removed */ \
    X(INTACT_RECOVERERS, 4) /* an AP partition is recovered by an owner that has kept its directory, if one is left */ \
    /* end of FEATURES */
/* clang-format on */

/* The value of a feature is its level. */
enum feature {
#define X(name, level) FEATURE_##name = (level),
    FEATURES(X)
#undef X
};

static inline bool feature_is_in(uint32_t level, enum feature feature)
{
    return level >= (uint32_t)feature;
}
#endif
