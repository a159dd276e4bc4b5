#include "server/txn/batch/hints.h"

#include "client/base/hash.h"

enum { STRIKES_MAX = 8 }; /* at worst, one request in 255 is tried in vain */

uint64_t hints_name(const struct txn_plan *p, uint32_t partition)
{
    uint64_t name = partition;
    for (const struct kv_txn_command *c = p->body.commands; c < p->body.commands + p->body.command_count; c++)
        name = kv_op_is_script(c->op) ? kv_hash64(c->args[0], name) : name + c->op;
    return name;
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
    hint->skips = hint->strikes == 0 ? 0 : (uint16_t)((1 << hint->strikes) - 2);
}

uint64_t hints_cost_ns(const struct hints *h, uint64_t name)
{
    const struct hint *hint = &h->table[name % HINTS_COUNT];
    return hint->name == name ? hint->cost_us * UINT64_C(1000) : 0;
}

void hints_note_cost(struct hints *h, uint64_t name, uint64_t took_ns)
{
    struct hint *hint = claim(h, name);
    uint32_t took_us = took_ns / 1000 < UINT32_MAX ? (uint32_t)(took_ns / 1000) : UINT32_MAX;
    hint->cost_us = took_us > hint->cost_us / 2 ? took_us : hint->cost_us / 2;
}
