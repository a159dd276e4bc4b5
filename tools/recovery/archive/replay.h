#ifndef SERVER_ARCHIVE_CLIENT_REPLAY_H
#define SERVER_ARCHIVE_CLIENT_REPLAY_H
#include "tools/recovery/archive/chunk.h"
#include "tools/recovery/archive/loader.h"
#include "tools/recovery/archive/rows.h"

/* Brings keyspaces of a cluster to a moment of an archive:
 *
 *     replay_begin(&r, base);
 *     replay_plan(&r, moment);        reads the chunks and the catalog, and changes nothing
 *     loader_open, loader_add_target and loader_clear, for the keyspaces of replay_keyspaces() that are wanted
 *     replay_load(&r);
 *     replay_settle(&r);
 *     loader_announce(&r.loader, HOLD_RELEASED);
 *
 * A standby repeats the plan and the load with later moments before it settles. Locks never reach the cluster: the
 * replay keeps them, and ends the transactions that are open at the moment as recovery would. */
struct replay_pass { /* over the chunks */
    uint64_t next;
    struct kv_buf later;  /* frames that have been read, and are after the moment */
    uint64_t later_first; /* the chunk of the first of them */
};

struct replay {
    /* in */
    struct archive_link *link;
    struct loader loader;
    bool goes_on;        /* later moments will follow */
    uint64_t sends_from; /* the cluster has the changes of the chunks before it already */
    uint64_t horizon;    /* a plan reads on up to this chunk for the changes of lagging keyspaces */
    /* Optional: a plan shows it each change of a key up to the moment. */
    void (*survey)(struct replay *r, uint32_t keyspace, const struct store_op *op);
    enum kv_err (*before_chunk)(struct replay *r); /* Optional. A plan and a load call it for each chunk. */
    /* out */
    struct archive_base base;
    uint64_t moment_ms;
    struct archive_rows catalog; /* its rows of STORE_DATA at the moment */
    /* private */
    struct archive_chunk chunk;
    struct archive_base root;   /* `base`, or the base that this restart point follows */
    uint64_t resumed_at;        /* the position of replay_resume() */
    struct archive_lags lags;   /* as of the chunk `last` */
    uint64_t last, complete_ms; /* the first chunk that completes the moment, and up to when it does */
    uint64_t last_hash;         /* the first bytes of that chunk's hash */
    uint64_t looked;            /* no chunk before it completes a later moment */
    struct replay_pass plan, load;
    struct archive_rows locks;
    struct archive_rows held; /* ranges, as key and value, into which the source was itself replaying an archive */
    struct kv_buf dropped;    /* struct replay_drop */
    struct kv_buf followed;   /* the ids of the keyspaces whose streams the chunk `last` has */
    struct kv_buf omitted;    /* the ids of those that it omits */
    uint32_t keyspace_next;   /* no keyspace of the catalog has had this id or a higher one */
};

void replay_begin(struct replay *r, const struct archive_base *base); /* also to begin again */
/* Begins for a cluster that has the changes before `position`, a replay_position() from that base, at the latest
 * restart point from which the moment can be reached. */
enum kv_err replay_resume(struct replay *r, struct archive_base base, uint64_t position, uint64_t moment_ms);
void replay_close(struct replay *r);
/* The base must cover the moment. KV_CORRUPT: a chunk is missing or damaged. */
enum kv_err replay_plan(struct replay *r, uint64_t moment_ms);
/* The latest moment of its generation in the next chunks, or else the present one. *has_ended: another has begun. */
enum kv_err replay_look_ahead(struct replay *r, uint64_t *moment_ms, bool *has_ended);

/* The moment that the keyspace gets. It is before the planned one if the keyspace lags. */
uint64_t replay_moment_of(const struct replay *r, uint32_t keyspace);
/* The value of a row of the catalog, by its user key. False: there is none. */
bool replay_catalog_get(const struct replay *r, struct kv_slice key, struct kv_slice *value);
/* The keyspaces at the moment, `default` first, in the arena. */
enum kv_err replay_keyspaces(struct replay *r, struct kv_arena *arena, struct kv_keyspace **list, uint32_t *count);
/* Also lists the hidden keyspaces that the archive follows. */
enum kv_err replay_keyspaces_all(struct replay *r, struct kv_arena *arena, struct kv_keyspace **list, uint32_t *count);
/* True if the keyspace was dropped with only its changes up to *last_ms archived, which is before the moment.
 * *last_ms is 0 if the archiver never saw it. */
bool replay_lacks(const struct replay *r, uint32_t keyspace, uint64_t *last_ms);
/* True if the keyspace was unavailable while the base was taken, so that the replay has none of its rows. */
bool replay_omits(const struct replay *r, uint32_t keyspace);
/* True if a restore held some partition of the keyspace at the moment, so that the partition took no writes. */
bool replay_has_hold(const struct replay *r, uint32_t keyspace);

/* The next two are in replay_restores.c. */
/* True if a restore had left the keyspace's rows incomplete at the moment, or if the keyspace is omitted. A load leaves
 * it hidden. */
bool replay_is_held(const struct replay *r, uint32_t keyspace);
/* True if the AP keyspace `k` is the one that had its name and the id `earlier`, or has replaced that one through
 * restores, each of which gives the name a new id. */
bool replay_continues(const struct replay *r, uint32_t earlier, const struct kv_keyspace *k);

enum kv_err replay_load(struct replay *r);
uint64_t replay_position(const struct replay *r); /* after a load: what `sends_from` may be in a later process */
/* Settling has two parts. The first gives committed transactions all their effects, and later moments may follow it.
 * The second deletes the rows that open large commands have staged. */
enum kv_err replay_settle(struct replay *r);
enum kv_err replay_finish_commits(struct replay *r);
enum kv_err replay_abort_staged(struct replay *r);
#endif
