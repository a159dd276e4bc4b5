#include "client/breaker.h"

#include "client/env/env.h"

enum kv_breaker_state kv_breaker_state(const struct kv_breaker *b, uint64_t now_ns)
{
    if (!b->is_tripped) return KV_BREAKER_CLOSED;
    return now_ns < b->until_ns ? KV_BREAKER_OPEN : KV_BREAKER_HALF_OPEN;
}

const char *kv_breaker_state_text(enum kv_breaker_state state)
{
    switch (state) {
    case KV_BREAKER_CLOSED: return "closed";
    case KV_BREAKER_OPEN: return "open";
    case KV_BREAKER_HALF_OPEN: return "half-open";
    }
    return "unknown";
}

/* A probe that is cancelled never reports, so after a pause another may pass in its place. */
uint64_t kv_breaker_blocks_until(const struct kv_breaker *b, uint64_t now_ns)
{
    switch (kv_breaker_state(b, now_ns)) {
    case KV_BREAKER_CLOSED: return 0;
    case KV_BREAKER_OPEN: return b->until_ns;
    case KV_BREAKER_HALF_OPEN: return b->probes < KV_BREAKER_PROBES ? 0 : b->probe_ns + KV_MS(KV_BREAKER_OPEN_MS);
    }
    return 0;
}

void kv_breaker_sent(struct kv_breaker *b, uint64_t now_ns)
{
    if (kv_breaker_state(b, now_ns) != KV_BREAKER_HALF_OPEN) return;
    if (b->probes >= KV_BREAKER_PROBES && now_ns >= kv_breaker_blocks_until(b, now_ns)) b->probes = b->outcomes;
    b->probes++;
    b->probe_ns = now_ns;
}

static void trip(struct kv_breaker *b, uint64_t now_ns)
{
    *b = (struct kv_breaker){.is_tripped = true, .until_ns = now_ns + KV_MS(KV_BREAKER_OPEN_MS), .trips = b->trips + 1};
}

void kv_breaker_record(struct kv_breaker *b, bool failed, uint64_t now_ns)
{
    switch (kv_breaker_state(b, now_ns)) {
    case KV_BREAKER_OPEN: return; /* of a call that left before */
    case KV_BREAKER_CLOSED:
        b->failures = b->failures - b->window[b->next] + failed;
        b->window[b->next] = failed;
        b->next = (b->next + 1) % KV_BREAKER_WINDOW;
        if (b->outcomes < KV_BREAKER_WINDOW) b->outcomes++;
        if (2 * b->failures >= KV_BREAKER_WINDOW) trip(b, now_ns);
        return;
    case KV_BREAKER_HALF_OPEN:
        b->failures += failed;
        b->outcomes++;
        if (2 * b->failures >= KV_BREAKER_PROBES) trip(b, now_ns);
        else if (b->outcomes == KV_BREAKER_PROBES) *b = (struct kv_breaker){.trips = b->trips};
        return;
    }
}
