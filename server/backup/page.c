#include "server/backup/page.h"

#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/text.h"
#include "server/backup/keyed_page.h"
#include "server/cluster/keyspaces.h"
#include "server/commands/collection/backup_form.h"
#include "server/commands/strays.h"
#include "server/commands/types/pieces.h"
#include "server/request/node_command.h"
#include "storage/format/backup_record.h"
#include "storage/format/stored_row.h"

/* A row can take almost a whole frame, so one that is larger than a page gets a page of its own. */
enum { PAGE_BYTES = 1 << 20, ELEMENTS_RECORD_BYTES = 64 << 10 };
/* In a cursor, it stands for the prefix of an element whose second half is next. No key begins with it. */
static const uint8_t half_mark[] = {0xFF, 0xFF, 0xFF, 0xFF};

struct page {
    struct worker_job job;
    struct store_pin_read io;
    struct request *request; /* NULL: it has ended */
    enum kv_key_kind kind;
    enum store_class class;
    struct row_key from, to, element; /* `from` and `element` move on */
    bool is_full;
    struct kv_buf records;
    struct kv_arena plain_row, plain_element;
    struct kv_key_rule rule; /* the keyspace's if it may have strays, with its labels in `labels`; else zero */
    struct kv_arena labels;
    struct kv_buf stray_name;
};

/* ---- off the loop ---- */

static enum kv_err put_elements(struct page *p, const struct checkpoint_ops *ops, struct checkpoint_view *view,
                                struct kv_slice key, struct kv_slice user_key, const struct value *head)
{
    struct element_key prefix, end, kept, next;
    struct checkpoint_cursor *cursor;
    struct store_row row;
    struct kv_slice payload;
    element_prefix(p->kind, key, &prefix);
    element_key_set(&end, element_key_slice(&prefix));
    element_key_successor(&end);
    struct kv_range range = {element_key_slice(&prefix), element_key_slice(&end)};
    struct kv_slice from = row_key_slice(&p->element);
    bool is_halfway = from.size > sizeof half_mark && memcmp(from.data, half_mark, sizeof half_mark) == 0 &&
                      prefix.size + from.size - sizeof half_mark <= sizeof next.bytes;
    element_key_set(&next, kv_range_has(range, from) ? from : range.from);
    if (is_halfway) element_key_add(&next, kv_slice(from.data + sizeof half_mark, from.size - sizeof half_mark));
    enum kv_err err = ops->seek(view, STORE_ELEMENTS, element_key_slice(&next), &cursor);
    if (err != KV_OK) return err;
    size_t start = SIZE_MAX; /* of the open record */
    while (!p->is_full && (err = ops->next(cursor, &row)) == KV_OK && kv_range_has(range, row.key)) {
        struct kv_slice suffix = kv_slice(row.key.data + prefix.size, row.key.size - prefix.size);
        if (!element_suffix_for_backup(head, suffix, &kept)) continue;
        element_key_set(&next, row.key);
        kv_arena_reset(&p->plain_element);
        if (!stored_row_decode(STORE_ELEMENTS, row.key, &row.value, &p->plain_element)) err = KV_NO_MEMORY;
        if (err != KV_OK) break;
        p->is_full = p->records.size > 0 && p->records.size + row.value.size > PAGE_BYTES;
        if (p->is_full) break;
        err = row_unseal(row.key, row.value, &payload);
        if (err != KV_OK) break;
        if (backup_element_has_halves(user_key, payload)) {
            backup_put_half(&p->records, user_key, element_key_slice(&kept), payload, is_halfway);
            p->is_full = true;
            if (is_halfway) {
                element_key_advance(&next);
            } else {
                element_key_set(&next, kv_slice(half_mark, sizeof half_mark));
                element_key_add(&next, suffix);
            }
            break;
        }
        if (start == SIZE_MAX || p->records.size - start >= ELEMENTS_RECORD_BYTES + user_key.size)
            start = backup_record_begin(&p->records, BACKUP_ELEMENTS, user_key);
        if (!backup_form_put_element(&p->records, head, element_key_slice(&kept), payload)) {
            err = KV_CORRUPT;
            break;
        }
        backup_record_end(&p->records, start);
        element_key_advance(&next);
        p->is_full = p->records.size > PAGE_BYTES;
    }
    row_key_set(&p->element, p->is_full ? element_key_slice(&next) : kv_slice(NULL, 0));
    ops->close(cursor);
    return err == KV_NOT_FOUND ? KV_OK : err;
}

struct piece_reader {
    struct exec_state state;
    const struct checkpoint_ops *ops;
    struct checkpoint_view *view;
    struct kv_arena *memory;
};

static enum kv_err piece_read(struct exec_state *state, struct store_row *row)
{
    const struct piece_reader *r = container_of(state, struct piece_reader, state);
    enum kv_err err = r->ops->get(r->view, row->class, row->key, row->sub, &row->value);
    if (err != KV_OK) return err;
    r->ops->touch(row->value);
    kv_arena_reset(r->memory);
    return stored_row_decode(row->class, row->key, &row->value, r->memory) ? KV_OK : KV_NO_MEMORY;
}

static void pieces_read_ahead(struct exec_state *state, struct kv_range range)
{
    const struct piece_reader *r = container_of(state, struct piece_reader, state);
    if (r->ops->read_range_ahead != NULL) r->ops->read_range_ahead(r->view, STORE_ELEMENTS, range);
}

/* Saves the pieces as elements. Its head counts them, so that a restore notices a gap. */
static enum kv_err put_long_string(struct page *p, const struct checkpoint_ops *ops, struct checkpoint_view *view,
                                   struct kv_slice key, struct kv_slice user_key, const struct value *head)
{
    struct pieces pieces;
    struct checkpoint_cursor *cursor;
    struct store_row row;
    uint64_t count = 0;
    enum kv_err err =
        pieces_open(&pieces, p->kind, key, head) ? put_elements(p, ops, view, key, user_key, head) : KV_CORRUPT;
    if (err != KV_OK || p->is_full) return err;
    err = ops->seek(view, STORE_ELEMENTS, piece_key(&pieces, 0), &cursor);
    if (err != KV_OK) return err;
    struct kv_slice end = piece_key(&pieces, pieces_count(&pieces));
    while ((err = ops->next(cursor, &row)) == KV_OK && kv_slice_cmp(row.key, end) < 0) count++;
    ops->close(cursor);
    backup_form_put_string_head(&p->records, user_key, *head, &pieces, count);
    return err == KV_NOT_FOUND ? KV_OK : err;
}

static enum kv_err put_row(struct page *p, const struct checkpoint_ops *ops, struct checkpoint_view *view,
                           const struct store_row *row)
{
    struct kv_slice key = kv_key_user(p->kind, row->key), payload;
    struct value v;
    if (p->class == STORE_AP) {
        enum kv_err seal = row_unseal(row->key, row->value, &payload);
        backup_put_ap(&p->records, key, seal == KV_OK ? row->value : kv_slice(NULL, 0));
        return KV_OK;
    }
    enum kv_err err = value_read(row->key, row->value, &v);
    if (err != KV_OK || (v.flags & VALUE_FLAG_PLACEHOLDER) != 0) return err;
    key = stray_name_for_backup(&p->rule, row->key, value_user_key(p->kind, row->key, &v), &p->stray_name);
    if (p->stray_name.failed) return KV_NO_MEMORY;
    if (pieces_stay_apart(&v)) return put_long_string(p, ops, view, row->key, key, &v);
    if (value_has_pieces(&v)) {
        struct piece_reader reader = {
            {.get_passing = piece_read, .expect = pieces_read_ahead}, ops, view, &p->plain_element};
        err = pieces_join(&reader.state, p->kind, row->key, &v, &p->plain_row);
        if (err != KV_OK) return err == KV_NOT_FOUND ? KV_CORRUPT : err;
        v.flags &= (uint8_t)~VALUE_FLAGS_OF_PIECES;
    }
    if (head_has_rows(&v)) err = put_elements(p, ops, view, row->key, key, &v);
    if (!p->is_full && !backup_form_put_value(&p->records, key, v)) err = KV_CORRUPT;
    return err;
}

static enum kv_err page_read(struct store_pin_read *io, const struct checkpoint_ops *ops, struct checkpoint_view *view)
{
    struct page *p = container_of(io, struct page, io);
    struct checkpoint_cursor *cursor;
    struct store_row row;
    enum kv_err err = ops->seek(view, p->class, row_key_slice(&p->from), &cursor);
    if (err != KV_OK) return err;
    while ((err = ops->next(cursor, &row)) == KV_OK && kv_slice_cmp(row.key, row_key_slice(&p->to)) < 0) {
        p->is_full = p->records.size >= PAGE_BYTES;
        kv_arena_reset(&p->plain_row);
        if (p->is_full) break;
        err = stored_row_decode(p->class, row.key, &row.value, &p->plain_row) ? put_row(p, ops, view, &row)
                                                                              : KV_NO_MEMORY;
        if (p->is_full || err != KV_OK) break;
    }
    row_key_set(&p->from, p->is_full ? row.key : kv_slice(NULL, 0));
    ops->close(cursor);
    return err == KV_NOT_FOUND ? KV_OK : err;
}

static enum kv_err keyed_read(struct store_pin_read *io, const struct checkpoint_ops *ops, struct checkpoint_view *view)
{
    struct page *p = container_of(io, struct page, io);
    return keyed_page_read(&(struct keyed_page){ops, view, p->kind, &p->from, &p->element, row_key_slice(&p->to),
                                                &p->records, PAGE_BYTES});
}

/* ---- on the loop ---- */

static void discard(struct worker_job *j)
{
    struct page *p = container_of(j, struct page, job);
    kv_buf_free(&p->records);
    kv_arena_free(&p->plain_row);
    kv_arena_free(&p->plain_element);
    kv_arena_free(&p->labels);
    kv_buf_free(&p->stray_name);
    free(p);
}

static void abandon(struct request *r, void *holder)
{
    (void)r;
    ((struct page *)holder)->request = NULL;
}

static void put_key(struct kv_buf *out, const struct row_key *key)
{
    uint8_t size[2];
    le16_put(size, key->size);
    kv_buf_append(out, size, sizeof size);
    kv_buf_append_slice(out, row_key_slice(key));
}

static void reply_page(const struct page *p)
{
    struct kv_buf out = {0};
    put_key(&out, &p->from);
    put_key(&out, &p->element);
    kv_buf_append_slice(&out, kv_buf_slice(&p->records));
    out.failed |= p->records.failed;
    request_finish_bulk(p->request, &out);
    kv_buf_free(&out);
}

static void page_done(struct store_pin_read *io, enum kv_err err)
{
    struct page *p = container_of(io, struct page, io);
    if (p->request != NULL) request_resume(p->request, p);
    if (p->request != NULL && err == KV_OK) reply_page(p);
    else if (p->request != NULL && err == KV_NO_MEMORY) request_fail(p->request, KV_BUSY, "out of memory");
    else if (p->request != NULL) request_fail(p->request, err, "a row cannot be read");
    worker_job_end(&p->job);
    discard(&p->job);
}

static bool is_of_keyspace(struct kv_slice from, struct kv_slice to, const struct kv_keyspace *k)
{
    struct kv_key start, end;
    kv_key_start(k->kind, k->id, &start);
    kv_key_end(k->kind, k->id, &end);
    return kv_slice_cmp(from, kv_key_slice(&start)) >= 0 && kv_slice_cmp(to, kv_key_slice(&end)) <= 0;
}

/* The page is read off the loop, while the list of keyspaces may be replaced. False: out of memory. */
static bool keep_rule(struct page *p, const struct kv_key_rule *rule)
{
    if (!strays_are_possible(rule) || rule->label_count == 0) return true;
    struct kv_label *labels = kv_arena_alloc(&p->labels, rule->label_count * sizeof *labels);
    if (labels == NULL) return false;
    for (uint32_t i = 0; i < rule->label_count; i++) {
        labels[i] = (struct kv_label){kv_arena_copy(&p->labels, rule->labels[i].text), rule->labels[i].bucket};
        if (labels[i].text.data == NULL) return false;
    }
    p->rule = *rule;
    p->rule.labels = labels;
    return true;
}

void page_start(struct request *r, struct store_pin *pin, enum state_saving what)
{
    static const struct kv_keyspace catalog = {.id = KV_KEYSPACE_SYSTEM, .kind = KV_KEY_RANGE};
    const struct kv_slice *args = r->body.args + 3;
    uint64_t id = 0;
    const struct kv_keyspace *k = NULL;
    if (kv_parse_u64(args[0], &id) && id <= UINT32_MAX)
        k = id == KV_KEYSPACE_SYSTEM ? &catalog : keyspaces_find(r->w, (uint32_t)id);
    if (k == NULL || !is_of_keyspace(args[1], args[2], k)) {
        request_fail(r, KV_CONDITION, "a keyspace was dropped during the backup");
        return;
    }
    struct page *p = malloc(sizeof *p);
    if (p != NULL) {
        *p = (struct page){.job.discard = discard,
                           .io = {.run = what == STATE_KEYS ? page_read : keyed_read, .done = page_done},
                           .request = r,
                           .kind = k->kind,
                           .class = k->mode == KV_MODE_AP ? STORE_AP : STORE_DATA};
        row_key_set(&p->from, args[1]);
        row_key_set(&p->to, args[2]);
        row_key_set(&p->element, args[3]);
    }
    enum kv_err err = p == NULL || !keep_rule(p, &k->rule) ? KV_BUSY : store_pin_read(pin, &p->io);
    if (err != KV_OK) {
        if (p != NULL) discard(&p->job);
        request_fail(r, err, NULL);
        return;
    }
    worker_job_begin(r->w, &p->job);
    request_suspend(r, p, abandon);
}
