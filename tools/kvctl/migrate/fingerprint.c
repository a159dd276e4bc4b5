#include "tools/kvctl/migrate/fingerprint.h"

#include <stdlib.h>

#include "client/base/hash.h"
#include "client/base/text.h"

enum { PAGE_ELEMENTS = 256 };

void verifier_fail(struct verifier *v, const struct connection *c)
{
    if (v->code == EXIT_OK) v->code = migration_source_failed(v->m, c);
}

struct kv_slice view_ask(const struct view *view, enum kv_op op, const struct kv_slice *args, uint32_t count)
{
    struct verifier *v = view->v;
    struct kv_slice reply = kv_str("");
    struct kv_result r;
    if (v->code != EXIT_OK) return reply;
    if (view->connection != NULL) {
        connection_queue(view->connection, kv_op_info(op)->name, args, count);
        if (!connection_reply(view->connection, &reply)) verifier_fail(v, view->connection);
        if (reply.size == 0 || reply.data[0] != RESP_ERROR) return reply;
        struct kv_slice text = reply_take(&reply).text;
        bool has_changed = memmem(text.data, text.size, "WRONGTYPE", 9) != NULL ||
                           memmem(text.data, text.size, "NOGROUP", 7) != NULL ||
                           memmem(text.data, text.size, "no such key", 11) != NULL;
        if (has_changed) return kv_str("");
        (void)connection_fail(view->connection, EXIT_INTERNAL, "%.*s", (int)text.size, (const char *)text.data);
        verifier_fail(v, view->connection);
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
uint64_t string_hash(struct kv_slice value)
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

/* Returns the deadline that a key of kvd will have after the cut-over. Without a checkpoint it keeps the stored one. */
uint64_t deadline_meant(const struct verifier *v, uint64_t stored_ms)
{
    return v->m->destinations[0].checkpoint.phase == PHASE_NONE ? stored_ms : deadline_resume(stored_ms);
}

/* Returns a deadline in the form that is compared, or 0 for none. Before Redis 7, only its presence is compared. */
uint64_t deadline_shown(const struct verifier *v, int64_t ms)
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
    struct kv_slice reply = view_ask(view, KV_OP_HPEXPIRETIME, args, 3 + count);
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

/* Sums the hashes of the members, because the sides scan in different orders. Adds field deadlines to *deadlines. */
static uint64_t members_hash(const struct view *view, enum kv_op op, uint64_t *deadlines)
{
    char cursor[ID_BYTES] = "0";
    uint64_t sum = 0;
    do {
        struct kv_slice args[] = {view->key, kv_str(cursor), kv_str("COUNT"), kv_str("256")};
        struct kv_slice reply = view_ask(view, op, args, 4);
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

/* Returns how many elements to read next, so that the reply has about 1 MiB at most. */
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
        struct kv_slice reply = view_ask(view, KV_OP_LRANGE, args, 3);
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
        if ((with_counter && word_is(name, "entries-added")) || word_is(name, "last-generated-id") ||
            word_is(name, "name") || word_is(name, "pending") || word_is(name, "last-delivered-id"))
            hash = leaf_hash(reply_take(&value), hash);
        if (reply_skip(reply, 1) != KV_OK) break;
    }
    return hash;
}

uint64_t entries_hash(const struct view *view)
{
    char from[ID_BYTES] = "-", limit[21];
    uint64_t hash = 0;
    for (int64_t size = 8;;) {
        struct kv_slice args[] = {view->key, kv_str(from), kv_str("+"), kv_str("COUNT"),
                                  kv_slice(limit, kv_format_i64(size, limit))};
        struct kv_slice reply = view_ask(view, KV_OP_XRANGE, args, 5);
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

struct kv_slice view_pending(const struct view *view, struct kv_slice group, const char *from)
{
    const struct kv_slice args[] = {view->key, group, kv_str(from), kv_str("+"), kv_str("256")};
    struct kv_slice reply = view_ask(view, KV_OP_XPENDING, args, 5);
    (void)reply_take(&reply);
    return reply;
}

/* While kvd follows Redis, its delivery counts may be too low. `migrate finish` corrects them. */
static uint64_t pending_hash(const struct view *view, struct kv_slice group)
{
    bool has_counts = view->v->m->destinations[0].checkpoint.phase == PHASE_NONE;
    char from[ID_BYTES] = "-";
    uint64_t hash = 0;
    for (struct kv_slice reply; view->v->is_redis_7 && (reply = view_pending(view, group, from)).size > 0;) {
        while (reply_take(&reply).number == 4) {
            struct kv_slice id = reply_take(&reply).text;
            (void)snprintf(from, sizeof from, "(%.*s", (int)id.size, (const char *)id.data);
            hash = leaf_hash(reply_take(&reply), kv_hash64(id, hash));
            (void)reply_take(&reply);
            struct resp_value count = reply_take(&reply);
            if (has_counts) hash = leaf_hash(count, hash);
        }
    }
    return hash;
}

static uint64_t stream_hash(const struct view *view)
{
    uint64_t hash = entries_hash(view);
    struct kv_slice reply = view_ask(view, KV_OP_XINFO, (struct kv_slice[]){kv_str("STREAM"), view->key}, 2);
    /* Versions of Redis differ in whether a group has read the entries that were trimmed or deleted ahead of it. */
    int64_t added = reply_field(reply, "entries-added").number;
    bool counts_alike = view->v->is_redis_7 && added == reply_field(reply, "length").number;
    hash = fields_hash(&reply, view->v->is_redis_7, hash);
    reply = view_ask(view, KV_OP_XINFO, (struct kv_slice[]){kv_str("GROUPS"), view->key}, 2);
    reply = kv_arena_copy(&view->v->keys, reply); /* which the next reply replaces */
    for (int64_t left = reply_take(&reply).number; left > 0; left--) {
        bool has_pending = reply_field(reply, "pending").number > 0;
        uint64_t group = has_pending ? pending_hash(view, reply_field(reply, "name").text) : 0;
        struct resp_value read = reply_field(reply, "entries-read");
        if (read.number > added) read.number = added; /* XGROUP SETID allows more, but DUMP and RESTORE do not */
        hash += fields_hash(&reply, false, counts_alike ? leaf_hash(read, group) : group);
    }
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
        struct kv_slice reply = view_ask(view, KV_OP_GETRANGE, args, 3), part = reply_take(&reply).text;
        hash = offset == 0 ? string_hash(part) : kv_hash64(part, hash);
        if (part.size < PART_BYTES) return hash;
    }
}

struct fingerprint fingerprint_of(const struct view *view)
{
    struct verifier *v = view->v;
    struct fingerprint f = {.type = "none"};
    if (view->connection == NULL && view->key.size > KV_USER_KEY_BYTES_MAX) return f;
    struct kv_slice reply = view_ask(view, KV_OP_TYPE, &view->key, 1), type = reply_take(&reply).text;
    if (type.size == 0 || word_is(type, "none")) return f;
    (void)snprintf(f.type, sizeof f.type, "%.*s", (int)type.size, (const char *)type.data);
    bool is_copy = view->connection == NULL;
    reply = view_ask(view, v->is_redis_7 || is_copy ? KV_OP_PEXPIRETIME : KV_OP_PTTL, &view->key, 1);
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

const char *difference_of(const struct fingerprint *source, const struct fingerprint *copy)
{
    if (copy->has_expired && strcmp(source->type, "none") == 0) return NULL;
    if (strcmp(source->type, copy->type) != 0)
        return strcmp(copy->type, "none") == 0 ? "missing" : strcmp(source->type, "none") == 0 ? "extra" : "type";
    return source->value != copy->value ? "value" : source->deadline_ms != copy->deadline_ms ? "deadline" : NULL;
}
