#ifndef CHECK_TXN_H
#define CHECK_TXN_H
#include "tools/check/check.h"

/* Strict serializability of list-append transactions, by the method of Elle (Kingsbury and Alvaro). The serial
 * order must also keep the order of each connection (enum check_order).
 *
 * The value of a "txn" event is a list of steps: ["append", key, element] or ["r", key, list]. The list is null in an
 * invoke; in an ok, null is the empty list. No element may be appended to one key twice, except after a fail.
 * docs/dev/transaction-histories.md describes the anomalies. */

/* These add a step to the JSON array `steps`, the value of a HISTORY_TXN event. False: out of memory.
 * `elements` is NULL in an invoke. */
bool txn_step_append(json_t *steps, const char *key, int64_t element);
bool txn_step_read(json_t *steps, const char *key, const int64_t *elements, size_t count);

/* Whether an ok with the value `completed` answers an invoke with the value `invoked`: the same steps, apart from
 * what was read. */
bool txn_steps_match(const json_t *invoked, const json_t *completed);

/* The part of check_history() that judges transactions, together with the single appends and reads of their keys.
 * Sets judged[i] for each such operation i. Time and memory are about linear in the size of the history. */
void txn_check(const struct history *h, enum check_order order, bool *judged, struct check_result *out);
#endif
