/* Applies one write that kvd refuses as a transaction. A step is one element of a command that treats its elements
 * alone, or else a whole command. A transaction takes as many steps as fit, and counts them in the checkpoint.
 *
 * A single step that no transaction holds, such as the RENAME of a large hash, is sent alone. It then has no condition,
 * so the checkpoint first gets a witness: a digest of the versions of its keys.
 * (1) Only the migration writes those keys. If their versions differ from the witness, the command was applied.
 * (2) All migrators send it under the same idempotency key, and only for KV_REPEAT_MS_MAX after they began to read the
 *     versions. So kvd remembers any attempt that the versions did not show, and applies no other.
 * (3) A new copy knows nothing of that command. A sender that finds one voids it, since its attempt may have been late.
 */
#include "client/base/endian.h"
#include "client/base/hash.h"
#include "client/base/text.h"
#include "client/kv_client.h"
#include "storage/format/value.h"
#include "tools/kvctl/migrate/migration.h"

enum { PART_STEPS_MAX = 4096 };

/* Every part of a command repeats its first `head` arguments. Each step has `stride` further ones. */
struct shape {
    uint32_t head, stride, step_count;
};

static const struct {
    enum kv_op op;
    uint32_t head, stride;
} divisible[] = {{KV_OP_DEL, 0, 1},    {KV_OP_UNLINK, 0, 1}, {KV_OP_MSET, 0, 2},  {KV_OP_SADD, 1, 1},
                 {KV_OP_SREM, 1, 1},   {KV_OP_HSET, 1, 2},   {KV_OP_HMSET, 1, 2}, {KV_OP_HDEL, 1, 1},
                 {KV_OP_ZADD, 1, 2},   {KV_OP_ZREM, 1, 1},   {KV_OP_LPUSH, 1, 1}, {KV_OP_RPUSH, 1, 1},
                 {KV_OP_LPUSHX, 1, 1}, {KV_OP_RPUSHX, 1, 1}, {KV_OP_PFADD, 1, 1}, {KV_OP_XDEL, 1, 1},
                 {KV_OP_XACK, 2, 1}};

static bool is_zadd_option(struct kv_slice word)
{
    static const char *const options[] = {"NX", "XX", "GT", "LT", "CH", "INCR"};
    for (size_t i = 0; i < sizeof options / sizeof options[0]; i++)
        if (word_is(word, options[i])) return true;
    return false;
}

static struct shape shape_of(const struct kv_txn_command *c)
{
    for (size_t i = 0; i < sizeof divisible / sizeof divisible[0]; i++) {
        if (divisible[i].op != c->op) continue;
        uint32_t head = divisible[i].head, stride = divisible[i].stride;
        while (c->op == KV_OP_ZADD && head < c->arg_count && is_zadd_option(c->args[head])) head++;
        if (head < c->arg_count && (c->arg_count - head) % stride == 0)
            return (struct shape){head, stride, (c->arg_count - head) / stride};
    }
    return (struct shape){.head = c->arg_count, .step_count = 1};
}

/* Appends one command with up to `count` steps, and returns how many it has. */
static uint32_t part_append(struct transaction *out, const struct kv_txn_command *c, uint32_t first, uint32_t count)
{
    struct shape shape = shape_of(c);
    uint32_t taken = 0;
    transaction_command(out, c->op, c->args, shape.head);
    do {
        const struct kv_slice *args = c->args + shape.head + (size_t)(first + taken) * shape.stride;
        for (uint32_t i = 0; i < shape.stride; i++) transaction_put(out, args[i]);
    } while (++taken < count && !transaction_is_full(out));
    return taken;
}

static struct position *position_of(struct steps *s)
{
    return destination_place(s->m, s->d, s->shard, s->at);
}

/* Commits the transaction of the keyspace, after which so many steps of the write are done. */
static int progress_commit(struct steps *s, uint64_t done, enum division division)
{
    struct position *p = position_of(s);
    p->progress = 1 + done;
    p->witness = 0;
    return destination_commit(s->m, s->d, division);
}

/* ---- a command that is sent alone ---- */

static int versions_read(struct steps *s, const struct kv_txn_command *c, uint64_t *digest)
{
    struct kv_keys keys = kv_op_key_args(kv_op_info(c->op), c->args, c->arg_count);
    int code = EXIT_OK;
    *digest = 1;
    for (uint32_t i = 0; i < keys.count && code == EXIT_OK; i++) {
        struct kv_result r;
        struct kv_txn_command type = {KV_OP_TYPE, (struct kv_slice[]){kv_keys_at(&keys, i)}, 1};
        if (destination_call(s->m, s->d, &type, &r) != KV_OK) return migration_judge(s->m, &r);
        const uint64_t version[] = {r.version.epoch, r.version.index};
        *digest = kv_hash64(kv_slice(version, sizeof version), *digest) | 1;
        code = migration_beat(s->m);
    }
    return code;
}

/* The clock of libkv's deadlines, which also runs while the machine is suspended. */
static uint64_t client_now_ms(const struct steps *s)
{
    return env_now_ns(kv_client_env(kv_client_of(s->d->kv))) / KV_MS(1);
}

struct attempt {
    struct kv_call call;
    struct steps *steps;
    bool is_open, is_applied;
    int code; /* EXIT_OK: it is applied, or may be sent again */
};

static void attempt_done(struct kv_call *call)
{
    struct attempt *a = container_of(call, struct attempt, call);
    const struct kv_result *r = &call->result;
    a->is_open = false;
    a->is_applied = r->err == KV_OK && (r->value.size == 0 || r->value.data[0] != RESP_ERROR);
    if (!a->is_applied && !migration_waits_out(a->steps->m, r)) a->code = migration_judge(a->steps->m, r);
}

/* Sends the step that follows `done` others, unless `end_ms` has passed. */
static int command_send(struct steps *s, const struct kv_txn_command *c, uint64_t done, uint64_t end_ms,
                        bool *is_applied)
{
    uint8_t client[KV_CLIENT_BYTES];
    le64_put(client, kv_hash64(kv_str(s->at.id), 0));
    le64_put(client + 8, s->at.offset);
    uint64_t now_ms = client_now_ms(s);
    if (now_ms >= end_ms) return EXIT_OK;
    struct attempt a = {.call = {.op = c->op,
                                 .args = c->args,
                                 .arg_count = c->arg_count,
                                 .timeout_ms = (uint32_t)(end_ms - now_ms),
                                 .idempotency_client = client,
                                 .idempotency_sequence = 1 + done * SOURCE_SHARDS_MAX + s->shard,
                                 .done = attempt_done},
                        .steps = s,
                        .is_open = true};
    kv_client_call(kv_client_of(s->d->kv), &a.call);
    while (a.is_open) kv_turn(s->d->kv);
    *is_applied = a.is_applied;
    return a.code;
}

/* `done` steps precede the command. */
static int alone_apply(struct steps *s, const struct kv_txn_command *c, uint64_t done)
{
    const struct checkpoint *home = &s->m->destinations[0].checkpoint;
    uint64_t copy = home->sequence / SEQUENCES_PER_COPY;
    bool is_sent = false, is_applied = false;
    int code = EXIT_OK;
    while (code == EXIT_OK && !is_applied) {
        uint64_t digest = 0, end_ms = client_now_ms(s) + KV_REPEAT_MS_MAX;
        code = versions_read(s, c, &digest);
        struct position *p = position_of(s);
        if (code != EXIT_OK || (p->witness != 0 && p->witness != digest)) break;
        p->progress = 1 + done;
        p->witness = digest;
        code = destination_commit(s->m, s->d, DIVIDE_NEVER);
        if (code != EXIT_OK) break;
        is_sent = true;
        code = command_send(s, c, done, end_ms, &is_applied);
    }
    if (code == EXIT_OK) code = progress_commit(s, done + 1, DIVIDE_NEVER);
    if (code == MIGRATION_TAKEN && is_sent && copy != home->sequence / SEQUENCES_PER_COPY) {
        kvctl_say(s->m->k, "a large command may have arrived after the copy began again, so the next run repeats that");
        migration_void(s->m);
    }
    return code;
}

static bool sets_long_value(const struct kv_txn_command *c)
{
    uint32_t at = c->op == KV_OP_SETRANGE ? 2 : 1;
    return (c->op == KV_OP_SET || c->op == KV_OP_MSET || c->op == KV_OP_SETRANGE) && at < c->arg_count &&
           c->args[at].size > VALUE_WHOLE_BYTES_MAX;
}

static int step_apply(struct steps *s, const struct kv_txn_command *c, uint32_t step, uint64_t done)
{
    if (c->op == KV_OP_RESTORE) return value_restore(s, c);
    struct transaction part = {0};
    (void)part_append(&part, c, step, 1);
    const struct kv_txn_command *one = part.failed ? NULL : transaction_body(&part).commands;
    int code = one == NULL            ? migration_out_of_memory(s->m)
               : sets_long_value(one) ? value_write(s, one)
                                      : alone_apply(s, one, done);
    transaction_free(&part);
    return code;
}

static int step_skip(struct steps *s, const struct write *w, const struct kv_txn_command *c, uint32_t step,
                     uint64_t done)
{
    struct shape shape = shape_of(c);
    struct kv_slice key = shape.head == 0 ? c->args[(size_t)step * shape.stride] : write_key(w);
    int code = migration_unsupported(s->m, s->at.database, w->name, key, s->m->refusal);
    s->has_skipped = true;
    return code == EXIT_OK ? progress_commit(s, done + 1, DIVIDE_NEVER) : code;
}

/* ---- all steps ---- */

/* Applies the steps of a command from `step` on. `before` steps belong to earlier commands. */
static int command_apply(struct steps *s, const struct write *w, const struct kv_txn_command *c, bool is_whole_write,
                         uint64_t before, uint32_t step)
{
    struct batch_size size = {.limit = PART_STEPS_MAX};
    uint32_t step_count = shape_of(c).step_count;
    int code = EXIT_OK;
    while (step < step_count && code == EXIT_OK) {
        uint32_t count = 1;
        if (position_of(s)->witness != 0 || (is_whole_write && step_count == 1)) {
            code = MIGRATION_REFUSED; /* by an earlier run, or in its round */
        } else {
            count = part_append(&s->d->txn, c, step, (uint32_t)batch_size_limit(&size, step_count - step));
            code = progress_commit(s, before + step + count, DIVIDE_IF_REFUSED);
        }
        if (code == MIGRATION_REFUSED && count > 1) {
            batch_size_refused(&size, count);
            code = EXIT_OK;
            continue;
        }
        if (code == MIGRATION_REFUSED) code = step_apply(s, c, step, before + step);
        if (code == MIGRATION_REFUSED) code = step_skip(s, w, c, step, before + step);
        if (code == EXIT_OK) code = migration_beat(s->m);
        batch_size_accepted(&size, count);
        step += count;
    }
    return code;
}

int steps_apply(struct steps *s, const struct write *w, struct transaction *translated)
{
    if (translated->failed) return migration_out_of_memory(s->m);
    struct kv_txn_body body = transaction_body(translated);
    uint64_t progress = position_of(s)->progress, done = progress > 0 ? progress - 1 : 0, before = 0;
    int code = EXIT_OK;
    for (uint32_t i = 0; i < body.command_count && code == EXIT_OK; i++) {
        uint64_t end = before + shape_of(&body.commands[i]).step_count;
        uint32_t step = done > before ? (uint32_t)(done - before) : 0;
        if (done < end) code = command_apply(s, w, &body.commands[i], body.command_count == 1, before, step);
        before = end;
    }
    return code;
}
