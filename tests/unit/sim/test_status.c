/* What a node tells about its own replicas. */
#include "tests/unit/sim/calm_cluster.h"

START_TEST(what_is_left_of_a_keyspace)
{
    begin_tuned(1, NULL);
    ask(1, KV_OP_KVLEFT, "1", NULL, NULL);
    run(100);
    ck_assert_int_eq(last, KV_OK);
    ck_assert_str_eq(said, "$1\r\n8\r\n"); /* partitions of `default` */
    ask(1, KV_OP_KVLEFT, "x", NULL, NULL);
    ck_assert_int_eq(last, KV_BAD_ARGUMENT);
    end();
}
END_TEST

START_TEST(the_status_lists_all_groups_by_id)
{
    begin_tuned(1, NULL);
    ask(1, KV_OP_KVSTATUS, NULL, NULL, NULL);
    run(100);
    ck_assert_int_eq(last, KV_OK);
    const char *at = strstr(said, "\"groups\":[");
    ck_assert_ptr_nonnull(at);
    for (uint32_t id = 0; id <= KV_PARTITIONS_DEFAULT; id++) {
        char head[24];
        (void)snprintf(head, sizeof head, "{\"id\":%u,", id);
        at = strstr(at, head);
        ck_assert_msg(at != NULL, "%s is missing or out of order", head);
    }
    end();
}
END_TEST

START_TEST(the_hottest_keys)
{
    enum { KEYS = 20 };
    char keys[KEYS][16];
    begin_tuned(1, NULL);
    for (uint32_t i = 0; i < KEYS; i++) (void)snprintf(keys[i], sizeof keys[i], "k%u", i);
    for (uint32_t round = 0; round < 1500; round++) { /* the more often the lower its number */
        for (uint32_t i = 0; i < KEYS; i++)
            if (round % (i + 1) == 0) ask(1, KV_OP_SET, keys[i], "1", NULL);
        run(2);
    }
    run(500);
    ask(1, KV_OP_KVHOT, "5", NULL, NULL);
    run(100);
    ck_assert_int_eq(last, KV_OK);
    uint32_t count = 0;
    double before = 1e9;
    for (const char *at = said; (at = strstr(at, "\"partition\":")) != NULL; at++, count++) {
        const char *ops = strstr(at, "\"ops\":");
        ck_assert_ptr_nonnull(ops);
        ck_assert(strtod(ops + strlen("\"ops\":"), NULL) <= before);
        before = strtod(ops + strlen("\"ops\":"), NULL);
    }
    ck_assert_msg(count == 5, "%s", said);
    end();
}
END_TEST

UNIT_MAIN("status", what_is_left_of_a_keyspace, the_status_lists_all_groups_by_id, the_hottest_keys)
