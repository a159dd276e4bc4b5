#include <stdlib.h>

#include "server/commands/bulk/chunked.h"
#include "server/commands/collection/collection_args.h"
#include "server/commands/collection/list.h"
#include "server/commands/collection/zset.h"
#include "server/commands/types/string_access.h"

/* SORT and SORT_RO. A pattern of BY or GET names keys in any partition, so only a transaction's coordinator, which
 * fetches what it misses, runs those forms. */

struct sort_options {
    bool is_descending, is_alphabetic, keeps_order;
    int64_t offset, limit;
    const struct kv_slice *by, *target;
    struct kv_slice *gets;
    uint32_t get_count;
};

struct sort_item {
    struct kv_slice element;
    struct kv_slice text; /* what ALPHA compares; data NULL: missing, which comes first */
    double number;
    uint32_t position;
    bool is_descending;
};

static bool has_star(struct kv_slice pattern)
{
    return pattern.size > 0 && memchr(pattern.data, '*', pattern.size) != NULL;
}

bool exec_finds_keys(enum kv_op op, const struct kv_slice *args, uint32_t arg_count)
{
    if (!kv_op_has(op, KV_CMD_PATTERNS)) return kv_op_is_script(op);
    for (uint32_t i = 2; i < arg_count; i++)
        if (has_star(args[i]) && (exec_word(args[i - 1], "BY") || exec_word(args[i - 1], "GET"))) return true;
    return false;
}

static bool parse_options(struct exec *x, const struct kv_slice *a, uint32_t n, struct sort_options *o)
{
    *o = (struct sort_options){.limit = -1, .gets = collection_alloc(x, n / 2 + 1, sizeof *o->gets)};
    if (o->gets == NULL) return false;
    for (uint32_t i = 0; i < n; i++) {
        if (exec_word(a[i], "ASC") || exec_word(a[i], "DESC")) {
            o->is_descending = exec_word(a[i], "DESC");
        } else if (exec_word(a[i], "ALPHA")) {
            o->is_alphabetic = true;
        } else if (exec_word(a[i], "LIMIT") && i + 2 < n) {
            if (!exec_integer(x, a[i + 1], &o->offset) || !exec_integer(x, a[i + 2], &o->limit)) return false;
            i += 2;
        } else if (exec_word(a[i], "STORE") && i + 1 < n && x->is_write) {
            o->target = &a[++i];
        } else if (exec_word(a[i], "BY") && i + 1 < n) {
            o->by = &a[++i];
            if (!has_star(*o->by)) o->keeps_order = true;
        } else if (exec_word(a[i], "GET") && i + 1 < n) {
            o->gets[o->get_count++] = a[++i];
        } else {
            return exec_refuse_syntax(x);
        }
    }
    if (o->get_count == 0) o->gets[o->get_count++] = kv_str("#");
    return true;
}

/* The pattern is "#" for the element itself, or a key whose first * stands for the element, then perhaps "->" and a
 * field. The data of the result is NULL if there is no such string or field. */
static struct kv_slice look_up(struct exec *x, struct kv_slice pattern, struct kv_slice element)
{
    const struct kv_slice missing = {0};
    if (kv_slice_eq(pattern, kv_str("#"))) return element.size == 0 ? kv_str("") : element;
    if (!has_star(pattern) || !collection_work(x)) return missing;
    if (!x->reaches_all_keys) {
        args_refuse(x, "only a coordinator runs SORT with patterns");
        return missing;
    }
    const uint8_t *star = memchr(pattern.data, '*', pattern.size), *end = pattern.data + pattern.size;
    const uint8_t *arrow = memmem(star, (size_t)(end - star), "->", 2);
    if (arrow == NULL || arrow + 2 == end) arrow = end;
    size_t before = (size_t)(star - pattern.data), after = (size_t)(arrow - star) - 1;
    size_t size = before + element.size + after;
    uint8_t *key = size <= KV_USER_KEY_BYTES_MAX ? collection_alloc(x, 1, size + 1) : NULL;
    if (key == NULL) return missing;
    memcpy(key, pattern.data, before);
    if (element.size > 0) memcpy(key + before, element.data, element.size);
    memcpy(key + before + element.size, star + 1, after);

    struct collection c;
    struct kv_slice value;
    if (!collection_open_any(x, kv_slice(key, size), VALUE_SET, &c)) return missing;
    if (c.type != (arrow == end ? VALUE_STRING : VALUE_HASH) || !string_join(x, &c.entry)) return missing;
    if (arrow == end) value = c.entry.value.payload;
    else if (member_get(&c, kv_slice(arrow + 2, (size_t)(end - arrow) - 2), &value)) value = member_value(value);
    else return missing;
    return value.size == 0 ? kv_str("") : value;
}

/* Of a list or sorted set. If `is_reverse`, ranks count from the end. */
static struct members read_by_rank(struct collection *c, uint64_t first, uint64_t count, bool is_reverse)
{
    if (c->type == VALUE_ZSET) return zset_by_rank(c, first, count, is_reverse);
    struct members part = {0};
    struct element_cursor cursor;
    list_cursor_open(&cursor, c, is_reverse ? c->head.count - first - count : first, count, is_reverse);
    for (struct element e; element_next(&cursor, &e);) members_append(c->x, &part, (struct member){.name = e.payload});
    return part;
}

static int number_order(const void *a, const void *b)
{
    const struct sort_item *first = a, *second = b;
    int order = (first->number > second->number) - (first->number < second->number);
    if (order == 0) order = kv_slice_cmp(first->element, second->element);
    return first->is_descending ? -order : order;
}

static int text_order(const void *a, const void *b)
{
    const struct sort_item *first = a, *second = b;
    int order = (first->text.data != NULL) - (second->text.data != NULL);
    if (first->text.data != NULL && second->text.data != NULL) order = kv_slice_cmp(first->text, second->text);
    if (order == 0) return (first->position > second->position) - (first->position < second->position);
    return first->is_descending ? -order : order;
}

static void sort_members(struct exec *x, struct members all, const struct sort_options *o)
{
    struct sort_item *items = collection_alloc(x, all.count, sizeof *items);
    if (items == NULL) return;
    for (uint32_t i = 0; i < all.count; i++) {
        struct kv_slice text = look_up(x, o->by != NULL ? *o->by : kv_str("#"), all.at[i].name);
        items[i] = (struct sort_item){all.at[i].name, text, .position = i, .is_descending = o->is_descending};
        if (o->is_alphabetic || text.data == NULL || args_parse_double(text, false, &items[i].number)) continue;
        args_refuse(x, "One or more scores can't be converted into double");
        return;
    }
    qsort(items, all.count, sizeof *items, o->is_alphabetic ? text_order : number_order);
    for (size_t i = 0; i < all.count; i++) all.at[i].name = items[i].element;
}

static struct members sorted(struct collection *c, const struct sort_options *o)
{
    size_t first = o->offset < 0 ? 0 : (size_t)o->offset;
    bool is_unordered = o->keeps_order && c->type == VALUE_SET;
    /* Earlier levels read all, which decides whether an entry breaks a limit. */
    if (o->keeps_order && !is_unordered && entry_has(c->x, ENTRY_PARTIAL_READS)) {
        if (first >= c->head.count || o->limit == 0) return (struct members){0};
        uint64_t rest = c->head.count - first;
        return read_by_rank(c, first, (uint64_t)o->limit < rest ? (uint64_t)o->limit : rest, o->is_descending);
    }
    struct members all = c->type == VALUE_SET ? members_all(c) : read_by_rank(c, 0, c->head.count, false);
    bool needs_order = o->target != NULL || c->x->reaches_all_keys; /* Redis gives one to scripts too */
    if (is_unordered && needs_order) members_sort_by_name(all);
    if (!o->keeps_order) sort_members(c->x, all, o);
    else if (o->is_descending && (!is_unordered || needs_order)) members_reverse(all);
    if (first >= all.count) return (struct members){0};
    return (struct members){all.at + first,
                            (size_t)o->limit < all.count - first ? (size_t)o->limit : all.count - first};
}

/* ---- in chunks ---- */

struct chunked_sort {
    struct chunk_reader *source;
    struct sorter sorter;
    uint64_t read, taken;
};

static bool has_patterns(const struct sort_options *o)
{
    for (uint32_t i = 0; i < o->get_count; i++)
        if (has_star(o->gets[i])) return true;
    return o->by != NULL && has_star(*o->by);
}

static bool record_of(struct collection *c, const struct sort_options *o, struct element e, uint64_t position,
                      struct sort_record *out)
{
    struct member m = c->type == VALUE_LIST ? (struct member){.name = e.payload} : member_of_element(e);
    double number = 0;
    if (o->keeps_order && c->type == VALUE_ZSET) number = member_score(m.payload);
    if (!o->keeps_order && !o->is_alphabetic && !args_parse_double(m.name, false, &number))
        return args_refuse(c->x, "One or more scores can't be converted into double");
    *out = (struct sort_record){.key = zset_sortable(number), .name = m.name};
    if (o->keeps_order && c->type == VALUE_LIST) out->tie = position;
    return true;
}

static void store_in_chunks(struct collection *source, const struct sort_options *o)
{
    struct exec *x = source->x;
    struct collection target;
    struct sort_record r = {0};
    struct chunked_sort *p = chunks_state(x, sizeof *p);
    if (p == NULL || !chunks_expect(x, source->head.count * o->get_count)) return;
    if (p->source == NULL)
        p->source = chunk_reader_of_tag(source, source->type == VALUE_LIST ? TAG_POSITION : TAG_MEMBER);
    if (!chunks_target_open(x, *o->target, VALUE_LIST, &target)) return;
    for (struct element e; chunk_reader_next(x, p->source, &e) && record_of(source, o, e, p->read++, &r);)
        sorter_add(&p->sorter, &target, r, o->is_descending);
    uint64_t first = o->offset < 0 ? 0 : (uint64_t)o->offset;
    while ((p->taken < first || p->taken - first < (uint64_t)o->limit) && sorter_next(&p->sorter, &target, &r)) {
        if (p->taken++ < first) continue;
        for (uint32_t i = 0; i < o->get_count && chunks_fit(x); i++)
            list_push(&target, true, look_up(x, o->gets[i], r.name));
    }
    sorter_end(&p->sorter, &target);
    chunks_target_store(&target);
}

void exec_sort(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct sort_options o;
    struct collection source, target;
    if (!parse_options(x, a + 1, n - 1, &o) || !collection_open_any(x, a[0], VALUE_LIST, &source)) return;
    if (source.type != VALUE_LIST && source.type != VALUE_SET && source.type != VALUE_ZSET) {
        exec_refuse_type(x);
        return;
    }
    if (o.target != NULL && !has_patterns(&o) && chunks_divide(x)) {
        store_in_chunks(&source, &o);
        return;
    }
    struct members result = sorted(&source, &o);
    if (o.target != NULL && !collection_replace(x, *o.target, VALUE_LIST, &target)) return;
    size_t start = x->reply->size, count = result.count * o.get_count;
    for (size_t i = 0; i < count && collection_work(x); i++) {
        struct kv_slice value = look_up(x, o.gets[i % o.get_count], result.at[i / o.get_count].name);
        if (o.target != NULL) list_push(&target, true, value);
        else if (value.data != NULL) resp_put_bulk(x->reply, value);
        else resp_put_null(x->reply);
    }
    if (o.target == NULL) {
        exec_reply_header(x, start, RESP_SHAPE_ARRAY, count);
        return;
    }
    resp_put_integer(x->reply, (int64_t)count);
    collection_save(&target);
}

void exec_sort_ro(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    exec_sort(x, a, n);
}
