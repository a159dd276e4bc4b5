#ifndef SERVER_QUORUM_SUMMARY_H
#define SERVER_QUORUM_SUMMARY_H
#include "client/base/buf.h"
#include "client/base/key.h"

/* Hashes of this node's AP rows by key range, which repair compares before it reads any row. They are kept in memory.
 *
 * A bucket begins at each stored key whose hash ends in at least `bits` zero bits. Nodes with the same rows thus have
 * the same buckets, in every kind of keyspace and whatever the partitions are. `bits` grows to keep their number within
 * `buckets_max`; the boundaries for more bits are a subset of those for fewer.
 *
 * (1) The hash of a known bucket is the XOR of ap_row_hash() over its rows, in memtables and checkpoint alike.
 * (2) A bucket that must be divided, or in which a corrupt row was found, becomes unknown until it has been read again.
 * (3) No result depends on where the boundaries are: a range without a known hash is compared row by row. */
enum { AP_SUMMARY_BUCKETS_MAX = 8192 }; /* with the longest keys, about 5 MiB */

struct ap_table;
struct ap_summary {
    uint32_t bits, buckets_max;
    bool is_built;         /* all buckets have been known at once since the start */
    uint64_t rotten_found; /* grows with each key that is added to `rotten` */
    /* private */
    struct ap_bucket **buckets; /* in key order */
    uint64_t *prefixes;         /* the first 8 bytes of where each begins, so that a search seldom looks at a bucket */
    uint32_t count, capacity, unknown, sweep;
    uint32_t new_keys;         /* of late: it decays with every tick */
    struct ap_bucket *reading; /* unknown; its hash covers the rows below `read_to` */
    struct kv_key read_to;
    struct kv_buf rotten; /* pairs: keys of corrupt rows, as far as there is room */
};

void ap_summary_tick(struct ap_table *t); /* reads some rows of unknown buckets */
void ap_summary_free(struct ap_summary *s);

/* Changes of the table. A row hash of 0 stands for no row. */
void ap_summary_changed(struct ap_summary *s, struct kv_slice key, uint64_t old_hash, uint64_t new_hash);
void ap_summary_cleared(struct ap_summary *s, struct kv_range range);
void ap_summary_rotten(struct ap_summary *s, struct kv_slice key); /* its row has failed its checksum */

/* The first boundary of at least `bits` inside the range, or else its end. Valid until the table changes. */
struct kv_slice ap_summary_boundary(const struct ap_summary *s, struct kv_range range, uint32_t bits);
/* False: the range does not consist of whole, known buckets. */
bool ap_summary_hash(const struct ap_summary *s, struct kv_range range, uint64_t *out);
bool ap_summary_has_rot(const struct ap_summary *s, struct kv_range range); /* that no write has replaced yet */
#endif
