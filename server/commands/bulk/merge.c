#include "server/commands/bulk/chunked.h"

/* A k-way merge over a binary heap. A reader in the heap has a row in its page, but a fetch may move that page. */

bool merge_init(struct exec *x, struct merge *m, uint32_t readers_max)
{
    m->readers = chunks_alloc(x, (readers_max + 1) * sizeof(struct chunk_reader *));
    return m->readers != NULL;
}

void merge_add(struct merge *m, struct chunk_reader *r)
{
    if (r == NULL) return;
    r->order = m->count;
    m->readers[m->count++] = r;
}

static const struct element *row_of(struct exec *x, struct chunk_reader *r)
{
    struct element e;
    if (r->row_bytes == 0) (void)chunk_reader_peek(x, r, &e);
    assert(r->row_bytes > 0);
    return &r->row;
}

static bool is_before(struct exec *x, const struct merge *m, uint32_t i, uint32_t k)
{
    int order = m->compare(row_of(x, m->readers[i]), row_of(x, m->readers[k]));
    return order != 0 ? order < 0 : m->readers[i]->order < m->readers[k]->order;
}

static void swap(struct merge *m, uint32_t i, uint32_t k)
{
    struct chunk_reader *r = m->readers[i];
    m->readers[i] = m->readers[k];
    m->readers[k] = r;
}

/* Puts every reader that has not ended into the heap. False: the heap is empty, or the run must end. */
static bool settle(struct exec *x, struct merge *m)
{
    struct element e;
    while (chunks_have_room(x) && m->heap_count < m->count) {
        if (chunk_reader_peek(x, m->readers[m->heap_count], &e)) {
            for (uint32_t i = m->heap_count++; i > 0 && is_before(x, m, i, (i - 1) / 2); i = (i - 1) / 2)
                swap(m, i, (i - 1) / 2);
        } else if (chunks_go_on(x)) {
            swap(m, m->heap_count, --m->count);
        }
    }
    return chunks_go_on(x) && m->count > 0;
}

/* Takes the least row of the heap. Its reader stays outside until the next settle(). */
static struct chunk_reader *pop(struct exec *x, struct merge *m, struct element *out)
{
    struct chunk_reader *r = m->readers[0];
    *out = *row_of(x, r);
    chunk_reader_skip(r);
    swap(m, 0, --m->heap_count);
    for (uint32_t i = 0, child; (child = 2 * i + 1) < m->heap_count; i = child) {
        if (child + 1 < m->heap_count && is_before(x, m, child + 1, child)) child++;
        if (!is_before(x, m, child, i)) break;
        swap(m, i, child);
    }
    return r;
}

bool merge_next(struct exec *x, struct merge *m, struct element *out)
{
    if (!settle(x, m)) return false;
    (void)pop(x, m, out);
    return true;
}

/* ---- members: all sets keep them in the same order, that of their subkeys ---- */

struct member_merge {
    struct merge merge;
    struct zset_builder builder;
    void *context;
    uint64_t elements;
    struct member_source sources[];
};

static int subkey_order(const struct element *a, const struct element *b)
{
    return kv_slice_cmp(a->subkey, b->subkey);
}

struct member_merge *member_merge_begin(struct exec *x, uint32_t source_count, void *context)
{
    struct member_merge *m = chunks_state(x, sizeof *m + source_count * sizeof m->sources[0]);
    if (m == NULL || !merge_init(x, &m->merge, source_count)) return NULL;
    m->merge.compare = subkey_order;
    m->context = context;
    return m;
}

struct member_merge *member_merge_resume(struct exec *x)
{
    return x->chunks != NULL && x->chunks->progress != NULL && chunks_divide(x) ? x->chunks->progress : NULL;
}

void *member_merge_context(const struct member_merge *m)
{
    return m->context;
}

void member_merge_add(struct member_merge *m, struct collection *c)
{
    if (m == NULL) return;
    m->elements += c->head.count;
    if (chunks_expect(c->x, m->elements)) merge_add(&m->merge, chunk_reader_of_tag(c, TAG_MEMBER));
}

struct zset_builder *member_merge_builder(struct member_merge *m)
{
    return &m->builder;
}

bool member_merge_next(struct exec *x, struct member_merge *m, struct merged_member *out)
{
    struct element e;
    if (m == NULL || !settle(x, &m->merge)) return false;
    *out = (struct merged_member){.at = m->sources};
    do {
        uint32_t source = pop(x, &m->merge, &e)->order;
        struct member member = member_of_element(e);
        out->name = member.name;
        out->at[out->count++] = (struct member_source){source, member.payload};
    } while (m->merge.heap_count > 0 && kv_slice_eq(row_of(x, m->merge.readers[0])->subkey, e.subkey));
    return true;
}
