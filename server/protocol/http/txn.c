#include "client/wire/txn.h"

#include "client/base/hash.h"
#include "client/kv_client.h"
#include "client/wire/resp.h"
#include "server/cluster/keyspaces.h"
#include "server/protocol/http/exchange.h"

/* POST /v1/txn, and the Idempotency-Key header (after the IETF draft of that name: 400 for a bad key, 409 while the
 * first request is open, 422 for another request under the same key). */

/* False: refused. The store runs a key once in any case; this only spares a duplicate the wait. */
static bool idempotency_key_hold(struct http_exchange *x, struct kv_slice *out)
{
    struct kv_map *open = &x->connection->server->idempotency_keys;
    struct kv_slice key = http_field(x, HTTP_IDEMPOTENCY_KEY);
    if (key.size >= 2 && key.data[0] == '"' && key.data[key.size - 1] == '"')
        key = kv_slice(key.data + 1, key.size - 2);
    if (key.size == 0 || key.size > KV_TXN_IDEMPOTENCY_KEY_BYTES_MAX)
        return http_refuse(x, 400, KV_BAD_ARGUMENT, "Idempotency-Key must have 1 to %d bytes",
                           KV_TXN_IDEMPOTENCY_KEY_BYTES_MAX);
    uint64_t hash = kv_hash64(key, kv_hash64(kv_str(x->connection->gate->caller.name), x->options.keyspace)) | 1;
    if (kv_map_get(open, hash) != NULL)
        return http_refuse(x, 409, KV_CONFLICT, "a request with this Idempotency-Key is still running; retry");
    if (kv_map_put(open, hash, x)) x->idempotency_hash = hash;
    *out = key;
    return true;
}

void http_txn_submit(struct http_exchange *x, struct kv_txn_body *t, http_reply_handler *on_reply)
{
    struct kv_buf encoded = {0};
    if (keyspaces_find(x->connection->w, x->options.keyspace)->mode == KV_MODE_AP) {
        http_refuse(x, 400, KV_BAD_ARGUMENT, "transactions, preconditions and idempotency keys need a CP keyspace");
        return;
    }
    if (http_has(x, HTTP_IDEMPOTENCY_KEY) && !idempotency_key_hold(x, &t->idempotency_key)) return;
    kv_txn_encode(t, &encoded);
    struct kv_slice args[2] = {kv_txn_first_key(t), kv_buf_slice(&encoded)};
    if (encoded.failed) http_refuse(x, 503, KV_NO_MEMORY, "out of memory");
    else http_submit(x, KV_OP_TXN, args, 2, on_reply);
    kv_buf_free(&encoded);
}

/* ---- the request ---- */

struct builder {
    struct http_exchange *x;
    struct kv_arena arena;
    struct kv_buf scratch;
};

static void *builder_alloc(struct builder *b, size_t count, size_t size)
{
    void *memory = kv_arena_alloc(&b->arena, count * size + 1);
    if (memory == NULL) http_refuse(b->x, 503, KV_NO_MEMORY, "out of memory");
    return memory;
}

/* Moves the scratch buffer's bytes into the arena. False: refused. */
static bool builder_keep(struct builder *b, struct kv_slice *out)
{
    *out = b->scratch.size == 0 ? kv_str("") : kv_arena_copy(&b->arena, kv_buf_slice(&b->scratch));
    bool is_kept = out->data != NULL && !b->scratch.failed;
    kv_buf_clear(&b->scratch);
    return is_kept || http_refuse(b->x, 503, KV_NO_MEMORY, "out of memory");
}

static bool test_parse(struct builder *b, const json_t *json, struct kv_txn_condition *c)
{
    const json_t *version = json_object_get(json, "version"), *exists = json_object_get(json, "exists");
    const json_t *least = json_object_get(json, "at_least"), *most = json_object_get(json, "at_most");
    if (json_is_string(version)) return kv_version_parse(kv_str(json_string_value(version)), &c->version);
    if (json_is_boolean(exists)) {
        c->test = json_is_true(exists) ? KV_TXN_EXISTS : KV_TXN_VERSION;
    } else if (json_is_integer(least) || json_is_integer(most)) {
        c->test = least != NULL ? KV_TXN_AT_LEAST : KV_TXN_AT_MOST;
        c->number = json_integer_value(least != NULL ? least : most);
    } else {
        c->test = KV_TXN_EQUALS;
        return http_json_get(json, "equals", &b->scratch) == KV_OK;
    }
    return true;
}

static bool condition_parse(struct builder *b, const json_t *json, size_t index, struct kv_txn_condition *c)
{
    *c = (struct kv_txn_condition){.test = KV_TXN_VERSION};
    if (json_object_size(json) == 2 && http_json_get(json, "key", &b->scratch) == KV_OK) {
        if (!builder_keep(b, &c->key)) return false;
        if (test_parse(b, json, c)) return builder_keep(b, &c->value);
    }
    return http_refuse(b->x, 400, KV_BAD_ARGUMENT,
                       "if[%zu] must have a key and one of: version (\"1:42\"), exists (a boolean), equals (a string), "
                       "at_least, at_most (integers)",
                       index);
}

static bool command_parse(struct builder *b, const json_t *json, size_t index, struct kv_txn_command *c)
{
    const char *name = json_string_value(json_array_get(json, 0));
    if (name == NULL)
        return http_refuse(b->x, 400, KV_BAD_ARGUMENT, "commands[%zu] must be an array such as [\"SET\", \"k\", \"v\"]",
                           index);
    *c = (struct kv_txn_command){.op = kv_op_find(kv_str(name)), .arg_count = (uint32_t)json_array_size(json) - 1};
    if (!kv_op_is_redis(c->op))
        return http_refuse(b->x, 400, KV_BAD_ARGUMENT, "commands[%zu]: '%.40s' is not a data command", index, name);
    struct kv_slice *args = builder_alloc(b, c->arg_count, sizeof *args);
    if (args == NULL) return false;
    c->args = args;
    for (uint32_t i = 0; i < c->arg_count; i++) {
        if (!http_json_to_bytes(json_array_get(json, i + 1), &b->scratch))
            return http_refuse(b->x, 400, KV_BAD_ARGUMENT,
                               "commands[%zu][%u] must be a string, an integer or {\"base64\": TEXT}", index, i + 1);
        if (!builder_keep(b, &args[i])) return false;
    }
    return true;
}

static bool txn_parse(struct builder *b, struct kv_txn_body *t)
{
    const json_t *tests = json_object_get(b->x->json, "if"), *steps = json_object_get(b->x->json, "commands");
    if (!http_json_members(b->x, b->x->json, "keyspace, if, commands")) return false;
    if ((tests != NULL && !json_is_array(tests)) || json_array_size(steps) == 0)
        return http_refuse(b->x, 400, KV_BAD_ARGUMENT,
                           "commands must be an array of at least one; if must be an array");
    struct kv_txn_condition *conditions = builder_alloc(b, json_array_size(tests), sizeof *conditions);
    if (conditions == NULL) return false;
    struct kv_txn_command *commands = builder_alloc(b, json_array_size(steps), sizeof *commands);
    if (commands == NULL) return false;
    *t = (struct kv_txn_body){.conditions = conditions,
                              .commands = commands,
                              .condition_count = (uint32_t)json_array_size(tests),
                              .command_count = (uint32_t)json_array_size(steps),
                              .flags = KV_TXN_ROLLBACK | KV_TXN_VERSIONS | KV_TXN_RECEIPT};
    for (size_t i = 0; i < t->condition_count; i++)
        if (!condition_parse(b, json_array_get(tests, i), i, &conditions[i])) return false;
    for (size_t i = 0; i < t->command_count; i++)
        if (!command_parse(b, json_array_get(steps, i), i, &commands[i])) return false;
    return true;
}

/* ---- the response ---- */

static void respond_aborted(struct http_exchange *x, const struct kv_reply *reply)
{
    struct kv_reply error = {.err = reply->err};
    struct kv_slice value = reply->value;
    struct resp_value index = {0}, text = {0};
    struct kv_buf json = {0};
    bool is_condition = reply->err == KV_CONDITION;
    if (!is_condition) (void)resp_next(&value, SIZE_MAX, &index); /* the array's header */
    (void)resp_next(&value, SIZE_MAX, &index);
    if (!is_condition && resp_next(&value, SIZE_MAX, &text) == KV_OK && text.type == RESP_ERROR)
        error.detail = text.text;
    struct kv_json j = kv_json_writer(&json);
    kv_json_object(&j, NULL);
    http_error_open(&j, &error);
    kv_json_i64(&j, is_condition ? "condition" : "command", index.number);
    kv_json_object_end(&j);
    kv_json_object_end(&j);
    http_respond_json(x, is_condition ? 412 : 409, &json);
}

/* `value` is an array of pairs: a command's reply and its version. */
static void results_json(struct kv_json *j, struct kv_slice value)
{
    struct resp_value list = {0}, pair;
    struct kv_buf text = {0};
    struct kv_json versions = kv_json_writer(&text);
    (void)resp_next(&value, SIZE_MAX, &list);
    kv_json_array(j, "results");
    kv_json_array(&versions, NULL);
    for (int64_t i = 0; i < list.number && !j->out->failed && !text.failed; i++) {
        bool has_pair = value.size > 0 && resp_next(&value, SIZE_MAX, &pair) == KV_OK && pair.number == 2;
        if (!KV_EXPECT(j->out, has_pair)) break;
        http_json_resp(j, &value);
        if (!j->out->failed) http_json_resp(&versions, &value);
    }
    kv_json_array_end(&versions);
    kv_json_array_end(j);
    j->out->failed |= text.failed;
    j->out->has_bug |= text.has_bug;
    kv_json_raw(j, "versions", kv_buf_slice(&text));
    kv_buf_free(&text);
}

static void committed(struct http_exchange *x, const struct kv_reply *reply)
{
    struct kv_buf json = {0};
    if ((reply->err == KV_CONDITION || reply->err == KV_ROLLED_BACK) && reply->value.size > 0) {
        respond_aborted(x, reply);
        return;
    }
    if (http_failed(x, reply)) return;
    struct kv_json j = kv_json_writer(&json);
    kv_json_object(&j, NULL);
    if (reply->value.size == 0) { /* a repeat, and the first reply was too long to be kept */
        kv_json_null(&j, "results");
        kv_json_null(&j, "versions");
    } else {
        results_json(&j, reply->value);
        if (reply->detail.size > 0 && reply->detail.data[0] == '{') kv_json_raw(&j, "receipt", reply->detail);
        http_receipt_headers(x, reply);
    }
    kv_json_object_end(&j);
    http_respond_json(x, 200, &json);
}

void http_txn(struct http_exchange *x)
{
    struct builder b = {.x = x};
    struct kv_txn_body t;
    if (txn_parse(&b, &t)) {
        json_decref(x->json);
        x->json = NULL;
        http_txn_submit(x, &t, committed);
    }
    kv_arena_free(&b.arena);
    kv_buf_free(&b.scratch);
}
