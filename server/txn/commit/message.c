#include "server/txn/commit/message.h"

#include "client/base/endian.h"
#include "server/commands/txn/txn_plan.h"

enum { FLAG_SOLE = 1, FLAG_AUDIENCE = 2, FLAG_ACROSS = 8, FLAG_PATIENT = 16, FLAG_PIPELINED = 64, FLAG_LOGGED = 128 };
enum { ANSWER_DECLARED = 0x80 };
enum { ANSWER_HEADER_BYTES = 1 + 1 + 4 };

void txn_run_header_put(const struct txn_run_header *h, uint8_t out[TXN_RUN_HEADER_BYTES])
{
    le16_put(out, (uint16_t)h->op);
    out[2] = (h->is_sole ? FLAG_SOLE : 0) | (h->has_audience ? FLAG_AUDIENCE : 0) | (h->is_across ? FLAG_ACROSS : 0) |
             (h->is_patient ? FLAG_PATIENT : 0) | (h->is_pipelined ? FLAG_PIPELINED : 0) |
             (h->is_logged ? FLAG_LOGGED : 0);
    le64_put(out + 3, h->ticket);
    le64_put(out + 11, h->access_version);
}

bool txn_run_header_parse(struct kv_slice bytes, struct txn_run_header *out)
{
    if (bytes.size < TXN_RUN_HEADER_BYTES) return false;
    uint8_t flags = bytes.data[2];
    *out = (struct txn_run_header){.op = (enum kv_op)le16_get(bytes.data),
                                   .is_sole = (flags & FLAG_SOLE) != 0,
                                   .has_audience = (flags & FLAG_AUDIENCE) != 0,
                                   .audience = {bytes.data + TXN_RUN_HEADER_BYTES, bytes.size - TXN_RUN_HEADER_BYTES},
                                   .is_across = (flags & FLAG_ACROSS) != 0,
                                   .is_patient = (flags & FLAG_PATIENT) != 0,
                                   .is_pipelined = (flags & FLAG_PIPELINED) != 0,
                                   .is_logged = (flags & FLAG_LOGGED) != 0,
                                   .ticket = le64_get(bytes.data + 3),
                                   .access_version = le64_get(bytes.data + 11)};
    return kv_op_route(out->op) == KV_CMD_ROUTE_TXN || txn_allows(out->op);
}

void txn_run_answer_put(const struct txn_run_answer *a, struct kv_buf *out)
{
    uint8_t header[ANSWER_HEADER_BYTES] = {(uint8_t)a->verdict, (uint8_t)a->err};
    if (a->kept_to_declared) header[0] |= ANSWER_DECLARED;
    le32_put(header + 2, (uint32_t)a->messages.size);
    kv_buf_append(out, header, sizeof header);
    kv_buf_append_slice(out, a->messages);
    kv_buf_append_slice(out, a->value);
}

bool txn_run_answer_parse(struct kv_slice bytes, struct txn_run_answer *out)
{
    if (bytes.size < ANSWER_HEADER_BYTES || (bytes.data[0] & ~ANSWER_DECLARED) > TXN_GIVEN_UP) return false;
    const uint8_t *rest = bytes.data + ANSWER_HEADER_BYTES;
    size_t rest_bytes = bytes.size - ANSWER_HEADER_BYTES, message_bytes = le32_get(bytes.data + 2);
    if (message_bytes > rest_bytes) return false;
    *out = (struct txn_run_answer){.verdict = (enum txn_verdict)(bytes.data[0] & ~ANSWER_DECLARED),
                                   .kept_to_declared = (bytes.data[0] & ANSWER_DECLARED) != 0,
                                   .err = (enum kv_err)bytes.data[1],
                                   .messages = kv_slice(rest, message_bytes),
                                   .value = kv_slice(rest + message_bytes, rest_bytes - message_bytes)};
    return true;
}
