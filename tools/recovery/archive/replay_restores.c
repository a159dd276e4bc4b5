#include "client/base/endian.h"
#include "server/commands/catalog/restore_record.h"
#include "tools/recovery/archive/replay.h"

/* What the source's own restores (docs/design/recovery.md) mean for a replay. */

/* The list is empty if it cannot be read. */
static struct restore_list restores_of(const struct replay *r, struct kv_arena *arena)
{
    struct restore_list list = {};
    struct kv_slice row;
    bool is_read =
        replay_catalog_get(r, kv_str(EXEC_ROW_RESTORES), &row) && restore_list_decode(row, arena, &list) == KV_OK;
    return is_read ? list : (struct restore_list){};
}

/* A swap of 0.5.0 held its targets long before it cleared them, and the archive lists the last moment before that. A
 * moment is a consistent cut, and the swap stored each phase before it acted on it. */
static bool is_whole_in_swap(const struct replay *r, uint32_t keyspace, struct kv_arena *arena)
{
    struct restore_list list = restores_of(r, arena);
    const struct restore_record *swap = restore_list_swapping(&list);
    if (swap == nullptr || swap->phase > RESTORE_SAVING || replay_moment_of(r, keyspace) < r->moment_ms) return false;
    for (const struct restore_part *p = swap->parts; p < swap->parts + swap->part_count; p++)
        if (p->target == keyspace) return p->keeping != RESTORE_REFILLS && p->from.size + p->to.size == 0;
    return false;
}

/* Storage that lags may have got its name after its own moment, when it was still being loaded. */
static bool lags_behind_swap(const struct replay *r, uint32_t keyspace, struct kv_arena *arena)
{
    uint64_t own_ms = replay_moment_of(r, keyspace);
    if (own_ms == r->moment_ms) return false;
    struct restore_list list = restores_of(r, arena);
    for (const struct restore_record *each = list.records; each < list.records + list.count; each++)
        for (uint32_t i = 0; each->time_ms >= own_ms && i < each->part_count; i++)
            if (each->parts[i].source == keyspace) return true;
    return false;
}

bool replay_is_held(const struct replay *r, uint32_t keyspace)
{
    struct kv_arena arena = {};
    bool is_held = replay_omits(r, keyspace) || lags_behind_swap(r, keyspace, &arena) ||
                   (replay_has_hold(r, keyspace) && !is_whole_in_swap(r, keyspace, &arena));
    kv_arena_free(&arena);
    return is_held;
}

bool replay_continues(const struct replay *r, uint32_t earlier, const struct kv_keyspace *k)
{
    char row[RESTORE_IDS_ROW_BYTES_MAX];
    struct kv_slice ids;
    return earlier == k->id ||
           (replay_catalog_get(r, restore_ids_row(k->name, row), &ids) && ids.size == RESTORE_IDS_BYTES &&
            earlier >= le32_get(ids.data) && earlier <= le32_get(ids.data + sizeof earlier));
}
