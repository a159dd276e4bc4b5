#ifndef SERVER_EXEC_BLOCKING_H
#define SERVER_EXEC_BLOCKING_H
#include "client/base/op.h"

/* As commands, BLPOP and its kin try once and never wait, which is what they do inside MULTI and scripts. The gateway
 * repeats them (server/protocol/gateway/blocking.h). */

/* Seconds with a fraction, rounded up to ms; 0 is for ever. Returns NULL, or Redis's text for what is wrong. */
const char *blocking_timeout_parse(struct kv_slice text, uint64_t *ms);
#endif
