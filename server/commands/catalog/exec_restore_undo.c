#include <stdio.h>

#include "server/commands/catalog/exec_access.h"
#include "server/commands/catalog/exec_directory_impl.h"
#include "server/commands/catalog/exec_scripts.h"
#include "server/commands/catalog/restore_record.h"
#include "server/core/access_mirror.h"

/* Undoes what a restore has changed of the users and the functions. Each of the two is one row of partition 0, and the
 * restore keeps a copy of it from before its changes and one from after them. An undo takes back only what differs
 * between the copies and has not changed since, so it never revives a user whom the operator has removed. If the
 * restore's client died before the second copy, the present row stands in for that. */

enum copy : uint8_t { COPY_BEFORE, COPY_AFTER, COPIES };

struct undoable {
    const char *row;
    /* Appends `present` without the changes from `before` to `after`. False: out of memory, or a row is damaged. */
    bool (*revert)(const struct exec *x, struct kv_slice present, struct kv_slice before, struct kv_slice after,
                   struct kv_buf *out);
};

static bool users_revert(const struct exec *x, struct kv_slice present, struct kv_slice before, struct kv_slice after,
                         struct kv_buf *out)
{
    struct access_table own = {}, old = {}, new = {};
    bool ok = access_table_parse(present, &own) == KV_OK && access_table_parse(before, &old) == KV_OK &&
              access_table_parse(after, &new) == KV_OK && access_revert(&own, &old, &new);
    own.version = own.version < x->clock_ms ? x->clock_ms : own.version + 1;
    if (ok) access_table_encode(&own, out);
    access_table_free(&new);
    access_table_free(&old);
    access_table_free(&own);
    return ok;
}

/* ---- function libraries (txn/script/library.h) ---- */

struct stored_library {
    struct kv_slice name, encoded;
};

static struct kv_slice libraries_of(struct kv_slice row)
{
    struct resp_value header;
    return resp_next(&row, SIZE_MAX, &header) == KV_OK ? row : kv_str("");
}

static bool library_next(struct kv_slice *rest, struct stored_library *out)
{
    const uint8_t *start = rest->data;
    struct resp_value v;
    for (int64_t left = 1, index = 0; left > 0; left--, index++) {
        if (resp_next(rest, SIZE_MAX, &v) != KV_OK) return false;
        if (v.type == RESP_ARRAY && !v.is_null) left += v.number;
        if (index == 1) out->name = v.text;
    }
    out->encoded = kv_slice(start, (size_t)(rest->data - start));
    return true;
}

/* Returns the encoding of the library of that name, which is empty if there is none. */
static struct kv_slice library_find(struct kv_slice row, struct kv_slice name)
{
    struct stored_library l = {};
    for (struct kv_slice rest = libraries_of(row); library_next(&rest, &l);)
        if (kv_slice_eq(l.name, name)) return l.encoded;
    return kv_str("");
}

/* A restore adds and replaces libraries, but its undo also removes some, and can itself be undone. */
static bool functions_revert(const struct exec *, struct kv_slice present, struct kv_slice before,
                             struct kv_slice after, struct kv_buf *out)
{
    struct stored_library l = {};
    size_t count = 0;
    for (struct kv_slice rest = libraries_of(present); library_next(&rest, &l);) {
        if (kv_slice_eq(l.encoded, library_find(after, l.name))) l.encoded = library_find(before, l.name);
        kv_buf_append_slice(out, l.encoded);
        count += l.encoded.size > 0;
    }
    for (struct kv_slice rest = libraries_of(before); library_next(&rest, &l);) {
        if (library_find(after, l.name).size > 0 || library_find(present, l.name).size > 0) continue;
        kv_buf_append_slice(out, l.encoded);
        count++;
    }
    resp_insert_header(out, 0, RESP_SHAPE_ARRAY, count);
    return true;
}

/* ---- the copies ---- */

static const struct undoable undoables[] = {{EXEC_ROW_ACCESS, users_revert}, {EXEC_ROW_FUNCTIONS, functions_revert}};
static const struct undoable *const undoables_end = undoables + sizeof undoables / sizeof *undoables;

static bool copy_load(struct exec *x, uint32_t restore, const struct undoable *u, enum copy copy, struct exec_entry *e)
{
    char name[64];
    (void)snprintf(name, sizeof name, EXEC_ROW_UNDO "%u/%u/%s", restore, copy, u->row);
    return exec_load(x, kv_str(name), e);
}

static struct kv_slice payload_of(const struct exec_entry *e)
{
    return e->live ? e->value.payload : kv_str("");
}

/* limit.value does not apply to these rows. */
static bool row_put(struct exec *x, const struct exec_entry *e, struct kv_slice payload)
{
    return exec_put_row(x, &e->key, &(struct value){.type = VALUE_STRING, .payload = payload});
}

bool undo_keep_before(struct exec *x, uint32_t restore)
{
    struct exec_entry present, before;
    for (const struct undoable *u = undoables; u < undoables_end; u++)
        if (!exec_load(x, kv_str(u->row), &present) || !copy_load(x, restore, u, COPY_BEFORE, &before) ||
            (!before.live && !row_put(x, &before, payload_of(&present))))
            return false;
    return true;
}

bool undo_keep_after(struct exec *x, uint32_t restore)
{
    struct exec_entry present, before, after;
    for (const struct undoable *u = undoables; u < undoables_end; u++) {
        if (!exec_load(x, kv_str(u->row), &present) || !copy_load(x, restore, u, COPY_BEFORE, &before) ||
            !copy_load(x, restore, u, COPY_AFTER, &after))
            return false;
        if (!before.live || after.live) continue;
        bool has_changed = !kv_slice_eq(payload_of(&before), payload_of(&present));
        if (!(has_changed ? row_put(x, &after, payload_of(&present)) : exec_delete(x, &before.key))) return false;
    }
    return true;
}

bool undo_has_state(struct exec *x, uint32_t restore)
{
    struct exec_entry before;
    for (const struct undoable *u = undoables; u < undoables_end; u++)
        if (copy_load(x, restore, u, COPY_BEFORE, &before) && before.live) return true;
    return false;
}

static bool revert(struct exec *x, const struct undoable *u, uint32_t undone, uint32_t undo)
{
    struct exec_entry present, before, after, own[COPIES];
    struct kv_buf next = {};
    if (!exec_load(x, kv_str(u->row), &present) || !copy_load(x, undone, u, COPY_BEFORE, &before) ||
        !copy_load(x, undone, u, COPY_AFTER, &after) || !copy_load(x, undo, u, COPY_BEFORE, &own[COPY_BEFORE]) ||
        !copy_load(x, undo, u, COPY_AFTER, &own[COPY_AFTER]))
        return false;
    if (!before.live) return true;
    if (!u->revert(x, payload_of(&present), payload_of(&before), payload_of(after.live ? &after : &present), &next) ||
        next.failed)
        x->failed = KV_NO_MEMORY;
    bool ok = x->failed == KV_OK && row_put(x, &own[COPY_BEFORE], payload_of(&present)) &&
              row_put(x, &own[COPY_AFTER], kv_buf_slice(&next)) && row_put(x, &present, kv_buf_slice(&next));
    kv_buf_free(&next);
    return ok;
}

bool undo_revert(struct exec *x, uint32_t undone, uint32_t undo)
{
    for (const struct undoable *u = undoables; u < undoables_end; u++)
        if (!revert(x, u, undone, undo)) return false;
    return undo_forget(x, undone);
}

bool undo_forget(struct exec *x, uint32_t restore)
{
    struct exec_entry e;
    for (const struct undoable *u = undoables; u < undoables_end; u++)
        for (enum copy copy = 0; copy < COPIES; copy++)
            if (!copy_load(x, restore, u, copy, &e) || (e.live && !exec_delete(x, &e.key))) return false;
    return true;
}
