#include <stdio.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "client/kv_quorum.h"
#include "tests/sim/workloads/ap_clients.h"

/* Adds and removes unique elements in an AP keyspace with any quorums. An element is a sibling, a member of a set, one
 * bit of a counter, or the only value that a last-write-wins key ever gets. Clients move on to new keys, and empty most
 * of the old ones, so that there are tombstones to purge. Checked:
 * (1) A read returns only elements whose add may have taken effect.
 * (2) In the end every acknowledged element is there, unless a remove or a deadline may have taken it.
 *     A deadline takes no element that was added after it had passed.
 * (3) In the end no element is there that an acknowledged remove had seen. */
enum { KEYS_MAX = 1 << 11, ELEMENTS_MAX = 30, KEYS_IN_USE = 6, CLOCKS_APART_MS = 200 };

struct key {
    uint32_t count;
    struct element {
        struct ap_write add, remove; /* remove: an acknowledged one that surely saw it */
        bool may_be_removed;
    } elements[ELEMENTS_MAX];
    uint64_t deleted_until_ns; /* a delete or the expiry of the whole key may take adds that start before this */
};

struct crdt {
    struct ap_clients all;
    struct key keys[KEYS_MAX];
    uint32_t key_count, pace; /* pace: operations for each new key */
    struct turn {
        uint32_t key, added; /* added: the element, or ELEMENTS_MAX */
        uint32_t removed;    /* bits: the elements that the call removes */
        struct kv_buf context;
    } turns[AP_CLIENTS];
};

static void name_key(char *out, size_t size, uint32_t key)
{
    (void)snprintf(out, size, "%c%u", 'a' + key % 8, key);
}

static uint32_t elements_max(const struct crdt *m)
{
    return m->all.wanted.conflict == KV_CONFLICT_LWW ? 1 : ELEMENTS_MAX;
}

/* An element is written as the number with its bit. */
static struct kv_slice element_text(struct ap_client *c, uint32_t element)
{
    return kv_slice(c->value, kv_format_i64(INT64_C(1) << element, c->value));
}

static void begin_add(struct crdt *m, struct ap_client *c)
{
    struct turn *t = &m->turns[c->number];
    struct key *k = &m->keys[t->key];
    t->added = k->count++;
    k->elements[t->added].add = (struct ap_write){sim_now_ns(m->all.x->sim), UINT64_MAX, KV_APPLIED_MAYBE, 0};
    c->args[1] = element_text(c, t->added);
    c->args[2] = kv_str("0");
}

static void begin_expire(struct crdt *m, struct ap_client *c)
{
    struct key *k = &m->keys[m->turns[c->number].key];
    uint64_t ms = workload_below(m->all.x, 200), until_ns = sim_now_ns(m->all.x->sim) + KV_MS(ms + CLOCKS_APART_MS);
    if (until_ns > k->deleted_until_ns) k->deleted_until_ns = until_ns;
    c->args[1] = kv_slice(c->value, kv_format_i64((int64_t)(ap_clients_wall_ms(&m->all) + ms), c->value));
    ap_client_call(c, KV_OP_PEXPIREAT, 2);
}

/* A key expires early in its life, so that most adds come after its deadline. */
static bool may_expire(const struct crdt *m, uint32_t key)
{
    const struct key *k = &m->keys[key];
    return m->all.x->wall_is_sane && m->all.wanted.conflict != KV_CONFLICT_SIBLINGS && key % 2 == 0 && k->count > 0 &&
           k->count < 4;
}

static void plan(struct ap_client *c)
{
    struct crdt *m = (struct crdt *)c->all;
    struct turn *t = &m->turns[c->number];
    enum kv_conflict conflict = m->all.wanted.conflict;
    if (m->key_count < KEYS_MAX && workload_below(m->all.x, m->pace) == 0) m->key_count++;
    uint32_t age = (uint32_t)workload_below(m->all.x, KEYS_IN_USE);
    t->key = m->key_count - 1 - age;
    t->added = ELEMENTS_MAX;
    t->removed = 0;
    name_key(c->key, sizeof c->key, t->key);
    if (may_expire(m, t->key) && workload_below(m->all.x, 3) == 0) {
        begin_expire(m, c);
        return;
    }
    if (age >= KEYS_IN_USE / 2 || m->keys[t->key].count == elements_max(m) || workload_below(m->all.x, 4) == 0) {
        ap_client_call(c, KV_OP_KVSIBLINGS, 1);
        return;
    }
    begin_add(m, c);
    if (conflict == KV_CONFLICT_COUNTER || conflict == KV_CONFLICT_SET)
        ap_client_call(c, conflict == KV_CONFLICT_SET ? KV_OP_SADD : KV_OP_KVINCR, 2);
    else ap_client_call(c, KV_OP_KVPUT, 3);
}

/* Adds a value's elements to `*seen`. */
static void take_value(struct crdt *m, uint32_t key, struct kv_slice value, uint32_t *seen)
{
    const struct key *k = &m->keys[key];
    uint64_t bits;
    bool is_known = kv_parse_u64(value, &bits) && bits >> k->count == 0 && (bits & *seen) == 0;
    for (uint32_t i = 0; is_known && i < k->count; i++)
        is_known = (bits >> i & 1) == 0 || k->elements[i].add.applied != KV_APPLIED_NO;
    if (is_known) *seen |= (uint32_t)bits;
    else
        workload_fail(m->all.x, "key %u holds %.*s, which was not added, or only once", key, (int)value.size,
                      value.data);
    m->all.x->checked++;
}

static void begin_remove(struct crdt *m, struct ap_client *c, uint32_t seen, struct kv_slice context)
{
    struct turn *t = &m->turns[c->number];
    struct key *k = &m->keys[t->key];
    enum kv_conflict conflict = m->all.wanted.conflict;
    t->removed = conflict == KV_CONFLICT_SET ? seen & -seen : seen;
    for (uint32_t i = 0; i < k->count; i++) k->elements[i].may_be_removed |= (t->removed >> i & 1) != 0;
    kv_buf_clear(&t->context);
    kv_buf_append_slice(&t->context, context);
    c->args[1] = c->args[3] = kv_buf_slice(&t->context);
    if (conflict == KV_CONFLICT_SET) {
        c->args[1] = element_text(c, (uint32_t)__builtin_ctz(seen));
        ap_client_call(c, KV_OP_SREM, 2);
    } else if (conflict != KV_CONFLICT_SIBLINGS) {
        ap_client_call(c, KV_OP_KVDEL, 1);
    } else if (k->count < ELEMENTS_MAX && workload_below(m->all.x, 3) == 0) {
        begin_add(m, c);
        ap_client_call(c, KV_OP_KVRESOLVE, 4);
    } else {
        ap_client_call(c, KV_OP_KVRETRACT, 2);
    }
}

static void read_done(struct crdt *m, struct ap_client *c, const struct kv_result *result)
{
    struct turn *t = &m->turns[c->number];
    struct kv_siblings all;
    uint32_t seen = 0;
    if (result->err != KV_OK) return;
    if (kv_siblings_parse(result->value, &all) != KV_OK) {
        workload_fail(m->all.x, "siblings that do not parse");
        return;
    }
    for (struct kv_slice value; kv_siblings_next(&all, &value);) take_value(m, t->key, value, &seen);
    if (seen != 0 && t->key % 3 != 0 && !m->all.is_stopped) begin_remove(m, c, seen, all.context);
}

/* A context names what it removes. SREM and DEL remove what their own read saw, which their reply tells of one
 * element. A counter has several, so only a strict read quorum that meets every write quorum tells which. */
static bool has_seen(const struct crdt *m, const struct ap_client *c, const struct kv_result *result,
                     const struct element *e)
{
    const struct kv_keyspace *k = &m->all.wanted;
    if (k->conflict == KV_CONFLICT_SIBLINGS) return true;
    if (k->conflict != KV_CONFLICT_COUNTER) return result->number == 1 || kv_slice_eq(result->value, kv_str(":1\r\n"));
    return k->strict && 2 * k->read_quorum > k->replicas && k->write_quorum >= k->read_quorum &&
           e->add.ended_ns < c->started_ns && ap_write_must_last(&m->all, &e->add);
}

static void done(struct ap_client *c, const struct kv_result *result)
{
    struct crdt *m = (struct crdt *)c->all;
    struct turn *t = &m->turns[c->number];
    struct key *k = &m->keys[t->key];
    if (c->call.op == KV_OP_KVSIBLINGS) {
        read_done(m, c, result);
        return;
    }
    bool is_expire = c->call.op == KV_OP_PEXPIREAT;
    if (is_expire && result->err == KV_OK && kv_slice_eq(result->value, kv_str(":0\r\n")))
        return; /* it wrote nothing */
    struct ap_write write = ap_write_of(c, result);
    if (t->added < ELEMENTS_MAX) k->elements[t->added].add = write;
    if (is_expire && write.ended_ns != UINT64_MAX) write.ended_ns += KV_MS(CLOCKS_APART_MS);
    if ((is_expire || c->call.op == KV_OP_KVDEL) && write.applied != KV_APPLIED_NO &&
        write.ended_ns > k->deleted_until_ns)
        k->deleted_until_ns = write.ended_ns;
    for (uint32_t i = 0; i < k->count && result->err == KV_OK; i++)
        if ((t->removed >> i & 1) != 0 && has_seen(m, c, result, &k->elements[i])) k->elements[i].remove = write;
}

static void *start(struct workload_context *x)
{
    struct crdt *m = calloc(1, sizeof *m);
    assert(m != NULL);
    uint32_t replicas = cluster_replicas(x->cluster, 1);
    m->key_count = KEYS_IN_USE;
    m->all = (struct ap_clients){.x = x, .plan = plan, .done = done};
    struct kv_keyspace *k = &m->all.wanted;
    *k = (struct kv_keyspace){.name = kv_str("crdt"), .partitions = 2, .replicas = replicas, .mode = KV_MODE_AP};
    k->kind = KV_KEY_HASH;
    k->conflict = (enum kv_conflict)workload_below(x, KV_CONFLICT_SET + 1);
    m->pace = k->conflict == KV_CONFLICT_LWW ? 3 : 12u << workload_below(x, 4);
    k->strict = workload_below(x, 4) == 0;
    k->sloppy = !k->strict;
    m->all.alters = !k->strict && workload_below(x, 3) == 0;
    k->read_rule = k->write_rule = KV_QUORUM_RULE_NUMBER;
    k->read_quorum = (uint8_t)(1 + workload_below(x, replicas / 2 + 1));
    k->write_quorum = (uint8_t)(1 + workload_below(x, replicas / 2 + 1));
    sim_note(x->sim, x->host, "crdt: %s R=%u W=%u", kv_conflict_text(k->conflict), k->read_quorum, k->write_quorum);
    ap_clients_start(&m->all);
    return m;
}

static void check_key(struct crdt *m, uint32_t key, struct kv_arena *arena)
{
    const struct key *k = &m->keys[key];
    const char *kind = kv_conflict_text(m->all.wanted.conflict);
    char name[16];
    struct ap_view v;
    uint32_t present = 0;
    name_key(name, sizeof name, key);
    ap_clients_view(&m->all, name, arena, &v);
    for (uint32_t i = 0; i < v.count; i++) take_value(m, key, v.values[i].value, &present);
    for (uint32_t i = 0; i < k->count; i++) {
        const struct element *e = &k->elements[i];
        bool may_be_gone = e->may_be_removed || e->add.started_ns <= k->deleted_until_ns;
        if ((present >> i & 1) == 0 && !may_be_gone && ap_write_must_last(&m->all, &e->add))
            workload_fail(m->all.x, "lost: element %u of %s key %s, added at %.3f s", i, kind, name,
                          (double)e->add.started_ns / 1e9);
        if ((present >> i & 1) != 0 && ap_write_must_last(&m->all, &e->remove) && !ap_clients_saw_restore(&m->all))
            workload_fail(m->all.x, "resurrected: element %u of %s key %s, removed at %.3f s", i, kind, name,
                          (double)e->remove.started_ns / 1e9);
    }
}

static void check(void *state)
{
    struct crdt *m = state;
    struct kv_arena arena = {0};
    ap_clients_check(&m->all);
    for (uint32_t key = 0; key < m->key_count; key++)
        if (m->keys[key].count > 0) check_key(m, key, &arena);
    kv_arena_free(&arena);
}

static void destroy(void *state)
{
    struct crdt *m = state;
    ap_clients_close(&m->all);
    for (uint32_t i = 0; i < AP_CLIENTS; i++) kv_buf_free(&m->turns[i].context);
    free(m);
}

const struct workload_plugin workload_crdt = {
    .start = start, .stop = ap_clients_stop, .is_idle = ap_clients_are_idle, .check = check, .destroy = destroy};
