#include <string.h>

#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/nodes.h"
#include "server/cluster/owners.h"
#include "server/core/feature.h"
#include "server/replica/group/group.h"
#include "server/replica/group/quarantine.h"
#include "server/replica/group/rest.h"
#include "server/replica/reshape/birth.h"
#include "server/replica/reshape/listing.h"
#include "server/replica/reshape/member.h"
#include "server/replica/reshape/standings.h"
#include "server/replica/reshape/state.h"
#include "server/replica/snapshot/transfer.h"
#include "server/request/request.h"

/* Replicas that are gone get a successor under a new id (R4). Every step follows from the descriptor and what the
 * leader sees, so a new leader goes on where the old one stopped.
 *
 *   voter lost, nobody to succeed it     -> add a learner on its node, under the next id
 *   voter is marked for a rebuild        -> likewise, whenever it has no successor
 *   a move is asked for (KVMOVE)         -> likewise on another node, once partition 0 lists that (listing.h)
 *   learner says it holds nothing        -> stream it a snapshot
 *   any says that it has no rows         -> likewise: it never stopped to be a member
 *   learner's node refuses it            -> what stands there under its id is damaged: a new id
 *   learner's node is removed or away    -> it goes, so that it blocks no other change; a job asks for it again
 *   quorum needs the voter beside it     -> its snapshot waits; if that lasts it goes, and the voter is marked
 *   learner is to take the leader's seat -> the leader hands over, for it cannot copy to itself
 *   learner caught up, AP rows copied    -> joint: the learner comes in, whom it succeeds goes
 *   who is to go leads                   -> it hands over first
 *   joint applied                        -> demote the outgoing voter: the old configuration no longer counts
 *   demotion applied                     -> leave joint: a majority that has this entry knows of the demotion
 *
 * Two steps cost a vote: removing a voter, and rebuilding one on its own node. Each is taken only if the verdict on the
 * members that would be left is firm (cluster/verdict.h).
 *
 * Leadership goes back to the first voter of the descriptor once that has been stable, and while no learner is
 * catching up and no snapshot is on its way. */
enum {
    CLOSE_ENTRIES = 200, /* a learner that lacks more would hold up commits once it votes */
    LEARNER_AWAY_S = 5
};

static int replica_at(const struct group *g, raft_id id)
{
    for (uint32_t i = 0; i < g->descriptor.replica_count; i++)
        if (g->descriptor.replicas[i].id == id) return (int)i;
    return -1;
}

void member_forget(struct group *g)
{
    memset(g->reshape->lost, 0, sizeof g->reshape->lost);
    memset(g->reshape->refused, 0, sizeof g->reshape->refused);
    g->reshape->held_ns = 0;
}

void member_lost(struct group *g, raft_id replica)
{
    int at = replica_at(g, replica);
    if (at < 0 || !group_leads(g)) return;
    const struct descriptor_replica *r = &g->descriptor.replicas[at];
    bool is_new = r->role == DESCRIPTOR_LEARNER || r->role == DESCRIPTOR_VOTER_INCOMING;
    if (is_new) transfer_send(g, replica);
    else if (birth_excuses(g)) return;
    if (!g->reshape->lost[at] && !is_new)
        JOURNAL(g->w->journal, raft, WARN, "replica-lost", "group=%u replica=%u node=%u", g->id, replica, r->node);
    g->reshape->lost[at] = true;
    rest_wake(g);
}

void member_rowless(struct group *g, raft_id replica, uint64_t owed)
{
    if (replica_at(g, replica) < 0 || !group_leads(g)) return;
    rest_wake(g);
    if (g->checkpointed >= owed) transfer_send(g, replica);
    else store_checkpoint(g->w->store, NULL); /* an older snapshot would be refused */
}

void member_refused(struct group *g, raft_id replica)
{
    int at = replica_at(g, replica);
    if (at >= 0 && g->descriptor.replicas[at].role == DESCRIPTOR_LEARNER) g->reshape->refused[at] = true;
}

static bool propose(struct group *g, struct descriptor *d, const char *step)
{
    d->conf_epoch++;
    enum kv_err err = group_propose_descriptor(g, d);
    if (err == KV_OK)
        JOURNAL(g->w->journal, raft, INFO, "member-change", "group=%u step=%s conf_epoch=%u", g->id, step, d->conf_epoch);
    return err == KV_OK;
}

static bool is_outgoing(const struct group *g)
{
    int at = replica_at(g, g->replica);
    return at >= 0 && g->descriptor.replicas[at].role == DESCRIPTOR_VOTER_OUTGOING;
}

/* A leader that goes makes way for the only voter that will be left, whether that one is new or stays. Were it to go on
 * by itself, that one would hold an entry that it can never know to be committed, since the vote it needs for that is
 * gone. The next leader finds everything in the descriptor. */
static void hand_over_to_only_voter(struct group *g, const struct raft_status *s)
{
    if (raft_transfer(g->raft, s->conf.voters[0], env_now_ns(g->w->env)) == RAFT_OK) group_touch(g);
}

/* A voter that goes without a successor first hands its AP rows to those that stay. */
static bool awaits_copy(struct group *g)
{
    const struct descriptor *d = &g->descriptor;
    uint32_t outgoing = 0;
    for (uint32_t i = 0; i < d->replica_count; i++) {
        if (d->replicas[i].role == DESCRIPTOR_VOTER_INCOMING) return false;
        if (d->replicas[i].role == DESCRIPTOR_VOTER_OUTGOING) outgoing = d->replicas[i].node;
    }
    return !g->w->observer->is_copied(g->w, d, outgoing);
}

/* False: there is no such step to take. */
static bool demote_outgoing(struct group *g)
{
    struct descriptor d = g->descriptor;
    if (descriptor_has_demoted(&d) || MUTANT(removal_told_early)) return false;
    for (uint32_t i = 0; i < d.replica_count; i++) {
        if (d.replicas[i].role != DESCRIPTOR_VOTER_OUTGOING) continue;
        d.demoted = d.replicas[i].id;
        propose(g, &d, "demote");
        return true;
    }
    return false;
}

static void leave_joint(struct group *g, const struct raft_status *s)
{
    if (awaits_copy(g)) return;
    if (is_outgoing(g) && s->conf.voter_count == 1) {
        hand_over_to_only_voter(g, s);
        return;
    }
    bool needs_row = s->conf.voter_count == 1 && !descriptor_has_demoted(&g->descriptor); /* recheck.h */
    if ((needs_row && !listing_is_current(g)) || demote_outgoing(g)) return;
    struct descriptor d = g->descriptor;
    uint32_t kept = 0;
    d.demoted = 0;
    for (uint32_t i = 0; i < d.replica_count; i++) {
        if (d.replicas[i].role == DESCRIPTOR_VOTER_OUTGOING) continue;
        d.replicas[kept] = d.replicas[i];
        if (d.replicas[kept].role == DESCRIPTOR_VOTER_INCOMING) d.replicas[kept].role = DESCRIPTOR_VOTER;
        kept++;
    }
    d.replica_count = kept;
    propose(g, &d, "leave-joint");
}

/* The voter at `index` may end as soon as the snapshot of its successor arrives. */
static bool may_rebuild(const struct group *g, const struct raft_status *s, uint32_t index)
{
    struct roster next = standings_of(g, s);
    roster_lower(&next.at[index], STANDING_REPLACED);
    return owners_is_linked(g->w, next.at[index].node) && verdict_of(&next, 0).is_firm;
}

static bool may_remove(const struct group *g, const struct raft_status *s, uint32_t index)
{
    struct roster next = standings_of(g, s);
    next.at[index].role = DESCRIPTOR_VOTER_OUTGOING;
    return verdict_of(&next, 0).is_firm;
}

/* The voter whose place a learner takes: the one it names, or, before there were moves, the one on its node. -1: none, it
 * comes beside the others. */
static int predecessor(const struct descriptor *d, const struct descriptor_replica *learner)
{
    for (uint32_t i = 0; i < d->replica_count; i++) {
        const struct descriptor_replica *v = &d->replicas[i];
        if (v->role != DESCRIPTOR_VOTER) continue;
        if (learner->succeeds != 0 ? v->id == learner->succeeds : v->node == learner->node) return (int)i;
    }
    return -1;
}

/* -1: nobody is on the way to take the voter's place. */
static int successor(const struct descriptor *d, uint32_t voter)
{
    for (uint32_t i = 0; i < d->replica_count; i++)
        if (d->replicas[i].role == DESCRIPTOR_LEARNER && predecessor(d, &d->replicas[i]) == (int)voter) return (int)i;
    return -1;
}

/* The voter that ends when the snapshot of that learner arrives. -1: none, or it has no vote to lose. */
static int displaced(const struct group *g, uint32_t learner)
{
    const struct descriptor *d = &g->descriptor;
    const struct descriptor_replica *l = &d->replicas[learner];
    int at = l->role == DESCRIPTOR_LEARNER ? predecessor(d, l) : -1;
    bool is_beside = at >= 0 && d->replicas[at].node == l->node;
    return is_beside && !g->reshape->lost[at] ? at : -1;
}

static bool displaces_needed_voter(const struct group *g, const struct raft_status *s, uint32_t learner)
{
    struct roster r = standings_of(g, s); /* in which that voter does not count */
    return displaced(g, learner) >= 0 && !verdict_of(&r, 0).is_firm;
}

bool member_holds_snapshot(const struct group *g, raft_id replica)
{
    int at = replica_at(g, replica);
    struct raft_status s;
    if (at < 0 || displaced(g, (uint32_t)at) < 0) return false;
    raft_status(g->raft, env_now_ns(g->w->env), &s);
    return displaces_needed_voter(g, &s, (uint32_t)at);
}

static bool is_close(const struct raft_status *s, raft_id id)
{
    const struct raft_peer_status *p = group_peer_status(s, id);
    return p != NULL && p->active && p->match != 0 && p->match + CLOSE_ENTRIES >= s->last;
}

/* The next leader would start that snapshot over. One of which the receiver takes nothing holds up no handover. */
static bool is_amid_snapshot(const struct group *g)
{
    uint64_t sent, total;
    for (uint32_t i = 0; i < g->descriptor.replica_count; i++)
        if (transfer_progress(g, g->descriptor.replicas[i].id, &sent, &total) && sent > 0) return true;
    return false;
}

/* Who is to go does not lead: the next leader finds everything in the descriptor. */
static bool lead_elsewhere(struct group *g)
{
    (void)group_hand_over(g, env_now_ns(g->w->env));
    return true;
}

static void drop_learner(struct group *g, struct descriptor *d, uint32_t learner)
{
    d->replicas[learner] = d->replicas[--d->replica_count];
    propose(g, d, "drop-learner");
}

/* Its node may have been removed before anybody else had heard of a replica on its way there. */
static bool is_abandoned(const struct group *g, const struct raft_status *s, uint32_t learner)
{
    struct roster r = owners_roster(g->w, &g->descriptor);
    const struct raft_peer_status *p = group_peer_status(s, r.at[learner].id);
    bool is_silent = p != NULL && env_now_ns(g->w->env) > p->heard_ns + KV_SECONDS(LEARNER_AWAY_S);
    if (r.at[learner].standing == STANDING_AWAY) return is_silent && !MUTANT(learner_waits_for_dead_node);
    return r.at[learner].standing == STANDING_LOST;
}

/* While it is there, the voters that are missing can be neither rebuilt nor moved. */
static bool is_held_too_long(struct group *g, const struct raft_status *s, uint32_t learner)
{
    uint64_t now_ns = env_now_ns(g->w->env);
    if (displaced(g, learner) < 0) return false;
    if (!displaces_needed_voter(g, s, learner)) g->reshape->held_ns = 0;
    else if (g->reshape->held_ns == 0) g->reshape->held_ns = now_ns;
    return g->reshape->held_ns != 0 && now_ns > g->reshape->held_ns + KV_SECONDS(LEARNER_AWAY_S);
}

static bool raise_learner(struct group *g, const struct raft_status *s, uint32_t learner)
{
    struct descriptor d = g->descriptor;
    struct descriptor_replica *l = &d.replicas[learner];
    if (is_abandoned(g, s, learner) || is_held_too_long(g, s, learner)) {
        int goes = predecessor(&d, l);
        if (goes >= 0 && d.replicas[goes].node == l->node) d.replicas[goes].succeeds = d.replicas[goes].id;
        drop_learner(g, &d, learner);
        return true;
    }
    if (g->reshape->refused[learner]) {
        l->id = d.replica_next++;
        l->store = peer_birthmark(g->w->peers, l->node);
        propose(g, &d, "renew-learner");
        return true;
    }
    if (l->node == g->w->node_id) {
        int self = replica_at(g, g->replica);
        return self >= 0 && may_rebuild(g, s, (uint32_t)self) && lead_elsewhere(g);
    }
    if (!is_close(s, l->id) && !MUTANT(move_in_one_step)) return false;
    if (!g->w->observer->is_copied(g->w, &g->descriptor, l->node)) return false;
    int goes = predecessor(&d, l);
    if (goes >= 0 && d.replicas[goes].id == g->replica && s->conf.voter_count > 1) /* alone: once the other votes */
        return !is_amid_snapshot(g) && lead_elsewhere(g);
    l->role = DESCRIPTOR_VOTER_INCOMING;
    l->succeeds = 0;
    if (MUTANT(move_in_one_step) && goes >= 0) {
        l->role = DESCRIPTOR_VOTER;
        d.replicas[goes] = *l;
        d.replica_count--;
        propose(g, &d, "swap");
        return true;
    }
    if (goes >= 0) {
        d.replicas[goes].role = DESCRIPTOR_VOTER_OUTGOING;
        if (d.replicas[goes].node == l->node) { /* who led by preference goes on to */
            struct descriptor_replica was = d.replicas[goes];
            d.replicas[goes] = *l;
            *l = was;
        }
    }
    propose(g, &d, "joint");
    return true;
}

static bool add_learner(struct group *g, const struct descriptor *to, uint32_t node, raft_id succeeds)
{
    struct descriptor d = *to;
    if (d.replica_count == DESCRIPTOR_REPLICAS_MAX) return false;
    d.replicas[d.replica_count++] = (struct descriptor_replica){.id = d.replica_next++,
                                                                .node = node,
                                                                .role = DESCRIPTOR_LEARNER,
                                                                .succeeds = succeeds,
                                                                .store = peer_birthmark(g->w->peers, node)};
    return propose(g, &d, "add-learner");
}

static bool step(struct group *g, const struct raft_status *s)
{
    for (uint32_t i = 0; i < g->descriptor.replica_count; i++) {
        const struct descriptor_replica *r = &g->descriptor.replicas[i];
        bool done = false;
        bool is_due = descriptor_awaits_rebuild(&g->descriptor, i) ||
                      (r->id != g->replica && (g->reshape->lost[i] || quarantine_wants_successor(g, i)));
        if (r->role == DESCRIPTOR_LEARNER) done = raise_learner(g, s, i);
        else if (r->role == DESCRIPTOR_VOTER && is_due && successor(&g->descriptor, i) < 0 && may_rebuild(g, s, i))
            done = add_learner(g, &g->descriptor, r->node, r->id);
        if (done) return true;
    }
    return false;
}

/* ---- moves ---- */

static int on_node(const struct descriptor *d, uint32_t node, bool learner)
{
    for (uint32_t i = 0; i < d->replica_count; i++)
        if (d->replicas[i].node == node && (d->replicas[i].role == DESCRIPTOR_LEARNER) == learner) return (int)i;
    return -1;
}

/* Of a runner that was deposed what it planned is of before; `as_of` 0: whatever it is. */
static bool is_as_of(const struct descriptor *d, uint64_t as_of, const char **why)
{
    *why = "its replicas have changed since that was planned; ask again";
    return as_of == 0 || as_of == d->conf_epoch;
}

/* A verdict that is not firm may be so in a moment. */
static bool is_unconfirmed(const struct group *g, const struct raft_status *s, const char **why)
{
    struct roster r = standings_of(g, s);
    for (uint32_t i = 0; i < r.count; i++) {
        if (r.at[i].standing != STANDING_UNCONFIRMED) continue;
        *why = "not all of its replicas have answered yet; ask again in a moment";
        return true;
    }
    return false;
}

static enum kv_err end_replica(struct group *g, const struct raft_status *s, uint32_t from, uint64_t as_of, const char **why)
{
    struct descriptor d = g->descriptor;
    if (!is_as_of(&d, as_of, why)) return KV_CONFLICT;
    int learner = on_node(&d, from, true), voter = on_node(&d, from, false);
    *why = "its replica on that node is being rebuilt; ask again in a moment";
    if (learner >= 0 && voter >= 0 && owners_takes_copy(g->w, from)) return KV_BUSY;
    if (learner >= 0) { /* a move that is taken back */
        if (voter >= 0) d.replicas[voter].succeeds = 0;
        drop_learner(g, &d, (uint32_t)learner);
        return KV_OK;
    }
    *why = "no replica on that node";
    if (voter < 0) return KV_NOT_FOUND;
    *why = "without it the partition would have no quorum; next: add a replica elsewhere first";
    if (!may_remove(g, s, (uint32_t)voter)) return is_unconfirmed(g, s, why) ? KV_BUSY : KV_CONDITION;
    *why = "it leads, and hands over now; ask again in a moment";
    if (d.replicas[voter].id == g->replica) {
        lead_elsewhere(g);
        return KV_BUSY;
    }
    *why = "no other owner in reach has all its rows; next: kvctl doctor";
    enum kv_err err = g->w->observer->may_drop(g->w, &d, from);
    if (err != KV_OK) return err;
    d.replicas[voter].role = DESCRIPTOR_VOTER_OUTGOING;
    propose(g, &d, "joint");
    return KV_OK;
}

#define NOT_LISTED KV_THROTTLED /* from move(): the request has to wait for partition 0 */

static bool is_node(const struct worker *w, uint32_t id) /* or 0, which stands for none */
{
    const struct nodes_entry *n = id == 0 ? NULL : nodes_find(w, id);
    return id == 0 || (n != NULL && n->state != KV_NODE_REMOVED);
}

static enum kv_err move(struct group *g, const struct raft_status *s, uint32_t from, uint32_t to, uint64_t as_of, const char **why)
{
    const struct descriptor *d = &g->descriptor;
    *why = "the cluster has no such node; next: kvctl node list";
    bool holds = on_node(d, from, false) >= 0 || on_node(d, from, true) >= 0; /* one that was removed may, and is to lose it */
    if ((!holds && !is_node(g->w, from)) || !is_node(g->w, to)) return KV_NOT_FOUND;
    if (to == 0) return end_replica(g, s, from, as_of, why);
    *why = "a replica cannot move to its own node";
    if (from == to) return KV_CONDITION;
    int there = on_node(d, to, false), coming = on_node(d, to, true), goes = from == 0 ? -1 : on_node(d, from, false);
    *why = "a voter of it is on that node already";
    if (there >= 0) return from != 0 && goes < 0 ? KV_OK : KV_CONDITION; /* done before */
    raft_id succeeds = goes < 0 ? 0 : d->replicas[goes].id;
    *why = "another replica is on its way to that node";
    if (coming >= 0) return d->replicas[coming].succeeds == succeeds ? KV_OK : KV_CONDITION; /* asked before */
    if (!is_as_of(d, as_of, why)) return KV_CONFLICT;
    *why = "no voter of it is on the node that it is to leave";
    if (from != 0 && goes < 0) return KV_NOT_FOUND;
    *why = "another replica is on its way to take that one's place";
    if (goes >= 0 && successor(d, (uint32_t)goes) >= 0) return KV_CONDITION;
    *why = g->id == KV_PARTITION_SYSTEM ? "that node has not the role coordinator; next: kvctl node list"
                                        : "that node has not the role storage; next: kvctl node list";
    if (!nodes_may_hold(g->w, to, g->id)) return KV_CONDITION;
    *why = "this partition's leader is not connected to that node";
    if (!owners_is_linked(g->w, to)) return KV_CONDITION;
    *why = "it has as many replicas as there may be";
    if (d->replica_count == DESCRIPTOR_REPLICAS_MAX) return KV_TOO_BIG;
    if (!listing_allows(g, to)) return NOT_LISTED;
    *why = "its log takes no entry now; ask again in a moment";
    return add_learner(g, d, to, succeeds) ? KV_OK : KV_BUSY;
}

static enum kv_err prefer(struct group *g, uint32_t node, const char **why)
{
    struct descriptor d = g->descriptor;
    int at = on_node(&d, node, false);
    *why = "no voter of it is on that node";
    if (at < 0) return KV_NOT_FOUND;
    if (at == 0) return KV_OK; /* asked before */
    struct descriptor_replica first = d.replicas[at];
    memmove(d.replicas + 1, d.replicas, (size_t)at * sizeof *d.replicas);
    d.replicas[0] = first;
    propose(g, &d, "prefer");
    return KV_OK;
}

/* The last partition of a list keyspace, where labels that come later have their buckets, is told of them. */
static enum kv_err list(struct group *g, struct kv_slice labels, const char **why)
{
    struct descriptor d = g->descriptor;
    struct kv_arena arena = {0};
    struct kv_key_rule rule;
    struct kv_key end;
    kv_key_end(KV_KEY_LIST, d.keyspace, &end);
    *why = "it is not the last partition of a list keyspace any more";
    if (d.kind != DESCRIPTOR_LIST || !kv_slice_eq(kv_key_slice(&d.to), kv_key_slice(&end))) return KV_CONFLICT;
    if (kv_slice_eq(d.list, labels)) return KV_OK; /* asked before */
    d.list = labels;
    *why = "the list of labels does not parse";
    enum kv_err err = descriptor_rule(&d, &arena, &rule);
    kv_arena_free(&arena);
    if (err != KV_OK) return KV_BAD_ARGUMENT;
    propose(g, &d, "labels");
    *why = "it is being told; ask again in a moment";
    return KV_BUSY;
}

static bool is_busy(const struct group *g, const struct raft_status *s)
{
    return s->conf_pending || s->transferring || descriptor_is_joint(&g->descriptor) || !group_has_caught_up(g) ||
           g->descriptor.frozen_merge != 0;
}

bool member_rebuild(struct group *g, uint32_t node)
{
    const struct descriptor *d = &g->descriptor;
    int at = on_node(d, node, false);
    struct raft_status s;
    if (at < 0 || !group_leads(g)) return false;
    raft_status(g->raft, env_now_ns(g->w->env), &s);
    if (node == g->w->node_id) {
        rest_wake(g);
        if (may_rebuild(g, &s, (uint32_t)at)) lead_elsewhere(g);
        return false;
    }
    bool is_away = !owners_is_linked(g->w, node);
    if (is_away && MUTANT(learner_waits_for_dead_node) && successor(d, (uint32_t)at) < 0)
        return add_learner(g, d, node, d->replicas[at].id);
    if (is_away || g->reshape->lost[at] || on_node(d, node, true) >= 0) return true;
    if (is_busy(g, &s) || successor(d, (uint32_t)at) >= 0 || !may_rebuild(g, &s, (uint32_t)at)) return false;
    rest_wake(g);
    struct descriptor marked = *d; /* the right side of a split gets the mark, but no learner */
    marked.replicas[at].succeeds = marked.replicas[at].id;
    return add_learner(g, &marked, node, d->replicas[at].id);
}

/* A move from no node to none asks whether the descriptor has these epochs, and no entry that changes it is pending.
 * KV_NOT_LEADER: it has yet to hear from a quorum. The request waits, or it would find the group quiet again. */
static enum kv_err confirm_epochs(struct group *g, const struct raft_status *s, uint64_t epochs, const char **why)
{
    uint64_t now_ns = env_now_ns(g->w->env), election_ns = g->w->config->raft_election;
    rest_wake(g);
    if (now_ns > election_ns && !raft_led_beyond(g->raft, now_ns - election_ns)) return KV_NOT_LEADER;
    *why = "it is being split or merged; ask again in a moment";
    if (g->applied < g->reshape_index && g->reshape_index <= s->last) return KV_BUSY;
    *why = "it has changed since; ask again";
    return epochs == descriptor_epochs(&g->descriptor) ? KV_OK : KV_CONFLICT;
}

/* Asked for once; what follows is in the descriptor, so it goes on under any leader. */
enum change { CHANGE_REPLICA, CHANGE_LEADER, CHANGE_LABELS };

static void serve(struct group *g, struct request *r, enum change change)
{
    uint64_t from, to, as_of = 0, sent, total;
    struct raft_status s;
    bool leads = change == CHANGE_LEADER;
    const char *why = leads ? "KVLEAD partition node" : "KVMOVE partition node node";
    raft_status(g->raft, env_now_ns(g->w->env), &s);
    enum kv_err err = KV_BAD_ARGUMENT;
    bool lists = change == CHANGE_LABELS;
    if (lists) from = 1, to = 0;
    bool parsed = lists || (kv_parse_u64(r->body.args[1], &from) && (leads || kv_parse_u64(r->body.args[2], &to)) &&
                            (r->body.arg_count < 4 || kv_parse_u64(r->body.args[3], &as_of)));
    if (leads) to = 0;
    if (parsed && from <= UINT32_MAX && to <= UINT32_MAX && (from + to > 0 || as_of > 0)) {
        why = "its replicas are being changed; ask again in a moment";
        bool busy = is_busy(g, &s);
        err = busy             ? KV_BUSY
              : lists          ? list(g, r->body.args[1], &why)
              : leads          ? prefer(g, (uint32_t)from, &why)
              : from + to == 0 ? confirm_epochs(g, &s, as_of, &why)
                               : move(g, &s, (uint32_t)from, (uint32_t)to, as_of, &why);
    }
    if (err == NOT_LISTED) {
        listing_await(g, r, (uint32_t)to);
        return;
    }
    if (err == KV_NOT_LEADER) {
        request_park(r, KV_MS(10));
        return;
    }
    if (err != KV_OK) {
        request_fail(r, err, why);
        return;
    }
    struct kv_buf value = {0};
    int coming = leads || lists ? -1 : on_node(&g->descriptor, (uint32_t)to, true);
    if (coming >= 0 && transfer_progress(g, g->descriptor.replicas[coming].id, &sent, &total)) {
        resp_put_array(&value, 2);
        resp_put_integer(&value, (int64_t)sent);
        resp_put_integer(&value, (int64_t)total);
    } else {
        resp_put_status(&value, "OK");
    }
    request_conclude(r, &(struct kv_reply){.value = kv_buf_slice(&value), .node = g->w->node_id, .partition = g->id});
    kv_buf_free(&value);
}

void member_move(struct group *g, struct request *r)
{
    serve(g, r, CHANGE_REPLICA);
}

void member_lead(struct group *g, struct request *r)
{
    serve(g, r, CHANGE_LEADER);
}

void member_labels(struct group *g, struct request *r)
{
    serve(g, r, CHANGE_LABELS);
}

/* An entry that would add a node on top of these epochs then does nothing (commands/transitions.h). */
void member_fence(struct group *g, struct request *r)
{
    struct descriptor d = g->descriptor;
    struct raft_status s;
    uint64_t epochs;
    raft_status(g->raft, env_now_ns(g->w->env), &s);
    if (!kv_parse_u64(r->body.args[1], &epochs) || epochs != descriptor_epochs(&d))
        request_fail(r, KV_CONFLICT, "it has changed since");
    else if (is_busy(g, &s) || !propose(g, &d, "fence")) request_fail(r, KV_BUSY, "its replicas are being changed");
    else request_conclude(r, &(struct kv_reply){.value = kv_str("+OK\r\n"), .node = g->w->node_id, .partition = g->id});
}

/* A request for which the last leader handed over is repeated within this time. */
static bool has_led_long(const struct group *g, uint64_t now_ns)
{
    return now_ns - g->leader_since_ns >= KV_SECONDS(3);
}

/* A leader without room would refuse what the others can hold, one without the role is about to leave. */
static bool give_away(struct group *g, const struct raft_status *s, uint64_t now_ns)
{
    bool is_leaving = !nodes_may_hold(g->w, g->w->node_id, g->id) && has_led_long(g, now_ns);
    if (!store_is_full(g->w->store) && !is_leaving) return false;
    for (uint32_t i = 0; i < g->descriptor.replica_count; i++) {
        const struct descriptor_replica *r = &g->descriptor.replicas[i];
        if (r->role != DESCRIPTOR_VOTER || !group_can_take_over(g, s, r->id)) continue;
        raft_transfer(g->raft, r->id, now_ns);
        group_touch(g);
        return true;
    }
    return false;
}

/* Who is to lead instead, as far as its node can; NULL: nobody. */
static const struct descriptor_replica *preferred(const struct group *g)
{
    const struct descriptor_replica *first = NULL;
    for (uint32_t i = 0; i < g->descriptor.replica_count && first == NULL; i++)
        if (g->descriptor.replicas[i].role == DESCRIPTOR_VOTER) first = &g->descriptor.replicas[i];
    bool can = first != NULL && group_may_lead(g, first->id) &&
               successor(&g->descriptor, (uint32_t)(first - g->descriptor.replicas)) < 0;
    return can ? first : NULL;
}

/* Its descriptor gets a row in partition 0 only after an entry of the level that brought those rows. */
static bool lacks_row(const struct group *g)
{
    return descriptor_feature(&g->descriptor) < ENTRY_OWNER_ROWS;
}

bool member_wants(const struct group *g)
{
    if (lacks_row(g)) return true;
    for (uint32_t i = 0; i < g->descriptor.replica_count; i++) {
        const struct descriptor_replica *r = &g->descriptor.replicas[i];
        if (g->reshape->lost[i] || r->role != DESCRIPTOR_VOTER || descriptor_awaits_rebuild(&g->descriptor, i))
            return true;
    }
    return preferred(g) != NULL || !nodes_may_hold(g->w, g->w->node_id, g->id);
}

static void give_back(struct group *g, const struct raft_status *s, uint64_t now_ns)
{
    const struct descriptor_replica *first = preferred(g);
    if (first == NULL || !has_led_long(g, now_ns)) return;
    if (descriptor_is_changing(&g->descriptor) || is_amid_snapshot(g)) return;
    if (!group_can_take_over(g, s, first->id)) return;
    g->leader_since_ns = now_ns; /* not again at once if it fails */
    raft_transfer(g->raft, first->id, now_ns);
    group_touch(g);
}

void member_tick(struct group *g, const struct raft_status *s)
{
    if (g->w->stopping || g->lead_index == 0 || g->applied < g->lead_index || s->conf_pending || s->transferring) return;
    uint64_t index;
    if (lacks_row(g) && g->applied == s->last) (void)group_propose_noop(g, &index);
    if (descriptor_is_joint(&g->descriptor)) leave_joint(g, s);
    else if ((g->descriptor.frozen_merge != 0 || !step(g, s)) && !give_away(g, s, env_now_ns(g->w->env))) give_back(g, s, env_now_ns(g->w->env));
}
