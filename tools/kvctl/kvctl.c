#include "tools/kvctl/kvctl.h"

#include <ctype.h>
#include <errno.h>
#include <stdarg.h>
#include <stdlib.h>
#include <time.h>

#include "client/env/streams.h"
#include "client/kv_client.h"
#include "tools/kvctl/data/quorum.h"
#include "tools/kvctl/terminal.h"
#include "tools/kvctl/wrong_port.h"

enum { STDIN_BYTES_MAX = 8 << 20, PORT_CHECK_MS = 700 };

uint32_t kvctl_allow_distance(const struct kvctl *k, uint32_t near_ms)
{
    enum { TRIPS = 3 };
    uint64_t ms = near_ms + TRIPS * kv_client_round_trip_ns(kv_client_of(k->kv)) / KV_MS(1);
    return ms < k->timeout_ms ? (uint32_t)ms : k->timeout_ms;
}

int kvctl_exit(enum kv_err err, enum kv_applied applied)
{
    if (err != KV_OK && applied == KV_APPLIED_MAYBE) return EXIT_TIMEOUT;
    switch (err) {
    case KV_OK: return EXIT_OK;
    case KV_NOT_FOUND:
    case KV_NO_KEYSPACE:
        return EXIT_NOT_FOUND;
    case KV_CONDITION:
    case KV_ROLLED_BACK:
    case KV_OVER_BUDGET:
    case KV_VOIDED:
    case KV_NO_FEED:
    case KV_CURSOR_EXPIRED:
    case KV_CONFLICT:
    case KV_WRONG_TYPE:
        return EXIT_CONDITION;
    case KV_BAD_ARGUMENT:
    case KV_KEY_REUSED:
    case KV_TOO_BIG:
    case KV_CROSS_SHARD:
        return EXIT_USAGE;
    case KV_AUTH:
    case KV_DENIED:
    case KV_WRONG_CLUSTER:
        return EXIT_AUTH;
    case KV_NOT_LEADER:
    case KV_WRONG_SHARD:
    case KV_UNAVAILABLE:
    case KV_CLOSED:
    case KV_NO_LEADER:
    case KV_LOADING:
    case KV_QUARANTINED: return EXIT_NO_QUORUM;
    case KV_TIMEOUT: return EXIT_TIMEOUT;
    case KV_BUSY:
    case KV_THROTTLED:
        return EXIT_THROTTLED;
    case KV_MALFORMED:
    case KV_CORRUPT:
    case KV_IO:
    case KV_NO_MEMORY:
    case KV_NO_FILES:
    case KV_NO_SPACE:
    case KV_MAP_FULL:
    case KV_VERSION:
    case KV_INTERNAL:
    case KV_POISONED:
        break;
    }
    return EXIT_INTERNAL;
}

static void say(const struct kvctl *k, const char *format, va_list args)
{
    (void)kv_stdout_flush();
    fprintf(stderr, "kvctl: %s%s", k->command != NULL ? k->command : "", k->command != NULL ? ": " : "");
    terminal_say(format, args);
    fputc('\n', stderr);
}

void kvctl_say(const struct kvctl *k, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    say(k, format, args);
    va_end(args);
}

int kvctl_usage(const struct kvctl *k, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    say(k, format, args);
    va_end(args);
    return EXIT_USAGE;
}

int kvctl_flush(const struct kvctl *k)
{
    const char *why = kv_stdout_flush();
    if (why != NULL) kvctl_say(k, "stdout cannot be written: %s", why);
    return why == NULL ? EXIT_OK : EXIT_INTERNAL;
}

int kvctl_print(const struct kvctl *k, const struct kv_buf *text)
{
    if (text->failed) {
        kvctl_say(k, "out of memory");
        return EXIT_INTERNAL;
    }
    if (text->size > 0) (void)fwrite(kv_buf_slice(text).data, 1, text->size, stdout);
    return kvctl_flush(k);
}

int kvctl_file_exit(int error)
{
    bool is_bad_path = error == ENOENT || error == ENOTDIR || error == EISDIR || error == EACCES || error == EPERM ||
                       error == EROFS || error == ELOOP || error == ENAMETOOLONG;
    return is_bad_path ? EXIT_USAGE : EXIT_INTERNAL;
}

int kvctl_fail(const struct kvctl *k, const struct kv_result *r)
{
    return kvctl_fail_at(k, "", r);
}

int kvctl_fail_at(const struct kvctl *k, const char *place, const struct kv_result *r)
{
    /* Nobody answered at all: perhaps this is not the cluster that was meant. */
    bool lost = r->node == 0 && (r->err == KV_UNAVAILABLE || r->err == KV_TIMEOUT || r->err == KV_AUTH ||
                                 r->err == KV_WRONG_CLUSTER);
    if (r->quorum.replicas != 0) receipt_report(k, r, NULL);
    char port[KV_TEXT_BYTES];
    bool was_connected = strstr(r->text, "cannot connect") == NULL && kvctl_exit(r->err, r->applied) != EXIT_AUTH;
    if (lost && was_connected && wrong_port_find(k->target.addresses, port, sizeof port))
        kvctl_say(k, "%s%s [addresses from %s]", place, port, k->target.source);
    else if (lost)
        kvctl_say(k, "%s%s [addresses from %s; tried: %s]", place, r->text, k->target.source, k->target.tried);
    else
        kvctl_say(k, "%s%s", place, r->text);
    return kvctl_exit(r->err, r->applied);
}

/* libkv tries a wrong port until the timeout. While no node has answered, nothing has been sent, so kvctl can end. */
static struct {
    struct env_timer timer;
    struct kvctl k; /* a copy, as of the first connection */
    bool has_started;
} port_check;

static void port_check_fire(struct env_timer *timer)
{
    (void)timer;
    const struct kvctl *k = &port_check.k;
    uint8_t cluster[HELLO_CLUSTER_BYTES];
    char text[KV_TEXT_BYTES];
    if (kv_client_cluster(kv_client_of(k->kv), cluster)) return;
    if (!wrong_port_is_everywhere(k->target.addresses, text, sizeof text)) return;
    kvctl_say(k, "%s [addresses from %s]", text, k->target.source);
    exit(EXIT_NO_QUORUM);
}

static void port_check_start(const struct kvctl *k)
{
    if (port_check.has_started) return;
    struct env *env = kv_client_env(kv_client_of(k->kv));
    port_check.has_started = true;
    port_check.k = *k;
    port_check.timer.fire = port_check_fire;
    env->ops->timer_start(env, &port_check.timer, KV_MS(PORT_CHECK_MS));
}

static void port_check_stop(const struct kvctl *k)
{
    if (k->kv == NULL || k->kv != port_check.k.kv) return;
    struct env *env = kv_client_env(kv_client_of(k->kv));
    env->ops->timer_stop(env, &port_check.timer);
    port_check.k.kv = NULL;
}

int kvctl_open(struct kvctl *k)
{
    char why[KV_TEXT_BYTES];
    if (k->kv != NULL) return EXIT_OK;
    struct kv_options o = {.addresses = k->target.addresses,
                           .server_keys = k->target.server_keys,
                           .key_file = k->target.key_file,
                           .keyspace = k->keyspace[0] != 0 ? k->keyspace : NULL,
                           .timeout_ms = k->timeout_ms,
                           .level = k->level,
                           .bounded_ms = k->bounded_ms};
    enum kv_err err = kv_open(&o, &k->kv, why);
    if (err == KV_OK) {
        port_check_start(k);
        return EXIT_OK;
    }
    bool key = err == KV_NOT_FOUND || err == KV_DENIED || err == KV_MALFORMED;
    if (err == KV_NOT_FOUND && k->target.key_is_guessed) {
        kvctl_say(k,
                  "no client key: none is given, and there is no %s; next: --key FILE or KVD_KEY, with client.key from "
                  "the first node's data directory or a key from kvctl user add --new-key; tried: %s",
                  k->target.key_file, k->target.tried);
        return EXIT_AUTH;
    }
    kvctl_say(k, "%s%s%s; tried: %s", key ? "client key " : "", why,
              key ? "; next: name the client's key with --key or KVD_KEY" : "", k->target.tried);
    return key ? EXIT_AUTH : err == KV_BAD_ARGUMENT ? EXIT_USAGE
                                                    : EXIT_INTERNAL;
}

uint64_t kvctl_now_ms(void)
{
    struct timespec t;
    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000 + (uint64_t)t.tv_nsec / 1000000u;
}

void kvctl_close(struct kvctl *k)
{
    port_check_stop(k);
    kv_close(k->kv);
    k->kv = NULL;
}

void kvctl_quote(struct kv_buf *out, struct kv_slice word)
{
    bool is_plain = word.size > 0;
    for (size_t i = 0; i < word.size; i++)
        is_plain = is_plain && (isalnum(word.data[i]) || memchr("_-.:/@+=", word.data[i], 8) != NULL);
    if (!is_plain) kv_buf_append_u8(out, '\'');
    for (size_t i = 0; i < word.size; i++) {
        if (word.data[i] == '\'') kv_buf_append_text(out, "'\\''");
        else kv_buf_append_u8(out, word.data[i]);
    }
    if (!is_plain) kv_buf_append_u8(out, '\'');
}

bool kvctl_value(const struct kvctl *k, const char *word, struct kv_buf *buf, struct kv_slice *out)
{
    if (strcmp(word, "-") != 0) {
        *out = kv_str(word);
        return true;
    }
    for (;;) {
        uint8_t *at = kv_buf_reserve(buf, 64 << 10);
        if (at == NULL) {
            kvctl_say(k, "out of memory");
            return false;
        }
        size_t got = fread(at, 1, 64 << 10, stdin);
        kv_buf_commit(buf, got);
        if (buf->size > STDIN_BYTES_MAX) {
            kvctl_say(k, "stdin holds more than %d bytes, the most that kvctl reads", STDIN_BYTES_MAX);
            return false;
        }
        if (got == 0) break;
    }
    if (ferror(stdin)) {
        kvctl_say(k, "stdin: %s", strerror(errno));
        return false;
    }
    *out = kv_buf_slice(buf);
    return true;
}
