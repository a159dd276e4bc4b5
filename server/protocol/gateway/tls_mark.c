#include "server/protocol/gateway/tls_mark.h"

#include <stdio.h>

static const char file_name[] = "tls-required", file_new[] = "tls-required.tmp";

static bool is_marked(struct disk *d)
{
    struct disk_file f;
    if (d->ops->open(d, file_name, false, &f) != KV_OK) return false;
    (void)d->ops->close(d, f);
    return true;
}

bool tls_mark_check(const struct config *c, struct disk *d, char *why, size_t why_size)
{
    if (c->tls_cert[0] != '\0' || !is_marked(d)) return true;
    (void)snprintf(why, why_size,
                   "this node has served TLS, and tls.cert is not set; next: set tls.cert and tls.key, or delete %s/%s "
                   "to serve unencrypted",
                   c->node_data, file_name);
    return false;
}

enum kv_err tls_mark_write(const struct config *c, struct disk *d)
{
    if (c->tls_cert[0] == '\0' || c->tls_allow_plain || is_marked(d)) return KV_OK;
    return disk_replace(d, file_name, file_new, kv_str("Delete this file to start without TLS.\n"));
}
