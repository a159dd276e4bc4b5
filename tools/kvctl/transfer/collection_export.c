#include <inttypes.h>
#include <stdio.h>

#include "client/base/hash.h"
#include "client/base/text.h"
#include "client/wire/resp.h"
#include "storage/format/string_form.h"
#include "tools/kvctl/kvctl.h"
#include "tools/kvctl/output.h"
#include "tools/kvctl/transfer/collection_rows.h"

enum { PAGE_ITEMS = 512, LIST_ITEMS_AT_ONCE = 1000000, ROW_BYTES = 1 << 20, ID_BYTES = 48, NAME_BYTES_SHOWN = 256 };
enum { ROW_COMMANDS = 512 }; /* each field with a deadline takes one, and a row is one transaction */

struct walk {
    struct collection_exporter *e;
    struct kv_slice key;
    enum kv_err err;
    struct kv_slice reply; /* what is left of the last one */
    int64_t page;          /* items to ask for */
    char type[24];         /* of the row being filled */
    struct kv_buf items;
    struct kv_json json; /* writes `items`; at depth 0 between rows */
    bool has_rows;
    uint32_t record_count; /* in that row */
};

static void row_end(struct walk *w)
{
    char type[sizeof w->type + 1];
    if (w->items.size == 0 && !w->items.failed) return;
    if (w->json.depth > 0) kv_json_array_end(&w->json);
    (void)snprintf(type, sizeof type, "%s%s", w->type, w->has_rows ? "+" : "");
    if (w->err == KV_OK && w->items.failed) w->err = KV_NO_SPACE;
    if (w->err == KV_OK && !w->e->row(w->e, type, kv_buf_slice(&w->items))) w->err = KV_IO;
    w->has_rows = true;
    w->record_count = 0;
    kv_buf_clear(&w->items);
}

/* Called before each group of items that must stay in one row. */
static void record_begin(struct walk *w, const char *type)
{
    if (w->items.size >= ROW_BYTES || strcmp(type, w->type) != 0) row_end(w);
    (void)snprintf(w->type, sizeof w->type, "%s", type);
    w->record_count++;
}

static void put(struct walk *w, struct kv_slice item)
{
    if (w->e->is_for_rdb) {
        resp_put_bulk(&w->items, item);
        return;
    }
    if (w->json.depth == 0) {
        w->json = kv_json_writer(&w->items);
        kv_json_array(&w->json, NULL);
    }
    kv_json_bytes(&w->json, NULL, item);
}

static void put_number(struct walk *w, int64_t number)
{
    char text[21];
    put(w, kv_slice(text, kv_format_i64(number, text)));
}

static struct resp_value take(struct walk *w)
{
    struct resp_value v = {.is_null = true};
    if (w->err == KV_OK && resp_next(&w->reply, SIZE_MAX, &v) != KV_OK) w->err = KV_MALFORMED;
    return v;
}

/* The value of the next pair of a map. */
static struct resp_value take_field(struct walk *w)
{
    (void)take(w);
    return take(w);
}

/* False: there is no reply to read. An error reply means that the key, or a group, is gone or of another type. */
static bool call(struct walk *w, enum kv_op op, const struct kv_slice *args, uint32_t count)
{
    if (w->err == KV_OK) w->err = w->e->call(w->e, op, args, count, &w->reply);
    if (w->err != KV_OK || w->reply.size == 0) return false;
    return w->reply.data[0] != RESP_ERROR;
}

/* The last argument is `base` plus the size of the page, which shrinks while the reply is too large. */
static bool call_page(struct walk *w, enum kv_op op, struct kv_slice *args, uint32_t count, int64_t base)
{
    for (char text[21];; w->page /= 2) {
        args[count - 1] = kv_slice(text, kv_format_i64(base + w->page, text));
        bool has_reply = call(w, op, args, count);
        args[count - 1] = kv_slice(NULL, 0);
        if (w->err != KV_TOO_BIG || w->page == 1) return has_reply;
        w->err = KV_OK;
    }
}

/* The cursor is the hash of a name. A small collection that has replaced a large one ignores it. */
static bool is_repeat(const struct walk *w, struct kv_slice name, uint64_t cursor)
{
    return w->e->is_for_rdb && kv_hash32(name, 0) < cursor;
}

static void put_deadline(struct walk *w, uint64_t ms)
{
    char text[24];
    uint64_t from_ms = w->e->lifetimes_from_ms;
    (void)snprintf(text, sizeof text, "%s%" PRIu64, from_ms == 0 ? "@" : "", ms > from_ms ? ms - from_ms : 0);
    put(w, kv_str(text));
}

/* Takes the fields with deadlines from a page of HSCAN WITHDEADLINES, or the others. Returns how many it left. */
static int64_t put_fields(struct walk *w, uint64_t cursor, bool are_expiring)
{
    int64_t others = 0;
    for (int64_t left = take(w).number; left > 0; left -= 3) {
        struct kv_slice name = take(w).text, value = take(w).text;
        uint64_t ms = 0;
        (void)kv_parse_u64(take(w).text, &ms);
        others += (ms != 0) != are_expiring;
        if ((ms != 0) != are_expiring || is_repeat(w, name, cursor)) continue;
        if (are_expiring && w->record_count >= ROW_COMMANDS) row_end(w);
        record_begin(w, are_expiring ? COLLECTION_EXPIRING : "hash");
        put(w, name);
        put(w, value);
        if (are_expiring) put_deadline(w, ms);
    }
    return others;
}

static void export_fields(struct walk *w)
{
    uint64_t cursor = 0;
    do {
        char text[21];
        struct kv_slice args[] = {w->key,
                                  kv_slice(text, kv_format_i64((int64_t)cursor, text)),
                                  kv_str("WITHDEADLINES"),
                                  kv_str("COUNT"),
                                  {0}};
        if (!call_page(w, KV_OP_HSCAN, args, 5, 0)) return;
        uint64_t from = cursor;
        if (!kv_parse_u64(take_field(w).text, &cursor)) cursor = 0;
        struct kv_slice page = w->reply;
        if (put_fields(w, from, false) == 0) continue;
        w->reply = page;
        (void)put_fields(w, from, true);
    } while (cursor != 0);
}

static void export_members(struct walk *w, enum kv_op op, const char *type)
{
    char cursor[24] = "0";
    do {
        struct kv_slice args[] = {w->key, kv_str(cursor), kv_str("COUNT"), {0}};
        if (!call_page(w, op, args, 4, 0)) return;
        struct kv_slice next = take_field(w).text;
        uint64_t from = 0;
        (void)kv_parse_u64(kv_str(cursor), &from);
        (void)snprintf(cursor, sizeof cursor, "%.*s", (int)next.size, next.size == 0 ? "" : (const char *)next.data);
        for (int64_t left = take(w).number; left > 0; left -= op == KV_OP_SSCAN ? 1 : 2) {
            struct kv_slice name = take(w).text;
            if (is_repeat(w, name, from)) {
                if (op != KV_OP_SSCAN) (void)take(w);
                continue;
            }
            record_begin(w, type);
            if (op == KV_OP_ZSCAN) put(w, take(w).text);
            put(w, name);
            if (op == KV_OP_HSCAN) put(w, take(w).text);
        }
    } while (strcmp(cursor, "0") != 0);
}

static void put_elements(struct walk *w, int64_t count)
{
    for (int64_t i = 0; i < count; i++) {
        record_begin(w, "list");
        put(w, take(w).text);
    }
}

/* A write may move every element to another position, so all pages must be of one version of the key. */
static void export_list_pages(struct walk *w)
{
    struct kv_version version = {0};
    for (int64_t first = 0, count = w->page; count == w->page; first += count) {
        char text[21];
        struct kv_slice args[] = {w->key, kv_slice(text, kv_format_i64(first, text)), {0}};
        bool has_reply = call_page(w, KV_OP_LRANGE, args, 3, first - 1);
        if (first == 0) version = w->e->version;
        bool is_same = version.epoch == w->e->version.epoch && version.index == w->e->version.index;
        if (w->err == KV_OK && !is_same) w->err = KV_CONFLICT;
        if (!has_reply || w->err != KV_OK) return;
        count = take(w).number;
        put_elements(w, count);
    }
}

/* One read shows one moment, however busy the list is. */
static void export_list(struct walk *w)
{
    char last[21];
    struct kv_slice args[] = {w->key, kv_str("0"), kv_slice(last, kv_format_i64(LIST_ITEMS_AT_ONCE, last))};
    int64_t count = call(w, KV_OP_LRANGE, args, 3) ? take(w).number : 0;
    if (w->err == KV_TOO_BIG || count > LIST_ITEMS_AT_ONCE) {
        w->err = KV_OK;
        export_list_pages(w);
    } else {
        put_elements(w, count);
    }
}

/* All parts must be of one version of the key. Zeros are left out of a text file, except those that give the size. */
static void export_string(struct walk *w)
{
    enum { PART_BYTES = 256 << 10 };
    uint64_t size = w->e->string_bytes = call(w, KV_OP_STRLEN, &w->key, 1) ? (uint64_t)take(w).number : 0;
    struct kv_version version = w->e->version;
    w->page = PART_BYTES;
    for (uint64_t offset = 0; offset < size && w->err == KV_OK; offset += (uint64_t)w->page) {
        char text[21];
        struct kv_slice args[] = {w->key, kv_slice(text, kv_format_i64((int64_t)offset, text)), {0}};
        bool has_reply = call_page(w, KV_OP_GETRANGE, args, 3, (int64_t)offset - 1);
        if (w->err == KV_OK && (!has_reply || kv_version_cmp(version, w->e->version) != 0)) w->err = KV_CONFLICT;
        struct kv_slice bytes = take(w).text;
        if (!w->e->is_for_rdb && offset + bytes.size < size) bytes = piece_trimmed(bytes);
        if (bytes.size == 0) continue;
        record_begin(w, "string");
        put_number(w, (int64_t)offset);
        put(w, bytes);
    }
}

/* Takes an id, and makes `start` the start of the interval behind it. */
static struct kv_slice take_id(struct walk *w, char start[ID_BYTES])
{
    struct kv_slice id = take(w).text;
    (void)snprintf(start, ID_BYTES, "(%.*s", (int)id.size, id.size == 0 ? "" : (const char *)id.data);
    return id;
}

static void export_entries(struct walk *w)
{
    char start[ID_BYTES] = "-";
    for (int64_t count = w->page; count == w->page;) {
        struct kv_slice args[] = {w->key, kv_str(start), kv_str("+"), kv_str("COUNT"), {0}};
        if (!call_page(w, KV_OP_XRANGE, args, 5, 0)) return;
        count = take(w).number;
        for (int64_t i = 0; i < count; i++) {
            (void)take(w);
            record_begin(w, "stream");
            put(w, take_id(w, start));
            int64_t words = take(w).number;
            put_number(w, words / 2);
            for (; words > 0; words--) put(w, take(w).text);
        }
    }
}

/* Reads a map up to the field of that name. */
static struct resp_value find_field(struct walk *w, const char *name)
{
    while (w->err == KV_OK && !kv_slice_eq(take(w).text, kv_str(name))) (void)take(w);
    return take(w);
}

static void export_state(struct walk *w)
{
    struct kv_slice args[] = {kv_str("STREAM"), w->key, kv_str("FULL"), kv_str("COUNT"), kv_str("1")};
    if (w->err != KV_OK) return;
    bool has_reply = call(w, KV_OP_XINFO, args, 2);
    if (w->err == KV_TOO_BIG) { /* it has the first entry and the last; the full form has only one, but all consumers */
        w->err = KV_OK;
        has_reply = call(w, KV_OP_XINFO, args, 5);
    }
    if (!has_reply) return;
    (void)take(w);
    record_begin(w, "stream-state");
    put(w, find_field(w, "last-generated-id").text);
    put(w, find_field(w, "max-deleted-entry-id").text);
    put_number(w, find_field(w, "entries-added").number);
}

static void export_consumers(struct walk *w, struct kv_slice group)
{
    if (!call(w, KV_OP_XINFO, (struct kv_slice[]){kv_str("CONSUMERS"), w->key, group}, 3)) return;
    for (int64_t left = take(w).number; left > 0; left--) {
        int64_t fields = take(w).number;
        record_begin(w, "stream-consumers");
        put(w, group);
        put(w, take_field(w).text);
        int64_t idle_ms = 0;
        while (--fields > 0) {
            bool is_idle = kv_slice_eq(take(w).text, kv_str("idle"));
            int64_t number = take(w).number;
            if (is_idle) idle_ms = number;
        }
        if (w->e->is_for_rdb) put_number(w, idle_ms);
    }
}

/* An entry that XNACK has released shows the idle time -1. It is exported as idle for decades, so that any consumer
 * can still claim it at once. */
static void export_pending(struct walk *w, struct kv_slice group)
{
    const int64_t released_idle_ms = 1'000'000'000'000;
    char start[ID_BYTES] = "-";
    for (int64_t count = w->page; count == w->page;) {
        struct kv_slice args[] = {w->key, group, kv_str(start), kv_str("+"), {0}};
        if (!call_page(w, KV_OP_XPENDING, args, 5, 0)) return;
        count = take(w).number;
        for (int64_t i = 0; i < count; i++) {
            (void)take(w);
            struct kv_slice id = take_id(w, start);
            record_begin(w, "stream-pending");
            put(w, group);
            put(w, take(w).text);
            put(w, id);
            int64_t idle_ms = take(w).number;
            put_number(w, idle_ms < 0 ? released_idle_ms : idle_ms);
            put_number(w, take(w).number);
        }
    }
}

static void export_groups(struct walk *w)
{
    struct kv_buf groups = {0}; /* outlives the calls for each group */
    if (!call(w, KV_OP_XINFO, (struct kv_slice[]){kv_str("GROUPS"), w->key}, 2)) return;
    kv_buf_append_slice(&groups, w->reply);
    w->reply = kv_buf_slice(&groups);
    for (int64_t left = take(w).number; left > 0; left--) {
        (void)take(w);
        struct kv_slice name = take_field(w).text;
        record_begin(w, "stream-groups");
        put(w, name);
        put(w, find_field(w, "last-delivered-id").text);
        struct resp_value read = find_field(w, "entries-read");
        put_number(w, read.is_null ? -1 : read.number);
        (void)find_field(w, "lag");
        struct kv_slice rest = w->reply;
        export_consumers(w, name);
        export_pending(w, name);
        w->reply = rest;
    }
    kv_buf_free(&groups);
}

enum kv_err collection_export(struct collection_exporter *e, struct kv_slice key, struct kv_slice type)
{
    struct walk w = {.e = e, .key = key, .page = PAGE_ITEMS};
    if (kv_slice_eq(type, kv_str("hash"))) {
        export_fields(&w);
    } else if (kv_slice_eq(type, kv_str("set"))) {
        export_members(&w, KV_OP_SSCAN, "set");
    } else if (kv_slice_eq(type, kv_str("zset"))) {
        export_members(&w, KV_OP_ZSCAN, "zset");
    } else if (kv_slice_eq(type, kv_str("list"))) {
        export_list(&w);
    } else if (kv_slice_eq(type, kv_str("string"))) {
        export_string(&w);
    } else if (kv_slice_eq(type, kv_str("stream"))) {
        export_entries(&w);
        export_state(&w);
        export_groups(&w);
    } else {
        w.err = KV_VERSION;
    }
    row_end(&w);
    kv_buf_free(&w.items);
    return w.err;
}

int collection_export_conflict(const struct kvctl *k, struct kv_slice key)
{
    struct kv_buf name = {0};
    kvctl_quote(&name, key);
    struct kv_slice text = kv_buf_slice(&name);
    kvctl_say(k, "the key %.*s is too large for one read and changed meanwhile; next: stop its writers, or use backup",
              (int)(text.size < NAME_BYTES_SHOWN ? text.size : NAME_BYTES_SHOWN),
              text.size == 0 ? "" : (const char *)text.data);
    kv_buf_free(&name);
    return EXIT_CONDITION;
}

int collection_export_fail(const struct kvctl *k, struct kv_slice key, const struct kv_result *result)
{
    struct kv_buf place = {0};
    kv_buf_append_text(&place, "key ");
    output_name(&place, key);
    kv_buf_append(&place, ": ", sizeof ": ");
    int code = kvctl_fail_at(k, place.failed ? "" : (const char *)place.data, result);
    kv_buf_free(&place);
    return code;
}

void collection_json_row(struct kv_buf *out, const struct collection_row *row, uint64_t wall_ms, bool with_deadline)
{
    struct kv_json json = output_record(out);
    kv_json_bytes(&json, "key", row->key);
    kv_json_bytes(&json, "type", row->type);
    kv_json_raw(&json, "value", row->items);
    if (row->expire_ms != 0) kv_json_u64(&json, "ttl_ms", output_ttl_ms(row->expire_ms, wall_ms));
    if (row->expire_ms != 0 && with_deadline) kv_json_u64(&json, "expires_at_ms", row->expire_ms);
    output_record_end(&json);
}
