#include "client/kv_quorum.h"

#include <stdio.h>

#include "client/kv_client.h"
#include "client/kv_txn_impl.h"
#include "client/wire/resp.h"

static bool bulk_next(struct kv_slice *in, struct kv_slice *out)
{
    struct resp_value v;
    if (in->size == 0 || resp_next(in, SIZE_MAX, &v) != KV_OK || v.type != RESP_BULK || v.is_null) return false;
    *out = v.text;
    return true;
}

enum kv_err kv_siblings_parse(struct kv_slice reply, struct kv_siblings *out)
{
    struct resp_value head;
    struct kv_siblings s = {0};
    if (resp_next(&reply, SIZE_MAX, &head) != KV_OK || head.type != RESP_ARRAY || !bulk_next(&reply, &s.context))
        return KV_MALFORMED;
    s.unread = reply;
    for (struct kv_slice value; bulk_next(&reply, &value);) s.count++;
    if (s.count != head.number - 1) return KV_MALFORMED;
    *out = s;
    return KV_OK;
}

bool kv_siblings_next(struct kv_siblings *siblings, struct kv_slice *value)
{
    return bulk_next(&siblings->unread, value);
}

enum kv_err kv_get_siblings(struct kv *kv, struct kv_slice key, struct kv_siblings *siblings, struct kv_result *out)
{
    *siblings = (struct kv_siblings){0};
    if (kv_command(kv, KV_OP_KVSIBLINGS, &key, 1, out) != KV_OK) return out->err;
    out->err = kv_siblings_parse(out->value, siblings);
    if (out->err != KV_OK) snprintf(out->text, sizeof out->text, "node %u sent siblings that do not parse", out->node);
    return out->err;
}

enum kv_err kv_resolve(struct kv *kv, struct kv_slice key, struct kv_slice value, struct kv_slice context,
                       uint64_t ttl_ms, struct kv_result *out)
{
    char text[KV_LIFETIME_BYTES];
    struct kv_slice args[] = {key, value, kv_lifetime_argument(ttl_ms, text), context};
    return kv_command(kv, KV_OP_KVRESOLVE, args, 4, out);
}

enum kv_err kv_retract(struct kv *kv, struct kv_slice key, struct kv_slice context, struct kv_result *out)
{
    struct kv_slice args[] = {key, context};
    return kv_command(kv, KV_OP_KVRETRACT, args, 2, out);
}
