#include "server/request/request_impl.h"

#include <stdio.h>

#include "client/base/prefetch.h"
#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/nodes.h"
#include "server/cluster/seats.h"
#include "server/commands/exec.h"
#include "server/commands/txn/txn_step.h"
#include "server/core/feature.h"
#include "server/net/peer.h"
#include "server/net/peer_clock.h"
#include "server/net/siblings.h"
#include "server/request/copy_db.h"
#include "server/request/pace.h"

/* Routing. A request goes to its partition's leader: here, or over a link, or it waits for
 * one to appear. It may go round several times inside its deadline, but never again once
 * its effect is uncertain and nothing makes a repeat harmless. */

enum {
    NEWS_MS = 20, /* how long, so many times, news of a keyspace may take to come here */
    NEWS_TRIES = 25
};

static bool has_misrouted(const struct partition *p)
{
    return p->replica != NULL && p->replica->ops->has_misrouted(p->replica);
}

/* Writes sent to, or proposed in, the partition that this one was split from may turn out to belong here. */
static bool waits_for_split(struct worker *w, struct partition *p)
{
    if (has_misrouted(p)) return true;
    if (p->line.after == 0) return false;
    const struct partition *parent = map_get(w, p->line.after);
    if (parent != NULL && (parent->line.sent > 0 || has_misrouted(parent))) return true;
    p->line.after = 0;
    return false;
}

/* Must this write wait behind earlier ones? Those parked are walked in the order they came, so in a
 * walk only those met before count. What was sent to one node must be back before anything goes
 * to another, or here. */
static bool stands_in_line(const struct request *r, struct partition *p)
{
    struct worker *w = r->w;
    const struct line *l = &p->line;
    if (!r->stands) return false;
    if (waits_for_split(w, p)) return true;
    if (r->body.hops > 0) return false;
    if (w->routing->open.is_walked ? l->is_held && l->blocked_walk == w->routing->walk : l->is_held) return true;
    return l->sent > 0 && (l->is_refused || l->sent_to != map_way(w, p));
}

/* Made by a worker that is not the node's face: it stands in line there. */
static bool is_siblings_own(const struct request *r)
{
    return !siblings_is_face(r->w) && r->body.hops == 0;
}

static void send_to(struct request *r, struct partition *p, uint32_t node)
{
    struct worker *w = r->w;
    struct partition *in_line = r->stands ? p : NULL; /* not known is one of a sibling's own, which stands in line at worker 0 */
    if (sibling_is_way(node) && !pace_admit(r)) return;
    w->reads_sent += request_is_anywhere(r) && !sibling_is_way(node);
    if (r->is_write && r->body.sequence == 0 && !sibling_is_way(node)) { /* so that a repeat is harmless */
        memcpy(r->body.client, w->routing->client_id, sizeof r->body.client);
        r->body.sequence = ++w->routing->sequence;
        r->stamped = true;
    }
    if (!request_own(r)) return;
    r->phase = KV_PHASE_FORWARD;
    if (in_line != NULL) {
        r->body.line = in_line->id;
        r->body.round = in_line->line.round + 1;
    }
    enum kv_err err = peer_forward(w->peers, node, r);
    if (err == KV_BUSY) {
        request_fail(r, err, "too much waits for the worker of its partition");
    } else if (err != KV_OK) {
        request_park(r, KV_MS(20));
    } else if (in_line != NULL) {
        r->is_in_line = true;
        in_line->line.sent++;
        in_line->line.sent_to = node;
    }
}

void request_forward(struct request *r, uint32_t node)
{
    assert(!r->stands);
    send_to(r, NULL, node);
}

/* A read at level any needs one replica and no leader. Without a majority nobody announces the partition, and the
 * nodes that its descriptor names may be empty, so the read is offered to a connected node drawn at random, again
 * after each refusal. False: it is no such read, or no node is connected. */
static bool offer_to_any_node(struct request *r)
{
    struct worker *w = r->w;
    if (r->body.level != KV_LEVEL_ANY || !request_is_anywhere(r) || r->body.hops > 0 || !siblings_is_face(w))
        return false;
    uint32_t chosen = 0, connected = 0;
    const struct nodes_entry *n;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) {
        if (n->id == w->node_id || !peer_connected(w->peers, n->id)) continue;
        if (worker_random(w) % ++connected == 0) chosen = n->id;
    }
    if (chosen != 0) send_to(r, NULL, chosen);
    return chosen != 0;
}

void request_route(struct request *r, struct partition *p)
{
    struct worker *w = r->w;
    struct replica *replica = p->replica;
    bool is_anywhere = request_is_anywhere(r) && !r->wants_leader;
    r->partition = p->id;
    r->tries++;
    if (w->poisoned) {
        request_fail(r, KV_POISONED, "this node's disk failed; ask another node");
        return;
    }
    /* Frozen rows stand as they were until they are absorbed: old, and so good enough for `any` alone. */
    if (replica != NULL && replica->ops->must_wait(replica, r->body.op) && !(is_anywhere && r->body.level == KV_LEVEL_ANY)) {
        request_park(r, KV_MS(20));
        return;
    }
    if (is_anywhere && map_serves(p)) {
        if (!pace_admit(r)) return;
        replica->ops->read(replica, r);
        return;
    }
    if (is_anywhere && seats_server(w, p) != 0) {
        send_to(r, p, seats_server(w, p));
        return;
    }
    if (stands_in_line(r, p)) {
        request_park(r, 1);
        return;
    }
    if (replica != NULL && replica->ops->leads(replica)) {
        if (!pace_admit(r)) return;
        if (r->is_write) replica->ops->write(replica, r);
        else replica->ops->read(replica, r);
        return;
    }
    if (replica != NULL && replica->ops->refuse_leaderless(replica, r)) return;
    uint32_t way = map_way(w, p);
    if (replica == NULL && nodes_are_one(w) && !sibling_is_way(way)) {
        request_absent(r);
        return;
    }
    if (is_anywhere && siblings_is_face(w) && map_nearest(w, p) != 0) way = map_nearest(w, p);
    else if (r->body.level == KV_LEVEL_ANY && !sibling_is_way(way) && offer_to_any_node(r)) return;
    /* Worker 0 hands over what it was sent; the others send back what was sent to them. */
    bool is_far = r->body.hops >= NODE_FORWARD_HOPS_MAX && !(sibling_is_way(way) && siblings_is_face(w));
    if (is_far || way == 0 || way == w->node_id) {
        request_park(r, replica != NULL ? 0 : KV_MS(50)); /* nobody says when one we have no replica of gets a leader */
        return;
    }
    send_to(r, p, way);
}

void request_to_leader(struct request *r)
{
    struct partition *p = map_get(r->w, r->partition);
    r->wants_leader = true;
    if (p == NULL || r->body.hops > 0) request_park(r, 0); /* who forwarded it asks the leader next */
    else request_route(r, p);
}

static void finish_resp_error(struct request *r, enum kv_err err, struct kv_buf *text)
{
    struct kv_reply reply = {.err = err,
                             .applied = KV_APPLIED_NO,
                             .phase = KV_PHASE_PARSE,
                             .node = r->w->node_id,
                             .value = kv_buf_slice(text)};
    request_finish(r, &reply);
}

struct partition *request_partition(const struct worker *w, struct kv_slice encoded)
{
    bool has_slot = encoded.size >= KV_KEY_PREFIX_BYTES_MAX && kv_key_keyspace(encoded) == KV_KEYSPACE_DEFAULT &&
                    kv_key_slot(encoded) < KV_SLOTS;
    return has_slot ? map_slot(w, kv_key_slot(encoded)) : map_find(w, encoded);
}

enum kv_err request_partition_of(const struct worker *w, const struct kv_key_rule *rule, struct kv_slice key,
                                 struct partition **out)
{
    if (rule == &kv_key_rule_default) {
        if (key.size > KV_USER_KEY_BYTES_MAX) return KV_TOO_BIG;
        *out = map_slot(w, kv_slot(key));
        kv_prefetch(*out); /* met at random */
    } else {
        struct kv_key encoded;
        enum kv_err err = kv_key_encode(rule, key, &encoded);
        if (err != KV_OK) return err;
        *out = map_find(w, kv_key_slice(&encoded));
    }
    return *out == NULL ? KV_NO_LEADER : KV_OK;
}

/* The same for a read, which is served at once: the way to its row is fetched from memory while partition, group and core are. */
static enum kv_err partition_of_read(const struct worker *w, const struct kv_key_rule *rule, struct kv_slice key, struct partition **out)
{
    struct kv_key encoded;
    enum kv_err err = kv_key_encode(rule, key, &encoded);
    if (err != KV_OK) return err;
    *out = request_partition(w, kv_key_slice(&encoded));
    if (*out == NULL) return KV_NO_LEADER;
    (void)store_hint(w->store, STORE_DATA, kv_key_slice(&encoded), kv_slice(NULL, 0));
    return KV_OK;
}

/* The partition of every key if they agree. KV_CROSS_SHARD; KV_TOO_BIG, KV_NOT_FOUND: a key; KV_NO_LEADER: no such
 * partition is known. *at: the key that could not be. */
static enum kv_err one_partition(struct request *r, const struct kv_key_rule *rule, const struct kv_op_info *info,
                                 struct partition **out, struct kv_slice *at)
{
    struct kv_keys keys = kv_op_key_args(info, r->body.args, r->body.arg_count);
    struct partition *p = NULL, *of = NULL;
    bool differs = false;
    for (uint32_t i = 0; i < keys.count; i++) {
        *at = kv_keys_at(&keys, i);
        enum kv_err err = r->is_write ? request_partition_of(r->w, rule, *at, &of) : partition_of_read(r->w, rule, *at, &of);
        if (err != KV_OK) return err;
        differs = differs || (p != NULL && of != p);
        p = of;
    }
    if (differs) return KV_CROSS_SHARD; /* only now: a fan-out waits until the partitions of all keys are known */
    *out = p;
    return KV_OK;
}

/* Its partition is not known: the first ones are still being made, or it was damaged and its successor is on the way. */
void request_absent(struct request *r)
{
    struct worker *w = r->w;
    if (nodes_are_one(w) && siblings_node_is_damaged(w)) {
        request_fail(r, KV_CORRUPT, "the only replica of that partition is damaged: stop the node, then kvlog salvage");
        return;
    }
    r->partition = UINT32_MAX;
    request_park(r, KV_MS(50));
}

static bool is_trusted(const struct request *r)
{
    return r->internal || r->body.hops > 0;
}

/* By which its keys are encoded. NULL: it has been answered, or waits for this node to hear of a keyspace that
 * somebody else knows already. */
static const struct kv_key_rule *rule_of(struct request *r)
{
    struct worker *w = r->w;
    char text[80];
    if (r->body.keyspace == KV_KEYSPACE_DEFAULT) return &kv_key_rule_default;
    const struct kv_keyspace *k = keyspaces_find(w, r->body.keyspace);
    if (k != NULL) return &k->rule;
    if (!keyspaces_is_gone(w, r->body.keyspace) && (!keyspaces_are_known(w) || r->tries < NEWS_TRIES)) {
        r->tries++;
        r->partition = UINT32_MAX;
        request_park(r, KV_MS(NEWS_MS));
        return NULL;
    }
    snprintf(text, sizeof text, "%u %s", r->body.keyspace,
             keyspaces_is_gone(w, r->body.keyspace) ? "was dropped" : "was never created");
    request_fail(r, KV_NO_KEYSPACE, text);
    return NULL;
}

void request_refuse_key(struct request *r, const struct kv_key_rule *rule, enum kv_err err, struct kv_slice key)
{
    char text[240];
    const struct kv_keyspace *k = keyspaces_find(r->w, rule->keyspace);
    struct kv_slice name = k == NULL ? kv_str("?") : k->name;
    if (err == KV_TOO_BIG) {
        request_fail(r, err, "key over 65535 bytes");
        return;
    }
    if (err == KV_NOT_FOUND) {
        struct kv_slice label = kv_key_label(rule, key);
        snprintf(text, sizeof text, "label '%.*s' is in no group of keyspace %.*s, which has no default group",
                 (int)(label.size < 40 ? label.size : 40), label.size == 0 ? "" : (const char *)label.data, (int)name.size,
                 (const char *)name.data);
        request_fail(r, KV_BAD_ARGUMENT, text);
        return;
    }
    if (rule->kind == KV_KEY_HASH) {
        request_fail(r, err, NULL);
        return;
    }
    snprintf(text, sizeof text, "Keys in request live in different partitions of keyspace %.*s", (int)name.size,
             (const char *)name.data);
    request_fail(r, err, text);
}

/* Entries by which partitions begin and end, routed by a key in them or, of merges, where they meet. */
static bool is_partitions_own(enum kv_op op)
{
    return op >= KV_OP_SPLIT && op <= KV_OP_VOID;
}

static bool is_flush(enum kv_op op)
{
    return op == KV_OP_KVFLUSH || op == KV_OP_KVCLEAR;
}

/* The partition that the request names has ended, here or by what its keys' owner said. */
static bool is_elsewhere(struct request *r, const struct partition *p, const struct kv_key_rule *rule, const struct kv_op_info *info)
{
    struct partition *owner = NULL;
    struct kv_slice at;
    if (p != NULL && p->replica != NULL) return false;
    if (map_has_ended(r->w, r->body.partition)) return true;
    return one_partition(r, rule, info, &owner, &at) == KV_OK && owner != NULL && owner != p;
}

/* It concerns the keys of an AP keyspace, or asks for what only those have. */
static bool is_for_quorums(const struct request *r)
{
    if (r->body.keyspace == KV_KEYSPACE_DEFAULT && (r->body.read_quorum | r->body.write_quorum) == 0) return false;
    if (kv_op_is_maintenance(r->body.op)) return false;
    return (r->body.read_quorum | r->body.write_quorum) != 0 || keyspaces_is_ap(r->w, r->body.keyspace);
}

/* Older nodes and AP rows have no place for the part of a key that its encoding leaves out (key.h). */
static bool refuse_long_keys(struct request *r, const struct kv_op_info *info)
{
    if (r->body.keyspace == KV_KEYSPACE_DEFAULT && feature_level(r->w) >= 2) return false;
    struct kv_keys keys = kv_op_key_args(info, r->body.args, r->body.arg_count);
    uint32_t i = 0;
    while (i < keys.count && kv_keys_at(&keys, i).size <= KV_SHORT_KEY_BYTES_MAX) i++;
    if (i == keys.count) return false;
    const struct kv_keyspace *k = keyspaces_find(r->w, r->body.keyspace);
    if (feature_level(r->w) < 2) request_fail(r, KV_TOO_BIG, "key over 480 bytes; " FEATURE_REFUSAL);
    else if (k != NULL && k->mode == KV_MODE_AP) request_fail(r, KV_TOO_BIG, "key over 480 bytes in an AP keyspace");
    else return false;
    return true;
}

static void dispatch(struct request *r, const struct kv_op_info *info)
{
    struct worker *w = r->w;
    struct partition *p = NULL;
    struct kv_slice key = {0};
    if (w->map->is_stale) map_settle(w);
    const struct op_handler *handler = &w->handlers[r->body.op];
    if (handler->refuse != NULL && handler->refuse(r)) return;
    if (info->kind == KV_OP_KIND_A) { /* was for another node, whose link broke */
        request_fail(r, KV_UNAVAILABLE, NULL);
        return;
    }
    bool is_system = request_is_of_system(r);
    const struct kv_key_rule *rule = is_system ? &kv_key_rule_system : rule_of(r);
    if (rule == NULL || (!is_system && refuse_long_keys(r, info))) return;
    /* Several keys may lie anywhere: by the partition of the first alone, the others would be said not to be there. */
    bool is_named = r->body.pinned && !is_system && kv_op_key_args(info, r->body.args, r->body.arg_count).count <= 1;
    if (!is_system && peer_clock_is_awaited(w) && is_for_quorums(r)) { /* its stamp would be one node's word */
        r->partition = UINT32_MAX;
        request_park(r, KV_MS(5));
        return;
    }
    if (!is_system && is_for_quorums(r)) handler = &w->handlers[KV_OP_KVSIBLINGS];
    if (handler->route == NULL && info->key_first != info->key_last) handler = &w->handlers[KV_OP_TXN];
    enum route_choice route = handler->route == NULL || is_system ? ROUTE_DEFAULT : handler->route(r, rule, &p);
    if (route != ROUTE_DEFAULT) {
        if (route == ROUTE_TAKEN) return;
    } else if (is_named) {
        p = map_get(w, r->body.partition);
        if (p != NULL && p->range_epoch == 0) p = NULL;
        /* Keys are encoded by the partition's own rule: those of another keyspace have no business there. */
        bool is_foreign = p != NULL && p->keyspace != r->body.keyspace && r->body.op != KV_OP_KVAWAIT;
        bool is_hearsay = p != NULL && p->replica == NULL && p->range_epoch < r->body.range_epoch; /* the sender knows more */
        bool is_stale = p != NULL && (p->range_epoch != r->body.range_epoch || is_foreign);
        if (!is_hearsay && (is_stale || is_elsewhere(r, p, rule, info))) {
            request_fail(r, KV_WRONG_SHARD, NULL);
            return;
        }
    } else if (r->body.op == KV_OP_VOID) {
        p = map_ending(w, r->body.args[0]);
    } else if (r->body.op == KV_OP_KVSCAN || r->body.op == KV_OP_KVCOUNT || is_partitions_own(r->body.op) ||
               (is_flush(r->body.op) && r->body.arg_count > 0)) {
        p = map_find(w, r->body.args[0]);
        if (p != NULL && p->id == KV_PARTITION_SYSTEM && is_flush(r->body.op)) {
            request_fail(r, KV_DENIED, "the system partition cannot be flushed");
            return;
        }
    } else if (r->body.op == KV_OP_KVMOVE || r->body.op == KV_OP_KVLEAD || r->body.op == KV_OP_KVLABELS) {
        uint64_t id;
        p = kv_parse_u64(r->body.args[0], &id) && id <= UINT32_MAX ? map_get(w, (uint32_t)id) : NULL;
        if (p == NULL || map_descriptor(p) == NULL) {
            request_fail(r, KV_NOT_FOUND, "no such partition; next: kvctl status");
            return;
        }
    } else if (is_system) {
        p = map_get(w, KV_PARTITION_SYSTEM);
        if (p != NULL && map_descriptor(p) == NULL) p = NULL;
    } else {
        if (fan_start(r, rule)) return;
        enum kv_err err = one_partition(r, rule, info, &p, &key);
        if (err != KV_OK && err != KV_NO_LEADER) {
            request_refuse_key(r, rule, err, key);
            return;
        }
    }
    if (p != NULL && request_collect(r, p)) return;
    if (p != NULL) {
        request_route(r, p);
        return;
    }
    if (is_siblings_own(r)) {
        send_to(r, NULL, sibling_way(0)); /* which knows all partitions */
        return;
    }
    r->partition = UINT32_MAX;
    if (!offer_to_any_node(r)) request_absent(r);
}

/* False: the request has been answered. */
static bool resolve_copy(struct request *r)
{
    if (!request_own(r)) return false;
    const struct kv_keyspace *k = keyspaces_find(r->w, r->body.keyspace);
    uint32_t database = k == NULL ? 0 : kv_database_number(k->name);
    if (database == 0 && r->body.keyspace != KV_KEYSPACE_DEFAULT) database = r->body.keyspace;
    const char *error = copy_db_resolve(database, r->memory, r->body.arg_count);
    if (error == NULL) return true;
    struct kv_buf *text = &r->w->routing->check_reply;
    kv_buf_clear(text);
    resp_put_error(text, "%s", error);
    finish_resp_error(r, KV_OK, text);
    return false;
}

bool request_needs_feature(struct request *r, uint32_t level)
{
    if (level <= feature_level(r->w)) return false;
    if (r->body.hops > 0) request_park(r, 0); /* the sender heard of the upgrade first, and asks again */
    else if (feature_is_known(r->w)) request_fail(r, KV_VERSION, level == 2 ? FEATURE_REFUSAL : FEATURE_REFUSAL_AT(3));
    else request_fail(r, KV_LOADING, "this node has not heard from its cluster yet");
    return true;
}

void request_start(struct request *r)
{
    struct worker *w = r->w;
    const struct kv_op_info *info = kv_op_info(r->body.op);
    r->phase = KV_PHASE_ROUTE;
    bool is_nodes_own = r->body.op >= KV_OP_NOOP && r->body.op < KV_OP_KVMAP;
    if (info == NULL || (is_nodes_own && !(is_partitions_own(r->body.op) && is_trusted(r)))) {
        request_fail(r, KV_BAD_ARGUMENT, "no such operation");
        return;
    }
    uint64_t wait = r->body.deadline_ms != 0 ? KV_MS(r->body.deadline_ms) : w->config->resp_deadline;
    r->deadline_ns = worker_event_now_ns(w) + wait;
    r->is_write = info->kind == KV_OP_KIND_W;
    if (r->body.keyspace == KV_KEYSPACE_SYSTEM && !is_trusted(r)) r->body.keyspace = KV_KEYSPACE_DEFAULT; /* not said */
    r->stands = r->is_write && !kv_op_is_of_merges(r->body.op) && !is_siblings_own(r);
    if (txn_is_step(r->body.op)) r->stands = false; /* the writes in line may be waiting for its locks */
    if (r->body.arg_count < (uint32_t)info->arity_min ||
        (info->arity_max >= 0 && r->body.arg_count > (uint32_t)info->arity_max)) {
        request_fail(r, KV_BAD_ARGUMENT, "wrong number of arguments");
        return;
    }
    bool is_of_any_level = r->body.op == KV_OP_KVFINALIZE || r->body.op == KV_OP_KVQUARANTINE;
    if (!is_of_any_level && request_needs_feature(r, kv_op_feature(r->body.op))) return;
    if (w->handlers[r->body.op].start != NULL) {
        w->handlers[r->body.op].start(r);
        return;
    }
    if (info->kind == KV_OP_KIND_A) {
        request_fail(r, KV_BAD_ARGUMENT, "no such operation");
        return;
    }
    /* A Redis client knows of no other node: it is served as long as its connection is there. */
    if (w->stopping && r->is_write && (r->body.roams || r->internal) && !txn_is_step(r->body.op)) {
        request_fail(r, KV_UNAVAILABLE, "this node is shutting down; ask another");
        return;
    }
    if (r->body.op == KV_OP_COPY && r->body.hops == 0 && !resolve_copy(r)) return;
    if (r->body.hops == 0 && !is_partitions_own(r->body.op) && r->body.op != KV_OP_KVMOVE &&
        r->body.op != KV_OP_KVLEAD && r->body.op != KV_OP_KVLABELS) {
        kv_buf_clear(&w->routing->check_reply);
        enum kv_err err = exec_check(r->body.op, r->body.args, r->body.arg_count,
                                     (uint32_t)w->config->value_max, &w->routing->check_reply);
        if (err != KV_OK) {
            finish_resp_error(r, w->routing->check_reply.size > 0 && w->routing->check_reply.data[w->routing->check_reply.start] == '-' && kv_op_is_redis(r->body.op) ? KV_OK : err,
                              &w->routing->check_reply);
            return;
        }
    }
    dispatch(r, info);
}

/* By its keys again: their partition may be another one by now. */
void request_reroute(struct request *r)
{
    r->state = REQUEST_NEW;
    dispatch(r, kv_op_info(r->body.op));
}

void request_redirect(struct request *r)
{
    if (r->body.pinned || r->body.hops > 0) {
        r->phase = KV_PHASE_ROUTE;
        request_fail(r, KV_WRONG_SHARD, NULL);
        return;
    }
    request_reroute(r);
}
