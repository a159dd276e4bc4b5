#include "server/control/shaping.h"

enum { COLD_LOAD = 8, /* two cold ones serve together at most 1 / 8 of split_load */
       COLD_BYTES = 4 };

/* A transaction across partitions costs about four times as much as inside one. These are the numbers of local requests
 * for each one that crosses a boundary. */
enum {
    JOIN_LOCAL_MAX = 4,   /* of a run that is joined: the crossing ones are at least half of its work */
    LIGHT_LOCAL_MAX = 12, /* of one that serves less than split_load, and so gains nothing from its partitions */
    TIE_LOCAL_MAX = 12,   /* of two neighbours that belong to one run */
    SPLIT_LOCAL_MIN = 16, /* of a partition that is split by load */
    JOIN_LOAD = 100       /* less than 1 / 100 of split_load is not worth a merge */
};

struct plan {
    const struct shaping_limits *limits;
    const struct shaping_partition *p;
    uint32_t count;
    uint64_t load_all;
    struct shaping_step *steps;
    double urgency[SHAPING_STEPS_MAX];
    uint32_t step_count, steps_max;
};

bool shaping_is_cold(const struct shaping_limits *limits, uint64_t load, uint64_t bytes)
{
    return load <= limits->split_load / COLD_LOAD && bytes <= limits->split_bytes / COLD_BYTES;
}

static double load_max(const struct shaping_limits *limits, uint64_t load_all)
{
    double share = (double)load_all / (limits->nodes == 0 ? 1 : limits->nodes) * SHAPING_SHARE_PERCENT / 100;
    return limits->is_by_saturation || share > (double)limits->split_load ? share : (double)limits->split_load;
}

bool shaping_is_hot(const struct shaping_limits *limits, uint64_t load, uint64_t load_all)
{
    return limits->nodes > 1 && (double)load > load_max(limits, load_all);
}

static uint32_t keyspace_end(const struct plan *x, uint32_t from)
{
    uint32_t end = from;
    while (end < x->count && x->p[end].keyspace == x->p[from].keyspace) end++;
    return end;
}

/* ---- joins ---- */

struct run {
    uint32_t from, end;
    uint64_t local, bytes;
    uint64_t crossing; /* at the boundary with the most */
    uint64_t leaving;  /* crossing at its two ends */
    uint64_t along;    /* load of the neighbours that are taken along, which is not part of `local` */
    bool may_be_one, is_measured;
};

static bool is_measured(const struct shaping_partition *p)
{
    return p->is_known && p->is_sized;
}

static bool is_crossed(const struct shaping_partition *right)
{
    const struct shaping_partition *left = right - 1;
    return left->keyspace == right->keyspace && right->crossing > 0 &&
           right->crossing * TIE_LOCAL_MAX >= left->local + right->local;
}

/* `at` is next to it, on either side. Nothing crosses the start of a keyspace. */
static struct run run_with(struct run r, const struct shaping_partition *p, uint32_t count, uint32_t at)
{
    const struct shaping_partition *right = at < r.from ? &p[r.from] : &p[at];
    r.may_be_one = r.may_be_one && right[-1].meets_next;
    r.is_measured = r.is_measured && is_measured(&p[at]);
    if (right->crossing > r.crossing) r.crossing = right->crossing;
    r.local += p[at].local;
    r.bytes += p[at].bytes;
    if (at < r.from) r.from--;
    else r.end++;
    r.leaving = p[r.from].crossing + (r.end < count ? p[r.end].crossing : 0);
    return r;
}

/* A request that also leaves the run still needs two phases after a join, and is never in its `would_cross`. So only
 * those count that must lie inside: they are what would then keep the partition from being split. */
static bool is_worth_joining(const struct shaping_limits *limits, struct run r)
{
    uint64_t inside = r.crossing > r.leaving ? r.crossing - r.leaving : 0;
    uint64_t local_max = r.local + inside <= limits->split_load ? LIGHT_LOCAL_MAX : JOIN_LOCAL_MAX;
    return r.may_be_one && r.bytes <= limits->split_bytes / COLD_BYTES && inside > 0 &&
           inside * JOIN_LOAD >= limits->split_load && inside * local_max >= r.local;
}

/* Neighbours with little load come along, so that the application's next keys need no join of their own. */
static bool takes_along(const struct shaping_limits *limits, struct run *r, const struct shaping_partition *p,
                        uint32_t count, uint32_t at)
{
    struct run wider = run_with(*r, p, count, at);
    wider.local = r->local;
    wider.along += p[at].load;
    if (wider.along > limits->split_load || !is_worth_joining(limits, wider)) return false;
    *r = wider;
    return true;
}

void shaping_tie(const struct shaping_limits *limits, struct shaping_partition *p, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) p[i].is_tied = p[i].is_certain = false;
    for (uint32_t at = 0, joined_end = 0; at < count;) {
        struct run r = {
            at, at + 1, p[at].local, p[at].bytes, .may_be_one = p[at].is_adaptive, .is_measured = is_measured(&p[at])};
        while (r.end < count && is_crossed(&p[r.end])) r = run_with(r, p, count, r.end);
        if (is_worth_joining(limits, r)) {
            while (r.from > joined_end && takes_along(limits, &r, p, count, r.from - 1)) continue;
            while (r.end < count && takes_along(limits, &r, p, count, r.end)) continue;
            for (uint32_t i = r.from + 1; i < r.end; i++) {
                p[i].is_tied = true;
                p[i].is_certain = r.is_measured;
            }
            joined_end = r.end;
        }
        at = r.end;
    }
}

static bool is_bound(const struct shaping_partition *p)
{
    return p->is_tied || p->is_joining;
}

/* ---- splits and merges ---- */

static bool gains_by_split(const struct plan *x, const struct shaping_partition *p)
{
    if (x->limits->is_by_saturation && !x->limits->has_room) return false;
    if (p->is_held || is_bound(p) || (p + 1 < x->p + x->count && is_bound(p + 1))) return false;
    return p->would_cross * (SPLIT_LOCAL_MIN + 1) <= p->local;
}

/* How far it is above a limit, 1 being at it; 0: it is not, or cannot be split. */
static double urgency_of(const struct plan *x, const struct shaping_partition *p, enum shaping_reason *reason)
{
    if (p->is_busy || !p->is_known) return 0;
    double by_bytes = p->halves_bytes && p->bytes > x->limits->split_bytes ? (double)p->bytes / (double)x->limits->split_bytes : 0;
    bool spreads = p->halves_load && shaping_is_hot(x->limits, p->load, x->load_all) && gains_by_split(x, p);
    double by_load = spreads ? (double)p->load / load_max(x->limits, x->load_all) : 0;
    *reason = by_load >= by_bytes ? SHAPING_SPLIT_LOAD : SHAPING_SPLIT_BYTES;
    return by_load >= by_bytes ? by_load : by_bytes;
}

/* The most urgent steps_max, in order. */
static void split_add(struct plan *x, uint32_t at, enum shaping_reason reason, double urgency)
{
    uint32_t i = x->step_count;
    if (i == x->steps_max && x->urgency[i - 1] >= urgency) return;
    if (i < x->steps_max) x->step_count++;
    else i--;
    for (; i > 0 && x->urgency[i - 1] < urgency; i--) {
        x->urgency[i] = x->urgency[i - 1];
        x->steps[i] = x->steps[i - 1];
    }
    x->urgency[i] = urgency;
    x->steps[i] = (struct shaping_step){reason, at};
}

static void splits(struct plan *x)
{
    for (uint32_t from = 0, end; from < x->count; from = end) {
        end = keyspace_end(x, from);
        uint32_t most = end - from;
        for (uint32_t i = from; i < end; i++) most += x->p[i].splits;
        uint32_t room = most < x->limits->partitions_max ? x->limits->partitions_max - most : 0;
        for (uint32_t i = from; i < end && room > 0; i++) {
            enum shaping_reason reason = SHAPING_SPLIT_LOAD;
            double urgency = urgency_of(x, &x->p[i], &reason);
            if (urgency == 0) continue;
            split_add(x, i, reason, urgency);
            room--;
        }
    }
}

static bool may_merge(const struct plan *x, const struct shaping_partition *left)
{
    const struct shaping_partition *right = left + 1;
    bool idle = !left->is_busy && !right->is_busy && left->is_known && right->is_known;
    return idle && left->meets_next && left->is_cold && right->is_cold &&
           shaping_is_cold(x->limits, left->load + right->load, left->bytes + right->bytes);
}

/* Neither has a split in the same plan: not by load, since they are bound, and they are too small for one by size. */
static bool may_join(const struct plan *x, const struct shaping_partition *left)
{
    const struct shaping_partition *right = left + 1;
    return right->is_joining && !left->is_busy && !right->is_busy && left->meets_next &&
           left->bytes + right->bytes <= x->limits->split_bytes / 2;
}

static void merges(struct plan *x)
{
    for (uint32_t from = 0, end; from < x->count; from = end) {
        end = keyspace_end(x, from);
        uint32_t created = x->p[from].created == 0 ? 1 : x->p[from].created, left = end - from;
        for (uint32_t i = from; i < end; i++) left -= x->p[i].merges;
        for (uint32_t i = from; i + 1 < end && x->step_count < x->steps_max; i++) {
            bool joins = may_join(x, &x->p[i]);
            if (!joins && (left <= created || !may_merge(x, &x->p[i]))) continue;
            x->steps[x->step_count++] = (struct shaping_step){joins ? SHAPING_JOIN : SHAPING_MERGE, i};
            left--;
            i++; /* the right one has its step too */
        }
    }
}

uint32_t shaping_plan(const struct shaping_limits *limits, const struct shaping_partition *p, uint32_t count,
                      struct shaping_step *steps, uint32_t steps_max)
{
    struct plan x = {.limits = limits, .p = p, .count = count, .steps = steps, .steps_max = steps_max};
    if (steps_max > SHAPING_STEPS_MAX) x.steps_max = SHAPING_STEPS_MAX;
    if (x.steps_max == 0) return 0;
    for (uint32_t i = 0; i < count; i++) x.load_all += p[i].load;
    splits(&x);
    merges(&x);
    return x.step_count;
}
