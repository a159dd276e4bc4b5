#include <assert.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/ap/command.h"
#include "server/ap/context.h"

int ap_entry_value_order(const void *a, const void *b)
{
    return kv_slice_cmp(((const struct ap_entry *)a)->value, ((const struct ap_entry *)b)->value);
}

static int newest_first(const void *a, const void *b)
{
    struct ap_dot x = ((const struct ap_entry *)a)->dot, y = ((const struct ap_entry *)b)->dot;
    if (x.stamp != y.stamp) return x.stamp > y.stamp ? -1 : 1;
    return (x.actor < y.actor) - (x.actor > y.actor);
}

static bool outlasts(uint64_t expire_ms, uint64_t other_ms)
{
    return other_ms != 0 && (expire_ms == 0 || expire_ms > other_ms);
}

static bool view_counter(struct ap_view *v, uint64_t sum, struct kv_arena *arena)
{
    char digits[21];
    v->values[0].expire_ms = v->expire_ms;
    v->number = (int64_t)sum;
    v->count = 1;
    v->values[0].value = kv_arena_copy(arena, kv_slice(digits, kv_format_i64(v->number, digits)));
    return v->values[0].value.data != NULL;
}

static void view_set(struct ap_view *v)
{
    uint32_t distinct = 1;
    qsort(v->values, v->count, sizeof *v->values, ap_entry_value_order);
    for (uint32_t i = 1; i < v->count; i++)
        if (!kv_slice_eq(v->values[i].value, v->values[distinct - 1].value)) v->values[distinct++] = v->values[i];
        else if (outlasts(v->values[i].expire_ms, v->values[distinct - 1].expire_ms))
            v->values[distinct - 1] = v->values[i];
    v->count = distinct;
}

bool ap_view(const struct ap_row *row, uint64_t now_ms, struct kv_arena *arena, struct ap_view *out)
{
    *out = (struct ap_view){.values = kv_arena_alloc(arena, (row->entry_count + 1) * sizeof *out->values)};
    if (out->values == NULL) return false;
    uint64_t sum = 0;
    for (uint32_t i = 0; i < row->entry_count; i++) {
        if (!ap_entry_is_live(row, &row->entries[i], now_ms)) continue;
        struct ap_entry *e = &out->values[out->count++];
        *e = row->entries[i];
        e->expire_ms = ap_entry_deadline(row, e).ms;
        if (out->count == 1 || outlasts(e->expire_ms, out->expire_ms)) out->expire_ms = e->expire_ms;
        if (row->conflict != KV_CONFLICT_COUNTER) continue;
        struct ap_tally tally = ap_entry_tally(row, &row->entries[i], now_ms);
        sum += tally.total - tally.reset_total;
    }
    if (out->count == 0) return true;
    if (row->conflict == KV_CONFLICT_SIBLINGS) qsort(out->values, out->count, sizeof *out->values, newest_first);
    if (row->conflict == KV_CONFLICT_SET) view_set(out);
    if (row->conflict == KV_CONFLICT_SIBLINGS) out->expire_ms = out->values[0].expire_ms;
    return row->conflict != KV_CONFLICT_COUNTER || view_counter(out, sum, arena);
}

static void put_first(struct kv_buf *out, const struct ap_view *v)
{
    if (v->count == 0) resp_put_null(out);
    else resp_put_bulk(out, v->values[0].value);
}

static void put_all(struct kv_buf *out, const struct ap_view *v)
{
    for (uint32_t i = 0; i < v->count; i++) resp_put_bulk(out, v->values[i].value);
}

/* Pages that have the same digest are of the same values, since a dot names one write. */
static int64_t view_digest(const struct ap_view *v)
{
    uint64_t digest = 0;
    for (const struct ap_entry *e = v->values; e < v->values + v->count; e++) {
        const uint64_t words[] = {e->dot.actor, e->dot.stamp, e->expire_ms};
        digest = kv_hash64(kv_slice(words, sizeof words), digest);
    }
    return (int64_t)(digest >> 1);
}

static void put_page(struct kv_buf *out, struct kv_slice context, const struct ap_view *v, uint64_t index)
{
    enum { PAGE_BYTES = 15 << 20, FRAMING_BYTES_MAX = 36 }; /* one page holds all that writes may leave in a key */
    uint32_t first = index < v->count ? (uint32_t)index : v->count, end = first;
    for (size_t bytes = 0; end < v->count; end++) {
        bytes += v->values[end].value.size + FRAMING_BYTES_MAX;
        if (bytes > PAGE_BYTES && end > first) break;
    }
    resp_put_array(out, 3 + 2 * (size_t)(end - first));
    resp_put_bulk(out, context);
    resp_put_integer(out, v->count);
    resp_put_integer(out, view_digest(v));
    for (const struct ap_entry *e = v->values + first; e < v->values + end; e++) {
        resp_put_bulk(out, e->value);
        resp_put_integer(out, (int64_t)e->expire_ms);
    }
}

static void put_siblings(struct ap_command *c, const struct ap_row *row, const struct ap_view *v)
{
    struct kv_buf context = {0};
    ap_context_write(row, c->key, &context);
    uint64_t index;
    if (c->request->arg_count > 1 && kv_parse_u64(c->request->args[1], &index)) {
        put_page(c->reply, kv_buf_slice(&context), v, index);
    } else {
        resp_put_array(c->reply, 1 + (size_t)v->count);
        resp_put_bulk(c->reply, kv_buf_slice(&context));
        put_all(c->reply, v);
    }
    c->reply->failed |= context.failed;
    kv_buf_free(&context);
}

enum kv_err ap_command_read(struct ap_command *c, const struct ap_row *row)
{
    const struct ap_handler *handler = ap_handler_of(c->request->op);
    assert(handler != NULL && c->action == AP_READ);
    assert(handler->reply != AP_REPLY_OK && handler->reply != AP_REPLY_OUTCOME); /* those of writes */
    struct ap_view v;
    struct kv_buf *out = c->reply;
    bool is_set = c->conflict == KV_CONFLICT_SET;
    if (!ap_view(row, c->now_ms, c->arena, &v)) return KV_NO_MEMORY;
    c->expire_ms = v.expire_ms;
    c->value_count = v.count;
    switch (handler->reply) {
    case AP_REPLY_VALUE: put_first(out, &v); break;
    case AP_REPLY_VALUE_ARRAY:
        resp_put_array(out, 1);
        if (is_set) resp_put_null(out);
        else put_first(out, &v);
        break;
    case AP_REPLY_SIBLINGS: put_siblings(c, row, &v); break;
    case AP_REPLY_LENGTH: resp_put_integer(out, v.count == 0 ? 0 : (int64_t)v.values[0].value.size); break;
    case AP_REPLY_EXISTS: resp_put_integer(out, v.count > 0); break;
    case AP_REPLY_TYPE: resp_put_status(out, v.count == 0 ? "none" : is_set ? "set" : "string"); break;
    case AP_REPLY_MEMBER_COUNT: resp_put_integer(out, v.count); break;
    case AP_REPLY_MEMBERS:
        resp_put_set(out, v.count);
        put_all(out, &v);
        break;
    case AP_REPLY_IS_MEMBER: {
        struct ap_entry wanted = {.value = c->request->args[1]};
        resp_put_integer(out, bsearch(&wanted, v.values, v.count, sizeof wanted, ap_entry_value_order) != NULL);
        break;
    }
    case AP_REPLY_TIME:
        resp_put_integer(out, v.count == 0 ? -2 : args_time_reply(handler->time, v.expire_ms, c->now_ms));
        break;
    case AP_REPLY_OK:
    case AP_REPLY_OUTCOME: break;
    }
    return KV_OK;
}
