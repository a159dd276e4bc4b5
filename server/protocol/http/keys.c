#include <inttypes.h>

#include "client/base/text.h"
#include "client/kv_client.h"
#include "client/kv_quorum.h"
#include "client/wire/resp.h"
#include "client/wire/txn.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/net/peer_clock.h"
#include "server/protocol/http/exchange.h"

/* /v1/kv/KEYSPACE/KEY. A key's ETag is its version. A write with a precondition or an idempotency key is a transaction
 * of one command. */
static const uint64_t ttl_ms_max = 100ull * 365 * 24 * 3600 * 1000;

/* Never NULL in a route's handler; when a reply comes, the keyspace may have been dropped. */
static const struct kv_keyspace *keyspace_of(const struct http_exchange *x)
{
    return keyspaces_find(x->connection->w, x->options.keyspace);
}

static bool keeps_siblings(const struct kv_keyspace *k)
{
    return k->mode == KV_MODE_AP && k->conflict == KV_CONFLICT_SIBLINGS;
}

static bool key_is_given(struct http_exchange *x)
{
    return http_has(x, HTTP_KEY) ||
           http_refuse(x, 400, KV_BAD_ARGUMENT, "the key is missing; a scan is /v1/kv/KEYSPACE, without a last slash");
}

static bool wants_json(const struct http_exchange *x)
{
    return x->connection->websocket != NULL || kv_slice_eq(http_field(x, HTTP_FORMAT), kv_str("json"));
}

/* A counter, a set or siblings can change by a merge that leaves the highest version as it is. */
static bool has_etag(const struct http_exchange *x, const struct kv_reply *reply)
{
    const struct kv_keyspace *k = keyspace_of(x);
    return reply->version.index != 0 && k != NULL && (k->mode == KV_MODE_CP || k->conflict == KV_CONFLICT_LWW);
}

static void version_json(struct kv_json *j, struct kv_version v)
{
    kv_json_format(j, "version", "%u:%" PRIu64, v.epoch, v.index);
}

/* Ends the open object with the members of the receipt, and responds with it. */
static void respond_with_receipt(struct http_exchange *x, unsigned status, struct kv_json *j,
                                 const struct kv_reply *reply)
{
    kv_json_u64(j, "node", reply->node);
    kv_json_u64(j, "partition", reply->partition);
    if (reply->quorum.answered > 0) {
        kv_json_array(j, "replicas");
        for (uint32_t i = 0; i < reply->quorum.answered && i < KV_RECEIPT_NODES_MAX; i++)
            kv_json_u64(j, NULL, reply->quorum.nodes[i]);
        kv_json_array_end(j);
    }
    kv_json_object_end(j);
    (void)KV_EXPECT(j->out, j->depth == 0);
    http_respond_json(x, status, j->out);
}

/* ---- reads ---- */

static void refuse_missing(struct http_exchange *x)
{
    http_refuse(x, 404, KV_NOT_FOUND, "no such key");
}

static void respond_value(struct http_exchange *x, const struct kv_reply *reply, struct kv_slice value,
                          struct kv_slice context)
{
    struct http_etag etag = http_etag_of(reply->version);
    struct kv_buf json = {0};
    if (has_etag(x, reply)) kv_buf_printf(&x->headers, "ETag: %s\r\n", etag.text);
    if (reply->expire_ms != 0) kv_buf_printf(&x->headers, "Kv-Expires-Ms: %" PRIu64 "\r\n", reply->expire_ms);
    if (!http_conditions_hold(x, has_etag(x, reply) ? etag.text : "")) return;
    if (!wants_json(x)) {
        http_respond(x, 200, "application/octet-stream", value);
        return;
    }
    struct kv_json j = kv_json_writer(&json);
    kv_json_object(&j, NULL);
    kv_json_bytes_member(&j, "value", value);
    if (reply->version.index != 0) version_json(&j, reply->version);
    if (reply->expire_ms != 0) kv_json_u64(&j, "expire_ms", reply->expire_ms);
    if (context.size > 0) kv_json_bytes_member(&j, "context", context);
    respond_with_receipt(x, 200, &j, reply);
}

static void read_receipt(struct http_exchange *x, const struct kv_reply *reply)
{
    const struct kv_keyspace *k = keyspace_of(x);
    http_receipt_headers(x, reply);
    if (k == NULL || k->mode == KV_MODE_AP) return; /* levels do not apply there */
    kv_buf_printf(&x->headers, "Kv-Level: %s\r\n", kv_level_text(reply->level));
    if (reply->level == KV_LEVEL_LEASE || reply->level == KV_LEVEL_BOUNDED)
        kv_buf_printf(&x->headers, "Kv-Stale-Ms: %u\r\n", reply->stale_ms);
}

static void got(struct http_exchange *x, const struct kv_reply *reply)
{
    if (http_failed(x, reply)) return;
    read_receipt(x, reply);
    if (reply->value.size == 0 || reply->value.data[0] != RESP_BULK) refuse_missing(x);
    else respond_value(x, reply, http_bulk(reply->value), kv_str(""));
}

static void got_siblings(struct http_exchange *x, const struct kv_reply *reply)
{
    struct kv_siblings s;
    struct kv_slice value;
    struct kv_buf json = {0};
    if (http_failed(x, reply)) return;
    if (kv_siblings_parse(reply->value, &s) != KV_OK) {
        http_refuse(x, 500, KV_MALFORMED, "node %u sent siblings that do not parse", reply->node);
        return;
    }
    read_receipt(x, reply);
    if (s.context.size > 0)
        kv_buf_printf(&x->headers, "Kv-Context: %.*s\r\n", (int)s.context.size, (const char *)s.context.data);
    if (s.count <= 1) {
        if (kv_siblings_next(&s, &value)) respond_value(x, reply, value, s.context);
        else refuse_missing(x);
        return;
    }
    struct kv_json j = kv_json_writer(&json);
    kv_json_object(&j, NULL);
    kv_json_array(&j, "siblings");
    while (kv_siblings_next(&s, &value)) kv_json_bytes(&j, NULL, value);
    kv_json_array_end(&j);
    kv_json_bytes_member(&j, "context", s.context);
    respond_with_receipt(x, 300, &j, reply);
}

static void got_members(struct http_exchange *x, const struct kv_reply *reply)
{
    struct kv_siblings s;
    struct kv_slice member;
    struct kv_buf json = {0};
    if (http_failed(x, reply)) return;
    if (kv_siblings_parse(reply->value, &s) != KV_OK) {
        http_refuse(x, 500, KV_MALFORMED, "node %u sent members that do not parse", reply->node);
        return;
    }
    read_receipt(x, reply);
    if (s.count == 0) {
        refuse_missing(x);
        return;
    }
    if (!http_conditions_hold(x, "")) return;
    struct kv_json j = kv_json_writer(&json);
    kv_json_object(&j, NULL);
    kv_json_array(&j, "members");
    while (kv_siblings_next(&s, &member)) kv_json_bytes(&j, NULL, member);
    kv_json_array_end(&j);
    respond_with_receipt(x, 200, &j, reply);
}

static bool asks_for_members(const struct http_exchange *x)
{
    const struct kv_keyspace *k = keyspace_of(x);
    return k->mode == KV_MODE_AP && k->conflict == KV_CONFLICT_SET &&
           http_equals_nocase(http_field(x, HTTP_FORMAT), "json");
}

void http_key_get(struct http_exchange *x)
{
    struct kv_slice key = http_field(x, HTTP_KEY);
    if (!key_is_given(x)) return;
    if (http_has(x, HTTP_FORMAT) && !http_list_has(kv_str("raw,json"), http_field(x, HTTP_FORMAT)))
        http_refuse(x, 400, KV_BAD_ARGUMENT, "format must be raw or json");
    else if (keeps_siblings(keyspace_of(x))) http_submit(x, KV_OP_KVSIBLINGS, &key, 1, got_siblings);
    else if (asks_for_members(x)) http_submit(x, KV_OP_KVSIBLINGS, &key, 1, got_members);
    else http_submit(x, KV_OP_KVGET, &key, 1, got);
}

/* ---- writes ---- */

static bool is_conditional(const struct http_exchange *x)
{
    return http_has(x, HTTP_IF_MATCH) || http_has(x, HTTP_IF_NONE_MATCH);
}

static void respond_written(struct http_exchange *x, const struct kv_reply *reply)
{
    struct kv_slice value = reply->value;
    struct resp_value v = {0};
    struct kv_buf json = {0};
    bool is_delete = x->route->run == http_key_delete;
    if (value.size > 0) (void)resp_next(&value, SIZE_MAX, &v);
    http_receipt_headers(x, reply);
    if (is_delete && v.type == RESP_INTEGER && v.number == 0) {
        refuse_missing(x);
        return;
    }
    struct kv_json j = kv_json_writer(&json);
    kv_json_object(&j, NULL);
    if (x->route->run == http_key_incr) kv_json_i64(&j, "value", v.number);
    if (!is_delete && reply->version.index != 0) {
        if (has_etag(x, reply)) kv_buf_printf(&x->headers, "ETag: %s\r\n", http_etag_of(reply->version).text);
        version_json(&j, reply->version);
    }
    respond_with_receipt(x, 200, &j, reply);
}

static bool is_oversized(const struct http_exchange *x)
{
    const struct kv_keyspace *k = keyspace_of(x);
    return http_field(x, HTTP_KEY).size > KV_USER_KEY_BYTES_MAX ||
           x->body.size > x->connection->gate->services->value_bytes_max ||
           (k != nullptr && k->value_bytes_max != 0 && x->body.size > k->value_bytes_max);
}

/* Redis has no error code for a key or a value that is too large. */
static void written(struct http_exchange *x, const struct kv_reply *reply)
{
    struct kv_reply own = *reply;
    if (own.err == KV_OK && own.value.size > 0 && own.value.data[0] == RESP_ERROR && is_oversized(x))
        own.err = KV_TOO_BIG;
    if (!http_failed(x, &own)) respond_written(x, reply);
}

/* The reply is [[the command's reply, its version]], or [0, its error] if it was rolled back. */
static void transacted(struct http_exchange *x, const struct kv_reply *reply)
{
    struct kv_reply own = *reply;
    struct resp_value v;
    if (reply->err == KV_CONDITION) {
        own.detail = kv_str(http_has(x, HTTP_IF_MATCH) ? "the key is missing or has another version than If-Match names"
                                                       : "the key exists");
    } else if ((reply->err == KV_OK || reply->err == KV_ROLLED_BACK) && reply->value.size > 0) {
        (void)resp_next(&own.value, SIZE_MAX, &v);
        (void)resp_next(&own.value, SIZE_MAX, &v);
        struct kv_slice rest = own.value;
        if (resp_next(&rest, SIZE_MAX, &v) == KV_OK) (void)kv_version_parse(http_bulk(rest), &own.version);
        if (v.type == RESP_ERROR) own.err = KV_OK; /* The command's own error decides the status. */
    }
    written(x, &own);
}

static void write_submit(struct http_exchange *x, enum kv_op op, const struct kv_slice *args, uint32_t arg_count)
{
    struct kv_txn_condition condition;
    struct kv_txn_body t = {.commands = &(struct kv_txn_command){op, args, arg_count},
                            .command_count = 1,
                            .conditions = &condition,
                            .condition_count = is_conditional(x),
                            .flags = KV_TXN_ROLLBACK | KV_TXN_VERSIONS};
    bool takes_context = keeps_siblings(keyspace_of(x)) && x->route->run != http_key_incr;
    if (!key_is_given(x)) return;
    if (http_has(x, HTTP_CONTEXT) && !takes_context)
        http_refuse(x, 400, KV_BAD_ARGUMENT, "Kv-Context is for PUT and DELETE in keyspaces that keep siblings");
    else if (!is_conditional(x) && !http_has(x, HTTP_IDEMPOTENCY_KEY)) http_submit(x, op, args, arg_count, written);
    else if (!is_conditional(x) || http_condition_of_write(x, &condition)) http_txn_submit(x, &t, transacted);
}

void http_key_put(struct http_exchange *x)
{
    uint64_t ttl_ms = 0;
    char digits[21];
    struct kv_slice args[4] = {http_field(x, HTTP_KEY), kv_buf_slice(&x->body)};
    if (!http_field_duration(x, HTTP_TTL, ttl_ms_max, &ttl_ms)) return;
    if (keeps_siblings(keyspace_of(x))) { /* without a context it adds a sibling */
        if (ttl_ms != 0 && peer_clock_is_awaited(x->connection->w)) {
            http_refuse(x, 503, KV_LOADING, "this node has not checked its clock yet");
            return;
        }
        uint64_t expire_ms = ttl_ms == 0 ? 0 : peer_clock_lifetime_start_ms(x->connection->w) + ttl_ms;
        args[2] = kv_slice(digits, kv_format_i64((int64_t)expire_ms, digits));
        args[3] = http_field(x, HTTP_CONTEXT);
        if (http_has(x, HTTP_CONTEXT)) write_submit(x, KV_OP_KVRESOLVE, args, 4);
        else write_submit(x, KV_OP_KVPUT, args, 3);
        return;
    }
    args[2] = kv_str("PX");
    args[3] = kv_slice(digits, kv_format_i64((int64_t)ttl_ms, digits));
    write_submit(x, KV_OP_SET, args, ttl_ms == 0 ? 2 : 4);
}

void http_key_delete(struct http_exchange *x)
{
    struct kv_slice args[2] = {http_field(x, HTTP_KEY), http_field(x, HTTP_CONTEXT)};
    if (keeps_siblings(keyspace_of(x)) && http_has(x, HTTP_CONTEXT)) write_submit(x, KV_OP_KVRETRACT, args, 2);
    else write_submit(x, KV_OP_DEL, args, 1);
}

void http_key_incr(struct http_exchange *x)
{
    struct kv_slice args[2] = {http_field(x, HTTP_KEY), http_field(x, HTTP_INCR)};
    int64_t delta;
    if (kv_parse_i64(args[1], &delta)) write_submit(x, KV_OP_INCRBY, args, 2);
    else http_refuse(x, 400, KV_BAD_ARGUMENT, "POST adds to a number and needs ?incr=INTEGER; PUT stores a value");
}
