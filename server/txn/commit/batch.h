#ifndef SERVER_TXN_COMMIT_BATCH_H
#define SERVER_TXN_COMMIT_BATCH_H
#include "server/replica/group/group.h"
#include "server/txn/commit/ending.h"
#include "server/txn/commit/member.h"

/* Transactions of one keyspace that execute in order and commit together: in one phase if this worker leads the
 * partition of all their keys, else in two. The scheduler makes a batch, adds members and starts it, in one pass. The
 * batch tries once, and frees itself. Invariants:
 * (1) No member succeeds before the commit is durable, or its reads are confirmed.
 * (2) A member that leaves unanswered has had no effect. So none leaves while the outcome of a commit is unknown.
 * (3) The effects of a member that was told it failed do not commit.
 * (4) A member leaves together with the later ones of its connection. */
struct txn_batch {
    struct worker *w;
    struct kv_list members; /* in the order of execution; answered ones stay until the batch lets them go */
    uint32_t member_count;  /* of all that have joined */
    uint32_t group;         /* one phase: its partition; 0: two phases */
    bool is_started, is_committing, has_ended;
    uint64_t patient_ns;   /* of its commit: the earliest of its members (request/patience.h) */
    bool has_lost_effects; /* (3): a settled member has left, so the others must execute again */

    /* Two phases. The scheduler sets them from the members. */
    struct kv_list in_pass;
    uint32_t keyspace, key_count, share_max;
    size_t request_bytes;
    bool is_reader, is_contended, finds_keys;
    bool is_mixed;        /* some member came without a key in common with those before it */
    bool overlaps;        /* some member may use a key of an earlier one */
    bool is_sealed;       /* some member's reply may show a version, so no later one may write its keys */
    struct txn_wait wait; /* of its first member, or what it has met itself */
    uint64_t progress_ns; /* when a step was last answered */
};

static inline struct txn_member *txn_member_at(struct kv_list *in_batch)
{
    return container_of(in_batch, struct txn_member, in_batch);
}

void txn_batch_init(struct txn_batch *b, struct worker *w);
void txn_batch_add(struct txn_batch *b, struct txn_member *m);
struct txn_member *txn_batch_first_open(const struct txn_batch *b); /* not answered; NULL: none */
/* For a walk in order: lets the member go. Its followers stay until the walk finds them out of order. */
void txn_batch_remove(struct txn_member *m);
void txn_batch_dissolve(struct txn_batch *b); /* removes all */
/* Members without a deadline of their own wait `step_ns` for the commit. Returns the last deadline of all. */
uint64_t txn_batch_begin_commit(struct txn_batch *b, uint64_t step_ns);
void txn_batch_end_commit(struct txn_batch *b); /* The commit has certainly failed, so members may leave again. */
void txn_batch_count_ending(struct txn_batch *b, enum txn_ending ending); /* Every started batch calls this once. */

/* ---- one_phase.c ---- */

struct group *one_phase_group(struct worker *w, uint32_t id); /* NULL: this worker can run no batch for it */
/* Returns how the whole keyspace of `g` encodes keys. NULL: it is a list keyspace that this node does not know. */
const struct kv_key_rule *one_phase_rule(const struct group *g);
struct txn_batch *one_phase_make(struct group *g);            /* NULL: out of memory */
/* Executes members until the batch is full, and lets the others go. turns_allow_batch() has said yes. */
void one_phase_start(struct txn_batch *b, struct group *g);
void one_phase_run(struct worker *w); /* ends the batches whose entries were applied */
void one_phase_free_all(struct worker *w);
void one_phase_refuse(struct request *r); /* op_handler.start of TXBATCH and TXCONFIRM */
void one_phase_confirm(struct group *g, struct exec *x, const struct kv_slice *args, struct kv_reply *reply);

/* ---- two_phase.c ---- */

struct txn_batch *two_phase_make(struct worker *w); /* NULL: out of memory */
void two_phase_start(struct txn_batch *b);
void two_phase_discard(struct txn_batch *b);                                      /* instead, once it has no members */
bool two_phase_takes_late(const struct txn_batch *b, const struct txn_member *m); /* after it has started */
void two_phase_add_late(struct txn_batch *b, struct txn_member *m);
#endif
