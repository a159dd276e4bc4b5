#include <inttypes.h>
#include <sodium.h>
#include <stdio.h>

#include "client/base/mutant.h"
#include "server/commands/collection/field_deadlines.h"
#include "server/commands/dedup.h"
#include "server/commands/events.h"
#include "server/commands/evict.h"
#include "server/commands/exec_command.h"
#include "server/commands/full_disk.h"
#include "server/commands/txn/txn_listing.h"
#include "server/commands/txn/txn_plan.h"
#include "server/commands/txn/txn_sequence.h"
#include "server/commands/txn/txn_vote.h"
#include "server/commands/types/string_access.h"

/* Runs a transaction over an overlay. Nothing reaches the state here: the caller commits the effects or drops them. */
enum {
    LCS_COST_BYTES = 16 << 20, /* its work is quadratic, so it is charged its worst case */
    BYTES_PER_WORK = 64,       /* of exec.work */
    DIGEST_BYTES = DEDUP_DIGEST_BYTES,
    DECLARED_TRIES_MAX = 256 /* a key that is not found among so many counts as undeclared */
};

struct txn_execution {
    uint32_t sample_count; /* of RANDOMKEY */
    const struct txn_plan *plan;
    struct txn_result *result;
    struct exec x; /* reads through the effects, and replies into result->value */
    struct kv_buf rows;
    const struct kv_txn_command *script; /* that is running, or NULL */
    uint64_t upkeep_bytes;               /* of all commands so far: exec.upkeep_bytes */
    uint32_t declared_at;                /* the key of the script that was read last */
    bool script_may_grow;                /* even over its keyspace's budget */
};

static bool has_flag(const struct txn_execution *r, enum kv_txn_flag flag)
{
    return (r->plan->body.flags & flag) != 0;
}

/* A batch that executes before its prepares has locked no key, so its members need not search its keys for grants. */
static bool may_have_grants(const struct txn_execution *r)
{
    return !txn_is_pending(r->x.version);
}

/* Only the reply to a bare command has a version. Most such commands write their first key, which needs no search. */
static void note_pending_key(struct txn_execution *r, struct kv_slice key)
{
    if (may_have_grants(r) || !has_flag(r, KV_TXN_BARE) || r->script != NULL) return;
    bool is_first = kv_slice_eq(key, r->plan->first_key);
    const struct txn_key *owner = is_first ? NULL : txn_plan_find(r->plan, key);
    if (is_first || owner != NULL) r->result->version_key = is_first ? r->plan->first_key : owner->key;
}

/* Nothing else writes a key while it is locked, so the entry that locked it can lend its version (R16). */
static void stamp_with_grant(struct txn_execution *r, struct overlay_change *c)
{
    note_pending_key(r, c->op.row.key);
    const struct txn_key *owner = may_have_grants(r) ? txn_plan_find(r->plan, c->op.row.key) : NULL;
    if (owner == NULL || owner->grant.index == 0) return;
    struct value v;
    value_peek(c->op.row.value, &v);
    v.version_epoch = owner->grant.epoch;
    v.version_index = owner->grant.index;
    value_header_write(c->op.row.key, &v, c->bytes);
    r->x.read_version = owner->grant;
}

/* Moves what the last command changed into the effects. */
static void keep_changes(struct txn_execution *r)
{
    struct exec *x = &r->x;
    exec_seal(x);
    for (uint32_t i = 0; i < x->op_count && x->failed == KV_OK; i++) {
        const struct store_op *op = &x->ops[i];
        if (op->kind == STORE_DELETE_RANGE && kv_slice_cmp(op->range.from, op->range.to) >= 0) continue;
        struct overlay_change *c = overlay_apply(&r->result->effects, op);
        if (c == NULL) x->failed = KV_NO_MEMORY;
        else if (c->op.kind == STORE_PUT && c->op.row.class == STORE_DATA) stamp_with_grant(r, c);
    }
    r->upkeep_bytes += x->upkeep_bytes;
    x->op_count = x->upkeep_bytes = 0;
    kv_buf_clear(&r->rows);
}

/* Drops all effects and replies so far; the caller appends the value that goes with `err`. */
static struct kv_buf *roll_back(struct txn_execution *r, enum kv_err err)
{
    r->result->undone_bytes += r->result->effects.touched_bytes;
    overlay_clear(&r->result->effects);
    events_clear(r->x.events);
    kv_buf_clear(&r->result->value);
    r->result->reply = (struct kv_reply){.err = err};
    r->result->version_key = kv_slice(NULL, 0);
    return &r->result->value;
}

/* The transaction runs at the latest clock of its partitions. A key that has expired by that clock, but not by its
 * own partition's, is deleted: a later read must not find it alive. */
static void expire_early(struct txn_execution *r)
{
    struct exec *x = &r->x;
    if (!may_have_grants(r)) return;
    for (uint32_t i = 0; i < r->plan->key_count && x->failed == KV_OK; i++) {
        const struct txn_key *k = &r->plan->keys[i];
        struct store_row row = {.class = STORE_DATA, .key = k->key};
        struct value v;
        if (k->grant.index == 0 || k->clock_ms == x->clock_ms || !exec_get_row(x, &row)) continue;
        value_peek(row.value, &v);
        if (v.expire_ms <= k->clock_ms || v.expire_ms > x->clock_ms) continue;
        struct kv_slice user_key = value_user_key(x->rule->kind, k->key, &v);
        if (exec_run(x, KV_OP_DEL, &user_key, 1) == KV_OK) keep_changes(r);
        kv_buf_clear(x->reply);
    }
}

/* A field expires under the same version of its hash, until KVEXPIRE removes it. */
static bool has_due_fields(struct exec *x, const struct exec_entry *e)
{
    struct collection c;
    return e->live && value_has_field_deadlines(&e->value) &&
           collection_open_row(x, kv_key_slice(&e->key), &e->value, &c) && fields_may_be_due(&c);
}

/* The key is locked, so nothing but an earlier member of the batch can have written it since its token was read. */
static bool has_token(const struct txn_execution *r, const struct exec_entry *e, uint64_t token)
{
    struct store_row row = {.class = STORE_DATA, .key = kv_key_slice(&e->key)};
    const struct txn_key *key = r->x.locked != nullptr ? txn_plan_find(r->x.locked, row.key) : nullptr;
    if (key == nullptr || e->live || r->plan->earlier == nullptr) return false;
    return token != 0 && key->watch_token == token && overlay_change_of(r->plan->earlier, &row) == nullptr;
}

static bool condition_holds(struct txn_execution *r, const struct kv_txn_condition *c)
{
    struct exec *x = &r->x;
    struct exec_entry e;
    if (!exec_load(x, c->key, &e)) return false;
    bool is_string = e.live && e.value.type == VALUE_STRING;
    bool compares = c->test == KV_TXN_EQUALS || c->test == KV_TXN_AT_LEAST || c->test == KV_TXN_AT_MOST;
    if (compares && is_string && string_size(&e) > VALUE_WHOLE_BYTES_MAX) return false; /* longer than any operand */
    if (compares && !string_join(x, &e)) return false;
    int64_t number = 0;
    switch (c->test) {
    case KV_TXN_VERSION:
        return kv_version_cmp(x->read_version, c->version) == 0 &&
               !(entry_has(x, ENTRY_WATCHED_FIELDS) && has_due_fields(x, &e));
    case KV_TXN_PLACEHOLDER:
        if (c->version.epoch == TXN_WATCH_TOKEN_EPOCH) return has_token(r, &e, c->version.index);
        return e.is_placeholder && e.value.version_epoch == c->version.epoch &&
               e.value.version_index == c->version.index;
    case KV_TXN_EXISTS: return e.live;
    case KV_TXN_EQUALS: return is_string && kv_slice_eq(e.value.payload, c->value);
    case KV_TXN_AT_LEAST:
    case KV_TXN_AT_MOST:
        if (e.live && !(is_string && kv_parse_i64(e.value.payload, &number))) return false;
        return c->test == KV_TXN_AT_LEAST ? number >= c->number : number <= c->number;
    }
    return false;
}

static bool conditions_hold(struct txn_execution *r)
{
    for (uint32_t i = 0; i < r->plan->body.condition_count; i++) {
        if (condition_holds(r, &r->plan->body.conditions[i])) continue;
        r->result->reply.err = KV_CONDITION;
        resp_put_integer(&r->result->value, i);
        return false;
    }
    return true;
}

/* Below level 3 a log entry must give the reply that replicas of that level record. There a command past the work limit
 * goes on and finds no rows, and a transaction goes on after its reply was cut. Nothing is applied either way. */
static bool stops_late(const struct exec *x)
{
    return !entry_has(x, ENTRY_METERED_COMMANDS) && !x->reaches_all_keys;
}

static void refuse_over_limit(struct txn_execution *r, const char *what, uint32_t limit_bytes)
{
    resp_put_error(roll_back(r, KV_TOO_BIG), "ERR transaction %s more than %s (applied: no)", what,
                   limit_text(limit_bytes).text);
}

static bool is_reply_cut(const struct txn_execution *r)
{
    return r->result->value.is_over_limit && !MUTANT(reply_overflow_sticks);
}

/* False: the transaction is refused as a whole, or has met a fault. */
static bool is_within_limits(struct txn_execution *r)
{
    const struct txn_result *result = r->result;
    if (result->value.failed && !result->value.is_over_limit) r->x.failed = KV_NO_MEMORY;
    if (r->x.failed != KV_OK || !exec_allows(&r->x, result->effects.size_bytes + result->value.size)) return false;
    if (result->effects.size_bytes - result->effects.packed_bytes > r->upkeep_bytes + server_limits.txn_write_bytes)
        refuse_over_limit(r, "writes", server_limits.txn_write_bytes);
    else if (result->effects.size_bytes > server_limits.txn_row_bytes)
        refuse_over_limit(r, "rewrites small collections of", server_limits.txn_row_bytes);
    else if (result->value.size > server_limits.txn_reply_bytes || (is_reply_cut(r) && !stops_late(&r->x)))
        refuse_over_limit(r, "returns", server_limits.txn_reply_bytes);
    else if (result->effects.touched_bytes > server_limits.txn_work_bytes)
        refuse_over_limit(r, "processes", server_limits.txn_work_bytes);
    else return true;
    return false;
}

static void roll_back_at(struct txn_execution *r, uint32_t command)
{
    struct kv_buf replies = r->result->value;
    r->result->value = (struct kv_buf){0};
    kv_buf_consume(&replies, r->x.reply_start);
    struct kv_buf *value = roll_back(r, KV_ROLLED_BACK);
    resp_put_array(value, 2);
    resp_put_integer(value, command);
    kv_buf_append_slice(value, kv_buf_slice(&replies));
    kv_buf_free(&replies);
}

/* A flush deletes its keys one by one, so that each is locked. */
static void delete_all(struct txn_execution *r, struct kv_slice keys)
{
    struct exec *x = &r->x;
    struct kv_buf *reply = x->reply, ignored = {0};
    size_t reply_start = x->reply_start;
    struct resp_value key;
    if (x->refused != KV_OK) return;
    x->reply = &ignored;
    while (x->failed == KV_OK && x->refused == KV_OK && resp_next(&keys, SIZE_MAX, &key) == KV_OK) {
        kv_buf_clear(&ignored);
        if (exec_run(x, KV_OP_DEL, &key.text, 1) == KV_OK) keep_changes(r);
    }
    x->reply = reply;
    x->reply_start = reply_start;
    if (x->refused != KV_OK) {
        reply->size = reply_start;
        kv_buf_append_slice(reply, kv_buf_slice(&ignored));
    }
    kv_buf_free(&ignored);
}

/* False: the transaction is refused as a whole. */
static bool run_listing(struct txn_execution *r, const struct kv_txn_command *c)
{
    struct txn_listing_run run = {.plan = r->plan, .x = &r->x, .effects = &r->result->effects};
    run.sample_number = r->sample_count;
    bool fits = txn_listing_run(&run, c);
    r->sample_count = run.sample_number;
    r->result->has_flushed |= kv_op_has(c->op, KV_CMD_FLUSH) && r->x.refused == KV_OK;
    if (fits) delete_all(r, kv_buf_slice(&run.doomed));
    else
        resp_put_error(roll_back(r, KV_TOO_BIG), "ERR transaction lists keys by more than %u patterns (applied: no)",
                       server_limits.txn_listings);
    kv_buf_free(&run.doomed);
    return fits;
}

/* Returns what the last command costs beyond the size of its rows. That is negative after a discount. Copying a string
 * is far quicker than visiting rows of the same size, and the larger of that discount and the command's own applies. */
static int64_t cost_of_command(const struct txn_execution *r, uint64_t string_bytes_before)
{
    constexpr int64_t STRING_SHARE = 8;
    int64_t own = r->x.cost_bytes, copied = (int64_t)(r->result->effects.string_bytes - string_bytes_before);
    if (!entry_has(&r->x, ENTRY_COPIED_STRINGS)) return own;
    assert(copied >= 0);
    int64_t discounted = (own > 0 ? own : 0) - (copied - copied / STRING_SHARE);
    return discounted < own ? discounted : own;
}

/* A command may compute much and touch few rows. Stored entries fix the cost of those of level 2: rows alone. */
static void run_counted(struct txn_execution *r, const struct kv_txn_command *c)
{
    uint64_t *touched_bytes = &r->result->effects.touched_bytes, least = *touched_bytes;
    uint64_t string_bytes = r->result->effects.string_bytes;
    if (exec_run(&r->x, c->op, c->args, c->arg_count) == KV_OK) keep_changes(r);
    /* A command that the work limit has stopped gets no discount, so that its transaction is refused as a whole. */
    bool was_stopped = r->x.refused == EXEC_EXHAUSTED && *touched_bytes > server_limits.txn_work_bytes;
    if (entry_has(&r->x, ENTRY_LONG_STRINGS) && !was_stopped) {
        int64_t bytes = (int64_t)(*touched_bytes - least) + cost_of_command(r, string_bytes);
        *touched_bytes = least + (uint64_t)(bytes > 0 ? bytes : 0);
    }
    least += (uint64_t)r->x.work * BYTES_PER_WORK;
    if (kv_op_feature(c->op) >= ENTRY_METERED_COMMANDS && *touched_bytes < least) *touched_bytes = least;
}

struct slot_span txn_plan_span(const struct txn_plan *p, struct slot_span found)
{
    if (p->key_count == 0) return found;
    slot_span_add(&found, kv_key_slot(p->keys[0].key));
    slot_span_add(&found, kv_key_slot(p->keys[p->key_count - 1].key));
    return found;
}

/* The search begins where the last one ended, since a script with many keys mostly reads them in order. */
static bool is_declared(struct txn_execution *r, struct kv_slice key)
{
    struct kv_keys declared = kv_op_key_args(kv_op_info(r->script->op), r->script->args, r->script->arg_count);
    for (uint32_t i = 0; i < declared.count && i < DECLARED_TRIES_MAX; i++) {
        r->declared_at = (r->declared_at + (i > 0)) % declared.count;
        if (kv_slice_eq(kv_keys_at(&declared, r->declared_at), key)) return true;
    }
    return false;
}

static bool reads_only_declared(struct txn_execution *r, const struct kv_txn_command *c)
{
    if (kv_op_has(c->op, KV_CMD_PATTERNS) && txn_finds_keys(c)) return false;
    if (r->script == NULL || !kv_op_reads(c->op)) return true;
    struct kv_keys keys = kv_op_key_args(kv_op_info(c->op), c->args, c->arg_count);
    for (uint32_t i = 0; i < keys.count; i++)
        if (!is_declared(r, kv_keys_at(&keys, i))) return false;
    return !txn_lists_keys(c->op);
}

bool txn_execution_declare_writes(struct txn_execution *r, bool allows_oom, struct kv_buf *reply)
{
    r->script_may_grow = allows_oom || !r->plan->is_over_budget;
    if (!r->script_may_grow) resp_put_error(reply, "OOM " OVER_BUDGET_TEXT);
    return r->script_may_grow;
}

/* False: the script's command is refused. */
static bool fits_budget(struct txn_execution *r, const struct kv_txn_command *c, struct kv_buf *reply)
{
    if (!r->plan->is_over_budget || r->script == NULL || r->script_may_grow || !kv_op_writes(c->op)) return true;
    return txn_execution_declare_writes(r, !command_needs_budget(c->op, c->args, c->arg_count), reply);
}

bool txn_execution_call(struct txn_execution *r, const struct kv_txn_command *c, struct kv_buf *reply)
{
    struct exec *x = &r->x;
    if (!fits_budget(r, c, reply)) return true;
    x->reply = reply;
    if (r->result->kept_to_declared) r->result->kept_to_declared = reads_only_declared(r, c);
    if (r->plan->script_may_add_data && !kv_op_is_script(c->op) && command_adds_data(c->op, c->args, c->arg_count))
        r->result->script_added_data = true;
    if (kv_op_has(c->op, KV_CMD_COSTLY)) r->result->effects.touched_bytes += LCS_COST_BYTES;
    bool fits = true;
    if (txn_lists_keys(c->op)) fits = run_listing(r, c);
    else run_counted(r, c);
    r->result->effects.touched_bytes += (uint64_t)x->glob_steps * (BYTES_PER_WORK / EXEC_GLOB_STEPS_PER_WORK);
    if (x->failed == TXN_NOT_FETCHED && r->plan->scripts != NULL) {
        x->failed = KV_OK;
        reply->size = x->reply_start;
        resp_put_null(reply);
    }
    x->reply = &r->result->value;
    return fits && is_within_limits(r);
}

bool txn_execution_ask(struct txn_execution *r, const struct kv_txn_command *question, struct kv_slice *answer)
{
    struct txn_listing_run run = {.plan = r->plan, .x = &r->x, .effects = &r->result->effects};
    return txn_listing_ask(&run, question, answer);
}

const struct exec *txn_execution_context(const struct txn_execution *r)
{
    return &r->x;
}

static bool run_script(struct txn_execution *r, const struct kv_txn_command *c)
{
    struct exec *x = &r->x;
    struct kv_buf reply = {0};
    r->script = c;
    r->declared_at = 0;
    r->script_may_grow = false;
    enum kv_err err = r->plan->scripts->run(r->plan->scripts, r, c, &reply);
    r->script = NULL;
    if (reply.failed) x->failed = KV_NO_MEMORY;
    struct kv_buf *value = err == KV_TOO_BIG ? roll_back(r, err) : &r->result->value;
    x->reply_start = value->size;
    x->refused = reply.size > 0 && reply.data[0] == RESP_ERROR ? KV_BAD_ARGUMENT : KV_OK;
    x->err = KV_OK;
    x->read_version = (struct kv_version){0};
    x->expire_ms = 0;
    kv_buf_append_slice(value, kv_buf_slice(&reply));
    kv_buf_free(&reply);
    return err == KV_OK && is_within_limits(r);
}

/* False: the execution ends here, and has been rolled back or has met a fault. */
static bool run_command(struct txn_execution *r, const struct kv_txn_command *c)
{
    bool goes_on = txn_execution_call(r, c, &r->result->value); /* of a script it only checks the arguments */
    if (goes_on && kv_op_is_script(c->op) && r->x.refused == KV_OK) goes_on = run_script(r, c);
    if (!goes_on && r->x.failed == KV_OK && r->result->reply.err == KV_OK)
        resp_put_error(roll_back(r, KV_TOO_BIG), "ERR a bug in the node cut the transaction short (applied: no)");
    return goes_on;
}

static void run_commands(struct txn_execution *r)
{
    const struct kv_txn_body *t = &r->plan->body;
    struct exec *x = &r->x;
    if (has_flag(r, KV_TXN_BARE)) {
        x->is_bare = kv_op_has(t->commands[0].op, KV_CMD_LARGE) && t->idempotency_key.size == 0;
        if (!run_command(r, &t->commands[0])) return;
        r->result->reply = (struct kv_reply){.err = x->err, .expire_ms = x->expire_ms};
        if (!txn_is_pending(x->read_version)) r->result->reply.version = x->read_version;
        return;
    }
    resp_put_array(x->reply, t->command_count);
    for (uint32_t i = 0; i < t->command_count; i++) {
        if (has_flag(r, KV_TXN_VERSIONS)) resp_put_array(x->reply, 2);
        if (!run_command(r, &t->commands[i])) return;
        if (has_flag(r, KV_TXN_ROLLBACK) && (x->refused != KV_OK || x->err != KV_OK)) {
            roll_back_at(r, i);
            return;
        }
        if (!has_flag(r, KV_TXN_VERSIONS)) continue;
        char text[32];
        (void)snprintf(text, sizeof text, "%u:%" PRIu64, x->read_version.epoch, x->read_version.index);
        resp_put_bulk(x->reply, kv_str(text));
    }
}

static bool needs_budget(const struct kv_txn_body *t)
{
    for (const struct kv_txn_command *c = t->commands; c < t->commands + t->command_count; c++)
        if (command_needs_budget(c->op, c->args, c->arg_count)) return true;
    return false;
}

/* False: a condition failed, or the budget refuses it. */
static bool run_body(struct txn_execution *r)
{
    if (r->plan->is_over_budget && needs_budget(&r->plan->body)) {
        resp_put_error(roll_back(r, KV_OVER_BUDGET), "OOM " OVER_BUDGET_TEXT);
        return false;
    }
    expire_early(r); /* of the keys of its whole batch */
    if (r->plan->finds_keys && r->x.rule->kind == KV_KEY_HASH) r->x.used_slots = &r->result->found;
    r->result->kept_to_declared = true;
    bool holds = conditions_hold(r);
    if (is_within_limits(r) && holds) run_commands(r);
    if (is_reply_cut(r)) refuse_over_limit(r, "returns", server_limits.txn_reply_bytes);
    return holds;
}

/* ---- idempotency ---- */

uint32_t txn_record_subs(const struct txn_plan *p, struct txn_record_subs out[TXN_RECORD_SUBS_MAX])
{
    static_assert(sizeof *out <= crypto_generichash_BYTES_MAX, "one hash fills both");
    struct kv_slice key = p->body.idempotency_key, owner = p->body.owner;
    crypto_generichash((uint8_t *)&out[0], sizeof *out, key.data, key.size, NULL, 0);
    if (owner.size == 0) return 1;
    crypto_generichash((uint8_t *)&out[1], sizeof *out, owner.data, owner.size, (uint8_t *)&out[0], sizeof *out);
    return 2;
}

/* True: the key has been used, `subs` are those of its records, and `earlier` is the digest of that request. Else
 * `subs` are for new records. A shared key, as entries below level 5 recorded it, holds for all users until it
 * expires. */
static bool records_find(struct exec *x, const struct txn_plan *p, struct txn_record_subs *subs,
                         struct kv_reply *earlier)
{
    struct txn_record_subs all[TXN_RECORD_SUBS_MAX];
    uint32_t count = txn_record_subs(p, all);
    for (uint32_t i = count; i-- > 0;) {
        *subs = all[i];
        if (dedup_find(x, (struct dedup_id){p->idempotency_key, subs->request}, earlier)) return true;
    }
    *subs = all[entry_has(x, ENTRY_KEY_OWNERS) ? count - 1 : 0];
    return false;
}

static bool request_digest(const struct txn_plan *p, uint8_t out[DIGEST_BYTES])
{
    struct kv_txn_body body = p->body;
    struct kv_buf bytes = {0};
    body.flags &= ~(uint32_t)KV_TXN_RECEIPT;
    body.retention_ms = 0;
    body.owner = kv_slice(NULL, 0);
    if (body.fingerprint.size > 0) body = (struct kv_txn_body){.fingerprint = body.fingerprint};
    kv_txn_encode(&body, &bytes);
    bool is_whole = !bytes.failed;
    crypto_generichash(out, DIGEST_BYTES, kv_buf_slice(&bytes).data, bytes.size, NULL, 0);
    kv_buf_free(&bytes);
    return is_whole;
}

static void remember_reply(struct txn_execution *r, struct dedup_id id, size_t bytes_max)
{
    r->result->reply.value = kv_buf_slice(&r->result->value);
    dedup_record(&r->x, id, &r->result->reply, bytes_max);
    keep_changes(r);
}

/* A partition keeps every record for KV_DEDUP_MS from its stamp, so the stamp is shifted to give another retention. */
static uint64_t keyed_stamp_ms(const struct txn_plan *p, uint64_t clock_ms)
{
    uint64_t retention_ms = p->body.retention_ms;
    uint64_t end_ms = clock_ms + (retention_ms != 0 ? retention_ms : KV_TXN_RETENTION_MS_DEFAULT);
    return end_ms > KV_DEDUP_MS ? end_ms - KV_DEDUP_MS : 0;
}

static void run_once(struct txn_execution *r)
{
    struct txn_record_subs subs;
    struct dedup_id request_id = {r->plan->idempotency_key, subs.request};
    struct dedup_id reply_id = {r->plan->idempotency_key, subs.reply};
    uint8_t digest[DIGEST_BYTES];
    struct kv_reply request = {.value = kv_slice(digest, sizeof digest)}, earlier = {0};
    if (!request_digest(r->plan, digest)) {
        r->x.failed = KV_NO_MEMORY;
        return;
    }
    if (records_find(&r->x, r->plan, &subs, &earlier)) {
        bool is_same = kv_slice_eq(earlier.value, request.value);
        struct kv_buf *value = roll_back(r, is_same ? KV_OK : KV_KEY_REUSED);
        if (is_same) (void)dedup_find(&r->x, reply_id, &r->result->reply);
        else resp_put_error(value, "ERR idempotency key was used for a different request (applied: no)");
        return;
    }
    if (!run_body(r) && (has_flag(r, KV_TXN_FORGET_CONFLICT) || r->result->reply.err == KV_OVER_BUDGET)) return;
    uint64_t clock_ms = r->x.clock_ms;
    r->x.clock_ms = keyed_stamp_ms(r->plan, exec_lifetime_start(&r->x));
    dedup_record(&r->x, request_id, &request, DIGEST_BYTES);
    remember_reply(r, reply_id, DEDUP_KEYED_REPLY_BYTES);
    r->x.clock_ms = clock_ms;
}

void txn_record_refusal(struct exec *x, const struct kv_txn_command *txn, const struct kv_reply *refusal)
{
    struct txn_plan plan;
    struct txn_record_subs subs;
    uint8_t digest[DIGEST_BYTES];
    struct kv_reply request = {.value = kv_slice(digest, sizeof digest)}, earlier = {0};
    uint64_t clock_ms = x->clock_ms;
    enum kv_err err = txn_plan_make(&plan, x->rule, txn);
    if (err == KV_NO_MEMORY || (err == KV_OK && !request_digest(&plan, digest))) {
        x->failed = KV_NO_MEMORY;
    } else if (err == KV_OK && plan.idempotency_key.size > 0) {
        if (!records_find(x, &plan, &subs, &earlier)) {
            x->clock_ms = keyed_stamp_ms(&plan, exec_lifetime_start(x));
            dedup_record(x, (struct dedup_id){plan.idempotency_key, subs.request}, &request, DIGEST_BYTES);
            dedup_record(x, (struct dedup_id){plan.idempotency_key, subs.reply}, refusal, DEDUP_KEYED_REPLY_BYTES);
            x->clock_ms = clock_ms;
        }
    }
    exec_seal(x);
    txn_plan_free(&plan);
}

static void record_sequence(struct txn_execution *r, struct dedup_id id)
{
    r->result->is_unrecordable = !txn_sequence_fits(id, r->plan, r->result);
    if (r->result->is_unrecordable) refuse_over_limit(r, "writes and returns", KV_TXN_BYTES_MAX);
    txn_sequence_record(&r->x, id, r->plan, r->result);
    keep_changes(r);
}

enum kv_err txn_execute(const struct txn_plan *p, const struct exec *context, const uint8_t *sequence_sub,
                        struct txn_result *out)
{
    *out = (struct txn_result){0};
    overlay_init(&out->effects, context->state);
    if (p->is_divided) {
        out->value = p->listings->reply;
        out->reply.value = kv_buf_slice(&out->value);
        p->listings->reply = (struct kv_buf){0};
        assert(out->value.size > 0);
        return KV_OK;
    }
    out->effects.touched_bytes_max = server_limits.txn_work_bytes;
    out->effects.hides_rows = stops_late(context) || MUTANT(work_limit_hides_rows);
    out->effects.remembers_gaps = entry_has(context, ENTRY_PARTIAL_READS);
    out->effects.cuts_pages = entry_has(context, ENTRY_KEPT_ROWS);
    out->effects.random = context->seed;
    out->value.size_max = 2 * (size_t)server_limits.txn_reply_bytes; /* a command may return a value many times */
    struct txn_execution r = {.plan = p, .result = out, .x = exec_nested(context)};
    r.x.state = &out->effects.state;
    r.x.reply = &out->value;
    r.x.rows = &r.rows;

    struct dedup_id sequence_id = {p->first_key, sequence_sub};
    if (sequence_sub == NULL || MUTANT(txn_retry_runs_again) || !txn_sequence_find(&r.x, sequence_id, p, out)) {
        if (p->idempotency_key.size > 0) run_once(&r);
        else (void)run_body(&r);
        if (sequence_sub != NULL) record_sequence(&r, sequence_id);
    }
    out->reply.value = kv_buf_slice(&out->value);
    out->is_over_allowance = r.x.is_over_allowance;
    exec_free(&r.x);
    kv_buf_free(&r.rows);
    return out->value.failed ? KV_NO_MEMORY : r.x.failed;
}

void txn_result_free(struct txn_result *r)
{
    overlay_clear(&r->effects);
    kv_buf_free(&r->value);
}

/* ---- commands ---- */

/* A transaction whose keys are all in this partition. */
void exec_txn(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    if (x->probing) return; /* routing checks it, as that needs the plan anyway */
    struct txn_plan plan;
    struct txn_result result = {0};
    enum kv_err err = txn_plan_make(&plan, x->rule, &(struct kv_txn_command){KV_OP_TXN, a, n});
    if (err == KV_OK && plan.finds_keys) {
        (void)snprintf(plan.error, sizeof plan.error, "only a coordinator runs scripts, or SORT with patterns");
        err = KV_BAD_ARGUMENT;
    }
    /* It was decoded before it was logged, so a failure to do that now is a fault of this replica. */
    if (err == KV_BAD_ARGUMENT || (err == KV_TOO_BIG && !plan.is_undecoded))
        exec_deny(x, err, "%s (applied: no)", plan.error);
    else x->failed = err == KV_OK ? txn_execute(&plan, x, NULL, &result) : KV_NO_MEMORY;
    x->is_over_allowance = result.is_over_allowance;
    if (err == KV_OK && x->failed == KV_OK) {
        for (const struct overlay_change *c = result.effects.first; c != NULL; c = c->next) exec_emit(x, &c->op);
        kv_buf_append_slice(x->reply, result.reply.value);
        x->err = result.reply.err;
        x->read_version = result.reply.version;
        x->expire_ms = result.reply.expire_ms;
    }
    x->work = (uint32_t)((result.undone_bytes + result.effects.touched_bytes) / BYTES_PER_WORK);
    txn_result_free(&result);
    txn_plan_free(&plan);
}

/* Below level 7, WATCH gives a missing key a version, in a placeholder row that is expired from the start. Any write
 * replaces the row, so a key that was created and deleted again does not look untouched. Replies as EXISTS does, with
 * the version. */
void exec_txmark(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct exec_entry e;
    if (!exec_load(x, a[0], &e)) return;
    if (e.live) {
        resp_put_integer(x->reply, 1);
        return;
    }
    bool is_pending_head = e.is_placeholder && e.stored; /* of a restore, which must keep its elements */
    if (is_pending_head) resp_put_integer(x->reply, 0);
    else exec_del(x, a, n); /* clears an expired value, and replies 0 */
    struct kv_version own = x->version;
    if (e.is_placeholder) x->version = (struct kv_version){e.value.version_epoch, e.value.version_index};
    e.value.expire_ms = x->clock_ms;
    if (is_pending_head) exec_put_row(x, &e.key, &e.value);
    else exec_put(x, &e.key, kv_str(""), VALUE_FLAG_PLACEHOLDER, x->clock_ms);
    x->version = own;
}

void exec_txpeek(struct exec *x, const struct kv_slice *a, uint32_t)
{
    struct exec_entry e;
    if (exec_load_header(x, a[0], &e)) resp_put_integer(x->reply, e.live + has_due_fields(x, &e));
}
