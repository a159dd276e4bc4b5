#include "server/protocol/gateway/traffic.h"

#include "client/wire/resp.h"
#include "server/commands/evict.h"
#include "server/keys/eviction/quota.h"
#include "server/replica/group/state.h"
#include "server/request/request.h"

#define US(n) ((uint64_t)(n)*1000)
const uint64_t traffic_bounds_ns[TRAFFIC_BOUNDS] = {
    US(25),    US(100),    US(250),    US(500),    KV_MS(1),    US(2500),    KV_MS(5),    KV_MS(10),   KV_MS(25),
    KV_MS(50), KV_MS(100), KV_MS(250), KV_MS(500), KV_MS(1000), KV_MS(2500), KV_MS(5000), KV_MS(10000)};

static_assert(sizeof((struct client_command *)NULL)->trace.key == SLOWLOG_KEY_BYTES, "the slow log keeps all of it");

void traffic_begin(struct request *r)
{
    r->command->started_ns = worker_event_now_ns(r->w);
    r->command->trace.op = (uint16_t)r->body.op;
    r->command->trace.arg_count = r->body.arg_count;
    if (r->body.arg_count == 0) return;
    struct kv_slice key = r->body.args[0];
    r->command->trace.key_size = (uint32_t)key.size;
    if (key.size == 0) return;
    memcpy(r->command->trace.key, key.data, key.size < SLOWLOG_KEY_BYTES ? key.size : SLOWLOG_KEY_BYTES);
}

static enum traffic_kind kind_of(enum kv_op op, const struct kv_op_info *info)
{
    bool is_data = info->key_first != 0 || kv_op_is_redis(op) || op == KV_OP_KVSCAN;
    if (!is_data || info->kind == KV_OP_KIND_A || kv_op_is_directory(op)) return TRAFFIC_OTHER;
    return info->kind == KV_OP_KIND_W ? TRAFFIC_WRITE : TRAFFIC_READ;
}

static enum traffic_protocol protocol_of(const struct gate *g)
{
    if (g->ops == &gate_resp || g->ops == &gate_resp_cluster || g->ops == &gate_resp_replica) return TRAFFIC_RESP;
    return g->ops == &gate_native ? TRAFFIC_NATIVE : TRAFFIC_HTTP;
}

/* Returns false if the reply is null, or is a collection that has only nulls or nothing. */
static bool has_data(struct kv_slice reply)
{
    struct resp_value v;
    if (reply.data[0] == RESP_BULK) return true;
    while (reply.size > 0 && resp_next(&reply, SIZE_MAX, &v) == KV_OK)
        if (!v.is_null && v.type != RESP_ARRAY && v.type != RESP_MAP && v.type != RESP_SET) return true;
    return false;
}

static void count_lookups(struct traffic *t, const struct request *r, struct kv_slice value)
{
    enum kv_op op = (enum kv_op)r->command->trace.op;
    uint64_t hits = t->hits, misses = t->misses;
    struct resp_value v;
    if (kv_op_has(op, KV_CMD_LOOKUP)) {
        *(has_data(value) ? &t->hits : &t->misses) += 1;
    } else if (op == KV_OP_MGET) {
        while (value.size > 0 && resp_next(&value, SIZE_MAX, &v) == KV_OK) {
            t->hits += v.type == RESP_BULK && !v.is_null;
            t->misses += v.is_null;
        }
    } else if (op == KV_OP_EXISTS && resp_next(&value, SIZE_MAX, &v) == KV_OK && v.type == RESP_INTEGER) {
        t->hits += (uint64_t)v.number;
        t->misses += r->command->trace.arg_count - (uint64_t)v.number;
    }
    if (r->w->replicas->has_budgets) quota_count_lookups(r->w, r->body.keyspace, t->hits - hits, t->misses - misses);
}

static enum traffic_outcome outcome_of(const struct kv_reply *reply)
{
    if (reply->err == KV_OK) return TRAFFIC_COMMITTED;
    if (reply->applied == KV_APPLIED_MAYBE) return TRAFFIC_UNCERTAIN;
    return reply->err == KV_CONDITION || reply->err == KV_ROLLED_BACK ? TRAFFIC_ABORTED : TRAFFIC_FAILED;
}

/* A script that a budget refuses has no enum kv_err, but only Redis's error code in its value. */
static bool is_failure(const struct kv_reply *reply)
{
    static const enum kv_err failures[] = {KV_BUSY,     KV_UNAVAILABLE, KV_TIMEOUT,    KV_CORRUPT, KV_IO,
                                           KV_NO_SPACE, KV_POISONED,    KV_NO_LEADER,  KV_LOADING, KV_NO_MEMORY,
                                           KV_NO_FILES, KV_MAP_FULL,    KV_OVER_BUDGET};
    static const char refusal[] = "-OOM ";
    for (size_t i = 0; reply->err != KV_OK && i < sizeof failures / sizeof failures[0]; i++)
        if (reply->err == failures[i]) return true;
    return reply->value.size >= sizeof refusal - 1 && reply->value.data[0] == RESP_ERROR &&
           memcmp(reply->value.data, refusal, sizeof refusal - 1) == 0;
}

static void slowlog_add(struct traffic *t, const struct gate *g, const struct request *r, uint64_t took_ns)
{
    struct slowlog_entry *e = &t->slowlog[t->slow_count % SLOWLOG_ENTRIES];
    *e = (struct slowlog_entry){.id = t->slow_count++,
                                .wall_ms = env_wall_ms(r->w->env),
                                .took_ns = took_ns,
                                .op = (enum kv_op)r->command->trace.op,
                                .arg_count = r->command->trace.arg_count,
                                .key_size = r->command->trace.key_size,
                                .peer = g->peer};
    memcpy(e->key, r->command->trace.key, sizeof e->key);
}

void traffic_end(struct traffic *t, const struct gate *g, const struct request *r, const struct kv_reply *reply)
{
    enum kv_op op = (enum kv_op)r->command->trace.op;
    const struct kv_op_info *info = kv_op_info(op);
    if (info == NULL) return;
    uint64_t took_ns = env_now_ns(r->w->env) - r->command->started_ns;
    enum traffic_kind kind = kind_of(op, info);
    struct traffic_histogram *h = &t->latency[protocol_of(g)][kind];
    uint32_t bucket = 0;
    while (bucket < TRAFFIC_BOUNDS && took_ns > traffic_bounds_ns[bucket]) bucket++;
    h->counts[bucket]++;
    h->sum_ns += took_ns;

    struct traffic_command *c = &t->commands[op];
    c->calls++;
    c->total_ns += took_ns;
    if (kind != TRAFFIC_OTHER) t->failures += is_failure(reply);
    if (reply->err != KV_OK && (unsigned)reply->err < TRAFFIC_ERRORS) t->errors[reply->err]++;
    if (reply->err == KV_DENIED || reply->err == KV_THROTTLED) c->rejected++;
    else if (reply->value.size > 0 ? reply->value.data[0] == RESP_ERROR : reply->err != KV_OK) c->failed++;
    else if (reply->value.size > 0) count_lookups(t, r, reply->value);
    if (op == KV_OP_TXN) t->transactions[outcome_of(reply)]++;
    if (kind != TRAFFIC_OTHER && took_ns >= t->slow_ns) slowlog_add(t, g, r, took_ns);
}

uint64_t traffic_slowlog_length(const struct traffic *t)
{
    return t->slow_count - t->slow_cleared < SLOWLOG_ENTRIES ? t->slow_count - t->slow_cleared : SLOWLOG_ENTRIES;
}

void traffic_local(struct traffic *t, uint32_t command, uint64_t took_ns, struct kv_slice reply)
{
    assert(command < TRAFFIC_LOCAL_COMMANDS);
    if (t == NULL) return;
    t->local_commands[command].calls++;
    t->local_commands[command].total_ns += took_ns;
    t->local_commands[command].failed += reply.size > 0 && reply.data[0] == RESP_ERROR;
}
