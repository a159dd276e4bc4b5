#ifndef SERVER_GROUP_CLOCK_RESET_H
#define SERVER_GROUP_CLOCK_RESET_H
#include "server/replica/group/hooks.h"
#include "server/request/handler.h"

/* Sets back a group clock that a wrong wall clock has pushed ahead. The leader holds writes back and stops the clock,
 * and then logs the steps of commands/clock_step.h:
 *
 *   DRAINING -> KEYS -> RECORDS -> SETTING -> COMMITTING
 *
 * (1) No key that has expired returns: all are deleted first.
 * (2) Replicas drop old dedup records at different times, so those that would revive are deleted first.
 * (3) No entry behind the last step has a stamp of the old clock (group_propose.c).
 * A change of leader or range ends it. Each step is harmless by itself, so it can begin again. A node resets one
 * partition at a time. */
enum clock_reset_phase { RESET_NONE, RESET_DRAINING, RESET_KEYS, RESET_RECORDS, RESET_SETTING, RESET_COMMITTING };

struct clock_reset {
    enum clock_reset_phase phase;
    uint32_t group, range_epoch;
    uint64_t life, term; /* of that group */
    uint64_t serial;     /* of this reset */
    uint64_t index;      /* of its latest entry */
    uint64_t until_ns;   /* it fails without progress */
    uint32_t page_rows;
    bool is_scanning;
    struct kv_key from;  /* of the next page */
    const char *failure; /* why the last one failed, until its group is asked again */

    uint64_t watch_ns;
    uint32_t lead_s; /* of the group clock here that is furthest ahead; 0: none is by much */
};

struct command;
struct exec;
/* KVCLOCK partition [RESET] replies how far the partition's clock is ahead, or 0. RESET begins to set it back, and
 * the caller asks again until the reply is 0. */
enum route_choice clock_reset_route(struct request *r, const struct kv_key_rule *rule, struct partition **out);
void clock_reset_refuse_step(struct request *r); /* nobody may send a CLOCKSTEP */
void clock_reset_tick(struct worker *w, uint64_t now_ns);
uint32_t clock_reset_lead_s(const struct worker *w);
enum kv_err clock_reset_apply(struct group *g, const struct command *c, struct exec *x); /* as exec_run() */
/* op_handler.before_propose. A merge takes the later clock, so it is refused if only one side's is far ahead. */
bool clock_reset_before_absorb(struct group *g, struct request *r, struct kv_buf *argument);

enum clock_fence clock_reset_fence(const struct group *g);
#endif
