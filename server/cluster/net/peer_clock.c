#include "server/cluster/net/peer_clock.h"

#include "server/cluster/net/peer_impl.h"

enum { READING_MS = 1000, PAUSE_MS_MAX = 50, DISTANCE_MS_MAX = 150 };

/* False: the process stood still between the two, which would look like a jump of the wall clock. */
static bool read_clocks(const struct worker *w, uint64_t *now_ns, uint64_t *wall_ms)
{
    *now_ns = env_now_ns(w->env);
    *wall_ms = env_wall_ms(w->env);
    return env_now_ns(w->env) - *now_ns <= KV_MS(PAUSE_MS_MAX);
}

void peer_clock_fill(const struct worker *w, struct peer_beat *answer)
{
    uint64_t now_ns = env_now_ns(w->env);
    answer->wall_ms = env_wall_ms(w->env);
    if (w->clock.trust == CLOCK_CONFIRMED) answer->confirmed_ms = clock_believed_ms(&w->clock, now_ns, answer->wall_ms);
    else answer->floor_ms = w->clock.floor_ms;
}

static struct clock_reading later(struct clock_reading r, uint64_t passed_ns)
{
    r.wall_ms += passed_ns / KV_MS(1);
    if (r.confirmed_ms != 0) r.confirmed_ms += passed_ns / KV_MS(1);
    return r;
}

static bool is_fresh(const struct peer *peer, uint64_t now_ns)
{
    return peer->clock_ns != 0 && now_ns - peer->clock_ns <= KV_MS(READING_MS);
}

void peer_clock_answered(struct peer *peer, const struct peer_beat *answer, uint64_t asked_ns)
{
    struct worker *w = peer->p->w;
    uint64_t now_ns = env_now_ns(w->env), took_ns = now_ns - asked_ns;
    /* Its clock was read at some moment in between: the error is at most half of that time. */
    uint64_t distance_ns = peer->round_trip_ns < KV_MS(DISTANCE_MS_MAX) ? peer->round_trip_ns : KV_MS(DISTANCE_MS_MAX);
    bool is_vague = took_ns > KV_MS(CLOCK_SKEW_MS_MAX / 2) + distance_ns;
    if (answer->wall_ms == 0 || (is_vague && clock_has_time(&w->clock))) return;
    peer->clock_ns = now_ns;
    struct clock_reading reading = {answer->wall_ms, answer->confirmed_ms, answer->floor_ms, is_vague};
    peer->clock = later(reading, is_vague ? 0 : took_ns / 2);
    if (w->clock.trust == CLOCK_UNKNOWN) peer_clock_compare(peer->p);
}

void peer_clock_compare(struct peers *p)
{
    struct worker *w = p->w;
    struct clock_reading others[CLOCK_NODES_MAX];
    struct clock_survey survey = {.others = others, .members = p->count + 1};
    uint64_t now_ns, wall_ms;
    if (!read_clocks(w, &now_ns, &wall_ms)) return;
    for (uint32_t i = 0; i < p->count; i++)
        if (is_fresh(p->list[i], now_ns))
            others[survey.count++] = later(p->list[i]->clock, now_ns - p->list[i]->clock_ns);
    if (!clock_judge(&w->clock, survey, now_ns, wall_ms)) return;
    if (w->clock.alarm)
        JOURNAL(w->journal, main, ERROR, "clock-alarm", "ahead_ms=%lld action=\"%s\"", (long long)w->clock.ahead_ms,
                p->count == 0 ? "set this machine's clock, or run kvctl clock reset if it is right"
                              : "set the wrong machine's clock; until then TTLs go by the monotonic one");
    else JOURNAL(w->journal, main, INFO, "clock-alarm-over", "ahead_ms=%lld", (long long)w->clock.ahead_ms);
}
