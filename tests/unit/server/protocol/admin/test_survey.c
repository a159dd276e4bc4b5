#include "server/protocol/admin/survey.h"
#include "tests/unit/unit.h"

static void add_status(struct survey *s, uint32_t node, uint32_t conf_epoch, bool is_joint)
{
    json_t *replicas = json_array();
    for (int id = 1; id <= 3; id++) {
        const char *role = is_joint && id == 3 ? "incoming" : "voter";
        json_array_append_new(replicas, json_pack("{si si ss ss sb}", "id", id, "node", id, "role", role, "standing",
                                                  "whole", "active", 1));
    }
    json_t *status = json_pack("{si s[{si ss si so}]}", "node", node, "groups", "id", 7, "role",
                               node == 1 ? "leader" : "follower", "conf_epoch", conf_epoch, "replicas", replicas);
    survey_add(s, status);
    json_decref(status);
}

/* Node 1 leads. Without it, node 2 would still ask for the vote of a member that is gone. */
START_TEST(a_follower_is_whole_once_it_knows_that_a_joint_configuration_has_ended)
{
    for (uint32_t leader_epoch = 3; leader_epoch <= 4; leader_epoch++) {
        struct survey *s = survey_create();
        add_status(s, 2, 3, true);
        add_status(s, 1, leader_epoch, leader_epoch == 3);
        ck_assert_int_eq(survey_is_whole(s, 2).is_yes, leader_epoch == 3);
        ck_assert(survey_is_whole(s, 1).is_yes);
        survey_destroy(s);
    }
}
END_TEST

/* Asks whether node 1 of three may stop. The only partition has its replicas on the first `replica_count` nodes. */
static struct survey_answer may_stop(uint32_t keyspace, int replica_count, struct kv_keyspace listed, bool is_full)
{
    struct survey *s = survey_create();
    struct kv_node_info nodes[] = {{.id = 1}, {.id = 2}, {.id = 3}};
    for (int node = 1; node <= replica_count; node++) {
        json_t *replicas = json_array();
        for (int id = 1; id <= replica_count; id++)
            json_array_append_new(replicas, json_pack("{si si ss ss sb}", "id", id, "node", id, "role", "voter",
                                                      "standing", "whole", "active", 1));
        json_t *status =
            json_pack("{si sb s[{si si ss so}]}", "node", node, "full", is_full, "groups", "id", 7, "keyspace",
                      keyspace, "role", node == 1 ? "leader" : "follower", "replicas", replicas);
        survey_add(s, status);
        json_decref(status);
    }
    struct survey_answer answer = survey_may_stop(s, 1, &(struct survey_catalog){nodes, &listed, 3, 1});
    survey_destroy(s);
    ck_assert(!answer.is_yes);
    return answer;
}

START_TEST(too_few_replicas_last_only_if_the_keyspace_is_meant_to_stay_so)
{
    ck_assert(may_stop(5, 2, (struct kv_keyspace){.id = 5, .replicas = 2}, false).is_lasting);
    ck_assert(may_stop(5, 1, (struct kv_keyspace){.id = 5, .replicas = 2}, false).is_lasting);
    ck_assert(!may_stop(5, 2, (struct kv_keyspace){.id = 5, .replicas = 3}, false).is_lasting);
    ck_assert(!may_stop(5, 1, (struct kv_keyspace){.id = 5, .replicas = 1, .target.replicas = 3}, false).is_lasting);
    ck_assert(!may_stop(5, 2, (struct kv_keyspace){.id = 6, .replicas = 2}, false).is_lasting); /* It was dropped. */
    ck_assert(!may_stop(KV_KEYSPACE_SYSTEM, 1, (struct kv_keyspace){.id = 5, .replicas = 1}, false).is_lasting);
}
END_TEST

START_TEST(a_full_disk_is_named_as_the_cause)
{
    struct survey_answer answer = may_stop(5, 3, (struct kv_keyspace){.id = 5, .replicas = 3}, true);
    ck_assert_str_eq(answer.why, "the replica of partition 7 on node 3 is on a full disk");
    ck_assert(!answer.is_lasting);
}
END_TEST

UNIT_MAIN("survey", a_follower_is_whole_once_it_knows_that_a_joint_configuration_has_ended,
          too_few_replicas_last_only_if_the_keyspace_is_meant_to_stay_so, a_full_disk_is_named_as_the_cause)
