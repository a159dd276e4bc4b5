/* The outcome of an open transaction, for everything that its participants can hold. */
#include "client/base/endian.h"
#include "server/commands/txn/txn_outcome.h"
#include "tests/unit/unit.h"

static char outcome_letter(enum txn_holding primary, enum txn_holding second, enum txn_holding third)
{
    struct txn_evidence evidence = {.primary = primary};
    evidence.others[second]++;
    evidence.others[third]++;
    return "CAD?"[txn_outcome_of(&evidence)];
}

/* C is committed, A aborted, D in doubt and ? unknown. The columns follow enum txn_holding, as the rows do. */
START_TEST(two_participants_decide_by_this_table)
{
    static const char *const expected[TXN_HOLDINGS] = {
        [TXN_HOLDS_UNKNOWN] = "D??DC", [TXN_HOLDS_NOTHING] = "AAAAC", [TXN_HOLDS_LOCK] = "AAAAC",
        [TXN_HOLDS_YES] = "DAACC",     [TXN_HOLDS_COMMIT] = "CCCCC",
    };
    for (enum txn_holding primary = 0; primary < TXN_HOLDINGS; primary++)
        for (enum txn_holding other = 0; other < TXN_HOLDINGS; other++)
            ck_assert_int_eq(outcome_letter(primary, other, TXN_HOLDS_YES), expected[primary][other]);
}
END_TEST

START_TEST(one_no_outweighs_an_unknown_participant)
{
    ck_assert_int_eq(outcome_letter(TXN_HOLDS_YES, TXN_HOLDS_UNKNOWN, TXN_HOLDS_LOCK), 'A');
    ck_assert_int_eq(outcome_letter(TXN_HOLDS_YES, TXN_HOLDS_UNKNOWN, TXN_HOLDS_NOTHING), 'A');
}
END_TEST

static bool find_nothing(struct txn_cut *, struct kv_slice, struct txn_lock *)
{
    return false;
}

static bool lacks_all(struct txn_cut *, struct kv_slice)
{
    return true;
}

START_TEST(a_cut_tells_a_lost_partition_from_a_missing_vote)
{
    uint8_t vote_key[1 + TXN_PRIMARY_SUFFIX_BYTES] = {'z'};
    struct kv_buf items = {0};
    le64_put(vote_key + 2, 7);
    txn_item_put(&items, &(struct txn_item){.key = kv_slice(vote_key, sizeof vote_key)});
    struct txn_lock primary = {.step = {.id = {.nonce = {7, 8}, .grant = TXN_PENDING},
                                        .flags = TXN_STEP_VOTE | TXN_STEP_YES,
                                        .items = kv_buf_slice(&items)}};
    ck_assert_int_eq(txn_cut_outcome(&(struct txn_cut){.find = find_nothing}, &primary), TXN_OUTCOME_ABORTED);
    ck_assert_int_eq(txn_cut_outcome(&(struct txn_cut){find_nothing, lacks_all}, &primary), TXN_OUTCOME_IN_DOUBT);
    kv_buf_free(&items);
}
END_TEST

UNIT_MAIN("txn_outcome", two_participants_decide_by_this_table, one_no_outweighs_an_unknown_participant,
          a_cut_tells_a_lost_partition_from_a_missing_vote)
