#include "server/protocol/admin/compact.h"

#include <inttypes.h>

#include "client/base/json.h"
#include "server/core/members.h"
#include "server/request/node_command.h"

/* Replicas lose their rows at the same time, and would all compact at once. So time is cut into slots by the wall
 * clock, and each node may begin only in the first half of its own, and only while no heartbeat tells of another
 * compaction. This needs no coordinator. If two overlap after all, that costs only speed: a node serves throughout. */
enum { SLOT_MS = 10000 };

bool compact_is_own_turn(const struct worker *w)
{
    uint64_t count = 0, rank = 0, now_ms = env_wall_ms(w->env);
    const struct nodes_entry *n;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) {
        if (peer_is_compacting(w->peers, n->id)) return false;
        count += n->state != KV_NODE_REMOVED;
        rank += n->state != KV_NODE_REMOVED && n->id < w->node_id;
    }
    return count <= 1 || (now_ms / SLOT_MS % count == rank && now_ms % SLOT_MS < SLOT_MS / 2);
}

static void begin(struct worker *w, const char *why)
{
    struct store_stats stats;
    store_stats(w->store, &stats);
    JOURNAL(w->journal, store, INFO, "compaction", "why=%s file_bytes=%" PRIu64, why, stats.checkpoint_bytes);
    store_compact(w->store);
    worker_turn(w);
}

void compact_tick(struct worker *w)
{
    if (store_wants_compaction(w->store) && !w->stopping && compact_is_own_turn(w)) begin(w, "mostly-free");
}

void compact_fill_beat(const struct worker *w, struct peer_beat *beat)
{
    struct store_compaction c;
    store_compaction(w->store, &c);
    beat->compacting = c.is_running;
}

void compact_start(struct request *r)
{
    struct worker *w = r->w;
    if (!request_check_reserved(r)) return;
    if (r->body.arg_count > 1 && !kv_slice_eq(r->body.args[1], kv_str("START"))) {
        request_fail(r, KV_BAD_ARGUMENT, "KVCOMPACT 0 [START]");
        return;
    }
    if (r->body.arg_count > 1) begin(w, "asked");
    struct store_stats stats;
    struct store_compaction c;
    struct kv_buf json = {0};
    store_stats(w->store, &stats);
    store_compaction(w->store, &c);
    struct kv_json j = kv_json_writer(&json);
    kv_json_object(&j, NULL);
    kv_json_bool(&j, "running", c.is_running);
    kv_json_str(&j, "error", c.err == KV_OK ? "" : disk_error_text(c.err));
    kv_json_u64(&j, "compactions", stats.compactions);
    kv_json_u64(&j, "file_bytes", stats.checkpoint_bytes);
    kv_json_u64(&j, "used_bytes", c.used_bytes);
    kv_json_u64(&j, "copied_bytes", c.copied_bytes);
    kv_json_object_end(&j);
    request_finish_bulk(r, &json);
    kv_buf_free(&json);
}
