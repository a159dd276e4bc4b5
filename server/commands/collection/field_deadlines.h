#ifndef SERVER_FIELD_DEADLINES_H
#define SERVER_FIELD_DEADLINES_H
#include "server/commands/collection/collection.h"

/* The deadlines of a hash's fields. A field that has one has two rows beside its own:
 *
 *   tag            subkey                     payload
 *   TAG_DEADLINE   as the field's own row     the deadline, a little-endian u64
 *   TAG_DUE        the deadline, then name    empty
 *
 * (1) The head counts these fields, and has the earliest and the latest deadline exactly (value.h).
 * (2) A field is *due* from its deadline on. Commands then do not see it, but the head counts it until a write
 *     replaces it or KVEXPIRE removes it.
 * (3) A key that is alive has a field that is not due.
 * (4) Fields are due by the clock of their own partition, also in a transaction across partitions. No later command can
 *     therefore find one alive that an earlier command found due. */

static inline bool fields_have_deadlines(const struct collection *c)
{
    return (c->flags & VALUE_FLAG_FIELD_DEADLINES) != 0 && c->type == VALUE_HASH;
}

/* False only if no field is due, and none will be once the clock has caught up with the wall. */
bool fields_may_be_due(struct collection *c);
/* `deadline_ms` 0: it has none. As for a key, this may set exec.needs_clock. */
bool field_is_due(struct collection *c, uint64_t deadline_ms);
uint64_t field_deadline_get(struct collection *c, struct kv_slice name); /* 0: none */
/* Either may be 0. All new deadlines of one command must be the same, unless it removes none. */
void field_deadline_move(struct collection *c, struct kv_slice name, uint64_t old_ms, uint64_t new_ms);

/* Whether a field that is stored is due. It reads a row only while some are. */
static inline bool field_is_hidden(struct collection *c, struct kv_slice name)
{
    return fields_have_deadlines(c) && fields_may_be_due(c) && field_is_due(c, field_deadline_get(c, name));
}

uint64_t fields_count_due(struct collection *c); /* reads one row for each, unless all that have a deadline are */
/* Removes the earliest due fields, at most `count_max`. Returns how many. */
uint64_t fields_remove_due(struct collection *c, uint64_t count_max);

/* For collection_save_until(): completes the head, and turns the key's own deadline into the time at which it ends.
 * False: only due fields are left, so the key is to be deleted. */
bool fields_settle(struct collection *c, uint64_t *expire_ms);
/* Makes the head of a hash fit for a copy, whose partition may have an earlier clock. False: the command has ended. */
bool fields_keep_hidden(struct exec *x, struct exec_entry *e);
/* The earliest deadline of a field after x->clock_ms, read from the state; 0: none. `key` is encoded. */
uint64_t fields_next_deadline(struct exec *x, struct kv_slice key, const struct value *head);
/* Whether the words of a hash with field deadlines, as a backup has them, agree with each other. */
bool fields_head_is_sound(const struct value *head);
#endif
