#include <assert.h>

#include "jepsen/clients/workload_impl.h"

/* Workloads whose operations are steps (steps.h): transactions, queues and AP keyspaces. */
enum { TXN_STEPS_MAX = 4, AMOUNT_MAX = 100 };
static_assert((int)LANES <= (int)STEPS_MAX && (int)TXN_STEPS_MAX <= (int)STEPS_MAX,
              "a transaction may read every lane");

static struct op *steps_begin(struct chooser *ch)
{
    struct op *op = &ch->script[ch->script_count++];
    *op = (struct op){.f = HISTORY_TXN};
    return op;
}

static void step_add(struct plan *p, struct op *op, enum step_kind kind, uint32_t lane, int64_t number)
{
    struct step *s = &op->steps[op->step_count++];
    *s = (struct step){.kind = kind, .number = number};
    key_make(p, lane, p->lanes[lane].generation, "", s->key);
    if (op->step_count == 1) memcpy(op->key, s->key, sizeof op->key);
}

static void single(struct plan *p, struct chooser *ch, enum step_kind kind, uint32_t lane, int64_t number)
{
    step_add(p, steps_begin(ch), kind, lane, number);
}

void choose_txn(struct plan *p, struct chooser *ch)
{
    struct op *op = steps_begin(ch);
    bool only_reads = below(ch, 4) == 0;
    for (uint64_t left = 1 + below(ch, TXN_STEPS_MAX); left > 0; left--) {
        uint32_t lane = lane_choose(p, ch);
        if (only_reads || below(ch, 2) == 0) step_add(p, op, STEP_GET, lane, 0);
        else step_add(p, op, STEP_APPEND, lane, p->lanes[lane].next_value++);
    }
}

/* Each script takes the next of many rows of keys, so that the scripts of a burst are batches of their own, which all
 * vote. A few take any row, and may meet the locks of another. Later scripts read what recovery has done. */
void choose_orphan(struct plan *p, struct chooser *ch)
{
    constexpr uint32_t ROWS = 640;
    struct op *op = steps_begin(ch);
    uint32_t row = 1 + (below(ch, 16) == 0 ? (uint32_t)below(ch, ROWS) : p->lanes[0].chosen++ % ROWS);
    uint32_t first = (uint32_t)below(ch, LANES), appends = 2 + (uint32_t)below(ch, 2);
    op->is_script = true;
    for (uint32_t i = 0; i < TXN_STEPS_MAX; i++) {
        struct lane *lane = &p->lanes[(first + i) % LANES];
        lane->generation = row;
        step_add(p, op, i < appends ? STEP_APPEND : STEP_GET, (first + i) % LANES,
                 i < appends ? ++lane->next_value : 0);
        lane->generation = ROWS;
    }
}

/* Half of the pipelines have only plain commands, because a transaction makes its neighbours wait. */
void choose_pipeline(struct plan *p, struct chooser *ch)
{
    bool is_plain = below(ch, 2) == 0;
    for (uint64_t left = 1 + below(ch, SCRIPT_MAX); left > 0; left--) {
        if (!is_plain && below(ch, 3) == 0) {
            choose_txn(p, ch);
            continue;
        }
        uint32_t lane = lane_choose(p, ch);
        if (below(ch, 2) == 0) single(p, ch, STEP_GET, lane, 0);
        else single(p, ch, STEP_APPEND, lane, p->lanes[lane].next_value++);
    }
}

/* One account in each lane, for the whole run. They begin absent, which counts as 0, and may be overdrawn. */
void choose_bank(struct plan *p, struct chooser *ch)
{
    struct op *op = steps_begin(ch);
    for (uint32_t lane = 0; lane < LANES; lane++) p->lanes[lane].generation = 1;
    uint32_t from = (uint32_t)below(ch, LANES), to = (from + 1 + (uint32_t)below(ch, LANES - 1)) % LANES;
    int64_t amount = 1 + (int64_t)below(ch, AMOUNT_MAX);
    if (below(ch, 3) == 0) {
        for (uint32_t i = 0; i < LANES; i++) step_add(p, op, STEP_GET, (from + i) % LANES, 0);
        return;
    }
    step_add(p, op, STEP_INCR, from, -amount);
    step_add(p, op, STEP_INCR, to, amount);
}

void choose_queue(struct plan *p, struct chooser *ch)
{
    uint32_t lane = lane_choose(p, ch);
    if (below(ch, 20) < 9) single(p, ch, STEP_LPOP, lane, 0);
    else single(p, ch, STEP_RPUSH, lane, p->lanes[lane].next_value++);
}

void choose_ap_set(struct plan *p, struct chooser *ch)
{
    uint32_t lane = lane_choose(p, ch);
    struct lane *l = &p->lanes[lane];
    uint64_t dice = below(ch, 4);
    if (dice == 0) single(p, ch, STEP_SMEMBERS, lane, 0);
    else if (dice == 1) single(p, ch, STEP_SREM, lane, 1 + (int64_t)below(ch, (uint64_t)l->next_value));
    else single(p, ch, STEP_SADD, lane, l->next_value++);
}

void choose_ap_counter(struct plan *p, struct chooser *ch)
{
    uint32_t lane = lane_choose(p, ch);
    if (below(ch, 3) == 0) single(p, ch, STEP_GET, lane, 0);
    else single(p, ch, STEP_INCR, lane, 1 + (int64_t)below(ch, 5));
}

/* A shopping cart: read the siblings, and replace them by their union and one new element. */
void choose_ap_cart(struct plan *p, struct chooser *ch)
{
    uint32_t lane = lane_choose(p, ch);
    single(p, ch, STEP_SIBLINGS, lane, 0);
    ch->script[0].ends_script = true;
    single(p, ch, STEP_RESOLVE, lane, p->lanes[lane].next_value++);
}

void choose_ap_register(struct plan *p, struct chooser *ch)
{
    uint32_t lane = lane_choose(p, ch);
    uint64_t dice = below(ch, 8);
    if (dice < 4) single(p, ch, STEP_GET, lane, 0);
    else if (dice == 4) single(p, ch, STEP_DEL, lane, 0);
    else single(p, ch, STEP_SET, lane, p->lanes[lane].next_value++);
}

void cart_add(struct chooser *ch, int64_t element)
{
    size_t used = strlen(ch->cart);
    snprintf(ch->cart + used, sizeof ch->cart - used, "%lld,", (long long)element);
}
