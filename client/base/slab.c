#include "client/base/slab.h"

#include <assert.h>
#include <sanitizer/asan_interface.h>
#include <stdlib.h>

struct kv_slab_page { /* its first line; the objects lie behind it */
    struct kv_slab_page *next, *before;
    uint64_t spare; /* a bit for each object that can be taken */
};
static_assert(KV_SLAB_PAGE_BYTES / KV_SLAB_LINE_BYTES <= 64, "a bit for each object");

void kv_slab_init(struct kv_slab *s, size_t object_bytes)
{
    assert(object_bytes > 0 && object_bytes <= KV_SLAB_OBJECT_BYTES_MAX);
    size_t lines = (object_bytes + KV_SLAB_LINE_BYTES - 1) / KV_SLAB_LINE_BYTES;
    *s = (struct kv_slab){.object_bytes = lines * KV_SLAB_LINE_BYTES};
    s->page_objects = (uint32_t)(KV_SLAB_OBJECT_BYTES_MAX / s->object_bytes);
}

/* ---- pages ---- */

static void pages_add(struct kv_slab_pages *l, struct kv_slab_page *p)
{
    p->next = NULL;
    p->before = l->last;
    if (l->last != NULL) l->last->next = p;
    else l->first = p;
    l->last = p;
}

static void pages_remove(struct kv_slab_pages *l, const struct kv_slab_page *p)
{
    if (p->next != NULL) p->next->before = p->before;
    else l->last = p->before;
    if (p->before != NULL) p->before->next = p->next;
    else l->first = p->next;
}

static uint64_t all_spare(const struct kv_slab *s)
{
    return UINT64_MAX >> (64 - s->page_objects);
}

static size_t page_bytes(const struct kv_slab *s)
{
    return KV_SLAB_LINE_BYTES + s->page_objects * s->object_bytes;
}

/* No more than is used: where some bytes are left, malloc keeps its own there, and the next page follows. Whole pages would lie two apart. */
static struct kv_slab_page *page_make(struct kv_slab *s)
{
    void *memory;
    if (posix_memalign(&memory, KV_SLAB_PAGE_BYTES, page_bytes(s)) != 0) return NULL;
    struct kv_slab_page *p = memory;
    p->spare = all_spare(s);
    pages_add(&s->open, p);
    s->empty_count++;
    return p;
}

static void page_free(const struct kv_slab *s, struct kv_slab_page *p)
{
    ASAN_UNPOISON_MEMORY_REGION(p, page_bytes(s));
    free(p);
}

static void pages_free(const struct kv_slab *s, const struct kv_slab_pages *l)
{
    for (struct kv_slab_page *p = l->first, *next; p != NULL; p = next) {
        next = p->next;
        page_free(s, p);
    }
}

void kv_slab_free(struct kv_slab *s)
{
    pages_free(s, &s->open);
    pages_free(s, &s->full);
    kv_slab_init(s, s->object_bytes);
}

/* ---- objects ---- */

static char *object_at(const struct kv_slab *s, struct kv_slab_page *p, uint32_t at)
{
    return (char *)p + KV_SLAB_LINE_BYTES + at * s->object_bytes;
}

void *kv_slab_take(struct kv_slab *s)
{
    struct kv_slab_page *p = s->open.first == NULL ? page_make(s) : s->open.first;
    if (p == NULL) return NULL;
    char *object = object_at(s, p, (uint32_t)__builtin_ctzll(p->spare));
    s->empty_count -= p->spare == all_spare(s);
    p->spare &= p->spare - 1;
    ASAN_UNPOISON_MEMORY_REGION(object, s->object_bytes);
    if (p->spare != 0) return object;
    pages_remove(&s->open, p);
    pages_add(&s->full, p);
    return object;
}

void kv_slab_give(struct kv_slab *s, void *object)
{
    if (object == NULL) return;
    size_t at = (uintptr_t)object % KV_SLAB_PAGE_BYTES;
    struct kv_slab_page *p = (struct kv_slab_page *)((char *)object - at);
    if (p->spare == 0) {
        pages_remove(&s->full, p);
        pages_add(&s->open, p);
    }
    p->spare |= UINT64_C(1) << ((at - KV_SLAB_LINE_BYTES) / s->object_bytes);
    ASAN_POISON_MEMORY_REGION(object, s->object_bytes);
    if (p->spare != all_spare(s) || ++s->empty_count <= KV_SLAB_EMPTY_MAX) return;
    s->empty_count--;
    pages_remove(&s->open, p);
    page_free(s, p);
}
