/* A window of open requests, fed by the reader's callback, which turns the client's loop while the window is full.
 * (1) Requests end in any order, but leave the ring in order, so keys_done has no gap.
 * (2) A piece of a collection is sent only when the piece before it is acknowledged.
 * (3) All open requests, and the strings that wait in the batch, are of one database. */
#include "tools/kvctl/redis/loader.h"

#include <inttypes.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "client/kv_client.h"
#include "client/wire/resp.h"
#include "tools/kvctl/output.h"
#include "tools/kvctl/redis/batch.h"
#include "tools/kvctl/redis/piece.h"

enum {
    READER_BYTES_MAX = 256 << 20,
    OPEN_BYTES_MAX = 8 << 20,      /* of open requests; one larger request goes alone */
    ITEM_BYTES_MAX = 14 << 20,     /* the rows of one element or entry, which must fit into a transaction */
    REQUEST_BYTES_KEPT = 16 << 10, /* of a buffer, between two requests */
    REQUEST_TIMEOUT_MS = 30000,    /* longer than a failover */
    PIECE_LIFE_MS = 2 * REQUEST_TIMEOUT_MS,
    OPEN_KEYS_PER_REQUEST = 16, /* of the window, on average */
    BATCH_KEYS_PER_REQUEST = 4,
    BATCHED_BYTES_MAX = 4096, /* of a value; a larger one gains nothing from a batch */
    NAME_BYTES_SHOWN = 60
};

struct request {
    struct kv_call call;
    struct run *run;
    struct kv_buf bytes; /* the key, then the value or transaction */
    struct kv_slice args[3];
    struct kv_buf group_args; /* instead, for strings of a batch */
    char deadline[21];
    uint64_t keys_before; /* in the file */
    uint32_t key_count;   /* that it completes */
    bool is_open, is_done, expires;
};

struct run {
    struct loader *l;
    struct kvctl *k;
    int code;
    struct request *ring;
    uint64_t first, next, open_count, open_bytes, open_keys;
    bool has_work_since_fill;
    struct batch batch;
    uint64_t keys_before_batch;
    uint64_t keys_read; /* to their end */
    size_t oversized_passed;

    bool has_database;
    uint32_t database;
    struct database_limits limits;
    struct kv *kv; /* NULL until the database gets a request */

    struct rdb_item key;
    bool is_in_key, is_dropped, has_items, has_pieces, has_field_deadlines;
    struct piece piece;
};

static const struct {
    const char *name, *what, *outcome;
} obstacle_texts[OBSTACLE_COUNT] = {
#define X(name, what, outcome) {#name, what, outcome},
    LOADER_OBSTACLES(X)
#undef X
};

static void name_append(struct kv_buf *out, struct kv_slice name)
{
    output_escaped(out, kv_slice(name.data, name.size < NAME_BYTES_SHOWN ? name.size : NAME_BYTES_SHOWN));
    if (name.size > NAME_BYTES_SHOWN) kv_buf_append_text(out, "..");
}

static void text_take(struct kv_buf *text, char *out, size_t size)
{
    (void)snprintf(out, size, "%.*s", (int)text->size, text->size == 0 ? "" : (const char *)text->data);
    kv_buf_free(text);
}

static uint64_t wall_ms(const struct run *run)
{
    return env_wall_ms(kv_client_env(kv_client_of(run->k->kv)));
}

/* ---- requests ---- */

static uint64_t keys_sent(const struct run *run)
{
    return batch_count(&run->batch) > 0 ? run->keys_before_batch : run->keys_read;
}

static void ring_advance(struct run *run)
{
    struct loader *l = run->l;
    while (run->first < run->next && run->ring[run->first % l->window].is_done) run->first++;
    uint64_t done = run->first < run->next ? run->ring[run->first % l->window].keys_before : keys_sent(run);
    if (done > l->keys_done) l->keys_done = done;
}

/* A Redis command reports a refusal in its reply. */
static bool is_error(const struct kv_call *call)
{
    return call->op == KV_OP_MSET && call->result.value.size > 0 && call->result.value.data[0] == RESP_ERROR;
}

static int request_explain(const struct request *request)
{
    const struct kv_result *result = &request->call.result;
    const struct run *run = request->run;
    struct kv_buf text = {0};
    char place[1024];
    kv_buf_printf(&text, "database %u, key ", run->database);
    name_append(&text, request->call.args[0]);
    if (request->key_count > 1) kv_buf_printf(&text, " and %u others", request->key_count - 1);
    kv_buf_append_text(&text, ": ");
    bool is_refused = result->err == KV_ROLLED_BACK || result->err == KV_OK;
    if (is_refused) {
        struct kv_slice reply = result->value;
        struct resp_value v = {0};
        while (v.type != RESP_ERROR && resp_next(&reply, SIZE_MAX, &v) == KV_OK) continue;
        output_escaped(&text, v.text);
    }
    text_take(&text, place, sizeof place);
    return is_refused ? kvctl_usage(run->k, "%s", place) : kvctl_fail_at(run->k, place, result);
}

/* Of the commands in a piece, only an XCLAIM that found no entry replies with an empty array. */
static uint64_t empty_arrays(struct kv_slice reply)
{
    uint64_t count = 0;
    for (struct resp_value v; resp_next(&reply, SIZE_MAX, &v) == KV_OK;) count += v.type == RESP_ARRAY && v.number == 0;
    return count;
}

static void request_done(struct kv_call *call)
{
    struct request *request = container_of(call, struct request, call);
    struct run *run = request->run;
    struct loader *l = run->l;
    request->is_open = false;
    request->is_done = call->result.err == KV_OK && !is_error(call);
    run->open_count--;
    run->open_bytes -= request->bytes.size;
    run->open_keys -= request->key_count;
    l->tries += call->result.tries;
    if (request->is_done) {
        l->bytes += request->bytes.size;
        l->stored += request->key_count;
        l->expiring += request->expires ? request->key_count : 0;
        if (call->op == KV_OP_TXN) l->pending_dropped += empty_arrays(call->result.value);
    } else if (run->code == EXIT_OK) {
        run->code = request_explain(request);
    }
    kv_buf_free(&request->group_args);
    kv_buf_clear(&request->bytes);
    kv_buf_shrink(&request->bytes, REQUEST_BYTES_KEPT);
    ring_advance(run);
}

static void turn(struct run *run)
{
    kv_turn(run->kv);
    if (run->l->tick != NULL) run->l->tick(run->l->context);
}

static void drain(struct run *run)
{
    while (run->open_count > 0) turn(run);
}

static bool must_wait(const struct run *run)
{
    uint32_t window = run->l->window;
    if (run->has_pieces && run->ring[(run->next - 1) % window].is_open) return true;
    return run->next - run->first == window || run->open_bytes > OPEN_BYTES_MAX ||
           run->open_keys > (uint64_t)OPEN_KEYS_PER_REQUEST * window;
}

static bool handle_is_open(struct run *run)
{
    struct kv_result r;
    const struct kv_map_info *map = NULL;
    if (run->kv != NULL || run->code != EXIT_OK) return run->code == EXIT_OK;
    run->code = databases_handle(run->l->databases, run->database, &run->kv);
    if (run->code == EXIT_OK && kv_map_read(run->kv, false, &map, &r) != KV_OK) run->code = kvctl_fail(run->k, &r);
    return run->code == EXIT_OK;
}

/* Waits for room. NULL: the run has failed. */
static struct request *request_begin(struct run *run)
{
    while (handle_is_open(run) && must_wait(run)) turn(run);
    if (run->code != EXIT_OK) return NULL;
    struct request *request = &run->ring[run->next % run->l->window];
    request->keys_before = keys_sent(run);
    return request;
}

static void out_of_memory(struct run *run)
{
    kvctl_say(run->k, "out of memory");
    run->code = EXIT_INTERNAL;
}

/* The call has its operation and arguments. */
static void request_send(struct run *run, struct request *request)
{
    request->run = run;
    request->is_open = true;
    request->is_done = false;
    request->call.timeout_ms = run->k->timeout_given ? run->k->timeout_ms : REQUEST_TIMEOUT_MS;
    request->call.node = run->k->via;
    request->call.write_quorum = run->k->write_quorum;
    request->call.done = request_done;
    run->next++;
    run->open_count++;
    run->open_bytes += request->bytes.size;
    run->open_keys += request->key_count;
    kv_client_call(kv_client_of(run->kv), &request->call);
}

/* Sends the string `value`, or the piece if that is NULL. */
static void key_send(struct run *run, const struct kv_slice *value, bool completes_key)
{
    struct request *request = request_begin(run);
    if (request == NULL) return;
    kv_buf_append_slice(&request->bytes, run->key.name);
    if (value != NULL) kv_buf_append_slice(&request->bytes, *value);
    else piece_take(&run->piece, &request->bytes);
    if (request->bytes.failed) {
        out_of_memory(run);
        return;
    }
    size_t key_size = run->key.name.size;
    const uint8_t *bytes = request->bytes.size == 0 ? (const uint8_t *)"" : request->bytes.data;
    request->args[0] = kv_slice(bytes, key_size);
    request->args[1] = kv_slice(bytes + key_size, request->bytes.size - key_size);
    request->args[2] = kv_slice(request->deadline, kv_format_i64((int64_t)run->key.time_ms, request->deadline));
    request->key_count = completes_key;
    request->expires = run->key.time_ms != 0;
    request->call.op = value != NULL ? KV_OP_KVPUT : KV_OP_TXN;
    request->call.args = request->args;
    request->call.arg_count = value != NULL ? 3 : 2;
    request_send(run, request);
    run->has_pieces = value == NULL;
}

static void batch_send(struct run *run)
{
    if (batch_count(&run->batch) == 0 || !handle_is_open(run)) return;
    batch_sort(&run->batch, kv_client_of(run->kv));
    for (struct request *request; batch_count(&run->batch) > 0 && (request = request_begin(run)) != NULL;) {
        struct batch_group group = batch_take(&run->batch, &request->bytes, &request->group_args);
        if (request->bytes.failed || request->group_args.failed) {
            run->keys_read = request->keys_before;
            out_of_memory(run);
            return;
        }
        request->key_count = group.key_count;
        request->expires = group.expires;
        request->call.op = group.op;
        request->call.args = (const void *)request->group_args.data;
        request->call.arg_count = (uint32_t)(request->group_args.size / sizeof(struct kv_slice));
        request_send(run, request);
    }
}

static void string_send(struct run *run, struct kv_slice value)
{
    if (run->limits.is_ap || value.size > BATCHED_BYTES_MAX) {
        key_send(run, &value, true);
        return;
    }
    run->keys_before_batch = keys_sent(run);
    if (!batch_add(&run->batch, run->key.name, value, run->key.time_ms)) out_of_memory(run);
    else if (batch_count(&run->batch) >= (size_t)BATCH_KEYS_PER_REQUEST * run->l->window || batch_is_large(&run->batch))
        batch_send(run);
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
        name_append(&text, run->key.name);
        if (detail.size > 0) kv_buf_append_text(&text, ": ");
    }
    name_append(&text, detail);
    text_take(&text, l->obstacles[obstacle].examples[index], LOADER_EXAMPLE_BYTES);
    if (l->mode != LOADER_STRICT || run->code != EXIT_OK) return;
    kvctl_say(run->k, "%s has %s, which kvd cannot hold (%s); next: --skip-unsupported", l->source,
              obstacle_texts[obstacle].what, l->obstacles[obstacle].examples[index]);
    run->code = EXIT_CONDITION;
}

static void key_drop(struct run *run, enum loader_obstacle obstacle, struct kv_slice detail)
{
    obstacle_note(run, obstacle, detail);
    run->is_dropped = true;
    struct kv_buf *listed = run->l->mode == LOADER_CHECK ? run->l->oversized : NULL;
    if (listed != NULL && obstacle == OBSTACLE_oversized && run->key.type != RDB_STRING) {
        kv_buf_append(listed, &run->keys_read, sizeof run->keys_read);
        if (listed->failed) out_of_memory(run);
    }
    if (!run->has_pieces) return;
    piece_begin(&run->piece, run->key.name, run->key.type);
    key_send(run, NULL, false);
}

static void database_enter(struct run *run, uint32_t database)
{
    batch_send(run);
    drain(run);
    run->has_database = true;
    run->database = database;
    run->kv = NULL;
    if (run->code == EXIT_OK) run->code = databases_limits(run->l->databases, database, &run->limits);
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
    run->has_items = run->has_pieces = run->has_field_deadlines = false;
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
    else if (key->type != RDB_STRING && run->limits.is_ap) key_drop(run, OBSTACLE_ap_collections, kv_str(""));
    else if (key->type != RDB_STRING) piece_begin(&run->piece, key->name, key->type);
}

static bool item_fits(const struct run *run, const struct rdb_item *item)
{
    size_t limit = run->limits.value_bytes_max;
    size_t total = (run->key.type == RDB_ZSET ? 2 : 1) * item->name.size + item->value.size;
    for (size_t i = 0; item->kind == RDB_ENTRY && i < item->word_count; i++) {
        if (item->words[i].size > limit) return false;
        total += item->words[i].size + 16;
    }
    return item->name.size <= limit && item->value.size <= limit && total <= ITEM_BYTES_MAX;
}

/* A run that resumes after the deadline passes over the key, so the part that is stored must expire by itself. It lives
 * long enough for the next piece to find it. */
static void early_piece_send(struct run *run)
{
    uint64_t earliest_ms = wall_ms(run) + PIECE_LIFE_MS;
    if (run->key.time_ms != 0)
        piece_add_deadline(&run->piece, run->key.time_ms > earliest_ms ? run->key.time_ms : earliest_ms);
    key_send(run, NULL, false);
}

static void value_add(struct run *run, const struct rdb_item *item)
{
    if (item->kind == RDB_ELEMENT && item->time_ms != 0) {
        if (item->time_ms <= wall_ms(run)) return;
        if (!run->has_field_deadlines) obstacle_note(run, OBSTACLE_field_deadlines, kv_str(""));
        run->has_field_deadlines = true;
    }
    if (!item_fits(run, item)) key_drop(run, OBSTACLE_oversized, kv_str(""));
    if (run->is_dropped || run->l->mode == LOADER_CHECK) return;
    run->has_work_since_fill = true;
    if (run->key.type == RDB_STRING) {
        string_send(run, item->name);
        return;
    }
    if (run->has_items && piece_is_full(&run->piece)) early_piece_send(run);
    piece_add(&run->piece, item);
    run->has_items = true;
}

static void key_end(struct run *run)
{
    if (!run->is_dropped && run->has_items) {
        if (run->key.time_ms != 0) piece_add_deadline(&run->piece, run->key.time_ms);
        key_send(run, NULL, true);
    }
    run->is_in_key = run->is_dropped = run->has_pieces = false;
    if (run->code == EXIT_OK) run->keys_read++;
    /* A few strings among many collections would hold keys_done back. */
    if (run->keys_read - keys_sent(run) >= (uint64_t)OPEN_KEYS_PER_REQUEST * run->l->window) batch_send(run);
    ring_advance(run);
}

static void unsupported_note(struct run *run, const struct rdb_item *item)
{
    static const enum loader_obstacle obstacles[] = {[RDB_MODULE_VALUE] = OBSTACLE_module_values,
                                                     [RDB_ARRAY_VALUE] = OBSTACLE_arrays,
                                                     [RDB_OVERSIZED] = OBSTACLE_oversized,
                                                     [RDB_MODULE_DATA] = OBSTACLE_module_data,
                                                     [RDB_FUNCTIONS] = OBSTACLE_functions};
    if (run->is_in_key) key_drop(run, obstacles[item->unsupported], item->name);
    else obstacle_note(run, obstacles[item->unsupported], item->name);
}

static enum kv_err item_take(void *context, const struct rdb_item *item)
{
    struct run *run = context;
    if (item->kind == RDB_KEY) key_begin(run, item);
    else if (item->kind == RDB_KEY_END) key_end(run);
    else if (run->is_dropped) return KV_OK;
    else if (item->kind == RDB_UNSUPPORTED) unsupported_note(run, item);
    else if (item->kind != RDB_AUX) value_add(run, item);
    else if (run->l->aux != NULL) run->l->aux(run->l->context, item->name, item->value);
    return run->code == EXIT_OK ? KV_OK : KV_CLOSED;
}

static enum kv_err bytes_fill(void *context, struct kv_slice *bytes)
{
    struct run *run = context;
    /* The loop stands still over keys that are passed over, and open requests must not time out meanwhile. */
    if (!run->has_work_since_fill) drain(run);
    run->has_work_since_fill = false;
    return run->l->fill(run->l->context, bytes);
}

int loader_run(struct loader *l)
{
    if (l->window == 0) l->window = LOADER_WINDOW_MAX;
    struct run run = {.l = l, .k = l->databases->k, .ring = calloc(l->window, sizeof *run.ring)};
    if (run.ring == NULL) {
        kvctl_say(run.k, "out of memory");
        return EXIT_INTERNAL;
    }
    l->keys_done = l->keys_before;
    l->reader =
        (struct rdb_reader){.fill = bytes_fill, .item = item_take, .context = &run, .bytes_max = READER_BYTES_MAX};
    enum kv_err err = rdb_read_file(&l->reader);
    if (err == KV_OK) batch_send(&run);
    drain(&run);
    if (err != KV_OK && run.code == EXIT_OK) {
        bool is_bad_input = l->reader.why[0] != '\0' && err != KV_NO_MEMORY;
        if (l->reader.why[0] != '\0')
            kvctl_say(run.k, "%s: at byte %" PRIu64 ": %s", l->source, l->reader.offset, l->reader.why);
        run.code = is_bad_input ? EXIT_USAGE : EXIT_INTERNAL;
    }
    for (uint32_t i = 0; i < l->window; i++) {
        kv_buf_free(&run.ring[i].bytes);
        kv_buf_free(&run.ring[i].group_args);
    }
    batch_free(&run.batch);
    free(run.ring);
    piece_free(&run.piece);
    l->reader.context = NULL;
    return run.code;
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

const char *loader_obstacle_name(enum loader_obstacle obstacle)
{
    return obstacle_texts[obstacle].name;
}
