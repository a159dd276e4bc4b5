/* Which nodes kvctl refuses to back up, restore into or repair. */
#include "tests/unit/unit.h"
#include "tools/kvctl/nodes.c"  // NOLINT(bugprone-suspicious-include)
#include "tools/kvctl/output.c" // NOLINT(bugprone-suspicious-include)

static char said[256];

void kvctl_say(const struct kvctl *k, const char *format, ...)
{
    (void)k;
    va_list args;
    va_start(args, format);
    (void)vsnprintf(said, sizeof said, format, args);
    va_end(args);
}

/* Nothing here talks to a cluster or prints. */
#pragma GCC diagnostic ignored "-Wunused-parameter"
/* clang-format off */
int kvctl_open(struct kvctl *k) { abort(); }
int kvctl_fail(const struct kvctl *k, const struct kv_result *r) { abort(); }
int kvctl_flush(const struct kvctl *k) { abort(); }
int kvctl_print(const struct kvctl *k, const struct kv_buf *text) { abort(); }
uint32_t kvctl_allow_distance(const struct kvctl *k, uint32_t near_ms) { abort(); }
/* clang-format on */

static int check(const char *reply)
{
    json_t *json = json_loads(reply, 0, NULL);
    ck_assert_ptr_nonnull(json);
    said[0] = '\0';
    int code = level_check(NULL, &(struct node){.id = 7, .json = json});
    json_decref(json);
    ck_assert_int_eq(said[0] == '\0', code == EXIT_OK);
    return code;
}

START_TEST(a_level_below_5_is_refused_until_it_is_finalized)
{
    ck_assert_int_eq(check("{\"feature_level\":1,\"feature_floor\":1}"), EXIT_CONDITION);
    ck_assert_int_eq(check("{\"feature_level\":4,\"feature_floor\":5}"), EXIT_CONDITION);
    ck_assert_ptr_nonnull(strstr(said, "node 7 runs at feature level 4"));
    ck_assert_int_eq(check("{\"feature_level\":6,\"feature_floor\":6}"), EXIT_OK);
    ck_assert_int_eq(check("{\"feature_level\":5,\"feature_floor\":5}"), EXIT_OK);
}
END_TEST

START_TEST(a_node_that_joins_or_is_down_is_not_refused)
{
    ck_assert_int_eq(check("{\"feature_level\":1,\"feature_floor\":0}"), EXIT_OK);
    ck_assert_int_eq(check("{\"feature_level\":0,\"feature_floor\":4}"), EXIT_OK);
    ck_assert_int_eq(level_check(NULL, &(struct node){.id = 7}), EXIT_OK);
}
END_TEST

UNIT_MAIN("kvctl_nodes", a_level_below_5_is_refused_until_it_is_finalized, a_node_that_joins_or_is_down_is_not_refused)
