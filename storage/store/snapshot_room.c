#include "storage/store/snapshot_room.h"

#include "storage/store/store_impl.h"

constexpr uint64_t STEP_BYTES_MAX = 4 << 20;
constexpr uint64_t EXPANSION_MAX = 4; /* Rows take at most about so many times their size in pages. */

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t spare_bytes(uint64_t free_bytes, uint64_t reserve_bytes)
{
    return smaller(reserve_bytes, free_bytes / 2);
}

enum kv_err snapshot_room_check(struct snapshot_room *room, struct disk *d, uint64_t *step_bytes)
{
    uint64_t free_bytes;
    *step_bytes = STEP_BYTES_MAX;
    if (d->ops->space(d, &free_bytes) != KV_OK) return KV_OK; /* A write to a full disk fails by itself. */
    if (!room->is_measured) room->spare_bytes = spare_bytes(free_bytes, room->reserve_bytes);
    room->is_measured = true;
    if (free_bytes < room->spare_bytes) return KV_NO_SPACE;
    /* The last step may take half of the spare space. */
    *step_bytes = smaller(STEP_BYTES_MAX, (free_bytes - room->spare_bytes / 2) / EXPANSION_MAX);
    return KV_OK;
}

/* The new rows reuse the checkpoint's free pages and those of the old replica. The size of that replica is not known
 * here, so the whole checkpoint stands in for it. */
uint64_t snapshot_room_needed(const struct store *s, struct snapshot_need need)
{
    uint64_t reused_bytes = s->o.checkpoint->ops->bytes(s->o.checkpoint);
    if (!need.has_replica) reused_bytes -= smaller(reused_bytes, s->budget.state_bytes);
    uint64_t growth_bytes = need.file_bytes - smaller(need.file_bytes, reused_bytes);
    return need.awaited_bytes + need.file_bytes + growth_bytes + spare_bytes(s->space.free_bytes, s->o.reserve_bytes);
}
