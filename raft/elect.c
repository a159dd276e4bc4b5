/* Roles, timers and votes.
 * (1) A replica votes once a term, and its own vote counts only once it is durable.
 * (2) For lease_ns after it heard a leader it grants neither vote nor pre-vote, and does
 *     not even learn the term of who asks (dissertation 4.2.3). A VOTE flagged `transfer`
 *     overrides that, since the old leader gave up its lease before (R2). So does the end
 *     of the connection to the leader, unless that asked for a promise.
 * (3) After a restart it does not know what it promised: it keeps silent for a lease.
 *     Even a sole voter: it may be the only one left of a configuration whose leader, not
 *     yet aware that it was removed, still reads by the lease promised to it.
 * (4) With a committed configuration not yet applied it does not campaign (R18).
 * (5) A quiet replica does not help to replace its leader at the first question: it wakes and looks for itself.
 * (6) One whose log was given up for a snapshot that did not become whole votes by that
 *     snapshot: what it acknowledged lies below it, or can never be committed.
 * (7) Votes wait for disks, which may take longer than an election timeout. So a replica does not campaign while its
 *     own vote is being synced, and a candidate that keeps failing waits longer each time. */
#include "raft/internal.h"
#include <assert.h>

enum { PROMPT_CAMPAIGNS = 2, BACKOFF_DOUBLINGS_MAX = 3 };

uint64_t raft_random(struct raft *r) /* splitmix64 */
{
    uint64_t z = r->random += UINT64_C(0x9e3779b97f4a7c15);
    z = (z ^ (z >> 30)) * UINT64_C(0xbf58476d1ce4e5b9);
    z = (z ^ (z >> 27)) * UINT64_C(0x94d049bb133111eb);
    return z ^ (z >> 31);
}

void elect_timer(struct raft *r)
{
    r->timeout = r->o.election_ns + raft_random(r) % r->o.election_ns;
    r->timer_ns = r->now;
    r->elect_at = conf_is_sole(&r->conf, r->o.id) ? r->now : r->now + r->timeout;
}

static bool may_campaign(const struct raft *r)
{
    if (r->stood_down) return false;
    return conf_is_voter(&r->conf, r->o.id) && !r->yielded && r->owed_index == 0 &&
           r->term < RAFT_LIMIT - 1 && runs_conf_last(&r->log, r->applied, r->commit) == 0;
}

static void new_term(struct raft *r, raft_term term)
{
    assert(term > r->term);
    r->term = term;
    r->vote = 0;
    r->hard_dirty = true;
    r->role_dirty = true;
    r->verified = r->commit;
    r->acknowledged = 0;
    r->deferred_term = 0;
}

static void new_role(struct raft *r, enum raft_role role, raft_id leader)
{
    if (r->role != role || r->leader != leader) {
        r->role_dirty = true;
        read_refuse(r); /* whoever was to answer them no longer does */
    }
    r->role = role;
    r->leader = leader;
    if (leader != 0) r->campaigns = 0;
    r->quiet = r->resting = false;
    r->transferee = 0;
    r->notice_at = RAFT_NEVER;
    r->notice_due = false;
}

void elect_follow(struct raft *r, raft_term term, raft_id leader)
{
    if (r->role != RAFT_FOLLOWER || term > r->term) raft_trace(r, "follower", term, leader);
    if (term > r->term) new_term(r, term);
    new_role(r, RAFT_FOLLOWER, leader);
    elect_timer(r);
}

static void lead(struct raft *r)
{
    raft_trace(r, "leader", r->term, r->log.last);
    new_role(r, RAFT_LEADER, r->o.id);
    r->inherited = r->log.last;
    r->pace = (struct pace){.released = r->log.last, .shared = r->log.last};
    r->busy_ns = r->now;
    r->lease_forfeited = r->is_restarted = r->is_distrusted = false;
    round_begin(r); /* an older round belongs to an older term */
    for (uint32_t i = 0; i < r->peer_count; i++) {
        struct peer *p = &r->peers[i];
        peer_reset(r, p);
        p->beat_due = true; /* announce ourselves */
    }
}

static void ask_vote(struct raft *r, enum raft_msg_type type, raft_id to, bool transfer)
{
    struct raft_msg *m = type == RAFT_VOTE ? raft_send_durable(r, type, to) : raft_send(r, type, to);
    m->term = type == RAFT_VOTE ? r->term : r->term + 1;
    m->index = r->log.last;
    m->index_term = runs_last_term(&r->log);
    m->transfer = type == RAFT_VOTE ? transfer : r->is_distrusted;
}

static void ask_votes(struct raft *r, enum raft_msg_type type, bool transfer)
{
    for (uint32_t i = 0; i < r->peer_count; i++) {
        struct peer *p = &r->peers[i];
        p->ballot = BALLOT_NONE;
        if (p->id != r->o.id && conf_is_voter(&r->conf, p->id)) ask_vote(r, type, p->id, transfer);
    }
}

static void campaign(struct raft *r, bool transfer)
{
    if (!conf_is_sole(&r->conf, r->o.id) && !rollback_allows_vote(r, r->log.last, runs_last_term(&r->log))) return;
    new_term(r, r->role == RAFT_PRECANDIDATE && !transfer ? rollback_next_term(r) : r->term + 1);
    new_role(r, RAFT_CANDIDATE, 0);
    r->vote = r->o.id; /* counted by raft_durable() */
    raft_trace(r, "candidate", r->term, transfer);
    elect_timer(r);
    if (r->campaigns < PROMPT_CAMPAIGNS + BACKOFF_DOUBLINGS_MAX) r->campaigns++;
    if (r->campaigns > PROMPT_CAMPAIGNS) r->elect_at = r->now + (r->timeout << (r->campaigns - PROMPT_CAMPAIGNS));
    ask_votes(r, RAFT_VOTE, transfer);
}

/* Ask first whether an election could be won, without disturbing anybody (dissertation 9.6). */
static void campaign_softly(struct raft *r)
{
    new_role(r, RAFT_PRECANDIDATE, 0);
    r->skips_terms = r->is_restarted;
    raft_trace(r, "precandidate", r->term, 0);
    elect_timer(r);
    ask_votes(r, RAFT_PREVOTE, false);
    conf_peer(r, r->o.id)->ballot = BALLOT_YES;
    elect_tally(r);
}

/* A sole voter has nobody to ask. */
static void stand(struct raft *r)
{
    if (r->o.prevote && !conf_is_sole(&r->conf, r->o.id)) campaign_softly(r);
    else campaign(r, false);
}

void elect_tally(struct raft *r)
{
    if (r->role == RAFT_CANDIDATE && r->durable_term == r->term)
        conf_peer(r, r->o.id)->ballot = BALLOT_YES;
    switch (conf_tally(r)) {
    case TALLY_OPEN: break;
    case TALLY_LOST: elect_follow(r, r->term, 0); break;
    case TALLY_WON:
        if (r->role == RAFT_PRECANDIDATE)
            campaign(r, false);
        else if (r->durable_term == r->term) /* or a crash could make us lead one term twice */
            lead(r);
        break;
    }
}

/* A leader that a quorum has not answered for an election timeout leads nobody. */
static void check_quorum(struct raft *r)
{
    uint64_t heard = conf_quorum(r, peer_silent_since);
    if (!r->o.check_quorum || heard == RAFT_NEVER || r->now < heard + r->o.election_ns) return;
    raft_trace(r, "no-quorum", r->term, heard);
    elect_follow(r, r->term, 0);
}

void elect_tick(struct raft *r)
{
    if (r->quiet) return;
    if (r->role == RAFT_LEADER) {
        if (r->transferee != 0 && r->now >= r->transfer_until) r->transferee = 0;
        check_quorum(r);
        return;
    }
    if (r->now < r->elect_at || (r->role == RAFT_CANDIDATE && conf_is_sole(&r->conf, r->o.id))) return;
    if (r->now < r->bound_until) {
        r->elect_at = r->bound_until;
    } else if (!may_campaign(r) || (r->vote != 0 && r->durable_term < r->term)) {
        r->elect_at = r->now + r->timeout;
    } else {
        stand(r);
    }
}

void elect_resume(struct raft *r)
{
    if (r->role != RAFT_FOLLOWER) return;
    bool is_asked = r->deferred_term == r->term && r->term != 0;
    if (!(is_asked || conf_is_sole(&r->conf, r->o.id)) || !may_campaign(r)) return;
    r->stirred = true;
    if (is_asked) campaign(r, true);
    else r->elect_at = r->now;
}

/* Bound to a leader, or a leader to which the others are. */
static bool is_bound(const struct raft *r)
{
    if (r->role == RAFT_LEADER) return followers_are_bound(r, r->now);
    return r->now < r->bound_until;
}

/* Two pre-candidates that both went on would split the vote. The one with the longer log goes on, or else with the
 * lower id. It asks again if it has no answer: a rival that saw the leader go later than we did has dropped the
 * question. */
static void meet_rival(struct raft *r, const struct raft_msg *m, bool is_granted)
{
    const struct peer *rival = conf_peer(r, m->from);
    raft_term last_term = runs_last_term(&r->log);
    bool is_equal = m->index_term == last_term && m->index == r->log.last;
    bool is_behind = m->index_term < last_term || (m->index_term == last_term && m->index < r->log.last);
    if (rival == NULL) return;
    if (is_granted && (!is_equal || m->from < r->o.id)) elect_follow(r, r->term, 0);
    else if (is_behind && rival->ballot == BALLOT_NONE) ask_vote(r, RAFT_PREVOTE, rival->id, false);
}

/* VOTE or PREVOTE with a term not below ours. */
enum raft_verdict elect_asked(struct raft *r, const struct raft_msg *m)
{
    bool soft = m->type == RAFT_PREVOTE;
    if (((is_bound(r) && !(m->transfer && !soft)) || (r->quiet && soft)) && m->term > r->term) {
        raft_trace(r, "bound", m->from, m->term);
        return RAFT_STALE;
    }
    if (!soft && m->term > r->term) elect_follow(r, m->term, 0);
    bool free = soft ? m->term > r->term : r->vote == m->from || (r->vote == 0 && r->leader == 0);
    /* 5.4.1: the log of a leader is at least as complete as those of a quorum */
    raft_term last_term = r->owed_index != 0 ? r->owed_term : runs_last_term(&r->log);
    raft_index last = r->owed_index != 0 ? r->owed_index : r->log.last;
    bool complete = m->index_term > last_term || (m->index_term == last_term && m->index >= last);
    if (MUTANT(vote_for_any_log)) complete = true;
    bool bound = is_bound(r) && !(m->transfer && !soft); /* a term may be learned while bound */
    bool grant =
        free && complete && !bound && !rollback_shuns(r, m->from) && rollback_allows_vote(r, m->index, m->index_term);
    if (grant && !soft) {
        if (r->vote != m->from) r->hard_dirty = true;
        r->vote = m->from;
        if (MUTANT(vote_not_persisted)) r->hard_dirty = false;
        elect_timer(r);
    }
    raft_trace(r, grant ? "grant" : "refuse", m->from, m->term);
    struct raft_msg *reply = raft_reply(r, soft ? RAFT_PREVOTE_REPLY : RAFT_VOTE_REPLY, m->from);
    /* A refused pre-candidate is told its own term, or it would not hear us. */
    if (soft) reply->term = grant || m->term == r->term ? m->term : m->term - 1;
    reply->reject = !grant;
    reply->transfer = soft && r->is_restarted;
    reply->index = r->commit;
    reply->index_term = runs_term(&r->log, r->commit);
    if (soft && m->transfer) {
        reply->context = last + 1;
        reply->commit = last_term;
    }
    if (soft && r->role == RAFT_PRECANDIDATE) meet_rival(r, m, grant);
    return RAFT_OK;
}

/* The sender knows that entry to be committed. If we hold it, so do we: true. */
static bool learn_commit(struct raft *r, const struct raft_msg *m)
{
    if (m->index_term == 0 || runs_term(&r->log, m->index) != m->index_term) return false;
    raft_commit_to(r, m->index);
    return true;
}

/* Refusals are listened to, or a group can lock itself out: the only voter of a configuration that it does not know to be
 * committed asks the voters of the one before, who know, hold longer logs, refuse, and may not campaign themselves. */
enum raft_verdict elect_answered(struct raft *r, const struct raft_msg *m)
{
    bool soft = m->type == RAFT_PREVOTE_REPLY;
    if (m->reject && m->term == r->term && r->role != RAFT_LEADER && r->leader == 0 && learn_commit(r, m) && !may_campaign(r))
        elect_follow(r, r->term, 0); /* a configuration is to be applied first */
    struct peer *p = conf_peer(r, m->from);
    raft_term expected = soft && !m->reject ? r->term + 1 : r->term;
    if (r->role != (soft ? RAFT_PRECANDIDATE : RAFT_CANDIDATE) || p == NULL ||
        m->term != expected || p->ballot != BALLOT_NONE)
        return RAFT_STALE;
    if (soft && m->transfer) r->skips_terms = true;
    p->ballot = m->reject ? BALLOT_NO : BALLOT_YES;
    elect_tally(r);
    return RAFT_OK;
}

/* The leader hands over: campaign at once, promise or not. What it knows to be committed goes along: if that ends a joint configuration,
 * those who left by it are gone, and the leader may be too before it tells anybody else. */
enum raft_verdict elect_timeout_now(struct raft *r, const struct raft_msg *m)
{
    if (r->role == RAFT_LEADER || r->yielded || !conf_is_voter(&r->conf, r->o.id) ||
        (r->leader != 0 && r->leader != m->from))
        return RAFT_STALE;
    (void)learn_commit(r, m);
    if (may_campaign(r))
        campaign(r, true);
    else
        r->deferred_term = r->term; /* as soon as the configuration is applied */
    return RAFT_OK;
}

void raft_campaign(struct raft *r, uint64_t now_ns)
{
    raft_at(r, now_ns);
    if (r->role == RAFT_LEADER || r->role == RAFT_CANDIDATE || r->leader != 0 || r->now < r->bound_until ||
        !may_campaign(r))
        return;
    stand(r);
}

static struct peer *most_advanced(struct raft *r)
{
    struct peer *best = NULL;
    for (uint32_t i = 0; i < r->conf.voter_count; i++) {
        struct peer *p = conf_peer(r, r->conf.voters[i]);
        if (p->id == r->o.id || p->acked_round == 0 || r->now - p->heard_ns > r->o.election_ns)
            continue;
        if (best == NULL || p->match > best->match) best = p;
    }
    return best;
}

static void hand_over(struct raft *r, raft_id to)
{
    r->lease_forfeited = !MUTANT(lease_kept_in_hand_over); /* before the message leaves, and for the rest of the term (R2) */
    raft_trace(r, "hand-over", to, r->term);
    struct raft_msg *m = raft_send(r, RAFT_TIMEOUT_NOW, to);
    m->index = r->commit;
    m->index_term = runs_term(&r->log, r->commit);
}

void elect_transfer_step(struct raft *r)
{
    if (r->transferee == 0) return;
    const struct peer *p = conf_peer_const(r, r->transferee);
    assert(p != NULL);
    if (p->match < r->log.last || r->now < r->transfer_again) return;
    hand_over(r, p->id);
    r->transfer_again = r->now + r->o.heartbeat_ns; /* should it be lost */
}

void elect_hand_over(struct raft *r)
{
    const struct peer *p = most_advanced(r);
    if (p != NULL) hand_over(r, p->id);
}

enum raft_verdict raft_transfer(struct raft *r, raft_id target, uint64_t now_ns)
{
    raft_at(r, now_ns);
    if (r->role != RAFT_LEADER) return RAFT_NOT_LEADER;
    if (target == r->o.id) return RAFT_OK;
    quiet_end(r, false);
    struct peer *p = target != 0 ? conf_peer(r, target) : most_advanced(r);
    if (p == NULL) return RAFT_STALE;
    bool is_voter = false; /* of the new configuration, not only of the one it leaves */
    for (uint32_t i = 0; i < r->conf.voter_count; i++)
        is_voter |= r->conf.voters[i] == p->id;
    if (!is_voter) return RAFT_STALE;
    if (r->transferee == p->id) return RAFT_OK;
    raft_trace(r, "transfer", p->id, p->match);
    r->transferee = p->id;
    r->transfer_until = r->now + r->o.election_ns;
    r->transfer_again = r->now;
    elect_transfer_step(r);
    return RAFT_OK;
}

void raft_yield(struct raft *r, uint64_t now_ns)
{
    raft_at(r, now_ns);
    quiet_end(r, true);
    r->yielded = true;
    if (r->role == RAFT_FOLLOWER) return;
    if (r->role == RAFT_LEADER) elect_hand_over(r);
    elect_follow(r, r->term, 0);
}

bool raft_stand_down(struct raft *r, uint64_t now_ns)
{
    raft_at(r, now_ns);
    if (!conf_is_sole(&r->conf, r->o.id) || runs_conf_last(&r->log, r->applied, r->log.last) != 0) return false;
    quiet_end(r, true);
    r->stood_down = true;
    elect_follow(r, r->term, 0);
    return true;
}

/* The k-th of the remaining voters waits k x stagger, after its promise if it gave one (R13), so that
 * the first to ask finds the others free and nobody to compete with. */
void raft_peer_closed(struct raft *r, raft_id peer, uint64_t after_ns, uint64_t now_ns)
{
    raft_at(r, now_ns);
    if (r->role == RAFT_LEADER) {
        struct peer *p = conf_peer(r, peer);
        if (p != NULL) {
            p->excused_ns = 0;
            quiet_end(r, false);
        }
        raft_unreachable(r, peer);
        return;
    }
    if (r->role != RAFT_FOLLOWER || r->leader != peer || !conf_is_voter(&r->conf, r->o.id)) return;
    quiet_end(r, false);
    uint64_t k = 0;
    for (uint32_t i = 0; i < r->peer_count && r->peers[i].id != r->o.id; i++)
        k += r->peers[i].id != peer && conf_is_voter(&r->conf, r->peers[i].id);
    r->bound_until = r->promise_until;
    uint64_t from = (r->promise_until > r->now ? r->promise_until : r->now) + after_ns;
    if (from + k * r->o.stagger_ns < r->elect_at) r->elect_at = from + k * r->o.stagger_ns;
    raft_trace(r, "peer-closed", peer, k);
}

/* Moves the start of a silence ahead, but not beyond now or `latest_ns`. */
static uint64_t excuse(const struct raft *r, uint64_t since_ns, uint64_t silence_ns, uint64_t latest_ns)
{
    if (latest_ns > r->now) latest_ns = r->now;
    if (since_ns >= latest_ns) return since_ns;
    return latest_ns - since_ns > silence_ns ? since_ns + silence_ns : latest_ns;
}

void raft_excuse(struct raft *r, raft_id peer, uint64_t silence_ns, uint64_t total_ns, uint64_t now_ns)
{
    raft_at(r, now_ns);
    struct peer *p = conf_peer(r, peer);
    if (p == NULL || peer == r->o.id || r->quiet) return;
    bool is_hastened = r->elect_at < r->timer_ns + r->timeout; /* by raft_peer_closed() */
    if (r->role == RAFT_LEADER)
        p->excused_ns = excuse(r, peer_silent_since(r, p), silence_ns, p->heard_ns + total_ns);
    else if (r->role == RAFT_FOLLOWER && r->leader == peer && !is_hastened)
        r->elect_at = excuse(r, r->elect_at - r->timeout, silence_ns, r->timer_ns + total_ns) + r->timeout;
}
