#ifndef SERVER_GROUP_QUARANTINE_H
#define SERVER_GROUP_QUARANTINE_H
#include "server/core/crash.h"
#include "server/replica/group/apply.h"
#include "server/replica/group/group.h"
#include "server/replica/quarantine/suspects.h"
#include "server/replica/quarantine/voids.h"

/* Quarantine (docs/guide/quarantine.md): a replica stops applying before an entry at which its process has died twice.
 *
 * (1) Only apply stops. The replica votes and appends, so it counts in every quorum. It may be elected, because its log
 *     may be the longest; it then hands over to a voter that does not report quarantine.
 * (2) It reports to its leader. A leader that has checkpointed the entry replaces it like a lost replica, one at a
 *     time. A snapshot in place would discard entries that the replica has acknowledged.
 * (3) It goes on with a retry, or when the entry is voided. After kills from outside it retries by itself. */
struct quarantine { /* of a worker */
    struct suspects suspects;
    struct voids voids;
    bool is_saving; /* the voids */
};

enum kv_err quarantine_open(struct worker *w, char *why, size_t why_size); /* blocking; before any group is opened */
void quarantine_close(struct worker *w);
void quarantine_tick(struct worker *w, uint64_t now_ns);
void quarantine_tick_group(struct group *g, uint64_t now_ns);

/* ---- around a batch of entries of one group ---- */

struct quarantine_batch {
    struct crash_hook hook;
    struct group *g;
    uint64_t index;  /* being applied */
    bool is_special; /* some entry is a suspect, or has a void record */
};
enum quarantine_verdict { QUARANTINE_EXECUTE, QUARANTINE_VOID, QUARANTINE_WAIT };

void quarantine_batch_begin(struct quarantine_batch *b, struct group *g, uint32_t count);
/* Before each entry. QUARANTINE_WAIT: neither it nor a later one is applied now. */
enum quarantine_verdict quarantine_batch_next(struct quarantine_batch *b, const struct apply_ahead *a);
void quarantine_batch_end(struct quarantine_batch *b);
/* False: other threads must not run these next entries ahead of apply. A crash there would leave no note. */
bool quarantine_allows_rehearsal(const struct group *g, uint32_t count);

/* ---- a quarantined replica, and its leader ---- */

static inline uint64_t quarantine_index(const struct group *g) /* 0: it is not quarantined */
{
    return g->is_quarantined ? g->applied + 1 : 0;
}
/* Whether a partition stays sound if an entry of this operation is refused after it was committed. */
bool quarantine_may_void(enum kv_op op);
struct quarantine_status {
    uint64_t index; /* 0: it is not quarantined, and the rest is empty */
    uint32_t deaths;
    const char *operation, *cause, *voiding; /* constants */
};
struct quarantine_status quarantine_status(const struct group *g);
/* Lets apply try the entry again. A promise to void it still holds. */
void quarantine_release(struct group *g);
/* Of a quarantined replica. True: the request was refused, or sent elsewhere. */
bool quarantine_diverts(struct group *g, struct request *r);
/* True: it is quarantined and has long had no leader, so the request was refused. No replica campaigns while a
 * committed change of members lies behind the entry. */
bool quarantine_refuse_leaderless(struct group *g, struct request *r);

void quarantine_reported(struct group *g, raft_id replica, uint64_t index); /* by a follower */
bool quarantine_has_member(const struct group *g, raft_id replica);         /* it has reported lately */
bool quarantine_wants_successor(const struct group *g, uint32_t member);    /* by its place in the descriptor */
#endif
