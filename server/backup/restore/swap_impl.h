#ifndef SERVER_BACKUP_RESTORE_SWAP_IMPL_H
#define SERVER_BACKUP_RESTORE_SWAP_IMPL_H
#include "server/backup/restore/swap.h"
#include "server/commands/catalog/restore_record.h"
#include "server/commands/collection/element_key.h"
#include "server/core/archive_hold.h"

/* swap.c decides when to act, swap_rows.c changes holds and copies rows, and swap_upkeep.c ends what is left over. */

enum swap_call : uint8_t { SWAP_NONE, SWAP_HOLD, SWAP_SCAN, SWAP_LOAD, SWAP_RECORD };

struct swap { /* worker.swap */
    struct worker_job job;
    struct worker *w;
    bool is_open, is_running; /* One request of the swap is open at a time. */
    uint64_t due_ns;

    struct swap_progress { /* It is forgotten whenever the record's step changes. */
        uint32_t restore;
        uint64_t step, since_ns;
        bool is_taken_over;          /* This coordinator has yet to store a step. */
        enum swap_call call;         /* whose answer is in `err` and `reply` */
        uint32_t side;               /* of a sweep: twice the index of a part, plus 1 for its source */
        struct kv_key at;            /* of a sweep: where it goes on; empty: at the start of the part */
        bool has_rest;               /* The sweep has passed over a partition that did not answer. */
        struct element_key page_end; /* of the page that is being loaded, with the id of its destination */
        bool page_has_keys;
        bool is_first_half, has_first_half; /* of a very large element: it is being loaded; it has been */
    } progress;
    enum kv_err err;
    struct kv_buf reply;  /* the bulk string, or the text of an error */
    uint64_t moved_bytes; /* since rows were last deleted from a source */

    uint64_t upkeep_ns;
    struct swap_lease {
        uint32_t restore;
        uint64_t renewals, seen_ns;
    } leases[RESTORES_MAX]; /* by the index of the record */
};

/* swap.c */
/* Sends the swap's next request. */
void swap_call(struct swap *s, enum swap_call call, enum kv_op op, const struct kv_slice *args, uint32_t count);
/* Sends a request whose answer does not matter, because it is repeated if need be. */
void swap_tell(struct swap *s, enum kv_op op, const struct kv_slice *args, uint32_t count);
/* Sends KSRESTORE, on the condition that the record has not changed. */
void swap_record(struct swap *s, const char *verb, struct restore_record next);
void swap_cancel(struct swap *s, const struct restore_record *r, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
void swap_pause(struct swap *s);
bool swap_is_read_only(const struct swap *s); /* The cluster is a standby, or is handing over to one. */

/* swap_rows.c. Takes the last answer, and sends the next request or pauses. */
void swap_advance(struct swap *s, const struct restore_record *r);

/* swap_upkeep.c */
void swap_upkeep(struct swap *s, const struct restore_list *list, struct kv_slice hidden_names, uint64_t now_ns);
#endif
