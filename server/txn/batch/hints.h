#ifndef SERVER_TXN_BATCH_HINTS_H
#define SERVER_TXN_BATCH_HINTS_H
#include "server/commands/txn/txn_plan.h"

/* What a worker has learned of scripts. A wrong hint costs time and changes no result, so a script simply displaces
 * another that has its place in the table. */
enum { HINTS_COUNT = 1024 };
struct hint {
    uint64_t name;
    uint16_t skips;   /* so many more of its requests go straight to a coordinator */
    uint8_t strikes;  /* requests in a row that needed another partition */
    bool publishes;
};
struct hints {
    struct hint table[HINTS_COUNT];
};

uint64_t hints_name(const struct txn_plan *p, uint32_t partition); /* of its scripts, when they begin there */
bool hints_skip_batch(struct hints *h, uint64_t name);             /* asked once for each request */
void hints_note_reach(struct hints *h, uint64_t name, bool was_foreign);
bool hints_publishes(const struct hints *h, uint64_t name);
void hints_note_publishing(struct hints *h, uint64_t name);
#endif
