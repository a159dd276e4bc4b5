#ifndef SERVER_NODE_POD_H
#define SERVER_NODE_POD_H
#include "server/core/config.h"
#include "server/core/journal.h"

/* kvd --pod DIR: finds the place of a StatefulSet's pod in its cluster, before the node opens its data directory.
 *
 * A pod is known by its advertised name, SET-ORDINAL.DOMAIN. DIR holds these files:
 *   admin.key   an administrator's secret key, the same in all pods
 *   permit      a host name that resolves only while a new cluster may be founded
 *   pods        optional: the number of pods in the set, by default POD_COUNT_MIN
 *   zone        optional: the node's zone, unless node.zone is set
 *
 * (1) A pod with data starts from it, whether or not other pods answer. If its node was removed from the cluster, the
 *     directory is renamed, and the pod counts as empty. Nothing is deleted.
 * (2) An empty pod that reaches a formed cluster makes itself a join token. The token replaces the node that has the
 *     pod's name, if there is one.
 * (3) Otherwise the pods found a cluster by cluster/bootstrap.h, but only while the permit resolves. Every pod of the
 *     set is a founder, and must agree. So one pod that has data, or that does not answer, prevents the founding.
 *     The pods derive each other's keys from admin.key, and get the cluster's id from pod 0.
 * (4) Any other empty pod waits, since an empty volume cannot tell a new cluster from a lost one.
 * (5) A founder that another pod refuses exits, and decides again when Kubernetes restarts it. The number of pods may
 *     have changed, or the other pod may belong to a cluster. To join that, the founder renames its directory. */
constexpr uint32_t POD_COUNT_MIN = 3;

/* Completes the configuration, and blocks for as long as (4) holds. On failure `why` has one line. */
[[nodiscard]] bool pod_enroll(struct config *c, const char *directory, struct journal *journal, char *why,
                              size_t why_size);
#endif
