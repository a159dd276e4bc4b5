#include "server/gateway/blocking.h"

#include <assert.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "client/base/text.h"
#include "client/wire/resp.h"

/* No wakeup is lost: a link records the version that was known before its client's last attempt began, and the poll
 * returns whenever the key's version is not the known one. So any change after an attempt leads to another. */
enum { DEADLINE_MS = 2000, REST_MS = 30 };

struct blocked_key {
    struct worker *w;
    struct kv_list in_keys, in_due, links;
    uint64_t hash; /* in by_hash; 0: a collision left it out */
    uint32_t keyspace;
    struct kv_version version; /* {0,0}: missing, or not known yet */
    enum value_type type;
    bool is_polling;
    uint64_t poll_ns; /* when the last poll began; the next one after a failure */
    bool is_resting;
    struct kv_slice name;
    uint8_t bytes[];
};

struct blocked_link {
    struct kv_list in_key;
    struct blocked *client;
    struct blocked_key *key;
    struct kv_version tried;
};

struct blocking { /* worker.blocking; made when the first client waits */
    struct kv_map by_hash;
    struct kv_list keys, due_keys;
    struct kv_list waiting, due, trying; /* clients */
};

static const struct kv_version no_version = {UINT32_MAX, UINT64_MAX};
static const struct kv_version some_version = {0, 1}; /* of a key that was seen to exist: no row has it */

/* ---- keys ---- */

static void key_touch(struct blocked_key *k)
{
    if (!kv_list_is_linked(&k->in_due)) kv_list_append(&k->w->blocking->due_keys, &k->in_due);
    worker_turn(k->w);
}

static struct blocked_key *key_of(struct worker *w, uint32_t keyspace, struct kv_slice name)
{
    uint64_t hash = kv_hash64(name, keyspace) | 1;
    struct blocked_key *known = kv_map_get(&w->blocking->by_hash, hash);
    if (known != NULL && known->keyspace == keyspace && kv_slice_eq(known->name, name)) return known;
    struct blocked_key *k = malloc(sizeof *k + name.size);
    if (k == NULL) return NULL;
    *k = (struct blocked_key){.w = w, .keyspace = keyspace, .name = kv_slice(k->bytes, name.size)};
    if (name.size > 0) memcpy(k->bytes, name.data, name.size);
    if (known == NULL && kv_map_put(&w->blocking->by_hash, hash, k)) k->hash = hash;
    kv_list_init(&k->links);
    kv_list_append(&w->blocking->keys, &k->in_keys);
    return k;
}

static void key_free(struct blocked_key *k)
{
    if (k->hash != 0) kv_map_remove(&k->w->blocking->by_hash, k->hash);
    kv_list_remove(&k->in_keys);
    kv_list_remove(&k->in_due);
    free(k);
}

static void key_rest(struct blocked_key *k)
{
    k->is_resting = true;
    k->poll_ns = env_now_ns(k->w->env) + KV_MS(REST_MS);
}

static void polled(struct request *r, const struct kv_reply *reply)
{
    struct blocked_key *k = r->owner;
    struct kv_slice value = reply->value;
    struct resp_value type;
    k->is_polling = false;
    if (reply->err == KV_NO_KEYSPACE) { /* the attempts will report it */
        kv_list_each(at, &k->links) container_of(at, struct blocked_link, in_key)->client->hears_removal = true;
        k->version.index++;
    }
    bool is_answered = reply->err == KV_OK && resp_next(&value, 0, &type) == KV_OK;
    bool is_news = is_answered && kv_version_cmp(reply->version, k->version) != 0;
    if (is_news) {
        k->version = reply->version;
        k->type = (enum value_type)type.number;
    } else if (env_now_ns(k->w->env) < k->poll_ns + KV_MS(REST_MS)) {
        key_rest(k);
    }
    key_touch(k);
}

static void key_poll(struct blocked_key *k)
{
    char epoch[21], index[21];
    struct kv_slice args[] = {k->name, kv_slice(epoch, kv_format_i64(k->version.epoch, epoch)),
                              kv_slice(index, kv_format_i64((int64_t)k->version.index, index))};
    /* Polls leave half of limit.queue to the commands that could end them. */
    bool has_room = k->w->routing->open.count < k->w->config->queue_max / 2 && !k->w->stopping;
    struct request *r = has_room ? request_make(k->w) : NULL;
    if (r == NULL) {
        key_rest(k);
        return;
    }
    r->body = (struct kv_request){.op = KV_OP_KEYWAIT, .args = args, .arg_count = 3, .keyspace = k->keyspace};
    r->body.deadline_ms = DEADLINE_MS;
    r->internal = true;
    r->done = polled;
    r->owner = k;
    k->is_polling = true;
    k->poll_ns = worker_event_now_ns(k->w);
    request_start(r);
}

/* ---- clients ---- */

/* An attempt that was not carried out is due whatever the key holds: it may have to resolve "$", fetch the recorded
 * reply of a pop, or report an error. */
static bool is_woken(const struct blocked_link *link)
{
    const struct blocked_key *k = link->key;
    if (kv_version_cmp(link->tried, no_version) == 0) return true;
    return kv_version_cmp(link->tried, k->version) != 0 &&
           (k->type == link->client->type || link->client->hears_removal);
}

static void wake(struct blocked *b)
{
    b->is_trying = true;
    for (uint32_t i = 0; i < b->link_count; i++) b->links[i].tried = b->links[i].key->version;
    kv_list_append(&b->w->blocking->due, &b->in_state);
}

/* A client may fail for as long as another of its keys has no majority. Such clients take turns among themselves. */
static void key_wake(struct blocked_key *k)
{
    bool is_turn_taken[2] = {false, false};
    kv_list_each(at, &k->links)
    {
        struct blocked_link *link = container_of(at, struct blocked_link, in_key);
        struct blocked *b = link->client;
        bool *is_taken = &is_turn_taken[b->is_set_aside];
        if (!b->is_trying && is_woken(link) && !(*is_taken && b->takes_turns)) wake(b);
        if (b->is_trying && b->takes_turns) *is_taken = true;
    }
}

static bool blocking_make(struct worker *w)
{
    if (w->blocking != NULL) return true;
    struct blocking *s = w->blocking = calloc(1, sizeof *s);
    if (s == NULL) return false;
    struct kv_list *lists[] = {&s->keys, &s->due_keys, &s->waiting, &s->due, &s->trying};
    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++) kv_list_init(lists[i]);
    return true;
}

bool blocked_begin(struct blocked *b, uint32_t keyspace, const struct kv_keys *keys)
{
    assert(b->link_count == 0);
    b->links = blocking_make(b->w) ? calloc(keys->count, sizeof *b->links) : NULL;
    if (b->links == NULL) return false;
    for (; b->link_count < keys->count; b->link_count++) {
        struct blocked_key *k = key_of(b->w, keyspace, kv_keys_at(keys, b->link_count));
        if (k == NULL) return false;
        struct blocked_link *link = &b->links[b->link_count];
        *link = (struct blocked_link){.client = b, .key = k};
        if (b->hears_removal && k->version.index == 0) link->tried = k->version = some_version;
        kv_list_append(&k->links, &link->in_key);
    }
    blocked_rest(b, false);
    return true;
}

void blocked_rest(struct blocked *b, bool failed)
{
    b->is_trying = false;
    b->is_set_aside = failed && (b->link_count > 1 || b->has_destination);
    kv_list_append(&b->w->blocking->waiting, &b->in_state);
    for (uint32_t i = 0; i < b->link_count; i++) {
        struct blocked_link *link = &b->links[i];
        if (failed) link->tried = no_version;
        if (b->is_set_aside) kv_list_append(&link->key->links, &link->in_key);
        if (!failed) key_touch(link->key);
        else if (!link->key->is_resting) key_rest(link->key); /* a later tick touches it, so attempts do not spin */
    }
}

void blocked_hurry(struct blocked *b)
{
    wake(b);
    worker_turn(b->w);
}

void blocked_end(struct blocked *b)
{
    for (uint32_t i = 0; i < b->link_count; i++) {
        kv_list_remove(&b->links[i].in_key);
        key_touch(b->links[i].key);
    }
    free(b->links);
    b->links = NULL;
    b->link_count = 0;
    kv_list_remove(&b->in_state);
}

/* ---- the loop ---- */

bool blocking_has_work(const struct worker *w)
{
    return w->blocking != NULL && !(kv_list_is_empty(&w->blocking->due_keys) && kv_list_is_empty(&w->blocking->due));
}

void blocking_run(struct worker *w)
{
    if (!blocking_has_work(w)) return;
    struct blocking *s = w->blocking;
    struct kv_list keys;
    kv_list_move(&s->due_keys, &keys);
    for (struct kv_list *at; (at = kv_list_pop(&keys)) != NULL;) {
        struct blocked_key *k = container_of(at, struct blocked_key, in_due);
        if (!w->stopping) key_wake(k);
        if (k->is_polling) continue;
        if (kv_list_is_empty(&k->links)) key_free(k);
        else if (!k->is_resting) key_poll(k);
    }
    for (struct kv_list *at; (at = kv_list_pop(&s->due)) != NULL;) {
        struct blocked *b = container_of(at, struct blocked, in_state);
        kv_list_append(&s->trying, at);
        b->retry(b);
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
    kv_list_each(at, &w->blocking->keys)
    {
        struct blocked_key *k = container_of(at, struct blocked_key, in_keys);
        if (!k->is_resting || now_ns < k->poll_ns) continue;
        k->is_resting = false;
        key_touch(k);
    }
}

uint32_t blocking_count(const struct worker *w)
{
    uint32_t count = 0;
    if (w->blocking != NULL) kv_list_each(at, &w->blocking->waiting) count++;
    return count;
}

void blocking_free(struct worker *w)
{
    if (w->blocking == NULL) return;
    kv_list_each(at, &w->blocking->keys) key_free(container_of(at, struct blocked_key, in_keys));
    kv_map_free(&w->blocking->by_hash);
    free(w->blocking);
}
