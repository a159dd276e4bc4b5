#include "client/base/json.h"
#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/ap/ap.h"
#include "server/cluster/keyspaces.h"
#include "server/request/request.h"

/* What kvctl status and kvctl repair ask of a node. */

const struct quorum_stats *quorum_stats(const struct worker *w)
{
    return w->ap->layout.count == 0 ? NULL : &w->ap->stats;
}

struct progress {
    uint64_t pending, blocked; /* partitions with repair work; of those, the ones that cannot go on */
    uint64_t hints;
    uint64_t owned; /* partitions of which this node takes itself for a member */
    const char *failure; /* of one blocked partition, unless all wait for an unreachable node */
    uint32_t failed_node;
};

/* What more passes would not mend; NULL: nothing. */
static const char *failure_of(const struct ap *ap, const struct ap_shard *s, uint32_t *node)
{
    *node = s->refusal != KV_OK ? s->refused_by : ap->w->node_id;
    if (ap_copies_best(ap, s, 0) == AP_COPY_NONE) return "knows of a partition that is lost";
    if (s->refusal == KV_TOO_BIG) return "cannot merge a row that would be too large";
    if (s->refusal == KV_NO_SPACE) return "has a full disk";
    if (s->refusal != KV_OK) return "cannot store rows";
    if (s->needs != 0 && ap_table_room(&ap->table, false) == KV_NO_SPACE) return "has a full disk";
    if (s->needs == 0 && ap_summary_has_rot(&ap->table.summary, ap_shard_range(s)))
        return "has a corrupt row that no other owner has replaced";
    return ap_shard_is_whole(&ap->layout, s) ? NULL : "knows only a part of a split";
}

static bool knows_all_partitions(const struct ap *ap, uint32_t keyspace)
{
    const struct kv_keyspace *k = keyspaces_find(ap->w, keyspace);
    struct kv_key start, end;
    if (k == NULL) return false;
    kv_key_start(k->kind, k->id, &start);
    kv_key_end(k->kind, k->id, &end);
    for (struct kv_slice at = kv_key_slice(&start); kv_slice_cmp(at, kv_key_slice(&end)) < 0;)
        if (ap_layout_find(&ap->layout, at, &at) == NULL) return false;
    return true;
}

static struct progress progress_of(const struct ap *ap, uint32_t keyspace) /* 0: all */
{
    struct progress p = {.pending = !ap->is_loaded && ap->layout.count > 0};
    uint32_t cursor = 0, node;
    if (keyspace != 0 && !knows_all_partitions(ap, keyspace)) {
        p.pending++;
        p.blocked++;
        p.failure = "does not know all partitions of the keyspace";
        p.failed_node = ap->w->node_id;
    }
    for (const struct ap_shard *s; (s = ap_layout_next(&ap->layout, &cursor)) != NULL;) {
        if (keyspace != 0 && s->descriptor.keyspace != keyspace) continue;
        uint32_t waits_for = s->needs | s->due;
        const char *failure = failure_of(ap, s, &node);
        bool is_active = ap_repair_is_awaited(ap, s) || !s->is_counted || ap_sync_reachable(ap, s, waits_for) != 0;
        bool is_blocked = failure != NULL || (!is_active && waits_for != 0);
        p.pending += is_active || is_blocked;
        p.blocked += is_blocked;
        p.hints += s->hints;
        p.owned += s->self >= 0;
        if (failure == NULL) continue;
        p.failure = failure;
        p.failed_node = node;
    }
    return p;
}

struct quorum_status quorum_status(const struct worker *w)
{
    const struct quorum_stats *stats = quorum_stats(w);
    if (stats == NULL) return (struct quorum_status){0};
    struct progress p = progress_of(w->ap, 0);
    struct quorum_status s = {.has_partitions = true, .stats = *stats, .pending = p.pending, .owned = p.owned};
    s.stats.is_counting = stats->is_counting || !w->ap->is_loaded;
    return s;
}

static void repair_now(struct ap *ap, uint32_t keyspace, bool is_full)
{
    uint32_t cursor = 0;
    for (struct ap_shard *s; (s = ap_layout_next(&ap->layout, &cursor)) != NULL;) {
        if (s->descriptor.keyspace != keyspace) continue;
        s->due = ap_shard_others(s);
        s->refusal = KV_OK;
        if (is_full) s->full_due_stamp = ap_stamp(ap);
    }
}

void quorum_repair_start(struct request *r)
{
    struct ap *ap = r->w->ap;
    uint64_t keyspace;
    bool starts = r->body.arg_count > 1, is_full = starts && kv_slice_eq(r->body.args[1], kv_str("FULL"));
    if (!kv_parse_u64(r->body.args[0], &keyspace) || keyspace == 0 || keyspace > UINT32_MAX ||
        (starts && !is_full && !kv_slice_eq(r->body.args[1], kv_str("START")))) {
        request_fail(r, KV_BAD_ARGUMENT, "KVREPAIR keyspace-id [START | FULL]");
        return;
    }
    if (starts) repair_now(ap, (uint32_t)keyspace, is_full);
    struct progress p = progress_of(ap, (uint32_t)keyspace);
    struct kv_buf json = {0}, value = {0};
    struct kv_json j = kv_json_writer(&json);
    kv_json_object(&j, NULL);
    kv_json_u64(&j, "pending", p.pending);
    kv_json_u64(&j, "blocked", p.blocked);
    kv_json_u64(&j, "hints", p.hints);
    kv_json_u64(&j, "repaired", ap->stats.repaired);
    kv_json_u64(&j, "handed_off", ap->stats.handed_off);
    if (p.failure != NULL) kv_json_format(&j, "failure", "node %u %s", p.failed_node, p.failure);
    kv_json_object_end(&j);
    resp_put_bulk(&value, kv_buf_slice(&json));
    struct kv_reply reply = {.applied = KV_APPLIED_YES, .node = r->w->node_id, .value = kv_buf_slice(&value)};
    if (json.failed || value.failed) request_fail(r, json.has_bug ? KV_INTERNAL : KV_NO_MEMORY, NULL);
    else request_conclude(r, &reply);
    kv_buf_free(&json);
    kv_buf_free(&value);
}
