#include "server/control/numbers.h"

#include <stdio.h>

#include "client/base/text.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/net/peer_codec.h"
#include "server/cluster/nodes.h"
#include "server/commands/entry_rules.h"
#include "server/control/state.h"
#include "server/core/feature.h"
#include "server/request/request.h"

void numbers_fill_beat(const struct worker *w, struct peer_beat *beat)
{
    uint32_t count;
    (void)keyspaces_all(w, &count, &beat->directory);
}

/* A node that is unreachable, or whose list is older than `version`; 0: there is none. */
static uint32_t node_behind(const struct worker *w, uint64_t version)
{
    const struct nodes_entry *n;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) {
        if (n->id == w->node_id || n->state == KV_NODE_REMOVED) continue;
        if (!peer_is_heard(w->peers, n->id) || peer_report_of(w->peers, n->id).beat->directory < version) return n->id;
    }
    return 0;
}

static bool has_given_number(const struct worker *w, const struct kv_keyspace *k)
{
    return !kv_is_plain_database(k) && keyspaces_database(w, k->id) != KV_DATABASE_NONE;
}

static void released(struct request *r, const struct kv_reply *reply)
{
    (void)reply; /* the next tick asks again if need be */
    r->w->control->is_releasing = false;
}

static void release(struct worker *w, const struct kv_keyspace *k, uint64_t version)
{
    char digits[21];
    const struct kv_slice args[] = {k->name, kv_str("RELEASE"),
                                    kv_slice(digits, kv_format_i64((int64_t)version, digits))};
    struct request *r = request_make(w);
    if (r == NULL) return;
    w->control->is_releasing = true;
    r->done = released;
    r->internal = true;
    r->body = (struct kv_request){.op = KV_OP_KSSET, .args = args, .arg_count = 3, .keyspace = KV_KEYSPACE_DEFAULT};
    request_start(r);
}

void numbers_tick(struct worker *w, uint64_t now_ns)
{
    if (w->stopping || w->poisoned || !keyspaces_are_known(w)) return;
    uint32_t count;
    uint64_t version;
    const struct kv_keyspace *all = keyspaces_all(w, &count, &version), *end = all + count, *k = all;
    if (!keyspaces_trust_numbers(w)) {
        while (k < end && !has_given_number(w, k)) k++;
        if (k < end) {
            (void)catalog_check(w, now_ns); /* (3) */
            return;
        }
    }
    const struct group *g = worker_group(w, KV_PARTITION_SYSTEM);
    if (g == NULL || !group_leads(g) || !group_has_caught_up(g) || w->control->is_releasing) return;
    for (k = all; k < end && k->former_database == 0;) k++;
    if (k < end && node_behind(w, version) == 0) release(w, k, version); /* (2) */
}

/* False: a node is unreachable, and the request has been refused. */
static bool all_are_heard(const struct worker *w, struct request *r)
{
    uint32_t node = node_behind(w, 0);
    if (node == 0) return true;
    char why[128];
    (void)snprintf(why, sizeof why,
                   "node %u is unreachable, and would go on using the number; next: start it, or kvctl node remove",
                   node);
    request_fail(r, KV_CONDITION, why);
    return false;
}

bool numbers_before_set(struct group *g, struct request *r, struct kv_buf *argument)
{
    (void)argument;
    const struct kv_slice *a = r->body.args;
    const struct kv_keyspace *k = keyspaces_named(g->w, a[0]);
    uint32_t wanted;
    if (k == NULL || !kv_slice_eq(a[1], kv_str("DATABASE")) || !kv_database_parse(a[2], &wanted)) return true;
    return !has_given_number(g->w, k) || wanted == keyspaces_database(g->w, k->id) || all_are_heard(g->w, r);
}

bool numbers_before_drop(struct group *g, struct request *r, struct kv_buf *argument)
{
    (void)argument;
    const struct kv_keyspace *k = keyspaces_named(g->w, r->body.args[0]);
    if (k == NULL || (r->body.arg_count == 2 && kv_slice_eq(r->body.args[1], kv_str("FORCE")))) return true;
    bool frees_number = k->former_database != 0 || (has_given_number(g->w, k) && !kv_database_is_inherited(k));
    return !frees_number || all_are_heard(g->w, r);
}
