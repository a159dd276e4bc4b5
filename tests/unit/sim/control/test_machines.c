/* Several nodes on one machine: placement keeps replicas apart, and doctor says where it cannot. */
#include <stdio.h>

#include "server/core/feature.h"
#include "server/core/machine.h"
#include "server/core/members.h"
#include "server/protocol/admin/monitor/findings.h"
#include "tests/unit/sim/commands.h"

static void tune(void *, struct config *c)
{
    c->coordinator_settle = KV_SECONDS(1);
}

static void finding_keep(void *context, const struct finding *f)
{
    if (f->check == FINDING_MACHINE_MAJORITY) memcpy(context, f->text, sizeof f->text);
}

static const char *warning(void)
{
    static char text[FINDING_TEXT_BYTES];
    struct node_status status;
    struct worker *w = cluster_worker(cluster, 1);
    text[0] = '\0';
    status_collect(w, (struct status_groups){}, &status);
    findings_of_partitions(&(struct examination){.w = w, .status = &status, .found = finding_keep, .context = text});
    return text;
}

static void await_spread(void)
{
    char why[256] = "";
    for (uint32_t second = 0; !cluster_settled(cluster, why, sizeof why) || !cluster_spread(cluster, why, sizeof why);
         second++) {
        ck_assert_msg(second < 120, "%s", why);
        run_ms(1000);
    }
}

static void move_node(uint32_t node, const char *machine)
{
    cluster_crash(cluster, node, SIM_KILL);
    (void)snprintf(node_of(cluster, node)->config.node_machine, CONFIG_TEXT_BYTES, "%s", machine);
    ck_assert(cluster_start(cluster, node));
}

static void tune_one_zone(void *context, struct config *c)
{
    tune(context, c);
    (void)snprintf(c->node_zone, sizeof c->node_zone, "east");
    config_place(c, "node.zone", CONFIG_PLACE_OPTION);
}

static void lose_each_machine(struct cluster_options o)
{
    char command[32];
    start(o);
    await_spread();
    ck_assert_str_eq(warning(), "");
    for (uint32_t first = 1; first < o.nodes; first += 2) {
        for (uint32_t node = first; node < first + 2; node++) cluster_crash(cluster, node, SIM_POWER);
        for (uint32_t key = 0; key < 20; key++) {
            (void)snprintf(command, sizeof command, "SET key%u 1", key);
            RUN_UNTIL(strcmp(ask((first + 1) % o.nodes + 1, command), "+OK\r\n") == 0)
        }
        for (uint32_t node = first; node < first + 2; node++) ck_assert(cluster_start(cluster, node));
        await_spread();
    }
    finish();
}

START_TEST(six_nodes_survive_the_loss_of_any_of_three_machines)
{
    lose_each_machine(
        (struct cluster_options){.nodes = 6, .replicas = 3, .partitions = 3, .shares_machines = true, .tune = tune});
}
END_TEST

START_TEST(machines_count_within_a_zone)
{
    lose_each_machine((struct cluster_options){
        .nodes = 6, .replicas = 3, .partitions = 3, .shares_machines = true, .tune = tune_one_zone});
}
END_TEST

static void tune_without_moves(void *, struct config *c)
{
    c->coordinator_enabled = false;
}

/* Partition 0 has five replicas, so its leader chooses the keyspace's nodes.
 * With five nodes, one machine has only one. */
START_TEST(a_new_keyspace_begins_on_different_machines)
{
    for (uint32_t nodes = 5; nodes <= 6; nodes++) {
        const struct partition *p;
        uint32_t found = 0, used = 0;
        start((struct cluster_options){
            .nodes = nodes, .replicas = 5, .partitions = 1, .shares_machines = true, .tune = tune_without_moves});
        define_keyspace(KV_OP_KSCREATE,
                        &(struct kv_keyspace){.name = kv_str("orders"), .kind = KV_KEY_HASH, .partitions = 6});
        for (uint32_t i = 0; (p = map_at(cluster_worker(cluster, 1), i)) != nullptr; i++) {
            const struct descriptor *d = map_newest_descriptor(p);
            uint32_t machines = 0;
            if (d->keyspace != defaults.keyspace) continue;
            for (const struct descriptor_replica *r = d->replicas; r < d->replicas + d->replica_count; r++) {
                machines |= 1u << (r->node + 1) / 2;
                used |= 1u << r->node;
            }
            ck_assert_int_eq(__builtin_popcount(machines), 3);
            found++;
        }
        ck_assert_uint_eq(found, 6);
        ck_assert_int_eq(__builtin_popcount(used), nodes == 6 ? 6 : 3);
        finish();
    }
}
END_TEST

START_TEST(doctor_warns_until_a_node_moves)
{
    start((struct cluster_options){.nodes = 3, .partitions = 1, .shares_machines = true, .tune = tune});
    ck_assert_str_eq(warning(), "if the machine m1 fails, 2 partitions will have no majority");
    move_node(2, "m3");
    RUN_UNTIL(warning()[0] == '\0')
    move_node(3, "m3");
    RUN_UNTIL(strstr(warning(), "machine m3 ") != nullptr)
    move_node(3, "");
    RUN_UNTIL(warning()[0] == '\0')
    finish();
}
END_TEST

static void tune_unfinalized(void *context, struct config *c)
{
    tune(context, c);
    c->cluster_feature_level = FEATURE_LEVEL_OLDEST;
}

/* A node of the last release would apply the same entry without the machine. */
START_TEST(no_row_names_a_machine_before_finalizing)
{
    struct kv_buf bytes = {};
    start((struct cluster_options){.nodes = 3, .partitions = 1, .shares_machines = true, .tune = tune_unfinalized});
    struct kv_node_info said = nodes_info(nodes_find(cluster_worker(cluster, 1), 1));
    said.machine = kv_str("m1");
    said.roles = KV_NODE_ROLES_ALL;
    kv_node_encode(&said, &bytes);
    ask_args(1, KV_OP_KSNODE, (struct kv_slice[]){kv_str("1"), kv_str("self"), kv_buf_slice(&bytes)}, 3);
    ck_assert_int_eq(last.err, KV_OK);
    run_ms(2000);
    ck_assert_str_eq(nodes_find(cluster_worker(cluster, 2), 1)->machine, "");
    kv_buf_free(&bytes);
    finish();
}
END_TEST

START_TEST(nodes_without_the_setting_share_the_machine_of_their_host)
{
    struct nodes_entry a = {.id = 1, .host = "db1"}, b = {.id = 2, .host = "db1"};
    ck_assert(machine_is_shared(&a, &b));
    ck_assert(!machine_is_shared(&a, &(struct nodes_entry){.id = 2, .host = "db1", .machine = "other"}));
    ck_assert(!machine_is_shared(&a, &(struct nodes_entry){.id = 2, .host = "db1", .zone = "west"}));
    strcpy(a.host, "127.0.0.1");
    strcpy(b.host, "127.0.0.1");
    ck_assert(!machine_is_shared(&a, &b));
}
END_TEST

START_TEST(long_names_stay_different)
{
    char name[200] = {}, one[KV_NAME_BYTES_MAX + 1], other[KV_NAME_BYTES_MAX + 1];
    memset(name, 'a', sizeof name - 1);
    machine_name_shorten(name, one);
    name[sizeof name - 2] = 'b';
    machine_name_shorten(name, other);
    ck_assert(strcmp(one, other) != 0 && machine_name_is_valid(kv_str(one)));
    ck_assert(!machine_name_is_valid(kv_str("a\033[2J")));
}
END_TEST

UNIT_MAIN("machines", six_nodes_survive_the_loss_of_any_of_three_machines, machines_count_within_a_zone,
          a_new_keyspace_begins_on_different_machines, doctor_warns_until_a_node_moves,
          no_row_names_a_machine_before_finalizing, nodes_without_the_setting_share_the_machine_of_their_host,
          long_names_stay_different)
