#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer_codec.h"
#include "server/commands/txn/txn_plan.h"
#include "server/replica/group/group.h"
#include "server/request/request.h"

/* Leaders see a two-phase batch only as a few steps, and see nothing of one that passes over their partition. So the
 * node that coordinates a transaction of an adaptive keyspace counts it, and sends its counts once a second.
 * (1) A count belongs to the boundary at which its partition begins. That stays for as long as the partition does.
 * (2) A transaction adds one behind its first partition and takes it away behind its last, so counting takes constant
 *     time. A merge between a count and its sending falsifies the counts of that second only. */
enum {
    STEP_MS = 900,   /* the coordinator plans once a second, and sometimes in between */
    SILENT_MS = 3000 /* without counts for so long, the rates are zero */
};

static struct partition *partition_at(const struct worker *w, uint32_t keyspace, uint16_t slot)
{
    struct kv_key key;
    kv_key_slot_start(keyspace, slot, &key);
    return request_partition(w, kv_key_slice(&key));
}

void load_count_coordinated(struct worker *w, enum kv_key_kind kind, const struct txn_plan *plan,
                            struct slot_span found)
{
    if (plan->key_count == 0) return;
    struct kv_slice low = plan->keys[0].key, high = plan->keys[plan->key_count - 1].key;
    if (kind != KV_KEY_HASH) {
        w->replicas->loads.crossed += request_partition(w, low) != request_partition(w, high);
        return;
    }
    uint32_t keyspace = kv_key_keyspace(low);
    struct slot_span span = txn_plan_span(plan, found);
    if (!slot_span_is_wide(span)) return;
    struct partition *first = partition_at(w, keyspace, span.first), *last = partition_at(w, keyspace, span.end - 1);
    w->replicas->loads.crossed += first != last;
    if (first == NULL || last == NULL || !keyspaces_is_adaptive(w, keyspace)) return;
    first->crossings.leaving++; /* (2) */
    last->crossings.leaving--;
    first->crossings.staying += first == last;
    w->replicas->loads.has_coordinated = true;
}

void load_tell_coordinated(struct worker *w)
{
    if (!w->replicas->loads.has_coordinated) return;
    w->replicas->loads.has_coordinated = false;
    if (w->map->is_stale) map_settle(w);
    struct partition *p;
    int64_t across = 0;
    for (uint32_t i = 0, keyspace = KV_KEYSPACE_SYSTEM; (p = map_at(w, i)) != NULL; i++) {
        struct load_crossings *c = &p->crossings;
        if (p->keyspace != keyspace) across = 0;
        keyspace = p->keyspace;
        struct peer_load l = {.group = p->id,
                              .range_epoch = p->range_epoch,
                              .is_of_coordinated = true,
                              .across = across > 0 ? (uint64_t)across : 0,
                              .inside = c->staying};
        if (l.across + l.inside > 0) load_report_send(w, &l);
        across += c->leaving;
        c->leaving = 0;
        c->staying = 0;
    }
}

static void rate_step(struct load_tally *t, double seconds, bool is_silent)
{
    t->rate = is_silent ? 0 : (t->rate + (double)t->count / seconds) / 2;
    t->count = 0;
}

void load_crossings_step(struct partition *p, uint64_t now_ns)
{
    struct load_crossings *c = &p->crossings;
    if (now_ns < c->stepped_ns + KV_MS(STEP_MS)) return;
    bool was_away = now_ns > c->stepped_ns + KV_MS(SILENT_MS); /* another node has been the coordinator */
    bool is_silent = was_away || now_ns > c->told_ns + KV_MS(SILENT_MS);
    double seconds = (double)(now_ns - c->stepped_ns) / 1e9;
    rate_step(&c->across, seconds, is_silent);
    rate_step(&c->inside, seconds, is_silent);
    c->stepped_ns = now_ns;
}
