#ifndef KV_MESSAGE_CLOCK_H
#define KV_MESSAGE_CLOCK_H
#include "client/wire/message.h"

/* The archive clock that requests and replies carry between nodes (server/core/archive_clock.h). It is no member of
 * their structs, whose sizes are part of libkv's ABI. */

/* Adds it to the request or reply that `frame` holds. */
void kv_frame_add_clock(struct kv_buf *frame, uint64_t clock);
/* The decoders of message.h, which also set *clock: 0 if the message has none. */
enum kv_err kv_request_decode_clock(struct kv_slice bytes, struct kv_arena *arena, struct kv_request *out,
                                    uint64_t *clock);
enum kv_err kv_reply_decode_clock(struct kv_slice bytes, struct kv_arena *arena, struct kv_reply *out, uint64_t *clock);
#endif
