#ifndef KVCTL_LOAD_REQUEST_H
#define KVCTL_LOAD_REQUEST_H
#include "tools/kvctl/load/load.h"

/* One place in the window of a load. It sends its commands in order, in as few steps as the cluster accepts. */
enum load_form { LOAD_BATCH, LOAD_ALONE, LOAD_SPREAD };

struct load_request {
    /* Set before load_request_start(). */
    struct load *load;
    enum load_form form;
    struct transaction writes;
    struct kv_slice key;            /* of LOAD_ALONE; in `writes.memory` */
    uint64_t last_hash;             /* of its last key */
    uint64_t position, line;        /* of its first write */
    uint64_t floor;                 /* no write before this position was unsent when it began */
    uint64_t keys, expiring, bytes; /* what it adds to the results */
    void (*ended)(struct load_request *r);

    bool is_open, is_stored;

    /* Private. */
    const struct kv_txn_command *commands;
    uint32_t at, count; /* the commands of this step */
    bool is_to_owners;  /* its calls are KVLOADROWS */
    struct kv_call *calls;
    uint32_t call_count, calls_open;
    struct kv_arena memory; /* of this step */
    struct kv_buf encoded;
    struct kv_result failure; /* the first of this step; its text says why */
    bool is_refused;          /* by the cluster, for what it holds */
    uint8_t client[KV_CLIENT_BYTES];
    uint64_t deadline_ns; /* of this step's retries */
    struct env_timer timer;
};

void load_request_start(struct load_request *r);
void load_request_free(struct load_request *r); /* it can be used again */
/* The partition of a key by the client's map, valid until the loop turns. NULL: not known. */
const struct kv_partition_info *load_partition_of(const struct load *l, struct kv_slice user_key);
#endif
