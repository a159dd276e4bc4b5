#include <stdlib.h>

#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/keys/feed/feed.h"
#include "server/keys/feed/state.h"
#include "server/keys/feed/watch.h"

/* KVWATCH (client/wire/feed.h): a long poll that a watch answers with one batch. Nothing is kept between two polls
 * except cached pages, so the next one may go to any node. */
enum { BATCH_BYTES = 512 << 10, ANSWER_MS = 100 /* before the request's deadline */ };

struct poll {
    struct kv_list in_polls;
    struct request *request;
    struct feed_watch *watch;
    uint64_t flags, until_ns;
    bool wants_start; /* it has no cursor, and only asks for one */
    struct kv_buf events;
    size_t event_count;
};

static void poll_free(struct poll *p)
{
    feed_watch_close(p->watch);
    kv_buf_free(&p->events);
    kv_list_remove(&p->in_polls);
    free(p);
}

static void abandon(struct request *r, void *holder)
{
    (void)r;
    poll_free(holder);
}

static void refuse(struct request *r, enum kv_err err, const char *why)
{
    request_fail(r, err == KV_CLOSED ? KV_UNAVAILABLE : err, why); /* which a client retries on another node */
}

/* Does nothing while the watch has no cursor yet. */
static void answer(struct poll *p)
{
    struct request *r = p->request;
    struct kv_buf cursor = {0}, value = {0};
    if (!feed_watch_cursor(p->watch, &cursor)) return;
    resp_put_array(&value, 2 + 3 * p->event_count);
    resp_put_bulk(&value, kv_buf_slice(&cursor));
    resp_put_integer(&value, feed_watch_has_caught_up(p->watch));
    kv_buf_append_slice(&value, kv_buf_slice(&p->events));
    bool failed = cursor.failed || value.failed || p->events.failed;
    request_abandon(r, p);
    if (failed) request_fail(r, KV_BUSY, "out of memory");
    else request_finish(r, &(struct kv_reply){.value = kv_buf_slice(&value), .node = r->w->node_id});
    kv_buf_free(&cursor);
    kv_buf_free(&value);
}

static void add_event(struct poll *p, struct kv_event *e, struct kv_buf *scratch)
{
    uint32_t span;
    uint64_t offset;
    if ((p->flags & KV_WATCH_NO_VALUES) != 0) e->has_value = false;
    kv_buf_clear(scratch);
    kv_event_encode(e, scratch);
    if (scratch->failed) p->events.failed = true;
    feed_watch_position(p->watch, &span, &offset);
    resp_put_integer(&p->events, span);
    resp_put_integer(&p->events, (int64_t)offset);
    resp_put_bulk(&p->events, kv_buf_slice(scratch));
    p->event_count++;
}

static void ready(void *context)
{
    struct poll *p = context;
    struct kv_buf scratch = {0};
    struct kv_event e;
    enum kv_err err = KV_OK;
    while (p->events.size < BATCH_BYTES && !p->events.failed && (err = feed_watch_next(p->watch, &e)) == KV_OK) {
        assert(!p->wants_start); /* its pages are fresh ones, which are sent later */
        add_event(p, &e, &scratch);
    }
    kv_buf_free(&scratch);
    if (err != KV_OK && err != KV_BUSY && p->event_count == 0) { /* else the next poll meets the error */
        struct request *r = p->request;
        const char *why = feed_watch_why(p->watch);
        request_abandon(r, p);
        refuse(r, err, why);
        return;
    }
    /* Events name spans by their index in the request's cursor, so a batch ends when the spans change. */
    bool has_ended = feed_watch_settle(p->watch) || err != KV_BUSY || p->wants_start;
    if ((p->flags & KV_WATCH_CATCH_UP) != 0 ? feed_watch_has_caught_up(p->watch) : p->event_count > 0) has_ended = true;
    if (has_ended) answer(p);
}

void feed_poll_start(struct request *r)
{
    const struct kv_slice *args = r->body.args;
    uint64_t wait_ms, flags;
    if (!kv_parse_u64(args[2], &wait_ms) || wait_ms > KV_WATCH_WAIT_MS_MAX || !kv_parse_u64(args[3], &flags) ||
        flags > (KV_WATCH_NO_VALUES | KV_WATCH_CATCH_UP)) {
        request_fail(r, KV_BAD_ARGUMENT, "KVWATCH takes a cursor, a prefix, a wait of at most 60000 ms, and flags");
        return;
    }
    struct poll *p = calloc(1, sizeof *p);
    if (p == NULL) {
        request_fail(r, KV_BUSY, "out of memory");
        return;
    }
    *p = (struct poll){.request = r, .flags = flags, .wants_start = args[0].size == 0};
    struct feed_watch_options o = {.keyspace = r->body.keyspace, .cursor = args[0], .prefix = args[1], .ready = ready};
    o.context = p;
    o.catches_up = (flags & KV_WATCH_CATCH_UP) != 0 || p->wants_start;
    o.is_batch = true;
    const char *why;
    enum kv_err err = feed_watch_open(r->w, &o, &p->watch, &why);
    if (err != KV_OK) {
        free(p);
        refuse(r, err, why);
        return;
    }
    p->until_ns = worker_event_now_ns(r->w) + KV_MS(wait_ms);
    if (p->until_ns + KV_MS(ANSWER_MS) > r->deadline_ns) p->until_ns = r->deadline_ns - KV_MS(ANSWER_MS);
    kv_list_append(&r->w->feed->polls, &p->in_polls);
    r->phase = KV_PHASE_READ;
    request_suspend(r, p, abandon);
}

void feed_polls_tick(struct worker *w, uint64_t now_ns)
{
    kv_list_each(at, &w->feed->polls)
    {
        struct poll *p = container_of(at, struct poll, in_polls);
        if (p->until_ns <= now_ns) answer(p);
    }
}

void feed_polls_free(struct worker *w)
{
    kv_list_each(at, &w->feed->polls) poll_free(container_of(at, struct poll, in_polls));
}
