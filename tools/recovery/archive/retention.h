#ifndef SERVER_ARCHIVE_CLIENT_RETENTION_H
#define SERVER_ARCHIVE_CLIENT_RETENTION_H
#include "tools/recovery/archive/chunk.h"

/* What may be deleted from an archive. The object `retention` says how far back it reaches, so that every archiver
 * deletes alike. A reader holds a *lease*, the object leases/ID, which keeps the chunks from some chunk on.
 *
 * (1) A reader writes its lease before it chooses a base. An archiver looks for leases after it has stored a chunk that
 *     lists the base no more. So either the reader does not see the base, or the archiver sees the lease.
 * (2) A full store takes no such chunk. Its archiver then deletes expired chunks first, and still honours leases.
 * (3) Chunks are deleted in order, so a base is whole as long as its first chunk exists.
 * (4) Where the store refuses deletions, bases still expire, and their chunks are left to its own rules. */
#define ARCHIVE_RETENTION "retention"
#define ARCHIVE_LEASES    "leases/"
enum {
    RETENTION_DAY_MS = 24 * 3600 * 1000,
    RETENTION_KEEP_MS_DEFAULT = 7 * RETENTION_DAY_MS,
    RETENTION_BASES_MAX = ARCHIVE_BASES_MAX / 2, /* within `keep_ms`; the others are for gaps */
    ARCHIVE_LEASE_MS = 600000,
    ARCHIVE_LEASE_RENEW_MS = 60000
};

struct retention {
    uint64_t keep_ms;
    uint64_t base_every_ms; /* 0: it follows from `keep_ms` */
};
uint64_t retention_base_every_ms(struct retention r);
bool retention_is_valid(struct retention r);
enum kv_err retention_read(struct archive_link *l, struct retention *out); /* KV_NOT_FOUND, KV_CORRUPT */
enum kv_err retention_write(struct archive_link *l, struct retention r, bool replaces);
/* For an archive that stores none, as one of 0.4.0: the default, or as many days as keep all its bases. */
struct retention retention_infer(const struct archive_state *s);

/* Takes the expired bases out of the state. The newest base that is ready stays. While a keyspace is omitted, the
 * bases of earlier generations stay too, since they may hold its last copy. */
void retention_expire(struct archive_state *s, struct retention r, uint64_t now_ms);
/* Deletes a few of the chunks before the state's first base, and raises `oldest`. A pack goes with its last chunk.
 * KV_BUSY: a lease keeps them. It does nothing while the store refuses deletions. */
enum kv_err retention_delete(struct archive_link *l, struct archive_state *s, uint64_t now_ms);
bool retention_has_deletions(const struct archive_state *s);
/* An archiver that has stalled may have created chunks, up to `last_written`, where its successor had deleted them.
 * It calls this when it learns of the successor, to delete them again. Chunks that a lease keeps stay. */
enum kv_err retention_delete_strays(struct archive_link *l, uint64_t last_written, uint64_t now_ms);

struct archive_lease {
    char name[ARCHIVE_NAME_BYTES];
    uint64_t first; /* the first chunk that it keeps */
};
/* Prepares a lease on all the bases of that state, which keeps later bases too. */
struct archive_lease archive_lease_make(const struct archive_state *s, uint64_t random);
/* Takes or renews the lease for ARCHIVE_LEASE_MS. After taking it, the caller must read the newest chunk again. */
enum kv_err archive_lease_write(struct archive_link *l, const struct archive_lease *lease, uint64_t now_ms);
enum kv_err archive_is_leased(struct archive_link *l, uint64_t now_ms, bool *is_leased); /* by any reader */
#endif
