/* How many replicas the coordinator moves to even out their number. */
#include "client/base/text.h"
#include "server/cluster/nodes.h"
#include "server/control/jobs_impl.h"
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

static struct worker *coordinator(void)
{
    ck_assert_uint_ne(cluster_coordinator(cluster), 0);
    return cluster_worker(cluster, cluster_coordinator(cluster));
}

static uint32_t held_by(uint32_t node)
{
    const struct worker *w = coordinator();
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

static void create_beside_cordon(void)
{
    ask(1, "KSNODE 3 cordoned");
    ck_assert_int_eq(last.err, KV_OK);
    run_ms(1000);
    create_single_replicas();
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
    create_beside_cordon();
    uint32_t before = held_by(3);

    slow_links();
    ask(1, "KSNODE 3 up");
    ck_assert_int_eq(last.err, KV_OK);
    ck_assert_uint_eq(run_until_calm(), s->needed);
    ck_assert_uint_eq(held_by(3), before + s->needed);
    finish();
}
END_TEST

static struct answer answers[PARTITIONS];
static uint32_t asked;

static void ask_move(const struct descriptor *d, uint32_t to, bool is_automatic)
{
    struct kv_job j = {.kind = KV_JOB_MOVE, .partition = d->id, .keyspace = d->keyspace, .automatic = is_automatic};
    uint32_t node = cluster_coordinator(cluster);
    j.from = d->replicas[0].node;
    j.to = to;
    struct kv_buf bytes = {0};
    kv_job_encode(&j, &bytes);
    defaults.keyspace = KV_KEYSPACE_SYSTEM;
    send_args(node, KV_OP_JOBOPEN, (struct kv_slice[]){kv_str("move"), kv_buf_slice(&bytes)}, 2, &answers[asked++]);
    kv_buf_free(&bytes);
}

/* Asks for so many of the single replicas of a node to move. */
static void ask_moves(uint32_t count, uint32_t from, uint32_t to, bool is_automatic)
{
    for (uint32_t i = 0; count > 0; i++) {
        ck_assert_ptr_nonnull(map_at(coordinator(), i));
        const struct descriptor *d = map_descriptor(map_at(coordinator(), i));
        if (d->replica_count == 1 && d->replicas[0].node == from) ask_move(d, to, is_automatic), count--;
    }
}

static void await_answers(void)
{
    for (; asked > 0; asked--) {
        const char *text = wait_for(&answers[asked - 1]);
        ck_assert_msg(answers[asked - 1].err == KV_OK, "%s", text);
        kv_buf_free(&answers[asked - 1].text);
    }
}

static uint32_t open_jobs(void)
{
    uint32_t count;
    (void)jobs_listed(coordinator(), &count);
    return count;
}

static void set_all_jobs(const char *verb)
{
    uint32_t count;
    const struct kv_job *open = jobs_listed(coordinator(), &count);
    for (uint32_t i = 0; i < count; i++) {
        char id[21];
        struct kv_slice args[2] = {kv_slice(id, kv_format_i64((int64_t)open[i].id, id)), kv_str(verb)};
        send_args(coordinator()->node_id, KV_OP_JOBSET, args, 2, &answers[asked++]);
    }
}

/* The coordinator plans at every tick, and opens no job. Those of the test have no reason. */
static void expect_no_plan(void)
{
    for (uint32_t ms = 0; ms < CALM_MS; ms++) {
        uint32_t count;
        const struct kv_job *open = jobs_listed(coordinator(), &count);
        for (uint32_t i = 0; i < count; i++) ck_assert_msg(open[i].reason.size == 0, "the coordinator moves one");
        coordinator()->control->coordinates_soon = true;
        run_ms(1);
    }
    await_answers();
}

enum idle_move { SOURCE_IS_DEAD, TARGET_IS_DEAD, IS_REFUSED, IS_CANCELLED, IDLE_MOVES };

/* Every single replica of one node is asked to move, in a way that leaves each node with as many as it has. */
START_TEST(moves_that_change_no_count_cause_no_others)
{
    enum { EACH = PARTITIONS / NODES };
    enum idle_move kind = (enum idle_move)_i;
    start((struct cluster_options){
        .nodes = NODES, .replicas = NODES, .tune = tune, .context = &(struct scene){.moves = 16}});
    create_single_replicas();
    slow_links();
    uint32_t from = coordinator()->node_id % NODES + 1, to = from % NODES + 1, before = held_by(from);
    if (kind <= TARGET_IS_DEAD) cluster_crash(cluster, kind == SOURCE_IS_DEAD ? from : to, SIM_KILL);
    run_ms(3000);
    ask_moves(EACH, from, kind == IS_REFUSED ? 0 : to, kind != IS_REFUSED);
    if (kind == IS_CANCELLED) {
        cluster_coordinate(cluster, false);
        RUN_UNTIL(open_jobs() == EACH)
        set_all_jobs("pause");
        await_answers();
        run_ms(2000);
        cluster_coordinate(cluster, true);
        expect_no_plan();
        ck_assert_uint_eq(open_jobs(), EACH);
        set_all_jobs("cancel");
    }
    expect_no_plan();
    ck_assert_uint_eq(open_jobs(), kind <= TARGET_IS_DEAD ? EACH : 0);
    ck_assert_uint_eq(held_by(from), before);
    finish();
}
END_TEST

START_TEST(an_operators_moves_are_not_repeated)
{
    enum { SHARE = PARTITIONS / NODES };
    start((struct cluster_options){
        .nodes = NODES, .replicas = NODES, .tune = tune, .context = &(struct scene){.moves = 16}});
    create_beside_cordon();
    uint32_t before = held_by(3);
    slow_links();
    cluster_coordinate(cluster, false);
    ask(1, "KSNODE 3 up");
    ck_assert_int_eq(last.err, KV_OK);
    for (uint32_t from = 1; from <= NODES; from++)
        if (from != 3) ask_moves(SHARE / (NODES - 1), from, 3, false);
    RUN_UNTIL(held_by(3) == before + SHARE) /* as learners */
    ck_assert_uint_eq(open_jobs(), SHARE);
    cluster_coordinate(cluster, true);
    expect_no_plan();
    ck_assert_uint_eq(open_jobs(), 0);
    ck_assert_uint_eq(held_by(3), before + SHARE);
    finish();
}
END_TEST

enum { DRAINED = 4 };

/* A partition of two replicas moves from the coordinator's node to DRAINED. The other replica, whose node is returned,
 * has a snapshot from before that, with the descriptor `old`. Only the coordinator's node can take a replica. */
static uint32_t outdate_snapshot(struct descriptor *old)
{
    start((struct cluster_options){
        .nodes = NODES, .replicas = NODES - 1, .tune = tune, .context = &(struct scene){.moves = 2}});
    ask(1, "KSNODE 4 draining JOB");
    run_until_calm();
    ask(1, "KSNODE 4 cordoned");
    struct kv_keyspace k = {.name = kv_str("k"), .kind = KV_KEY_HASH, .partitions = 1, .replicas = 2};
    define_keyspace(KV_OP_KSCREATE, &k);
    run_until_calm();
    uint32_t own = coordinator()->node_id, last_index = 0;
    while (map_at(coordinator(), last_index + 1) != NULL) last_index++;
    struct descriptor d = *map_descriptor(map_at(coordinator(), last_index));
    ck_assert(d.replica_count == 2 && held_by(DRAINED) == 0 && has_member(&d, own));
    uint32_t stays = d.replicas[d.replicas[1].node != own].node;
    if (stays == d.replicas[0].node) d.replicas[0] = d.replicas[1];
    for (uint32_t node = 1; node < DRAINED; node++) {
        char cordon[32];
        (void)snprintf(cordon, sizeof cordon, "KSNODE %u cordoned", node);
        if (node != own) ask(1, cordon);
    }
    store_checkpoint(cluster_worker(cluster, stays)->store, NULL);
    run_ms(1000);
    ask_move(&d, DRAINED, false);
    await_answers();
    RUN_UNTIL(open_jobs() == 0 && held_by(DRAINED) == 1)
    slow_links();
    *old = d;
    return stays;
}

START_TEST(a_drain_ends_only_when_the_node_holds_nothing)
{
    struct descriptor d;
    uint32_t stays = outdate_snapshot(&d);
    ask(1, "KSNODE 4 draining JOB");
    ck_assert_int_eq(last.err, KV_OK);
    uint32_t behind_ms = 0;
    for (uint32_t ms = 0; has_member(map_replica(cluster_worker(cluster, stays), d.id)->descriptor, DRAINED); ms++) {
        const struct replica *received = map_replica(coordinator(), d.id);
        ck_assert_uint_lt(ms, 60000);
        if (received != NULL && received->descriptor->conf_epoch <= d.conf_epoch) {
            behind_ms++;
            ck_assert_msg(nodes_replicas(coordinator(), DRAINED) == 1, "the node could be removed while it votes");
            ck_assert_uint_eq(open_jobs(), 2); /* the drain and its move */
        }
        run_ms(1);
    }
    ck_assert_msg(behind_ms > 0, "the snapshot was not an old one");
    run_until_calm();
    ck_assert_uint_eq(held_by(DRAINED), 0);
    finish();
}
END_TEST

/* By the snapshot's descriptor, the move's target has a voter already. */
START_TEST(a_move_to_the_coordinator_ends_when_it_is_done)
{
    struct descriptor d;
    uint32_t stays = outdate_snapshot(&d), behind_ms = 0;
    d.replicas[0].node = stays;
    ask_move(&d, coordinator()->node_id, false);
    await_answers();
    RUN_UNTIL(open_jobs() == 1)
    for (uint32_t ms = 0; open_jobs() == 1; ms++) {
        const struct replica *received = map_replica(coordinator(), d.id);
        ck_assert_uint_lt(ms, 60000);
        behind_ms += received != NULL && received->descriptor->conf_epoch <= d.conf_epoch;
        /* The runner looks again as soon as it has an answer. */
        for (uint32_t i = 0; i < KV_JOBS_OPEN_MAX; i++) coordinator()->control->placements->runs[i].again_ns = 0;
        run_ms(1);
    }
    ck_assert_msg(behind_ms > 0, "the snapshot was not an old one");
    ck_assert(!has_member(map_replica(cluster_worker(cluster, DRAINED), d.id)->descriptor, stays));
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
    tcase_add_test(tc, an_operators_moves_are_not_repeated);
    tcase_add_test(tc, a_drain_ends_only_when_the_node_holds_nothing);
    tcase_add_test(tc, a_move_to_the_coordinator_ends_when_it_is_done);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
