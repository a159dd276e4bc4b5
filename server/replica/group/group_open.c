#include "server/replica/group/group_impl.h"

#include <assert.h>
#include <stddef.h>
#include <stdlib.h>

#include "client/base/colored.h"
#include "client/base/prefetch.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/nodes.h"
#include "server/cluster/owners.h"
#include "server/core/feature.h"
#include "server/replica/group/rest.h"

enum { PAGE_BYTES = 4096,
       CACHE_LINE_BYTES = 64,
       GROUP_BYTES = (sizeof(struct group) + CACHE_LINE_BYTES - 1) / CACHE_LINE_BYTES * CACHE_LINE_BYTES,
       FIRST_BYTES = PAGE_BYTES - offsetof(struct group, descriptor.replicas) / CACHE_LINE_BYTES * CACHE_LINE_BYTES,
       MEMORY_BYTES = 4 * PAGE_BYTES };

enum { RESTART_SKIP_TERMS = 4096 };

/* The life of a replica's object, from what the store recovered to the end. */

void conf_from_descriptor(const struct descriptor *d, struct raft_conf *out)
{
    *out = (struct raft_conf){0};
    bool joint = descriptor_is_joint(d) && !descriptor_has_demoted(d);
    for (uint32_t i = 0; i < d->replica_count; i++) {
        raft_id id = d->replicas[i].id;
        switch (d->replicas[i].role) {
        case DESCRIPTOR_VOTER:
            out->voters[out->voter_count++] = id;
            if (joint) out->old[out->old_count++] = id;
            break;
        case DESCRIPTOR_LEARNER: out->learners[out->learner_count++] = id; break;
        case DESCRIPTOR_VOTER_INCOMING: out->voters[out->voter_count++] = id; break;
        case DESCRIPTOR_VOTER_OUTGOING:
            if (joint) out->old[out->old_count++] = id;
            else out->learners[out->learner_count++] = id;
            break;
        }
    }
}

static void raft_traced(void *context, const char *event, uint64_t a, uint64_t b)
{
    struct group *g = context;
    JOURNAL(g->w->journal, raft, DEBUG, event, "group=%u a=%llu b=%llu", g->id, (unsigned long long)a,
            (unsigned long long)b);
}

/* A group that never had a second member owes nobody a promise: ids are never reused, so the next
 * one tells (R2). An unapplied entry may be just adding one. */
static bool was_always_alone(const struct descriptor *d, const struct store_group *sg)
{
    for (uint32_t i = 0; i < sg->log.run_count; i++)
        if (sg->log.runs[i].is_conf) return false;
    return d->replica_count == 1 && d->replica_next == d->replicas[0].id + 1 && d->replicas[0].id == 1;
}

enum kv_err group_describe(struct group *g, const struct descriptor *d)
{
    feature_learn(g->w, d->feature);
    if (d->list.data == g->descriptor.list.data) { /* none, or the same */
        if (d->list.size == 0) (void)descriptor_rule(d, NULL, &g->rule);
        g->descriptor = *d;
        return KV_OK;
    }
    struct kv_arena memory = {0};
    struct kv_key_rule rule;
    struct descriptor own = *d;
    own.list = kv_arena_copy(&memory, d->list);
    if (d->list.size > 0 && own.list.data == NULL) abort(); /* out of memory: the log replays it exactly */
    enum kv_err err = descriptor_rule(&own, &memory, &rule);
    if (err != KV_OK) {
        kv_arena_free(&memory);
        return err;
    }
    kv_arena_free(&g->rule_memory);
    g->rule_memory = memory;
    g->rule = rule;
    g->descriptor = own;
    return KV_OK;
}

/* The core lies behind it: one piece of memory, and where it is is known before any of it is read. What a write looks at is in the
 * second of its pages, with other members in the third as well: after each system call the page tables are asked for every page. */
static struct raft *raft_of(const struct group *g)
{
    return (struct raft *)((uintptr_t)g + GROUP_BYTES);
}

static struct group *group_make(const struct worker *w)
{
    size_t bytes = GROUP_BYTES + raft_memory();
    assert(FIRST_BYTES + bytes <= MEMORY_BYTES); /* a byte more would be a page more, of thousands */
    return kv_colored_make(FIRST_BYTES, bytes, w->replicas->lives);
}

enum kv_err group_open(struct worker *w, const struct store_group *sg, bool fresh, struct group **out)
{
    bool rowless = sg->state == CHECKPOINT_GROUP_INSTALLING;
    if (sg->log.damaged) return KV_CORRUPT;                /* it could neither vote nor take an entry (R4) */
    if (rowless && sg->owed_index == 0) return KV_CORRUPT; /* nor this one: its mark does not say what it votes by */
    struct group *g = group_make(w);
    if (g == NULL) return KV_NO_SPACE;
    g->w = w;
    g->base = (struct replica){.ops = &group_replica_ops, .descriptor = &g->descriptor};
    g->id = sg->log.group;
    g->replica = sg->replica;
    g->life = ++w->replicas->lives;
    g->state = REPLICA_MEMBER;
    g->rowless = rowless;
    struct descriptor d;
    enum kv_err err = descriptor_decode(sg->descriptor, &d);
    if (err == KV_OK) err = group_describe(g, &d);
    if (err != KV_OK) {
        kv_colored_free(g);
        return KV_CORRUPT;
    }
    conf_from_descriptor(&g->descriptor, &g->conf);
    g->applied = sg->applied;
    g->applied_term = sg->applied_term;
    g->clock_ms = sg->clock_ms;
    g->stamp.ms = sg->clock_ms;
    g->checkpointed = sg->checkpointed;
    g->replay_to = sg->log.last;
    g->commit_synced = sg->log.commit;
    g->apply_to = g->applied;
    g->leaderless_ns = env_now_ns(w->env);
    catch_up_open(g, fresh && !w->replicas->is_copy);
    const struct config *c = w->config;
    struct raft_options o = {.id = g->replica,
                             .election_ns = c->raft_election,
                             .heartbeat_ns = c->raft_heartbeat,
                             .lease_ns = c->raft_lease,
                             .quiet_ns = c->raft_quiet,
                             .stagger_ns = KV_MS(20),
                             .pace_ns = KV_MS(2),
                             .drift_ppm = (uint32_t)c->raft_drift,
                             .window_entries = RAFT_WINDOW_MAX,
                             .batch_entries = (uint32_t)c->raft_batch,
                             .restart_skip = RESTART_SKIP_TERMS,
                             .seed = worker_random(w),
                             .prevote = true,
                             .check_quorum = true,
                             .lease_reads = c->raft_lease_reads || MUTANT(lease_by_default),
                             .trace = raft_traced,
                             .trace_context = g};
    struct raft_run *runs = w->hooks->open(g) ? calloc(sg->log.run_count + 1, sizeof *runs) : NULL;
    if (runs == NULL) {
        w->hooks->close(g);
        kv_arena_free(&g->rule_memory);
        kv_colored_free(g);
        return KV_NO_SPACE;
    }
    for (uint32_t i = 0; i < sg->log.run_count; i++)
        runs[i] = (struct raft_run){sg->log.runs[i].term, sg->log.runs[i].count, sg->log.runs[i].is_conf};
    struct raft_boot boot = {.hard = {.term = sg->log.term, .vote = sg->log.vote, .commit = sg->log.commit},
                             .conf = g->conf,
                             .snapshot_index = sg->log.compacted_index,
                             .snapshot_term = sg->log.compacted_term,
                             .applied = g->applied,
                             .runs = runs,
                             .run_count = sg->log.run_count,
                             .fresh = fresh || was_always_alone(&g->descriptor, sg)};
    if (rowless) /* of a log nothing counts without the rows beneath it: the next install resets it */
        boot = (struct raft_boot){.hard = {.term = sg->log.term, .vote = sg->log.vote},
                                  .conf = g->conf,
                                  .owed_index = sg->owed_index,
                                  .owed_term = sg->owed_term};
    const char *fault = raft_boot_fault(&boot);
    if (fault == NULL) g->raft = raft_init(raft_of(g), &o, &boot, env_now_ns(w->env));
    free(runs);
    if (fault != NULL) {
        JOURNAL(w->journal, store, ERROR, "replica-not-intact", "group=%u replica=%u why=\"%s\"", g->id, g->replica, fault);
        group_close(g);
        return KV_CORRUPT;
    }
    if (w->replicas->is_copy) raft_distrust(g->raft);
    *out = g;
    return KV_OK;
}

void group_close(struct group *g)
{
    group_pace_stop(g);
    rest_forget(g);
    catch_up_close(g);
    load_end(g);
    g->w->hooks->close(g);
    sends_close(g);
    appends_orphan(g);
    if (g->stalled != NULL) append_free(g->stalled);
    staged_end(g->w, g->staged);
    kv_arena_free(&g->rule_memory);
    kv_colored_free(g);
}

enum { LINES_AT = offsetof(struct group, w) - CACHE_LINE_BYTES, /* what a write looks at */
       LINES_BYTES = 5 * CACHE_LINE_BYTES };
static_assert(offsetof(struct group, load.next) == LINES_AT + LINES_BYTES, "the front of its load ends them");
static_assert(offsetof(struct group, descriptor.frozen_merge) == LINES_AT, "the end of its descriptor begins them: what lies before that has to have the right size");

static inline void prefetch(const struct group *g)
{
#pragma GCC unroll 16
    for (size_t i = LINES_AT; i < LINES_AT + LINES_BYTES; i += CACHE_LINE_BYTES) kv_prefetch((const char *)g + i);
}

void group_prefetch(const struct worker *w, const struct group *g)
{
    prefetch(g);
    if (!w->is_alone) { /* who sent something is looked for, and written down */
        kv_prefetch(&g->descriptor.replicas);
        kv_prefetch(&g->heard_replica);
    }
    raft_prefetch(raft_of(g), w->is_alone);
}

static void stand_in(struct group_line *l, struct group *g, bool *stands)
{
    if (!*stands) group_line_put(l, g);
    *stands = true;
    if (!g->is_active) rest_activate(g);
    if (!g->w->in_turn) worker_turn(g->w);
}

void group_touch(struct group *g)
{
    stand_in(&g->w->dirty, g, &g->is_dirty);
}

void group_touch_pumped(struct group *g)
{
    stand_in(&g->w->settling, g, &g->settles);
}

uint32_t group_node_of(const struct group *g, raft_id replica)
{
    for (uint32_t i = 0; i < g->descriptor.replica_count; i++)
        if (g->descriptor.replicas[i].id == replica) return g->descriptor.replicas[i].node;
    return replica == g->heard_replica ? g->heard_node : 0;
}

uint32_t group_leader_node(const struct group *g)
{
    return g->leader == 0 ? 0 : group_node_of(g, g->leader);
}

bool group_leads(const struct group *g)
{
    return g->role == RAFT_LEADER;
}

bool group_is_out_of_touch(const struct group *g, uint64_t now_ns)
{
    uint64_t patience_ns = 2 * g->w->config->raft_election;
    if (g->leaderless_ns != 0 && now_ns - g->leaderless_ns > patience_ns) return true;
    return !owners_verdict(g->w, &g->descriptor).has_quorum;
}

bool group_is_replaying_to(const struct group *g, uint64_t index)
{
    return !g->rowless && g->applied < index && g->applied < log_last(store_log(g->w->store), g->id);
}
