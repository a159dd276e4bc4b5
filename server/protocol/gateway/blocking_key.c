#include <assert.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/cluster/keyspaces.h"
#include "server/keys/feed/wakeups.h"
#include "server/protocol/gateway/blocking_impl.h"

/* A key has one long poll while clients wait for it. The poll returns whenever the key's version is not the known one,
 * so every change after an attempt began becomes news. Callbacks of requests only take notes; all else happens in
 * blocking_run().
 *
 * Polls must leave room in limit.queue for the commands that could end them. If there are more keys than room, they
 * take turns. A leader that is short of room answers at once, and says when to ask again. */
enum { DEADLINE_MS = 2000, ROOM_MS = 900 /* less than the leader lets a poll wait */ };

/* ---- the table ---- */

static bool blocking_make(struct worker *w)
{
    if (w->blocking != NULL) return true;
    struct blocking *s = w->blocking = calloc(1, sizeof *s);
    if (s == NULL) return false;
    struct kv_list *lists[] = {&s->keys,    &s->due_keys, &s->timed,  &s->resting[0], &s->resting[1], &s->crowded,
                               &s->waiting, &s->due,      &s->trying, &s->probes,     &s->due_probes};
    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++) kv_list_init(lists[i]);
    return true;
}

/* 0: the clients take nothing. */
static uint32_t turn_of(struct blocked_want want)
{
    return want.consumes ? wakeups_turn(want.type, want.group) : 0;
}

static bool is_key(const struct blocked_key *k, uint32_t keyspace, struct kv_slice name, struct blocked_want want)
{
    return k->keyspace == keyspace && kv_slice_eq(k->name, name) && k->want.type == want.type &&
           k->want.consumes == want.consumes && kv_slice_eq(k->want.group, want.group);
}

struct blocked_key *blocked_key_of(struct worker *w, uint32_t keyspace, struct kv_slice name, struct blocked_want want)
{
    if (!blocking_make(w)) return NULL;
    keyspace = keyspaces_first_id(w, keyspace);
    uint64_t hash = kv_hash64(name, (uint64_t)turn_of(want) << 32 | keyspace) | 1;
    struct blocked_key *known = kv_map_get(&w->blocking->by_hash, hash);
    if (known != NULL && is_key(known, keyspace, name, want)) return known;
    struct blocked_key *k = malloc(sizeof *k + name.size + want.group.size);
    if (k == NULL) return NULL;
    *k = (struct blocked_key){.w = w, .keyspace = keyspace, .want = want, .name = kv_slice(k->bytes, name.size)};
    k->want.group.data = k->bytes + name.size;
    if (name.size > 0) memcpy(k->bytes, name.data, name.size);
    if (want.group.size > 0) memcpy(k->bytes + name.size, want.group.data, want.group.size);
    if (known == NULL && kv_map_put(&w->blocking->by_hash, hash, k)) k->hash = hash;
    struct kv_list *lists[] = {&k->links[0], &k->links[1], &k->asks, &k->asks_read, &k->claims};
    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++) kv_list_init(lists[i]);
    kv_list_append(&w->blocking->keys, &k->in_keys);
    return k;
}

static void key_free(struct blocked_key *k)
{
    if (k->hash != 0) kv_map_remove(&k->w->blocking->by_hash, k->hash);
    kv_list_remove(&k->in_keys);
    kv_list_remove(&k->in_due);
    kv_list_remove(&k->in_timed);
    kv_list_remove(&k->in_resting);
    kv_list_remove(&k->in_crowded);
    free(k);
}

bool blocked_key_has_clients(const struct blocked_key *k)
{
    return !kv_list_is_empty(&k->links[0]) || !kv_list_is_empty(&k->links[1]);
}

static bool is_used(const struct blocked_key *k)
{
    return blocked_key_has_clients(k) || k->is_polling || k->is_reading || k->ask_count > 0;
}

void blocked_key_touch(struct blocked_key *k)
{
    if (!kv_list_is_linked(&k->in_due)) kv_list_append(&k->w->blocking->due_keys, &k->in_due);
    worker_turn(k->w);
}

static void key_rest(struct blocked_key *k, uint64_t ns)
{
    k->poll_ns = env_now_ns(k->w->env) + ns;
    kv_list_append(&k->w->blocking->resting[ns > KV_MS(BLOCKING_REST_MS)], &k->in_resting);
}

struct request *blocked_key_request(struct blocked_key *k, enum kv_op op, const struct kv_slice *args, uint32_t count)
{
    struct request *r = request_make(k->w);
    if (r == NULL) return NULL;
    r->body = (struct kv_request){.op = op, .args = args, .arg_count = count};
    r->body.keyspace = keyspaces_current_id(k->w, k->keyspace);
    r->internal = true;
    r->owner = k;
    return r;
}

/* ---- long polls ---- */

static void polled(struct request *r, const struct kv_reply *reply)
{
    struct blocked_key *k = r->owner;
    struct kv_slice value = reply->value;
    struct resp_value type;
    bool is_answered = reply->err == KV_OK && resp_next(&value, 0, &type) == KV_OK;
    bool has_changed = is_answered && kv_version_cmp(reply->version, k->version) != 0;
    uint64_t now_ns = env_now_ns(k->w->env);
    uint64_t invited_ns = k->poll_ns + (is_answered ? KV_MS(reply->retry_after_ms) : 0);
    k->is_polling = false;
    k->w->blocking->polls--;
    if (has_changed) k->version = reply->version;
    else if (now_ns < invited_ns) key_rest(k, invited_ns - now_ns);
    else if (now_ns < k->poll_ns + KV_MS(BLOCKING_REST_MS)) key_rest(k, KV_MS(BLOCKING_REST_MS));
    if (has_changed || reply->err == KV_NO_KEYSPACE) { /* the attempts will report that */
        k->is_worth_trying = !has_changed || type.number == k->want.type || blocked_want_hears_removal(k->want);
        k->news = ++k->w->blocking->clock;
        k->has_sleepers = true;
        k->owes_turn = has_changed && k->is_worth_trying && !blocked_key_has_clients(k);
    }
    blocked_key_touch(k);
}

static void passed(struct request *r, const struct kv_reply *reply)
{
    (void)r, (void)reply; /* the leader passes the turn on by itself, a little later */
}

/* The polls of other nodes take at most half of the queue (feed/key_wait.c), so these always get a quarter. */
static bool has_room(const struct worker *w)
{
    uint64_t quarter = w->config->queue_max / 4;
    return w->blocking->polls < 2 * quarter && w->routing->open.count < 3 * quarter && !w->stopping;
}

/* With `passes`, it only tells the leader that this node does not use its turn. */
static void key_poll(struct blocked_key *k, bool passes)
{
    char epoch[21], index[21], turn[21];
    struct kv_slice args[] = {k->name,
                              kv_slice(epoch, kv_format_i64(k->version.epoch, epoch)),
                              kv_slice(index, kv_format_i64((int64_t)k->version.index, index)),
                              kv_slice(turn, kv_format_i64(turn_of(k->want), turn)),
                              kv_str(passes ? "PASS" : "GROUP"),
                              k->want.group};
    bool has_turns = k->want.consumes;
    if (passes && !has_turns) return;
    bool has_group = k->want.consumes && k->want.type == VALUE_STREAM;
    struct request *r = blocked_key_request(k, KV_OP_KEYWAIT, args, passes ? 5 : has_group ? 6 : has_turns ? 4 : 3);
    if (r == NULL) {
        key_rest(k, KV_MS(BLOCKING_REST_MS));
        return;
    }
    r->body.deadline_ms = DEADLINE_MS;
    r->done = passes ? passed : polled;
    k->is_polling = !passes;
    k->w->blocking->polls += !passes;
    k->poll_ns = worker_event_now_ns(k->w);
    request_start(r);
}

static void key_want_poll(struct blocked_key *k)
{
    if (kv_list_is_linked(&k->in_crowded)) return;
    if (worker_event_now_ns(k->w) < k->room_ns && has_room(k->w)) key_poll(k, false);
    else kv_list_append(&k->w->blocking->crowded, &k->in_crowded);
}

static void admit_crowded(struct worker *w)
{
    for (struct kv_list *at; has_room(w) && (at = kv_list_pop(&w->blocking->crowded)) != NULL;) {
        struct blocked_key *k = container_of(at, struct blocked_key, in_crowded);
        assert(!k->is_polling);
        k->room_ns = worker_event_now_ns(w) + KV_MS(ROOM_MS);
        if (blocked_key_has_clients(k)) key_poll(k, false);
    }
}

/* ---- the loop ---- */

bool blocking_has_work(const struct worker *w)
{
    const struct blocking *s = w->blocking;
    if (s == NULL) return false;
    return !kv_list_is_empty(&s->due_keys) || !kv_list_is_empty(&s->due) || !kv_list_is_empty(&s->due_probes);
}

static void key_run(struct blocked_key *k)
{
    if (!k->w->stopping) blocked_wake(k);
    probes_read(k);
    if (!k->is_polling && !kv_list_is_linked(&k->in_resting) && blocked_key_has_clients(k)) key_want_poll(k);
    else if (!k->is_polling && k->owes_turn && has_room(k->w)) key_poll(k, true);
    k->owes_turn = false;
    if (k->wants_read || k->has_sleepers || !kv_list_is_empty(&k->asks))
        kv_list_append(&k->w->blocking->timed, &k->in_timed);
    else kv_list_remove(&k->in_timed);
    if (!is_used(k)) key_free(k);
}

/* A few passes, so that reads which this node answers itself take no further turn. */
void blocking_run(struct worker *w)
{
    enum { PASSES_MAX = 4 };
    struct blocking *s = w->blocking;
    for (int pass = 0; pass < PASSES_MAX && blocking_has_work(w); pass++) {
        struct kv_list keys;
        kv_list_move(&s->due_keys, &keys);
        for (struct kv_list *at; (at = kv_list_pop(&keys)) != NULL;)
            key_run(container_of(at, struct blocked_key, in_due));
        admit_crowded(w);
        probes_run(s);
        for (struct kv_list *at; (at = kv_list_pop(&s->due)) != NULL;) {
            struct blocked *b = container_of(at, struct blocked, in_state);
            kv_list_append(&s->trying, at);
            b->retry(b);
        }
    }
}

static void end_rests(struct kv_list *resting, uint64_t now_ns)
{
    kv_list_each(at, resting)
    {
        struct blocked_key *k = container_of(at, struct blocked_key, in_resting);
        if (now_ns < k->poll_ns) return;
        kv_list_remove(at);
        blocked_key_touch(k);
    }
}

void blocking_tick(struct worker *w, uint64_t now_ns)
{
    if (w->blocking == NULL) return;
    kv_list_each(at, &w->blocking->waiting)
    {
        struct blocked *b = container_of(at, struct blocked, in_state);
        if (w->stopping || (b->until_ns != 0 && b->until_ns <= now_ns)) b->expire(b);
    }
    kv_list_each(at, &w->blocking->timed)
    {
        struct blocked_key *k = container_of(at, struct blocked_key, in_timed);
        if (!kv_list_is_empty(&k->asks)) k->wants_read = true; /* a claim may be overdue, or an element new */
        blocked_key_touch(k);
    }
    end_rests(&w->blocking->resting[0], now_ns);
    end_rests(&w->blocking->resting[1], now_ns);
    admit_crowded(w);
}

void blocking_free(struct worker *w)
{
    if (w->blocking == NULL) return;
    probes_free(w->blocking);
    kv_list_each(at, &w->blocking->keys) key_free(container_of(at, struct blocked_key, in_keys));
    kv_map_free(&w->blocking->by_hash);
    free(w->blocking);
}
