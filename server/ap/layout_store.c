#include <stdlib.h>

#include "client/base/endian.h"
#include "server/ap/ap.h"
#include "server/cluster/keyspaces.h"

/* Rows of the table under keyspace 0, where no user key lies:
 *
 *   'a'                                       u64 floor, u32 the node that expelled this one (apart.c)
 *   'd', partition, range epoch, conf epoch   an encoded descriptor; in place of an actor, enum worth
 *   'g'                                       u32: the last generation of the log whose losses are marked (loss.c)
 *   'h'                                       u64 horizon, u64 purged (horizon.c)
 *   'k'                                       the list of keyspaces
 *   'o'                                       written at feature level 2, and never read
 *   'r', a removed node's key                 u64: until when it may hand over its writes (handover.c) */
enum worth { WORTH_MISSING = 1, WORTH_STALE = 2, WORTH_FILLED = 4 };
enum { TAG_KEY_BYTES = 5, DESCRIPTOR_KEY_BYTES = TAG_KEY_BYTES + 12, APART_BYTES = 12 };
static const uint8_t apart_key[TAG_KEY_BYTES] = {0, 0, 0, 0, 'a'};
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

static uint64_t worth_of(const struct ap_shard *s)
{
    return (s->is_missing ? WORTH_MISSING : 0u) | (s->is_stale ? WORTH_STALE : 0u) | (s->is_filled ? WORTH_FILLED : 0u);
}

/* The shard lies within `d`, and this node's voter has not been given to another directory since. */
static bool continues(const struct ap_shard *s, const struct descriptor *d)
{
    if (s->self < 0 || kv_slice_cmp(kv_key_slice(&s->descriptor.from), kv_key_slice(&d->from)) < 0 ||
        kv_slice_cmp(kv_key_slice(&s->descriptor.to), kv_key_slice(&d->to)) > 0)
        return false;
    return descriptor_store_of(d, s->members[s->self].replica) != 0;
}

/* The layout may have learned later descriptors already. */
static void load_worth(struct ap_layout *l, const struct descriptor *d, uint64_t worth)
{
    for (struct kv_slice at = kv_key_slice(&d->from); kv_slice_cmp(at, kv_key_slice(&d->to)) < 0;) {
        struct ap_shard *s = ap_layout_find(l, at, &at);
        if (s == NULL) return;
        s->is_missing |= (worth & WORTH_MISSING) != 0 && s->self >= 0;
        s->is_stale |= (worth & WORTH_STALE) != 0;
        s->was_filled |= (worth & WORTH_FILLED) != 0 && continues(s, d);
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
        load_worth(&ap->layout, &d, stored.actor);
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
    load_descriptors(ap);
    ap->has_lost = number_get(ap, generation_key, 1) != ap->table.generation;
    (void)ap_table_get(&ap->table, kv_slice(apart_key, TAG_KEY_BYTES), &stored);
    if (stored.row.size == APART_BYTES)
        ap->apart = (struct ap_apart){le64_get(stored.row.data), le32_get(stored.row.data + sizeof(uint64_t))};
    if (ap->apart.floor > ap->stamp) ap->stamp = ap->apart.floor;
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
        if (!put(ap, descriptor_key(&s->descriptor, key), bytes, worth_of(s))) return false;
        s->is_saved = true;
    }
    for (struct ap_shard *s; (s = l->retired) != NULL; free(s)) {
        if (ap_table_delete(&ap->table, descriptor_key(&s->descriptor, key)) != KV_OK) return false;
        l->retired = s->next;
    }
    return true;
}

bool ap_layout_save_generation(struct ap *ap)
{
    return ap_table_room(&ap->table, true) == KV_OK && number_put(ap, generation_key, ap->table.generation);
}

enum kv_err ap_layout_save_apart(struct ap *ap, struct ap_apart apart)
{
    uint8_t bytes[APART_BYTES];
    le64_put(bytes, apart.floor);
    le32_put(bytes + sizeof apart.floor, apart.expelled_by);
    struct ap_stored stored = {.row = kv_slice(bytes, sizeof bytes)};
    enum kv_err err = ap_table_room(&ap->table, true);
    if (err == KV_OK) err = ap_table_put(&ap->table, kv_slice(apart_key, TAG_KEY_BYTES), &stored);
    if (err == KV_OK) ap->apart = apart;
    return err;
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
    kv_buf_free(&bytes);
}
