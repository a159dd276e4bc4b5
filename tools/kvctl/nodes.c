#include "tools/kvctl/nodes.h"

#include <stdlib.h>

#include "client/base/host.h"
#include "client/base/text.h"

enum { NODES_TIMEOUT_MS = 1000 };

static void node_done(struct kv_call *call)
{
    struct node *n = container_of(call, struct node, call);
    n->open = false;
    n->result = call->result;
    n->result.value = kv_slice(NULL, 0);
    if (call->result.err != KV_OK) return;
    if (call->op == KV_OP_KVSTATUS || call->op == KV_OP_KVHOT || call->op == KV_OP_KVFAULT ||
        call->op == KV_OP_KVREPAIR || call->op == KV_OP_KVDOCTOR) {
        json_error_t at;
        n->json = json_loadb((const char *)call->result.value.data, call->result.value.size, 0, &at);
    } else if (!kv_parse_i64(call->result.value, &n->number)) { /* some counts come as text */
        n->number = call->result.number;
    }
}

bool nodes_map_hides_default(const struct kv_map_info *map)
{
    return map->keyspace_count > 0 && map->keyspaces[0].partitions == 0;
}

bool nodes_map_has_gap(const struct kv_map_info *map, const struct kv_keyspace *keyspace)
{
    struct kv_key start, end;
    if (kv_keyspace_is_default(keyspace) && nodes_map_hides_default(map)) return false;
    kv_key_start(keyspace->kind, keyspace->id, &start);
    kv_key_end(keyspace->kind, keyspace->id, &end);
    for (struct kv_slice at = kv_key_slice(&start); at.size > 0 && kv_slice_cmp(at, kv_key_slice(&end)) < 0;) {
        const struct kv_partition_info *p = map->partitions, *last = p + map->partition_count;
        while (p < last && !kv_range_has((struct kv_range){p->from, p->to}, at)) p++;
        if (p == last) return true;
        at = p->to;
    }
    return false;
}

struct node *nodes_of_map(const struct kv_map_info *map, uint32_t *count)
{
    struct node *nodes = calloc(map->node_count + 1, sizeof *nodes);
    if (nodes == nullptr) return nullptr;
    for (uint32_t i = 0; i < map->node_count; i++) {
        const struct kv_node_info *n = &map->nodes[i];
        nodes[i].id = n->id;
        nodes[i].resp = n->resp;
        nodes[i].addr.port = n->port;
        nodes[i].state = n->state;
        nodes[i].roles = n->roles;
        nodes[i].capacity = n->capacity == 0 ? KV_NODE_CAPACITY_DEFAULT : n->capacity;
        (void)kv_host_set(nodes[i].addr.host, n->host);
        if (n->zone.size > 0 && n->zone.size < sizeof nodes[i].zone) memcpy(nodes[i].zone, n->zone.data, n->zone.size);
        if (n->machine.size > 0) memcpy(nodes[i].machine, n->machine.data, n->machine.size);
        for (uint32_t p = 0; p < map->partition_count; p++) {
            nodes[i].leaders += map->partitions[p].leader == n->id;
            for (uint32_t v = 0; v < map->partitions[p].node_count; v++) nodes[i].replicas += map->partitions[p].nodes[v] == n->id;
        }
    }
    *count = map->node_count;
    return nodes;
}

/* The nodes of a fresh map; NULL: said why, *code set. */
struct node *nodes_read(struct kvctl *k, uint32_t *count, int *code)
{
    const struct kv_map_info *map;
    struct kv_result r;
    *code = kvctl_open(k);
    if (*code != EXIT_OK) return NULL;
    if (kv_map_read(k->kv, true, &map, &r) != KV_OK) {
        *code = kvctl_fail(k, &r);
        return NULL;
    }
    struct node *nodes = nodes_of_map(map, count);
    if (nodes == NULL) {
        kvctl_say(k, "out of memory");
        *code = EXIT_INTERNAL;
    }
    return nodes;
}

void nodes_free(struct node *nodes, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) json_decref(nodes[i].json);
    free(nodes);
}

static void ask_node(struct kvctl *k, struct node *n, const struct kv_call *call)
{
    n->open = true;
    n->call = *call;
    n->call.node = n->id;
    kv_client_call(kv_client_of(k->kv), &n->call);
}

static void await_answers(struct kvctl *k, const struct node *nodes, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        while (nodes[i].open) kv_turn(k->kv);
}

/* Asks all of them side by side, each with its own short deadline. If that shows nodes to be far, they get another. */
void nodes_ask(struct kvctl *k, struct node *nodes, uint32_t count, enum kv_op op, const struct kv_slice *args, uint32_t arg_count,
               uint32_t except)
{
    uint32_t timeout_ms = kvctl_allow_distance(k, NODES_TIMEOUT_MS);
    struct kv_call call = {.op = op, .args = args, .arg_count = arg_count, .timeout_ms = timeout_ms, .done = node_done};
    for (uint32_t i = 0; i < count; i++)
        if (nodes[i].id != except) ask_node(k, &nodes[i], &call);
    await_answers(k, nodes, count);
    call.timeout_ms = kvctl_allow_distance(k, NODES_TIMEOUT_MS);
    if (call.timeout_ms < timeout_ms + NODES_TIMEOUT_MS / 2) return;
    for (uint32_t i = 0; i < count; i++)
        if (nodes[i].id != except && nodes[i].result.err == KV_TIMEOUT) ask_node(k, &nodes[i], &call);
    await_answers(k, nodes, count);
}

int nodes_check_right(struct kvctl *k, const struct node *nodes, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        if (nodes[i].result.err == KV_DENIED) return kvctl_fail(k, &nodes[i].result);
    return EXIT_OK;
}

struct node *nodes_read_status(struct kvctl *k, uint32_t *count, int *code)
{
    struct node *nodes = nodes_read(k, count, code);
    if (nodes == NULL) return NULL;
    nodes_ask(k, nodes, *count, KV_OP_KVSTATUS, NULL, 0, 0);
    *code = nodes_check_right(k, nodes, *count);
    if (*code == EXIT_OK) return nodes;
    nodes_free(nodes, *count);
    return NULL;
}

uint32_t nodes_select_answered(struct node *nodes, uint32_t count)
{
    uint32_t selected = 0;
    for (uint32_t i = 0; i < count; i++) {
        struct node n = nodes[i];
        uint32_t to = n.json != NULL ? selected++ : i;
        json_decref(n.json);
        n.json = NULL;
        memmove(&nodes[to + 1], &nodes[to], (i - to) * sizeof n);
        nodes[to] = n;
    }
    return selected;
}

bool nodes_status_is_empty(json_t *status)
{
    return json_is_false(json_object_get(status, "bootstrapping")) && nodes_number(status, "feature_floor") == 0;
}

bool nodes_are_empty(const struct node *nodes, uint32_t count)
{
    uint32_t answered = 0, empty = 0;
    for (uint32_t i = 0; i < count; i++) {
        answered += nodes[i].json != NULL;
        empty += nodes_status_is_empty(nodes[i].json);
    }
    return answered > 0 && empty == answered;
}

uint64_t nodes_number(json_t *object, const char *name)
{
    json_int_t v = json_integer_value(json_object_get(object, name));
    return v < 0 ? 0 : (uint64_t)v;
}

const char *nodes_text(json_t *object, const char *name)
{
    const char *s = json_string_value(json_object_get(object, name));
    return s == NULL ? "" : s;
}

void nodes_json_members(struct kv_json *json, const struct node *n)
{
    char roles[KV_NODE_ROLES_TEXT_BYTES];
    kv_node_roles_text(n->roles, roles);
    kv_json_u64(json, "id", n->id);
    kv_json_str(json, "host", kv_host_name(n->addr.host));
    kv_json_u64(json, "native", n->addr.port);
    kv_json_u64(json, "resp", n->resp);
    kv_json_bool(json, "up", n->json != NULL);
    kv_json_str(json, "state", kv_node_state_text(n->state));
    kv_json_str(json, "zone", n->zone);
    kv_json_str(json, "machine", n->machine);
    kv_json_u64(json, "capacity", n->capacity);
    kv_json_str(json, "roles", roles);
    kv_json_u64(json, "replicas", n->replicas);
    kv_json_u64(json, "leaders", n->leaders);
    if (n->json == NULL) kv_json_str(json, "error", kv_err_name(n->result.err));
    static const char *const fields[] = {"store",  "cluster",   "version",    "uptime_ms",      "full", "clock_alarm",
                                         "disk_stall", "replicas_rolled_back", "partition_clock_ahead_s",
                                         "served", "log_bytes", "disk_bytes", "memtable_bytes", "ap"};
    for (size_t i = 0; i < sizeof fields / sizeof fields[0]; i++) {
        json_t *v = json_object_get(n->json, fields[i]);
        if (v != NULL) nodes_json_put(json, fields[i], v);
    }
}

void nodes_json_put(struct kv_json *json, const char *name, const json_t *value)
{
    char *text = json_dumps(value, JSON_COMPACT | JSON_ENSURE_ASCII | JSON_ENCODE_ANY);
    json->out->failed |= text == NULL;
    kv_json_raw(json, name, kv_str(text != NULL ? text : "null"));
    free(text);
}

int nodes_buf_print(const struct kvctl *k, struct kv_buf *b)
{
    int code = kvctl_print(k, b);
    kv_buf_free(b);
    return code;
}

int nodes_record_print(const struct kvctl *k, struct kv_json *record)
{
    output_record_end(record);
    return nodes_buf_print(k, record->out);
}

void nodes_keyspace(const struct kv_map_info *map, uint64_t id, char out[KV_NAME_BYTES_MAX + 1])
{
    for (uint32_t i = 0; i < map->keyspace_count; i++)
        if (map->keyspaces[i].id == id) {
            snprintf(out, KV_NAME_BYTES_MAX + 1, "%.*s", (int)map->keyspaces[i].name.size,
                     (const char *)map->keyspaces[i].name.data);
            return;
        }
    if (id == KV_KEYSPACE_SYSTEM) snprintf(out, 40, "system");
    else if (id == KV_KEYSPACE_DEFAULT) snprintf(out, 40, "default");
    else snprintf(out, 40, "%llu", (unsigned long long)id);
}

void nodes_size_text(uint64_t bytes, char out[24])
{
    static const char *const units[] = {"B", "KiB", "MiB", "GiB", "TiB", "PiB"};
    double v = (double)bytes;
    uint32_t unit = 0;
    while (v >= 1024 && unit < 5) {
        v /= 1024;
        unit++;
    }
    snprintf(out, 24, unit == 0 ? "%.0f %s" : "%.1f %s", v, units[unit]);
}

bool nodes_load(const struct node *nodes, uint32_t count, uint32_t partition, double *ops, uint64_t *bytes)
{
    bool is_sized = false;
    *ops = 0;
    for (uint32_t i = 0; i < count; i++) {
        size_t at;
        json_t *group;
        json_array_foreach(json_object_get(nodes[i].json, "groups"), at, group)
        {
            if (nodes_number(group, "id") != partition) continue;
            *ops += json_number_value(json_object_get(group, "reads")) + json_number_value(json_object_get(group, "writes"));
            bool leads = strcmp(nodes_text(group, "role"), "leader") == 0;
            if (!leads || !json_is_integer(json_object_get(group, "bytes"))) continue;
            *bytes = nodes_number(group, "bytes");
            is_sized = true;
        }
    }
    return is_sized;
}
