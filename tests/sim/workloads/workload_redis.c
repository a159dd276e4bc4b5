#include "tests/sim/workloads/workload_redis.h"

#include <assert.h>
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>

enum { TIMEOUT_MS = 3000, PACED_BYTES = 11 };

/* A connection frees itself when it has closed, so that its client can move on at once. */
struct connection {
    struct env_conn conn;
    struct sim_redis *client; /* NULL: abandoned */
    struct kv_buf in;
    bool selected;
};

struct output {
    struct env_write write;
    struct kv_slice part;
    uint8_t bytes[];
};

struct sim_redis {
    struct workload_context *x;
    struct env *env;
    sim_redis_done *done;
    void *context;
    char select[KV_NAME_BYTES_MAX + 16];
    struct connection *connection; /* may be NULL */
    struct kv_buf commands;
    uint32_t command_count; /* 0: no call is open */
    size_t sent;            /* bytes of `commands` */
    uint64_t gap_ns;
    struct sim_event timeout, resume;
};

static void on_written(struct env_write *w, enum kv_err err)
{
    (void)err; /* on_close reports it */
    free(container_of(w, struct output, write));
}

static void send_bytes(struct sim_redis *c, struct kv_slice bytes)
{
    struct output *o = malloc(sizeof *o + bytes.size);
    assert(o != NULL && bytes.data != NULL);
    memcpy(o->bytes, bytes.data, bytes.size);
    o->part = kv_slice(o->bytes, bytes.size);
    o->write = (struct env_write){.done = on_written, .parts = &o->part, .part_count = 1};
    c->env->ops->write(c->env, &c->connection->conn, &o->write);
}

static void send_commands(struct sim_event *e)
{
    struct sim_redis *c = container_of(e, struct sim_redis, resume);
    size_t size = c->commands.size - c->sent;
    if (c->gap_ns != 0 && size > PACED_BYTES) size = PACED_BYTES;
    if (c->sent == 0) kv_buf_clear(&c->connection->in);
    send_bytes(c, kv_slice(c->commands.data + c->sent, size));
    c->sent += size;
    if (c->sent < c->commands.size) sim_after(c->x->sim, c->x->host, &c->resume, c->gap_ns);
}

static void finish(struct sim_redis *c, enum sim_redis_outcome outcome, struct kv_slice replies)
{
    if (c->command_count == 0) return;
    c->command_count = 0;
    sim_cancel(c->x->sim, &c->timeout);
    sim_cancel(c->x->sim, &c->resume);
    c->done(c->context, outcome, replies);
}

void sim_redis_reconnect(struct sim_redis *c)
{
    if (c->connection == NULL) return;
    c->connection->client = NULL;
    c->env->ops->close(c->env, &c->connection->conn);
    c->connection = NULL;
}

static void give_up(struct sim_redis *c)
{
    bool sent = c->connection->selected;
    sim_redis_reconnect(c);
    finish(c, sent ? SIM_REDIS_UNKNOWN : SIM_REDIS_NOT_SENT, kv_slice(NULL, 0));
}

static void on_timeout(struct sim_event *e)
{
    give_up(container_of(e, struct sim_redis, timeout));
}

/* KV_OK: exactly `count` whole values. KV_BUSY: fewer so far. */
static enum kv_err check_replies(struct kv_slice in, int64_t count)
{
    for (; count > 0; count--) {
        struct resp_value v;
        enum kv_err err = resp_next(&in, SIZE_MAX, &v);
        if (err != KV_OK) return err;
        if (v.type == RESP_ARRAY && !v.is_null) count += v.number;
    }
    return in.size == 0 ? KV_OK : KV_MALFORMED;
}

/* Many clients would go on in database 0. A node that has too many clients refuses the connection, not its SELECT. */
static bool is_wrong_refusal(const struct sim_redis *c, struct kv_slice reply)
{
    return isdigit((unsigned char)c->select[strlen("SELECT ")]) &&
           !kv_slice_eq(reply, kv_str("-ERR max number of clients reached\r\n"));
}

static void on_bytes(struct env_conn *conn, struct kv_slice bytes)
{
    static const char MALFORMED[] = "-ERR bytes do not parse";
    struct connection *k = container_of(conn, struct connection, conn);
    struct sim_redis *c = k->client;
    if (c == NULL) return;
    kv_buf_append_slice(&k->in, bytes);
    struct kv_slice in = kv_buf_slice(&k->in);
    enum kv_err err = check_replies(in, k->selected ? c->command_count : 1);
    if (err == KV_BUSY) return;
    if (err != KV_OK) {
        workload_fail(c->x, "a reply fits no command: %.*s", (int)in.size, (const char *)in.data);
    } else if (in.size > 0 && memmem(in.data, in.size, MALFORMED, sizeof MALFORMED - 1) != NULL) {
        workload_fail(c->x, "a node cannot read another's message: %.*s", (int)in.size, (const char *)in.data);
    } else if (k->selected) {
        finish(c, SIM_REDIS_REPLIED, in);
    } else if (kv_slice_eq(in, kv_str("+OK\r\n"))) {
        k->selected = true;
        send_commands(&c->resume);
    } else {
        if (is_wrong_refusal(c, in)) workload_fail(c->x, "%s got %.*s", c->select, (int)in.size, (const char *)in.data);
        give_up(c);
    }
}

static void on_open(struct env_conn *conn, enum kv_err err)
{
    struct sim_redis *c = container_of(conn, struct connection, conn)->client;
    if (c != NULL && err == KV_OK) send_bytes(c, kv_str(c->select));
}

static void on_close(struct env_conn *conn, enum kv_err err)
{
    (void)err;
    struct connection *k = container_of(conn, struct connection, conn);
    if (k->client != NULL) {
        k->client->connection = NULL;
        finish(k->client, k->selected ? SIM_REDIS_UNKNOWN : SIM_REDIS_NOT_SENT, kv_slice(NULL, 0));
    }
    kv_buf_free(&k->in);
    free(k);
}

static void dial(struct sim_redis *c)
{
    struct cluster *cluster = c->x->cluster;
    uint32_t node;
    do node = 1 + (uint32_t)workload_below(c->x, cluster_size(cluster));
    while (!cluster_is_member(cluster, node) || !cluster_has_role(cluster, node, KV_NODE_GATEWAY));
    struct env_addr to = {.port = CLUSTER_RESP_PORT};
    snprintf(to.host, sizeof to.host, "10.0.0.%u", node);
    c->connection = malloc(sizeof *c->connection);
    assert(c->connection != NULL);
    *c->connection =
        (struct connection){.conn = {.on_open = on_open, .on_bytes = on_bytes, .on_close = on_close}, .client = c};
    c->env->ops->connect(c->env, &c->connection->conn, &to, NULL);
}

struct sim_redis *sim_redis_create(struct workload_context *x, const char *keyspace, sim_redis_done *done,
                                   void *context)
{
    struct sim_redis *c = malloc(sizeof *c);
    assert(c != NULL);
    *c = (struct sim_redis){
        .x = x, .env = sim_host_env(x->host), .done = done, .context = context, .timeout.fire = on_timeout};
    c->resume.fire = send_commands;
    snprintf(c->select, sizeof c->select, "SELECT %s\n", keyspace);
    return c;
}

void sim_redis_call(struct sim_redis *c, const char *commands)
{
    uint32_t count = 0;
    for (const char *at = commands; *at != '\0'; at++) count += *at == '\n';
    sim_redis_call_encoded(c, kv_str(commands), count);
}

void sim_redis_call_encoded(struct sim_redis *c, struct kv_slice commands, uint32_t count)
{
    assert(c->command_count == 0 && count > 0);
    c->command_count = count;
    c->sent = 0;
    kv_buf_clear(&c->commands);
    kv_buf_append_slice(&c->commands, commands);
    sim_after(c->x->sim, c->x->host, &c->timeout, KV_MS(TIMEOUT_MS));
    if (c->connection == NULL) dial(c);
    else send_commands(&c->resume);
}

void sim_redis_pace(struct sim_redis *c, uint64_t gap_ns)
{
    c->gap_ns = gap_ns;
}

bool sim_redis_is_busy(const struct sim_redis *c)
{
    return c->command_count > 0;
}

void sim_redis_destroy(struct sim_redis *c)
{
    sim_cancel(c->x->sim, &c->timeout);
    sim_cancel(c->x->sim, &c->resume);
    sim_redis_reconnect(c);
    kv_buf_free(&c->commands);
    free(c);
}

bool sim_redis_is_uncertain(const struct resp_value *reply)
{
    struct kv_slice word = kv_str("UNCERTAIN");
    return reply->type == RESP_ERROR && reply->text.size >= word.size &&
           memcmp(reply->text.data, word.data, word.size) == 0;
}
