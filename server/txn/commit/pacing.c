#include "server/txn/commit/pacing.h"

#include "client/base/hash.h"
#include "client/env/env.h"

enum { BUSY_MS_MAX = 20, SLOW_MS = 5 };

void txn_pacing_init(struct txn_pacing *p)
{
    for (int lane = 0; lane < TXN_LANES; lane++) kv_list_init(&p->lanes[lane].turns);
}

void txn_pacing_tick(struct txn_pacing *p)
{
    for (int lane = 0; lane < TXN_LANES; lane++) p->lanes[lane].busy_ns = 0;
}

uint64_t txn_habit_name(const struct txn_plan *plan)
{
    uint64_t name = 1;
    for (uint32_t i = 0; i < plan->body.command_count; i++) {
        const struct kv_txn_command *c = &plan->body.commands[i];
        name = kv_hash64(kv_op_is_script(c->op) ? c->args[0] : kv_str(""), name + c->op);
    }
    return name;
}

struct txn_habit txn_habit_of(const struct txn_pacing *p, uint64_t name, const struct txn_plan *plan)
{
    const struct txn_habit *known = &p->habits[name % TXN_HABITS];
    return known->name == name ? *known : (struct txn_habit){.name = name, .is_slow = plan->finds_keys};
}

static void charge(struct txn_lane_state *lane, uint64_t spent_ns, uint64_t now_ns)
{
    lane->busy_ns += spent_ns;
    if (lane->busy_ns < KV_MS(BUSY_MS_MAX)) return;
    lane->rest_until_ns = now_ns + lane->busy_ns / 2;
    lane->busy_ns = 0;
}

void txn_pacing_spent(struct txn_pacing *p, enum txn_lane lane, uint64_t name, uint64_t began_ns, uint64_t now_ns)
{
    struct txn_habit *habit = &p->habits[name % TXN_HABITS];
    if (habit->name != name) *habit = (struct txn_habit){.name = name};
    habit->is_slow = now_ns - began_ns >= KV_MS(SLOW_MS);
    charge(&p->lanes[lane], now_ns - began_ns, now_ns);
    if (habit->is_slow && lane != TXN_LANE_SLOW) charge(&p->lanes[TXN_LANE_SLOW], now_ns - began_ns, now_ns);
}

void txn_habit_note_writes(struct txn_pacing *p, uint64_t name, bool has_written)
{
    struct txn_habit *habit = &p->habits[name % TXN_HABITS];
    if (habit->name != name) return;
    if (has_written) habit->read_streak = 0;
    else if (habit->read_streak < UINT8_MAX) habit->read_streak++;
}

bool txn_pacing_admits(struct txn_pacing *p, enum txn_lane lane, struct kv_list *turn, uint64_t now_ns)
{
    struct txn_lane_state *l = &p->lanes[lane];
    if (l->rest_until_ns <= now_ns && (kv_list_is_empty(&l->turns) || l->turns.next == turn)) {
        kv_list_remove(turn);
        l->was_cut_in = false;
        return true;
    }
    if (!kv_list_is_linked(turn)) kv_list_append(&l->turns, turn);
    return false;
}

bool txn_pacing_may_cut_in(const struct txn_pacing *p, enum txn_lane lane, uint64_t now_ns)
{
    const struct txn_lane_state *l = &p->lanes[lane];
    return l->rest_until_ns <= now_ns && (kv_list_is_empty(&l->turns) || !l->was_cut_in);
}

void txn_pacing_cut_in(struct txn_pacing *p, enum txn_lane lane)
{
    p->lanes[lane].was_cut_in = true;
}
