/* How many replicas the coordinator moves to even out their number. */
#include "server/control/jobs.h"
#include "server/control/state.h"
#include "tests/unit/sim/commands.h"

enum { NODES = 4, PARTITIONS = 24, CALM_MS = 5000 };

/* Slow links keep moves open while the coordinator makes its next plans. */
static struct scene {
    uint32_t moves;      /* coordinator.moves */
    bool has_capacities; /* node 3 has 200 of 450 */
    uint32_t needed;     /* moves that bring node 3 from 9 of the 60 replicas to about its share */
} scenes[] = {{8, false, 6}, {16, false, 6}, {64, true, 16}};

static void tune(void *context, struct config *c)
{
    const struct scene *s = context;
    c->coordinator_moves = s->moves;
}

static uint32_t held_by(uint32_t node)
{
    const struct worker *w = cluster_worker(cluster, node);
    uint32_t count = 0;
    for (uint32_t i = 0; map_at(w, i) != NULL; i++) {
        const struct descriptor *d = map_descriptor(map_at(w, i));
        for (uint32_t r = 0; r < d->replica_count; r++) count += d->replicas[r].node == node;
    }
    return count;
}

/* Runs until no job has been open for CALM_MS, and returns the number of moves. */
static uint32_t run_until_calm(void)
{
    uint32_t moves = 0;
    uint64_t newest = 0;
    for (uint32_t calm_ms = 0, ms = 0; calm_ms < CALM_MS; ms++) {
        ck_assert_msg(ms < 60000, "it is not calm after %u moves", moves);
        uint32_t node = cluster_coordinator(cluster), count = 0;
        const struct kv_job *open = node == 0 ? NULL : jobs_listed(cluster_worker(cluster, node), &count);
        for (uint32_t i = 0; i < count; i++)
            if (open[i].id > newest) newest = open[i].id, moves += open[i].kind == KV_JOB_MOVE;
        calm_ms = count == 0 ? calm_ms + 1 : 0;
        run_ms(1);
    }
    return moves;
}

static void create_single_replicas(void)
{
    struct kv_keyspace k = {.name = kv_str("k"), .kind = KV_KEY_HASH, .partitions = PARTITIONS, .replicas = 1};
    define_keyspace(KV_OP_KSCREATE, &k);
    run_until_calm();
}

static void slow_links(void)
{
    sim_net(sim, &(struct sim_net){.delay_min_ns = KV_MS(50), .delay_max_ns = KV_MS(100)});
}

START_TEST(a_node_gets_its_share_without_needless_moves)
{
    struct scene *s = &scenes[_i];
    start((struct cluster_options){
        .nodes = NODES, .replicas = NODES, .has_capacities = s->has_capacities, .tune = tune, .context = s});
    ask(1, "KSNODE 3 cordoned");
    ck_assert_int_eq(last.err, KV_OK);
    run_ms(1000);
    create_single_replicas();
    uint32_t before = held_by(3);

    slow_links();
    ask(1, "KSNODE 3 up");
    ck_assert_int_eq(last.err, KV_OK);
    ck_assert_uint_eq(run_until_calm(), s->needed);
    ck_assert_uint_eq(held_by(3), before + s->needed);
    finish();
}
END_TEST

enum idle_move { SOURCE_IS_DEAD, TARGET_IS_DEAD, IS_REFUSED, BETWEEN_WORKERS, IDLE_MOVES };

static void ask_move(enum idle_move kind, const struct descriptor *d, uint32_t to, struct answer *a)
{
    uint32_t node = cluster_coordinator(cluster), from = d->replicas[0].node;
    if (kind == BETWEEN_WORKERS) { /* it has no job */
        char id[12], at[12];
        (void)snprintf(id, sizeof id, "%u", d->id);
        (void)snprintf(at, sizeof at, "%u", from);
        defaults.keyspace = KV_KEYSPACE_DEFAULT;
        send_args(node, KV_OP_KVMOVE, (struct kv_slice[]){kv_str(id), kv_str(at), kv_str(at)}, 3, a);
        return;
    }
    struct kv_job j = {.kind = KV_JOB_MOVE, .partition = d->id, .keyspace = d->keyspace, .from = from, .to = to};
    struct kv_buf bytes = {0};
    j.automatic = kind != IS_REFUSED;
    if (kind == IS_REFUSED) j.to = 0; /* the only replica */
    kv_job_encode(&j, &bytes);
    defaults.keyspace = KV_KEYSPACE_SYSTEM;
    send_args(node, KV_OP_JOBOPEN, (struct kv_slice[]){kv_str("move"), kv_buf_slice(&bytes)}, 2, a);
    kv_buf_free(&bytes);
}

/* Every single replica of one node is asked to move, in a way that leaves each node with as many as it has. */
START_TEST(moves_that_change_no_count_cause_no_others)
{
    enum idle_move kind = (enum idle_move)_i;
    struct answer answers[PARTITIONS] = {0};
    start((struct cluster_options){
        .nodes = NODES, .replicas = NODES, .workers = 2, .tune = tune, .context = &(struct scene){.moves = 16}});
    create_single_replicas();
    slow_links();
    uint32_t node = cluster_coordinator(cluster), from = node % NODES + 1, to = from % NODES + 1, asked = 0;
    struct worker *w = cluster_worker(cluster, node);
    if (kind <= TARGET_IS_DEAD) cluster_crash(cluster, kind == SOURCE_IS_DEAD ? from : to, SIM_KILL);
    run_ms(3000);
    for (uint32_t i = 0; map_at(w, i) != NULL; i++) {
        const struct descriptor *d = map_descriptor(map_at(w, i));
        if (d->replica_count == 1 && d->replicas[0].node == from) ask_move(kind, d, to, &answers[asked++]);
    }
    ck_assert_uint_eq(asked, PARTITIONS / NODES);
    for (uint32_t ms = 0; ms < CALM_MS; ms++) {
        uint32_t count;
        const struct kv_job *open = jobs_listed(w, &count);
        for (uint32_t i = 0; i < count; i++) ck_assert_msg(open[i].reason.size == 0, "the coordinator moves one");
        w->control->coordinates_soon = true; /* it plans at every step of theirs */
        run_ms(1);
    }
    ck_assert_uint_eq(cluster_coordinator(cluster), node);
    for (uint32_t i = 0; i < asked; i++) {
        ck_assert_msg(answers[i].done && answers[i].err == KV_OK, "%s", (const char *)answers[i].text.data);
        kv_buf_free(&answers[i].text);
    }
    finish();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("balance");
    TCase *tc = tcase_create("balance");
    tcase_set_timeout(tc, 60);
    tcase_add_loop_test(tc, a_node_gets_its_share_without_needless_moves, 0, sizeof scenes / sizeof *scenes);
    tcase_add_loop_test(tc, moves_that_change_no_count_cause_no_others, 0, IDLE_MOVES);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
