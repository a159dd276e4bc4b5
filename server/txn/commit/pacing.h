#ifndef SERVER_TXN_PACING_H
#define SERVER_TXN_PACING_H
#include "client/base/list.h"
#include "server/commands/txn/txn_plan.h"

/* Executions run on the event loop. After 20 ms of them, further ones rest for half that time, so that the loop gets to
 * its other work. Cheap and slow executions have a queue each, called a lane, and the lanes rest separately. So a slow
 * script delays cheap executions only by its own run. In each lane, waiting batches run in order of arrival. */
enum txn_lane { TXN_LANE_CHEAP, TXN_LANE_SLOW, TXN_LANES };

/* A habit records how transactions with the same commands and scripts have behaved. It is a hint, and may be lost. */
struct txn_habit {
    uint64_t name;
    bool is_slow;
    uint8_t read_streak; /* So many executions in a row have written nothing. */
};

enum { TXN_HABITS = 512 };
struct txn_pacing {
    struct txn_lane_state {
        uint64_t busy_ns, rest_until_ns;
        struct kv_list turns; /* These batches wait, and the first one runs next. */
        bool was_cut_in;      /* A one-phase batch has run since the last of those. */
    } lanes[TXN_LANES];
    struct txn_habit habits[TXN_HABITS];
};

void txn_pacing_init(struct txn_pacing *p);
void txn_pacing_tick(struct txn_pacing *p);
uint64_t txn_habit_name(const struct txn_plan *plan);
/* Returns the habit with this name. An unknown one counts as slow if the plan has scripts. */
struct txn_habit txn_habit_of(const struct txn_pacing *p, uint64_t name, const struct txn_plan *plan);
/* Charges `lane` with an execution that took from began_ns to now_ns, and notes whether it was slow. */
void txn_pacing_spent(struct txn_pacing *p, enum txn_lane lane, uint64_t name, uint64_t began_ns, uint64_t now_ns);
void txn_habit_note_writes(struct txn_pacing *p, uint64_t name, bool has_written); /* Call txn_pacing_spent() first. */
/* Returns whether an execution may begin. If not, `turn` keeps a place in the lane, and the caller asks again at the
 * lane's rest_until_ns or later. To give up, remove `turn` from its list. */
bool txn_pacing_admits(struct txn_pacing *p, enum txn_lane lane, struct kv_list *turn, uint64_t now_ns);
/* A one-phase batch keeps no place in a lane. Instead, one such batch may run between any two waiting batches. */
bool txn_pacing_may_cut_in(const struct txn_pacing *p, enum txn_lane lane, uint64_t now_ns);
void txn_pacing_cut_in(struct txn_pacing *p, enum txn_lane lane);
#endif
