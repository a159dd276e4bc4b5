#ifndef SERVER_QUORUM_MESSAGE_H
#define SERVER_QUORUM_MESSAGE_H
#include "client/base/buf.h"
#include "client/base/err.h"

/* Messages between nodes about AP keyspaces: the field `quorum` of a Batch in peer.proto. They may be lost when a link
 * breaks, and all may be repeated. A link keeps their order.
 *
 * Little-endian: u8 kind, u8 status, u8 flag, u64 id, u64 epoch, u64 number, u16 size of `key`, u16 size of `to`, then
 * key, to and body. */
enum ap_kind {
    /* Questions about the shard of `key`, as of `epoch`. Each gets an AP_REPLY with its `id`, or an AP_STALE. */
    AP_GET,     /* reply: the row; flag: the replica is complete */
    AP_SCAN,    /* [key, to), number: rows << 32 | bytes. Reply: pairs of key and row; key: where it stopped; flag */
    AP_PUT,     /* body: a row to merge. The reply comes when that is durable */
    AP_PUT_ALL, /* [key, to), body: pairs of key and row. Likewise */
    AP_COMPARE, /* [key, to), number: the sum of the sender's row hashes. Reply: flag if equal, else the row hashes */
    /* Notices about the shard of `key`, as of `epoch`. */
    AP_PURGE, /* [key, to), body: pairs of key and row hash; delete the rows that still have it. number: horizon */
    AP_WANT,  /* send me what I lack; number names this wish */
    AP_DONE,  /* you have all that I had after wish `number`; flag: that was all */
    AP_READY, /* the change of members need not wait for me any more */
    /* Others. */
    AP_REPLY,
    AP_STALE,    /* my epoch of `key` is not yours; body: my descriptor, if any */
    AP_DESCRIBE, /* body: a descriptor */
    /* gossip.c; flag: you may have missed writes; number: my time in ms */
    AP_STATUS,
    /* [key, to), body: pairs of a range's end and its hash, if known; number: the bits of
     * those boundaries (summary.h). Reply: a byte for each range, 1 if it is equal here; number: this node's bits. */
    AP_SUMMARY,
    AP_ACCEPT, /* a notice: the operator has given up the rows that its owners lack */
    AP_KINDS
};

struct ap_message {
    enum ap_kind kind;
    enum kv_err status;
    bool flag;
    uint64_t id, epoch, number;
    struct kv_slice key, to, body;
};

enum { AP_MESSAGE_HEADER_BYTES = 31, AP_MESSAGE_PARTS = 4 };
/* The encoding is the concatenation of `parts`, which point into `header` and `m`. */
void ap_message_parts(const struct ap_message *m, uint8_t header[AP_MESSAGE_HEADER_BYTES],
                      struct kv_slice parts[AP_MESSAGE_PARTS]);
bool ap_message_read(struct kv_slice bytes, struct ap_message *out); /* `out` points into `bytes` */

/* Lists of pairs: u16 key size, u32 value size, key, value. */
void ap_pair_put(struct kv_buf *out, struct kv_slice key, struct kv_slice value);
bool ap_pair_next(struct kv_slice *pairs, struct kv_slice *key, struct kv_slice *value);
#endif
