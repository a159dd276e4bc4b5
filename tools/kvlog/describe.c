#include "client/base/arena.h"
#include "client/base/endian.h"
#include "client/base/op.h"
#include "client/base/text.h"
#include "storage/format/command.h"
#include "storage/store/store.h"
#include "tools/kvlog/kvlog.h"
#include <inttypes.h>
#include <stdio.h>

enum { KEYS_SHOWN = 3, KEY_BYTES_SHOWN = 64, ARENA_BYTES = 64 << 20 };

/* Text in the caller's array, which never grows. What does not fit is left out. */
static struct kv_buf text_begin(char *out, size_t size)
{
    memset(out, 0, size);
    return (struct kv_buf){.data = (uint8_t *)out, .capacity = size, .size_max = size - 1};
}

static void put_key(struct kv_buf *t, struct kv_slice key)
{
    kv_escape(t, kv_slice(key.data, key.size < KEY_BYTES_SHOWN ? key.size : KEY_BYTES_SHOWN), KV_ESCAPE_WORD, "");
    if (key.size > KEY_BYTES_SHOWN) kv_buf_append_text(t, "..");
}

void kvlog_key_text(struct kv_slice key, char *out, size_t size)
{
    struct kv_buf t = text_begin(out, size);
    put_key(&t, key);
}

static void put_descriptor(struct kv_buf *t, struct kv_slice bytes)
{
    struct descriptor d;
    if (descriptor_decode(bytes, &d) != KV_OK) {
        kv_buf_append_text(t, " (no descriptor)");
        return;
    }
    kv_buf_printf(t, " partition %" PRIu32 " epoch %" PRIu32 ".%" PRIu32 " replicas", d.id, d.range_epoch,
                  d.conf_epoch);
    for (uint32_t i = 0; i < d.replica_count; i++)
        kv_buf_printf(t, " %" PRIu32 "@%" PRIu32 "%s", d.replicas[i].id, d.replicas[i].node,
                      d.replicas[i].role == DESCRIPTOR_LEARNER ? "(learner)" : "");
}

static void put_command(struct kv_buf *t, const struct command *c)
{
    const struct kv_op_info *info = kv_op_info(c->op);
    if (info == NULL) {
        kv_buf_printf(t, "operation %d, unknown here", (int)c->op);
        return;
    }
    kv_buf_append_text(t, info->name);
    if (c->op == KV_OP_DESCRIBE && c->arg_count == 1) {
        put_descriptor(t, c->args[0]);
        return;
    }
    struct kv_keys keys = kv_op_key_args(info, c->args, c->arg_count);
    uint32_t count = keys.count;
    for (uint32_t i = 0; i < count && i < KEYS_SHOWN; i++) {
        kv_buf_append_u8(t, ' ');
        put_key(t, kv_keys_at(&keys, i));
    }
    if (count > KEYS_SHOWN) kv_buf_printf(t, " and %" PRIu32 " more keys", count - KEYS_SHOWN);
}

bool kvlog_ap_change(struct kv_slice entry, struct store_op *out)
{
    enum { HEADER_BYTES = 3 };
    if (entry.size < HEADER_BYTES || entry.data[0] > STORE_DELETE_RANGE) return false;
    struct kv_slice key = kv_slice(entry.data + HEADER_BYTES, le16_get(entry.data + 1));
    if (key.size > entry.size - HEADER_BYTES) return false;
    struct kv_slice rest = kv_slice(key.data + key.size, entry.size - HEADER_BYTES - key.size);
    *out = (struct store_op){(enum store_op_kind)entry.data[0], {STORE_AP, .key = key, .value = rest}, {key, rest}};
    return true;
}

static const char *change_text(enum store_op_kind kind)
{
    switch (kind) {
    case STORE_PUT: return "put";
    case STORE_DELETE: return "delete";
    case STORE_DELETE_RANGE: return "delete from";
    }
    return "unknown";
}

static enum kv_err describe_ap(struct kv_slice entry, char *out, size_t size)
{
    struct store_op op;
    char key[270];
    if (!kvlog_ap_change(entry, &op)) return KV_MALFORMED;
    kvlog_key_text(op.row.key, key, sizeof key);
    (void)snprintf(out, size, "AP %s %s", change_text(op.kind), key);
    return KV_OK;
}

static enum kv_err describe_command(struct kv_slice bytes, char *out, size_t size)
{
    struct kv_buf t = text_begin(out, size);
    struct kv_arena arena;
    struct command c;
    kv_arena_init(&arena, ARENA_BYTES);
    enum kv_err err = command_decode(bytes, &arena, &c);
    if (err == KV_OK) put_command(&t, &c);
    kv_arena_free(&arena);
    return err;
}

enum kv_err kvlog_describe(uint32_t group, struct kv_slice entry, char *out, size_t size)
{
    return group == STORE_GROUP_AP ? describe_ap(entry, out, size) : describe_command(entry, out, size);
}
