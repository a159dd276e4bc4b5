/* The states, the outcome and the deadline of a request, without a node. */
#include <signal.h>

#include "server/request/request.h"
#include "tests/unit/unit.h"

static struct config config;
static struct worker worker = {.event_now_ns = 1}; /* A worker that knows the time needs no clock. */

static struct request fresh(uint32_t deadline_ms)
{
    config.resp_deadline = KV_SECONDS(4);
    worker.config = &config;
    struct request r = {.w = &worker, .body.deadline_ms = deadline_ms};
    r.deadline_ns = deadline_after(&r, DEADLINE_STARTED, KV_SECONDS(1));
    return r;
}

/* Only the first call of a client's command has a start time. */
static struct request *fresh_command(uint32_t deadline_ms)
{
    struct request *r = aligned_alloc(REQUEST_LINE_BYTES, 2 * sizeof *r);
    static_assert(REQUEST_COMMAND_OFFSET + sizeof(struct client_command) <= 2 * sizeof *r);
    ck_assert_ptr_nonnull(r);
    *r = fresh(deadline_ms);
    client_command_begin(r)->started_ns = KV_SECONDS(1);
    return r;
}

static const enum request_state forbidden[][2] = {
    {REQUEST_ENDED, REQUEST_ENDED},       {REQUEST_SUSPENDED, REQUEST_PARKED},   {REQUEST_SUSPENDED, REQUEST_ENDED},
    {REQUEST_PARKED, REQUEST_PROPOSED},   {REQUEST_PROPOSED, REQUEST_FORWARDED}, {REQUEST_FORWARDED, REQUEST_FORWARDED},
    {REQUEST_COLLECTED, REQUEST_READING}, {REQUEST_PACED, REQUEST_PARKED}};

START_TEST(a_forbidden_transition_aborts)
{
    struct request r = fresh(0);
    r.state = forbidden[_i][0];
    request_enter(&r, forbidden[_i][1]);
}
END_TEST

START_TEST(a_refused_attempt_leaves_no_doubt)
{
    struct request r = fresh(0);
    ck_assert_int_eq(request_applied(&r), KV_APPLIED_NO);
    request_attempt_began(&r);
    ck_assert_int_eq(request_applied(&r), KV_APPLIED_MAYBE);
    request_attempt_refused(&r);
    ck_assert_int_eq(request_applied(&r), KV_APPLIED_NO);
}
END_TEST

START_TEST(a_later_refusal_does_not_remove_doubt)
{
    struct request r = fresh(0);
    request_attempt_began(&r);
    request_attempt_began(&r);
    request_attempt_refused(&r);
    ck_assert_int_eq(request_applied(&r), KV_APPLIED_MAYBE);
    request_advance(&r, REQUEST_DECIDED);
    request_doubt(&r);
    ck_assert_int_eq(r.outcome, REQUEST_DECIDED);
}
END_TEST

START_TEST(waiting_extends_only_a_default_deadline)
{
    static const enum deadline_event waits[] = {DEADLINE_PROGRESSED, DEADLINE_APPLY_BEGAN, DEADLINE_LOCK_HELD};
    struct request *chosen = fresh_command(2000), *plain = fresh_command(0);
    ck_assert_uint_eq(chosen->deadline_ns, KV_SECONDS(3));
    ck_assert_uint_eq(plain->deadline_ns, KV_SECONDS(5));
    for (size_t i = 0; i < sizeof waits / sizeof waits[0]; i++) {
        ck_assert_uint_eq(deadline_after(chosen, waits[i], KV_SECONDS(2)), chosen->deadline_ns);
        ck_assert_uint_ge(deadline_after(plain, waits[i], KV_SECONDS(2)), KV_SECONDS(6));
    }
    free(chosen);
    free(plain);
}
END_TEST

START_TEST(a_write_does_not_outlive_its_dedup_record)
{
    struct request *r = fresh_command(0);
    ck_assert_uint_eq(deadline_after(r, DEADLINE_LOCK_HELD, KV_MS(KV_REPEAT_MS_MAX)), r->deadline_ns);
    r->deadline_ns = deadline_after(r, DEADLINE_WAIVED, KV_SECONDS(2));
    ck_assert_uint_eq(deadline_after(r, DEADLINE_KEY_USED, KV_SECONDS(2)), KV_SECONDS(2) + KV_MS(KV_REPEAT_MS_MAX));
    free(r);
}
END_TEST

START_TEST(a_failover_neither_shortens_a_deadline_nor_revives_a_cancelled_request)
{
    struct request r = fresh(0);
    ck_assert_uint_eq(deadline_after(&r, DEADLINE_FAILOVER, KV_SECONDS(2)), KV_SECONDS(5));
    ck_assert_uint_eq(deadline_after(&r, DEADLINE_FAILOVER, KV_SECONDS(4)), KV_SECONDS(6));
    r.deadline_ns = deadline_after(&r, DEADLINE_CANCELLED, KV_SECONDS(3));
    r.deadline_ns = deadline_after(&r, DEADLINE_FAILOVER, KV_SECONDS(4));
    ck_assert(request_is_cancelled(&r));
}
END_TEST

START_TEST(a_command_outlives_its_txrun_which_outlives_the_steps)
{
    struct request r = fresh(0);
    uint64_t sent_ns = deadline_after(&r, DEADLINE_SENT_HOME, KV_SECONDS(2));
    ck_assert_uint_gt(sent_ns, r.deadline_ns);
    ck_assert_uint_gt(deadline_after(&r, DEADLINE_DELEGATED, KV_SECONDS(2)), sent_ns);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("lifecycle");
    TCase *t = tcase_create("lifecycle");
    const char *forks = getenv("CK_FORK");
    if (forks == NULL || strcmp(forks, "no") != 0)
        tcase_add_loop_test_raise_signal(t, a_forbidden_transition_aborts, SIGABRT, 0,
                                         sizeof forbidden / sizeof forbidden[0]);
    tcase_add_test(t, a_refused_attempt_leaves_no_doubt);
    tcase_add_test(t, a_later_refusal_does_not_remove_doubt);
    tcase_add_test(t, waiting_extends_only_a_default_deadline);
    tcase_add_test(t, a_write_does_not_outlive_its_dedup_record);
    tcase_add_test(t, a_failover_neither_shortens_a_deadline_nor_revives_a_cancelled_request);
    tcase_add_test(t, a_command_outlives_its_txrun_which_outlives_the_steps);
    suite_add_tcase(s, t);
    return unit_finish(s);
}
