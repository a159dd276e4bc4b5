#ifndef SERVER_AUTH_H
#define SERVER_AUTH_H
#include "server/protocol/gateway/gate.h"

/* Logins by password, for every protocol: who may try when (R25). verifier.h decides whether a password is right. */
struct auth;
struct worker;
struct auth *auth_create(struct worker *w); /* NULL: out of memory */
void auth_destroy(struct auth *a);          /* logins that wait are not answered */
/* `g` counts a login that waits as a pending request. `done` gets KV_OK; KV_AUTH; KV_THROTTLED: the address has failed
 * too often; KV_BUSY or KV_NO_MEMORY: the node could not check the password; KV_LOADING: this node does not know
 * the password or the keyspace that the user is bound to, but its lists may be out of date. */
#define AUTH_UNINFORMED "this node has no contact with its cluster, and cannot tell whether the login is right"
void auth_start(struct gate *g, struct kv_slice user, struct kv_slice password, gate_authenticated *done);
/* Finds the user that the client's certificate names. False: there is none. `out` is valid until the next turn. */
bool auth_certified_user(struct gate *g, struct gate_user *out);
uint32_t auth_retry_after_ms(struct gate *g); /* until its address may try again; 0: now */
#endif
