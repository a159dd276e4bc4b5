#ifndef SERVER_TRANSFER_H
#define SERVER_TRANSFER_H
#include "server/cluster/net/peer.h"
#include "server/replica/group/group.h"

/* Snapshots between replicas (R11): the sender exports its range into a sealed file and
 * sends it in chunks, each answered by how much the receiver holds; the receiver checks the
 * whole file, installs it and answers `installed`. A broken transfer resumes at the offset
 * the receiver reports, or starts over. */
enum { TRANSFER_CHUNK_BYTES = 512 << 10 };

/* ---- sending: transfer.c ---- */

void transfer_send(struct group *g, raft_id to);
void transfer_answered(struct worker *w, const struct peer_snapshot *s);
void transfer_tick(struct group *g, uint64_t now_ns);
void transfer_close(struct group *g);
bool transfer_active(const struct group *g, raft_id to);
bool transfer_progress(const struct group *g, raft_id to, uint64_t *sent,
                       uint64_t *total); /* bytes; false: none is on its way */
/* Receivers of the group's snapshots need its entries after this index; UINT64_MAX: there is no receiver. */
uint64_t transfer_log_floor(const struct group *g);
void transfer_drop_outbound(struct worker *w); /* at the end, once the disk is drained and before the store closes */

/* ---- receiving: transfer_inbound.c ---- */

void transfer_receive(struct worker *w, uint32_t node, const struct peer_snapshot *s); /* a chunk or an answer */
void transfer_expire_inbound(struct worker *w, uint64_t now_ns);  /* those nobody goes on with */
bool transfer_is_inbound(const struct worker *w, uint32_t group); /* one of the group's is being received */
void transfer_drop_inbound(struct worker *w);                     /* at the end: files and memory of unfinished ones */
#endif
