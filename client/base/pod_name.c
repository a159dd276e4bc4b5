#include "client/base/pod_name.h"

#include <string.h>

#include "client/base/text.h"

bool pod_name_parse(struct kv_slice host, struct pod_name *out)
{
    if (host.size == 0) return false;
    const uint8_t *end = host.data + host.size, *dot = memchr(host.data, '.', host.size);
    if (dot == nullptr) dot = end;
    const uint8_t *dash = memrchr(host.data, '-', (size_t)(dot - host.data));
    uint64_t ordinal;
    if (dash == nullptr || dash == host.data) return false;
    if (!kv_parse_u64(kv_slice(dash + 1, (size_t)(dot - dash - 1)), &ordinal) || ordinal > INT32_MAX) return false;
    *out = (struct pod_name){.set = kv_slice(host.data, (size_t)(dash - host.data)),
                             .domain = kv_slice(dot, (size_t)(end - dot)),
                             .ordinal = (uint32_t)ordinal};
    return true;
}
