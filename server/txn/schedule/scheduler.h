#ifndef SERVER_TXN_SCHEDULER_H
#define SERVER_TXN_SCHEDULER_H
#include "server/txn/commit/batch.h"

/* The scheduler decides where, when and with whom a transaction runs (docs/design/transactions.md).
 *
 *   origin   home.c        chooses the node that runs it, which is its home
 *            forward.c     sends it there, if that is another node
 *   home     guest.c       takes it from another node
 *            batcher.c     keeps it in the queue until a batch has answered it
 *   both     errands.c     what it needs first: the sources of its scripts, permissions to flush, cold rows
 *
 * A transaction that is answered keeps its memory until the file whose stage it is in comes across it. */
enum txn_stage {
    STAGE_HOMELESS, /* Its home is yet to be chosen. */
    STAGE_AWAY,      /* its TXRUN is under way */
    STAGE_QUEUED     /* it is in the batcher's queue, and perhaps in a batch */
};

struct txn_home {
    uint32_t partition;  /* whose leader it is; 0: this worker */
    struct kv_slice key; /* of that partition */
    bool is_across;      /* txn_run_header */
};

struct transaction {
    struct txn_member member;
    enum txn_stage stage;
    struct kv_list in_stage;   /* txn_scheduler.homeless, .away or .queue */
    bool has_looked_ahead; /* See home_look_ahead(). */
    bool is_homebound; /* it is not sent to another node */

    struct { /* errands.c */
        bool is_open;
        uint32_t command, count; /* the next to look at; those sent for scripts */
        struct script_errand script;
        struct warming *warming;
    } errands;

    struct { /* forward.c */
        struct request *request;
        struct txn_home home;
        bool was_resent;
        bool lends, publishes; /* it is sent with its sources; with its audience */
        uint64_t leaderless_ns;
    } sending;

    /* batcher.c */
    uint32_t group, range_epoch; /* one phase: the partition that this node led when it came; 0: none */
    uint64_t commit_index;       /* of that partition, then. A follower may have shown that entry, so it must see it */
    uint64_t queued_ns, locked_ns;
    bool is_judged; /* whether its script is likely to write */
    bool is_evicted;
    struct budget_account account; /* while it waits for a two-phase batch */
};

static inline struct transaction *transaction_of(struct txn_member *m)
{
    return container_of(m, struct transaction, member);
}

static inline struct transaction *transaction_at(struct kv_list *in_stage)
{
    return container_of(in_stage, struct transaction, in_stage);
}

/* Returns whether its predecessor on the connection has its home here. */
static inline bool transaction_follows_here(const struct transaction *t)
{
    struct txn_member *before = txn_member_before(&t->member);
    return before != NULL && transaction_of(before)->stage == STAGE_QUEUED;
}

enum { TXN_PUBLISHERS = 256 };
struct txn_scheduler { /* txn_state.scheduler */
    struct worker *w;

    /* home.c */
    struct kv_list homeless;

    /* forward.c */
    struct kv_list away;
    uint64_t ticked_ns;
    uint64_t publishers[TXN_PUBLISHERS]; /* habits (pacing.h) that have needed an audience */

    /* batcher.c */
    struct kv_list queue; /* in order of arrival */
    struct kv_map station_of_group;
    struct kv_list stations;
    uint32_t load[2]; /* the peak of open transactions that may be mixed, which decays; [1]: readers */
};

/* ---- scheduler.c ---- */

struct txn_scheduler *scheduler_create(struct worker *w); /* NULL: out of memory */
void scheduler_destroy(struct txn_scheduler *s);          /* takes NULL; answers nobody */
bool scheduler_has_work(const struct txn_scheduler *s);
void scheduler_run(struct txn_scheduler *s); /* never while an entry is being applied */
void scheduler_tick(struct txn_scheduler *s, uint64_t now_ns);

/* Takes over the plan, which may borrow only from arguments that the request owns, and suspends the request. `header`
 * is that of a guest, or NULL. NULL: out of memory, and the request has been answered. */
struct transaction *transaction_make(struct request *r, enum kv_key_kind kind, struct txn_plan *plan,
                                     const struct txn_run_header *header);
void transaction_free(struct transaction *t);

/* ---- home.c ---- */

/* Takes the request and its plan, as transaction_make() does, and finishes the request sooner or later. */
void home_take(struct request *r, const struct kv_key_rule *rule, struct txn_plan *plan);
void home_return(struct transaction *t); /* It comes from another stage, with nothing applied, or answered. */
/* Once it is the first of its connection, it takes two phases if its successors could then share its batch. */
void home_look_ahead(struct transaction *t);
void home_run(struct txn_scheduler *s);

/* ---- forward.c ---- */

bool forward_send(struct transaction *t, struct txn_home home); /* False: it cannot be sent. */
void forward_note_routing(struct request *r); /* each time any TXRUN is routed */
void forward_abandon(struct transaction *t); /* Its request ends before its TXRUN has come back. */
void forward_tick(struct txn_scheduler *s, uint64_t now_ns);

/* ---- guest.c ---- */

bool guest_take_across(struct request *r, const struct kv_key_rule *rule, const struct partition *p); /* true: taken */
void guest_take(struct group *g, struct request *r); /* group_op.write of TXRUN */

/* ---- batcher.c ---- */

void batcher_add(struct transaction *t, struct group *g); /* `g` has all its keys, and is led here; or NULL */
void batcher_run(struct txn_scheduler *s);
void batcher_tick(struct txn_scheduler *s, uint64_t now_ns);
void batcher_free(struct txn_scheduler *s);

/* ---- errands.c. Each returns whether the transaction may go on. If not, it is woken or answered later. ---- */

bool errands_prepare_scripts(struct transaction *t);
bool errands_list_keys(struct transaction *t);
bool errands_run_alone(struct transaction *t); /* answers it, if member.runs_alone */
void errands_warm(struct transaction *t); /* errands.warming is set until its rows are in memory */
void errands_free(struct transaction *t);
#endif
