#include <stdlib.h>

#include "storage/store/store_impl.h"

/* Compaction: LMDB reuses free pages but never returns them, so the checkpoint is copied into a new file. Steps of the
 * copy take turns with checkpoints in their lane. A checkpoint that lacks room ends the compaction, to free some. */
enum { STEP_BYTES_MAX = 64 << 20, FREE_BYTES_MIN = 32 << 20 };
#define SPARSE_NS UINT64_C(10000000000) /* the file has to stay mostly free for so long */
#define RETRY_NS  UINT64_C(60000000000) /* after a failure */
#define PAUSE_NS  UINT64_C(3600000000000) /* After so long without writes, no large checkpoint is expected. */

struct compaction_step {
    struct job job;
    struct checkpoint *checkpoint;
    struct disk *disk;
    uint64_t room_bytes; /* that have to be free */
    struct checkpoint_compaction io;
};

static void step_run(struct job *j)
{
    struct compaction_step *x = container_of(j, struct compaction_step, job);
    uint64_t free_bytes = 0;
    j->err = x->disk->ops->space(x->disk, &free_bytes);
    if (j->err == KV_OK && free_bytes < x->room_bytes) j->err = KV_NO_SPACE;
    x->io.cancel |= j->err != KV_OK;
    enum kv_err err = x->checkpoint->ops->compact(x->checkpoint, &x->io);
    if (j->err == KV_OK || err != KV_OK) j->err = err;
}

static void step_discard(struct job *j)
{
    free(container_of(j, struct compaction_step, job));
}

static void step_done(struct job *j)
{
    struct compaction_step *x = container_of(j, struct compaction_step, job);
    struct store *s = j->store;
    struct compaction *c = &s->compaction;
    c->is_stepping = false;
    c->is_replaced = x->io.is_replaced;
    c->copied_bytes = x->io.copied_bytes;
    enum kv_err err = x->io.is_replaced && !s->poisoned ? s->o.checkpoint->ops->view_renew(s->view) : KV_OK;
    if (err != KV_OK) store_poison(s, err);
    if (j->err == KV_CORRUPT || (j->err != KV_OK && x->io.is_replaced)) store_poison(s, j->err);
    if (x->io.is_over || j->err != KV_OK) {
        c->is_running = false;
        c->err = j->err == KV_OK && !x->io.is_replaced ? KV_NO_SPACE : j->err;
        c->not_before_ns = c->err == KV_OK ? 0 : store_now(s) + RETRY_NS;
        s->stats.compactions += c->err == KV_OK;
        if (c->err == KV_OK) c->used_bytes_peak = 0;
    }
    job_end(j);
    step_discard(j);
}

static void checkpointed(struct store_wait *w, enum kv_err err)
{
    (void)err;
    container_of(w, struct compaction, wait)->is_stepping = false;
}

void store_compact(struct store *s)
{
    struct compaction *c = &s->compaction;
    if (c->is_running || s->o.checkpoint->ops->compact == NULL) return;
    *c = (struct compaction){.is_running = true,
                             .is_stepping = true,
                             .busy_ns = c->busy_ns,
                             .used_bytes_peak = c->used_bytes_peak,
                             .wait.done = checkpointed};
    store_checkpoint(s, &c->wait); /* what has been deleted is not copied */
}

void store_compaction(const struct store *s, struct store_compaction *out)
{
    *out = (struct store_compaction){.is_running = s->compaction.is_running,
                                     .err = s->compaction.err,
                                     .copied_bytes = s->compaction.copied_bytes,
                                     .used_bytes = s->budget.state_bytes};
}

bool store_wants_compaction(const struct store *s)
{
    const struct compaction *c = &s->compaction;
    return !c->is_running && c->is_sparse && store_now(s) >= c->sparse_ns + SPARSE_NS &&
           store_now(s) >= c->not_before_ns;
}

/* Checkpoints need free pages: each may replace all that are in use, and a long view keeps the old ones from being
 * reused. Unless the state has shrunk, the free pages are those that checkpoints have needed, and will need again when
 * the writes resume. */
static bool is_sparse(const struct store *s)
{
    uint64_t file = s->o.checkpoint->ops->bytes(s->o.checkpoint), used = s->budget.state_bytes;
    bool has_shrunk = used < s->compaction.used_bytes_peak / 4 * 3;
    bool needs_few = s->budget.is_idle && (has_shrunk || store_now(s) >= s->compaction.busy_ns + PAUSE_NS);
    return file >= used + FREE_BYTES_MIN && file > used * (needs_few ? 2 : 4);
}

/* The copy keeps the pages of a step in memory, beside those that checkpoints have left behind for reuse. */
static uint64_t step_bytes(const struct store *s)
{
    uint64_t bytes = s->o.transaction_bytes_max / 8;
    return bytes == 0 || bytes > STEP_BYTES_MAX ? STEP_BYTES_MAX : bytes;
}

void compaction_step(struct store *s)
{
    struct compaction *c = &s->compaction;
    if (!s->budget.is_idle || c->busy_ns == 0) c->busy_ns = store_now(s);
    if (s->budget.state_bytes > c->used_bytes_peak) c->used_bytes_peak = s->budget.state_bytes;
    if (!c->is_sparse) c->sparse_ns = store_now(s);
    c->is_sparse = is_sparse(s);
    struct compaction_step *x = c->is_running && !c->is_stepping ? malloc(sizeof *x) : NULL;
    if (x == NULL) return;
    uint64_t used = s->budget.state_bytes, left = used > c->copied_bytes ? used - c->copied_bytes : 0;
    *x = (struct compaction_step){.job = {.run = step_run, .done = step_done, .discard = step_discard},
                                  .checkpoint = s->o.checkpoint,
                                  .disk = s->o.disk,
                                  .room_bytes = c->is_replaced ? 0 : left + s->o.reserve_bytes / 4,
                                  .io = {.bytes_max = step_bytes(s), .cancel = s->fold_shortage != KV_OK}};
    c->is_stepping = true;
    job_begin(s, &x->job);
    job_work(&x->job);
}
