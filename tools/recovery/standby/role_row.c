#include "tools/recovery/standby/role_row.h"

#include "server/commands/txn/txn_step.h"

enum kv_err role_read(struct archive_link *l, struct role_row *row)
{
    enum kv_err err = archive_note_swap(l, ARCHIVE_NOTE_STANDBY, kv_str(""), nullptr, &row->bytes);
    if (err != KV_OK || role_decode(kv_buf_slice(&row->bytes), &row->role)) return err;
    return archive_fail(l, KV_VERSION, "the cluster's role does not parse; next: use the kvctl of the nodes' version");
}

/* An unanswered write may have happened, so the same one is sent until it is answered. */
enum kv_err role_write(struct archive_link *l, struct role_row *row, struct kv_slice changes)
{
    struct role *r = &row->role;
    struct env *env = kv_client_env(l->client);
    struct kv_key key;
    struct archive_call c = {
        .op = KV_OP_ARCHIVENOTE, .arg_count = changes.size > 0 ? 4 : 3, .patience_ms = ARCHIVE_PATIENCE_MS};
    r->heard_ms = kv_client_wall_ms(l->client);
    r->token = env->ops->random(env);
    role_encode(r, &c.own);
    archive_note_key(ARCHIVE_NOTE_STANDBY, &key);
    c.args[0] = kv_key_slice(&key);
    c.args[1] = kv_buf_slice(&row->bytes);
    c.args[2] = kv_buf_slice(&c.own);
    c.args[3] = changes;
    enum kv_err err = archive_call_run(l, &c);
    if (err == KV_OK && !kv_slice_eq(kv_buf_slice(&c.reply), c.args[2]))
        err = archive_fail(l, KV_CONDITION, "a promotion, or another process, has taken the cluster over");
    if (err == KV_OK) {
        kv_buf_free(&row->bytes);
        row->bytes = c.reply;
        c.reply = (struct kv_buf){};
    }
    archive_call_free(&c);
    return err;
}

void role_change_put(struct kv_buf *changes, const char *name, struct kv_slice payload)
{
    struct kv_key key;
    archive_note_key(name, &key);
    struct store_row row = {.class = STORE_DATA, .key = kv_key_slice(&key), .value = payload};
    txn_change_put(changes, &(struct store_op){.kind = payload.size > 0 ? STORE_PUT : STORE_DELETE, .row = row});
}

enum kv_err role_write_changes(struct archive_link *l, struct role_row *row, struct kv_buf *changes)
{
    enum kv_err err = changes->failed ? archive_no_memory(l) : role_write(l, row, kv_buf_slice(changes));
    kv_buf_free(changes);
    return err;
}

void role_close(struct role_row *row)
{
    kv_buf_free(&row->bytes);
    row->role = (struct role){.state = ROLE_PRIMARY};
}

enum kv_err role_require_primary(struct archive_link *l, const char *refusal)
{
    struct role_row row = {};
    enum kv_err err = role_read(l, &row);
    if (err == KV_OK && role_is_read_only(&row.role))
        err = archive_fail(l, KV_CONDITION, "%s: the cluster is a standby; next: name the primary's nodes", refusal);
    role_close(&row);
    return err;
}

enum kv_err role_waive_archiver(struct archive_link *l)
{
    struct role_row row = {};
    enum kv_err err = role_read(l, &row);
    if (err == KV_OK && row.role.state == ROLE_PRIMARY && row.role.wants_archiver) {
        row.role.wants_archiver = false;
        err = role_write(l, &row, kv_str(""));
    }
    role_close(&row);
    return err;
}
