#include "client/base/text.h"
#include "tools/kvctl/nodes.h"
#include "tools/kvctl/output.h"

/* kvctl node .. and log level. */

bool nodes_id(struct kvctl *k, const char *word, uint32_t *id)
{
    uint64_t v;
    if (kv_parse_u64(kv_str(word), &v) && v > 0 && v <= UINT32_MAX) {
        *id = (uint32_t)v;
        return true;
    }
    kvctl_usage(k, "%s: not a node id", word);
    return false;
}

int nodes_unknown(struct kvctl *k, uint32_t id)
{
    kvctl_say(k, "the cluster has no node %u; next: kvctl node list", id);
    return EXIT_NOT_FOUND;
}

int node_list_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)a;
    (void)words;
    (void)count;
    int code;
    uint32_t node_count;
    struct node *nodes = nodes_read_status(k, &node_count, &code);
    if (nodes == NULL) return code;
    if (k->format == FORMAT_JSON) {
        for (uint32_t i = 0; i < node_count && code == EXIT_OK; i++) {
            struct kv_buf line = {0};
            struct kv_json json = output_record(&line);
            nodes_json_members(&json, &nodes[i]);
            code = nodes_record_print(k, &json);
        }
    } else {
        struct kv_buf out;
        struct output_table t;
        output_table_init(&t, 11, "r.r....rrr.");
        static const char *const heads[] = {"NODE",    "NATIVE",   "RESP",     "STATE", "ROLES", "ZONE",
                                            "MACHINE", "CAPACITY", "REPLICAS", "LEADS", "STORE"};
        for (uint32_t i = 0; i < 11; i++) output_table_cell(&t, "%s", heads[i]);
        for (uint32_t i = 0; i < node_count; i++) {
            output_table_cell(&t, "%u", nodes[i].id);
            output_table_address(&t, nodes[i].addr.host, nodes[i].addr.port);
            output_table_cell(&t, "%u", (unsigned)nodes[i].resp);
            const char *state = nodes[i].state == KV_NODE_UP ? "" : kv_node_state_text(nodes[i].state);
            output_table_cell(&t, "%s%s%s", state, state[0] != '\0' ? ", " : "", nodes[i].json != NULL ? "up" : "down");
            char roles[KV_NODE_ROLES_TEXT_BYTES];
            kv_node_roles_text(nodes[i].roles, roles);
            output_table_cell(&t, "%s", (nodes[i].roles == 0 || nodes[i].roles == KV_NODE_ROLES_ALL) ? "all" : roles);
            output_table_cell(&t, "%s", nodes[i].zone);
            output_table_cell(&t, "%s", nodes[i].machine);
            output_table_cell(&t, "%u", nodes[i].capacity);
            output_table_cell(&t, "%u", nodes[i].replicas);
            output_table_cell(&t, "%u", nodes[i].leaders);
            output_table_cell(&t, "%s", nodes_text(nodes[i].json, "store"));
        }
        kv_buf_init(&out, 0);
        output_table_print(&t, &out);
        code = nodes_buf_print(k, &out);
    }
    nodes_free(nodes, node_count);
    return code;
}

int node_show_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)a;
    (void)count;
    uint32_t id;
    struct kv_result r;
    if (!nodes_id(k, words[0], &id)) return EXIT_USAGE;
    int code = kvctl_open(k);
    if (code != EXIT_OK) return code;
    if (kv_admin(k->kv, id, KV_OP_KVSTATUS, NULL, 0, &r) != KV_OK)
        return r.err == KV_NOT_FOUND ? nodes_unknown(k, id) : kvctl_fail(k, &r);
    json_error_t at;
    json_t *o = json_loadb((const char *)r.value.data, r.value.size, 0, &at);
    if (o == NULL) {
        kvctl_say(k, "node %u sent a status that is no JSON: %s", id, at.text);
        return EXIT_INTERNAL;
    }
    (void)json_dumpf(o, stdout, JSON_ENSURE_ASCII | (k->format == FORMAT_TABLE ? JSON_INDENT(2) : JSON_COMPACT));
    (void)putchar('\n');
    json_decref(o);
    return kvctl_flush(k);
}

/* Each leader marks the replicas of its own groups, so every other node is asked. */
int log_level_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)a;
    (void)count;
    uint32_t id;
    struct kv_result r;
    struct kv_slice level = kv_str(words[1]);
    if (!nodes_id(k, words[0], &id)) return EXIT_USAGE;
    int code = kvctl_open(k);
    if (code != EXIT_OK) return code;
    if (kv_admin(k->kv, id, KV_OP_KVLOGLEVEL, &level, 1, &r) != KV_OK) {
        return r.err == KV_NOT_FOUND ? nodes_unknown(k, id) : kvctl_fail(k, &r);
    }
    if (k->format == FORMAT_JSON) {
        struct kv_buf line = {0};
        struct kv_json json = output_record(&line);
        kv_json_u64(&json, "node", id);
        kv_json_str(&json, "level", words[1]);
        return nodes_record_print(k, &json);
    }
    printf("node %u logs %s\n", id, words[1]);
    return EXIT_OK;
}
