#include <inttypes.h>

#include "client/base/host.h"
#include "server/backup/archive/archive.h"
#include "server/cluster/owners.h"
#include "server/protocol/sentinel/sentinel_impl.h"

/* The other nodes as replicas, in Sentinel's answers and in ROLE and INFO.
 *
 * Some libraries read only from a server that calls itself a replica, and others refuse to write to one. So a node is
 * a master on its Redis port, and a replica on resp.replica_port. The two ports differ in nothing else. A standby is a
 * replica on both. */

bool sentinel_is_replica(const struct worker *w, bool is_replica_port)
{
    return is_replica_port || (w != nullptr && archive_is_standby(w));
}

void sentinel_replicas(const struct worker *w, uint32_t master, enum transport transport,
                       struct sentinel_replicas *out)
{
    const struct nodes_entry *n;
    out->count = 0;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != nullptr; i++)
        if (n->id != master && master_can_serve(w, n->id) && transport_is_accepted(w, n->id, transport) &&
            sentinel_address(w, n).replica != 0)
            out->at[out->count++] = n;
}

/* ROLE and INFO describe the node, so they go by the least that it asks of a client. */
static enum transport own_transport(const struct worker *w)
{
    return (enum transport)__builtin_ctz(transport_set_of(w->config));
}

/* What a replica port follows: Sentinel's master, or else the Redis port of its own node. */
static struct client_address followed(const struct worker *w, bool *is_up)
{
    const struct nodes_entry *master = master_address(w, &w->sentinel->master, own_transport(w));
    *is_up = master != nullptr;
    if (master == nullptr) master = nodes_find(w, w->node_id);
    return master != nullptr ? client_address_of(w, master) : client_address_configured(w->config);
}

void sentinel_put_role(const struct worker *w, bool is_replica, struct kv_buf *out)
{
    if (sentinel_is_replica(w, is_replica)) {
        bool is_up;
        struct client_address master = followed(w, &is_up);
        resp_put_array(out, 5);
        resp_put_bulk(out, kv_str("slave"));
        resp_put_bulk(out, kv_str(kv_host_name(master.host)));
        resp_put_integer(out, master.resp);
        resp_put_bulk(out, kv_str(is_up ? "connected" : "connect"));
        resp_put_integer(out, 0);
        return;
    }
    struct sentinel_replicas replicas = {};
    if (w != nullptr) sentinel_replicas(w, w->node_id, own_transport(w), &replicas);
    resp_put_array(out, 3);
    resp_put_bulk(out, kv_str("master"));
    resp_put_integer(out, 0);
    resp_put_array(out, replicas.count);
    for (uint32_t i = 0; i < replicas.count; i++) {
        struct client_address a = client_address_of(w, replicas.at[i]);
        resp_put_array(out, 3);
        resp_put_bulk(out, kv_str(kv_host_name(a.host)));
        sentinel_put_port(out, a.replica);
        resp_put_bulk(out, kv_str("0"));
    }
}

/* All offsets are 0: a read is linearizable on every node, so no replica lags. Libraries WAIT for as many replicas as
 * are listed here, so the list ends at the number of followers that the keyspace has. */
void sentinel_put_replication(const struct worker *w, uint32_t keyspace, bool is_replica, struct kv_buf *out)
{
    struct sentinel_replicas replicas = {};
    if (sentinel_is_replica(w, is_replica)) {
        bool is_up;
        struct client_address master = followed(w, &is_up);
        kv_buf_printf(out,
                      "role:slave\r\nmaster_host:%s\r\nmaster_port:%u\r\nmaster_link_status:%s\r\n"
                      "master_sync_in_progress:0\r\nslave_repl_offset:0\r\nslave_read_only:%d\r\n",
                      kv_host_name(master.host), master.resp, is_up ? "up" : "down", archive_is_standby(w));
    } else {
        kv_buf_append_text(out, "role:master\r\n");
        sentinel_replicas(w, w->node_id, own_transport(w), &replicas);
        uint32_t followers = owners_followers(w, keyspace);
        if (replicas.count > followers) replicas.count = followers;
    }
    kv_buf_printf(out, "connected_slaves:%" PRIu32 "\r\n", replicas.count);
    for (uint32_t i = 0; i < replicas.count; i++) {
        struct client_address a = client_address_of(w, replicas.at[i]);
        kv_buf_printf(out, "slave%" PRIu32 ":ip=%s,port=%u,state=online,offset=0,lag=0\r\n", i, kv_host_name(a.host),
                      a.replica);
    }
    kv_buf_append_text(out, "master_repl_offset:0\r\n");
}
