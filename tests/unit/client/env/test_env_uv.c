/* The libuv env against the promises of env.h: time, tasks, threads and signals. */
#include "tests/unit/client/env/env_uv_loop.h"

#include <pthread.h>
#include <signal.h>
#include <time.h>
#include <unistd.h>

/* --- time and chance --- */

START_TEST(clocks_and_chance)
{
    uint64_t a = env_now_ns(env), b = env_now_ns(env);
    ck_assert(a > 0 && a <= b);
    ck_assert(env_wall_ms(env) > UINT64_C(1600000000000));
    uint64_t seen[100];
    for (int i = 0; i < 100; i++) {
        seen[i] = env->ops->random(env);
        for (int k = 0; k < i; k++) ck_assert(seen[i] != seen[k]);
    }
}
END_TEST

/* --- timers --- */

struct probe {
    struct env_timer timer;
    uint64_t deadline_ns;
    int fired;
};
static uint64_t last_deadline;
static int fired_total;

static void probe_fire(struct env_timer *t)
{
    struct probe *p = container_of(t, struct probe, timer);
    ck_assert(env_now_ns(env) >= p->timer.deadline_ns);
    ck_assert(p->timer.deadline_ns >= last_deadline);
    last_deadline = p->timer.deadline_ns;
    p->fired++;
    fired_total++;
}

START_TEST(timers_fire_in_order_and_never_early)
{
    enum { N = 1000 };
    struct probe *probes = calloc(N, sizeof *probes);
    last_deadline = 0;
    fired_total = 0;
    int running = 0;
    for (int i = 0; i < N; i++) {
        probes[i].timer.fire = probe_fire;
        env->ops->timer_start(env, &probes[i].timer, env->ops->random(env) % KV_MS(60));
    }
    for (int i = 0; i < N; i++) {
        if (i % 3 == 0) env->ops->timer_stop(env, &probes[i].timer);
        if (i % 6 == 0) env->ops->timer_stop(env, &probes[i].timer); /* idempotent */
        if (i % 3 == 1) env->ops->timer_start(env, &probes[i].timer, KV_MS(i % 50));
        running += i % 3 != 0;
    }
    while (fired_total < running) env_uv_run_once(uv);
    for (int i = 0; i < N; i++) ck_assert_int_eq(probes[i].fired, i % 3 != 0);
    free(probes);
}
END_TEST

static void again_fire(struct env_timer *t)
{
    struct probe *p = container_of(t, struct probe, timer);
    if (++p->fired < 1000) env->ops->timer_start(env, t, 0);
}

START_TEST(a_timer_that_restarts_itself_does_not_starve_others)
{
    struct probe eager = {.timer.fire = again_fire}, other = {.timer.fire = probe_fire};
    last_deadline = 0;
    env->ops->timer_start(env, &eager.timer, 0);
    env->ops->timer_start(env, &other.timer, 1);
    while (other.fired == 0) env_uv_run_once(uv);
    ck_assert_int_lt(eager.fired, 1000);
    env->ops->timer_stop(env, &eager.timer);
}
END_TEST

/* --- tasks --- */

static char order[64];
static size_t order_size;

struct letter {
    struct env_task task;
    char name;
    struct letter *posts; /* posted when it runs */
};

static void letter_run(struct env_task *t)
{
    struct letter *l = container_of(t, struct letter, task);
    order[order_size++] = l->name;
    if (l->posts != NULL) env->ops->post(env, &l->posts->task);
}

START_TEST(tasks_run_in_order_once_and_before_the_loop_sleeps)
{
    memset(order, 0, sizeof order);
    order_size = 0;
    struct letter c = {{letter_run, NULL, false}, 'c', NULL};
    struct letter a = {{letter_run, NULL, false}, 'a', &c};
    struct letter b = {{letter_run, NULL, false}, 'b', NULL};
    struct probe far = {.timer.fire = probe_fire};
    env->ops->timer_start(env, &far.timer, KV_SECONDS(60));
    uint64_t start = env_now_ns(env);
    env->ops->post(env, &a.task);
    env->ops->post(env, &b.task);
    env->ops->post(env, &a.task); /* queued already */
    ck_assert_uint_eq(order_size, 0);
    while (order_size < 3) env_uv_run_once(uv);
    ck_assert_str_eq(order, "abc");
    ck_assert(env_now_ns(env) - start < KV_SECONDS(10));
    env->ops->timer_stop(env, &far.timer);
}
END_TEST

static void self_run(struct env_task *t)
{
    struct letter *l = container_of(t, struct letter, task);
    order[order_size++ % sizeof order] = l->name;
    if (order_size == 5000) env_uv_stop(uv);
    else env->ops->post(env, t);
}

static void stop_fire(struct env_timer *t)
{
    container_of(t, struct probe, timer)->fired++;
    ck_assert_uint_lt(order_size, 5000); /* timers get their turn between tasks */
}

START_TEST(a_task_that_posts_itself_lets_the_loop_turn)
{
    order_size = 0;
    struct letter s = {{self_run, NULL, false}, 's', NULL};
    struct probe p = {.timer.fire = stop_fire};
    env->ops->timer_start(env, &p.timer, 0);
    env->ops->post(env, &s.task);
    env_uv_run(uv);
    ck_assert_uint_eq(order_size, 5000);
    ck_assert_int_eq(p.fired, 1);
}
END_TEST

/* --- threads --- */

struct job {
    struct env_work work;
    pthread_t ran_on;
    int done;
};

static void job_run(struct env_work *w)
{
    container_of(w, struct job, work)->ran_on = pthread_self();
}

static void job_done(struct env_work *w)
{
    container_of(w, struct job, work)->done++;
}

START_TEST(work_runs_elsewhere_and_ends_here)
{
    struct job jobs[20] = {0};
    for (int i = 0; i < 20; i++) {
        jobs[i].work.run = job_run;
        jobs[i].work.done = job_done;
        env->ops->work(env, &jobs[i].work);
        ck_assert_int_eq(jobs[i].done, 0);
    }
    for (int i = 0; i < 20; i++) {
        while (jobs[i].done == 0) env_uv_run_once(uv);
        ck_assert_int_eq(jobs[i].done, 1);
        ck_assert(!pthread_equal(jobs[i].ran_on, pthread_self()));
    }
}
END_TEST

static int woken;
static void on_wake(struct env *e)
{
    ck_assert_ptr_eq(e, env);
    woken++;
}

static void *waker(void *context)
{
    struct env *e = context;
    e->ops->wake(e);
    return NULL;
}

START_TEST(another_thread_may_wake_the_loop)
{
    woken = 0;
    env->on_wake = on_wake;
    pthread_t t;
    ck_assert_int_eq(pthread_create(&t, NULL, waker, env), 0);
    while (woken == 0) env_uv_run_once(uv);
    pthread_join(t, NULL);
    ck_assert_int_eq(woken, 1);
}
END_TEST

struct mailbox { /* holds one letter */
    pthread_mutex_t mutex;
    pthread_cond_t emptied;
    bool full;
    int taken; /* the loop's */
};
static struct mailbox mailbox;

static void mailbox_empty(struct env *e)
{
    (void)e;
    pthread_mutex_lock(&mailbox.mutex);
    mailbox.taken += mailbox.full;
    mailbox.full = false;
    pthread_cond_signal(&mailbox.emptied);
    pthread_mutex_unlock(&mailbox.mutex);
}

enum { LETTERS = 2000 };
static void *mailbox_fill(void *context)
{
    struct env *e = context;
    for (int i = 0; i < LETTERS; i++) {
        pthread_mutex_lock(&mailbox.mutex);
        while (mailbox.full) pthread_cond_wait(&mailbox.emptied, &mailbox.mutex);
        mailbox.full = true;
        pthread_mutex_unlock(&mailbox.mutex);
        e->ops->wake(e);
    }
    return NULL;
}

/* The next letter comes while the loop is still busy with the one before. */
START_TEST(no_wake_is_lost)
{
    mailbox = (struct mailbox){.mutex = PTHREAD_MUTEX_INITIALIZER, .emptied = PTHREAD_COND_INITIALIZER};
    env->on_wake = mailbox_empty;
    pthread_t sender;
    ck_assert_int_eq(pthread_create(&sender, NULL, mailbox_fill, env), 0);
    while (mailbox.taken < LETTERS) env_uv_run_once(uv); /* one lost, and it sleeps for ever */
    pthread_join(sender, NULL);
}
END_TEST

static uint64_t processor_ns(void)
{
    struct timespec t;
    ck_assert_int_eq(clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t), 0);
    return (uint64_t)t.tv_sec * 1000000000u + (uint64_t)t.tv_nsec;
}

static struct env_timer silence;
static uint64_t silence_from_ns;

static void mailbox_empty_to_the_last(struct env *e)
{
    mailbox_empty(e);
    if (mailbox.taken < LETTERS || silence_from_ns != 0) return;
    silence_from_ns = processor_ns();
    e->ops->timer_start(e, &silence, KV_MS(400));
}

static void silence_over(struct env_timer *t)
{
    (void)t;
    env_uv_stop(uv);
}

START_TEST(a_loop_that_lingers_loses_no_wake_and_sleeps_when_idle)
{
    mailbox = (struct mailbox){.mutex = PTHREAD_MUTEX_INITIALIZER, .emptied = PTHREAD_COND_INITIALIZER};
    silence = (struct env_timer){.fire = silence_over};
    silence_from_ns = 0;
    env->on_wake = mailbox_empty_to_the_last;
    env_uv_linger(uv, KV_MS(1));
    pthread_t sender;
    ck_assert_int_eq(pthread_create(&sender, NULL, mailbox_fill, env), 0);
    env_uv_run(uv);
    pthread_join(sender, NULL);
    ck_assert_int_eq(mailbox.taken, LETTERS);
    ck_assert_uint_lt(processor_ns() - silence_from_ns, KV_MS(50));
}
END_TEST

static int signalled;
static void on_signal(void *context, int signum)
{
    *(int *)context = signum;
}

START_TEST(signals_arrive_on_the_loop)
{
    signalled = 0;
    env_uv_signal(uv, SIGUSR1, on_signal, &signalled);
    raise(SIGUSR1);
    ck_assert_int_eq(signalled, 0);
    while (signalled == 0) env_uv_run_once(uv);
    ck_assert_int_eq(signalled, SIGUSR1);
}
END_TEST

static void task_fails(struct env_task *t)
{
    (void)t;
    ck_abort_msg("a task of an abandoned loop ran");
}

static void timer_fails(struct env_timer *t)
{
    (void)t;
    ck_abort_msg("a timer of an abandoned loop fired");
}

static void signal_fails(void *context, int signum)
{
    (void)context;
    ck_abort_msg("an abandoned loop told of signal %d", signum);
}

/* Work in flight makes env_uv_destroy() run the loop. */
START_TEST(an_abandoned_loop_only_finishes_its_work)
{
    struct job job = {.work = {.run = job_run, .done = job_done}};
    struct env_task before = {.run = task_fails}, after = {.run = task_fails};
    struct env_timer timer = {.fire = timer_fails};
    env_uv_signal(uv, SIGUSR1, signal_fails, NULL);
    env->ops->work(env, &job.work);
    env->ops->post(env, &before);
    env_uv_abandon(uv);
    env->ops->post(env, &after);
    env->ops->timer_start(env, &timer, 0);
    raise(SIGUSR1);
    env_uv_destroy(uv);
    ck_assert_int_eq(job.done, 1);
    setup();
}
END_TEST

int main(void)
{
    Suite *s = suite_create("env_uv");
    TCase *t = tcase_create("env_uv");
    tcase_add_checked_fixture(t, setup, teardown);
    tcase_set_timeout(t, 20);
    tcase_add_test(t, clocks_and_chance);
    tcase_add_test(t, timers_fire_in_order_and_never_early);
    tcase_add_test(t, a_timer_that_restarts_itself_does_not_starve_others);
    tcase_add_test(t, tasks_run_in_order_once_and_before_the_loop_sleeps);
    tcase_add_test(t, a_task_that_posts_itself_lets_the_loop_turn);
    tcase_add_test(t, work_runs_elsewhere_and_ends_here);
    tcase_add_test(t, another_thread_may_wake_the_loop);
    tcase_add_test(t, no_wake_is_lost);
    tcase_add_test(t, a_loop_that_lingers_loses_no_wake_and_sleeps_when_idle);
    tcase_add_test(t, signals_arrive_on_the_loop);
    tcase_add_test(t, an_abandoned_loop_only_finishes_its_work);
    suite_add_tcase(s, t);
    return unit_finish(s);
}
