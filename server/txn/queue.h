#ifndef SERVER_TXN_QUEUE_H
#define SERVER_TXN_QUEUE_H
#include "server/txn/member.h"

/* A worker's transactions across partitions wait here, in order of arrival, and leave in batches. Each batch gets one
 * coordinator. txn_coordinate() (coordinator.h) is the way in. */
struct txn_queue;
struct txn_queue *txn_queue_create(struct worker *w); /* NULL: out of memory */
void txn_queue_destroy(struct txn_queue *q);          /* takes NULL; answers nobody */
void txn_queue_run(struct txn_queue *q);              /* starts the batches that may start */
bool txn_queue_has_work(const struct txn_queue *q);
void txn_queue_tick(struct txn_queue *q, uint64_t now_ns);

/* What the queue knows of a batch. Its coordinator embeds it, zeroed. */
struct txn_batch {
    struct kv_list link;  /* while it is under way, for at most 100 ms */
    struct kv_buf hashes; /* of the keys that it holds in the queue */
    uint64_t started_ns;
    uint64_t keys_hash; /* of its first member */
    uint32_t keyspace, member_count, key_count;
    size_t request_bytes;
    bool is_started;
    bool is_reader, is_alone, is_contended, finds_keys; /* from its members */
    bool is_mixed;  /* some member came without a key in common with those before it */
    bool is_varied; /* not all members declare the same keys */
    bool is_regrouped; /* it takes no member with other keys */
    bool overlaps;  /* some member may use a key of an earlier one */
    bool is_sealed; /* some member's reply may show a version, so no later one may write its keys */
};

/* For coordinators. */
void txn_queue_release(struct worker *w, struct txn_batch *b); /* the next batch with its keys may start */
void txn_queue_forget(struct worker *w, struct txn_batch *b);  /* also releases it: it is no longer under way */
void txn_queue_return(struct txn_member *m);                   /* it has had no effect, and gets its old place back */
void txn_queue_answered(struct txn_member *m);
/* A step for this key found no leader in time. Its partition stays out of mixed batches until it answers. */
void txn_queue_note_stall(struct worker *w, struct kv_slice key);
void txn_queue_note_answer(struct worker *w, uint32_t partition);
#endif
