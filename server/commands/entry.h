#ifndef SERVER_COMMANDS_ENTRY_H
#define SERVER_COMMANDS_ENTRY_H
#include "client/wire/message.h"
#include "server/commands/dedup.h"
#include "storage/format/command.h"

/* What a committed entry does to the rows of its partition: a pure function of (rows, descriptor, entry) (R7). A node
 * applies its log through these functions (group/apply.c), and kvlog the log of a node that has stopped. */

struct entry_partition {
    const struct descriptor *descriptor;
    const struct kv_key_rule *rule;
    struct exec_state *state;
    struct exec_place *place;       /* room for it if this is partition 0; else NULL */
    struct exec_events *events;     /* may be NULL */
    struct exec_unranked *unranked; /* may be NULL */
    struct exec_uses *uses;         /* may be NULL */
};
/* exec_init() for an entry or a read of that operation. */
void entry_exec_init(struct exec *x, const struct entry_partition *p, enum kv_op op, uint64_t clock_ms);

/* The key at which its dedup record stands. `user_key` is set only if that is one. False: it has none. */
bool entry_first_key(const struct kv_key_rule *rule, const struct command *c, struct kv_slice *user_key,
                     struct kv_key *key);
/* R12: what was proposed behind a split, or for a partition that is frozen since, does nothing. Ask this first, since
 * dedup records went with their keys. */
bool entry_is_stale(const struct descriptor *d, const struct command *c);

struct entry {
    const struct descriptor *descriptor;
    const struct command *command;
    uint64_t index;
    struct exec *x;         /* gets its effects, or `failed` */
    struct kv_reply *reply; /* begins as applied */
    struct dedup_id dedup;  /* `sub` NULL: it has no record */
    bool is_voided;
    void *context;
};
enum entry_outcome { ENTRY_REPEATED, ENTRY_VOIDED, ENTRY_EXECUTED };
/* Answers a repeat from its dedup record. Otherwise it refuses a voided or held entry or calls `run`, and adds the
 * record. */
enum entry_outcome entry_decide(const struct entry *e, void (*run)(const struct entry *e));
/* Brings the effects into the form in which they are stored. Whoever wants whole values looks at them before. */
void entry_finish(const struct entry *e);

/* For `run`. Call the first two around exec_run() or its like. */
void entry_execute_begin(const struct entry *e);
void entry_execute_end(const struct entry *e, enum kv_err err);
void entry_flush(const struct entry *e);                                    /* KVFLUSH and KVCLEAR */
uint32_t entry_raise_limit(const struct entry *e); /* VALUELIMIT; returns the descriptor's next value_bytes_max */
void entry_refuse(const struct entry *e, enum kv_err err, const char *why); /* `why` is a constant */
#endif
