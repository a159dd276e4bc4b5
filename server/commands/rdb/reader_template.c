/* Hashes with templates, which Redis has since 8.10. A template is a list of field names that many hashes share.
 *
 *     CODE_TEMPLATE                  id, n, name 1 .. name n     a record in front of a file's keys
 *     CODE_TEMPLATE_PLAIN_BY_ID      id, value 1 .. value n
 *     CODE_TEMPLATE_LISTPACK_BY_ID   a listpack of the id and the values
 *     CODE_TEMPLATE_PLAIN            names, value 1 .. value n
 *     CODE_TEMPLATE_LISTPACK         names, a listpack of an unused id and the values
 *
 * The last two appear in payloads. Their names are NAMES_PACKED and a listpack, or NAMES_PLAIN, n and the strings. */
#include <stdlib.h>

#include "client/base/endian.h"
#include "server/commands/rdb/input.h"

enum { NAMES_PACKED, NAMES_PLAIN };
enum { SIZE_BYTES = 4, TEMPLATE_OVERHEAD_BYTES = 64 };

struct template {
    uint64_t count;
    size_t size;     /* 0: the names are over the limit */
    uint8_t names[]; /* each with its size in front */
};

static void name_add(struct rdb_reader *r, struct kv_slice name)
{
    uint8_t size[SIZE_BYTES];
    if (r->template.size + sizeof size + name.size > r->bytes_max) input_pass_over(r, RDB_OVERSIZED, kv_str(""));
    if (r->is_passing_over) return;
    le32_put(size, (uint32_t)name.size);
    kv_buf_append(&r->template, size, sizeof size);
    kv_buf_append_slice(&r->template, name);
    if (r->template.failed) input_fail(r, KV_NO_MEMORY, "out of memory");
}

static struct kv_slice name_take(struct kv_slice *names)
{
    assert(names->size >= SIZE_BYTES);
    struct kv_slice name = kv_slice(names->data + SIZE_BYTES, le32_get(names->data));
    *names = kv_slice(name.data + name.size, names->size - SIZE_BYTES - name.size);
    return name;
}

void rdb_template_read(struct rdb_reader *r)
{
    uint64_t id = input_length(r), count = input_length(r);
    if (count == 0 || kv_map_get(&r->templates, id) != NULL) input_malformed(r, "a template is empty or repeated");
    if (r->templates.count > r->bytes_max / TEMPLATE_OVERHEAD_BYTES) input_malformed(r, "it has too many templates");
    bool fits = true;
    kv_buf_clear(&r->template);
    for (uint64_t left = count; left > 0 && input_ok(r); left--) {
        struct kv_slice name;
        fits = input_string_if_small(r, &r->name, &name) && fits &&
               r->template_bytes + r->template.size + SIZE_BYTES + name.size <= r->bytes_max;
        if (fits) name_add(r, name);
    }
    if (!input_ok(r)) return;
    size_t size = fits ? r->template.size : 0;
    struct template *t = malloc(sizeof *t + size);
    if (t == NULL || !kv_map_put(&r->templates, id, t)) {
        free(t);
        input_fail(r, KV_NO_MEMORY, "out of memory");
        return;
    }
    t->count = count;
    t->size = size;
    struct kv_slice names = kv_buf_slice(&r->template);
    if (size > 0 && names.data != NULL) memcpy(t->names, names.data, size);
    r->template_bytes += size;
}

void rdb_templates_free(struct rdb_reader *r)
{
    uint64_t id;
    void *template;
    for (uint32_t cursor = 0; kv_map_next(&r->templates, &cursor, &id, &template);) free(template);
    kv_map_free(&r->templates);
    kv_buf_free(&r->template);
}

/* The next two return the number of names. Unless the value is passed over, `names` holds that many. */
static uint64_t names_find(struct rdb_reader *r, uint64_t id, struct kv_slice *names)
{
    const struct template *t = kv_map_get(&r->templates, id);
    if (t == NULL) {
        input_malformed(r, "a hash has an unknown template");
        return 0;
    }
    if (t->size == 0) input_pass_over(r, RDB_OVERSIZED, kv_str(""));
    *names = kv_slice(t->names, t->size);
    return t->count;
}

static uint64_t names_read(struct rdb_reader *r, struct kv_slice *names)
{
    uint64_t form = input_length(r), count = 0;
    struct packed p;
    kv_buf_clear(&r->template);
    if (form == NAMES_PLAIN) {
        count = input_length(r);
        for (uint64_t left = count; left > 0 && input_ok(r); left--) name_add(r, input_string(r, &r->name));
    } else if (form != NAMES_PACKED) {
        input_malformed(r, "the names of a template are of an unknown form");
    } else if (input_packed(r, PACKED_LISTPACK, &p)) {
        for (struct packed_value name; packed_next(&p, &name); count++) name_add(r, packed_text(&name));
        if (p.is_malformed) input_malformed(r, "the names of a template do not parse");
    } else {
        input_malformed(r, "the names of a template are too large"); /* the values cannot be counted without them */
    }
    *names = kv_buf_slice(&r->template);
    return count;
}

static void field_emit(struct rdb_reader *r, struct kv_slice *names, struct kv_slice value)
{
    if (!input_ok(r) || r->is_passing_over) return;
    input_emit(r, &(struct rdb_item){.kind = RDB_ELEMENT, .name = name_take(names), .value = value});
}

void rdb_value_read_templated(struct rdb_reader *r, uint8_t code)
{
    struct kv_slice names = {};
    uint64_t left = 0;
    if (code == CODE_TEMPLATE_PLAIN_BY_ID) left = names_find(r, input_length(r), &names);
    else if (code != CODE_TEMPLATE_LISTPACK_BY_ID) left = names_read(r, &names);
    if (code == CODE_TEMPLATE_PLAIN || code == CODE_TEMPLATE_PLAIN_BY_ID) {
        for (; left > 0 && input_ok(r); left--) field_emit(r, &names, input_string(r, &r->value));
        return;
    }
    struct packed p;
    struct packed_value v;
    if (!input_packed(r, PACKED_LISTPACK, &p)) return;
    if (!packed_next(&p, &v) || !v.is_number) p.is_malformed = true;
    else if (code == CODE_TEMPLATE_LISTPACK_BY_ID) left = names_find(r, (uint64_t)v.number, &names);
    for (; left > 0 && input_ok(r) && packed_next(&p, &v); left--) field_emit(r, &names, packed_text(&v));
    if (left > 0 || packed_next(&p, &v) || p.is_malformed) input_malformed(r, "a hash does not match its template");
}
