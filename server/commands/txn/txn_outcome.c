#include "server/commands/txn/txn_outcome.h"

#include "client/base/mutant.h"

/* The numbers refer to the invariants in txn_vote.h. */

enum txn_holding txn_holding_of_lock(const struct txn_lock *row)
{
    if (txn_lock_is_committed(row)) return TXN_HOLDS_COMMIT;
    return (row->step.flags & TXN_STEP_YES) != 0 ? TXN_HOLDS_YES : TXN_HOLDS_LOCK;
}

enum txn_holding txn_holding_of_vote(enum txn_vote answer)
{
    switch (answer) {
    case TXN_VOTE_MISSING: break;
    case TXN_VOTE_NO: return TXN_HOLDS_LOCK;
    case TXN_VOTE_YES: return TXN_HOLDS_YES;
    case TXN_VOTE_ABORTED: return TXN_HOLDS_NOTHING;
    case TXN_VOTE_COMMITTED: return TXN_HOLDS_COMMIT;
    }
    return TXN_HOLDS_UNKNOWN;
}

static bool anyone_holds(const struct txn_evidence *evidence, enum txn_holding holding)
{
    return evidence->primary == holding || evidence->others[holding] > 0;
}

enum txn_outcome txn_outcome_of(const struct txn_evidence *evidence)
{
    assert(evidence->primary < TXN_HOLDINGS);
    if (anyone_holds(evidence, TXN_HOLDS_COMMIT)) return TXN_OUTCOME_COMMITTED;
    if (anyone_holds(evidence, TXN_HOLDS_NOTHING) || anyone_holds(evidence, TXN_HOLDS_LOCK)) /* (3), (4) */
        return evidence->primary == TXN_HOLDS_UNKNOWN ? TXN_OUTCOME_UNKNOWN : TXN_OUTCOME_ABORTED;
    if (!anyone_holds(evidence, TXN_HOLDS_UNKNOWN)) return TXN_OUTCOME_COMMITTED; /* (2) */
    return MUTANT(txn_vote_in_doubt_aborts) ? TXN_OUTCOME_ABORTED : TXN_OUTCOME_IN_DOUBT;
}

/* ---- cuts ---- */

static bool cut_find_own(struct txn_cut *cut, const struct txn_lock *primary, struct kv_slice key, struct txn_lock *out)
{
    return cut->find(cut, key, out) && txn_id_eq(&out->step.id, &primary->step.id);
}

static enum txn_holding cut_holding(struct txn_cut *cut, const struct txn_lock *primary, struct kv_slice vote_key)
{
    struct txn_lock row;
    if (cut->lacks != nullptr && cut->lacks(cut, vote_key)) return TXN_HOLDS_UNKNOWN;
    if (MUTANT(txn_cut_ignores_votes)) return TXN_HOLDS_NOTHING;
    return cut_find_own(cut, primary, vote_key, &row) ? txn_holding_of_lock(&row) : TXN_HOLDS_NOTHING;
}

enum txn_outcome txn_cut_outcome(struct txn_cut *cut, const struct txn_lock *primary)
{
    struct txn_evidence evidence = {.primary = txn_holding_of_lock(primary)};
    struct txn_item item;
    struct kv_slice items = txn_lock_items(primary);
    if (items.size == 0) return evidence.primary == TXN_HOLDS_COMMIT ? TXN_OUTCOME_COMMITTED : TXN_OUTCOME_ABORTED;
    while (txn_has_votes(&primary->step.id) && txn_item_next(&items, &item))
        if (txn_names_own_key(&primary->step.id, item.key)) evidence.others[cut_holding(cut, primary, item.key)]++;
    return txn_outcome_of(&evidence);
}

struct kv_slice txn_cut_committed(struct txn_cut *cut, const struct txn_lock *primary)
{
    return txn_cut_outcome(cut, primary) == TXN_OUTCOME_COMMITTED ? txn_lock_items(primary) : kv_slice(nullptr, 0);
}

/* Before the commit record no vote has been deleted, so no lock can be that of a late prepare. */
bool txn_cut_effects(struct txn_cut *cut, const struct txn_lock *primary, const struct txn_item *item,
                     struct kv_slice *out)
{
    struct txn_lock lock;
    bool has_record = txn_lock_is_committed(primary);
    if (!cut_find_own(cut, primary, item->key, &lock) || txn_lock_is_vote(&lock)) return false;
    if (has_record && kv_version_cmp(lock.grant, item->grant) != 0) return false;
    *out = txn_lock_effects(&lock, has_record ? primary->step.flags : TXN_STEP_BY_VOTES);
    return true;
}
