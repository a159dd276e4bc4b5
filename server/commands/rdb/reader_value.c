/* The encodings of every value but a stream and a hash with a template. */
#include <math.h>
#include <stdlib.h>

#include "server/commands/rdb/input.h"

enum layout {
    LAYOUT_UNKNOWN,
    LAYOUT_STRING,
    LAYOUT_PLAIN,  /* a count, then the elements */
    LAYOUT_PACKED, /* one container */
    LAYOUT_NODES,  /* a count, then containers */
    LAYOUT_STREAM,
    LAYOUT_MODULE,
    LAYOUT_ARRAY,
    LAYOUT_TEMPLATE,
    LAYOUT_OTHER
};

static const struct encoding {
    enum layout layout;
    enum rdb_type type;
    enum packed_kind container;
} encodings[CODE_VALUE_MAX + 1] = {
    [CODE_STRING] = {LAYOUT_STRING, RDB_STRING, 0},
    [CODE_LIST] = {LAYOUT_PLAIN, RDB_LIST, 0},
    [CODE_LIST_ZIPLIST] = {LAYOUT_PACKED, RDB_LIST, PACKED_ZIPLIST},
    [CODE_LIST_ZIPLISTS] = {LAYOUT_NODES, RDB_LIST, PACKED_ZIPLIST},
    [CODE_LIST_LISTPACKS] = {LAYOUT_NODES, RDB_LIST, PACKED_LISTPACK},
    [CODE_SET] = {LAYOUT_PLAIN, RDB_SET, 0},
    [CODE_SET_INTSET] = {LAYOUT_PACKED, RDB_SET, PACKED_INTSET},
    [CODE_SET_LISTPACK] = {LAYOUT_PACKED, RDB_SET, PACKED_LISTPACK},
    [CODE_ZSET_TEXT] = {LAYOUT_PLAIN, RDB_ZSET, 0},
    [CODE_ZSET] = {LAYOUT_PLAIN, RDB_ZSET, 0},
    [CODE_ZSET_ZIPLIST] = {LAYOUT_PACKED, RDB_ZSET, PACKED_ZIPLIST},
    [CODE_ZSET_LISTPACK] = {LAYOUT_PACKED, RDB_ZSET, PACKED_LISTPACK},
    [CODE_HASH] = {LAYOUT_PLAIN, RDB_HASH, 0},
    [CODE_HASH_ZIPMAP] = {LAYOUT_PACKED, RDB_HASH, PACKED_ZIPMAP},
    [CODE_HASH_ZIPLIST] = {LAYOUT_PACKED, RDB_HASH, PACKED_ZIPLIST},
    [CODE_HASH_LISTPACK] = {LAYOUT_PACKED, RDB_HASH, PACKED_LISTPACK},
    [CODE_HASH_DEADLINES] = {LAYOUT_PLAIN, RDB_HASH, 0},
    [CODE_HASH_LISTPACK_DEADLINES] = {LAYOUT_PACKED, RDB_HASH, PACKED_LISTPACK},
    [CODE_VALKEY_HASH_DEADLINES] = {LAYOUT_PLAIN, RDB_HASH, 0},
    [CODE_STREAM_1] = {LAYOUT_STREAM, RDB_STREAM, 0},
    [CODE_STREAM_2] = {LAYOUT_STREAM, RDB_STREAM, 0},
    [CODE_STREAM_3] = {LAYOUT_STREAM, RDB_STREAM, 0},
    [CODE_STREAM_4] = {LAYOUT_STREAM, RDB_STREAM, 0},
    [CODE_STREAM_5] = {LAYOUT_STREAM, RDB_STREAM, 0},
    [CODE_MODULE] = {LAYOUT_MODULE, RDB_OTHER, 0},
    [CODE_ARRAY] = {LAYOUT_ARRAY, RDB_OTHER, 0},
    [CODE_TEMPLATE_LISTPACK] = {LAYOUT_TEMPLATE, RDB_HASH, 0},
    [CODE_TEMPLATE_LISTPACK_BY_ID] = {LAYOUT_TEMPLATE, RDB_HASH, 0},
    [CODE_TEMPLATE_PLAIN] = {LAYOUT_TEMPLATE, RDB_HASH, 0},
    [CODE_TEMPLATE_PLAIN_BY_ID] = {LAYOUT_TEMPLATE, RDB_HASH, 0},
    [CODE_BITMAP] = {LAYOUT_OTHER, RDB_OTHER, 0},
    [CODE_SET_LISTPACK_DEADLINES] = {LAYOUT_OTHER, RDB_OTHER, 0},
    [CODE_SET_DEADLINES] = {LAYOUT_OTHER, RDB_OTHER, 0},
    [CODE_VALKEY_PATH_HASH] = {LAYOUT_OTHER, RDB_OTHER, 0},
};

/* Whether the reader's version of the format has the code with the meaning above. */
static bool version_has(const struct rdb_reader *r, uint8_t code)
{
    if (code <= CODE_STREAM_3) return true;
    if (code == CODE_VALKEY_HASH_DEADLINES) return input_is_valkey(r);
    if (code == CODE_VALKEY_PATH_HASH) return r->version > FORMAT_VERSION_VALKEY;
    if (input_is_valkey(r)) return false;
    return code <= CODE_ARRAY || r->version >= (code < CODE_BITMAP ? FORMAT_VERSION_TEMPLATES : FORMAT_VERSION_BITMAPS);
}

bool rdb_value_type_of(const struct rdb_reader *r, uint8_t code, enum rdb_type *out)
{
    if (code > CODE_VALUE_MAX || encodings[code].layout == LAYOUT_UNKNOWN) return false;
    *out = encodings[code].type;
    return version_has(r, code);
}

bool rdb_payload_has_field_deadlines(struct kv_slice payload)
{
    uint8_t code = payload.size == 0 ? CODE_STRING : payload.data[0];
    return code == CODE_VALKEY_HASH_DEADLINES || code == CODE_HASH_DEADLINES || code == CODE_HASH_LISTPACK_DEADLINES;
}

/* NaN if it is no number. */
static double score_parse(struct kv_slice text)
{
    char copy[256], *end = NULL;
    if (text.size == 0 || text.size >= sizeof copy) return NAN;
    memcpy(copy, text.data, text.size);
    copy[text.size] = '\0';
    double score = strtod(copy, &end);
    return end == copy + text.size ? score : NAN;
}

static double score_read(struct rdb_reader *r, uint8_t code)
{
    enum { TEXT_NAN = 253, TEXT_INFINITY = 254 };
    if (code == CODE_ZSET) {
        uint64_t bits = input_le64(r);
        double score = 0;
        memcpy(&score, &bits, sizeof score);
        return score;
    }
    uint8_t text[TEXT_NAN], size = input_byte(r);
    if (size == TEXT_NAN) return NAN;
    if (size > TEXT_NAN) return size == TEXT_INFINITY ? INFINITY : -INFINITY;
    input_bytes(r, text, size);
    return score_parse(kv_slice(text, size));
}

static void element_emit(struct rdb_reader *r, const struct rdb_item *element)
{
    if (isnan(element->score)) input_malformed(r, "a score is not a number");
    if (element->time_ms > INT64_MAX) input_malformed(r, "the deadline of a field is out of range");
    input_emit(r, element);
}

static void string_read(struct rdb_reader *r)
{
    input_emit(r, &(struct rdb_item){.kind = RDB_ELEMENT, .name = input_string(r, &r->name)});
}

static void plain_read(struct rdb_reader *r, uint8_t code)
{
    uint64_t earliest_ms = code == CODE_HASH_DEADLINES ? input_le64(r) : 0;
    for (uint64_t left = input_length(r); left > 0 && input_ok(r); left--) {
        struct rdb_item e = {.kind = RDB_ELEMENT};
        uint64_t relative = code == CODE_HASH_DEADLINES ? input_length(r) : 0;
        if (relative != 0) e.time_ms = earliest_ms + relative - 1;
        e.name = input_string(r, &r->name);
        if (encodings[code].type == RDB_HASH) e.value = input_string(r, &r->value);
        if (encodings[code].type == RDB_ZSET) e.score = score_read(r, code);
        if (code == CODE_VALKEY_HASH_DEADLINES) e.time_ms = input_le64(r);
        if (code == CODE_VALKEY_HASH_DEADLINES && e.time_ms == UINT64_MAX) e.time_ms = 0;
        element_emit(r, &e);
    }
}

static void container_read(struct rdb_reader *r, uint8_t code)
{
    enum rdb_type type = encodings[code].type;
    bool has_deadlines = code == CODE_HASH_LISTPACK_DEADLINES;
    struct packed p;
    struct packed_value name, value = {0}, deadline = {0};
    if (has_deadlines) input_skip(r, 8); /* the earliest */
    if (!input_packed(r, encodings[code].container, &p)) return;
    while (input_ok(r) && packed_next(&p, &name)) {
        struct rdb_item e = {.kind = RDB_ELEMENT, .name = packed_text(&name)};
        if ((type == RDB_HASH || type == RDB_ZSET) && !packed_next(&p, &value)) p.is_malformed = true;
        if (has_deadlines && (!packed_next(&p, &deadline) || !deadline.is_number)) p.is_malformed = true;
        if (p.is_malformed) break;
        if (type == RDB_HASH) e.value = packed_text(&value);
        if (type == RDB_ZSET) e.score = value.is_number ? (double)value.number : score_parse(value.bytes);
        e.time_ms = (uint64_t)deadline.number;
        element_emit(r, &e);
    }
    if (p.is_malformed) input_malformed(r, "a packed collection does not parse");
}

static void nodes_read(struct rdb_reader *r, uint8_t code)
{
    enum { NODE_PLAIN = 1, NODE_PACKED = 2 };
    for (uint64_t left = input_length(r); left > 0 && input_ok(r); left--) {
        uint64_t node = code == CODE_LIST_LISTPACKS ? input_length(r) : NODE_PACKED;
        if (node == NODE_PLAIN) string_read(r);
        else if (node == NODE_PACKED) container_read(r, code);
        else input_malformed(r, "a list node is of an unknown kind");
    }
}

/* A module tags each thing that it saves, so its data can be skipped without the module. */
void rdb_value_skip_module(struct rdb_reader *r, enum rdb_unsupported what)
{
    enum { TAG_END, TAG_SIGNED, TAG_UNSIGNED, TAG_FLOAT, TAG_DOUBLE, TAG_STRING };
    static const char letters[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    char name[9];
    uint64_t id = input_length(r);
    for (size_t i = 0; i < sizeof name; i++) name[i] = letters[id >> (58 - 6 * i) & 63];
    input_pass_over(r, what, kv_slice(name, sizeof name));
    for (uint64_t tag = input_length(r); tag != TAG_END && input_ok(r); tag = input_length(r)) {
        if (tag == TAG_SIGNED || tag == TAG_UNSIGNED) input_skip_lengths(r, 1);
        else if (tag == TAG_FLOAT || tag == TAG_DOUBLE) input_skip(r, tag == TAG_FLOAT ? 4 : 8);
        else if (tag == TAG_STRING) input_skip_string(r);
        else input_malformed(r, "the data of a module does not parse");
    }
}

static void array_skip(struct rdb_reader *r)
{
    enum { TAG_STRING, TAG_INTEGER, TAG_DOUBLE, TAG_SHORT_STRING };
    input_pass_over(r, RDB_ARRAY_VALUE, kv_str(""));
    uint64_t count = input_length(r);
    if (input_length(r) != 0) input_skip_lengths(r, 1); /* where the next insertion goes */
    for (; count > 0 && input_ok(r); count--) {
        input_skip_lengths(r, 1); /* the index */
        uint64_t tag = input_length(r);
        if (tag == TAG_STRING || tag == TAG_SHORT_STRING) input_skip_string(r);
        else if (tag == TAG_INTEGER || tag == TAG_DOUBLE) input_skip(r, 8);
        else input_malformed(r, "an array does not parse");
    }
}

static void path_hash_skip(struct rdb_reader *r)
{
    for (uint64_t paths = input_length(r); paths > 0 && input_ok(r); paths--) {
        input_skip_string(r);
        for (uint64_t fields = input_length(r); fields > 0 && input_ok(r); fields--) {
            input_skip_string(r);
            input_skip_string(r);
        }
    }
}

static void expiring_set_skip(struct rdb_reader *r, uint8_t code)
{
    input_skip(r, 8); /* the earliest deadline */
    if (code == CODE_SET_LISTPACK_DEADLINES) input_skip_string(r);
    for (uint64_t left = code == CODE_SET_DEADLINES ? input_length(r) : 0; left > 0 && input_ok(r); left--) {
        input_skip_lengths(r, 1); /* the member's deadline */
        input_skip_string(r);
    }
}

static void other_skip(struct rdb_reader *r, uint8_t code)
{
    if (code == CODE_BITMAP) {
        input_pass_over(r, RDB_OTHER_VALUE, kv_str("Roaring bitmap"));
        input_skip_lengths(r, 1);
        input_skip_string(r);
    } else if (code == CODE_VALKEY_PATH_HASH) {
        input_pass_over(r, RDB_OTHER_VALUE, kv_str("path hash"));
        path_hash_skip(r);
    } else {
        input_pass_over(r, RDB_OTHER_VALUE, kv_str("set with member deadlines"));
        expiring_set_skip(r, code);
    }
}

void rdb_value_read(struct rdb_reader *r, uint8_t code)
{
    assert(code <= CODE_VALUE_MAX);
    switch (encodings[code].layout) {
    case LAYOUT_STRING: input_emit_string(r); break;
    case LAYOUT_PLAIN: plain_read(r, code); break;
    case LAYOUT_PACKED: container_read(r, code); break;
    case LAYOUT_NODES: nodes_read(r, code); break;
    case LAYOUT_STREAM: rdb_value_read_stream(r, code); break;
    case LAYOUT_MODULE: rdb_value_skip_module(r, RDB_MODULE_VALUE); break;
    case LAYOUT_ARRAY: array_skip(r); break;
    case LAYOUT_TEMPLATE: rdb_value_read_templated(r, code); break;
    case LAYOUT_OTHER: other_skip(r, code); break;
    case LAYOUT_UNKNOWN: assert(false && "rdb_value_type_of() refuses it");
    }
}
