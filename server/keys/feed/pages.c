#include "server/keys/feed/pages.h"

#include <stdlib.h>

#include "client/base/hash.h"
#include "server/cluster/keyspaces.h"
#include "server/request/request.h"

enum {
    WAIT_MS = 1000,
    DEADLINE_MS = 2000,
    RETRY_MS = 30,
    KEEP_MS = 1000,
    CACHE_BYTES_MAX = 32 << 20,
};

struct page {
    struct worker *w;
    struct kv_list in_state, readers;
    uint64_t hash; /* in shared_pages; 0: not there */
    struct feed_query query;
    enum kv_err err; /* KV_BUSY: not fetched yet */
    uint64_t since_ns;
    struct kv_buf bytes;
    struct feed_page content;
    size_t key_size;
    uint8_t key[]; /* of the segment */
};

static void unshare(struct page *p)
{
    if (p->hash != 0) kv_map_remove(&p->w->feed->shared_pages, p->hash);
    p->hash = 0;
}

static size_t cost_of(const struct page *p)
{
    return p->err == KV_BUSY ? 0 : sizeof *p + p->key_size + p->bytes.capacity;
}

static void page_free(struct page *p)
{
    kv_list_each(at, &p->readers) page_detach(container_of(at, struct page_reader, in_page));
    unshare(p);
    kv_list_remove(&p->in_state);
    p->w->feed->fetched_bytes -= cost_of(p);
    kv_buf_free(&p->bytes);
    free(p);
}

static bool is_at(const struct page *p, const struct kv_span *span)
{
    return p->query.epoch == span->epoch && p->query.offset == span->offset &&
           kv_slice_eq(kv_slice(p->key, p->key_size), span->segment);
}

static struct page *page_make(struct worker *w, const struct kv_span *span)
{
    struct page *p = calloc(1, sizeof *p + span->segment.size);
    if (p == NULL) return NULL;
    p->w = w;
    p->err = KV_BUSY;
    p->query = (struct feed_query){.epoch = span->epoch, .offset = span->offset};
    p->key_size = span->segment.size;
    memcpy(p->key, span->segment.data, p->key_size);
    kv_list_init(&p->readers);
    kv_list_append(&w->feed->unsent, &p->in_state);
    worker_turn(w);
    return p;
}

bool page_attach(struct worker *w, struct page_reader *reader, const struct kv_span *span, enum page_mode mode)
{
    assert(reader->page == NULL);
    uint64_t hash = kv_hash64(span->segment, span->offset ^ (uint64_t)span->epoch << 44) | 1;
    struct page *known = mode == PAGE_SHARED ? kv_map_get(&w->feed->shared_pages, hash) : NULL;
    struct page *p = known != NULL && is_at(known, span) ? known : page_make(w, span);
    if (p == NULL) return false;
    if (mode == PAGE_SHARED && p != known) p->query.wait_ms = WAIT_MS;
    if (mode == PAGE_SHARED && known == NULL && kv_map_put(&w->feed->shared_pages, hash, p)) p->hash = hash;
    reader->page = p;
    kv_list_append(&p->readers, &reader->in_page);
    return true;
}

void page_detach(struct page_reader *reader)
{
    kv_list_remove(&reader->in_page);
    reader->page = NULL;
}

enum kv_err page_get(const struct page_reader *reader, const struct feed_page **out)
{
    *out = &reader->page->content;
    return reader->page->err;
}

static bool is_final(enum kv_err err)
{
    return err == KV_CURSOR_EXPIRED || err == KV_NO_FEED || err == KV_NO_KEYSPACE || err == KV_BAD_ARGUMENT ||
           err == KV_CONDITION;
}

static void rest(struct page *p)
{
    p->since_ns = env_now_ns(p->w->env);
    kv_list_append(&p->w->feed->resting, &p->in_state);
}

static void fetched(struct request *r, const struct kv_reply *reply)
{
    struct page *p = r->owner;
    struct feed_state *s = p->w->feed;
    kv_buf_clear(&p->bytes);
    if (reply->err == KV_OK) kv_buf_append_slice(&p->bytes, reply->value);
    if (!is_final(reply->err) && !feed_page_decode(kv_buf_slice(&p->bytes), &p->content)) {
        rest(p);
        return;
    }
    worker_turn(p->w);
    if (reply->err == KV_OK && p->query.wait_ms != 0 && p->content.events.size == 0 && p->content.epoch == 0 &&
        !feed_page_is_retired(&p->content)) {
        kv_list_append(&s->unsent, &p->in_state);
        /* A leader that is stopping does not wait. */
        if (env_now_ns(p->w->env) < p->since_ns + KV_MS(RETRY_MS)) rest(p);
        return;
    }
    if (reply->err != KV_OK) unshare(p);
    p->err = reply->err;
    p->since_ns = env_now_ns(p->w->env);
    s->fetched_bytes += cost_of(p);
    kv_list_append(&s->fetched, &p->in_state);
    kv_list_each(at, &p->readers)
    {
        struct page_reader *reader = container_of(at, struct page_reader, in_page);
        reader->arrived(reader);
    }
}

static void send(struct page *p)
{
    struct worker *w = p->w;
    struct kv_slice key = kv_slice(p->key, p->key_size);
    const struct kv_keyspace *k = keyspaces_find(w, kv_key_keyspace(key));
    struct kv_buf query = {0};
    p->query.version = k == NULL || k->feed_ms == 0 ? 0 : k->feed_version;
    feed_query_encode(&p->query, &query);
    struct request *r = query.failed || w->stopping ? NULL : request_make(w);
    if (r == NULL) {
        rest(p);
    } else {
        /* A transaction is acknowledged before all its partitions have applied it, so catching up waits for locks. */
        bool catches_up = p->query.epoch != 0 && p->query.wait_ms == 0 && !MUTANT(feed_read_past_lock);
        struct kv_slice args[3] = {key, catches_up ? kv_slice(NULL, 0) : key, kv_buf_slice(&query)};
        r->body = (struct kv_request){.op = KV_OP_FEEDREAD, .args = args, .arg_count = 3};
        r->body.keyspace = kv_key_keyspace(key);
        r->body.deadline_ms = DEADLINE_MS;
        r->internal = true;
        r->done = fetched;
        r->owner = p;
        p->since_ns = worker_event_now_ns(w);
        kv_list_append(&w->feed->sent, &p->in_state);
        request_start(r);
    }
    kv_buf_free(&query);
}

void pages_send(struct worker *w)
{
    struct kv_list due;
    kv_list_move(&w->feed->unsent, &due);
    for (struct kv_list *at; (at = kv_list_pop(&due)) != NULL;) {
        struct page *p = container_of(at, struct page, in_state);
        if (kv_list_is_empty(&p->readers)) page_free(p);
        else send(p);
    }
}

/* A reader that loses its page is a slow one, and asks again when it goes on. */
void pages_evict(struct worker *w)
{
    struct feed_state *s = w->feed;
    kv_list_each(at, &s->fetched)
    {
        struct page *p = container_of(at, struct page, in_state);
        if (s->fetched_bytes <= CACHE_BYTES_MAX && worker_event_now_ns(w) < p->since_ns + KV_MS(KEEP_MS)) return;
        page_free(p);
    }
}

void pages_retry(struct worker *w, uint64_t now_ns)
{
    kv_list_each(at, &w->feed->resting)
    {
        if (now_ns < container_of(at, struct page, in_state)->since_ns + KV_MS(RETRY_MS)) return;
        kv_list_append(&w->feed->unsent, at);
    }
}

void pages_free(struct worker *w)
{
    struct feed_state *s = w->feed;
    struct kv_list *lists[] = {&s->unsent, &s->sent, &s->resting, &s->fetched};
    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++)
        kv_list_each(at, lists[i]) page_free(container_of(at, struct page, in_state));
    kv_map_free(&s->shared_pages);
}
