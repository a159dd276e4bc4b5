#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "tests/sim/workloads/workload_redis.h"
#include "tools/check/txn.h"

/* Several connections pipeline transactions over shared lists. A list is a string of numbers, each followed by a comma.
 * A transaction is an APPEND, a GET, a script, an MGET or a MULTI. Checked: the history is strictly serializable, in an
 * order that keeps each connection's order as far as `kvsim --order` demands. */
enum { CLIENTS = 4, DEPTH_MAX = 16, STEPS_MAX = 2, LISTS = 6, APPENDS_MAX = 30, KEY_BYTES = 24 };
enum form { FORM_SINGLE, FORM_MGET, FORM_MULTI };

/* Each hash tag has two lists, and lies in another of the keyspace's first three partitions. */
static const char tags[LISTS / 2] = {'b', 'c', 'a'};

struct transaction {
    int64_t process;
    enum form form;
    bool is_script; /* A single step runs inside EVAL or EVAL_RO. */
    uint32_t step_count;
    struct step {
        char key[KEY_BYTES];
        int64_t element; /* 0: the step is a read. */
    } steps[STEPS_MAX];
};

struct client {
    struct connections *all;
    struct sim_event next;
    struct sim_redis *redis;
    struct transaction pipeline[DEPTH_MAX];
    uint32_t depth;
};

struct connections {
    struct workload_context *x;
    struct history *history;
    struct client clients[CLIENTS];
    uint32_t keyspace;
    uint32_t appended[LISTS]; /* A list gets a new key after APPENDS_MAX elements. */
    int64_t last_element, last_process;
    bool is_stopped;
};

/* ---- recording ---- */

static struct resp_value next_value(struct kv_slice *replies)
{
    struct resp_value v = {.type = RESP_ERROR, .text = kv_str("")};
    (void)resp_next(replies, SIZE_MAX, &v);
    return v;
}

static void add_read(json_t *steps, const char *key, struct resp_value v)
{
    int64_t elements[2 * APPENDS_MAX + 1] = {0};
    uint32_t count = 0;
    for (size_t i = 0; !v.is_null && i < v.text.size && count < 2 * APPENDS_MAX; i++) {
        if (v.text.data[i] == ',') count++;
        else elements[count] = 10 * elements[count] + (v.text.data[i] - '0');
    }
    txn_step_read(steps, key, elements, count);
}

/* For HISTORY_OK, it takes the result of each step from `replies`. A pipeline begins after the one before it has
 * ended, so the history may treat each as a connection of its own. */
static void record(struct client *c, const struct transaction *t, enum history_type type, struct kv_slice *replies)
{
    struct workload_context *x = c->all->x;
    struct history_event event = {.process = t->process,
                                  .connection = c->pipeline[0].process,
                                  .type = type,
                                  .f = HISTORY_TXN,
                                  .value = json_array(),
                                  .time_ns = sim_now_ns(x->sim)};
    for (const struct step *s = t->steps; s < t->steps + t->step_count; s++) {
        struct resp_value v = type == HISTORY_OK ? next_value(replies) : (struct resp_value){0};
        if (v.type == RESP_ERROR) workload_fail(x, "a step of a committed transaction has no result");
        if (s->element != 0) txn_step_append(event.value, s->key, s->element);
        else if (type == HISTORY_OK) add_read(event.value, s->key, v);
        else txn_step_read(event.value, s->key, NULL, 0);
    }
    char why[128];
    if (history_add(c->all->history, &event, 0, why, sizeof why) != KV_OK) workload_fail(x, "%s", why);
    json_decref(event.value);
    x->checked += type == HISTORY_OK;
}

static bool says(const struct resp_value *v, const char *text)
{
    return memmem(v->text.data, v->text.size, text, strlen(text)) != NULL;
}

static void record_reply(struct client *c, const struct transaction *t, struct kv_slice *replies)
{
    for (uint32_t i = 0; t->form == FORM_MULTI && i <= t->step_count; i++) (void)next_value(replies); /* OK, QUEUED */
    struct kv_slice rest = *replies;
    struct resp_value v = next_value(&rest);
    if (v.type == RESP_ERROR || t->form != FORM_SINGLE) *replies = rest;
    if (v.type != RESP_ERROR) record(c, t, HISTORY_OK, replies);
    else record(c, t, says(&v, "(applied: no)") || says(&v, "EXECABORT") ? HISTORY_FAIL : HISTORY_INFO, replies);
}

static void replied(void *context, enum sim_redis_outcome outcome, struct kv_slice replies)
{
    struct client *c = context;
    struct workload_context *x = c->all->x;
    for (const struct transaction *t = c->pipeline; t < c->pipeline + c->depth; t++) {
        if (outcome == SIM_REDIS_REPLIED) record_reply(c, t, &replies);
        else record(c, t, outcome == SIM_REDIS_NOT_SENT ? HISTORY_FAIL : HISTORY_INFO, &replies);
    }
    /* Clients start in the same millisecond, so that their pipelines overlap. */
    uint64_t period_ns = KV_MS(50);
    sim_after(x->sim, x->host, &c->next, period_ns - sim_now_ns(x->sim) % period_ns + workload_below(x, KV_MS(1)));
}

/* ---- generating ---- */

static void draw(struct connections *all, struct transaction *t, bool is_plain, uint32_t list_count)
{
    struct workload_context *x = all->x;
    *t = (struct transaction){.process = ++all->last_process};
    if (!is_plain && workload_below(x, 3) == 0) t->form = workload_below(x, 2) == 0 ? FORM_MGET : FORM_MULTI;
    t->is_script = !is_plain && t->form == FORM_SINGLE && workload_below(x, 3) == 0;
    t->step_count = t->form == FORM_SINGLE ? 1 : STEPS_MAX;
    for (struct step *s = t->steps; s < t->steps + t->step_count; s++) {
        uint32_t list = (uint32_t)workload_below(x, list_count);
        (void)snprintf(s->key, sizeof s->key, "{%c}%u.%u", tags[list / 2], list, all->appended[list] / APPENDS_MAX);
        if (t->form == FORM_MGET || workload_below(x, 2) == 0) continue;
        s->element = ++all->last_element;
        all->appended[list]++;
    }
}

static void put(const struct transaction *t, struct kv_buf *out)
{
    if (t->form == FORM_MGET) {
        kv_buf_printf(out, "MGET %s %s\n", t->steps[0].key, t->steps[1].key);
        return;
    }
    if (t->is_script) {
        const struct step *s = t->steps;
        if (s->element == 0) kv_buf_printf(out, "EVAL_RO return(redis.call([[GET]],KEYS[1])) 1 %s\n", s->key);
        else
            kv_buf_printf(out, "EVAL return(redis.call([[APPEND]],KEYS[1],ARGV[1])) 1 %s %" PRId64 ",\n", s->key,
                          s->element);
        return;
    }
    if (t->form == FORM_MULTI) kv_buf_append_text(out, "MULTI\n");
    for (const struct step *s = t->steps; s < t->steps + t->step_count; s++) {
        if (s->element == 0) kv_buf_printf(out, "GET %s\n", s->key);
        else kv_buf_printf(out, "APPEND %s %" PRId64 ",\n", s->key, s->element);
    }
    if (t->form == FORM_MULTI) kv_buf_append_text(out, "EXEC\n");
}

static void send_pipeline(struct client *c)
{
    struct workload_context *x = c->all->x;
    struct kv_buf text = {0};
    bool is_plain = workload_below(x, 2) == 0;
    uint32_t list_count = workload_below(x, 3) == 0 ? 2 : LISTS; /* The first two lists share a partition. */
    c->depth = 1 + (uint32_t)workload_below(x, DEPTH_MAX);
    for (struct transaction *t = c->pipeline; t < c->pipeline + c->depth; t++) {
        draw(c->all, t, is_plain, list_count);
        put(t, &text);
        record(c, t, HISTORY_INVOKE, NULL);
    }
    kv_buf_append_u8(&text, 0);
    if (workload_below(x, 60) == 0) workload_reshape(x, c->all->keyspace, kv_str(c->pipeline[0].steps[0].key));
    if (workload_below(x, 8) == 0) sim_redis_reconnect(c->redis);
    sim_redis_pace(c->redis, workload_below(x, 4) == 0 ? KV_MS(1) : 0);
    sim_redis_call(c->redis, (const char *)text.data);
    kv_buf_free(&text);
}

static void client_next(struct sim_event *event)
{
    struct client *c = container_of(event, struct client, next);
    struct connections *all = c->all;
    struct kv_keyspace wanted = {.name = kv_str("connections"), .kind = KV_KEY_HASH, .partitions = 3};
    if (all->is_stopped) return;
    if (all->keyspace == 0 && c == all->clients) all->keyspace = workload_keyspace(all->x, &wanted);
    if (all->keyspace == 0) sim_after(all->x->sim, all->x->host, &c->next, KV_MS(400));
    else send_pipeline(c);
}

static void *connections_start(struct workload_context *x)
{
    struct connections *all = calloc(1, sizeof *all);
    assert(all != NULL);
    all->x = x;
    all->history = history_create();
    for (struct client *c = all->clients; c < all->clients + CLIENTS; c++) {
        *c = (struct client){.all = all, .next.fire = client_next};
        c->redis = sim_redis_create(x, "connections", replied, c);
        sim_after(x->sim, x->host, &c->next, KV_MS(1));
    }
    return all;
}

static void connections_stop(void *state)
{
    ((struct connections *)state)->is_stopped = true;
}

static bool connections_is_idle(const void *state)
{
    const struct connections *all = state;
    for (const struct client *c = all->clients; c < all->clients + CLIENTS; c++)
        if (sim_redis_is_busy(c->redis)) return false;
    return true;
}

static void connections_check(void *state)
{
    const struct connections *all = state;
    workload_check_history(all->x, all->history);
}

static void connections_destroy(void *state)
{
    struct connections *all = state;
    for (struct client *c = all->clients; c < all->clients + CLIENTS; c++) {
        sim_cancel(all->x->sim, &c->next);
        sim_redis_destroy(c->redis);
    }
    history_free(all->history);
    free(all);
}

const struct workload_plugin workload_connections = {.start = connections_start,
                                                     .stop = connections_stop,
                                                     .is_idle = connections_is_idle,
                                                     .check = connections_check,
                                                     .destroy = connections_destroy};
