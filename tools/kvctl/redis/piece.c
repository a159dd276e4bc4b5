#include "tools/kvctl/redis/piece.h"

#include <inttypes.h>
#include <stdio.h>

#include "client/base/key.h"
#include "client/base/text.h"
#include "client/wire/resp.h"
#include "storage/format/string_form.h"

enum { PIECE_BYTES = 256 << 10, PIECE_ARGS = 4096, PIECE_COMMANDS = 256 };

static void put(struct piece *p, struct kv_slice arg)
{
    transaction_put(&p->commands, arg);
}

static void put_word(struct piece *p, const char *word)
{
    put(p, kv_str(word));
}

static void put_number(struct piece *p, int64_t number)
{
    char text[21];
    put(p, kv_slice(text, kv_format_i64(number, text)));
}

static void put_id(struct piece *p, struct rdb_id id)
{
    char text[48];
    (void)snprintf(text, sizeof text, "%" PRIu64 "-%" PRIu64, id.ms, id.sequence);
    put_word(p, text);
}

/* Begins a command with its subcommand, which may be NULL, and the key. */
static void command(struct piece *p, enum kv_op op, const char *subcommand)
{
    transaction_command(&p->commands, op, NULL, 0);
    if (subcommand != NULL) put_word(p, subcommand);
    put(p, p->key);
    p->is_appending = false;
}

void piece_clear(struct piece *p)
{
    transaction_clear(&p->commands);
    p->is_appending = false;
}

void piece_begin(struct piece *p, struct kv_slice key, enum rdb_type type)
{
    piece_clear(p);
    p->key = key;
    p->type = type;
    p->has_entries = false;
    command(p, KV_OP_DEL, NULL);
}

static void add_element(struct piece *p, const struct rdb_item *e)
{
    static const enum kv_op ops[RDB_OTHER + 1] = {
        [RDB_LIST] = KV_OP_RPUSH, [RDB_SET] = KV_OP_SADD, [RDB_ZSET] = KV_OP_ZADD, [RDB_HASH] = KV_OP_HSET};
    char score[RESP_DOUBLE_BYTES];
    if (e->time_ms != 0) {
        command(p, KV_OP_HSETEX, NULL);
        put_word(p, "PXAT");
        put_number(p, (int64_t)e->time_ms);
        put_word(p, "FIELDS");
        put_word(p, "1");
    } else if (!p->is_appending) {
        command(p, ops[p->type], NULL);
    }
    p->is_appending = e->time_ms == 0;
    if (p->type == RDB_ZSET) put(p, resp_format_double(e->score, score));
    put(p, e->name);
    if (p->type == RDB_HASH) put(p, e->value);
}

static void add_state(struct piece *p, const struct rdb_item *state)
{
    if (!p->has_entries) { /* a stream without entries can only be created by way of a group */
        command(p, KV_OP_XGROUP, "CREATE");
        put_word(p, "import");
        put_word(p, "0");
        put_word(p, "MKSTREAM");
        command(p, KV_OP_XGROUP, "DESTROY");
        put_word(p, "import");
    }
    command(p, KV_OP_XSETID, NULL);
    put_id(p, state->id);
    put_word(p, "ENTRIESADDED");
    put_number(p, state->count);
    put_word(p, "MAXDELETEDID");
    put_id(p, rdb_id_cmp(state->max_deleted_id, state->id) < 0 ? state->max_deleted_id : state->id);
}

static void add_group(struct piece *p, const struct rdb_item *group)
{
    kv_buf_clear(&p->group);
    kv_buf_append_slice(&p->group, group->name);
    p->commands.failed |= p->group.failed;
    command(p, KV_OP_XGROUP, "CREATE");
    put(p, group->name);
    put_id(p, group->id);
    put_word(p, "ENTRIESREAD");
    put_number(p, group->count);
}

static void add_pending(struct piece *p, const struct rdb_item *pending)
{
    command(p, KV_OP_XCLAIM, NULL);
    put(p, kv_buf_slice(&p->group));
    put(p, pending->name);
    put_word(p, "0");
    put_id(p, pending->id);
    put_word(p, "TIME");
    put_number(p, (int64_t)pending->time_ms);
    put_word(p, "RETRYCOUNT");
    put_number(p, pending->count);
    put_word(p, "FORCE");
    put_word(p, "JUSTID");
}

static void add_string(struct piece *p, const struct rdb_item *part)
{
    bool is_last = part->part_offset + part->name.size >= part->string_bytes;
    if (part->part_offset > 0 && !is_last && piece_trimmed(part->name).size == 0) return; /* a gap is zeros anyway */
    command(p, part->string_bytes == 0 ? KV_OP_SET : KV_OP_SETRANGE, NULL);
    if (part->string_bytes != 0) put_number(p, (int64_t)part->part_offset);
    put(p, part->name);
}

void piece_add(struct piece *p, const struct rdb_item *item)
{
    switch (item->kind) {
    case RDB_ELEMENT: (p->type == RDB_STRING ? add_string : add_element)(p, item); break;
    case RDB_ENTRY:
        command(p, KV_OP_XADD, NULL);
        put_id(p, item->id);
        for (size_t i = 0; i < item->word_count; i++) put(p, item->words[i]);
        p->has_entries = true;
        break;
    case RDB_STATE: add_state(p, item); break;
    case RDB_GROUP: add_group(p, item); break;
    case RDB_CONSUMER:
        command(p, KV_OP_XGROUP, "CREATECONSUMER");
        put(p, kv_buf_slice(&p->group));
        put(p, item->name);
        break;
    case RDB_PENDING: add_pending(p, item); break;
    case RDB_AUX:
    case RDB_KEY:
    case RDB_UNSUPPORTED:
    case RDB_KEY_END: assert(false && "no part of a value");
    }
}

void piece_add_deadline(struct piece *p, uint64_t deadline_ms)
{
    command(p, KV_OP_PEXPIREAT, NULL);
    put_number(p, (int64_t)deadline_ms);
}

bool piece_has_room(const struct piece *p, const struct rdb_item *item)
{
    const struct transaction *t = &p->commands;
    size_t args = t->args.size / sizeof(struct kv_slice);
    if (transaction_count(t) == 0) return true;
    /* Every row that is written repeats the start of the key. */
    size_t key_bytes = p->key.size < KV_SHORT_KEY_BYTES_MAX ? p->key.size : KV_SHORT_KEY_BYTES_MAX;
    return t->bytes + args * key_bytes + item->name.size + item->value.size < PIECE_BYTES && args < PIECE_ARGS &&
           transaction_count(t) < PIECE_COMMANDS;
}

void piece_free(struct piece *p)
{
    transaction_free(&p->commands);
    kv_buf_free(&p->group);
}
