#ifndef SERVER_GATE_RESP_MULTI_H
#define SERVER_GATE_RESP_MULTI_H
#include "server/protocol/resp/gate_resp.h"

/* MULTI, EXEC, DISCARD, WATCH and UNWATCH. Until EXEC a transaction exists only in its connection, so a client that
 * vanishes leaves nothing behind. While WATCH is under way, or an EXEC with watched keys or with commands
 * of the gateway other than PUBLISH (resp_conn.awaits_multi), the connection takes no other command. */

bool resp_has_transactions(const struct gate *g); /* in the selected keyspace, at the cluster's feature level */
/* Inside MULTI: queues a command, or refuses it. `local` is NULL for the operation `op`. True: the answer is in the
 * scratch buffer; false: the command runs at once. */
bool resp_multi_queue(struct gate *g, enum kv_op op, const struct resp_command *local, const struct kv_slice *args,
                      uint32_t count);
void resp_multi_fail(struct resp_conn *c); /* a command was refused: inside MULTI, EXEC will run nothing */
/* Ends the transaction and its watches because EXEC itself was refused. `error` holds that refusal, and becomes the
 * EXECABORT that quotes it. */
void resp_multi_abort(struct resp_conn *c, struct kv_buf *error);
void resp_multi_fail_watch(struct gate *g, struct kv_buf *out);   /* likewise for a WATCH, and the EXEC behind it */
struct resp_selection *resp_multi_selection(struct resp_conn *c); /* inside MULTI: after the SELECTs that are queued */
/* Takes the reply to WATCH or EXEC. False: it is an error, which the caller sends like any other. */
bool resp_multi_reply(struct gate *g, const struct kv_reply *reply);
bool resp_exec_reply(struct gate *g, const struct kv_reply *reply); /* likewise for resp_slot.is_exec */
void resp_multi_reset(struct resp_conn *c); /* forgets commands and watches, and frees their memory */
void resp_multi_close(struct resp_conn *c); /* also those of the EXECs under way */
/* Whether a command of the gateway may run before those have published: it changes nothing that they depend on. */
bool resp_multi_passes_publishers(const struct resp_command *command);
size_t resp_multi_bytes(const struct resp_multi *m);
/* Around each piece of input, if c->multi is set. `has_backlog`: some of it is left for later. */
void resp_multi_input_begins(struct resp_conn *c);
void resp_multi_input_ends(struct resp_conn *c, bool has_backlog);
#endif
