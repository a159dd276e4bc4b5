#include "server/control/merge.h"

#include <stdio.h>
#include <stdlib.h>

#include "client/base/mutant.h"
#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/cluster/map.h"
#include "server/cluster/owners.h"
#include "server/control/state.h"
#include "server/replica/reshape/birth.h"
#include "server/replica/reshape/leave.h"
#include "server/replica/reshape/state.h"
#include "server/request/request.h"

/* KVMERGE, at the node that was asked: an id from partition 0's allocator, FREEZE, then all nodes are asked until each
 * has it in a checkpoint, ABSORB. Whatever goes wrong behind the FREEZE, VOID says how it stands, and UNFREEZE follows
 * where nothing can happen any more. A driver that dies leaves that to whoever leads the right side.
 *
 * Clients of the right side wait from FREEZE to ABSORB, and so for the slowest replica. Two rules keep that within
 * their deadline:
 * (1) The wait is rehearsed with an entry that changes nothing, which also leaves little for the real checkpoint to
 *     write. FREEZE follows only a rehearsal that took at most half of freeze_limit_ns().
 * (2) A freeze is given up after freeze_limit_ns(). That is safe at any time, see merge.h. */
enum {
    MERGE_MS = 10000,  /* for all of it */
    CLEANUP_MS = 5000, /* for each step back */
    ASK_MS = 40,       /* between two questions to a node */
    RESOLVE_MS = 3000, /* for the answer to a leader's VOID, and before it asks again */
    REHEARSALS_MAX = 3
};
#define REHEARSAL_ID "18446744073709551615" /* no merge gets it, so its UNFREEZE changes nothing */

static uint64_t freeze_limit_ns(const struct worker *w)
{
    return w->config->resp_deadline / 2;
}

#define AWAITED_TEXT "a merge needs every replica, and node %u is down or cannot write"
#define LATE_TEXT    "a merge needs a checkpoint, and node %u made none in time (%llu ms, a quarter of resp.deadline)"

/* What a merge is called, as arguments. */
struct merge_words {
    struct merge_name name;
    char id[24], left[16], epoch[16], right_epoch[16];
};

static void words_put(struct merge_words *w)
{
    snprintf(w->id, sizeof w->id, "%llu", (unsigned long long)w->name.id);
    snprintf(w->left, sizeof w->left, "%u", w->name.left);
    snprintf(w->epoch, sizeof w->epoch, "%u", w->name.epoch);
    snprintf(w->right_epoch, sizeof w->right_epoch, "%u", w->name.right_epoch);
}

static uint32_t words_args(const struct merge_words *w, enum kv_op op, const struct kv_key *at, struct kv_slice args[5])
{
    args[0] = kv_key_slice(at);
    args[1] = kv_str(w->id);
    args[2] = kv_str(w->left);
    args[3] = kv_str(w->epoch);
    args[4] = kv_str(w->right_epoch);
    uint32_t count = (uint32_t)kv_op_info(op)->arity_max; /* each step takes as many of them as it has arguments */
    assert(count <= 5);
    return count;
}

struct merge {
    struct merge *next, **link;
    struct worker *w;
    struct request *asker; /* NULL: gave up waiting */
    enum merge_phase {
        MERGE_ID,
        MERGE_REHEARSE,
        MERGE_FREEZE,
        MERGE_ASK, /* behind either of these two: until all replicas have `awaited_index` in a checkpoint */
        MERGE_ABSORB,
        MERGE_VOID,
        MERGE_UNFREEZE
    } phase;
    uint64_t until_ns, asked_ns;
    uint64_t proposed_ns, awaited_index; /* of the latest rehearsal, or of the FREEZE */
    uint32_t conf_epoch, rehearsals;
    struct merge_words words;
    struct kv_key at, from; /* where the sides meet, and where the left one begins */
    struct descriptor right;
    bool confirmed[DESCRIPTOR_REPLICAS_MAX]; /* by its replicas */
    uint32_t late;                           /* a node that had not confirmed at the last look that found one */
    struct kv_slice right_bytes; /* of `right`, owned */
    char conf_text[16];
    struct kv_slice args[5];
    enum kv_err err; /* what the asker is told in the end */
    char why[160];
};

static void merge_free(struct merge *m)
{
    *m->link = m->next;
    if (m->next != NULL) m->next->link = m->link;
    free((void *)(uintptr_t)m->right_bytes.data);
    free(m);
}

void merge_drop(struct worker *w)
{
    while (w->control->merges != NULL) merge_free(w->control->merges);
}

static void abandon(struct request *r, void *holder)
{
    (void)r;
    struct merge *m = holder;
    m->asker = NULL;
}

static void end(struct merge *m)
{
    struct request *r = m->asker;
    JOURNAL(m->w->journal, raft, INFO, "merge-end", "left=%u right=%u merge=%llu err=%s why=\"%s\"", m->words.name.left, m->right.id,
            (unsigned long long)m->words.name.id, kv_err_name(m->err), m->why);
    if (r != NULL) {
        struct kv_buf out = {0};
        resp_put_integer(&out, m->words.name.left);
        request_resume(r, m);
        if (m->err == KV_UNAVAILABLE) request_doubt(r); /* nobody knows */
        struct kv_reply reply = {.applied = KV_APPLIED_YES, .value = kv_buf_slice(&out), .node = m->w->node_id};
        if (m->err == KV_OK) request_finish(r, &reply);
        else request_fail(r, m->err, m->why[0] == '\0' ? NULL : m->why);
        kv_buf_free(&out);
    }
    merge_free(m);
}

static void fail(struct merge *m, enum kv_err err, struct kv_slice why)
{
    m->err = err;
    snprintf(m->why, sizeof m->why, "%.*s", (int)(why.size < sizeof m->why ? why.size : sizeof m->why - 1),
             why.size == 0 ? "" : (const char *)why.data);
}

/* An operation of the node's own; `done` always comes. False: none can be made now. */
static bool ask(struct worker *w, void *owner, enum kv_op op, const struct kv_slice *args, uint32_t count, uint32_t keyspace,
                uint64_t wait_ns, void (*done)(struct request *r, const struct kv_reply *reply))
{
    struct request *r = request_make(w);
    if (r == NULL) return false;
    r->done = done;
    r->owner = owner;
    r->internal = true;
    r->body = (struct kv_request){.op = op, .args = args, .arg_count = count, .keyspace = keyspace, .deadline_ms = (uint32_t)(wait_ns / 1000000u + 1)};
    request_start(r);
    return true;
}

static void answered(struct request *r, const struct kv_reply *reply);

static enum kv_op op_of(enum merge_phase phase)
{
    switch (phase) {
    case MERGE_ID: return KV_OP_KVINCR;
    case MERGE_FREEZE: return KV_OP_FREEZE;
    case MERGE_ABSORB: return KV_OP_ABSORB;
    case MERGE_VOID: return KV_OP_VOID;
    case MERGE_REHEARSE:
    case MERGE_UNFREEZE: return KV_OP_UNFREEZE;
    case MERGE_ASK: break;
    }
    return KV_OP_NONE;
}

static void step(struct merge *m, enum merge_phase phase)
{
    uint64_t now = env_now_ns(m->w->env), left_ns = m->until_ns > now ? m->until_ns - now : 1;
    uint32_t keyspace = KV_KEYSPACE_SYSTEM, count = 2;
    m->phase = phase;
    if (phase == MERGE_ID) {
        m->args[0] = kv_str("a/merge");
        m->args[1] = kv_str("1");
    } else {
        keyspace = m->right.keyspace;
        count = words_args(&m->words, op_of(phase), &m->at, m->args);
    }
    if (phase == MERGE_REHEARSE) m->args[1] = kv_str(REHEARSAL_ID);
    if (phase == MERGE_REHEARSE || phase == MERGE_FREEZE) m->proposed_ns = now;
    if (phase == MERGE_ABSORB) {
        m->args[0] = kv_key_slice(&m->from);
        m->args[1] = m->right_bytes;
        m->args[2] = kv_str(m->conf_text);
        count = 3;
    }
    if (phase >= MERGE_VOID) left_ns = KV_MS(CLEANUP_MS);
    if (ask(m->w, m, op_of(phase), m->args, count, keyspace, left_ns, answered)) return;
    if (m->err == KV_OK) fail(m, KV_BUSY, kv_slice(NULL, 0)); /* what is frozen is resolved by its leader */
    end(m);
}

static bool id_take(struct merge *m, struct kv_slice value)
{
    struct resp_value v;
    if (resp_next(&value, SIZE_MAX, &v) != KV_OK || v.type != RESP_INTEGER || v.number < 1) return false;
    m->words.name.id = (uint64_t)v.number;
    words_put(&m->words);
    return true;
}

static bool right_take(struct merge *m, struct kv_slice value)
{
    struct resp_value v;
    if (resp_next(&value, SIZE_MAX, &v) != KV_OK || v.type != RESP_BULK || v.text.size == 0) return false;
    uint8_t *own = malloc(v.text.size); /* its list lies in them */
    if (own == NULL) return false;
    memcpy(own, v.text.data, v.text.size);
    m->right_bytes = kv_slice(own, v.text.size);
    if (descriptor_decode(m->right_bytes, &m->right) != KV_OK || m->right.frozen_merge != m->words.name.id)
        return false;
    m->words.name.right_epoch = m->right.range_epoch;
    words_put(&m->words);
    return true;
}

static void voided(struct merge *m, const struct kv_reply *reply)
{
    struct kv_slice value = reply->value;
    struct resp_value v;
    bool known = reply->err == KV_OK && resp_next(&value, SIZE_MAX, &v) == KV_OK && v.type == RESP_INTEGER;
    if (known && v.number == MERGE_VOIDED) {
        step(m, MERGE_UNFREEZE);
        return;
    }
    if (known && v.number == MERGE_DONE && m->right.frozen_merge == m->words.name.id) m->err = KV_OK;
    else m->err = KV_UNAVAILABLE;
    end(m);
}

static void await_checkpoints(struct merge *m, uint64_t index)
{
    m->phase = MERGE_ASK; /* merge_tick_all() goes on */
    m->awaited_index = index;
    m->asked_ns = 0;
    memset(m->confirmed, 0, sizeof m->confirmed);
}

static void answered(struct request *r, const struct kv_reply *reply)
{
    struct merge *m = r->owner;
    bool ok = reply->err == KV_OK;
    if (!ok && m->phase < MERGE_VOID) fail(m, reply->err, reply->detail);
    switch (m->phase) {
    case MERGE_ID:
        if (ok && m->asker != NULL && id_take(m, reply->value)) {
            step(m, MERGE_REHEARSE);
            return;
        }
        if (ok) fail(m, KV_UNAVAILABLE, kv_str("nobody waits for it"));
        end(m);
        return;
    case MERGE_REHEARSE:
        if (ok && reply->partition != m->right.id) fail(m, KV_CONDITION, kv_str("no partition begins there any more"));
        if (m->err == KV_OK) await_checkpoints(m, reply->index);
        else end(m);
        return;
    case MERGE_FREEZE:
        if (ok && right_take(m, reply->value)) await_checkpoints(m, m->right.frozen_index);
        else if (!ok && reply->applied == KV_APPLIED_NO && reply->err == KV_CONDITION) end(m);
        else step(m, MERGE_VOID);
        return;
    case MERGE_ABSORB:
        if (ok) end(m);
        else step(m, MERGE_VOID);
        return;
    case MERGE_VOID: voided(m, reply); return;
    case MERGE_UNFREEZE: end(m); return;
    case MERGE_ASK: break;
    }
}

/* ---- is it in every checkpoint ---- */

/* A rehearsal asks for merge 0. */
static bool is_checkpointed(struct worker *w, const struct peer_merge *q)
{
    const struct group *g = worker_group(w, q->group);
    struct store_group sg;
    return g != NULL && g->replica == q->replica && !g->dead && !g->installing && !g->rowless &&
           g->descriptor.frozen_merge == q->merge && store_group_get(w->store, q->group, &sg) &&
           sg.state == CHECKPOINT_GROUP_LIVE && sg.checkpointed >= q->index;
}

/* How many replicas have yet to confirm. *gone becomes the node of one that cannot. */
static uint32_t ask_all(struct merge *m, uint64_t now_ns, uint32_t *gone)
{
    struct worker *w = m->w;
    uint32_t missing = 0;
    bool asks = now_ns >= m->asked_ns + KV_MS(ASK_MS);
    if (asks) m->asked_ns = now_ns;
    for (uint32_t i = 0; i < m->right.replica_count; i++) {
        const struct descriptor_replica *r = &m->right.replicas[i];
        struct peer_merge q = {.kind = PEER_MERGE_ASK,
                               .group = m->right.id,
                               .replica = r->id,
                               .merge = m->right.frozen_merge,
                               .index = m->awaited_index};
        bool is_here = r->node == w->node_id;
        if (is_here) m->confirmed[i] = is_checkpointed(w, &q);
        if (m->confirmed[i]) continue;
        missing++;
        m->late = r->node;
        if (!owners_takes_copy(w, r->node)) *gone = r->node;
        if (asks && !is_here) peer_send_merge(w->peers, r->node, &q);
    }
    return missing;
}

/* Clients of a frozen side wait meanwhile, so it does not wait for a node to come back. */
static void advance(struct merge *m, uint64_t now_ns)
{
    uint32_t gone = 0, missing = ask_all(m, now_ns, &gone);
    uint64_t took_ns = now_ns - m->proposed_ns, limit_ns = freeze_limit_ns(m->w);
    bool is_frozen = m->right.frozen_merge != 0;
    bool is_over = gone != 0 || m->asker == NULL || now_ns >= m->until_ns || (is_frozen && took_ns >= limit_ns);
    if (is_frozen && (missing == 0 || (missing == 1 && m->right.replica_count > 1 && MUTANT(absorb_without_one)))) {
        step(m, MERGE_ABSORB);
    } else if (!is_over && missing > 0) {
        return;
    } else if (!is_over && took_ns <= limit_ns / 2 && now_ns + took_ns < m->until_ns) {
        step(m, MERGE_FREEZE);
    } else if (!is_over && ++m->rehearsals < REHEARSALS_MAX) {
        step(m, MERGE_REHEARSE);
    } else {
        m->err = KV_UNAVAILABLE;
        if (gone != 0) (void)snprintf(m->why, sizeof m->why, AWAITED_TEXT, gone);
        else (void)snprintf(m->why, sizeof m->why, LATE_TEXT, m->late, (unsigned long long)(limit_ns / 2 / KV_MS(1)));
        if (is_frozen) step(m, MERGE_VOID);
        else end(m);
    }
}

void merge_tick_all(struct worker *w, uint64_t now_ns)
{
    for (struct merge *m = w->control->merges, *next; m != NULL; m = next) {
        next = m->next;
        if (m->phase == MERGE_ASK) advance(m, now_ns);
    }
}

void merge_receive(struct worker *w, uint32_t node, const struct peer_merge *q)
{
    switch (q->kind) {
    case PEER_MERGE_ASK: {
        struct peer_merge a = *q;
        a.kind = PEER_MERGE_FROZEN;
        if (is_checkpointed(w, q)) peer_send_merge(w->peers, node, &a);
        break;
    }
    case PEER_MERGE_FROZEN:
        for (struct merge *m = w->control->merges; m != NULL; m = m->next) {
            if (m->right.id != q->group || m->right.frozen_merge != q->merge || m->awaited_index != q->index) continue;
            for (uint32_t i = 0; i < m->right.replica_count; i++)
                m->confirmed[i] |= m->right.replicas[i].id == q->replica && m->right.replicas[i].node == node;
        }
        break;
    case PEER_MERGE_GONE:
        leave_learn(w, q->group, &(struct evidence){.kind = EVIDENCE_LATER_OWNER, .range_epoch = q->range_epoch});
        break;
    }
}

/* ---- what a driver left behind ---- */

struct resolve {
    struct worker *w;
    struct kv_key at;
    uint32_t keyspace;
    struct merge_words words;
    struct kv_slice args[5];
};

static void unfrozen(struct request *r, const struct kv_reply *reply)
{
    (void)reply; /* else it is asked again */
    free(r->owner);
}

/* Whoever leads by now: what is void stays so. */
static void resolved(struct request *r, const struct kv_reply *reply)
{
    struct resolve *s = r->owner;
    struct kv_slice value = reply->value;
    struct resp_value v;
    bool known = reply->err == KV_OK && resp_next(&value, SIZE_MAX, &v) == KV_OK && v.type == RESP_INTEGER;
    bool is_void = known && v.number == MERGE_VOIDED;
    if (is_void && ask(s->w, s, KV_OP_UNFREEZE, s->args, 2, s->keyspace, KV_MS(RESOLVE_MS), unfrozen)) return;
    free(s);
}

static void resolve_start(struct group *g)
{
    struct resolve *s = calloc(1, sizeof *s);
    if (s == NULL) return;
    s->w = g->w;
    s->keyspace = g->descriptor.keyspace;
    s->at = g->descriptor.from;
    s->words.name = (struct merge_name){g->descriptor.frozen_merge, g->descriptor.frozen_left, g->descriptor.frozen_epoch,
                                        g->descriptor.range_epoch};
    words_put(&s->words);
    JOURNAL(g->w->journal, raft, INFO, "merge-resolve", "group=%u merge=%s", g->id, s->words.id);
    uint32_t count = words_args(&s->words, KV_OP_VOID, &s->at, s->args);
    if (!ask(g->w, s, KV_OP_VOID, s->args, count, s->keyspace, KV_MS(RESOLVE_MS), resolved)) free(s);
}

void merge_tick(struct group *g, uint64_t now_ns)
{
    if (absorbed_tick(g, now_ns)) return;
    if (g->descriptor.frozen_merge == 0 || !group_leads(g) || g->lead_index == 0 || g->applied < g->lead_index) return;
    uint64_t since = g->reshape->frozen_ns > g->led_ns ? g->reshape->frozen_ns : g->led_ns;
    if (now_ns < since + freeze_limit_ns(g->w) || now_ns < g->reshape->resolve_ns) return;
    g->reshape->resolve_ns = now_ns + KV_MS(RESOLVE_MS);
    resolve_start(g);
}

/* ---- KVMERGE ---- */

uint32_t merge_awaited_node(const struct worker *w, const struct descriptor *d)
{
    for (uint32_t i = 0; i < d->replica_count; i++)
        if (!owners_takes_copy(w, d->replicas[i].node)) return d->replicas[i].node;
    return 0;
}

/* The mark would end with the right side's descriptor. */
static bool awaits_rebuild(const struct descriptor *d)
{
    for (uint32_t i = 0; i < d->replica_count; i++)
        if (descriptor_awaits_rebuild(d, i)) return true;
    return false;
}

void merge_start(struct request *r)
{
    struct worker *w = r->w;
    if (w->map->is_stale) map_settle(w);
    const struct partition *p = map_ending(w, r->body.args[0]), *q = map_find(w, r->body.args[0]);
    const struct descriptor *left = p == NULL ? NULL : map_descriptor(p), *right = q == NULL ? NULL : map_descriptor(q);
    if (right == NULL || !kv_slice_eq(kv_key_slice(&right->from), r->body.args[0])) {
        request_fail(r, KV_CONDITION, "no partition begins there");
        return;
    }
    if (left == NULL || left->keyspace == KV_KEYSPACE_SYSTEM || right->keyspace != left->keyspace) {
        request_fail(r, KV_CONDITION, "no partition of its keyspace comes before it");
        return;
    }
    if (descriptor_is_changing(left) || descriptor_is_changing(right) || awaits_rebuild(right)) {
        request_fail(r, KV_CONDITION, "its replicas are being changed; try again in a moment");
        return;
    }
    if (!merge_has_same_nodes(left, right)) {
        request_fail(r, KV_CONDITION, "the replicas of both are not on the same nodes; move them there first");
        return;
    }
    if ((map_obstacle(p) == OBSTACLE_RESTORING) != (map_obstacle(q) == OBSTACLE_RESTORING)) {
        request_fail(r, KV_CONDITION, "one of them waits for a restore");
        return;
    }
    if (right->frozen_merge != 0) {
        request_fail(r, KV_CONDITION, "another merge of the partition behind it is under way");
        return;
    }
    uint32_t awaited = merge_awaited_node(w, right);
    if (awaited != 0) {
        char why[120];
        (void)snprintf(why, sizeof why, AWAITED_TEXT, awaited);
        request_fail(r, KV_UNAVAILABLE, why);
        return;
    }
    struct merge *m = calloc(1, sizeof *m);
    if (m == NULL) {
        request_fail(r, KV_BUSY, NULL);
        return;
    }
    m->w = w;
    m->asker = r;
    m->words.name = (struct merge_name){
        .left = left->id, .epoch = left->range_epoch, .right_epoch = right->range_epoch};
    m->conf_epoch = left->conf_epoch;
    m->at = left->to;
    m->from = left->from;
    m->right = *right; /* until FREEZE says it as of then */
    m->right.list = kv_slice(NULL, 0);
    m->late = w->node_id;
    uint64_t now = env_now_ns(w->env), wait_ns = r->deadline_ns > now ? r->deadline_ns - now : 0;
    wait_ns -= wait_ns / 4; /* the reason for a failure is to arrive before the deadline */
    m->until_ns = now + (wait_ns < KV_MS(MERGE_MS) ? wait_ns : KV_MS(MERGE_MS));
    snprintf(m->conf_text, sizeof m->conf_text, "%u", m->conf_epoch);
    m->next = w->control->merges;
    m->link = &w->control->merges;
    if (m->next != NULL) m->next->link = &m->next;
    w->control->merges = m;
    request_suspend(r, m, abandon);
    step(m, MERGE_ID);
}
