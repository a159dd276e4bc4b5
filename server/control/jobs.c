#include "server/control/jobs_impl.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/ap/quorum.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/nodes.h"
#include "server/cluster/owners.h"
#include "server/control/merge.h"
#include "server/control/state.h"
#include "server/replica/group/group.h"
#include "server/request/access/access.h"
#include "server/request/request.h"

/* Rows are read anew whenever they changed, and a few times a second while jobs are open: what they are about changes
 * elsewhere. Nothing is remembered but what this reign has asked for. */
enum { LOOK_MS = 200,
       STEP_MS = 1000 }; /* progress is written down this often at most */

struct jobs *jobs_create(struct worker *w)
{
    struct jobs *jobs = calloc(1, sizeof *jobs);
    if (jobs != NULL) jobs->w = w;
    return jobs;
}

void jobs_destroy(struct jobs *jobs)
{
    if (jobs == NULL) return;
    kv_arena_free(&jobs->arena);
    free(jobs);
}

void jobs_changed(struct worker *w)
{
    w->control->placements->is_changed = true;
}

/* ---- rows ---- */

static enum kv_err row_read(const struct worker *w, struct kv_slice row, struct value *v)
{
    struct kv_key key;
    struct kv_slice bytes;
    enum kv_err err = kv_key_encode(&kv_key_rule_system, row, &key);
    if (err == KV_OK) err = store_get(w->store, STORE_DATA, kv_key_slice(&key), kv_slice(NULL, 0), &bytes);
    return err == KV_OK ? value_read(kv_key_slice(&key), bytes, v) : err;
}

static enum kv_err job_read(const struct worker *w, uint64_t id, struct kv_arena *arena, struct kv_job *out)
{
    char row[EXEC_ROW_JOB_BYTES_MAX];
    struct value v;
    enum kv_err err = row_read(w, exec_job_row(id, row), &v);
    if (err != KV_OK) return err;
    struct kv_slice own = kv_arena_copy(arena, v.payload);
    return own.data == NULL ? KV_NO_SPACE : kv_job_decode(own, arena, out);
}

static enum kv_err rows_read(struct jobs *jobs)
{
    struct exec_board b;
    struct value v;
    kv_arena_reset(&jobs->arena);
    jobs->open_count = 0;
    enum kv_err err = row_read(jobs->w, kv_str(EXEC_ROW_JOBS), &v);
    if (err == KV_NOT_FOUND) return KV_OK;
    if (err != KV_OK) return err;
    if (!exec_board_decode(v.payload, &b)) return KV_CORRUPT;
    jobs->open = kv_arena_alloc(&jobs->arena, (b.open_count + 1) * sizeof *jobs->open);
    if (jobs->open == NULL) return KV_NO_SPACE;
    for (uint32_t i = 0; err == KV_OK && i < b.open_count; i++) {
        err = job_read(jobs->w, b.open[i], &jobs->arena, &jobs->open[i]);
        if (err == KV_OK) jobs->open_count++;
    }
    return err;
}

/* ---- asking ---- */

static struct run *run_find(struct jobs *jobs, uint64_t id)
{
    struct run *free_run = NULL;
    for (uint32_t i = 0; i < KV_JOBS_OPEN_MAX; i++) {
        if (jobs->runs[i].id == id) return &jobs->runs[i];
        if (jobs->runs[i].id == 0 && free_run == NULL) free_run = &jobs->runs[i];
    }
    return free_run;
}

static void note_take(struct run *run, const struct kv_reply *reply)
{
    struct kv_slice text = reply->detail, value = reply->value;
    struct resp_value v;
    if (text.size == 0 && resp_next(&value, SIZE_MAX, &v) == KV_OK && v.type == RESP_ERROR && v.text.size > 4)
        text = kv_slice(v.text.data + 4, v.text.size - 4); /* "ERR " */
    if (text.size == 0) text = kv_str(kv_err_text(reply->err));
    (void)snprintf(run->note, sizeof run->note, "%.*s", (int)text.size, (const char *)text.data);
}

static void claim_take(struct jobs *jobs, struct run *run, const struct kv_reply *reply)
{
    if (reply->err != KV_OK) return;
    struct kv_slice value = reply->value;
    struct resp_value v;
    struct kv_arena arena = {0};
    struct kv_job j;
    if (resp_next(&value, SIZE_MAX, &v) == KV_OK && v.type == RESP_BULK && kv_job_decode(v.text, &arena, &j) == KV_OK && j.runner == jobs->w->node_id) {
        run->fence = j.fence;
        run->claimed_ns = env_now_ns(jobs->w->env);
        run->again_ns = 0;
        JOURNAL(jobs->w->journal, main, INFO, "job-claimed", "job=%" PRIu64 " kind=%s fence=%" PRIu64, j.id, kv_job_kind_text(j.kind), j.fence);
    }
    kv_arena_free(&arena);
}

static void answered(struct request *r, const struct kv_reply *reply)
{
    struct jobs *jobs = r->owner;
    struct run *run = jobs->runs, *end = jobs->runs + KV_JOBS_OPEN_MAX;
    while (run < end && run->request_id != r->owner_id) run++;
    if (run == end) return; /* of an earlier term, in which the same job may have been at another step */
    run->asks = false;
    run->err = reply->err;
    run->note[0] = '\0';
    jobs->is_changed = true;
    if (reply->err != KV_OK) {
        note_take(run, reply);
        run->again_ns = env_now_ns(jobs->w->env) + KV_MS(JOBS_AGAIN_MS);
        JOURNAL(jobs->w->journal, main, DEBUG, "job-refused", "job=%" PRIu64 " op=%s err=%s why=\"%s\"", run->id, kv_op_info(r->body.op)->name,
                kv_err_name(reply->err), run->note);
    }
    if (run->take != NULL) run->take(jobs, run, reply);
}

void jobs_ask(struct jobs *jobs, struct run *run, const struct jobs_ask *a)
{
    struct worker *w = jobs->w;
    struct request *r = request_make(w);
    if (r == NULL) return; /* with the next look */
    run->asks = true;
    run->take = a->take;
    r->done = answered;
    r->owner = jobs;
    r->owner_id = run->request_id = MUTANT(job_takes_late_reply) ? run->id : ++jobs->requests;
    r->internal = true;
    r->body = (struct kv_request){.op = a->op,
                                  .args = a->args,
                                  .arg_count = a->arg_count,
                                  .keyspace = a->keyspace,
                                  .pinned = a->range_epoch != 0,
                                  .partition = a->partition,
                                  .range_epoch = a->range_epoch,
                                  .deadline_ms = JOBS_ASK_MS};
    if (a->node == 0 || a->node == w->node_id) {
        if (a->saga != NULL) access_saga_start(r, a->saga);
        else request_start(r);
        return;
    }
    r->phase = KV_PHASE_FORWARD;
    request_update_deadline(r, DEADLINE_STARTED);
    if (request_own(r) && peer_forward(w->peers, a->node, r) != KV_OK) request_fail(r, KV_UNAVAILABLE, "that node is not connected");
}

static void claim(struct jobs *jobs, struct run *run, const struct kv_job *j)
{
    char text[3][24];
    (void)snprintf(text[0], sizeof text[0], "%" PRIu64, j->id);
    (void)snprintf(text[1], sizeof text[1], "%u", jobs->w->node_id);
    (void)snprintf(text[2], sizeof text[2], "%" PRIu64, j->fence);
    struct kv_slice args[3] = {kv_str(text[0]), kv_str(text[1]), kv_str(text[2])};
    jobs_ask(jobs, run, &(struct jobs_ask){.op = KV_OP_JOBCLAIM, .args = args, .arg_count = 3, .take = claim_take});
}

void jobs_say(struct jobs *jobs, struct run *run, const struct kv_job *j)
{
    char id[24];
    struct kv_buf bytes = {0};
    (void)snprintf(id, sizeof id, "%" PRIu64, j->id);
    struct kv_job brief = *j;
    brief.saga.size = brief.before.size = brief.after.size = 0; /* a step is short, and the job's row has these */
    kv_job_encode(&brief, &bytes);
    struct kv_slice args[2] = {kv_str(id), kv_buf_slice(&bytes)};
    if (!bytes.failed) jobs_ask(jobs, run, &(struct jobs_ask){.op = KV_OP_JOBSTEP, .args = args, .arg_count = 2});
    kv_buf_free(&bytes);
}

void jobs_step(struct jobs *jobs, struct run *run, const struct kv_job *j, uint64_t done, uint64_t total, const char *unit, const char *note)
{
    uint64_t now = env_now_ns(jobs->w->env);
    bool is_new = done != j->done || total != j->total || !kv_slice_eq(j->unit, kv_str(unit)) || !kv_slice_eq(j->note, kv_str(note));
    if (!is_new || run->asks || now - run->stepped_ns < KV_MS(STEP_MS)) return;
    struct kv_job s = *j;
    run->stepped_ns = now;
    s.fence = run->fence;
    s.state = KV_JOB_RUNNING;
    s.done = done;
    s.total = total;
    s.unit = kv_str(unit);
    s.note = kv_str(note);
    jobs_say(jobs, run, &s);
}

void jobs_end(struct jobs *jobs, struct run *run, const struct kv_job *j, enum kv_job_state state, enum kv_err err, const char *note)
{
    struct kv_job s = *j;
    if (run->asks) return;
    s.fence = run->fence;
    s.state = state;
    s.error = err;
    s.note = kv_str(note);
    run->is_done = state == KV_JOB_DONE;
    if (run->is_done) s.done = s.total = j->total == 0 ? 1 : j->total;
    if (s.unit.size == 0) s.unit = kv_str("steps");
    JOURNAL(jobs->w->journal, main, INFO, "job-end", "job=%" PRIu64 " kind=%s state=%s fence=%" PRIu64 " note=\"%s\"", j->id, kv_job_kind_text(j->kind),
            kv_job_state_text(state), s.fence, note);
    jobs_say(jobs, run, &s);
}

/* ---- looking ---- */

bool jobs_may_change(const struct worker *w, const struct partition *p)
{
    const struct descriptor *d = p == NULL ? NULL : map_newest_descriptor(p);
    return d != NULL && map_leader(p) != 0 && owners_verdict(w, d).has_quorum && !quorum_awaits_owner(w, d);
}

/* Of a move, split or merge: it waits for an operator, for a node that it needs, or for the pause of merges. */
static bool is_waiting(const struct worker *w, const struct kv_job *j)
{
    if (j->state == KV_JOB_PAUSED || (j->kind == KV_JOB_MERGE && jobs_pause_merges(w))) return true;
    if (j->kind == KV_JOB_MOVE) return j->to != 0 && !owners_takes_copy(w, j->to);
    const struct partition *p = j->kind == KV_JOB_MERGE ? map_get(w, j->partition) : NULL;
    return p != NULL && map_descriptor(p) != NULL && merge_awaited_node(w, map_descriptor(p)) != 0;
}

/* It counts towards coordinator.moves once it runs. */
static bool is_copying(const struct worker *w, const struct kv_job *j)
{
    return j->kind == KV_JOB_MOVE && !is_waiting(w, j) && jobs_may_change(w, map_get(w, j->partition));
}

/* One that nobody runs yet waits until fewer replicas are on the way; one that has begun goes on. */
static bool is_due(const struct jobs *jobs, const struct kv_job *j)
{
    bool begins = j->state == KV_JOB_QUEUED && j->kind == KV_JOB_MOVE;
    return !begins || jobs->moves < jobs->w->config->coordinator_moves;
}

/* The coordinator would move a replica of it off a dead or draining node, if `j` were not open on it. A live node's
 * drain overrules no operator's pause, and an automatic job gives up by itself. */
static bool awaits_move(const struct worker *w, const struct kv_job *j, uint32_t partition, uint64_t now_ns)
{
    bool yields_to_drain = !j->automatic && j->state != KV_JOB_PAUSED;
    const struct partition *p = map_get(w, partition);
    if (!w->config->coordinator_enabled || !jobs_may_change(w, p)) return false;
    const struct descriptor *d = map_newest_descriptor(p);
    for (const struct descriptor_replica *r = d->replicas; r < d->replicas + d->replica_count; r++) {
        const struct nodes_entry *n = nodes_find(w, r->node);
        if (n == NULL) continue;
        if (n->state == KV_NODE_DRAINING && yields_to_drain && !jobs_is_paused(w, KV_JOB_DRAIN, n->id)) return true;
        if (r->role != DESCRIPTOR_VOTER || owners_is_linked(w, r->node)) continue;
        if (n->state == KV_NODE_DRAINING || peer_gone_ns(w->peers, r->node, now_ns) >= w->config->coordinator_dead)
            return true;
    }
    return false;
}

/* A partition has one job at a time, so one that waits is cancelled for healing or a drain. True: it is. */
static bool gives_way(struct jobs *jobs, struct run *run, const struct kv_job *j, uint64_t now_ns)
{
    enum { PATIENCE_S = 10 }; /* a slow disk stalls for seconds under a copy, which would begin again and again */
    const struct worker *w = jobs->w;
    if (j->kind > KV_JOB_MERGE || j->state == KV_JOB_CANCELLING) return false;
    if (now_ns - run->unblocked_ns < KV_SECONDS(PATIENCE_S)) return false;
    if (!awaits_move(w, j, j->partition, now_ns) && !(j->kind == KV_JOB_MERGE && awaits_move(w, j, j->other, now_ns)))
        return false;
    char id[24];
    (void)snprintf(id, sizeof id, "%" PRIu64, j->id);
    struct kv_slice args[2] = {kv_str(id), kv_str("cancel")};
    JOURNAL(w->journal, main, WARN, "job-gives-way", "job=%" PRIu64 " partition=%u why=\"%s\"", j->id, j->partition,
            "it waits, and a replica on a dead or draining node has to move");
    jobs_ask(jobs, run, &(struct jobs_ask){.op = KV_OP_JOBSET, .args = args, .arg_count = 2});
    return true;
}

static void look_at(struct jobs *jobs, struct run *run, const struct kv_job *j, uint64_t now_ns)
{
    bool is_claimed = run->fence != 0 && run->fence == j->fence && j->state != KV_JOB_QUEUED;
    const struct partition *p = map_get(jobs->w, j->partition);
    const struct descriptor *d = p == NULL ? NULL : map_newest_descriptor(p);
    uint64_t epochs = d == NULL ? 0 : descriptor_epochs(d);
    bool is_prompt = jobs->w->replicas->loads.is_calm || j->state == KV_JOB_CANCELLING;
    if (run->state != j->state || (run->epochs != epochs && is_prompt)) run->again_ns = 0;
    run->state = j->state;
    run->epochs = epochs;
    run->was_led |= d == NULL || map_is_led(jobs->w, p);
    if (!is_waiting(jobs->w, j)) run->unblocked_ns = now_ns;
    if (run->asks || now_ns < run->again_ns || gives_way(jobs, run, j, now_ns)) return;
    if (is_claimed) {
        jobs_drive(jobs, run, j, now_ns);
        return;
    }
    if ((j->state == KV_JOB_PAUSED && j->fence == 0) || !is_due(jobs, j)) return;
    jobs->moves += j->state == KV_JOB_QUEUED && is_copying(jobs->w, j);
    claim(jobs, run, j);
}

static void look(struct jobs *jobs, uint64_t now_ns)
{
    enum kv_err err = rows_read(jobs);
    if (err != KV_OK) {
        JOURNAL(jobs->w->journal, store, ERROR, "jobs-unread", "err=%s", kv_err_name(err));
        return;
    }
    jobs->moves = 0;
    for (uint32_t i = 0; i < KV_JOBS_OPEN_MAX; i++) jobs->runs[i].is_seen = false;
    for (uint32_t i = 0; i < jobs->open_count; i++) {
        struct run *run = run_find(jobs, jobs->open[i].id);
        if (run != NULL && run->id != 0) run->is_seen = true;
        jobs->moves += jobs->open[i].state == KV_JOB_RUNNING && is_copying(jobs->w, &jobs->open[i]);
    }
    for (uint32_t i = 0; i < KV_JOBS_OPEN_MAX; i++) {
        struct run *run = &jobs->runs[i];
        if (run->id == 0 || run->is_seen || run->asks) continue;
        if (run->is_done) jobs->w->control->coordinates_soon = jobs->w->replicas->loads.is_calm;
        run->id = 0;
    }
    for (uint32_t i = 0; i < jobs->open_count; i++) {
        struct run *run = run_find(jobs, jobs->open[i].id);
        if (run == NULL) return; /* as many as there may be still end */
        if (run->id == 0) *run = (struct run){.id = jobs->open[i].id, .unblocked_ns = now_ns};
        look_at(jobs, run, &jobs->open[i], now_ns);
    }
}

void jobs_tick(struct worker *w, uint64_t now_ns)
{
    struct jobs *jobs = w->control->placements;
    const struct group *g = worker_group(w, KV_PARTITION_SYSTEM);
    /* What it has applied is all there was before its term. */
    bool leads = g != NULL && group_leads(g) && g->lead_index != 0 && g->applied >= g->lead_index && !g->installing;
    if (!leads || w->stopping || w->poisoned) {
        jobs->term = 0;
        jobs->open_count = 0;
        return;
    }
    uint64_t term = raft_term_now(g->raft);
    if (jobs->term != term) {
        memset(jobs->runs, 0, sizeof jobs->runs);
        jobs->term = term;
        jobs->is_changed = true;
    }
    if (!jobs->is_changed && (jobs->open_count == 0 || now_ns < jobs->look_ns)) return;
    jobs->is_changed = false;
    jobs->look_ns = now_ns + KV_MS(LOOK_MS);
    look(jobs, now_ns);
}

/* ---- for others ---- */

const struct kv_job *jobs_listed(const struct worker *w, uint32_t *count)
{
    *count = w->control->placements->open_count;
    return w->control->placements->open;
}

static void opened(struct request *r, const struct kv_reply *reply)
{
    struct worker *w = r->owner;
    if (reply->err != KV_OK)
        JOURNAL(w->journal, main, DEBUG, "placement-refused", "err=%s why=\"%.*s\"", kv_err_name(reply->err),
                (int)(reply->detail.size < 80 ? reply->detail.size : 80), reply->detail.size == 0 ? "" : (const char *)reply->detail.data);
}

void jobs_open(struct worker *w, const struct kv_job *wanted)
{
    struct kv_buf bytes = {0};
    struct kv_job j = *wanted;
    struct request *r = request_make(w);
    if (r == NULL) return;
    j.automatic = true;
    kv_job_encode(&j, &bytes);
    struct kv_slice args[2] = {kv_str(kv_job_kind_text(j.kind)), kv_buf_slice(&bytes)};
    JOURNAL(w->journal, main, INFO, "placement", "kind=%s partition=%u reason=\"%.*s\" from=%u to=%u", kv_job_kind_text(j.kind), j.partition,
            (int)j.reason.size, j.reason.size == 0 ? "" : (const char *)j.reason.data, j.from, j.to);
    r->done = opened;
    r->owner = w;
    r->internal = true;
    r->body = (struct kv_request){.op = KV_OP_JOBOPEN, .args = args, .arg_count = 2, .keyspace = KV_KEYSPACE_SYSTEM};
    if (bytes.failed) request_fail(r, KV_BUSY, "out of memory");
    else request_start(r);
    kv_buf_free(&bytes);
}

const struct kv_job *jobs_on(const struct worker *w, uint32_t partition)
{
    const struct jobs *jobs = w->control->placements;
    for (uint32_t i = 0; i < jobs->open_count; i++) {
        const struct kv_job *j = &jobs->open[i];
        bool is_other = j->kind == KV_JOB_MERGE && j->other == partition;
        if (j->kind <= KV_JOB_MERGE && (j->partition == partition || is_other)) return j;
    }
    return NULL;
}

bool jobs_advance_on(const struct worker *w, uint32_t partition)
{
    const struct kv_job *j = jobs_on(w, partition);
    return j != NULL && !is_waiting(w, j);
}

bool jobs_is_paused(const struct worker *w, enum kv_job_kind kind, uint32_t number)
{
    const struct jobs *jobs = w->control->placements;
    for (uint32_t i = 0; i < jobs->open_count; i++) {
        const struct kv_job *j = &jobs->open[i];
        if (j->kind == kind && j->state == KV_JOB_PAUSED && (kind == KV_JOB_DRAIN ? j->from : j->keyspace) == number) return true;
    }
    return false;
}

/* Between the two configurations of a move there is no way back, and what one waits for is milliseconds. */
bool jobs_refuse(struct request *r)
{
    if (kv_slice_eq(r->body.args[1], kv_str("resume"))) return false;
    struct worker *w = r->w;
    const struct group *g = worker_group(w, KV_PARTITION_SYSTEM);
    uint64_t id;
    char text[160];
    if (g == NULL || !group_leads(g) || !kv_parse_u64(r->body.args[0], &id)) return false;
    struct kv_arena arena = {0};
    struct kv_job j;
    bool is_known = job_read(w, id, &arena, &j) == KV_OK;
    bool is_move = is_known && j.kind == KV_JOB_MOVE && j.state == KV_JOB_RUNNING;
    const struct partition *p = is_move ? map_get(w, j.partition) : NULL;
    const struct descriptor *d = p == NULL ? NULL : map_newest_descriptor(p);
    kv_arena_free(&arena);
    if (d == NULL || !descriptor_is_joint(d)) return false;
    (void)snprintf(text, sizeof text, "job %" PRIu64 " cannot be taken back: partition %u is changing to its new replicas; next: kvctl job wait %" PRIu64, id,
                   d->id, id);
    request_fail(r, KV_CONDITION, text);
    return true;
}

uint32_t jobs_left(const struct worker *w, uint32_t keyspace)
{
    uint32_t cursor = 0, id, count = 0;
    while (store_group_next(w->store, &cursor, &id)) {
        struct store_group sg;
        struct descriptor d;
        if (!store_group_get(w->store, id, &sg) || sg.state == CHECKPOINT_GROUP_TOMBSTONE) continue;
        count += descriptor_decode(sg.descriptor, &d) == KV_OK && d.keyspace == keyspace;
    }
    return count;
}

bool jobs_pause_merges(const struct worker *w)
{
    return env_now_ns(w->env) < w->control->placements->merge_pause.until_ns;
}
