#include "tools/kvlog/salvage.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "server/commands/collection/element_key.h"
#include "storage/checkpoint/lmdb_check.h"
#include "storage/disk/mark.h"
#include "storage/format/stored_row.h"
#include "storage/format/value.h"

/* What can still be read of a data directory, as JSON lines, and what cannot. In passes, so that
 * memory follows the logs behind the last checkpoints and not the data; each over all stores:
 *
 *   1  the state: marks; everything wrong is told
 *   2  the log: entries behind the marks, with truncations and new lives as recovery has them
 *   3  the state: rows of the keys that those entries touch; which keys are damaged
 *   4  the entries are executed, in each group up to the first that is missing
 *   5  the state again, with those rows in place of its own: out */
enum { TABLE_BYTES = 16 << 20 };

struct salvage_group *salvage_find(const struct salvage *s, uint64_t id)
{
    for (size_t i = 0; i < s->group_count; i++)
        if (s->groups[i]->group == id) return s->groups[i];
    return NULL;
}

static struct salvage_group *group_of(struct salvage *s, uint32_t id)
{
    struct salvage_group *g = salvage_find(s, id);
    if (g != NULL) return g;
    g = calloc(1, sizeof *g);
    void *grown = realloc(s->groups, (s->group_count + 1) * sizeof(void *));
    if (grown != NULL) s->groups = grown;
    if (g == NULL || grown == NULL) {
        s->out_of_memory = true;
        free(g);
        return NULL;
    }
    g->group = id;
    g->first = 1;
    g->is_diverged = s->k->is_diverged;
    s->groups[s->group_count++] = g;
    return g;
}

/* Pass 1 */

static void damage_tell(void *context, const struct lmdb_damage *d)
{
    struct salvage *s = context;
    s->lost++;
    if (s->k->is_diverged) (void)fprintf(stderr, "%s%s: damaged: some of its rows are lost\n", s->k->place, d->what);
    else kvlog_damage_print(stderr, s->k, d);
}

bool salvage_describe(struct salvage_group *g, struct kv_slice bytes)
{
    struct descriptor d;
    struct kv_key_rule rule;
    struct kv_slice own = kv_arena_copy(&g->memory, bytes); /* what was there before stays: there are few */
    if (own.data == NULL || descriptor_decode(own, &d) != KV_OK || descriptor_rule(&d, &g->memory, &rule) != KV_OK)
        return false;
    g->descriptor = d;
    g->rule = rule;
    return true;
}

static enum kv_err mark_note(void *context, const char *database, struct kv_slice key, struct kv_slice value, uint64_t page)
{
    struct salvage *s = context;
    struct checkpoint_mark m;
    (void)page;
    if (strcmp(database, "marks") != 0) return KV_OK;
    if (!mark_read(key, value, &m)) {
        s->lost++;
        fprintf(stderr, "%sstate/data.mdb: a mark is damaged: the log of its group cannot be joined to its rows\n", s->k->place);
        return KV_OK;
    }
    if (m.state == CHECKPOINT_GROUP_TOMBSTONE) kv_buf_append(&s->ended, &m.group, sizeof m.group);
    struct salvage_group *g = m.state == CHECKPOINT_GROUP_TOMBSTONE ? NULL : group_of(s, m.group);
    if (g == NULL) return KV_OK;
    g->mark = m;
    g->mark.descriptor = kv_slice(NULL, 0);
    g->first = m.index + 1;
    g->installing = m.state == CHECKPOINT_GROUP_INSTALLING;
    g->has_mark = g->installing || m.group == STORE_GROUP_AP || salvage_describe(g, m.descriptor);
    return KV_OK;
}

static enum kv_err row_decode(void *context, const char *database, struct kv_slice key, struct kv_slice value,
                              uint64_t page)
{
    const struct lmdb_walk *w = context;
    struct kv_arena memory = {0};
    bool is_decoded = stored_row_decode(row_class_named(database), key, &value, &memory);
    enum kv_err err = is_decoded ? w->row(w->context, database, key, value, page) : KV_BUSY;
    kv_arena_free(&memory);
    return err;
}

static void damage_pass(void *context, const struct lmdb_damage *d)
{
    const struct lmdb_walk *w = context;
    if (w->damage != NULL) w->damage(w->context, d);
}

enum kv_err salvage_walk(const struct salvage *s, struct lmdb_walk *w)
{
    if (s->k->is_diverged) return kvlog_diverged_walk(s->k, w);
    struct lmdb_walk stored = {.context = w, .row = row_decode, .damage = damage_pass, .is_wanted = w->is_wanted};
    enum kv_err err = lmdb_walk(s->k->state_file, &stored);
    w->damages = stored.damages;
    return err == KV_CORRUPT || err == KV_NOT_FOUND ? KV_OK : err;
}

/* Pass 2 */

static void entries_cut(struct salvage_group *g, uint64_t from)
{
    while (g->count > 0 && g->first + g->count - 1 >= from) free(g->entries[--g->count].bytes);
}

static void entry_note(struct salvage *s, struct salvage_group *g, const struct log_record *r)
{
    if (r->index < g->first) return;
    entries_cut(g, r->index);
    size_t at = (size_t)(r->index - g->first);
    if (at >= g->capacity) {
        size_t capacity = at * 2 + 64;
        struct salvage_entry *grown = realloc(g->entries, capacity * sizeof *grown);
        if (grown == NULL) {
            s->out_of_memory = true;
            return;
        }
        g->entries = grown;
        g->capacity = capacity;
    }
    while (g->count <= at) g->entries[g->count++] = (struct salvage_entry){0}; /* a gap: missing until found */
    uint8_t *copy = malloc(r->bytes.size + 1);
    if (copy == NULL) {
        s->out_of_memory = true;
        return;
    }
    if (r->bytes.size > 0) memcpy(copy, r->bytes.data, r->bytes.size);
    g->entries[at] = (struct salvage_entry){.term = r->term, .bytes = copy, .size = (uint32_t)r->bytes.size};
}

static void on_record(void *context, const struct log_record *r)
{
    struct salvage *s = context;
    struct salvage_group *g = group_of(s, r->group);
    if (g == NULL) return;
    switch (r->kind) {
    case LOG_RECORD_ENTRY:
    case LOG_RECORD_HARD:
        if (r->kind == LOG_RECORD_ENTRY) entry_note(s, g, r);
        g->commit = r->commit > g->commit ? r->commit : g->commit;
        return;
    case LOG_RECORD_TRUNCATE: entries_cut(g, r->index); return;
    case LOG_RECORD_GROUP:
        if ((r->flags & LOG_GROUP_BEGINS) != 0) {
            entries_cut(g, 0);
            g->commit = 0;
        }
        g->commit = r->commit > g->commit ? r->commit : g->commit;
        return;
    case LOG_RECORD_RESET:
    case LOG_RECORD_DESTROY: entries_cut(g, 0); return;
    }
}

static void on_problem(void *context, const struct log_damage *d, bool is_tail)
{
    struct salvage *s = context;
    s->lost += !is_tail;
    fprintf(stderr, "%s%s: offset %" PRIu64 ": %s%s\n", s->k->place, d->file, d->offset, d->what,
            is_tail ? " (never acknowledged)" : "");
}

/* Pass 3 */

static bool is_element_wanted(const struct salvage *s, struct kv_slice key)
{
    struct kv_slice none = {0}, value;
    for (int kind = KV_KEY_RANGE; kind <= KV_KEY_LIST; kind++) {
        struct kv_slice prefix = kv_slice(key.data, element_prefix_size((enum kv_key_kind)kind));
        if (prefix.size <= key.size && memtable_get(s->wanted, STORE_ELEMENTS, prefix, none, &value) == MEMTABLE_VALUE)
            return true;
    }
    return false;
}

/* Commands of partition 0 read rows that they do not name. */
static bool is_catalog_row(struct kv_slice key)
{
    return key.size >= sizeof(uint32_t) && kv_key_keyspace(key) == KV_KEYSPACE_SYSTEM;
}

/* Elements go into `newer` at once, so that the replay can list them in one table. */
static enum kv_err row_stash(void *context, const char *database, struct kv_slice key, struct kv_slice value, uint64_t page)
{
    struct salvage *s = context;
    struct kv_slice nothing;
    struct store_row row = {.class = STORE_DATA, .key = key, .value = value};
    (void)page;
    salvage_holes_see_row(s, row_class_named(database), key, value);
    if (salvage_dedup_row(database, key, value, &row)) {
        key = row.key;
    } else if (strcmp(database, "locks") == 0) {
        row.class = STORE_LOCKS;
        return memtable_put(s->newer, &row) ? KV_OK : KV_BUSY;
    } else if (strcmp(database, "elements") == 0) {
        row.class = STORE_ELEMENTS;
        return !is_element_wanted(s, key) || memtable_put(s->newer, &row) ? KV_OK : KV_BUSY;
    } else if (strcmp(database, "data") != 0) {
        return KV_OK;
    }
    if (!is_catalog_row(key) && memtable_get(s->wanted, STORE_DATA, key, kv_slice(NULL, 0), &nothing) != MEMTABLE_VALUE)
        return KV_OK;
    return memtable_put(s->base, &row) ? KV_OK : KV_BUSY;
}

/* The report */

/* A replay that stopped early may be behind a replica that has less than its log. */
static bool covers_log(const struct salvage_group *replayed, const struct salvage_group *g)
{
    uint64_t last_term = g->count > 0 ? g->entries[g->count - 1].term : 0;
    if (replayed->applied < g->commit) return false;
    if (replayed->applied_term != last_term) return replayed->applied_term > last_term;
    return replayed->applied >= g->first + g->count - 1;
}

/* Another store has this partition too, and more of it. The AP rows of all stores count. */
static bool is_behind(const struct salvage *stores, uint32_t count, const struct salvage *s, const struct salvage_group *g)
{
    for (uint32_t i = 0; i < count && g->group != STORE_GROUP_AP; i++)
        for (size_t n = 0; &stores[i] != s && n < stores[i].group_count; n++) {
            const struct salvage_group *other = stores[i].groups[n];
            if (other->group == g->group && salvage_is_ahead(other, g) && covers_log(other, g)) return true;
        }
    return false;
}

/* A rotten row that another store stands in for is reported nowhere else. */
static void holes_report(const struct salvage *stores, uint32_t count, struct salvage *s, const struct salvage_group *g)
{
    struct salvage_owners owners = {.stores = stores, .count = count};
    const struct salvage *owner = NULL;
    if (!salvage_holds(g, kv_key_slice(&g->descriptor.from)) || !salvage_has_holes(s, g)) return;
    const struct salvage_group *best = salvage_owner(&owners, kv_key_slice(&g->descriptor.from), &owner);
    bool is_covered = owner != s && best->group == g->group && !salvage_has_holes(owner, best);
    s->lost += !is_covered;
    (void)fprintf(stderr, "%sgroup %" PRIu32 " is damaged: %s\n", s->k->place, g->group,
                  is_covered ? "another survivor has all of it"
                             : "its damaged keys are lost, or come from a survivor that is behind or damaged too");
}

/* The log of a replica that has ended is deleted after its tombstone is stored, so a crash may leave both. */
static bool has_ended(const struct salvage *s, uint32_t group)
{
    struct kv_slice ids = kv_buf_slice(&s->ended);
    for (size_t at = 0; at < ids.size; at += sizeof group)
        if (memcmp(ids.data + at, &group, sizeof group) == 0) return true;
    return false;
}

static void group_report(struct salvage *s, const struct salvage_group *g)
{
    uint64_t last = g->count > 0 ? g->first + g->count - 1 : g->first - 1;
    const char *place = s->k->place;
    if (!g->has_mark && has_ended(s, g->group)) return;
    if (!g->has_mark) {
        s->lost += g->count > 0;
        if (g->count > 0)
            fprintf(stderr, "%sgroup %" PRIu32 ": %zu log entries up to %" PRIu64 " are not exported: its mark in the state is missing\n",
                    place, g->group, g->count, last);
        return;
    }
    if (g->installing) {
        s->lost++;
        fprintf(stderr, "%sgroup %" PRIu32 ": a snapshot was being installed: its rows are incomplete\n", place, g->group);
        return;
    }
    if (g->applied < last) {
        s->lost++;
        fprintf(stderr, "%sgroup %" PRIu32 ": entry %" PRIu64 " of the log is lost; the %" PRIu64 " behind it, up to %" PRIu64 ", are not exported\n",
                place, g->group, g->applied + 1, last - g->applied - 1, last);
    } else if (g->applied < g->commit) {
        s->lost++;
        fprintf(stderr, "%sgroup %" PRIu32 ": entries %" PRIu64 " to %" PRIu64 " were committed and are lost\n", place, g->group,
                g->applied + 1, g->commit);
    } else if (g->applied > g->commit && g->commit > 0 && g->group != STORE_GROUP_AP) {
        fprintf(stderr, "%sgroup %" PRIu32 ": entries %" PRIu64 " to %" PRIu64 " are exported; whether they were committed is not known here\n",
                place, g->group, g->commit + 1, g->applied);
    }
}

static int group_order(const void *a, const void *b)
{
    uint32_t x = (*(struct salvage_group *const *)a)->group, y = (*(struct salvage_group *const *)b)->group;
    return (x > y) - (x < y);
}

static enum kv_err salvage_read(struct salvage *s, bool is_alone)
{
    struct lmdb_walk first = {.context = s, .row = mark_note, .damage = damage_tell};
    struct lmdb_walk again = {.context = s, .row = row_stash, .damage = salvage_holes_see_damage};
    if (!is_alone && (s->holes.verdicts = memtable_create(TABLE_BYTES)) == NULL) return KV_BUSY;
    s->wanted = memtable_create(TABLE_BYTES);
    s->base = memtable_create(TABLE_BYTES);
    s->newer = memtable_create(TABLE_BYTES);
    if (s->wanted == NULL || s->base == NULL || s->newer == NULL) return KV_BUSY;
    enum kv_err err = salvage_walk(s, &first);
    if (err == KV_OK)
        err = s->k->is_diverged ? kvlog_diverged_scan(s->k, on_record, s, &s->lost)
                                : log_scan(s->k->disk, on_record, on_problem, s);
    if (err != KV_OK) return err;
    if (s->k->is_set_aside && s->k->store_id == 0) {
        (void)fprintf(stderr, "%s: a checkpoint without its log: later writes are missing\n", s->k->directory);
        s->lost++;
    }
    if (s->group_count > 0) qsort(s->groups, s->group_count, sizeof(void *), group_order);
    salvage_keys(s);
    err = salvage_walk(s, &again);
    salvage_holes_sort(s);
    if (err == KV_OK) salvage_replay(s);
    return err == KV_OK && s->out_of_memory ? KV_BUSY : err;
}

static void salvage_free(struct salvage *s)
{
    for (size_t i = 0; i < s->group_count; i++) {
        entries_cut(s->groups[i], 0);
        free(s->groups[i]->entries);
        kv_arena_free(&s->groups[i]->memory);
        free(s->groups[i]);
    }
    free(s->groups);
    salvage_holes_free(&s->holes);
    kv_buf_free(&s->ended);
    memtable_destroy(s->wanted);
    memtable_destroy(s->base);
    memtable_destroy(s->newer);
}

/* Where it failed last. */
static int failed(const struct kvlog *k, enum kv_err err)
{
    fprintf(stderr, "kvlog: %s: %s\n", k->directory, err == KV_BUSY ? "out of memory" : kv_err_text(err));
    return KVLOG_FAILED;
}

/* Returns how many things are lost. */
static uint64_t groups_report(struct salvage *stores, uint32_t count)
{
    uint64_t lost = 0;
    for (uint32_t i = 0; i < count; i++) {
        struct salvage *s = &stores[i];
        for (size_t n = 0; n < s->group_count; n++) {
            holes_report(stores, count, s, s->groups[n]);
            if (!is_behind(stores, count, s, s->groups[n])) group_report(s, s->groups[n]);
        }
        lost += s->lost;
    }
    return lost;
}

static int report(struct salvage *stores, uint32_t count, const struct salvage_rows *o)
{
    const char *directory = stores[0].k->directory;
    uint64_t lost = o->rotten + o->skipped + groups_report(stores, count);
    if (o->skipped > 0)
        fprintf(stderr, "collections and AP keyspaces are not exported; next: kvlog backup %s BACKUP\n", directory);
    if (o->others > 0)
        fprintf(stderr, "%" PRIu64 " rows of other keyspaces are not exported; next: kvlog salvage %s NAME, for each of:%.*s\n", o->others,
                directory, (int)o->names.size, o->names.size == 0 ? "" : (const char *)kv_buf_slice(&o->names).data);
    if (o->keyspace == 0) {
        fprintf(stderr, "kvlog: %s: no keyspace %s is described there\n", directory, o->wanted);
        return KVLOG_FAILED;
    }
    fprintf(stderr, "%s: %" PRIu64 " rows exported; %s\n", directory, o->rows,
            lost == 0 ? "nothing that this node held is missing" : "what is lost is told above");
    return lost == 0 ? KVLOG_OK : KVLOG_DAMAGED;
}

static enum kv_err replay_all(struct salvage *s, struct kvlog *stores, uint32_t count, uint32_t *at)
{
    enum kv_err err = KV_OK;
    for (uint32_t i = 0; i < count; i++) s[i].k = &stores[i];
    for (uint32_t i = 0; i < count && err == KV_OK; i++) err = salvage_read(&s[ *at = i], count == 1);
    if (err == KV_OK) err = salvage_txn_complete(s, count);
    return err == KV_OK ? salvage_holes_settle(s, count) : err;
}

int kvlog_backup(struct kvlog *stores, uint32_t count, const char *path)
{
    struct salvage *s = calloc(count, sizeof *s);
    if (s == NULL) return failed(stores, KV_BUSY);
    uint32_t at = 0, empty = 0;
    int code = KVLOG_FAILED;
    enum kv_err err = replay_all(s, stores, count, &at);
    while (empty < count && (stores[empty].is_unmerged || stores[empty].store_id != 0 || s[empty].group_count > 0))
        empty++;
    if (err != KV_OK) code = failed(&stores[at], err);
    else if (empty < count) fprintf(stderr, "kvlog: %s: not a data directory\n", stores[empty].directory);
    else code = salvage_backup(s, count, groups_report(s, count), path);
    for (uint32_t i = 0; i < count; i++) salvage_free(&s[i]);
    free(s);
    return code;
}

/* Exports the keys that only the diverged store `s` has. */
static enum kv_err missing_add(struct salvage *s, struct kvlog *k, struct salvage_rows *rows)
{
    uint32_t at;
    enum kv_err err = replay_all(s, k, 1, &at);
    struct salvage_rows more = {.wanted = rows->wanted, .exported = rows->exported, .adds_missing = true};
    /* A keyspace may have had another id in the lost history. The present id is used unless `s` has the catalog. */
    if (salvage_find(s, KV_PARTITION_SYSTEM) == NULL) {
        more.keyspace = rows->keyspace;
        more.kind = rows->kind;
    }
    if (err == KV_OK) err = salvage_rows_out(s, 1, &more, &at);
    kv_buf_free(&more.names);
    if (err != KV_OK) return err;
    if (rows->keyspace == 0) rows->keyspace = more.keyspace;
    rows->rows += more.rows;
    rows->rotten += more.rotten + groups_report(s, 1);
    (void)fprintf(stderr,
                  "%" PRIu64 " keys come from replicas that were set aside, and may have been deleted since; %" PRIu64
                  " others had another value there, and %" PRIu64 " collections are left out; for those, next: kvlog "
                  "backup --diverged %s BACKUP\n",
                  more.rows, more.differing, more.skipped, k->directory);
    return KV_OK;
}

int kvlog_salvage(struct kvlog *stores, uint32_t count, const char *keyspace, bool prefers_diverged)
{
    struct salvage s[KVLOG_STORES_MAX] = {0};
    struct kv_map exported = {};
    bool adds = stores[count - 1].is_diverged && !prefers_diverged;
    struct salvage_rows rows = {.wanted = keyspace == NULL ? "default" : keyspace, .exported = adds ? &exported : NULL};
    uint32_t at = 0, merged = count - adds;
    enum kv_err err = replay_all(s, stores, merged, &at);
    if (err == KV_OK) err = salvage_rows_out(s, merged, &rows, &at);
    if (err == KV_OK && adds) err = missing_add(&s[merged], &stores[merged], &rows);
    int code = err == KV_OK ? report(s, merged, &rows) : failed(&stores[at], err);
    kv_buf_free(&rows.names);
    kv_map_free(&exported);
    for (uint32_t i = 0; i < count; i++) salvage_free(&s[i]);
    return code;
}
