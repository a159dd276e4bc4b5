#include "server/control/shape.h"

#include <stdlib.h>

#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/control/jobs.h"
#include "server/control/merge.h"
#include "server/control/state.h"
#include "server/replica/group/group.h"

enum { LIGHT_LOAD = 1000 }; /* requests a second that merges are judged by, where no coordinator.split.load is set */
enum { AGAIN = 3, /* times coordinator.settle: until what was asked for is done, or refused, and loads are told of what became of it */
       DOUBLED_MAX = 6 };
enum {
    TIED = 2,     /* times coordinator.settle: a shorter burst of transactions merges nothing */
    JOINING = 6,  /* likewise: so long a join goes on, although its first merges leave loads unknown */
    UNDOES = 120, /* likewise: a join so soon after a split by load undoes it */
    HELD = 12     /* likewise: then the next split by load waits so long, and twice as long each time */
};

static bool may_meet(const struct worker *w, uint32_t at, const struct descriptor *left)
{
    const struct partition *next = map_at(w, at + 1);
    const struct descriptor *right = next == NULL ? NULL : map_descriptor(next);
    if (right == NULL || left->to.size == 0 || !kv_slice_eq(kv_key_slice(&left->to), kv_key_slice(&right->from))) return false;
    bool other_labels = left->kind == DESCRIPTOR_LIST && right->from.size == KV_KEY_PREFIX_BYTES_MAX;
    return left->keyspace == right->keyspace && !other_labels && merge_has_same_nodes(left, right);
}

static bool is_changing(const struct partition *p, const struct descriptor *d)
{
    return map_leader(p) == 0 || d->frozen_merge != 0 || descriptor_is_changing(d);
}

/* What was refused will be again, likely: each time it waits twice as long. */
static bool is_asked(const struct load_asked *a, uint64_t first_ns, uint64_t now_ns)
{
    if (a->times == 0) return false;
    return now_ns - a->ns < first_ns << (a->times - 1 < DOUBLED_MAX ? a->times - 1 : DOUBLED_MAX);
}

static void note_asked(struct load_asked *a, uint64_t now_ns)
{
    a->ns = now_ns;
    a->times++;
}

/* NULL: none is remembered. */
static struct load_split *load_split_of(const struct worker *w, uint32_t partition)
{
    struct load_split *all = w->control->load_splits;
    for (uint32_t i = 0; i < LOAD_SPLITS_MAX && all[i].ns != 0; i++)
        if (all[i].partition == partition) return &all[i];
    return NULL;
}

static void note_load_split(struct worker *w, uint32_t partition, uint64_t now_ns)
{
    struct load_split *all = w->control->load_splits, *s = load_split_of(w, partition);
    if (s == NULL) {
        s = all;
        for (uint32_t i = 1; i < LOAD_SPLITS_MAX; i++)
            if (all[i].ns < s->ns) s = &all[i];
        *s = (struct load_split){.partition = partition};
    }
    s->is_undone = false;
    s->ns = now_ns;
}

static void note_join(struct worker *w, uint32_t left, uint64_t now_ns)
{
    struct load_split *s = load_split_of(w, left);
    if (s == NULL || s->is_undone) return;
    s->undone_count = now_ns - s->ns < UNDOES * w->config->coordinator_settle ? s->undone_count + 1 : 0;
    s->is_undone = true;
    s->ns = now_ns;
}

/* Every cycle of splits and joins has a leftmost partition that lasts, so holding that one slows the whole cycle. */
static bool is_held(const struct worker *w, uint32_t partition, uint64_t now_ns)
{
    const struct load_split *s = load_split_of(w, partition);
    return s != NULL && s->is_undone &&
           is_asked(&(struct load_asked){s->ns, s->undone_count}, HELD * w->config->coordinator_settle, now_ns);
}

/* Until its leader has told: half of what it had as a larger one; and of what was split off, as much as its parent, the one before. */
static uint64_t guess(const struct partition *p, const struct shaping_partition *before)
{
    const struct descriptor *d = map_descriptor(p);
    if (d->keyspace == KV_KEYSPACE_SYSTEM) return 0;
    if (p->load != NULL) return p->load->range_epoch == d->range_epoch ? p->load->rate : p->load->rate / 2;
    return before != NULL && !before->is_known && before->keyspace == d->keyspace ? before->load : 0;
}

bool shape_is_saturating(const struct shaping_limits *limits, const struct load_report *r)
{
    return limits->is_by_saturation && r != NULL && (r->median.size > 0 || r->is_lone);
}

static void partition_see(struct worker *w, uint32_t at, const struct shaping_limits *limits, uint64_t now_ns, struct shaping_partition *out)
{
    const struct partition *p = map_at(w, at);
    const struct descriptor *d = map_descriptor(p);
    const struct kv_keyspace *k = keyspaces_find(w, d->keyspace);
    const struct kv_job *job = jobs_on(w, p->id);
    struct load_report *r = load_report_of(w, p, now_ns);
    *out = (struct shaping_partition){.id = p->id,
                                      .keyspace = d->keyspace,
                                      .created = k == NULL ? KV_PARTITIONS_DEFAULT : k->partitions,
                                      .is_known = r != NULL,
                                      .is_busy = d->keyspace == KV_KEYSPACE_SYSTEM || is_changing(p, d),
                                      .splits = job != NULL && job->kind == KV_JOB_SPLIT,
                                      .merges = job != NULL && job->kind == KV_JOB_MERGE && job->partition == p->id,
                                      .meets_next = may_meet(w, at, d)};
    if (r == NULL) {
        out->load = guess(p, at == 0 ? NULL : out - 1);
        return;
    }
    out->load = r->rate;
    out->bytes = r->has_bytes ? r->bytes : 0;
    out->is_busy = out->is_busy || is_asked(&r->asked, AGAIN * w->config->coordinator_settle, now_ns);
    out->halves_load = r->median.size > 0;
    out->halves_bytes = r->middle.size > 0;
    bool is_cold = r->has_bytes && !shape_is_saturating(limits, r) && shaping_is_cold(limits, r->rate, r->bytes);
    if (!is_cold) r->cold_ns = 0;
    else if (r->cold_ns == 0) r->cold_ns = now_ns;
    uint64_t after = w->config->coordinator_merge_after;
    out->is_cold = is_cold && after != 0 && now_ns - r->cold_ns >= after;
}

static void crossings_see(struct worker *w, struct partition *p, uint64_t now_ns, struct shaping_partition *out)
{
    const struct load_report *r = load_report_of(w, p, now_ns);
    if (!keyspaces_is_adaptive(w, out->keyspace)) return;
    load_crossings_step(p, now_ns);
    uint64_t inside = (uint64_t)p->crossings.inside.rate; /* where their keys are is not known */
    out->is_adaptive = true;
    out->is_held = out->halves_load && is_held(w, p->id, now_ns);
    out->is_sized = r != NULL && r->has_bytes;
    out->local = inside + (r == NULL ? 0 : r->rate - r->keyless);
    out->would_cross = inside + (r == NULL ? 0 : r->would_cross);
    out->crossing = w->config->coordinator_merge_after == 0 ? 0 : (uint64_t)p->crossings.across.rate;
    out->is_busy = out->is_busy || jobs_on(w, p->id) != NULL;
}

static void join_see(struct worker *w, struct load_crossings *c, uint64_t now_ns, struct shaping_partition *out)
{
    uint64_t settle_ns = w->config->coordinator_settle;
    if (!out->is_tied) c->tied_ns = 0;
    else if (c->tied_ns == 0) c->tied_ns = now_ns;
    if (out->is_certain && now_ns - c->tied_ns >= TIED * settle_ns) {
        if (now_ns >= c->joins_until_ns)
            JOURNAL(w->journal, main, INFO, "boundary-crossed", "partition=%u crossing=%llu local=%llu", out->id,
                    (unsigned long long)out->crossing, (unsigned long long)out->local);
        c->joins_until_ns = now_ns + JOINING * settle_ns;
    }
    if (!out->is_adaptive) c->joins_until_ns = 0;
    out->is_joining = now_ns < c->joins_until_ns;
    if (!out->is_joining) c->asked = (struct load_asked){0};
    out->is_busy = out->is_busy || is_asked(&c->asked, settle_ns / 2, now_ns);
}

/* Said once of each: nothing can be done but by those who use that key. */
static void say_lone(struct worker *w, const struct shape *s, uint32_t at, uint64_t now_ns)
{
    struct load_report *r = load_report_of(w, map_at(w, at), now_ns);
    bool is_lone = r != NULL && r->is_lone && shaping_is_hot(&s->limits, r->rate, s->load_all);
    if (is_lone && !r->is_lone_said)
        JOURNAL(w->journal, main, WARN, "hot-key", "partition=%u rate=%llu why=\"one key has most of it, so that no split can spread it\" next=\"kvctl hot\"",
                s->partitions[at].id, (unsigned long long)r->rate);
    if (r != NULL) r->is_lone_said = is_lone || (r->is_lone_said && r->is_lone);
}

bool shape_see(struct worker *w, uint32_t nodes, bool has_room, uint64_t now_ns, struct shape *out)
{
    uint64_t split_load = w->config->coordinator_split_load;
    *out = (struct shape){.limits = {.split_bytes = w->config->coordinator_split_bytes,
                                     .split_load = split_load == 0 ? LIGHT_LOAD : split_load,
                                     .partitions_max = (uint32_t)w->config->coordinator_partitions,
                                     .nodes = nodes,
                                     .is_by_saturation = split_load == 0,
                                     .has_room = has_room}};
    while (map_at(w, out->count) != NULL) out->count++;
    out->partitions = calloc(out->count + 1, sizeof *out->partitions);
    if (out->partitions == NULL) return false;
    for (uint32_t i = 0; i < out->count; i++) {
        partition_see(w, i, &out->limits, now_ns, &out->partitions[i]);
        crossings_see(w, map_at(w, i), now_ns, &out->partitions[i]);
        out->load_all += out->partitions[i].load;
        out->is_saturated =
            out->is_saturated || shape_is_saturating(&out->limits, load_report_of(w, map_at(w, i), now_ns));
        out->known += out->partitions[i].is_known;
    }
    shaping_tie(&out->limits, out->partitions, out->count);
    for (uint32_t i = 0; i < out->count; i++) join_see(w, &map_at(w, i)->crossings, now_ns, &out->partitions[i]);
    out->is_partial = (uint64_t)(out->known + 1) * 10 < (uint64_t)out->count * 9;
    for (uint32_t i = 0; out->is_partial && i < out->count; i++) out->partitions[i].halves_load = false;
    return true;
}

uint32_t shape_plan(struct worker *w, struct shape *s, uint64_t now_ns, struct shaping_step *steps, uint32_t steps_max)
{
    for (uint32_t i = 0; i < s->count && jobs_pause_merges(w); i++) s->partitions[i].meets_next = false;
    uint32_t count = shaping_plan(&s->limits, s->partitions, s->count, steps, steps_max);
    for (uint32_t i = 0; i < s->count; i++) say_lone(w, s, i, now_ns);
    for (const struct shaping_step *step = steps; step < steps + count; step++) {
        const struct shaping_partition *p = &s->partitions[step->at];
        if (step->reason == SHAPING_SPLIT_LOAD && p->is_adaptive) note_load_split(w, p->id, now_ns);
        if (step->reason == SHAPING_JOIN) {
            note_join(w, p->id, now_ns);
            note_asked(&map_at(w, step->at + 1)->crossings.asked, now_ns);
        }
        for (uint32_t at = step->at; at <= step->at + shaping_merges(step->reason); at++) {
            if (step->reason != SHAPING_JOIN) note_asked(&load_report_of(w, map_at(w, at), now_ns)->asked, now_ns);
            s->partitions[at].is_busy = true;
        }
    }
    return count;
}

struct kv_slice shape_key(const struct worker *w, const struct shaping_step *step)
{
    const struct partition *p = map_at(w, step->at);
    if (shaping_merges(step->reason)) return kv_key_slice(&map_descriptor(p)->to);
    return step->reason == SHAPING_SPLIT_LOAD ? p->load->median : p->load->middle;
}

void shape_free(struct shape *s)
{
    free(s->partitions);
    *s = (struct shape){0};
}
