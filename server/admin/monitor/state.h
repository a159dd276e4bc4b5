#ifndef SERVER_ADMIN_MONITOR_STATE_H
#define SERVER_ADMIN_MONITOR_STATE_H
#include "server/admin/monitor/events.h"
#include "server/admin/monitor/history.h"
#include "server/admin/monitor/last_backup.h"

struct monitor {      /* worker.monitor */
    uint32_t version; /* of this program, as in a heartbeat */
    uint64_t look_ns; /* the next look is not before this */
    /* Since when every look has found hints here, or a partition without a leader; 0: the last one did not. */
    uint64_t hints_ns, leaderless_ns;
    struct history history;
    struct events events;
    struct last_backup backup;
};

uint64_t monitor_time_ms(const struct worker *w); /* the time that the node believes (core/clock.h) */
#endif
