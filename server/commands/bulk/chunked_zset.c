#include <stdlib.h>

#include "client/base/endian.h"
#include "server/commands/bulk/chunked.h"
#include "server/commands/collection/zset.h"

/* Ranges of sorted sets. Removing one copies the other members. */

enum { SORTABLE_BYTES = 8, TIE_BYTES = SORTABLE_BYTES + ELEMENT_NAME_BYTES, SIZE_BYTES = 4 };

/* ---- walking in order ---- */

void zset_walk_open(struct zset_walk *w, struct collection *c, uint64_t low, uint64_t high, bool is_descending)
{
    struct zset_cursor cursor;
    zset_cursor_open(&cursor, c, is_descending, 0);
    zset_cursor_scores(&cursor, low, high);
    w->reader = chunk_reader_open(&cursor.rows);
    w->is_descending = is_descending;
    if (w->tied == NULL) w->tied = chunks_buffer(c->x);
    if (w->order == NULL) w->order = chunks_buffer(c->x);
}

static struct member member_of(struct element e)
{
    struct kv_slice name = element_take_name(&e, SORTABLE_BYTES);
    return (struct member){name, e.payload};
}

/* `tied` holds the start of the subkey that its members share, then for each the size of its name, the name and the
 * score. False: the row is not of this tie. */
static bool tie_add(struct zset_walk *w, struct element e)
{
    uint8_t size[SIZE_BYTES];
    if (e.subkey.size <= TIE_BYTES || w->tied->failed) return false;
    if (w->tied->size == 0) kv_buf_append(w->tied, e.subkey.data, TIE_BYTES);
    else if (memcmp(kv_buf_slice(w->tied).data, e.subkey.data, TIE_BYTES) != 0) return false;
    struct member m = member_of(e);
    le32_put(size, (uint32_t)m.name.size);
    kv_buf_append(w->tied, size, sizeof size);
    kv_buf_append_slice(w->tied, m.name);
    kv_buf_append_slice(w->tied, m.payload);
    return true;
}

/* Fills `order` with the tied members, the first one last. They point into `tied`, which is cleared but not written
 * until all have been taken. */
static void tie_sort(struct zset_walk *w)
{
    struct kv_slice tied = kv_buf_slice(w->tied);
    for (size_t at = TIE_BYTES; at < tied.size;) {
        struct member m = {.name = kv_slice(tied.data + at + SIZE_BYTES, le32_get(tied.data + at))};
        m.payload = kv_slice(m.name.data + m.name.size, MEMBER_SCORE_BYTES);
        kv_buf_append(w->order, &m, sizeof m);
        at += SIZE_BYTES + m.name.size + MEMBER_SCORE_BYTES;
    }
    struct members all = {(void *)w->order->data, w->order->size / sizeof(struct member)};
    members_sort_by_name(all);
    if (!w->is_descending) members_reverse(all);
    kv_buf_clear(w->tied);
}

bool zset_walk_next(struct exec *x, struct zset_walk *w, struct member *out)
{
    struct element e;
    if (!chunks_have_room(x) || !chunks_expect(x, x->chunks->walked)) return false;
    if (w->order->size == 0) {
        bool has_row;
        while ((has_row = chunk_reader_peek(x, w->reader, &e)) && tie_add(w, e)) chunk_reader_skip(w->reader);
        if (w->tied->failed) x->failed = KV_NO_MEMORY;
        if (!chunks_go_on(x) || (!has_row && w->tied->size == 0)) return false;
        if (w->tied->size > 0) tie_sort(w);
        if (w->order->failed) x->failed = KV_NO_MEMORY;
        if (!exec_is_running(x)) return false;
    }
    x->chunks->walked++;
    if (w->order->size == 0) {
        chunk_reader_skip(w->reader);
        *out = member_of(e);
    } else {
        w->order->size -= sizeof *out;
        memcpy(out, w->order->data + w->order->size, sizeof *out);
    }
    return true;
}

/* ---- commands ---- */

struct selecting {
    struct zset_walk walk;
    struct zset_builder builder;
    uint64_t skipped, count;
};

static bool is_selected(struct selecting *p, const struct zset_selection *s, struct member m)
{
    uint64_t score = zset_sortable(member_score(m.payload));
    if (p->count == s->count_max || score < s->low || score > s->high) return false;
    if (s->has_name != NULL && !s->has_name(s->context, m.name)) return false;
    bool is_skipped = p->skipped < s->skipped;
    p->skipped += is_skipped;
    p->count += !is_skipped;
    return !is_skipped;
}

void chunked_zset_store(struct collection *source, struct kv_slice target_key, struct zset_selection s)
{
    struct exec *x = source->x;
    struct collection target;
    struct selecting *p = chunks_state(x, sizeof *p);
    if (p == NULL || !chunks_target_open(x, target_key, VALUE_ZSET, &target)) return;
    if (p->walk.reader == NULL) zset_walk_open(&p->walk, source, s.low, s.high, s.is_descending);
    p->builder.is_by_score = true;
    for (struct member m; p->count < s.count_max && zset_walk_next(x, &p->walk, &m);)
        if (is_selected(p, &s, m)) zset_builder_add(&p->builder, &target, m.name, member_score(m.payload));
    zset_builder_end(&p->builder, &target);
    chunks_target_store(&target);
}

void chunked_zset_remove(struct collection *c, struct kv_slice key, struct zset_selection s)
{
    struct exec *x = c->x;
    struct collection target;
    struct selecting *p = chunks_state(x, sizeof *p);
    if (p == NULL || !chunks_expect(x, c->head.count) || !chunks_target_open(x, key, VALUE_ZSET, &target)) return;
    if (p->walk.reader == NULL) zset_walk_open(&p->walk, c, 0, UINT64_MAX, s.is_descending);
    p->builder.is_by_score = true;
    for (struct member m; zset_walk_next(x, &p->walk, &m);)
        if (!is_selected(p, &s, m)) zset_builder_add(&p->builder, &target, m.name, member_score(m.payload));
    zset_builder_end(&p->builder, &target);
    target.flags |= c->flags & COLLECTION_FLAG_LARGE;
    if (!chunks_target_close(&target)) return;
    resp_put_integer(x->reply, (int64_t)p->count);
    if (p->count > 0) collection_save_until(&target, c->entry.value.expire_ms);
}
