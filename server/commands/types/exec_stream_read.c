#include "server/commands/bulk/chunked.h"
#include "server/commands/collection/collection_args.h"
#include "server/commands/collection/stream_group.h"

/* XREAD and XREADGROUP. Waiting is the gateway's job, so BLOCK is only checked here. */

struct read_options {
    int64_t count; /* 0: all */
    bool has_group, skips_ack;
    struct kv_slice group, consumer;
    const struct kv_slice *keys, *ids;
    uint32_t key_count;
};

struct source {
    struct collection *c; /* shared by all mentions of a key, so that each sees what the one before did */
    struct stream_id after;
    bool wants_new;  /* ">" */
    bool wants_last; /* "+" */
    bool is_repeated;
};

static bool parse_timeout(struct exec *x, struct kv_slice text)
{
    int64_t ms;
    if (!kv_parse_i64(text, &ms)) return args_refuse(x, "timeout is not an integer or out of range");
    return ms >= 0 || args_refuse(x, "timeout is negative");
}

static bool refuse_option(struct exec *x, const char *option)
{
    return args_refuse(x, "The %s option is only supported by XREADGROUP. You called XREAD instead.", option);
}

static bool refuse_unbalanced(struct exec *x)
{
    bool names_command = entry_has(x, ENTRY_VALKEY_REPLIES);
    const char *command = x->is_write ? "'xreadgroup'" : "'xread'";
    return args_refuse(x, "Unbalanced %s list of streams: for each stream key an ID or '%c' must be specified.",
                       names_command ? command : "XREAD", names_command && x->is_write ? '>' : '$');
}

static bool parse_options(struct exec *x, const struct kv_slice *a, uint32_t n, struct read_options *o)
{
    *o = (struct read_options){0};
    for (uint32_t i = 0; i < n && o->keys == NULL; i++) {
        uint32_t left = n - i - 1;
        if (left > 0 && exec_word(a[i], "BLOCK")) {
            if (!parse_timeout(x, a[++i])) return false;
        } else if (left > 0 && exec_word(a[i], "COUNT")) {
            if (!exec_integer(x, a[++i], &o->count)) return false;
            if (o->count < 0) o->count = 0;
        } else if (left > 0 && exec_word(a[i], "STREAMS")) {
            if (left % 2 != 0) return refuse_unbalanced(x);
            o->key_count = left / 2;
            o->keys = a + i + 1;
            o->ids = o->keys + o->key_count;
        } else if (left > 1 && exec_word(a[i], "GROUP")) {
            if (!x->is_write) return refuse_option(x, "GROUP");
            o->has_group = true;
            o->group = a[++i];
            o->consumer = a[++i];
        } else if (exec_word(a[i], "NOACK")) {
            if (!x->is_write) return refuse_option(x, "NOACK");
            o->skips_ack = true;
        } else {
            return exec_refuse_syntax(x);
        }
    }
    if (o->keys == NULL) return exec_refuse_syntax(x);
    return o->has_group || !x->is_write || args_refuse(x, "Missing GROUP option for XREADGROUP");
}

static bool parse_position(struct exec *x, const struct read_options *o, struct kv_slice text, struct source *s)
{
    s->wants_new = exec_word(text, ">");
    s->wants_last = exec_word(text, "+") && !o->has_group && entry_has(x, ENTRY_LATER_OPTIONS);
    s->after = s->c->head.last_id;
    if (s->wants_last) return true;
    if (s->wants_new)
        return o->has_group || args_refuse(x, "The > ID can be specified only when calling XREADGROUP using the GROUP "
                                              "<group> <consumer> option.");
    if (!exec_word(text, "$")) return stream_id_parse(x, text, &s->after);
    return !o->has_group ||
           args_refuse(x, "The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this "
                          "consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID would "
                          "just return an empty result set.");
}

static bool open_source(struct exec *x, const struct read_options *o, struct source *sources, uint32_t at)
{
    struct source *s = &sources[at];
    struct stream_group g;
    s->c = NULL;
    for (uint32_t i = 0; o->has_group && i < at && s->c == NULL && collection_work(x); i++)
        if (kv_slice_eq(o->keys[i], o->keys[at])) s->c = sources[i].c;
    s->is_repeated = s->c != NULL;
    if (s->c == NULL) {
        s->c = collection_alloc(x, 1, sizeof *s->c);
        if (s->c == NULL || !collection_open(x, o->keys[at], VALUE_STREAM, s->c)) return false;
        if (o->has_group && x->chunks == NULL) collection_read_own_writes(s->c);
    }
    if (o->has_group && !stream_group_open(s->c, o->keys[at], o->group, " in XREADGROUP with GROUP option", &g))
        return false;
    return parse_position(x, o, o->ids[at], s);
}

static struct stream_range range_after(struct stream_id id)
{
    if (stream_id_next(&id)) return (struct stream_range){id, STREAM_ID_MAX};
    return (struct stream_range){STREAM_ID_MAX, STREAM_ID_MIN};
}

static bool has_room(const struct read_options *o, size_t count)
{
    return o->count == 0 || count < (size_t)o->count;
}

static size_t deliver_new(struct stream_group *g, const struct read_options *o)
{
    struct exec *x = g->c->x;
    struct stream_cursor cursor;
    size_t count = 0;
    stream_cursor_open(&cursor, g->c, range_after(g->last_id), false, (uint64_t)o->count);
    for (struct stream_entry e; has_room(o, count) && stream_next(&cursor, &e); count++) {
        if (count == 0) stream_consumer_touch(g, o->consumer, !o->skips_ack);
        stream_group_advance(g, e.id);
        stream_reply_entry(g->c, &e);
        struct stream_pending old, p = {e.id, x->clock_ms, 1, o->consumer};
        if (!o->skips_ack) stream_pending_put(g, &p, stream_pending_get(g, e.id, &old) ? &old : NULL);
    }
    return count;
}

static size_t deliver_again(struct stream_group *g, const struct read_options *o, struct stream_id after)
{
    struct exec *x = g->c->x;
    struct stream_consumer consumer;
    struct pending_cursor cursor;
    size_t count = 0;
    stream_consumer_touch(g, o->consumer, false);
    if (!stream_consumer_get(g, o->consumer, &consumer)) return 0;
    stream_pendings_open(&cursor, g, &consumer, range_after(after), (uint64_t)o->count);
    for (struct stream_pending p; has_room(o, count) && stream_pendings_next(&cursor, &p); count++) {
        struct stream_entry e;
        if (stream_entry_get(g->c, p.id, &e)) {
            p.delivered_ms = x->clock_ms;
            p.deliveries = stream_count_delivery(x, p.deliveries);
            stream_pending_put(g, &p, &p);
        } else {
            e.fields = kv_str("*-1\r\n");
        }
        stream_reply_entry(g->c, &e);
    }
    return count;
}

static void note_attempt(struct stream_group *g, const struct read_options *o)
{
    if (!stream_consumer_attempt(g, o->consumer)) return;
    stream_group_save(g);
    collection_save(g->c);
}

/* Appends the stream's array of entries. False: the stream is to be left out of the reply. */
static bool serve(const struct source *s, const struct read_options *o)
{
    struct stream_group g;
    if (s->wants_last) return stream_reply_range(s->c, range_after(STREAM_ID_MIN), true, 1) > 0;
    if (!o->has_group) return stream_reply_range(s->c, range_after(s->after), false, (uint64_t)o->count) > 0;
    if (!stream_group_get(s->c, o->group, &g)) return false;
    size_t start = s->c->x->reply->size;
    size_t count = s->wants_new ? deliver_new(&g, o) : deliver_again(&g, o, s->after);
    if (s->wants_new && count == 0) {
        note_attempt(&g, o);
        return false;
    }
    exec_reply_header(s->c->x, start, RESP_SHAPE_ARRAY, count);
    stream_group_save(&g);
    collection_save(s->c);
    return true;
}

struct chunked_read {
    uint32_t at, served;
    size_t key_start, entries_start; /* in the reply, of the stream `at`; equal: it has not begun */
    struct group_rewrite rewrites[];
};

/* False: it goes on in the next chunk. */
static bool serve_in_chunks(struct chunked_read *p, const struct source *s, const struct read_options *o)
{
    struct exec *x = s->c->x;
    struct stream_group g;
    struct group_rewrite *r = &p->rewrites[p->at];
    struct group_change change = {.kind = s->wants_new ? GROUP_DELIVER_NEW : GROUP_DELIVER_AGAIN,
                                  .consumer = o->consumer,
                                  .after = s->after,
                                  .count_max = o->count == 0 ? UINT64_MAX : (uint64_t)o->count,
                                  .skips_ack = o->skips_ack,
                                  .is_first = p->served == 0};
    if (p->key_start == p->entries_start) {
        p->key_start = x->reply->size;
        resp_put_bulk(x->reply, o->keys[p->at]);
        p->entries_start = x->reply->size;
    }
    if (!stream_group_get(s->c, o->group, &g) || !group_rewrite_run(r, &g, &change)) return false;
    if (r->is_changed) exec_reply_header(x, p->entries_start, RESP_SHAPE_ARRAY, r->delivered);
    else x->reply->size = p->key_start;
    p->served += r->is_changed;
    p->key_start = p->entries_start;
    return true;
}

static void read_in_chunks(struct exec *x, const struct source *sources, const struct read_options *o)
{
    struct chunked_read *p = chunks_state(x, sizeof *p + o->key_count * sizeof p->rewrites[0]);
    if (p == NULL) return;
    x->chunks->keeps_reply = true;
    for (uint32_t i = 0; i < o->key_count; i++) { /* for note_attempt(): a miss must come before the first write */
        struct stream_group g;
        if (stream_group_get(sources[i].c, o->group, &g))
            (void)stream_consumer_get(&g, o->consumer, &(struct stream_consumer){0});
    }
    if (!exec_is_running(x)) return;
    for (; p->at < o->key_count; p->at++)
        if (!serve_in_chunks(p, &sources[p->at], o)) return;
    for (uint32_t i = 0; i < o->key_count; i++) {
        struct stream_group g;
        if (!stream_group_get(sources[i].c, o->group, &g)) continue;
        if (p->rewrites[i].is_changed) group_rewrite_commit(&p->rewrites[i], &g);
        else note_attempt(&g, o);
    }
    if (p->served == 0) resp_put_null_array(x->reply);
    else exec_reply_header(x, 0, RESP_SHAPE_PAIRED_MAP, p->served);
}

void exec_xread(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct read_options o;
    if (!parse_options(x, a, n, &o) || x->probing) return;
    /* Run as a read, it is a poll (group/poll.h), whose reply is used only if it delivers nothing. */
    if (x->is_write && x->wall_ms != 0) o.count = 1;
    struct source *sources = collection_alloc(x, o.key_count, sizeof *sources);
    for (uint32_t i = 0; i < o.key_count; i++)
        if (sources == NULL || !open_source(x, &o, sources, i)) return;
    bool is_divisible = o.has_group;
    for (uint32_t i = 0; i < o.key_count; i++) is_divisible = is_divisible && !sources[i].is_repeated;
    if (is_divisible && chunks_divide(x)) read_in_chunks(x, sources, &o);
    else if (x->chunks != NULL) x->failed = TXN_NOT_FETCHED;
    if (x->chunks != NULL) return;
    size_t start = x->reply->size, served = 0;
    for (uint32_t i = 0; i < o.key_count && exec_is_running(x); i++) {
        size_t before = x->reply->size;
        resp_put_bulk(x->reply, o.keys[i]);
        if (serve(&sources[i], &o)) served++;
        else if (exec_is_running(x)) x->reply->size = before;
    }
    if (served == 0) resp_put_null_array(x->reply);
    else exec_reply_header(x, start, RESP_SHAPE_PAIRED_MAP, served);
}

void exec_xreadgroup(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    exec_xread(x, a, n);
}
