#include <stdlib.h>
#include <strings.h>

#include "client/base/host.h"
#include "client/pool.h"
#include "client/wire/resp.h"
#include "server/pubsub/notify_letters.h"
#include "tools/kvctl/access/access.h"
#include "tools/kvctl/data/quorum.h"
#include "tools/kvctl/resp/redis.h"
#include "tools/kvctl/resp/reply.h"

/* The commands that the Redis gateway answers itself. kvctl's key opens only the native port, so those that need a
 * Redis connection of their own are left to redis-cli. */
static const struct {
    const char *name, *instead;
} alternatives[] = {
    {"AUTH", "kvctl --key FILE"},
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

/* A report such as INFO's is printed as the lines that it has. */
static int node_reply_print(struct kvctl *k, struct kv_slice reply)
{
    struct kv_slice rest = reply;
    struct resp_value v = {0};
    (void)resp_next(&rest, SIZE_MAX, &v);
    if (v.type == RESP_ERROR) return kvctl_usage(k, "%.*s", (int)v.text.size, (const char *)v.text.data);
    if (v.type != RESP_VERBATIM) return reply_print(k, reply);
    struct kv_buf lines = {0}, bulk = {0};
    size_t start = v.text.size >= 4 && memcmp(v.text.data, "txt:", 4) == 0 ? 4 : 0;
    struct kv_slice text = kv_slice(v.text.data + start, v.text.size - start);
    for (size_t i = 0; i < text.size; i++)
        if (text.data[i] != '\r') kv_buf_append_u8(&lines, text.data[i]);
    resp_put_bulk(&bulk, text);
    int code = k->format == FORMAT_TABLE || bulk.failed ? kvctl_print(k, &lines) : reply_print(k, kv_buf_slice(&bulk));
    kv_buf_free(&lines);
    kv_buf_free(&bulk);
    return code;
}

static bool is_about_node(const struct redis_call *c)
{
    static const char *const names[] = {"ACL",  "BGSAVE",   "CLIENT", "CLUSTER", "COMMAND", "CONFIG",
                                        "INFO", "LASTSAVE", "ROLE",   "SLOWLOG", "TIME"};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++)
        if (is(c, names[i])) return true;
    return c->arg_count == 1 && strcasecmp((const char *)c->args[0].data, "HELP") == 0;
}

/* The node at the first address, so that one command after another reaches the same. 0: the map has another name. */
static uint32_t first_node(const struct kvctl *k, const struct kv_map_info *map)
{
    struct env_addr first = {0};
    (void)pool_addr_parse(kv_slice(k->target.addresses, strcspn(k->target.addresses, ",")), &first);
    for (const struct kv_node_info *n = map->nodes; n < map->nodes + map->node_count; n++)
        if (n->port == first.port && kv_slice_eq(n->host, kv_str(kv_host_name(first.host)))) return n->id;
    return 0;
}

/* One node answers, and a setting changes only there, so a cluster's user is told which. */
static int node_command_run(struct kvctl *k, const struct redis_call *c)
{
    const struct kv_map_info *map;
    struct kv_result r;
    if (kv_map_read(k->kv, false, &map, &r) != KV_OK) return kvctl_fail(k, &r);
    uint32_t node = k->via != 0 ? k->via : first_node(k, map);
    bool names_node = map->node_count > 1 && k->via == 0 && !k->quiet;
    struct kv_slice *words = calloc(c->arg_count + 1, sizeof *words);
    if (words == NULL) return kvctl_fail(k, &(struct kv_result){.err = KV_NO_MEMORY, .text = "out of memory"});
    words[0] = kv_str(c->command.name);
    for (uint32_t i = 0; i < c->arg_count; i++) words[i + 1] = c->args[i];
    enum kv_err err = kv_admin(k->kv, node, KV_OP_KVREDIS, words, c->arg_count + 1, &r);
    free(words);
    if (err == KV_BAD_ARGUMENT) return refer(k, c);
    if (err != KV_OK) return kvctl_fail(k, &r);
    if (names_node) fprintf(stderr, "(node %u; --via asks another)\n", r.node);
    return node_reply_print(k, r.value);
}

static bool is_word(const struct redis_call *c, uint32_t index, const char *word)
{
    return strcasecmp((const char *)c->args[index].data, word) == 0;
}

/* This setting belongs to the whole cluster. */
static int notifications_set(struct kvctl *k, struct kv_slice given)
{
    char letters[NOTIFY_TEXT_BYTES];
    const char *why = notify_parse(given, letters);
    if (why != NULL) return kvctl_usage(k, NOTIFY_SETTING ": %s", why);
    return access_edit(k, (const char *const[]){"setting", NOTIFY_SETTING, letters[0] != 0 ? letters : ACCESS_UNSET},
                       3);
}

int redis_gateway_run(struct kvctl *k, const struct args *a, const struct redis_call *c)
{
    struct kv_result r;
    struct kv_buf reply = {0};
    int code = quorum_open(k, a);
    if (code != EXIT_OK) return code;
    if (is(c, "CONFIG") && c->arg_count == 3 && is_word(c, 0, "SET") && is_word(c, 1, NOTIFY_SETTING))
        return notifications_set(k, c->args[2]);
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
    } else if (is(c, "ACL") && c->arg_count > 1 && (is_word(c, 0, "SETUSER") || is_word(c, 0, "DELUSER"))) {
        struct kv_slice verb = kv_str(is_word(c, 0, "SETUSER") ? ACCESS_SET_USER : ACCESS_DELETE_USER);
        struct kv_slice *args = calloc(c->arg_count, sizeof *args);
        for (uint32_t i = 0; args != nullptr && i < c->arg_count; i++) args[i] = i == 0 ? verb : c->args[i];
        if (args != nullptr) (void)kv_command(k->kv, KV_OP_ACCESSEDIT, args, c->arg_count, &r);
        if (args == nullptr) reply.failed = true;
        else if (is_word(c, 0, "SETUSER")) resp_put_status(&reply, "OK");
        else resp_put_integer(&reply, r.number);
        free(args);
    } else {
        return is_about_node(c) ? node_command_run(k, c) : refer(k, c);
    }
    if (reply.failed) r = (struct kv_result){.err = KV_NO_MEMORY, .text = "out of memory"};
    code = r.err == KV_OK ? reply_print(k, kv_buf_slice(&reply)) : kvctl_fail(k, &r);
    kv_buf_free(&reply);
    return code;
}
