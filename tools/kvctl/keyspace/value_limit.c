#include "tools/kvctl/keyspace/value_limit.h"

#include <inttypes.h>

#include "client/base/text.h"
#include "client/kv_client.h"
#include "storage/format/value.h"
#include "tools/kvctl/keyspace/settings.h"
#include "tools/kvctl/nodes.h"
#include "tools/kvctl/output.h"

/* Each partition enforces its own copy of the limit. The copy in the catalog is raised after all of those, so a run
 * that was interrupted still shows the old limit, and can be repeated. */

/* Goes from the first key to the last, so that no split or merge meanwhile leaves a partition out. */
static int partitions_raise(struct kvctl *k, enum kv_key_kind kind, uint32_t keyspace, const char *bytes)
{
    struct kv_key at, end;
    struct kv_result r;
    kv_key_start(kind, keyspace, &at);
    kv_key_end(kind, keyspace, &end);
    while (kv_slice_cmp(kv_key_slice(&at), kv_key_slice(&end)) < 0) {
        if (kv_command(k->kv, KV_OP_VALUELIMIT, (struct kv_slice[]){kv_key_slice(&at), kv_str(bytes)}, 2, &r) != KV_OK)
            return kvctl_fail(k, &r);
        if (r.value.size > sizeof at.bytes || kv_slice_cmp(r.value, kv_key_slice(&at)) <= 0) {
            kvctl_say(k, "the node's answer does not parse");
            return EXIT_INTERNAL;
        }
        memcpy(at.bytes, r.value.data, r.value.size);
        at.size = (uint16_t)r.value.size;
    }
    return EXIT_OK;
}

/* NULL: there is none of that name. */
static const struct kv_keyspace *keyspace_find(const struct kv_map_info *map, struct kv_slice name)
{
    for (const struct kv_keyspace *s = map->keyspaces; s < map->keyspaces + map->keyspace_count; s++)
        if (kv_slice_eq(s->name, name)) return s;
    return NULL;
}

/* The catalog explains an unknown name, for which `s` is NULL, and a size below the present limit. */
static int limit_set(struct kvctl *k, const struct kv_keyspace *s, struct kv_slice name, uint32_t bytes)
{
    char text[24];
    int code = EXIT_OK;
    (void)snprintf(text, sizeof text, "%" PRIu32, bytes);
    if (s != NULL && s->mode != KV_MODE_AP && bytes >= s->value_bytes_max)
        code = partitions_raise(k, s->kind, s->id, text);
    return code == EXIT_OK ? settings_set(k, name, "MAXVALUE", text) : code;
}

int value_limit_ensure(struct kvctl *k, struct kv_slice name, uint32_t bytes)
{
    const struct kv_map_info *map;
    struct kv_result r;
    if (kv_map_read(k->kv, true, &map, &r) != KV_OK) return kvctl_fail(k, &r);
    const struct kv_keyspace *s = keyspace_find(map, name);
    if (s != NULL && s->value_bytes_max >= bytes) return EXIT_OK;
    return limit_set(k, s, name, bytes);
}

static int limit_print(struct kvctl *k, const char *name, uint64_t bytes)
{
    struct kv_buf out = {0};
    if (k->format != FORMAT_JSON) {
        kv_buf_printf(&out, "largest value: %" PRIu64 " bytes\n", bytes);
        return nodes_buf_print(k, &out);
    }
    struct kv_json json = output_record(&out);
    kv_json_str(&json, "name", name);
    kv_json_u64(&json, "max_value_bytes", bytes);
    return nodes_record_print(k, &json);
}

bool value_limit_parse(struct kvctl *k, const char *size, uint32_t *bytes)
{
    enum { BYTES_MIN = 1024 };
    uint64_t parsed = 0;
    if (size != NULL && (!kv_parse_size(size, &parsed) || parsed < BYTES_MIN || parsed > VALUE_STRING_BYTES_MAX)) {
        kvctl_say(k, "--max-value %s: not a size from 1KiB up to 512MiB", size);
        return false;
    }
    *bytes = (uint32_t)parsed;
    return true;
}

int value_limit_raise(struct kvctl *k, const char *name, const char *size)
{
    const struct kv_map_info *map;
    struct kv_result r;
    uint32_t bytes;
    if (!value_limit_parse(k, size, &bytes)) return EXIT_USAGE;
    int code = kvctl_open(k);
    if (code != EXIT_OK) return code;
    if (kv_map_read(k->kv, true, &map, &r) != KV_OK) return kvctl_fail(k, &r);
    code = limit_set(k, keyspace_find(map, kv_str(name)), kv_str(name), bytes);
    return code == EXIT_OK ? limit_print(k, name, bytes) : code;
}
