#include "server/protocol/resp/gate_resp_pubsub.h"

#include <ctype.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "server/backup/archive/archive.h"
#include "server/protocol/gateway/host.h"
#include "server/protocol/resp/gate_resp_listener.h"
#include "server/protocol/resp/gate_resp_rights.h"

/* Messages go straight to the connection's output, between whole replies. Invariants:
 * (1) A subscription changes only when all earlier replies are out, so no message overtakes its confirmation.
 * (2) PUBLISH starts only when all earlier commands but other PUBLISHes are answered, so a subscriber that it wakes
 *     finds their writes.
 * (3) A subscriber gets every message that reaches this node, or is disconnected.
 * (4) A standby has no subscribers, because the messages of its primary do not reach it. */

struct resp_subscriber {
    struct subscriber base;
    struct gate *gate;
    bool is_dropped, is_revoked;
    uint64_t access_serial;  /* The user's rights were last checked when access_serial() had this value. */
    struct kv_buf keyspaces; /* access_renew_reads() lists the keyspaces that the user could read then. */
};

static const struct {
    const char *digit, *subscribe, *unsubscribe;
} kinds[PUBSUB_KINDS] = {[PUBSUB_CHANNEL] = {"0", "subscribe", "unsubscribe"},
                         [PUBSUB_PATTERN] = {"1", "psubscribe", "punsubscribe"},
                         [PUBSUB_SHARD_CHANNEL] = {"2", "ssubscribe", "sunsubscribe"}};

static bool must_wait(const struct resp_conn *c)
{
    return c->head != c->tail && !c->in_exec;
}

/* ---- receiving ---- */

static bool has_channels(const struct resp_subscriber *s, const struct acl_rules *rules, enum pubsub_kind kind)
{
    struct kv_buf names = {};
    subscriber_names(&s->base, kind, &names);
    bool has_all = !names.failed;
    struct resp_value name;
    for (struct kv_slice rest = kv_buf_slice(&names); has_all && resp_next(&rest, SIZE_MAX, &name) == KV_OK;)
        has_all = acl_has_channel(rules, name.text, kind == PUBSUB_PATTERN);
    kv_buf_free(&names);
    return has_all;
}

bool resp_pubsub_is_allowed(struct resp_subscriber *s)
{
    if (s->access_serial == access_serial(s->base.w) || s->is_revoked) return !s->is_revoked;
    const struct acl_rules *rules = resp_rules(s->gate);
    s->access_serial = access_serial(s->base.w);
    s->is_revoked = !access_renew_reads(s->base.w, &s->gate->caller, &s->keyspaces);
    for (enum pubsub_kind kind = PUBSUB_CHANNEL; rules != nullptr && kind <= PUBSUB_SHARD_CHANNEL; kind++)
        s->is_revoked |= !has_channels(s, rules, kind);
    return !s->is_revoked;
}

void resp_pubsub_user_changed(struct resp_subscriber *s)
{
    kv_buf_clear(&s->keyspaces);
    s->access_serial = 0;
    s->gate->closing |= !resp_pubsub_is_allowed(s);
}

/* (3): a subscriber that misses a message for lack of a right stays revoked, and the next tick closes it. */
static bool may_hear(struct subscriber *s, uint32_t keyspace)
{
    struct resp_subscriber *self = container_of(s, struct resp_subscriber, base);
    return !self->is_dropped && !self->gate->closing && resp_pubsub_is_allowed(self) &&
           access_allows(s->w, &self->gate->caller, keyspace, RIGHT_READ);
}

/* A notification shows the name of a key. The user must be able to read that key, unless a rule names the channel. */
static bool rules_show(struct gate *g, const struct pubsub_message *m)
{
    const struct acl_rules *rules = m->key == nullptr ? nullptr : resp_rules(g);
    return rules == nullptr || acl_names_channel(rules, m->channel) || resp_rules_show_key(g, m->keyspace, *m->key);
}

static void put_push(const struct resp_conn *c, struct kv_buf *out, int count, const char *what)
{
    const char header[] = {c->protocol == 3 ? RESP_PUSH : RESP_ARRAY, (char)('0' + count), '\r', '\n'};
    kv_buf_append(out, header, sizeof header);
    resp_put_bulk(out, kv_str(what));
}

bool resp_pubsub_drop_if_slow(struct gate *g)
{
    size_t unsent_bytes = host_queued_bytes(g) + resp_conn(g)->own_messages.size;
    if (unsent_bytes <= g->services->output_bytes_max / 2) return false; /* as much again may be on its way */
    JOURNAL(host_worker(g)->journal, client, WARN, "slow-subscriber", "peer=%s:%u unread=%zu reason=limit.output",
            g->peer.host, g->peer.port, host_queued_bytes(g));
    host_drop(g);
    return true;
}

static void deliver(struct subscriber *s, const struct pubsub_message *m, const struct kv_slice *pattern,
                    struct host_shared **copy)
{
    struct resp_subscriber *self = container_of(s, struct resp_subscriber, base);
    struct gate *g = self->gate;
    struct resp_conn *c = resp_conn(g);
    if (!rules_show(g, m)) return;
    self->is_dropped = resp_pubsub_drop_if_slow(g);
    if (self->is_dropped) return;
    struct kv_buf *out = c->in_exec ? &c->own_messages : g->out;
    if (pattern != NULL) {
        put_push(c, out, 4, "pmessage");
        resp_put_bulk(out, *pattern);
    } else {
        put_push(c, out, 3, m->is_sharded ? "smessage" : "message");
    }
    resp_put_bulk(out, m->channel);
    if (c->in_exec) {
        resp_put_bulk(out, m->payload);
        if (out->failed) g->closing = true;
        return;
    }
    char size[21];
    kv_buf_append_u8(out, RESP_BULK);
    kv_buf_append(out, size, kv_format_i64((int64_t)m->payload.size, size));
    kv_buf_append(out, "\r\n", 2);
    host_put_shared(g, m->payload, copy);
    kv_buf_append(out, "\r\n", 2);
    host_touch(g);
}

void resp_pubsub_send_own(struct gate *g)
{
    struct kv_buf *own = &resp_conn(g)->own_messages;
    if (!own->failed) kv_buf_append_slice(g->out, kv_buf_slice(own));
    kv_buf_free(own);
}

static void drop(struct subscriber *s, const char *event)
{
    struct resp_subscriber *self = container_of(s, struct resp_subscriber, base);
    if (self->is_dropped) return;
    JOURNAL(s->w->journal, client, WARN, event, "peer=%s:%u action=\"disconnected\"", self->gate->peer.host,
            self->gate->peer.port);
    self->is_dropped = true;
    host_drop(self->gate);
}

uint32_t resp_pubsub_count(const struct resp_conn *c, enum pubsub_kind kind)
{
    return c->subscriber == NULL ? 0 : c->subscriber->base.counts[kind];
}

size_t resp_pubsub_bytes(const struct resp_subscriber *s)
{
    return sizeof *s + s->base.size_bytes + s->keyspaces.capacity;
}

void resp_pubsub_reset(struct resp_conn *c)
{
    if (c->subscriber == NULL) return;
    subscriber_free(&c->subscriber->base);
    kv_buf_free(&c->subscriber->keyspaces);
    free(c->subscriber);
    c->subscriber = NULL;
}

bool resp_pubsub_intercepts(struct gate *g, const char *name, const struct resp_command *local,
                            const struct kv_slice *args, uint32_t count, struct kv_buf *out)
{
    struct resp_conn *c = resp_conn(g);
    if (local != NULL && local->run == resp_run_reset) resp_pubsub_reset(c);
    if (c->subscriber == NULL || c->protocol == 3) return false;
    if (local != NULL && resp_command_has(local, KV_CMD_SUBSCRIBED)) {
        if (local->run != resp_run_ping) return false;
        put_push(c, out, 2, "pong");
        resp_put_bulk(out, count > 0 ? args[0] : kv_str(""));
        return true;
    }
    char lower[32] = "";
    for (size_t i = 0; name[i] != '\0' && i < sizeof lower - 1; i++) lower[i] = (char)tolower((unsigned char)name[i]);
    resp_put_error(out,
                   "ERR Can't execute '%s': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed "
                   "in this context",
                   lower);
    return true;
}

/* ---- subscribing ---- */

static void put_count(const struct resp_conn *c, enum pubsub_kind kind, struct kv_buf *out)
{
    uint32_t unsharded = resp_pubsub_count(c, PUBSUB_CHANNEL) + resp_pubsub_count(c, PUBSUB_PATTERN);
    resp_put_integer(out, kind == PUBSUB_SHARD_CHANNEL ? resp_pubsub_count(c, kind) : unsharded);
}

static void leave_if_idle(struct resp_conn *c)
{
    for (int kind = 0; kind < PUBSUB_KINDS; kind++)
        if (resp_pubsub_count(c, (enum pubsub_kind)kind) > 0) return;
    resp_pubsub_reset(c);
}

static bool become_subscriber(struct gate *g)
{
    struct resp_conn *c = resp_conn(g);
    if (c->subscriber != NULL) return true;
    c->subscriber = calloc(1, sizeof *c->subscriber);
    if (c->subscriber == NULL) return false;
    c->subscriber->gate = g;
    subscriber_init(&c->subscriber->base, g->services->node);
    c->subscriber->base.hears_own_share = c->is_face;
    c->subscriber->base.may_hear = may_hear;
    c->subscriber->base.deliver = deliver;
    c->subscriber->base.drop = drop;
    return resp_pubsub_is_allowed(c->subscriber);
}

static enum kv_err subscribe_one(struct gate *g, enum pubsub_kind kind, struct kv_slice name)
{
    struct resp_conn *c = resp_conn(g);
    if (!become_subscriber(g)) return KV_NO_MEMORY;
    c->subscriber->base.keyspace = c->keyspace; /* RESP3 and MULTI allow SELECT between subscriptions */
    c->subscriber->base.own_zero = c->zero;
    return subscriber_add(&c->subscriber->base, kind, name);
}

static enum resp_ran subscribe(struct gate *g, enum pubsub_kind kind, const struct kv_slice *names, uint32_t count,
                               struct kv_buf *out)
{
    struct resp_conn *c = resp_conn(g);
    if (must_wait(c)) return RESP_WAITS;
    if (archive_is_standby(resp_worker(g))) { /* A library looks for the primary only when its connection ends. */
        resp_put_error(out, "READONLY this is a standby, which gets no messages; subscribe at the primary");
        g->closing |= !c->in_exec;
        return RESP_RAN;
    }
    enum resp_ran ran = resp_notify_prepare(g, kind, names, count, out);
    if (ran != RESP_RAN || out->size > 0) return ran;
    struct kv_slice name = kv_str(kinds[kind].subscribe);
    struct access_demand demand = {c->keyspace, RIGHT_READ, .counts = true, .words = &name, .word_count = 1};
    if (!c->in_exec && !resp_rights_admit(g, &demand, 1, out)) return RESP_RAN;
    c->is_pushing = !c->in_exec;
    for (uint32_t i = 0; i < count; i++) {
        enum kv_err err = subscribe_one(g, kind, names[i]);
        if (err == KV_OK) {
            put_push(c, out, 3, kinds[kind].subscribe);
            resp_put_bulk(out, names[i]);
            put_count(c, kind, out);
            continue;
        }
        if (err != KV_TOO_BIG) resp_put_error(out, "BUSY out of memory");
        else resp_put_error(out, "ERR the subscriptions of a connection exceed %d MiB", SUBSCRIBER_BYTES_MAX >> 20);
        break;
    }
    leave_if_idle(c);
    return RESP_RAN;
}

static void unsubscribe_one(struct resp_conn *c, enum pubsub_kind kind, const struct kv_slice *name, struct kv_buf *out)
{
    put_push(c, out, 3, kinds[kind].unsubscribe);
    if (name == NULL) resp_put_null(out);
    else resp_put_bulk(out, *name);
    if (name != NULL && c->subscriber != NULL) subscriber_remove(&c->subscriber->base, kind, *name);
    put_count(c, kind, out);
}

static enum resp_ran unsubscribe(struct gate *g, enum pubsub_kind kind, const struct kv_slice *names, uint32_t count,
                                 struct kv_buf *out)
{
    struct resp_conn *c = resp_conn(g);
    if (must_wait(c)) return RESP_WAITS;
    c->is_pushing = !c->in_exec;
    if (count == 0 && resp_pubsub_count(c, kind) == 0) unsubscribe_one(c, kind, NULL, out);
    for (uint32_t i = 0; i < count; i++) unsubscribe_one(c, kind, &names[i], out);
    for (struct kv_slice name;
         count == 0 && c->subscriber != NULL && subscriber_first(&c->subscriber->base, kind, &name);)
        unsubscribe_one(c, kind, &name, out);
    leave_if_idle(c);
    return RESP_RAN;
}

#define SUBSCRIPTION_COMMAND(name, function, kind)                                                                     \
    enum resp_ran resp_run_##name(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)            \
    {                                                                                                                  \
        return function(g, kind, a, n, out);                                                                           \
    }
SUBSCRIPTION_COMMAND(subscribe, subscribe, PUBSUB_CHANNEL)
SUBSCRIPTION_COMMAND(psubscribe, subscribe, PUBSUB_PATTERN)
SUBSCRIPTION_COMMAND(ssubscribe, subscribe, PUBSUB_SHARD_CHANNEL)
SUBSCRIPTION_COMMAND(unsubscribe, unsubscribe, PUBSUB_CHANNEL)
SUBSCRIPTION_COMMAND(punsubscribe, unsubscribe, PUBSUB_PATTERN)
SUBSCRIPTION_COMMAND(sunsubscribe, unsubscribe, PUBSUB_SHARD_CHANNEL)

/* ---- publishing ---- */

static enum resp_ran submit(struct gate *g, enum kv_op op, const struct kv_slice *args, uint32_t count)
{
    struct kv_request request = {.op = op, .args = args, .arg_count = count, .keyspace = resp_conn(g)->keyspace};
    return resp_submit(g, kv_op_info(op), &request) == KV_OK ? RESP_LATER : RESP_WAITS;
}

static enum resp_ran publish(struct gate *g, enum pubsub_kind kind, const struct kv_slice *a, struct kv_buf *out)
{
    struct resp_conn *c = resp_conn(g);
    if (a[1].size > g->services->value_bytes_max) {
        resp_put_error(out, "ERR message exceeds the maximum of %u bytes (limit.value)", g->services->value_bytes_max);
        return RESP_RAN;
    }
    if (c->in_exec) {
        struct pubsub_message m = {c->keyspace, kind == PUBSUB_SHARD_CHANNEL, a[0], .payload = a[1]};
        resp_put_integer(out, pubsub_publish(g->services->node, &m));
        return RESP_RAN;
    }
    /* Here no deadline runs, and a long pipeline does not stand before the messages of others. */
    if (must_wait(c) && (c->publish_end != c->tail || pubsub_is_busy(g->services->node))) return RESP_WAITS;
    struct kv_slice args[] = {kv_str(PUBSUB_FORM_PUBLISH), kv_str(kinds[kind].digit), a[0], a[1]};
    enum resp_ran ran = submit(g, KV_OP_KVPUBLISH, args, 4);
    if (ran == RESP_LATER) c->publish_end = c->tail;
    return ran;
}

enum resp_ran resp_run_publish(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    (void)n;
    return publish(g, PUBSUB_CHANNEL, a, out);
}

enum resp_ran resp_run_spublish(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    (void)n;
    return publish(g, PUBSUB_SHARD_CHANNEL, a, out);
}

/* ---- PUBSUB ---- */

enum resp_ran resp_run_pubsub(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    struct resp_conn *c = resp_conn(g);
    bool sees_all = access_allows(g->services->node, &g->caller, ACCESS_CLUSTER, RIGHT_READ);
    struct pubsub_query q;
    if (!pubsub_query_parse(&q, sees_all ? 0 : c->keyspace, a, n, out)) return RESP_RAN;
    enum resp_ran ran = RESP_RAN;
    if (c->in_exec || c->is_face) pubsub_query_here(g->services->node, q.args, q.arg_count, out);
    else ran = submit(g, KV_OP_KVPUBSUB, q.args, q.arg_count);
    free(q.args);
    return ran;
}
