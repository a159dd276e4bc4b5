#include <stdio.h>
#include <stdlib.h>

#include "tests/sim/workloads/workload_redis.h"

/* Pipelines that mix reads and writes, plain and in MULTIs and scripts. Each has two new keys, on either side of a
 * boundary that comes and goes. A write appends a letter that names its step, so a read shows which writes it has seen.
 * Checked: it sees each acknowledged write before it, once and in order, and none that is later or was refused. */
enum { CLIENTS = 3, KEYS = 2, STEPS = 26, LONG_LETTERS = 300 };

enum form { APPEND, GET, MGET, MULTI_APPEND, MULTI_GET, EVAL_APPEND, EVAL_GET, FORMS };
enum fate { FATE_NONE, FATE_APPLIED, FATE_UNKNOWN };

struct step {
    enum form form;
    uint32_t key;
    enum fate fates[KEYS];
};

struct client {
    struct pipelines *p;
    struct sim_event next;
    struct sim_redis *redis;
    uint32_t id, round;
    uint32_t letters; /* that a write appends. Many make replies that a dedup record holds in pieces */
    struct step steps[STEPS];
};

struct pipelines {
    struct workload_context *x;
    struct client clients[CLIENTS];
    uint32_t keyspace;
    bool is_stopped;
};

/* ---- checking ---- */

static bool says(const struct resp_value *v, const char *text)
{
    return memmem(v->text.data, v->text.size, text, strlen(text)) != NULL;
}

static enum fate fate_of(const struct resp_value *v)
{
    if (v->type != RESP_ERROR || says(v, "(applied: yes)")) return FATE_APPLIED;
    return says(v, "(applied: no)") || says(v, "EXECABORT") ? FATE_NONE : FATE_UNKNOWN;
}

static struct resp_value next_value(struct kv_slice *replies)
{
    struct resp_value v = {.type = RESP_ERROR, .text = kv_str("")};
    (void)resp_next(replies, SIZE_MAX, &v);
    return v;
}

/* `at` is the reading step. Its own write, if it has one, comes first. */
static void check_read(const struct client *c, uint32_t at, uint32_t key, struct resp_value v)
{
    struct workload_context *x = c->p->x;
    bool is_seen[STEPS] = {0};
    int64_t last = -1;
    if (v.type == RESP_ERROR) return;
    for (size_t i = 0; !v.is_null && i < v.text.size; i += c->letters) {
        uint32_t step = (uint32_t)(v.text.data[i] - 'a');
        const char *wrong = step > at                                   ? "a later write"
                            : is_seen[step]                             ? "a write twice"
                            : c->steps[step].fates[key] == FATE_NONE    ? "a refused write"
                            : c->steps[step].fates[key] == FATE_UNKNOWN ? NULL
                            : step < last                               ? "writes out of order"
                                                                        : NULL;
        if (wrong != NULL) {
            workload_fail(x, "step %u (form %u) of client %u, round %u, sees %s: step %u", at, c->steps[at].form, c->id,
                          c->round, wrong, step);
            return;
        }
        is_seen[step] = true;
        if (c->steps[step].fates[key] == FATE_APPLIED) last = step;
    }
    for (uint32_t step = 0; step <= at; step++)
        if (c->steps[step].fates[key] == FATE_APPLIED && !is_seen[step])
            workload_fail(x, "step %u (form %u) of client %u, round %u, misses the write of step %u", at,
                          c->steps[at].form, c->id, c->round, step);
    x->checked++;
}

static void check_exec(struct client *c, uint32_t at, struct kv_slice *replies)
{
    struct step *s = &c->steps[at];
    bool writes = s->form == MULTI_APPEND;
    for (uint32_t i = 0; i < (writes ? 1 + KEYS + 1 : 1 + 1); i++) (void)next_value(replies); /* OK and QUEUED */
    struct resp_value exec = next_value(replies);
    for (uint32_t key = 0; writes && key < KEYS; key++) {
        struct resp_value v = exec.type == RESP_ARRAY ? next_value(replies) : exec;
        s->fates[key] = fate_of(&v);
        if (exec.type != RESP_ARRAY && s->fates[key] == FATE_APPLIED) s->fates[key] = FATE_UNKNOWN;
    }
    if (exec.type == RESP_ARRAY) check_read(c, at, s->key, next_value(replies));
}

static void check_step(struct client *c, uint32_t at, struct kv_slice *replies)
{
    struct step *s = &c->steps[at];
    if (s->form == MULTI_APPEND || s->form == MULTI_GET) {
        check_exec(c, at, replies);
        return;
    }
    struct resp_value v = next_value(replies);
    if (s->form == APPEND || s->form == EVAL_APPEND) s->fates[s->key] = fate_of(&v);
    if (s->form == EVAL_APPEND && v.type == RESP_ERROR && s->fates[s->key] == FATE_APPLIED)
        s->fates[s->key] = FATE_UNKNOWN;
    if (s->form != MGET && s->form != APPEND) check_read(c, at, s->key, v);
    for (uint32_t key = 0; s->form == MGET && v.type == RESP_ARRAY && key < KEYS; key++)
        check_read(c, at, key, next_value(replies));
}

static void replied(void *context, enum sim_redis_outcome outcome, struct kv_slice replies)
{
    struct client *c = context;
    struct workload_context *x = c->p->x;
    for (uint32_t at = 0; outcome == SIM_REDIS_REPLIED && at < STEPS; at++) check_step(c, at, &replies);
    sim_after(x->sim, x->host, &c->next, KV_MS(1 + workload_below(x, 60)));
}

/* ---- generating ---- */

static void write_step(const struct client *c, uint32_t at, struct kv_buf *out)
{
    const struct step *s = &c->steps[at];
    char keys[KEYS][32], letters[LONG_LETTERS + 1] = {0};
    for (uint32_t i = 0; i < KEYS; i++) snprintf(keys[i], sizeof keys[i], "%c%u.%u", "az"[i], c->id, c->round);
    memset(letters, 'a' + (int)at, c->letters);
    const char *key = keys[s->key];
    switch (s->form) {
    case APPEND: kv_buf_printf(out, "APPEND %s %s\n", key, letters); break;
    case GET: kv_buf_printf(out, "GET %s\n", key); break;
    case MGET: kv_buf_printf(out, "MGET %s %s\n", keys[0], keys[1]); break;
    case MULTI_APPEND:
        kv_buf_printf(out, "MULTI\nAPPEND %s %s\nAPPEND %s %s\nGET %s\nEXEC\n", keys[0], letters, keys[1], letters,
                      key);
        break;
    case MULTI_GET: kv_buf_printf(out, "MULTI\nGET %s\nEXEC\n", key); break;
    case EVAL_APPEND:
        kv_buf_printf(out, "EVAL \"redis.call('APPEND',KEYS[1],ARGV[1]) return redis.call('GET',KEYS[1])\" 1 %s %s\n",
                      key, letters);
        break;
    case EVAL_GET: kv_buf_printf(out, "EVAL_RO \"return redis.call('GET',KEYS[1])\" 1 %s\n", key); break;
    case FORMS: break;
    }
}

/* Half of the pipelines stay in the lines. The others have plain commands and up to two other forms. */
static void write_pipeline(struct client *c, struct kv_buf *out)
{
    struct workload_context *x = c->p->x;
    enum form forms[] = {APPEND, GET, (enum form)workload_below(x, FORMS), (enum form)workload_below(x, FORMS)};
    uint32_t form_count = workload_below(x, 2) == 0 ? 2 : 4, key_count = 1 + (uint32_t)workload_below(x, KEYS);
    c->round++;
    c->letters = workload_below(x, 3) == 0 ? LONG_LETTERS : 1;
    for (uint32_t at = 0; at < STEPS; at++) {
        c->steps[at] = (struct step){forms[workload_below(x, form_count)], (uint32_t)workload_below(x, key_count), {0}};
        write_step(c, at, out);
    }
    kv_buf_append_u8(out, 0);
}

static void client_next(struct sim_event *event)
{
    struct client *c = container_of(event, struct client, next);
    struct pipelines *p = c->p;
    struct workload_context *x = p->x;
    struct kv_keyspace wanted = {.name = kv_str("pipelines"), .kind = KV_KEY_RANGE, .partitions = 1};
    if (p->is_stopped) return;
    if (p->keyspace == 0 && c->id == 0) p->keyspace = workload_keyspace(x, &wanted);
    if (p->keyspace == 0) {
        sim_after(x->sim, x->host, &c->next, KV_MS(400));
        return;
    }
    struct kv_buf text = {0};
    write_pipeline(c, &text);
    if (workload_below(x, 40) == 0) workload_reshape(x, p->keyspace, kv_str(workload_below(x, 2) == 0 ? "m" : "a1"));
    if (workload_below(x, 300) == 0)
        workload_fill_disk(x, 1 + (uint32_t)workload_below(x, cluster_size(x->cluster)), KV_MS(500));
    if (workload_below(x, 8) == 0) sim_redis_reconnect(c->redis);
    sim_redis_pace(c->redis, c->letters == 1 && workload_below(x, 4) == 0 ? KV_MS(1) << workload_below(x, 3) : 0);
    sim_redis_call(c->redis, (const char *)text.data);
    kv_buf_free(&text);
}

static void *pipelines_start(struct workload_context *x)
{
    struct pipelines *p = calloc(1, sizeof *p);
    assert(p != NULL);
    p->x = x;
    for (uint32_t i = 0; i < CLIENTS; i++) {
        struct client *c = &p->clients[i];
        *c = (struct client){.p = p, .id = i, .next.fire = client_next};
        c->redis = sim_redis_create(x, "pipelines", replied, c);
        sim_after(x->sim, x->host, &c->next, KV_MS(1));
    }
    return p;
}

static void pipelines_stop(void *state)
{
    ((struct pipelines *)state)->is_stopped = true;
}

static bool pipelines_is_idle(const void *state)
{
    const struct pipelines *p = state;
    for (uint32_t i = 0; i < CLIENTS; i++)
        if (sim_redis_is_busy(p->clients[i].redis)) return false;
    return true;
}

static void pipelines_check(void *state)
{
    const struct pipelines *p = state;
    if (p->keyspace != 0) workload_check_rows(p->x, p->keyspace);
}

static void pipelines_destroy(void *state)
{
    struct pipelines *p = state;
    for (uint32_t i = 0; i < CLIENTS; i++) {
        sim_cancel(p->x->sim, &p->clients[i].next);
        sim_redis_destroy(p->clients[i].redis);
    }
    free(p);
}

const struct workload_plugin workload_pipelines = {.start = pipelines_start,
                                                   .stop = pipelines_stop,
                                                   .is_idle = pipelines_is_idle,
                                                   .check = pipelines_check,
                                                   .destroy = pipelines_destroy};
