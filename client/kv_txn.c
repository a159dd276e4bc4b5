#include <inttypes.h>
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "client/base/map.h"
#include "client/base/text.h"
#include "client/kv_txn_impl.h"
#include "client/wire/resp.h"

enum { PAUSE_US_MIN = 500, PAUSE_US_MAX = 200000 };

/* What the transaction knows of a key. */
struct known {
    struct known *chain; /* of the same hash */
    struct kv_slice key, value;
    struct kv_version version; /* as read; zero once written */
    uint64_t expire_ms;
    enum { KNOWN_VALUE, KNOWN_MISSING, KNOWN_AT_COMMIT } state;
};

struct kv_txn {
    struct kv *kv;
    struct kv_arena memory;
    struct kv_map keys;                        /* hash of the key -> struct known */
    struct kv_buf reads, conditions, commands; /* arrays of kv_txn_condition, twice, and of kv_txn_command */
    struct kv_slice idempotency_key, request;
    size_t size_bytes; /* of what the commit sends */
    uint32_t item_count;
    enum kv_err err; /* the first failure */
};

enum kv_err kv_txn_begin(struct kv *kv, struct kv_txn **out)
{
    *out = calloc(1, sizeof **out);
    if (*out == NULL) return KV_NO_MEMORY;
    (*out)->kv = kv;
    return KV_OK;
}

void kv_txn_abort(struct kv_txn *t)
{
    if (t == NULL) return;
    kv_arena_free(&t->memory);
    kv_map_free(&t->keys);
    kv_buf_free(&t->reads);
    kv_buf_free(&t->conditions);
    kv_buf_free(&t->commands);
    free(t);
}

/* ---- buffering. After a failure these do nothing. ---- */

static void *allocate(struct kv_txn *t, size_t size)
{
    void *memory = t->err == KV_OK ? kv_arena_alloc(&t->memory, size) : NULL;
    if (memory == NULL && t->err == KV_OK) t->err = KV_NO_MEMORY;
    return memory;
}

static struct kv_slice keep(struct kv_txn *t, struct kv_slice bytes)
{
    void *copy = bytes.size == 0 ? NULL : allocate(t, bytes.size);
    return copy == NULL ? kv_str("") : kv_slice(memcpy(copy, bytes.data, bytes.size), bytes.size);
}

static struct kv_slice keep_to_send(struct kv_txn *t, struct kv_slice bytes)
{
    t->size_bytes += bytes.size;
    if (t->size_bytes > KV_TXN_BYTES_MAX && t->err == KV_OK) t->err = KV_TOO_BIG;
    return keep(t, bytes);
}

static void add_item(struct kv_txn *t, struct kv_buf *list, const void *item, size_t size)
{
    if (t->err != KV_OK) return;
    kv_buf_append(list, item, size);
    if (list->failed) t->err = KV_NO_MEMORY;
    if (++t->item_count > KV_TXN_ITEMS_MAX) t->err = KV_TOO_BIG;
}

static struct known *find(const struct kv_txn *t, struct kv_slice key)
{
    struct known *k = kv_map_get(&t->keys, kv_hash64(key, 0));
    while (k != NULL && !kv_slice_eq(k->key, key)) k = k->chain;
    return k;
}

/* The slices of `fact` belong to the transaction. */
static void learn(struct kv_txn *t, struct known fact)
{
    struct known *k = find(t, fact.key);
    uint64_t hash = kv_hash64(fact.key, 0);
    fact.chain = k != NULL ? k->chain : kv_map_get(&t->keys, hash);
    if (k == NULL) {
        k = allocate(t, sizeof *k);
        if (k == NULL) return;
        if (!kv_map_put(&t->keys, hash, k)) t->err = KV_NO_MEMORY;
    }
    *k = fact;
}

static void add_condition(struct kv_txn *t, struct kv_buf *list, struct kv_txn_condition c)
{
    c.key = keep_to_send(t, c.key);
    c.value = keep_to_send(t, c.value);
    add_item(t, list, &c, sizeof c);
}

/* Returns the copied arguments, or NULL. */
static const struct kv_slice *add_command(struct kv_txn *t, enum kv_op op, const struct kv_slice *args, uint32_t count)
{
    struct kv_slice *copies = allocate(t, count * sizeof *copies);
    for (uint32_t i = 0; i < count && copies != NULL; i++) copies[i] = keep_to_send(t, args[i]);
    add_item(t, &t->commands, &(struct kv_txn_command){op, copies, count}, sizeof(struct kv_txn_command));
    return t->err == KV_OK ? copies : NULL;
}

enum kv_err kv_txn_put(struct kv_txn *t, struct kv_slice key, struct kv_slice value, uint64_t ttl_ms)
{
    char digits[21];
    struct kv_slice ttl = kv_slice(digits, kv_format_i64(ttl_ms > INT64_MAX ? INT64_MAX : (int64_t)ttl_ms, digits));
    const struct kv_slice *kept =
        add_command(t, KV_OP_SET, (struct kv_slice[]){key, value, kv_str("PX"), ttl}, ttl_ms == 0 ? 2 : 4);
    if (kept != NULL) learn(t, (struct known){.key = kept[0], .value = kept[1], .state = KNOWN_VALUE});
    return t->err;
}

enum kv_err kv_txn_del(struct kv_txn *t, struct kv_slice key)
{
    const struct kv_slice *kept = add_command(t, KV_OP_DEL, &key, 1);
    if (kept != NULL) learn(t, (struct known){.key = kept[0], .state = KNOWN_MISSING});
    return t->err;
}

enum kv_err kv_txn_command(struct kv_txn *t, enum kv_op op, const struct kv_slice *args, uint32_t arg_count)
{
    const struct kv_op_info *info = kv_op_info(op);
    if (info == NULL && t->err == KV_OK) t->err = KV_BAD_ARGUMENT;
    const struct kv_slice *kept = add_command(t, op, args, arg_count);
    if (kept == NULL || info == NULL || info->kind != KV_OP_KIND_W) return t->err;
    struct kv_keys keys = kv_op_key_args(info, kept, arg_count);
    for (uint32_t i = 0; i < keys.count; i++)
        learn(t, (struct known){.key = kv_keys_at(&keys, i), .state = KNOWN_AT_COMMIT});
    return t->err;
}

enum kv_err kv_txn_require(struct kv_txn *t, const struct kv_txn_condition *condition)
{
    add_condition(t, &t->conditions, *condition);
    return t->err;
}

enum kv_err kv_txn_set_idempotency_key(struct kv_txn *t, struct kv_slice key, struct kv_slice request)
{
    if (key.size > KV_TXN_IDEMPOTENCY_KEY_BYTES_MAX && t->err == KV_OK) t->err = KV_TOO_BIG;
    t->idempotency_key = keep(t, key);
    t->request = keep_to_send(t, request);
    return t->err;
}

static enum kv_err refuse_failed(const struct kv_txn *t, struct kv_result *out)
{
    const char *why = "the transaction could not be buffered";
    if (t->err == KV_BAD_ARGUMENT) why = "the transaction has an unknown operation";
    if (t->err == KV_TOO_BIG) why = "a transaction has up to 100000 items, 15 MiB and an idempotency key of 255 bytes";
    return kv_txn_refuse(out, t->err, why);
}

/* ---- reading ---- */

enum kv_err kv_txn_get(struct kv_txn *t, struct kv_slice key, struct kv_result *out)
{
    if (t->err == KV_OK && find(t, key) == NULL) {
        key = keep(t, key); /* it may point into the result of the last call */
        enum kv_err err = kv_get(t->kv, key, out);
        if (err != KV_OK && err != KV_NOT_FOUND) return err;
        add_condition(t, &t->reads, (struct kv_txn_condition){.key = key, .version = out->version});
        learn(t, (struct known){.key = key,
                                .value = keep(t, out->value),
                                .version = out->version,
                                .expire_ms = out->expire_ms,
                                .state = err == KV_OK ? KNOWN_VALUE : KNOWN_MISSING});
    }
    const struct known *k = find(t, key);
    if (t->err != KV_OK || k == NULL) return refuse_failed(t, out);
    if (k->state == KNOWN_AT_COMMIT) return kv_txn_refuse(out, KV_BAD_ARGUMENT, "a buffered command writes this key");
    *out = (struct kv_result){.value = k->value, .version = k->version, .expire_ms = k->expire_ms};
    if (k->state == KNOWN_VALUE) return KV_OK;
    (void)snprintf(out->text, sizeof out->text, "%s", kv_err_text(KV_NOT_FOUND));
    return out->err = KV_NOT_FOUND;
}

/* ---- committing ---- */

static void fingerprint_keys(const struct kv_txn_body *body, uint8_t out[crypto_generichash_BYTES_MIN])
{
    crypto_generichash_state hash;
    crypto_generichash_init(&hash, NULL, 0, crypto_generichash_BYTES_MIN);
    for (uint32_t i = 0; i < body->command_count; i++) {
        struct kv_slice key =
            kv_txn_first_key(&(struct kv_txn_body){.commands = &body->commands[i], .command_count = 1});
        uint8_t size[8];
        le64_put(size, key.size);
        crypto_generichash_update(&hash, size, sizeof size);
        crypto_generichash_update(&hash, key.data, key.size);
    }
    crypto_generichash_final(&hash, out, crypto_generichash_BYTES_MIN);
}

static void explain(struct kv_result *out, uint32_t read_count)
{
    if (out->err == KV_CONDITION && out->number < read_count) {
        out->err = KV_CONFLICT;
        (void)snprintf(out->text, sizeof out->text,
                       "a key that the transaction read has changed (applied: no); next: run it again");
    } else if (out->err == KV_CONDITION) {
        out->number -= read_count;
        (void)snprintf(out->text, sizeof out->text, "condition %" PRId64 " does not hold (applied: no)",
                       out->number + 1);
    } else if (out->err == KV_ROLLED_BACK) {
        struct resp_value v[3] = {0}; /* the array, the index, the command's reply */
        for (int i = 0; i < 3; i++) (void)resp_next(&out->value, SIZE_MAX, &v[i]);
        out->number = v[1].number;
        out->value = v[2].type == RESP_ERROR ? v[2].text : kv_str("its condition does not hold");
        (void)snprintf(out->text, sizeof out->text, "command %" PRId64 " failed: %.*s (applied: no)", out->number + 1,
                       (int)out->value.size, (const char *)out->value.data);
    }
}

static enum kv_err send_commit(struct kv_txn *t, struct kv_result *out)
{
    if (t->err != KV_OK) return refuse_failed(t, out);
    /* Reads come first, so that a conflict is reported rather than a condition built from stale values. */
    uint32_t read_count = (uint32_t)(t->reads.size / sizeof(struct kv_txn_condition));
    kv_buf_append_slice(&t->reads, kv_buf_slice(&t->conditions));
    struct kv_txn_body body = {.conditions = (const void *)t->reads.data,
                               .condition_count = (uint32_t)(t->reads.size / sizeof *body.conditions),
                               .commands = (const void *)t->commands.data,
                               .command_count = (uint32_t)(t->commands.size / sizeof *body.commands),
                               .flags = KV_TXN_ROLLBACK | KV_TXN_FORGET_CONFLICT,
                               .idempotency_key = t->idempotency_key,
                               .fingerprint = t->request};
    uint8_t fingerprint[crypto_generichash_BYTES_MIN];
    if (body.idempotency_key.size > 0 && body.fingerprint.size == 0 && read_count > 0) {
        fingerprint_keys(&body, fingerprint);
        body.fingerprint = kv_slice(fingerprint, sizeof fingerprint);
    }
    if (t->item_count == 0) {
        *out = (struct kv_result){.applied = KV_APPLIED_YES, .value = kv_str("*0\r\n")};
        return KV_OK;
    }
    struct kv_buf bytes = {0};
    kv_txn_encode(&body, &bytes);
    struct kv_slice args[] = {kv_txn_first_key(&body), kv_buf_slice(&bytes)};
    (void)kv_set_idempotency_key(t->kv, kv_str(""));
    if (bytes.failed || t->reads.failed) (void)kv_txn_refuse(out, KV_NO_MEMORY, "the request cannot be encoded");
    else if (kv_command(t->kv, KV_OP_TXN, args, 2, out) != KV_OK) explain(out, read_count);
    kv_buf_free(&bytes);
    return out->err;
}

enum kv_err kv_txn_commit(struct kv_txn *t, struct kv_result *out)
{
    enum kv_err err = send_commit(t, out);
    kv_txn_abort(t);
    return err;
}

/* ---- retrying ---- */

struct pause {
    struct env_timer timer;
    bool is_over;
};

static void pause_ended(struct env_timer *timer)
{
    container_of(timer, struct pause, timer)->is_over = true;
}

/* Exponential backoff with full jitter. */
static void back_off(struct kv *kv, uint32_t tries)
{
    struct env *env = kv_client_env(kv_client_of(kv));
    uint64_t us_max = tries < 16 ? (uint64_t)PAUSE_US_MIN << tries : PAUSE_US_MAX;
    if (us_max > PAUSE_US_MAX) us_max = PAUSE_US_MAX;
    struct pause pause = {.timer.fire = pause_ended};
    env->ops->timer_start(env, &pause.timer, 1000 * (env->ops->random(env) % us_max));
    while (!pause.is_over) kv_turn(kv);
}

/* The body gave up, perhaps only because it saw values from different moments. */
static enum kv_err confirm_failure(struct kv_txn *t, enum kv_err err, struct kv_result *out)
{
    bool may_be_torn = t->reads.size > sizeof(struct kv_txn_condition) && t->err == KV_OK;
    kv_buf_clear(&t->conditions);
    kv_buf_clear(&t->commands);
    t->idempotency_key.size = 0;
    struct kv_result check;
    if (may_be_torn && send_commit(t, &check) != KV_OK) *out = check;
    else if (out->err != err) (void)kv_txn_refuse(out, err, "the transaction's function gave up");
    out->value = kv_slice(NULL, 0);
    kv_txn_abort(t);
    return out->err;
}

enum kv_err kv_txn_run(struct kv *kv, kv_txn_function *body, void *context, uint32_t tries_max, struct kv_result *out)
{
    if (tries_max == 0) tries_max = KV_TXN_TRIES_DEFAULT;
    for (uint32_t tries = 1;; tries++) {
        struct kv_txn *t;
        if (kv_txn_begin(kv, &t) != KV_OK) return kv_txn_refuse(out, KV_NO_MEMORY, "no transaction can begin");
        *out = (struct kv_result){0};
        enum kv_err err = body(t, context, out);
        err = err == KV_OK ? kv_txn_commit(t, out) : confirm_failure(t, err, out);
        if (err != KV_CONFLICT || tries == tries_max) return err;
        back_off(kv, tries);
    }
}
