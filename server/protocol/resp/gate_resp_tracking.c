#include <stdlib.h>

#include "client/base/text.h"
#include "client/wire/txn.h"
#include "server/cluster/keyspaces.h"
#include "server/commands/txn/txn_plan.h"
#include "server/protocol/gateway/host.h"
#include "server/protocol/resp/gate_resp_listener.h"
#include "server/protocol/resp/gate_resp_pubsub.h"
#include "server/protocol/resp/gate_resp_rights.h"

/* CLIENT TRACKING. A tracked key or prefix is a subscription. Replies and changes reach this node by different ways:
 * (1) A key is tracked from when its read is submitted, so every later change finds it.
 * (2) An invalidation follows the replies of all commands submitted before it arrived, which may hold the old value.
 * (3) In the default mode sending one ends the tracking of its key, so no command starts while one is queued.
 * (4) The connection's own write invalidates its keys with its reply, and the entry's later report is ignored.
 *     That does not hold for a script, SORT with patterns or a listing: their entry may have the changes of other
 *     clients, and of keys that they do not name.
 * (5) Whatever cannot be tracked or queued becomes a flush. So does the read of a key that a script or SORT does not
 *     name, which is too late for (1) when it becomes known.
 * (6) A command that waits for others is the last one open, and is exempt from (2). So the keys that it reads are
 *     invalidated right after its reply. */
enum { PREFIXES_MAX = 1024, QUEUE_BYTES_MAX = 4 << 20, KEPT_BYTES = 4 << 10, OWN_WRITES = 128 };

struct tracking_options {
    bool is_broadcast, is_opt_in, is_opt_out, is_no_loop;
    int64_t redirect; /* the id of the connection that gets the invalidations; 0: this one */
};

struct entry_id { /* index 0: none */
    uint64_t index;
    uint32_t partition;
};

struct invalidation { /* in the queue its key follows */
    uint64_t after;   /* it is due once the commands below this id are answered */
    struct entry_id entry;
    uint32_t key_size;
    bool is_flush, is_untracked;
};

struct resp_tracking {
    struct subscriber base;
    struct resp_listener *listener;
    struct tracking_options options;
    struct gate *target;      /* of options.redirect; NULL: none, or it has closed */
    struct kv_list in_target; /* resp_conn.redirected */
    uint64_t caching_id; /* of the command that CLIENT CACHING was given for; 0: none */
    uint32_t keyspace;   /* of the tracked keys */
    bool has_keyspaces;  /* they are of several */
    bool owes_flush;     /* after all that is queued, and after the commands below flush_after */
    uint64_t flush_after;
    uint64_t await_end;  /* the id behind that of the latest WAIT */
    uint64_t shared_end; /* likewise, of the latest command whose entry may be shared (4) */
    uint64_t finder_end; /* likewise, of the latest tracked command that may read keys which it does not name */
    struct kv_buf queue;
    struct kv_buf after_blocked;            /* joins the queue when the blocked command is answered */
    struct entry_id own_writes[OWN_WRITES]; /* the latest; one that is forgotten is merely reported again */
    uint32_t own_count;
};

static struct resp_tracking *tracking_of(struct gate *g)
{
    return resp_is_tracking(resp_conn(g)) ? resp_conn(g)->listener->tracking : NULL;
}

/* ---- the queue ---- */

static void queue_flush(struct resp_tracking *t)
{
    if (t->owes_flush && t->flush_after == resp_conn(t->listener->gate)->tail) return;
    struct invalidation flush = {.after = resp_conn(t->listener->gate)->tail, .is_flush = true};
    if (t->queue.size > QUEUE_BYTES_MAX || t->queue.failed) kv_buf_clear(&t->queue);
    kv_buf_append(&t->queue, &flush, sizeof flush);
    if (t->queue.failed) t->listener->gate->closing = true;
    t->owes_flush = true;
    t->flush_after = flush.after;
    host_touch(t->listener->gate);
}

static void queue_key(struct resp_tracking *t, struct kv_slice key, struct entry_id entry)
{
    struct invalidation head = {resp_conn(t->listener->gate)->tail, entry, (uint32_t)key.size, false, false};
    if (t->owes_flush && t->flush_after == head.after) return;
    kv_buf_append(&t->queue, &head, sizeof head);
    kv_buf_append_slice(&t->queue, key);
    if (t->queue.size > QUEUE_BYTES_MAX || t->queue.failed) queue_flush(t);
    host_touch(t->listener->gate);
}

static bool is_own_write(const struct resp_tracking *t, struct entry_id entry)
{
    for (uint32_t i = 0; entry.index != 0 && i < OWN_WRITES && i < t->own_count; i++)
        if (t->own_writes[i].index == entry.index && t->own_writes[i].partition == entry.partition) return true;
    return false;
}

/* Another user's connection must not learn which keys this one reads. */
static bool is_same_user(struct gate *a, struct gate *b)
{
    const struct resp_conn *x = resp_conn(a), *y = resp_conn(b);
    return x->is_authenticated && y->is_authenticated && strcmp(x->user, y->user) == 0 && x->bound == y->bound;
}

static void put_keys(struct gate *to, const struct invalidation *head, struct kv_slice key)
{
    if (head->is_flush) {
        kv_buf_append_text(to->out, resp_conn(to)->protocol == 3 ? "_\r\n" : "$-1\r\n");
        return;
    }
    resp_put_array(to->out, 1);
    resp_put_bulk(to->out, key);
}

#define MESSAGE_INVALIDATE "*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n"
#define PUSH_INVALIDATE    ">2\r\n$10\r\ninvalidate\r\n"

/* As in Redis, a RESP2 connection gets it only while it is subscribed, and as a message. */
static void redirect_one(struct resp_tracking *t, const struct invalidation *head, struct kv_slice key)
{
    struct gate *g = t->listener->gate, *to = t->target;
    if (to == NULL || to->closing) {
        if (resp_conn(g)->protocol != 3) return;
        kv_buf_append_text(g->out, ">2\r\n$21\r\ntracking-redir-broken\r\n");
        resp_put_integer(g->out, t->options.redirect);
    } else if (!is_same_user(g, to)) { /* one of them has logged in again; the cache must be given up */
        g->services->kill(g->services->node, to);
    } else if ((resp_conn(to)->protocol == 3 || resp_conn(to)->subscriber != NULL) && !resp_pubsub_drop_if_slow(to)) {
        bool pushes = resp_conn(to)->protocol == 3;
        kv_buf_append_text(to->out, pushes ? PUSH_INVALIDATE : MESSAGE_INVALIDATE);
        put_keys(to, head, key);
        host_touch(to);
    }
}

static void send_one(struct resp_tracking *t, const struct invalidation *head, struct kv_slice key)
{
    struct gate *g = t->listener->gate;
    if (head->is_flush) {
        subscriber_truncate(&t->base, PUBSUB_KEY, 0);
        if (head->after == t->flush_after) t->owes_flush = false;
    } else if (is_own_write(t, head->entry)) {
        return;
    } else if (!t->options.is_broadcast && !head->is_untracked) {
        if (!subscriber_has(&t->base, PUBSUB_KEY, key)) return; /* it has been told already */
        subscriber_remove(&t->base, PUBSUB_KEY, key);
    }
    if (t->options.redirect != 0) {
        redirect_one(t, head, key);
    } else if (resp_conn(g)->protocol != 3) { /* HELLO 2 left no way to tell it */
        g->closing = true;
    } else {
        kv_buf_append_text(g->out, PUSH_INVALIDATE);
        put_keys(g, head, key);
    }
}

void resp_tracking_send(struct gate *g)
{
    struct resp_tracking *t = tracking_of(g);
    const struct resp_conn *c = resp_conn(g);
    bool only_blocks = (c->blocked != NULL || t->await_end == c->tail) && c->head + 1 == c->tail; /* (6) */
    if (c->blocked == NULL && (t->after_blocked.size > 0 || t->after_blocked.failed)) {
        kv_buf_append_slice(&t->queue, kv_buf_slice(&t->after_blocked));
        if (t->after_blocked.failed || t->queue.failed) g->closing = true;
        kv_buf_free(&t->after_blocked);
        if (g->closing) return;
    }
    while (t->queue.size > 0 && !t->queue.failed) {
        struct invalidation head;
        const uint8_t *at = kv_buf_slice(&t->queue).data;
        memcpy(&head, at, sizeof head);
        if (c->head < head.after && !only_blocks && !MUTANT(invalidation_overtakes)) return;
        send_one(t, &head, kv_slice(at + sizeof head, head.key_size));
        kv_buf_consume(&t->queue, sizeof head + head.key_size);
    }
    kv_buf_shrink(&t->queue, KEPT_BYTES);
}

bool resp_tracking_holds(struct gate *g)
{
    struct resp_tracking *t = tracking_of(g);
    const struct resp_conn *c = resp_conn(g);
    if (c->in_multi && t->caching_id != 0 && t->caching_id + 1 == c->tail) t->caching_id++; /* it lasts until EXEC */
    resp_tracking_send(g);
    return c->head < t->await_end || (!t->options.is_broadcast && t->queue.size > 0);
}

/* ---- changes ---- */

static bool may_read(const struct resp_tracking *t, uint32_t keyspace)
{
    return access_allows(t->base.w, &t->listener->gate->caller, keyspace, RIGHT_READ);
}

/* Without BCAST, a client hears only of keys that it has read. */
static bool may_see(const struct resp_tracking *t, const struct pubsub_message *m)
{
    return !t->options.is_broadcast || resp_rules_show_key(t->listener->gate, m->keyspace, m->payload);
}

static bool must_flush(const struct resp_tracking *t, const struct pubsub_change *change)
{
    uint32_t keyspace = change->message.keyspace;
    if (!t->options.is_broadcast && t->base.counts[PUBSUB_KEY] == 0) return false;
    if (change->is_recheck)
        return t->has_keyspaces || keyspaces_current(t->base.w, t->keyspace) == nullptr || !may_read(t, t->keyspace) ||
               resp_rules(t->listener->gate) != nullptr;
    if (keyspace == 0 || keyspace == t->keyspace) return true;
    return t->has_keyspaces || (t->options.is_broadcast && may_read(t, keyspace));
}

static bool may_hear(struct subscriber *s, uint32_t keyspace)
{
    (void)keyspace; /* deliver() asks for the right */
    return resp_listener_has_room(container_of(s, struct resp_tracking, base)->listener);
}

static void deliver(struct subscriber *s, const struct pubsub_message *m, const struct kv_slice *pattern,
                    struct host_shared **copy)
{
    (void)pattern, (void)copy;
    struct resp_tracking *t = container_of(s, struct resp_tracking, base);
    const struct pubsub_change *change = (const void *)m;
    if (change->is_flush) {
        if (must_flush(t, change)) queue_flush(t);
    } else if (may_read(t, m->keyspace) && may_see(t, m)) {
        queue_key(t, m->payload, (struct entry_id){change->index, change->partition});
    }
}

void resp_tracking_user_changed(struct gate *g)
{
    struct resp_tracking *t = tracking_of(g);
    if (t->options.is_broadcast || t->base.counts[PUBSUB_KEY] > 0) queue_flush(t);
}

/* ---- the connection's own commands ---- */

bool resp_tracking_admits(struct gate *g, struct kv_request *request, struct kv_buf *out)
{
    request->level = KV_LEVEL_LINEARIZABLE; /* a follower may return a value after its invalidation was sent */
    if (kv_op_writes(request->op) || resp_ap_keyspace(g) == NULL) return true;
    resp_put_error(out, "ERR reads of an AP keyspace cannot be tracked; next: CLIENT TRACKING OFF");
    return false;
}

static void invalidate_own(struct resp_tracking *t, const struct kv_txn_command *c)
{
    if (!kv_op_writes(c->op) || t->options.is_no_loop) return;
    if (kv_op_has(c->op, KV_CMD_FLUSH)) queue_flush(t);
    struct kv_keys keys = kv_op_key_args(kv_op_info(c->op), c->args, c->arg_count);
    for (uint32_t i = 0; i < keys.count; i++) {
        struct kv_slice key = kv_keys_at(&keys, i);
        if (subscriber_has(&t->base, PUBSUB_KEY, key) || subscriber_prefix_of(&t->base, key, false, NULL))
            queue_key(t, key, (struct entry_id){0});
    }
}

static void invalidate_after_blocked(struct resp_tracking *t, struct kv_slice key)
{
    if (t->options.is_broadcast && !subscriber_prefix_of(&t->base, key, false, NULL)) return;
    struct invalidation head = {
        .after = resp_conn(t->listener->gate)->tail, .key_size = (uint32_t)key.size, .is_untracked = true};
    kv_buf_append(&t->after_blocked, &head, sizeof head);
    kv_buf_append_slice(&t->after_blocked, key);
}

static void track_reads(struct resp_tracking *t, const struct kv_txn_command *c, uint32_t keyspace)
{
    if (!kv_op_reads(c->op) && !kv_op_is_script(c->op)) return;
    if (!may_read(t, keyspace)) return; /* the read is refused, and must not learn when its key changes */
    if (!t->options.is_broadcast && t->base.counts[PUBSUB_KEY] == 0) t->has_keyspaces = false;
    else if (keyspace != t->keyspace) t->has_keyspaces = true;
    t->keyspace = keyspace;
    struct kv_keys keys = kv_op_key_args(kv_op_info(c->op), c->args, c->arg_count);
    for (uint32_t i = 0; i < keys.count; i++) {
        struct kv_slice key = kv_keys_at(&keys, i);
        if (resp_conn(t->listener->gate)->blocked != NULL) invalidate_after_blocked(t, key);
        else if (!t->options.is_broadcast && subscriber_add(&t->base, PUBSUB_KEY, key) != KV_OK) queue_flush(t);
    }
}

void resp_tracking_submitted(struct gate *g, const struct kv_request *request)
{
    struct resp_tracking *t = tracking_of(g);
    struct kv_arena arena = {0};
    struct kv_txn_command single = {request->op, request->args, request->arg_count};
    struct kv_txn_body body = {.commands = &single, .command_count = 1};
    if (kv_op_route(request->op) == KV_CMD_ROUTE_TXN && !kv_op_is_redis(request->op)) { /* EXEC */
        if (kv_txn_decode(request->args[1], &arena, &body) != KV_OK) {
            body.command_count = 0;
            queue_flush(t);
        }
    } else if (kv_op_route(request->op) == KV_CMD_ROUTE_AWAIT) {
        t->await_end = resp_conn(g)->tail;
        return;
    } else if (!kv_op_is_redis(request->op) && kv_op_route(request->op) != KV_CMD_ROUTE_KEYS) {
        return;
    }
    bool was_named = t->caching_id != 0 && t->caching_id + 1 == resp_conn(g)->tail;
    bool tracks = t->options.is_opt_in ? was_named : !(t->options.is_opt_out && was_named);
    for (uint32_t i = 0; i < body.command_count; i++) {
        const struct kv_txn_command *c = &body.commands[i];
        if (txn_finds_keys(c)) t->shared_end = resp_conn(g)->tail;
        if (txn_finds_keys(c) && tracks) t->finder_end = resp_conn(g)->tail;
        invalidate_own(t, c);
        if (tracks) track_reads(t, c, request->keyspace);
    }
    kv_arena_free(&arena);
}

void resp_tracking_written(struct gate *g, const struct kv_reply *reply)
{
    struct resp_tracking *t = tracking_of(g);
    if (reply->index != 0 && reply->id >= t->shared_end)
        t->own_writes[t->own_count++ % OWN_WRITES] = (struct entry_id){reply->index, reply->partition};
}

void resp_tracking_read_undeclared(struct gate *g, uint64_t id)
{
    struct resp_tracking *t = tracking_of(g);
    if (t != NULL && !t->options.is_broadcast && id < t->finder_end) queue_flush(t); /* (5) */
}

/* ---- CLIENT TRACKING ---- */

size_t resp_tracking_bytes(const struct resp_tracking *t)
{
    return sizeof *t + t->base.size_bytes + budget_buffer_bytes(&t->queue) + budget_buffer_bytes(&t->after_blocked);
}

void resp_tracking_end(struct resp_listener *l)
{
    if (l->tracking == NULL) return;
    kv_list_remove(&l->tracking->in_target);
    subscriber_free(&l->tracking->base);
    kv_buf_free(&l->tracking->queue);
    kv_buf_free(&l->tracking->after_blocked);
    free(l->tracking);
    l->tracking = NULL;
}

void resp_tracking_target_closed(struct resp_conn *c)
{
    for (struct kv_list *at; (at = kv_list_pop(&c->redirected)) != NULL;)
        container_of(at, struct resp_tracking, in_target)->target = NULL;
}

int64_t resp_tracking_redirect(const struct resp_conn *c)
{
    return resp_is_tracking(c) ? c->listener->tracking->options.redirect : -1;
}

struct search {
    uint64_t id;
    struct gate *found;
};

static bool search_visit(void *context, struct gate *g)
{
    struct search *s = context;
    if (g->id == s->id && !g->closing) s->found = g;
    return s->found == NULL;
}

static struct gate *find_target(struct gate *g, int64_t id)
{
    struct search s = {.id = (uint64_t)id};
    if (id != 0) g->services->connections(g->services->node, "resp", search_visit, &s);
    return s.found != NULL && is_same_user(g, s.found) ? s.found : NULL;
}

static void set_options(struct resp_tracking *t, struct tracking_options options)
{
    t->options = options;
    t->target = find_target(t->listener->gate, options.redirect);
    kv_list_remove(&t->in_target);
    if (t->target != NULL) kv_list_append(&resp_conn(t->target)->redirected, &t->in_target);
}

#define NO_TARGET                                                                                                      \
    "The client ID you want redirect to does not exist on this node, or is another user's; next: open both "           \
    "connections to one node"

/* Returns NULL, or the error. */
static const char *options_parse(const struct kv_slice *a, uint32_t n, struct tracking_options *out, uint32_t *prefixes)
{
    for (uint32_t i = 1; i < n; i++) {
        if (resp_word(a[i], "BCAST")) out->is_broadcast = true;
        else if (resp_word(a[i], "OPTIN")) out->is_opt_in = true;
        else if (resp_word(a[i], "OPTOUT")) out->is_opt_out = true;
        else if (resp_word(a[i], "NOLOOP")) out->is_no_loop = true;
        else if (resp_word(a[i], "PREFIX") && i + 1 < n) i++, ++*prefixes;
        else if (!resp_word(a[i], "REDIRECT") || ++i == n) return "syntax error";
        else if (out->redirect != 0) return "A client can only redirect to a single other client";
        else if (!kv_parse_i64(a[i], &out->redirect)) return "value is not an integer or out of range";
        else if (out->redirect == 0) return NO_TARGET;
    }
    return resp_word(a[0], "ON") || resp_word(a[0], "OFF") ? NULL : "syntax error";
}

static const char *options_check(struct gate *g, struct tracking_options o, uint32_t prefixes)
{
    const struct resp_tracking *t = tracking_of(g);
    if (prefixes > 0 && !o.is_broadcast) return "PREFIX option requires BCAST mode to be enabled";
    if (t != NULL && t->options.is_broadcast != o.is_broadcast)
        return "You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it "
               "with a different mode.";
    if (o.is_broadcast && (o.is_opt_in || o.is_opt_out)) return "OPTIN and OPTOUT are not compatible with BCAST";
    if (o.is_opt_in && o.is_opt_out) return "You can't specify both OPTIN mode and OPTOUT mode";
    if (t != NULL && ((o.is_opt_in && t->options.is_opt_out) || (o.is_opt_out && t->options.is_opt_in)))
        return "You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it "
               "with a different mode.";
    if (prefixes + (t == NULL ? 0 : t->base.counts[PUBSUB_PREFIX]) > PREFIXES_MAX)
        return "a connection tracks at most 1024 prefixes";
    if (o.redirect != 0 && find_target(g, o.redirect) == NULL) return NO_TARGET;
    if (o.redirect == 0 && resp_conn(g)->protocol != 3) return "client tracking needs RESP3 or REDIRECT; next: HELLO 3";
    return resp_ap_keyspace(g) == NULL ? NULL : "an AP keyspace has no order of changes, and cannot be tracked";
}

static bool prefix_add(struct subscriber *s, struct kv_slice prefix, struct kv_buf *out)
{
    enum { SHOWN_BYTES = 100 };
    struct kv_slice other;
    if (!subscriber_has(s, PUBSUB_PREFIX, prefix) && subscriber_prefix_of(s, prefix, true, &other)) {
        resp_put_error(out,
                       "ERR Prefix '%.*s' overlaps with an existing prefix '%.*s'. Prefixes for a single client "
                       "must not overlap.",
                       prefix.size < SHOWN_BYTES ? (int)prefix.size : SHOWN_BYTES, (const char *)prefix.data,
                       other.size < SHOWN_BYTES ? (int)other.size : SHOWN_BYTES, (const char *)other.data);
        return false;
    }
    enum kv_err err = subscriber_add(s, PUBSUB_PREFIX, prefix);
    if (err == KV_TOO_BIG) resp_put_error(out, "ERR the prefixes exceed %d MiB", SUBSCRIBER_BYTES_MAX >> 20);
    else if (err != KV_OK) resp_put_error(out, "BUSY out of memory");
    return err == KV_OK;
}

/* Adds all, or none. Without any, a new connection tracks every key. */
static bool prefixes_add(struct subscriber *s, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    uint32_t before = s->counts[PUBSUB_PREFIX];
    bool is_ok = true;
    for (uint32_t i = 1; i < n && is_ok; i++)
        if (resp_word(a[i], "PREFIX")) is_ok = prefix_add(s, a[++i], out);
    if (is_ok && s->counts[PUBSUB_PREFIX] == 0) is_ok = prefix_add(s, kv_str(""), out);
    if (!is_ok) subscriber_truncate(s, PUBSUB_PREFIX, before);
    return is_ok;
}

static bool tracking_begin(struct resp_listener *l, struct kv_buf *out)
{
    struct resp_tracking *t = l->tracking = calloc(1, sizeof *t);
    if (t != NULL) {
        subscriber_init(&t->base, resp_worker(l->gate));
        t->base.may_hear = may_hear;
        t->base.deliver = deliver;
        t->listener = l;
        t->keyspace = resp_conn(l->gate)->keyspace;
        if (subscriber_add(&t->base, PUBSUB_FLUSHES, kv_str(PUBSUB_FLUSHES_NAME)) == KV_OK) return true;
    }
    resp_put_error(out, "BUSY out of memory");
    return false;
}

static bool rules_cover(struct gate *g, struct kv_slice prefix, struct kv_buf *out)
{
    struct kv_slice word = kv_str("tracking");
    struct acl_call call = {acl_command_find(kv_str("client")), &word, 1, .prefix_access = ACL_READS, .prefix = prefix};
    return resp_rules_allow(g, call, resp_selection(resp_conn(g)), out);
}

/* BCAST needs no later read, so it is admitted as a subscription is. */
static bool broadcast_admit(struct gate *g, const struct kv_slice *a, uint32_t n, uint32_t prefixes, struct kv_buf *out)
{
    for (uint32_t i = 1; i < n; i++)
        if (resp_word(a[i], "PREFIX") && !rules_cover(g, a[++i], out)) return false;
    if (prefixes == 0 && !resp_is_tracking(resp_conn(g)) && !rules_cover(g, kv_str(""), out)) return false;
    struct kv_slice name = kv_str("CLIENT TRACKING");
    struct access_demand demand = {resp_conn(g)->keyspace, RIGHT_READ, .counts = true, .words = &name, .word_count = 1};
    return resp_rights_admit(g, &demand, 1, out);
}

enum resp_ran resp_tracking_run(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    struct resp_conn *c = resp_conn(g);
    struct tracking_options options = {0};
    uint32_t prefixes = 0;
    bool turns_on = resp_word(a[0], "ON"), was_on = resp_is_tracking(c);
    const char *error = options_parse(a, n, &options, &prefixes);
    if (error == NULL && turns_on) error = options_check(g, options, prefixes);
    if (error == NULL && turns_on && c->in_exec) error = "CLIENT TRACKING ON is not allowed inside a transaction";
    if (error != NULL) {
        resp_put_error(out, "ERR %s", error);
        return RESP_RAN;
    }
    if (c->head != c->tail && !c->in_exec) return RESP_WAITS;
    if (turns_on) {
        struct resp_listener *l = resp_listener_has_cluster(g, out) ? resp_listener_of(g, out) : NULL;
        if (l == NULL) return RESP_RAN;
        if (!resp_listener_is_ready(l, CHANGES_KEYS)) return RESP_WAITS;
        if (options.is_broadcast && !broadcast_admit(g, a, n, prefixes, out)) return RESP_RAN;
        if ((!was_on && !tracking_begin(l, out)) ||
            (options.is_broadcast && !prefixes_add(&l->tracking->base, a, n, out))) {
            if (!was_on) resp_tracking_end(l);
            return RESP_RAN;
        }
        set_options(l->tracking, options);
    } else if (was_on) {
        resp_tracking_end(c->listener);
    }
    resp_put_status(out, "OK");
    return RESP_RAN;
}

void resp_tracking_caching(struct gate *g, struct kv_slice word, struct kv_buf *out)
{
    struct resp_tracking *t = tracking_of(g);
    bool is_yes = resp_word(word, "YES");
    if (t == NULL) {
        resp_put_error(out, "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or "
                            "OPTOUT mode enabled");
    } else if (!is_yes && !resp_word(word, "NO")) {
        resp_put_error(out, "ERR syntax error");
    } else if (is_yes ? !t->options.is_opt_in : !t->options.is_opt_out) {
        resp_put_error(out, "ERR CLIENT CACHING %s is only valid when tracking is enabled in %s mode.",
                       is_yes ? "YES" : "NO", is_yes ? "OPTIN" : "OPTOUT");
    } else if (resp_conn(g)->in_exec) { /* it runs after the reads that it is meant for */
        resp_put_error(out, "ERR CLIENT CACHING has no effect inside a transaction; next: send it before MULTI");
        queue_flush(t);
    } else {
        t->caching_id = resp_conn(g)->tail + 1;
        resp_put_status(out, "OK");
    }
}

void resp_tracking_info(struct gate *g, struct kv_buf *out)
{
    const struct resp_tracking *t = tracking_of(g);
    struct tracking_options o = t == NULL ? (struct tracking_options){0} : t->options;
    bool is_named = t != NULL && t->caching_id != 0 && t->caching_id == resp_conn(g)->tail;
    const struct {
        const char *name;
        bool is_set;
    } flags[] = {{"off", t == NULL},
                 {"on", t != NULL},
                 {"bcast", o.is_broadcast},
                 {"optin", o.is_opt_in},
                 {"caching-yes", o.is_opt_in && is_named},
                 {"optout", o.is_opt_out},
                 {"caching-no", o.is_opt_out && is_named},
                 {"noloop", o.is_no_loop},
                 {"broken_redirect", o.redirect != 0 && t->target == NULL}};
    size_t count = 0;
    for (size_t i = 0; i < sizeof flags / sizeof flags[0]; i++) count += flags[i].is_set;
    resp_put_map(out, 3);
    resp_put_bulk(out, kv_str("flags"));
    resp_put_set(out, count);
    for (size_t i = 0; i < sizeof flags / sizeof flags[0]; i++)
        if (flags[i].is_set) resp_put_bulk(out, kv_str(flags[i].name));
    resp_put_bulk(out, kv_str("redirect"));
    resp_put_integer(out, resp_tracking_redirect(resp_conn(g)));
    resp_put_bulk(out, kv_str("prefixes"));
    resp_put_array(out, t == NULL ? 0 : t->base.counts[PUBSUB_PREFIX]);
    if (t != NULL) subscriber_names(&t->base, PUBSUB_PREFIX, out);
}
