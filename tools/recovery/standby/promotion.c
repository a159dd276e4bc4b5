#include "tools/recovery/standby/promotion.h"

#include <stdio.h>
#include <stdlib.h>

#include "client/base/mutant.h"
#include "tools/recovery/archive/archiver.h"
#include "tools/recovery/standby/handover.h"
#include "tools/recovery/standby/mirror.h"
#include "tools/recovery/standby/stage.h"

enum { POLL_MS = 50, REQUEST_MS = 20000, ABSENCE_MS = 5000, RENEW_MS = 5000 };

static bool takes_any(const struct promotion *p)
{
    return p->kind == PROMOTION_FORCED || p->kind == PROMOTION_DRILL;
}

/* ---- the old primary ---- */

static const char *plain_refusal(enum primary_state state)
{
    switch (state) {
    case PRIMARY_RUNS:
    case PRIMARY_YIELDS:
        return "the primary still runs; next: see that its archiver runs, and then kvctl backup switchover, which "
               "loses no write. Add --drill to try the standby out, or --force to stop the primary's writes";
    case PRIMARY_BEGINS: return "the other site is being promoted; next: finish that there, or stop its nodes";
    case PRIMARY_NO_MAJORITY:
        return "the primary's nodes answer, and may take writes although its catalog has no majority; next: stop them, "
               "or add --force";
    case PRIMARY_REFUSES_KEY:
        return "the primary's nodes answer, but have no record of this archive; next: stop them, or add --force";
    case PRIMARY_UNASKED:
    case PRIMARY_UNKNOWN:
    case PRIMARY_UNREACHABLE:
    case PRIMARY_STOPPED: break;
    }
    return nullptr;
}

static bool may_write(enum primary_state state)
{
    return state == PRIMARY_RUNS || state == PRIMARY_YIELDS;
}

/* Asks the primary before anything is changed. Only a forced promotion that can fence it goes on while it runs. Once
 * the archive is marked, the promotion goes on in any case. */
static enum kv_err primary_check(struct standby *s, struct promotion *p)
{
    struct archive_link *l = s->replay.link;
    bool is_marked = p->unread[0] == '\0' && standby_owns_timeline(s);
    uint32_t timeline = p->unread[0] == '\0' && !is_marked ? s->replay.chunk.state.timeline : 0;
    enum kv_err err = pairing_open(l, &p->pairing);
    if (err == KV_OK && timeline != 0) err = pairing_refresh(l, &p->pairing, timeline);
    if (err == KV_OK && !MUTANT(standby_asks_nobody)) err = pairing_ask(l, &p->pairing, &p->primary);
    /* A primary that still yields after the mark cannot resume. Its archiver demotes it, as a switchover needs. */
    if (is_marked && p->primary == PRIMARY_YIELDS) p->primary = PRIMARY_STOPPED;
    if (err != KV_OK || is_marked) return err;
    if ((p->kind != PROMOTION_FORCED || p->primary == PRIMARY_BEGINS) && plain_refusal(p->primary) != nullptr)
        return archive_fail(l, KV_CONDITION, "nothing is promoted: %s", plain_refusal(p->primary));
    if (!may_write(p->primary)) return KV_OK;
    if (timeline != 0) err = pairing_enroll(l, &p->pairing, timeline, true);
    if (err != KV_OK || pairing_is_accepted(&p->pairing)) return err;
    return archive_fail(l, KV_CONDITION,
                        "nothing is promoted: the primary still runs, and has not accepted the key by which this "
                        "cluster would stop its writes; next: stop its nodes, or start its archiver and let this "
                        "command write to the archive");
}

/* A primary that yielded when it was asked may have resumed since. */
static enum kv_err primary_fence(struct standby *s, struct promotion *p)
{
    if (!may_write(p->primary)) return KV_OK;
    enum kv_err err = pairing_fence(s->replay.link, &p->pairing, &p->primary);
    p->has_fenced = p->primary == PRIMARY_STOPPED;
    return err;
}

/* ---- the archive ---- */

/* `offered` is the chunk that the new timeline must follow, or 0. */
static enum kv_err timeline_begin(struct standby *s, struct promotion *p, uint64_t offered)
{
    struct archiver *a = calloc(1, sizeof *a);
    if (a == nullptr) return archive_no_memory(s->replay.link);
    a->link = s->replay.link;
    enum kv_err err = archiver_succeed(a, offered);
    if (err == KV_OK) p->timeline = a->chunk.state.timeline;
    archiver_close(a);
    free(a);
    return err;
}

/* Marks the archive, and fences the primary. If the primary does not answer, a plain promotion takes an archive that
 * has stopped growing as a sign that it is lost. A full archive stops growing too, so a failure to write stops such a
 * promotion, unless the standby may only read the archive. */
static enum kv_err mark(struct standby *s, struct promotion *p)
{
    struct archive_link *l = s->replay.link;
    if (p->kind == PROMOTION_DRILL) return KV_OK;
    enum kv_err err = timeline_begin(s, p, 0);
    if (err == KV_CLOSED) return err;
    if (err != KV_OK && p->kind == PROMOTION_PLAIN && s->row.role.state == ROLE_FOLLOWING && !l->lacks_right &&
        p->primary != PRIMARY_STOPPED)
        return archive_explain(l, KV_CONDITION,
                               "nothing is promoted: the archive cannot be written, so the primary may run",
                               "; next: repair the archive, or add --force if the primary is lost");
    if (err != KV_OK) (void)snprintf(p->unmarked, sizeof p->unmarked, "%s", l->why);
    return primary_fence(s, p);
}

/* Handles a promoted cluster whose archive is still another cluster's. Either its promotion could not be marked, or it
 * has been superseded since, so only a forced promotion takes the archive. */
static enum kv_err mark_late(struct standby *s, struct promotion *p)
{
    struct timeline own = {.link = s->replay.link};
    if (p->kind == PROMOTION_DRILL) return KV_OK;
    if (p->kind != PROMOTION_FORCED) {
        (void)snprintf(p->unmarked, sizeof p->unmarked,
                       "it names another cluster as the primary; next, to make that one read-only: kvctl backup "
                       "promote --force");
        return KV_OK;
    }
    enum kv_err err = timeline_read(&own);
    if (err == KV_OK) err = timeline_rival_check(&own, s->id);
    timeline_close(&own);
    if (err == KV_OK) err = primary_check(s, p);
    return err == KV_OK ? mark(s, p) : err;
}

static enum kv_err growth_check(struct standby *s)
{
    bool grows = false;
    enum kv_err err = archive_watch_growth(s->replay.link, &grows);
    if (err != KV_OK || !grows) return err;
    return archive_fail(s->replay.link, KV_CONDITION,
                        "nothing is promoted: the archive still grows, so the primary runs; next: kvctl backup "
                        "switchover, or add --drill to try the standby out, or --force to stop the primary's writes");
}

/* After a failure the role in memory may be ahead of the stored one, so the standby is opened again. */
static enum kv_err catch_up(struct standby *s, struct promotion *p)
{
    struct archive_link *l = s->replay.link;
    if (p->unread[0] != '\0') return KV_OK;
    enum kv_err err = standby_catch_up(s);
    if (err == KV_OK || err == KV_CLOSED) return err;
    if (!takes_any(p) && role_is_followed(&s->row.role))
        return archive_explain(l, err, "nothing is promoted", "; --force promotes the moment that the standby holds");
    (void)snprintf(p->unread, sizeof p->unread, "%s", l->why);
    standby_close(s);
    return standby_claim(s);
}

static enum kv_err moment_require(struct standby *s, const struct promotion *p)
{
    if (s->row.role.is_whole) return KV_OK;
    return archive_fail(
        s->replay.link, KV_CONDITION, "nothing is promoted: the standby %s, so it needs its archive: %s",
        s->row.role.moment_ms == 0 ? "has not loaded a base" : "has not been followed since its upgrade", p->unread);
}

/* ---- a switchover ---- */

static enum kv_err switchover_check(struct standby *s)
{
    struct archive_link *l = s->replay.link;
    const struct role *role = &s->row.role;
    if (!role->is_whole) return archive_fail(l, KV_CONDITION, "the standby has not loaded a base");
    if (s->left_for != 0) return archive_fail(l, KV_CONDITION, "the standby does not follow the present timeline");
    enum kv_err err = KV_OK;
    for (const struct role_pair *p = role->pairs; p < role->pairs + role->pair_count; p++) {
        if (p->is_behind) err = archive_fail(l, KV_UNAVAILABLE, "a keyspace does not answer; next: kvctl doctor");
        if ((p->is_hidden || p->is_stale || replay_has_hold(&s->replay, p->source)) && mirror_is_named(s, p))
            err = archive_fail(l, KV_CONDITION, "a keyspace of the primary is unavailable, or is being restored");
    }
    return err;
}

/* Every partition of the standby must answer before the primary is asked to stop. */
static enum kv_err partitions_probe(struct standby *s)
{
    struct loader *l = &s->replay.loader;
    uint32_t patience_ms = l->patience_ms;
    l->patience_ms = ABSENCE_MS;
    enum kv_err err = loader_announce(l, HOLD_READABLE);
    l->patience_ms = patience_ms;
    return err;
}

static enum kv_err offer_await(struct standby *s, const struct promotion *p, uint32_t timeline, uint64_t *offered)
{
    struct archive_link *l = s->replay.link;
    struct env *env = kv_client_env(l->client);
    uint64_t id = env->ops->random(env) | 1, renew_ms = 0;
    uint64_t until_ms = archive_now_ms(l) + (p->wait_ms != 0 ? p->wait_ms : SWITCHOVER_WAIT_MS);
    enum kv_err err = KV_OK;
    for (*offered = 0; err == KV_OK && *offered == 0;) {
        if (archive_now_ms(l) >= until_ms) {
            (void)handover_request(l, timeline, id, 0);
            return archive_fail(l, KV_TIMEOUT, "the primary has not handed over; next: see that its archiver runs");
        }
        if (archive_now_ms(l) >= renew_ms) {
            renew_ms = archive_now_ms(l) + RENEW_MS;
            err = handover_request(l, timeline, id, kv_client_wall_ms(l->client) + REQUEST_MS);
            if (err == KV_OK) err = role_write(l, &s->row, kv_str(""));
        }
        if (err == KV_OK) err = standby_step(s);
        if (err == KV_OK) err = archive_pause(l, POLL_MS);
        if (err == KV_OK) err = handover_read_answer(l, timeline, id, offered);
    }
    return err;
}

static enum kv_err offer_check(struct standby *s, uint64_t offered)
{
    struct replay *r = &s->replay;
    const struct role *role = &s->row.role;
    enum kv_err err = switchover_check(s);
    if (err == KV_OK) err = archive_chunk_read(r->link, offered, &r->chunk);
    if (err != KV_OK ||
        (r->chunk.state.generation == role->generation && r->chunk.state.complete_ms == role->moment_ms))
        return err;
    return archive_fail(r->link, KV_CONFLICT, "the primary has withdrawn its offer");
}

/* Returns once the timeline is this cluster's. From then on the old primary stays read-only. */
static enum kv_err switch_over(struct standby *s, struct promotion *p)
{
    struct archive_link *l = s->replay.link;
    uint64_t offered = 0;
    enum kv_err err = standby_catch_up(s);
    if (err == KV_OK) err = switchover_check(s);
    if (err == KV_OK) err = partitions_probe(s);
    if (err == KV_OK && p->prepare != nullptr) err = p->prepare(s);
    if (err == KV_OK) err = offer_await(s, p, s->replay.base.timeline, &offered);
    if (err == KV_OK) err = standby_catch_up(s);
    if (err == KV_OK) err = offer_check(s, offered);
    s->row.role.is_paired |= err == KV_OK;
    s->row.role.is_taking_over |= err == KV_OK;
    if (err == KV_OK) err = role_write(l, &s->row, kv_str(""));
    if (err == KV_OK) err = timeline_begin(s, p, offered);
    return err == KV_OK ? KV_OK : archive_explain(l, err, "no switchover", "");
}

/* ---- the decision, and after ---- */

#define UNDECIDED_TEXT "the cluster does not take writes yet"

static enum kv_err complete(struct standby *s)
{
    enum kv_err err = s->ops->complete(s);
    return err == KV_OK ? mirror_settings(s) : err;
}

/* A site that is being promoted has not published its addresses, so a forced promotion elsewhere may be unable to ask
 * it. It therefore looks at the archive once more before it takes writes, and goes on if that does not answer. */
static enum kv_err timeline_confirm(struct standby *s, const struct promotion *p)
{
    struct archive_link *l = s->replay.link;
    struct archive_chunk head = {};
    enum kv_err err = p->timeline != 0 ? archive_chunk_read_newest(l, &head) : KV_OK;
    bool is_superseded = err == KV_OK && head.state.timeline > p->timeline;
    archive_chunk_forget(&head);
    if (!is_superseded) return err == KV_CLOSED ? err : KV_OK;
    return archive_fail(l, KV_CONDITION,
                        "another cluster was promoted meanwhile; next: kvctl backup demote, to make this its standby");
}

static enum kv_err decide(struct standby *s, const struct promotion *p)
{
    struct archive_link *l = s->replay.link;
    struct role *role = &s->row.role;
    assert(role->is_whole);
    role->state = ROLE_SETTLING;
    enum kv_err err = role_write(l, &s->row, kv_str(""));
    if (err == KV_OK) err = stage_adopt_copy(s);
    if (err == KV_OK) err = mirror_names(s);
    if (err == KV_OK) err = mirror_drop_hidden(s);
    if (err == KV_OK) err = complete(s);
    if (err != KV_OK) return archive_explain(l, err, UNDECIDED_TEXT, "; next: run this again");
    if ((err = timeline_confirm(s, p)) != KV_OK) return archive_explain(l, err, UNDECIDED_TEXT, "");
    role->state = ROLE_RELEASING;
    role->is_drill = p->kind == PROMOTION_DRILL;
    role->was_promoted = true;
    role->wants_archiver = !role->is_drill;
    err = role_write(l, &s->row, kv_str(""));
    return err == KV_OK ? KV_OK : archive_explain(l, err, UNDECIDED_TEXT, "; next: run this again");
}

/* The role keeps the keyspaces that are still held. One that is behind has staged changes left, and is never among the
 * released ones, so no change is replayed over a client's write. Nor is one that is hidden. */
static enum kv_err release(struct standby *s)
{
    struct loader *l = &s->replay.loader;
    struct role *role = &s->row.role;
    s->has_begun = false;
    enum kv_err err = stage_retry(s);
    if (err == KV_OK) err = mirror_own_targets(s);
    for (const struct role_pair *p = role->pairs; p < role->pairs + role->pair_count; p++) {
        struct loader_target *t = loader_target(l, p->source);
        if (t != nullptr) t->is_skipped = p->is_staged || p->is_hidden;
    }
    l->is_loading = false;
    l->absence_ms = ABSENCE_MS;
    if (err == KV_OK) err = stage_abort_transactions(s);
    if (err == KV_OK) err = loader_announce(l, HOLD_RELEASED);
    for (uint32_t i = role->pair_count; err == KV_OK && i-- > 0;) {
        const struct loader_target *t = loader_target(l, role->pairs[i].source);
        if (t == nullptr || !t->is_skipped) role->pairs[i] = role->pairs[--role->pair_count];
    }
    return err;
}

static enum kv_err finish(struct standby *s, struct promotion *p)
{
    struct archive_link *l = s->replay.link;
    struct role *role = &s->row.role;
    struct kv_buf changes = {};
    p->moment_ms = role->moment_ms;
    enum kv_err err = s->ops->spread_role(s);
    if (err == KV_OK) err = release(s);
    if (err == KV_OK && !role->is_whole) err = complete(s); /* The promotion was decided below feature level 6. */
    for (uint32_t i = role->pair_count; err == KV_OK && i-- > 0;) {
        if (!role->pairs[i].is_hidden || role->pairs[i].is_staged) continue;
        if (p->tell_closed != nullptr) p->tell_closed(s, role->pairs[i].id);
        role->pairs[i] = role->pairs[--role->pair_count];
    }
    if (err != KV_OK)
        return archive_explain(l, err, "the promotion is decided, but not finished", "; next: run it again");
    p->held_count = role->pair_count;
    if (p->held_count == 0) stage_put_removal(&changes);
    if (p->held_count == 0) role_leave_replay(role, ROLE_PRIMARY);
    role->is_claimed = false;
    return role_write_changes(l, &s->row, &changes);
}

/* ---- by the cluster's role ---- */

/* The keys are the cluster's own, so none is replayed. The nodes reopen their partitions once the role has changed. */
static enum kv_err primary_resume(struct standby *s, struct promotion *p)
{
    struct archive_link *l = s->replay.link;
    struct role *role = &s->row.role;
    if (role->state == ROLE_YIELDING && p->kind != PROMOTION_FORCED)
        return archive_fail(l, KV_CONDITION,
                            "nothing is changed: the cluster is handing over; next: start its archiver, which ends "
                            "that, and then try again");
    if (p->kind != PROMOTION_FORCED && (role->is_drill || role->state == ROLE_DEMOTED))
        return archive_fail(l, KV_CONDITION,
                            "nothing is changed: the cluster %s, and lacks the other site's later writes; next: %slet "
                            "its follower load the archive, and then run this again",
                            role->is_drill ? "is in a drill" : "is demoted",
                            role->is_drill ? "end the drill with kvctl backup demote, " : "");
    if (p->kind != PROMOTION_FORCED)
        return archive_fail(l, KV_CONDITION,
                            "nothing is changed: the cluster is a former primary, and lacks the other site's later "
                            "writes; next: name the standby's nodes%s",
                            p->kind == PROMOTION_PLAIN ? ", or give those writes up with --force" : "");
    p->had_own_keys = true;
    enum kv_err err = primary_check(s, p);
    if (err == KV_OK) err = mark(s, p);
    if (err == KV_OK) err = mirror_drop_hidden(s);
    if (err == KV_OK) err = handover_raise_versions(l);
    role->is_drill = false;
    role->was_promoted = role->wants_archiver = true;
    role_leave_replay(role, ROLE_PRIMARY);
    if (err == KV_OK && (err = role_write(l, &s->row, kv_str(""))) != KV_OK)
        return archive_explain(l, err, UNDECIDED_TEXT, "; next: run this again");
    if (err == KV_OK) err = pairing_revoke(l);
    if (err == KV_OK) err = s->ops->spread_role(s);
    return err == KV_OK ? handover_await_partitions(l, true) : err;
}

static enum kv_err standby_promote(struct standby *s, struct promotion *p)
{
    struct archive_link *l = s->replay.link;
    struct role *role = &s->row.role;
    bool is_marked = p->unread[0] == '\0' && standby_owns_timeline(s); /* by an earlier run */
    bool is_open = role_is_followed(role) && !is_marked;
    if (is_open && p->unread[0] != '\0' && !takes_any(p))
        return archive_fail(l, KV_CONDITION,
                            "nothing is changed: %.500s; next: kvctl backup promote --force, for the moment that the "
                            "standby holds",
                            p->unread);
    bool asks =
        p->kind != PROMOTION_DRILL && role->state != ROLE_RELEASING && !(is_open && p->kind == PROMOTION_SWITCHOVER);
    enum kv_err err = asks ? primary_check(s, p) : KV_OK;
    if (err == KV_OK && is_open && p->kind == PROMOTION_PLAIN && p->primary != PRIMARY_STOPPED) err = growth_check(s);
    if (err == KV_OK) err = standby_claim(s);
    if (err != KV_OK) return err;
    if (role->state == ROLE_RELEASING) {
        if (!role->is_whole) err = standby_recall(s);
        /* The role of 0.4.0 has no flags, so only the archive tells which keyspaces are hidden. */
        for (struct role_pair *pair = role->pairs; s->has_begun && pair < role->pairs + role->pair_count; pair++)
            if (!role->was_promoted) pair->is_hidden = replay_is_held(&s->replay, pair->source);
        role->was_promoted = true;
        return err == KV_OK ? finish(s, p) : err;
    }
    if (is_open && p->kind == PROMOTION_SWITCHOVER) {
        err = switch_over(s, p);
    } else {
        if (role->state == ROLE_FOLLOWING || !role->is_whole) err = catch_up(s, p);
        if (err == KV_OK && role->state == ROLE_DEMOTED) return primary_resume(s, p); /* Its base is not loaded. */
        if (err == KV_OK) err = moment_require(s, p);
        role->is_taking_over |= err == KV_OK && p->kind != PROMOTION_DRILL;
        if (err == KV_OK) err = role_write(l, &s->row, kv_str(""));
        if (err == KV_OK) err = mark(s, p);
        if (err == KV_OK && role->state == ROLE_FOLLOWING && p->kind != PROMOTION_DRILL) err = catch_up(s, p);
        if (err == KV_OK) err = moment_require(s, p);
    }
    if (err == KV_OK) err = decide(s, p);
    return err == KV_OK ? finish(s, p) : err;
}

static bool is_becoming_standby(const struct standby *s)
{
    const struct role *role = &s->row.role;
    if (role->state == ROLE_YIELDING) return !standby_owns_timeline(s);
    return role->state == ROLE_DEMOTED || (role->state == ROLE_FOLLOWING && role->moment_ms == 0);
}

/* A switchover may follow the last one at once, so it waits while the new standby loads its base. */
static enum kv_err base_await(struct standby *s, const struct promotion *p)
{
    struct archive_link *l = s->replay.link;
    uint64_t until_ms = archive_now_ms(l) + (p->wait_ms != 0 ? p->wait_ms : SWITCHOVER_WAIT_MS);
    enum kv_err err = KV_OK;
    while (err == KV_OK && is_becoming_standby(s)) {
        if (archive_now_ms(l) >= until_ms)
            return archive_fail(l, KV_TIMEOUT,
                                "no switchover: the standby has not loaded a base yet; next: see that its follower "
                                "runs, and try again");
        if ((err = archive_pause(l, 5 * POLL_MS)) == KV_OK) err = role_read(l, &s->row);
    }
    return err;
}

/* A follower may then take the standby back at once. */
static void claim_release(struct standby *s, bool has_left_primary)
{
    struct archive_link *l = s->replay.link;
    char why[ARCHIVE_WHY_BYTES];
    if (!s->row.role.is_claimed) return;
    memcpy(why, l->why, sizeof why);
    if (role_decode(kv_buf_slice(&s->row.bytes), &s->row.role)) {
        s->row.role.is_claimed = false;
        s->row.role.was_claimed = true;
        s->row.role.is_taking_over &= !has_left_primary || s->row.role.state != ROLE_FOLLOWING;
        (void)role_write(l, &s->row, kv_str(""));
    }
    memcpy(l->why, why, sizeof why);
}

/* The old primary may have been out of reach when the cluster was promoted. */
static enum kv_err fence_late(struct standby *s, struct promotion *p)
{
    if (p->kind != PROMOTION_FORCED) return KV_OK;
    enum kv_err err = pairing_open(s->replay.link, &p->pairing);
    if (err == KV_OK) err = pairing_ask(s->replay.link, &p->pairing, &p->primary);
    if (p->primary == PRIMARY_REFUSES_KEY) p->primary = PRIMARY_UNASKED; /* It has become a standby since. */
    return err == KV_OK && p->primary == PRIMARY_RUNS ? primary_fence(s, p) : err;
}

static enum kv_err promote(struct standby *s, struct promotion *p)
{
    struct replay *r = &s->replay;
    const struct role *role = &s->row.role;
    enum kv_err err = archive_chunk_read_newest(r->link, &r->chunk);
    if (err == KV_CLOSED) return err;
    if (err != KV_OK) (void)snprintf(p->unread, sizeof p->unread, "%s", r->link->why);
    bool has_archive = err == KV_OK;
    err = archive_map_refresh(r->link);
    if (err == KV_OK) err = role_read(r->link, &s->row);
    bool is_same = !has_archive || memcmp(role->id, r->chunk.state.id, sizeof role->id) == 0;
    if (err == KV_OK && has_archive && is_same && p->kind == PROMOTION_SWITCHOVER) err = base_await(s, p);
    if (err != KV_OK) return err;
    if (role->state == ROLE_PRIMARY && (!is_same || !role->was_promoted))
        return archive_fail(r->link, KV_CONDITION, "the cluster is no standby; next: name the standby's nodes");
    standby_bind(s, role->id);
    if (!is_same) /* Its own archive counts as lost. */
        (void)snprintf(p->unread, sizeof p->unread, "the cluster is the standby of another archive");
    p->was_primary = role->state == ROLE_PRIMARY && (!role->is_drill || p->kind == PROMOTION_DRILL);
    p->moment_ms = role->state == ROLE_PRIMARY ? role->moment_ms : 0;
    if (p->was_primary) return has_archive && !standby_owns_timeline(s) ? mark_late(s, p) : fence_late(s, p);
    if (!role_is_of_replay(role) && !role_is_followed(role)) return primary_resume(s, p);
    err = standby_promote(s, p);
    bool is_refused = (err == KV_CONDITION || err == KV_CONFLICT) && p->timeline == 0 && !p->has_fenced;
    if (err != KV_OK && err != KV_CLOSED && r->loader.token != 0) claim_release(s, is_refused);
    return err;
}

/* The archiver would publish the addresses too, but the operator may start none. */
enum kv_err promotion_run(struct standby *s, struct promotion *p)
{
    enum kv_err err = promote(s, p);
    if (err == KV_OK && p->timeline != 0) (void)pairing_publish(s->replay.link, s->id, p->timeline, &(uint64_t){});
    pairing_close(&p->pairing);
    return err;
}
