#include "client/base/key.h"
#include "client/base/text.h"
#include "server/backup/archive/archive.h"
#include "server/core/users.h"
#include "server/protocol/gateway/auth.h"
#include "server/protocol/resp/gate_resp.h"
#include "server/protocol/resp/gate_resp_blocking.h"
#include "server/protocol/resp/gate_resp_database.h"
#include "server/protocol/resp/gate_resp_listener.h"
#include "server/protocol/resp/gate_resp_pubsub.h"
#include <stdio.h>

/* Who a connection is, and which keyspace that binds it to. Invariants:
 * (1) A bound connection's commands are about keys of its user's keyspace and no other: whatever says which keyspace
 *     a command is about asks resp_user_may_select() first.
 * (2) Who could not be let into that keyspace is not let in at all, and stays what it was. */

static bool is_keyspace_default(const char *name)
{
    return strcmp(name, "default") == 0;
}

bool resp_user_enter(struct gate *g, const struct gate_user *who, struct kv_buf *out)
{
    struct resp_conn *c = resp_conn(g);
    uint32_t id = 0;
    if (who->keyspace[0] != '\0') {
        if (c->is_face && !is_keyspace_default(who->keyspace)) {
            resp_put_error(out, "NOPERM user '%s' is bound to keyspace '%s', and this port is of cluster mode, which has keyspace 'default' alone; next: resp.port of any node",
                           who->name, who->keyspace);
            return false;
        }
        id = g->services->keyspace(g->services->node, kv_str(who->keyspace));
        if (id == 0) {
            resp_put_error(out, "ERR no such keyspace: '%s', which user '%s' is bound to, is not known to this node; next: kvctl keyspace list, then AUTH again",
                           who->keyspace, who->name);
            return false;
        }
        bool is_fixed = c->has_selected && !c->has_selected_zero;
        if (is_fixed && c->keyspace != id && strcmp(c->bound_name, who->keyspace) != 0) {
            resp_put_error(out, "NOPERM user '%s' is bound to keyspace '%s', and this connection has selected another",
                           who->name, who->keyspace);
            return false;
        }
    }
    bool is_same_user = c->user_mark != 0 && strcmp(c->user, who->name) == 0;
    (void)snprintf(c->zero, sizeof c->zero, "%s", who->has_own_zero && !c->is_face ? who->start : "");
    if (id != 0 || !(c->is_face || c->has_selected || is_same_user)) resp_database_start(g, who->start);
    else if (c->has_selected_zero && !is_same_user) resp_database_start(g, c->zero[0] != '\0' ? c->zero : "default");
    if (resp_is_tracking(c) && (strcmp(c->user, who->name) != 0 || c->bound != id)) resp_tracking_user_changed(g);
    g->caller = access_password_caller(who->name, who->mark);
    g->caller.is_always_judged = true;
    if (c->subscriber != nullptr) resp_pubsub_user_changed(c->subscriber);
    c->bound = id;
    memcpy(c->user, who->name, strlen(who->name) + 1);
    memcpy(c->bound_name, who->keyspace, strlen(who->keyspace) + 1);
    c->user_mark = who->mark;
    c->is_authenticated = true;
    g->is_stranger = false; /* and stays so: RESET is no way to be closed */
    return true;
}

void resp_user_leave(struct gate *g)
{
    struct resp_conn *c = resp_conn(g);
    c->keyspace = KV_KEYSPACE_DEFAULT;
    c->database = 0;
    c->has_selected = c->has_selected_zero = false;
    c->zero[0] = '\0';
    c->read_quorum = c->write_quorum = KV_QUORUM_DEFAULT;
    c->bound = 0;
    c->bound_name[0] = '\0';
    memcpy(c->user, USER_DEFAULT, sizeof USER_DEFAULT);
    c->user_mark = 0;
    c->is_authenticated = !g->services->auth_required(g->services->node);
    g->caller = c->is_authenticated ? access_anonymous() : (struct access_caller){.kind = CALLER_NOBODY};
    g->caller.is_always_judged = true;
    struct gate_user certified;
    struct kv_buf refusal = {}; /* The client has sent no command that this could answer. */
    if (auth_certified_user(g, &certified)) (void)resp_user_enter(g, &certified, &refusal);
    kv_buf_free(&refusal);
}

bool resp_has_passwords(struct gate *g)
{
    const struct gate_services *s = g->services;
    return s->has_passwords != NULL ? s->has_passwords(s->node) : s->auth_required(s->node);
}

bool resp_needs_login(struct gate *g)
{
    return !resp_conn(g)->is_authenticated && !(resp_conn(g)->is_sentinel && g->services->is_sentinel_open);
}

bool resp_user_may_select(const struct resp_conn *c, uint32_t keyspace, struct kv_buf *out)
{
    if (c->bound == 0 || c->bound == keyspace) return true;
    resp_put_error(out, "NOPERM user '%s' is bound to keyspace '%s'", c->user, c->bound_name);
    return false;
}

bool gate_resp_is_welcome(struct gate *g)
{
    const struct resp_conn *c = resp_conn(g);
    if (c->subscriber != nullptr && archive_is_standby(resp_worker(g))) return false;
    if (c->is_authenticated && !g->services->user_is_current(g->services->node, kv_str(c->user), c->user_mark))
        return false;
    return (c->subscriber == nullptr || resp_pubsub_is_allowed(c->subscriber)) &&
           (c->blocked == nullptr || resp_blocking_is_allowed(g)) &&
           (c->listener == nullptr || c->listener->monitor.counts[PUBSUB_COMMANDS] == 0 || resp_may_monitor(g));
}
