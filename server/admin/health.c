#include "server/admin/health.h"

#include "server/cluster/upgrade.h"
#include "server/core/feature.h"
#include "server/request/request.h"

void health_json(const struct worker *w, struct kv_buf *out)
{
    kv_buf_printf(out, ",\"feature_level\":%u,\"feature_floor\":%u,\"feature_supported\":%d,\"bootstrapping\":%s",
                  upgrade_level_settled(w), w->feature_floor, FEATURE_LEVEL_TOP,
                  w->awaits_bootstrap ? "true" : "false");
}

void health_finalize_start(struct request *r)
{
    char why[128];
    enum kv_err err = upgrade_finalize(r->w, why, sizeof why);
    struct kv_reply reply = {.applied = KV_APPLIED_YES, .node = r->w->node_id, .value = kv_str("$2\r\nOK\r\n")};
    if (err == KV_OK) request_finish(r, &reply);
    else request_fail(r, err, why);
}
