#include <assert.h>
#include <inttypes.h>
#include <stdio.h>

#include "client/wire/resp.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/nodes.h"
#include "server/cluster/owners.h"
#include "server/commands/collection/element_key.h"
#include "server/control/jobs_impl.h"
#include "server/replica/group/group.h"
#include "server/request/request.h"

/* Jobs about one partition: moves, splits and merges. Each does next what the descriptors lack. These may be behind,
 * never ahead: what seems not done is asked for again, and whoever is asked knows that it is done. What is asked for
 * names an epoch, so it takes effect on that alone. */
enum {
    POLL_MS = 1000, /* how much of a copy is there */
    FRUITLESS_S = 60
}; /* then the coordinator gives its own move or split up, to plan another */

/* So long an earlier runner's request may still be on its way to where it takes effect. */
static bool is_quiet(const struct run *run, uint64_t now_ns)
{
    return run->fence == 1 || now_ns - run->claimed_ns > KV_MS(2 * JOBS_ASK_MS);
}

static bool is_undone(const struct kv_job *j)
{
    return j->state == KV_JOB_CANCELLING || j->state == KV_JOB_PAUSED;
}

static bool may_have_begun(const struct run *run)
{
    return run->fence > 1 || (run->has_asked && run->was_led);
}

/* The map of partition 0's leader has every row. So a partition is gone if others have all keys of its keyspace, and
 * never because nobody tells of it. True: the job has ended, or waits to know. */
static bool lacks_partition(struct jobs *jobs, struct run *run, const struct kv_job *j, const struct partition *p)
{
    char note[JOBS_NOTE_BYTES];
    const struct kv_keyspace *k = keyspaces_find(jobs->w, j->keyspace);
    bool is_gone = keyspaces_is_gone(jobs->w, j->keyspace) || (p != NULL && map_has_ended(jobs->w, p->id));
    if (p != NULL && map_descriptor(p) != NULL && !is_gone) return false;
    bool is_cancelled = j->state == KV_JOB_CANCELLING;
    is_gone = is_gone || k == NULL || map_is_whole(jobs->w, k);
    (void)snprintf(note, sizeof note, is_gone ? "partition %u is not there any more" : "waiting to hear of partition %u", j->partition);
    if (is_gone || (is_cancelled && !may_have_begun(run)))
        jobs_end(jobs, run, j, j->automatic || is_cancelled ? KV_JOB_CANCELLED : KV_JOB_FAILED, KV_NOT_FOUND, note);
    else jobs_step(jobs, run, j, j->done, j->total, "steps", note);
    return true;
}

/* KVMOVE: the partition, the node to leave, the node to go to, and the epoch as of which it is asked. */
static void send_move(struct jobs *jobs, struct run *run, const uint64_t numbers[4], jobs_take_fn *take)
{
    char text[4][24];
    struct kv_slice args[4];
    for (uint32_t i = 0; i < 4; i++) {
        (void)snprintf(text[i], sizeof text[i], "%" PRIu64, numbers[i]);
        args[i] = kv_str(text[i]);
    }
    struct jobs_ask ask = {
        .op = KV_OP_KVMOVE, .args = args, .arg_count = 4, .keyspace = KV_KEYSPACE_DEFAULT, .take = take};
    jobs_ask(jobs, run, &ask);
}

/* ---- cancelling ---- */

static void rest_take(struct jobs *jobs, struct run *run, const struct kv_reply *reply)
{
    (void)jobs;
    run->is_at_rest = reply->err == KV_OK;
}

/* `d` shows nothing of the job. But a descriptor does not show an entry that has yet to commit, and the map may be
 * behind. So if the job's request can have reached a leader, the leader has to confirm `d`. */
static void cancel_at_rest(struct jobs *jobs, struct run *run, const struct kv_job *j, const struct descriptor *d,
                           uint64_t now_ns)
{
    char note[JOBS_NOTE_BYTES];
    if (j->state != KV_JOB_CANCELLING || !is_quiet(run, now_ns)) return;
    if (!may_have_begun(run) || run->is_at_rest) {
        jobs_end(jobs, run, j, KV_JOB_CANCELLED, KV_OK, "");
        return;
    }
    (void)snprintf(note, sizeof note, "waiting for the leader of partition %u to confirm that nothing changes", d->id);
    if (run->err != KV_OK) jobs_step(jobs, run, j, j->done, j->total, "steps", note);
    if (!run->asks) send_move(jobs, run, (const uint64_t[]){d->id, 0, 0, descriptor_epochs(d)}, rest_take);
}

/* ---- moves ---- */

struct replicas {                  /* of a partition, as a move sees them */
    bool from, to, learner, joint; /* a voter on either; a learner on `to`; both configurations in force */
};

static struct replicas replicas_of(const struct descriptor *d, const struct kv_job *j)
{
    struct replicas r = {.joint = descriptor_is_joint(d)};
    for (uint32_t i = 0; i < d->replica_count; i++) {
        bool is_learner = d->replicas[i].role == DESCRIPTOR_LEARNER;
        r.from = r.from || (!is_learner && d->replicas[i].node == j->from);
        r.to = r.to || (!is_learner && d->replicas[i].node == j->to);
        r.learner = r.learner || (is_learner && d->replicas[i].node == j->to);
    }
    return r;
}

/* How much of the copy is there. */
static void progress_take(struct jobs *jobs, struct run *run, const struct kv_reply *reply)
{
    (void)jobs;
    struct kv_slice value = reply->value;
    struct resp_value v, sent, total;
    if (reply->err != KV_OK || resp_next(&value, SIZE_MAX, &v) != KV_OK) return;
    if (v.type != RESP_ARRAY || v.number != 2) return;
    if (resp_next(&value, SIZE_MAX, &sent) != KV_OK || resp_next(&value, SIZE_MAX, &total) != KV_OK) return;
    run->sent = (uint64_t)sent.number;
    run->total = (uint64_t)total.number;
}

static void ask_move(struct jobs *jobs, struct run *run, const struct kv_job *j, uint32_t from, uint32_t to, uint32_t conf_epoch)
{
    send_move(jobs, run, (const uint64_t[]){j->partition, from, to, conf_epoch}, progress_take);
    run->has_asked = true;
    run->again_ns = env_now_ns(jobs->w->env) + KV_MS(POLL_MS);
}

/* A node that will not be there, or is to lose what it has, is no place for what the coordinator moves by itself. */
static bool is_no_place(const struct worker *w, uint32_t node, uint32_t partition, uint64_t now_ns)
{
    const struct nodes_entry *n = nodes_find(w, node);
    if (n == NULL || n->state == KV_NODE_REMOVED || n->state == KV_NODE_DRAINING || !nodes_may_hold(w, node, partition)) return true;
    return node != w->node_id && peer_gone_ns(w->peers, node, now_ns) >= w->config->coordinator_dead;
}

static bool is_unknown(const struct worker *w, uint32_t node) /* 0 stands for none */
{
    return node != 0 && nodes_find(w, node) == NULL;
}

static void move_note(const struct worker *w, const struct run *run, const struct kv_job *j, const struct replicas *r, uint64_t now_ns, char note[JOBS_NOTE_BYTES])
{
    note[0] = '\0';
    if (j->to != 0 && j->to != w->node_id && peer_gone_ns(w->peers, j->to, now_ns) > 0)
        (void)snprintf(note, JOBS_NOTE_BYTES, "waiting for node %u, which is not connected", j->to);
    else if (!r->joint && run->err != KV_OK) (void)snprintf(note, JOBS_NOTE_BYTES, "%s", run->note);
}

void jobs_quorum_note(const struct worker *w, const struct descriptor *d, char note[JOBS_NOTE_BYTES])
{
    if (!keyspaces_is_ap(w, d->keyspace) || owners_verdict(w, d).has_quorum) return;
    (void)snprintf(note, JOBS_NOTE_BYTES,
                   "partition %u has no majority; next: start its owners, or kvctl node remove --force the dead ones",
                   d->id);
}

static void move_back(struct jobs *jobs, struct run *run, const struct kv_job *j, const struct descriptor *d, const struct replicas *r, uint64_t now_ns)
{
    if (r->learner) ask_move(jobs, run, j, j->to, 0, d->conf_epoch);
    else if (is_undone(j)) cancel_at_rest(jobs, run, j, d, now_ns);
    else if (is_quiet(run, now_ns)) jobs_end(jobs, run, j, KV_JOB_CANCELLED, KV_OK, run->note);
}

static void drive_move(struct jobs *jobs, struct run *run, const struct kv_job *j, uint64_t now_ns)
{
    struct worker *w = jobs->w;
    const struct partition *p = map_get(w, j->partition);
    char note[JOBS_NOTE_BYTES];
    if (lacks_partition(jobs, run, j, p)) return;
    const struct descriptor *d = map_newest_descriptor(p);
    struct replicas r = replicas_of(d, j);
    /* Not by what an earlier epoch was like, which is all that a map behind the plan knows. */
    bool is_met = d->conf_epoch >= j->conf_epoch && !r.joint && !r.learner && (j->to == 0 || r.to) && (j->from == 0 || !r.from);
    bool is_fruitless = j->automatic && !r.learner && !r.joint && run->err != KV_OK &&
                        (run->err == KV_NOT_FOUND || now_ns - run->claimed_ns > KV_SECONDS(FRUITLESS_S)); /* not found: who it is to leave has left */
    bool is_blocked = now_ns - run->unblocked_ns >= w->config->coordinator_dead; /* by a full or hung disk, too */
    bool gives_up =
        is_fruitless || (j->automatic && j->to != 0 && (is_blocked || is_no_place(w, j->to, j->partition, now_ns)));
    if (!j->automatic && (is_unknown(w, j->from) || is_unknown(w, j->to))) {
        jobs_end(jobs, run, j, KV_JOB_FAILED, KV_NOT_FOUND, "the cluster has no such node; next: kvctl node list");
        return;
    }
    if (!j->automatic && j->to != 0 && !r.joint && !r.learner && !is_met && !nodes_may_hold(w, j->to, j->partition)) {
        jobs_end(jobs, run, j, KV_JOB_FAILED, KV_CONDITION,
                 j->partition == KV_PARTITION_SYSTEM ? "that node has not the role coordinator; next: kvctl node list"
                                                     : "that node has not the role storage; next: kvctl node list");
        return;
    }
    if (is_met || (r.learner && MUTANT(job_done_early))) {
        jobs_end(jobs, run, j, KV_JOB_DONE, KV_OK, "");
        return;
    }
    if (!r.joint && (is_undone(j) || gives_up)) {
        move_back(jobs, run, j, d, &r, now_ns);
        return;
    }
    if (d->conf_epoch >= j->conf_epoch && !r.joint && j->from != 0 && r.from && r.to) {
        jobs_end(jobs, run, j, KV_JOB_FAILED, KV_CONDITION, "a voter of it is on that node already");
        return;
    }
    bool is_refused = run->err == KV_NOT_FOUND || (j->to == 0 && run->err == KV_CONDITION); /* the quorum would go with it */
    if (!r.joint && !r.learner && is_refused && !j->automatic) {
        jobs_end(jobs, run, j, KV_JOB_FAILED, run->err, run->note);
        return;
    }
    move_note(w, run, j, &r, now_ns, note);
    jobs_quorum_note(w, d, note);
    if (run->total > 0) jobs_step(jobs, run, j, run->sent, run->total, "bytes", note);
    else jobs_step(jobs, run, j, r.joint ? 2 : r.learner, 3, "steps", note);
    if (!run->asks && !r.joint) ask_move(jobs, run, j, j->from, j->to, d->conf_epoch);
}

/* ---- splits and merges ---- */

static bool begins_at(const struct descriptor *d, struct kv_slice key)
{
    return kv_slice_eq(kv_key_slice(&d->from), key);
}

/* Wrong in itself, or no longer so by the partition's own word; the rest may be otherwise in a moment. */
static bool is_final(const struct run *run)
{
    return run->err == KV_BAD_ARGUMENT || run->err == KV_TOO_BIG || run->err == KV_NOT_FOUND;
}

static void split_take(struct jobs *jobs, struct run *run, const struct kv_reply *reply)
{
    (void)jobs;
    struct kv_slice value = reply->value;
    struct resp_value v;
    if (reply->err != KV_OK || resp_next(&value, SIZE_MAX, &v) != KV_OK || v.type != RESP_INTEGER) return;
    run->has_reshaped = true;
    run->born = (uint32_t)v.number;
}

/* The job is done even if the map shows its work undone: two opposite jobs would otherwise take turns without end. */
static bool is_reshaped(const struct run *run, const struct descriptor *d)
{
    return run->has_reshaped && d->range_epoch > run->asked_range_epoch;
}

/* A try that times out has cost every replica checkpoints, and its cause, a slow node, holds for other partitions too.
 * So all merges pause, twice as long each time, until one succeeds. */
static void merge_take(struct jobs *jobs, struct run *run, const struct kv_reply *reply)
{
    enum { PAUSE_S_MIN = 2, PAUSE_S_MAX = 64 };
    uint64_t *length_ns = &jobs->merge_pause.length_ns;
    run->has_reshaped |= reply->err == KV_OK;
    if (run->has_reshaped) *length_ns = 0;
    if (run->has_reshaped || reply->applied == KV_APPLIED_NO || jobs_pause_merges(jobs->w)) return;
    if (*length_ns < KV_SECONDS(PAUSE_S_MAX)) *length_ns = *length_ns == 0 ? KV_SECONDS(PAUSE_S_MIN) : 2 * *length_ns;
    assert(*length_ns <= KV_SECONDS(PAUSE_S_MAX));
    jobs->merge_pause.until_ns = env_now_ns(jobs->w->env) + *length_ns;
    (void)snprintf(jobs->merge_pause.why, sizeof jobs->merge_pause.why, "merges pause: %.140s", run->note);
}

static void ask_at(struct jobs *jobs, struct run *run, enum kv_op op, struct kv_slice key, const struct descriptor *d,
                   jobs_take_fn *take)
{
    run->asked_range_epoch = d->range_epoch;
    jobs_ask(jobs, run,
             &(struct jobs_ask){.op = op,
                                .args = &key,
                                .arg_count = 1,
                                .keyspace = d->keyspace,
                                .partition = d->id,
                                .range_epoch = d->range_epoch,
                                .take = take});
    run->has_asked = true;
    run->again_ns = env_now_ns(jobs->w->env) + KV_MS(JOBS_AGAIN_MS);
}

/* The partition that has the job's key, no older than the job's plan. The map has a gap there between hearing of one
 * side of a split or merge and of the other. NULL: the job waits, or has ended. */
static const struct descriptor *find_at_key(struct jobs *jobs, struct run *run, const struct kv_job *j, uint64_t now_ns)
{
    const char *note = "waiting to hear of the partition at that key";
    const struct partition *p = map_find(jobs->w, j->key);
    if (lacks_partition(jobs, run, j, p)) return NULL;
    if (map_descriptor(p)->range_epoch >= j->range_epoch || is_undone(j)) return map_descriptor(p);
    if (j->automatic && now_ns - run->claimed_ns > KV_SECONDS(FRUITLESS_S))
        jobs_end(jobs, run, j, KV_JOB_CANCELLED, KV_NOT_FOUND, note);
    else jobs_step(jobs, run, j, j->done, j->total, "steps", note);
    return NULL;
}

/* A key that may divide a collection is refused for as long as that exists, so the job does not ask again. */
static bool would_divide(const struct run *run, const struct kv_job *j, const struct descriptor *d)
{
    struct element_key anchor;
    return run->err == KV_CONDITION && d->range_epoch == j->range_epoch && d->frozen_merge == 0 &&
           element_boundary_cuts((enum kv_key_kind)d->kind, j->key, &anchor);
}

static void drive_split(struct jobs *jobs, struct run *run, const struct kv_job *j, uint64_t now_ns)
{
    const struct descriptor *d = find_at_key(jobs, run, j, now_ns);
    if (d == NULL) return;
    struct kv_job s = *j;
    if (is_reshaped(run, d)) {
        s.result = run->born;
        jobs_end(jobs, run, &s, KV_JOB_DONE, KV_OK, "");
    } else if (begins_at(d, j->key) && d->range_epoch >= j->range_epoch) {
        s.result = d->id;
        bool was_so = d->range_epoch == j->range_epoch || (run->fence == 1 && !run->has_asked);
        if (was_so) jobs_end(jobs, run, j, KV_JOB_FAILED, KV_CONDITION, "a partition begins at that key already");
        else jobs_end(jobs, run, &s, KV_JOB_DONE, KV_OK, "");
    } else if (is_undone(j)) {
        cancel_at_rest(jobs, run, j, d, now_ns);
    } else if (is_final(run) || would_divide(run, j, d) ||
               (j->automatic && run->err != KV_OK && now_ns - run->claimed_ns > KV_SECONDS(FRUITLESS_S))) {
        jobs_end(jobs, run, j, j->automatic ? KV_JOB_CANCELLED : KV_JOB_FAILED, run->err, run->note);
    } else {
        jobs_step(jobs, run, j, 0, 1, "steps", run->err == KV_OK ? "" : run->note);
        if (!run->asks) ask_at(jobs, run, KV_OP_KVSPLIT, j->key, d, split_take);
    }
}

/* Their sum rises with every change of either side's replicas. 0: one is under way. */
static uint64_t conf_epochs(const struct worker *w, const struct kv_job *j, const struct descriptor *right)
{
    const struct partition *p = map_ending(w, j->key);
    const struct descriptor *left = p == NULL ? right : map_descriptor(p);
    if (descriptor_is_changing(left) || descriptor_is_changing(right)) return 0;
    return 1 + (uint64_t)left->conf_epoch + right->conf_epoch;
}

/* A merge is refused while its replicas change. So a requested merge takes a refusal as final only if no replica moved
 * meanwhile, or if it has tried for long. */
static bool is_merge_refused(const struct run *run, const struct kv_job *j, uint64_t epochs, uint64_t now_ns)
{
    if (run->err != KV_CONDITION || j->automatic) return run->err == KV_CONDITION;
    bool has_moved = epochs == 0 || epochs != run->asked_epochs;
    return run->has_asked && (!has_moved || now_ns - run->claimed_ns > KV_SECONDS(FRUITLESS_S));
}

static void drive_merge(struct jobs *jobs, struct run *run, const struct kv_job *j, uint64_t now_ns)
{
    const struct descriptor *d = find_at_key(jobs, run, j, now_ns);
    if (d == NULL) return;
    bool begins = begins_at(d, j->key), is_met = !begins && (run->has_asked || run->fence > 1) && d->range_epoch > j->range_epoch;
    uint64_t epochs = conf_epochs(jobs->w, j, d);
    bool is_paused = jobs_pause_merges(jobs->w) && !run->has_reshaped;
    const char *note = is_paused ? jobs->merge_pause.why : run->err != KV_OK ? run->note : "";
    if (is_met || is_reshaped(run, d)) {
        jobs_end(jobs, run, j, KV_JOB_DONE, KV_OK, "");
    } else if (!begins && d->range_epoch >= j->range_epoch) {
        jobs_end(jobs, run, j, KV_JOB_FAILED, KV_CONDITION, "no partition begins at that key");
    } else if (is_undone(j)) {
        if (d->frozen_merge == 0) cancel_at_rest(jobs, run, j, d, now_ns);
    } else if (is_final(run) || is_merge_refused(run, j, epochs, now_ns)) {
        jobs_end(jobs, run, j, j->automatic ? KV_JOB_CANCELLED : KV_JOB_FAILED, run->err, run->note);
    } else if (j->automatic && (run->err == KV_UNAVAILABLE || is_paused)) { /* it is planned again */
        if (d->frozen_merge == 0 && is_quiet(run, now_ns))
            jobs_end(jobs, run, j, KV_JOB_CANCELLED, KV_UNAVAILABLE, note);
    } else {
        jobs_step(jobs, run, j, 0, 1, "steps", note);
        if (run->asks || d->frozen_merge != 0 || is_paused) return;
        run->asked_epochs = epochs;
        ask_at(jobs, run, KV_OP_KVMERGE, j->key, d, merge_take);
    }
}

void jobs_drive(struct jobs *jobs, struct run *run, const struct kv_job *j, uint64_t now_ns)
{
    switch (j->kind) {
    case KV_JOB_MOVE: drive_move(jobs, run, j, now_ns); break;
    case KV_JOB_SPLIT: drive_split(jobs, run, j, now_ns); break;
    case KV_JOB_MERGE: drive_merge(jobs, run, j, now_ns); break;
    case KV_JOB_DRAIN: jobs_drive_drain(jobs, run, j); break;
    case KV_JOB_DROP: jobs_drive_drop(jobs, run, j); break;
    case KV_JOB_ALTER: jobs_drive_alter(jobs, run, j, now_ns); break;
    case KV_JOB_SAGA: jobs_drive_saga(jobs, run, j, now_ns); break;
    }
}
