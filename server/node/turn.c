#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/nodes.h"
#include "server/fanout/led_slots.h"
#include "server/keys/eviction/quota.h"
#include "server/keys/feed/feed.h"
#include "server/node/loop.h"
#include "server/protocol/gateway/blocking.h"
#include "server/protocol/gateway/host.h"
#include "server/pubsub/changes.h"
#include "server/replica/group/group.h"
#include "server/replica/group/rest.h"
#include "server/replica/reshape/leave.h"
#include "server/request/request.h"
#include "server/txn/txn.h"

#include <assert.h>
#include <stdlib.h>

/* The turn. Whatever arrived is stepped at once; at the end of the turn every group that changed is pumped, the store writes and
 * syncs once for all of them, and each peer and each client gets one write.
 *
 * What a turn takes in is met again when it is in the log, and when it is applied. If it is more than the processor's cache
 * holds, each costs half as much again; and clients that are all answered at once all ask at once. So a turn under load ends
 * before the loop has been through with all who have something to say.
 *
 * A turn meets each group once or twice: while one is pumped the next one is on its way from memory. */
enum { TURN_BYTES = 256 << 10,
       LARGE_BYTES = 12 << 10,     /* less had better go with what the answers of this turn bring */
       LOOK_BYTES = 4 << 10,       /* from here on a look for more is worth its system call, */
       ENOUGH_BYTES = 192 << 10 }; /* and here what is there is enough for the groups */

/* ---- groups in line ---- */

static bool line_is_empty(const struct group_line *l)
{
    return l->next == l->count;
}

void turn_free(struct worker *w)
{
    free(w->dirty.at);
    free(w->settling.at);
    free(w->active.at);
}

/* NULL: none. In the order they came, which is that of their entries in the log: so those are read in a row. */
static struct group *take(const struct worker *w, struct group_line *l)
{
    if (line_is_empty(l)) return NULL;
    struct group *g = l->at[l->next++];
    if (line_is_empty(l)) l->next = l->count = 0;
    else group_prefetch(w, l->at[l->next]);
    return g;
}

/* The next to be pumped, with its writes of this turn. */
static struct group *take_dirty(struct worker *w)
{
    while (line_is_empty(&w->dirty) && request_route_next(w)) continue;
    struct group *g = take(w, &w->dirty);
    if (g == NULL) return NULL;
    if (!w->is_alone) store_prefetch(w->store, g->id); /* of writes: request_route_next() */
    if (w->routing->collecting.count > 0 && g->at->collected != NULL) request_route_writes(g->at);
    g->is_dirty = false;
    return g;
}

static struct group *take_settling(struct worker *w)
{
    struct group *g = take(w, &w->settling);
    if (g == NULL) return NULL;
    store_prefetch(w->store, g->id);
    g->settles = false;
    return g;
}

static void end_group(struct worker *w, struct group *g)
{
    rest_lost(g);
    group_yield(g, env_now_ns(w->env)); /* not intact, or no member: somebody else must lead */
    struct descriptor d = g->descriptor;
    bool leaves = g->state == REPLICA_REMOVED;
    worker_remove_group(w, g);
    if (leaves) leave_begin(w, &d);
}

static void pump_dirty(struct worker *w)
{
    for (struct group *g; (g = take_dirty(w)) != NULL;) {
        if (g->dead) {
            end_group(w, g);
            continue;
        }
        group_pump(g);
        group_pumped(g);
    }
}

/* All groups are pumped before any of them is settled: of many groups with little to do each, the code and the
 * tables of either are met at a stretch. */
static void pump(struct worker *w)
{
    do {
        while (w->routing->collecting.count > 0 || !line_is_empty(&w->dirty) || !line_is_empty(&w->settling)) {
            pump_dirty(w);
            struct group *g = take_settling(w);
            if (g != NULL) group_settle(g);
        }
    } while (order_run(w));
    kv_arena_reset(&w->routing->turn_memory); /* nothing is collected any more */
}

static bool only_writes(const struct worker *w)
{
    return w->turns - w->read_turn > 16;
}

/* R5: the loop may sync itself only where nobody else waits for it. */
static bool inline_ok(const struct worker *w)
{
    return nodes_are_one(w) && only_writes(w);
}

static void turn_run(struct worker *w, bool may_sync)
{
    if (w->idle_since_ns != 0) worker_end_idle(w, env_now_ns(w->env));
    w->in_turn = true;
    w->loop->looks = false;
    w->loop->taken_before = 0;
    w->turns++;
    w->is_alone = nodes_are_one(w);
    room_look(w);
    bool is_large = w->loop->taken >= LARGE_BYTES;
    w->loop->taken = 0;
    worker_clock_forget(w);
    backpressure_step(w);
    if (w->map->is_stale) map_settle(w);
    if (w->routing->woken) {
        w->routing->woken = false;
        led_slots_tick(w, env_now_ns(w->env));
        request_tick(w, env_now_ns(w->env));
    }
    (void)order_run(w);
    txn_run(w);
    if (is_large || !w->is_alone) { /* other members and the disk are at it while what they did before is applied */
        pump_dirty(w);
        peers_flush(w->peers);
        store_flush(w->store, false);
    }
    pump(w);
    txn_run(w);
    host_flush(w->host); /* feeds who waited, so that their requests join this turn's sync */
    pump(w);
    store_flush(w->store, may_sync);
    pump(w); /* what an inline sync made durable */
    quota_run(w);
    feed_run(w);
    blocking_run(w);
    changes_run(w);
    host_flush(w->host);
    peers_flush(w->peers);
    w->in_turn = false;
    w->idle_since_ns = env_now_ns(w->env);
    worker_clock_forget(w);
    if (feed_has_work(w) || blocking_has_work(w)) worker_turn(w);
    if (txn_has_work(w) || w->routing->ready != NULL) worker_turn(w);
    if (!line_is_empty(&w->dirty) || w->routing->collecting.count > 0 || w->routing->woken ||
        log_has_queued(store_log(w->store)))
        worker_turn(w);
}

void worker_took(struct worker *w, size_t bytes)
{
    w->loop->taken += bytes;
    if (w->loop->taken >= TURN_BYTES && !w->in_turn) turn_run(w, false);
}

/* Under load there is more to come while a turn is at work, and each group costs the same for one write as for ten. So the sockets
 * are looked at again as long as that brings much. A task runs before and behind each look: posted behind one it comes twice. */
static bool looks_again(struct worker *w)
{
    if (w->loop->looks) {
        w->loop->looks = false;
        return true;
    }
    bool gains = only_writes(w) && w->loop->taken >= LOOK_BYTES && w->loop->taken < ENOUGH_BYTES && w->loop->taken > w->loop->taken_before;
    w->loop->taken_before = gains ? w->loop->taken : 0;
    w->loop->looks = gains;
    return gains;
}

static void turn_end(struct env_task *t)
{
    struct worker *w = container_of(t, struct worker, turn);
    if (looks_again(w)) w->env->ops->post(w->env, &w->turn);
    else turn_run(w, inline_ok(w));
}

void turn_init(struct worker *w)
{
    w->turn.run = turn_end;
    kv_arena_init(&w->routing->turn_memory, 0);
    if (kv_arena_alloc(&w->routing->turn_memory, 2 * TURN_BYTES) != NULL) kv_arena_reset(&w->routing->turn_memory); /* keeps it: turns do without malloc */
}
