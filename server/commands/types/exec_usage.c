#include "server/commands/types/exec_usage.h"

#include "server/commands/collection/collection.h"
#include "server/commands/exec_command.h"
#include "server/commands/types/string_access.h"

bool usage_is_meant(const struct kv_slice *a, uint32_t n)
{
    return n > 0 && exec_word(a[0], "USAGE");
}

bool usage_check(const struct kv_slice *a, uint32_t n, struct kv_buf *reply)
{
    int64_t samples;
    if (n == 1) resp_put_error(reply, "ERR wrong number of arguments for 'memory|usage' command");
    else if (n != 2 && (n != 4 || !exec_word(a[2], "SAMPLES"))) resp_put_error(reply, "ERR " ARGS_SYNTAX_TEXT);
    else if (n == 4 && !kv_parse_i64(a[3], &samples)) resp_put_error(reply, "ERR " ARGS_INTEGER_TEXT);
    else return true;
    return false;
}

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
