#include "server/commands/collection/collection_args.h"
#include "server/commands/collection/stream_references.h"
#include "server/commands/events.h"

/* Streams: adding, trimming, deleting and listing entries. */

enum {
    TRIM_BATCH = 100, /* with "~" entries go in multiples of this, as in Redis, where it is the size of a node */
    TRIM_LIMIT_DEFAULT = 100 * TRIM_BATCH
};

/* An approximate trim with ACKED looks beyond its LIMIT until it has passed this many bytes. An entry counts with its
 * fields, and with TRIM_LOOKUP_BYTES for each group. The bound keeps the trim within the limits of a transaction. */
constexpr uint64_t TRIM_SEARCH_BYTES = 32 << 20;
constexpr uint64_t TRIM_LOOKUP_BYTES = 256;

enum trim_kind { TRIM_NONE, TRIM_MAXLEN, TRIM_MINID };
enum id_kind { ID_AUTOMATIC, ID_AUTOMATIC_SEQUENCE, ID_GIVEN };

struct add_options {
    enum trim_kind trim;
    bool is_approximate, has_limit, only_if_exists, has_policy;
    enum reference_policy policy;
    int64_t length_max, limit; /* limit 0: none */
    struct stream_id id_min;
    enum id_kind id_kind;
    struct stream_id id;
    uint32_t first_field;
};

/* MAXLEN or MINID at a[*at], which moves to the last of its words. */
static bool parse_threshold(struct exec *x, const struct kv_slice *a, uint32_t n, uint32_t *at, struct add_options *o)
{
    if (o->trim != TRIM_NONE)
        return args_refuse(x, "syntax error, MAXLEN and MINID options at the same time are not compatible");
    o->trim = exec_word(a[(*at)++], "MAXLEN") ? TRIM_MAXLEN : TRIM_MINID;
    o->is_approximate = *at + 1 < n && exec_word(a[*at], "~");
    if (o->is_approximate || (*at + 1 < n && exec_word(a[*at], "="))) ++*at;
    if (o->trim == TRIM_MINID) return stream_id_parse(x, a[*at], &o->id_min);
    return exec_integer(x, a[*at], &o->length_max) &&
           (o->length_max >= 0 || args_refuse(x, "The MAXLEN argument must be >= 0."));
}

static bool parse_new_id(struct exec *x, struct kv_slice text, struct add_options *o)
{
    if (exec_word(text, "*")) return true;
    bool has_star = text.size > 2 && exec_word(kv_slice(text.data + text.size - 2, 2), "-*");
    o->id_kind = has_star ? ID_AUTOMATIC_SEQUENCE : ID_GIVEN;
    if (!has_star) return stream_id_parse(x, text, &o->id);
    return kv_parse_u64(kv_slice(text.data, text.size - 2), &o->id.ms) || stream_id_refuse(x);
}

static bool parse_options(struct exec *x, const struct kv_slice *a, uint32_t n, bool adds, struct add_options *o)
{
    *o = (struct add_options){0};
    for (uint32_t i = 1; i < n && o->first_field == 0; i++) {
        if (i + 1 < n && (exec_word(a[i], "MAXLEN") || exec_word(a[i], "MINID"))) {
            if (!parse_threshold(x, a, n, &i, o)) return false;
        } else if (i + 1 < n && exec_word(a[i], "LIMIT")) {
            if (!exec_integer(x, a[++i], &o->limit)) return false;
            if (o->limit < 0) return args_refuse(x, "The LIMIT argument must be >= 0.");
            o->has_limit = true;
        } else if (!o->has_policy && entry_has(x, ENTRY_REDIS_8_OPTIONS) && references_find_policy(a[i], &o->policy)) {
            o->has_policy = true;
        } else if (!adds) {
            return exec_refuse_syntax(x);
        } else if (exec_word(a[i], "NOMKSTREAM")) {
            o->only_if_exists = true;
        } else {
            if (!parse_new_id(x, a[i], o)) return false;
            o->first_field = i + 1;
        }
    }
    if (o->limit != 0 && o->trim == TRIM_NONE)
        return args_refuse(x, "syntax error, LIMIT cannot be used without specifying a trimming strategy");
    if (!adds && o->trim == TRIM_NONE)
        return args_refuse(x, "syntax error, XTRIM must be called with a trimming strategy");
    if (o->has_limit && !o->is_approximate)
        return args_refuse(x, "syntax error, LIMIT cannot be used without the special ~ option");
    if (!o->has_limit && o->is_approximate) o->limit = TRIM_LIMIT_DEFAULT;
    return true;
}

/* The ids of a stream from its first on, followed by that of a row which the running command has added, if any. */
struct ids {
    struct stream_cursor stored;
    const struct stream_id *added;
    enum stream_place place; /* of the latest */
    uint64_t passed_bytes;   /* The fields of the entries so far have this size. */
};

static void ids_open(struct ids *ids, struct collection *c, const struct stream_id *added, uint64_t expected)
{
    stream_cursor_open(&ids->stored, c, (struct stream_range){STREAM_ID_MIN, STREAM_ID_MAX}, false, expected);
    ids->stored.rows.is_passing = true;
    ids->added = added;
    ids->passed_bytes = 0;
}

static bool ids_next(struct ids *ids, struct stream_id *out)
{
    struct stream_entry e;
    if (stream_next(&ids->stored, &e)) {
        *out = e.id;
        ids->place = ids->stored.place;
        ids->passed_bytes += e.fields.size;
        return true;
    }
    if (ids->added == NULL) return false;
    *out = *ids->added;
    ids->added = NULL;
    ids->place = STREAM_IN_ROW;
    return true;
}

static uint64_t count_excess(struct collection *c, const struct add_options *o, const struct stream_id *added)
{
    uint64_t limit = o->limit == 0 ? UINT64_MAX : (uint64_t)o->limit, excess = 0;
    if (o->trim == TRIM_MAXLEN && c->head.count > (uint64_t)o->length_max) {
        excess = c->head.count - (uint64_t)o->length_max;
    } else if (o->trim == TRIM_MINID && stream_id_cmp(c->head.first_id, o->id_min) < 0) {
        struct ids ids;
        ids_open(&ids, c, added, 0);
        for (struct stream_id id; excess < limit && ids_next(&ids, &id) && stream_id_cmp(id, o->id_min) < 0;) excess++;
    }
    if (excess > limit) excess = limit;
    return o->is_approximate && excess < c->head.count ? excess - excess % TRIM_BATCH : excess;
}

static void remove_oldest(struct collection *c, uint64_t excess, const struct stream_id *added)
{
    if (excess == 0) return;
    struct ids ids;
    struct stream_id id = c->head.last_id;
    bool is_all = excess == c->head.count;
    ids_open(&ids, c, added, excess + 1);
    for (uint64_t i = 0; (excess <= STREAM_SINGLE_DELETES_MAX || !is_all) && i < excess && ids_next(&ids, &id); i++)
        if (excess <= STREAM_SINGLE_DELETES_MAX) stream_trim_entry(c, id, ids.place);
    if (excess > STREAM_SINGLE_DELETES_MAX) stream_trim_through(c, id);
    if (is_all || !ids_next(&ids, &c->head.first_id)) c->head.first_id = STREAM_ID_MIN;
    c->head.count -= excess;
    stream_trim_end(c);
}

/* DELREF: the oldest entries stop being pending. */
static void release_oldest(struct collection *c, const struct references *r, uint64_t excess,
                           const struct stream_id *added)
{
    struct ids ids;
    struct stream_range range = {c->head.first_id, c->head.last_id};
    ids_open(&ids, c, added, excess);
    for (uint64_t i = 0; excess < c->head.count && i < excess && ids_next(&ids, &range.end);) i++;
    references_delete_range(r, range);
    references_save(r);
}

/* Decides whether a trim with ACKED examines another entry. Entries that stay pending gather at the start of a stream,
 * and would end all trimming once they filled its LIMIT. So the trim may search behind them. XADD does that only once
 * in TRIM_BATCH entries, because every search passes all of them again. */
static bool may_examine(const struct collection *c, const struct add_options *o, const struct ids *ids, uint64_t seen)
{
    if (o->limit == 0 || seen < (uint64_t)o->limit) return true;
    bool is_xadd = o->first_field != 0;
    if (is_xadd && c->head.entries_added % TRIM_BATCH != 0) return false;
    return ids->passed_bytes + seen * c->head.group_count * TRIM_LOOKUP_BYTES < TRIM_SEARCH_BYTES;
}

/* ACKED: removes up to `excess` of the oldest entries that no group refers to, and returns how many. */
static uint64_t remove_acknowledged(struct collection *c, const struct add_options *o, const struct references *r,
                                    uint64_t excess, const struct stream_id *added)
{
    struct ids ids;
    struct kv_buf holes = {0};        /* the ids behind the first entry that stays */
    uint64_t oldest = 0, removed = 0; /* `oldest` lie before that entry */
    bool removes_added = false;
    struct stream_id id;
    ids_open(&ids, c, added, excess);
    for (uint64_t seen = 0; removed < excess && may_examine(c, o, &ids, seen) && ids_next(&ids, &id); seen++) {
        if (stream_id_cmp(id, r->delivered) > 0 || (o->trim == TRIM_MINID && stream_id_cmp(id, o->id_min) >= 0)) break;
        if (references_exist(r, id)) continue;
        if (removed++ == seen) oldest++;
        else if (added != NULL && stream_id_cmp(id, *added) == 0) removes_added = true;
        else kv_buf_append(&holes, &id, sizeof id);
    }
    if (holes.failed) c->x->failed = KV_NO_MEMORY;
    struct stream_id max_deleted_id = c->head.max_deleted_id; /* no trim moves it */
    remove_oldest(c, oldest, added);
    stream_delete(c, (struct stream_id *)(void *)holes.data, holes.size / sizeof id);
    if (removes_added) stream_trim_entry(c, *added, STREAM_IN_ROW);
    c->head.count -= removes_added;
    c->head.max_deleted_id = max_deleted_id;
    kv_buf_free(&holes);
    return removed;
}

static uint64_t trim(struct collection *c, const struct add_options *o, const struct stream_id *added)
{
    struct references r;
    uint64_t excess = count_excess(c, o, added);
    if (excess > 0 && o->policy != REFERENCES_KEEPREF && c->head.group_count > 0) {
        if (!references_open(&r, c)) return 0;
        if (o->policy == REFERENCES_ACKED) return remove_acknowledged(c, o, &r, excess, added);
        release_oldest(c, &r, excess, added);
    }
    remove_oldest(c, excess, added);
    return excess;
}

static bool choose_id(struct collection *c, const struct add_options *o, struct stream_id *id)
{
    struct stream_id last = c->head.last_id, next = last;
    if (!stream_id_next(&next))
        return args_refuse(c->x, "The stream has exhausted the last possible ID, unable to add more items");
    *id = o->id;
    if (o->id_kind == ID_AUTOMATIC) *id = c->x->clock_ms > last.ms ? (struct stream_id){c->x->clock_ms, 0} : next;
    if (o->id_kind == ID_AUTOMATIC_SEQUENCE && id->ms == last.ms) id->sequence = next.sequence;
    return stream_id_cmp(*id, last) > 0 ||
           args_refuse(c->x, "The ID specified in XADD is equal or smaller than the target stream top item");
}

void exec_xadd(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct collection c;
    struct add_options o;
    struct stream_id id = {0};
    if (!parse_options(x, a, n, true, &o)) return;
    if (o.first_field == 0 || o.first_field == n || (n - o.first_field) % 2 != 0) exec_refuse_arity(x, "xadd");
    else if (o.id_kind == ID_GIVEN && stream_id_cmp(o.id, STREAM_ID_MIN) == 0)
        args_refuse(x, "The ID specified in XADD must be greater than 0-0");
    if (!collection_open(x, a[0], VALUE_STREAM, &c)) return;
    if (!c.exists && o.only_if_exists) {
        resp_put_null(x->reply);
        return;
    }
    if (!choose_id(&c, &o, &id)) return;
    bool is_in_block = stream_append(&c, id, a + o.first_field, n - o.first_field);
    if (trim(&c, &o, is_in_block ? NULL : &id) > 0) events_mark(x, &c.entry.key, EVENT_MARK_TRIMMED);
    stream_id_reply(x, id);
    collection_save(&c);
}

void exec_xtrim(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct collection c;
    struct add_options o;
    if (!parse_options(x, a, n, false, &o) || !collection_open(x, a[0], VALUE_STREAM, &c)) return;
    resp_put_integer(x->reply, (int64_t)trim(&c, &o, NULL));
    collection_save(&c);
}

void exec_xlen(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct collection c;
    if (collection_open(x, a[0], VALUE_STREAM, &c)) resp_put_integer(x->reply, (int64_t)c.head.count);
}

static void reply_range(struct exec *x, const struct kv_slice *a, uint32_t n, bool is_descending)
{
    struct collection c;
    struct stream_range range;
    int64_t count = INT64_MAX;
    if (!stream_id_parse_start(x, a[1 + is_descending], &range.start) ||
        !stream_id_parse_end(x, a[2 - is_descending], &range.end))
        return;
    for (uint32_t i = 3; i < n; i += 2) {
        if (i + 1 == n || !exec_word(a[i], "COUNT")) exec_refuse_syntax(x);
        else exec_integer(x, a[i + 1], &count);
    }
    if (!collection_open(x, a[0], VALUE_STREAM, &c)) return;
    if (c.exists && count <= 0) resp_put_null_array(x->reply);
    else stream_reply_range(&c, range, is_descending, (uint64_t)count);
}

void exec_xrange(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    reply_range(x, a, n, false);
}

void exec_xrevrange(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    reply_range(x, a, n, true);
}

static struct stream_id first_remaining(struct collection *c, uint64_t deleted)
{
    struct stream_cursor cursor;
    stream_cursor_open(&cursor, c, (struct stream_range){STREAM_ID_MIN, STREAM_ID_MAX}, false, deleted + 1);
    for (struct stream_entry e; stream_next(&cursor, &e);)
        if (stream_entry_get(c, e.id, &e)) return e.id;
    return STREAM_ID_MIN;
}

/* All at once, so that each block is rewritten once. */
static void delete_from_blocks(struct collection *c, const struct kv_slice *texts, uint32_t count)
{
    uint64_t before = c->head.count;
    struct stream_id *ids = collection_alloc(c->x, count, sizeof *ids);
    for (uint32_t i = 0; i < count; i++)
        if (ids == NULL || !stream_id_parse(c->x, texts[i], &ids[i])) return;
    stream_delete(c, ids, count);
    resp_put_integer(c->x->reply, (int64_t)(before - c->head.count));
    collection_save(c);
}

void exec_xdel(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct collection c;
    if (!collection_open(x, a[0], VALUE_STREAM, &c)) return;
    if (stream_has_blocks(&c)) {
        delete_from_blocks(&c, a + 1, n - 1);
        return;
    }
    collection_read_own_writes(&c);
    uint64_t deleted = 0;
    bool took_first = false;
    for (uint32_t i = 1; i < n && c.exists; i++) {
        struct stream_id id;
        struct element_key key;
        if (!stream_id_parse(x, a[i], &id)) return;
        stream_entry_key(&c, id, &key);
        if (!element_get(&c, &key, NULL)) continue;
        element_delete(&c, &key);
        deleted++;
        took_first = took_first || stream_id_cmp(id, c.head.first_id) == 0;
        if (stream_id_cmp(id, c.head.max_deleted_id) > 0) c.head.max_deleted_id = id;
    }
    c.head.count -= deleted;
    if (took_first) c.head.first_id = first_remaining(&c, deleted);
    resp_put_integer(x->reply, (int64_t)deleted);
    collection_save(&c);
}

struct set_id_options {
    struct stream_id id, max_deleted_id;
    int64_t entries_added; /* -1: not given */
};

static bool parse_set_id(struct exec *x, const struct kv_slice *a, uint32_t n, struct set_id_options *o)
{
    *o = (struct set_id_options){.entries_added = -1};
    if (!stream_id_parse(x, a[1], &o->id)) return false;
    for (uint32_t i = 2; i < n; i += 2) {
        if (i + 1 < n && exec_word(a[i], "ENTRIESADDED")) {
            if (!exec_integer(x, a[i + 1], &o->entries_added)) return false;
            if (o->entries_added < 0) return args_refuse(x, "entries_added must be positive");
        } else if (i + 1 < n && exec_word(a[i], "MAXDELETEDID")) {
            if (!stream_id_parse(x, a[i + 1], &o->max_deleted_id)) return false;
            if (stream_id_cmp(o->id, o->max_deleted_id) < 0)
                return args_refuse(x, "The ID specified in XSETID is smaller than the provided max_deleted_entry_id");
        } else {
            return exec_refuse_syntax(x);
        }
    }
    return true;
}

void exec_xsetid(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct collection c;
    struct set_id_options o;
    struct stream_entry last;
    if (!parse_set_id(x, a, n, &o) || !collection_open(x, a[0], VALUE_STREAM, &c)) return;
    if (!c.exists) exec_refuse(x, KV_NOT_FOUND, "ERR no such key");
    else if (entry_has(x, ENTRY_VALKEY_REPLIES) && stream_id_cmp(o.id, c.head.max_deleted_id) < 0)
        args_refuse(x, "The ID specified in XSETID is smaller than current max_deleted_entry_id");
    else if (stream_end_entry(&c, true, &last) && stream_id_cmp(o.id, last.id) < 0)
        args_refuse(x, "The ID specified in XSETID is smaller than the target stream top item");
    else if (o.entries_added >= 0 && c.head.count > (uint64_t)o.entries_added)
        args_refuse(x, "The entries_added specified in XSETID is smaller than the target stream length");
    c.head.last_id = o.id;
    if (o.entries_added >= 0) c.head.entries_added = (uint64_t)o.entries_added;
    if (stream_id_cmp(o.max_deleted_id, STREAM_ID_MIN) != 0) c.head.max_deleted_id = o.max_deleted_id;
    c.is_changed = true;
    exec_reply_ok(x);
    collection_save(&c);
}
