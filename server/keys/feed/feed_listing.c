#include "server/commands/types/pieces.h"
#include "server/keys/feed/feed_segment.h"
#include "storage/store/store_iterator.h"

/* Writes listings (feed_log.h). The partition is retired meanwhile, so its rows do not change between the entries.
 * The events have the version of their entry, so that none is older than the flush before it. */
enum { PAGE_ROWS = 2048, PAGE_BYTES = 512 << 10 };

static struct kv_event event_make(const struct applying *a, enum kv_event_type type, struct kv_range range)
{
    struct kv_version version = {descriptor_version_epoch(&a->g->descriptor), a->index};
    return (struct kv_event){.type = type, .version = version, .time_ms = a->g->clock_ms, .range = range};
}

static void event_append(struct segment *s, const struct kv_event *e)
{
    struct kv_buf bytes = {};
    kv_event_encode(e, &bytes);
    if (bytes.failed) s->x->failed = KV_NO_MEMORY;
    else segment_append(s, kv_buf_slice(&bytes));
    kv_buf_free(&bytes);
}

static bool segment_open_current(struct segment *s, const struct applying *a)
{
    const struct descriptor *d = &a->g->descriptor;
    return segment_open(s, a->g, a->x, kv_key_slice(&d->from), d->range_epoch);
}

void feed_listing_begin(struct applying *a)
{
    const struct descriptor *d = &a->g->descriptor;
    struct kv_event flush =
        event_make(a, KV_EVENT_FLUSH, (struct kv_range){kv_key_slice(&d->from), kv_key_slice(&d->to)});
    struct segment s;
    if (!segment_open_current(&s, a)) return;
    s.listing_offset = s.head;
    s.first_to = kv_key_slice(&d->to);
    event_append(&s, &flush);
    segment_save(&s);
}

/* Returns the size of the event's value. Without a segment it adds nothing. */
static uint64_t row_list(const struct applying *a, struct segment *s, const struct store_row *row)
{
    enum kv_key_kind kind = a->g->rule.kind;
    struct kv_event e = event_make(a, KV_EVENT_PUT, (struct kv_range){.from = row->key});
    struct kv_arena memory = {};
    struct value v;
    if (!exec_found(a->x, value_read(row->key, row->value, &v)) || (v.flags & VALUE_FLAG_PLACEHOLDER) != 0) return 0;
    e.key = value_user_key(kind, row->key, &v);
    e.expire_ms = value_own_expire_ms(&v);
    e.has_value = v.type == VALUE_STRING && !pieces_stay_apart(&v) &&
                  exec_found(a->x, pieces_join(a->x->state, kind, row->key, &v, &memory));
    e.value = v.payload;
    if (s != nullptr) event_append(s, &e);
    kv_arena_free(&memory);
    return e.has_value ? e.value.size : 0;
}

bool feed_listing_add(struct applying *a, struct kv_range range, bool is_repeated, struct kv_key *next)
{
    struct store_iterator it;
    struct store_row row;
    struct segment s;
    enum kv_err err;
    if (!segment_open_current(&s, a)) return false;
    store_iterator_open(&it, a->g->w->store, STORE_DATA, range, STORE_ASCENDING);
    for (uint64_t rows = 0, bytes = 0; (err = store_iterator_next(&it, &row)) == KV_OK; rows++) {
        if (rows == PAGE_ROWS || bytes >= PAGE_BYTES || a->x->failed != KV_OK) break;
        bytes += row.key.size + row_list(a, is_repeated ? nullptr : &s, &row);
    }
    if (err != KV_OK && err != KV_NOT_FOUND) a->x->failed = err;
    if (err == KV_OK) {
        assert(row.key.size <= sizeof next->bytes);
        next->size = (uint16_t)row.key.size;
        memcpy(next->bytes, row.key.data, row.key.size);
    }
    store_iterator_close(&it);
    if (!is_repeated) segment_save(&s);
    return err == KV_OK;
}
