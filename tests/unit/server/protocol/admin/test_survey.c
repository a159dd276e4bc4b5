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

UNIT_MAIN("survey", a_follower_is_whole_once_it_knows_that_a_joint_configuration_has_ended)
