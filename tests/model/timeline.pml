/* The timelines of an archive (tools/recovery/archive/timeline.h), for spin. tests/model/check.sh runs it.
 *
 * Site 0 is the original, with two archivers. Site 1 is a copy at another address, with one. A site's data is a set of
 * writes, and its report is one atomic row. Of the archive, only the newest chunk is modelled: it holds all the data
 * that its archiver read. Reading the data and claiming the chunk are one step, and storing it is a later one.
 *
 * Faults: an archiver is killed between any two steps, and restarted. A snapshot is taken at any time, and started as
 * the copy, or put back. The original is emptied. Either site adopts the archive, and may be killed while it does.
 *
 * Each -DFAULT_* plants a bug, which one of the assertions must find. */
#define CHUNKS 3    /* that may be claimed, after chunk 0 */
#define WRITES 2
#define ACCIDENTS 2 /* copies, losses and adoptions, in all */
#define BIT(i) (1 << (i))
#define HAS(set, i) ((((set) >> (i)) & 1) != 0)

typedef Site {
    byte data;
    byte claims; /* a bit for each chunk */
    bit address; /* in the report */
    bit is_heir  /* not stored: no accident has happened to it since it stored the newest chunk */
}
Site sites[2], snapshot;
bit has_snapshot, has_copy;

byte sequence_of[CHUNKS + 1]; /* a chunk's number stands for its hash */
byte chunks = 1, writes, accidents;
byte head, head_data, timeline = 1;
bit owner; /* the site that began the timeline */
byte i;

#define COPY(to, from) to.data = from.data; to.claims = from.claims; to.address = from.address; to.is_heir = 0

#if defined(FAULT_trusts_cluster_id)
#define IS_PROVEN(s, chunk) (sites[s].claims == 0 || sites[s].address == s)
#elif defined(FAULT_ignores_addresses)
#define IS_PROVEN(s, chunk) HAS(sites[s].claims, chunk)
#elif defined(FAULT_any_claim_will_do)
#define IS_PROVEN(s, chunk) (sites[s].claims != 0 && sites[s].address == s)
#else
#define IS_PROVEN(s, chunk) (HAS(sites[s].claims, chunk) && sites[s].address == s)
#endif

inline chunk_make() {
    next = chunks;
    chunks++;
    sequence_of[next] = sequence_of[known] + 1;
    read = sites[s].data
}

/* Forgets the claims that the known chunk has made useless. */
inline claim() {
    for (i : 0 .. CHUNKS) {
        if
#ifdef FAULT_forgets_rival_claims
        :: i != known -> sites[s].claims = sites[s].claims & ~BIT(i)
#else
        :: i != known && sequence_of[i] <= sequence_of[known] -> sites[s].claims = sites[s].claims & ~BIT(i)
#endif
        :: else
        fi
    }
    i = 0;
    sites[s].claims = sites[s].claims | BIT(next)
}

inline forget() {
    known = 0; next = 0; read = 0; forks = 0; is_open = 0; losses_seen = 0
}

byte losses[2]; /* of each site's disks */

proctype archiver(bit s; bit may_adopt) {
    byte known, next, read, losses_seen; /* losses_seen: losses[s] at the claim */
    bit is_open, forks;
    do
    :: d_step { !is_open && (s == 0 || has_copy) -> known = head; is_open = 1 }
    :: d_step { is_open -> forget() } /* killed */
    :: d_step {
        is_open && next == 0 && !IS_PROVEN(s, known) ->
        assert(known != head || !sites[s].is_heir); /* the site with the archive's history is never refused */
        forget()
    }
    :: d_step {
        is_open && next == 0 && IS_PROVEN(s, known) && chunks <= CHUNKS ->
        chunk_make();
        losses_seen = losses[s];
#ifndef FAULT_claims_after_storing
        claim()
#endif
    }
    :: d_step {
        may_adopt && is_open && next == 0 && !IS_PROVEN(s, known) && known == head && chunks <= CHUNKS &&
        accidents < ACCIDENTS ->
        accidents++;
        chunk_make();
        losses_seen = losses[s];
        forks = 1;
#ifdef FAULT_adoption_keeps_claims
        sites[s].claims = sites[s].claims | BIT(next);
#else
        sites[s].claims = BIT(next);
#endif
        sites[s].address = s
    }
    :: d_step {
        next != 0 ->
        if
        :: head == known ->
            if
            :: forks -> timeline++; owner = s
            :: else ->
                assert(owner == s);                /* only an adoption gives the archive to another site */
                assert((head_data & ~read) == 0)   /* a timeline never loses a write */
            fi;
            head = next;
            head_data = read;
            sites[1 - s].is_heir = 0;
            sites[s].is_heir = (losses_seen == losses[s]);
            known = next; next = 0; read = 0; forks = 0; losses_seen = 0
        :: else -> forget() /* the chunk exists */
        fi
    }
    od
}

inline lose(s) {
    accidents++;
    losses[s]++
}

init {
    atomic {
        sites[0].claims = BIT(0);
        sites[0].is_heir = 1;
        run archiver(0, 1);
        run archiver(0, 0);
        run archiver(1, 1)
    }
    do
    :: d_step { writes < WRITES -> sites[0].data = sites[0].data | BIT(writes); writes++ }
    :: d_step { writes < WRITES && has_copy -> sites[1].data = sites[1].data | BIT(writes); writes++ }
    :: d_step { !has_snapshot -> COPY(snapshot, sites[0]); has_snapshot = 1 }
    :: d_step { accidents < ACCIDENTS && has_snapshot && !has_copy -> lose(1); COPY(sites[1], snapshot); has_copy = 1 }
    :: d_step { accidents < ACCIDENTS && has_snapshot -> lose(0); COPY(sites[0], snapshot) }
    :: d_step {
        accidents < ACCIDENTS ->
        lose(0);
        sites[0].data = 0; sites[0].claims = 0; sites[0].is_heir = 0
    }
    od
}
