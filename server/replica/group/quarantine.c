#include "server/replica/group/quarantine.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "server/cluster/net/peer_codec.h"
#include "server/replica/group/group_impl.h"
#include "server/replica/group/rest.h"
#include "server/request/request.h"

enum {
    REPLAY_SECONDS = 15, /* batches are noted at least so long: an election may be needed to commit the last entries */
    RETRY_SECONDS = 10,  /* after the second kill; four times as long after each further one */
    RETRY_STEPS_MAX = 7,
    ELECTIONS_AWAITED = 4,
    REPORT_BEATS = 10, /* a report is believed for so many heartbeats */
    LISTEN_BEATS = 3   /* a new leader has the reports of its followers by then */
};

static struct quarantine *of(const struct worker *w)
{
    return w->replicas->quarantine;
}

enum kv_err quarantine_open(struct worker *w, char *why, size_t why_size)
{
    struct quarantine *q = calloc(1, sizeof *q);
    enum kv_err err = q == NULL ? KV_NO_MEMORY : voids_read(&q->voids, w->o.disk);
    if (err != KV_OK) {
        (void)snprintf(why, why_size, "cannot read the file `voided` in %s: %s; next: see docs/guide/quarantine.md",
                       w->config->node_data, disk_error_text(err));
        free(q);
        return err;
    }
    suspects_open(&q->suspects, w->o.disk, !store_is_fresh(w->store));
    w->replicas->quarantine = q;
    for (const struct suspect *x = q->suspects.at; x < q->suspects.at + q->suspects.count; x++)
        JOURNAL(w->journal, raft, WARN, "died-applying", "group=%u first=%" PRIu64 " last=%" PRIu64 " deaths=%u how=%s",
                x->group, x->first, x->last, x->deaths, x->has_crashed ? "crashed" : "killed");
    return KV_OK;
}

void quarantine_close(struct worker *w)
{
    if (of(w) == NULL) return;
    suspects_close(&of(w)->suspects);
    free(of(w));
    w->replicas->quarantine = NULL;
}

static bool has_backlog(const struct worker *w)
{
    for (uint32_t i = 0; i < w->active.count; i++) {
        const struct group *g = w->active.at[i];
        if (g->applied < g->apply_to && !g->is_quarantined) return true;
    }
    return false;
}

void quarantine_tick(struct worker *w, uint64_t now_ns)
{
    struct suspects *s = &of(w)->suspects;
    if (w->poisoned || !w->is_beat || w->replicas->stall.state != STALL_NONE) return;
    if (s->is_replaying && now_ns - w->started_ns > KV_SECONDS(REPLAY_SECONDS) && !has_backlog(w))
        suspects_end_replay(s);
    for (uint32_t i = 0; i < s->count; i++) { /* one that is skipped now is seen at the next beat */
        const struct group *g = worker_group(w, s->at[i].group);
        if (g == NULL && !s->is_replaying) suspects_acquit(s, s->at[i].group, UINT64_MAX);
        else if (g != NULL && g->applied >= s->at[i].last) suspects_acquit(s, g->id, g->applied);
    }
}

/* ---- applying ---- */

bool quarantine_may_void(enum kv_op op)
{
    return op != KV_OP_NONE && !kv_op_has(op, KV_CMD_NO_VOID | KV_CMD_UPKEEP);
}

static bool is_special(const struct group *g, uint32_t count)
{
    struct quarantine *q = of(g->w);
    if (q->suspects.count == 0 && q->voids.count == 0) return false;
    return suspects_find(&q->suspects, g->id, g->applied + 1, g->applied + count) != NULL ||
           voids_have_any(&q->voids, g->id, g->checkpointed + 1, g->applied + count);
}

bool quarantine_allows_rehearsal(const struct group *g, uint32_t count)
{
    return !of(g->w)->suspects.was_interrupted && !is_special(g, count);
}

static void batch_crashed(struct crash_hook *hook)
{
    const struct quarantine_batch *b = container_of(hook, struct quarantine_batch, hook);
    suspects_note_crash(&of(b->g->w)->suspects, b->g->id, b->index);
}

void quarantine_batch_begin(struct quarantine_batch *b, struct group *g, uint32_t count)
{
    struct suspects *s = &of(g->w)->suspects;
    *b = (struct quarantine_batch){{batch_crashed}, g, g->applied + 1, is_special(g, count)};
    /* A note is written on the loop, which a hung disk would stop. Later entries are replay at the next start. */
    if (s->is_replaying && !b->is_special && g->applied < g->replay_to)
        suspects_note(s, g->id, g->applied + 1, g->applied + count);
    crash_hook_set(&b->hook);
}

void quarantine_batch_end(struct quarantine_batch *b)
{
    crash_hook_set(NULL);
    if (b->g->w->poisoned) batch_crashed(&b->hook);
    else suspects_withdraw_note(&of(b->g->w)->suspects);
}

static const char *op_name(enum kv_op op)
{
    return op == KV_OP_NONE ? "unknown" : kv_op_info(op)->name;
}

static void stop(struct group *g, enum kv_op op, struct suspect *x)
{
    g->is_quarantined = true;
    map_tell(g);
    g->quarantined_op = (uint16_t)op;
    if (x != NULL) x->stopped_ns = env_now_ns(g->w->env);
    JOURNAL(g->w->journal, raft, ERROR, "replica-quarantined",
            "group=%u replica=%u index=%" PRIu64 " op=%s deaths=%u next=\"kvctl partition quarantine\"", g->id,
            g->replica, g->applied + 1, op_name(op), x == NULL ? 0 : x->deaths);
    reads_park(g);
    g->w->hooks->locks.park(g);
}

/* A new member has made no promise, so it must get a snapshot that covers the voided entries. */
static bool awaits_checkpoint(const struct group *g, enum kv_op op)
{
    bool changes_members = kv_op_has(op, KV_CMD_DESCRIBES) && !kv_op_has(op, KV_CMD_RESHAPES);
    if (!changes_members || !voids_have_any(&of(g->w)->voids, g->id, g->checkpointed + 1, g->applied)) return false;
    struct store_group stored;
    if (store_group_get(g->w->store, g->id, &stored) && stored.checkpointed < g->applied)
        store_checkpoint(g->w->store, NULL);
    return true;
}

enum quarantine_verdict quarantine_batch_next(struct quarantine_batch *b, const struct apply_ahead *a)
{
    struct group *g = b->g;
    b->index = g->applied + 1;
    if (!b->is_special) return QUARANTINE_EXECUTE;
    struct quarantine *q = of(g->w);
    enum kv_op op = a->err == KV_OK && kv_op_info(a->command.op) != NULL ? a->command.op : KV_OP_NONE;
    if (awaits_checkpoint(g, op)) return QUARANTINE_WAIT;
    enum void_state state = quarantine_may_void(op) ? voids_state(&q->voids, g->id, b->index) : VOID_NONE;
    struct suspect *x = suspects_find(&q->suspects, g->id, b->index, b->index);
    if (state == VOID_PROMISED || (state == VOID_NONE && x != NULL && suspect_is_quarantined(x))) {
        stop(g, op, x);
        return QUARANTINE_WAIT;
    }
    suspects_note(&q->suspects, g->id, b->index, b->index);
    return state == VOID_VOIDED ? QUARANTINE_VOID : QUARANTINE_EXECUTE;
}

void quarantine_release(struct group *g)
{
    if (!g->is_quarantined) return;
    struct suspect *x = suspects_find(&of(g->w)->suspects, g->id, g->applied + 1, g->applied + 1);
    if (x != NULL) x->is_released = true;
    g->is_quarantined = false;
    map_tell(g);
    JOURNAL(g->w->journal, raft, INFO, "replica-released", "group=%u replica=%u index=%" PRIu64, g->id, g->replica,
            g->applied + 1);
    group_touch(g);
}

struct quarantine_status quarantine_status(const struct group *g)
{
    if (!g->is_quarantined) return (struct quarantine_status){0};
    uint64_t index = g->applied + 1;
    enum kv_op op = (enum kv_op)g->quarantined_op;
    const struct suspect *x = suspects_find(&of(g->w)->suspects, g->id, index, index);
    const char *cause = x != NULL && x->has_crashed ? "crashed" : "killed";
    const char *state = voids_state(&of(g->w)->voids, g->id, index) == VOID_NONE ? "possible" : "promised";
    return (struct quarantine_status){.index = index,
                                      .deaths = x == NULL ? 0 : x->deaths,
                                      .operation = op_name(op),
                                      .cause = x == NULL ? "none" : cause,
                                      .voiding = quarantine_may_void(op) ? state : "impossible"};
}

/* The kernel's out-of-memory killer cannot be told from kill -9 or a power loss, after which the entry is sound. */
static bool is_retry_due(const struct group *g, uint64_t now_ns)
{
    const struct suspect *x = suspects_find(&of(g->w)->suspects, g->id, g->applied + 1, g->applied + 1);
    if (x == NULL || x->has_crashed || !suspect_is_quarantined(x)) return false;
    uint32_t steps = x->deaths - SUSPECT_DEATHS_MAX;
    return now_ns >
           x->stopped_ns + (KV_SECONDS(RETRY_SECONDS) << 2 * (steps < RETRY_STEPS_MAX ? steps : RETRY_STEPS_MAX));
}

/* ---- leaders ---- */

static int member_of(const struct group *g, raft_id replica)
{
    for (uint32_t i = 0; i < g->descriptor.replica_count; i++)
        if (g->descriptor.replicas[i].id == replica) return (int)i;
    return -1;
}

void quarantine_reported(struct group *g, raft_id replica, uint64_t index)
{
    int at = member_of(g, replica);
    if (at < 0 || !group_leads(g)) return;
    g->reports[at] = (struct group_report){.beats = REPORT_BEATS, .is_checkpointed = g->checkpointed >= index};
    if (g->checkpointed >= index) g->w->hooks->member_refused(g, replica); /* a learner gets a new id */
    else if (g->applied >= index) store_checkpoint(g->w->store, NULL);
    rest_wake(g);
}

bool quarantine_has_member(const struct group *g, raft_id replica)
{
    int at = member_of(g, replica);
    return at >= 0 && g->reports[at].beats > 0;
}

bool quarantine_wants_successor(const struct group *g, uint32_t member)
{
    if (g->reports[member].beats == 0 || !g->reports[member].is_checkpointed) return false;
    /* The replica's vote ends with its replacement, and a new leader does not know yet which of the others are down. */
    bool knows_peers = env_now_ns(g->w->env) > g->led_ns + 2 * g->w->config->raft_election;
    return knows_peers && !descriptor_is_changing(&g->descriptor);
}

static bool has_listened(const struct group *g, uint64_t now_ns)
{
    return now_ns > g->led_ns + LISTEN_BEATS * g->w->config->raft_heartbeat;
}

/* Some voter may be able to lead instead. */
static bool has_heir(const struct group *g, uint64_t now_ns)
{
    struct raft_status s;
    raft_status(g->raft, now_ns, &s);
    for (const struct raft_peer_status *p = s.peers; p < s.peers + s.peer_count; p++)
        if (p->voter && p->id != g->replica && p->active && !quarantine_has_member(g, p->id)) return true;
    return false;
}

void quarantine_tick_group(struct group *g, uint64_t now_ns)
{
    for (uint32_t i = 0; group_leads(g) && i < g->descriptor.replica_count; i++)
        if (g->reports[i].beats > 0) g->reports[i].beats--;
    if (!g->is_quarantined) return;
    uint32_t leader = group_leader_node(g);
    struct peer_lost report = {.group = g->id, .replica = g->replica, .quarantined = g->applied + 1};
    if (is_retry_due(g, now_ns)) quarantine_release(g);
    else if (group_leads(g) && has_listened(g, now_ns)) (void)group_hand_over(g, now_ns);
    else if (!group_leads(g) && leader != 0) peer_send_lost(g->w->peers, leader, &report);
}

/* ---- requests ---- */

static void refuse(const struct group *g, struct request *r)
{
    char why[128];
    (void)snprintf(why, sizeof why, "its entry %" PRIu64 " stops the nodes; next: kvctl partition quarantine",
                   g->applied + 1);
    request_fail(r, KV_QUARANTINED, why);
}

bool quarantine_diverts(struct group *g, struct request *r)
{
    if (!group_leads(g) && g->leader != 0) request_to_leader(r);
    else if (group_leads(g) && has_heir(g, env_now_ns(g->w->env))) request_park(r, KV_MS(20));
    else if (request_is_anywhere(r) && r->body.level == KV_LEVEL_ANY) return false; /* no replica in reach has more */
    else refuse(g, r);
    return true;
}

bool quarantine_refuse_leaderless(struct group *g, struct request *r)
{
    if (!g->is_quarantined || g->leaderless_ns == 0) return false;
    if (env_now_ns(g->w->env) - g->leaderless_ns < ELECTIONS_AWAITED * g->w->config->raft_election) return false;
    refuse(g, r);
    return true;
}
