#include "server/fanout/fan_impl.h"

#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/cluster/map.h"
#include "server/core/limits.h"
#include "server/fanout/led_slots.h"

/* Partitions in key order: KEYS DBSIZE FLUSHALL FLUSHDB ask all at once, SCAN and RANDOMKEY one after the other until their
 * page is full.
 *
 * The SCAN cursor of a hash keyspace is stateless (slot_scan.h). In a range or list keyspace it is a handle into a
 * bounded table of this node (R19); an evicted one is an error. */
enum {
    CURSORS = 4096,
    SCAN_PAGES_MAX = 64, /* of one SCAN that finds too few keys */
    SCAN_SEEN_MIN = 256, /* keys that such a SCAN looks at, unless its COUNT is higher */
    SCAN_SLACK_MAX = 64, /* rows beyond COUNT, to see the last slot end */
    SCAN_COUNT_MAX = 1000
};

struct scan_cursors {
    struct scan_cursor {
        uint64_t handle;
        struct kv_key at;
    } slots[CURSORS];
    uint64_t next;
};

void fan_free_cursors(struct worker *w)
{
    free(w->routing->cursors);
    w->routing->cursors = NULL;
}

static uint64_t cursor_keep(struct worker *w, const struct kv_key *at)
{
    if (w->routing->cursors == NULL) w->routing->cursors = calloc(1, sizeof *w->routing->cursors);
    if (w->routing->cursors == NULL) return 0;
    /* Handles start at a random place, so that one from before a restart is unknown, not wrong. */
    if (w->routing->cursors->next == 0) w->routing->cursors->next = (worker_random(w) >> 16) + 1;
    uint64_t handle = w->routing->cursors->next++;
    w->routing->cursors->slots[handle % CURSORS] = (struct scan_cursor){handle, *at};
    return handle;
}

/* The first slot from `slot` on that is this node's on the cluster face, and all behind it in its partition; from.size 0: none. */
static void begin_led(struct fan_part *p, uint32_t slot)
{
    const struct worker *w = p->fan->w;
    p->from.size = 0;
    while (slot < KV_SLOTS) {
        const struct partition *other = map_slot(w, slot);
        if (other != NULL && led_slots_cover(w, other, p->fan->led_since_ns)) break;
        do slot++;
        while (slot < KV_SLOTS && map_slot(w, slot) == other);
    }
    if (slot == KV_SLOTS) return;
    kv_key_slot_start(w->map->slots_keyspace, (uint16_t)slot, &p->from);
    p->to = map_descriptor(map_slot(w, slot))->to;
}

static bool is_end(enum kv_key_kind kind, uint32_t keyspace, struct kv_slice at)
{
    struct kv_key end;
    kv_key_end(kind, keyspace, &end);
    return at.size == 0 || kv_slice_cmp(at, kv_key_slice(&end)) >= 0;
}

/* The next partition in key order behind `from`; from.size 0 at the end of the keyspace. */
static void advance(struct fan *f, struct fan_part *p)
{
    struct kv_slice at = kv_key_slice(&p->to);
    bool is_over = is_end(f->kind, f->keyspace, at);
    if (f->led_only && !is_over) {
        begin_led(p, kv_key_slot(at));
        return;
    }
    const struct partition *next = is_over ? NULL : request_partition(f->w, at);
    p->from = p->to;
    if (is_over) p->from.size = 0;
    else if (next == NULL) kv_key_end(f->kind, f->keyspace, &p->to); /* the page waits until its partition is known */
    else p->to = map_descriptor(next)->to;
}

/* The walk may pass any number of keys, so each adds to the limit in proportion to its size. */
static bool key_matches(struct fan *f, struct kv_slice key)
{
    enum { STEPS_PER_BYTE = 64 };
    if (f->err != KV_OK) return false;
    uint64_t allowed = STEPS_PER_BYTE * (key.size + 1);
    uint64_t steps = server_limits.glob_steps - (f->glob_steps > allowed ? f->glob_steps - allowed : 0);
    enum kv_glob result = kv_glob_try(f->pattern, key, false, &steps);
    f->glob_steps = server_limits.glob_steps - steps;
    if (result == KV_GLOB_UNDECIDED) {
        f->err = KV_TOO_BIG;
        (void)snprintf(f->detail, sizeof f->detail, LIMIT_GLOB_FORMAT, server_limits.glob_steps);
    }
    return result == KV_GLOB_MATCHES;
}

struct page_row {
    struct kv_slice key, type; /* The type is empty if the page has only names. */
};

/* Takes the next row off a page, in which the value of a collection is a status that names its type. */
static bool row_take(const struct fan_part *p, struct kv_slice *page, struct page_row *out)
{
    struct resp_value key, value, other;
    if (resp_next(page, SIZE_MAX, &key) != KV_OK) return false;
    *out = (struct page_row){key.text, kv_str("")};
    if (p->lists_names) return true;
    if (resp_next(page, SIZE_MAX, &value) != KV_OK) return false;
    out->type = value.type == RESP_STATUS ? value.text : kv_str("string");
    for (int skipped = 0; skipped < 2; skipped++) /* These are the version and the deadline. */
        if (resp_next(page, SIZE_MAX, &other) != KV_OK) return false;
    return true;
}

static int64_t rows_of_page(const struct fan_part *p, int64_t elements)
{
    return (elements - 1) / (p->lists_names ? 1 : 4);
}

static bool row_matches(struct fan *f, struct kv_slice key, struct kv_slice type)
{
    f->seen_count++;
    if (f->has_type &&
        (type.size != f->type.size || strncasecmp((const char *)type.data, (const char *)f->type.data, type.size) != 0))
        return false;
    return !f->has_pattern || key_matches(f, key);
}

static bool is_full(const struct fan *f)
{
    return f->keys_max != 0 && f->row_count >= f->keys_max;
}

/* A page of KVSCAN: collects keys; true: this partition has more. */
bool fan_page_take(struct fan_part *p, struct kv_slice value)
{
    struct fan *f = p->fan;
    struct resp_value v;
    struct kv_buf *rows = f->walk == FAN_WALK_NAMES ? &p->rows : &f->rows;
    size_t before = rows->size;
    if (resp_next(&value, SIZE_MAX, &v) != KV_OK || v.type != RESP_ARRAY) goto malformed;
    int64_t rest = rows_of_page(p, v.number);
    if (resp_next(&value, SIZE_MAX, &v) != KV_OK) goto malformed;
    struct kv_key next = {0};
    next.size = (uint16_t)(v.text.size < sizeof next.bytes ? v.text.size : sizeof next.bytes);
    if (next.size > 0) memcpy(next.bytes, v.text.data, next.size);
    if (f->walk == FAN_WALK_COUNT) {
        if (resp_next(&value, SIZE_MAX, &v) != KV_OK) goto malformed;
        f->sum += (uint64_t)v.number;
    } else {
        for (struct page_row row; rest > 0 && !is_full(f); rest--) {
            if (!row_take(p, &value, &row)) goto malformed;
            if (!row_matches(f, row.key, row.type)) continue;
            resp_put_bulk(rows, row.key);
            f->row_count++;
        }
    }
    if (is_full(f)) next.size = 0;
    p->from = next;
    f->bytes += rows->size - before;
    if (f->bytes > f->w->config->output_max) {
        f->err = KV_TOO_BIG;
        snprintf(f->detail, sizeof f->detail, "the keys take more than limit.output; use SCAN");
    }
    return next.size > 0;
malformed:
    f->err = KV_MALFORMED;
    return false;
}

static bool scan_goes_on(const struct fan *f, uint64_t found)
{
    return found < f->want && (f->seen_count < f->want || f->seen_count < SCAN_SEEN_MIN) && f->wrapped < SCAN_PAGES_MAX;
}

/* False: the reply ends before that slot. */
static bool enter_slot(struct fan *f, uint32_t slot)
{
    return slot_scan_advance(&f->slots, slot) && slot < KV_SLOTS && scan_goes_on(f, f->slots.key_count);
}

/* A page of KVSCAN in a hash keyspace; true: another is needed. */
static bool slots_take(struct fan_part *p, struct kv_slice value)
{
    struct fan *f = p->fan;
    struct resp_value head, next;
    if (resp_next(&value, SIZE_MAX, &head) != KV_OK || head.type != RESP_ARRAY) goto malformed;
    if (resp_next(&value, sizeof p->from.bytes, &next) != KV_OK || next.type != RESP_BULK) goto malformed;
    uint32_t first_slot = f->slots.slot;
    f->wrapped++;
    for (int64_t rest = rows_of_page(p, head.number); rest > 0; rest--) {
        struct page_row row;
        if (!row_take(p, &value, &row)) goto malformed;
        uint32_t slot = kv_slot(row.key);
        if (slot != f->slots.slot && !enter_slot(f, slot)) return false;
        if (row_matches(f, row.key, row.type)) slot_scan_add(&f->slots, row.key);
    }
    p->from.size = (uint16_t)next.text.size;
    if (p->from.size > 0) memcpy(p->from.bytes, next.text.data, p->from.size);
    else advance(f, p);
    if (p->from.size == 0) return enter_slot(f, KV_SLOTS);
    if (p->from.size < KV_KEY_PREFIX_BYTES_MAX) return true;
    uint32_t slot = kv_key_slot(kv_key_slice(&p->from));
    if (slot == first_slot) /* a slot larger than a page */
        f->page_rows = 4 * f->page_rows < SCAN_COUNT_MAX ? 4 * f->page_rows : SCAN_COUNT_MAX;
    return slot == f->slots.slot || enter_slot(f, slot);
malformed:
    f->err = KV_MALFORMED;
    return false;
}

void fan_scan_reply(struct fan *f, struct kv_buf *out)
{
    bool by_slot = f->kind == KV_KEY_HASH;
    const struct kv_buf *keys = by_slot ? &f->slots.keys : &f->rows;
    const struct kv_key *at = &f->parts[0].from;
    uint64_t cursor = by_slot ? slot_scan_cursor(&f->slots) : 0;
    if (!by_slot && at->size > 0) {
        cursor = cursor_keep(f->w, at);
        out->failed |= cursor == 0;
    }
    char digits[24];
    snprintf(digits, sizeof digits, "%llu", (unsigned long long)cursor);
    resp_put_array(out, 2);
    resp_put_bulk(out, kv_str(digits));
    resp_put_array(out, by_slot ? f->slots.key_count : f->row_count);
    kv_buf_append_slice(out, kv_buf_slice(keys));
    out->failed |= keys->failed;
}

bool fan_scan_take(struct fan_part *p, struct kv_slice value)
{
    struct fan *f = p->fan;
    if (f->kind == KV_KEY_HASH) return slots_take(p, value);
    if (!fan_page_take(p, value) && f->err == KV_OK) advance(f, p);
    f->wrapped++;
    return p->from.size > 0 && scan_goes_on(f, f->row_count);
}

bool fan_random_take(struct fan_part *p, struct kv_slice value)
{
    struct fan *f = p->fan;
    if (!fan_page_take(p, value) && f->err == KV_OK && f->row_count == 0) {
        advance(f, p);
        if (p->from.size == 0 && f->wrapped == 0) { /* from the start once */
            f->wrapped = 1;
            kv_key_start(f->kind, f->keyspace, &p->from);
            const struct partition *first = request_partition(f->w, kv_key_slice(&p->from));
            if (f->led_only) begin_led(p, 0);
            else if (first == NULL) p->from.size = 0;
            else p->to = map_descriptor(first)->to;
        }
    }
    return f->row_count == 0 && p->from.size > 0;
}

/* What was flushed ends where the partition did; if that was split meanwhile, the rest is still to do. */
bool fan_flush_take(struct fan_part *p, struct kv_slice value)
{
    struct resp_value v;
    if (resp_next(&value, SIZE_MAX, &v) != KV_OK || v.type != RESP_BULK || v.text.size > sizeof p->from.bytes) {
        p->fan->err = KV_MALFORMED;
        return false;
    }
    if (v.text.size <= sizeof(uint32_t)) return false; /* the end of a keyspace */
    /* The reply may come from a restored record, which has the id of the keyspace that was saved. */
    memcpy(p->from.bytes + sizeof(uint32_t), v.text.data + sizeof(uint32_t), v.text.size - sizeof(uint32_t));
    p->from.size = (uint16_t)v.text.size;
    return kv_slice_cmp(kv_key_slice(&p->from), kv_key_slice(&p->to)) < 0;
}

/* The partition of `rule` behind *at, in key order, and *at its end; NULL and *at.size 0 at the end of the keyspace, NULL
 * alone: it is not here. */
static const struct descriptor *partition_next(struct worker *w, const struct kv_key_rule *rule, struct kv_key *at)
{
    if (is_end(rule->kind, rule->keyspace, kv_key_slice(at))) {
        at->size = 0;
        return NULL;
    }
    const struct partition *p = request_partition(w, kv_key_slice(at));
    if (p == NULL) return NULL;
    *at = map_descriptor(p)->to;
    return map_descriptor(p);
}

/* Does the partition count? On the cluster's face only if this node covers it. */
static bool is_meant(const struct request *r, const struct descriptor *d)
{
    return !r->body.led_only ||
           led_slots_cover(r->w, request_partition(r->w, kv_key_slice(&d->from)), led_slots_since_ns(r));
}

/* A flush that its client may retry walks the keyspace from the start. Each step's dedup record says where the next one
 * began, so a retry meets the same records whatever was split or merged in between. */
static void flush_in_order(struct request *r, const struct kv_key_rule *rule)
{
    struct fan *f = fan_make(r, rule, 1);
    if (f == NULL) return;
    f->walk = FAN_WALK_FLUSH;
    kv_key_start(rule->kind, rule->keyspace, &f->parts[0].from);
    kv_key_end(rule->kind, rule->keyspace, &f->parts[0].to);
    fan_send(f);
}

/* One part per partition of the keyspace, in key order. */
void fan_partitions(struct request *r, const struct kv_key_rule *rule, enum fan_walk walk)
{
    assert(r->is_write == (walk == FAN_WALK_FLUSH));
    struct worker *w = r->w;
    if (r->is_write && r->body.sequence != 0 && !r->body.led_only) {
        flush_in_order(r, rule);
        return;
    }
    uint32_t count = 0;
    struct kv_key at;
    kv_key_start(rule->kind, rule->keyspace, &at);
    for (const struct descriptor *d; (d = partition_next(w, rule, &at)) != NULL;) count += is_meant(r, d);
    if (at.size != 0) {
        request_absent(r);
        return;
    }
    struct fan *f = fan_make(r, rule, count);
    if (f == NULL) return;
    f->walk = walk;
    f->has_pattern = walk == FAN_WALK_NAMES;
    if (f->has_pattern) f->pattern = r->body.args[0];
    kv_key_start(f->kind, f->keyspace, &at);
    for (uint32_t i = 0; i < count;) {
        const struct descriptor *d = partition_next(w, rule, &at);
        if (is_meant(r, d)) fan_part_set(&f->parts[i++], d);
    }
    fan_send(f);
}

/* The keys of one slot, counted or named. */
void fan_slot(struct request *r, const struct kv_key_rule *rule, enum fan_walk walk)
{
    assert(walk == FAN_WALK_NAMES || walk == FAN_WALK_COUNT);
    uint16_t slot = (uint16_t)(r->body.in_slot - 1);
    if (map_slot(r->w, slot) == NULL) {
        request_absent(r);
        return;
    }
    struct fan *f = fan_make(r, rule, 1);
    if (f == NULL) return;
    f->walk = walk;
    kv_key_slot_start(rule->keyspace, slot, &f->parts[0].from);
    kv_key_slot_start(rule->keyspace, (uint16_t)(slot + 1), &f->parts[0].to);
    fan_send(f);
}

static void resp_refuse(struct request *r, const char *text)
{
    struct kv_buf b = {0};
    resp_put_error(&b, "%s", text);
    struct kv_reply reply = {.value = kv_buf_slice(&b), .phase = KV_PHASE_PARSE, .node = r->w->node_id};
    request_conclude(r, &reply);
    kv_buf_free(&b);
}

static bool word_is(struct kv_slice s, const char *upper)
{
    size_t n = strlen(upper);
    if (s.size != n) return false;
    for (size_t i = 0; i < n; i++)
        if ((s.data[i] & 0xDF) != upper[i]) return false;
    return true;
}

/* Where a SCAN goes on. False: the cursor is invalid. */
static bool cursor_find(const struct worker *w, const struct kv_key_rule *rule, uint64_t cursor, struct kv_key *from,
                        struct slot_scan *slots)
{
    if (rule->kind == KV_KEY_HASH) {
        if (!slot_scan_init(slots, cursor, w->config->output_max / 4)) return false;
        kv_key_slot_start(rule->keyspace, (uint16_t)slots->slot, from);
        return true;
    }
    kv_key_start(rule->kind, rule->keyspace, from);
    if (cursor == 0) return true;
    const struct scan_cursor *c = w->routing->cursors == NULL ? NULL : &w->routing->cursors->slots[cursor % CURSORS];
    if (c == NULL || c->handle != cursor || kv_key_keyspace(kv_key_slice(&c->at)) != rule->keyspace) return false;
    *from = c->at;
    return true;
}

void fan_scan(struct request *r, const struct kv_key_rule *rule)
{
    struct worker *w = r->w;
    uint64_t handle;
    if (!kv_parse_u64(r->body.args[0], &handle)) {
        resp_refuse(r, "ERR invalid cursor");
        return;
    }
    int64_t count = 10;
    struct kv_slice pattern = {0}, type = {0};
    bool has_type = false, has_pattern = false;
    if (!request_own(r)) return;
    for (uint32_t i = 1; i < r->body.arg_count; i += 2) {
        struct kv_slice name = r->body.args[i];
        if (i + 1 >= r->body.arg_count) {
            resp_refuse(r, "ERR syntax error");
            return;
        }
        struct kv_slice v = r->body.args[i + 1];
        if (word_is(name, "COUNT")) {
            if (!kv_parse_i64(v, &count)) {
                resp_refuse(r, "ERR value is not an integer or out of range");
                return;
            }
            if (count < 1) {
                resp_refuse(r, "ERR syntax error");
                return;
            }
        } else if (word_is(name, "MATCH")) {
            pattern = v;
            has_pattern = true;
        } else if (word_is(name, "TYPE")) {
            type = v;
            has_type = true;
        } else {
            resp_refuse(r, "ERR syntax error");
            return;
        }
    }
    struct kv_key from;
    struct slot_scan slots = {0};
    if (!cursor_find(w, rule, handle, &from, &slots)) {
        resp_refuse(r, "ERR invalid cursor: unknown to this node or evicted; start again from 0");
        return;
    }
    const struct partition *p = request_partition(w, kv_key_slice(&from));
    bool begins_led = handle == 0 && r->body.led_only;
    if (p == NULL && !begins_led) {
        request_absent(r);
        return;
    }
    struct fan *f = fan_make(r, rule, 1);
    if (f == NULL) return;
    f->want = count < SCAN_COUNT_MAX ? (uint64_t)count : SCAN_COUNT_MAX;
    f->page_rows = f->want;
    if (rule->kind == KV_KEY_HASH) f->page_rows += f->want < SCAN_SLACK_MAX ? f->want : SCAN_SLACK_MAX;
    f->slots = slots;
    f->pattern = pattern;
    f->has_pattern = has_pattern;
    f->type = type;
    f->has_type = has_type;
    f->parts[0].from = from;
    if (begins_led) begin_led(&f->parts[0], 0);
    else if (p != NULL) f->parts[0].to = map_descriptor(p)->to;
    if (f->parts[0].from.size == 0) f->slots.slot = KV_SLOTS;
    if (f->parts[0].from.size == 0) fan_finish(f); /* this node leads nothing */
    else fan_send(f);
}

/* The first key behind a point drawn at random; as even as the keys are over such points. */
void fan_random(struct request *r, const struct kv_key_rule *rule)
{
    struct worker *w = r->w;
    struct kv_key at;
    uint64_t drawn = worker_random(w);
    bool led_only = r->body.led_only;
    switch (rule->kind) {
    case KV_KEY_HASH: kv_key_slot_start(rule->keyspace, (uint16_t)(drawn % KV_SLOTS), &at); break;
    case KV_KEY_RANGE: (void)kv_key_range(rule->keyspace, kv_slice(&drawn, 4), &at); break;
    case KV_KEY_LIST: kv_key_bucket_start(rule->keyspace, (uint16_t)(drawn % (rule->label_count + 1)), &at); break;
    }
    const struct partition *there = request_partition(w, kv_key_slice(&at));
    if (there == NULL && !led_only) {
        request_absent(r);
        return;
    }
    struct fan *f = fan_make(r, rule, 1);
    if (f == NULL) return;
    struct fan_part *p = &f->parts[0];
    if (there != NULL && !led_only) {
        p->from = at;
        p->to = map_descriptor(there)->to;
    } else {
        begin_led(p, kv_key_slot(kv_key_slice(&at)));
        if (p->from.size == 0) begin_led(p, 0);
    }
    if (p->from.size == 0) fan_finish(f); /* this node leads nothing */
    else fan_send(f);
}
