#include <stdlib.h>

#include "client/base/text.h"
#include "server/cluster/keyspaces.h"
#include "server/core/feature.h"
#include "server/core/members.h"
#include "server/pubsub/changes_impl.h"
#include "server/pubsub/pubsub.h"
#include "server/request/access/access.h"
#include "server/request/request.h"

/* A node keeps one poll open at each other node, and reads its own log directly. The records go to its clients. */
enum {
    RETRY_MS = 100,
    PREPARED_MS = 2 * CHANGES_DEADLINE_MS,
    DOUBT_MS = 2000 /* a source that is out of reach may still apply writes: caches are flushed this often */
};

struct source {
    struct kv_list link;
    uint32_t node;
    struct change_cursor cursor; /* its interests are those last asked for */
    uint32_t confirmed;          /* interests that it records for this reader */
    uint64_t poll;               /* the number of the last poll; replies to earlier ones are ignored */
    bool is_polled, is_lost;
    uint64_t retry_ns;
    /* These number the latest barrier that needs it, the latest before its last poll, and the latest passed. */
    uint64_t raised, asked, passed;
};

static struct source *source_find(const struct changes *c, uint32_t node)
{
    kv_list_each(at, &c->sources)
    {
        if (container_of(at, struct source, link)->node == node) return container_of(at, struct source, link);
    }
    return NULL;
}

static bool is_settled(const struct changes *c, uint32_t node, uint32_t interests)
{
    const struct source *s = source_find(c, node);
    return s != NULL && (s->is_lost || (interests & ~s->confirmed) == 0);
}

/* ---- records ---- */

/* The node that has recorded the event may not have heard yet that a restore gave the keyspace its number. */
static void event_deliver(struct worker *w, uint32_t source, struct change_record record)
{
    uint32_t keyspace = keyspaces_current_id(w, record.keyspace);
    if (record.place == KV_DATABASE_NONE) record.place = keyspaces_database(w, keyspace);
    if (!keyspaces_is_hidden(w, keyspace)) notify_deliver(w, source, &record);
}

static void deliver(struct worker *w, uint32_t source, const struct change_record *record)
{
    struct pubsub_change m = {.message = {.keyspace = keyspaces_first_id(w, record->keyspace), .payload = record->data},
                              .partition = record->place,
                              .index = record->index,
                              .is_flush = record->kind == CHANGE_FLUSH};
    switch (record->kind) {
    case CHANGE_EVENT: event_deliver(w, source, *record); break;
    case CHANGE_KEY:
        pubsub_deliver_to(w, PUBSUB_KEY, record->data, &m);
        pubsub_deliver_by_prefix(w, record->data, &m);
        break;
    case CHANGE_FLUSH: pubsub_deliver_to(w, PUBSUB_FLUSHES, kv_str(PUBSUB_FLUSHES_NAME), &m); break;
    case CHANGE_COMMAND: pubsub_deliver_to(w, PUBSUB_COMMANDS, kv_str(PUBSUB_COMMANDS_NAME), &m); break;
    case CHANGE_KINDS: break;
    }
}

static void flush_caches(struct worker *w)
{
    deliver(w, w->node_id, &(struct change_record){.kind = CHANGE_FLUSH});
}

static void source_lost(struct worker *w, struct source *s)
{
    if (!s->is_lost) flush_caches(w);
    s->is_lost = true;
    s->confirmed = 0;
    s->retry_ns = env_now_ns(w->env) + KV_MS(RETRY_MS);
}

static void page_came(struct worker *w, struct source *s, struct kv_slice page)
{
    struct change_cursor next;
    bool is_complete = page.size < CHANGES_PAGE_BYTES;
    if (!change_cursor_take(&page, &next)) {
        source_lost(w, s);
        return;
    }
    bool has_gap = next.stream != s->cursor.stream;
    if (has_gap && s->cursor.stream != 0) JOURNAL(w->journal, peer, WARN, "changes-missed", "node=%u", s->node);
    s->cursor.stream = next.stream;
    s->cursor.offset = next.offset;
    for (struct change_record record; change_record_take(&page, &record);) deliver(w, s->node, &record);
    if (has_gap || (next.interests & ~s->confirmed & CHANGES_KEYS) != 0) flush_caches(w);
    s->confirmed = next.interests;
    s->is_lost = false;
    if (is_complete) s->passed = s->asked;
}

/* The page that answers the next poll has all that the barriers so far wait for. */
static void note_asking(struct source *s)
{
    s->asked = s->raised;
    s->cursor.is_urgent = s->passed < s->raised;
}

/* ---- polling ---- */

static void polled(struct request *r, const struct kv_reply *reply)
{
    struct source *s = r->owner;
    if (r->owner_id != s->poll) return;
    s->is_polled = false;
    if (reply->err == KV_CLOSED && reply->node == r->w->node_id) return; /* this node is ending */
    if (reply->err == KV_OK) page_came(r->w, s, reply->value);
    else source_lost(r->w, s);
    worker_turn(r->w);
}

/* A poll is never sent again, so it keeps no arguments. */
static void poll_send(struct worker *w, struct source *s)
{
    char self[21];
    uint8_t cursor[CHANGE_CURSOR_BYTES];
    note_asking(s);
    change_cursor_put(&s->cursor, cursor);
    struct kv_slice args[] = {kv_str(PUBSUB_FORM_CHANGES), kv_slice(self, kv_format_i64(w->node_id, self)),
                              kv_slice(cursor, sizeof cursor)};
    struct request *r = request_make(w);
    s->poll++;
    s->is_polled = r != NULL;
    if (r == NULL) {
        source_lost(w, s);
        return;
    }
    r->body = (struct kv_request){.op = KV_OP_KVRELAY, .args = args, .arg_count = 3, .keyspace = KV_KEYSPACE_DEFAULT};
    r->partition = UINT32_MAX;
    request_set_timeout(r, KV_MS(CHANGES_DEADLINE_MS));
    r->done = polled;
    r->owner = s;
    r->owner_id = s->poll;
    if (peer_forward(w->peers, s->node, r) == KV_OK) r->body.arg_count = 0;
    else request_fail(r, KV_UNAVAILABLE, NULL);
}

static void read_own_log(struct worker *w, struct source *s)
{
    struct kv_buf page = {0};
    note_asking(s);
    if (change_log_read(w, &s->cursor, &page)) {
        page_came(w, s, kv_buf_slice(&page));
        worker_turn(w); /* there may be another page */
    }
    kv_buf_free(&page);
}

/* Polls still refer to a source that is no longer followed, so it is only reset. */
static void follow(struct worker *w, uint32_t node, uint32_t interests, uint64_t now_ns)
{
    struct source *s = source_find(w->changes, node);
    if (interests == 0) {
        if (s != NULL) *s = (struct source){.link = s->link, .node = node, .poll = s->poll + 1};
        return;
    }
    if (s == NULL) {
        s = calloc(1, sizeof *s);
        if (s == NULL) return;
        s->node = node;
        kv_list_append(&w->changes->sources, &s->link);
    }
    bool has_changed = interests != s->cursor.interests;
    s->cursor.interests = interests;
    s->confirmed &= interests;
    bool is_awaited = s->is_polled && !s->is_lost && !s->cursor.is_urgent && s->passed < s->raised;
    if (node == w->node_id) read_own_log(w, s);
    else if (has_changed || is_awaited || (!s->is_polled && now_ns >= s->retry_ns)) poll_send(w, s);
}

static void follow_nodes(struct worker *w, uint64_t now_ns)
{
    uint32_t interests = w->changes->interests;
    const struct nodes_entry *n;
    follow(w, w->node_id, interests, now_ns);
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++)
        if (n->id != w->node_id) follow(w, n->id, n->state == KV_NODE_REMOVED ? 0 : interests, now_ns);
}

static uint32_t interests_of_clients(const struct worker *w)
{
    return w->changes->prepared | (notify_has_listener(w) ? CHANGES_EVENTS : 0U) |
           (pubsub_topics(w, PUBSUB_FLUSHES) > 0 ? CHANGES_KEYS : 0U) |
           (pubsub_topics(w, PUBSUB_COMMANDS) > 0 ? CHANGES_COMMANDS : 0U);
}

static void wake_waiters(struct changes *c)
{
    struct kv_list due;
    kv_list_move(&c->waiters, &due);
    for (struct kv_list *at; (at = kv_list_pop(&due)) != NULL;) {
        struct changes_waiter *waiter = container_of(at, struct changes_waiter, link);
        waiter->wake(waiter);
    }
}

void changes_run(struct worker *w)
{
    struct changes *c = w->changes;
    if ((w->changes_wanted | c->interests) == 0) return;
    uint64_t now_ns = env_now_ns(w->env);
    if (c->interests != 0) follow_nodes(w, now_ns);
    change_log_run(w, now_ns);
}

/* ---- clients ---- */

bool changes_prepare(struct worker *w, enum change_interest interest)
{
    struct changes *c = w->changes;
    const struct nodes_entry *n;
    c->prepared |= interest;
    c->prepared_until_ns = env_now_ns(w->env) + KV_MS(PREPARED_MS);
    c->interests |= interest;
    worker_turn(w);
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++)
        if (n->state != KV_NODE_REMOVED && !is_settled(c, n->id, interest)) return false;
    return is_settled(c, w->node_id, interest);
}

void changes_wait(struct worker *w, struct changes_waiter *waiter)
{
    kv_list_append(&w->changes->waiters, &waiter->link);
}

/* A node below level 7 would hold an urgent poll like any other. */
void changes_raise_barrier(struct worker *w, struct changes_barrier *b, uint32_t node)
{
    struct changes *c = w->changes;
    if ((c->interests & CHANGES_KEYS) == 0 || feature_level(w) < FEATURE_LEVEL_TOP) return;
    b->node = b->number == 0 || b->node == node ? node : CHANGES_ALL_NODES;
    b->number = ++c->barriers;
    kv_list_each(at, &c->sources)
    {
        struct source *s = container_of(at, struct source, link);
        if (node == CHANGES_ALL_NODES || s->node == node) s->raised = b->number;
    }
}

/* The caches have been flushed for a source that is lost. */
bool changes_have_passed(const struct worker *w, struct changes_barrier b)
{
    kv_list_each(at, &w->changes->sources)
    {
        const struct source *s = container_of(at, struct source, link);
        bool is_needed = (b.node == CHANGES_ALL_NODES || s->node == b.node) && s->cursor.interests != 0;
        if (is_needed && !s->is_lost && s->passed < b.number && s->passed < s->raised) return false;
    }
    return true;
}

static void doubt_lost_sources(struct worker *w, uint64_t now_ns)
{
    if (now_ns < w->changes->doubt_ns) return;
    w->changes->doubt_ns = now_ns + KV_MS(DOUBT_MS);
    kv_list_each(at, &w->changes->sources)
    {
        if (container_of(at, struct source, link)->is_lost) flush_caches(w);
    }
}

/* No record tells of a keyspace that was dropped, or that a client may no longer read. */
static void recheck_clients(struct worker *w)
{
    struct changes *c = w->changes;
    uint32_t count;
    uint64_t directory;
    (void)keyspaces_all(w, &count, &directory);
    if (directory == c->directory && access_serial(w) == c->access_serial) return;
    c->directory = directory;
    c->access_serial = access_serial(w);
    struct pubsub_change recheck = {.is_flush = true, .is_recheck = true};
    pubsub_deliver_to(w, PUBSUB_FLUSHES, kv_str(PUBSUB_FLUSHES_NAME), &recheck);
}

void changes_tick(struct worker *w, uint64_t now_ns)
{
    struct changes *c = w->changes;
    if (now_ns >= c->prepared_until_ns) c->prepared = 0;
    bool was_following = c->interests != 0;
    c->interests = interests_of_clients(w);
    if (was_following && c->interests == 0) follow_nodes(w, now_ns);
    if ((c->interests & CHANGES_KEYS) != 0) recheck_clients(w);
    doubt_lost_sources(w, now_ns);
    wake_waiters(c);
}

bool changes_init(struct worker *w)
{
    struct changes *c = w->changes = calloc(1, sizeof *c);
    if (c == NULL) return false;
    kv_list_init(&c->readers);
    kv_list_init(&c->sources);
    kv_list_init(&c->waiters);
    return true;
}

void changes_free(struct worker *w)
{
    if (w->changes == NULL) return;
    change_log_free(w);
    kv_list_each(at, &w->changes->sources) free(container_of(at, struct source, link));
    events_release(&w->changes->events);
    kv_buf_free(&w->changes->event);
    kv_buf_free(&w->changes->channel);
    free(w->changes);
}
