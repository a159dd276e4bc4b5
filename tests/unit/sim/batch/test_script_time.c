/* TIME in a script is never earlier than what another script has stored in one of its keys. */
#include <stdio.h>

#include "client/base/text.h"
#include "tests/unit/sim/transactions.h"

/* These return by how many milliseconds TIME has run backwards. They call TIME before they use the keys in ARGV. */
#define BEGIN "local t = redis.call('time') t = t[1] * 1000 + t[2] / 1000 local back = 0 for _, k in ipairs(ARGV) do "
#define CHECK "back = math.max(back, (tonumber(redis.call('get', k)) or 0) - t) "
static const char writer[] = BEGIN CHECK "redis.call('set', k, string.format('%d', t)) end return back";
static const char reader[] = BEGIN CHECK "end return back";

/* The script uses the keys whose bits are set in `used`, and declares only the first of them unless `declares`. */
static void run(uint32_t node, bool writes, uint32_t used, bool declares)
{
    struct kv_slice keys[3], args[8] = {kv_str(writes ? writer : reader)};
    uint32_t count = 0;
    for (int i = 0; i < 3; i++)
        if ((used >> i & 1) != 0) keys[count++] = kv_slice(&"aiz"[i], 1);
    uint32_t declared = declares ? count : 1;
    args[1] = kv_slice(&"0123"[declared], 1);
    memcpy(args + 2, keys, declared * sizeof *keys);
    memcpy(args + 2 + declared, keys, count * sizeof *keys);
    ck_assert_str_eq(ask_args(node, writes ? KV_OP_EVAL : KV_OP_EVAL_RO, args, 2 + declared + count), ":0\r\n");
}

/* Each node's clock is ahead in turn: by less than a vote tolerates, and by more. */
START_TEST(time_never_runs_backwards_for_a_key)
{
    uint64_t random = (uint64_t)_i;
    start_partitioned();
    sim_host_wall_set(cluster_host(cluster, 1 + (uint32_t)_i % 3), (int64_t)KV_MS(_i < 3 ? 80 : 300));
    run_ms(1000);
    for (int round = 0; round < 200; round++) {
        uint32_t dice = (uint32_t)kv_random_next(&random);
        if (dice % 4 == 0) make_cold(1 + dice / 4 % 3);
        run(1 + dice / 4 % 3, dice / 12 % 4 != 0, 1 + dice / 48 % 7, dice / 336 % 2 == 0);
    }
    RUN_UNTIL(lock_rows() == 0)
    finish();
}
END_TEST

START_TEST(a_script_that_names_a_key_after_the_time_commits)
{
    static const char script[] = "local t = redis.call('time') return redis.call('incr', 'z' .. t[1] .. t[2])";
    start_partitioned();
    for (uint32_t node = 1; node <= 3; node++) {
        make_cold(node);
        ck_assert_str_eq(ask_args(node, KV_OP_EVAL, (struct kv_slice[]){kv_str(script), kv_str("1"), kv_str("a")}, 3),
                         ":1\r\n");
    }
    RUN_UNTIL(lock_rows() == 0)
    finish();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("script_time");
    TCase *t = tcase_create("script_time");
    tcase_set_timeout(t, 60);
    share_start(t, partitioned_options);
    tcase_add_loop_test(t, time_never_runs_backwards_for_a_key, 0, 6);
    tcase_add_test(t, a_script_that_names_a_key_after_the_time_commits);
    suite_add_tcase(suite, t);
    return unit_finish(suite);
}
