#include "tools/check/txn_impl.h"
#include <stdlib.h>

/* The version order of each key, and the anomalies that need no cycle.
 * (1) Lists only grow, so every read of a key is a prefix of the longest one, which gives the order of its appends.
 * (2) An indeterminate transaction committed if one of its appends was read. Otherwise it counts as aborted, which
 *     can only remove constraints. */

struct finding {
    const char *anomaly;
    const struct txn_step *read, *other; /* T1 and T2 of the report; `other` may be NULL */
    const char *verb;                    /* "T1's read of KEY <verb> ELEMENT<rest>" */
    const json_t *element;
    const char *rest;
};

static bool report(struct txn_analysis *a, struct finding f)
{
    struct check_result *r = a->result;
    r->ops = calloc(2, sizeof *r->ops);
    if (r->ops == NULL) return txn_out_of_memory(a);
    r->verdict = CHECK_VIOLATION;
    r->anomaly = f.anomaly;
    r->ops[r->op_count++] = f.read->txn;
    if (f.other != NULL && f.other->txn != f.read->txn) r->ops[r->op_count++] = f.other->txn;
    snprintf(r->why, sizeof r->why, "T1's read of %s %s %s%s", txn_quote(f.read->key->name).text, f.verb,
             txn_quote(f.element).text, f.rest);
    return false;
}

static bool order_infer(struct txn_analysis *a, struct txn_key *key)
{
    const struct txn_step *read = key->longest_read;
    key->order = calloc(key->order_size + 1, sizeof *key->order);
    if (key->order == NULL) return txn_out_of_memory(a);
    for (size_t i = 0; i < key->order_size; i++) {
        const json_t *element = json_array_get(read->value, i);
        struct txn_step *append;
        if (!txn_find_append(a, key, element, &append)) return false;
        if (append == NULL)
            return report(a, (struct finding){"garbage-read", read, NULL, "has", element, ", which nobody appended"});
        if (a->history->ops[append->txn].outcome == HISTORY_FAIL)
            return report(a, (struct finding){"G1a", read, append, "has", element, " from T2, which failed"});
        if (append->is_observed)
            return report(a, (struct finding){"duplicate-element", read, append, "has", element, " twice"});
        if (append->own_previous != NULL && !append->own_previous->is_observed)
            return report(a, (struct finding){"torn-write", read, append, "has", element,
                                              ", but not after the previous append of the same transaction"});
        append->is_observed = true;
        a->committed[append->txn] = true;
        key->order[i] = append;
    }
    return true;
}

static bool read_check(struct txn_analysis *a, struct txn_step *read)
{
    const struct txn_key *key = read->key;
    size_t size = json_array_size(read->value);
    assert(key->order != NULL && size <= key->order_size);
    for (size_t i = 0; i < size; i++) {
        const json_t *element = json_array_get(read->value, i);
        if (json_equal(element, key->order[i]->value)) continue;
        return report(a, (struct finding){"incompatible-order", read, key->longest_read, "has", element,
                                          " where another read has a different element"});
    }
    for (const struct txn_step *own = read->own_previous; own != NULL; own = own->own_previous, size--) {
        if (size > 0 && key->order[size - 1] == own) continue;
        return report(a,
                      (struct finding){"internal", read, NULL, "lacks its own append of", own->value, " at the end"});
    }
    read->snapshot_size = size;
    if (size == 0) return true;
    const struct txn_step *last = key->order[size - 1];
    if (last->txn == read->txn)
        return report(a, (struct finding){"internal", read, NULL, "has", last->value, " before T1 appends it"});
    if (last->is_intermediate)
        return report(a, (struct finding){"G1b", read, last, "stops at", last->value, ", amid the appends of T2"});
    return true;
}

void txn_check(const struct history *h, enum check_order order, bool *judged, struct check_result *out)
{
    uint32_t first = 0;
    while (first < h->op_count && h->ops[first].f != HISTORY_TXN) first++;
    *out = (struct check_result){.verdict = CHECK_VALID};
    if (first == h->op_count) return;
    out->model = CHECK_LIST;
    out->key = h->ops[first].key;

    struct txn_analysis a = {.history = h, .order = order, .result = out};
    bool good = txn_parse(&a, judged);
    for (uint32_t i = 0; good && i < a.key_count; i++) good = order_infer(&a, &a.keys[i]);
    for (uint32_t i = 0; good && i < a.step_count; i++) good = !a.steps[i].is_read || read_check(&a, &a.steps[i]);
    good = good && txn_check_cycles(&a);
    assert(good == (out->verdict == CHECK_VALID));
    out->keys = a.key_count;

    for (uint32_t i = 0; i < a.key_count; i++) free(a.keys[i].order);
    free(a.steps);
    free(a.keys);
    free(a.committed);
    json_decref(a.key_index);
    json_decref(a.append_index);
}
