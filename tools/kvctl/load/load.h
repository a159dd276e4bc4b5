#ifndef KVCTL_LOAD_H
#define KVCTL_LOAD_H
#include "client/kv_client.h"
#include "tools/kvctl/kvctl.h"
#include "tools/kvctl/load/batch_size.h"
#include "tools/kvctl/load/transaction.h"

/* Sends many writes to a keyspace, for import, restore and the copy of a migration:
 *
 *     struct load l = {.k = k, .source = "keyspace shop", .window = 256};
 *     load_open(&l, k->kv);
 *     while (l.code == EXIT_OK && ..) load_batched(&l, &command, item);
 *     load_drain(&l);
 *     load_free(&l);
 *
 * A write is copied. The functions turn the client's loop while the window is full. A request that is refused goes
 * again in halves, and one that meets a busy cluster goes again later. The first failure is explained with its key and
 * sets `code`; nothing is sent after it. */
enum { LOAD_WINDOW_MAX = 1024, LOAD_KEYS_PER_REQUEST = 16 /* that are open, on average over the window */ };

struct load_item {
    uint64_t position; /* in the input; it never decreases */
    uint64_t line;     /* for messages; 0: the input has no lines */
    uint64_t bytes;    /* added to load.bytes once it is stored */
    bool ends_key;     /* it then counts towards load.keys */
    bool expires;      /* and towards load.expiring */
};

struct load {
    struct kvctl *k;
    const char *source; /* for messages */
    uint32_t window;    /* open requests, 1 to LOAD_WINDOW_MAX */
    /* NULL, or KV_CLIENT_BYTES. With its position, that is the idempotency key of a write that goes alone. */
    const uint8_t *idempotency_client;
    bool may_repeat;             /* AP: a write may take effect twice */
    bool asks_owners;            /* AP: whole rows go straight to their owners, by KVLOADROWS */
    bool passes_refusals;        /* a write that the cluster refuses is named and counted, and the load goes on */
    void (*tick)(void *context); /* may be NULL; called after each turn of the loop */
    void (*replied)(void *context, struct kv_slice reply); /* may be NULL; of each request that succeeded */
    void *context;

    /* Results. */
    int code;
    uint64_t keys, expiring, bytes, tries, refusals;

    /* Private. */
    struct kv *kv;
    uint32_t value_bytes_max; /* of the keyspace; 0: unknown */
    struct load_request *ring;
    uint64_t first, next, open_count, open_bytes, open_keys;
    struct transaction waiting; /* for a batch */
    struct kv_buf waiting_items;
    uint64_t waiting_position;
    bool has_waiting;
    struct batch_size batch_size;
    struct kv_call map_call;
    bool is_mapping;
};

/* Directs the writes that follow to a keyspace. Earlier ones must have been drained. */
void load_open(struct load *l, struct kv *kv);
void load_free(struct load *l); /* after load_drain() */

/* Adds a write that shares a request with others of its partition and operation. That is one of
 *
 *     MSET key value     KVPUT key value deadline     KVRESTORE key record     KVMERGEROW key row
 *
 * Writes of one key keep their order if they have one operation, and no other key is added between them. */
void load_batched(struct load *l, const struct kv_txn_command *write, struct load_item item);
/* Sends commands on one key, after the earlier ones of this function for that key. They are one transaction, unless
 * that is over the limits. */
void load_alone(struct load *l, struct kv_slice key, const struct kv_txn_command *writes, uint32_t count,
                struct load_item item);
/* Sends the KVMERGEROW of each part of an AP row that no replica can hold whole. Each part goes to other owners. */
void load_spread(struct load *l, const struct kv_txn_command *parts, uint32_t count, struct load_item item);

void load_flush(struct load *l); /* sends the writes that wait for a batch */
void load_drain(struct load *l); /* also waits for all requests */
void load_turn(struct load *l);  /* waits for one event; some request must be open */
/* All writes before the position that this returns are stored. `next` is that of the next write. */
uint64_t load_position(const struct load *l, uint64_t next);
/* The position of the first write that waits for a batch, or else `next`. */
uint64_t load_waiting_position(const struct load *l, uint64_t next);
void load_out_of_memory(struct load *l); /* says so, and ends the load */
#endif
