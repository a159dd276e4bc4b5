/* The ownership protocol of docs/design/ownership.md, for spin. tests/model/check.sh runs it.
 *
 * Three nodes and two keys. Partition 0 of the model begins on node 0 with both keys; it may split off partition 1,
 * and absorb it again. Raft is not modelled: a group's log is its newest committed descriptor, and it takes a step only
 * while a majority of its members hold their replicas. The catalog is one atomic table.
 *
 * Faults: an announcement arrives late, twice or never; offers to begin come at any time, as from a deposed
 * coordinator; a grant is never used, as after a crash. Once, a disk is lost or node 0 is put back from an older copy.
 *
 * Each -DFAULT_* plants a bug, which one of the assertions must find. */
#define NODES 3
#define PARTS 2
#define RANGES 3 /* range epochs: whole, split, merged */
#ifndef CHANGES
#define CHANGES 2 /* of members, in all */
#endif
#define BIT(i) (1 << (i))
#define HAS(set, i) ((((set) >> (i)) & 1) != 0)
#define EPOCH(d) (d.range * 8 + d.conf)
#define ROW(p, range) rows[(p) * RANGES + (range)]
#define AT(n, p) ((n) * PARTS + (p))

typedef Descriptor {
    unsigned keys : 2; /* a bit for each; none: the partition does not exist */
    unsigned range : 2;
    unsigned conf : 3;
    unsigned members : 3
}
typedef Row {
    unsigned keys : 2; /* none: there is no such row */
    unsigned conf : 3;
    unsigned members : 3;
    unsigned incoming : 3
}
mtype = {ABSENT, LIVE, ENDED};

Descriptor log[PARTS];
Descriptor told;              /* an announcement on its way to anybody, */
bit told_of;                  /* of this partition */
Row rows[PARTS * RANGES];
bool has_begun;               /* of the first row */
mtype replica[NODES * PARTS] = ABSENT;
byte added[NODES * PARTS];    /* the epoch at which that replica became a member */
byte listed[PARTS];           /* the bit of the node that the leader may add at its present epochs */
bool may_begin;               /* node 0 has read that in this process */
bool is_frozen, is_voided;    /* partition 1; the merge, in the log of partition 0 */
byte removed, cleared;        /* nodes; those whose removal has passed its guard */
byte changes;
bool had_accident, was_restored;
bool has_left;                /* the keys have had a member on another node than the first */

#define HOLDS(n, p) (HAS(log[p].members, n) && replica[AT(n, p)] == LIVE)
#define HOLDERS(p) (HOLDS(0, p) + HOLDS(1, p) + HOLDS(2, p))
#define MEMBERS(p) (HAS(log[p].members, 0) + HAS(log[p].members, 1) + HAS(log[p].members, 2))
#define LEADS(p) (log[p].keys != 0 && 2 * HOLDERS(p) > MEMBERS(p))
#define MAY_CHANGE(p) (LEADS(p) && changes < CHANGES && !(p == 1 && is_frozen))

/* The keys that rows of higher range epochs cover, and the nodes that current rows list. */
#define KEYS_AT(range) (ROW(0, range).keys | ROW(1, range).keys)
#define LATER(range) (((range) < 1 -> KEYS_AT(1) : 0) | ((range) < 2 -> KEYS_AT(2) : 0))
#ifdef FAULT_row_ends_with_its_range
#define IS_CURRENT(p, range) (ROW(p, range).keys != 0 && (ROW(p, range).keys & LATER(range)) == 0)
#else
#define IS_CURRENT(p, range) ((ROW(p, range).keys & ~LATER(range)) != 0)
#endif
#define LIST(p, range) (IS_CURRENT(p, range) -> (ROW(p, range).members | ROW(p, range).incoming) : 0)
#define LISTED (LIST(0, 0) | LIST(0, 1) | LIST(1, 1) | LIST(0, 2))

inline confirm(p, d)
{
    if
    :: ROW(p, d.range).keys == 0 || d.conf > ROW(p, d.range).conf ->
        ROW(p, d.range).keys = d.keys;
        ROW(p, d.range).conf = d.conf;
        ROW(p, d.range).members = d.members;
        ROW(p, d.range).incoming = 0
    :: else
    fi;
    has_begun = has_begun || d.range == 0
}

/* No member's replica is ever deleted, so neither is the last one. An older copy may hold a former member's. */
inline end(n, p)
{
    assert(p == 1 && log[0].range == 2 || !HAS(log[p].members, n) || was_restored && n == 0);
    replica[AT(n, p)] = ENDED;
    added[AT(n, p)] = 0
}

inline raise(p)
{
    log[p].conf++;
    changes++;
#ifndef FAULT_grant_outlives_epoch
    listed[p] = 0
#endif
}

/* ---- what a partition's leader and the coordinator do ---- */

#define PARTITION_STEPS(p) \
    :: d_step { LEADS(p) -> told_of = p; told.keys = log[p].keys; told.range = log[p].range; \
                told.conf = log[p].conf; told.members = log[p].members } \
    :: d_step { told.keys != 0 && told_of == p -> confirm(p, told) } \
    :: d_step { MAY_CHANGE(p) && ROW(p, log[p].range).incoming != 0 -> raise(p) } /* a fence */

#ifdef FAULT_added_unlisted
#define IS_GRANTED(n, p) (!HAS(removed, n))
#else
#define IS_GRANTED(n, p) (listed[p] == BIT(n))
#endif

#ifdef FAULT_ends_on_older_row
#define IS_AFTER(epoch, n, p) true
#else
#define IS_AFTER(epoch, n, p) ((epoch) >= added[AT(n, p)])
#endif
#define ROW_EXCLUDES(n, p, range) \
    (ROW(p, range).keys != 0 && !HAS(ROW(p, range).members, n) && IS_AFTER((range) * 8 + ROW(p, range).conf, n, p))

#ifdef FAULT_last_voter_before_row
#define MAY_SHRINK(p) true
#else
#define MAY_SHRINK(p) (MEMBERS(p) > 2 || ROW(p, log[p].range).keys != 0 && ROW(p, log[p].range).conf == log[p].conf)
#endif
#define NEEDS_FIRST_NODE(p) (log[p].keys == 0 || HAS(log[p].members, 0) && MEMBERS(p) <= 2)

#define REPLICA_STEPS(n, p) \
    :: d_step { MAY_CHANGE(p) && !HAS(log[p].members, n) && !HAS(removed, n) -> /* LIST */ \
                confirm(p, log[p]); ROW(p, log[p].range).incoming = ROW(p, log[p].range).incoming | BIT(n); \
                listed[p] = BIT(n) } \
    :: d_step { MAY_CHANGE(p) && !HAS(log[p].members, n) && IS_GRANTED(n, p) -> /* added, with its snapshot */ \
                raise(p); log[p].members = log[p].members | BIT(n); has_left = true; \
                replica[AT(n, p)] = LIVE; added[AT(n, p)] = EPOCH(log[p]) } \
    :: d_step { MAY_CHANGE(p) && HAS(log[p].members, n) && HOLDERS(p) - HOLDS(n, p) > 0 && MAY_SHRINK(p) -> \
                raise(p); log[p].members = log[p].members & ~BIT(n) } \
    :: d_step { replica[AT(n, p)] == LIVE && told.keys != 0 && told_of == p && !HAS(told.members, n) && \
                EPOCH(told) >= added[AT(n, p)] -> end(n, p) } \
    :: d_step { replica[AT(n, p)] == LIVE && (ROW_EXCLUDES(n, p, 0) || ROW_EXCLUDES(n, p, 1) || \
                ROW_EXCLUDES(n, p, 2) || p == 1 && ROW(0, 2).keys != 0) -> end(n, p) }

#ifdef FAULT_guard_asked_early
#define MAY_REMOVE(n) HAS(cleared, n)
#define CLEAR_STEP(n) :: d_step { !HAS(LISTED, n) -> cleared = cleared | BIT(n) }
#else
#define MAY_REMOVE(n) (!HAS(LISTED, n))
#define CLEAR_STEP(n)
#endif

#define NODE_STEPS(n) \
    REPLICA_STEPS(n, 0) REPLICA_STEPS(n, 1) \
    :: d_step { !had_accident -> had_accident = true; replica[AT(n, 0)] = ENDED; replica[AT(n, 1)] = ENDED; \
                added[AT(n, 0)] = 0; added[AT(n, 1)] = 0 } /* a new incarnation never takes an old replica */

#define FORGET_STEP(p, range) \
    :: d_step { ROW(p, range).keys != 0 && !IS_CURRENT(p, range) -> ROW(p, range).keys = 0; ROW(p, range).conf = 0; \
                ROW(p, range).members = 0; ROW(p, range).incoming = 0 }

#ifdef FAULT_offer_trusted
#define NOT_BEGUN true
#elif defined FAULT_child_does_not_begin_parent
#define NOT_BEGUN (ROW(0, 0).keys != 0 && !has_begun)
#else
#define NOT_BEGUN (ROW(0, 0).keys != 0 && !has_begun && LATER(0) == 0)
#endif

#ifdef FAULT_unfreeze_by_timer
#define MAY_UNFREEZE true
#else
#define MAY_UNFREEZE is_voided
#endif

active proctype cluster()
{
    byte n;
    d_step { log[0].keys = 3; log[0].members = 1; ROW(0, 0).keys = 3; ROW(0, 0).members = 1 }
    do
    PARTITION_STEPS(0) PARTITION_STEPS(1)
    NODE_STEPS(0) NODE_STEPS(1) NODE_STEPS(2)
    FORGET_STEP(0, 0) FORGET_STEP(0, 1) FORGET_STEP(1, 1)
    CLEAR_STEP(1)
    :: d_step { MAY_REMOVE(1) -> removed = BIT(1) } /* nodes 1 and 2 are alike */

    /* Beginning. Keys that have been on another node never begin again, empty. */
    :: d_step { replica[AT(0, 0)] == ABSENT && NOT_BEGUN -> may_begin = true }
    :: d_step { may_begin && replica[AT(0, 0)] == ABSENT -> assert(!has_left); may_begin = false;
                replica[AT(0, 0)] = LIVE }

    /* A split and a merge, neither of which asks the catalog. */
    :: d_step { LEADS(0) && log[0].range == 0 ->
                log[0].range = 1; log[0].keys = 1; listed[0] = 0;
                log[1].range = 1; log[1].keys = 2; log[1].members = log[0].members;
                for (n : 0 .. NODES - 1) {
                    if
                    :: HOLDS(n, 0) -> replica[AT(n, 1)] = LIVE; added[AT(n, 1)] = EPOCH(log[1])
                    :: else
                    fi
                }
                n = 0 }
    :: d_step { LEADS(1) && !is_voided && HOLDERS(1) == MEMBERS(1) -> is_frozen = true }
    :: d_step { LEADS(0) && is_frozen && log[0].range == 1 -> is_voided = true }
    :: d_step { LEADS(1) && is_frozen && MAY_UNFREEZE -> is_frozen = false }
    :: d_step { LEADS(0) && is_frozen && !is_voided && log[0].range == 1 && log[0].members == log[1].members ->
                log[0].range = 2; log[0].keys = 3; listed[0] = 0 }
    :: d_step { log[0].range == 2 && is_frozen && log[1].keys != 0 -> log[1].keys = 0; log[1].members = 0 }

    /* An older directory: from before the partition began, or from just after. */
    :: d_step { !had_accident -> had_accident = true; was_restored = true; may_begin = false;
                replica[0] = ABSENT; replica[1] = ABSENT; added[0] = 0; added[1] = 0 }
    :: d_step { !had_accident && replica[0] != ABSENT -> had_accident = true; was_restored = true; may_begin = false;
                replica[0] = LIVE; replica[1] = ABSENT; added[0] = 0; added[1] = 0 }

    /* That copy is an only voter. It serves if there is no later row, so then nothing was decided without it. */
    :: d_step { ROW(0, 0).conf == 0 && LATER(0) == 0 -> assert(NEEDS_FIRST_NODE(0) && NEEDS_FIRST_NODE(1)) }

    /* Checked in every state: the list is never too short, no member's node is removed, and a key has one owner. */
    :: d_step { assert(((log[0].members | (log[0].range < 2 -> log[1].members : 0)) & ~LISTED) == 0);
                assert(((log[0].members | (log[0].range < 2 -> log[1].members : 0)) & removed) == 0);
                assert(is_frozen || (log[0].keys & log[1].keys) == 0) }
    od
}
