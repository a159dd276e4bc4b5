#include "server/replica/group/catch_up.h"

#include "server/replica/group/group.h"

enum { ROUND_MS = 1000 };

static void enter(struct group *g, enum catch_up_state state)
{
    struct catch_up *c = &g->catch_up;
    if (MUTANT(behind_counts_as_whole)) state = CATCH_UP_CURRENT;
    g->w->replicas->behind -= catch_up_is_behind(c);
    c->state = state;
    c->round_ns = env_now_ns(g->w->env);
    g->w->replicas->behind += catch_up_is_behind(c);
}

/* A replica in a copied directory (copied.h) stays behind until it may vote freely. */
static void arrive(struct group *g)
{
    raft_trust(g->raft);
    enter(g, raft_is_distrusted(g->raft) ? CATCH_UP_CHASING : CATCH_UP_CURRENT);
}

/* A learner is behind by its nature, and nothing depends on it. */
static bool votes(const struct group *g)
{
    for (uint32_t i = 0; i < g->descriptor.replica_count; i++)
        if (g->descriptor.replicas[i].id == g->replica) return g->descriptor.replicas[i].role != DESCRIPTOR_LEARNER;
    return false;
}

void catch_up_open(struct group *g, bool is_fresh)
{
    g->catch_up = (struct catch_up){
        .state = is_fresh ? CATCH_UP_CURRENT : CATCH_UP_UNSURE, .due = g->applied, .sampled = g->applied};
}

void catch_up_close(struct group *g)
{
    enter(g, CATCH_UP_CURRENT);
}

void catch_up_link_closed(struct group *g, uint32_t node)
{
    uint32_t leader = group_leader_node(g);
    bool may_miss = leader == 0 || leader == node || group_leads(g); /* a leader may be deposed meanwhile */
    if (g->catch_up.state == CATCH_UP_CURRENT && may_miss) enter(g, CATCH_UP_UNSURE);
}

void catch_up_learn(struct group *g, uint64_t leader_commit)
{
    struct catch_up *c = &g->catch_up;
    c->heard = leader_commit;
    if (c->state != CATCH_UP_ASKING || g->rowless) return;
    c->target = leader_commit;
    if (g->applied >= c->target) arrive(g);
    else enter(g, CATCH_UP_CHASING);
}

void catch_up_stepped(struct group *g, const struct raft_msg *m)
{
    if ((m->type != RAFT_APPEND && m->type != RAFT_HEARTBEAT) || m->from != raft_leader_now(g->raft)) return;
    if (g->catch_up.state == CATCH_UP_UNSURE)
        enter(g, votes(g) || raft_is_distrusted(g->raft) ? CATCH_UP_ASKING : CATCH_UP_CURRENT);
    if (m->type == RAFT_APPEND) catch_up_learn(g, m->commit);
}

/* No APPEND comes while the leader has a snapshot to send, or nothing to send. */
static void ask_leader(struct group *g, uint64_t now_ns)
{
    g->catch_up.round_ns = now_ns;
    if (raft_read_index(g->raft, g->read_context + 1, now_ns) != RAFT_OK) return;
    g->read_context++;
    group_touch(g);
}

/* As for a new member (Ongaro's dissertation, 4.2.1): rounds go on until one is short. */
static void follow(struct group *g, uint64_t now_ns)
{
    struct catch_up *c = &g->catch_up;
    bool is_long = now_ns - c->round_ns >= KV_MS(ROUND_MS);
    if (raft_is_quiet(g->raft) && g->applied >= g->apply_to) {
        arrive(g);
    } else if (group_leads(g)) {
        if (catch_up_is_behind(c)) enter(g, CATCH_UP_CURRENT);
    } else if (c->state == CATCH_UP_ASKING && is_long) {
        ask_leader(g, now_ns);
    } else if (c->state == CATCH_UP_CHASING && g->applied >= c->target) {
        c->target = c->heard;
        if (is_long && g->applied < c->target) enter(g, CATCH_UP_CHASING);
        else arrive(g);
    }
}

void catch_up_look(struct group *g, uint64_t now_ns)
{
    struct catch_up *c = &g->catch_up;
    if (now_ns - c->sampled_ns >= KV_MS(ROUND_MS)) {
        c->due = c->sampled;
        c->sampled = g->apply_to;
        c->sampled_ns = now_ns;
    }
    if (g->installing || g->rowless) {
        if (votes(g)) enter(g, CATCH_UP_ASKING);
    } else if (c->state != CATCH_UP_CURRENT && !g->dead) {
        follow(g, now_ns);
    }
}
