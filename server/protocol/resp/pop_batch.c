#include "server/protocol/resp/pop_batch.h"

#include <assert.h>

#include "server/commands/dedup.h"
#include "server/protocol/gateway/blocking_probe.h"
#include "server/protocol/gateway/traffic.h"

/* The size of the elements is only estimated, so a batch aims at a quarter of what a dedup record holds. */
enum { BATCH_BYTES = DEDUP_LONG_REPLY_BYTES / 4 };

/* Rate limits and tracking see requests, so under them each pop is a request of its own. */
uint32_t pop_batch_count_copies(struct gate *g, struct kv_slice input, size_t size)
{
    const struct resp_conn *c = resp_conn(g);
    assert(size > 0 && size <= input.size);
    if (c->pop_batch.reply_bytes == 0 || g->caller.limit_count > 0 || c->listener != NULL) return 0;
    size_t pop_bytes = size > c->pop_batch.reply_bytes ? size : c->pop_batch.reply_bytes;
    size_t count = 1;
    while (count < BLOCKING_BATCH_MAX && (count + 1) * pop_bytes <= BATCH_BYTES && (count + 1) * size <= input.size &&
           memcmp(input.data, input.data + count * size, size) == 0)
        count++;
    return (uint32_t)count - 1;
}

void pop_batch_note_reply(struct resp_conn *c, size_t size)
{
    c->pop_batch.reply_bytes -= c->pop_batch.reply_bytes / 64;
    if (c->pop_batch.reply_bytes < size) c->pop_batch.reply_bytes = size;
}

void pop_batch_back_off(struct resp_conn *c)
{
    pop_batch_note_reply(c, BATCH_BYTES);
}

struct kv_slice pop_batch_next_reply(struct kv_slice *replies)
{
    struct kv_slice start = *replies;
    struct resp_value v;
    for (int64_t left = 1; left > 0 && resp_next(replies, SIZE_MAX, &v) == KV_OK; left--)
        if (v.type == RESP_ARRAY && !v.is_null) left += v.number;
    return kv_slice(start.data, start.size - replies->size);
}

void pop_batch_answer(struct gate *g, struct kv_slice reply)
{
    struct resp_conn *c = resp_conn(g);
    uint64_t id;
    assert(c->head == c->tail);
    if (resp_slot_open(c, true, &id) != KV_OK) {
        g->closing = true;
        return;
    }
    resp_slot_answer(g, id, reply);
    c->pop_batch.answered++;
}

void pop_batch_skip(struct gate *g, struct kv_slice name)
{
    struct resp_conn *c = resp_conn(g);
    enum kv_op op = kv_op_find(name);
    assert(c->pop_batch.answered > 0 && kv_op_has(op, KV_CMD_BLOCKS));
    c->pop_batch.answered--;
    g->commands++;
    g->services->traffic->commands[op].calls++;
}
