#include "server/commands/collection/collection.h"

#include <assert.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "client/base/mutant.h"
#include "server/commands/collection/field_deadlines.h"
#include "server/commands/collection/members.h"
#include "server/commands/txn/txn_plan.h"

/* The value of an element row is its checksum (row_seal()), then the name that its key had to shorten, if any, behind
 * a 32-bit size, then the payload. */
enum { NAME_SIZE_BYTES = ELEMENT_NAME_SIZE_BYTES };
/* A command that can run in chunks does so beyond these, rather than hold the loop for long. A batch across
 * partitions runs a command again after each fetch, so it gives up sooner. */
enum { ENTRY_SCRATCH_BYTES = 16 << 20, COORDINATOR_SCRATCH_BYTES = 4 << 20, SAMPLED_COPY_ELEMENTS = 16384 };

enum { PASSING_PAGE_BYTES = 48 << 10, KEPT_PAGE_BYTES = 1 << 20 };

struct written_row {
    struct written_row *chain;
    struct kv_slice key, value; /* an empty value: deleted */
};

static const char *applied_no(const struct exec *x)
{
    return x->is_write ? " (applied: no)" : "";
}

bool collection_refuse_writes(struct exec *x)
{
    if (exec_is_running(x)) x->is_oversized = x->is_divisible;
    return exec_refuse(x, KV_TOO_BIG, "ERR command writes more than %s (applied: no)",
                       limit_text(server_limits.command_write_bytes).text);
}

void *collection_alloc(struct exec *x, size_t count, size_t size)
{
    if (!exec_is_running(x)) return NULL;
    uint32_t bytes_max = server_limits.command_scratch_bytes;
    uint32_t undivided_max = x->locked != NULL ? COORDINATOR_SCRATCH_BYTES : ENTRY_SCRATCH_BYTES;
    if (exec_can_go_on_in_chunks(x) && bytes_max > undivided_max) bytes_max = undivided_max;
    if ((count > bytes_max / size || x->scratch.used + count * size > bytes_max) && !x->is_unlimited) {
        x->is_oversized = x->is_divisible;
        exec_refuse(x, KV_TOO_BIG, "ERR command needs more than %s of memory%s", limit_text(bytes_max).text,
                    applied_no(x));
        return NULL;
    }
    if (!exec_may_hold(x, count * size)) return NULL;
    void *memory = kv_arena_alloc(&x->scratch, count * size);
    if (memory == NULL && x->probing) exec_refuse(x, KV_BUSY, "BUSY out of memory%s", applied_no(x));
    else if (memory == NULL) x->failed = KV_NO_MEMORY;
    return memory;
}

void *upkeep_alloc(struct exec *x, size_t size)
{
    void *memory = exec_is_running(x) ? kv_arena_alloc(&x->scratch, size) : NULL;
    if (memory == NULL && exec_is_running(x)) x->failed = KV_NO_MEMORY;
    return memory;
}

static bool reply_fits(struct exec *x)
{
    if (!x->is_write || x->reply->size - x->reply_start <= server_limits.command_reply_bytes)
        return exec_may_hold(x, 0);
    if (x->chunks != NULL) return true;
    if (exec_is_running(x)) x->is_oversized = x->is_divisible;
    return exec_refuse(x, KV_TOO_BIG, "ERR command returns more than %s (applied: no)",
                       limit_text(server_limits.command_reply_bytes).text);
}

bool collection_may_reply(struct exec *x)
{
    return exec_is_running(x) && (x->reply->size_max != 0 || reply_fits(x));
}

bool collection_work(struct exec *x)
{
    if (!exec_is_running(x) || !reply_fits(x)) return false;
    if (++x->work <= server_limits.command_rows || x->chunks != NULL || x->is_unlimited) return true;
    x->is_oversized = x->is_divisible;
    return exec_refuse(x, KV_TOO_BIG, "ERR command reads more than %u elements%s", server_limits.command_rows,
                       applied_no(x));
}

/* ---- heads ---- */

/* c->entry is set. */
static void init(struct collection *c, struct exec *x, enum value_type type, bool exists)
{
    memset(c, 0, offsetof(struct collection, entry));
    c->x = x;
    c->type = type;
    c->exists = exists;
    c->is_writable = c->was_packed = c->is_packed = false;
    c->written = NULL;
    c->spilled_bytes = 0;
    c->prefix_size = 0;
    if (!exists) return;
    c->flags = c->entry.value.flags;
    if (head_is_pack(&c->entry.value)) {
        c->flags &= (uint8_t)~COLLECTION_FLAG_PACKED;
        return;
    }
    c->tail = head_tail(&c->entry.value);
    c->head = head_words_get(&c->entry.value);
}

/* Only a key that is a safe boundary, so that a split finds the one pack that its boundary could cut. */
bool collection_may_pack(const struct exec *x, const struct kv_key *key, enum value_type type)
{
    if (!entry_has(x, ENTRY_PACKS) || type == VALUE_STRING || type == VALUE_STREAM) return false;
    return x->rule->kind == KV_KEY_HASH || element_safe_boundary(x->rule->kind, kv_key_slice(key)).size == key->size;
}

/* Follows init(). A pack that exists is kept up at any level: a coordinator may not have heard of the upgrade yet. */
static bool init_pack(struct collection *c)
{
    if (c->exists ? !head_is_pack(&c->entry.value) : !collection_may_pack(c->x, &c->entry.key, c->type)) return true;
    c->was_packed = c->is_packed = true;
    c->pack = (struct pack_draft){.x = c->x, .stored.type = c->type};
    return !c->exists || pack_open(&c->entry.value, &c->pack.stored, &c->head) || element_malformed(c);
}

bool collection_open_any(struct exec *x, struct kv_slice user_key, enum value_type fallback, struct collection *c)
{
    if (!exec_load(x, user_key, &c->entry)) return false;
    init(c, x, c->entry.live ? c->entry.value.type : fallback, c->entry.live);
    return init_pack(c);
}

bool collection_open(struct exec *x, struct kv_slice user_key, enum value_type type, struct collection *c)
{
    return collection_open_any(x, user_key, type, c) && (c->type == type || exec_refuse_type(x));
}

bool collection_open_row(struct exec *x, struct kv_slice key, const struct value *head, struct collection *c)
{
    assert(key.size <= sizeof c->entry.key.bytes);
    c->entry = (struct exec_entry){.key.size = (uint16_t)key.size, .value = *head, .live = true, .stored = true};
    memcpy(c->entry.key.bytes, key.data, key.size);
    init(c, x, head->type, true);
    return init_pack(c);
}

bool collection_replace(struct exec *x, struct kv_slice user_key, enum value_type type, struct collection *c)
{
    if (!exec_load(x, user_key, &c->entry)) return false;
    init(c, x, type, false);
    c->is_changed = c->entry.stored;
    return init_pack(c);
}

/* A pack needs no digest, so its keys begin with zeros instead. A large command finds the owner of a cursor by it. */
static struct kv_slice prefix_of(struct collection *c)
{
    if (c->prefix_size == 0 && c->is_packed && c->x->chunks == NULL) {
        c->prefix_size = (uint16_t)element_prefix_size(c->x->rule->kind);
        memset(c->prefix, 0, c->prefix_size);
    } else if (c->prefix_size == 0) {
        struct element_key prefix;
        element_prefix(c->x->rule->kind, kv_key_slice(&c->entry.key), &prefix);
        memcpy(c->prefix, prefix.bytes, prefix.size);
        c->prefix_size = prefix.size;
    }
    return kv_slice(c->prefix, c->prefix_size);
}

bool collection_key_is_cut(const struct exec *x, struct kv_slice key)
{
    if (x->rule->kind == KV_KEY_HASH) return false;
    if (x->locked == NULL) return element_range_cuts(x->rule->kind, x->range, key);
    /* The answer holds until the commit, since a split that would cut a key waits for all locks (txn/locks/queue.c). */
    const struct txn_key *k = txn_plan_find(x->locked, key);
    return k != NULL && k->is_cut && !MUTANT(script_ignores_boundary);
}

/* Called before each change; the first deletes the elements of an expired or replaced collection. */
static bool begin_write(struct collection *c)
{
    struct exec *x = c->x;
    if (!exec_is_running(x)) return false;
    if (x->rows->size - c->spilled_bytes > server_limits.command_write_bytes && x->chunks == NULL && !x->is_unlimited)
        return collection_refuse_writes(x);
    if (!exec_may_hold(x, 0)) return false;
    if (c->is_writable) return true;
    if (collection_key_is_cut(x, kv_key_slice(&c->entry.key)))
        return exec_refuse(x, KV_BAD_ARGUMENT,
                           "ERR a partition boundary shares its first %d bytes with this key, so it cannot hold a "
                           "collection; next: kvctl keyspace merge (applied: no)",
                           ELEMENT_ANCHOR_BYTES);
    if (!c->exists && !c->is_staged && c->entry.stored && head_has_rows(&c->entry.value))
        exec_delete_elements(x, &c->entry.key);
    c->is_writable = c->is_changed = true;
    return true;
}

bool collection_stage(struct exec *x, struct kv_slice user_key, enum value_type type, struct collection *c)
{
    if (!collection_replace(x, user_key, type, c)) return false;
    bool has_rows = c->entry.stored && value_may_have_elements(&c->entry.value);
    if (has_rows) c->flags = ~c->entry.value.flags & COLLECTION_FLAG_ODD;
    c->is_staged = true;
    c->was_packed = c->is_packed = false;
    return true;
}

void collection_save(struct collection *c)
{
    collection_save_until(c, c->exists ? value_own_expire_ms(&c->entry.value) : 0);
}

void collection_save_until(struct collection *c, uint64_t expire_ms)
{
    if (!c->is_changed || !reply_fits(c->x) || !begin_write(c)) return;
    if (c->before_save != NULL && !c->is_packed) c->before_save(c);
    if (fields_have_deadlines(c) && !fields_settle(c, &expire_ms)) {
        if (!c->is_packed) exec_delete_elements(c->x, &c->entry.key);
        c->head.count = 0;
    }
    if (c->head.count == 0 && c->type != VALUE_STREAM) {
        exec_delete_row(c->x, &c->entry.key);
        return;
    }
    if (c->tail.size > STREAM_BLOCK_BYTES_MAX) {
        element_malformed(c);
        return;
    }
    uint8_t bytes[sizeof c->head + STREAM_BLOCK_BYTES_MAX];
    static_assert((int)HEAD_TAIL_BYTES_MAX <= (int)STREAM_BLOCK_BYTES_MAX && PACK_BYTES_MAX <= sizeof bytes, "all fit");
    struct value head = {.type = c->type, .flags = c->flags, .expire_ms = expire_ms, .payload.data = bytes};
    if (c->is_packed) {
        head.flags |= COLLECTION_FLAG_PACKED;
        head.payload.size = pack_draft_encode(&c->pack, &c->head.trailer, bytes);
        if (c->pack.count != c->head.count || head.payload.size == 0) element_missing(c);
    } else {
        head.payload.size = head_words_put(head_form(c->type, c->flags), &c->head, bytes);
        if (c->tail.size > 0) memcpy(bytes + head.payload.size, c->tail.data, c->tail.size);
        head.payload.size += c->tail.size;
    }
    exec_put_row(c->x, &c->entry.key, &head);
}

void collection_delete(struct collection *c)
{
    assert(c->exists);
    if (!reply_fits(c->x)) return;
    if (!c->is_packed) exec_delete_elements(c->x, &c->entry.key);
    exec_delete_row(c->x, &c->entry.key);
}

/* ---- single elements ---- */

void element_key_of(struct collection *c, uint8_t tag, struct element_key *out)
{
    element_key_set(out, prefix_of(c));
    element_key_add_u8(out, tag | element_generation(c->flags));
}

static struct kv_slice suffix_of(const struct collection *c, struct kv_slice key)
{
    return kv_slice(key.data + c->prefix_size, key.size - c->prefix_size);
}

/* The key of a real row. One that was made before a spill lacks the prefix, and is completed in *copy. */
static struct kv_slice row_key_of(struct collection *c, const struct element_key *key, struct element_key *copy)
{
    if (!c->was_packed) return element_key_slice(key);
    element_key_set(copy, prefix_of(c));
    element_key_add(copy, suffix_of(c, element_key_slice(key)));
    return element_key_slice(copy);
}

static struct written_row **written_bucket(const struct collection *c, struct kv_slice key)
{
    return &c->written[kv_hash32(key, 0) & (c->written_buckets - 1)];
}

/* A chain holds the newest change of a row first, and keeps that order. */
static void written_resize(struct collection *c, uint32_t buckets)
{
    struct written_row **old = c->written, **table = collection_alloc(c->x, buckets, sizeof *table);
    uint32_t old_buckets = old == NULL ? 0 : c->written_buckets;
    if (table == NULL) return;
    memset(table, 0, buckets * sizeof *table);
    c->written = table;
    c->written_buckets = buckets;
    for (uint32_t i = 0; i < old_buckets; i++) {
        for (struct written_row *row = old[i], *next; row != NULL; row = next) {
            struct written_row **end = written_bucket(c, row->key);
            while (*end != NULL && !kv_slice_eq((*end)->key, row->key)) end = &(*end)->chain;
            next = row->chain;
            if (*end != NULL) continue;
            row->chain = NULL;
            *end = row;
        }
    }
}

void collection_read_own_writes(struct collection *c)
{
    enum { FIRST_BUCKETS = 8 };
    c->written_count = 0;
    if (c->written == NULL) written_resize(c, FIRST_BUCKETS);
}

static void remember(struct collection *c, struct kv_slice key, struct kv_slice value)
{
    struct written_row *row =
        c->written == NULL ? NULL : collection_alloc(c->x, 1, sizeof *row + key.size + value.size);
    if (row == NULL) return;
    uint8_t *bytes = (uint8_t *)(row + 1);
    memcpy(bytes, key.data, key.size);
    if (value.size > 0) memcpy(bytes + key.size, value.data, value.size);
    struct written_row **bucket = written_bucket(c, key);
    *row = (struct written_row){*bucket, kv_slice(bytes, key.size), kv_slice(bytes + key.size, value.size)};
    *bucket = row;
    if (++c->written_count > c->written_buckets) written_resize(c, 4 * c->written_buckets);
}

static bool read_row(struct exec *x, struct store_row *row, bool is_passing)
{
    if (is_passing && x->state->get_passing != NULL) return exec_found(x, x->state->get_passing(x->state, row));
    return exec_get_row(x, row) && (is_passing || exec_keep(x, row->value.size));
}

static bool find_row(struct collection *c, struct store_row *row, bool is_passing)
{
    const struct written_row *own = c->written == NULL ? NULL : *written_bucket(c, row->key);
    while (own != NULL && !kv_slice_eq(own->key, row->key)) own = own->chain;
    if (own == NULL) return c->exists && !c->was_packed && read_row(c->x, row, is_passing);
    row->value = own->value;
    return own->value.size > 0;
}

static bool unseal(struct exec *x, const struct store_row *row, struct kv_slice *payload)
{
    if (row_unseal(row->key, row->value, payload) == KV_OK) return exec_charge(x, row->value.size);
    x->failed = KV_CORRUPT;
    return false;
}

/* Whatever decodes a row relies on this check. */
static bool check_shape(struct collection *c, struct kv_slice key, struct kv_slice value)
{
    return element_is_well_formed(c->type, suffix_of(c, key), value) || MUTANT(fetch_unversioned) ||
           element_malformed(c);
}

bool element_malformed(struct collection *c)
{
    return exec_refuse(c->x, KV_WRONG_TYPE, "ERR an element of this collection is not of its type%s", applied_no(c->x));
}

static struct kv_slice take_long_name(struct kv_slice *payload)
{
    assert(payload->size >= NAME_SIZE_BYTES && le32_get(payload->data) <= payload->size - NAME_SIZE_BYTES);
    struct kv_slice name = kv_slice(payload->data + NAME_SIZE_BYTES, le32_get(payload->data));
    *payload = kv_slice(name.data + name.size, payload->size - NAME_SIZE_BYTES - name.size);
    return name;
}

struct kv_slice element_take_name(struct element *e, size_t offset)
{
    assert(offset <= e->subkey.size);
    struct kv_slice name = kv_slice(e->subkey.data + offset, e->subkey.size - offset);
    return name.size <= ELEMENT_NAME_BYTES ? name : take_long_name(&e->payload);
}

static bool get(struct collection *c, const struct element_key *key, struct kv_slice *payload, bool is_passing)
{
    bool sees_changes = c->written != NULL;
    if (!collection_work(c->x)) return false;
    if (c->is_packed || (c->was_packed && !sees_changes))
        return pack_draft_get(&c->pack, suffix_of(c, element_key_slice(key)), sees_changes, payload);
    struct element_key copy;
    struct store_row row = {.class = STORE_ELEMENTS, .key = row_key_of(c, key, &copy)};
    struct kv_slice found;
    if (!find_row(c, &row, is_passing) || !unseal(c->x, &row, &found)) return false;
    if (payload == NULL) return true;
    if (!check_shape(c, row.key, found)) return false;
    if (key->long_name.size > 0) (void)take_long_name(&found);
    *payload = found;
    return true;
}

bool element_get(struct collection *c, const struct element_key *key, struct kv_slice *payload)
{
    return get(c, key, payload, payload == NULL);
}

bool element_peek(struct collection *c, const struct element_key *key, struct kv_slice *payload)
{
    return get(c, key, payload, true);
}

/* No sign of damage: a coordinator finds no row that it has not fetched yet. */
bool element_missing(struct collection *c)
{
    return exec_is_running(c->x) && exec_refuse_missing(c->x);
}

static uint8_t *append(uint8_t *to, struct kv_slice bytes)
{
    if (bytes.size > 0) memcpy(to, bytes.data, bytes.size);
    return to + bytes.size;
}

bool element_fits(struct collection *c, size_t row_bytes)
{
    struct exec *x = c->x;
    if (row_bytes + KV_USER_KEY_BYTES_MAX <= server_limits.element_bytes || !entry_has(x, ENTRY_ELEMENT_LIMIT) ||
        MUTANT(element_unlimited))
        return true;
    return row_bytes + exec_user_key(x, kv_key_slice(&c->entry.key)).size <= server_limits.element_bytes ||
           exec_refuse(x, KV_TOO_BIG, "ERR an element and its key take more than %u bytes (applied: no)",
                       server_limits.element_bytes);
}

static size_t row_size(const struct element_key *key, struct kv_slice first, struct kv_slice second)
{
    size_t name_bytes = key->long_name.size == 0 ? 0 : NAME_SIZE_BYTES + key->long_name.size;
    return ROW_CHECKSUM_BYTES + name_bytes + first.size + second.size;
}

static void put_row(struct collection *c, const struct element_key *key, struct kv_slice first, struct kv_slice second)
{
    struct element_key copy;
    struct kv_slice row_key = row_key_of(c, key, &copy);
    size_t size = row_size(key, first, second);
    uint8_t *value = exec_add_change(c->x, STORE_PUT, STORE_ELEMENTS, row_key, size);
    if (value == NULL) return;
    uint8_t *at = value + ROW_CHECKSUM_BYTES;
    if (key->long_name.size > 0) {
        le32_put(at, (uint32_t)key->long_name.size);
        at = append(at + NAME_SIZE_BYTES, key->long_name);
    }
    append(append(at, first), second);
    row_seal(row_key, value, size);
    remember(c, row_key, kv_slice(value, size));
}

static void put_spilled(struct collection *c, struct store_row row)
{
    struct element_key key;
    element_key_set(&key, prefix_of(c));
    element_key_add(&key, row.key);
    put_row(c, &key, row.value, kv_slice(NULL, 0));
}

/* Writes the rows that the pack stands for by now. Cursors go on reading the pack as it was stored. */
static void spill(struct collection *c)
{
    const enum element_tag tags[] = {pack_tag(c->type), TAG_SCORE};
    if (!pack_draft_begin(&c->pack)) return;
    c->is_packed = false;
    c->prefix_size = 0;
    (void)prefix_of(c); /* also if it has no row */
    uint8_t memory[PACK_BYTES_MAX + PACK_ROW_BYTES_MAX];
    struct store_row row;
    size_t rows_before = c->x->rows->size;
    for (uint32_t i = MUTANT(spill_drops_first); i < c->pack.count; i++) {
        struct pack_item item = pack_draft_item(&c->pack, i);
        for (uint32_t k = 0; k < pack_rows_of_item(c->type); k++) {
            pack_row(c->pack.stored.type, tags[k], &item, pack_draft_place(&c->pack, i), memory, &row);
            put_spilled(c, row);
        }
    }
    for (uint32_t i = 0; i < c->pack.deadline_count * PACK_ROWS_OF_DEADLINE; i++) {
        pack_deadline_row(i % 2 == 0 ? TAG_DUE : TAG_DEADLINE, c->pack.deadlines[i / 2], memory, &row);
        put_spilled(c, row);
    }
    c->spilled_bytes = c->x->rows->size - rows_before;
    c->x->upkeep_bytes += (uint32_t)c->spilled_bytes;
}

void element_put(struct collection *c, const struct element_key *key, struct kv_slice first, struct kv_slice second)
{
    struct kv_slice suffix = suffix_of(c, element_key_slice(key));
    if (!begin_write(c) || (!element_is_block(suffix) && !element_fits(c, row_size(key, first, second)))) return;
    if (c->is_packed && pack_draft_put(&c->pack, suffix, first, second)) return;
    if (c->is_packed) spill(c);
    if (element_is_block(suffix)) c->x->upkeep_bytes += (uint32_t)(first.size + second.size);
    put_row(c, key, first, second);
}

void element_delete(struct collection *c, const struct element_key *key)
{
    if (!begin_write(c)) return;
    if (c->is_packed) {
        pack_draft_delete(&c->pack, suffix_of(c, element_key_slice(key)));
        return;
    }
    struct element_key copy;
    struct kv_slice row_key = row_key_of(c, key, &copy);
    exec_add_change(c->x, STORE_DELETE, STORE_ELEMENTS, row_key, 0);
    remember(c, row_key, kv_slice(NULL, 0));
}

void element_delete_range(struct collection *c, const struct element_key *from, const struct element_key *to)
{
    struct store_op op = {.kind = STORE_DELETE_RANGE, .row.class = STORE_ELEMENTS};
    struct element_key copies[2];
    if (!begin_write(c)) return;
    if (c->is_packed) spill(c); /* commands delete as many rows as a pack has one by one */
    op.range = (struct kv_range){row_key_of(c, from, &copies[0]), row_key_of(c, to, &copies[1])};
    if (kv_slice_cmp(op.range.from, op.range.to) < 0) exec_emit(c->x, &op);
}

/* ---- cursors ---- */

void element_cursor_open(struct element_cursor *cursor, struct collection *c, const struct element_key *start,
                         bool is_descending, uint64_t expected)
{
    element_key_set(&cursor->from, element_key_slice(start));
    element_key_set(&cursor->to, element_key_slice(start));
    element_key_successor(&cursor->to);
    cursor->c = c;
    cursor->is_descending = is_descending;
    cursor->has_more = c->exists;
    cursor->is_opaque = cursor->is_passing = cursor->needs_only_names = false;
    cursor->expected = expected;
    cursor->row_count = cursor->row_next = 0;
}

/* A page ends with the last expected row, since looking for one more may pass over many deleted ones. */
static bool fetch_page(struct element_cursor *cursor)
{
    struct exec *x = cursor->c->x;
    struct exec_page page = {.range = {element_key_slice(&cursor->from), element_key_slice(&cursor->to)},
                             .is_descending = cursor->is_descending,
                             .rows_max = server_limits.element_page_rows,
                             .rows = cursor->rows,
                             .is_passing = cursor->is_passing,
                             .may_omit_values = cursor->needs_only_names,
                             .bytes_max = cursor->is_passing ? PASSING_PAGE_BYTES : KEPT_PAGE_BYTES};
    assert(page.rows_max <= ELEMENT_PAGE_ROWS);
    if (cursor->expected > 0 && cursor->expected < page.rows_max) page.rows_max = (uint32_t)cursor->expected;
    if (!cursor->has_more || kv_slice_cmp(page.range.from, page.range.to) >= 0) return false;
    if (x->state->get_page == NULL) return exec_refuse(x, KV_BAD_ARGUMENT, "ERR elements cannot be listed here");
    if (!exec_found(x, x->state->get_page(x->state, &page)) || page.row_count == 0) return cursor->has_more = false;
    cursor->has_more = page.row_count == page.rows_max || page.is_cut;
    if (cursor->expected > 0) cursor->expected -= page.row_count;
    cursor->row_count = page.row_count;
    cursor->row_next = 0;
    element_key_set(cursor->is_descending ? &cursor->to : &cursor->from, page.rows[page.row_count - 1].key);
    if (!cursor->is_descending) element_key_advance(&cursor->from);
    return true;
}

/* The only page of a pack. The keys of its rows begin with the tag, and their values have no checksum. */
static void fetch_pack(struct element_cursor *cursor)
{
    struct collection *c = cursor->c;
    struct kv_range suffixes = {suffix_of(c, element_key_slice(&cursor->from)),
                                suffix_of(c, element_key_slice(&cursor->to))};
    uint8_t *memory = collection_alloc(c->x, 1, pack_rows_bytes(&c->pack.stored));
    if (memory != NULL) cursor->row_count = pack_rows(&c->pack.stored, suffixes, memory, cursor->rows);
    cursor->has_more = false;
}

static bool next_of_pack(struct element_cursor *cursor, struct element *out)
{
    if (cursor->has_more) fetch_pack(cursor);
    if (cursor->row_next == cursor->row_count) return false;
    uint32_t at = cursor->row_next++;
    const struct store_row *row = &cursor->rows[cursor->is_descending ? cursor->row_count - 1 - at : at];
    *out = (struct element){kv_slice(row->key.data + 1, row->key.size - 1), row->value};
    return true;
}

/* Takes a member whose value the state has left out. The hash in its key stands in for the row's checksum. A name that
 * the key does not hold whole is in the value, which is then read after all. */
static bool take_name(struct collection *c, struct kv_slice key, struct element *out)
{
    size_t skipped = c->prefix_size + 1u, name_at = skipped + sizeof(uint32_t);
    *out = (struct element){.subkey = kv_slice(key.data + skipped, key.size - skipped)};
    if (key.size >= name_at && key.size - name_at <= ELEMENT_NAME_BYTES &&
        be32_get(key.data + skipped) == kv_hash32(kv_slice(key.data + name_at, key.size - name_at), 0))
        return true;
    struct store_row row = {.class = STORE_ELEMENTS, .key = key};
    if (!exec_get_row(c->x, &row)) return element_missing(c);
    return unseal(c->x, &row, &out->payload) && exec_keep(c->x, row.value.size) && check_shape(c, key, out->payload);
}

bool element_next(struct element_cursor *cursor, struct element *out)
{
    struct collection *c = cursor->c;
    if (c->was_packed) return collection_work(c->x) && next_of_pack(cursor, out);
    if (!collection_work(c->x) || (cursor->row_next == cursor->row_count && !fetch_page(cursor))) return false;
    const struct store_row *row = &cursor->rows[cursor->row_next++];
    size_t skipped = c->prefix_size + 1u;
    if (cursor->needs_only_names && row->value.size == 0) return take_name(c, row->key, out);
    if (!unseal(c->x, row, &out->payload) || (!cursor->is_passing && !exec_keep(c->x, row->value.size))) return false;
    if ((!cursor->is_opaque || row->key.size < skipped) && !check_shape(c, row->key, out->payload)) return false;
    out->subkey = kv_slice(row->key.data + skipped, row->key.size - skipped);
    return true;
}

/* ---- whole collections ---- */

static void open_all_rows(struct exec *x, const struct exec_entry *e, struct collection *c,
                          struct element_cursor *cursor)
{
    struct element_key prefix;
    c->entry = *e;
    init(c, x, e->value.type, true);
    element_key_set(&prefix, prefix_of(c));
    element_cursor_open(cursor, c, &prefix, false, 0);
    cursor->is_opaque = cursor->is_passing = true;
}

/* The copy is a pack too, unless its key or its level rules that out. */
static bool copy_pack(struct exec *x, const struct exec_entry *from, const struct kv_key *to)
{
    struct collection source = {.entry = *from}, target = {.entry.key = *to};
    init(&source, x, from->value.type, true);
    init(&target, x, source.type, false);
    if (!init_pack(&source) || !exec_delete(x, to) || !begin_write(&target)) return false;
    if (!element_fits(&target, ROW_CHECKSUM_BYTES + MEMBER_SEQUENCE_BYTES + from->value.payload.size)) return false;
    if (collection_may_pack(x, to, source.type)) return exec_put_row(x, to, &from->value);
    target.head = source.head;
    target.flags = source.flags;
    target.pack = source.pack;
    spill(&target);
    collection_save_until(&target, value_own_expire_ms(&from->value));
    return exec_is_running(x);
}

bool collection_copy(struct exec *x, const struct exec_entry *from, const struct kv_key *to)
{
    if (head_is_pack(&from->value)) return copy_pack(x, from, to);
    struct collection source, target = {.entry.key = *to};
    struct element_cursor cursor;
    open_all_rows(x, from, &source, &cursor);
    if (exec_can_go_on_in_chunks(x) && source.head.count > SAMPLED_COPY_ELEMENTS &&
        collection_bytes(x, from) > 2 * (uint64_t)server_limits.command_write_bytes)
        return collection_refuse_writes(x);
    init(&target, x, source.type, false);
    if (!exec_delete(x, to) || !begin_write(&target)) return false;
    for (struct element e; element_next(&cursor, &e);) {
        struct element_key key;
        element_key_of(&target, e.subkey.data[-1], &key); /* the tag precedes the subkey */
        element_key_add(&key, e.subkey);
        element_put(&target, &key, e.payload, kv_slice(NULL, 0));
    }
    return exec_put_row(x, to, &from->value);
}

uint64_t collection_bytes(struct exec *x, const struct exec_entry *e)
{
    struct collection c;
    struct element_cursor cursor;
    open_all_rows(x, e, &c, &cursor);
    if (entry_has(x, ENTRY_LARGE_COMMANDS)) { /* a read may meet the staged rows of the other generation */
        element_key_of(&c, 0, &cursor.from);
        element_key_of(&c, ELEMENT_TAG_ODD - 1, &cursor.to);
    }
    if (fields_have_deadlines(&c)) element_key_of(&c, TAG_MEMBER, &cursor.from);
    uint64_t bytes = 0, rows = 0, elements = 0, key_bytes = 0;
    for (struct element row; rows < ELEMENT_PAGE_ROWS && element_next(&cursor, &row); rows++) {
        bool is_block = element_is_block(kv_slice(row.subkey.data - 1, row.subkey.size + 1)); /* with the tag */
        bytes += c.prefix_size + 1u + row.subkey.size + ROW_CHECKSUM_BYTES + row.payload.size;
        key_bytes += c.prefix_size + 1u + row.subkey.size;
        elements += is_block ? stream_block_count(row.payload, &(struct stream_id){0}) : 1;
    }
    uint64_t elements_in_all = c.type == VALUE_ZSET ? 2 * c.head.count : c.head.count;
    if (rows == ELEMENT_PAGE_ROWS && elements_in_all > elements && elements > 0)
        bytes = bytes * elements_in_all / elements;
    if (fields_have_deadlines(&c) && rows > 0)
        bytes +=
            c.head.timed_count * PACK_ROWS_OF_DEADLINE * (key_bytes / rows + ROW_CHECKSUM_BYTES + sizeof(uint64_t));
    size_t open_block_bytes = c.type == VALUE_STREAM ? c.tail.size : 0;
    return bytes + e->key.size + VALUE_HEADER_BYTES + e->value.payload.size - open_block_bytes;
}
