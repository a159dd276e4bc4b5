#ifndef SERVER_LOAD_H
#define SERVER_LOAD_H
#include "client/base/key.h"
#include "server/core/sketch.h"
#include "server/replica/group/load/meter.h"
#include "server/replica/group/load/saturation.h"

/* What partitions are asked for, and how large they are.
 *
 * Every replica counts what it serves: a leader reads and writes, a follower the reads that may be its; what a node only
 * forwards counts where it is served. On the path of a request that is an increment and the countdown to the next sample, of
 * which a worker takes about LOAD_SAMPLES_MAX a second however much it serves; each stands for the requests since the one before. Once a second
 * counts become rates, averages that forget within LOAD_WINDOW_S. A partition that serves more than one request a second has a
 * sketch of its hottest keys and a sample of its keys (sketch.h), about 7 KB and those keys; others have none.
 *
 *   load.c         counts, rates, samples
 *   load_size.c    sizes, from the last checkpoint (storage/checkpoint/lmdb_size.h)
 *   load_cross.c   transactions that cross a boundary, counted by the node that coordinates them
 *   meter.h        requests that this node coordinates, as operators see them
 *   load_report.c  what leaders tell of that to who leads partition 0
 *   load_hot.c     KVHOT */
enum { LOAD_WINDOW_S = 10,
       LOAD_SAMPLES_MAX = 1024 };
enum load_kind { LOAD_READ,
                 LOAD_WRITE,
                 LOAD_KINDS };

struct group;
struct kv_buf;
struct partition;
struct peer_load;
struct kv_txn_command;
struct txn_plan;
struct worker;

struct load_hot { /* of a partition in use */
    struct sketch keys;
    struct sample sample;
    struct slot_spans spans; /* of a hash partition */
    double keyless;          /* weight of what names no key, such as the steps of transactions */
    double seconds; /* forgetting as the sketch does: weight / seconds is a rate */
};
struct load {                    /* of a replica; zero: nothing served */
    struct load **link;          /* in the worker's list of those that serve something; NULL: not in it */
    uint64_t other_bytes;        /* in its range in the checkpoint, of what store_tally() leaves out */
    uint64_t counts[LOAD_KINDS]; /* ever */
    struct load *next;
    uint64_t seen[LOAD_KINDS]; /* as of the last tick */
    double sums[LOAD_KINDS];
    double seconds;
    double rates[LOAD_KINDS]; /* requests a second, as of the last tick */
    uint64_t since_ns;        /* what was before counts no more: another role, another range */
    uint32_t range_epoch;
    bool leads;
    struct load_hot *hot; /* NULL: quiet */

    uint32_t sized_epoch;  /* the range epoch for which these hold; another one than the partition's: not known */
    struct kv_key *middle; /* where about half of the bytes end; NULL: not inside, or not worth keeping. Owned */
};
struct loads { /* a worker's */
    struct load *active;
    uint32_t countdown, gap; /* until the next sample; requests that one stands for */
    uint32_t samples;        /* taken since the last tick */
    uint64_t random;
    uint64_t served[LOAD_KINDS], served_seen;
    uint64_t crossed; /* transactions across partitions that it has coordinated, ever */
    uint64_t tick_ns, tell_ns, tell_all_ns, size_ns;
    uint64_t checkpoint; /* number of the last one that sizes were taken from, plus one */
    bool weighs;         /* leaders are spread by load at present (coordinator.c), */
    bool is_calm;        /* and there is hardly any */
    uint32_t told_node;  /* who led partition 0 when all was told last */
    struct saturation saturation;
    struct meters meters;
    bool is_sizing;
    bool has_coordinated; /* since the last tick (load_cross.c) */
};

void load_activate(struct loads *w, struct load *l);
void load_rearm(struct loads *w);
/* One more request served. True: a sample is due, by one of the three functions below. */
static inline bool load_count(struct loads *w, struct load *l, enum load_kind kind)
{
    l->counts[kind]++;
    w->served[kind]++;
    if (l->link == NULL) load_activate(w, l);
    if (w->countdown-- > 1) return false;
    load_rearm(w);
    return true;
}
void load_sample(struct group *g, enum load_kind kind, struct kv_slice encoded);
void load_sample_command(struct group *g, enum load_kind kind, const struct kv_txn_command *c);
void load_sample_transaction(struct group *g, enum load_kind kind, const struct txn_plan *plan, struct slot_span found);
struct slot_span load_slots(const struct group *g); /* of its range; zero unless it is of a hash keyspace */
void load_tick(struct worker *w, uint64_t now_ns);
void load_end(struct group *g); /* the replica goes */
double load_rate(const struct load *l);
bool load_is_sized(const struct group *g); /* not soon after its range changed */
uint64_t load_bytes(const struct group *g); /* of keys and values, about */

void load_size(struct worker *w, uint64_t now_ns);
void load_tell(struct worker *w, uint64_t now_ns);
void load_report_send(struct worker *w, const struct peer_load *l); /* to who leads partition 0, if that is known */
void load_learn(struct worker *w, const struct peer_load *l);
struct load_report *load_report_of(const struct worker *w, const struct partition *p,
                                   uint64_t now_ns); /* NULL: none that holds now */

/* A transaction that this worker has coordinated, and that so no leader has counted. */
void load_count_coordinated(struct worker *w, enum kv_key_kind kind, const struct txn_plan *plan,
                            struct slot_span found);
void load_tell_coordinated(struct worker *w);
/* At who leads partition 0: brings the rates of partition.crossings up to date. */
void load_crossings_step(struct partition *p, uint64_t now_ns);
#endif
