#include "server/commands/txn/txn_sequence.h"

#include "client/base/endian.h"
#include "client/wire/resp.h"
#include "server/commands/entry_rules.h"

enum { MESSAGES_MARK = '|', HEAD_BYTES = 5 }; /* no reply begins with that byte */

static bool keeps_whole_reply(const struct txn_plan *p, const struct txn_result *result)
{
    return p->must_keep_reply && result->effects.first != nullptr;
}

/* The record and the effects on its key travel in one log entry, which also has room for the script's messages. */
bool txn_sequence_fits(struct dedup_id id, const struct txn_plan *p, const struct txn_result *result)
{
    if (!keeps_whole_reply(p, result) || result->value.size <= DEDUP_LONG_REPLY_BYTES) return true;
    return result->effects.size_bytes + dedup_record_bytes(id, result->value.size) <= KV_TXN_BYTES_MAX;
}

void txn_sequence_record(struct exec *x, struct dedup_id id, const struct txn_plan *p, const struct txn_result *result)
{
    struct kv_reply reply = result->reply;
    struct kv_slice messages = p->scripts != NULL ? kv_buf_slice(&p->scripts->messages) : kv_slice(NULL, 0);
    size_t kept_bytes = keeps_whole_reply(p, result) ? DEDUP_WHOLE_REPLY_BYTES : DEDUP_LONG_REPLY_BYTES;
    reply.value = kv_buf_slice(&result->value);
    if (messages.size == 0 || reply.err != KV_OK || !entry_has(x, ENTRY_RECORDED_MESSAGES)) {
        dedup_record(x, id, &reply, kept_bytes);
        return;
    }
    if (messages.size > DEDUP_LONG_REPLY_BYTES) messages.size = 0;
    uint8_t head[HEAD_BYTES] = {MESSAGES_MARK};
    le32_put(head + 1, (uint32_t)messages.size);
    struct kv_buf both = {0};
    kv_buf_append(&both, head, sizeof head);
    kv_buf_append_slice(&both, messages);
    if (reply.value.size <= kept_bytes) kv_buf_append_slice(&both, reply.value);
    reply.value = kv_buf_slice(&both);
    if (both.failed) x->failed = KV_NO_MEMORY;
    else dedup_record(x, id, &reply, both.size);
    kv_buf_free(&both);
}

bool txn_sequence_find(struct exec *x, struct dedup_id id, const struct txn_plan *p, struct txn_result *result)
{
    assert(x->reply == &result->value && result->value.size == 0);
    if (!dedup_find(x, id, &result->reply)) return false;
    struct kv_slice all = kv_buf_slice(&result->value);
    if (all.size < HEAD_BYTES || all.data[0] != MESSAGES_MARK) return true;
    size_t size = le32_get(all.data + 1);
    if (size > all.size - HEAD_BYTES) size = all.size - HEAD_BYTES;
    if (p->scripts != NULL) {
        struct kv_buf *messages = &p->scripts->messages;
        resp_put_integer(messages, size > 0 ? TXN_MESSAGES_RECORDED : TXN_MESSAGES_LOST);
        resp_put_bulk(messages, kv_str(""));
        resp_put_bulk(messages, kv_str(""));
        kv_buf_append(messages, all.data + HEAD_BYTES, size);
        if (messages->failed) x->failed = KV_NO_MEMORY;
    }
    kv_buf_consume(&result->value, HEAD_BYTES + size);
    if (result->value.size == 0) result->reply.detail = kv_str("done before; the reply was too long to keep");
    return true;
}
