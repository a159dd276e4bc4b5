/* ACL LOG: the latest commands and logins that this node has refused. Equal denials within a minute share an entry. */
#include <stdio.h>

#include "server/request/access/access_impl.h"

constexpr uint64_t REPEAT_MS = 60000;
constexpr uint32_t COMPARED_MAX = 10;

static bool is_repeat(const struct access_denial *old, const struct access_denial *d)
{
    return old->reason == d->reason && d->updated_ms - old->updated_ms <= REPEAT_MS &&
           strcmp(old->context, d->context) == 0 && strcmp(old->user, d->user) == 0 &&
           kv_slice_eq(kv_slice(old->object, old->object_size), kv_slice(d->object, d->object_size));
}

struct access_denial *access_log_denial(struct worker *w, const char *user, const struct env_addr *peer,
                                        const char *context, enum acl_reason reason, struct kv_slice object)
{
    struct access_state *a = w->access;
    struct access_denial d = {
        .reason = reason, .context = context, .peer = *peer, .updated_ms = worker_event_wall_ms(w)};
    d.object_size = (uint32_t)(object.size < sizeof d.object ? object.size : sizeof d.object);
    if (d.object_size > 0) memcpy(d.object, object.data, d.object_size);
    (void)snprintf(d.user, sizeof d.user, "%s", user);
    if (reason != ACL_DENIED_LOGIN) /* A key is the user's data, and stays out of the node's log. */
        JOURNAL(w->journal, admin, WARN, "denied", "user=%s peer=%s:%u why=\"its rules forbid it\" next=\"ACL LOG\"",
                user, peer->host, peer->port);

    uint32_t at = 0, compared = a->denial_count < COMPARED_MAX ? a->denial_count : COMPARED_MAX;
    while (at < compared && !is_repeat(&a->denials[at], &d)) at++;
    bool is_new = at == compared;
    d.id = is_new ? a->next_denial_id++ : a->denials[at].id;
    d.count = is_new ? 1 : a->denials[at].count + 1;
    d.created_ms = is_new ? d.updated_ms : a->denials[at].created_ms;
    if (is_new) at = a->denial_count < ACCESS_DENIALS_MAX ? a->denial_count++ : ACCESS_DENIALS_MAX - 1;
    memmove(a->denials + 1, a->denials, at * sizeof d);
    a->denials[0] = d;
    return a->denials;
}

const struct access_denial *access_denials(const struct worker *w, uint32_t *count)
{
    *count = w->access->denial_count;
    return w->access->denials;
}

void access_clear_denials(struct worker *w)
{
    w->access->denial_count = 0;
}
