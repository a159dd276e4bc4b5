#include <arpa/inet.h>
#include <sodium.h>

#include "client/base/host.h"
#include "client/base/text.h"
#include "server/core/members.h"
#include "server/protocol/gateway/auth.h"
#include "server/protocol/http/exchange.h"

/* Who may talk to this port. A browser lets any page send requests to it, so two headers are checked besides the
 * password: Origin stops pages of other sites, and Host stops a site that points its own name at this address. */

static bool is_address(struct kv_slice host)
{
    char text[INET6_ADDRSTRLEN] = "";
    struct in6_addr address;
    if (host.size >= sizeof text) return false;
    memcpy(text, host.data, host.size);
    return inet_pton(AF_INET, text, &address) == 1 || inet_pton(AF_INET6, text, &address) == 1;
}

bool http_is_loopback(const char *host)
{
    struct in_addr v4;
    struct in6_addr v6;
    if (inet_pton(AF_INET, host, &v4) == 1) return ntohl(v4.s_addr) >> 24 == IN_LOOPBACKNET;
    return inet_pton(AF_INET6, host, &v6) == 1 && IN6_IS_ADDR_LOOPBACK(&v6);
}

/* Returns the host of "host:port" or "[v6]:port", and leaves the port. */
static struct kv_slice host_split(struct kv_slice *authority)
{
    if (authority->size == 0 || authority->data[0] != '[') return http_split(authority, ':');
    *authority = kv_slice(authority->data + 1, authority->size - 1);
    struct kv_slice host = http_split(authority, ']');
    (void)http_split(authority, ':');
    return host;
}

static bool host_is_ours(const struct worker *w, struct kv_slice authority)
{
    struct kv_slice host = host_split(&authority), names = kv_str(w->config->http_names);
    if (is_address(host) || http_equals_nocase(host, "localhost")) return true;
    const struct nodes_entry *n;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++)
        if (http_equals_nocase(host, kv_host_name(n->host))) return true;
    return http_list_has(names, host) || http_list_has(names, kv_str("*"));
}

uint16_t http_port_of(const struct worker *w, const struct nodes_entry *n)
{
    if (n->id == w->node_id) return (uint16_t)w->config->http_port;
    return n->resp == 0 || n->resp > UINT16_MAX - 3 ? 0 : (uint16_t)(n->resp + 3);
}

/* The dashboard's CAP page talks to both sides of a partition, so there the nodes trust each other's pages. */
static bool is_node_origin(const struct worker *w, struct kv_slice authority)
{
    struct kv_slice host = host_split(&authority);
    const struct nodes_entry *n;
    uint64_t port;
    if (!w->config->fault_enabled || !kv_parse_u64(authority, &port)) return false;
    if (http_equals_nocase(host, "localhost")) host = kv_str("127.0.0.1");
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++)
        if (n->state != KV_NODE_REMOVED && http_equals_nocase(host, kv_host_name(n->host)) &&
            port == http_port_of(w, n))
            return true;
    return false;
}

static int shown(struct kv_slice s)
{
    return (int)(s.size < 100 ? s.size : 100);
}

bool http_guard_host(struct http_exchange *x)
{
    struct kv_slice host = http_field(x, HTTP_HOST);
    return x->route->is_public || !http_has(x, HTTP_HOST) || host_is_ours(x->connection->w, host) ||
           http_refuse(x, 403, KV_DENIED, "Host '%.*s' is not a name of this node; add it to http.names", shown(host),
                       (const char *)host.data);
}

bool http_guard_origin(struct http_exchange *x)
{
    const struct worker *w = x->connection->w;
    struct kv_slice host = http_field(x, HTTP_HOST), origin = http_field(x, HTTP_ORIGIN), authority = origin;
    if (!http_has(x, HTTP_ORIGIN)) return true;
    (void)http_split(&authority, '/'); /* the scheme may be a proxy's */
    (void)http_split(&authority, '/');
    if (authority.size > 0 && kv_slice_eq(authority, host)) return true;
    if (!http_list_has(kv_str(w->config->http_origins), origin) && !is_node_origin(w, authority))
        return http_refuse(x, 403, KV_DENIED, "pages from '%.*s' may not use this API; add it to http.origins",
                           shown(origin), (const char *)origin.data);
    kv_buf_printf(&x->headers,
                  "Access-Control-Allow-Origin: %.*s\r\nAccess-Control-Allow-Credentials: true\r\nVary: Origin\r\n"
                  "Access-Control-Expose-Headers: ETag, Retry-After, RateLimit-Limit, RateLimit-Remaining, "
                  "RateLimit-Reset, Kv-Node, Kv-Partition, Kv-Quorum, Kv-Replicas, Kv-Level, Kv-Stale-Ms, "
                  "Kv-Expires-Ms, Kv-Context\r\n",
                  (int)origin.size, (const char *)origin.data);
    return true;
}

/* Basic authentication, checked for every request: a connection may be a proxy's, and a password may have changed. */
void http_guard_authenticate(struct http_exchange *x, gate_authenticated *done)
{
    struct gate *g = x->connection->gate;
    struct kv_slice encoded = http_field(x, HTTP_AUTHORIZATION), scheme = http_split(&encoded, ' ');
    struct kv_buf credentials = {0};
    struct gate_user certified;
    const struct worker *w = x->connection->w;
    bool is_anonymous = !http_has(x, HTTP_AUTHORIZATION) || !access_may_have_passwords(w);
    if (x->route->is_public || (is_anonymous && !access_needs_password(w) && http_is_loopback(g->local.host))) {
        done(g, KV_OK, NULL);
    } else if (!http_has(x, HTTP_AUTHORIZATION) && auth_certified_user(g, &certified)) {
        done(g, KV_OK, &certified);
    } else if (!http_equals_nocase(scheme, "Basic") || !kv_base64_decode(&credentials, http_trim(encoded))) {
        done(g, KV_AUTH, NULL);
    } else {
        struct kv_slice password = kv_buf_slice(&credentials), user = http_split(&password, ':');
        g->services->auth(g, user, password, done);
    }
    if (credentials.data != NULL) sodium_memzero(credentials.data, credentials.capacity);
    kv_buf_free(&credentials);
}

void http_guard_refuse_login(struct http_exchange *x, enum kv_err err)
{
    const char *why = "a valid user and password are required (Basic authentication)";
    if (err == KV_THROTTLED) why = "too many failed logins from this address";
    if (err == KV_BUSY) why = "too many logins wait to be checked";
    if (err == KV_NO_MEMORY) why = "the node lacks the memory to check the password";
    if (err == KV_LOADING) why = AUTH_UNINFORMED;
    uint32_t wait_ms = err == KV_AUTH ? 0 : auth_retry_after_ms(x->connection->gate);
    (void)http_failed(x, &(struct kv_reply){.err = err, .detail = kv_str(why), .retry_after_ms = wait_ms});
}
