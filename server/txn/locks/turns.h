#ifndef SERVER_TXN_TURNS_H
#define SERVER_TXN_TURNS_H
#include "server/replica/group/group.h"

/* A one-phase batch takes no locks, and its entry is void if a write to its keys gets ahead of it. So at the leader,
 * such batches and the other writes to their keys take turns. None of this is needed for correctness.
 * (1) While a batch is wanted, writes and locks on the keys of recent members are held in the lock queue.
 * (2) They are proposed right behind that batch, and the next one waits until they are applied.
 * (3) A partition has one batch under way at a time. */
enum { TURNS_HOT_BITS = 8192 };
struct lock_turns {
    bool is_wanted, is_running; /* set by the scheduler; by the batch */
    bool awaits_room;           /* set by a batch that its keyspace's budget has stopped */
    uint64_t committed_ns;      /* of the last batch that succeeded */
    /* private */
    struct hot_keys { /* a filter of hashes */
        uint64_t bits[TURNS_HOT_BITS / 64];
        uint32_t count;
    } hot[2]; /* the newer ones, the older ones */
    bool *has_news;
    uint64_t used_ns, aged_ns;
    uint64_t barrier; /* the next batch waits until this entry is applied */
    uint64_t told;    /* the applied index at the last news */
    bool has_passed;  /* a write to a hot key was proposed since the barrier was set */
    bool has_held, is_releasing, holds_all;
};

/* Finds or makes them; they end after 200 ms without use. *has_news is set whenever a wanted batch may be able to run,
 * or must give way. NULL: out of memory. */
struct lock_turns *turns_open(struct group *g, bool *has_news);
void turns_heat(struct lock_turns *t, uint64_t hash); /* of a key that a member uses */
bool turns_allow_batch(struct group *g);              /* (2), (3) */
void turns_begin_batch(struct lock_turns *t);
void turns_note_failure(struct lock_turns *t, bool holds_all); /* holds_all: the next batch holds back every write */
void turns_release(struct group *g);                           /* proposes the writes that are held */
uint64_t turns_last_index(struct group *g);                    /* of the entries proposed */

/* For the lock queue. It asks turns_hold() last, with the hashes of a write's keys. */
bool turns_hold(struct group *g, const uint64_t *hashes, uint32_t count);
/* Returns whether a batch is waiting that may need one of these keys. */
bool turns_want(const struct group *g, const uint64_t *hashes, uint32_t count);
void turns_note_applied(struct group *g);
bool turns_offer_room(struct group *g); /* true: a batch has waited for room, and may try again */
void turns_reset(struct group *g); /* leadership is lost, or the range is about to change */
void turns_tick(struct group *g, uint64_t now_ns);
#endif
