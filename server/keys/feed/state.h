#ifndef SERVER_FEED_STATE_H
#define SERVER_FEED_STATE_H
#include "client/base/list.h"
#include "server/core/node.h"

struct feed_state { /* worker.feed */
    /* pages.c */
    struct kv_map shared_pages;
    struct kv_list unsent, sent, resting, fetched; /* every page is in one; `fetched` by age */
    size_t fetched_bytes;
    /* watch.c */
    struct kv_list watches, ready;
    uint32_t watch_count;
    /* poll.c */
    struct kv_list polls;
    /* feed.c */
    uint64_t sync_ns, trim_ns;
};

void feed_watches_run(struct worker *w);
void feed_watches_tick(struct worker *w);
void feed_watches_stop(struct worker *w);
void feed_polls_tick(struct worker *w, uint64_t now_ns);
void feed_polls_free(struct worker *w);
#endif
