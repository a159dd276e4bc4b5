#include "server/commands/bulk/chunked.h"
#include "server/commands/collection/field_deadlines.h"
#include "server/commands/collection/list.h"

/* Commands that copy a collection row by row: as it is, or a list with a few elements more or less. */

struct copy {
    struct chunk_reader *reader, *search;
    uint64_t matched;
};

static struct chunk_reader *open_generation(struct collection *c)
{
    struct element_key start;
    struct element_cursor cursor;
    element_key_of(c, 0, &start);
    element_cursor_open(&cursor, c, &start, false, 0);
    element_key_of(c, ELEMENT_TAG_ODD - 1, &cursor.to);
    cursor.is_opaque = true;
    return chunk_reader_open(&cursor);
}

bool chunked_copy(struct exec *x, struct kv_slice from, struct kv_slice to)
{
    struct collection source, target;
    struct copy *p = chunks_state(x, sizeof *p);
    if (p == NULL || !collection_open_any(x, from, VALUE_SET, &source) || !chunks_expect(x, source.head.count) ||
        !chunks_target_open(x, to, source.type, &target))
        return false;
    if (p->reader == NULL) p->reader = open_generation(&source);
    for (struct element e; chunk_reader_next(x, p->reader, &e);) {
        struct element_key key;
        element_key_of(&target, e.subkey.data[-1] & (ELEMENT_TAG_ODD - 1), &key); /* the tag precedes the subkey */
        element_key_add(&key, e.subkey);
        element_put(&target, &key, e.payload, kv_slice(NULL, 0));
    }
    if (!chunks_target_close(&target)) return exec_is_running(x);
    if (!fields_keep_hidden(x, &source.entry)) return false;
    struct value head = source.entry.value;
    uint8_t words[sizeof source.head];
    if (head_is_pack(&head) && !pack_plain_head(&head, words)) return element_malformed(&source);
    head.flags = (uint8_t)((head.flags & ~COLLECTION_FLAG_ODD) | target.flags);
    return exec_put_row(x, &target.entry.key, &head);
}

static struct chunk_reader *list_reader(struct collection *list, bool is_backward)
{
    struct element_cursor cursor;
    list_cursor_open(&cursor, list, 0, list->head.count, is_backward);
    return chunk_reader_open(&cursor);
}

/* Searches before anything is copied. NULL: the list lacks the value, or chunks_go_on() is false. */
static struct copy *list_find(struct collection *list, struct kv_slice value, bool is_backward)
{
    struct exec *x = list->x;
    struct copy *p = chunks_state(x, sizeof *p);
    if (p == NULL || !chunks_expect(x, list->head.count)) return NULL;
    if (p->search == NULL) p->search = list_reader(list, is_backward);
    for (struct element e; p->reader == NULL && chunk_reader_next(x, p->search, &e);) {
        if (!kv_slice_eq(e.payload, value)) continue;
        chunk_reader_close(p->search);
        p->reader = list_reader(list, is_backward);
    }
    return p->reader == NULL ? NULL : p;
}

void chunked_list_remove(struct collection *list, struct kv_slice key, struct kv_slice value, uint64_t count_max,
                         bool is_backward)
{
    struct collection target;
    struct copy *p = list_find(list, value, is_backward);
    if (p == NULL) resp_put_integer(list->x->reply, 0);
    if (p == NULL || !chunks_target_open(list->x, key, VALUE_LIST, &target)) return;
    for (struct element e; chunk_reader_next(list->x, p->reader, &e);) {
        if (p->matched < count_max && kv_slice_eq(e.payload, value)) p->matched++;
        else list_push(&target, !is_backward, e.payload);
    }
    if (!chunks_target_close(&target)) return;
    resp_put_integer(list->x->reply, (int64_t)p->matched);
    collection_save_until(&target, list->entry.value.expire_ms);
}

void chunked_list_insert(struct collection *list, struct kv_slice key, struct kv_slice pivot, bool is_after,
                         struct kv_slice value)
{
    struct collection target;
    struct copy *p = list_find(list, pivot, false);
    if (p == NULL) resp_put_integer(list->x->reply, -1);
    if (p == NULL || !chunks_target_open(list->x, key, VALUE_LIST, &target)) return;
    for (struct element e; chunk_reader_next(list->x, p->reader, &e);) {
        bool is_pivot = p->matched == 0 && kv_slice_eq(e.payload, pivot);
        if (is_pivot && !is_after) list_push(&target, true, value);
        list_push(&target, true, e.payload);
        if (is_pivot && is_after) list_push(&target, true, value);
        p->matched += is_pivot;
    }
    if (!chunks_target_close(&target)) return;
    resp_put_integer(list->x->reply, (int64_t)target.head.count);
    collection_save_until(&target, list->entry.value.expire_ms);
}
