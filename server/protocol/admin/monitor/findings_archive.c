#include <inttypes.h>
#include <stdio.h>

#include "server/backup/archive/archive.h"
#include "server/backup/archive/report.h"
#include "server/backup/archive/role.h"
#include "server/cluster/keyspaces.h"
#include "server/protocol/admin/monitor/findings.h"
#include "server/protocol/admin/monitor/state.h"

/* The checks of the archive and the standby. A node cannot read the archive, so it goes by their notes. */
enum { GAP_SHOWN_MS = 24 * 3600 * 1000, AP_LATE_MS = 3600 * 1000 };

static uint64_t age_ms(const struct examination *e, uint64_t time_ms)
{
    uint64_t now_ms = monitor_time_ms(e->w);
    return now_ms > time_ms ? now_ms - time_ms : 0;
}

static bool is_old(const struct examination *e, uint64_t time_ms)
{
    uint64_t allowed_ms = e->status->config->doctor_archive_age / KV_MS(1);
    return allowed_ms != 0 && age_ms(e, time_ms) > allowed_ms;
}

static void append_future(const struct examination *e, struct finding *f, const char *what, uint64_t time_ms)
{
    finding_append(f->text,
                   "the newest moment of %s lies %s in the future, so a clock was wrong and its age is unknown", what,
                   finding_duration(time_ms - monitor_time_ms(e->w)).text);
}

/* A first base, or a standby's first load, is no finding while its process reports. */
static bool is_behind(const struct examination *e, const struct archive_note *note, const char *what, struct finding *f)
{
    uint64_t time_ms = note->moment_ms != 0 ? note->moment_ms : note->heard_ms;
    if (monitor_is_future(e->w, time_ms)) {
        append_future(e, f, what, time_ms);
        return true;
    }
    if (!is_old(e, time_ms)) return false;
    if (note->moment_ms == 0) finding_append(f->text, "%s holds no moment yet", what);
    else
        finding_append(f->text, "the newest moment of %s is %s old", what,
                       finding_duration(age_ms(e, note->moment_ms)).text);
    return true;
}

static void check_lags(const struct examination *e, const struct archive_lags *lags)
{
    for (const struct archive_lag *lag = lags->at; lag < lags->at + lags->count; lag++) {
        const struct kv_keyspace *k = keyspaces_find(e->w, lag->keyspace);
        if (k == NULL || !is_old(e, lag->complete_ms)) continue;
        struct finding f = finding_of(FINDING_ARCHIVE_BEHIND, "keyspace", k->id);
        if (keyspaces_is_hidden(e->w, k->id)) {
            finding_append(f.text, "the hidden keys of a restore are unavailable, and hold the archive up");
            finding_report(e, &f, "Bring their partitions back, or forget that restore", "kvctl backup restores");
            continue;
        }
        if (lag->complete_ms == 0)
            finding_append(f.text, "keyspace %.*s is not archived, because it was unavailable for the base",
                           (int)k->name.size, (const char *)k->name.data);
        else
            finding_append(f.text, "the newest archived moment of keyspace %.*s is %s old, and no new base is taken",
                           (int)k->name.size, (const char *)k->name.data,
                           finding_duration(age_ms(e, lag->complete_ms)).text);
        finding_report(e, &f, "Bring its partitions back, or drop it", "kvctl keyspace show %.*s", (int)k->name.size,
                       (const char *)k->name.data);
    }
}

static void check_ap(const struct examination *e, const struct archive_health *h)
{
    bool is_future = monitor_is_future(e->w, h->ap_saved_ms);
    if (h->ap_due_ms == 0 || !(is_future || is_old(e, h->ap_due_ms + AP_LATE_MS))) return;
    struct finding f = finding_of(FINDING_ARCHIVE_BEHIND, NULL, 0);
    (void)snprintf(f.subject, sizeof f.subject, "AP keyspaces");
    if (is_future) append_future(e, &f, "the archive's AP keyspaces", h->ap_saved_ms);
    else
        finding_append(f.text, "saving the AP keyspaces into the archive is %s overdue",
                       finding_duration(age_ms(e, h->ap_due_ms)).text);
    finding_report(e, &f, "Read the archiver's messages", "journalctl -u kvd-archive");
}

/* A node ends the generation by itself if its archiver stays away, and that archiver reports nothing. */
struct archive_gap findings_archive_gap(const struct worker *w, const struct archive_report *r)
{
    const struct archive_health *h = &r->health;
    bool has_ended = r->note.moment_ms != 0 && w->archive_clock != 0 && !archive_is_on(w->archive_clock);
    if (has_ended || (h->gap_from_ms != 0 && h->gap_to_ms == 0))
        return (struct archive_gap){.exists = true, .from_ms = r->note.moment_ms};
    return (struct archive_gap){.exists = h->gap_from_ms != 0, .from_ms = h->gap_from_ms, .to_ms = h->gap_to_ms};
}

static void check_gap(const struct examination *e, const struct archive_report *r)
{
    struct archive_gap gap = findings_archive_gap(e->w, r);
    struct finding f = finding_of(FINDING_ARCHIVE_GAP, NULL, 0);
    if (!gap.exists) return;
    if (gap.to_ms == 0) {
        if (gap.from_ms > monitor_time_ms(e->w))
            finding_append(f.text, "the archive has a gap since the clocks were set back");
        else
            finding_append(f.text, "the archive has a gap: no moment of the last %s can be restored",
                           finding_duration(age_ms(e, gap.from_ms)).text);
        finding_report(e, &f, "The gap ends with the next base. Check that this is running",
                       "kvctl backup follow DEST");
    } else if (age_ms(e, gap.to_ms) < GAP_SHOWN_MS) {
        finding_append(f.text, "the archive has a gap of %s, which ended %s ago",
                       gap.to_ms >= gap.from_ms ? finding_duration(gap.to_ms - gap.from_ms).text : "unknown length",
                       finding_duration(age_ms(e, gap.to_ms)).text);
        finding_report(e, &f, "If the archiver was away, raise archive.backlog. This shows the restorable moments",
                       "kvctl backup list DEST");
    }
}

static void check_loss(const struct examination *e, enum archive_loss loss)
{
    struct finding f = finding_of(FINDING_ARCHIVE_LOST, nullptr, 0);
    finding_append(f.text, "%s, so %s can be restored", archive_loss_text(loss),
                   loss == ARCHIVE_LOSS_PLACE ? "nothing is archived, and no moment" : "no earlier moment");
    finding_offer_risky(&f,
                        "If they are lost for good, give the archive up, and start the archiver with an empty place",
                        "kvctl backup unfollow");
    finding_report(e, &f, "Bring the archive's files back, and see that its archiver runs. This shows what is there",
                   "kvctl backup list DEST");
}

/* The archiver saves the AP keyspaces again at once, but their earlier keys stay lost. */
static void check_ap_loss(const struct examination *e, const struct archive_health *h)
{
    bool is_replaced = h->ap_saved_ms >= h->ap_lost_ms;
    if (h->ap_lost_ms == 0 || h->ap_due_ms == 0 || (is_replaced && age_ms(e, h->ap_lost_ms) >= GAP_SHOWN_MS)) return;
    struct finding f = finding_of(is_replaced ? FINDING_ARCHIVE_DAMAGED : FINDING_ARCHIVE_LOST, nullptr, 0);
    (void)snprintf(f.subject, sizeof f.subject, "AP keyspaces");
    finding_append(f.text, "the newest backup of the AP keyspaces was found deleted from the archive %s ago, and %s",
                   finding_duration(age_ms(e, h->ap_lost_ms)).text,
                   is_replaced ? "a new one was saved" : "no new one is saved yet");
    finding_report(e, &f, "Find out what deletes files there. This shows what is left", "kvctl backup verify DEST");
}

static void check_report(const struct examination *e, const struct archive_report *r)
{
    struct finding f = finding_of(FINDING_ARCHIVE_REFUSED, NULL, 0);
    if (r->refusal != TIMELINE_OWN) {
        finding_append(f.text, "an archiver was refused: %s", timeline_verdict_text(r->refusal));
        finding_offer_risky(&f, "Only if this cluster's data is to continue the archive", "kvctl backup adopt DEST");
        finding_report(e, &f,
                       "If the cluster has lost data, restore it or promote its standby. On a test copy, run kvctl "
                       "backup unfollow. See what the archive holds",
                       "kvctl backup list DEST");
        return;
    }
    if (r->health.loss != ARCHIVE_LOSS_NONE) check_loss(e, r->health.loss);
    if (r->health.loss == ARCHIVE_LOSS_PLACE) return;
    check_ap_loss(e, &r->health);
    f = finding_of(FINDING_ARCHIVE_BEHIND, NULL, 0);
    if (is_behind(e, &r->note, "the archive", &f)) {
        finding_report(e, &f, "Read the archiver's messages, end it with kvctl backup unfollow, or start it",
                       "kvctl backup follow DEST");
    } else {
        check_lags(e, &r->health.lags);
        check_ap(e, &r->health);
    }
    check_gap(e, r);
    if (r->health.damaged == 0 || r->health.loss != ARCHIVE_LOSS_NONE) return;
    f = finding_of(FINDING_ARCHIVE_DAMAGED, NULL, 0);
    finding_append(f.text, "chunk %" PRIu64 " of the archive is missing or damaged, so some moments cannot be restored",
                   r->health.damaged);
    finding_report(e, &f, "Put it back if you have a copy. This names all damaged objects", "kvctl backup verify DEST");
}

static void check_role(const struct examination *e, const struct role *role)
{
    struct archive_note note = {.heard_ms = role->heard_ms, .moment_ms = role->moment_ms};
    struct finding f = finding_of(FINDING_STANDBY_BEHIND, NULL, 0);
    bool is_abandoned = !role->is_claimed || age_ms(e, role->heard_ms) >= FINDING_GRACE_MS;
    if (role->is_taking_over && role->state == ROLE_DEMOTED) {
        if (age_ms(e, role->moment_ms) < FINDING_GRACE_MS) return;
        f = finding_of(FINDING_NO_PRIMARY, nullptr, 0);
        finding_append(f.text, "the cluster has handed over, and has not heard that the other site takes writes");
        finding_report(e, &f, "Run kvctl doctor at the other site. If that takes writes, check that this runs here",
                       "kvctl backup restore DEST --follow");
        return;
    }
    if (role->is_taking_over && is_abandoned &&
        (role->state != ROLE_RELEASING || role->is_claimed || role->was_claimed)) {
        f = finding_of(FINDING_NO_PRIMARY, nullptr, 0);
        finding_append(f.text, "a promotion or a switchover is not finished, so neither site may be taking writes");
        finding_report(e, &f, "A running follower finishes it within a minute. Otherwise finish it yourself",
                       "kvctl backup promote DEST");
        return;
    }
    switch (role->state) {
    case ROLE_PRIMARY:
        if (!role->is_drill) return;
        finding_append(f.text, "the standby was promoted for a drill, so it no longer follows the primary");
        finding_offer_risky(&f, "After the drill, give up its keys, and start the follower again",
                            "kvctl backup demote DEST --force");
        finding_report(e, &f, "Save the writes of the drill if you need them", "kvctl backup create DIR");
        return;
    case ROLE_FOLLOWING:
    case ROLE_DEMOTED:
        if (is_behind(e, &note, "this standby", &f))
            finding_report(e, &f, "Check that the archive grows, and that this is running",
                           "kvctl backup restore DEST --follow");
        return;
    case ROLE_SETTLING:
    case ROLE_RELEASING:
        if (role->is_claimed && age_ms(e, role->heard_ms) < ROLE_CLAIM_MS) return;
        finding_append(f.text, "a promotion is not finished, so %u keyspaces take no writes", role->pair_count);
        finding_report(e, &f, "Run it again once they answer", "kvctl backup promote DEST");
        return;
    case ROLE_YIELDING:
        f = finding_of(FINDING_NO_PRIMARY, nullptr, 0);
        finding_append(f.text, "the cluster has stopped its writes for a switchover");
        finding_report(e, &f, "Its archiver ends that, so check that this is running", "kvctl backup follow DEST");
        return;
    case ROLE_FENCED:
        finding_append(f.text, "another cluster was promoted, so this one takes no writes");
        finding_offer_risky(&f, "Then give up its keys, and make it the standby", "kvctl backup demote DEST --force");
        finding_report(e, &f, "Save the writes that the other cluster lacks", "kvctl backup create DIR");
        return;
    }
}

/* After a switchover the follower becomes the archiver, which takes a moment. */
static void check_takeover(const struct examination *e, const struct role *role)
{
    if (role->state != ROLE_PRIMARY || !role->wants_archiver || e->status->config->doctor_archive_age == 0) return;
    if (role->is_paired && age_ms(e, role->heard_ms) < FINDING_GRACE_MS) return;
    struct finding f = finding_of(FINDING_ARCHIVE_BEHIND, NULL, 0);
    finding_append(f.text, "the cluster has taken over, and no archiver saves its writes");
    finding_report(e, &f, "Run kvctl backup unfollow if it needs no archive. Otherwise start an archiver",
                   "kvctl backup follow DEST");
}

void findings_of_archive(const struct examination *e)
{
    struct archive_report report;
    struct role role = {.state = ROLE_PRIMARY};
    if (archive_role_find(e->w, &role)) check_role(e, &role);
    if (role_is_read_only(&role)) return;
    if (archive_report_find(e->w, &report)) check_report(e, &report);
    else check_takeover(e, &role);
}
