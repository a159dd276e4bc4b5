#include "server/commands/entry.h"

#include "client/base/mutant.h"
#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/commands/catalog/exec_directory.h"
#include "server/commands/exec_setup.h"
#include "server/commands/flush.h"
#include "server/commands/txn/txn_plan.h"
#include "server/commands/txn/txn_step.h"
#include "server/commands/types/pieces.h"
#include "server/core/archive_hold.h"

/* The range is a cold part of the descriptor, which only transactions and collections outside hash keyspaces need. */
static bool needs_range(const struct kv_key_rule *rule, enum kv_op op)
{
    enum kv_cmd_route route = kv_op_route(op); /* that of a batch of scripts is OWN */
    return rule->kind != KV_KEY_HASH || route == KV_CMD_ROUTE_TXN || route == KV_CMD_ROUTE_OWN || txn_is_step(op) ||
           kv_op_has(op, KV_CMD_RECORDS);
}

void entry_exec_init(struct exec *x, const struct entry_partition *p, enum kv_op op, uint64_t clock_ms)
{
    const struct descriptor *d = p->descriptor;
    bool has_range = needs_range(p->rule, op);
    exec_init(x,
              &(struct exec_setup){.scope = EXEC_SCOPE_ENTRY,
                                   .rule = p->rule,
                                   .feature = descriptor_feature(d),
                                   .value_bytes_max = d->value_bytes_max,
                                   .clock_ms = clock_ms,
                                   .dedup_retention_ms = has_range ? d->dedup_retention_ms : 0,
                                   .has_feed = d->feed_ms != 0,
                                   .state = p->state,
                                   .place = p->place != NULL ? exec_place_read(d, p->place) : EXEC_ABSENT,
                                   .range = has_range ? &(struct kv_range){kv_key_slice(&d->from), kv_key_slice(&d->to)}
                                                      : EXEC_ABSENT,
                                   .locked = EXEC_ABSENT,
                                   .events = p->events != NULL ? p->events : EXEC_ABSENT,
                                   .unranked = p->unranked != NULL ? p->unranked : EXEC_ABSENT,
                                   .uses = p->uses != NULL ? p->uses : EXEC_ABSENT});
}

bool entry_first_key(const struct kv_key_rule *rule, const struct command *c, struct kv_slice *user_key,
                     struct kv_key *key)
{
    struct kv_keys keys = kv_op_key_args(kv_op_info(c->op), c->args, c->arg_count);
    if (keys.count == 0) return flush_dedup_key(c, key);
    *user_key = kv_keys_at(&keys, 0);
    return kv_key_encode(rule, *user_key, key) == KV_OK;
}

bool entry_is_stale(const struct descriptor *d, const struct command *c)
{
    bool is_behind_split = c->range_epoch != d->range_epoch && !MUTANT(write_across_split);
    bool is_frozen = d->frozen_merge != 0 && !kv_op_has(c->op, KV_CMD_FROZEN);
    return (is_behind_split || is_frozen) && kv_op_route(c->op) != KV_CMD_ROUTE_LOG;
}

/* ---- running ---- */

void entry_execute_begin(const struct entry *e)
{
    e->x->version = (struct kv_version){descriptor_version_epoch(e->descriptor), e->index};
    e->x->seed = exec_seed_of_entry(e->index, e->command->stamp_ms);
}

void entry_execute_end(const struct entry *e, enum kv_err err)
{
    const struct exec *x = e->x;
    e->reply->err = err;
    if (err != KV_OK) return;
    e->reply->err = x->err;
    if (x->is_oversized) e->reply->applied = KV_APPLIED_NO; /* so it gets no dedup record */
    e->reply->version = x->read_version;
    e->reply->expire_ms = x->expire_ms;
    e->reply->value = kv_buf_slice(x->reply);
}

void entry_refuse(const struct entry *e, enum kv_err err, const char *why)
{
    assert(err != KV_OK && e->x->op_count == 0);
    resp_put_error(e->x->reply, "ERR %s", why);
    e->reply->err = err;
    e->reply->applied = KV_APPLIED_NO;
    e->reply->value = kv_buf_slice(e->x->reply);
    e->reply->detail = kv_str(why);
}

/* The reply of one who named a key says where it ended. */
void entry_flush(const struct entry *e)
{
    struct kv_range range;
    if (!flush_range(e->descriptor, e->command, &range)) {
        entry_refuse(e, KV_BAD_ARGUMENT, "the range is empty or does not begin in this partition");
        return;
    }
    if (e->command->arg_count == 0) resp_put_status(e->x->reply, "OK");
    else resp_put_bulk(e->x->reply, range.to);
    e->reply->value = kv_buf_slice(e->x->reply);
    exec_emit(e->x, &(struct store_op){.kind = STORE_DELETE_RANGE, .row.class = STORE_DATA, .range = range});
    exec_emit(e->x, &(struct store_op){.kind = STORE_DELETE_RANGE, .row.class = STORE_ELEMENTS, .range = range});
    flush_keep_placeholders(e->x, e->command, range);
    exec_seal(e->x);
}

uint32_t entry_raise_limit(const struct entry *e)
{
    const struct descriptor *d = e->descriptor;
    uint64_t bytes;
    if (d->id == KV_PARTITION_SYSTEM || !kv_parse_u64(e->command->args[1], &bytes) || bytes > VALUE_STRING_BYTES_MAX) {
        entry_refuse(e, KV_BAD_ARGUMENT, "the limit of a keyspace's values is at most 512 MiB");
        return d->value_bytes_max;
    }
    resp_put_bulk(e->x->reply, kv_key_slice(&d->to));
    e->reply->value = kv_buf_slice(e->x->reply);
    return bytes > d->value_bytes_max ? (uint32_t)bytes : d->value_bytes_max;
}

/* ---- deciding ---- */

#define VOIDED_WHY "an administrator voided this write, because it stopped the nodes"
static void refuse_voided(const struct entry *e)
{
    const struct command *c = e->command;
    e->reply->err = KV_VOIDED;
    e->reply->value = kv_str("-ERR " VOIDED_WHY " (applied: no)\r\n");
    e->reply->detail = kv_str(VOIDED_WHY);
    if (txn_op_takes_idempotency_key(c->op))
        txn_record_refusal(e->x, &(struct kv_txn_command){c->op, c->args, c->arg_count}, e->reply);
}

static void refuse_held(const struct entry *e)
{
    e->reply->err = KV_DENIED;
    e->reply->applied = KV_APPLIED_NO;
    e->reply->detail = kv_str(HOLD_READ_ONLY_WHY);
}

static size_t kept_reply_bytes_max(const struct entry *e)
{
    if (!entry_has(e->x, ENTRY_IDEMPOTENCY_KEYS) || kv_op_is_directory(e->command->op)) return DEDUP_SHORT_REPLY_BYTES;
    if (entry_has(e->x, ENTRY_WHOLE_REPLIES)) return DEDUP_WHOLE_REPLY_BYTES;
    return entry_has(e->x, ENTRY_LARGE_KEPT_REPLIES) ? DEDUP_KEYED_REPLY_BYTES : DEDUP_LONG_REPLY_BYTES;
}

static void remember(const struct entry *e)
{
    struct exec *x = e->x;
    x->clock_ms = e->command->stamp_ms;
    dedup_record(x, e->dedup, e->reply, kept_reply_bytes_max(e));
    exec_seal(x);
}

enum entry_outcome entry_decide(const struct entry *e, void (*run)(const struct entry *e))
{
    bool has_dedup = e->dedup.sub != NULL;
    if (has_dedup) e->x->dedup_retention_ms = e->descriptor->dedup_retention_ms;
    if (has_dedup && !MUTANT(dedup_not_asked) && dedup_find(e->x, e->dedup, e->reply)) return ENTRY_REPEATED;
    if (e->is_voided) refuse_voided(e);
    else if (hold_refuses(e->descriptor->hold, e->command->op)) refuse_held(e);
    else run(e);
    if (has_dedup && e->reply->applied == KV_APPLIED_YES) remember(e);
    return e->is_voided ? ENTRY_VOIDED : ENTRY_EXECUTED;
}

/* An archive's rows have that form already. */
void entry_finish(const struct entry *e)
{
    const struct descriptor *d = e->descriptor;
    if (e->x->failed == KV_OK && !hold_is_of_replay(d->hold))
        pieces_split(e->x, (struct kv_range){kv_key_slice(&d->from), kv_key_slice(&d->to)});
}
