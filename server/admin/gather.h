#ifndef SERVER_ADMIN_GATHER_H
#define SERVER_ADMIN_GATHER_H
#include "server/request/request.h"

/* A question that all workers of a node answer together. Each gives a part, which is a sequence of plain structs.
 * Worker 0 merges the parts into the answer, a bulk string. With kv_request.wants_parts it answers with the parts. */
struct gather_question {
    void (*part)(const struct request *r, struct kv_buf *out); /* appends that of r->w */
    /* `parts` are concatenated in no particular order. Out of memory: it sets out->failed. */
    void (*merge)(const struct request *r, struct kv_slice parts, struct kv_buf *out);
    bool needs_all; /* it fails if a worker does not answer in time; otherwise that part is left out */
};

/* Finishes `r`, whose arguments are checked, sooner or later. `q` is static. */
void gather_start(struct request *r, const struct gather_question *q);
#endif
