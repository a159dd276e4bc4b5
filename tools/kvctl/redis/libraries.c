#include "tools/kvctl/redis/libraries.h"

#include "client/wire/resp.h"
#include "server/commands/rdb/reader.h"
#include "server/commands/rdb/writer.h"

static struct resp_value value_of(const struct kv_result *r)
{
    struct kv_slice reply = r->value;
    struct resp_value v = {};
    (void)resp_next(&reply, SIZE_MAX, &v);
    return v;
}

static enum kv_err result_fail(struct kv_result *r, enum kv_err err, struct kv_slice text)
{
    struct kv_result failure = {.err = err};
    (void)snprintf(failure.text, sizeof failure.text, "%.*s", (int)text.size, (const char *)text.data);
    for (char *c = failure.text; *c != '\0'; c++)
        if (*c < ' ' || *c > '~') *c = '?'; /* the error may quote the library */
    *r = failure;
    return err;
}

enum kv_err libraries_call(struct kvctl *k, const struct kv_slice *args, uint32_t count, struct kv_result *r)
{
    if (kv_command(k->kv, KV_OP_FUNCTION, args, count, r) != KV_OK && !libraries_is_refusal(r)) return r->err;
    struct resp_value v = value_of(r);
    return v.type == RESP_ERROR ? result_fail(r, r->err == KV_OK ? KV_BAD_ARGUMENT : r->err, v.text) : r->err;
}

bool libraries_is_refusal(const struct kv_result *r)
{
    int code = kvctl_exit(r->err, r->applied);
    return code == EXIT_USAGE || code == EXIT_NOT_FOUND || code == EXIT_CONDITION || r->err == KV_DENIED;
}

static enum kv_err library_write(void *context, const struct rdb_item *item)
{
    struct kv_buf *out = context;
    rdb_write_library(out, item->value);
    return out->failed ? KV_NO_MEMORY : KV_OK;
}

enum kv_err libraries_dump(struct kvctl *k, struct kv_buf *out, struct kv_result *r)
{
    if (libraries_call(k, (struct kv_slice[]){kv_str("DUMP")}, 1, r) != KV_OK) return r->err;
    struct kv_slice payload = value_of(r).text;
    struct rdb_reader reader = {.item = library_write, .context = out, .bytes_max = payload.size, .input = payload};
    enum kv_err err = rdb_read_libraries(&reader);
    return err == KV_OK ? KV_OK : result_fail(r, err, kv_str(kv_err_text(err)));
}
