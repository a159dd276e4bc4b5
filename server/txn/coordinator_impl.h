#ifndef SERVER_TXN_COORDINATOR_IMPL_H
#define SERVER_TXN_COORDINATOR_IMPL_H
#include "server/commands/events.h"
#include "server/commands/txn/txn_listing.h"
#include "server/script/script.h"
#include "server/txn/receipt.h"
#include "server/txn/workspace.h"

/* Shared by the coordinator's files. coordinator.c has the overview. */
enum {
    CONTENTION_MS = 10000, /* how long a request without a deadline of its own may keep waiting for locks and rows */
    GRACE_MS = 200         /* the request outlives its steps, whose errors say more than its own timeout */
};

struct coordinator {
    struct txn_driver driver;
    struct request *request; /* NULL: answered. The plan's commands must not be used then */
    struct txn_workspace space;
    struct txn_result result;
    struct exec_events events;
    struct script_session scripts;
    struct txn_listings listings;
    struct {
        struct script_errand script;
        uint32_t command, count; /* the next to look at; those sent for scripts */
        enum kv_err err;
        char detail[160];
        bool is_running, is_open; /* the driver is idle meanwhile; a request is under way */
    } errands;
    uint8_t sequence_sub[STORE_SUB_BYTES];
    bool has_sequence;
    bool is_disk_full;            /* it locks as one that adds no data, and commits only if its scripts add none */
    bool has_executed;            /* in this attempt */
    uint64_t clock_ms, latest_ms; /* of the execution; of the partitions */
    uint64_t seed;
    uint32_t value_bytes_max;
    uint32_t answer_count; /* that brought rows */
    uint32_t done_count;   /* keys locked so far; after the commit, keys resolved by it */
    uint64_t started_ns, phase_started_ns, deadline_ns;
    struct txn_receipt receipt;
    struct budget_account account; /* pinned from COMMIT on, and once the request is answered */
    size_t request_bytes;
    bool is_evicted; /* it has dropped its rows and its result, and must not commit */
};

static inline struct coordinator *coordinator_of(struct txn_driver *d)
{
    return container_of(d, struct coordinator, driver);
}

static inline bool is_locking(const struct coordinator *c)
{
    return c->receipt.attempts > 0;
}

/* ---- coordinator.c ---- */

bool coordinator_has_time_left(const struct coordinator *c);
void coordinator_begin_work(struct coordinator *c);

/* ---- coordinator_request.c ---- */

const struct kv_key_rule *coordinator_rule(const struct coordinator *c);
void coordinator_evict(struct budget_account *a, size_t bytes);
/* After its memory has changed. False: it is evicted. */
bool coordinator_charge(struct coordinator *c);
void coordinator_set_pinned(struct coordinator *c, bool is_pinned);
/* The last chance to refuse it. False: it is evicted. */
bool coordinator_pin_for_commit(struct coordinator *c);
void coordinator_abandon(struct request *r);
/* Without a deadline of the client's own, resp.deadline bounds each step and not the whole transaction. */
void coordinator_extend_deadline(struct coordinator *c);
void coordinator_reply_result(struct coordinator *c);
/* A read of values that are too large for one transaction may fetch them key by key. */
bool coordinator_may_read_in_parts(const struct request *r);
void coordinator_reply_failure(struct coordinator *c, enum kv_err err);
void coordinator_woken(struct txn_driver *d);

/* ---- coordinator_execute.c ---- */

enum kv_err coordinator_answered(struct txn_driver *d, uint32_t first, struct txn_answer answer, uint32_t partition);
enum kv_err coordinator_execute(struct coordinator *c);

/* ---- coordinator_errands.c ---- */

void coordinator_script_prepared(struct script_errand *e);
/* The next command whose script needs an errand; NULL: none. */
const struct kv_txn_command *coordinator_script_to_prepare(struct coordinator *c);
/* Sends the next errand, or begins the work after the last. */
void coordinator_run_errands(struct coordinator *c);
/* Releases all locks first. */
void coordinator_begin_errands(struct coordinator *c);
#endif
