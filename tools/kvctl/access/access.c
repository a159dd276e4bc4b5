#include "tools/kvctl/access/access.h"

#include <assert.h>
#include <unistd.h>

#include "tools/kvctl/nodes.h"

enum { WORDS_MAX = 256, POLLS_MAX = 100, POLL_US = 20000 };

int access_read(struct kvctl *k, struct access_table *out)
{
    struct kv_result r;
    int code = kvctl_open(k);
    if (code != EXIT_OK) return code;
    if (kv_command(k->kv, KV_OP_ACCESSLIST, NULL, 0, &r) != KV_OK) return kvctl_fail(k, &r);
    if (access_table_parse(r.value, out) == KV_OK) return EXIT_OK;
    kvctl_say(k, "the cluster's list of users does not parse; next: use the kvctl of the nodes' version");
    return EXIT_INTERNAL;
}

static bool is_behind(const struct node *n, int64_t version)
{
    /* A node that refuses this client has heard that its user was removed. */
    bool refuses = n->result.err == KV_AUTH || n->result.err == KV_DENIED;
    return n->state != KV_NODE_REMOVED && !refuses && (n->result.err != KV_OK || n->number < version);
}

static void await_version(struct kvctl *k, struct node *nodes, uint32_t count, int64_t version)
{
    for (uint32_t polls = 0, waiting = 1; waiting > 0 && polls < POLLS_MAX; polls++) {
        (void)usleep(POLL_US);
        waiting = 0;
        for (uint32_t i = 0; polls > 0 && i < count; i++)
            if (nodes[i].result.err == KV_OK && is_behind(&nodes[i], version))
                nodes_ask(k, &nodes[i], 1, KV_OP_KVACCESS, NULL, 0, 0);
        if (polls == 0) nodes_ask(k, nodes, count, KV_OP_KVACCESS, NULL, 0, 0);
        for (uint32_t i = 0; i < count; i++) waiting += nodes[i].result.err == KV_OK && is_behind(&nodes[i], version);
    }
    for (uint32_t i = 0; i < count; i++)
        if (is_behind(&nodes[i], version))
            kvctl_say(k, "node %u has not confirmed the change; it follows as soon as it reaches another node",
                      nodes[i].id);
}

int access_edit(struct kvctl *k, const char *const *words, uint32_t count)
{
    struct kv_slice args[WORDS_MAX];
    struct kv_result r;
    uint32_t node_count;
    int64_t version = 0;
    int code;
    assert(count <= WORDS_MAX);
    for (uint32_t i = 0; i < count; i++) args[i] = kv_str(words[i]);
    struct node *nodes = nodes_read(k, &node_count, &code);
    if (nodes == NULL) return code;
    if (kv_command(k->kv, KV_OP_ACCESSEDIT, args, count, &r) != KV_OK) {
        code = kvctl_fail(k, &r);
    } else {
        version = r.number;
        await_version(k, nodes, node_count, version);
        if (k->format == FORMAT_JSON) {
            struct kv_buf line = {0};
            struct kv_json json = output_record(&line);
            kv_json_i64(&json, "version", version);
            code = nodes_record_print(k, &json);
        } else if (!k->quiet) {
            puts("OK");
        }
    }
    nodes_free(nodes, node_count);
    return code;
}
