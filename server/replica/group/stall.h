#ifndef SERVER_GROUP_STALL_H
#define SERVER_GROUP_STALL_H
#include "server/core/node.h"

/* The disk watchdog. Heartbeats need no disk, so a leader whose disk hangs would keep leading while it can take no
 * writes. A stalled worker hands its leaderships over, and its node asks to be given none (admin/health.h).
 * Nodes on shared storage stall and recover together, so it first waits to hear whether the others are any better. */
enum stall {
    STALL_NONE,
    STALL_LOG,       /* appends wait, and no sync has completed for 2 s */
    STALL_CHECKPOINT /* a checkpoint has not advanced for 5 s while writers are held back, or else for 30 s */
};

struct stall_watch { /* worker.replicas->stall */
    enum stall state;
    /* private */
    struct stall_timer {
        uint64_t completed, waited_ns;
    } log, writers, checkpoint;
    uint64_t tick_ns, clear_ns;
    uint64_t hand_over_ns; /* not before */
};

void stall_tick(struct worker *w, uint64_t now_ns);
const char *stall_text(enum stall s); /* "none", "log" or "checkpoint" */
#endif
