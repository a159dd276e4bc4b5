#include <stdio.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "server/ap/ap.h"
#include "tests/sim/workloads/ap_clients.h"

/* Deadlines that are extended in time, in an AP keyspace with any quorums. An element is a member of a set, one bit of
 * a counter, or the value of a last-write-wins key. Each key goes through these steps, each through any node:
 *
 *   fill     some elements; in every other set they are large
 *   limit    a deadline some seconds ahead, sent up to twice
 *   extend   PERSIST or a distant deadline, before the first has passed. One key in four is left to expire
 *   go on    more elements after the first deadline, also through nodes that have missed the extension
 *
 * Checked in the end:
 * (1) A key that was extended has every acknowledged element.
 * (2) A key that was left to expire has none from before its deadline, and every later one. */
enum { KEYS_MAX = 1 << 10, KEYS_IN_USE = 40, ELEMENTS_MAX = 10, LARGE_BYTES = 3500, CLOCKS_APART_MS = 200 };
enum { DISTANT_MS = 3600000 };

struct key {
    enum { FILL, LIMIT, EXTEND, GO_ON, DONE } step;
    uint32_t calls_left; /* of this step */
    uint32_t count, filled;
    uint64_t due_ms, deadline_ms;
    bool is_busy, is_large;
    bool is_unsure; /* a deadline may take effect at any time, or its key may not have been seen */
    bool may_be_extended;
    struct ap_write adds[ELEMENTS_MAX], limit, extension;
};

struct deadlines {
    struct ap_clients all;
    struct key keys[KEYS_MAX];
    uint32_t key_count;
    uint64_t next_fill_ns;
    struct turn {
        struct key *key;
        char element[LARGE_BYTES];
    } turns[AP_CLIENTS];
};

static uint64_t below(struct deadlines *m, uint64_t n)
{
    return workload_below(m->all.x, n);
}

static bool is_lww(const struct deadlines *m)
{
    return m->all.wanted.conflict == KV_CONFLICT_LWW;
}

/* ---- calls ---- */

/* An element is written as the number with its bit, and padded with spaces. */
static void add(struct deadlines *m, struct ap_client *c, struct key *k)
{
    char *text = m->turns[c->number].element;
    memset(text, ' ', LARGE_BYTES);
    size_t size = kv_format_i64(INT64_C(1) << k->count++, text);
    text[size] = ' ';
    c->args[1] = kv_slice(text, k->is_large && k->step == FILL ? LARGE_BYTES : size);
    ap_client_call(c, is_lww(m) ? KV_OP_SET : m->all.wanted.conflict == KV_CONFLICT_SET ? KV_OP_SADD : KV_OP_INCRBY, 2);
}

static void expire_at(struct ap_client *c, uint64_t ms)
{
    c->args[1] = kv_slice(c->value, kv_format_i64((int64_t)ms, c->value));
    ap_client_call(c, KV_OP_PEXPIREAT, 2);
}

static struct key *due_key(struct deadlines *m, uint64_t now_ms)
{
    struct key *due = NULL;
    uint32_t in_use = 0;
    for (struct key *k = m->keys; k < m->keys + m->key_count; k++) {
        in_use += k->step != DONE;
        if (k->step != DONE && !k->is_busy && k->due_ms <= now_ms && (due == NULL || k->due_ms < due->due_ms)) due = k;
    }
    if (due != NULL || in_use >= KEYS_IN_USE || m->key_count == KEYS_MAX) return due;
    due = &m->keys[m->key_count++];
    due->is_large = m->all.wanted.conflict == KV_CONFLICT_SET && below(m, 2) == 0;
    due->calls_left = is_lww(m) ? 1 : due->is_large ? 7 : 1 + (uint32_t)below(m, 4);
    return due;
}

/* An owner with a full disk misses writes and stays in reach. That matters most on the one that purges. */
static void fill_disk_of_purger(struct deadlines *m)
{
    enum { FULL_S = 6, REST_S = 4 };
    struct workload_context *x = m->all.x;
    uint32_t node = 1 + (uint32_t)below(m, cluster_size(x->cluster)), cursor = 0;
    const struct worker *w = cluster_is_member(x->cluster, node) ? cluster_worker(x->cluster, node) : NULL;
    if (w == NULL || sim_now_ns(x->sim) < m->next_fill_ns) return;
    for (const struct ap_shard *s; (s = ap_layout_next(&w->ap->layout, &cursor)) != NULL;) {
        if (s->descriptor.keyspace != m->all.keyspace || s->self != 0) continue;
        m->next_fill_ns = sim_now_ns(x->sim) + KV_SECONDS(FULL_S + REST_S);
        workload_fill_disk(x, node, KV_SECONDS(FULL_S));
        return;
    }
}

/* Where wall clocks jump, nobody can tell what is in time. */
static void plan(struct ap_client *c)
{
    struct deadlines *m = (struct deadlines *)c->all;
    uint64_t now_ms = ap_clients_wall_ms(&m->all);
    struct key *k = m->all.x->wall_is_sane ? due_key(m, now_ms) : NULL;
    if (k == NULL) return;
    fill_disk_of_purger(m);
    m->turns[c->number].key = k;
    k->is_busy = true;
    (void)snprintf(c->key, sizeof c->key, "k%u", (uint32_t)(k - m->keys));
    if (k->step == LIMIT && k->deadline_ms == 0) k->deadline_ms = now_ms + 1000 + below(m, 5000);
    if (k->step == LIMIT) expire_at(c, k->deadline_ms);
    else if (k->step != EXTEND) add(m, c, k);
    else if (below(m, 2) == 0) expire_at(c, now_ms + DISTANT_MS);
    else ap_client_call(c, KV_OP_PERSIST, 1);
}

static void next_step(struct deadlines *m, struct key *k, uint64_t now_ms)
{
    uint64_t first_ms = now_ms + CLOCKS_APART_MS, last_ms = k->deadline_ms - CLOCKS_APART_MS;
    k->step++;
    k->calls_left = k->step == EXTEND ? 1 : 1 + (uint32_t)below(m, 2);
    if (k->step == LIMIT) k->filled = k->count;
    if (k->step == LIMIT && is_lww(m)) k->due_ms = now_ms + below(m, 3000); /* so that a split may begin in between */
    if (k->step == EXTEND && (first_ms >= last_ms || below(m, 4) == 0)) k->step = GO_ON;
    if (k->step == EXTEND) k->due_ms = first_ms + below(m, last_ms - first_ms);
    if (k->step == GO_ON) k->due_ms = k->deadline_ms + CLOCKS_APART_MS + below(m, 1500);
    if (k->step == GO_ON && (is_lww(m) || below(m, 3) == 0)) k->step = DONE;
}

static void done(struct ap_client *c, const struct kv_result *result)
{
    struct deadlines *m = (struct deadlines *)c->all;
    struct key *k = m->turns[c->number].key;
    uint64_t now_ms = ap_clients_wall_ms(&m->all);
    bool is_deadline = k->step == LIMIT || k->step == EXTEND;
    bool wrote_nothing = is_deadline && result->err == KV_OK && kv_slice_eq(result->value, kv_str(":0\r\n"));
    struct ap_write write = wrote_nothing ? (struct ap_write){.applied = KV_APPLIED_NO} : ap_write_of(c, result);
    if (!is_deadline) k->adds[k->count - 1] = write;
    if (k->step == LIMIT && write.applied == KV_APPLIED_YES) k->limit = write;
    if (k->step == EXTEND) k->extension = write;
    k->may_be_extended |= k->step == EXTEND && write.applied != KV_APPLIED_NO;
    /* A deadline that has passed when it arrives is a delete. */
    k->is_unsure |= k->step == LIMIT && write.applied != KV_APPLIED_NO &&
                    (write.applied == KV_APPLIED_MAYBE || now_ms + CLOCKS_APART_MS >= k->deadline_ms);
    k->is_unsure |= k->step == EXTEND && now_ms + CLOCKS_APART_MS / 2 >= k->deadline_ms;
    k->is_busy = false;
    k->due_ms = now_ms;
    if (--k->calls_left == 0) next_step(m, k, now_ms);
}

static void *start(struct workload_context *x)
{
    static const enum kv_conflict conflicts[] = {KV_CONFLICT_SET, KV_CONFLICT_SET, KV_CONFLICT_COUNTER,
                                                 KV_CONFLICT_LWW};
    struct deadlines *m = calloc(1, sizeof *m);
    assert(m != NULL);
    uint32_t replicas = cluster_replicas(x->cluster, 1);
    m->all = (struct ap_clients){.x = x, .plan = plan, .done = done};
    struct kv_keyspace *k = &m->all.wanted;
    *k = (struct kv_keyspace){.name = kv_str("deadlines"), .partitions = 3, .replicas = replicas, .mode = KV_MODE_AP};
    k->kind = KV_KEY_HASH;
    k->conflict = conflicts[below(m, sizeof conflicts / sizeof conflicts[0])];
    k->strict = below(m, 3) == 0;
    k->sloppy = !k->strict;
    k->read_quorum = k->write_quorum = (uint8_t)(below(m, 3) == 0 ? replicas / 2 + 1 : 1);
    sim_note(x->sim, x->host, "%s: %s R=W=%u", x->name, kv_conflict_text(k->conflict), k->read_quorum);
    ap_clients_start(&m->all);
    return m;
}

/* ---- checks ---- */

static uint64_t elements_of(struct deadlines *m, const char *name, struct kv_arena *arena)
{
    struct ap_view v;
    uint64_t present = 0, bits;
    ap_clients_view(&m->all, name, arena, &v);
    for (uint32_t i = 0; i < v.count; i++) {
        struct kv_slice text = v.values[i].value;
        while (text.size > 0 && text.data[text.size - 1] == ' ') text.size--;
        if (kv_parse_u64(text, &bits)) present |= bits;
        else workload_fail(m->all.x, "%s holds something that was not added", name);
    }
    return present;
}

static void check_key(struct deadlines *m, const struct key *k, struct kv_arena *arena)
{
    const struct ap_clients *all = &m->all;
    const char *kind = kv_conflict_text(all->wanted.conflict);
    char name[16];
    (void)snprintf(name, sizeof name, "k%u", (uint32_t)(k - m->keys));
    uint64_t present = elements_of(m, name, arena);
    bool is_extended = ap_write_must_last(all, &k->extension);
    bool has_expired = !k->may_be_extended && ap_write_must_last(all, &k->limit) &&
                       k->deadline_ms < ap_clients_wall_ms(all) && !ap_clients_saw_restore(all);
    for (uint32_t i = 0; i < k->count; i++) {
        const struct ap_write *add = &k->adds[i];
        bool is_there = (present >> i & 1) != 0, is_late = i >= k->filled;
        all->x->checked += is_late || is_extended || has_expired;
        if (!is_there && (is_late || is_extended) && ap_write_must_last(all, add))
            workload_fail(all->x, "lost: element %u of %s key %s, %s", i, kind, name,
                          is_late ? "added after its deadline" : "whose deadline was extended");
        /* A tally that the deadline has not seen stays whole if it grows afterwards. */
        bool may_stay = all->wanted.conflict == KV_CONFLICT_COUNTER && k->count > k->filled;
        if (is_there && has_expired && !is_late && !may_stay && add->applied == KV_APPLIED_YES &&
            !ap_clients_were_harmed(all, 1))
            workload_fail(all->x, "element %u of %s key %s has outlived its deadline", i, kind, name);
    }
}

static void check(void *state)
{
    struct deadlines *m = state;
    struct kv_arena arena = {0};
    ap_clients_check(&m->all);
    for (const struct key *k = m->keys; k < m->keys + m->key_count; k++)
        if (k->step > LIMIT && !k->is_unsure) check_key(m, k, &arena);
    kv_arena_free(&arena);
}

static void destroy(void *state)
{
    ap_clients_close(state);
    free(state);
}

const struct workload_plugin workload_ap_deadlines = {
    .start = start, .stop = ap_clients_stop, .is_idle = ap_clients_are_idle, .check = check, .destroy = destroy};
