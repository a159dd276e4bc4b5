#include "server/txn/commit/recent.h"

#include <stdlib.h>

#include "client/base/hash.h"
#include "server/commands/collection/element_shape.h"
#include "server/request/request.h"
#include "server/txn/commit/state.h"
#include "server/txn/locks/locks.h"

constexpr size_t RECENT_BYTES_MAX = 8 << 20;
constexpr uint64_t RECENT_MS_MAX = 1000;

struct txn_basis txn_basis_of(struct kv_slice row)
{
    struct txn_basis basis = {.exists = row.size >= VALUE_HEADER_BYTES};
    struct value v;
    if (!basis.exists) return basis;
    memcpy(basis.header, row.data, sizeof basis.header);
    value_peek(row, &v);
    basis.has_rows = head_has_rows(&v);
    return basis;
}

struct group *txn_local_replica(struct worker *w, struct kv_slice key)
{
    const struct partition *p = request_partition(w, key);
    struct group *g = p != NULL && map_serves(p) ? group_of(p) : NULL;
    if (g == NULL || !group_is_running(g) || g->rowless || g->is_quarantined || g->state == REPLICA_REMOVED)
        return NULL;
    struct kv_range range = {kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)};
    return !hold_is_on(g->descriptor.hold) && kv_range_has(range, key) ? g : NULL;
}

static bool is_applied(struct group *g, const struct txn_recent_write *write)
{
    struct kv_version applied = {descriptor_version_epoch(&g->descriptor), g->applied};
    if (kv_version_cmp(write->grant, applied) > 0) return false;
    const struct lock *lock = g->is_unlocked ? NULL : locks_find(g, write->key);
    return lock == NULL || !txn_id_same_attempt(&lock->id, &write->id);
}

static size_t bytes_of(const struct txn_recent_write *write)
{
    return sizeof *write + write->key.size + write->effects.size;
}

static void drop_first(struct txn_recent *r)
{
    struct txn_recent_write *write = r->first;
    assert(write->older == NULL);
    if (write->newer != NULL) write->newer->older = NULL;
    else (void)kv_map_remove(&r->newest, kv_hash64(write->key, 0));
    r->first = write->next;
    r->size_bytes -= bytes_of(write);
    free(write);
}

void txn_recent_trim(struct worker *w)
{
    struct txn_recent *r = &w->txn->recent;
    while (r->first != NULL) {
        struct group *g = txn_local_replica(w, r->first->key);
        bool is_old = worker_event_now_ns(w) >= r->first->added_ns + KV_MS(RECENT_MS_MAX);
        if (g != NULL && !is_old && r->size_bytes <= RECENT_BYTES_MAX && !is_applied(g, r->first)) return;
        drop_first(r);
    }
}

void txn_recent_add(struct worker *w, const struct txn_recent_write *write)
{
    struct txn_recent *r = &w->txn->recent;
    uint64_t hash = kv_hash64(write->key, 0);
    bool is_useful = r->size_bytes + bytes_of(write) <= RECENT_BYTES_MAX && txn_local_replica(w, write->key) != NULL;
    struct txn_recent_write *copy = is_useful ? malloc(bytes_of(write)) : NULL;
    if (copy == NULL) return;
    *copy = *write;
    copy->older = kv_map_get(&r->newest, hash);
    if (!kv_map_put(&r->newest, hash, copy)) {
        free(copy);
        return;
    }
    copy->effects.data = memcpy(copy->bytes, write->effects.data, write->effects.size);
    copy->key.data = memcpy(copy->bytes + write->effects.size, write->key.data, write->key.size);
    copy->newer = copy->next = NULL;
    copy->added_ns = worker_event_now_ns(w);
    if (copy->older != NULL) copy->older->newer = copy;
    *(r->first == NULL ? &r->first : &r->last->next) = copy;
    r->last = copy;
    r->size_bytes += bytes_of(copy);
}

static struct txn_recent_write *first_unapplied(struct group *g, struct kv_slice key)
{
    struct txn_recent_write *first = NULL;
    for (struct txn_recent_write *at = kv_map_get(&g->w->txn->recent.newest, kv_hash64(key, 0)); at != NULL;
         at = at->older) {
        if (!kv_slice_eq(at->key, key)) continue;
        if (is_applied(g, at)) break;
        first = at;
    }
    return first;
}

const struct txn_recent_write *txn_recent_next(struct group *g, struct kv_slice key,
                                               const struct txn_recent_write *previous)
{
    struct txn_recent_write *write = previous == NULL ? first_unapplied(g, key) : previous->newer;
    while (write != NULL && !kv_slice_eq(write->key, key)) write = write->newer;
    if (write == NULL || write->is_stamped) return write;
    txn_effects_stamp(write->bytes, write->effects.size, write->grant);
    write->is_stamped = true;
    return write;
}

void txn_recent_free(struct txn_recent *r)
{
    while (r->first != NULL) drop_first(r);
    kv_map_free(&r->newest);
}
