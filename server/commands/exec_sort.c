#include <stdlib.h>

#include "server/commands/collection_args.h"
#include "server/commands/list.h"
#include "server/commands/zset.h"

/* SORT and SORT_RO. As in Redis Cluster, BY and GET take no patterns, since those name keys that cannot be routed. */

struct sort_options {
    bool is_descending, is_alphabetic, keeps_order;
    int64_t offset, limit;
    uint32_t copies; /* of each element: one for each GET # */
    const struct kv_slice *target;
};

struct sort_item {
    struct kv_slice text;
    double number;
};

static bool parse_options(struct exec *x, const struct kv_slice *a, uint32_t n, struct sort_options *o)
{
    *o = (struct sort_options){.limit = -1};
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
            if (a[++i].size > 0 && memchr(a[i].data, '*', a[i].size) != NULL)
                return args_refuse(x, "BY option of SORT denied in Cluster mode.");
            o->keeps_order = true;
        } else if (exec_word(a[i], "GET") && i + 1 < n) {
            if (!kv_slice_eq(a[++i], kv_str("#"))) return args_refuse(x, "GET option of SORT denied in Cluster mode.");
            o->copies++;
        } else {
            return exec_refuse_syntax(x);
        }
    }
    if (o->copies == 0) o->copies = 1;
    return true;
}

static struct members read_all(struct collection *c)
{
    if (c->type == VALUE_SET) return members_all(c);
    if (c->type == VALUE_ZSET) return zset_by_rank(c, 0, c->head.count, false);
    struct members all = {0};
    struct element_cursor cursor;
    list_cursor_open(&cursor, c, 0, c->head.count, false);
    for (struct element e; element_next(&cursor, &e);) members_append(c->x, &all, (struct member){.name = e.payload});
    return all;
}

static int item_order(const void *a, const void *b)
{
    const struct sort_item *first = a, *second = b;
    if (first->number != second->number) return first->number < second->number ? -1 : 1;
    return kv_slice_cmp(first->text, second->text);
}

static void sort_numbers(struct exec *x, struct members all)
{
    struct sort_item *items = collection_alloc(x, all.count, sizeof *items);
    if (items == NULL) return;
    for (size_t i = 0; i < all.count; i++) {
        items[i].text = all.at[i].name;
        if (args_parse_double(items[i].text, false, &items[i].number)) continue;
        args_refuse(x, "One or more scores can't be converted into double");
        return;
    }
    qsort(items, all.count, sizeof *items, item_order);
    for (size_t i = 0; i < all.count; i++) all.at[i].name = items[i].text;
}

static struct members sorted(struct collection *c, const struct sort_options *o)
{
    struct members all = read_all(c);
    bool is_unordered = o->keeps_order && c->type == VALUE_SET;
    if (is_unordered ? o->target != NULL : o->is_alphabetic && !o->keeps_order) members_sort_by_name(all);
    else if (!o->keeps_order) sort_numbers(c->x, all);
    if (o->is_descending && (!is_unordered || o->target != NULL)) members_reverse(all);
    size_t first = o->offset < 0 ? 0 : (size_t)o->offset;
    if (first >= all.count) return (struct members){0};
    return (struct members){all.at + first,
                            (size_t)o->limit < all.count - first ? (size_t)o->limit : all.count - first};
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
    struct members result = sorted(&source, &o);
    if (o.target != NULL && !collection_replace(x, *o.target, VALUE_LIST, &target)) return;
    size_t start = x->reply->size, count = result.count * o.copies;
    for (size_t i = 0; i < count && collection_work(x); i++) {
        if (o.target == NULL) resp_put_bulk(x->reply, result.at[i / o.copies].name);
        else list_push(&target, true, result.at[i / o.copies].name);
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
