#include "client/base/text.h"
#include "client/wire/resp.h"
#include "client/wire/txn.h"
#include "tools/kvctl/transfer/collection_rows.h"

/* A row's items are records of one shape, and become the commands of one transaction. */
enum { COMMAND_ITEMS_MAX = 4096, COMMAND_BYTES_MAX = 256 << 10 };

enum shape { ALL_IN_ONE, EXPIRING, ENTRIES, STATE, GROUPS, CONSUMERS, PENDING, PARTS };

static const struct kind {
    const char *type;
    enum shape shape;
    uint32_t width; /* items of a record; an entry has its fields and values behind those */
    enum kv_op op;
} kinds[] = {
    {"list", ALL_IN_ONE, 1, KV_OP_RPUSH},         {"set", ALL_IN_ONE, 1, KV_OP_SADD},
    {"hash", ALL_IN_ONE, 2, KV_OP_HSET},          {"zset", ALL_IN_ONE, 2, KV_OP_ZADD},
    {"stream", ENTRIES, 2, KV_OP_XADD},           {"stream-state", STATE, 3, KV_OP_XSETID},
    {"stream-groups", GROUPS, 3, KV_OP_XGROUP},   {"stream-consumers", CONSUMERS, 2, KV_OP_XGROUP},
    {"stream-pending", PENDING, 5, KV_OP_XCLAIM}, {COLLECTION_EXPIRING, EXPIRING, 3, KV_OP_HSETEX},
    {"string", PARTS, 2, KV_OP_SETRANGE},
};

struct builder {
    struct kv_slice key;
    struct kv_buf *commands;
    struct kv_arena *memory;
};

static bool appends(const struct collection_row *row)
{
    return row->type.size > 0 && row->type.data[row->type.size - 1] == '+';
}

static const struct kind *kind_of(const struct collection_row *row)
{
    struct kv_slice type = kv_slice(row->type.data, row->type.size - appends(row));
    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++)
        if (kv_slice_eq(type, kv_str(kinds[i].type))) return &kinds[i];
    return NULL;
}

/* Takes the next record's items, and returns how many they are; 0: it is incomplete. */
static size_t record_skip(const struct kind *kind, struct kv_slice *items)
{
    struct resp_value v = {0};
    uint64_t pairs = 0;
    for (uint32_t i = 0; i < kind->width; i++)
        if (resp_next(items, SIZE_MAX, &v) != KV_OK) return 0;
    if (kind->shape == ENTRIES && (!kv_parse_u64(v.text, &pairs) || pairs > items->size)) return 0;
    for (uint64_t i = 0; i < 2 * pairs; i++)
        if (resp_next(items, SIZE_MAX, &v) != KV_OK) return 0;
    return kind->width + 2 * pairs;
}

static void take_items(struct kv_slice *items, struct kv_slice *out, size_t count)
{
    struct resp_value v = {0};
    for (size_t i = 0; i < count; i++) {
        (void)resp_next(items, SIZE_MAX, &v);
        out[i] = v.text;
    }
}

/* Takes the "@" off a field's time. False: it has none, and is a lifetime. */
static bool take_at_sign(struct kv_slice *time)
{
    if (time->size == 0 || time->data[0] != '@') return false;
    *time = kv_slice(time->data + 1, time->size - 1);
    return true;
}

static bool times_are_valid(struct kv_slice items)
{
    for (struct kv_slice record[3]; items.size > 0;) {
        int64_t ms;
        take_items(&items, record, 3);
        (void)take_at_sign(&record[2]);
        if (!kv_parse_i64(record[2], &ms) || ms < 0) return false;
    }
    return true;
}

const char *collection_row_check(const struct collection_row *row)
{
    const struct kind *kind = kind_of(row);
    if (kind == NULL) return "the type is not string, list, set, hash, zset or stream";
    if (row->items.size == 0) return "a collection needs at least one item";
    for (struct kv_slice rest = row->items; rest.size > 0;)
        if (record_skip(kind, &rest) == 0) return "the items end inside a pair or a record";
    if (kind->shape == EXPIRING && !times_are_valid(row->items))
        return "the time of a field is neither milliseconds nor @ and a deadline";
    return NULL;
}

/* Returns its arguments, to be filled in. NULL: out of memory. */
static struct kv_slice *command_add(struct builder *b, enum kv_op op, size_t count)
{
    struct kv_slice *args = kv_arena_alloc(b->memory, count * sizeof *args);
    struct kv_txn_command command = {op, args, (uint32_t)count};
    if (args == NULL) b->commands->failed = true;
    kv_buf_append(b->commands, &command, sizeof command);
    return args;
}

/* Of the words, "@" is the key and "$N" is the record's item N. */
static void command_from(struct builder *b, enum kv_op op, const char *pattern, const struct kv_slice *record)
{
    size_t count = 1;
    for (const char *c = pattern; *c != '\0'; c++) count += *c == ' ';
    struct kv_slice *args = command_add(b, op, count);
    for (size_t i = 0; i < count && args != NULL; i++) {
        args[i] = kv_slice(pattern, strcspn(pattern, " "));
        if (*pattern == '@') args[i] = b->key;
        else if (*pattern == '$') args[i] = record[pattern[1] - '0'];
        pattern += strcspn(pattern, " ") + (i + 1 < count);
    }
}

static void add_record(struct builder *b, const struct kind *kind, struct kv_slice items, size_t count)
{
    struct kv_slice record[5] = {0}, *args = NULL;
    if (kind->shape != ALL_IN_ONE) take_items(&items, record, kind->width);
    switch (kind->shape) {
    case ALL_IN_ONE:
        args = command_add(b, kind->op, 1 + count);
        if (args != NULL) take_items(&items, args + 1, count);
        break;
    case EXPIRING:
        command_from(b, kind->op, take_at_sign(&record[2]) ? "@ PXAT $2 FIELDS 1 $0 $1" : "@ PX $2 FIELDS 1 $0 $1",
                     record);
        break;
    case ENTRIES:
        args = command_add(b, kind->op, count);
        if (args != NULL) args[1] = record[0];
        if (args != NULL) take_items(&items, args + 2, count - 2);
        break;
    case STATE: /* a stream without entries can only be created by way of a group */
        command_from(b, KV_OP_XGROUP, "CREATE @ import 0 MKSTREAM", record);
        command_from(b, KV_OP_XGROUP, "DESTROY @ import", record);
        command_from(b, kind->op, "@ $0 MAXDELETEDID $1 ENTRIESADDED $2", record);
        break;
    case GROUPS: command_from(b, kind->op, "CREATE @ $0 $1 MKSTREAM ENTRIESREAD $2", record); break;
    case PARTS: command_from(b, kind->op, "@ $0 $1", record); break;
    case CONSUMERS: command_from(b, kind->op, "CREATECONSUMER @ $0 $1", record); break;
    case PENDING: command_from(b, kind->op, "@ $0 $1 0 $2 IDLE $3 RETRYCOUNT $4 FORCE JUSTID", record); break;
    }
    if (args != NULL) args[0] = b->key;
}

/* Takes the records of the next command, and returns the number of their items. */
static size_t command_skip(const struct kind *kind, struct kv_slice *items)
{
    size_t size = items->size, count = record_skip(kind, items);
    for (struct kv_slice rest = *items; kind->shape == ALL_IN_ONE && count < COMMAND_ITEMS_MAX; *items = rest) {
        if (record_skip(kind, &rest) == 0 || size - rest.size > COMMAND_BYTES_MAX) break;
        count += kind->width;
    }
    return count;
}

void collection_row_commands(const struct collection_row *row, struct kv_buf *out, struct kv_arena *memory)
{
    const struct kind *kind = kind_of(row);
    struct builder b = {row->key, out, memory};
    char text[21];
    uint64_t ms = row->ttl_ms != 0 ? row->ttl_ms : row->expire_ms;
    struct kv_slice deadline = kv_arena_copy(memory, kv_slice(text, kv_format_i64((int64_t)ms, text)));
    out->failed |= deadline.data == NULL;
    if (!appends(row)) command_from(&b, KV_OP_DEL, "@", &deadline);
    for (struct kv_slice rest = row->items; rest.size > 0;) {
        struct kv_slice start = rest;
        add_record(&b, kind, start, command_skip(kind, &rest));
    }
    if (ms != 0) command_from(&b, row->ttl_ms != 0 ? KV_OP_PEXPIRE : KV_OP_PEXPIREAT, "@ $0", &deadline);
}
