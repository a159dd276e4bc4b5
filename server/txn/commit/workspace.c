#include "server/txn/commit/workspace.h"

#include <stdio.h>
#include <stdlib.h>

#include "client/base/endian.h"
#include "server/cluster/map.h"
#include "server/commands/events.h"
#include "server/core/feature.h"

enum {
    ITEM_OVERHEAD_BYTES = 24,
    PRIMARY_STEM_BYTES_MAX = KV_SHORT_KEY_BYTES_MAX - TXN_PRIMARY_SUFFIX_BYTES,
    STEP_COPIES = 3 /* in its request, the log's queue and the commit record */
};

struct slot_data {
    struct kv_buf bytes;
    size_t effects_at; /* The bytes before this offset begin a ballot or a proposal. */
    struct txn_basis basis;
    bool has_events;
};

void txn_workspace_init(struct txn_workspace *s, struct txn_driver *d, enum kv_key_kind kind)
{
    *s = (struct txn_workspace){.driver = d};
    txn_cache_init(&s->cache, &s->plan, kind);
}

enum kv_err txn_workspace_reserve(struct txn_workspace *s, uint32_t key_count)
{
    s->plan.key_capacity = key_count + 1; /* it grows by doubling */
    s->plan.keys = kv_arena_alloc(&s->plan.memory, s->plan.key_capacity * sizeof *s->plan.keys);
    return s->plan.keys == NULL ? KV_NO_MEMORY : KV_OK;
}

enum kv_err txn_workspace_add_plan(struct txn_workspace *s, const struct txn_plan *plan)
{
    struct txn_plan *all = &s->plan;
    assert(all->key_count + plan->key_count <= all->key_capacity);
    all->adds_data |= plan->adds_data;
    all->script_may_add_data |= plan->script_may_add_data;
    all->finds_keys |= plan->finds_keys;
    all->is_flush |= plan->is_flush;
    for (const struct txn_key *k = plan->keys; k < plan->keys + plan->key_count; k++) {
        struct kv_slice copy = kv_arena_copy(&all->memory, k->key);
        if (copy.data == NULL) return KV_NO_MEMORY;
        all->keys[all->key_count++] = (struct txn_key){.key = copy, .needs_value = k->needs_value, .slot = TXN_NO_SLOT};
    }
    return KV_OK;
}

static int key_order(const void *a, const void *b)
{
    return kv_slice_cmp(((const struct txn_key *)a)->key, ((const struct txn_key *)b)->key);
}

void txn_workspace_sort(struct txn_workspace *s)
{
    struct txn_plan *p = &s->plan;
    uint32_t count = 0;
    qsort(p->keys, p->key_count, sizeof *p->keys, key_order);
    for (uint32_t i = 0; i < p->key_count; i++) {
        bool needs_value = p->keys[i].needs_value || p->finds_keys; /* a script may read the key of another plan */
        if (count == 0 || !kv_slice_eq(p->keys[i].key, p->keys[count - 1].key)) p->keys[count++] = p->keys[i];
        p->keys[count - 1].needs_value |= needs_value;
    }
    p->key_count = count;
}

void txn_workspace_free(struct txn_workspace *s)
{
    for (uint32_t i = 0; i < s->driver->slot_count; i++) kv_buf_free(&s->data[i].bytes);
    free(s->data);
    free(s->driver->slots);
    txn_cache_clear(&s->cache);
    txn_read_set_free(&s->reads);
    txn_plan_free(&s->plan);
}

size_t txn_workspace_bytes(const struct txn_workspace *s)
{
    size_t key_bytes = sizeof(struct txn_key) + sizeof(struct txn_slot) + sizeof(struct slot_data);
    return s->plan.memory.size + s->plan.key_count * key_bytes + txn_cache_bytes(&s->cache) + s->data_bytes +
           STEP_COPIES * s->step_bytes + s->reads.memory.size;
}

void txn_workspace_drop_data(struct txn_workspace *s)
{
    for (uint32_t i = 0; i < s->driver->slot_count; i++) {
        kv_buf_free(&s->data[i].bytes);
        s->data[i] = (struct slot_data){0};
        s->driver->slots[i].item.data = kv_slice(NULL, 0);
    }
    s->data_bytes = s->step_bytes = 0;
}

void txn_workspace_drop_slots(struct txn_workspace *s)
{
    txn_workspace_drop_data(s);
    for (uint32_t i = 0; i < s->plan.key_count; i++) s->plan.keys[i].slot = TXN_NO_SLOT;
    s->driver->slot_count = s->own_count = 0;
}

static bool reserve_slots(struct txn_workspace *s, uint32_t count)
{
    struct txn_driver *d = s->driver;
    struct txn_slot *slots = realloc(d->slots, count * sizeof *slots);
    if (slots != NULL) d->slots = slots;
    struct slot_data *data = realloc(s->data, count * sizeof *data);
    if (data != NULL) s->data = data;
    return slots != NULL && data != NULL;
}

static uint32_t add_slot(struct txn_workspace *s, struct kv_slice key, bool needs_value)
{
    struct txn_driver *d = s->driver;
    d->slots[d->slot_count] = (struct txn_slot){.item = {.key = key, .needs_value = needs_value}};
    s->data[d->slot_count] = (struct slot_data){0};
    return d->slot_count++;
}

static enum kv_err add_slots(struct txn_workspace *s, uint32_t first)
{
    if (s->plan.key_count == 0) return KV_OK;
    if (!reserve_slots(s, s->plan.key_count + s->own_count)) return KV_NO_MEMORY;
    if (s->driver->slot_count == 0 && s->primary.size > 0) (void)add_slot(s, kv_key_slice(&s->primary), false);
    for (uint32_t i = 0; i < s->plan.key_count; i++) {
        struct txn_key *k = &s->plan.keys[(first + i) % s->plan.key_count];
        if (k->slot == TXN_NO_SLOT) k->slot = add_slot(s, k->key, k->needs_value);
    }
    return KV_OK;
}

/* The slots ask for whole rows, because a row without its value has another header and would fail the vote. */
enum kv_err txn_workspace_make_remote_slots(struct txn_workspace *s)
{
    for (struct txn_key *k = s->plan.keys; k < s->plan.keys + s->plan.key_count; k++) {
        if (txn_local_replica(s->driver->w, k->key) != NULL) continue;
        if (s->driver->slot_count == 0 && !reserve_slots(s, s->plan.key_count)) return KV_NO_MEMORY;
        k->slot = add_slot(s, k->key, true);
    }
    return KV_OK;
}

static struct slot_data *data_of(struct txn_workspace *s, struct kv_slice key)
{
    return &s->data[txn_plan_find(&s->plan, key)->slot];
}

static void data_clear(struct txn_workspace *s)
{
    for (uint32_t i = 0; i < s->driver->slot_count; i++)
        if (s->data[i].effects_at == 0) kv_buf_clear(&s->data[i].bytes);
}

/* With `may_divide` the data can travel key by key, and the commit then carries only the keys. */
static enum kv_err data_attach(struct txn_workspace *s, bool may_divide)
{
    size_t key_bytes = 0, data_bytes = 0, item_bytes_max = 0;
    for (uint32_t i = 0; i < s->driver->slot_count; i++) {
        struct txn_item *item = &s->driver->slots[i].item;
        if (s->data[i].bytes.failed) return KV_NO_MEMORY;
        item->data = kv_buf_slice(&s->data[i].bytes);
        key_bytes += item->key.size + ITEM_OVERHEAD_BYTES;
        data_bytes += item->data.size;
        if (item->data.size > item_bytes_max) item_bytes_max = item->data.size;
    }
    s->data_bytes = s->step_bytes = key_bytes + data_bytes;
    s->needs_prepare =
        may_divide && (data_bytes > server_limits.txn_commit_bytes || s->data_bytes > TXN_ENTRY_BYTES_MAX);
    if (s->needs_prepare) s->step_bytes = key_bytes > item_bytes_max ? key_bytes : item_bytes_max;
    if (item_bytes_max > TXN_ENTRY_BYTES_MAX)
        (void)snprintf(s->plan.error, sizeof s->plan.error, "transaction writes more than %s to one key",
                       limit_text(server_limits_default.txn_write_bytes).text);
    return s->step_bytes > TXN_ENTRY_BYTES_MAX ? KV_TOO_BIG : KV_OK;
}

static void name_own_key(const struct txn_workspace *s, struct kv_slice stem, struct kv_key *out)
{
    size_t size = stem.size < PRIMARY_STEM_BYTES_MAX ? stem.size : PRIMARY_STEM_BYTES_MAX;
    memcpy(out->bytes, stem.data, size);
    out->bytes[size] = 0;
    le64_put(out->bytes + size + 1, s->driver->header.id.nonce[0]);
    out->size = (uint16_t)(size + TXN_PRIMARY_SUFFIX_BYTES);
}

enum kv_err txn_workspace_make_slots(struct txn_workspace *s, uint32_t first, bool own_primary)
{
    assert(s->driver->slot_count == 0);
    if (own_primary) name_own_key(s, s->plan.keys[first].key, &s->primary);
    s->own_count = own_primary;
    return add_slots(s, first);
}

/* Long keys may have the same stem, and two votes must not share a key. `previous` is the key of the vote before. */
static bool add_vote(struct txn_workspace *s, struct kv_slice stem, const struct partition *p,
                     struct kv_slice *previous)
{
    struct kv_key key;
    name_own_key(s, stem, &key);
    if (request_partition(s->driver->w, kv_key_slice(&key)) != p || kv_slice_eq(kv_key_slice(&key), *previous))
        return false;
    *previous = kv_arena_copy(&s->plan.memory, kv_key_slice(&key));
    if (previous->data == NULL) return false;
    s->driver->slots[add_slot(s, *previous, false)].is_vote = true;
    s->own_count++;
    return true;
}

bool txn_workspace_make_votes(struct txn_workspace *s)
{
    const struct partition *last = NULL;
    struct kv_slice vote = {0};
    uint32_t key_count = 0, value_count = 0;
    assert(s->driver->slot_count == 0);
    if (!reserve_slots(s, 2 * s->plan.key_count)) return false;
    for (struct txn_key *k = s->plan.keys; k < s->plan.keys + s->plan.key_count; k++) {
        const struct partition *p = request_partition(s->driver->w, k->key);
        if (p == NULL || (p != last && !map_is_led_lately(s->driver->w, p))) return false;
        if (p != last || key_count == server_limits.txn_step_keys || value_count == TXN_STEP_VALUES_MAX) {
            if (!add_vote(s, k->key, p, &vote)) return false;
            key_count = value_count = 0;
        }
        last = p;
        key_count++;
        value_count += k->needs_value;
        k->slot = add_slot(s, k->key, k->needs_value);
    }
    return true;
}

void txn_workspace_ask_records(struct txn_workspace *s, const struct txn_plan *plan, const uint8_t *sequence_sub)
{
    if (sequence_sub != NULL) kv_buf_append(&data_of(s, plan->first_key)->bytes, sequence_sub, STORE_SUB_BYTES);
    if (plan->idempotency_key.size == 0) return;
    struct txn_record_subs subs[TXN_RECORD_SUBS_MAX];
    uint32_t count = txn_record_subs(plan, subs);
    kv_buf_append(&data_of(s, plan->idempotency_key)->bytes, subs, count * sizeof *subs);
}

enum kv_err txn_workspace_attach_asked(struct txn_workspace *s)
{
    return data_attach(s, false);
}

void txn_workspace_note_bases(struct txn_workspace *s)
{
    for (const struct txn_key *k = s->plan.keys; k < s->plan.keys + s->plan.key_count; k++) {
        const struct txn_read *read = txn_read_set_find(&s->reads, k->key);
        s->data[k->slot].basis = read != NULL ? read->basis : txn_basis_of(txn_cache_head(&s->cache, k->key));
    }
}

/* Lets the survivors of a lost primary find out that one of them has not voted. The limit keeps the lists of a wide
 * batch from growing with the square of its partitions. */
static void list_following_votes(struct txn_workspace *s, uint32_t vote)
{
    constexpr uint32_t LISTED_VOTES_MAX = 16;
    const struct txn_driver *d = s->driver;
    txn_item_put(&s->data[vote].bytes, &(struct txn_item){.key = d->slots[0].item.key});
    uint32_t count = 0;
    for (uint32_t i = (vote + 1) % d->slot_count; i != vote && count < LISTED_VOTES_MAX; i = (i + 1) % d->slot_count) {
        if (i == 0 || !d->slots[i].is_vote) continue;
        txn_item_put(&s->data[vote].bytes, &(struct txn_item){.key = d->slots[i].item.key});
        count++;
    }
}

void txn_workspace_propose(struct txn_workspace *s, struct txn_ballot ballot)
{
    const struct txn_driver *d = s->driver;
    txn_workspace_note_bases(s);
    for (uint32_t i = 0; i < d->slot_count; i++) {
        struct slot_data *data = &s->data[i];
        struct kv_buf subs = data->bytes;
        struct kv_slice header = kv_slice(data->basis.header, data->basis.exists ? VALUE_HEADER_BYTES : 0);
        data->bytes = (struct kv_buf){0};
        if (d->slots[i].is_vote) txn_ballot_put(&data->bytes, &ballot);
        else txn_proposal_put(&data->bytes, &(struct txn_proposal){.subs = kv_buf_slice(&subs), .header = header});
        data->bytes.failed |= subs.failed;
        data->effects_at = data->bytes.size;
        kv_buf_free(&subs);
    }
    for (uint32_t i = 1; i < d->slot_count; i++) {
        txn_item_put(&s->data[0].bytes, &(struct txn_item){.key = d->slots[i].item.key});
        if (d->slots[i].is_vote && feature_level(d->w) == FEATURE_LEVEL_TOP) list_following_votes(s, i);
    }
}

void txn_workspace_keep_recent(struct txn_workspace *s, uint64_t clock_ms)
{
    const struct txn_driver *d = s->driver;
    txn_recent_trim(d->w);
    for (uint32_t i = 0; i < d->slot_count; i++) {
        const struct slot_data *data = &s->data[i];
        struct kv_slice all = kv_buf_slice(&data->bytes);
        if (d->slots[i].is_vote || all.size == data->effects_at) continue;
        txn_recent_add(d->w, &(struct txn_recent_write){
                                 .id = d->header.id,
                                 .grant = d->slots[i].item.grant,
                                 .clock_ms = clock_ms,
                                 .basis = data->basis,
                                 .is_stamped = data->effects_at == 0,
                                 .key = d->slots[i].item.key,
                                 .effects = kv_slice(all.data + data->effects_at, all.size - data->effects_at)});
    }
}

enum kv_err txn_workspace_add_missed_keys(struct txn_workspace *s)
{
    enum kv_err err = txn_plan_extend(&s->plan, kv_buf_slice(&s->cache.missed_keys));
    return err == KV_OK ? add_slots(s, 0) : err;
}

enum kv_err txn_workspace_attach_wants(struct txn_workspace *s)
{
    if (!txn_cache_plan_fetch(&s->cache)) return KV_NO_MEMORY;
    data_clear(s);
    struct txn_item item;
    for (struct kv_slice rest = kv_buf_slice(&s->cache.missed_wants); txn_item_next(&rest, &item);)
        kv_buf_append_slice(&data_of(s, item.key)->bytes, item.data);
    return data_attach(s, false);
}

/* A command reads a key before it writes it, so the plan has them all, and false is a lack of memory. */
static bool add_change(struct txn_workspace *s, const struct store_op *change)
{
    const struct txn_key *owner = txn_cache_owner(&s->cache, change);
    if (owner == nullptr) return false;
    txn_change_put(&s->data[owner->slot].bytes, change);
    s->plan.keys[owner - s->plan.keys].is_written |= change->row.class == STORE_DATA;
    return true;
}

/* The keys of a flush are the starts of the partitions, and each deletes the rows up to the next. */
static void add_flush(struct txn_workspace *s)
{
    const struct txn_key *last = &s->plan.keys[s->plan.key_count - 1];
    struct kv_key end;
    kv_key_end(s->cache.kind, s->driver->keyspace, &end);
    for (const struct txn_key *k = s->plan.keys; k <= last; k++) {
        struct store_op all = {.kind = STORE_DELETE_RANGE, .row.class = STORE_DATA};
        all.range = (struct kv_range){k->key, k < last ? k[1].key : kv_key_slice(&end)};
        txn_change_put(&s->data[k->slot].bytes, &all);
        all.row.class = STORE_ELEMENTS;
        txn_change_put(&s->data[k->slot].bytes, &all);
    }
}

enum kv_err txn_workspace_attach_effects(struct txn_workspace *s, struct overlay *effects, struct kv_slice writes)
{
    data_clear(s);
    if (s->plan.is_flush) add_flush(s);
    for (const struct overlay_change *change = effects->first; change != NULL; change = change->next)
        if ((writes.size == 0 || change->op.row.class != STORE_DATA) && !add_change(s, &change->op))
            return KV_NO_MEMORY;
    for (struct store_op change; txn_change_next(&writes, &change);)
        if (!add_change(s, &change)) return KV_NO_MEMORY;
    overlay_clear(effects);
    return data_attach(s, true);
}

enum kv_err txn_workspace_attach_events(struct txn_workspace *s, const struct kv_key_rule *rule, struct kv_slice events)
{
    if (events.size == 0 || rule == NULL || s->step_bytes + events.size + s->driver->slot_count > TXN_ENTRY_BYTES_MAX)
        return KV_OK;
    struct kv_key key;
    for (struct event e; events_next(&events, &e);) {
        if (kv_key_encode(rule, e.key, &key) != KV_OK || txn_plan_find(&s->plan, kv_key_slice(&key)) == NULL) continue;
        struct slot_data *data = data_of(s, kv_key_slice(&key));
        if (!data->has_events) kv_buf_append_u8(&data->bytes, EVENTS_TRAILER);
        data->has_events = true;
        events_put(&data->bytes, &e);
    }
    return data_attach(s, true);
}
