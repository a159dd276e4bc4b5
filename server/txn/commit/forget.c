#include "server/txn/commit/forget.h"

#include <stdlib.h>

constexpr uint64_t GATHER_MS = 20;
constexpr uint32_t VOTES_MAX = 2048;

/* These are the votes of one keyspace that are deleted together. */
struct forgetting {
    struct txn_driver driver;
    struct kv_buf items;
    uint32_t count;
};

static void close_list(struct forgetting *f)
{
    struct kv_map *open = &f->driver.w->txn->forgetting;
    if (kv_map_get(open, f->driver.keyspace) == f) (void)kv_map_remove(open, f->driver.keyspace);
}

static void phase_ended(struct txn_driver *d, enum kv_err)
{
    struct forgetting *f = container_of(d, struct forgetting, driver);
    if (d->retry_ns != 0 && d->slot_count == 0) return; /* The list is still gathering votes. */
    close_list(f);
    if (d->slot_count > 0 || f->items.failed || !txn_driver_take_items(d, kv_buf_slice(&f->items))) {
        txn_driver_end(d);
        return;
    }
    txn_driver_sort(d, 0);
    txn_driver_begin_cleanup(d, TXN_FORGET, 0, d->slot_count);
}

static void destroy(struct txn_driver *d)
{
    struct forgetting *f = container_of(d, struct forgetting, driver);
    close_list(f);
    kv_buf_free(&f->items);
    free(d->slots);
    free(f);
}

/* Returns NULL if memory is short. */
static struct forgetting *open_list(struct worker *w, uint32_t keyspace)
{
    static const struct txn_driver_ops ops = {.phase_ended = phase_ended, .destroy = destroy};
    struct forgetting *f = kv_map_get(&w->txn->forgetting, keyspace);
    if (f != NULL && f->count < VOTES_MAX) return f;
    f = calloc(1, sizeof *f);
    if (f == NULL || !kv_map_put(&w->txn->forgetting, keyspace, f)) {
        free(f);
        return NULL;
    }
    f->driver = (struct txn_driver){.ops = &ops, .w = w, .keyspace = keyspace, .header.flags = TXN_STEP_VOTE};
    txn_driver_begin_cleanup(&f->driver, TXN_FORGET, 0, 0);
    txn_driver_defer(&f->driver, worker_event_now_ns(w) + KV_MS(GATHER_MS));
    return f;
}

void txn_forget_votes(const struct txn_driver *finished)
{
    struct forgetting *f = open_list(finished->w, finished->keyspace);
    for (uint32_t i = 0; f != NULL && i < finished->slot_count; i++) {
        const struct txn_slot *slot = &finished->slots[i];
        if (slot->is_vote)
            txn_item_put(&f->items, &(struct txn_item){.key = slot->item.key, .grant = slot->item.grant});
        f->count += slot->is_vote;
    }
}
