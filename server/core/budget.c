#include "server/core/budget.h"

#include "server/core/config.h"

/* The default holds one connection at all its limits: a reply of limit.output that is being sent, as much behind it,
 * and as much input. It also holds the largest transaction, whatever limit.output is. */
enum { OUTPUTS = 3, DEFAULT_BYTES_MIN = 192 << 20 };

uint64_t budget_limit(const struct config *c)
{
    if (c->client_memory != 0) return c->client_memory;
    uint64_t least = OUTPUTS * c->output_max > DEFAULT_BYTES_MIN ? OUTPUTS * c->output_max : DEFAULT_BYTES_MIN;
    return c->memory / 2 > least ? c->memory / 2 : least;
}

void budget_init(struct budget *b, uint64_t limit_bytes)
{
    *b = (struct budget){.limit_bytes = limit_bytes};
    kv_list_init(&b->accounts);
}

static void resize(struct budget *b, struct budget_account *a, size_t bytes)
{
    assert(a->bytes <= (a->is_pinned ? b->pinned_bytes : b->used_bytes - b->pinned_bytes));
    b->used_bytes = b->used_bytes - a->bytes + bytes;
    if (a->is_pinned) b->pinned_bytes = b->pinned_bytes - a->bytes + bytes;
    if (bytes == 0) kv_list_remove(&a->in_budget);
    else if (a->bytes == 0) kv_list_append(&b->accounts, &a->in_budget);
    a->bytes = bytes;
}

static void evict_largest(struct budget *b)
{
    struct budget_account *largest = NULL;
    kv_list_each(at, &b->accounts)
    {
        struct budget_account *a = container_of(at, struct budget_account, in_budget);
        if (!a->is_pinned && (largest == NULL || a->bytes > largest->bytes)) largest = a;
    }
    assert(largest != NULL);
    size_t bytes = largest->bytes;
    resize(b, largest, 0);
    largest->evict(largest, bytes);
}

void budget_charge(struct budget *b, struct budget_account *a, size_t bytes)
{
    resize(b, a, bytes);
    while (b->used_bytes > b->limit_bytes && b->used_bytes > b->pinned_bytes) evict_largest(b);
}

bool budget_may_pin(const struct budget *b, const struct budget_account *a)
{
    return a->is_pinned || b->pinned_bytes + a->bytes <= b->limit_bytes / 4 * 3;
}

void budget_set_pinned(struct budget *b, struct budget_account *a, bool is_pinned)
{
    if (a->is_pinned) b->pinned_bytes -= a->bytes;
    if (is_pinned) b->pinned_bytes += a->bytes;
    a->is_pinned = is_pinned;
}
