#include <inttypes.h>
#include <stdio.h>

#include "client/base/host.h"
#include "client/base/text.h"
#include "server/backup/archive/archive.h"
#include "server/cluster/net/peer.h"
#include "server/protocol/gateway/host.h"
#include "server/protocol/resp/gate_resp_rights.h"
#include "server/protocol/sentinel/sentinel_impl.h"
#include "server/request/reach.h"

/* The commands of the Sentinel port. Only the main side (reach.h) knows a master. A node that knows none closes the
 * connection instead of answering, because that is the only thing after which every library asks its next Sentinel:
 * a null stops Lettuce, Predis and Redisson, and an error stops redis-py. */

static struct sentinel *sentinel_of(struct gate *g)
{
    return host_worker(g)->sentinel;
}

static const struct nodes_entry *master_of(struct gate *g)
{
    return master_address(host_worker(g), &sentinel_of(g)->master, g->transport);
}

static bool is_other_sentinel(struct gate *g, const struct nodes_entry *n)
{
    const struct worker *w = host_worker(g);
    return n->id != w->node_id && n->state != KV_NODE_REMOVED && sentinel_address(w, n).sentinel != 0 &&
           transport_is_accepted(w, n->id, g->transport);
}

static uint32_t other_sentinels(struct gate *g)
{
    const struct worker *w = host_worker(g);
    const struct nodes_entry *n;
    uint32_t count = 0;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) count += is_other_sentinel(g, n);
    return count;
}

/* ---- SENTINEL ---- */

static void put_field(struct kv_buf *out, const char *name, struct kv_slice value)
{
    resp_put_bulk(out, kv_str(name));
    resp_put_bulk(out, value);
}

static void put_number(struct kv_buf *out, const char *name, uint64_t value)
{
    char digits[21];
    put_field(out, name, kv_slice(digits, kv_format_i64((int64_t)value, digits)));
}

enum { INSTANCE_FIELDS = 5 };
/* Predis reads these fields by their positions. */
static void put_instance(struct gate *g, const struct nodes_entry *n, struct kv_slice name, uint16_t port,
                         const char *flags, struct kv_buf *out)
{
    char id[SENTINEL_ID_BYTES];
    sentinel_id(n, id);
    put_field(out, "name", name.data != NULL ? name : kv_str(id));
    put_field(out, "ip", kv_str(sentinel_host(g, n)));
    put_number(out, "port", port);
    put_field(out, "runid", kv_str(id));
    put_field(out, "flags", kv_str(flags));
}

static uint32_t replica_count(struct gate *g, const struct nodes_entry *master)
{
    struct sentinel_replicas replicas;
    sentinel_replicas(host_worker(g), master->id, g->transport, &replicas);
    return replicas.count;
}

static void put_master(struct gate *g, const struct nodes_entry *master, struct kv_slice name, struct kv_buf *out)
{
    const struct worker *w = host_worker(g);
    resp_put_map(out, INSTANCE_FIELDS + 6);
    put_instance(g, master, name, sentinel_address(w, master).resp, "master", out);
    put_field(out, "role-reported", kv_str("master"));
    put_number(out, "down-after-milliseconds", w->config->raft_election / KV_MS(1));
    put_number(out, "config-epoch", w->sentinel->master.epoch);
    put_number(out, "num-slaves", replica_count(g, master));
    put_number(out, "num-other-sentinels", other_sentinels(g));
    put_number(out, "quorum", (other_sentinels(g) + 1) / 2 + 1);
}

static void run_address(struct gate *g, struct kv_slice, struct kv_buf *out)
{
    const struct nodes_entry *master = master_of(g);
    resp_put_array(out, 2);
    resp_put_bulk(out, kv_str(sentinel_host(g, master)));
    sentinel_put_port(out, sentinel_address(host_worker(g), master).resp);
}

static void run_master(struct gate *g, struct kv_slice name, struct kv_buf *out)
{
    put_master(g, master_of(g), name, out);
}

static void run_masters(struct gate *g, struct kv_slice, struct kv_buf *out)
{
    struct name_list names;
    names_listed(host_worker(g), &names);
    resp_put_array(out, names.count);
    for (uint32_t i = 0; i < names.count; i++) put_master(g, master_of(g), names.at[i], out);
}

/* Redisson uses a replica only if its master-host and master-port are those of the master. */
static void put_replica(struct gate *g, const struct nodes_entry *n, const struct nodes_entry *master,
                        struct kv_buf *out)
{
    char name[KV_HOST_NAME_BYTES_MAX + sizeof ":65535"];
    uint16_t port = sentinel_address(host_worker(g), n).replica;
    (void)snprintf(name, sizeof name, "%s:%u", sentinel_host(g, n), port);
    resp_put_map(out, INSTANCE_FIELDS + 7);
    put_instance(g, n, kv_str(name), port, "slave", out);
    put_field(out, "role-reported", kv_str("slave"));
    put_number(out, "master-link-down-time", 0);
    put_field(out, "master-link-status", kv_str("ok"));
    put_field(out, "master-host", kv_str(sentinel_host(g, master)));
    put_number(out, "master-port", sentinel_address(host_worker(g), master).resp);
    put_number(out, "slave-priority", 100);
    put_number(out, "slave-repl-offset", 0);
}

static void run_replicas(struct gate *g, struct kv_slice, struct kv_buf *out)
{
    const struct nodes_entry *master = master_of(g);
    struct sentinel_replicas replicas;
    sentinel_replicas(host_worker(g), master->id, g->transport, &replicas);
    resp_put_array(out, replicas.count);
    for (uint32_t i = 0; i < replicas.count; i++) put_replica(g, replicas.at[i], master, out);
}

static void run_failover(struct gate *g, struct kv_slice, struct kv_buf *out)
{
    struct worker *w = host_worker(g);
    const struct kv_slice words[] = {kv_str("SENTINEL"), kv_str("FAILOVER")};
    struct access_demand demand = {ACCESS_CLUSTER, RIGHT_ADMIN, .is_audited = true, .words = words, .word_count = 2};
    struct kv_reply refusal;
    if (!resp_conn(g)->is_authenticated) resp_put_error(out, "NOAUTH Authentication required.");
    else if (!access_permits(w, &g->caller, &g->peer, &(struct kv_request){.op = KV_OP_KVLEAD}, &refusal))
        resp_error_of(g, &refusal, false, out);
    else if (!resp_rights_admit(g, &demand, 1, out)) return;
    else if (master_fail_over(w, &w->sentinel->master)) resp_put_status(out, "OK");
    else resp_put_error(out, "NOGOODSLAVE No suitable replica to promote");
}

static void run_sentinels(struct gate *g, struct kv_slice name, struct kv_buf *out)
{
    const struct worker *w = host_worker(g);
    const struct nodes_entry *n;
    (void)name;
    resp_put_array(out, other_sentinels(g));
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) {
        if (!is_other_sentinel(g, n)) continue;
        const char *flags = peer_connected(w->peers, n->id) ? "sentinel" : "s_down,sentinel,disconnected";
        resp_put_map(out, INSTANCE_FIELDS);
        put_instance(g, n, kv_slice(NULL, 0), sentinel_address(w, n).sentinel, flags, out);
    }
}

static void run_check_quorum(struct gate *g, struct kv_slice name, struct kv_buf *out)
{
    (void)name;
    if (master_of(g) != NULL) resp_put_status(out, "OK this node reaches a majority");
    else if (!archive_is_master(host_worker(g))) resp_put_error(out, "NOQUORUM this is a standby, or in a drill");
    else if (reach_is_main_side(host_worker(g))) resp_put_error(out, "NOQUORUM no node can serve Redis clients");
    else resp_put_error(out, "NOQUORUM %s", reach_why_not(host_worker(g)));
}

static void run_my_id(struct gate *g, struct kv_slice name, struct kv_buf *out)
{
    const struct nodes_entry *self = nodes_find(host_worker(g), host_worker(g)->node_id);
    char id[SENTINEL_ID_BYTES] = "";
    (void)name;
    if (self != NULL) sentinel_id(self, id);
    resp_put_bulk(out, kv_str(id));
}

static void run_help(struct gate *g, struct kv_slice name, struct kv_buf *out)
{
    static const char *const help[] = {"CKQUORUM <master-name>",
                                       "    Tell whether this node reaches a majority.",
                                       "FAILOVER <master-name>",
                                       "    Make another node the master.",
                                       "GET-MASTER-ADDR-BY-NAME <master-name>",
                                       "    Return the address of a node that can serve.",
                                       "MASTER <master-name>",
                                       "    Describe that node.",
                                       "MASTERS",
                                       "    Describe it once for each of the cluster's master names.",
                                       "MYID",
                                       "    Return the id of this node.",
                                       "REPLICAS <master-name>",
                                       "    List the replica ports of the other nodes that can serve.",
                                       "SENTINELS <master-name>",
                                       "    List the Sentinel ports of the other nodes.",
                                       NULL};
    (void)g, (void)name;
    resp_help(out, "SENTINEL", help);
}

static bool is_administration(struct kv_slice word)
{
    static const char *const words[] = {"CONFIG", "FLUSHCONFIG", "MONITOR", "REMOVE", "RESET", "SET"};
    for (size_t i = 0; i < sizeof words / sizeof words[0]; i++)
        if (resp_word(word, words[i])) return true;
    return false;
}

static enum resp_ran run_sentinel(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    static const struct {
        const char *name;
        bool takes_name;
        void (*run)(struct gate *g, struct kv_slice name, struct kv_buf *out);
    } subcommands[] = {{"GET-MASTER-ADDR-BY-NAME", true, run_address},
                       {"GET-PRIMARY-ADDR-BY-NAME", true, run_address}, /* Valkey's spellings follow Redis's */
                       {"MASTER", true, run_master},
                       {"PRIMARY", true, run_master},
                       {"MASTERS", false, run_masters},
                       {"PRIMARIES", false, run_masters},
                       {"REPLICAS", true, run_replicas},
                       {"SLAVES", true, run_replicas},
                       {"SENTINELS", true, run_sentinels},
                       {"CKQUORUM", true, run_check_quorum},
                       {"FAILOVER", true, run_failover},
                       {"MYID", false, run_my_id},
                       {"HELP", false, run_help}};
    for (size_t i = 0; i < sizeof subcommands / sizeof subcommands[0]; i++) {
        if (!resp_word(a[0], subcommands[i].name)) continue;
        if (n - 1 != subcommands[i].takes_name) {
            resp_bad_arity(out, "SENTINEL", subcommands[i].name);
            return RESP_RAN;
        }
        if (n == 1 || names_admit(host_worker(g), a[1])) subcommands[i].run(g, n > 1 ? a[1] : kv_str(""), out);
        else if (subcommands[i].run == run_address) kv_buf_append_text(out, "*-1\r\n");
        else resp_put_error(out, "ERR No such master with that name");
        names_tick(host_worker(g), env_now_ns(g->services->env)); /* this node may fail before its next tick */
        return RESP_RAN;
    }
    if (is_administration(a[0])) resp_put_error(out, "ERR kvd configures its own Sentinels; next: kvctl sentinel list");
    else resp_bad_subcommand(out, "SENTINEL", a[0]);
    return RESP_RAN;
}

/* ---- the other commands ---- */

static bool is_asked_for(const char *section, const struct kv_slice *a, uint32_t n)
{
    for (uint32_t i = 0; i < n; i++)
        if (resp_word(a[i], section) || resp_word(a[i], "ALL") || resp_word(a[i], "DEFAULT") ||
            resp_word(a[i], "EVERYTHING"))
            return true;
    return n == 0;
}

static enum resp_ran run_info(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    const struct worker *w = host_worker(g);
    const struct nodes_entry *master = master_of(g);
    struct name_list names;
    struct kv_buf text = {0};
    names_listed(w, &names);
    if (is_asked_for("SERVER", a, n))
        kv_buf_printf(&text, "# Server\r\nredis_version:7.4.0\r\nredis_mode:sentinel\r\ntcp_port:%" PRIu64 "\r\n\r\n",
                      w->config->resp_sentinel_port);
    if (is_asked_for("SENTINEL", a, n)) {
        kv_buf_printf(&text, "# Sentinel\r\nsentinel_masters:%u\r\nsentinel_tilt:0\r\n", names.count);
        for (uint32_t i = 0; i < names.count; i++)
            kv_buf_printf(&text, "master%u:name=%.*s,status=ok,address=%s:%u,slaves=%u,sentinels=%u\r\n", i,
                          (int)names.at[i].size, (const char *)names.at[i].data, sentinel_host(g, master),
                          sentinel_address(w, master).resp, replica_count(g, master), other_sentinels(g) + 1);
    }
    resp_put_verbatim(out, &text);
    kv_buf_free(&text);
    return RESP_RAN;
}

static enum resp_ran run_role(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    struct name_list names;
    (void)a, (void)n;
    names_listed(host_worker(g), &names);
    resp_put_array(out, 2);
    resp_put_bulk(out, kv_str("sentinel"));
    resp_put_array(out, names.count);
    for (uint32_t i = 0; i < names.count; i++) resp_put_bulk(out, names.at[i]);
    return RESP_RAN;
}

static enum resp_ran run_ping(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    if (resp_conn(g)->sentinel_topics == NULL || resp_conn(g)->protocol == 3) return resp_run_ping(g, a, n, out);
    resp_put_array(out, 2);
    resp_put_bulk(out, kv_str("pong"));
    resp_put_bulk(out, n > 0 ? a[0] : kv_str(""));
    return RESP_RAN;
}

static enum resp_ran run_reset(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    sentinel_unsubscribe_all(g);
    return resp_run_reset(g, a, n, out);
}

/* Only what concerns the connection itself, so no right is needed. */
static enum resp_ran run_client(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    if (resp_word(a[0], "SETNAME") || resp_word(a[0], "GETNAME") || resp_word(a[0], "SETINFO") || resp_word(a[0], "ID"))
        return resp_run_client(g, a, n, out);
    resp_bad_subcommand(out, "CLIENT", a[0]);
    return RESP_RAN;
}

#define SUBSCRIPTION_COMMAND(name, function, is_pattern)                                                               \
    static enum resp_ran run_##name(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)          \
    {                                                                                                                  \
        function(g, is_pattern, a, n, out);                                                                            \
        return RESP_RAN;                                                                                               \
    }
SUBSCRIPTION_COMMAND(subscribe, sentinel_subscribe, false)
SUBSCRIPTION_COMMAND(psubscribe, sentinel_subscribe, true)
SUBSCRIPTION_COMMAND(unsubscribe, sentinel_unsubscribe, false)
SUBSCRIPTION_COMMAND(punsubscribe, sentinel_unsubscribe, true)

static const struct sentinel_command {
    const char *name;
    resp_run *run;
    uint32_t arity_min, arity_max;
    bool needs_login;
} commands[] = {{"SENTINEL", run_sentinel, 1, UINT32_MAX, true},
                {"PING", run_ping, 0, 1, true},
                {"INFO", run_info, 0, UINT32_MAX, true},
                {"ROLE", run_role, 0, 0, true},
                {"CLIENT", run_client, 1, UINT32_MAX, true},
                {"SUBSCRIBE", run_subscribe, 1, UINT32_MAX, true},
                {"PSUBSCRIBE", run_psubscribe, 1, UINT32_MAX, true},
                {"UNSUBSCRIBE", run_unsubscribe, 0, UINT32_MAX, true},
                {"PUNSUBSCRIBE", run_punsubscribe, 0, UINT32_MAX, true},
                {"HELLO", resp_run_hello, 0, UINT32_MAX, false},
                {"AUTH", resp_run_auth, 1, UINT32_MAX, false},
                {"QUIT", resp_run_quit, 0, UINT32_MAX, false},
                {"RESET", run_reset, 0, 0, false}};
enum { COMMANDS = sizeof commands / sizeof commands[0] };

enum resp_ran sentinel_run(struct gate *g, const struct kv_slice *words, uint32_t count, struct kv_buf *out)
{
    sentinel_of(g)->asked_ns = env_now_ns(g->services->env) | 1;
    bool asks_why = count > 1 && resp_word(words[0], "SENTINEL") && resp_word(words[1], "CKQUORUM");
    if (master_of(g) == nullptr && !asks_why) {
        g->closing = true;
        return RESP_WAITS;
    }
    const struct sentinel_command *c = commands;
    while (c < commands + COMMANDS && !resp_word(words[0], c->name)) c++;
    if (c == commands + COMMANDS) resp_unknown_command(out, words, count);
    else if (count - 1 < c->arity_min || count - 1 > c->arity_max) resp_bad_arity(out, c->name, NULL);
    else if (c->needs_login && resp_needs_login(g)) resp_put_error(out, "NOAUTH Authentication required.");
    else return c->run(g, words + 1, count - 1, out);
    return RESP_RAN;
}
