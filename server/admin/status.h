#ifndef SERVER_ADMIN_STATUS_H
#define SERVER_ADMIN_STATUS_H
#include "server/core/node.h"

/* What a node reports about itself. */
void status_groups(struct worker *w, struct kv_buf *out);                       /* of this worker, a line of JSON each */
void status_json(struct worker *w, struct kv_buf *out, struct kv_slice others); /* others: status_groups() of its siblings */
struct kv_slice *status_lines(struct kv_slice text, uint32_t *count);           /* of it, without their ends; to be freed; NULL, 0: no memory */
void status_map(struct worker *w, struct kv_buf *out);                          /* kv_map_encode bytes */
void status_info(void *node, bool on_cluster_face, const char *section, struct kv_buf *out);

/* Asks all workers of the node, this one among them, what only together is an answer (gather.c). True: taken. */
bool siblings_gather(struct request *r);
bool request_answer_here(struct request *r);             /* false: it is no such operation */
void admin_start(struct request *r); /* op_handler.start of the operations that a node answers itself */
#endif
