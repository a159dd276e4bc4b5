#ifndef SERVER_ADMIN_MONITOR_MONITOR_H
#define SERVER_ADMIN_MONITOR_MONITOR_H
#include "server/backup/archive/protocol.h"
#include "server/core/node.h"

/* What a node remembers and concludes about its own health (docs/guide/monitoring.md).
 *
 *   findings.h      the checks behind kvctl doctor, kvd_findings and the head of the dashboard
 *   history.h       load and free space in the last hour
 *   events.h        recent changes
 *   last_backup.h   when the last backup was complete
 *   set_aside.h     damaged state that is still on the disk
 *
 * It only observes: it sends no request, needs no quorum, and nothing else in the node depends on it. */
struct peer_beat;

bool monitor_init(struct worker *w);                  /* blocking. False: out of memory */
void monitor_watch_directory(struct worker *w);       /* blocking; once the worker has opened real files */
void monitor_free(struct worker *w);                  /* after the disk is drained */
void monitor_tick(struct worker *w, uint64_t now_ns);
void monitor_fill_beat(const struct worker *w, struct peer_beat *beat);
/* The moment in that note of the archive (archive/protocol.h). 0: none yet; UINT64_MAX: this node knows of no note. */
uint64_t monitor_moment_ms(const struct worker *w, const char *note);
uint64_t monitor_backup_ms(const struct worker *w); /* UINT64_MAX: no backup is recorded */

void monitor_doctor_start(struct request *r);    /* KVDOCTOR */
void monitor_history_start(struct request *r);   /* KVHISTORY */
void monitor_backed_up_start(struct request *r); /* KVBACKEDUP */
#endif
