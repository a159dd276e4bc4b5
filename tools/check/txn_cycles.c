#include "tools/check/graph.h"
#include "tools/check/txn_impl.h"
#include <stdlib.h>

/* The dependency graph of the committed transactions. An edge says that one must be serialized before another, so a
 * cycle proves that no serial order exists. The label of an edge is the index of the append that causes it.
 *
 * Junctions keep the number of edges linear: one for each transaction leads to all that were invoked from then on,
 * and one for each key leads to the writers of its unobserved appends. */
enum dependency {
    WW = 1,
    WR = 2,
    RW = 4,
    REALTIME = 8,
    CONNECTION = 16,
    EVERY_DEPENDENCY = WW | WR | RW | REALTIME | CONNECTION
};

struct builder {
    struct txn_analysis *analysis;
    struct graph graph;
};

static void depend(struct builder *b, uint32_t from, uint32_t to, enum dependency kind, const struct txn_step *append)
{
    uint32_t label = append == NULL ? GRAPH_NONE : (uint32_t)(append - b->analysis->steps);
    graph_add(&b->graph, (struct graph_edge){.from = from, .to = to, .kind = kind, .label = label});
}

static uint32_t key_junction(const struct txn_analysis *a, const struct txn_key *key)
{
    return 2 * a->history->op_count + (uint32_t)(key - a->keys);
}

static uint32_t first_invoked_after(const struct history *h, uint32_t event)
{
    uint32_t low = 0, high = h->op_count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (h->ops[middle].call < event) low = middle + 1;
        else high = middle;
    }
    return low;
}

/* An indeterminate transaction never returns, so no real-time edge leaves it. */
static void add_realtime(struct builder *b)
{
    const struct history *h = b->analysis->history;
    uint32_t count = h->op_count;
    for (uint32_t txn = 0; txn < count; txn++) {
        if (txn + 1 < count) depend(b, count + txn, count + txn + 1, REALTIME, NULL);
        if (!b->analysis->committed[txn]) continue;
        depend(b, count + txn, txn, REALTIME, NULL);
        uint32_t later = first_invoked_after(h, h->ops[txn].ret);
        if (later < count) depend(b, txn, count + later, REALTIME, NULL);
    }
}

static void add_connection(void *builder, uint32_t earlier, uint32_t later)
{
    depend(builder, earlier, later, CONNECTION, NULL);
}

static void precede_unobserved(struct builder *b, uint32_t from, const struct txn_key *key, enum dependency kind)
{
    for (const struct txn_step *append = key->unobserved; append != NULL; append = append->next_unobserved)
        depend(b, from, append->txn, kind, append);
}

/* A read precedes the first append it missed. If it returned the whole order, it precedes all unobserved appends.
 * `own` is the reader's next append to the key, or NULL. */
static void add_anti_dependency(struct builder *b, const struct txn_step *read, const struct txn_step *own)
{
    struct txn_key *key = read->key;
    if (read->snapshot_size < key->order_size) {
        const struct txn_step *missed = key->order[read->snapshot_size];
        depend(b, read->txn, missed->txn, RW, missed);
    } else if (own == NULL) {
        depend(b, read->txn, key_junction(b->analysis, key), RW, NULL);
    } else if (key->modifier == NULL) {
        key->modifier = own; /* the junction would lead back to the reader itself */
        precede_unobserved(b, read->txn, key, RW);
    } else {
        depend(b, read->txn, key->modifier->txn, RW, key->modifier); /* a lost update: this closes a cycle */
    }
}

static void add_anti_dependencies(struct builder *b)
{
    struct txn_analysis *a = b->analysis;
    for (uint32_t i = 0; i < a->key_count; i++) {
        precede_unobserved(b, key_junction(a, &a->keys[i]), &a->keys[i], RW);
        a->keys[i].latest_append = NULL;
    }
    for (uint32_t i = a->step_count; i-- > 0;) {
        struct txn_step *step = &a->steps[i], *next = step->key->latest_append;
        if (step->is_read) add_anti_dependency(b, step, next != NULL && next->txn == step->txn ? next : NULL);
        else step->key->latest_append = step;
    }
}

/* Stronger dependencies are added later, so that a cycle prefers them. */
static void build(struct builder *b)
{
    struct txn_analysis *a = b->analysis;
    for (uint32_t i = 0; i < a->step_count; i++) {
        struct txn_step *append = &a->steps[i];
        if (append->is_read || append->is_observed || !a->committed[append->txn]) continue;
        append->next_unobserved = append->key->unobserved;
        append->key->unobserved = append;
    }
    if (!txn_connection_order(a, add_connection, b)) b->graph.failed = true;
    add_realtime(b);
    add_anti_dependencies(b);
    for (uint32_t i = 0; i < a->step_count; i++) {
        const struct txn_step *read = &a->steps[i];
        if (!read->is_read || read->snapshot_size == 0) continue;
        const struct txn_step *append = read->key->order[read->snapshot_size - 1];
        depend(b, append->txn, read->txn, WR, append);
    }
    for (uint32_t k = 0; k < a->key_count; k++) {
        const struct txn_key *key = &a->keys[k];
        for (size_t i = 1; i < key->order_size; i++)
            depend(b, key->order[i - 1]->txn, key->order[i]->txn, WW, key->order[i]);
        if (key->order_size > 0) precede_unobserved(b, key->order[key->order_size - 1]->txn, key, WW);
    }
}

/* Adya's names, as Jepsen reports them. */
static const char *anomaly_of(const struct graph_edge *cycle, uint32_t length)
{
    uint32_t kinds = 0, anti_dependencies = 0;
    for (uint32_t i = 0; i < length; i++) {
        kinds |= cycle[i].kind;
        anti_dependencies += cycle[i].kind == RW;
    }
    static const char *const names[][3] = {{"G0", "G0-realtime", "G0-connection"},
                                           {"G1c", "G1c-realtime", "G1c-connection"},
                                           {"G-single", "G-single-realtime", "G-single-connection"},
                                           {"G2-item", "G2-item-realtime", "G2-item-connection"}};
    uint32_t row = anti_dependencies > 1 ? 3 : anti_dependencies == 1 ? 2 : (kinds & WR) != 0;
    return names[row][(kinds & CONNECTION) != 0 ? 2 : (kinds & REALTIME) != 0];
}

/* `from` and `to` are the numbers of the two transactions in the report. */
static void explain(const struct txn_analysis *a, struct graph_edge edge, uint32_t from, uint32_t to,
                    struct check_edge *out)
{
    if (edge.kind == REALTIME) {
        out->kind = "realtime";
        snprintf(out->why, sizeof out->why, "T%u completed before T%u was invoked", from, to);
        return;
    }
    if (edge.kind == CONNECTION) {
        out->kind = "connection";
        snprintf(out->why, sizeof out->why, "T%u was sent before T%u on connection %lld", from, to,
                 (long long)a->history->ops[edge.from].connection);
        return;
    }
    const struct txn_step *append = &a->steps[edge.label];
    struct txn_quoted key = txn_quote(append->key->name), element = txn_quote(append->value);
    if (edge.kind == WW) {
        out->kind = "ww";
        snprintf(out->why, sizeof out->why, "T%u appended %s to %s after T%u's append", to, element.text, key.text,
                 from);
    } else if (edge.kind == WR) {
        out->kind = "wr";
        snprintf(out->why, sizeof out->why, "T%u read T%u's append of %s to %s", to, from, element.text, key.text);
    } else {
        out->kind = "rw";
        snprintf(out->why, sizeof out->why, "T%u missed T%u's append of %s to %s", from, to, element.text, key.text);
    }
}

static bool report(struct txn_analysis *a, const struct graph_edge *cycle, uint32_t length)
{
    struct check_result *r = a->result;
    r->ops = calloc(length, sizeof *r->ops);
    r->cycle = calloc(length, sizeof *r->cycle);
    if (r->ops == NULL || r->cycle == NULL) {
        check_result_free(r);
        return txn_out_of_memory(a);
    }
    uint32_t earliest = 0;
    for (uint32_t i = 1; i < length; i++)
        if (cycle[i].from < cycle[earliest].from) earliest = i;
    for (uint32_t i = 0; i < length; i++) {
        struct graph_edge edge = cycle[(earliest + i) % length];
        r->ops[r->op_count++] = edge.from;
        explain(a, edge, i + 1, (i + 1) % length + 1, &r->cycle[i]);
    }
    r->verdict = CHECK_VIOLATION;
    r->anomaly = anomaly_of(cycle, length);
    snprintf(r->why, sizeof r->why, "a cycle of %u transactions, each of which must precede the next", length);
    return false;
}

bool txn_check_cycles(struct txn_analysis *a)
{
    /* The fewer kinds of edges a cycle needs, the weaker the isolation level that it already violates. */
    static const uint32_t subgraphs[] = {WW,
                                         WW | WR,
                                         WW | WR | RW,
                                         WW | REALTIME,
                                         WW | WR | REALTIME,
                                         WW | WR | RW | REALTIME,
                                         WW | WR | RW | CONNECTION};
    uint32_t count = a->history->op_count;
    struct graph_edge *cycle = calloc(count, sizeof *cycle);
    if (cycle == NULL) return txn_out_of_memory(a);
    struct builder b = {.analysis = a};
    graph_init(&b.graph, 2 * count + a->key_count, count);
    build(&b);
    uint32_t length = graph_find_cycle(&b.graph, EVERY_DEPENDENCY, cycle);
    for (size_t i = 0; length > 0 && i < sizeof subgraphs / sizeof subgraphs[0]; i++) {
        uint32_t found = graph_find_cycle(&b.graph, subgraphs[i], cycle);
        if (found == 0) continue;
        length = found;
        break;
    }
    bool good = true;
    if (length > 0) good = report(a, cycle, length);
    else if (b.graph.failed) good = txn_out_of_memory(a);
    graph_free(&b.graph);
    free(cycle);
    return good;
}
