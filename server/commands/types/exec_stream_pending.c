#include "server/commands/collection/collection_args.h"
#include "server/commands/collection/stream_group.h"

/* Entries that were delivered to a consumer and are not acknowledged yet: XACK, XPENDING, XCLAIM and XAUTOCLAIM. */

static bool open_group(struct exec *x, const struct kv_slice *a, struct collection *c, struct stream_group *g)
{
    if (!collection_open(x, a[0], VALUE_STREAM, c)) return false;
    if (x->is_write) collection_read_own_writes(c);
    return stream_group_open(c, a[0], a[1], "", g);
}

static void save_if_changed(const struct stream_group *g)
{
    if (g->c->is_changed) stream_group_save(g);
    collection_save(g->c);
}

/* An entry that XNACK has released counts as idle for any time. */
static bool is_idle_for(const struct exec *x, const struct stream_pending *p, int64_t idle_min_ms)
{
    return stream_pending_is_released(p) || stream_idle_ms(x, p->delivered_ms) >= idle_min_ms;
}

void exec_xack(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct collection c;
    struct stream_group g;
    if (!collection_open(x, a[0], VALUE_STREAM, &c)) return;
    if (!stream_group_get(&c, a[1], &g)) {
        resp_put_integer(x->reply, 0);
        return;
    }
    collection_read_own_writes(&c);
    uint64_t before = g.pending_count;
    for (uint32_t i = 2; i < n; i++) {
        struct stream_id id;
        struct stream_pending p;
        if (stream_id_parse(x, a[i], &id) && stream_pending_get(&g, id, &p)) stream_pending_delete(&g, &p);
    }
    resp_put_integer(x->reply, (int64_t)(before - g.pending_count));
    save_if_changed(&g);
}

/* ---- XPENDING ---- */

struct listing {
    int64_t idle_min_ms, count;
    struct stream_range range;
    const struct kv_slice *consumer;
};

/* [IDLE ms] start end count [consumer] */
static bool parse_listing(struct exec *x, const struct kv_slice *a, uint32_t n, struct listing *l)
{
    if (n < 3 || n > 6) return exec_refuse_syntax(x);
    if (exec_word(a[0], "IDLE")) {
        if (!exec_integer(x, a[1], &l->idle_min_ms)) return false;
        if (n < 5) return exec_refuse_syntax(x);
        a += 2;
        n -= 2;
    }
    if (n > 3) l->consumer = &a[3];
    return exec_integer(x, a[2], &l->count) && stream_id_parse_start(x, a[0], &l->range.start) &&
           stream_id_parse_end(x, a[1], &l->range.end);
}

static void reply_summary(struct exec *x, const struct stream_group *g)
{
    struct element_cursor cursor;
    struct stream_id id;
    resp_put_array(x->reply, 4);
    resp_put_integer(x->reply, (int64_t)g->pending_count);
    for (int is_last = 0; is_last < 2; is_last++) {
        if (stream_pending_end(g, is_last, &id)) stream_id_reply(x, id);
        else resp_put_null(x->reply);
    }
    size_t start = x->reply->size, count = 0;
    stream_consumers_open(&cursor, g);
    for (struct stream_consumer consumer; stream_consumers_next(&cursor, &consumer);) {
        char text[21];
        if (consumer.pending_count == 0) continue;
        resp_put_array(x->reply, 2);
        resp_put_bulk(x->reply, consumer.name);
        resp_put_bulk(x->reply, kv_slice(text, kv_format_i64((int64_t)consumer.pending_count, text)));
        count++;
    }
    if (g->pending_count == 0) resp_put_null_array(x->reply);
    else exec_reply_header(x, start, RESP_SHAPE_ARRAY, count);
}

static void reply_listing(struct exec *x, const struct stream_group *g, const struct listing *l)
{
    struct stream_consumer consumer;
    struct pending_cursor cursor;
    if (l->count <= 0 || (l->consumer != NULL && !stream_consumer_get(g, *l->consumer, &consumer))) {
        resp_put_array(x->reply, 0);
        return;
    }
    size_t start = x->reply->size, count = 0;
    stream_pendings_open(&cursor, g, l->consumer == NULL ? NULL : &consumer, l->range, (uint64_t)l->count);
    for (struct stream_pending p; count < (size_t)l->count && stream_pendings_next(&cursor, &p);) {
        if (!is_idle_for(x, &p, l->idle_min_ms)) continue;
        resp_put_array(x->reply, 4);
        stream_id_reply(x, p.id);
        resp_put_bulk(x->reply, p.consumer);
        resp_put_integer(x->reply, stream_pending_is_released(&p) ? -1 : stream_idle_ms(x, p.delivered_ms));
        resp_put_integer(x->reply, (int64_t)p.deliveries);
        count++;
    }
    exec_reply_header(x, start, RESP_SHAPE_ARRAY, count);
}

void exec_xpending(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct collection c;
    struct stream_group g;
    struct listing l = {0};
    if ((n > 2 && !parse_listing(x, a + 2, n - 2, &l)) || !open_group(x, a, &c, &g)) return;
    if (n == 2) reply_summary(x, &g);
    else reply_listing(x, &g, &l);
}

/* ---- claiming ---- */

struct claim {
    struct stream_group group;
    struct kv_slice consumer;
    int64_t idle_min_ms, deliveries; /* negative deliveries: count on */
    uint64_t delivered_ms;
    bool is_forced, replies_ids;
    size_t claimed;
};

enum claim_outcome { CLAIM_SKIPPED, CLAIM_TAKEN, CLAIM_DELETED };

/* `old` is NULL if the entry is not pending. One that has left the stream stops being pending. */
static enum claim_outcome claim_one(struct claim *claim, struct stream_id id, const struct stream_pending *old)
{
    struct stream_group *g = &claim->group;
    struct exec *x = g->c->x;
    struct stream_entry e;
    if (!stream_entry_get(g->c, id, &e)) {
        if (old != NULL) stream_pending_delete(g, old);
        return CLAIM_DELETED;
    }
    if (old == NULL ? !claim->is_forced : !is_idle_for(x, old, claim->idle_min_ms)) return CLAIM_SKIPPED;
    if (claim->claimed++ == 0) stream_consumer_touch(g, claim->consumer, true);
    struct stream_pending p = {id, claim->delivered_ms, old == NULL ? 1 : old->deliveries, claim->consumer};
    if (claim->deliveries >= 0) p.deliveries = (uint64_t)claim->deliveries;
    else if (!claim->replies_ids) p.deliveries = stream_count_delivery(x, p.deliveries);
    stream_pending_put(g, &p, old);
    if (claim->replies_ids) stream_id_reply(x, id);
    else stream_reply_entry(g->c, &e);
    return CLAIM_TAKEN;
}

static bool parse_number(struct exec *x, struct kv_slice text, const char *what, const char *command, int64_t *out)
{
    return kv_parse_i64(text, out) || args_refuse(x, "Invalid %s argument for %s", what, command);
}

static bool parse_claim_options(struct exec *x, const struct kv_slice *a, uint32_t n, struct claim *claim)
{
    int64_t now_ms = (int64_t)x->clock_ms, at_ms = now_ms, idle_ms = 0;
    struct stream_id last_id = STREAM_ID_MIN;
    for (uint32_t i = 0; i < n && exec_is_running(x); i++) {
        bool has_value = i + 1 < n;
        if (exec_word(a[i], "FORCE")) {
            claim->is_forced = true;
        } else if (exec_word(a[i], "JUSTID")) {
            claim->replies_ids = true;
        } else if (has_value && exec_word(a[i], "IDLE")) {
            parse_number(x, a[++i], "IDLE option", "XCLAIM", &idle_ms);
            at_ms = idle_ms < 0 ? now_ms : now_ms - idle_ms;
        } else if (has_value && exec_word(a[i], "TIME")) {
            parse_number(x, a[++i], "TIME option", "XCLAIM", &at_ms);
        } else if (has_value && exec_word(a[i], "RETRYCOUNT")) {
            parse_number(x, a[++i], "RETRYCOUNT option", "XCLAIM", &claim->deliveries);
        } else if (has_value && exec_word(a[i], "LASTID")) {
            stream_id_parse(x, a[++i], &last_id);
        } else {
            args_refuse(x, "Unrecognized XCLAIM option '%.*s'", ARGS_QUOTED(a[i]));
        }
    }
    claim->delivered_ms = (uint64_t)(at_ms < 0 || at_ms > now_ms ? now_ms : at_ms);
    if (stream_id_cmp(last_id, claim->group.last_id) > 0) {
        claim->group.last_id = last_id;
        claim->group.c->is_changed = true;
    }
    return exec_is_running(x);
}

void exec_xclaim(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    enum { FIRST_ID = 4 };
    struct collection c;
    struct claim claim = {.consumer = a[2], .deliveries = -1};
    struct stream_id id;
    if (!open_group(x, a, &c, &claim.group) || !parse_number(x, a[3], "min-idle-time", "XCLAIM", &claim.idle_min_ms))
        return;
    uint32_t ids_end = FIRST_ID;
    while (ids_end < n && stream_id_read(a[ids_end], 0, &id)) ids_end++;
    if (!parse_claim_options(x, a + ids_end, n - ids_end, &claim)) return;
    size_t start = x->reply->size;
    for (uint32_t i = FIRST_ID; i < ids_end && stream_id_read(a[i], 0, &id); i++) {
        struct stream_pending old;
        claim_one(&claim, id, stream_pending_get(&claim.group, id, &old) ? &old : NULL);
    }
    if (claim.claimed == 0) (void)stream_consumer_attempt(&claim.group, claim.consumer);
    exec_reply_header(x, start, RESP_SHAPE_ARRAY, claim.claimed);
    save_if_changed(&claim.group);
}

enum { AUTOCLAIM_COUNT_DEFAULT = 100, AUTOCLAIM_ATTEMPTS_EACH = 10 };

static bool parse_autoclaim(struct exec *x, const struct kv_slice *a, uint32_t n, struct claim *claim,
                            struct stream_id *start, int64_t *count)
{
    if (!parse_number(x, a[3], "min-idle-time", "XAUTOCLAIM", &claim->idle_min_ms) ||
        !stream_id_parse_start(x, a[4], start))
        return false;
    for (uint32_t i = 5; i < n; i++) {
        if (exec_word(a[i], "JUSTID")) claim->replies_ids = true;
        else if (i + 1 == n || !exec_word(a[i], "COUNT")) return exec_refuse_syntax(x);
        else if (!kv_parse_i64(a[++i], count) || *count < 1 || *count > INT64_MAX / STREAM_ID_BYTES)
            return args_refuse(x, "COUNT must be > 0");
    }
    return true;
}

void exec_xautoclaim(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct collection c;
    struct claim claim = {.consumer = a[2], .deliveries = -1, .delivered_ms = x->clock_ms};
    struct stream_range range = {.end = STREAM_ID_MAX};
    int64_t count = AUTOCLAIM_COUNT_DEFAULT;
    if (!parse_autoclaim(x, a, n, &claim, &range.start, &count) || !open_group(x, a, &c, &claim.group)) return;
    struct pending_cursor cursor;
    struct stream_pending p;
    struct kv_buf deleted = {0};
    char text[STREAM_ID_TEXT_BYTES];
    size_t start = x->reply->size, deleted_count = 0;
    stream_pendings_open(&cursor, &claim.group, NULL, range, (uint64_t)count + 1);
    for (int64_t attempts = AUTOCLAIM_ATTEMPTS_EACH * count; attempts > 0 && count > 0; attempts--) {
        if (!stream_pendings_next(&cursor, &p)) break;
        enum claim_outcome outcome = claim_one(&claim, p.id, &p);
        count -= outcome != CLAIM_SKIPPED;
        deleted_count += outcome == CLAIM_DELETED;
        if (outcome == CLAIM_DELETED) resp_put_bulk(&deleted, stream_id_format(p.id, text));
    }
    struct kv_slice next_text = stream_id_format(stream_pendings_next(&cursor, &p) ? p.id : STREAM_ID_MIN, text);
    if (claim.claimed == 0) (void)stream_consumer_attempt(&claim.group, claim.consumer);
    exec_reply_header(x, start, RESP_SHAPE_ARRAY, claim.claimed);
    if (exec_is_running(x)) resp_insert_bulk(x->reply, start, next_text);
    exec_reply_header(x, start, RESP_SHAPE_ARRAY, 3);
    resp_put_array(x->reply, deleted_count);
    kv_buf_append_slice(x->reply, kv_buf_slice(&deleted));
    if (deleted.failed) x->failed = KV_NO_MEMORY;
    kv_buf_free(&deleted);
    save_if_changed(&claim.group);
}
