#ifndef SERVER_CLOCK_H
#define SERVER_CLOCK_H
#include <stdbool.h>
#include <stdint.h>

/* Wall time as far as a node believes its own clock (R14). Pure: times come in, times go out.
 *
 * A group clock only goes back on an administrator's order, so time must not leap on one node's word. A node keeps a
 * steady time, which runs by the monotonic clock, and follows its wall clock only while that is within
 * CLOCK_SKEW_MS_MAX of it. Only a majority of the cluster's wall clocks moves the steady time further. Until a
 * restarted node has met such a majority, it estimates the time from the nodes that it hears.
 *
 * If those disagree, any of them may turn out right, and no key may expire early. So keys expire by the estimate,
 * which prefers an early clock, and new lifetimes count from the latest. */
enum { CLOCK_SKEW_MS_MAX = 500, CLOCK_NODES_MAX = 64, CLOCK_FLOOR_WAIT_MS = 3000 };
/* Group clocks further apart were not just read at different moments. The later must not judge the other's keys. */
enum { CLOCK_GROUPS_APART_MS = 60000 };

enum clock_trust {
    CLOCK_UNKNOWN,   /* no other node has been heard since the start, or the first estimate is provisional */
    CLOCK_ESTIMATED, /* also the time of a lone node */
    CLOCK_CONFIRMED  /* a majority has agreed on it since the start */
};

struct clock {
    uint64_t steady_ns, steady_ms; /* a moment, and the time that was believed then */
    uint64_t floor_ms;             /* the latest group clock here; 0: there is none */
    uint64_t awaited_ns;           /* when an estimate first waited for that to be current */
    uint64_t doubt_ms;             /* how far the latest wall clock is ahead of an estimate; 0: no doubt */
    int64_t ahead_ms;              /* our wall clock less the steady time, or else less the others' */
    enum clock_trust trust;
    bool alarm;
    bool is_floor_current; /* the replicas here have caught up with their leaders */
};

struct clock_reading { /* of another node, as of now */
    uint64_t wall_ms;
    uint64_t confirmed_ms; /* its believed time; 0: that is not CLOCK_CONFIRMED */
    uint64_t floor_ms;     /* its latest group clock; 0: not told */
    bool is_vague;         /* the answer took long, so all are lower bounds */
};

bool clock_has_time(const struct clock *c); /* at least a provisional one */
/* While the time is CLOCK_UNKNOWN this is unchecked, and must not reach a group clock or a deadline. */
uint64_t clock_believed_ms(const struct clock *c, uint64_t now_ns, uint64_t wall_ms);
uint64_t clock_latest_ms(const struct clock *c, uint64_t now_ns); /* that it may be; 0: the time is not in doubt */
/* `members` counts all nodes of the cluster; count < members <= CLOCK_NODES_MAX. */
struct clock_survey {
    const struct clock_reading *others;
    uint32_t count, members;
};
bool clock_judge(struct clock *c, struct clock_survey survey, uint64_t now_ns, uint64_t wall_ms); /* alarm changed? */
void clock_accept(struct clock *c, uint64_t now_ns, uint64_t wall_ms); /* an administrator vouches for it */

/* The stamps of one group's entries: they never go back. R14 asks for max(previous, wall); where
 * all clocks were set back, or a single node's, that would stand still for as long and make every
 * TTL so much longer. So a stamp ahead of believed time goes on at 15/16 of the monotonic
 * pace, until the two meet. */
struct clock_stamp {
    uint64_t ms;                /* the highest given out or applied */
    uint64_t pace_ns, pace_ms;  /* while ahead: where the slower pace began */
};
uint64_t clock_stamp_now(struct clock_stamp *s, uint64_t applied_ms, uint64_t believed_ms, uint64_t now_ns);
#endif
