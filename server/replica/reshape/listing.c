#include "server/replica/reshape/listing.h"

#include <stdio.h>
#include <stdlib.h>

#include "client/base/mutant.h"
#include "server/replica/reshape/ownership_ask.h"
#include "server/replica/reshape/state.h"

enum { ASK_MS = 1000 };

struct listing {
    struct worker_job job;
    struct request *asker; /* NULL: none, or it gave up waiting */
    uint32_t partition, node;
    uint64_t epochs;
};

bool listing_allows(const struct group *g, uint32_t node)
{
    if (g->id == KV_PARTITION_SYSTEM || MUTANT(added_unlisted)) return true;
    return g->reshape->listed_node == node && g->reshape->listed_epochs == descriptor_epochs(&g->descriptor);
}

static void discard(struct worker_job *job)
{
    free(container_of(job, struct listing, job));
}

static void abandon(struct request *r, void *holder)
{
    (void)r;
    ((struct listing *)holder)->asker = NULL;
}

static void finish(struct listing *l, enum kv_err err)
{
    struct request *asker = l->asker;
    char why[120];
    if (asker != NULL) request_resume(asker, l);
    worker_job_end(&l->job);
    free(l);
    if (asker == NULL) return;
    (void)snprintf(why, sizeof why, "partition 0 has to record the move first, and did not: %s", kv_err_text(err));
    if (err == KV_OK) request_reroute(asker);
    else request_fail(asker, err == KV_CONFLICT || err == KV_CONDITION ? err : KV_UNAVAILABLE, why);
}

static void answered(struct request *r, const struct kv_reply *reply)
{
    struct listing *l = r->owner;
    struct group *g = worker_group(r->w, l->partition);
    if (reply->err == KV_OK && g != NULL) {
        g->reshape->listed_node = l->node;
        g->reshape->listed_epochs = l->epochs;
    }
    finish(l, reply->err);
}

/* False: out of memory. */
static bool ask(struct group *g, struct request *asker, uint32_t node, uint64_t deadline_ms)
{
    struct listing *l = malloc(sizeof *l);
    if (l == NULL) return false;
    *l = (struct listing){{.discard = discard}, asker, g->id, node, descriptor_epochs(&g->descriptor)};
    struct ownership_ask question = {OWNERSHIP_LIST, &g->descriptor, node, 0, (uint32_t)deadline_ms, answered, l};
    worker_job_begin(g->w, &l->job);
    if (asker != NULL) request_suspend(asker, l, abandon);
    if (!ownership_ask(g->w, &question)) finish(l, KV_NO_MEMORY);
    return true;
}

void listing_await(struct group *g, struct request *r, uint32_t node)
{
    uint64_t now_ns = env_now_ns(g->w->env);
    uint64_t left_ms = r->deadline_ns > now_ns ? (r->deadline_ns - now_ns) / KV_MS(1) : 0;
    if (!group_descriptor_is_durable(g)) request_park(r, KV_MS(NODE_TICK_MS)); /* the row would publish it */
    else if (request_own(r) && !ask(g, r, node, left_ms - left_ms / 4 + 1))    /* to report a failure in time */
        request_fail(r, KV_BUSY, "out of memory");
}

bool listing_is_current(struct group *g)
{
    uint64_t now_ns = env_now_ns(g->w->env);
    if (!listing_allows(g, g->w->node_id) && group_descriptor_is_durable(g) && now_ns >= g->reshape->ask_ns) {
        g->reshape->ask_ns = now_ns + KV_MS(ASK_MS);
        (void)ask(g, NULL, g->w->node_id, ASK_MS);
        return false;
    }
    return listing_allows(g, g->w->node_id);
}
