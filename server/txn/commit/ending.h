#ifndef SERVER_TXN_COMMIT_ENDING_H
#define SERVER_TXN_COMMIT_ENDING_H

/* The ways in which a batch ends: X(NAME, its label in /metrics). The node that runs the batch counts it once. */
/* clang-format off */
#define TXN_ENDINGS(X) \
    X(ONE_PHASE, "one_phase")   /* It has committed, or confirmed its reads, in one partition. */ \
    X(VOTES, "votes")           /* All partitions have voted yes. */ \
    X(LOCKS, "locks")           /* It has committed by a commit record, after it had locked its keys. */ \
    X(READS, "reads")           /* It has read by two phases without locks. */ \
    X(WITHDRAWAL, "withdrawal") /* It has aborted after a vote was in doubt. */ \
    X(RECOVERY, "recovery")     /* Its home has left the outcome to recovery, or recovery has aborted it first. */ \
    X(FAILED, "failed")         /* It has ended in any other way. Its members run again, or get an error. */

enum txn_ending {
#define X(symbol, label) TXN_ENDING_##symbol,
    TXN_ENDINGS(X)
#undef X
    TXN_ENDING_COUNT,
    TXN_ENDING_NONE = TXN_ENDING_COUNT
};
/* clang-format on */
#endif
