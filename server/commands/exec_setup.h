#ifndef SERVER_COMMANDS_EXEC_SETUP_H
#define SERVER_COMMANDS_EXEC_SETUP_H
#include "server/commands/exec.h"

/* The one constructor of an execution's context. A path names every pointer of the setup, and writes EXEC_ABSENT for
 * what it does not provide. One that is left out fails an assertion, so a new input cannot miss a path. */
extern max_align_t exec_absent;
#define EXEC_ABSENT ((void *)&exec_absent)

enum exec_scope {
    EXEC_SCOPE_ENTRY = 1, /* a log entry of its own, or a read, over the rows of one partition */
    EXEC_SCOPE_ALL_KEYS   /* a coordinator or a batch, whose effects are logged afterwards */
};

struct exec_setup { /* struct exec describes the fields */
    enum exec_scope scope;
    const struct kv_key_rule *rule; /* with EXEC_SCOPE_ALL_KEYS the keyspace's, and never a partition's */
    uint32_t feature, value_bytes_max;
    uint64_t clock_ms, latest_ms, dedup_retention_ms;
    bool has_feed;
    struct exec_state *state; /* absent: a nested run brings its own, or nothing is read */
    const struct exec_place *place;
    const struct kv_range *range; /* copied */
    const struct txn_plan *locked;
    struct exec_events *events;
    struct exec_unranked *unranked;
    struct exec_uses *uses;
};

/* `x` is zeroed, or has been used before and keeps its memory. What belongs to one command is left to the caller:
 * `reply`, `rows`, `version` and `seed` stay as they are, and `wall_ms`, `known_key` and `deletions` are cleared. */
void exec_init(struct exec *x, const struct exec_setup *setup);
#endif
