#ifndef SERVER_DEDUP_H
#define SERVER_DEDUP_H
#include "server/commands/exec.h"

/* Idempotency records: the reply to a write, committed together with its effects (R10). Rows of STORE_DEDUP,
 * little-endian:
 *
 *   record         8 B stamp, 1 B err, 1 B flags, 4 B and 8 B version, 8 B expire_ms, then the reply
 *   long record    the same header, then the 4 B size of the reply (feature level 2)
 *   continuation   8 B stamp, then a piece of a long reply; its sub is a hash of the record's and the piece's number.
 *                  That of a session (feature level 5) is the record's own, with the number (format/dedup_sub.h) */
enum {
    DEDUP_HEADER_BYTES = 8 + 2 + 4 + 8 + 8,
    DEDUP_DIGEST_BYTES = 16, /* of a request, which is kept like a reply under its idempotency key */
    DEDUP_SHORT_REPLY_BYTES = STORE_DEDUP_VALUE_BYTES_MAX - DEDUP_HEADER_BYTES, /* all that level 1 keeps */
    DEDUP_LONG_REPLY_BYTES = 64 << 10, /* A resent request that has written nothing gets a reply up to this size. */
    DEDUP_KEYED_REPLY_BYTES = 2 << 20, /* An idempotency key keeps this much. */
    DEDUP_WHOLE_REPLY_BYTES = 16 << 20 /* No write has a longer reply. */
};

struct dedup_id {
    struct kv_slice key; /* encoded; the record moves with this key */
    const uint8_t *sub;  /* STORE_SUB_BYTES */
};

/* Where a list keyspace keeps the records of an idempotency key with that kv_hash64(). */
void dedup_list_key(uint32_t keyspace, uint64_t hash, struct kv_key *out);
/* Whether a row of STORE_DEDUP still counts. Replicas delete the others at different times. */
bool dedup_is_retained(struct kv_slice row, uint64_t retention_ms, uint64_t clock_ms);
/* By its shape. Nothing marks a continuation, so a few of those pass too. */
bool dedup_is_record(struct kv_slice row);
/* Sets the sub of a record's continuation, counted from 0. False: it has no such. */
bool dedup_continuation(const struct store_row *record, uint32_t number, uint8_t sub[STORE_SUB_BYTES]);
/* Looks for a record that is at most x->dedup_retention_ms old. If there is one, appends its reply to x->reply and
 * fills in err, version, expire_ms and value of `out`; a reply that was too long to keep leaves value empty and sets
 * detail. False: none, or x->failed is set. */
bool dedup_find(struct exec *x, struct dedup_id id, struct kv_reply *out);
/* Returns an upper bound for the size of a record's rows, as a transaction carries them. */
size_t dedup_record_bytes(struct dedup_id id, size_t reply_bytes);
/* Adds the rows of a record to x->ops, as exec_emit() does. `reply` must not point into x->rows. */
void dedup_record(struct exec *x, struct dedup_id id, const struct kv_reply *reply, size_t reply_bytes_max);
#endif
