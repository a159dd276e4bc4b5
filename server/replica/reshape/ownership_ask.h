#ifndef SERVER_RESHAPE_OWNERSHIP_ASK_H
#define SERVER_RESHAPE_OWNERSHIP_ASK_H
#include "server/request/request.h"

/* A node's question to partition 0 about one partition (commands/catalog/exec_owners.h). */
enum ownership_verb { OWNERSHIP_LIST, OWNERSHIP_RECOVER, OWNERSHIP_KEEP, OWNERSHIP_MAY_BEGIN, OWNERSHIP_GET };
struct ownership_ask {
    enum ownership_verb verb;
    const struct descriptor *descriptor; /* copied */
    uint32_t node, before;               /* as the verb needs them */
    uint32_t deadline_ms;                /* 0: the default */
    /* Called once, perhaps before ownership_ask() returns, unless the worker is destroyed. `owner` is r->owner. */
    void (*done)(struct request *r, const struct kv_reply *reply);
    void *owner;
};
bool ownership_ask(struct worker *w, const struct ownership_ask *ask); /* false: out of memory; `done` is not called */
#endif
