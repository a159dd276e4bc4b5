#include "tools/recovery/archive/rows.h"

#include <stdlib.h>

#include "client/base/hash.h"

const struct archive_row *archive_rows_find(const struct archive_rows *rows, struct kv_slice key)
{
    const struct archive_row *row = kv_map_get(&rows->chains, kv_hash64(key, 0));
    while (row != NULL && !kv_slice_eq(row->key, key)) row = row->next;
    return row;
}

const struct archive_row *archive_rows_next(const struct archive_rows *rows, uint32_t *cursor,
                                            const struct archive_row *row)
{
    uint64_t hash;
    void *first;
    if (row != NULL && row->next != NULL) return row->next;
    return kv_map_next(&rows->chains, cursor, &hash, &first) ? first : NULL;
}

/* Puts `row`, unless it is NULL, in the place of the key's. */
static bool replace(struct archive_rows *rows, struct kv_slice key, struct archive_row *row)
{
    uint64_t hash = kv_hash64(key, 0);
    struct archive_row *first = kv_map_get(&rows->chains, hash), **link = &first;
    while (*link != NULL && !kv_slice_eq((*link)->key, key)) link = &(*link)->next;
    struct archive_row *old = *link, *rest = old != NULL ? old->next : NULL;
    if (row != NULL) row->next = rest;
    *link = row != NULL ? row : rest;
    free(old);
    if (first != NULL) return kv_map_put(&rows->chains, hash, first);
    (void)kv_map_remove(&rows->chains, hash);
    return true;
}

bool archive_rows_apply(struct archive_rows *rows, const struct store_op *op)
{
    struct kv_slice key = op->row.key, value = op->row.value;
    if (op->kind == STORE_DELETE) return replace(rows, key, NULL);
    if (op->kind == STORE_DELETE_RANGE) { /* no command does this to locks or to the catalog, so it may be slow */
        uint32_t cursor = 0;
        for (const struct archive_row *row = NULL; (row = archive_rows_next(rows, &cursor, row)) != NULL;) {
            if (!kv_range_has(op->range, row->key)) continue;
            if (!replace(rows, row->key, NULL)) return false;
            row = NULL;
            cursor = 0;
        }
        return true;
    }
    struct archive_row *row = malloc(sizeof *row + key.size + value.size);
    if (row == NULL) return false;
    uint8_t *bytes = (uint8_t *)(row + 1);
    if (key.size > 0) memcpy(bytes, key.data, key.size);
    if (value.size > 0) memcpy(bytes + key.size, value.data, value.size);
    *row = (struct archive_row){.key = kv_slice(bytes, key.size), .value = kv_slice(bytes + key.size, value.size)};
    return replace(rows, key, row);
}

void archive_rows_free(struct archive_rows *rows)
{
    uint32_t cursor = 0;
    uint64_t hash;
    for (void *first; kv_map_next(&rows->chains, &cursor, &hash, &first);)
        for (struct archive_row *row = first, *next; row != NULL; row = next) {
            next = row->next;
            free(row);
        }
    kv_map_free(&rows->chains);
    *rows = (struct archive_rows){0};
}
