#include "client/wire/resp.h"
#include "server/keys/feed/feed_segment.h"
#include "storage/store/store_iterator.h"

/* FEEDREAD at the leader. It is a linearizable read, so a position beyond the head was never given out. */

void feed_query_encode(const struct feed_query *q, struct kv_buf *out)
{
    kv_feed_put_number(out, q->epoch);
    kv_feed_put_number(out, q->offset);
    kv_feed_put_number(out, q->version);
    kv_feed_put_number(out, q->wait_ms);
}

bool feed_query_decode(struct kv_slice bytes, struct feed_query *out)
{
    struct kv_feed_input in = {.rest = bytes};
    out->epoch = (uint32_t)kv_feed_get_number(&in, UINT32_MAX);
    out->offset = kv_feed_get_number(&in, INT64_MAX);
    out->version = kv_feed_get_number(&in, UINT64_MAX);
    out->wait_ms = (uint32_t)kv_feed_get_number(&in, UINT32_MAX);
    return !in.failed;
}

static void page_reply(struct exec *x, const struct feed_page *page)
{
    struct kv_buf bytes = {0};
    kv_feed_put_number(&bytes, page->is_last);
    kv_feed_put_number(&bytes, page->epoch);
    kv_feed_put_bytes(&bytes, page->from);
    kv_feed_put_bytes(&bytes, page->to);
    kv_feed_put_number(&bytes, page->offset);
    kv_buf_append_slice(&bytes, page->events);
    if (bytes.failed) x->reply->failed = true;
    resp_put_bulk(x->reply, kv_buf_slice(&bytes));
    kv_buf_free(&bytes);
}

bool feed_page_decode(struct kv_slice bytes, struct feed_page *out)
{
    struct resp_value bulk;
    if (resp_next(&bytes, SIZE_MAX, &bulk) != KV_OK || bulk.type != RESP_BULK) return false;
    struct kv_feed_input in = {.rest = bulk.text};
    out->is_last = kv_feed_get_number(&in, 1) != 0;
    out->epoch = (uint32_t)kv_feed_get_number(&in, UINT32_MAX);
    out->from = kv_feed_get_bytes(&in, KV_KEY_BYTES_MAX);
    out->to = kv_feed_get_bytes(&in, KV_KEY_BYTES_MAX);
    out->offset = kv_feed_get_number(&in, INT64_MAX);
    out->events = in.rest;
    return !in.failed;
}

static bool is_current(const struct group *g, struct kv_slice segment, uint32_t epoch)
{
    return epoch == g->descriptor.range_epoch && kv_slice_eq(segment, kv_key_slice(&g->descriptor.from));
}

bool feed_log_is_at_head(struct group *g, struct kv_slice segment, const struct feed_query *q)
{
    struct exec x = {0};
    struct segment s;
    return g->descriptor.feed_ms != 0 && !hold_is_retired(g->descriptor.hold) && is_current(g, segment, q->epoch) &&
           segment_open(&s, g, &x, segment, q->epoch) && s.head == q->offset;
}

/* Appends a page of events from *offset on, and moves that behind them. False: no event begins there. */
static bool events_read(const struct segment *s, uint64_t *offset, struct kv_buf *out)
{
    struct segment_key keys[2];
    struct store_iterator it;
    struct store_row row;
    struct kv_slice event;
    uint64_t at = 0;
    store_iterator_open(&it, s->store, STORE_FEED, segment_range(s, *offset, keys), STORE_ASCENDING);
    while (*offset < s->head && out->size < FEED_PAGE_BYTES && !out->failed) {
        enum kv_err err = store_iterator_next(&it, &row);
        if (err == KV_NO_MEMORY) out->failed = true;
        else if (err != KV_OK && err != KV_NOT_FOUND) s->x->failed = err;
        if (err != KV_OK || !segment_event(s, &row, &at, &event) || at != *offset) break;
        kv_feed_put_bytes(out, event);
        *offset += event.size;
    }
    store_iterator_close(&it);
    return out->size > 0 || out->failed;
}

static void refuse(struct kv_reply *reply, enum kv_err err, const char *why)
{
    reply->err = err;
    reply->detail = kv_str(why);
}

static void segment_read(const struct segment *s, uint64_t offset, bool is_retired, struct kv_reply *reply)
{
    struct kv_buf events = {0};
    if (offset < s->floor) {
        refuse(reply, KV_CURSOR_EXPIRED, "");
    } else if (offset > s->head || (offset < s->head && !events_read(s, &offset, &events))) {
        refuse(reply, KV_BAD_ARGUMENT, "");
    } else if (events.failed) {
        refuse(reply, KV_BUSY, "out of memory");
    } else {
        struct feed_page page = {.is_last = offset == s->head, .events = kv_buf_slice(&events)};
        if (page.is_last && MUTANT(feed_tail_skipped) && s->next_epoch != 0) page.events.size = 0;
        if (page.is_last) {
            page.epoch = s->next_epoch;
            page.from = s->next_from;
            page.to = s->split_at;
            page.offset = is_retired ? FEED_RETIRED : 0;
        }
        page_reply(s->x, &page);
    }
    kv_buf_free(&events);
}

/* Replies with the start of the newest listing that began at that key. */
static void listing_find(struct group *g, struct exec *x, struct kv_slice anchor, struct kv_reply *reply)
{
    struct feed_page page = {.from = anchor};
    struct segment s;
    for (bool has_anchor = segment_open(&s, g, x, anchor, 0); has_anchor && segment_next_at_anchor(&s, g);) {
        if (s.first_to.size == 0) continue;
        page.epoch = segment_epoch(&s);
        page.to = s.first_to;
        page.offset = s.listing_offset;
    }
    if (page.epoch == 0) refuse(reply, KV_CURSOR_EXPIRED, "");
    else page_reply(x, &page);
}

void feed_log_read(struct group *g, struct exec *x, const struct kv_slice *args, struct kv_reply *reply)
{
    const struct descriptor *d = &g->descriptor;
    struct kv_range range = {kv_key_slice(&d->from), kv_key_slice(&d->to)};
    struct feed_query q;
    struct segment s;
    *reply = (struct kv_reply){.phase = KV_PHASE_READ};
    if (!feed_query_decode(args[2], &q) || q.epoch > d->range_epoch) {
        refuse(reply, KV_BAD_ARGUMENT, "");
    } else if (!kv_range_has(range, args[0])) {
        refuse(reply, KV_BUSY, "the partition has been split");
    } else if (d->feed_ms == 0) {
        refuse(reply, d->feed_version < q.version ? KV_BUSY : KV_NO_FEED, "");
    } else if (q.epoch == 0 && q.offset == FEED_AT_LISTING) {
        listing_find(g, x, args[0], reply);
    } else if (!segment_open(&s, g, x, q.epoch == 0 ? range.from : args[0], q.epoch == 0 ? d->range_epoch : q.epoch)) {
        refuse(reply, KV_CONDITION, "");
    } else if (q.epoch == 0) {
        page_reply(x,
                   &(struct feed_page){.epoch = d->range_epoch, .from = range.from, .to = range.to, .offset = s.head});
    } else if (s.next_epoch == 0 && !is_current(g, args[0], q.epoch)) { /* deleted, or ended while the feed was off */
        refuse(reply, KV_CURSOR_EXPIRED, "");
    } else {
        segment_read(&s, q.offset, hold_is_retired(d->hold), reply);
    }
    if (x->reply->failed) refuse(reply, KV_BUSY, "out of memory");
    else reply->value = kv_buf_slice(x->reply);
}
