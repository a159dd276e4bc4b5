#include "server/request/deadline.h"

#include "server/request/request.h"

uint64_t request_timeout_ns(const struct request *r)
{
    if (r->body.deadline_ms != 0) return KV_MS(r->body.deadline_ms);
    return r->w->config->resp_deadline + KV_MS(r->body.arg_count / KEYS_PER_MILLISECOND);
}

static uint64_t earlier(uint64_t a_ns, uint64_t b_ns)
{
    return a_ns < b_ns ? a_ns : b_ns;
}

/* Only a client's request has a start time. It may wait for as long as a resend would find its dedup record. */
static uint64_t after_lock_wait(const struct request *r, uint64_t now_ns)
{
    uint64_t until_ns = now_ns + request_timeout_ns(r) + KV_SECONDS(1);
    bool is_remembered = r->trace.started_ns != 0 && until_ns < r->trace.started_ns + KV_MS(KV_REPEAT_MS_MAX);
    return is_remembered ? until_ns : r->deadline_ns;
}

static uint64_t during_failover(const struct request *r, uint64_t now_ns)
{
    uint64_t until_ns = now_ns + r->w->config->resp_deadline / 2;
    return r->deadline_ns == DEADLINE_CANCELLED || r->deadline_ns > until_ns ? r->deadline_ns : until_ns;
}

/* A write that may have been applied must not be resent after its dedup record is gone. */
static uint64_t behind_predecessor(const struct request *r, uint64_t now_ns)
{
    uint64_t until_ns = now_ns + request_timeout_ns(r);
    bool is_forgotten = r->trace.started_ns != 0 && until_ns >= r->trace.started_ns + KV_MS(KV_REPEAT_MS_MAX);
    if (r->deadline_ns == DEADLINE_CANCELLED || (is_forgotten && request_may_have_applied(r))) return r->deadline_ns;
    return r->deadline_ns > until_ns ? r->deadline_ns : until_ns;
}

uint64_t deadline_after(const struct request *r, enum deadline_event event, uint64_t ns)
{
    bool is_chosen = r->body.deadline_ms != 0;
    switch (event) {
    case DEADLINE_STARTED: return ns + request_timeout_ns(r);
    case DEADLINE_RETRIED: return ns + r->w->config->resp_deadline;
    case DEADLINE_PROGRESSED: return is_chosen ? r->deadline_ns : ns + r->w->config->resp_deadline;
    case DEADLINE_APPLY_BEGAN: return is_chosen || r->internal ? r->deadline_ns : ns + request_timeout_ns(r);
    case DEADLINE_LOCK_HELD: return is_chosen ? r->deadline_ns : after_lock_wait(r, ns);
    case DEADLINE_FAILOVER: return during_failover(r, ns);
    case DEADLINE_QUEUED: return behind_predecessor(r, ns);
    case DEADLINE_KEY_USED: return earlier(r->deadline_ns, ns + KV_MS(KV_REPEAT_MS_MAX));
    case DEADLINE_AT: return ns;
    case DEADLINE_AT_LATEST: return earlier(r->deadline_ns, ns);
    case DEADLINE_EXTENDED: return r->deadline_ns + ns;
    }
    assert(false);
    return r->deadline_ns;
}
