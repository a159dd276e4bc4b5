#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/keys/feed/feed.h"
#include "server/keys/feed/wakeups.h"
#include "server/replica/group/execute.h"

/* KEYWAIT key epoch index [turn [PASS | GROUP name]]: the leader replies once the key has another version, or after a
 * second. The reply carries the version and, as an integer, the type. It is only a hint to try a command again, so it
 * needs no lease. Nodes whose clients compete for the same elements name the same turn (wakeups.h). With PASS, a node
 * that was woken and has no such client left hands its turn on. With GROUP, a stream counts as
 * unchanged while that group has no entry to read, whatever its other groups do.
 *
 * The poll of another node waits only while half of limit.queue is free.
 * Else it is answered at once, and retry_after_ms tells its sender to wait in its place. */
enum { WAIT_MS = 1000 };

static struct value peek(struct group *g, struct kv_slice key)
{
    struct kv_slice row;
    struct value v = {0};
    if (store_get(g->w->store, STORE_DATA, key, kv_slice(NULL, 0), &row) == KV_OK && row.size >= VALUE_HEADER_BYTES)
        value_peek(row, &v);
    return v.expire_ms == 0 || v.expire_ms > g->clock_ms ? v : (struct value){0};
}

static bool is_group_idle(struct group *g, struct kv_slice key, struct kv_slice name)
{
    const struct command c = {.op = KV_OP_KVBACKLOG, .args = (struct kv_slice[]){key, name}, .arg_count = 2};
    struct exec *x = execute_prepare(g, c.op, g->clock_ms, NULL);
    return execute_run(g, &c, x) == KV_OK && kv_slice_eq(kv_buf_slice(x->reply), kv_str(":0\r\n"));
}

enum route_choice feed_route_key_wait(struct request *r, const struct kv_key_rule *rule, struct partition **out)
{
    const struct kv_slice *args = r->body.args;
    uint64_t epoch, index, turn = 0;
    struct kv_key key;
    if ((!r->internal && r->body.hops == 0) || r->body.level != KV_LEVEL_LINEARIZABLE ||
        !kv_parse_u64(args[1], &epoch) || !kv_parse_u64(args[2], &index) ||
        (r->body.arg_count > 3 && !kv_parse_u64(args[3], &turn)) || kv_key_encode(rule, args[0], &key) != KV_OK) {
        request_fail(r, KV_DENIED, "only a node asks that; next: BLPOP or XREAD");
        return ROUTE_TAKEN;
    }
    if (r->body.hops > 0 && r->w->routing->open.count > r->w->config->queue_max / 2) wakeups_forbid(r);
    *out = request_partition(r->w, kv_key_slice(&key));
    struct group *g = *out == NULL ? NULL : worker_group(r->w, (*out)->id);
    if (g == NULL || !group_leads(g)) return ROUTE_TO;

    struct value v = peek(g, kv_key_slice(&key));
    uint64_t topic = wakeups_topic_of_key(kv_key_slice(&key));
    if (r->body.arg_count == 6 && index != 0 && v.type == VALUE_STREAM && is_group_idle(g, args[0], args[5]))
        v = (struct value){.type = VALUE_STREAM, .version_epoch = (uint32_t)epoch, .version_index = index};
    if (r->body.arg_count == 5) {
        wakeups_pass(r->w, topic, (uint32_t)turn);
    } else if (v.version_epoch == epoch && v.version_index == index && wakeups_may_wait(r)) {
        wakeups_wait(g, r, topic, (uint32_t)turn, WAIT_MS);
        return ROUTE_TAKEN;
    }
    struct kv_buf type = {0};
    resp_put_integer(&type, v.type);
    struct kv_reply reply = {.value = kv_buf_slice(&type), .version = {v.version_epoch, v.version_index}};
    reply.node = r->w->node_id;
    if (!wakeups_has_time(r)) reply.retry_after_ms = WAIT_MS;
    request_conclude(r, &reply);
    kv_buf_free(&type);
    return ROUTE_TAKEN;
}

/* Each change of a stream would wake the consumers of all its groups, whose reads are changes again. But most commands
 * of streams give nobody an entry. A read by a group only makes way for that group's consumers at another node. */
void feed_wake_key_waits(struct group *g, const struct command *c, const struct store_op *ops, uint32_t count)
{
    bool may_offer = kv_op_group(c->op) != KV_CMD_GROUP_STREAM || kv_op_has(c->op, KV_CMD_ADDS);
    uint32_t turn = 0;
    if (!may_offer && kv_op_has(c->op, KV_CMD_POPS)) turn = wakeups_turn(VALUE_STREAM, c->args[1]); /* GROUP name */
    for (uint32_t i = 0; i < count && wakeups_have_keys(g->w); i++) {
        if (ops[i].row.class != STORE_DATA || ops[i].kind == STORE_DELETE_RANGE) continue;
        uint64_t topic = wakeups_topic_of_key(ops[i].row.key);
        if (may_offer || ops[i].kind != STORE_PUT) wakeups_wake(g->w, topic);
        else if (turn != 0) wakeups_pass(g->w, topic, turn);
    }
}
