#include <stdio.h>
#include <stdlib.h>

#include "server/core/feature.h"
#include "server/core/members.h"
#include "server/request/access/access_impl.h"
#include "server/request/request.h"

/* A node keeps the table's copy of its client.keys, resp.password and resp.users current, so that nodes without such
 * settings admit the same clients. */

enum { RETRY_MS = 250, PUBLISH_BYTES_MAX = 256 << 10, HEX_BYTES = 2 * CHANNEL_KEY_BYTES + 1 };

/* `hex` has room for all keys. */
static bool files_describe(const struct access_state *a, const char *self, char *hex, struct access_table *out)
{
    const struct worker *w = a->w;
    const char *password = w->config->resp_password;
    bool good = true;
    if (password[0] != '\0' || w->config->resp_users[0] != '\0')
        good = access_table_put(out, (struct access_row){ACCESS_ROW_FILE_CLOSED, {self}});
    if (a->publishes_flag_only) return good;
    for (uint32_t i = 0; good && i < w->o.clients->count; i++, hex += HEX_BYTES) {
        keys_hex(w->o.clients->keys[i], hex);
        good = access_table_put(out, (struct access_row){ACCESS_ROW_FILE_KEY, {hex, self}});
    }
    if (good && password[0] != '\0')
        good = access_table_put(out,
                                (struct access_row){ACCESS_ROW_FILE_USER, {USER_DEFAULT, self, ACCESS_ALL, password}});
    for (uint32_t i = 0; good && w->o.users != NULL && i < w->o.users->count; i++) {
        const struct user *u = &w->o.users->list[i];
        const char *keyspace = u->keyspace[0] == '\0' ? ACCESS_ALL : u->keyspace;
        good = access_table_put(out, (struct access_row){ACCESS_ROW_FILE_USER, {u->name, self, keyspace, u->line}});
    }
    return good;
}

static bool published_describe(const struct access_state *a, const char *self, struct access_table *out)
{
    for (uint32_t i = 0; i < a->table.count; i++) {
        const struct access_row *row = &a->table.rows[i];
        if (row->kind < ACCESS_ROW_FILE_CLOSED || strcmp(row->words[row->kind != ACCESS_ROW_FILE_CLOSED], self) != 0)
            continue;
        if (!access_table_put(out, *row)) return false;
    }
    return true;
}

/* Other nodes then still require a password, but know none of this node's. */
static void publish_less(struct access_state *a)
{
    if (!a->publishes_flag_only)
        JOURNAL(a->w->journal, admin, WARN, "files-unpublished", "why=\"%s\" next=\"%s\"",
                "client.keys and resp.users are too large for the cluster's table",
                "give every node these files, or use kvctl user add");
    a->publishes_flag_only = true;
}

static void published(struct request *r, const struct kv_reply *reply)
{
    struct access_state *a = r->owner;
    a->is_publishing = false;
    a->publish_ns = env_now_ns(a->w->env) + KV_MS(RETRY_MS);
    if (reply->err == KV_TOO_BIG) publish_less(a);
}

static void publish(struct access_state *a, const char *self, struct kv_slice files)
{
    if (files.size > PUBLISH_BYTES_MAX) {
        publish_less(a);
        return;
    }
    struct request *r = request_make(a->w);
    if (r == NULL) return;
    struct kv_slice args[2] = {kv_str(self), files};
    r->done = published;
    r->owner = a;
    r->internal = true;
    r->body =
        (struct kv_request){.op = KV_OP_ACCESSFILES, .args = args, .arg_count = 2, .keyspace = KV_KEYSPACE_SYSTEM};
    a->is_publishing = true;
    request_start(r);
}

void publish_tick(struct access_state *a, uint64_t now_ns)
{
    struct worker *w = a->w;
    if (!w->o.publishes_files || a->published_serial == a->serial || a->is_publishing || now_ns < a->publish_ns) return;
    if (!feature_is_known(w) || nodes_version(w) == 0 || w->stopping) return;
    a->publish_ns = now_ns + KV_MS(RETRY_MS);
    char self[16], *hex = calloc(w->o.clients->count + 1, HEX_BYTES);
    struct access_table files = {0}, known = {0};
    struct kv_buf files_text = {0}, known_text = {0};
    (void)snprintf(self, sizeof self, "%u", w->node_id);
    bool good = hex != NULL && files_describe(a, self, hex, &files) && published_describe(a, self, &known);
    access_table_encode(&files, &files_text);
    access_table_encode(&known, &known_text);
    if (good && !files_text.failed && !known_text.failed) {
        if (kv_slice_eq(kv_buf_slice(&files_text), kv_buf_slice(&known_text))) a->published_serial = a->serial;
        else publish(a, self, kv_buf_slice(&files_text));
    }
    kv_buf_free(&files_text);
    kv_buf_free(&known_text);
    access_table_free(&files);
    access_table_free(&known);
    free(hex);
}
