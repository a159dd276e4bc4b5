#ifndef KV_BREAKER_H
#define KV_BREAKER_H
#include <stdbool.h>
#include <stdint.h>

/* A circuit breaker for one node. Pure: it knows only the outcomes and times it is given. Zeroed, it is closed.
 *
 *   closed     calls pass; opens when half of a window of 100 have failed
 *   open       no call passes, for a second
 *   half-open  10 probes pass; opens again when half of them have failed, else closes */
enum kv_breaker_state { KV_BREAKER_CLOSED, KV_BREAKER_OPEN, KV_BREAKER_HALF_OPEN };
enum { KV_BREAKER_WINDOW = 100, KV_BREAKER_PROBES = 10, KV_BREAKER_OPEN_MS = 1000 };

struct kv_breaker {
    bool is_tripped;   /* open or half-open */
    uint64_t until_ns; /* open until then */
    uint32_t failures; /* in the window, or among the probes */
    uint32_t outcomes;
    uint32_t probes;   /* let through and perhaps not answered */
    uint64_t probe_ns; /* when the last one was */
    uint64_t trips;    /* how often it has opened */
    uint32_t next;     /* in `window` */
    bool window[KV_BREAKER_WINDOW];
};

enum kv_breaker_state kv_breaker_state(const struct kv_breaker *b, uint64_t now_ns);
const char *kv_breaker_state_text(enum kv_breaker_state state); /* "closed", "open", "half-open" */
/* No call passes before this time; at most `now_ns` if one may pass now. */
uint64_t kv_breaker_blocks_until(const struct kv_breaker *b, uint64_t now_ns);
void kv_breaker_sent(struct kv_breaker *b, uint64_t now_ns);
void kv_breaker_record(struct kv_breaker *b, bool failed, uint64_t now_ns);

struct kv_breaker_info {
    uint32_t node; /* 0: a seed address that the map does not list */
    char host[64];
    uint16_t port;
    enum kv_breaker_state state;
    uint32_t failures, outcomes; /* in the window; while half-open, of the probes */
    uint64_t trips;
};
#endif
