#include "server/request/request_impl.h"

#include <stdlib.h>

#include "client/base/prefetch.h"
#include "server/cluster/map.h"
#include "server/commands/txn/txn_step.h"

/* Writes wait until the end of the event-loop iteration, and are then routed partition by partition. With many
 * partitions, each write would otherwise fetch another Raft group from memory.
 *
 * (1) The writes of a partition keep their order. They go on before anything is applied, and before the map changes.
 * (2) Until then, only the partition's first cache line is used.
 * (3) The arguments are copied, because the next client's input overwrites them.
 * (4) Nothing branches on whether a write is the first of its partition, because that cannot be predicted. */
enum {
    ARGS_BYTES_MAX = 4096, /* Larger arguments get memory of their own, which they keep. */
    ARGS_LINES = 3         /* So many cache lines of the arguments are prefetched. */
};

static bool keep_arguments(struct request *r)
{
    size_t bytes = request_args_bytes(r);
    if (r->memory != NULL || r->body.arg_count == 0) return true;
    struct kv_slice *args = bytes > ARGS_BYTES_MAX ? NULL : kv_arena_alloc(&r->w->routing->turn_memory, bytes);
    if (args == NULL) return request_own(r);
    request_args_move(r, args);
    return true;
}

/* Lists the partition for the end of the iteration. Returns false if memory is short. */
static bool collects(struct worker *w, struct partition *p)
{
    struct partition_line *l = &w->routing->collecting;
    if (l->count == l->room) {
        uint32_t room = 2 * l->room + 16;
        struct partition **grown = realloc(l->at, room * sizeof(struct partition *));
        if (grown == NULL) return p->collects;
        l->at = grown;
        l->room = room;
    }
    if (l->count == 0) worker_turn(w);
    l->at[l->count] = p; /* By (4), this is always written, but counts only if the partition is new. */
    l->count += !p->collects;
    p->collects = true;
    return true;
}

bool request_collect(struct request *r, struct partition *p)
{
    bool is_later_call = r->command != nullptr && !request_is_first_call(r);
    if (!r->is_write || p->replica == NULL || is_later_call) return false;
    if (kv_op_is_of_merges(r->body.op) || txn_is_step(r->body.op) || !collects(r->w, p)) return false;
    if (!keep_arguments(r)) return true;
    request_enter(r, REQUEST_COLLECTED);
    r->partition = p->id;
    r->queue_next = NULL;
    *p->collected_end = r;
    p->collected_end = &r->queue_next;
    return true;
}

void request_uncollect(struct request *r)
{
    struct partition *p = map_get(r->w, r->partition);
    struct request **link = &p->collected;
    while (*link != r) link = &(*link)->queue_next;
    *link = r->queue_next;
    if (*link == NULL) p->collected_end = link;
    r->queue_next = NULL;
}

static void prefetch_write(const struct request *r)
{
    kv_prefetch(&r->body);
    request_prefetch(r);
}

/* Prefetches what a write points to. The write itself was prefetched a step ago. */
static void prefetch_behind(const struct request *r)
{
    for (uintptr_t line = 0; line < ARGS_LINES; line++)
        kv_prefetch((const void *)((uintptr_t)r->body.args + line * REQUEST_LINE_BYTES));
    prefetch_write(request_next_or_last(r));
}

void request_route_writes(struct partition *p)
{
    struct request *r = p->collected;
    p->collected = NULL;
    p->collected_end = &p->collected;
    for (struct request *next; r != NULL; r = next) {
        prefetch_behind(request_next_or_last(r));
        next = r->queue_next;
        r->queue_next = NULL;
        request_enter(r, REQUEST_ROUTING);
        request_route(r, p);
    }
}

/* A software pipeline: each stage reads only what the stage before it prefetched one partition ago. */
static void prefetch_coming(const struct worker *w)
{
    const struct partition_line *l = &w->routing->collecting;
    if (l->count > 2) kv_prefetch(l->at[l->count - 3]);
    if (l->count > 1 && l->at[l->count - 2]->collected != NULL) prefetch_write(l->at[l->count - 2]->collected);
    if (l->count == 0) return;
    const struct partition *next = l->at[l->count - 1];
    if (next->collected != NULL) prefetch_behind(next->collected);
    log_prefetch_group(store_log(w->store), next->id);
    if (next->replica != NULL) next->replica->ops->prefetch(w, next->replica);
}

bool request_route_next(struct worker *w)
{
    struct partition_line *l = &w->routing->collecting;
    if (l->count == 0) return false;
    struct partition *p = l->at[--l->count];
    prefetch_coming(w);
    p->collects = false;
    request_route_writes(p);
    return true;
}
