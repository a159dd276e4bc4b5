#ifndef SERVER_GATEWAY_CLIENT_LIST_H
#define SERVER_GATEWAY_CLIENT_LIST_H
#include "server/protocol/resp/gate_resp.h"

/* CLIENT LIST and CLIENT KILL. The plain port stands for one server, so there they cover every node within reach.
 * On the cluster port, and inside EXEC, they cover this node. A user without the right `read` on all keyspaces gets
 * only its own connections to this node from LIST. Libraries such as RQ and BullMQ look for their workers there. */
struct request;

/* a[0] is LIST or KILL, and the arity has been checked. */
resp_run resp_clients_run;
void resp_client_describe(struct gate *g, struct kv_buf *out); /* its line of CLIENT LIST */

/* KVRELAY with this form and the words behind CLIENT: another node asks for this one's part. */
#define RESP_FORM_CLIENTS "clients"
void resp_clients_relay_start(struct request *r);
#endif
