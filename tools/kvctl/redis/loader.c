/* Turns the items that the reader finds into writes. A position in the load is a number of keys of the file. */
#include "tools/kvctl/redis/loader.h"

#include <inttypes.h>

#include "client/base/text.h"
#include "client/wire/migration.h"
#include "client/wire/resp.h"
#include "storage/format/backup_record.h"
#include "tools/kvctl/keyspace/budget.h"
#include "tools/kvctl/load/load.h"
#include "tools/kvctl/output.h"
#include "tools/kvctl/redis/library_batch.h"
#include "tools/kvctl/redis/piece.h"

enum {
    READER_BYTES_MAX = 256 << 20,
    ITEM_BYTES_MAX = 16 << 20, /* the rows of one element or entry, which one command writes */
    ROW_KEY_BYTES = 300,       /* at least, of a row whose name is large */
    PIECE_LIFE_MS = 60000,     /* twice the timeout of a request */
    BATCHED_BYTES_MAX = 4096   /* of a value; a larger one gains nothing from a batch */
};

struct run {
    struct loader *l;
    struct kvctl *k;
    struct load load; /* its `code` is that of the run */
    bool has_work_since_fill;
    uint64_t keys_read; /* to their end */
    size_t oversized_passed;

    bool has_database, is_open; /* the latter once the database gets a write */
    uint32_t database;
    char database_text[24];
    struct database_limits limits;

    struct rdb_item key;
    bool is_in_key, is_dropped, has_items, has_pieces;
    struct piece piece;

    struct library_batch libraries;
};

static const struct {
    const char *name, *what, *outcome;
} obstacle_texts[OBSTACLE_COUNT] = {
#define X(name, what, outcome) {#name, what, outcome},
    LOADER_OBSTACLES(X)
#undef X
};

static void text_take(struct kv_buf *text, char *out, size_t size)
{
    (void)snprintf(out, size, "%.*s", (int)text->size, text->size == 0 ? "" : (const char *)text->data);
    kv_buf_free(text);
}

static uint64_t wall_ms(const struct run *run)
{
    return kv_client_wall_ms(kv_client_of(run->k->kv));
}

/* ---- writes ---- */

static void results_update(struct run *run)
{
    struct loader *l = run->l;
    uint64_t done = load_position(&run->load, run->keys_read);
    if (done > l->keys_done) l->keys_done = done;
    l->stored = run->load.keys;
    l->expiring = run->load.expiring;
    l->bytes = run->load.bytes;
    l->tries = run->load.tries;
}

static void tick(void *context)
{
    struct run *run = context;
    results_update(run);
    if (run->l->tick != NULL) run->l->tick(run->l->context);
}

/* Of the commands in a piece, only an XCLAIM that found no entry replies with an empty array. */
static void replied(void *context, struct kv_slice reply)
{
    struct run *run = context;
    for (struct resp_value v; resp_next(&reply, SIZE_MAX, &v) == KV_OK;)
        run->l->pending_dropped += v.type == RESP_ARRAY && v.number == 0;
}

static bool database_is_open(struct run *run)
{
    struct kv *kv = NULL;
    if (run->is_open || run->load.code != EXIT_OK) return run->load.code == EXIT_OK;
    run->is_open = true;
    run->load.code = databases_handle(run->l->databases, run->database, &kv);
    if (run->load.code == EXIT_OK) load_open(&run->load, kv);
    return run->load.code == EXIT_OK;
}

static struct load_item item_of(const struct run *run, size_t bytes, bool ends_key)
{
    return (struct load_item){
        .position = run->keys_read, .bytes = bytes, .ends_key = ends_key, .expires = run->key.time_ms != 0};
}

static void piece_send(struct run *run, bool ends_key)
{
    struct transaction *t = &run->piece.commands;
    if (t->failed) load_out_of_memory(&run->load);
    if (!database_is_open(run)) return;
    struct kv_txn_body body = transaction_body(t);
    load_alone(&run->load, run->key.name, body.commands, body.command_count, item_of(run, t->bytes, ends_key));
    piece_clear(&run->piece);
    run->has_pieces = true;
}

static void string_send(struct run *run, struct kv_slice value)
{
    char deadline[21];
    const struct kv_slice args[] = {run->key.name, value,
                                    kv_slice(deadline, kv_format_i64((int64_t)run->key.time_ms, deadline))};
    struct kv_txn_command put = {KV_OP_KVPUT, args, 3}, set = {KV_OP_MSET, args, 2};
    struct load_item item = item_of(run, run->key.name.size + value.size, true);
    if (!database_is_open(run)) return;
    if (run->limits.is_multivalue)
        load_alone(&run->load, run->key.name, &(struct kv_txn_command){KV_OP_KVDEL, args, 1}, 1,
                   item_of(run, 0, false));
    if (run->limits.is_ap || value.size > BATCHED_BYTES_MAX) load_alone(&run->load, run->key.name, &put, 1, item);
    else load_batched(&run->load, item.expires ? &put : &set, item);
}

/* ---- items ---- */

static void obstacle_note(struct run *run, enum loader_obstacle obstacle, struct kv_slice detail)
{
    struct loader *l = run->l;
    uint64_t index = l->obstacles[obstacle].count++;
    if (index >= LOADER_EXAMPLES) return;
    struct kv_buf text = {0};
    if (run->is_in_key) {
        kv_buf_printf(&text, "database %u, key ", run->key.database);
        output_name(&text, run->key.name);
        if (detail.size > 0) kv_buf_append_text(&text, ": ");
    }
    output_name(&text, detail);
    text_take(&text, l->obstacles[obstacle].examples[index], LOADER_EXAMPLE_BYTES);
    if (l->mode != LOADER_STRICT || run->load.code != EXIT_OK) return;
    kvctl_say(run->k, "%s has %s, which kvd cannot hold (%s); next: --skip-unsupported", l->source,
              obstacle_texts[obstacle].what, l->obstacles[obstacle].examples[index]);
    run->load.code = EXIT_CONDITION;
}

static void key_drop(struct run *run, enum loader_obstacle obstacle, struct kv_slice detail)
{
    obstacle_note(run, obstacle, detail);
    run->is_dropped = true;
    struct kv_buf *listed = run->l->mode == LOADER_CHECK ? run->l->oversized : NULL;
    if (listed != NULL && obstacle == OBSTACLE_oversized && run->key.type != RDB_STRING) {
        kv_buf_append(listed, &run->keys_read, sizeof run->keys_read);
        if (listed->failed) load_out_of_memory(&run->load);
    }
    if (!run->has_pieces) return;
    piece_begin(&run->piece, run->key.name, run->key.type);
    piece_send(run, false);
}

static void key_refuse_eviction(struct run *run)
{
    char name[KV_NAME_BYTES_MAX + 1];
    (void)databases_name(run->l->databases, run->key.database, name);
    run->is_dropped = true;
    if (run->load.code == EXIT_OK) run->load.code = budget_refuse_load(run->k, name);
}

static void database_enter(struct run *run, uint32_t database)
{
    load_drain(&run->load);
    run->has_database = true;
    run->database = database;
    run->is_open = false;
    (void)snprintf(run->database_text, sizeof run->database_text, "database %u", database);
    if (run->load.code == EXIT_OK) run->load.code = databases_limits(run->l->databases, database, &run->limits);
    if (run->l->ignores_eviction) run->limits.eviction = KV_EVICTION_NONE;
}

static bool is_listed_as_oversized(struct run *run)
{
    const struct kv_buf *listed = run->l->oversized;
    if (listed == NULL) return false;
    const uint64_t *keys = (const void *)listed->data;
    size_t count = listed->size / sizeof *keys;
    while (run->oversized_passed < count && keys[run->oversized_passed] < run->keys_read) run->oversized_passed++;
    return run->oversized_passed < count && keys[run->oversized_passed] == run->keys_read;
}

static void key_begin(struct run *run, const struct rdb_item *key)
{
    struct loader *l = run->l;
    char name[KV_NAME_BYTES_MAX + 1];
    run->key = *key;
    if (key->time_ms != 0 && l->deadline != NULL) run->key.time_ms = l->deadline(key->time_ms);
    run->is_in_key = true;
    run->has_items = run->has_pieces = false;
    run->is_dropped = run->keys_read < l->keys_before || databases_is_left_out(l->databases, key->database);
    if (!run->is_dropped && key->time_ms != 0 && run->key.time_ms <= wall_ms(run)) {
        run->is_dropped = true;
        l->expired++;
    }
    if (run->is_dropped) return;
    if (!run->has_database || key->database != run->database) {
        if (databases_name(l->databases, key->database, name)) database_enter(run, key->database);
        else key_drop(run, OBSTACLE_databases, kv_str(""));
    }
    if (run->is_dropped || key->type == RDB_OTHER) return;
    if (key->name.size > KV_USER_KEY_BYTES_MAX || is_listed_as_oversized(run))
        key_drop(run, OBSTACLE_oversized, kv_str(""));
    else if (l->has_checkpoint && kv_slice_eq(key->name, kv_str(CHECKPOINT_KEY)))
        key_drop(run, OBSTACLE_checkpoints, kv_str(""));
    else if (key->type != RDB_STRING && run->limits.is_ap) key_drop(run, OBSTACLE_ap_collections, kv_str(""));
    else if (key->type != RDB_STRING && run->limits.eviction != KV_EVICTION_NONE) key_refuse_eviction(run);
    else if (key->type != RDB_STRING) piece_begin(&run->piece, key->name, key->type);
}

static bool is_part_of_string(const struct run *run, const struct rdb_item *item)
{
    return run->key.type == RDB_STRING && item->string_bytes != 0;
}

static bool item_fits(const struct run *run, const struct rdb_item *item)
{
    size_t limit = run->limits.value_bytes_max;
    if (is_part_of_string(run, item)) return item->string_bytes <= limit;
    if (limit > VALUE_WHOLE_BYTES_MAX) limit = VALUE_WHOLE_BYTES_MAX;
    size_t rows = run->key.type == RDB_ZSET ? 2 : run->key.type == RDB_HASH && item->time_ms != 0 ? 3 : 1;
    size_t total = rows * (ROW_KEY_BYTES + item->name.size) + item->value.size;
    for (size_t i = 0; item->kind == RDB_ENTRY && i < item->word_count; i++) {
        if (item->words[i].size > limit) return false;
        total += item->words[i].size + sizeof(uint32_t);
    }
    if (run->key.type != RDB_ZSET && total - ROW_KEY_BYTES + run->key.name.size > BACKUP_ELEMENT_BYTES_MAX)
        return false;
    return item->name.size <= limit && item->value.size <= limit && total <= ITEM_BYTES_MAX;
}

/* A run that resumes after the deadline passes over the key, so the part that is stored must expire by itself. It lives
 * long enough for the next piece to find it. */
static void early_piece_send(struct run *run)
{
    uint64_t earliest_ms = wall_ms(run) + PIECE_LIFE_MS;
    if (run->key.time_ms != 0)
        piece_add_deadline(&run->piece, run->key.time_ms > earliest_ms ? run->key.time_ms : earliest_ms);
    piece_send(run, false);
}

/* Gives the field the deadline to store. False: that has passed. */
static bool field_deadline_take(struct run *run, struct rdb_item *field)
{
    if (run->l->deadline != NULL) field->time_ms = run->l->deadline(field->time_ms);
    return field->time_ms > wall_ms(run);
}

static void value_add(struct run *run, const struct rdb_item *given)
{
    struct rdb_item copy = *given, *item = &copy;
    if (item->kind == RDB_ELEMENT && item->time_ms != 0 && !field_deadline_take(run, item)) return;
    if (!item_fits(run, item)) key_drop(run, OBSTACLE_oversized, kv_str(""));
    else if (is_part_of_string(run, item) && run->limits.eviction != KV_EVICTION_NONE) key_refuse_eviction(run);
    if (!run->is_dropped && is_part_of_string(run, item) && item->string_bytes > run->l->longest_string_bytes) {
        struct kv_buf name = {};
        kv_buf_printf(&name, "database %u, key ", run->key.database);
        output_name(&name, run->key.name);
        text_take(&name, run->l->longest_string, LOADER_EXAMPLE_BYTES);
        run->l->longest_string_bytes = item->string_bytes;
    }
    if (run->is_dropped || run->l->mode == LOADER_CHECK) return;
    run->has_work_since_fill = true;
    if (run->key.type == RDB_STRING && !is_part_of_string(run, item)) {
        string_send(run, item->name);
        return;
    }
    if (run->key.type == RDB_STRING && item->part_offset == 0) piece_begin(&run->piece, run->key.name, RDB_STRING);
    if (run->has_items && !piece_has_room(&run->piece, item)) early_piece_send(run);
    piece_add(&run->piece, item);
    run->has_items = true;
}

static void key_end(struct run *run)
{
    if (!run->is_dropped && run->has_items) {
        if (run->key.time_ms != 0) piece_add_deadline(&run->piece, run->key.time_ms);
        piece_send(run, true);
    }
    run->is_in_key = run->is_dropped = run->has_pieces = false;
    if (run->load.code == EXIT_OK) run->keys_read++;
    /* A few strings among many collections would hold keys_done back. */
    uint64_t held = run->keys_read - load_waiting_position(&run->load, run->keys_read);
    if (held >= (uint64_t)LOAD_KEYS_PER_REQUEST * run->load.window) load_flush(&run->load);
    results_update(run);
}

static void library_add(struct run *run, struct kv_slice code)
{
    if (run->load.code == EXIT_OK) run->load.code = library_batch_add(&run->libraries, code);
}

/* Stores the libraries that were read since the last key. */
static void libraries_store(struct run *run)
{
    if (run->libraries.waiting.size == 0) return;
    load_drain(&run->load);
    if (run->load.code == EXIT_OK) run->load.code = library_batch_store(&run->libraries);
}

static void unsupported_note(struct run *run, const struct rdb_item *item)
{
    static const enum loader_obstacle obstacles[] = {
        [RDB_MODULE_VALUE] = OBSTACLE_module_values, [RDB_ARRAY_VALUE] = OBSTACLE_arrays,
        [RDB_OTHER_VALUE] = OBSTACLE_other_types,    [RDB_OVERSIZED] = OBSTACLE_oversized,
        [RDB_MODULE_DATA] = OBSTACLE_module_data,    [RDB_FUNCTIONS] = OBSTACLE_functions};
    if (item->unsupported == RDB_FUNCTIONS && item->value.size > 0) library_add(run, item->value);
    else if (run->is_in_key) key_drop(run, obstacles[item->unsupported], item->name);
    else obstacle_note(run, obstacles[item->unsupported], item->name);
}

static void repair_warn(const struct run *run)
{
    struct kv_buf name = {0};
    char text[LOADER_EXAMPLE_BYTES];
    output_name(&name, run->key.name);
    text_take(&name, text, sizeof text);
    kvctl_say(run->l->databases->k,
              "warning: database %u, key %s: the counters of this stream contradict its entries, "
              "and are corrected",
              run->key.database, text);
}

static enum kv_err item_take(void *context, const struct rdb_item *item)
{
    struct run *run = context;
    if (item->kind == RDB_KEY) libraries_store(run);
    if (run->load.code != EXIT_OK) return KV_CLOSED;
    if (item->kind == RDB_STATE && item->is_repaired && !run->is_dropped && run->l->mode == LOADER_CHECK)
        repair_warn(run);
    if (item->kind == RDB_KEY) key_begin(run, item);
    else if (item->kind == RDB_KEY_END) key_end(run);
    else if (run->is_dropped) return KV_OK;
    else if (item->kind == RDB_UNSUPPORTED) unsupported_note(run, item);
    else if (item->kind != RDB_AUX) value_add(run, item);
    else if (run->l->aux != NULL) run->l->aux(run->l->context, item->name, item->value);
    return run->load.code == EXIT_OK ? KV_OK : KV_CLOSED;
}

static enum kv_err bytes_fill(void *context, struct kv_slice *bytes)
{
    struct run *run = context;
    /* The loop stands still over keys that are passed over, and open requests must not time out meanwhile. */
    if (!run->has_work_since_fill) load_drain(&run->load);
    run->has_work_since_fill = false;
    return run->l->fill(run->l->context, bytes);
}

int loader_run(struct loader *l)
{
    struct run run = {.l = l, .k = l->databases->k, .libraries = {.loader = l}};
    run.load = (struct load){.k = run.k,
                             .source = run.database_text,
                             .window = l->window != 0 ? l->window : LOAD_WINDOW_MAX,
                             .tick = tick,
                             .replied = replied,
                             .context = &run};
    l->keys_done = l->keys_before;
    l->reader = (struct rdb_reader){.fill = bytes_fill,
                                    .item = item_take,
                                    .context = &run,
                                    .bytes_max = READER_BYTES_MAX,
                                    .whole_bytes_max = VALUE_WHOLE_BYTES_MAX,
                                    .repairs = true};
    enum kv_err err = rdb_read_file(&l->reader);
    if (err == KV_OK) libraries_store(&run);
    load_drain(&run.load);
    results_update(&run);
    if (err != KV_OK && run.load.code == EXIT_OK) {
        bool is_bad_input = l->reader.why[0] != '\0' && err != KV_NO_MEMORY;
        if (l->reader.why[0] != '\0')
            kvctl_say(run.k, "%s: at byte %" PRIu64 ": %s", l->source, l->reader.offset, l->reader.why);
        run.load.code = is_bad_input ? EXIT_USAGE : EXIT_INTERNAL;
    }
    load_free(&run.load);
    piece_free(&run.piece);
    library_batch_free(&run.libraries);
    l->reader.context = NULL;
    return run.load.code;
}

uint64_t loader_obstacle_count(const struct loader *l)
{
    uint64_t count = 0;
    for (uint32_t i = 0; i < OBSTACLE_COUNT; i++) count += l->obstacles[i].count;
    return count;
}

void loader_report(const struct loader *l)
{
    const struct kvctl *k = l->databases->k;
    for (uint32_t i = 0; i < OBSTACLE_COUNT; i++) {
        uint64_t count = l->obstacles[i].count;
        if (count == 0) continue;
        kvctl_say(k, "kvd cannot hold %s: %" PRIu64 "; with --skip-unsupported they %s", obstacle_texts[i].what, count,
                  obstacle_texts[i].outcome);
        for (uint64_t n = 0; n < count && n < LOADER_EXAMPLES; n++) kvctl_say(k, "  %s", l->obstacles[i].examples[n]);
        if (count > LOADER_EXAMPLES) kvctl_say(k, "  and %" PRIu64 " more", count - LOADER_EXAMPLES);
    }
    if (l->pending_dropped > 0)
        kvctl_say(k, "note: left out %" PRIu64 " pending entries that were deleted from their streams",
                  l->pending_dropped);
}

const char *loader_obstacle_text(enum loader_obstacle obstacle)
{
    return obstacle_texts[obstacle].what;
}

const char *loader_obstacle_name(enum loader_obstacle obstacle)
{
    return obstacle_texts[obstacle].name;
}
