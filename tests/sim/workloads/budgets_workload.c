#include <stdio.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "client/wire/eviction.h"
#include "server/keys/eviction/quota.h"
#include "storage/store/store_iterator.h"
#include "tests/sim/cluster_impl.h"
#include "tests/sim/workloads/workload_redis.h"

/* A keyspace whose budget and policy change beside splits and merges. The seed chooses the policies that it may get.
 * Writers add strings and lists under new keys, plainly, in MULTI and from scripts, and read earlier keys. Checked:
 * (1) An acknowledged key is gone only if one of those policies may evict it. Otherwise it is whole.
 * (2) A write that was refused with OOM left nothing. None is refused while the policies are only lru and lfu.
 * (3) A replica's meter has the exact size of its elements.
 * (4) In the end a keyspace that evicts any key is within a tenth of its budget. */
enum { WRITERS = 2, KEYS_MAX = 4096, LIST_ELEMENTS = 6, VALUE_BYTES = 60 };
enum {
    EVICTS_ANY = 1 << KV_EVICTION_LRU | 1 << KV_EVICTION_LFU,
    EVICTS_VOLATILE = 1 << KV_EVICTION_TTL | 1 << KV_EVICTION_VOLATILE_LRU | 1 << KV_EVICTION_VOLATILE_LFU
};

struct key {
    enum { KEY_UNSURE, KEY_WRITTEN, KEY_REFUSED } state;
    bool is_list, has_deadline;
};

struct client {
    struct budgets *b;
    struct sim_event next;
    struct sim_redis *redis;
    uint32_t key; /* of the open call */
    bool is_reading;
    struct key before; /* that key when the read was sent */
};

struct budgets {
    struct workload_context *x;
    struct client clients[WRITERS];
    struct sim_event admin;
    uint32_t keyspace, policies; /* a bit for each */
    struct key keys[KEYS_MAX];
    uint32_t key_count;
    bool is_stopped;
};

static bool may_be_evicted(const struct budgets *b, const struct key *k)
{
    return (b->policies & EVICTS_ANY) != 0 || (k->has_deadline && (b->policies & EVICTS_VOLATILE) != 0);
}

static bool says_oom(const struct resp_value *v)
{
    return v->type == RESP_ERROR && kv_glob_match(kv_str("*OOM command*"), v->text, false);
}

static void take_write(struct budgets *b, struct key *k, struct kv_slice replies)
{
    struct resp_value v;
    bool has_failed = false, is_refused = false;
    while (replies.size > 0 && resp_next(&replies, SIZE_MAX, &v) == KV_OK) {
        has_failed |= v.type == RESP_ERROR;
        is_refused |= says_oom(&v);
    }
    k->state = is_refused ? KEY_REFUSED : has_failed ? KEY_UNSURE : KEY_WRITTEN;
    if (is_refused && (b->policies & ~(uint32_t)EVICTS_ANY) == 0) workload_fail(b->x, "a cache refused a write");
}

static void check_read(const struct client *c, struct kv_slice replies)
{
    struct budgets *b = c->b;
    const struct key *k = &c->before;
    struct resp_value v;
    if (resp_next(&replies, SIZE_MAX, &v) != KV_OK || v.type != RESP_INTEGER) return;
    if (v.number != 0 && v.number != (k->is_list ? LIST_ELEMENTS : VALUE_BYTES))
        workload_fail(b->x, "k%u has the length %lld", c->key, (long long)v.number);
    if (v.number != 0 && k->state == KEY_REFUSED) workload_fail(b->x, "k%u was refused, and exists", c->key);
    if (v.number == 0 && k->state == KEY_WRITTEN && !may_be_evicted(b, k))
        workload_fail(b->x, "k%u is gone, though policies %#x spare it", c->key, b->policies);
    b->x->checked++;
}

static void replied(void *context, enum sim_redis_outcome outcome, struct kv_slice replies)
{
    struct client *c = context;
    struct workload_context *x = c->b->x;
    if (outcome == SIM_REDIS_REPLIED && c->is_reading) check_read(c, replies);
    else if (outcome == SIM_REDIS_REPLIED) take_write(c->b, &c->b->keys[c->key], replies);
    sim_after(x->sim, x->host, &c->next, KV_MS(1 + workload_below(x, outcome == SIM_REDIS_REPLIED ? 20 : 200)));
}

static void put_write(struct budgets *b, uint32_t id, struct kv_buf *out)
{
    struct key *k = &b->keys[id];
    *k = (struct key){.is_list = workload_below(b->x, 3) == 0, .has_deadline = workload_below(b->x, 4) != 0};
    if (k->is_list) {
        kv_buf_printf(out, "MULTI\nRPUSH k%u", id);
        for (uint32_t i = 0; i < LIST_ELEMENTS; i++) kv_buf_printf(out, " %020u", i);
        if (k->has_deadline) kv_buf_printf(out, "\nEXPIRE k%u 999999999", id);
        kv_buf_printf(out, "\nEXISTS k0\nEXEC\n"); /* mostly of another partition */
        return;
    }
    if (workload_below(b->x, 4) == 0) kv_buf_printf(out, "EVAL \"return redis.call('set',KEYS[1],unpack(ARGV))\" 1");
    else kv_buf_printf(out, "SET");
    kv_buf_printf(out, " k%u %0*u%s\n", id, VALUE_BYTES, id, k->has_deadline ? " EX 999999999" : "");
}

static void client_next(struct sim_event *event)
{
    struct client *c = container_of(event, struct client, next);
    struct budgets *b = c->b;
    struct kv_buf text = {0};
    if (b->is_stopped) return;
    c->is_reading = b->key_count == KEYS_MAX || (b->key_count > 0 && workload_below(b->x, 2) == 0);
    c->key = c->is_reading ? (uint32_t)workload_below(b->x, b->key_count) : b->key_count++;
    c->before = b->keys[c->key];
    if (c->is_reading) kv_buf_printf(&text, "%s k%u\n", c->before.is_list ? "LLEN" : "STRLEN", c->key);
    else put_write(b, c->key, &text);
    kv_buf_append_u8(&text, 0);
    sim_redis_call(c->redis, (const char *)text.data);
    kv_buf_free(&text);
}

/* ---- the replicas ---- */

static uint64_t element_bytes(const struct group *g)
{
    struct kv_range range = {kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)};
    struct store_iterator rows;
    uint64_t bytes = 0;
    enum kv_err err;
    store_iterator_open(&rows, g->w->store, STORE_ELEMENTS, range, STORE_ASCENDING);
    for (struct store_row row; (err = store_iterator_next(&rows, &row)) == KV_OK;)
        bytes += row.key.size + row.value.size;
    store_iterator_close(&rows);
    return err == KV_NOT_FOUND ? bytes : UINT64_MAX;
}

static void check_meters(struct budgets *b)
{
    uint64_t id;
    for (uint32_t node = 1; node <= cluster_size(b->x->cluster); node++) {
        struct worker *w = cluster_up(b->x->cluster, node) ? cluster_worker(b->x->cluster, node) : NULL;
        void *value;
        for (uint32_t cursor = 0; w != NULL && !w->poisoned && kv_map_next(&w->groups, &cursor, &id, &value);) {
            const struct group *g = value;
            if (g->descriptor.keyspace != b->keyspace || g->dead || g->installing || g->rowless) continue;
            struct store_usage usage = store_usage_take(w->store, g->id);
            uint64_t elements = element_bytes(g);
            uint64_t metered = usage.live.bytes - store_tally(w->store, g->id).bytes;
            if (usage.is_known && !usage.is_overstated && elements != UINT64_MAX && metered != elements)
                workload_fail(b->x, "node %u meters %llu bytes of elements in partition %u, which has %llu", node,
                              (unsigned long long)metered, g->id, (unsigned long long)elements);
        }
    }
}

static void alter(struct budgets *b)
{
    char text[32];
    enum kv_eviction policy;
    do policy = (enum kv_eviction)workload_below(b->x, KV_EVICTION_VOLATILE_LFU + 1);
    while ((b->policies & 1U << policy) == 0);
    uint32_t max_bytes = workload_below(b->x, 8) == 0 ? 0 : (uint32_t)KV_BUDGET_BYTES_MIN << workload_below(b->x, 4);
    (void)snprintf(text, sizeof text, "%u,%s", max_bytes, max_bytes == 0 ? "" : kv_eviction_text(policy));
    workload_ask(b->x, KV_OP_KSSET, (struct kv_slice[]){kv_str("budgeted"), kv_str("BUDGET"), kv_str(text)}, 3);
}

static void admin_next(struct sim_event *event)
{
    struct budgets *b = container_of(event, struct budgets, admin);
    struct workload_context *x = b->x;
    char key[16];
    if (b->is_stopped) return;
    (void)snprintf(key, sizeof key, "k%u", (unsigned)workload_below(x, KEYS_MAX));
    if (b->keyspace == 0) {
        struct kv_keyspace wanted = {.name = kv_str("budgeted"), .kind = KV_KEY_HASH, .partitions = 2};
        b->keyspace = workload_keyspace(x, &wanted);
    } else if (workload_below(x, 3) == 0) {
        alter(b);
    } else if (workload_below(x, 3) == 0) {
        workload_reshape(x, b->keyspace, kv_str(key));
    } else {
        check_meters(b);
    }
    sim_after(x->sim, x->host, &b->admin, KV_MS(200 + workload_below(x, 400)));
}

static void *budgets_start(struct workload_context *x)
{
    static const uint32_t choices[] = {1 << KV_EVICTION_NONE, 1 << KV_EVICTION_NONE | EVICTS_VOLATILE, EVICTS_VOLATILE,
                                       EVICTS_ANY, EVICTS_ANY | 1 << KV_EVICTION_NONE};
    struct budgets *b = calloc(1, sizeof *b);
    assert(b != NULL);
    b->x = x;
    b->policies = choices[workload_below(x, sizeof choices / sizeof choices[0])];
    b->admin.fire = admin_next;
    sim_after(x->sim, x->host, &b->admin, KV_MS(1 + workload_below(x, 1000)));
    for (struct client *c = b->clients; c < b->clients + WRITERS; c++) {
        *c = (struct client){.b = b, .next.fire = client_next};
        c->redis = sim_redis_create(x, "budgeted", replied, c);
        sim_after(x->sim, x->host, &c->next, KV_MS(1 + workload_below(x, 2000)));
    }
    return b;
}

static void budgets_stop(void *state)
{
    ((struct budgets *)state)->is_stopped = true;
}

static bool clients_are_idle(const struct budgets *b)
{
    for (uint32_t i = 0; i < WRITERS; i++)
        if (sim_redis_is_busy(b->clients[i].redis)) return false;
    return true;
}

/* (4): the run fails if this stays false. */
static bool budgets_is_idle(const void *state)
{
    const struct budgets *b = state;
    for (uint32_t node = 1; b->keyspace != 0 && node <= cluster_size(b->x->cluster); node++) {
        struct quota_status q;
        if (!cluster_up(b->x->cluster, node) || !cluster_is_member(b->x->cluster, node)) continue;
        if (!quota_status(cluster_worker(b->x->cluster, node), b->keyspace, &q)) continue;
        if ((1 << q.policy & EVICTS_ANY) != 0 && q.used_bytes > q.max_bytes + q.max_bytes / 10) return false;
    }
    return clients_are_idle(b);
}

static void budgets_check(void *state)
{
    struct budgets *b = state;
    if (b->keyspace == 0) return;
    workload_check_rows(b->x, b->keyspace);
    check_meters(b);
    for (uint32_t i = 0; i < b->key_count; i++) {
        const struct key *k = &b->keys[i];
        char key[16], value[VALUE_BYTES + 1];
        (void)snprintf(key, sizeof key, "k%u", i);
        (void)snprintf(value, sizeof value, "%0*u", VALUE_BYTES, i);
        if (k->state == KEY_REFUSED) workload_check_replicas(b->x, b->keyspace, key, NULL);
        if (k->state == KEY_WRITTEN && !k->is_list && !may_be_evicted(b, k))
            workload_check_replicas(b->x, b->keyspace, key, value);
    }
}

static void budgets_destroy(void *state)
{
    struct budgets *b = state;
    sim_cancel(b->x->sim, &b->admin);
    for (uint32_t i = 0; i < WRITERS; i++) {
        sim_cancel(b->x->sim, &b->clients[i].next);
        sim_redis_destroy(b->clients[i].redis);
    }
    free(b);
}

const struct workload_plugin workload_budgets = {.start = budgets_start,
                                                 .stop = budgets_stop,
                                                 .is_idle = budgets_is_idle,
                                                 .check = budgets_check,
                                                 .destroy = budgets_destroy};
