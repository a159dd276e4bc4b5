#include <stdio.h>
#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "client/wire/resp.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/nodes.h"
#include "server/commands/catalog/exec_access.h"
#include "server/request/access/access_impl.h"
#include "server/request/request.h"
#include "storage/format/value.h"

/* This node's copy of the access table. It comes from the local replica of partition 0 or from any other node, and the
 * higher version wins, so clients are checked without partition 0. The copy is kept in the file `access`, followed by
 * its XXH3-64, so that a restarted node enforces it from its first connection on. */

static const char file_name[] = "access", file_new[] = "access.tmp";
enum { CHECKSUM_BYTES = 8, SAVE_RETRY_MS = 1000 };

/* ---- other nodes ---- */

bool access_send(struct worker *w, uint32_t node, struct kv_slice message)
{
    return peer_send_access(w->peers, node, message);
}

/* Slots follow the list of nodes; when that shifts, the table is sent once more. */
static uint64_t *told_version(struct access_state *a, uint32_t index, uint32_t node)
{
    if (a->told[index].node != node) a->told[index].version = 0;
    a->told[index].node = node;
    return &a->told[index].version;
}

static void tell_all(struct access_state *a)
{
    struct worker *w = a->w;
    struct kv_buf message = {0};
    const struct nodes_entry *node;
    a->has_untold = false;
    for (uint32_t i = 0; w->peers != NULL && (node = nodes_at(w, i)) != NULL; i++) {
        uint64_t *told = told_version(a, i, node->id);
        if (*told >= a->table.version || !peer_connected(w->peers, node->id)) continue;
        if (message.size == 0) {
            kv_buf_append_u8(&message, ACCESS_MESSAGE_TABLE);
            access_table_encode(&a->table, &message);
        }
        if (!message.failed && access_send(w, node->id, kv_buf_slice(&message))) *told = a->table.version;
        else a->has_untold = true;
    }
    kv_buf_free(&message);
}

static void set_told(struct access_state *a, uint32_t node, uint64_t version)
{
    const struct nodes_entry *n;
    for (uint32_t i = 0; (n = nodes_at(a->w, i)) != NULL; i++)
        if (n->id == node) *told_version(a, i, node) = version;
}

void access_link_up(struct worker *w, uint32_t node)
{
    set_told(w->access, node, 0); /* it may have lost its disk */
    tell_all(w->access);
}

/* `sender` is the node that has it already, or 0. */
static enum kv_err take(struct access_state *a, struct kv_slice text, uint32_t sender)
{
    uint64_t version; /* Every node sends each version, so most copies are not worth parsing. */
    if (access_table_version(text, &version) && version <= a->table.version) return KV_OK;
    struct access_table table;
    enum kv_err err = access_table_parse(text, &table);
    if (err != KV_OK) return err;
    bool is_newer = table.version > a->table.version;
    if (!is_newer || !limits_rebuild(a, &table)) {
        access_table_free(&table);
        return is_newer ? KV_NO_MEMORY : KV_OK;
    }
    revocation_note(a, &table);
    access_table_free(&a->table);
    rules_forget(a);
    a->table = table;
    a->serial++;
    set_told(a, sender, table.version);
    tell_all(a);
    return KV_OK;
}

void access_receive(struct worker *w, uint32_t node, struct kv_slice message)
{
    if (message.size == 0) return;
    struct kv_slice body = kv_slice(message.data + 1, message.size - 1);
    if (message.data[0] == ACCESS_MESSAGE_USAGE) limits_receive(w->access, body);
    enum kv_err err = message.data[0] == ACCESS_MESSAGE_TABLE ? take(w->access, body, node) : KV_OK;
    if (err != KV_OK) JOURNAL(w->journal, peer, ERROR, "access-unread", "node=%u err=%s", node, kv_err_name(err));
}

/* ---- partition 0 ---- */

enum kv_err access_load(struct worker *w)
{
    struct kv_key key;
    struct kv_slice bytes;
    struct value v;
    enum kv_err err = kv_key_encode(&kv_key_rule_system, kv_str(EXEC_ROW_ACCESS), &key);
    if (err == KV_OK) err = store_get(w->store, STORE_DATA, kv_key_slice(&key), kv_slice(NULL, 0), &bytes);
    if (err == KV_OK) err = value_read(kv_key_slice(&key), bytes, &v);
    if (err == KV_OK) err = take(w->access, v.payload, 0);
    return err == KV_NOT_FOUND ? KV_OK : err;
}

/* ---- the file ---- */

static void save_run(struct disk_request *q)
{
    struct access_state *a = container_of(q, struct access_state, save);
    a->save_err = disk_replace(a->w->o.disk, file_name, file_new, kv_buf_slice(&a->saving));
}

static void save_done(struct disk_request *q, enum kv_err err)
{
    struct access_state *a = container_of(q, struct access_state, save);
    a->is_saving = false;
    kv_buf_free(&a->saving);
    if (err == KV_OK) err = a->save_err;
    if (err == KV_OK) {
        a->saved_version = a->saving_version;
        return;
    }
    a->save_ns = env_now_ns(a->w->env) + KV_MS(SAVE_RETRY_MS);
    JOURNAL(a->w->journal, store, WARN, "access-unsaved", "err=%s", kv_err_name(err));
}

static void save(struct access_state *a, uint64_t now_ns)
{
    uint8_t checksum[CHECKSUM_BYTES];
    if (a->is_saving || a->saved_version >= a->table.version || now_ns < a->save_ns || a->w->poisoned) return;
    access_table_encode(&a->table, &a->saving);
    le64_put(checksum, kv_hash64(kv_buf_slice(&a->saving), 0));
    kv_buf_append(&a->saving, checksum, sizeof checksum);
    if (a->saving.failed) {
        kv_buf_free(&a->saving);
        return;
    }
    a->saving_version = a->table.version;
    a->is_saving = true;
    a->save = (struct disk_request){.done = save_done, .run = save_run};
    a->w->o.disk->ops->work(a->w->o.disk, &a->save);
}

static enum kv_err file_read(struct access_state *a)
{
    enum { BYTES_MAX = ACCESS_TABLE_BYTES_MAX + CHECKSUM_BYTES };
    struct disk *d = a->w->o.disk;
    struct disk_file f;
    uint64_t size = 0;
    size_t got = 0;
    enum kv_err err = d->ops->open(d, file_name, false, &f);
    if (err != KV_OK) return err == KV_NOT_FOUND ? KV_OK : err;
    err = d->ops->size(d, f, &size);
    if (err == KV_OK && (size <= CHECKSUM_BYTES || size > BYTES_MAX)) err = KV_CORRUPT;
    uint8_t *bytes = err == KV_OK ? malloc(size) : NULL;
    if (err == KV_OK) err = bytes == NULL ? KV_NO_MEMORY : d->ops->read(d, f, 0, bytes, size, &got);
    if (err == KV_OK) {
        struct kv_slice text = kv_slice(bytes, size - CHECKSUM_BYTES);
        err = got == size && le64_get(bytes + text.size) == kv_hash64(text, 0) ? take(a, text, 0) : KV_CORRUPT;
    }
    free(bytes);
    (void)d->ops->close(d, f);
    a->saved_version = a->table.version;
    return err;
}

/* ---- life ---- */

enum kv_err access_create(struct worker *w, char *why, size_t why_size)
{
    struct access_state *a = w->access = calloc(1, sizeof *a);
    if (a == NULL) return KV_NO_SPACE;
    a->w = w;
    a->serial = 1;
    kv_list_init(&a->changes);
    enum kv_err err = file_read(a);
    trust_open(a);
    if (err != KV_OK)
        (void)snprintf(why, why_size,
                       "%s/%s, this node's copy of the users, cannot be read: %s; next: delete it, and the node takes "
                       "a new copy from partition 0",
                       w->config->node_data, file_name, disk_error_text(err));
    return err;
}

void access_destroy(struct access_state *a)
{
    if (a == NULL) return;
    admit_free(a);
    set_user_free(a);
    rules_forget(a);
    free(a->limits);
    kv_buf_free(&a->saving);
    kv_buf_free(&a->shown);
    access_table_free(&a->table);
    free(a);
}

void access_tick(struct worker *w, uint64_t now_ns)
{
    struct access_state *a = w->access;
    if (a->has_untold) tell_all(a);
    save(a, now_ns);
    trust_tick(a, now_ns);
    revocation_tick(a);
    admit_tick(a, now_ns);
    set_user_tick(a, now_ns);
    publish_tick(a, now_ns);
    limits_gossip(a, now_ns);
}

uint64_t access_serial(const struct worker *w)
{
    return w->access->serial;
}

uint64_t access_version(const struct worker *w)
{
    return w->access->table.version;
}

uint64_t access_saved_version(const struct worker *w)
{
    return w->access->saved_version;
}

const struct access_table *access_table_of(const struct worker *w)
{
    return &w->access->table;
}

const char *access_setting(const struct worker *w, const char *name)
{
    const struct access_row *row = access_table_find(&w->access->table, ACCESS_ROW_SETTING, name, NULL);
    return row == NULL ? "" : row->words[1];
}

void access_files_changed(struct worker *w)
{
    w->access->serial++;
    w->access->publishes_flag_only = false;
}

void access_version_start(struct request *r)
{
    struct kv_buf value = {0};
    resp_put_integer(&value, (int64_t)r->w->access->saved_version);
    struct kv_reply reply = {.applied = KV_APPLIED_YES, .node = r->w->node_id, .value = kv_buf_slice(&value)};
    request_finish(r, &reply);
    kv_buf_free(&value);
}
