#ifndef SERVER_BACKUP_AP_LOAD_H
#define SERVER_BACKUP_AP_LOAD_H
#include "server/request/request.h"

/* KVLOADROWS keyspace-id epoch records: merges AP records of a backup into this node's rows, and replies once they are
 * durable. The epoch is the partition's range epoch << 32 | its conf epoch. When every owner has taken the records
 * under one epoch, they are as safe as a write with W = all: a later member copies from those owners.
 *
 * KV_CONDITION: a key is not in a partition that this node owns under that epoch, or its members are changing; the
 * caller then uses KVMERGEROW. Some records may be merged after any error, which a repeat does not mind. */
enum { AP_LOAD_RECORDS_MAX = 1024 };
void ap_load_start(struct request *r);
#endif
