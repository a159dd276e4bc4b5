#ifndef SERVER_ADMIN_REQUEST_HERE_H
#define SERVER_ADMIN_REQUEST_HERE_H
#include "server/core/node.h"

/* op_handler.start of operations that a node answers itself, without a partition. */
void admin_map_start(struct request *r);       /* KVMAP */
void admin_status_start(struct request *r);    /* KVSTATUS */
void admin_ping_start(struct request *r);      /* KVPING */
void admin_log_level_start(struct request *r); /* KVLOGLEVEL */
void admin_hot_start(struct request *r);       /* KVHOT */
void admin_left_start(struct request *r);      /* KVLEFT */
void admin_replace_start(struct request *r);   /* KVREPLACE */
#endif
