#include "client/base/endian.h"
#include "client/base/mutant.h"
#include "server/commands/collection/element_key.h"
#include "server/commands/exec_command.h"
#include "server/commands/txn/txn_batch.h"
#include "server/commands/txn/txn_participant.h"

/* What a partition does with votes. The numbers refer to the invariants in txn_vote.h. */
enum { BALLOT_BYTES = 8 + 4, PROPOSAL_BYTES = 4 + 1 };

/* ---- formats, little-endian ---- */

void txn_ballot_put(struct kv_buf *out, const struct txn_ballot *ballot)
{
    uint8_t head[BALLOT_BYTES];
    le64_put(head, ballot->clock_ms);
    le32_put(head + 8, ballot->value_bytes_max);
    kv_buf_append(out, head, sizeof head);
    kv_buf_append_slice(out, ballot->others);
}

bool txn_ballot_parse(struct kv_slice bytes, struct txn_ballot *out)
{
    if (bytes.size < BALLOT_BYTES) return false;
    *out = (struct txn_ballot){le64_get(bytes.data), le32_get(bytes.data + 8),
                               kv_slice(bytes.data + BALLOT_BYTES, bytes.size - BALLOT_BYTES)};
    return true;
}

void txn_proposal_put(struct kv_buf *out, const struct txn_proposal *proposal)
{
    assert(proposal->header.size == 0 || proposal->header.size == VALUE_HEADER_BYTES);
    uint8_t sizes[PROPOSAL_BYTES] = {[4] = (uint8_t)proposal->header.size};
    le32_put(sizes, (uint32_t)proposal->subs.size);
    kv_buf_append(out, sizes, sizeof sizes);
    kv_buf_append_slice(out, proposal->subs);
    kv_buf_append_slice(out, proposal->header);
    kv_buf_append_slice(out, proposal->effects);
}

bool txn_proposal_parse(struct kv_slice bytes, struct txn_proposal *out)
{
    if (bytes.size < PROPOSAL_BYTES) return false;
    size_t subs_size = le32_get(bytes.data), header_size = bytes.data[4];
    size_t effects_at = PROPOSAL_BYTES + subs_size + header_size;
    if (effects_at > bytes.size) return false;
    out->subs = kv_slice(bytes.data + PROPOSAL_BYTES, subs_size);
    out->header = kv_slice(out->subs.data + subs_size, header_size);
    out->effects = kv_slice(bytes.data + effects_at, bytes.size - effects_at);
    return true;
}

void txn_effects_stamp(uint8_t *effects, size_t size, struct kv_version grant)
{
    struct kv_slice rest = kv_slice(effects, size);
    struct value v;
    for (struct store_op op; txn_change_next(&rest, &op);) {
        if (op.kind != STORE_PUT || op.row.class != STORE_DATA || value_read(op.row.key, op.row.value, &v) != KV_OK)
            continue;
        v.version_epoch = grant.epoch;
        v.version_index = grant.index;
        value_header_write(op.row.key, &v, effects + (op.row.value.data - effects));
    }
}

/* ---- the state of a vote ---- */

static bool is_yes(const struct txn_lock *row)
{
    return (row->step.flags & TXN_STEP_YES) != 0;
}

/* Returns the state of the vote at `key`. Fills in `row` if the vote has a lock row, and otherwise only its grant. */
static enum txn_vote vote_get(struct participant *p, struct kv_slice key, struct txn_lock *row)
{
    struct kv_reply outcome = {0};
    if (participant_get_lock(p, key, row)) return is_yes(row) ? TXN_VOTE_YES : TXN_VOTE_NO;
    bool has_ended = participant_recall(p, key, &outcome);
    row->grant = outcome.version;
    return !has_ended ? TXN_VOTE_MISSING : outcome.err == KV_OK ? TXN_VOTE_COMMITTED : TXN_VOTE_ABORTED;
}

static void vote_answer(struct participant *p, enum txn_vote vote, struct kv_version grant)
{
    assert(vote != TXN_VOTE_MISSING);
    txn_item_put(p->x->reply, &(struct txn_item){.grant = grant, .data = kv_slice(&vote, sizeof vote)});
}

void vote_remember_abort(struct participant *p, struct kv_slice key)
{
    if (!participant_recall(p, key, &(struct kv_reply){0}) && !MUTANT(txn_vote_unfenced))
        participant_remember(p, key, (struct kv_reply){.err = KV_NOT_FOUND});
}

void vote_fence(struct participant *p)
{
    bool withdraws = (p->step.flags & TXN_STEP_WITHDRAWS) != 0;
    struct txn_lock row;
    for (struct txn_item item; participant_next(p, &item);) {
        enum txn_vote vote = vote_get(p, item.key, &row);
        bool is_final = vote == TXN_VOTE_YES && (row.step.flags & (TXN_STEP_COUNTED | TXN_STEP_COMMITTED)) != 0;
        if (vote == TXN_VOTE_MISSING) {
            vote_remember_abort(p, item.key);
            vote = TXN_VOTE_ABORTED;
        } else if (vote == TXN_VOTE_YES && !is_final) { /* (1) */
            if (withdraws) vote = TXN_VOTE_NO;
            if (withdraws) row.step.flags &= ~(uint32_t)TXN_STEP_YES;
            else if (!MUTANT(txn_vote_withdrawn_late)) row.step.flags |= TXN_STEP_COUNTED;
            txn_lock_put(p->x, item.key, &row);
        }
        vote_answer(p, vote, row.grant);
    }
}

/* ---- casting a vote ---- */

/* Returns whether the execution and all partitions agree on whether a key has expired. They do if the key had expired
 * for both the execution and this partition, or if it outlives the latest clock at which a partition can vote yes. */
static bool has_clear_deadlines(const struct exec *x, const struct value *v, uint64_t clock_ms)
{
    uint64_t earliest_ms = clock_ms < x->clock_ms ? clock_ms : x->clock_ms, latest_ms = clock_ms + TXN_CLOCK_SLACK_MS;
    if (MUTANT(txn_vote_ignores_deadline)) return true;
    return (v->expire_ms <= earliest_ms || v->expire_ms > latest_ms) && !value_has_due_fields(v, latest_ms);
}

static bool has_record(struct exec *x, struct kv_slice key, struct kv_slice subs)
{
    for (size_t at = 0; at + STORE_SUB_BYTES <= subs.size && !MUTANT(txn_vote_ignores_record); at += STORE_SUB_BYTES) {
        struct store_row row = {.class = STORE_DEDUP, .key = key, .sub = kv_slice(subs.data + at, STORE_SUB_BYTES)};
        if (!txn_read_holds(x, &row)) return true;
    }
    return false;
}

/* Returns whether a key is unlocked, and still as the execution read it. */
static bool still_holds(struct participant *p, const struct txn_item *item, uint64_t clock_ms)
{
    struct exec *x = p->x;
    struct txn_proposal proposal;
    struct txn_lock lock;
    struct value v;
    if (item->grant.index != 0 || participant_get_lock(p, item->key, &lock)) return false;
    if (!txn_proposal_parse(item->data, &proposal) || has_record(x, item->key, proposal.subs)) return false;
    if (x->rule->kind != KV_KEY_HASH && element_range_cuts(x->rule->kind, x->range, item->key)) return false;
    struct store_row row = {.class = STORE_DATA, .key = item->key, .value = proposal.header};
    bool is_same = txn_read_holds(x, &row);
    if (row.value.size == 0) return is_same || MUTANT(txn_vote_ignores_deletion);
    if (value_read(row.key, row.value, &v) != KV_OK) {
        x->failed = KV_CORRUPT;
        return false;
    }
    return (is_same || MUTANT(txn_vote_unvalidated)) && has_clear_deadlines(x, &v, clock_ms);
}

static bool all_hold(struct participant p, const struct txn_ballot *ballot)
{
    uint64_t own_ms = p.x->clock_ms;
    uint64_t apart_ms = own_ms > ballot->clock_ms ? own_ms - ballot->clock_ms : ballot->clock_ms - own_ms;
    if (apart_ms > TXN_CLOCK_SLACK_MS || ballot->value_bytes_max != p.x->value_bytes_max) return false;
    for (struct txn_item item; participant_next(&p, &item);)
        if (!still_holds(&p, &item, ballot->clock_ms)) return false;
    return true;
}

static void lock_with_effects(struct participant *p, struct kv_buf *effects)
{
    struct txn_lock lock = participant_new_lock(p, TXN_STEP_TENTATIVE);
    struct txn_proposal proposal;
    for (struct txn_item item; participant_next(p, &item) && txn_proposal_parse(item.data, &proposal);) {
        kv_buf_clear(effects);
        kv_buf_append_slice(effects, proposal.effects);
        if (effects->failed) p->x->failed = KV_NO_MEMORY;
        else txn_effects_stamp(effects->data, effects->size, lock.grant);
        lock.step.items = kv_buf_slice(effects);
        txn_lock_put(p->x, item.key, &lock);
    }
}

static void lock_without_effects(struct participant *p, bool takes_locks, struct kv_buf *rows)
{
    for (struct txn_item item; participant_next(p, &item);) {
        struct txn_proposal proposal = {0};
        if (!txn_proposal_parse(item.data, &proposal) || !takes_locks) item.grant.index = 1;
        item.data = proposal.subs;
        participant_lock(p, &item, rows);
    }
}

void vote_cast(struct participant *p)
{
    struct txn_item item;
    struct txn_ballot ballot;
    struct txn_lock row;
    if (!participant_next(p, &item)) return;
    if (!txn_ballot_parse(item.data, &ballot)) {
        exec_deny(p->x, KV_MALFORMED, "transaction step does not parse");
        return;
    }
    enum txn_vote vote = vote_get(p, item.key, &row);
    bool is_first = vote == TXN_VOTE_MISSING;
    bool is_whole = p->remote.size == 0 || MUTANT(txn_vote_survives_split);
    if (is_first) { /* (1) */
        vote = is_whole && all_hold(*p, &ballot) ? TXN_VOTE_YES : TXN_VOTE_NO;
        row = participant_new_lock(p, TXN_STEP_VOTE | (vote == TXN_VOTE_YES ? TXN_STEP_YES : 0));
        row.step.items = ballot.others;
        txn_lock_put(p->x, item.key, &row);
    }
    vote_answer(p, vote, row.grant);
    struct kv_buf scratch = {0};
    if (vote == TXN_VOTE_NO) lock_without_effects(p, is_first && is_whole, &scratch);
    else if (is_first) lock_with_effects(p, &scratch);
    kv_buf_free(&scratch);
}
