#include <stdio.h>

#include "client/wire/job.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/nodes.h"
#include "server/control/jobs.h"
#include "server/core/feature.h"
#include "tests/sim/cluster_impl.h"
#include "tests/sim/doctor_check.h"
#include "tests/sim/swarm_impl.h"

/* A careless operator: commands with arguments drawn at random, repeated and abandoned, also with FORCE. They may
 * be refused, but must neither cost a quorum nor keep the cluster from healing.
 *
 * A command that gives up a vote uses the same margin as a lost disk does, and no guard can know of a loss that nobody
 * has noticed yet. So the atlas allows one kind or the other at a time.
 *
 * Once the faults have healed, it takes back only what the manual says holds the cluster up (tidy()). */
enum { HEAL_SECONDS_MAX = 150, NOTICE_MS = 2000, TIDY_MS = 500, RESHAPES_MAX = 24 };
static const char own_keyspace[] = "careless";

static __attribute__((format(printf, 4, 5))) void askf(struct swarm *w, uint32_t contact, enum kv_op op,
                                                       const char *format, ...)
{
    char line[64];
    struct kv_slice args[4];
    uint32_t count = 0;
    va_list list;
    va_start(list, format);
    (void)vsnprintf(line, sizeof line, format, list);
    va_end(list);
    sim_note(w->sim, cluster_host(w->cluster, contact), "operator: %s %s", kv_op_info(op)->name, line);
    for (const char *at = line; *(at += strspn(at, " ")) != '\0' && count < 4; at += args[count++].size)
        args[count] = kv_slice(at, strcspn(at, " "));
    node_ask(node_of(w->cluster, contact), op, KV_KEYSPACE_DEFAULT, args, count);
}

static void ask_keyspace(struct swarm *w, uint32_t contact, enum kv_op op, const struct kv_keyspace *k)
{
    struct kv_buf bytes = {0};
    kv_keyspace_encode(k, &bytes);
    sim_note(w->sim, cluster_host(w->cluster, contact), "operator: %s, %u replicas", kv_op_info(op)->name, k->replicas);
    struct kv_slice args[2] = {k->name, kv_buf_slice(&bytes)};
    node_ask(node_of(w->cluster, contact), op, KV_KEYSPACE_DEFAULT, args, 2);
    kv_buf_free(&bytes);
}

static void set_replicas(struct swarm *w, uint32_t contact, struct kv_keyspace k, uint32_t replicas)
{
    k.based_on = kv_keyspace_digest(&k); /* of the contact's list, which may be stale */
    k.replicas = replicas;
    k.target = (struct kv_replication){0};
    ask_keyspace(w, contact, KV_OP_KSALTER, &k);
}

static void toggle_strict(struct swarm *w, uint32_t contact, struct kv_keyspace k)
{
    k.strict = !k.strict;
    k.alters_strict = true;
    ask_keyspace(w, contact, KV_OP_KSALTER, &k);
}

/* A token that is never used, and KVREPLACE on every other node; a released kvctl leaves the node itself out. */
static void replace(struct swarm *w, uint32_t contact, uint32_t id)
{
    uint8_t hash[32];
    char digits[12];
    for (size_t i = 0; i < sizeof hash; i++) hash[i] = (uint8_t)swarm_below(w, 256);
    (void)snprintf(digits, sizeof digits, "%u", id);
    struct kv_slice args[4] = {kv_slice(hash, sizeof hash), kv_str("1000"), kv_str(digits), kv_str("FORCE")};
    node_ask(node_of(w->cluster, contact), KV_OP_KSREPLACE, KV_KEYSPACE_DEFAULT, args, 3 + hash[1] % 2);
    for (uint32_t node = 1; node <= w->plan.nodes; node++)
        if ((node != id || hash[0] % 2 == 0) && cluster_up(w->cluster, node)) askf(w, node, KV_OP_KVREPLACE, "%u", id);
}

static uint32_t any_node(struct swarm *w) /* or one that there is not */
{
    return 1 + (uint32_t)swarm_below(w, w->plan.nodes + 1);
}

static uint32_t any_node_or_none(struct swarm *w)
{
    return swarm_chance(w, 500000) ? 0 : any_node(w);
}

static uint32_t any_partition(struct swarm *w, uint32_t contact) /* or one that there is not */
{
    const struct worker *face = cluster_worker(w->cluster, contact);
    const struct partition *p = map_at(face, (uint32_t)swarm_below(w, face->map->range_count + 1));
    return p == NULL ? GROUPS_MAX : p->id;
}

/* ---- the commands ---- */

static void slip_replace(struct swarm *w, uint32_t contact)
{
    replace(w, contact, any_node(w));
}

static void slip_move(struct swarm *w, uint32_t contact)
{
    struct kv_job j = {.kind = KV_JOB_MOVE, .partition = any_partition(w, contact)};
    j.from = any_node(w);
    j.to = any_node_or_none(w);
    const struct partition *p = map_get(cluster_worker(w->cluster, contact), j.partition);
    if (p == NULL || swarm_chance(w, 600000)) {
        askf(w, contact, KV_OP_KVMOVE, "%u %u %u", j.partition, j.from, j.to);
        return;
    }
    j.keyspace = map_descriptor(p)->keyspace;
    j.conf_epoch = map_descriptor(p)->conf_epoch;
    job_ask(node_of(w->cluster, contact), &j);
}

static void slip_lead(struct swarm *w, uint32_t contact)
{
    uint32_t partition = any_partition(w, contact);
    askf(w, contact, KV_OP_KVLEAD, "%u %u", partition, any_node(w));
}

static void slip_give_up(struct swarm *w, uint32_t contact)
{
    askf(w, contact, KV_OP_KSGIVEUP, "%u -", any_partition(w, contact));
}

static void slip_node_state(struct swarm *w, uint32_t contact)
{
    static const char *const states[] = {
        "draining JOB", "draining JOB", "draining FORCE", "draining", "cordoned", "up", "up"};
    uint32_t node = any_node(w);
    askf(w, contact, KV_OP_KSNODE, "%u %s", node, states[swarm_below(w, sizeof states / sizeof states[0])]);
}

static void slip_remove(struct swarm *w, uint32_t contact)
{
    uint32_t node = any_node(w);
    if (node > w->plan.nodes || cluster_let_go(w->cluster, contact, node))
        askf(w, contact, KV_OP_KSNODE, "%u removed %s", node, swarm_chance(w, 500000) ? "FORCE" : "");
}

/* If no machine is waiting, the token is never used. */
static void slip_add(struct swarm *w, uint32_t contact)
{
    if (!cluster_join(w->cluster, contact)) askf(w, contact, KV_OP_KSTOKEN, "%032u 1000", any_node(w));
}

static void change_setting(struct swarm *w, uint32_t contact)
{
    static const char *const changes[] = {"PROTECT ON", "PROTECT OFF", "PROTECT OFF", "DATABASE 2", "DATABASE none"};
    askf(w, contact, KV_OP_KSSET, "%s %s", own_keyspace, changes[swarm_below(w, sizeof changes / sizeof *changes)]);
}

/* Its own keyspace is created, altered and dropped; that of the clients is altered. */
static void slip_keyspace(struct swarm *w, uint32_t contact)
{
    const struct worker *face = cluster_worker(w->cluster, contact);
    const struct kv_keyspace *k = keyspaces_named(face, kv_str(own_keyspace));
    struct kv_keyspace made = {.name = kv_str(own_keyspace), .kind = KV_KEY_HASH, .replicas = any_node(w)};
    made.partitions = 1 + (uint32_t)swarm_below(w, 2);
    made.mode = swarm_chance(w, 300000) ? KV_MODE_AP : KV_MODE_CP;
    made.sloppy = made.partitions == 1;
    uint64_t what = swarm_below(w, 6);
    struct kv_keyspace altered = *keyspaces_find(face, KV_KEYSPACE_DEFAULT);
    altered.alters_layout = made.mode == KV_MODE_AP;
    altered.layout = made.partitions == 1 ? KV_LAYOUT_PINNED : KV_LAYOUT_ADAPTIVE;
    if (what == 0) set_replicas(w, contact, altered, made.replicas);
    else if (what == 1) askf(w, contact, KV_OP_KSDROP, "%s %s", own_keyspace, made.sloppy ? "JOB" : "FORCE");
    else if (k != NULL && what == 4) change_setting(w, contact);
    else if (k != NULL && k->mode == KV_MODE_AP && what == 3) toggle_strict(w, contact, *k);
    else if (k != NULL && what > 2) set_replicas(w, contact, *k, made.replicas);
    else if (w->reshapes++ < RESHAPES_MAX) ask_keyspace(w, contact, KV_OP_KSCREATE, &made);
}

static void slip_reshape(struct swarm *w, uint32_t contact)
{
    uint16_t slot = (uint16_t)swarm_below(w, KV_SLOTS);
    if (swarm_chance(w, 500000)) cluster_unite(w->cluster, contact, slot, swarm_chance(w, 500000));
    else if (w->reshapes++ < RESHAPES_MAX) cluster_divide(w->cluster, contact, slot);
}

static void slip_job(struct swarm *w, uint32_t contact)
{
    static const char *const verbs[] = {"cancel", "cancel", "pause", "resume"};
    unsigned long long id = cluster_job_open(w->cluster, contact, swarm_below(w, UINT64_MAX));
    askf(w, contact, KV_OP_JOBSET, "%llu %s", id, verbs[swarm_below(w, sizeof verbs / sizeof verbs[0])]);
}

static void slip_finalize(struct swarm *w, uint32_t contact)
{
    uint32_t dead = any_node(w);
    if (dead > w->plan.nodes || cluster_up(w->cluster, dead)) askf(w, contact, KV_OP_KVFINALIZE, " ");
    else askf(w, contact, KV_OP_KVFINALIZE, "%u", dead);
}

static void (*const slips[])(struct swarm *w, uint32_t contact) = {
    slip_replace,    slip_replace,    slip_replace, slip_replace,  slip_replace,  slip_move,     slip_move,
    slip_node_state, slip_node_state, slip_remove,  slip_add,      slip_keyspace, slip_keyspace, slip_reshape,
    slip_job,        slip_job,        slip_lead,    slip_finalize, slip_give_up};

/* ---- the run ---- */

/* Resumes paused jobs, leaves enough nodes for all replicas, and asks for as many of those as the checks expect. */
static void tidy(struct swarm *w, uint32_t contact)
{
    const struct worker *face = cluster_worker(w->cluster, contact);
    const struct nodes_entry *n;
    uint32_t count;
    const struct kv_job *jobs = jobs_listed(face, &count);
    while (count > 0 && jobs[count - 1].state != KV_JOB_PAUSED) count--;
    if (count > 0) askf(w, contact, KV_OP_JOBSET, "%llu resume", (unsigned long long)jobs[count - 1].id);
    for (uint32_t i = 0; !drains_can_end(w->cluster) && (n = nodes_at(face, i)) != NULL; i++)
        if (n->state == KV_NODE_CORDONED || n->state == KV_NODE_DRAINING)
            askf(w, contact, KV_OP_KSNODE, "%u up", n->id);
    const struct kv_slice names[] = {kv_str("default"), kv_str(own_keyspace)};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        const struct kv_keyspace *k = keyspaces_named(face, names[i]);
        uint32_t wanted = cluster_replicas(w->cluster, 1);
        if (k != NULL && k->replicas != 0 && k->replicas != wanted) set_replicas(w, contact, *k, wanted);
    }
}

static void again_fires(struct sim_event *e)
{
    struct swarm *w = container_of(e, struct swarm, operator_again);
    uint32_t contact = 1 + (uint32_t)swarm_below(w, w->plan.nodes);
    if (w->healed) sim_after(w->sim, NULL, e, KV_MS(TIDY_MS));
    if (!cluster_up(w->cluster, contact) || !cluster_is_member(w->cluster, contact)) return;
    if (w->healed) tidy(w, contact);
    else (void)swarm_operator(w, contact);
}

bool swarm_operator(struct swarm *w, uint32_t contact)
{
    if (!swarm_may_give_up_votes(w)) return false;
    w->operator_again.fire = again_fires;
    if (swarm_chance(w, 850000)) /* without waiting for the outcome */
        sim_after(w->sim, NULL, &w->operator_again, UINT64_C(1) << (20 + swarm_below(w, 9)));
    if (swarm_chance(w, 400000)) w->slip = (uint32_t)swarm_below(w, sizeof slips / sizeof slips[0]);
    slips[w->slip](w, contact);
    return true;
}

void swarm_operator_heal(struct swarm *w)
{
    if (w->gives_up_votes) sim_after(w->sim, NULL, &w->operator_again, KV_MS(1));
}

/* ---- after the run, on a cluster at rest: accidents from which it must heal ---- */

/* The other checks are over, so this is all that goes on between events. */
static void pass(struct swarm *w, uint64_t ms)
{
    char why[256];
    for (uint64_t end_ns = sim_now_ns(w->sim) + KV_MS(ms); sim_now_ns(w->sim) < end_ns && !w->out->failed;) {
        sim_run_until(w->sim, sim_now_ns(w->sim) + KV_MS(10));
        (void)cluster_reap(w->cluster);
        if (!doctor_check(w->doctor, w->cluster, why, sizeof why)) swarm_fail(w, "%s", why);
    }
}

/* The second is asked for before the first has begun to show. */
static void replace_two_running(struct swarm *w)
{
    char why[256] = "";
    uint32_t nodes = w->plan.nodes - w->plan.late, first = (uint32_t)swarm_below(w, nodes);
    replace(w, 1, 1 + first);
    pass(w, swarm_below(w, 3) * 10 + (w->plan.sync_max_ns + 2 * w->plan.net.delay_max_ns) / KV_MS(1));
    replace(w, 1, 1 + (first + 1) % nodes);
    for (uint32_t second = 0; second < HEAL_SECONDS_MAX && !w->out->failed; second++) {
        pass(w, 1000);
        if (cluster_whole(w->cluster, false, why, sizeof why)) return;
    }
    swarm_fail(w, "healing: after two replacements, %s", why);
}

/* The operator asks for a replacement, and no machine comes. */
static bool abandon_replacement(struct swarm *w)
{
    const struct worker *first = cluster_worker(w->cluster, 1);
    uint32_t victim = w->plan.nodes;
    while (victim > 1 && (nodes_replicas(first, victim) == 0 || !jobs_drain_can_end(first, victim))) victim--;
    if (victim == 1 || !drains_can_end(w->cluster)) return false; /* a drain that waits could take the only place */
    for (uint32_t node = 1; node <= w->plan.nodes; node++)
        node_of(w->cluster, node)->config.coordinator_dead = KV_MS(2 * NOTICE_MS);
    cluster_crash(w->cluster, victim, SIM_KILL);
    pass(w, NOTICE_MS);
    replace(w, 1, victim);
    for (uint32_t second = 0; nodes_replicas(first, victim) > 0 && !w->out->failed; second++) {
        if (second == HEAL_SECONDS_MAX)
            swarm_fail(w, "healing: dead node %u still has %u replicas", victim, nodes_replicas(first, victim));
        pass(w, 1000);
    }
    return true;
}

static bool await_content(struct swarm *w, const char *when)
{
    char why[320] = "";
    for (uint32_t second = 0; second < HEAL_SECONDS_MAX && !w->out->failed; second++) {
        pass(w, 1000);
        if (doctor_is_content(w->cluster, why, sizeof why)) return true;
    }
    swarm_fail(w, "healing: %s, doctor says: %s", when, why);
    return false;
}

/* Otherwise replicas may lack a place, which doctor reports. */
static bool are_all_up(struct swarm *w)
{
    const struct nodes_entry *n;
    for (uint32_t i = 0; (n = nodes_at(cluster_worker(w->cluster, 1), i)) != NULL; i++)
        if (n->state != KV_NODE_UP) return false;
    return true;
}

/* Half of the voters of an AP partition of two are no majority. */
static void lose_one_of_two_owners(struct swarm *w)
{
    uint32_t victim = w->plan.nodes - w->plan.late;
    if (!are_all_up(w)) return;
    if (w->out->faults[SWARM_REPLACE] > 0 || !cluster_has_role(w->cluster, victim, KV_NODE_STORAGE)) return;
    struct kv_keyspace k = {.name = kv_str("pairs"),
                            .kind = KV_KEY_HASH,
                            .partitions = w->plan.nodes,
                            .replicas = 2,
                            .mode = KV_MODE_AP,
                            .sloppy = true};
    ask_keyspace(w, 1, KV_OP_KSCREATE, &k);
    pass(w, 5000);
    if (!await_content(w, "after the run")) return;
    cluster_crash(w->cluster, victim, SIM_POWER);
    swarm_wipe(w, victim);
    swarm_start_node(w, victim);
    (void)await_content(w, "after a lost disk");
}

static void limit_links_to(struct swarm *w, uint32_t node, uint64_t bytes_per_second)
{
    for (uint32_t from = 1; from <= w->plan.nodes; from++)
        sim_link_rate(w->sim, cluster_host(w->cluster, from), cluster_host(w->cluster, node), bytes_per_second);
}

/* One partition takes seconds longer to catch up than the others. */
static void restart_after_absence(struct swarm *w)
{
    enum { ROWS = 600, ROW_BYTES = 500, LINK_BYTES_PER_SECOND = 128 << 10 };
    uint32_t victim = w->plan.nodes - w->plan.late;
    if (!are_all_up(w) || !await_content(w, "after the run")) return;
    cluster_crash(w->cluster, victim, SIM_KILL);
    for (uint32_t i = 0; i < ROWS; i++) {
        char key[24];
        uint8_t value[ROW_BYTES];
        (void)snprintf(key, sizeof key, "{missed}%u", i);
        for (size_t at = 0; at < sizeof value; at++) value[at] = (uint8_t)swarm_below(w, 256);
        struct kv_slice args[2] = {kv_str(key), kv_slice(value, sizeof value)};
        node_ask(node_of(w->cluster, 1), KV_OP_SET, KV_KEYSPACE_DEFAULT, args, 2);
        if (i % 4 == 0) pass(w, 10);
    }
    pass(w, 5000);
    limit_links_to(w, victim, LINK_BYTES_PER_SECOND);
    swarm_start_node(w, victim);
    pass(w, 3000);
    limit_links_to(w, victim, 0);
    (void)await_content(w, "after a restart");
}

void swarm_operator_aftermath(struct swarm *w)
{
    sim_cancel(w->sim, &w->operator_again);
    if (cluster_replicas(w->cluster, KV_PARTITION_SYSTEM) < 3 || cluster_replicas(w->cluster, 1) < 3) return;
    for (uint32_t group = 0; group < GROUPS_MAX; group++) {
        const struct descriptor *d = descriptor_newest(w->cluster, group);
        if (d != NULL && d->replica_count < 3) return;
    }
    sim_on_step(w->sim, NULL, NULL);
    cluster_coordinate(w->cluster, true);
    replace_two_running(w);
    if (w->out->failed || abandon_replacement(w)) return;
    if (w->o.seed % 2 == 0) lose_one_of_two_owners(w);
    else restart_after_absence(w);
}
