#include <stdlib.h>

#include "server/txn/batch/batch_impl.h"

/* While the store is cold, other threads fetch the rows of a member's declared keys before it runs (R5). A row that is
 * missed here costs time but changes no result. */
struct member_warming {
    struct worker_job job;
    struct store_warm io;
    struct worker *w;
    struct member *member; /* NULL: it has ended */
};

void member_warm_cancel(struct member *m)
{
    if (m->warming != NULL) m->warming->member = NULL;
    m->warming = NULL;
}

static void discard(struct worker_job *job)
{
    struct member_warming *x = container_of(job, struct member_warming, job);
    if (x->member != NULL) member_warm_cancel(x->member);
    free(x);
}

static void warmed(struct store_warm *io)
{
    struct member_warming *x = container_of(io, struct member_warming, io);
    worker_turn(x->w);
    worker_job_end(&x->job);
    discard(&x->job);
}

void member_warm(struct member *m)
{
    struct worker *w = m->request->w;
    struct member_warming *x = store_is_cold(w->store) ? malloc(sizeof *x) : NULL;
    if (x == NULL) return;
    *x = (struct member_warming){.job.discard = discard, .io.done = warmed, .w = w, .member = m};
    for (uint32_t i = 0; i < m->plan.key_count; i++)
        store_warm_row(w->store, &x->io, &(struct store_row){.class = STORE_DATA, .key = m->plan.keys[i].key});
    if (x->io.pending == 0) {
        free(x);
        return;
    }
    m->warming = x;
    worker_job_begin(w, &x->job);
}
