#include <stdio.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "tests/sim/workloads/workload_redis.h"

/* Clients that cache what they read, with CLIENT TRACKING in both modes, beside a writer that uses plain commands,
 * MULTI, scripts and FLUSHDB. The clients also subscribe to keyspace notifications. Checked:
 * (1) Once writes have ended, every cached value is the stored one or is invalidated within a few seconds.
 * (2) A key that is incremented once gives at most one event on a connection, and one that is never written gives
 *     none. */
enum { CLIENTS = 3, KEYS = 24, OPEN_MAX = 8, COUNTERS_MAX = 4096, TIMEOUT_MS = 3000, AUDITS = 4, AUDIT_MS = 2000 };
enum { ABSENT = -1, UNCACHED = -2 };
enum { ASKED_PING = KEYS, ASKED_SETUP }; /* beside the numbers of keys */

struct link { /* frees itself when it has closed */
    struct env_conn conn;
    struct client *client; /* NULL: abandoned */
    struct kv_buf in, out; /* `out` is empty unless a write is under way */
    struct env_write write;
    struct kv_slice part;
};

struct client {
    struct caching *all;
    struct sim_event next;
    struct link *link;
    bool is_open;
    uint64_t heard_ns;
    int64_t cache[KEYS];
    uint32_t asked[OPEN_MAX], asked_count;
    bool has_event[COUNTERS_MAX];
};

struct caching {
    struct workload_context *x;
    struct env *env;
    struct client clients[CLIENTS];
    struct sim_redis *writer;
    struct sim_event next;
    uint32_t keyspace, counters, writes, audits, audited_key;
    bool is_configured, is_stopped, is_auditing, is_done;
    int64_t stored[KEYS];
};

static char letter_of(uint32_t key)
{
    return (char)('a' + key);
}

static int64_t number_of(const struct resp_value *v)
{
    int64_t number = ABSENT;
    if (!v->is_null) (void)kv_parse_i64(v->text, &number);
    return number;
}

/* ---- caching clients ---- */

static void flush_cache(struct client *c)
{
    for (uint32_t key = 0; key < KEYS; key++) c->cache[key] = UNCACHED;
}

static void disconnect(struct client *c)
{
    flush_cache(c);
    memset(c->has_event, 0, sizeof c->has_event); /* the next node may not have fetched them yet */
    c->asked_count = 0;
    c->is_open = false;
    if (c->link == NULL) return;
    c->link->client = NULL;
    c->all->env->ops->close(c->all->env, &c->link->conn);
    c->link = NULL;
}

static void on_written(struct env_write *w, enum kv_err err)
{
    (void)err; /* on_close reports it */
    kv_buf_clear(&container_of(w, struct link, write)->out);
}

static void send_asked(struct client *c)
{
    struct link *k = c->link;
    k->part = kv_buf_slice(&k->out);
    k->write = (struct env_write){.done = on_written, .parts = &k->part, .part_count = 1};
    c->all->env->ops->write(c->all->env, &k->conn, &k->write);
}

static void ask(struct client *c, uint32_t what, const char *line)
{
    assert(c->asked_count < OPEN_MAX);
    c->asked[c->asked_count++] = what;
    kv_buf_printf(&c->link->out, "%s\n", line);
}

static void event_came(struct client *c, struct kv_slice key)
{
    uint64_t counter = UINT64_MAX;
    if (key.size > 1) (void)kv_parse_u64(kv_slice(key.data + 1, key.size - 1), &counter);
    c->all->x->checked++;
    if (counter >= c->all->counters || c->has_event[counter])
        workload_fail(c->all->x, "an event of %.*s is repeated or invented", (int)key.size, (const char *)key.data);
    else c->has_event[counter] = true;
}

/* `last` is the last value inside the push. */
static void push_came(struct client *c, struct kv_slice kind, const struct resp_value *last)
{
    if (kv_slice_eq(kind, kv_str("message"))) event_came(c, last->text);
    if (!kv_slice_eq(kind, kv_str("invalidate"))) return;
    if (last->is_null) flush_cache(c);
    if (last->is_null || last->text.size != 1) return;
    uint32_t key = (uint32_t)(last->text.data[0] - letter_of(0));
    if (key < KEYS) c->cache[key] = UNCACHED; /* as in Redis, a client also hears of the keys of other keyspaces */
}

static void reply_came(struct client *c, const struct resp_value *v)
{
    if (c->asked_count == 0) { /* SUBSCRIBE was refused */
        disconnect(c);
        return;
    }
    uint32_t what = c->asked[0];
    memmove(c->asked, c->asked + 1, --c->asked_count * sizeof *c->asked);
    if (what < KEYS && v->type != RESP_ERROR) c->cache[what] = number_of(v);
    if (what == ASKED_SETUP && v->type == RESP_ERROR) disconnect(c);
}

/* False: the next value is not whole yet. */
static bool take_value(struct link *k)
{
    struct kv_slice in = kv_buf_slice(&k->in);
    struct resp_value first = {0}, second = {0}, last;
    for (int64_t left = 1, i = 0; left > 0; left--, i++) {
        if (resp_next(&in, SIZE_MAX, &last) != KV_OK) return false;
        if (i == 0) first = last;
        if (i == 1) second = last;
        if (last.type == RESP_ARRAY || last.type == RESP_PUSH) left += last.number;
        if (last.type == RESP_MAP) left += 2 * last.number;
    }
    if (first.type == RESP_PUSH) push_came(k->client, second.text, &last);
    else reply_came(k->client, &first);
    kv_buf_consume(&k->in, k->in.size - in.size);
    return true;
}

static void on_bytes(struct env_conn *conn, struct kv_slice bytes)
{
    struct link *k = container_of(conn, struct link, conn);
    if (k->client == NULL) return;
    k->client->heard_ns = env_now_ns(k->client->all->env);
    kv_buf_append_slice(&k->in, bytes);
    while (k->client != NULL && k->in.size > 0 && take_value(k)) continue;
}

static void on_open(struct env_conn *conn, enum kv_err err)
{
    struct client *c = container_of(conn, struct link, conn)->client;
    if (c == NULL || err != KV_OK) return;
    c->is_open = true;
    ask(c, ASKED_SETUP, "HELLO 3");
    ask(c, ASKED_SETUP, "SELECT caching");
    ask(c, ASKED_SETUP, workload_below(c->all->x, 3) == 0 ? "CLIENT TRACKING ON BCAST" : "CLIENT TRACKING ON");
    kv_buf_printf(&c->link->out, "SUBSCRIBE __keyevent@%u__:incrby\n", c->all->keyspace);
    ask(c, ASKED_SETUP, "PING");
    send_asked(c);
}

static void on_close(struct env_conn *conn, enum kv_err err)
{
    (void)err;
    struct link *k = container_of(conn, struct link, conn);
    if (k->client != NULL) {
        k->client->link = NULL;
        disconnect(k->client);
    }
    kv_buf_free(&k->in);
    kv_buf_free(&k->out);
    free(k);
}

static void dial(struct client *c)
{
    struct workload_context *x = c->all->x;
    uint32_t node = 1 + (uint32_t)workload_below(x, cluster_size(x->cluster));
    if (!cluster_is_member(x->cluster, node) || !cluster_has_role(x->cluster, node, KV_NODE_GATEWAY)) return;
    struct env_addr to = {.port = CLUSTER_RESP_PORT};
    (void)snprintf(to.host, sizeof to.host, "10.0.0.%u", node);
    c->link = malloc(sizeof *c->link);
    assert(c->link != NULL);
    *c->link = (struct link){.conn = {.on_open = on_open, .on_bytes = on_bytes, .on_close = on_close}, .client = c};
    c->heard_ns = env_now_ns(c->all->env);
    c->all->env->ops->connect(c->all->env, &c->link->conn, &to, NULL);
}

static void read_uncached(struct client *c)
{
    uint32_t first = (uint32_t)workload_below(c->all->x, KEYS);
    for (uint32_t i = 0; i < KEYS && c->asked_count < OPEN_MAX && !c->all->is_stopped; i++) {
        uint32_t key = (first + i) % KEYS;
        bool is_undeclared = c->asked_count == 0 && c->all->writes % 32 == 0; /* seldom, as it empties the cache */
        char line[64];
        (void)snprintf(line, sizeof line, "%s %c",
                       is_undeclared ? "EVAL_RO \"return redis.call('get', ARGV[1])\" 0" : "GET", letter_of(key));
        if (c->cache[key] == UNCACHED) ask(c, key, line);
    }
    if (c->asked_count == 0) ask(c, ASKED_PING, "PING"); /* a cache must not outlive its connection */
    send_asked(c);
}

static void client_next(struct sim_event *event)
{
    struct client *c = container_of(event, struct client, next);
    struct caching *all = c->all;
    if (all->is_done || env_now_ns(all->env) - c->heard_ns > KV_MS(TIMEOUT_MS)) disconnect(c);
    if (all->is_done) return;
    if (c->link == NULL && all->keyspace != 0 && !all->is_stopped) dial(c);
    else if (c->link != NULL && c->is_open && c->asked_count == 0 && c->link->out.size == 0) read_uncached(c);
    sim_after(all->x->sim, all->x->host, &c->next, KV_MS(c->is_open ? 1 + workload_below(all->x, 60) : 200));
}

/* ---- the writer, which also audits ---- */

static void write_one(struct caching *all)
{
    struct workload_context *x = all->x;
    char text[160], a = letter_of((uint32_t)workload_below(x, KEYS)), b = letter_of((uint32_t)workload_below(x, KEYS));
    uint32_t value = ++all->writes;
    uint64_t choice = workload_below(x, 100);
    if (choice < 2) workload_reshape(x, all->keyspace, kv_slice(&a, 1));
    if (choice < 10) sim_redis_reconnect(all->writer);
    if (choice < 45) {
        (void)snprintf(text, sizeof text, "SET %c %u\n", a, value);
    } else if (choice < 60) {
        (void)snprintf(text, sizeof text, "MSET %c %u %c %u\n", a, value, b, value);
    } else if (choice < 70) {
        (void)snprintf(text, sizeof text, "EVAL \"return redis.call('set', '%c', %u)\" 1 %c\n", a, value, b);
    } else if (choice < 73) {
        (void)snprintf(text, sizeof text, "FLUSHDB\n");
    } else if (choice < 80 || all->counters == COUNTERS_MAX) {
        (void)snprintf(text, sizeof text, "DEL %c\n", a);
    } else if (choice < 90) {
        (void)snprintf(text, sizeof text, "INCR %c%u\n", a, all->counters++);
    } else {
        (void)snprintf(text, sizeof text, "EVAL \"return redis.call('incr', KEYS[2])\" 2 %c %c%u\n", a, b,
                       all->counters++);
    }
    sim_redis_call(all->writer, text);
}

static void audit(struct caching *all)
{
    for (const struct client *c = all->clients; c < all->clients + CLIENTS; c++) {
        for (uint32_t key = 0; key < KEYS; key++) {
            all->x->checked += c->cache[key] != UNCACHED;
            if (c->cache[key] == UNCACHED || c->cache[key] == all->stored[key]) continue;
            if (++all->audits < AUDITS) return;
            workload_fail(all->x, "a client caches %c as %lld, and it is %lld", letter_of(key),
                          (long long)c->cache[key], (long long)all->stored[key]);
        }
    }
    all->is_done = true;
}

static void writer_done(void *context, enum sim_redis_outcome outcome, struct kv_slice reply)
{
    struct caching *all = context;
    struct resp_value v;
    bool is_ok = outcome == SIM_REDIS_REPLIED && resp_next(&reply, SIZE_MAX, &v) == KV_OK && v.type != RESP_ERROR;
    uint64_t delay_ms = all->is_auditing && is_ok ? 1 : 1 + workload_below(all->x, 60);
    if (is_ok && all->is_auditing) all->stored[all->audited_key++] = number_of(&v);
    if (is_ok) all->is_configured = true;
    if (!is_ok) sim_redis_reconnect(all->writer);
    if (all->audited_key == KEYS) {
        all->audited_key = 0;
        audit(all);
        delay_ms = AUDIT_MS;
    }
    if (!all->is_done) sim_after(all->x->sim, all->x->host, &all->next, KV_MS(delay_ms));
}

static void writer_next(struct sim_event *event)
{
    struct caching *all = container_of(event, struct caching, next);
    struct kv_slice split = kv_str("m");
    struct kv_keyspace wanted = {
        .name = kv_str("caching"), .kind = KV_KEY_RANGE, .partitions = 2, .splits = &split, .split_count = 1};
    char get[] = {'G', 'E', 'T', ' ', letter_of(all->audited_key), '\n', '\0'};
    all->is_auditing = all->is_stopped;
    if (all->keyspace == 0 && all->is_stopped) {
        all->is_done = true;
    } else if (all->keyspace == 0) {
        all->keyspace = workload_keyspace(all->x, &wanted);
        sim_after(all->x->sim, all->x->host, &all->next, KV_MS(300));
    } else if (all->is_auditing) {
        sim_redis_call(all->writer, get);
    } else if (!all->is_configured) {
        sim_redis_call(all->writer, "CONFIG SET notify-keyspace-events EA\n");
    } else {
        write_one(all);
    }
}

static void *caching_start(struct workload_context *x)
{
    struct caching *all = calloc(1, sizeof *all);
    assert(all != NULL);
    all->x = x;
    all->env = sim_host_env(x->host);
    all->next.fire = writer_next;
    all->writer = sim_redis_create(x, "caching", writer_done, all);
    sim_after(x->sim, x->host, &all->next, KV_MS(1));
    for (struct client *c = all->clients; c < all->clients + CLIENTS; c++) {
        c->all = all;
        c->next.fire = client_next;
        flush_cache(c);
        sim_after(x->sim, x->host, &c->next, KV_MS(100));
    }
    return all;
}

static void caching_stop(void *state)
{
    ((struct caching *)state)->is_stopped = true;
}

static bool caching_is_idle(const void *state)
{
    return ((const struct caching *)state)->is_done;
}

static void caching_check(void *state)
{
    const struct caching *all = state;
    if (all->keyspace != 0) workload_check_rows(all->x, all->keyspace);
}

static void caching_destroy(void *state)
{
    struct caching *all = state;
    for (struct client *c = all->clients; c < all->clients + CLIENTS; c++) {
        sim_cancel(all->x->sim, &c->next);
        disconnect(c);
    }
    sim_cancel(all->x->sim, &all->next);
    sim_redis_destroy(all->writer);
    free(all);
}

const struct workload_plugin workload_caching = {.start = caching_start,
                                                 .stop = caching_stop,
                                                 .is_idle = caching_is_idle,
                                                 .check = caching_check,
                                                 .destroy = caching_destroy};
