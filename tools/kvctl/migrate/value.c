/* Stores one value in pieces, each a transaction with the checkpoint. The first piece deletes the key, so a run that
 * resumes begins again. */
#include "storage/format/value.h"
#include "client/base/text.h"
#include "server/commands/rdb/reader.h"
#include "tools/kvctl/migrate/migration.h"
#include "tools/kvctl/redis/piece.h"
#include "tools/kvctl/transfer/collection_rows.h"

static void commands_append(struct transaction *txn, const struct kv_txn_command *list, size_t count)
{
    for (const struct kv_txn_command *c = list; c < list + count; c++)
        transaction_command(txn, c->op, c->args, c->arg_count);
}

static void deadline_append(struct transaction *txn, struct kv_slice key, int64_t deadline_ms)
{
    if (deadline_ms <= 0) return;
    transaction_command(txn, KV_OP_PEXPIREAT, &key, 1);
    transaction_put_number(txn, (uint64_t)deadline_ms);
}

static int piece_commit(struct steps *s)
{
    destination_place(s->m, s->d, s->shard, s->at)->progress = 1;
    int code = destination_commit(s->m, s->d, DIVIDE_IF_REFUSED);
    return code == EXIT_OK ? migration_beat(s->m) : code;
}

/* ---- from another keyspace ---- */

struct copier {
    struct collection_exporter exporter;
    struct migration *m;
    struct value_sink *sink;
    struct destination *from;
    struct kv_slice key;
    struct kv_result result; /* of the last read */
    int code;
};

static enum kv_err copier_call(struct collection_exporter *e, enum kv_op op, const struct kv_slice *args,
                               uint32_t count, struct kv_slice *reply)
{
    struct copier *c = container_of(e, struct copier, exporter);
    enum kv_err err = destination_call(c->m, c->from, &(struct kv_txn_command){op, args, count}, &c->result);
    *reply = c->result.value;
    e->version = c->result.version;
    return err;
}

/* The exporter gives a consumer's idle time as every third item, which no command can set. */
static void idle_times_drop(struct kv_slice items, struct kv_buf *out)
{
    for (uint32_t i = 0; items.size > 0; i++) {
        struct kv_slice item = reply_take(&items).text;
        if (i % 3 != 2) resp_put_bulk(out, item);
    }
}

static bool copier_row(struct collection_exporter *e, const char *type, struct kv_slice items)
{
    struct copier *c = container_of(e, struct copier, exporter);
    struct transaction *txn = c->sink->txn;
    struct collection_row row = {.key = c->key, .type = kv_str(type), .items = items};
    struct kv_buf consumers = {0}, list = {0};
    struct kv_arena memory = {0};
    if (kv_slice_eq(kv_slice(type, strcspn(type, "+")), kv_str("stream-consumers"))) {
        idle_times_drop(items, &consumers);
        row.items = kv_buf_slice(&consumers);
    }
    if (txn->bytes > 0 && (transaction_is_full(txn) || items.size > KV_TXN_BYTES_MAX / 16))
        c->code = c->sink->commit(c->sink);
    if (!consumers.failed) collection_row_commands(&row, &list, &memory);
    if (consumers.failed || list.failed) txn->failed = true;
    else commands_append(txn, (const void *)list.data, list.size / sizeof(struct kv_txn_command));
    kv_buf_free(&consumers);
    kv_buf_free(&list);
    kv_arena_free(&memory);
    return c->code == EXIT_OK;
}

int value_export(struct migration *m, struct destination *from, struct kv_slice from_key, struct kv_slice key,
                 struct value_sink *sink)
{
    struct copier c = {
        {.call = copier_call, .row = copier_row, .is_for_rdb = true}, .m = m, .sink = sink, .from = from, .key = key};
    struct kv_slice reply;
    char type[16];
    if (copier_call(&c.exporter, KV_OP_PEXPIRETIME, &from_key, 1, &reply) != KV_OK)
        return migration_judge(m, &c.result);
    int64_t deadline_ms = reply_take(&reply).number;
    enum kv_err err = copier_call(&c.exporter, KV_OP_TYPE, &from_key, 1, &reply);
    struct kv_slice name = reply_take(&reply).text;
    (void)snprintf(type, sizeof type, "%.*s", (int)name.size, (const char *)name.data);
    transaction_command(sink->txn, KV_OP_UNLINK, &key, 1);
    bool is_string = err == KV_OK && strcmp(type, "string") == 0;
    if (is_string) err = copier_call(&c.exporter, KV_OP_STRLEN, &from_key, 1, &reply);
    if (is_string && err == KV_OK && reply_take(&reply).number <= VALUE_WHOLE_BYTES_MAX) {
        err = copier_call(&c.exporter, KV_OP_GET, &from_key, 1, &reply);
        transaction_command(sink->txn, KV_OP_SET, (struct kv_slice[]){key, reply_take(&reply).text}, 2);
    } else if (err == KV_OK && strcmp(type, "none") != 0) { /* it is missing if the write that made it was skipped */
        err = collection_export(&c.exporter, from_key, kv_str(type));
    }
    if (c.code != EXIT_OK) return c.code;
    if (c.result.err == KV_WRONG_TYPE) return MIGRATION_CHANGED;
    if (c.result.err != KV_OK) return kvctl_fail(m->k, &c.result);
    if (err == KV_CONFLICT) return MIGRATION_CHANGED;
    if (err != KV_OK) return migration_out_of_memory(m);
    deadline_append(sink->txn, key, deadline_ms);
    return sink->commit(sink);
}

struct step_sink {
    struct value_sink sink;
    struct steps *steps;
};

static int step_sink_commit(struct value_sink *sink)
{
    return piece_commit(container_of(sink, struct step_sink, sink)->steps);
}

int value_copy(struct steps *s, struct kv_slice key, struct destination *from, struct kv_slice from_key)
{
    struct step_sink to = {{&s->d->txn, step_sink_commit}, s};
    int code = value_export(s->m, from, from_key, key, &to.sink);
    return code == MIGRATION_CHANGED ? collection_export_conflict(s->m->k, from_key) : code;
}

/* ---- from a long argument ---- */

int value_write(struct steps *s, const struct kv_txn_command *c)
{
    enum { PART_BYTES = 1 << 20 };
    struct transaction *txn = &s->d->txn;
    struct kv_slice key = c->args[0], value = c->args[c->op == KV_OP_SETRANGE ? 2 : 1];
    uint64_t start = 0;
    if (c->op == KV_OP_SETRANGE) {
        (void)kv_parse_u64(c->args[1], &start);
    } else {
        transaction_command(txn, KV_OP_SET, (struct kv_slice[]){key, kv_str("")}, 2);
        for (uint32_t i = 2; i < c->arg_count; i++) transaction_put(txn, c->args[i]);
    }
    int code = EXIT_OK;
    /* The end comes first, so that a string over the keyspace's limit is refused before the key changes. */
    for (size_t end = value.size, size; end > 0 && code == EXIT_OK; end -= size) {
        size = end < PART_BYTES ? end : PART_BYTES;
        transaction_command(txn, KV_OP_SETRANGE, &key, 1);
        transaction_put_number(txn, start + end - size);
        transaction_put(txn, kv_slice(value.data + end - size, size));
        code = piece_commit(s);
    }
    return code;
}

/* ---- from the payload of a RESTORE ---- */

struct restorer {
    struct steps *steps;
    struct kv_slice key;
    struct piece piece;
    const char *why; /* a part of the value is left out */
    int code;
};

static void piece_move(struct restorer *r)
{
    if (r->piece.commands.failed) {
        r->steps->d->txn.failed = true;
        return;
    }
    struct kv_txn_body body = transaction_body(&r->piece.commands);
    commands_append(&r->steps->d->txn, body.commands, body.command_count);
    piece_clear(&r->piece);
}

static enum kv_err restorer_item(void *context, const struct rdb_item *item)
{
    struct restorer *r = context;
    if (item->kind == RDB_KEY) {
        piece_begin(&r->piece, r->key, item->type);
    } else if (item->kind == RDB_UNSUPPORTED) {
        r->why = "kvd cannot hold its value";
        piece_begin(&r->piece, r->key, RDB_OTHER);
    } else if (item->kind == RDB_KEY_END) {
        piece_move(r);
    } else {
        bool begins_string = r->piece.type == RDB_STRING && item->part_offset == 0;
        if (!begins_string && !piece_has_room(&r->piece, item)) {
            piece_move(r);
            r->code = piece_commit(r->steps);
        }
        piece_add(&r->piece, item);
    }
    return r->code == EXIT_OK && (r->why == NULL || r->steps->m->skips) ? KV_OK : KV_CLOSED;
}

int value_restore(struct steps *s, const struct kv_txn_command *restore)
{
    struct restorer r = {.steps = s, .key = restore->args[0]};
    struct rdb_reader reader = {.item = restorer_item,
                                .context = &r,
                                .bytes_max = 256 << 20,
                                .whole_bytes_max = VALUE_WHOLE_BYTES_MAX,
                                .input = restore->args[2],
                                .repairs = true};
    int64_t deadline_ms = 0;
    (void)kv_parse_i64(restore->args[1], &deadline_ms);
    enum kv_err err = rdb_read_payload(&reader);
    piece_free(&r.piece);
    if (err == KV_NO_MEMORY) return migration_out_of_memory(s->m);
    if (err == KV_OK) {
        deadline_append(&s->d->txn, r.key, deadline_ms);
        r.code = piece_commit(s);
    }
    if (r.code != EXIT_OK || (err == KV_OK && r.why == NULL)) return r.code;
    transaction_clear(&s->d->txn);
    return migration_refused(s->m, kv_str(r.why != NULL ? r.why : reader.why));
}
