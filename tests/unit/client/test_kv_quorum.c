/* The client in an AP keyspace, against fake nodes: what it sends again, and to whom. */
#include "client/kv_quorum.h"

#include "client/kv_client.h"
#include "tests/unit/client/fake_node.h"
#include "tests/unit/unit.h"

enum { NODES = 3, KEYSPACE = 7 };
enum behaviour { SERVES, NO_QUORUM, TOO_FEW_ACKS, DISCONNECTS };

static const struct scenario {
    enum kv_op op;
    enum behaviour nodes[NODES]; /* the first is asked first; the last is not an owner */
    bool may_repeat, has_idempotency_key;
    uint32_t via;
    enum kv_err err;
    enum kv_applied applied;
    uint32_t requests;
} scenarios[] = {
    {KV_OP_KVINCR, {NO_QUORUM}, .applied = KV_APPLIED_YES, .requests = 2},
    {KV_OP_KVINCR, {NO_QUORUM, NO_QUORUM}, .applied = KV_APPLIED_YES, .requests = 3},
    {KV_OP_KVINCR, {NO_QUORUM, NO_QUORUM, NO_QUORUM}, .err = KV_UNAVAILABLE, .requests = 3},
    {KV_OP_KVINCR, {NO_QUORUM}, .via = 1, .err = KV_UNAVAILABLE, .requests = 1},
    {KV_OP_KVINCR, {TOO_FEW_ACKS}, .err = KV_UNAVAILABLE, .applied = KV_APPLIED_MAYBE, .requests = 1},
    {KV_OP_KVINCR, {DISCONNECTS}, .err = KV_UNAVAILABLE, .applied = KV_APPLIED_MAYBE, .requests = 1},
    {KV_OP_KVDEL, {DISCONNECTS}, .may_repeat = true, .applied = KV_APPLIED_YES, .requests = 2},
    {KV_OP_KVGET, {DISCONNECTS}, .requests = 2},
    {KV_OP_KVINCR, {SERVES}, .has_idempotency_key = true, .err = KV_BAD_ARGUMENT},
};

struct cluster {
    const struct scenario *scenario;
    struct fake nodes[NODES];
    uint32_t requests;
};

static void answer_map(const struct cluster *c, struct kv_buf *value)
{
    struct kv_node_info nodes[NODES];
    for (uint32_t i = 0; i < NODES; i++)
        nodes[i] = (struct kv_node_info){.id = i + 1, .host = kv_str("127.0.0.1"), .port = c->nodes[i].addr.port};
    struct kv_partition_info partition = {.id = 1, .keyspace = KEYSPACE, .leader = 1, .nodes = {1, 2}, .node_count = 2};
    struct kv_keyspace keyspace = {.id = KEYSPACE, .name = kv_str("ap"), .kind = KV_KEY_HASH, .mode = KV_MODE_AP};
    struct kv_map_info map = {nodes, NODES, &partition, 1, &keyspace, 1, .directory = 1};
    struct kv_buf bytes = {0};
    kv_map_encode(&map, &bytes);
    resp_put_bulk(value, kv_buf_slice(&bytes));
    kv_buf_free(&bytes);
}

static bool serve(struct fake *f, const struct kv_request *q, struct kv_reply *reply, struct kv_buf *value)
{
    struct cluster *c = f->context;
    if (q->op == KV_OP_KVMAP) {
        answer_map(c, value);
        return true;
    }
    c->requests++;
    ck_assert(q->read_quorum == 1 && q->write_quorum == KV_QUORUM_ALL);
    enum behaviour behaviour = c->scenario->nodes[f - c->nodes];
    if (behaviour == DISCONNECTS) fake_cut(f);
    reply->err = behaviour == SERVES ? KV_OK : KV_UNAVAILABLE;
    if (behaviour != NO_QUORUM) reply->applied = behaviour == SERVES ? KV_APPLIED_YES : KV_APPLIED_MAYBE;
    return true;
}

static void set_flag(void *flag)
{
    *(bool *)flag = true;
}

static void call_done(struct kv_call *call)
{
    set_flag(call->context);
}

static void play(struct env_uv *uv, const struct scenario *s)
{
    static const uint8_t secret[32] = {5};
    struct cluster c = {.scenario = s};
    for (uint32_t i = 0; i < NODES; i++) {
        fake_start(&c.nodes[i], env_uv_env(uv), i + 1);
        c.nodes[i].handle = serve;
        c.nodes[i].context = &c;
    }
    struct kv_client *client;
    struct kv_client_options o = {env_uv_env(uv), {c.nodes[0].addr}, 1, .keyspace_name = "ap"};
    channel_identity_make(&o.identity, secret);
    ck_assert_int_eq(kv_client_create(&o, &client), KV_OK);
    bool is_done = false, is_closed = false;
    struct kv_slice args[] = {kv_str("key"), kv_str("1")};
    struct kv_call call = {.op = s->op,
                           .args = args,
                           .arg_count = s->op == KV_OP_KVINCR ? 2 : 1,
                           .node = s->via,
                           .idempotency_client = s->has_idempotency_key ? secret : NULL,
                           .read_quorum = 1,
                           .write_quorum = KV_QUORUM_ALL,
                           .may_repeat = s->may_repeat,
                           .done = call_done,
                           .context = &is_done};
    kv_client_call(client, &call);
    RUN_UNTIL(uv, is_done);
    ck_assert_msg(call.result.err == s->err && call.result.applied == s->applied && c.requests == s->requests,
                  "scenario %td: %u requests, %s", s - scenarios, c.requests, call.result.text);
    kv_client_close(client, set_flag, &is_closed);
    for (uint32_t i = 0; i < NODES; i++) fake_stop(&c.nodes[i]);
    RUN_UNTIL(uv, is_closed && c.nodes[0].open + c.nodes[1].open + c.nodes[2].open == 0);
}

START_TEST(only_what_is_safe_is_sent_again)
{
    struct env_uv *uv;
    ck_assert_int_eq(env_uv_create(&uv), KV_OK);
    for (size_t i = 0; i < sizeof scenarios / sizeof scenarios[0]; i++) play(uv, &scenarios[i]);
    env_uv_destroy(uv);
}
END_TEST

START_TEST(siblings_parse_whole_or_not_at_all)
{
    struct kv_slice reply = kv_str("*3\r\n$1\r\nc\r\n$0\r\n\r\n$1\r\nb\r\n"), value;
    struct kv_siblings s;
    for (size_t size = 0; size < reply.size; size++)
        ck_assert_int_eq(kv_siblings_parse(kv_slice(reply.data, size), &s), KV_MALFORMED);
    ck_assert_int_eq(kv_siblings_parse(reply, &s), KV_OK);
    ck_assert(s.count == 2 && kv_slice_eq(s.context, kv_str("c")));
    ck_assert(kv_siblings_next(&s, &value) && value.size == 0);
    ck_assert(kv_siblings_next(&s, &value) && kv_slice_eq(value, kv_str("b")));
    ck_assert(!kv_siblings_next(&s, &value));
}
END_TEST

UNIT_MAIN("kv_quorum", only_what_is_safe_is_sent_again, siblings_parse_whole_or_not_at_all)
