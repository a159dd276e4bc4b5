#include "client/kv_watch.h"

#include <stdio.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "client/kv_client.h"
#include "client/wire/resp.h"

enum { POLL_MS = 1000 }; /* a longer wait is several polls, so that a node that went silent is noticed */

struct kv_watch {
    struct kv *kv;
    struct kv_batch batch;
    struct kv_buf prefix, text;
    bool no_values;
};

/* ---- batches ---- */

static bool value_next(struct kv_slice *in, enum resp_type type, struct resp_value *out)
{
    return resp_next(in, SIZE_MAX, out) == KV_OK && out->type == type && !out->is_null;
}

enum kv_err kv_batch_take(struct kv_batch *batch, struct kv_slice reply)
{
    struct resp_value head, cursor, caught_up;
    batch->unread = batch->final_cursor = kv_slice(NULL, 0);
    kv_buf_clear(&batch->reply);
    kv_buf_append_slice(&batch->reply, reply);
    if (batch->reply.failed) return KV_NO_MEMORY;
    struct kv_slice in = kv_buf_slice(&batch->reply);
    if (!value_next(&in, RESP_ARRAY, &head) || !value_next(&in, RESP_BULK, &cursor) ||
        !value_next(&in, RESP_INTEGER, &caught_up) || cursor.text.size == 0)
        return KV_MALFORMED;
    batch->unread = in;
    batch->final_cursor = cursor.text;
    batch->has_caught_up = caught_up.number != 0;
    return KV_OK;
}

enum kv_err kv_batch_next(struct kv_batch *batch, struct kv_event *event)
{
    if (batch->unread.size > 0) {
        struct resp_value span, offset, bytes;
        struct kv_slice in = batch->unread;
        if (!value_next(&in, RESP_INTEGER, &span) || !value_next(&in, RESP_INTEGER, &offset) ||
            !value_next(&in, RESP_BULK, &bytes) || (uint64_t)span.number >= batch->cursor.count ||
            !kv_event_decode(bytes.text, batch->cursor.kind, event))
            return KV_MALFORMED;
        batch->unread = in;
        batch->cursor.spans[span.number].offset = (uint64_t)offset.number;
        return KV_OK;
    }
    if (batch->final_cursor.size > 0) {
        struct kv_cursor next;
        enum kv_err err = kv_cursor_decode(batch->final_cursor, &next);
        if (err != KV_OK) return err;
        kv_cursor_free(&batch->cursor);
        batch->cursor = next;
        batch->final_cursor.size = 0;
    }
    return KV_NOT_FOUND;
}

void kv_batch_free(struct kv_batch *batch)
{
    kv_cursor_free(&batch->cursor);
    kv_buf_free(&batch->reply);
    *batch = (struct kv_batch){0};
}

/* ---- watches ---- */

static enum kv_err fail(struct kv_result *out, enum kv_err err, const char *text)
{
    (void)snprintf(out->text, sizeof out->text, "%s", err == KV_NO_MEMORY ? kv_err_text(err) : text);
    out->err = err;
    return err;
}

const char *kv_watch_cursor(struct kv_watch *watch)
{
    kv_buf_clear(&watch->text);
    if (watch->batch.cursor.count > 0) kv_cursor_encode(&watch->batch.cursor, &watch->text);
    kv_buf_append_u8(&watch->text, 0);
    return watch->text.failed ? NULL : (const char *)watch->text.data;
}

bool kv_watch_has_caught_up(const struct kv_watch *watch)
{
    return watch->batch.has_caught_up && watch->batch.unread.size == 0;
}

enum kv_key_kind kv_watch_kind(const struct kv_watch *watch)
{
    return watch->batch.cursor.kind;
}

static enum kv_err poll_once(struct kv_watch *watch, uint64_t wait_ms, int flags, struct kv_result *out)
{
    char wait_text[21], flags_text[21];
    const char *cursor = kv_watch_cursor(watch);
    if (cursor == NULL) return fail(out, KV_NO_MEMORY, "");
    if (watch->no_values) flags |= KV_WATCH_NO_VALUES;
    struct kv_slice args[4] = {kv_str(cursor), kv_buf_slice(&watch->prefix),
                               kv_slice(wait_text, kv_format_i64((int64_t)wait_ms, wait_text)),
                               kv_slice(flags_text, kv_format_i64(flags, flags_text))};
    if (kv_command(watch->kv, KV_OP_KVWATCH, args, 4, out) != KV_OK) return out->err;
    enum kv_err err = kv_batch_take(&watch->batch, out->value);
    return err == KV_OK ? KV_OK : fail(out, err, "the node's answer does not parse");
}

static enum kv_err begin(struct kv_watch *watch, struct kv_slice cursor, struct kv_result *out)
{
    struct kv_event none;
    if (watch->prefix.failed) return fail(out, KV_NO_MEMORY, "");
    if (cursor.size > 0) {
        enum kv_err err = kv_cursor_decode(cursor, &watch->batch.cursor);
        return err == KV_OK ? KV_OK : fail(out, err == KV_MALFORMED ? KV_BAD_ARGUMENT : err, "the cursor is damaged");
    }
    if (poll_once(watch, POLL_MS, 0, out) != KV_OK) return out->err;
    enum kv_err err = kv_batch_next(&watch->batch, &none);
    return err == KV_NOT_FOUND ? KV_OK : fail(out, err, "the node's cursor does not parse");
}

enum kv_err kv_watch_open(struct kv *kv, const struct kv_watch_options *o, struct kv_watch **watch,
                          struct kv_result *out)
{
    memset(out, 0, sizeof *out);
    struct kv_watch *made = malloc(sizeof *made);
    if (made == NULL) return fail(out, KV_NO_MEMORY, "");
    *made = (struct kv_watch){.kv = kv, .no_values = o->no_values};
    kv_buf_append_slice(&made->prefix, o->prefix);
    if (begin(made, o->cursor, out) == KV_OK) *watch = made;
    else kv_watch_close(made);
    return out->err;
}

enum kv_err kv_watch_next(struct kv_watch *watch, uint32_t wait_ms, struct kv_event *event, struct kv_result *out)
{
    struct env *env = kv_client_env(kv_client_of(watch->kv));
    uint64_t until_ns = env_now_ns(env) + KV_MS(wait_ms != 0 ? wait_ms : KV_TIMEOUT_MS_DEFAULT);
    out->err = KV_OK;
    out->text[0] = 0;
    for (bool has_polled = false;; has_polled = true) {
        enum kv_err err = kv_batch_next(&watch->batch, event);
        if (err == KV_OK) return KV_OK;
        if (err != KV_NOT_FOUND) return fail(out, err, "an event does not parse");
        uint64_t now_ns = env_now_ns(env), left_ms = now_ns < until_ns ? (until_ns - now_ns) / KV_MS(1) : 0;
        if (has_polled && (wait_ms == 0 ? watch->batch.has_caught_up : left_ms == 0))
            return fail(out, KV_NOT_FOUND, "no event");
        if (has_polled && left_ms == 0)
            return fail(out, KV_TIMEOUT, "not every partition answered; next: kvctl status");
        if (poll_once(watch, left_ms < POLL_MS ? left_ms : POLL_MS, wait_ms == 0 ? KV_WATCH_CATCH_UP : 0, out) != KV_OK)
            return out->err;
    }
}

void kv_watch_close(struct kv_watch *watch)
{
    if (watch == NULL) return;
    kv_batch_free(&watch->batch);
    kv_buf_free(&watch->prefix);
    kv_buf_free(&watch->text);
    free(watch);
}
