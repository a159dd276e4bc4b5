#include "server/cluster/keyspaces.h"

#include <stdlib.h>

#include "client/base/text.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer_codec.h"
#include "server/cluster/nodes.h"
#include "server/commands/catalog/exec_directory.h"
#include "server/commands/catalog/restore_record.h"
#include "server/commands/entry_rules.h"
#include "server/core/feature.h"

/* Rows are few and change seldom, so every change reads them all: there is one way to know something, also
 * after a restart or a snapshot. */
struct keyspaces {
    struct kv_arena memory;   /* of the list */
    struct kv_keyspace *list; /* `default`, and then the others by id */
    uint32_t count, next_id;
    uint64_t directory; /* index of the entry that changed it last */
    bool known;         /* from a replica of partition 0, or told */
    bool is_confirmed;  /* it has matched partition 0 since the start, and has not gone back since */
    const struct kv_keyspace *databases[KV_DATABASE_MAX + 1]; /* by number: each command on one asks */
};

struct keyspaces *keyspaces_create(void)
{
    struct keyspaces *k = calloc(1, sizeof *k);
    if (k == NULL) return NULL;
    k->next_id = EXEC_KEYSPACE_FIRST;
    k->list = kv_arena_alloc(&k->memory, sizeof *k->list);
    if (k->list == NULL) {
        free(k);
        return NULL;
    }
    k->list[0] = exec_keyspace_default;
    k->count = 1;
    k->databases[0] = &k->list[0];
    return k;
}

void keyspaces_destroy(struct keyspaces *k)
{
    if (k == NULL) return;
    kv_arena_free(&k->memory);
    free(k);
}

/* ---- reading the rows ---- */

/* The payload of a row of partition 0, in the arena. KV_NOT_FOUND. */
static enum kv_err row_read(struct worker *w, struct kv_slice row, struct kv_arena *arena, struct value *v)
{
    struct kv_key key;
    struct kv_slice bytes;
    enum kv_err err = kv_key_encode(&kv_key_rule_system, row, &key);
    if (err == KV_OK) err = store_get(w->store, STORE_DATA, kv_key_slice(&key), kv_slice(NULL, 0), &bytes);
    if (err == KV_OK) err = value_read(kv_key_slice(&key), bytes, v);
    if (err != KV_OK) return err;
    v->payload = kv_arena_copy(arena, v->payload);
    return v->payload.data == NULL ? KV_NO_SPACE : KV_OK;
}

/* Below feature level 3 a row does not record how many replicas its partitions began with, and an alteration leaves no
 * trace. The number is known while the row is as its creation wrote it, and is remembered from then on. */
static void infer_first_replicas(const struct worker *w, struct kv_keyspace *k, bool is_as_created)
{
    const struct kv_keyspace *known = keyspaces_find(w, k->id);
    if (!k->has_stores || k->first_replicas != 0) return;
    if (is_as_created) k->first_replicas = (uint8_t)k->replicas;
    else if (known != NULL) k->first_replicas = known->first_replicas;
}

static int id_order(const void *a, const void *b)
{
    uint32_t x = ((const struct kv_keyspace *)a)->id, y = ((const struct kv_keyspace *)b)->id;
    return (x > y) - (x < y);
}

static enum kv_err rows_read(struct worker *w, struct keyspaces *into)
{
    struct value names = {0}, hidden = {0}, v;
    uint64_t next = EXEC_KEYSPACE_FIRST;
    uint32_t count = 1;
    enum kv_err err = row_read(w, kv_str(EXEC_ROW_NAMES), &into->memory, &names);
    if (err != KV_OK && err != KV_NOT_FOUND) return err;
    err = row_read(w, kv_str(EXEC_ROW_HIDDEN), &into->memory, &hidden);
    if (err != KV_OK && err != KV_NOT_FOUND) return err;
    err = row_read(w, kv_str(EXEC_ROW_KEYSPACE), &into->memory, &v);
    if (err != KV_OK && err != KV_NOT_FOUND) return err;
    if (err == KV_OK && !kv_parse_u64(v.payload, &next)) return KV_CORRUPT;
    uint64_t created_index = err == KV_OK ? v.version_index : 0; /* of the entry that created the last keyspace */
    struct kv_slice rest = names.payload, more = hidden.payload, name = {0};
    while (exec_names_next(&rest, &name) || exec_names_next(&more, &name)) count++;
    into->list = kv_arena_alloc(&into->memory, count * sizeof *into->list);
    if (into->list == NULL) return KV_NO_SPACE;
    into->list[into->count++] = exec_keyspace_default;
    uint8_t own[EXEC_ROW_NAME_BYTES_MAX];
    err = row_read(w, exec_keyspace_row(exec_keyspace_default.name, own), &into->memory, &v);
    if (err == KV_OK) err = kv_keyspace_decode(v.payload, &into->memory, &into->list[0]);
    if (err != KV_OK && err != KV_NOT_FOUND) return err;
    for (rest = names.payload, more = hidden.payload; exec_names_next(&rest, &name) || exec_names_next(&more, &name);) {
        uint8_t row[EXEC_ROW_NAME_BYTES_MAX];
        err = row_read(w, exec_keyspace_row(name, row), &into->memory, &v);
        struct kv_keyspace *k = &into->list[into->count];
        if (err == KV_OK) err = kv_keyspace_decode(v.payload, &into->memory, k);
        if (err != KV_OK) return err;
        infer_first_replicas(w, k, k->id + 1 == next && v.version_index == created_index);
        into->count++;
    }
    qsort(into->list + 1, into->count - 1, sizeof *into->list, id_order);
    into->next_id = (uint32_t)next;
    into->directory = names.version_index;
    return KV_OK;
}

static void take_over(struct worker *w, const struct keyspaces *fresh)
{
    struct keyspaces *k = w->keyspaces;
    if (fresh->directory < k->directory) k->is_confirmed = false;
    kv_arena_free(&k->memory);
    k->memory = fresh->memory;
    k->list = fresh->list;
    k->count = fresh->count;
    k->next_id = fresh->next_id;
    k->directory = fresh->directory;
    for (uint32_t i = 0; i <= KV_DATABASE_MAX; i++) k->databases[i] = kv_database_holder(i, k->list, k->count);
    w->observer->catalog_changed(w);
    map_forget(w);
}

enum kv_err keyspaces_read(struct worker *w, bool has_applied)
{
    struct keyspaces fresh = {0};
    enum kv_err err = rows_read(w, &fresh);
    if (err != KV_OK) {
        kv_arena_free(&fresh.memory);
        return err;
    }
    take_over(w, &fresh);
    w->keyspaces->known = w->keyspaces->known || has_applied;
    return KV_OK;
}

/* ---- telling and learning ---- */

/* A replica of partition 0 that waits for its rows, or is on its way out, says nothing. */
static bool reads_its_own(const struct worker *w)
{
    const struct replica *replica = map_replica(w, KV_PARTITION_SYSTEM);
    return replica != NULL && replica->ops->has_rows(replica);
}

/* `default`, which all know until somebody alters it. */
static bool is_as_ever(const struct kv_keyspace *k)
{
    struct kv_buf now = {0}, ever = {0};
    kv_keyspace_encode(k, &now);
    kv_keyspace_encode(&exec_keyspace_default, &ever);
    bool is_same = !now.failed && !ever.failed && kv_slice_eq(kv_buf_slice(&now), kv_buf_slice(&ever));
    kv_buf_free(&now);
    kv_buf_free(&ever);
    return is_same;
}

/* Appends the list to `out`; if that is NULL, sends it to `node`. */
static void publish(const struct worker *w, uint32_t node, struct kv_buf *out)
{
    const struct keyspaces *k = w->keyspaces;
    struct kv_buf *bytes = calloc(k->count, sizeof *bytes);
    struct kv_slice *slices = calloc(k->count, sizeof *slices);
    struct peer_directory d = {.version = k->directory, .next = k->next_id, .keyspaces = slices};
    bool good = bytes != NULL && slices != NULL;
    for (uint32_t i = is_as_ever(&k->list[0]); good && i < k->count; i++) {
        kv_keyspace_encode(&k->list[i], &bytes[i]);
        good = !bytes[i].failed;
        slices[d.count++] = kv_buf_slice(&bytes[i]);
    }
    if (good && out == NULL) peers_send_directory(w->peers, node, &d); /* else again with the next change, or link */
    if (good && out != NULL) peer_put_directory(out, &d);
    if (out != NULL && out->size == 0) out->failed = true;
    for (uint32_t i = 0; bytes != NULL && i < k->count; i++) kv_buf_free(&bytes[i]);
    free(bytes);
    free(slices);
}

void keyspaces_tell(struct worker *w, uint32_t node)
{
    if (keyspaces_are_known(w)) publish(w, node, NULL);
}

void keyspaces_encode(const struct worker *w, struct kv_buf *out)
{
    publish(w, 0, out);
}

static void recalled(void *w, const struct peer_directory *d)
{
    struct peer_directory oldest = *d;
    oldest.version = 0;
    keyspaces_learn(w, &oldest);
}

void keyspaces_recall(struct worker *w, struct kv_slice bytes)
{
    struct kv_arena arena = {0};
    if (!keyspaces_are_known(w))
        (void)peer_batch_read(bytes, &arena, &(struct peer_reader){.context = w, .directory = recalled});
    kv_arena_free(&arena);
}

void keyspaces_learn(struct worker *w, const struct peer_directory *d)
{
    struct keyspaces *k = w->keyspaces, fresh = {.next_id = d->next, .directory = d->version};
    if (reads_its_own(w) || d->version < k->directory || (k->known && d->version == k->directory && d->next == k->next_id)) return;
    fresh.list = kv_arena_alloc(&fresh.memory, (d->count + 1) * sizeof *fresh.list);
    bool good = fresh.list != NULL;
    if (good) fresh.list[fresh.count++] = exec_keyspace_default;
    for (uint32_t i = 0; good && i < d->count; i++) {
        struct kv_slice bytes = kv_arena_copy(&fresh.memory, d->keyspaces[i]);
        struct kv_keyspace *next = &fresh.list[fresh.count];
        good = bytes.data != NULL && kv_keyspace_decode(bytes, &fresh.memory, next) == KV_OK;
        if (good && kv_keyspace_is_default(next)) fresh.list[0] = *next;
        else fresh.count++;
    }
    if (!good) {
        kv_arena_free(&fresh.memory);
        return;
    }
    take_over(w, &fresh);
    k->known = true;
}

bool keyspaces_are_known(const struct worker *w)
{
    return w->keyspaces->known || reads_its_own(w);
}

const struct kv_keyspace *keyspaces_find(const struct worker *w, uint32_t id)
{
    const struct keyspaces *k = w->keyspaces;
    uint32_t low = 1, high = k->count;
    if (k->list[0].id == id) return &k->list[0];
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (k->list[middle].id == id) return &k->list[middle];
        if (k->list[middle].id < id) low = middle + 1;
        else high = middle;
    }
    return NULL;
}

const struct kv_keyspace *keyspaces_named(const struct worker *w, struct kv_slice name)
{
    for (uint32_t i = 0; i < w->keyspaces->count; i++)
        if (kv_slice_eq(w->keyspaces->list[i].name, name)) return &w->keyspaces->list[i];
    return NULL;
}

const struct kv_keyspace *keyspaces_default(const struct worker *w)
{
    return &w->keyspaces->list[0];
}

const struct kv_keyspace *keyspaces_current(const struct worker *w, uint32_t id)
{
    if (id == KV_KEYSPACE_DEFAULT) return keyspaces_default(w);
    const struct kv_keyspace *k = keyspaces_find(w, id), *all = w->keyspaces->list;
    if (k != nullptr && k->based_on == 0) return k;
    uint32_t first_id = k != nullptr ? kv_keyspace_first_id(k) : id;
    for (const struct kv_keyspace *each = all; each < all + w->keyspaces->count; each++)
        if (each->based_on == 0 && kv_keyspace_first_id(each) == first_id) return each;
    /* Below feature level 7, a replaced AP keyspace only points to its successor. */
    return k != nullptr && k->rule.first_id == 0 ? keyspaces_current(w, k->based_on) : nullptr;
}

uint32_t keyspaces_current_id(const struct worker *w, uint32_t id)
{
    const struct kv_keyspace *k = keyspaces_current(w, id);
    return k != nullptr ? k->id : id;
}

uint32_t keyspaces_first_id(const struct worker *w, uint32_t id)
{
    const struct kv_keyspace *k = keyspaces_current(w, id);
    return k != nullptr ? kv_keyspace_first_id(k) : id;
}

bool keyspaces_is_ap(const struct worker *w, uint32_t id)
{
    const struct kv_keyspace *k = keyspaces_find(w, id);
    return k != NULL && k->mode == KV_MODE_AP;
}

bool keyspaces_is_hidden(const struct worker *w, uint32_t id)
{
    return keyspace_is_hidden(keyspaces_find(w, id));
}

bool keyspaces_is_adaptive(const struct worker *w, uint32_t id)
{
    const struct kv_keyspace *k = keyspaces_find(w, id);
    return k != NULL && k->layout == KV_LAYOUT_ADAPTIVE;
}

uint32_t keyspaces_database(const struct worker *w, uint32_t id)
{
    const struct kv_keyspace *k = keyspaces_find(w, id);
    return k == NULL ? KV_DATABASE_NONE : kv_database_of(k, w->keyspaces->list, w->keyspaces->count);
}

const struct kv_keyspace *keyspaces_of_database(const struct worker *w, uint32_t number)
{
    const struct keyspaces *k = w->keyspaces;
    return number <= KV_DATABASE_MAX ? k->databases[number] : kv_database_holder(number, k->list, k->count);
}

void keyspaces_confirm(struct worker *w)
{
    w->keyspaces->is_confirmed = true;
}

bool keyspaces_trust_numbers(const struct worker *w)
{
    return w->keyspaces->is_confirmed;
}

bool keyspaces_is_gone(const struct worker *w, uint32_t id)
{
    return id != KV_KEYSPACE_SYSTEM && id < w->keyspaces->next_id && keyspaces_find(w, id) == NULL;
}

const struct kv_keyspace *keyspaces_all(const struct worker *w, uint32_t *count, uint64_t *directory)
{
    *count = w->keyspaces->count;
    *directory = keyspaces_are_known(w) ? w->keyspaces->directory + 1 : 0; /* nothing was ever created: 1 */
    return w->keyspaces->list;
}
