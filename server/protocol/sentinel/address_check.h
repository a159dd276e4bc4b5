#ifndef SERVER_PROTOCOL_SENTINEL_ADDRESS_CHECK_H
#define SERVER_PROTOCOL_SENTINEL_ADDRESS_CHECK_H
#include "server/core/node.h"

/* A node that announces other addresses than it listens on dials each of them now and then, for doctor. Only a refusal
 * or an unknown name counts as a fault: many NATs silently drop connections from the inside. */
struct address_check {
    struct address_dial *dial; /* under way; NULL: none */
    uint32_t next_port;        /* an index into the announced ports */
    uint64_t due_ns;           /* When the next dial begins, or when the open one times out. */
    const char *fault;         /* static text; NULL: the last round met none */
    uint16_t faulty_port;
};

void address_check_tick(struct worker *w, struct address_check *check, uint64_t now_ns);
void address_check_stop(struct worker *w, struct address_check *check);
#endif
