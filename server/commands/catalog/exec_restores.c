#include <assert.h>

#include "client/base/endian.h"
#include "client/wire/database.h"
#include "server/commands/catalog/exec_directory_impl.h"
#include "server/commands/catalog/restore_record.h"

/* KSRESTORE and KSRESTORES, as restore_record.h describes them.
 *
 * (1) At most one restore swaps at a time.
 * (2) The entry that ends RESTORE_RETIRING decides the restore, and exchanges the names of its targets and sources.
 *     Until then the restore can be cancelled, and no client has seen a restored key.
 *
 * Below ENTRY_SWAPPED_NAMES, the entry that ends RESTORE_MOVING decides, and exchanges only AP names. */

struct change {
    struct exec *x;
    struct kv_arena arena;
    struct exec_entry row;
    struct restore_list list;
    struct restore_record asked;
};

static bool list_load(struct exec *x, struct kv_arena *arena, struct exec_entry *row, struct restore_list *out)
{
    if (!exec_load(x, kv_str(EXEC_ROW_RESTORES), row)) return false;
    if (x->place == nullptr) return exec_deny(x, KV_BAD_ARGUMENT, "restores are partition %d's", KV_PARTITION_SYSTEM);
    enum kv_err err = restore_list_decode(row->live ? row->value.payload : kv_str(""), arena, out);
    if (err != KV_OK) x->failed = err == KV_NO_MEMORY ? err : KV_CORRUPT;
    return err == KV_OK;
}

bool restores_allow_hidden(struct exec *x, struct kv_slice name, struct kv_arena *arena)
{
    struct exec_entry row;
    struct restore_list list = {0};
    if (!list_load(x, arena, &row, &list)) return false;
    if (hidden_name_restore(name) == RESTORE_OF_STANDBY && entry_has(x, ENTRY_SWAPPED_NAMES)) return true;
    const struct restore_record *r = restore_list_find(&list, hidden_name_restore(name));
    return (r != nullptr && r->phase == RESTORE_LOADING) ||
           exec_deny(x, KV_CONDITION, "the name '%.*s' is reserved for a restore, which does not run", SHOWN(name));
}

bool restores_allow_drop(struct exec *x, const struct kv_keyspace *hidden, struct kv_arena *arena)
{
    struct exec_entry row;
    struct restore_list list = {0};
    if (!list_load(x, arena, &row, &list)) return false;
    return !restore_list_needs(&list, hidden) ||
           exec_deny(x, KV_CONDITION,
                     "a restore needs keyspace '%.*s'; next: kvctl backup restores, and forget that one",
                     SHOWN(hidden->name));
}

bool restores_end_ids(struct exec *x, struct kv_slice name)
{
    char row[RESTORE_IDS_ROW_BYTES_MAX];
    struct exec_entry e;
    return !entry_has(x, ENTRY_SWAPS) ||
           (exec_load(x, restore_ids_row(name, row), &e) && (!e.live || exec_delete(x, &e.key)));
}

static void enter(struct change *c, struct restore_record *r, enum restore_phase phase)
{
    r->phase = phase;
    r->step++;
    r->time_ms = c->x->clock_ms;
    r->cursor = (struct restore_cursor){0};
}

static void record_remove(struct change *c, struct restore_record *r)
{
    struct restore_list *list = &c->list;
    if (entry_has(c->x, ENTRY_SWAPPED_NAMES)) (void)undo_forget(c->x, r->id); /* A failure ends the command. */
    memmove(r, r + 1, (size_t)(list->records + --list->count - r) * sizeof *r);
}

/* A target that may have been emptied gets its saved rows back. */
static bool cancel(struct change *c, struct restore_record *r, struct kv_slice why)
{
    if (r->is_cancelled) return true;
    if (r->phase == RESTORE_OPENING || r->phase == RESTORE_ENDED)
        return exec_deny(c->x, KV_CONDITION, "restore %u has succeeded already", r->id);
    r->is_cancelled = true;
    r->why = why;
    bool has_cleared = restore_has_cleared(r);
    for (struct restore_part *p = r->parts; p < r->parts + r->part_count; p++) p->source = has_cleared ? p->saved : 0;
    enter(c, r, r->phase == RESTORE_LOADING ? RESTORE_ENDED : has_cleared ? RESTORE_CLEARING : RESTORE_OPENING);
    return true;
}

static bool shares_name(const struct restore_record *a, const struct restore_record *b)
{
    for (uint32_t i = 0; i < a->part_count; i++)
        for (uint32_t n = 0; n < b->part_count; n++)
            if (kv_slice_eq(a->parts[i].name, b->parts[n].name)) return true;
    return false;
}

static bool keeps_keys(const struct restore_record *r)
{
    for (uint32_t i = 0; restore_has_succeeded(r) && r->undone_by == 0 && i < r->part_count; i++)
        if (r->parts[i].saved != 0) return true;
    return false;
}

static struct restore_record *begin(struct change *c)
{
    struct restore_list *list = &c->list;
    for (struct restore_record *r = list->records; r < list->records + list->count; r++)
        if (r->phase == RESTORE_LOADING && shares_name(r, &c->asked))
            (void)cancel(c, r, kv_str("a later restore of the same keyspace has taken over"));
    for (uint32_t i = 0; list->count == RESTORES_MAX && i < list->count; i++)
        if (list->records[i].phase == RESTORE_ENDED && !keeps_keys(&list->records[i]))
            record_remove(c, &list->records[i]);
    if (list->count == RESTORES_MAX) {
        exec_deny(c->x, KV_CONDITION, "%d restores run or keep keys, the limit; next: kvctl backup forget ID",
                  RESTORES_MAX);
        return nullptr;
    }
    struct restore_record *r = &list->records[list->count++];
    *r = (struct restore_record){
        .id = list->next_id++, .undoes = c->asked.undoes, .parts = c->asked.parts, .part_count = c->asked.part_count};
    enter(c, r, RESTORE_LOADING);
    return r;
}

/* ---- COMMIT ---- */

struct parties { /* the keyspaces of a part; NULL: there is none of that id */
    struct kv_keyspace *target, *source, *saved;
};

struct catalog {
    struct kv_keyspace own;
    struct directory_list named, hidden;
};

static bool catalog_load(struct change *c, struct catalog *out)
{
    struct exec_entry e;
    out->own = exec_keyspace_default;
    if (!directory_load(c->x, out->own.name, &e)) return false;
    if (e.live && kv_keyspace_decode(e.value.payload, &c->arena, &out->own) != KV_OK) c->x->failed = KV_CORRUPT;
    return directory_list_load(c->x, EXEC_ROW_NAMES, &c->arena, &out->named) &&
           directory_list_load(c->x, EXEC_ROW_HIDDEN, &c->arena, &out->hidden);
}

static struct kv_keyspace *find(struct directory_list all, uint32_t id)
{
    for (uint32_t i = 0; i < all.count; i++)
        if (all.list[i].id == id) return &all.list[i];
    return nullptr;
}

static struct parties parties_of(struct catalog *all, const struct restore_part *p)
{
    return (struct parties){p->target == all->own.id ? &all->own : find(all->named, p->target),
                            find(all->hidden, p->source), find(all->hidden, p->saved)};
}

/* Returns NULL if the part can be swapped. */
static const char *part_refusal(const struct restore_part *p, struct parties k)
{
    if (k.target == nullptr || !kv_slice_eq(k.target->name, p->name)) return "was dropped or replaced meanwhile";
    if ((p->source != 0 && k.source == nullptr) || (p->saved != 0 && k.saved == nullptr))
        return "has lost its hidden keyspace";
    if (k.source != nullptr && k.source->mode != k.target->mode) return "has another mode by now";
    if (k.target->mode == KV_MODE_AP)
        return k.source != nullptr && p->saved == 0 ? nullptr : "is AP, and needs a source alone";
    if ((p->keeping == RESTORE_KEEPS) != (p->saved != 0) || (p->saved != 0 && p->saved == p->source))
        return "has no place for its present keys";
    if (p->to.size > 0 && kv_slice_cmp(p->from, p->to) >= 0) return "is given an empty range";
    if ((k.source != nullptr && !restore_rows_fit(k.source, k.target)) ||
        (k.saved != nullptr && (k.saved->mode != KV_MODE_CP || !restore_rows_fit(k.target, k.saved))))
        return "has another kind of partitioning, or other labels, by now";
    return nullptr;
}

/* As part_refusal(), from ENTRY_SWAPPED_NAMES on. The source brings its own partitioning. An undo and a standby want
 * that, but a restore must not lose the labels that the target has gained while it loaded. */
static const char *exchange_refusal(const struct change *c, const struct restore_record *r,
                                    const struct restore_part *p, struct parties k)
{
    if (k.target == nullptr || !kv_slice_eq(k.target->name, p->name)) return "was dropped or replaced meanwhile";
    if (k.source == nullptr) return "has lost its hidden keyspace";
    if (k.source->mode != k.target->mode) return "has another mode by now";
    if (p->saved != 0 || p->from.size + p->to.size > 0 || p->keeping == RESTORE_REFILLS)
        return "can only be swapped as a whole";
    for (const struct restore_part *other = c->asked.parts; other < p; other++)
        if (other->target == p->target || other->source == p->source) return "is named twice";
    if (kv_keyspace_is_default(k.target) && k.source->kind != KV_KEY_HASH) return "needs a hash keyspace";
    bool may_differ = k.target->mode == KV_MODE_AP || r->undoes != 0 || c->asked.token == 0;
    return may_differ || restore_rows_fit(k.target, k.source) ? nullptr : "has other labels by now";
}

static bool part_check(struct change *c, const struct restore_record *r, const struct restore_part *p,
                       struct catalog *all)
{
    struct parties k = parties_of(all, p);
    bool exchanges = entry_has(c->x, ENTRY_SWAPPED_NAMES);
    const char *why = exchanges ? exchange_refusal(c, r, p, k) : part_refusal(p, k);
    if (why == nullptr && !exchanges && c->asked.token == 0 && k.target->mode != KV_MODE_AP)
        why = "is CP, and needs a token";
    if (why == nullptr && ((k.source != nullptr && !restore_list_needs(&c->list, k.source)) ||
                           (k.saved != nullptr && hidden_name_restore(k.saved->name) != r->id)))
        why = "has lost its hidden keyspace";
    if (why != nullptr) return exec_deny(c->x, KV_CONDITION, "keyspace '%.*s' %s", SHOWN(p->name), why);
    struct kv_keyspace budgeted = *k.target;
    kv_keyspace_set_budget(&budgeted, p->budget);
    budgeted.eviction = p->eviction;
    return settings_check_budget(c->x, &budgeted);
}

static void feed_take(struct kv_keyspace *k, const struct kv_keyspace *from)
{
    assert(k != nullptr && from != nullptr);
    k->feed_version += k->feed_ms != from->feed_ms;
    k->feed_ms = from->feed_ms;
}

/* A source gets the change feed of its target, so that it can list its keys there. */
static bool sources_prepare(struct change *c, struct restore_record *r, struct catalog *all)
{
    enter(c, r, RESTORE_PREPARING);
    for (const struct restore_part *p = r->parts; p < r->parts + r->part_count; p++) {
        struct parties k = parties_of(all, p);
        feed_take(k.source, k.target);
        if (!directory_put_keyspace(c->x, k.source)) return false;
    }
    return directory_touch_names(c->x);
}

static bool decide(struct change *c, struct restore_record *r, enum restore_phase next);

static bool commit(struct change *c, struct restore_record *r)
{
    const struct restore_record *other = restore_list_swapping(&c->list);
    const struct restore_record *undone = restore_list_find(&c->list, r->undoes);
    struct catalog all;
    if (r->is_cancelled) return exec_deny(c->x, KV_CONDITION, "%.*s", (int)r->why.size, (const char *)r->why.data);
    if (r->phase != RESTORE_LOADING) return true;
    if (other != nullptr) return exec_deny(c->x, KV_BUSY, "restore %u is swapping", other->id); /* (1) */
    if (r->undoes != 0 && (undone == nullptr || !restore_has_succeeded(undone) || undone->undone_by != 0))
        return exec_deny(c->x, KV_CONDITION, "restore %u cannot be undone any more", r->undoes);
    if (!catalog_load(c, &all)) return false;
    for (struct restore_part *p = c->asked.parts; p < c->asked.parts + c->asked.part_count; p++) {
        p->has_saved_keys = false;
        if (!part_check(c, r, p, &all)) return false;
    }
    r->token = c->asked.token;
    bool exchanges = entry_has(c->x, ENTRY_SWAPPED_NAMES);
    if (exchanges && c->asked.part_count == 0) { /* It has filled keyspaces in place, or concerns only users. */
        for (struct restore_part *p = r->parts; p < r->parts + r->part_count; p++)
            *p = (struct restore_part){.name = p->name, .keeping = RESTORE_DISCARDS};
        if (r->undoes == 0 || undo_has_state(c->x, r->undoes)) return decide(c, r, RESTORE_ENDED);
        return exec_deny(c->x, KV_CONDITION, "restore %u has kept none of the keys that it replaced", r->undoes);
    }
    r->parts = c->asked.parts;
    r->part_count = c->asked.part_count;
    if (exchanges) return r->token == 0 ? decide(c, r, RESTORE_ENDED) : sources_prepare(c, r, &all);
    enter(c, r, RESTORE_CLOSING);
    return true;
}

/* ---- STEP ---- */

/* An archive must tell a restore from a drop, also once the replaced keyspace is deleted. Ids are given in order, so
 * those of the keyspaces that had the name before it was last dropped lie below the range. */
static bool ids_extend(struct exec *x, struct kv_slice name, uint32_t old, uint32_t fresh)
{
    char row[RESTORE_IDS_ROW_BYTES_MAX];
    uint8_t ids[RESTORE_IDS_BYTES];
    struct exec_entry e;
    if (!exec_load(x, restore_ids_row(name, row), &e)) return false;
    bool has_range = e.live && e.value.payload.size == sizeof ids;
    uint32_t lowest = has_range ? le32_get(e.value.payload.data) : old;
    uint32_t highest = has_range ? le32_get(e.value.payload.data + sizeof lowest) : old;
    le32_put(ids, fresh < lowest ? fresh : lowest);
    le32_put(ids + sizeof lowest, fresh > highest ? fresh : highest);
    return exec_put(x, &e.key, kv_slice(ids, sizeof ids), 0, 0);
}

/* What the operator has set for a CP keyspace stays with its name. Its partitioning and its limit of values belong to
 * the storage. */
static void settings_pass(struct restore_part *p, struct kv_keyspace *old, struct kv_keyspace *fresh)
{
    fresh->replicas = old->replicas;
    fresh->target = old->target;
    fresh->is_target_implied = old->is_target_implied;
    fresh->zone_count = old->zone_count;
    memcpy(fresh->zones, old->zones, sizeof fresh->zones);
    fresh->layout = kv_keyspace_may_adapt(fresh) ? old->layout : KV_LAYOUT_UNSET;
    fresh->idempotency_retention_ms = old->idempotency_retention_ms;
    fresh->allows_flushall = old->allows_flushall;
    feed_take(fresh, old);
    kv_keyspace_set_budget(fresh, p->budget);
    fresh->eviction = p->eviction;
    p->budget = kv_keyspace_budget(old);
    p->eviction = old->eviction;
    kv_keyspace_set_budget(old, 0);
    old->eviction = KV_EVICTION_NONE;
}

static bool names_exchange(struct change *c, struct restore_part *p, struct parties k, struct directory_list named)
{
    struct kv_keyspace fresh = *k.source, old = *k.target;
    fresh.name = k.target->name;
    fresh.database = kv_database_of(k.target, named.list, named.count);
    fresh.former_database = old.former_database;
    fresh.is_protected = old.is_protected;
    fresh.based_on = 0;
    old.name = k.source->name;
    old.database = KV_DATABASE_NONE;
    old.former_database = 0;
    old.is_protected = false;
    old.based_on = fresh.id;
    if (entry_has(c->x, ENTRY_SWAPPED_NAMES)) fresh.rule.first_id = old.rule.first_id = kv_keyspace_first_id(&old);
    if (old.mode == KV_MODE_CP) settings_pass(p, &old, &fresh);
    p->saved = old.id;
    p->has_saved_keys = p->keeping == RESTORE_KEEPS && (old.mode == KV_MODE_AP || p->has_saved_keys);
    if (p->keeping == RESTORE_DISCARDS) p->saved = 0;
    return directory_put_keyspace(c->x, &fresh) && directory_put_keyspace(c->x, &old) &&
           (old.mode == KV_MODE_CP || ids_extend(c->x, fresh.name, old.id, fresh.id));
}

/* Parts of one keyspace follow each other, and its first part has the budget. */
static bool budgets_exchange(struct change *c, struct restore_part *p, const struct kv_keyspace *target)
{
    struct kv_keyspace next = *target;
    kv_keyspace_set_budget(&next, p->budget);
    next.eviction = p->eviction;
    p->budget = kv_keyspace_budget(target);
    p->eviction = target->eviction;
    return kv_keyspace_has_settings_of(&next, target) || directory_put_keyspace(c->x, &next);
}

/* (2). An alteration that is cancelled later would write its old row under the name, so the jobs of both end. */
static bool decide(struct change *c, struct restore_record *r, enum restore_phase next)
{
    bool exchanges = entry_has(c->x, ENTRY_SWAPPED_NAMES) && r->phase != RESTORE_MOVING;
    struct catalog all;
    uint32_t renamed[2 * HIDDEN_KEYSPACES_MAX], renamed_count = 0;
    if (!catalog_load(c, &all)) return false;
    for (struct restore_part *p = r->parts; p < r->parts + r->part_count; p++) {
        struct parties k = parties_of(&all, p);
        if (k.target != nullptr && (exchanges || k.target->mode == KV_MODE_AP) && k.source == nullptr)
            return cancel(c, r, kv_str("a hidden keyspace was dropped"));
    }
    for (struct restore_part *p = r->parts; p < r->parts + r->part_count; p++) {
        struct parties k = parties_of(&all, p);
        if (k.target == nullptr || (p > r->parts && p[-1].target == p->target)) continue;
        if (k.target->mode == KV_MODE_CP && !exchanges) {
            if (!budgets_exchange(c, p, k.target)) return false;
        } else if (k.source != nullptr) {
            if (!names_exchange(c, p, k, all.named)) return false;
            renamed[renamed_count++] = k.target->id;
            renamed[renamed_count++] = k.source->id;
            k.target->id = k.source->id = UINT32_MAX; /* No other part finds them. */
        }
    }
    for (struct restore_part *p = r->parts; p < r->parts + r->part_count; p++) {
        if (p->has_saved_keys || p->keeping != RESTORE_KEEPS) continue;
        p->keeping = RESTORE_FINDS_NONE;
        p->saved = 0;
    }
    struct restore_record *undone = restore_list_find(&c->list, r->undoes);
    if (undone != nullptr) undone->undone_by = r->id;
    if (undone != nullptr && exchanges && !undo_revert(c->x, undone->id, r->id)) return false;
    enter(c, r, next);
    return directory_end_jobs(c->x, renamed, renamed_count, &c->arena) && directory_touch_names(c->x);
}

static enum restore_phase phase_after(enum restore_phase phase)
{
    return phase == RESTORE_RETIRING ? RESTORE_OPENING : phase + 1;
}

static bool step(struct change *c, struct restore_record *r)
{
    const struct restore_record *next = &c->asked;
    if (!restore_is_swapping(r) || next->step == 0 || (next->phase != r->phase && next->phase != phase_after(r->phase)))
        return exec_deny(c->x, KV_BAD_ARGUMENT, "restore %u cannot take that step", r->id);
    if (r->phase == RESTORE_SAVING && r->cursor.part < r->part_count)
        r->parts[r->cursor.part].has_saved_keys |= next->cursor.has_saved_keys;
    if (next->phase == RESTORE_OPENING && r->phase == RESTORE_MOVING && !r->is_cancelled)
        return decide(c, r, RESTORE_OPENING);
    if (next->phase == RESTORE_OPENING && r->phase == RESTORE_RETIRING) {
        for (uint32_t i = 0; i < r->part_count; i++)
            r->parts[i].has_saved_keys = i >= next->part_count || next->parts[i].has_saved_keys;
        return decide(c, r, RESTORE_OPENING);
    }
    if (next->phase != r->phase) {
        enter(c, r, next->phase);
        return true;
    }
    r->cursor = next->cursor;
    r->step++;
    return true;
}

/* ---- the commands ---- */

/* Returns the record to reply with. NULL: the command has ended. */
static const struct restore_record *verb_run(struct change *c, struct kv_slice verb)
{
    struct exec *x = c->x;
    if (exec_word(verb, "BEGIN")) return begin(c);
    struct restore_record *r = restore_list_find(&c->list, c->asked.id);
    bool ok = false;
    if (r == nullptr) {
        exec_deny(x, KV_NOT_FOUND, "there is no restore %u; next: kvctl backup restores", c->asked.id);
    } else if (c->asked.step != 0 && c->asked.step != r->step) {
        exec_deny(x, KV_CONFLICT, "restore %u has gone on meanwhile", r->id);
    } else if (exec_word(verb, "RENEW")) {
        r->renewals++;
        ok = true;
    } else if (exec_word(verb, "COMMIT")) {
        ok = commit(c, r);
    } else if (exec_word(verb, "STEP")) {
        ok = step(c, r);
    } else if (exec_word(verb, "CANCEL")) {
        ok = cancel(c, r, c->asked.why.size > 0 ? c->asked.why : kv_str("it was cancelled"));
    } else if (exec_word(verb, "BEFORE") && entry_has(x, ENTRY_SWAPPED_NAMES)) {
        ok = undo_keep_before(x, r->id);
    } else if (exec_word(verb, "AFTER") && entry_has(x, ENTRY_SWAPPED_NAMES)) {
        ok = undo_keep_after(x, r->id);
    } else if (!exec_word(verb, "FORGET")) {
        exec_deny(x, KV_BAD_ARGUMENT, "KSRESTORE BEGIN | RENEW | COMMIT | STEP | CANCEL | FORGET record");
    } else if (r->phase != RESTORE_ENDED) {
        exec_deny(x, KV_CONDITION, "restore %u has not ended; next: kvctl backup undo %u cancels it", r->id, r->id);
    } else {
        c->asked = *r;
        record_remove(c, r);
        return &c->asked;
    }
    return ok ? r : nullptr;
}

/* A restore that has begun to swap must be able to end, so only a new one meets the limit. */
static void change_store(struct change *c, const struct restore_record *r, bool is_limited)
{
    struct kv_buf row = {0}, reply = {0};
    restore_list_encode(&c->list, &row);
    restore_record_encode(r, &reply);
    if (row.failed || reply.failed) c->x->failed = KV_NO_MEMORY;
    else if (is_limited && row.size > RESTORES_BYTES_MAX)
        exec_deny(c->x, KV_CONDITION, "the list of restores is full; next: kvctl backup forget ID");
    else if (exec_put(c->x, &c->row.key, kv_buf_slice(&row), 0, 0)) resp_put_bulk(c->x->reply, kv_buf_slice(&reply));
    kv_buf_free(&row);
    kv_buf_free(&reply);
}

void exec_ksrestore(struct exec *x, const struct kv_slice *a, uint32_t)
{
    struct change c = {.x = x};
    enum kv_err err = restore_record_decode(a[1], &c.arena, &c.asked);
    if (err == KV_OK && c.asked.phase > RESTORE_ENDED && !entry_has(x, ENTRY_SWAPPED_NAMES)) err = KV_MALFORMED;
    for (uint32_t i = 0; err == KV_OK && i < c.asked.part_count; i++)
        if (!kv_name_is_valid(c.asked.parts[i].name)) err = KV_MALFORMED;
    if (err == KV_NO_MEMORY) x->failed = err;
    else if (err != KV_OK) exec_deny(x, KV_BAD_ARGUMENT, "the record of a restore does not parse");
    const struct restore_record *r =
        err == KV_OK && list_load(x, &c.arena, &c.row, &c.list) ? verb_run(&c, a[0]) : nullptr;
    if (r != nullptr) change_store(&c, r, exec_word(a[0], "BEGIN") || exec_word(a[0], "COMMIT"));
    kv_arena_free(&c.arena);
}

void exec_ksrestores(struct exec *x, const struct kv_slice *, uint32_t)
{
    struct exec_entry e;
    if (exec_load(x, kv_str(EXEC_ROW_RESTORES), &e)) resp_put_bulk(x->reply, e.live ? e.value.payload : kv_str(""));
}
