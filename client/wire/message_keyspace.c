/* The settings of a keyspace, as they travel alone and in the map.
 * (1) Behind the decoder every enum is in range, and every count and name within its limit.
 * (2) A decoded keyspace has its key rule, which holds the labels of all groups, sorted and distinct.
 * (3) Those limits are the sizes of the arrays that the decoder fills. */
#include <assert.h>

#include "client/base/hash.h"
#include "client/base/key.h"
#include "client/wire/message_impl.h"
#include "client/wire/resp.h"

enum { KIND_NEW_AP = 16 }; /* see Keyspace.kind */

static_assert(sizeof(void *) != 8 || sizeof(struct kv_keyspace) == 656, "libkv's ABI");
static_assert(sizeof((struct kv_keyspace *)0)->nodes == KV_REPLICAS_MAX * sizeof(uint32_t), "(3)");
static_assert(sizeof((struct kv_keyspace *)0)->stores == KV_REPLICAS_MAX * sizeof(uint64_t), "(3)");
static_assert(sizeof((struct kv_keyspace *)0)->zones == KV_ZONES_MAX * sizeof(struct kv_slice), "(3)");

static bool group_message(const struct kv_label_group *g, struct kv_arena *arena, Kv__Wire__Group *m)
{
    kv__wire__group__init(m);
    m->name = kv_proto_bytes(g->name);
    m->labels = kv_arena_alloc(arena, (g->label_count + 1) * sizeof *m->labels);
    Kv__Wire__Label *labels = kv_arena_alloc(arena, (g->label_count + 1) * sizeof *labels);
    if (m->labels == NULL || labels == NULL) return false;
    for (uint32_t i = 0; i < g->label_count; i++) {
        kv__wire__label__init(&labels[i]);
        labels[i].text = kv_proto_bytes(g->labels[i].text);
        labels[i].has_bucket = true;
        labels[i].bucket = g->labels[i].bucket;
        m->labels[m->n_labels++] = &labels[i];
    }
    return true;
}

Kv__Wire__Keyspace *message_from_keyspace(const struct kv_keyspace *k, struct kv_arena *arena)
{
    Kv__Wire__Keyspace *m = kv_arena_alloc(arena, sizeof *m);
    if (m == NULL) return NULL;
    kv__wire__keyspace__init(m);
    m->has_id = k->id != 0;
    m->id = k->id;
    m->name = kv_proto_bytes(k->name);
    m->kind = (uint32_t)k->kind;
    if (k->mode == KV_MODE_AP) {
        if (k->id == 0) m->kind += KIND_NEW_AP;
        m->has_mode = m->has_conflict = m->has_read_quorum = m->has_write_quorum = m->has_strict = true;
        m->mode = KV_MODE_AP;
        m->conflict = (uint32_t)k->conflict;
        m->read_quorum = k->read_quorum;
        m->write_quorum = k->write_quorum;
        m->strict = k->strict || (k->id == 0 && !k->sloppy);
        m->has_read_rule = m->has_write_rule = (k->read_rule | k->write_rule) != 0;
        m->read_rule = k->read_rule;
        m->write_rule = k->write_rule;
    }
    m->has_feed_ms = k->feed_ms != 0;
    m->feed_ms = k->feed_ms;
    m->has_feed_version = k->feed_version != 0;
    m->feed_version = k->feed_version;
    m->has_alters_feed = m->alters_feed = k->alters_feed;
    m->has_layout = k->layout != KV_LAYOUT_UNSET;
    m->layout = k->layout;
    m->has_alters_layout = m->alters_layout = k->alters_layout;
    m->has_alters_strict = m->alters_strict = k->alters_strict;
    m->has_database = k->database != 0;
    m->database = k->database;
    m->has_former_database = k->former_database != 0;
    m->former_database = k->former_database;
    m->has_is_born_held = m->is_born_held = k->is_born_held;
    m->has_is_protected = m->is_protected = k->is_protected;
    m->has_allows_flushall = m->allows_flushall = k->allows_flushall;
    m->has_max_bytes = kv_keyspace_budget(k) != 0;
    m->max_bytes = kv_keyspace_budget(k);
    m->has_eviction = k->eviction != KV_EVICTION_NONE;
    m->has_later_eviction = k->eviction > KV_EVICTION_TTL;
    m->later_eviction = k->eviction;
    m->eviction = m->has_later_eviction ? KV_EVICTION_TTL : k->eviction;
    m->has_based_on = k->based_on != 0;
    m->based_on = k->based_on;
    m->has_first_id = k->rule.first_id != 0;
    m->first_id = k->rule.first_id;
    m->has_former_replicas = k->former_replicas != 0;
    m->former_replicas = k->former_replicas;
    m->has_partitions = k->partitions != 0;
    m->partitions = k->partitions;
    m->has_default_group = k->default_group.size > 0;
    m->default_group = kv_proto_bytes(k->default_group);
    m->has_delimiter = m->has_rest = k->kind == KV_KEY_LIST;
    m->delimiter = k->delimiter;
    m->has_rest = m->has_rest && k->default_group.size > 0;
    m->rest = k->rest;
    m->has_replicas = k->replicas != 0;
    m->replicas = k->replicas;
    m->has_target_replicas = m->has_target_read_quorum = m->has_target_write_quorum = k->target.replicas != 0;
    m->target_replicas = k->target.replicas;
    m->target_read_quorum = k->target.read_quorum;
    m->target_write_quorum = k->target.write_quorum;
    m->has_is_target_implied = m->is_target_implied = k->is_target_implied && k->target.replicas != 0;
    m->has_first_replicas = k->first_replicas != 0;
    m->first_replicas = k->first_replicas;
    m->has_value_bytes_max = k->value_bytes_max != 0;
    m->value_bytes_max = k->value_bytes_max;
    m->has_dedup_retention_ms = k->dedup_retention_ms != 0;
    m->dedup_retention_ms = k->dedup_retention_ms;
    m->has_idempotency_retention_ms = k->idempotency_retention_ms != 0;
    m->idempotency_retention_ms = k->idempotency_retention_ms;
    m->has_first_partition = k->first_partition != 0;
    m->first_partition = k->first_partition;
    m->n_nodes = k->node_count;
    m->nodes = (uint32_t *)k->nodes; /* only read */
    m->zones = kv_arena_alloc(arena, (k->zone_count + 1) * sizeof *m->zones);
    if (m->zones == NULL) return NULL;
    for (uint32_t i = 0; i < k->zone_count; i++) m->zones[m->n_zones++] = kv_proto_bytes(k->zones[i]);
    m->n_stores = k->has_stores ? k->node_count : 0;
    m->stores = (uint64_t *)k->stores; /* likewise */
    m->splits = kv_arena_alloc(arena, (k->split_count + 1) * sizeof *m->splits);
    m->groups = kv_arena_alloc(arena, (k->group_count + 1) * sizeof *m->groups);
    Kv__Wire__Group *groups = kv_arena_alloc(arena, (k->group_count + 1) * sizeof *groups);
    if (m->splits == NULL || m->groups == NULL || groups == NULL) return NULL;
    for (uint32_t i = 0; i < k->split_count; i++) m->splits[m->n_splits++] = kv_proto_bytes(k->splits[i]);
    for (uint32_t i = 0; i < k->group_count; i++) {
        if (!group_message(&k->groups[i], arena, &groups[i])) return NULL;
        m->groups[m->n_groups++] = &groups[i];
    }
    return m;
}

void kv_keyspace_encode(const struct kv_keyspace *k, struct kv_buf *out)
{
    struct kv_arena arena = {0};
    const Kv__Wire__Keyspace *m = message_from_keyspace(k, &arena);
    if (m != NULL) message_pack(&m->base, -1, out);
    else out->failed = true;
    kv_arena_free(&arena);
}

uint32_t kv_keyspace_digest(const struct kv_keyspace *k)
{
    const uint8_t numbers[] = {(uint8_t)k->replicas, k->read_quorum,     k->write_quorum,       k->read_rule,
                               k->write_rule,        k->target.replicas, k->target.read_quorum, k->target.write_quorum};
    uint64_t digest = kv_hash64(kv_slice(numbers, sizeof numbers), k->idempotency_retention_ms);
    for (uint32_t i = 0; i < k->zone_count; i++) digest = kv_hash64(k->zones[i], digest);
    return (uint32_t)digest | 1;
}

enum kv_err kv_keyspace_rule(struct kv_keyspace *k, struct kv_arena *arena)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < k->group_count; i++) count += k->groups[i].label_count;
    struct kv_label *labels = kv_arena_alloc(arena, (count + 1) * sizeof *labels);
    if (labels == NULL) return KV_TOO_BIG;
    count = 0;
    for (uint32_t i = 0; i < k->group_count; i++)
        for (uint32_t n = 0; n < k->groups[i].label_count; n++) labels[count++] = k->groups[i].labels[n];
    kv_labels_sort(labels, count);
    k->rule = (struct kv_key_rule){.keyspace = k->id,
                                   .kind = k->kind,
                                   .delimiter = k->delimiter,
                                   .has_rest = k->default_group.size > 0,
                                   .rest = k->rest,
                                   .labels = labels,
                                   .label_count = count,
                                   .first_id = k->rule.first_id};
    for (uint32_t i = 1; i < count; i++)
        if (kv_slice_eq(labels[i - 1].text, labels[i].text)) return KV_CONFLICT;
    return KV_OK;
}

static enum kv_err group_read(const Kv__Wire__Group *m, struct kv_arena *arena, struct kv_label_group *out)
{
    if (m->name.len > KV_NAME_BYTES_MAX || m->n_labels > KV_LABELS_MAX) return KV_TOO_BIG;
    *out = (struct kv_label_group){.name = kv_proto_slice(m->name), .label_count = (uint32_t)m->n_labels};
    out->labels = kv_arena_alloc(arena, (m->n_labels + 1) * sizeof *out->labels);
    if (out->labels == NULL) return KV_TOO_BIG;
    for (uint32_t i = 0; i < out->label_count; i++) {
        if (m->labels[i]->text.len > KV_LABEL_BYTES_MAX) return KV_TOO_BIG;
        if (m->labels[i]->bucket > UINT16_MAX) return KV_MALFORMED;
        out->labels[i] = (struct kv_label){kv_proto_slice(m->labels[i]->text), (uint16_t)m->labels[i]->bucket};
    }
    return KV_OK;
}

static uint8_t eviction_of(const Kv__Wire__Keyspace *m)
{
    bool is_known = m->later_eviction > KV_EVICTION_TTL && m->later_eviction <= KV_EVICTION_VOLATILE_LFU;
    return (uint8_t)(is_known && m->eviction == KV_EVICTION_TTL ? m->later_eviction : m->eviction);
}

enum kv_err message_to_keyspace(const Kv__Wire__Keyspace *m, struct kv_arena *arena, struct kv_keyspace *out)
{
    uint32_t labels = 0;
    uint32_t kind = m->mode == KV_MODE_AP && m->id == 0 ? m->kind - KIND_NEW_AP : m->kind;
    if (m->mode > KV_MODE_AP || m->conflict > KV_CONFLICT_SET) return KV_MALFORMED;
    if (m->layout > KV_LAYOUT_ADAPTIVE || m->eviction > KV_EVICTION_TTL) return KV_MALFORMED;
    if (m->read_quorum > UINT8_MAX || m->write_quorum > UINT8_MAX) return KV_MALFORMED;
    if (kind > KV_KEY_LIST || m->delimiter > UINT8_MAX || m->rest > UINT16_MAX) return KV_MALFORMED;
    if (m->name.len > KV_NAME_BYTES_MAX || m->default_group.len > KV_NAME_BYTES_MAX ||
        m->partitions > KV_KEYSPACE_PARTITIONS_MAX || m->n_splits >= KV_KEYSPACE_PARTITIONS_MAX ||
        m->n_groups > KV_KEYSPACE_PARTITIONS_MAX || m->n_nodes > KV_REPLICAS_MAX || m->n_zones > KV_ZONES_MAX)
        return KV_TOO_BIG;
    *out = (struct kv_keyspace){.id = m->id,
                                .name = kv_proto_slice(m->name),
                                .kind = (enum kv_key_kind)kind,
                                .mode = (enum kv_mode)m->mode,
                                .conflict = (enum kv_conflict)m->conflict,
                                .read_quorum = (uint8_t)m->read_quorum,
                                .write_quorum = (uint8_t)m->write_quorum,
                                .strict = m->strict,
                                .sloppy = m->mode == KV_MODE_AP && !m->strict,
                                .alters_strict = m->alters_strict,
                                .is_target_implied = m->is_target_implied,
                                .first_replicas = (uint8_t)m->first_replicas,
                                .read_rule = (uint8_t)m->read_rule,
                                .write_rule = (uint8_t)m->write_rule,
                                .feed_ms = m->feed_ms,
                                .feed_version = m->feed_version,
                                .alters_feed = m->alters_feed,
                                .layout = (uint8_t)m->layout,
                                .alters_layout = m->alters_layout,
                                .database = m->database,
                                .former_database = m->former_database,
                                .is_born_held = m->is_born_held,
                                .is_protected = m->is_protected,
                                .allows_flushall = m->allows_flushall,
                                .eviction = eviction_of(m),
                                .based_on = m->based_on,
                                .rule.first_id = m->first_id,
                                .former_replicas = (uint8_t)m->former_replicas,
                                .partitions = m->partitions,
                                .first_partition = m->first_partition,
                                .split_count = (uint32_t)m->n_splits,
                                .group_count = (uint32_t)m->n_groups,
                                .default_group = kv_proto_slice(m->default_group),
                                .delimiter = (uint8_t)m->delimiter,
                                .rest = (uint16_t)m->rest,
                                .replicas = m->replicas,
                                .value_bytes_max = m->value_bytes_max,
                                .idempotency_retention_ms = m->idempotency_retention_ms,
                                .dedup_retention_ms = m->dedup_retention_ms};
    kv_keyspace_set_budget(out, m->max_bytes);
    if (m->target_replicas != 0 && m->target_replicas <= KV_REPLICAS_MAX)
        out->target = (struct kv_replication){(uint8_t)m->target_replicas, (uint8_t)m->target_read_quorum,
                                              (uint8_t)m->target_write_quorum};
    out->splits = kv_arena_alloc(arena, (m->n_splits + 1) * sizeof *out->splits);
    out->groups = kv_arena_alloc(arena, (m->n_groups + 1) * sizeof *out->groups);
    if (out->splits == NULL || out->groups == NULL) return KV_TOO_BIG;
    for (; out->node_count < m->n_nodes; out->node_count++) out->nodes[out->node_count] = m->nodes[out->node_count];
    for (; out->zone_count < m->n_zones; out->zone_count++) {
        if (m->zones[out->zone_count].len > KV_NAME_BYTES_MAX) return KV_TOO_BIG;
        out->zones[out->zone_count] = kv_proto_slice(m->zones[out->zone_count]);
    }
    out->has_stores = m->n_stores > 0 && m->n_stores == m->n_nodes;
    for (uint32_t i = 0; out->has_stores && i < out->node_count; i++) out->stores[i] = m->stores[i];
    for (uint32_t i = 0; i < out->split_count; i++) {
        if (m->splits[i].len > KV_SHORT_KEY_BYTES_MAX) return KV_TOO_BIG;
        out->splits[i] = kv_proto_slice(m->splits[i]);
    }
    for (uint32_t i = 0; i < out->group_count; i++) {
        enum kv_err err = group_read(m->groups[i], arena, &out->groups[i]);
        if (err != KV_OK) return err;
        labels += out->groups[i].label_count;
        if (labels > KV_LABELS_MAX) return KV_TOO_BIG;
    }
    enum kv_err err = kv_keyspace_rule(out, arena);
    assert(err != KV_OK || out->rule.label_count == labels);
    return err;
}

enum kv_err kv_keyspace_decode(struct kv_slice bytes, struct kv_arena *arena, struct kv_keyspace *out)
{
    enum { FIELDS_MAX = 2 * KV_KEYSPACE_PARTITIONS_MAX + 64 };
    enum kv_err err;
    const Kv__Wire__Keyspace *m =
        (const Kv__Wire__Keyspace *)message_unpack(&kv__wire__keyspace__descriptor, bytes, FIELDS_MAX, arena, &err);
    return m == NULL ? err : message_to_keyspace(m, arena, out);
}

enum kv_err kv_keyspace_list_decode(struct kv_slice reply, struct kv_arena *arena, struct kv_keyspace **list,
                                    uint32_t *count)
{
    struct resp_value v;
    *count = 0;
    if (resp_next(&reply, SIZE_MAX, &v) != KV_OK || v.type != RESP_ARRAY || v.number < 1 ||
        v.number > KV_KEYSPACES_MAX + 1)
        return KV_MALFORMED;
    uint32_t total = (uint32_t)v.number;
    reply = kv_arena_copy(arena, reply);
    *list = kv_arena_alloc(arena, total * sizeof **list);
    if (reply.data == NULL || *list == NULL) return KV_NO_SPACE;
    for (uint32_t i = 0; i < total; i++) {
        if (resp_next(&reply, SIZE_MAX, &v) != KV_OK || v.type != RESP_BULK) return KV_MALFORMED;
        enum kv_err err = kv_keyspace_decode(v.text, arena, &(*list)[i]);
        if (err != KV_OK) return err;
    }
    *count = total;
    return KV_OK;
}

bool kv_keyspace_copy(const struct kv_keyspace *from, struct kv_arena *arena, struct kv_keyspace *out)
{
    struct kv_buf bytes = {0};
    kv_keyspace_encode(from, &bytes);
    struct kv_slice own = bytes.failed ? kv_slice(NULL, 0) : kv_arena_copy(arena, kv_buf_slice(&bytes));
    kv_buf_free(&bytes);
    return own.data != NULL && kv_keyspace_decode(own, arena, out) == KV_OK;
}
