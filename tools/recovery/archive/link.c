#include "tools/recovery/archive/link.h"
#include "server/commands/entry_rules.h"

#include <stdarg.h>
#include <stdio.h>

enum kv_err archive_fail(struct archive_link *l, enum kv_err err, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    (void)vsnprintf(l->why, sizeof l->why, format, args);
    va_end(args);
    return err;
}

enum kv_err archive_no_memory(struct archive_link *l)
{
    return archive_fail(l, KV_NO_MEMORY, "out of memory");
}

enum kv_err archive_bad_reply(struct archive_link *l)
{
    return archive_fail(l, KV_MALFORMED, "a node's reply does not parse");
}

enum kv_err archive_explain(struct archive_link *l, enum kv_err err, const char *before, const char *after)
{
    char why[ARCHIVE_WHY_BYTES / 2];
    (void)snprintf(why, sizeof why, "%.*s", (int)sizeof why - 1, l->why);
    return err == KV_CLOSED ? err : archive_fail(l, err, "%s: %s%s", before, why, after);
}

bool archive_is_transient(enum kv_err err)
{
    static const enum kv_err lasting[] = {KV_OK,      KV_AUTH,      KV_DENIED,    KV_VERSION,       KV_WRONG_CLUSTER,
                                          KV_CLOSED,  KV_CONDITION, KV_CONFLICT,  KV_MALFORMED,     KV_BAD_ARGUMENT,
                                          KV_CORRUPT, KV_TOO_BIG,   KV_NOT_FOUND, KV_CURSOR_EXPIRED};
    for (size_t i = 0; i < sizeof lasting / sizeof lasting[0]; i++)
        if (err == lasting[i]) return false;
    return true;
}

bool archive_is_damage(enum kv_err err)
{
    return err == KV_CORRUPT || err == KV_NOT_FOUND || err == KV_AUTH || err == KV_TOO_BIG;
}

void archive_store_begin(struct archive_link *l, enum archive_store_call call, const char *name)
{
    if (l->store->begin != NULL) l->store->begin(l->context, call, name);
}

enum kv_err archive_remove(struct archive_link *l, const char *name)
{
    enum kv_err err = l->refuses_deletions ? KV_OK : l->store->remove(l->context, name);
    l->refuses_deletions |= err == KV_DENIED;
    return err == KV_DENIED ? KV_OK : err;
}

/* A node's own trouble is no reason to give up, whatever it calls it. */
static void call_done(struct kv_call *call)
{
    struct archive_call *c = container_of(call, struct archive_call, call);
    enum kv_err err = call->result.err;
    c->is_open = false;
    c->err = err == KV_CLOSED || err == KV_CORRUPT ? KV_UNAVAILABLE : err;
    kv_buf_clear(&c->reply);
    if (err == KV_OK) kv_buf_append_slice(&c->reply, call->result.value);
    if (c->reply.failed) c->err = archive_no_memory(c->link);
    else if (err != KV_OK) (void)archive_fail(c->link, err, "%s", call->result.text);
}

enum kv_err archive_calls_run(struct archive_link *l, struct archive_call *calls, uint32_t count)
{
    struct archive_call *end = calls + count;
    for (struct archive_call *c = calls; c < end; c++) {
        c->call = (struct kv_call){
            .op = c->op, .args = c->args, .arg_count = c->arg_count, .timeout_ms = c->timeout_ms, .done = call_done};
        if (l->timeout_ms_max != 0 && c->timeout_ms > l->timeout_ms_max) c->call.timeout_ms = l->timeout_ms_max;
        c->link = l;
        c->is_open = !c->own.failed;
        if (c->is_open) kv_client_call(l->client, &c->call);
        else c->err = archive_no_memory(l);
    }
    bool goes_on = true;
    for (struct archive_call *c = calls; c < end; c++) {
        while (c->is_open && goes_on) goes_on = l->turn(l->context);
        if (!c->is_open) continue;
        kv_client_cancel(l->client, &c->call);
        c->err = KV_CLOSED;
    }
    return goes_on ? KV_OK : archive_fail(l, KV_CLOSED, "interrupted");
}

enum kv_err archive_call_run(struct archive_link *l, struct archive_call *call)
{
    enum { RETRY_MS = 100 };
    for (uint64_t until_ms = archive_now_ms(l) + call->patience_ms;;) {
        enum kv_err err = archive_calls_run(l, call, 1);
        if (err != KV_OK) return err;
        if (!archive_is_transient(call->err) || archive_now_ms(l) >= until_ms) return call->err;
        if ((err = archive_pause(l, RETRY_MS)) != KV_OK) return err;
    }
}

void archive_call_free(struct archive_call *call)
{
    kv_buf_free(&call->own);
    kv_buf_free(&call->reply);
}

struct pause {
    struct env_timer timer;
    bool is_over;
};

static void pause_ended(struct env_timer *timer)
{
    container_of(timer, struct pause, timer)->is_over = true;
}

enum kv_err archive_pause(struct archive_link *l, uint32_t ms)
{
    struct env *env = kv_client_env(l->client);
    struct pause p = {.timer.fire = pause_ended};
    bool goes_on = true;
    env->ops->timer_start(env, &p.timer, KV_MS(ms));
    while (!p.is_over && goes_on) goes_on = l->turn(l->context);
    env->ops->timer_stop(env, &p.timer);
    return goes_on ? KV_OK : archive_fail(l, KV_CLOSED, "interrupted");
}

uint64_t archive_now_ms(struct archive_link *l)
{
    return env_now_ns(kv_client_env(l->client)) / KV_MS(1);
}

enum kv_err archive_note_swap(struct archive_link *l, const char *name, struct kv_slice old,
                              const struct kv_slice *wanted, struct kv_buf *current)
{
    struct kv_key key;
    archive_note_key(name, &key);
    struct archive_call c = {.op = KV_OP_ARCHIVENOTE, .args = {kv_key_slice(&key), old}, .arg_count = 1};
    if (wanted != NULL) c.args[2] = *wanted;
    if (wanted != NULL) c.arg_count = 3;
    enum kv_err err = archive_call_run(l, &c);
    if (err == KV_OK) {
        kv_buf_free(current);
        *current = c.reply;
        c.reply = (struct kv_buf){0};
    }
    archive_call_free(&c);
    return err;
}

enum kv_err archive_map_refresh(struct archive_link *l)
{
    struct archive_call c = {.op = KV_OP_KVMAP};
    enum kv_err err = archive_call_run(l, &c);
    archive_call_free(&c);
    return err;
}

bool archive_swaps_names(const struct archive_link *l)
{
    const struct kv_map_info *map = kv_client_map(l->client);
    return map != nullptr && map->feature_level >= ENTRY_SWAPPED_NAMES;
}

static enum kv_err keyspaces_list(struct archive_link *l, bool has_hidden, struct kv_arena *arena,
                                  struct kv_keyspace **list, uint32_t *count)
{
    struct archive_call c = {.op = KV_OP_KSLIST, .args = {kv_str("HIDDEN")}, .arg_count = has_hidden};
    enum kv_err err = archive_call_run(l, &c);
    if (err == KV_OK &&
        kv_keyspace_list_decode(kv_arena_copy(arena, kv_buf_slice(&c.reply)), arena, list, count) != KV_OK)
        err = archive_fail(l, KV_MALFORMED, "the list of keyspaces does not parse");
    archive_call_free(&c);
    return err;
}

enum kv_err archive_keyspaces_read(struct archive_link *l, struct kv_arena *arena, struct kv_keyspace **list,
                                   uint32_t *count)
{
    return keyspaces_list(l, false, arena, list, count);
}

/* The map may be from before the upgrade was finalized. Only a node of 0.5.0 refuses the argument. */
enum kv_err archive_keyspaces_read_all(struct archive_link *l, struct kv_arena *arena, struct kv_keyspace **list,
                                       uint32_t *count)
{
    enum kv_err err = keyspaces_list(l, true, arena, list, count);
    return err == KV_BAD_ARGUMENT && !archive_swaps_names(l) ? keyspaces_list(l, false, arena, list, count) : err;
}

struct kv_keyspace *archive_keyspace_named(struct kv_keyspace *list, uint32_t count, struct kv_slice name)
{
    for (uint32_t i = 0; i < count; i++)
        if (kv_slice_eq(list[i].name, name)) return &list[i];
    return nullptr;
}
