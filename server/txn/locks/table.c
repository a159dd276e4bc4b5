#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/wire/resp.h"
#include "server/request/request.h"
#include "server/txn/locks/locks.h"
#include "storage/store/store_iterator.h"

/* Every replica keeps the table, because apply refuses writes to locked keys. Running out of memory here aborts the
 * process, as it does elsewhere in the middle of an entry: the log replays exactly. */

static struct kv_range range_of(const struct group *g)
{
    return (struct kv_range){kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)};
}

static bool row_parse(struct group *g, const struct store_row *row, struct txn_lock *out)
{
    if (txn_lock_parse(row, out)) return true;
    group_corrupt(g, "a lock row is not what was written", g->applied);
    return false;
}

static void count_kind(struct group_locks *l, const struct lock *lock, uint32_t delta)
{
    if ((lock->flags & TXN_STEP_LONG) != 0) l->long_count += delta;
    if ((lock->flags & TXN_STEP_RESERVES) != 0) l->reserving_count += delta;
    if ((lock->flags & TXN_STEP_FLUSHES) != 0) l->flush_count += delta;
}

static void table_remove(struct group_locks *l, struct kv_slice key)
{
    uint64_t hash = kv_hash64(key, 0);
    struct lock *head = kv_map_remove(&l->table, hash), **link = &head;
    while (*link != NULL && !kv_slice_eq((*link)->key, key)) link = &(*link)->chain;
    struct lock *lock = *link;
    if (lock != NULL) {
        *link = lock->chain;
        count_kind(l, lock, UINT32_MAX);
        kv_list_remove(&lock->among_primaries);
        free(lock);
    }
    if (head != NULL && !kv_map_put(&l->table, hash, head)) abort();
}

static void table_add(struct group *g, const struct store_row *row)
{
    struct txn_lock stored;
    if (!row_parse(g, row, &stored)) return;
    uint64_t hash = kv_hash64(row->key, 0);
    struct lock *lock = malloc(sizeof *lock + row->key.size);
    if (lock == NULL) abort();
    *lock = (struct lock){.chain = kv_map_get(&g->locks->table, hash),
                          .id = stored.step.id,
                          .index = g->applied,
                          .since_ns = worker_event_now_ns(g->w),
                          .due_ns = worker_event_now_ns(g->w) + KV_MS(stored.step.ttl_ms),
                          .ttl_ms = stored.step.ttl_ms,
                          .flags = stored.step.flags,
                          .node = stored.step.node,
                          .is_primary = kv_slice_eq(row->key, stored.step.primary),
                          .is_committed = txn_lock_is_committed(&stored),
                          .key = {lock->bytes, row->key.size}};
    count_kind(g->locks, lock, 1);
    if (lock->is_primary) kv_list_append(&g->locks->primaries, &lock->among_primaries);
    memcpy(lock->bytes, row->key.data, row->key.size);
    if (!kv_map_put(&g->locks->table, hash, lock)) abort();
    g->is_unlocked = false;
}

static void table_load(struct group *g)
{
    struct group_locks *l = g->locks;
    l->deletions.floor = deletions_moment(g->descriptor.range_epoch, g->applied);
    l->whole.changed_index = g->applied;
    l->is_loaded = l->has_changed = true;

    struct store_iterator rows;
    struct store_row row;
    enum kv_err err;
    store_iterator_open(&rows, g->w->store, STORE_LOCKS, range_of(g), STORE_ASCENDING);
    while ((err = store_iterator_next(&rows, &row)) == KV_OK) table_add(g, &row);
    store_iterator_close(&rows);
    if (err != KV_NOT_FOUND && !g->w->poisoned) worker_poison(g->w, err);
}

struct group_locks *locks_of(struct group *g)
{
    if (g->locks == NULL) {
        g->locks = calloc(1, sizeof *g->locks);
        if (g->locks == NULL) abort();
        g->locks->waiting_end = &g->locks->waiting;
        kv_list_init(&g->locks->primaries);
    }
    if (!g->locks->is_loaded) table_load(g);
    return g->locks;
}

void locks_reload(struct group *g)
{
    g->is_unlocked = false;
    if (g->locks == NULL) return;
    uint32_t cursor = 0;
    uint64_t hash;
    void *head;
    while (kv_map_next(&g->locks->table, &cursor, &hash, &head))
        for (struct lock *lock = head, *next; lock != NULL; lock = next) {
            next = lock->chain;
            free(lock);
        }
    kv_map_free(&g->locks->table);
    kv_list_init(&g->locks->primaries);
    g->locks->long_count = g->locks->reserving_count = g->locks->flush_count = 0;
    g->locks->is_loaded = false;
}

void locks_free(struct group *g)
{
    if (g->locks == NULL) return;
    locks_reload(g);
    locks_queue_free(g->locks);
    free(g->locks->turns);
    free(g->locks);
    g->locks = NULL;
}

static void observe(struct group *g, const struct store_op *op)
{
    struct group_locks *l = g->locks;
    if (l == NULL || !l->is_loaded) return;
    if (op->row.class == STORE_DATA && op->kind != STORE_PUT)
        deletions_note(&l->deletions, op, deletions_moment(g->descriptor.range_epoch, g->applied + 1));
    if (op->row.class != STORE_LOCKS) return;
    l->has_changed = true;
    if (op->kind == STORE_DELETE_RANGE) locks_reload(g);
    else table_remove(l, op->row.key);
    if (op->kind == STORE_PUT) table_add(g, &op->row);
}

void locks_observe(struct group *g, enum kv_op op, const struct store_op *ops, uint32_t count)
{
    bool changes_key = false;
    for (uint32_t i = 0; i < count; i++) {
        changes_key |= ops[i].row.class == STORE_DATA;
        if (ops[i].kind != STORE_PUT || ops[i].row.class == STORE_LOCKS) observe(g, &ops[i]);
    }
    if (changes_key && !locks_listings_ignore(op) && g->locks != NULL) g->locks->whole.changed_index = g->applied + 1;
}

struct lock *locks_find(struct group *g, struct kv_slice key)
{
    struct lock *lock = kv_map_get(&locks_of(g)->table, kv_hash64(key, 0));
    while (lock != NULL && !kv_slice_eq(lock->key, key)) lock = lock->chain;
    return lock;
}

bool locks_is_taken(struct group *g, uint64_t hash)
{
    for (const struct lock *lock = kv_map_get(&locks_of(g)->table, hash); lock != NULL; lock = lock->chain)
        if (!lock->is_committed) return true;
    return partition_is_locked(g);
}

/* A listing may pass the lock of a large command, as reads do. A flush would delete the rows that it has staged. */
bool locks_of_others_stop_listing(struct group *g, const struct txn_id *own)
{
    bool flushes = locks_of(g)->flush_count > 0;
    uint32_t cursor = 0;
    for (const struct lock *lock = NULL; (lock = locks_next(g, &cursor, lock)) != NULL;)
        if ((flushes ? lock_guards_key(lock) : lock_stops_reads(lock)) && !txn_id_same_attempt(&lock->id, own))
            return true;
    return false;
}

struct lock *locks_next(struct group *g, uint32_t *cursor, const struct lock *previous)
{
    if (previous != NULL && previous->chain != NULL) return previous->chain;
    uint64_t hash;
    void *head;
    return kv_map_next(&locks_of(g)->table, cursor, &hash, &head) ? head : NULL;
}

bool locks_read_row(struct group *g, const struct lock *lock, struct txn_lock *out)
{
    struct store_row row = {.class = STORE_LOCKS, .key = lock->key};
    return store_get(g->w->store, row.class, row.key, row.sub, &row.value) == KV_OK && row_parse(g, &row, out);
}

/* The user's key that a primary of its own is named after, and that it stands for in a list. Empty: it has none. */
static struct kv_slice stem_of_primary(const struct txn_step *step)
{
    struct kv_slice key = step->primary;
    return kv_slice(key.data, txn_names_own_key(&step->id, key) ? key.size - TXN_PRIMARY_SUFFIX_BYTES : 0);
}

/* False: it is left out. */
static bool list_row(struct group *g, struct kv_slice key, const struct txn_lock *lock, struct kv_buf *out)
{
    char id[17];
    (void)snprintf(id, sizeof id, "%016" PRIx64, lock->step.id.nonce[0]);
    struct kv_slice stem = stem_of_primary(&lock->step);
    bool is_primary = kv_slice_eq(key, lock->step.primary);
    const char *role = is_primary ? "primary" : "secondary";
    if ((lock->step.flags & TXN_STEP_TENTATIVE) != 0) role = "voted";
    if (kv_slice_eq(key, stem) || (txn_lock_is_vote(lock) && !is_primary)) return false;
    if (is_primary && stem.size > 0) key = stem;
    resp_put_array(out, 5);
    resp_put_bulk(out, kv_str(id));
    resp_put_bulk(out, kv_key_user(g->rule.kind, key));
    resp_put_bulk(out, kv_str(txn_lock_is_committed(lock) ? "committed" : role));
    resp_put_integer(out, (int64_t)(group_time_ms(g) - lock->since_ms));
    resp_put_integer(out, lock->step.node);
    return true;
}

enum kv_err locks_execute_list(struct group *g, const struct command *c, struct exec *x)
{
    struct kv_slice from = c->args[0];
    struct kv_buf *out = x->reply;
    struct kv_range range = range_of(g);
    struct kv_key end;
    kv_key_end(g->rule.kind, g->descriptor.keyspace, &end);
    struct kv_slice next = kv_slice_cmp(range.to, kv_key_slice(&end)) < 0 ? range.to : kv_str("");
    if (kv_range_has(range, from)) range.from = from;

    struct kv_buf page = {0};
    struct store_iterator rows;
    struct store_row row;
    struct txn_lock lock;
    size_t count = 0;
    store_iterator_open(&rows, g->w->store, STORE_LOCKS, range, STORE_ASCENDING);
    while (store_iterator_next(&rows, &row) == KV_OK && row_parse(g, &row, &lock)) {
        if (count == server_limits.lock_list_rows) {
            next = row.key;
            break;
        }
        count += list_row(g, row.key, &lock, &page);
    }
    resp_put_array(out, 1 + count);
    resp_put_bulk(out, next);
    kv_buf_append_slice(out, kv_buf_slice(&page));
    store_iterator_close(&rows);
    kv_buf_free(&page);
    return KV_OK;
}

/* A batch reads many rows that are not in the processor's cache. */
static void prefetch_rows(const struct group *g, const struct command *c)
{
    enum { PREFETCH_ROWS = 32 };
    struct kv_slice keys[PREFETCH_ROWS];
    uint32_t count = 0;
    struct txn_step step;
    if (!txn_step_parse(c->args[1], &step)) return;
    if ((step.flags & (TXN_STEP_TRY | TXN_STEP_NO_ROWS)) != TXN_STEP_TRY || step.id.grant.index != 0) return;
    for (struct txn_item item; count < PREFETCH_ROWS && txn_item_next(&step.items, &item);) keys[count++] = item.key;
    store_hint_reads(g->w->store, keys, count);
}

enum kv_err locks_execute_read(struct group *g, const struct command *c, struct exec *x)
{
    struct group_locks *l = locks_of(g);
    prefetch_rows(g, c);
    l->deletions.now = deletions_moment(g->descriptor.range_epoch, g->applied);
    l->deletions.has_locks = l->table.count > 0;
    x->deletions = &l->deletions;
    return exec_run(x, c->op, c->args, c->arg_count);
}

/* Prefetches the lock rows and the data rows of the first keys of a step. */
static void prefetch_locks(const struct group *g, const struct command *c)
{
    enum { PREFETCH_ROWS = 128 };
    const struct store *store = g->w->store;
    struct kv_slice keys[PREFETCH_ROWS];
    uint32_t hints[PREFETCH_ROWS], count = 0;
    struct txn_step step;
    if (!txn_step_parse(c->args[1], &step)) return;
    for (struct txn_item item; count < PREFETCH_ROWS && txn_item_next(&step.items, &item); count++) {
        if (!kv_range_has(range_of(g), item.key)) break;
        keys[count] = item.key;
        hints[count] = store_hint(store, STORE_LOCKS, item.key, kv_slice(NULL, 0));
    }
    for (uint32_t i = 0; i < count; i++) store_hint_row(store, hints[i]);
    store_hint_reads(store, keys, count);
    for (uint32_t i = 0; i < count; i++) store_hint_next(store, hints[i]);
}

enum kv_err locks_execute_write(struct group *g, const struct command *c, struct exec *x)
{
    prefetch_locks(g, c);
    return exec_run(x, c->op, c->args, c->arg_count);
}
