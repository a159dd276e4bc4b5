#include "tools/recovery/archive/replay.h"

#include "client/base/endian.h"
#include "client/base/mutant.h"
#include "client/base/text.h"
#include "server/backup/archive/report.h"
#include "server/commands/catalog/exec_directory.h"
#include "server/commands/catalog/restore_record.h"
#include "server/commands/collection/element_key.h"
#include "server/commands/txn/txn_outcome.h"
#include "tools/recovery/archive/cursors.h"

/* Effects are idempotent. So the pages of a base, and then every record since its scan began, give the exact rows of
 * any moment after its last page, and repeating records from an earlier position gives them again. */
enum { LOOK_AHEAD_CHUNKS = 256, LOOK_AHEAD_BYTES = 16 << 20 /* keeps the steps of a standby small */ };

struct replay_drop {
    uint64_t keyspace, last_ms;
};

static enum kv_err malformed(struct replay *r)
{
    return archive_fail(r->link, KV_CORRUPT, "a record of the archive does not parse");
}

static void forget(struct replay *r)
{
    archive_rows_free(&r->catalog);
    archive_rows_free(&r->locks);
    archive_rows_free(&r->held);
    kv_buf_free(&r->plan.later);
    kv_buf_free(&r->load.later);
    kv_buf_free(&r->dropped);
    kv_buf_free(&r->followed);
    kv_buf_free(&r->omitted);
}

void replay_begin(struct replay *r, const struct archive_base *base)
{
    forget(r);
    r->base = r->root = *base;
    r->plan = r->load = (struct replay_pass){.next = base->first};
    r->moment_ms = r->last = r->complete_ms = r->looked = r->sends_from = 0;
    r->keyspace_next = r->lags.count = 0;
}

enum kv_err replay_resume(struct replay *r, struct archive_base base, uint64_t position, uint64_t moment_ms)
{
    struct archive_base root = base;
    for (uint64_t before = position; before > base.first;) {
        enum kv_err err = archive_chunk_read(r->link, before - 1, &r->chunk);
        if (err != KV_OK) return err == KV_NOT_FOUND ? KV_CORRUPT : err;
        const struct archive_base *point = &r->chunk.state.restart;
        before = point->first;
        if (point->first > base.first && point->generation == base.generation && point->from_ms <= moment_ms)
            base = *point;
    }
    replay_begin(r, &base);
    r->root = root;
    r->sends_from = r->resumed_at = position;
    return KV_OK;
}

void replay_close(struct replay *r)
{
    forget(r);
    loader_close(&r->loader);
    archive_chunk_forget(&r->chunk);
}

uint64_t replay_moment_of(const struct replay *r, uint32_t keyspace)
{
    return archive_lags_moment_of(&r->lags, keyspace, r->moment_ms);
}

/* ---- passes ---- */

typedef enum kv_err take_fn(struct replay *r, uint32_t keyspace, const struct archive_record *record,
                            uint64_t sequence);

/* A keyspace's first records may be dated before its creation, by the skew of two clocks. They wait for it. */
static enum kv_err frame_run(struct replay *r, struct replay_pass *p, struct archive_frame f, uint64_t sequence,
                             take_fn *take)
{
    bool is_known = p == &r->plan || f.keyspace < r->keyspace_next;
    uint64_t moment_ms = p == &r->plan || MUTANT(archive_lag_ignored) ? r->moment_ms : replay_moment_of(r, f.keyspace);
    struct kv_slice rest = f.records;
    enum kv_err err = KV_OK;
    for (struct archive_record record; is_known && err == KV_OK && rest.size > 0; f.records = rest) {
        if (!archive_record_next(&rest, &record)) return malformed(r);
        if (record.time_ms > moment_ms) break;
        err = take(r, f.keyspace, &record, sequence);
    }
    if (err != KV_OK || f.records.size == 0 || !r->goes_on) return err;
    if (p->later.size == 0) p->later_first = sequence;
    kv_buf_append(&p->later, &sequence, sizeof sequence);
    archive_frame_put(&p->later, &f);
    return p->later.failed ? archive_no_memory(r->link) : KV_OK;
}

static enum kv_err later_run(struct replay *r, struct replay_pass *p, take_fn *take)
{
    struct kv_buf later = p->later;
    struct archive_frame f;
    enum kv_err err = KV_OK;
    p->later = (struct kv_buf){0};
    for (struct kv_slice rest = kv_buf_slice(&later); err == KV_OK && rest.size > 0;) {
        uint64_t sequence;
        memcpy(&sequence, rest.data, sizeof sequence);
        rest = kv_slice(rest.data + sizeof sequence, rest.size - sizeof sequence);
        err = archive_frame_next(&rest, &f) ? frame_run(r, p, f, sequence, take) : malformed(r);
    }
    kv_buf_free(&later);
    return err;
}

static enum kv_err drop_note(struct replay *r, struct archive_frame f)
{
    struct archive_record record;
    if (!archive_record_next(&f.records, &record)) return malformed(r);
    kv_buf_append(&r->dropped, &(struct replay_drop){f.keyspace, record.time_ms}, sizeof(struct replay_drop));
    return r->dropped.failed ? archive_no_memory(r->link) : KV_OK;
}

static enum kv_err chunk_run(struct replay *r, struct replay_pass *p, take_fn *take)
{
    uint64_t sequence = p->next++;
    r->chunk.reading.until = p == &r->load ? r->last : r->horizon >= sequence ? r->horizon : 0;
    enum kv_err err = r->before_chunk != nullptr ? r->before_chunk(r) : KV_OK;
    if (err == KV_OK) err = archive_chunk_read(r->link, sequence, &r->chunk);
    if (err != KV_OK) return err == KV_NOT_FOUND ? KV_CORRUPT : err;
    if (r->chunk.state.generation != r->base.generation)
        return archive_fail(r->link, KV_CORRUPT, "the archive has a gap that its newest chunk does not name");
    struct kv_slice frames = r->chunk.frames;
    for (struct archive_frame f; err == KV_OK && archive_frame_next(&frames, &f);) {
        if (f.kind == ARCHIVE_FRAME_DROPPED) err = p == &r->plan ? drop_note(r, f) : KV_OK;
        else if (f.kind == ARCHIVE_FRAME_RECORDS || sequence <= r->base.last) err = frame_run(r, p, f, sequence, take);
    }
    return err == KV_OK && frames.size > 0 ? malformed(r) : err;
}

/* ---- the plan ---- */

static bool held_put(struct replay *r, struct kv_slice from, struct kv_slice to)
{
    return kv_slice_cmp(from, to) >= 0 ||
           archive_rows_apply(&r->held, &(struct store_op){.kind = STORE_PUT, .row = {.key = from, .value = to}});
}

static const struct archive_row *held_overlap(const struct replay *r, struct kv_range range)
{
    uint32_t cursor = 0;
    const struct archive_row *row = NULL;
    while ((row = archive_rows_next(&r->held, &cursor, row)) != NULL)
        if (kv_slice_cmp(row->key, range.to) < 0 && kv_slice_cmp(range.from, row->value) < 0) break;
    return row;
}

static enum kv_err hold_take(struct replay *r, struct kv_slice bytes)
{
    struct archive_hold hold;
    struct element_key from, to;
    if (!archive_hold_decode(bytes, &hold)) return malformed(r);
    for (const struct archive_row *row; (row = held_overlap(r, hold.range)) != NULL;) {
        element_key_set(&from, row->key);
        element_key_set(&to, row->value);
        if (!archive_rows_apply(&r->held,
                                &(struct store_op){.kind = STORE_DELETE, .row.key = element_key_slice(&from)}) ||
            !held_put(r, element_key_slice(&from), hold.range.from) ||
            !held_put(r, hold.range.to, element_key_slice(&to)))
            return archive_no_memory(r->link);
    }
    return !hold.is_held || held_put(r, hold.range.from, hold.range.to) ? KV_OK : archive_no_memory(r->link);
}

static bool has_id(const struct kv_buf *ids, uint32_t keyspace)
{
    for (size_t at = 0; at < ids->size; at += sizeof keyspace)
        if (memcmp(ids->data + at, &keyspace, sizeof keyspace) == 0) return true;
    return false;
}

bool replay_omits(const struct replay *r, uint32_t keyspace)
{
    return has_id(&r->omitted, keyspace);
}

bool replay_has_hold(const struct replay *r, uint32_t keyspace)
{
    struct kv_key start, end;
    kv_key_start(KV_KEY_RANGE, keyspace, &start);
    kv_key_end(KV_KEY_RANGE, keyspace, &end);
    return held_overlap(r, (struct kv_range){kv_key_slice(&start), kv_key_slice(&end)}) != NULL;
}

static enum kv_err catalog_take(struct replay *r, uint32_t keyspace, const struct archive_record *record,
                                uint64_t sequence)
{
    (void)sequence;
    struct kv_slice changes = record->changes;
    if (record->is_hold) return hold_take(r, changes);
    for (struct store_op op; keyspace != KV_KEYSPACE_SYSTEM && r->survey != NULL && txn_change_next(&changes, &op);)
        r->survey(r, keyspace, &op);
    if (keyspace != KV_KEYSPACE_SYSTEM) return KV_OK;
    for (struct store_op op; txn_change_next(&changes, &op);)
        if (op.row.class == STORE_DATA && !archive_report_is_changed_by(&op) && !archive_rows_apply(&r->catalog, &op))
            return archive_no_memory(r->link);
    return changes.size == 0 ? KV_OK : malformed(r);
}

bool replay_catalog_get(const struct replay *r, struct kv_slice key, struct kv_slice *value)
{
    struct kv_key encoded;
    struct value v;
    if (kv_key_encode(&kv_key_rule_system, key, &encoded) != KV_OK) return false;
    const struct archive_row *row = archive_rows_find(&r->catalog, kv_key_slice(&encoded));
    if (row == NULL || value_read(row->key, row->value, &v) != KV_OK) return false;
    *value = v.payload;
    return true;
}

static enum kv_err followed_note(struct replay *r)
{
    struct archive_cursors cursors = {0};
    bool parses = archive_cursors_decode(r->chunk.cursors, &cursors);
    kv_buf_clear(&r->followed);
    if (cursors.count > 0) kv_buf_clear(&r->omitted);
    for (const struct archive_keyspace *k = cursors.keyspaces; k < cursors.keyspaces + cursors.count; k++)
        kv_buf_append(archive_keyspace_is_omitted(k) ? &r->omitted : &r->followed, &k->id, sizeof k->id);
    archive_cursors_free(&cursors);
    return !parses ? malformed(r) : r->followed.failed || r->omitted.failed ? archive_no_memory(r->link) : KV_OK;
}

static bool drop_find(const struct replay *r, uint32_t keyspace, struct replay_drop *out)
{
    for (size_t at = 0; at < r->dropped.size; at += sizeof *out) {
        memcpy(out, r->dropped.data + at, sizeof *out);
        if (out->keyspace == keyspace) return true;
    }
    return false;
}

static bool has_moment(const struct replay *r)
{
    return r->last >= r->base.last && r->complete_ms >= r->moment_ms;
}

/* Takes the lags of the chunk that has just been read. A keyspace that lagged at the moment, and was then dropped,
 * keeps its own moment. */
static void lags_note(struct replay *r, bool had_moment)
{
    struct archive_lags lags = r->chunk.state.lags;
    struct replay_drop drop;
    for (const struct archive_lag *old = r->lags.at; had_moment && old < r->lags.at + r->lags.count; old++)
        if (old->complete_ms >= r->base.from_ms && drop_find(r, old->keyspace, &drop) &&
            archive_lag_find(&lags, old->keyspace) == NULL && lags.count < sizeof lags.at / sizeof lags.at[0])
            lags.at[lags.count++] = *old;
    r->lags = lags;
}

/* A chunk without cursors ends its generation. */
static bool is_planned(const struct replay *r)
{
    uint64_t common_ms = archive_lags_moment_of_all(&r->lags, r->moment_ms);
    if (!has_moment(r) || common_ms < r->base.from_ms) return false;
    return common_ms == r->moment_ms || r->last >= r->horizon || r->followed.size == 0;
}

static enum kv_err plan_step(struct replay *r)
{
    uint64_t moment_ms = r->moment_ms, common_ms = archive_lags_moment_of_all(&r->lags, moment_ms);
    bool had_moment = has_moment(r);
    enum kv_err err;
    if (had_moment && common_ms < r->base.from_ms && r->base.first != r->root.first) {
        /* The locks of this restart point are later than the moment of a lagging keyspace. */
        err = replay_resume(r, r->root, r->resumed_at, common_ms);
        r->moment_ms = moment_ms;
        return err;
    }
    err = chunk_run(r, &r->plan, catalog_take);
    if (err != KV_OK) return err;
    r->last = r->plan.next - 1;
    r->last_hash = le64_get(r->chunk.hash);
    r->complete_ms = r->chunk.state.complete_ms;
    lags_note(r, had_moment);
    return has_moment(r) ? followed_note(r) : KV_OK;
}

enum kv_err replay_plan(struct replay *r, uint64_t moment_ms)
{
    assert(moment_ms >= r->moment_ms && moment_ms >= r->base.from_ms);
    r->moment_ms = moment_ms;
    enum kv_err err = later_run(r, &r->plan, catalog_take);
    while (err == KV_OK && !is_planned(r)) err = plan_step(r);
    struct kv_slice digits;
    uint64_t next = EXEC_KEYSPACE_FIRST;
    if (err == KV_OK && replay_catalog_get(r, kv_str(EXEC_ROW_KEYSPACE), &digits) && !kv_parse_u64(digits, &next))
        err = malformed(r);
    r->keyspace_next = (uint32_t)next;
    return err;
}

enum kv_err replay_look_ahead(struct replay *r, uint64_t *moment_ms, bool *has_ended)
{
    *moment_ms = r->complete_ms > r->moment_ms ? r->complete_ms : r->moment_ms;
    *has_ended = false;
    archive_clock_raise(&r->looked, r->plan.next);
    r->chunk.reading.until = 0;
    for (uint64_t n = r->looked, bytes = 0; n < r->looked + LOOK_AHEAD_CHUNKS && bytes < LOOK_AHEAD_BYTES; n++) {
        enum kv_err err = archive_chunk_read(r->link, n, &r->chunk);
        if (err != KV_OK) return err == KV_NOT_FOUND ? KV_OK : err;
        *has_ended = r->chunk.state.generation != r->base.generation;
        if (*has_ended) break;
        archive_clock_raise(moment_ms, r->chunk.state.complete_ms);
        if (*moment_ms == r->moment_ms) r->looked = n + 1;
        else bytes += r->chunk.frames.size;
    }
    return KV_OK;
}

static enum kv_err keyspace_decode(struct replay *r, struct kv_slice name, struct kv_arena *arena,
                                   struct kv_keyspace *out)
{
    uint8_t key[EXEC_ROW_NAME_BYTES_MAX];
    struct kv_slice row;
    struct kv_keyspace k = exec_keyspace_default;
    if (name.size > KV_NAME_BYTES_MAX) return malformed(r);
    bool has_row = replay_catalog_get(r, exec_keyspace_row(name, key), &row);
    if (has_row ? kv_keyspace_decode(row, arena, &k) != KV_OK : !kv_slice_eq(name, k.name)) return malformed(r);
    return kv_keyspace_copy(&k, arena, out) ? KV_OK : archive_no_memory(r->link);
}

static enum kv_err keyspaces_decode(struct replay *r, struct kv_slice hidden, struct kv_arena *arena,
                                    struct kv_keyspace **list, uint32_t *count)
{
    struct kv_slice names = {0}, name;
    (void)replay_catalog_get(r, kv_str(EXEC_ROW_NAMES), &names);
    *count = 1;
    for (struct kv_slice rest = names, more = hidden; exec_names_next(&rest, &name) || exec_names_next(&more, &name);)
        ++*count;
    *list = kv_arena_alloc(arena, *count * sizeof **list);
    if (*list == NULL) return archive_no_memory(r->link);
    enum kv_err err = keyspace_decode(r, exec_keyspace_default.name, arena, *list);
    for (*count = 1; err == KV_OK && (exec_names_next(&names, &name) || exec_names_next(&hidden, &name));) {
        if (kv_slice_eq(name, exec_keyspace_default.name)) continue;
        err = keyspace_decode(r, name, arena, *list + *count);
        *count += err == KV_OK && !keyspace_is_left_out(*list + *count);
    }
    return err;
}

enum kv_err replay_keyspaces(struct replay *r, struct kv_arena *arena, struct kv_keyspace **list, uint32_t *count)
{
    return keyspaces_decode(r, kv_str(""), arena, list, count);
}

enum kv_err replay_keyspaces_all(struct replay *r, struct kv_arena *arena, struct kv_keyspace **list, uint32_t *count)
{
    struct kv_slice hidden = {};
    (void)replay_catalog_get(r, kv_str(EXEC_ROW_HIDDEN), &hidden);
    return keyspaces_decode(r, hidden, arena, list, count);
}

bool replay_lacks(const struct replay *r, uint32_t keyspace, uint64_t *last_ms)
{
    struct replay_drop drop;
    bool is_dropped = drop_find(r, keyspace, &drop);
    *last_ms = is_dropped ? drop.last_ms : 0;
    if (is_dropped) return drop.last_ms < replay_moment_of(r, keyspace);
    if (has_id(&r->followed, keyspace)) return false;
    return r->followed.size > 0; /* else that chunk ended the generation, and has no cursors */
}

/* ---- the load ---- */

static enum kv_err rows_take(struct replay *r, uint32_t keyspace, const struct archive_record *record,
                             uint64_t sequence)
{
    struct loader_target *t = loader_target(&r->loader, keyspace);
    struct kv_slice changes = record->changes;
    enum kv_err err = KV_OK;
    if (t == NULL || replay_omits(r, keyspace)) return KV_OK;
    t->is_hidden |= record->is_hold;
    if (record->is_hold) return KV_OK;
    for (struct store_op op; err == KV_OK && txn_change_next(&changes, &op);) {
        if (op.row.class == STORE_DEDUP && MUTANT(archive_forgets_steps)) continue;
        if (op.row.class == STORE_LOCKS) err = archive_rows_apply(&r->locks, &op) ? KV_OK : archive_no_memory(r->link);
        else if (sequence >= r->sends_from) err = loader_put(&r->loader, t, &op);
    }
    if (err != KV_OK) return err;
    return changes.size == 0 ? loader_relieve(&r->loader) : malformed(r);
}

enum kv_err replay_load(struct replay *r)
{
    enum kv_err err = later_run(r, &r->load, rows_take);
    while (err == KV_OK && r->load.next <= r->last) err = chunk_run(r, &r->load, rows_take);
    if (err == KV_OK) err = loader_flush(&r->loader);
    bool has_changed = false;
    for (struct loader_target *t = r->loader.targets; t < r->loader.targets + r->loader.target_count; t++) {
        has_changed |= t->is_hidden != replay_is_held(r, t->source);
        t->is_hidden = replay_is_held(r, t->source);
    }
    return err == KV_OK && has_changed && !r->loader.is_loading ? loader_announce(&r->loader, HOLD_READABLE) : err;
}

uint64_t replay_position(const struct replay *r)
{
    return r->load.later.size > 0 ? r->load.later_first : r->load.next;
}

/* ---- open transactions ---- */

static bool lock_parse(const struct archive_row *row, struct txn_lock *out)
{
    return txn_lock_parse(&(struct store_row){.class = STORE_LOCKS, .key = row->key, .value = row->value}, out);
}

static enum kv_err effects_put(struct replay *r, struct loader_target *t, struct kv_slice effects)
{
    enum kv_err err = KV_OK;
    for (struct store_op op; err == KV_OK && txn_change_next(&effects, &op);) err = loader_put(&r->loader, t, &op);
    return err;
}

struct replay_cut {
    struct txn_cut cut;
    const struct archive_rows *locks;
};

static bool lock_find(struct txn_cut *cut, struct kv_slice key, struct txn_lock *out)
{
    const struct archive_row *row = archive_rows_find(container_of(cut, struct replay_cut, cut)->locks, key);
    return row != NULL && lock_parse(row, out);
}

/* As TXRESOLVE does. A key whose lock is gone has had its effects. */
static enum kv_err commit_finish(struct replay *r, struct loader_target *t, const struct txn_lock *primary)
{
    struct replay_cut moment = {{.find = lock_find}, &r->locks};
    struct kv_slice items = txn_cut_committed(&moment.cut, primary), effects;
    enum kv_err err = KV_OK;
    for (struct txn_item item; err == KV_OK && txn_item_next(&items, &item);) {
        if (!txn_cut_effects(&moment.cut, primary, &item, &effects)) continue;
        err = effects_put(r, t, effects);
        if (err == KV_OK) err = effects_put(r, t, item.data);
        if (err == KV_OK) err = loader_relieve(&r->loader);
    }
    return err;
}

/* Staged rows are dropped last, by the heads as they are then, so that those of a committed command stay. */
static enum kv_err locks_settle(struct replay *r, bool drops_staged)
{
    uint32_t cursor = 0;
    enum kv_err err = KV_OK;
    for (const struct archive_row *row = NULL; err == KV_OK && (row = archive_rows_next(&r->locks, &cursor, row));) {
        struct txn_lock lock;
        if (row->key.size < sizeof(uint32_t) || !lock_parse(row, &lock)) return malformed(r);
        struct loader_target *t = loader_target(&r->loader, kv_key_keyspace(row->key));
        struct store_op abort = {.kind = STORE_DELETE, .row = {.class = STORE_LOCKS, .key = row->key}};
        if (t == NULL) continue;
        if (drops_staged && (lock.step.flags & TXN_STEP_STAGED) != 0) err = loader_put(&r->loader, t, &abort);
        else if (!drops_staged && !MUTANT(archive_commit_unsettled)) err = commit_finish(r, t, &lock);
    }
    return err == KV_OK ? loader_flush(&r->loader) : err;
}

enum kv_err replay_finish_commits(struct replay *r)
{
    return locks_settle(r, false);
}

enum kv_err replay_abort_staged(struct replay *r)
{
    return locks_settle(r, true);
}

enum kv_err replay_settle(struct replay *r)
{
    enum kv_err err = locks_settle(r, false);
    return err == KV_OK ? locks_settle(r, true) : err;
}
