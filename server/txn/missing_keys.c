#include "server/txn/missing_keys.h"

#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "server/commands/txn/txn_plan.h"
#include "server/commands/txn/txn_step.h"
#include "server/txn/commit/state.h"

/* Both tables map the hash of an encoded key to a random number. Keys with the same hash share it, so a write to one
 * can only abort the transactions that watch the other. When the recent table is full or old, it replaces the older. */
struct missing_keys {
    struct kv_map recent, older;
    uint64_t replaced_ns;
};

constexpr uint64_t KEPT_MS = 3600 * 1000;

struct missing_keys *missing_keys_create()
{
    return calloc(1, sizeof(struct missing_keys));
}

void missing_keys_destroy(struct missing_keys *m)
{
    if (m == nullptr) return;
    kv_map_free(&m->recent);
    kv_map_free(&m->older);
    free(m);
}

static void forget_older(struct missing_keys *m, uint64_t now_ns)
{
    kv_map_free(&m->older);
    *m = (struct missing_keys){.older = m->recent, .replaced_ns = now_ns};
}

void missing_keys_tick(struct missing_keys *m, uint64_t now_ns)
{
    if (now_ns >= m->replaced_ns + KV_MS(KEPT_MS)) forget_older(m, now_ns);
}

static bool is_empty(const struct missing_keys *m)
{
    return m->recent.count == 0 && m->older.count == 0;
}

static void *find(const struct missing_keys *m, uint64_t hash)
{
    void *number = kv_map_get(&m->recent, hash);
    return number != nullptr ? number : kv_map_get(&m->older, hash);
}

/* A replica may miss writes while it does not lead, as when it installs a snapshot. So a token holds only for one term
 * and one range. It fits a positive RESP integer. */
static uint64_t token_of(const struct group *g, const void *number)
{
    uint64_t words[] = {(uintptr_t)number, g->id, g->life, raft_term_now(g->raft), g->descriptor.range_epoch};
    return kv_hash64(kv_slice(words, sizeof words), 0) >> 1 | 1;
}

enum kv_err missing_keys_execute_peek(struct group *g, const struct command *c, struct exec *x)
{
    struct missing_keys *m = g->w->txn->missing_keys;
    struct kv_key key;
    enum kv_err err = exec_run(x, c->op, c->args, c->arg_count);
    bool is_missing = err == KV_OK && kv_slice_eq(kv_buf_slice(x->reply), kv_str(":0\r\n"));
    if (!is_missing || kv_key_encode(&g->rule, c->args[0], &key) != KV_OK) return err;

    uint64_t hash = kv_hash64(kv_key_slice(&key), 0);
    void *number = find(m, hash);
    /* NOLINTNEXTLINE(performance-no-int-to-ptr): The table holds pointers. */
    if (number == nullptr) number = (void *)(uintptr_t)(worker_random(g->w) | 1);
    if (m->recent.count >= server_limits.watched_keys) forget_older(m, worker_event_now_ns(g->w));
    bool is_kept = g->role == RAFT_LEADER && kv_map_put(&m->recent, hash, number);
    x->read_version = (struct kv_version){TXN_WATCH_TOKEN_EPOCH, is_kept ? token_of(g, number) : 0};
    return KV_OK;
}

void missing_keys_add_tokens(struct group *g, const struct command *c, struct exec *x)
{
    const struct missing_keys *m = g->w->txn->missing_keys;
    struct txn_step step;
    struct txn_answer answer;
    if (is_empty(m) || x->refused != KV_OK || x->err != KV_OK || x->reply->failed) return;
    if (!txn_step_parse(c->args[1], &step) || (step.flags & TXN_STEP_VOTE) != 0) return;
    if (!txn_answer_parse(kv_buf_slice(x->reply), &answer)) return;

    struct kv_slice items = answer.items;
    struct kv_buf reply = {};
    struct txn_item asked, item;
    answer.items.size = 0;
    txn_answer_put(&reply, &answer);
    for (uint32_t i = 0; txn_item_next(&items, &item); i++) {
        uint8_t token[sizeof(uint64_t)];
        bool has_key = i < answer.count && txn_item_next(&step.items, &asked);
        const void *number = has_key ? find(m, kv_hash64(asked.key, 0)) : nullptr;
        if (number != nullptr) {
            le64_put(token, token_of(g, number));
            item.key = kv_slice(token, sizeof token);
        }
        txn_item_put(&reply, &item);
    }
    if (!reply.failed && kv_buf_reserve(x->reply, reply.size - x->reply->size) != nullptr) {
        kv_buf_clear(x->reply);
        kv_buf_append_slice(x->reply, kv_buf_slice(&reply));
    }
    x->reply->failed = false; /* Without memory for the tokens, the answer stays as it was. */
    kv_buf_free(&reply);
}

void missing_keys_observe(const struct applying *a)
{
    struct missing_keys *m = a->g->w->txn->missing_keys;
    if (is_empty(m)) return;
    for (const struct store_op *op = a->x->ops; op < a->x->ops + a->x->op_count; op++) {
        if (op->row.class != STORE_DATA || op->kind == STORE_DELETE_RANGE) continue;
        uint64_t hash = kv_hash64(op->row.key, 0);
        (void)kv_map_remove(&m->recent, hash);
        (void)kv_map_remove(&m->older, hash);
    }
}
