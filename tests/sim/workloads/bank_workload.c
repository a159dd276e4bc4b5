#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "client/kv_client.h"
#include "client/wire/resp.h"
#include "client/wire/txn.h"
#include "tests/sim/workloads/txn_locks.h"
#include "tests/sim/workloads/workload_plugin.h"

/* Transfers between accounts in several partitions, over libkv. Accounts begin at zero and may be overdrawn up to a
 * limit. Each transfer also counts itself in its teller's key. Checked:
 * (1) Every read of all accounts sums to zero, and none is below the limit.
 * (2) A transfer takes effect once if acknowledged, at most once if uncertain, and else never. Half of the tellers
 *     repeat transfers under an idempotency key, so for them nothing stays uncertain.
 * (3) No lock is left at the end.
 * (4) The workload `bank` has a range keyspace, whose boundaries transfers do not move. Unless a fault or the
 *     coordinator has merged partitions, it must have crossed them. The workload `adaptive` has a hash keyspace, which
 *     the coordinator merges under it.
 * Most tellers start at the same moments, so that their transactions meet in batches. */
enum { ACCOUNTS = 8, TELLERS = 8, OVERDRAFT = 30, AMOUNT_MAX = 20 };
static const char *const names[ACCOUNTS + TELLERS] = {"a",  "b",  "c",  "d",  "e",  "f",  "g",  "h",
                                                      "a#", "b#", "c#", "d#", "e#", "f#", "g#", "h#"};

struct teller {
    struct bank *bank;
    uint32_t number;
    struct sim_event next;
    struct kv_call call;
    struct kv_buf transfer;
    struct kv_slice args[2];
    int64_t started, acknowledged, uncertain;
    bool is_busy, audits;
    bool repeats, is_counted; /* of the current transfer */
};

struct bank {
    struct workload_context *x;
    struct kv_client *client;
    uint32_t keyspace;
    struct teller tellers[TELLERS];
    struct kv_slice keys[ACCOUNTS + TELLERS];
    bool is_adaptive, is_stopped, wants_final_audit;
};

static int64_t next_number(struct kv_slice *replies)
{
    struct resp_value v = {0};
    if (resp_next(replies, SIZE_MAX, &v) != KV_OK) return INT32_MIN;
    if (v.type == RESP_BULK && !kv_parse_i64(v.text, &v.number)) return INT32_MIN;
    return v.is_null ? 0 : v.number;
}

static void check_count(const struct teller *t, int64_t count)
{
    if (count < t->acknowledged || count > t->acknowledged + t->uncertain)
        workload_fail(t->bank->x,
                      "teller %u has %" PRId64 " transfers: %" PRId64 " acknowledged, %" PRId64 " uncertain", t->number,
                      count, t->acknowledged, t->uncertain);
    t->bank->x->checked++;
}

static void audited(struct bank *b, struct kv_slice replies)
{
    int64_t total = 0;
    (void)next_number(&replies);
    for (uint32_t i = 0; i < ACCOUNTS; i++) {
        int64_t balance = next_number(&replies);
        if (balance < -OVERDRAFT) workload_fail(b->x, "account %s holds %" PRId64, names[i], balance);
        total += balance;
    }
    if (total != 0) workload_fail(b->x, "the accounts sum to %" PRId64, total);
    for (uint32_t i = 0; i < TELLERS && b->wants_final_audit; i++) check_count(&b->tellers[i], next_number(&replies));
    b->wants_final_audit = false;
    b->x->checked++;
}

static bool uses_keys(const struct teller *t)
{
    return t->number % 2 == 0;
}

static void transferred(struct teller *t, const struct kv_result *result)
{
    bool is_final = result->err == KV_OK || result->err == KV_CONDITION;
    if (result->err == KV_KEY_REUSED || result->err == KV_ROLLED_BACK || result->err == KV_BAD_ARGUMENT)
        workload_fail(t->bank->x, "a transfer failed: %s", kv_err_name(result->err));
    if (result->err == KV_OK) {
        struct kv_slice replies = result->value;
        if (!t->is_counted) t->acknowledged++;
        for (int skipped = 0; skipped < 3; skipped++) (void)next_number(&replies);
        check_count(t, next_number(&replies));
    }
    if (result->err == KV_TOO_BIG) { /* repeating it cannot tell what became of an earlier try */
        t->uncertain += !t->is_counted && (t->repeats || result->applied != KV_APPLIED_NO);
        t->repeats = false;
        return;
    }
    if (is_final) t->is_counted = true;
    if (uses_keys(t)) t->repeats = !is_final || workload_below(t->bank->x, 8) == 0;
    else if (!is_final && result->applied != KV_APPLIED_NO) t->uncertain++;
}

static void pause_teller(struct teller *t, uint64_t ms)
{
    sim_after(t->bank->x->sim, t->bank->x->host, &t->next, KV_MS(ms));
}

static void call_done(struct kv_call *call)
{
    struct teller *t = call->context;
    t->is_busy = false;
    if (!t->audits) transferred(t, &call->result);
    else if (call->result.err == KV_OK) audited(t->bank, call->result.value);
    sim_after(t->bank->x->sim, t->bank->x->host, &t->next, txn_pause_ns(t->bank->x));
}

static void plan_transfer(struct teller *t)
{
    struct bank *b = t->bank;
    int64_t amount = 1 + (int64_t)workload_below(b->x, AMOUNT_MAX);
    char digits[21], key[32];
    struct kv_slice amount_text = kv_slice(digits, kv_format_i64(amount, digits));
    struct kv_slice from[] = {b->keys[workload_below(b->x, ACCOUNTS)], amount_text};
    struct kv_slice to[] = {b->keys[workload_below(b->x, ACCOUNTS)], amount_text};
    struct kv_txn_condition covered = {.test = KV_TXN_AT_LEAST, .key = from[0], .number = amount - OVERDRAFT};
    struct kv_txn_command commands[] = {
        {KV_OP_DECRBY, from, 2}, {KV_OP_INCRBY, to, 2}, {KV_OP_INCR, &b->keys[ACCOUNTS + t->number], 1}};
    struct kv_txn_body body = {.conditions = &covered,
                               .condition_count = 1,
                               .commands = commands,
                               .command_count = 3,
                               .flags = KV_TXN_ROLLBACK};
    (void)snprintf(key, sizeof key, "%s/%u/%" PRId64, names[workload_below(b->x, ACCOUNTS)], t->number, t->started++);
    if (uses_keys(t)) body.idempotency_key = kv_str(key);
    kv_buf_clear(&t->transfer);
    kv_txn_encode(&body, &t->transfer);
    t->args[0] = kv_txn_first_key(&body);
    t->args[1] = kv_buf_slice(&t->transfer);
    t->is_counted = false;
}

static void plan_audit(struct teller *t)
{
    t->call = (struct kv_call){.op = KV_OP_MGET, .args = t->bank->keys, .arg_count = ACCOUNTS + TELLERS};
}

static bool open_bank(struct bank *b)
{
    struct kv_slice splits[] = {kv_str("d"), kv_str("g")};
    struct kv_keyspace wanted = {
        .name = kv_str("bank"), .kind = KV_KEY_RANGE, .partitions = 3, .splits = splits, .split_count = 2};
    if (b->is_adaptive)
        wanted = (struct kv_keyspace){
            .name = kv_str("adaptive"), .kind = KV_KEY_HASH, .partitions = 4, .layout = KV_LAYOUT_ADAPTIVE};
    b->keyspace = workload_keyspace(b->x, &wanted);
    if (b->keyspace == 0) return false;
    struct kv_client_options o = {.env = sim_host_env(b->x->host), .keyspace = b->keyspace, .timeout_ms = 3000};
    for (; o.seed_count < cluster_size(b->x->cluster); o.seed_count++) {
        (void)snprintf(o.seeds[o.seed_count].host, sizeof o.seeds[0].host, "10.0.0.%u", o.seed_count + 1);
        o.seeds[o.seed_count].port = CLUSTER_NATIVE_PORT;
    }
    cluster_client_identity(b->x->cluster, &o.identity);
    return kv_client_create(&o, &b->client) == KV_OK;
}

static void teller_next(struct sim_event *event)
{
    struct teller *t = container_of(event, struct teller, next);
    struct bank *b = t->bank;
    if (b->is_stopped && !t->repeats && !b->wants_final_audit) return;
    if (b->client == NULL && !open_bank(b)) {
        pause_teller(t, 400);
        return;
    }
    if (workload_below(b->x, 60) == 0) workload_reshape(b->x, b->keyspace, b->keys[workload_below(b->x, ACCOUNTS)]);
    t->audits = !t->repeats && (b->is_stopped || workload_below(b->x, 3) == 0);
    if (t->audits) {
        plan_audit(t);
    } else {
        if (!t->repeats) plan_transfer(t);
        t->call = (struct kv_call){.op = KV_OP_TXN, .args = t->args, .arg_count = 2};
    }
    t->call.done = call_done;
    t->call.context = t;
    t->is_busy = true;
    kv_client_call(b->client, &t->call);
}

static void *bank_start(struct workload_context *x)
{
    struct bank *b = calloc(1, sizeof *b);
    assert(b != NULL);
    b->x = x;
    for (uint32_t i = 0; i < ACCOUNTS + TELLERS; i++) b->keys[i] = kv_str(names[i]);
    for (uint32_t i = 0; i < TELLERS; i++) {
        b->tellers[i] = (struct teller){.bank = b, .number = i, .next.fire = teller_next};
        pause_teller(&b->tellers[i], 100 * (uint64_t)i);
    }
    return b;
}

static void *adaptive_start(struct workload_context *x)
{
    struct bank *b = bank_start(x);
    b->is_adaptive = true;
    return b;
}

static void bank_stop(void *state)
{
    ((struct bank *)state)->is_stopped = true;
}

static bool bank_is_idle(const void *state)
{
    const struct bank *b = state;
    for (uint32_t i = 0; i < TELLERS; i++)
        if (b->tellers[i].is_busy || b->tellers[i].repeats) return false;
    return !b->wants_final_audit && cluster_lock_rows(b->x->cluster, b->keyspace) == 0;
}

static void bank_read_back(void *state)
{
    struct bank *b = state;
    b->wants_final_audit = b->client != NULL;
    pause_teller(&b->tellers[0], 1);
}

static void bank_check(void *state)
{
    const struct bank *b = state;
    if (cluster_lock_rows(b->x->cluster, b->keyspace) > 0) workload_fail(b->x, "a lock is left");
    if (!b->is_adaptive && b->client != NULL && !workload_has_crossed(b->x, b->keyspace))
        workload_fail(b->x, "the final audit has crossed no partitions");
}

static void client_closed(void *context)
{
    ((struct bank *)context)->client = NULL;
}

static void bank_destroy(void *state)
{
    struct bank *b = state;
    for (uint32_t i = 0; i < TELLERS; i++) {
        sim_cancel(b->x->sim, &b->tellers[i].next);
        if (b->tellers[i].is_busy) kv_client_cancel(b->client, &b->tellers[i].call);
        kv_buf_free(&b->tellers[i].transfer);
    }
    if (b->client != NULL) kv_client_close(b->client, client_closed, b);
    while (b->client != NULL && sim_step(b->x->sim)) continue;
    free(b);
}

const struct workload_plugin workload_bank = {.start = bank_start,
                                              .stop = bank_stop,
                                              .is_idle = bank_is_idle,
                                              .read_back = bank_read_back,
                                              .check = bank_check,
                                              .destroy = bank_destroy};

const struct workload_plugin workload_adaptive = {.start = adaptive_start,
                                                  .stop = bank_stop,
                                                  .is_idle = bank_is_idle,
                                                  .read_back = bank_read_back,
                                                  .check = bank_check,
                                                  .destroy = bank_destroy};
