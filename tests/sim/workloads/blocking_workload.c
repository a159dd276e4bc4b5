#include <stdio.h>
#include <stdlib.h>

#include "server/protocol/gateway/blocking_impl.h"
#include "server/replica/group/group.h"
#include "tests/sim/workloads/txn_locks.h"
#include "tests/sim/workloads/workload_redis.h"

/* Blocking pops and consumer groups over Redis connections. Each round has keys of its own, one consumer that blocks
 * on them, and one job. The consumer either waits for the job, or closes before it is pushed, or polls.
 * Checked:
 * (1) A job that is pushed after the consumer's close has reached its node stays in the queue.
 * (2) A job that was delivered is the round's, and is no longer in the queue.
 * (3) An acknowledged job stays in the queue if its consumer timed out, or was refused with (applied: no).
 * (4) No consumer is refused for want of a leader or a majority while it blocks.
 * (5) A poll finds a job that was acknowledged before it, and none that its own pipeline pushes after it.
 * (6) Waiting for keys that stay empty puts nothing into a log.
 * (7) No wake-up is lost: a sleeping client's keys are polled, and their news is due to be handed to it. */
enum { PAIRS = 4, TEXT_BYTES = 256, LATE_AUDIT_EVERY = 8 };
enum type { LIST, ZSET, STREAM };
enum order { BLOCKS, POLLS_AFTER, POLLS_BEFORE }; /* the push */

/* '#' stands for the round. The job goes to m#; a# stays empty, and is in another partition at first. */
static const struct pop {
    enum type type;
    const char *command;
    enum order order;
} pops[] = {
    {LIST, "BLPOP m# 2\n", BLOCKS},
    {LIST, "BRPOP a# m# 2\n", BLOCKS},
    {LIST, "BLMOVE m# a# LEFT RIGHT 2\n", BLOCKS},
    {LIST, "BRPOPLPUSH m# m#-active 2\n", BLOCKS},
    {LIST, "BLMPOP 2 2 a# m# LEFT\n", BLOCKS},
    {ZSET, "BZPOPMIN m# 2\n", BLOCKS},
    {ZSET, "BZPOPMAX a# m# 2\n", BLOCKS},
    {ZSET, "BZMPOP 2 1 m# MIN\n", BLOCKS},
    {STREAM, "XREADGROUP GROUP g c BLOCK 2000 STREAMS m# >\n", BLOCKS},
    {STREAM, "XREADGROUP GROUP g c BLOCK 2000 NOACK STREAMS a# m# > >\n", BLOCKS},
    {LIST, "BLPOP m# a# z# 2\n", BLOCKS},
    {LIST, "BRPOP a-idle z-idle 0.1\n", BLOCKS},
    {LIST, "BLMOVE z-idle a-idle LEFT LEFT 0.1\n", BLOCKS},
    {LIST, "RPOP m#\n", POLLS_AFTER},
    {LIST, "RPOPLPUSH m# a#\n", POLLS_AFTER},
    {ZSET, "ZMPOP 2 a# m# MIN\n", POLLS_AFTER},
    {STREAM, "XREADGROUP GROUP g c STREAMS m# >\n", POLLS_AFTER},
    {STREAM, "XREADGROUP GROUP g c STREAMS a# m# > >\n", POLLS_AFTER},
    {LIST, "LPOP m#\nLPUSH m# job#.\n", POLLS_BEFORE},
    {ZSET, "ZPOPMIN m#\nZADD m# 1 job#.\n", POLLS_BEFORE},
};
static const char CREATE[] = "XGROUP CREATE a# g 0 MKSTREAM\nXGROUP CREATE m# g 0 MKSTREAM\n";
static const char *const pushes[] = {"LPUSH m# job#.\n", "ZADD m# 1 job#.\n", "XADD m# * f job#.\n"};
static const char *const audits[] = {"LRANGE m# 0 -1\n", "ZRANGE m# 0 -1\n", "XREADGROUP GROUP g audit STREAMS m# >\n"};

enum step { BEGIN, CREATING, POP, CLOSE, PUSH, PUSHING, AUDIT, AUDITING };
enum fate { FATE_WAITING, FATE_UNKNOWN, FATE_LEFT, FATE_TAKEN }; /* of the job, by what the consumer knows */

struct pair {
    struct rounds *all;
    struct sim_event next;
    struct sim_redis *consumer, *producer;
    const struct pop *pop;
    uint32_t round;
    enum step step;
    enum fate fate;
    bool has_closed, is_acknowledged;
};

struct rounds {
    struct workload_context *x;
    struct pair pairs[PAIRS];
    uint32_t keyspace, rounds;
    bool is_stopped;
};

static void expand(const struct pair *p, const char *pattern, char out[TEXT_BYTES])
{
    size_t size = 0;
    for (; *pattern != '\0'; pattern++) {
        if (*pattern == '#') size += (size_t)snprintf(out + size, TEXT_BYTES - size, "%u", p->round);
        else out[size++] = *pattern;
        assert(size < TEXT_BYTES);
    }
    out[size] = '\0';
}

static void call(struct pair *p, struct sim_redis *client, const char *pattern)
{
    char text[TEXT_BYTES];
    expand(p, pattern, text);
    sim_redis_call(client, text);
}

static bool contains(const struct pair *p, struct kv_slice reply, const char *pattern)
{
    char text[TEXT_BYTES];
    expand(p, pattern, text);
    return reply.size > 0 && memmem(reply.data, reply.size, text, strlen(text)) != NULL;
}

static void go(struct pair *p, enum step step, uint64_t delay_ms)
{
    p->step = step;
    sim_after(p->all->x->sim, p->all->x->host, &p->next, KV_MS(delay_ms));
}

static enum step first_step(const struct pair *p)
{
    return p->pop->order == POLLS_AFTER ? PUSH : POP;
}

static void polled(struct pair *p, struct kv_slice reply)
{
    bool has_job = contains(p, reply, "job#."), is_error = reply.data[0] == '-';
    p->all->x->checked++;
    p->fate = has_job ? FATE_TAKEN : is_error && !contains(p, reply, "(applied: no)") ? FATE_UNKNOWN : FATE_LEFT;
    if (p->pop->order == POLLS_BEFORE && has_job)
        workload_fail(p->all->x, "round %u: a poll took the job that was pushed behind it", p->round);
    if (p->pop->order == POLLS_AFTER && p->is_acknowledged && !has_job && !is_error)
        workload_fail(p->all->x, "round %u: a poll missed an acknowledged job", p->round);
}

static void consumer_done(void *context, enum sim_redis_outcome outcome, struct kv_slice reply)
{
    struct pair *p = context;
    if (outcome != SIM_REDIS_REPLIED) p->fate = outcome == SIM_REDIS_NOT_SENT ? FATE_LEFT : FATE_UNKNOWN;
    else if (p->pop->order != BLOCKS) polled(p, reply);
    else if (contains(p, reply, "-NOQUORUM") && contains(p, reply, ", phase wait"))
        workload_fail(p->all->x, "round %u: did not wait: %.*s", p->round, (int)reply.size, (const char *)reply.data);
    else if (contains(p, reply, "job#.")) p->fate = FATE_TAKEN;
    else if (kv_slice_eq(reply, kv_str("*-1\r\n")) || contains(p, reply, "(applied: no)")) p->fate = FATE_LEFT;
    else if (reply.data[0] == '-') p->fate = FATE_UNKNOWN;
    else workload_fail(p->all->x, "round %u: reply %.*s", p->round, (int)reply.size, (const char *)reply.data);
}

/* (6), in the latest entries. */
static void check_log(struct workload_context *x, const struct group *g)
{
    enum { ENTRIES_MAX = 32 };
    struct log_entry entries[ENTRIES_MAX];
    uint64_t first = g->applied > ENTRIES_MAX ? g->applied - ENTRIES_MAX + 1 : 1;
    uint32_t count = 0;
    if (g->applied == 0 || g->installing || g->rowless || g->dead) return;
    if (log_cached(store_log(g->w->store), g->id, first, ENTRIES_MAX, SIZE_MAX, entries, &count) != KV_OK) return;
    for (uint32_t i = 0; i < count; i++)
        if (entries[i].bytes.size > 0 && memmem(entries[i].bytes.data, entries[i].bytes.size, "-idle", 5) != NULL)
            workload_fail(x, "partition %u logged an entry for a client that only waited", g->id);
}

/* (7) */
static void check_sleeper(struct workload_context *x, const struct blocked *b)
{
    for (uint32_t i = 0; i < b->link_count; i++) {
        const struct blocked_key *k = b->links[i].key;
        bool has_reason = b->has_failed || (k->is_worth_trying && k->news > b->tried && k->news > k->drained);
        bool awaits_poll = kv_list_is_linked(&k->in_resting) || kv_list_is_linked(&k->in_crowded);
        if (!k->is_polling && !awaits_poll && !kv_list_is_linked(&k->in_due))
            workload_fail(x, "a client waits for a key that is not polled");
        if (has_reason && !k->has_sleepers) workload_fail(x, "a client sleeps although its key has changed");
        if (k->has_sleepers && !kv_list_is_linked(&k->in_timed) && !kv_list_is_linked(&k->in_due))
            workload_fail(x, "nothing will look at a key whose clients wait for their turn");
    }
}

static void check_nodes(const struct rounds *all)
{
    for (uint32_t node = 1; node <= cluster_size(all->x->cluster); node++) {
        struct worker *w = cluster_worker(all->x->cluster, node);
        uint32_t cursor = 0;
        uint64_t id;
        if (w == NULL || w->stopping || w->poisoned) continue;
        for (void *g; kv_map_next(&w->groups, &cursor, &id, &g);)
            if (((struct group *)g)->descriptor.keyspace == all->keyspace) check_log(all->x, g);
        if (w->blocking == NULL) continue;
        kv_list_each(at, &w->blocking->waiting) check_sleeper(all->x, container_of(at, struct blocked, in_state));
    }
}

static void audited(const struct pair *p, struct kv_slice reply)
{
    struct workload_context *x = p->all->x;
    bool is_there = contains(p, reply, "job#.");
    int name_size = (int)strcspn(p->pop->command, " ");
    x->checked++;
    if (is_there && p->fate == FATE_TAKEN)
        workload_fail(x, "round %u: %.*s delivered a job that is still queued", p->round, name_size, p->pop->command);
    if (!is_there && p->fate == FATE_LEFT && p->is_acknowledged)
        workload_fail(x, "round %u: a job is gone after a %.*s that %s", p->round, name_size, p->pop->command,
                      p->has_closed ? "had closed" : "returned none");
}

static void producer_done(void *context, enum sim_redis_outcome outcome, struct kv_slice reply)
{
    struct pair *p = context;
    bool is_ok = outcome == SIM_REDIS_REPLIED && reply.data[0] != '-';
    if (p->step == CREATING) {
        go(p, kv_slice_eq(reply, kv_str("+OK\r\n+OK\r\n")) ? first_step(p) : BEGIN, 20);
    } else if (p->step == PUSHING && p->pop->order == POLLS_AFTER) {
        p->is_acknowledged = is_ok;
        go(p, POP, 1);
    } else if (p->step == PUSHING) {
        p->is_acknowledged = is_ok;
        go(p, AUDIT, 20 + workload_below(p->all->x, p->round % LATE_AUDIT_EVERY == 0 ? 1000 : 100));
    } else {
        if (is_ok) audited(p, reply);
        go(p, BEGIN, 1);
    }
}

static bool has_keyspace(struct rounds *all)
{
    struct kv_slice split = kv_str("m");
    struct kv_keyspace wanted = {
        .name = kv_str("blocking"), .kind = KV_KEY_RANGE, .partitions = 2, .splits = &split, .split_count = 1};
    if (all->keyspace == 0) all->keyspace = workload_keyspace(all->x, &wanted);
    return all->keyspace != 0;
}

static void begin_round(struct pair *p)
{
    struct rounds *all = p->all;
    if (all->is_stopped) return;
    if (!has_keyspace(all)) {
        go(p, BEGIN, 400);
        return;
    }
    p->round = ++all->rounds;
    p->pop = &pops[workload_below(all->x, sizeof pops / sizeof pops[0])];
    p->has_closed = p->is_acknowledged = false;
    if (workload_below(all->x, 30) == 0) workload_reshape(all->x, all->keyspace, kv_str(p->round % 2 ? "m" : "m5"));
    if (workload_below(all->x, 4) == 0) sim_redis_reconnect(p->producer);
    if (p->pop->type != STREAM) {
        go(p, first_step(p), 1);
        return;
    }
    p->step = CREATING;
    call(p, p->producer, CREATE);
}

static void close_consumer(struct pair *p)
{
    sim_redis_destroy(p->consumer);
    p->consumer = sim_redis_create(p->all->x, "blocking", consumer_done, p);
    p->has_closed = true;
}

static void push(struct pair *p)
{
    const struct workload_context *x = p->all->x;
    if (p->has_closed) p->fate = sim_close_is_under_way(x->sim, x->host) ? FATE_UNKNOWN : FATE_LEFT;
    p->step = PUSHING;
    call(p, p->producer, pushes[p->pop->type]);
}

static void pair_next(struct sim_event *event)
{
    struct pair *p = container_of(event, struct pair, next);
    struct workload_context *x = p->all->x;
    if (p->all->keyspace != 0) check_nodes(p->all);
    if (p->step == BEGIN) {
        begin_round(p);
    } else if (p->step == POP) {
        p->fate = FATE_WAITING;
        call(p, p->consumer, p->pop->command);
        if (p->pop->order != BLOCKS) go(p, AUDIT, 5);
        else if (workload_below(x, 3) > 0) go(p, CLOSE, 1 + workload_below(x, 100));
        else go(p, PUSH, workload_below(x, workload_below(x, 2) == 0 ? 3 : 100));
    } else if (p->step == CLOSE) {
        close_consumer(p);
        go(p, PUSH, 60);
    } else if (p->step == PUSH) {
        push(p);
    } else if (p->fate == FATE_WAITING) {
        go(p, AUDIT, 20);
    } else if (p->pop->order == POLLS_BEFORE) {
        go(p, BEGIN, 1);
    } else {
        p->step = AUDITING;
        call(p, p->producer, audits[p->pop->type]);
    }
}

static void *blocking_start(struct workload_context *x)
{
    struct rounds *all = calloc(1, sizeof *all);
    assert(all != NULL);
    all->x = x;
    for (struct pair *p = all->pairs; p < all->pairs + PAIRS; p++) {
        *p = (struct pair){.all = all, .next.fire = pair_next};
        p->consumer = sim_redis_create(x, "blocking", consumer_done, p);
        p->producer = sim_redis_create(x, "blocking", producer_done, p);
        go(p, BEGIN, 100 * (uint64_t)(p - all->pairs));
    }
    return all;
}

static void blocking_stop(void *state)
{
    ((struct rounds *)state)->is_stopped = true;
}

static bool blocking_is_idle(const void *state)
{
    const struct rounds *all = state;
    for (const struct pair *p = all->pairs; p < all->pairs + PAIRS; p++)
        if (p->step != BEGIN) return false;
    return cluster_lock_rows(all->x->cluster, all->keyspace) == 0;
}

static void blocking_check(void *state)
{
    const struct rounds *all = state;
    if (cluster_lock_rows(all->x->cluster, all->keyspace) > 0) workload_fail(all->x, "a lock is left");
}

static void blocking_destroy(void *state)
{
    struct rounds *all = state;
    for (struct pair *p = all->pairs; p < all->pairs + PAIRS; p++) {
        sim_cancel(all->x->sim, &p->next);
        sim_redis_destroy(p->consumer);
        sim_redis_destroy(p->producer);
    }
    free(all);
}

const struct workload_plugin workload_blocking = {.start = blocking_start,
                                                  .stop = blocking_stop,
                                                  .is_idle = blocking_is_idle,
                                                  .check = blocking_check,
                                                  .destroy = blocking_destroy};
