#include <stdlib.h>

#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/cluster/keyspaces.h"
#include "server/protocol/http/exchange.h"

/* GET /v1/kv/KEYSPACE: a page of keys, gathered from pages of one partition each (KVSCAN). The cursor is the encoded
 * key to go on from, in hex, so it stays valid on any node and across splits and merges. */
enum {
    LIMIT_DEFAULT = 100,
    LIMIT_MAX = 10000,
    BODY_BYTES = 4 << 20, /* a page ends after the key that passes it */
    READS_MAX = 64,       /* a filter that matches little gives a short page, not a long wait */
    FILTERED_ROWS = 1000
};

struct scan {
    struct kv_key next, end; /* encoded */
    uint64_t limit, count;
    uint32_t reads;
    bool with_values;
    struct kv_buf json;
    struct kv_json writer; /* of `json`; between pages it stands in the array of items */
};

static void key_assign(struct kv_key *k, struct kv_slice bytes)
{
    k->size = (uint16_t)(bytes.size < sizeof k->bytes ? bytes.size : sizeof k->bytes);
    if (k->size > 0) memcpy(k->bytes, bytes.data, k->size);
}

static void raise_start(struct scan *s, const struct kv_key *k)
{
    if (kv_slice_cmp(kv_key_slice(k), kv_key_slice(&s->next)) > 0) s->next = *k;
}

static void lower_end(struct scan *s, const struct kv_key *k)
{
    if (kv_slice_cmp(kv_key_slice(k), kv_key_slice(&s->end)) < 0) s->end = *k;
}

/* Whether all keys with this prefix are adjacent: in range order, under one {hashtag}, or under one label. */
static bool prefix_is_contiguous(const struct kv_key_rule *rule, struct kv_slice prefix)
{
    if (rule->kind == KV_KEY_RANGE) return true;
    if (rule->kind == KV_KEY_LIST) return kv_key_label(rule, prefix).size < prefix.size;
    (void)http_split(&prefix, '{');
    return prefix.size > 0 && prefix.data[0] != '}' && memchr(prefix.data, '}', prefix.size) != NULL;
}

/* Beyond these bytes, keys are ordered by a digest. */
static struct kv_slice ordered_part(struct kv_slice key)
{
    return kv_slice(key.data, key.size < KV_SHORT_KEY_BYTES_MAX ? key.size : KV_SHORT_KEY_BYTES_MAX);
}

/* Narrows the scan to the partitions that can hold its keys. */
static void bounds_set(struct scan *s, const struct http_exchange *x, const struct kv_key_rule *rule)
{
    struct kv_slice prefix = ordered_part(http_field(x, HTTP_PREFIX)), to = http_field(x, HTTP_TO);
    struct kv_key k;
    kv_key_start(rule->kind, rule->keyspace, &s->next);
    kv_key_end(rule->kind, rule->keyspace, &s->end);
    if (rule->kind == KV_KEY_RANGE) {
        if (kv_key_encode(rule, ordered_part(http_field(x, HTTP_FROM)), &k) == KV_OK) raise_start(s, &k);
        if (to.size > 0 && to.size <= KV_SHORT_KEY_BYTES_MAX && kv_key_encode(rule, to, &k) == KV_OK) lower_end(s, &k);
    }
    if (prefix.size == 0 || !prefix_is_contiguous(rule, prefix) || kv_key_encode(rule, prefix, &k) != KV_OK) return;
    raise_start(s, &k);
    while (k.size > 1 && k.bytes[k.size - 1] == 0xFF) k.size--;
    k.bytes[k.size - 1]++;
    lower_end(s, &k);
}

static bool is_wanted(const struct http_exchange *x, struct kv_slice key)
{
    struct kv_slice prefix = http_field(x, HTTP_PREFIX);
    return key.size >= prefix.size && kv_slice_eq(kv_slice(key.data, prefix.size), prefix) &&
           kv_range_has((struct kv_range){http_field(x, HTTP_FROM), http_field(x, HTTP_TO)}, key);
}

static bool is_at_end(const struct scan *s)
{
    return s->next.size == 0 || kv_slice_cmp(kv_key_slice(&s->next), kv_key_slice(&s->end)) >= 0;
}

static bool is_full(const struct scan *s)
{
    return s->count >= s->limit || s->json.size >= BODY_BYTES;
}

enum { ROW_KEY, ROW_VALUE, ROW_VERSION, ROW_EXPIRY, ROW_FIELDS };
static bool row_next(struct kv_slice *rows, struct resp_value row[ROW_FIELDS])
{
    for (int i = 0; i < ROW_FIELDS; i++)
        if (rows->size == 0 || resp_next(rows, SIZE_MAX, &row[i]) != KV_OK) return false;
    return true;
}

static void row_write(struct scan *s, const struct resp_value row[ROW_FIELDS])
{
    bool is_collection = row[ROW_VALUE].type == RESP_STATUS; /* it stands for its type */
    struct kv_json *j = &s->writer;
    s->count++;
    kv_json_object(j, NULL);
    kv_json_bytes_member(j, "key", row[ROW_KEY].text);
    if (is_collection || s->with_values) kv_json_bytes_member(j, is_collection ? "type" : "value", row[ROW_VALUE].text);
    kv_json_bytes_member(j, "version", row[ROW_VERSION].text);
    if (row[ROW_EXPIRY].number != 0) kv_json_i64(j, "expire_ms", row[ROW_EXPIRY].number);
    kv_json_object_end(j);
}

static void scan_step(struct http_exchange *x);

static void page_arrived(struct http_exchange *x, const struct kv_reply *reply)
{
    struct scan *s = x->state;
    const struct kv_keyspace *k = keyspaces_find(x->connection->w, x->options.keyspace);
    struct kv_slice rows = reply->value, last = {0};
    struct resp_value header, next, row[ROW_FIELDS];
    if (http_failed(x, reply)) return;
    if (k == NULL || resp_next(&rows, SIZE_MAX, &header) != KV_OK || resp_next(&rows, SIZE_MAX, &next) != KV_OK) {
        http_refuse(x, 404, KV_NO_KEYSPACE, "the keyspace was dropped");
        return;
    }
    key_assign(&s->next, next.text);
    while (row_next(&rows, row)) {
        struct kv_slice key = row[ROW_KEY].text;
        if (!is_wanted(x, key)) continue;
        /* The siblings of a key are rows of their own, and stay on one page. */
        if (is_full(s) && !kv_slice_eq(key, last) && kv_key_encode(&k->rule, key, &s->next) == KV_OK) break;
        row_write(s, row);
        last = key;
    }
    scan_step(x);
}

/* A page may hold any keys, but only those with the prefix reach the client. */
static bool rules_allow_page(struct http_exchange *x)
{
    struct gate *g = x->connection->gate;
    struct kv_request scan = {.op = KV_OP_KVSCAN, .keyspace = x->options.keyspace};
    struct kv_reply refusal;
    if (!http_has(x, HTTP_PREFIX)) return true; /* access_start() then checks its range. */
    g->caller.is_judged =
        access_permits_prefix(x->connection->w, &g->caller, &g->peer, &scan, http_field(x, HTTP_PREFIX), &refusal);
    return g->caller.is_judged || !http_failed(x, &refusal);
}

static void scan_step(struct http_exchange *x)
{
    struct scan *s = x->state;
    if (!is_at_end(s) && !is_full(s) && s->reads++ < READS_MAX) {
        char digits[21];
        bool is_filtered = (x->present & (HTTP_BIT(PREFIX) | HTTP_BIT(FROM) | HTTP_BIT(TO))) != 0;
        uint64_t rows = s->limit - s->count + (is_filtered && s->reads > 1 ? FILTERED_ROWS : 0);
        struct kv_key from = s->next, end = s->end;
        struct kv_slice args[4] = {kv_key_slice(&from), kv_key_slice(&end),
                                   kv_slice(digits, kv_format_i64((int64_t)rows, digits)),
                                   kv_str(s->with_values ? "1048576" : "0")};
        if (rules_allow_page(x)) http_submit(x, KV_OP_KVSCAN, args, 4, page_arrived);
        return;
    }
    kv_json_array_end(&s->writer);
    if (is_at_end(s)) kv_json_null(&s->writer, "cursor");
    else kv_json_hex(&s->writer, "cursor", kv_key_slice(&s->next));
    kv_json_object_end(&s->writer);
    struct kv_buf json = s->json; /* responding frees `s` */
    s->json = (struct kv_buf){0};
    http_respond_json(x, 200, &json);
}

static bool cursor_apply(struct scan *s, struct http_exchange *x)
{
    struct kv_slice text = http_field(x, HTTP_CURSOR);
    struct kv_key k = {.size = (uint16_t)(text.size / 2)};
    if (text.size == 0) return true;
    if (text.size / 2 > sizeof k.bytes || k.size < sizeof(uint32_t) || !kv_hex_decode(text, k.bytes, k.size) ||
        kv_key_keyspace(kv_key_slice(&k)) != x->options.keyspace)
        return http_refuse(x, 400, KV_BAD_ARGUMENT, "the cursor is not from a scan of this keyspace");
    raise_start(s, &k);
    return true;
}

static void scan_free(struct http_exchange *x)
{
    kv_buf_free(&((struct scan *)x->state)->json);
}

void http_scan(struct http_exchange *x)
{
    struct scan *s = calloc(1, sizeof *s);
    if (s == NULL) {
        http_refuse(x, 503, KV_NO_MEMORY, "out of memory");
        return;
    }
    x->state = s;
    x->on_end = scan_free;
    s->limit = LIMIT_DEFAULT;
    s->with_values = !http_equals_nocase(http_field(x, HTTP_VALUES), "false");
    s->writer = kv_json_writer(&s->json);
    kv_json_object(&s->writer, NULL);
    kv_json_array(&s->writer, "items");
    bounds_set(s, x, &keyspaces_find(x->connection->w, x->options.keyspace)->rule);
    if (http_has(x, HTTP_VALUES) && !http_list_has(kv_str("true,false"), http_field(x, HTTP_VALUES)))
        http_refuse(x, 400, KV_BAD_ARGUMENT, "values must be true or false");
    else if (http_field_number(x, HTTP_LIMIT, LIMIT_MAX, &s->limit) && cursor_apply(s, x)) scan_step(x);
}
