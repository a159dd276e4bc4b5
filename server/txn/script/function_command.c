#include "client/wire/resp.h"
#include "server/commands/catalog/exec_scripts.h"
#include "server/commands/collection/collection_args.h"
#include "server/commands/help.h"
#include "server/commands/rdb/reader.h"
#include "server/commands/rdb/writer.h"
#include "server/request/request.h"
#include "server/txn/script/call.h"

/* FUNCTION. A subcommand first brings this node's copy of the libraries up to date. A change is computed from that
 * copy, and the catalog takes it only if it still has that version; otherwise the subcommand begins again. The other
 * nodes are then told that their copies are stale. */

static const char *const help[] = {"LOAD [REPLACE] <code>",
                                   "    Make all nodes keep a library, and return its name.",
                                   "DELETE <library>",
                                   "FLUSH [ASYNC|SYNC]",
                                   "    Delete one library, or all.",
                                   "LIST [LIBRARYNAME <pattern>] [WITHCODE]",
                                   "STATS",
                                   "    Describe the libraries, or count them.",
                                   "DUMP",
                                   "RESTORE <payload> [APPEND|REPLACE|FLUSH]",
                                   "    Serialize all libraries, or load what was serialized.",
                                   "KILL",
                                   "    Always NOTBUSY: a function ends by itself at its time limit.",
                                   NULL};

static const struct libraries *current(const struct script_call *c)
{
    return &c->errand.scripts->functions.libraries;
}

static void fetched(struct script_errand *e, const struct kv_reply *reply)
{
    struct script_call *c = container_of(e, struct script_call, errand);
    if (reply->err != KV_OK) script_call_fail(c, reply);
    else if (c->request != NULL) c->change.go_on(c, c->request->body.args, c->request->body.arg_count);
    script_call_release(c);
}

static void fetch_then(struct script_call *c, script_subcommand *go_on)
{
    c->change.go_on = go_on;
    c->open++;
    function_store_fetch(&c->errand, fetched, false);
}

/* ---- reading ---- */

static void put_pair(struct kv_buf *out, const char *label, struct kv_slice text)
{
    resp_put_bulk(out, kv_str(label));
    if (text.data == NULL) resp_put_null(out);
    else resp_put_bulk(out, text);
}

static void put_library(const struct library *l, bool with_code, struct kv_buf *out)
{
    resp_put_map(out, 3 + with_code);
    put_pair(out, "library_name", l->name);
    put_pair(out, "engine", kv_str("LUA"));
    resp_put_bulk(out, kv_str("functions"));
    resp_put_array(out, l->function_count);
    for (const struct library_function *f = l->functions; f < l->functions + l->function_count; f++) {
        resp_put_map(out, 3);
        put_pair(out, "name", f->name);
        put_pair(out, "description", f->description);
        resp_put_bulk(out, kv_str("flags"));
        resp_put_set(out, (size_t)__builtin_popcount(f->flags & ((1u << SCRIPT_FLAG_COUNT) - 1)));
        for (uint32_t bit = 0; bit < SCRIPT_FLAG_COUNT; bit++)
            if ((f->flags >> bit & 1) != 0) resp_put_status(out, script_flag_names[bit]);
    }
    if (with_code) put_pair(out, "library_code", l->code);
}

static void list(struct script_call *c, const struct kv_slice *a, uint32_t n)
{
    const struct kv_slice *pattern = NULL;
    bool with_code = false;
    for (uint32_t i = 1; i < n && c->value.size == 0; i++) {
        if (!with_code && exec_word(a[i], "WITHCODE")) with_code = true;
        else if (pattern != NULL || !exec_word(a[i], "LIBRARYNAME"))
            script_refuse(&c->value, "ERR Unknown argument ", a[i]);
        else if (++i == n) resp_put_error(&c->value, "ERR library name argument was not given");
        else pattern = &a[i];
    }
    if (c->value.size > 0) return;
    size_t count = 0;
    uint64_t steps = server_limits.glob_steps;
    for (uint32_t i = 0; i < current(c)->count; i++) {
        const struct library *l = &current(c)->at[i];
        enum kv_glob match = pattern == NULL ? KV_GLOB_MATCHES : kv_glob_try(*pattern, l->name, true, &steps);
        if (match == KV_GLOB_UNDECIDED) {
            kv_buf_clear(&c->value);
            resp_put_error(&c->value, "ERR " LIMIT_GLOB_FORMAT, server_limits.glob_steps);
            return;
        }
        if (match == KV_GLOB_MATCHES) put_library(l, with_code, &c->value);
        count += match == KV_GLOB_MATCHES;
    }
    resp_insert_header(&c->value, 0, RESP_SHAPE_ARRAY, count);
}

/* A function holds its node's event loop, so none is running while this is answered. */
static void stats(struct script_call *c, const struct kv_slice *a, uint32_t n)
{
    (void)a, (void)n;
    struct kv_buf *out = &c->value;
    resp_put_map(out, 2);
    put_pair(out, "running_script", (struct kv_slice){0});
    resp_put_bulk(out, kv_str("engines"));
    resp_put_map(out, 1);
    resp_put_bulk(out, kv_str("LUA"));
    resp_put_map(out, 2);
    resp_put_bulk(out, kv_str("libraries_count"));
    resp_put_integer(out, current(c)->count);
    resp_put_bulk(out, kv_str("functions_count"));
    resp_put_integer(out, current(c)->function_count);
}

static void dump(struct script_call *c, const struct kv_slice *a, uint32_t n)
{
    (void)a, (void)n;
    struct kv_buf payload = {0};
    for (uint32_t i = 0; i < current(c)->count; i++) rdb_write_library(&payload, current(c)->at[i].code);
    rdb_write_payload_end(&payload, RDB_REDIS_7_0);
    resp_put_bulk(&c->value, kv_buf_slice(&payload));
    if (payload.failed) c->value.failed = true;
    kv_buf_free(&payload);
}

/* ---- changing ---- */

static void announce(struct script_call *c, const struct kv_slice *a, uint32_t n, uint64_t version)
{
    char digits[21];
    struct kv_slice args[] = {kv_str(SCRIPT_RELAY_FUNCTIONS),
                              kv_slice(digits, kv_format_i64((int64_t)version, digits))};
    function_store_notice(c->errand.scripts, version);
    script_call_relay(c, args, 2);
    if (exec_word(a[0], "LOAD") && n > 1) resp_put_bulk(&c->value, c->change.added.at[0].name);
    else resp_put_status(&c->value, "OK");
}

static void change(struct script_call *c, const struct kv_slice *a, uint32_t n);

static void stored(struct script_errand *e, const struct kv_reply *reply)
{
    struct script_call *c = container_of(e, struct script_call, errand);
    struct kv_slice rest = reply->value;
    struct resp_value version = {0};
    if (reply->err != KV_OK) {
        script_call_fail(c, reply);
    } else if (c->request != NULL) {
        (void)resp_next(&rest, 0, &version);
        c->may_change = version.number > 0;
        if (c->may_change) announce(c, c->request->body.args, c->request->body.arg_count, (uint64_t)version.number);
        else fetch_then(c, change);
    }
    script_call_release(c);
}

/* Appends the encoding of the new set. False: the reply is an error. */
static bool combine(struct script_call *c, struct kv_buf *out)
{
    const struct script_change *k = &c->change;
    uint32_t count = k->added.count;
    if (k->deleted != NULL && libraries_find(current(c), *k->deleted) == NULL)
        return script_refuse(&c->value, "ERR Library not found", kv_str(""));
    for (uint32_t i = 0; i < current(c)->count && k->policy != SCRIPT_FLUSH; i++) {
        const struct library *l = &current(c)->at[i];
        bool is_replaced = libraries_find(&k->added, l->name) != NULL;
        if (is_replaced && k->policy == SCRIPT_APPEND) {
            resp_put_error(&c->value, "ERR Library '%.*s' already exists", ARGS_QUOTED(l->name));
            return false;
        }
        if (is_replaced || (k->deleted != NULL && kv_slice_eq(l->name, *k->deleted))) continue;
        kv_buf_append_slice(out, l->encoded);
        count++;
    }
    for (uint32_t i = 0; i < k->added.count; i++) kv_buf_append_slice(out, k->added.at[i].encoded);
    resp_insert_header(out, 0, RESP_SHAPE_ARRAY, count);
    return true;
}

/* False: the reply is an error. */
static bool decode_checked(struct script_call *c, const struct kv_buf *encoded, struct libraries *out)
{
    const struct library_function *twice = NULL;
    if (encoded->size > LIBRARIES_BYTES_MAX)
        resp_put_error(&c->value, "ERR all libraries together would exceed %d MiB", LIBRARIES_BYTES_MAX >> 20);
    else if (encoded->failed || libraries_decode(kv_buf_slice(encoded), out) != KV_OK) c->value.failed = true;
    else if (out->function_count > LIBRARY_FUNCTIONS_MAX)
        resp_put_error(&c->value, "ERR all libraries together would exceed %d functions", LIBRARY_FUNCTIONS_MAX);
    else if ((twice = libraries_find_duplicate(out)) != NULL)
        resp_put_error(&c->value, "ERR Function %.*s already exists", ARGS_QUOTED(twice->name));
    else return true;
    return false;
}

/* In any order, since every instance of an application may load the same libraries when it starts. */
static bool is_same_set(const struct libraries *a, const struct libraries *b)
{
    for (uint32_t i = 0; i < a->count && a->count == b->count; i++) {
        const struct library *other = libraries_find(b, a->at[i].name);
        if (other == NULL || !kv_slice_eq(other->encoded, a->at[i].encoded)) return false;
    }
    return a->count == b->count;
}

static void change(struct script_call *c, const struct kv_slice *a, uint32_t n)
{
    struct kv_buf encoded = {0};
    struct libraries next = {0};
    uint64_t version = c->errand.scripts->functions.version;
    bool is_valid = combine(c, &encoded) && decode_checked(c, &encoded, &next);
    if (is_valid && is_same_set(&next, current(c))) {
        announce(c, a, n, version); /* whoever made it so may not have told all nodes yet */
    } else if (is_valid) {
        char digits[21];
        struct kv_slice args[] = {kv_str(EXEC_ROW_FUNCTIONS), kv_slice(digits, kv_format_i64((int64_t)version, digits)),
                                  kv_buf_slice(&encoded)};
        c->errand.answered = stored;
        c->may_change = true;
        c->open++;
        script_store_ask(&c->errand, &(struct kv_txn_command){KV_OP_FUNCTIONSTORE, args, 3}, false);
    }
    libraries_free(&next);
    kv_buf_free(&encoded);
}

struct inspection {
    struct script_call *call;
    struct watchdog_budget time; /* for all libraries together */
    struct kv_buf encoded;
    uint32_t count;
};

static enum kv_err inspect(struct inspection *i, struct kv_slice code)
{
    struct script_call *c = i->call;
    i->count++;
    return function_inspect(c->errand.scripts, code, &i->time, &i->encoded, &c->value) ? KV_OK : KV_BAD_ARGUMENT;
}

static void add_inspected(struct inspection *i)
{
    struct script_call *c = i->call;
    const struct libraries *added = &c->change.added;
    resp_insert_header(&i->encoded, 0, RESP_SHAPE_ARRAY, i->count);
    if (c->value.size == 0 && !c->value.failed && decode_checked(c, &i->encoded, &c->change.added)) {
        uint32_t at = 0;
        while (at < added->count && libraries_find(added, added->at[at].name) == &added->at[at]) at++;
        if (at == added->count) fetch_then(c, change);
        else resp_put_error(&c->value, "ERR Library '%.*s' already exists", ARGS_QUOTED(added->at[at].name));
    }
    kv_buf_free(&i->encoded);
}

static void load(struct script_call *c, const struct kv_slice *a, uint32_t n)
{
    for (uint32_t at = 1; at + 1 < n; at++) {
        c->change.policy = SCRIPT_REPLACE;
        if (exec_word(a[at], "REPLACE")) continue;
        script_refuse(&c->value, "ERR Unknown option given: ", a[at]);
        return;
    }
    struct inspection i = {.call = c, .time = script_time_from_now(c->errand.scripts)};
    (void)inspect(&i, a[n - 1]);
    add_inspected(&i);
}

static enum kv_err inspect_item(void *context, const struct rdb_item *item)
{
    struct inspection *i = context;
    if (item->value.size > 0 && i->encoded.size <= LIBRARIES_BYTES_MAX) return inspect(i, item->value);
    resp_put_error(&i->call->value, "ERR a library of the payload is empty, or they exceed %d MiB",
                   LIBRARIES_BYTES_MAX >> 20);
    return KV_TOO_BIG;
}

static void restore(struct script_call *c, const struct kv_slice *a, uint32_t n)
{
    if (n == 3 && exec_word(a[2], "REPLACE")) c->change.policy = SCRIPT_REPLACE;
    else if (n == 3 && exec_word(a[2], "FLUSH")) c->change.policy = SCRIPT_FLUSH;
    else if (n == 3 && !exec_word(a[2], "APPEND")) {
        resp_put_error(&c->value, "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.");
        return;
    }
    struct inspection i = {.call = c, .time = script_time_from_now(c->errand.scripts)};
    struct rdb_reader reader = {.item = inspect_item, .context = &i, .bytes_max = LIBRARIES_BYTES_MAX, .input = a[1]};
    enum kv_err err = rdb_read_libraries(&reader);
    if (err == KV_CORRUPT) resp_put_error(&c->value, "ERR DUMP payload version or checksum are wrong");
    else if (err != KV_OK && c->value.size == 0) resp_put_error(&c->value, "ERR bad payload: %s", reader.why);
    add_inspected(&i);
}

static void flush(struct script_call *c, const struct kv_slice *a, uint32_t n)
{
    c->change.policy = SCRIPT_FLUSH;
    if (n == 1 || exec_word(a[1], "SYNC") || exec_word(a[1], "ASYNC")) fetch_then(c, change);
    else resp_put_error(&c->value, "ERR FUNCTION FLUSH only supports SYNC|ASYNC option");
}

void function_command_run(struct script_call *c, const struct kv_slice *a, uint32_t n)
{
    if (exec_word(a[0], "LOAD") && n > 1) load(c, a, n);
    else if (exec_word(a[0], "RESTORE") && (n == 2 || n == 3)) restore(c, a, n);
    else if (exec_word(a[0], "FLUSH") && n <= 2) flush(c, a, n);
    else if (exec_word(a[0], "DELETE") && n == 2) c->change.deleted = &a[1], fetch_then(c, change);
    else if (exec_word(a[0], "LIST")) fetch_then(c, list);
    else if (exec_word(a[0], "STATS") && n == 1) fetch_then(c, stats);
    else if (exec_word(a[0], "DUMP") && n == 1) fetch_then(c, dump);
    else if (exec_word(a[0], "KILL") && n == 1) resp_put_error(&c->value, "NOTBUSY No scripts in execution right now.");
    else if (exec_word(a[0], "HELP") && n == 1) resp_help(&c->value, "FUNCTION", help);
    else
        resp_put_error(&c->value, "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try FUNCTION HELP.",
                       ARGS_QUOTED(a[0]));
}
