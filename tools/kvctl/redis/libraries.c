#include "tools/kvctl/redis/libraries.h"

#include <ctype.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "client/wire/resp.h"
#include "server/commands/rdb/reader.h"
#include "server/commands/rdb/writer.h"
#include "tools/kvctl/migrate/connection.h"
#include "tools/kvctl/migrate/translate.h"
#include "tools/kvctl/redis/databases.h"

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

/* ---- lists ---- */

static struct listed_library library_take(struct kv_slice *reply)
{
    struct listed_library library = {};
    for (int64_t left = reply_take(reply).number; left >= 2; left -= 2) {
        struct kv_slice field = reply_take(reply).text, rest = *reply;
        struct resp_value value = reply_take(&rest);
        if (reply_skip(reply, 1) != KV_OK) break;
        if (word_is(field, "library_name")) library.name = value.text;
        if (word_is(field, "library_code")) library.code = value.text;
        if (word_is(field, "functions")) library.functions = kv_slice(rest.data, rest.size - reply->size);
    }
    return library;
}

bool library_list_parse(struct kv_slice reply, struct library_list *out)
{
    library_list_free(out);
    int64_t count = reply_take(&reply).number;
    if (count <= 0 || (uint64_t)count > reply.size) return true;
    reply = kv_arena_copy(&out->memory, reply);
    out->at = calloc((size_t)count, sizeof *out->at);
    if (reply.data == NULL || out->at == NULL) return false;
    while (out->count < count) out->at[out->count++] = library_take(&reply);
    return true;
}

enum kv_err library_list_read(struct kvctl *k, struct library_list *out, struct kv_result *r)
{
    if (libraries_call(k, (struct kv_slice[]){kv_str("LIST"), kv_str("WITHCODE")}, 2, r) != KV_OK) return r->err;
    struct kv_buf reply = {};
    resp_to_resp2(r->value, &reply);
    bool is_parsed = !reply.failed && library_list_parse(kv_buf_slice(&reply), out);
    kv_buf_free(&reply);
    return is_parsed ? KV_OK : result_fail(r, KV_NO_MEMORY, kv_str("out of memory"));
}

void library_list_free(struct library_list *list)
{
    free(list->at);
    kv_arena_free(&list->memory);
    *list = (struct library_list){};
}

const struct listed_library *library_list_find(const struct library_list *list, struct kv_slice name)
{
    for (uint32_t i = 0; i < list->count; i++)
        if (kv_slice_eq(list->at[i].name, name)) return &list->at[i];
    return NULL;
}

struct kv_slice library_function_take(struct kv_slice *functions)
{
    struct kv_slice name = kv_str("");
    for (int64_t left = reply_take(functions).number; left >= 2; left -= 2) {
        struct kv_slice field = reply_take(functions).text, value = *functions;
        if (word_is(field, "name")) name = reply_take(&value).text;
        if (reply_skip(functions, 1) != KV_OK) break;
    }
    return name;
}

/* ---- names ---- */

/* The line is "#!ENGINE name=NAME", and may have quotes. A valid name has no blank or quote. */
void library_name_of(struct kv_slice code, struct kv_buf *out)
{
    bool has_begun = false;
    kv_buf_clear(out);
    for (size_t i = 0; i < code.size && code.data[i] != '\n'; i++) {
        uint8_t byte = code.data[i];
        if (has_begun && (isalnum(byte) || byte == '_')) kv_buf_append_u8(out, byte);
        has_begun = has_begun || byte == '=';
    }
}

bool library_names_has(const struct library_names *names, struct kv_slice name)
{
    uint64_t hash = kv_hash64(name, 0);
    for (uint32_t i = 0; names != NULL && i < names->count; i++)
        if (names->hashes[i] == hash) return true;
    return false;
}

void library_names_add(struct library_names *names, struct kv_slice name)
{
    if (names->count < LIBRARY_FUNCTIONS_MAX && !library_names_has(names, name))
        names->hashes[names->count++] = kv_hash64(name, 0);
}

enum library_effect library_effect_of(const struct databases *d, const struct library_list *present,
                                      const struct library_names *brought, struct kv_slice name, struct kv_slice code)
{
    const struct listed_library *old = library_list_find(present, name);
    bool is_shared = d->has_only || d->k->keyspace[0] != '\0';
    if (old == NULL || !is_shared || library_names_has(brought, name)) return LIBRARY_OWN;
    return kv_slice_eq(old->code, code) ? LIBRARY_COMMON : LIBRARY_CLASH;
}
