#ifndef SERVER_TXN_COMMIT_BATCH_H
#define SERVER_TXN_COMMIT_BATCH_H
#include "server/replica/group/group.h"
#include "server/txn/commit/member.h"

/* A batch is a list of transactions of one keyspace that execute in order and commit together. The scheduler makes it,
 * adds members and starts it, all in one pass. The batch then makes one attempt, and frees itself. Invariants:
 * (1) No member succeeds before the commit is durable, or its reads are confirmed.
 * (2) A member that leaves unanswered has had no effect. So none leaves while the outcome of a commit is unknown.
 * (3) The effects of a member that was told it failed do not commit.
 * (4) A member leaves together with the later ones of its connection. */
struct txn_batch {
    struct worker *w;
    struct kv_list members; /* They are in the order of execution. Answered ones stay until the batch lets them go. */
    uint32_t member_count;  /* This counts all members that have ever joined. */
    uint32_t group;         /* This partition is the only participant, and is led here. 0 means any participants. */
    bool is_started, is_committing;
    bool has_lost_effects; /* A settled member has left, so by (3) the others must execute again. */
    uint64_t patient_ns;   /* This is the earliest patient_ns of the members (request/patience.h). */

    /* The scheduler sets the following fields from the members, unless the batch has a `group`. */
    struct kv_list in_pass;
    uint32_t keyspace, key_count, share_max;
    size_t request_bytes;
    bool is_reader, is_contended, finds_keys;
    bool is_mixed;        /* Some member came without a key in common with those before it. */
    bool overlaps;        /* Some member may use a key of an earlier one. */
    bool is_sealed;       /* Some member's reply may show a version, so no later member may write its keys. */
    struct txn_wait wait; /* The first member has waited for this, or the batch itself has. */
    uint64_t progress_ns; /* A step was last answered at this time. */
};

static inline struct txn_member *txn_member_at(struct kv_list *in_batch)
{
    return container_of(in_batch, struct txn_member, in_batch);
}

struct txn_batch *txn_batch_make(struct worker *w); /* Returns nullptr if memory is short. */
void txn_batch_add(struct txn_batch *b, struct txn_member *m);
/* Lets a member go. Call it in a walk over all members, which must also remove those that are then out of order. */
void txn_batch_remove(struct txn_member *m);
/* With `leader`, which turns_allow_batch() must have allowed, the batch commits in that partition alone. */
void txn_batch_start(struct txn_batch *b, struct group *leader);
void txn_batch_discard(struct txn_batch *b); /* Frees an empty batch that has not started. */
/* A batch of scripts can take further members while it waits for its first locks. */
bool txn_batch_takes_late(const struct txn_batch *b, const struct txn_member *m);

struct group *one_phase_group(struct worker *w, uint32_t id); /* Returns nullptr unless it can run a batch here. */
/* Returns how the whole keyspace of `g` encodes keys, or nullptr for a list keyspace that this node does not know. */
const struct kv_key_rule *one_phase_rule(const struct group *g);
void one_phase_refuse(struct request *r); /* This is op_handler.start of TXBATCH and TXCONFIRM. */
void one_phase_confirm(struct group *g, struct exec *x, const struct kv_slice *args, struct kv_reply *reply);
#endif
