#ifndef SERVER_BACKUP_RESTORE_SWAP_IMPL_H
#define SERVER_BACKUP_RESTORE_SWAP_IMPL_H
#include "server/backup/restore/swap.h"
#include "server/commands/catalog/restore_record.h"
#include "server/request/request.h"

/* swap.c takes a swap through its phases, swap_sweep.c changes the holds of the partitions in each, and swap_upkeep.c
 * ends what is left over. */

struct sweep {            /* It is forgotten whenever the record's step changes. */
    struct kv_buf ranges; /* struct sweep_range */
    /* Every phase sets the holds. Only RESTORE_PREPARING has the other passes, and only an undo has the first. */
    enum sweep_pass : uint8_t { SWEEP_RENEWS, SWEEP_HOLDS, SWEEP_LISTS } pass;
    bool has_begun;         /* The ranges are those of this pass. */
    uint64_t pages;         /* that have been listed */
    uint64_t progressed_ns; /* when a request last succeeded */
    bool is_refused;        /* A request can never succeed. */
    char why[RESTORE_WHY_BYTES_MAX];
    bool has_rows[RESTORE_PARTS_MAX]; /* by part */
};

struct swap { /* worker.swap */
    struct worker_job job;
    struct worker *w;
    bool is_running, is_storing;
    uint64_t due_ns;
    uint32_t restore; /* This coordinator has stored a step of that restore, and has seen it at `step`. */
    uint64_t step;
    uint32_t sweeps; /* It tells the answers to an earlier sweep from those to the present one. */
    struct sweep sweep;

    uint64_t upkeep_ns;
    struct swap_lease {
        uint32_t restore;
        uint64_t renewals, seen_ns;
    } leases[RESTORES_MAX]; /* by the index of the record */
};

/* swap.c */
void swap_run(struct swap *s); /* does what is due */
/* Sends a request, whose owner is `s`. False: `done` is not called. That may be NULL if the answer does not matter. */
bool swap_send(struct swap *s, struct kv_request body, void (*done)(struct request *r, const struct kv_reply *reply),
               uint64_t owner_id);
/* Sends KSRESTORE, on the condition that the record has not changed. */
void swap_record(struct swap *s, const char *verb, struct restore_record next);
void swap_cancel(struct swap *s, const struct restore_record *r, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
bool swap_is_read_only(const struct swap *s); /* The cluster is a standby, or is handing over to one. */

/* swap_sweep.c */
void sweep_reset(struct swap *s);
/* Sends the requests of the record's phase that are due. True: every partition has its hold. */
bool sweep_advance(struct swap *s, const struct restore_record *r);

/* swap_upkeep.c */
void swap_upkeep(struct swap *s, const struct restore_list *list, struct kv_slice hidden_names, uint64_t now_ns);
#endif
