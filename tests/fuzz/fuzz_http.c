#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>

#include "server/protocol/http/http.h"
#include "tests/sim/cluster.h"

/* The input is what a client sends on one connection to the HTTP port of a simulated node, which is new for each input.
 * The network cuts it into segments. Whatever comes back must begin as a response, and the node must then still answer
 * a request on another connection. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { HTTP_PORT = 7403, WAIT_MS = 60, STEP_MS = 10, START_MS_MAX = 5000 };

struct client {
    struct env_conn conn;
    struct env_write write;
    struct env *env;
    struct kv_slice request;
    struct kv_buf response;
    bool is_closed;
};

static void require(bool holds, const char *what)
{
    if (holds) return;
    (void)fprintf(stderr, "%s\n", what);
    abort();
}

static void on_written(struct env_write *w, enum kv_err err)
{
    (void)w, (void)err; /* on_close reports it */
}

static void on_open(struct env_conn *conn, enum kv_err err)
{
    struct client *c = container_of(conn, struct client, conn);
    require(err == KV_OK, "the port is closed");
    c->write = (struct env_write){.done = on_written, .parts = &c->request, .part_count = 1};
    c->env->ops->write(c->env, conn, &c->write);
}

static void on_bytes(struct env_conn *conn, struct kv_slice bytes)
{
    kv_buf_append_slice(&container_of(conn, struct client, conn)->response, bytes);
}

static void on_close(struct env_conn *conn, enum kv_err err)
{
    (void)err;
    container_of(conn, struct client, conn)->is_closed = true;
}

/* Sends the request, waits and hangs up. True: nothing came back, or it begins with `start`. */
static bool exchange(struct sim *sim, struct env *env, struct kv_slice request, const char *start, bool needs_response)
{
    struct client c = {
        .conn = {.on_open = on_open, .on_bytes = on_bytes, .on_close = on_close}, .env = env, .request = request};
    env->ops->connect(env, &c.conn, &(struct env_addr){.host = "10.0.0.1", .port = HTTP_PORT}, NULL);
    sim_run_until(sim, sim_now_ns(sim) + KV_MS(WAIT_MS));
    if (!c.is_closed) env->ops->close(env, &c.conn);
    while (!c.is_closed && sim_step(sim)) continue;
    bool fits = c.response.size == 0
                    ? !needs_response
                    : c.response.size >= strlen(start) && memcmp(c.response.data, start, strlen(start)) == 0;
    kv_buf_free(&c.response);
    return fits;
}

static void tune(void *context, struct config *c)
{
    (void)context;
    (void)snprintf(c->http_host, sizeof c->http_host, "127.0.0.1"); /* any other needs a password */
    c->http_port = HTTP_PORT;
    c->fault_enabled = true;
    c->value_max = 1 << 10;
    c->storage_segment = c->storage_segment_max = c->storage_log_cache = 64 << 10;
    c->storage_memtable = c->storage_reserve = 1 << 20;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char why[256];
    if (size == 0 || sodium_init() < 0) return 0;
    struct sim *sim = sim_create(&(struct sim_options){
        .seed = size, .wall_start_ms = 1767225600000, .net = {.delay_min_ns = 10000, .delay_max_ns = 100000}});
    struct cluster *cluster = cluster_create(&(struct cluster_options){
        .sim = sim, .nodes = 1, .tune = tune, .sync_min_ns = 1000, .sync_max_ns = 1000, .log_levels = "error"});
    require(cluster != NULL && cluster_start(cluster, 1), "the node does not start");
    struct worker *w = cluster_worker(cluster, 1);
    require(http_start(w, why, sizeof why) == KV_OK, why);
    do sim_run_until(sim, sim_now_ns(sim) + KV_MS(STEP_MS));
    while (!cluster_settled(cluster, why, sizeof why) && sim_now_ns(sim) < KV_MS(START_MS_MAX));

    struct env *env = sim_host_env(cluster_host(cluster, 1));
    require(exchange(sim, env, kv_slice(data, size), "HTTP/1.1 ", false), "the node sent no HTTP response");
    require(
        exchange(sim, env, kv_str("PUT /v1/kv/default/k HTTP/1.0\r\nContent-Length: 1\r\n\r\nv"), "HTTP/1.1 20", true),
        "the node no longer takes writes");
    require(cluster_reap(cluster) == 0, "the node has stopped");

    struct http_server *http = w->http;
    cluster_destroy(cluster);
    http_destroy(http);
    sim_destroy(sim);
    return 0;
}
