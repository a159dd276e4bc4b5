#include <strings.h>

#include "client/wire/resp.h"
#include "tools/kvctl/data/quorum.h"
#include "tools/kvctl/resp/redis.h"
#include "tools/kvctl/resp/reply.h"

/* The commands that the Redis gateway answers itself. kvctl's key opens only the native port, so those without a native
 * operation are left to redis-cli. */
static const struct {
    const char *name, *instead;
} alternatives[] = {
    {"ACL", "kvctl user list"},
    {"AUTH", "kvctl --key FILE"},
    {"BGSAVE", "kvctl backup create DIR"},
    {"CLUSTER", "kvctl status"},
    {"COMMAND", "kvctl help COMMAND"},
    {"INFO", "kvctl status, kvctl node show ID"},
    {"KV.QUORUM", "--read-quorum and --write-quorum"},
    {"READONLY", "--level any"},
    {"SELECT", "use KEYSPACE at the prompt, --keyspace NAME"},
};

static bool is(const struct redis_call *c, const char *name)
{
    return strcmp(c->command.name, name) == 0;
}

static int refer(struct kvctl *k, const struct redis_call *c)
{
    const struct kv_map_info *map;
    struct kv_result r;
    struct kv_buf next = {0};
    if (kv_map_read(k->kv, false, &map, &r) != KV_OK) return kvctl_fail(k, &r);
    for (size_t i = 0; i < sizeof alternatives / sizeof alternatives[0]; i++)
        if (is(c, alternatives[i].name)) kv_buf_printf(&next, "%s, or ", alternatives[i].instead);
    kv_buf_append_text(&next, "redis-cli");
    for (uint32_t i = 0; i < map->node_count; i++) {
        const struct kv_node_info *n = &map->nodes[i];
        if (n->resp == 0 || n->state == KV_NODE_REMOVED) continue;
        kv_buf_printf(&next, " -h %.*s -p %u", (int)n->host.size, (const char *)n->host.data, n->resp);
        break;
    }
    kv_buf_printf(&next, " %s", c->command.name);
    bool has_secret = is(c, "AUTH") || is(c, "HELLO");
    for (uint32_t i = 0; i < c->arg_count && !has_secret; i++) {
        kv_buf_append_u8(&next, ' ');
        kvctl_quote(&next, c->args[i]);
    }
    kvctl_say(k, "only the Redis port answers this command; next: %.*s", (int)next.size, (const char *)next.data);
    kv_buf_free(&next);
    return EXIT_USAGE;
}

int redis_gateway_run(struct kvctl *k, const struct args *a, const struct redis_call *c)
{
    struct kv_result r;
    struct kv_buf reply = {0};
    int code = quorum_open(k, a);
    if (code != EXIT_OK) return code;
    if (is(c, "PING") || is(c, "ECHO")) {
        (void)kv_admin(k->kv, k->via, KV_OP_KVPING, c->args, c->arg_count, &r);
        if (c->arg_count == 0) resp_put_status(&reply, "PONG");
        else resp_put_bulk(&reply, r.value);
    } else if (is(c, "PUBLISH") || is(c, "SPUBLISH")) {
        struct kv_slice args[] = {kv_str("publish"), kv_str(is(c, "PUBLISH") ? "0" : "2"), c->args[0], c->args[1]};
        (void)kv_command(k->kv, KV_OP_KVPUBLISH, args, 4, &r);
        resp_put_integer(&reply, r.number);
    } else if (is(c, "MEMORY") && c->arg_count == 2 && strcasecmp((const char *)c->args[0].data, "USAGE") == 0) {
        if (kv_command(k->kv, KV_OP_KVUSAGE, c->args + 1, 1, &r) == KV_OK && r.number == 0)
            r = (struct kv_result){.err = KV_NOT_FOUND, .text = "no such key"};
        resp_put_integer(&reply, r.number);
    } else {
        return refer(k, c);
    }
    if (reply.failed) r = (struct kv_result){.err = KV_NO_MEMORY, .text = "out of memory"};
    code = r.err == KV_OK ? reply_print(k, kv_buf_slice(&reply)) : kvctl_fail(k, &r);
    kv_buf_free(&reply);
    return code;
}
