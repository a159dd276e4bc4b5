/* The receiving side of transfer.h: stores the chunks, makes room for the replica and installs the snapshot. */
#include <stdio.h>
#include <stdlib.h>

#include "server/cluster/keyspaces.h"
#include "server/cluster/owners.h"
#include "server/replica/group/group.h"
#include "server/replica/group/rollback.h"
#include "server/replica/snapshot/state.h"
#include "server/replica/snapshot/transfer.h"

struct inbound {
    struct inbound *next;
    struct worker *w;
    uint32_t group, node;
    raft_id from, to;
    uint64_t id, got, heard_ns;
    uint64_t member_at; /* of the latest chunk */
    uint64_t store;     /* birthmark of the directory that `to` was given to; 0: not known */
    struct store_snapshot snapshot;
    struct descriptor descriptor;
    uint8_t *descriptor_bytes;
    bool busy;
    struct store_chunk chunk;
    struct store_destroy destroy;
    struct log_append create;
    struct store_install install;
};

static void inbound_remove(struct inbound *in)
{
    for (struct inbound **link = &in->w->snapshots->inbound; *link != NULL; link = &(*link)->next)
        if (*link == in) {
            *link = in->next;
            break;
        }
    store_file_remove(in->w->store, in->snapshot.file);
    free(in->chunk.bytes);
    free(in->descriptor_bytes);
    free(in);
}

static void answer(struct inbound *in, bool installed, enum kv_err err)
{
    struct peer_snapshot m = {.group = in->group,
                              .from = in->to,
                              .to = in->from,
                              .id = in->id,
                              .offset = in->got,
                              .answer = true,
                              .installed = installed,
                              .err = err};
    peer_send_snapshot(in->w->peers, in->node, &m);
}

/* Replicas whose range the snapshot takes over stand still until that is durable, or has failed. */
static void victims_hold(const struct inbound *in)
{
    uint32_t cursor = 0;
    uint64_t id;
    void *v;
    struct kv_range range = {kv_key_slice(&in->descriptor.from), kv_key_slice(&in->descriptor.to)};
    while (kv_map_next(&in->w->groups, &cursor, &id, &v)) {
        struct group *g = v;
        struct kv_range own = {kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)};
        if (g->id == in->group || g->installing || !kv_range_meets(range, own)) continue;
        g->installing = g->snapshots->evicting = true;
        g->snapshots->evictor = in->group;
    }
}

static void victim_settle(struct group *g)
{
    struct worker *w = g->w;
    struct store_group sg;
    if (store_group_get(w->store, g->id, &sg) && sg.state == CHECKPOINT_GROUP_TOMBSTONE) {
        JOURNAL(w->journal, raft, INFO, "evicted", "group=%u replica=%u by=%u", g->id, g->replica,
                g->snapshots->evictor);
        group_learn(g, &(struct evidence){.kind = EVIDENCE_TAKEOVER});
        worker_remove_group(w, g);
        return;
    }
    g->installing = g->snapshots->evicting = false;
    group_touch(g);
}

static void victims_settle(const struct inbound *in)
{
    uint32_t cursor = 0;
    uint64_t id;
    void *v;
    while (kv_map_next(&in->w->groups, &cursor, &id, &v)) {
        struct group *g = v;
        if (!g->snapshots->evicting || g->snapshots->evictor != in->group) continue;
        victim_settle(g);
        cursor = 0; /* the map may have moved */
    }
}

/* At once, in the step that the caller has just begun. */
static void victims_evict(const struct inbound *in)
{
    struct kv_range range = {kv_key_slice(&in->descriptor.from), kv_key_slice(&in->descriptor.to)};
    victims_hold(in);
    store_evict(in->w->store, range, in->descriptor.range_epoch, in->group);
    victims_settle(in);
}

/* What it brings is there already, or it is not enough. */
static void answer_needless(struct inbound *in, const struct group *g)
{
    if (g->rowless) answer(in, false, KV_BUSY); /* older than the one that was interrupted */
    else answer(in, true, KV_OK);
    inbound_remove(in);
}

static void log_refusal(const struct inbound *in, enum kv_err err, const char *phase)
{
    JOURNAL(in->w->journal, raft, WARN, "snapshot-refused", "group=%u replica=%u phase=%s err=%s", in->group, in->to,
            phase, kv_err_name(err));
}

static void give_up(struct inbound *in, enum kv_err err, const char *phase)
{
    log_refusal(in, err, phase);
    struct group *g = worker_group(in->w, in->group);
    struct store_group sg;
    victims_settle(in);
    if (g != NULL) g->installing = false;
    /* Half installed it goes on as the next start would find it. */
    if (g != NULL && !in->w->poisoned && store_group_get(in->w->store, in->group, &sg) &&
        sg.state == CHECKPOINT_GROUP_INSTALLING) {
        worker_remove_group(in->w, g);
        if (group_open(in->w, &sg, false, &g) == KV_OK) worker_add_group(in->w, g);
    }
    answer(in, false, err == KV_NO_MEMORY ? KV_BUSY : err); /* the leader waits before it sends again */
    inbound_remove(in);
}

static void install_done(struct store_install *i, enum kv_err err)
{
    struct inbound *in = container_of(i, struct inbound, install);
    struct worker *w = in->w;
    struct group *g = worker_group(w, in->group);
    if (err != KV_OK || g == NULL) {
        give_up(in, err == KV_OK ? KV_NOT_FOUND : err, "install");
        return;
    }
    g->installing = false;
    victims_settle(in);
    group_restored(g, in->snapshot.index, in->snapshot.term, in->snapshot.clock_ms, &in->descriptor);
    JOURNAL(w->journal, raft, INFO, "snapshot-installed", "group=%u replica=%u index=%llu bytes=%llu", in->group,
            in->to, (unsigned long long)in->snapshot.index, (unsigned long long)in->snapshot.bytes);
    answer(in, true, KV_OK);
    inbound_remove(in);
}

static void install_start(struct inbound *in)
{
    struct group *g = worker_group(in->w, in->group);
    g->installing = true;
    victims_hold(in);
    in->install =
        (struct store_install){.done = install_done,
                               .group = in->group,
                               .range = {kv_key_slice(&in->descriptor.from), kv_key_slice(&in->descriptor.to)},
                               .range_epoch = in->descriptor.range_epoch,
                               .keep_rows = g->descriptor.frozen_merge != 0 &&
                                            g->descriptor.frozen_merge == in->descriptor.frozen_merge && !g->rowless,
                               .snapshot = in->snapshot};
    store_install(in->w->store, &in->install);
}

static void create_done(struct log_append *a, enum kv_err err)
{
    struct inbound *in = container_of(a, struct inbound, create);
    struct worker *w = in->w;
    struct store_group sg;
    struct group *g = NULL;
    if (err == KV_OK && !store_group_get(w->store, in->group, &sg)) err = KV_NOT_FOUND;
    if (err == KV_OK) err = group_open(w, &sg, false, &g);
    if (err != KV_OK) {
        give_up(in, err, "create");
        return;
    }
    worker_add_group(w, g);
    install_start(in);
}

static void create_start(struct inbound *in)
{
    struct worker *w = in->w; /* which stays if we give up */
    in->create = (struct log_append){.done = create_done};
    enum kv_err err = store_group_create(w->store, in->group, in->to, in->snapshot.descriptor, in->snapshot.index,
                                         in->snapshot.term, &in->create);
    if (err == KV_OK) victims_evict(in);
    else give_up(in, err, "create");
    worker_turn(w);
}

static bool is_refused(struct inbound *in);

/* The range had no owner here meanwhile, so a child of a later split may have been born into it. */
static void destroy_done(struct store_destroy *d, enum kv_err err)
{
    struct inbound *in = container_of(d, struct inbound, destroy);
    if (err != KV_OK) give_up(in, err, "destroy");
    else if (!is_refused(in)) create_start(in);
}

/* The replica is open here, or may begin. */
static bool is_welcome(const struct inbound *in, const struct group *g)
{
    struct evidence e = {.kind = EVIDENCE_SNAPSHOT, .replica = in->to, .incarnation = in->store};
    return (g != NULL && g->replica == in->to) || worker_may_begin(in->w, in->group, &e);
}

static uint32_t find_needed_victim(const struct inbound *in, struct kv_range range) /* UINT32_MAX: none */
{
    uint64_t id;
    void *v;
    for (uint32_t cursor = 0; kv_map_next(&in->w->groups, &cursor, &id, &v);)
        if (id != in->group && in->w->hooks->is_needed(v, range)) return (uint32_t)id;
    return UINT32_MAX;
}

/* KV_BUSY: another replica here still holds a part of that range: it has a split to apply, or to go. Until then its
 * rows are its own (R9). Those that it takes the place of go in the step that begins the install. KV_CONFLICT: this
 * directory can never hold a replica of that id. */
static enum kv_err what_is_in_the_way(const struct inbound *in)
{
    struct kv_range range = {kv_key_slice(&in->descriptor.from), kv_key_slice(&in->descriptor.to)};
    uint32_t other = store_overlap(in->w->store, range, in->descriptor.range_epoch, in->group);
    const struct group *g = worker_group(in->w, in->group);
    if (g != NULL && g->installing) other = in->group;
    bool awaits_parent = other != UINT32_MAX && worker_life(in->w, in->group).state == REPLICA_UNBORN;
    if (!awaits_parent && !is_welcome(in, g)) {
        log_refusal(in, KV_CONFLICT, "create");
        return KV_CONFLICT;
    }
    if (other == UINT32_MAX) other = find_needed_victim(in, range);
    if (other == UINT32_MAX && in->w->hooks->heirs_need(in->w, &in->descriptor)) other = in->group;
    if (other == UINT32_MAX && rollback_protects(in->w, range)) other = in->group;
    if (other == UINT32_MAX) return KV_OK;
    JOURNAL(in->w->journal, raft, INFO, "snapshot-waits", "group=%u replica=%u for=%u", in->group, in->to, other);
    return KV_BUSY;
}

/* As long as something is in the way nothing has begun. */
static bool is_refused(struct inbound *in)
{
    enum kv_err err = what_is_in_the_way(in);
    if (err == KV_OK) return false;
    answer(in, false, err);
    inbound_remove(in);
    return true;
}

static void received_whole(struct inbound *in)
{
    struct worker *w = in->w;
    JOURNAL(w->journal, raft, DEBUG, "snapshot-received", "group=%u replica=%u", in->group, in->to);
    if (is_refused(in)) return; /* by now */
    struct group *g = worker_group(w, in->group);
    if (g != NULL && g->replica == in->to) {
        if (raft_needs_snapshot(g->raft, in->snapshot.index, in->snapshot.term)) {
            if (g->rowless)
                JOURNAL(w->journal, raft, DEBUG, "install-resumed", "group=%u replica=%u", in->group, in->to);
            install_start(in);
        } else { /* the log was quicker than the last chunk's way to the disk */
            answer_needless(in, g);
        }
        return;
    }
    struct store_group sg;
    bool remains = store_group_get(w->store, in->group, &sg) && sg.state != CHECKPOINT_GROUP_TOMBSTONE;
    if (g == NULL && !remains) {
        create_start(in);
        return;
    }
    /* A later change may have dropped the successor, and a leader counts on a voter that has stored that change. */
    if (g != NULL && in->member_at != 0 && raft_has_conf_after(g->raft, in->from, in->member_at)) {
        in->busy = false; /* the sender asks again if it still has that member */
        return;
    }
    /* An older replica of ours stands in the way: its successor was agreed on, so it goes (R4). */
    in->destroy =
        (struct store_destroy){.done = destroy_done,
                               .group = in->group,
                               .range = {kv_key_slice(&in->descriptor.from), kv_key_slice(&in->descriptor.to)}};
    if (g != NULL) worker_remove_group(w, g);
    store_group_destroy(w->store, &in->destroy);
    victims_evict(in);
}

static void chunk_written(struct store_chunk *c, enum kv_err err)
{
    struct inbound *in = container_of(c, struct inbound, chunk);
    in->busy = false;
    free(c->bytes);
    c->bytes = NULL;
    if (err != KV_OK) {
        give_up(in, err, "write");
        return;
    }
    in->got += c->size;
    if (in->got < in->snapshot.bytes) {
        answer(in, false, KV_OK);
    } else {
        answer(in, false, KV_OK);
        in->busy = true; /* from here on it runs to its end */
        received_whole(in);
    }
}

static bool descriptor_is_whole(struct kv_slice bytes, struct descriptor *out)
{
    struct kv_arena arena = {0};
    struct kv_key_rule rule;
    bool ok = descriptor_decode(bytes, out) == KV_OK && descriptor_rule(out, &arena, &rule) == KV_OK;
    kv_arena_free(&arena);
    return ok;
}

static struct inbound *inbound_make(struct worker *w, uint32_t node, const struct peer_snapshot *s)
{
    struct inbound *in = calloc(1, sizeof *in);
    if (in == NULL) return NULL;
    in->descriptor_bytes = malloc(s->descriptor.size + 1);
    if (in->descriptor_bytes != NULL && s->descriptor.size > 0)
        memcpy(in->descriptor_bytes, s->descriptor.data, s->descriptor.size);
    if (in->descriptor_bytes == NULL ||
        !descriptor_is_whole(kv_slice(in->descriptor_bytes, s->descriptor.size), &in->descriptor) ||
        in->descriptor.id != s->group || keyspaces_is_gone(w, in->descriptor.keyspace)) {
        free(in->descriptor_bytes);
        free(in);
        return NULL;
    }
    in->w = w;
    in->group = s->group;
    in->node = node;
    in->from = s->from;
    in->to = s->to;
    in->id = s->id;
    in->store = s->store;
    in->snapshot = (struct store_snapshot){.index = s->index,
                                           .term = s->index_term,
                                           .clock_ms = s->clock_ms,
                                           .descriptor = kv_slice(in->descriptor_bytes, s->descriptor.size),
                                           .bytes = s->size,
                                           .checksum = s->checksum};
    snprintf(in->snapshot.file, sizeof in->snapshot.file, "in-%u-%llx.snap", s->group, (unsigned long long)s->id);
    in->next = w->snapshots->inbound;
    w->snapshots->inbound = in;
    return in;
}

static bool has_room(const struct inbound *in, bool has_replica)
{
    struct snapshot_need need = {.file_bytes = in->snapshot.bytes, .has_replica = has_replica};
    for (const struct inbound *other = in->w->snapshots->inbound; other != nullptr; other = other->next)
        if (other != in) need.awaited_bytes += other->snapshot.bytes - other->got;
    return room_allows_receiving(in->w, in->group, need);
}

void transfer_receive(struct worker *w, uint32_t node, const struct peer_snapshot *s)
{
    if (s->answer) {
        transfer_answered(w, s);
        return;
    }
    struct group *g = worker_group(w, s->group);
    bool asks = s->offset == s->size; /* how it stands; there is nothing more to send */
    if (w->poisoned || s->size == 0 || (s->data.size == 0) != asks || s->data.size > TRANSFER_CHUNK_BYTES ||
        (g != NULL && g->replica > s->to))
        return;
    struct inbound *in = w->snapshots->inbound;
    while (in != NULL && in->group != s->group) in = in->next;
    if (in != NULL && in->busy) {
        if (in->id == s->id && asks) answer(in, false, KV_OK); /* still at it */
        return;
    }
    if (g != NULL && g->replica == s->to) {
        /* A message of the sender's term keeps our leader alive while we are behind. */
        struct raft_msg beat = {.type = RAFT_SNAPSHOT,
                                .from = s->from,
                                .to = s->to,
                                .term = s->term,
                                .index = s->index,
                                .index_term = s->index_term};
        raft_step(g->raft, &beat, env_now_ns(w->env));
        group_touch(g);
        if (!group_leads(g)) rollback_check(g, &beat);
        if (g->dead) return;
    }
    if (in != NULL && in->id != s->id) {
        inbound_remove(in); /* a newer transfer replaces it */
        in = NULL;
    }
    if (in == NULL) in = inbound_make(w, node, s);
    if (in == NULL) return;
    if (is_refused(in)) return;
    in->heard_ns = env_now_ns(w->env);
    in->member_at = s->member_at;
    if (g != NULL && g->replica == s->to && !raft_needs_snapshot(g->raft, s->index, s->index_term)) {
        answer_needless(in, g); /* installed, and the answer was lost; or caught up meanwhile */
        return;
    }
    if (in->got == 0 && !has_room(in, g != nullptr)) {
        answer(in, false, KV_NO_SPACE);
        inbound_remove(in);
        return;
    }
    if (s->offset != in->got || s->data.size > s->size - in->got) {
        answer(in, false, KV_OK); /* says where to go on */
        return;
    }
    in->chunk = (struct store_chunk){.done = chunk_written, .offset = s->offset, .size = s->data.size};
    in->chunk.bytes = malloc(s->data.size + 1); /* a question has no bytes */
    if (in->chunk.bytes == NULL) return;
    if (s->data.size > 0) memcpy(in->chunk.bytes, s->data.data, s->data.size);
    memcpy(in->chunk.file, in->snapshot.file, sizeof in->chunk.file);
    in->busy = true;
    store_chunk_write(w->store, &in->chunk);
}

bool transfer_is_inbound(const struct worker *w, uint32_t group)
{
    for (const struct inbound *in = w->snapshots->inbound; in != NULL; in = in->next)
        if (in->group == group) return true;
    return false;
}

/* A sender that gave up, or died, does not say so; what it sent may be as large as the disk. A transfer for a dropped
 * keyspace ends at the first tick that finds it idle, because the deletion of its replica waits for it. */
void transfer_expire_inbound(struct worker *w, uint64_t now_ns)
{
    for (struct inbound *in = w->snapshots->inbound, *next; in != NULL; in = next) {
        next = in->next;
        bool is_abandoned = now_ns - in->heard_ns > KV_SECONDS(60) || keyspaces_is_gone(w, in->descriptor.keyspace);
        if (!in->busy && is_abandoned) inbound_remove(in);
    }
}

void transfer_drop_inbound(struct worker *w)
{
    while (w->snapshots->inbound != NULL) {
        struct inbound *in = w->snapshots->inbound;
        w->snapshots->inbound = in->next;
        free(in->chunk.bytes);
        free(in->descriptor_bytes);
        free(in);
    }
}
