#include <ctype.h>
#include <inttypes.h>
#include <limits.h>
#include <sodium.h>
#include <sys/utsname.h>
#include <unistd.h>

#include "client/wire/eviction.h"
#include "server/cluster/keyspaces.h"
#include "server/keys/eviction/quota.h"
#include "server/protocol/admin/status.h"
#include "server/protocol/gateway/traffic.h"
#include "server/protocol/resp/gate_resp.h"
#include "server/protocol/sentinel/sentinel.h"
#include "server/pubsub/pubsub.h"
#include "server/request/access/access.h"

/* INFO. A field has Redis' name where it means the same; the others begin with kvd_. */
struct info {
    const struct worker *w;
    const struct node_status *s;
    struct access_caller *caller; /* NULL: a script, whose client is known to read only `keyspace` */
    uint32_t keyspace; /* of the connection */
    bool on_cluster_face, on_replica_port;
    struct kv_buf *out;
};

static bool may_read(const struct info *i, uint32_t keyspace)
{
    return i->caller == NULL ? keyspace == i->keyspace : access_allows(i->w, i->caller, keyspace, RIGHT_READ);
}

static void number(const struct info *i, const char *name, uint64_t value)
{
    kv_buf_printf(i->out, "%s:%" PRIu64 "\r\n", name, value);
}

static void text(const struct info *i, const char *name, const char *value)
{
    kv_buf_printf(i->out, "%s:%s\r\n", name, value);
}

static void size(const struct info *i, const char *name, uint64_t bytes)
{
    number(i, name, bytes);
    kv_buf_printf(i->out, "%s_human:%.2fM\r\n", name, (double)bytes / (1 << 20));
}

/* 40 hex digits that differ between nodes, and between the starts of one. */
static void run_id(const struct info *i)
{
    uint64_t start[] = {i->s->store, i->s->node, i->w->started_ns, (uint64_t)getpid()};
    uint8_t id[20];
    char hex[2 * sizeof id + 1];
    (void)crypto_generichash(id, sizeof id, (const uint8_t *)start, sizeof start, NULL, 0);
    text(i, "run_id", sodium_bin2hex(hex, sizeof hex, id, sizeof id));
}

static void info_server(const struct info *i)
{
    uint64_t uptime = i->s->uptime_ms / 1000;
    text(i, "redis_version", RESP_REDIS_VERSION);
    text(i, "kvd_version", i->s->version);
    text(i, "redis_mode", i->on_cluster_face ? "cluster" : "standalone");
    struct utsname os;
    if (uname(&os) == 0) kv_buf_printf(i->out, "os:%s %s %s\r\n", os.sysname, os.release, os.machine);
    number(i, "arch_bits", sizeof(void *) * CHAR_BIT);
    number(i, "process_id", (uint64_t)getpid());
    run_id(i);
    uint64_t port = i->on_replica_port ? i->s->config->resp_replica_port : i->s->config->resp_port;
    number(i, "tcp_port", i->on_cluster_face ? i->s->config->resp_cluster_port : port);
    number(i, "server_time_usec", i->w->env->ops->wall_ns(i->w->env) / 1000);
    number(i, "uptime_in_seconds", uptime);
    number(i, "uptime_in_days", uptime / 86400);
    number(i, "kvd_node", i->s->node);
    text(i, "kvd_cluster", i->s->cluster);
}

static void info_clients(const struct info *i)
{
    number(i, "connected_clients", i->s->connections);
    number(i, "maxclients", i->s->config->connections_max);
    number(i, "blocked_clients", i->s->blocked_clients);
    number(i, "kvd_client_memory", i->s->client_memory_bytes);
    number(i, "kvd_client_memory_limit", i->s->client_memory_limit_bytes);
}

static void info_budgets(const struct info *i)
{
    struct quota_status q;
    for (uint32_t cursor = 0; quota_status_next(i->w, &cursor, &q);)
        if (may_read(i, q.keyspace))
            kv_buf_printf(i->out,
                          "kvd_budget_%.*s:max_bytes=%" PRIu64 ",used_bytes=%" PRIu64 ",eviction=%s,hits=%" PRIu64
                          ",misses=%" PRIu64 ",evicted_keys=%" PRIu64 "\r\n",
                          (int)q.name.size, (const char *)q.name.data, q.max_bytes, q.used_bytes,
                          kv_eviction_text(q.policy), q.hits, q.misses, q.evicted_keys);
}

/* Tools compare used_memory with maxmemory, so with a budget both are the keyspace's. */
static void info_memory(const struct info *i)
{
    struct quota_status budget = {.used_bytes = i->s->process.own_bytes};
    if (may_read(i, i->keyspace)) (void)quota_status(i->w, i->keyspace, &budget);
    size(i, "used_memory", budget.used_bytes);
    size(i, "used_memory_rss", i->s->process.resident_bytes);
    size(i, "total_system_memory", (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE));
    size(i, "maxmemory", budget.max_bytes);
    text(i, "maxmemory_policy", kv_eviction_redis_text(budget.policy));
    number(i, "kvd_memtable_bytes", i->s->memtable_bytes);
    number(i, "kvd_memtable_bytes_max", i->s->config->storage_memtable);
    number(i, "kvd_row_cache_bytes", i->s->row_cache_bytes);
    number(i, "kvd_row_cache_hits", i->s->row_cache_hits);
    number(i, "kvd_row_cache_misses", i->s->row_cache_misses);
    number(i, "kvd_memory_budget", i->s->config->memory);
    number(i, "kvd_writes_delayed", i->s->writes_delayed);
    info_budgets(i);
}

static void info_persistence(const struct info *i)
{
    number(i, "loading", 0);
    number(i, "rdb_last_save_time", i->s->clients.checkpoint_ms / 1000);
    number(i, "aof_enabled", 1);
    text(i, "aof_last_write_status", i->s->full || i->w->poisoned ? "err" : "ok");
    number(i, "kvd_log_bytes", i->s->storage.log_bytes);
    number(i, "kvd_checkpoint_bytes", i->s->storage.checkpoint_bytes);
    number(i, "kvd_checkpoints", i->s->storage.checkpoints);
    number(i, "kvd_log_syncs", i->s->storage.syncs);
    number(i, "kvd_log_appends", i->s->storage.appends);
    number(i, "kvd_disk_full", i->s->full);
}

static void info_replication(const struct info *i)
{
    sentinel_put_replication(i->w, i->keyspace, i->on_replica_port, i->out);
    number(i, "kvd_groups", i->s->replicas.replicas);
    number(i, "kvd_groups_led", i->s->replicas.leads);
    number(i, "kvd_groups_with_leader", i->s->replicas.led_by);
    number(i, "kvd_clock_alarm", i->s->clock_alarm);
    kv_buf_printf(i->out, "kvd_clock_ahead_ms:%lld\r\n", (long long)i->s->clock_ahead_ms);
}

struct stats {
    struct {
        const char *name; /* NULL: unused, as are all behind it */
        uint64_t count;
    } at[TRAFFIC_INFO_STATS];
};

static struct stats stats_of(const struct node_status *s)
{
    static_assert(KV_LEVEL_ANY == 3, "a field for each read level");
    return (struct stats){{{"total_connections_received", s->clients.connections},
                           {"total_commands_processed", s->clients.commands},
                           {"total_net_input_bytes", s->clients.input_bytes},
                           {"total_net_output_bytes", s->clients.output_bytes},
                           {"rejected_connections", s->clients.rejected},
                           {"kvd_log_lines_dropped", s->process.log_lines_dropped},
                           {"evicted_clients", s->clients_evicted},
                           {"kvd_evicted_transactions", s->transactions_evicted},
                           {"keyspace_hits", s->traffic->hits},
                           {"keyspace_misses", s->traffic->misses},
                           {"expired_keys", s->census.expired},
                           {"evicted_keys", s->evicted_keys},
                           {"kvd_reads_linearizable", s->reads.of[KV_LEVEL_LINEARIZABLE]},
                           {"kvd_reads_lease", s->reads.of[KV_LEVEL_LEASE]},
                           {"kvd_reads_bounded", s->reads.of[KV_LEVEL_BOUNDED]},
                           {"kvd_reads_any", s->reads.of[KV_LEVEL_ANY]},
                           {"kvd_read_rounds", s->reads.rounds},
                           {"kvd_reads_sent", s->reads.sent}}};
}

static void info_stats(const struct info *i)
{
    struct stats now = stats_of(i->s);
    const uint64_t *before = i->s->traffic->at_reset.stats;
    for (size_t k = 0; k < TRAFFIC_INFO_STATS && now.at[k].name != NULL; k++)
        number(i, now.at[k].name, now.at[k].count - before[k]);
    number(i, "instantaneous_ops_per_sec", i->s->clients.commands_per_second);
    number(i, "pubsub_channels", pubsub_topics(i->w, PUBSUB_CHANNEL));
    number(i, "pubsub_patterns", pubsub_topics(i->w, PUBSUB_PATTERN));
    number(i, "pubsubshard_channels", pubsub_topics(i->w, PUBSUB_SHARD_CHANNEL));
}

static void info_cpu(const struct info *i)
{
    kv_buf_printf(i->out, "used_cpu_sys:%.6f\r\nused_cpu_user:%.6f\r\n", i->s->process.system_seconds,
                  i->s->process.user_seconds);
}

static void command_line(const struct info *i, const char *name, struct traffic_command now,
                         struct traffic_command before)
{
    const struct traffic_command *c = &(struct traffic_command){.calls = now.calls - before.calls,
                                                                .total_ns = now.total_ns - before.total_ns,
                                                                .rejected = now.rejected - before.rejected,
                                                                .failed = now.failed - before.failed};
    if (c->calls == 0) return;
    kv_buf_append_text(i->out, "cmdstat_");
    for (; *name != '\0'; name++) kv_buf_append_u8(i->out, (uint8_t)tolower(*name));
    kv_buf_printf(i->out,
                  ":calls=%" PRIu64 ",usec=%" PRIu64 ",usec_per_call=%.2f,rejected_calls=%" PRIu64
                  ",failed_calls=%" PRIu64 "\r\n",
                  c->calls - c->rejected, c->total_ns / 1000, (double)c->total_ns / 1000 / (double)c->calls,
                  c->rejected, c->failed);
}

static void info_commandstats(const struct info *i)
{
    const struct traffic *t = i->s->traffic;
    for (uint32_t op = 0; op < sizeof t->commands / sizeof t->commands[0]; op++)
        if (t->commands[op].calls > 0) command_line(i, kv_op_info(op)->name, t->commands[op], t->at_reset.commands[op]);
    for (uint32_t k = 0; k < resp_command_count; k++)
        command_line(i, resp_commands[k].name, t->local_commands[k], t->at_reset.local_commands[k]);
}

static void info_cluster(const struct info *i)
{
    number(i, "cluster_enabled", i->on_cluster_face);
}

/* Cluster clients add up the masters, so they are told the keys led here. */
static void info_keyspace(const struct info *i)
{
    for (uint32_t db = 0; db <= (i->on_cluster_face ? 0 : KV_DATABASE_MAX); db++) {
        struct key_count count = i->on_cluster_face ? i->s->census.led : i->s->census.held[db];
        const struct kv_keyspace *k = keyspaces_of_database(i->w, db);
        if (count.keys > 0 && k != NULL && may_read(i, k->id))
            kv_buf_printf(i->out, "db%u:keys=%" PRIu64 ",expires=%" PRIu64 ",avg_ttl=0\r\n", db, count.keys,
                          count.expiring);
    }
}

void status_info(void *node, struct access_caller *caller, uint32_t keyspace, enum gate_port port, const char *section,
                 struct kv_buf *out)
{
    static const struct {
        const char *name, *title;
        void (*write)(const struct info *i);
    } sections[] = {{"server", "Server", info_server},
                    {"clients", "Clients", info_clients},
                    {"memory", "Memory", info_memory},
                    {"persistence", "Persistence", info_persistence},
                    {"replication", "Replication", info_replication},
                    {"stats", "Stats", info_stats},
                    {"cpu", "CPU", info_cpu},
                    {"commandstats", "Commandstats", info_commandstats},
                    {"cluster", "Cluster", info_cluster},
                    {"keyspace", "Keyspace", info_keyspace}};
    bool is_all = strcmp(section, "all") == 0 || strcmp(section, "everything") == 0;
    bool is_default = section[0] == '\0' || strcmp(section, "default") == 0;
    struct node_status status;
    bool is_collected = false; /* that visits every replica, so an unknown name must not cause it */
    for (size_t k = 0; k < sizeof sections / sizeof sections[0]; k++) {
        bool is_implied = is_all || (is_default && sections[k].write != info_commandstats);
        if (!is_implied && strcmp(section, sections[k].name) != 0) continue;
        if (!is_collected) status_collect(node, (struct status_groups){0}, &status);
        is_collected = true;
        kv_buf_printf(out, "# %s\r\n", sections[k].title);
        sections[k].write(&(struct info){node, &status, caller, keyspace, port == GATE_PORT_CLUSTER,
                                         port == GATE_PORT_REPLICA, out});
        kv_buf_append_text(out, "\r\n");
    }
}

void status_info_reset(void *node, struct traffic *t)
{
    struct node_status status;
    status_collect(node, (struct status_groups){0}, &status);
    assert(status.traffic == t);
    struct stats now = stats_of(&status);
    for (size_t k = 0; k < TRAFFIC_INFO_STATS; k++) t->at_reset.stats[k] = now.at[k].count;
    memcpy(t->at_reset.commands, t->commands, sizeof t->commands);
    memcpy(t->at_reset.local_commands, t->local_commands, sizeof t->local_commands);
}

void status_script_info(struct worker *w, uint32_t keyspace, const char *section, struct kv_buf *out)
{
    status_info(w, NULL, keyspace, GATE_PORT_PLAIN, section, out);
}

/* Redis's other fields describe a data set in memory, or its allocator. */
void status_memory_stats(void *node, struct kv_buf *out)
{
    struct node_status s;
    status_collect(node, (struct status_groups){0}, &s);
    const struct {
        const char *name;
        uint64_t bytes;
    } fields[] = {{"total.allocated", s.process.own_bytes},
                  {"clients.normal", s.client_memory_bytes},
                  {"kvd.resident", s.process.resident_bytes},
                  {"kvd.memtable", s.memtable_bytes},
                  {"kvd.row-cache", s.row_cache_bytes}};
    resp_put_map(out, sizeof fields / sizeof fields[0]);
    for (size_t i = 0; i < sizeof fields / sizeof fields[0]; i++) {
        resp_put_bulk(out, kv_str(fields[i].name));
        resp_put_integer(out, (int64_t)fields[i].bytes);
    }
}
