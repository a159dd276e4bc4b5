#include <stdio.h>
#include <stdlib.h>

#include "server/core/limits.h"
#include "server/txn/script/sources.h"
#include "tests/sim/workloads/txn_locks.h"
#include "tests/sim/workloads/workload_redis.h"

/* One client that lists and flushes keys inside transactions, and loads scripts. Each round has keys and a script of
 * its own, and ends at the first call that fails. Checked:
 * (1) KEYS and SCAN, in MULTI and in a script, return the keys written before, with the transaction's own changes.
 * (2) Behind FLUSHDB a transaction finds no key, and the round's keys are gone afterwards.
 * (3) A script that was loaded exists on every node, and runs there.
 * (4) So does a function, in the place of the last round's.
 * (5) No lock is left at the end. */
enum { TEXT_BYTES = 512 };

/* '#' stands for the round, and '@' for its script's SHA-1. The partitions meet at "m". */
#define SCRIPT "redis.call('del','a#.')return(redis.call('scan',0,'match','?#.')[2])"
enum step { FILL, LIST, LOAD, EXISTS, RUN, FLUSH, READ, LIBRARY, CALL, STEPS };
static const struct {
    const char *commands, *reply; /* what the replies end in */
} steps[STEPS] = {
    [FILL] = {"MSET a#. 1 n#. 1\n", "+OK\r\n"},
    [LIST] = {"MULTI\nSET z#. 1\nKEYS [y-z]#.\nDEL n#.\nKEYS [a-x]#.\nEXEC\n",
              "*4\r\n+OK\r\n*1\r\n$%\r\nz#.\r\n:1\r\n*1\r\n$%\r\na#.\r\n"},
    [LOAD] = {"SCRIPT LOAD \"" SCRIPT "\"\n", "$40\r\n@\r\n"},
    [EXISTS] = {"SCRIPT EXISTS @\n", "*1\r\n:1\r\n"},
    [RUN] = {"EVALSHA @ 0\n", "*1\r\n$%\r\nz#.\r\n"},
    [FLUSH] = {"MULTI\nSET b#. 1\nFLUSHDB\nDBSIZE\nKEYS *\nEXEC\n", "*4\r\n+OK\r\n+OK\r\n:0\r\n*0\r\n"},
    [READ] = {"EXISTS b#. z#.\n", ":0\r\n"},
    [LIBRARY] = {"FUNCTION LOAD REPLACE \"~!lua name=lister\\nredis.register_function('f#', function() "
                 "return redis.call('incr', 'a') > 0 and # end)\"\n",
                 "$6\r\nlister\r\n"},
    [CALL] = {"FCALL f# 1 a\n", ":#\r\n"},
};

struct lister {
    struct workload_context *x;
    struct sim_event next;
    struct sim_redis *redis;
    uint32_t keyspace, round;
    enum step step;
    struct script_sha sha;
    bool may_flush_late; /* a flush had an unknown outcome, and may delete the keys of a later round */
    bool may_load_late;  /* likewise, a library that may replace a later one */
    bool is_stopped;
};

/* '%' stands for the length of a key, and '~' for a '#'. */
static struct kv_slice expand(const struct lister *l, const char *pattern, char out[TEXT_BYTES])
{
    size_t size = 0;
    for (; *pattern != '\0'; pattern++) {
        char *at = out + size;
        if (*pattern == '#') size += (size_t)snprintf(at, TEXT_BYTES - size, "%u", l->round);
        else if (*pattern == '~') out[size++] = '#';
        else if (*pattern == '@') size += (size_t)snprintf(at, TEXT_BYTES - size, "%s", l->sha.text);
        else if (*pattern == '%')
            size += (size_t)snprintf(at, TEXT_BYTES - size, "%d", 2 + snprintf(NULL, 0, "%u", l->round));
        else out[size++] = *pattern;
        assert(size < TEXT_BYTES);
    }
    out[size] = '\0';
    return kv_slice(out, size);
}

static bool contains(struct kv_slice text, const char *part)
{
    return text.size > 0 && memmem(text.data, text.size, part, strlen(part)) != NULL;
}

static bool keeps_all_scripts(void)
{
    return server_limits.script_store_count == server_limits_default.script_store_count &&
           server_limits.script_store_bytes == server_limits_default.script_store_bytes;
}

static bool may_differ(const struct lister *l, struct kv_slice replies)
{
    if (contains(replies, "-NOSCRIPT No matching script. ") || l->step == EXISTS)
        return !keeps_all_scripts() || (l->step == EXISTS && replies.data[0] == '-');
    if (contains(replies, "-ERR Function not found")) return l->may_load_late;
    return replies.data[0] == '-' || contains(replies, "\n-") ||
           (l->may_flush_late && (l->step == LIST || l->step == RUN));
}

static void replied(void *context, enum sim_redis_outcome outcome, struct kv_slice replies)
{
    struct lister *l = context;
    char text[TEXT_BYTES];
    struct kv_slice due = expand(l, steps[l->step].reply, text);
    bool is_right = outcome == SIM_REDIS_REPLIED && replies.size >= due.size &&
                    kv_slice_eq(kv_slice(replies.data + replies.size - due.size, due.size), due);
    if (outcome == SIM_REDIS_REPLIED && !is_right && !may_differ(l, replies))
        workload_fail(l->x, "round %u, step %d: %.*s", l->round, l->step, (int)replies.size,
                      (const char *)replies.data);
    if (l->step == FLUSH && (outcome == SIM_REDIS_UNKNOWN || contains(replies, "-UNCERTAIN"))) l->may_flush_late = true;
    if (l->step == LIBRARY && !is_right) l->may_load_late = true;
    l->x->checked += is_right;
    l->step = is_right ? (enum step)((l->step + 1) % STEPS) : FILL;
    sim_after(l->x->sim, l->x->host, &l->next, KV_MS(1 + workload_below(l->x, 100)));
}

static void lister_next(struct sim_event *event)
{
    struct lister *l = container_of(event, struct lister, next);
    struct kv_slice split = kv_str("m");
    struct kv_keyspace wanted = {
        .name = kv_str("listings"), .kind = KV_KEY_RANGE, .partitions = 2, .splits = &split, .split_count = 1};
    char text[TEXT_BYTES];
    if (l->is_stopped) return;
    if (l->keyspace == 0) l->keyspace = workload_keyspace(l->x, &wanted);
    if (l->keyspace == 0) {
        sim_after(l->x->sim, l->x->host, &l->next, KV_MS(400));
        return;
    }
    if (l->step == FILL) {
        l->round++;
        l->sha = script_sha_of(expand(l, SCRIPT, text));
    }
    if (workload_below(l->x, 40) == 0) workload_reshape(l->x, l->keyspace, kv_str(l->round % 2 == 0 ? "m" : "x"));
    if (workload_below(l->x, 2) == 0) sim_redis_reconnect(l->redis);
    (void)expand(l, steps[l->step].commands, text);
    sim_redis_call(l->redis, text);
}

static void *lister_start(struct workload_context *x)
{
    struct lister *l = calloc(1, sizeof *l);
    assert(l != NULL);
    *l = (struct lister){.x = x, .next.fire = lister_next};
    l->redis = sim_redis_create(x, "listings", replied, l);
    sim_after(x->sim, x->host, &l->next, KV_MS(1));
    return l;
}

static void lister_stop(void *state)
{
    ((struct lister *)state)->is_stopped = true;
}

static bool lister_is_idle(const void *state)
{
    const struct lister *l = state;
    return !sim_redis_is_busy(l->redis) && cluster_lock_rows(l->x->cluster, l->keyspace) == 0;
}

static void lister_check(void *state)
{
    const struct lister *l = state;
    if (cluster_lock_rows(l->x->cluster, l->keyspace) > 0) workload_fail(l->x, "a lock is left");
}

static void lister_destroy(void *state)
{
    struct lister *l = state;
    sim_cancel(l->x->sim, &l->next);
    sim_redis_destroy(l->redis);
    free(l);
}

const struct workload_plugin workload_listings = {.start = lister_start,
                                                  .stop = lister_stop,
                                                  .is_idle = lister_is_idle,
                                                  .check = lister_check,
                                                  .destroy = lister_destroy};
