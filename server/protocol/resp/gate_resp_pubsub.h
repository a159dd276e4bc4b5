#ifndef SERVER_GATE_RESP_PUBSUB_H
#define SERVER_GATE_RESP_PUBSUB_H
#include "server/protocol/resp/gate_resp.h"
#include "server/pubsub/pubsub.h"

/* SUBSCRIBE, PUBLISH and their kin, over server/pubsub. */

/* For a connection with subscriptions, before it runs the command `name`; `local` is NULL for a data command.
 * True: the reply is in `out` already. */
bool resp_pubsub_intercepts(struct gate *g, const char *name, const struct resp_command *local,
                            const struct kv_slice *args, uint32_t count, struct kv_buf *out);
bool resp_pubsub_drop_if_slow(struct gate *g); /* true: it has too much unread output, and was closed */
void resp_pubsub_reset(struct resp_conn *c); /* ends all subscriptions */
uint32_t resp_pubsub_count(const struct resp_conn *c, enum pubsub_kind kind);
size_t resp_pubsub_bytes(const struct resp_subscriber *s);
void resp_pubsub_send_own(struct gate *g); /* after the reply of EXEC */
/* Returns whether the user may still hear all that it could hear before. Otherwise the connection must be closed. */
bool resp_pubsub_is_allowed(struct resp_subscriber *s);
void resp_pubsub_user_changed(struct resp_subscriber *s); /* Only the new user's rights count from now on. */
#endif
