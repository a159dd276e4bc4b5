#include "server/core/address.h"

#include <errno.h>
#include <netdb.h>
#include <stdio.h>
#include <unistd.h>

#include "client/base/host.h"
#include "client/pool.h"

static enum kv_host_kind kind_of(const char *host)
{
    return kv_host_kind(kv_str(host));
}

static bool is_given(const struct config *c, enum config_row_index key)
{
    return c->places[key] != CONFIG_PLACE_DEFAULT;
}

void address_defaults(struct config *c)
{
    if (c->native_advertise[0] == '\0') return;
    bool is_local = kind_of(c->native_advertise) == KV_HOST_LOOPBACK;
    if (is_local && !kv_host_is_literal(kv_str(c->native_advertise))) return;
    if (!is_given(c, CONFIG_ROW_native_host))
        (void)snprintf(c->native_host, sizeof c->native_host, "%s", is_local ? c->native_advertise : "::");
    if (is_given(c, CONFIG_ROW_resp_host)) return;
    memcpy(c->resp_host, c->native_host, sizeof c->resp_host);
    if (kind_of(c->resp_host) != KV_HOST_LOOPBACK) c->resp_require_auth = true;
}

/* Connecting a UDP socket chooses the local address and sends nothing. NULL, or what went wrong. */
static const char *route_source(const struct env_addr *to, char out[KV_HOST_BYTES_MAX + 1])
{
    struct addrinfo hints = {.ai_socktype = SOCK_DGRAM, .ai_flags = AI_NUMERICSERV}, *list;
    char port[8];
    (void)snprintf(port, sizeof port, "%u", to->port);
    if (getaddrinfo(kv_host_name(to->host), port, &hints, &list) != 0) return ENV_UNKNOWN_NAME;
    const char *fault = ENV_UNKNOWN_NAME;
    for (const struct addrinfo *a = list; a != NULL && fault != NULL; a = a->ai_next) {
        struct sockaddr_storage local;
        socklen_t size = sizeof local;
        int fd = socket(a->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
        bool found =
            fd >= 0 && connect(fd, a->ai_addr, a->ai_addrlen) == 0 &&
            getsockname(fd, (struct sockaddr *)&local, &size) == 0 &&
            getnameinfo((struct sockaddr *)&local, size, out, KV_HOST_BYTES_MAX + 1, NULL, 0, NI_NUMERICHOST) == 0;
        fault = found ? NULL : strerror(errno);
        if (fd >= 0) close(fd);
    }
    freeaddrinfo(list);
    return fault;
}

bool address_discover(struct config *c, const struct nodes_entry *stored, char *why, size_t why_size)
{
    bool has_host = is_given(c, CONFIG_ROW_native_host) && kind_of(c->native_host) != KV_HOST_WILDCARD;
    if (c->native_advertise[0] != '\0' || c->node_count > 0 || has_host) return true;
    enum kv_host_kind before = stored == NULL ? KV_HOST_INVALID : kind_of(stored->host);
    struct env_addr join;
    char host[KV_HOST_BYTES_MAX + 1] = "";
    const char *fault = NULL;
    if (before != KV_HOST_NAME && pool_addr_parse(kv_str(c->cluster_join), &join) &&
        kind_of(join.host) != KV_HOST_LOOPBACK)
        fault = route_source(&join, host);
    if (fault != NULL && stored == NULL) {
        (void)snprintf(why, why_size, "cluster.join: cannot connect to %s: %s", c->cluster_join, fault);
        return false;
    }
    if (host[0] == '\0' && (before == KV_HOST_NAME || before == KV_HOST_ADDRESS))
        memcpy(host, stored->host, sizeof host);
    (void)snprintf(c->native_advertise, sizeof c->native_advertise, "%s", kv_host_name(host));
    address_defaults(c);
    return true;
}

/* True if `host` stands for an address of this machine, but not for the address `listening`. */
static bool is_other_interface(const char *host, const char *listening)
{
    struct addrinfo hints = {.ai_socktype = SOCK_DGRAM}, *list, *own;
    bool is_local = false, is_same = false;
    if (getaddrinfo(listening, "0", &hints, &own) != 0) return false;
    if (getaddrinfo(host, "0", &hints, &list) != 0) list = nullptr;
    for (const struct addrinfo *a = list; a != nullptr; a = a->ai_next) {
        int fd = socket(a->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
        is_local |= fd >= 0 && bind(fd, a->ai_addr, a->ai_addrlen) == 0;
        is_same |= a->ai_addrlen == own->ai_addrlen && memcmp(a->ai_addr, own->ai_addr, a->ai_addrlen) == 0;
        if (fd >= 0) close(fd);
    }
    if (list != nullptr) freeaddrinfo(list);
    freeaddrinfo(own);
    return is_local && !is_same;
}

/* The advertised address stays if it may lead to resp.host: certificates know it, and it may be that of a NAT. */
void address_discover_clients(struct config *c)
{
    if (c->resp_advertise[0] != '\0' || kind_of(c->resp_host) == KV_HOST_WILDCARD || !address_reaches_redis(c)) return;
    struct env_addr advertised = address_advertised(c);
    const char *native = kind_of(c->native_host) != KV_HOST_WILDCARD ? c->native_host : kv_host_name(advertised.host);
    if (kind_of(native) != KV_HOST_WILDCARD && is_other_interface(native, c->resp_host))
        memcpy(c->resp_advertise, c->resp_host, sizeof c->resp_advertise);
}

struct env_addr address_advertised(const struct config *c)
{
    const struct config_node *listed = config_node(c, (uint32_t)c->node_id);
    struct env_addr a = {.port = listed != NULL ? listed->native : (uint16_t)c->native_port};
    const char *host = listed != NULL ? listed->host : c->native_host;
    (void)kv_host_set(a.host, kv_str(c->native_advertise[0] != '\0' ? c->native_advertise : host));
    return a;
}

bool address_reaches_redis(const struct config *c)
{
    return c->resp_advertise[0] != '\0' || kind_of(c->resp_host) != KV_HOST_LOOPBACK ||
           kind_of(address_advertised(c).host) == KV_HOST_LOOPBACK;
}

struct env_addr address_dialled_from(const struct config *c)
{
    struct env_addr a = {.port = 0};
    if (kind_of(c->native_host) != KV_HOST_WILDCARD) (void)snprintf(a.host, sizeof a.host, "%.63s", c->native_host);
    return a;
}

bool address_has_moved(const struct worker *w, struct env_addr *now)
{
    const struct config *c = w->config;
    const struct nodes_entry *self = nodes_find(w, w->node_id);
    *now = address_advertised(c);
    if (self == NULL || now->port == 0) return false;
    bool has_host = c->native_advertise[0] != '\0' || c->node_count > 0 || is_given(c, CONFIG_ROW_native_host) ||
                    w->members->count == 1;
    if (!has_host || kind_of(now->host) == KV_HOST_WILDCARD) memcpy(now->host, self->host, sizeof now->host);
    return now->port != self->native || strcmp(now->host, self->host) != 0;
}
