#include "server/txn/batch/message.h"

#include "client/base/endian.h"

enum { FLAG_SOLE = 1, FLAG_AUDIENCE = 2, ANSWER_HEADER_BYTES = 1 + 1 + 4 };

void batch_header_put(const struct batch_header *h, uint8_t out[BATCH_HEADER_BYTES])
{
    le16_put(out, (uint16_t)h->op);
    out[2] = (h->is_sole ? FLAG_SOLE : 0) | (h->has_audience ? FLAG_AUDIENCE : 0);
    le64_put(out + 3, h->token);
    le64_put(out + 11, h->after);
}

bool batch_header_parse(struct kv_slice bytes, struct batch_header *out)
{
    if (bytes.size < BATCH_HEADER_BYTES) return false;
    *out =
        (struct batch_header){.op = (enum kv_op)le16_get(bytes.data),
                              .is_sole = (bytes.data[2] & FLAG_SOLE) != 0,
                              .token = le64_get(bytes.data + 3),
                              .after = le64_get(bytes.data + 11),
                              .has_audience = (bytes.data[2] & FLAG_AUDIENCE) != 0,
                              .audience = kv_slice(bytes.data + BATCH_HEADER_BYTES, bytes.size - BATCH_HEADER_BYTES)};
    return kv_op_route(out->op) == KV_CMD_ROUTE_TXN;
}

void batch_answer_put(const struct batch_answer *a, struct kv_buf *out)
{
    uint8_t header[ANSWER_HEADER_BYTES] = {(uint8_t)a->verdict, (uint8_t)a->err};
    le32_put(header + 2, (uint32_t)a->messages.size);
    kv_buf_append(out, header, sizeof header);
    kv_buf_append_slice(out, a->messages);
    kv_buf_append_slice(out, a->value);
}

bool batch_answer_parse(struct kv_slice bytes, struct batch_answer *out)
{
    if (bytes.size < ANSWER_HEADER_BYTES || bytes.data[0] > BATCH_GIVEN_UP) return false;
    const uint8_t *rest = bytes.data + ANSWER_HEADER_BYTES;
    size_t rest_bytes = bytes.size - ANSWER_HEADER_BYTES, message_bytes = le32_get(bytes.data + 2);
    if (message_bytes > rest_bytes) return false;
    *out = (struct batch_answer){.verdict = (enum batch_verdict)bytes.data[0],
                                 .err = (enum kv_err)bytes.data[1],
                                 .messages = kv_slice(rest, message_bytes),
                                 .value = kv_slice(rest + message_bytes, rest_bytes - message_bytes)};
    return true;
}
