#include "server/ap/table.h"

#include <stdlib.h>

#include "client/base/endian.h"
#include "server/ap/ap.h"

/* A log entry: u8 enum store_op_kind, u16 key size, the key, then the value or the end of the range. */
enum { RECORD_HEADER_BYTES = 3, LOG_TERM = 1, FETCH_BYTES = 4 << 20, FREEING_ROOM_BYTES = 256 << 10 };

struct ap_batch { /* entries that share one sync */
    struct log_append append;
    struct ap_table *table;
    struct ap_batch *next;
    uint64_t last;
};

/* ---- rows ---- */

static enum kv_err stored_read(struct ap_table *t, struct kv_slice key, struct kv_slice value, struct ap_stored *out)
{
    struct kv_slice payload;
    if (value.size < AP_STORED_HEADER_BYTES || row_unseal(key, value, &payload) != KV_OK) {
        t->rotten_reads++;
        ap_summary_rotten(&t->summary, key);
        return KV_CORRUPT;
    }
    *out =
        (struct ap_stored){.actor = le64_get(payload.data),
                           .stamp = le64_get(payload.data + 8),
                           .row = kv_slice(value.data + AP_STORED_HEADER_BYTES, value.size - AP_STORED_HEADER_BYTES)};
    return KV_OK;
}

enum kv_err ap_table_get(struct ap_table *t, struct kv_slice key, struct ap_stored *out)
{
    struct kv_slice value;
    *out = (struct ap_stored){0};
    enum kv_err err = store_get(t->w->store, STORE_AP, key, kv_slice(NULL, 0), &value);
    if (err != KV_OK) return err == KV_NOT_FOUND ? KV_OK : KV_IO;
    err = stored_read(t, key, value, out);
    if (err != KV_OK) JOURNAL(t->w->journal, store, WARN, "ap-row-rotten", "keyspace=%u", kv_key_keyspace(key));
    return err;
}

enum kv_err ap_table_next(struct ap_table *t, struct store_iterator *it, struct kv_slice *key, struct ap_stored *out)
{
    struct store_row row;
    enum kv_err err;
    do err = store_iterator_next(it, &row);
    while (err == KV_OK && stored_read(t, row.key, row.value, out) != KV_OK);
    if (err == KV_OK) *key = row.key;
    return err == KV_NO_MEMORY ? KV_BUSY : err;
}

/* ---- changes ---- */

static bool record_apply(struct ap_table *t, struct kv_slice record)
{
    if (record.size < RECORD_HEADER_BYTES || record.data[0] > STORE_DELETE_RANGE) return false;
    size_t key_size = le16_get(record.data + 1), used = RECORD_HEADER_BYTES + key_size;
    if (used > record.size) return false;
    struct kv_slice key = kv_slice(record.data + RECORD_HEADER_BYTES, key_size);
    struct kv_slice rest = kv_slice(record.data + used, record.size - used);
    struct store_op op = {.kind = (enum store_op_kind)record.data[0],
                          .row = {.class = STORE_AP, .key = key, .value = rest},
                          .range = {key, rest}};
    store_apply(t->w->store, STORE_GROUP_AP, ++t->applied, LOG_TERM, 0, &op, 1);
    return true;
}

static void batch_synced(struct log_append *a, enum kv_err err)
{
    struct ap_batch *b = container_of(a, struct ap_batch, append);
    struct ap_table *t = b->table;
    assert(b == t->batches);
    t->batches = b->next;
    if (t->batches == NULL) t->newest = NULL;
    if (err == KV_OK) t->durable = b->last;
    free(b);
    if (err == KV_OK) t->synced(t);
}

static enum kv_err batch_begin(struct ap_table *t, const struct log_append *a)
{
    struct ap_batch *b = malloc(sizeof *b);
    if (b == NULL) return KV_BUSY;
    *b = (struct ap_batch){.append = *a, .table = t};
    b->append.done = batch_synced;
    enum kv_err err = store_append(t->w->store, &b->append);
    if (err != KV_OK) {
        free(b);
        return err;
    }
    *(t->newest == NULL ? &t->batches : &t->newest->next) = b;
    t->newest = b;
    worker_turn(t->w);
    return KV_OK;
}

static void record_begin(struct ap_table *t, enum store_op_kind kind, struct kv_slice key)
{
    uint8_t header[RECORD_HEADER_BYTES] = {(uint8_t)kind};
    le16_put(header + 1, (uint16_t)key.size);
    kv_buf_clear(&t->record);
    kv_buf_append(&t->record, header, sizeof header);
    kv_buf_append_slice(&t->record, key);
}

static enum kv_err record_commit(struct ap_table *t)
{
    if (t->state != AP_TABLE_READY || t->record.failed) return KV_BUSY;
    struct log_entry entry = {.term = LOG_TERM, .bytes = kv_buf_slice(&t->record)};
    struct log_append a = {.group = STORE_GROUP_AP, .first = t->applied + 1, .entries = &entry, .entry_count = 1};
    if (t->newest == NULL || !store_append_with(t->w->store, &a, &t->newest->append)) {
        enum kv_err err = batch_begin(t, &a);
        if (err != KV_OK) return err;
    }
    t->newest->last = a.first;
    return record_apply(t, entry.bytes) && !t->w->poisoned ? KV_OK : KV_POISONED;
}

/* Commits the change of one row. An empty row stands for none. */
static enum kv_err row_commit(struct ap_table *t, struct kv_slice key, struct kv_slice old_row, struct kv_slice row)
{
    uint64_t old_hash = old_row.size == 0 ? 0 : ap_row_hash(key, old_row);
    uint64_t new_hash = row.size == 0 ? 0 : ap_row_hash(key, row);
    enum kv_err err = record_commit(t);
    if (err == KV_OK) ap_summary_changed(&t->summary, key, old_hash, new_hash);
    return err;
}

enum kv_err ap_table_replace(struct ap_table *t, struct kv_slice key, struct kv_slice old_row,
                             const struct ap_stored *stored)
{
    uint8_t header[AP_STORED_HEADER_BYTES] = {0};
    le64_put(header + ROW_CHECKSUM_BYTES, stored->actor);
    le64_put(header + ROW_CHECKSUM_BYTES + 8, stored->stamp);
    record_begin(t, STORE_PUT, key);
    size_t start = t->record.size;
    kv_buf_append(&t->record, header, sizeof header);
    kv_buf_append_slice(&t->record, stored->row);
    if (!t->record.failed) row_seal(key, t->record.data + start, t->record.size - start);
    return row_commit(t, key, old_row, stored->row);
}

enum kv_err ap_table_put(struct ap_table *t, struct kv_slice key, const struct ap_stored *stored)
{
    struct ap_stored old;
    return ap_table_get(t, key, &old) == KV_IO ? KV_POISONED : ap_table_replace(t, key, old.row, stored);
}

enum kv_err ap_table_delete(struct ap_table *t, struct kv_slice key)
{
    struct ap_stored old;
    if (ap_table_get(t, key, &old) == KV_IO) return KV_POISONED;
    record_begin(t, STORE_DELETE, key);
    return row_commit(t, key, old.row, kv_slice(NULL, 0));
}

enum kv_err ap_table_delete_range(struct ap_table *t, struct kv_range range)
{
    record_begin(t, STORE_DELETE_RANGE, range.from);
    kv_buf_append_slice(&t->record, range.to);
    enum kv_err err = record_commit(t);
    if (err == KV_OK) ap_summary_cleared(&t->summary, range);
    return err;
}

enum kv_err ap_table_room(const struct ap_table *t, bool frees)
{
    struct store *s = t->w->store;
    const struct log *l = store_log(s);
    if (t->state != AP_TABLE_READY) return KV_BUSY;
    if (store_is_full(s) && (!frees || log_bytes_claimed(l) < FREEING_ROOM_BYTES)) return KV_NO_SPACE;
    return store_writes_must_wait(s) || log_is_busy(l) ? KV_BUSY : KV_OK;
}

/* ---- the log group ---- */

static void destroyed(struct store_destroy *d, enum kv_err err)
{
    (void)err; /* the next tick finds out from the store */
    container_of(d, struct ap_table, destruction)->state = AP_TABLE_ABSENT;
}

/* The checkpointed rows stay: they are an older state, which repair brings up to date. */
static void discard_log(struct ap_table *t)
{
    static const uint8_t nowhere[] = {0xFF, 0xFF, 0xFF, 0xFF, 0xFF};
    JOURNAL(t->w->journal, store, WARN, "ap-log-damaged", "action=\"recent AP writes come back from other nodes\"");
    t->state = AP_TABLE_WAITING;
    t->destruction = (struct store_destroy){
        .done = destroyed, .group = STORE_GROUP_AP, .range = {kv_slice(nowhere, 4), kv_slice(nowhere, 5)}};
    store_group_destroy(t->w->store, &t->destruction);
}

static void created(struct log_append *a, enum kv_err err)
{
    struct ap_table *t = container_of(a, struct ap_table, creation);
    if (err == KV_OK) t->state = AP_TABLE_READY;
}

static void create(struct ap_table *t, uint32_t generation)
{
    t->creation = (struct log_append){.done = created, .term = LOG_TERM};
    if (store_group_create(t->w->store, STORE_GROUP_AP, generation, kv_slice(NULL, 0), 0, 0, &t->creation) != KV_OK)
        return;
    t->state = AP_TABLE_WAITING;
    t->generation = generation;
    t->applied = t->durable = t->checkpointed = 0;
}

static void replay(struct ap_table *t);

static void fetched(struct log_fetch *f, enum kv_err err)
{
    struct ap_table *t = container_of(f, struct ap_table, fetch);
    t->is_fetching = false;
    for (uint32_t i = 0; err == KV_OK && i < f->entry_count && !t->w->poisoned; i++)
        if (!record_apply(t, f->entries[i].bytes)) err = KV_CORRUPT;
    log_fetch_free(f);
    if (err == KV_CORRUPT) discard_log(t);
    else if (err == KV_OK) replay(t);
    worker_turn(t->w);
}

static void replay(struct ap_table *t)
{
    struct store *s = t->w->store;
    if (t->applied >= log_last(store_log(s), STORE_GROUP_AP)) {
        t->state = AP_TABLE_READY;
        t->durable = t->applied;
    } else if (!t->is_fetching && !store_is_overrun(s) && !t->w->poisoned) {
        t->is_fetching = true;
        t->fetch = (struct log_fetch){
            .done = fetched, .group = STORE_GROUP_AP, .first = t->applied + 1, .bytes_max = FETCH_BYTES};
        log_fetch(store_log(s), &t->fetch);
    }
}

void ap_table_open(struct ap_table *t)
{
    struct store_group g;
    if (!store_group_get(t->w->store, STORE_GROUP_AP, &g) || g.state == CHECKPOINT_GROUP_TOMBSTONE) return;
    t->generation = g.replica;
    t->applied = g.applied;
    t->state = g.log.damaged ? AP_TABLE_ABSENT : AP_TABLE_REPLAYING;
}

void ap_table_tick(struct ap_table *t, bool is_wanted)
{
    struct store *s = t->w->store;
    struct store_group g = {0};
    bool exists = store_group_get(s, STORE_GROUP_AP, &g);
    switch (t->state) {
    case AP_TABLE_ABSENT:
        if (exists && g.state != CHECKPOINT_GROUP_TOMBSTONE) discard_log(t);
        else if ((exists || is_wanted) && store_format(s) >= row_classes[STORE_AP].format) create(t, g.replica + 1);
        break;
    case AP_TABLE_WAITING: break;
    case AP_TABLE_REPLAYING: replay(t); break;
    case AP_TABLE_READY:
        t->checkpointed = g.checkpointed;
        store_release(s, STORE_GROUP_AP, t->applied);
        ap_summary_tick(t);
        break;
    }
}

void ap_table_close(struct ap_table *t)
{
    for (struct ap_batch *b = t->batches, *next; b != NULL; b = next) {
        next = b->next;
        free(b);
    }
    if (t->is_fetching) log_fetch_free(&t->fetch);
    kv_buf_free(&t->record);
    ap_summary_free(&t->summary);
}
