#include "server/commands/txn/txn_sequence.h"

#include "client/base/endian.h"
#include "client/wire/resp.h"
#include "server/commands/entry_rules.h"

enum { MESSAGES_MARK = '|', HEAD_BYTES = 5 }; /* no reply begins with that byte */

void txn_sequence_record(struct exec *x, struct dedup_id id, const struct txn_plan *p, const struct txn_result *result)
{
    struct kv_reply reply = result->reply;
    struct kv_slice messages = p->scripts != NULL ? kv_buf_slice(&p->scripts->messages) : kv_slice(NULL, 0);
    reply.value = kv_buf_slice(&result->value);
    if (messages.size == 0 || reply.err != KV_OK || !entry_has(x, ENTRY_RECORDED_MESSAGES)) {
        dedup_record(x, id, &reply, DEDUP_LONG_REPLY_BYTES);
        return;
    }
    if (messages.size > DEDUP_LONG_REPLY_BYTES) messages.size = 0;
    uint8_t head[HEAD_BYTES] = {MESSAGES_MARK};
    le32_put(head + 1, (uint32_t)messages.size);
    struct kv_buf both = {0};
    kv_buf_append(&both, head, sizeof head);
    kv_buf_append_slice(&both, messages);
    if (reply.value.size <= DEDUP_LONG_REPLY_BYTES) kv_buf_append_slice(&both, reply.value);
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
