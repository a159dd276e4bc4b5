#ifndef CHECK_GRAPH_H
#define CHECK_GRAPH_H
#include <stdbool.h>
#include <stdint.h>

/* A directed graph with typed edges, and a search for short cycles in it.
 *
 * Vertices from `junction_first` on are junctions. A junction joins m vertices to n others with m + n edges, and does
 * not count towards the length of a cycle. Junctions must not form a cycle among themselves. */
#define GRAPH_NONE UINT32_MAX

struct graph_edge {
    uint32_t from, to;
    uint32_t kind;  /* one bit */
    uint32_t label; /* the caller's */
    uint32_t next;  /* private: the next edge out of `from` */
};

struct graph {
    uint32_t vertex_count, junction_first;
    uint32_t *first_edge; /* by vertex */
    struct graph_edge *edges;
    uint32_t edge_count, edge_capacity;
    bool failed; /* memory ran out; later calls do nothing */
};

void graph_init(struct graph *g, uint32_t vertex_count, uint32_t junction_first);
void graph_free(struct graph *g);

/* Ignores an edge from a vertex to itself. Of parallel edges, a cycle uses the one added last. */
void graph_add(struct graph *g, struct graph_edge edge);

/* Looks for a cycle among the edges whose kind is in `kinds`, in linear time. Returns its length, or 0 if there is
 * none or g->failed; then `cycle` is untouched. It needs room for junction_first edges. A path through junctions
 * becomes one edge, with the kind and label of its last part. */
uint32_t graph_find_cycle(struct graph *g, uint32_t kinds, struct graph_edge *cycle);
#endif
