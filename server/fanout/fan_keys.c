#include "server/fanout/fan_impl.h"

#include <stdio.h>
#include <stdlib.h>

#include "client/wire/resp.h"
#include "server/cluster/map.h"

/* An MGET, EXISTS or TOUCH has one part for the keys of each partition. */

/* Gives each key its part, and counts the keys of each part. Returns the number of parts, or 0 if memory is short. */
static uint32_t divide(const struct request *r, const struct kv_key_rule *rule, uint32_t *part_of, uint32_t *counts)
{
    struct kv_map filling = {0}; /* This table maps a partition to the count of its part. */
    uint32_t parts = 0;
    bool is_ok = true;
    for (uint32_t i = 0; i < r->body.arg_count && is_ok; i++) {
        struct partition *p = NULL;
        (void)request_partition_of(r->w, rule, r->body.args[i], &p); /* the caller has checked it */
        uint32_t *count = kv_map_get(&filling, p->id);
        if (count == NULL) {
            count = &counts[parts++];
            is_ok = kv_map_put(&filling, p->id, count);
        }
        ++*count;
        part_of[i] = (uint32_t)(count - counts);
    }
    kv_map_free(&filling);
    return is_ok ? parts : 0;
}

bool fan_keys(struct request *r, const struct kv_key_rule *rule, bool gathers_values)
{
    struct worker *w = r->w;
    uint32_t n = r->body.arg_count;
    assert(!r->is_write && n > 1);
    for (uint32_t i = 0; i < n; i++)
        if (request_partition_of(w, rule, r->body.args[i], &(struct partition *){NULL}) != KV_OK) return false;
    uint32_t *part_of = calloc(n, sizeof *part_of);
    uint32_t *counts = calloc(w->map->partitions.count, sizeof *counts);
    if (part_of == NULL || counts == NULL) goto no_memory;
    uint32_t parts = divide(r, rule, part_of, counts);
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
