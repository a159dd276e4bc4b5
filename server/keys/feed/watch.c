#include "server/keys/feed/watch.h"

#include <stdlib.h>

#include "client/base/endian.h"
#include "server/cluster/keyspaces.h"
#include "server/keys/feed/pages.h"

/* A watch reads one segment for each span of its cursor, and keeps the events that fall in the span.
 *
 * At the end of a split segment the span is cut in two. After a merge two spans read the same segment, each for its
 * own keys, so neither needs to wait for the other's old segment. They are joined when their offsets meet.
 *
 * A restore gives the keyspace's name to other storage. A watch then reads the retired storage to its end, and starts
 * anew at the listing of the successor (feed_log.h). */

struct tap { /* kv_span.context */
    struct page_reader reader;
    struct feed_watch *watch;
    bool has_begun; /* `unread` points into the page */
    struct kv_feed_input unread;
    bool has_caught_up;
};

struct feed_watch {
    struct worker *w;
    struct kv_list in_watches, in_ready;
    struct feed_watch_options options;
    struct kv_cursor cursor;
    struct kv_key end;  /* of the keyspace */
    struct tap starter; /* of a watch from now on: asks one partition after the other for its head */
    struct kv_buf starter_key;
    uint32_t at; /* the span that is read next */
    bool awaits_swap;     /* A span has reached the end of a retired partition. */
    bool has_moved;       /* It has gone on to a successor, and so starts at a listing. */
    bool has_given_event; /* A batch that has cannot move, since the events refer to its spans. */
    enum kv_err err;
    uint8_t prefix[];
};

static void make_ready(struct feed_watch *watch)
{
    if (!kv_list_is_linked(&watch->in_ready)) kv_list_append(&watch->w->feed->ready, &watch->in_ready);
    worker_turn(watch->w);
}

static void page_arrived(struct page_reader *reader)
{
    make_ready(container_of(reader, struct tap, reader)->watch);
}

static bool fail(struct feed_watch *watch, enum kv_err err)
{
    if (watch->err == KV_OK) watch->err = err;
    return false;
}

/* The page of the tap, which is asked for if necessary. NULL: it has not arrived, or the watch has failed. */
static const struct feed_page *page_of(struct tap *tap, const struct kv_span *span, enum page_mode mode)
{
    const struct feed_page *page = NULL;
    enum kv_err err = KV_NO_MEMORY;
    if (tap->reader.page == NULL) tap->has_begun = false;
    if (tap->reader.page != NULL || page_attach(tap->watch->w, &tap->reader, span, mode))
        err = page_get(&tap->reader, &page);
    if (err != KV_OK && err != KV_BUSY) fail(tap->watch, err);
    return err == KV_OK ? page : NULL;
}

/* ---- spans ---- */

static struct tap *tap_make(struct feed_watch *watch)
{
    struct tap *tap = malloc(sizeof *tap);
    if (tap != NULL) *tap = (struct tap){.reader.arrived = page_arrived, .watch = watch};
    return tap;
}

static bool span_insert(struct feed_watch *watch, uint32_t at, struct kv_span span)
{
    span.context = tap_make(watch);
    if (span.context != NULL && kv_cursor_insert(&watch->cursor, at, &span)) return true;
    free(span.context);
    return fail(watch, KV_NO_MEMORY);
}

static void span_remove(struct feed_watch *watch, uint32_t at)
{
    struct tap *tap = watch->cursor.spans[at].context;
    if (tap != NULL) page_detach(&tap->reader);
    free(tap);
    kv_cursor_remove(&watch->cursor, at);
}

static struct kv_range span_range(const struct feed_watch *watch, uint32_t at)
{
    const struct kv_span *span = &watch->cursor.spans[at];
    return (struct kv_range){span->from, at + 1 < watch->cursor.count ? span[1].from : kv_key_slice(&watch->end)};
}

static bool in_one_segment(const struct kv_span *a, const struct kv_span *b)
{
    return a->epoch == b->epoch && kv_slice_eq(a->segment, b->segment);
}

/* A span lets a neighbour in its segment catch up, so that they can be joined. */
static bool waits_for_neighbour(const struct feed_watch *watch, uint32_t at)
{
    const struct kv_span *span = &watch->cursor.spans[at];
    if (watch->options.catches_up) return false;
    return (at > 0 && in_one_segment(span, span - 1) && span[-1].offset <= span->offset) ||
           (at + 1 < watch->cursor.count && in_one_segment(span, span + 1) && span[1].offset <= span->offset);
}

/* Replaces a span that has been read to the end of a closed segment by its successors. */
static bool follow(struct feed_watch *watch, uint32_t at)
{
    const struct tap *tap = watch->cursor.spans[at].context;
    const struct feed_page *page;
    if (tap->reader.page == NULL || !tap->has_begun || tap->unread.rest.size > 0) return false;
    if (page_get(&tap->reader, &page) != KV_OK || page->epoch == 0) return false;

    struct kv_range range = span_range(watch, at);
    struct kv_span next = {.from = range.from, .segment = page->from, .epoch = page->epoch};
    bool is_split = page->to.size > 0;
    if (is_split && kv_slice_cmp(page->to, range.from) <= 0) next.segment = page->to;
    bool is_cut = is_split && kv_slice_cmp(range.from, page->to) < 0 && kv_slice_cmp(page->to, range.to) < 0;
    if (!span_insert(watch, at + 1, next)) return false;
    next.from = next.segment = page->to;
    if (is_cut && !span_insert(watch, at + 2, next)) {
        span_remove(watch, at + 1);
        return false;
    }
    span_remove(watch, at);
    return true;
}

bool feed_watch_settle(struct feed_watch *watch)
{
    bool has_changed = watch->options.is_batch && watch->has_moved;
    for (uint32_t i = 0; i < watch->cursor.count; i++) has_changed |= follow(watch, i);
    for (uint32_t i = watch->cursor.count; i-- > 1;) {
        const struct kv_span *span = &watch->cursor.spans[i];
        if (!in_one_segment(span - 1, span) || span[-1].offset != span->offset) continue;
        span_remove(watch, i);
        has_changed = true;
    }
    if (watch->at >= watch->cursor.count) watch->at = 0;
    return has_changed;
}

/* ---- reading ---- */

static bool has_started(const struct feed_watch *watch)
{
    return watch->starter_key.size == 0;
}

static bool start_in(struct feed_watch *watch, const struct kv_keyspace *k)
{
    struct kv_key first;
    kv_key_start(k->kind, k->id, &first);
    kv_key_end(k->kind, k->id, &watch->end);
    watch->cursor.keyspace = k->id;
    watch->cursor.kind = k->kind;
    kv_buf_clear(&watch->starter_key);
    kv_buf_append_slice(&watch->starter_key, kv_key_slice(&first));
    return !watch->starter_key.failed;
}

static bool start(struct feed_watch *watch)
{
    struct kv_buf *key = &watch->starter_key;
    while (!has_started(watch) && watch->err == KV_OK) {
        struct kv_span span = {.from = kv_buf_slice(key), .segment = kv_buf_slice(key)};
        span.offset = watch->has_moved ? FEED_AT_LISTING : 0;
        const struct feed_page *page = page_of(&watch->starter, &span, PAGE_FRESH);
        if (page == NULL) return false;
        span.segment = page->from;
        span.epoch = page->epoch;
        span.offset = page->offset;
        if (!span_insert(watch, watch->cursor.count, span)) return false;
        kv_buf_clear(key);
        if (kv_slice_cmp(page->to, kv_key_slice(&watch->end)) < 0) kv_buf_append_slice(key, page->to);
        if (key->failed) fail(watch, KV_NO_MEMORY);
        page_detach(&watch->starter.reader);
    }
    return watch->err == KV_OK;
}

/* A flush is cut down to the span. */
static bool is_wanted(const struct feed_watch *watch, struct kv_range span, struct kv_event *e)
{
    struct kv_slice prefix = watch->options.prefix;
    if (e->type != KV_EVENT_FLUSH)
        return e->key.size >= prefix.size && kv_slice_eq(kv_slice(e->key.data, prefix.size), prefix) &&
               (kv_range_has(span, e->range.from) || MUTANT(feed_span_ignored));
    if (kv_slice_cmp(e->range.from, span.from) < 0) e->range.from = span.from;
    if (e->range.to.size == 0 || kv_slice_cmp(span.to, e->range.to) < 0) e->range.to = span.to;
    return kv_slice_cmp(e->range.from, e->range.to) < 0;
}

static bool span_next(struct feed_watch *watch, uint32_t at, struct kv_event *out)
{
    struct kv_span *span = &watch->cursor.spans[at];
    struct tap *tap = span->context;
    while (!tap->has_caught_up && !waits_for_neighbour(watch, at)) {
        const struct feed_page *page = page_of(tap, span, watch->options.catches_up ? PAGE_FRESH : PAGE_SHARED);
        if (page == NULL) return false;
        if (!tap->has_begun) tap->unread = (struct kv_feed_input){.rest = page->events};
        tap->has_begun = true;
        if (tap->unread.rest.size > 0) {
            struct kv_slice bytes = kv_feed_get_bytes(&tap->unread, SIZE_MAX);
            if (!kv_event_decode(bytes, watch->cursor.kind, out)) return fail(watch, KV_MALFORMED);
            span->offset += bytes.size;
            if (is_wanted(watch, span_range(watch, at), out)) return true;
        } else if (page->epoch != 0) {
            return false; /* until it is settled */
        } else if (feed_page_is_retired(page)) {
            watch->awaits_swap = true;
            return false;
        } else {
            tap->has_caught_up = watch->options.catches_up && page->is_last;
            page_detach(&tap->reader);
        }
    }
    return false;
}

static bool is_at_retired_end(const struct feed_watch *watch, uint32_t at)
{
    const struct tap *tap = watch->cursor.spans[at].context;
    const struct feed_page *page;
    if (tap->has_caught_up || waits_for_neighbour(watch, at)) return !tap->has_caught_up;
    return tap->reader.page != NULL && tap->has_begun && tap->unread.rest.size == 0 &&
           page_get(&tap->reader, &page) == KV_OK && feed_page_is_retired(page);
}

/* Goes on to the successor once the replaced storage has no more events. True: it has. */
static bool move_on(struct feed_watch *watch)
{
    if (watch->err == KV_NO_KEYSPACE && keyspaces_current(watch->w, watch->options.keyspace) != NULL)
        watch->err = KV_CURSOR_EXPIRED; /* The replaced storage was deleted. */
    if (!watch->awaits_swap || watch->err != KV_OK || (watch->options.is_batch && watch->has_given_event)) return false;
    const struct kv_keyspace *old = keyspaces_find(watch->w, watch->cursor.keyspace);
    if (old == NULL || old->based_on == 0) return false;
    for (uint32_t i = 0; i < watch->cursor.count; i++)
        if (!is_at_retired_end(watch, i)) return false;
    const struct kv_keyspace *next = keyspaces_find(watch->w, old->based_on);
    if (next == NULL) return fail(watch, KV_CURSOR_EXPIRED);
    while (watch->cursor.count > 0) span_remove(watch, watch->cursor.count - 1);
    page_detach(&watch->starter.reader);
    watch->at = 0;
    watch->awaits_swap = false;
    watch->has_moved = true;
    watch->err = start_in(watch, next) ? KV_OK : KV_NO_MEMORY;
    return true;
}

/* A span keeps its turn to the end of its page, and the next page is rarely there at once. */
static bool spans_next(struct feed_watch *watch, struct kv_event *out)
{
    bool is_worth_a_round = start(watch) && !(watch->options.is_batch && watch->has_moved);
    while (is_worth_a_round) {
        watch->awaits_swap = false;
        for (uint32_t i = 0; i < watch->cursor.count && watch->err == KV_OK; i++) {
            if (span_next(watch, watch->at, out)) return true;
            watch->at = (watch->at + 1) % watch->cursor.count;
        }
        is_worth_a_round = watch->err == KV_OK && !watch->options.is_batch && feed_watch_settle(watch);
    }
    return false;
}

enum kv_err feed_watch_next(struct feed_watch *watch, struct kv_event *out)
{
    do {
        if (!spans_next(watch, out)) continue;
        watch->has_given_event = true;
        return KV_OK;
    } while (move_on(watch));
    return watch->err != KV_OK ? watch->err : KV_BUSY;
}

bool feed_watch_has_caught_up(const struct feed_watch *watch)
{
    for (uint32_t i = 0; i < watch->cursor.count; i++)
        if (!((const struct tap *)watch->cursor.spans[i].context)->has_caught_up) return false;
    return has_started(watch);
}

void feed_watch_position(const struct feed_watch *watch, uint32_t *span, uint64_t *offset)
{
    *span = watch->at;
    *offset = watch->cursor.spans[watch->at].offset;
}

bool feed_watch_cursor(const struct feed_watch *watch, struct kv_buf *out)
{
    if (!has_started(watch) || watch->starter_key.failed) return false;
    kv_cursor_encode(&watch->cursor, out);
    return true;
}

enum kv_key_kind feed_watch_kind(const struct feed_watch *watch)
{
    return watch->cursor.kind;
}

/* ---- life ---- */

static const char *explain(enum kv_err err)
{
    if (err == KV_CURSOR_EXPIRED)
        return "events behind the cursor are no longer kept; next: take a new cursor, then scan the keyspace";
    if (err == KV_NO_FEED)
        return "the keyspace has no change feed; next: kvctl keyspace alter NAME --feed 1h (CP only)";
    if (err == KV_CONDITION)
        return "a partition boundary is over 128 bytes or ends in a zero byte; next: kvctl keyspace merge there";
    if (err == KV_BAD_ARGUMENT) return "the cursor is damaged, or was not given out by this feed";
    if (err == KV_CLOSED) return "the node is stopping; next: resume on another with the last cursor";
    return kv_err_text(err);
}

const char *feed_watch_why(const struct feed_watch *watch)
{
    return explain(watch->err);
}

/* Whether the cursor is of storage that has had the name of `k`. KV_LOADING: this node does not know the swap yet. */
static enum kv_err cursor_check(const struct worker *w, const struct kv_cursor *c, const struct kv_keyspace *k)
{
    const struct kv_keyspace *own = keyspaces_find(w, c->keyspace);
    if (c->cluster != le32_get(w->cluster_id)) return KV_BAD_ARGUMENT;
    if (own == NULL)
        return k->rule.first_id != 0 && keyspaces_is_gone(w, c->keyspace) ? KV_CURSOR_EXPIRED : KV_BAD_ARGUMENT;
    if (own->based_on == 0 && keyspaces_is_hidden(w, own->id)) return KV_LOADING;
    return keyspaces_current(w, own->id) == k && own->kind == c->kind ? KV_OK : KV_BAD_ARGUMENT;
}

static enum kv_err place(struct feed_watch *watch, const struct kv_keyspace *k, struct kv_slice text, const char **why)
{
    struct kv_cursor *c = &watch->cursor;
    if (text.size == 0) {
        c->cluster = le32_get(watch->w->cluster_id);
        return start_in(watch, k) ? KV_OK : KV_BUSY;
    }
    enum kv_err err = kv_cursor_decode(text, c);
    if (err != KV_OK) return err == KV_MALFORMED ? KV_BAD_ARGUMENT : KV_BUSY;
    err = cursor_check(watch->w, c, k);
    if (err == KV_BAD_ARGUMENT) *why = "the cursor is of another keyspace or cluster";
    if (err != KV_OK) return err;
    kv_key_end(c->kind, c->keyspace, &watch->end);
    for (uint32_t i = 0; i < c->count; i++) {
        c->spans[i].context = tap_make(watch);
        if (c->spans[i].context == NULL) return KV_BUSY;
    }
    return KV_OK;
}

static enum kv_err admit(const struct worker *w, const struct kv_keyspace *k)
{
    if (w->stopping) return KV_CLOSED;
    if (!keyspaces_are_known(w)) return KV_LOADING;
    if (k == NULL) return KV_NO_KEYSPACE;
    if (k->feed_ms == 0) return KV_NO_FEED;
    return w->feed->watch_count < FEED_WATCHES_MAX ? KV_OK : KV_BUSY;
}

enum kv_err feed_watch_open(struct worker *w, const struct feed_watch_options *o, struct feed_watch **out,
                            const char **why)
{
    const struct kv_keyspace *k = keyspaces_current(w, o->keyspace);
    enum kv_err err = admit(w, k);
    struct feed_watch *watch = err == KV_OK ? calloc(1, sizeof *watch + o->prefix.size) : NULL;
    if (watch == NULL) {
        if (err == KV_OK) err = KV_BUSY;
        *why = explain(err);
        return err;
    }
    watch->w = w;
    watch->options = *o;
    watch->options.keyspace = kv_keyspace_first_id(k);
    watch->options.prefix.data = watch->prefix;
    if (o->prefix.size > 0) memcpy(watch->prefix, o->prefix.data, o->prefix.size);
    watch->starter = (struct tap){.reader.arrived = page_arrived, .watch = watch};
    kv_list_append(&w->feed->watches, &watch->in_watches);
    w->feed->watch_count++;
    *why = NULL;
    err = place(watch, k, o->cursor, why);
    if (err != KV_OK) {
        if (*why == NULL) *why = explain(err);
        feed_watch_close(watch);
        return err;
    }
    make_ready(watch);
    *out = watch;
    return KV_OK;
}

size_t feed_watch_bytes(const struct feed_watch *watch)
{
    if (watch == NULL) return 0;
    return sizeof *watch + watch->options.prefix.size +
           watch->cursor.count * (sizeof(struct kv_span) + sizeof(struct tap));
}

void feed_watch_close(struct feed_watch *watch)
{
    if (watch == NULL) return;
    while (watch->cursor.count > 0) span_remove(watch, watch->cursor.count - 1);
    kv_cursor_free(&watch->cursor);
    page_detach(&watch->starter.reader);
    kv_buf_free(&watch->starter_key);
    kv_list_remove(&watch->in_ready);
    kv_list_remove(&watch->in_watches);
    watch->w->feed->watch_count--;
    free(watch);
}

void feed_watches_run(struct worker *w)
{
    struct kv_list due;
    kv_list_move(&w->feed->ready, &due);
    for (struct kv_list *at; (at = kv_list_pop(&due)) != NULL;) {
        const struct feed_watch_options *o = &container_of(at, struct feed_watch, in_ready)->options;
        o->ready(o->context);
    }
}

/* No page tells a watch that the swap has been decided or cancelled. */
void feed_watches_tick(struct worker *w)
{
    kv_list_each(at, &w->feed->watches)
    {
        struct feed_watch *watch = container_of(at, struct feed_watch, in_watches);
        if (watch->awaits_swap) make_ready(watch);
    }
}

void feed_watches_stop(struct worker *w)
{
    kv_list_each(at, &w->feed->watches)
    {
        struct feed_watch *watch = container_of(at, struct feed_watch, in_watches);
        if (watch->err != KV_OK) continue;
        watch->err = KV_CLOSED;
        make_ready(watch);
    }
}
