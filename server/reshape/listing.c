#include "server/reshape/listing.h"

#include <stdio.h>
#include <stdlib.h>

#include "client/base/mutant.h"
#include "server/request/ownership_ask.h"
#include "server/reshape/state.h"

struct listing {
    struct worker_job job;
    struct request *asker; /* NULL: it gave up waiting */
    uint32_t partition, node;
    uint64_t epochs;
};

/* The floor rises on all nodes before the level does on any, so no node is added unlisted once there are rows. */
bool listing_allows(const struct group *g, uint32_t node)
{
    if (g->id == KV_PARTITION_SYSTEM || g->w->feature_floor < ENTRY_OWNER_ROWS || MUTANT(added_unlisted)) return true;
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

void listing_await(struct group *g, struct request *r, uint32_t node)
{
    struct worker *w = g->w;
    if (!group_descriptor_is_durable(g)) { /* the row would publish it */
        request_park(r, KV_MS(NODE_TICK_MS));
        return;
    }
    if (!request_own(r)) return;
    struct listing *l = malloc(sizeof *l);
    if (l == NULL) {
        request_fail(r, KV_BUSY, "out of memory");
        return;
    }
    *l = (struct listing){{.discard = discard}, r, g->id, node, descriptor_epochs(&g->descriptor)};
    uint64_t now_ns = env_now_ns(w->env), left_ms = r->deadline_ns > now_ns ? (r->deadline_ns - now_ns) / KV_MS(1) : 0;
    struct ownership_ask ask = {.verb = OWNERSHIP_LIST,
                                .descriptor = &g->descriptor,
                                .node = node,
                                .deadline_ms = (uint32_t)(left_ms - left_ms / 4 + 1), /* to report a failure in time */
                                .done = answered,
                                .owner = l};
    worker_job_begin(w, &l->job);
    request_suspend(r, l, abandon);
    if (!ownership_ask(w, &ask)) finish(l, KV_NO_MEMORY);
}
