#ifndef SERVER_CORE_BUDGET_H
#define SERVER_CORE_BUDGET_H
#include "client/base/buf.h"
#include "client/base/list.h"

/* limit.client_memory: one budget for the memory of client connections and transaction coordinators. Each has an
 * account, and reports its size after it has changed. When the sum exceeds the limit, the largest accounts are evicted,
 * so the sum is over the limit only if all of it is pinned. */
struct budget_account { /* embed it, zeroed */
    /* Its owner must give the memory up soon; the account is empty already. It runs inside any budget_charge(), also
     * one for another account, so it must not charge, reply or free the owner. */
    void (*evict)(struct budget_account *a, size_t bytes);
    size_t bytes;
    bool is_pinned;           /* it counts, and cannot be evicted */
    struct kv_list in_budget; /* while it has bytes */
};

struct budget {
    uint64_t limit_bytes, used_bytes;
    uint64_t pinned_bytes;                             /* among the used ones */
    uint64_t connections_closed, transactions_refused; /* since the start; counted by the owners of the accounts */
    struct kv_list accounts;
};

struct config;
uint64_t budget_limit(const struct config *c); /* the setting, or its default if it is 0 */
void budget_init(struct budget *b, uint64_t limit_bytes);
/* Sets the account's size. Growth may evict any account, this one too. Charge 0 before the account is freed. */
void budget_charge(struct budget *b, struct budget_account *a, size_t bytes);
/* Pinned accounts leave a quarter of the budget to the others, which would otherwise be evicted however small. */
bool budget_may_pin(const struct budget *b, const struct budget_account *a);
void budget_set_pinned(struct budget *b, struct budget_account *a, bool is_pinned);

/* From half of the limit on, owners keep no spare memory and take on less work. */
static inline uint64_t budget_slack(const struct budget *b)
{
    return b->used_bytes < b->limit_bytes / 2 ? b->limit_bytes / 2 - b->used_bytes : 0;
}

/* Returns the working memory for a command that runs on this node alone. Only one runs at a time, and it frees that
 * memory before anything is charged, so it needs no account. */
static inline size_t budget_working_bytes(const struct budget *b)
{
    enum { LEAST_BYTES = 16 << 20 };
    return b->used_bytes + LEAST_BYTES < b->limit_bytes ? b->limit_bytes - b->used_bytes : LEAST_BYTES;
}

/* A buffer grows by doubling, and pages that were never written take no memory. */
static inline size_t budget_buffer_bytes(const struct kv_buf *buffer)
{
    return buffer->size > buffer->capacity / 2 ? buffer->size : buffer->capacity / 2;
}
#endif
