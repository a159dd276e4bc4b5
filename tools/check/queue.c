#include "tools/check/invariants.h"

/* A FIFO queue of unique elements. An element is taken by the pop that returns it, or by the final read, which lists
 * what is left. A pop without an outcome may have taken any one. */

/* The first access behind `after` that takes the element; NULL: none. */
static const struct access *taker_of(const struct key_accesses *k, int64_t element, const struct access *after)
{
    for (const struct access *a = after == NULL ? k->at : after + 1; a < k->at + k->count; a++) {
        if (a->verb == ACCESS_POP && a->is_ok && json_is_integer(a->value) && a->number == element) return a;
        if (a == k->final && access_times_read(a, element) > 0) return a;
    }
    return NULL;
}

static bool taken_check(const struct key_accesses *k, const struct access *taker, long long element)
{
    const struct access *push = access_find(k, ACCESS_PUSH, element), *again = taker_of(k, element, taker);
    if (push == NULL || push->call > taker->ret)
        return invariant_broken(k, taker, NULL, "%lld is delivered, and nobody had pushed it", element);
    if (again != NULL || access_times_read(taker, element) > 1)
        return invariant_broken(k, taker, again, "%lld is delivered twice", element);
    return true;
}

/* No pop passes over an element that waits in the queue for all of its duration. */
static bool order_check(const struct key_accesses *k, const struct access *push, const struct access *taker)
{
    for (const struct access *pop = k->at; pop < k->at + k->count; pop++) {
        if (pop->verb != ACCESS_POP || pop->ret > taker->call) continue;
        const struct access *later = json_is_null(pop->value) ? pop : access_find(k, ACCESS_PUSH, pop->number);
        if (later != NULL && later->call > push->ret)
            return invariant_broken(k, pop, push, "the pop passes over %lld", (long long)push->number);
    }
    return true;
}

bool queue_check(const struct key_accesses *k)
{
    uint32_t unknown_pops = 0, missing = 0;
    for (const struct access *a = k->at; a < k->at + k->count; a++) {
        unknown_pops += a->verb == ACCESS_POP && !a->is_ok;
        if (a->verb == ACCESS_POP && a->is_ok && json_is_integer(a->value) && !taken_check(k, a, a->number))
            return false;
        for (size_t i = 0; a == k->final && i < json_array_size(a->value); i++)
            if (!taken_check(k, a, json_integer_value(json_array_get(a->value, i)))) return false;
    }
    for (const struct access *push = k->at; push < k->at + k->count; push++) {
        if (push->verb != ACCESS_PUSH || !push->is_ok) continue;
        const struct access *taker = taker_of(k, push->number, NULL);
        if (taker != NULL && !order_check(k, push, taker)) return false;
        if (taker == NULL && k->final != NULL && push->ret < k->final->call && ++missing > unknown_pops)
            return invariant_broken(k, k->final, push,
                                    "%lld is lost: %u acknowledged elements are missing, and %u pops "
                                    "have no outcome",
                                    (long long)push->number, missing, unknown_pops);
    }
    return true;
}
