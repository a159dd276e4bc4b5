#include <stdio.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "tests/sim/workloads/ap_clients.h"
#include "tests/sim/swarm_impl.h"

/* Puts, deletes and gets in a strict keyspace with R + W > N, whose N may change. Every key must be a regular register:
 * a read returns a write that was not overwritten by one that completed before the read began. That holds for counters
 * as for last-write-wins values, and while clients set and clear deadlines that never pass. */
enum { KEYS = 6, WRITES_MAX = 1 << 12 };
#define FAR_MS "4000000000000"

struct register_write {
    struct ap_write write;
    uint32_t key;
    bool is_delete;
};

struct registers {
    struct ap_clients all;
    struct register_write writes[WRITES_MAX]; /* a put stores its index */
    uint32_t count;
    uint32_t keys[AP_CLIENTS], open[AP_CLIENTS];
};

static void name_key(char *out, size_t size, uint32_t key)
{
    (void)snprintf(out, size, "%c", 'a' + key);
}

static void plan(struct ap_client *c)
{
    struct registers *r = (struct registers *)c->all;
    uint32_t key = r->keys[c->number] = (uint32_t)workload_below(r->all.x, KEYS);
    name_key(c->key, sizeof c->key, key);
    uint64_t drawn = workload_below(r->all.x, 8);
    if (drawn == 0) {
        bool persists = workload_below(r->all.x, 3) == 0;
        c->args[1] = kv_str(FAR_MS);
        ap_client_call(c, persists ? KV_OP_PERSIST : KV_OP_PEXPIREAT, persists ? 1 : 2);
        return;
    }
    if (r->count == WRITES_MAX || drawn > 2) {
        ap_client_call(c, KV_OP_KVGET, 1);
        return;
    }
    struct register_write *w = &r->writes[r->count];
    *w = (struct register_write){.write = {sim_now_ns(r->all.x->sim), UINT64_MAX, KV_APPLIED_MAYBE, 0},
                                 .key = key,
                                 .is_delete = workload_below(r->all.x, 8) == 0};
    r->open[c->number] = r->count;
    c->args[1] = kv_slice(c->value, kv_format_i64(r->count++, c->value));
    bool keeps = workload_below(r->all.x, 4) == 0;
    c->args[2] = kv_str(keeps ? "KEEPTTL" : workload_below(r->all.x, 2) == 0 ? FAR_MS : "0");
    ap_client_call(c, w->is_delete ? KV_OP_KVDEL : keeps ? KV_OP_SET : KV_OP_KVPUT, w->is_delete ? 1 : 3);
}

/* `value` is NULL if the key was absent. */
static void check_read(struct registers *r, uint32_t key, const struct kv_slice *value, uint64_t started_ns)
{
    uint64_t index = 0, newest_ns = 0; /* the latest start of a write that the read must see */
    uint32_t newest = 0;
    for (uint32_t i = 0; i < r->count; i++) {
        const struct ap_write *w = &r->writes[i].write;
        if (r->writes[i].key != key || w->ended_ns >= started_ns || !ap_write_must_last(&r->all, w)) continue;
        newest_ns = w->started_ns;
        newest = i;
    }
    if (value != NULL && (!kv_parse_u64(*value, &index) || index >= r->count || r->writes[index].key != key ||
                          r->writes[index].write.applied == KV_APPLIED_NO)) {
        workload_fail(r->all.x, "key %c holds %.*s, which was not written", 'a' + key, (int)value->size, value->data);
        return;
    }
    bool is_fresh = value != NULL ? r->writes[index].write.ended_ns >= newest_ns : newest_ns == 0;
    for (uint32_t i = 0; value == NULL && i < r->count; i++) {
        const struct register_write *w = &r->writes[i];
        is_fresh |=
            w->key == key && w->is_delete && w->write.applied != KV_APPLIED_NO && w->write.ended_ns >= newest_ns;
    }
    if (!is_fresh && !ap_clients_saw_restore(&r->all))
        workload_fail(r->all.x, "stale read: key %c returned write %d after write %u had completed", 'a' + key,
                      value == NULL ? -1 : (int)index, newest);
    r->all.x->checked++;
}

static void done(struct ap_client *c, const struct kv_result *result)
{
    struct registers *r = (struct registers *)c->all;
    if (c->call.op == KV_OP_PERSIST || c->call.op == KV_OP_PEXPIREAT) return;
    if (c->call.op != KV_OP_KVGET) r->writes[r->open[c->number]].write = ap_write_of(c, result);
    else if (result->err == KV_OK) check_read(r, r->keys[c->number], &result->value, c->started_ns);
    else if (result->err == KV_NOT_FOUND && result->quorum.answered > 0) /* else libkv did not know the node */
        check_read(r, r->keys[c->number], NULL, c->started_ns);
}

static void *start(struct workload_context *x)
{
    static struct kv_slice split = {(const uint8_t *)"d", 1};
    struct registers *r = calloc(1, sizeof *r);
    assert(r != NULL);
    /* R = 1 holds only while no owner is replaced for being out of reach: it would go on serving reads. */
    bool reads_one = x->swarm->plan.dead_ns > KV_SECONDS(100) && workload_below(x, 3) == 0;
    bool counts = workload_below(x, 3) == 0;
    r->all = (struct ap_clients){.x = x, .plan = plan, .done = done, .alters = workload_below(x, 2) == 0};
    r->all.wanted = (struct kv_keyspace){.name = kv_str("quorum"),
                                         .kind = KV_KEY_RANGE,
                                         .splits = &split,
                                         .split_count = 1,
                                         .mode = KV_MODE_AP,
                                         .conflict = counts ? KV_CONFLICT_COUNTER : KV_CONFLICT_LWW,
                                         .strict = true,
                                         .read_quorum = reads_one ? 1 : KV_QUORUM_MAJORITY,
                                         .write_quorum = reads_one ? KV_QUORUM_ALL : KV_QUORUM_MAJORITY};
    ap_clients_start(&r->all);
    return r;
}

static void check(void *state)
{
    struct registers *r = state;
    struct kv_arena arena = {0};
    ap_clients_check(&r->all);
    for (uint32_t key = 0; r->count > 0 && key < KEYS; key++) {
        char name[4];
        struct ap_view v;
        name_key(name, sizeof name, key);
        ap_clients_view(&r->all, name, &arena, &v);
        check_read(r, key, v.count == 0 ? NULL : &v.values[0].value, UINT64_MAX);
    }
    kv_arena_free(&arena);
}

static void destroy(void *state)
{
    ap_clients_close(state);
    free(state);
}

const struct workload_plugin workload_quorum = {
    .start = start, .stop = ap_clients_stop, .is_idle = ap_clients_are_idle, .check = check, .destroy = destroy};
