#include "tools/recovery/archive/fetch.h"

#include <stdio.h>
#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/mutant.h"
#include "server/commands/catalog/restore_record.h"
#include "server/commands/txn/txn_step.h"
#include "tools/recovery/archive/archiver.h"

/* An archiver's requests for streams and pages. No page is read while a stream is, so a page holds the effects of all
 * records before it in the archive. */
enum { WINDOW = 32, CALL_MS = 3000, PASSES_MAX = 64 };

static void call_set(struct archive_call *c, enum kv_op op, struct kv_slice key, struct archive_position p)
{
    kv_buf_clear(&c->own);
    archive_position_encode(&p, &c->own);
    c->op = op;
    c->args[0] = key;
    c->args[1] = kv_buf_slice(&c->own);
    c->arg_count = 2;
    c->timeout_ms = CALL_MS;
}

static void scan_set(struct archive_call *c, struct kv_range range, struct archive_position p)
{
    call_set(c, KV_OP_ARCHIVESCAN, range.from, p);
    c->args[2] = c->args[1];
    c->args[1] = range.to;
    c->arg_count = 3;
    c->timeout_ms = 0;
}

static enum kv_err page_of(struct archive_link *l, const struct archive_call *c, struct archive_page *out)
{
    if (c->err == KV_CURSOR_EXPIRED)
        return archive_fail(l, c->err, "the cluster has not kept all changes since the last round (archive.backlog)");
    if (c->err == KV_CONDITION) return KV_UNAVAILABLE; /* one partition keeps no stream, and the others go on */
    if (c->err != KV_OK || archive_page_decode(kv_buf_slice(&c->reply), out)) return c->err;
    return archive_bad_reply(l);
}

/* The page borrows from the call. */
static enum kv_err page_read(struct archive_link *l, struct archive_call *c, struct archive_page *out)
{
    return archive_call_run(l, c) == KV_CLOSED ? KV_CLOSED : page_of(l, c, out);
}

enum kv_err fetch_generation(struct archive_link *l, uint32_t *generation)
{
    struct archive_call c = {0};
    struct archive_page page = {0};
    struct kv_key key;
    kv_key_start(KV_KEY_RANGE, KV_KEYSPACE_SYSTEM, &key);
    call_set(&c, KV_OP_ARCHIVEREAD, kv_key_slice(&key), (struct archive_position){0});
    enum kv_err err = page_read(l, &c, &page);
    *generation = archive_generation(page.clock);
    archive_call_free(&c);
    return err;
}

enum kv_err fetch_sync_one(struct archive_link *l, struct kv_slice key, uint32_t generation)
{
    struct archive_call c = {0};
    call_set(&c, KV_OP_ARCHIVESYNC, key, (struct archive_position){.generation = generation});
    enum kv_err err = archive_call_run(l, &c);
    archive_call_free(&c);
    return err;
}

enum kv_err fetch_hold(struct archive_link *l, struct kv_slice key, enum hold_state *state)
{
    struct archive_call c = {0};
    struct archive_page page = {0};
    call_set(&c, KV_OP_ARCHIVEREAD, key, (struct archive_position){0});
    enum kv_err err = page_read(l, &c, &page);
    *state = (enum hold_state)(page.epoch % HOLD_STATES);
    archive_call_free(&c);
    return err;
}

enum kv_err fetch_partition(struct archive_link *l, struct kv_key *key, struct fetched_partition *out)
{
    struct archive_call c = {};
    struct archive_page page = {};
    call_set(&c, KV_OP_ARCHIVEREAD, kv_key_slice(key), (struct archive_position){});
    enum kv_err err = page_read(l, &c, &page);
    if (err == KV_OK && (page.to.size > sizeof key->bytes || kv_slice_cmp(page.to, kv_key_slice(key)) <= 0))
        err = archive_bad_reply(l);
    out->is_closed = err == KV_OK && page.epoch == HOLD_LOADING;
    out->version_epoch = page.bytes.size == sizeof(uint32_t) ? le32_get(page.bytes.data) : 0;
    if (err == KV_OK) archive_key_set(key, page.to);
    archive_call_free(&c);
    return err;
}

enum kv_err fetch_count_closed(struct archive_link *l, const struct kv_keyspace *k, uint32_t *partitions,
                               uint32_t *closed)
{
    struct kv_key at, end;
    enum kv_err err = KV_OK;
    kv_key_start(k->kind, k->id, &at);
    kv_key_end(k->kind, k->id, &end);
    for (*partitions = *closed = 0; err == KV_OK && kv_slice_cmp(kv_key_slice(&at), kv_key_slice(&end)) < 0;) {
        struct fetched_partition p;
        err = fetch_partition(l, &at, &p);
        ++*partitions;
        *closed += p.is_closed;
    }
    return err;
}

enum kv_err fetch_rows(struct archive_link *l, enum store_class class, struct kv_range range, uint32_t patience_ms,
                       enum kv_err (*each)(void *context, const struct store_row *row), void *context)
{
    struct archive_position p = {.epoch = class, .offset = ARCHIVE_SCAN_ANY_GENERATION};
    struct archive_call c = {.patience_ms = patience_ms};
    struct element_key from;
    enum kv_err err = KV_OK;
    element_key_set(&from, range.from);
    while (err == KV_OK && kv_slice_cmp(element_key_slice(&from), range.to) < 0) {
        struct archive_page page = {0};
        scan_set(&c, (struct kv_range){element_key_slice(&from), range.to}, p);
        err = page_read(l, &c, &page);
        if (err == KV_OK && (page.from.size > STORE_KEY_BYTES_MAX || kv_slice_cmp(page.from, c.args[0]) <= 0))
            err = archive_bad_reply(l);
        for (struct store_op op; err == KV_OK && txn_change_next(&page.bytes, &op);) err = each(context, &op.row);
        if (err == KV_OK) element_key_set(&from, page.from);
    }
    archive_call_free(&c);
    return err;
}

struct catalog_reader {
    enum kv_err (*each)(void *context, struct kv_slice name, struct kv_slice value);
    void *context;
};

static enum kv_err catalog_row_take(void *context, const struct store_row *row)
{
    const struct catalog_reader *reader = context;
    struct value v;
    if (value_read(row->key, row->value, &v) != KV_OK) return KV_OK;
    return reader->each(reader->context, value_user_key(KV_KEY_RANGE, row->key, &v), v.payload);
}

enum kv_err fetch_catalog_rows(struct archive_link *l, struct kv_range names,
                               enum kv_err (*each)(void *context, struct kv_slice name, struct kv_slice value),
                               void *context)
{
    struct kv_key start, end;
    enum kv_err err = kv_key_encode(&kv_key_rule_system, names.from, &start);
    if (err == KV_OK) err = kv_key_encode(&kv_key_rule_system, names.to, &end);
    assert(err == KV_OK);
    return fetch_rows(l, STORE_DATA, (struct kv_range){kv_key_slice(&start), kv_key_slice(&end)}, 0, catalog_row_take,
                      &(struct catalog_reader){each, context});
}

static enum kv_err value_append(void *out, struct kv_slice, struct kv_slice value)
{
    kv_buf_append_slice(out, value);
    return KV_OK;
}

enum kv_err fetch_catalog_row(struct archive_link *l, struct kv_slice name, struct kv_buf *out)
{
    uint8_t next[KV_SHORT_KEY_BYTES_MAX] = {0};
    assert(name.size < sizeof next);
    memcpy(next, name.data, name.size);
    return fetch_catalog_rows(l, (struct kv_range){name, kv_slice(next, name.size + 1)}, value_append, out);
}

enum kv_err fetch_discover(struct archiver *a, struct archive_keyspace *k, bool must_be_empty)
{
    struct archive_link *l = a->link;
    struct archive_position first = {.generation = a->chunk.state.generation};
    struct archive_call c = {0};
    struct archive_page page = {0};
    struct kv_key key, end;
    enum kv_err err = KV_OK;
    kv_key_start(k->kind, k->id, &key);
    kv_key_end(k->kind, k->id, &end);
    while (err == KV_OK && kv_slice_cmp(kv_key_slice(&key), kv_key_slice(&end)) < 0) {
        call_set(&c, KV_OP_ARCHIVEREAD, kv_key_slice(&key), first);
        err = page_read(l, &c, &page);
        if (err == KV_NO_FEED && (err = fetch_sync_one(l, c.args[0], first.generation)) == KV_OK)
            err = page_read(l, &c, &page);
        if (err == KV_OK && must_be_empty && page.origin != ARCHIVE_BEGAN_EMPTY)
            err = archive_fail(l, KV_CURSOR_EXPIRED, "keyspace %s had keys before its changes were kept", k->name);
        struct archive_cursor *cursor = err == KV_OK ? archive_cursor_insert(k, k->count) : NULL;
        if (err == KV_OK && cursor == NULL) err = archive_no_memory(l);
        if (cursor == NULL) break;
        cursor->from = key;
        cursor->epoch = page.epoch;
        archive_key_set(&key, page.to.size == 0 ? kv_key_slice(&end) : page.to);
        cursor->to = key;
    }
    archive_call_free(&c);
    return err;
}

/* ---- streams ---- */

static bool is_report(const struct archive_record *r)
{
    struct kv_slice changes = r->changes;
    struct store_op op;
    return !r->is_hold && txn_change_next(&changes, &op) && changes.size == 0 && archive_report_is_changed_by(&op);
}

static void swap_note(struct archiver *a, const struct restore_record *swap, uint64_t time_ms)
{
    if (swap == nullptr || swap->is_cancelled || swap->id == a->last_swap) return;
    if (swap->phase != RESTORE_OPENING && swap->phase != RESTORE_CLEARING) return;
    a->last_swap = swap->id;
    for (const struct restore_part *p = swap->parts; p < swap->parts + swap->part_count; p++) {
        struct archive_event e = {.time_ms = time_ms - 1, .kind = ARCHIVE_EVENT_RESTORE};
        (void)snprintf(e.keyspace, sizeof e.keyspace, "%.*s", (int)p->name.size, (const char *)p->name.data);
        if (p->keeping != RESTORE_REFILLS) kv_buf_append(&a->restore_events, &e, sizeof e);
    }
}

/* Finds the records of the catalog by which a swap replaces keys, and those that replace an AP keyspace. */
static void restores_watch(struct archiver *a, const struct archive_record *r)
{
    struct kv_slice changes = r->changes;
    struct kv_key key, ids;
    archive_note_key(EXEC_ROW_RESTORES, &key);
    archive_note_key(EXEC_ROW_IDS, &ids);
    for (struct store_op op; !r->is_hold && txn_change_next(&changes, &op);) {
        if (op.kind != STORE_PUT || op.row.class != STORE_DATA) continue;
        a->has_ap_swap |= op.row.key.size > ids.size && memcmp(op.row.key.data, ids.bytes, ids.size) == 0;
        if (!kv_slice_eq(op.row.key, kv_key_slice(&key))) continue;
        struct kv_arena arena = {};
        struct restore_list list;
        struct value v;
        enum kv_err err = value_read(op.row.key, op.row.value, &v);
        if (err == KV_OK) err = restore_list_decode(v.payload, &arena, &list);
        if (err == KV_OK) swap_note(a, restore_list_swapping(&list), r->time_ms);
        a->restore_events.failed |= err == KV_NO_MEMORY;
        kv_arena_free(&arena);
    }
}

static void records_put(struct archiver *a, uint32_t keyspace, const uint8_t *from, const uint8_t *to)
{
    if (from == to) return;
    struct archive_frame f = {ARCHIVE_FRAME_RECORDS, keyspace, kv_slice(from, (size_t)(to - from))};
    archive_frame_put(&a->frames, &f);
    a->changed_ms = archive_now_ms(a->link);
}

/* Whole records go into frames, and the rest waits for the next page. The archiver's own reports are left out, or no
 * cluster would ever be idle. */
static enum kv_err page_take(struct archiver *a, struct archive_keyspace *k, uint32_t index,
                             const struct archive_page *page)
{
    struct archive_cursor *c = &k->cursors[index];
    kv_buf_append_slice(&c->partial, page->bytes);
    if (c->partial.failed) return archive_no_memory(a->link);
    struct kv_slice rest = kv_buf_slice(&c->partial);
    const uint8_t *unwritten = rest.data, *start = rest.data;
    for (struct archive_record r; archive_record_next(&rest, &r); start = rest.data) {
        c->clock_ms = r.time_ms;
        if (r.flushes && (k->flush_ms == 0 || r.time_ms < k->flush_ms)) k->flush_ms = r.time_ms;
        if (k->id == KV_KEYSPACE_SYSTEM) restores_watch(a, &r);
        if (k->id != KV_KEYSPACE_SYSTEM || !is_report(&r)) continue;
        records_put(a, k->id, unwritten, start);
        unwritten = rest.data;
    }
    records_put(a, k->id, unwritten, start);
    struct kv_slice whole = kv_slice(kv_buf_slice(&c->partial).data, c->partial.size - rest.size);
    c->offset += whole.size;
    k->fetched_bytes += whole.size;
    if (rest.size == 0) kv_buf_free(&c->partial);
    else kv_buf_consume(&c->partial, whole.size);
    if (!page->is_last) return KV_OK;
    if (rest.size > 0) return archive_fail(a->link, KV_CURSOR_EXPIRED, "a stream ends inside a record");
    c->clock_ms = archive_time_ms(page->clock);
    c->is_at_head = true;
    if (page->epoch == 0 || archive_cursor_follow(k, index, page)) return KV_OK;
    return archive_no_memory(a->link);
}

struct window {
    struct archive_call calls[WINDOW];
    struct {
        struct archive_keyspace *keyspace;
        uint32_t index;
    } of[WINDOW];
    uint32_t count;
    bool reads; /* else it syncs */
};

/* The calls are in descending order, so that a split or a merge moves no cursor that is yet to be looked at. */
static enum kv_err window_run(struct archiver *a, struct window *w)
{
    enum kv_err err = archive_calls_run(a->link, w->calls, w->count);
    for (uint32_t i = 0; i < w->count && err == KV_OK; i++) {
        const struct archive_call *c = &w->calls[i];
        struct archive_page page = {0};
        err = w->reads ? page_of(a->link, c, &page) : c->err;
        if (err == KV_OK && w->reads) {
            err = page_take(a, w->of[i].keyspace, w->of[i].index, &page);
        } else if (archive_is_transient(err)) {
            memcpy(a->trouble, a->link->why, sizeof a->trouble);
            w->of[i].keyspace->cursors[w->of[i].index].is_at_head = true;
            w->of[i].keyspace->is_unavailable = true;
            err = KV_OK;
        }
    }
    w->count = 0;
    return err == KV_OK ? archiver_write_if_full(a) : err;
}

static enum kv_err pass_run(struct archiver *a, struct window *w, uint32_t first, uint32_t end, bool *has_asked)
{
    enum kv_err err = KV_OK;
    for (uint32_t n = end; n-- > first && err == KV_OK;) {
        struct archive_keyspace *k = &a->cursors.keyspaces[n];
        if (archive_keyspace_is_pending(k)) continue;
        for (uint32_t i = k->count; i-- > 0 && err == KV_OK;) {
            struct archive_cursor *c = &k->cursors[i];
            if (!w->reads) c->is_at_head = false;
            if (c->is_at_head || c->awaits_merge) continue;
            struct archive_position p = {a->chunk.state.generation, c->epoch, c->offset + c->partial.size};
            if (!w->reads) p = (struct archive_position){p.generation, c->stored_epoch, c->stored_offset};
            call_set(&w->calls[w->count], w->reads ? KV_OP_ARCHIVEREAD : KV_OP_ARCHIVESYNC, kv_key_slice(&c->from), p);
            w->of[w->count].keyspace = k;
            w->of[w->count++].index = i;
            *has_asked = true;
            if (w->count == WINDOW) err = window_run(a, w);
        }
    }
    return err == KV_OK ? window_run(a, w) : err;
}

enum kv_err fetch_streams(struct archiver *a, uint32_t first, uint32_t end)
{
    struct window *w = calloc(1, sizeof *w);
    if (w == NULL) return archive_no_memory(a->link);
    bool has_asked = false;
    for (uint32_t i = first; i < end; i++)
        a->cursors.keyspaces[i].is_unavailable = archive_keyspace_is_pending(&a->cursors.keyspaces[i]);
    enum kv_err err = pass_run(a, w, first, end, &has_asked);
    w->reads = true;
    for (uint32_t pass = 0; err == KV_OK && has_asked && pass < PASSES_MAX; pass++) {
        has_asked = false;
        err = pass_run(a, w, first, end, &has_asked);
    }
    a->has_more |= has_asked;
    for (uint32_t i = 0; i < WINDOW; i++) archive_call_free(&w->calls[i]);
    free(w);
    return err;
}

/* ---- bases ---- */

/* Keyspaces are scanned in the order of their ids, so those that come and go meanwhile disturb nothing. */
static const struct archive_keyspace *keyspace_to_scan(struct archiver *a)
{
    const struct archive_keyspace *next = NULL, *all = a->cursors.keyspaces;
    for (const struct archive_keyspace *k = all; k < all + a->cursors.count; k++)
        if (k->id >= a->scan.keyspace && !archive_keyspace_is_omitted(k) && (next == NULL || k->id < next->id))
            next = k;
    if (next != NULL && next->id != a->scan.keyspace) {
        a->scan.keyspace = next->id;
        a->scan.class_index = a->scan.from.size = 0;
    }
    return next;
}

static void hold_put(struct archiver *a, uint32_t keyspace, struct kv_range range)
{
    struct kv_buf bytes = {0};
    archive_hold_encode(&(struct archive_hold){true, range}, &bytes);
    struct archive_record r = {.is_hold = true, .changes = kv_buf_slice(&bytes)};
    archive_frame_put_record(&a->frames, ARCHIVE_FRAME_PAGE, keyspace, &r);
    a->frames.failed |= bytes.failed;
    kv_buf_free(&bytes);
}

/* Removes the secret of the cluster's pairing from a page of the catalog. The rest lies in `scratch`. */
static struct kv_slice secret_remove(struct kv_slice changes, struct kv_buf *scratch)
{
    struct kv_key key;
    archive_note_key(ARCHIVE_ROLE_PAIRING, &key);
    for (struct store_op op; txn_change_next(&changes, &op);)
        if (!kv_slice_eq(op.row.key, kv_key_slice(&key))) txn_change_put(scratch, &op);
    kv_buf_append_slice(scratch, changes);
    return kv_buf_slice(scratch);
}

enum kv_err fetch_page(struct archiver *a)
{
    static const enum store_class classes[] = {STORE_DATA, STORE_ELEMENTS, STORE_LOCKS, STORE_DEDUP};
    const struct archive_keyspace *k = keyspace_to_scan(a);
    struct archive_call c = {0};
    struct archive_page page = {0};
    struct kv_key start, end;
    if (k == NULL) return KV_NOT_FOUND;
    kv_key_start(k->kind, k->id, &start);
    kv_key_end(k->kind, k->id, &end);
    if (a->scan.from.size == 0) element_key_set(&a->scan.from, kv_key_slice(&start));
    struct archive_position p = {.generation = a->chunk.state.generation, .epoch = classes[a->scan.class_index]};
    uint32_t class_count = a->scan.is_restart ? 1 : sizeof classes / sizeof classes[0];
    if (a->scan.is_restart && k->id != KV_KEYSPACE_SYSTEM) p.epoch = STORE_LOCKS;
    scan_set(&c, (struct kv_range){element_key_slice(&a->scan.from), kv_key_slice(&end)}, p);
    enum kv_err err = page_read(a->link, &c, &page);
    if (err == KV_OK && page.from.size > STORE_KEY_BYTES_MAX) err = archive_bad_reply(a->link);
    if (err == KV_OK) {
        if (page.epoch != 0) hold_put(a, k->id, (struct kv_range){c.args[0], page.from});
        struct kv_buf scratch = {};
        if (k->id == KV_KEYSPACE_SYSTEM) page.bytes = secret_remove(page.bytes, &scratch);
        if (a->scan.is_restart && p.epoch == STORE_LOCKS && MUTANT(archive_restart_lacks_locks)) page.bytes.size = 0;
        if (page.bytes.size > 0)
            archive_frame_put_record(&a->frames, ARCHIVE_FRAME_PAGE, k->id,
                                     &(struct archive_record){.changes = page.bytes});
        a->frames.failed |= scratch.failed;
        kv_buf_free(&scratch);
        archive_clock_raise(&a->scan.latest_ms, archive_time_ms(page.clock));
        bool is_done = kv_slice_cmp(page.from, kv_key_slice(&end)) >= 0;
        element_key_set(&a->scan.from, is_done ? kv_slice(NULL, 0) : page.from);
        a->scan.class_index += is_done;
        a->scan.keyspace += a->scan.class_index == class_count;
        a->scan.class_index %= class_count;
    }
    archive_call_free(&c);
    return err;
}
