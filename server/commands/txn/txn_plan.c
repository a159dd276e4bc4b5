#include "server/commands/txn/txn_plan.h"
#include "server/commands/dedup.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "server/commands/full_disk.h"
#include "server/commands/logged_read.h"
#include "server/commands/txn/txn_listing.h"
#include "server/commands/txn/txn_step.h"

enum {
    DECODED_BYTES_MAX = 96 << 20,
    SMALL_PLAN_BYTES = 768, /* This holds the plan of a command with about five keys. */
    LEADER_BYTES_MAX = 16   /* what the leader adds to a request that the router has admitted */
};

__attribute__((format(printf, 3, 4))) static enum kv_err refuse(struct txn_plan *p, enum kv_err err, const char *format,
                                                                ...)
{
    va_list list;
    va_start(list, format);
    (void)vsnprintf(p->error, sizeof p->error, format, list);
    va_end(list);
    return err;
}

bool txn_allows(enum kv_op op)
{
    return kv_op_has(op, KV_CMD_MULTI);
}

bool txn_finds_keys(const struct kv_txn_command *c)
{
    return exec_finds_keys(c->op, c->args, c->arg_count) || txn_lists_keys(c->op);
}

static bool needs_value(const struct kv_txn_command *c)
{
    if (kv_op_has(c->op, KV_CMD_BLIND_PLAIN)) return c->arg_count > (uint32_t)kv_op_info(c->op)->arity_min;
    return !kv_op_has(c->op, KV_CMD_BLIND);
}

static enum kv_err decode(struct txn_plan *p, const struct kv_txn_command *request)
{
    if (request->op != KV_OP_TXN) {
        p->memory.size_max = SMALL_PLAN_BYTES; /* This bounds the first block, since a batch has hundreds of plans. */
        struct kv_txn_command *only = kv_arena_alloc(&p->memory, sizeof *only);
        p->memory.size_max = 0;
        if (only == NULL) return KV_NO_MEMORY;
        *only = *request;
        p->body = (struct kv_txn_body){.commands = only, .command_count = 1, .flags = KV_TXN_BARE};
        return KV_OK;
    }
    if (request->args[1].size > server_limits.txn_request_bytes + LEADER_BYTES_MAX)
        return refuse(p, KV_TOO_BIG, "transaction exceeds %s", limit_text(server_limits.txn_request_bytes).text);
    p->memory.size_max = DECODED_BYTES_MAX;
    enum kv_err err = kv_txn_decode(request->args[1], &p->memory, &p->body);
    p->memory.size_max = 0;
    p->is_undecoded = err == KV_TOO_BIG;
    if (err == KV_TOO_BIG) return refuse(p, err, "transaction has too many commands or arguments");
    if (err == KV_BAD_ARGUMENT) return refuse(p, err, "transaction has an unknown operation, condition or flag");
    return err == KV_OK ? KV_OK : refuse(p, KV_BAD_ARGUMENT, "transaction does not parse");
}

static bool is_unloggable_read(enum kv_op op)
{
    bool may_be_large = kv_op_has(op, KV_CMD_ELEMENTS | KV_CMD_COSTLY) && !kv_op_has(op, KV_CMD_FAST);
    return !kv_op_writes(op) && (read_may_ask_about_uses(op) || may_be_large);
}

/* *mentions: how many keys it names, with repeats. */
static enum kv_err check(struct txn_plan *p, size_t *mentions)
{
    const struct kv_txn_body *t = &p->body;
    if (t->condition_count + t->command_count > server_limits.txn_items)
        return refuse(p, KV_TOO_BIG, "transaction exceeds %u commands and conditions", server_limits.txn_items);
    if (t->idempotency_key.size > KV_TXN_IDEMPOTENCY_KEY_BYTES_MAX)
        return refuse(p, KV_TOO_BIG, "idempotency key exceeds %d bytes", KV_TXN_IDEMPOTENCY_KEY_BYTES_MAX);
    if ((t->flags & KV_TXN_BARE) != 0 && (t->command_count != 1 || t->condition_count != 0))
        return refuse(p, KV_BAD_ARGUMENT, "a bare transaction has one command and no condition");
    *mentions = t->condition_count;
    p->is_read_only = t->idempotency_key.size == 0;
    for (uint32_t i = 0; i < t->condition_count; i++) {
        if (t->conditions[i].test != KV_TXN_PLACEHOLDER) continue;
        p->is_read_only = false; /* TXREAD brings neither placeholders nor tokens. */
        p->has_watch_token |= t->conditions[i].version.epoch == TXN_WATCH_TOKEN_EPOCH;
    }
    for (uint32_t i = 0; i < t->command_count; i++) {
        const struct kv_txn_command *c = &t->commands[i];
        const struct kv_op_info *info = kv_op_info(c->op);
        uint32_t count = kv_op_key_args(info, c->args, c->arg_count).count;
        if (!txn_allows(c->op))
            return refuse(p, KV_BAD_ARGUMENT, "command %u: %s is not allowed in a transaction", i + 1, info->name);
        bool has_too_many = info->arity_max >= 0 && c->arg_count > (uint32_t)info->arity_max;
        bool needs_key = !kv_op_is_script(c->op) && !txn_lists_keys(c->op);
        if (txn_finds_keys(c)) p->finds_keys = true;
        if (is_unloggable_read(c->op)) p->has_unloggable_read = true;
        if ((count == 0 && needs_key) || c->arg_count < (uint32_t)info->arity_min || has_too_many)
            return refuse(p, KV_BAD_ARGUMENT, "command %u: wrong number of arguments for %s", i + 1, info->name);
        *mentions += count;
        if (kv_op_feature(c->op) > p->feature) p->feature = kv_op_feature(c->op);
        if (kv_op_writes(c->op)) p->is_read_only = false;
        if (command_adds_data(c->op, c->args, c->arg_count)) {
            if (kv_op_is_script(c->op)) p->script_may_add_data = true;
            else p->adds_data = true;
        }
    }
    return KV_OK;
}

static enum kv_err add_encoded(struct txn_plan *p, const struct kv_key *key, bool with_value)
{
    struct kv_slice copy = kv_arena_copy(&p->memory, kv_key_slice(key));
    p->keys[p->key_count++] =
        (struct txn_key){.key = copy, .needs_value = with_value || p->finds_keys, .slot = TXN_NO_SLOT};
    return copy.data == NULL ? KV_NO_MEMORY : KV_OK;
}

static enum kv_err add(struct txn_plan *p, const struct kv_key_rule *rule, struct kv_slice user_key, bool with_value)
{
    struct kv_key key;
    enum kv_err err = kv_key_encode(rule, user_key, &key);
    if (err == KV_OK) return add_encoded(p, &key, with_value);
    if (err == KV_TOO_BIG) return refuse(p, err, "key exceeds maximum allowed size of %d bytes", KV_USER_KEY_BYTES_MAX);
    struct kv_slice label = kv_key_label(rule, user_key);
    return refuse(p, KV_BAD_ARGUMENT, "label '%.*s' is in no group of the keyspace, which has no default group",
                  (int)(label.size < 40 ? label.size : 40), label.size == 0 ? "" : (const char *)label.data);
}

bool txn_op_takes_idempotency_key(enum kv_op op)
{
    return op == KV_OP_TXN;
}

/* Its place depends on nothing but its text, so that a request with other keys finds it too. The labels of a list
 * keyspace can change, so there it is always in the first bucket. */
static enum kv_err add_idempotency_key(struct txn_plan *p, const struct kv_key_rule *rule)
{
    if (rule->kind != KV_KEY_LIST) return add(p, rule, p->body.idempotency_key, false);
    struct kv_key key;
    dedup_list_key(rule->keyspace, kv_hash64(p->body.idempotency_key, 0), &key);
    return add_encoded(p, &key, false);
}

static enum kv_err add_all(struct txn_plan *p, const struct kv_key_rule *rule, struct kv_slice first_key)
{
    const struct kv_txn_body *t = &p->body;
    enum kv_err err = add(p, rule, first_key, false);
    if (err != KV_OK) return err;
    p->first_key = p->keys[0].key;
    if (t->idempotency_key.size > 0) {
        err = add_idempotency_key(p, rule);
        if (err == KV_OK) p->idempotency_key = p->keys[1].key;
    }
    for (uint32_t i = 0; i < t->condition_count && err == KV_OK; i++)
        err = add(p, rule, t->conditions[i].key, t->conditions[i].test >= KV_TXN_EQUALS);
    for (uint32_t i = 0; i < t->command_count && err == KV_OK; i++) {
        const struct kv_txn_command *c = &t->commands[i];
        struct kv_keys keys = kv_op_key_args(kv_op_info(c->op), c->args, c->arg_count);
        for (uint32_t k = 0; k < keys.count && err == KV_OK; k++)
            err = add(p, rule, kv_keys_at(&keys, k), needs_value(c));
    }
    return err;
}

static int key_order(const void *a, const void *b)
{
    return kv_slice_cmp(((const struct txn_key *)a)->key, ((const struct txn_key *)b)->key);
}

static void sort_distinct(struct txn_plan *p)
{
    qsort(p->keys, p->key_count, sizeof *p->keys, key_order);
    uint32_t last = 0;
    for (uint32_t i = 1; i < p->key_count; i++) {
        if (kv_slice_eq(p->keys[i].key, p->keys[last].key)) p->keys[last].needs_value |= p->keys[i].needs_value;
        else p->keys[++last] = p->keys[i];
    }
    p->key_count = last + 1;
}

static uint32_t found_keys_max(void)
{
    return server_limits.txn_found_keys > server_limits.txn_keys ? server_limits.txn_found_keys
                                                                 : server_limits.txn_keys;
}

static enum kv_err finish_keys(struct txn_plan *p, uint32_t keys_max)
{
    if (p->key_count > 0) sort_distinct(p);
    if (p->key_count <= keys_max) return KV_OK;
    return refuse(p, KV_TOO_BIG, "transaction of %u keys exceeds the limit of %u", p->key_count, keys_max);
}

static enum kv_err make(struct txn_plan *p, const struct kv_key_rule *rule, const struct kv_txn_command *request,
                        bool needs_first_key)
{
    *p = (struct txn_plan){0};
    size_t mentions = 0;
    enum kv_err err = decode(p, request);
    if (err == KV_OK) err = check(p, &mentions);
    if (err != KV_OK) return err;
    p->key_capacity = (uint32_t)mentions + 2; /* first key and idempotency key */
    p->keys = kv_arena_alloc(&p->memory, p->key_capacity * sizeof *p->keys);
    if (p->keys == NULL) return KV_NO_MEMORY;
    bool is_keyless = mentions == 0 && p->finds_keys && p->body.idempotency_key.size == 0; /* its commands name none */
    if (is_keyless && !needs_first_key) return KV_OK;
    err = add_all(p, rule, request->op == KV_OP_TXN ? request->args[0] : kv_txn_first_key(&p->body));
    bool is_deletion = kv_op_has(request->op, KV_CMD_PER_KEY) && !p->is_read_only; /* It needs no values. */
    return err == KV_OK ? finish_keys(p, is_deletion ? found_keys_max() : server_limits.txn_keys) : err;
}

enum kv_err txn_plan_make(struct txn_plan *p, const struct kv_key_rule *rule, const struct kv_txn_command *request)
{
    return make(p, rule, request, request->op == KV_OP_TXN);
}

enum kv_err txn_plan_make_unsequenced(struct txn_plan *p, const struct kv_key_rule *rule,
                                      const struct kv_txn_command *request)
{
    return make(p, rule, request, false);
}

/* A flush keeps its dedup record at the start of its keyspace, which no split or merge moves. */
enum kv_err txn_plan_make_whole(struct txn_plan *p, const struct kv_key_rule *rule,
                                const struct kv_txn_command *request)
{
    bool is_flush = kv_op_has(request->op, KV_CMD_FLUSH);
    struct kv_key start;
    *p = (struct txn_plan){.is_flush = is_flush, .is_divided = !is_flush, .is_read_only = !is_flush, .key_capacity = 1};
    if (decode(p, request) != KV_OK || (p->keys = kv_arena_alloc(&p->memory, sizeof *p->keys)) == NULL)
        return KV_NO_MEMORY;
    if (!is_flush) return KV_OK;
    kv_key_start(rule->kind, rule->keyspace, &start);
    enum kv_err err = add_encoded(p, &start, false);
    p->first_key = p->keys[0].key;
    return err;
}

enum { FOUND_KEY_BYTES_MAX = 16 << 20 }; /* no commit could name more */

enum kv_err txn_plan_extend(struct txn_plan *p, struct kv_slice items)
{
    for (struct txn_item item; txn_item_next(&items, &item);) {
        if (p->key_count == p->key_capacity) {
            p->key_capacity *= 2;
            struct txn_key *keys = kv_arena_alloc(&p->memory, p->key_capacity * sizeof *keys);
            if (keys == NULL) return KV_NO_MEMORY;
            p->keys = memcpy(keys, p->keys, p->key_count * sizeof *keys);
        }
        struct kv_slice copy = kv_arena_copy(&p->memory, item.key);
        if (copy.data == NULL) return KV_NO_MEMORY;
        p->keys[p->key_count++] = (struct txn_key){.key = copy, .needs_value = true, .slot = TXN_NO_SLOT};
    }
    size_t key_bytes = 0;
    for (uint32_t i = 0; i < p->key_count; i++) key_bytes += p->keys[i].key.size;
    if (key_bytes > FOUND_KEY_BYTES_MAX)
        return refuse(p, KV_TOO_BIG, "the keys of the transaction exceed %s", limit_text(FOUND_KEY_BYTES_MAX).text);
    return finish_keys(p, found_keys_max());
}

void txn_plan_free(struct txn_plan *p)
{
    kv_arena_free(&p->memory);
}

struct txn_key *txn_plan_find(const struct txn_plan *p, struct kv_slice encoded_key)
{
    return bsearch(&(struct txn_key){.key = encoded_key}, p->keys, p->key_count, sizeof *p->keys, key_order);
}
