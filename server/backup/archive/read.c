#include <stdlib.h>

#include "client/base/endian.h"
#include "client/wire/resp.h"
#include "server/backup/archive/archive.h"
#include "server/commands/collection/element_key.h"
#include "server/commands/txn/txn_step.h"
#include "server/request/request.h"
#include "storage/store/store_iterator.h"

/* Linearizable reads of the stream and of rows. Neither waits for locks, which are archived like any row. */
enum { PAGE_BYTES = 512 << 10, SCAN_BYTES = 1 << 20, SCAN_ROWS = 32768 };
#define NO_ROOM_WHY "a partition boundary with a zero byte leaves no room for the stream; next: kvctl keyspace merge"

static void page_put(struct kv_buf *reply, const struct archive_page *page)
{
    struct kv_buf bytes = {0};
    archive_page_encode(page, &bytes);
    resp_put_bulk(reply, kv_buf_slice(&bytes));
    reply->failed |= bytes.failed;
    kv_buf_free(&bytes);
}

/* ---- the stream ---- */

/* KV_BAD_ARGUMENT: no row begins at the offset. */
static enum kv_err rows_read(const struct segment *s, uint64_t *offset, struct kv_buf *out)
{
    struct segment_key keys[2];
    struct store_iterator it;
    struct store_row row;
    struct kv_slice bytes;
    uint64_t at = 0;
    enum kv_err err = KV_OK;
    store_iterator_open(&it, s->store, STORE_FEED, segment_range(s, *offset, keys), STORE_ASCENDING);
    while (*offset < s->head && out->size < PAGE_BYTES && !out->failed) {
        err = store_iterator_next(&it, &row);
        if (err == KV_NOT_FOUND || (err == KV_OK && (!segment_event(s, &row, &at, &bytes) || at != *offset)))
            err = KV_BAD_ARGUMENT;
        if (err != KV_OK) break;
        kv_buf_append_slice(out, bytes);
        *offset += bytes.size;
    }
    store_iterator_close(&it);
    return out->failed ? KV_BUSY : err;
}

static enum kv_err segment_read(const struct segment *s, uint64_t offset)
{
    struct kv_buf bytes = {0};
    enum kv_err err = offset < s->floor || offset > s->head ? KV_CURSOR_EXPIRED : rows_read(s, &offset, &bytes);
    struct archive_page page = {.clock = s->archive_clock, .is_last = offset == s->head, .bytes = kv_buf_slice(&bytes)};
    if (page.is_last) {
        page.epoch = s->next_epoch;
        page.from = s->next_from;
        page.to = s->split_at;
    }
    if (err == KV_OK) page_put(s->x->reply, &page);
    kv_buf_free(&bytes);
    return err;
}

/* The segments of one anchor stand in the order of their epochs. */
static enum kv_err first_read(struct group *g, struct exec *x, struct kv_slice key)
{
    struct segment first;
    if (!segment_open(&first, g, x, key, SEGMENT_OF_ARCHIVE)) return KV_CONDITION;
    if (!segment_next_at_anchor(&first, g) || first.origin == ARCHIVE_CONTINUES) return KV_CURSOR_EXPIRED;
    page_put(x->reply, &(struct archive_page){.clock = g->descriptor.archive_clock,
                                              .epoch = segment_epoch(&first),
                                              .origin = (enum archive_origin)first.origin,
                                              .to = first.first_to});
    return KV_OK;
}

static enum kv_err stream_read(struct group *g, struct exec *x, struct kv_slice key, struct archive_position p)
{
    const struct descriptor *d = &g->descriptor;
    struct segment s;
    if (p.generation == 0) { /* which generation is it? */
        uint8_t version_epoch[sizeof(uint32_t)];
        le32_put(version_epoch, descriptor_version_epoch(d));
        page_put(x->reply, &(struct archive_page){.clock = d->archive_clock,
                                                  .bytes = kv_slice(version_epoch, sizeof version_epoch),
                                                  .epoch = (uint32_t)(d->hold % HOLD_STATES),
                                                  .to = kv_key_slice(&d->to)});
        return KV_OK;
    }
    if (p.generation != archive_generation(d->archive_clock))
        return p.generation > archive_generation(d->archive_clock) ? KV_NO_FEED : KV_CURSOR_EXPIRED;
    if (p.epoch == 0) return first_read(g, x, key);
    if (p.epoch == d->range_epoch && kv_slice_eq(key, kv_key_slice(&d->from)))
        return archive_segment_current(&s, g, x) ? segment_read(&s, p.offset) : KV_CONDITION;
    if (!segment_open(&s, g, x, key, p.epoch | SEGMENT_OF_ARCHIVE)) return KV_CONDITION;
    return s.next_epoch == 0 ? KV_CURSOR_EXPIRED : segment_read(&s, p.offset);
}

static bool holds(const struct group *g, struct kv_slice key)
{
    return kv_range_has((struct kv_range){kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)}, key);
}

void archive_read(struct group *g, struct exec *x, const struct kv_slice *args, struct kv_reply *reply)
{
    struct archive_position p;
    *reply = (struct kv_reply){.phase = KV_PHASE_READ};
    if (!archive_position_decode(args[1], &p) || args[0].size > KV_KEY_BYTES_MAX) reply->err = KV_BAD_ARGUMENT;
    else reply->err = holds(g, args[0]) ? stream_read(g, x, args[0], p) : KV_BUSY;
    if (x->reply->failed || x->failed != KV_OK) reply->err = KV_BUSY;
    if (reply->err == KV_CONDITION) reply->detail = kv_str(NO_ROOM_WHY);
    if (reply->err == KV_OK) reply->value = kv_buf_slice(x->reply);
}

/* ---- rows ---- */

struct scan {
    struct worker_job job;
    struct store_scan io;
    struct worker *w;
    struct request *request; /* NULL: it has ended */
    uint32_t group;
    uint64_t clock;
    bool is_held;
    struct element_key from, to;
};

static void scan_discard(struct worker_job *j)
{
    struct scan *s = container_of(j, struct scan, job);
    store_scan_free(&s->io);
    free(s);
}

static void scan_abandon(struct request *r, void *holder)
{
    (void)r;
    ((struct scan *)holder)->request = NULL;
}

/* A page cannot begin inside a key. So a key's idempotency records get a page of their own, and those beyond it are
 * left out. Returns how many rows belong to the page. */
static uint32_t page_end(const struct scan *s, struct element_key *next)
{
    const struct store_scan *io = &s->io;
    uint32_t count = io->row_count;
    *next = s->to;
    if (!io->more || count == 0) return count;
    struct kv_slice last = io->rows[count - 1].key;
    element_key_set(next, last);
    if (io->class == STORE_DEDUP && !kv_slice_eq(io->rows[0].key, last))
        while (kv_slice_eq(io->rows[count - 1].key, last)) count--;
    else element_key_advance(next);
    return count;
}

/* False: a row is damaged. */
static bool page_answer(const struct scan *s)
{
    struct kv_buf changes = {0}, reply = {0};
    struct element_key next;
    bool is_intact = true;
    uint32_t count = page_end(s, &next);
    for (const struct store_row *row = s->io.rows; row < s->io.rows + count && is_intact; row++) {
        is_intact = row_is_intact(s->io.class, row->key, row->value);
        struct store_op op = {.kind = STORE_PUT, .row = *row};
        op.row.class = s->io.class;
        txn_change_put(&changes, &op);
    }
    struct archive_page page = {.clock = s->clock, .from = element_key_slice(&next), .bytes = kv_buf_slice(&changes)};
    page.epoch = s->is_held;
    page_put(&reply, &page);
    struct kv_reply answer = {.value = kv_buf_slice(&reply), .node = s->w->node_id, .phase = KV_PHASE_READ};
    if (is_intact && (changes.failed || reply.failed)) request_fail(s->request, KV_BUSY, "out of memory");
    else if (is_intact) request_conclude(s->request, &answer);
    kv_buf_free(&changes);
    kv_buf_free(&reply);
    return is_intact;
}

static void scan_done(struct store_scan *io, enum kv_err err)
{
    struct scan *s = container_of(io, struct scan, io);
    worker_job_end(&s->job);
    if (s->request != NULL) request_resume(s->request, s);
    if (s->request != NULL && err != KV_OK) {
        request_fail(s->request, err == KV_NO_MEMORY ? KV_BUSY : err, kv_err_text(err));
    } else if (s->request != NULL && !page_answer(s)) {
        struct group *g = worker_group(s->w, s->group);
        if (g != NULL) group_corrupt(g, "a row is not what was written", g->applied);
        request_absent(s->request); /* another replica answers */
    }
    scan_discard(&s->job);
}

static enum kv_err scan_check(struct group *g, const struct kv_slice *args, struct archive_position *p)
{
    if (!archive_position_decode(args[2], p) || p->epoch >= STORE_FEED || args[0].size > STORE_KEY_BYTES_MAX ||
        args[1].size > KV_KEY_BYTES_MAX || kv_slice_cmp(args[0], args[1]) >= 0)
        return KV_BAD_ARGUMENT;
    if (!holds(g, args[0])) return KV_BUSY;
    if (p->offset == ARCHIVE_SCAN_ANY_GENERATION) return KV_OK;
    return p->generation == archive_generation(g->descriptor.archive_clock) ? KV_OK : KV_CURSOR_EXPIRED;
}

void archive_scan(struct group *g, struct request *r, uint32_t stale_ms)
{
    (void)stale_ms;
    struct archive_position p;
    struct segment current = {0};
    struct exec x = {0};
    enum kv_err err = scan_check(g, r->body.args, &p);
    bool needs_stream = err == KV_OK && p.offset != ARCHIVE_SCAN_ANY_GENERATION;
    if (needs_stream && !archive_segment_current(&current, g, &x)) err = KV_BUSY;
    if (err == KV_OK && !request_own(r)) return;
    struct scan *s = err == KV_OK ? calloc(1, sizeof *s) : NULL;
    if (s == NULL) {
        request_fail(r, err == KV_OK ? KV_BUSY : err, NULL);
        return;
    }
    struct kv_slice to = r->body.args[1], end = kv_key_slice(&g->descriptor.to);
    *s = (struct scan){
        .job.discard = scan_discard, .w = g->w, .request = r, .group = g->id, .clock = current.archive_clock};
    s->is_held = hold_is_of_restore(g->descriptor.hold);
    element_key_set(&s->from, r->body.args[0]);
    element_key_set(&s->to, end.size != 0 && kv_slice_cmp(end, to) < 0 ? end : to);
    s->io = (struct store_scan){.done = scan_done,
                                .class = (enum store_class)p.epoch,
                                .range = {element_key_slice(&s->from), element_key_slice(&s->to)},
                                .rows_max = SCAN_ROWS,
                                .bytes_max = SCAN_BYTES};
    worker_job_begin(g->w, &s->job);
    request_suspend(r, s, scan_abandon);
    store_scan(g->w->store, &s->io);
}
