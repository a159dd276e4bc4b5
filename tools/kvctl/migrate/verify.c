/* Compares both sides. Each side is scanned, and its keys are looked up on the other. Strings are compared in pipelined
 * pages; anything else by a fingerprint, which the same commands compute on both sides. A key that differs is compared
 * again after kvd has caught up, since it may just have been written. */
#include <inttypes.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "client/base/text.h"
#include "tools/kvctl/migrate/migration.h"
#include "tools/kvctl/output.h"

enum { PAGE_KEYS = 256, PAGE_ELEMENTS = 256, TRIES = 3, SHOWN_MAX = 100, ID_BYTES = 48 };
/* This margin covers the error in the source's time, and the time that reading a key takes. */
constexpr uint64_t EXPIRY_MARGIN_MS = 1000;

struct fingerprint {
    char type[16];
    uint64_t value, deadline_ms;
    bool has_expired; /* The key is in kvd only because its deadline is suspended. */
};

struct suspect {
    struct kv_slice key;
    uint64_t value, deadline_ms; /* of a string in kvd */
    bool is_string, has_changed, is_settled;
    struct fingerprint source;
    const char *difference;
};

struct verifier {
    struct migration *m;
    struct destination *d; /* NULL: the database has no keyspace */
    uint32_t database;
    int code;
    struct connection connections[SOURCE_SHARDS_MAX];
    bool is_redis_7; /* or later: it has PEXPIRETIME, and the counters of streams */
    bool has_field_deadlines; /* the source can tell them */
    bool is_cut_over;         /* migration_verify_cut_over() */
    /* A source hides expired keys and fields before it deletes them, which a replica cannot do at all. Until the delete
     * arrives, kvd still has them. So whatever expires by this time may be absent from the source. */
    uint64_t expired_by_ms;
    struct kv_buf reply, page, names, args;
    struct kv_arena keys;
    uint64_t compared, different, changing;
    uint64_t different_libraries;
};

/* One side's view of a key. */
struct view {
    struct verifier *v;
    struct connection *connection; /* NULL: kvd */
    struct kv_slice key;
};

static void source_failed(struct verifier *v, const struct connection *c)
{
    if (v->code == EXIT_OK) v->code = migration_source_failed(v->m, c);
}

/* The reply in RESP2, valid until the next call. It is empty after an error, as if the key changed its type. */
static struct kv_slice ask(const struct view *view, enum kv_op op, const struct kv_slice *args, uint32_t count)
{
    struct verifier *v = view->v;
    struct kv_slice reply = kv_str("");
    struct kv_result r;
    if (v->code != EXIT_OK) return reply;
    if (view->connection != NULL) {
        connection_queue(view->connection, kv_op_info(op)->name, args, count);
        if (!connection_reply(view->connection, &reply)) source_failed(v, view->connection);
        if (reply.size == 0 || reply.data[0] != RESP_ERROR) return reply;
        struct kv_slice text = reply_take(&reply).text;
        bool has_changed = memmem(text.data, text.size, "WRONGTYPE", 9) != NULL ||
                           memmem(text.data, text.size, "no such key", 11) != NULL;
        if (has_changed) return kv_str("");
        (void)connection_fail(view->connection, EXIT_INTERNAL, "%.*s", (int)text.size, (const char *)text.data);
        source_failed(v, view->connection);
        return kv_str("");
    }
    if (v->d == NULL) return reply;
    enum kv_err err = kv_command(v->d->kv, op, args, count, &r);
    if (err == KV_WRONG_TYPE || err == KV_NOT_FOUND || err == KV_BAD_ARGUMENT) return reply;
    if (err != KV_OK) {
        v->code = kvctl_fail(v->m->k, &r);
        return reply;
    }
    kv_buf_clear(&v->reply);
    resp_to_resp2(r.value, &v->reply);
    return kv_buf_slice(&v->reply);
}

static uint64_t leaf_hash(struct resp_value leaf, uint64_t before)
{
    return leaf.type == RESP_BULK && !leaf.is_null ? kv_hash64(leaf.text, before)
                                                   : kv_hash64(kv_slice(&leaf.number, sizeof leaf.number), before);
}

/* PFCOUNT caches its result in the header of a HyperLogLog in Redis, and not in kvd. */
static uint64_t string_hash(struct kv_slice value)
{
    enum { CACHE_START = 8, CACHE_END = 16 };
    if (value.size < CACHE_END || memcmp(value.data, "HYLL", 4) != 0) return kv_hash64(value, 0);
    return kv_hash64(kv_slice(value.data + CACHE_END, value.size - CACHE_END),
                     kv_hash64(kv_slice(value.data, CACHE_START), 0));
}

static uint64_t score_hash(struct kv_slice text, uint64_t before)
{
    char copy[400];
    (void)snprintf(copy, sizeof copy, "%.*s", (int)text.size, (const char *)text.data);
    double score = strtod(copy, NULL) + 0.0; /* small sorted sets of Redis store -0 as 0 */
    return kv_hash64(kv_slice(&score, sizeof score), before);
}

/* Without a checkpoint nothing will restore a suspended deadline, so it differs. */
static uint64_t deadline_meant(const struct verifier *v, uint64_t stored_ms)
{
    return v->m->destinations[0].checkpoint.phase == PHASE_NONE ? stored_ms : deadline_resume(stored_ms);
}

/* As both sides can tell it; 0: none. */
static uint64_t deadline_shown(const struct verifier *v, int64_t ms)
{
    return ms <= 0 ? 0 : v->is_redis_7 ? deadline_resume(deadline_suspend((uint64_t)ms)) : 1;
}

static uint64_t deadline_take(const struct view *view, struct kv_slice *reply)
{
    int64_t ms = reply_take(reply).number;
    if (view->connection == NULL && ms > 0) ms = (int64_t)deadline_meant(view->v, (uint64_t)ms);
    return deadline_shown(view->v, ms);
}

static uint64_t field_take_hash(struct kv_slice *items)
{
    uint64_t name = leaf_hash(reply_take(items), 0);
    return leaf_hash(reply_take(items), name);
}

/* Returns a sum over the fields of a page of HSCAN that have a deadline. Expired fields do not count, and are also
 * subtracted from *members. */
static uint64_t field_deadlines_hash(const struct view *view, struct kv_slice items, uint64_t *members)
{
    enum { NO_FIELD = -2 };
    struct verifier *v = view->v;
    char text[21];
    struct kv_slice head[] = {view->key, kv_str("FIELDS"), {0}};
    kv_buf_clear(&v->names);
    kv_buf_clear(&v->args);
    kv_buf_append_slice(&v->names, items); /* which the next reply replaces */
    kv_buf_append(&v->args, head, sizeof head);
    uint32_t count = 0;
    for (items = kv_buf_slice(&v->names); items.size > 0; count++) {
        struct kv_slice name = reply_take(&items).text;
        kv_buf_append(&v->args, &name, sizeof name);
        (void)reply_take(&items);
    }
    if ((v->names.failed || v->args.failed) && v->code == EXIT_OK) v->code = migration_out_of_memory(v->m);
    if (count == 0 || v->code != EXIT_OK) return 0;
    struct kv_slice *args = (void *)v->args.data;
    args[2] = kv_slice(text, kv_format_i64(count, text));
    struct kv_slice reply = ask(view, KV_OP_HPEXPIRETIME, args, 3 + count);
    uint64_t sum = 0;
    (void)reply_take(&reply);
    items = kv_buf_slice(&v->names);
    for (uint32_t i = 0; i < count && reply.size > 0; i++) {
        struct kv_slice next = reply;
        uint64_t ms = deadline_take(view, &reply), field = field_take_hash(&items);
        if (reply_take(&next).number == NO_FIELD || (ms != 0 && ms <= v->expired_by_ms)) *members -= field;
        else if (ms != 0) sum += kv_hash64(args[3 + i], ms);
    }
    return sum;
}

/* A sum, since the sides scan in different orders. The deadlines of fields are added to *deadlines. */
static uint64_t members_hash(const struct view *view, enum kv_op op, uint64_t *deadlines)
{
    char cursor[ID_BYTES] = "0";
    uint64_t sum = 0;
    do {
        struct kv_slice args[] = {view->key, kv_str(cursor), kv_str("COUNT"), kv_str("256")};
        struct kv_slice reply = ask(view, op, args, 4);
        if (reply_take(&reply).number != 2) break;
        struct kv_slice next = reply_take(&reply).text;
        (void)snprintf(cursor, sizeof cursor, "%.*s", (int)next.size, (const char *)next.data);
        (void)reply_take(&reply);
        struct kv_slice items = reply;
        while (reply.size > 0) {
            uint64_t hash = op == KV_OP_HSCAN ? field_take_hash(&reply) : leaf_hash(reply_take(&reply), 0);
            if (op == KV_OP_ZSCAN) hash = score_hash(reply_take(&reply).text, hash);
            sum += hash;
        }
        if (op == KV_OP_HSCAN && view->v->has_field_deadlines) *deadlines += field_deadlines_hash(view, items, &sum);
    } while (strcmp(cursor, "0") != 0);
    return sum;
}

/* The next page: a full one if the elements so far are small. */
static int64_t page_size(size_t reply_bytes, int64_t count)
{
    size_t fitting = (size_t)count * (1 << 20) / (reply_bytes + 1);
    return fitting < 1 ? 1 : fitting > PAGE_ELEMENTS ? PAGE_ELEMENTS : (int64_t)fitting;
}

static uint64_t list_hash(const struct view *view)
{
    uint64_t hash = 0;
    for (int64_t first = 0, size = 8;;) {
        char from[21], to[21];
        struct kv_slice args[] = {view->key, kv_slice(from, kv_format_i64(first, from)),
                                  kv_slice(to, kv_format_i64(first + size - 1, to))};
        struct kv_slice reply = ask(view, KV_OP_LRANGE, args, 3);
        size_t bytes = reply.size;
        int64_t count = reply_take(&reply).number;
        while (reply.size > 0) hash = leaf_hash(reply_take(&reply), hash);
        if (count < size) return hash;
        first += count;
        size = page_size(bytes, count);
    }
}

/* Hashes the values of some names in a flat map. The lag follows from the two counters, in ways that differ between
 * versions of Redis. */
static uint64_t fields_hash(struct kv_slice *reply, bool with_counter, uint64_t hash)
{
    for (int64_t left = reply_take(reply).number; left >= 2; left -= 2) {
        struct kv_slice name = reply_take(reply).text, value = *reply;
        bool is_counter = word_is(name, "entries-added") || word_is(name, "entries-read");
        if ((is_counter && with_counter) || word_is(name, "last-generated-id") || word_is(name, "name") ||
            word_is(name, "pending") || word_is(name, "last-delivered-id"))
            hash = leaf_hash(reply_take(&value), hash);
        if (reply_skip(reply, 1) != KV_OK) break;
    }
    return hash;
}

static struct resp_value field_of(struct kv_slice reply, const char *wanted) /* the number -1: the flat map lacks it */
{
    for (int64_t left = reply_take(&reply).number; left >= 2; left -= 2) {
        if (word_is(reply_take(&reply).text, wanted)) return reply_take(&reply);
        if (reply_skip(&reply, 1) != KV_OK) break;
    }
    return (struct resp_value){.number = -1};
}

static uint64_t entries_hash(const struct view *view)
{
    char from[ID_BYTES] = "-", limit[21];
    uint64_t hash = 0;
    for (int64_t size = 8;;) {
        struct kv_slice args[] = {view->key, kv_str(from), kv_str("+"), kv_str("COUNT"),
                                  kv_slice(limit, kv_format_i64(size, limit))};
        struct kv_slice reply = ask(view, KV_OP_XRANGE, args, 5);
        size_t bytes = reply.size;
        int64_t count = reply_take(&reply).number;
        while (reply.size > 0) {
            (void)reply_take(&reply);
            struct kv_slice id = reply_take(&reply).text;
            (void)snprintf(from, sizeof from, "(%.*s", (int)id.size, (const char *)id.data);
            hash = kv_hash64(id, hash);
            for (int64_t left = reply_take(&reply).number; left > 0; left--) hash = leaf_hash(reply_take(&reply), hash);
        }
        if (count < size) return hash;
        size = page_size(bytes, count);
    }
}

static uint64_t stream_hash(const struct view *view)
{
    uint64_t hash = entries_hash(view);
    struct kv_slice reply = ask(view, KV_OP_XINFO, (struct kv_slice[]){kv_str("STREAM"), view->key}, 2);
    /* Versions of Redis differ in whether a group has read the entries that were trimmed or deleted ahead of it. */
    bool counts_alike =
        view->v->is_redis_7 && field_of(reply, "entries-added").number == field_of(reply, "length").number;
    hash = fields_hash(&reply, view->v->is_redis_7, hash);
    reply = ask(view, KV_OP_XINFO, (struct kv_slice[]){kv_str("GROUPS"), view->key}, 2);
    for (int64_t left = reply_take(&reply).number; left > 0; left--) hash += fields_hash(&reply, counts_alike, 0);
    return hash;
}

static uint64_t parts_hash(const struct view *view)
{
    enum { PART_BYTES = 1 << 20 };
    uint64_t hash = 0;
    for (int64_t offset = 0;; offset += PART_BYTES) {
        char first[21], last[21];
        struct kv_slice args[] = {view->key, kv_slice(first, kv_format_i64(offset, first)),
                                  kv_slice(last, kv_format_i64(offset + PART_BYTES - 1, last))};
        struct kv_slice reply = ask(view, KV_OP_GETRANGE, args, 3), part = reply_take(&reply).text;
        hash = offset == 0 ? string_hash(part) : kv_hash64(part, hash);
        if (part.size < PART_BYTES) return hash;
    }
}

static struct fingerprint fingerprint_of(const struct view *view)
{
    struct verifier *v = view->v;
    struct fingerprint f = {.type = "none"};
    if (view->connection == NULL && view->key.size > KV_USER_KEY_BYTES_MAX) return f;
    struct kv_slice reply = ask(view, KV_OP_TYPE, &view->key, 1), type = reply_take(&reply).text;
    if (type.size == 0 || word_is(type, "none")) return f;
    (void)snprintf(f.type, sizeof f.type, "%.*s", (int)type.size, (const char *)type.data);
    bool is_copy = view->connection == NULL;
    reply = ask(view, v->is_redis_7 || is_copy ? KV_OP_PEXPIRETIME : KV_OP_PTTL, &view->key, 1);
    struct kv_slice deadline = reply;
    int64_t stored_ms = reply_take(&deadline).number;
    f.has_expired = is_copy && stored_ms > 0 && deadline_meant(v, (uint64_t)stored_ms) <= v->expired_by_ms;
    f.deadline_ms = deadline_take(view, &reply);
    if (strcmp(f.type, "string") == 0) f.value = parts_hash(view);
    if (strcmp(f.type, "list") == 0) f.value = list_hash(view);
    if (strcmp(f.type, "set") == 0) f.value = members_hash(view, KV_OP_SSCAN, NULL);
    if (strcmp(f.type, "hash") == 0) f.value = members_hash(view, KV_OP_HSCAN, &f.deadline_ms);
    if (strcmp(f.type, "zset") == 0) f.value = members_hash(view, KV_OP_ZSCAN, NULL);
    if (strcmp(f.type, "stream") == 0) f.value = stream_hash(view);
    return f;
}

static const char *difference_of(const struct fingerprint *source, const struct fingerprint *copy)
{
    if (copy->has_expired && strcmp(source->type, "none") == 0) return NULL;
    if (strcmp(source->type, copy->type) != 0)
        return strcmp(copy->type, "none") == 0 ? "missing" : strcmp(source->type, "none") == 0 ? "extra" : "type";
    return source->value != copy->value ? "value" : source->deadline_ms != copy->deadline_ms ? "deadline" : NULL;
}

/* ---- pages of keys ---- */

static struct connection *connection_of(struct verifier *v, struct kv_slice key)
{
    return &v->connections[source_shard_of(&v->m->source, key)];
}

static void page_add(struct verifier *v, struct suspect suspect)
{
    suspect.key = suspect.key.size == 0 ? kv_str("") : kv_arena_copy(&v->keys, suspect.key);
    kv_buf_append(&v->page, &suspect, sizeof suspect);
    if (v->code != EXIT_OK || (suspect.key.data != NULL && !v->page.failed)) return;
    kvctl_say(v->m->k, "out of memory");
    v->code = EXIT_INTERNAL;
}

static void strings_compare(struct verifier *v, struct suspect *page, size_t count)
{
    for (struct suspect *s = page; s < page + count; s++) {
        if (!s->is_string) continue;
        connection_queue(connection_of(v, s->key), "GET", &s->key, 1);
        connection_queue(connection_of(v, s->key), v->is_redis_7 ? "PEXPIRETIME" : "PTTL", &s->key, 1);
    }
    for (struct suspect *s = page; s < page + count && v->code == EXIT_OK; s++) {
        struct connection *c = connection_of(v, s->key);
        struct kv_slice reply = kv_str("");
        if (!s->is_string) continue;
        if (!connection_reply(c, &reply)) source_failed(v, c);
        struct resp_value value = reply_take(&reply);
        bool is_same = value.type == RESP_BULK && !value.is_null && string_hash(value.text) == s->value;
        if (v->code == EXIT_OK && !connection_reply(c, &reply)) source_failed(v, c);
        s->is_settled = is_same && deadline_shown(v, reply_take(&reply).number) == s->deadline_ms;
    }
}

static void difference_report(struct verifier *v, const struct suspect *s)
{
    *(s->has_changed ? &v->changing : &v->different) += 1;
    if (v->different + v->changing > SHOWN_MAX) return;
    const char *what = s->has_changed ? "changing" : s->difference;
    struct kv_buf line = {0};
    if (v->m->k->format == FORMAT_JSON) {
        struct kv_json json = output_record(&line);
        kv_json_u64(&json, "database", v->database);
        kv_json_bytes_member(&json, "key", s->key);
        kv_json_str(&json, "difference", what);
        output_record_end(&json);
    } else {
        kv_buf_printf(&line, "%s\t%u\t", what, v->database);
        output_escaped(&line, s->key);
        kv_buf_append_text(&line, "\n");
    }
    v->code = kvctl_print(v->m->k, &line);
    kv_buf_free(&line);
}

static void page_compare(struct verifier *v)
{
    struct suspect *page = (void *)v->page.data;
    size_t count = v->code == EXIT_OK ? v->page.size / sizeof *page : 0, open = count;
    const struct checkpoint *checkpoint = &v->m->destinations[0].checkpoint;
    if (count > 0) strings_compare(v, page, count);
    for (uint32_t try = 0; try < TRIES && open > 0 && v->code == EXIT_OK; try++) {
        if (try > 0 && (checkpoint->phase != PHASE_FOLLOW || checkpoint->owner == 0)) break;
        if (try > 0) v->code = migration_catch_up(v->m, false);
        open = 0;
        for (struct suspect *s = page; s < page + count; s++) {
            if (s->is_settled) continue;
            v->expired_by_ms = source_now_ms(&v->m->source) + EXPIRY_MARGIN_MS;
            struct fingerprint source = fingerprint_of(&(struct view){v, connection_of(v, s->key), s->key});
            struct fingerprint copy = fingerprint_of(&(struct view){v, NULL, s->key});
            s->has_changed = s->has_changed || (try > 0 && difference_of(&source, &s->source) != NULL);
            s->source = source;
            s->difference = difference_of(&source, &copy);
            s->is_settled = s->difference == NULL;
            open += !s->is_settled;
        }
    }
    for (size_t i = 0; i < count && v->code == EXIT_OK; i++)
        if (!page[i].is_settled) difference_report(v, &page[i]);
    kv_buf_clear(&v->page);
    kv_arena_reset(&v->keys);
    if (v->code == EXIT_OK && migration_must_stop) v->code = MIGRATION_INTERRUPTED;
}

static int row_visit(struct migration *m, struct destination *d, const struct kv_row *row, void *context)
{
    (void)m, (void)d;
    struct verifier *v = context;
    v->compared++;
    page_add(v, (struct suspect){.key = row->key,
                                 .is_string = row->type.size == 0,
                                 .value = string_hash(row->value),
                                 .deadline_ms = deadline_shown(v, (int64_t)deadline_meant(v, row->expire_ms))});
    if (v->page.size >= PAGE_KEYS * sizeof(struct suspect)) page_compare(v);
    return v->code;
}

static bool all_exist(struct verifier *v, const struct kv_slice *keys, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        if (keys[i].size > KV_USER_KEY_BYTES_MAX) return false;
    struct kv_slice reply = ask(&(struct view){.v = v}, KV_OP_EXISTS, keys, count);
    return reply_take(&reply).number == count;
}

/* Adds those of the keys to the page that kvd lacks. */
static void missing_find(struct verifier *v, const struct kv_slice *keys, uint32_t count)
{
    if (all_exist(v, keys, count)) return;
    for (uint32_t i = 0; i < count; i++) {
        if (all_exist(v, &keys[i], 1)) continue;
        v->compared++;
        page_add(v, (struct suspect){.key = keys[i]});
    }
}

static void shard_scan(struct verifier *v, struct connection *c)
{
    char cursor[ID_BYTES] = "0";
    do {
        struct kv_slice reply, keys[PAGE_KEYS / 2], args[] = {kv_str(cursor), kv_str("COUNT"), kv_str("256")};
        if (!connection_call(c, "SCAN", args, 3, &reply)) {
            source_failed(v, c);
            return;
        }
        (void)reply_take(&reply);
        struct kv_slice next = reply_take(&reply).text;
        (void)snprintf(cursor, sizeof cursor, "%.*s", (int)next.size, (const char *)next.data);
        for ((void)reply_take(&reply); reply.size > 0;) {
            uint32_t count = 0;
            while (count < sizeof keys / sizeof keys[0] && reply.size > 0) keys[count++] = reply_take(&reply).text;
            missing_find(v, keys, count);
        }
        page_compare(v);
    } while (v->code == EXIT_OK && strcmp(cursor, "0") != 0);
}

/* A trim with ACKED can differ only by passing over an entry that a group still needs. Then either kvd has deleted
 * from the middle of the stream, or the lengths differ. */
static bool trim_differs(struct verifier *v, struct kv_slice key)
{
    const struct view copy = {v, NULL, key}, source = {v, connection_of(v, key), key};
    struct kv_slice info = ask(&copy, KV_OP_XINFO, (struct kv_slice[]){kv_str("STREAM"), key}, 2);
    int64_t length = field_of(info, "length").number;
    if (length < 0) return false;
    bool has_gaps = !word_is(field_of(info, "max-deleted-entry-id").text, "0-0");
    struct kv_slice reply = ask(&source, KV_OP_XLEN, &key, 1);
    bool differs = reply_take(&reply).number != length || (has_gaps && entries_hash(&source) != entries_hash(&copy));
    if (!differs) return false;
    reply = ask(&source, KV_OP_EXISTS, &key, 1); /* the stream may just have expired */
    return reply_take(&reply).number == 1;
}

static int stream_visit(struct migration *m, struct destination *, const struct kv_row *row, void *context)
{
    struct verifier *v = context;
    if (!kv_slice_eq(row->type, kv_str("stream")) || !trim_differs(v, row->key) || v->code != EXIT_OK) return v->code;
    if (v->different++ >= SHOWN_MAX) return EXIT_OK;
    struct kv_buf name = {};
    migration_describe(&name, v->database, kv_str("stream"), row->key);
    kvctl_say(m->k, "%.*s has other entries than in the source", (int)name.size,
              name.failed ? "" : (const char *)name.data);
    kv_buf_free(&name);
    return EXIT_OK;
}

static void database_compare(struct verifier *v, uint32_t number)
{
    struct migration *m = v->m;
    char text[21];
    struct kv_slice reply, arg = kv_slice(text, kv_format_i64(number, text));
    bool is_selected = number == v->database;
    for (uint32_t i = 0; i < m->source.shard_count && !is_selected && v->code == EXIT_OK; i++)
        if (!connection_call(&v->connections[i], "SELECT", &arg, 1, &reply)) {
            const char *why = v->connections[i].why;
            bool is_absent = strstr(why, "out of range") != NULL || strstr(why, "in cluster mode") != NULL;
            if (is_absent && !m->databases.has_only) return;
            source_failed(v, &v->connections[i]);
        }
    v->database = number;
    v->d = NULL;
    for (uint32_t i = 0; i <= KV_DATABASE_MAX; i++)
        if (m->destinations[i].kv != NULL && m->destinations[i].number == number) v->d = &m->destinations[i];
    if (v->d != NULL && v->code == EXIT_OK)
        v->code = destination_scan(m, v->d, v->is_cut_over ? stream_visit : row_visit, v);
    if (v->is_cut_over) return;
    page_compare(v);
    for (uint32_t i = 0; i < m->source.shard_count && v->code == EXIT_OK; i++) shard_scan(v, &v->connections[i]);
}

/* Those that may have a keyspace, and then the higher ones in which the source has keys. */
static void databases_compare(struct verifier *v)
{
    struct connection *c = &v->connections[0];
    struct kv_slice reply, arg = kv_str("keyspace");
    if (v->m->databases.has_only) {
        database_compare(v, v->m->databases.only);
        return;
    }
    for (uint32_t i = 0; i <= KV_DATABASE_MAX && v->code == EXIT_OK; i++) database_compare(v, i);
    if (v->code == EXIT_OK && !connection_call(c, "INFO", &arg, 1, &reply)) source_failed(v, c);
    char *info = v->code == EXIT_OK ? strndup((const char *)reply.data, reply.size) : NULL;
    for (char *at = info; at != NULL && v->code == EXIT_OK && (at = strstr(at, "\ndb")) != NULL;) {
        unsigned long number = strtoul(at + 3, &at, 10);
        if (number > KV_DATABASE_MAX) database_compare(v, (uint32_t)number);
    }
    free(info);
}

static int library_count(void *context, const char *, struct kv_slice)
{
    ((struct verifier *)context)->different_libraries++;
    return EXIT_OK;
}

static int library_report(void *context, const char *difference, struct kv_slice name)
{
    struct verifier *v = context;
    struct kv_buf line = {};
    if (v->different_libraries++ >= SHOWN_MAX) return EXIT_OK;
    if (v->is_cut_over) {
        output_name(&line, name);
        kvctl_say(v->m->k, "the function library %.*s differs from the source (%s)", (int)line.size,
                  line.size == 0 ? "" : (const char *)line.data, difference);
    } else if (v->m->k->format == FORMAT_JSON) {
        struct kv_json json = output_record(&line);
        kv_json_bytes_member(&json, "library", name);
        kv_json_str(&json, "difference", difference);
        output_record_end(&json);
    } else {
        kv_buf_printf(&line, "%s\tlibrary\t", difference);
        output_escaped(&line, name);
        kv_buf_append_text(&line, "\n");
    }
    int code = v->is_cut_over ? EXIT_OK : kvctl_print(v->m->k, &line);
    kv_buf_free(&line);
    return code;
}

/* A library that differs may just have been loaded, so only a second comparison reports it. */
static int libraries_compare(struct verifier *v)
{
    const struct checkpoint *checkpoint = &v->m->destinations[0].checkpoint;
    int code = functions_compare(v->m, &v->connections[0], library_count, v);
    if (code != EXIT_OK || v->different_libraries == 0) return code;
    v->different_libraries = 0;
    if (checkpoint->phase == PHASE_FOLLOW && checkpoint->owner != 0) code = migration_catch_up(v->m, false);
    return code == EXIT_OK ? functions_compare(v->m, &v->connections[0], library_report, v) : code;
}

static int summary_print(const struct verifier *v)
{
    struct kv_buf line = {0};
    if (v->m->k->format == FORMAT_JSON) {
        struct kv_json json = output_record(&line);
        kv_json_u64(&json, "keys", v->compared);
        kv_json_u64(&json, "different", v->different);
        kv_json_u64(&json, "changing", v->changing);
        kv_json_u64(&json, "different_libraries", v->different_libraries);
        output_record_end(&json);
    } else {
        kv_buf_printf(&line, "compared %" PRIu64 " keys: %" PRIu64 " differ, %" PRIu64 " kept changing", v->compared,
                      v->different, v->changing);
        if (v->different_libraries > 0)
            kv_buf_printf(&line, "; %" PRIu64 " function libraries differ", v->different_libraries);
        kv_buf_append_text(&line, "\n");
    }
    int code = kvctl_print(v->m->k, &line);
    kv_buf_free(&line);
    return code == EXIT_OK && v->different + v->changing + v->different_libraries > 0 ? EXIT_CONDITION : code;
}

static int cut_over_judge(const struct verifier *v)
{
    if (v->different + v->different_libraries == 0 || v->m->skips) return EXIT_OK;
    if (v->different_libraries > 0)
        kvctl_say(v->m->k, "next: load or delete these libraries in kvd; finish --skip-unsupported accepts them");
    if (v->different == 0) return EXIT_CONDITION;
    kvctl_say(v->m->k, "a write was skipped, or a trim with ACKED, whose result depends on Redis's memory layout, has "
                       "kept other acknowledged entries; next: finish --skip-unsupported accepts that, and kvctl "
                       "migrate --restart copies again");
    return EXIT_CONDITION;
}

static int compare(struct migration *m, bool is_cut_over)
{
    struct verifier *v = calloc(1, sizeof *v);
    if (v == NULL) {
        kvctl_say(m->k, "out of memory");
        return EXIT_INTERNAL;
    }
    v->m = m;
    v->is_cut_over = is_cut_over;
    for (uint32_t i = 0; i < m->source.shard_count && v->code == EXIT_OK; i++)
        if (!connection_open(&v->connections[i], &m->source.shards[i], &m->source.credentials))
            source_failed(v, &v->connections[i]);
    struct kv_slice reply, key = kv_str(CHECKPOINT_KEY);
    v->is_redis_7 = v->code == EXIT_OK && connection_call(connection_of(v, key), "PEXPIRETIME", &key, 1, &reply);
    const struct kv_slice probe[] = {key, kv_str("FIELDS"), kv_str("1"), key};
    v->has_field_deadlines =
        v->code == EXIT_OK && connection_call(connection_of(v, key), "HPEXPIRETIME", probe, 4, &reply);
    if (v->code == EXIT_OK && (!is_cut_over || m->source.has_acked_trims)) databases_compare(v);
    if (v->code == EXIT_OK) v->code = libraries_compare(v);
    int code = v->code != EXIT_OK ? v->code : is_cut_over ? cut_over_judge(v) : summary_print(v);
    for (uint32_t i = 0; i < m->source.shard_count; i++) connection_close(&v->connections[i]);
    kv_buf_free(&v->reply);
    kv_buf_free(&v->page);
    kv_buf_free(&v->names);
    kv_buf_free(&v->args);
    kv_arena_free(&v->keys);
    free(v);
    return code;
}

int migration_verify(struct migration *m)
{
    return compare(m, false);
}

int migration_verify_cut_over(struct migration *m)
{
    return compare(m, true);
}
