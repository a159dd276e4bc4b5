#include "server/backup/restore/swap_impl.h"

#include "client/base/endian.h"
#include "client/base/text.h"
#include "server/backup/archive/archive.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/commands/txn/txn_step.h"
#include "server/commands/types/pieces.h"

/* The phases of a swap. A *sweep* gives every partition of the parts a hold, and a *copy* moves their rows by pages.
 *
 * (1) Every request carries the record's step in its fencing token, so a late one cannot undo a later step.
 * (2) A request may be repeated. Rows leave a source only behind the stored cursor.
 * (3) Elements come before their heads, so the feed's event for a head finds the whole string. */
enum {
    STALL_SECONDS = 20,                /* A swap that stalls for so long, and has deleted nothing, is cancelled. */
    PAGE_STRING_BYTES = 4 << 20,       /* of the long strings whose heads are in one page */
    WHOLE_ELEMENT_BYTES_MAX = 8 << 20, /* A larger element might not fit into a log entry, and goes in halves. */
    SOURCE_TRIM_BYTES = 16 << 20,
    ID_BYTES = sizeof(uint32_t),
};
static const enum store_class classes[] = {STORE_ELEMENTS, STORE_DATA, STORE_DEDUP};
enum { CLASS_COUNT = sizeof classes / sizeof classes[0] };
#define TEXT(s) (int)(s).size, (s).size == 0 ? "" : (const char *)(s).data

/* ---- keys and requests ---- */

static void key_make(uint32_t keyspace, struct kv_slice suffix, struct element_key *out)
{
    be32_put(out->bytes, keyspace);
    out->size = ID_BYTES;
    element_key_add(out, suffix);
}

static struct kv_slice suffix_of(struct kv_slice key)
{
    return kv_slice(key.data + ID_BYTES, key.size - ID_BYTES);
}

struct span { /* a range of one keyspace */
    struct element_key from, to;
};

/* The part's range in that keyspace, from `at` on unless that is empty. */
static struct span span_of(const struct kv_keyspace *k, const struct restore_part *p, struct kv_slice at)
{
    struct span out;
    struct kv_key bound;
    key_make(k->id, at.size > 0 ? at : p->from, &out.from);
    key_make(k->id, p->to, &out.to);
    kv_key_start(k->kind, k->id, &bound);
    if (out.from.size == ID_BYTES) element_key_set(&out.from, kv_key_slice(&bound));
    kv_key_end(k->kind, k->id, &bound);
    if (out.to.size == ID_BYTES) element_key_set(&out.to, kv_key_slice(&bound));
    return out;
}

/* Returns a prefix of the key that is no longer than a partition boundary, and so routes to the same partition. */
static struct kv_slice routing_key(struct kv_slice key)
{
    return kv_slice(key.data, key.size < KV_KEY_BYTES_MAX ? key.size : KV_KEY_BYTES_MAX);
}

/* Sends ARCHIVELOAD, and frees the changes. With SWAP_NONE nothing waits for the answer. */
static void load(struct swap *s, const struct restore_record *r, enum swap_call call, const struct span *span,
                 enum hold_state state, struct kv_buf *changes)
{
    char digits[21];
    uint64_t hold =
        (r->token + HOLD_ROUND_OF_SWAP + 2 * r->step + s->progress.has_first_half) * HOLD_STATES + state; /* (1) */
    const struct kv_slice args[] = {routing_key(element_key_slice(&span->from)), element_key_slice(&span->to),
                                    kv_slice(digits, kv_format_i64((int64_t)hold, digits)), kv_buf_slice(changes)};
    if (changes->failed) swap_pause(s);
    else if (call == SWAP_NONE) swap_tell(s, KV_OP_ARCHIVELOAD, args, 4);
    else swap_call(s, call, KV_OP_ARCHIVELOAD, args, 4);
    kv_buf_free(changes);
}

static void deletion_put(struct kv_buf *changes, enum store_class class, struct kv_slice from, struct kv_slice to)
{
    txn_change_put(changes, &(struct store_op){.kind = STORE_DELETE_RANGE, .row.class = class, .range = {from, to}});
}

static void step_store(struct swap *s, const struct restore_record *r, enum restore_phase phase,
                       struct restore_cursor cursor)
{
    swap_record(s, "STEP", (struct restore_record){.id = r->id, .step = r->step, .phase = phase, .cursor = cursor});
}

/* NULL: the keyspace is AP, or was dropped. */
static const struct kv_keyspace *cp_keyspace(const struct swap *s, uint32_t id)
{
    const struct kv_keyspace *k = keyspaces_find(s->w, id);
    return k != nullptr && k->mode == KV_MODE_CP ? k : nullptr;
}

/* Returns whether the last request has met a partition that a later loader holds, or that was given up. */
static bool is_displaced(const struct swap *s)
{
    return s->err == KV_CONDITION || s->err == KV_CURSOR_EXPIRED;
}

/* Returns whether the last request can never succeed. */
static bool is_refused(const struct swap *s)
{
    return is_displaced(s) || s->err == KV_BAD_ARGUMENT || s->err == KV_TOO_BIG;
}

/* Cancels the restore if the last request has failed for good, or for too long while that is harmless. */
static bool gives_up(struct swap *s, const struct restore_record *r, const struct restore_part *p)
{
    bool is_stalled =
        r->phase <= RESTORE_SAVING && env_now_ns(s->w->env) - s->progress.since_ns > KV_SECONDS(STALL_SECONDS);
    if (r->is_cancelled || r->phase == RESTORE_OPENING || (!is_refused(s) && !is_stalled)) return false;
    swap_cancel(s, r, "keyspace %.*s: %.*s", TEXT(p->name),
                TEXT(s->reply.size > 0 ? kv_buf_slice(&s->reply) : kv_str(kv_err_text(s->err))));
    return true;
}

/* ---- sweeps ---- */

/* Returns whether the part goes on refusing commands after the swap. It lacks keys if the swap has turned back without
 * a saved copy. If the cluster has become a standby meanwhile, the follower holds it. */
static bool stays_closed(const struct swap *s, const struct restore_record *r, const struct restore_part *p)
{
    bool has_lost_copy = p->source != 0 && cp_keyspace(s, p->source) == nullptr;
    return (r->is_cancelled && (p->keeping == RESTORE_REFILLS || has_lost_copy)) || archive_is_replayed(s->w);
}

/* Returns the keyspace of the sweep's present side, or NULL if this phase leaves that alone. A source is closed too, or
 * its keys could expire between two pages. */
static const struct kv_keyspace *swept(const struct swap *s, const struct restore_record *r)
{
    const struct restore_part *p = &r->parts[s->progress.side / 2];
    if (s->progress.side % 2 == 1) return r->phase == RESTORE_CLOSING ? cp_keyspace(s, p->source) : nullptr;
    if (r->phase == RESTORE_CLOSING && p->keeping == RESTORE_REFILLS) return nullptr;
    return r->phase == RESTORE_OPENING && stays_closed(s, r, p) ? nullptr : cp_keyspace(s, p->target);
}

static struct span sweep_rest(const struct swap_progress *at, const struct restore_record *r,
                              const struct kv_keyspace *k)
{
    return span_of(k, &r->parts[at->side / 2], at->at.size > 0 ? suffix_of(kv_key_slice(&at->at)) : kv_str(""));
}

/* While the targets open, a partition that does not answer is passed over, so that it keeps no other closed. */
static void sweep_take(struct swap *s, const struct restore_record *r, const struct kv_keyspace *k)
{
    struct swap_progress *at = &s->progress;
    struct span span = sweep_rest(at, r, k);
    struct kv_slice next = kv_buf_slice(&s->reply);
    if (s->err != KV_OK && r->phase != RESTORE_OPENING && !is_refused(s)) return;
    if (s->err != KV_OK) {
        const struct partition *p = map_find(s->w, element_key_slice(&span.from));
        next = p != nullptr ? kv_key_slice(&map_descriptor(p)->to) : kv_str("");
        at->has_rest |= !is_refused(s);
    }
    bool is_done = next.size <= ID_BYTES || next.size > sizeof at->at.bytes ||
                   kv_slice_cmp(next, element_key_slice(&span.to)) >= 0;
    at->at.size = is_done ? 0 : (uint16_t)next.size;
    at->side += is_done;
    if (!is_done) memcpy(at->at.bytes, next.data, next.size);
}

static void sweep(struct swap *s, const struct restore_record *r, enum swap_call answered, enum hold_state state)
{
    struct swap_progress *at = &s->progress;
    const struct kv_keyspace *k = answered == SWAP_HOLD ? swept(s, r) : nullptr;
    if (k != nullptr && s->err != KV_OK && gives_up(s, r, &r->parts[at->side / 2])) return;
    if (k != nullptr) sweep_take(s, r, k);
    for (; at->side < 2 * r->part_count && (k = swept(s, r)) == nullptr; at->side++) at->at.size = 0;
    if (k == nullptr || at->side == 2 * r->part_count) {
        if (at->has_rest) swap_pause(s);
        else step_store(s, r, r->phase + 1, (struct restore_cursor){0});
        at->side = 0;
        at->has_rest = false;
        return;
    }
    struct kv_buf changes = {0};
    struct span span = sweep_rest(at, r, k);
    for (uint32_t i = 0; r->phase == RESTORE_CLEARING && i < CLASS_COUNT; i++)
        deletion_put(&changes, classes[i], element_key_slice(&span.from), element_key_slice(&span.to));
    load(s, r, SWAP_HOLD, &span, state, &changes);
}

/* ---- copies ---- */

struct copy {
    const struct restore_part *part;
    struct restore_cursor cursor;
    const struct kv_keyspace *from, *to; /* `to` is NULL if the part is only checked for keys */
};

/* Finds the first part, from the stored cursor on, that has rows to copy. False: there is none. */
static bool copy_find(const struct swap *s, const struct restore_record *r, struct copy *c)
{
    bool saves = r->phase == RESTORE_SAVING;
    c->cursor = r->cursor;
    c->cursor.has_saved_keys = false;
    for (; c->cursor.part < r->part_count; c->cursor = (struct restore_cursor){.part = c->cursor.part + 1}) {
        const struct restore_part *p = c->part = &r->parts[c->cursor.part];
        const struct kv_keyspace *target = cp_keyspace(s, p->target);
        c->from = saves ? target : cp_keyspace(s, p->source);
        c->to = saves ? cp_keyspace(s, p->saved) : target;
        if (target == nullptr || c->cursor.class_index >= CLASS_COUNT) continue;
        if (saves ? p->keeping <= RESTORE_FINDS_NONE : p->source != 0 && (c->from != nullptr || !r->is_cancelled))
            return true;
    }
    return false;
}

static void scan(struct swap *s, const struct copy *c)
{
    struct kv_buf position = {0};
    struct span span = span_of(c->from, c->part, c->cursor.key);
    archive_position_encode(
        &(struct archive_position){.epoch = classes[c->cursor.class_index], .offset = ARCHIVE_SCAN_ANY_GENERATION},
        &position);
    const struct kv_slice args[] = {element_key_slice(&span.from), element_key_slice(&span.to),
                                    kv_buf_slice(&position)};
    if (position.failed) swap_pause(s);
    else swap_call(s, SWAP_SCAN, KV_OP_ARCHIVESCAN, args, 3);
    kv_buf_free(&position);
}

/* Stores the cursor behind a page. `end` is a key of keyspace `k`. */
static void page_finish(struct swap *s, const struct restore_record *r, const struct copy *c,
                        const struct kv_keyspace *k, struct kv_slice end)
{
    struct span span = span_of(k, c->part, c->cursor.key);
    struct restore_cursor next = c->cursor;
    bool is_done = kv_slice_cmp(end, element_key_slice(&span.to)) >= 0;
    next.key = is_done ? kv_str("") : suffix_of(end);
    next.class_index += is_done;
    next.has_saved_keys = s->progress.page_has_keys;
    step_store(s, r, r->phase, next);
}

static void half_put(struct swap_progress *at, struct store_op op, struct kv_buf *changes)
{
    uint8_t offset[sizeof(uint32_t)];
    struct kv_slice whole = op.row.value;
    size_t half = whole.size / 2;
    le32_put(offset, (uint32_t)half);
    at->is_first_half = !at->has_first_half;
    op.row.value = at->is_first_half ? kv_slice(whole.data, half) : kv_slice(whole.data + half, whole.size - half);
    if (!at->is_first_half) op.row.sub = kv_slice(offset, sizeof offset);
    txn_change_put(changes, &op);
}

/* Gives the rows of a page the id of their destination, and ends the page early if its heads stand for many bytes. */
static void page_convert(struct swap *s, const struct copy *c, struct archive_page page, struct kv_buf *changes)
{
    struct swap_progress *at = &s->progress;
    uint32_t id = c->to != nullptr ? c->to->id : c->from->id;
    uint64_t string_bytes = 0;
    struct element_key key;
    key_make(id + (kv_key_keyspace(page.from) != c->from->id), suffix_of(page.from), &at->page_end);
    at->page_has_keys = at->is_first_half = false;
    for (struct store_op op; txn_change_next(&page.bytes, &op);) {
        key_make(id, suffix_of(op.row.key), &key);
        bool is_halved = op.row.class == STORE_ELEMENTS && op.row.value.size > WHOLE_ELEMENT_BYTES_MAX;
        if (string_bytes > PAGE_STRING_BYTES || (is_halved && changes->size > 0)) {
            at->page_end = key;
            return;
        }
        if (op.row.class == STORE_DATA) {
            struct value v;
            struct pieces pieces;
            value_peek(op.row.value, &v);
            at->page_has_keys |= (v.flags & VALUE_FLAG_PLACEHOLDER) == 0;
            if (value_is_string_head(&v) && pieces_open(&pieces, c->from->kind, op.row.key, &v))
                string_bytes += pieces.size;
        }
        op.row.key = element_key_slice(&key);
        if (is_halved) half_put(at, op, changes);
        else txn_change_put(changes, &op);
    }
}

static void page_load(struct swap *s, const struct restore_record *r, const struct copy *c)
{
    struct archive_page page;
    struct kv_buf changes = {0};
    if (!archive_page_decode(kv_buf_slice(&s->reply), &page) || page.from.size < ID_BYTES ||
        page.from.size > STORE_KEY_BYTES_MAX) {
        swap_pause(s);
        return;
    }
    page_convert(s, c, page, &changes);
    if (c->to != nullptr && (changes.size > 0 || changes.failed)) {
        struct span span = span_of(c->to, c->part, c->cursor.key);
        s->moved_bytes += changes.size;
        load(s, r, SWAP_LOAD, &span, r->phase == RESTORE_SAVING ? HOLD_READABLE : HOLD_LOADING, &changes);
        return;
    }
    kv_buf_free(&changes);
    if (s->progress.page_has_keys) swap_cancel(s, r, "a client has written to keyspace %.*s", TEXT(c->part->name));
    else page_finish(s, r, c, c->to != nullptr ? c->to : c->from, element_key_slice(&s->progress.page_end));
}

/* (2). It spares the room for a second copy. The source of an undo is the last copy of its keys, so it stays whole. */
static void source_trim(struct swap *s, const struct restore_record *r, const struct copy *c)
{
    if (r->phase != RESTORE_MOVING || r->is_cancelled || r->undoes != 0 || s->moved_bytes < SOURCE_TRIM_BYTES) return;
    struct span rest = span_of(c->from, c->part, c->cursor.key), span = span_of(c->from, c->part, kv_str(""));
    const struct partition *p = map_find(s->w, element_key_slice(&rest.from));
    struct kv_buf changes = {0};
    if (p == nullptr || c->cursor.key.size == 0) return;
    struct kv_slice first = kv_key_slice(&map_descriptor(p)->from);
    if (kv_slice_cmp(first, element_key_slice(&span.from)) > 0) element_key_set(&span.from, first);
    if (kv_slice_cmp(element_key_slice(&span.from), element_key_slice(&rest.from)) >= 0) return;
    deletion_put(&changes, classes[c->cursor.class_index], element_key_slice(&span.from),
                 element_key_slice(&rest.from));
    s->moved_bytes = 0;
    load(s, r, SWAP_NONE, &span, HOLD_LOADING, &changes);
}

/* A swap that turns back passes over a partition that was given up meanwhile, or that a later loader holds. That
 * partition also refuses to be opened. */
static bool partition_skip(struct swap *s, const struct restore_record *r, const struct copy *c)
{
    if (!r->is_cancelled || !is_displaced(s) || c->to == nullptr) return false;
    struct span span = span_of(c->to, c->part, c->cursor.key);
    const struct partition *p = map_find(s->w, element_key_slice(&span.from));
    if (p != nullptr) page_finish(s, r, c, c->to, kv_key_slice(&map_descriptor(p)->to));
    return p != nullptr;
}

static void copy(struct swap *s, const struct restore_record *r, enum swap_call answered)
{
    struct copy c;
    if (!copy_find(s, r, &c)) {
        step_store(s, r, r->phase + 1, (struct restore_cursor){0});
    } else if (c.cursor.part != r->cursor.part) {
        step_store(s, r, r->phase, c.cursor);
    } else if (c.from == nullptr || (c.to == nullptr && c.part->keeping == RESTORE_KEEPS)) {
        swap_cancel(s, r, "a hidden keyspace was dropped");
    } else if ((answered == SWAP_SCAN || answered == SWAP_LOAD) && s->err != KV_OK) {
        if (!gives_up(s, r, c.part) && !partition_skip(s, r, &c)) scan(s, &c);
    } else if (answered == SWAP_SCAN) {
        page_load(s, r, &c);
    } else if (answered == SWAP_LOAD && s->progress.is_first_half) {
        s->progress.has_first_half = true;
        scan(s, &c);
    } else if (answered == SWAP_LOAD && c.to != nullptr) {
        struct kv_slice loaded = kv_buf_slice(&s->reply), end = element_key_slice(&s->progress.page_end);
        page_finish(s, r, &c, c.to, kv_slice_cmp(loaded, end) < 0 ? loaded : end);
    } else {
        source_trim(s, r, &c);
        scan(s, &c);
    }
}

void swap_advance(struct swap *s, const struct restore_record *r)
{
    enum swap_call answered = s->progress.call;
    s->progress.call = SWAP_NONE;
    switch (r->phase) {
    case RESTORE_CLOSING: sweep(s, r, answered, HOLD_READABLE); return;
    case RESTORE_CLEARING: sweep(s, r, answered, HOLD_LOADING); return;
    case RESTORE_OPENING: sweep(s, r, answered, HOLD_RELEASED); return;
    case RESTORE_SAVING:
    case RESTORE_MOVING: copy(s, r, answered); return;
    case RESTORE_LOADING:
    case RESTORE_ENDED: break;
    }
    assert(false);
}
