#ifndef SERVER_MIGRATE_WORKER_RECORD_H
#define SERVER_MIGRATE_WORKER_RECORD_H
#include "server/node/migrate/worker_plan.h"

/* The file `workers`: the stores of a directory that has several, and how far their merge has come. All calls block. */
enum record_phase {
    RECORD_UNMERGED, /* as releases up to 0.3.0 wrote it; they refuse the other phases */
    RECORD_COPYING,  /* the steps are fixed, and store 0 is being changed */
    RECORD_REMOVING  /* store 0 is complete, and the other folders are being removed */
};

struct worker_record {
    enum record_phase phase;
    uint32_t store_count;
    uint64_t store_ids[WORKERS_MERGED_MAX];
    uint32_t damaged;        /* a bit for each store whose folder is to be kept */
    struct plan_step *steps; /* owned */
    uint32_t step_count;
};

/* KV_NOT_FOUND: no such file; KV_CORRUPT; KV_VERSION. out->steps is the caller's to free, also after an error. */
enum kv_err worker_record_read(struct disk *d, struct worker_record *out);
enum kv_err worker_record_write(struct disk *d, const struct worker_record *r); /* whole and durable */
enum kv_err worker_record_remove(struct disk *d);                               /* durable */
#endif
