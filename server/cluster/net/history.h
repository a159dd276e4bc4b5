#ifndef SERVER_NET_HISTORY_H
#define SERVER_NET_HISTORY_H
#include "server/core/node.h"

/* Finds out that a data directory is an older copy, as Raft finds out that two logs differ.
 *
 * A *run* is one process on the directory, and a *position* is the number of a batch of the shared log. The directory
 * lists the position at which each of its latest runs began. A *mark* is a durable position and the run that wrote it.
 * Heartbeats carry the sender's mark. The receiver keeps the latest, and shows it to any process that dials it as that
 * node (admission.h).
 *
 * (1) A directory that does not contain a mark of its node has lost synced writes, or was copied before them.
 * (2) Such a directory tells no mark until it has durably noted what it may lack. So a restart does not hide that.
 * (3) It then raises its *epoch*. Marks of lower epochs are of the abandoned history, and prove nothing any more.
 * (4) Marks of another birthmark are not compared: descriptors tell such directories apart.
 *
 * The file `history` is little-endian, and replaced whole. A missing or damaged one only loses evidence.
 *
 *    0  8 B  magic "kvhisto\n"
 *    8  u32  epoch
 *   12  u16  number of runs, u16 number of marks
 *   16  ..   for each run: u64 id, u64 the last position before it
 *       ..   for each mark: u32 node, u64 hash of its address in cluster.nodes, the mark
 *       u64  XXH3-64 over all before */
struct history_mark { /* encoded in this order; all zero: none */
    uint64_t birthmark, run, position;
    uint64_t address; /* hash of the one that the run advertised; 0: the node may be anywhere */
    uint32_t epoch;
    uint64_t seal; /* only the node can make it, and only its peers learn it */
};
enum { HISTORY_MARK_BYTES = 44 };
void history_mark_encode(const struct history_mark *m, uint8_t out[HISTORY_MARK_BYTES]);
struct history_mark history_mark_decode(struct kv_slice bytes); /* none, unless it has that size */

struct history;
/* Blocking, once the store is open. NULL: out of memory. free() releases it after the disk is drained. */
struct history *history_open(struct worker *w, uint64_t run);
void history_tick(struct history *h, uint64_t now_ns); /* saves it when that is due */
void history_save_soon(struct history *h);             /* a link has ended, so its mark may be the last one */
void history_stop(struct history *h);                  /* begins to save it, if it has changed */

/* ---- as a witness of other nodes ---- */
void history_witness(struct history *h, uint32_t node, const struct history_mark *m);
/* Without an address if cluster.nodes has since been given another one for that node. */
struct history_mark history_mark_of(const struct history *h, uint32_t node);

/* Whether that node has raised its epoch since this process first had a mark of it, from the file or a heartbeat. */
bool history_saw_rollback(const struct history *h, uint32_t node);
bool history_saw_any_rollback(const struct history *h);
void history_forget_rollbacks(struct history *h);

/* ---- of this directory ---- */
struct history_mark history_own_mark(const struct history *h);
enum history_verdict {
    HISTORY_CURRENT,  /* as far as that mark shows */
    HISTORY_RESTORED, /* older, and in the place of the directory that it lags behind */
    HISTORY_COPY      /* older, and at another address: that directory may still exist */
};
enum history_verdict history_judge(const struct history *h, const struct history_mark *m);
/* This directory has never had a peer, and yet its node has given one that seal. */
bool history_is_outgrown(const struct history *h, uint64_t seal);
bool history_note_rollback(struct history *h, const struct history_mark *m); /* false: it is known already */
bool history_is_rolled_back(const struct history *h);                        /* until history_resume() */
void history_resume(struct history *h);                                      /* see (2) and (3) */
#endif
