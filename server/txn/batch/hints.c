#include "server/txn/batch/hints.h"

#include "server/txn/pacing.h"

enum { STRIKES_MAX = 8 }; /* at worst, one request in 255 is tried in vain */

uint64_t hints_name(const struct txn_plan *p, uint32_t partition)
{
    return txn_habit_name(p) + partition;
}

static struct hint *claim(struct hints *h, uint64_t name)
{
    struct hint *hint = &h->table[name % HINTS_COUNT];
    if (hint->name != name) *hint = (struct hint){.name = name};
    return hint;
}

bool hints_skip_batch(struct hints *h, uint64_t name)
{
    struct hint *hint = &h->table[name % HINTS_COUNT];
    if (hint->name != name || hint->skips == 0) return false;
    hint->skips--;
    return true;
}

void hints_note_reach(struct hints *h, uint64_t name, bool was_foreign)
{
    struct hint *hint = claim(h, name);
    if (!was_foreign) hint->strikes = 0;
    else if (hint->strikes < STRIKES_MAX) hint->strikes++;
    hint->skips = (uint16_t)(hint->strikes == 0 ? 0 : (1 << hint->strikes) - 2);
}

bool hints_publishes(const struct hints *h, uint64_t name)
{
    const struct hint *hint = &h->table[name % HINTS_COUNT];
    return hint->name == name && hint->publishes;
}

void hints_note_publishing(struct hints *h, uint64_t name)
{
    claim(h, name)->publishes = true;
}
