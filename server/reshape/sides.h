#ifndef SERVER_RESHAPE_SIDES_H
#define SERVER_RESHAPE_SIDES_H
#include "storage/format/command.h"

/* The sides of a split, as a pure function of the descriptor (R7), for replicas and for kvlog. The left side keeps the
 * id, the log and the learners; the right begins with the voters, by the same ids, and finds out by itself which of
 * them are not there. KV_OK; KV_CONDITION and KV_BAD_ARGUMENT with `why`. */
enum kv_err sides_of(const struct descriptor *whole, const struct command *split, struct descriptor *left,
                     struct descriptor *right, const char **why);
#endif
