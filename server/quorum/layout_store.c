#include <stdlib.h>

#include "client/base/endian.h"
#include "server/cluster/keyspaces.h"
#include "server/quorum/ap.h"

/* Rows of the table under keyspace 0, where no user key lies:
 *
 *   'd', partition, range epoch, conf epoch   an encoded descriptor; in place of an actor, enum ap_rows
 *   'g'                                       u32: the last generation of the log whose losses were made up for
 *   'h'                                       u64 horizon, u64 purged (horizon.c)
 *   'k'                                       the list of keyspaces
 *   'o'                                       written at feature level 2, and never read */
enum { TAG_KEY_BYTES = 5, DESCRIPTOR_KEY_BYTES = TAG_KEY_BYTES + 12 };
static const uint8_t descriptors_from[TAG_KEY_BYTES] = {0, 0, 0, 0, 'd'};
static const uint8_t descriptors_to[TAG_KEY_BYTES] = {0, 0, 0, 0, 'e'};
static const uint8_t generation_key[TAG_KEY_BYTES] = {0, 0, 0, 0, 'g'};
static const uint8_t horizon_key[TAG_KEY_BYTES] = {0, 0, 0, 0, 'h'};
static const uint8_t catalog_key[TAG_KEY_BYTES] = {0, 0, 0, 0, 'k'};

static struct kv_slice descriptor_key(const struct descriptor *d, uint8_t out[DESCRIPTOR_KEY_BYTES])
{
    memcpy(out, descriptors_from, TAG_KEY_BYTES);
    be32_put(out + TAG_KEY_BYTES, d->id);
    be32_put(out + TAG_KEY_BYTES + 4, d->range_epoch);
    be32_put(out + TAG_KEY_BYTES + 8, d->conf_epoch);
    return kv_slice(out, DESCRIPTOR_KEY_BYTES);
}

/* The layout may have learned later descriptors already. */
static void load_rows_state(struct ap_layout *l, const struct descriptor *d, uint64_t rows)
{
    for (struct kv_slice at = kv_key_slice(&d->from); kv_slice_cmp(at, kv_key_slice(&d->to)) < 0;) {
        struct ap_shard *s = ap_layout_find(l, at, &at);
        if (s == NULL) return;
        if (rows > s->rows && rows <= AP_ROWS_STALE) ap_shard_set_rows(l, s, (enum ap_rows)rows);
    }
}

static void load_descriptors(struct ap *ap)
{
    struct store_iterator it;
    struct kv_slice key;
    struct ap_stored stored;
    struct descriptor d;
    struct kv_range range = {kv_slice(descriptors_from, TAG_KEY_BYTES), kv_slice(descriptors_to, TAG_KEY_BYTES)};
    store_iterator_open(&it, ap->w->store, STORE_AP, range, STORE_ASCENDING);
    while (ap_table_next(&ap->table, &it, &key, &stored) == KV_OK) {
        if (descriptor_decode(stored.row, &d) != KV_OK) continue;
        ap_layout_learn(ap, &d);
        load_rows_state(&ap->layout, &d, stored.actor);
    }
    store_iterator_close(&it);
}

static uint32_t number_get(struct ap *ap, const uint8_t key[TAG_KEY_BYTES], uint32_t absent)
{
    struct ap_stored stored;
    (void)ap_table_get(&ap->table, kv_slice(key, TAG_KEY_BYTES), &stored);
    return stored.row.size == sizeof(uint32_t) ? le32_get(stored.row.data) : absent;
}

static bool number_put(struct ap *ap, const uint8_t key[TAG_KEY_BYTES], uint32_t number)
{
    uint8_t bytes[sizeof number];
    le32_put(bytes, number);
    struct ap_stored stored = {.row = kv_slice(bytes, sizeof bytes)};
    return ap_table_put(&ap->table, kv_slice(key, TAG_KEY_BYTES), &stored) == KV_OK;
}

void ap_layout_load(struct ap *ap)
{
    struct ap_stored stored;
    ap->has_lost = number_get(ap, generation_key, 1) != ap->table.generation;
    load_descriptors(ap);
    (void)ap_table_get(&ap->table, kv_slice(catalog_key, TAG_KEY_BYTES), &stored);
    if (stored.row.size > 0) keyspaces_recall(ap->w, stored.row);
    (void)ap_table_get(&ap->table, kv_slice(horizon_key, TAG_KEY_BYTES), &stored);
    if (stored.row.size != 2 * sizeof(uint64_t)) return;
    ap->horizon.own = le64_get(stored.row.data);
    ap_horizon_hear(ap, ap->horizon.own, le64_get(stored.row.data + sizeof(uint64_t)));
}

static bool put(struct ap *ap, struct kv_slice key, const struct kv_buf *value, uint64_t actor)
{
    struct ap_stored stored = {.actor = actor, .row = kv_buf_slice(value)};
    return !value->failed && ap_table_put(&ap->table, key, &stored) == KV_OK;
}

static bool save_horizon(struct ap *ap)
{
    uint8_t bytes[2 * sizeof(uint64_t)];
    le64_put(bytes, ap->horizon.own);
    le64_put(bytes + sizeof(uint64_t), ap->horizon.purged);
    struct ap_stored stored = {.row = kv_slice(bytes, sizeof bytes)};
    return ap_table_put(&ap->table, kv_slice(horizon_key, TAG_KEY_BYTES), &stored) == KV_OK;
}

/* New descriptors come first, so that a crash in between leaves no gap. */
static bool save_descriptors(struct ap *ap, struct kv_buf *bytes)
{
    struct ap_layout *l = &ap->layout;
    uint8_t key[DESCRIPTOR_KEY_BYTES];
    uint32_t cursor = 0;
    for (struct ap_shard *s; (s = ap_layout_next(l, &cursor)) != NULL;) {
        if (s->is_saved) continue;
        kv_buf_clear(bytes);
        descriptor_encode(&s->descriptor, bytes);
        if (!put(ap, descriptor_key(&s->descriptor, key), bytes, s->rows)) return false;
        s->is_saved = true;
    }
    for (struct ap_shard *s; (s = l->retired) != NULL; free(s)) {
        if (ap_table_delete(&ap->table, descriptor_key(&s->descriptor, key)) != KV_OK) return false;
        l->retired = s->next;
    }
    return true;
}

static bool is_refilled(const struct ap_layout *l)
{
    uint32_t cursor = 0;
    for (const struct ap_shard *s; (s = ap_layout_next(l, &cursor)) != NULL;)
        if (s->self >= 0 && !s->is_filled) return false;
    return l->count > 0;
}

void ap_layout_save(struct ap *ap)
{
    struct ap_layout *l = &ap->layout;
    struct kv_buf bytes = {0};
    uint32_t count;
    uint64_t version;
    if (ap_table_room(&ap->table, true) != KV_OK) return;
    (void)keyspaces_all(ap->w, &count, &version);
    if (version > 1 && version != l->catalog_saved) {
        keyspaces_encode(ap->w, &bytes);
        if (put(ap, kv_slice(catalog_key, TAG_KEY_BYTES), &bytes, 0)) l->catalog_saved = version;
    }
    if (l->is_dirty) l->is_dirty = !save_descriptors(ap, &bytes);
    if (ap->horizon.is_dirty && !l->is_dirty) ap->horizon.is_dirty = !save_horizon(ap);
    if (ap->has_lost && is_refilled(l)) ap->has_lost = !number_put(ap, generation_key, ap->table.generation);
    kv_buf_free(&bytes);
}
