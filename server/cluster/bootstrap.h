#ifndef SERVER_CLUSTER_BOOTSTRAP_H
#define SERVER_CLUSTER_BOOTSTRAP_H
#include "client/wire/hello.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/net/peer_codec.h"

/* Decides whether an empty node that was started with --bootstrap founds the cluster.
 *
 * Founders create their replicas under fixed ids. A node that did so twice would vote without the entries it had
 * acknowledged (R4), and an empty directory cannot tell a first start from a lost disk. So the node asks its peers:
 * (1) Every node durably records the first store id under which each peer asked to found, and repeats it in heartbeats.
 * (2) A candidate founds once a majority, itself included, has recorded its store id and no reachable peer objects.
 * (3) After one objection it goes on as if started without the flag, and its replicas are rebuilt under new ids.
 * (4) A node refuses links to a peer that founded a second time while nobody could object.
 * (5) Founders must describe the partitions alike. A node decides on their number, durably, as it first records a
 *     founder or founds, and records only candidates that ask for the same. Any two majorities share such a node. */

void bootstrap_open(struct worker *w);                  /* blocking, after lineage_open(); sets w->awaits_bootstrap */
bool bootstrap_tick(struct worker *w, uint64_t now_ns); /* true, once: create the first replicas now */
uint32_t bootstrap_partitions(const struct worker *w);  /* of `default`, by (5) */
/* Makes (2) need all founders. It is for pods, where no operator has checked that the absent founder is empty. */
void bootstrap_require_all(struct worker *w);
/* True if this node waits for all founders, and will not get them, because one has another cluster id or key. */
bool bootstrap_is_refused(const struct worker *w);
void bootstrap_fill_beat(const struct worker *w, uint32_t to, struct peer_beat *beat);
/* Why an empty node that knows no partition cannot serve, and what to do about it. Static. */
const char *bootstrap_advice(const struct worker *w);
/* KV_WRONG_CLUSTER, with `why`, by (4). */
enum kv_err bootstrap_admit(const struct worker *w, const struct hello *peer, char why[HELLO_MISMATCH_BYTES]);
#endif
