#ifndef SERVER_GATE_RESP_RIGHTS_H
#define SERVER_GATE_RESP_RIGHTS_H
#include "server/protocol/resp/gate_resp.h"

/* Rights and rate limits of the commands that the Redis gateway answers itself. */

/* What the command needs if it runs in that keyspace; RIGHT_NONE: nothing. `words` begin with its name, and are
 * borrowed by the result. */
struct access_demand resp_rights_demand(const struct resp_command *command, uint32_t keyspace,
                                        const struct kv_slice *words, uint32_t count);
/* access_admit(). False: the error is appended to `out`. */
bool resp_rights_admit(struct gate *g, const struct access_demand *demands, uint32_t count, struct kv_buf *out);
/* Just before the command runs, in the selected keyspace. It counts against no rate limit here, since it may have to
 * wait and try again: the request that it submits does, or its EXEC. False: the error is appended to `out`. */
bool resp_rights_allow(struct gate *g, const struct resp_command *command, const struct kv_slice *words, uint32_t count,
                       struct kv_buf *out);
struct script_need;
bool resp_rights_of_command(const struct kv_slice *words, uint32_t count, struct script_need *out); /* script_host */
#endif
