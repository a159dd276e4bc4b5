#include "server/fanout/fan_impl.h"

#include <stdio.h>
#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "client/wire/resp.h"
#include "server/cluster/map.h"

/* MGET EXISTS TOUCH DEL UNLINK: one part for the keys of each partition.
 *
 * A write may be sent again after a split or merge, and must then find the dedup records of its first sending. So:
 * (1) No part has over PLAN_ATOMIC_KEYS_MAX keys. It is never divided again, but becomes a transaction (planner.h).
 * (2) If the client may retry the write, its parts depend on its arguments alone. */

static bool is_one_slot(const struct request *r, const struct kv_key_rule *rule)
{
    if (rule->kind != KV_KEY_HASH) return false;
    uint16_t slot = kv_slot(r->body.args[0]);
    for (uint32_t i = 1; i < r->body.arg_count; i++)
        if (kv_slot(r->body.args[i]) != slot) return false;
    return true;
}

/* (1). No split divides a slot, and a forwarded write has been divided by its sender. */
static bool is_too_large(const struct request *r, const struct kv_key_rule *rule)
{
    return r->is_write && r->body.arg_count > PLAN_ATOMIC_KEYS_MAX && r->body.hops == 0 && !is_one_slot(r, rule);
}

/* The next two give each key its part, and count the keys of each part. They return how many parts; 0: no memory. */

static uint32_t divide_by_partition(const struct request *r, const struct kv_key_rule *rule, uint32_t *part_of,
                                    uint32_t *counts)
{
    struct kv_map filling = {0}; /* partition -> the count of its latest part */
    uint32_t parts = 0;
    bool is_ok = true;
    for (uint32_t i = 0; i < r->body.arg_count && is_ok; i++) {
        struct partition *p = NULL;
        (void)request_partition_of(r->w, rule, r->body.args[i], &p); /* the caller has checked it */
        uint32_t *count = kv_map_get(&filling, p->id);
        if (count == NULL || (r->is_write && *count == PLAN_ATOMIC_KEYS_MAX)) {
            count = &counts[parts++];
            is_ok = kv_map_put(&filling, p->id, count);
        }
        ++*count;
        part_of[i] = (uint32_t)(count - counts);
    }
    kv_map_free(&filling);
    return is_ok ? parts : 0;
}

struct sorted_key {
    uint32_t slot, position;
    struct kv_slice key;
};

static int key_order(const void *a, const void *b)
{
    const struct sorted_key *x = a, *y = b;
    int order = x->slot != y->slot ? (x->slot < y->slot ? -1 : 1) : kv_slice_cmp(x->key, y->key);
    return order != 0 ? order : (x->position > y->position) - (x->position < y->position);
}

/* (2). In key order, so that few parts span partitions and need two phases. */
static uint32_t divide_in_order(const struct request *r, const struct kv_key_rule *rule, uint32_t *part_of,
                                uint32_t *counts)
{
    uint32_t n = r->body.arg_count;
    struct sorted_key *keys = malloc(n * sizeof *keys);
    if (keys == NULL) return 0;
    for (uint32_t i = 0; i < n; i++)
        keys[i] = (struct sorted_key){rule->kind == KV_KEY_HASH ? kv_slot(r->body.args[i]) : 0, i, r->body.args[i]};
    qsort(keys, n, sizeof *keys, key_order);
    for (uint32_t i = 0; i < n; i++) {
        part_of[keys[i].position] = i / PLAN_ATOMIC_KEYS_MAX;
        counts[i / PLAN_ATOMIC_KEYS_MAX]++;
    }
    free(keys);
    return (n + PLAN_ATOMIC_KEYS_MAX - 1) / PLAN_ATOMIC_KEYS_MAX;
}

bool fan_keys(struct request *r, const struct kv_key_rule *rule, bool gathers_values)
{
    struct worker *w = r->w;
    uint32_t n = r->body.arg_count;
    const struct partition *first = NULL;
    bool same = true;
    if (request_has_one_partition(w, rule) && !is_too_large(r, rule)) return false;
    for (uint32_t i = 0; i < n; i++) {
        struct partition *p = NULL;
        if (request_partition_of(w, rule, r->body.args[i], &p) != KV_OK) return false;
        if (i == 0) first = p;
        same = same && p == first;
    }
    if (same && !is_too_large(r, rule)) return false;
    uint32_t *part_of = calloc(n, sizeof *part_of);
    uint32_t *counts = calloc(w->map->partitions.count + n / PLAN_ATOMIC_KEYS_MAX, sizeof *counts);
    if (part_of == NULL || counts == NULL) goto no_memory;
    bool may_be_retried = r->is_write && r->body.sequence != 0;
    uint32_t parts = (may_be_retried ? divide_in_order : divide_by_partition)(r, rule, part_of, counts);
    if (parts == 0) goto no_memory;
    struct fan *f = fan_make(r, rule, parts);
    if (f == NULL) goto taken;
    if (gathers_values) {
        f->values = calloc(n, sizeof *f->values);
        if (f->values == NULL) goto no_fan;
        f->value_count = n;
    }
    for (uint32_t at = 0; at < parts; at++) {
        struct fan_part *p = &f->parts[at];
        p->args = calloc(counts[at], sizeof *p->args);
        p->positions = calloc(counts[at], sizeof *p->positions);
        if (p->args == NULL || p->positions == NULL) goto no_fan;
    }
    for (uint32_t i = 0; i < n; i++) {
        struct fan_part *p = &f->parts[part_of[i]];
        if (p->count == 0) p->salt = i;
        p->args[p->count] = r->body.args[i];
        p->positions[p->count++] = i;
    }
    free(part_of);
    free(counts);
    fan_send(f);
    return true;
no_fan:
    request_resume(r, f);
    fan_free(f);
no_memory:
    request_fail(r, KV_BUSY, "out of memory");
taken:
    free(part_of);
    free(counts);
    return true;
}

void fan_part_identify(const struct fan_part *p, uint8_t client[KV_CLIENT_BYTES])
{
    uint64_t hash = le64_get(client) + p->salt;
    for (uint32_t i = 0; i < p->count; i++) hash = kv_hash64(p->args[i], hash);
    le64_put(client, hash);
}

void fan_value_take(struct fan_part *p, struct kv_slice value)
{
    struct fan *f = p->fan;
    struct resp_value v;
    struct kv_slice at = value;
    if (f->values != NULL) {
        f->bytes += value.size;
        if (f->bytes > f->w->config->output_max) {
            f->err = KV_TOO_BIG;
            snprintf(f->detail, sizeof f->detail, REQUEST_REPLY_TOO_BIG);
            return;
        }
        if (resp_next(&at, SIZE_MAX, &v) != KV_OK || v.type != RESP_ARRAY || v.number != (int64_t)p->count) {
            f->err = KV_MALFORMED;
            return;
        }
        for (uint32_t i = 0; i < p->count; i++) {
            const uint8_t *start = at.data;
            if (resp_next(&at, SIZE_MAX, &v) != KV_OK) {
                f->err = KV_MALFORMED;
                return;
            }
            kv_buf_append(&f->values[p->positions[i]], start, (size_t)(at.data - start));
        }
    } else if (resp_next(&at, SIZE_MAX, &v) == KV_OK && v.type == RESP_INTEGER) {
        f->sum += (uint64_t)v.number;
    }
}
