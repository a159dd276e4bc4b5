#include "tools/kvctl/data/feed.h"

#include <inttypes.h>
#include <signal.h>
#include <time.h>

#include "client/base/text.h"
#include "client/env/env.h"
#include "client/kv_watch.h"
#include "tools/kvctl/nodes.h"
#include "tools/kvctl/output.h"

/* kvctl watch, and the option --feed of keyspace create and alter. */
enum { WAIT_MS = 250, RETRY_MS = 200 };

bool feed_option(struct kvctl *k, const struct args *a, struct kv_keyspace *wanted)
{
    const char *word = args_get(a, "feed");
    uint64_t ns = 0;
    if (word == NULL) return true;
    if (strcmp(word, "off") != 0 && (!kv_parse_duration(word, &ns) || ns < KV_SECONDS(1))) {
        kvctl_say(k, "--feed %s: not a duration from 1s on, as 10m or 7d; or off", word);
        return false;
    }
    wanted->feed_ms = ns / KV_MS(1);
    return true;
}

void feed_describe(const struct kv_keyspace *s, struct kv_buf *out)
{
    static const struct {
        uint64_t ms;
        const char *name;
    } units[] = {{86400000, "d"}, {3600000, "h"}, {60000, "m"}, {1000, "s"}, {1, "ms"}};
    if (s->feed_ms == 0) return;
    size_t i = 0;
    while (s->feed_ms % units[i].ms != 0) i++;
    kv_buf_printf(out, "the change feed keeps events for %" PRIu64 "%s\n", s->feed_ms / units[i].ms, units[i].name);
}

static int feed_print(struct kvctl *k, const struct kv_keyspace *s)
{
    struct kv_buf out = {0};
    if (k->format == FORMAT_JSON) {
        struct kv_json json = output_record(&out);
        kv_json_u64(&json, "id", s->id);
        kv_json_u64(&json, "feed_ms", s->feed_ms);
        return nodes_record_print(k, &json);
    }
    if (k->format == FORMAT_RAW) kv_buf_printf(&out, "%" PRIu64 "\n", s->feed_ms);
    else if (s->feed_ms == 0) kv_buf_append_text(&out, "the change feed is off\n");
    else feed_describe(s, &out);
    return nodes_buf_print(k, &out);
}

int feed_alter(struct kvctl *k, const struct args *a, const struct kv_keyspace *current, bool prints)
{
    struct kv_keyspace wanted = *current;
    struct kv_buf bytes = {0};
    struct kv_result r;
    wanted.alters_feed = true;
    if (!feed_option(k, a, &wanted)) return EXIT_USAGE;
    kv_keyspace_encode(&wanted, &bytes);
    struct kv_slice args[2] = {wanted.name, kv_buf_slice(&bytes)};
    int code = kv_command(k->kv, KV_OP_KSALTER, args, 2, &r) == KV_OK ? keyspace_await_catalog(k, r.version.index + 1)
                                                                      : kvctl_fail(k, &r);
    if (code == EXIT_OK && prints) code = feed_print(k, &wanted);
    kv_buf_free(&bytes);
    return code;
}

/* ---- watch ---- */

static volatile sig_atomic_t is_interrupted;

static void interrupt(int signal)
{
    (void)signal;
    is_interrupted = 1;
}

static bool event_print(const struct kvctl *k, struct kv_watch *watch, const struct kv_event *e, struct kv_buf *line)
{
    kv_buf_clear(line);
    if (k->format == FORMAT_JSON) {
        const char *cursor = kv_watch_cursor(watch);
        if (cursor == NULL) return false;
        struct kv_json json = output_record(line);
        kv_event_json(e, kv_watch_kind(watch), line);
        json.has_value = true; /* the event's members, which another writer has appended */
        kv_json_str(&json, "cursor", cursor);
        kv_json_object_end(&json);
    } else {
        const char *type = kv_event_type_text(e->type);
        if (k->format == FORMAT_RAW) kv_buf_printf(line, "%s\t", type);
        else kv_buf_printf(line, "%-6s  %4u:%-8" PRIu64 "  ", type, e->version.epoch, e->version.index);
        output_escaped(line, e->key);
        if (e->has_value) kv_buf_append_text(line, k->format == FORMAT_RAW ? "\t" : "  ");
        if (e->has_value) output_escaped(line, e->value);
    }
    kv_buf_append_u8(line, '\n');
    return kvctl_print(k, line) == EXIT_OK;
}

/* Each event has its cursor. Without any, a program still needs one to go on from. */
static int cursor_print(struct kvctl *k, struct kv_watch *watch)
{
    const char *cursor = kv_watch_cursor(watch);
    struct kv_buf line = {0};
    if (cursor == NULL) return EXIT_INTERNAL;
    struct kv_json json = output_record(&line);
    kv_json_str(&json, "type", "cursor");
    kv_json_str(&json, "cursor", cursor);
    return nodes_record_print(k, &json);
}

/* An outage does not end a watch that waits. */
static int follow(struct kvctl *k, struct kv_watch *watch, uint64_t limit, bool waits)
{
    struct kv_buf line = {0};
    struct kv_event e;
    struct kv_result r;
    int code = EXIT_OK;
    bool has_events = false;
    for (bool is_out = false; code == EXIT_OK && limit > 0 && !is_interrupted;) {
        enum kv_err err = kv_watch_next(watch, waits ? WAIT_MS : 0, &e, &r);
        int kind = kvctl_exit(err, KV_APPLIED_NO);
        bool is_outage = waits && (kind == EXIT_NO_QUORUM || kind == EXIT_TIMEOUT || kind == EXIT_THROTTLED);
        if (err == KV_OK) {
            limit = !waits && kv_watch_has_caught_up(watch) ? 0 : limit - 1;
            has_events = true;
            if (!event_print(k, watch, &e, &line)) code = EXIT_INTERNAL;
        } else if (err == KV_NOT_FOUND) {
            if (!waits) break;
        } else if (is_outage) {
            if (!is_out) kvctl_say(k, "retrying: %s", r.text);
            (void)nanosleep(&(struct timespec){.tv_nsec = (long)KV_MS(RETRY_MS)}, NULL);
        } else {
            code = kvctl_fail(k, &r);
        }
        is_out = is_outage;
    }
    kv_buf_free(&line);
    return code == EXIT_OK && !has_events && k->format == FORMAT_JSON ? cursor_print(k, watch) : code;
}

static void cursor_say(struct kv_watch *watch, const char *label)
{
    const char *cursor = kv_watch_cursor(watch);
    if (cursor != NULL) fprintf(stderr, "%s: --cursor %s\n", label, cursor);
}

int watch_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)words, (void)count;
    const char *prefix = args_get(a, "prefix"), *cursor = args_get(a, "cursor"), *limit_text = args_get(a, "limit");
    bool waits = args_get(a, "no-wait") == NULL;
    uint64_t limit = UINT64_MAX;
    if (limit_text != NULL && (!kv_parse_u64(kv_str(limit_text), &limit) || limit == 0))
        return kvctl_usage(k, "--limit %s: not a number from 1 on", limit_text);
    if (cursor != NULL && cursor[0] == 0) return kvctl_usage(k, "--cursor is empty; leave it out to watch from now on");
    int code = kvctl_open(k);
    if (code != EXIT_OK) return code;
    struct kv_watch_options o = {.prefix = kv_str(prefix != NULL ? prefix : ""),
                                 .cursor = kv_str(cursor != NULL ? cursor : "")};
    struct kv_watch *watch;
    struct kv_result r;
    if (kv_watch_open(k->kv, &o, &watch, &r) != KV_OK) return kvctl_fail(k, &r);

    struct sigaction handler = {.sa_handler = interrupt, .sa_flags = SA_RESTART | (int)SA_RESETHAND}, old_int, old_term;
    is_interrupted = 0;
    (void)sigaction(SIGINT, &handler, &old_int);
    (void)sigaction(SIGTERM, &handler, &old_term);
    if (cursor == NULL && waits && !k->quiet) cursor_say(watch, "watching");
    code = follow(k, watch, limit, waits);
    if (code == EXIT_OK || code == EXIT_NO_QUORUM || code == EXIT_TIMEOUT) cursor_say(watch, "more");
    (void)sigaction(SIGINT, &old_int, NULL);
    (void)sigaction(SIGTERM, &old_term, NULL);
    kv_watch_close(watch);
    return code;
}
