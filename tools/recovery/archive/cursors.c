#include "tools/recovery/archive/cursors.h"

#include <stdlib.h>

#include "client/wire/feed.h"

void archive_key_set(struct kv_key *key, struct kv_slice bytes)
{
    assert(bytes.size <= sizeof key->bytes);
    key->size = (uint16_t)bytes.size;
    if (bytes.size > 0) memmove(key->bytes, bytes.data, bytes.size);
}

struct archive_keyspace *archive_keyspace_add(struct archive_cursors *c)
{
    struct archive_keyspace *all = realloc(c->keyspaces, (c->count + 1) * sizeof *all);
    if (all == NULL) return NULL;
    c->keyspaces = all;
    all[c->count] = (struct archive_keyspace){0};
    return &all[c->count++];
}

bool archive_keyspace_is_pending(const struct archive_keyspace *k)
{
    return k->count == 1 && k->cursors[0].epoch == 0;
}

bool archive_keyspace_is_omitted(const struct archive_keyspace *k)
{
    return k->count == 0;
}

bool archive_cursors_omit(const struct archive_cursors *c)
{
    for (uint32_t i = 0; i < c->count; i++)
        if (archive_keyspace_is_omitted(&c->keyspaces[i])) return true;
    return false;
}

void archive_keyspace_clear(struct archive_keyspace *k)
{
    for (uint32_t i = 0; i < k->count; i++) kv_buf_free(&k->cursors[i].partial);
    free(k->cursors);
    k->cursors = NULL;
    k->count = 0;
}

void archive_keyspace_remove(struct archive_cursors *c, uint32_t index)
{
    struct archive_keyspace *k = &c->keyspaces[index];
    archive_keyspace_clear(k);
    memmove(k, k + 1, (--c->count - index) * sizeof *k);
}

void archive_cursors_free(struct archive_cursors *c)
{
    while (c->count > 0) archive_keyspace_remove(c, c->count - 1);
    free(c->keyspaces);
    *c = (struct archive_cursors){0};
}

struct archive_cursor *archive_cursor_insert(struct archive_keyspace *k, uint32_t index)
{
    struct archive_cursor *all = realloc(k->cursors, (k->count + 1) * sizeof *all);
    if (all == NULL) return NULL;
    k->cursors = all;
    memmove(all + index + 1, all + index, (k->count++ - index) * sizeof *all);
    all[index] = (struct archive_cursor){0};
    return &all[index];
}

uint64_t archive_keyspace_clock_ms(const struct archive_keyspace *k)
{
    uint64_t clock_ms = UINT64_MAX;
    for (uint32_t i = 0; i < k->count; i++)
        if (k->cursors[i].clock_ms < clock_ms) clock_ms = k->cursors[i].clock_ms;
    return clock_ms;
}

static void merge_join(struct archive_keyspace *k, uint32_t left_index)
{
    struct archive_cursor *left = &k->cursors[left_index], *right = left + 1;
    if (!left->awaits_merge || !left->is_left || !right->awaits_merge || right->is_left || left->epoch != right->epoch)
        return;
    left->to = right->to;
    left->awaits_merge = left->is_at_head = false;
    kv_buf_free(&right->partial);
    memmove(right, right + 1, (--k->count - left_index - 1) * sizeof *right);
}

bool archive_cursor_follow(struct archive_keyspace *k, uint32_t index, const struct archive_page *page)
{
    if (page->to.size > 0 && archive_cursor_insert(k, index + 1) == NULL) return false;
    struct archive_cursor *c = &k->cursors[index];
    c->epoch = page->epoch;
    c->offset = c->stored_offset = c->stored_epoch = 0;
    c->is_at_head = false;
    if (page->to.size > 0) {
        c[1] = (struct archive_cursor){.to = c->to, .epoch = c->epoch, .clock_ms = c->clock_ms};
        archive_key_set(&c->to, page->to);
        c[1].from = c->to;
        return true;
    }
    c->awaits_merge = true;
    c->is_left = kv_slice_eq(page->from, kv_key_slice(&c->from));
    if (c->is_left && index + 1 < k->count) merge_join(k, index);
    else if (!c->is_left && index > 0) merge_join(k, index - 1);
    return true;
}

void archive_cursors_mark_stored(struct archive_cursors *c)
{
    for (struct archive_keyspace *k = c->keyspaces; k < c->keyspaces + c->count; k++)
        for (struct archive_cursor *at = k->cursors; at < k->cursors + k->count; at++) {
            at->stored_epoch = at->awaits_merge ? 0 : at->epoch;
            at->stored_offset = at->offset;
        }
}

void archive_cursors_encode(const struct archive_cursors *c, struct kv_buf *out)
{
    kv_feed_put_number(out, c->resume_ms);
    for (const struct archive_keyspace *k = c->keyspaces; k < c->keyspaces + c->count; k++) {
        kv_feed_put_number(out, k->id);
        kv_feed_put_number(out, k->kind);
        kv_feed_put_bytes(out, kv_str(k->name));
        kv_feed_put_number(out, k->count);
        for (const struct archive_cursor *at = k->cursors; at < k->cursors + k->count; at++) {
            kv_feed_put_bytes(out, kv_key_slice(&at->to));
            kv_feed_put_number(out, at->epoch);
            kv_feed_put_number(out, at->offset);
            kv_feed_put_number(out, at->clock_ms);
            kv_feed_put_number(out, at->awaits_merge ? 1U + at->is_left : 0);
        }
    }
}

static bool keyspace_decode(struct kv_feed_input *in, struct archive_keyspace *k)
{
    k->id = (uint32_t)kv_feed_get_number(in, UINT32_MAX - 1);
    k->kind = (enum kv_key_kind)kv_feed_get_number(in, KV_KEY_LIST);
    struct kv_slice name = kv_feed_get_bytes(in, KV_NAME_BYTES_MAX);
    if (name.size > 0) memcpy(k->name, name.data, name.size);
    for (uint64_t left = kv_feed_get_number(in, KV_PARTITIONS_MAX); left > 0 && !in->failed; left--) {
        struct archive_cursor *at = archive_cursor_insert(k, k->count);
        if (at == NULL) return false;
        if (k->count > 1) at->from = at[-1].to;
        else kv_key_start(k->kind, k->id, &at->from);
        archive_key_set(&at->to, kv_feed_get_bytes(in, KV_KEY_BYTES_MAX));
        at->epoch = (uint32_t)kv_feed_get_number(in, INT32_MAX);
        at->offset = kv_feed_get_number(in, INT64_MAX);
        at->clock_ms = kv_feed_get_number(in, ARCHIVE_TIME_MS_MAX);
        uint64_t merge = kv_feed_get_number(in, 2);
        at->awaits_merge = merge != 0;
        at->is_left = merge == 2;
    }
    return !in->failed;
}

bool archive_cursors_decode(struct kv_slice bytes, struct archive_cursors *out)
{
    struct kv_feed_input in = {.rest = bytes};
    out->resume_ms = kv_feed_get_number(&in, ARCHIVE_TIME_MS_MAX);
    while (!in.failed && in.rest.size > 0) {
        struct archive_keyspace *k = archive_keyspace_add(out);
        if (k == NULL || !keyspace_decode(&in, k)) return false;
    }
    archive_cursors_mark_stored(out);
    return !in.failed;
}
