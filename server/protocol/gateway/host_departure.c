#include "server/protocol/gateway/host_impl.h"

/* A library that has timed out closes its connection and sends its writes again on another, so the old ones must not
 * begin later. But TCP shows the same FIN for a client that has only closed its sending side, as `nc -N` does, and
 * that client wants all its commands to run. This file tells the two apart:
 *
 *   the FIN came with the last command   Everything runs, because that client never meant to wait.
 *   the FIN came later                   Further writes begin only when the client has acknowledged another reply.
 *   a reset came later                   No further write begins. */
constexpr uint64_t WAITED_MS = 250;

static bool has_worked_long(const struct conn *c, uint64_t now_ns)
{
    return c->gate.pending > 0 && now_ns > c->busy_ns + KV_MS(WAITED_MS);
}

/* The kernel's times count, because this node may have been too busy to read. But the alert that ends a TLS stream is
 * data to the kernel. */
static bool has_waited(struct conn *c)
{
    struct env *env = c->h->w->env;
    bool has_alerted = c->has_input_ended && c->socket.filter != nullptr && !c->is_plain;
    if (has_alerted && env_now_ns(env) > c->read_ns + KV_MS(WAITED_MS)) return true;
    return env->ops->quiet_ns(env, &c->socket) > KV_MS(WAITED_MS);
}

void host_note_departure(struct conn *c)
{
    if (c->gate.is_node || c->departure == DEPARTURE_PROMPT || (c->open && c->departure != DEPARTURE_NONE)) return;
    if (!c->open) {
        bool is_late = c->departure != DEPARTURE_NONE || has_worked_long(c, env_now_ns(c->h->w->env));
        c->departure = is_late ? DEPARTURE_GIVEN_UP : DEPARTURE_PROMPT;
        c->order.pause = is_late ? ORDER_PAUSES_ALL : ORDER_PAUSES_NONE;
    } else if (has_waited(c)) {
        c->departure = DEPARTURE_DOUBTED;
        c->departed_bytes = c->written_bytes;
        c->order.pause = ORDER_PAUSES_SUCCESSORS;
    } else {
        c->departure = DEPARTURE_PROMPT;
    }
}

void host_look_for_stall(struct host *h, uint64_t now_ns)
{
    if (now_ns > h->awake_ns + KV_MS(WAITED_MS)) h->resumed_ns = now_ns;
    h->awake_ns = now_ns;
}

/* Input that has waited for this node may be followed by a close, which must be known before its writes begin. */
void host_note_input(struct conn *c)
{
    struct worker *w = c->h->w;
    host_look_for_stall(c->h, worker_event_now_ns(w));
    c->read_ns = c->h->awake_ns;
    bool may_be_old = c->read_ns < c->h->resumed_ns + KV_MS(WAITED_MS) && c->gate.ops->ordered;
    if (may_be_old && c->open && w->env->ops->is_hung_up(w->env, &c->socket)) host_note_departure(c);
}

/* A socket that is closed answers data with a reset. A client that has turned its replies off cannot have timed out.
 * While no reply is due for another reason, the writes begin one at a time. */
void host_watch_departure(struct conn *c)
{
    struct env *env = c->h->w->env;
    assert(c->departure == DEPARTURE_DOUBTED && c->open);
    bool has_acked = env->ops->acked_bytes != nullptr && env->ops->acked_bytes(env, &c->socket) > c->departed_bytes;
    if (has_acked || c->gate.is_silent) {
        c->departure = DEPARTURE_LISTENING;
        c->order.pause = ORDER_PAUSES_NONE;
    } else if (c->written_bytes == c->departed_bytes && host_io_unsent_bytes(c) == 0) {
        c->order.pause = ORDER_PAUSES_SUCCESSORS;
    }
}

/* A reply to a socket that is closed would reset the connection, and lose the commands that have not been taken yet. So
 * replies wait for those commands, unless the commands wait for the replies. */
bool host_withholds_replies(struct conn *c)
{
    struct env *env = c->h->w->env;
    if (!c->gate.ops->ordered || c->gate.is_parked || c->gate.closing || c->out.size == 0) return false;
    if (c->blocked && c->departure == DEPARTURE_NONE && env->ops->is_hung_up(env, &c->socket)) host_note_departure(c);
    return c->departure == DEPARTURE_PROMPT && (c->blocked ? c->gate.pending > 0 : c->reading);
}

/* A connection that is not being read shows its end only to a question. */
bool host_tick_departure(struct conn *c, uint64_t now_ns)
{
    struct env *env = c->h->w->env;
    if (c->gate.pending == 0 || c->gate.is_node) return false;
    bool is_unread = c->open && !c->reading && c->departure == DEPARTURE_NONE;
    if (is_unread && has_worked_long(c, now_ns) && env->ops->is_hung_up(env, &c->socket)) host_note_departure(c);
    if (c->departure == DEPARTURE_DOUBTED) host_watch_departure(c);
    return c->departure != DEPARTURE_NONE;
}

/* No write of a departed client gets extra time for an election (request/patience.h). */
void host_expire_departed(struct host *h, uint64_t now_ns)
{
    uint64_t place = 0;
    for (struct request *r; (r = request_open_next(h->w, &place)) != nullptr;) {
        if (r->command == nullptr || !r->is_write || r->plan == PLAN_LARGE) continue;
        const struct request *asked = client_command_first_call(r->command);
        enum departure departure = host_is_owner(asked) ? ((struct conn *)asked->owner)->departure : DEPARTURE_NONE;
        if (departure == DEPARTURE_NONE) continue;
        bool is_dropped = departure == DEPARTURE_GIVEN_UP && order_is_paused(r);
        if (is_dropped || (now_ns >= r->patient_ns + request_timeout_ns(r) && request_is_patient_still(r)))
            request_update_deadline(r, DEADLINE_GIVEN_UP);
    }
}
