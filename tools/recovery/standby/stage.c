#include "tools/recovery/standby/stage.h"

#include <stdio.h>
#include <stdlib.h>

#include "client/base/mutant.h"
#include "server/backup/archive/report.h"
#include "server/commands/catalog/exec_access.h"
#include "server/commands/catalog/exec_directory.h"
#include "server/commands/catalog/exec_scripts.h"
#include "server/commands/catalog/restore_record.h"
#include "server/commands/entry_rules.h"
#include "server/commands/txn/txn_step.h"
#include "server/core/access_table.h"
#include "tools/recovery/archive/fetch.h"
#include "tools/recovery/standby/mirror.h"

/* The pieces, one after the other, are a list of changes with this cluster's keys. A change in partition 0 is one of
 * the copy. In memory, the copy has the names of the source's rows as keys, and their payloads as values. */
#define ROW_ABORTS "aborts" /* This is no row of the source. It has the changes of stage_abort_transactions(). */
enum { ABSENCE_MS = 5000, RETRY_MS = 10000, NAME_BYTES = 160 };

static enum kv_err malformed(struct standby *s)
{
    return archive_fail(s->replay.link, KV_MALFORMED, "the standby's staged changes do not parse");
}

static void range_delete_put(struct kv_buf *out, const char *from, const char *to)
{
    struct kv_key keys[2];
    archive_note_key(from, &keys[0]);
    archive_note_key(to, &keys[1]);
    txn_change_put(out, &(struct store_op){.kind = STORE_DELETE_RANGE,
                                           .row.class = STORE_DATA,
                                           .range = {kv_key_slice(&keys[0]), kv_key_slice(&keys[1])}});
}

static void pieces_delete_put(struct kv_buf *out)
{
    range_delete_put(out, ARCHIVE_ROLE_STAGED, ARCHIVE_ROLE_STAGED "~");
}

void stage_put_removal(struct kv_buf *changes)
{
    range_delete_put(changes, ARCHIVE_ROLE_COPY, ARCHIVE_ROLE_COPY EXEC_ROW_ACCESS);
    range_delete_put(changes, ARCHIVE_ROLE_COPY EXEC_ROW_ACCESS "!", ARCHIVE_ROLE_COPY "~");
    pieces_delete_put(changes);
}

/* ---- the copy of the catalog ---- */

static bool rows_set(struct archive_rows *rows, struct kv_slice name, struct kv_slice payload)
{
    struct store_op op = {.kind = payload.size > 0 ? STORE_PUT : STORE_DELETE, .row = {.key = name, .value = payload}};
    return archive_rows_apply(rows, &op);
}

static struct kv_slice copy_get(const struct standby *s, struct kv_slice name)
{
    const struct archive_row *row = archive_rows_find(&s->stage.copy, name);
    return row != nullptr ? row->value : kv_str("");
}

/* Returns the payload as the copy keeps it, which may be in `scratch`. The standby mirrors the copy's access table when
 * it applies the entry, and all releases must apply it alike, so transient settings are removed before it is sent. */
static struct kv_slice copy_form(struct kv_slice name, struct kv_slice payload, struct kv_buf *scratch)
{
    struct access_table table;
    if (!kv_slice_eq(name, kv_str(EXEC_ROW_ACCESS)) || access_table_parse(payload, &table) != KV_OK) return payload;
    uint32_t count = table.count;
    access_table_remove_transient(&table);
    if (table.count < count) {
        access_table_encode(&table, scratch);
        payload = kv_buf_slice(scratch);
    }
    access_table_free(&table);
    return payload;
}

static void copy_change_put(struct kv_buf *out, struct kv_slice name, struct kv_slice payload)
{
    char own[NAME_BYTES];
    struct kv_buf scratch = {};
    (void)snprintf(own, sizeof own, ARCHIVE_ROLE_COPY "%.*s", (int)name.size, (const char *)name.data);
    role_change_put(out, own, copy_form(name, payload, &scratch));
    out->failed |= scratch.failed;
    kv_buf_free(&scratch);
}

static bool copy_has(const struct standby *s, struct kv_slice name, struct kv_slice payload)
{
    struct kv_buf scratch = {};
    bool is_same = kv_slice_eq(copy_form(name, payload, &scratch), copy_get(s, name)) && !scratch.failed;
    kv_buf_free(&scratch);
    return is_same;
}

static enum kv_err copy_take(void *context, struct kv_slice own_name, struct kv_slice payload)
{
    enum { PREFIX_BYTES = sizeof ARCHIVE_ROLE_COPY - 1 };
    struct standby *s = context;
    if (own_name.size <= PREFIX_BYTES) return malformed(s);
    struct kv_slice name = kv_slice(own_name.data + PREFIX_BYTES, own_name.size - PREFIX_BYTES);
    return rows_set(&s->stage.copy, name, payload) ? KV_OK : archive_no_memory(s->replay.link);
}

enum kv_err stage_open(struct standby *s)
{
    s->needs_users = true;
    s->stage.retry_ms = 0;
    return fetch_catalog_rows(
        s->replay.link, (struct kv_range){kv_str(ARCHIVE_ROLE_COPY), kv_str(ARCHIVE_ROLE_COPY "~")}, copy_take, s);
}

void stage_close(struct standby *s)
{
    archive_rows_free(&s->stage.copy);
    kv_buf_free(&s->stage.changes);
    kv_buf_free(&s->stage.last);
}

uint32_t stage_copied_keyspace(const struct standby *s, struct kv_slice name)
{
    uint8_t row[EXEC_ROW_NAME_BYTES_MAX];
    struct kv_arena arena = {};
    struct kv_keyspace k = {};
    struct kv_slice payload = copy_get(s, exec_keyspace_row(name, row));
    uint32_t id = payload.size > 0 && kv_keyspace_decode(payload, &arena, &k) == KV_OK ? k.id : 0;
    kv_arena_free(&arena);
    return id;
}

/* The copy has the keyspaces and their former ids, the jobs, the users and the functions. */
static bool is_copied(struct kv_slice name)
{
    if (name.size > 2 && name.data[1] == '/' && (name.data[0] == 'k' || name.data[0] == 'j')) return true;
    if (name.size >= sizeof EXEC_ROW_IDS && memcmp(name.data, EXEC_ROW_IDS, sizeof EXEC_ROW_IDS - 1) == 0) return true;
    return kv_slice_eq(name, kv_str(EXEC_ROW_NAMES)) || kv_slice_eq(name, kv_str(EXEC_ROW_ACCESS)) ||
           kv_slice_eq(name, kv_str(EXEC_ROW_FUNCTIONS));
}

static bool is_kept_up(const struct standby *s, struct kv_slice name)
{
    return !s->row.role.omits_users || !kv_slice_eq(name, kv_str(EXEC_ROW_ACCESS));
}

/* A standby that is not finalized may have nodes that would admit a user and ignore its rules. */
static enum kv_err rules_check(struct standby *s, struct kv_slice users)
{
    struct archive_link *l = s->replay.link;
    bool has_rules = users.size > 0 && (memmem(users.data, users.size, " " ACCESS_RULES, sizeof ACCESS_RULES) ||
                                        memmem(users.data, users.size, " " ACCESS_OFF, sizeof ACCESS_OFF));
    enum kv_err err = has_rules ? archive_map_refresh(l) : KV_OK;
    if (!has_rules || err != KV_OK) return err;
    const struct kv_map_info *map = kv_client_map(l->client);
    uint32_t level = map == nullptr ? 0 : map->feature_level;
    if (level >= ENTRY_ACCESS_RULES) return KV_OK;
    return archive_fail(l, level == 0 ? KV_UNAVAILABLE : KV_VERSION,
                        "users have rules, which need feature level 7; next: upgrade and finalize the standby");
}

/* Appends the changes that make the copy equal to the replay's catalog. */
static enum kv_err copy_compare(struct standby *s, struct kv_slice aborts, struct kv_buf *out)
{
    const struct replay *r = &s->replay;
    const struct archive_row *row = nullptr;
    struct kv_slice payload;
    for (uint32_t cursor = 0; (row = archive_rows_next(&r->catalog, &cursor, row)) != nullptr;) {
        struct value v;
        if (row->key.size < sizeof(uint32_t) || !is_copied(kv_key_user(KV_KEY_RANGE, row->key))) continue;
        if (value_read(row->key, row->value, &v) != KV_OK)
            return archive_fail(r->link, KV_CORRUPT, "a row of the catalog does not parse");
        struct kv_slice name = kv_key_user(KV_KEY_RANGE, row->key);
        if (!is_kept_up(s, name) || copy_has(s, name, v.payload)) continue;
        enum kv_err err = kv_slice_eq(name, kv_str(EXEC_ROW_ACCESS)) ? rules_check(s, v.payload) : KV_OK;
        if (err != KV_OK) return err;
        copy_change_put(out, name, v.payload);
    }
    for (uint32_t cursor = 0; (row = archive_rows_next(&s->stage.copy, &cursor, row)) != nullptr;)
        if (is_copied(row->key) && is_kept_up(s, row->key) && !replay_catalog_get(r, row->key, &payload))
            copy_change_put(out, row->key, kv_str(""));
    if (!kv_slice_eq(aborts, copy_get(s, kv_str(ROW_ABORTS)))) copy_change_put(out, kv_str(ROW_ABORTS), aborts);
    return KV_OK;
}

static void users_put(struct standby *s, struct kv_buf *changes)
{
    if (s->needs_users && !s->row.role.omits_users)
        copy_change_put(changes, kv_str(EXEC_ROW_ACCESS), copy_get(s, kv_str(EXEC_ROW_ACCESS)));
    s->needs_users = false;
}

enum kv_err stage_adopt_copy(struct standby *s)
{
    struct kv_buf bytes = {};
    const struct archive_row *row = nullptr;
    bool has_memory = true;
    archive_rows_free(&s->replay.catalog);
    for (uint32_t cursor = 0; has_memory && (row = archive_rows_next(&s->stage.copy, &cursor, row)) != nullptr;) {
        struct kv_key key;
        uint8_t header[VALUE_HEADER_BYTES];
        if (!is_copied(row->key) || kv_key_encode(&kv_key_rule_system, row->key, &key) != KV_OK) continue;
        value_header_write(kv_key_slice(&key), &(struct value){.type = VALUE_STRING, .payload = row->value}, header);
        kv_buf_clear(&bytes);
        kv_buf_append(&bytes, header, sizeof header);
        kv_buf_append_slice(&bytes, row->value);
        has_memory = !bytes.failed && rows_set(&s->replay.catalog, kv_key_slice(&key), kv_buf_slice(&bytes));
    }
    kv_buf_free(&bytes);
    if (!has_memory) return archive_no_memory(s->replay.link);
    s->replay.moment_ms = s->row.role.moment_ms;
    s->needs_users = true;
    users_put(s, &bytes);
    return role_write_changes(s->replay.link, &s->row, &bytes);
}

/* Puts a row of the cluster's own catalog into the copy. The next moment then replaces it by the source's. */
static enum kv_err own_row_copy(struct standby *s, const char *name, struct kv_buf *changes)
{
    struct kv_buf bytes = {};
    enum kv_err err = fetch_catalog_row(s->replay.link, kv_str(name), &bytes);
    if (err == KV_OK) {
        copy_change_put(changes, kv_str(name), kv_buf_slice(&bytes));
        changes->failed |= bytes.failed || !rows_set(&s->stage.copy, kv_str(name), kv_buf_slice(&bytes));
    }
    kv_buf_free(&bytes);
    return err;
}

/* A cluster that has been archived has passed all its users on. So one that its new source lacks was removed there,
 * unless the source has never taken them. The two then go on keeping their users apart. */
static enum kv_err users_give_up(struct standby *s, struct kv_buf *changes)
{
    struct archive_link *l = s->replay.link;
    struct kv_buf bytes = {};
    struct archive_report *report = malloc(sizeof *report);
    if (report == nullptr) return archive_no_memory(s->replay.link);
    enum kv_err err = archive_note_swap(l, ARCHIVE_NOTE_ARCHIVER, kv_str(""), nullptr, &bytes);
    bool was_archived =
        err == KV_OK && archive_report_decode(kv_buf_slice(&bytes), report) && report->note.moment_ms != 0;
    kv_buf_free(&bytes);
    free(report);
    struct kv_slice note;
    struct role source;
    if (was_archived && s->users == USERS_AS_BEFORE &&
        replay_catalog_get(&s->replay, kv_str(ARCHIVE_NOTE_STANDBY), &note))
        s->row.role.omits_users = role_decode(note, &source) && source.omits_users;
    return was_archived && !s->row.role.omits_users ? own_row_copy(s, EXEC_ROW_ACCESS, changes) : err;
}

enum kv_err stage_reset(struct standby *s, bool is_new)
{
    struct role *role = &s->row.role;
    struct kv_buf changes = {};
    enum kv_err err = KV_OK;
    role->piece_count = role->applied_count = 0;
    for (struct role_pair *p = role->pairs; p < role->pairs + role->pair_count; p++)
        p->is_staged = p->is_behind = false;
    pieces_delete_put(&changes);
    if (is_new) err = own_row_copy(s, EXEC_ROW_FUNCTIONS, &changes);
    if (err == KV_OK && is_new && !role->omits_users) err = users_give_up(s, &changes);
    if (err == KV_OK) return role_write_changes(s->replay.link, &s->row, &changes);
    kv_buf_free(&changes);
    return err;
}

/* ---- storing ---- */

static void piece_name(uint32_t number, char out[NAME_BYTES])
{
    (void)snprintf(out, NAME_BYTES, ARCHIVE_ROLE_STAGED "%08x", number);
}

static void piece_put(struct standby *s, size_t size, struct kv_buf *changes)
{
    char name[NAME_BYTES];
    piece_name(s->stage.piece_count++, name);
    role_change_put(changes, name, kv_slice(kv_buf_slice(&s->stage.changes).data, size));
    kv_buf_free(&s->stage.last);
    kv_buf_append(&s->stage.last, kv_buf_slice(&s->stage.changes).data, size);
    kv_buf_consume(&s->stage.changes, size);
}

static enum kv_err pieces_store(struct loader *l)
{
    struct standby *s = container_of(l, struct standby, replay.loader);
    enum kv_err err = s->stage.changes.failed ? archive_no_memory(s->replay.link) : KV_OK;
    while (err == KV_OK && s->stage.changes.size > STAGE_PIECE_BYTES) {
        struct kv_buf changes = {};
        piece_put(s, STAGE_PIECE_BYTES, &changes);
        err = role_write_changes(s->replay.link, &s->row, &changes);
    }
    return err;
}

void stage_begin(struct standby *s)
{
    struct loader *l = &s->replay.loader;
    kv_buf_free(&s->stage.changes);
    kv_buf_free(&s->stage.last);
    s->stage.piece_count = s->row.role.piece_count;
    for (uint32_t i = 0; i < l->target_count; i++) l->targets[i].has_diverted = false;
    l->diverted = &s->stage.changes;
    l->relieve_diverted = pieces_store;
    l->is_loading = true; /* The replay must reveal nothing by itself. */
}

/* Appends the changes of the copy to the staged ones. */
static enum kv_err catalog_stage(struct standby *s)
{
    struct loader *l = &s->replay.loader;
    struct kv_buf aborts = {};
    l->diverted = &aborts;
    l->relieve_diverted = nullptr;
    enum kv_err err = replay_abort_staged(&s->replay);
    l->diverted = nullptr;
    if (err == KV_OK)
        err = aborts.failed ? archive_no_memory(s->replay.link)
                            : copy_compare(s, kv_buf_slice(&aborts), &s->stage.changes);
    kv_buf_free(&aborts);
    return err == KV_OK ? pieces_store(l) : err;
}

enum kv_err stage_commit(struct standby *s)
{
    struct replay *r = &s->replay;
    struct role *role = &s->row.role;
    struct kv_buf changes = {};
    bool was_whole = role->is_whole;
    r->loader.diverted = nullptr;
    enum kv_err err = catalog_stage(s);
    if (err != KV_OK) return err;
    if (s->stage.changes.size > 0) piece_put(s, s->stage.changes.size, &changes);
    for (struct role_pair *p = role->pairs; p < role->pairs + role->pair_count; p++) {
        const struct loader_target *t = loader_target(&r->loader, p->source);
        p->is_staged |= was_whole && (t->has_diverted || t->is_hidden != p->is_hidden);
        p->is_hidden = t->is_hidden;
    }
    role->piece_count = s->stage.piece_count;
    role->is_whole = true;
    if (role->state == ROLE_DEMOTED) role->state = ROLE_FOLLOWING;
    role->generation = r->base.generation;
    role->position = replay_position(r);
    if (r->last > role->anchor.sequence) role->anchor = (struct role_anchor){r->last, r->last_hash};
    role->keyspace_next = r->keyspace_next;
    role->moment_ms = r->moment_ms;
    return role_write_changes(s->replay.link, &s->row, &changes);
}

/* ---- applying ---- */

static enum kv_err row_queue(struct loader *l, const struct store_op *op)
{
    uint32_t id = kv_key_keyspace(op->kind == STORE_DELETE_RANGE ? op->range.from : op->row.key);
    for (struct loader_target *t = l->targets; t < l->targets + l->target_count; t++)
        if (t->id == id && !t->is_skipped) return loader_put_own(l, t, op);
    return KV_OK;
}

/* Takes the whole changes off `stream`. Those of the copy go into `copied`, unless that is NULL. */
static enum kv_err stream_take(struct standby *s, struct kv_buf *stream, struct kv_buf *copied)
{
    struct kv_slice rest = kv_buf_slice(stream), next = rest;
    enum kv_err err = stream->failed ? archive_no_memory(s->replay.link) : KV_OK;
    for (struct store_op op; err == KV_OK && txn_change_next(&next, &op); rest = next) {
        struct kv_slice key = op.kind == STORE_DELETE_RANGE ? op.range.from : op.row.key;
        if (key.size < sizeof(uint32_t)) return malformed(s);
        if (kv_key_keyspace(key) != KV_KEYSPACE_SYSTEM) {
            err = row_queue(&s->replay.loader, &op);
        } else if (copied != nullptr) {
            txn_change_put(copied, &op);
            err = copy_take(s, kv_key_user(KV_KEY_RANGE, key), op.row.value);
        }
    }
    kv_buf_consume(stream, stream->size - rest.size);
    return err;
}

static enum kv_err pieces_send(struct standby *s, uint32_t first, struct kv_buf *copied)
{
    struct loader *l = &s->replay.loader;
    struct kv_buf stream = {};
    enum kv_err err = KV_OK;
    l->is_loading = !MUTANT(standby_shows_rows_early);
    for (uint32_t n = first; err == KV_OK && n < s->row.role.piece_count; n++) {
        char name[NAME_BYTES];
        size_t size_before = stream.size;
        piece_name(n, name);
        if (n + 1 == s->stage.piece_count && s->stage.last.size > 0)
            kv_buf_append_slice(&stream, kv_buf_slice(&s->stage.last));
        else err = fetch_catalog_row(l->link, kv_str(name), &stream);
        if (err == KV_OK && stream.size == size_before && !stream.failed) /* A later process has applied it. */
            err = archive_fail(l->link, KV_CONDITION, "another process has taken the standby over");
        if (err == KV_OK) err = stream_take(s, &stream, copied);
        if (err == KV_OK) err = loader_relieve(l);
        if (err == KV_OK && copied != nullptr && copied->size > STAGE_PIECE_BYTES)
            err = role_write_changes(s->replay.link, &s->row, copied);
    }
    if (err == KV_OK && stream.size > 0) err = malformed(s);
    kv_buf_free(&stream);
    if (err == KV_OK) err = loader_flush(l);
    return err == KV_OK ? loader_announce(l, HOLD_READABLE) : err;
}

static bool has_staged(const struct role *role, bool is_behind)
{
    for (const struct role_pair *p = role->pairs; p < role->pairs + role->pair_count; p++)
        if (p->is_staged && p->is_behind == is_behind) return true;
    return false;
}

/* Applies pieces to the staged keyspaces that are behind, or to the other ones and the copy. */
static enum kv_err pass_run(struct standby *s, bool is_behind, struct kv_buf *changes)
{
    struct loader *l = &s->replay.loader;
    struct role *role = &s->row.role;
    struct role_pair *end = role->pairs + role->pair_count;
    bool borrows_targets = !s->has_begun;
    enum kv_err err = borrows_targets ? mirror_own_targets(s) : KV_OK;
    for (const struct role_pair *p = role->pairs; p < end; p++) {
        struct loader_target *t = loader_target(l, p->source);
        if (t != nullptr) t->is_skipped = !p->is_staged || p->is_behind != is_behind;
        if (t != nullptr) t->is_hidden = p->is_hidden;
    }
    l->absence_ms = ABSENCE_MS;
    if (err == KV_OK) err = pieces_send(s, is_behind ? 0 : role->applied_count, is_behind ? nullptr : changes);
    l->absence_ms = 0;
    for (struct role_pair *p = role->pairs; err == KV_OK && p < end; p++) {
        struct loader_target *t = loader_target(l, p->source);
        if (p->is_staged && p->is_behind == is_behind) p->is_staged = p->is_behind = t != nullptr && t->is_skipped;
        if (t != nullptr) t->is_skipped = false;
    }
    if (borrows_targets) mirror_remove_targets(s);
    if (!has_staged(role, true)) s->stage.retry_ms = 0;
    else if (is_behind || s->stage.retry_ms == 0) s->stage.retry_ms = archive_now_ms(l->link) + RETRY_MS;
    return err;
}

static enum kv_err progress_write(struct standby *s, struct kv_buf *changes)
{
    struct role *role = &s->row.role;
    if (role->piece_count > 0 && !has_staged(role, true) && role->applied_count == role->piece_count) {
        role->piece_count = role->applied_count = 0;
        pieces_delete_put(changes);
    }
    return role_write_changes(s->replay.link, &s->row, changes);
}

enum kv_err stage_apply(struct standby *s)
{
    struct role *role = &s->row.role;
    struct kv_buf changes = {};
    bool has_work = role->applied_count < role->piece_count || has_staged(role, false);
    if (!role->is_whole || (!has_work && (!s->needs_users || !s->has_begun))) return KV_OK;
    enum kv_err err = has_work ? pass_run(s, false, &changes) : KV_OK;
    if (err != KV_OK) {
        kv_buf_free(&changes);
        return err;
    }
    role->applied_count = role->piece_count;
    if (s->has_begun) users_put(s, &changes);
    return progress_write(s, &changes);
}

enum kv_err stage_retry(struct standby *s)
{
    struct role *role = &s->row.role;
    struct kv_buf changes = {};
    if (!has_staged(role, true)) return KV_OK;
    enum kv_err err = KV_OK;
    if (archive_now_ms(s->replay.link) >= s->stage.retry_ms) {
        err = pass_run(s, true, nullptr);
        if (err == KV_OK) err = progress_write(s, &changes);
    }
    if (err != KV_OK || role->piece_count < STAGE_PIECES_MAX || role->state != ROLE_FOLLOWING) return err;
    return archive_fail(s->replay.link, KV_UNAVAILABLE,
                        "the standby waits for a keyspace that does not answer; next: kvctl doctor");
}

enum kv_err stage_abort_transactions(struct standby *s)
{
    struct kv_buf stream = {};
    kv_buf_append_slice(&stream, copy_get(s, kv_str(ROW_ABORTS)));
    enum kv_err err = stream_take(s, &stream, nullptr);
    kv_buf_free(&stream);
    return err;
}
