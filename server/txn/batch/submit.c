#include <stdlib.h>

#include "server/cluster/map.h"
#include "server/core/feature.h"
#include "server/pubsub/pubsub.h"
#include "server/script/lend.h"
#include "server/txn/batch/batch_impl.h"
#include "server/txn/coordinator.h"
#include "server/txn/driver.h"
#include "server/txn/txn.h"

/* A script at the node that received it. The scripts of one connection form a lane; any other has a lane of its own.
 *
 *   WAITING -> (ERRAND -> WAITING) -> SENT -> ANSWERED -> reply
 *      ^ |                                       |
 *      | '-> COORDINATED -> reply                | returned
 *      '-----------------------------------------'
 *
 * (1) A script is sent only if all before it in its lane are SENT to the same partition, and names the token of the
 *     last. The leader runs it only behind that one, so it overtakes none, however they are routed and resent.
 * (2) Once a script is returned, the lane sends nothing until all are back.
 * (3) Only the first of a lane goes to a coordinator, and the others wait for its reply.
 * (4) If a sending may have been applied, all later ones and the coordinator use its sequence number. */
enum {
    GRACE_MS = 200,        /* the request outlives its TXRUN, whose error says more than its own timeout */
    EVAL_ERRANDS_MAX = 32, /* further scripts that bring their source run without being stored */
    SENT_BYTES_MAX = 8 << 20,
    AUDIENCE_BYTES_MAX = 16 << 10
};

enum stage { WAITING, ERRAND, SENT, ANSWERED, COORDINATED };

struct submission {
    struct kv_list link;
    struct lane *lane;
    struct request *request; /* NULL: it has ended. The plan must not be used then */
    struct txn_plan plan;
    enum stage stage;
    uint64_t deadline_ns;            /* that the request came with */
    uint64_t name;                   /* hints.h */
    bool needs_coordinator, lends;   /* lends: it is sent with its sources */
    bool publishes;                  /* it is sent with its audience */
    uint32_t prepared, errand_count; /* commands that need no more errands; errands sent */
    struct script_errand errand;

    /* Of the last sending. */
    uint64_t token;
    uint32_t partition;
    bool was_resent;
    struct kv_reply reply; /* ANSWERED; its slices point into `bytes` */
    struct kv_buf bytes;

    uint64_t
        forgotten_ns; /* from then on a repeat might not find the record of the first sending; 0: none is in doubt */
    void (*done)(struct request *r, const struct kv_reply *reply); /* COORDINATED: the request's own */
};

struct lane {
    struct kv_list link, submissions;
    struct batches *all;
    const void *owner; /* NULL: it has a single submission */
    uint64_t last_id;  /* owner_id of the latest request that joined */
    uint32_t sent_count;
    bool is_broken; /* (2) */
};

static struct submission *submission_at(struct kv_list *link)
{
    return container_of(link, struct submission, link);
}

static void make_due(struct lane *l)
{
    kv_list_append(&l->all->due_lanes, &l->link);
    worker_turn(l->all->w);
}

static void submission_free(struct submission *s)
{
    kv_list_remove(&s->link);
    txn_plan_free(&s->plan);
    script_errand_free(&s->errand);
    kv_buf_free(&s->bytes);
    free(s);
}

static void lane_free(struct lane *l)
{
    kv_list_each(at, &l->submissions) submission_free(submission_at(at));
    if (l->owner != NULL) (void)kv_map_remove(&l->all->lane_of_owner, (uintptr_t)l->owner);
    kv_list_remove(&l->link);
    free(l);
}

/* ---- the client's request ---- */

static struct request *detach(struct submission *s)
{
    struct request *r = s->request;
    s->request = NULL;
    request_resume(r, s);
    return r;
}

static void abandon(struct request *r, void *holder)
{
    struct submission *s = holder;
    if ((s->stage == SENT || s->stage == ANSWERED) && !s->plan.is_read_only) r->maybe = true;
    (void)detach(s);
    make_due(s->lane);
}

/* Without a deadline of the client's own, resp.deadline bounds each stage but the wait for its lane. The time that the
 * script may run comes on top. */
static void set_deadline(struct submission *s, bool is_waiting)
{
    struct request *r = s->request;
    uint64_t stage_ns = r->w->config->resp_deadline + script_run_limit_ns(r->w);
    if (r->body.deadline_ms != 0) r->deadline_ns = s->deadline_ns;
    else r->deadline_ns = is_waiting ? UINT64_MAX : worker_event_now_ns(r->w) + stage_ns;
    if (s->forgotten_ns != 0 && r->deadline_ns > s->forgotten_ns) r->deadline_ns = s->forgotten_ns;
}

static void finish(struct submission *s, struct kv_reply reply)
{
    struct request *r = detach(s);
    if (reply.applied != KV_APPLIED_YES && r->maybe) reply.applied = KV_APPLIED_MAYBE;
    if (reply.applied == KV_APPLIED_MAYBE && s->plan.is_read_only) reply.applied = KV_APPLIED_NO;
    request_finish(r, &reply);
}

/* ---- to a coordinator ---- */

static void coordinated(struct request *r, const struct kv_reply *reply)
{
    struct lane *l = kv_map_get(&r->w->txn->batches->lane_of_owner, (uintptr_t)r->owner);
    struct submission *s = submission_at(l->submissions.next);
    assert(s->stage == COORDINATED); /* (3) */
    s->stage = WAITING;
    make_due(l);
    r->done = s->done;
    r->done(r, reply);
}

static void coordinate(struct submission *s)
{
    set_deadline(s, false);
    struct request *r = detach(s);
    if (s->lane->owner != NULL) {
        s->stage = COORDINATED;
        s->done = r->done;
        r->done = coordinated;
    }
    r->is_unbatched = true;
    request_reroute(r);
}

/* ---- to the leader ---- */

static void answered(struct request *sent, const struct kv_reply *reply)
{
    struct submission *s = sent->owner;
    struct request *r = s->request;
    s->stage = ANSWERED;
    s->lane->sent_count--;
    make_due(s->lane);
    if (r == NULL) return;
    if (s->was_resent && !s->plan.is_read_only && !MUTANT(batch_forgets_sequence)) { /* (4) */
        memcpy(r->body.client, sent->body.client, sizeof r->body.client);
        r->body.sequence = sent->body.sequence;
        r->maybe = true;
    }
    if (!r->maybe) s->forgotten_ns = 0;
    s->reply = *reply;
    kv_buf_clear(&s->bytes);
    kv_buf_append_slice(&s->bytes, reply->value);
    kv_buf_append_slice(&s->bytes, reply->detail);
    if (s->bytes.failed) {
        s->reply = (struct kv_reply){.err = KV_BUSY, .applied = KV_APPLIED_MAYBE, .detail = kv_str("out of memory")};
    } else if (s->bytes.size > 0) {
        s->reply.value.data = s->bytes.data;
        s->reply.detail.data = s->bytes.data + reply->value.size;
    }
}

enum route_choice batch_route(struct request *r, const struct kv_key_rule *rule, struct partition **out)
{
    struct batch_header header;
    if (r->done == answered && r->maybe && batch_header_parse(r->body.args[BATCH_ARG_HEADER], &header)) {
        ((struct submission *)r->owner)->was_resent = true;
        header.is_sole = false;
        size_t offset = (size_t)(r->body.args[BATCH_ARG_HEADER].data - (const uint8_t *)r->memory);
        batch_header_put(&header, (uint8_t *)r->memory + offset);
    }
    return txn_route_step(r, rule, out);
}

static size_t size_of(const struct request *r)
{
    size_t bytes = 0;
    for (uint32_t i = 0; i < r->body.arg_count; i++) bytes += sizeof *r->body.args + r->body.args[i].size;
    return bytes;
}

/* False: this worker lacks a source too, or they are too large. */
static bool gather_sources(struct submission *s, struct kv_buf *out)
{
    struct scripts *scripts = s->request->w->txn->scripts;
    size_t own_bytes = size_of(s->request);
    for (uint32_t i = 0; i < s->plan.body.command_count && own_bytes + out->size <= SENT_BYTES_MAX; i++) {
        const struct kv_txn_command *c = &s->plan.body.commands[i];
        if (!script_is_at_hand(scripts, c)) return false;
        if (s->lends) script_lend(scripts, c, out);
    }
    return !out->failed && own_bytes + out->size <= SENT_BYTES_MAX;
}

static void start_sending(struct submission *s, struct request *sent, const struct kv_slice *args)
{
    struct request *r = s->request;
    set_deadline(s, false);
    if (s->forgotten_ns == 0) s->forgotten_ns = worker_event_now_ns(r->w) + KV_MS(KV_REPEAT_MS_MAX);
    sent->body = (struct kv_request){.op = KV_OP_TXRUN,
                                     .args = args,
                                     .arg_count = BATCH_ARGS_OWN + r->body.arg_count,
                                     .keyspace = r->body.keyspace,
                                     .sequence = r->body.sequence,
                                     .wants_receipt = r->body.wants_receipt,
                                     .roams = r->body.roams};
    memcpy(sent->body.client, r->body.client, sizeof sent->body.client);
    sent->deadline_ns = r->deadline_ns;
    sent->is_write = sent->internal = true;
    sent->phase = KV_PHASE_ROUTE;
    sent->done = answered;
    sent->owner = s;
    r->deadline_ns += KV_MS(GRACE_MS);
    s->stage = SENT;
    s->was_resent = false;
    s->lane->sent_count++;
    if (request_own(sent)) request_reroute(sent);
}

/* Any script gets an empty audience, since that costs nothing. False: it needs one that is too large. */
static bool make_header(struct submission *s, uint64_t after, struct kv_buf *out)
{
    struct request *r = s->request;
    bool is_last = s->link.next == &s->lane->submissions;
    size_t audience_max = s->publishes || hints_publishes(&s->lane->all->hints, s->name) ? AUDIENCE_BYTES_MAX : 0;
    s->token = s->lane->owner == NULL ? 0 : worker_random(r->w) | 1;
    struct batch_header header = {r->body.op, r->body.sequence == 0 && is_last, s->token, .after = after};
    kv_buf_append(out, (uint8_t[BATCH_HEADER_BYTES]){0}, BATCH_HEADER_BYTES);
    header.has_audience = pubsub_audience(r->w, r->body.keyspace, audience_max, out);
    if (out->failed) return false;
    batch_header_put(&header, out->data);
    return header.has_audience || audience_max == 0;
}

/* False: it needs a coordinator after all. */
static bool send(struct submission *s, uint64_t after)
{
    struct request *r = s->request, *sent = NULL;
    struct kv_buf header = {0}, sources = {0};
    struct kv_slice *args = malloc((BATCH_ARGS_OWN + r->body.arg_count) * sizeof *args);
    if (args != NULL && make_header(s, after, &header) && gather_sources(s, &sources)) sent = request_make(r->w);
    if (sent != NULL) {
        args[BATCH_ARG_KEY] = s->plan.first_key;
        args[BATCH_ARG_HEADER] = kv_buf_slice(&header);
        args[BATCH_ARG_SOURCES] = kv_buf_slice(&sources);
        memcpy(args + BATCH_ARGS_OWN, r->body.args, r->body.arg_count * sizeof *args);
        start_sending(s, sent, args);
    }
    free(args);
    kv_buf_free(&header);
    kv_buf_free(&sources);
    return sent != NULL;
}

static void take_answer(struct submission *s)
{
    struct batches *b = s->lane->all;
    struct kv_reply reply = s->reply;
    struct batch_answer answer;
    s->stage = WAITING;
    if (s->request == NULL) return;
    if (reply.err == KV_OK && !batch_answer_parse(reply.value, &answer))
        reply = (struct kv_reply){.err = KV_MALFORMED, .applied = KV_APPLIED_MAYBE};
    if (reply.err != KV_OK) {
        finish(s, reply);
        return;
    }
    if (answer.verdict == BATCH_DONE || answer.verdict == BATCH_FOREIGN)
        hints_note_reach(&b->hints, s->name, answer.verdict == BATCH_FOREIGN);
    switch (answer.verdict) {
    case BATCH_DONE:
        script_publish(b->w->txn->scripts, s->request->body.keyspace, answer.messages);
        reply.err = answer.err;
        reply.value = answer.value;
        finish(s, reply);
        return;
    case BATCH_OUT_OF_ORDER: break;
    case BATCH_NO_SOURCE:
        s->needs_coordinator = s->lends;
        s->lends = true;
        break;
    case BATCH_NO_AUDIENCE:
        s->publishes = true;
        hints_note_publishing(&b->hints, s->name);
        break;
    case BATCH_FOREIGN:
    case BATCH_GIVEN_UP: s->needs_coordinator = true; break;
    }
    s->lane->is_broken = true;
    set_deadline(s, true);
}

/* ---- errands ---- */

static void errand_ended(struct script_errand *e)
{
    struct submission *s = container_of(e, struct submission, errand);
    s->stage = WAITING;
    make_due(s->lane);
}

/* This node decides which scripts exist, as a coordinator would. False: an errand has begun. */
static bool prepare(struct submission *s)
{
    struct scripts *scripts = s->request->w->txn->scripts;
    while (s->prepared < s->plan.body.command_count) {
        const struct kv_txn_command *c = &s->plan.body.commands[s->prepared++];
        bool is_allowed = s->errand_count < EVAL_ERRANDS_MAX || kv_op_has(c->op, KV_CMD_BY_SHA);
        bool needs_errand = is_allowed && script_needs_errand(scripts, c);
        script_learn(scripts, c);
        if (!needs_errand) continue;
        s->errand_count++;
        s->stage = ERRAND;
        script_errand_start(&s->errand, scripts, c);
        return false;
    }
    return true;
}

/* ---- lanes ---- */

/* NULL: several, or not known. */
static const struct partition *partition_of(const struct worker *w, const struct txn_plan *plan)
{
    if (plan->key_count == 0) return NULL;
    const struct partition *p = request_partition(w, plan->keys[0].key); /* a partition is a range of sorted keys */
    return plan->key_count == 1 || p == request_partition(w, plan->keys[plan->key_count - 1].key) ? p : NULL;
}

/* False: those behind it must wait. */
static bool advance(struct submission *s, const struct submission *before)
{
    if (s->stage != WAITING) return s->stage == SENT;
    const struct partition *p = partition_of(s->lane->all->w, &s->plan);
    s->needs_coordinator |= p == NULL;
    if (!s->needs_coordinator) {
        if (!prepare(s) || (before != NULL && before->partition != p->id)) return false;
        s->partition = p->id;
        if (send(s, before == NULL || MUTANT(batch_pipeline_unordered) ? 0 : before->token)) return s->stage == SENT;
        s->needs_coordinator = true;
    }
    if (before == NULL) coordinate(s);
    return false;
}

static void lane_run(struct lane *l)
{
    kv_list_each(at, &l->submissions)
    {
        struct submission *s = submission_at(at);
        if (s->stage == ANSWERED) take_answer(s);
        if (s->stage == WAITING && s->request == NULL) submission_free(s);
    }
    if (l->sent_count == 0) l->is_broken = false;
    const struct submission *before = NULL;
    for (struct kv_list *at = l->submissions.next; at != &l->submissions && !l->is_broken; at = at->next) {
        if (!advance(submission_at(at), before)) break;
        before = submission_at(at);
    }
    if (l->owner == NULL && !kv_list_is_empty(&l->submissions)) { /* nothing follows what a coordinator has taken */
        struct submission *only = submission_at(l->submissions.next);
        if (only->stage == WAITING && only->request == NULL) submission_free(only);
    }
    if (kv_list_is_empty(&l->submissions)) lane_free(l);
}

void submissions_run(struct batches *b)
{
    while (!kv_list_is_empty(&b->due_lanes)) {
        struct lane *l = container_of(b->due_lanes.next, struct lane, link);
        kv_list_append(&b->idle_lanes, &l->link);
        lane_run(l);
    }
}

void submissions_free(struct batches *b)
{
    kv_list_each(at, &b->idle_lanes) lane_free(container_of(at, struct lane, link));
    kv_list_each(at, &b->due_lanes) lane_free(container_of(at, struct lane, link));
    kv_map_free(&b->lane_of_owner);
}

static struct lane *lane_of(struct batches *b, const void *owner)
{
    struct lane *l = owner == NULL ? NULL : kv_map_get(&b->lane_of_owner, (uintptr_t)owner);
    if (l != NULL) return l;
    l = malloc(sizeof *l);
    if (l == NULL || (owner != NULL && !kv_map_put(&b->lane_of_owner, (uintptr_t)owner, l))) {
        free(l);
        return NULL;
    }
    *l = (struct lane){.all = b, .owner = owner};
    kv_list_init(&l->submissions);
    return l;
}

/* Whether no request of its connection stands between it and the lane. */
static bool is_next_in_lane(const struct batches *b, const struct request *r)
{
    const struct lane *l = r->may_be_followed ? kv_map_get(&b->lane_of_owner, (uintptr_t)r->owner) : NULL;
    return l != NULL && l->last_id + 1 == r->owner_id;
}

bool batch_submit(struct request *r, struct txn_plan *plan)
{
    struct batches *b = r->w->txn->batches;
    if (!plan->finds_keys || r->is_unbatched || r->body.hops > 0) return false;
    const struct partition *p = feature_has(r->w, FEATURE_BATCHES) ? partition_of(r->w, plan) : NULL;
    uint64_t name = p == NULL ? 0 : hints_name(plan, p->id);
    bool needs_coordinator = p == NULL || hints_skip_batch(&b->hints, name);
    if (needs_coordinator && !r->may_be_followed) return false;
    /* It may follow its predecessor to the coordinator. But a returned script must not take its pipeline there. */
    if (txn_follows_member(r) && (needs_coordinator || !is_next_in_lane(b, r))) return false;
    if (!request_own(r)) {
        txn_plan_free(plan);
        return true;
    }

    struct submission *s = malloc(sizeof *s);
    struct lane *l = s == NULL ? NULL : lane_of(b, r->may_be_followed ? r->owner : NULL);
    if (l == NULL) {
        free(s);
        txn_plan_free(plan);
        request_fail(r, KV_BUSY, "out of memory");
        return true;
    }
    *s = (struct submission){.lane = l, .request = r, .plan = *plan, .name = name, .errand.done = errand_ended};
    s->needs_coordinator = needs_coordinator;
    s->deadline_ns = r->deadline_ns;
    kv_list_append(&l->submissions, &s->link);
    l->last_id = r->owner_id;
    request_suspend(r, s, abandon);
    set_deadline(s, true);
    make_due(l);
    return true;
}
