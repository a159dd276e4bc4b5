#include "server/commands/bulk/staging.h"
#include "server/commands/collection/element_key.h"
#include "server/commands/collection/element_shape.h"
#include "server/commands/events.h"
#include "server/commands/exec_command.h"
#include "server/commands/exec_setup.h"
#include "server/commands/logged_read.h"
#include "server/commands/missing_options.h"
#include "server/core/sketch.h"
#include "storage/format/stored_row.h"
#include <assert.h>
#include <ctype.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

/* The command table and what all commands share.
 * (1) A refused command leaves no change and exactly one error reply.
 * (2) The rows of a run are laid out in x->rows as key, header, payload; their pointers
 *     are set once at the end, because the buffer moves while it grows.
 * (3) Expiry is judged by clock_ms alone: the wall clock can only ask for a clock entry. */

enum { SCRATCH_KEPT_BYTES = 64 << 10 };

static exec_command *const commands[KV_OP_CODE_MAX + 1] = {
#define X(name, code, kind, amin, amax, first, last, step, function, ...) [code] = exec_##function,
    KV_OP_TABLE(X)
#undef X
};

/* Stands for no function: such an operation has nothing to check, and exec_run() does not take it. */
void exec_none(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)a;
    (void)n;
    assert(x->probing);
}

bool exec_runs(enum kv_op op)
{
    enum kv_cmd_route route = kv_op_route(op);
    return route != KV_CMD_ROUTE_NONE && route != KV_CMD_ROUTE_FAN_OUT && commands[op] != exec_none;
}

void exec_free(struct exec *x)
{
    free(x->ops);
    free(x->op_offsets);
    x->ops = NULL;
    x->op_offsets = NULL;
    x->op_count = x->op_capacity = 0;
    kv_arena_free(&x->scratch);
    kv_arena_free(&x->born_memory);
    x->born = NULL;
    x->born_count = 0;
}

static void begin(struct exec *x)
{
    x->op_count = 0;
    x->read_version = (struct kv_version){0};
    x->expire_ms = 0;
    x->needs_clock = x->is_divisible = x->is_oversized = x->is_unlimited = false;
    x->work = x->glob_steps = x->upkeep_bytes = 0;
    x->read_bytes = x->kept_bytes = 0;
    x->cost_bytes = 0;
    if (x->born != NULL) kv_arena_free(&x->born_memory);
    x->born = NULL;
    x->born_count = 0;
    x->err = x->failed = x->refused = KV_OK;
    x->reply_start = x->reply->size;
}

/* A reply that is not whole must not go with changes. Below level 3 their size decides how a transaction is refused. */
static void check_reply(struct exec *x)
{
    if (!x->reply->failed || x->failed != KV_OK) return;
    if (x->reply->is_over_limit && entry_has(x, ENTRY_METERED_COMMANDS)) x->op_count = x->born_count = 0;
    if (!x->reply->is_over_limit && (x->is_write || !x->reply->has_bug)) x->failed = KV_NO_MEMORY;
}

/* Keeps (1): a command may well go on replying after it was refused. */
static void finish(struct exec *x)
{
    if (x->refused != KV_OK) x->reply->size = x->reply_end;
    if (x->refused != KV_OK || x->failed != KV_OK) x->op_count = x->born_count = 0;
    x->plain_key = NULL;
    x->long_keys = NULL;
    if (x->scratch.used == 0) return;
    if (x->probing || x->scratch.size > SCRATCH_KEPT_BYTES) kv_arena_free(&x->scratch);
    else kv_arena_reset(&x->scratch);
}

static bool is_key(enum kv_op op, const struct kv_slice *args, uint32_t arg_count, uint32_t index)
{
    struct kv_keys keys = kv_op_key_args(kv_op_info(op), args, arg_count);
    if (keys.count > 0 && index == keys.first) return true;
    if (keys.count < 2 || index < keys.second) return false;
    uint32_t step = keys.step > 0 ? keys.step : 1, distance = index - keys.second;
    return distance % step == 0 && distance / step < keys.count - 1;
}

/* Replaces the refusal of a command's arguments if they have an option that kvd lacks. The first argument is a key, a
 * count or a fixed word, and so is never such an option. */
static void name_missing_option(struct exec *x, enum kv_op op, const struct kv_slice *args, uint32_t arg_count)
{
    static const struct missing {
        enum kv_op op;
        const char *before, *option, *feature;
    } rows[] = {
#define X(command, before, option, feature) {KV_OP_##command, before, option, feature},
        MISSING_OPTIONS(X)
#undef X
    };
    assert(x->refused == KV_BAD_ARGUMENT);
    for (const struct missing *m = rows; m < rows + sizeof rows / sizeof rows[0]; m++)
        for (uint32_t i = 1; m->op == op && i < arg_count; i++) {
            bool follows = m->before[0] == '\0' || exec_word(args[i - 1], m->before);
            if (!follows || !exec_word(args[i], m->option)) continue;
            x->refused = KV_OK;
            exec_refuse(x, KV_BAD_ARGUMENT, "ERR syntax error, unknown option '%s': kvd does not support %s", m->option,
                        m->feature);
            return;
        }
}

/* Below feature level 3, limit.value also bounds the keys of a collection. */
static void run(struct exec *x, enum kv_op op, const struct kv_slice *args, uint32_t arg_count)
{
    for (uint32_t i = 0; kv_op_is_collection(op) && x->is_write && i < arg_count; i++)
        if (args[i].size > exec_whole_bytes_max(x) && !kv_op_is_payload(op, i) &&
            (!entry_has(x, ENTRY_LARGE_VALUES) || !is_key(op, args, arg_count, i)))
            exec_refuse_size(x);
    if (x->refused == KV_OK) commands[op](x, args, arg_count);
    if (x->refused == KV_BAD_ARGUMENT && x->failed == KV_OK && entry_has(x, ENTRY_NAMED_OPTIONS))
        name_missing_option(x, op, args, arg_count);
}

/* An argument may become two rows, each with a change of its own. The commands of a transaction share an allowance. */
static void grant_allowance(struct exec *x, enum kv_op op, const struct kv_slice *args, uint32_t arg_count)
{
    constexpr uint32_t ARGUMENT_SHARE = 16384; /* By default that is 512 bytes. */
    uint64_t base_bytes = server_limits.entry_memory_bytes;
    bool holds_commands = kv_op_route(op) == KV_CMD_ROUTE_TXN && !kv_op_is_redis(op);
    bool is_clients_write = x->is_write && (x->is_metered || holds_commands);
    if (x->may_reserve && is_clients_write && entry_has(x, ENTRY_MEMORY_ALLOWANCE)) x->allowance_bytes = base_bytes;
    if (x->allowance_bytes == 0 || holds_commands) return;
    for (uint32_t i = 0; i < arg_count; i++) x->allowance_bytes += 2 * args[i].size + base_bytes / ARGUMENT_SHARE;
}

/* The excess ends the command as a fault does, so that it also ends a transaction. */
bool exec_allows(struct exec *x, uint64_t bytes)
{
    if (x->allowance_bytes == 0 || bytes <= x->allowance_bytes) return true;
    if (x->failed != KV_OK) return false;
    x->is_over_allowance = true;
    x->failed = KV_NO_MEMORY;
    return false;
}

/* Replicas must agree on the sum, so a change counts with a fixed size, and only the command itself is metered. */
bool exec_may_hold(struct exec *x, uint64_t more_bytes)
{
    constexpr uint64_t CHANGE_BYTES = 128;
    if (x->allowance_bytes == 0 || !x->is_metered || x->is_unlimited) return true;
    return exec_allows(x, x->scratch.used + x->rows->size + x->op_count * CHANGE_BYTES + x->reply->size + more_bytes);
}

static void refuse_over_allowance(struct exec *x)
{
    x->failed = x->refused = KV_OK;
    x->is_over_allowance = false;
    x->is_oversized = true;
    events_clear(x->events);
    exec_refuse(x, KV_NO_MEMORY, "BUSY the write needs too much memory for a log entry (applied: no)");
}

enum kv_err exec_run(struct exec *x, enum kv_op op, const struct kv_slice *args, uint32_t arg_count)
{
    assert(exec_runs(op));
    begin(x);
    x->probing = false;
    x->is_write = kv_op_writes(op);
    x->is_metered = kv_op_is_redis(op) && entry_has(x, ENTRY_METERED_COMMANDS);
    x->is_use = x->uses != NULL && !kv_op_has(op, KV_CMD_NO_TOUCH);
    grant_allowance(x, op, args, arg_count);
    run(x, op, args, arg_count);
    if (x->is_over_allowance && x->may_reserve) refuse_over_allowance(x);
    if (x->may_reserve) x->allowance_bytes = 0;
    x->is_metered = x->is_use = false;
    x->work += x->glob_steps / EXEC_GLOB_STEPS_PER_WORK;
    check_reply(x);
    if (x->events != NULL) {
        exec_seal(x);
        events_collect(x, op, args, arg_count);
    }
    finish(x);
    if (x->is_oversized && x->failed == KV_OK) staging_refuse_oversized(x, op, args, arg_count);
    exec_seal(x);
    return x->failed;
}

/* What the dedup record of a logged read holds. The read is metered as if it had nearly reached its limit.
 * A replica that lacks the memory for the read records no reply, which is always safe (logged_read.h). */
void exec_kvread(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct kv_txn_command read = {0};
    struct exec_events *events = x->events;
    struct exec_entry e;
    if (!logged_read_parse(a, n, &read)) exec_refuse_syntax(x);
    x->events = NULL;
    if (exec_load_header(x, a[LOGGED_READ_KEY], &e)) {
        struct kv_version version = x->read_version;
        x->plain_key = NULL;
        x->is_write = false;
        x->is_metered = true;
        x->read_bytes = server_limits.command_read_bytes - LOGGED_READ_ROW_BYTES_MAX;
        x->reply->size_max = x->reply_start + (size_t)LOGGED_READ_ROW_BYTES_MAX;
        if (entry_has(x, ENTRY_SMALL_LOGGED_READS)) x->scratch.size_max = LOGGED_READ_SCRATCH_BYTES_MAX;
        commands[read.op](x, read.args, read.arg_count);
        x->reply->size_max = x->scratch.size_max = 0;
        x->is_write = true;
        bool is_long =
            x->reply->failed || x->failed == KV_NO_MEMORY || x->reply->size - x->reply_start > DEDUP_LONG_REPLY_BYTES;
        x->reply->failed = x->reply->is_over_limit = false;
        if (x->failed == KV_NO_MEMORY) x->failed = KV_OK;
        bool depends_on_room = x->kept_bytes > server_limits.command_scratch_bytes / 4; /* exec_keep() */
        is_long |= read_may_ask_about_uses(read.op) && entry_has(x, ENTRY_SMALL_LOGGED_READS);
        if (is_long || depends_on_room || x->refused == KV_TOO_BIG) x->reply->size = x->reply_end = x->reply_start;
        x->is_oversized = false;
        x->read_version = version;
        x->err = KV_OK;
    }
    x->events = events;
}

void exec_seal(struct exec *x)
{
    for (uint32_t i = 0; i < x->op_count; i++) {
        struct store_op *op = &x->ops[i];
        op->row.key.data = x->rows->data + x->rows->start + x->op_offsets[i];
        op->row.sub.data = op->row.key.data + op->row.key.size;
        op->row.value.data = op->row.sub.data + op->row.sub.size;
        if (op->kind != STORE_DELETE_RANGE) continue;
        op->range.from.data = op->row.value.data + op->row.value.size;
        op->range.to.data = op->range.from.data + op->range.from.size;
    }
}

struct exec exec_nested(const struct exec *x)
{
    struct exec nested = {0};
    memcpy(&nested, x, offsetof(struct exec, ops)); /* the inputs come first */
    nested.scratch.size_max = x->scratch.size_max;
    return nested;
}

bool exec_found(struct exec *x, enum kv_err err)
{
    if (err == EXEC_EXHAUSTED) return exec_refuse(x, KV_TOO_BIG, "ERR work limit exceeded (applied: no)");
    if (err != KV_OK && err != KV_NOT_FOUND) x->failed = err;
    return err == KV_OK;
}

bool exec_charge(struct exec *x, uint64_t bytes)
{
    x->read_bytes += bytes;
    if (!x->is_metered || x->read_bytes <= server_limits.command_read_bytes) return true;
    if (x->refused == KV_OK && x->failed == KV_OK) x->is_oversized = x->is_divisible && x->chunks == NULL;
    return exec_refuse(x, KV_TOO_BIG, "ERR the command reads more than %s (applied: no)",
                       limit_text(server_limits.command_read_bytes).text);
}

/* Replicas must agree on a write, so for it the sizes alone decide. A read is refused only for want of room. */
bool exec_keep(struct exec *x, size_t row_bytes)
{
    if (row_bytes < STORED_ROW_LARGE_BYTES || !x->is_metered || x->chunks != NULL) return true;
    uint32_t bytes_max = server_limits.command_scratch_bytes / 4;
    x->kept_bytes += row_bytes;
    if (!x->is_unlimited && !exec_allows(x, x->kept_bytes))
        return false; /* Apart, since a reply mostly repeats them. */
    if (x->kept_bytes <= bytes_max) return true;
    if (!x->is_write)
        return x->state->is_short_of_room == NULL || !x->state->is_short_of_room(x->state) ||
               exec_refuse(x, KV_TOO_BIG, "ERR command needs more than %s of memory, and the disk has no room instead",
                           limit_text(bytes_max).text);
    if (!exec_can_go_on_in_chunks(x)) bytes_max = server_limits.command_scratch_bytes;
    if (x->kept_bytes <= bytes_max || !entry_has(x, ENTRY_KEPT_ROWS)) return true;
    if (exec_is_running(x)) x->is_oversized = x->is_divisible;
    return exec_refuse(x, KV_TOO_BIG, "ERR command needs more than %s of memory (applied: no)",
                       limit_text(bytes_max).text);
}

bool exec_matches(struct exec *x, struct kv_slice pattern, struct kv_slice text)
{
    if (!entry_has(x, ENTRY_METERED_PATTERNS) && !x->reaches_all_keys) return kv_glob_match(pattern, text, false);
    uint64_t steps = server_limits.glob_steps - x->glob_steps;
    enum kv_glob result = kv_glob_try(pattern, text, false, &steps);
    x->glob_steps = server_limits.glob_steps - (uint32_t)steps;
    if (result == KV_GLOB_UNDECIDED) exec_refuse(x, KV_TOO_BIG, "ERR " LIMIT_GLOB_FORMAT, server_limits.glob_steps);
    return result == KV_GLOB_MATCHES;
}

bool exec_get_row(struct exec *x, struct store_row *row)
{
    return exec_found(x, x->state->get_row(x->state, row));
}

enum kv_err exec_check(enum kv_op op, const struct kv_slice *args, uint32_t arg_count,
                       uint32_t value_bytes_max, struct kv_buf *reply)
{
    const struct kv_op_info *info = kv_op_info((uint32_t)op);
    assert(info != NULL);
    if (arg_count < (uint32_t)info->arity_min ||
        (info->arity_max >= 0 && arg_count > (uint32_t)info->arity_max)) {
        char name[24];
        size_t i = 0;
        for (; info->name[i] != '\0' && i < sizeof name - 1; i++)
            name[i] = (char)tolower((unsigned char)info->name[i]);
        name[i] = '\0';
        resp_put_error(reply, "ERR wrong number of arguments for '%s' command", name);
        return KV_BAD_ARGUMENT;
    }
    struct exec x = {.reply = reply, .is_write = kv_op_writes(op)};
    exec_init(&x, &(struct exec_setup){.scope = EXEC_SCOPE_ENTRY,
                                       .rule = &kv_key_rule_default,
                                       .feature = COMMAND_FEATURE,
                                       .value_bytes_max = value_bytes_max,
                                       .state = EXEC_ABSENT,
                                       .place = EXEC_ABSENT,
                                       .range = EXEC_ABSENT,
                                       .locked = EXEC_ABSENT,
                                       .events = EXEC_ABSENT,
                                       .unranked = EXEC_ABSENT,
                                       .uses = EXEC_ABSENT});
    begin(&x);
    x.probing = true;
    run(&x, op, args, arg_count);
    finish(&x);
    assert(x.failed == KV_OK && x.op_count == 0);
    if (x.refused == KV_OK) reply->size = x.reply_start;
    return x.refused;
}

struct exec_long_key {
    struct exec_long_key *older;
    struct kv_slice user_key;
    uint8_t digest[KV_KEY_DIGEST_BYTES];
};

static const uint8_t *digest_of(const struct kv_key *key)
{
    return key->bytes + key->size - KV_KEY_DIGEST_BYTES;
}

/* Rows are written by their encoded key, and must hold what that leaves out. */
static bool long_key_keep(struct exec *x, struct kv_slice user_key, const struct kv_key *key)
{
    struct exec_long_key *kept = kv_arena_alloc(&x->scratch, sizeof *kept);
    if (kept == NULL) {
        x->failed = KV_NO_MEMORY;
        return false;
    }
    *kept = (struct exec_long_key){.older = x->long_keys, .user_key = user_key};
    memcpy(kept->digest, digest_of(key), sizeof kept->digest);
    x->long_keys = kept;
    return true;
}

static struct kv_slice long_key_of(const struct exec *x, const struct kv_key *key)
{
    if (key->size <= KV_KEY_PREFIX_BYTES_MAX + KV_SHORT_KEY_BYTES_MAX) return kv_slice(NULL, 0);
    const struct exec_long_key *kept = x->long_keys;
    while (kept != NULL && memcmp(kept->digest, digest_of(key), sizeof kept->digest) != 0) kept = kept->older;
    assert(kept != NULL); /* exec_key() encoded it */
    return kept->user_key;
}

struct kv_slice exec_user_key(const struct exec *x, struct kv_slice encoded)
{
    struct kv_slice inside = kv_key_user(x->rule->kind, encoded);
    if (inside.size <= KV_SHORT_KEY_BYTES_MAX) return inside;
    const uint8_t *digest = encoded.data + encoded.size - KV_KEY_DIGEST_BYTES;
    for (const struct exec_long_key *kept = x->long_keys; kept != NULL; kept = kept->older)
        if (memcmp(kept->digest, digest, sizeof kept->digest) == 0) return kept->user_key;
    return inside;
}

bool exec_key(struct exec *x, struct kv_slice user_key, struct kv_key *out)
{
    if (x->plain_key == out) x->plain_key = NULL;
    if (x->used_slots != NULL) slot_span_add(x->used_slots, kv_slot(user_key));
    bool is_long = user_key.size > KV_SHORT_KEY_BYTES_MAX;
    /* A partition learns the cluster's level from its next write, so a read must not go by it. */
    int bytes_max = !entry_has(x, ENTRY_LONG_KEYS) && x->is_write ? KV_SHORT_KEY_BYTES_MAX : KV_USER_KEY_BYTES_MAX;
    /* A check needs no encoded key: it stops before anybody reads it. */
    if (x->probing && user_key.size <= (size_t)bytes_max) return true;
    if (!is_long && x->known_key != NULL && user_key.data == x->known.data && user_key.size == x->known.size) {
        memcpy(out->bytes, x->known_key->bytes, x->known_key->size);
        out->size = x->known_key->size;
        return true;
    }
    enum kv_err err = user_key.size > (size_t)bytes_max ? KV_TOO_BIG : kv_key_encode(x->rule, user_key, out);
    if (err == KV_OK) return !is_long || long_key_keep(x, user_key, out);
    if (err == KV_NOT_FOUND) { /* routed by another list of labels than this partition's */
        struct kv_slice label = kv_key_label(x->rule, user_key);
        return exec_refuse(x, KV_BAD_ARGUMENT, "ERR label '%.*s' is not listed in this partition%s",
                           label.size < KV_LABEL_BYTES_MAX ? (int)label.size : KV_LABEL_BYTES_MAX,
                           label.size == 0 ? "" : (const char *)label.data, x->is_write ? " (applied: no)" : "");
    }
    return exec_refuse(x, KV_TOO_BIG, "ERR key exceeds maximum allowed size of %d bytes%s",
                       bytes_max, x->is_write ? " (applied: no)" : "");
}

static enum kv_err key_get(struct exec *x, const struct kv_key *key, bool needs_payload, struct kv_slice *row,
                           size_t *row_bytes)
{
    struct exec_state *s = x->state;
    if (!needs_payload && s->get_header != NULL) return s->get_header(s, kv_key_slice(key), row, row_bytes);
    enum kv_err err = s->get(s, kv_key_slice(key), row);
    *row_bytes = err == KV_OK ? row->size : 0;
    return err;
}

static bool load(struct exec *x, struct kv_slice user_key, struct exec_entry *e, bool needs_payload)
{
    e->live = e->stored = e->is_placeholder = false;
    if (x->failed != KV_OK || x->refused != KV_OK) return false;
    if (!exec_key(x, user_key, &e->key)) return false;
    if (x->probing) return false;

    struct kv_slice row;
    size_t row_bytes; /* the same on all replicas, whichever of them leave out the payload */
    enum kv_err err = key_get(x, &e->key, needs_payload, &row, &row_bytes);
    if (err == KV_OK)
        err = value_read(kv_key_slice(&e->key), row, &e->value);
    else if (err == KV_NOT_FOUND) {
        x->plain_key = &e->key;
        x->read_version = (struct kv_version){0};
        x->expire_ms = 0;
        return true;
    }
    if (!exec_found(x, err) || !exec_charge(x, row_bytes)) return false;
    if (needs_payload && e->value.payload.size <= STORED_ROW_STRING_BYTES_MAX && !exec_keep(x, row_bytes)) return false;
    if (!value_may_have_elements(&e->value)) x->plain_key = &e->key;
    e->is_placeholder = (e->value.flags & VALUE_FLAG_PLACEHOLDER) != 0;
    e->stored = !e->is_placeholder || e->value.type != VALUE_STRING; /* a pending head (exec_restore.c) */
    uint64_t deadline = e->value.expire_ms;
    e->live = deadline == 0 || deadline > x->clock_ms;
    if (!e->live) events_mark(x, &e->key, EVENT_MARK_DEAD);
    else if (x->is_use) x->uses->note(x->uses, kv_key_slice(&e->key), exec_runs_here_alone(x) ? 0 : x->clock_ms);
    if (deadline > x->clock_ms && deadline <= x->wall_ms) x->needs_clock = true; /* R14 */
    x->read_version = (struct kv_version){0};
    if (e->live)
        x->read_version = (struct kv_version){e->value.version_epoch, e->value.version_index};
    x->expire_ms = e->live ? deadline : 0;
    return true;
}

bool exec_load(struct exec *x, struct kv_slice user_key, struct exec_entry *e)
{
    return load(x, user_key, e, true);
}

bool exec_load_header(struct exec *x, struct kv_slice user_key, struct exec_entry *e)
{
    return load(x, user_key, e, false);
}

static bool ops_grow(struct exec *x)
{
    uint32_t capacity = x->op_capacity == 0 ? 4 : x->op_capacity * 2;
    struct store_op *ops = realloc(x->ops, capacity * sizeof *ops);
    if (ops != NULL) x->ops = ops;
    size_t *offsets = realloc(x->op_offsets, capacity * sizeof *offsets);
    if (offsets != NULL) x->op_offsets = offsets;
    if (ops == NULL || offsets == NULL) {
        x->failed = KV_NO_MEMORY;
        return false;
    }
    x->op_capacity = capacity;
    return true;
}

void exec_emit(struct exec *x, const struct store_op *op)
{
    if (x->failed != KV_OK || (x->op_count == x->op_capacity && !ops_grow(x))) return;
    const struct kv_slice parts[] = {op->row.key, op->row.sub, op->row.value, op->range.from, op->range.to};
    x->op_offsets[x->op_count] = x->rows->size;
    for (size_t i = 0; i < sizeof parts / sizeof parts[0]; i++) kv_buf_append_slice(x->rows, parts[i]);
    if (x->rows->failed) x->failed = KV_NO_MEMORY;
    else x->ops[x->op_count++] = *op;
}

uint8_t *exec_add_change(struct exec *x, enum store_op_kind kind, enum store_class class, struct kv_slice key,
                         size_t size)
{
    if (x->failed != KV_OK || x->refused != KV_OK || x->probing) return NULL;
    if (x->op_count == x->op_capacity && !ops_grow(x)) return NULL;
    uint8_t *room = kv_buf_reserve(x->rows, key.size + size);
    if (room == NULL) {
        x->failed = KV_NO_MEMORY;
        return NULL;
    }
    memcpy(room, key.data, key.size);
    x->op_offsets[x->op_count] = x->rows->size;
    x->ops[x->op_count] = (struct store_op){
        .kind = kind,
        .row = {.class = class, .key = {NULL, key.size}, .value = {NULL, size}}};
    x->op_count++;
    kv_buf_commit(x->rows, key.size + size);
    return room + key.size;
}

void exec_delete_elements(struct exec *x, const struct kv_key *key)
{
    struct element_key from, to;
    element_prefix(x->rule->kind, kv_key_slice(key), &from);
    to = from;
    element_key_successor(&to);
    struct kv_range range = {element_key_slice(&from), element_key_slice(&to)};
    exec_emit(x, &(struct store_op){.kind = STORE_DELETE_RANGE, .row.class = STORE_ELEMENTS, .range = range});
}

/* The key is about to be overwritten or deleted. */
static void drop_collection(struct exec *x, const struct kv_key *key)
{
    if (x->plain_key == key || !entry_has(x, ENTRY_COLLECTIONS) || x->probing || x->refused != KV_OK ||
        x->failed != KV_OK)
        return;
    if (x->state->may_have_elements != NULL && !x->state->may_have_elements(x->state, kv_key_slice(key))) return;
    struct kv_slice row;
    size_t row_bytes;
    if (!exec_found(x, key_get(x, key, false, &row, &row_bytes)) || row_bytes < VALUE_HEADER_BYTES) return;
    struct value old;
    value_peek(row, &old);
    if (head_has_rows(&old)) exec_delete_elements(x, key);
}

static uint8_t *row_begin(struct exec *x, const struct kv_key *key, size_t size)
{
    if (x->probing) return NULL;
    struct kv_slice long_key = long_key_of(x, key);
    size_t offset = VALUE_HEADER_BYTES + long_key.size;
    uint8_t *room = exec_add_change(x, STORE_PUT, STORE_DATA, kv_key_slice(key), offset + size);
    if (room != NULL && long_key.size > 0) memcpy(room + VALUE_HEADER_BYTES, long_key.data, long_key.size);
    return room == NULL ? NULL : room + offset;
}

uint8_t *exec_put_begin(struct exec *x, const struct kv_key *key, size_t size)
{
    enum { CATALOG_ROW_BYTES = 1 << 20 }; /* a small limit.value must not shrink the limits of labels, jobs and sagas */
    bool fits_catalog = x->place != NULL && entry_has(x, ENTRY_LARGE_VALUES) && size <= CATALOG_ROW_BYTES;
    if (size > exec_whole_bytes_max(x) && !fits_catalog) {
        exec_refuse_size(x);
        return NULL;
    }
    drop_collection(x, key);
    return row_begin(x, key, size);
}

static void row_end(struct exec *x, const struct kv_key *key, enum value_type type, uint8_t flags, uint64_t expire_ms)
{
    assert(x->op_count > 0 && x->ops[x->op_count - 1].kind == STORE_PUT);
    size_t size = x->ops[x->op_count - 1].row.value.size;
    uint8_t *row = x->rows->data + x->rows->start + x->op_offsets[x->op_count - 1] + key->size;
    struct kv_slice long_key = long_key_of(x, key);
    size_t offset = VALUE_HEADER_BYTES + long_key.size;
    struct value v = {
        .type = type,
        .flags = flags,
        .version_epoch = x->version.epoch,
        .version_index = x->version.index,
        .expire_ms = expire_ms,
        .payload = kv_slice(row + offset, size - offset),
        .long_key = long_key,
    };
    value_header_write(kv_key_slice(key), &v, row);
    x->read_version = x->version;
    x->expire_ms = expire_ms;
}

void exec_put_end(struct exec *x, const struct kv_key *key, uint8_t flags, uint64_t expire_ms)
{
    row_end(x, key, VALUE_STRING, flags & (uint8_t)~VALUE_FLAGS_OF_PIECES, expire_ms);
}

bool exec_put_row(struct exec *x, const struct kv_key *key, const struct value *v)
{
    uint8_t *room = row_begin(x, key, v->payload.size);
    if (room == NULL) return false;
    if (v->payload.size > 0) memcpy(room, v->payload.data, v->payload.size);
    row_end(x, key, v->type, v->flags, v->expire_ms);
    return true;
}

bool exec_put(struct exec *x, const struct kv_key *key, struct kv_slice payload, uint8_t flags,
              uint64_t expire_ms)
{
    uint8_t *room = exec_put_begin(x, key, payload.size);
    if (room == NULL) return x->probing && x->refused == KV_OK;
    if (payload.size > 0) memcpy(room, payload.data, payload.size);
    exec_put_end(x, key, flags, expire_ms);
    return true;
}

bool exec_delete(struct exec *x, const struct kv_key *key)
{
    drop_collection(x, key);
    return exec_delete_row(x, key);
}

bool exec_delete_row(struct exec *x, const struct kv_key *key)
{
    if (exec_add_change(x, STORE_DELETE, STORE_DATA, kv_key_slice(key), 0) == NULL) return false;
    x->read_version = (struct kv_version){0};
    x->expire_ms = 0;
    return true;
}

bool exec_refuse(struct exec *x, enum kv_err why, const char *format, ...)
{
    if (x->refused != KV_OK || x->failed != KV_OK) return false; /* the first refusal stands */
    char text[512];
    va_list list;
    va_start(list, format);
    vsnprintf(text, sizeof text, format, list);
    va_end(list);
    for (char *c = text; *c != '\0'; c++)
        if (*c == '\r' || *c == '\n') *c = ' '; /* a quoted argument must not end the line */
    x->reply->size = x->reply_start;
    resp_put_error(x->reply, "%s", text);
    x->reply_end = x->reply->size;
    x->refused = why;
    return false;
}

bool exec_refuse_args(struct exec *x, const struct args_error *error)
{
    return exec_refuse(x, KV_BAD_ARGUMENT, "ERR %s", error->text);
}

bool exec_refuse_syntax(struct exec *x)
{
    return exec_refuse(x, KV_BAD_ARGUMENT, "ERR " ARGS_SYNTAX_TEXT);
}

bool exec_refuse_integer(struct exec *x)
{
    return exec_refuse(x, KV_BAD_ARGUMENT, "ERR " ARGS_INTEGER_TEXT);
}

bool exec_refuse_type(struct exec *x)
{
    return exec_refuse(x, KV_WRONG_TYPE, "WRONGTYPE Operation against a key holding the wrong kind of value");
}

bool exec_refuse_missing(struct exec *x)
{
    return exec_refuse(x, KV_NOT_FOUND, "ERR an element of this collection is missing%s",
                       x->is_write ? " (applied: no)" : "");
}

bool exec_refuse_arity(struct exec *x, const char *command)
{
    return exec_refuse(x, KV_BAD_ARGUMENT, "ERR wrong number of arguments for '%s' command", command);
}

bool exec_refuse_size(struct exec *x)
{
    const char *outcome = x->is_write ? " (applied: no)" : "";
    if (x->value_bytes_max <= VALUE_WHOLE_BYTES_MAX)
        return exec_refuse(x, KV_TOO_BIG, "ERR " ARGS_SIZE_FORMAT "%s", x->value_bytes_max, outcome);
    return exec_refuse(x, KV_TOO_BIG,
                       "ERR string exceeds maximum allowed size of %d bytes (limit.value, at most 8 MiB here)%s",
                       VALUE_WHOLE_BYTES_MAX, outcome);
}

bool exec_deny(struct exec *x, enum kv_err why, const char *format, ...)
{
    char text[320];
    va_list list;
    va_start(list, format);
    (void)vsnprintf(text, sizeof text, format, list);
    va_end(list);
    exec_refuse(x, why, "ERR %s", text);
    exec_outcome(x, why);
    return false;
}

void exec_outcome(struct exec *x, enum kv_err err)
{
    x->err = err;
}

bool exec_integer(struct exec *x, struct kv_slice text, int64_t *out)
{
    return kv_parse_i64(text, out) || exec_refuse_integer(x);
}

bool exec_word(struct kv_slice text, const char *upper)
{
    size_t i = 0;
    for (; i < text.size && upper[i] != '\0'; i++)
        if (toupper(text.data[i]) != upper[i]) return false;
    return i == text.size && upper[i] == '\0';
}
