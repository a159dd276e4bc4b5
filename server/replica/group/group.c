#include "server/replica/group/group_impl.h"

#include <stdlib.h>

#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/nodes.h"
#include "server/core/feature.h"
#include "server/replica/group/quarantine.h"
#include "server/replica/group/rest.h"
#include "server/replica/group/rollback.h"
#include "server/replica/group/work_limit.h"
#include "server/request/request.h"

/* What comes in and how a turn goes on: messages and ticks to the core, and its readies out. */

void group_members_reset(struct group *g)
{
    memset(g->reports, 0, sizeof g->reports);
    g->w->hooks->members_reset(g);
}

static void role_changed(struct group *g, const struct raft_ready *rd)
{
    struct worker *w = g->w;
    enum raft_role before = g->role;
    raft_id leader_before = g->leader;
    g->role = rd->role;
    g->leader = rd->leader;
    if (g->leader != 0) g->leaderless_ns = 0;
    else if (g->leaderless_ns == 0) g->leaderless_ns = env_now_ns(w->env);
    if (g->leader != leader_before || before != g->role)
        JOURNAL(w->journal, raft, INFO, "role", "group=%u replica=%u role=%s leader=%u node=%u term=%llu", g->id,
                g->replica, raft_role_text(g->role), g->leader, group_leader_node(g),
                (unsigned long long)raft_term_now(g->raft));
    if (before == RAFT_LEADER && g->role != RAFT_LEADER) {
        g->lead_index = 0;
        g->clock_index = 0;
        group_members_reset(g);
        reads_park(g);
        acks_park(g);
        g->w->hooks->locks.park(g);
        map_tell_stepped_down(g);
    }
    if (g->role == RAFT_LEADER && raft_term_now(g->raft) != g->lead_term) {
        g->lead_term = raft_term_now(g->raft);
        g->lead_index = 0;
        g->clock_index = 0;
        g->leader_since_ns = g->led_ns = env_now_ns(w->env);
        map_tell(g);
    }
    if (g->leader != 0) request_wake(w);
}

/* The core has changed, as it does many times between two ticks. Only a tick needs its deadline. */
static void due_forget(struct group *g)
{
    g->due_ns = 0;
}

/* What was proposed is in the log, or its bytes went along with what stalled. */
static void unstage(struct group *g)
{
    staged_end(g->w, g->staged);
    g->staged = NULL;
}

static void take_readies(struct group *g)
{
    struct raft_ready ready, *rd = &ready;
    group_pace_begin(g);
    while (group_is_free(g) && raft_ready(g->raft, &ready)) {
        if (rd->role_changed) role_changed(g, rd);
        for (uint32_t i = 0; i < rd->send_count; i++)
            if (rd->send[i].entry_count == 0) send_message(g, &rd->send[i]);
        if (rd->must_sync) group_pace_count(g);
        if (rd->must_sync) persist(g, &rd->write, rd->send_durable, rd->send_durable_count);
        if (g->w->poisoned) { /* what the core counts on is not in the log */
            raft_advance(g->raft, rd);
            return;
        }
        /* Appends go out before our own sync returns, but their bytes are read back from the log. */
        send_appends(g, rd->send, rd->send_count);
        if (rd->apply_last != 0) g->apply_to = rd->apply_last;
        if (rd->read_count > 0) reads_confirm(g, rd->reads, rd->read_count);
        if (rd->read_count > 0 && rd->reads[0].index != 0) catch_up_learn(g, rd->reads[0].index);
        bool begin = g->role == RAFT_LEADER && g->lead_index == 0;
        if (g->incoming == NULL && rd->write.append_count > 0) unstage(g);
        raft_advance(g->raft, rd);
        if (begin) lead_begin(g);
    }
    group_pace_end(g);
}

void group_pump(struct group *g)
{
    struct raft_write write;
    due_forget(g);
    if (g->stalled != NULL) append_offer(g, g->stalled);
    if (group_is_free(g) && g->lead_index != 0 && raft_appended(g->raft, &write)) { /* that is all the core has to say */
        persist(g, &write, NULL, 0);
        unstage(g);
    } else {
        take_readies(g);
    }
}

/* What is applied may give the core something to say, and that may be that more is committed. False: the group stands still. */
static bool apply_all(struct group *g)
{
    due_forget(g);
    while (group_is_running(g)) {
        apply_pump(g);
        if (!group_is_running(g)) break;
        if (g->stalled == NULL && !raft_has_ready(g->raft)) return true;
        uint64_t apply_to = g->apply_to;
        group_pump(g);
        if (g->apply_to == apply_to) return group_is_running(g);
    }
    return false;
}

static bool has_to_settle(const struct group *g)
{
    return g->applied != g->apply_to || g->reads_head != NULL || g->acks_head != NULL || g->state == REPLICA_REMOVED ||
           g->dead;
}

void group_pumped(struct group *g)
{
    if (has_to_settle(g)) group_touch_pumped(g);
}

void group_stirred(struct group *g)
{
    uint64_t committed = group_is_free(g) ? raft_committed(g->raft) : 0;
    if (committed != 0) g->apply_to = committed;
    if (committed == 0 && raft_has_ready(g->raft)) {
        group_touch(g);
        return;
    }
    due_forget(g);
    rest_activate(g);  /* it may have been quiet until now */
    worker_turn(g->w); /* at whose end goes what was appended */
    group_pumped(g);
}

void group_settle(struct group *g)
{
    if (!apply_all(g)) return;
    if (g->state == REPLICA_REMOVED) {
        if (g->w->hooks->heirs_need(g->w, &g->descriptor)) return; /* group_tick() comes back to it */
        g->dead = true;
        group_touch(g);
        return;
    }
    if (g->clock_index != 0 && g->applied >= g->clock_index) g->clock_index = 0;
    if (g->reads_head != NULL) reads_serve(g);
    if (!g->is_unlocked) g->w->hooks->locks.serve(g);
    if (g->acks_head != NULL) acks_serve(g, env_now_ns(g->w->env));
}

void group_corrupt(struct group *g, const char *what, uint64_t index)
{
    if (g->dead) return;
    JOURNAL(g->w->journal, store, ERROR, "replica-corrupt", "group=%u replica=%u what=\"%s\" index=%llu", g->id, g->replica,
            what, (unsigned long long)index);
    store_group_damage(g->w->store, g->id, what);
    group_learn(g, &(struct evidence){.kind = EVIDENCE_DAMAGE});
    g->dead = true;
    group_touch(g);
}

/* Of what the core still has to say only the farewell leaves: the rest stands for bytes that the
 * disk may not hold. */
void group_yield(struct group *g, uint64_t now_ns)
{
    struct raft_ready rd;
    raft_yield(g->raft, now_ns);
    while (raft_ready(g->raft, &rd)) {
        if (rd.role_changed) role_changed(g, &rd);
        for (uint32_t i = 0; i < rd.send_count; i++)
            if (rd.send[i].type == RAFT_TIMEOUT_NOW) send_message(g, &rd.send[i]);
        raft_advance(g->raft, &rd);
    }
}

const struct raft_peer_status *group_peer_status(const struct raft_status *s, raft_id id)
{
    for (uint8_t i = 0; i < s->peer_count; i++)
        if (s->peers[i].id == id) return &s->peers[i];
    return NULL;
}

bool group_may_lead(const struct group *g, raft_id id)
{
    const struct peers *p = g->w->peers;
    uint32_t node = group_node_of(g, id);
    return id != g->replica && !quarantine_has_member(g, id) && peer_connected(p, node) && !peer_is_stopping(p, node) &&
           !peer_is_full(p, node) && nodes_may_hold(g->w, node, g->id);
}

bool group_can_take_over(const struct group *g, const struct raft_status *s, raft_id id)
{
    enum { LAG_MAX = 64 }; /* entries */
    const struct raft_peer_status *p = group_peer_status(s, id);
    return p != NULL && p->active && p->match + p->held + LAG_MAX >= s->last && group_may_lead(g, id);
}

/* One that may not lead would pass the leadership on, perhaps back to here. */
static bool is_better_successor(const struct group *g, const struct raft_status *s, const struct raft_peer_status *a,
                                const struct raft_peer_status *b)
{
    bool can = group_can_take_over(g, s, a->id);
    return can == group_can_take_over(g, s, b->id) ? a->match > b->match : can;
}

/* Never to a node that is stopping: two of them would hand it to each other until they are gone. */
bool group_hand_over(struct group *g, uint64_t now_ns)
{
    const struct raft_peer_status *best = NULL;
    struct raft_status s;
    bool any = false;
    raft_status(g->raft, now_ns, &s);
    for (uint8_t i = 0; i < s.conf.voter_count; i++) {
        const struct raft_peer_status *p = group_peer_status(&s, s.conf.voters[i]);
        if (p == NULL || p->id == g->replica || peer_is_stopping(g->w->peers, group_node_of(g, p->id))) continue;
        if (quarantine_has_member(g, p->id)) continue;
        any = true;
        if (p->active && p->match != 0 && (best == NULL || is_better_successor(g, &s, p, best)))
            best = p; /* 0: not heard in this term */
    }
    if (best != NULL && !s.transferring && raft_transfer(g->raft, best->id, now_ns) == RAFT_OK) group_touch(g);
    return any;
}

/* ---- inputs ---- */

void group_step(struct group *g, const struct raft_msg *received, const struct log_entry *entries)
{
    if (g->installing || g->dead || g->stalled != NULL) return; /* a lost message: it comes again */
    struct raft_msg heeded = *received, *m = &heeded;
    uint64_t now = env_now_ns(g->w->env);
    if (g->staged != NULL) group_pump(g); /* what we proposed goes first: the core may truncate it now */
    if (g->stalled != NULL) return;
    if (m->type == RAFT_APPEND && m->entry_count > 0) {
        struct log *l = store_log(g->w->store);
        /* On a full disk the memtables may shrink only after a deletion, and that has to be committed first. */
        bool awaits_checkpoint = store_is_overrun(g->w->store) && !store_is_full(g->w->store);
        if (g->w->poisoned || log_is_short(l) || awaits_checkpoint) return; /* the leader asks again */
        if (!rollback_allows_append(g, m, entries)) return;
        struct group_staged *in = staged_make(g->w);
        bool ok = true;
        for (uint32_t i = 0; i < m->entry_count && ok; i++) {
            kv_buf_append_slice(&in->bytes, entries[i].bytes);
            ok = staged_add(in, m->index + 1 + i, entries[i].term, entries[i].flags);
        }
        g->incoming = in;
        if (ok && raft_step(g->raft, m, now) == RAFT_OK) group_pump(g);
        staged_end(g->w, g->incoming); /* unless it stalled, and went along */
        g->incoming = NULL;
    } else {
        if (m->quiet && m->type == RAFT_HEARTBEAT) m->quiet = rest_agrees(g, group_node_of(g, m->from));
        raft_step(g->raft, m, now);
    }
    if (!group_leads(g)) rollback_check(g, m);
    if (g->catch_up.state != CATCH_UP_CURRENT) catch_up_stepped(g, m);
    group_stirred(g);
}

void group_peer_closed(struct group *g, uint32_t node, uint64_t after_ns)
{
    catch_up_link_closed(g, node);
    for (uint32_t i = 0; i < g->descriptor.replica_count; i++)
        if (g->descriptor.replicas[i].node == node)
            raft_peer_closed(g->raft, g->descriptor.replicas[i].id, after_ns, env_now_ns(g->w->env));
    group_touch(g);
}

/* Proposals from when it led, up to where the snapshot reaches: it may hold their effect, and does not say. */
static void waiting_overtaken(struct group *g, uint64_t index)
{
    while (g->waiting_head != NULL && g->waiting_head->index <= index) {
        struct request *r = g->waiting_head;
        g->waiting_head = r->queue_next;
        if (g->waiting_head == NULL) g->waiting_tail = NULL;
        r->queue_next = NULL;
        request_fail(r, KV_UNAVAILABLE, "a snapshot took the place of the log before it was known to be committed");
    }
}

void group_restored(struct group *g, uint64_t index, uint64_t term, uint64_t clock_ms, const struct descriptor *d)
{
    if (group_describe(g, d) != KV_OK) abort(); /* the snapshot was refused if it does not decode */
    g->rowless = g->awaits_memory = g->is_quarantined = false;
    g->w->hooks->locks.reload(g);
    conf_from_descriptor(d, &g->conf);
    g->applied = g->apply_to = index;
    g->applied_term = term;
    g->clock_ms = clock_ms;
    g->checkpointed = index;
    raft_restored(g->raft, index, term, &g->conf, env_now_ns(g->w->env));
    waiting_overtaken(g, index);
    map_settle(g->w);
    if (g->id == KV_PARTITION_SYSTEM) catalog_load(g->w);
    group_touch(g);
}

void group_release_log(struct group *g, uint64_t index)
{
    if (index > g->checkpointed) index = g->checkpointed;
    if (index < log_first(store_log(g->w->store), g->id)) return;
    log_release(store_log(g->w->store), g->id, index);
    raft_compacted(g->raft, index);
}

/* A checkpoint has made room. Committed writes wait for neither a leader nor a quorum, so resp.deadline begins anew for
 * them as long as checkpoints succeed. A deadline that the client chose stays. */
static void apply_resume(struct group *g)
{
    g->awaits_memory = false;
    if (store_is_full(g->w->store)) return;
    for (struct request *r = g->waiting_head; r != NULL && r->index <= g->apply_to; r = r->queue_next)
        request_update_deadline(r, DEADLINE_APPLY_BEGAN);
}

/* The rows that a command reads before it turns out to be large can take longer to fetch than resp.deadline. */
static void prolong_behind_cold_rows(struct group *g)
{
    struct request *r = g->waiting_head;
    while (r != NULL && r->index <= g->warmed_to && !kv_op_has(r->body.op, KV_CMD_LARGE)) r = r->queue_next;
    if (r == NULL || r->index > g->warmed_to) return;
    for (r = g->waiting_head; r != NULL && r->index <= g->apply_to; r = r->queue_next)
        if (!r->internal) (void)request_prolong(r);
}

void group_tick(struct group *g, uint64_t now_ns)
{
    work_tick(g);
    catch_up_look(g, now_ns);
    if (g->installing || g->dead) return;
    if (g->awaits_memory && !apply_must_wait(g)) apply_resume(g);
    if (g->fetching) prolong_behind_cold_rows(g);
    bool may_apply = g->applied < g->apply_to && !g->fetching && !g->awaits_memory && !g->is_quarantined;
    if (g->stalled != NULL || may_apply) group_touch(g); /* they waited for room in the log, or in memory */
    if (g->state == REPLICA_REMOVED) group_touch(g);
    g->w->hooks->tick(g, now_ns);
    if (g->dead) return;
    if (g->w->is_beat) quarantine_tick_group(g, now_ns);
    if (g->w->is_beat && g->role == RAFT_LEADER) {
        rest_offer(g, now_ns);
        if (raft_beat(g->raft, now_ns)) group_touch(g);
    }
    if (g->due_ns == 0) g->due_ns = raft_deadline(g->raft);
    if (g->due_ns <= now_ns) {
        raft_tick(g->raft, now_ns);
        group_stirred(g);
    }
    if (g->role == RAFT_LEADER && g->lead_index == 0 && !g->w->poisoned) lead_begin(g); /* it was refused before */
    if (g->role == RAFT_LEADER && g->w->is_beat && !raft_is_quiet(g->raft)) g->w->hooks->leader_beat(g, now_ns);
    if (g->acks_head != NULL) acks_serve(g, now_ns);
    if (!g->is_unlocked) g->w->hooks->locks.tick(g, now_ns);
    g->w->hooks->snapshot_tick(g, now_ns);
    sends_expire(g, now_ns);
}
