#include "tools/recovery/dest/background.h"

#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "tools/recovery/dest/backend.h"

/* A result may never be collected, so the oldest ones make room for new calls. */
enum { THREADS_MAX = 16, JOBS_MAX = 192, HELD_BYTES_MAX = 256 << 20, LISTING_BYTES_MAX = 16 << 20 };

enum job_state : uint8_t { JOB_FREE, JOB_QUEUED, JOB_RUNNING, JOB_DONE };
struct job {
    enum job_state state;
    enum dest_call call;
    char name[DEST_NAME_BYTES];
    uint64_t number; /* rises in the order of dest_begin() */
    enum kv_err err;
    struct kv_buf result;
};

struct worker {
    struct dest_background *pool;
    struct dest dest;
    pthread_t thread;
};

struct dest_background {
    pthread_mutex_t mutex;
    pthread_cond_t queued, done;
    struct job jobs[JOBS_MAX];
    uint64_t job_count;
    struct worker workers[THREADS_MAX];
    uint32_t worker_count;
    atomic_bool is_stopping;
};

/* ---- jobs; the caller holds the mutex ---- */

static struct job *job_oldest(struct dest_background *p, enum job_state state)
{
    struct job *oldest = NULL;
    for (struct job *j = p->jobs; j < p->jobs + JOBS_MAX; j++)
        if (j->state == state && (oldest == NULL || j->number < oldest->number)) oldest = j;
    return oldest;
}

static struct job *job_find(struct dest_background *p, enum dest_call call, const char *name)
{
    for (struct job *j = p->jobs; j < p->jobs + JOBS_MAX; j++)
        if (j->state != JOB_FREE && j->call == call && strcmp(j->name, name) == 0) return j;
    return NULL;
}

static void job_free(struct job *j)
{
    assert(j->state != JOB_RUNNING);
    kv_buf_free(&j->result);
    j->state = JOB_FREE;
}

/* Returns a free job, or NULL if all are waiting for the store. */
static struct job *job_make_room(struct dest_background *p)
{
    size_t held_bytes = 0;
    for (const struct job *j = p->jobs; j < p->jobs + JOBS_MAX; j++)
        if (j->state == JOB_DONE) held_bytes += j->result.size;
    struct job *oldest;
    while ((held_bytes > HELD_BYTES_MAX || job_oldest(p, JOB_FREE) == NULL) &&
           (oldest = job_oldest(p, JOB_DONE)) != NULL) {
        held_bytes -= oldest->result.size;
        job_free(oldest);
    }
    return job_oldest(p, JOB_FREE);
}

/* ---- workers ---- */

static bool object_keep(void *context, const struct dest_object *object)
{
    struct kv_buf *result = context;
    kv_buf_append(result, &object->bytes, sizeof object->bytes);
    kv_buf_append(result, object->name, strlen(object->name) + 1);
    return !result->failed;
}

void background_listing_run(struct kv_slice result, const struct dest_listing *l)
{
    struct dest_object object;
    for (size_t at = 0; at < result.size; at += sizeof object.bytes + strlen(object.name) + 1) {
        memcpy(&object.bytes, result.data + at, sizeof object.bytes);
        object.name = (const char *)result.data + at + sizeof object.bytes;
        if (!l->each(l->context, &object)) break;
    }
}

static enum kv_err job_run(struct dest *d, struct job *j)
{
    kv_buf_init(&j->result, j->call == DEST_LIST ? LISTING_BYTES_MAX : 0);
    switch (j->call) {
    case DEST_GET: return dest_get(d, j->name, &j->result);
    case DEST_LIST: return dest_list(d, &(struct dest_listing){j->name, .each = object_keep, .context = &j->result});
    case DEST_DELETE: return dest_delete(d, j->name);
    }
    return KV_BAD_ARGUMENT;
}

static void *work(void *argument)
{
    struct worker *w = argument;
    struct dest_background *p = w->pool;
    (void)pthread_mutex_lock(&p->mutex);
    while (!atomic_load(&p->is_stopping)) {
        struct job *j = job_oldest(p, JOB_QUEUED);
        if (j == NULL) {
            (void)pthread_cond_wait(&p->queued, &p->mutex);
            continue;
        }
        j->state = JOB_RUNNING;
        (void)pthread_mutex_unlock(&p->mutex);
        j->err = job_run(&w->dest, j);
        (void)pthread_mutex_lock(&p->mutex);
        j->state = JOB_DONE;
        (void)pthread_cond_signal(&p->done);
    }
    (void)pthread_mutex_unlock(&p->mutex);
    return NULL;
}

static bool worker_goes_on(void *context)
{
    return !atomic_load(&((struct dest_background *)context)->is_stopping);
}

/* Signals stay with the caller's thread. If no worker starts, the caller makes its calls itself. */
static void worker_start(struct dest_background *p, const struct dest *d)
{
    struct worker *w = &p->workers[p->worker_count];
    sigset_t all, before;
    w->pool = p;
    bool is_open = dest_open_again(d, &w->dest) == KV_OK;
    w->dest.waiting = worker_goes_on;
    w->dest.context = p;
    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, &before);
    if (is_open && pthread_create(&w->thread, NULL, work, w) == 0) p->worker_count++;
    else dest_close(&w->dest);
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
}

/* ---- the caller's side ---- */

static struct dest_background *pool_make(void)
{
    struct dest_background *p = calloc(1, sizeof *p);
    if (p == NULL) return NULL;
    (void)pthread_mutex_init(&p->mutex, NULL);
    (void)pthread_cond_init(&p->queued, NULL);
    (void)pthread_cond_init(&p->done, NULL);
    return p;
}

void dest_begin(struct dest *d, enum dest_call call, const char *name)
{
    assert(strlen(name) < DEST_NAME_BYTES);
    if (!d->backend->is_remote || (d->background == NULL && (d->background = pool_make()) == NULL)) return;
    struct dest_background *p = d->background;
    uint32_t open_count = 0;
    (void)pthread_mutex_lock(&p->mutex);
    struct job *j = job_find(p, call, name) == NULL ? job_make_room(p) : NULL;
    if (j != NULL) {
        *j = (struct job){.state = JOB_QUEUED, .call = call, .number = ++p->job_count};
        (void)snprintf(j->name, sizeof j->name, "%s", name);
        (void)pthread_cond_signal(&p->queued);
        for (j = p->jobs; j < p->jobs + JOBS_MAX; j++) open_count += j->state == JOB_QUEUED || j->state == JOB_RUNNING;
    }
    (void)pthread_mutex_unlock(&p->mutex);
    if (open_count > p->worker_count && p->worker_count < THREADS_MAX) worker_start(p, d);
}

/* False: the caller's `waiting` has ended the wait. */
static bool job_await(struct dest *d, const struct job *j)
{
    struct dest_background *p = d->background;
    bool goes_on = true;
    while (j->state == JOB_RUNNING && goes_on) {
        struct timespec until;
        (void)clock_gettime(CLOCK_MONOTONIC, &until);
        until.tv_sec++;
        (void)pthread_cond_clockwait(&p->done, &p->mutex, CLOCK_MONOTONIC, &until);
        (void)pthread_mutex_unlock(&p->mutex);
        goes_on = d->waiting == NULL || d->waiting(d->context);
        (void)pthread_mutex_lock(&p->mutex);
    }
    return goes_on;
}

enum kv_err background_collect(struct dest *d, enum dest_call call, const char *name, struct kv_buf *out)
{
    struct dest_background *p = d->background;
    enum kv_err err = KV_NOT_FOUND;
    if (p == NULL) return err;
    (void)pthread_mutex_lock(&p->mutex);
    struct job *j = job_find(p, call, name);
    if (j != NULL && !job_await(d, j)) {
        err = dest_fail(d, KV_CLOSED, name, "interrupted");
    } else if (j != NULL) {
        if (j->state == JOB_DONE && j->err == KV_OK && !j->result.failed) {
            kv_buf_free(out);
            *out = j->result;
            j->result = (struct kv_buf){0};
            err = KV_OK;
        }
        job_free(j);
    }
    (void)pthread_mutex_unlock(&p->mutex);
    return err;
}

void background_stop(struct dest *d)
{
    struct dest_background *p = d->background;
    if (p == NULL) return;
    (void)pthread_mutex_lock(&p->mutex);
    atomic_store(&p->is_stopping, true);
    (void)pthread_cond_broadcast(&p->queued);
    (void)pthread_mutex_unlock(&p->mutex);
    for (struct worker *w = p->workers; w < p->workers + p->worker_count; w++) {
        (void)pthread_join(w->thread, NULL);
        dest_close(&w->dest);
    }
    for (struct job *j = p->jobs; j < p->jobs + JOBS_MAX; j++) job_free(j);
    (void)pthread_cond_destroy(&p->done);
    (void)pthread_cond_destroy(&p->queued);
    (void)pthread_mutex_destroy(&p->mutex);
    free(p);
    d->background = NULL;
}
