#include "storage/log/log_private.h"
#include <assert.h>
#include <stdlib.h>

/* The lives of groups: for each entry where it stands, and the terms as runs.
 * (1) Slots hold exactly the entries compacted_index+1 .. last.
 * (2) The counts of the runs add up to the number of slots.
 * (3) A segment's `live` is the number of slots that point into it. */
enum { SLOTS_MIN = 8,
       SLOTS_SHRINK_MIN = 4096,
       RUNS_FEW = sizeof((struct log_life *)NULL)->few / sizeof(struct log_run) };

static size_t life_at(const struct log *l, uint32_t group)
{
    size_t low = 0, high = l->life_count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (l->lives[middle]->group < group)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

struct log_life *log_life_get(const struct log *l, uint32_t group)
{
    struct log_life *near = l->near[group % LOG_NEAR];
    return near != NULL && near->group == group ? near : kv_map_get(&l->by_group, group);
}

struct log_life *log_life_add(struct log *l, uint32_t group)
{
    assert(log_life_get(l, group) == NULL);
    if (l->life_count == l->life_capacity) {
        size_t capacity = l->life_capacity * 2 + 8;
        struct log_life **grown = realloc(l->lives, capacity * sizeof *grown);
        if (grown == NULL) return NULL;
        l->lives = grown;
        l->life_capacity = capacity;
    }
    struct log_life *g = kv_slab_take(&l->lives_slab);
    if (g == NULL || !kv_map_put(&l->by_group, group, g)) {
        kv_slab_give(&l->lives_slab, g);
        return NULL;
    }
    *g = (struct log_life){.group = group, .runs = g->few, .run_capacity = RUNS_FEW};
    l->near[group % LOG_NEAR] = g;
    size_t at = life_at(l, group);
    memmove(l->lives + at + 1, l->lives + at, (l->life_count - at) * sizeof(struct log_life *));
    l->lives[at] = g;
    l->life_count++;
    return g;
}

static struct log_slot *slot_at(const struct log_life *g, size_t at)
{
    return &g->slots[(g->slot_head + at) & g->slot_mask];
}

/* None is recent any more: all stand in the ring. */
static void settle(struct log_life *g)
{
    size_t older = g->slot_count - g->recent_count;
    for (uint32_t i = 0; i < g->recent_count; i++) *slot_at(g, older + i) = g->recent[i];
    g->recent_count = 0;
}

struct log_slot *log_life_place(struct log_life *g, uint64_t index)
{
    settle(g);
    return slot_at(g, (size_t)(index - g->compacted_index - 1));
}

/* `count` entries of a life, from the one at `from` on, are needed no more. Those that follow each other mostly stand in one
 * segment: count them up first. */
static void live_drop(struct log *l, struct log_life *g, size_t from, size_t count)
{
    settle(g);
    g->version++;
    for (size_t i = from, end = from + count; i < end;) {
        uint32_t id = slot_at(g, i)->segment;
        size_t first = i;
        for (; i < end && slot_at(g, i)->segment == id; i++) l->live_bytes -= slot_at(g, i)->size;
        struct log_segment *s = log_segment_find(l, id);
        assert(s != NULL && s->live >= i - first);
        s->live -= i - first;
    }
}

void log_life_remove(struct log *l, struct log_life *g)
{
    live_drop(l, g, 0, g->slot_count);
    kv_map_remove(&l->by_group, g->group);
    if (l->near[g->group % LOG_NEAR] == g) l->near[g->group % LOG_NEAR] = NULL;
    size_t at = life_at(l, g->group);
    assert(l->lives[at] == g);
    memmove(l->lives + at, l->lives + at + 1, (l->life_count - at - 1) * sizeof(struct log_life *));
    l->life_count--;
    log_life_free(l, g);
}

void log_life_free(struct log *l, struct log_life *g)
{
    free(g->slots);
    if (g->runs != g->few) free(g->runs);
    kv_slab_give(&l->lives_slab, g);
}

/* ---- the ring ---- */

static size_t ring_bytes(size_t places)
{
    return places * sizeof(struct log_slot);
}

static bool slots_reserve(struct log_life *g, size_t more)
{
    size_t places = g->slots == NULL ? 0 : (size_t)g->slot_mask + 1, wanted = places == 0 ? SLOTS_MIN : places;
    if (g->slot_count + more <= places) return true;
    settle(g);
    while (wanted < g->slot_count + more) wanted *= 2;
    struct log_slot *grown = wanted > UINT32_MAX ? NULL : realloc(g->slots, ring_bytes(wanted));
    if (grown == NULL) return false;
    g->slots = grown;
    g->slot_mask = (uint32_t)(wanted - 1);
    /* What went on at the front goes on behind what was the end: there is room for it, since that has at least doubled. */
    if (g->slot_head + g->slot_count > places) memcpy(grown + places, grown, ring_bytes(g->slot_head + g->slot_count - places));
    return true;
}

/* A log that was long for a while gives back what a shorter one does not need. One that is as long before each checkpoint keeps it: to
 * have those pages from the kernel each time took the loop 2 % under load. */
static void slots_shrink(struct log_life *g, size_t before)
{
    size_t enough = SLOTS_SHRINK_MIN, places = (size_t)g->slot_mask + 1;
    while (enough < 2 * before || enough < 2 * g->slot_most) enough *= 2;
    g->slot_most = before;
    if (enough >= places) return;
    struct log_slot *fewer = malloc(ring_bytes(enough));
    if (fewer == NULL) return;
    for (size_t i = 0; i < g->slot_count; i++) fewer[i] = *slot_at(g, i);
    free(g->slots);
    g->slots = fewer;
    g->slot_head = 0;
    g->slot_mask = (uint32_t)(enough - 1);
}

/* Entries that change term or kind are rare: mostly the few suffice. */
static bool runs_reserve(struct log_life *g, size_t more)
{
    if (g->run_head > 0 && g->run_head >= g->run_count) {
        memmove(g->runs, g->runs + g->run_head, g->run_count * sizeof *g->runs);
        g->run_head = 0;
    }
    size_t enough = g->run_head + g->run_count + more, capacity = enough + enough / 2;
    if (enough <= g->run_capacity) return true;
    if (capacity > UINT32_MAX) return false;
    bool were_few = g->runs == g->few;
    struct log_run *grown = realloc(were_few ? NULL : g->runs, capacity * sizeof *grown);
    if (grown == NULL) return false;
    if (were_few) memcpy(grown, g->few, sizeof g->few);
    g->runs = grown;
    g->run_capacity = (uint32_t)capacity;
    return true;
}

bool log_life_reserve(struct log_life *g, size_t slots, size_t runs)
{
    return slots_reserve(g, slots) && runs_reserve(g, runs);
}

/* What is written of it here is not read here: where memory is cold that would wait until it has come. */
void log_life_push(struct log *l, struct log_life *g, const struct log_slot *slot, uint64_t term)
{
    if (g->recent_count == LOG_RECENT_SLOTS) settle(g);
    g->recent[g->recent_count++] = *slot;
    struct log_run *run = g->run_count == 0 ? NULL : &g->runs[g->run_head + g->run_count - 1];
    bool is_conf = (slot->flags & LOG_ENTRY_CONF) != 0;
    assert(g->slots != NULL && g->slot_count <= g->slot_mask);
    g->slot_count++;
    struct log_segment *active = log_active(l);
    struct log_segment *s =
        active != NULL && active->id == slot->segment ? active : log_segment_find(l, slot->segment);
    assert(s != NULL);
    s->live++;
    l->live_bytes += slot->size;
    g->version++;
    if (run != NULL && run->term == term && run->is_conf == is_conf && run->count < UINT32_MAX) {
        run->count++;
        return;
    }
    assert(g->runs != NULL && g->run_head + g->run_count < g->run_capacity);
    g->runs[g->run_head + g->run_count++] = (struct log_run){.term = term, .count = 1, .is_conf = is_conf};
}

void log_life_truncate(struct log *l, struct log_life *g, uint64_t from)
{
    uint64_t last = log_life_last(g);
    if (from > last) return;
    assert(from > g->compacted_index); /* what is in a checkpoint is never taken back */
    size_t drop = (size_t)(last - from + 1);
    live_drop(l, g, g->slot_count - drop, drop);
    g->slot_count -= drop;
    while (drop > 0) {
        struct log_run *run = &g->runs[g->run_head + g->run_count - 1];
        if (run->count > drop) {
            run->count -= (uint32_t)drop;
            break;
        }
        drop -= run->count;
        g->run_count--;
    }
}

void log_life_compact(struct log *l, struct log_life *g, uint64_t index)
{
    if (index <= g->compacted_index) return;
    assert(index <= log_life_last(g));
    uint64_t term = log_life_term(g, index);
    size_t drop = (size_t)(index - g->compacted_index), before = g->slot_count;
    live_drop(l, g, 0, drop);
    g->slot_head = (uint32_t)((g->slot_head + drop) & g->slot_mask);
    g->slot_count -= drop;
    slots_shrink(g, before);
    while (drop > 0) {
        struct log_run *run = &g->runs[g->run_head];
        if (run->count > drop) {
            run->count -= (uint32_t)drop;
            break;
        }
        drop -= run->count;
        g->run_head++;
        g->run_count--;
    }
    g->compacted_index = index;
    g->compacted_term = term;
}

void log_life_reset(struct log *l, struct log_life *g, uint64_t index, uint64_t term)
{
    live_drop(l, g, 0, g->slot_count);
    g->slot_head = 0;
    g->slot_count = 0;
    g->run_head = g->run_count = 0;
    g->compacted_index = index;
    g->compacted_term = term;
}

void log_life_rebase(struct log *l, struct log_life *g, uint64_t index, uint64_t term)
{
    log_life_reset(l, g, index, term);
    if (g->commit < index) g->commit = index;
    if (g->term < term && !MUTANT(install_forgets_term)) {
        g->term = term;
        g->vote = 0;
    }
    g->anchor_compacted = index;
    g->anchor_term = term;
}

uint64_t log_life_term(const struct log_life *g, uint64_t index)
{
    if (index == g->compacted_index) return g->compacted_term;
    if (index < g->compacted_index || index > log_life_last(g)) return 0;
    uint64_t from = log_life_last(g) + 1; /* mostly the latest are asked for */
    for (uint32_t i = g->run_head + g->run_count;; i--) {
        assert(i > g->run_head);
        from -= g->runs[i - 1].count;
        if (index >= from) return g->runs[i - 1].term;
    }
}
