#include "storage/store/store_fold.h"
#include "storage/store/store_impl.h"

/* When to checkpoint, and when to slow writers down.
 *
 * A checkpoint of random keys rewrites most pages of the state, however few rows it has. So the memtable and the log
 * may grow in proportion to the state, as far as the memory budget allows, and a small store stays small.
 *
 * While a checkpoint runs, the room left in the active memtable is handed out over the time that the checkpoint is
 * expected to take. The expected end recedes when it takes longer: writers get slower, but do not hit a wall. */
enum {
    TABLE_BYTES_MIN = 32 << 20,
    LOG_BYTES_MIN = 128 << 20,
    EXHAUSTED_BYTES = 64 << 20, /* beyond twice the budget */
    LMDB_DIRTY_PAGES = 1 << 17, /* MDB_IDL_UM_SIZE of its midl.h */
    BURST_SHARE = 4,            /* a quarter of the room may be used at once */
    IDLE_BYTES = 1 << 20,       /* applying less than this in IDLE_NS is idle */
};
#define NEW_PAGES_FACTOR 1.5 /* bytes of pages for each byte of a memtable */
#define IDLE_NS        UINT64_C(2000000000)
#define OVERDRAFT_NS   UINT64_C(1000000000)
#define HORIZON_NS_MIN UINT64_C(50000000)

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static uint64_t frozen_bytes(const struct store *s)
{
    return s->frozen == NULL ? 0 : memtable_bytes(s->frozen);
}

static uint64_t held_bytes(const struct store *s)
{
    return memtable_bytes(s->active) + frozen_bytes(s);
}

uint64_t budget_table_bytes(const struct store *s, uint64_t incoming_bytes)
{
    return smaller(larger(s->budget.state_bytes + incoming_bytes, TABLE_BYTES_MIN), s->o.memtable_bytes_max / 2);
}

/* A group's rows commit in one transaction, which holds its pages in memory. Each row may dirty an old page, as long as
 * the group has any, and new pages are only partly filled. The group's share of the active memtable's rows stands in
 * for its share of that table's bytes and of the state. */
struct dirty_estimate {
    double row_pages_bytes; /* a page for each row */
    double state_bytes, new_bytes;
};

static struct dirty_estimate dirty_estimate(const struct store *s, uint64_t group_rows)
{
    double share = (double)group_rows / (double)s->budget.rows;
    return (struct dirty_estimate){.row_pages_bytes = (double)group_rows * CHECKPOINT_PAGE_BYTES,
                                   .state_bytes = share * (double)s->budget.state_bytes,
                                   .new_bytes = share * (double)memtable_bytes(s->active) * NEW_PAGES_FACTOR};
}

/* A compaction ends with two files open, and LMDB keeps the memory of the largest transaction of each. */
static uint64_t transaction_bytes(const struct store *s)
{
    return s->o.transaction_bytes_max / (s->compaction.is_running ? 2 : 1);
}

/* LMDB writes dirty pages out early once it has so many. Rows come in key order, so few of them are needed again.
 * Within such a budget a group needs no limit, which would make a large one write a page for each row. */
static bool limits_groups(const struct store *s)
{
    return s->o.transaction_bytes_max != 0 && transaction_bytes(s) < (uint64_t)LMDB_DIRTY_PAGES * CHECKPOINT_PAGE_BYTES;
}

static bool rows_dirty_more_than(const struct store *s, uint64_t group_rows, uint64_t bytes)
{
    if (s->o.transaction_bytes_max == 0 || group_rows == 0) return false;
    struct dirty_estimate e = dirty_estimate(s, group_rows);
    return smaller((uint64_t)e.row_pages_bytes, (uint64_t)e.state_bytes) + (uint64_t)e.new_bytes > bytes;
}

bool budget_is_heavy(const struct store *s, const struct group *g)
{
    return rows_dirty_more_than(s, g->table_rows, transaction_bytes(s) / 2);
}

bool store_fills_transaction(const struct store *s, uint32_t group)
{
    if (!limits_groups(s) || !rows_dirty_more_than(s, s->budget.group_rows_max, transaction_bytes(s))) return false;
    const struct group *g = group_find(s, group);
    if (g == NULL || store_is_full(s) || checkpoints_are_deferred(s)) return false;
    return rows_dirty_more_than(s, g->table_rows, transaction_bytes(s));
}

/* The size of the active memtable at which its busiest group would fill a transaction. */
static uint64_t table_bytes_for_transaction(const struct store *s)
{
    if (!limits_groups(s) || s->budget.rows == 0) return UINT64_MAX;
    struct dirty_estimate e = dirty_estimate(s, s->budget.group_rows_max);
    double max = (double)transaction_bytes(s);
    double by_rows = max / (e.row_pages_bytes + e.new_bytes), by_state = (max - e.state_bytes) / e.new_bytes;
    return (uint64_t)((double)memtable_bytes(s->active) * (by_rows > by_state ? by_rows : by_state));
}

bool budget_wants_checkpoint(const struct store *s)
{
    const struct budget *b = &s->budget;
    uint64_t used = memtable_bytes(s->active), appended = log_bytes_appended(s->log) - s->log_bytes_cut;
    if (used >= smaller(budget_table_bytes(s, 0), table_bytes_for_transaction(s))) return true;
    /* A pause is the time to shorten the next restart, and to free the pages of deleted rows. */
    if (b->is_idle && larger(used + b->deleted_bytes + b->garbage.bytes, appended / 4) >= BUDGET_IDLE_BYTES)
        return true;
    if (appended == 0) return false;
    if (log_is_full(s->log)) return store_now(s) >= s->retry_ns;
    uint64_t log_max = s->o.checkpoint_bytes_log;
    if (log_max == 0) log_max = larger(smaller(3 * b->state_bytes, s->o.memtable_bytes_max / 3 * 2), LOG_BYTES_MIN);
    return appended >= log_max / 2 && log_bytes_live(s->log) >= log_max;
}

/* What the active memtable should stay below until the checkpoint ends. */
static uint64_t ceiling_bytes(const struct store *s)
{
    uint64_t max = s->o.memtable_bytes_max, frozen = smaller(frozen_bytes(s), max);
    uint64_t wanted = smaller(2 * budget_table_bytes(s, frozen), table_bytes_for_transaction(s));
    return smaller(wanted, smaller(max / 2, (max - frozen) / 16 * 15));
}

static void allowance_grow(struct store *s, uint64_t now_ns)
{
    struct budget *b = &s->budget;
    uint64_t ceiling = ceiling_bytes(s), used = memtable_bytes(s->active);
    uint64_t elapsed_ns = now_ns - b->cut_ns, expected_ns = s->stats.checkpoint_ns_last;
    uint64_t horizon_ns =
        larger(expected_ns - smaller(elapsed_ns, expected_ns), larger(elapsed_ns / 2, HORIZON_NS_MIN));
    double share = (double)smaller(now_ns - b->paced_ns, horizon_ns) / (double)horizon_ns;
    b->paced_ns = now_ns;
    if (b->allowance < ceiling) b->allowance += (uint64_t)((double)(ceiling - b->allowance) * share);
    /* The ceiling falls when the first rows show how large their transaction gets, and they may be over it already. */
    b->allowance = smaller(b->allowance, used < ceiling ? used + (ceiling - used) / BURST_SHARE : ceiling);
}

void budget_applied(struct store *s, struct group *g, const struct store_op *op, uint64_t new_rows)
{
    struct budget *b = &s->budget;
    b->window_bytes += op->row.key.size + op->row.value.size;
    b->garbage.has_grown |= op->row.class == STORE_ELEMENTS && op->kind != STORE_PUT;
    if (op->row.class == STORE_DEDUP || op->row.class == STORE_FEED) return; /* these share their pages */
    b->rows += new_rows;
    g->table_rows += new_rows;
    b->group_rows_max = larger(b->group_rows_max, g->table_rows);
}

void budget_cut(struct store *s)
{
    struct budget *b = &s->budget;
    b->rows = b->group_rows_max = b->deleted_bytes = b->garbage.bytes = 0;
    b->garbage.has_grown = false;
    for (uint32_t i = 0; i < s->group_count; i++) s->ordered[i]->table_rows = 0;
    b->cut_ns = b->paced_ns = store_now(s);
    b->allowance = ceiling_bytes(s) / BURST_SHARE;
}

void budget_measure(struct store *s)
{
    s->budget.state_bytes = s->o.checkpoint->ops->bytes_used(s->view);
}

/* A checkpoint that finds no room on the disk may succeed only after a deletion, and that lies behind the entries which
 * wait for the checkpoint. So apply goes on beyond the budget. It does so slowly, because room may come by other means.
 * Writes that add data are refused meanwhile, so only those that are committed already take memory, until
 * store_is_exhausted(). */
static void overdraft_step(struct store *s, uint64_t now_ns)
{
    struct budget *b = &s->budget;
    if (s->fold_shortage != KV_NO_SPACE && s->fold_shortage != KV_MAP_FULL) {
        b->overdraft_bytes = 0;
    } else if (now_ns >= b->overdraft_ns) {
        b->overdraft_bytes = held_bytes(s) + smaller(s->o.memtable_bytes_max, TABLE_BYTES_MIN);
        b->overdraft_ns = now_ns + OVERDRAFT_NS;
        s->stats.overdraft_bytes_max = larger(s->stats.overdraft_bytes_max, b->overdraft_bytes);
    }
}

void budget_step(struct store *s)
{
    struct budget *b = &s->budget;
    uint64_t now_ns = store_now(s);
    overdraft_step(s, now_ns);
    if (s->fold != NULL) allowance_grow(s, now_ns);
    bool is_busy = b->window_bytes >= IDLE_BYTES;
    if (!is_busy && now_ns - b->window_ns < IDLE_NS) return;
    b->is_idle = !is_busy;
    b->window_bytes = 0;
    b->window_ns = now_ns;
}

bool store_is_behind(const struct store *s)
{
    return s->fold != NULL && s->fold_shortage == KV_OK && memtable_bytes(s->active) > s->budget.allowance;
}

uint32_t store_pressure(const struct store *s)
{
    return (uint32_t)smaller(held_bytes(s) * 100 / s->o.memtable_bytes_max, UINT32_MAX);
}

bool store_is_overrun(const struct store *s)
{
    uint64_t max = s->o.memtable_bytes_max;
    return held_bytes(s) > max + smaller(3 * max, larger(max / 4, TABLE_BYTES_MIN));
}

bool store_is_exhausted(const struct store *s)
{
    return held_bytes(s) > 2 * s->o.memtable_bytes_max + EXHAUSTED_BYTES;
}

bool store_apply_must_wait(const struct store *s)
{
    bool is_full = memtable_bytes(s->active) > s->o.memtable_bytes_max || store_is_overrun(s);
    return (is_full && held_bytes(s) >= s->budget.overdraft_bytes) || space_is_overdrawn(s);
}
