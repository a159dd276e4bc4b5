/* A step sends some of a request's commands, as one call or as several to the owners of an AP partition.
 * (1) A step begins only when the one before it has been answered, so the commands keep their order.
 * (2) A step is divided or sent again only if it changed nothing, or if it merges AP rows, which may be repeated. */
#include "tools/kvctl/load/request.h"
#include "storage/format/value.h"

#include <inttypes.h>

#include "client/base/endian.h"
#include "client/wire/resp.h"
#include "storage/format/backup_record.h"
#include "tools/kvctl/output.h"

enum { TIMEOUT_MS = 30000 /* longer than a failover */, RETRY_MS = 100, REFUSALS_SHOWN = 20, NUMBER_BYTES = 21 };

static void step_send(struct load_request *r);

static struct kv_client *client_of(const struct load *l)
{
    return kv_client_of(l->kv);
}

static uint32_t timeout_ms(const struct load *l)
{
    return l->k->timeout_given ? l->k->timeout_ms : TIMEOUT_MS;
}

static struct kv_slice key_of(const struct load_request *r)
{
    return r->form == LOAD_ALONE ? r->key : r->commands[r->at].args[0];
}

/* ---- the map ---- */

const struct kv_partition_info *load_partition_of(const struct load *l, struct kv_slice user_key)
{
    const struct kv_map_info *map = kv_client_map(client_of(l));
    const struct kv_key_rule *rule = kv_client_rule(client_of(l));
    struct kv_key key;
    if (map == NULL || rule == NULL || kv_key_encode(rule, user_key, &key) != KV_OK) return NULL;
    for (const struct kv_partition_info *p = map->partitions; p < map->partitions + map->partition_count; p++)
        if (p->keyspace == rule->keyspace && kv_range_has((struct kv_range){p->from, p->to}, kv_key_slice(&key)))
            return p;
    return NULL;
}

static void map_answered(struct kv_call *call)
{
    container_of(call, struct load, map_call)->is_mapping = false;
}

static void map_refresh(struct load *l)
{
    if (l->is_mapping) return;
    l->is_mapping = true;
    l->map_call = (struct kv_call){.op = KV_OP_KVMAP, .done = map_answered};
    kv_client_call(client_of(l), &l->map_call);
}

/* ---- what a step's outcome leads to ---- */

static void request_end(struct load_request *r, bool is_stored)
{
    r->is_open = false;
    r->is_stored = is_stored;
    r->ended(r);
}

static void step_begin(struct load_request *r, uint32_t count)
{
    uint32_t left = transaction_count(&r->writes) - r->at;
    if (left == 0 || r->load->code != EXIT_OK) {
        request_end(r, left == 0);
        return;
    }
    r->count = count < left ? count : left;
    if (r->form == LOAD_BATCH) r->count = (uint32_t)batch_size_limit(&r->load->batch_size, r->count);
    r->deadline_ns = env_now_ns(kv_client_env(client_of(r->load))) + KV_MS(timeout_ms(r->load));
    step_send(r);
}

static void step_pass(struct load_request *r)
{
    r->at += r->count;
    step_begin(r, 2 * r->count);
}

static int failure_explain(const struct load_request *r)
{
    const struct load *l = r->load;
    struct kv_buf place = {0};
    if (r->line != 0) kv_buf_printf(&place, "%s:%" PRIu64 ": key ", l->source, r->line);
    else kv_buf_printf(&place, "%s, key ", l->source);
    output_name(&place, key_of(r));
    if (r->form == LOAD_BATCH && r->count > 1) kv_buf_printf(&place, " and %u others", r->count - 1);
    kv_buf_append(&place, ": ", sizeof ": ");
    int code = kvctl_fail_at(l->k, place.failed ? "" : (const char *)place.data, &r->failure);
    kv_buf_free(&place);
    return code;
}

/* Halves of a transaction would delete its key, and only then meet a value that no request can store. */
static bool has_oversized_value(const struct load_request *r)
{
    uint32_t limit = r->load->value_bytes_max;
    if (limit > VALUE_WHOLE_BYTES_MAX) limit = VALUE_WHOLE_BYTES_MAX;
    for (const struct kv_txn_command *c = r->commands + r->at; limit != 0 && c < r->commands + r->at + r->count; c++)
        for (uint32_t i = 0; i < c->arg_count; i++)
            if (c->args[i].size > limit && !kv_slice_eq(c->args[i], r->key)) return true;
    return false;
}

/* Halving a batch also finds the one write that is refused. */
static bool may_halve(const struct load_request *r)
{
    if (!r->is_refused || r->count == 1 || r->form == LOAD_SPREAD) return false;
    return r->form == LOAD_BATCH || (r->failure.err == KV_TOO_BIG && !has_oversized_value(r));
}

static void retry_fire(struct env_timer *t)
{
    struct load_request *r = container_of(t, struct load_request, timer);
    if (r->load->code == EXIT_OK) step_send(r);
    else request_end(r, false);
}

/* False: waiting would not help, or the step's time is up. */
static bool retry_later(struct load_request *r)
{
    struct env *env = kv_client_env(client_of(r->load));
    uint64_t wait_ns = KV_MS(r->failure.retry_after_ms > RETRY_MS ? r->failure.retry_after_ms : RETRY_MS);
    bool is_busy = kvctl_exit(r->failure.err, r->failure.applied) == EXIT_THROTTLED;
    bool is_moving = r->is_to_owners && (r->failure.err == KV_CONDITION || r->failure.err == KV_WRONG_SHARD);
    /* A CP write waits for its leader, but an AP write is refused at once. */
    bool lacks_owners = r->form == LOAD_ALONE && r->failure.mode == KV_MODE_AP && r->failure.err == KV_UNAVAILABLE &&
                        r->failure.applied == KV_APPLIED_NO;
    if ((!is_busy && !is_moving && !lacks_owners) || env_now_ns(env) + wait_ns >= r->deadline_ns) return false;
    r->timer.fire = retry_fire;
    env->ops->timer_start(env, &r->timer, wait_ns);
    return true;
}

static void step_failed(struct load_request *r)
{
    struct load *l = r->load;
    if (r->is_to_owners || r->failure.err == KV_CROSS_SHARD) map_refresh(l);
    if (l->code != EXIT_OK) {
        request_end(r, false);
    } else if (r->is_to_owners && r->form == LOAD_BATCH) { /* coordinators follow moves and splits */
        r->is_to_owners = false;
        step_begin(r, r->count);
    } else if (may_halve(r)) {
        if (r->form == LOAD_BATCH && r->failure.err == KV_TOO_BIG) batch_size_refused(&l->batch_size, r->count);
        step_begin(r, r->count / 2);
    } else if (retry_later(r)) {
        return;
    } else if (r->is_refused && l->passes_refusals) {
        if (l->refusals++ < REFUSALS_SHOWN) (void)failure_explain(r);
        step_pass(r);
    } else {
        l->code = failure_explain(r);
        request_end(r, false);
    }
}

/* An owner may have got another part from its peers first. One copy of each part is all that the backup proves. */
static bool parts_are_placed(const struct load_request *r)
{
    for (uint32_t part = 0; part < r->count; part++) {
        bool is_placed = false;
        for (uint32_t i = part; i < r->call_count; i += r->count) is_placed |= r->calls[i].result.err == KV_OK;
        if (!is_placed) return false;
    }
    return true;
}

static void step_answered(struct load_request *r)
{
    if (r->form == LOAD_SPREAD && r->is_to_owners && (r->failure.err == KV_OK || r->failure.err == KV_TOO_BIG)) {
        r->is_refused = !parts_are_placed(r);
        r->failure = (struct kv_result){.err = r->is_refused ? KV_TOO_BIG : KV_OK};
        (void)snprintf(r->failure.text, sizeof r->failure.text,
                       "its concurrent values need %u replicas, and only some are stored; next: load it into a "
                       "keyspace with more replicas",
                       r->count);
    }
    if (r->failure.err != KV_OK) {
        step_failed(r);
        return;
    }
    if (r->form == LOAD_BATCH) batch_size_accepted(&r->load->batch_size, r->count);
    step_pass(r);
}

/* A Redis command and a transaction that was rolled back have their error in the reply. */
static void failure_note(struct load_request *r, const struct kv_result *result, bool is_in_reply)
{
    r->failure = *result;
    r->failure.value = kv_slice(NULL, 0);
    if (is_in_reply) {
        struct kv_slice reply = result->value;
        struct resp_value v = {0};
        struct kv_buf text = {0};
        while (v.type != RESP_ERROR && resp_next(&reply, SIZE_MAX, &v) == KV_OK) continue;
        output_escaped(&text, v.text);
        r->failure = (struct kv_result){.err = KV_BAD_ARGUMENT, .applied = KV_APPLIED_NO};
        (void)snprintf(r->failure.text, sizeof r->failure.text, "%.*s", (int)text.size,
                       text.size == 0 ? "" : (const char *)text.data);
        kv_buf_free(&text);
    }
    enum kv_err err = r->failure.err;
    r->is_refused = r->failure.applied != KV_APPLIED_MAYBE && !r->is_to_owners &&
                    (err == KV_TOO_BIG || err == KV_BAD_ARGUMENT || err == KV_CONDITION || err == KV_CROSS_SHARD);
}

static void call_answered(struct kv_call *call)
{
    struct load_request *r = call->context;
    struct load *l = r->load;
    const struct kv_result *result = &call->result;
    bool has_error_reply =
        result->err == KV_ROLLED_BACK || (result->err == KV_OK && kv_op_is_redis(call->op) && result->value.size > 0 &&
                                          result->value.data[0] == RESP_ERROR);
    l->tries += result->tries;
    if (result->err == KV_OK && !has_error_reply) {
        if (l->replied != NULL) l->replied(l->context, result->value);
    } else if (r->failure.err == KV_OK) {
        failure_note(r, result, has_error_reply);
    }
    if (--r->calls_open == 0) step_answered(r);
}

/* ---- the calls of a step; these return false if memory runs out ---- */

static bool calls_make(struct load_request *r, uint32_t count)
{
    r->calls = kv_arena_alloc(&r->memory, count * sizeof *r->calls);
    r->call_count = count;
    for (uint32_t i = 0; r->calls != NULL && i < count; i++)
        r->calls[i] = (struct kv_call){.node = r->load->k->via, .write_quorum = r->load->k->write_quorum};
    return r->calls != NULL;
}

static struct kv_slice *args_make(struct load_request *r, struct kv_call *call, enum kv_op op, uint32_t count)
{
    struct kv_slice *args = kv_arena_alloc(&r->memory, count * sizeof *args);
    call->op = op;
    call->args = args;
    call->arg_count = count;
    return args;
}

/* One command, or several whose arguments can be joined. Those lie side by side. */
static bool command_make(struct load_request *r)
{
    const struct kv_txn_command *first = &r->commands[r->at], *last = first + r->count - 1;
    if (!calls_make(r, 1)) return false;
    r->calls->op = first->op;
    r->calls->args = first->args;
    r->calls->arg_count = (uint32_t)(last->args + last->arg_count - first->args);
    return true;
}

static bool transaction_make(struct load_request *r)
{
    struct kv_txn_body body = {.commands = r->commands + r->at, .command_count = r->count, .flags = KV_TXN_ROLLBACK};
    struct kv_slice *args = calls_make(r, 1) ? args_make(r, r->calls, KV_OP_TXN, 2) : NULL;
    if (args == NULL) return false;
    kv_txn_encode(&body, &r->encoded);
    args[0] = key_of(r);
    args[1] = kv_buf_slice(&r->encoded);
    return !r->encoded.failed;
}

/* A merge needs no old row, so R is 1. */
static bool merges_make(struct load_request *r)
{
    if (!calls_make(r, r->count)) return false;
    for (uint32_t i = 0; i < r->count; i++)
        r->calls[i] = (struct kv_call){.op = KV_OP_KVMERGEROW,
                                       .args = r->commands[r->at + i].args,
                                       .arg_count = 2,
                                       .read_quorum = 1,
                                       .write_quorum = KV_QUORUM_ALL};
    return true;
}

static bool owners_make(struct load_request *r, const struct kv_partition_info *p)
{
    char *numbers = kv_arena_alloc(&r->memory, (size_t)2 * NUMBER_BYTES);
    size_t *ends = kv_arena_alloc(&r->memory, (r->count + 1) * sizeof *ends);
    if (numbers == NULL || ends == NULL || !calls_make(r, p->node_count)) return false;
    (void)snprintf(numbers, NUMBER_BYTES, "%u", p->keyspace);
    (void)snprintf(numbers + NUMBER_BYTES, NUMBER_BYTES, "%" PRIu64, (uint64_t)p->range_epoch << 32 | p->conf_epoch);
    ends[0] = 0;
    for (uint32_t i = 0; i < r->count; i++) {
        backup_put_ap(&r->encoded, r->commands[r->at + i].args[0], r->commands[r->at + i].args[1]);
        ends[i + 1] = r->encoded.size;
    }
    for (uint32_t i = 0; i < p->node_count; i++) {
        struct kv_slice *args = args_make(r, &r->calls[i], KV_OP_KVLOADROWS, 3);
        if (args == NULL || r->encoded.failed) return false;
        uint32_t part = i % r->count;
        r->calls[i].node = p->nodes[i];
        args[0] = kv_str(numbers);
        args[1] = kv_str(numbers + NUMBER_BYTES);
        args[2] = kv_buf_slice(&r->encoded);
        if (r->form == LOAD_SPREAD) args[2] = kv_slice(args[2].data + ends[part], ends[part + 1] - ends[part]);
    }
    return true;
}

/* `p`: the partition whose owners are asked, or NULL. */
static bool step_make(struct load_request *r, const struct kv_partition_info *p)
{
    enum kv_op op = r->commands[r->at].op;
    if (p != NULL) return owners_make(r, p);
    if (op == KV_OP_KVMERGEROW) return merges_make(r);
    bool joins = r->form == LOAD_BATCH && (op == KV_OP_MSET || op == KV_OP_KVRESTORE);
    return joins || r->count == 1 ? command_make(r) : transaction_make(r);
}

/* A part of a transaction has a key of its own, which is the same in every run. */
static void idempotency_set(struct load_request *r)
{
    memcpy(r->client, r->load->idempotency_client, sizeof r->client);
    if (r->count < transaction_count(&r->writes))
        le64_put(r->client, le64_get(r->client) ^ ((uint64_t)r->at << 32 | r->count));
    r->calls->idempotency_client = r->client;
    r->calls->idempotency_sequence = r->position;
}

static void step_send(struct load_request *r)
{
    struct load *l = r->load;
    kv_arena_reset(&r->memory);
    kv_buf_clear(&r->encoded);
    r->failure.err = KV_OK;
    const struct kv_partition_info *p = r->is_to_owners ? load_partition_of(l, key_of(r)) : NULL;
    bool has_owners = p != NULL && p->node_count > 0;
    /* A coordinator would refuse the sum of the parts. So would an owner that begins late and first copies another
     * part; a leader shows that most have begun. */
    if (r->is_to_owners && r->form == LOAD_SPREAD && (!has_owners || p->leader == 0)) {
        const struct kv_result unknown = {.err = KV_WRONG_SHARD,
                                          .text = "its partition has no known leader; next: kvctl status"};
        failure_note(r, &unknown, false);
        step_failed(r);
        return;
    }
    r->is_to_owners = has_owners;
    if (!step_make(r, has_owners ? p : NULL)) {
        load_out_of_memory(l);
        request_end(r, false);
        return;
    }
    if (r->form == LOAD_ALONE && l->idempotency_client != NULL) idempotency_set(r);
    r->calls_open = r->call_count;
    for (struct kv_call *call = r->calls; call < r->calls + r->call_count; call++) {
        call->timeout_ms = timeout_ms(l);
        call->may_repeat = l->may_repeat || r->commands->op == KV_OP_KVMERGEROW;
        call->done = call_answered;
        call->context = r;
        kv_client_call(client_of(l), call);
    }
}

void load_request_start(struct load_request *r)
{
    r->commands = transaction_body(&r->writes).commands;
    r->is_open = true;
    r->is_to_owners = r->load->asks_owners && r->commands[0].op == KV_OP_KVMERGEROW;
    r->at = 0;
    step_begin(r, transaction_count(&r->writes));
}

void load_request_free(struct load_request *r)
{
    transaction_free(&r->writes);
    r->writes = (struct transaction){0};
    kv_arena_free(&r->memory);
    kv_buf_free(&r->encoded);
}
