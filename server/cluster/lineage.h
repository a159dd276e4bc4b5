#ifndef SERVER_CLUSTER_LINEAGE_H
#define SERVER_CLUSTER_LINEAGE_H
#include "server/core/node.h"

/* What a node must remember about its cluster without a quorum: who founded it (bootstrap.h) and its feature level
 * (upgrade.h). It is kept in the file `lineage`, little-endian, replaced whole:
 *
 *    0  8 B  magic "kvlinea\n"
 *    8  u32  format
 *   12  u32  feature level; 0: unknown
 *   16  u16  enum lineage_role
 *   18  u16  partitions that `default` is founded with; 0: eight, or not decided (bootstrap.h)
 *   20  u32  number of founders
 *   24  ..   for each: u32 node id, u64 store id
 *       u64  XXH3-64 over all before
 *
 * A missing or damaged file reads as all zeros, which is safe: the node learns the level again and lets nobody found. */
enum lineage_role {
    LINEAGE_MEMBER,    /* it may have missed founders */
    LINEAGE_CANDIDATE, /* started with --bootstrap; its first replicas are not durable yet */
    LINEAGE_FOUNDER
};

struct lineage_record {
    uint32_t feature_level;
    enum lineage_role role;
    uint32_t partitions;
    uint32_t founder_count;
    struct {
        uint32_t node;
        uint64_t store;
    } founders[KV_NODES_MAX]; /* append only */
};

struct lineage { /* worker.lineage */
    struct lineage_record now, durable;
    uint64_t majority_ns; /* bootstrap.c: since when a majority agrees; 0: it does not */
    bool is_marking;      /* bootstrap.c: store_mark_original() was called */
    bool needs_all;       /* bootstrap.c: bootstrap_require_all() was called */
    bool is_first_start, is_suspect;       /* accident.c */
    bool has_had_peers, is_proven;         /* accident.c */
    uint64_t disputed_until_ns, report_ns; /* accident.c */
    uint32_t left_out_count, left_out[KV_NODES_MAX]; /* upgrade.c: by the latest request to finalize */
    /* private */
    struct worker *w;
    struct lineage_record saving;
    struct disk_request save;
    enum kv_err save_err;
    uint64_t retry_ns;
    bool is_saving;
};

/* Blocking. KV_NOT_FOUND; KV_CORRUPT; KV_VERSION: a later program wrote it; or the disk's error. */
enum kv_err lineage_read(struct disk *d, struct lineage_record *out);
/* Blocking. Sets w->lineage, which free() releases. KV_NO_SPACE; KV_VERSION: a later program wrote it. Both set `why`. */
enum kv_err lineage_open(struct worker *w, char *why, size_t why_size);
/* Starts writing `now` if it differs from `durable`. Call it every tick: it also retries. */
void lineage_save(struct lineage *l);
void lineage_save_blocking(struct lineage *l);                           /* before the loop runs */
uint64_t lineage_founder(const struct lineage_record *r, uint32_t node); /* its store id; 0: none recorded */
#endif
