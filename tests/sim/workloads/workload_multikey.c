/* Multi-key commands, scans and FLUSHDB by concurrent clients, in a hash and a range keyspace that are split and merged
 * meanwhile. A third keyspace is created and dropped repeatedly, so that several replicas leave a store at once.
 *
 * These commands promise linearizability per key. Each is therefore recorded as one register operation on every key
 * it covers. A key has two registers: its value, and whether it exists, which is all that a scan shows. At the end
 * every key is read once more, and every replica must hold exactly what was read. */
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "tests/sim/workloads/workload_redis.h"
#include "tools/check/check.h"

enum { KEYS = 8, ALL_KEYS = (1 << KEYS) - 1, SPACES = 2, CLIENTS = 2 * SPACES, DROPS_MAX = 4, ABSENT = 0 };

/* Each pair shares a hash slot, so that MSET can write it. */
static const char *const keys[KEYS] = {"{a}x", "{a}y", "{b}x", "{b}y", "{c}x", "{c}y", "{d}x", "{d}y"};
static const char *const space_names[SPACES] = {"multi-hash", "multi-range"};

enum action { MSET, DEL, FLUSH, MGET, LIST_KEYS, SCAN };

struct client {
    struct multikey *m;
    uint32_t space;
    struct sim_redis *redis;
    struct sim_event think;
    bool owes_final_read;
    /* the open operation */
    enum action action;
    uint32_t covered;     /* a bit per key */
    int64_t values[KEYS]; /* written or read; a scan reads 1 for a key that exists */
    int64_t process;      /* the first of 2 * KEYS in the history */
};

struct multikey {
    struct workload_context *x;
    struct client clients[CLIENTS];
    uint32_t keyspaces[SPACES];
    struct sim_event administer;
    struct history *history;
    int64_t next_value, next_process;
    uint32_t drops;
    bool stopped;
};

static bool is_write(const struct client *c)
{
    return c->action <= FLUSH;
}

static void record_register(struct client *c, enum history_type type, uint32_t key, bool existence)
{
    char name[48], why[256];
    snprintf(name, sizeof name, "%s/%s%s", space_names[c->space], keys[key], existence ? "/exists" : "");
    json_t *value = json_null();
    if (is_write(c) || type == HISTORY_OK) value = json_integer(existence ? c->values[key] != ABSENT : c->values[key]);
    struct history_event e = {.process = c->process + 2 * (int64_t)key + existence,
                              .type = type,
                              .f = is_write(c) ? HISTORY_WRITE : HISTORY_READ,
                              .key = name,
                              .value = value,
                              .time_ns = sim_now_ns(c->m->x->sim)};
    if (history_add(c->m->history, &e, 0, why, sizeof why) != KV_OK) workload_fail(c->m->x, "%s", why);
    json_decref(value);
}

static void record(struct client *c, enum history_type type)
{
    if (type == HISTORY_INVOKE) c->process = c->m->next_process += 2 * (int64_t)KEYS;
    for (uint32_t k = 0; k < KEYS; k++) {
        if ((c->covered >> k & 1) == 0) continue;
        if (c->action <= MGET) record_register(c, type, k, false);
        record_register(c, type, k, true);
    }
}

static void choose(struct client *c)
{
    static const enum action mix[] = {MSET,  MSET, MSET, MSET, MSET, MSET,      MSET, DEL,
                                      FLUSH, MGET, MGET, MGET, MGET, LIST_KEYS, SCAN};
    struct workload_context *x = c->m->x;
    c->action = c->owes_final_read ? MGET : mix[workload_below(x, sizeof mix / sizeof mix[0])];
    c->covered = ALL_KEYS;
    if (c->action == DEL) c->covered = 1 + (uint32_t)workload_below(x, ALL_KEYS);
    if (c->action == MSET) {
        c->covered = 1 + (uint32_t)workload_below(x, 3);
        c->covered <<= 2 * workload_below(x, KEYS / 2);
    }
    for (uint32_t k = 0; k < KEYS; k++) c->values[k] = c->action == MSET ? ++c->m->next_value : ABSENT;
}

static void begin(struct sim_event *e)
{
    static const char *const commands[] = {"MSET", "DEL", "FLUSHDB", "MGET", "KEYS *", "SCAN 0 COUNT 2"};
    struct client *c = container_of(e, struct client, think);
    if (c->m->stopped && !c->owes_final_read) return;
    choose(c);
    struct kv_buf text = {0};
    kv_buf_append_text(&text, commands[c->action]);
    for (uint32_t k = 0; k < KEYS; k++) {
        if ((c->covered >> k & 1) == 0) continue;
        if (c->action == DEL || c->action == MGET) kv_buf_printf(&text, " %s", keys[k]);
        if (c->action == MSET) kv_buf_printf(&text, " %s %lld", keys[k], (long long)c->values[k]);
    }
    kv_buf_append(&text, "\n", sizeof "\n");
    record(c, HISTORY_INVOKE);
    sim_redis_call(c->redis, (const char *)text.data);
    kv_buf_free(&text);
}

static void end(struct client *c, enum history_type type)
{
    struct workload_context *x = c->m->x;
    record(c, type);
    if (type == HISTORY_OK) {
        x->checked++;
        c->owes_final_read = false;
    } else {
        sim_redis_reconnect(c->redis);
    }
    sim_after(x->sim, x->host, &c->think, 1 + workload_below(x, KV_MS(type == HISTORY_OK ? 120 : 400)));
}

static struct resp_value next_value(struct client *c, struct kv_slice *in)
{
    struct resp_value v = {0};
    if (resp_next(in, SIZE_MAX, &v) != KV_OK) workload_fail(c->m->x, "a reply is too short");
    return v;
}

static void take_values(struct client *c, struct kv_slice in)
{
    for (uint32_t k = 0; k < KEYS; k++) {
        struct resp_value v = next_value(c, &in);
        if (!v.is_null && !kv_parse_i64(v.text, &c->values[k])) workload_fail(c->m->x, "%s is no number", keys[k]);
    }
}

static void take_keys(struct client *c, struct kv_slice in, int64_t count)
{
    for (; count > 0; count--) {
        struct kv_slice key = next_value(c, &in).text;
        uint32_t k = 0;
        while (k < KEYS && !kv_slice_eq(key, kv_str(keys[k]))) k++;
        if (k < KEYS && c->values[k] == ABSENT) c->values[k] = 1;
        else workload_fail(c->m->x, "a scan repeats or invents '%.*s'", (int)key.size, (const char *)key.data);
    }
}

/* True: the next page has been requested. */
static bool take_page(struct client *c, struct kv_slice in)
{
    struct kv_slice cursor = next_value(c, &in).text;
    int64_t count = next_value(c, &in).number;
    take_keys(c, in, count);
    if (kv_slice_eq(cursor, kv_str("0"))) return false;
    char text[64];
    snprintf(text, sizeof text, "SCAN %.*s COUNT 2\n", (int)cursor.size, (const char *)cursor.data);
    /* The cursor of a hash keyspace is valid on every node. */
    if (c->space == 0 && workload_below(c->m->x, 2) == 0) sim_redis_reconnect(c->redis);
    sim_redis_call(c->redis, text);
    return true;
}

static void on_reply(void *context, enum sim_redis_outcome outcome, struct kv_slice in)
{
    struct client *c = context;
    if (outcome != SIM_REDIS_REPLIED) {
        end(c, outcome == SIM_REDIS_UNKNOWN && is_write(c) ? HISTORY_INFO : HISTORY_FAIL);
        return;
    }
    struct resp_value head = next_value(c, &in);
    if (head.type == RESP_ERROR) {
        end(c, sim_redis_is_uncertain(&head) ? HISTORY_INFO : HISTORY_FAIL);
        return;
    }
    if (c->action == MGET) take_values(c, in);
    if (c->action == LIST_KEYS) take_keys(c, in, head.number);
    if (c->action != SCAN || !take_page(c, in)) end(c, HISTORY_OK);
}

static void administer(struct sim_event *e)
{
    struct multikey *m = container_of(e, struct multikey, administer);
    struct workload_context *x = m->x;
    struct kv_slice split = kv_str("{c}");
    const struct kv_keyspace wanted[SPACES] = {
        {.name = kv_str(space_names[0]), .kind = KV_KEY_HASH, .partitions = 2},
        {.name = kv_str(space_names[1]), .kind = KV_KEY_RANGE, .splits = &split, .split_count = 1}};
    for (uint32_t s = 0; s < SPACES; s++) {
        if (m->keyspaces[s] == 0) m->keyspaces[s] = workload_keyspace(x, &wanted[s]);
        else if (workload_below(x, 6) == 0) workload_reshape(x, m->keyspaces[s], kv_str(keys[workload_below(x, KEYS)]));
    }
    const struct kv_keyspace scratch = {.name = kv_str("multi-scratch"), .kind = KV_KEY_HASH, .partitions = 3};
    if (m->drops < DROPS_MAX && workload_below(x, 5) == 0 && workload_keyspace(x, &scratch) != 0) {
        workload_drop_keyspace(x, scratch.name);
        m->drops++;
    }
    sim_after(x->sim, x->host, e, KV_MS(400));
}

static void *start(struct workload_context *x)
{
    struct multikey *m = malloc(sizeof *m);
    assert(m != NULL);
    *m = (struct multikey){.x = x, .administer.fire = administer, .history = history_create()};
    assert(m->history != NULL);
    for (uint32_t i = 0; i < CLIENTS; i++) {
        struct client *c = &m->clients[i];
        *c = (struct client){.m = m, .space = i % SPACES, .think.fire = begin, .action = FLUSH, .covered = ALL_KEYS};
        c->redis = sim_redis_create(x, space_names[c->space], on_reply, c);
        record(c, HISTORY_INVOKE); /* the registers start as ABSENT */
        record(c, HISTORY_OK);
        sim_after(x->sim, x->host, &c->think, KV_SECONDS(1));
    }
    sim_after(x->sim, x->host, &m->administer, KV_MS(400));
    return m;
}

static void stop(void *state)
{
    struct multikey *m = state;
    m->stopped = true;
    sim_cancel(m->x->sim, &m->administer);
}

static bool is_idle(const void *state)
{
    const struct multikey *m = state;
    for (uint32_t i = 0; i < CLIENTS; i++)
        if (m->clients[i].owes_final_read || sim_redis_is_busy(m->clients[i].redis)) return false;
    return true;
}

static void read_back(void *state)
{
    struct multikey *m = state;
    for (uint32_t s = 0; s < SPACES; s++) {
        m->clients[s].owes_final_read = m->keyspaces[s] != 0;
        sim_after(m->x->sim, m->x->host, &m->clients[s].think, 1);
    }
}

static void check(void *state)
{
    struct multikey *m = state;
    workload_check_history(m->x, m->history);
    for (uint32_t s = 0; s < SPACES; s++) {
        for (uint32_t k = 0; k < KEYS && m->keyspaces[s] != 0; k++) {
            char text[24];
            int64_t value = m->clients[s].values[k];
            snprintf(text, sizeof text, "%lld", (long long)value);
            workload_check_replicas(m->x, m->keyspaces[s], keys[k], value == ABSENT ? NULL : text);
        }
    }
}

static void destroy(void *state)
{
    struct multikey *m = state;
    for (uint32_t i = 0; i < CLIENTS; i++) {
        sim_cancel(m->x->sim, &m->clients[i].think);
        sim_redis_destroy(m->clients[i].redis);
    }
    history_free(m->history);
    free(m);
}

const struct workload_plugin workload_multikey = {
    .start = start, .stop = stop, .is_idle = is_idle, .read_back = read_back, .check = check, .destroy = destroy};
