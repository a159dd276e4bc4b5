#ifndef SERVER_ADMIN_MONITOR_STATE_H
#define SERVER_ADMIN_MONITOR_STATE_H
#include "server/protocol/admin/monitor/events.h"
#include "server/protocol/admin/monitor/history.h"
#include "server/protocol/admin/monitor/last_backup.h"
#include "server/protocol/admin/monitor/set_aside.h"

struct monitor {      /* worker.monitor */
    uint32_t version; /* of this program, as in a heartbeat */
    uint64_t look_ns; /* the next look is not before this */
    /* Since when every look has found hints here, a partition without a leader, or a replica here that is behind;
     * 0: the last one did not. */
    uint64_t hints_ns, leaderless_ns, behind_ns;
    struct monitor_counter {
        uint64_t count, risen_ns; /* as of the last look; when a look last found more */
    } refused, evicted;
    struct monitor_crossing {                 /* It counts the requests that this node has taken from clients. */
        uint64_t since_ns, crossed, commands; /* The time and the counters had these values when the window began. */
        uint32_t windows;                     /* In so many windows in a row, many transactions crossed partitions. */
        uint64_t per_second;                  /* So many transactions a second crossed in the last window. */
    } crossing;
    struct set_aside set_aside;
    struct history history;
    struct events events;
    struct last_backup backup;
};

uint64_t monitor_time_ms(const struct worker *w); /* the time that the node believes (core/clock.h) */
uint64_t monitor_ms_since(const struct worker *w, uint64_t since_ns); /* 0 if that is 0 */
/* Writes the cluster's role, and the state of its archive, as members of the open object (archive_json.c). */
void monitor_archive_json(const struct worker *w, const struct node_status *s, struct kv_json *j);
/* In the last few seconds: */
bool monitor_has_refused(const struct worker *w); /* requests, at limit.queue or limit.service_rate */
bool monitor_has_evicted(const struct worker *w); /* clients or transactions, at limit.client_memory */
/* Returns how many transactions a second span partitions, if they have long been a large share of the work; else 0. */
uint64_t monitor_crossing_rate(const struct worker *w);

/* Tests whether a stored time is further ahead than clocks differ. A wrong clock has then written it. */
static inline bool monitor_is_future(const struct worker *w, uint64_t time_ms)
{
    constexpr uint64_t AHEAD_MS_MAX = 60000;
    return time_ms > monitor_time_ms(w) + AHEAD_MS_MAX;
}
#endif
