#include "server/protocol/resp/order.h"

#include "client/base/hash.h"
#include "server/commands/logged_read.h"
#include "server/commands/txn/txn_plan.h"
#include "server/core/limits.h"
#include "server/protocol/gateway/host.h"
#include "server/protocol/resp/gate_resp_multi.h"
#include "server/protocol/resp/poll.h"
#include "server/request/path.h"

enum {
    READS_PER_WRITE = 64,   /* so many may be logged behind each write; a long reply counts as its record's rows */
    JOINS_PER_BARRIER = 64, /* so many other commands may join the sequence behind each */
    OPEN_READS_MIN = 4,
    LOGGED_READS_FIRST = 16 /* open at once in a new pipeline; each reply allows one more */
};

/* ---- by key ---- */

static uint8_t bucket_of(struct kv_slice key)
{
    return (uint8_t)(kv_hash64(key, 0) % RESP_BUCKETS);
}

static struct kv_keys keys_of(const struct kv_op_info *info, const struct kv_request *request)
{
    return kv_op_key_args(info, request->args, request->arg_count);
}

static bool is_blocked(const struct resp_pending *p, const struct kv_op_info *info, const struct kv_request *request)
{
    if (p->total == 0) return false;
    struct kv_keys keys = keys_of(info, request);
    return keys.count != 1 || p->all > 0 || p->buckets[bucket_of(request->args[keys.first])] > 0;
}

void resp_order_track(struct resp_conn *c, const struct kv_op_info *info, const struct kv_request *request,
                      bool is_reader)
{
    struct resp_slot *s = resp_slot(c, request->id);
    struct resp_order *order = &c->order;
    if (!is_reader && !request->is_poll) {
        size_t last_bytes = request->arg_count == 0 ? 0 : request->args[request->arg_count - 1].size;
        if (order->value_bytes < last_bytes) order->value_bytes = (uint32_t)last_bytes;
        order->reads_left = READS_PER_WRITE;
    } else {
        size_t rows = 1 + c->read_reply_bytes / DEDUP_SHORT_REPLY_BYTES;
        order->reads_left = rows < order->reads_left ? (uint8_t)(order->reads_left - rows) : 0;
    }
    s->is_logged = request->is_logged;
    c->logged_reads += s->is_logged;
    order->logged_reads += s->is_logged;
    struct resp_pending *p = s->is_write || s->is_logged ? &c->writes : &c->reads;
    struct kv_keys keys = keys_of(info, request);
    p->total++;
    s->track = keys.count == 1 ? RESP_TRACK_BUCKET : RESP_TRACK_ALL;
    if (keys.count != 1) p->all++;
    else p->buckets[s->bucket = bucket_of(request->args[keys.first])]++;
}

/* ---- room for replies ---- */

/* A read that is answered at once slows its client down through the output buffer. One that is forwarded, or waits for
 * a ReadIndex, has no reply yet, so its expected size counts: a long pipeline would otherwise overrun limit.output. */
static bool reads_fill_output(const struct gate *g, const struct resp_conn *c)
{
    uint32_t count = c->reads.total + c->logged_reads;
    uint64_t expected = count * c->read_reply_bytes, share = g->services->output_share_bytes;
    return (share != 0 && expected > share) ||
           (count >= OPEN_READS_MIN && expected > g->services->output_bytes_max / 4);
}

/* The writes around a logged read may make its reply larger than any before. */
static bool has_room_for_logged_read(const struct gate *g, const struct resp_conn *c)
{
    const struct resp_order *p = &c->order;
    uint32_t answered = p->logged_reads - c->logged_reads;
    return c->logged_reads < LOGGED_READS_FIRST + (uint64_t)answered &&
           (uint64_t)c->logged_reads * p->value_bytes <= gate_output_pause_bytes(g);
}

/* ---- the sequence ---- */

static bool is_exec(enum kv_op op)
{
    return kv_op_route(op) == KV_CMD_ROUTE_TXN && !kv_op_is_redis(op);
}

/* It finds its keys as it runs, or is a write that may span partitions: no single log keeps its place. */
static bool needs_barrier(const struct gate *g, const struct kv_op_info *info, const struct kv_request *request)
{
    if (is_exec(request->op)) return true;
    if (kv_op_group(request->op) == KV_CMD_GROUP_SCRIPTING) return true; /* SCRIPT may wait for the catalog */
    if (kv_op_has(request->op, KV_CMD_FLUSH)) return !MUTANT(flush_overtaken); /* after a split it has a second round */
    if (exec_finds_keys(request->op, request->args, request->arg_count)) return true;
    if (info->kind != KV_OP_KIND_W) return false;
    struct kv_keys keys = keys_of(info, request);
    if (keys.count < 2 || !resp_has_transactions(g)) return false;
    if (request->keyspace != KV_KEYSPACE_DEFAULT) return true;
    uint16_t slot = kv_slot(kv_keys_at(&keys, 0)); /* no split divides a slot */
    for (uint32_t i = 1; i < keys.count; i++)
        if (kv_slot(kv_keys_at(&keys, i)) != slot) return true;
    return false;
}

/* A large one shares no entry, and might exceed a transaction's limits. */
static bool is_small(const struct kv_request *request)
{
    size_t bytes = 0;
    for (uint32_t i = 0; i < request->arg_count; i++) bytes += request->args[i].size;
    return bytes < server_limits.batch_bytes && request->arg_count <= PATH_ATOMIC_KEYS_MAX;
}

/* Tracking goes by the order of reads and writes that the waits give it. */
static bool may_log(struct gate *g, const struct kv_request *request)
{
    return resp_conn(g)->listener == NULL && request->level == KV_LEVEL_LINEARIZABLE && resp_worker(g) != NULL &&
           resp_ap_keyspace(g) == NULL && host_may_log_reads(g) && is_small(request);
}

/* As a transaction it does what it would do alone. A read beyond a transaction's limits is repeated alone. */
static bool runs_in_batch(const struct kv_op_info *info, const struct kv_request *request)
{
    enum kv_op op = request->op;
    if (is_exec(op) || kv_op_is_script(op)) return true;
    if (kv_op_route(op) != KV_CMD_ROUTE_KEYS || !txn_allows(op) || kv_op_has(op, KV_CMD_LARGE | KV_CMD_BLOCKS))
        return false;
    bool has_bounded_work = !kv_op_has(op, KV_CMD_ELEMENTS) || kv_op_has(op, KV_CMD_FAST | KV_CMD_MOVES);
    return (info->kind == KV_OP_KIND_R || has_bounded_work) && keys_of(info, request).count > 0;
}

/* Alone it would be cheaper, but all behind it would wait. */
static bool gains_from_sequence(const struct resp_conn *c, const struct kv_op_info *info,
                                const struct kv_request *request, bool is_barrier)
{
    const struct resp_order *p = &c->order;
    if (is_barrier) return c->head != c->tail || p->has_input;
    if (c->head < c->barrier) return p->joins_left > 0;
    /* No line takes a read of several keys. So it begins a sequence in a pipeline that has waited more than once. */
    return info->kind == KV_OP_KIND_R && p->waits > 1 && p->has_input && keys_of(info, request).count > 1;
}

static void choose_sequence(struct gate *g, const struct kv_op_info *info, struct kv_request *request, bool is_reader,
                            bool is_barrier)
{
    struct resp_conn *c = resp_conn(g);
    c->pipelines_barriers |= is_barrier && c->head < c->barrier;
    if (is_barrier && c->pipelines_barriers && kv_op_has(request->op, KV_CMD_BLIND)) {
        request->is_pipelined = is_small(request) && resp_worker(g) != NULL;
        return;
    }
    if (c->awaits_multi || !gains_from_sequence(c, info, request, is_barrier)) return;
    if (is_reader && !is_barrier && c->order.reads_left == 0) return;
    if (!runs_in_batch(info, request) || !may_log(g, request)) return;
    request->is_pipelined = true;
    request->is_logged = is_reader && c->order.reads_left > 0;
}

static bool follows_sequence(struct gate *g, const struct kv_request *request, bool is_reader)
{
    const struct resp_conn *c = resp_conn(g);
    uint64_t expected = g->pending * c->read_reply_bytes;
    if (resp_worker(g) == NULL || c->listener != NULL || expected > gate_output_pause_bytes(g)) return false;
    return host_takes_in_order(g, request, is_reader && !request->is_logged);
}

/* ---- the lines ---- */

static bool admits_read(struct gate *g, const struct kv_op_info *info, struct kv_request *request)
{
    const struct resp_conn *c = resp_conn(g);
    bool follows_write = is_blocked(&c->writes, info, request);
    bool may_precede_write = c->order.waits > 0 && c->order.has_input;
    if (c->order.reads_left == 0 || (!follows_write && !may_precede_write)) return !follows_write;
    request->is_logged = logged_read_allows(request->op) && keys_of(info, request).count == 1 &&
                         !is_blocked(&c->reads, info, request) && may_log(g, request);
    return request->is_logged || !follows_write;
}

static bool admits(struct gate *g, const struct kv_op_info *info, struct kv_request *request, bool is_reader,
                   bool *is_barrier)
{
    struct resp_conn *c = resp_conn(g);
    bool may_span = info->key_first != info->key_last || kv_op_has(request->op, KV_CMD_PATTERNS | KV_CMD_FLUSH) ||
                    kv_op_group(request->op) == KV_CMD_GROUP_SCRIPTING || is_exec(request->op);
    *is_barrier = may_span && needs_barrier(g, info, request);
    if (may_span || c->head < c->barrier) choose_sequence(g, info, request, is_reader, *is_barrier);
    *is_barrier |= resp_poll_choose(c, request);
    if (*is_barrier || request->is_pipelined) {
        bool renews = *is_barrier || (may_span && is_reader);
        *is_barrier = true;
        if (c->head != c->tail && !follows_sequence(g, request, is_reader)) return false;
        c->order.joins_left = renews ? JOINS_PER_BARRIER : c->order.joins_left - 1;
        return true;
    }
    if (c->head < c->barrier) return false;
    if (info->kind != KV_OP_KIND_W) return admits_read(g, info, request);
    bool is_ap = c->keyspace != KV_KEYSPACE_DEFAULT && resp_ap_keyspace(g) != NULL;
    return !is_blocked(&c->reads, info, request) && !(is_ap && is_blocked(&c->writes, info, request));
}

bool resp_order_admits(struct gate *g, const struct kv_op_info *info, struct kv_request *request, bool is_reader,
                       bool *is_barrier)
{
    struct resp_conn *c = resp_conn(g);
    if (info->kind != KV_OP_KIND_W && reads_fill_output(g, c)) return false;
    if (admits(g, info, request, is_reader, is_barrier)) return !request->is_logged || has_room_for_logged_read(g, c);
    c->order.waits += c->order.waited_id != c->tail;
    c->order.waited_id = c->tail;
    return false;
}
