#include "server/cluster/keyspaces.h"
#include "server/commands/txn/txn_batch.h"
#include "server/commands/txn/txn_step.h"
#include "server/pubsub/changes_impl.h"
#include "server/replica/group/apply.h"

/* Records what an entry changed, before the store takes it. The replica that proposed the entry does so, even if it no
 * longer leads, so a handover neither loses nor repeats a record. One that crashed records nothing on replay; the first
 * entry of the next leader flushes caches instead. */

/* The commands that fill a restore's hidden keyspace change no key that a client can see. */
static bool is_recorded_here(const struct group *g, uint64_t term)
{
    return term == g->lead_term && g->id != KV_PARTITION_SYSTEM && g->descriptor.hold % HOLD_STATES != HOLD_FILLING;
}

struct exec_events *changes_events(struct group *g, uint64_t term)
{
    if (!changes_are_wanted(g->w, CHANGES_EVENTS) || !is_recorded_here(g, term)) return NULL;
    events_clear(&g->w->changes->events);
    return &g->w->changes->events;
}

static void record(const struct applying *a, enum change_kind kind, struct kv_slice data)
{
    const struct group *g = a->g;
    uint32_t place = kind == CHANGE_EVENT ? keyspaces_database(g->w, g->descriptor.keyspace) : g->id;
    changes_record(g->w, &(struct change_record){kind, g->descriptor.keyspace, place, a->index, data});
}

static void record_event(const struct applying *a, const struct event *e)
{
    struct kv_buf *bytes = &a->g->w->changes->event;
    kv_buf_clear(bytes);
    events_put(bytes, e);
    if (!bytes->failed) record(a, CHANGE_EVENT, kv_buf_slice(bytes));
}

/* False: there is none, or it is a placeholder. */
static bool old_value(const struct applying *a, struct kv_slice key, const struct store_op *earlier, struct value *out)
{
    struct kv_slice row = earlier != NULL ? earlier->row.value : kv_slice(NULL, 0);
    bool is_stored = earlier != NULL ? earlier->kind == STORE_PUT
                                     : store_get(a->g->w->store, STORE_DATA, key, kv_slice(NULL, 0), &row) == KV_OK;
    return is_stored && value_read(key, row, out) == KV_OK && (out->flags & VALUE_FLAG_PLACEHOLDER) == 0;
}

/* A transaction that found a key alive may commit a new value after the old deadline. */
static uint64_t write_clock_ms(const struct applying *a, struct kv_slice key)
{
    struct store_row row = {.class = STORE_LOCKS, .key = key};
    struct txn_lock lock;
    struct txn_batch_header batch;
    if (a->command->op == KV_OP_TXBATCH && txn_batch_header_parse(a->command->args[TXN_BATCH_HEADER], &batch))
        return batch.clock_ms;
    bool is_locked = txn_is_step(a->command->op) &&
                     store_get(a->g->w->store, STORE_LOCKS, key, kv_slice(NULL, 0), &row.value) == KV_OK &&
                     txn_lock_parse(&row, &lock);
    return is_locked ? lock.since_ms : a->g->clock_ms;
}

/* `expired` and `new` follow from the rows, whichever command or transaction removes or replaces them. */
static void record_row(const struct applying *a, const struct store_op *op, const struct store_op *earlier)
{
    const struct group *g = a->g;
    struct value new = {0}, old = {0};
    if (op->kind == STORE_PUT) value_peek(op->row.value, &new);
    bool exists = op->kind == STORE_PUT && (new.flags &VALUE_FLAG_PLACEHOLDER) == 0;
    bool existed = (!exists || a->x->events != NULL) && old_value(a, op->row.key, earlier, &old);
    if (!exists && !existed) return;
    struct kv_slice key = value_user_key(g->rule.kind, op->row.key, exists ? &new : &old);
    record(a, CHANGE_KEY, key);
    if (a->x->events == NULL) return;
    bool has_expired = existed && old.expire_ms != 0 && old.expire_ms <= g->clock_ms &&
                       (!exists || old.expire_ms <= write_clock_ms(a, op->row.key));
    bool has_lost_fields = has_expired && value_own_expire_ms(&old) != old.expire_ms;
    if (has_expired) record_event(a, &(struct event){'x', kv_str(has_lost_fields ? "hexpired" : "expired"), key});
    if (has_lost_fields) record_event(a, &(struct event){'g', kv_str("del"), key});
    if (exists && (!existed || has_expired)) record_event(a, &(struct event){'n', kv_str("new"), key});
}

void changes_observe(const struct applying *a)
{
    const struct group *g = a->g;
    const struct exec *x = a->x;
    if (!changes_are_wanted(g->w, CHANGES_EVENTS | CHANGES_KEYS) || !is_recorded_here(g, a->term)) return;
    struct kv_map latest = {0};
    bool flushes = a->index == g->lead_index || g->descriptor.range_epoch != a->range_epoch_before;
    flushes |= a->command->op == KV_OP_ARCHIVELOAD && hold_is_retired(g->descriptor.hold);
    for (uint32_t i = 0; i < x->op_count; i++) {
        if (x->ops[i].row.class != STORE_DATA || a->is_upkeep) continue;
        if (x->ops[i].kind == STORE_DELETE_RANGE) flushes = true;
        else record_row(a, &x->ops[i], apply_earlier_change(a, &latest, &x->ops[i]));
    }
    kv_map_free(&latest);
    if (flushes && !MUTANT(tracking_never_flushes)) record(a, CHANGE_FLUSH, kv_str(""));
    if (x->events == NULL || x->op_count == 0 || x->refused != KV_OK || x->reply->failed) return;
    struct kv_slice events = kv_buf_slice(&x->events->list);
    for (struct event e; events_next(&events, &e);) record_event(a, &e);
}
