#include "server/backup/archive/archive.h"
#include "server/backup/archive/role.h"
#include "server/commands/catalog/exec_access.h"
#include "server/commands/catalog/exec_scripts.h"
#include "server/commands/exec_command.h"
#include "server/commands/txn/txn_step.h"
#include "server/core/access_mirror.h"
#include "server/core/users.h"

/* What an ARCHIVENOTE of the role does to other rows, from ENTRY_ROLES on. protocol.h describes them. The entry that
 * changes the role also records it in the access table, because every node has a durable copy of that. */

static bool is_named(struct kv_slice key, const char *name)
{
    struct kv_key own;
    archive_note_key(name, &own);
    return kv_slice_eq(key, kv_key_slice(&own));
}

static bool is_of_role(struct kv_slice key)
{
    struct kv_key prefix;
    archive_note_key(ARCHIVE_ROLE_ROWS, &prefix);
    return key.size > prefix.size && key.size <= KV_SHORT_KEY_BYTES_MAX &&
           memcmp(key.data, prefix.bytes, prefix.size) == 0;
}

static bool is_well_formed(const struct store_op *op)
{
    if (op->row.class != STORE_DATA) return false;
    if (op->kind != STORE_DELETE_RANGE) return is_of_role(op->row.key) && op->row.sub.size == 0;
    return is_of_role(op->range.from) && is_of_role(op->range.to) && kv_slice_cmp(op->range.from, op->range.to) < 0;
}

static bool table_load(struct exec *x, const char *name, struct access_table *out)
{
    struct kv_key key;
    archive_note_key(name, &key);
    enum kv_err err = access_table_parse(archive_row_get(x, kv_key_slice(&key)), out);
    if (err != KV_OK) x->failed = err == KV_NO_MEMORY ? err : KV_CORRUPT;
    return x->failed == KV_OK;
}

static bool role_set(struct access_table *t, struct kv_slice note)
{
    struct archive_note n;
    bool is_drill = note.size > 0 && note.data[0] == ARCHIVE_MARK_DRILL;
    if (is_drill || (archive_note_decode(note, &n) && n.is_read_only)) {
        struct role role;
        bool has_own_keys = role_decode(note, &role) && !role_is_of_replay(&role);
        const char *word = is_drill ? ACCESS_DRILL : has_own_keys ? ACCESS_READ_ONLY : ACCESS_STANDBY;
        return access_table_put(t, (struct access_row){ACCESS_ROW_SETTING, {ACCESS_ROLE, word}});
    }
    (void)access_table_remove_where(t, ACCESS_ROW_SETTING, 0, ACCESS_ROLE);
    return true;
}

static bool fits(const struct access_table *t, size_t size_bytes)
{
    enum { VERSION_BYTES = 20 };
    uint32_t counts[ACCESS_KIND_COUNT] = {};
    for (uint32_t i = 0; i < t->count; i++) counts[t->rows[i].kind]++;
    return size_bytes + VERSION_BYTES <= ACCESS_TABLE_BYTES_MAX && counts[ACCESS_ROW_USER] <= USERS_MAX &&
           counts[ACCESS_ROW_LIMIT] <= ACCESS_LIMITS_MAX;
}

/* Undoes what has happened to the table since it was `saved`. `own` then borrows words from that. False: no memory. */
static bool table_revert(struct access_table *own, struct kv_slice own_text, struct access_table *saved)
{
    struct access_table present = {};
    bool has_memory = access_table_parse(own_text, &present) == KV_OK;
    access_table_remove_transient(&present);
    access_table_remove_transient(saved);
    has_memory = has_memory && access_mirror(own, &present, saved);
    const struct access_row *closed = access_table_find(own, ACCESS_ROW_CLOSED, nullptr, nullptr);
    if (closed != nullptr && access_table_find(saved, ACCESS_ROW_CLOSED, nullptr, nullptr) == nullptr)
        access_table_remove(own, closed);
    access_table_free(&present);
    return has_memory;
}

/* Saves the table when a drill begins, and reverts it when the cluster becomes read-only again. A drill that turns into
 * a real promotion keeps its users. False: no memory. */
static bool drill_update(struct applying *a, struct kv_slice note, struct access_table *own, struct kv_slice own_text,
                         struct access_table *saved)
{
    struct role role;
    struct kv_key key;
    if (!entry_has(a->x, ENTRY_DRILLS) || !role_decode(note, &role)) return true;
    archive_note_key(ARCHIVE_ROLE_DRILL, &key);
    bool was_drill = archive_row_get(a->x, kv_key_slice(&key)).size > 0;
    if (role.is_drill == was_drill) return true;
    if (was_drill && role_is_read_only(&role) &&
        (!table_load(a->x, ARCHIVE_ROLE_DRILL, saved) || !table_revert(own, own_text, saved)))
        return false;
    archive_row_put(a, kv_key_slice(&key), role.is_drill ? own_text : kv_str(""));
    return true;
}

/* `source_text` is the source's table, or NULL if that has not changed. Returns why it is refused, or NULL. */
static const char *access_update(struct applying *a, struct kv_slice note, const struct kv_slice *source_text)
{
    struct exec *x = a->x;
    struct access_table own = {}, before = {}, source = {}, saved = {};
    struct kv_buf old = {}, text = {};
    struct kv_key key;
    const char *why = nullptr;
    if (!table_load(x, EXEC_ROW_ACCESS, &own)) goto free;
    access_table_encode(&own, &old);
    if (source_text != nullptr) {
        enum kv_err err = access_table_parse(*source_text, &source);
        if (err != KV_OK && err != KV_NO_MEMORY) why = "the source's users do not parse";
        if (why != nullptr || !table_load(x, ARCHIVE_ROLE_COPY EXEC_ROW_ACCESS, &before)) goto free;
        text.failed = err != KV_OK || !access_mirror(&own, &before, &source);
    }
    if (source_text == nullptr && !old.failed) text.failed |= !drill_update(a, note, &own, kv_buf_slice(&old), &saved);
    text.failed |= !role_set(&own, note);
    if (!text.failed) access_table_encode(&own, &text);
    if (old.failed || text.failed || kv_slice_eq(kv_buf_slice(&old), kv_buf_slice(&text))) goto free;
    if (!fits(&own, text.size)) {
        why = "the standby's own users and limits leave no room for its source's; next: kvctl user remove";
        goto free;
    }
    own.version = own.version < x->clock_ms ? x->clock_ms : own.version + 1;
    kv_buf_clear(&text);
    access_table_encode(&own, &text);
    archive_note_key(EXEC_ROW_ACCESS, &key);
    if (!text.failed) archive_row_put(a, kv_key_slice(&key), kv_buf_slice(&text));
    a->changes_catalog = true;
free:
    if (x->failed == KV_OK && (old.failed || text.failed)) x->failed = KV_NO_MEMORY;
    kv_buf_free(&old);
    kv_buf_free(&text);
    access_table_free(&saved);
    access_table_free(&source);
    access_table_free(&before);
    access_table_free(&own);
    return why;
}

const char *archive_role_apply(struct applying *a, struct kv_slice note, struct kv_slice changes)
{
    struct kv_slice rest = changes, users = {};
    struct kv_key functions;
    bool has_users = false;
    for (struct store_op op; txn_change_next(&rest, &op);) {
        if (!is_well_formed(&op)) return "a change lies outside the rows of the role";
        if (op.kind == STORE_DELETE_RANGE || !is_named(op.row.key, ARCHIVE_ROLE_COPY EXEC_ROW_ACCESS)) continue;
        users = op.row.value;
        has_users = true;
    }
    if (rest.size > 0) return "the changes do not parse";
    const char *why = access_update(a, note, has_users ? &users : nullptr);
    archive_note_key(EXEC_ROW_FUNCTIONS, &functions);
    for (struct store_op op; why == nullptr && a->x->failed == KV_OK && txn_change_next(&changes, &op);) {
        if (op.kind == STORE_DELETE_RANGE) {
            exec_emit(a->x, &op);
            continue;
        }
        archive_row_put(a, op.row.key, op.row.value);
        if (is_named(op.row.key, ARCHIVE_ROLE_COPY EXEC_ROW_FUNCTIONS))
            archive_row_put(a, kv_key_slice(&functions), op.row.value);
    }
    return why;
}
