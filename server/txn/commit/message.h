#ifndef SERVER_TXN_MESSAGE_H
#define SERVER_TXN_MESSAGE_H
#include "client/wire/txn.h"

/* TXRUN takes a transaction from its origin to its home. It bears the transaction's sequence number, and is never
 * logged. Numbers are little-endian.
 *
 *   arguments   an encoded key that routes it; a header; sources (script/lend.h); the transaction's own arguments
 *   header      2 B operation, 1 B flags, 8 B ticket, 8 B version of the access table, the audience
 *   reply       1 B verdict and flags, 1 B err, 4 B size of the messages, the messages, the transaction's value */
enum { TXN_RUN_KEY, TXN_RUN_HEADER, TXN_RUN_SOURCES, TXN_RUN_OWN };
enum { TXN_RUN_HEADER_BYTES = 2 + 1 + 8 + 8 };

struct txn_run_header {
    enum kv_op op;
    bool is_sole; /* No other sending is under way, so the transaction needs no dedup record unless it writes. */
    bool has_audience;
    struct kv_slice audience;     /* These are the subscriptions at its origin (pubsub.h). */
    bool is_across;               /* It needs two phases, and its home is the node that leads the key. */
    bool is_patient;              /* Its client has chosen no deadline. */
    bool is_pipelined, is_logged; /* See enum plan_reason. */
    uint64_t ticket, access_version; /* Its scripts follow that user's rules, as of this table or a later one. */
};
void txn_run_header_put(const struct txn_run_header *h, uint8_t out[TXN_RUN_HEADER_BYTES]); /* Omits the audience. */
bool txn_run_header_parse(struct kv_slice bytes, struct txn_run_header *out);

enum txn_verdict {
    TXN_DONE,
    /* With any of the following verdicts, this sending has had no effect. */
    TXN_NO_SOURCE = 2,
    TXN_NO_AUDIENCE, /* The script publishes, and the header had no audience. */
    TXN_GIVEN_UP = 5 /* The transaction has waited or conflicted too often, or is too large. */
};

struct txn_run_answer {
    enum txn_verdict verdict;
    enum kv_err err;
    struct kv_slice messages, value;
    bool kept_to_declared; /* See struct txn_result. */
};
void txn_run_answer_put(const struct txn_run_answer *a, struct kv_buf *out);
bool txn_run_answer_parse(struct kv_slice bytes, struct txn_run_answer *out);
#endif
