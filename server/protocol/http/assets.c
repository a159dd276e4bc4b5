#include "server/protocol/http/exchange.h"

/* Files that are embedded in the program: X(symbol, URL or name under /dashboard/, file, media type). */
#define SCRIPT(X, name) X(name, #name ".js", "dashboard/" #name ".js", "text/javascript; charset=utf-8")
/* clang-format off */
#define ASSETS(X)                                                       \
    X(openapi, "/v1/openapi.json", "openapi.json", "application/json")  \
    X(index, "/", "dashboard/index.html", "text/html; charset=utf-8")   \
    X(style, "style.css", "dashboard/style.css", "text/css")            \
    X(icon, "icon.svg", "dashboard/icon.svg", "image/svg+xml")          \
    SCRIPT(X, main) SCRIPT(X, common) SCRIPT(X, charts) SCRIPT(X, overview) SCRIPT(X, keys) SCRIPT(X, cap) \
    SCRIPT(X, findings) SCRIPT(X, load) SCRIPT(X, notices) SCRIPT(X, partitions) SCRIPT(X, jobs) SCRIPT(X, value) \
    SCRIPT(X, changes) SCRIPT(X, caches) SCRIPT(X, archive)
/* clang-format on */

#define X(symbol, url, file, type)                                                                                     \
    __asm__(".pushsection .rodata\nhttp_asset_" #symbol ":\n"                                                          \
            ".incbin \"server/protocol/http/" file "\"\n.byte 0\n.popsection");                                        \
    extern const char http_asset_##symbol[];
ASSETS(X)
#undef X

static const struct {
    const char *url, *text, *type;
} assets[] = {
#define X(symbol, url, file, type) {url, http_asset_##symbol, type},
    ASSETS(X)
#undef X
};

void http_asset(struct http_exchange *x)
{
    struct kv_slice url = http_has(x, HTTP_NAME) ? http_field(x, HTTP_NAME) : kv_str(x->route->path);
    for (size_t i = 0; i < sizeof assets / sizeof assets[0]; i++) {
        if (!kv_slice_eq(url, kv_str(assets[i].url))) continue;
        /* The CAP page connects to the other nodes. */
        kv_buf_printf(&x->headers,
                      "Content-Security-Policy: default-src 'self'; connect-src %s; frame-ancestors 'none'; "
                      "base-uri 'none'; form-action 'none'\r\n",
                      x->connection->w->config->fault_enabled ? "*" : "'self'");
        http_respond(x, 200, assets[i].type, kv_str(assets[i].text));
        return;
    }
    http_refuse(x, 404, KV_NOT_FOUND, "no such file");
}
