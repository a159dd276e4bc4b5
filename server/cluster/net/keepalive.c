#include "server/cluster/net/keepalive.h"

#include <assert.h>
#include <poll.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "client/base/endian.h"
#include "client/env/mailbox.h"
#include "client/wire/hello.h"
#include "server/core/address.h"

enum { REDIAL_MS = 1000, LISTS_MAX = 4, BODY_BYTES = 4, ANSWER_BYTES_MAX = 1024 };
enum { CULPRITS_MAX = 8, CULPRIT_WAIT_MS = 1000 };

/* One to each peer. It is dialled ahead, since a handshake could take longer than is left of an election timeout. */
struct connection {
    struct connection *next;
    struct keepalive *k;
    struct keepalive_peer peer;
    bool is_wanted;  /* else it is freed once its socket is closed */
    bool has_socket; /* from connect() to on_close() */
    bool is_writing;
    uint64_t dial_ns;     /* not before */
    uint64_t reported_ns; /* up to when the peer has been told */
    struct env_conn socket;
    struct env_write write;
    struct kv_slice part;
    struct kv_buf out, sending;
    struct channel *channel; /* NULL: not connected */
};

struct peer_list { /* a message of the mailbox */
    uint8_t hello[HELLO_BYTES_MAX];
    size_t hello_size;
    uint32_t count;
    struct keepalive_peer peers[KV_NODES_MAX];
};

struct keepalive {
    struct keepalive_options o;
    _Atomic uint64_t tick_ns; /* of the worker; 0: none yet */
    atomic_bool is_ending;
    struct mailbox *lists;
    struct {
        _Atomic uint64_t hash, until_ns;
    } culprits[CULPRITS_MAX]; /* the latest */
    _Atomic uint32_t culprit_count;
    _Atomic uint64_t unsent_culprit; /* of this node; 0: none */
    atomic_bool is_culprit_sent;
    /* The rest belongs to its thread. */
    struct peer_list list;
    struct connection *connections;
    struct env_timer timer;
    bool is_sending_culprit;
};

/* ---- one connection ---- */

static void disconnect(struct connection *c)
{
    if (c->channel != NULL) channel_wipe(c->channel);
    free(c->channel);
    c->channel = NULL;
    kv_buf_free(&c->out);
    kv_buf_free(&c->sending);
}

static void connection_free(struct connection *c)
{
    struct connection **link = &c->k->connections;
    while (*link != c) link = &(*link)->next;
    *link = c->next;
    disconnect(c);
    free(c);
}

static void hang_up(struct connection *c)
{
    c->k->o.env->ops->close(c->k->o.env, &c->socket);
}

static void on_close(struct env_conn *s, enum kv_err err)
{
    struct connection *c = container_of(s, struct connection, socket);
    (void)err;
    disconnect(c);
    c->has_socket = false;
    if (!c->is_wanted) connection_free(c);
}

static void flush(struct connection *c);

static void check_culprit_sent(struct keepalive *k)
{
    if (!k->is_sending_culprit) return;
    for (const struct connection *c = k->connections; c != NULL; c = c->next)
        if (c->is_writing) return;
    k->is_sending_culprit = false;
    atomic_store(&k->is_culprit_sent, true);
}

static void written(struct env_write *write, enum kv_err err)
{
    struct connection *c = container_of(write, struct connection, write);
    c->is_writing = false;
    kv_buf_clear(&c->sending);
    if (err == KV_OK) flush(c);
    else hang_up(c);
    check_culprit_sent(c->k);
}

static void flush(struct connection *c)
{
    if (c->out.failed) hang_up(c);
    if (c->out.failed || c->is_writing || c->out.size == 0) return;
    struct kv_buf empty = c->sending;
    c->sending = c->out;
    c->out = empty;
    c->part = kv_buf_slice(&c->sending);
    c->write = (struct env_write){.done = written, .parts = &c->part, .part_count = 1};
    c->is_writing = true;
    c->k->o.env->ops->write(c->k->o.env, &c->socket, &c->write);
}

/* The link to the node has checked the rest of its hello. */
static enum kv_err judge(void *context, const uint8_t key[CHANNEL_KEY_BYTES], struct kv_slice payload, const char **why)
{
    const struct connection *c = context;
    (void)payload, (void)why;
    return memcmp(key, c->peer.key, CHANNEL_KEY_BYTES) == 0 ? KV_OK : KV_AUTH;
}

static void on_open(struct env_conn *s, enum kv_err err)
{
    struct connection *c = container_of(s, struct connection, socket);
    struct keepalive *k = c->k;
    void *memory = err == KV_OK ? malloc(channel_memory()) : NULL;
    if (memory == NULL) {
        hang_up(c);
        return;
    }
    struct channel_options o = {.role = CHANNEL_DIAL,
                                .self = k->o.identity,
                                .prologue = kv_str(HELLO_PROLOGUE),
                                .payload = kv_slice(k->list.hello, k->list.hello_size),
                                .judge = judge,
                                .judge_context = c,
                                .frame_bytes_max = ANSWER_BYTES_MAX};
    for (size_t i = 0; i < sizeof o.ephemeral_seed; i += sizeof(uint64_t))
        le64_put(o.ephemeral_seed + i, k->o.env->ops->random(k->o.env));
    c->channel = channel_init(memory, &o);
    channel_start(c->channel, &c->out);
    flush(c);
}

static void on_bytes(struct env_conn *s, struct kv_slice bytes)
{
    struct connection *c = container_of(s, struct connection, socket);
    struct kv_slice ignored;
    enum kv_err err = channel_feed(c->channel, bytes, &c->out);
    while (channel_next(c->channel, &ignored)) continue;
    if (err == KV_OK) flush(c);
    else hang_up(c);
}

static void dial(struct connection *c, uint64_t now_ns)
{
    struct env_addr from = address_dialled_from(c->k->o.config);
    c->socket = (struct env_conn){.on_open = on_open, .on_bytes = on_bytes, .on_close = on_close};
    c->has_socket = true;
    c->dial_ns = now_ns + KV_MS(REDIAL_MS);
    c->k->o.env->ops->connect(c->k->o.env, &c->socket, &c->peer.address, &from);
}

static bool send_frame(struct connection *c, struct kv_slice frame)
{
    if (c->channel == NULL || channel_send(c->channel, &frame, 1) != KV_OK) return false;
    channel_flush(c->channel, &c->out);
    flush(c);
    return true;
}

static void report(struct connection *c, uint64_t since_ns, uint64_t now_ns)
{
    if (c->is_writing) return;
    uint64_t busy_ms = (now_ns - (since_ns > c->reported_ns ? since_ns : c->reported_ns) + KV_MS(1) - 1) / KV_MS(1);
    uint8_t frame[1 + BODY_BYTES] = {KV_FRAME_BUSY};
    le32_put(frame + 1, busy_ms < UINT32_MAX ? (uint32_t)busy_ms : UINT32_MAX);
    if (send_frame(c, kv_slice(frame, sizeof frame))) c->reported_ns = now_ns;
}

bool keepalive_decode(struct kv_slice body, uint64_t *busy_ns)
{
    if (body.size != BODY_BYTES) return false;
    *busy_ns = KV_MS(le32_get(body.data));
    return true;
}

/* ---- its thread ---- */

static void watch(struct env_timer *t)
{
    struct keepalive *k = container_of(t, struct keepalive, timer);
    uint64_t now_ns = env_now_ns(k->o.env), period_ns = k->o.config->raft_heartbeat;
    uint64_t tick_ns = atomic_load_explicit(&k->tick_ns, memory_order_relaxed);
    bool is_busy = tick_ns != 0 && now_ns > tick_ns + period_ns + KV_MS(NODE_TICK_MS);
    for (struct connection *c = k->connections; c != NULL; c = c->next) {
        if (!c->has_socket && now_ns >= c->dial_ns) dial(c, now_ns);
        else if (is_busy && c->is_wanted) report(c, tick_ns, now_ns);
    }
    if (k->list.count > 0) k->o.env->ops->timer_start(k->o.env, t, period_ns);
}

static void follow_list(struct keepalive *k)
{
    bool is_connected[KV_NODES_MAX] = {false};
    for (struct connection *c = k->connections, *next; c != NULL; c = next) {
        next = c->next;
        uint32_t i = 0;
        while (i < k->list.count && (k->list.peers[i].node != c->peer.node || k->list.peers[i].link != c->peer.link))
            i++;
        c->is_wanted = c->is_wanted && i < k->list.count;
        if (c->is_wanted) is_connected[i] = true;
        else if (c->has_socket) hang_up(c);
        else connection_free(c);
    }
    for (uint32_t i = 0; i < k->list.count; i++) {
        struct connection *c = is_connected[i] ? NULL : malloc(sizeof *c);
        if (c == NULL) continue;
        *c = (struct connection){.next = k->connections, .k = k, .peer = k->list.peers[i], .is_wanted = true};
        k->connections = c;
    }
    k->o.env->ops->timer_start(k->o.env, &k->timer, 0);
}

static void send_culprit(struct keepalive *k, uint64_t culprit)
{
    uint8_t frame[1 + sizeof culprit] = {KV_FRAME_CULPRIT};
    le64_put(frame + 1, culprit);
    for (struct connection *c = k->connections; c != NULL; c = c->next)
        if (c->is_wanted) (void)send_frame(c, kv_slice(frame, sizeof frame));
    k->is_sending_culprit = true;
    check_culprit_sent(k);
}

static void on_wake(struct env *e)
{
    struct keepalive *k = e->owner;
    uint64_t culprit = atomic_exchange(&k->unsent_culprit, 0);
    if (culprit != 0) send_culprit(k, culprit);
    mailbox_look(k->lists);
    for (struct kv_buf message = {0}; mailbox_take(k->lists, &message); kv_buf_free(&message)) {
        assert(message.size == sizeof k->list);
        memcpy(&k->list, kv_buf_slice(&message).data, sizeof k->list);
        mailbox_done(k->lists, message.size);
        follow_list(k);
    }
    if (!atomic_load(&k->is_ending)) return;
    e->ops->timer_stop(e, &k->timer);
    if (k->o.ended != NULL) k->o.ended(k->o.context);
}

/* ---- other threads ---- */

static void wake(void *context)
{
    const struct keepalive *k = context;
    k->o.env->ops->wake(k->o.env);
}

struct keepalive *keepalive_create(const struct keepalive_options *o)
{
    struct keepalive *k = calloc(1, sizeof *k);
    if (k == NULL) return NULL;
    k->lists = mailbox_create(&(struct mailbox_options){.messages_max = LISTS_MAX, .wake = wake, .context = k});
    if (k->lists == NULL) {
        free(k);
        return NULL;
    }
    k->o = *o;
    k->timer.fire = watch;
    o->env->owner = k;
    o->env->on_wake = on_wake;
    return k;
}

void keepalive_end(struct keepalive *k)
{
    atomic_store(&k->is_ending, true);
    wake(k);
}

void keepalive_destroy(struct keepalive *k)
{
    if (k == NULL) return;
    for (struct connection *c = k->connections, *next; c != NULL; c = next) {
        next = c->next;
        disconnect(c);
        free(c);
    }
    mailbox_destroy(k->lists);
    free(k);
}

void keepalive_note_tick(struct keepalive *k, uint64_t now_ns)
{
    atomic_store_explicit(&k->tick_ns, now_ns, memory_order_relaxed);
}

bool keepalive_set_peers(struct keepalive *k, struct kv_slice hello, const struct keepalive_peer *peers, uint32_t count)
{
    struct peer_list list = {.hello_size = hello.size, .count = count};
    struct kv_buf message = {0};
    assert(hello.size <= sizeof list.hello && count <= KV_NODES_MAX);
    memcpy(list.hello, hello.data, hello.size);
    memcpy(list.peers, peers, count * sizeof *peers);
    kv_buf_append(&message, &list, sizeof list);
    bool is_sent = !message.failed && mailbox_send(k->lists, &message);
    kv_buf_free(&message);
    return is_sent;
}

void keepalive_report_culprit(struct keepalive *k, uint64_t culprit)
{
    atomic_store(&k->is_culprit_sent, false);
    atomic_store(&k->unsent_culprit, culprit);
    wake(k);
    for (int ms = 0; ms < CULPRIT_WAIT_MS && !atomic_load(&k->is_culprit_sent); ms++) (void)poll(NULL, 0, 1);
}

void keepalive_note_culprit(struct keepalive *k, uint64_t culprit, uint64_t now_ns)
{
    uint32_t at = atomic_fetch_add(&k->culprit_count, 1) % CULPRITS_MAX;
    atomic_store(&k->culprits[at].hash, culprit);
    atomic_store(&k->culprits[at].until_ns, now_ns + KV_MS(KEEPALIVE_CULPRIT_MS));
}

bool keepalive_has_culprit(const struct keepalive *k, const uint64_t *culprit, uint64_t now_ns)
{
    uint32_t count = atomic_load(&k->culprit_count);
    for (uint32_t i = 0; i < count && i < CULPRITS_MAX; i++)
        if (now_ns < atomic_load(&k->culprits[i].until_ns) &&
            (culprit == NULL || *culprit == atomic_load(&k->culprits[i].hash)))
            return true;
    return false;
}
