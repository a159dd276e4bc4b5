#include "server/backup/ap_catalog.h"

#include "server/ap/table.h"
#include "server/cluster/net/peer_codec.h"

struct reading {
    struct kv_arena *arena;
    struct ap_catalog *out;
    bool is_whole;
};

static void list_read(void *context, const struct peer_directory *d)
{
    struct reading *r = context;
    *r->out = (struct ap_catalog){.version = d->version, .count = d->count};
    r->out->keyspaces = kv_arena_alloc(r->arena, (d->count + 1) * sizeof *r->out->keyspaces);
    r->is_whole = r->out->keyspaces != NULL;
    for (uint32_t i = 0; r->is_whole && i < d->count; i++)
        r->is_whole = kv_keyspace_decode(d->keyspaces[i], r->arena, &r->out->keyspaces[i]) == KV_OK;
}

bool ap_catalog_read(struct kv_slice key, struct kv_slice stored, struct kv_arena *arena, struct ap_catalog *out)
{
    static const uint8_t catalog_key[] = {0, 0, 0, 0, 'k'}; /* ap/layout_store.c */
    struct reading r = {.arena = arena, .out = out};
    if (!kv_slice_eq(key, kv_slice(catalog_key, sizeof catalog_key))) return false;
    if (stored.size <= AP_STORED_HEADER_BYTES || !row_is_intact(STORE_AP, key, stored)) return false;
    struct kv_slice own =
        kv_arena_copy(arena, kv_slice(stored.data + AP_STORED_HEADER_BYTES, stored.size - AP_STORED_HEADER_BYTES));
    if (own.data != NULL)
        (void)peer_batch_read(own, arena, &(struct peer_reader){.context = &r, .directory = list_read});
    return r.is_whole;
}
