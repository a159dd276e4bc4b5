#include "storage/store/store_impl.h"

#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/mutant.h"
#include "storage/format/dedup_sub.h"

/* Idempotency records that their origin soon releases (store_release_records()). They wait beside the memtable, so most
 * never reach it. Whatever reads or changes records other than one by one first moves the waiting ones into it. */
enum { MEMTABLE_SHARE = 32 };

struct waiting_record { /* followed by key and value, and not aligned */
    uint64_t sequence;  /* with the number of a piece, as in its sub */
    uint32_t key_size, value_size;
};

struct session {
    struct session *next;
    uint32_t origin;
    uint8_t id[STORE_SESSION_BYTES];
    uint64_t floor;
    struct kv_buf records;
    struct kv_map ends; /* by sequence: where its waiting_record ends in `records` */
};

static uint64_t sequence_of(struct kv_slice sub)
{
    assert(sub.size == STORE_SUB_BYTES);
    return (uint64_t)be32_get(sub.data + STORE_SESSION_BYTES) << 32 | be32_get(sub.data + STORE_SESSION_BYTES + 4);
}

static struct session *session_of(const struct store *s, struct kv_slice sub)
{
    struct session *n = s->sessions;
    while (n != NULL && memcmp(n->id, sub.data, sizeof n->id) != 0) n = n->next;
    return n;
}

/* Of the record at `offset`. The row has no `sub`. */
static size_t record_read(const struct session *n, size_t offset, uint64_t *sequence, struct store_row *row)
{
    struct waiting_record r;
    const uint8_t *at = n->records.data + offset;
    memcpy(&r, at, sizeof r);
    *sequence = r.sequence;
    *row = (struct store_row){.class = STORE_DEDUP,
                              .key = kv_slice(at + sizeof r, r.key_size),
                              .value = kv_slice(at + sizeof r + r.key_size, r.value_size)};
    return sizeof r + r.key_size + r.value_size;
}

static bool index_add(struct session *n, uint64_t sequence, size_t offset)
{
    /* NOLINTNEXTLINE(performance-no-int-to-ptr): the map holds pointers, and `records` moves */
    return kv_map_put(&n->ends, sequence, (void *)(offset + sizeof(struct waiting_record)));
}

static bool session_spill(struct store *s, struct session *n)
{
    uint8_t sub[STORE_SUB_BYTES];
    memcpy(sub, n->id, sizeof n->id);
    bool ok = !n->records.failed;
    for (size_t offset = 0; ok && offset < n->records.size;) {
        struct store_row row;
        uint64_t sequence;
        offset += record_read(n, offset, &sequence, &row);
        be32_put(sub + sizeof n->id, (uint32_t)(sequence >> 32));
        be32_put(sub + sizeof n->id + 4, (uint32_t)sequence);
        row.sub = kv_slice(sub, sizeof sub);
        ok = MUTANT(waiting_records_lost) || store_table_put(s, &row);
    }
    s->session_bytes -= n->records.size;
    kv_buf_free(&n->records);
    kv_map_free(&n->ends);
    return ok;
}

bool sessions_spill(struct store *s)
{
    bool ok = true;
    for (struct session *n = s->sessions; n != NULL && s->session_bytes > 0; n = n->next) ok &= session_spill(s, n);
    if (!ok) store_poison(s, KV_NO_MEMORY);
    return ok;
}

bool sessions_take(struct store *s, const struct store_op *op)
{
    assert(op->row.class == STORE_DEDUP);
    if (op->kind != STORE_PUT) return !sessions_spill(s);
    const struct store_row *row = &op->row;
    struct session *n = session_of(s, row->sub);
    if (n == NULL) return false;
    struct waiting_record r = {sequence_of(row->sub), (uint32_t)row->key.size, (uint32_t)row->value.size};
    if (dedup_sub_sequence(r.sequence) < n->floor) return true;
    if (s->session_bytes > s->o.memtable_bytes_max / MEMTABLE_SHARE || kv_map_get(&n->ends, r.sequence) != NULL)
        return !sessions_spill(s);
    size_t size = sizeof r + row->key.size + row->value.size;
    uint8_t *at = kv_buf_reserve(&n->records, size);
    if (at == NULL || !index_add(n, r.sequence, n->records.size)) return !sessions_spill(s);
    memcpy(at, &r, sizeof r);
    memcpy(at + sizeof r, row->key.data, row->key.size);
    memcpy(at + sizeof r + row->key.size, row->value.data, row->value.size);
    kv_buf_commit(&n->records, size);
    s->session_bytes += size;
    return true;
}

bool sessions_get(const struct store *s, struct kv_slice key, struct kv_slice sub, struct kv_slice *value)
{
    const struct session *n = s->session_bytes == 0 ? NULL : session_of(s, sub);
    uintptr_t end = n == NULL ? 0 : (uintptr_t)kv_map_get(&n->ends, sequence_of(sub));
    if (end == 0) return false;
    struct store_row row;
    uint64_t sequence;
    (void)record_read(n, end - sizeof(struct waiting_record), &sequence, &row);
    if (!kv_slice_eq(row.key, key)) return false;
    *value = row.value;
    return true;
}

/* Keeps the records from the floor on, at the front. */
static bool session_trim(struct store *s, struct session *n)
{
    size_t kept = 0;
    bool ok = true;
    kv_map_free(&n->ends);
    for (size_t offset = 0, size; offset < n->records.size; offset += size) {
        struct store_row row;
        uint64_t sequence;
        size = record_read(n, offset, &sequence, &row);
        if (dedup_sub_sequence(sequence) < n->floor) continue;
        memmove(n->records.data + kept, n->records.data + offset, size);
        ok &= index_add(n, sequence, kept);
        kept += size;
    }
    s->session_bytes -= n->records.size - kept;
    n->records.size = kept;
    if (kept == 0) kv_buf_free(&n->records);
    return ok;
}

void store_release_records(struct store *s, uint32_t origin, const uint8_t id[STORE_SESSION_BYTES], uint64_t floor)
{
    struct session *n = s->sessions;
    while (n != NULL && n->origin != origin) n = n->next;
    if (n == NULL) {
        n = calloc(1, sizeof *n);
        if (n == NULL) return; /* its records go to the memtable */
        *n = (struct session){.next = s->sessions, .origin = origin};
        s->sessions = n;
    }
    if (memcmp(n->id, id, sizeof n->id) != 0) {
        if (!session_spill(s, n)) store_poison(s, KV_NO_MEMORY);
        memcpy(n->id, id, sizeof n->id);
        n->floor = 0;
    }
    if (floor <= n->floor) return;
    n->floor = floor;
    if (!session_trim(s, n)) (void)sessions_spill(s);
}

struct session_floor {
    uint8_t id[STORE_SESSION_BYTES];
    uint64_t floor;
};

void sessions_copy_floors(const struct store *s, struct kv_buf *floors)
{
    for (const struct session *n = s->sessions; n != nullptr; n = n->next) {
        struct session_floor f = {.floor = n->floor};
        memcpy(f.id, n->id, sizeof f.id);
        kv_buf_append(floors, &f, sizeof f);
    }
}

bool sessions_have_released(struct kv_slice floors, struct kv_slice sub)
{
    struct session_floor f;
    for (size_t at = 0; at + sizeof f <= floors.size; at += sizeof f) {
        memcpy(&f, floors.data + at, sizeof f);
        if (memcmp(f.id, sub.data, sizeof f.id) == 0) return dedup_sub_sequence(sequence_of(sub)) < f.floor;
    }
    return false;
}

void sessions_free(struct store *s)
{
    for (struct session *n; (n = s->sessions) != NULL; free(n)) {
        s->sessions = n->next;
        kv_buf_free(&n->records);
        kv_map_free(&n->ends);
    }
}
