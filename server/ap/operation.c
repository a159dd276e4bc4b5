#include "server/ap/operation.h"

#include <stdio.h>
#include <stdlib.h>

#include "server/cluster/keyspaces.h"
#include "server/cluster/net/peer.h"
#include "server/commands/catalog/restore_record.h"
#include "server/replica/group/load/meter.h"
#include "server/request/access/access.h"

/* Every event ends in advance(), which looks up the shard and the keyspace anew, asks whom it must, and counts. If the
 * shard's epoch has changed, the phase starts again with the same row. */
enum { RETRY_MS = 50, RETRY_DOUBLINGS_MAX = 4, BACKLOG_BYTES = 1 << 20 };

/* ---- ending ---- */

static void operation_free(struct ap_operation *op)
{
    kv_buf_free(&op->row);
    kv_buf_free(&op->reply);
    free(op->scan);
    free(op);
}

static void detach(struct ap_operation *op)
{
    kv_map_remove(&op->ap->operations, op->id);
    ap_gossip_leave(op->ap, op->ticket);
    request_resume(op->request, op);
}

static void abandon(struct request *r, void *holder)
{
    (void)r;
    struct ap_operation *op = holder;
    detach(op);
    operation_free(op);
}

bool ap_is_refused_by_role(const struct request *r)
{
    if (!r->is_write || !access_role_is_read_only(access_setting(r->w, ACCESS_ROLE))) return false;
    return !keyspace_is_hidden(keyspaces_find(r->w, r->body.keyspace)); /* The follower loads backups into those. */
}

static void finish(struct ap_operation *op, const struct ap_shard *s, const struct kv_keyspace *k,
                   struct kv_reply *reply)
{
    struct request *r = op->request;
    if (reply->err == KV_OK && ap_is_refused_by_role(r)) { /* a switchover may have saved the rows without this write */
        request_doubt(r);
        *reply = (struct kv_reply){.err = KV_UNAVAILABLE, .detail = kv_str("the cluster has just become a standby")};
    }
    reply->node = r->w->node_id;
    reply->partition = s->descriptor.id;
    reply->range_epoch = s->descriptor.range_epoch;
    reply->phase = r->phase;
    if (!r->is_write) reply->level = KV_LEVEL_ANY;
    if (reply->err != KV_OK) reply->applied = r->is_write ? request_applied(r) : KV_APPLIED_NO;
    if (reply->err != KV_OK && r->is_admitted) pace_excuse(r);
    ap_targets_receipt(&op->targets, k, &reply->quorum);
    if (reply->err == KV_OK && ap_targets_are_unsure(&op->targets)) reply->stale_ms = KV_STALE_UNSURE;
    detach(op);
    request_conclude(r, reply);
    operation_free(op);
}

static void fail(struct ap_operation *op, const struct ap_shard *s, const struct kv_keyspace *k)
{
    const struct ap_targets *t = &op->targets;
    struct kv_quorum_receipt receipt = {0};
    char text[240];
    enum kv_err err = KV_UNAVAILABLE;
    const char *why = k->strict ? "; next: ask for a smaller quorum, or wait for the owners" : "";
    if (op->refusal == KV_THROTTLED) {
        why = ", and a hint store is full; next: bring the owners back, or raise ap.hints";
    } else if (op->refusal == KV_TOO_BIG) {
        why = ", and the merged row would be too large; next: put --context, or del --read-quorum all";
    } else if (op->refusal == KV_NO_SPACE) {
        err = KV_NO_SPACE;
    }
    ap_targets_receipt(t, k, &receipt);
    uint32_t reachable = ap_targets_reachable(op->ap, s, k, t->quorum);
    if (reachable < t->quorum)
        (void)snprintf(text, sizeof text, "%c=%u of %u, and only %u %s in reach%s", t->is_write ? 'W' : 'R', t->quorum,
                       k->replicas, reachable, reachable == 1 ? "node is" : "nodes are", why);
    else
        (void)snprintf(text, sizeof text, "%c=%u of %u, and only %u answered%s", t->is_write ? 'W' : 'R', t->quorum,
                       k->replicas, receipt.answered, why);
    if (op->scan != NULL) ap_scan_explain(op, s, text, sizeof text);
    op->ap->stats.failures++;
    finish(op, s, k, &(struct kv_reply){.err = err, .detail = kv_str(text)});
}

/* The command itself has decided, before anything was sent. */
static void finish_unwritten(struct ap_operation *op, const struct ap_shard *s, const struct kv_keyspace *k,
                             enum kv_err err)
{
    struct kv_reply reply = {.err = err, .value = kv_buf_slice(&op->reply)};
    if (err == KV_CONDITION) reply.applied = KV_APPLIED_YES;
    if (err == KV_CONDITION || (op->reply.size > 0 && kv_op_is_redis(op->request->body.op))) reply.err = KV_OK;
    if (err == KV_BUSY || err == KV_NO_MEMORY) reply = (struct kv_reply){.err = KV_BUSY, .retry_after_ms = 20};
    finish(op, s, k, &reply);
}

/* ---- asking ---- */

static void absorb(struct ap_operation *op, struct ap_target *target, const struct ap_message *m)
{
    struct ap *ap = op->ap;
    enum kv_err err = m->status;
    if (err == KV_OK && op->scan != NULL) {
        err = ap_scan_absorb(op, m);
    } else if (err == KV_OK && !op->targets.is_write) {
        target->hash = ap_row_hash(kv_key_slice(&op->key), m->body);
        if (m->body.size > 0 && !kv_slice_eq(m->body, kv_buf_slice(&op->row))) {
            kv_arena_reset(&ap->scratch);
            kv_buf_clear(&ap->merged);
            err = ap_row_merge(kv_buf_slice(&op->row), m->body, &ap->scratch, &ap->merged);
            if (err == KV_OK) kv_buf_clear(&op->row);
            if (err == KV_OK) kv_buf_append_slice(&op->row, kv_buf_slice(&ap->merged));
        }
    }
    if (err == KV_OK) {
        target->state = op->targets.is_write || m->flag ? AP_TARGET_ANSWERED : AP_TARGET_INCOMPLETE;
    } else if (err == KV_WRONG_SHARD) {
        target->state = AP_TARGET_IDLE; /* one of the two has just learned a descriptor */
    } else if (err == KV_BUSY) {
        op->targets.is_hedged |= !op->targets.is_write; /* it stays asked, and is asked again after a while */
    } else {
        target->state = AP_TARGET_REFUSED;
        op->refusal = err;
    }
}

static void ask_self(struct ap_operation *op, struct ap_shard *s, struct ap_target *target, const struct ap_message *m)
{
    struct ap *ap = op->ap;
    struct ap_message reply = {.kind = AP_REPLY, .id = op->id};
    if (m->kind != AP_PUT) {
        struct ap_page page;
        page.pairs = (struct kv_buf){0};
        page.next.size = 0;
        ap_replica_read(ap, s, m, &page, &reply);
        absorb(op, target, &reply);
        kv_buf_free(&page.pairs);
        return;
    }
    reply.status = ap_apart_admit_write(ap);
    if (reply.status == KV_OK) reply.status = ap_replica_merge(ap, s, m->key, m->body, 0);
    if (reply.status != KV_OK && s->self >= 0) ap_sync_want(ap, s);
    if (reply.status != KV_OK || ap->table.durable == ap->table.applied) absorb(op, target, &reply);
    else ap_send_synced(ap, ap->w->node_id, &reply);
}

static void ask(struct ap_operation *op, struct ap_shard *s, struct ap_target *target)
{
    struct ap_message m = {.kind = AP_GET, .id = op->id, .epoch = op->epoch, .key = kv_key_slice(&op->key)};
    if (op->scan != NULL) ap_scan_ask(op, &m);
    if (op->targets.is_write) {
        m.kind = AP_PUT;
        m.body = kv_buf_slice(&op->row);
        request_doubt(op->request);
    }
    if (target->node == op->ap->w->node_id) ask_self(op, s, target, &m);
    else if (!ap_send(op->ap, target->node, &m) && op->targets.is_write) ap_gossip_missed(op->ap, target->node);
}

/* Each phase has an id of its own, so that late answers to an earlier one do not count. */
static void phase_begin(struct ap_operation *op, const struct ap_shard *s, const struct kv_keyspace *k, bool is_write)
{
    struct ap *ap = op->ap;
    if (op->id != 0) kv_map_remove(&ap->operations, op->id);
    op->id = ++ap->id_next;
    (void)kv_map_put(&ap->operations, op->id, op); /* without memory no answer finds it, and its deadline ends it */
    op->epoch = s->epoch;
    op->retry_ns = worker_event_now_ns(ap->w) + KV_MS(RETRY_MS);
    op->request->phase = is_write ? KV_PHASE_REPLICATE : KV_PHASE_READ;
    ap_targets_begin(&op->targets, ap, s, k, is_write ? op->write_quorum : op->read_quorum, is_write);
    op->targets.is_strict = ap_quorum_is_strict(k, op->scan != NULL);
}

/* A write with W below R is meant to succeed with fewer nodes, so it goes on with what those have told. */
static bool reads_what_it_can(const struct ap_operation *op)
{
    if (!op->request->is_write || op->targets.is_write || !op->reads_more) return false;
    for (uint32_t i = 0; i < op->targets.count; i++)
        if (op->targets.list[i].state == AP_TARGET_ASKED) return false;
    return true;
}

static enum ap_count phase_run(struct ap_operation *op, struct ap_shard *s, const struct kv_keyspace *k)
{
    for (struct ap_target *target; (target = ap_targets_next(&op->targets, op->ap, s, k)) != NULL;) ask(op, s, target);
    enum ap_count count = ap_targets_count(&op->targets, s, k);
    if (count == AP_REACHED || reads_what_it_can(op)) return AP_REACHED;
    bool is_optional = op->request->is_write && !op->targets.is_write && op->reads_more;
    return is_optional ? AP_WAITING : count;
}

/* Only emptied owners have answered. Whether another has the rows is not known yet, or route.c refuses the request. */
static bool awaits_reports(const struct ap_operation *op, const struct ap_shard *s)
{
    if (!ap_targets_lack_rows(&op->targets)) return false;
    enum ap_copy best = ap_copies_best(op->ap, s, 0);
    return best == AP_COPY_UNTOLD || best == AP_COPY_NONE;
}

static void advance(struct ap_operation *op, bool is_late)
{
    struct request *r = op->request;
    struct ap_shard *s = ap_layout_find(&op->ap->layout, kv_key_slice(&op->key), NULL);
    const struct kv_keyspace *k = keyspaces_find(r->w, r->body.keyspace);
    if (s == NULL || k == NULL) {
        request_abandon(r, op);
        request_fail(r, KV_NO_KEYSPACE, "it was dropped");
        return;
    }
    if (op->outdatings != op->ap->horizon.outdatings) { /* it may hold a stale row */
        finish(op, s, k, &(struct kv_reply){.err = KV_BUSY, .retry_after_ms = 20});
        return;
    }
    if (s->epoch != op->epoch) phase_begin(op, s, k, op->targets.is_write);
    enum ap_count count = phase_run(op, s, k);
    if (count == AP_REACHED && awaits_reports(op, s)) {
        request_abandon(r, op);
        r->partition = UINT32_MAX;
        request_park(r, KV_MS(RETRY_MS));
        return;
    }
    if (count == AP_REACHED && r->is_write && !op->targets.is_write) {
        enum kv_err err = ap_outcome_write(op, s, k);
        if (err == KV_THROTTLED) {
            op->refusal = err;
            ap_targets_begin(&op->targets, op->ap, s, k, op->write_quorum, true);
            fail(op, s, k);
            return;
        }
        if (err == KV_NO_SPACE && ap_route_elsewhere(op->ap, r, s, k) != 0) { /* the disk filled during the read */
            request_abandon(r, op);
            request_reroute(r);
            return;
        }
        if (err != KV_OK) {
            finish_unwritten(op, s, k, err);
            return;
        }
        phase_begin(op, s, k, true);
        count = phase_run(op, s, k);
    }
    if (count == AP_REACHED) {
        struct kv_reply reply = {.applied = KV_APPLIED_YES, .version.index = op->stamp, .expire_ms = op->expire_ms};
        reply.err = r->is_write ? KV_OK : ap_outcome_read(op, s, k, &reply);
        if (reply.err == KV_OK) reply.value = kv_buf_slice(&op->reply);
        finish(op, s, k, &reply);
    } else if (count == AP_UNREACHABLE || is_late) {
        fail(op, s, k);
    }
}

static uint8_t quorum_of(uint8_t asked, uint8_t rule, uint8_t number)
{
    return asked != KV_QUORUM_DEFAULT ? asked : kv_quorum_is_word(rule) ? rule : number;
}

void ap_operation_start(struct ap *ap, struct request *r, const struct kv_keyspace *k, const struct kv_key *key,
                        struct ap_scan *scan)
{
    struct ap_operation *op = malloc(sizeof *op);
    if (op == NULL) request_fail(r, KV_BUSY, "out of memory");
    if (op == NULL || !request_own(r)) {
        free(op);
        free(scan);
        return;
    }
    memset(op, 0, offsetof(struct ap_operation, targets.list));
    op->ap = ap;
    op->outdatings = ap->horizon.outdatings;
    op->request = r;
    op->scan = scan;
    op->ticket = ap_gossip_enter(ap);
    op->read_quorum = quorum_of(r->body.read_quorum, k->read_rule, k->read_quorum);
    op->write_quorum = quorum_of(r->body.write_quorum, k->write_rule, k->write_quorum);
    ap_key_set(&op->key, kv_key_slice(key));
    request_suspend(r, op, abandon);
    *(r->is_write ? &ap->stats.writes : &ap->stats.reads) += 1;
    const struct ap_shard *s = ap_layout_find(&ap->layout, kv_key_slice(key), NULL);
    const struct descriptor *d = &s->descriptor;
    meter_count(ap->w, (struct meter_partition){.id = d->id, .keyspace = d->keyspace, .range_epoch = d->range_epoch},
                scan == NULL ? kv_key_slice(key) : kv_str(""), r->is_write);
    uint32_t writers = ap_quorum_among(op->write_quorum, s->owner_count, k);
    op->reads_more = ap_quorum_among(op->read_quorum, s->owner_count, k) > writers;
    if (!r->is_write || ap_targets_reachable(ap, s, k, writers) >= writers) {
        advance(op, false);
        return;
    }
    phase_begin(op, s, k, true);
    fail(op, s, k);
}

/* ---- events ---- */

bool ap_operation_reply(struct ap *ap, uint32_t node, const struct ap_message *m)
{
    struct ap_operation *op = kv_map_get(&ap->operations, m->id);
    if (op == NULL) return false;
    struct ap_target *target = ap_targets_find(&op->targets, node);
    if (target == NULL || target->state != AP_TARGET_ASKED) return true;
    absorb(op, target, m);
    advance(op, false);
    return true;
}

/* An acknowledgement is forgotten too: the node may come back without its disk, and be refilled before this write has
 * reached the others. */
void ap_operations_forget(struct ap *ap, uint32_t node)
{
    uint32_t cursor = 0;
    uint64_t id;
    for (void *v; kv_map_next(&ap->operations, &cursor, &id, &v);) {
        struct ap_operation *op = v;
        struct ap_target *target = ap_targets_find(&op->targets, node);
        if (target == NULL || (target->state != AP_TARGET_ASKED && !op->targets.is_write)) continue;
        target->state = AP_TARGET_IDLE;
        op->retry_ns = 0;
    }
}

/* Asks the remaining members, and again those that were busy or whose message a full link dropped. */
static void retry(struct ap_operation *op, uint64_t now_ns)
{
    struct ap_targets *t = &op->targets;
    t->is_hedged = true;
    if (op->retries < RETRY_DOUBLINGS_MAX) op->retries++;
    op->retry_ns = now_ns + (KV_MS(RETRY_MS) << op->retries);
    bool resends = false;
    for (uint32_t i = 0; i < t->count; i++) {
        struct ap_target *x = &t->list[i];
        bool is_silent = x->state == AP_TARGET_ASKED && op->retries > 2 && !peer_is_slow(op->ap->w->peers, x->node) &&
                         peer_backlog(op->ap->w->peers, x->node) < BACKLOG_BYTES;
        if (is_silent || x->state == AP_TARGET_DOWN ||
            (x->state == AP_TARGET_INCOMPLETE && t->is_strict && x->is_current))
            x->state = AP_TARGET_IDLE;
        resends |= t->is_write && x->state == AP_TARGET_IDLE && ap_reaches(op->ap, x->node);
    }
    /* An owner that refused the write may have asked the others for their rows before they had it. */
    for (struct ap_target *x = t->list; resends && x < t->list + t->count; x++)
        if (x->state == AP_TARGET_REFUSED && x->is_current) x->state = AP_TARGET_IDLE;
}

void ap_operations_tick(struct ap *ap, uint64_t now_ns)
{
    struct kv_buf due = {0}; /* ids: an operation that ends may start others */
    uint32_t cursor = 0;
    uint64_t id;
    for (void *v; kv_map_next(&ap->operations, &cursor, &id, &v);) {
        const struct ap_operation *op = v;
        if (op->retry_ns <= now_ns || op->request->deadline_ns <= now_ns) kv_buf_append(&due, &id, sizeof id);
    }
    for (size_t at = 0; at < due.size; at += sizeof id) {
        memcpy(&id, due.data + at, sizeof id);
        struct ap_operation *op = kv_map_get(&ap->operations, id);
        if (op == NULL) continue;
        bool is_late = op->request->deadline_ns <= now_ns;
        if (!is_late) retry(op, now_ns);
        advance(op, is_late);
    }
    kv_buf_free(&due);
}

void ap_operations_free(struct ap *ap)
{
    uint32_t cursor = 0;
    uint64_t id;
    for (void *v; kv_map_next(&ap->operations, &cursor, &id, &v);) operation_free(v);
    kv_map_free(&ap->operations);
}
