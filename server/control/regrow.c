#include "server/control/regrow.h"

#include "client/wire/zone.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/nodes.h"
#include "server/commands/catalog/restore_record.h"
#include "server/control/jobs.h"
#include "server/control/state.h"
#include "server/replica/group/group.h"
#include "server/request/request.h"

enum { LOOK_MS = 500 };

/* Redis's databases got a target unasked before keyspaces recorded that, and lose their name in a restore. */
static bool is_implied(const struct kv_keyspace *k)
{
    if (k->is_target_implied || keyspace_is_hidden(k)) return true;
    return k->mode != KV_MODE_AP && (kv_slice_eq(k->name, kv_str("default")) || kv_database_number(k->name) != 0);
}

static uint32_t nodes_for(const struct worker *w, const struct kv_keyspace *k)
{
    const struct nodes_entry *n;
    uint32_t count = 0;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) {
        bool is_in_zone = kv_zone_is_allowed(k, kv_str(n->zone));
        count += is_in_zone && n->state == KV_NODE_UP && kv_node_has(n->roles, KV_NODE_STORAGE) &&
                 (n->id == w->node_id || peer_connected(w->peers, n->id));
    }
    return count;
}

uint32_t regrow_due(const struct worker *w, const struct kv_keyspace *k)
{
    uint32_t nodes = k->target.replicas != 0 && is_implied(k) ? nodes_for(w, k) : KV_REPLICAS_MAX;
    return k->target.replicas < nodes ? k->target.replicas : nodes;
}

static void altered(struct request *r, const struct kv_reply *reply)
{
    (void)reply; /* the next look asks again if need be */
    r->w->control->regrowing--;
}

static void grow(struct worker *w, const struct kv_keyspace *k, uint32_t nodes)
{
    struct kv_keyspace wanted = *k;
    struct kv_buf bytes = {0};
    wanted.based_on = kv_keyspace_digest(k);
    regrow_fit(&wanted, nodes);
    kv_keyspace_encode(&wanted, &bytes);
    struct request *r = bytes.failed ? NULL : request_make(w);
    if (r != NULL) {
        const struct kv_slice args[] = {k->name, kv_buf_slice(&bytes)};
        JOURNAL(w->journal, main, INFO, "regrow", "keyspace=%u replicas=%u target=%u", k->id, wanted.replicas,
                k->target.replicas);
        w->control->regrowing++;
        r->done = altered;
        r->internal = true;
        r->body =
            (struct kv_request){.op = KV_OP_KSALTER, .args = args, .arg_count = 2, .keyspace = KV_KEYSPACE_DEFAULT};
        request_start(r);
    }
    kv_buf_free(&bytes);
}

void regrow_tick(struct worker *w, uint64_t now_ns)
{
    struct control *c = w->control;
    if (now_ns < c->regrow_ns || c->regrowing > 0 || !w->config->coordinator_enabled) return;
    c->regrow_ns = now_ns + KV_MS(LOOK_MS);
    const struct group *g = worker_group(w, KV_PARTITION_SYSTEM);
    /* With an entry under way, the list might lack an alteration that this one would then undo. */
    if (g == NULL || !group_leads(g) || !group_has_caught_up(g) || g->staged != NULL || g->waiting_head != NULL) return;
    uint32_t count;
    uint64_t version;
    const struct kv_keyspace *all = keyspaces_all(w, &count, &version);
    for (const struct kv_keyspace *k = all; k < all + count; k++) {
        if (k->target.replicas <= k->replicas || jobs_is_paused(w, KV_JOB_ALTER, k->id)) continue;
        uint32_t nodes = nodes_for(w, k);
        if (nodes <= k->replicas) continue;
        grow(w, k, nodes);
        return;
    }
}
