#include <stdio.h>

#include "client/wire/resp.h"
#include "server/cluster/nodes.h"
#include "server/commands/catalog/exec_nodes.h"
#include "server/commands/entry_rules.h"
#include "server/control/state.h"
#include "server/core/address.h"
#include "server/core/feature.h"
#include "server/core/machine.h"
#include "server/replica/group/group.h"
#include "server/request/request.h"

/* Registers nodes in partition 0: the first members, and this node's own roles, zone, machine, capacity and address. */

enum { SEED_RETRY_MS = 1000,
       ROLES_RETRY_S = 10 };

static void seeded(struct request *r, const struct kv_reply *reply)
{
    struct control *n = r->owner;
    n->seeding = false;
    if (reply->err != KV_OK)
        JOURNAL(r->w->journal, peer, DEBUG, "seed-failed", "err=%s", kv_err_name(reply->err));
}

/* Every leader of partition 0 asks for them until it sees some; the first entry counts. */
static void seed(struct worker *w, uint64_t now_ns)
{
    struct control *n = w->control;
    struct group *g = worker_group(w, KV_PARTITION_SYSTEM);
    if (nodes_version(w) != 0 || n->seeding || now_ns < n->seed_ns || g == NULL || !group_leads(g)) return;
    n->seed_ns = now_ns + KV_MS(SEED_RETRY_MS);
    struct request *r = request_make(w);
    struct kv_buf bytes = {0};
    if (r == NULL) return;
    nodes_put(w, &bytes);
    struct kv_slice arg = kv_buf_slice(&bytes);
    r->done = seeded;
    r->owner = n;
    r->internal = true;
    r->body = (struct kv_request){.op = KV_OP_KSSEED, .args = &arg, .arg_count = 1, .keyspace = KV_KEYSPACE_SYSTEM};
    n->seeding = true;
    request_start(r); /* keeps what it needs of the argument */
    kv_buf_free(&bytes);
}

/* ---- what this node says of itself ---- */

static void said(struct request *r, const struct kv_reply *reply)
{
    struct control *n = r->owner;
    struct kv_slice in = reply->value;
    struct resp_value v = {.type = RESP_NULL};
    n->is_saying = false;
    if (in.size > 0) (void)resp_next(&in, SIZE_MAX, &v);
    if (reply->err == KV_OK && v.type != RESP_ERROR) {
        n->say_ns = env_now_ns(r->w->env) + KV_SECONDS(ROLES_RETRY_S); /* until the new list of nodes has come */
        return;
    }
    struct kv_slice why = v.type == RESP_ERROR ? v.text : reply->detail;
    n->say_ns = env_now_ns(r->w->env) + (v.type == RESP_ERROR ? KV_SECONDS(ROLES_RETRY_S) : KV_MS(SEED_RETRY_MS));
    JOURNAL(r->w->journal, peer, WARN, "roles-refused", "err=%s why=\"%.*s\"", kv_err_name(reply->err),
            (int)(why.size < 160 ? why.size : 160), why.size == 0 ? "" : (const char *)why.data);
}

static uint32_t all_of(uint32_t roles)
{
    return roles == 0 ? KV_NODE_ROLES_ALL : roles;
}

/* A port that cluster.nodes gives as 0 stays hidden from clients. */
static void take_redis_ports(const struct config *c, struct nodes_entry *now)
{
    const struct config_node *listed = config_node(c, now->id);
    bool hides_resp = listed != nullptr && listed->resp == 0;
    bool hides_cluster = listed != nullptr && listed->resp_cluster == 0;
    nodes_ports_set(now, hides_resp ? now->resp : (uint16_t)c->resp_port,
                    hides_cluster ? now->resp_cluster : (uint16_t)c->resp_cluster_port);
}

/* As the row of this node would be if it had been started as it is now; false: it is. What nobody configured stays. */
static bool is_otherwise(const struct worker *w, const struct nodes_entry *self, struct nodes_entry *now)
{
    const struct config *c = w->config;
    bool has_others = config_roles(c) != 0 && all_of(self->roles) != all_of(nodes_roles(w));
    *now = *self;
    now->roles = all_of(has_others ? nodes_roles(w) : self->roles);
    if (has_others) nodes_ports_set(now, (uint16_t)c->resp_port, (uint16_t)c->resp_cluster_port);
    if (c->places[CONFIG_ROW_node_zone] != CONFIG_PLACE_DEFAULT) memcpy(now->zone, c->node_zone, KV_NAME_BYTES_MAX);
    if (feature_level(w) >= ENTRY_MACHINES) machine_name_shorten(c->node_machine, now->machine);
    if (config_capacity(c) != 0) now->capacity = config_capacity(c);
    struct env_addr address;
    bool has_moved = address_has_moved(w, &address);
    if (has_moved) {
        bool has_redis = address_reaches_redis(c) || nodes_are_one(w);
        memcpy(now->host, address.host, sizeof now->host);
        now->native = address.port;
        nodes_ports_set(now, has_redis ? (uint16_t)c->resp_port : 0, has_redis ? (uint16_t)c->resp_cluster_port : 0);
    }
    if (address_reaches_redis(c)) take_redis_ports(c, now);
    bool has_other_ports = now->resp != self->resp || now->resp_cluster != self->resp_cluster;
    return has_others || has_moved || has_other_ports || strcmp(now->zone, self->zone) != 0 ||
           strcmp(now->machine, self->machine) != 0 || now->capacity != self->capacity;
}

/* The rows are what counts for its replicas; it goes on asking until they say what it was started with. Only one of the nodes that
 * a cluster begins with writes the first rows, and knows neither zone nor capacity of the others. */
static void say_self(struct worker *w, uint64_t now_ns)
{
    struct control *n = w->control;
    const struct nodes_entry *self = nodes_find(w, w->node_id);
    struct nodes_entry now;
    if (nodes_version(w) == 0 || self == NULL || self->state == KV_NODE_REMOVED || n->is_saying || now_ns < n->say_ns || w->stopping || w->poisoned ||
        !is_otherwise(w, self, &now))
        return;
    struct kv_buf bytes = {0};
    char id[16];
    struct kv_node_info info = nodes_info(&now);
    kv_node_encode(&info, &bytes);
    n->say_ns = now_ns + KV_MS(SEED_RETRY_MS);
    struct request *r = bytes.failed ? NULL : request_make(w);
    (void)snprintf(id, sizeof id, "%u", w->node_id);
    struct kv_slice args[3] = {kv_str(id), kv_str(EXEC_NODE_SELF), kv_buf_slice(&bytes)};
    if (r != NULL) {
        r->done = said;
        r->owner = n;
        r->internal = true;
        r->body = (struct kv_request){.op = KV_OP_KSNODE, .args = args, .arg_count = 3, .keyspace = KV_KEYSPACE_SYSTEM};
        n->is_saying = true;
        request_start(r); /* keeps what it needs of the arguments */
    }
    kv_buf_free(&bytes);
}

void nodes_tick(struct worker *w)
{
    seed(w, env_now_ns(w->env));
    say_self(w, env_now_ns(w->env));
    nodes_save(w);
}
