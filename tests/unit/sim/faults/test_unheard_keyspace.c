/* A node that is cut off while a keyspace is created must not say that it does not exist. */
#include "server/protocol/http/http.h"
#include "tests/unit/sim/access/clients.h"

enum { NODES = 4, NEVER_CREATED = 900 };

static struct http_server *http;
static struct sim_host *client_host;

static void tune(void *context, struct config *c)
{
    (void)context;
    c->coordinator_enabled = false;
}

static void cut_first_node(bool is_cut)
{
    for (uint32_t node = 2; node <= NODES; node++) {
        struct sim_host *a = cluster_host(cluster, 1), *b = cluster_host(cluster, node);
        (is_cut ? sim_link_block : sim_link_open)(sim, a, b);
        (is_cut ? sim_link_block : sim_link_open)(sim, b, a);
    }
    run_ms(5000);
}

static void begin(void)
{
    char why[256];
    start((struct cluster_options){.nodes = NODES, .tune = tune});
    client_host = sim_host_add(sim, "10.0.1.1");
    client_env = sim_host_env(client_host);
    struct config *c = &node_of(cluster, 1)->config;
    (void)snprintf(c->http_host, sizeof c->http_host, "127.0.0.1");
    c->http_port = HTTP_PORT;
    ck_assert_msg(http_start(cluster_worker(cluster, 1), why, sizeof why) == KV_OK, "%s", why);
    http = cluster_worker(cluster, 1)->http;
}

static void end(void)
{
    finish();
    http_destroy(http);
}

/* Creates `fresh` with the key k, unknown to node 1. Commands go to it from now on. */
static void create_during_cut(void)
{
    struct kv_keyspace k = {.name = kv_str("fresh"), .kind = KV_KEY_HASH, .partitions = 1};
    struct kv_buf bytes = {0};
    kv_keyspace_encode(&k, &bytes);
    cut_first_node(true);
    const char *reply = ask_args(2, KV_OP_KSCREATE, (struct kv_slice[]){k.name, kv_buf_slice(&bytes)}, 2);
    ck_assert_msg(last.err == KV_OK, "%s", reply);
    kv_buf_free(&bytes);
    run_ms(5000);
    defaults.keyspace = keyspaces_named(cluster_worker(cluster, 2), k.name)->id;
    ck_assert_str_eq(ask(2, "SET k v"), "+OK\r\n");
    ck_assert_ptr_null(keyspaces_named(cluster_worker(cluster, 1), k.name));
}

static void expect_http(const char *path, const char *status)
{
    struct test_socket s;
    socket_open(&s, HTTP_PORT);
    kv_buf_printf(&s.out, "GET %s HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n", path);
    socket_flush(&s);
    RUN_UNTIL(socket_has(&s, "\r\n\r\n"))
    ck_assert_msg(socket_has(&s, status), "%s: %.*s", path, (int)s.in.size, (const char *)kv_buf_slice(&s.in).data);
    socket_close(&s);
}

/* A new client that starts at node 1. */
static struct kv_client *library_open(const char *keyspace)
{
    struct kv_client *kv = NULL;
    struct kv_client_options o = {.env = client_env, .seeds = {{"10.0.0.1", CLUSTER_NATIVE_PORT}}, .seed_count = 1};
    (void)snprintf(o.keyspace_name, sizeof o.keyspace_name, "%s", keyspace);
    cluster_client_identity(cluster, &o.identity);
    ck_assert_int_eq(kv_client_create(&o, &kv), KV_OK);
    return kv;
}

static enum kv_err library_get(const char *keyspace)
{
    struct kv_client *kv = library_open(keyspace);
    struct kv_slice key = kv_str("k");
    struct kv_call call = {.op = KV_OP_KVGET, .args = &key, .arg_count = 1, .timeout_ms = 10000, .done = native_done};
    last.done = false;
    kv_client_call(kv, &call);
    RUN_UNTIL(last.done)
    native_close(kv);
    return last.err;
}

START_TEST(by_http)
{
    begin();
    client_env = cluster_worker(cluster, 1)->env;
    expect_http("/v1/kv/fresh/k", "HTTP/1.1 404");
    create_during_cut();
    expect_http("/v1/kv/fresh/k", "HTTP/1.1 503");
    cut_first_node(false);
    expect_http("/v1/kv/fresh/k", "HTTP/1.1 200");
    expect_http("/v1/kv/other/k", "HTTP/1.1 404");
    end();
}
END_TEST

START_TEST(by_id)
{
    begin();
    create_during_cut();
    ask(1, "GET k");
    ck_assert_msg(last.err == KV_LOADING || last.err == KV_NO_LEADER, "%s", kv_err_text(last.err));
    cut_first_node(false);
    ck_assert_str_eq(ask(1, "GET k"), "$1\r\nv\r\n");
    defaults.keyspace = NEVER_CREATED;
    for (uint32_t node = 1; node <= NODES; node++) {
        ask(node, "GET k");
        ck_assert_int_eq(last.err, KV_NO_KEYSPACE);
    }
    end();
}
END_TEST

START_TEST(by_the_library)
{
    begin();
    ck_assert_int_eq(library_get("fresh"), KV_NO_KEYSPACE);
    create_during_cut();
    ck_assert_int_eq(library_get("fresh"), KV_OK);
    ck_assert_int_eq(library_get("other"), KV_NO_KEYSPACE);
    for (uint32_t node = 2; node <= NODES; node++) sim_link_block(sim, client_host, cluster_host(cluster, node));
    enum kv_err err = library_get("fresh");
    ck_assert_msg(err == KV_NO_LEADER || err == KV_TIMEOUT || err == KV_UNAVAILABLE, "%s", kv_err_text(err));
    end();
}
END_TEST

static void count_refusal(struct kv_call *call)
{
    ck_assert_msg(call->result.err == KV_NO_KEYSPACE, "%s: %s", kv_err_text(call->result.err), call->result.text);
    ++*(uint32_t *)call->context;
}

/* Their timeout leaves no time for a round trip each. */
START_TEST(calls_share_a_listing)
{
    enum { CALLS = 1000, TIMEOUT_MS = 100 };
    static struct kv_call calls[CALLS];
    struct kv_slice key = kv_str("k");
    uint32_t refused = 0;
    begin();
    struct kv_client *kv = library_open("other");
    for (struct kv_call *call = calls; call < calls + CALLS; call++) {
        *call = (struct kv_call){.op = KV_OP_KVGET, .args = &key, .arg_count = 1, .timeout_ms = TIMEOUT_MS};
        call->done = count_refusal;
        call->context = &refused;
        kv_client_call(kv, call);
    }
    RUN_UNTIL(refused == CALLS)
    native_close(kv);
    end();
}
END_TEST

UNIT_MAIN("unheard_keyspace", by_http, by_id, by_the_library, calls_share_a_listing)
