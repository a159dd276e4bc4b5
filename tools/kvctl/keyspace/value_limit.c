#include "tools/kvctl/keyspace/value_limit.h"

#include <inttypes.h>

#include "client/base/text.h"
#include "client/kv_client.h"
#include "server/commands/entry_rules.h"
#include "storage/format/value.h"
#include "tools/kvctl/keyspace/settings.h"
#include "tools/kvctl/nodes.h"
#include "tools/kvctl/output.h"

/* Each partition enforces its own copy of the limit, and the catalog's changes last. So a run that was interrupted
 * shows the old limit, and can be repeated. */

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
    char text[24];
    if (!value_limit_parse(k, size, &bytes)) return EXIT_USAGE;
    (void)snprintf(text, sizeof text, "%" PRIu32, bytes);
    int code = kvctl_open(k);
    if (code != EXIT_OK) return code;
    if (kv_map_read(k->kv, true, &map, &r) != KV_OK) return kvctl_fail(k, &r);
    if (map->feature_level < ENTRY_LONG_STRINGS) {
        kvctl_say(k, "--max-value needs feature level %d; next: upgrade every node, then run kvctl upgrade finalize",
                  ENTRY_LONG_STRINGS);
        return EXIT_CONDITION;
    }
    const struct kv_keyspace *s = map->keyspaces, *end = s + map->keyspace_count;
    while (s < end && !kv_slice_eq(s->name, kv_str(name))) s++;
    /* The catalog explains an unknown name, and a size below the present limit. */
    if (s < end && s->mode != KV_MODE_AP && bytes >= s->value_bytes_max)
        code = partitions_raise(k, s->kind, s->id, text);
    if (code == EXIT_OK) code = settings_set(k, kv_str(name), "MAXVALUE", text);
    return code == EXIT_OK ? limit_print(k, name, bytes) : code;
}
