/* The Redis side of `kvctl migrate --to`: its checkpoints and transactions. */
#include "client/base/text.h"
#include "tools/kvctl/migrate/outbound.h"

constexpr enum kv_op OP_SELECT = KV_OP_NONE; /* The table of operations has no row for SELECT. */

int outbound_failed(struct outbound_database *db)
{
    const struct connection *c = &db->redis;
    if (c->code != EXIT_NO_QUORUM && c->code != EXIT_TIMEOUT) return migration_source_failed(db->o->m, c);
    memcpy(db->o->why, c->why, sizeof c->why);
    return MIGRATION_DISCONNECTED;
}

static uint64_t number_of(struct resp_value field)
{
    uint64_t number = 0;
    return field.type == RESP_BULK && !field.is_null && kv_parse_u64(field.text, &number) ? number : 0;
}

static void text_keep(struct kv_buf *out, struct resp_value field)
{
    kv_buf_clear(out);
    kv_buf_append_slice(out, field.text);
}

int outbound_checkpoint_read(struct outbound_database *db)
{
    struct source *s = &db->o->m->source;
    struct connection *c = &db->redis;
    char text[21];
    struct kv_slice reply, key = kv_str(CHECKPOINT_KEY), number = kv_slice(text, kv_format_i64(db->number, text));
    if (!c->is_open) {
        if (!connection_open(c, &s->shards[0], &s->credentials)) return outbound_failed(db);
        if (db->number != 0 && !connection_call(c, "SELECT", &number, 1, &reply)) {
            connection_close(c);
            return strstr(c->why, "out of range") != NULL ? MIGRATION_REFUSED : outbound_failed(db);
        }
    }
    if (!connection_call(c, "DBSIZE", NULL, 0, &reply)) return outbound_failed(db);
    db->has_keys = reply_take(&reply).number > 0;
    if (!connection_call(c, "HGETALL", &key, 1, &reply)) return outbound_failed(db);
    db->owner = number_of(reply_field(reply, "owner"));
    db->asked = number_of(reply_field(reply, "asked"));
    db->served = number_of(reply_field(reply, "served"));
    db->is_running = number_of(reply_field(reply, "running")) != 0;
    text_keep(&db->cursor, reply_field(reply, "cursor"));
    text_keep(&db->scan_cursor, reply_field(reply, "scan"));
    text_keep(&db->postponed, reply_field(reply, "postponed"));
    text_keep(&db->verified, reply_field(reply, "verified"));
    bool has_failed = db->cursor.failed || db->scan_cursor.failed || db->postponed.failed || db->verified.failed;
    return has_failed ? migration_out_of_memory(db->o->m) : EXIT_OK;
}

void outbound_checkpoint_put(struct outbound_database *db, const char *field, struct kv_slice value)
{
    transaction_command(&db->batch, KV_OP_HSET, (struct kv_slice[]){kv_str(CHECKPOINT_KEY), kv_str(field), value}, 3);
}

void outbound_checkpoint_put_number(struct outbound_database *db, const char *field, uint64_t value)
{
    char text[21];
    outbound_checkpoint_put(db, field, kv_slice(text, kv_format_i64((int64_t)value, text)));
}

/* ---- transactions ---- */

/* Returns MIGRATION_REFUSED for an error that one key may have caused. Any other error is a failure of the server. */
static int error_judge(struct outbound_database *db, struct kv_slice text)
{
    struct kv_slice rest = text, kind = text_split(&rest, ' ');
    bool is_of_key = word_is(kind, "ERR") || word_is(kind, "NOGROUP") || word_is(kind, "BUSYGROUP");
    int code = word_is(kind, "NOPERM")             ? EXIT_AUTH
               : is_of_key || word_is(kind, "OOM") ? EXIT_CONDITION
                                                   : EXIT_NO_QUORUM;
    (void)connection_fail(&db->redis, code, "%.*s", (int)text.size, (const char *)text.data);
    return is_of_key ? migration_refused(db->o->m, text) : outbound_failed(db);
}

/* Sends WATCH for the checkpoint, and fails if its owner has changed. */
static int owner_check(struct outbound_database *db)
{
    struct kv_slice reply, args[] = {kv_str(CHECKPOINT_KEY), kv_str("owner"), kv_str("asked")};
    struct connection *c = &db->redis;
    connection_queue(c, "WATCH", args, 1);
    connection_queue(c, "HMGET", args, 3);
    for (int i = 0; i < 2; i++) {
        if (!connection_reply(c, &reply)) return outbound_failed(db);
        if (reply.data[0] != RESP_ERROR) continue;
        int code = error_judge(db, reply_take(&reply).text);
        return code == MIGRATION_REFUSED ? migration_source_failed(db->o->m, c) : code;
    }
    (void)reply_take(&reply);
    uint64_t owner = number_of(reply_take(&reply));
    db->asked = number_of(reply_take(&reply));
    return owner == db->owner ? EXIT_OK : owner_is_finish(owner) ? MIGRATION_FINISHED : MIGRATION_TAKEN;
}

/* Queues one command of the batch, and returns how many commands of Redis that takes. HSETEX takes two, because
 * Redis 7.4 has field deadlines but lacks that command. */
static uint32_t command_queue(struct connection *c, const struct kv_txn_command *command)
{
    enum { KEY, PXAT, DEADLINE, FIELDS, COUNT, FIELD, VALUE };
    const struct kv_slice *a = command->args;
    if (command->op != KV_OP_HSETEX) {
        connection_queue(c, command->op == OP_SELECT ? "SELECT" : kv_op_info(command->op)->name, a, command->arg_count);
        return 1;
    }
    connection_queue(c, "HSET", (struct kv_slice[]){a[KEY], a[FIELD], a[VALUE]}, 3);
    connection_queue(c, "HPEXPIREAT", (struct kv_slice[]){a[KEY], a[DEADLINE], a[FIELDS], a[COUNT], a[FIELD]}, 5);
    return 2;
}

/* Sends the batch as one MULTI. Sets *is_late if EXEC was aborted because the checkpoint changed after the WATCH. */
static int batch_send(struct outbound_database *db, struct kv_txn_body body, struct key_list *refused, bool *is_late)
{
    struct connection *c = &db->redis;
    struct kv_slice reply;
    uint32_t queued = 1;
    int code = EXIT_OK;
    connection_queue(c, "MULTI", NULL, 0);
    for (uint32_t i = 0; i < body.command_count; i++) queued += command_queue(c, &body.commands[i]);
    connection_queue(c, "EXEC", NULL, 0);
    for (uint32_t i = 0; i <= queued; i++) {
        if (!connection_reply(c, &reply)) return outbound_failed(db);
        if (code == EXIT_OK && reply.data[0] == RESP_ERROR) code = error_judge(db, reply_take(&reply).text);
    }
    bool is_discarded = code != EXIT_OK;
    *is_late = !is_discarded && reply_take(&reply).is_null;
    for (uint32_t i = 0; i < queued - 1 && !*is_late && (code == EXIT_OK || code == MIGRATION_REFUSED); i++) {
        bool has_failed = !is_discarded && reply.size > 0 && reply.data[0] == RESP_ERROR;
        if (has_failed) code = error_judge(db, reply_take(&reply).text);
        else if (!is_discarded) (void)reply_skip(&reply, 1);
        if (refused == NULL || (!has_failed && !is_discarded)) continue;
        assert(queued - 1 == body.command_count);
        key_list_add(refused, body.commands[i].args[0]);
    }
    return code;
}

int outbound_commit(struct outbound_database *db, struct key_list *refused)
{
    int code = db->batch.failed ? migration_out_of_memory(db->o->m) : EXIT_OK;
    for (bool is_late = true; code == EXIT_OK && is_late;) {
        code = migration_must_stop ? MIGRATION_INTERRUPTED : owner_check(db);
        if (code != EXIT_OK || transaction_count(&db->batch) == 0) break;
        code = batch_send(db, transaction_body(&db->batch), refused, &is_late);
    }
    transaction_clear(&db->batch);
    return code;
}

int outbound_checkpoints_delete(struct outbound *o)
{
    struct outbound_database *home = &o->databases[0];
    for (const struct outbound_database *db = home; db <= home + KV_DATABASE_MAX; db++) {
        if (db->owner == 0) continue;
        if (db != home) {
            transaction_command(&home->batch, OP_SELECT, NULL, 0);
            transaction_put_number(&home->batch, db->number);
        }
        transaction_command(&home->batch, KV_OP_DEL, (struct kv_slice[]){kv_str(CHECKPOINT_KEY)}, 1);
    }
    return outbound_commit(home, NULL);
}
