#include "server/txn/workspace.h"

#include <stdlib.h>

#include "server/commands/events.h"

enum {
    COMMIT_BYTES_MAX = LOG_ENTRY_BYTES_MAX - (64 << 10),
    ITEM_OVERHEAD_BYTES = 24,
    DATA_COPIES = 4 /* in the slots, a step's request, the log's queue and the commit record */
};

struct slot_data {
    struct kv_buf bytes;
    bool has_events;
};

void txn_workspace_init(struct txn_workspace *s, struct txn_driver *d, enum kv_key_kind kind,
                        const struct txn_plan *plan)
{
    *s = (struct txn_workspace){.plan = *plan, .driver = d};
    txn_cache_init(&s->cache, &s->plan, kind);
}

static void drop_slots(struct txn_workspace *s)
{
    for (uint32_t i = 0; i < s->driver->slot_count; i++) kv_buf_free(&s->data[i].bytes);
    s->driver->slot_count = 0;
}

void txn_workspace_free(struct txn_workspace *s)
{
    drop_slots(s);
    free(s->data);
    free(s->driver->slots);
    txn_cache_clear(&s->cache);
    txn_plan_free(&s->plan);
}

size_t txn_workspace_bytes(const struct txn_workspace *s)
{
    size_t key_bytes = sizeof(struct txn_key) + sizeof(struct txn_slot) + sizeof(struct slot_data);
    return s->plan.memory.size + s->plan.key_count * key_bytes + txn_cache_bytes(&s->cache) +
           DATA_COPIES * s->data_bytes;
}

void txn_workspace_drop_data(struct txn_workspace *s)
{
    for (uint32_t i = 0; i < s->driver->slot_count; i++) {
        kv_buf_free(&s->data[i].bytes);
        s->driver->slots[i].item.data = kv_slice(NULL, 0);
    }
    s->data_bytes = 0;
}

static enum kv_err add_slots(struct txn_workspace *s)
{
    struct txn_driver *d = s->driver;
    if (s->plan.key_count == 0) return KV_OK;
    struct txn_slot *slots = realloc(d->slots, s->plan.key_count * sizeof *slots);
    if (slots != NULL) d->slots = slots;
    struct slot_data *data = realloc(s->data, s->plan.key_count * sizeof *data);
    if (data != NULL) s->data = data;
    if (slots == NULL || data == NULL) return KV_IO;
    for (struct txn_key *k = s->plan.keys; k < s->plan.keys + s->plan.key_count; k++) {
        if (k->slot != TXN_NO_SLOT) continue;
        k->slot = d->slot_count++;
        slots[k->slot] = (struct txn_slot){.item = {.key = k->key, .needs_value = k->needs_value}};
        data[k->slot] = (struct slot_data){0};
    }
    return KV_OK;
}

static struct slot_data *data_of(struct txn_workspace *s, struct kv_slice key)
{
    return &s->data[txn_plan_find(&s->plan, key)->slot];
}

static void data_clear(struct txn_workspace *s)
{
    for (uint32_t i = 0; i < s->driver->slot_count; i++) kv_buf_clear(&s->data[i].bytes);
}

static enum kv_err data_attach(struct txn_workspace *s)
{
    size_t size_bytes = 0;
    for (uint32_t i = 0; i < s->driver->slot_count; i++) {
        struct txn_item *item = &s->driver->slots[i].item;
        if (s->data[i].bytes.failed) return KV_IO;
        item->data = kv_buf_slice(&s->data[i].bytes);
        size_bytes += item->data.size + item->key.size + ITEM_OVERHEAD_BYTES;
    }
    s->data_bytes = size_bytes;
    return size_bytes > COMMIT_BYTES_MAX ? KV_TOO_BIG : KV_OK;
}

enum kv_err txn_workspace_reset(struct txn_workspace *s, const uint8_t *sequence_sub)
{
    txn_cache_clear(&s->cache);
    drop_slots(s);
    for (struct txn_key *k = s->plan.keys; k < s->plan.keys + s->plan.key_count; k++)
        *k = (struct txn_key){.key = k->key, .needs_value = k->needs_value, .slot = TXN_NO_SLOT};
    enum kv_err err = add_slots(s);
    if (err != KV_OK) return err;
    if (sequence_sub != NULL) kv_buf_append(&data_of(s, s->plan.first_key)->bytes, sequence_sub, STORE_SUB_BYTES);
    if (s->plan.idempotency_key.size > 0) {
        struct txn_record_subs subs;
        txn_record_subs(&s->plan, &subs);
        kv_buf_append(&data_of(s, s->plan.idempotency_key)->bytes, &subs, sizeof subs);
    }
    return data_attach(s);
}

enum kv_err txn_workspace_add_missed_keys(struct txn_workspace *s)
{
    enum kv_err err = txn_plan_extend(&s->plan, kv_buf_slice(&s->cache.missed_keys));
    return err == KV_OK ? add_slots(s) : err;
}

enum kv_err txn_workspace_attach_wants(struct txn_workspace *s)
{
    if (!txn_cache_plan_fetch(&s->cache)) return KV_IO;
    data_clear(s);
    struct txn_item item;
    for (struct kv_slice rest = kv_buf_slice(&s->cache.missed_wants); txn_item_next(&rest, &item);)
        kv_buf_append_slice(&data_of(s, item.key)->bytes, item.data);
    return data_attach(s);
}

enum kv_err txn_workspace_attach_effects(struct txn_workspace *s, struct overlay *effects)
{
    data_clear(s);
    for (const struct overlay_change *change = effects->first; change != NULL; change = change->next) {
        const struct txn_key *owner = txn_cache_owner(&s->cache, &change->op);
        if (owner == NULL) return KV_IO; /* a command reads a key before it writes it, so the plan has them all */
        txn_change_put(&s->data[owner->slot].bytes, &change->op);
    }
    overlay_clear(effects);
    return data_attach(s);
}

enum kv_err txn_workspace_attach_events(struct txn_workspace *s, const struct kv_key_rule *rule, struct kv_slice events)
{
    if (events.size == 0 || rule == NULL || s->data_bytes + events.size + s->driver->slot_count > COMMIT_BYTES_MAX)
        return KV_OK;
    struct kv_key key;
    for (struct event e; events_next(&events, &e);) {
        if (kv_key_encode(rule, e.key, &key) != KV_OK || txn_plan_find(&s->plan, kv_key_slice(&key)) == NULL) continue;
        struct slot_data *data = data_of(s, kv_key_slice(&key));
        if (!data->has_events) kv_buf_append_u8(&data->bytes, EVENTS_TRAILER);
        data->has_events = true;
        events_put(&data->bytes, &e);
    }
    return data_attach(s);
}
