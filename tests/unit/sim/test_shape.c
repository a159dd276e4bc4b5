#include "server/cluster/map.h"
#include "server/cluster/net/peer_codec.h"
#include "server/control/coordinator.h"
#include "server/control/jobs.h"
#include "server/control/shape.h"
#include "server/replica/group/group.h"
#include "server/replica/group/load/load.h"
#include "tests/sim/cluster_impl.h"
#include "tests/unit/unit.h"
#include <sodium.h>

/* What the coordinator asks for in vain it asks for again after twice as long, up to a bound: else what cannot be would fill the list of
 * jobs and keep its partition from being moved. */
enum { NODES = 3,
       SETTLE_S = 1,
       FIRST_S = 3 * SETTLE_S, /* three times coordinator.settle, */
       LONGEST = 64,           /* and at most so many times that */
       STEP_MS = 100 };

static void tune(void *context, struct config *c)
{
    (void)context;
    c->coordinator_enabled = false; /* the test looks in its place */
    c->coordinator_settle = KV_SECONDS(SETTLE_S);
}

static void tune_enabled(void *context, struct config *c)
{
    tune(context, c);
    c->coordinator_enabled = true;
}

static struct sim *sim;
static struct cluster *c;

static void begin(void (*tuned)(void *context, struct config *c))
{
    sim = sim_create(&(struct sim_options){.seed = 3, .wall_start_ms = 1767225600000, .net = {.delay_min_ns = 100000, .delay_max_ns = 300000}});
    ck_assert_ptr_nonnull(sim);
    c = cluster_create(&(struct cluster_options){
        .sim = sim, .nodes = NODES, .replicas = NODES, .seed = 3, .tune = tuned, .sync_min_ns = 100000, .sync_max_ns = 200000});
    ck_assert_ptr_nonnull(c);
    for (uint32_t i = 1; i <= NODES; i++) ck_assert(cluster_start(c, i));
    sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(5));
}

static void teardown(void)
{
    cluster_destroy(c);
    sim_destroy(sim);
}

static struct worker *coordinator(void)
{
    uint32_t node = cluster_coordinator(c);
    ck_assert_msg(node != 0, "nobody leads partition 0");
    return cluster_worker(c, node);
}

/* As its leaders would tell: the first partition is far too busy, and can be halved; the others have nothing to do. */
static void tell_loads(struct worker *w)
{
    const struct partition *p;
    bool is_first = true;
    for (uint32_t i = 0; (p = map_at(w, i)) != NULL; i++) {
        const struct descriptor *d = map_descriptor(p);
        struct kv_key middle;
        if (d->keyspace == KV_KEYSPACE_SYSTEM) continue;
        kv_key_slot_start(d->keyspace, (uint16_t)(kv_key_slot(kv_key_slice(&d->from)) + 1), &middle);
        load_learn(w, &(struct peer_load){.group = d->id, .range_epoch = d->range_epoch, .rate = is_first ? 1000000 : 0, .median = is_first ? kv_key_slice(&middle) : kv_slice(NULL, 0)});
        is_first = false;
    }
}

static bool asks(struct worker *w)
{
    struct shape s;
    struct shaping_step steps[SHAPING_STEPS_MAX];
    uint64_t now_ns = env_now_ns(w->env);
    tell_loads(w);
    ck_assert(shape_see(w, NODES, true, now_ns, &s));
    uint32_t count = shape_plan(w, &s, now_ns, steps, SHAPING_STEPS_MAX);
    for (uint32_t i = 0; i < count; i++) ck_assert_int_eq(steps[i].reason, SHAPING_SPLIT_LOAD);
    shape_free(&s);
    return count > 0;
}

START_TEST(in_vain_is_ever_more_seldom)
{
    begin(tune);
    struct worker *w = coordinator();
    ck_assert(asks(w));
    uint64_t last_ns = sim_now_ns(sim);
    for (uint64_t times = 1, bound = 0; bound < 2; times = times < LONGEST ? 2 * times : times) {
        uint64_t gap_ns = KV_SECONDS(FIRST_S) * times;
        bound += times == LONGEST;
        do sim_run_until(sim, sim_now_ns(sim) + KV_MS(STEP_MS));
        while (!asks(w) && sim_now_ns(sim) - last_ns < 2 * gap_ns);
        uint64_t took_ns = sim_now_ns(sim) - last_ns;
        ck_assert_msg(took_ns + KV_MS(STEP_MS) >= gap_ns && took_ns <= gap_ns + 2 * KV_MS(STEP_MS), "asked again after %.1f s instead of %.1f", (double)took_ns / 1e9,
                      (double)gap_ns / 1e9);
        last_ns = sim_now_ns(sim);
    }
    ck_assert(coordinator() == w);
}
END_TEST

/* What it leads itself it tells itself, within the tick that then looks: by a time from before. */
START_TEST(what_was_told_a_moment_later_is_known)
{
    struct shape s;
    begin(tune);
    struct worker *w = coordinator();
    uint64_t now_ns = env_now_ns(w->env) - 1;
    tell_loads(w);
    ck_assert(shape_see(w, NODES, true, now_ns, &s));
    ck_assert_uint_eq(s.known, s.count - 1); /* all but partition 0, of which nobody tells */
    shape_free(&s);
}
END_TEST

/* Who has just begun to coordinate, or was away, has heard of hardly any load: moves then follow each other as if somebody waited for them. */
START_TEST(what_is_not_known_is_not_calm)
{
    begin(tune_enabled);
    sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(5));
    struct worker *w = coordinator();
    ck_assert(w->replicas->loads.is_calm);
    struct partition *p;
    for (uint32_t i = 0; (p = map_get(w, i)) != NULL; i++) {
        load_report_free(p->load);
        p->load = NULL;
    }
    coordinator_tick(w, 0, env_now_ns(w->env) + KV_SECONDS(1)); /* when it looks next */
    ck_assert(!w->replicas->loads.is_calm);
    sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(5));
    ck_assert(coordinator() == w);
    ck_assert(w->replicas->loads.is_calm);
}
END_TEST

/* On the last partition. It stays open, since it waits to hear of a later range epoch. */
static void open_slow_job(struct worker *w, enum kv_job_kind kind)
{
    const struct descriptor *d = map_descriptor(map_slot(w, KV_SLOTS - 1));
    jobs_open(w, &(struct kv_job){.kind = kind,
                                  .partition = d->id,
                                  .other = kind == KV_JOB_MERGE ? map_ending(w, kv_key_slice(&d->from))->id : 0,
                                  .keyspace = d->keyspace,
                                  .key = kv_key_slice(&d->from),
                                  .range_epoch = d->range_epoch + 1,
                                  .reason = kv_str("a test")});
    sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(1));
    ck_assert(jobs_advance_on(w, d->id));
}

START_TEST(an_open_split_counts_towards_the_most_partitions)
{
    begin(tune);
    struct worker *w = coordinator();
    open_slow_job(w, KV_JOB_SPLIT);
    node_of(c, w->node_id)->config.coordinator_partitions = KV_PARTITIONS_DEFAULT + 1;
    ck_assert(!asks(w));
    node_of(c, w->node_id)->config.coordinator_partitions++;
    ck_assert(asks(w));
}
END_TEST

/* If all partitions are cold. */
static uint32_t merges_planned(struct worker *w)
{
    struct shape s;
    struct shaping_step steps[SHAPING_STEPS_MAX];
    ck_assert(shape_see(w, NODES, true, env_now_ns(w->env), &s));
    for (uint32_t i = 0; i < s.count; i++) s.partitions[i].is_known = s.partitions[i].is_cold = true;
    uint32_t count = shaping_plan(&s.limits, s.partitions, s.count, steps, SHAPING_STEPS_MAX);
    for (uint32_t i = 0; i < count; i++) ck_assert_int_eq(steps[i].reason, SHAPING_MERGE);
    shape_free(&s);
    return count;
}

START_TEST(an_open_merge_counts_towards_the_fewest_partitions)
{
    begin(tune);
    struct worker *w = coordinator();
    for (uint16_t slot = 1; slot <= 2; slot++) {
        cluster_divide(c, w->node_id, slot);
        sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(3));
    }
    ck_assert_uint_eq(merges_planned(w), 2);
    open_slow_job(w, KV_JOB_MERGE);
    ck_assert_uint_eq(merges_planned(w), 1);
    node_of(c, w->node_id)->config.coordinator_partitions = KV_PARTITIONS_DEFAULT + 3;
    ck_assert_msg(asks(w), "the merge counts as a split");
}
END_TEST

int main(void)
{
    if (sodium_init() < 0) return EXIT_FAILURE;
    Suite *suite = suite_create("shape");
    TCase *tc = tcase_create("shape");
    tcase_set_timeout(tc, 60);
    tcase_add_checked_fixture(tc, NULL, teardown);
    tcase_add_test(tc, in_vain_is_ever_more_seldom);
    tcase_add_test(tc, what_was_told_a_moment_later_is_known);
    tcase_add_test(tc, what_is_not_known_is_not_calm);
    tcase_add_test(tc, an_open_split_counts_towards_the_most_partitions);
    tcase_add_test(tc, an_open_merge_counts_towards_the_fewest_partitions);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
