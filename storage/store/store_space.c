#include <stdlib.h>

#include "storage/store/store_impl.h"

/* The reserve (R15): a piece of the device that is claimed while all is well, so that nobody else can
 * take it, and given back when space has run out, for checkpoints, deletes and raft's own records.
 * Users' writes are refused until it could be claimed again.
 *
 *   claimed -> given back   less than an eighth of it is free, or a checkpoint found no room
 *   given back -> claimed   it is free, and a quarter more, so that it does not flicker
 *
 * Where claiming fails for another reason than space, what is free counts as if it were claimed.
 *
 * A checkpoint needs room before it frees any, also one that only deletes. So the memtables never hold more than
 * half of the free space could take, and checkpoints get smaller as the disk fills. */
enum { ROOM_BYTES_MIN = 1 << 20, TIGHT_RESERVES = 4, PASSING_FAILURES_MAX = 5 };

struct space_job {
    struct job job;
    struct disk *disk;
    uint64_t reserve, free_bytes;
    bool claimed, give;
};

static void space_run(struct job *j)
{
    struct space_job *p = container_of(j, struct space_job, job);
    const struct disk_ops *ops = p->disk->ops;
    j->err = ops->space(p->disk, &p->free_bytes);
    if (j->err != KV_OK) return;
    if (p->claimed && (p->give || p->free_bytes < p->reserve / 8)) {
        p->claimed = false;
        j->err = ops->claim(p->disk, 0);
    } else if (!p->claimed && !p->give && p->free_bytes >= p->reserve + p->reserve / 4) {
        p->claimed = ops->claim(p->disk, p->reserve) == KV_OK;
        if (p->claimed) p->free_bytes -= p->reserve;
    }
}

static void space_done(struct job *j)
{
    struct space_job *p = container_of(j, struct space_job, job);
    struct store *s = j->store;
    if (s->reserve_claimed && !p->claimed) space_look_soon(s);
    s->reserve_claimed = p->claimed;
    if (j->err == KV_OK) s->space.free_bytes = p->free_bytes;
    if (j->err == KV_OK) s->space_low = !p->claimed && p->free_bytes < p->reserve + p->reserve / 4;
    s->space_asked = false;
    job_end(j);
    free(p);
}

static void space_discard(struct job *j)
{
    free(container_of(j, struct space_job, job));
}

void space_open(struct store *s)
{
    s->reserve_claimed = s->o.disk->ops->claim(s->o.disk, s->o.reserve_bytes) == KV_OK;
    if (s->o.disk->ops->space(s->o.disk, &s->space.free_bytes) != KV_OK) s->space.free_bytes = UINT64_MAX;
    s->reclaim.has_free_pages = s->reclaim.has_changed_rows = true;
}

void space_look_soon(struct store *s)
{
    s->space_ns = 0;
}

bool space_is_tight(const struct store *s)
{
    return store_is_full(s) || s->space.free_bytes / TIGHT_RESERVES < s->o.reserve_bytes;
}

/* Entries that were committed before the disk was full may write more than the reserve holds. A checkpoint that deletes
 * their rows needs room for the list of the freed pages. The floor is half of what the log leaves to checkpoints. */
uint64_t space_floor_bytes(const struct store *s)
{
    return s->reserve_claimed ? 0 : s->o.reserve_bytes / 8;
}

static uint64_t room_bytes(const struct store *s)
{
    return s->space.free_bytes / 2 > ROOM_BYTES_MIN ? s->space.free_bytes / 2 : ROOM_BYTES_MIN;
}

/* What a checkpoint of the active table may take: new pages are half full, and each row copies a page of its table
 * and one of the key index. */
static uint64_t active_bytes(const struct store *s)
{
    uint64_t copied = 2 * s->budget.rows * CHECKPOINT_PAGE_BYTES;
    return 2 * memtable_bytes(s->active) + (copied < s->budget.state_bytes ? copied : s->budget.state_bytes);
}

static bool has_its_share(const struct store *s)
{
    return active_bytes(s) >= room_bytes(s) / 2 && !memtable_is_empty(s->active);
}

/* A deletion frees nothing before it is checkpointed, and takes too little memory to start a checkpoint. On a disk that
 * is nearly full, the log of the next writes would take the rest before they start one. */
bool space_wants_checkpoint(const struct store *s)
{
    bool is_short = store_is_full(s) || s->space.free_bytes < s->o.reserve_bytes / 4;
    bool is_due = is_short && store_now(s) >= s->budget.cut_ns + STORE_SPACE_INTERVAL_NS;
    return has_its_share(s) || (is_due && !memtable_is_empty(s->active));
}

bool space_shortage_lasts(const struct store *s)
{
    return s->space.failures > PASSING_FAILURES_MAX;
}

/* Most failures end when the reserve is given back. Scattered deletions applied meanwhile without a bound would need
 * room for a copy of their whole group. In a lasting shortage the checkpoint may wait for one, and holds nothing up. */
bool space_is_overdrawn(const struct store *s)
{
    return active_bytes(s) + s->space.frozen_bytes >= room_bytes(s) && !space_shortage_lasts(s) && has_its_share(s);
}

void space_cut(struct store *s)
{
    s->space.frozen_bytes = active_bytes(s);
}

void space_checkpointed(struct store *s)
{
    struct space *p = &s->space;
    p->free_bytes -= p->frozen_bytes < p->free_bytes ? p->frozen_bytes : p->free_bytes;
    if (p->frozen_bytes >= p->free_bytes / 16 || space_is_tight(s)) space_look_soon(s);
    p->frozen_bytes = 0;
    s->reclaim.has_free_pages = s->reclaim.has_changed_rows = true;
}

void space_step(struct store *s)
{
    uint64_t now = store_now(s);
    if (s->space_asked || now < s->space_ns) return;
    struct space_job *p = calloc(1, sizeof *p);
    if (p == NULL) return;
    *p = (struct space_job){.job = {.run = space_run, .done = space_done, .discard = space_discard},
                            .disk = s->o.disk,
                            .reserve = s->o.reserve_bytes,
                            .claimed = s->reserve_claimed,
                            .give = s->fold_shortage == KV_NO_SPACE};
    s->space_ns = now + STORE_SPACE_INTERVAL_NS;
    s->space_asked = true;
    job_begin(s, &p->job);
    job_work_in(&p->job, DISK_LANE_FILES);
}
