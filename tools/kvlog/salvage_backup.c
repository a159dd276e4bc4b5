#include <assert.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>
#include <time.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "client/base/text.h"
#include "server/backup/ap_catalog.h"
#include "server/commands/catalog/exec_directory.h"
#include "server/commands/catalog/restore_record.h"
#include "server/commands/collection/backup_form.h"
#include "server/commands/collection/element_shape.h"
#include "server/commands/keyed_records.h"
#include "server/commands/strays.h"
#include "server/core/archive_hold.h"
#include "tools/kvlog/salvage.h"
#include "tools/recovery/backup/backup_catalog.h"

/* Pass 5 for `kvlog backup`: all keyspaces, as a backup. Elements do not name their key, so the heads of collections
 * are kept in memory. Each is written right after its elements, since a restore keeps those only for a limited time
 * without it. A collection that has lost an element is left out whole. Each node's AP rows get files of their own,
 * which a restore merges. */
enum { KEYSPACES_MAX = KV_KEYSPACES_MAX + 1, HEADS_BYTES = 16 << 20 };

struct saving {
    struct backup_dir dir;
    struct salvage_owners owners;
    const struct salvage *s; /* whose rows these are */
    struct kv_arena arena;
    struct kv_keyspace keyspaces[KEYSPACES_MAX];
    enum kv_key_kind kinds[KEYSPACES_MAX]; /* by which their stored keys are encoded */
    uint32_t keyspace_count;
    struct memtable *heads; /* STORE_DATA: their rows; STORE_ELEMENTS: prefix -> encoded key */
    struct kv_key open;     /* the collection whose elements are being written; empty: none */
    struct kv_buf record, stray_name;
    uint64_t lost;
    uint64_t next_id;           /* of keyspaces, by partition 0: it knows nothing of this one or later ones */
    struct ap_catalog recalled; /* the latest list among AP rows */
};

__attribute__((format(printf, 2, 3))) static void warn(struct saving *x, const char *format, ...)
{
    char text[800];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    backup_dir_add_warning(&x->dir, text);
}

/* ---- keyspaces ---- */

static const struct kv_keyspace *keyspace_of(const struct saving *x, uint32_t id)
{
    for (uint32_t i = 0; i < x->keyspace_count; i++)
        if (x->keyspaces[i].id == id) return &x->keyspaces[i];
    return NULL;
}

static void keyspace_add(struct saving *x, const struct kv_keyspace *k, enum kv_key_kind kind)
{
    uint32_t at = kv_keyspace_is_default(k) ? 0 : x->keyspace_count;
    if (at == KEYSPACES_MAX || keyspace_is_hidden(k)) return;
    x->keyspaces[at] = *k;
    x->kinds[at] = kind;
    x->keyspace_count += at == x->keyspace_count;
}

static bool catalog_row(void *context, struct kv_slice key, struct kv_slice row)
{
    static const uint8_t prefix[] = {0, 0, 0, KV_KEYSPACE_SYSTEM, 'k', '/'};
    static const char next_id[] = "\0\0\0\0" EXEC_ROW_KEYSPACE;
    struct saving *x = context;
    struct kv_keyspace k;
    struct value v;
    if (kv_slice_eq(key, kv_slice(next_id, sizeof next_id - 1)) && !salvage_is_anothers(&x->owners, x->s, key) &&
        (value_read(key, row, &v) != KV_OK || !kv_parse_u64(v.payload, &x->next_id)))
        x->next_id = UINT32_MAX;
    if (kv_slice_cmp(key, kv_slice(prefix, sizeof prefix)) < 0) return true;
    if (key.size < sizeof prefix || memcmp(key.data, prefix, sizeof prefix) != 0) return false;
    if (value_read(key, row, &v) != KV_OK || salvage_is_anothers(&x->owners, x->s, key)) return true;
    struct kv_slice own = kv_arena_copy(&x->arena, v.payload);
    if (own.data != NULL && kv_keyspace_decode(own, &x->arena, &k) == KV_OK) keyspace_add(x, &k, k.kind);
    return true;
}

static bool recalled_row(void *context, struct kv_slice key, struct kv_slice row)
{
    struct saving *x = context;
    struct ap_catalog list;
    if (ap_catalog_read(key, row, &x->arena, &list) && list.version >= x->recalled.version) x->recalled = list;
    return key.size < sizeof(uint32_t) || kv_key_keyspace(key) == KV_KEYSPACE_SYSTEM;
}

/* For a keyspace that no list names there are only its partitions' descriptors to go by. */
static void keyspace_invent(struct saving *x, const struct salvage_group *g)
{
    uint32_t id = g->descriptor.keyspace;
    if (!g->has_mark || g->installing || id == KV_KEYSPACE_SYSTEM || keyspace_of(x, id) != NULL) return;
    if (id < x->next_id) return; /* it was dropped */
    char name[32];
    (void)snprintf(name, sizeof name, "keyspace-%" PRIu32, id);
    struct kv_keyspace k = {.id = id,
                            .name = kv_arena_copy(&x->arena, kv_str(name)),
                            .kind = g->rule.kind == KV_KEY_HASH ? KV_KEY_HASH : KV_KEY_RANGE};
    if (k.name.data != NULL) keyspace_add(x, &k, g->rule.kind);
    warn(x, "no survivor has the definition of keyspace %" PRIu32 ": it is called %s, and is empty if it was AP", id,
         name);
}

static bool recalls_later_keyspace(const struct saving *x)
{
    for (uint32_t i = 0; i < x->recalled.count; i++)
        if (x->recalled.keyspaces[i].id >= x->next_id) return true;
    return false;
}

/* A replica of partition 0 may be behind what other survivors, or other partitions, have seen. */
static void keyspaces_find(struct saving *x)
{
    const struct salvage *stores = x->owners.stores;
    bool has_catalog = salvage_owner(&x->owners, kv_slice("\0\0\0\0k/", 6), &x->s) != NULL;
    keyspace_add(x, &exec_keyspace_default, KV_KEY_HASH);
    x->next_id = EXEC_KEYSPACE_FIRST;
    for (x->s = stores; has_catalog && x->s < stores + x->owners.count; x->s++)
        (void)salvage_visit(x->s, &(struct salvage_visit){STORE_DATA, x, catalog_row, NULL});
    for (const struct salvage *s = stores; s < stores + x->owners.count; s++)
        (void)salvage_visit(s, &(struct salvage_visit){STORE_AP, x, recalled_row, NULL});
    if (has_catalog ? recalls_later_keyspace(x) : x->recalled.keyspaces != NULL) {
        x->keyspace_count = 1;
        for (uint32_t i = 0; i < x->recalled.count; i++)
            keyspace_add(x, &x->recalled.keyspaces[i], x->recalled.keyspaces[i].kind);
        warn(x, "the survivor has %s replica of partition 0: keyspaces are as it last heard of them",
             has_catalog ? "an outdated" : "no");
    } else if (!has_catalog) {
        warn(x, "the survivor has no replica of partition 0: keyspaces that it has no replica of are missing");
        x->lost++;
    }
    for (const struct salvage *s = stores; s < stores + x->owners.count; s++)
        for (size_t i = 0; i < s->group_count; i++) keyspace_invent(x, s->groups[i]);
}

/* Every node keeps the table in its file `access`, followed by a checksum. */
static enum kv_err users_save(struct saving *x)
{
    enum { CHECKSUM_BYTES = 8, ROOM = ACCESS_TABLE_BYTES_MAX + CHECKSUM_BYTES };
    struct access_table latest = {0}, table;
    uint8_t *b = malloc(ROOM);
    if (b == NULL) return KV_BUSY;
    for (const struct salvage *s = x->owners.stores; s < x->owners.stores + x->owners.count; s++) {
        size_t size = kvlog_file_read(s->k, "access", b, ROOM);
        if (size == 0) continue;
        struct kv_slice text = kv_slice(b, size < CHECKSUM_BYTES ? 0 : size - CHECKSUM_BYTES);
        if (text.size == 0 || le64_get(b + text.size) != kv_hash64(text, 0) ||
            access_table_parse(text, &table) != KV_OK) {
            warn(x, "the file of users and rights of node %" PRIu32 " is damaged, and is left out", s->k->node_id);
        } else if (table.version < latest.version) {
            access_table_free(&table);
        } else {
            access_table_free(&latest);
            latest = table;
        }
    }
    backup_dir_set_access(&x->dir, &latest);
    access_table_free(&latest);
    free(b);
    return KV_OK;
}

/* ---- what may be missing ---- */

static struct kv_key next_start(const struct saving *x, const struct kv_key *after, struct kv_key end)
{
    for (const struct salvage *s = x->owners.stores; s < x->owners.stores + x->owners.count; s++)
        for (size_t i = 0; i < s->group_count; i++) {
            const struct kv_key *from = &s->groups[i]->descriptor.from;
            if (kv_slice_cmp(kv_key_slice(from), kv_key_slice(after)) > 0 &&
                kv_slice_cmp(kv_key_slice(from), kv_key_slice(&end)) < 0)
                end = *from;
        }
    return end;
}

static void warn_of_gap(struct saving *x, const struct kv_keyspace *k, const struct kv_key *from,
                        const struct kv_key *to)
{
    char a[270], b[270];
    x->lost++;
    if (k->kind == KV_KEY_HASH) {
        warn(x, "keyspace %.*s: slots %u to %u are lost: the survivor has no replica of them", (int)k->name.size,
             (const char *)k->name.data, kv_key_slot(kv_key_slice(from)), kv_key_slot(kv_key_slice(to)) - 1u);
        return;
    }
    kvlog_key_text(kv_key_user(KV_KEY_RANGE, kv_key_slice(from)), a, sizeof a);
    kvlog_key_text(kv_key_user(KV_KEY_RANGE, kv_key_slice(to)), b, sizeof b);
    warn(x, "keyspace %.*s: keys from '%s' up to '%s' are lost: the survivor has no replica of them", (int)k->name.size,
         (const char *)k->name.data, a, b);
}

static bool stays_member(const struct salvage *s, const struct descriptor *d)
{
    const struct salvage_group *own = salvage_find(s, d->id);
    if (own == NULL || !own->has_mark) return false;
    for (const struct descriptor_replica *r = d->replicas; r < d->replicas + d->replica_count; r++)
        if (r->role != DESCRIPTOR_VOTER_OUTGOING && (r->node == s->k->node_id || s->k->node_id == 0)) return true;
    return false;
}

/* A replica that was moved away keeps its rows until the next checkpoint, and one that was set aside keeps them for
 * good. Meanwhile the other members have gone on. */
static void warn_if_outdated(struct saving *x, const struct kv_keyspace *k, const struct salvage *store,
                             const struct descriptor *d)
{
    for (const struct salvage *s = x->owners.stores; s < x->owners.stores + x->owners.count; s++)
        if (stays_member(s, d) && (!s->k->is_set_aside || d->replica_count == 1)) return;
    warn(x, "keyspace %.*s: partition %" PRIu32 " was %s the survivor: its later writes are missing", (int)k->name.size,
         (const char *)k->name.data, d->id, store->k->is_set_aside ? "set aside on" : "moved off");
    x->lost++;
}

static bool has_set_aside(const struct saving *x)
{
    for (uint32_t i = 0; i < x->owners.count; i++)
        if (x->owners.stores[i].k->is_set_aside) return true;
    return false;
}

static void warn_of_keyspace(struct saving *x, const struct kv_keyspace *k, enum kv_key_kind kind)
{
    struct kv_key at, end;
    uint64_t oldest_ms = UINT64_MAX;
    const struct salvage *store;
    bool is_loading = false;
    if (k->mode == KV_MODE_AP)
        warn(x, "AP keyspace %.*s has only the writes that reached the survivor", (int)k->name.size,
             (const char *)k->name.data);
    if (k->mode == KV_MODE_AP && has_set_aside(x)) /* a last copy looks like a row whose tombstone was purged */
        warn(x, "AP keyspace %.*s may have keys that were deleted after a state was set aside", (int)k->name.size,
             (const char *)k->name.data);
    kv_key_start(kind, k->id, &at);
    kv_key_end(kind, k->id, &end);
    while (kv_slice_cmp(kv_key_slice(&at), kv_key_slice(&end)) < 0) {
        const struct salvage_group *g = salvage_owner(&x->owners, kv_key_slice(&at), &store);
        struct kv_key next = g != NULL ? g->descriptor.to : next_start(x, &at, end);
        if (g == NULL) warn_of_gap(x, k, &at, &next);
        else if (g->mark.clock_ms < oldest_ms) oldest_ms = g->mark.clock_ms;
        if (g != NULL) warn_if_outdated(x, k, store, &g->descriptor);
        is_loading |= g != NULL && hold_lacks_keys(g->descriptor.hold);
        at = next.size == 0 ? end : next;
    }
    if (is_loading)
        warn(x, "keyspace %.*s was being restored, and is incomplete", (int)k->name.size, (const char *)k->name.data);
    x->lost += is_loading;
    char when[32];
    struct tm utc;
    if (oldest_ms == UINT64_MAX || k->mode == KV_MODE_AP) return;
    (void)strftime(when, sizeof when, "%F %T UTC", gmtime_r(&(time_t){(time_t)(oldest_ms / 1000)}, &utc));
    warn(x, "keyspace %.*s: writes after %s may be missing, if they did not reach the survivor", (int)k->name.size,
         (const char *)k->name.data, when);
}

/* ---- rows ---- */

/* NULL: its keyspace is not saved. An element is saved if its head is. */
static const struct kv_keyspace *row_keyspace(struct saving *x, struct kv_slice key, enum kv_key_kind *kind)
{
    const struct kv_keyspace *k = key.size < 4 ? NULL : keyspace_of(x, kv_key_keyspace(key));
    if (k != NULL) *kind = x->kinds[k - x->keyspaces];
    return k;
}

static bool record_write(struct saving *x, const struct kv_keyspace *k)
{
    bool ok = !x->record.failed && !x->stray_name.failed && backup_dir_write(&x->dir, k, kv_buf_slice(&x->record));
    kv_buf_clear(&x->record);
    return ok;
}

static void lose(struct saving *x, struct kv_slice key)
{
    char name[270];
    kvlog_key_text(key, name, sizeof name);
    (void)fprintf(stderr, "%skey %s: the value is not what was written: lost\n", x->s->k->place, name);
    x->lost++;
}

static bool head_write(struct saving *x, struct kv_slice key, struct kv_slice row)
{
    struct value v;
    enum kv_key_kind kind;
    const struct kv_keyspace *k = row_keyspace(x, key, &kind);
    if (k == NULL) return true;
    value_peek(row, &v);
    struct kv_slice user_key = stray_name_for_backup(&k->rule, key, value_user_key(kind, key, &v), &x->stray_name);
    if (backup_form_put_value(&x->record, user_key, v)) return record_write(x, k);
    kv_buf_clear(&x->record);
    lose(x, key);
    return true;
}

static bool data_row(void *context, struct kv_slice key, struct kv_slice row)
{
    struct saving *x = context;
    struct element_key prefix;
    struct value v;
    enum kv_key_kind kind = KV_KEY_RANGE;
    bool is_of_catalog = key.size >= 4 && kv_key_keyspace(key) == KV_KEYSPACE_SYSTEM;
    if ((!is_of_catalog && row_keyspace(x, key, &kind) == NULL) || salvage_is_anothers(&x->owners, x->s, key))
        return true;
    if (value_read(key, row, &v) != KV_OK) {
        lose(x, key);
        return true;
    }
    if ((v.flags & VALUE_FLAG_PLACEHOLDER) != 0) return true;
    if (is_of_catalog) return backup_catalog_add(&x->dir, 0, kv_key_user(KV_KEY_RANGE, key), v.payload);
    if (!head_has_rows(&v)) return head_write(x, key, row);
    element_prefix(kind, key, &prefix);
    return memtable_put(x->heads, &(struct store_row){STORE_DATA, .key = key, .value = row}) &&
           memtable_put(x->heads, &(struct store_row){STORE_ELEMENTS, .key = element_key_slice(&prefix), .value = key});
}

/* The encoded key of the element's collection. False: it is not to be saved. */
static bool head_of(struct saving *x, struct kv_slice element, struct kv_slice *key)
{
    enum kv_key_kind kind;
    struct kv_slice none = {0}, row;
    if (row_keyspace(x, element, &kind) == NULL || element.size < element_prefix_size(kind)) return false;
    struct kv_slice prefix = kv_slice(element.data, element_prefix_size(kind));
    return memtable_get(x->heads, STORE_ELEMENTS, prefix, none, key) == MEMTABLE_VALUE &&
           memtable_get(x->heads, STORE_DATA, *key, none, &row) == MEMTABLE_VALUE;
}

static void collection_lose(struct saving *x, struct kv_slice element)
{
    struct kv_slice key;
    if (!head_of(x, element, &key)) return;
    lose(x, key);
    (void)memtable_delete(x->heads, &(struct store_row){STORE_DATA, .key = key}); /* in place */
}

static bool is_derived(struct saving *x, struct kv_slice element)
{
    enum kv_key_kind kind;
    if (row_keyspace(x, element, &kind) == NULL || element.size < element_prefix_size(kind)) return false;
    size_t skipped = element_prefix_size(kind);
    return element_is_derived(kv_slice(element.data + skipped, element.size - skipped));
}

static bool element_check(void *context, struct kv_slice key, struct kv_slice row)
{
    if (!row_is_intact(STORE_ELEMENTS, key, row) && !is_derived(context, key)) collection_lose(context, key);
    return true;
}

static void elements_gap(void *context, struct kv_range gap)
{
    struct saving *x = context;
    struct memtable_cursor at;
    struct store_row prefix;
    bool deleted;
    collection_lose(x, gap.from);
    if (!memtable_seek(x->heads, STORE_ELEMENTS, gap.from, &at)) abort();
    while (memtable_next(&at, &prefix, &deleted) && kv_range_has(gap, prefix.key)) collection_lose(x, prefix.key);
}

/* Ends the open collection, unless it is `next`. */
static bool collection_switch(struct saving *x, struct kv_slice next)
{
    struct kv_slice key = kv_key_slice(&x->open), row;
    if (kv_slice_eq(key, next)) return true;
    if (key.size > 0 && memtable_get(x->heads, STORE_DATA, key, kv_slice(NULL, 0), &row) == MEMTABLE_VALUE) {
        if (!head_write(x, key, row)) return false;
        (void)memtable_delete(x->heads, &(struct store_row){STORE_DATA, .key = key}); /* in place */
    }
    assert(next.size <= sizeof x->open.bytes);
    memcpy(x->open.bytes, next.data, next.size);
    x->open.size = (uint16_t)next.size;
    return true;
}

static bool element_row(void *context, struct kv_slice element, struct kv_slice row)
{
    struct saving *x = context;
    struct kv_slice key, payload;
    enum kv_key_kind kind = KV_KEY_HASH;
    if (!head_of(x, element, &key) || row_unseal(element, row, &payload) != KV_OK) return true;
    if (!collection_switch(x, key)) return false;
    const struct kv_keyspace *k = row_keyspace(x, element, &kind);
    struct kv_slice head_row;
    struct value head = {0};
    if (memtable_get(x->heads, STORE_DATA, key, kv_slice(NULL, 0), &head_row) == MEMTABLE_VALUE)
        value_peek(head_row, &head);
    struct element_key suffix;
    size_t skipped = element_prefix_size(kind);
    if (!element_suffix_for_backup(&head, kv_slice(element.data + skipped, element.size - skipped), &suffix))
        return true;
    struct kv_slice user_key = stray_name_for_backup(&k->rule, key, value_user_key(kind, key, &head), &x->stray_name);
    if (backup_element_has_halves(user_key, payload)) {
        backup_put_half(&x->record, user_key, element_key_slice(&suffix), payload, false);
        backup_put_half(&x->record, user_key, element_key_slice(&suffix), payload, true);
        return record_write(x, k);
    }
    size_t start = backup_record_begin(&x->record, BACKUP_ELEMENTS, user_key);
    if (!backup_form_put_element(&x->record, &head, element_key_slice(&suffix), payload)) {
        kv_buf_clear(&x->record);
        collection_lose(x, element);
        return true;
    }
    backup_record_end(&x->record, start);
    return record_write(x, k);
}

static bool ap_row(void *context, struct kv_slice key, struct kv_slice row)
{
    struct saving *x = context;
    struct kv_slice payload;
    enum kv_key_kind kind;
    const struct kv_keyspace *k = row_keyspace(x, key, &kind);
    if (k == NULL || k->mode != KV_MODE_AP) return true;
    if (row_unseal(key, row, &payload) == KV_OK) backup_put_ap(&x->record, kv_key_user(kind, key), row);
    else lose(x, key);
    return record_write(x, k);
}

/* Records have no checksum, and stay with the replica that is ahead. */
static bool keyed_row(void *context, struct kv_slice key, struct kv_slice rows)
{
    struct saving *x = context;
    const struct salvage *owner = x->s;
    enum kv_key_kind kind;
    const struct kv_keyspace *k = row_keyspace(x, key, &kind);
    (void)salvage_owner(&x->owners, key, &owner);
    if (k == NULL || k->mode == KV_MODE_AP || owner != x->s ||
        (kind != KV_KEY_RANGE && key.size < KV_KEY_PREFIX_BYTES_MAX))
        return true;
    size_t start = keyed_record_begin(&x->record, kind, key);
    kv_buf_append_slice(&x->record, rows);
    backup_record_end(&x->record, start);
    return record_write(x, k);
}

/* Those of the last collection, and of streams without a row. */
static enum kv_err heads_write(struct saving *x)
{
    struct memtable_cursor at;
    struct store_row row;
    bool deleted, ok = collection_switch(x, kv_str("")) && memtable_seek(x->heads, STORE_DATA, kv_slice(NULL, 0), &at);
    while (ok && memtable_next(&at, &row, &deleted)) ok = deleted || head_write(x, row.key, row.value);
    return ok ? KV_OK : KV_IO;
}

static enum kv_err store_save(struct saving *x)
{
    struct salvage_visit visits[] = {{STORE_DATA, x, data_row, NULL},
                                     {STORE_ELEMENTS, x, element_check, elements_gap},
                                     {STORE_ELEMENTS, x, element_row, NULL}};
    x->heads = memtable_create(HEADS_BYTES);
    enum kv_err err = x->heads == NULL ? KV_BUSY : KV_OK;
    for (size_t i = 0; err == KV_OK && i < sizeof visits / sizeof visits[0]; i++)
        if (visits[i].class != STORE_ELEMENTS || !memtable_is_empty(x->heads)) err = salvage_visit(x->s, &visits[i]);
    if (err == KV_OK) err = heads_write(x);
    memtable_destroy(x->heads);
    if (err == KV_OK) err = salvage_visit_keyed(x->s, &(struct salvage_visit){STORE_DEDUP, x, keyed_row, NULL});
    if (err == KV_OK) err = salvage_visit(x->s, &(struct salvage_visit){STORE_AP, x, ap_row, NULL});
    return err == KV_OK && !backup_dir_end_file(&x->dir) ? KV_IO : err;
}

static enum kv_err save(struct saving *x, uint64_t damages)
{
    enum kv_err err = users_save(x);
    keyspaces_find(x);
    for (uint32_t i = 0; i < x->keyspace_count; i++) {
        backup_dir_add_keyspace(&x->dir, &x->keyspaces[i]);
        warn_of_keyspace(x, &x->keyspaces[i], x->kinds[i]);
    }
    uint64_t lost_ranges = x->lost;
    for (x->s = x->owners.stores; err == KV_OK && x->s < x->owners.stores + x->owners.count; x->s++)
        err = store_save(x);
    damages += x->lost - lost_ranges;
    if (damages > 0)
        warn(x, "the survivor's files could not be used in %" PRIu64 " places; kvlog verify names any damage", damages);
    return err == KV_OK && !backup_dir_finish(&x->dir) ? KV_IO : err;
}

int salvage_backup(const struct salvage *stores, uint32_t count, uint64_t damages, const char *path)
{
    static struct saving x; /* too large for the stack, and needed once */
    x = (struct saving){.owners = {.stores = stores, .count = count}};
    struct dest dest;
    if (dest_open_directory(&dest, &(struct dest_options){.location = path, .creates = true}) != KV_OK ||
        !backup_dir_create(&x.dir, &dest, "")) {
        (void)fprintf(stderr, "kvlog: %s\n", dest.why);
        dest_close(&dest);
        return KVLOG_FAILED;
    }
    enum kv_err err = save(&x, damages);
    int code = x.lost + damages > 0 ? KVLOG_DAMAGED : KVLOG_OK;
    if (err == KV_OK) {
        (void)fprintf(stderr, "%s: %" PRIu64 " keys saved; kvctl backup verify says what may be missing\n", path,
                      backup_dir_total(&x.dir, "keys"));
    } else {
        (void)fprintf(stderr, "kvlog: %s\n", x.dir.why[0] != '\0' ? x.dir.why : kv_err_text(err));
        backup_dir_remove(&x.dir);
        code = KVLOG_FAILED;
    }
    backup_dir_close(&x.dir);
    dest_close(&dest);
    kv_buf_free(&x.record);
    kv_buf_free(&x.stray_name);
    kv_arena_free(&x.arena);
    return code;
}
