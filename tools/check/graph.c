#include "tools/check/graph.h"
#include <assert.h>
#include <stdlib.h>
#include <string.h>

/* A depth-first search finds a vertex on a cycle; breadth-first searches then shorten that cycle. Neither recurses:
 * a path can be as long as the history. */
enum { SHORTEN_ATTEMPTS_MAX = 16 };
enum color { UNVISITED, ON_PATH, FINISHED };

struct search {
    const struct graph *graph;
    uint32_t kinds;
    uint32_t *pending; /* stack or deque, with room for 2 * vertex_count + 1 */
    uint32_t *edge_at; /* by vertex; depth-first: the next edge to follow; breadth-first: the edge that reached it */
    uint8_t *color;
};

void graph_init(struct graph *g, uint32_t vertex_count, uint32_t junction_first)
{
    assert(0 < junction_first && junction_first <= vertex_count);
    *g = (struct graph){.vertex_count = vertex_count, .junction_first = junction_first};
    g->first_edge = malloc(vertex_count * sizeof *g->first_edge);
    g->failed = g->first_edge == NULL;
    for (uint32_t v = 0; v < vertex_count && !g->failed; v++) g->first_edge[v] = GRAPH_NONE;
}

void graph_free(struct graph *g)
{
    free(g->first_edge);
    free(g->edges);
}

void graph_add(struct graph *g, struct graph_edge edge)
{
    assert(edge.from < g->vertex_count && edge.to < g->vertex_count);
    if (g->failed || edge.from == edge.to) return;
    if (g->edge_count == g->edge_capacity) {
        uint32_t capacity = g->edge_capacity == 0 ? 64 : 2 * g->edge_capacity;
        struct graph_edge *moved = capacity > g->edge_capacity ? realloc(g->edges, capacity * sizeof *moved) : NULL;
        g->failed = moved == NULL;
        if (g->failed) return;
        g->edges = moved;
        g->edge_capacity = capacity;
    }
    edge.next = g->first_edge[edge.from];
    g->first_edge[edge.from] = g->edge_count;
    g->edges[g->edge_count++] = edge;
}

/* A vertex, not a junction, on a cycle that can be reached from `root`; or GRAPH_NONE. */
static uint32_t vertex_on_cycle(struct search *s, uint32_t root)
{
    const struct graph *g = s->graph;
    uint32_t depth = 0;
    s->pending[depth++] = root;
    while (depth > 0) {
        uint32_t v = s->pending[depth - 1];
        if (s->edge_at[v] == GRAPH_NONE) {
            s->color[v] = FINISHED;
            depth--;
            continue;
        }
        s->color[v] = ON_PATH;
        const struct graph_edge *edge = &g->edges[s->edge_at[v]];
        s->edge_at[v] = edge->next;
        if ((edge->kind & s->kinds) == 0 || s->color[edge->to] == FINISHED) continue;
        if (s->color[edge->to] == ON_PATH) {
            while (s->pending[depth - 1] >= g->junction_first) depth--;
            return s->pending[depth - 1];
        }
        s->pending[depth++] = edge->to;
    }
    return GRAPH_NONE;
}

/* The edge by which the breadth-first search reached `v`, extended backwards over junctions. */
static struct graph_edge edge_into(const struct search *s, uint32_t v)
{
    const struct graph *g = s->graph;
    struct graph_edge edge = g->edges[s->edge_at[v]];
    while (edge.from >= g->junction_first) edge.from = g->edges[s->edge_at[edge.from]].from;
    return edge;
}

/* The shortest cycle through `start`, which must lie on one. Junctions cost nothing, so they jump the queue. */
static uint32_t shortest_cycle(struct search *s, uint32_t start, struct graph_edge *cycle)
{
    const struct graph *g = s->graph;
    size_t front = g->vertex_count, back = front;
    for (uint32_t v = 0; v < g->vertex_count; v++) s->edge_at[v] = GRAPH_NONE;
    s->pending[back++] = start;
    while (s->edge_at[start] == GRAPH_NONE) {
        assert(front < back);
        for (uint32_t e = g->first_edge[s->pending[front++]]; e != GRAPH_NONE; e = g->edges[e].next) {
            uint32_t to = g->edges[e].to;
            if ((g->edges[e].kind & s->kinds) == 0 || s->edge_at[to] != GRAPH_NONE) continue;
            s->edge_at[to] = e;
            s->pending[to >= g->junction_first ? --front : back++] = to;
        }
    }
    uint32_t length = 1;
    for (uint32_t v = edge_into(s, start).from; v != start; v = edge_into(s, v).from) length++;
    for (uint32_t i = length, v = start; i-- > 0; v = cycle[i].from) cycle[i] = edge_into(s, v);
    return length;
}

uint32_t graph_find_cycle(struct graph *g, uint32_t kinds, struct graph_edge *cycle)
{
    struct search s = {.graph = g,
                       .kinds = kinds,
                       .pending = calloc(2 * (size_t)g->vertex_count + 1, sizeof *s.pending),
                       .edge_at = calloc(g->vertex_count, sizeof *s.edge_at),
                       .color = calloc(g->vertex_count, sizeof *s.color)};
    uint32_t length = 0, start = GRAPH_NONE;
    if (s.pending == NULL || s.edge_at == NULL || s.color == NULL) g->failed = true;
    if (g->failed) goto out;
    memcpy(s.edge_at, g->first_edge, g->vertex_count * sizeof *s.edge_at);
    for (uint32_t v = 0; v < g->junction_first && start == GRAPH_NONE; v++) start = vertex_on_cycle(&s, v);
    if (start == GRAPH_NONE) goto out;
    length = shortest_cycle(&s, start, cycle);
    /* Another vertex of the cycle may lie on a shorter one. */
    for (uint32_t i = 0; i < SHORTEN_ATTEMPTS_MAX && length > 2; i++) length = shortest_cycle(&s, cycle[0].to, cycle);
out:
    free(s.pending);
    free(s.edge_at);
    free(s.color);
    return length;
}
