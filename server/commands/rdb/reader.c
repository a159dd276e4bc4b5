/* The frame around values: the records of a file, and the footer of a payload. */
#include <limits.h>

#include "client/base/endian.h"
#include "server/commands/rdb/input.h"

/* 0: these are not the first bytes of a file. */
static uint32_t magic_version(const uint8_t magic[FORMAT_MAGIC_BYTES])
{
    bool is_valkey = memcmp(magic, "VALKEY", 6) == 0;
    if (!is_valkey && memcmp(magic, "REDIS", 5) != 0) return 0;
    uint32_t version = 0;
    for (size_t i = is_valkey ? 6 : 5; i < FORMAT_MAGIC_BYTES; i++) {
        if (magic[i] < '0' || magic[i] > '9') return 0;
        version = 10 * version + (uint32_t)(magic[i] - '0');
    }
    return version;
}

static bool version_is_known(const struct rdb_reader *r, uint32_t version)
{
    if (r->refuses_recent) return version <= FORMAT_VERSION_REDIS_8_8 || version == FORMAT_VERSION_VALKEY;
    return version <= FORMAT_VERSION_MAX || (version >= FORMAT_VERSION_VALKEY && version <= FORMAT_VERSION_VALKEY_MAX);
}

bool rdb_has_signature(struct kv_slice bytes)
{
    return bytes.size >= RDB_SIGNATURE_BYTES && magic_version(bytes.data) != 0 &&
           bytes.data[FORMAT_MAGIC_BYTES] >= CODE_EXTENSION;
}

static void key_read(struct rdb_reader *r, uint8_t code, struct rdb_item *key, bool is_named)
{
    if (!rdb_value_type_of(r, code, &key->type))
        input_fail(r, KV_VERSION, "unknown type %u in format version %u", code, r->version);
    bool fits = !is_named || input_string_if_small(r, &r->key, &key->name);
    input_emit(r, key);
    if (!fits) input_pass_over(r, RDB_OVERSIZED, kv_str(""));
    if (input_ok(r)) rdb_value_read(r, code);
    r->is_passing_over = false;
    input_emit(r, &(struct rdb_item){.kind = RDB_KEY_END});
}

static void aux_read(struct rdb_reader *r)
{
    struct rdb_item aux = {.kind = RDB_AUX};
    bool fits = input_string_if_small(r, &r->name, &aux.name);
    if (input_string_if_small(r, &r->value, &aux.value) && fits) input_emit(r, &aux);
}

static void functions_read(struct rdb_reader *r)
{
    struct kv_slice source;
    (void)input_string_if_small(r, &r->value, &source);
    const uint8_t *line_end = memchr(source.data, '\n', source.size);
    struct rdb_item item = {.kind = RDB_UNSUPPORTED, .name = source, .value = source, .unsupported = RDB_FUNCTIONS};
    if (line_end != NULL) item.name.size = (size_t)(line_end - source.data);
    input_emit(r, &item);
}

/* A time that is not positive has passed. */
static uint64_t deadline_of(int64_t time_ms)
{
    return time_ms > 0 ? (uint64_t)time_ms : 1;
}

/* `key` collects what the records in front of a key say about it. */
static void record_read(struct rdb_reader *r, uint8_t code, struct rdb_item *key)
{
    uint8_t seconds[4];
    uint64_t database = 0;
    switch (code) {
    case CODE_DATABASE:
        database = input_length(r);
        if (database > INT32_MAX) input_malformed(r, "a database number is out of range");
        key->database = (uint32_t)database;
        break;
    case CODE_DEADLINE_SECONDS:
        input_bytes(r, seconds, sizeof seconds);
        key->time_ms = deadline_of(1000 * packed_signed(kv_slice(seconds, sizeof seconds)));
        break;
    case CODE_DEADLINE_MS: key->time_ms = deadline_of((int64_t)input_le64(r)); break;
    case CODE_TABLE_SIZES: input_skip_lengths(r, 2); break;
    case CODE_SLOT_SIZES: input_skip_lengths(r, 3); break;
    case CODE_IDLE: input_skip_lengths(r, 1); break;
    case CODE_FREQUENCY: input_skip(r, 1); break;
    case CODE_AUX: aux_read(r); break;
    case CODE_FUNCTIONS: functions_read(r); break;
    case CODE_MODULE_DATA: rdb_value_skip_module(r, RDB_MODULE_DATA); break;
    case CODE_NO_EVICTION: break;
    case CODE_TEMPLATE:
        if (input_is_valkey(r)) input_fail(r, KV_VERSION, "it holds commands between its keys");
        else rdb_template_read(r);
        break;
    case CODE_EXTENSION:
        input_fail(r, KV_VERSION, "%s",
                   input_is_valkey(r) ? "it was saved during a slot migration"
                                      : "a module has attached metadata to a key");
        break;
    default: key_read(r, code, key, true); key->time_ms = 0;
    }
    r->is_passing_over = false;
}

static enum kv_err reader_end(struct rdb_reader *r)
{
    struct kv_buf *buffers[] = {&r->key, &r->name, &r->value, &r->compressed, &r->words, &r->digits, &r->pending};
    for (size_t i = 0; i < sizeof buffers / sizeof buffers[0]; i++) kv_buf_free(buffers[i]);
    rdb_templates_free(r);
    return r->err;
}

enum kv_err rdb_read_file(struct rdb_reader *r)
{
    assert(r->bytes_max <= UINT_MAX && r->offset == 0);
    uint8_t magic[FORMAT_MAGIC_BYTES];
    input_bytes(r, magic, sizeof magic);
    r->version = magic_version(magic);
    if (memcmp(magic, "VCS\1", 4) == 0)
        input_fail(r, KV_VERSION,
                   "it is compressed as a whole; next: in Valkey, CONFIG SET rdbcompression yes, and SAVE");
    if (r->version == 0) input_malformed(r, "it does not begin as an RDB file does");
    if (!version_is_known(r, r->version))
        input_fail(r, KV_VERSION, "its format has version %u; known are Redis's up to %d and Valkey's %d and %d",
                   r->version, FORMAT_VERSION_MAX, FORMAT_VERSION_VALKEY, FORMAT_VERSION_VALKEY_MAX);
    struct rdb_item key = {.kind = RDB_KEY};
    for (uint8_t code = input_byte(r); input_ok(r) && code != CODE_END; code = input_byte(r))
        record_read(r, code, &key);
    uint64_t computed = r->checksum, stored = r->version >= FORMAT_VERSION_CHECKSUM ? input_le64(r) : 0;
    r->has_checksum = stored != 0;
    if (r->has_checksum && stored != computed) input_fail(r, KV_CORRUPT, "the checksum does not match");
    return reader_end(r);
}

static bool payload_is_intact(const struct rdb_reader *r, struct kv_slice payload)
{
    if (payload.size < FORMAT_FOOTER_BYTES) return false;
    const uint8_t *footer = payload.data + payload.size - FORMAT_FOOTER_BYTES;
    uint32_t version = le16_get(footer);
    uint64_t checksum = le64_get(footer + 2);
    if (!version_is_known(r, version)) return false;
    /* Since 8.10, Redis sends HIMPORT SET to its replicas as a RESTORE without a checksum. */
    if (checksum == 0 && version >= FORMAT_VERSION_TEMPLATES && version <= FORMAT_VERSION_MAX) return true;
    return checksum == rdb_checksum(0, kv_slice(payload.data, payload.size - 8));
}

/* Takes the footer off the input. False: it is wrong. */
static bool payload_open(struct rdb_reader *r)
{
    assert(r->bytes_max <= UINT_MAX && r->offset == 0 && r->fill == NULL);
    if (!payload_is_intact(r, r->input)) {
        input_fail(r, KV_CORRUPT, "the version or the checksum is wrong");
        return false;
    }
    r->input.size -= FORMAT_FOOTER_BYTES;
    r->version = le16_get(r->input.data + r->input.size);
    r->has_checksum = le64_get(r->input.data + r->input.size + 2) != 0;
    return true;
}

enum kv_err rdb_read_libraries(struct rdb_reader *r)
{
    if (!payload_open(r)) return reader_end(r);
    while (input_ok(r) && r->input.size > 0) {
        if (input_byte(r) == CODE_FUNCTIONS) functions_read(r);
        else input_malformed(r, "it holds something other than function libraries");
    }
    return reader_end(r);
}

enum kv_err rdb_read_payload(struct rdb_reader *r)
{
    if (!payload_open(r)) return reader_end(r);
    key_read(r, input_byte(r), &(struct rdb_item){.kind = RDB_KEY, .name = kv_str("")}, false);
    if (r->input.size > 0) input_malformed(r, "there are bytes behind the value");
    return reader_end(r);
}
