#include "storage/checkpoint/lmdb_sorted.h"

#include <assert.h>
#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "client/base/prefetch.h"
#include "storage/checkpoint/lmdb_ahead.h"
#include "storage/checkpoint/lmdb_impl.h"
#include "storage/checkpoint/lmdb_sync.h"

/* All runs are in the database `sorted`, keyed by a big-endian run number and the row's key. The newest run has the
 * highest number, so MDB_APPEND writes it in full pages.
 * (1) A row of a run is newer than the rows of that key in lower runs and in the tree.
 * (2) A merge moves a key out of all runs and into the tree in one transaction, so no view sees a change.
 * (3) A run joins the list before it commits, and leaves it after its last row has gone.
 *
 * Merges sweep the keys in a circle. The runs are twice as dense in front of that hand as on average. So runs with an
 * eighth of the tree's rows give each merged page a quarter of its rows anew. */
enum {
    NUMBER_BYTES = 4,
    RUNS_MAX = 64,
    RUNS_MERGE = 48, /* so many runs are merged whatever their size */
    TREE_SHARE = 8,
    MERGE_ROWS = 8192,
    FILTER_BITS_PER_KEY = 20, /* at least */
    FILTER_PROBES = 7,
    LINE_WORDS = 8,
};
static_assert(NUMBER_BYTES + KV_KEY_BYTES_MAX <= STORE_KEY_BYTES_MAX, "a run's key fits LMDB");

/* ---- filters and the list of runs ---- */

struct run { /* with a blocked Bloom filter: a key sets some bits of one word */
    _Atomic uint32_t references;
    uint32_t number;
    uint64_t word_count; /* a power of two */
    uint64_t words[];
};

/* The list interleaves the filters, so that a key's words of all runs are adjacent. A smaller filter is stretched. */
struct run_list {
    _Atomic uint32_t references;
    uint32_t count;
    struct run *runs[RUNS_MAX]; /* the oldest first */
    uint64_t word_count;        /* of the largest filter */
    uint64_t words[];
};

static uint64_t filter_word(uint64_t hash, uint64_t word_count)
{
    return (hash >> 32) * word_count >> 32;
}

static uint64_t filter_bits(uint64_t hash)
{
    uint64_t bits = 0, mixed = hash * UINT64_C(0x9E3779B97F4A7C15);
    for (uint32_t i = 1; i <= FILTER_PROBES; i++) bits |= UINT64_C(1) << (mixed >> (64 - 6 * i) & 63);
    return bits;
}

/* Returns a bit for each run that may have the key. */
static uint64_t filters_ask(const struct run_list *list, struct kv_slice key)
{
    uint64_t hash = kv_hash64(key, 0), bits = filter_bits(hash), candidates = 0;
    const uint64_t *words = list->words + filter_word(hash, list->word_count) * list->count;
    for (uint32_t i = 0; i < list->count; i++) candidates |= (uint64_t)((words[i] & bits) == bits) << i;
    return candidates;
}

void sorted_hint(const struct run_list *list, struct kv_slice key)
{
    if (list->count == 0) return;
    const uint64_t *words = list->words + filter_word(kv_hash64(key, 0), list->word_count) * list->count;
    for (uint32_t i = 0; i < list->count; i += LINE_WORDS) kv_prefetch(words + i);
    kv_prefetch(words + list->count - 1);
}

static uint32_t newest_of(uint64_t candidates)
{
    return 63 - (uint32_t)__builtin_clzll(candidates);
}

static struct run *run_create(uint32_t number, struct kv_slice hashes)
{
    uint64_t word_count = 1;
    while (word_count * 64 < hashes.size / sizeof(uint64_t) * FILTER_BITS_PER_KEY) word_count *= 2;
    struct run *r = calloc(1, sizeof *r + word_count * sizeof *r->words);
    if (r == NULL) return NULL;
    r->number = number;
    r->word_count = word_count;
    for (size_t at = 0; at < hashes.size; at += sizeof(uint64_t)) {
        uint64_t hash;
        memcpy(&hash, hashes.data + at, sizeof hash);
        r->words[filter_word(hash, word_count)] |= filter_bits(hash);
    }
    return r;
}

static void hash_note(struct lmdb_sorted *s, struct kv_slice key)
{
    uint64_t hash = kv_hash64(key, 0);
    kv_buf_append(&s->hashes, &hash, sizeof hash);
}

struct run_list *run_list_acquire(struct checkpoint_lmdb *l)
{
    pthread_mutex_lock(&l->mutex);
    struct run_list *list = l->sorted.list;
    list->references++;
    pthread_mutex_unlock(&l->mutex);
    return list;
}

void run_list_release(struct run_list *list)
{
    if (list == NULL || --list->references > 0) return;
    for (uint32_t i = 0; i < list->count; i++)
        if (--list->runs[i]->references == 0) free(list->runs[i]);
    free(list);
}

bool run_list_is_empty(const struct run_list *list)
{
    return list->count == 0;
}

/* Replaces the list by one of these runs. */
static int list_publish(struct checkpoint_lmdb *l, struct run *const *runs, uint32_t count)
{
    uint64_t word_count = 0;
    for (uint32_t i = 0; i < count; i++)
        if (runs[i]->word_count > word_count) word_count = runs[i]->word_count;
    struct run_list *list = calloc(1, sizeof *list + word_count * count * sizeof *list->words);
    struct run_list *before = l->sorted.list;
    if (list == NULL) return ENOMEM;
    list->word_count = word_count;
    for (uint64_t word = 0; word < word_count; word++)
        for (uint32_t i = 0; i < count; i++)
            list->words[word * count + i] = runs[i]->words[word * runs[i]->word_count >> __builtin_ctzll(word_count)];
    list->references = 1;
    for (; list->count < count; list->count++) {
        list->runs[list->count] = runs[list->count];
        runs[list->count]->references++;
    }
    pthread_mutex_lock(&l->mutex);
    l->sorted.list = list;
    pthread_mutex_unlock(&l->mutex);
    run_list_release(before);
    return 0;
}

/* Adds the run whose hashes have been noted, and begins the next. */
static int list_extend(struct checkpoint_lmdb *l)
{
    struct lmdb_sorted *s = &l->sorted;
    struct run *runs[RUNS_MAX];
    uint32_t count = s->list->count;
    if (count == RUNS_MAX || s->hashes.failed) return ENOMEM;
    for (uint32_t i = 0; i < count; i++) runs[i] = s->list->runs[i];
    runs[count] = run_create(s->number++, kv_buf_slice(&s->hashes));
    kv_buf_free(&s->hashes);
    int rc = runs[count] == NULL ? ENOMEM : list_publish(l, runs, count + 1);
    if (rc != 0) free(runs[count]);
    return rc;
}

/* ---- reading ---- */

static MDB_val run_key(uint32_t number, struct kv_slice key, struct row_key *memory)
{
    size_t size = key.size < STORE_KEY_BYTES_MAX - NUMBER_BYTES ? key.size : STORE_KEY_BYTES_MAX - NUMBER_BYTES;
    be32_put(memory->bytes, number);
    if (size > 0) memcpy(memory->bytes + NUMBER_BYTES, key.data, size);
    return (MDB_val){NUMBER_BYTES + size, memory->bytes};
}

static struct kv_slice row_key_of(MDB_val key)
{
    return kv_slice((uint8_t *)key.mv_data + NUMBER_BYTES, key.mv_size - NUMBER_BYTES);
}

int sorted_get(const struct checkpoint_lmdb *l, MDB_txn *txn, const struct run_list *list, struct kv_slice key,
               MDB_val *value)
{
    if (list->count == 0) return MDB_NOTFOUND;
    for (uint64_t candidates = filters_ask(list, key); candidates != 0;) {
        uint32_t i = newest_of(candidates);
        candidates ^= UINT64_C(1) << i;
        struct row_key memory;
        MDB_val in_run = run_key(list->runs[i]->number, key, &memory);
        int rc = mdb_get(txn, l->sorted.dbi, &in_run, value);
        if (rc != MDB_NOTFOUND) return rc;
    }
    return MDB_NOTFOUND;
}

struct run_cursor {
    bool descends, has_begun;
    uint32_t count, order_count;
    struct source {
        MDB_cursor *cursor;
        uint32_t number; /* 0: the tree */
        bool is_valid;
        struct kv_slice key, value;
    } sources[RUNS_MAX + 1];
    struct source *order[RUNS_MAX + 1]; /* the valid sources; the last has the next key's newest row */
};

static int source_move(struct source *s, MDB_val key, MDB_cursor_op op)
{
    MDB_val value;
    int rc = mdb_cursor_get(s->cursor, &key, &value, op);
    s->is_valid = rc == 0 && (s->number == 0 || be32_get(key.mv_data) == s->number);
    if (s->is_valid) s->key = s->number == 0 ? to_slice(key) : row_key_of(key);
    if (s->is_valid) s->value = to_slice(value);
    return rc;
}

static int source_add(struct run_cursor *i, MDB_txn *txn, MDB_dbi dbi, uint32_t number, struct kv_slice from)
{
    struct source *s = &i->sources[i->count];
    struct row_key memory;
    int rc = mdb_cursor_open(txn, dbi, &s->cursor);
    if (rc != 0) return rc;
    i->count++;
    s->number = number;
    MDB_val key = number == 0 ? to_val(from) : run_key(number + (i->descends && from.size == 0), from, &memory);
    if (key.mv_size > 0) rc = source_move(s, key, MDB_SET_RANGE);
    else rc = i->descends ? MDB_NOTFOUND : source_move(s, key, MDB_FIRST);
    if (i->descends && (rc == 0 || rc == MDB_NOTFOUND)) rc = source_move(s, key, rc == 0 ? MDB_PREV : MDB_LAST);
    return rc == MDB_NOTFOUND ? 0 : rc;
}

static int runs_add(struct run_cursor *i, MDB_txn *txn, MDB_dbi dbi, const struct run_list *list, struct kv_slice from)
{
    int rc = 0;
    for (uint32_t k = 0; k < list->count && rc == 0; k++) rc = source_add(i, txn, dbi, list->runs[k]->number, from);
    return rc;
}

static void sources_close(struct run_cursor *i)
{
    for (uint32_t k = 0; k < i->count; k++) mdb_cursor_close(i->sources[k].cursor);
}

int run_cursor_open(const struct checkpoint_lmdb *l, MDB_txn *txn, const struct run_list *list, struct kv_slice from,
                    bool descends, struct run_cursor **out)
{
    struct run_cursor *i = *out = calloc(1, sizeof *i);
    if (i == NULL) return EAGAIN;
    i->descends = descends;
    int rc = source_add(i, txn, l->classes[STORE_DATA], 0, from);
    return rc == 0 ? runs_add(i, txn, l->sorted.dbi, list, from) : rc;
}

/* The tree has most rows, so it usually stays last after one comparison. */
static void order_insert(struct run_cursor *i, struct source *s)
{
    if (!s->is_valid) return;
    uint32_t at = i->order_count++;
    for (; at > 0; at--) {
        int order = kv_slice_cmp(s->key, i->order[at - 1]->key);
        if (order == 0 ? s->number > i->order[at - 1]->number : (order < 0) != i->descends) break;
        i->order[at] = i->order[at - 1];
    }
    i->order[at] = s;
}

/* Returns the newest row of the next key, which may be a deletion. */
static int newest_next(struct run_cursor *i, struct store_row *row)
{
    for (uint32_t k = 0; k < i->count && !i->has_begun; k++) order_insert(i, &i->sources[k]);
    i->has_begun = true;
    if (i->order_count == 0) return MDB_NOTFOUND;
    struct source *s = i->order[i->order_count - 1];
    *row = (struct store_row){.class = STORE_DATA, .key = s->key, .value = s->value};
    do {
        s = i->order[--i->order_count];
        int rc = source_move(s, (MDB_val){0}, i->descends ? MDB_PREV : MDB_NEXT);
        if (rc != 0 && rc != MDB_NOTFOUND) return rc;
        order_insert(i, s);
    } while (s->number != 0 && i->order_count > 0 && kv_slice_eq(i->order[i->order_count - 1]->key, row->key));
    return 0;
}

int run_cursor_next(struct run_cursor *i, MDB_val *key, MDB_val *value)
{
    struct store_row row = {0};
    int rc = 0;
    while (rc == 0 && row.value.size == 0) rc = newest_next(i, &row);
    *key = to_val(row.key);
    *value = to_val(row.value);
    return rc;
}

void run_cursor_close(struct run_cursor *i)
{
    if (i != NULL) sources_close(i);
    free(i);
}

/* ---- opening, and the ends of transactions ---- */

static int filters_build(struct checkpoint_lmdb *l, MDB_cursor *cursor)
{
    struct lmdb_sorted *s = &l->sorted;
    MDB_val key, value;
    int rc;
    while ((rc = mdb_cursor_get(cursor, &key, &value, MDB_NEXT)) == 0) {
        if (key.mv_size <= NUMBER_BYTES) return MDB_CORRUPTED;
        if (s->hashes.size > 0 && be32_get(key.mv_data) != s->number) rc = list_extend(l);
        if (rc != 0) return rc;
        s->number = be32_get(key.mv_data);
        hash_note(s, row_key_of(key));
    }
    if (rc != MDB_NOTFOUND) return rc;
    return s->hashes.size > 0 || s->hashes.failed ? list_extend(l) : 0;
}

int sorted_open(struct checkpoint_lmdb *l)
{
    MDB_txn *txn = NULL;
    MDB_cursor *cursor = NULL;
    l->sorted.number = 1;
    int rc = list_publish(l, NULL, 0);
    if (rc == 0) rc = mdb_txn_begin(l->env, NULL, MDB_RDONLY, &txn);
    if (rc == 0) rc = mdb_cursor_open(txn, l->sorted.dbi, &cursor);
    if (rc == 0) rc = filters_build(l, cursor);
    mdb_cursor_close(cursor);
    mdb_txn_abort(txn);
    return rc;
}

void sorted_close(struct checkpoint_lmdb *l)
{
    run_list_release(l->sorted.list);
    kv_buf_free(&l->sorted.hashes);
}

int sorted_before_commit(struct checkpoint_lmdb *l)
{
    return l->sorted.append == NULL ? 0 : list_extend(l);
}

/* Drops the runs that have no rows. After an error they stay, which costs only time. */
static void list_prune(struct checkpoint_lmdb *l)
{
    const struct run_list *list = l->sorted.list;
    struct run_cursor all = {0};
    struct run *runs[RUNS_MAX];
    uint32_t count = 0;
    MDB_txn *txn;
    if (mdb_txn_begin(l->env, NULL, MDB_RDONLY, &txn) != 0) return;
    int rc = runs_add(&all, txn, l->sorted.dbi, list, kv_slice(NULL, 0));
    for (uint32_t k = 0; k < all.count; k++)
        if (all.sources[k].is_valid) runs[count++] = list->runs[k];
    sources_close(&all);
    mdb_txn_abort(txn);
    if (rc == 0 && count < list->count) (void)list_publish(l, runs, count);
}

void sorted_after_transaction(struct checkpoint_lmdb *l)
{
    struct lmdb_sorted *s = &l->sorted;
    if (s->has_removed || s->append != NULL) list_prune(l);
    s->append = NULL; /* LMDB has closed it with the transaction */
    s->has_removed = false;
    kv_buf_free(&s->hashes);
}

/* ---- writing ---- */

static enum kv_err write_error(const struct checkpoint_lmdb *l, int rc)
{
    return lmdb_error_of(l, lmdb_write_result(rc));
}

static bool has_runs(const struct checkpoint *c)
{
    return c->ops == &lmdb_ops && (lmdb(c)->sorted.list->count > 0 || lmdb(c)->sorted.append != NULL);
}

bool sorted_is_used(struct checkpoint *c)
{
    return has_runs(c) || (c->ops == &lmdb_ops && lmdb(c)->used_bytes >= lmdb(c)->sorted_bytes_min);
}

enum kv_err sorted_append(struct checkpoint *c, const struct store_row *row)
{
    struct checkpoint_lmdb *l = lmdb(c);
    struct lmdb_sorted *s = &l->sorted;
    struct row_key memory;
    assert(l->write != NULL && row->class == STORE_DATA && row->key.size <= KV_KEY_BYTES_MAX);
    MDB_val key = run_key(s->number, row->key, &memory), value = to_val(row->value);
    int rc = s->append != NULL ? 0 : mdb_cursor_open(l->write, s->dbi, &s->append);
    if (rc != 0) return lmdb_error_of(l, rc);
    hash_note(s, row->key);
    lmdb_copy_mirror(l->copy, s->dbi, key, &value);
    return write_error(l, mdb_cursor_put(s->append, &key, &value, MDB_APPEND));
}

static int run_delete_range(struct checkpoint_lmdb *l, MDB_cursor *cursor, uint32_t number, struct kv_range range)
{
    for (;;) {
        struct row_key memory;
        MDB_val key = run_key(number, range.from, &memory), value;
        int rc = mdb_cursor_get(cursor, &key, &value, MDB_SET_RANGE);
        if (rc != 0) return rc == MDB_NOTFOUND ? 0 : rc;
        if (be32_get(key.mv_data) != number || !kv_range_has(range, row_key_of(key))) return 0;
        l->sorted.has_removed = true;
        lmdb_copy_mirror(l->copy, l->sorted.dbi, key, NULL);
        rc = mdb_cursor_del(cursor, 0);
        if (rc != 0) return rc;
    }
}

/* Rows of this transaction's own run are newer than any range that it deletes. */
enum kv_err sorted_delete_range(struct checkpoint *c, struct kv_range range)
{
    if (!has_runs(c)) return KV_OK;
    struct checkpoint_lmdb *l = lmdb(c);
    const struct run_list *list = l->sorted.list;
    MDB_cursor *cursor = NULL;
    int rc = mdb_cursor_open(l->write, l->sorted.dbi, &cursor);
    for (uint32_t k = 0; k < list->count && rc == 0; k++) rc = run_delete_range(l, cursor, list->runs[k]->number, range);
    mdb_cursor_close(cursor);
    return write_error(l, rc);
}

bool sorted_wants_merge(struct checkpoint *c)
{
    if (!has_runs(c)) return false;
    struct checkpoint_lmdb *l = lmdb(c);
    MDB_stat runs, tree;
    if (mdb_stat(l->write, l->sorted.dbi, &runs) != 0 || mdb_stat(l->write, l->classes[STORE_DATA], &tree) != 0)
        return false;
    return runs.ms_entries > 0 && (runs.ms_entries > tree.ms_entries / TREE_SHARE || l->sorted.list->count >= RUNS_MERGE);
}

struct merge {
    uint32_t count;
    struct store_row rows[MERGE_ROWS]; /* they point into committed pages, which this transaction does not reuse */
    struct kv_slice keys[MERGE_ROWS];
    struct row_key end; /* empty: the rows reach the last key */
};

static int merge_collect(struct checkpoint_lmdb *l, struct merge *m)
{
    struct run_cursor all = {0};
    struct store_row row;
    int rc = runs_add(&all, l->write, l->sorted.dbi, l->sorted.list, row_key_slice(&l->sorted.hand));
    for (m->count = 0; rc == 0 && (rc = newest_next(&all, &row)) == 0 && m->count < MERGE_ROWS; m->count++) {
        m->rows[m->count] = row;
        m->keys[m->count] = row.key;
    }
    row_key_set(&m->end, rc == 0 ? row.key : kv_slice(NULL, 0));
    sources_close(&all);
    return rc == MDB_NOTFOUND ? 0 : rc;
}

enum kv_err sorted_merge(struct checkpoint *c, sorted_write_fn *write, void *context)
{
    struct checkpoint_lmdb *l = lmdb(c);
    assert(l->write != NULL && l->sorted.append == NULL && !l->sorted.has_removed);
    struct merge *m = malloc(sizeof *m);
    if (m == NULL) return KV_NO_MEMORY;
    enum kv_err err = lmdb_error_of(l, merge_collect(l, m));
    if (err == KV_OK)
        lmdb_ahead(l->write, row_classes[STORE_DATA].name, &(struct checkpoint_ahead){STORE_DATA, m->keys, m->count, 0});
    for (uint32_t i = 0; i < m->count && err == KV_OK; i++) err = write(context, &m->rows[i]);
    if (err == KV_OK)
        err = sorted_delete_range(c, (struct kv_range){row_key_slice(&l->sorted.hand), row_key_slice(&m->end)});
    if (err == KV_OK) l->sorted.hand = m->end;
    free(m);
    return err;
}
