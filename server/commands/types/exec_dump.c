/* DUMP and RESTORE. A payload comes from a client and is read in apply, on every replica:
 * (1) The limits on a payload, on what it expands to, and on the rows written bound the time and the memory.
 * (2) It gets no further than ordinary commands do: distinct members, no empty collection, elements within limit.value.
 * (3) Teaching the reader another encoding changes what an entry does, so it needs a new feature level here. */
#include "client/base/endian.h"
#include "server/commands/collection/collection_args.h"
#include "server/commands/collection/field_deadlines.h"
#include "server/commands/collection/list.h"
#include "server/commands/collection/stream_group.h"
#include "server/commands/collection/zset.h"
#include "server/commands/rdb/reader.h"
#include "server/commands/rdb/writer.h"
#include "server/commands/types/string_access.h"

static const enum value_type value_types[] = {
    [RDB_STRING] = VALUE_STRING, [RDB_LIST] = VALUE_LIST, [RDB_SET] = VALUE_SET,
    [RDB_ZSET] = VALUE_ZSET,     [RDB_HASH] = VALUE_HASH, [RDB_STREAM] = VALUE_STREAM};
static_assert(sizeof value_types / sizeof value_types[0] == RDB_OTHER, "one for each");

static struct rdb_id to_rdb(struct stream_id id)
{
    return (struct rdb_id){id.ms, id.sequence};
}

static struct stream_id from_rdb(struct rdb_id id)
{
    return (struct stream_id){id.ms, id.sequence};
}

/* ---- DUMP ---- */

static void dump_list(struct rdb_writer *w, struct collection *c)
{
    struct element_cursor cursor;
    list_cursor_open(&cursor, c, 0, c->head.count, false);
    cursor.is_passing = true;
    for (struct element e; !w->out->failed && element_next(&cursor, &e);)
        rdb_write(w, &(struct rdb_item){.kind = RDB_ELEMENT, .name = e.payload});
}

static void dump_members(struct rdb_writer *w, struct collection *c)
{
    struct members all = members_all(c);
    for (size_t i = 0; i < all.count && !w->out->failed; i++) {
        struct rdb_item element = {.kind = RDB_ELEMENT, .name = all.at[i].name};
        if (c->type == VALUE_HASH) element.value = member_value(all.at[i].payload);
        element.time_ms = field_deadline_get(c, element.name);
        if (c->type == VALUE_ZSET) element.score = member_score(all.at[i].payload);
        rdb_write(w, &element);
    }
}

static void dump_entries(struct rdb_writer *w, struct collection *c)
{
    struct stream_cursor cursor;
    struct kv_buf words = {0}, fields = {0};
    stream_cursor_open(&cursor, c, (struct stream_range){STREAM_ID_MIN, STREAM_ID_MAX}, false, 0);
    cursor.rows.is_passing = true;
    for (struct stream_entry e; !w->out->failed && stream_next(&cursor, &e);) {
        kv_buf_clear(&words);
        kv_buf_clear(&fields);
        if (e.names.size > 0 && !stream_entry_put_fields(&e, &fields)) {
            element_malformed(c);
            break;
        }
        if (e.names.size > 0) e.fields = kv_buf_slice(&fields);
        for (struct resp_value v; resp_next(&e.fields, SIZE_MAX, &v) == KV_OK;)
            if (v.type == RESP_BULK) kv_buf_append(&words, &v.text, sizeof v.text);
        if (words.failed || fields.failed) w->out->failed = true;
        rdb_write(w, &(struct rdb_item){.kind = RDB_ENTRY,
                                        .id = to_rdb(e.id),
                                        .words = (const void *)words.data,
                                        .word_count = words.size / sizeof(struct kv_slice)});
    }
    kv_buf_free(&words);
    kv_buf_free(&fields);
}

/* The format has no pending entry without a consumer, so a released one goes to the empty name, idle since 1970. */
static void dump_pending(struct rdb_writer *w, const struct stream_group *g, const struct stream_consumer *consumer)
{
    struct pending_cursor owned;
    struct rdb_item item = {.kind = RDB_PENDING, .name = consumer->name};
    stream_pendings_open(&owned, g, consumer, (struct stream_range){STREAM_ID_MIN, STREAM_ID_MAX}, 0);
    for (struct stream_pending p; !w->out->failed && stream_pendings_next(&owned, &p);) {
        item.id = to_rdb(p.id);
        item.time_ms = stream_pending_is_released(&p) ? 0 : p.delivered_ms;
        item.count = (int64_t)p.deliveries;
        rdb_write(w, &item);
    }
}

/* By consumer, so that the writer keeps each name once. */
static void dump_group(struct rdb_writer *w, const struct stream_group *g)
{
    struct element_cursor cursor;
    struct rdb_item item = {.kind = RDB_GROUP, .name = g->name, .id = to_rdb(g->last_id), .count = g->entries_read};
    uint64_t owned_count = 0;
    rdb_write(w, &item);
    stream_consumers_open(&cursor, g);
    for (struct stream_consumer consumer; !w->out->failed && stream_consumers_next(&cursor, &consumer);) {
        rdb_write(w, &(struct rdb_item){.kind = RDB_CONSUMER, .name = consumer.name, .time_ms = consumer.seen_ms});
        dump_pending(w, g, &consumer);
        owned_count += consumer.pending_count;
    }
    if (owned_count < g->pending_count && !w->out->failed) dump_pending(w, g, &stream_nobody);
}

static void dump_stream(struct rdb_writer *w, struct collection *c)
{
    struct element_cursor cursor;
    dump_entries(w, c);
    rdb_write(w, &(struct rdb_item){.kind = RDB_STATE,
                                    .id = to_rdb(c->head.last_id),
                                    .count = (int64_t)c->head.entries_added,
                                    .max_deleted_id = to_rdb(c->head.max_deleted_id)});
    stream_groups_open(&cursor, c);
    for (struct stream_group g; !w->out->failed && stream_groups_next(&cursor, &g);) dump_group(w, &g);
}

void exec_dump(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct exec_entry e;
    struct collection c = {0};
    if (!exec_load(x, a[0], &e) || !string_join(x, &e)) return;
    if (!e.live) {
        resp_put_null(x->reply);
        return;
    }
    if (e.value.type != VALUE_STRING && !collection_open(x, a[0], e.value.type, &c)) return;
    struct kv_buf payload = {.size_max = server_limits.command_reply_bytes};
    struct rdb_writer w = {.out = &payload, .is_payload = true};
    struct rdb_item key = {.kind = RDB_KEY, .type = RDB_STRING, .has_field_deadlines = fields_have_deadlines(&c)};
    if (key.has_field_deadlines) w.dialect = RDB_VALKEY_9;
    while (key.type < RDB_STREAM && value_types[key.type] != e.value.type) key.type++;
    rdb_write(&w, &key);
    if (key.type == RDB_STRING) rdb_write(&w, &(struct rdb_item){.kind = RDB_ELEMENT, .name = e.value.payload});
    else if (key.type == RDB_LIST) dump_list(&w, &c);
    else if (key.type == RDB_STREAM) dump_stream(&w, &c);
    else dump_members(&w, &c);
    rdb_write(&w, &(struct rdb_item){.kind = RDB_KEY_END});
    rdb_write_payload_end(&payload, w.dialect);
    if (payload.is_over_limit)
        exec_refuse(x, KV_TOO_BIG, "ERR command returns more than %s; next: kvctl export",
                    limit_text(server_limits.command_reply_bytes).text);
    else if (payload.failed) x->failed = KV_NO_MEMORY;
    else if (w.disputed_bytes != 0 && entry_has(x, ENTRY_RECENT_PAYLOADS))
        exec_refuse(x, KV_BAD_ARGUMENT,
                    "ERR the stream has a string of %zu bytes, and each form of that crashes some Redis or Valkey "
                    "servers; next: kvctl export --rdb-for",
                    w.disputed_bytes);
    else resp_put_bulk(x->reply, kv_buf_slice(&payload));
    rdb_writer_free(&w);
    kv_buf_free(&payload);
}

/* ---- RESTORE ---- */

enum { PARSED_BYTES_PER_WORK = 16, ROW_BYTES_PER_WORK = 64 }; /* of exec.work */

struct restore {
    struct exec *x;
    struct kv_slice user_key;
    struct exec_entry entry;
    uint64_t expire_ms;
    enum rdb_type type;
    struct collection c;
    struct stream_group group; /* c is NULL before the first */
    bool has_due_fields;       /* they are left out */
};

static bool refuse_format(struct exec *x)
{
    return args_refuse(x, "Bad data format");
}

static bool fits(struct exec *x, struct kv_slice bytes)
{
    return bytes.size <= exec_whole_bytes_max(x) || exec_refuse_size(x);
}

static void restore_member(struct collection *c, const struct rdb_item *e)
{
    struct element_key key;
    uint8_t sequence[MEMBER_SEQUENCE_BYTES];
    member_key(c, e->name, &key);
    if (element_get(c, &key, NULL)) refuse_format(c->x);
    if (c->type == VALUE_ZSET) {
        zset_put(c, e->name, e->score, NULL);
        return;
    }
    if (c->type == VALUE_SET) {
        member_add_to_set(c, &key, e->name, true);
        return;
    }
    le32_put(sequence, (uint32_t)c->head.next_sequence++);
    element_put(c, &key, kv_slice(sequence, sizeof sequence), e->value);
    c->head.count++;
    member_weigh(c, e->name, e->value);
    if (e->time_ms != 0) field_deadline_move(c, e->name, 0, e->time_ms);
}

static void restore_element(struct restore *r, const struct rdb_item *e)
{
    if (e->time_ms != 0 && !entry_has(r->x, ENTRY_FIELD_DEADLINES))
        args_refuse(r->x, "deadlines of hash fields are not supported (applied: no)");
    else if (e->time_ms != 0 && e->time_ms <= r->x->clock_ms) r->has_due_fields = true;
    else if (r->type == RDB_STRING) exec_put(r->x, &r->entry.key, e->name, 0, r->expire_ms);
    else if (r->type == RDB_LIST) list_push(&r->c, true, e->name);
    else restore_member(&r->c, e);
}

static void restore_entry(struct collection *c, const struct rdb_item *entry)
{
    for (size_t i = 0; i < entry->word_count; i++)
        if (!fits(c->x, entry->words[i])) return;
    (void)stream_append(c, from_rdb(entry->id), entry->words, (uint32_t)entry->word_count);
}

static void restore_state(struct collection *c, const struct rdb_item *state)
{
    c->head.last_id = from_rdb(state->id);
    c->head.max_deleted_id = from_rdb(state->max_deleted_id);
    c->head.entries_added = (uint64_t)state->count;
    c->is_changed = true;
    collection_read_own_writes(c);
}

static void restore_group(struct restore *r, const struct rdb_item *group)
{
    struct collection *c = &r->c;
    if (r->group.c != NULL) stream_group_save(&r->group);
    if (stream_group_get(c, group->name, &r->group)) refuse_format(r->x);
    uint8_t *name = collection_alloc(r->x, group->name.size + 1, 1); /* the reader reuses its memory */
    if (name == NULL) return;
    memcpy(name, group->name.data, group->name.size);
    r->group = (struct stream_group){.c = c,
                                     .name = kv_slice(name, group->name.size),
                                     .number = c->head.next_group++,
                                     .last_id = from_rdb(group->id),
                                     .entries_read = group->count};
    c->head.group_count++;
}

static void restore_unsupported(struct exec *x, const struct rdb_item *item)
{
    if (item->unsupported == RDB_OVERSIZED)
        exec_refuse(x, KV_TOO_BIG, "ERR command writes more than %s (applied: no)",
                    limit_text(server_limits.command_write_bytes).text);
    else if (item->unsupported == RDB_ARRAY_VALUE) args_refuse(x, "the type array is not supported (applied: no)");
    else if (item->unsupported == RDB_OTHER_VALUE)
        exec_refuse(x, KV_BAD_ARGUMENT, "ERR a %.*s is not supported (applied: no)", (int)item->name.size,
                    (const char *)item->name.data);
    else args_refuse(x, "the module type %.*s is not supported (applied: no)", ARGS_QUOTED(item->name));
}

static void restore_end(struct restore *r)
{
    if (r->type == RDB_STRING) return;
    if (r->group.c != NULL) stream_group_save(&r->group);
    if (r->c.head.count == 0 && r->type != RDB_STREAM && !r->has_due_fields) refuse_format(r->x);
    collection_save_until(&r->c, r->expire_ms);
}

static enum kv_err restore_item(void *context, const struct rdb_item *item)
{
    struct restore *r = context;
    struct stream_consumer consumer;
    if (!collection_work(r->x) || !fits(r->x, item->name) || !fits(r->x, item->value)) return KV_CLOSED;
    switch (item->kind) {
    case RDB_KEY:
        r->type = item->type;
        if (r->type == RDB_STRING || r->type == RDB_OTHER) break;
        if (!collection_replace(r->x, r->user_key, value_types[r->type], &r->c)) return KV_CLOSED;
        if (r->type != RDB_LIST && r->type != RDB_STREAM) collection_read_own_writes(&r->c);
        break;
    case RDB_ELEMENT: restore_element(r, item); break;
    case RDB_ENTRY: restore_entry(&r->c, item); break;
    case RDB_STATE: restore_state(&r->c, item); break;
    case RDB_GROUP: restore_group(r, item); break;
    case RDB_CONSUMER:
        if (stream_consumer_get(&r->group, item->name, &consumer)) refuse_format(r->x);
        stream_consumer_seen(&r->group, item->name, item->time_ms);
        break;
    case RDB_PENDING:
        stream_pending_put(
            &r->group, &(struct stream_pending){from_rdb(item->id), item->time_ms, (uint64_t)item->count, item->name},
            NULL);
        break;
    case RDB_UNSUPPORTED: restore_unsupported(r->x, item); break;
    case RDB_KEY_END: restore_end(r); break;
    case RDB_AUX: break;
    }
    return exec_is_running(r->x) ? KV_OK : KV_CLOSED;
}

struct restore_options {
    bool replaces, is_absolute;
};

/* IDLETIME and FREQ serve eviction, so they are only checked. */
static bool parse_options(struct exec *x, const struct kv_slice *a, uint32_t n, struct restore_options *o)
{
    int64_t idle = -1, frequency = -1;
    for (uint32_t i = 3; i < n && exec_is_running(x); i++) {
        if (exec_word(a[i], "REPLACE")) {
            o->replaces = true;
        } else if (exec_word(a[i], "ABSTTL")) {
            o->is_absolute = true;
        } else if (exec_word(a[i], "IDLETIME") && i + 1 < n && frequency < 0) {
            if (exec_integer(x, a[++i], &idle) && idle < 0) args_refuse(x, "Invalid IDLETIME value, must be >= 0");
        } else if (exec_word(a[i], "FREQ") && i + 1 < n && idle < 0) {
            if (exec_integer(x, a[++i], &frequency) && (frequency < 0 || frequency > UINT8_MAX))
                args_refuse(x, "Invalid FREQ value, must be >= 0 and <= 255");
        } else {
            exec_refuse_syntax(x);
        }
    }
    return exec_is_running(x);
}

static bool parse_deadline(struct exec *x, struct kv_slice text, bool is_absolute, uint64_t *out)
{
    int64_t ttl = 0;
    if (!exec_integer(x, text, &ttl)) return false;
    if (ttl < 0) return args_refuse(x, "Invalid TTL value, must be >= 0");
    *out = (uint64_t)ttl + (ttl == 0 || is_absolute ? 0 : exec_lifetime_start(x));
    return *out <= INT64_MAX || args_refuse(x, "invalid expire time in 'restore' command");
}

/* key ttl payload [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency] */
void exec_restore(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct restore_options o = {0};
    struct restore r = {.x = x, .user_key = a[0]};
    if (!parse_options(x, a, n, &o) || !exec_load(x, a[0], &r.entry)) return;
    if (r.entry.live && !o.replaces) exec_refuse(x, KV_CONDITION, "BUSYKEY Target key name already exists.");
    if (!exec_is_running(x) || !parse_deadline(x, a[1], o.is_absolute, &r.expire_ms)) return;
    struct rdb_reader reader = {.item = restore_item,
                                .context = &r,
                                .bytes_max = server_limits.command_write_bytes,
                                .expanded_bytes_max = server_limits.command_write_bytes,
                                .refuses_recent = !entry_has(x, ENTRY_RECENT_PAYLOADS),
                                .input = a[2]};
    size_t rows_before = x->rows->size;
    enum kv_err err = rdb_read_payload(&reader);
    /* This time is spent even if the rows are dropped, and a small payload can expand to many. */
    uint64_t expanded = reader.expanded_bytes < reader.bytes_max ? reader.expanded_bytes : reader.bytes_max;
    x->work += (uint32_t)((reader.offset + expanded) / PARSED_BYTES_PER_WORK +
                          (x->rows->size - rows_before) / ROW_BYTES_PER_WORK);
    if (err == KV_NO_MEMORY) x->failed = KV_NO_MEMORY;
    else if (err == KV_CORRUPT) args_refuse(x, "DUMP payload version or checksum are wrong");
    else if (err != KV_OK && exec_is_running(x)) refuse_format(x);
    if (err != KV_OK) return;
    if (r.expire_ms != 0 && r.expire_ms <= x->clock_ms) {
        x->op_count = 0; /* the rows were built only to check the payload */
        if (r.entry.stored) exec_delete(x, &r.entry.key);
    }
    exec_reply_ok(x);
}
