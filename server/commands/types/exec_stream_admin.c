#include <strings.h>

#include "server/commands/bulk/chunked.h"
#include "server/commands/collection/collection_args.h"
#include "server/commands/collection/stream_group.h"

/* XGROUP and XINFO. Their HELP has no key, and is answered elsewhere (help.h). */

struct subcommand {
    const char *name;
    uint32_t arity_min, arity_max; /* with the subcommand */
    exec_command *run;
};

static void dispatch(struct exec *x, const char *command, const char *upper, const struct subcommand *table,
                     const struct kv_slice *a, uint32_t n)
{
    for (const struct subcommand *s = table; s->name != NULL; s++) {
        if (a[0].size != strlen(s->name) || strncasecmp((const char *)a[0].data, s->name, a[0].size) != 0) continue;
        if (s->run != NULL && n >= s->arity_min && n <= s->arity_max) s->run(x, a, n);
        else args_refuse(x, "wrong number of arguments for '%s|%s' command", command, s->name);
        return;
    }
    args_refuse(x, "unknown subcommand '%.*s'. Try %s HELP.", ARGS_QUOTED(a[0]), upper);
}

static bool refuse_usage(struct exec *x, struct kv_slice subcommand, const char *upper)
{
    return args_refuse(x, "unknown subcommand or wrong number of arguments for '%.*s'. Try %s HELP.",
                       ARGS_QUOTED(subcommand), upper);
}

/* ---- XGROUP subcommand key group .. ---- */

struct group_options {
    bool creates_stream;
    int64_t entries_read;
};

static bool parse_group_options(struct exec *x, const struct kv_slice *a, uint32_t n, struct group_options *o)
{
    *o = (struct group_options){.entries_read = STREAM_READ_UNKNOWN};
    for (uint32_t i = 4; i < n; i++) {
        if (exec_word(a[0], "CREATE") && exec_word(a[i], "MKSTREAM")) o->creates_stream = true;
        else if (i + 1 == n || !exec_word(a[i], "ENTRIESREAD")) return refuse_usage(x, a[0], "XGROUP");
        else if (!exec_integer(x, a[++i], &o->entries_read)) return false;
        else if (o->entries_read < STREAM_READ_UNKNOWN)
            return args_refuse(x, "value for ENTRIESREAD must be positive or -1");
    }
    return true;
}

static bool open_stream(struct exec *x, struct kv_slice key, bool may_be_missing, struct collection *c)
{
    if (!collection_open(x, key, VALUE_STREAM, c)) return false;
    return c->exists || may_be_missing ||
           args_refuse(x, "The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use "
                          "the MKSTREAM option to create an empty stream automatically.");
}

static bool find_group(struct collection *c, const struct kv_slice *a, struct stream_group *g)
{
    if (stream_group_get(c, a[2], g)) return true;
    stream_group_refuse_missing(c->x, a[1], a[2]);
    return false;
}

static void group_create(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct collection c;
    struct group_options o;
    struct stream_group g;
    if (!parse_group_options(x, a, n, &o) || !open_stream(x, a[1], o.creates_stream, &c)) return;
    struct stream_id id = c.head.last_id;
    if (!exec_word(a[3], "$") && !stream_id_parse(x, a[3], &id)) return;
    if (stream_group_get(&c, a[2], &g)) exec_refuse(x, KV_CONDITION, "BUSYGROUP Consumer Group name already exists");
    g = (struct stream_group){&c, a[2], c.head.next_group++, id, o.entries_read, 0, 0, 0};
    c.head.group_count++;
    stream_group_save(&g);
    exec_reply_ok(x);
    collection_save(&c);
}

static void group_set_id(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct collection c;
    struct group_options o;
    struct stream_group g;
    if (!parse_group_options(x, a, n, &o) || !open_stream(x, a[1], false, &c) || !find_group(&c, a, &g)) return;
    if (exec_word(a[3], "$")) g.last_id = c.head.last_id;
    else if (a[3].size > 0 && a[3].data[0] == '(') stream_id_refuse(x);
    else stream_id_parse_start(x, a[3], &g.last_id);
    g.entries_read = o.entries_read;
    stream_group_save(&g);
    exec_reply_ok(x);
    collection_save(&c);
}

static void group_destroy(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct collection c;
    struct stream_group g;
    if (!open_stream(x, a[1], false, &c)) return;
    bool exists = stream_group_get(&c, a[2], &g);
    if (exists) stream_group_delete(&g);
    resp_put_integer(x->reply, exists);
    collection_save(&c);
}

static void consumer_create(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct collection c;
    struct stream_group g;
    struct stream_consumer consumer;
    if (!open_stream(x, a[1], false, &c) || !find_group(&c, a, &g)) return;
    bool exists = stream_consumer_get(&g, a[3], &consumer);
    resp_put_integer(x->reply, !exists);
    if (exists) return;
    stream_consumer_touch(&g, a[3], false);
    stream_group_save(&g);
    collection_save(&c);
}

static void consumer_delete(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct collection c;
    struct stream_group g;
    struct stream_consumer consumer = {0};
    if (!open_stream(x, a[1], false, &c) || !find_group(&c, a, &g)) return;
    bool exists = stream_consumer_get(&g, a[3], &consumer);
    resp_put_integer(x->reply, (int64_t)consumer.pending_count);
    if (!exists) return;
    if (chunks_divide(x)) {
        struct group_rewrite *r = chunks_state(x, sizeof *r);
        struct group_change change = {.kind = GROUP_DELETE_CONSUMER, .consumer = a[3]};
        if (r != NULL && group_rewrite_run(r, &g, &change)) group_rewrite_commit(r, &g);
        return;
    }
    stream_consumer_delete(&g, &consumer);
    stream_group_save(&g);
    collection_save(&c);
}

void exec_xgroup(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    static const struct subcommand table[] = {{"create", 4, UINT32_MAX, group_create},
                                              {"setid", 4, UINT32_MAX, group_set_id},
                                              {"destroy", 3, 3, group_destroy},
                                              {"createconsumer", 4, 4, consumer_create},
                                              {"delconsumer", 4, 4, consumer_delete},
                                              {.name = "help"},
                                              {.name = NULL}};
    dispatch(x, "xgroup", "XGROUP", table, a, n);
}

/* ---- XINFO subcommand key .. ---- */

static bool open_existing(struct exec *x, struct kv_slice key, struct collection *c)
{
    return collection_open(x, key, VALUE_STREAM, c) && (c->exists || exec_refuse(x, KV_NOT_FOUND, "ERR no such key"));
}

static void put_label(struct exec *x, const char *label)
{
    resp_put_bulk(x->reply, kv_str(label));
}

static void put_number(struct exec *x, const char *label, uint64_t number)
{
    put_label(x, label);
    resp_put_integer(x->reply, (int64_t)number);
}

static void put_id(struct exec *x, const char *label, struct stream_id id)
{
    put_label(x, label);
    stream_id_reply(x, id);
}

static void begin_named(struct exec *x, size_t pairs, struct kv_slice name)
{
    resp_put_map(x->reply, pairs);
    put_label(x, "name");
    resp_put_bulk(x->reply, name);
}

static void put_progress(struct exec *x, const struct stream_group *g)
{
    int64_t lag = 0;
    put_id(x, "last-delivered-id", g->last_id);
    put_label(x, "entries-read");
    if (g->entries_read == STREAM_READ_UNKNOWN) resp_put_null(x->reply);
    else resp_put_integer(x->reply, g->entries_read);
    put_label(x, "lag");
    if (stream_group_lag(g, &lag)) resp_put_integer(x->reply, lag);
    else resp_put_null(x->reply);
}

static bool has_active_time(const struct exec *x)
{
    return entry_has(x, ENTRY_GROUP_PROGRESS);
}

static void info_consumers(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct collection c;
    struct stream_group g;
    struct element_cursor cursor;
    if (!open_existing(x, a[1], &c) || !find_group(&c, a, &g)) return;
    size_t start = x->reply->size, count = 0;
    stream_consumers_open(&cursor, &g);
    for (struct stream_consumer consumer; stream_consumers_next(&cursor, &consumer); count++) {
        begin_named(x, 3 + has_active_time(x), consumer.name);
        put_number(x, "pending", consumer.pending_count);
        put_number(x, "idle", (uint64_t)stream_idle_ms(x, consumer.seen_ms));
        if (!has_active_time(x)) continue;
        put_label(x, "inactive");
        resp_put_integer(x->reply, consumer.active_ms == STREAM_NEVER ? -1 : stream_idle_ms(x, consumer.active_ms));
    }
    exec_reply_header(x, start, RESP_SHAPE_ARRAY, count);
}

static void info_groups(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct collection c;
    struct element_cursor cursor;
    if (!open_existing(x, a[1], &c)) return;
    size_t start = x->reply->size, count = 0;
    stream_groups_open(&cursor, &c);
    for (struct stream_group g; stream_groups_next(&cursor, &g); count++) {
        begin_named(x, 6, g.name);
        put_number(x, "consumers", g.consumer_count);
        put_number(x, "pending", g.pending_count);
        put_progress(x, &g);
    }
    exec_reply_header(x, start, RESP_SHAPE_ARRAY, count);
}

/* Of a consumer, or of the group if that is NULL; at most `limit`, where 0 is all. */
static void put_pending(const struct stream_group *g, const struct stream_consumer *consumer, uint64_t limit)
{
    struct exec *x = g->c->x;
    struct pending_cursor cursor;
    put_number(x, "pel-count", consumer == NULL ? g->pending_count : consumer->pending_count);
    put_label(x, "pending");
    size_t start = x->reply->size, count = 0;
    stream_pendings_open(&cursor, g, consumer, (struct stream_range){STREAM_ID_MIN, STREAM_ID_MAX}, limit);
    for (struct stream_pending p; (limit == 0 || count < limit) && stream_pendings_next(&cursor, &p); count++) {
        resp_put_array(x->reply, consumer == NULL ? 4 : 3);
        stream_id_reply(x, p.id);
        if (consumer == NULL) resp_put_bulk(x->reply, p.consumer);
        resp_put_integer(x->reply, stream_pending_is_released(&p) ? 0 : (int64_t)p.delivered_ms);
        resp_put_integer(x->reply, (int64_t)p.deliveries);
    }
    exec_reply_header(x, start, RESP_SHAPE_ARRAY, count);
}

static void put_group_in_full(struct exec *x, const struct stream_group *g, uint64_t limit)
{
    struct element_cursor cursor;
    begin_named(x, 7, g->name);
    put_progress(x, g);
    put_pending(g, NULL, limit);
    put_label(x, "consumers");
    size_t start = x->reply->size, count = 0;
    stream_consumers_open(&cursor, g);
    for (struct stream_consumer consumer; stream_consumers_next(&cursor, &consumer); count++) {
        begin_named(x, 4 + has_active_time(x), consumer.name);
        put_number(x, "seen-time", consumer.seen_ms);
        if (has_active_time(x)) put_number(x, "active-time", consumer.active_ms);
        put_pending(g, &consumer, limit);
    }
    exec_reply_header(x, start, RESP_SHAPE_ARRAY, count);
}

static void put_in_full(struct collection *c, uint64_t limit)
{
    struct exec *x = c->x;
    struct element_cursor cursor;
    put_label(x, "entries");
    stream_reply_range(c, (struct stream_range){STREAM_ID_MIN, STREAM_ID_MAX}, false, limit);
    put_label(x, "groups");
    size_t start = x->reply->size, count = 0;
    stream_groups_open(&cursor, c);
    for (struct stream_group g; stream_groups_next(&cursor, &g); count++) put_group_in_full(x, &g, limit);
    exec_reply_header(x, start, RESP_SHAPE_ARRAY, count);
}

static void put_in_brief(struct collection *c)
{
    put_number(c->x, "groups", c->head.group_count);
    for (int is_last = 0; is_last < 2; is_last++) {
        struct stream_entry e;
        put_label(c->x, is_last ? "last-entry" : "first-entry");
        if (stream_end_entry(c, is_last, &e)) stream_reply_entry(c, &e);
        else resp_put_null(c->x->reply);
    }
}

/* STREAM key [FULL [COUNT count]] */
static void info_stream(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    enum { LIMIT_DEFAULT = 10 };
    struct collection c;
    int64_t limit = LIMIT_DEFAULT;
    if (!open_existing(x, a[1], &c)) return;
    if (n == 4 || n > 5 || (n > 2 && !exec_word(a[2], "FULL")) || (n == 5 && !exec_word(a[3], "COUNT")))
        refuse_usage(x, a[0], "XINFO");
    else if (n == 5) exec_integer(x, a[4], &limit);
    resp_put_map(x->reply, n > 2 ? 9 : 10);
    put_number(x, "length", c.head.count);
    put_number(x, "radix-tree-keys", 0);
    put_number(x, "radix-tree-nodes", 0);
    put_id(x, "last-generated-id", c.head.last_id);
    put_id(x, "max-deleted-entry-id", c.head.max_deleted_id);
    put_number(x, "entries-added", c.head.entries_added);
    put_id(x, "recorded-first-entry-id", c.head.first_id);
    if (n > 2) put_in_full(&c, limit < 0 ? LIMIT_DEFAULT : (uint64_t)limit);
    else put_in_brief(&c);
}

void exec_xinfo(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    static const struct subcommand table[] = {{"consumers", 3, 3, info_consumers},
                                              {"groups", 2, 2, info_groups},
                                              {"stream", 2, UINT32_MAX, info_stream},
                                              {.name = "help"},
                                              {.name = NULL}};
    dispatch(x, "xinfo", "XINFO", table, a, n);
}

void exec_kvbacklog(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct collection c;
    struct stream_group g;
    struct stream_cursor cursor;
    if (!open_existing(x, a[0], &c)) return;
    if (!stream_group_get(&c, a[1], &g)) {
        stream_group_refuse_missing(x, a[0], a[1]);
        return;
    }
    struct stream_range rest = {g.last_id, STREAM_ID_MAX};
    int64_t lag = 0;
    if (stream_id_cmp(g.last_id, c.head.last_id) < 0 && stream_id_next(&rest.start)) {
        stream_cursor_open(&cursor, &c, rest, false, 1);
        bool has_entry = stream_next(&cursor, &(struct stream_entry){0});
        if (has_entry && (!stream_group_lag(&g, &lag) || lag < 1)) lag = 1; /* it may be unknown, or wrong */
    }
    resp_put_integer(x->reply, lag);
}
