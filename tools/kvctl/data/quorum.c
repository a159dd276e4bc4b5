#include "tools/kvctl/data/quorum.h"

#include <inttypes.h>

#include "tools/kvctl/data/key_values.h"
#include "tools/kvctl/data/txn.h"
#include "tools/kvctl/nodes.h"
#include "tools/kvctl/output.h"

static bool quorum_option(const struct kvctl *k, const struct args *a, const char *name, uint8_t *out)
{
    const char *text = args_get(a, name);
    if (text == NULL || kv_quorum_parse(kv_str(text), out)) return true;
    kvctl_say(k, "--%s %s: not one, quorum, all or a number from 1 to the keyspace's replicas", name, text);
    return false;
}

void quorum_apply(struct kvctl *k)
{
    kv_set_quorums(k->kv, k->read_quorum, k->write_quorum);
    kv_set_receipts(k->kv, k->receipt);
    kv_set_node(k->kv, k->via);
}

static int via_check(struct kvctl *k)
{
    const struct kv_map_info *map;
    struct kv_result r;
    if (kv_map_read(k->kv, true, &map, &r) != KV_OK) return kvctl_fail(k, &r);
    for (uint32_t i = 0; i < map->node_count; i++)
        if (map->nodes[i].id == k->via) return EXIT_OK;
    return kvctl_usage(k, "--via %u: there is no such node; next: kvctl node list", k->via);
}

int quorum_open(struct kvctl *k, const struct args *a)
{
    const char *via = args_get(a, "via");
    if (!quorum_option(k, a, "read-quorum", &k->read_quorum) || !quorum_option(k, a, "write-quorum", &k->write_quorum))
        return EXIT_USAGE;
    if (via != NULL && !nodes_id(k, via, &k->via)) return EXIT_USAGE;
    k->receipt = args_get(a, "receipt") != NULL;
    int code = kvctl_open(k);
    if (code == EXIT_OK && via != NULL) code = via_check(k);
    if (code == EXIT_OK) quorum_apply(k);
    if (code == EXIT_OK) code = txn_key_apply(k, a);
    return code;
}

bool quorum_warn(const struct kvctl *k, const struct kv_keyspace *s)
{
    if (s->mode != KV_MODE_AP || (uint32_t)s->read_quorum + s->write_quorum > s->replicas) return false;
    kvctl_say(k,
              "warning: R=%u + W=%u <= N=%u, so a read may miss a completed write; next, unless that is meant: "
              "kvctl keyspace alter %.*s --read-quorum quorum --write-quorum quorum",
              s->read_quorum, s->write_quorum, s->replicas, (int)s->name.size, (const char *)s->name.data);
    return true;
}

/* ---- receipts ---- */

static bool is_read(const struct kvctl *k)
{
    return strcmp(k->command, "get") == 0 || strcmp(k->command, "scan") == 0;
}

static void node_list(struct kv_buf *b, const struct kv_quorum_receipt *q)
{
    for (uint32_t i = 0; i < q->answered; i++) kv_buf_printf(b, "%s%u", i > 0 ? "," : "", q->nodes[i]);
}

static void receipt_json(const struct kvctl *k, const struct kv_result *r, struct kv_json *json)
{
    const struct kv_quorum_receipt *q = &r->quorum;
    if (q->replicas == 0) {
        kv_json_null(json, "receipt");
        return;
    }
    kv_json_object(json, "receipt");
    kv_json_str(json, "mode", kv_mode_text(r->mode));
    kv_json_u64(json, "replicas", q->replicas);
    kv_json_u64(json, "asked", q->asked);
    kv_json_u64(json, "achieved", q->answered);
    output_json_ids(json, "nodes", q->nodes, q->answered);
    kv_json_u64(json, "hints", q->hints);
    if (r->mode == KV_MODE_AP && is_read(k)) kv_json_bool(json, "unsure", r->is_unsure);
    if (r->mode == KV_MODE_CP && is_read(k)) {
        kv_json_str(json, "level_asked", kv_level_text(k->level));
        kv_json_str(json, "level", kv_level_text(r->level));
    }
    kv_json_u64(json, "node", r->node);
    kv_json_u64(json, "partition", r->partition);
    output_json_version(json, r->version);
    kv_json_object_end(json);
}

static void receipt_text(const struct kvctl *k, const struct kv_result *r, struct kv_buf *b)
{
    const struct kv_quorum_receipt *q = &r->quorum;
    if (q->replicas == 0) {
        kv_buf_printf(b, "receipt: node %u sent none\n", r->node);
        return;
    }
    kv_buf_printf(b, "receipt: %s, partition %u, asked ", kv_mode_text(r->mode), r->partition);
    if (r->mode == KV_MODE_AP)
        kv_buf_printf(b, "%c=%u of %u, achieved %u", is_read(k) ? 'R' : 'W', q->asked, q->replicas, q->answered);
    else if (is_read(k)) kv_buf_printf(b, "%s, achieved %s", kv_level_text(k->level), kv_level_text(r->level));
    else kv_buf_printf(b, "a majority of %u, achieved %u", q->replicas, q->answered);
    if (r->stale_ms > 0) kv_buf_printf(b, " (at most %u ms old)", r->stale_ms);
    if (q->answered > 0) kv_buf_append_text(b, q->answered == 1 ? ", node " : ", nodes ");
    node_list(b, q);
    if (r->mode == KV_MODE_AP) kv_buf_printf(b, ", hints %u", q->hints);
    if (r->is_unsure) kv_buf_append_text(b, ", unsure (too few owners with all data are in reach)");
    if (r->version.index != 0) kv_buf_printf(b, ", version %u:%" PRIu64, r->version.epoch, r->version.index);
    kv_buf_append_u8(b, '\n');
}

void receipt_report(const struct kvctl *k, const struct kv_result *r, struct kv_json *record)
{
    if (!k->receipt) return;
    struct kv_buf line = {0};
    if (record != NULL) {
        receipt_json(k, r, record);
    } else if (k->format == FORMAT_JSON) {
        struct kv_json json = output_record(&line);
        receipt_json(k, r, &json);
        output_record_end(&json);
    } else {
        receipt_text(k, r, &line);
    }
    struct kv_slice text = kv_buf_slice(&line);
    if (text.size > 0) (void)fwrite(text.data, 1, text.size, stderr);
    kv_buf_free(&line);
}

/* ---- siblings ---- */

static void siblings_json(struct kv_siblings s, bool is_set, struct kv_json *json)
{
    struct kv_slice value;
    kv_json_array(json, is_set ? "members" : "siblings");
    while (kv_siblings_next(&s, &value)) kv_json_bytes(json, NULL, value);
    kv_json_array_end(json);
    if (!is_set) kv_json_bytes(json, "context", s.context);
}

static int siblings_print(struct kvctl *k, struct kv_slice key, struct key_values *values, bool is_raw, bool is_set)
{
    struct kv_result r;
    if (key_values_read(k->kv, key, values, &r) != KV_OK) return kvctl_fail(k, &r);
    const struct kv_siblings all = values->siblings;
    struct kv_siblings rest = all;
    struct kv_slice value;
    if (!kv_siblings_next(&rest, &value)) {
        receipt_report(k, &r, NULL);
        kvctl_say(k, "no such key");
        return EXIT_NOT_FOUND;
    }
    struct kv_buf b = {0};
    if (k->format == FORMAT_JSON) {
        struct output_row row = {key, value, r.version, r.expire_ms};
        struct kv_json json = output_record(&b);
        output_row_members(&json, &row, kv_client_wall_ms(kv_client_of(k->kv)));
        siblings_json(all, is_set, &json);
        receipt_report(k, &r, &json);
        output_record_end(&json);
    } else if (is_raw && all.count > 1) {
        kvctl_say(k, "the key has %u values, and raw output can hold only one; next: -o json", all.count);
        return EXIT_CONDITION;
    } else if (is_raw) {
        kv_buf_append_slice(&b, value);
    } else {
        do {
            output_escaped(&b, value);
            kv_buf_append_u8(&b, '\n');
        } while (kv_siblings_next(&rest, &value));
    }
    if (k->format != FORMAT_JSON) receipt_report(k, &r, NULL);
    int code = b.size > 0 || b.failed ? nodes_buf_print(k, &b) : EXIT_OK;
    if (!is_set && k->format != FORMAT_JSON && !k->quiet)
        kvctl_say(k, "%u %s: put --context %.*s", all.count,
                  all.count == 1 ? "value; to replace it" : "siblings; to replace them", (int)all.context.size,
                  (const char *)all.context.data);
    return code;
}

bool siblings_get(struct kvctl *k, struct kv_slice key, bool is_raw, int *code)
{
    const struct kv_map_info *map;
    struct kv_result r;
    if (k->keyspace[0] == 0) return false;
    if (kv_map_read(k->kv, false, &map, &r) != KV_OK) {
        *code = kvctl_fail(k, &r);
        return true;
    }
    const struct kv_keyspace *keyspace = kv_client_keyspace(kv_client_of(k->kv));
    if (keyspace == NULL || keyspace->mode != KV_MODE_AP) return false;
    if (keyspace->conflict != KV_CONFLICT_SIBLINGS && keyspace->conflict != KV_CONFLICT_SET) return false;
    struct key_values values = {0};
    *code = siblings_print(k, key, &values, is_raw, keyspace->conflict == KV_CONFLICT_SET);
    key_values_free(&values);
    return true;
}
