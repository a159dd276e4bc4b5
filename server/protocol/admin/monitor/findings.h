#ifndef SERVER_ADMIN_MONITOR_FINDINGS_H
#define SERVER_ADMIN_MONITOR_FINDINGS_H
#include "client/base/json.h"
#include "server/protocol/admin/status.h"

/* What is wrong or at risk, as one node sees it. This is the only place that decides so: kvctl doctor, the metric
 * kvd_findings, the events and the dashboard all list the result. It is computed from memory, and needs no quorum.
 *
 * X(NAME, its name in JSON and metrics, severity). Each has a rule in tools/monitoring/alerts.yml and a row in
 * docs/reference/monitoring.md. */
/* clang-format off */
#define FINDING_CHECKS(X)                                      \
    X(NO_CLUSTER, "no_cluster", "critical")                    \
    X(MAJORITY_LOST, "majority_lost", "critical")              \
    X(LEADERLESS, "leaderless", "critical")                    \
    X(COPY_WAITS, "copy_waits", "critical")                    \
    X(QUARANTINED, "quarantined", "critical")                  \
    X(DIVERGED, "diverged", "critical")                        \
    X(DISK_FULL, "disk_full", "critical")                      \
    X(DISK_STALLED, "disk_stalled", "critical")                \
    X(CERTIFICATE_EXPIRED, "certificate_expired", "critical")  \
    X(CLIENT_CA_EXPIRED, "client_ca_expired", "critical")      \
    X(CONNECTIONS_FULL, "connections_full", "critical")        \
    X(ARCHIVE_LOST, "archive_lost", "critical")                \
    X(NO_PRIMARY, "no_primary", "critical")                    \
    X(OVERLOADED, "overloaded", "warning")                     \
    X(BUDGET_SPENT, "budget_spent", "warning")                 \
    X(TRANSACTIONS_CROSS, "transactions_cross", "warning")     \
    X(NODE_STOPPING, "node_stopping", "warning")               \
    X(BOOTSTRAP_OPTION, "bootstrap_option", "warning")         \
    X(STATE_DAMAGED, "state_damaged", "warning")               \
    X(NODE_UNREACHABLE, "node_unreachable", "warning")         \
    X(LINK_BROKEN, "link_broken", "warning")                   \
    X(ELECTION_TOO_SHORT, "election_too_short", "warning")     \
    X(UNDER_REPLICATED, "under_replicated", "warning")         \
    X(REPLICA_BEHIND, "replica_behind", "warning")             \
    X(MISPLACED, "misplaced", "warning")                       \
    X(ZONE_MISSING, "zone_missing", "warning")                 \
    X(MACHINE_MAJORITY, "machine_majority", "warning")         \
    X(ROLLED_BACK, "rolled_back", "warning")                   \
    X(DISK_FILLING, "disk_filling", "warning")                 \
    X(CLOCK_WRONG, "clock_wrong", "warning")                   \
    X(PARTITION_CLOCK, "partition_clock_ahead", "warning")     \
    X(JOB_STUCK, "job_stuck", "warning")                       \
    X(SAGA_STUCK, "saga_stuck", "warning")                     \
    X(PURGE_STUCK, "purge_stuck", "warning")                   \
    X(HINTS_OLD, "hints_old", "warning")                       \
    X(UNOWNED_ROWS, "unowned_rows", "warning")                 \
    X(STRAY_KEYS, "stray_keys", "warning")                     \
    X(MIXED_VERSIONS, "mixed_versions", "warning")             \
    X(UPGRADE_UNFINISHED, "upgrade_unfinished", "warning")     \
    X(CERTIFICATE_EXPIRING, "certificate_expiring", "warning") \
    X(CLIENT_CA_EXPIRING, "client_ca_expiring", "warning")     \
    X(FILE_REFUSED, "file_refused", "warning")                 \
    X(PLAIN_TEXT, "plain_text", "warning")                     \
    X(RIGHTS_UNCONFIRMED, "rights_unconfirmed", "warning")     \
    X(RIGHTS_DISTRUSTED, "rights_distrusted", "warning")       \
    X(ARCHIVE_BEHIND, "archive_behind", "warning")             \
    X(ARCHIVE_REFUSED, "archive_refused", "warning")           \
    X(ARCHIVE_GAP, "archive_gap", "warning")                   \
    X(ARCHIVE_DAMAGED, "archive_damaged", "warning")           \
    X(STANDBY_BEHIND, "standby_behind", "warning")             \
    X(RESTORE_UNFINISHED, "restore_unfinished", "warning")     \
    X(OPEN_MIGRATION, "migration_unfinished", "warning")       \
    X(MASTER_NAME_UNKNOWN, "master_name_unknown", "warning")   \
    X(CLIENT_ADDRESS, "client_address", "warning")             \
    X(BACKUP_OLD, "backup_old", "warning")

enum finding_check {
#define X(symbol, name, severity) FINDING_##symbol,
    FINDING_CHECKS(X)
#undef X
    FINDING_CHECK_COUNT
};
/* clang-format on */

extern const struct finding_check_info {
    const char *name, *severity;
} finding_checks[FINDING_CHECK_COUNT];

enum {
    FINDING_TEXT_BYTES = 320,
    FINDING_VERSION_BASE = 1000,
    FINDING_GRACE_MS = 3000 /* an election, or a replica's start, is no finding for so long */
};

struct finding { /* longer texts are cut */
    enum finding_check check;
    char subject[32]; /* "node 3", "job 12" or "cluster". With the check it identifies a finding among nodes */
    char text[FINDING_TEXT_BYTES];
    char advice[FINDING_TEXT_BYTES]; /* leads up to the command */
    char command[FINDING_TEXT_BYTES]; /* It is safe to run without further thought: it loses no data and no node. */
    /* A second command, which may lose data or cannot be undone, and the advice on when to run it. Empty: none. */
    char risky_advice[FINDING_TEXT_BYTES], risky_command[FINDING_TEXT_BYTES];
};

struct examination {
    const struct worker *w;
    const struct node_status *status; /* without its groups, nothing is found that only a replica knows */
    /* Nodes that the asker has heard from. If this node cannot reach one of them, a link is at fault. */
    uint32_t alive[KV_NODES_MAX], alive_count;
    void (*found)(void *context, const struct finding *f); /* `f` is borrowed */
    void *context;
};

/* Calls e->found for each: at most once for a check and a subject. */
void findings_each(const struct examination *e);
bool findings_any_leaderless(const struct examination *e); /* now, however briefly */
/* Something is not in order that may still end within its grace. Having no finding then says nothing. */
bool findings_are_pending(const struct examination *e);
struct partition;
/* "whole", "misplaced", "short", "leaderless" or "lost"; now, however briefly. */
const char *findings_partition_health(const struct examination *e, const struct partition *p);
/* For a check that counts partitions, writes their ids as the member "partitions". */
void findings_partitions_json(const struct examination *e, enum finding_check check, struct kv_json *j);

/* ---- between the files of the checks ---- */

struct finding_words {
    char text[64];
};
struct finding_words finding_duration(uint64_t ms); /* "40 s", "3 days" */
/* `kind` and `id` name the subject; NULL: the cluster. */
struct finding finding_of(enum finding_check check, const char *kind, uint64_t id);
void finding_append(char text[FINDING_TEXT_BYTES], const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Sets the risky command and its advice. The finding is then reported with its safe command. */
void finding_offer_risky(struct finding *f, const char *advice, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Adds the advice, formats the command and reports the finding. */
void finding_report(const struct examination *e, struct finding *f, const char *advice, const char *format, ...)
    __attribute__((format(printf, 4, 5)));

/* findings_discovery.c */
void findings_of_discovery(const struct examination *e);

/* findings_security.c */
void findings_of_security(const struct examination *e);

/* findings_archive.c */
void findings_of_archive(const struct examination *e);
struct archive_report;
struct archive_gap {
    bool exists;
    uint64_t from_ms, to_ms; /* to_ms is 0 until the gap has ended */
};
/* Returns the archive's newest gap. */
struct archive_gap findings_archive_gap(const struct worker *w, const struct archive_report *r);

/* findings_partitions.c */
void findings_of_partitions(const struct examination *e);
bool findings_catalog_serves(const struct examination *e);

/* findings_replication.c */
void findings_of_replication(const struct examination *e);
bool findings_is_alive(const struct examination *e, uint32_t node); /* this node or the asker reaches it */
/* These report a finding with the advice for a node that is unreachable, and for one that is catching up. */
void findings_report_dead(const struct examination *e, struct finding *f, uint32_t node);
void findings_report_wait(const struct examination *e, struct finding *f, uint32_t node);
#endif
