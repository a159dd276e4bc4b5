/* A bug in building one reply fails that request only, and the client learns whether it was applied. */
#include <sodium.h>

#include "server/protocol/gateway/host_impl.h"
#include "server/protocol/http/exchange.h"
#include "server/protocol/http/http.h"
#include "server/request/node_command.h"
#include "server/txn/commit/receipt.h"
#include "tests/sim/cluster.h"
#include "tests/unit/unit.h"

enum { HTTP_PORT = 7403 };

static struct sim *sim;
static struct cluster *cluster;
static struct worker *w;
static uint32_t reports;
static struct {
    struct env_conn conn;
    struct env_write write;
    struct kv_slice request;
    struct kv_buf response;
} client;

static void report(void *context, const char *file, int line, const char *rule)
{
    (void)context;
    ck_assert(file[0] != '\0' && line > 0 && rule[0] != '\0');
    reports++;
}

static void on_written(struct env_write *write, enum kv_err err)
{
    (void)write;
    ck_assert_int_eq(err, KV_OK);
}

static void on_open(struct env_conn *conn, enum kv_err err)
{
    ck_assert_int_eq(err, KV_OK);
    client.write = (struct env_write){.done = on_written, .parts = &client.request, .part_count = 1};
    w->env->ops->write(w->env, conn, &client.write);
}

static void on_bytes(struct env_conn *conn, struct kv_slice bytes)
{
    (void)conn;
    kv_buf_append_slice(&client.response, bytes);
}

static void on_close(struct env_conn *conn, enum kv_err err)
{
    (void)conn, (void)err;
}

static void tune(void *context, struct config *c)
{
    (void)context;
    (void)snprintf(c->http_host, sizeof c->http_host, "127.0.0.1");
    c->http_port = HTTP_PORT;
}

static void start(void)
{
    char why[256];
    ck_assert_int_ge(sodium_init(), 0);
    reports = 0;
    kv_bugs_contain(report, NULL);
    sim = sim_create(&(struct sim_options){
        .seed = 1, .wall_start_ms = 1767225600000, .net = {.delay_min_ns = 10000, .delay_max_ns = 100000}});
    cluster = cluster_create(&(struct cluster_options){
        .sim = sim, .nodes = 1, .tune = tune, .sync_min_ns = KV_MS(1), .sync_max_ns = KV_MS(1), .log_levels = "error"});
    ck_assert(cluster != NULL && cluster_start(cluster, 1));
    w = cluster_worker(cluster, 1);
    ck_assert_msg(http_start(w, why, sizeof why) == KV_OK, "%s", why);
    do sim_run_until(sim, sim_now_ns(sim) + KV_MS(10));
    while (!cluster_settled(cluster, why, sizeof why) && sim_now_ns(sim) < KV_SECONDS(5));
}

static void stop(void)
{
    struct http_server *http = w->http;
    ck_assert_uint_eq(cluster_reap(cluster), 0);
    cluster_destroy(cluster);
    http_destroy(http);
    sim_destroy(sim);
    kv_bugs_contain(NULL, NULL);
}

static bool find_waiting(void *found, struct gate *g)
{
    struct http_connection *c = g->state;
    if (c->exchanges != NULL && c->exchanges->on_reply != NULL) *(struct http_connection **)found = c;
    return true;
}

/* The response to `request`. `spoiled`, unless NULL, takes the place of the node's reply. */
static void expect(const char *request, struct kv_reply *spoiled, const char *status, const char *text)
{
    client.conn = (struct env_conn){.on_open = on_open, .on_bytes = on_bytes, .on_close = on_close};
    client.request = kv_str(request);
    w->env->ops->connect(w->env, &client.conn, &(struct env_addr){.host = "10.0.0.1", .port = HTTP_PORT}, NULL);
    if (spoiled != NULL) {
        struct http_connection *c = NULL;
        for (int i = 0; i < 1000 && c == NULL && sim_step(sim); i++)
            w->host->services.connections(w, "http", find_waiting, &c);
        ck_assert_ptr_nonnull(c);
        spoiled->id = c->exchanges->id;
        http_deliver(c, spoiled);
    }
    sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(5));
    kv_buf_append_u8(&client.response, 0);
    const char *got = (const char *)client.response.data;
    ck_assert_msg(strstr(got, status) == got + strlen("HTTP/1.1 ") && strstr(got, text) != NULL, "%.900s", got);
    kv_buf_free(&client.response);
}

START_TEST(a_committed_transaction_says_so_without_its_results)
{
    static const char incr[] = "POST /v1/txn HTTP/1.0\r\nContent-Length: 27\r\n\r\n{\"commands\":[[\"INCR\",\"n\"]]}";
    char metric[64];
    start();
    (void)snprintf(metric, sizeof metric, "\nkvd_reply_bugs_total %u\n", (unsigned)kv_bug_count() + 1);
    expect(incr, &(struct kv_reply){.applied = KV_APPLIED_YES, .value = kv_str("*2\r\n*2\r\n:1\r\n$3\r\n1:1\r\n")},
           "200", "{\"code\":\"INTERNAL\",\"message\":\"a bug in the node spoiled the reply\",\"applied\":\"yes\"}");
    ck_assert_uint_eq(reports, 1);
    expect(incr, NULL, "200", "\"results\":[2]");
    expect("GET /metrics HTTP/1.0\r\n\r\n", NULL, "200", metric);
    stop();
}
END_TEST

static void admin_done(struct request *r, const struct kv_reply *reply)
{
    *(struct kv_reply *)r->owner = *reply;
}

START_TEST(spoiled_json_fails_an_admin_request)
{
    struct kv_reply reply = {0};
    struct kv_buf text = {0};
    start();
    struct kv_json j = kv_json_writer(&text);
    kv_json_object(&j, NULL);
    kv_json_u64(&j, NULL, 1);
    kv_json_array_end(&j);
    struct request *r = request_make(w);
    r->body.op = KV_OP_KVSTATUS;
    r->done = admin_done;
    r->owner = &reply;
    request_finish_bulk(r, &text);
    ck_assert(reply.err == KV_INTERNAL && reply.applied == KV_APPLIED_YES && reply.value.size == 0);
    ck_assert_uint_eq(reports, 1);
    kv_buf_free(&text);
    stop();
}
END_TEST

START_TEST(a_receipt_names_every_phase)
{
    struct txn_receipt receipt = {.attempts = 2};
    struct kv_buf text = {0};
    for (int phase = 0; phase < TXN_PHASES; phase++) receipt.phase_ns[phase] = 1000;
    txn_receipt_json(&receipt, &(struct txn_id){0}, &text);
    json_t *json = json_loadb((const char *)text.data, text.size, JSON_REJECT_DUPLICATES, NULL);
    ck_assert_uint_eq(json_object_size(json_object_get(json, "phases_us")), TXN_PHASES);
    json_decref(json);
    kv_buf_free(&text);
}
END_TEST

UNIT_MAIN("reply_bugs", a_committed_transaction_says_so_without_its_results, spoiled_json_fails_an_admin_request,
          a_receipt_names_every_phase)
