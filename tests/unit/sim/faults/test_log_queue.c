/* The log refuses an append while its queue is full. Raft already counts on that append, so the replica keeps it and
 * offers it again. */
#include "storage/log/log_private.h"
#include "tests/unit/sim/faults/text.h"

enum { QUEUE_BYTES = 256, WRITES = 60, WRITES_AT_ONCE = 6 };
enum fault { NONE, TRANSFER, KILL_LEADER, KILL_STALLED, FAULTS };

static void strike(enum fault fault)
{
    if (fault == TRANSFER) cluster_transfer(cluster, 1);
    if (fault != KILL_LEADER && fault != KILL_STALLED) return;
    uint32_t node = fault == KILL_LEADER ? 1 : 2;
    cluster_crash(cluster, node, SIM_POWER);
    ck_assert(cluster_start(cluster, node));
}

START_TEST(a_refused_append_is_not_lost)
{
    static struct answer answers[WRITES];
    bool has_struck = false;
    start_partitioned();
    lead_at(1, "a");
    for (uint32_t node = 2; node <= 3; node++) {
        store_log(cluster_worker(cluster, node)->store)->o.append_bytes_max = QUEUE_BYTES;
        disk_sim_slow(cluster_disk(cluster, node), 5, 1);
    }
    for (uint32_t i = 0; i < WRITES; i++) {
        send_text(3, "INCR a", 0, &answers[i]);
        if (i % WRITES_AT_ONCE == 0) run_for(KV_MS(1));
        if (has_struck || replica_of(2, "a")->stalled == NULL) continue;
        has_struck = true;
        strike((enum fault)_i);
    }
    ck_assert(has_struck);
    long applied = 0, possible = 0;
    for (struct answer *a = answers; a < answers + WRITES; a++) {
        wait_for(a);
        applied += a->err == KV_OK;
        possible += a->err == KV_OK || a->applied != KV_APPLIED_NO;
        kv_buf_free(&a->text);
    }
    if (_i == NONE) ck_assert_int_eq(applied, WRITES);
    long count = strtol(ask_text(1, "INCRBY a 0", 0) + 1, NULL, 10);
    ck_assert_msg(applied <= count && count <= possible, "%ld is not in %ld..%ld", count, applied, possible);
    finish_with_same_rows();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("log_queue");
    TCase *c = tcase_create("log_queue");
    tcase_add_loop_test(c, a_refused_append_is_not_lost, 0, FAULTS);
    tcase_set_timeout(c, 60);
    suite_add_tcase(suite, c);
    return unit_finish(suite);
}
