#include "server/replica/group/group_impl.h"

#include <assert.h>
#include <stdlib.h>

#include "server/cluster/net/peer.h"
#include "server/request/request.h"

/* What the core hands out goes to the log and to peers, and comes back durable, or committed to be
 * applied. */
enum { SEND_ENTRIES_MAX = GROUP_SEND_ENTRIES_MAX };
static const size_t send_bytes_max = 1 << 20; /* entry bytes in one append message */

/* One ready on its way to the disk. What is looked at when it is there, up to append.next, is a line of the cache. */
struct group_append {
    struct worker_job job;
    struct group *g; /* NULL: it ended meanwhile */
    struct worker *w;
    uint64_t sequence;
    struct log_append append;
    struct group_staged *entries; /* of a stalled append; NULL: none */
    uint32_t send_count;
    struct raft_msg send[];
};
enum { SLAB_SENDS = 1, /* a leader has none, a follower mostly one answer; those with more have memory of their own */
       SLAB_BYTES = sizeof(struct group_append) + SLAB_SENDS * sizeof(struct raft_msg) };

void appends_init(struct worker *w)
{
    kv_slab_init(&w->replicas->appends, SLAB_BYTES);
}

static void append_discard(struct worker_job *j)
{
    struct group_append *ga = container_of(j, struct group_append, job);
    staged_end(ga->w, ga->entries);
    if (ga->send_count > SLAB_SENDS) free(ga);
    else kv_slab_give(&ga->w->replicas->appends, ga);
}

static struct group_append *append_make(struct worker *w, uint32_t send_count)
{
    struct group_append *ga = send_count > SLAB_SENDS ? malloc(sizeof *ga + send_count * sizeof *ga->send) : kv_slab_take(&w->replicas->appends);
    if (ga == NULL) abort();
    return ga;
}

void append_free(struct group_append *ga)
{
    worker_job_end(&ga->job);
    append_discard(&ga->job);
}

void appends_orphan(struct group *g)
{
    for (struct worker_job *j = g->w->jobs; j != NULL && g->appends_open > 0; j = j->next) {
        struct group_append *ga = container_of(j, struct group_append, job);
        if (j->discard != append_discard || ga->g != g) continue;
        ga->g = NULL;
        g->appends_open--;
    }
}

static void append_done(struct log_append *a, enum kv_err err);

/* Of many groups each is told in memory that is cold. */
static void fetch_told_next(const struct log_append *a)
{
    if (a->next == NULL || a->next->done != append_done) return;
    const struct group_append *next = container_of(a->next, struct group_append, append);
    if (next->g != NULL) group_prefetch(next->w, next->g);
}

static void append_done(struct log_append *a, enum kv_err err)
{
    struct group_append *ga = container_of(a, struct group_append, append);
    struct group *g = ga->g;
    fetch_told_next(a);
    if (g != NULL && err == KV_OK) {
        g->appends_open--;
        if (g->latest == ga) g->latest = NULL;
        if (ga->append.hard_changed && ga->append.commit > g->commit_synced) g->commit_synced = ga->append.commit;
        raft_durable(g->raft, ga->sequence);
        for (uint32_t i = 0; i < ga->send_count; i++) send_message(g, &ga->send[i]);
        group_stirred(g);
    }
    append_free(ga);
}

/* The core already counts on what it handed out, so it is kept until the log has claimed room.
 * Any other refusal means that this replica stops here (R15). */
void append_offer(struct group *g, struct group_append *ga)
{
    if (g->stalled != NULL) ga->append.is_deferred = false;
    g->stalled = NULL;
    enum kv_err err = store_append(g->w->store, &ga->append);
    if (err == KV_OK) {
        g->latest = ga;
        return;
    }
    if (err == KV_BUSY || err == KV_NO_SPACE) {
        JOURNAL(g->w->journal, store, DEBUG, "append-stalled", "group=%u err=%s", g->id, kv_err_name(err));
        g->stalled = ga;
        return;
    }
    append_free(ga);
    g->appends_open--;
    if (g->w->poisoned) return;
    JOURNAL(g->w->journal, store, ERROR, "append-refused", "group=%u err=%s", g->id, kv_err_name(err));
    g->w->poisoned = true;
    if (g->w->o.stop_wanted != NULL) g->w->o.stop_wanted(g->w->o.context);
}

static bool is_deferred(const struct group *g, const struct raft_write *write)
{
    return !g->w->is_alone && !write->hard_changed && raft_is_holding(g->raft);
}

/* Field by field, where it stays: to copy what was just written field by field waits for all of that. */
static void append_fill(struct log_append *a, const struct group *g, const struct raft_write *write, const struct group_staged *from)
{
    a->done = append_done;
    a->group = g->id;
    a->hard_changed = write->hard_changed || write->append_count > 0;
    a->is_deferred = is_deferred(g, write);
    a->term = write->hard.term;
    a->commit = write->hard.commit;
    a->vote = write->hard.vote;
    a->truncate_from = write->truncate_from;
    a->first = write->append_first;
    a->entries = write->append_count > 0 ? from->entries + (write->append_first - from->first) : NULL;
    a->entry_count = write->append_count;
}

/* What goes to the disk with the append before is told of by that one: several turns pass while the disk works, and of many
 * groups each has little in every one of them. */
static bool joins_latest(struct group *g, const struct raft_write *write, const struct group_staged *from)
{
    struct group_append *ga = g->latest;
    if (ga == NULL || !log_is_open_with(store_log(g->w->store), g->id)) return false;
    struct log_append a;
    append_fill(&a, g, write, from);
    if (!store_append_with(g->w->store, &a, &ga->append)) return false;
    ga->sequence = write->sequence;
    if (a.hard_changed) {
        ga->append.hard_changed = true;
        ga->append.commit = a.commit;
    }
    return true;
}

void persist(struct group *g, const struct raft_write *write, const struct raft_msg *send, uint32_t send_count)
{
    struct group_staged **of = g->incoming != NULL ? &g->incoming : &g->staged, *from = *of;
    if (write->append_count > 0) {
        assert(write->append_first >= from->first && write->append_first + write->append_count <= from->first + from->count);
        staged_resolve(from);
    }
    if (is_deferred(g, write)) g->defers_sync = true;
    if (send_count == 0 && joins_latest(g, write, from)) return;
    struct group_append *ga = append_make(g->w, send_count);
    append_fill(&ga->append, g, write, from);
    ga->g = g;
    ga->w = g->w;
    ga->sequence = write->sequence;
    ga->entries = NULL;
    ga->send_count = send_count;
    if (send_count > 0) memcpy(ga->send, send, send_count * sizeof *ga->send);
    g->appends_open++;
    ga->job.discard = append_discard;
    worker_job_begin(g->w, &ga->job);
    append_offer(g, ga);
    if (g->stalled != NULL && write->append_count > 0) { /* the bytes go along */
        ga->entries = from;
        *of = NULL;
    }
}

struct group_fetch {          /* entries no longer in memory */
    struct group_fetch *next; /* one for a peer: in g->sends */
    struct worker_job job;    /* while the log is read */
    struct log_fetch fetch;
    struct worker *w;
    struct group *g;
    uint32_t id;
    uint64_t life;
    bool is_send, is_read; /* is_read: `fetch` holds what this message and the next ones to that peer need */
    uint64_t used_ns;
    uint64_t apply_to; /* committed when the read began: what lies behind may be truncated meanwhile */
    struct raft_msg message;
};

/* The group that began the call is still here: its memory may hold a later life by now. */
static bool is_alive(const struct worker *w, uint32_t id, uint64_t life)
{
    const struct group *g = worker_group(w, id);
    return g != NULL && g->life == life;
}

static struct group_fetch **sends_find(struct group *g, raft_id to)
{
    struct group_fetch **link = &g->sends;
    while (*link != NULL && (*link)->message.to != to) link = &(*link)->next;
    return link;
}

static void fetch_discard(struct worker_job *j)
{
    struct group_fetch *gf = container_of(j, struct group_fetch, job);
    log_fetch_free(&gf->fetch);
    free(gf);
}

static void sends_drop(struct group_fetch **link)
{
    struct group_fetch *gf = *link;
    *link = gf->next;
    fetch_discard(&gf->job);
}

/* With a backlog on the link, each answer lets one more message follow, so a slow follower's share stays bounded. */
static void send_entries(struct group *g, const struct raft_msg *m, const struct log_entry *entries, uint32_t count)
{
    enum { BACKLOG_BYTES = 4 << 20 };
    uint32_t node = group_node_of(g, m->to);
    peer_send_raft(g->w->peers, node, g->id, m, entries, count);
    if (count < m->entry_count) raft_sent(g->raft, m->to, m->index + 1, count);
    if (peer_backlog(g->w->peers, node) > BACKLOG_BYTES) raft_hold(g->raft, m->to);
}

/* Only within the term it was read in: a leader of another one may have truncated these entries meanwhile. */
static bool send_fetched(struct group *g, struct group_fetch **link, const struct raft_msg *m)
{
    struct group_fetch *gf = *link;
    uint64_t first = m->index + 1, end = gf->fetch.first + gf->fetch.entry_count;
    if (!gf->is_read || m->term != gf->message.term || first < gf->fetch.first || first >= end) return false;
    uint32_t count = m->entry_count < end - first ? m->entry_count : (uint32_t)(end - first);
    send_entries(g, m, gf->fetch.entries + (first - gf->fetch.first), count);
    gf->used_ns = env_now_ns(g->w->env);
    if (first + count == end) sends_drop(link);
    return true;
}

void sends_expire(struct group *g, uint64_t now_ns)
{
    for (struct group_fetch **link = &g->sends; *link != NULL;)
        if ((*link)->is_read && now_ns > (*link)->used_ns + KV_SECONDS(1)) sends_drop(link);
        else link = &(*link)->next;
}

void sends_close(struct group *g)
{
    for (struct group_fetch **link = &g->sends; *link != NULL;)
        if ((*link)->is_read) sends_drop(link);
        else link = &(*link)->next; /* freed when its read ends */
}

static void fetch_done(struct log_fetch *f, enum kv_err err)
{
    struct group_fetch *gf = container_of(f, struct group_fetch, fetch);
    struct group *g = gf->g;
    worker_job_end(&gf->job);
    if (is_alive(gf->w, gf->id, gf->life)) {
        group_touch(g);
        if (gf->is_send) {
            struct group_fetch **link = sends_find(g, gf->message.to);
            assert(*link == gf); /* the only one for its peer */
            /* A leader that lost its term meanwhile may have lost these entries too. */
            gf->is_read = err == KV_OK && g->role == RAFT_LEADER && raft_term_now(g->raft) == gf->message.term;
            if (gf->is_read) {
                gf->used_ns = env_now_ns(g->w->env);
                raft_resume(g->raft, gf->message.to);
                return;
            }
            raft_unreachable(g->raft, gf->message.to);
            *link = gf->next;
        } else {
            g->fetching = false;
            /* A snapshot that is being installed takes the place of all that is applied. */
            if (err == KV_OK && f->first == g->applied + 1 && !g->installing) {
                uint64_t left = gf->apply_to > g->applied ? gf->apply_to - g->applied : 0;
                apply_fetched(g, f->entries, f->entry_count < left ? f->entry_count : (uint32_t)left);
            }
        }
    }
    fetch_discard(&gf->job);
}

bool fetch_start(struct group *g, uint64_t first, const struct raft_msg *message)
{
    struct group_fetch *gf = calloc(1, sizeof *gf);
    if (gf == NULL) return false;
    gf->w = g->w;
    gf->g = g;
    gf->id = g->id;
    gf->life = g->life;
    gf->is_send = message != NULL;
    gf->apply_to = g->apply_to;
    if (message != NULL) {
        gf->message = *message;
        gf->message.runs = NULL;
        gf->next = g->sends;
        g->sends = gf;
    }
    gf->fetch = (struct log_fetch){.done = fetch_done,
                                   .group = g->id,
                                   .first = first,
                                   .bytes_max = message != NULL ? send_bytes_max : GROUP_FETCH_BYTES};
    gf->job.discard = fetch_discard;
    worker_job_begin(g->w, &gf->job);
    log_fetch(store_log(g->w->store), &gf->fetch);
    return true;
}

/* One read at a time for each peer, and what it brought serves the messages behind it. Meanwhile the core holds
 * these entries back, and what it has sent before stays in flight. */
static void send_cold(struct group *g, const struct raft_msg *m)
{
    struct group_fetch **link = sends_find(g, m->to);
    if (*link != NULL && send_fetched(g, link, m)) return;
    bool is_reading = *link != NULL && !(*link)->is_read;
    if (*link != NULL && !is_reading) sends_drop(link);
    if (!is_reading) fetch_start(g, m->index + 1, m);
    raft_sent(g->raft, m->to, m->index + 1, 0);
    raft_hold(g->raft, m->to);
}

void send_message(struct group *g, const struct raft_msg *m)
{
    uint32_t node = group_node_of(g, m->to);
    if (node == 0) return;
    if (m->type == RAFT_SNAPSHOT) g->w->hooks->snapshot_send(g, m->to);
    else peer_send_raft(g->w->peers, node, g->id, m, NULL, 0);
}

/* Mostly all are sent the same entries, which are looked up once. */
void send_appends(struct group *g, const struct raft_msg *send, uint32_t send_count)
{
    struct log_entry entries[SEND_ENTRIES_MAX];
    uint64_t first = 0;
    uint32_t asked = 0, count = 0;
    enum kv_err err = KV_OK;
    for (const struct raft_msg *m = send; m < send + send_count; m++) {
        uint32_t node = group_node_of(g, m->to);
        if (m->entry_count == 0 || node == 0) continue;
        if (!peer_connected(g->w->peers, node)) {
            raft_unreachable(g->raft, m->to);
            continue;
        }
        if (m->index + 1 != first || m->entry_count != asked) {
            first = m->index + 1;
            asked = m->entry_count;
            err = log_cached(store_log(g->w->store), g->id, first, asked < SEND_ENTRIES_MAX ? asked : SEND_ENTRIES_MAX, send_bytes_max, entries, &count);
        }
        if (err == KV_OK) {
            send_entries(g, m, entries, count);
        } else if (err == KV_BUSY) {
            send_cold(g, m);
        } else {
            raft_unreachable(g->raft, m->to);
        }
    }
}
