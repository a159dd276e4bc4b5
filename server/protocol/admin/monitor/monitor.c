#include "server/protocol/admin/monitor/monitor.h"

#include <stdlib.h>

#include "client/base/text.h"
#include "server/backup/archive/archive.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/net/peer_codec.h"
#include "server/protocol/admin/monitor/state.h"
#include "server/protocol/gateway/host.h"
#include "server/replica/group/state.h"
#include "server/request/node_command.h"
#include "server/request/state.h"

enum { LOOK_MS = 1000, LATELY_MS = 5000 };
/* Crossing transactions count from one in twenty commands, since a MULTI is several commands. The windows last
 * coordinator.settle each, and together longer than the coordinator needs to merge partitions. */
constexpr uint64_t CROSSING_SHARE = 20;
constexpr uint64_t CROSSING_RATE_MIN = 50;
constexpr uint32_t CROSSING_WINDOWS = 12;

static uint32_t version_number(const char *text)
{
    uint32_t number = 0;
    for (int part = 0; part < 3; part++) {
        char *end;
        number = number * FINDING_VERSION_BASE + (uint32_t)strtoul(text, &end, 10);
        text = *end == '.' ? end + 1 : end;
    }
    return number;
}

bool monitor_init(struct worker *w)
{
    struct monitor *m = w->monitor = calloc(1, sizeof *m);
    if (m == NULL) return false;
    m->version = version_number(KVD_VERSION);
    last_backup_open(&m->backup, w);
    events_add(&m->events, w->started_ns, "node %u started, version %s", w->node_id, KVD_VERSION);
    return true;
}

void monitor_watch_directory(struct worker *w)
{
    set_aside_open(&w->monitor->set_aside, w);
}

void monitor_free(struct worker *w)
{
    if (w->monitor != NULL) events_free(&w->monitor->events);
    free(w->monitor);
}

uint64_t monitor_time_ms(const struct worker *w)
{
    return clock_believed_ms(&w->clock, env_now_ns(w->env), env_wall_ms(w->env));
}

uint64_t monitor_ms_since(const struct worker *w, uint64_t since_ns)
{
    return since_ns == 0 ? 0 : (env_now_ns(w->env) - since_ns) / KV_MS(1);
}

static uint64_t evictions_of(const struct worker *w)
{
    return w->budget.connections_closed + w->budget.transactions_refused;
}

static void counter_look(struct monitor_counter *c, uint64_t count, uint64_t now_ns)
{
    if (count != c->count) *c = (struct monitor_counter){.count = count, .risen_ns = now_ns};
}

static bool counter_has_risen(const struct worker *w, struct monitor_counter c, uint64_t count)
{
    return count != c.count || (c.risen_ns != 0 && monitor_ms_since(w, c.risen_ns) < LATELY_MS);
}

bool monitor_has_refused(const struct worker *w)
{
    return counter_has_risen(w, w->monitor->refused, w->routing->refused);
}

bool monitor_has_evicted(const struct worker *w)
{
    return counter_has_risen(w, w->monitor->evicted, evictions_of(w));
}

static void crossing_look(const struct worker *w, struct monitor_crossing *c, uint64_t now_ns)
{
    if (now_ns - c->since_ns < w->config->coordinator_settle) return;
    struct host_stats host = host_stats(w->host);
    uint64_t crossed = w->replicas->loads.crossed - c->crossed;
    c->per_second = crossed * 1000 / ((now_ns - c->since_ns) / KV_MS(1));
    bool are_many = c->per_second >= CROSSING_RATE_MIN && c->commands + crossed * CROSSING_SHARE >= host.commands;
    c->windows = are_many ? c->windows + 1 : 0;
    c->since_ns = now_ns;
    c->crossed += crossed;
    c->commands = host.commands;
}

uint64_t monitor_crossing_rate(const struct worker *w)
{
    return w->monitor->crossing.windows >= CROSSING_WINDOWS ? w->monitor->crossing.per_second : 0;
}

uint64_t monitor_moment_ms(const struct worker *w, const char *note)
{
    struct archive_note n;
    return archive_note_find(w, note, &n) ? n.moment_ms : STATUS_UNKNOWN;
}

uint64_t monitor_backup_ms(const struct worker *w)
{
    uint64_t time_ms = last_backup_ms(&w->monitor->backup);
    return time_ms == 0 ? STATUS_UNKNOWN : time_ms;
}

void monitor_fill_beat(const struct worker *w, struct peer_beat *beat)
{
    beat->version = w->monitor->version;
    beat->backup_ms = last_backup_ms(&w->monitor->backup);
}

static void since_update(uint64_t *since_ns, bool holds, uint64_t now_ns)
{
    if (!holds) *since_ns = 0;
    else if (*since_ns == 0) *since_ns = now_ns;
}

void monitor_tick(struct worker *w, uint64_t now_ns)
{
    struct monitor *m = w->monitor;
    if (now_ns < m->look_ns || w->stopping || w->poisoned) return;
    m->look_ns = now_ns + KV_MS(LOOK_MS);
    last_backup_tick(&m->backup);
    set_aside_tick(&m->set_aside);
    counter_look(&m->refused, w->routing->refused, now_ns);
    counter_look(&m->evicted, evictions_of(w), now_ns);
    crossing_look(w, &m->crossing, now_ns);

    struct node_status s;
    status_collect(w, (struct status_groups){0}, &s);
    const struct examination e = {.w = w, .status = &s};
    since_update(&m->hints_ns, s.ap.stats.hints > 0, now_ns);
    since_update(&m->leaderless_ns, findings_any_leaderless(&e), now_ns);
    since_update(&m->behind_ns, s.replicas_behind > 0, now_ns);
    history_record(&m->history, &s, now_ns);
    events_look(&m->events, w, &s, now_ns);
}

/* ---- KVDOCTOR ---- */

struct report {
    struct examination examination;
    struct kv_json json;
};

static void finding_json(void *context, const struct finding *f)
{
    struct report *report = context;
    struct kv_json *j = &report->json;
    kv_json_object(j, NULL);
    kv_json_str(j, "check", finding_checks[f->check].name);
    kv_json_str(j, "severity", finding_checks[f->check].severity);
    kv_json_str(j, "subject", f->subject);
    kv_json_str(j, "text", f->text);
    kv_json_str(j, "advice", f->advice);
    kv_json_str(j, "command", f->command);
    if (f->risky_command[0] != '\0') {
        kv_json_str(j, "risky_advice", f->risky_advice);
        kv_json_str(j, "risky_command", f->risky_command);
    }
    findings_partitions_json(&report->examination, f->check, j);
    kv_json_object_end(j);
}

static void doctor_json(const struct request *r, const struct node_status *s, struct kv_buf *out)
{
    const struct worker *w = r->w;
    struct report report = {{.w = w, .status = s, .found = finding_json, .context = &report}, kv_json_writer(out)};
    struct examination *e = &report.examination;
    struct kv_json *j = &report.json;
    uint64_t id, now_ms = monitor_time_ms(w);
    assert(r->body.arg_count <= KV_NODES_MAX); /* its arity */
    for (uint32_t i = 0; i < r->body.arg_count; i++)
        if (kv_parse_u64(r->body.args[i], &id)) e->alive[e->alive_count++] = (uint32_t)id;
    kv_json_object(j, NULL);
    kv_json_u64(j, "node", w->node_id);
    if (s->backup_ms == STATUS_UNKNOWN) kv_json_null(j, "backup_age_ms");
    else kv_json_u64(j, "backup_age_ms", now_ms > s->backup_ms ? now_ms - s->backup_ms : 0);
    monitor_archive_json(w, s, j);
    kv_json_u64(j, "wall_ms", env_wall_ms(w->env));
    kv_json_array(j, "findings");
    findings_each(e);
    kv_json_array_end(j);
    kv_json_bool(j, "pending", findings_are_pending(e));
    events_json(&w->monitor->events, env_now_ns(w->env), j);
    kv_json_object_end(j);
}

void monitor_doctor_start(struct request *r)
{
    for (uint32_t i = 0; i < r->body.arg_count; i++) {
        uint64_t id;
        if (kv_parse_u64(r->body.args[i], &id) && id <= UINT32_MAX) continue;
        request_fail(r, KV_BAD_ARGUMENT, "KVDOCTOR [node id]..");
        return;
    }
    admin_status_answer(r, doctor_json);
}

/* ---- KVHISTORY and KVBACKEDUP ---- */

void monitor_history_start(struct request *r)
{
    struct kv_buf out = {0};
    struct kv_json j = kv_json_writer(&out);
    kv_json_object(&j, NULL);
    kv_json_u64(&j, "node", r->w->node_id);
    history_json(&r->w->monitor->history, env_now_ns(r->w->env), &j);
    kv_json_object_end(&j);
    request_finish_bulk(r, &out);
    kv_buf_free(&out);
}

void monitor_backed_up_start(struct request *r)
{
    struct monitor *m = r->w->monitor;
    if (last_backup_record(&m->backup, r)) events_add(&m->events, env_now_ns(r->w->env), "a backup is complete");
}
