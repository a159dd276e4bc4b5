#include <stdlib.h>

#include "server/commands/bulk/chunked.h"
#include "server/commands/collection/collection_args.h"
#include "server/commands/collection/list.h"

enum { SINGLE_DELETES_MAX = 64 }; /* more rows are deleted as a range */

/* The index may be -1 or the count: the positions next to the ends. */
static void key_at(struct collection *c, uint64_t index, struct element_key *out)
{
    element_key_of(c, TAG_POSITION, out);
    element_key_add_u64(out, c->head.first + index);
}

static void put_at(struct collection *c, uint64_t index, struct kv_slice value)
{
    struct element_key key;
    key_at(c, index, &key);
    element_put(c, &key, value, kv_slice(NULL, 0));
}

static bool get_at(struct collection *c, uint64_t index, struct kv_slice *value)
{
    struct element_key key;
    key_at(c, index, &key);
    return element_get(c, &key, value) || element_missing(c);
}

void list_push(struct collection *c, bool is_right, struct kv_slice value)
{
    if (c->head.count == 0) c->head.first = UINT64_C(1) << 63;
    if (!is_right) c->head.first--;
    put_at(c, is_right ? c->head.count : 0, value);
    c->head.count++;
}

static void drop_end(struct collection *c, bool is_right, uint64_t count)
{
    struct element_key from, to;
    uint64_t first = is_right ? c->head.count - count : 0;
    if (count > SINGLE_DELETES_MAX) {
        key_at(c, first, &from);
        key_at(c, first + count, &to);
        element_delete_range(c, &from, &to);
    }
    for (uint64_t i = 0; count <= SINGLE_DELETES_MAX && i < count; i++) {
        key_at(c, first + i, &from);
        element_delete(c, &from);
    }
    c->head.count -= count;
    if (!is_right) c->head.first += count;
}

void list_cursor_open(struct element_cursor *cursor, struct collection *c, uint64_t first, uint64_t count,
                      bool is_descending)
{
    struct element_key start;
    element_key_of(c, TAG_POSITION, &start);
    element_cursor_open(cursor, c, &start, is_descending, count);
    key_at(c, first, &cursor->from);
    key_at(c, first + count, &cursor->to);
}

static void reply_range(struct collection *c, struct index_range range, bool is_descending)
{
    struct element_cursor cursor;
    list_cursor_open(&cursor, c, range.first, range.count, is_descending);
    cursor.is_passing = true;
    size_t start = c->x->reply->size, count = 0;
    for (struct element e; count < range.count && element_next(&cursor, &e); count++)
        resp_put_bulk(c->x->reply, e.payload);
    exec_reply_header(c->x, start, RESP_SHAPE_ARRAY, count);
}

/* ---- the ends ---- */

static void push(struct exec *x, const struct kv_slice *a, uint32_t n, bool is_right, bool creates)
{
    struct collection c;
    if (!collection_open(x, a[0], VALUE_LIST, &c)) return;
    for (uint32_t i = 1; i < n && (creates || c.exists); i++) list_push(&c, is_right, a[i]);
    resp_put_integer(x->reply, (int64_t)c.head.count);
    collection_save(&c);
}

void exec_lpush(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    push(x, a, n, false, true);
}

void exec_rpush(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    push(x, a, n, true, true);
}

void exec_lpushx(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    push(x, a, n, false, false);
}

void exec_rpushx(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    push(x, a, n, true, false);
}

static bool pop_one(struct collection *c, bool is_right, struct kv_slice *value)
{
    if (!get_at(c, is_right ? c->head.count - 1 : 0, value)) return false;
    resp_put_bulk(c->x->reply, *value);
    drop_end(c, is_right, 1);
    return true;
}

static void pop_many(struct collection *c, bool is_right, uint64_t count)
{
    if (count > c->head.count) count = c->head.count;
    reply_range(c, (struct index_range){is_right ? c->head.count - count : 0, count}, is_right);
    drop_end(c, is_right, count);
}

static void pop(struct exec *x, const struct kv_slice *a, uint32_t n, bool is_right)
{
    struct collection c;
    struct kv_slice value;
    int64_t count = 0;
    if (n > 2) exec_refuse_arity(x, is_right ? "rpop" : "lpop");
    else if (n == 2) args_count(x, a[1], &count);
    if (!collection_open(x, a[0], VALUE_LIST, &c)) return;
    if (!c.exists) (n == 2 ? resp_put_null_array : resp_put_null)(x->reply);
    else if (n == 2) pop_many(&c, is_right, (uint64_t)count);
    else pop_one(&c, is_right, &value);
    collection_save(&c);
}

void exec_lpop(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    pop(x, a, n, false);
}

void exec_rpop(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    pop(x, a, n, true);
}

void exec_lmpop(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct multi_pop o;
    if (!args_multi_pop(x, a, n, "LEFT", "RIGHT", &o)) return;
    for (uint32_t i = 1; i <= o.key_count; i++) {
        struct collection c;
        if (!collection_open(x, a[i], VALUE_LIST, &c)) return;
        if (!c.exists) continue;
        resp_put_array(x->reply, 2);
        resp_put_bulk(x->reply, a[i]);
        pop_many(&c, o.is_high_end, (uint64_t)o.count);
        collection_save(&c);
        return;
    }
    resp_put_null_array(x->reply);
}

static void move(struct exec *x, const struct kv_slice *a, bool from_right, bool to_right)
{
    struct collection from, to;
    struct kv_slice value;
    if (!collection_open(x, a[0], VALUE_LIST, &from)) return;
    if (!from.exists) {
        resp_put_null(x->reply);
        return;
    }
    bool is_same = kv_slice_eq(a[0], a[1]);
    if ((!is_same && !collection_open(x, a[1], VALUE_LIST, &to)) || !pop_one(&from, from_right, &value)) return;
    list_push(is_same ? &from : &to, to_right, value);
    collection_save(&from);
    if (!is_same) collection_save(&to);
}

void exec_lmove(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    bool from_right, to_right;
    if (args_choice(x, a[2], "LEFT", "RIGHT", &from_right) && args_choice(x, a[3], "LEFT", "RIGHT", &to_right))
        move(x, a, from_right, to_right);
}

void exec_rpoplpush(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    move(x, a, true, false);
}

/* ---- by index ---- */

void exec_llen(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct collection c;
    if (collection_open(x, a[0], VALUE_LIST, &c)) resp_put_integer(x->reply, (int64_t)c.head.count);
}

/* False: refused, or out of range. */
static bool index_of(struct collection *c, struct kv_slice text, uint64_t *out)
{
    int64_t index;
    if (!exec_integer(c->x, text, &index)) return false;
    *out = index < 0 ? c->head.count + (uint64_t)index : (uint64_t)index;
    return *out < c->head.count;
}

void exec_lindex(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct collection c;
    struct kv_slice value;
    uint64_t index;
    if (!collection_open(x, a[0], VALUE_LIST, &c)) return;
    if (c.exists && index_of(&c, a[1], &index) && get_at(&c, index, &value)) resp_put_bulk(x->reply, value);
    else resp_put_null(x->reply);
}

void exec_lset(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct collection c;
    uint64_t index;
    if (!collection_open(x, a[0], VALUE_LIST, &c)) return;
    if (!c.exists) exec_refuse(x, KV_NOT_FOUND, "ERR no such key");
    else if (!index_of(&c, a[1], &index)) args_refuse(x, "index out of range");
    else put_at(&c, index, a[2]);
    exec_reply_ok(x);
    collection_save(&c);
}

static bool open_range(struct exec *x, const struct kv_slice *a, struct collection *c, struct index_range *range)
{
    int64_t start, stop;
    if (!exec_integer(x, a[1], &start) || !exec_integer(x, a[2], &stop) || !collection_open(x, a[0], VALUE_LIST, c))
        return false;
    *range = args_index_range(start, stop, c->head.count);
    return true;
}

void exec_lrange(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct collection c;
    struct index_range range;
    if (open_range(x, a, &c, &range)) reply_range(&c, range, false);
}

void exec_ltrim(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct collection c;
    struct index_range kept;
    if (!open_range(x, a, &c, &kept)) return;
    drop_end(&c, false, kept.first);
    drop_end(&c, true, c.head.count - kept.count);
    exec_reply_ok(x);
    collection_save(&c);
}

/* ---- by value ---- */

struct search {
    struct element_cursor cursor;
    struct kv_slice value;
    uint64_t size, seen;
    bool is_backward;
};

/* Looks at no more than `limit` elements. */
static void search_begin(struct search *s, struct collection *c, struct kv_slice value, bool is_backward,
                         uint64_t limit)
{
    if (limit > c->head.count) limit = c->head.count;
    list_cursor_open(&s->cursor, c, is_backward ? c->head.count - limit : 0, limit, is_backward);
    s->cursor.is_passing = true;
    s->value = value;
    s->size = c->head.count;
    s->seen = 0;
    s->is_backward = is_backward;
}

static bool search_next(struct search *s, uint64_t *index)
{
    for (struct element e; element_next(&s->cursor, &e);) {
        s->seen++;
        *index = s->is_backward ? s->size - s->seen : s->seen - 1;
        if (kv_slice_eq(e.payload, s->value)) return true;
    }
    return false;
}

/* Writes `count` elements from the index `from` on at the index `to`, leaving out those equal to *omitted. */
static void shift(struct collection *c, uint64_t from, uint64_t count, uint64_t to, const struct kv_slice *omitted)
{
    struct element_cursor cursor;
    list_cursor_open(&cursor, c, from, count, false);
    cursor.is_passing = true;
    for (struct element e; element_next(&cursor, &e);)
        if (omitted == NULL || !kv_slice_eq(e.payload, *omitted)) put_at(c, to++, e.payload);
}

void exec_linsert(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct collection c;
    struct search s;
    uint64_t index;
    bool is_after;
    if (!args_choice(x, a[1], "BEFORE", "AFTER", &is_after) || !collection_open(x, a[0], VALUE_LIST, &c)) return;
    if (c.exists && chunks_divide(x)) {
        chunked_list_insert(&c, a[0], a[2], is_after, a[3]);
        return;
    }
    search_begin(&s, &c, a[2], false, UINT64_MAX);
    if (!search_next(&s, &index)) {
        resp_put_integer(x->reply, c.exists ? -1 : 0);
        return;
    }
    index += is_after;
    if (index < c.head.count - index) {
        shift(&c, 0, index, UINT64_MAX, NULL);
        c.head.first--;
    } else {
        shift(&c, index, c.head.count - index, index + 1, NULL);
    }
    put_at(&c, index, a[3]);
    resp_put_integer(x->reply, (int64_t)++c.head.count);
    collection_save(&c);
}

/* Removes the `removed` elements equal to `value` between two indexes, both of which hold one. */
static void close_gaps(struct collection *c, uint64_t low, uint64_t high, uint64_t removed, struct kv_slice value)
{
    uint64_t behind = c->head.count - high - 1;
    bool moves_back = low < behind; /* the elements in front move, toward the back */
    if (moves_back) shift(c, 0, low, removed, NULL);
    else shift(c, high + 1, behind, high + 1 - removed, NULL);
    if (high - low >= removed) shift(c, low, high - low, moves_back ? low + removed : low, &value);
    drop_end(c, !moves_back, removed);
}

void exec_lrem(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct collection c;
    struct search s;
    int64_t count;
    if (!exec_integer(x, a[1], &count) || !collection_open(x, a[0], VALUE_LIST, &c)) return;
    uint64_t wanted = count < 0 ? -(uint64_t)count : (uint64_t)count, removed = 0, low = UINT64_MAX, high = 0;
    if (c.exists && chunks_divide(x)) {
        chunked_list_remove(&c, a[0], a[2], count == 0 ? UINT64_MAX : wanted, count < 0);
        return;
    }
    search_begin(&s, &c, a[2], count < 0, UINT64_MAX);
    for (uint64_t index; (count == 0 || removed < wanted) && search_next(&s, &index); removed++) {
        if (index < low) low = index;
        if (index > high) high = index;
    }
    if (removed > 0) close_gaps(&c, low, high, removed, a[2]);
    resp_put_integer(x->reply, (int64_t)removed);
    collection_save(&c);
}

struct position_options {
    int64_t rank, count, limit; /* count -1: not given */
};

static bool position_options(struct exec *x, const struct kv_slice *a, uint32_t n, struct position_options *o)
{
    *o = (struct position_options){.rank = 1, .count = -1};
    for (uint32_t i = 0; i < n && exec_is_running(x); i += 2) {
        if (i + 1 == n) return exec_refuse_syntax(x);
        if (exec_word(a[i], "COUNT")) args_at_least(x, a[i + 1], 0, "COUNT can't be negative", &o->count);
        else if (exec_word(a[i], "MAXLEN")) args_at_least(x, a[i + 1], 0, "MAXLEN can't be negative", &o->limit);
        else if (!exec_word(a[i], "RANK")) exec_refuse_syntax(x);
        else if (args_at_least(x, a[i + 1], -INT64_MAX, NULL, &o->rank) && o->rank == 0)
            args_refuse(x, "RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use "
                           "negative to start from the end of the list");
    }
    return exec_is_running(x);
}

void exec_lpos(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct collection c;
    struct position_options o;
    struct search s;
    if (!position_options(x, a + 2, n - 2, &o) || !collection_open(x, a[0], VALUE_LIST, &c)) return;
    search_begin(&s, &c, a[1], o.rank < 0, o.limit == 0 ? UINT64_MAX : (uint64_t)o.limit);
    size_t start = x->reply->size;
    int64_t skipped = llabs(o.rank) - 1, wanted = llabs(o.count), found = 0;
    for (uint64_t index; (wanted == 0 || found < wanted) && search_next(&s, &index);) {
        if (skipped-- > 0) continue;
        resp_put_integer(x->reply, (int64_t)index);
        found++;
    }
    if (o.count >= 0) exec_reply_header(x, start, RESP_SHAPE_ARRAY, (size_t)found);
    else if (found == 0) resp_put_null(x->reply);
}
