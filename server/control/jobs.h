#ifndef SERVER_JOBS_H
#define SERVER_JOBS_H
#include "client/wire/job.h"
#include "server/core/node.h"

/* Jobs (exec_jobs.h) are run by the node that leads partition 0. It claims each, does what the partitions' descriptors lack yet, and
 * ends it when they show it; so a successor claims what is open, under a higher fence, and goes on. What a runner asks for names
 * what it was planned on (an epoch), so that of a deposed one nothing takes effect twice or late. Data traffic never waits for any of it. */
struct jobs *jobs_create(struct worker *w); /* NULL: out of memory */
void jobs_destroy(struct jobs *jobs);
void jobs_changed(struct worker *w); /* rows of partition 0 did: they are looked at with the next tick */
void jobs_tick(struct worker *w, uint64_t now_ns);

/* Asks for a job of the coordinator's own, once: `kind`, what it is about, and `reason`. One that is there already, or that cannot be
 * now, is left to the next look; so are the rest when there is no room. Without `to` and `from` of moves: as struct kv_job says. */
void jobs_open(struct worker *w, const struct kv_job *wanted);
/* Where this node runs jobs: the one that is open on that partition, or NULL. Valid until the next tick. */
const struct kv_job *jobs_on(const struct worker *w, uint32_t partition);
/* There is one, and it is neither paused nor waiting for a node. */
bool jobs_advance_on(const struct worker *w, uint32_t partition);
bool jobs_pause_merges(const struct worker *w); /* a merge has timed out lately */
/* As far as this node knows, it has a leader, a majority, and enough owners to copy from. NULL: it is unknown. */
struct partition;
bool jobs_may_change(const struct worker *w, const struct partition *p);
/* The open jobs, if this node runs them; else none. Valid until the next tick. */
const struct kv_job *jobs_listed(const struct worker *w, uint32_t *count);
bool jobs_is_paused(const struct worker *w, enum kv_job_kind kind, uint32_t number); /* a drain, by node; an alteration, by keyspace */

/* JOBSET that would take back what cannot be any more. True: it has been refused. */
struct request;
bool jobs_refuse(struct request *r);
bool jobs_refuse_saga(struct request *r); /* JOBOPEN of a saga with a step that could never run */
bool jobs_drain_can_end(const struct worker *w, uint32_t node); /* every replica on it has somewhere to go */
/* KVLEFT: replicas of a keyspace that this node still has. */
uint32_t jobs_left(const struct worker *w, uint32_t keyspace);
#endif
