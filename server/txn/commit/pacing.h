#ifndef SERVER_TXN_PACING_H
#define SERVER_TXN_PACING_H
#include "client/base/list.h"
#include "server/commands/txn/txn_plan.h"

/* Executions run on the event loop. After 20 ms of them, further ones rest for half that time, so that the loop gets to
 * its other work. Cheap and slow executions have a lane each, and rest apart: a slow script delays the cheap ones by
 * its own run, but never puts them behind other slow ones. In each lane, those that had to wait go in turn. */
enum txn_lane { TXN_LANE_CHEAP, TXN_LANE_SLOW, TXN_LANES };

/* What transactions with the same commands and scripts did last time. It is a hint, and may be forgotten. */
struct txn_habit {
    uint64_t name;
    bool is_slow;
    uint8_t read_streak; /* executions in a row that wrote nothing */
};

enum { TXN_HABITS = 512 };
struct txn_pacing {
    struct txn_lane_state {
        uint64_t busy_ns, rest_until_ns;
        struct kv_list turns; /* of those that wait, the next one first */
        bool was_cut_in;      /* since the last turn */
    } lanes[TXN_LANES];
    struct txn_habit habits[TXN_HABITS];
};

void txn_pacing_init(struct txn_pacing *p);
void txn_pacing_tick(struct txn_pacing *p);
uint64_t txn_habit_name(const struct txn_plan *plan);
/* Of an unknown name: slow if the plan has scripts, and without a streak. */
struct txn_habit txn_habit_of(const struct txn_pacing *p, uint64_t name, const struct txn_plan *plan);
/* After an execution that was admitted in `lane`, and took from began_ns to now_ns. */
void txn_pacing_spent(struct txn_pacing *p, enum txn_lane lane, uint64_t name, uint64_t began_ns, uint64_t now_ns);
void txn_habit_note_writes(struct txn_pacing *p, uint64_t name, bool has_written); /* after txn_pacing_spent() */
/* Whether an execution may begin. If not, `turn` keeps its place in the lane until it may; ask again at the lane's
 * rest_until_ns or later. Remove it from that list to give up. */
bool txn_pacing_admits(struct txn_pacing *p, enum txn_lane lane, struct kv_list *turn, uint64_t now_ns);
/* For one-phase batches, which keep no place: one may cut in between any two turns. */
bool txn_pacing_may_cut_in(const struct txn_pacing *p, enum txn_lane lane, uint64_t now_ns);
void txn_pacing_cut_in(struct txn_pacing *p, enum txn_lane lane);
#endif
