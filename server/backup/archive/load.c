#include "client/wire/resp.h"
#include "server/backup/archive/archive.h"
#include "server/commands/bulk/archive_load.h"
#include "server/commands/exec_command.h"
#include "server/keys/feed/wakeups.h"
#include "server/txn/locks/locks.h"
#include "storage/store/store_iterator.h"

enum { READS_WAIT_MS = 1000, PAGE_ROWS = 2048, PAGE_BYTES = 512 << 10 };

/* Votes guard no key, and a partition under load always has some. */
static bool has_locks(struct group *g)
{
    uint32_t cursor = 0;
    for (const struct lock *lock = NULL; (lock = locks_next(g, &cursor, lock)) != NULL;)
        if (!lock_is_vote(lock)) return true;
    return false;
}

static bool has_rows(struct group *g, struct exec *x)
{
    struct kv_range range = {kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)};
    struct store_row row;
    enum kv_err err = store_first(g->w->store, STORE_DATA, range, STORE_ASCENDING, &row);
    if (err != KV_OK && err != KV_NOT_FOUND) x->failed = err;
    return err == KV_OK;
}

/* Gives the first keys of `range` the version of this entry. True: *next is where to go on. */
static bool versions_renew(struct applying *a, struct kv_range range, struct kv_key *next)
{
    struct store_iterator it;
    struct store_row row;
    struct value v;
    enum kv_err err;
    store_iterator_open(&it, a->g->w->store, STORE_DATA, range, STORE_ASCENDING);
    for (uint64_t rows = 0, bytes = 0; (err = store_iterator_next(&it, &row)) == KV_OK; rows++) {
        if (rows == PAGE_ROWS || bytes >= PAGE_BYTES || !exec_found(a->x, value_read(row.key, row.value, &v))) break;
        uint8_t *copy = exec_add_change(a->x, STORE_PUT, STORE_DATA, row.key, row.value.size);
        if (copy == nullptr) break;
        memcpy(copy, row.value.data, row.value.size);
        v.version_epoch = descriptor_version_epoch(&a->g->descriptor);
        v.version_index = a->index;
        value_header_write(row.key, &v, copy);
        bytes += row.key.size + row.value.size;
    }
    if (err != KV_OK && err != KV_NOT_FOUND) a->x->failed = err;
    if (err == KV_OK) {
        assert(row.key.size <= sizeof next->bytes);
        next->size = (uint16_t)row.key.size;
        memcpy(next->bytes, row.key.data, row.key.size);
    }
    store_iterator_close(&it);
    return err == KV_OK;
}

void archive_load(struct applying *a)
{
    struct group *g = a->g;
    struct descriptor *d = &g->descriptor;
    struct archive_load load;
    struct kv_key next;
    struct entry e = {.descriptor = d, .command = a->command, .index = a->index, .x = a->x, .reply = &a->reply};
    if (!archive_load_run(&e, has_locks(g), &load)) return;
    if ((load.task == LOAD_FLUSHES || load.task == LOAD_LISTS) && d->feed_ms == 0) {
        apply_refuse(a, KV_BUSY, "the partition has not heard of the change feed yet");
        return;
    }
    bool is_repeated = load.hold == d->hold;
    a->is_replay = hold_is_of_restore(d->hold) || hold_is_of_restore(load.hold);
    if (load.hold % HOLD_STATES != d->hold % HOLD_STATES) map_tell(g);
    if (load.hold % HOLD_STATES == HOLD_LOADING && !group_hides_rows(g) && archive_is_standby(g->w))
        g->hidden_until_ns = env_now_ns(g->w->env) + KV_MS(READS_WAIT_MS);
    d->hold = load.hold;
    d->version_base = load.version_base;
    apply_store_descriptor(g, d);
    if (hold_is_retired(d->hold)) wakeups_wake(g->w, wakeups_topic_of_feed(g->id));
    if (load.task == LOAD_RENEWS && versions_renew(a, load.range, &next)) load.range.to = kv_key_slice(&next);
    if (load.task == LOAD_FLUSHES) feed_listing_begin(a);
    if (load.task == LOAD_LISTS && feed_listing_add(a, load.range, is_repeated, &next))
        load.range.to = kv_key_slice(&next);
    exec_seal(a->x);
    if (load.is_of_exchange) resp_put_array(a->x->reply, 2);
    resp_put_bulk(a->x->reply, load.range.to);
    if (load.is_of_exchange) resp_put_integer(a->x->reply, d->hold % HOLD_STATES == HOLD_LOADING || has_rows(g, a->x));
    a->reply.value = kv_buf_slice(a->x->reply);
}
