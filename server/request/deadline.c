#include "server/cluster/map.h"
#include "server/request/request_impl.h"

enum { IN_FLIGHT_MS = 100 }; /* A request that has been sent gets so long for its refusal to arrive. */

uint64_t request_timeout_ns(const struct request *r)
{
    if (r->body.deadline_ms != 0) return KV_MS(r->body.deadline_ms);
    return r->w->config->resp_deadline + KV_MS(r->body.arg_count / KEYS_PER_MILLISECOND);
}

bool request_is_cancelled(const struct request *r)
{
    return r->deadline_ns == 0;
}

static uint64_t at_least(const struct request *r, uint64_t until_ns)
{
    return request_is_cancelled(r) || r->deadline_ns > until_ns ? r->deadline_ns : until_ns;
}

static uint64_t at_most(const struct request *r, uint64_t until_ns)
{
    return r->deadline_ns < until_ns ? r->deadline_ns : until_ns;
}

/* Only a client's command has a start time. A resend finds its dedup record for KV_REPEAT_MS_MAX after that. */
uint64_t deadline_after(const struct request *r, enum deadline_event event, uint64_t now_ns)
{
    bool is_chosen = r->body.deadline_ms != 0;
    uint64_t default_ns = r->w->config->resp_deadline, anew_ns = now_ns + request_timeout_ns(r);
    uint64_t started_ns = request_client(r)->started_ns, forgotten_ns = started_ns + KV_MS(KV_REPEAT_MS_MAX);
    switch (event) {
    case DEADLINE_STARTED: return anew_ns;
    case DEADLINE_RETRIED: return now_ns + default_ns;
    case DEADLINE_PROGRESSED: return is_chosen ? r->deadline_ns : at_least(r, now_ns + default_ns);
    case DEADLINE_APPLY_BEGAN: return is_chosen || r->internal ? r->deadline_ns : anew_ns;
    case DEADLINE_LOCK_HELD:
        anew_ns += KV_SECONDS(1);
        return is_chosen || started_ns == 0 || anew_ns >= forgotten_ns ? r->deadline_ns : anew_ns;
    case DEADLINE_FAILOVER: return at_least(r, now_ns + default_ns / 2);
    case DEADLINE_QUEUED:
        if (started_ns != 0 && anew_ns >= forgotten_ns && request_may_have_applied(r)) return r->deadline_ns;
        return at_least(r, anew_ns);
    case DEADLINE_KEY_USED: return at_most(r, now_ns + KV_MS(KV_REPEAT_MS_MAX));
    case DEADLINE_DELEGATED: return r->deadline_ns + KV_MS(DEADLINE_GRACE_MS);
    case DEADLINE_SENT_HOME: return r->deadline_ns + KV_MS(DEADLINE_GRACE_MS / 2);
    case DEADLINE_WAIVED: return DEADLINE_NEVER;
    case DEADLINE_CANCELLED: return 0;
    case DEADLINE_GIVEN_UP: return at_most(r, 1); /* That has passed for every tick, also for one that has begun. */
    case DEADLINE_SHARED:
        return now_ns + (r->state == REQUEST_FORWARDED || r->state == REQUEST_PROPOSED ? KV_MS(IN_FLIGHT_MS) : 0);
    }
    assert(false);
    return r->deadline_ns;
}

void deadline_report(struct request *r, enum deadline_event event, uint64_t now_ns)
{
    assert(r->state != REQUEST_ENDED);
    r->deadline_ns = deadline_after(r, event, now_ns);
    if (event == DEADLINE_GIVEN_UP || event == DEADLINE_SHARED) r->patient_ns = 0;
}

/* The first two events happen to nearly every request, so they use the time that the input at hand has cached. */
void request_update_deadline(struct request *r, enum deadline_event event)
{
    bool is_frequent = event == DEADLINE_STARTED || event == DEADLINE_KEY_USED;
    deadline_report(r, event, is_frequent ? worker_event_now_ns(r->w) : env_now_ns(r->w->env));
}

void request_set_timeout(struct request *r, uint64_t timeout_ns)
{
    r->deadline_ns = worker_event_now_ns(r->w) + timeout_ns;
}

void request_restore_deadline(struct request *r, uint64_t saved_ns)
{
    r->deadline_ns = saved_ns;
}

/* While data waits for a slow link, the clock stands still for the requests that may be behind it. That does not hold
 * for a request whose client has chosen the deadline, or for one that could then outlive its dedup record. */
void deadline_allow_for_slow_link(struct request *r, uint16_t passed_ms, uint64_t now_ns)
{
    enum { ALLOWANCE_MS_MAX = 45000, BRIEF_MS = 60000 };
    uint64_t started_ns = request_client(r)->started_ns;
    if (started_ns != 0 && (r->body.deadline_ms != 0 || now_ns > started_ns + KV_MS(BRIEF_MS))) return;
    if (r->deadline_ns > now_ns + KV_MS(BRIEF_MS) || r->allowed_ms >= ALLOWANCE_MS_MAX) return;
    const struct replica *replica = r->state == REQUEST_PROPOSED ? map_replica(r->w, r->partition) : nullptr;
    bool replicates = replica != nullptr && replica->ops->leads(replica);
    if (!replicates && r->state != REQUEST_FORWARDED && r->state != REQUEST_SUSPENDED) return;
    r->allowed_ms += passed_ms;
    r->deadline_ns += KV_MS(passed_ms);
}
