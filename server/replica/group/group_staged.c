#include "server/replica/group/group_impl.h"

#include <assert.h>
#include <stdlib.h>

/* Entries between the core and the log: what the core was asked to take in one turn, or what one
 * message brought, side by side as the log wants them. */
enum { SPARES_MAX = 16, /* one group after the other needs one; more do only where they begin to lead together */
       SPARE_BYTES_MAX = 1 << 20 };

struct group_staged *staged_make(struct worker *w)
{
    struct group_staged *s = w->replicas->staged_spares;
    if (s == NULL) {
        s = calloc(1, sizeof *s);
        if (s == NULL) abort(); /* between the core and the log: crash, recovery is exact */
        return s;
    }
    w->replicas->staged_spares = s->next;
    w->replicas->staged_spare_count--;
    return s;
}

static void staged_free(struct group_staged *s)
{
    free(s->entries);
    kv_buf_free(&s->bytes);
    free(s);
}

void staged_end(struct worker *w, struct group_staged *s)
{
    if (s == NULL) return;
    if (w->replicas->staged_spare_count == SPARES_MAX) {
        staged_free(s);
        return;
    }
    s->count = 0;
    s->used = 0;
    kv_buf_clear(&s->bytes);
    kv_buf_shrink(&s->bytes, SPARE_BYTES_MAX);
    s->next = w->replicas->staged_spares;
    w->replicas->staged_spares = s;
    w->replicas->staged_spare_count++;
}

void staged_spares_free(struct worker *w)
{
    while (w->replicas->staged_spares != NULL) {
        struct group_staged *s = w->replicas->staged_spares;
        w->replicas->staged_spares = s->next;
        staged_free(s);
    }
}

bool staged_add(struct group_staged *s, uint64_t index, uint64_t term, uint8_t flags)
{
    if (s->bytes.failed) return false;
    if (s->count == s->capacity) {
        uint32_t capacity = s->capacity == 0 ? 64 : s->capacity * 2;
        struct log_entry *entries = realloc(s->entries, capacity * sizeof *entries);
        if (entries == NULL) return false;
        s->entries = entries;
        s->capacity = capacity;
    }
    if (s->count == 0) s->first = index;
    assert(index == s->first + s->count);
    const uint8_t *base = kv_buf_slice(&s->bytes).data;
    if (s->count == 0) s->base = base;
    s->entries[s->count++] =
        (struct log_entry){.term = term, .flags = flags, .bytes = kv_slice(base + s->used, s->bytes.size - s->used)};
    s->used = s->bytes.size;
    staged_resolve(s);
    return true;
}

void staged_undo(struct group_staged *s)
{
    s->bytes.size = s->used;
    s->bytes.failed = false;
}

/* Seldom anything is to be done: the log would wait for what is written here, since it copies that at once. */
void staged_resolve(struct group_staged *s)
{
    const uint8_t *base = kv_buf_slice(&s->bytes).data;
    if (s->count == 0 || base == s->base) return;
    s->base = base;
    for (uint32_t i = 0; i < s->count; base += s->entries[i++].bytes.size) s->entries[i].bytes.data = base;
}
