#include <inttypes.h>

#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/quorum/ap.h"
#include "server/request/request.h"

/* What kvctl status and kvctl repair ask of a node. */

const struct quorum_stats *quorum_stats(const struct worker *w)
{
    return w->ap == NULL || w->ap->layout.count == 0 ? NULL : &w->ap->stats;
}

struct progress {
    uint64_t pending, blocked; /* partitions with repair work; of those, the ones that wait for an unreachable node */
    uint64_t hints;
    uint64_t owned; /* partitions of which this node takes itself for a member */
};

static struct progress progress_of(const struct ap *ap, uint32_t keyspace) /* 0: all */
{
    struct progress p = {.pending = !ap->is_loaded && ap->layout.count > 0};
    uint32_t cursor = 0;
    for (const struct ap_shard *s; (s = ap_layout_next(&ap->layout, &cursor)) != NULL;) {
        if (keyspace != 0 && s->descriptor.keyspace != keyspace) continue;
        uint32_t waits_for = s->needs | s->due;
        bool is_active = s->pass != NULL || !s->is_counted || ap_sync_reachable(ap, s, waits_for) != 0;
        p.pending += is_active || waits_for != 0;
        p.blocked += !is_active && waits_for != 0;
        p.hints += s->hints;
        p.owned += s->self >= 0;
    }
    return p;
}

void quorum_status_json(const struct worker *w, struct kv_buf *out)
{
    const struct quorum_stats *s = quorum_stats(w);
    if (s == NULL) return;
    struct progress p = progress_of(w->ap, 0);
    kv_buf_printf(out,
                  ",\"ap\":{\"hints\":%" PRIu64 ",\"hint_bytes\":%" PRIu64 ",\"handed_off\":%" PRIu64
                  ",\"repaired\":%" PRIu64 ",\"read_repairs\":%" PRIu64 ",\"purged\":%" PRIu64 ",\"pending\":%" PRIu64
                  ",\"last_repair_ms\":%" PRIu64 ",\"reads\":%" PRIu64 ",\"writes\":%" PRIu64 ",\"failures\":%" PRIu64,
                  s->hints, s->hint_bytes, s->handed_off, s->repaired, s->read_repairs, s->purged, p.pending,
                  s->last_repair_ms, s->reads, s->writes, s->failures);
    kv_buf_printf(out, ",\"owned\":%" PRIu64 ",\"counting_hints\":%s", p.owned,
                  s->is_counting || !w->ap->is_loaded ? "true" : "false");
    if (s->purge_hold != NULL)
        kv_buf_printf(out, ",\"purge_held\":{\"reason\":\"%s\",\"node\":%u,\"for_ms\":%" PRIu64 "}", s->purge_hold,
                      s->purge_hold_node, s->purge_held_ms);
    kv_buf_append_u8(out, '}');
}

static void repair_now(struct ap *ap, uint32_t keyspace)
{
    uint32_t cursor = 0;
    for (struct ap_shard *s; (s = ap_layout_next(&ap->layout, &cursor)) != NULL;) {
        if (s->descriptor.keyspace != keyspace) continue;
        s->due = ap_shard_others(s);
        s->periodic_ns = 1; /* also a shard without other members has tombstones */
    }
}

void quorum_repair_start(struct request *r)
{
    struct ap *ap = r->w->ap;
    uint64_t keyspace;
    bool starts = r->body.arg_count > 1;
    if (ap == NULL || !kv_parse_u64(r->body.args[0], &keyspace) || keyspace == 0 || keyspace > UINT32_MAX ||
        (starts && !kv_slice_eq(r->body.args[1], kv_str("START")))) {
        request_fail(r, KV_BAD_ARGUMENT, "KVREPAIR keyspace-id [START]");
        return;
    }
    if (starts) repair_now(ap, (uint32_t)keyspace);
    struct progress p = progress_of(ap, (uint32_t)keyspace);
    struct kv_buf json = {0}, value = {0};
    kv_buf_printf(&json,
                  "{\"pending\":%" PRIu64 ",\"blocked\":%" PRIu64 ",\"hints\":%" PRIu64 ",\"repaired\":%" PRIu64
                  ",\"handed_off\":%" PRIu64 "}",
                  p.pending, p.blocked, p.hints, ap->stats.repaired, ap->stats.handed_off);
    resp_put_bulk(&value, kv_buf_slice(&json));
    request_finish(r,
                   &(struct kv_reply){.applied = KV_APPLIED_YES, .node = r->w->node_id, .value = kv_buf_slice(&value)});
    kv_buf_free(&json);
    kv_buf_free(&value);
}
