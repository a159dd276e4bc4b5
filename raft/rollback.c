/* Raft assumes that a disk keeps what was synced. A replica restored from an older copy breaks that in two ways.
 *
 * (1) Its log has regressed: it lacks entries that it acknowledged to this leader, which never sends them again. A
 *     heartbeat's commit index is at most what the follower acknowledged, so the follower can tell.
 * (2) It helped to elect a leader that lacks committed entries. Replicas that hold those have diverged from it.
 *     They ignore it for its term and refuse it their vote for a while, so the history of a majority prevails.
 * (3) It may vote twice in a term, and two leaders of one term would write different entries that look alike. So an
 *     election whose voters include one that has heard no leader since its start skips a random number of terms.
 *
 * A replica that is known to be a copy prevents (2): see raft_distrust(). Whatever was committed with its help is in
 * the log of another voter, so a log that is as new as all of theirs holds it. */
#include "raft/internal.h"

enum { SHUN_ELECTIONS = 10 }; /* timeouts for which a leader of another history gets no vote */

/* Whether an entry (index, term) cannot be in one log with what is committed here. Terms never fall along a log. */
static bool contradicts(const struct raft *r, raft_index index, raft_term term)
{
    if (index > r->commit) return term < runs_term(&r->log, r->commit);
    return index < r->log.base ? term > r->log.base_term : term != runs_term(&r->log, index);
}

static bool has_diverged(const struct raft *r, const struct raft_msg *m)
{
    if (m->type == RAFT_HEARTBEAT) return false;
    if (contradicts(r, m->index, m->index_term)) return true;
    raft_index at = m->index;
    for (uint32_t i = 0; m->type == RAFT_APPEND && i < m->run_count && at < r->commit; at += m->runs[i++].count) {
        raft_index last = at + m->runs[i].count < r->commit ? at + m->runs[i].count : r->commit;
        if (contradicts(r, at + 1, m->runs[i].term) || contradicts(r, last, m->runs[i].term)) return true;
    }
    return false;
}

static bool has_regressed(struct raft *r, const struct raft_msg *m)
{
    if (r->owed_index != 0 || MUTANT(rollback_unnoticed)) return false; /* it gave its log up, and says so */
    if (m->type == RAFT_HEARTBEAT && m->commit > r->acknowledged) r->acknowledged = m->commit;
    if (r->acknowledged > r->log.last) return true;
    return m->type == RAFT_APPEND && m->index > r->commit && m->index <= r->acknowledged &&
           runs_term(&r->log, m->index) != m->index_term;
}

bool rollback_admits(struct raft *r, const struct raft_msg *m)
{
    if (r->role == RAFT_LEADER || (r->leader != 0 && r->leader != m->from)) return false;
    if (r->shunned_term == r->term || has_diverged(r, m)) {
        if (r->shunned_term != r->term) raft_trace(r, "diverged", m->from, r->commit);
        r->log_fault = r->shunned == 0 ? RAFT_LOG_DIVERGED : RAFT_LOG_STILL_DIVERGED;
        r->shunned = m->from;
        r->shunned_term = r->term;
        r->shunned_until = r->now + SHUN_ELECTIONS * r->o.election_ns;
        if (r->leader != 0) elect_follow(r, r->term, 0);
        return false;
    }
    if (has_regressed(r, m)) r->log_fault = RAFT_LOG_REGRESSED;
    return true;
}

enum raft_log_fault raft_log_fault_take(struct raft *r)
{
    enum raft_log_fault fault = r->log_fault;
    r->log_fault = RAFT_LOG_SOUND;
    return fault;
}

void raft_store_commit(struct raft *r)
{
    if (r->quiet) return; /* A group is quiet only if all members have its entries. */
    r->hard_dirty = r->stirred = true;
}

bool rollback_shuns(const struct raft *r, raft_id candidate)
{
    return candidate == r->shunned && r->now < r->shunned_until;
}

bool rollback_suspects(struct raft *r, struct peer *p, const struct raft_msg *m)
{
    if (m->type != RAFT_HEARTBEAT_REPLY || p->progress != PROGRESS_PROBE || m->index <= p->match) return false;
    raft_term ours = runs_term(&r->log, m->index);
    if (m->index <= r->log.last && (ours == 0 || m->index_term == 0 || ours == m->index_term)) return false;
    peer_probe(r, p, false);
    p->next = (m->index < r->log.last ? m->index : r->log.last) + 1;
    return true;
}

raft_term rollback_next_term(struct raft *r)
{
    raft_term skip = r->o.restart_skip;
    if (skip == 0 || !r->skips_terms || r->term + 2 * skip >= RAFT_LIMIT - 1) return r->term + 1;
    return r->term + skip / 16 + 1 + raft_random(r) % skip;
}

/* ---- replicas that are known to be copies ---- */

void raft_distrust(struct raft *r)
{
    r->is_distrusted = r->role != RAFT_LEADER;
}

/* A leader's commit index covers all earlier terms only once an entry of its own term has committed. */
void raft_trust(struct raft *r)
{
    if (r->durable >= r->commit && runs_term(&r->log, r->commit) == r->term) r->is_distrusted = false;
}

bool raft_is_distrusted(const struct raft *r)
{
    return r->is_distrusted;
}

bool raft_awaits(const struct raft *r, raft_id peer)
{
    if (!r->is_distrusted || peer == r->o.id || !conf_is_voter(&r->conf, peer)) return false;
    return (r->told >> (conf_peer_const(r, peer) - r->peers) & 1) == 0;
}

static bool is_newest(const struct raft *r, raft_index last, raft_term last_term)
{
    return last_term > r->newest_term || (last_term == r->newest_term && last >= r->newest_index);
}

/* A peer that does not answer the question still tells its log's end when it asks for votes itself. */
void rollback_note_log(struct raft *r, const struct raft_msg *m)
{
    bool is_answer = m->type == RAFT_PREVOTE_REPLY && m->context != 0;
    if (!r->is_distrusted || !(is_answer || m->type == RAFT_PREVOTE || m->type == RAFT_VOTE)) return;
    raft_index last = is_answer ? m->context - 1 : m->index;
    raft_term last_term = is_answer ? m->commit : m->index_term;
    const struct peer *p = conf_peer(r, m->from);
    if (p != NULL) r->told |= (uint16_t)(1U << (p - r->peers));
    if (!is_newest(r, last, last_term)) return;
    r->newest_index = last;
    r->newest_term = last_term;
}

bool rollback_allows_vote(const struct raft *r, raft_index last, raft_term last_term)
{
    if (!r->is_distrusted || MUTANT(copy_votes_freely)) return true;
    for (uint32_t i = 0; i < r->peer_count; i++)
        if (raft_awaits(r, r->peers[i].id)) return false;
    return is_newest(r, last, last_term);
}
