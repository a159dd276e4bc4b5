#include "server/commands/entry_rules.h"

#include "tests/unit/unit.h"

#define EXPECT_LEVEL(level, ...)                                                                                       \
    do {                                                                                                               \
        static const enum entry_rule rules[] = {__VA_ARGS__};                                                          \
        for (size_t i = 0; i < sizeof rules / sizeof rules[0]; i++) ck_assert_int_eq(rules[i], level);                 \
    } while (0)

/* With another level, a replica would replay a stored entry differently from those that applied it earlier. */
START_TEST(released_rules_keep_their_levels)
{
    EXPECT_LEVEL(2, ENTRY_COLLECTIONS, ENTRY_LONG_KEYS, ENTRY_AP_KEYSPACES, ENTRY_FEEDS, ENTRY_USERS, ENTRY_SAGAS,
                 ENTRY_IDEMPOTENCY_KEYS, ENTRY_NODE_ADDRESSES);
    EXPECT_LEVEL(3, ENTRY_LARGE_VALUES, ENTRY_LARGE_COMMANDS, ENTRY_METERED_COMMANDS, ENTRY_PARTIAL_READS,
                 ENTRY_RANK_TREES, ENTRY_LATER_OPTIONS, ENTRY_BATCHES, ENTRY_WATCH_PLACEHOLDERS, ENTRY_CUT_COLLECTIONS,
                 ENTRY_SAGA_OWNERS, ENTRY_CLUSTER_SETTINGS, ENTRY_NODE_REPLACE, ENTRY_REGROWTH, ENTRY_AP_QUORUM_RULES);
    EXPECT_LEVEL(4, ENTRY_METERED_PATTERNS, ENTRY_PENDING_HEADS, ENTRY_LONG_HOSTS, ENTRY_ELEMENT_LIMIT, ENTRY_LAYOUTS,
                 ENTRY_CONDITIONAL_ALTERS, ENTRY_FORMER_REPLICAS);
    EXPECT_LEVEL(5, ENTRY_CLOCK_DOUBT, ENTRY_IMPLIED_TARGETS, ENTRY_LIFETIMES, ENTRY_ALTERED_STRICTNESS,
                 ENTRY_KEYSPACE_SETTINGS, ENTRY_STRING_PIECES, ENTRY_UNCHANGED_BITS, ENTRY_PACKS, ENTRY_FIELD_DEADLINES,
                 ENTRY_STREAM_BLOCKS, ENTRY_PREPARED_EFFECTS, ENTRY_KEPT_ROWS, ENTRY_RECORDED_MESSAGES,
                 ENTRY_NUMBERED_PIECES, ENTRY_USER_ATTRIBUTES, ENTRY_DROPPED_RIGHTS, ENTRY_OWNER_ROWS, ENTRY_KEY_OWNERS,
                 ENTRY_VALKEY_REPLIES, ENTRY_GROUP_PROGRESS, ENTRY_ONE_PARTITION, ENTRY_REMOVED_USERS);
}
END_TEST

UNIT_MAIN("entry_rules", released_rules_keep_their_levels)
