#include "tools/kvctl/data/key_values.h"

#include <assert.h>
#include <stdio.h>

#include "client/base/text.h"
#include "client/wire/resp.h"

enum { TRIES_MAX = 5 };

static enum kv_err fail(struct kv_result *r, enum kv_err err, const char *text)
{
    *r = (struct kv_result){.err = err, .applied = KV_APPLIED_NO};
    (void)snprintf(r->text, sizeof r->text, "%s", text);
    return err;
}

static bool take(struct kv_slice *in, enum resp_type type, struct resp_value *out)
{
    return resp_next(in, SIZE_MAX, out) == KV_OK && out->type == type;
}

static void values_begin(struct key_values *v, struct kv_slice context)
{
    kv_buf_clear(&v->reply);
    kv_buf_clear(&v->deadlines);
    kv_buf_append_slice(&v->reply, context);
    v->siblings = (struct kv_siblings){.context.size = context.size};
}

static void value_add(struct key_values *v, struct kv_slice value, uint64_t expire_ms)
{
    resp_put_bulk(&v->reply, value);
    kv_buf_append(&v->deadlines, &expire_ms, sizeof expire_ms);
    v->siblings.count++;
}

static enum kv_err pages_read(struct kv *kv, struct kv_slice key, struct key_values *v, struct kv_result *r)
{
    int64_t first_digest = 0;
    struct resp_value count;
    v->siblings.count = 0;
    do {
        char index[21];
        const struct kv_slice args[] = {key, kv_slice(index, kv_format_i64(v->siblings.count, index))};
        if (kv_command(kv, KV_OP_KVSIBLINGS, args, 2, r) != KV_OK) return r->err;
        struct kv_slice page = r->value;
        struct resp_value head, context, digest, value, deadline;
        uint32_t before = v->siblings.count;
        bool parses = take(&page, RESP_ARRAY, &head) && take(&page, RESP_BULK, &context) &&
                      take(&page, RESP_INTEGER, &count) && take(&page, RESP_INTEGER, &digest);
        if (parses && before == 0) {
            first_digest = digest.number;
            values_begin(v, context.text);
        }
        if (parses && digest.number != first_digest)
            return fail(r, KV_CONFLICT,
                        "it is too large for one read and changed meanwhile; next: --read-quorum all, stop its "
                        "writers, or use backup");
        while (parses && page.size > 0) {
            parses = take(&page, RESP_BULK, &value) && take(&page, RESP_INTEGER, &deadline);
            if (parses) value_add(v, value.text, (uint64_t)deadline.number);
        }
        if (!parses || v->siblings.count > count.number || (v->siblings.count == before && before < count.number))
            return fail(r, KV_MALFORMED, "the node sent siblings that do not parse");
    } while (v->siblings.count < count.number);
    return KV_OK;
}

enum kv_err key_values_read(struct kv *kv, struct kv_slice key, struct key_values *out, struct kv_result *r)
{
    enum kv_err err = KV_CONFLICT;
    for (int tries = 0; err == KV_CONFLICT && tries < TRIES_MAX; tries++) err = pages_read(kv, key, out, r);
    if (err != KV_OK) return err;
    if (out->reply.failed || out->deadlines.failed) return fail(r, KV_NO_MEMORY, "out of memory");
    struct kv_slice all = kv_buf_slice(&out->reply);
    size_t context_size = out->siblings.context.size;
    out->siblings.context.data = all.data;
    out->siblings.unread = kv_slice(all.data + context_size, all.size - context_size);
    return KV_OK;
}

uint64_t key_values_deadline(const struct key_values *v, uint32_t index)
{
    uint64_t expire_ms;
    assert(index < v->siblings.count && v->deadlines.data != NULL);
    memcpy(&expire_ms, v->deadlines.data + index * sizeof expire_ms, sizeof expire_ms);
    return expire_ms;
}

void key_values_free(struct key_values *v)
{
    kv_buf_free(&v->reply);
    kv_buf_free(&v->deadlines);
}
