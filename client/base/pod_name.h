#ifndef KV_POD_NAME_H
#define KV_POD_NAME_H
#include "client/base/slice.h"

/* The host name of a StatefulSet's pod: SET-ORDINAL, then the domain with its leading dot, if any. */
struct pod_name {
    struct kv_slice set, domain; /* borrowed from the host name */
    uint32_t ordinal;
};
[[nodiscard]] bool pod_name_parse(struct kv_slice host, struct pod_name *out);
#endif
