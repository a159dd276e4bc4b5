#include "server/protocol/sentinel/address_check.h"

#include <stdlib.h>

#include "client/base/host.h"
#include "server/protocol/sentinel/sentinel_impl.h"

enum { PORTS = 4, DIAL_S = 3, RETRY_S = 5, ROUND_S = 60 };

struct address_dial { /* freed when its connection has closed, which may be after the worker has gone */
    struct env_conn conn;
    struct worker *w; /* NULL: abandoned */
    uint16_t port;
};

void address_check_stop(struct worker *w, struct address_check *check)
{
    struct address_dial *dial = check->dial;
    if (dial == nullptr) return;
    check->dial = nullptr;
    dial->w = nullptr;
    w->env->ops->close(w->env, &dial->conn);
}

static void on_open(struct env_conn *conn, enum kv_err err)
{
    struct address_dial *dial = container_of(conn, struct address_dial, conn);
    struct worker *w = dial->w;
    if (w == nullptr) return;
    struct address_check *check = &w->sentinel->address_check;
    check->due_ns = 0;
    if (err == KV_OK) {
        address_check_stop(w, check);
        return;
    }
    check->dial = nullptr;
    if (err != KV_CLOSED && err != KV_NOT_FOUND) return; /* Only a refusal or an unknown name proves a mistake. */
    const char *why = conn->why != nullptr ? conn->why : kv_err_text(err);
    uint64_t retry_ns = env_now_ns(w->env) + KV_SECONDS(RETRY_S);
    *check = (struct address_check){.fault = why, .faulty_port = dial->port, .due_ns = retry_ns};
}

static void on_bytes(struct env_conn *, struct kv_slice)
{
}

static void on_close(struct env_conn *conn, enum kv_err)
{
    free(container_of(conn, struct address_dial, conn));
}

/* A container may announce the loopback address of its host, which it cannot dial. */
static bool needs_check(const struct config *c, const struct client_address *own)
{
    bool has_other_host = c->resp_advertise[0] != '\0' && strcmp(c->resp_advertise, c->resp_host) != 0;
    bool has_other_port = (c->resp_advertise_port | c->resp_advertise_cluster_port | c->resp_advertise_sentinel_port |
                           c->resp_advertise_replica_port) != 0;
    enum kv_host_kind kind = kv_host_kind(kv_str(own->host));
    bool is_foreign_loopback = kind == KV_HOST_LOOPBACK && kv_host_kind(kv_str(c->resp_host)) != KV_HOST_LOOPBACK;
    return (has_other_host || has_other_port) && kind != KV_HOST_WILDCARD && !is_foreign_loopback;
}

void address_check_tick(struct worker *w, struct address_check *check, uint64_t now_ns)
{
    if (now_ns < check->due_ns && !w->stopping) return;
    address_check_stop(w, check);
    const struct nodes_entry *self = nodes_find(w, w->node_id);
    if (self == nullptr || w->stopping) return;
    struct client_address own = sentinel_address(w, self);
    if (check->next_port == PORTS || !needs_check(w->config, &own)) {
        *check = (struct address_check){.due_ns = now_ns + KV_SECONDS(ROUND_S)};
        return;
    }
    const uint16_t ports[PORTS] = {own.resp, own.cluster, own.sentinel, own.replica};
    struct env_addr to = {.port = ports[check->next_port++]};
    if (to.port == 0 || !kv_host_set(to.host, kv_str(kv_host_name(own.host)))) return;
    check->dial = malloc(sizeof *check->dial);
    if (check->dial == nullptr) return;
    *check->dial = (struct address_dial){{.on_open = on_open, .on_bytes = on_bytes, .on_close = on_close}, w, to.port};
    check->due_ns = now_ns + KV_SECONDS(DIAL_S);
    w->env->ops->connect(w->env, &check->dial->conn, &to, nullptr);
}
