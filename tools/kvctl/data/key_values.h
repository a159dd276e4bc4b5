#ifndef KVCTL_KEY_VALUES_H
#define KVCTL_KEY_VALUES_H
#include "client/base/buf.h"
#include "client/kv_quorum.h"

/* All siblings or members of an AP key, also if they are more than one reply can hold. */
struct key_values {              /* begins zeroed */
    struct kv_siblings siblings; /* valid until key_values_free() */
    struct kv_buf reply;         /* what that points into */
    struct kv_buf deadlines;     /* uint64_t each */
};

/* As kv_get_siblings(). KV_CONFLICT: the key kept changing between the pages. */
enum kv_err key_values_read(struct kv *kv, struct kv_slice key, struct key_values *out, struct kv_result *r);
uint64_t key_values_deadline(const struct key_values *v, uint32_t index);
void key_values_free(struct key_values *v);
#endif
