#ifndef UNIT_SIM_REDIS_CLIENTS_H
#define UNIT_SIM_REDIS_CLIENTS_H
/* Connections to the Redis port of a simulated cluster, which send inline commands. */
#include <stdio.h>
#include <stdlib.h>

#include "tests/unit/sim/commands.h"

enum { CLIENTS_MAX = 512 };
#define NIL "*-1\r\n"

struct client {
    struct env_conn conn;
    struct kv_buf in;
    const char *again; /* sent whenever the reply is NIL */
    bool is_open;
};
struct output {
    struct env_write write;
    struct kv_slice part;
    char bytes[];
};

static struct client clients[CLIENTS_MAX];
static uint32_t client_count, timeouts;
static struct env *env;

static inline void run_us(uint64_t us)
{
    sim_run_until(sim, sim_now_ns(sim) + us * 1000);
}

static inline void on_written(struct env_write *w, enum kv_err err)
{
    (void)err;
    free(container_of(w, struct output, write));
}

static inline void say(struct client *c, const char *commands)
{
    size_t size = strlen(commands);
    struct output *o = malloc(sizeof *o + size);
    ck_assert_ptr_nonnull(o);
    memcpy(o->bytes, commands, size);
    o->part = kv_slice(o->bytes, size);
    o->write = (struct env_write){.done = on_written, .parts = &o->part, .part_count = 1};
    kv_buf_clear(&c->in);
    env->ops->write(env, &c->conn, &o->write);
}

static inline bool has(const struct client *c, const char *text)
{
    return c->in.size > 0 && memmem(kv_buf_slice(&c->in).data, c->in.size, text, strlen(text)) != NULL;
}

static inline void on_bytes(struct env_conn *conn, struct kv_slice bytes)
{
    struct client *c = container_of(conn, struct client, conn);
    kv_buf_append_slice(&c->in, bytes);
    if (c->again == NULL || !has(c, NIL)) return;
    timeouts++;
    say(c, c->again);
}

static inline void on_open(struct env_conn *conn, enum kv_err err)
{
    container_of(conn, struct client, conn)->is_open = err == KV_OK;
}

static inline void on_close(struct env_conn *conn, enum kv_err err)
{
    (void)err;
    container_of(conn, struct client, conn)->is_open = false;
}

static inline void expect(struct client *c, const char *reply)
{
    RUN_UNTIL(c->in.size >= strlen(reply))
    ck_assert_msg(kv_slice_eq(kv_buf_slice(&c->in), kv_str(reply)), "got %.*s instead of %s", (int)c->in.size,
                  (const char *)kv_buf_slice(&c->in).data, reply);
}

static inline struct client *connect_to(uint32_t node)
{
    ck_assert_uint_lt(client_count, CLIENTS_MAX);
    struct client *c = &clients[client_count++];
    struct env_addr to = {.port = CLUSTER_RESP_PORT};
    (void)snprintf(to.host, sizeof to.host, "10.0.0.%u", node);
    *c = (struct client){.conn = {.on_open = on_open, .on_bytes = on_bytes, .on_close = on_close}};
    env->ops->connect(env, &c->conn, &to, NULL);
    RUN_UNTIL(c->is_open)
    return c;
}

static inline void clients_begin(void)
{
    env = sim_host_env(sim_host_add(sim, "10.0.1.1"));
    client_count = timeouts = 0;
}

static inline void end(void)
{
    for (struct client *c = clients; c < clients + client_count; c++) {
        c->again = NULL;
        if (c->is_open) env->ops->close(env, &c->conn);
    }
    run_us(100000);
    for (struct client *c = clients; c < clients + client_count; c++) kv_buf_free(&c->in);
    finish();
}
#endif
