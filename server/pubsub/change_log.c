#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/text.h"
#include "server/pubsub/changes_impl.h"
#include "server/request/request.h"

/* The records of this node, from the oldest that a reader has not acknowledged on. A poll acknowledges all before its
 * cursor, so a page that a link loses is sent again. A record is, little-endian:
 *
 *   u8 kind | u32 keyspace | u32 place | u64 index | u32 size | data */
enum { HEAD_BYTES = 21, READERS_MAX = 2 * KV_NODES_MAX, BACKLOG_BYTES = 1 << 20, URGENT_BIT = 0x80 };

struct reader {
    struct kv_list link;
    uint32_t node;
    struct change_cursor cursor;
    bool has_news;        /* its stream or its interests changed, which it has to be told */
    struct request *poll; /* NULL: none waits */
    uint64_t polled_ns;
};

static const uint32_t interest_of[] = {[CHANGE_EVENT] = CHANGES_EVENTS,
                                       [CHANGE_KEY] = CHANGES_KEYS,
                                       [CHANGE_FLUSH] = CHANGES_KEYS,
                                       [CHANGE_COMMAND] = CHANGES_COMMANDS};
static_assert(sizeof interest_of / sizeof interest_of[0] == CHANGE_KINDS, "one for each");

void change_cursor_put(const struct change_cursor *cursor, uint8_t out[CHANGE_CURSOR_BYTES])
{
    le64_put(out, cursor->stream);
    le64_put(out + 8, cursor->offset);
    out[16] = (uint8_t)(cursor->interests | (cursor->is_urgent ? URGENT_BIT : 0));
}

bool change_cursor_take(struct kv_slice *bytes, struct change_cursor *out)
{
    if (bytes->size < CHANGE_CURSOR_BYTES) return false;
    uint32_t interests = bytes->data[16] & (uint32_t)CHANGES_ALL;
    bool is_urgent = (bytes->data[16] & URGENT_BIT) != 0;
    *out = (struct change_cursor){le64_get(bytes->data), le64_get(bytes->data + 8), interests, is_urgent};
    *bytes = kv_slice(bytes->data + CHANGE_CURSOR_BYTES, bytes->size - CHANGE_CURSOR_BYTES);
    return true;
}

bool change_record_take(struct kv_slice *bytes, struct change_record *out)
{
    if (bytes->data == NULL || bytes->size < HEAD_BYTES) return false;
    const uint8_t *at = bytes->data;
    size_t size = le32_get(at + 17);
    if (at[0] >= CHANGE_KINDS || size > bytes->size - HEAD_BYTES) return false;
    *out = (struct change_record){
        (enum change_kind)at[0], le32_get(at + 1), le32_get(at + 5), le64_get(at + 9), {at + HEAD_BYTES, size}};
    *bytes = kv_slice(at + HEAD_BYTES + size, bytes->size - HEAD_BYTES - size);
    return true;
}

/* ---- the log ---- */

static uint64_t head_of(const struct changes *c)
{
    return c->floor + c->log.size;
}

static void reader_restart(struct worker *w, struct reader *reader)
{
    reader->cursor.stream = worker_random(w) | 1;
    reader->cursor.offset = head_of(w->changes);
    reader->has_news = true;
}

static void trim(struct changes *c)
{
    uint64_t floor = head_of(c);
    kv_list_each(at, &c->readers)
    {
        const struct reader *reader = container_of(at, struct reader, link);
        if (reader->cursor.offset < floor) floor = reader->cursor.offset;
    }
    if (floor > c->floor) kv_buf_consume(&c->log, floor - c->floor);
    c->floor = floor;
    kv_buf_shrink(&c->log, kv_list_is_empty(&c->readers) ? 0 : CHANGES_PAGE_BYTES);
}

static void restart_readers_up_to(struct worker *w, uint64_t offset)
{
    kv_list_each(at, &w->changes->readers)
    {
        struct reader *reader = container_of(at, struct reader, link);
        if (reader->cursor.offset <= offset) reader_restart(w, reader);
    }
    trim(w->changes);
}

/* A reader may know a newer setting, so events of a class that is off are left out only while there is a backlog. */
static bool is_dispensable(const struct worker *w, const struct change_record *record)
{
    struct kv_slice bytes = record->data;
    struct event e;
    if (record->kind != CHANGE_EVENT || w->changes->log.size <= BACKLOG_BYTES || !events_next(&bytes, &e)) return false;
    return !notify_is_on(w, e.class);
}

void changes_record(struct worker *w, const struct change_record *record)
{
    struct changes *c = w->changes;
    if ((w->changes_wanted & interest_of[record->kind]) == 0 || is_dispensable(w, record)) return;
    if (c->log.size > CHANGES_LOG_BYTES_MAX) restart_readers_up_to(w, c->floor);
    uint8_t *room = kv_buf_reserve(&c->log, HEAD_BYTES + record->data.size);
    if (room == NULL) {
        restart_readers_up_to(w, UINT64_MAX);
        kv_buf_clear(&c->log);
        return;
    }
    room[0] = (uint8_t)record->kind;
    le32_put(room + 1, record->keyspace);
    le32_put(room + 5, record->place);
    le64_put(room + 9, record->index);
    le32_put(room + 17, (uint32_t)record->data.size);
    if (record->data.size > 0) memcpy(room + HEAD_BYTES, record->data.data, record->data.size);
    kv_buf_commit(&c->log, HEAD_BYTES + record->data.size);
    if (!w->in_turn) worker_turn(w);
}

/* ---- readers ---- */

static void sum_interests(struct worker *w)
{
    w->changes_wanted = 0;
    kv_list_each(at, &w->changes->readers) w->changes_wanted |= container_of(at, struct reader, link)->cursor.interests;
}

static struct reader *reader_of(struct changes *c, uint32_t node)
{
    uint32_t count = 0;
    kv_list_each(at, &c->readers)
    {
        if (container_of(at, struct reader, link)->node == node) return container_of(at, struct reader, link);
        count++;
    }
    struct reader *reader = count < READERS_MAX ? calloc(1, sizeof *reader) : NULL;
    if (reader == NULL) return NULL;
    reader->node = node;
    kv_list_append(&c->readers, &reader->link);
    return reader;
}

/* NULL: out of memory, or too many readers. */
static struct reader *reader_polls(struct worker *w, uint32_t node, const struct change_cursor *cursor)
{
    struct reader *reader = reader_of(w->changes, node);
    if (reader == NULL) return NULL;
    bool is_known = cursor->stream != 0 && cursor->stream == reader->cursor.stream &&
                    cursor->offset >= reader->cursor.offset && cursor->offset <= head_of(w->changes);
    if (is_known) reader->cursor.offset = cursor->offset;
    else reader_restart(w, reader);
    if (cursor->interests != reader->cursor.interests) {
        reader->cursor.interests = cursor->interests;
        reader->has_news = true;
        sum_interests(w);
    }
    reader->has_news |= cursor->is_urgent;
    reader->polled_ns = env_now_ns(w->env);
    return reader;
}

static bool has_page(const struct worker *w, const struct reader *reader)
{
    return reader->has_news || reader->cursor.offset < head_of(w->changes);
}

static void page_put(const struct changes *c, struct reader *reader, struct kv_buf *page)
{
    assert(page->size == 0 && reader->cursor.offset >= c->floor && reader->cursor.offset <= head_of(c));
    struct change_cursor next = reader->cursor;
    struct kv_slice rest = {0};
    struct change_record record;
    uint8_t bytes[CHANGE_CURSOR_BYTES] = {0};
    kv_buf_append(page, bytes, sizeof bytes);
    if (next.offset < head_of(c))
        rest = kv_slice(kv_buf_slice(&c->log).data + (next.offset - c->floor), head_of(c) - next.offset);
    for (const uint8_t *at = rest.data; page->size < CHANGES_PAGE_BYTES && change_record_take(&rest, &record);
         at = rest.data) {
        if ((interest_of[record.kind] & next.interests) != 0) kv_buf_append(page, at, (size_t)(rest.data - at));
        next.offset += (uint64_t)(rest.data - at);
    }
    if (!page->failed) change_cursor_put(&next, page->data + page->start);
    reader->has_news = false;
}

bool change_log_read(struct worker *w, const struct change_cursor *cursor, struct kv_buf *page)
{
    struct reader *reader = reader_polls(w, w->node_id, cursor);
    if (reader == NULL || !has_page(w, reader)) return false;
    page_put(w->changes, reader, page);
    return !page->failed;
}

/* ---- polls of other nodes ---- */

static void poll_abandon(struct request *r, void *holder)
{
    (void)r;
    ((struct reader *)holder)->poll = NULL;
}

static struct request *poll_detach(struct reader *reader)
{
    struct request *r = reader->poll;
    reader->poll = NULL;
    request_resume(r, reader);
    return r;
}

static void poll_answer(struct worker *w, struct reader *reader)
{
    struct kv_buf page = {0};
    page_put(w->changes, reader, &page);
    if (page.failed) request_fail(poll_detach(reader), KV_BUSY, "out of memory");
    else request_finish(poll_detach(reader), &(struct kv_reply){.value = kv_buf_slice(&page), .node = w->node_id});
    kv_buf_free(&page);
}

void changes_poll_start(struct request *r)
{
    struct kv_slice bytes = r->body.args[2];
    struct change_cursor cursor;
    uint64_t node;
    if (r->body.hops == 0 || !kv_parse_u64(r->body.args[1], &node) || !change_cursor_take(&bytes, &cursor)) {
        request_fail(r, KV_DENIED, "only a node reads changes");
        return;
    }
    if (!request_own(r)) return;
    struct reader *reader = reader_polls(r->w, (uint32_t)node, &cursor);
    if (reader == NULL) {
        request_fail(r, KV_BUSY, "out of memory");
        return;
    }
    if (reader->poll != NULL) request_fail(poll_detach(reader), KV_CONFLICT, "a newer poll has replaced it");
    reader->poll = r;
    request_suspend(r, reader, poll_abandon);
    worker_turn(r->w);
}

void change_log_run(struct worker *w, uint64_t now_ns)
{
    kv_list_each(at, &w->changes->readers)
    {
        struct reader *reader = container_of(at, struct reader, link);
        if (reader->poll != NULL) {
            if (now_ns >= reader->polled_ns + KV_MS(CHANGES_HOLD_MS)) reader->has_news = true;
            if (has_page(w, reader)) poll_answer(w, reader);
            else if (w->stopping) request_fail(poll_detach(reader), KV_UNAVAILABLE, "this node is shutting down");
        } else if (now_ns >= reader->polled_ns + KV_MS(CHANGES_LEASE_MS)) {
            kv_list_remove(at);
            free(reader);
            sum_interests(w);
        }
    }
    trim(w->changes);
}

void change_log_free(struct worker *w)
{
    kv_list_each(at, &w->changes->readers) free(container_of(at, struct reader, link));
    kv_buf_free(&w->changes->log);
}
