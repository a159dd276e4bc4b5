#include "server/txn/script/library.h"

#include <ctype.h>
#include <stdlib.h>
#include <strings.h>

#include "client/wire/resp.h"

const char *const script_flag_names[SCRIPT_FLAG_COUNT] = {"no-writes", "allow-oom", "allow-stale", "no-cluster",
                                                          "allow-cross-slot-keys"};

uint32_t script_flag_of(struct kv_slice name)
{
    for (uint32_t bit = 0; bit < SCRIPT_FLAG_COUNT; bit++)
        if (kv_slice_eq(name, kv_str(script_flag_names[bit]))) return 1u << bit;
    return 0;
}

bool library_name_is_valid(struct kv_slice name)
{
    for (size_t i = 0; i < name.size; i++)
        if (name.data[i] > 127 || (!isalnum(name.data[i]) && name.data[i] != '_')) return false;
    return name.size > 0;
}

/* ---- encoding ---- */

void library_put_function(const struct library_function *f, struct kv_buf *out)
{
    resp_put_array(out, 3);
    resp_put_bulk(out, f->name);
    if (f->description.data == NULL) resp_put_null(out);
    else resp_put_bulk(out, f->description);
    resp_put_integer(out, f->flags);
}

void library_put(struct kv_slice name, struct kv_slice code, struct kv_slice functions, uint32_t count,
                 struct kv_buf *out)
{
    resp_put_array(out, 3);
    resp_put_bulk(out, name);
    resp_put_bulk(out, code);
    resp_put_array(out, count);
    kv_buf_append_slice(out, functions);
}

/* Each element takes at least a byte, which bounds what is allocated for them. */
static bool take_array(struct kv_slice *rest, uint32_t *count)
{
    struct resp_value v;
    if (resp_next(rest, SIZE_MAX, &v) != KV_OK || v.type != RESP_ARRAY || (uint64_t)v.number > rest->size) return false;
    *count = (uint32_t)v.number;
    return true;
}

static bool take_named(struct kv_slice *rest, struct kv_slice *name)
{
    uint32_t count;
    struct resp_value v;
    if (!take_array(rest, &count) || count != 3 || resp_next(rest, SIZE_MAX, &v) != KV_OK) return false;
    *name = v.text;
    return v.type == RESP_BULK && library_name_is_valid(v.text);
}

static bool take_function(struct kv_slice *rest, struct library_function *f)
{
    struct resp_value description, flags;
    if (!take_named(rest, &f->name) || resp_next(rest, SIZE_MAX, &description) != KV_OK ||
        resp_next(rest, 0, &flags) != KV_OK)
        return false;
    f->description = description.is_null ? (struct kv_slice){0} : description.text;
    f->flags = (uint32_t)flags.number;
    return flags.type == RESP_INTEGER;
}

static enum kv_err take_library(struct kv_slice *rest, struct kv_arena *memory, struct library *l)
{
    const uint8_t *start = rest->data;
    struct resp_value code;
    if (!take_named(rest, &l->name) || resp_next(rest, SIZE_MAX, &code) != KV_OK || code.type != RESP_BULK ||
        !take_array(rest, &l->function_count))
        return KV_MALFORMED;
    l->code = code.text;
    l->sha = script_sha_of(l->code);
    l->functions = kv_arena_alloc(memory, (l->function_count + 1) * sizeof *l->functions);
    if (l->functions == NULL) return KV_NO_MEMORY;
    for (uint32_t i = 0; i < l->function_count; i++) {
        l->functions[i].library = l;
        if (!take_function(rest, &l->functions[i])) return KV_MALFORMED;
    }
    l->encoded = kv_slice(start, (size_t)(rest->data - start));
    return KV_OK;
}

static int name_order(const void *a, const void *b)
{
    struct kv_slice x = (*(const struct library_function *const *)a)->name;
    struct kv_slice y = (*(const struct library_function *const *)b)->name;
    if (x.size != y.size) return x.size < y.size ? -1 : 1;
    return strncasecmp((const char *)x.data, (const char *)y.data, x.size);
}

static enum kv_err decode(struct kv_slice encoded, struct libraries *l)
{
    struct kv_slice rest = l->encoded = kv_arena_copy(&l->memory, encoded);
    if (rest.data == NULL) return KV_NO_MEMORY;
    if (!take_array(&rest, &l->count)) return KV_MALFORMED;
    l->at = kv_arena_alloc(&l->memory, (l->count + 1) * sizeof *l->at);
    if (l->at == NULL) return KV_NO_MEMORY;
    for (uint32_t i = 0; i < l->count; i++) {
        enum kv_err err = take_library(&rest, &l->memory, &l->at[i]);
        if (err != KV_OK) return err;
        l->function_count += l->at[i].function_count;
    }
    const size_t size = sizeof(const struct library_function *);
    const struct library_function **next = l->by_name = kv_arena_alloc(&l->memory, (l->function_count + 1) * size);
    if (next == NULL) return KV_NO_MEMORY;
    for (uint32_t i = 0; i < l->count; i++)
        for (uint32_t k = 0; k < l->at[i].function_count; k++) *next++ = &l->at[i].functions[k];
    qsort((void *)l->by_name, l->function_count, size, name_order);
    return rest.size == 0 ? KV_OK : KV_MALFORMED;
}

enum kv_err libraries_decode(struct kv_slice encoded, struct libraries *out)
{
    *out = (struct libraries){0};
    enum kv_err err = encoded.size == 0 ? KV_OK : decode(encoded, out);
    if (err != KV_OK) libraries_free(out);
    return err;
}

void libraries_free(struct libraries *l)
{
    kv_arena_free(&l->memory);
    *l = (struct libraries){0};
}

/* ---- finding ---- */

const struct library *libraries_find(const struct libraries *l, struct kv_slice name)
{
    for (uint32_t i = 0; i < l->count; i++)
        if (kv_slice_eq(l->at[i].name, name)) return &l->at[i];
    return NULL;
}

const struct library_function *libraries_find_function(const struct libraries *l, struct kv_slice name)
{
    if (l->function_count == 0) return NULL;
    const struct library_function *wanted = &(struct library_function){.name = name};
    const struct library_function *const *found = bsearch((const void *)&wanted, (const void *)l->by_name,
                                                          l->function_count, sizeof(void *), name_order);
    return found == NULL ? NULL : *found;
}

const struct library_function *libraries_find_duplicate(const struct libraries *l)
{
    for (uint32_t i = 1; i < l->function_count; i++)
        if (name_order((const void *)&l->by_name[i - 1], (const void *)&l->by_name[i]) == 0) return l->by_name[i];
    return NULL;
}
