#ifndef SERVER_ACCESS_GCRA_H
#define SERVER_ACCESS_GCRA_H
#include <stdint.h>

/* The generic cell rate algorithm. Each request moves a theoretical arrival time on by one interval, and a request is
 * admitted while that time stays within `burst` intervals of now. All times are in nanoseconds. */
struct gcra {
    uint64_t interval_ns; /* at least 1 */
    uint64_t burst;       /* at least 1 */
    uint64_t arrival_ns;
};

static inline uint64_t gcra_backlog_ns(const struct gcra *g, uint64_t now_ns)
{
    return g->arrival_ns > now_ns ? g->arrival_ns - now_ns : 0;
}

/* How long until a request would be admitted; 0: now. */
static inline uint64_t gcra_wait_ns(const struct gcra *g, uint64_t now_ns)
{
    uint64_t backlog_ns = gcra_backlog_ns(g, now_ns), tolerance_ns = (g->burst - 1) * g->interval_ns;
    return backlog_ns > tolerance_ns ? backlog_ns - tolerance_ns : 0;
}

/* How many requests would be admitted now. */
static inline uint64_t gcra_remaining(const struct gcra *g, uint64_t now_ns)
{
    uint64_t used = (gcra_backlog_ns(g, now_ns) + g->interval_ns - 1) / g->interval_ns;
    return used < g->burst ? g->burst - used : 0;
}

/* Counts requests that were admitted from `since_ns` on. Those beyond the burst are a debt that later ones wait for. */
static inline void gcra_charge(struct gcra *g, uint64_t since_ns, uint64_t requests)
{
    g->arrival_ns = since_ns + gcra_backlog_ns(g, since_ns) + requests * g->interval_ns;
}
#endif
