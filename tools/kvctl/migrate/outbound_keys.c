/* Copies keys from kvd to Redis. A key goes by DUMP and RESTORE, which replaces it at once. If either side refuses
 * that, as for a very large key, it goes in pieces (value.c). */
#include <poll.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "client/kv_client.h"
#include "server/commands/rdb/format.h"
#include "tools/kvctl/migrate/outbound.h"

enum {
    LIST_KEYS = 16384,
    PAGE_KEYS = 4096,           /* in one transaction of Redis */
    READS_MAX = 1000,           /* reads of kvd in flight */
    PAGE_BYTES = 4 << 20,       /* A page starts no further read once its replies have this size. */
    BATCH_BYTES_MAX = 64 << 20, /* Further replies are dropped, and their keys are read again one at a time. */
    LARGE_BYTES = 64 << 10,
    LARGE_BYTES_PER_MS = 2048, /* A large key that keeps changing is copied at this rate. */
    LARGE_KEYS_MAX = 4096,
    CONFLICT_WAIT_MS = 1000
};

void key_list_add(struct key_list *l, struct kv_slice key)
{
    uint64_t hash = kv_hash64(key, 0);
    const struct kv_slice *known = kv_map_get(&l->members, hash);
    if ((known != NULL && kv_slice_eq(*known, key)) || kv_slice_eq(key, kv_str(CHECKPOINT_KEY))) return;
    struct kv_slice *copy = kv_arena_alloc(&l->memory, sizeof *copy + key.size);
    l->failed = l->failed || copy == NULL || !kv_map_put(&l->members, hash, copy);
    if (l->failed) return;
    if (key.size > 0) memcpy(copy + 1, key.data, key.size);
    *copy = kv_slice(copy + 1, key.size);
    kv_buf_append(&l->slices, copy, sizeof *copy);
    l->failed = l->slices.failed;
}

size_t key_list_count(const struct key_list *l)
{
    return l->slices.size / sizeof(struct kv_slice);
}

static struct kv_slice key_list_at(const struct key_list *l, size_t index)
{
    return ((const struct kv_slice *)(const void *)l->slices.data)[index];
}

void key_list_free(struct key_list *l)
{
    kv_buf_free(&l->slices);
    kv_map_free(&l->members);
    kv_arena_free(&l->memory);
    *l = (struct key_list){};
}

/* ---- large keys ---- */

/* Finds a key by linear probing. *slot is then the key's number in the map, or the first free number. */
static struct large_key *large_key_find(const struct outbound_database *db, struct kv_slice key, uint64_t *slot)
{
    struct large_key *l;
    for (*slot = kv_hash64(key, 0); (l = kv_map_get(&db->large_keys, *slot)) != NULL; ++*slot)
        if (kv_slice_eq(kv_slice(l->bytes, l->size), key)) break;
    return l;
}

void outbound_postpone(struct outbound_database *db, struct kv_slice key, uint64_t wait_ms, bool is_changed)
{
    uint64_t slot, now_ms = kvctl_now_ms();
    struct large_key *l = large_key_find(db, key, &slot);
    if (l == NULL && !is_changed && db->large_keys.count >= LARGE_KEYS_MAX) return;
    if (l == NULL && (l = calloc(1, sizeof *l + key.size)) != NULL && !kv_map_put(&db->large_keys, slot, l)) {
        free(l);
        l = NULL;
    }
    db->batch.failed = db->batch.failed || l == NULL;
    if (l == NULL) return;
    *l = (struct large_key){.due_ms = now_ms + wait_ms, .changed_ms = is_changed ? now_ms : 0, .size = key.size};
    if (key.size > 0) memcpy(l->bytes, key.data, key.size);
}

static void copy_note(struct outbound_database *db, struct kv_slice key, size_t bytes)
{
    db->o->copied++;
    if (bytes >= LARGE_BYTES) outbound_postpone(db, key, bytes / LARGE_BYTES_PER_MS, false);
}

/* Forgets the large keys whose time has come, and lists those of them that have changed. */
static void large_keys_release(struct outbound_database *db, uint64_t now_ms, struct key_list *changed)
{
    struct kv_map waiting = {};
    uint32_t cursor = 0;
    uint64_t slot;
    for (void *value; kv_map_next(&db->large_keys, &cursor, &slot, &value);) {
        struct large_key *l = value;
        if (l->due_ms > now_ms && kv_map_put(&waiting, slot, l)) continue;
        if (l->changed_ms != 0) key_list_add(changed, kv_slice(l->bytes, l->size));
        free(l);
    }
    kv_map_free(&db->large_keys);
    db->large_keys = waiting;
}

/* ---- many reads at once ---- */

struct reader {
    struct outbound_database *db;
    enum kv_op op;
    void (*take)(struct reader *r, struct kv_slice key, const struct kv_result *result);
    struct key_list others; /* These keys must be read again, one at a time. */
    struct key_list hashes; /* The deadlines of these keys must still be read. */
    struct kv_buf rows;     /* the rows that row_take() has made */
    uint32_t open_count;
    size_t bytes; /* the size of this page's replies */
};

struct read {
    struct kv_call call;
    struct kv_slice args[3];
};

static void read_done(struct kv_call *call)
{
    struct reader *r = call->context;
    r->open_count--;
    r->bytes += call->result.value.size;
    r->take(r, call->args[0], &call->result);
}

/* Sends r->op for each key of one page, and passes the results to r->take. The page begins at index *next, which moves
 * past it. A GETRANGE asks for the first LARGE_BYTES. */
static int page_read(struct reader *r, const struct key_list *keys, size_t *next)
{
    struct kv *kv = r->db->keyspace->kv;
    size_t count = key_list_count(keys) - *next < PAGE_KEYS ? key_list_count(keys) - *next : PAGE_KEYS;
    struct read *reads = keys->failed ? NULL : calloc(count, sizeof *reads);
    if (reads == NULL) return migration_out_of_memory(r->db->o->m);
    static_assert(LARGE_BYTES == 65536);
    r->bytes = 0;
    for (size_t i = 0; i < count && r->bytes < PAGE_BYTES; i++) {
        reads[i].args[0] = key_list_at(keys, (*next)++);
        reads[i].args[1] = kv_str("0");
        reads[i].args[2] = kv_str("65535");
        reads[i].call = (struct kv_call){.op = r->op,
                                         .args = reads[i].args,
                                         .arg_count = r->op == KV_OP_GETRANGE ? 3 : 1,
                                         .done = read_done,
                                         .context = r};
        r->open_count++;
        kv_client_call(kv_client_of(kv), &reads[i].call);
        while (r->open_count >= READS_MAX) kv_turn(kv);
    }
    while (r->open_count > 0) kv_turn(kv);
    free(reads);
    return EXIT_OK;
}

/* ---- copying ---- */

static void deadline_take(struct reader *r, struct kv_slice key, const struct kv_result *result)
{
    struct kv_slice reply = result->value;
    int64_t deadline_ms = reply_take(&reply).number;
    if (result->err != KV_OK) key_list_add(&r->others, key);
    if (result->err != KV_OK || deadline_ms <= 0) return;
    transaction_command(&r->db->batch, KV_OP_PEXPIREAT, &key, 1);
    transaction_put_number(&r->db->batch, (uint64_t)deadline_ms);
}

static void dump_take(struct reader *r, struct kv_slice key, const struct kv_result *dump)
{
    struct transaction *batch = &r->db->batch;
    struct kv_slice reply = dump->value;
    struct resp_value payload = reply_take(&reply);
    if (dump->err != KV_OK || payload.type == RESP_ERROR || batch->bytes >= BATCH_BYTES_MAX) {
        key_list_add(&r->others, key);
        return;
    }
    transaction_command(batch, payload.is_null ? KV_OP_UNLINK : KV_OP_RESTORE, &key, 1);
    copy_note(r->db, key, payload.text.size);
    if (payload.is_null) return;
    /* The result of a read may show the deadline of a hash's last field in place of the key's own. */
    bool is_unsure =
        dump->expire_ms != 0 && payload.text.size > 0 && payload.text.data[0] == CODE_VALKEY_HASH_DEADLINES;
    if (is_unsure) key_list_add(&r->hashes, key);
    transaction_put_number(batch, is_unsure ? 0 : dump->expire_ms);
    transaction_put(batch, payload.text);
    transaction_put(batch, kv_str("REPLACE"));
    transaction_put(batch, kv_str("ABSTTL"));
}

/* Adds the missing deadlines of hashes to the batch, and applies it. Keys that Redis refuses are added to `others`. */
static int page_commit(struct reader *r)
{
    struct reader deadlines = {.db = r->db, .op = KV_OP_PEXPIRETIME, .take = deadline_take, .others = r->others};
    int code =
        key_list_count(&r->hashes) > 0 || r->hashes.failed ? page_read(&deadlines, &r->hashes, &(size_t){0}) : EXIT_OK;
    r->others = deadlines.others;
    key_list_free(&r->hashes);
    if (code == EXIT_OK) code = outbound_commit(r->db, &r->others);
    if (code != EXIT_OK && code != MIGRATION_REFUSED) return code;
    return r->others.failed ? migration_out_of_memory(r->db->o->m) : EXIT_OK;
}

struct pieces_copy {
    struct value_sink sink;
    struct outbound_database *db;
    size_t bytes;
};

static int piece_commit(struct value_sink *sink)
{
    struct pieces_copy *p = container_of(sink, struct pieces_copy, sink);
    p->bytes += sink->txn->bytes;
    return outbound_commit(p->db, NULL);
}

static int pieces_copy(struct outbound_database *db, struct kv_slice key)
{
    struct migration *m = db->o->m;
    struct pieces_copy p = {{.txn = &db->batch, .commit = piece_commit}, .db = db};
    const struct kv_txn_command type = {KV_OP_TYPE, &key, 1};
    struct kv_result before, after;
    if (destination_call(m, db->keyspace, &type, &before) != KV_OK) return kvctl_fail(m->k, &before);
    int code = value_export(m, db->keyspace, key, key, &p.sink);
    transaction_clear(&db->batch);
    if (code == EXIT_OK) copy_note(db, key, p.bytes);
    /* The pieces of a key that has changed meanwhile need not fit together. */
    if (code == MIGRATION_REFUSED && strstr(m->refusal, "unknown command") == NULL &&
        destination_call(m, db->keyspace, &type, &after) == KV_OK && kv_version_cmp(before.version, after.version) != 0)
        code = MIGRATION_CHANGED;
    if (code == MIGRATION_CHANGED) outbound_postpone(db, key, CONFLICT_WAIT_MS + p.bytes / LARGE_BYTES_PER_MS, true);
    if (code != MIGRATION_REFUSED) return code == MIGRATION_CHANGED ? EXIT_OK : code;
    code = migration_unsupported(m, db->number, kv_str("key"), key, m->refusal);
    m->skipped++;
    transaction_command(&db->batch, KV_OP_UNLINK, &key, 1);
    int deletion = outbound_commit(db, NULL); /* Redis must not keep an incomplete key. */
    return code != EXIT_OK ? code : deletion;
}

/* Tries DUMP once more, now waiting through an outage of kvd. */
static int key_copy(struct outbound_database *db, struct kv_slice key)
{
    struct reader r = {.db = db};
    struct kv_result dump;
    (void)destination_call(db->o->m, db->keyspace, &(struct kv_txn_command){KV_OP_DUMP, &key, 1}, &dump);
    dump_take(&r, key, &dump);
    int code = page_commit(&r);
    if (code == EXIT_OK && key_list_count(&r.others) > 0) code = pieces_copy(db, key);
    key_list_free(&r.others);
    return code;
}

static void absence_take(struct reader *r, struct kv_slice key, const struct kv_result *result)
{
    struct kv_slice reply = result->value;
    if (result->err != KV_OK && key.size <= KV_USER_KEY_BYTES_MAX) key_list_add(&r->others, key);
    else if (reply_take(&reply).number == 0) transaction_command(&r->db->batch, KV_OP_UNLINK, &key, 1);
}

/* With DUMP it copies the keys. With EXISTS it only deletes those that kvd lacks. Empties the list. */
static int keys_copy(struct outbound_database *db, struct key_list *keys, enum kv_op op)
{
    struct reader r = {.db = db, .op = op, .take = op == KV_OP_DUMP ? dump_take : absence_take};
    int code = keys->failed ? migration_out_of_memory(db->o->m) : EXIT_OK;
    for (size_t next = 0; next < key_list_count(keys) && code == EXIT_OK;) {
        code = page_read(&r, keys, &next);
        if (code == EXIT_OK) code = page_commit(&r);
    }
    for (size_t i = 0; i < key_list_count(&r.others) && code == EXIT_OK; i++)
        code = key_copy(db, key_list_at(&r.others, i));
    key_list_free(&r.others);
    key_list_free(keys);
    return code;
}

/* Deletes the keys of Redis that kvd lacks. */
static int strays_delete(struct outbound_database *db)
{
    char cursor[24] = "0";
    int code = EXIT_OK;
    do {
        struct key_list keys = {};
        struct kv_slice reply, args[] = {kv_str(cursor), kv_str("COUNT"), kv_str("4096")};
        if (!connection_call(&db->redis, "SCAN", args, 3, &reply)) return outbound_failed(db);
        (void)reply_take(&reply);
        struct kv_slice next = reply_take(&reply).text;
        (void)snprintf(cursor, sizeof cursor, "%.*s", (int)next.size, (const char *)next.data);
        for ((void)reply_take(&reply); reply.size > 0;) key_list_add(&keys, reply_take(&reply).text);
        code = keys_copy(db, &keys, KV_OP_EXISTS);
    } while (code == EXIT_OK && strcmp(cursor, "0") != 0);
    return code;
}

static int checkpoint_save(struct outbound_database *db)
{
    const char *text = kv_watch_cursor(db->watch), *scan = db->scan != NULL ? kv_scan_cursor(db->scan) : "";
    uint32_t cursor = 0;
    uint64_t slot;
    kv_buf_clear(&db->postponed);
    for (void *value; kv_map_next(&db->large_keys, &cursor, &slot, &value);) {
        const struct large_key *l = value;
        if (l->changed_ms != 0) resp_put_bulk(&db->postponed, kv_slice(l->bytes, l->size));
    }
    if (text == NULL || db->postponed.failed) return migration_out_of_memory(db->o->m);
    uint64_t digest = kv_hash64(kv_str(text), kv_hash64(kv_buf_slice(&db->postponed), db->served));
    digest = kv_hash64(kv_str(scan), digest);
    if (digest != db->saved_digest) {
        outbound_checkpoint_put(db, "cursor", kv_str(text));
        outbound_checkpoint_put(db, "scan", kv_str(scan));
        outbound_checkpoint_put(db, "postponed", kv_buf_slice(&db->postponed));
        outbound_checkpoint_put_number(db, "served", db->served);
    }
    db->saved_digest = digest;
    return outbound_commit(db, NULL);
}

/* ---- the first copy ---- */

int outbound_copy_open(struct outbound_database *db)
{
    bool is_new = db->cursor.size == 0;
    if (is_new) kv_buf_clear(&db->scan_cursor);
    int code = outbound_watch_open(db, kv_buf_slice(&db->cursor), &db->watch);
    if (code == EXIT_OK && is_new) code = strays_delete(db);
    if (code != EXIT_OK || (!is_new && db->scan_cursor.size == 0)) return code;
    struct kv_scan_options options = {.cursor = kv_buf_slice(&db->scan_cursor)};
    return kv_scan_open(db->keyspace->kv, &options, &db->scan) == KV_OK ? EXIT_OK : migration_out_of_memory(db->o->m);
}

/* Lists the next page of keys, and closes the scan at its end. A restore of the keyspace makes kvd refuse the scan. */
static int scan_read(struct outbound_database *db, struct key_list *keys)
{
    struct migration *m = db->o->m;
    struct kv_result r = {};
    for (size_t i = 0; i < PAGE_KEYS; i++) {
        struct kv_row row;
        while (kv_scan_next(db->scan, &row, &r) != KV_OK && r.err != KV_NOT_FOUND && migration_waits_out(m, &r))
            continue;
        if (r.err != KV_OK) break;
        key_list_add(keys, row.key);
    }
    if (r.err == KV_NO_KEYSPACE || r.err == KV_BAD_ARGUMENT) return MIGRATION_EXPIRED;
    if (r.err != KV_NOT_FOUND) return r.err == KV_OK ? EXIT_OK : kvctl_fail(m->k, &r);
    kv_scan_close(db->scan);
    db->scan = NULL;
    return EXIT_OK;
}

/* ---- the feed ---- */

/* Retries KV_NO_FEED for a while, because partitions start a feed shortly after the catalog has recorded it. */
int outbound_watch_open(struct outbound_database *db, struct kv_slice cursor, struct kv_watch **out)
{
    enum { TRIES = 100, PAUSE_MS = 100 };
    struct kv_watch_options options = {.cursor = cursor, .no_values = true};
    struct kv_result r;
    for (int tries = 0; kv_watch_open(db->keyspace->kv, &options, out, &r) != KV_OK;) {
        if (r.err == KV_NO_FEED && ++tries < TRIES) (void)poll(NULL, 0, PAUSE_MS);
        else if (!migration_waits_out(db->o->m, &r)) return kvctl_fail(db->o->m->k, &r);
    }
    return EXIT_OK;
}

int outbound_event_read(struct outbound_database *db, struct kv_watch *watch, struct kv_event *e)
{
    struct migration *m = db->o->m;
    struct kv_result r;
    while (kv_watch_next(watch, 0, e, &r) != KV_OK && r.err != KV_NOT_FOUND && migration_waits_out(m, &r)) continue;
    if (r.err == KV_OK) return EXIT_OK;
    if (r.err == KV_NOT_FOUND) return MIGRATION_CAUGHT_UP;
    if (r.err == KV_CURSOR_EXPIRED || r.err == KV_NO_FEED) return MIGRATION_EXPIRED;
    if (r.err != KV_BAD_ARGUMENT) return kvctl_fail(m->k, &r);
    kvctl_say(m->k, "database %u of Redis is a copy of another keyspace or cluster; next: --restart replaces its keys",
              db->number);
    return EXIT_CONDITION;
}

/* Lists changed keys until the list is full or the watch has caught up, which gives MIGRATION_CAUGHT_UP. */
static int changes_read(struct outbound_database *db, struct kv_watch *watch, struct key_list *keys, bool *has_flush)
{
    for (size_t i = 0; i < LIST_KEYS; i++) {
        struct kv_event e;
        uint64_t slot;
        int code = outbound_event_read(db, watch, &e);
        if (code != EXIT_OK) return code;
        struct large_key *l = watch == db->watch && db->large_keys.count > 0 ? large_key_find(db, e.key, &slot) : NULL;
        if (e.type == KV_EVENT_FLUSH) *has_flush = true;
        else if (l == NULL) key_list_add(keys, e.key);
        else if (l->changed_ms == 0) l->changed_ms = db->current_ms;
        if (kv_watch_has_caught_up(watch)) return MIGRATION_CAUGHT_UP;
    }
    return EXIT_OK;
}

int outbound_round(struct outbound_database *db, bool is_urgent, bool *has_caught_up)
{
    struct key_list keys = {};
    uint64_t start_ms = kvctl_now_ms(), asked = db->asked;
    bool has_flush = false;
    int code = changes_read(db, db->watch, &keys, &has_flush);
    bool has_all_changes = code == MIGRATION_CAUGHT_UP;
    if (has_all_changes) code = EXIT_OK;
    if (code == EXIT_OK && db->scan != NULL) code = scan_read(db, &keys);
    *has_caught_up = has_all_changes && db->scan == NULL;
    is_urgent = *has_caught_up && (is_urgent || asked != db->served);
    if (code == EXIT_OK) large_keys_release(db, is_urgent ? UINT64_MAX : start_ms, &keys);
    if (code == EXIT_OK && has_flush) code = strays_delete(db);
    if (code == EXIT_OK) code = keys_copy(db, &keys, KV_OP_DUMP);
    key_list_free(&keys);
    if (code != EXIT_OK) return code;
    if (is_urgent) db->served = asked;
    if (*has_caught_up) db->current_ms = start_ms;
    return checkpoint_save(db);
}

/* Makes a row from the result of GETRANGE. Only a short string gets its value; the visitor reads other keys itself. */
static void row_take(struct reader *r, struct kv_slice key, const struct kv_result *result)
{
    struct kv_slice reply = result->value;
    struct resp_value v = reply_take(&reply);
    struct kv_row row = {.key = key, .expire_ms = result->expire_ms};
    if (result->err == KV_OK && v.type == RESP_BULK && v.text.size > 0 && v.text.size < LARGE_BYTES)
        row.value = kv_arena_copy(&r->others.memory, v.text);
    if (row.value.size == 0) row.type = kv_str("unknown");
    kv_buf_append(&r->rows, &row, sizeof row);
}

int outbound_changes_visit(struct outbound_database *db, row_visitor *visit, void *context, bool *is_unknown)
{
    struct migration *m = db->o->m;
    struct reader r = {.db = db, .op = KV_OP_GETRANGE, .take = row_take};
    struct key_list keys = {};
    struct kv_watch *watch = NULL;
    int code = outbound_watch_open(db, kv_buf_slice(&db->verified), &watch);
    while (code == EXIT_OK && !*is_unknown) {
        code = changes_read(db, watch, &keys, is_unknown);
        *is_unknown = *is_unknown || key_list_count(&keys) > (size_t)64 * LIST_KEYS;
    }
    *is_unknown = *is_unknown || code == MIGRATION_EXPIRED;
    if (code == MIGRATION_EXPIRED || code == MIGRATION_CAUGHT_UP) code = EXIT_OK;
    for (size_t next = 0; next < key_list_count(&keys) && code == EXIT_OK && !*is_unknown;) {
        code = page_read(&r, &keys, &next);
        if (code == EXIT_OK && r.rows.failed) code = migration_out_of_memory(m);
        const struct kv_row *rows = (const void *)r.rows.data;
        for (size_t i = 0; i < r.rows.size / sizeof *rows && code == EXIT_OK; i++)
            code = visit(m, db->keyspace, &rows[i], context);
        kv_buf_clear(&r.rows);
        key_list_free(&r.others);
    }
    kv_buf_free(&r.rows);
    key_list_free(&keys);
    kv_watch_close(watch);
    return code;
}
