#include "server/txn/locks/turns.h"

#include <stdlib.h>

#include "server/replica/group/group.h"
#include "server/txn/locks/locks.h"

enum { LINGER_MS = 200, HOT_KEYS_MAX = TURNS_HOT_BITS / 16 };

struct lock_turns *turns_open(struct group *g, bool *has_news)
{
    struct group_locks *l = locks_of(g);
    if (l->turns == NULL) l->turns = calloc(1, sizeof *l->turns);
    if (l->turns == NULL) return NULL;
    l->turns->has_news = has_news;
    l->turns->used_ns = worker_event_now_ns(g->w);
    g->is_unlocked = false;
    return l->turns;
}

static void tell(struct group *g)
{
    *g->locks->turns->has_news = true;
    worker_turn(g->w);
}

static bool has_bit(const struct hot_keys *hot, uint64_t hash)
{
    return (hot->bits[hash % TURNS_HOT_BITS / 64] >> hash % 64 & 1) != 0;
}

static void age(struct lock_turns *t, uint64_t now_ns)
{
    t->hot[1] = t->hot[0];
    t->hot[0] = (struct hot_keys){0};
    t->aged_ns = now_ns;
}

void turns_heat(struct lock_turns *t, uint64_t hash)
{
    if (has_bit(&t->hot[0], hash)) return;
    t->hot[0].bits[hash % TURNS_HOT_BITS / 64] |= UINT64_C(1) << hash % 64;
    t->hot[0].count++;
}

uint64_t turns_last_index(struct group *g)
{
    struct raft_status status;
    raft_status(g->raft, env_now_ns(g->w->env), &status);
    return status.last;
}

bool turns_allow_batch(struct group *g)
{
    struct lock_turns *t = g->locks->turns;
    if (t->is_running || t->awaits_room) return false;
    if (t->has_passed) t->barrier = turns_last_index(g);
    t->has_passed = false;
    return g->applied >= t->barrier && group_has_caught_up(g);
}

void turns_begin_batch(struct lock_turns *t)
{
    assert(!t->is_running);
    if (t->hot[0].count > HOT_KEYS_MAX) age(t, t->used_ns);
    t->holds_all = false;
}

void turns_note_failure(struct lock_turns *t, bool holds_all)
{
    t->has_passed = true; /* the batch's own entry may still be in the log */
    t->holds_all |= holds_all;
}

void turns_release(struct group *g)
{
    struct lock_turns *t = g->locks->turns;
    if (!t->has_held) return;
    t->has_held = false;
    t->is_releasing = true;
    locks_wake(g);
    t->is_releasing = false;
}

static bool has_hot_key(const struct lock_turns *t, const uint64_t *hashes, uint32_t count)
{
    bool is_hot = t->holds_all;
    for (uint32_t i = 0; i < count && !is_hot; i++)
        is_hot = has_bit(&t->hot[0], hashes[i]) || has_bit(&t->hot[1], hashes[i]);
    return is_hot;
}

bool turns_want(const struct group *g, const uint64_t *hashes, uint32_t count)
{
    const struct lock_turns *t = g->locks->turns;
    return t != NULL && t->is_wanted && has_hot_key(t, hashes, count);
}

bool turns_hold(struct group *g, const uint64_t *hashes, uint32_t count)
{
    struct lock_turns *t = g->locks->turns;
    if (t == NULL || !has_hot_key(t, hashes, count)) return false;
    bool holds = t->is_wanted && !t->is_releasing;
    if (holds && !t->has_held) tell(g);
    t->has_held |= holds;
    t->has_passed |= !holds;
    return holds;
}

void turns_note_applied(struct group *g)
{
    struct lock_turns *t = g->locks->turns;
    if (t == NULL || !t->is_wanted || t->told == g->applied) return;
    t->told = g->applied;
    tell(g);
}

bool turns_offer_room(struct group *g)
{
    struct lock_turns *t = g->locks->turns;
    if (t == NULL || !t->awaits_room) return false;
    t->awaits_room = false;
    tell(g);
    return true;
}

void turns_reset(struct group *g)
{
    struct lock_turns *t = g->locks->turns;
    if (t == NULL) return;
    if (t->is_wanted) tell(g);
    t->is_wanted = t->has_held = t->has_passed = t->awaits_room = false;
    t->barrier = 0; /* that entry may be truncated */
}

void turns_tick(struct group *g, uint64_t now_ns)
{
    struct lock_turns *t = g->locks->turns;
    if (t == NULL || t->is_wanted || t->is_running || t->has_held) return;
    if (t->aged_ns + KV_MS(LINGER_MS) <= now_ns) age(t, now_ns);
    if (now_ns < t->used_ns + KV_MS(LINGER_MS)) return;
    free(t);
    g->locks->turns = NULL;
}
