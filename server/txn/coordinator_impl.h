#ifndef SERVER_TXN_COORDINATOR_IMPL_H
#define SERVER_TXN_COORDINATOR_IMPL_H
#include "server/commands/events.h"
#include "server/commands/txn/txn_series.h"
#include "server/txn/coordinator.h"
#include "server/txn/queue.h"
#include "server/txn/receipt.h"
#include "server/txn/workspace.h"

/* Shared by the coordinator's files. coordinator.c has the overview. */
struct coordinator {
    struct txn_driver driver;
    struct txn_batch batch;
    struct kv_list members;     /* in the order of execution; answered ones stay */
    struct txn_workspace space; /* its plan has the keys of all members, and no commands */

    /* Of the settled members. With only one member, `series` and `writes` stay empty. */
    struct txn_series series;
    struct kv_buf writes;      /* their changes to rows of STORE_DATA, overwritten ones too: feeds report each */
    struct exec_events events; /* their notifications */
    size_t reply_bytes;

    struct {
        struct script_errand script;
        uint32_t command, count; /* the next to look at; those sent for scripts */
        enum kv_err err;
        char detail[160];
        bool is_running, is_open; /* the driver is idle meanwhile; a request is under way */
    } errands;
    bool is_disk_full;            /* it locks as one that adds no data, and commits only if its scripts add none */
    bool has_clock;               /* an execution of this attempt has used clock_ms */
    bool has_passed_over;         /* a step of this phase has left out a key, or found it changed */
    uint32_t execution_count;     /* in this attempt */
    uint32_t read_count;          /* attempts without locks */
    uint64_t clock_ms, latest_ms; /* of the execution; of the partitions */
    uint32_t value_bytes_max;
    uint32_t answer_count; /* that brought rows */
    uint32_t done_count;   /* keys locked in order so far; after the commit, keys resolved by it */
    uint64_t phase_started_ns;
    struct kv_list turn; /* pacing.h */
    enum txn_lane lane;
    struct txn_receipt receipt;
    struct budget_account account; /* pinned from COMMIT on, and once all members are answered */
    bool is_evicted;               /* it has dropped its rows and its results, and must not commit */
};

static inline struct coordinator *coordinator_of(struct txn_driver *d)
{
    return container_of(d, struct coordinator, driver);
}

static inline bool is_locking(const struct coordinator *c)
{
    return c->receipt.attempts > 0;
}

/* It has had several members. */
static inline bool is_shared(const struct coordinator *c)
{
    return c->batch.member_count > 1;
}

/* The first member that is not answered; NULL: none. */
static inline struct txn_member *first_open(const struct coordinator *c)
{
    for (struct kv_list *at = c->members.next; at != &c->members; at = at->next)
        if (txn_member_of(at)->request != NULL) return txn_member_of(at);
    return NULL;
}

/* ---- coordinator.c ---- */

void coordinator_begin_work(struct coordinator *c);

/* ---- coordinator_members.c ---- */

const struct kv_key_rule *coordinator_rule(const struct coordinator *c);
void coordinator_evict(struct budget_account *a, size_t bytes);
bool coordinator_charge(struct coordinator *c); /* after its memory has changed. False: it is evicted */
void coordinator_set_pinned(struct coordinator *c, bool is_pinned);
bool coordinator_pin_for_commit(struct coordinator *c); /* the last chance to refuse it. False: it is evicted */
void coordinator_extend_deadline(struct coordinator *c);
void coordinator_send_back(struct txn_member *m); /* to the queue, with the later ones of its connection */
void coordinator_send_back_passed_over(struct coordinator *c);
bool coordinator_members_have_time(const struct coordinator *c); /* for another wait together, and then one alone */
void coordinator_regroup(struct coordinator *c); /* sends all back, to form a batch for each set of keys */
void coordinator_reply_results(struct coordinator *c);
/* Answers the members with the error. Those of a shared batch that has not begun to commit try again alone instead. */
void coordinator_fail(struct coordinator *c, enum kv_err err);

/* ---- coordinator_execute.c ---- */

enum kv_err coordinator_answered(struct txn_driver *d, uint32_t first, struct txn_answer answer, uint32_t partition);
void coordinator_drop_results(struct coordinator *c); /* no member is settled afterwards */
/* With KV_OK, either the cache has misses, or all members that it still has are settled, and there is one. */
enum kv_err coordinator_execute(struct coordinator *c);

/* ---- coordinator_errands.c: only a coordinator with one member ---- */

void coordinator_script_prepared(struct script_errand *e);
void coordinator_begin_errands(struct coordinator *c); /* releases all locks first */
void coordinator_run_errands(struct coordinator *c);   /* sends the next errand, or begins the work after the last */
#endif
