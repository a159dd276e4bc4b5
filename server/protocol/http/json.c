#include <stdio.h>

#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/protocol/http/exchange.h"

/* Conversions between JSON, byte strings and RESP3 values. */
enum {
    DEPTH_MAX = 256, /* far more than any reply has; a script's has 64 levels */
    /* Ten for each command of the longest transaction. A parsed value takes about a hundred bytes, however short. */
    TOKENS_MAX = 1000000
};

enum kv_err http_json_get(const json_t *object, const char *name, struct kv_buf *out)
{
    char encoded_name[48];
    (void)snprintf(encoded_name, sizeof encoded_name, "%s_base64", name);
    const json_t *plain = json_object_get(object, name), *encoded = json_object_get(object, encoded_name);
    if (plain == NULL && encoded == NULL) return KV_NOT_FOUND;
    if (encoded == NULL) return http_json_to_bytes(plain, out) ? KV_OK : KV_MALFORMED;
    if (plain != NULL || !json_is_string(encoded)) return KV_MALFORMED;
    return kv_base64_decode(out, kv_slice(json_string_value(encoded), json_string_length(encoded))) ? KV_OK
                                                                                                    : KV_MALFORMED;
}

bool http_json_to_bytes(const json_t *value, struct kv_buf *out)
{
    const json_t *encoded = json_object_size(value) == 1 ? json_object_get(value, "base64") : NULL;
    if (json_is_string(encoded))
        return kv_base64_decode(out, kv_slice(json_string_value(encoded), json_string_length(encoded)));
    if (json_is_string(value)) kv_buf_append(out, json_string_value(value), json_string_length(value));
    else if (json_is_integer(value)) kv_buf_printf(out, "%lld", (long long)json_integer_value(value));
    else return false;
    return true;
}

static void scalar_write(struct kv_json *j, const struct resp_value *v)
{
    if (v->is_null) {
        kv_json_null(j, NULL);
    } else if (v->type == RESP_INTEGER) {
        kv_json_i64(j, NULL, v->number);
    } else if (v->type == RESP_BOOL) {
        kv_json_bool(j, NULL, v->number != 0);
    } else if (v->type == RESP_ERROR || v->type == RESP_BULK_ERROR) {
        kv_json_object(j, NULL);
        kv_json_text(j, "error", v->text);
        kv_json_object_end(j);
    } else {
        kv_json_bytes(j, NULL, v->text); /* doubles too: JSON has no infinity */
    }
}

/* Maps become flat arrays, as in RESP2, since their keys need not be text. */
static void value_write(struct kv_json *j, struct kv_slice *resp, int depth) // NOLINT(misc-no-recursion): DEPTH_MAX
{
    struct resp_value v = {0};
    bool is_whole = resp->size > 0 && resp_next(resp, SIZE_MAX, &v) == KV_OK;
    if (!KV_EXPECT(j->out, is_whole && depth < DEPTH_MAX)) return;
    if (v.is_null || (v.type != RESP_ARRAY && v.type != RESP_SET && v.type != RESP_MAP)) {
        scalar_write(j, &v);
        return;
    }
    struct kv_json list = kv_json_nested(j, NULL);
    kv_json_array(&list, NULL);
    for (int64_t left = v.type == RESP_MAP ? 2 * v.number : v.number; left > 0 && !j->out->has_bug; left--)
        value_write(&list, resp, depth + 1);
    kv_json_array_end(&list);
}

void http_json_resp(struct kv_json *j, struct kv_slice *resp)
{
    value_write(j, resp, 0);
}

struct kv_slice http_bulk(struct kv_slice resp)
{
    struct resp_value v;
    bool is_bulk = resp.size > 0 && resp_next(&resp, SIZE_MAX, &v) == KV_OK && v.type == RESP_BULK && !v.is_null;
    return is_bulk ? v.text : kv_str("");
}

/* An upper bound on the values in a JSON text. */
static size_t tokens_count(struct kv_slice text)
{
    size_t count = 1;
    bool in_string = false;
    for (size_t i = 0; i < text.size; i++) {
        uint8_t c = text.data[i];
        if (in_string && c == '\\') i++;
        else if (c == '"') in_string = !in_string;
        else if (!in_string) count += c == ',' || c == '[' || c == '{';
    }
    return count;
}

json_t *http_json_parse(struct http_exchange *x, struct kv_slice text)
{
    json_error_t error;
    if (tokens_count(text) > TOKENS_MAX) {
        http_refuse(x, 413, KV_TOO_BIG, "the JSON has more than %d values", TOKENS_MAX);
        return NULL;
    }
    const char *bytes = text.size == 0 ? "" : (const char *)text.data;
    json_t *json = json_loadb(bytes, text.size, JSON_REJECT_DUPLICATES | JSON_ALLOW_NUL, &error);
    if (json_is_object(json)) return json;
    if (json != NULL) http_refuse(x, 400, KV_MALFORMED, "expected a JSON object");
    else http_refuse(x, 400, KV_MALFORMED, "bad JSON at line %d, column %d: %s", error.line, error.column, error.text);
    json_decref(json);
    return NULL;
}

bool http_json_members(struct http_exchange *x, json_t *object, const char *names)
{
    for (void *at = json_object_iter(object); at != NULL; at = json_object_iter_next(object, at)) {
        const char *name = json_object_iter_key(at);
        bool is_lower = name[strspn(name, "abcdefghijklmnopqrstuvwxyz_46")] == '\0';
        if (!is_lower || !http_list_has(kv_str(names), kv_str(name)))
            return http_refuse(x, 400, KV_BAD_ARGUMENT, "unknown member '%.40s'; expected: %s", name, names);
    }
    return true;
}
