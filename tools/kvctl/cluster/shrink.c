#include <unistd.h>

#include "client/base/host.h"
#include "client/base/pod_name.h"
#include "client/base/text.h"
#include "tools/kvctl/nodes.h"

/* kvctl node shrink: prepares a StatefulSet for fewer pods, by `node drain` and `node remove`.
 *
 * No node is removed before all are drained, because a removed pod that restarts would join again. */
constexpr uint32_t POLL_US = 500'000;
constexpr uint32_t CALL_MS = 5000;

struct surplus {
    uint32_t ids[KV_NODES_MAX], count;
    uint32_t replicas; /* on all of them */
};

static int surplus_read(struct kvctl *k, uint64_t pods, struct surplus *out)
{
    uint32_t count;
    int code;
    struct node *nodes = nodes_read(k, &count, &code);
    *out = (struct surplus){};
    if (nodes == nullptr) return code;
    for (const struct node *n = nodes; n < nodes + count; n++) {
        struct pod_name name;
        if (n->state == KV_NODE_REMOVED) continue;
        if (!pod_name_parse(kv_str(kv_host_name(n->addr.host)), &name) || name.ordinal < pods) continue;
        out->ids[out->count++] = n->id;
        out->replicas += n->replicas;
    }
    nodes_free(nodes, count);
    return EXIT_OK;
}

/* Runs the kvctl command for each surplus node, and stops at the first failure. */
static int surplus_run(struct kvctl *k, const struct args *a, const struct surplus *s, const char *command)
{
    const char *own = k->command;
    int code = EXIT_OK;
    k->command = command;
    for (uint32_t i = 0; i < s->count && code == EXIT_OK; i++) {
        char id[16];
        (void)snprintf(id, sizeof id, "%u", s->ids[i]);
        code = node_state_run(k, a, (const char *[]){id}, 1);
    }
    k->command = own;
    return code;
}

int node_shrink_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t)
{
    uint64_t pods, deadline_ms = kvctl_now_ms() + k->timeout_ms;
    struct surplus s;
    if (!kv_parse_u64(kv_str(words[0]), &pods) || pods == 0)
        return kvctl_usage(k, "'%.40s' is not a number of pods from 1 on", words[0]);
    if (k->timeout_ms > CALL_MS) k->timeout_ms = CALL_MS;
    int code = surplus_read(k, pods, &s);
    if (code == EXIT_OK) code = surplus_run(k, a, &s, "node drain");
    while (code == EXIT_OK && s.count > 0) {
        if (s.replicas == 0 && surplus_run(k, a, &s, "node remove") == EXIT_OK) break;
        if (kvctl_now_ms() >= deadline_ms) {
            kvctl_say(k, "the nodes are still draining; next: kvctl job list, and again with a longer --timeout");
            return EXIT_TIMEOUT;
        }
        (void)usleep(POLL_US);
        code = surplus_read(k, pods, &s);
    }
    return code;
}
