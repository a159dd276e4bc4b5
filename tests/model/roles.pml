/* The roles of two sites that share an archive (tools/recovery/standby/role_row.h and handover.h), for spin.
 * tests/model/check.sh runs it. timeline.pml covers copies and lost disks, which this leaves out.
 *
 * A site's data is a set of writes, and its role is one atomic row. Only the newest chunk is modelled. A process reads
 * in one step and writes in a later one, and may be killed between any two. A supervisor runs an archiver and a
 * follower at each site for good, and the second site's follower has --force. Site 0 also has a spare archiver. The
 * operator switches over, promotes by force and demotes, at either site and at any time. A forced promotion may reach
 * the other site, and then fences it (tools/recovery/standby/pairing.h).
 *
 * Each -DFAULT_* plants a bug, which one of the assertions must find. */
#define CHUNKS 4
#define WRITES 2
#define COMMANDS 2
#define BIT(i) (1 << (i))
mtype = { FOLLOWING, PRIMARY, YIELDING, FENCED, DEMOTED };

mtype role[2];
byte version[2];  /* of the role, for its compare-and-set */
byte data[2], own_timeline[2];
bit was_promoted[2];

byte head, head_data, timeline = 1;
bit owner, by_switchover; /* These describe the present timeline. */
byte offer;               /* the offered chunk; 0: none */

byte writes, commands;
byte kept;      /* the acknowledged writes that nobody has given up by name */
bit was_forced; /* The primary may then lack acknowledged writes. */
bit was_apart;  /* A forced promotion has not reached the other site, so both may take writes for a while. */

inline role_set(s, state) {
    role[s] = state;
    version[s]++
}

inline check() {
    assert((kept & ~(data[0] | data[1])) == 0);
    assert(was_apart || role[0] != PRIMARY || role[1] != PRIMARY);
    assert(was_forced || role[0] != PRIMARY || (kept & ~data[0]) == 0);
    assert(was_forced || role[1] != PRIMARY || (kept & ~data[1]) == 0)
}

#define IS_OWN (owner == s && own_timeline[s] == timeline)
#define CAN_STORE (head == known && head < CHUNKS)
#define IDLE 0
#define HAS_READ 1
#define HAS_YIELDED 2
#define HAS_READ_LAST 3
#define WITHDRAWS 4
#define HAS_WITHDRAWN 5

inline forget() {
    stage = IDLE; known = 0; read = 0; seen = 0
}

proctype archiver(bit s) {
    byte stage, known, read, seen;
    do
    :: d_step { stage != IDLE -> forget() } /* killed, or its chunk exists */
    :: d_step {
        stage == IDLE && IS_OWN && role[s] == PRIMARY ->
        stage = HAS_READ; known = head; read = data[s]
    }
    :: d_step { stage == HAS_READ && CAN_STORE -> head++; head_data = read; forget() }
    :: d_step { /* A standby has asked for a switchover. */
        stage == IDLE && IS_OWN && role[s] == PRIMARY && commands < COMMANDS ->
        commands++;
        role_set(s, YIELDING);
        stage = HAS_YIELDED; known = head;
#ifdef FAULT_offers_before_last_writes
        read = head_data
#else
        read = data[s]
#endif
    }
    :: d_step { stage == HAS_YIELDED && CAN_STORE -> head++; head_data = read; known = head; stage = HAS_READ_LAST }
    :: d_step { stage == HAS_READ_LAST -> offer = known; forget() }
    :: d_step {
        stage == IDLE && IS_OWN && role[s] == YIELDING ->
        known = head; read = data[s]; seen = version[s];
#ifdef FAULT_resumes_without_chunk
        stage = HAS_WITHDRAWN
#else
        stage = WITHDRAWS
#endif
    }
    :: d_step { stage == WITHDRAWS && CAN_STORE -> head++; head_data = read; stage = HAS_WITHDRAWN }
    :: d_step { stage == HAS_WITHDRAWN && seen == version[s] -> role_set(s, PRIMARY); forget(); check() }
    :: d_step { /* It finds that the cluster is superseded. */
        stage == IDLE && own_timeline[s] != 0 && own_timeline[s] < timeline &&
        (role[s] == PRIMARY || role[s] == YIELDING) ->
        if
#ifdef FAULT_fenced_site_follows
        :: true -> role_set(s, DEMOTED)
#else
        :: role[s] == YIELDING && by_switchover && own_timeline[s] + 1 == timeline -> role_set(s, DEMOTED)
        :: else -> role_set(s, FENCED)
#endif
        fi
    }
    od
}

#ifdef FAULT_forgets_promotion
#define MAY_REPLACE(s) (s == 1)
#else
#define MAY_REPLACE(s) (s == 1 && !was_promoted[s])
#endif

proctype follower(bit s) {
    do
    :: d_step { /* The writes that a follower finds in the archive stay there. */
        owner != s && (role[s] == DEMOTED || (role[s] != FOLLOWING && role[s] != YIELDING && MAY_REPLACE(s))) ->
        role_set(s, FOLLOWING); data[s] = head_data; check()
    }
    :: d_step { role[s] == FOLLOWING && owner != s && data[s] != head_data -> data[s] = head_data; check() }
    od
}

inline timeline_begin(is_switchover) {
    head++; timeline++;
    owner = s; by_switchover = is_switchover; own_timeline[s] = timeline
}

#define MAY_WRITE(s) (role[s] == PRIMARY || role[s] == YIELDING)
#ifdef FAULT_spares_yielding_primary
#define NEEDS_FENCE(s) (role[s] == PRIMARY)
#else
#define NEEDS_FENCE(s) MAY_WRITE(s)
#endif

#ifdef FAULT_overtakes_promotion
#define IS_TAKING_OVER(s) false
#else
#define IS_TAKING_OVER(s) (role[s] == FOLLOWING && owner == s && own_timeline[s] == timeline)
#endif

/* The timeline and the decision are two steps. A command that is killed between them is given again. */
proctype operator(bit s) {
    byte known;
    bit has_asked, must_fence, rival = 1 - s;
    do
    :: d_step { role[s] == FOLLOWING && owner != s && offer == head && data[s] == head_data -> known = offer }
    :: d_step {
        known != 0 ->
        if
#ifdef FAULT_accepts_any_chunk
        :: role[s] == FOLLOWING && owner != s && head < CHUNKS -> timeline_begin(1)
#else
        :: role[s] == FOLLOWING && CAN_STORE -> timeline_begin(1)
#endif
        :: else
        fi;
        known = 0
    }
    :: d_step {
        commands < COMMANDS && role[s] == FOLLOWING && owner != s && !has_asked && !IS_TAKING_OVER(rival) ->
        commands++; has_asked = 1; must_fence = NEEDS_FENCE(rival)
    }
    :: d_step { must_fence -> must_fence = 0; was_apart = 1 }
    :: d_step {
        has_asked && role[s] == FOLLOWING && owner != s && head < CHUNKS ->
        has_asked = 0; was_forced = 1; data[s] = head_data; timeline_begin(0)
    }
    :: d_step {
        must_fence && !has_asked ->
        must_fence = 0;
        if :: MAY_WRITE(rival) -> role_set(rival, FENCED) :: else fi
    }
    :: d_step { role[s] == FOLLOWING && IS_OWN && !must_fence -> role_set(s, PRIMARY); was_promoted[s] = 1; check() }
    :: d_step { /* A demotion gives up the writes that only this site has. */
        commands < COMMANDS && owner != s && (role[s] == FENCED || role[s] == PRIMARY) ->
        commands++; kept = kept & data[1 - s]; role_set(s, DEMOTED)
    }
    od
}

inline write(s) {
    data[s] = data[s] | BIT(writes);
    kept = kept | BIT(writes);
    writes++;
    check()
}

init {
    atomic {
        role[0] = PRIMARY; own_timeline[0] = 1;
        role[1] = FOLLOWING;
        run archiver(0); run archiver(0); run archiver(1);
        run follower(0); run follower(1);
        run operator(0); run operator(1)
    }
    do
    :: d_step { writes < WRITES && role[0] == PRIMARY -> write(0) }
    :: d_step { writes < WRITES && role[1] == PRIMARY -> write(1) }
    od
}
