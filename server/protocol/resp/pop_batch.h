#ifndef SERVER_RESP_POP_BATCH_H
#define SERVER_RESP_POP_BATCH_H
#include "server/protocol/resp/gate_resp.h"

/* Identical blocking pops that a client has pipelined share one commit.
 *
 * (1) When a pop starts, the gateway counts the copies of it that follow in the input. They stay unread.
 * (2) If the pop's first probe sees elements for several, its write becomes one transaction of that many pops: a batch
 *     (gateway/blocking_probe.h). A batch is resent and deduplicated like a single pop.
 * (3) The pops are identical and atomic, so those that find nothing come last. They have no effect, and start later as
 *     ordinary commands. The others are answered at once, and skipped when the input is read on. */

/* Returns how many pops may share a commit with the command at the front of `input`, which has `size` bytes. */
uint32_t pop_batch_count_copies(struct gate *g, struct kv_slice input, size_t size);
/* Notes the size of a reply to one pop. A batch is kept small enough for a dedup record to hold its replies. */
void pop_batch_note_reply(struct resp_conn *c, size_t size);
/* Makes the next pops run alone, because a batch was refused. */
void pop_batch_back_off(struct resp_conn *c);
/* Removes one reply, with all its elements, from the front of `replies`, and returns it. */
struct kv_slice pop_batch_next_reply(struct kv_slice *replies);
/* Answers the next unread pop. All earlier commands must have been answered. */
void pop_batch_answer(struct gate *g, struct kv_slice reply);
/* Counts a command that pop_batch_answer() has answered, in place of running it. */
void pop_batch_skip(struct gate *g, struct kv_slice name);
#endif
