#include "server/request/request_impl.h"

#include <stdio.h>

#include "client/base/prefetch.h"
#include "client/base/text.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"

/* This file finds the partition of a key, and of a request that is one read or one log entry. */

struct partition *request_partition(const struct worker *w, struct kv_slice encoded)
{
    bool has_slot = encoded.size >= KV_KEY_PREFIX_BYTES_MAX && kv_key_keyspace(encoded) == w->map->slots_keyspace &&
                    kv_key_slot(encoded) < KV_SLOTS;
    return has_slot ? map_slot(w, kv_key_slot(encoded)) : map_find(w, encoded);
}

enum kv_err request_partition_of(const struct worker *w, const struct kv_key_rule *rule, struct kv_slice key,
                                 struct partition **out)
{
    if (rule->keyspace == w->map->slots_keyspace) {
        if (key.size > KV_USER_KEY_BYTES_MAX) return KV_TOO_BIG;
        *out = map_slot(w, kv_slot(key));
        kv_prefetch(*out); /* It is rarely in the cache. */
    } else {
        struct kv_key encoded;
        enum kv_err err = kv_key_encode(rule, key, &encoded);
        if (err != KV_OK) return err;
        *out = map_find(w, kv_key_slice(&encoded));
    }
    return *out == NULL ? KV_NO_LEADER : KV_OK;
}

/* A read is served at once, so this also prefetches the lookup of its row. */
static enum kv_err partition_of_read(const struct worker *w, const struct kv_key_rule *rule, struct kv_slice key,
                                     struct partition **out)
{
    struct kv_key encoded;
    enum kv_err err = kv_key_encode(rule, key, &encoded);
    if (err != KV_OK) return err;
    *out = request_partition(w, kv_key_slice(&encoded));
    if (*out == NULL) return KV_NO_LEADER;
    (void)store_hint(w->store, STORE_DATA, kv_key_slice(&encoded), kv_slice(NULL, 0));
    return KV_OK;
}

/* Finds the partition that holds all keys of the request. Returns KV_CROSS_SHARD if there are several, or an error of
 * request_partition_of() with its key in `*at`. */
static enum kv_err one_partition(struct request *r, const struct kv_key_rule *rule, const struct kv_op_info *info,
                                 struct partition **out, struct kv_slice *at)
{
    struct kv_keys keys = kv_op_key_args(info, r->body.args, r->body.arg_count);
    struct partition *p = NULL, *of = NULL;
    bool differs = false, is_sole = keys.count > 1 && request_has_one_partition(r->w, rule);
    for (uint32_t i = 0; i < keys.count; i++) {
        *at = kv_keys_at(&keys, i);
        if (is_sole && i > 0 && at->size <= KV_USER_KEY_BYTES_MAX) continue;
        enum kv_err err =
            r->is_write ? request_partition_of(r->w, rule, *at, &of) : partition_of_read(r->w, rule, *at, &of);
        if (err != KV_OK) return err;
        differs = differs || (p != NULL && of != p);
        p = of;
    }
    if (differs) return KV_CROSS_SHARD; /* An unknown partition comes first, since the request can wait for it. */
    *out = p;
    return KV_OK;
}

void request_refuse_key(struct request *r, const struct kv_key_rule *rule, enum kv_err err, struct kv_slice key)
{
    char text[240];
    const struct kv_keyspace *k = keyspaces_find(r->w, rule->keyspace);
    struct kv_slice name = k == NULL ? kv_str("?") : k->name;
    if (err == KV_TOO_BIG) {
        request_fail(r, err, "key over 65535 bytes");
        return;
    }
    if (err == KV_NOT_FOUND) {
        struct kv_slice label = kv_key_label(rule, key);
        snprintf(text, sizeof text, "label '%.*s' is in no group of keyspace %.*s, which has no default group",
                 (int)(label.size < 40 ? label.size : 40), label.size == 0 ? "" : (const char *)label.data,
                 (int)name.size, (const char *)name.data);
        request_fail(r, KV_BAD_ARGUMENT, text);
        return;
    }
    if (rule->kind == KV_KEY_HASH) {
        request_fail(r, err, NULL);
        return;
    }
    snprintf(text, sizeof text, "Keys in request live in different partitions of keyspace %.*s", (int)name.size,
             (const char *)name.data);
    request_fail(r, err, text);
}

/* Returns whether the partition that the request names has ended, or no longer holds its key. */
static bool is_elsewhere(struct request *r, const struct partition *p, const struct kv_key_rule *rule,
                         const struct kv_op_info *info)
{
    struct partition *owner = NULL;
    struct kv_slice at;
    if (p != NULL && p->replica != NULL) return false;
    if (map_has_ended(r->w, r->body.partition)) return true;
    return one_partition(r, rule, info, &owner, &at) == KV_OK && owner != NULL && owner != p;
}

static enum route_choice refuse(struct request *r, enum kv_err err, const char *detail)
{
    request_fail(r, err, detail);
    return ROUTE_TAKEN;
}

/* Several keys may lie anywhere. The partition of the first would wrongly say that the others do not exist. */
static bool follows_pin(const struct request *r, const struct kv_op_info *info)
{
    if (!r->body.pinned || request_is_of_system(r)) return false;
    return kv_op_key_args(info, r->body.args, r->body.arg_count).count <= 1;
}

/* A row written outside the range of its partition would never be found again. */
static bool is_key_outside(const struct request *r, const struct partition *p, const struct kv_key_rule *rule,
                           const struct kv_op_info *info)
{
    struct kv_keys keys = kv_op_key_args(info, r->body.args, r->body.arg_count);
    const struct descriptor *d = map_descriptor(p);
    struct kv_key key;
    if (d == NULL || keys.count == 0 || kv_key_encode(rule, kv_keys_at(&keys, 0), &key) != KV_OK) return false;
    return !kv_range_has((struct kv_range){kv_key_slice(&d->from), kv_key_slice(&d->to)}, kv_key_slice(&key));
}

/* The sender has named the partition and its range epoch. */
static enum route_choice by_pin(struct request *r, const struct kv_key_rule *rule, const struct kv_op_info *info,
                                struct partition **out)
{
    assert(r->body.pinned);
    struct partition *p = map_get(r->w, r->body.partition);
    if (p != NULL && p->range_epoch == 0) p = NULL;
    /* A partition encodes keys by its own rule, so it must not get those of another keyspace. */
    bool is_foreign = p != NULL && p->keyspace != r->body.keyspace && kv_op_route(r->body.op) != KV_CMD_ROUTE_AWAIT;
    bool is_map_behind = p != NULL && p->replica == NULL && p->range_epoch < r->body.range_epoch;
    bool is_stale =
        p != NULL && (p->range_epoch != r->body.range_epoch || is_foreign || is_key_outside(r, p, rule, info));
    if (!is_map_behind && (is_stale || is_elsewhere(r, p, rule, info))) return refuse(r, KV_WRONG_SHARD, NULL);
    *out = p;
    return ROUTE_TO;
}

static enum route_choice by_id(struct request *r, struct kv_slice text, struct partition **out)
{
    uint64_t id;
    *out = kv_parse_u64(text, &id) && id <= UINT32_MAX ? map_get(r->w, (uint32_t)id) : NULL;
    if (*out != NULL && map_descriptor(*out) != NULL) return ROUTE_TO;
    return refuse(r, KV_NOT_FOUND, "no such partition; next: kvctl status");
}

static enum route_choice by_encoded_key(struct request *r, struct kv_slice key, struct partition **out)
{
    *out = map_find(r->w, key);
    if (*out == NULL || (*out)->id != KV_PARTITION_SYSTEM || !kv_op_has(r->body.op, KV_CMD_FLUSH)) return ROUTE_TO;
    return refuse(r, KV_DENIED, "the system partition cannot be flushed");
}

static enum route_choice by_keys(struct request *r, const struct kv_key_rule *rule, const struct kv_op_info *info,
                                 struct partition **out)
{
    if (request_is_of_system(r)) {
        struct partition *p = map_get(r->w, KV_PARTITION_SYSTEM);
        *out = p != NULL && map_descriptor(p) != NULL ? p : NULL;
        return ROUTE_TO;
    }
    struct kv_slice key = {0};
    enum kv_err err = one_partition(r, rule, info, out, &key);
    if (err == KV_OK || err == KV_NO_LEADER) return ROUTE_TO;
    request_refuse_key(r, rule, err, key);
    return ROUTE_TAKEN;
}

enum route_choice request_locate(struct request *r, const struct kv_key_rule *rule, struct partition **out)
{
    const struct kv_op_info *info = kv_op_info(r->body.op);
    const struct kv_slice *args = r->body.args;
    assert(*out == NULL);
    assert(r->body.arg_count >= (uint32_t)info->arity_min);
    if (follows_pin(r, info)) return by_pin(r, rule, info, out);
    enum kv_cmd_route route = kv_op_route(r->body.op);
    if (route == KV_CMD_ROUTE_BY_ID) return by_id(r, args[0], out);
    if (route == KV_CMD_ROUTE_ENCODED && r->body.arg_count > 0) return by_encoded_key(r, args[0], out);
    if (route != KV_CMD_ROUTE_ENDING) return by_keys(r, rule, info, out);
    *out = map_ending(r->w, args[0]);
    return ROUTE_TO;
}
