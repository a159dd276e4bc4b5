#include "server/core/clock.h"
#include "tests/unit/unit.h"

/* Time is told as (monotonic ms, wall ms); the wall of the others runs along the monotonic clock. */
enum { HOUR = 3600 * 1000 };
static const uint64_t day = 1700000000000;

static uint64_t believed(struct clock *c, uint64_t now_ms, uint64_t wall_ms)
{
    return clock_believed_ms(c, now_ms * 1000000, wall_ms);
}

static bool judge(struct clock *c, uint64_t now_ms, uint64_t wall_ms, uint64_t other_ms, uint64_t third_ms)
{
    struct clock_reading others[2] = {{.wall_ms = other_ms}, {.wall_ms = third_ms}};
    return clock_judge(c, (struct clock_survey){others, third_ms == 0 ? 1 : 2, 3}, now_ms * 1000000, wall_ms);
}

static bool judge_alone(struct clock *c, uint32_t members, uint64_t now_ms, uint64_t wall_ms)
{
    return clock_judge(c, (struct clock_survey){.members = members}, now_ms * 1000000, wall_ms);
}

START_TEST(a_clock_among_its_voters_is_followed)
{
    struct clock c = {0};
    ck_assert_uint_eq(believed(&c, 5, day), day); /* not compared yet */
    ck_assert(!judge(&c, 10, day, day + 300, day - 400));
    ck_assert_uint_eq(believed(&c, 20, day + 12), day + 12);
    ck_assert_uint_eq(believed(&c, 30, day - 200), day - 200); /* a small step */
    ck_assert(!c.alarm);
}
END_TEST

START_TEST(a_monotonic_clock_that_goes_back_does_no_harm)
{
    struct clock c = {0};
    struct clock_stamp s = {0};
    judge(&c, 1000, day, day, day);
    ck_assert_uint_eq(believed(&c, 999, day), day);
    ck_assert_uint_eq(believed(&c, 999, day + HOUR), day);
    ck_assert_uint_eq(clock_stamp_now(&s, day, day - HOUR, 1000000000), day);
    ck_assert_uint_eq(clock_stamp_now(&s, day, day - HOUR, 999000000), day);
}
END_TEST

START_TEST(an_hour_back_is_an_alarm_and_time_goes_on)
{
    struct clock c = {0};
    judge(&c, 1000, day, day, day);
    ck_assert_uint_eq(believed(&c, 1100, day + 100 - HOUR), day + 100); /* before anyone compared */
    ck_assert(judge(&c, 1200, day + 200 - HOUR, day + 200, day + 200));
    ck_assert(c.alarm);
    ck_assert_int_eq((int)c.ahead_ms, -HOUR);
    ck_assert_uint_eq(believed(&c, 5000, day + 4000 - HOUR), day + 4000);
    ck_assert(judge(&c, 6000, day + 5000, day + 5000, day + 5000)); /* set right again */
    ck_assert(!c.alarm);
    ck_assert_uint_eq(believed(&c, 6001, day + 5001), day + 5001);
}
END_TEST

START_TEST(an_hour_ahead_likewise)
{
    struct clock c = {0};
    judge(&c, 1000, day, day, day);
    ck_assert_uint_eq(believed(&c, 1001, day + HOUR), day + 1);
    ck_assert(judge(&c, 1002, day + HOUR, day + 2, day + 2));
    ck_assert_uint_eq(believed(&c, 2000, day + HOUR + 1000), day + 1000);
}
END_TEST

START_TEST(wrong_from_the_start_the_median_is_taken)
{
    struct clock c = {0};
    ck_assert(judge(&c, 1, day - HOUR, day, day + 10));
    ck_assert_uint_eq(believed(&c, 101, day - HOUR + 100), day + 100);
}
END_TEST

START_TEST(of_two_who_disagree_the_one_that_jumped_is_alarmed)
{
    struct clock right = {0}, wrong = {0};
    judge(&right, 1, day, day, 0);
    judge(&wrong, 1, day, day, 0);
    ck_assert(!judge(&right, 101, day + 100, day + 100 + HOUR, 0));
    ck_assert(judge(&wrong, 101, day + 100 + HOUR, day + 100, 0));
    ck_assert_uint_eq(believed(&right, 201, day + 200), day + 200);
    ck_assert_uint_eq(believed(&wrong, 201, day + 200 + HOUR), day + 200);
}
END_TEST

START_TEST(a_restarted_node_takes_a_confirmed_time)
{
    for (int sign = -1; sign <= 1; sign += 2) {
        struct clock c = {0};
        uint64_t wall_ms = day + (uint64_t)(sign * HOUR);
        struct clock_reading other = {.wall_ms = day, .confirmed_ms = day};
        judge_alone(&c, 3, 1, wall_ms);
        ck_assert_int_eq(c.trust, CLOCK_UNKNOWN);
        ck_assert(clock_judge(&c, (struct clock_survey){&other, 1, 3}, 1000000, wall_ms));
        ck_assert_uint_eq(believed(&c, 101, wall_ms + 100), day + 100);
    }
}
END_TEST

START_TEST(two_restarted_nodes_take_the_earlier_plausible_time)
{
    struct clock c = {.floor_ms = day + 2000, .is_floor_current = true};
    ck_assert(judge(&c, 1, day + HOUR, day, 0));
    ck_assert_uint_eq(believed(&c, 1, day + HOUR), day);
    c = (struct clock){.floor_ms = day - 60000, .is_floor_current = true};
    ck_assert(judge(&c, 1, day - HOUR, day, 0));
    ck_assert_uint_eq(believed(&c, 1, day - HOUR), day);
    c = (struct clock){.floor_ms = day + 8000, .is_floor_current = true}; /* all were set back, and one is wrong too */
    ck_assert(judge(&c, 1, day - HOUR, day, 0));
    ck_assert_uint_eq(believed(&c, 1, day - HOUR), day);
    c = (struct clock){.floor_ms = day + 10 * HOUR, .is_floor_current = true}; /* so far off, it favours neither */
    ck_assert(judge(&c, 1, day + HOUR, day, 0));
    ck_assert_uint_eq(believed(&c, 1, day + HOUR), day);
}
END_TEST

START_TEST(without_a_quorum_a_node_waits_and_then_goes_by_its_own_group_clocks)
{
    for (int64_t sign = -1; sign <= 1; sign += 2) {
        struct clock c = {.floor_ms = day};
        uint64_t wrong_ms = day + (uint64_t)(sign * HOUR);
        for (uint64_t ms = 0; ms <= CLOCK_FLOOR_WAIT_MS; ms += 100) {
            ck_assert_int_eq(c.trust, CLOCK_UNKNOWN);
            struct clock_reading other = {.wall_ms = wrong_ms + ms, .floor_ms = wrong_ms};
            clock_judge(&c, (struct clock_survey){&other, 1, 5}, (1 + ms) * 1000000, day + ms);
            ck_assert(c.alarm);
        }
        ck_assert_int_eq(c.trust, CLOCK_ESTIMATED);
        ck_assert_uint_eq(believed(&c, 1 + CLOCK_FLOOR_WAIT_MS, day + CLOCK_FLOOR_WAIT_MS), day + CLOCK_FLOOR_WAIT_MS);
    }
    struct clock c = {.floor_ms = day};
    clock_judge(&c, (struct clock_survey){&(struct clock_reading){.wall_ms = day}, 1, 5}, 1000000, day);
    ck_assert_int_eq(c.trust, CLOCK_ESTIMATED); /* clocks that agree need no wait */
}
END_TEST

START_TEST(clocks_that_disagree_are_a_doubt_until_a_majority_decides)
{
    for (uint64_t own_lead_ms = 0; own_lead_ms <= HOUR; own_lead_ms += HOUR) {
        struct clock c = {.floor_ms = day, .is_floor_current = true};
        judge(&c, 1, day + own_lead_ms, day + HOUR - own_lead_ms, 0);
        ck_assert_uint_eq(believed(&c, 1, day + own_lead_ms), day);
        ck_assert_uint_eq(clock_latest_ms(&c, 1000000), day + HOUR);
        judge_alone(&c, 3, 101, day + own_lead_ms + 100); /* the other has gone, and may still be right */
        ck_assert_uint_eq(clock_latest_ms(&c, 101000000), day + HOUR + 100);
        judge(&c, 201, day + own_lead_ms + 200, day + HOUR - own_lead_ms + 200, day + 200);
        ck_assert_uint_eq(clock_latest_ms(&c, 201000000), 0);
    }
}
END_TEST

START_TEST(one_of_the_others_is_no_alarm)
{
    struct clock c = {0};
    judge(&c, 1, day, day, day);
    ck_assert(!judge(&c, 101, day + 100, day + 100 - HOUR, day + 100));
    ck_assert(!c.alarm);
}
END_TEST

START_TEST(all_clocks_jump_and_are_followed)
{
    struct clock c = {0};
    judge(&c, 1, day, day, day);
    ck_assert(!judge(&c, 3, day + HOUR, day + HOUR, day + HOUR));
    ck_assert_uint_eq(believed(&c, 3, day + HOUR), day + HOUR);
}
END_TEST

START_TEST(a_node_that_waits_has_an_estimate_and_keeps_it_when_left_alone)
{
    struct clock c = {.floor_ms = day};
    judge(&c, 1, day - HOUR, day, 0);
    ck_assert_int_eq(c.trust, CLOCK_UNKNOWN);
    ck_assert_uint_eq(believed(&c, 1, day - HOUR), day);
    judge_alone(&c, 3, 1001, day - HOUR + 1000);
    ck_assert_int_eq(c.trust, CLOCK_ESTIMATED);
    ck_assert_uint_eq(believed(&c, 1001, day - HOUR + 1000), day + 1000);
}
END_TEST

START_TEST(a_lone_node_keeps_its_monotonic_time)
{
    struct clock c = {0};
    judge_alone(&c, 1, 1, day);
    ck_assert(judge_alone(&c, 1, 3, day + HOUR));
    for (uint64_t ns = 3000000; ns < 1000000000; ns += 1900000)
        clock_judge(&c, (struct clock_survey){.members = 1}, ns, day + HOUR + ns / 1000000);
    ck_assert_uint_eq(believed(&c, 1001, day + HOUR + 1000), day + 1000);
    clock_accept(&c, 1001000000, day + HOUR);
    ck_assert(judge_alone(&c, 1, 1001, day + HOUR));
    ck_assert_uint_eq(believed(&c, 1001, day + HOUR), day + HOUR);
}
END_TEST

START_TEST(small_steps_without_a_majority_do_not_add_up)
{
    struct clock c = {0};
    judge(&c, 1000, day, day, day);
    for (uint64_t ms = 1; ms <= 100; ms++) judge(&c, 1000 + ms, day + 400 * ms, day + ms, 0);
    ck_assert_uint_le(believed(&c, 1100, day + 40000), day + 100 + UINT64_C(2) * CLOCK_SKEW_MS_MAX);
    ck_assert(c.alarm);
}
END_TEST

START_TEST(stamps_never_go_back_nor_stand_still)
{
    struct clock_stamp s = {0};
    ck_assert_uint_eq(clock_stamp_now(&s, 0, day, 1000000), day);
    ck_assert_uint_eq(clock_stamp_now(&s, day + 50, day + 10, 11000000), day + 50); /* of another leader */
    /* set back an hour: 16 s later 15 s have passed, a read and a write in between change nothing */
    for (uint64_t ms = 12; ms <= 16011; ms++) {
        uint64_t before = s.ms;
        ck_assert_uint_ge(clock_stamp_now(&s, day + 50, day - HOUR + ms, ms * 1000000), before);
    }
    ck_assert_uint_eq(s.ms, day + 50 + 15000);
    ck_assert_uint_eq(clock_stamp_now(&s, day + 50, day + HOUR, UINT64_C(20000000000)), day + HOUR); /* met again */
}
END_TEST

UNIT_MAIN("clock", a_clock_among_its_voters_is_followed, an_hour_back_is_an_alarm_and_time_goes_on,
          an_hour_ahead_likewise, wrong_from_the_start_the_median_is_taken,
          of_two_who_disagree_the_one_that_jumped_is_alarmed, a_restarted_node_takes_a_confirmed_time,
          two_restarted_nodes_take_the_earlier_plausible_time, a_lone_node_keeps_its_monotonic_time,
          one_of_the_others_is_no_alarm, all_clocks_jump_and_are_followed, stamps_never_go_back_nor_stand_still,
          a_monotonic_clock_that_goes_back_does_no_harm, small_steps_without_a_majority_do_not_add_up,
          a_node_that_waits_has_an_estimate_and_keeps_it_when_left_alone,
          without_a_quorum_a_node_waits_and_then_goes_by_its_own_group_clocks,
          clocks_that_disagree_are_a_doubt_until_a_majority_decides)
