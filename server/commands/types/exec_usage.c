#include "server/commands/collection/collection.h"
#include "server/commands/exec_command.h"
#include "server/commands/types/string_access.h"

/* MEMORY USAGE: the size of a key's rows, without the storage engine's own overhead. */
void exec_kvusage(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct exec_entry e;
    if (!exec_load(x, a[0], &e)) return;
    if (!e.live) {
        resp_put_null(x->reply);
        return;
    }
    uint64_t bytes = e.key.size + VALUE_HEADER_BYTES + string_size(&e);
    if (e.value.type != VALUE_STRING && !head_is_pack(&e.value)) bytes += collection_bytes(x, &e);
    resp_put_integer(x->reply, (int64_t)bytes);
}
