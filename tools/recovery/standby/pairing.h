#ifndef RECOVERY_STANDBY_PAIRING_H
#define RECOVERY_STANDBY_PAIRING_H
#include "tools/recovery/standby/role_row.h"

/* Lets a promotion ask the primary directly whether it takes writes, and fence it. The sites learn of each other
 * through two objects of the archive:
 *
 *   timelines/N.nodes   the addresses and keys of the nodes of timeline N, and the standbys' keys that they accept
 *   standbys/N          the public key of a standby that wants to be accepted
 *
 * (1) The key that may ask stands in the first object, so every reader of the archive has it.
 * (2) A key that may fence is a standby's secret. Having it accepted takes the right to write to the archive.
 * (3) The primary accepts both kinds by ACCESS_STANDBY_KEY, and forgets them when its timeline ends.
 * (4) A standby keeps its secret and the primary's addresses in ARCHIVE_ROLE_PAIRING, so it can fence without the
 *     archive. That row is never archived. */
enum { PAIRING_KEYS_MAX = 16 };

/* ---- the primary's side ---- */

/* Accepts the key in standbys/N, and writes timelines/N.nodes. *digest begins as 0, and spares repeating that work. */
enum kv_err pairing_publish(struct archive_link *l, const uint8_t id[ARCHIVE_ID_BYTES], uint32_t timeline,
                            uint64_t *digest);
enum kv_err pairing_revoke(struct archive_link *l); /* Makes the cluster forget all keys of standbys. */

/* ---- the standby's side ---- */

struct pairing {
    struct kv_buf bytes; /* It holds the secret key, and then the last timelines/N.nodes that was read. */
    bool is_stored;      /* The cluster's row has these bytes. */
    bool is_current;     /* The last refresh has found the addresses of its timeline. */
    bool is_read_only;   /* The archive has refused the key for lack of a right. */
};
/* Reads the cluster's row, or makes a secret. */
enum kv_err pairing_open(struct archive_link *l, struct pairing *p);
void pairing_close(struct pairing *p);
/* Reads the addresses of that timeline. A failure of the store is no error, and the earlier addresses then stay. */
enum kv_err pairing_refresh(struct archive_link *l, struct pairing *p, uint32_t timeline);
/* Refreshes, and offers the key unless it is accepted. With `waits`, it gives the archiver time to accept the key. */
enum kv_err pairing_enroll(struct archive_link *l, struct pairing *p, uint32_t timeline, bool waits);
bool pairing_is_accepted(const struct pairing *p); /* by the primary whose addresses it has */
enum kv_err pairing_store(struct archive_link *l, struct pairing *p, struct role_row *row);

enum primary_state : uint8_t {
    PRIMARY_UNASKED,
    PRIMARY_UNKNOWN, /* Its addresses are not known. */
    PRIMARY_UNREACHABLE,
    PRIMARY_REFUSES_KEY, /* Its nodes answer, but have no record of this timeline, or run release 0.5.0. */
    PRIMARY_NO_MAJORITY, /* Its nodes answer, but its partition 0 does not. */
    PRIMARY_RUNS,
    PRIMARY_YIELDS,  /* It has stopped its writes for a switchover, and may resume them. */
    PRIMARY_BEGINS,  /* Its own promotion has begun, and may finish at any time. */
    PRIMARY_STOPPED, /* It is fenced, demoted or a standby. */
};
/* These two set *state, and fail only for a cause on this side. */
enum kv_err pairing_ask(struct archive_link *l, const struct pairing *p, enum primary_state *state);
/* Makes the primary read-only, and waits a few seconds for its partitions to close. */
enum kv_err pairing_fence(struct archive_link *l, const struct pairing *p, enum primary_state *state);
#endif
