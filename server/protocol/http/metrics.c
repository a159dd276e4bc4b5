#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/wire/job.h"
#include "server/cluster/net/peer.h"
#include "server/keys/eviction/quota.h"
#include "server/protocol/admin/monitor/findings.h"
#include "server/protocol/admin/status.h"
#include "server/protocol/gateway/traffic.h"
#include "server/protocol/http/exchange.h"
#include "server/txn/commit/ending.h"

/* /metrics, in Prometheus' text format. No series is per partition, so their number does not grow with the data. They
 * are written from struct node_status, this folder's own counters, and JOBLIST. */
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
    static_assert(sizeof protocols / sizeof protocols[0] == TRAFFIC_PROTOCOLS &&
                      sizeof kinds / sizeof kinds[0] == TRAFFIC_KINDS &&
                      sizeof outcomes / sizeof outcomes[0] == TRAFFIC_OUTCOMES,
                  "a label for each");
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
    for (uint32_t op = 0; op < sizeof t->commands / sizeof t->commands[0]; op++)
        if (t->commands[op].calls > 0)
            sample(p, "command", kv_str(kv_op_info(op)->name), (double)t->commands[op].calls);
    family(p, "kvd_request_errors_total", "Requests of clients that ended with an error, by its code.");
    for (int err = 1; err < TRAFFIC_ERRORS; err++)
        if (t->errors[err] > 0 || err == KV_THROTTLED || err == KV_BUSY)
            sample(p, "code", kv_str(kv_err_name((enum kv_err)err)), (double)t->errors[err]);
    single(p, "kvd_request_failures_total", (double)t->failures,
           "Reads and writes that the cluster could not serve; not those that the client got wrong.");
    single(p, "kvd_reply_bugs_total", (double)kv_bug_count(), "Replies that a bug spoiled; the log says where.");
    single(p, "kvd_slow_requests_total", (double)t->slow_count, "Reads and writes that reached slowlog.threshold.");
    single(p, "kvd_key_hits_total", (double)t->hits, "Lookups that found data.");
    single(p, "kvd_key_misses_total", (double)t->misses, "Lookups that found nothing.");
    family(p, "kvd_transactions_total", "Transactions of clients, by outcome.");
    for (int i = 0; i < TRAFFIC_OUTCOMES; i++) sample(p, "outcome", kv_str(outcomes[i]), (double)t->transactions[i]);
}

static void write_batches(struct page *p, const uint64_t *endings)
{
    family(p, "kvd_transaction_batches_total", "Batches of transactions that this node has run, by how they ended.");
#define X(symbol, label) sample(p, "ending", kv_str(label), (double)endings[TXN_ENDING_##symbol]);
    TXN_ENDINGS(X)
#undef X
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

static void write_resources(struct page *p, const struct node_status *s, uint64_t wall_ms)
{
    const struct config *c = s->config;
    single(p, "kvd_connections", s->connections, "Open connections of clients and nodes.");
    single(p, "kvd_connections_limit", (double)c->connections_max, "The setting limit.connections.");
    single(p, "kvd_connections_rejected_total", (double)s->clients.rejected, "Connections beyond limit.connections.");
    single(p, "kvd_log_lines_dropped_total", (double)s->process.log_lines_dropped, "Lines that stderr did not take.");
    single(p, "kvd_client_memory_bytes", (double)s->client_memory_bytes, "Memory of connections and transactions.");
    single(p, "kvd_client_memory_limit_bytes", (double)s->client_memory_limit_bytes,
           "The setting limit.client_memory.");
    single(p, "kvd_clients_evicted_total", (double)s->clients_evicted, "Connections closed by limit.client_memory.");
    single(p, "kvd_transactions_evicted_total", (double)s->transactions_evicted,
           "Transactions refused by limit.client_memory.");
    single(p, "kvd_transactions_crossed_total", (double)s->transactions_crossed,
           "Transactions across partitions that this node has coordinated.");
    single(p, "kvd_transactions_recovered_by_votes_total", (double)s->transactions_recovered_by_votes,
           "Batches that recovery on this node has decided by counting their votes.");
    single(p, "kvd_open_requests", s->open_requests, "Requests that wait for a reply.");
    single(p, "kvd_open_requests_limit", (double)c->queue_max, "The setting limit.queue.");
    single(p, "kvd_writes_delayed_total", (double)s->writes_delayed, "Writes slowed by backpressure.");
    single(p, "kvd_memtable_bytes", (double)s->memtable_bytes, "Memory of rows that are not checkpointed.");
    single(p, "kvd_memtable_limit_bytes", (double)c->storage_memtable, "The setting storage.memtable.");
    single(p, "kvd_row_cache_bytes", (double)s->row_cache_bytes, "Memory of the row cache.");
    single(p, "kvd_row_cache_limit_bytes", (double)s->storage.cache_bytes_max, "The row cache's share of memory.");
    single(p, "kvd_row_cache_hits_total", (double)s->row_cache_hits, "Point reads that the row cache answered.");
    single(p, "kvd_row_cache_misses_total", (double)s->row_cache_misses, "Point reads that went to the checkpoint.");
    single(p, "kvd_log_bytes", (double)s->log_bytes, "Size of the write-ahead log.");
    single(p, "kvd_disk_bytes", (double)s->disk_bytes, "Size of the log and the checkpoint.");
    if (s->free_bytes != STATUS_UNKNOWN)
        single(p, "kvd_disk_free_bytes", (double)s->free_bytes, "Free space of the data directory's file system.");
    single(p, "kvd_disk_full", s->full, "1 while writes are refused for lack of space.");
    single(p, "kvd_disk_stalled", s->disk_stall != STALL_NONE, "1 while the log or a checkpoint makes no progress.");
    single(p, "kvd_cold_reads_total", (double)s->storage.cold_reads, "Rows fetched from the disk off the event loop.");
    single(p, "kvd_expired_keys_total", (double)s->census.expired, "Keys removed on expiry by leaders here.");
    single(p, "kvd_pubsub_lost_total", (double)s->messages_lost, "Messages dropped for a node whose link was behind.");
    single(p, "kvd_log_syncs_total", (double)s->storage.syncs, "Calls of fdatasync on the log.");
    single(p, "kvd_checkpoints_total", (double)s->storage.checkpoints, "Checkpoints written.");
    single(p, "kvd_clock_alarm", s->clock_alarm, "1 while the wall clock disagrees with the peers.");
    single(p, "kvd_partition_clock_ahead_seconds", s->partition_clock_ahead_s,
           "How far the clock of a partition on this node is ahead of time; 0 below five seconds.");
    single(p, "process_cpu_seconds_total", s->cpu_seconds, "Processor time, user and system.");
    single(p, "process_resident_memory_bytes", (double)s->process.resident_bytes,
           "Resident memory, mapped files included.");
    single(p, "process_start_time_seconds", (double)(uint64_t)(((double)wall_ms - (double)s->uptime_ms) / 1000),
           "When the node started.");
}

/* ---- replication ---- */

/* Terms jump after a restart and come and go with replicas, so this counts those that rose since the last scrape. */
static void count_elections(struct http_server *s, struct status_groups groups)
{
    struct kv_map terms = {0};
    for (uint32_t i = 0; i < groups.count; i++) {
        uint64_t id = groups.at[i].id;
        uintptr_t term = (uintptr_t)groups.at[i].term, before = (uintptr_t)kv_map_get(&s->terms, id);
        if (before != 0 && term > before) s->elections++;
        if (term != 0) (void)kv_map_put(&terms, id, (void *)term);
    }
    kv_map_free(&s->terms);
    s->terms = terms;
}

static void write_raft(struct page *p, const struct node_status *s, uint64_t elections)
{
    single(p, "kvd_raft_replicas", s->groups.count, "Replicas on this node.");
    single(p, "kvd_raft_leaders", s->raft.led, "Partitions led by this node.");
    single(p, "kvd_raft_under_replicated", s->raft.under_replicated,
           "Partitions led here that have a voter on an unreachable node.");
    single(p, "kvd_raft_elections_total", (double)elections, "Times that a replica here had a new term at a scrape.");
    single(p, "kvd_raft_apply_lag_entries", (double)s->raft.apply_lag,
           "The most committed entries that a replica here has yet to apply.");
    single(p, "kvd_raft_follower_lag_entries", (double)s->raft.follower_lag,
           "The most committed entries that a connected voter lacks.");
    single(p, "kvd_raft_quarantined", s->raft.quarantined,
           "Replicas here that have stopped applying before a fatal entry.");
    single(p, "kvd_raft_rolled_back_total", s->replicas_rolled_back, "Replicas found to have lost committed entries.");
    family(p, "kvd_peer_up", "1 while this node has a link to the other one.");
    for (uint32_t i = 0; i < s->links.count; i++) {
        char id[16];
        (void)snprintf(id, sizeof id, "%u", s->links.at[i].node);
        sample(p, "peer", kv_str(id), s->links.at[i].is_up);
    }
}

static void write_ap(struct page *p, const struct quorum_stats *s)
{
    single(p, "kvd_ap_hints", (double)s->hints, "Rows that wait here for their owners.");
    single(p, "kvd_ap_hint_bytes", (double)s->hint_bytes, "The size of those rows.");
    single(p, "kvd_ap_hints_delivered_total", (double)s->handed_off, "Hints handed to their owners.");
    single(p, "kvd_ap_repaired_rows_total", (double)s->repaired, "Rows that anti-entropy and handoff changed here.");
    single(p, "kvd_ap_read_repairs_total", (double)s->read_repairs, "Rows sent to replicas that a read found stale.");
    single(p, "kvd_ap_expired_dropped_total", (double)s->dropped,
           "Expired entries destroyed for want of room, before all nodes agreed.");
    single(p, "kvd_ap_quorum_failures_total", (double)s->failures, "Requests that did not reach their quorum.");
    family(p, "kvd_ap_purge_held_seconds", "For how long tombstones could not be purged, and why.");
    sample(p, "reason", kv_str(s->purge_hold == NULL ? "none" : s->purge_hold), (double)s->purge_held_ms / 1000);
}

static void write_keyspaces(struct page *p, const struct status_keyspaces *all)
{
    const struct status_keyspace *k, *end = all->at + all->count;
    family(p, "kvd_partitions", "Partitions that this node knows of.");
    for (k = all->at; k < end; k++) sample(p, "keyspace", k->name, (double)k->partitions);
    sample(p, "keyspace", all->system.name, (double)all->system.partitions);
    family(p, "kvd_partitions_leaderless", "Those that need a leader and have none in reach.");
    for (k = all->at; k < end; k++) sample(p, "keyspace", k->name, (double)k->leaderless);
    sample(p, "keyspace", all->system.name, (double)all->system.leaderless);
    family(p, "kvd_led_keys", "Keys in the partitions led here; the sum over all nodes counts each once.");
    for (k = all->at; k < end; k++) sample(p, "keyspace", k->name, (double)k->led_keys);
    family(p, "kvd_led_bytes", "Size of the keys and values in the partitions led here.");
    for (k = all->at; k < end; k++) sample(p, "keyspace", k->name, (double)k->led_bytes);
}

static void write_budgets(struct page *p, const struct worker *w)
{
    static const char *const families[][2] = {
        {"kvd_budget_bytes", "The budget of a keyspace that has one."},
        {"kvd_budget_used_bytes", "What all its partitions use of it, as this node knows."},
        {"kvd_budget_hits_total", "Lookups in it by this node's clients that found data."},
        {"kvd_budget_misses_total", "Those that did not."},
        {"kvd_evicted_keys_total", "Keys evicted from it by leaders here."}};
    struct quota_status q;
    for (size_t i = 0; i < sizeof families / sizeof families[0]; i++) {
        family(p, families[i][0], families[i][1]);
        for (uint32_t cursor = 0; quota_status_next(w, &cursor, &q);) {
            const uint64_t values[] = {q.max_bytes, q.used_bytes, q.hits, q.misses, q.evicted_keys};
            sample(p, "keyspace", q.name, (double)values[i]);
        }
    }
}

/* ---- findings ---- */

static void finding_count(void *context, const struct finding *f)
{
    ((uint32_t *)context)[f->check]++;
}

static void write_findings(struct page *p, const struct worker *w, const struct node_status *s)
{
    uint32_t counts[FINDING_CHECK_COUNT] = {0};
    findings_each(&(struct examination){.w = w, .status = s, .found = finding_count, .context = counts});
    family(p, "kvd_findings", "What kvctl doctor lists, as this node sees it.");
    for (int i = 0; i < FINDING_CHECK_COUNT; i++)
        kv_buf_printf(&p->text, "%s{check=\"%s\",severity=\"%s\"} %u\n", p->family, finding_checks[i].name,
                      finding_checks[i].severity, counts[i]);
    if (s->archive_ms != STATUS_UNKNOWN)
        single(p, "kvd_archive_timestamp_seconds", (double)s->archive_ms / 1000, "The newest restorable moment.");
    if (s->standby_ms != STATUS_UNKNOWN)
        single(p, "kvd_standby_timestamp_seconds", (double)s->standby_ms / 1000, "The moment that a standby holds.");
    if (s->backup_ms != STATUS_UNKNOWN)
        single(p, "kvd_backup_timestamp_seconds", (double)s->backup_ms / 1000, "When the last backup was complete.");
    if (s->certificate_expiry_s != 0)
        single(p, "kvd_certificate_expiry_timestamp_seconds", (double)s->certificate_expiry_s,
               "When the first certificate of tls.cert expires.");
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

static void write_node(struct page *p, const struct worker *w, struct status_groups groups)
{
    struct node_status s;
    struct status_keyspaces keyspaces;
    status_collect(w, groups, &s);
    status_keyspaces(w, groups, &keyspaces);
    count_elections(w->http, groups);
    family(p, "kvd_build_info", "Always 1.");
    sample(p, "version", kv_str(s.version), 1);
    single(p, "kvd_node_id", s.node, "The id of this node.");
    single(p, "kvd_ready", http_is_ready(w), "1 if /readyz passes.");
    write_requests(p, s.traffic);
    write_batches(p, s.batch_endings);
    write_http(p, w->http);
    write_resources(p, &s, env_wall_ms(w->env));
    write_raft(p, &s, w->http->elections);
    write_ap(p, &s.ap.stats);
    write_keyspaces(p, &keyspaces);
    write_budgets(p, w);
    write_findings(p, w, &s);
}

void http_metrics(struct http_exchange *x)
{
    struct status_groups groups;
    if (!http_admit_read(x, ACCESS_CLUSTER, "METRICS")) return;
    struct page *p = x->state = calloc(1, sizeof *p);
    if (p == NULL || !status_groups_collect(x->connection->w, &groups)) {
        http_refuse(x, 503, KV_NO_MEMORY, "out of memory");
        return;
    }
    x->on_end = page_free;
    write_node(p, x->connection->w, groups);
    free(groups.at);
    x->options.level = KV_LEVEL_ANY;
    x->options.deadline_ms = (uint32_t)(peers_allow_distance(x->connection->w, KV_MS(JOBS_WAIT_MS)) / KV_MS(1));
    http_submit(x, KV_OP_JOBLIST, NULL, 0, jobs_arrived);
}
