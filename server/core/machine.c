#include "server/core/machine.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>

#include "client/base/hash.h"
#include "client/base/host.h"
#include "server/core/members.h"

bool machine_name_is_valid(struct kv_slice name)
{
    for (size_t i = 0; i < name.size; i++)
        if (name.data[i] > 'z' || (!isalnum(name.data[i]) && memchr("-_.:", name.data[i], 4) == nullptr)) return false;
    return true;
}

void machine_name_shorten(const char *name, char out[KV_NAME_BYTES_MAX + 1])
{
    constexpr int HASH_BYTES = sizeof "-0123456789abcdef" - 1;
    if (snprintf(out, KV_NAME_BYTES_MAX + 1, "%s", name) <= KV_NAME_BYTES_MAX) return;
    (void)snprintf(out + KV_NAME_BYTES_MAX - HASH_BYTES, HASH_BYTES + 1, "-%016" PRIx64, kv_hash64(kv_str(name), 0));
}

const char *machine_of(const struct nodes_entry *n)
{
    if (n->machine[0] != '\0') return n->machine;
    enum kv_host_kind kind = kv_host_kind(kv_str(n->host));
    return kind == KV_HOST_NAME || kind == KV_HOST_ADDRESS ? n->host : "";
}

bool machine_is_shared(const struct nodes_entry *a, const struct nodes_entry *b)
{
    if (a->id == b->id) return true;
    const char *name = machine_of(a);
    return name[0] != '\0' && strcmp(a->zone, b->zone) == 0 && strcmp(name, machine_of(b)) == 0;
}
