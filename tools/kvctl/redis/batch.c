#include "tools/kvctl/redis/batch.h"

#include <stdlib.h>

#include "client/base/text.h"
#include "client/wire/txn.h"

enum { BATCH_BYTES = 1 << 20, GROUP_KEYS = 256, GROUP_BYTES = 128 << 10, PUT_ARGS = 3 };

struct string {
    uint32_t offset;          /* in `bytes` */
    uint32_t sizes[PUT_ARGS]; /* of the key, the value, and the deadline as text; 0: it has none */
    uint32_t partition;
};

bool batch_add(struct batch *b, struct kv_slice key, struct kv_slice value, uint64_t deadline_ms)
{
    char deadline[21];
    size_t digits = deadline_ms == 0 ? 0 : kv_format_i64((int64_t)deadline_ms, deadline);
    struct string s = {(uint32_t)b->bytes.size, {(uint32_t)key.size, (uint32_t)value.size, (uint32_t)digits}, 0};
    kv_buf_append_slice(&b->bytes, key);
    kv_buf_append_slice(&b->bytes, value);
    kv_buf_append(&b->bytes, deadline, digits);
    kv_buf_append_u8(&b->bytes, 0); /* so that empty strings have an address too */
    kv_buf_append(&b->strings, &s, sizeof s);
    return !b->bytes.failed && !b->strings.failed;
}

size_t batch_count(const struct batch *b)
{
    return b->strings.size / sizeof(struct string);
}

bool batch_is_large(const struct batch *b)
{
    return b->bytes.size >= BATCH_BYTES;
}

static uint32_t partition_of(const struct kv_client *client, struct kv_slice user_key)
{
    const struct kv_map_info *map = kv_client_map(client);
    const struct kv_key_rule *rule = kv_client_rule(client);
    struct kv_key key;
    if (map == NULL || rule == NULL || kv_key_encode(rule, user_key, &key) != KV_OK) return 0;
    for (const struct kv_partition_info *p = map->partitions; p < map->partitions + map->partition_count; p++)
        if (p->keyspace == rule->keyspace && kv_range_has((struct kv_range){p->from, p->to}, kv_key_slice(&key)))
            return p->id;
    return 0;
}

static uint64_t group_of(const struct string *s)
{
    return (uint64_t)s->partition << 1 | (s->sizes[2] != 0);
}

static int string_order(const void *a, const void *b)
{
    const struct string *left = a, *right = b;
    if (group_of(left) != group_of(right)) return group_of(left) < group_of(right) ? -1 : 1;
    return (left->offset > right->offset) - (left->offset < right->offset);
}

void batch_sort(struct batch *b, const struct kv_client *client)
{
    struct string *strings = (void *)b->strings.data;
    for (size_t i = 0; i < batch_count(b); i++)
        strings[i].partition = partition_of(client, kv_slice(b->bytes.data + strings[i].offset, strings[i].sizes[0]));
    if (batch_count(b) > 0) qsort(strings, batch_count(b), sizeof *strings, string_order);
}

/* Copies the words, and points `args` at the copies. */
static void words_copy(const struct kv_slice *words, size_t count, struct kv_buf *bytes, struct kv_buf *args)
{
    for (size_t i = 0; i < count; i++) kv_buf_append_slice(bytes, words[i]);
    kv_buf_append_u8(bytes, 0);
    for (size_t i = 0, at = 0; i < count && !bytes->failed; at += words[i++].size)
        kv_buf_append(args, &(struct kv_slice){bytes->data + at, words[i].size}, sizeof *words);
}

static void transaction_copy(const struct kv_slice *words, uint32_t key_count, struct kv_buf *bytes,
                             struct kv_buf *args)
{
    struct kv_txn_command commands[GROUP_KEYS];
    struct kv_buf body = {0};
    for (size_t i = 0; i < key_count; i++)
        commands[i] = (struct kv_txn_command){KV_OP_KVPUT, words + PUT_ARGS * i, PUT_ARGS};
    kv_txn_encode(&(struct kv_txn_body){.commands = commands, .command_count = key_count, .flags = KV_TXN_ROLLBACK},
                  &body);
    words_copy((const struct kv_slice[]){words[0], kv_buf_slice(&body)}, 2, bytes, args);
    if (body.failed) bytes->failed = true;
    kv_buf_free(&body);
}

struct batch_group batch_take(struct batch *b, struct kv_buf *bytes, struct kv_buf *args)
{
    assert(b->taken < batch_count(b));
    const struct string *strings = (const void *)b->strings.data, *first = &strings[b->taken];
    struct batch_group group = {.expires = first->sizes[2] != 0};
    struct kv_slice words[PUT_ARGS * GROUP_KEYS];
    size_t count = 0, size = 0;
    do {
        const struct string *s = &strings[b->taken++];
        const uint8_t *at = b->bytes.data + s->offset;
        for (size_t i = 0; i < (group.expires ? PUT_ARGS : 2); at += s->sizes[i++])
            words[count++] = kv_slice(at, s->sizes[i]);
        size += s->sizes[0] + s->sizes[1];
        group.key_count++;
    } while (b->taken < batch_count(b) && group_of(&strings[b->taken]) == group_of(first) &&
             group.key_count < GROUP_KEYS && size < GROUP_BYTES);
    group.op = group.expires ? KV_OP_TXN : KV_OP_MSET;
    if (group.expires) transaction_copy(words, group.key_count, bytes, args);
    else words_copy(words, count, bytes, args);
    if (b->taken < batch_count(b)) return group;
    b->taken = 0;
    kv_buf_clear(&b->strings);
    kv_buf_clear(&b->bytes);
    return group;
}

void batch_free(struct batch *b)
{
    kv_buf_free(&b->strings);
    kv_buf_free(&b->bytes);
}
