#ifndef SERVER_GATEWAY_TLS_MARK_H
#define SERVER_GATEWAY_TLS_MARK_H
#include "server/core/config.h"
#include "storage/disk/disk.h"

/* A file in the data directory records that the node has served TLS, so that a start with a forgotten option does not
 * open its ports unencrypted. Both functions block. */

/* False, with `why`: the node has served TLS, and tls.cert is not set. */
bool tls_mark_check(const struct config *c, struct disk *d, char *why, size_t why_size);
enum kv_err tls_mark_write(const struct config *c, struct disk *d); /* if the node serves only TLS */
#endif
