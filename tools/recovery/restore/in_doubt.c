#include "tools/recovery/restore/in_doubt.h"

#include <stdlib.h>

#include "server/commands/txn/txn_outcome.h"
#include "tools/recovery/archive/fetch.h"

/* The lock rows of the keyspace are read three times:
 * (1) The first read finds the transactions that wait. Their coordinators get some time to end them.
 * (2) The second finds the votes of those that are left. They are fenced, so that none is cast or withdrawn later.
 * (3) The third decides. A transaction's votes are deleted after its keys' locks, so a repetition decides alike. */
constexpr uint32_t COORDINATOR_MS = 5000;
constexpr size_t STEP_ITEMS_BYTES = 256 << 10;

struct held_lock {
    struct kv_slice key;
    struct txn_lock row;
};

struct survey {
    struct archive_link *link;
    const struct kv_keyspace *keyspace;
    struct kv_arena arena;
    struct kv_buf locks;   /* These are struct held_lock, in order of transaction and then of key. */
    struct kv_buf lost;    /* These are struct kv_range. */
    struct kv_buf waiting; /* These are the struct txn_id of the first read. */
};

struct transaction {
    const struct held_lock *first, *end;
    enum txn_outcome outcome;
};

/* ---- reading the locks ---- */

static enum kv_err lock_add(void *context, const struct store_row *row)
{
    struct survey *s = context;
    struct store_row copy = {.key = kv_arena_copy(&s->arena, row->key), .value = kv_arena_copy(&s->arena, row->value)};
    struct held_lock lock = {.key = copy.key};
    if (copy.key.data == nullptr || copy.value.data == nullptr) return archive_no_memory(s->link);
    if (!txn_lock_parse(&copy, &lock.row)) return archive_fail(s->link, KV_MALFORMED, "a lock does not parse");
    kv_buf_append(&s->locks, &lock, sizeof lock);
    return KV_OK;
}

static int lock_order(const void *left, const void *right)
{
    const struct held_lock *a = left, *b = right;
    int order = memcmp(a->row.step.id.nonce, b->row.step.id.nonce, sizeof a->row.step.id.nonce);
    if (order == 0) order = kv_version_cmp(a->row.step.id.grant, b->row.step.id.grant);
    return order != 0 ? order : kv_slice_cmp(a->key, b->key);
}

static enum kv_err survey_read(struct survey *s)
{
    struct kv_key at, end;
    kv_key_start(s->keyspace->kind, s->keyspace->id, &at);
    kv_key_end(s->keyspace->kind, s->keyspace->id, &end);
    kv_buf_clear(&s->locks);
    kv_buf_clear(&s->lost);
    while (kv_slice_cmp(kv_key_slice(&at), kv_key_slice(&end)) < 0) {
        struct fetched_partition p;
        struct kv_range range = {.from = kv_arena_copy(&s->arena, kv_key_slice(&at))};
        enum kv_err err = fetch_partition(s->link, &at, &p);
        if (archive_is_transient(err))
            return archive_fail(s->link, err,
                                "a partition of keyspace %.*s does not answer, and may hold parts of transactions; "
                                "next: kvctl doctor, and start its nodes or give it up too",
                                (int)s->keyspace->name.size, (const char *)s->keyspace->name.data);
        range.to = kv_arena_copy(&s->arena, kv_key_slice(&at));
        if (range.from.data == nullptr || range.to.data == nullptr) return archive_no_memory(s->link);
        if (p.is_closed) kv_buf_append(&s->lost, &range, sizeof range);
        else if (err == KV_OK) err = fetch_rows(s->link, STORE_LOCKS, range, 0, lock_add, s);
        if (err != KV_OK) return err;
    }
    if (s->locks.failed || s->lost.failed) return archive_no_memory(s->link);
    if (s->locks.size > 0)
        qsort(s->locks.data, s->locks.size / sizeof(struct held_lock), sizeof(struct held_lock), lock_order);
    return KV_OK;
}

/* ---- the evidence ---- */

static bool is_lost(const struct survey *s, struct kv_slice key)
{
    const struct kv_range *ranges = (const void *)s->lost.data;
    for (size_t i = 0; i < s->lost.size / sizeof *ranges; i++)
        if (kv_range_has(ranges[i], key)) return true;
    return false;
}

static const struct held_lock *lock_at(const struct transaction *t, struct kv_slice key)
{
    struct held_lock wanted = {.key = key, .row.step.id = t->first->row.step.id};
    return bsearch(&wanted, t->first, (size_t)(t->end - t->first), sizeof wanted, lock_order);
}

static enum txn_holding holding_at(const struct survey *s, const struct transaction *t, struct kv_slice key)
{
    const struct held_lock *lock = lock_at(t, key);
    if (lock != nullptr) return txn_holding_of_lock(&lock->row);
    return is_lost(s, key) ? TXN_HOLDS_UNKNOWN : TXN_HOLDS_NOTHING;
}

/* Takes the next vote key off the list of a vote. */
static bool vote_next(const struct held_lock *lock, struct kv_slice *list, struct txn_item *out)
{
    while (txn_lock_is_vote(&lock->row) && txn_item_next(list, out))
        if (txn_names_own_key(&lock->row.step.id, out->key)) return true;
    return false;
}

static enum txn_outcome outcome_of(const struct survey *s, const struct transaction *t)
{
    struct txn_evidence evidence = {.primary = holding_at(s, t, t->first->row.step.primary)};
    for (const struct held_lock *lock = t->first; lock < t->end; lock++) {
        struct txn_item vote;
        if ((lock->row.step.flags & TXN_STEP_TENTATIVE) == 0) evidence.others[txn_holding_of_lock(&lock->row)]++;
        for (struct kv_slice list = lock->row.step.items; vote_next(lock, &list, &vote);)
            evidence.others[holding_at(s, t, vote.key)]++;
    }
    return txn_outcome_of(&evidence);
}

/* Goes to the next transaction that the nodes cannot decide. `t` begins as zero. */
static bool transaction_next(const struct survey *s, struct transaction *t)
{
    size_t count = s->locks.size / sizeof(struct held_lock);
    if (count == 0) return false;
    const struct held_lock *locks = (const void *)s->locks.data, *end = locks + count;
    for (t->first = t->end != nullptr ? t->end : locks; t->first < end; t->first = t->end) {
        for (t->end = t->first; t->end < end && txn_id_eq(&t->end->row.step.id, &t->first->row.step.id);) t->end++;
        t->outcome = outcome_of(s, t);
        if (t->outcome == TXN_OUTCOME_IN_DOUBT || t->outcome == TXN_OUTCOME_UNKNOWN) return true;
    }
    return false;
}

static bool has_waited(const struct survey *s, const struct transaction *t)
{
    const struct txn_id *ids = (const void *)s->waiting.data;
    for (size_t i = 0; i < s->waiting.size / sizeof *ids; i++)
        if (txn_id_eq(&ids[i], &t->first->row.step.id)) return true;
    return false;
}

/* ---- the steps ---- */

/* Sends a step for all `items`, and frees them. A partition takes the leading items that it holds, except that a commit
 * is one step for all. */
static enum kv_err step_send(struct survey *s, const struct transaction *t, enum kv_op op, uint32_t flags,
                             struct kv_buf *items)
{
    struct archive_call c = {.op = op, .arg_count = 2};
    enum kv_err err = items->failed ? archive_no_memory(s->link) : KV_OK;
    struct txn_item item;
    for (struct kv_slice rest = kv_buf_slice(items); err == KV_OK && rest.size > 0;) {
        struct txn_answer answer = {};
        struct kv_slice after = rest;
        for (bool is_first = true; txn_item_next(&after, &item); is_first = false) {
            if (is_first) c.args[0] = item.key;
            if (op != KV_OP_TXCOMMIT && rest.size - after.size >= STEP_ITEMS_BYTES) break;
        }
        struct txn_step step = {.id = t->first->row.step.id, .flags = flags};
        step.items = kv_slice(rest.data, rest.size - after.size);
        kv_buf_clear(&c.own);
        txn_step_put(&c.own, &step);
        c.args[1] = kv_buf_slice(&c.own);
        err = archive_call_run(s->link, &c);
        if (op == KV_OP_TXCOMMIT) break;
        if (err == KV_OK && (!txn_answer_parse(kv_buf_slice(&c.reply), &answer) || answer.count == 0))
            err = archive_bad_reply(s->link);
        while (answer.count-- > 0 && txn_item_next(&rest, &item)) continue;
    }
    archive_call_free(&c);
    kv_buf_free(items);
    return err;
}

static enum kv_err votes_fence(struct survey *s, const struct transaction *t)
{
    struct kv_buf items = {};
    for (const struct held_lock *lock = t->first; lock < t->end; lock++) {
        struct txn_item vote;
        if (txn_lock_is_vote(&lock->row)) txn_item_put(&items, &(struct txn_item){.key = lock->key});
        for (struct kv_slice list = lock->row.step.items; vote_next(lock, &list, &vote);)
            if (holding_at(s, t, vote.key) == TXN_HOLDS_NOTHING) txn_item_put(&items, &vote);
    }
    return step_send(s, t, KV_OP_TXABORT, TXN_STEP_FENCES, &items);
}

/* Sends a step for the transaction's votes, or for its other locks. */
static enum kv_err locks_send(struct survey *s, const struct transaction *t, bool takes_votes, enum kv_op op,
                              uint32_t flags)
{
    struct kv_buf items = {};
    for (const struct held_lock *lock = t->first; lock < t->end; lock++)
        if (txn_lock_is_vote(&lock->row) == takes_votes)
            txn_item_put(&items, &(struct txn_item){.key = lock->key, .grant = lock->row.grant});
    return step_send(s, t, op, flags, &items);
}

/* The log of a surviving primary still orders this commit and any abort. The nodes then resolve the keys. */
static enum kv_err primary_commit(struct survey *s, const struct transaction *t, const struct held_lock *primary)
{
    struct kv_buf items = {};
    struct txn_item item;
    txn_item_put(&items, &(struct txn_item){.key = primary->key, .grant = primary->row.grant});
    for (struct kv_slice list = txn_lock_items(&primary->row); txn_item_next(&list, &item);) {
        const struct held_lock *lock = lock_at(t, item.key);
        if (lock != nullptr) item.grant = lock->row.grant;
        txn_item_put(&items, &item);
    }
    enum kv_err err = step_send(s, t, KV_OP_TXCOMMIT, TXN_STEP_BY_VOTES, &items);
    return err == KV_NOT_FOUND ? KV_OK : err; /* Its coordinator has aborted it, and knew the outcome. */
}

static enum kv_err transaction_end(struct survey *s, const struct transaction *t)
{
    const struct held_lock *primary = lock_at(t, t->first->row.step.primary);
    bool commits = t->outcome == TXN_OUTCOME_IN_DOUBT;
    for (const struct held_lock *lock = t->first; lock < t->end && s->link->guessed != nullptr; lock++)
        if (!txn_lock_is_vote(&lock->row))
            s->link->guessed(s->link->context, &(struct archive_guess){.keyspace = s->keyspace->name,
                                                                       .key = kv_key_user(s->keyspace->kind, lock->key),
                                                                       .transaction = lock->row.step.id.nonce[0],
                                                                       .is_committed = commits});
    if (primary != nullptr) return primary_commit(s, t, primary);
    enum kv_err err = locks_send(s, t, false, commits ? KV_OP_TXRESOLVE : KV_OP_TXABORT, TXN_STEP_BY_VOTES);
    if (err != KV_OK) return err;
    if (!commits) return locks_send(s, t, true, KV_OP_TXABORT, 0);
    return locks_send(s, t, true, KV_OP_TXFORGET, TXN_STEP_VOTE | TXN_STEP_REMEMBERS);
}

/* Reads the locks again, and calls `act` for each transaction that still waits. */
static enum kv_err waiting_each(struct survey *s, enum kv_err (*act)(struct survey *s, const struct transaction *t))
{
    enum kv_err err = survey_read(s);
    for (struct transaction t = {}; err == KV_OK && transaction_next(s, &t);)
        if (has_waited(s, &t)) err = act(s, &t);
    return err;
}

enum kv_err in_doubt_resolve(struct archive_link *l, const struct kv_keyspace *k)
{
    struct survey s = {.link = l, .keyspace = k};
    enum kv_err err = survey_read(&s);
    for (struct transaction t = {}; err == KV_OK && transaction_next(&s, &t);)
        kv_buf_append(&s.waiting, &t.first->row.step.id, sizeof(struct txn_id));
    if (s.waiting.failed) err = archive_no_memory(l);
    if (err == KV_OK && s.waiting.size > 0) {
        err = archive_pause(l, COORDINATOR_MS);
        if (err == KV_OK) err = waiting_each(&s, votes_fence);
        if (err == KV_OK) err = waiting_each(&s, transaction_end);
    }
    kv_buf_free(&s.locks);
    kv_buf_free(&s.lost);
    kv_buf_free(&s.waiting);
    kv_arena_free(&s.arena);
    return err;
}
