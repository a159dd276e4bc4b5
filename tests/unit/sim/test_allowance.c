/* A write that needs more memory than its log entry is allowed runs in a batch, with the same result and order. */
#include "server/core/limits.h"
#include "server/txn/commit/state.h"
#include "tests/unit/sim/transactions.h"

enum { ELEMENTS = 100, ALLOWANCE_BYTES = 1024, STEP_NS = 300000 };

/* The keys are all in the first partition. A `;` makes a transaction. */
static const char *const writes[] = {"SORT al",
                                     "SORT al DESC STORE at",
                                     "LPOP al 100",
                                     "LREM al 0 1000000050",
                                     "LINSERT al BEFORE 1000000050 x",
                                     "RENAME al at",
                                     "COPY az at",
                                     "ZPOPMAX az 90",
                                     "ZREMRANGEBYRANK az 5 95",
                                     "ZUNIONSTORE at 2 az as",
                                     "SUNIONSTORE at as",
                                     "GEORADIUS az 0 0 30000 km ASC",
                                     "XREADGROUP GROUP g c STREAMS ax >",
                                     "INCR an;SORT al",
                                     "INCR an;RENAME al at;LLEN at"};

static void fill(void)
{
    char text[160];
    ask(1, "DEL al an as at ax az");
    ask(1, "XGROUP CREATE ax g 0 MKSTREAM");
    for (int i = 1000000000; i < 1000000000 + ELEMENTS; i++) {
        (void)snprintf(text, sizeof text, "RPUSH al %d;SADD as %d;ZADD az %d m%d;XADD ax %d f v", i, i, i, i, i);
        ask_txn(1, text);
        ck_assert_int_eq(last.err, KV_OK);
    }
}

static uint64_t batches(void)
{
    uint64_t count = 0;
    for (uint32_t node = 1; node <= 3; node++) {
        const struct txn_state *s = cluster_worker(cluster, node)->txn;
        for (size_t i = 0; i < sizeof s->endings / sizeof *s->endings; i++) count += s->endings[i];
    }
    return count;
}

/* Pipelines the write and the deletion of its sources, and returns both replies and the rest of the state. */
static struct kv_buf run(uint32_t node, const char *write, uint32_t allowance_bytes)
{
    struct answer first = {}, second = {};
    struct kv_buf text = {};
    fill();
    settle();
    uint64_t before = batches();
    server_limits.entry_memory_bytes = allowance_bytes;
    connection_number = 1;
    if (strchr(write, ';') != nullptr) send_txn(node, write, &first);
    else send_line(node, write, &first);
    send_line(node, "DEL al as ax az", &second);
    connection_number = 0;
    kv_buf_append_text(&text, wait_for(&first));
    kv_buf_append_text(&text, wait_for(&second));
    ck_assert_msg(first.err == KV_OK && text.data[0] != '-', "%s: %s", write, wait_for(&first));
    settle();
    ck_assert_msg((batches() > before) == (allowance_bytes == ALLOWANCE_BYTES), "%s took the wrong path", write);
    server_limits = server_limits_default;
    kv_buf_append_text(&text, ask(node, "SORT_RO at ALPHA"));
    kv_buf_append_text(&text, ask(node, "GET an"));
    kv_buf_append_u8(&text, 0);
    kv_buf_free(&first.text);
    kv_buf_free(&second.text);
    return text;
}

static void end(void)
{
    char why[256];
    settle();
    ck_assert_msg(cluster_same_rows(cluster, why, sizeof why), "%s", why);
    finish();
    server_limits = server_limits_default;
}

START_TEST(it_gives_the_same_result_and_is_not_overtaken)
{
    start_partitioned();
    uint32_t leader = leader_of("a");
    struct kv_buf expected = run(leader, writes[_i], server_limits_default.entry_memory_bytes);
    for (uint32_t i = 0; i < 2; i++) {
        struct kv_buf text = run(i == 0 ? leader : leader % 3 + 1, writes[_i], ALLOWANCE_BYTES);
        ck_assert_str_eq((const char *)text.data, (const char *)expected.data);
        kv_buf_free(&text);
    }
    kv_buf_free(&expected);
    end();
}
END_TEST

/* The leader dies ever later: before the refusal, under the reservation, and during the batch. */
START_TEST(it_applies_once_through_a_failover)
{
    struct answer pop = {}, push = {};
    start_partitioned();
    server_limits.entry_memory_bytes = ALLOWANCE_BYTES; /* The leader replays all of its log under this limit. */
    fill();
    settle();
    uint32_t leader = leader_of("a"), origin = leader % 3 + 1;
    connection_number = 1;
    send_line(origin, "RPOP al 60", &pop);
    send_line(origin, "RPUSH al last", &push);
    connection_number = 0;
    run_for((uint64_t)STEP_NS << _i);
    cluster_crash(cluster, leader, SIM_KILL);
    ck_assert_ptr_nonnull(strstr(wait_for(&pop), "*60\r\n$10\r\n1000000099\r\n"));
    ck_assert_str_eq(wait_for(&push), ":41\r\n");
    ck_assert_str_eq(ask(origin, "LLEN al"), ":41\r\n");
    ck_assert(cluster_start(cluster, leader));
    kv_buf_free(&pop.text);
    kv_buf_free(&push.text);
    end();
}
END_TEST

/* Its effects would be no smaller than its arguments, so a batch would gain nothing. */
START_TEST(many_arguments_raise_the_allowance)
{
    enum { COUNT = 60000 };
    static struct kv_slice args[1 + COUNT];
    start_partitioned();
    for (uint32_t i = 0; i <= COUNT; i++) args[i] = kv_str("a");
    uint64_t before = batches();
    ck_assert_str_eq(ask_args(1, KV_OP_RPUSH, args, 1 + COUNT), ":60000\r\n");
    ck_assert_uint_eq(batches(), before);
    end();
}
END_TEST

int main(void)
{
    Suite *s = suite_create("allowance");
    TCase *tc = tcase_create("allowance");
    tcase_set_timeout(tc, 120);
    share_start(tc, partitioned_options);
    tcase_add_loop_test(tc, it_gives_the_same_result_and_is_not_overtaken, 0, sizeof writes / sizeof *writes);
    tcase_add_loop_test(tc, it_applies_once_through_a_failover, 0, 10);
    tcase_add_test(tc, many_arguments_raise_the_allowance);
    suite_add_tcase(s, tc);
    return unit_finish(s);
}
