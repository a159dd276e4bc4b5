#include "client/base/hash.h"
#include "server/core/limits.h"
#include "tests/sim/swarm_impl.h"

/* Limits that a seed shrinks, alike on all nodes, so that small inputs reach them. Each is drawn from the seed and its
 * own name: a new limit changes no other draw. Memory and log retention are small in every seed (plan_draw()). */
enum { SEEDS_PERCENT = 60, LIMITS_PERCENT = 35, DOUBLINGS_MAX = 5 };

/* A value from `least` to 64 times that, small more often than large; 0: the limit keeps its default. */
static uint64_t draw(struct swarm *w, const char *name, uint64_t least)
{
    uint64_t random = kv_hash64(kv_str(name), w->o.seed);
    if (kv_random_next(&random) % 100 >= LIMITS_PERCENT) return 0;
    uint64_t low = (least == 0 ? 1 : least) << kv_random_next(&random) % (DOUBLINGS_MAX + 1);
    uint64_t value = low + kv_random_next(&random) % low;
    sim_note(w->sim, NULL, "limit %s = %llu", name, (unsigned long long)value);
    return value;
}

void swarm_limits_shrink(struct swarm *w)
{
    if (w->o.keeps_limits || kv_hash64(kv_str("limits"), w->o.seed) % 100 >= SEEDS_PERCENT) return;
    uint64_t value;
#define X(name, standard, least, text)                                                                                 \
    value = draw(w, #name, least);                                                                                     \
    if (value != 0 && value < (standard)) server_limits.name = (uint32_t)value;
    SERVER_LIMITS(X)
#undef X
    value = kv_hash64(kv_str("rank trees"), w->o.seed);
    if (value % 2 == 0) { /* generated sorted sets have few members, so their trees need all three to be small */
        server_limits.rank_leaf_members = 1 + (uint32_t)(value / 2 % 3);
        server_limits.rank_node_children = server_limits_least.rank_node_children;
        server_limits.rank_pending_bytes = 20 * (uint32_t)(value / 6 % 3);
        sim_note(w->sim, NULL, "limit rank_leaf_members = %u, with tiny nodes", server_limits.rank_leaf_members);
    }
    value = kv_hash64(kv_str("large commands"), w->o.seed);
    if (value % 3 == 0) { /* so that collections of a few elements take many chunks */
        server_limits.command_write_bytes = server_limits_least.command_write_bytes << value / 3 % 2;
        server_limits.bulk_chunk_bytes = 1u << value / 6 % 10;
        sim_note(w->sim, NULL, "limit command_write_bytes = %u, bulk_chunk_bytes = %u",
                 server_limits.command_write_bytes, server_limits.bulk_chunk_bytes);
    }
    value = kv_hash64(kv_str("allowance"), w->o.seed);
    if (value % 4 == 0) { /* Many generated writes then exceed their allowance, and run in batches. */
        server_limits.entry_memory_bytes = server_limits_least.entry_memory_bytes << value / 4 % 3;
        sim_note(w->sim, NULL, "limit entry_memory_bytes = %u", server_limits.entry_memory_bytes);
    }
    value = kv_hash64(kv_str("pieces"), w->o.seed);
    if (value % 3 == 0) { /* most generated strings are short */
        server_limits.string_piece_bytes = server_limits_least.string_piece_bytes << value / 3 % 3;
        sim_note(w->sim, NULL, "limit string_piece_bytes = %u", server_limits.string_piece_bytes);
    }
    value = kv_hash64(kv_str("packs"), w->o.seed);
    if (value % 4 != 0) { /* so that collections of a few elements spill, and streams fill blocks */
        server_limits.pack_rows = (uint32_t)(value / 4 % 8);
        server_limits.stream_block_bytes = server_limits_least.stream_block_bytes << value / 32 % 4;
        sim_note(w->sim, NULL, "limit pack_rows = %u, stream_block_bytes = %u", server_limits.pack_rows,
                 server_limits.stream_block_bytes);
    }
    struct swarm_plan *p = &w->plan;
    p->queue_max = draw(w, "limit.queue", 16);
    p->requests_max = draw(w, "limit.requests", 1);
    p->value_max = draw(w, "limit.value", 4 << 10);
    p->output_max = draw(w, "limit.output", 64 << 10);
    p->client_memory = draw(w, "limit.client_memory", 8 << 10);
    p->hints_max = draw(w, "ap.hints", 256);
    p->snapshot_rate = draw(w, "snapshot.rate", 1 << 20);
}

void swarm_limits_tune(const struct swarm_plan *p, struct config *c)
{
    if (p->queue_max != 0) c->queue_max = p->queue_max;
    if (p->requests_max != 0) c->requests_max = p->requests_max;
    if (p->value_max != 0) c->value_max = p->value_max;
    if (p->output_max != 0) c->output_max = p->output_max;
    if (p->client_memory != 0) c->client_memory = p->client_memory;
    if (p->hints_max != 0) c->ap_hints = p->hints_max;
    if (p->snapshot_rate != 0) c->snapshot_rate = p->snapshot_rate;
}

void swarm_limits_restore(void)
{
    server_limits = server_limits_default;
}
