/* After all faults have healed, a seed may make the links slow or long, or break one of them, and leave them so. Then
 * every node must read keys of all partitions, and every client must get an answer. */
#include "client/base/hash.h"
#include "server/request/request.h"
#include "tests/sim/swarm_impl.h"
#include "tests/sim/workloads/workload_set.h"

enum { NOTICE_SECONDS = 2, PROGRESS_SECONDS_MAX = 20, ROUND_TRIP_MS_MAX = 300, FAR_ELECTION_MS = 1500 };

static const char *const texts[] = {
    [LINKS_SLOW] = "slow links", [LINKS_FAR] = "long round trips", [LINKS_BROKEN] = "one broken link"};

/* By the seed itself, so that no other draw changes. */
void swarm_progress_plan(struct swarm *w)
{
    uint64_t drawn = kv_hash64(kv_str("links"), w->o.seed) % 16;
    enum swarm_fault like = drawn < 2 ? SWARM_NARROW : drawn < 4 ? SWARM_BRIDGE : SWARM_LAG;
    if (drawn > 4 || (w->o.faults >> like & 1) == 0) return;
    w->plan.links = like == SWARM_NARROW ? LINKS_SLOW : like == SWARM_BRIDGE ? LINKS_BROKEN : LINKS_FAR;
}

void swarm_progress_tune(const struct swarm_plan *p, struct config *c)
{
    if (p->links == LINKS_FAR) c->raft_election = KV_MS(FAR_ELECTION_MS);
}

static bool is_there(struct swarm *w, uint32_t node)
{
    return cluster_is_member(w->cluster, node) && cluster_up(w->cluster, node);
}

/* False: there are too few nodes. */
static bool impair(struct swarm *w)
{
    struct sim_host *hosts[CLUSTER_NODES_MAX];
    uint32_t count = 0;
    for (uint32_t node = 1; node <= w->plan.nodes; node++)
        if (is_there(w, node)) hosts[count++] = cluster_host(w->cluster, node);
    if (count < 3) return false;
    uint32_t first = (uint32_t)swarm_below(w, count),
             second = (first + 1 + (uint32_t)swarm_below(w, count - 1)) % count;
    if (w->plan.links == LINKS_BROKEN) sim_link_block(w->sim, hosts[first], hosts[second]);
    if (w->plan.links == LINKS_BROKEN && swarm_chance(w, 500000)) sim_link_block(w->sim, hosts[second], hosts[first]);
    for (uint32_t from = 0; from < count; from++) {
        for (uint32_t to = 0; to < count; to++) {
            uint64_t rate = UINT64_C(512) << (10 + swarm_below(w, 4)); /* 4 to 32 Mbit/s */
            uint64_t way_ns = KV_MS(ROUND_TRIP_MS_MAX / 2) >> swarm_below(w, 3);
            if (w->plan.links == LINKS_SLOW) sim_link_rate(w->sim, hosts[from], hosts[to], rate);
            if (w->plan.links == LINKS_FAR) sim_link_delay(w->sim, hosts[from], hosts[to], way_ns);
        }
    }
    return true;
}

static void probe_answered(struct request *r, const struct kv_reply *reply)
{
    struct swarm_probe *probe = r->owner;
    probe->is_open = false;
    probe->err = reply->err;
    probe->read_count += reply->err == KV_OK;
}

/* A node reads its keys one after the other, each until it succeeds. True: it has read all. */
static bool probe_step(struct swarm *w, uint32_t node)
{
    enum { KEYS = 12 };
    struct swarm_probe *probe = &w->probes[node];
    if (!probe->is_open && probe->err == KV_BUSY) probe->refused_ns = sim_now_ns(w->sim);
    if (!is_there(w, node) || !cluster_has_role(w->cluster, node, KV_NODE_GATEWAY) || probe->read_count >= KEYS)
        return true;
    struct worker *worker = cluster_worker(w->cluster, node); /* one that is stopping takes no more from its clients */
    if (probe->is_open || worker->stopping) return false;
    struct request *r = request_make(worker);
    if (r == NULL) {
        probe->err = KV_BUSY;
        return false;
    }
    char key[24];
    (void)snprintf(key, sizeof key, "probe%u", probe->read_count);
    struct kv_slice arg = kv_str(key);
    worker_clock_forget(r->w);
    r->body = (struct kv_request){.op = KV_OP_GET, .keyspace = KV_KEYSPACE_DEFAULT, .args = &arg, .arg_count = 1};
    r->done = probe_answered;
    r->owner = probe;
    probe->is_open = true;
    request_start(r);
    return false;
}

/* Runs until all nodes have read their keys and all clients have an answer. Returns a node that has not; 0: none. */
static uint32_t run_probes(struct swarm *w, struct workload_counts *counts)
{
    uint32_t stuck = 0;
    for (uint64_t end_ns = sim_now_ns(w->sim) + KV_SECONDS(PROGRESS_SECONDS_MAX); sim_now_ns(w->sim) < end_ns;) {
        stuck = 0;
        for (uint32_t node = 1; node <= w->plan.nodes; node++)
            if (!probe_step(w, node)) stuck = node;
        workload_counts(w->workload, counts);
        if (w->out->failed || (stuck == 0 && counts->ok_min > 0)) break;
        sim_run_until(w->sim, sim_now_ns(w->sim) + KV_MS(20));
    }
    return stuck;
}

static bool were_all_stuck_refused(struct swarm *w)
{
    enum { LATELY_SECONDS = 5 };
    for (uint32_t node = 1; node <= w->plan.nodes; node++)
        if (!probe_step(w, node) && w->probes[node].refused_ns + KV_SECONDS(LATELY_SECONDS) < sim_now_ns(w->sim))
            return false;
    return true;
}

void swarm_progress_check(struct swarm *w)
{
    if (w->plan.links == LINKS_SOUND || !impair(w)) return;
    sim_note(w->sim, NULL, "from now on: %s", texts[w->plan.links]);
    sim_run_until(w->sim, sim_now_ns(w->sim) + KV_SECONDS(NOTICE_SECONDS));
    workload_mark(w->workload);
    struct workload_counts counts = {0};
    uint32_t stuck = run_probes(w, &counts);
    /* A shrunken limit.queue may be less than the workloads keep open over such links, and then BUSY is the right
     * answer. But the probes must get through when they stop. */
    if (stuck != 0 && counts.ok_min > 0 && w->plan.queue_max != 0 && were_all_stuck_refused(w)) {
        workload_stop(w->workload);
        workload_set_stop(w->plugins);
        stuck = run_probes(w, &counts);
    }
    if (stuck != 0)
        swarm_fail(w, "progress: with %s, node %u cannot read probe%u: %s", texts[w->plan.links], stuck,
                   w->probes[stuck].read_count, kv_err_name(w->probes[stuck].err));
    else if (counts.ok_min == 0) swarm_fail(w, "progress: with %s, a client has no answer", texts[w->plan.links]);
    if (!w->out->failed) swarm_faults_heal(w);
}
