/* NOLINTNEXTLINE(bugprone-suspicious-include): kvctl is no library */
#include "tools/kvctl/keyspace/keyspace_spec.c" /* first: its parameters shadow names of the next one */

#include "tests/unit/server/commands/exec_system.h"

/* R and W of an AP keyspace through KSCREATE and KSALTER. */
enum { NODES = 5, MAJORITY = KV_QUORUM_MAJORITY, ALL = KV_QUORUM_ALL, NUMBER = KV_QUORUM_RULE_NUMBER };

static void begin(uint32_t feature)
{
    uint8_t keys[NODES][32];
    struct kv_node_info nodes[NODES];
    struct kv_buf bytes = {0};
    system_setup(&(struct exec_place){.nodes = {1, 2, 3, 4, 5}, .node_count = NODES, .dedup_retention_ms = 300000});
    m.exec.feature = feature;
    for (uint8_t i = 0; i < (uint8_t)NODES; i++) {
        memset(keys[i], i + 1, sizeof keys[i]);
        nodes[i] = (struct kv_node_info){
            .id = i + 1u, .host = kv_str("10.0.0.1"), .port = (uint16_t)(7401 + i), .key = kv_slice(keys[i], 32)};
    }
    kv_map_encode(&(struct kv_map_info){.nodes = nodes, .node_count = NODES}, &bytes);
    struct kv_slice arg = kv_buf_slice(&bytes);
    ck_assert_int_eq(system_run(KV_OP_KSSEED, &arg, 1), KV_OK);
    kv_buf_free(&bytes);
}

static struct kv_keyspace define(enum kv_op op, struct kv_keyspace k, uint32_t replicas)
{
    struct kv_buf bytes = {0};
    struct resp_value v;
    k.replicas = replicas;
    kv_keyspace_encode(&k, &bytes);
    ck_assert_msg(system_run(op, (struct kv_slice[]){k.name, kv_buf_slice(&bytes)}, 2) == KV_OK, "%s", reply());
    kv_buf_free(&bytes);
    struct kv_slice in = kv_buf_slice(&m.reply);
    ck_assert_int_eq(resp_next(&in, SIZE_MAX, &v), KV_OK);
    ck_assert_int_eq(kv_keyspace_decode(kv_arena_copy(&arena, v.text), &arena, &k), KV_OK);
    return k;
}

static struct kv_keyspace create(uint8_t read_quorum, uint8_t write_quorum, uint8_t rule)
{
    return define(KV_OP_KSCREATE,
                  (struct kv_keyspace){.name = kv_str("ap"),
                                       .kind = KV_KEY_HASH,
                                       .partitions = 1,
                                       .mode = KV_MODE_AP,
                                       .read_quorum = read_quorum,
                                       .write_quorum = write_quorum,
                                       .read_rule = rule,
                                       .write_rule = rule},
                  3);
}

START_TEST(words_follow_the_replicas)
{
    begin(3);
    struct kv_keyspace k = create(KV_QUORUM_DEFAULT, ALL, NUMBER);
    ck_assert(k.read_quorum == 2 && k.write_quorum == 3 && k.read_rule == MAJORITY && k.write_rule == ALL);
    k = define(KV_OP_KSALTER, k, 5);
    ck_assert(k.read_quorum == 3 && k.write_quorum == 5);
    k.read_rule = k.write_rule = KV_QUORUM_RULE_UNKNOWN; /* as an older client sends it back */
    k = define(KV_OP_KSALTER, k, 1);
    ck_assert(k.read_quorum == 1 && k.write_quorum == 1 && k.read_rule == MAJORITY && k.write_rule == ALL);
    k.write_quorum = 2;
    k = define(KV_OP_KSALTER, k, 4);
    ck_assert(k.read_quorum == 3 && k.write_quorum == 2 && k.write_rule == NUMBER);
    system_teardown();
}
END_TEST

/* Another alteration takes effect between kvctl's look at the keyspace and its own. */
START_TEST(words_survive_a_concurrent_alteration)
{
    char why[SPEC_WHY_BYTES];
    begin(3);
    struct kv_keyspace shown = define(KV_OP_KSALTER, create(MAJORITY, ALL, NUMBER), 2);
    define(KV_OP_KSALTER, shown, 4);
    ck_assert(spec_quorums(&(struct spec_words){0}, &shown, why));
    struct kv_keyspace k = define(KV_OP_KSALTER, shown, 5);
    ck_assert(k.read_quorum == 3 && k.write_quorum == 5 && k.read_rule == MAJORITY && k.write_rule == ALL);
    ck_assert(spec_quorums(&(struct spec_words){.write_quorum = "4"}, &k, why));
    k = define(KV_OP_KSALTER, k, 4);
    ck_assert(k.read_rule == MAJORITY && k.write_quorum == 4 && k.write_rule == NUMBER);
    system_teardown();
}
END_TEST

START_TEST(numbers_stay)
{
    begin(3);
    struct kv_keyspace k = define(KV_OP_KSALTER, create(2, 2, NUMBER), 5);
    ck_assert(k.read_quorum == 2 && k.write_quorum == 2);
    system_teardown();
}
END_TEST

START_TEST(majorities_of_level_2_follow_from_level_3_on)
{
    begin(2);
    struct kv_keyspace k = create(KV_QUORUM_DEFAULT, MAJORITY, NUMBER);
    ck_assert(k.read_quorum == 2 && k.write_quorum == 2 && k.read_rule == 0 && k.write_rule == 0);
    k = define(KV_OP_KSALTER, k, 5);
    ck_assert(k.read_quorum == 2 && k.write_quorum == 2 && k.read_rule == 0 && k.write_rule == 0);
    k = define(KV_OP_KSALTER, k, 3);
    m.exec.feature = 3;
    k = define(KV_OP_KSALTER, k, 5);
    ck_assert(k.read_quorum == 3 && k.write_quorum == 3 && k.read_rule == MAJORITY);
    system_teardown();
}
END_TEST

START_TEST(an_alteration_of_stale_settings_is_refused)
{
    begin(4);
    struct kv_keyspace now = create(MAJORITY, MAJORITY, NUMBER);
    for (int setting = 0; setting < 6; setting++) {
        struct kv_buf bytes = {0};
        ck_assert_uint_eq(now.based_on, 0);
        now.based_on = kv_keyspace_digest(&now);
        struct kv_keyspace stale = now;
        if (setting == 0) now.read_quorum = 1;
        if (setting == 1) now.write_quorum = ALL;
        if (setting == 2) now.write_quorum = 3, now.write_rule = NUMBER;
        if (setting == 3) now.idempotency_retention_ms = 7200000;
        if (setting == 4) now.target.replicas = 5;
        now = define(KV_OP_KSALTER, now, setting == 5 ? 4 : 3);
        kv_keyspace_encode(&stale, &bytes);
        refused(system_run(KV_OP_KSALTER, (struct kv_slice[]){stale.name, kv_buf_slice(&bytes)}, 2), KV_CONDITION,
                "altered meanwhile");
        kv_buf_free(&bytes);
    }
    now.based_on = 2;
    m.exec.feature = 3; /* older replicas do not know the field */
    define(KV_OP_KSALTER, now, 5);
    system_teardown();
}
END_TEST

START_TEST(quorums_are_strict_unless_sloppy_ones_are_asked_for)
{
    begin(4);
    ck_assert(create(MAJORITY, MAJORITY, NUMBER).strict);
    struct kv_keyspace k = {.name = kv_str("loose"), .kind = KV_KEY_HASH, .mode = KV_MODE_AP, .sloppy = true};
    k = define(KV_OP_KSCREATE, k, 3);
    ck_assert(!k.strict);
    struct kv_buf bytes = {0};
    k.strict = k.alters_strict = true;
    kv_keyspace_encode(&k, &bytes);
    refused(system_run(KV_OP_KSALTER, (struct kv_slice[]){k.name, kv_buf_slice(&bytes)}, 2), KV_BAD_ARGUMENT,
            "cannot change"); /* as a replica of 0.3.0 does */
    kv_buf_free(&bytes);
    m.exec.feature = 5;
    k = define(KV_OP_KSALTER, k, 5);
    ck_assert(k.strict && !k.alters_strict && k.replicas == 3);
    system_teardown();
}
END_TEST

START_TEST(an_implied_target_is_recorded_from_level_5_on)
{
    begin(4);
    struct kv_keyspace k = {.name = kv_str("a"), .kind = KV_KEY_HASH, .target.replicas = 3, .is_target_implied = true};
    ck_assert(!define(KV_OP_KSCREATE, k, 1).is_target_implied);
    m.exec.feature = 5;
    k.name = kv_str("b");
    k = define(KV_OP_KSALTER, define(KV_OP_KSCREATE, k, 1), 2);
    ck_assert(k.is_target_implied);
    k.target.replicas = 0;
    ck_assert(!define(KV_OP_KSALTER, k, 2).is_target_implied);
    system_teardown();
}
END_TEST

UNIT_MAIN("exec_quorums", quorums_are_strict_unless_sloppy_ones_are_asked_for,
          an_implied_target_is_recorded_from_level_5_on, words_follow_the_replicas,
          words_survive_a_concurrent_alteration, numbers_stay, an_alteration_of_stale_settings_is_refused,
          majorities_of_level_2_follow_from_level_3_on)
