#include "client/base/endian.h"
#include "server/commands/catalog/exec_directory.h"
#include "server/commands/catalog/restore_record.h"
#include "tools/recovery/archive/replay.h"

/* What the source's own restores (docs/design/restore.md) mean for a replay. A moment is a consistent cut, and a swap
 * stores each phase before it acts on it. So the catalog of the moment tells what has become of the rows. */

/* The list is empty if it cannot be read. */
static struct restore_list restores_of(const struct replay *r, struct kv_arena *arena)
{
    struct restore_list list = {};
    struct kv_slice row;
    bool is_read =
        replay_catalog_get(r, kv_str(EXEC_ROW_RESTORES), &row) && restore_list_decode(row, arena, &list) == KV_OK;
    return is_read ? list : (struct restore_list){};
}

/* Returns a part of the keyspace. NULL: there is none, or some range of the keyspace had no keys to serve before. */
static const struct restore_part *whole_part(const struct restore_record *record, uint32_t keyspace)
{
    const struct restore_part *found = nullptr;
    for (uint32_t i = 0; record != nullptr && i < record->part_count; i++) {
        if (record->parts[i].target != keyspace) continue;
        found = &record->parts[i];
        if (found->keeping == RESTORE_REFILLS) return nullptr;
    }
    return found != nullptr && found->from.size == 0 && found->to.size == 0 ? found : nullptr;
}

static bool has_hidden(const struct replay *r, uint32_t id, struct kv_arena *arena)
{
    struct kv_slice names = {}, name, row;
    (void)replay_catalog_get(r, kv_str(EXEC_ROW_HIDDEN), &names);
    while (exec_names_next(&names, &name) && name.size <= KV_NAME_BYTES_MAX) {
        uint8_t key[EXEC_ROW_NAME_BYTES_MAX];
        struct kv_keyspace hidden;
        if (replay_catalog_get(r, exec_keyspace_row(name, key), &row) &&
            kv_keyspace_decode(row, arena, &hidden) == KV_OK && hidden.id == id)
            return true;
    }
    return false;
}

/* A keyspace that lags may be at any earlier phase of the swap, or even in an earlier swap. */
static bool was_restored_since(const struct restore_list *list, uint32_t keyspace, uint64_t time_ms)
{
    for (const struct restore_record *each = list->records; each < list->records + list->count; each++)
        for (uint32_t i = 0; each->phase == RESTORE_ENDED && each->time_ms >= time_ms && i < each->part_count; i++)
            if (each->parts[i].target == keyspace) return true;
    return false;
}

/* A swap leaves the rows whole until it clears them, and again once it opens the keyspace. */
static bool is_whole_in_swap(const struct replay *r, uint32_t keyspace, struct kv_arena *arena)
{
    struct restore_list list = restores_of(r, arena);
    const struct restore_record *swap = restore_list_swapping(&list);
    const struct restore_part *part = whole_part(swap, keyspace);
    if (swap == nullptr || part == nullptr) return false;
    if (swap->phase == RESTORE_CLEARING || swap->phase == RESTORE_MOVING) return false;
    uint64_t own_ms = replay_moment_of(r, keyspace);
    bool is_untouched =
        swap->phase <= RESTORE_SAVING || (swap->is_cancelled && part->keeping == RESTORE_KEEPS && part->source == 0);
    if (own_ms < r->moment_ms) return is_untouched && !was_restored_since(&list, keyspace, own_ms);
    return !swap->is_cancelled || part->source == 0 || has_hidden(r, part->source, arena);
}

bool replay_is_held(const struct replay *r, uint32_t keyspace)
{
    struct kv_arena arena = {};
    bool is_held =
        replay_omits(r, keyspace) || (replay_has_hold(r, keyspace) && !is_whole_in_swap(r, keyspace, &arena));
    kv_arena_free(&arena);
    return is_held;
}

uint32_t replay_swap_of(const struct replay *r, uint32_t keyspace)
{
    struct kv_arena arena = {};
    struct restore_list list = restores_of(r, &arena);
    const struct restore_record *swap = restore_list_swapping(&list);
    uint32_t id = swap != nullptr && whole_part(swap, keyspace) != nullptr ? swap->id : 0;
    kv_arena_free(&arena);
    return id;
}

bool replay_knows_restore(const struct replay *r, uint32_t id)
{
    struct kv_arena arena = {};
    bool is_known = id < restores_of(r, &arena).next_id;
    kv_arena_free(&arena);
    return is_known;
}

bool replay_continues(const struct replay *r, uint32_t earlier, const struct kv_keyspace *k)
{
    char row[RESTORE_IDS_ROW_BYTES_MAX];
    struct kv_slice ids;
    return earlier == k->id ||
           (replay_catalog_get(r, restore_ids_row(k->name, row), &ids) && ids.size == RESTORE_IDS_BYTES &&
            earlier >= le32_get(ids.data) && earlier <= le32_get(ids.data + sizeof earlier));
}
