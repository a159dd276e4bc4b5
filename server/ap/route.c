#include <stdio.h>

#include "client/wire/resp.h"
#include "server/ap/operation.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/net/peer_clock.h"
#include "server/core/archive_hold.h"
#include "server/fanout/fan.h"
#include "server/request/access/access.h"

/* Any node coordinates reads and last-write-wins writes. A write that makes a dot needs the stored row of its actor, so
 * it goes to the first node of the preference list that is within reach and has room. */
enum { WAIT_MS = 10, CLOCK_WAIT_MS = 5, LINKS_UP_MS = 1000 };

enum work {
    WORK_KEY,  /* a command on one key */
    WORK_PAGE, /* the rows of a range */
    WORK_COUNT /* their number */
};

/* A follower creates a keyspace born held, and its first backup replaces it by one that is not. */
static bool awaits_backup(const struct worker *w, const struct kv_keyspace *k)
{
    return k->is_born_held && strcmp(access_setting(w, ACCESS_ROLE), ACCESS_STANDBY) == 0;
}

static bool refuse_quorum(struct request *r, const struct kv_keyspace *k, char letter, uint32_t quorum)
{
    if (kv_quorum_count(quorum, k->replicas) <= k->replicas) return false;
    struct kv_buf error = {0};
    resp_put_error(&error, "ERR %c=%u is outside 1..%u, the replicas of keyspace %.*s; next: one, quorum or all",
                   letter, quorum, k->replicas, (int)k->name.size, (const char *)k->name.data);
    ap_refuse(r, KV_BAD_ARGUMENT, &error);
    kv_buf_free(&error);
    return true;
}

/* False: the request has been answered. */
static bool scan_key(struct request *r, const struct kv_keyspace *k, enum work work, struct kv_key *key)
{
    struct kv_slice from = r->body.args[0], to = r->body.args[1];
    struct kv_key start, end;
    kv_key_start(k->kind, k->id, &start);
    kv_key_end(k->kind, k->id, &end);
    ap_key_set(key, kv_slice_cmp(from, kv_key_slice(&start)) < 0 ? kv_key_slice(&start) : from);
    if (from.size < sizeof(uint32_t) || kv_key_keyspace(from) != k->id) {
        request_fail(r, KV_BAD_ARGUMENT, "not an encoded key of this keyspace");
        return false;
    }
    if (kv_range_has((struct kv_range){kv_key_slice(&start), to}, kv_key_slice(key)) &&
        kv_slice_cmp(kv_key_slice(key), kv_key_slice(&end)) < 0)
        return true;
    const char *empty = work == WORK_COUNT ? "*2\r\n$0\r\n\r\n:0\r\n" : "*1\r\n$0\r\n\r\n";
    request_conclude(r, &(struct kv_reply){.applied = KV_APPLIED_YES, .node = r->w->node_id, .value = kv_str(empty)});
    return false;
}

/* Likewise. */
static bool command_key(struct ap *ap, struct request *r, const struct kv_keyspace *k, struct kv_key *key)
{
    key->size = 0;
    if (kv_op_info(r->body.op)->key_first == 1) {
        enum kv_err err = kv_key_encode(&k->rule, r->body.args[0], key);
        if (err != KV_OK) {
            request_refuse_key(r, &k->rule, err, r->body.args[0]);
            return false;
        }
    }
    struct kv_buf error = {0};
    struct ap_command c = ap_command_of(ap, r, k, key, &error);
    enum kv_err err = ap_command_parse(&c);
    if (err != KV_OK) ap_refuse(r, err, &error);
    kv_buf_free(&error);
    return err == KV_OK;
}

/* A node that has just started gives its links a moment, before it takes the owners for unreachable. */
static bool is_starting(struct ap *ap, const struct ap_shard *s)
{
    uint32_t others = ap_shard_others(s);
    return worker_event_now_ns(ap->w) - ap->w->started_ns < KV_MS(LINKS_UP_MS) &&
           ap_sync_reachable(ap, s, others) != others;
}

/* The sender may not have heard yet that this node's disk is full, so a request may be forwarded a second time. */
uint32_t ap_route_elsewhere(struct ap *ap, const struct request *r, const struct ap_shard *s,
                            const struct kv_keyspace *k)
{
    bool may_leave = r->body.hops == 0 || (r->body.hops == 1 && store_is_full(ap->w->store));
    uint32_t node = r->is_write && k->conflict != KV_CONFLICT_LWW && may_leave ? ap_targets_first(ap, s, k) : 0;
    return node == ap->w->node_id ? 0 : node;
}

/* Stand-ins and emptied owners would say that its keys are absent. */
static bool refuse_lost(const struct ap *ap, struct request *r, const struct ap_shard *s)
{
    char text[200];
    if (ap_sync_is_complete(ap, s) || ap_copies_best(ap, s, 0) != AP_COPY_NONE) return false;
    (void)snprintf(text, sizeof text,
                   "partition %u is lost: no owner has its rows; next: bring one back, restore a backup, or kvctl "
                   "partition give-up %u",
                   s->descriptor.id, s->descriptor.id);
    request_fail(r, KV_UNAVAILABLE, text);
    return true;
}

static void route(struct ap *ap, struct request *r, const struct kv_keyspace *k, enum work work)
{
    struct kv_key key;
    bool is_scan = work != WORK_KEY;
    assert(k->mode == KV_MODE_AP);
    assert(!is_scan || !r->is_write);
    if (!(is_scan ? scan_key(r, k, work, &key) : command_key(ap, r, k, &key))) return;
    const struct ap_shard *s = ap_layout_find(&ap->layout, kv_key_slice(&key), NULL);
    if (s == NULL || !ap->is_loaded || is_starting(ap, s)) {
        r->partition = UINT32_MAX;
        request_park(r, KV_MS(WAIT_MS));
        return;
    }
    if (refuse_lost(ap, r, s)) return;
    uint32_t node = ap_route_elsewhere(ap, r, s, k);
    if (node != 0) {
        r->partition = UINT32_MAX;
        request_forward(r, node);
        return;
    }
    r->partition = s->descriptor.id;
    if (s->self >= 0 && ap_cold_request_waits(ap, r, kv_key_slice(&key), is_scan)) return;
    if (!pace_admit(r)) return;
    struct ap_scan *scan = is_scan ? ap_scan_make(r, work == WORK_COUNT) : NULL;
    if (scan != NULL || !is_scan) ap_operation_start(ap, r, k, &key, scan);
}

static void refuse_in_cp(struct request *r)
{
    struct kv_buf error = {0};
    resp_put_error(&error, "ERR quorums, siblings and contexts are for AP keyspaces, and this is a CP keyspace; "
                           "next: leave them out, or create one with --mode ap");
    ap_refuse(r, KV_BAD_ARGUMENT, &error);
    kv_buf_free(&error);
}

static void start(struct request *r, const struct kv_keyspace *k, const struct kv_key_rule *rule)
{
    enum kv_op op = r->body.op;
    if (kv_op_route(op) == KV_CMD_ROUTE_FAN_OUT && !r->is_write) {
        /* Its parts come back here, as pages and counts. */
        if (!fan_start(r, rule)) request_fail(r, KV_BAD_ARGUMENT, "no such operation");
    } else if (kv_op_route(op) == KV_CMD_ROUTE_ENCODED && kv_op_has(op, KV_CMD_RANGE)) {
        route(r->w->ap, r, k, op == KV_OP_KVCOUNT ? WORK_COUNT : WORK_PAGE);
    } else if (!ap_multi_start(r)) {
        route(r->w->ap, r, k, WORK_KEY);
    }
}

void quorum_route(struct request *r, const struct kv_key_rule *rule)
{
    struct worker *w = r->w;
    const struct kv_keyspace *k = keyspaces_find(w, rule->keyspace);
    bool is_ap = k != NULL && k->mode == KV_MODE_AP;
    if ((is_ap || (r->body.read_quorum | r->body.write_quorum) != 0) && peer_clock_is_awaited(w)) {
        r->partition = UINT32_MAX;
        request_park(r, KV_MS(CLOCK_WAIT_MS)); /* its stamp would be one node's word */
        return;
    }
    if (!is_ap) {
        refuse_in_cp(r);
    } else if (ap_is_refused_by_role(r)) {
        request_fail(r, KV_DENIED, HOLD_READ_ONLY_WHY);
    } else if (awaits_backup(w, k)) {
        request_fail(r, KV_LOADING, HOLD_LOADING_WHY);
    } else if (w->poisoned) {
        request_fail(r, KV_POISONED, "this node's disk failed; ask another node");
    } else if (w->ap->gossip.is_outcast) {
        request_fail(r, KV_UNAVAILABLE,
                     "the other nodes refuse this one, as if it had been removed; next: ask another node");
    } else if (!refuse_quorum(r, k, 'R', r->body.read_quorum) && !refuse_quorum(r, k, 'W', r->body.write_quorum)) {
        start(r, k, rule);
    }
}
