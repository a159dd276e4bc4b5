/* The planner's table: each row gives the facts of a request, and the plan that it must get. */
#include "server/request/planner.h"

#include "server/commands/txn/txn_plan.h"
#include "tests/unit/unit.h"

enum { MOST = KV_TXN_KEYS_MAX, BULK = MOST + 2 };
#define WORD(text) {(const uint8_t *)text, sizeof text - 1}
static const struct kv_slice by_pattern[] = {WORD("k"), WORD("BY"), WORD("weight_*")};
static const struct kv_slice by_nothing[] = {WORD("k"), WORD("BY"), WORD("nosort")};
static const struct txn_plan writer, reader = {.is_read_only = true}, script = {.finds_keys = true},
                                     large_reader = {.has_unloggable_read = true};

/* A row has two arguments and is in a CP keyspace, unless it says otherwise. */
#define ROW(plan, name, ...)                                                                                           \
    {                                                                                                                  \
        PLAN_##plan, __LINE__,                                                                                         \
        {                                                                                                              \
            .op = KV_OP_##name __VA_OPT__(, ) __VA_ARGS__                                                              \
        }                                                                                                              \
    }
#define SPANS .spans_partitions = true
static const struct {
    enum request_plan plan;
    int line;
    struct plan_facts facts;
} rows[] = {
    /* The keys of one partition go to it. */
    ROW(READ, GET, .arg_count = 1),
    ROW(READ, GET, .arg_count = 1, .is_anywhere = true, .reason = PLAN_REPLICA_DECLINED),
    ROW(READ, MGET),
    ROW(READ, MGET, .arg_count = BULK),
    ROW(ENTRY, SET),
    ROW(ENTRY, RENAME),
    ROW(ENTRY, TXLOCK),

    /* The keys of several partitions need a transaction. */
    ROW(BATCH, RENAME, SPANS),
    ROW(BATCH, BLPOP, .arg_count = 3, SPANS),
    ROW(BATCH, MSET, .arg_count = BULK, SPANS),
    ROW(BATCH, SUNION, SPANS, .is_anywhere = true),
    ROW(ENTRY, KVRESTORE, .arg_count = 4, SPANS),

    /* So do keys that a command does not declare. */
    ROW(BATCH, TXN),
    ROW(BATCH, EVAL),
    ROW(BATCH, EVALSHA_RO),
    ROW(BATCH, SORT_RO, .args = by_pattern, .arg_count = 3),
    ROW(READ, SORT_RO, .args = by_nothing, .arg_count = 3),

    /* A decoded transaction is one entry if it is a plain write to one partition. */
    ROW(ENTRY, TXN, .transaction = &writer),
    ROW(BATCH, TXN, .transaction = &writer, SPANS),
    ROW(BATCH, TXN, .transaction = &writer, .reason = PLAN_PIPELINED),
    ROW(BATCH, TXN, .transaction = &reader),
    ROW(BATCH, TXN, .transaction = &script),
    ROW(BATCH, TXN, .transaction = &large_reader),

    /* Reads of a whole keyspace and stale reads are divided. */
    ROW(FAN_OUT, KEYS, .arg_count = 1),
    ROW(FAN_OUT, FLUSHDB, .arg_count = 1, .flushes_apart = true),
    ROW(FAN_OUT, KVAWAIT),
    ROW(READ, KVAWAIT, .is_pinned = true),
    ROW(FAN_OUT, MGET, SPANS, .is_anywhere = true),
    ROW(FAN_OUT, MGET, .arg_count = BULK, SPANS, .reason = PLAN_LOCKED),

    /* No size makes a command weaker. A flush and a very large read lock whole partitions. */
    ROW(WHOLE, FLUSHDB, .arg_count = 1, .is_pinned = true),
    ROW(WHOLE, FLUSHALL, .arg_count = 1),
#define AT_THE_LIMIT(name) ROW(BATCH, name, .arg_count = MOST, SPANS), ROW(WHOLE, name, .arg_count = MOST + 1, SPANS)
    AT_THE_LIMIT(MGET),
    AT_THE_LIMIT(EXISTS),
    AT_THE_LIMIT(TOUCH),
    ROW(ENTRY, DEL, .arg_count = BULK),
    ROW(BATCH, DEL, .arg_count = BULK, SPANS),
    ROW(BATCH, UNLINK, .arg_count = BULK, SPANS),

    /* A pipeline may put a plain command into a batch, or a read into the log. */
    ROW(BATCH, SET, .reason = PLAN_PIPELINED),
    ROW(BATCH, GET, .arg_count = 1, .reason = PLAN_PIPELINED_READ),
    ROW(ENTRY, KVREAD, .arg_count = 3, .reason = PLAN_LOGGED_READ),
    ROW(READ, GET, .arg_count = 1, .reason = PLAN_UNBATCHED),
    ROW(ENTRY, SET, .reason = PLAN_OVER_BATCH),
    ROW(BATCH, RENAME, .reason = PLAN_OVER_ENTRY),
    ROW(BATCH, RENAME, SPANS, .reason = PLAN_OVER_BATCH),

    /* What is too large runs in chunks at its origin, or locks whole partitions. */
    ROW(LARGE, SET, .reason = PLAN_LONG_VALUE),
    ROW(LARGE, RENAME, .reason = PLAN_OUTGROWN),
    ROW(LARGE, RENAME, SPANS, .reason = PLAN_OUTGROWN),
    ROW(ENTRY, RENAME, .reason = PLAN_OUTGROWN, .is_forwarded = true),
    ROW(WHOLE, MGET, SPANS, .reason = PLAN_OUTGROWN),
    ROW(READ, MGET, .reason = PLAN_OUTGROWN),
    ROW(BATCH, DEL, SPANS, .reason = PLAN_OUTGROWN),

    /* Quorums take everything that belongs to an AP keyspace. */
    ROW(QUORUM, SET, .is_ap = true),
    ROW(QUORUM, MGET, .is_ap = true, SPANS),
    ROW(QUORUM, EVAL, .is_ap = true),
    ROW(QUORUM, KEYS, .arg_count = 1, .is_ap = true),
    ROW(QUORUM, RENAME, .is_ap = true, .reason = PLAN_OUTGROWN),
    ROW(QUORUM, SET, .names_quorum = true),
    ROW(QUORUM, KVSIBLINGS, .arg_count = 1),
    ROW(QUORUM, KVRESOLVE, .arg_count = 4),
    ROW(QUORUM, KVRETRACT),
    ROW(QUORUM, KVMERGEROW),

    /* The catalog and maintenance always go to a partition. */
    ROW(ENTRY, KSCREATE, .is_system = true, .is_ap = true, .names_quorum = true),
    ROW(ENTRY, TXN, .is_system = true),
    ROW(ENTRY, SPLIT, .is_ap = true),
    ROW(READ, KVLEAD, .is_ap = true, .names_quorum = true),
};

START_TEST(each_request_gets_its_plan)
{
    static struct kv_slice ones[BULK];
    for (size_t i = 0; i < BULK; i++) ones[i] = kv_str("1");
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct plan_facts f = rows[i].facts;
        if (f.args == nullptr) f.args = ones;
        if (f.arg_count == 0) f.arg_count = 2;
        enum request_plan plan = plan_choose(&f);
        ck_assert_msg(plan == rows[i].plan, "the row in line %d gets plan %d", rows[i].line, plan);
    }
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("planner");
    TCase *tc = tcase_create("planner");
    suite_add_tcase(suite, tc);
    tcase_add_test(tc, each_request_gets_its_plan);
    return unit_finish(suite);
}
