/* Compares both sides. Each side is scanned, and its keys are looked up on the other. Strings are compared in pipelined
 * pages; anything else by a fingerprint, which the same commands compute on both sides. A key that differs is compared
 * again after the copy has caught up, since it may just have been written. */
#include <inttypes.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "tools/kvctl/migrate/fingerprint.h"
#include "tools/kvctl/migrate/outbound.h"
#include "tools/kvctl/nodes.h"
#include "tools/kvctl/output.h"

enum { PAGE_KEYS = 256, DOUBTS_MAX = 4096 };
/* A key is compared up to TRIES times if it is seen to change, and otherwise up to STEADY_TRIES times. A key that comes
 * and goes, as a queue's does, may look unchanged and differ from its copy in up to a quarter of the tries. */
enum { TRIES = 3, STEADY_TRIES = 16 };
/* This margin covers the error in the source's time, and the time that reading a key takes. */
constexpr uint64_t EXPIRY_MARGIN_MS = 1000;

struct suspect {
    struct kv_slice key;
    uint64_t value, deadline_ms; /* of a string in kvd */
    bool is_string, has_changed, is_settled;
    struct fingerprint original; /* on the side that is copied from */
    const char *difference;
};

/* ---- pages of keys ---- */

static void suspect_add(struct verifier *v, struct kv_buf *list, struct kv_arena *keys, struct suspect suspect)
{
    suspect.key = suspect.key.size == 0 ? kv_str("") : kv_arena_copy(keys, suspect.key);
    kv_buf_append(list, &suspect, sizeof suspect);
    if (v->code == EXIT_OK && (suspect.key.data == NULL || list->failed)) v->code = migration_out_of_memory(v->m);
}

static void page_add(struct verifier *v, struct suspect suspect)
{
    suspect_add(v, &v->page, &v->keys, suspect);
}

/* difference_of() treats kvd as the copy. On the way back Redis is the copy, so "missing" and "extra" swap. */
static const char *difference_shown(const struct verifier *v, const char *difference)
{
    if (!v->m->is_outbound) return difference;
    return strcmp(difference, "missing") == 0 ? "extra" : strcmp(difference, "extra") == 0 ? "missing" : difference;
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
        if (!connection_reply(c, &reply)) verifier_fail(v, c);
        struct resp_value value = reply_take(&reply);
        bool is_same = value.type == RESP_BULK && !value.is_null && string_hash(value.text) == s->value;
        if (v->code == EXIT_OK && !connection_reply(c, &reply)) verifier_fail(v, c);
        s->is_settled = is_same && deadline_shown(v, reply_take(&reply).number) == s->deadline_ms;
    }
}

static void difference_report(struct verifier *v, const struct suspect *s)
{
    *(s->has_changed ? &v->changing : &v->different) += 1;
    if (v->different + v->changing > SHOWN_MAX) return;
    const char *what = s->has_changed ? "changing" : difference_shown(v, s->difference);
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
    v->code = nodes_buf_print(v->m->k, &line);
}

static void suspect_compare(struct verifier *v, struct suspect *s)
{
    if (s->is_settled) return;
    v->expired_by_ms = source_now_ms(&v->m->source) + EXPIRY_MARGIN_MS;
    struct fingerprint redis = fingerprint_of(&(struct view){v, connection_of(v, s->key), s->key});
    struct fingerprint kvd = fingerprint_of(&(struct view){v, NULL, s->key});
    struct fingerprint original = v->m->is_outbound ? kvd : redis;
    s->has_changed = s->has_changed || (s->difference != NULL && difference_of(&original, &s->original) != NULL);
    s->original = original;
    s->difference = difference_of(&redis, &kvd);
    s->is_settled = s->difference == NULL;
}

/* Waits until the migrator has copied all writes so far. If none runs, or it is too slow, later calls do not wait. */
static int catch_up(struct verifier *v, uint32_t database)
{
    struct migration *m = v->m;
    const struct checkpoint *c = &m->destinations[0].checkpoint;
    int code = MIGRATION_UNFOLLOWED;
    if (v->is_unfollowed) return EXIT_OK;
    if (m->is_outbound) code = outbound_catch_up(m->outbound, database);
    else if (c->phase == PHASE_FOLLOW && c->owner != 0) code = migration_catch_up(m, false);
    if (code == MIGRATION_BEHIND)
        kvctl_say(m->k, "the migrator is slow or was killed, so the writes that it lacks count as differences");
    v->is_unfollowed = code == MIGRATION_UNFOLLOWED || code == MIGRATION_BEHIND;
    return v->is_unfollowed ? EXIT_OK : code;
}

static void doubts_settle(struct verifier *v)
{
    struct suspect *doubts = (void *)v->doubts.data;
    size_t count = v->code == EXIT_OK ? v->doubts.size / sizeof *doubts : 0, open = count;
    for (uint32_t try = 1; open > 0 && v->code == EXIT_OK; try++) {
        v->code = catch_up(v, v->database);
        open = 0;
        for (struct suspect *s = doubts; s < doubts + count; s++) {
            if (try >= (s->has_changed || v->is_unfollowed ? TRIES : STEADY_TRIES)) continue;
            suspect_compare(v, s);
            open += !s->is_settled;
        }
    }
    for (size_t i = 0; i < count && v->code == EXIT_OK; i++)
        if (!doubts[i].is_settled) difference_report(v, &doubts[i]);
    kv_buf_clear(&v->doubts);
    kv_arena_reset(&v->doubt_keys);
}

static void page_compare(struct verifier *v)
{
    struct suspect *page = (void *)v->page.data;
    size_t count = v->code == EXIT_OK ? v->page.size / sizeof *page : 0;
    if (count > 0) strings_compare(v, page, count);
    for (size_t i = 0; i < count; i++) {
        suspect_compare(v, &page[i]);
        if (!page[i].is_settled) suspect_add(v, &v->doubts, &v->doubt_keys, page[i]);
    }
    if (v->doubts.size >= DOUBTS_MAX * sizeof *page) doubts_settle(v);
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
    struct kv_slice reply = view_ask(&(struct view){.v = v}, KV_OP_EXISTS, keys, count);
    return reply_take(&reply).number == count;
}

/* Adds those of the keys to the page that kvd lacks. */
static void missing_find(struct verifier *v, const struct kv_slice *keys, uint32_t count)
{
    if (all_exist(v, keys, count)) return;
    for (uint32_t i = 0; i < count; i++) {
        if (kv_slice_eq(keys[i], kv_str(CHECKPOINT_KEY)) || all_exist(v, &keys[i], 1)) continue;
        v->compared++;
        page_add(v, (struct suspect){.key = keys[i]});
    }
}

/* Looks for the keys that kvd lacks. At the cut-over, it visits the streams instead. */
static void shard_scan(struct verifier *v, struct connection *c)
{
    char cursor[ID_BYTES] = "0";
    do {
        struct kv_slice reply, keys[PAGE_KEYS / 2];
        const struct kv_slice args[] = {kv_str(cursor), kv_str("COUNT"), kv_str(v->is_cut_over ? "4096" : "256"),
                                        kv_str("TYPE"), kv_str("stream")};
        if (!connection_call(c, "SCAN", args, v->is_cut_over ? 5 : 3, &reply)) {
            verifier_fail(v, c);
            return;
        }
        reply = kv_arena_copy(&v->keys, reply); /* which the next reply replaces */
        if (reply.data == NULL) v->code = migration_out_of_memory(v->m);
        (void)reply_take(&reply);
        struct kv_slice next = reply_take(&reply).text;
        (void)snprintf(cursor, sizeof cursor, "%.*s", (int)next.size, (const char *)next.data);
        for ((void)reply_take(&reply); reply.size > 0;) {
            uint32_t count = 0;
            while (count < sizeof keys / sizeof keys[0] && reply.size > 0) keys[count++] = reply_take(&reply).text;
            for (uint32_t i = 0; i < count && v->is_cut_over; i++) stream_settle(v, keys[i]);
            if (!v->is_cut_over) missing_find(v, keys, count);
        }
        page_compare(v);
        if (v->code == EXIT_OK) v->code = migration_beat(v->m);
    } while (v->code == EXIT_OK && strcmp(cursor, "0") != 0);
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
            verifier_fail(v, &v->connections[i]);
        }
    v->database = number;
    v->d = NULL;
    for (uint32_t i = 0; i <= KV_DATABASE_MAX; i++)
        if (m->destinations[i].kv != NULL && m->destinations[i].number == number) v->d = &m->destinations[i];
    struct outbound_database *db = v->is_of_changes ? outbound_database_of(m->outbound, number) : NULL;
    bool is_whole = !v->is_of_changes;
    if (db != NULL && db->watch != NULL && v->code == EXIT_OK)
        v->code = outbound_changes_visit(db, row_visit, v, &is_whole);
    if (v->d != NULL && v->code == EXIT_OK && is_whole && !v->is_cut_over)
        v->code = destination_scan(m, v->d, row_visit, v);
    page_compare(v);
    for (uint32_t i = 0; i < m->source.shard_count && v->code == EXIT_OK && is_whole; i++)
        shard_scan(v, &v->connections[i]);
    doubts_settle(v);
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
    if (v->code == EXIT_OK && !connection_call(c, "INFO", &arg, 1, &reply)) verifier_fail(v, c);
    char *info = v->code == EXIT_OK ? strndup((const char *)reply.data, reply.size) : NULL;
    for (char *at = info; at != NULL && v->code == EXIT_OK && (at = strstr(at, "\ndb")) != NULL;) {
        unsigned long number = strtoul(at + 3, &at, 10);
        if (number > KV_DATABASE_MAX) database_compare(v, (uint32_t)number);
    }
    free(info);
}

/* Other applications may have libraries in a Redis that gets only one keyspace. */
static bool library_is_foreign(const struct verifier *v, const char *difference)
{
    return v->m->is_outbound && migration_selection(v->m) != SELECTION_ALL && strcmp(difference, "missing") == 0;
}

static int library_count(void *context, const char *difference, struct kv_slice)
{
    struct verifier *v = context;
    v->different_libraries += !library_is_foreign(v, difference);
    return EXIT_OK;
}

static int library_report(void *context, const char *difference, struct kv_slice name)
{
    struct verifier *v = context;
    struct kv_buf line = {};
    if (library_is_foreign(v, difference) || v->different_libraries++ >= SHOWN_MAX) return EXIT_OK;
    difference = difference_shown(v, difference);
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
    int code = functions_compare(v->m, &v->connections[0], library_count, v);
    if (code != EXIT_OK || v->different_libraries == 0) return code;
    v->different_libraries = 0;
    code = catch_up(v, v->m->databases.only);
    return code == EXIT_OK ? functions_compare(v->m, &v->connections[0], library_report, v) : code;
}

static int summary_print(const struct verifier *v)
{
    struct kv_buf line = {0};
    v->m->is_verified = v->different == 0;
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
    int code = nodes_buf_print(v->m->k, &line);
    return code == EXIT_OK && v->different + v->different_libraries > 0 ? EXIT_CONDITION : code;
}

static int cut_over_judge(const struct verifier *v)
{
    if (v->different + v->changing + v->different_libraries == 0 || v->m->skips || v->m->is_forced) return EXIT_OK;
    if (v->is_of_changes) {
        kvctl_say(v->m->k, "Redis differs from kvd, and the migrator has stopped; next: kvctl migrate --restart copies "
                           "again, and finish --skip-unsupported accepts the differences");
        return EXIT_CONDITION;
    }
    if (v->different_libraries > 0)
        kvctl_say(v->m->k, "next: load or delete these libraries in kvd; finish --skip-unsupported accepts them");
    if (v->different == 0) return EXIT_CONDITION;
    kvctl_say(v->m->k, "a write was skipped, or a trim with ACKED, whose result depends on Redis's memory layout, has "
                       "kept other acknowledged entries; next: finish --skip-unsupported accepts that, and kvctl "
                       "migrate --restart copies again");
    return EXIT_CONDITION;
}

static int compare(struct migration *m, bool is_last)
{
    bool is_cut_over = is_last && !m->is_outbound;
    struct verifier *v = calloc(1, sizeof *v);
    if (v == NULL) return migration_out_of_memory(m);
    v->m = m;
    v->is_cut_over = is_cut_over;
    v->is_of_changes = is_last && m->is_outbound;
    for (uint32_t i = 0; i < m->source.shard_count && v->code == EXIT_OK; i++)
        if (!connection_open(&v->connections[i], &m->source.shards[i], &m->source.credentials))
            verifier_fail(v, &v->connections[i]);
    struct kv_slice reply, key = kv_str(CHECKPOINT_KEY);
    v->is_redis_7 = v->code == EXIT_OK && connection_call(connection_of(v, key), "PEXPIRETIME", &key, 1, &reply);
    const struct kv_slice probe[] = {key, kv_str("FIELDS"), kv_str("1"), key};
    v->has_field_deadlines =
        v->code == EXIT_OK && connection_call(connection_of(v, key), "HPEXPIRETIME", probe, 4, &reply);
    if (v->code == EXIT_OK && (!is_cut_over || m->source.has_pending_pages)) databases_compare(v);
    if (v->code == EXIT_OK) v->code = libraries_compare(v);
    int code = v->code != EXIT_OK ? v->code : is_last ? cut_over_judge(v) : summary_print(v);
    for (uint32_t i = 0; i < m->source.shard_count; i++) connection_close(&v->connections[i]);
    kv_buf_free(&v->reply);
    kv_buf_free(&v->page);
    kv_buf_free(&v->names);
    kv_buf_free(&v->args);
    kv_buf_free(&v->doubts);
    kv_arena_free(&v->keys);
    kv_arena_free(&v->doubt_keys);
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
