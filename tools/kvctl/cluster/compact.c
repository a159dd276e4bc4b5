#include <inttypes.h>
#include <unistd.h>

#include "tools/kvctl/node_call.h"
#include "tools/kvctl/progress.h"

/* kvctl node compact: compacts one node after the other. A compaction that has begun goes on without kvctl. */
enum { POLL_US = 50 * 1000 };

struct outcome {
    uint64_t bytes_before, bytes_after;
};

static int compact_store(struct kvctl *k, struct node_call *c, struct outcome *out)
{
    struct kv_slice start = kv_str("START");
    struct progress bar;
    json_t *state = NULL;
    uint64_t compactions = 0;
    progress_start(&bar, k->progress, "compact", 0);
    for (bool is_first = true; is_first || json_is_true(json_object_get(state, "running")); is_first = false) {
        if (!is_first) usleep(POLL_US);
        node_call_send(k, c, KV_OP_KVCOMPACT, &start, is_first);
        if (node_call_wait(k, c) != KV_OK) break;
        json_decref(state);
        state = node_call_json(c);
        if (is_first) out->bytes_before = nodes_number(state, "file_bytes");
        if (is_first) compactions = nodes_number(state, "compactions");
        double share = (double)nodes_number(state, "copied_bytes") / (double)(nodes_number(state, "used_bytes") + 1);
        progress_show(&bar, share < 1 ? share : 1, 0);
    }
    progress_end(&bar);
    int code = c->result.err == KV_OK ? EXIT_OK : node_call_fail(k, c);
    if (code == EXIT_OK && nodes_number(state, "compactions") <= compactions) {
        char used[24];
        const char *error = nodes_text(state, "error");
        nodes_size_text(nodes_number(state, "used_bytes"), used);
        if (error[0] == '\0') kvctl_say(k, "node %u restarted before it was done; next: run this again", c->node);
        else kvctl_say(k, "node %u is unchanged: %s; compaction needs room for a copy of %s", c->node, error, used);
        code = EXIT_INTERNAL;
    }
    out->bytes_after = nodes_number(state, "file_bytes");
    json_decref(state);
    return code;
}

static int compact_node(struct kvctl *k, uint32_t id)
{
    struct outcome out = {0};
    struct node_call c = {.node = id};
    int code = compact_store(k, &c, &out);
    kv_buf_free(&c.value);
    if (code != EXIT_OK) return code;
    char before[24], after[24];
    nodes_size_text(out.bytes_before, before);
    nodes_size_text(out.bytes_after, after);
    if (k->format == FORMAT_JSON) {
        struct kv_buf line = {0};
        struct kv_json json = output_record(&line);
        kv_json_u64(&json, "node", id);
        kv_json_u64(&json, "bytes_before", out.bytes_before);
        kv_json_u64(&json, "bytes_after", out.bytes_after);
        code = nodes_record_print(k, &json);
    } else {
        printf("node %u: %s -> %s\n", id, before, after);
    }
    return kvctl_flush(k) == EXIT_OK ? code : EXIT_INTERNAL;
}

int node_compact_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)a;
    uint32_t id = 0, node_count, found = 0;
    int code;
    if (count > 0 && !nodes_id(k, words[0], &id)) return EXIT_USAGE;
    struct node *nodes = nodes_read(k, &node_count, &code);
    if (nodes == NULL) return code;
    code = EXIT_OK;
    for (uint32_t i = 0; i < node_count && code == EXIT_OK; i++) {
        if (nodes[i].state == KV_NODE_REMOVED || (id != 0 && nodes[i].id != id)) continue;
        found++;
        code = compact_node(k, nodes[i].id);
    }
    nodes_free(nodes, node_count);
    return found == 0 ? nodes_unknown(k, id) : code;
}
