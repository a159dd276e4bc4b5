#ifndef SERVER_TXN_SCHEDULER_H
#define SERVER_TXN_SCHEDULER_H
#include "server/txn/commit/batch.h"

/* The scheduler decides where, when and with whom a transaction runs (docs/design/transactions.md).
 *
 *   origin   home.c        chooses the node that runs the transaction, which is its home
 *            forward.c     sends it there, if that is another node
 *   home     guest.c       takes it from another node
 *            batcher.c     keeps it in the queue until a batch has answered it
 *   both     errands.c     gets what it needs first: the sources of its scripts, permissions to flush, and cold rows
 *
 * An answered transaction is freed later, by the next walk over the list of its stage. */
enum txn_stage {
    STAGE_HOMELESS, /* Its home is yet to be chosen. */
    STAGE_AWAY,     /* Its TXRUN is under way. */
    STAGE_QUEUED    /* It is in the batcher's queue, and perhaps in a batch. */
};

struct txn_home {
    uint32_t partition;  /* The home is this partition's leader, or with 0 this node. */
    struct kv_slice key; /* The TXRUN is routed by this key of the partition. */
    bool is_across;      /* The transaction may span partitions, so the home runs it in two phases. */
};

struct transaction {
    struct txn_member member;
    enum txn_stage stage;
    struct kv_list in_stage; /* This links it into txn_scheduler.homeless, .away or .queue. */
    bool has_looked_ahead; /* See home_look_ahead(). */
    bool is_homebound;     /* It must not be sent to another node. */

    struct { /* errands.c */
        bool is_open;
        uint32_t command, count; /* These are the next command to check, and the number of errands so far. */
        struct script_errand script;
        struct warming *warming;
    } errands;

    struct { /* forward.c */
        struct request *request;
        struct txn_home home;
        bool was_resent;
        bool lends, publishes; /* The TXRUN carries the sources of its scripts, or this node's subscriptions. */
        uint64_t leaderless_ns;
    } sending;

    /* batcher.c */
    uint32_t group, range_epoch; /* This node led its only partition when it was queued, unless these are 0. */
    uint64_t commit_index;       /* It must see this entry of that partition, which a follower may have shown. */
    uint64_t queued_ns, locked_ns;
    bool is_judged; /* The batcher has guessed whether its script will write. */
    bool is_evicted;
    struct budget_account account; /* This counts its memory while it waits for a two-phase batch. */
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
    uint64_t publishers[TXN_PUBLISHERS]; /* Scripts with these habits (pacing.h) have published messages. */

    /* batcher.c */
    struct kv_list queue; /* Its transactions are in order of arrival. */
    struct kv_map station_of_group;
    struct kv_list stations;
    uint32_t load[2]; /* These are decaying peaks of the open writers and readers that could be mixed. */
};

/* ---- scheduler.c ---- */

struct txn_scheduler *scheduler_create(struct worker *w); /* Returns NULL if memory is short. */
void scheduler_destroy(struct txn_scheduler *s);          /* Accepts NULL, and sends no replies. */
bool scheduler_has_work(const struct txn_scheduler *s);
void scheduler_run(struct txn_scheduler *s); /* Never call it while an entry is being applied. */
void scheduler_tick(struct txn_scheduler *s, uint64_t now_ns);

/* Takes over the plan, which may borrow only from arguments that the request owns, and suspends the request. `header`
 * is that of a guest, or NULL. If memory is short, it fails the request and returns NULL. */
struct transaction *transaction_make(struct request *r, enum kv_key_kind kind, struct txn_plan *plan,
                                     const struct txn_run_header *header);
void transaction_free(struct transaction *t);

/* ---- home.c ---- */

/* Takes the request and its plan, as transaction_make() does, and finishes the request sooner or later. */
void home_take(struct request *r, const struct kv_key_rule *rule, struct txn_plan *plan);
void home_return(struct transaction *t); /* Takes it back from another stage, answered or with nothing applied. */
/* Chooses two phases for the first transaction of a connection, if its successors can then share its batch. */
void home_look_ahead(struct transaction *t);
void home_run(struct txn_scheduler *s);

/* ---- forward.c ---- */

bool forward_send(struct transaction *t, struct txn_home home); /* Returns false if it cannot be sent. */
void forward_note_routing(struct request *r);                   /* Call it each time that a TXRUN is routed. */
void forward_abandon(struct transaction *t); /* Its request ends before its TXRUN has come back. */
void forward_tick(struct txn_scheduler *s, uint64_t now_ns);

/* ---- guest.c ---- */

/* Takes a TXRUN that spans partitions and has its home here. Returns false for any other. */
bool guest_take_across(struct request *r, const struct kv_key_rule *rule, const struct partition *p);
void guest_take(struct group *g, struct request *r); /* This is group_op.write of TXRUN. */

/* ---- batcher.c ---- */

void batcher_add(struct transaction *t, struct group *g); /* `g` is its only partition and led here, or NULL. */
void batcher_run(struct txn_scheduler *s);
void batcher_tick(struct txn_scheduler *s, uint64_t now_ns);
void batcher_free(struct txn_scheduler *s);

/* ---- errands.c. Each returns whether the transaction may go on. If not, it is woken or answered later. ---- */

bool errands_prepare_scripts(struct transaction *t);
bool errands_list_keys(struct transaction *t);
bool errands_run_alone(struct transaction *t); /* Routes its request again if member.runs_alone is set. */
void errands_warm(struct transaction *t);      /* Sets errands.warming until its rows are in memory. */
void errands_free(struct transaction *t);
#endif
