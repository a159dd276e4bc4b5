#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

#include "client/base/text.h"
#include "tools/kvctl/keyspace/zones.h"
#include "tools/kvctl/nodes.h"

/* kvctl clock reset. A split or merge can hand a wrong clock on, so it goes over all partitions until none is ahead. */
enum { POLL_US = 20 * 1000, PASSES_MAX = 20 };

struct outcome {
    uint32_t partitions; /* that were ahead */
    int64_t lead_ms;     /* the largest */
    bool is_whole;       /* the last pass found all partitions */
    bool is_settled;     /* the last pass found none ahead */
};

static int reset_partition(struct kvctl *k, uint32_t id, bool is_dry, struct outcome *out)
{
    char digits[21], place[32];
    struct kv_slice args[] = {kv_slice(digits, kv_format_i64(id, digits)), kv_str("RESET")};
    (void)snprintf(place, sizeof place, "partition %u: ", id);
    for (bool is_first = true;; is_first = false) {
        struct kv_result r;
        enum kv_err err = kv_command(k->kv, KV_OP_KVCLOCK, args, is_dry ? 1 : 2, &r);
        if (err == KV_NOT_FOUND) { /* merged meanwhile, or the node has not heard of it */
            out->is_whole = false;
            return EXIT_OK;
        }
        if (err != KV_OK) return kvctl_fail_at(k, place, &r);
        if (r.number == 0) return EXIT_OK;
        out->is_settled = false;
        out->partitions += is_first;
        if (r.number > out->lead_ms) out->lead_ms = r.number;
        if (is_dry) return EXIT_OK;
        usleep(POLL_US);
    }
}

/* Reads a map, and holds it against the keyspaces that partition 0 lists. An exit code. */
static int map_read(struct kvctl *k, const struct kv_map_info **map, bool *is_whole)
{
    struct kv_arena arena = {0};
    struct kv_keyspace *list;
    struct kv_result r;
    uint32_t count;
    int code = keyspaces_read(k, &arena, &list, &count);
    if (code == EXIT_OK && kv_map_read(k->kv, true, map, &r) != KV_OK) code = kvctl_fail(k, &r);
    *is_whole = true;
    for (uint32_t i = 0; code == EXIT_OK && i < count; i++) *is_whole &= !nodes_map_has_gap(*map, &list[i]);
    kv_arena_free(&arena);
    return code;
}

static int pass(struct kvctl *k, bool is_dry, struct outcome *out)
{
    const struct kv_map_info *map = NULL;
    int code = map_read(k, &map, &out->is_whole);
    if (code != EXIT_OK) return code;
    assert(map != NULL);
    uint32_t count = 1, *ids = malloc((map->partition_count + 1) * sizeof *ids); /* a request may replace the map */
    if (ids == NULL) return EXIT_INTERNAL;
    ids[0] = 0;
    for (uint32_t i = 0; i < map->partition_count; i++)
        if (map->partitions[i].id != 0) ids[count++] = map->partitions[i].id;
    out->is_settled = true;
    for (uint32_t i = 0; i < count && code == EXIT_OK; i++) code = reset_partition(k, ids[i], is_dry, out);
    free(ids);
    return code;
}

/* Repeats a pass that missed a partition, until the timeout has run out since the first such pass. */
static int whole_pass(struct kvctl *k, bool is_dry, struct outcome *out)
{
    int code = pass(k, is_dry, out);
    uint64_t end_ms = kvctl_now_ms() + k->timeout_ms;
    while (code == EXIT_OK && !out->is_whole) {
        if (kvctl_now_ms() >= end_ms) {
            kvctl_say(k, "not all partitions were found; next: kvctl status");
            return EXIT_NO_QUORUM;
        }
        usleep(POLL_US);
        if (is_dry) *out = (struct outcome){0}; /* it meets the same partitions again */
        code = pass(k, is_dry, out);
    }
    return code;
}

int clock_reset_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)words, (void)count;
    struct outcome out = {0};
    bool is_dry = args_get(a, "dry-run") != NULL;
    int code = kvctl_open(k);
    for (uint32_t i = 0; code == EXIT_OK && !out.is_settled && i < (is_dry ? 1 : PASSES_MAX); i++)
        code = whole_pass(k, is_dry, &out);
    if (code != EXIT_OK) return code;
    if (!is_dry && !out.is_settled) {
        kvctl_say(k, "partitions keep moving ahead; next: kvctl status, and set the wall clocks right");
        return EXIT_CONDITION;
    }
    if (k->format == FORMAT_JSON) {
        struct kv_buf line = {0};
        struct kv_json json = output_record(&line);
        kv_json_u64(&json, "partitions", out.partitions);
        kv_json_i64(&json, "ahead_ms", out.lead_ms);
        kv_json_bool(&json, "reset", !is_dry);
        code = nodes_record_print(k, &json);
    } else if (out.partitions == 0) {
        printf("no partition's clock is ahead\n");
    } else {
        printf("%s %u partitions, by up to %" PRId64 " s\n", is_dry ? "would set back" : "set back", out.partitions,
               (out.lead_ms + 999) / 1000);
    }
    return kvctl_flush(k) == EXIT_OK ? code : EXIT_INTERNAL;
}
