#include <strings.h>

#include "client/base/text.h"
#include "server/protocol/http/exchange.h"

/* The inputs of a request, by name and by type. */
static const struct {
    const char *parameter, *header;
} names[] = {
#define X(name, parameter, header) {parameter, header},
    HTTP_FIELDS(X)
#undef X
};

struct kv_slice http_field(const struct http_exchange *x, enum http_field f)
{
    if (x->fields[f].size == 0 || x->text.failed) return kv_str("");
    return kv_slice(x->text.data + x->fields[f].offset, x->fields[f].size);
}

static void field_mark(struct http_exchange *x, enum http_field f, size_t offset)
{
    x->fields[f].offset = (uint32_t)offset;
    x->fields[f].size = (uint32_t)(x->text.size - offset);
    x->present |= 1ull << f;
}

void http_field_set(struct http_exchange *x, enum http_field f, struct kv_slice value)
{
    size_t offset = x->text.size;
    kv_buf_append_slice(&x->text, value);
    field_mark(x, f, offset);
}

bool http_header_add(struct http_exchange *x, enum http_field f, struct kv_slice value)
{
    static const uint64_t lists =
        HTTP_BIT(IF_MATCH) | HTTP_BIT(IF_NONE_MATCH) | HTTP_BIT(EXPECT) | HTTP_BIT(ENCODING) | HTTP_BIT(UPGRADE);
    size_t offset = x->fields[f].offset, size = x->fields[f].size;
    if (!http_has(x, f)) {
        http_field_set(x, f, value);
        return true;
    }
    if ((lists >> f & 1) == 0) return false;
    /* RFC 9110, 5.3: the lines are joined by commas. The fields behind this one move up. */
    size_t end = offset + size, behind = x->text.size - end, added = 1 + value.size;
    if (kv_buf_reserve(&x->text, added) == NULL) return true; /* text.failed is reported later */
    kv_buf_commit(&x->text, added);
    memmove(x->text.data + end + added, x->text.data + end, behind);
    x->text.data[end] = ',';
    if (value.size > 0) memcpy(x->text.data + end + 1, value.data, value.size);
    for (unsigned other = 0; other < HTTP_FIELD_COUNT; other++)
        if (other != f && x->fields[other].offset >= end) x->fields[other].offset += (uint32_t)added;
    x->fields[f].size += (uint32_t)added;
    return true;
}

bool http_field_decode(struct http_exchange *x, enum http_field f, struct kv_slice encoded, bool plus_is_space)
{
    size_t offset = x->text.size;
    for (size_t i = 0; i < encoded.size; i++) {
        uint8_t byte = encoded.data[i];
        if (byte == '+' && plus_is_space) {
            byte = ' ';
        } else if (byte == '%') {
            if (encoded.size - i < 3 || !kv_hex_decode(kv_slice(encoded.data + i + 1, 2), &byte, 1))
                return http_refuse(x, 400, KV_MALFORMED, "bad percent-encoding in the URL; write %% as %%25");
            i += 2;
        }
        kv_buf_append_u8(&x->text, byte);
    }
    field_mark(x, f, offset);
    return true;
}

bool http_equals_nocase(struct kv_slice a, const char *b)
{
    return a.size == strlen(b) && (a.size == 0 || strncasecmp((const char *)a.data, b, a.size) == 0);
}

struct kv_slice http_split(struct kv_slice *rest, char separator)
{
    struct kv_slice all = *rest;
    const uint8_t *at = all.size == 0 ? NULL : memchr(all.data, separator, all.size);
    if (at == NULL) {
        *rest = kv_str("");
        return all;
    }
    size_t size = (size_t)(at - all.data);
    *rest = kv_slice(at + 1, all.size - size - 1);
    return kv_slice(all.data, size);
}

struct kv_slice http_trim(struct kv_slice s)
{
    while (s.size > 0 && (s.data[0] == ' ' || s.data[0] == '\t')) s = kv_slice(s.data + 1, s.size - 1);
    while (s.size > 0 && (s.data[s.size - 1] == ' ' || s.data[s.size - 1] == '\t')) s.size--;
    return s;
}

bool http_list_next(struct kv_slice *list, struct kv_slice *item)
{
    while (list->size > 0) {
        size_t size = 0;
        for (bool is_quoted = false; size < list->size && (is_quoted || list->data[size] != ','); size++)
            if (list->data[size] == '"') is_quoted = !is_quoted;
        *item = http_trim(kv_slice(list->data, size));
        *list = size < list->size ? kv_slice(list->data + size + 1, list->size - size - 1) : kv_str("");
        if (item->size > 0) return true;
    }
    return false;
}

bool http_list_has(struct kv_slice list, struct kv_slice item)
{
    for (struct kv_slice s; http_list_next(&list, &s);)
        if (s.size == item.size && strncasecmp((const char *)s.data, (const char *)item.data, s.size) == 0) return true;
    return false;
}

enum http_field http_field_of_header(struct kv_slice name)
{
    enum http_field f = HTTP_IF_MATCH;
    while (f < HTTP_FIELD_COUNT && (names[f].header == NULL || !http_equals_nocase(name, names[f].header))) f++;
    return f;
}

enum http_field http_field_of_parameter(struct kv_slice name)
{
    enum http_field f = HTTP_KEYSPACE;
    while (f < HTTP_FIELD_COUNT && (names[f].parameter == NULL || !kv_slice_eq(name, kv_str(names[f].parameter)))) f++;
    return f;
}

bool http_parameter_accept(struct http_exchange *x, struct kv_slice name, enum http_field *out)
{
    uint64_t accepted = x->route->parameters;
    *out = http_field_of_parameter(name);
    if (*out < HTTP_FIELD_COUNT && (accepted >> *out & 1) != 0)
        return !http_has(x, *out) || http_refuse(x, 400, KV_BAD_ARGUMENT, "%s is given twice", names[*out].parameter);
    struct kv_buf list = {0};
    for (unsigned f = 0; f < HTTP_FIELD_COUNT; f++)
        if ((accepted >> f & 1) != 0) kv_buf_printf(&list, "%s%s", list.size > 0 ? ", " : "", names[f].parameter);
    struct kv_slice known = list.size > 0 ? kv_buf_slice(&list) : kv_str("none");
    http_refuse(x, 400, KV_BAD_ARGUMENT, "unknown parameter '%.*s'; this request takes: %.*s",
                (int)(name.size < 40 ? name.size : 40), (const char *)name.data, (int)known.size,
                (const char *)known.data);
    kv_buf_free(&list);
    return false;
}

bool http_field_number(struct http_exchange *x, enum http_field f, uint64_t max, uint64_t *out)
{
    if (!http_has(x, f) || (kv_parse_u64(http_field(x, f), out) && *out >= 1 && *out <= max)) return true;
    return http_refuse(x, 400, KV_BAD_ARGUMENT, "%s must be a number from 1 to %llu",
                       names[f].parameter != NULL ? names[f].parameter : "the id", (unsigned long long)max);
}

bool http_field_duration(struct http_exchange *x, enum http_field f, uint64_t max_ms, uint64_t *out_ms)
{
    struct kv_slice s = http_field(x, f);
    char text[32] = "";
    uint64_t number = 0, ms = 0;
    if (!http_has(x, f)) return true;
    if (s.size < sizeof text && memchr(s.data, '\0', s.size) == NULL) memcpy(text, s.data, s.size);
    if (kv_parse_u64(s, &number)) ms = number <= max_ms / 1000 ? number * 1000 : 0;
    else if (kv_parse_duration(text, &number)) ms = number / 1000000;
    *out_ms = ms;
    return (ms >= 1 && ms <= max_ms) ||
           http_refuse(x, 400, KV_BAD_ARGUMENT,
                       "%s must be seconds, or a duration such as 500ms or 2h, from 1ms to %llus", names[f].parameter,
                       (unsigned long long)(max_ms / 1000));
}

static bool quorum_parse(struct http_exchange *x, enum http_field f, uint8_t *out)
{
    return !http_has(x, f) || kv_quorum_parse(http_field(x, f), out) ||
           http_refuse(x, 400, KV_BAD_ARGUMENT, "%s must be a number of nodes, one, quorum or all", names[f].parameter);
}

bool http_options_parse(struct http_exchange *x)
{
    struct kv_request *o = &x->options;
    uint64_t timeout_ms = 0;
    if (http_has(x, HTTP_LEVEL) && !kv_level_parse(http_field(x, HTTP_LEVEL), &o->level, &o->bounded_ms))
        return http_refuse(x, 400, KV_BAD_ARGUMENT, "level must be linearizable, lease, bounded:MS or any");
    if (!quorum_parse(x, HTTP_R, &o->read_quorum) || !quorum_parse(x, HTTP_W, &o->write_quorum) ||
        !http_field_duration(x, HTTP_TIMEOUT, 60000, &timeout_ms))
        return false;
    o->deadline_ms = (uint32_t)timeout_ms;
    return true;
}
