#include "client/base/endian.h"
#include "client/base/hash.h"
#include "client/base/map.h"
#include "client/base/mutant.h"
#include "server/commands/collection/backup_form.h"
#include "server/commands/collection/field_deadlines.h"
#include "server/commands/collection/members.h"
#include "server/commands/collection/stream_group.h"
#include "server/commands/types/string_access.h"
#include "storage/format/backup_record.h"

/* KVRESTORE stores the records of a backup. A collection may take many commands, and its head comes last.
 *
 * Until then the key has a *pending head*: a placeholder of the type set, whatever the collection's is.
 * (1) It is expired from the start, so no reader sees the elements, and any write of the key deletes them. The reaper
 *     does so once the restore of the keyspace has been silent for STORE_PLACEHOLDER_MS (expiry/expiry.h).
 * (2) It counts the elements. The head is refused if some were deleted meanwhile, or came before the feature level. */

struct pending {  /* a collection that this command has met */
    int64_t rows; /* its element rows, less those that its consumer groups claim */
};

struct restoring {
    struct exec *x;
    struct kv_map pending; /* by the hash of the user key; a command does not read its own changes */
    bool has_pending_heads;
};

static bool refuse_record(struct exec *x)
{
    return exec_deny(x, KV_BAD_ARGUMENT, "a record of the backup does not parse");
}

/* NULL: the command has ended. */
static struct pending *pending_of(struct restoring *r, struct kv_slice user_key, const struct exec_entry *e)
{
    uint64_t hash = kv_hash64(user_key, 0);
    struct pending *p = kv_map_get(&r->pending, hash);
    if (p != NULL) return p;
    p = kv_arena_alloc(&r->x->scratch, sizeof *p);
    if (p == NULL || !kv_map_put(&r->pending, hash, p)) {
        r->x->failed = KV_NO_MEMORY;
        return NULL;
    }
    *p = (struct pending){0};
    if (e->is_placeholder && e->stored && e->value.payload.size == sizeof p->rows)
        p->rows = (int64_t)le64_get(e->value.payload.data);
    return p;
}

/* Sums wrap, since a record may hold any numbers. */
static void pending_add(struct pending *p, uint64_t rows)
{
    p->rows = (int64_t)((uint64_t)p->rows + rows);
}

static bool pending_head_put(struct exec *x, const struct kv_key *key, const struct pending *p)
{
    uint8_t rows[sizeof p->rows];
    le64_put(rows, (uint64_t)p->rows);
    struct value head = {.type = VALUE_SET, .flags = VALUE_FLAG_PLACEHOLDER, .payload = kv_slice(rows, sizeof rows)};
    head.expire_ms = x->clock_ms;
    return exec_put_row(x, key, &head);
}

static uint64_t rows_promised(const struct value *v)
{
    union collection_head head = head_words_get(v);
    if (value_has_field_deadlines(v)) return head.count + PACK_ROWS_OF_DEADLINE * head.timed_count;
    return head.count + (v->type == VALUE_ZSET ? head.count : v->type == VALUE_STREAM ? head.group_count : 0);
}

static bool element_name(struct exec *x, const struct element_key *prefix, struct kv_slice suffix,
                         struct element_key *out)
{
    element_key_set(out, element_key_slice(prefix));
    if (suffix.size > sizeof out->bytes - out->size) return refuse_record(x);
    element_key_add(out, suffix);
    return true;
}

static bool refuse_gap(struct exec *x)
{
    return exec_deny(x, KV_CONDITION,
                     "a collection lacks elements: a write, a flush, a long pause or an upgrade came between its "
                     "records; next: restore again with --force");
}

/* Returns the payload of the row, which is `front` and then `back`; data NULL: the command has ended. */
static struct kv_slice element_store(struct exec *x, struct kv_slice element, struct kv_slice front,
                                     struct kv_slice back)
{
    size_t size = ROW_CHECKSUM_BYTES + front.size + back.size;
    uint8_t *row = exec_add_change(x, STORE_PUT, STORE_ELEMENTS, element, size);
    if (row == NULL) return kv_slice(NULL, 0);
    if (front.size > 0) memcpy(row + ROW_CHECKSUM_BYTES, front.data, front.size);
    memcpy(row + ROW_CHECKSUM_BYTES + front.size, back.data, back.size);
    row_seal(element, row, size);
    return kv_slice(row + ROW_CHECKSUM_BYTES, size - ROW_CHECKSUM_BYTES);
}

static void pending_count(struct pending *p, struct kv_slice suffix, struct kv_slice payload)
{
    pending_add(p, 1 - (suffix.size > 0 && suffix.data[0] == TAG_GROUP ? stream_group_part_rows(payload) : 0));
}

struct block_builder { /* joins the small entries that follow each other in one record */
    struct stream_id last;
    size_t size;
    uint8_t bytes[STREAM_BLOCK_BYTES_MAX];
};

/* False: the command has ended. */
static bool block_store(struct exec *x, const struct element_key *prefix, struct block_builder *b)
{
    if (b->size == 0) return true;
    struct element_key key = *prefix;
    struct kv_slice block = kv_slice(b->bytes, b->size);
    b->size = 0;
    element_key_add_u8(&key, TAG_ENTRY);
    stream_block_key(b->last, &key);
    return element_store(x, element_key_slice(&key), kv_str(""), block).data != NULL;
}

/* False: this is no small entry of a stream that can follow the others. */
static bool block_add(struct block_builder *b, struct kv_slice suffix, struct kv_slice payload)
{
    struct kv_slice words[STREAM_BLOCK_WORDS_MAX];
    struct resp_value array, word;
    if (suffix.size != 1 + STREAM_ID_BYTES || suffix.data[0] != TAG_ENTRY) return false;
    struct stream_id id = stream_id_of_subkey(suffix);
    if (b->size > 0 && stream_id_cmp(id, b->last) <= 0) return false;
    if (resp_next(&payload, SIZE_MAX, &array) != KV_OK || array.type != RESP_ARRAY) return false;
    uint32_t count = 0;
    for (; payload.size > 0; words[count++] = word.text)
        if (count == STREAM_BLOCK_WORDS_MAX || resp_next(&payload, SIZE_MAX, &word) != KV_OK || word.type != RESP_BULK)
            return false;
    if (count != array.number || !stream_block_takes(words, count)) return false;
    b->size = stream_block_append(b->bytes, b->size, id, words, count);
    b->last = id;
    return true;
}

static bool restore_elements(struct exec *x, const struct kv_key *key, struct kv_slice body, struct pending *p)
{
    struct element_key prefix, element;
    struct kv_slice suffix, payload;
    element_prefix(x->rule->kind, kv_key_slice(key), &prefix);
    struct block_builder block;
    block.size = 0;
    while (backup_element_next(&body, &suffix, &payload)) {
        /* KVEXPIRE reads these rows, and must not be refused. */
        bool is_due_row = entry_has(x, ENTRY_FIELD_DEADLINES) && suffix.size > 0 && suffix.data[0] == TAG_DUE;
        if (is_due_row && !element_is_well_formed(VALUE_HASH, suffix, payload)) return refuse_record(x);
        pending_count(p, suffix, payload);
        bool is_in_block = entry_has(x, ENTRY_STREAM_BLOCKS) && block_add(&block, suffix, payload);
        if ((!is_in_block || stream_block_is_full(block.size)) && !block_store(x, &prefix, &block)) return false;
        if (is_in_block) continue;
        if (!element_name(x, &prefix, suffix, &element)) return false;
        if (element_store(x, element_key_slice(&element), kv_str(""), payload).data == NULL) return false;
    }
    return body.size == 0 ? block_store(x, &prefix, &block) : refuse_record(x);
}

/* The element counts once it is whole. Its first half is hidden until then, as the head is refused. */
static bool restore_half(struct exec *x, const struct kv_key *key, struct kv_slice body, struct pending *p)
{
    struct element_key prefix, element;
    struct kv_slice suffix, half, front = kv_str("");
    uint32_t offset;
    if (!backup_half_read(body, &offset, &suffix, &half) || (uint64_t)offset + half.size > BACKUP_RECORD_BYTES_MAX)
        return refuse_record(x);
    element_prefix(x->rule->kind, kv_key_slice(key), &prefix);
    if (!element_name(x, &prefix, suffix, &element)) return false;
    struct store_row row = {.class = STORE_ELEMENTS, .key = element_key_slice(&element)};
    if (offset > 0 &&
        !(exec_get_row(x, &row) && exec_found(x, row_unseal(row.key, row.value, &front)) && front.size == offset))
        return exec_is_running(x) && refuse_gap(x);
    struct kv_slice payload = element_store(x, element_key_slice(&element), front, half);
    if (payload.data != NULL && offset > 0) pending_count(p, suffix, payload);
    return payload.data != NULL;
}

static bool restore_string(struct restoring *r, struct kv_slice user_key, const struct value *v)
{
    struct kv_key key;
    if (r->has_pending_heads && r->pending.count > 0 && kv_map_get(&r->pending, kv_hash64(user_key, 0)) != NULL)
        return refuse_record(r->x); /* it would replace a head without deleting the elements */
    return exec_key(r->x, user_key, &key) && exec_put(r->x, &key, v->payload, v->flags, v->expire_ms);
}

/* Stores the head of a string whose pieces have come as elements. */
static bool restore_string_head(struct exec *x, const struct kv_key *key, const struct value *v,
                                const struct pending *p)
{
    struct pieces pieces = {.size = backup_string_size(v), .piece_bytes = server_limits.string_piece_bytes};
    if (pieces.size <= VALUE_WHOLE_BYTES_MAX || v->payload.size != BACKUP_STRING_HEAD_BYTES ||
        le32_get(v->payload.data + sizeof(uint64_t)) != pieces.piece_bytes)
        return refuse_record(x);
    if (!string_fits(x, pieces.size)) {
        exec_outcome(x, KV_TOO_BIG);
        return false;
    }
    if (p->rows <= 0 || (uint64_t)p->rows < le64_get(v->payload.data + PIECES_HEAD_BYTES)) return refuse_gap(x);
    return string_head_put(x, key, &pieces, v->flags & (uint8_t)~VALUE_FLAGS_OF_PIECES, v->expire_ms);
}

/* False: those rows are not exactly the ones of a pack with that head. */
static bool pack_of_rows(struct pack_draft *d, struct kv_slice body, const struct value *head)
{
    union collection_head words = head_words_get(head);
    struct kv_slice suffix, payload;
    uint32_t rows = 0;
    for (; backup_element_next(&body, &suffix, &payload); rows++) {
        if (!element_is_well_formed(d->stored.type, suffix, payload)) return false;
        size_t cut =
            d->stored.type == VALUE_HASH && suffix.data[0] == TAG_MEMBER ? MEMBER_SEQUENCE_BYTES : payload.size;
        if (!pack_draft_put(d, suffix, kv_slice(payload.data, cut), kv_slice(payload.data + cut, payload.size - cut)))
            return false;
    }
    return body.size == 0 && d->count > 0 && d->count == words.count && rows == rows_promised(head);
}

/* Stores a small collection as a pack, if these two records are all of it. False: they are not, or it has ended. */
static bool restore_pack(struct restoring *r, struct kv_slice user_key, struct kv_slice elements, struct kv_slice value)
{
    enum { RECORD_BYTES_MAX = 4 * PACK_ROWS_BYTES_MAX };
    struct exec *x = r->x;
    struct exec_entry e;
    struct value v;
    if (!entry_has(x, ENTRY_PACKS) || elements.size == 0 || elements.size > RECORD_BYTES_MAX || value.size == 0)
        return false;
    if (elements.data[0] != BACKUP_ELEMENTS || value.data[0] != BACKUP_VALUE) return false;
    if (!backup_value_read(backup_body(value), &v)) return false;
    bool has_deadlines = value_has_field_deadlines(&v) && fields_head_is_sound(&v);
    int kept_flags = COLLECTION_FLAG_LARGE;
    if (v.type == VALUE_SET && entry_has(x, ENTRY_LISTPACKS)) kept_flags |= COLLECTION_FLAG_NUMBERED;
    if ((v.flags & ~kept_flags) != (has_deadlines ? VALUE_FLAG_FIELD_DEADLINES : 0)) return false;
    if (kv_map_get(&r->pending, kv_hash64(user_key, 0)) != NULL || !exec_load(x, user_key, &e) || e.stored)
        return false;
    if (!collection_may_pack(x, &e.key, v.type) || element_range_cuts(x->rule->kind, x->range, kv_key_slice(&e.key)))
        return false;
    uint8_t bytes[PACK_BYTES_MAX];
    struct pack_draft draft = {.x = x, .stored.type = head_form(v.type, v.flags)};
    if (!pack_of_rows(&draft, backup_body(elements), &v)) return false;
    union collection_head words = head_words_get(&v), derived;
    v.flags |= COLLECTION_FLAG_PACKED;
    v.payload = kv_slice(bytes, pack_draft_encode(&draft, &words.trailer, bytes));
    if (!pack_open(&v, &draft.stored, &derived)) return false;
    if (has_deadlines && (derived.timed_count != words.timed_count || derived.last_ms != words.last_ms)) return false;
    return exec_put_row(x, &e.key, &v);
}

/* `goes_on`: the next record of the command is of the same key. */
static bool restore(struct restoring *r, struct kv_slice user_key, struct kv_slice data, bool goes_on)
{
    struct exec *x = r->x;
    struct exec_entry e;
    struct value v = {0};
    uint8_t kind = data.size == 0 ? 0 : data.data[0];
    bool is_half = kind == BACKUP_HALF && entry_has(x, ENTRY_PENDING_HEADS);
    if (kind != BACKUP_ELEMENTS && !is_half && (kind != BACKUP_VALUE || !backup_value_read(backup_body(data), &v)))
        return refuse_record(x);
    if (value_has_field_deadlines(&v) && !(entry_has(x, ENTRY_FIELD_DEADLINES) && fields_head_is_sound(&v)))
        return refuse_record(x);
    if (v.type == VALUE_STRING && !(value_has_pieces(&v) && entry_has(x, ENTRY_LONG_STRINGS)))
        return restore_string(r, user_key, &v);
    if ((v.flags & COLLECTION_FLAG_PACKED) != 0 && entry_has(x, ENTRY_PACKS)) return refuse_record(x);
    if (!exec_load(x, user_key, &e)) return false;
    if (e.stored && !e.is_placeholder)
        return exec_deny(x, KV_CONDITION, "a client has written a key that is being restored");
    if (entry_has(x, ENTRY_CUT_COLLECTIONS) && element_range_cuts(x->rule->kind, x->range, kv_key_slice(&e.key)))
        return exec_deny(x, KV_CONDITION, "a partition boundary would divide a collection; next: kvctl keyspace merge");
    struct pending *p = pending_of(r, user_key, &e);
    if (p == NULL) return false;
    if (kind != BACKUP_VALUE)
        return (is_half ? restore_half : restore_elements)(x, &e.key, backup_body(data), p) &&
               (goes_on || !r->has_pending_heads || pending_head_put(x, &e.key, p));
    if (v.type == VALUE_STRING) return restore_string_head(x, &e.key, &v, p);
    if (r->has_pending_heads && (p->rows < 0 || (uint64_t)p->rows < rows_promised(&v))) return refuse_gap(x);
    if (v.type == VALUE_STREAM && entry_has(x, ENTRY_STREAM_BLOCKS)) {
        if (v.payload.size > sizeof(union collection_head)) return refuse_record(x); /* it would be an open block */
        v.flags |= COLLECTION_FLAG_PACKED;
    }
    return exec_put_row(x, &e.key, &v);
}

void exec_kvrestore(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    if (n % 2 != 0) {
        exec_refuse_syntax(x);
        return;
    }
    struct restoring r = {.x = x};
    r.has_pending_heads = entry_has(x, ENTRY_PENDING_HEADS) && !MUTANT(restore_without_owner);
    bool is_stored = true;
    for (uint32_t i = 0; i < n && is_stored; i += 2) {
        bool goes_on = i + 2 < n && kv_slice_eq(a[i], a[i + 2]);
        if (goes_on && restore_pack(&r, a[i], a[i + 1], a[i + 3])) i += 2;
        else is_stored = restore(&r, a[i], a[i + 1], goes_on);
    }
    kv_map_free(&r.pending);
    if (is_stored) exec_reply_ok(x);
}
