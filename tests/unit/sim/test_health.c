#include "client/wire/job.h"
#include "server/cluster/nodes.h"
#include "server/control/jobs.h"
#include "server/core/feature.h"
#include "server/protocol/admin/health.h"
#include "server/protocol/admin/survey.h"
#include "tests/sim/cluster_copy.h"
#include "tests/unit/sim/ap_cluster.h"

/* What an operator's slips do to a cluster, and what its checks say of it. */
enum { PARTITIONS = 9, DEAD_AFTER_MS = 10000, QUEUE_MAX = 32 };

static void tune(void *context, struct config *c)
{
    (void)context;
    c->coordinator_dead = KV_MS(DEAD_AFTER_MS);
    c->coordinator_settle = KV_SECONDS(1);
}

static void tune_slow_snapshots(void *context, struct config *c)
{
    (void)context;
    c->storage_segment = c->storage_segment_max = c->storage_memtable = 64 << 10;
    c->raft_log_keep = 64 << 10;
    c->snapshot_rate = 512 << 10;
}

static void stay_unfinalized(void *context, struct config *c)
{
    (void)context;
    c->cluster_feature_level = FEATURE_LEVEL_OLDEST;
}

static void write_rows(const char *prefix, uint32_t count)
{
    static uint8_t value[4000];
    for (uint32_t i = 0; i < count; i++) {
        char key[16];
        randombytes_buf_deterministic(value, sizeof value, (uint8_t[randombytes_SEEDBYTES]){(uint8_t)i});
        (void)snprintf(key, sizeof key, "%s%u", prefix, i);
        ask_args(1, KV_OP_SET, (struct kv_slice[]){kv_str(key), kv_slice(value, sizeof value)}, 2);
        ck_assert_int_eq(last.err, KV_OK);
    }
}

static json_t *ask_json(uint32_t node, const char *command)
{
    const char *text = strchr(ask(node, command), '\n');
    ck_assert_int_eq(last.err, KV_OK);
    json_t *json = json_loads(text + 1, 0, NULL);
    ck_assert_ptr_nonnull(json);
    return json;
}

/* Returns the finding's risky command if it has one, and else its safe command, which must lose nothing. */
static const char *last_command(json_t *finding)
{
    static const char *const risky[] = {"--force",   "--bootstrap", "rm -r",  " drop ",   " remove ", " replace ",
                                        " rebuild ", " give-up ",   " void ", " cancel ", " finalize"};
    const char *safe = json_string_value(json_object_get(finding, "command"));
    for (size_t i = 0; i < sizeof risky / sizeof risky[0]; i++)
        ck_assert_msg(strstr(safe, risky[i]) == NULL, "doctor offers first: %s", safe);
    json_t *last_resort = json_object_get(finding, "risky_command");
    return last_resort != NULL ? json_string_value(last_resort) : safe;
}

/* The last command that some node advises for that check; "": none finds it. Check NULL: any, or "pending". */
static const char *advice(const char *check)
{
    static char command[320];
    command[0] = '\0';
    for (uint32_t node = 1; node <= cluster_size(cluster) && command[0] == '\0'; node++) {
        if (!cluster_up(cluster, node)) continue;
        json_t *report = ask_json(node, "KVDOCTOR"), *findings = json_object_get(report, "findings");
        if (check == NULL && json_is_true(json_object_get(report, "pending"))) strcpy(command, "pending");
        for (size_t i = 0; i < json_array_size(findings); i++) {
            json_t *f = json_array_get(findings, i);
            if (check == NULL || strcmp(json_string_value(json_object_get(f, "check")), check) == 0)
                (void)snprintf(command, sizeof command, "%s", last_command(f));
        }
        json_decref(report);
    }
    return command;
}

/* Twice in a row, because a replica that has just caught up may take its leadership back, with an election. */
static void await_health(void)
{
    for (uint32_t looks = 0, healthy = 0;; looks++) {
        const char *command = advice(NULL);
        healthy = command[0] == '\0' ? healthy + 1 : 0;
        if (healthy == 2) return;
        ck_assert_msg(looks < 600, "doctor still says: %s", command);
        run_ms(100);
    }
}

static struct survey_answer last_answer;

static bool may_stop(uint32_t node)
{
    uint64_t directory;
    struct survey *s = survey_create();
    for (uint32_t i = 1; i <= cluster_size(cluster); i++) {
        json_t *status = cluster_up(cluster, i) ? ask_json(i, "KVSTATUS") : NULL;
        survey_add(s, status);
        json_decref(status);
    }
    struct kv_node_info nodes[CLUSTER_NODES_MAX];
    struct survey_catalog catalog = {.nodes = nodes};
    catalog.keyspaces = keyspaces_all(cluster_worker(cluster, 1), &catalog.keyspace_count, &directory);
    for (const struct nodes_entry *n; (n = nodes_at(cluster_worker(cluster, 1), catalog.node_count)) != NULL;)
        nodes[catalog.node_count++] = nodes_info(n);
    last_answer = survey_may_stop(s, node, &catalog);
    survey_destroy(s);
    return last_answer.is_yes;
}

/* As every released kvctl does it. Returns how many replicas are to get new ids. */
static uint32_t replace(uint32_t node)
{
    uint32_t marked = 0;
    for (uint32_t i = 1; i <= cluster_size(cluster); i++)
        if (i != node && cluster_up(cluster, i))
            marked += (uint32_t)strtoul(strchr(askf(i, "KVREPLACE %u", node), '\n') + 1, NULL, 10);
    return marked;
}

static uint32_t held_by(uint32_t node)
{
    return nodes_replicas(cluster_worker(cluster, 1), node);
}

static uint32_t changing(void)
{
    const struct partition *p;
    uint32_t count = 0;
    for (uint32_t i = 0; (p = map_at(cluster_worker(cluster, 1), i)) != NULL; i++)
        count += descriptor_is_changing(map_descriptor(p));
    return count;
}

/* The loop varies the pause between the two commands. */
START_TEST(replacing_two_running_nodes_keeps_every_quorum)
{
    start((struct cluster_options){.nodes = 3, .tune = tune_slow_snapshots});
    write_rows("k", 100);
    for (uint32_t node = 2; node <= 3; node++) disk_sim_slow(cluster_disk(cluster, node), 1, 100);
    ck_assert_uint_gt(replace(2), 0);
    run_ms(10 + 20 * (uint64_t)_i);
    ck_assert(strstr(advice("under_replicated"), "kvctl ready --addr 10.0.0.2:") != NULL);
    ck_assert(!may_stop(3));
    (void)replace(3);
    await_health();
    settle();
    ck_assert_str_eq(ask(1, "DBSIZE"), ":100\r\n");
    finish();
}
END_TEST

/* Its snapshot would end the old replica even so. */
START_TEST(a_rebuild_is_not_taken_back)
{
    start((struct cluster_options){.nodes = 3});
    uint32_t id = map_slot(cluster_worker(cluster, 1), kv_slot(kv_str("a")))->id, leader = leader_of("a");
    uint32_t node = 1 + leader % 3;
    sim_link_delay(sim, cluster_host(cluster, leader), cluster_host(cluster, node), KV_MS(50));
    askf(leader, "KVREPLACE %u", node);
    RUN_UNTIL(descriptor_is_changing(&worker_group(cluster_worker(cluster, leader), id)->descriptor))
    run_ms(10);
    const char *reply = askf(leader, "KVMOVE %u %u 0", id, node);
    ck_assert_msg(strstr(reply, "is being rebuilt") != NULL, "%s", reply);
    await_health();
    finish();
}
END_TEST

/* It cannot send a snapshot to its own successor. The first leader's disk is too slow to send one. */
START_TEST(a_voter_that_is_being_rebuilt_does_not_keep_the_lead)
{
    start((struct cluster_options){.nodes = 3});
    uint32_t id = map_slot(cluster_worker(cluster, 1), kv_slot(kv_str("a")))->id, node = leader_of("a");
    askf(node, "KVREPLACE %u", node);
    run_ms(200);
    uint32_t leader = leader_of("a"), third = 6 - node - leader;
    struct group *g = worker_group(cluster_worker(cluster, node), id);
    disk_sim_hang(cluster_disk(cluster, leader), false, true);
    askf(leader, "KVREPLACE %u", node);
    RUN_UNTIL(descriptor_is_changing(&g->descriptor))
    cluster_crash(cluster, leader, SIM_KILL);
    disk_sim_hang(cluster_disk(cluster, leader), false, false);
    for (uint32_t i = 0; !group_leads(g); i++) {
        ck_assert_uint_lt(i, 1000);
        ck_assert(!group_leads(worker_group(cluster_worker(cluster, third), id)));
        raft_campaign(g->raft, env_now_ns(g->w->env));
        group_touch(g);
        run_ms(5);
    }
    run_ms(2000);
    ck_assert_str_eq(ask(third, "SET a 1"), "+OK\r\n"); /* its vote is needed, so it stays */
    ck_assert(cluster_start(cluster, leader));
    await_health();
    finish();
}
END_TEST

START_TEST(a_mistyped_id_does_not_block_the_real_replacement)
{
    start((struct cluster_options){.nodes = 3});
    cluster_crash(cluster, 3, SIM_POWER);
    cluster_wipe(cluster, 3);
    run_ms(2000);
    ck_assert_uint_eq(replace(2), 0);
    ck_assert_uint_eq(replace(3), PARTITIONS);
    run_ms(1000);
    ck_assert_uint_eq(changing(), 0);
    ck_assert(cluster_start(cluster, 3));
    await_health();
    settle();
    finish();
}
END_TEST

/* Some partitions have replicas on both, so only the directory of node 5 can give them a majority again. */
START_TEST(a_node_that_came_back_empty_is_no_reason_to_give_up_another)
{
    start((struct cluster_options){.nodes = 5, .replicas = 3});
    cluster_crash(cluster, 4, SIM_POWER);
    cluster_crash(cluster, 5, SIM_POWER);
    cluster_wipe(cluster, 4);
    run_ms(2000);
    ck_assert(cluster_start(cluster, 4));
    run_ms(5000);
    for (uint32_t node = 1; node <= 4; node++) {
        const char *reply = askf(node, "KSREPLACE %032u 1000 5", node);
        ck_assert_msg(strstr(reply, "has no majority without node 5") != NULL, "node %u: %s", node, reply);
    }
    ck_assert(cluster_start(cluster, 5));
    await_health();
    finish();
}
END_TEST

/* The second round leaves what an earlier release left: learners on the dead node. */
START_TEST(an_unused_replacement_does_not_stop_healing)
{
    start((struct cluster_options){.nodes = 4, .replicas = 3, .tune = tune});
    if (_i == 1) {
        disk_sim_hang(cluster_disk(cluster, 4), true, true);
        ck_assert_uint_gt(replace(4), 2);
        RUN_UNTIL(changing() > 2)
    }
    cluster_crash(cluster, 4, SIM_POWER);
    run_ms(2000);
    ck_assert_uint_gt(replace(4), 0);
    RUN_UNTIL(held_by(4) == 0)
    ck_assert_str_eq(advice("node_unreachable"), "kvctl node remove 4");
    ask(1, "KSNODE 4 removed");
    await_health();
    finish();
}
END_TEST

static void open_move(uint32_t partition, uint32_t from, uint32_t to)
{
    struct kv_buf bytes = {0};
    const struct descriptor *d = map_descriptor(map_get(cluster_worker(cluster, 1), partition));
    kv_job_encode(&(struct kv_job){.kind = KV_JOB_MOVE,
                                   .partition = partition,
                                   .keyspace = d->keyspace,
                                   .from = from,
                                   .to = to,
                                   .conf_epoch = d->conf_epoch},
                  &bytes);
    const char *reply = ask_args(1, KV_OP_JOBOPEN, (struct kv_slice[]){kv_str("move"), kv_buf_slice(&bytes)}, 2);
    ck_assert_msg(last.err == KV_OK, "%s", reply);
    kv_buf_free(&bytes);
}

START_TEST(moves_to_a_dead_node_do_not_stop_healing)
{
    start((struct cluster_options){.nodes = 5, .replicas = 3, .tune = tune});
    cluster_crash(cluster, 4, SIM_POWER);
    cluster_crash(cluster, 5, SIM_POWER);
    run_ms(2000);
    uint32_t opened = 0, healable = 0;
    for (uint32_t id = 1; id < PARTITIONS; id++) {
        const struct descriptor *d = map_descriptor(map_get(cluster_worker(cluster, 1), id));
        uint32_t nodes = 0;
        for (uint32_t i = 0; i < d->replica_count; i++) nodes |= 1u << d->replicas[i].node;
        if ((nodes >> 4) == 3) continue; /* it has no majority */
        healable += (nodes >> 4) != 0;
        open_move(id, (uint32_t)__builtin_ctz(nodes), (nodes >> 4 & 1) != 0 ? 5 : 4);
        opened++;
    }
    ck_assert(opened > 2 && healable > 0);
    uint32_t held = held_by(4) + held_by(5);
    RUN_UNTIL(held_by(4) + held_by(5) <= held - healable)
    finish();
}
END_TEST

static void hang_disk(uint32_t node)
{
    disk_sim_hang(cluster_disk(cluster, node), true, true);
    for (uint32_t i = 0; cluster_worker(cluster, node)->replicas->stall.state == STALL_NONE; i++) {
        ck_assert_uint_lt(i, 300);
        askf(1, "SET k%u v", i);
        run_ms(100);
    }
}

/* Node 5 then holds the least, so it is the first choice. Moves to it begin before a stall is noticed. */
static void start_with_empty_node(void)
{
    start((struct cluster_options){.nodes = 5, .replicas = 3, .tune = tune});
    ask(1, "KSNODE 5 draining JOB");
    RUN_UNTIL(held_by(5) == 0)
}

/* The loop varies whether node 4 is drained or dead. */
START_TEST(a_hung_disk_does_not_attract_the_moves)
{
    start_with_empty_node();
    disk_sim_hang(cluster_disk(cluster, 5), true, true);
    ask(1, "KSNODE 5 up");
    hang_disk(5);
    if (_i == 0) ask(1, "KSNODE 4 draining JOB");
    else cluster_crash(cluster, 4, SIM_POWER);
    run_ms(DEAD_AFTER_MS);
    RUN_UNTIL(held_by(4) == 0)
    finish();
}
END_TEST

START_TEST(a_move_to_a_hung_disk_gives_way_to_a_drain_unless_that_is_paused)
{
    start((struct cluster_options){.nodes = 5, .replicas = 3, .tune = tune});
    const struct descriptor *d = map_descriptor(map_get(cluster_worker(cluster, 1), 1));
    uint32_t nodes = 1u << 1, count; /* node 1 takes the test's requests */
    for (uint32_t i = 0; i < d->replica_count; i++) nodes |= 1u << d->replicas[i].node;
    uint32_t target = (uint32_t)__builtin_ctz(~nodes & ~1u);
    open_move(1, d->replicas[0].node, target);
    hang_disk(target);
    RUN_UNTIL(changing() == 1)
    askf(1, "KSNODE %u draining JOB", target);
    run_ms(200);
    const struct kv_job *jobs = jobs_listed(cluster_worker(cluster, cluster_coordinator(cluster)), &count);
    ck_assert(count >= 2 && jobs[1].kind == KV_JOB_DRAIN);
    unsigned drain = (unsigned)jobs[1].id;
    askf(1, "JOBSET %u pause", drain);
    run_ms(20000);
    ck_assert_ptr_nonnull(jobs_on(cluster_worker(cluster, cluster_coordinator(cluster)), 1));
    askf(1, "JOBSET %u resume", drain);
    RUN_UNTIL(jobs_on(cluster_worker(cluster, cluster_coordinator(cluster)), 1) == NULL)
    finish();
}
END_TEST

START_TEST(healing_outlasts_a_short_absence_of_its_target)
{
    start_with_empty_node();
    for (uint32_t node = 1; node <= 3; node++) askf(1, "KSNODE %u cordoned", node);
    cluster_crash(cluster, 4, SIM_POWER);
    run_ms(DEAD_AFTER_MS + 2000);
    disk_sim_hang(cluster_disk(cluster, 5), true, true); /* so that the copies last */
    ask(1, "KSNODE 5 up");
    RUN_UNTIL(held_by(5) > 0)
    run_ms(1000);
    uint32_t begun = held_by(5);
    cut_off(1u << 5);
    for (uint32_t i = 0; i < 30; i++) {
        run_ms(100);
        ck_assert_uint_ge(held_by(5), begun);
    }
    cut_off(0);
    disk_sim_hang(cluster_disk(cluster, 5), false, false);
    RUN_UNTIL(held_by(4) == 0)
    finish();
}
END_TEST

/* With W=1 only the dead owner may have a write, so these partitions wait for dead_after. */
START_TEST(strict_partitions_that_wait_do_not_stop_a_drain)
{
    struct kv_keyspace k = {.name = kv_str("a"),
                            .kind = KV_KEY_HASH,
                            .partitions = 8,
                            .replicas = 3,
                            .mode = KV_MODE_AP,
                            .strict = true,
                            .read_quorum = 3,
                            .write_quorum = 1};
    start((struct cluster_options){.nodes = 4, .replicas = 3});
    define_keyspace(KV_OP_KSCREATE, &k);
    run_ms(10000);
    settle();
    define_keyspace(KV_OP_KSCREATE,
                    &(struct kv_keyspace){.name = kv_str("b"), .kind = KV_KEY_HASH, .partitions = 8, .replicas = 3});
    cluster_crash(cluster, 3, SIM_POWER);
    defaults.keyspace = KV_KEYSPACE_DEFAULT;
    run_ms(2000);
    const struct partition *p;
    uint32_t waiting = 0;
    for (uint32_t i = 0; (p = map_at(cluster_worker(cluster, 1), i)) != NULL; i++)
        waiting += quorum_awaits_owner(cluster_worker(cluster, 1), map_descriptor(p));
    ck_assert(waiting > 2 && waiting <= k.partitions);
    const char *reply = ask(1, "KSNODE 3 draining JOB");
    ck_assert_msg(last.err == KV_OK, "%s", reply);
    RUN_UNTIL(held_by(3) == waiting)
    finish();
}
END_TEST

START_TEST(a_node_that_dies_before_finalize_can_be_removed)
{
    start((struct cluster_options){.nodes = 4, .late = 1, .replicas = 3, .tune = stay_unfinalized});
    cluster_crash(cluster, 3, SIM_POWER);
    run_ms(2000);
    ck_assert(cluster_join(cluster, 1));
    RUN_UNTIL((cluster_reap(cluster), cluster_up(cluster, 4) && advice("no_cluster")[0] == '\0'))
    ask(1, "KVFINALIZE");
    ck_assert_int_eq(last.err, KV_CONDITION);
    ask(1, "KSNODE 3 draining JOB");
    ck_assert_int_eq(last.err, KV_OK);
    RUN_UNTIL(held_by(3) == 0)
    RUN_UNTIL(strcmp(advice("node_unreachable"), "kvctl node remove 3") == 0)
    RUN_UNTIL((ask(1, "KSNODE 3 removed"), last.err == KV_OK))
    RUN_UNTIL((ask(1, "KVFINALIZE"), last.err == KV_OK))
    RUN_UNTIL(feature_level(cluster_worker(cluster, 1)) == FEATURE_LEVEL_TOP)
    await_health();
    finish();
}
END_TEST

/* In the second run it dies after finalizing has begun. */
START_TEST(a_node_that_was_left_out_of_finalizing_catches_up)
{
    char why[256];
    start((struct cluster_options){.nodes = 3, .tune = stay_unfinalized});
    ck_assert_ptr_nonnull(strstr(ask(1, "KVFINALIZE 3"), "node 3 is running"));
    ck_assert_ptr_nonnull(strstr(ask(1, "KVFINALIZE 9"), "no such node"));
    if (_i == 1) ask(1, "KVFINALIZE");
    cluster_crash(cluster, 3, SIM_POWER);
    run_ms(3000);
    ck_assert_uint_eq(feature_level(cluster_worker(cluster, 1)), FEATURE_LEVEL_OLDEST);
    ask(2, "KVFINALIZE 3");
    RUN_UNTIL(feature_level(cluster_worker(cluster, 1)) == FEATURE_LEVEL_TOP)
    for (uint32_t i = 0; i < 30; i++) ck_assert_str_eq(askf(1, "HSET k%u field value", i), ":1\r\n");
    ck_assert(cluster_start(cluster, 3));
    await_health();
    settle();
    ck_assert_uint_eq(store_format(cluster_worker(cluster, 3)->store), STORE_FORMAT_LATEST);
    ck_assert_msg(cluster_same_rows(cluster, why, sizeof why), "%s", why);
    finish();
}
END_TEST

START_TEST(a_drain_has_a_place_while_the_new_node_is_being_filled)
{
    start((struct cluster_options){.nodes = 4, .late = 1, .replicas = 3, .tune = tune});
    ck_assert(cluster_join(cluster, 1));
    RUN_UNTIL((cluster_reap(cluster), changing() > 0))
    for (uint32_t node = 1; node <= 4; node++) ck_assert(jobs_drain_can_end(cluster_worker(cluster, 1), node));
    ask(1, "KSNODE 3 draining JOB");
    ck_assert_int_eq(last.err, KV_OK);
    RUN_UNTIL(held_by(3) == 0)
    finish();
}
END_TEST

static void tune_zones(void *context, struct config *c)
{
    (void)context;
    (void)snprintf(c->node_zone, sizeof c->node_zone, "z%u", (unsigned)c->node_id % 2);
    c->places[CONFIG_ROW_node_zone] = CONFIG_PLACE_OPTION;
}

START_TEST(replicas_outside_their_zones_are_found_until_they_have_moved)
{
    struct kv_keyspace k = {.name = kv_str("a"), .kind = KV_KEY_HASH, .partitions = 4, .replicas = 2};
    start((struct cluster_options){.nodes = 4, .tune = tune_zones});
    define_keyspace(KV_OP_KSCREATE, &k);
    await_health();
    cluster_coordinate(cluster, false);
    k = *keyspaces_named(cluster_worker(cluster, 1), k.name);
    k.name = kv_str("a");
    k.zones[k.zone_count++] = kv_str("z0");
    define_keyspace(KV_OP_KSALTER, &k);
    run_ms(1000);
    ck_assert_str_eq(advice("misplaced"), "systemctl restart kvd");
    cluster_coordinate(cluster, true);
    ck_assert_str_eq(advice("misplaced"), "kvctl job list");
    await_health();
    finish();
}
END_TEST

static void tune_forgotten_zone(void *context, struct config *c)
{
    if (c->node_id != 4) tune_zones(context, c);
}

/* The loop varies the remedy: the node gets a zone, or leaves. */
START_TEST(a_node_without_a_zone_is_found_if_others_have_one)
{
    start((struct cluster_options){.nodes = 4, .replicas = 3, .tune = tune_forgotten_zone});
    ck_assert_str_eq(advice("zone_missing"), "kvd --config FILE --zone NAME");
    if (_i == 0) {
        cluster_crash(cluster, 4, SIM_KILL);
        tune_zones(NULL, &node_of(cluster, 4)->config);
        ck_assert(cluster_start(cluster, 4));
    } else {
        ask(1, "KSNODE 4 draining JOB");
        ck_assert_int_eq(last.err, KV_OK);
    }
    await_health();
    finish();
}
END_TEST

static void tune_lone_zone(void *context, struct config *c)
{
    tune(context, c);
    (void)snprintf(c->node_zone, sizeof c->node_zone, "z%u", (unsigned)c->node_id / 2);
    c->places[CONFIG_ROW_node_zone] = CONFIG_PLACE_OPTION;
}

/* Node 4 is alone in its zone. The loop varies whether it comes back. */
START_TEST(no_move_is_promised_while_a_zone_is_dead)
{
    start((struct cluster_options){.nodes = 4, .replicas = 3, .tune = tune_lone_zone});
    await_health();
    cluster_crash(cluster, 4, SIM_POWER);
    RUN_UNTIL(held_by(4) == 0)
    ck_assert_str_eq(advice("misplaced"), "kvctl node remove 4");
    if (_i == 0) {
        RUN_UNTIL((ask(1, "KSNODE 4 removed"), last.err == KV_OK))
    } else {
        ck_assert(cluster_start(cluster, 4));
    }
    await_health();
    finish();
}
END_TEST

static bool has_all(uint32_t node)
{
    for (uint32_t id = 1; id < PARTITIONS; id++) {
        const struct group *own = replica_at(cluster, node, id, node), *other = replica_at(cluster, 1, id, 1);
        if (own->applied + 2 < other->applied) return false; /* elections add entries */
    }
    return true;
}

/* The loop varies whether the node was down or cut off. */
START_TEST(a_node_that_has_not_caught_up_passes_no_check)
{
    start((struct cluster_options){.nodes = 3, .tune = tune_slow_snapshots});
    ck_assert(may_stop(2));
    if (_i == 0) cluster_crash(cluster, 3, SIM_KILL);
    else cut_off(1u << 3);
    run_ms(2000);
    ck_assert(!may_stop(2));
    write_rows("{a}", 800);
    ck_assert_uint_eq(health_replicas_behind(cluster_worker(cluster, 1)), 0);
    if (_i == 0) ck_assert(cluster_start(cluster, 3));
    else cut_off(0);
    RUN_UNTIL(health_replicas_behind(cluster_worker(cluster, 3)) > 0)
    uint32_t looks = 0;
    for (; !has_all(3); looks++) {
        bool passes = may_stop(2) || advice(NULL)[0] == '\0' || health_replicas_behind(cluster_worker(cluster, 3)) == 0;
        ck_assert(!passes || has_all(3));
        ck_assert_uint_lt(looks, 600);
        run_ms(100);
    }
    ck_assert_uint_gt(looks, 10);
    await_health();
    ck_assert(may_stop(2));
    finish();
}
END_TEST

static bool serves_all(uint32_t node)
{
    char command[32];
    bool serves = ask(node, "DBSIZE")[0] == ':';
    for (uint32_t i = 0; i < 20 && serves; i++) {
        (void)snprintf(command, sizeof command, "SET k%u v", i);
        serves = strcmp(ask(node, command), "+OK\r\n") == 0;
    }
    return serves;
}

/* The answer is compared with what happens. */
START_TEST(may_stop_knows_what_quorums_need)
{
    static const struct {
        uint32_t nodes;
        uint8_t read, write;
        bool is_sloppy, may_stop;
    } cases[] = {{3, 1, 3, true, false}, {4, 1, 3, true, true}, {3, 3, 1, true, false}, {4, 1, 3, false, false}};
    const uint32_t node = 3;
    start((struct cluster_options){.nodes = cases[_i].nodes, .replicas = 3});
    define_keyspace(KV_OP_KSCREATE, &(struct kv_keyspace){.name = kv_str("a"),
                                                          .kind = KV_KEY_HASH,
                                                          .partitions = 4,
                                                          .replicas = 3,
                                                          .mode = KV_MODE_AP,
                                                          .sloppy = cases[_i].is_sloppy,
                                                          .read_quorum = cases[_i].read,
                                                          .write_quorum = cases[_i].write});
    ck_assert(serves_all(1));
    bool said = may_stop(node);
    ck_assert_msg(said || strstr(last_answer.why, " need") != NULL, "%s", last_answer.why);
    cluster_crash(cluster, node, SIM_KILL);
    run_ms(2000);
    ck_assert(said == cases[_i].may_stop && serves_all(1) == said);
    finish();
}
END_TEST

/* With four nodes there is a second one that can. */
START_TEST(the_only_node_that_can_carry_a_broken_link_may_not_stop)
{
    start((struct cluster_options){.nodes = (uint32_t)_i, .replicas = 3});
    sim_link_block(sim, cluster_host(cluster, 2), cluster_host(cluster, 3));
    sim_link_block(sim, cluster_host(cluster, 3), cluster_host(cluster, 2));
    run_ms(5000);
    ck_assert(may_stop(2) && may_stop(1) == (_i == 4));
    if (_i == 4) cluster_crash(cluster, 1, SIM_KILL);
    run_ms(3000);
    ck_assert(serves_all(2) && serves_all(3));
    finish();
}
END_TEST

static uint32_t create_and_wipe_an_owner(enum kv_mode mode, uint32_t replicas)
{
    struct kv_keyspace k = {
        .name = kv_str("a"), .kind = KV_KEY_HASH, .partitions = 6, .replicas = replicas, .mode = mode};
    k.sloppy = true;
    start((struct cluster_options){.nodes = 3});
    define_keyspace(KV_OP_KSCREATE, &k);
    write_rows("k", 30);
    await_health();
    ck_assert(!may_stop(3)); /* a majority of one or two owners, and a scan, needs them all */
    cluster_crash(cluster, 3, SIM_POWER);
    cluster_wipe(cluster, 3);
    run_ms(2000);
    return 3;
}

/* The loop varies when a survivor loses power, after it has ended its old replica. */
START_TEST(an_ap_partition_of_two_heals_after_a_lost_disk)
{
    uint32_t wiped = create_and_wipe_an_owner(KV_MODE_AP, 2);
    ck_assert(cluster_start(cluster, wiped));
    if (_i > 0) {
        uint32_t groups = cluster_worker(cluster, 1)->groups.count;
        RUN_UNTIL(cluster_worker(cluster, 1)->groups.count < groups)
        run_ms(5 * (uint64_t)_i);
        cluster_crash(cluster, 1, SIM_POWER);
        ck_assert(cluster_start(cluster, 1));
    }
    await_health();
    ck_assert_str_eq(ask(3, "DBSIZE"), ":30\r\n");
    finish();
}
END_TEST

/* The loop varies the replicas. A sole owner cannot get back what the damage took, and must restart its own group. */
START_TEST(an_ap_partition_heals_after_damage)
{
    struct kv_keyspace k = {.name = kv_str("a"), .kind = KV_KEY_HASH, .partitions = 6, .mode = KV_MODE_AP};
    k.replicas = (uint32_t)_i;
    k.sloppy = true;
    start((struct cluster_options){.nodes = 3});
    define_keyspace(KV_OP_KSCREATE, &k);
    write_rows("k", _i == 1 ? 150 : 30); /* its log goes on behind the damage */
    cluster_crash(cluster, 3, SIM_KILL);
    struct disk_mem *disk = disk_sim_mem(cluster_disk(cluster, 3));
    disk_sim_restart(cluster_disk(cluster, 3));
    for (uint64_t offset = 8192; offset < 65536; offset += 64)
        ck_assert(disk_mem_flip(disk, "log-0000000000000001", offset, 1));
    ck_assert(cluster_start(cluster, 3));
    ck_assert_ptr_nonnull(store_damage(cluster_worker(cluster, 3)->store));
    run_ms(2000);
    for (uint32_t id = PARTITIONS; _i == 1 && id < PARTITIONS + k.partitions; id++) askf(1, "KSGIVEUP %u -", id);
    await_health();
    const char *count = ask(3, "DBSIZE");
    ck_assert_msg(_i == 1 ? last.err == KV_OK : strcmp(count, ":30\r\n") == 0, "%s", count);
    finish();
}
END_TEST

/* As when a disk was not mounted. Its directory knows the partitions, but not the replicas that they now have. */
START_TEST(an_ap_partition_of_two_heals_when_the_lost_disk_is_back)
{
    struct kv_keyspace k = {
        .name = kv_str("a"), .kind = KV_KEY_HASH, .partitions = 6, .replicas = 2, .mode = KV_MODE_AP, .sloppy = true};
    start((struct cluster_options){.nodes = 3});
    define_keyspace(KV_OP_KSCREATE, &k);
    write_rows("k", 30);
    struct cluster_copy *copy = cluster_copy_take(cluster, 3);
    cluster_crash(cluster, 3, SIM_POWER);
    cluster_wipe(cluster, 3);
    ck_assert(cluster_start(cluster, 3));
    run_ms(2000);
    await_health();
    write_rows("l", 30);
    cluster_crash(cluster, 3, SIM_POWER);
    cluster_copy_restore(cluster, copy);
    ck_assert(cluster_start(cluster, 3));
    run_ms(2000);
    await_health();
    ck_assert_str_eq(ask(3, "DBSIZE"), ":60\r\n");
    cluster_copy_free(copy);
    finish();
}
END_TEST

START_TEST(a_lost_keyspace_is_no_reason_to_rebuild_the_cluster)
{
    const char *drop = "kvctl keyspace drop a --yes a --force";
    uint32_t node = create_and_wipe_an_owner(KV_MODE_CP, 1 + (uint32_t)_i);
    ck_assert_str_eq(advice("majority_lost"), drop);
    ck_assert(cluster_start(cluster, node));
    for (uint32_t i = 0; i < 150; i++) {
        run_ms(100);
        ck_assert_str_ne(advice(NULL), "");
    }
    ck_assert_str_eq(advice("majority_lost"), drop);
    defaults.keyspace = KV_KEYSPACE_DEFAULT;
    ask(1, "KSDROP a");
    await_health();
    finish();
}
END_TEST

/* As a restore creates it. The loop varies the replicas. */
START_TEST(a_new_keyspace_does_not_depend_on_a_dead_node)
{
    struct kv_keyspace k = {.name = kv_str("a"), .kind = KV_KEY_HASH, .partitions = 6, .replicas = (uint32_t)_i};
    start((struct cluster_options){.nodes = 3});
    cluster_crash(cluster, 3, SIM_POWER);
    run_ms(2000);
    define_keyspace(KV_OP_KSCREATE, &k);
    write_rows("k", 30);
    finish();
}
END_TEST

/* The loop varies whether node 3 was down or cut off. Node 1 holds hints for it. */
START_TEST(an_ap_owner_that_lacks_rows_passes_no_check)
{
    enum { ROWS = 200 };
    struct kv_keyspace k = {
        .name = kv_str("a"), .kind = KV_KEY_HASH, .partitions = 1, .replicas = 2, .mode = KV_MODE_AP, .sloppy = true};
    k.read_quorum = 1; /* else a scan needs both owners */
    start((struct cluster_options){.nodes = 3});
    define_keyspace(KV_OP_KSCREATE, &k);
    cluster_coordinate(cluster, false);
    place_on(1u << 2 | 1u << 3);
    await_health();
    if (_i == 0) cluster_crash(cluster, 3, SIM_KILL);
    else cut_off(1u << 3);
    run_ms(2000);
    write_rows("k", ROWS);
    for (uint32_t node = 1; node <= 2; node++)
        sim_link_rate(sim, cluster_host(cluster, node), cluster_host(cluster, 3), 128 << 10);
    if (_i == 0) ck_assert(cluster_start(cluster, 3));
    else cut_off(0);
    RUN_UNTIL(health_replicas_behind(cluster_worker(cluster, 3)) > 0)
    uint32_t looks = 0;
    for (; ap_at(3)->stats.repaired < ROWS; looks++) {
        bool is_ready = ap_reaches(ap_at(3), 2) && health_replicas_behind(cluster_worker(cluster, 3)) == 0;
        bool passes = is_ready || may_stop(2) || advice(NULL)[0] == '\0';
        ck_assert(!passes || ap_at(3)->stats.repaired >= ROWS);
        ck_assert_uint_eq(health_replicas_behind(cluster_worker(cluster, 2)), 0);
        ck_assert_uint_lt(looks, 600);
        run_ms(100);
    }
    ck_assert_uint_gt(looks, 10);
    await_health();
    RUN_UNTIL(may_stop(2))
    finish();
}
END_TEST

/* Node 1 holds hints for the dead owners, and none for node 2. */
START_TEST(an_ap_owner_in_a_minority_is_not_behind_for_ever)
{
    start((struct cluster_options){.nodes = 5, .replicas = 3});
    create_ap("a", KV_KEY_HASH);
    cluster_coordinate(cluster, false);
    place_on(1u << 2 | 1u << 3 | 1u << 4);
    for (uint32_t node = 3; node <= 5; node++) cluster_crash(cluster, node, SIM_POWER);
    run_ms(2000);
    write_rows("k", 10);
    run_ms(1000);
    ck_assert_uint_eq(ap_at(1)->stats.hints, 10);
    ck_assert_uint_eq(health_replicas_behind(cluster_worker(cluster, 2)), 0);
    finish();
}
END_TEST

/* Runs doctor's command, if it is one that gets rid of node 3. False: nothing is found. */
static bool follow_advice(void)
{
    static const char *const requests[][2] = {{"kvctl node drain 3", "KSNODE 3 draining JOB"},
                                              {"kvctl node remove 3", "KSNODE 3 removed"},
                                              {"kvctl node remove 3 --force", "KSNODE 3 removed FORCE"},
                                              {"kvctl keyspace drop a --yes a --force", "KSDROP a FORCE"},
                                              {"kvctl upgrade finalize --without 3", "KVFINALIZE 3"},
                                              {"kvctl upgrade finalize", "KVFINALIZE"}};
    const char *command = advice("node_unreachable")[0] != '\0' ? advice("node_unreachable") : advice(NULL);
    if (strcmp(command, "kvctl node add") == 0) (void)cluster_join(cluster, 1);
    for (size_t i = 0; i < sizeof requests / sizeof requests[0]; i++)
        if (strcmp(command, requests[i][0]) == 0) ask(1, requests[i][1]);
    return command[0] != '\0';
}

/* The loop varies the replicas of an AP keyspace and the feature level. Two of them have no majority without one. */
START_TEST(doctor_leads_out_of_a_death_before_and_after_finalize)
{
    bool is_early = _i < 2;
    struct kv_keyspace k = {.name = kv_str("a"),
                            .kind = KV_KEY_HASH,
                            .partitions = 3,
                            .replicas = 2 + (_i == 1),
                            .mode = KV_MODE_AP,
                            .sloppy = true};
    start((struct cluster_options){.nodes = 4, .late = 1, .replicas = 3, .tune = is_early ? stay_unfinalized : NULL});
    define_keyspace(KV_OP_KSCREATE, &k);
    fill(1, 30);
    uint32_t id = defaults.keyspace;
    defaults.keyspace = KV_KEYSPACE_DEFAULT;
    cluster_crash(cluster, 3, SIM_POWER);
    run_ms(2000);
    (void)replace(3);
    askf(1, "KSREPLACE %032d 1000 3", 0);
    ck_assert_int_eq(last.err, KV_OK);
    ck_assert(cluster_join(cluster, 1));
    ask(1, "KSNODE 3 draining");
    for (uint32_t i = 0; follow_advice(); i++) {
        ck_assert_msg(i < 120, "%s", advice(NULL));
        run_ms(500);
        (void)cluster_reap(cluster);
    }
    defaults.keyspace = id;
    ck_assert_str_eq(ask(1, "DBSIZE"), ":30\r\n");
    finish();
}
END_TEST

START_TEST(a_running_node_hands_over_before_it_is_rebuilt)
{
    start((struct cluster_options){.nodes = 3});
    ask(2, "KVREPLACE 2");
    run_ms(200);
    ck_assert_uint_eq(replace(2), PARTITIONS);
    await_health();
    finish();
}
END_TEST

/* ---- a node that refuses work ---- */

static void tune_queue(void *context, struct config *c)
{
    (void)context;
    c->queue_max = c->requests_max = QUEUE_MAX;
}

static void tune_service_rate(void *context, struct config *c)
{
    (void)context;
    c->service_rate = 2;
}

static void fill_queue(struct worker *w, struct answer answers[QUEUE_MAX])
{
    struct request *held[QUEUE_MAX + 1];
    uint32_t count = 0;
    while ((held[count] = request_make(w)) != NULL) ck_assert_uint_le(++count, QUEUE_MAX);
    while (count-- > 0) {
        held[count]->done = keep_answer;
        held[count]->owner = &answers[count];
        request_fail(held[count], KV_BUSY, NULL);
    }
}

/* The loop varies the limit. A node at limit.queue cannot be asked, so it must remember. */
START_TEST(overload_is_found_until_the_load_has_fallen)
{
    struct answer answers[QUEUE_MAX] = {0};
    start((struct cluster_options){.nodes = 3, .tune = _i == 0 ? tune_queue : tune_service_rate});
    await_health();
    if (_i == 0) fill_queue(cluster_worker(cluster, 2), answers);
    struct kv_slice args[] = {kv_str("k"), kv_str("v")};
    for (uint32_t i = 0; _i == 1 && i < QUEUE_MAX; i++) send_args(leader_of("k"), KV_OP_SET, args, 2, &answers[i]);
    run_ms(2000);
    ck_assert_str_eq(advice("overloaded"), "kvctl hot");
    await_health();
    for (uint32_t i = 0; i < QUEUE_MAX; i++) kv_buf_free(&answers[i].text);
    finish();
}
END_TEST

/* Its peers hear nothing from it, so it cannot hand over at once. */
START_TEST(a_stopping_node_is_found_until_it_has_started_again)
{
    start((struct cluster_options){.nodes = 3});
    cut_off(1u << 1);
    cluster_stop(cluster, 1);
    ck_assert_str_eq(advice("node_stopping"), "systemctl start kvd");
    cut_off(0);
    RUN_UNTIL((cluster_reap(cluster), !cluster_up(cluster, 1)))
    ck_assert(cluster_start(cluster, 1));
    await_health();
    finish();
}
END_TEST

static void replace_machine(uint32_t node)
{
    cluster_wipe(cluster, node);
    cluster_replace(cluster, node);
    RUN_UNTIL((cluster_reap(cluster), (void)(cluster_runs(cluster, node) || cluster_start(cluster, node)),
               cluster_up(cluster, node)))
}

/* The loop varies whether another node can take the replicas. */
START_TEST(the_advice_for_a_hung_disk_mends_it)
{
    start((struct cluster_options){.nodes = 3 + (uint32_t)_i, .replicas = 3});
    hang_disk(3);
    ck_assert_str_eq(advice("disk_stalled"), _i == 0 ? "kvctl node replace 3" : "kvctl node drain 3");
    if (_i == 1) {
        ask(1, "KSNODE 3 draining JOB");
        RUN_UNTIL(held_by(3) == 0)
    }
    cluster_crash(cluster, 3, SIM_POWER);
    run_ms(2000);
    if (_i == 0) replace_machine(3);
    for (uint32_t i = 0; follow_advice(); i++) {
        ck_assert_msg(i < 120, "%s", advice(NULL));
        run_ms(500);
    }
    finish();
}
END_TEST

START_TEST(a_partition_without_a_place_gets_one_from_a_new_node)
{
    start((struct cluster_options){.nodes = 4, .late = 1, .replicas = 3, .tune = tune});
    ask(1, "KSNODE 3 cordoned");
    RUN_UNTIL((ask(1, "KVMOVE 1 3 0"), last.err == KV_OK))
    run_ms(2000);
    ck_assert_str_eq(advice("under_replicated"), "kvctl node add");
    ck_assert(cluster_join(cluster, 1));
    RUN_UNTIL((cluster_reap(cluster), cluster_up(cluster, 4)))
    await_health();
    finish();
}
END_TEST

static void tune_impatience(void *context, struct config *c)
{
    (void)context;
    c->doctor_stuck_after = KV_SECONDS(5);
}

static void leave_room(uint32_t node, uint64_t bytes)
{
    struct disk_mem *disk = disk_sim_mem(cluster_disk(cluster, node));
    disk_mem_capacity_set(disk, disk_mem_bytes(disk) + bytes);
}

/* The loop varies whether the owner starts again or is replaced. */
START_TEST(the_advice_for_old_hints_and_a_stuck_purge_ends_them)
{
    start((struct cluster_options){.nodes = 4, .replicas = 3, .tune = tune_impatience});
    create_ap("a", KV_KEY_HASH);
    cluster_coordinate(cluster, false);
    place_on(1u << 1 | 1u << 2 | 1u << 3);
    cluster_crash(cluster, 3, SIM_POWER);
    run_ms(2000);
    write_rows("k", 10);
    run_ms(7000);
    ck_assert_str_eq(advice("hints_old"), "kvctl repair a");
    ck_assert_str_eq(advice("purge_stuck"), "kvctl node replace 3");
    if (_i == 0) ck_assert(cluster_start(cluster, 3));
    else replace_machine(3);
    for (uint32_t node = 1; node <= 4; node++) ask(node, "KVREPAIR a START");
    await_health();
    ck_assert_uint_eq(ap_at(4)->stats.hints, 0);
    ck_assert_uint_ge(ap_at(3)->stats.repaired, 10);
    finish();
}
END_TEST

START_TEST(a_filling_disk_is_found_until_it_is_enlarged)
{
    start((struct cluster_options){.nodes = 3});
    leave_room(2, cluster_config(cluster, 2)->doctor_disk_free / 2);
    write_rows("k", 10);
    for (uint32_t i = 0; i < 300 && advice("disk_filling")[0] == '\0'; i++) run_ms(100);
    ck_assert_str_eq(advice("disk_filling"), "kvctl node compact 2");
    leave_room(2, cluster_config(cluster, 2)->doctor_disk_free * 2);
    await_health();
    finish();
}
END_TEST

START_TEST(the_advised_election_timeout_is_long_enough)
{
    const char *option = "kvd --config FILE --raft-election ";
    start((struct cluster_options){.nodes = 3});
    for (uint32_t a = 1; a <= 3; a++)
        for (uint32_t b = 1; b <= 3; b++)
            if (a != b) sim_link_delay(sim, cluster_host(cluster, a), cluster_host(cluster, b), KV_MS(150));
    run_ms(20000);
    const char *command = advice("election_too_short");
    ck_assert_msg(strncmp(command, option, strlen(option)) == 0, "%s", command);
    uint64_t advised_ms = strtoul(command + strlen(option), NULL, 10);
    for (uint32_t node = 1; node <= 3; node++) {
        cluster_crash(cluster, node, SIM_KILL);
        node_of(cluster, node)->config.raft_election = KV_MS(advised_ms);
        ck_assert(cluster_start(cluster, node));
        run_ms(10000);
    }
    await_health();
    finish();
}
END_TEST

int main(void)
{
    Suite *s = suite_create("health");
    TCase *tc = tcase_create("health");
    tcase_set_timeout(tc, 120);
    share_start(tc, (struct cluster_options){.nodes = 3});
    tcase_add_loop_test(tc, replacing_two_running_nodes_keeps_every_quorum, 0, 2);
    tcase_add_test(tc, a_rebuild_is_not_taken_back);
    tcase_add_test(tc, a_voter_that_is_being_rebuilt_does_not_keep_the_lead);
    tcase_add_test(tc, a_mistyped_id_does_not_block_the_real_replacement);
    tcase_add_test(tc, a_node_that_came_back_empty_is_no_reason_to_give_up_another);
    tcase_add_loop_test(tc, an_unused_replacement_does_not_stop_healing, 0, 2);
    tcase_add_test(tc, moves_to_a_dead_node_do_not_stop_healing);
    tcase_add_loop_test(tc, a_hung_disk_does_not_attract_the_moves, 0, 2);
    tcase_add_test(tc, a_move_to_a_hung_disk_gives_way_to_a_drain_unless_that_is_paused);
    tcase_add_test(tc, healing_outlasts_a_short_absence_of_its_target);
    tcase_add_test(tc, strict_partitions_that_wait_do_not_stop_a_drain);
    tcase_add_test(tc, a_node_that_dies_before_finalize_can_be_removed);
    tcase_add_loop_test(tc, a_node_that_was_left_out_of_finalizing_catches_up, 0, 2);
    tcase_add_test(tc, a_drain_has_a_place_while_the_new_node_is_being_filled);
    tcase_add_test(tc, replicas_outside_their_zones_are_found_until_they_have_moved);
    tcase_add_loop_test(tc, a_node_without_a_zone_is_found_if_others_have_one, 0, 2);
    tcase_add_loop_test(tc, no_move_is_promised_while_a_zone_is_dead, 0, 2);
    tcase_add_loop_test(tc, a_node_that_has_not_caught_up_passes_no_check, 0, 2);
    tcase_add_loop_test(tc, may_stop_knows_what_quorums_need, 0, 4);
    tcase_add_loop_test(tc, the_only_node_that_can_carry_a_broken_link_may_not_stop, 3, 5);
    tcase_add_loop_test(tc, an_ap_partition_of_two_heals_after_a_lost_disk, 0, 3);
    tcase_add_test(tc, an_ap_partition_of_two_heals_when_the_lost_disk_is_back);
    tcase_add_loop_test(tc, an_ap_partition_heals_after_damage, 1, 3);
    tcase_add_loop_test(tc, a_lost_keyspace_is_no_reason_to_rebuild_the_cluster, 0, 2);
    tcase_add_loop_test(tc, a_new_keyspace_does_not_depend_on_a_dead_node, 1, 4);
    tcase_add_loop_test(tc, an_ap_owner_that_lacks_rows_passes_no_check, 0, 2);
    tcase_add_test(tc, an_ap_owner_in_a_minority_is_not_behind_for_ever);
    tcase_add_loop_test(tc, doctor_leads_out_of_a_death_before_and_after_finalize, 0, 3);
    tcase_add_test(tc, a_running_node_hands_over_before_it_is_rebuilt);
    tcase_add_loop_test(tc, overload_is_found_until_the_load_has_fallen, 0, 2);
    tcase_add_test(tc, a_stopping_node_is_found_until_it_has_started_again);
    tcase_add_loop_test(tc, the_advice_for_a_hung_disk_mends_it, 0, 2);
    tcase_add_test(tc, a_partition_without_a_place_gets_one_from_a_new_node);
    tcase_add_loop_test(tc, the_advice_for_old_hints_and_a_stuck_purge_ends_them, 0, 2);
    tcase_add_test(tc, a_filling_disk_is_found_until_it_is_enlarged);
    tcase_add_test(tc, the_advised_election_timeout_is_long_enough);
    suite_add_tcase(s, tc);
    return unit_finish(s);
}
