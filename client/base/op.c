/* Names are found in an open-addressed hash table that is filled before main() and never written again. */
#include "client/base/op.h"

#include "client/base/endian.h"
#include "client/base/text.h"

#include <assert.h>
#include <strings.h>

enum { OP_NAME_BYTES_MAX = 24, OP_SLOT_BITS = 11, OP_SLOTS = 1 << OP_SLOT_BITS };
static_assert((int)OP_SLOTS > 2 * KV_OP_CODE_MAX, "probing ends at an empty slot");

static const struct kv_op_info infos[KV_OP_CODE_MAX + 1] = {
#define X(name, code, kind, amin, amax, first, last, step) \
    [code] = {#name, KV_OP_KIND_##kind, amin, amax, first, last, step},
    KV_OPS(X)
#undef X
};

const struct kv_op_row kv_op_rows[KV_OP_CODE_MAX + 1] = {
#define X(name, code, kind, amin, amax, first, last, step, function, group, level, right, route, ...)                  \
    [code] = {KV_CMD_FLAGS(__VA_ARGS__), KV_OP_KIND_##kind,   KV_CMD_GROUP_##group, level,                             \
              KV_CMD_RIGHT_##right,      KV_CMD_ROUTE_##route},
    KV_OP_TABLE(X)
#undef X
};
static_assert(sizeof(struct kv_op_row) == 16, "libkv's ABI");

const char *kv_cmd_group_name(enum kv_cmd_group group)
{
    switch (group) {
    case KV_CMD_GROUP_NONE: break;
    case KV_CMD_GROUP_GENERIC: return "generic";
    case KV_CMD_GROUP_STRING: return "string";
    case KV_CMD_GROUP_BITMAP: return "bitmap";
    case KV_CMD_GROUP_SET: return "set";
    case KV_CMD_GROUP_HASH: return "hash";
    case KV_CMD_GROUP_LIST: return "list";
    case KV_CMD_GROUP_ZSET: return "sorted-set";
    case KV_CMD_GROUP_STREAM: return "stream";
    case KV_CMD_GROUP_SCRIPTING: return "scripting";
    case KV_CMD_GROUP_TRANSACTIONS: return "transactions";
    case KV_CMD_GROUP_PUBSUB: return "pubsub";
    case KV_CMD_GROUP_CONNECTION: return "connection";
    case KV_CMD_GROUP_SERVER: return "server";
    case KV_CMD_GROUP_CLUSTER: return "cluster";
    case KV_CMD_GROUP_HYPERLOGLOG: return "hyperloglog";
    case KV_CMD_GROUP_GEO: return "geo";
    }
    return "";
}

/* Zero-padded, so that a comparison has a fixed size. */
static const uint8_t padded[KV_OP_CODE_MAX + 1][OP_NAME_BYTES_MAX] = {
#define X(name, code, kind, amin, amax, first, last, step) [code] = #name,
    KV_OPS(X)
#undef X
};
#define X(name, code, kind, amin, amax, first, last, step) \
    static_assert(sizeof #name <= OP_NAME_BYTES_MAX && (code) <= KV_OP_CODE_MAX, "table bounds");
KV_OPS(X)
#undef X

static uint16_t slots[OP_SLOTS];

/* The slot that holds this name, or the empty one where it belongs. */
static uint16_t *slot_of(const uint8_t upper[OP_NAME_BYTES_MAX])
{
    uint64_t hash = (le64_get(upper) + 31 * le64_get(upper + 8)) * UINT64_C(0x52ADDC3CE2FF6EC1);
    size_t at = (size_t)(hash >> (64 - OP_SLOT_BITS));
    while (slots[at] != KV_OP_NONE && memcmp(upper, padded[slots[at]], OP_NAME_BYTES_MAX) != 0)
        at = (at + 1) % OP_SLOTS;
    return &slots[at];
}

__attribute__((constructor(101))) static void index_names(void)
{
    for (unsigned code = 1; code <= KV_OP_CODE_MAX; code++)
        if (infos[code].name != NULL) *slot_of(padded[code]) = (uint16_t)code;
}

const struct kv_op_info *kv_op_info(uint32_t code)
{
    return code <= KV_OP_CODE_MAX && infos[code].name != NULL ? &infos[code] : NULL;
}

enum kv_op kv_op_find(struct kv_slice name)
{
    if (name.size == 0 || name.size >= OP_NAME_BYTES_MAX) return KV_OP_NONE;
    uint8_t upper[OP_NAME_BYTES_MAX] = {0};
    for (size_t i = 0; i < name.size; i++) {
        uint8_t c = name.data[i];
        if (c == 0) return KV_OP_NONE; /* would look like padding */
        upper[i] = c >= 'a' && c <= 'z' ? (uint8_t)(c - 32) : c;
    }
    uint16_t code = *slot_of(upper);
    /* What MIGRATE sends from a Redis Cluster. */
    if (code == KV_OP_NONE && strcmp((const char *)upper, "RESTORE-ASKING") == 0) return KV_OP_RESTORE;
    return (enum kv_op)code;
}

uint32_t kv_op_keys(const struct kv_op_info *info, uint32_t arg_count, uint32_t *first,
                    uint32_t *step)
{
    *first = 0;
    *step = 1;
    if (info->key_first == 0) return 0;
    assert(info->key_first > 0 && info->key_last != 0);
    if (info->key_step == 0) {
        *first = (uint32_t)info->key_first - 1;
        return *first < arg_count;
    }
    int64_t last = info->key_last > 0 ? info->key_last : (int64_t)arg_count + info->key_last + 1;
    if (last > arg_count) last = arg_count;
    if (last < info->key_first) return 0;
    *first = (uint32_t)info->key_first - 1;
    *step = (uint32_t)info->key_step;
    uint32_t behind = (uint32_t)(last - info->key_first);
    return behind == 0 ? 1 : behind / *step + 1; /* mostly there is one: a division takes longer than all the rest */
}

static bool is_word(struct kv_slice text, const char *word)
{
    return text.size == strlen(word) && strncasecmp((const char *)text.data, word, text.size) == 0;
}

/* How many keys follow the count at args[at]; 0 if that is no valid count. */
static uint32_t counted_keys(const struct kv_slice *args, uint32_t arg_count, uint32_t at)
{
    int64_t count;
    bool is_valid = at < arg_count && kv_parse_i64(args[at], &count) && count > 0 && count < arg_count - at;
    return is_valid ? (uint32_t)count : 0;
}

static void find_streams(struct kv_keys *keys, uint32_t arg_count)
{
    uint32_t at = 0;
    while (at < arg_count && !is_word(keys->args[at], "STREAMS")) {
        if (is_word(keys->args[at], "GROUP")) at += 3;
        else at += is_word(keys->args[at], "NOACK") ? 1 : 2;
    }
    if (at + 2 >= arg_count) return;
    keys->first = at + 1;
    keys->second = at + 2;
    keys->count = (arg_count - keys->first) / 2;
}

static void find_sort_target(struct kv_keys *keys, uint32_t arg_count)
{
    for (uint32_t at = 1; at + 1 < arg_count; at++) {
        struct kv_slice word = keys->args[at];
        if (is_word(word, "LIMIT")) {
            at += 2;
        } else if (is_word(word, "BY") || is_word(word, "GET")) {
            at++;
        } else if (is_word(word, "STORE")) {
            keys->second = ++at;
            keys->count = 2;
        }
    }
}

/* The center is one word or two, so the search may begin at the unit. */
static void find_radius_target(struct kv_keys *keys, uint32_t arg_count)
{
    for (uint32_t at = 4; at + 1 < arg_count; at++) {
        if (!is_word(keys->args[at], "STORE") && !is_word(keys->args[at], "STOREDIST")) continue;
        keys->second = ++at;
        keys->count = 2;
    }
}

struct kv_keys kv_op_key_args(const struct kv_op_info *info, const struct kv_slice *args, uint32_t arg_count)
{
    struct kv_keys keys = {.args = args};
    keys.count = kv_op_keys(info, arg_count, &keys.first, &keys.step);
    keys.second = keys.first + keys.step;
    if (info->key_step != 0 || keys.count == 0) return keys;
    switch ((enum kv_keys_rule)info->key_last) {
    case KV_KEYS_COUNTED:
        keys.count = counted_keys(args, arg_count, keys.first - 1);
        if (keys.count == 0) keys.count = 1;
        break;
    case KV_KEYS_COUNTED_PAIRS:
        keys.count = counted_keys(args, arg_count, 0);
        if (keys.count == 0 || keys.count > (arg_count - 1) / 2) keys.count = 1;
        keys.step = 2;
        keys.second = keys.first + keys.step;
        break;
    case KV_KEYS_TARGET_COUNTED:
        keys.count += counted_keys(args, arg_count, 1);
        keys.second = 2;
        break;
    case KV_KEYS_STREAMS: find_streams(&keys, arg_count); break;
    case KV_KEYS_SCRIPT: keys.count = counted_keys(args, arg_count, 1); break;
    case KV_KEYS_SORT: find_sort_target(&keys, arg_count); break;
    case KV_KEYS_RADIUS: find_radius_target(&keys, arg_count); break;
    }
    return keys;
}
