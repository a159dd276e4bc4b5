#ifndef SERVER_GROUP_IMPL_H
#define SERVER_GROUP_IMPL_H
#include "server/replica/group/group.h"

/* What the files of a group share:
 *
 *   group.c          messages and ticks in, readies out
 *   group_open.c     its life
 *   group_propose.c  writes
 *   group_read.c     reads
 *   group_log.c      readies to the log and to peers
 *   pace.c           the timer and the syncs of a leader that holds entries back
 *   group_apply.c    committed entries to the state
 *   apply*.c         what one entry, or one read, does (apply.h)
 *   group_staged.c   entries on their way into the log */
/* What the core says can be carried out. */
static inline bool group_is_free(const struct group *g)
{
    return g->stalled == NULL && group_is_running(g);
}

/* Lent by the worker while something is in it, so that the next group writes where the last one did. */
struct group_staged *staged_make(struct worker *w);
void staged_end(struct worker *w, struct group_staged *s); /* NULL: nothing */
/* An entry of the bytes that were appended to s->bytes since the last one; resolved before the log sees them. False: no memory. */
bool staged_add(struct group_staged *s, uint64_t index, uint64_t term, uint8_t flags);
void staged_undo(struct group_staged *s); /* these bytes become none */
void staged_resolve(struct group_staged *s);

bool log_is_short(const struct log *l); /* of room: only what frees some, and raft's own, may go in (R15) */
void lead_begin(struct group *g);       /* a leader's first entry; until it is applied nothing is served (R2) */

/* The read met a key that has expired by the wall clock only: it runs again behind a CLOCK entry (R14). */
void read_after_clock(struct group *g, struct request *r);

/* cold.c, while store_is_cold(). True: the read, or the group's next entries, wait for their rows. */
bool cold_read_waits(struct group *g, struct request *r);
bool cold_apply_waits(struct group *g, const struct log_entry *entries, uint32_t count);

void group_pace_begin(struct group *g); /* before the core's readies */
void group_pace_count(struct group *g); /* for each that is persisted */
void group_pace_end(struct group *g);   /* after them */
void group_pace_stop(struct group *g);

void reads_serve(struct group *g); /* those whose index is confirmed and applied, in order */
void reads_confirm(struct group *g, const struct raft_read *reads, uint32_t count);

void persist(struct group *g, const struct raft_write *write, const struct raft_msg *send, uint32_t send_count); /* the messages once it is durable */
void append_offer(struct group *g, struct group_append *ga);                                                     /* may leave g->stalled set */
void append_free(struct group_append *ga);                                                                       /* one that never reached the store */
void appends_orphan(struct group *g);                                                                            /* it ends: what is on its way to the disk tells nobody */
void send_message(struct group *g, const struct raft_msg *m);                                                    /* one without entries */
void send_appends(struct group *g, const struct raft_msg *send, uint32_t send_count);                            /* those of them with entries */
void sends_expire(struct group *g, uint64_t now_ns);                                                             /* entries read back for peers that stopped asking */
void sends_close(struct group *g);
bool fetch_start(struct group *g, uint64_t first, const struct raft_msg *message); /* reads entries back, to apply them or to send *message */
void apply_pump(struct group *g);                                                  /* all that is committed, as far as it is in memory */
void apply_fetched(struct group *g, const struct log_entry *e, uint32_t count);    /* the next ones, read back */
bool apply_must_wait(const struct group *g);                                       /* for a checkpoint */
#endif
