#include "server/protocol/admin/monitor/findings.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "client/wire/migration.h"
#include "client/wire/saga.h"
#include "server/backup/archive/archive.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/net/peer_codec.h"
#include "server/cluster/nodes.h"
#include "server/control/coordinator.h"
#include "server/control/jobs.h"
#include "server/keys/eviction/quota.h"
#include "server/protocol/admin/monitor/state.h"
#include "server/replica/group/diverged.h"
#include "server/replica/snapshot/room.h"
#include "server/replica/snapshot/state.h"

/* The checks of a node's resources, of background work and of upkeep. A text goes to anybody who may monitor the
 * cluster, so it holds no key, no value and nothing of a saga but its id. */
enum {
    FREE_SHARE_MIN = 4, /* free space is at least this fraction of the node's data */
    FULL_SOON_MS = 6 * 3600 * 1000
};

const struct finding_check_info finding_checks[FINDING_CHECK_COUNT] = {
#define X(symbol, name, severity) {name, severity},
    FINDING_CHECKS(X)
#undef X
};

/* ---- wording ---- */

struct finding_words finding_duration(uint64_t ms)
{
    static const struct {
        uint64_t seconds;
        const char *name;
    } units[] = {{86400, "days"}, {3600, "hours"}, {60, "minutes"}, {1, "s"}};
    struct finding_words words;
    size_t i = 0;
    while (units[i].seconds > 1 && ms / 1000 < 2 * units[i].seconds) i++;
    (void)snprintf(words.text, sizeof words.text, "%" PRIu64 " %s", ms / 1000 / units[i].seconds, units[i].name);
    return words;
}

static struct finding_words size_words(uint64_t bytes)
{
    struct finding_words words;
    bool is_large = bytes >> 30 > 0;
    (void)snprintf(words.text, sizeof words.text, "%.1f %s", (double)bytes / (is_large ? 1 << 30 : 1 << 20),
                   is_large ? "GiB" : "MiB");
    return words;
}

static struct finding_words version_words(uint32_t version)
{
    const uint32_t base = FINDING_VERSION_BASE;
    struct finding_words words;
    (void)snprintf(words.text, sizeof words.text, "%u.%u.%u", version / base / base, version / base % base,
                   version % base);
    return words;
}

struct finding finding_of(enum finding_check check, const char *kind, uint64_t id)
{
    struct finding f = {.check = check, .subject = "cluster"};
    if (kind != NULL) (void)snprintf(f.subject, sizeof f.subject, "%s %" PRIu64, kind, id);
    return f;
}

void finding_append(char text[FINDING_TEXT_BYTES], const char *format, ...)
{
    size_t used = strlen(text);
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text + used, FINDING_TEXT_BYTES - used, format, args);
    va_end(args);
}

void finding_offer_risky(struct finding *f, const char *advice, const char *format, ...)
{
    va_list args;
    assert(f->risky_command[0] == '\0');
    va_start(args, format);
    (void)vsnprintf(f->risky_command, sizeof f->risky_command, format, args);
    va_end(args);
    finding_append(f->risky_advice, "%s", advice);
}

void finding_report(const struct examination *e, struct finding *f, const char *advice, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    (void)vsnprintf(f->command, sizeof f->command, format, args);
    va_end(args);
    finding_append(f->advice, "%s", advice);
    assert(f->text[0] != '\0' && f->command[0] != '\0');
    e->found(e->context, f);
}

/* ---- this node ---- */

static void check_service(const struct examination *e)
{
    const struct node_status *s = e->status;
    if (e->w->stopping || e->w->poisoned) {
        struct finding f = finding_of(FINDING_NODE_STOPPING, "node", s->node);
        finding_append(f.text, "node %u is stopping%s", s->node, e->w->poisoned ? ": a write to its disk failed" : "");
        finding_report(e, &f, "Start it again once it has stopped", "systemctl start kvd");
    }
    if (host_is_full(e->w->host)) {
        struct finding f = finding_of(FINDING_CONNECTIONS_FULL, "node", s->node);
        finding_append(f.text, "node %u refuses new clients: all %" PRIu64 " of limit.connections are taken", s->node,
                       s->config->connections_max);
        finding_report(e, &f, "Close idle connections, or raise the limit and restart the node. See who holds them",
                       "ss -tn state established '( sport = :%" PRIu64 " or sport = :%" PRIu64 " or sport = :%" PRIu64
                       " )'",
                       s->config->resp_port, s->config->native_port, s->config->http_port);
    }
    bool has_refused = monitor_has_refused(e->w);
    if (has_refused || monitor_has_evicted(e->w)) {
        struct finding f = finding_of(FINDING_OVERLOADED, "node", s->node);
        finding_append(f.text, "node %u %s%s", s->node,
                       has_refused ? "refuses requests at limit.queue" : "evicts clients at limit.client_memory",
                       has_refused && s->config->service_rate != 0 ? " or limit.service_rate" : "");
        finding_report(e, &f, "Lower the load, or raise the limit and restart the node. See which keys are busy",
                       "kvctl hot");
    }
}

/* With cluster.nodes the option is harmless, because an empty node first asks the listed ones (bootstrap.h). */
static void check_bootstrap_option(const struct examination *e)
{
    if (!e->status->config->bootstrap || e->status->config->node_count > 0) return;
    struct finding f = finding_of(FINDING_BOOTSTRAP_OPTION, "node", e->status->node);
    finding_append(f.text, "node %u runs with --bootstrap, so it would found an empty cluster if it lost its data",
                   e->status->node);
    finding_report(e, &f, "Remove that option from its start script or from kvd.env, and restart it",
                   "kvctl node restart %u -- ssh HOST sudo systemctl restart kvd", e->status->node);
}

static void check_set_aside(const struct examination *e)
{
    const char *name = e->w->monitor->set_aside.name;
    if (name[0] == '\0') return;
    struct finding f = finding_of(FINDING_STATE_DAMAGED, "node", e->status->node);
    finding_append(f.text, "node %u found its state damaged, and has set it aside", e->status->node);
    if (!keyspaces_are_known(e->w) || findings_any_leaderless(e)) { /* other findings first wait out an election */
        finding_report(e, &f, "Keep the files: they may be the last copy of a partition that has no leader. Check them",
                       "kvlog verify %s/%s", e->status->config->node_data, name);
        return;
    }
    finding_offer_risky(&f, "Only when nothing else is found, delete them", "rm -r %s/%s", e->status->config->node_data,
                        name);
    finding_report(e, &f, "Check its disk. The files may be the last copy of some data, so check them too",
                   "kvlog verify %s/%s", e->status->config->node_data, name);
}

static void check_diverged(const struct examination *e)
{
    const struct node_status *s = e->status;
    enum kv_err err = diverged_error(e->w);
    const struct set_aside *files = &e->w->monitor->set_aside;
    if (!set_aside_has_diverged(files) && !diverged_is_saving(e->w)) return;
    struct finding f = finding_of(FINDING_DIVERGED, "node", s->node);
    finding_append(f.text,
                   "the cluster may have lost writes that node %u still has: another node went on from an older "
                   "copy of its data",
                   s->node);
    if (err != KV_OK) {
        finding_append(f.text, ". It cannot set them aside (%s), so its replicas are not rebuilt",
                       disk_error_text(err));
        finding_report(e, &f, "Check its disk, and see what is free", "df -h %s", s->config->node_data);
        return;
    }
    finding_report(e, &f,
                   "They are set aside in its files " DIVERGED_PREFIX "*; delete those once you have restored what you "
                   "need. Stop the node, and save them as a backup",
                   "kvlog backup --diverged %s BACKUP", s->config->node_data);
}

/* A store that cannot write a checkpoint counts as full, whatever has run out. */
static bool check_shortage(const struct examination *e, struct finding *f)
{
    enum kv_err lack = store_shortage(e->w->store);
    if (lack != KV_MAP_FULL && lack != KV_NO_FILES && lack != KV_NO_MEMORY) return false;
    finding_append(f->text, "node %u takes no more data: %s", e->status->node, kv_err_text(lack));
    finding_append(f->advice, "Raise %s",
                   lack == KV_MAP_FULL   ? "storage.map"
                   : lack == KV_NO_FILES ? "its limit on open files"
                                         : "its limit on memory");
    finding_report(e, f, ", and restart it", "systemctl restart kvd");
    return true;
}

/* Returns true if it has reported that a snapshot does not fit on this node's disk. */
static bool check_snapshot_room(const struct examination *e, struct finding *f)
{
    const struct snapshot_shortage *s = room_shortage(e->w);
    if (s == NULL) return false;
    finding_append(f->text, "node %u lacks the room to %s a snapshot of partition %u: %s are free", e->status->node,
                   s->needed_bytes == 0 ? "send" : "receive", s->group, size_words(e->status->free_bytes).text);
    if (s->needed_bytes != 0) finding_append(f->text, ", and it needs at least %s", size_words(s->needed_bytes).text);
    finding_report(e, f, "Enlarge its disk, or delete other files; the replica is then rebuilt. See what is free",
                   "df -h %s", e->status->config->node_data);
    return true;
}

static void check_disk_space(const struct examination *e)
{
    const struct node_status *s = e->status;
    struct finding f = finding_of(s->full ? FINDING_DISK_FULL : FINDING_DISK_FILLING, "node", s->node);
    if (check_shortage(e, &f)) return;
    if (s->full) {
        finding_append(f.text, "the disk of node %u is full", s->node);
        finding_report(e, &f, "Enlarge it, or delete keys or other files; writes then resume. See what takes the space",
                       "du -xh --max-depth=1 %s", s->config->node_data);
        return;
    }
    if (check_snapshot_room(e, &f)) return;
    uint64_t full_in_ms = history_disk_full_in_ms(&e->w->monitor->history);
    bool is_low = s->free_bytes < s->config->doctor_disk_free || s->free_bytes < s->disk_bytes / FREE_SHARE_MIN;
    if (s->free_bytes == STATUS_UNKNOWN || (!is_low && full_in_ms > FULL_SOON_MS)) return;
    finding_append(f.text, "the disk of node %u is filling: %s are free, beside %s of data", s->node,
                   size_words(s->free_bytes).text, size_words(s->disk_bytes).text);
    if (full_in_ms <= FULL_SOON_MS)
        finding_append(f.text, "; it will be full in %s", finding_duration(full_in_ms).text);
    finding_report(e, &f, "Enlarge it or add a node. Or delete keys, and give their space back",
                   "kvctl node compact %u", s->node);
}

static void check_disk_stall(const struct examination *e)
{
    const struct node_status *s = e->status;
    if (s->disk_stall == STALL_NONE) return;
    struct finding f = finding_of(FINDING_DISK_STALLED, "node", s->node);
    finding_append(f.text, "the disk of node %u does not complete writes (%s)", s->node, stall_text(s->disk_stall));
    if (jobs_drain_can_end(e->w, s->node)) {
        finding_report(e, &f, "Repair the disk, or move the node's replicas away", "kvctl node drain %u", s->node);
        return;
    }
    finding_offer_risky(&f, "Only if it cannot be repaired, stop the node and replace it", "kvctl node replace %u",
                        s->node);
    finding_report(e, &f, "Repair the disk. The kernel's log on that machine may say what is wrong", "journalctl -k");
}

static void check_clocks(const struct examination *e)
{
    const struct node_status *s = e->status;
    if (s->clock_alarm) {
        struct finding f = finding_of(FINDING_CLOCK_WRONG, "node", s->node);
        uint64_t off_ms = s->clock_ahead_ms < 0 ? -(uint64_t)s->clock_ahead_ms : (uint64_t)s->clock_ahead_ms;
        finding_append(f.text, "the wall clock of node %u is %s %s", s->node,
                       off_ms < 1000 ? "slightly" : finding_duration(off_ms).text,
                       s->clock_ahead_ms < 0 ? "behind" : "ahead");
        if (s->links.count == 0) finding_append(f.advice, "If the jump was a correction, run kvctl clock reset. ");
        finding_report(e, &f, "Set the clock of that machine", "timedatectl set-ntp true");
    }
    if (s->partition_clock_ahead_s > 0) {
        struct finding f = finding_of(FINDING_PARTITION_CLOCK, NULL, 0);
        finding_append(f.text, "the clocks of partitions are up to %s ahead, so keys expire early",
                       finding_duration(s->partition_clock_ahead_s * UINT64_C(1000)).text);
        finding_report(e, &f, "Set the wall clocks right, then set the partitions back", "kvctl clock reset");
    }
}

static void check_certificate(const struct examination *e)
{
    const struct node_status *s = e->status;
    uint64_t end_ms = s->certificate_expiry_s * 1000, now_ms = monitor_time_ms(e->w);
    if (end_ms == 0 || end_ms > now_ms + s->config->doctor_certificate / KV_MS(1)) return;
    bool is_over = end_ms <= now_ms;
    struct finding f =
        finding_of(is_over ? FINDING_CERTIFICATE_EXPIRED : FINDING_CERTIFICATE_EXPIRING, "node", s->node);
    finding_append(f.text,
                   is_over ? "the certificate of node %u expired %s ago" : "the certificate of node %u expires in %s",
                   s->node, finding_duration(is_over ? now_ms - end_ms : end_ms - now_ms).text);
    finding_append(f.advice, "Renew %s. ", s->config->tls_cert);
    finding_report(e, &f, "The node reads it within seconds, or at once on SIGHUP", "systemctl reload kvd");
}

/* ---- background work ---- */

static uint64_t stuck_after_ms(const struct examination *e)
{
    return e->status->config->doctor_stuck_after / KV_MS(1);
}

static void check_job(const struct examination *e, const struct kv_job *j)
{
    bool is_saga = j->kind == KV_JOB_SAGA;
    const char *kind = is_saga ? "saga" : "job";
    uint64_t now_ms = monitor_time_ms(e->w), idle_ms = now_ms > j->updated_ms ? now_ms - j->updated_ms : 0;
    struct finding f = finding_of(is_saga ? FINDING_SAGA_STUCK : FINDING_JOB_STUCK, kind, j->id);
    if (is_saga && kv_saga_is_stuck(j)) {
        finding_append(f.text, "saga %" PRIu64 " is stuck: a compensation keeps failing", j->id);
        finding_append(f.advice, "kvctl saga show %" PRIu64 " says why. ", j->id);
        finding_report(e, &f, "Mend that, then try again", "kvctl saga retry %" PRIu64, j->id);
        return;
    }
    if (j->state == KV_JOB_QUEUED || idle_ms < stuck_after_ms(e)) return; /* a queued one waits for the others */
    finding_append(f.text, "%s %" PRIu64, kind, j->id);
    if (!is_saga) finding_append(f.text, " (%s)", kv_job_kind_text(j->kind));
    if (j->state == KV_JOB_PAUSED) {
        finding_append(f.text, " has been paused for %s", finding_duration(idle_ms).text);
        finding_report(e, &f, "Let it go on", "kvctl job resume %" PRIu64, j->id);
        return;
    }
    finding_append(f.text, " has made no progress for %s", finding_duration(idle_ms).text);
    if (!is_saga && j->note.size > 0) finding_append(f.text, ": %.*s", (int)j->note.size, (const char *)j->note.data);
    if (j->state != KV_JOB_CANCELLING && j->kind != KV_JOB_DROP)
        finding_offer_risky(&f, "Only if that is impossible, cancel it", "kvctl job cancel %" PRIu64, j->id);
    finding_report(e, &f, "Mend what it waits for", "kvctl %s show %" PRIu64, kind, j->id);
}

/* Hints are not counted by keyspace, so the command names one only if there is no other. */
static void report_repair(const struct examination *e, struct finding *f, const char *advice)
{
    uint32_t count, ap_count = 0;
    uint64_t directory;
    struct kv_slice name = {0};
    const struct kv_keyspace *all = keyspaces_all(e->w, &count, &directory);
    for (uint32_t i = 0; i < count; i++)
        if (all[i].mode == KV_MODE_AP && !keyspaces_is_hidden(e->w, all[i].id) && ap_count++ == 0) name = all[i].name;
    if (ap_count != 1) name = kv_str("KEYSPACE");
    finding_report(e, f, advice, "kvctl repair %.*s", (int)name.size, (const char *)name.data);
}

static void check_hints(const struct examination *e)
{
    const struct node_status *s = e->status;
    uint64_t since_ns = e->w->monitor->hints_ns, held_ms = (env_now_ns(e->w->env) - since_ns) / KV_MS(1);
    if (s->ap.stats.hints == 0 || since_ns == 0 || held_ms < stuck_after_ms(e)) return;
    struct finding f = finding_of(FINDING_HINTS_OLD, "node", s->node);
    finding_append(f.text, "node %u has held hints for %s, now %" PRIu64, s->node, finding_duration(held_ms).text,
                   s->ap.stats.hints);
    report_repair(e, &f, "Bring their owners back, or give them disk space. Then deliver the hints");
}

static void check_purge(const struct examination *e)
{
    const struct quorum_stats *ap = &e->status->ap.stats;
    if (ap->purge_hold == NULL || ap->purge_held_ms < stuck_after_ms(e)) return;
    if (strcmp(ap->purge_hold, "handover") == 0) return; /* that wait ends by itself */
    uint32_t node = ap->purge_hold_node;
    struct finding f = finding_of(FINDING_PURGE_STUCK, NULL, 0);
    finding_append(f.text, "tombstones of AP keyspaces have not been purged for %s: node %u ",
                   finding_duration(ap->purge_held_ms).text, node);
    if (strcmp(ap->purge_hold, "unreachable") == 0) {
        finding_append(f.text, "is unreachable");
        findings_report_dead(e, &f, node);
    } else if (strcmp(ap->purge_hold, "hints") == 0) {
        finding_append(f.text, "holds hints");
        report_repair(e, &f, "Deliver them");
    } else {
        bool is_disk = strcmp(ap->purge_hold, "checkpoint") == 0;
        finding_append(f.text, "%s", is_disk ? "writes no checkpoint" : "knows other owners of some partition");
        finding_report(e, &f, is_disk ? "Check its disk, then restart it" : "Check its links, then restart it",
                       "systemctl restart kvd");
    }
}

/* ---- upkeep ---- */

static void check_stray_keys(const struct examination *e)
{
    uint64_t keys = e->w->snapshots->stray_keys;
    if (keys == 0) return;
    struct finding f = finding_of(FINDING_STRAY_KEYS, "node", e->status->node);
    finding_append(f.text, "the last scrub of node %u found %" PRIu64 " keys that scripts wrote into the wrong group",
                   e->status->node, keys);
    finding_append(f.advice, "The scrub renames LABEL/x to LABEL~stray/x. ");
    finding_report(e, &f, "Compare each with its real key, then delete it", "redis-cli -n DATABASE KEYS '*~stray*'");
}

static void check_unowned_rows(const struct examination *e)
{
    const struct node_status *s = e->status;
    if (s->storage.unowned_rows == 0) return;
    struct finding f = finding_of(FINDING_UNOWNED_ROWS, "node", s->node);
    finding_append(f.text, "the last scrub of node %u found %" PRIu64 " rows of collections that have no key", s->node,
                   s->storage.unowned_rows);
    finding_append(f.advice, "Unless a restore was running, an interrupted one left them. ");
    finding_offer_risky(&f, "Then restore it, which loses the writes since that backup",
                        "kvctl backup restore DIR --force");
    finding_report(e, &f, "If they outlast the next scrub, back their keyspace up",
                   "kvctl backup create DIR --keyspace KEYSPACE");
}

static void check_versions(const struct examination *e)
{
    const struct node_status *s = e->status;
    const struct peers *p = e->w->peers;
    uint32_t own = e->w->monitor->version, ready = 0;
    struct peer_report peer;
    for (uint32_t i = 0; (peer = peer_report_at(p, i)).node != NULL; i++) {
        if (peer.beat->sequence == 0 || !peer_is_heard(p, peer.node->id)) continue;
        if (peer.beat->version == own) {
            ready += peer.supported_level >= s->feature_supported;
            continue;
        }
        struct finding f = finding_of(FINDING_MIXED_VERSIONS, NULL, 0);
        finding_append(f.text, "versions differ: node %u runs %s, node %u runs %s", s->node, version_words(own).text,
                       peer.node->id, version_words(peer.beat->version).text);
        finding_report(e, &f, "Install the newer one on the nodes that kvctl status shows behind, and restart each",
                       "kvctl node restart ID -- ssh HOST sudo systemctl restart kvd");
        return;
    }
    if (ready < s->links.count || s->feature_level == 0 || s->feature_floor >= s->feature_supported) return;
    struct finding f = finding_of(FINDING_UPGRADE_UNFINISHED, NULL, 0);
    finding_append(f.text, "the cluster is at feature level %u, and every node supports %u", s->feature_level,
                   s->feature_supported);
    finding_offer_risky(&f, "Only once you need no rollback, enable the new features", "kvctl upgrade finalize");
    finding_report(e, &f, "See the level of each node", "kvctl upgrade status");
}

static void check_restores(const struct examination *e)
{
    struct archive_note note;
    struct kv_map named = {0};
    uint32_t cursor = 0;
    uint64_t id;
    if (archive_note_find(e->w, ARCHIVE_NOTE_STANDBY, &note)) return;
    for (void *value; kv_map_next(&e->w->groups, &cursor, &id, &value);) {
        const struct group *g = value;
        const struct kv_keyspace *k =
            hold_lacks_keys(g->descriptor.hold) ? keyspaces_find(e->w, g->descriptor.keyspace) : NULL;
        if (k == NULL || keyspaces_is_hidden(e->w, k->id) || !group_leads(g) || kv_map_get(&named, k->id) != NULL)
            continue;
        (void)kv_map_put(&named, k->id, value);
        struct finding f = finding_of(FINDING_RESTORE_UNFINISHED, "keyspace", k->id);
        finding_append(f.text, "keyspace %.*s %s until its restore ends", (int)k->name.size, (const char *)k->name.data,
                       group_hides_rows(g) ? "refuses commands" : "is left out of backups");
        if (g->descriptor.hold == HOLD_OF_SUCCESSOR)
            finding_report(e, &f, "Restore the partitions that were given up", "kvctl backup restore DEST --lost");
        else
            finding_report(e, &f, "Wait for the restore. If none runs, restore again with --force. See which ones run",
                           "kvctl backup restores");
    }
    kv_map_free(&named);
}

static bool holds_migration(const struct group *g)
{
    const struct descriptor *d = &g->descriptor;
    struct kv_key key;
    struct kv_slice row;
    size_t row_bytes;
    return d->keyspace != KV_KEYSPACE_SYSTEM && group_leads(g) && !group_hides_rows(g) &&
           kv_key_encode(&g->rule, kv_str(CHECKPOINT_KEY), &key) == KV_OK &&
           kv_range_has((struct kv_range){kv_key_slice(&d->from), kv_key_slice(&d->to)}, kv_key_slice(&key)) &&
           store_get_header(g->w->store, kv_key_slice(&key), &row, &row_bytes) == KV_OK;
}

/* This check reads one row of each keyspace, so it runs only when somebody asks for the findings of replicas. */
static void check_migrations(const struct examination *e)
{
    uint32_t cursor = 0;
    uint64_t id;
    for (void *value; e->status->groups.count > 0 && kv_map_next(&e->w->groups, &cursor, &id, &value);) {
        const struct group *g = value;
        const struct kv_keyspace *k = holds_migration(g) ? keyspaces_find(e->w, g->descriptor.keyspace) : NULL;
        if (k == NULL || keyspaces_is_hidden(e->w, k->id)) continue;
        struct finding f = finding_of(FINDING_OPEN_MIGRATION, "keyspace", k->id);
        finding_append(f.text, "the migration into keyspace %.*s is not finished, so its keys do not expire",
                       (int)k->name.size, (const char *)k->name.data);
        finding_offer_risky(&f, "If Redis is gone, or the applications already use kvd, accept what kvd has",
                            "kvctl migrate finish --force");
        finding_report(e, &f, "Stop the writers of Redis, and cut over with the options of the migrator",
                       "kvctl migrate finish --from redis://HOST");
    }
}

/* A cluster that was never backed up has as long for its first backup as for any other, once it holds anything. */
static void check_backup(const struct examination *e)
{
    const struct node_status *s = e->status;
    uint64_t allowed_ms = s->config->doctor_backup_age / KV_MS(1), now_ms = monitor_time_ms(e->w), directory;
    uint32_t keyspaces;
    if (allowed_ms == 0 || s->archive_ms != STATUS_UNKNOWN || s->standby_ms != STATUS_UNKNOWN) return;
    struct finding f = finding_of(FINDING_BACKUP_OLD, NULL, 0);
    if (s->backup_ms == STATUS_UNKNOWN) {
        (void)keyspaces_all(e->w, &keyspaces, &directory);
        if (s->uptime_ms <= allowed_ms || (keyspaces <= 1 && s->census.held[0].keys == 0)) return;
        finding_append(f.text, "no backup of this cluster is recorded");
    } else {
        if (now_ms <= s->backup_ms + allowed_ms) return;
        finding_append(f.text, "the last backup is %s old", finding_duration(now_ms - s->backup_ms).text);
    }
    finding_report(e, &f, "Back up all keyspaces", "kvctl backup create DIR");
}

/* ---- links ---- */

static void check_link(const struct examination *e, struct peer_report peer)
{
    uint32_t self = e->status->node, other = peer.node->id, via = peer_via(e->w->peers, other);
    if (via == 0) return;
    struct finding f = finding_of(FINDING_LINK_BROKEN, NULL, 0);
    uint32_t low = self < other ? self : other, high = self < other ? other : self;
    (void)snprintf(f.subject, sizeof f.subject, "link %u-%u", low, high);
    finding_append(f.text, "the link between nodes %u and %u is broken; node %u carries its traffic", low, high, via);
    finding_append(f.advice, "Node %u cannot dial %s, port %u. Check the network and the firewall. ", self,
                   peer.node->host, peer.node->native);
    finding_report(e, &f, "Its log says why", "journalctl -u kvd --grep link-");
}

/* A link whose round trip is longer than raft.election keeps going down, so one that was up of late counts too. */
static void check_distance(const struct examination *e)
{
    enum { TRIPS_MIN = 3, TRIPS_ADVISED = 5, ROUNDED_MS = 100, LATELY_MS = 5000 };
    const struct peers *p = e->w->peers;
    uint32_t farthest = 0;
    struct peer_report peer;
    for (uint32_t i = 0; (peer = peer_report_at(p, i)).node != NULL; i++) {
        uint32_t node = peer.node->id;
        if (peer_gone_ns(p, node, env_now_ns(e->w->env)) < KV_MS(LATELY_MS) &&
            peer_round_trip_ns(p, node) > peer_round_trip_ns(p, farthest))
            farthest = node;
    }
    uint64_t trip_ms = peer_round_trip_ns(p, farthest) / KV_MS(1), election_ms = e->w->config->raft_election / KV_MS(1);
    if (trip_ms * TRIPS_MIN <= election_ms) return;
    struct finding f = finding_of(FINDING_ELECTION_TOO_SHORT, "node", e->status->node);
    finding_append(f.text, "node %u is %llu ms from node %u, there and back, but its raft.election is only %llu ms",
                   e->status->node, (unsigned long long)trip_ms, farthest, (unsigned long long)election_ms);
    finding_report(e, &f, "Raise it on every node, restarting one at a time",
                   "kvd --config FILE --raft-election %llums",
                   (unsigned long long)((trip_ms * TRIPS_ADVISED + ROUNDED_MS / 2) / ROUNDED_MS * ROUNDED_MS));
}

static void check_budgets(const struct examination *e)
{
    struct quota_status q;
    for (uint32_t cursor = 0; quota_status_next(e->w, &cursor, &q);) {
        if (!q.is_spent) continue;
        struct finding f = finding_of(FINDING_BUDGET_SPENT, "keyspace", q.keyspace);
        finding_append(f.text, "keyspace %.*s has used up its budget, and refuses growth", (int)q.name.size,
                       (const char *)q.name.data);
        finding_report(e, &f, "Delete keys, or raise the budget", "kvctl keyspace alter %.*s --max-bytes %" PRIu64,
                       (int)q.name.size, (const char *)q.name.data, 2 * q.used_bytes);
    }
}

/* Where every node holds everything, the coordinator merges such partitions, unless the operator has pinned them. */
static void check_crossing(const struct examination *e)
{
    uint64_t rate = monitor_crossing_rate(e->w);
    if (rate == 0 || coordinator_is_on_all_nodes(e->w, keyspaces_default(e->w)->id)) return;
    struct finding f = finding_of(FINDING_TRANSACTIONS_CROSS, "node", e->status->node);
    finding_append(f.text,
                   "node %u runs %" PRIu64 " transactions a second that span partitions, each at about four times "
                   "the cost",
                   e->status->node, rate);
    finding_report(e, &f,
                   "Give keys that are used together one {hashtag}, such as in a queue's name, or move them to a "
                   "keyspace of their own, which starts with one partition. See which keys are busy",
                   "kvctl hot");
}

void findings_each(const struct examination *e)
{
    uint32_t job_count;
    const struct kv_job *jobs = jobs_listed(e->w, &job_count);
    findings_of_replication(e);
    struct peer_report peer;
    for (uint32_t i = 0; (peer = peer_report_at(e->w->peers, i)).node != NULL; i++) check_link(e, peer);
    check_distance(e);
    check_service(e);
    check_bootstrap_option(e);
    check_set_aside(e);
    check_diverged(e);
    check_disk_space(e);
    check_budgets(e);
    check_crossing(e);
    check_disk_stall(e);
    check_clocks(e);
    check_certificate(e);
    for (uint32_t i = 0; i < job_count; i++) check_job(e, &jobs[i]);
    check_hints(e);
    check_purge(e);
    check_unowned_rows(e);
    check_stray_keys(e);
    check_versions(e);
    findings_of_archive(e);
    check_restores(e);
    check_migrations(e);
    check_backup(e);
    findings_of_discovery(e);
    findings_of_security(e);
}
