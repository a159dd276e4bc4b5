#include "server/replica/reshape/recheck.h"

#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/cluster/nodes.h"
#include "server/replica/group/group.h"
#include "server/replica/group/rollback.h"
#include "server/replica/reshape/leave.h"
#include "server/replica/reshape/ownership_ask.h"
#include "server/replica/reshape/state.h"

enum { ASK_MS = 500, AGAIN_MS = 100 };

bool recheck_holds(const struct group *g)
{
    if (g->lead_index != 0 || !descriptor_votes_only_on(&g->descriptor, g->w->node_id)) return false;
    if (g->state != REPLICA_MEMBER) return true;
    return !g->reshape->is_rechecked && g->id != KV_PARTITION_SYSTEM && !nodes_are_one(g->w);
}

static void release(struct group *g)
{
    g->reshape->is_rechecked = true;
    map_tell(g);
}

static void reclaim(struct group *g, const struct kv_key *key, const struct descriptor *row, bool is_kept)
{
    char id[21], epoch[21], next[21];
    struct kv_slice args[] = {kv_key_slice(key), kv_slice(id, kv_format_i64(row->id, id)),
                              kv_slice(epoch, kv_format_i64(is_kept ? row->range_epoch + 1 : 0, epoch)),
                              kv_slice(next, kv_format_i64(row->replica_next, next))};
    uint64_t index;
    (void)group_propose_own(g, &(struct command){.op = KV_OP_RECLAIM, .args = args, .arg_count = 4}, &index);
}

static void end(struct group *g, const struct descriptor *row)
{
    struct evidence moved = {.kind = EVIDENCE_DESCRIPTOR, .descriptor = row};
    struct evidence merged = {.kind = EVIDENCE_LATER_OWNER, .range_epoch = row->range_epoch};
    g->reshape->is_rechecked = true;
    leave_learn(g->w, g->id, row->id == g->id ? &moved : &merged);
    if (g->state == REPLICA_MEMBER) group_corrupt(g, "it is a copy from before it had other voters", g->applied);
}

/* The other voter has every committed entry, and cannot be elected without this one. */
static bool is_one_of_two(const struct group *g, const struct descriptor *row)
{
    uint32_t voters = 0;
    for (uint32_t i = 0; i < row->replica_count; i++) voters += row->replicas[i].role != DESCRIPTOR_LEARNER;
    return row->id == g->id && voters == 2 && !descriptor_excludes(row, g->replica);
}

/* A frozen replica waits for its left side, which may have the merge in its log. */
static void follow(struct group *g, const struct descriptor *row)
{
    const struct descriptor *own = &g->descriptor;
    bool is_kept = descriptor_votes_only_on(row, g->w->node_id);
    bool has_first = kv_slice_cmp(kv_key_slice(&row->from), kv_key_slice(&own->from)) <= 0;
    bool has_last =
        row->to.size == 0 || (own->to.size != 0 && kv_slice_cmp(kv_key_slice(&row->to), kv_key_slice(&own->to)) >= 0);
    if (!is_kept && !has_last) return; /* the keys behind it have yet to get their row */
    if (!is_kept && has_first) end(g, row);
    else if (own->frozen_merge != 0) return;
    else if (has_first) reclaim(g, &own->from, row, true);
    else if (!is_kept || worker_life(g->w, row->id).state == REPLICA_NONE) reclaim(g, &row->from, row, is_kept);
}

/* The row may be no later than the end of its log, which commits only behind an entry of its own term. */
static void take_later(struct group *g, const struct descriptor *row)
{
    uint64_t index, now_ns = env_now_ns(g->w->env);
    if (is_one_of_two(g, row) && raft_stand_down(g->raft, now_ns)) {
        rollback_report(g, "partition 0 lists a second voter", "it follows that one");
        g->reshape->is_rechecked = true;
        group_touch(g);
    } else if (g->applied == log_last(store_log(g->w->store), g->id)) {
        follow(g, row);
    } else {
        (void)group_propose_noop(g, &index);
    }
    g->reshape->ask_ns = now_ns + KV_MS(AGAIN_MS);
}

static bool is_at_rest(const struct group *g)
{
    return group_leads(g) && g->applied == g->apply_to && g->staged == NULL && g->appends_open == 0;
}

static void answered(struct request *r, const struct kv_reply *reply)
{
    struct kv_slice value = reply->value;
    struct resp_value pair, asked, later;
    struct descriptor d;
    if (reply->err != KV_OK || resp_next(&value, SIZE_MAX, &pair) != KV_OK ||
        resp_next(&value, SIZE_MAX, &asked) != KV_OK || resp_next(&value, SIZE_MAX, &later) != KV_OK ||
        descriptor_decode(asked.text, &d) != KV_OK)
        return;
    struct group *g = worker_group(r->w, d.id);
    if (g == NULL || g->dead || g->state != REPLICA_MEMBER || !recheck_holds(g) || !is_at_rest(g)) return;
    if (descriptor_epochs(&d) != descriptor_epochs(&g->descriptor) ||
        !kv_slice_eq(kv_key_slice(&d.to), kv_key_slice(&g->descriptor.to)))
        return;
    if (later.text.size == 0) release(g);
    else if (descriptor_decode(later.text, &d) == KV_OK) take_later(g, &d);
}

void recheck_tick(struct group *g, uint64_t now_ns)
{
    struct group_reshape *own = g->reshape;
    if (group_has_caught_up(g)) own->is_rechecked = true;
    if (own->is_rechecked || !group_leads(g) || !recheck_holds(g)) return;
    if (is_at_rest(g) && now_ns >= own->ask_ns) {
        own->ask_ns = now_ns + KV_MS(ASK_MS);
        struct ownership_ask ask = {
            .verb = OWNERSHIP_GET, .descriptor = &g->descriptor, .deadline_ms = ASK_MS, .done = answered};
        (void)ownership_ask(g->w, &ask);
    }
}
