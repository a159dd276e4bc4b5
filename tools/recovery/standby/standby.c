#include "tools/recovery/standby/standby.h"

#include "client/base/endian.h"
#include "client/base/mutant.h"
#include "tools/recovery/archive/archiver.h"
#include "tools/recovery/restore/client.h"
#include "tools/recovery/standby/mirror.h"
#include "tools/recovery/standby/stage.h"

enum { TRIES_MAX = 10, RENEW_MS = 1500, PAIRING_MS = 10000, TURN_POLL_MS = 1000 };
enum { RECHECK_MS = 10000 /* an archive that stands still for so long may have lost a chunk */ };

/* ---- the archive's history ---- */

/* Reads the newest chunk. A site that is put back from snapshots, together with its archive, writes other chunks under
 * the old numbers. An anchor that has expired or is damaged proves nothing. */
static enum kv_err head_read(struct archive_link *l, struct role_anchor anchor, struct archive_chunk *c,
                             bool *was_set_back)
{
    enum kv_err err = KV_OK;
    *was_set_back = false;
    if (anchor.sequence != 0) {
        archive_chunk_forget(c);
        err = archive_chunk_read(l, anchor.sequence, c);
        *was_set_back = err == KV_OK && le64_get(c->hash) != anchor.hash;
    }
    if (err == KV_OK || archive_is_damage(err)) err = archive_chunk_read_newest(l, c);
    *was_set_back |= err == KV_OK && c->state.sequence < anchor.sequence;
    return err;
}

enum kv_err standby_read_head(struct standby *s)
{
    bool was_set_back;
    enum kv_err err = head_read(s->replay.link, s->row.role.anchor, &s->replay.chunk, &was_set_back);
    if (err != KV_OK || !was_set_back) return err;
    return archive_fail(s->replay.link, KV_CONDITION,
                        "the archive was set back, and lacks changes that the standby has; kvctl backup promote "
                        "--force keeps them, and kvctl backup demote gives them up");
}

/* ---- bases ---- */

/* Returns the newest base of the timeline that the standby follows, and sets `left_for`. NULL: none is ready. */
static const struct archive_base *base_newest(struct standby *s, const struct archive_state *state)
{
    uint32_t generation = s->row.role.generation;
    bool is_free = generation == 0 || s->wanted_timeline == state->timeline;
    uint32_t timeline = is_free ? state->timeline : archive_timeline_of(state, generation);
    s->left_for = timeline != state->timeline ? state->timeline : 0;
    return archive_base_newest_of(state, timeline);
}

/* Returns the newest base that is no later than `time_ms`, and from which a replay reaches the rows as they are. */
static const struct archive_base *base_before(const struct role *role, const struct archive_state *state,
                                              uint64_t time_ms)
{
    for (uint32_t i = state->base_count; role->position != 0 && i-- > 0;) {
        const struct archive_base *b = &state->bases[i];
        if (b->generation == role->generation && b->first <= role->position && archive_base_is_ready(b) &&
            b->from_ms <= time_ms)
            return b;
    }
    return NULL;
}

static bool is_fixed(const struct role *role)
{
    return role->state == ROLE_SETTLING || role->state == ROLE_RELEASING;
}

/* Prefers a base that keeps the rows. Otherwise it returns the newest, and clears the position. NULL: none is ready. */
static const struct archive_base *base_choose(struct standby *s, const struct archive_state *state)
{
    struct role *role = &s->row.role;
    const struct archive_base *newest = base_newest(s, state), *base = base_before(role, state, role->moment_ms);
    if (is_fixed(role)) return base;
    if (newest == NULL) return NULL;
    if (base == NULL || s->is_stuck) base = base_before(role, state, UINT64_MAX);
    if (base != NULL && base->generation == newest->generation) return base;
    role->position = 0;
    return newest;
}

/* Sets *moment_ms to 0 if no base is ready. A whole standby resumes with the step that follows its own moment, so that
 * each step stays small. The rows of any other may be ahead of its moment, and only the newest surely covers them. */
static enum kv_err begin(struct standby *s, uint64_t *moment_ms)
{
    struct replay *r = &s->replay;
    struct role *role = &s->row.role;
    bool has_ended;
    enum kv_err err = standby_read_head(s);
    const struct archive_base *base = err == KV_OK ? base_choose(s, &r->chunk.state) : NULL;
    *moment_ms = 0;
    if (base == NULL) return err;
    bool takes_step = !is_fixed(role) && role->is_whole && role->position != 0 && !s->is_stuck;
    *moment_ms = base->to_ms;
    if (is_fixed(role) || takes_step) *moment_ms = role->moment_ms > base->from_ms ? role->moment_ms : base->from_ms;
    s->is_stuck = false;
    r->goes_on = true;
    mirror_remove_targets(s);
    err = replay_resume(r, *base, role->position, *moment_ms);
    if (err == KV_OK && takes_step) err = replay_plan(r, *moment_ms);
    return err == KV_OK && takes_step ? replay_look_ahead(r, moment_ms, &has_ended) : err;
}

/* ---- the role ---- */

/* Only a write of the role tells a process that another one has taken over, and shows the others that it runs. */
static enum kv_err role_renew(struct replay *r)
{
    struct standby *s = container_of(r, struct standby, replay);
    uint64_t now_ms = kv_client_wall_ms(r->link->client), heard_ms = s->row.role.heard_ms;
    if (!role_is_followed(&s->row.role) || (now_ms >= heard_ms && now_ms < heard_ms + RENEW_MS)) return KV_OK;
    return role_write(r->link, &s->row, kv_str(""));
}

/* A role that is dated in the future shows only that a clock was wrong. */
static bool is_recent(struct archive_link *l, const struct role *role, uint32_t age_ms_max)
{
    uint64_t now_ms = kv_client_wall_ms(l->client);
    return now_ms < role->heard_ms + age_ms_max && role->heard_ms < now_ms + ROLE_CLAIM_MS;
}

/* A process that loads AP keyspaces does not write the role meanwhile, but it renews the lease of its restore. */
static enum kv_err owner_check(struct archive_link *l, const struct role *role, uint32_t silence_ms, bool *runs)
{
    struct kv_arena arena = {};
    struct restore_list list = {};
    *runs = is_recent(l, role, silence_ms);
    enum kv_err err = *runs ? KV_OK : restores_read(l, &arena, &list);
    for (uint32_t i = 0; err == KV_OK && i < list.count; i++) *runs |= list.records[i].phase != RESTORE_ENDED;
    kv_arena_free(&arena);
    return err;
}

static bool is_own_timeline(struct archive_link *l, const struct archive_state *state)
{
    uint8_t cluster[sizeof state->cluster] = {0};
    return kv_client_cluster(l->client, cluster) && memcmp(cluster, state->cluster, sizeof cluster) == 0;
}

bool standby_owns_timeline(const struct standby *s)
{
    return is_own_timeline(s->replay.link, &s->replay.chunk.state);
}

/* A promotion that has begun its timeline has ended the old primary, so it must be finished. */
static bool is_half_promoted(const struct standby *s)
{
    const struct role *role = &s->row.role;
    const struct archive_state *head = &s->replay.chunk.state;
    if (role->state == ROLE_RELEASING) return role->is_claimed || role->was_claimed;
    return role_is_of_replay(role) && role->is_whole && memcmp(role->id, head->id, sizeof role->id) == 0 &&
           standby_owns_timeline(s) && head->generation == head->fork_generation &&
           head->sequence > role->anchor.sequence;
}

/* A cluster that gives up its keys also gives up those that its restores have replaced. Otherwise an undo after the
 * next promotion would put them in place of the primary's. */
static enum kv_err restores_forget(struct archive_link *l)
{
    struct kv_arena arena = {};
    struct restore_list list = {};
    struct restore_record reply;
    enum kv_err err = restores_read(l, &arena, &list);
    for (uint32_t i = 0; err == KV_OK && i < list.count; i++) {
        if (list.records[i].phase != RESTORE_ENDED) continue;
        err = restore_call(l, "FORGET", &(struct restore_record){.id = list.records[i].id}, &arena, &reply);
        if (err == KV_NOT_FOUND) err = KV_OK;
    }
    kv_arena_free(&arena);
    return err;
}

/* Refuses a cluster that looks like a production cluster, even if its keys are to be replaced. */
static enum kv_err newcomer_admit(struct archive_link *l)
{
    struct timeline own = {.link = l};
    struct kv_arena arena = {};
    struct kv_keyspace *list = nullptr;
    uint32_t count = 0;
    const char *advice = "next: name the standby's nodes, or give this cluster's keys up with kvctl backup demote";
    enum kv_err err = timeline_read(&own);
    if (err == KV_OK && timeline_is_archived(&own))
        err = archive_fail(l, KV_CONDITION, "nothing is replayed: the cluster is archived; %s", advice);
    if (err == KV_OK) err = archive_keyspaces_read(l, &arena, &list, &count);
    for (uint32_t i = 0; err == KV_OK && i < count; i++)
        if (list[i].is_protected)
            err = archive_fail(l, KV_CONDITION, "nothing is replayed: keyspace %.*s is protected; %s",
                               (int)list[i].name.size, (const char *)list[i].name.data, advice);
    kv_arena_free(&arena);
    timeline_close(&own);
    return err;
}

/* Has the primary accept the standby's key. Before a base, the follower waits for that, so that a standby which can be
 * promoted can also fence. */
static enum kv_err pairing_renew(struct standby *s, bool waits)
{
    struct archive_link *l = s->replay.link;
    const struct role *role = &s->row.role;
    if ((role->state != ROLE_FOLLOWING && role->state != ROLE_DEMOTED) || role->is_claimed) return KV_OK;
    if (archive_now_ms(l) < s->pairing_ms && !waits) return KV_OK;
    uint32_t timeline = s->left_for != 0 ? s->left_for : s->replay.chunk.state.timeline;
    enum kv_err err = pairing_store(l, &s->pairing, &s->row);
    if (err == KV_OK) err = pairing_enroll(l, &s->pairing, timeline, waits);
    s->pairing_ms = archive_now_ms(l) + PAIRING_MS;
    return err == KV_OK ? pairing_store(l, &s->pairing, &s->row) : err;
}

/* A cluster that has handed over reports that there is no primary, until its successor has published its addresses or
 * has run an archiver. */
static enum kv_err successor_watch(struct standby *s)
{
    struct archive_link *l = s->replay.link;
    struct role *role = &s->row.role;
    const struct archive_state *head = &s->replay.chunk.state;
    if (role->state != ROLE_DEMOTED || !role->is_taking_over) return KV_OK;
    enum kv_err err = pairing_refresh(l, &s->pairing, head->timeline);
    if (err != KV_OK || (!s->pairing.is_current && head->generation == head->fork_generation)) return err;
    role->is_taking_over = false;
    return role_write(l, &s->row, kv_str(""));
}

/* ---- moments ---- */

/* A cluster that has handed over stays demoted with its keys, and the base goes into hidden storage. Any other becomes
 * read-only, and is not promotable until the base is loaded. It keeps a keyspace that the base omits, of which it may
 * have the last copy. */
static enum kv_err reload_begin(struct standby *s)
{
    struct archive_link *l = s->replay.link;
    struct role *role = &s->row.role;
    bool is_new = role->state != ROLE_FOLLOWING;
    bool has_own_keys = is_new && role->state != ROLE_DEMOTED;
    enum kv_err err = has_own_keys ? newcomer_admit(l) : pairing_renew(s, true);
    if (err == KV_OK && has_own_keys && !s->replaces) err = s->ops->require_empty(s);
    if (err == KV_OK && has_own_keys) err = restores_forget(l);
    if (err != KV_OK) return err;
    for (struct role_pair *p = role->pairs; p < role->pairs + role->pair_count; p++) {
        bool has_rows = p->is_stale || (role->is_whole && !p->is_hidden && !p->is_staged);
        p->is_stale = has_rows && s->wanted_timeline == 0 && replay_omits(&s->replay, p->source);
    }
    memcpy(role->id, s->id, sizeof role->id);
    if (role->state != ROLE_DEMOTED || role->moment_ms == 0 || !archive_swaps_names(l)) {
        role->state = ROLE_FOLLOWING;
        role->moment_ms = 0;
    }
    role->is_replacing |= is_new;
    role->is_taking_over &= !is_new;
    role->is_whole = role->is_drill = false;
    role->generation = s->replay.base.generation;
    s->replay.loader.has_met_successor = false;
    err = stage_reset(s, is_new);
    if (err == KV_OK && role->is_replacing) err = archiver_retire(l);
    if (err == KV_OK && role->is_replacing) err = timeline_forget(l);
    return err == KV_OK && has_own_keys ? pairing_renew(s, true) : err;
}

/* Queues the changes up to the planned moment. A transaction that has committed by then gets all its effects. */
static enum kv_err changes_load(struct standby *s)
{
    struct replay *r = &s->replay;
    struct loader *l = &r->loader;
    const struct role *role = &s->row.role;
    const struct role_pair *end = role->pairs + role->pair_count;
    for (const struct role_pair *p = role->pairs; p < end; p++)
        if (!p->is_stale && (role->position == 0 || p->source >= role->keyspace_next))
            loader_clear(l, loader_target(l, p->source));
    enum kv_err err = replay_load(r);
    for (const struct role_pair *p = role->pairs; p < end; p++) loader_target(l, p->source)->is_hidden &= !p->is_stale;
    return err == KV_OK && !MUTANT(standby_leaves_commits_open) ? replay_finish_commits(r) : err;
}

/* Loads without staging, as a base needs. Each partition hides its rows from its first change until all have theirs. */
static enum kv_err changes_load_directly(struct standby *s, bool is_first)
{
    struct loader *l = &s->replay.loader;
    enum kv_err err = is_first ? loader_announce(l, HOLD_LOADING) : KV_OK;
    bool keeps_keys = s->row.role.state == ROLE_DEMOTED;
    if (err == KV_OK && !keeps_keys) err = mirror_names(s); /* Keys that are given up make room first. */
    l->is_loading = true;
    if (err == KV_OK) err = changes_load(s);
    if (err == KV_NO_SPACE && keeps_keys)
        return archive_explain(l->link, err, "the base does not fit beside the cluster's former keys",
                               "; next: free some room, or give those keys up with kvctl backup demote");
    return err == KV_OK ? loader_announce(l, HOLD_READABLE) : err;
}

static enum kv_err advance(struct standby *s, uint64_t moment_ms, bool is_first)
{
    struct replay *r = &s->replay;
    struct role *role = &s->row.role;
    bool needs_base = false;
    enum kv_err err = replay_plan(r, moment_ms);
    if (err == KV_OK && role->position == 0) err = reload_begin(s);
    if (err == KV_OK) err = mirror_keyspaces(s, &needs_base);
    if (err != KV_OK || needs_base) {
        s->has_begun = false;
        if (needs_base) role->position = 0;
        return err;
    }
    s->has_reloaded = role->position == 0;
    err = s->ops->load_scripts(s);
    if (err == KV_OK && !role->is_whole) err = changes_load_directly(s, is_first);
    stage_begin(s);
    if (err == KV_OK && role->is_whole) err = changes_load(s);
    if (err == KV_OK) err = stage_commit(s);
    s->has_begun = err == KV_OK;
    if (err == KV_OK) err = stage_apply(s);
    return err == KV_OK ? mirror_names(s) : err;
}

/* Whether the archive has moved on without this replay: to a later generation, or past a chunk that is gone. */
static enum kv_err recheck(struct standby *s, bool has_ended)
{
    struct replay *r = &s->replay;
    const struct role *role = &s->row.role;
    if (!has_ended && s->advanced_ms != 0 && archive_now_ms(r->link) < s->advanced_ms + RECHECK_MS) return KV_OK;
    s->advanced_ms = archive_now_ms(r->link);
    enum kv_err err = archive_chunk_read_newest(r->link, &r->chunk);
    if (err == KV_OK && r->chunk.state.sequence < role->anchor.sequence) err = standby_read_head(s);
    const struct archive_base *newest = err == KV_OK ? base_newest(s, &r->chunk.state) : NULL;
    uint64_t moment_ms = 0;
    if (newest == NULL || (newest->generation == role->generation && newest->to_ms <= role->moment_ms)) return err;
    if (newest->generation == role->generation) err = replay_look_ahead(r, &moment_ms, &has_ended);
    s->has_begun = moment_ms > role->moment_ms;
    s->is_stuck = !s->has_begun;
    return err;
}

enum kv_err standby_step(struct standby *s)
{
    if (s->replay.loader.has_met_successor && s->row.role.state == ROLE_FOLLOWING) { /* Only a base can fill it. */
        s->replay.loader.has_met_successor = s->has_begun = false;
        s->row.role.position = 0;
    }
    uint64_t moment_ms = 0;
    bool has_ended = false, is_first = !s->has_begun;
    s->has_reloaded = false;
    if (!s->row.role.is_claimed && is_half_promoted(s))
        return archive_fail(s->replay.link, KV_BUSY, "a promotion was interrupted");
    enum kv_err err = role_renew(&s->replay);
    if (err == KV_OK && !s->row.role.is_claimed) err = successor_watch(s);
    if (err == KV_OK) err = pairing_renew(s, false);
    if (err == KV_OK) err = stage_retry(s);
    if (err == KV_OK) err = is_first ? begin(s, &moment_ms) : replay_look_ahead(&s->replay, &moment_ms, &has_ended);
    if (err != KV_OK || moment_ms == 0) return err;
    if (!is_first && moment_ms == s->row.role.moment_ms) return recheck(s, has_ended);
    s->advanced_ms = archive_now_ms(s->replay.link);
    return advance(s, moment_ms, is_first);
}

enum kv_err standby_catch_up(struct standby *s)
{
    enum { BEGINNINGS_MAX = 4 };
    struct replay *r = &s->replay;
    enum kv_err err = archive_chunk_read_newest(r->link, &r->chunk);
    const struct archive_base *newest = err == KV_OK ? base_newest(s, &r->chunk.state) : NULL;
    uint64_t wanted_ms = newest != NULL ? newest->to_ms : 0;
    for (uint32_t beginnings = 0; err == KV_OK;) {
        uint64_t before_ms = s->row.role.moment_ms;
        bool is_first = !s->has_begun;
        if (!is_first && (before_ms >= wanted_ms || is_fixed(&s->row.role))) break;
        if (is_first && ++beginnings > BEGINNINGS_MAX)
            return archive_fail(r->link, KV_NOT_FOUND, "the archive has no complete base of the standby's timeline");
        s->advanced_ms = 0;
        err = standby_step(s);
        if (!is_first && s->has_begun && s->row.role.moment_ms == before_ms) break;
    }
    return err;
}

enum kv_err standby_recall(struct standby *s)
{
    uint64_t moment_ms = 0;
    enum kv_err err = begin(s, &moment_ms);
    if (err == KV_OK && moment_ms == 0)
        return archive_fail(s->replay.link, KV_NOT_FOUND, "the archive does not cover the standby's moment any more");
    if (err == KV_OK) err = replay_plan(&s->replay, moment_ms);
    s->has_begun = err == KV_OK;
    return err;
}

/* ---- taking the cluster over ---- */

void standby_bind(struct standby *s, const uint8_t id[ARCHIVE_ID_BYTES])
{
    memcpy(s->id, id, sizeof s->id);
    memcpy(s->replay.link->bound_id, id, sizeof s->id);
    s->replay.link->is_bound = true;
}

static enum kv_err follower_admit(struct standby *s, enum standby_intent intent)
{
    struct archive_link *l = s->replay.link;
    const struct role *role = &s->row.role;
    bool is_standby = role->state == ROLE_FOLLOWING || role->state == ROLE_DEMOTED;
    bool is_decided = is_half_promoted(s), is_busy = false;
    enum kv_err err =
        role->is_claimed ? owner_check(l, role, is_decided ? ROLE_SILENCE_MS : ROLE_CLAIM_MS, &is_busy) : KV_OK;
    if (err != KV_OK) return err;
    if (is_busy)
        return archive_fail(l, KV_BUSY, "waiting for a promotion or a switchover that has taken the standby over");
    s->is_half_promoted = is_decided;
    if (is_decided) return archive_fail(l, KV_CONDITION, "a promotion was interrupted");
    if (is_fixed(role)) return archive_fail(l, KV_CONDITION, "a promotion has begun; next: kvctl backup promote");
    if (is_standby && memcmp(role->id, s->id, sizeof s->id) != 0)
        return archive_fail(l, KV_WRONG_CLUSTER,
                            "the cluster is the standby of another archive; next: name its own archive. If that is "
                            "lost, kvctl backup promote --force keeps its keys, and kvctl backup demote gives them up");
    if (is_standby) return KV_OK;
    if (role->was_promoted && !MUTANT(standby_forgets_promotion))
        return archive_fail(l, KV_CONDITION,
                            "nothing is replayed: the cluster was promoted; next: stop this command, "
                            "or give the cluster's keys up with kvctl backup demote");
    if (is_own_timeline(l, &s->replay.chunk.state) || role->state == ROLE_YIELDING)
        return archive_fail(l, KV_WRONG_CLUSTER, "this is the archived cluster itself; next: name the standby's nodes");
    return intent == STANDBY_BEGINS ? newcomer_admit(l) : archive_fail(l, KV_CONDITION, "the cluster is no standby");
}

static bool has_owner(const struct role *role)
{
    return role_is_of_replay(role) || role_is_followed(role);
}

static enum kv_err promoter_admit(struct standby *s)
{
    if (has_owner(&s->row.role)) return KV_OK;
    return archive_fail(s->replay.link, KV_CONDITION, "the cluster is no standby");
}

/* A moment that an earlier process has staged is applied first. The loader's token is taken after the role, so that a
 * process that loses the role never has the higher token. */
static enum kv_err take_over(struct standby *s, bool claims, enum standby_intent intent)
{
    struct archive_link *l = s->replay.link;
    enum kv_err err = KV_CONDITION;
    for (uint32_t tries = 0; err == KV_CONDITION && tries < TRIES_MAX; tries++) {
        err = role_read(l, &s->row);
        if (err == KV_OK) err = claims ? promoter_admit(s) : follower_admit(s, intent);
        if (err != KV_OK) return err;
        s->row.role.is_claimed = claims;
        s->row.role.was_claimed = false;
        s->row.role.is_taking_over &= claims || s->row.role.state == ROLE_DEMOTED;
        if (s->users != USERS_AS_BEFORE) s->row.role.omits_users = s->users == USERS_OMITTED;
        if (has_owner(&s->row.role)) err = role_write(l, &s->row, kv_str(""));
    }
    if (err == KV_OK) err = loader_open(&s->replay.loader);
    if (err == KV_OK && has_owner(&s->row.role)) err = role_write(l, &s->row, kv_str(""));
    if (err == KV_OK) err = stage_open(s);
    if (err == KV_OK && !claims) err = pairing_open(l, &s->pairing);
    s->pairing_ms = 0;
    s->replay.before_chunk = role_renew;
    return err == KV_OK && role_is_of_replay(&s->row.role) ? stage_apply(s) : err;
}

enum kv_err standby_open(struct standby *s, enum standby_intent intent)
{
    struct replay *r = &s->replay;
    s->is_half_promoted = false;
    enum kv_err err = archive_chunk_read_newest(r->link, &r->chunk);
    if (err == KV_OK) err = archive_map_refresh(r->link);
    if (err != KV_OK) return err;
    standby_bind(s, r->chunk.state.id);
    if (s->wanted_timeline > r->chunk.state.timeline)
        return archive_fail(r->link, KV_BAD_ARGUMENT, "the archive has no timeline %u; next: kvctl backup list",
                            s->wanted_timeline);
    return take_over(s, false, intent);
}

enum kv_err standby_claim(struct standby *s)
{
    enum kv_err err = archive_map_refresh(s->replay.link);
    if (err == KV_OK) err = take_over(s, true, STANDBY_RESUMES);
    standby_bind(s, s->row.role.id);
    return err;
}

void standby_close(struct standby *s)
{
    stage_close(s);
    pairing_close(&s->pairing);
    replay_close(&s->replay);
    role_close(&s->row);
    s->has_begun = s->is_stuck = false;
    if (s->replay.link != NULL) s->replay.link->is_bound = false;
}

bool standby_is_displaced(struct standby *s)
{
    struct archive_link link = *s->replay.link; /* The copy keeps the cause of the failure intact. */
    struct role_row row = {};
    bool is_displaced =
        role_read(&link, &row) == KV_OK && !kv_slice_eq(kv_buf_slice(&row.bytes), kv_buf_slice(&s->row.bytes));
    role_close(&row);
    return is_displaced;
}

enum kv_err standby_await_turn(struct archive_link *l)
{
    struct role_row row = {};
    const struct role *role = &row.role;
    enum kv_err err = KV_OK;
    for (bool runs = true; err == KV_OK && runs;) {
        err = role_read(l, &row);
        if (err != KV_OK || !role_is_followed(role) || role->is_claimed || role->was_claimed) break;
        err = owner_check(l, role, ROLE_SILENCE_MS, &runs);
        if (err == KV_OK && runs) err = archive_pause(l, TURN_POLL_MS);
    }
    role_close(&row);
    return err;
}

/* The follower loses the role by this write. `was_claimed` makes it open the standby again. */
enum kv_err standby_request_base(struct archive_link *l, bool *is_standby)
{
    struct role_row row = {};
    enum kv_err err = KV_CONDITION;
    for (uint32_t tries = 0; err == KV_CONDITION && tries < TRIES_MAX; tries++) {
        err = role_read(l, &row);
        *is_standby = err == KV_OK && row.role.state == ROLE_FOLLOWING;
        if (!*is_standby) break;
        row.role.position = 0;
        row.role.was_claimed = true;
        err = role_write(l, &row, kv_str(""));
    }
    role_close(&row);
    return err;
}

static enum kv_err demotion_admit(struct archive_link *l, const struct role *role, const struct archive_state *state)
{
    if (is_own_timeline(l, state) || role->state == ROLE_YIELDING)
        return archive_fail(l, KV_CONDITION,
                            "nothing is changed: this cluster is the archive's primary; next: name the other site's "
                            "nodes");
    if (role->is_claimed && is_recent(l, role, ROLE_CLAIM_MS))
        return archive_fail(l, KV_CONDITION, "nothing is changed: a promotion runs");
    return KV_OK;
}

enum kv_err standby_demote(struct archive_link *l)
{
    struct archive_chunk head = {};
    struct role_row row = {};
    struct role *role = &row.role;
    bool was_set_back = false;
    enum kv_err err = archive_map_refresh(l);
    if (err == KV_OK) err = role_read(l, &row);
    if (err == KV_OK) err = head_read(l, role->anchor, &head, &was_set_back);
    if (err == KV_OK) err = demotion_admit(l, role, &head.state);
    bool is_same = memcmp(role->id, head.state.id, sizeof role->id) == 0;
    if (err == KV_OK && (role->state != ROLE_FOLLOWING || !is_same || was_set_back)) {
        memcpy(role->id, head.state.id, sizeof role->id);
        role->is_paired &= is_same;
        role->is_drill = false;
        role->moment_ms = 0;
        bool has_own_keys = !role_is_of_replay(role); /* Only those can be promoted again. */
        role_leave_replay(role, ROLE_DEMOTED);
        if (!has_own_keys) role->state = ROLE_FOLLOWING;
        role->is_replacing = !has_own_keys;
        err = role_write(l, &row, kv_str(""));
    }
    if (err == KV_OK) err = restores_forget(l);
    role_close(&row);
    archive_chunk_forget(&head);
    return err;
}
