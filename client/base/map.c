/* (1) A slot is empty exactly if its value is NULL.
 * (2) Between a key's home slot and where it lies no slot is empty; removal
 *     shifts later keys back instead of leaving tombstones, so probes stay short. */
#include "client/base/map.h"

#include <assert.h>
#include <stdlib.h>

enum { CAPACITY_MIN = 8 };

void kv_map_init(struct kv_map *m)
{
    *m = (struct kv_map){0};
}

void kv_map_free(struct kv_map *m)
{
    free(m->at);
    kv_map_init(m);
}

/* Ids are counted up from 1: the multiplication spreads them, the top bits are best mixed. */
static uint32_t map_home(const struct kv_map *m, uint64_t key)
{
    uint64_t z = (key ^ (key >> 32)) * 0x9E3779B97F4A7C15u;
    return (uint32_t)(z >> 32) & (m->capacity - 1);
}

/* The key's slot, or the empty one where it would go. */
static uint32_t map_slot(const struct kv_map *m, uint64_t key)
{
    uint32_t i = map_home(m, key);
    while (m->at[i].value != NULL && m->at[i].key != key) i = (i + 1) & (m->capacity - 1);
    return i;
}

static bool map_grow(struct kv_map *m)
{
    if (m->capacity > UINT32_MAX / 4) return false;
    struct kv_map bigger = {.capacity = m->capacity == 0 ? CAPACITY_MIN : m->capacity * 2,
                            .count = m->count};
    bigger.at = calloc(bigger.capacity, sizeof *bigger.at);
    if (bigger.at == NULL) return false;
    for (uint32_t i = 0; i < m->capacity; i++) {
        if (m->at[i].value == NULL) continue;
        bigger.at[map_slot(&bigger, m->at[i].key)] = m->at[i];
    }
    kv_map_free(m);
    *m = bigger;
    return true;
}

void *kv_map_get(const struct kv_map *m, uint64_t key)
{
    return m->count == 0 ? NULL : m->at[map_slot(m, key)].value;
}

bool kv_map_put(struct kv_map *m, uint64_t key, void *value)
{
    assert(value != NULL);
    uint32_t slot = m->capacity > 0 ? map_slot(m, key) : 0;
    if (m->capacity > 0 && m->at[slot].value != NULL) { /* replacing never allocates, so it never fails */
        m->at[slot].value = value;
        return true;
    }
    if (m->count >= m->capacity / 4 * 3) {
        if (!map_grow(m)) return false;
        slot = map_slot(m, key);
    }
    m->at[slot] = (struct kv_map_entry){key, value};
    m->count++;
    return true;
}

void *kv_map_remove(struct kv_map *m, uint64_t key)
{
    if (m->count == 0) return NULL;
    uint32_t mask = m->capacity - 1;
    uint32_t hole = map_slot(m, key);
    void *value = m->at[hole].value;
    if (value == NULL) return NULL;
    for (uint32_t i = (hole + 1) & mask; m->at[i].value != NULL; i = (i + 1) & mask) {
        uint32_t home = map_home(m, m->at[i].key);
        /* It may move back only if its home is not behind the hole (cyclically). */
        if (((i - home) & mask) < ((i - hole) & mask)) continue;
        m->at[hole] = m->at[i];
        hole = i;
    }
    m->at[hole].value = NULL;
    m->count--;
    return value;
}

bool kv_map_next(const struct kv_map *m, uint32_t *cursor, uint64_t *key, void **value)
{
    for (; *cursor < m->capacity; ++*cursor) {
        if (m->at[*cursor].value == NULL) continue;
        *key = m->at[*cursor].key;
        *value = m->at[*cursor].value;
        ++*cursor;
        return true;
    }
    return false;
}
