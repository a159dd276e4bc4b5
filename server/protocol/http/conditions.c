#include <inttypes.h>
#include <stdio.h>

#include "client/kv_client.h"
#include "client/wire/txn.h"
#include "server/protocol/http/exchange.h"

/* Preconditions (RFC 9110, 13). Only keys have entity tags, and nothing has a modification date. A request that changes
 * state is refused if its route cannot evaluate a precondition: its sender relies on it. */

struct http_etag http_etag_of(struct kv_version v)
{
    struct http_etag e;
    (void)snprintf(e.text, sizeof e.text, "\"%u:%" PRIu64 "\"", v.epoch, v.index);
    return e;
}

static bool is_any(const struct http_exchange *x, enum http_field f)
{
    return kv_slice_eq(http_field(x, f), kv_str("*"));
}

bool http_conditions_admit(struct http_exchange *x)
{
    const struct http_route *r = x->route;
    bool has_match = http_has(x, HTTP_IF_MATCH);
    const char *hint = r->run == http_txn ? "; put conditions on keys into \"if\"" : "";
    if (http_route_is_safe(r)) return true;
    if (has_match && r->conditions != HTTP_CONDITIONS_KEY)
        return http_refuse(x, 412, KV_CONDITION, "If-Match cannot hold, because only keys have an ETag%s", hint);
    if (http_has(x, HTTP_IF_UNMODIFIED) && !has_match) /* If-Match replaces it, 13.1.4 */
        return http_refuse(x, 400, KV_BAD_ARGUMENT, "If-Unmodified-Since is not supported: no dates are kept");
    if (!http_has(x, HTTP_IF_NONE_MATCH)) return true;
    if (r->conditions == HTTP_CONDITIONS_NONE)
        return http_refuse(x, 400, KV_BAD_ARGUMENT, "this request does not take If-None-Match%s", hint);
    return (is_any(x, HTTP_IF_NONE_MATCH) && !has_match) ||
           http_refuse(x, 400, KV_BAD_ARGUMENT, "a write takes If-None-Match only as *, and without If-Match");
}

/* A version without quotes, as JSON shows it, stands for its tag. */
static bool tag_equals(struct kv_slice given, struct kv_slice etag)
{
    return etag.size >= 2 && (kv_slice_eq(given, etag) || kv_slice_eq(given, kv_slice(etag.data + 1, etag.size - 2)));
}

/* If-None-Match compares weakly, and If-Match strongly (8.8.3.2). */
static bool field_matches(const struct http_exchange *x, enum http_field f, struct kv_slice etag)
{
    struct kv_slice list = http_field(x, f), tag;
    while (http_list_next(&list, &tag)) {
        if (f == HTTP_IF_NONE_MATCH && tag.size > 2 && memcmp(tag.data, "W/", 2) == 0)
            tag = kv_slice(tag.data + 2, tag.size - 2);
        if (tag_equals(tag, etag)) return true;
    }
    return is_any(x, f);
}

bool http_conditions_hold(struct http_exchange *x, const char *etag)
{
    if (http_has(x, HTTP_IF_MATCH) && !field_matches(x, HTTP_IF_MATCH, kv_str(etag)))
        return http_refuse(x, 412, KV_CONDITION, "%s",
                           etag[0] == '\0' ? "If-Match cannot hold, because this has no ETag"
                                           : "the key has another version than If-Match names");
    if (!field_matches(x, HTTP_IF_NONE_MATCH, kv_str(etag))) return true;
    http_respond(x, 304, NULL, kv_str("{}"));
    return false;
}

bool http_condition_of_write(struct http_exchange *x, struct kv_txn_condition *out)
{
    struct kv_slice list = http_field(x, HTTP_IF_MATCH), tag = kv_str(""), more;
    *out = (struct kv_txn_condition){.test = KV_TXN_VERSION, .key = http_field(x, HTTP_KEY)};
    if (http_has(x, HTTP_IF_NONE_MATCH)) return true; /* version 0:0 */
    if (is_any(x, HTTP_IF_MATCH)) {
        out->test = KV_TXN_EXISTS;
        return true;
    }
    if (http_list_next(&list, &tag) && http_list_next(&list, &more))
        return http_refuse(x, 400, KV_BAD_ARGUMENT, "a write takes one ETag in If-Match");
    bool is_quoted = tag.size >= 2 && tag.data[0] == '"';
    if (kv_version_parse(is_quoted ? kv_slice(tag.data + 1, tag.size - 2) : tag, &out->version)) {
        struct http_etag etag = http_etag_of(out->version);
        if (!is_quoted || (out->version.index != 0 && kv_slice_eq(tag, kv_str(etag.text)))) return true;
    }
    return http_refuse(x, 412, KV_CONDITION, "If-Match is not an ETag of this store, such as \"1:42\"");
}
