#ifndef KV_MESSAGE_IMPL_H
#define KV_MESSAGE_IMPL_H
#include "client/base/proto.h"
#include "client/wire/message.h"
#include "kv.pb-c.h"

/* What the files behind message.h share. Not installed, since it shows the generated protobuf code. */

/* The message lives in `arena`. NULL sets *err: KV_TOO_BIG for over `fields_max` top-level fields, or an error of
 * kv_proto_unpack(). */
ProtobufCMessage *message_unpack(const ProtobufCMessageDescriptor *descriptor, struct kv_slice bytes, size_t fields_max,
                                 struct kv_arena *arena, enum kv_err *err);
/* Appends to `out`. `kind`: the frame's first byte; -1: none. */
void message_pack(const ProtobufCMessage *m, int kind, struct kv_buf *out);

/* Both results live in `arena` and borrow the bytes of their source. */
Kv__Wire__Keyspace *message_from_keyspace(const struct kv_keyspace *k, struct kv_arena *arena); /* NULL: no memory */
/* KV_MALFORMED, KV_TOO_BIG; KV_CONFLICT if a label occurs twice. */
enum kv_err message_to_keyspace(const Kv__Wire__Keyspace *m, struct kv_arena *arena, struct kv_keyspace *out);
#endif
