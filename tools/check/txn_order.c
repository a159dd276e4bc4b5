#include <stdlib.h>

#include "client/base/key.h"
#include "tools/check/txn_impl.h"

/* The order of a connection. Each step claims resources, as if it took locks in the order of sending. Two transactions
 * of a connection are ordered if they claim one resource, and at least one of the claims is exclusive.
 *
 * Only acknowledged transactions claim anything. One whose outcome is unknown may take effect at any later time. */
enum resource_kind : uint8_t { RESOURCE_CONNECTION, RESOURCE_SLOT, RESOURCE_KEY };

struct claim {
    int64_t connection;
    enum resource_kind kind;
    bool is_exclusive;
    uint32_t resource, txn;
};
enum { CLAIMS_PER_STEP_MAX = 2 };

static int compare(int64_t a, int64_t b)
{
    return (a > b) - (a < b);
}

static int compare_resources(const struct claim *a, const struct claim *b)
{
    if (a->connection != b->connection) return compare(a->connection, b->connection);
    return a->kind != b->kind ? compare(a->kind, b->kind) : compare(a->resource, b->resource);
}

static int compare_claims(const void *left, const void *right)
{
    const struct claim *a = left, *b = right;
    int by_resource = compare_resources(a, b);
    if (by_resource != 0) return by_resource;
    return a->txn != b->txn ? compare(a->txn, b->txn) : compare(a->is_exclusive, b->is_exclusive);
}

static uint32_t slot_of(const struct txn_key *key)
{
    const char *name = json_string_value(key->name);
    return kv_slot(kv_str(name != NULL ? name : txn_quote(key->name).text));
}

/* Returns the number of claims that it has put into `out`. */
static size_t claims_of(const struct txn_analysis *a, const struct txn_step *step, struct claim *out)
{
    const struct history_op *op = &a->history->ops[step->txn];
    if (op->connection == 0 || op->outcome != HISTORY_OK) return 0;
    switch (a->order) {
    case CHECK_ORDER_CONNECTION:
        out[0] = (struct claim){op->connection, RESOURCE_CONNECTION, true, 0, step->txn};
        return 1;
    case CHECK_ORDER_PARTITION:
        out[0] =
            (struct claim){op->connection, RESOURCE_KEY, !step->is_read, (uint32_t)(step->key - a->keys), step->txn};
        if (step->is_read) return 1;
        out[1] = (struct claim){op->connection, RESOURCE_SLOT, true, slot_of(step->key), step->txn};
        return 2;
    }
    return 0;
}

bool txn_connection_order(const struct txn_analysis *a, txn_order_visitor *visit, void *context)
{
    struct claim *claims = calloc((size_t)a->step_count * CLAIMS_PER_STEP_MAX + 1, sizeof *claims);
    if (claims == NULL) return false;
    size_t count = 0;
    for (uint32_t i = 0; i < a->step_count; i++) count += claims_of(a, &a->steps[i], claims + count);
    qsort(claims, count, sizeof *claims, compare_claims);

    /* `since` is the resource's latest exclusive claim, or else its first claim. */
    for (size_t i = 1, since = 0; i < count; i++) {
        if (compare_resources(&claims[since], &claims[i]) != 0) {
            since = i;
        } else if (claims[i].is_exclusive) {
            for (; since < i; since++) visit(context, claims[since].txn, claims[i].txn);
        } else if (claims[since].is_exclusive) {
            visit(context, claims[since].txn, claims[i].txn);
        }
    }
    free(claims);
    return true;
}
