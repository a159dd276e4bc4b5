#include <stdlib.h>

#include "client/base/text.h"
#include "tests/sim/workloads/workload_redis.h"

/* Each pipeline pushes numbered jobs to a new list, repeats one blocking pop, and then counts the jobs that are left.
 * Checked: the jobs arrive once and in order, and at most one is missing for each pop whose outcome is unknown. */
enum { CLIENTS = 2, JOBS_MAX = 16, POPS_MAX = 12 };

/* '#' stands for the round. The jobs are in m#, and a# is in another partition at first. */
static const char *const commands[] = {"BLPOP m# 0.02\n", "BLPOP a# m# z# 0.02\n",
                                       "BLMOVE m# m#-active LEFT LEFT 0.02\n", "BLMOVE m# a# LEFT LEFT 0.02\n",
                                       "BLMPOP 0.02 1 m# LEFT\n"};

struct client {
    struct pops *all;
    struct sim_event next;
    struct sim_redis *redis;
    uint32_t round, job_count, pop_count;
};

struct pops {
    struct workload_context *x;
    struct client clients[CLIENTS];
    uint32_t keyspace, rounds;
    bool is_stopped;
};

/* Returns the last scalar of the next reply, which for a pop is its job. */
static struct resp_value last_of_reply(struct kv_slice *replies)
{
    struct resp_value v = {0};
    for (int64_t left = 1; left > 0 && resp_next(replies, SIZE_MAX, &v) == KV_OK; left--)
        if (v.type == RESP_ARRAY && !v.is_null) left += v.number;
    return v;
}

static void check_replies(const struct client *c, struct kv_slice replies)
{
    static const char refused[] = "(applied: no)";
    struct workload_context *x = c->all->x;
    int64_t last = 0, delivered = 0, unknown = 0;
    if (last_of_reply(&replies).type != RESP_INTEGER) return;
    for (uint32_t i = 0; i < c->pop_count; i++) {
        struct resp_value v = last_of_reply(&replies);
        if (v.type == RESP_ERROR) unknown += memmem(v.text.data, v.text.size, refused, sizeof refused - 1) == NULL;
        if (v.type == RESP_ERROR || v.is_null) continue;
        int64_t job = 0;
        delivered++;
        if (!kv_parse_i64(v.text, &job) || job <= last || job > delivered + unknown)
            workload_fail(x, "round %u: pop %u got job %lld after job %lld", c->round, i, (long long)job,
                          (long long)last);
        last = job;
        x->checked++;
    }
    struct resp_value left = last_of_reply(&replies);
    int64_t missing = c->job_count - delivered - left.number;
    if (left.type == RESP_INTEGER && (missing < 0 || missing > unknown))
        workload_fail(x, "round %u: %lld jobs are missing, with %lld pops in doubt", c->round, (long long)missing,
                      (long long)unknown);
}

static void replied(void *context, enum sim_redis_outcome outcome, struct kv_slice replies)
{
    struct client *c = context;
    struct workload_context *x = c->all->x;
    if (outcome == SIM_REDIS_REPLIED) check_replies(c, replies);
    sim_after(x->sim, x->host, &c->next, KV_MS(1 + workload_below(x, 100)));
}

static void put(struct kv_buf *out, const char *pattern, uint32_t round)
{
    for (; *pattern != '\0'; pattern++) {
        if (*pattern == '#') kv_buf_printf(out, "%u", round);
        else kv_buf_append_u8(out, (uint8_t)*pattern);
    }
}

static void send_round(struct client *c)
{
    struct workload_context *x = c->all->x;
    const char *pop = commands[workload_below(x, sizeof commands / sizeof commands[0])];
    struct kv_buf text = {0};
    c->round = ++c->all->rounds;
    c->job_count = 1 + (uint32_t)workload_below(x, JOBS_MAX);
    c->pop_count = 1 + (uint32_t)workload_below(x, POPS_MAX);
    put(&text, "RPUSH m#", c->round);
    for (uint32_t job = 1; job <= c->job_count; job++) kv_buf_printf(&text, " %u", job);
    kv_buf_append_u8(&text, '\n');
    for (uint32_t i = 0; i < c->pop_count; i++) put(&text, pop, c->round);
    put(&text, "LLEN m#\n", c->round);
    kv_buf_append_u8(&text, 0);
    sim_redis_call(c->redis, (const char *)text.data);
    kv_buf_free(&text);
}

static void client_next(struct sim_event *event)
{
    struct client *c = container_of(event, struct client, next);
    struct pops *all = c->all;
    struct workload_context *x = all->x;
    struct kv_slice split = kv_str("m");
    struct kv_keyspace wanted = {
        .name = kv_str("pops"), .kind = KV_KEY_RANGE, .partitions = 2, .splits = &split, .split_count = 1};
    if (all->is_stopped) return;
    if (all->keyspace == 0 && c == all->clients) all->keyspace = workload_keyspace(x, &wanted);
    if (all->keyspace == 0) {
        sim_after(x->sim, x->host, &c->next, KV_MS(400));
        return;
    }
    if (workload_below(x, 30) == 0) workload_reshape(x, all->keyspace, kv_str(all->rounds % 2 == 0 ? "m" : "m5"));
    if (workload_below(x, 8) == 0) sim_redis_reconnect(c->redis);
    send_round(c);
}

static void *pops_start(struct workload_context *x)
{
    struct pops *all = calloc(1, sizeof *all);
    assert(all != NULL);
    all->x = x;
    for (struct client *c = all->clients; c < all->clients + CLIENTS; c++) {
        *c = (struct client){.all = all, .next.fire = client_next};
        c->redis = sim_redis_create(x, "pops", replied, c);
        sim_after(x->sim, x->host, &c->next, KV_MS(1));
    }
    return all;
}

static void pops_stop(void *state)
{
    ((struct pops *)state)->is_stopped = true;
}

static bool pops_is_idle(const void *state)
{
    const struct pops *all = state;
    for (const struct client *c = all->clients; c < all->clients + CLIENTS; c++)
        if (sim_redis_is_busy(c->redis)) return false;
    return true;
}

static void pops_check(void *state)
{
    const struct pops *all = state;
    if (all->keyspace != 0) workload_check_rows(all->x, all->keyspace);
}

static void pops_destroy(void *state)
{
    struct pops *all = state;
    for (struct client *c = all->clients; c < all->clients + CLIENTS; c++) {
        sim_cancel(all->x->sim, &c->next);
        sim_redis_destroy(c->redis);
    }
    free(all);
}

const struct workload_plugin workload_pops = {
    .start = pops_start, .stop = pops_stop, .is_idle = pops_is_idle, .check = pops_check, .destroy = pops_destroy};
