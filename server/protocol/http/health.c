#include <stdio.h>

#include "server/cluster/accident.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/net/peer.h"
#include "server/protocol/admin/health.h"
#include "server/protocol/gateway/host.h"
#include "server/protocol/http/exchange.h"
#include "server/replica/group/state.h"
#include "server/request/reach.h"

/* /livez: would a restart help? /readyz: should this node get requests? Both answer from memory and need no password,
 * so their reasons give counts, not names. */
enum { REASON_BYTES = 120 };

/* A check returns NULL, or why it fails. */
static const char *check_storage(const struct worker *w, char reason[REASON_BYTES])
{
    (void)reason;
    return w->poisoned ? "a write to the disk failed, so the node acknowledges nothing" : NULL;
}

static const char *check_shutdown(const struct worker *w, char reason[REASON_BYTES])
{
    (void)reason;
    return w->stopping ? "the node is stopping" : NULL;
}

static const char *check_cluster(const struct worker *w, char reason[REASON_BYTES])
{
    (void)reason;
    const char *doubt = accident_doubt(w);
    if (doubt != NULL) return doubt;
    if (peers_shun(w->peers)) return "the other nodes refuse this one";
    if (!keyspaces_are_known(w)) return "the cluster is not bootstrapped, or this node has not heard from it";
    return reach_state(w) == REACH_CUT_OFF ? "this node reaches no majority" : NULL;
}

/* A full disk passes. Equal disks fill together, and clients must still reach a node to read and to delete. */
static const char *check_disk(const struct worker *w, char reason[REASON_BYTES])
{
    (void)reason;
    return w->replicas->stall.state != STALL_NONE ? "the disk does not answer" : NULL;
}

static const char *check_partitions(const struct worker *w, char reason[REASON_BYTES])
{
    struct health_leaders l = health_leaders(w);
    if (!l.is_lacking) {
        uint32_t loading = health_partitions_loading(w);
        (void)snprintf(reason, REASON_BYTES, "%u of %u partitions refuse commands until their restore ends", loading,
                       l.partitions);
        return loading > 0 ? reason : NULL;
    }
    if (!l.is_map_whole) return "some partitions are not known yet";
    (void)snprintf(reason, REASON_BYTES, "%u of %u partitions have no leader that this node can reach", l.leaderless,
                   l.partitions);
    return reason;
}

static const char *check_catch_up(const struct worker *w, char reason[REASON_BYTES])
{
    uint32_t behind = health_replicas_behind(w);
    if (behind == 0) return NULL;
    (void)snprintf(reason, REASON_BYTES, "%u replicas on this node have not caught up", behind);
    return reason;
}

static const char *check_connections(const struct worker *w, char reason[REASON_BYTES])
{
    (void)reason;
    return host_is_full(w->host) ? "the node is at limit.connections" : NULL;
}

static const struct {
    const char *name;
    const char *(*run)(const struct worker *w, char reason[REASON_BYTES]);
} checks[] = {{"storage", check_storage}, /* liveness is this one alone */
              {"shutdown", check_shutdown},     {"cluster", check_cluster},  {"disk", check_disk},
              {"partitions", check_partitions}, {"catchup", check_catch_up}, {"connections", check_connections}};
enum { CHECKS = sizeof checks / sizeof checks[0] };

bool http_is_ready(const struct worker *w)
{
    char reason[REASON_BYTES];
    for (size_t i = 0; i < CHECKS; i++)
        if (checks[i].run(w, reason) != NULL) return false;
    return true;
}

static void respond_checks(struct http_exchange *x, size_t count)
{
    struct kv_buf json = {0};
    uint32_t failed = 0;
    struct kv_json j = kv_json_writer(&json);
    kv_json_object(&j, NULL);
    kv_json_array(&j, "reasons");
    for (size_t i = 0; i < count; i++) {
        char text[REASON_BYTES];
        if (http_list_has(http_field(x, HTTP_EXCLUDE), kv_str(checks[i].name))) continue;
        const char *reason = checks[i].run(x->connection->w, text);
        if (reason == NULL) continue;
        failed++;
        kv_json_object(&j, NULL);
        kv_json_str(&j, "check", checks[i].name);
        kv_json_str(&j, "reason", reason);
        kv_json_object_end(&j);
    }
    kv_json_array_end(&j);
    kv_json_bool(&j, "ok", failed == 0);
    kv_json_object_end(&j);
    http_respond_json(x, failed == 0 ? 200 : 503, &json);
}

void http_livez(struct http_exchange *x)
{
    respond_checks(x, 1);
}

void http_readyz(struct http_exchange *x)
{
    respond_checks(x, CHECKS);
}
