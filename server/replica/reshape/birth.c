#include "server/replica/reshape/birth.h"

#include <stdlib.h>

#include "client/wire/resp.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/net/peer_codec.h"
#include "server/commands/catalog/exec_directory.h"
#include "server/replica/reshape/heirs.h"
#include "server/replica/reshape/ownership_ask.h"
#include "server/replica/reshape/state.h"
#include "server/request/request.h"

/* What a split must not break, beside the rows:
 *
 *   reads     A leader reads by its lease only while all that is committed is applied here
 *             (group_read): a child may be led elsewhere as soon as anybody has applied its birth.
 *   writes    Entries behind the split carry the old range epoch and do nothing (R12); their requests go again,
 *             with the arguments that the entries kept.
 *   order     A child begins with what the parent's line of writes owed: held while an earlier write of
 *             that line is parked, under way (request_route.c), or on its way back from behind the split.
 *   votes     A replica whose birth is to be applied again after a restart is unborn until then: its log
 *             says how it voted (store_recover.c). Its parent does not end before (heirs.h).
 *   keys      No two replicas in a store share a key. A split hands on keys that its parent held; a keyspace's entry
 *             may be applied after later owners of its keys have come here. */
enum { YOUNG_MS = 5000, ASK_MS = 1000 };

bool birth_has_room(const struct group *parent, uint32_t count)
{
    return store_has_room(parent->w->store, count);
}

bool birth_keyspace_must_wait(const struct group *g, const struct command *c)
{
    return !birth_has_room(g, exec_births_max(c->op, c->args, c->arg_count));
}

/* A replica that came to the parent later goes through entries of before its time: whoever was here then may have voted
 * in the child, and lost its disk (R4). */
static bool is_member(const struct group *g)
{
    for (uint32_t i = 0; i < g->descriptor.replica_count; i++)
        if (g->descriptor.replicas[i].id == g->replica) return true;
    return false;
}

/* The sides of a split have the same replicas: one that was replaced here is not born by its successor. */
static raft_id replica_here(const struct group *parent, const struct descriptor *child)
{
    if (!is_member(parent)) return 0;
    bool is_side = child->keyspace == parent->descriptor.keyspace;
    for (uint32_t i = 0; i < child->replica_count; i++) {
        const struct descriptor_replica *r = &child->replicas[i];
        if (r->node == parent->w->node_id && (!is_side || r->id == parent->replica)) return r->id;
    }
    return 0;
}

static void stays_away(struct group *parent, uint32_t child, raft_id replica, enum kv_err err)
{
    JOURNAL(parent->w->journal, raft, WARN, "birth-void", "group=%u replica=%u parent=%u err=%s", child, replica,
            parent->id, kv_err_name(err));
}

static bool is_overlapped(const struct worker *w, const struct descriptor *d)
{
    struct kv_range range = {kv_key_slice(&d->from), kv_key_slice(&d->to)};
    return store_overlap(w->store, range, 0, d->id) != UINT32_MAX;
}

bool birth_is_pending(const struct worker *w, uint32_t group, raft_id replica)
{
    struct store_group sg;
    return store_group_get(w->store, group, &sg) && sg.unborn && sg.replica == replica;
}

void birth_apply(struct group *parent, const struct descriptor *child)
{
    struct worker *w = parent->w;
    raft_id replica = replica_here(parent, child);
    if (replica == 0) return;
    bool is_side = child->keyspace == parent->descriptor.keyspace;
    /* A later replica, or a later owner of its keys, was quicker: then it is born late, or gets a successor. */
    if (!worker_may_begin(w, child->id, &(struct evidence){.kind = EVIDENCE_BIRTH, .replica = replica}) ||
        (!is_side && is_overlapped(w, child))) {
        stays_away(parent, child->id, replica, KV_CONFLICT);
        return;
    }
    struct kv_buf bytes = {0};
    descriptor_encode(child, &bytes);
    if (bytes.failed) abort(); /* mid-apply: the log replays it exactly */
    struct log_position cause = {parent->id, parent->applied + 1};
    enum kv_err err = store_group_birth(w->store, cause, child->id, replica, kv_buf_slice(&bytes), parent->clock_ms);
    kv_buf_free(&bytes);
    struct store_group sg;
    struct group *g = NULL;
    if (err == KV_OK && store_group_get(w->store, child->id, &sg))
        err = group_open(w, &sg, sg.log.last == STORE_BIRTH_INDEX && sg.log.term == STORE_BIRTH_TERM && sg.log.vote == 0, &g);
    if (g == NULL) { /* a later replica is here; or its log is damaged, and it gets a successor (R4) */
        stays_away(parent, child->id, replica, err);
        return;
    }
    uint64_t now = env_now_ns(w->env);
    g->reshape->born_ns = now;
    g->reshape->is_rechecked = is_side && group_has_caught_up(parent);
    /* Of a split the parent's leader knows that the replicas are there; of a new keyspace each partition's first is
     * to lead, so that they spread from the start. */
    g->reshape->is_to_lead = is_side ? group_leads(parent) : child->replicas[0].node == w->node_id;
    if (g->reshape->is_to_lead) raft_campaign(g->raft, now);
    worker_add_group(w, g);
    JOURNAL(w->journal, raft, INFO, "born", "group=%u replica=%u parent=%u range_epoch=%u", g->id, replica, parent->id,
            child->range_epoch);
}

bool birth_is_unknown(const struct worker *w, uint32_t group)
{
    struct store_group sg;
    return peer_birthmark(w->peers, w->node_id) != 0 && !store_group_get(w->store, group, &sg);
}

static const struct descriptor_replica *voter_of(const struct descriptor *d, raft_id replica)
{
    for (uint32_t i = 0; i < d->replica_count; i++)
        if (d->replicas[i].id == replica) return d->replicas[i].role == DESCRIPTOR_LEARNER ? NULL : &d->replicas[i];
    return NULL;
}

bool birth_is_due(const struct group *g, raft_id replica, uint64_t birthmark)
{
    const struct descriptor_replica *r = voter_of(&g->descriptor, replica);
    return r != NULL && birthmark != 0 && r->store == birthmark;
}

/* As it was before the first entry, if no epoch has changed. Replay must not find what later entries have set. */
static struct descriptor first_descriptor(const struct descriptor *now, const struct kv_keyspace *k)
{
    struct descriptor d = {.id = now->id,
                           .keyspace = now->keyspace,
                           .kind = now->kind,
                           .from = now->from,
                           .to = now->to,
                           .list = now->list,
                           .range_epoch = now->range_epoch,
                           .conf_epoch = now->conf_epoch,
                           .replica_next = now->replica_next,
                           .replica_count = now->replica_count,
                           .hold = hold_at_creation(k->is_born_held, k->mode == KV_MODE_AP),
                           .value_bytes_max = now->value_bytes_max,
                           .dedup_retention_ms = now->dedup_retention_ms};
    memcpy(d.replicas, now->replicas, sizeof d.replicas);
    return d;
}

void birth_send(struct group *g, raft_id replica)
{
    struct kv_buf bytes = {0};
    const struct kv_keyspace *k = keyspaces_find(g->w, g->descriptor.keyspace);
    /* Its fellows began with nothing, so it does: with a snapshot to come it would vote for none of them. */
    bool founds = k != NULL && k->has_stores && g->descriptor.range_epoch == 1 && g->descriptor.conf_epoch == 1;
    struct descriptor d = founds ? first_descriptor(&g->descriptor, k) : g->descriptor;
    descriptor_encode(&d, &bytes);
    struct peer_birth offer = {.descriptor = kv_buf_slice(&bytes), .replica = replica, .founds = founds};
    if (!bytes.failed) peer_send_birth(g->w->peers, group_node_of(g, replica), &offer);
    kv_buf_free(&bytes);
}

struct planned { /* an offer that waits for partition 0 */
    struct worker_job job;
    uint32_t partition;
    struct peer_birth offer;
    uint8_t descriptor[];
};

static void planned_discard(struct worker_job *job)
{
    free(container_of(job, struct planned, job));
}

static void planned_answered(struct request *r, const struct kv_reply *reply)
{
    struct planned *p = r->owner;
    struct kv_slice value = reply->value;
    struct resp_value v;
    bool is_answer = reply->err == KV_OK && resp_next(&value, SIZE_MAX, &v) == KV_OK && v.type == RESP_INTEGER;
    kv_map_remove(&r->w->reshape->offers, p->partition);
    if (is_answer && v.number == 1) birth_receive(r->w, &p->offer);
    worker_job_end(&p->job);
    free(p);
}

/* The offer may be a deposed coordinator's, and this directory an older copy that has forgotten the partition. A
 * linearizable read by this process rules both out. If it fails, the offer is repeated. */
static void ask_catalog(struct worker *w, const struct descriptor *d, const struct peer_birth *offer)
{
    struct kv_map *offers = &w->reshape->offers;
    struct planned *p = kv_map_get(offers, d->id) == NULL ? malloc(sizeof *p + offer->descriptor.size) : NULL;
    if (p == NULL) return;
    *p = (struct planned){.job.discard = planned_discard, .partition = d->id, .offer = *offer};
    p->offer.descriptor.data = memcpy(p->descriptor, offer->descriptor.data, offer->descriptor.size);
    p->offer.is_planned = false;
    worker_job_begin(w, &p->job);
    struct ownership_ask ask = {
        .verb = OWNERSHIP_MAY_BEGIN, .descriptor = d, .deadline_ms = ASK_MS, .done = planned_answered, .owner = p};
    if (kv_map_put(offers, d->id, p) && ownership_ask(w, &ask)) return;
    kv_map_remove(offers, d->id);
    worker_job_end(&p->job);
    free(p);
}

/* It waits for a snapshot of any index, unless nobody can have rows of it (place.h), and votes as one that was born in time. While another replica here holds a part of the range, that
 * has a split to apply, perhaps this very birth. */
void birth_receive(struct worker *w, const struct peer_birth *offer)
{
    struct descriptor d;
    raft_id replica = offer->replica;
    bool founds = offer->founds;
    if (w->poisoned || descriptor_decode(offer->descriptor, &d) != KV_OK ||
        (d.keyspace != KV_KEYSPACE_SYSTEM &&
         keyspaces_find(w, d.keyspace) == NULL)) /* dropped; or about to be applied here */
        return;
    const struct descriptor_replica *r = voter_of(&d, replica);
    if (r == NULL || r->node != w->node_id) return;
    struct evidence given = {.kind = EVIDENCE_OFFER, .replica = replica, .incarnation = r->store};
    if (!worker_may_begin(w, d.id, &given)) return;
    if (offer->is_planned) {
        if (!store_group_is_coming(w->store, d.id)) ask_catalog(w, &d, offer);
        return;
    }
    /* A parent that missed this split may be waiting to hear who owns these keys (heirs.h). */
    if (w->reshape->has_lasting_unborn) map_recall(w, &d);
    if (is_overlapped(w, &d) || heirs_need(w, &d)) return;
    if (!worker_create_replica(w, &d, replica, founds ? 0 : STORE_BIRTH_INDEX, founds ? 0 : STORE_BIRTH_TERM)) return;
    JOURNAL(w->journal, raft, INFO, founds ? "born" : "born-late", "group=%u replica=%u range_epoch=%u", d.id, replica, d.range_epoch);
}

static bool is_young(const struct group *g, uint64_t now_ns)
{
    return g->reshape->born_ns != 0 && now_ns - g->reshape->born_ns < KV_MS(YOUNG_MS);
}

void birth_tick(struct group *g, uint64_t now_ns)
{
    g->reshape->is_to_lead = g->reshape->is_to_lead && g->leader == 0 && is_young(g, now_ns);
    if (!g->reshape->is_to_lead) return;
    raft_campaign(g->raft, now_ns);
    group_touch(g);
}

bool birth_excuses(const struct group *g)
{
    return is_young(g, env_now_ns(g->w->env));
}
