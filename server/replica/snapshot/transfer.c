#include "server/replica/snapshot/transfer.h"

#include <stdlib.h>

#include "server/replica/group/group.h"
#include "server/replica/snapshot/state.h"

enum { BUSY_MS = 250, NO_ROOM_MS = 5000, CAUGHT_UP_ENTRIES = 64 };

struct transfer {
    struct worker_job job; /* as long as it is there: a call for it may be under way when nobody can answer any more */
    struct transfer *next;
    struct worker *w;
    struct group *g; /* NULL: given up, freed by the callback under way */
    raft_id to;
    uint32_t node;
    uint64_t id, offset;                 /* what the receiver is known to hold */
    uint64_t moved_ns, asked_ns, due_ns; /* last answer, last message, earliest next chunk */
    uint64_t over_ns;                    /* not 0: it has to wait over there, and here for as long before another is made */
    bool exported, busy, waiting;        /* busy: a disk call is under way; waiting: for an answer */
    bool is_installed;                   /* it remains only to keep the log until the receiver has caught up */
    uint64_t receiver_index;             /* the receiver needs the entries after this one */
    uint64_t catch_up_index;             /* what was applied here at the install */
    struct store_export export;
    struct store_chunk chunk;
    uint8_t *bytes;
};

static void transfer_discard(struct worker_job *j)
{
    struct transfer *t = container_of(j, struct transfer, job);
    if (t->exported) store_export_free(t->w->store, &t->export);
    free(t->bytes);
    free(t);
}

static void transfer_free(struct transfer *t)
{
    worker_job_end(&t->job);
    transfer_discard(&t->job);
}

void transfer_drop_outbound(struct worker *w)
{
    for (struct worker_job *j = w->jobs, *next; j != NULL; j = next) {
        next = j->next;
        if (j->discard != transfer_discard) continue;
        struct transfer *t = container_of(j, struct transfer, job);
        if (t->g != NULL) t->g->snapshots->transfers = NULL;
        transfer_free(t);
    }
}

static void transfer_remove(struct transfer *t)
{
    for (struct transfer **link = &t->g->snapshots->transfers; *link != NULL; link = &(*link)->next)
        if (*link == t) {
            *link = t->next;
            break;
        }
    t->g = NULL;
    if (!t->busy) transfer_free(t);
}

static void transfer_end(struct transfer *t, bool ok)
{
    struct group *g = t->g;
    raft_snapshot_done(g->raft, t->to, ok);
    JOURNAL(g->w->journal, raft, INFO, "snapshot-sent", "group=%u to=%u node=%u bytes=%llu ok=%d", g->id, t->to, t->node,
            (unsigned long long)t->offset, ok);
    group_touch(g);
    if (!ok) {
        transfer_remove(t);
        return;
    }
    store_export_free(t->w->store, &t->export);
    free(t->bytes);
    t->bytes = NULL;
    t->exported = false;
    t->is_installed = true;
    t->catch_up_index = g->applied;
}

/* Follows the receiver through the log behind its snapshot, for as long as it advances and is behind the checkpoint. */
static void catch_up_tick(struct transfer *t, uint64_t now_ns)
{
    struct raft_status s;
    raft_status(t->g->raft, now_ns, &s);
    for (uint32_t i = 0; i < s.peer_count; i++) {
        if (s.peers[i].id != t->to || s.peers[i].match <= t->receiver_index) continue;
        t->receiver_index = s.peers[i].match;
        t->moved_ns = now_ns;
    }
    bool has_caught_up = t->receiver_index >= t->catch_up_index && t->receiver_index >= t->g->checkpointed &&
                         t->receiver_index + CAUGHT_UP_ENTRIES >= s.commit;
    if (has_caught_up || !group_leads(t->g) || now_ns > t->moved_ns + KV_SECONDS(10)) transfer_remove(t);
}

uint64_t transfer_log_floor(const struct group *g)
{
    uint64_t index = UINT64_MAX;
    for (const struct transfer *t = g->snapshots->transfers; t != NULL; t = t->next)
        if (t->receiver_index < index) index = t->receiver_index;
    return index;
}

static bool has_predecessor_beside(const struct transfer *t)
{
    const struct descriptor *d = &t->g->descriptor;
    for (uint32_t i = 0; i < d->replica_count; i++)
        if (d->replicas[i].node == t->node && d->replicas[i].id < t->to) return true;
    return false;
}

static void chunk_read_done(struct store_chunk *c, enum kv_err err)
{
    struct transfer *t = container_of(c, struct transfer, chunk);
    t->busy = false;
    if (t->g == NULL) {
        transfer_free(t);
        return;
    }
    /* A piece is proof of a leader to who takes it: once deposed, we would claim another's term. */
    if (err != KV_OK || raft_role_now(t->g->raft) != RAFT_LEADER || group_node_of(t->g, t->to) == 0) {
        transfer_end(t, false);
        return;
    }
    struct worker *w = t->w;
    const struct store_snapshot *s = &t->export.out;
    struct peer_snapshot m = {.group = t->g->id,
                              .from = t->g->replica,
                              .to = t->to,
                              .id = t->id,
                              .term = raft_term_now(t->g->raft),
                              .index = s->index,
                              .index_term = s->term,
                              .clock_ms = s->clock_ms,
                              .descriptor = s->descriptor,
                              .size = s->bytes,
                              .checksum = s->checksum,
                              .offset = t->offset,
                              .member_at = has_predecessor_beside(t) ? t->g->applied : 0,
                              .store = descriptor_store_of(&t->g->descriptor, t->to),
                              .data = kv_slice(t->bytes, c->got)};
    peer_send_snapshot(w->peers, t->node, &m);
    t->waiting = true;
    t->asked_ns = env_now_ns(w->env);
    uint64_t start = w->snapshot_free_ns > t->asked_ns ? w->snapshot_free_ns : t->asked_ns;
    w->snapshot_free_ns = start + c->got * 1000000000u / w->config->snapshot_rate;
    t->due_ns = w->snapshot_free_ns;
}

static void send_chunk(struct transfer *t)
{
    if (t->w->hooks->holds_snapshot(t->g, t->to)) return; /* a later tick tries again, or ends it as silent */
    t->chunk = (struct store_chunk){
        .done = chunk_read_done, .offset = t->offset, .bytes = t->bytes, .size = TRANSFER_CHUNK_BYTES};
    memcpy(t->chunk.file, t->export.out.file, sizeof t->chunk.file);
    t->busy = true;
    t->waiting = false;
    store_chunk_read(t->w->store, &t->chunk);
}

/* Behind the end a chunk is empty: it asks whether the install is done, or must begin again. */
static void export_done(struct store_export *e, enum kv_err err)
{
    struct transfer *t = container_of(e, struct transfer, export);
    t->busy = false;
    t->exported = err == KV_OK;
    if (t->g != NULL) room_note_export(t->g, err);
    if (t->g == NULL) transfer_free(t);
    else if (err != KV_OK) {
        if (err == KV_CORRUPT) group_corrupt(t->g, "a row is not what was written", t->g->applied);
        transfer_end(t, false);
    } else {
        t->moved_ns = env_now_ns(t->w->env);
        t->receiver_index = e->out.index;
        send_chunk(t);
    }
}

bool transfer_active(const struct group *g, raft_id to)
{
    for (const struct transfer *t = g->snapshots->transfers; t != NULL; t = t->next)
        if (t->to == to && !t->is_installed) return true;
    return false;
}

bool transfer_progress(const struct group *g, raft_id to, uint64_t *sent, uint64_t *total)
{
    for (const struct transfer *t = g->snapshots->transfers; t != NULL; t = t->next) {
        if (t->to != to || !t->exported) continue;
        *sent = t->offset;
        *total = t->export.out.bytes;
        return true;
    }
    return false;
}

/* A node receives one snapshot of a group at a time. The older replica comes first, since it may have a vote. */
static bool claim_node(struct group *g, uint32_t node, raft_id to)
{
    for (struct transfer *t = g->snapshots->transfers; t != NULL; t = t->next) {
        if (t->node != node || t->is_installed) continue;
        if (t->to < to && group_node_of(g, t->to) != 0) return false;
        transfer_end(t, false);
        break;
    }
    return true;
}

void transfer_send(struct group *g, raft_id to)
{
    uint32_t node = group_node_of(g, to);
    if (node == 0 || transfer_active(g, to)) return;
    if (g->w->hooks->holds_snapshot(g, to) || !room_allows_export(g) || !claim_node(g, node, to)) {
        raft_snapshot_done(g->raft, to, false);
        return;
    }
    struct raft_status s;
    raft_status(g->raft, env_now_ns(g->w->env), &s);
    /* Who has not the right side could not apply the merge behind it. And after many elections the core knows the terms of its
     * last entries only: a snapshot of before those would not lead to one that it can send. */
    if (g->checkpointed < g->descriptor.merge_index || g->checkpointed < s.compacted) {
        store_checkpoint(g->w->store, NULL);
        raft_snapshot_done(g->raft, to, false);
        return;
    }
    struct transfer *t = calloc(1, sizeof *t);
    if (t != NULL) t->bytes = malloc(TRANSFER_CHUNK_BYTES);
    if (t == NULL || t->bytes == NULL || !peer_connected(g->w->peers, node)) {
        if (t != NULL) free(t->bytes);
        free(t);
        raft_snapshot_done(g->raft, to, false);
        return;
    }
    t->w = g->w;
    t->job.discard = transfer_discard;
    worker_job_begin(t->w, &t->job);
    t->g = g;
    t->to = to;
    t->node = node;
    t->receiver_index = g->checkpointed;
    t->id = worker_random(g->w) >> 1;
    t->moved_ns = env_now_ns(g->w->env);
    t->next = g->snapshots->transfers;
    g->snapshots->transfers = t;
    t->export = (struct store_export){.done = export_done, .group = g->id};
    t->busy = true;
    store_export(g->w->store, &t->export);
}

void transfer_tick(struct group *g, uint64_t now_ns)
{
    for (struct transfer *t = g->snapshots->transfers, *next; t != NULL; t = next) {
        next = t->next;
        if (t->is_installed) {
            catch_up_tick(t, now_ns);
            continue;
        }
        bool leads = group_leads(g) && group_node_of(g, t->to) != 0; /* a learner that was dropped: the next one there has another id */
        bool is_over = t->over_ns != 0 && now_ns > t->over_ns;
        bool is_slow = peer_is_slow(g->w->peers, t->node); /* the chunk may still be waiting for the link */
        uint64_t answer_ns = is_slow ? KV_SECONDS(30) : peers_allow_distance(g->w, KV_SECONDS(1));
        bool is_silent = now_ns - t->moved_ns > answer_ns + KV_SECONDS(9);
        if (!leads || (!t->busy && (is_over || is_silent))) transfer_end(t, false);
        else if (t->over_ns != 0) continue;
        else if (!t->busy && !t->waiting && t->exported && now_ns >= t->due_ns) send_chunk(t);
        else if (!t->busy && t->waiting && now_ns - t->asked_ns > answer_ns) send_chunk(t); /* lost: again */
    }
}

void transfer_close(struct group *g)
{
    while (g->snapshots->transfers != NULL) {
        struct transfer *t = g->snapshots->transfers;
        g->snapshots->transfers = t->next;
        t->g = NULL;
        if (!t->busy) transfer_free(t);
    }
}

void transfer_answered(struct worker *w, const struct peer_snapshot *s)
{
    struct group *g = worker_group(w, s->group);
    struct transfer *t = g == NULL ? NULL : g->snapshots->transfers;
    while (t != NULL && t->id != s->id) t = t->next;
    if (t == NULL || t->busy || t->over_ns != 0 || t->is_installed) return;
    t->moved_ns = env_now_ns(w->env);
    if (s->err != KV_OK || s->installed || s->offset > t->export.out.bytes) {
        if (s->err == KV_BUSY || s->err == KV_NO_SPACE) {
            t->over_ns = t->moved_ns + KV_MS(s->err == KV_BUSY ? BUSY_MS : NO_ROOM_MS);
            return;
        }
        if (s->err == KV_CONFLICT) g->w->hooks->member_refused(g, t->to);
        transfer_end(t, s->err == KV_OK && s->installed);
        return;
    }
    t->offset = s->offset;
    t->waiting = false;
    if (t->offset < t->export.out.bytes && t->moved_ns >= t->due_ns) send_chunk(t);
    else if (t->offset == t->export.out.bytes) t->waiting = true; /* it installs now */
}
