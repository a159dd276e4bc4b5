#ifndef SERVER_ARCHIVE_CLIENT_REPORT_H
#define SERVER_ARCHIVE_CLIENT_REPORT_H
#include "server/backup/archive/lags.h"
#include "server/backup/archive/protocol.h"

struct store_op;

/* The archiver's *report* is the note ARCHIVE_NOTE_ARCHIVER. It proves which history the cluster has (timeline.h), and
 * tells doctor how the archive is. All but `note` lies in the note's `rest`. */
enum { ARCHIVE_CLAIMS_MAX = 32, ARCHIVE_HASH_BYTES = 16 };

enum timeline_verdict : uint8_t {
    TIMELINE_OWN,        /* the archive's newest chunk is in the cluster's past */
    TIMELINE_UNKNOWN,    /* the cluster has no record of the archive */
    TIMELINE_DIVERGED,   /* the cluster has a record of the archive, but not of its newest chunk */
    TIMELINE_COPIED,     /* all its nodes have other addresses */
    TIMELINE_SUPERSEDED, /* a later timeline has begun */
    TIMELINE_ENDED,      /* kvctl backup unfollow has ended the timeline; only in a retired report */
};
const char *timeline_verdict_text(enum timeline_verdict verdict);

/* Says that this chunk was read from the cluster. It may not have been stored. */
struct archive_claim {
    uint64_t sequence;
    uint8_t hash[ARCHIVE_HASH_BYTES];
};

struct archive_addresses {
    struct archive_address {
        uint64_t node, address; /* hashes of its id and key, and of its host and port */
    } at[KV_NODES_MAX];
    uint32_t count;
};

enum archive_loss : uint8_t {
    ARCHIVE_LOSS_NONE,
    ARCHIVE_LOSS_PLACE,   /* An archiver has found the archive's place empty, and has stopped. */
    ARCHIVE_LOSS_HISTORY, /* The archive was emptied under its archiver, which goes on with a new base. */
};
const char *archive_loss_text(enum archive_loss loss);

struct archive_health {
    struct archive_lags lags; /* An omitted keyspace stands here too, with the moment 0. */
    /* The newest gap. A start of 0 means that there is none, and an end of 0 that it has not ended. */
    uint64_t gap_from_ms, gap_to_ms;
    uint64_t damaged;                /* the newest chunk that is missing or damaged; 0: none is known */
    bool is_newest_damaged;          /* The newest moment needs that chunk, and no new base has been taken yet. */
    uint64_t ap_saved_ms, ap_due_ms; /* the newest backup of the AP keyspaces, and when the next is due; 0: none */
    /* The archive lacks the CP keyspaces with higher ids than the first, and the AP keyspaces with higher ids than the
     * second. They were created later. 0 means that the archiver does not know yet. */
    uint32_t cp_keyspace_max, ap_keyspace_max;
    enum archive_loss loss;
    uint64_t ap_lost_ms; /* when the newest backup of the AP keyspaces was found to be gone; 0: never */
};

struct archive_report {
    struct archive_note note;
    bool is_retired;               /* by kvctl backup unfollow. archive_note_decode() then sees no note */
    uint32_t timeline;             /* 0: the archiver of 0.4.0 wrote the note, and the members below are empty */
    enum timeline_verdict refusal; /* why an archiver was refused; TIMELINE_OWN: none was */
    struct archive_claim claims[ARCHIVE_CLAIMS_MAX];
    uint32_t claim_count;
    struct archive_addresses addresses;
    struct archive_health health;
    uint64_t place; /* a hash of the destination as the archiver names it; 0: not known */
};
void archive_report_encode(const struct archive_report *r, struct kv_buf *out);
/* False: the bytes are no report, and `out` is all zero. `note.rest` is left empty. */
bool archive_report_decode(struct kv_slice bytes, struct archive_report *out);
/* Whether the change of the catalog sets or deletes the report. A replay has no use for those. */
bool archive_report_is_changed_by(const struct store_op *op);
#endif
