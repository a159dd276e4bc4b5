#include "server/commands/bulk/chunks.h"

#include <stdlib.h>

#include "client/base/endian.h"
#include "server/commands/bulk/staging.h"
#include "server/commands/dedup.h"

enum { RUN_BYTES_MAX = 12 << 20 }; /* written by one run */

struct chunk_buffer {
    struct chunk_buffer *next;
    struct kv_buf bytes;
};

/* ---- the state that commands read ---- */

static enum kv_err get_row(struct exec_state *s, struct store_row *row)
{
    struct chunks *ch = container_of(s, struct chunks, state);
    if (row->class == STORE_ELEMENTS) return chunk_reader_get(ch->x, row);
    return ch->rows.state.get_row(&ch->rows.state, row);
}

static enum kv_err get(struct exec_state *s, struct kv_slice key, struct kv_slice *row)
{
    struct chunks *ch = container_of(s, struct chunks, state);
    return ch->rows.state.get(&ch->rows.state, key, row);
}

static enum kv_err get_page(struct exec_state *s, struct exec_page *page)
{
    (void)s, (void)page;
    return TXN_NOT_FETCHED;
}

static uint64_t digest_start(enum kv_key_kind kind, struct kv_slice element)
{
    return le64_get(element.data + element_prefix_size(kind) - ELEMENT_DIGEST_BYTES);
}

uint32_t chunks_owner(const struct chunks *ch, struct kv_slice element)
{
    if (element.size < element_prefix_size(ch->kind)) return UINT32_MAX;
    const struct chunk_key *key = kv_map_get(&ch->owners, digest_start(ch->kind, element));
    return key == NULL ? UINT32_MAX : (uint32_t)(key - ch->keys);
}

bool chunks_init(struct chunks *ch, const struct txn_plan *plan, enum kv_key_kind kind)
{
    *ch = (struct chunks){.state = {.get = get, .get_row = get_row, .get_page = get_page}, .plan = plan, .kind = kind};
    overlay_init(&ch->rows, NULL);
    ch->keys = calloc(plan->key_count, sizeof *ch->keys);
    for (uint32_t i = 0; i < plan->key_count && ch->keys != NULL; i++) {
        struct element_key prefix;
        element_prefix(kind, plan->keys[i].key, &prefix);
        if (!kv_map_put(&ch->owners, digest_start(kind, element_key_slice(&prefix)), &ch->keys[i])) return false;
    }
    return ch->keys != NULL && ch->owners.count == plan->key_count;
}

void chunks_free(struct chunks *ch)
{
    for (uint32_t i = 0; ch->keys != NULL && i < ch->plan->key_count; i++) kv_buf_free(&ch->keys[i].data);
    for (struct chunk_buffer *b = ch->buffers; b != NULL; b = b->next) kv_buf_free(&b->bytes);
    free(ch->keys);
    overlay_clear(&ch->rows);
    kv_map_free(&ch->owners);
    kv_arena_free(&ch->memory);
    kv_buf_free(&ch->changes);
    kv_buf_free(&ch->reply);
    *ch = (struct chunks){0};
}

size_t chunks_bytes(const struct chunks *ch)
{
    size_t bytes = ch->memory.size + ch->rows.size_bytes + ch->changes.capacity + ch->reply.size;
    for (uint32_t i = 0; ch->keys != NULL && i < ch->plan->key_count; i++) bytes += ch->keys[i].data.capacity;
    for (const struct chunk_buffer *b = ch->buffers; b != NULL; b = b->next) bytes += b->bytes.capacity;
    return bytes;
}

/* ---- for commands ---- */

bool chunks_go_on(struct exec *x)
{
    return !x->chunks->is_paused && exec_is_running(x);
}

bool chunks_have_room(struct exec *x)
{
    if (x->rows->size - x->chunks->chunk_start >= server_limits.bulk_chunk_bytes) x->chunks->is_paused = true;
    return chunks_go_on(x);
}

bool chunks_fit(struct exec *x)
{
    return x->rows->size <= RUN_BYTES_MAX ||
           exec_refuse(x, KV_TOO_BIG, "ERR command writes more than %s for one element (applied: no)",
                       limit_text(RUN_BYTES_MAX).text);
}

bool chunks_expect(struct exec *x, uint64_t elements)
{
    return elements <= server_limits.bulk_elements ||
           exec_refuse(x, KV_TOO_BIG, "ERR command reads more than %u elements (applied: no)",
                       server_limits.bulk_elements);
}

void *chunks_alloc(struct exec *x, size_t size)
{
    if (!exec_is_running(x)) return NULL;
    void *memory = kv_arena_alloc(&x->chunks->memory, size);
    if (memory == NULL) x->failed = KV_NO_MEMORY;
    return memory == NULL ? NULL : memset(memory, 0, size);
}

void *chunks_state(struct exec *x, size_t size)
{
    if (x->chunks->progress == NULL) x->chunks->progress = chunks_alloc(x, size);
    return exec_is_running(x) ? x->chunks->progress : NULL;
}

struct kv_buf *chunks_buffer(struct exec *x)
{
    struct chunk_buffer *b = chunks_alloc(x, sizeof *b);
    if (b == NULL) return NULL;
    b->next = x->chunks->buffers;
    x->chunks->buffers = b;
    return &b->bytes;
}

static struct chunk_key *key_of(const struct chunks *ch, struct kv_slice encoded)
{
    const struct txn_key *key = txn_plan_find(ch->plan, encoded);
    assert(key != NULL); /* a command without patterns writes only keys that it names */
    return &ch->keys[key - ch->plan->keys];
}

bool chunks_target_open(struct exec *x, struct kv_slice user_key, enum value_type type, struct collection *c)
{
    struct chunks *ch = x->chunks;
    if (!collection_stage(x, user_key, type, c)) return false;
    key_of(ch, kv_key_slice(&c->entry.key))->is_target = true;
    c->head = ch->target_head;
    c->flags |= ch->target_flags;
    c->is_changed = c->is_changed || c->head.count > 0;
    return true;
}

bool chunks_target_close(struct collection *c)
{
    c->x->chunks->target_head = c->head;
    c->x->chunks->target_flags = c->flags;
    return chunks_go_on(c->x);
}

void chunks_target_store(struct collection *c)
{
    if (!chunks_target_close(c)) return;
    resp_put_integer(c->x->reply, (int64_t)c->head.count);
    collection_save(c);
}

/* ---- running ---- */

static struct chunk_key *owner_of(const struct chunks *ch, const struct store_op *op)
{
    if (op->row.class != STORE_ELEMENTS) return key_of(ch, op->row.key);
    uint32_t key = chunks_owner(ch, op->kind == STORE_DELETE_RANGE ? op->range.from : op->row.key);
    assert(key != UINT32_MAX);
    return &ch->keys[key];
}

static bool is_element_put(const struct store_op *op)
{
    return op->kind == STORE_PUT && op->row.class == STORE_ELEMENTS;
}

static void keep_changes(struct chunks *ch, struct exec *x)
{
    exec_seal(x);
    for (uint32_t i = 0; i < x->op_count; i++) {
        const struct store_op *op = &x->ops[i];
        if (ch->is_paused && !is_element_put(op)) continue;
        struct chunk_key *key = owner_of(ch, op);
        key->has_staged = key->has_staged || is_element_put(op);
        txn_change_put(&key->data, op);
    }
    x->op_count = 0;
}

/* Nothing else writes a key while it is locked, so the entry that locked it lends its version. */
static void stamp_heads(struct chunks *ch, struct exec *x)
{
    for (uint32_t i = 0; i < x->op_count; i++) {
        const struct store_op *op = &x->ops[i];
        struct value v;
        if (op->kind != STORE_PUT || op->row.class != STORE_DATA) continue;
        struct kv_version grant = txn_plan_find(ch->plan, op->row.key)->grant;
        value_peek(op->row.value, &v);
        v.version_epoch = grant.epoch;
        v.version_index = grant.index;
        value_header_write(op->row.key, &v, x->rows->data + (op->row.value.data - x->rows->data));
    }
}

/* Deletes what the key's last head hides: the old generation if the command has replaced it, else the staged rows. */
static void drop_hidden(struct chunks *ch, struct exec *x, uint32_t i)
{
    struct chunk_key *key = &ch->keys[i];
    struct kv_slice encoded = ch->plan->keys[i].key, row = {0};
    struct store_op op;
    struct value head;
    bool has_head = get(&ch->state, encoded, &row) == KV_OK, is_replaced = false;
    for (struct kv_slice rest = kv_buf_slice(&key->data); txn_change_next(&rest, &op);) {
        if (op.row.class != STORE_DATA) continue;
        has_head = op.kind == STORE_PUT;
        is_replaced = key->is_target;
        row = op.row.value;
    }
    if (has_head) value_peek(row, &head);
    if (key->has_staged || is_replaced) staging_drop(x, encoded, has_head ? &head : NULL);
}

static void keep_events(struct chunks *ch, const struct exec *x)
{
    struct kv_key key;
    struct kv_slice events = kv_buf_slice(&x->events->list);
    const struct chunk_key *previous = NULL;
    for (struct event e; events_next(&events, &e);) {
        if (kv_key_encode(x->rule, e.key, &key) != KV_OK) continue;
        struct chunk_key *owner = key_of(ch, kv_key_slice(&key));
        if (owner != previous) kv_buf_append_u8(&owner->data, EVENTS_TRAILER); /* a key's events are adjacent */
        events_put(&owner->data, &e);
        previous = owner;
    }
}

static void finish(struct chunks *ch, struct exec *x, const uint8_t *sequence_sub)
{
    if (x->refused != KV_OK) kv_buf_consume(&ch->reply, x->reply_start);
    stamp_heads(ch, x);
    keep_changes(ch, x);
    for (uint32_t i = 0; i < ch->plan->key_count; i++) drop_hidden(ch, x, i);
    struct kv_reply reply = {.value = kv_buf_slice(&ch->reply)};
    x->clock_ms = ch->record_ms;
    if (sequence_sub != NULL)
        dedup_record(x, (struct dedup_id){ch->plan->first_key, sequence_sub}, &reply, DEDUP_WHOLE_REPLY_BYTES);
    keep_changes(ch, x);
    if (x->events != NULL) keep_events(ch, x);
}

static bool has_failed_buffer(const struct chunks *ch)
{
    bool has_failed = ch->reply.failed;
    for (uint32_t i = 0; i < ch->plan->key_count; i++) has_failed = has_failed || ch->keys[i].data.failed;
    for (const struct chunk_buffer *b = ch->buffers; b != NULL; b = b->next) has_failed = has_failed || b->bytes.failed;
    return has_failed;
}

static struct exec exec_of(struct chunks *ch, const struct exec *context)
{
    struct exec x = exec_nested(context);
    x.state = &ch->state;
    x.reply = &ch->reply;
    x.rows = &ch->changes;
    x.chunks = ch;
    return x;
}

enum chunks_outcome chunks_run(struct chunks *ch, const struct exec *context, const uint8_t *sequence_sub)
{
    const struct kv_txn_command *command = &ch->plan->body.commands[0];
    if (has_failed_buffer(ch)) return CHUNKS_NO_MEMORY;
    struct exec x = exec_of(ch, context);
    ch->x = &x;
    ch->is_paused = false;
    kv_buf_clear(&ch->changes);
    if (!ch->keeps_reply) kv_buf_clear(&ch->reply);
    for (uint32_t i = 0; i < ch->plan->key_count; i++) kv_buf_clear(&ch->keys[i].data);
    events_clear(x.events);

    if (exec_run(&x, command->op, command->args, command->arg_count) == TXN_NOT_FETCHED && ch->is_paused)
        x.failed = KV_OK;
    if (x.refused != KV_OK) ch->is_paused = false;
    if (x.failed == KV_OK && ch->is_paused) keep_changes(ch, &x);
    else if (x.failed == KV_OK) finish(ch, &x, sequence_sub);
    enum kv_err failed = x.failed;
    exec_free(&x);
    ch->x = NULL;
    if (failed == TXN_NOT_FETCHED) return CHUNKS_UNDIVIDED;
    if (failed == KV_CORRUPT) return CHUNKS_CORRUPT;
    if (failed != KV_OK || has_failed_buffer(ch)) return CHUNKS_NO_MEMORY;
    return ch->is_paused ? CHUNKS_PAUSED : CHUNKS_DONE;
}

bool chunks_find_record(struct chunks *ch, const struct exec *context, const uint8_t *sequence_sub,
                        struct kv_reply *out)
{
    struct exec x = exec_of(ch, context);
    if (dedup_find(&x, (struct dedup_id){ch->plan->first_key, sequence_sub}, out) && out->err != KV_TOO_BIG)
        return true;
    kv_buf_clear(&ch->reply);
    return false;
}
