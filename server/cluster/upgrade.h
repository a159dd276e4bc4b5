#ifndef SERVER_CLUSTER_UPGRADE_H
#define SERVER_CLUSTER_UPGRADE_H
#include "client/wire/hello.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/net/peer_codec.h"
#include "server/core/feature.h"

/* Raises the cluster's feature level (docs/guide/upgrading.md). Each node has four numbers, none of which ever falls:
 *
 *   supported  the highest level its program knows; sent in the handshake
 *   floor      it refuses nodes that support less; `kvctl upgrade finalize` raises it on one node
 *   prepared   the floor, once its store durably has a format that older programs refuse; sent in heartbeats
 *   level      what it may write; sent in heartbeats
 *
 * (1) A node raises its floor to what any peer has prepared.
 * (2) A node raises its level once a peer has reached it, or all nodes have prepared it but the removed ones and those
 *     that the operator leaves out. Nobody admits these until they support it.
 * Both conditions stay true once they hold. So they need no consensus, and an interrupted upgrade finishes by itself.
 *
 * (3) An empty node assumes no level, since its peers would adopt it and lose their rollback. Until it has heard one it
 *     stores no replica. It stays out of a cluster below FEATURE_LEVEL_OLDEST. */
#define UPGRADE_OUTDATED_TEXT                                                                                          \
    "the cluster is below feature level 6, which kvd " KVD_VERSION " needs; next: run kvd " KV_FEATURE_OLDEST_RELEASE  \
    " on all nodes, and kvctl upgrade finalize"

void upgrade_open(struct worker *w); /* after lineage_open() */
void upgrade_tick(struct worker *w);

/* The lowest level among this node and its connected peers, which rise at different moments. */
uint32_t upgrade_level_in_reach(const struct worker *w);

void upgrade_fill_beat(const struct worker *w, struct peer_beat *beat);
/* KV_VERSION, with `why`: a node, or one that asks to join, supports less than the floor. */
enum kv_err upgrade_admit(const struct worker *w, const struct hello *peer, char why[HELLO_MISMATCH_BYTES]);
/* Begins to finalize without the nodes of these ids; idempotent. KV_CONDITION: one of them runs, or another node is
 * unreachable or too old. KV_NOT_FOUND: an id is no node's. Both set `why`. */
enum kv_err upgrade_finalize(struct worker *w, const struct kv_slice *left_out, uint32_t count, char *why,
                             size_t why_size);
#endif
