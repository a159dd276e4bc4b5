#include "server/commands/txn/txn_participant.h"
#include "client/base/endian.h"
#include "client/base/mutant.h"
#include "client/wire/txn.h"
#include "server/commands/bulk/staging.h"
#include "server/commands/collection/element_key.h"
#include "server/commands/collection/field_deadlines.h"
#include "server/commands/collection/zset_tree.h"
#include "server/commands/dedup.h"
#include "server/commands/events.h"
#include "server/commands/exec_command.h"
#include "server/commands/txn/deletions.h"
#include "server/commands/txn/txn_fetch.h"
#include "server/commands/types/pieces.h"

/* What the steps of two-phase commit do in one partition (txn_step.h). Invariants:
 * (1) A TXCOMMIT succeeds only while the primary lock stands, so the log of that partition orders commit and abort.
 * (2) Any other lock of a key goes with its effects, or once the transaction cannot commit any more.
 * (3) Effects are applied only under the grant they were computed for, and a grant is never given twice. */
enum { AHEAD_BYTES_MAX = 64 << 10 }; /* an answer of that size gets no more elements that nobody has asked for */

static bool has_flag(const struct participant *p, enum txn_step_flag flag)
{
    return (p->step.flags & flag) != 0;
}

/* Parses the step and begins the answer. */
static bool begin(struct participant *p, struct exec *x, const struct kv_slice *a)
{
    *p = (struct participant){.x = x};
    if (x->probing) return false;
    if (!txn_step_parse(a[1], &p->step)) return exec_deny(x, KV_MALFORMED, "transaction step does not parse");
    struct txn_answer answer = {.value_bytes_max = x->value_bytes_max, .clock_ms = exec_now(x)};
    struct txn_item item;
    p->remote = p->step.items;
    for (struct kv_slice rest = p->remote; txn_item_next(&rest, &item) && kv_range_has(x->range, item.key);) {
        p->remote = rest;
        answer.count++;
    }
    if (answer.count == 0) return exec_deny(x, KV_WRONG_SHARD, "transaction step has no key of this partition");
    p->local = kv_slice(p->step.items.data, p->step.items.size - p->remote.size);
    txn_answer_put(x->reply, &answer);
    return true;
}

bool participant_next(struct participant *p, struct txn_item *item)
{
    return p->x->failed == KV_OK && p->x->refused == KV_OK && txn_item_next(&p->local, item);
}

/* ---- lock rows ---- */

bool participant_get_lock(struct participant *p, struct kv_slice key, struct txn_lock *out)
{
    struct exec *x = p->x;
    struct store_row row = {.class = STORE_LOCKS, .key = key};
    if (!exec_get_row(x, &row)) return false;
    if (txn_lock_parse(&row, out)) return true;
    x->failed = KV_CORRUPT;
    return false;
}

static bool lock_get_own(struct participant *p, struct kv_slice key, struct txn_lock *out)
{
    if (!participant_get_lock(p, key, out)) return false;
    struct txn_id id = p->step.id;
    if (id.grant.index == 0) id.grant = out->step.id.grant; /* the sender has not heard the primary's grant */
    return txn_id_eq(&id, &out->step.id);
}

static bool lock_get_granted(struct participant *p, const struct txn_item *item, struct txn_lock *out)
{
    return lock_get_own(p, item->key, out) && kv_version_cmp(out->grant, item->grant) == 0; /* (3) */
}

void txn_lock_put(struct exec *x, struct kv_slice key, const struct txn_lock *lock)
{
    struct kv_buf bytes = {0};
    txn_lock_encode(key, lock, &bytes);
    if (bytes.failed) x->failed = KV_NO_MEMORY;
    struct store_row row = {.class = STORE_LOCKS, .key = key, .value = kv_buf_slice(&bytes)};
    exec_emit(x, &(struct store_op){.kind = STORE_PUT, .row = row});
    kv_buf_free(&bytes);
}

static void lock_delete(struct exec *x, struct kv_slice key)
{
    exec_emit(x, &(struct store_op){.kind = STORE_DELETE, .row = {.class = STORE_LOCKS, .key = key}});
}

/* ---- returning rows ---- */

static bool value_get(struct exec *x, struct store_row *row, struct value *out)
{
    if (!exec_get_row(x, row)) return false;
    if (value_read(row->key, row->value, out) == KV_OK) return true;
    x->failed = KV_CORRUPT;
    return false;
}

static void put_value(struct exec *x, struct kv_buf *rows, struct store_row row, struct value v, bool needs_value)
{
    uint8_t header[VALUE_HEADER_BYTES];
    bool sends_head = value_is_string_head(&v) && entry_has(x, ENTRY_LONG_STRINGS);
    if (!needs_value && v.type == VALUE_STRING && v.long_key.size == 0 && !sends_head) {
        v.payload.size = 0;
        if (value_has_pieces(&v)) v.flags |= VALUE_FLAG_JOINED;
        value_header_write(row.key, &v, header);
        row.value = kv_slice(header, sizeof header);
    } else if (value_is_string_head(&v) && !sends_head) {
        enum kv_err err = pieces_join(x->state, x->rule->kind, row.key, &v, &x->scratch);
        if (!exec_found(x, err == KV_NOT_FOUND ? KV_CORRUPT : err)) return;
        row.value = pieces_joined_row(row.key, &v);
    }
    txn_change_put(rows, &(struct store_op){.kind = STORE_PUT, .row = row});
    if (needs_value && (v.type != VALUE_STRING || sends_head) && x->reply->size - x->reply_start < AHEAD_BYTES_MAX)
        txn_fetch_ahead(x, row.key, &v, rows);
}

/* Copies the idempotency records that an item asks for, as far as they exist and are still retained. */
static void put_records(struct exec *x, const struct txn_item *item, struct kv_buf *rows)
{
    struct kv_buf reply = {0}, memory = {0};
    struct exec copy = exec_nested(x);
    copy.reply = &reply;
    copy.rows = &memory;
    for (size_t at = 0; at + STORE_SUB_BYTES <= item->data.size; at += STORE_SUB_BYTES) {
        struct dedup_id id = {item->key, item->data.data + at};
        struct kv_reply found = {0};
        if (dedup_find(&copy, id, &found)) dedup_record(&copy, id, &found, SIZE_MAX);
    }
    exec_seal(&copy);
    for (uint32_t i = 0; i < copy.op_count; i++) txn_change_put(rows, &copy.ops[i]);
    if (copy.failed != KV_OK) x->failed = copy.failed;
    exec_free(&copy);
    kv_buf_free(&reply);
    kv_buf_free(&memory);
}

static void answer_item(struct exec *x, struct txn_item item, struct kv_buf *rows)
{
    item.data = kv_buf_slice(rows);
    txn_item_put(x->reply, &item);
    if (rows->failed) x->failed = KV_NO_MEMORY;
    if (x->reply->size - x->reply_start > server_limits.txn_read_bytes)
        exec_deny(x, KV_TOO_BIG, "transaction reads too much");
    kv_buf_clear(rows);
}

/* ---- steps ---- */

struct txn_lock participant_new_lock(const struct participant *p, uint32_t flags)
{
    struct txn_step holder = {.id = p->step.id, .node = p->step.node, .ttl_ms = p->step.ttl_ms};
    holder.primary = p->step.primary;
    holder.flags = flags | (p->step.flags & (TXN_STEP_MAY_BE_LARGE | TXN_STEP_FLUSHES));
    return (struct txn_lock){.grant = p->x->version, .since_ms = p->x->clock_ms, .step = holder};
}

void participant_lock(struct participant *p, const struct txn_item *item, struct kv_buf *rows)
{
    struct exec *x = p->x;
    struct txn_lock lock;
    bool is_locked = participant_get_lock(p, item->key, &lock);
    bool is_foreign = is_locked && (!txn_id_eq(&lock.step.id, &p->step.id) || txn_lock_is_committed(&lock));
    if ((p->step.flags & TXN_STEP_TRY) != 0 && (is_locked ? is_foreign : item->grant.index != 0)) {
        answer_item(x, (struct txn_item){0}, rows);
        return;
    }
    if (!is_locked) {
        lock = participant_new_lock(p, 0);
        txn_lock_put(x, item->key, &lock);
    } else if (is_foreign) {
        exec_deny(x, KV_BUSY, "key is locked by another transaction");
        return;
    }
    struct store_row row = {.class = STORE_DATA, .key = item->key};
    struct value v;
    if (value_get(x, &row, &v)) put_value(x, rows, row, v, item->needs_value);
    if (item->data.size > 0) put_records(x, item, rows);
    bool is_cut = element_range_cuts(x->rule->kind, x->range, item->key);
    answer_item(x, (struct txn_item){.grant = lock.grant, .is_cut = is_cut}, rows);
}

void exec_txlock(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct participant p;
    struct txn_lock lock;
    if (!begin(&p, x, a)) return;
    if (has_flag(&p, TXN_STEP_VOTE)) {
        vote_cast(&p);
        return;
    }
    if (p.step.id.grant.index == 0) p.step.id.grant = lock_get_own(&p, p.step.primary, &lock) ? lock.grant : x->version;
    struct kv_buf rows = {0};
    for (struct txn_item item; participant_next(&p, &item);) participant_lock(&p, &item, &rows);
    if (has_flag(&p, TXN_STEP_HAS_RIVAL) && x->refused == KV_OK) txn_item_put(x->reply, &(struct txn_item){0});
    kv_buf_free(&rows);
}

void exec_txprepare(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct participant p;
    struct txn_lock lock;
    if (!begin(&p, x, a)) return;
    for (struct txn_item item; participant_next(&p, &item);) {
        if (!lock_get_granted(&p, &item, &lock) || txn_lock_is_committed(&lock)) {
            exec_deny(x, KV_NOT_FOUND, "transaction has ended");
        } else if (item.data.size > 0) {
            lock.step.flags &= ~(uint32_t)TXN_STEP_TENTATIVE;
            lock.step.items = item.data;
            txn_lock_put(x, item.key, &lock);
        }
    }
}

/* No split divides a partition that a flush has locked, but a RECLAIM may have taken its end away. */
static void apply_changes(struct exec *x, const struct txn_lock *lock, struct kv_slice effects)
{
    bool flushes = (lock->step.flags & TXN_STEP_FLUSHES) != 0;
    for (struct store_op op; txn_change_next(&effects, &op); x->work++) {
        if (flushes && op.kind == STORE_DELETE_RANGE && !kv_range_has(x->range, op.range.to)) op.range.to = x->range.to;
        exec_emit(x, &op);
    }
    events_take_trailer(x, effects);
}

static void apply_effects(struct participant *p, const struct txn_lock *lock, const struct txn_item *item)
{
    if (!MUTANT(txn_drops_prepared)) apply_changes(p->x, lock, txn_lock_effects(lock, p->step.flags));
    apply_changes(p->x, lock, item->data);
}

/* Applies the effects of the local keys and unlocks them. Votes stay, since recovery takes a missing vote for a no. */
static void resolve_local(struct participant *p)
{
    struct txn_lock lock;
    for (struct txn_item item; participant_next(p, &item);) {
        if (!kv_range_has(p->x->range, item.key)) continue;
        if (!lock_get_granted(p, &item, &lock) || txn_lock_is_vote(&lock)) continue;
        apply_effects(p, &lock, &item);
        lock_delete(p->x, item.key);
    }
}

static struct dedup_id outcome_id(const struct participant *p, struct kv_slice key, uint8_t sub[STORE_SUB_BYTES])
{
    memset(sub, 0, STORE_SUB_BYTES); /* No client uses sequence 0. */
    le64_put(sub, p->step.id.nonce[0]);
    le64_put(sub + 8, p->step.id.nonce[1]);
    return (struct dedup_id){key, sub};
}

/* The record is dated ahead, so that it outlasts all repeats of a step whatever the keyspace's retention. */
void participant_remember(struct participant *p, struct kv_slice key, struct kv_reply outcome)
{
    uint8_t sub[STORE_SUB_BYTES];
    p->x->clock_ms += KV_DEDUP_MS;
    dedup_record(p->x, outcome_id(p, key, sub), &outcome, 0);
    p->x->clock_ms -= KV_DEDUP_MS;
}

bool participant_recall(struct participant *p, struct kv_slice key, struct kv_reply *outcome)
{
    uint8_t sub[STORE_SUB_BYTES];
    return dedup_find(p->x, outcome_id(p, key, sub), outcome);
}

/* Recovery may finish a transaction and delete its record before a repeated TXCOMMIT arrives. The remembered outcome
 * tells that from an abort. */
void exec_txcommit(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct participant p;
    struct txn_item primary;
    struct txn_lock lock;
    struct kv_reply outcome = {0};
    if (!begin(&p, x, a) || !participant_next(&p, &primary)) return;
    bool is_held = lock_get_own(&p, primary.key, &lock);
    bool is_aborted = is_held ? has_flag(&p, TXN_STEP_BY_VOTES) && (lock.step.flags & TXN_STEP_YES) == 0
                              : !participant_recall(&p, primary.key, &outcome) || outcome.err != KV_OK;
    if (is_aborted) exec_deny(x, KV_NOT_FOUND, "transaction was aborted");
    if (is_aborted || !is_held) return;

    /* With votes the record lists the local items too, since some of those may be votes that outlast this entry. */
    bool has_votes = txn_lock_is_vote(&lock);
    bool keeps_record = has_votes || p.remote.size > 0;
    if (!txn_lock_is_committed(&lock)) {
        apply_effects(&p, &lock, &primary);
        if (has_votes) outcome.version = lock.grant;
        participant_remember(&p, primary.key, outcome);
        lock.step.flags &= ~(uint32_t)TXN_STEP_FLUSHES;
        lock.step.flags |= TXN_STEP_COMMITTED | (p.step.flags & TXN_STEP_BY_VOTES);
        lock.step.items = has_votes ? kv_slice(p.local.data, p.local.size + p.remote.size) : p.remote;
        if (keeps_record) txn_lock_put(x, primary.key, &lock);
    }
    if (!keeps_record) lock_delete(x, primary.key); /* nobody will ask for the record */
    if (has_votes) { /* A repeat by recovery may name the locks of a late prepare, so only the record counts. */
        p.local = lock.step.items;
        p.step.flags = lock.step.flags;
    }
    resolve_local(&p); /* also in a repeat: a merge may have brought more of its keys here */
}

void exec_txresolve(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct participant p;
    if (begin(&p, x, a)) resolve_local(&p);
}

/* The votes may be those of several transactions. Their keys and grants identify them. */
static void forget_votes(struct participant *p)
{
    struct txn_lock lock;
    for (struct txn_item item; participant_next(p, &item);) {
        if (!participant_get_lock(p, item.key, &lock) || !txn_lock_is_vote(&lock)) continue;
        if (kv_version_cmp(lock.grant, item.grant) != 0) continue;
        if (has_flag(p, TXN_STEP_REMEMBERS) && !MUTANT(txn_vote_forgotten_early))
            participant_remember(p, item.key, (struct kv_reply){.version = lock.grant});
        lock_delete(p->x, item.key);
    }
}

void exec_txforget(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct participant p;
    struct txn_lock lock;
    if (!begin(&p, x, a)) return;
    if (has_flag(&p, TXN_STEP_VOTE)) forget_votes(&p);
    else if (lock_get_own(&p, a[0], &lock) && txn_lock_is_committed(&lock)) lock_delete(x, a[0]);
}

void exec_txabort(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct participant p;
    struct txn_lock lock;
    if (!begin(&p, x, a)) return;
    if (has_flag(&p, TXN_STEP_FENCES)) {
        vote_fence(&p);
        return;
    }
    for (struct txn_item item; participant_next(&p, &item);) {
        if (txn_has_votes(&p.step.id) && txn_names_own_key(&p.step.id, item.key)) vote_remember_abort(&p, item.key);
        if (!lock_get_own(&p, item.key, &lock)) continue;
        if (txn_lock_is_committed(&lock)) continue; /* (1) */
        if ((lock.step.flags & TXN_STEP_STAGED) != 0) staging_abort(x, item.key);
        lock_delete(x, item.key);
    }
}

void exec_txstatus(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct participant p;
    struct txn_lock lock;
    if (!begin(&p, x, a)) return;
    if (!lock_get_own(&p, a[0], &lock) || (MUTANT(txn_abort_races_commit) && !txn_lock_is_committed(&lock)))
        exec_deny(x, KV_NOT_FOUND, "transaction has ended");
}

/* A step of a rank tree changes elements under the same version. Its count takes bits that no log index reaches.
 * Fields become due under the same version too, which changes the deadline that is next. */
static struct kv_version token_of(struct exec *x, struct kv_slice key, const struct value *v, bool is_live)
{
    uint64_t steps = v->type == VALUE_ZSET ? zset_tree_steps(v) : 0;
    uint64_t next_ms = is_live && value_has_field_deadlines(v) ? fields_next_deadline(x, key, v) : 0;
    if (next_ms != 0 && next_ms <= x->wall_ms) x->needs_clock = true; /* R14 */
    uint64_t scrambled = next_ms * UINT64_C(0x9E3779B97F4A7C15);
    return (struct kv_version){v->version_epoch, (2 * v->version_index + is_live) ^ steps << 48 ^ scrambled};
}

void exec_txread(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct participant p;
    if (!begin(&p, x, a)) return;
    struct kv_buf rows = {0};
    bool tries = (p.step.flags & TXN_STEP_TRY) != 0 && (x->deletions == NULL || x->deletions->has_locks);
    for (struct txn_item item; participant_next(&p, &item);) {
        struct store_row row = {.class = STORE_DATA, .key = item.key};
        struct txn_lock lock;
        struct value v;
        if (tries && participant_get_lock(&p, item.key, &lock) && !txn_lock_is_committed(&lock) &&
            !MUTANT(txn_try_reads_locked)) {
            answer_item(x, (struct txn_item){0}, &rows);
            continue;
        }
        if (!value_get(x, &row, &v)) {
            uint64_t earlier = (p.step.flags & TXN_STEP_NO_ROWS) != 0 && item.grant.epoch == 0 ? item.grant.index : 0;
            answer_item(x, (struct txn_item){.grant = {0, deletions_token(x->deletions, item.key, earlier)}}, &rows);
            continue;
        }
        bool is_live = v.expire_ms == 0 || v.expire_ms > x->clock_ms;
        if (v.expire_ms > x->clock_ms && v.expire_ms <= x->wall_ms) x->needs_clock = true; /* R14 */
        if (is_live && (p.step.flags & TXN_STEP_NO_ROWS) == 0) put_value(x, &rows, row, v, item.needs_value);
        answer_item(x, (struct txn_item){.grant = token_of(x, item.key, &v, is_live)}, &rows);
    }
    kv_buf_free(&rows);
}

/* Whether the key's elements still go with the head that the coordinator has. Every change rewrites the head. */
static bool check_unchanged(struct participant *p, const struct txn_item *item)
{
    struct txn_lock lock;
    struct store_row row = {.class = STORE_DATA, .key = item->key};
    struct value v;
    if ((p->step.flags & TXN_STEP_REHEARSAL) != 0) return true;
    if (p->step.id.grant.index != 0)
        return lock_get_own(p, item->key, &lock) || exec_deny(p->x, KV_NOT_FOUND, "transaction was aborted");
    if (MUTANT(fetch_unversioned)) return true;
    return (value_get(p->x, &row, &v) && kv_version_cmp(token_of(p->x, item->key, &v, true), item->grant) == 0) ||
           exec_deny(p->x, KV_CONFLICT, "key has changed since it was read");
}

void exec_txfetch(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct participant p;
    if (!begin(&p, x, a)) return;
    struct kv_buf rows = {0};
    for (struct txn_item item; participant_next(&p, &item) && check_unchanged(&p, &item);) {
        size_t used = x->reply->size - x->reply_start, bytes_max = server_limits.fetch_answer_bytes;
        txn_fetch_wanted(x, &item, used < bytes_max ? bytes_max - used : 0, &rows);
        answer_item(x, (struct txn_item){.grant = item.grant}, &rows);
    }
    kv_buf_free(&rows);
}
