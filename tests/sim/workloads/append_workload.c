#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "tests/sim/workloads/txn_locks.h"
#include "tests/sim/workloads/workload_redis.h"
#include "tools/check/check.h"
#include "tools/check/txn.h"

/* List-append transactions over the Redis protocol, judged for strict serializability. A list is a string of numbers,
 * each followed by a comma. An operation is a single command, an MGET, a script, a MULTI, or a MULTI whose first
 * append is computed by the client under WATCH. Only the last kind may return nil. A script declares only its first two
 * keys. Behind one that begins with an append, the same pipeline reads that list by a second script, which must see it.
 * Most clients start at the same moments, so that their transactions meet in batches. */
enum { CLIENTS = 8, LISTS = 8, APPENDS_MAX = 40, KEY_BYTES = 16 };
enum form { FORM_SINGLE, FORM_MGET, FORM_SCRIPT, FORM_MULTI, FORM_WATCH, FORM_WATCHED_MULTI };

/* ARGV: a key and an element for each step; 0 reads. */
#define STEPS_SCRIPT                                                                                                   \
    "\"local r = {} for i = 1, #ARGV, 2 do r[#r + 1] = ARGV[i + 1] == '0' and redis.call('get', ARGV[i]) or "          \
    "ARGV[i + 1] ~= '0' and redis.call('append', ARGV[i], ARGV[i + 1] .. ',') end return r\""
#define FOLLOWER_SCRIPT "\"redis.call('incr', KEYS[1]) return redis.call('get', ARGV[1])\""

struct list_step {
    char key[KEY_BYTES];
    int64_t element; /* 0: a read */
};

struct appender {
    struct appends *all;
    struct sim_redis *redis;
    struct sim_event next;
    int64_t process;
    enum form form;
    struct list_step steps[LISTS];
    uint32_t step_count;
};

struct appends {
    struct workload_context *x;
    struct history *history;
    uint32_t keyspace;
    struct appender clients[CLIENTS];
    uint32_t appended[LISTS]; /* a list gets a new key after APPENDS_MAX elements */
    int64_t last_element, last_process;
    uint32_t generations_to_read; /* at the end */
    bool is_stopped;
};

static void add_read(json_t *steps, const char *key, struct kv_slice text)
{
    int64_t elements[2 * APPENDS_MAX + 1] = {0};
    uint32_t count = 0;
    for (size_t i = 0; i < text.size && count < 2 * APPENDS_MAX; i++) {
        if (text.data[i] == ',') count++;
        else elements[count] = 10 * elements[count] + (text.data[i] - '0');
    }
    txn_step_read(steps, key, elements, count);
}

/* `replies`: of HISTORY_OK, one for each step. */
static void record(struct appender *c, enum history_type type, struct kv_slice replies)
{
    struct appends *all = c->all;
    json_t *steps = json_array();
    for (uint32_t i = 0; i < c->step_count; i++) {
        struct resp_value v = {0};
        if (type == HISTORY_OK && (resp_next(&replies, SIZE_MAX, &v) != KV_OK || v.type == RESP_ERROR))
            workload_fail(all->x, "step %u of a committed transaction has no result", i);
        if (c->steps[i].element != 0) txn_step_append(steps, c->steps[i].key, c->steps[i].element);
        else if (type == HISTORY_OK) add_read(steps, c->steps[i].key, v.is_null ? kv_str("") : v.text);
        else txn_step_read(steps, c->steps[i].key, NULL, 0);
    }
    char why[128];
    struct history_event event = {
        .process = c->process, .type = type, .f = HISTORY_TXN, .value = steps, .time_ns = sim_now_ns(all->x->sim)};
    if (history_add(all->history, &event, 0, why, sizeof why) != KV_OK) workload_fail(all->x, "%s", why);
    json_decref(steps);
}

static void complete(struct appender *c, enum history_type type, struct kv_slice replies)
{
    struct appends *all = c->all;
    record(c, type, replies);
    if (type == HISTORY_INFO) c->process = ++all->last_process;
    if (type == HISTORY_OK) all->x->checked++;
    if (type == HISTORY_OK && all->generations_to_read > 0) all->generations_to_read--;
    if (type != HISTORY_OK || workload_below(all->x, 30) == 0) sim_redis_reconnect(c->redis);
    sim_after(all->x->sim, all->x->host, &c->next, txn_pause_ns(all->x));
}

static void send_script(struct appender *c)
{
    struct kv_buf text = {0};
    kv_buf_printf(&text, "EVAL %s 2 %s %s", STEPS_SCRIPT, c->steps[0].key, c->steps[1].key);
    for (uint32_t i = 0; i < c->step_count; i++)
        kv_buf_printf(&text, " %s %" PRId64, c->steps[i].key, c->steps[i].element);
    if (c->steps[0].element != 0)
        kv_buf_printf(&text, "\nEVAL %s 2 n%" PRId64 " m%" PRId64 " %s", FOLLOWER_SCRIPT, c->process, c->process,
                      c->steps[0].key);
    kv_buf_append(&text, "\n", 2);
    sim_redis_call(c->redis, (const char *)text.data);
    kv_buf_free(&text);
}

/* `replies`: those of the first script's steps, then that of the second script. */
static void check_follower(struct appender *c, struct kv_slice replies)
{
    struct resp_value v = {0};
    for (uint32_t i = 0; i <= c->step_count; i++)
        if (resp_next(&replies, SIZE_MAX, &v) != KV_OK || v.type == RESP_ERROR) return;
    int64_t element = 0;
    for (size_t i = 0; !v.is_null && i < v.text.size; i++) {
        if (v.text.data[i] == ',' && element == c->steps[0].element) return;
        element = v.text.data[i] == ',' ? 0 : 10 * element + (v.text.data[i] - '0');
    }
    workload_fail(c->all->x, "a script overtook the one before it, which appended %" PRId64, c->steps[0].element);
}

/* `watched`: of FORM_WATCHED_MULTI, the list of the first step. */
static void send_steps(struct appender *c, struct kv_slice watched)
{
    bool is_multi = c->form == FORM_MULTI || c->form == FORM_WATCHED_MULTI;
    struct kv_buf text = {0};
    if (c->form == FORM_WATCH) kv_buf_printf(&text, "WATCH %s\nGET %s\n", c->steps[0].key, c->steps[0].key);
    if (c->form == FORM_MGET) kv_buf_append_text(&text, "MGET");
    if (is_multi) kv_buf_append_text(&text, "MULTI\n");
    for (uint32_t i = 0; i < c->step_count && c->form != FORM_WATCH; i++) {
        const struct list_step *s = &c->steps[i];
        if (c->form == FORM_MGET) kv_buf_printf(&text, " %s", s->key);
        else if (s->element == 0) kv_buf_printf(&text, "GET %s\n", s->key);
        else if (i > 0 || c->form != FORM_WATCHED_MULTI)
            kv_buf_printf(&text, "APPEND %s %" PRId64 ",\n", s->key, s->element);
        else kv_buf_printf(&text, "SET %s %.*s%" PRId64 ",\n", s->key, (int)watched.size, watched.data, s->element);
    }
    if (c->form == FORM_MGET) kv_buf_append_text(&text, "\n");
    if (is_multi) kv_buf_append_text(&text, "EXEC\n");
    kv_buf_append_u8(&text, 0);
    sim_redis_call(c->redis, (const char *)text.data);
    kv_buf_free(&text);
}

static void replied(void *context, enum sim_redis_outcome outcome, struct kv_slice replies)
{
    struct appender *c = context;
    if (outcome != SIM_REDIS_REPLIED) {
        complete(c, outcome == SIM_REDIS_NOT_SENT ? HISTORY_FAIL : HISTORY_INFO, replies);
        return;
    }
    struct kv_slice rest = replies;
    struct resp_value v = {0};
    while (resp_next(&rest, SIZE_MAX, &v) == KV_OK && v.type == RESP_STATUS) continue; /* OK, QUEUED */
    if (v.type == RESP_ERROR) {
        complete(c, sim_redis_is_uncertain(&v) ? HISTORY_INFO : HISTORY_FAIL, rest);
    } else if (c->form == FORM_WATCH) {
        c->form = FORM_WATCHED_MULTI;
        send_steps(c, v.is_null ? kv_str("") : v.text);
    } else if (c->form == FORM_SINGLE) {
        complete(c, HISTORY_OK, replies);
    } else {
        if (v.is_null && c->form != FORM_WATCHED_MULTI) workload_fail(c->all->x, "EXEC returned nil without WATCH");
        if (c->form == FORM_SCRIPT) check_follower(c, rest);
        complete(c, v.is_null ? HISTORY_FAIL : HISTORY_OK, rest);
    }
}

static void step_set(struct list_step *s, uint32_t list, uint32_t generation, int64_t element)
{
    (void)snprintf(s->key, sizeof s->key, "l%u.%u", list, generation);
    s->element = element;
}

static void draw_steps(struct appender *c)
{
    struct appends *all = c->all;
    c->form = (enum form)workload_below(all->x, FORM_WATCH + 1);
    c->step_count = c->form == FORM_SINGLE ? 1 : 2 + (uint32_t)workload_below(all->x, 3);
    for (uint32_t i = 0; i < c->step_count; i++) {
        uint32_t list = (uint32_t)workload_below(all->x, LISTS);
        bool appends = c->form != FORM_MGET && ((c->form == FORM_WATCH && i == 0) || workload_below(all->x, 2) == 0);
        step_set(&c->steps[i], list, all->appended[list] / APPENDS_MAX, appends ? ++all->last_element : 0);
        all->appended[list] += appends;
    }
    if (workload_below(all->x, 70) == 0) workload_reshape(all->x, all->keyspace, kv_str(c->steps[0].key));
}

static void client_next(struct sim_event *event)
{
    struct appender *c = container_of(event, struct appender, next);
    struct appends *all = c->all;
    if (all->is_stopped && (all->generations_to_read == 0 || c != all->clients)) return;
    if (all->keyspace == 0) {
        struct kv_keyspace wanted = {.name = kv_str("lists"), .kind = KV_KEY_HASH, .partitions = 3};
        all->keyspace = workload_keyspace(all->x, &wanted);
        sim_after(all->x->sim, all->x->host, &c->next, KV_MS(400));
        return;
    }
    if (all->is_stopped) {
        c->form = FORM_MGET;
        c->step_count = LISTS;
        for (uint32_t i = 0; i < LISTS; i++) step_set(&c->steps[i], i, all->generations_to_read - 1, 0);
    } else {
        draw_steps(c);
    }
    record(c, HISTORY_INVOKE, kv_str(""));
    if (c->form == FORM_SCRIPT) send_script(c);
    else send_steps(c, kv_str(""));
}

static void *append_start(struct workload_context *x)
{
    struct appends *all = calloc(1, sizeof *all);
    assert(all != NULL);
    all->x = x;
    all->history = history_create();
    for (uint32_t i = 0; i < CLIENTS; i++) {
        struct appender *c = &all->clients[i];
        *c = (struct appender){.all = all, .next.fire = client_next, .process = ++all->last_process};
        c->redis = sim_redis_create(x, "lists", replied, c);
        sim_after(x->sim, x->host, &c->next, i * KV_MS(100));
    }
    return all;
}

static void append_stop(void *state)
{
    ((struct appends *)state)->is_stopped = true;
}

static bool append_is_idle(const void *state)
{
    const struct appends *all = state;
    for (uint32_t i = 0; i < CLIENTS; i++)
        if (sim_redis_is_busy(all->clients[i].redis)) return false;
    return all->generations_to_read == 0 && cluster_lock_rows(all->x->cluster, all->keyspace) == 0;
}

static void append_read_back(void *state)
{
    struct appends *all = state;
    for (uint32_t i = 0; i < LISTS; i++) {
        uint32_t generations = (all->appended[i] + APPENDS_MAX - 1) / APPENDS_MAX;
        if (generations > all->generations_to_read) all->generations_to_read = generations;
    }
    sim_after(all->x->sim, all->x->host, &all->clients[0].next, KV_MS(1));
}

static void append_check(void *state)
{
    const struct appends *all = state;
    struct check_result result;
    check_history(all->history, &(struct check_options){0}, &result);
    if (result.verdict != CHECK_VALID) {
        check_print(all->history, &result, "lists", stderr);
        workload_fail(all->x, "%s: %s", result.anomaly != NULL ? result.anomaly : "no verdict", result.why);
    }
    check_result_free(&result);
}

static void append_destroy(void *state)
{
    struct appends *all = state;
    for (uint32_t i = 0; i < CLIENTS; i++) {
        sim_cancel(all->x->sim, &all->clients[i].next);
        sim_redis_destroy(all->clients[i].redis);
    }
    history_free(all->history);
    free(all);
}

const struct workload_plugin workload_append = {.start = append_start,
                                                .stop = append_stop,
                                                .is_idle = append_is_idle,
                                                .read_back = append_read_back,
                                                .check = append_check,
                                                .destroy = append_destroy};
