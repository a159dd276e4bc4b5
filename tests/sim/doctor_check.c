#include "tests/sim/doctor_check.h"

#include <stdio.h>
#include <stdlib.h>

#include "server/cluster/keyspaces.h"
#include "server/protocol/admin/monitor/findings.h"
#include "tests/sim/cluster_impl.h"

/* The nodes may take two seconds to call a replica behind, on clocks that drift. */
enum { LOOK_MS = 10, SECONDS_KEPT = 4 };

struct doctor_check {
    uint64_t look_ns, sample_ns;
    uint64_t committed[SECONDS_KEPT][GROUPS_MAX]; /* by second, the oldest first; 0: no replica was open */
};

struct doctor_check *doctor_check_create(void)
{
    return calloc(1, sizeof(struct doctor_check));
}

/* ---- what doctor says ---- */

struct opinion {
    bool is_content;
    char *why;
    size_t why_size;
};

/* Findings about upkeep would hide a silence about replicas. The archive falls behind once its workload has ended the
 * archiver. */
static void finding_note(void *context, const struct finding *f)
{
    struct opinion *o = context;
    if (f->check == FINDING_DISK_FILLING || f->check == FINDING_CLOCK_WRONG || f->check == FINDING_PARTITION_CLOCK ||
        f->check == FINDING_OVERLOADED || f->check == FINDING_UPGRADE_UNFINISHED || f->check == FINDING_BUDGET_SPENT ||
        f->check == FINDING_ARCHIVE_BEHIND || f->check == FINDING_ARCHIVE_GAP || f->check == FINDING_MACHINE_MAJORITY ||
        !o->is_content)
        return;
    o->is_content = false;
    (void)snprintf(o->why, o->why_size, "%s", f->text);
}

static void node_examine(struct cluster *c, uint32_t node, struct opinion *o)
{
    struct status_groups groups;
    struct node_status status;
    bool is_collected = status_groups_collect(cluster_worker(c, node), &groups);
    assert(is_collected);
    status_collect(cluster_worker(c, node), groups, &status);
    const struct examination e = {.w = cluster_worker(c, node), .status = &status, .found = finding_note, .context = o};
    findings_each(&e);
    if (o->is_content && findings_are_pending(&e)) {
        o->is_content = false;
        (void)snprintf(o->why, o->why_size, "node %u cannot tell yet", node);
    }
    free(groups.at);
}

bool doctor_is_content(struct cluster *c, char *why, size_t why_size)
{
    struct opinion o = {true, why, why_size};
    for (uint32_t i = 1; i <= c->o.nodes; i++) {
        if (cluster_worker(c, i) != NULL || !cluster_is_member(c, i)) continue;
        (void)snprintf(why, why_size, "node %u is down", i);
        return false;
    }
    for (uint32_t node = 1; node <= c->o.nodes && o.is_content; node++)
        if (cluster_is_member(c, node)) node_examine(c, node, &o);
    return o.is_content;
}

/* ---- what is so ---- */

struct truth {
    uint64_t committed[GROUPS_MAX];
    const struct group *newest[GROUPS_MAX]; /* by its descriptor */
};

static void truth_see(const struct cluster *c, struct truth *t)
{
    for (uint32_t i = 1; i <= c->o.nodes; i++) {
        const struct worker *w = cluster_is_member(c, i) ? cluster_worker(c, i) : NULL;
        uint64_t id;
        void *v;
        for (uint32_t cursor = 0; w != NULL && kv_map_next(&w->groups, &cursor, &id, &v);) {
            const struct group *g = v;
            if (id >= GROUPS_MAX || g->installing) continue;
            if (g->apply_to > t->committed[id]) t->committed[id] = g->apply_to;
            if (t->newest[id] == NULL || g->descriptor.conf_epoch > t->newest[id]->descriptor.conf_epoch)
                t->newest[id] = g;
        }
    }
}

/* Replicas of a partition that is merged or dropped end one by one. */
static bool is_ending(const struct cluster *c, const struct descriptor *d)
{
    for (uint32_t node = 1; node <= c->o.nodes; node++) {
        const struct worker *w = cluster_worker(c, node);
        if (w != NULL && (keyspaces_is_gone(w, d->keyspace) || map_has_ended(w, d->id))) return true;
    }
    return d->frozen_merge != 0;
}

static bool is_unwell(const struct cluster *c, const struct descriptor *d, uint64_t due, char *why, size_t why_size)
{
    for (const struct descriptor_replica *r = d->replicas; r < d->replicas + d->replica_count; r++) {
        if (r->role != DESCRIPTOR_VOTER) continue;
        const struct group *g = replica_at(c, r->node, d->id, r->id);
        if (g != NULL && !g->rowless && log_last(store_log(g->w->store), d->id) >= due) continue;
        (void)snprintf(why, why_size, "doctor finds all well, but replica %u of group %u on node %u %s", r->id, d->id,
                       r->node, g == NULL ? "is missing" : "is seconds behind");
        return !is_ending(c, d);
    }
    return false;
}

bool doctor_check(struct doctor_check *d, struct cluster *c, char *why, size_t why_size)
{
    uint64_t now_ns = sim_now_ns(c->o.sim);
    if (now_ns < d->look_ns) return true;
    d->look_ns = now_ns + KV_MS(LOOK_MS);
    struct truth t = {0};
    truth_see(c, &t);
    if (now_ns >= d->sample_ns) {
        d->sample_ns = now_ns + KV_SECONDS(1);
        memmove(d->committed[0], d->committed[1], (SECONDS_KEPT - 1) * sizeof d->committed[0]);
        memcpy(d->committed[SECONDS_KEPT - 1], t.committed, sizeof t.committed);
    }
    bool is_wrong = false;
    char finding[FINDING_TEXT_BYTES];
    for (uint32_t id = 0; id < GROUPS_MAX && !is_wrong; id++) {
        uint64_t due = d->committed[0][id]; /* above all that there is now, if the group has begun again */
        if (due == 0 || t.newest[id] == NULL) continue;
        is_wrong = due <= t.committed[id] && is_unwell(c, &t.newest[id]->descriptor, due, why, why_size);
    }
    return !is_wrong || !doctor_is_content(c, finding, sizeof finding);
}
