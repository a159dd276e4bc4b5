#include "server/core/clock.h"

#include <assert.h>

#include "client/base/mutant.h"

enum { NS_PER_MS = 1000000, PACE_PARTS = 16 }; /* ahead of time, one part in 16 is held back */

static int64_t ahead(uint64_t a_ms, uint64_t b_ms)
{
    return a_ms >= b_ms ? (int64_t)(a_ms - b_ms) : -(int64_t)(b_ms - a_ms);
}

static bool is_off(int64_t ms)
{
    return ms > CLOCK_SKEW_MS_MAX || ms < -CLOCK_SKEW_MS_MAX;
}

/* 0 where a clock that never goes back did: stamps of centuries ahead would expire all that ever expires. */
static uint64_t passed_ms(uint64_t from_ns, uint64_t now_ns)
{
    return now_ns > from_ns ? (now_ns - from_ns) / NS_PER_MS : 0;
}

static uint64_t steady_ms(const struct clock *c, uint64_t now_ns)
{
    return c->steady_ms + passed_ms(c->steady_ns, now_ns);
}

bool clock_has_time(const struct clock *c)
{
    return c->trust != CLOCK_UNKNOWN || c->steady_ms != 0;
}

uint64_t clock_believed_ms(const struct clock *c, uint64_t now_ns, uint64_t wall_ms)
{
    if (!clock_has_time(c)) return wall_ms;
    uint64_t steady = steady_ms(c, now_ns);
    return is_off(ahead(wall_ms, steady)) ? steady : wall_ms;
}

uint64_t clock_latest_ms(const struct clock *c, uint64_t now_ns)
{
    return c->doubt_ms == 0 ? 0 : steady_ms(c, now_ns) + c->doubt_ms;
}

void clock_accept(struct clock *c, uint64_t now_ns, uint64_t wall_ms)
{
    c->steady_ns = now_ns;
    c->steady_ms = wall_ms;
}

/* How many wall clocks, ours included, are close to that time. */
static uint32_t support(struct clock_survey s, uint64_t wall_ms, uint64_t time_ms)
{
    uint32_t count = !is_off(ahead(wall_ms, time_ms));
    for (uint32_t i = 0; i < s.count; i++)
        count += !s.others[i].is_vague && !is_off(ahead(s.others[i].wall_ms, time_ms));
    return count;
}

/* 0: no majority agrees. */
static uint64_t majority_ms(struct clock_survey s, uint64_t wall_ms)
{
    if (s.members == 1) return 0; /* a lone node would confirm its own jumps */
    if (2 * support(s, wall_ms, wall_ms) > s.members) return wall_ms;
    for (uint32_t i = 0; i < s.count; i++)
        if (!s.others[i].is_vague && 2 * support(s, wall_ms, s.others[i].wall_ms) > s.members)
            return s.others[i].wall_ms;
    return 0;
}

/* 0: none of the others has a confirmed time. */
static uint64_t confirmed_elsewhere_ms(struct clock_survey s)
{
    uint64_t earliest = 0;
    for (uint32_t i = 0; i < s.count; i++) {
        uint64_t ms = s.others[i].confirmed_ms;
        if (ms != 0 && (earliest == 0 || ms < earliest)) earliest = ms;
    }
    return earliest;
}

/* The lower median, since a time too late deletes keys. Clocks before `floor_ms` do not count. */
static uint64_t median_ms(struct clock_survey s, uint64_t wall_ms, uint64_t floor_ms)
{
    uint64_t sorted[CLOCK_NODES_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i <= s.count; i++) {
        uint64_t ms = i < s.count ? s.others[i].wall_ms : wall_ms;
        bool is_vague = i < s.count && s.others[i].is_vague;
        if (!is_vague && ms + CLOCK_SKEW_MS_MAX < floor_ms) continue;
        uint32_t at = count++;
        for (; at > 0 && sorted[at - 1] > ms; at--) sorted[at] = sorted[at - 1];
        sorted[at] = ms;
    }
    assert(count > 0);
    return sorted[(count - 1) / 2];
}

/* Only a node without group clocks goes by those of others, because it cannot tell how outdated they are. */
static uint64_t known_floor_ms(const struct clock *c, struct clock_survey s)
{
    if (c->floor_ms != 0) return c->floor_ms;
    uint64_t earliest = 0;
    for (uint32_t i = 0; i < s.count; i++) {
        uint64_t ms = s.others[i].floor_ms;
        if (ms != 0 && (earliest == 0 || ms < earliest)) earliest = ms;
    }
    return earliest;
}

/* The group clocks decide between wall clocks that differ. Until the replicas have caught up, those may lack a long
 * stop or a reset, and so favour the wrong one. Without a quorum they never catch up, so the wait is bounded. */
static bool awaits_floor(struct clock *c, struct clock_survey s, uint64_t now_ns, uint64_t wall_ms)
{
    bool differ = false;
    for (uint32_t i = 0; i < s.count; i++) differ |= is_off(ahead(wall_ms, s.others[i].wall_ms));
    if (!differ || c->is_floor_current || confirmed_elsewhere_ms(s) != 0) return false;
    if (c->awaited_ns == 0) c->awaited_ns = now_ns;
    return passed_ms(c->awaited_ns, now_ns) < CLOCK_FLOOR_WAIT_MS;
}

static uint64_t latest_wall_ms(struct clock_survey s, uint64_t wall_ms)
{
    for (uint32_t i = 0; i < s.count; i++)
        if (s.others[i].wall_ms > wall_ms) wall_ms = s.others[i].wall_ms;
    return wall_ms;
}

/* A clock counts as wrong if it is further before both the group clocks and the latest wall clock than these two are
 * apart. */
static uint64_t estimate_ms(const struct clock *c, struct clock_survey s, uint64_t wall_ms)
{
    uint64_t confirmed_ms = confirmed_elsewhere_ms(s), floor_ms = known_floor_ms(c, s);
    if (confirmed_ms != 0) return confirmed_ms;
    uint64_t latest_ms = latest_wall_ms(s, wall_ms);
    uint64_t earlier_ms = latest_ms < floor_ms ? latest_ms : floor_ms;
    uint64_t apart_ms = (latest_ms > floor_ms ? latest_ms : floor_ms) - earlier_ms;
    return median_ms(s, wall_ms, earlier_ms > apart_ms ? earlier_ms - apart_ms : 0);
}

static uint64_t doubt_ms(struct clock_survey s, uint64_t wall_ms, uint64_t estimate)
{
    if (confirmed_elsewhere_ms(s) != 0 || MUTANT(clock_undoubted)) return 0;
    int64_t lead_ms = ahead(latest_wall_ms(s, wall_ms), estimate);
    return lead_ms > CLOCK_SKEW_MS_MAX ? (uint64_t)lead_ms : 0;
}

/* If nothing backs our wall clock and another contradicts it, either may be the wrong one. 0: no dispute. */
static int64_t dispute_ms(struct clock_survey s, uint64_t wall_ms)
{
    if (support(s, wall_ms, wall_ms) > 1 || confirmed_elsewhere_ms(s) != 0) return 0;
    for (uint32_t i = 0; i < s.count; i++)
        if (!s.others[i].is_vague) return ahead(wall_ms, s.others[i].wall_ms);
    return 0;
}

bool clock_judge(struct clock *c, struct clock_survey survey, uint64_t now_ns, uint64_t wall_ms)
{
    assert(survey.count < survey.members && survey.members <= CLOCK_NODES_MAX);
    uint64_t time_ms = majority_ms(survey, wall_ms);
    if (time_ms != 0 || survey.members == 1) c->doubt_ms = 0;
    if (time_ms != 0) {
        c->trust = CLOCK_CONFIRMED;
    } else if (c->trust != CLOCK_CONFIRMED && survey.count > 0) {
        time_ms = MUTANT(clock_own_word) ? wall_ms : estimate_ms(c, survey, wall_ms);
        c->doubt_ms = doubt_ms(survey, wall_ms, time_ms);
        if (!awaits_floor(c, survey, now_ns, wall_ms)) c->trust = CLOCK_ESTIMATED;
    } else if (survey.count > 0) { /* we are contradicted, so our small steps must not add up */
        time_ms = steady_ms(c, now_ns);
    } else if (clock_has_time(c) || survey.members == 1) {
        time_ms = clock_believed_ms(c, now_ns, wall_ms);
        if (c->trust == CLOCK_UNKNOWN) c->trust = CLOCK_ESTIMATED;
    } else {
        return false;
    }
    c->ahead_ms = ahead(wall_ms, time_ms);
    /* The steady time has whole milliseconds, so setting it to itself at every tick would slow it down. */
    if (c->steady_ns == 0 || time_ms != steady_ms(c, now_ns)) clock_accept(c, now_ns, time_ms);
    if (c->trust != CLOCK_CONFIRMED && !is_off(c->ahead_ms)) c->ahead_ms = dispute_ms(survey, wall_ms);
    if (c->trust == CLOCK_CONFIRMED && c->ahead_ms == 0) c->ahead_ms = ahead(wall_ms, median_ms(survey, wall_ms, 0));
    bool was = c->alarm;
    c->alarm = is_off(c->trust != CLOCK_CONFIRMED ? c->ahead_ms : ahead(wall_ms, time_ms));
    return c->alarm != was;
}

uint64_t clock_stamp_now(struct clock_stamp *s, uint64_t applied_ms, uint64_t believed_ms, uint64_t now_ns)
{
    uint64_t floor_ms = applied_ms > s->ms ? applied_ms : s->ms;
    if (believed_ms >= floor_ms) {
        s->pace_ns = now_ns;
        s->pace_ms = s->ms = believed_ms;
        return s->ms;
    }
    uint64_t passed = passed_ms(s->pace_ns, now_ns), paced_ms = s->pace_ms + passed - passed / PACE_PARTS;
    if (s->pace_ns == 0 || paced_ms < floor_ms) { /* new here, or another leader's stamps overtook us */
        s->pace_ns = now_ns;
        s->pace_ms = paced_ms = floor_ms;
    }
    s->ms = paced_ms;
    return s->ms;
}
