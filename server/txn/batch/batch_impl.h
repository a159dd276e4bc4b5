#ifndef SERVER_TXN_BATCH_IMPL_H
#define SERVER_TXN_BATCH_IMPL_H
#include "server/group/group.h"
#include "server/request/request.h"
#include "server/txn/batch/batch.h"
#include "server/txn/batch/hints.h"
#include "server/txn/batch/message.h"
#include "server/txn/pacing.h"

struct batches { /* of a worker */
    struct worker *w;
    struct hints hints;

    /* submit.c */
    struct kv_list idle_lanes, due_lanes;
    struct kv_map lane_of_owner;

    /* queue.c */
    struct kv_list queues; /* the one that has waited longest for its turn comes first */
    struct kv_map queue_of_group;
    size_t answer_bytes;           /* of batches under way */
    struct budget_account account; /* has them pinned, on worker 0 */
};

/* A TXRUN at the leader. It is in one of its queue's lists. */
struct member {
    struct kv_list link;
    struct queue *queue;
    struct request *request; /* NULL: it has ended while its batch was under way. The plan must not be used then */
    struct batch_header header;
    struct txn_plan plan;
    uint64_t habit; /* pacing.h */
    uint64_t arrived_ns;
    uint64_t commit_index; /* when it arrived. A follower may have shown that entry, so it must see it */
    uint32_t conflicts;
    struct member_warming *warming; /* its rows are being fetched; NULL: not */
    struct kv_buf locked_key;       /* deferred: what it waits for; empty: the end of a rest */

    /* From its execution until its batch has ended. */
    bool is_running, has_effects, adds_data;
    struct kv_reply reply; /* without its value */
    struct kv_buf answer;
};

enum { HOT_BITS = 8192 };
struct hot_keys { /* a filter of hashes */
    uint64_t bits[HOT_BITS / 64];
    uint32_t count;
};

/* The batches of one partition, for one term and range epoch of its replica here. It may outlive that replica. */
struct queue {
    struct kv_list link;
    struct batches *all;
    uint32_t group, range_epoch;
    uint64_t life, term;
    struct kv_list waiting, deferred, running;
    bool is_under_way; /* a batch is being logged or confirmed */
    uint64_t used_ns, reviewed_index;

    struct kv_map tokens[2]; /* of members that others may follow: the newer ones, the older ones */

    /* Taking turns with other writes. */
    struct hot_keys hot[2]; /* keys of recent members, likewise */
    uint64_t aged_ns;
    uint64_t barrier; /* the next batch waits until this entry is applied */
    bool has_passed;  /* a write to a hot key was proposed since the barrier was set */
    bool has_held, is_releasing, holds_all;
};

/* ---- submit.c ---- */
void submissions_run(struct batches *b);
void submissions_free(struct batches *b);

/* ---- queue.c ---- */
bool queue_has_ready(const struct queue *q, const struct group *g); /* the first waiting member can run */
void queue_heat(struct queue *q, uint64_t hash);
bool queue_may_follow(const struct queue *q, uint64_t token);
void queue_add_token(struct queue *q, uint64_t token);
void queue_remove_token(struct queue *q, uint64_t token);
uint64_t queue_last_index(struct group *g); /* of the entries proposed */
bool queue_is_locked(struct group *g, struct kv_slice key);
enum txn_lane member_lane(const struct member *m);
bool member_is_late(const struct member *m, uint64_t now_ns);     /* it should be returned instead of run */
struct request *member_end(struct member *m);                     /* frees it, and returns its request or NULL */
void member_return(struct member *m, enum batch_verdict verdict); /* ends it */

/* ---- warming.c ---- */
void member_warm(struct member *m);
void member_warm_cancel(struct member *m);

/* ---- run.c ---- */
/* Executes the first waiting members, and starts their batch. No batch is under way. */
void batch_run(struct queue *q, struct group *g);
#endif
