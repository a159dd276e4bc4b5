#ifndef SERVER_TXN_BATCH_MESSAGE_H
#define SERVER_TXN_BATCH_MESSAGE_H
#include "client/wire/txn.h"

/* TXRUN asks a partition's leader to run a transaction in a batch. It bears the transaction's sequence number, and is
 * never logged. Numbers are little-endian.
 *
 *   arguments   the encoded first key; a header; sources (script/lend.h); the transaction's own arguments
 *   header      2 B operation, 1 B flags, 8 B token, 8 B after, the audience
 *   reply       1 B verdict, 1 B err, 4 B size of the messages, the messages, the transaction's value */
enum { BATCH_ARG_KEY, BATCH_ARG_HEADER, BATCH_ARG_SOURCES, BATCH_ARGS_OWN };
enum { BATCH_HEADER_BYTES = 2 + 1 + 8 + 8 };

struct batch_header {
    enum kv_op op;
    bool is_sole;   /* no other sending of it is under way, so it needs no idempotency record unless it writes */
    uint64_t token; /* names this sending; 0: nothing will follow it */
    uint64_t after; /* it may run only behind the sending of this token; 0: at any time */
    bool has_audience;
    struct kv_slice audience; /* the subscribers of the node that received it (pubsub.h) */
};
void batch_header_put(const struct batch_header *h, uint8_t out[BATCH_HEADER_BYTES]); /* all but the audience */
bool batch_header_parse(struct kv_slice bytes, struct batch_header *out);

enum batch_verdict {
    BATCH_DONE,
    /* With the others, this sending has had no effect. */
    BATCH_OUT_OF_ORDER, /* the leader has not run `after` */
    BATCH_NO_SOURCE,
    BATCH_NO_AUDIENCE, /* it publishes */
    BATCH_FOREIGN,     /* it needs keys of other partitions */
    BATCH_GIVEN_UP     /* it has waited or conflicted too often, or is too large */
};

struct batch_answer {
    enum batch_verdict verdict;
    enum kv_err err;
    struct kv_slice messages, value;
};
void batch_answer_put(const struct batch_answer *a, struct kv_buf *out);
bool batch_answer_parse(struct kv_slice bytes, struct batch_answer *out);
#endif
