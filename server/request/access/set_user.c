/* ACL SETUSER and ACL DELUSER. The node builds a patch (core/acl/patch.h) from its copy of the table, off the loop
 * because passwords are hashed, and sends it to partition 0. If the copy was out of date, it starts again with the next
 * one. It answers when the nodes that it can reach have the change, so that a client can log in anywhere at once. */
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/net/peer_codec.h"
#include "server/cluster/nodes.h"
#include "server/commands/entry_rules.h"
#include "server/core/acl/patch.h"
#include "server/request/access/access_impl.h"
#include "server/request/request.h"

enum { USER_CHANGES_MAX = 256, TIMEOUT_MS = 30000, CONFIRM_MS = 2000 };

struct change {
    struct kv_list link;
    struct access_state *a;  /* A node that stops during STAGE_BUILDING sets this to nullptr. */
    struct request *request; /* The client's request is nullptr once it has been answered. */
    enum { STAGE_WAITING, STAGE_BUILDING, STAGE_SENT, STAGE_CONFIRMING } stage;
    /* In STAGE_WAITING, the next attempt needs a table of at least this version. In STAGE_CONFIRMING, the other nodes
     * must reach this version, which the change has produced. */
    uint64_t version;
    uint64_t confirm_ns;
    int64_t deleted_count; /* The count is -1 for SETUSER. */
    bool is_anonymous;     /* The client has not logged in. */
    /* During STAGE_BUILDING, the fields below belong to another thread. */
    struct env_work work;
    struct acl_patch patch;
    struct kv_buf why;
    bool is_built;
    char user[KV_NAME_BYTES_MAX + 1];
    uint32_t word_count;
    size_t size;
    struct kv_slice words[]; /* The arguments behind the verb are followed by their bytes. */
};

static void change_free(struct change *c)
{
    acl_patch_free(&c->patch);
    kv_buf_free(&c->why);
    sodium_memzero(c, c->size);
    free(c);
}

static void answer(struct change *c, struct kv_reply reply)
{
    struct request *r = c->request;
    c->request = nullptr;
    c->stage = STAGE_WAITING;
    if (r == nullptr) return;
    request_resume(r, c);
    request_finish(r, &reply);
}

static void refuse(struct change *c, struct kv_slice why)
{
    struct kv_buf line = {};
    kv_buf_append_text(&line, "-ERR ");
    kv_escape(&line, why, KV_ESCAPE_CONTROLS, "");
    kv_buf_append_text(&line, "\r\n");
    answer(c, (struct kv_reply){.err = KV_BAD_ARGUMENT, .value = line.failed ? kv_str("") : kv_buf_slice(&line)});
    kv_buf_free(&line);
}

static void succeed(struct change *c)
{
    char value[32] = "+OK\r\n";
    if (c->deleted_count >= 0) (void)snprintf(value, sizeof value, ":%d\r\n", (int)c->deleted_count);
    answer(c, (struct kv_reply){.applied = KV_APPLIED_YES, .value = kv_str(value)});
}

static void stored(struct request *r, const struct kv_reply *reply)
{
    struct change *c = r->owner;
    struct kv_slice value = reply->value;
    struct resp_value version;
    if (reply->err != KV_OK || resp_next(&value, 0, &version) != KV_OK || version.type != RESP_INTEGER) {
        answer(c, *reply);
        return;
    }
    c->stage = version.number == 0 ? STAGE_WAITING : STAGE_CONFIRMING;
    c->version = version.number == 0 ? c->version + 1 : (uint64_t)version.number;
    c->confirm_ns = env_now_ns(r->w->env) + KV_MS(CONFIRM_MS);
}

static void send_patch(struct change *c)
{
    uint32_t count;
    const struct kv_slice *args = acl_patch_finish(&c->patch, &count);
    struct request *r = args == nullptr ? nullptr : request_make(c->a->w);
    if (r == nullptr) {
        answer(c,
               (struct kv_reply){.err = KV_BUSY, .detail = kv_str("the node is out of memory, or over limit.queue")});
        return;
    }
    r->body =
        (struct kv_request){.op = KV_OP_ACCESSEDIT, .args = args, .arg_count = count, .keyspace = KV_KEYSPACE_DEFAULT};
    r->done = stored;
    r->owner = c;
    c->stage = STAGE_SENT;
    request_start(r);
}

static void build(struct env_work *work)
{
    struct change *c = container_of(work, struct change, work);
    c->is_built = acl_patch_set_user(&c->patch, c->user, c->words + 1, c->word_count - 1, &c->why);
}

/* Begins a patch of the user `default` with what anonymous clients have in a cluster without passwords. */
static void begin_anonymous_user(struct change *c)
{
    if (!acl_patch_begin_user(&c->patch, &c->a->table, USER_DEFAULT)) return;
    acl_patch_put(&c->patch, (struct access_row){ACCESS_ROW_USER, {USER_DEFAULT, ACCESS_NO_PASSWORD}});
    acl_patch_put(&c->patch, (struct access_row){ACCESS_ROW_GRANT, {USER_DEFAULT, ACCESS_ALL, "admin"}});
}

/* The cluster's first password ends the rights of anonymous clients. In Redis a new user leaves `default` alone, so an
 * anonymous client that sets this password keeps its rights, and can go on to set up the other users. */
static void spare_anonymous_clients(struct change *c)
{
    const struct access_row *user = access_table_find(&c->patch.table, ACCESS_ROW_USER, c->user, nullptr);
    if (c->is_anonymous && !access_has_passwords(c->a->w) && strcmp(user->words[1], ACCESS_NO_LOGIN) != 0)
        begin_anonymous_user(c);
}

static void built(struct env_work *work)
{
    struct change *c = container_of(work, struct change, work);
    if (c->a == nullptr) {
        change_free(c);
        return;
    }
    c->a->is_hashing = false;
    if (c->is_built) spare_anonymous_clients(c);
    if (c->is_built && c->request != nullptr) send_patch(c);
    else refuse(c, kv_buf_slice(&c->why));
}

static bool take_name(struct change *c, struct kv_slice name)
{
    if (!kv_name_is_valid(name)) return false;
    (void)snprintf(c->user, sizeof c->user, "%.*s", (int)name.size, (const char *)name.data);
    return true;
}

static void begin_setting(struct change *c)
{
    const struct worker *w = c->a->w;
    if (!take_name(c, c->words[0])) {
        refuse(c, kv_str("A user's name is a letter, then letters, digits, - _ . up to 64 bytes"));
        return;
    }
    if (strcmp(c->user, USER_DEFAULT) == 0 && !access_has_passwords(w)) begin_anonymous_user(c);
    else (void)acl_patch_begin_user(&c->patch, &c->a->table, c->user);
    if (c->patch.table.count == 0) acl_patch_grant_databases(&c->patch, c->user);
    c->stage = STAGE_BUILDING;
    c->a->is_hashing = true;
    w->env->ops->work(w->env, &c->work);
}

static void begin_deleting(struct change *c)
{
    c->deleted_count = 0;
    for (uint32_t i = 0; i < c->word_count; i++) {
        bool is_default = kv_slice_eq(c->words[i], kv_str(USER_DEFAULT));
        if (is_default || i == USERS_MAX) {
            refuse(c, kv_str(is_default ? "The 'default' user cannot be removed" : "There are at most 1024 users"));
            return;
        }
        if (!take_name(c, c->words[i]) || !acl_patch_begin_user(&c->patch, &c->a->table, c->user)) continue;
        c->deleted_count += c->patch.table.count > 0;
        access_table_remove_user(&c->patch.table, c->user);
    }
    if (c->patch.args.size > 0 || c->patch.args.failed) send_patch(c);
    else succeed(c);
}

static bool is_confirmed(const struct worker *w, uint64_t version)
{
    const struct nodes_entry *n;
    for (uint32_t i = 0; w->peers != nullptr && (n = nodes_at(w, i)) != nullptr; i++) {
        if (n->id == w->node_id || !peer_is_heard(w->peers, n->id)) continue;
        const struct peer_beat *beat = peer_latest_beat(w->peers, n->id);
        if (beat != nullptr && beat->access_version < version) return false;
    }
    return access_version(w) >= version;
}

void set_user_tick(struct access_state *a, uint64_t now_ns)
{
    kv_list_each(at, &a->changes)
    {
        struct change *c = container_of(at, struct change, link);
        if (c->stage == STAGE_CONFIRMING && (now_ns >= c->confirm_ns || is_confirmed(a->w, c->version))) succeed(c);
        if (c->stage != STAGE_WAITING) continue;
        if (c->request == nullptr) {
            kv_list_remove(&c->link);
            a->change_count--;
            change_free(c);
        } else if (!a->is_hashing && a->table.version >= c->version) {
            c->version = a->table.version;
            acl_patch_free(&c->patch);
            (c->deleted_count < 0 ? begin_setting : begin_deleting)(c);
        }
    }
}

static void abandon(struct request *r, void *holder)
{
    struct change *c = holder;
    c->request = nullptr;
    if (c->stage == STAGE_SENT || c->stage == STAGE_CONFIRMING) request_doubt(r);
}

void set_user_start(struct request *r, const struct access_caller *caller)
{
    struct access_state *a = r->w->access;
    const struct kv_slice *words = r->body.args + 1;
    uint32_t count = r->body.arg_count - 1;
    size_t size = sizeof(struct change) + count * sizeof *words;
    for (uint32_t i = 0; i < count; i++) size += words[i].size;
    if (request_needs_feature(r, ENTRY_ACCESS_RULES)) return;
    if (size > ACCESS_TABLE_BYTES_MAX) {
        request_fail(r, KV_TOO_BIG, "the rules of a user take at most 16 KiB");
        return;
    }
    struct change *c = a->change_count < USER_CHANGES_MAX ? calloc(1, size) : nullptr;
    if (c == nullptr) {
        request_fail(r, KV_BUSY, "too many changes of users are under way");
        return;
    }
    *c =
        (struct change){.a = a, .request = r, .work = {.run = build, .done = built}, .word_count = count, .size = size};
    c->deleted_count = kv_slice_eq(r->body.args[0], kv_str(ACCESS_SET_USER)) ? -1 : 0;
    c->is_anonymous = caller->kind == CALLER_ANONYMOUS;
    uint8_t *bytes = (uint8_t *)(c->words + count);
    for (uint32_t i = 0; i < count; bytes += words[i++].size) {
        if (words[i].size > 0) memcpy(bytes, words[i].data, words[i].size);
        c->words[i] = kv_slice(bytes, words[i].size);
    }
    r->body.args = nullptr; /* Nothing else may keep the passwords. */
    r->body.arg_count = 0;
    kv_list_append(&a->changes, &c->link);
    a->change_count++;
    request_set_timeout(r, KV_MS(TIMEOUT_MS));
    request_suspend(r, c, abandon);
}

void set_user_free(struct access_state *a)
{
    kv_list_each(at, &a->changes)
    {
        struct change *c = container_of(at, struct change, link);
        if (c->stage == STAGE_BUILDING) c->a = nullptr;
        else change_free(c);
    }
}
