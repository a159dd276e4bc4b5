#ifndef SERVER_ADMIN_HEALTH_H
#define SERVER_ADMIN_HEALTH_H
#include "server/core/node.h"

/* Worker 0 only. */
/* Appends members of the KVSTATUS object, each after a comma: feature levels and conditions that need attention. */
void health_json(const struct worker *w, struct kv_buf *out);
void health_finalize_start(struct request *r); /* KVFINALIZE */
#endif
