#include "server/backup/backup.h"

#include <inttypes.h>
#include <stdlib.h>

#include "client/base/json.h"
#include "client/base/text.h"
#include "server/ap/ap.h"
#include "server/backup/page.h"
#include "server/cluster/net/peer.h"
#include "server/replica/group/rest.h"
#include "server/replica/snapshot/state.h"
#include "server/request/node_command.h"
#include "server/txn/locks/locks.h"

/* Why the views form one cut. Let T be the moment when the last node reports its fence ready. No node is pinned
 * before T, and none is unfenced before all are pinned. A listed partition had one leader from before T until
 * after all pins, as its lease or its quorum then confirms, and that leader proposed nothing that changes a row, except
 * to finish transactions. A leader is ready only when it has no commit record and no vote. From then on it casts no
 * vote, and commits no transaction without one. So every transaction that has committed was resolved by T.
 *
 * Partition 0 is not fenced, but is listed on the same condition. Its leader runs the sagas, and records the outcome of
 * a step before it sends the next. So the view shows each saga at most one committed step behind the data. */
enum { FENCE_MS = 800, CONFIRM_MS = 2000, DEFER_MS = 2000, SILENCE_MS = 30000, UNPINNED_SILENCE_MS = 3000 };

struct led {
    uint32_t group, range_epoch;
    uint64_t term;
};

struct backup {
    uint64_t id, heard_ns;
    enum { BACKUP_PREPARED, BACKUP_FENCED, BACKUP_DRAINED, BACKUP_PINNED, BACKUP_UNFENCED, BACKUP_LAPSED } state;
    uint64_t fenced_ns, unfenced_ns;
    struct led *led; /* as of BACKUP_DRAINED */
    uint32_t led_count;
    struct kv_buf ranges; /* the reply to UNFENCE, begun at PIN */
    struct kv_json json;  /* writes `ranges` */
    struct store_pin *pin;
};

static void unfence(struct worker *w)
{
    if (!w->replicas->is_fenced) return;
    w->replicas->is_fenced = false;
    request_wake(w);
}

void backup_free(struct worker *w)
{
    if (w->backup == NULL) return;
    free(w->backup->led);
    kv_buf_free(&w->backup->ranges);
    free(w->backup);
    w->backup = NULL;
}

static void end(struct worker *w, const char *why)
{
    if (w->backup->state == BACKUP_UNFENCED) JOURNAL(w->journal, store, INFO, "backup-ended", "why=%s", why);
    unfence(w);
    store_pin_release(w->backup->pin);
    backup_free(w);
}

void backup_tick(struct worker *w, uint64_t now_ns)
{
    struct backup *b = w->backup;
    if (b == NULL) return;
    if (w->replicas->is_fenced && now_ns - b->fenced_ns > peers_allow_distance(w, KV_MS(FENCE_MS))) {
        b->state = BACKUP_LAPSED;
        unfence(w);
    }
    if (now_ns - b->heard_ns > KV_MS(b->state == BACKUP_UNFENCED ? SILENCE_MS : UNPINNED_SILENCE_MS))
        end(w, "abandoned");
    else if (b->pin != NULL && store_is_full(w->store)) end(w, "disk-full"); /* the view keeps pages from reuse */
}

/* ---- the partitions led here ---- */

/* A quarantined leader never catches up. Its range is missing from the cut, which other keyspaces do not mind. */
static struct group *led_next(const struct worker *w, uint32_t *cursor)
{
    uint64_t id;
    void *g;
    while (kv_map_next(&w->groups, cursor, &id, &g))
        if (group_leads(g) && !((struct group *)g)->is_quarantined) return g;
    return NULL;
}

/* A leader that has tried to hand over to a slow node has no lease for the rest of its term. */
static bool has_led_beyond(struct group *g, uint64_t time_ns)
{
    g->was_read = true;
    rest_wake(g);
    return !g->dead && group_has_caught_up(g) &&
           (raft_lease_held(g->raft, env_now_ns(g->w->env)) || raft_led_beyond(g->raft, time_ns));
}

static bool is_followed(struct group *g)
{
    uint64_t now_ns = env_now_ns(g->w->env), lately_ns = peers_allow_distance(g->w, g->w->config->raft_lease);
    return has_led_beyond(g, now_ns > lately_ns ? now_ns - lately_ns : 0);
}

static bool is_drained(struct group *g)
{
    uint32_t cursor = 0;
    if (g->staged != NULL || g->stalled != NULL || g->applied < log_last(store_log(g->w->store), g->id)) return false;
    for (const struct lock *lock = NULL; !g->is_unlocked && (lock = locks_next(g, &cursor, lock)) != NULL;)
        if (lock->is_committed || (lock_is_vote(lock) && !MUTANT(txn_backup_ignores_votes))) return false;
    return true;
}

static bool note_if_drained(struct worker *w, struct backup *b)
{
    uint32_t cursor = 0;
    free(b->led);
    b->led = malloc((w->groups.count + 1) * sizeof *b->led);
    b->led_count = 0;
    for (struct group *g; b->led != NULL && (g = led_next(w, &cursor)) != NULL;) {
        if (!is_followed(g) || (g->id != KV_PARTITION_SYSTEM && !is_drained(g))) return false;
        b->led[b->led_count++] = (struct led){g->id, g->descriptor.range_epoch, raft_term_now(g->raft)};
    }
    return b->led != NULL;
}

/* ---- what the view holds ---- */

static void range_put(struct kv_json *j, const struct kv_key *from, const struct kv_key *to)
{
    kv_json_hex(j, "from", kv_key_slice(from));
    kv_json_hex(j, "to", kv_key_slice(to));
}

/* Replicas that have applied the same index hold the same rows, so one can stand in for a leader with a rotten row. */
static void copies_list(const struct worker *w, struct kv_json *j)
{
    uint32_t cursor = 0;
    uint64_t id;
    kv_json_object(j, "copies");
    for (void *v; kv_map_next(&w->groups, &cursor, &id, &v);) {
        const struct group *g = v;
        if (g->dead || g->state == REPLICA_REMOVED || g->installing || g->rowless || g->snapshots->evicting) continue;
        char digits[21];
        kv_json_name(j, kv_slice(digits, kv_format_i64(g->id, digits)));
        kv_json_u64(j, NULL, g->applied);
    }
    kv_json_object_end(j);
}

/* Followers tell theirs too, because an AP partition is saved without a leader. */
static void holds_list(const struct worker *w, struct kv_json *j)
{
    uint32_t cursor = 0;
    uint64_t id;
    kv_json_array(j, "holds");
    for (void *v; kv_map_next(&w->groups, &cursor, &id, &v);) {
        const struct group *g = v;
        if (g->descriptor.hold == 0) continue;
        kv_json_object(j, NULL);
        kv_json_u64(j, "keyspace", g->descriptor.keyspace);
        kv_json_u64(j, "hold", g->descriptor.hold);
        kv_json_object_end(j);
    }
    kv_json_array_end(j);
}

static void ap_ranges_list(const struct ap *ap, struct kv_json *j)
{
    kv_json_array(j, "ap");
    for (uint32_t i = 0; ap->is_loaded && i + 1 < ap->layout.count; i++) {
        const struct ap_span *span = &ap->layout.spans[i];
        if (span->shard == NULL || !ap_sync_is_complete(ap, span->shard)) continue;
        kv_json_object(j, NULL);
        range_put(j, &span->from, &span[1].from);
        kv_json_object_end(j);
    }
    kv_json_array_end(j);
}

/* NULL: it has changed since it was drained. */
static struct group *still_led(const struct worker *w, const struct led *l)
{
    struct group *g = worker_group(w, l->group);
    if (g == NULL || !group_leads(g) || raft_term_now(g->raft) != l->term) return NULL;
    return g->descriptor.range_epoch == l->range_epoch && g->descriptor.frozen_merge == 0 ? g : NULL;
}

static bool awaits_quorums(const struct worker *w, const struct backup *b)
{
    bool awaits = false;
    for (const struct led *l = b->led; l < b->led + b->led_count; l++) {
        struct group *g = still_led(w, l);
        awaits |= g != NULL && !has_led_beyond(g, b->unfenced_ns);
    }
    return awaits && env_now_ns(w->env) - b->unfenced_ns < KV_MS(CONFIRM_MS);
}

static void ranges_list(const struct worker *w, struct backup *b)
{
    struct kv_json *j = &b->json;
    assert(j->out == &b->ranges);
    kv_json_bool(j, "ready", true);
    kv_json_array(j, "ranges");
    for (const struct led *l = b->led; l < b->led + b->led_count; l++) {
        struct group *g = still_led(w, l);
        if (g == NULL || !has_led_beyond(g, b->unfenced_ns)) continue;
        kv_json_object(j, NULL);
        kv_json_u64(j, "partition", g->id);
        range_put(j, &g->descriptor.from, &g->descriptor.to);
        kv_json_u64(j, "bytes", load_bytes(g));
        kv_json_object_end(j);
    }
    kv_json_array_end(j);
    kv_json_object_end(j);
}

/* ---- steps ---- */

static void answer(struct request *r, bool is_ready)
{
    struct kv_buf json = {0};
    struct kv_json j = kv_json_writer(&json);
    kv_json_object(&j, NULL);
    kv_json_bool(&j, "ready", is_ready);
    kv_json_bool(&j, "leads", led_next(r->w, &(uint32_t){0}) != NULL);
    kv_json_object_end(&j);
    request_finish_bulk(r, &json);
    kv_buf_free(&json);
}

static void refuse_lapsed(struct request *r)
{
    request_fail(r, KV_CONDITION, "writes could not be paused for long enough");
}

static void step_prepare(struct request *r, struct backup *b)
{
    (void)b;
    uint32_t cursor = 0;
    bool is_ready = store_defer_checkpoints(r->w->store, KV_MS(DEFER_MS));
    for (struct group *g; (g = led_next(r->w, &cursor)) != NULL;) is_ready &= is_followed(g);
    answer(r, is_ready);
}

static void step_fence(struct request *r, struct backup *b)
{
    struct worker *w = r->w;
    if (b->state == BACKUP_PREPARED) {
        b->state = BACKUP_FENCED;
        b->fenced_ns = env_now_ns(w->env);
        w->replicas->is_fenced = true;
    }
    if (b->state == BACKUP_FENCED && store_defer_checkpoints(w->store, KV_MS(DEFER_MS)) && note_if_drained(w, b))
        b->state = BACKUP_DRAINED;
    if (b->state == BACKUP_LAPSED) refuse_lapsed(r);
    else answer(r, b->state != BACKUP_FENCED);
}

static void step_pin(struct request *r, struct backup *b)
{
    if (b->state == BACKUP_DRAINED && store_pin(r->w->store, &b->pin) == KV_OK) {
        b->state = BACKUP_PINNED;
        b->json = kv_json_writer(&b->ranges);
        kv_json_object(&b->json, NULL);
        copies_list(r->w, &b->json);
        holds_list(r->w, &b->json);
        ap_ranges_list(r->w->ap, &b->json);
    }
    worker_turn(r->w);
    if (b->state == BACKUP_DRAINED || b->state == BACKUP_PINNED) answer(r, b->state == BACKUP_PINNED);
    else refuse_lapsed(r);
}

static void step_unfence(struct request *r, struct backup *b)
{
    struct worker *w = r->w;
    if (b->state == BACKUP_PINNED && w->replicas->is_fenced) {
        b->unfenced_ns = env_now_ns(w->env);
        unfence(w);
        JOURNAL(w->journal, store, INFO, "backup-pinned", "paused_ms=%" PRIu64,
                (b->unfenced_ns - b->fenced_ns) / KV_MS(1));
    }
    if (b->state == BACKUP_PINNED && !awaits_quorums(w, b)) {
        b->state = BACKUP_UNFENCED;
        ranges_list(w, b);
    }
    if (b->state == BACKUP_UNFENCED) request_finish_bulk(r, &b->ranges);
    else if (b->state == BACKUP_PINNED) answer(r, false);
    else refuse_lapsed(r);
}

static void step_read(struct request *r, struct backup *b)
{
    if (b->state == BACKUP_UNFENCED) page_start(r, b->pin, STATE_KEYS);
    else refuse_lapsed(r);
}

static void step_read_keyed(struct request *r, struct backup *b)
{
    if (b->state == BACKUP_UNFENCED) page_start(r, b->pin, STATE_KEYED_RECORDS);
    else refuse_lapsed(r);
}

static void step_end(struct request *r, struct backup *b)
{
    (void)b;
    end(r->w, "asked");
    answer(r, true);
}

static const struct step {
    const char *name;
    uint32_t arg_count;
    void (*run)(struct request *r, struct backup *b);
} steps[] = {{"PREPARE", 3, step_prepare}, {"FENCE", 3, step_fence},  {"PIN", 3, step_pin},
             {"UNFENCE", 3, step_unfence}, {"SALVAGE", 7, step_read}, {"KEYED", 7, step_read_keyed},
             {"END", 3, step_end}};

static const struct step *step_of(const struct request *r)
{
    for (size_t i = 0; i < sizeof steps / sizeof steps[0]; i++)
        if (kv_slice_eq(r->body.args[1], kv_str(steps[i].name)) && r->body.arg_count == steps[i].arg_count)
            return &steps[i];
    return NULL;
}

void backup_start(struct request *r)
{
    struct worker *w = r->w;
    uint64_t id;
    if (!request_check_reserved(r)) return;
    const struct step *step = step_of(r);
    if (step == NULL || !kv_parse_u64(r->body.args[2], &id)) {
        request_fail(r, KV_BAD_ARGUMENT, "KVBACKUP 0 PREPARE|FENCE|PIN|UNFENCE|SALVAGE|KEYED|END id ..");
        return;
    }
    if (w->backup == NULL && step->run == step_prepare) {
        w->backup = calloc(1, sizeof *w->backup);
        if (w->backup != NULL) w->backup->id = id;
    }
    if (w->backup != NULL && w->backup->id == id) {
        w->backup->heard_ns = env_now_ns(w->env);
        step->run(r, w->backup);
    } else if (step->run == step_prepare && w->backup != NULL) {
        request_fail(r, KV_CONDITION, "another backup is running; next: wait until it ends, or 30 s if it was killed");
    } else {
        request_fail(r, KV_CONDITION, "the node has given up this backup: it restarted, or its disk is full");
    }
}
