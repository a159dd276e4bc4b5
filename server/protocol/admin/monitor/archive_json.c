#include "server/backup/archive/archive.h"
#include "server/backup/archive/report.h"
#include "server/backup/archive/role.h"
#include "server/cluster/keyspaces.h"
#include "server/protocol/admin/monitor/findings.h"
#include "server/protocol/admin/monitor/state.h"

/* The part of KVDOCTOR's answer that describes the cluster's role and its archive. A node cannot read the archive, so
 * it passes on what the archiver or the follower has last noted in the catalog. */

/* The time 0 stands for no moment, and one in the future has no known age. Both are written as null. */
static void age_json(const struct worker *w, struct kv_json *j, const char *name, uint64_t time_ms)
{
    uint64_t now_ms = monitor_time_ms(w);
    if (time_ms == 0 || monitor_is_future(w, time_ms)) kv_json_null(j, name);
    else kv_json_u64(j, name, now_ms > time_ms ? now_ms - time_ms : 0);
}

static const char *role_text(enum role_state state)
{
    switch (state) {
    case ROLE_PRIMARY: return "primary";
    case ROLE_FOLLOWING: return "standby";
    case ROLE_SETTLING:
    case ROLE_RELEASING: return "promoting";
    case ROLE_YIELDING: return "yielding";
    case ROLE_FENCED: return "fenced";
    case ROLE_DEMOTED: return "demoted";
    }
    return "unknown";
}

/* Returns the time of the keyspace's newest moment, or 0 if the archive has none. */
static uint64_t moment_of(const struct archive_report *r, const struct kv_keyspace *k)
{
    const struct archive_health *h = &r->health;
    uint32_t id_max = k->mode == KV_MODE_AP ? h->ap_keyspace_max : h->cp_keyspace_max;
    if (id_max != 0 && k->id > id_max) return 0;
    return k->mode == KV_MODE_AP ? h->ap_saved_ms : archive_lags_moment_of(&h->lags, k->id, r->note.moment_ms);
}

static void keyspaces_json(const struct worker *w, const struct archive_report *r, struct kv_json *j)
{
    uint32_t count;
    uint64_t directory;
    const struct kv_keyspace *all = keyspaces_all(w, &count, &directory);
    kv_json_array(j, "keyspaces");
    for (const struct kv_keyspace *k = all; k < all + count; k++) {
        if (keyspaces_is_hidden(w, k->id)) continue;
        kv_json_object(j, nullptr);
        kv_json_u64(j, "keyspace", k->id);
        age_json(w, j, "age_ms", moment_of(r, k));
        kv_json_bool(j, "lags", archive_lag_find(&r->health.lags, k->id) != nullptr);
        kv_json_object_end(j);
    }
    kv_json_array_end(j);
}

static void report_json(const struct worker *w, const struct archive_report *r, struct kv_json *j)
{
    struct archive_gap gap = findings_archive_gap(w, r);
    kv_json_object(j, "archive");
    age_json(w, j, "report_age_ms", r->note.heard_ms);
    if (r->timeline != 0) kv_json_u64(j, "timeline", r->timeline);
    if (r->refusal != TIMELINE_OWN) kv_json_str(j, "refusal", timeline_verdict_text(r->refusal));
    else if (r->health.loss == ARCHIVE_LOSS_PLACE) kv_json_str(j, "refusal", archive_loss_text(r->health.loss));
    if (r->health.damaged != 0) kv_json_u64(j, "damaged_chunk", r->health.damaged);
    kv_json_bool(j, "newest_damaged", r->health.is_newest_damaged);
    if (gap.exists) {
        kv_json_object(j, "gap");
        age_json(w, j, "start_age_ms", gap.from_ms);
        age_json(w, j, "end_age_ms", gap.to_ms);
        kv_json_object_end(j);
    }
    keyspaces_json(w, r, j);
    kv_json_object_end(j);
}

void monitor_archive_json(const struct worker *w, const struct node_status *s, struct kv_json *j)
{
    struct role role;
    struct archive_report report;
    if (!archive_role_find(w, &role)) role = (struct role){.state = ROLE_PRIMARY};
    bool has_report = archive_report_find(w, &report);
    kv_json_str(j, "role", role_text(role.state));
    if (s->archive_ms != STATUS_UNKNOWN) age_json(w, j, "archive_age_ms", s->archive_ms);
    if (has_report && report.health.ap_due_ms != 0) age_json(w, j, "archive_ap_age_ms", report.health.ap_saved_ms);
    if (s->standby_ms != STATUS_UNKNOWN) age_json(w, j, "standby_age_ms", s->standby_ms);
    if (has_report && !role_is_read_only(&role)) report_json(w, &report, j);
}
