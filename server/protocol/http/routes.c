#include "server/cluster/keyspaces.h"
#include "server/cluster/nodes.h"
#include "server/commands/catalog/restore_record.h"
#include "server/protocol/http/exchange.h"
#include "server/request/catalog_check.h"

/* The URLs of the API. openapi.json describes the same ones. */

#define READ  (HTTP_BIT(LEVEL) | HTTP_BIT(R) | HTTP_BIT(TIMEOUT))
#define WRITE (HTTP_BIT(W) | HTTP_BIT(R) | HTTP_BIT(TIMEOUT))
#define SCAN  (HTTP_BIT(PREFIX) | HTTP_BIT(FROM) | HTTP_BIT(TO) | HTTP_BIT(LIMIT) | HTTP_BIT(VALUES) | HTTP_BIT(CURSOR))
#define KEY   HTTP_BIT(KEY) /* for the keys that clients drop from a path: "", "." and ".." */

#define TAGGED .conditions = HTTP_CONDITIONS_KEY

static void preflight(struct http_exchange *x)
{
    kv_buf_append_text(&x->headers, "Access-Control-Allow-Methods: GET, PUT, POST, DELETE\r\n"
                                    "Access-Control-Allow-Headers: Authorization, Content-Type, If-Match, "
                                    "If-None-Match, Idempotency-Key, Kv-Context, Last-Event-ID\r\n"
                                    "Access-Control-Max-Age: 600\r\n");
    http_respond(x, 204, NULL, kv_str(""));
}

static const struct http_route preflight_route = {"OPTIONS", "", preflight, .is_public = true};
static const struct http_route routes[] = {
    {"GET", "/v1/kv/@/#", http_key_get, KEY | READ | HTTP_BIT(FORMAT), .op = "get", TAGGED},
    {"PUT", "/v1/kv/@/#", http_key_put, KEY | WRITE | HTTP_BIT(TTL), HTTP_BODY_VALUE, .op = "put", TAGGED},
    {"DELETE", "/v1/kv/@/#", http_key_delete, KEY | WRITE, .op = "delete", TAGGED},
    {"POST", "/v1/kv/@/#", http_key_incr, KEY | WRITE | HTTP_BIT(INCR), .op = "incr", TAGGED},
    {"GET", "/v1/kv/@", http_scan, SCAN | READ, .op = "scan"},
    {"POST", "/v1/txn", http_txn, HTTP_BIT(KEYSPACE) | HTTP_BIT(TIMEOUT), HTTP_BODY_JSON, .op = "txn"},
    {"GET", "/v1/watch/@", http_watch, HTTP_BIT(PREFIX) | HTTP_BIT(CURSOR), .op = "watch"},
    {"", "", http_unwatch, .op = "unwatch"},
    {"GET", "/v1/ws", .run = websocket_open},
    {"GET", "/v1/status", http_status, .parameters = HTTP_BIT(NODE)},
    {"GET", "/v1/doctor", http_doctor, .parameters = HTTP_BIT(NODE)},
    {"GET", "/v1/may-stop", http_may_stop, .parameters = HTTP_BIT(NODE)},
    {"GET", "/v1/history", http_history, .parameters = HTTP_BIT(NODE)},
    {"GET", "/v1/hot", http_hot, .parameters = HTTP_BIT(NODE) | HTTP_BIT(LIMIT)},
    {"GET", "/v1/cluster", .run = http_cluster},
    {"GET", "/v1/jobs", .run = http_jobs},
    {"GET", "/v1/jobs/*", .run = http_jobs},
    {"PUT", "/v1/keyspaces/*", http_keyspace_create, .body = HTTP_BODY_JSON, .conditions = HTTP_CONDITIONS_ABSENT},
    {"GET", "/v1/faults", .run = http_faults},
    {"DELETE", "/v1/faults", .run = http_faults},
    {"PUT", "/v1/faults/partition", http_fault_partition, HTTP_BIT(TTL), .body = HTTP_BODY_JSON},
    {"GET", "/v1/openapi.json", .run = http_asset},
    {"GET", "/metrics", .run = http_metrics},
    {"GET", "/livez", http_livez, .is_public = true},
    {"GET", "/readyz", http_readyz, HTTP_BIT(EXCLUDE), .is_public = true},
    {"GET", "/", .run = http_asset},
    {"GET", "/dashboard/*", .run = http_asset},
};
enum { ROUTES = sizeof routes / sizeof routes[0] };

/* The parts of a path that stand for a pattern's placeholders, still percent-encoded. */
struct captures {
    struct kv_slice keyspace, key, name;
};

static bool path_matches(const char *pattern, struct kv_slice path, struct captures *out)
{
    size_t at = 0;
    *out = (struct captures){0};
    for (; *pattern != '\0'; pattern++) {
        struct kv_slice rest = kv_slice(path.data + at, path.size - at);
        if (*pattern == '#') {
            out->key = rest;
            at = path.size;
        } else if (*pattern == '@' || *pattern == '*') {
            struct kv_slice segment = http_split(&rest, '/');
            if (segment.size == 0) return false;
            *(*pattern == '@' ? &out->keyspace : &out->name) = segment;
            at += segment.size;
        } else if (at == path.size || path.data[at++] != (uint8_t)*pattern) {
            return false;
        }
    }
    return at == path.size;
}

static bool query_parse(struct http_exchange *x, struct kv_slice query)
{
    while (query.size > 0) {
        struct kv_slice value = http_split(&query, '&');
        if (value.size == 0) continue;
        struct kv_slice name = http_split(&value, '=');
        enum http_field f;
        if (!http_parameter_accept(x, name, &f) || !http_field_decode(x, f, value, true)) return false;
    }
    return true;
}

static bool refuse_path(struct http_exchange *x, const char *method, struct kv_slice path)
{
    struct captures captures;
    uint32_t allowed = 0;
    for (size_t i = 0; i < ROUTES; i++)
        if (path.size > 0 && path_matches(routes[i].path, path, &captures))
            kv_buf_printf(&x->headers, "%s%s", allowed++ == 0 ? "Allow: " : ", ", routes[i].method);
    if (allowed == 0) return http_refuse(x, 404, KV_NOT_FOUND, "no such URL; /v1/openapi.json lists them");
    kv_buf_append_text(&x->headers, "\r\n");
    return http_refuse(x, 405, KV_BAD_ARGUMENT, "%s is not allowed on this URL; see the Allow header", method);
}

bool http_route_find(struct http_exchange *x, const char *method, struct kv_slice path, struct kv_slice query)
{
    struct captures captures = {0};
    /* HAProxy probes with OPTIONS by default. A browser's preflight has an Origin. */
    bool is_probe = kv_slice_eq(path, kv_str("/readyz")) || kv_slice_eq(path, kv_str("/livez"));
    if (strcmp(method, "OPTIONS") == 0 && is_probe && !http_has(x, HTTP_ORIGIN)) method = "GET";
    if (strcmp(method, "OPTIONS") == 0) {
        x->route = &preflight_route;
        return true;
    }
    for (size_t i = 0; i < ROUTES && x->route == NULL; i++)
        if (strcmp(routes[i].method, method) == 0 && path_matches(routes[i].path, path, &captures))
            x->route = &routes[i];
    if (x->route == NULL) return refuse_path(x, method, path);
    return (captures.keyspace.size == 0 || http_field_decode(x, HTTP_KEYSPACE, captures.keyspace, false)) &&
           (captures.key.size == 0 || http_field_decode(x, HTTP_KEY, captures.key, false)) &&
           (captures.name.size == 0 || http_field_decode(x, HTTP_NAME, captures.name, false)) && query_parse(x, query);
}

const struct http_route *http_route_of_op(struct kv_slice op)
{
    for (size_t i = 0; i < ROUTES; i++)
        if (routes[i].op != NULL && kv_slice_eq(op, kv_str(routes[i].op))) return &routes[i];
    return NULL;
}

static void run_in_keyspace(struct http_exchange *x)
{
    struct worker *w = x->connection->w;
    struct kv_slice name = http_has(x, HTTP_KEYSPACE) ? http_field(x, HTTP_KEYSPACE) : kv_str("default");
    const struct kv_keyspace *k = hidden_name_restore(name) == 0 ? keyspaces_named(w, name) : nullptr;
    if (k != NULL) {
        x->options.keyspace = k->id;
        x->is_in_keyspace = true;
        x->route->run(x);
        return;
    }
    uint64_t now_ns = env_now_ns(w->env), timeout_ns = KV_MS(x->options.deadline_ms);
    if (x->lacks_keyspace_ns == 0) x->lacks_keyspace_ns = now_ns;
    enum catalog_verdict verdict = kv_name_is_valid(name) ? catalog_check(w, x->lacks_keyspace_ns) : CATALOG_CURRENT;
    if (verdict == CATALOG_PENDING && timeout_ns != 0 && now_ns - x->lacks_keyspace_ns >= timeout_ns)
        verdict = CATALOG_IN_DOUBT;
    switch (verdict) {
    case CATALOG_PENDING: http_exchange_after(x, KV_MS(CATALOG_POLL_MS), run_in_keyspace); break;
    case CATALOG_IN_DOUBT:
        http_refuse(x, 503, KV_LOADING, "%s",
                    keyspaces_are_known(w) ? CATALOG_DOUBT : "this node has not heard from its cluster yet");
        break;
    case CATALOG_CURRENT:
        http_refuse(x, 404, KV_NO_KEYSPACE, "no keyspace '%.*s'; /v1/cluster lists them",
                    (int)(name.size < KV_NAME_BYTES_MAX ? name.size : KV_NAME_BYTES_MAX), (const char *)name.data);
        break;
    }
}

/* A transaction names its keyspace in the body or in the query. */
static bool body_parse(struct http_exchange *x)
{
    if (x->json == NULL) {
        json_t *json = http_json_parse(x, kv_buf_slice(&x->body));
        if (json == NULL) return false;
        x->json = json;
        kv_buf_free(&x->body);
    }
    const json_t *keyspace = json_object_get(x->json, "keyspace");
    if (keyspace == NULL) return true;
    if (!json_is_string(keyspace) || http_has(x, HTTP_KEYSPACE))
        return http_refuse(x, 400, KV_BAD_ARGUMENT, "keyspace must be a name, and given once");
    http_field_set(x, HTTP_KEYSPACE, kv_slice(json_string_value(keyspace), json_string_length(keyspace)));
    return true;
}

void http_route_run(struct http_exchange *x)
{
    bool is_data = x->route->op != NULL;
    if (x->text.failed || x->body.failed) {
        http_refuse(x, 503, KV_NO_MEMORY, "out of memory");
    } else if (is_data && !nodes_takes_clients(x->connection->w)) {
        http_refuse(x, 503, KV_WRONG_SHARD, "node %u does not have the role gateway; use another node",
                    x->connection->w->node_id);
    } else if (http_options_parse(x) && http_conditions_admit(x) &&
               (x->route->body != HTTP_BODY_JSON || body_parse(x))) {
        if (is_data) run_in_keyspace(x);
        else x->route->run(x);
    }
}
