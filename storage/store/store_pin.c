#include <stdlib.h>

#include "storage/store/store_impl.h"

/* A pin is a view of the checkpoint that was cut when the pin was asked for, opened before any later one can commit. */
enum { HOLD_PRESSURE_MAX = 75 };

struct store_pin {
    struct job job; /* listed for as long as the pin exists */
    struct store_wait wait;
    struct checkpoint_view *view; /* NULL: not yet, or `err` */
    enum kv_err err;
    bool is_waiting, is_released;
    struct store_pin_read *read; /* under way */
};

bool store_defer_checkpoints(struct store *s, uint64_t for_ns)
{
    s->budget.deferred_until_ns = store_now(s) + for_ns;
    return s->fold == NULL;
}

bool checkpoints_are_deferred(const struct store *s)
{
    return store_now(s) < s->budget.deferred_until_ns && store_pressure(s) < HOLD_PRESSURE_MAX && !store_is_full(s);
}

static void pin_discard(struct job *j)
{
    struct store_pin *p = container_of(j, struct store_pin, job);
    j->store->o.checkpoint->ops->view_close(p->view);
    free(p);
}

static void pin_free_if_unused(struct store_pin *p)
{
    if (!p->is_released || p->is_waiting || p->read != NULL) return;
    job_end(&p->job);
    pin_discard(&p->job);
}

static void checkpointed(struct store_wait *w, enum kv_err err)
{
    struct store_pin *p = container_of(w, struct store_pin, wait);
    struct checkpoint *c = p->job.store->o.checkpoint;
    p->is_waiting = false;
    p->err = err == KV_OK ? c->ops->view_open(c, &p->view) : err;
    pin_free_if_unused(p);
}

static void read_run(struct job *j)
{
    struct store_pin *p = container_of(j, struct store_pin, job);
    j->err = p->read->run(p->read, j->store->o.checkpoint->ops, p->view);
}

static void read_done(struct job *j)
{
    struct store_pin *p = container_of(j, struct store_pin, job);
    struct store_pin_read *read = p->read;
    enum kv_err err = j->err;
    p->read = NULL;
    pin_free_if_unused(p);
    read->done(read, err);
}

enum kv_err store_pin(struct store *s, struct store_pin **out)
{
    if (s->poisoned) return KV_POISONED;
    if (s->fold != NULL) return KV_BUSY;
    struct store_pin *p = malloc(sizeof *p);
    if (p == NULL) return KV_NO_MEMORY;
    *p = (struct store_pin){.job = {.run = read_run, .done = read_done, .discard = pin_discard},
                            .wait = {.done = checkpointed, .is_exact = true},
                            .is_waiting = true};
    job_begin(s, &p->job);
    store_checkpoint(s, &p->wait);
    fold_cut(s);
    s->budget.deferred_until_ns = 0;
    if (s->fold == NULL) { /* no memory: a later cut would be of another instant */
        store_pin_release(p);
        return KV_NO_MEMORY;
    }
    *out = p;
    return KV_OK;
}

enum kv_err store_pin_read(struct store_pin *p, struct store_pin_read *read)
{
    if (p->is_waiting || p->read != NULL) return KV_BUSY;
    if (p->err != KV_OK) return p->err;
    p->read = read;
    job_work_in(&p->job, DISK_LANE_BULK);
    return KV_OK;
}

static void passing_run(struct job *j)
{
    struct store_pin *p = container_of(j, struct store_pin, job);
    struct checkpoint *c = j->store->o.checkpoint;
    j->err = c->ops->view_open(c, &p->view);
    if (j->err == KV_OK) read_run(j);
}

enum kv_err store_checkpoint_read(struct store *s, struct store_pin_read *read)
{
    struct store_pin *p = malloc(sizeof *p);
    if (p == NULL) return KV_NO_MEMORY;
    *p =
        (struct store_pin){.job = {.run = passing_run, .done = read_done, .discard = pin_discard}, .is_released = true};
    job_begin(s, &p->job);
    return store_pin_read(p, read);
}

void store_pin_release(struct store_pin *p)
{
    if (p == NULL) return;
    p->is_released = true;
    pin_free_if_unused(p);
}
