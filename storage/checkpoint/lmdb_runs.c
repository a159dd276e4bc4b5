#include "storage/checkpoint/lmdb_runs.h"

#include <errno.h>
#include <stdlib.h>

#include "client/base/endian.h"

enum { NUMBER_BYTES = 4 };
#define NUMBERED (UINT32_C(1) << 31) /* such a key has a number in front */

struct place { /* a key in LMDB */
    uint8_t bytes[NUMBER_BYTES + KV_KEY_BYTES_MAX];
    MDB_val key;
};

static struct kv_slice to_slice(MDB_val v)
{
    return kv_slice(v.mv_data, v.mv_size);
}

static MDB_val *place(struct place *p, uint32_t run, struct kv_slice key)
{
    size_t number = run <= LMDB_RUN_FIRST ? 0 : NUMBER_BYTES;
    if (number > 0) be32_put(p->bytes, run | NUMBERED);
    size_t size = key.size <= KV_KEY_BYTES_MAX ? key.size : KV_KEY_BYTES_MAX;
    if (size > 0) memcpy(p->bytes + number, key.data, size);
    p->key = (MDB_val){number + size, p->bytes};
    return &p->key;
}

struct kv_slice lmdb_runs_key(struct kv_slice key, uint32_t *run)
{
    uint32_t number = key.size >= NUMBER_BYTES ? be32_get(key.data) : 0;
    bool has_number = (number & NUMBERED) != 0;
    *run = has_number ? number & ~NUMBERED : LMDB_RUN_FIRST;
    return has_number ? kv_slice(key.data + NUMBER_BYTES, key.size - NUMBER_BYTES) : key;
}

int lmdb_runs_seek(MDB_cursor *c, uint32_t run, struct kv_slice from, MDB_val *key, MDB_val *datum)
{
    struct place at;
    *key = *place(&at, run, from);
    return mdb_cursor_get(c, key, datum, key->mv_size == 0 ? MDB_FIRST : MDB_SET_RANGE);
}

int lmdb_runs_find(MDB_cursor *c, struct lmdb_runs *out)
{
    MDB_val key, datum;
    out->count = 0;
    int rc = lmdb_runs_seek(c, 0, kv_slice(NULL, 0), &key, &datum);
    for (uint32_t run; rc == 0; rc = lmdb_runs_seek(c, run + 1, kv_slice(NULL, 0), &key, &datum)) {
        lmdb_runs_key(to_slice(key), &run);
        if (out->count == LMDB_RUNS_MAX || run + 1 == NUMBERED) return MDB_CORRUPTED;
        out->numbers[out->count++] = run;
    }
    return rc == MDB_NOTFOUND ? 0 : rc;
}

/* Moves to the record. MDB_NOTFOUND: it is not in that run. */
static int find(MDB_cursor *c, uint32_t run, struct kv_slice key, struct kv_slice sub, MDB_val *datum)
{
    struct place at;
    *datum = (MDB_val){sub.size, (void *)(uintptr_t)sub.data};
    int rc = mdb_cursor_get(c, place(&at, run, key), datum, MDB_GET_BOTH_RANGE);
    if (rc != 0) return rc;
    if (datum->mv_size < STORE_SUB_BYTES) return MDB_CORRUPTED;
    return memcmp(datum->mv_data, sub.data, STORE_SUB_BYTES) == 0 ? 0 : MDB_NOTFOUND;
}

int lmdb_runs_put(MDB_cursor *c, uint32_t run, const struct store_row *record)
{
    uint8_t joined[STORE_SUB_BYTES + STORE_DEDUP_VALUE_BYTES_MAX];
    struct place at;
    MDB_val datum;
    if (record->value.size > STORE_DEDUP_VALUE_BYTES_MAX) return EINVAL;
    int rc = find(c, run, record->key, record->sub, &datum);
    if (rc == 0) rc = mdb_cursor_del(c, 0);
    if (rc != 0 && rc != MDB_NOTFOUND) return rc;
    memcpy(joined, record->sub.data, STORE_SUB_BYTES);
    if (record->value.size > 0) memcpy(joined + STORE_SUB_BYTES, record->value.data, record->value.size);
    datum = (MDB_val){STORE_SUB_BYTES + record->value.size, joined};
    return mdb_cursor_put(c, place(&at, run, record->key), &datum, 0);
}

int lmdb_runs_del(MDB_cursor *c, const struct lmdb_runs *r, const struct store_row *record)
{
    for (uint32_t i = 0; i < r->count; i++) {
        MDB_val datum;
        if (record->run != 0 && record->run != r->numbers[i]) continue;
        int rc = find(c, r->numbers[i], record->key, record->sub, &datum);
        if (rc == 0) rc = mdb_cursor_del(c, 0);
        if (rc != 0 && rc != MDB_NOTFOUND) return rc;
    }
    return 0;
}

int lmdb_runs_delete_range(MDB_cursor *c, const struct lmdb_runs *r, struct kv_range range)
{
    for (uint32_t i = 0, run; i < r->count; i++)
        for (;;) { /* sought anew each time, as in lmdb_delete_range() */
            MDB_val key, datum;
            int rc = lmdb_runs_seek(c, r->numbers[i], range.from, &key, &datum);
            if (rc == MDB_NOTFOUND) break;
            if (rc != 0) return rc;
            if (!kv_range_has(range, lmdb_runs_key(to_slice(key), &run)) || run != r->numbers[i]) break;
            rc = mdb_cursor_del(c, MDB_NODUPDATA);
            if (rc != 0) return rc;
        }
    return 0;
}

int lmdb_runs_get(MDB_cursor *c, const struct lmdb_runs *r, struct kv_slice key, struct kv_slice sub, MDB_val *datum)
{
    int rc = MDB_NOTFOUND;
    for (uint32_t i = r->count; i > 0 && rc == MDB_NOTFOUND; i--) rc = find(c, r->numbers[i - 1], key, sub, datum);
    return rc;
}

/* ---- merging ---- */

struct lmdb_merge {
    uint32_t count;
    struct source {
        MDB_cursor *cursor;
        uint32_t run;
        struct kv_slice key, datum; /* what comes next; key.size 0: nothing */
    } of[];
};

static int source_take(struct source *s, int rc, MDB_val key, MDB_val datum)
{
    uint32_t run = 0;
    s->key = kv_slice(NULL, 0);
    if (rc != 0) return rc == MDB_NOTFOUND ? 0 : rc;
    if (datum.mv_size < STORE_SUB_BYTES) return MDB_CORRUPTED;
    struct kv_slice its = lmdb_runs_key(to_slice(key), &run);
    if (run == s->run) s->key = its; /* else that run has ended */
    s->datum = to_slice(datum);
    return 0;
}

void lmdb_merge_close(struct lmdb_merge *m)
{
    for (uint32_t i = 0; m != NULL && i < m->count; i++) mdb_cursor_close(m->of[i].cursor);
    free(m);
}

static int source_seek(struct source *s, struct kv_slice from, struct kv_slice sub)
{
    MDB_val key, datum;
    struct place at;
    int rc = lmdb_runs_seek(s->cursor, s->run, from, &key, &datum);
    if (rc == 0 && sub.size > 0 && kv_slice_eq(to_slice(key), to_slice(*place(&at, s->run, from)))) {
        datum = (MDB_val){sub.size, (void *)(uintptr_t)sub.data};
        rc = mdb_cursor_get(s->cursor, &at.key, &datum, MDB_GET_BOTH_RANGE);
        bool is_past = rc == MDB_NOTFOUND;
        if (is_past) rc = lmdb_runs_seek(s->cursor, s->run, from, &key, &datum);
        if (rc == 0) rc = mdb_cursor_get(s->cursor, &key, &datum, is_past ? MDB_NEXT_NODUP : MDB_GET_CURRENT);
    }
    return source_take(s, rc, key, datum);
}

int lmdb_merge_open(MDB_cursor *any, const struct lmdb_runs *r, struct kv_slice from, struct kv_slice sub,
                    struct lmdb_merge **out)
{
    struct lmdb_merge *m = calloc(1, sizeof *m + r->count * sizeof m->of[0]);
    int rc = m == NULL ? ENOMEM : 0;
    while (rc == 0 && m->count < r->count) {
        struct source *s = &m->of[m->count];
        s->run = r->numbers[m->count];
        rc = mdb_cursor_open(mdb_cursor_txn(any), mdb_cursor_dbi(any), &s->cursor);
        if (rc != 0) break;
        m->count++;
        rc = source_seek(s, from, sub);
    }
    if (rc == 0) *out = m;
    else lmdb_merge_close(m);
    return rc;
}

static int order(const struct source *a, const struct source *b)
{
    int by_key = kv_slice_cmp(a->key, b->key);
    return by_key != 0 ? by_key : memcmp(a->datum.data, b->datum.data, STORE_SUB_BYTES);
}

int lmdb_merge_next(struct lmdb_merge *m, MDB_val *key, MDB_val *datum)
{
    struct source *first = NULL;
    for (uint32_t i = 0; i < m->count; i++) /* of equal ones the last, which is the newest */
        if (m->of[i].key.size > 0 && (first == NULL || order(&m->of[i], first) <= 0)) first = &m->of[i];
    if (first == NULL) return MDB_NOTFOUND;
    const struct source found = *first;
    *key = (MDB_val){found.key.size, (void *)(uintptr_t)found.key.data};
    *datum = (MDB_val){found.datum.size, (void *)(uintptr_t)found.datum.data};
    for (uint32_t i = 0; i < m->count; i++) {
        MDB_val k, d;
        if (m->of[i].key.size == 0 || order(&m->of[i], &found) != 0) continue;
        int rc = mdb_cursor_get(m->of[i].cursor, &k, &d, MDB_NEXT);
        rc = source_take(&m->of[i], rc, k, d);
        if (rc != 0) return rc;
    }
    return 0;
}
