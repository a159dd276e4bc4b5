#ifndef SERVER_RESTORE_RECORD_H
#define SERVER_RESTORE_RECORD_H
#include "client/wire/message.h"

/* What partition 0 knows of restores (docs/design/recovery.md), by user key:
 *
 *   a/restores   the next id, and a record for each restore that runs or has ended within a day
 *   a/hidden     like a/names, for the hidden keyspaces. Backups leave them out, and so does KSLIST without HIDDEN
 *   a/ids/NAME   the lowest and the highest id that restores have given the AP keyspace NAME, or have replaced, as two
 *                u32. It stays until NAME is dropped
 *   a/undo/ID/.. the users and the functions before and after that restore changed them (exec_restore_undo.c)
 *
 * KSRESTORES replies with the first row. KSRESTORE takes a verb and a record, and replies with the stored record:
 *
 *   BEGIN   gives an id to a restore of the parts' names, and cancels the others that still load one of those names
 *   RENEW   shows the coordinator that the loader still runs
 *   COMMIT  stores the token and the parts, and hands the restore to the coordinator. KV_BUSY: another one swaps
 *   STEP    stores the coordinator's progress
 *   CANCEL  ends the restore, or turns its swap back, for the reason `why`
 *   BEFORE  keeps the users and the functions for an undo, since the restore's client is about to change them
 *   AFTER   keeps them as the client has left them
 *   FORGET  deletes the record of a restore that has ended, and thereby gives up what it replaced
 *
 * A `step` other than 0 must be the stored one, or the reply is KV_CONFLICT. A standby's follower commits with the
 * token 0, which only a standby accepts. Its partitions are held already, so the COMMIT itself exchanges the names. */
#define EXEC_ROW_RESTORES "a/restores"
#define EXEC_ROW_HIDDEN   "a/hidden"
#define EXEC_ROW_IDS      "a/ids/"
#define EXEC_ROW_UNDO     "a/undo/"
#define HIDDEN_PREFIX     "kvd-restore."
/* This stands for the restore in the names of the hidden keyspaces by which a standby mirrors those of its source. */
constexpr uint32_t RESTORE_OF_STANDBY = UINT32_MAX;
enum {
    RESTORES_MAX = 128,
    HIDDEN_KEYSPACES_MAX = KV_KEYSPACES_MAX - 1, /* Clients take a map with twice KV_KEYSPACES_MAX keyspaces. */
    RESTORE_PARTS_MAX = 1024,
    RESTORES_BYTES_MAX = 512 << 10,
    RESTORE_WHY_BYTES_MAX = 200,
    RESTORE_LEASE_SECONDS = 15,
    RESTORE_KEPT_HOURS = 24,
};

/* The values are stored. A restore goes through LOADING, PREPARING, RETIRING, OPENING and ENDED. Below feature level 7
 * it has the four phases from CLOSING to MOVING in place of PREPARING and RETIRING, and 0.5.0 copied rows in them. */
enum restore_phase : uint8_t {
    RESTORE_LOADING,  /* A client fills the hidden sources. The targets serve as usual. */
    RESTORE_CLOSING,  /* The targets and the sources stop taking writes. */
    RESTORE_SAVING,   /* The targets' rows are copied to hidden keyspaces. */
    RESTORE_CLEARING, /* The targets stop serving reads, and are emptied. */
    RESTORE_MOVING,   /* The sources' rows are copied to the targets. */
    RESTORE_OPENING,  /* Whichever storage has the names serves again. */
    RESTORE_ENDED,
    RESTORE_PREPARING, /* The sources are retired, and list their keys in the change feed. The targets still serve. */
    RESTORE_RETIRING,  /* The targets stop serving. */
};

/* What becomes of the keys that a part replaces. */
enum restore_keeping : uint8_t {
    RESTORE_KEEPS,      /* They are in the keyspace `saved` afterwards. */
    RESTORE_FINDS_NONE, /* There are none. */
    RESTORE_DISCARDS,   /* The operator has given them up. */
    RESTORE_REFILLS,    /* Below feature level 7: the range refused commands already. */
};

struct restore_part { /* a keyspace; below feature level 7 also a range of a CP keyspace */
    struct kv_slice name;
    uint32_t target, source, saved; /* Ids of keyspaces. */
    enum restore_keeping keeping;
    bool has_saved_keys;      /* In the STEP that ends RESTORE_RETIRING: the target has keys. */
    struct kv_slice from, to; /* Encoded keys without the keyspace's id. An empty one is the keyspace's own bound. */
    uint64_t budget;          /* The target's new budget and policy; after the swap, its former ones. */
    uint8_t eviction;
};

/* Finds the part's range in the keyspace `k`. */
void restore_part_bounds(const struct restore_part *p, const struct kv_keyspace *k, struct kv_key *from,
                         struct kv_key *to);

struct restore_record {
    uint32_t id;
    uint32_t undoes, undone_by; /* ids of other restores; 0: none */
    enum restore_phase phase;
    bool is_cancelled;
    uint64_t step; /* counts every change but a renewal */
    uint64_t renewals;
    uint64_t token;         /* of a loader (core/archive_hold.h); the swap's holds count on from it */
    uint64_t time_ms;       /* of the last change of phase */
    struct restore_cursor { /* below feature level 7: the next row to copy */
        uint32_t part, class_index;
        struct kv_slice key; /* like restore_part.from */
        bool has_saved_keys; /* in STEP: the page before it had keys */
    } cursor;
    struct kv_slice why; /* it was cancelled */
    struct restore_part *parts;
    uint32_t part_count;
};

struct restore_list {
    uint32_t next_id, count;
    struct restore_record *records; /* oldest first, with room for RESTORES_MAX */
};

void restore_record_encode(const struct restore_record *r, struct kv_buf *out);
void restore_list_encode(const struct restore_list *list, struct kv_buf *out);
/* The results borrow from the bytes and the arena. Empty bytes are an empty list. KV_MALFORMED, KV_NO_MEMORY. */
enum kv_err restore_record_decode(struct kv_slice bytes, struct kv_arena *arena, struct restore_record *out);
enum kv_err restore_list_decode(struct kv_slice bytes, struct kv_arena *arena, struct restore_list *out);
struct restore_record *restore_list_find(const struct restore_list *list, uint32_t id); /* NULL: there is none */
struct restore_record *restore_list_swapping(const struct restore_list *list);          /* at most one does */

static inline bool restore_is_swapping(const struct restore_record *r)
{
    return r->phase != RESTORE_LOADING && r->phase != RESTORE_ENDED;
}

/* A swap of 0.5.0 has emptied its targets, and has not filled them yet. */
static inline bool restore_has_cleared(const struct restore_record *r)
{
    return r->phase == RESTORE_CLEARING || r->phase == RESTORE_MOVING;
}

static inline bool restore_has_succeeded(const struct restore_record *r)
{
    return r->phase == RESTORE_ENDED && !r->is_cancelled;
}

/* Whether some restore still needs that hidden keyspace. Once false, it stays so. */
bool restore_list_needs(const struct restore_list *list, const struct kv_keyspace *hidden);

/* A hidden keyspace is called HIDDEN_PREFIX, the id of the restore that created it, a dot and a number. */
struct kv_slice hidden_name(uint32_t restore, uint32_t number, char out[KV_NAME_BYTES_MAX + 1]);
uint32_t hidden_name_restore(struct kv_slice name); /* 0: it is no such name */
static inline bool keyspace_is_hidden(const struct kv_keyspace *k)
{
    return k != nullptr && hidden_name_restore(k->name) != 0;
}

/* An archive leaves out the hidden keyspaces that were created below feature level 7. */
static inline bool keyspace_is_left_out(const struct kv_keyspace *k)
{
    return keyspace_is_hidden(k) && k->rule.first_id == 0;
}

enum { RESTORE_IDS_ROW_BYTES_MAX = sizeof EXEC_ROW_IDS + KV_NAME_BYTES_MAX, RESTORE_IDS_BYTES = 2 * sizeof(uint32_t) };
struct kv_slice restore_ids_row(struct kv_slice name, char out[RESTORE_IDS_ROW_BYTES_MAX]); /* Returns "a/ids/NAME". */

/* Whether every key of `from` has the same encoding in `to`, apart from the keyspace's id. */
bool restore_rows_fit(const struct kv_keyspace *from, const struct kv_keyspace *to);
#endif
