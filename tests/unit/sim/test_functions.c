/* Function libraries on three nodes, and RANDOMKEY in transactions. */
#include "server/txn/script/library.h"
#include "tests/unit/sim/transactions.h"

#define OK "+OK\r\n"

static void end(void)
{
    RUN_UNTIL(lock_rows() == 0)
    finish();
}

/* The library `name`, whose function of that name counts its key up and returns `result`. */
static void send_load(uint32_t node, const char *name, int result, struct answer *a)
{
    char code[256];
    (void)snprintf(code, sizeof code,
                   "#!lua name=%s\nredis.register_function('%s', function(k) redis.call('incr', k[1]) return %d end)",
                   name, name, result);
    send_args(node, KV_OP_FUNCTION, (struct kv_slice[]){kv_str("LOAD"), kv_str("REPLACE"), kv_str(code)}, 3, a);
}

static const char *load(uint32_t node, const char *name, int result)
{
    send_load(node, name, result, &last);
    return wait_for(&last);
}

/* From every node, on a key of every partition. */
static void expect_everywhere(const char *reply)
{
    for (uint32_t node = 1; node <= 3; node++)
        for (const char *const *call = (const char *[]){"FCALL f 1 a", "FCALL f 1 i", "FCALL f 1 z", NULL}; *call;
             call++)
            ck_assert_str_eq(ask(node, *call), reply);
}

START_TEST(libraries_reach_every_node_and_outlive_restarts)
{
    start_partitioned();
    expect_everywhere("-ERR Function not found\r\n");
    ck_assert_str_eq(load(1, "f", 1), "$1\r\nf\r\n");
    expect_everywhere(":1\r\n");
    load(2, "f", 2);
    expect_everywhere(":2\r\n");
    for (uint32_t node = 1; node <= 3; node++) cluster_crash(cluster, node, SIM_POWER);
    for (uint32_t node = 1; node <= 3; node++) ck_assert(cluster_start(cluster, node));
    settle();
    expect_everywhere(":2\r\n");
    ck_assert_str_eq(ask(1, "GET a"), "$1\r\n9\r\n");
    ck_assert_str_eq(ask(3, "SCRIPT FLUSH"), OK);
    expect_everywhere(":2\r\n");
    ck_assert_str_eq(ask(3, "FUNCTION DELETE f"), OK);
    expect_everywhere("-ERR Function not found\r\n");
    end();
}
END_TEST

/* Replaces all libraries as FUNCTION LOAD would, but tells no node. */
static void replace_silently(void)
{
    struct kv_buf function = {0}, all = {0};
    library_put_function(&(struct library_function){.name = kv_str("f")}, &function);
    resp_put_array(&all, 1);
    library_put(kv_str("f"), kv_str("#!lua name=f\nredis.register_function('f', function() return 7 end)"),
                kv_buf_slice(&function), 1, &all);
    char version[21];
    (void)snprintf(version, sizeof version, "%ld", strtol(strchr(ask(1, "FUNCTIONFETCH 0") + 5, ':') + 1, NULL, 10));
    struct kv_slice args[] = {kv_str("fn"), kv_str(version), kv_buf_slice(&all)};
    ck_assert_str_ne(ask_args(1, KV_OP_FUNCTIONSTORE, args, 3), "*2\r\n:0\r\n:0\r\n");
    ck_assert_str_eq(ask_args(1, KV_OP_FUNCTIONSTORE, args, 3), "*2\r\n:0\r\n:0\r\n"); /* that version is gone */
    kv_buf_free(&function);
    kv_buf_free(&all);
}

START_TEST(a_node_that_missed_a_change_catches_up_and_so_does_the_leader_that_it_calls)
{
    start_partitioned();
    load(1, "f", 1);
    expect_everywhere(":1\r\n");
    replace_silently();
    run_for(KV_MS(1100));
    ck_assert_str_eq(ask(leader_of("a") % 3 + 1, "FCALL f 1 a"), ":7\r\n");
    expect_everywhere(":7\r\n");
    end();
}
END_TEST

START_TEST(concurrent_loads_all_take_effect)
{
    enum { LOADS = 9 };
    static struct answer loads[LOADS];
    start_partitioned();
    for (int i = 0; i < LOADS; i++) send_load(1 + (uint32_t)i % 3, (char[]){(char)('a' + i), 0}, i, &loads[i]);
    for (int i = 0; i < LOADS; i++) {
        ck_assert_int_eq(wait_for(&loads[i])[0], '$');
        kv_buf_free(&loads[i].text);
    }
    ck_assert_ptr_nonnull(strstr(ask(2, "FUNCTION STATS"), "functions_count\r\n:9\r\n"));
    end();
}
END_TEST

START_TEST(a_node_that_cannot_fetch_does_not_call_a_function_unknown)
{
    start_partitioned();
    load(1, "f", 1);
    struct config *config = (struct config *)cluster_worker(cluster, 2)->config;
    uint64_t usual = config->queue_max;
    config->queue_max = 1;
    ck_assert_ptr_nonnull(strstr(ask(2, "FCALL f 0"), "-TRYAGAIN"));
    config->queue_max = usual;
    expect_everywhere(":1\r\n");
    end();
}
END_TEST

START_TEST(randomkey_sees_the_writes_of_its_transaction)
{
    start_partitioned();
    ck_assert_str_eq(ask_txn(1, "RANDOMKEY;SET a 1;RANDOMKEY"), "*3\r\n_\r\n" OK "$1\r\na\r\n");
    ck_assert_str_eq(ask_txn(2, "RANDOMKEY;DEL a;SET z 1;RANDOMKEY"), "*4\r\n$1\r\na\r\n:1\r\n" OK "$1\r\nz\r\n");
    ask(1, "MSET a 1 b 1 i 1 j 1 y 1");
    const char *drain = "local n = 0 for key in function() return redis.call('randomkey') or nil end do "
                        "n = n + redis.call('del', key) end return n";
    ck_assert_str_eq(ask_args(3, KV_OP_EVAL, (struct kv_slice[]){kv_str(drain), kv_str("0")}, 2), ":6\r\n");
    end();
}
END_TEST

SHARED_START_MAIN("functions", partitioned_options, libraries_reach_every_node_and_outlive_restarts,
                  a_node_that_missed_a_change_catches_up_and_so_does_the_leader_that_it_calls,
                  concurrent_loads_all_take_effect, a_node_that_cannot_fetch_does_not_call_a_function_unknown,
                  randomkey_sees_the_writes_of_its_transaction)
