#ifndef SIM_CLUSTER_COPY_H
#define SIM_CLUSTER_COPY_H
#include "tests/sim/cluster.h"

/* A copy of a node's data directory, such as a snapshot of its virtual machine holds. */
struct cluster_copy;
struct cluster_copy *cluster_copy_take(struct cluster *c, uint32_t node); /* between events; the node may be running */
void cluster_copy_restore(struct cluster *c, const struct cluster_copy *copy); /* the node must be down */
/* Does the same as by copying files, which the node notices. The other is like a snapshot of a disk. */
void cluster_copy_restore_files(struct cluster *c, const struct cluster_copy *copy);
void cluster_copy_free(struct cluster_copy *copy);                             /* NULL: nothing */

/* A clone is a second machine at 10.0.1.NODE, started from such a copy with the same key and configuration. If it
 * `follows_clones`, its cluster.nodes lists the clones' addresses. False: it did not start. */
bool cluster_clone_start(struct cluster *c, const struct cluster_copy *copy, bool follows_clones);
struct worker *cluster_clone_worker(const struct cluster *c, uint32_t node); /* NULL: none runs */
void cluster_clone_end(struct cluster *c, uint32_t node);                    /* if one runs */
/* Between events. A node may admit a clone while it cannot reach the original, as it would a node that has moved. That
 * clone is ended before it hears so. False: one was admitted beside a working link to the original. */
bool cluster_clones_check(struct cluster *c, char *why, size_t why_size);
#endif
