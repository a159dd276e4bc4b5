#ifndef SERVER_GATEWAY_ORDER_POLL_H
#define SERVER_GATEWAY_ORDER_POLL_H
#include "client/base/mutant.h"
#include "server/protocol/resp/gate_resp.h"

/* Which pops that do not block become polls (group/poll.h). A poll runs alone on its connection. That costs a
 * client nothing unless it pipelines, so such a client's pops are polls only while they find nothing. */

/* Before any command starts. True: it is a poll, and must be a barrier. */
static inline bool resp_poll_choose(struct resp_conn *c, struct kv_request *request)
{
    c->polls.is_pipelining |= c->head != c->tail;
    if (!kv_op_has(request->op, KV_CMD_POPS) || c->writes.total > 0 || request->is_pipelined) return false;
    request->expects_empty = !c->polls.has_found;
    request->is_poll = request->expects_empty || !c->polls.is_pipelining;
    return request->is_poll && !MUTANT(poll_overtaken);
}

/* Its slot is open, and it is about to be submitted. */
static inline void resp_poll_begin(struct resp_conn *c, const struct kv_request *request)
{
    if (!kv_op_has(request->op, KV_CMD_POPS)) return;
    c->polls.end = request->id + 1;
    c->polls.is_pipelining = c->head != request->id;
}

static inline void resp_poll_reply(struct resp_conn *c, const struct kv_reply *reply)
{
    enum { EMPTY_BYTES_MAX = 5 }; /* a null or an empty aggregate; the shortest element takes 6 */
    if (reply->id + 1 == c->polls.end) c->polls.has_found = reply->value.size > EMPTY_BYTES_MAX;
}
#endif
