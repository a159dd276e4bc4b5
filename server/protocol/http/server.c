#include <stdio.h>
#include <stdlib.h>

#include "server/protocol/gateway/host.h"
#include "server/protocol/http/exchange.h"
#include "server/protocol/http/http.h"

enum kv_err http_start(struct worker *w, char *why, size_t why_size)
{
    const struct config *c = w->config;
    const char *host = c->http_host[0] != '\0' ? c->http_host : c->resp_host;
    bool is_optional = c->places[CONFIG_ROW_http_port] == CONFIG_PLACE_DEFAULT && c->http_host[0] == '\0';
    enum kv_err err = KV_DENIED;
    if (c->http_port == 0) return KV_OK;
    w->http = calloc(1, sizeof *w->http);
    if (w->http == NULL) {
        (void)snprintf(why, why_size, "out of memory");
        return KV_NO_MEMORY;
    }
    kv_list_init(&w->http->claimants);
    if (!http_is_loopback(host) && !access_needs_password(w))
        (void)snprintf(why, why_size, "http.host: %s is beyond loopback and no password is set", host);
    else err = host_add_front(w->host, &gate_http, host, c->http_port, is_optional, why, why_size);
    if (err == KV_OK) JOURNAL(w->journal, main, INFO, "http-serving", "address=%s:%u", host, (unsigned)c->http_port);
    if (err == KV_OK || !is_optional) return err;
    JOURNAL(w->journal, main, WARN, "http-off", "why=\"%s\" next=\"set http.port\"", why);
    why[0] = '\0';
    return KV_OK;
}

void http_destroy(struct http_server *s)
{
    if (s == NULL) return;
    kv_map_free(&s->idempotency_keys);
    kv_map_free(&s->terms);
    free(s);
}
