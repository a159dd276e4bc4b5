#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/wire/job.h"
#include "server/admin/health.h"
#include "server/admin/usage.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/gateway/host.h"
#include "server/gateway/traffic.h"
#include "server/http/exchange.h"
#include "server/net/peer.h"
#include "server/quorum/quorum.h"
#include "server/request/state.h"

/* /metrics, in Prometheus' text format. No series is per partition, so their number does not grow with the data. What
 * all workers know together comes from KVSTATUS, and the jobs from JOBLIST. */
enum { JOBS_WAIT_MS = 300 };

struct page {
    struct kv_buf text;
    const char *family; /* being written */
};

static void family(struct page *p, const char *name, const char *help)
{
    size_t size = strlen(name);
    bool is_counter = size > 6 && strcmp(name + size - 6, "_total") == 0;
    p->family = name;
    kv_buf_printf(&p->text, "# HELP %s %s\n# TYPE %s %s\n", name, help, name, is_counter ? "counter" : "gauge");
}

/* Label values are names of keyspaces, numbers and words of the program, none of which needs escaping. */
static void sample(struct page *p, const char *label, struct kv_slice text, double value)
{
    kv_buf_printf(&p->text, "%s{%s=\"%.*s\"} %.15g\n", p->family, label, (int)text.size, (const char *)text.data,
                  value);
}

static void single(struct page *p, const char *name, double value, const char *help)
{
    family(p, name, help);
    kv_buf_printf(&p->text, "%s %.15g\n", name, value);
}

/* A member of the status, as a number; true is 1. */
static double number(const json_t *object, const char *name)
{
    const json_t *value = json_object_get(object, name);
    return json_is_true(value) ? 1 : json_number_value(value);
}

/* ---- traffic and errors ---- */

static void write_histogram(struct page *p, const struct traffic_histogram *h, const char *labels)
{
    uint64_t count = 0;
    for (int i = 0; i <= TRAFFIC_BOUNDS; i++) {
        char bound[16] = "+Inf";
        if (i < TRAFFIC_BOUNDS) (void)snprintf(bound, sizeof bound, "%g", (double)traffic_bounds_ns[i] / 1e9);
        count += h->counts[i];
        kv_buf_printf(&p->text, "%s_bucket{%s,le=\"%s\"} %" PRIu64 "\n", p->family, labels, bound, count);
    }
    kv_buf_printf(&p->text, "%s_sum{%s} %.9f\n%s_count{%s} %" PRIu64 "\n", p->family, labels, (double)h->sum_ns / 1e9,
                  p->family, labels, count);
}

static void write_requests(struct page *p, const struct traffic *t)
{
    static const char *const protocols[] = {"native", "resp", "http"}, *const kinds[] = {"read", "write", "other"};
    static const char *const outcomes[] = {"committed", "aborted", "failed", "uncertain"};
    p->family = "kvd_request_duration_seconds";
    kv_buf_printf(&p->text, "# HELP %s From reading a client's request to having its reply.\n# TYPE %s histogram\n",
                  p->family, p->family);
    for (int i = 0; i < TRAFFIC_PROTOCOLS * TRAFFIC_KINDS; i++) {
        char labels[64];
        (void)snprintf(labels, sizeof labels, "protocol=\"%s\",kind=\"%s\"", protocols[i / TRAFFIC_KINDS],
                       kinds[i % TRAFFIC_KINDS]);
        write_histogram(p, &t->latency[i / TRAFFIC_KINDS][i % TRAFFIC_KINDS], labels);
    }
    family(p, "kvd_commands_total", "Requests of clients, by operation.");
    for (uint32_t op = 0; op <= KV_OP_CODE_MAX; op++)
        if (t->commands[op].calls > 0)
            sample(p, "command", kv_str(kv_op_info(op)->name), (double)t->commands[op].calls);
    family(p, "kvd_request_errors_total", "Requests of clients that ended with an error, by its code.");
    for (int err = 1; err < TRAFFIC_ERRORS; err++)
        if (t->errors[err] > 0 || err == KV_THROTTLED || err == KV_BUSY)
            sample(p, "code", kv_str(kv_err_name((enum kv_err)err)), (double)t->errors[err]);
    single(p, "kvd_request_failures_total", (double)t->failures,
           "Reads and writes that the cluster could not serve; not those that the client got wrong.");
    single(p, "kvd_slow_requests_total", (double)t->slow_count, "Reads and writes that reached slowlog.threshold.");
    single(p, "kvd_key_hits_total", (double)t->hits, "Reads of strings that found their key.");
    single(p, "kvd_key_misses_total", (double)t->misses, "Reads of strings that did not.");
    family(p, "kvd_transactions_total", "Transactions of clients, by outcome.");
    for (int i = 0; i < TRAFFIC_OUTCOMES; i++) sample(p, "outcome", kv_str(outcomes[i]), (double)t->transactions[i]);
}

static void write_http(struct page *p, const struct http_server *s)
{
    family(p, "kvd_http_responses_total", "HTTP and WebSocket responses, by class of status.");
    for (int i = 2; i <= 5; i++)
        sample(p, "class", kv_str((char[]){(char)('0' + i), 'x', 'x', 0}), (double)s->responses[i]);
    single(p, "kvd_http_websockets", s->websockets, "Open WebSockets.");
    single(p, "kvd_http_watches", s->watches, "Open watches, as event streams or on WebSockets.");
    single(p, "kvd_http_slow_consumers_total", (double)s->slow_consumers, "Watchers closed for not reading.");
    single(p, "kvd_http_buffered_bytes", (double)s->buffered_bytes, "Memory held by incomplete requests.");
}

/* ---- saturation ---- */

static void write_resources(struct page *p, const struct worker *w, const json_t *status)
{
    const struct config *c = w->config;
    struct process_usage u = process_usage();
    struct store_stats st = node_store_stats(w);
    single(p, "kvd_connections", host_connections(w->host), "Open connections of clients and nodes.");
    single(p, "kvd_connections_limit", (double)c->connections_max, "The setting limit.connections.");
    single(p, "kvd_open_requests", w->routing->open.count, "Requests that wait for a reply.");
    single(p, "kvd_open_requests_limit", (double)c->queue_max, "The setting limit.queue.");
    single(p, "kvd_writes_delayed_total", (double)w->routing->backpressure.delayed, "Writes slowed by backpressure.");
    single(p, "kvd_memtable_bytes", number(status, "memtable_bytes"), "Memory of rows that are not checkpointed.");
    single(p, "kvd_memtable_limit_bytes", (double)c->storage_memtable, "The setting storage.memtable.");
    single(p, "kvd_log_bytes", (double)st.log_bytes, "Size of the write-ahead log.");
    single(p, "kvd_disk_bytes", number(status, "disk_bytes"), "Size of the log and the checkpoint.");
    single(p, "kvd_disk_full", number(status, "full"), "1 while writes are refused for lack of space.");
    single(p, "kvd_disk_stalled", health_disk_stall(w) != STALL_NONE,
           "1 while the log or a checkpoint makes no progress.");
    single(p, "kvd_cold_reads_total", (double)st.cold_reads, "Rows fetched from the disk off the event loop.");
    single(p, "kvd_expired_keys_total", (double)node_census(w).expired, "Keys removed on expiry by leaders here.");
    single(p, "kvd_log_syncs_total", (double)st.syncs, "Calls of fdatasync on the log.");
    single(p, "kvd_checkpoints_total", (double)st.checkpoints, "Checkpoints written.");
    single(p, "kvd_clock_alarm", number(status, "clock_alarm"), "1 while the wall clock disagrees with the peers.");
    single(p, "kvd_partition_clock_ahead_seconds", number(status, "partition_clock_ahead_s"),
           "How far the clock of a partition on this node is ahead of time; 0 below five seconds.");
    single(p, "process_cpu_seconds_total", u.user_seconds + u.system_seconds, "Processor time, user and system.");
    single(p, "process_resident_memory_bytes", (double)u.resident_bytes, "Resident memory, mapped files included.");
    single(p, "process_start_time_seconds",
           (double)(uint64_t)(((double)env_wall_ms(w->env) - number(status, "uptime_ms")) / 1000),
           "When the node started.");
}

/* ---- replication ---- */

static bool text_is(const json_t *object, const char *name, const char *text)
{
    const char *value = json_string_value(json_object_get(object, name));
    return value != NULL && strcmp(value, text) == 0;
}

/* Terms jump after a restart and come and go with replicas, so this counts those that rose since the last scrape. */
static void count_elections(struct http_server *s, const json_t *groups)
{
    struct kv_map terms = {0};
    for (size_t i = 0; i < json_array_size(groups); i++) {
        const json_t *g = json_array_get(groups, i);
        uint64_t id = (uint64_t)number(g, "id");
        uintptr_t term = (uintptr_t)number(g, "term"), before = (uintptr_t)kv_map_get(&s->terms, id);
        if (before != 0 && term > before) s->elections++;
        if (term != 0) (void)kv_map_put(&terms, id, (void *)term);
    }
    kv_map_free(&s->terms);
    s->terms = terms;
}

static void write_raft(struct page *p, const struct worker *w, const json_t *status)
{
    const json_t *groups = json_object_get(status, "groups"), *links = json_object_get(status, "links");
    double led = 0, degraded = 0, apply_lag = 0, follower_lag = 0, quarantined = 0;
    for (size_t i = 0; i < json_array_size(groups); i++) {
        const json_t *g = json_array_get(groups, i), *replicas = json_object_get(g, "replicas");
        bool leads = text_is(g, "role", "leader"), is_degraded = false;
        if (number(g, "commit") - number(g, "applied") > apply_lag)
            apply_lag = number(g, "commit") - number(g, "applied");
        for (size_t k = 0; leads && k < json_array_size(replicas); k++) {
            const json_t *r = json_array_get(replicas, k);
            uint32_t node = (uint32_t)number(r, "node");
            if (text_is(r, "role", "learner")) continue;
            if (node != w->node_id && !peer_connected(w->peers, node)) is_degraded = true;
            else if (number(g, "commit") - number(r, "match") > follower_lag)
                follower_lag = number(g, "commit") - number(r, "match");
        }
        led += leads;
        quarantined += json_object_get(g, "quarantine") != NULL;
        degraded += is_degraded;
    }
    count_elections(w->http, groups);
    single(p, "kvd_raft_replicas", (double)json_array_size(groups), "Replicas on this node.");
    single(p, "kvd_raft_leaders", led, "Partitions led by this node.");
    single(p, "kvd_raft_under_replicated", degraded, "Partitions led here that have a voter on an unreachable node.");
    single(p, "kvd_raft_elections_total", (double)w->http->elections,
           "Times that a replica here had a new term at a scrape.");
    single(p, "kvd_raft_apply_lag_entries", apply_lag,
           "The most committed entries that a replica here has yet to apply.");
    single(p, "kvd_raft_follower_lag_entries", follower_lag,
           "The most committed entries that a connected voter lacks.");
    single(p, "kvd_raft_quarantined", quarantined, "Replicas here that have stopped applying before a fatal entry.");
    single(p, "kvd_raft_rolled_back_total", health_replicas_rolled_back(w),
           "Replicas found to have lost committed entries.");
    family(p, "kvd_peer_up", "1 while this node has a link to the other one.");
    for (size_t i = 0; i < json_array_size(links); i++) {
        char id[16];
        (void)snprintf(id, sizeof id, "%.0f", number(json_array_get(links, i), "node"));
        sample(p, "peer", kv_str(id), number(json_array_get(links, i), "up"));
    }
}

static void write_ap(struct page *p, const struct worker *w)
{
    const struct quorum_stats none = {0}, *s = quorum_stats(w) != NULL ? quorum_stats(w) : &none;
    single(p, "kvd_ap_hints", (double)s->hints, "Rows that wait here for their owners.");
    single(p, "kvd_ap_hint_bytes", (double)s->hint_bytes, "The size of those rows.");
    single(p, "kvd_ap_hints_delivered_total", (double)s->handed_off, "Hints handed to their owners.");
    single(p, "kvd_ap_repaired_rows_total", (double)s->repaired, "Rows that anti-entropy and handoff changed here.");
    single(p, "kvd_ap_read_repairs_total", (double)s->read_repairs, "Rows sent to replicas that a read found stale.");
    single(p, "kvd_ap_quorum_failures_total", (double)s->failures, "Requests that did not reach their quorum.");
    family(p, "kvd_ap_purge_held_seconds", "For how long tombstones could not be purged, and why.");
    sample(p, "reason", kv_str(s->purge_hold == NULL ? "none" : s->purge_hold), (double)s->purge_held_ms / 1000);
}

static void write_keyspaces(struct page *p, const struct worker *w, const json_t *status)
{
    enum { PARTITIONS, LEADERLESS, KEYS, BYTES, FIGURES, ROWS_MAX = KV_KEYSPACES_MAX + 2 };
    static const char *const families[FIGURES][2] = {
        {"kvd_partitions", "Partitions that this node knows of."},
        {"kvd_partitions_leaderless", "Those that need a leader and have none in reach."},
        {"kvd_led_keys", "Keys in the partitions led here; the sum over all nodes counts each once."},
        {"kvd_led_bytes", "Size of the keys and values in the partitions led here."}};
    double figures[ROWS_MAX][FIGURES] = {{0}};
    const json_t *groups = json_object_get(status, "groups");
    const struct partition *partition;
    uint32_t count;
    uint64_t directory;
    const struct kv_keyspace *all = keyspaces_all(w, &count, &directory), *k;
    assert(count < ROWS_MAX); /* row `count` is partition 0 */
    for (uint32_t i = 0; (partition = map_at(w, i)) != NULL; i++) {
        bool is_system = partition->id == KV_PARTITION_SYSTEM;
        k = is_system ? all + count : keyspaces_find(w, map_descriptor(partition)->keyspace);
        if (k == NULL) continue;
        figures[k - all][PARTITIONS]++;
        figures[k - all][LEADERLESS] += (is_system || k->mode != KV_MODE_AP) && !http_partition_is_led(w, partition);
    }
    for (size_t i = 0; i < json_array_size(groups); i++) {
        const json_t *g = json_array_get(groups, i);
        k = keyspaces_find(w, (uint32_t)number(g, "keyspace"));
        if (k == NULL || !text_is(g, "role", "leader")) continue;
        figures[k - all][KEYS] += number(g, "keys");
        figures[k - all][BYTES] += number(g, "bytes");
    }
    for (int f = 0; f < FIGURES; f++) {
        family(p, families[f][0], families[f][1]);
        for (uint32_t i = 0; i < count + (f <= LEADERLESS); i++)
            sample(p, "keyspace", i < count ? all[i].name : kv_str("_system"), figures[i][f]);
    }
}

/* ---- the request ---- */

static void job_count(const struct kv_job *job, void *context)
{
    if (job->state <= KV_JOB_CANCELLED) ((double *)context)[job->state]++;
}

static void jobs_arrived(struct http_exchange *x, const struct kv_reply *reply)
{
    struct page *p = x->state;
    double counts[KV_JOB_CANCELLED + 1] = {0};
    if (reply->err == KV_OK) { /* else partition 0 is out of reach, which other series show */
        http_jobs_each(reply->value, job_count, counts);
        family(p, "kvd_jobs", "Jobs of the cluster, by state; the same on every node.");
        for (int i = 0; i <= KV_JOB_CANCELLED; i++)
            sample(p, "state", kv_str(kv_job_state_text((enum kv_job_state)i)), counts[i]);
    }
    if (p->text.failed) http_refuse(x, 503, KV_NO_MEMORY, "out of memory");
    else http_respond(x, 200, "text/plain; version=0.0.4; charset=utf-8", kv_buf_slice(&p->text));
}

static void page_free(struct http_exchange *x)
{
    kv_buf_free(&((struct page *)x->state)->text);
}

static void status_arrived(struct http_exchange *x, const struct kv_reply *reply)
{
    const struct worker *w = x->connection->w;
    if (http_failed(x, reply)) return;
    struct kv_slice text = http_bulk(reply->value);
    json_t *status = x->json = json_loadb((const char *)text.data, text.size, 0, NULL);
    struct page *p = x->state = calloc(1, sizeof *p);
    if (status == NULL || p == NULL) {
        http_refuse(x, 503, KV_NO_MEMORY, "out of memory");
        return;
    }
    x->on_end = page_free;
    family(p, "kvd_build_info", "Always 1.");
    sample(p, "version", kv_str(KVD_VERSION), 1);
    single(p, "kvd_node_id", w->node_id, "The id of this node.");
    single(p, "kvd_ready", http_is_ready(w), "1 if /readyz passes.");
    write_requests(p, host_traffic(w->host));
    write_http(p, w->http);
    write_resources(p, w, status);
    write_raft(p, w, status);
    write_ap(p, w);
    write_keyspaces(p, w, status);
    x->options.level = KV_LEVEL_ANY;
    x->options.deadline_ms = JOBS_WAIT_MS;
    http_submit(x, KV_OP_JOBLIST, NULL, 0, jobs_arrived);
}

void http_metrics(struct http_exchange *x)
{
    http_submit(x, KV_OP_KVSTATUS, NULL, 0, status_arrived);
}
