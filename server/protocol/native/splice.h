#ifndef SERVER_GATEWAY_NATIVE_SPLICE_H
#define SERVER_GATEWAY_NATIVE_SPLICE_H
#include "server/protocol/gateway/gate.h"

/* The middle of a tunnel (net/tunnel.h): copies bytes both ways between a gate's connection and one that it dials.
 * When either closes, so does the other. A side is not read while 1 MiB waits for the other. */
struct splice;

/* Sets *slot, and clears it when the dialled connection has closed. False: out of memory. */
bool splice_open(struct gate *g, const struct env_addr *to, struct splice **slot);
enum kv_err splice_feed(struct splice *s, struct kv_slice in, size_t *consumed); /* as gate_ops.feed */
void splice_tick(struct splice *s);
void splice_close(struct splice *s); /* the gate closes */
#endif
