#include <assert.h>
#include <stdlib.h>

#include "client/base/mutant.h"
#include "server/protocol/gateway/blocking_impl.h"

/* Waiting clients. Invariants:
 * (1) No wake-up is lost: a client has a reason to try while one of its keys has news that is later than the start of
 *     its last attempt, and of the last attempt of another consumer that found that key empty.
 * (2) Consumers of a key take turns in order of arrival. More try at once only if a probe has seen elements for them.
 * (3) Nobody starves. An overdue attempt gives its turn back and adds one, so n stuck clients are passed in log n
 *     steps. Those whose attempt failed, and who need another key too, take turns among themselves.
 * (4) Arrivals and timeouts take constant time, however many wait. */
enum { WAKES_MAX = 64 }; /* for the elements that one probe has seen */

static bool has_news(const struct blocked_key *k, uint64_t since)
{
    return k->is_worth_trying && k->news > since && k->news > k->drained;
}

/* An attempt that was not carried out is due whatever the keys hold: it may have to resolve "$", fetch the recorded
 * reply of a pop, or report an error. */
static void set_failed(struct blocked *b, bool has_failed)
{
    if (b->has_failed == has_failed) return;
    b->has_failed = has_failed;
    for (uint32_t i = 0; i < b->link_count; i++) {
        struct blocked_key *k = b->links[i].key;
        k->failures = has_failed ? k->failures + 1 : k->failures - 1;
    }
}

static void wake(struct blocked *b)
{
    set_failed(b, false);
    b->is_trying = true;
    b->since_ns = worker_event_now_ns(b->w);
    kv_list_append(&b->w->blocking->due, &b->in_state);
}

/* False: a client has to wait for its turn, or to rest. */
static bool wake_in_order(struct blocked_key *k, struct kv_list *links)
{
    uint64_t now_ns = worker_event_now_ns(k->w);
    int64_t turns = 1;
    uint32_t offered = 0;
    bool is_complete = true;
    kv_list_each(at, links)
    {
        struct blocked *b = container_of(at, struct blocked_link, in_key)->client;
        if (b->is_trying) {
            turns += now_ns > b->since_ns + KV_MS(BLOCKING_OVERDUE_MS) ? 1 : -1;
            continue;
        }
        if (!b->has_failed && !has_news(k, b->tried)) continue;
        if (k->want.consumes && turns <= 0) {
            if (k->offer <= 0 || offered++ == WAKES_MAX) return false;
            k->offer -= b->count;
        }
        turns--;
        if (b->has_failed && now_ns < b->since_ns + KV_MS(BLOCKING_REST_MS)) is_complete = false;
        else wake(b);
    }
    return is_complete;
}

void blocked_wake(struct blocked_key *k)
{
    if (k->has_sleepers && (k->failures > 0 || has_news(k, 0))) {
        k->has_sleepers = !wake_in_order(k, &k->links[0]);
        k->has_sleepers |= !wake_in_order(k, &k->links[1]);
    } else {
        k->has_sleepers = false;
    }
    k->offer = 0;
}

void blocked_try(struct blocked *b)
{
    b->tried = b->w->blocking == NULL ? 0 : b->w->blocking->clock;
}

bool blocked_begin(struct blocked *b, uint32_t keyspace, const struct kv_keys *keys)
{
    static const struct kv_version some_version = {0, 1}; /* of a key that was seen to exist: no row has it */
    assert(b->link_count == 0 && !b->has_failed);
    b->links = calloc(keys->count, sizeof *b->links);
    if (b->links == NULL) return false;
    for (; b->link_count < keys->count; b->link_count++) {
        struct blocked_key *k = blocked_key_of(b->w, keyspace, kv_keys_at(keys, b->link_count), b->want);
        if (k == NULL) return false;
        struct blocked_link *link = &b->links[b->link_count];
        *link = (struct blocked_link){.client = b, .key = k};
        if (blocked_want_hears_removal(b->want) && k->version.index == 0) k->version = some_version;
        kv_list_append(&k->links[0], &link->in_key);
    }
    return true;
}

void blocked_rest(struct blocked *b, bool failed)
{
    bool sets_aside = failed && (b->link_count > 1 || b->has_destination);
    b->is_trying = false;
    b->since_ns = worker_event_now_ns(b->w);
    set_failed(b, failed);
    kv_list_append(&b->w->blocking->waiting, &b->in_state);
    for (uint32_t i = 0; i < b->link_count; i++) {
        struct blocked_key *k = b->links[i].key;
        if (sets_aside || b->is_set_aside) kv_list_append(&k->links[sets_aside], &b->links[i].in_key);
        if (!failed && b->want.consumes && k->drained < b->tried) k->drained = b->tried;
        k->has_sleepers |= failed || (has_news(k, b->tried) && !MUTANT(news_during_attempt_lost));
        blocked_key_touch(k);
    }
    b->is_set_aside = sets_aside;
}

void blocked_hurry(struct blocked *b)
{
    wake(b);
    worker_turn(b->w);
}

void blocked_end(struct blocked *b)
{
    set_failed(b, false);
    for (uint32_t i = 0; i < b->link_count; i++) {
        kv_list_remove(&b->links[i].in_key);
        blocked_key_touch(b->links[i].key);
    }
    free(b->links);
    b->links = NULL;
    b->link_count = 0;
    kv_list_remove(&b->in_state);
}

uint32_t blocking_count(const struct worker *w)
{
    uint32_t count = 0;
    if (w->blocking != NULL) kv_list_each(at, &w->blocking->waiting) count++;
    return count;
}
