#ifndef SERVER_QUORUM_OPERATION_H
#define SERVER_QUORUM_OPERATION_H
#include "server/ap/ap.h"
#include "server/ap/command.h"
#include "server/ap/needs.h"
#include "server/request/request.h"

/* One request on one key, or one page of a scan, as this node coordinates it. A read has one phase. A write reads
 * first, computes the new row, and then has a write phase. Each phase asks a list of targets. */
enum { AP_TARGETS_MAX = 2 * DESCRIPTOR_REPLICAS_MAX };

struct ap_target {
    uint32_t node;
    bool is_current, is_next; /* as in struct ap_member; neither: a fallback */
    enum {
        AP_TARGET_IDLE,
        AP_TARGET_ASKED,
        AP_TARGET_ANSWERED,
        AP_TARGET_INCOMPLETE, /* it answered a read, and may lack completed writes */
        AP_TARGET_REFUSED,
        AP_TARGET_DOWN
    } state;
    uint64_t hash; /* of the row that it read */
};

struct ap_targets {
    uint32_t rule, quorum; /* R or W: a number or a word, and what it means among the current owners */
    bool is_write, is_strict, is_hedged;
    uint32_t count, fallback_cursor;
    struct ap_target list[AP_TARGETS_MAX];
};

struct ap_operation {
    struct ap *ap;
    uint32_t outdatings; /* of ap.horizon, when it began */
    struct request *request;
    uint64_t id, epoch; /* of this phase's messages */
    uint64_t retry_ns;
    uint8_t ticket, retries;
    uint8_t read_quorum, write_quorum; /* numbers or words */
    bool reads_more;                   /* R is above W */
    enum kv_err refusal;       /* the last that a target gave */
    struct kv_buf row;         /* read phase: all answers merged, of a scan as pairs; write phase: the new row */
    struct kv_buf reply;       /* write phase */
    uint64_t stamp, expire_ms; /* likewise */
    struct ap_scan *scan;      /* NULL: one key */
    struct ap_targets targets;
    struct kv_key key;
};

/* ---- operation.c ---- */
/* Takes a request whose arguments and quorums are checked. `scan` becomes the operation's. */
void ap_operation_start(struct ap *ap, struct request *r, const struct kv_keyspace *k, const struct kv_key *key,
                        struct ap_scan *scan);
bool ap_operation_reply(struct ap *ap, uint32_t node, const struct ap_message *m); /* false: it is no operation's */
void ap_operations_forget(struct ap *ap, uint32_t node);                           /* its link broke */
void ap_operations_tick(struct ap *ap, uint64_t now_ns);
void ap_operations_free(struct ap *ap);

/* ---- outcome.c: from the rows that were read to a new row or a reply ---- */
struct ap_command ap_command_of(struct ap *ap, const struct request *r, const struct kv_keyspace *k,
                                const struct kv_key *key, struct kv_buf *reply);
/* Replaces op->row by the new row, and stores it here if it has dots. Errors as ap_command_write() and
 * ap_replica_merge(). op->reply is set, or empty if the error has no text. */
enum kv_err ap_outcome_write(struct ap_operation *op, struct ap_shard *s, const struct kv_keyspace *k);
/* Fills in the reply, whose value is op->reply, and repairs the replicas that were behind. */
enum kv_err ap_outcome_read(struct ap_operation *op, struct ap_shard *s, const struct kv_keyspace *k,
                            struct kv_reply *reply);
void ap_refuse(struct request *r, enum kv_err err, const struct kv_buf *error); /* finishes it; nothing was applied */

/* ---- targets.c: the preference list, and counting ---- */
void ap_targets_begin(struct ap_targets *t, struct ap *ap, const struct ap_shard *s, const struct kv_keyspace *k,
                      uint32_t quorum, bool is_write);
/* The next target to ask, now marked as asked; NULL: enough are asked, or none is left. */
struct ap_target *ap_targets_next(struct ap_targets *t, struct ap *ap, const struct ap_shard *s,
                                  const struct kv_keyspace *k);
struct ap_target *ap_targets_find(struct ap_targets *t, uint32_t node);
enum ap_count { AP_WAITING, AP_REACHED, AP_UNREACHABLE };
enum ap_count ap_targets_count(const struct ap_targets *t, const struct ap_shard *s, const struct kv_keyspace *k);
/* How many nodes within reach could count towards a quorum; it stops counting at `enough`. */
uint32_t ap_targets_reachable(struct ap *ap, const struct ap_shard *s, const struct kv_keyspace *k, uint32_t enough);
/* Who is to coordinate a write that makes a dot: the first within reach, and if possible with room. 0: none. */
uint32_t ap_targets_first(struct ap *ap, const struct ap_shard *s, const struct kv_keyspace *k);
/* A read has counted nodes that may lack completed writes. */
bool ap_targets_are_unsure(const struct ap_targets *t);
bool ap_targets_lack_rows(const struct ap_targets *t); /* owners have answered a read, but none in full */
void ap_targets_receipt(const struct ap_targets *t, const struct kv_keyspace *k, struct kv_quorum_receipt *out);

/* ---- scan.c: KVSCAN and KVCOUNT ---- */
struct ap_scan {
    struct kv_key to;  /* as asked */
    struct kv_key end; /* of the rows that every answer so far has covered */
    uint32_t rows_max, bytes_max;
    bool keys_only;
    bool is_count; /* the reply is the number of keys */
};
struct ap_scan *ap_scan_make(struct request *r, bool is_count); /* NULL: the request has been answered */
void ap_scan_ask(struct ap_operation *op, struct ap_message *m);
enum kv_err ap_scan_absorb(struct ap_operation *op, const struct ap_message *m);
/* Why the page has no quorum. */
void ap_scan_explain(const struct ap_operation *op, const struct ap_shard *s, char *text, size_t size);
enum kv_err ap_scan_reply(struct ap_operation *op, const struct kv_keyspace *k);

/* ---- route.c ---- */
uint32_t ap_route_elsewhere(struct ap *ap, const struct request *r, const struct ap_shard *s,
                            const struct kv_keyspace *k); /* the node to forward it to; 0: it is served here */

/* ---- multi.c ---- */
bool ap_multi_start(struct request *r); /* false: it is no command with several keys */
/* AP keyspaces have no log in which a hold could stand, so on a standby each coordinator refuses their writes. */
bool ap_is_refused_by_role(const struct request *r);
#endif
