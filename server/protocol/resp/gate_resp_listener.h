#ifndef SERVER_GATE_RESP_LISTENER_H
#define SERVER_GATE_RESP_LISTENER_H
#include "server/protocol/resp/gate_resp.h"
#include "server/pubsub/changes.h"
#include "server/pubsub/pubsub.h"

/* A connection that listens to the cluster's changes (pubsub/changes.h), or sets what is reported.
 *
 *   gate_resp_listener.c  this state, and waiting until the nodes report
 *   gate_resp_notify.c    notify-keyspace-events
 *   gate_resp_tracking.c  CLIENT TRACKING
 *   gate_resp_trace.c     MONITOR */
struct resp_listener { /* resp_conn.listener */
    struct gate *gate;
    struct changes_waiter waiter;
    struct resp_tracking *tracking; /* NULL: off */
    struct subscriber monitor;
    bool is_dropped;
    struct {
        bool is_pending; /* nothing else runs until CONFIG SET is answered */
        uint64_t id, version, until_ns;
    } setting;
};

struct resp_listener *resp_listener_of(struct gate *g, struct kv_buf *out); /* NULL: out of memory, as `out` says */
void resp_listener_reset(struct resp_conn *c);
size_t resp_listener_bytes(const struct resp_listener *l);
bool resp_listener_holds(struct gate *g); /* before each command of a listener. True: it must wait */
/* False: the command returns RESP_WAITS, and is tried again. Inside EXEC nothing waits. */
bool resp_listener_is_ready(struct resp_listener *l, enum change_interest interest);
bool resp_listener_has_cluster(struct gate *g, struct kv_buf *out); /* false: `out` has the error */
/* Whether a message may be appended to the output. A connection that is too far behind is closed. */
bool resp_listener_has_room(struct resp_listener *l);

const char *resp_notify_setting(const struct gate *g);
/* Checks the value for CONFIG SET. False: `out` has the error. */
bool resp_notify_check(struct gate *g, struct kv_slice value, char letters[NOTIFY_TEXT_BYTES], struct kv_buf *out);
enum resp_ran resp_notify_set(struct gate *g, const char *letters, struct kv_buf *out);
bool resp_notify_reply(struct gate *g, const struct kv_reply *reply); /* false: it is an error, and not yet answered */
void resp_notify_finish(struct resp_listener *l);                     /* answers once this node has the setting */
/* Before a subscription. RESP_RAN with an empty `out`: go on. */
enum resp_ran resp_notify_prepare(struct gate *g, enum pubsub_kind kind, const struct kv_slice *names, uint32_t count,
                                  struct kv_buf *out);

/* The subcommands of CLIENT, with the arguments behind their name. */
enum resp_ran resp_tracking_run(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out);
void resp_tracking_caching(struct gate *g, struct kv_slice word, struct kv_buf *out);
void resp_tracking_info(struct gate *g, struct kv_buf *out);
int64_t resp_tracking_redirect(const struct resp_conn *c); /* -1: it does not track; 0: without REDIRECT */
void resp_tracking_target_closed(struct resp_conn *c);     /* of any connection */
static inline bool resp_is_tracking(const struct resp_conn *c)
{
    return c->listener != NULL && c->listener->tracking != NULL;
}
/* The rest is for a connection that tracks. */
bool resp_tracking_admits(struct gate *g, struct kv_request *request, struct kv_buf *out); /* false: `out` says why */
void resp_tracking_submitted(struct gate *g, const struct kv_request *request);
void resp_tracking_written(struct gate *g, const struct kv_reply *reply);
void resp_tracking_read_undeclared(struct gate *g, uint64_t id); /* gate_ops; the connection need not be tracking */
void resp_tracking_user_changed(struct gate *g); /* the new user may not hear of the keys that the old one read */
void resp_tracking_send(struct gate *g); /* the invalidations that are due */
bool resp_tracking_holds(struct gate *g);
size_t resp_tracking_bytes(const struct resp_tracking *t);
void resp_tracking_end(struct resp_listener *l);

bool resp_may_monitor(struct gate *g); /* MONITOR needs `admin`, and rules that cover all keys. */
/* Shows a command that was taken, with its name, to MONITOR on every node. */
void resp_trace(struct gate *g, uint32_t database, const struct kv_slice *words, uint32_t count);
#endif
