#include <stdio.h>
#include <stdlib.h>

#include "client/wire/resp.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/nodes.h"
#include "tests/sim/cluster_impl.h"
#include "tests/sim/workloads/workload_plugin.h"

/* A client asks the Sentinel port of one node after the other for the master. Checked:
 * (1) The answer is the Redis port of a node, or a closed connection. It is never null, which would stop some clients.
 * (2) No node goes on naming one that is down, once it has lost the link. An answer may be older than that.
 * (3) After healing, all nodes come to name the same, which runs and takes Redis clients.
 * Now and then it first sends SENTINEL FAILOVER, after which all this must hold too. */
enum { SENTINEL_PORT = CLUSTER_RESP_PORT + 4, TIMEOUT_MS = 500, STALE_ANSWERS_MAX = 3, DRILL_ONE_IN = 100 };

struct question {
    struct env_conn conn;
    struct env_write write;
    struct kv_slice part;
    struct kv_buf in;
    bool is_drill;
    struct sentinel_client *client; /* NULL: abandoned */
};

struct sentinel_client {
    struct workload_context *x;
    struct env *env;
    struct sim_event next;
    struct question *open;
    uint32_t asked;
    struct {
        uint32_t master;      /* in its latest answer; 0: none */
        uint32_t stale_count; /* answers in a row that named it while it was down */
    } nodes[CLUSTER_NODES_MAX + 1];
    bool is_stopped, awaits_agreement;
};

static bool takes_clients(const struct sentinel_client *s, uint32_t node)
{
    const struct worker *w = cluster_is_member(s->x->cluster, node) ? cluster_worker(s->x->cluster, node) : NULL;
    return w != NULL && nodes_takes_clients(w);
}

static bool all_agree(const struct sentinel_client *s)
{
    uint32_t master = s->nodes[s->asked].master;
    for (uint32_t node = 1; node <= cluster_size(s->x->cluster); node++)
        if (takes_clients(s, node) && s->nodes[node].master != master) return false;
    return master != 0 && takes_clients(s, master);
}

static void judge(struct sentinel_client *s, uint32_t master)
{
    const struct worker *w = cluster_worker(s->x->cluster, s->asked);
    bool is_stale = master != 0 && w != NULL && !cluster_up(s->x->cluster, master) && !peer_is_heard(w->peers, master);
    if (!is_stale || master != s->nodes[s->asked].master) s->nodes[s->asked].stale_count = 0;
    if (is_stale && ++s->nodes[s->asked].stale_count > STALE_ANSWERS_MAX)
        workload_fail(s->x, "node %u goes on naming node %u, which is down", s->asked, master);
    s->nodes[s->asked].master = master;
    s->x->checked++;
    if (all_agree(s)) s->awaits_agreement = false;
}

/* UINT32_MAX: it names no node. */
static uint32_t named_by(const struct sentinel_client *s, struct kv_slice reply)
{
    for (uint32_t node = 1; node <= cluster_size(s->x->cluster); node++) {
        char address[64];
        (void)snprintf(address, sizeof address, "*2\r\n$8\r\n10.0.0.%u\r\n$4\r\n%d\r\n", node, CLUSTER_RESP_PORT);
        if (kv_slice_eq(reply, kv_str(address))) return node;
    }
    return UINT32_MAX;
}

static bool is_drill_answer(struct kv_slice reply)
{
    return kv_slice_eq(reply, kv_str("+OK\r\n")) ||
           kv_slice_eq(reply, kv_str("-NOGOODSLAVE No suitable replica to promote\r\n"));
}

static bool is_whole(struct kv_slice in)
{
    for (int64_t count = 1; count > 0; count--) {
        struct resp_value v;
        if (resp_next(&in, SIZE_MAX, &v) == KV_BUSY) return false;
        if (v.type == RESP_ARRAY && !v.is_null) count += v.number;
    }
    return true;
}

static void hang_up(struct sentinel_client *s)
{
    if (s->open == NULL) return;
    s->open->client = NULL;
    s->env->ops->close(s->env, &s->open->conn);
    s->open = NULL;
}

static void ask_soon(struct sentinel_client *s)
{
    sim_after(s->x->sim, s->x->host, &s->next, KV_MS(1 + workload_below(s->x, 60)));
}

static void on_bytes(struct env_conn *conn, struct kv_slice bytes)
{
    struct question *q = container_of(conn, struct question, conn);
    struct sentinel_client *s = q->client;
    kv_buf_append_slice(&q->in, bytes);
    struct kv_slice in = kv_buf_slice(&q->in);
    if (s == NULL || !is_whole(in)) return;
    uint32_t master = named_by(s, in);
    if (master != UINT32_MAX) judge(s, master);
    else if (!(q->is_drill && is_drill_answer(in)) &&
             !kv_slice_eq(in, kv_str("-ERR max number of clients reached\r\n")))
        workload_fail(s->x, "node %u names %.*s", s->asked, (int)in.size, (const char *)in.data);
    hang_up(s);
    ask_soon(s);
}

static void on_written(struct env_write *w, enum kv_err err)
{
    (void)w, (void)err; /* on_close reports it */
}

static void on_open(struct env_conn *conn, enum kv_err err)
{
    struct question *q = container_of(conn, struct question, conn);
    if (q->client == NULL || err != KV_OK) return;
    q->is_drill = !q->client->is_stopped && workload_below(q->client->x, DRILL_ONE_IN) == 0;
    q->part = kv_str(q->is_drill ? "SENTINEL FAILOVER any\n" : "SENTINEL get-master-addr-by-name any\n");
    q->write = (struct env_write){.done = on_written, .parts = &q->part, .part_count = 1};
    q->client->env->ops->write(q->client->env, conn, &q->write);
}

static void on_close(struct env_conn *conn, enum kv_err err)
{
    struct question *q = container_of(conn, struct question, conn);
    (void)err;
    if (q->client != NULL) {
        q->client->open = NULL;
        q->client->nodes[q->client->asked].master = 0;
        ask_soon(q->client);
    }
    kv_buf_free(&q->in);
    free(q);
}

static void ask(struct sim_event *e)
{
    struct sentinel_client *s = container_of(e, struct sentinel_client, next);
    hang_up(s);
    if (s->is_stopped && !s->awaits_agreement) return;
    s->asked = s->asked % cluster_size(s->x->cluster) + 1;
    if (!takes_clients(s, s->asked)) {
        ask_soon(s);
        return;
    }
    struct env_addr to = {.port = SENTINEL_PORT};
    (void)snprintf(to.host, sizeof to.host, "10.0.0.%u", s->asked);
    s->open = malloc(sizeof *s->open);
    assert(s->open != NULL);
    *s->open = (struct question){.conn = {.on_open = on_open, .on_bytes = on_bytes, .on_close = on_close}, .client = s};
    s->env->ops->connect(s->env, &s->open->conn, &to, NULL);
    sim_after(s->x->sim, s->x->host, &s->next, KV_MS(TIMEOUT_MS));
}

static void *sentinel_start(struct workload_context *x)
{
    struct sentinel_client *s = malloc(sizeof *s);
    assert(s != NULL);
    *s = (struct sentinel_client){.x = x, .env = sim_host_env(x->host), .next.fire = ask};
    ask_soon(s);
    return s;
}

static void sentinel_stop(void *state)
{
    ((struct sentinel_client *)state)->is_stopped = true;
}

static bool sentinel_is_idle(const void *state)
{
    const struct sentinel_client *s = state;
    return s->open == NULL && !s->awaits_agreement;
}

static void sentinel_read_back(void *state)
{
    struct sentinel_client *s = state;
    memset(s->nodes, 0, sizeof s->nodes);
    s->awaits_agreement = true;
    ask_soon(s);
}

static void sentinel_check(void *state)
{
    assert(!((struct sentinel_client *)state)->awaits_agreement); /* or it would not have become idle */
}

static void sentinel_destroy(void *state)
{
    struct sentinel_client *s = state;
    sim_cancel(s->x->sim, &s->next);
    hang_up(s);
    free(s);
}

const struct workload_plugin workload_sentinel = {.start = sentinel_start,
                                                  .stop = sentinel_stop,
                                                  .is_idle = sentinel_is_idle,
                                                  .read_back = sentinel_read_back,
                                                  .check = sentinel_check,
                                                  .destroy = sentinel_destroy};
