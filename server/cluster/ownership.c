#include "server/cluster/ownership.h"

#include <stdlib.h>

#include "client/base/text.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/core/feature.h"
#include "storage/store/store_iterator.h"

struct entry {
    struct owner_row row;
    uint64_t changed_ns;
};

struct slot { /* of the index, which is sorted by first keys */
    const struct entry *entry;
    const struct kv_key *reach; /* the highest end of this row and those before it */
    bool is_covered;
};

struct ownership {
    struct kv_map entries; /* key_of() -> struct entry */
    struct kv_map news;    /* partition id -> struct descriptor */
    struct slot *index;    /* one for each entry; NULL: to be rebuilt */
    uint32_t adopted_next; /* EXEC_ROW_ADOPTED; 0: there is none */
};

static uint64_t key_of(uint32_t id, uint32_t range_epoch)
{
    return (uint64_t)id << 32 | range_epoch;
}

static void clear(struct kv_map *m)
{
    uint64_t key;
    void *value;
    for (uint32_t cursor = 0; kv_map_next(m, &cursor, &key, &value);) free(value);
    kv_map_free(m);
    kv_map_init(m);
}

static void drop_index(struct ownership *o)
{
    free(o->index);
    o->index = NULL;
}

static void clear_rows(struct ownership *o)
{
    clear(&o->entries);
    drop_index(o);
    o->adopted_next = 0;
}

bool ownership_init(struct worker *w)
{
    w->ownership = calloc(1, sizeof *w->ownership);
    return w->ownership != NULL;
}

void ownership_free(struct worker *w)
{
    if (w->ownership == NULL) return;
    clear_rows(w->ownership);
    clear(&w->ownership->news);
    free(w->ownership);
}

/* ---- following partition 0 ---- */

static void forget(struct ownership *o, struct kv_slice name)
{
    size_t skip = strlen(EXEC_ROW_OWNERS_PREFIX);
    const uint8_t *id = name.data + skip, *end = name.data + name.size, *slash = memchr(id, '/', name.size - skip);
    uint64_t partition, epoch;
    if (slash != NULL && kv_parse_u64(kv_slice(id, (size_t)(slash - id)), &partition) &&
        kv_parse_u64(kv_slice(slash + 1, (size_t)(end - slash - 1)), &epoch))
        free(kv_map_remove(&o->entries, key_of((uint32_t)partition, (uint32_t)epoch)));
    drop_index(o);
}

static bool is_owner_row(struct kv_slice name)
{
    return kv_range_has((struct kv_range){kv_str(EXEC_ROW_OWNERS_PREFIX), kv_str(EXEC_ROW_OWNERS_END)}, name);
}

/* Takes a row of partition 0, if it is of ownership. Without memory the list would be too short, so the node stops. */
static enum kv_err take(struct worker *w, const struct store_row *stored)
{
    struct ownership *o = w->ownership;
    struct kv_slice name = kv_key_user(KV_KEY_RANGE, stored->key);
    struct value v;
    uint64_t next;
    if (!is_owner_row(name) && !kv_slice_eq(name, kv_str(EXEC_ROW_ADOPTED))) return KV_OK;
    if (value_read(stored->key, stored->value, &v) != KV_OK) return KV_CORRUPT;
    if (!is_owner_row(name)) {
        if (!kv_parse_u64(v.payload, &next)) return KV_CORRUPT;
        o->adopted_next = (uint32_t)next;
        return KV_OK;
    }
    struct entry fresh = {.changed_ns = env_now_ns(w->env)};
    if (!owner_row_decode(v.payload, &fresh.row)) return KV_CORRUPT;
    const struct descriptor *d = &fresh.row.descriptor;
    struct entry *e = kv_map_get(&o->entries, key_of(d->id, d->range_epoch));
    if (e == NULL) {
        e = malloc(sizeof *e);
        if (e == NULL || !kv_map_put(&o->entries, key_of(d->id, d->range_epoch), e)) abort();
        drop_index(o);
    }
    *e = fresh;
    if (fresh.row.has_begun) map_learn_leaderless(w, d, 0);
    return KV_OK;
}

static enum kv_err load_range(struct worker *w, const char *from, const char *to)
{
    struct kv_key first, end;
    struct store_iterator it;
    struct store_row row;
    enum kv_err err;
    (void)kv_key_range(KV_KEYSPACE_SYSTEM, kv_str(from), &first);
    (void)kv_key_range(KV_KEYSPACE_SYSTEM, kv_str(to), &end);
    store_iterator_open(&it, w->store, STORE_DATA, (struct kv_range){kv_key_slice(&first), kv_key_slice(&end)},
                        STORE_ASCENDING);
    while ((err = store_iterator_next(&it, &row)) == KV_OK && (err = take(w, &row)) == KV_OK) continue;
    store_iterator_close(&it);
    return err == KV_NOT_FOUND ? KV_OK : err;
}

enum kv_err ownership_load(struct worker *w)
{
    clear_rows(w->ownership);
    enum kv_err err = load_range(w, EXEC_ROW_ADOPTED, EXEC_ROW_ADOPTED "0");
    return err == KV_OK ? load_range(w, EXEC_ROW_OWNERS_PREFIX, EXEC_ROW_OWNERS_END) : err;
}

void ownership_observe(struct worker *w, const struct store_op *ops, uint32_t count)
{
    for (const struct store_op *op = ops; op < ops + count; op++) {
        if (op->row.class != STORE_DATA || op->kind == STORE_DELETE_RANGE) continue;
        struct kv_slice name = kv_key_user(KV_KEY_RANGE, op->row.key);
        if (op->kind == STORE_PUT) (void)take(w, &op->row); /* it was encoded a moment ago */
        else if (is_owner_row(name)) forget(w->ownership, name);
    }
}

/* ---- ranges ---- */

static bool is_before_end(struct kv_slice key, const struct kv_key *end)
{
    return end->size == 0 || kv_slice_cmp(key, kv_key_slice(end)) < 0;
}

static const struct kv_key *later_end(const struct kv_key *a, const struct kv_key *b)
{
    return a->size != 0 && is_before_end(kv_key_slice(a), b) ? b : a;
}

/* The first slot whose row may hold that key or a later one. */
static uint32_t first_reaching(const struct ownership *o, const struct kv_key *key)
{
    uint32_t low = 0, high = o->entries.count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (is_before_end(kv_key_slice(key), o->index[middle].reach)) high = middle;
        else low = middle + 1;
    }
    return low;
}

/* Rows of range epochs above `epoch` hold all these keys. */
static bool is_covered(const struct ownership *o, const struct kv_key *from, const struct kv_key *to, uint32_t epoch)
{
    const struct kv_key *reached = from;
    for (uint32_t i = first_reaching(o, from); i < o->entries.count; i++) {
        const struct descriptor *d = &o->index[i].entry->row.descriptor;
        if (kv_slice_cmp(kv_key_slice(&d->from), kv_key_slice(reached)) > 0) return false;
        if (d->range_epoch <= epoch) continue;
        reached = later_end(reached, &d->to);
        if (later_end(reached, to) == reached) return true;
    }
    return false;
}

static int slot_order(const void *a, const void *b)
{
    const struct descriptor *x = &((const struct slot *)a)->entry->row.descriptor;
    const struct descriptor *y = &((const struct slot *)b)->entry->row.descriptor;
    int order = kv_slice_cmp(kv_key_slice(&x->from), kv_key_slice(&y->from));
    uint64_t first = key_of(x->id, x->range_epoch), second = key_of(y->id, y->range_epoch);
    return order != 0 ? order : (first > second) - (first < second);
}

static const struct ownership *indexed(const struct worker *w)
{
    struct ownership *o = w->ownership;
    if (o->index != NULL) return o;
    struct slot *index = o->index = calloc(o->entries.count + 1, sizeof *index);
    if (index == NULL) abort(); /* no question could be answered */
    uint32_t count = 0;
    uint64_t key;
    void *value;
    for (uint32_t cursor = 0; kv_map_next(&o->entries, &cursor, &key, &value);) index[count++].entry = value;
    qsort(index, count, sizeof *index, slot_order);
    for (uint32_t i = 0; i < count; i++) {
        const struct kv_key *end = &index[i].entry->row.descriptor.to;
        index[i].reach = i == 0 ? end : later_end(index[i - 1].reach, end);
    }
    for (uint32_t i = 0; i < count; i++) {
        const struct descriptor *d = &index[i].entry->row.descriptor;
        index[i].is_covered = is_covered(o, &d->from, &d->to, d->range_epoch);
    }
    return o;
}

/* ---- questions ---- */

static const struct owner_row *next(const struct worker *w, uint32_t *cursor, bool is_obsolete)
{
    const struct ownership *o = indexed(w);
    while (*cursor < o->entries.count) {
        const struct slot *s = &o->index[(*cursor)++];
        const struct owner_row *row = &s->entry->row;
        if ((s->is_covered || keyspaces_is_gone(w, row->descriptor.keyspace)) == is_obsolete) return row;
    }
    return NULL;
}

const struct owner_row *ownership_next(const struct worker *w, uint32_t *cursor)
{
    return next(w, cursor, false);
}

const struct owner_row *ownership_next_obsolete(const struct worker *w, uint32_t *cursor)
{
    return next(w, cursor, true);
}

const struct owner_row *ownership_last_later(const struct worker *w, const struct descriptor *d)
{
    const struct ownership *o = indexed(w);
    const struct owner_row *last = NULL;
    for (uint32_t i = first_reaching(o, &d->from); i < o->entries.count; i++) {
        const struct owner_row *row = &o->index[i].entry->row;
        const struct descriptor *other = &row->descriptor;
        if (!is_before_end(kv_key_slice(&other->from), &d->to)) break;
        bool is_later =
            other->id == d->id ? descriptor_epochs(other) > descriptor_epochs(d) : other->range_epoch > d->range_epoch;
        if (is_later && !o->index[i].is_covered && is_before_end(kv_key_slice(&d->from), &other->to)) last = row;
    }
    return last;
}

uint64_t ownership_changed_ns(const struct owner_row *row)
{
    return container_of(row, struct entry, row)->changed_ns;
}

bool ownership_is_adopted(const struct worker *w)
{
    return w->ownership->adopted_next != 0;
}

bool ownership_covers(const struct worker *w, const struct kv_keyspace *k)
{
    struct kv_key from, to;
    kv_key_start(k->kind, k->id, &from);
    kv_key_end(k->kind, k->id, &to);
    return is_covered(indexed(w), &from, &to, 0);
}

const struct kv_keyspace *ownership_next_unlisted(const struct worker *w, uint32_t node, uint32_t *cursor)
{
    uint32_t count;
    uint64_t version;
    const struct kv_keyspace *all = keyspaces_all(w, &count, &version);
    if (ownership_is_adopted(w) && node >= w->ownership->adopted_next) return NULL;
    while (*cursor < count)
        if (!ownership_covers(w, &all[(*cursor)++])) return &all[*cursor - 1];
    return NULL;
}

bool ownership_is_superseded(const struct worker *w, const struct descriptor *d)
{
    struct descriptor latest = *d;
    latest.conf_epoch = UINT32_MAX;
    return ownership_last_later(w, &latest) != NULL;
}

bool ownership_confirms(const struct worker *w, const struct descriptor *d)
{
    const struct entry *e = kv_map_get(&w->ownership->entries, key_of(d->id, d->range_epoch));
    if (d->id == KV_PARTITION_SYSTEM) return true;
    return e != NULL && e->row.has_begun && e->row.descriptor.conf_epoch == d->conf_epoch && e->row.incoming_count == 0;
}

bool ownership_may_begin(const struct worker *w, const struct descriptor *first)
{
    const struct entry *e = kv_map_get(&w->ownership->entries, key_of(first->id, first->range_epoch));
    if (e != NULL ? e->row.has_begun : ownership_is_adopted(w)) return false;
    return !ownership_is_superseded(w, first);
}

/* ---- announcements ---- */

static bool has_row(const struct worker *w, const struct descriptor *d)
{
    const struct entry *e = kv_map_get(&w->ownership->entries, key_of(d->id, d->range_epoch));
    return e != NULL && e->row.has_begun && e->row.descriptor.conf_epoch >= d->conf_epoch;
}

/* A descriptor of a lower level may be followed by an entry that adds a node without listing it. */
void ownership_hear(struct worker *w, const struct descriptor *d)
{
    if (d->id == KV_PARTITION_SYSTEM || descriptor_feature(d) < ENTRY_OWNER_ROWS) return;
    if (map_replica(w, KV_PARTITION_SYSTEM) == NULL || has_row(w, d)) return;
    struct descriptor *kept = kv_map_get(&w->ownership->news, d->id);
    if (kept != NULL && descriptor_epochs(kept) >= descriptor_epochs(d)) return;
    if (kept == NULL) {
        kept = malloc(sizeof *kept);
        if (kept == NULL || !kv_map_put(&w->ownership->news, d->id, kept)) {
            free(kept); /* leaders repeat their announcements */
            return;
        }
    }
    *kept = *d;
    kept->list = kv_slice(NULL, 0);
}

uint32_t ownership_news(struct worker *w, const struct descriptor **out, uint32_t max)
{
    struct kv_map *news = &w->ownership->news;
    uint32_t count = 0;
    uint64_t id;
    void *value;
    if (map_replica(w, KV_PARTITION_SYSTEM) == NULL) { /* it has moved away */
        clear_rows(w->ownership);
        clear(news);
    }
    if (news->count == 0) return 0;
    struct kv_map left = {0};
    for (uint32_t cursor = 0; kv_map_next(news, &cursor, &id, &value);) {
        const struct descriptor *d = value;
        bool is_old = has_row(w, d) || keyspaces_is_gone(w, d->keyspace) ||
                      is_covered(indexed(w), &d->from, &d->to, d->range_epoch);
        if (is_old || !kv_map_put(&left, id, value)) free(value);
        else if (count < max) out[count++] = d;
    }
    kv_map_free(news);
    *news = left;
    return count;
}
