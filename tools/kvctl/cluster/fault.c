#include <time.h>

#include "client/base/text.h"
#include "tools/kvctl/nodes.h"
#include "tools/kvctl/output.h"

/* `fault partition|delay|list|clear`. One node takes the change and spreads it; the command returns once every node
 * that answers enforces it. */
enum { TTL_MS_DEFAULT = 10 * 60 * 1000, POLL_MS = 10 };

static void groups_text(json_t *groups, struct kv_buf *out)
{
    if (json_array_size(groups) == 0) kv_buf_append_text(out, "all nodes");
    for (size_t g = 0; g < json_array_size(groups); g++) {
        json_t *group = json_array_get(groups, g);
        if (g > 0) kv_buf_append_text(out, " | ");
        for (size_t i = 0; i < json_array_size(group); i++)
            kv_buf_printf(out, "%s%lld", i > 0 ? "," : "", json_integer_value(json_array_get(group, i)));
    }
}

static int faults_print(struct kvctl *k, json_t *state)
{
    json_t *faults = json_object_get(state, "faults");
    struct kv_buf out = {0};
    if (k->format == FORMAT_JSON) {
        struct kv_json json = output_record(&out);
        nodes_json_put(&json, "faults", faults);
        return nodes_record_print(k, &json);
    }
    if (json_array_size(faults) == 0) kv_buf_append_text(&out, "no faults\n");
    for (size_t i = 0; i < json_array_size(faults); i++) {
        json_t *fault = json_array_get(faults, i);
        unsigned long long delay_ms = nodes_number(fault, "delay_ms"), ttl_ms = nodes_number(fault, "ttl_ms");
        output_escaped(&out, kv_str(nodes_text(fault, "kind")));
        if (delay_ms > 0) kv_buf_printf(&out, " of %llu ms each way", delay_ms);
        kv_buf_append_text(&out, " between ");
        groups_text(json_object_get(fault, "groups"), &out);
        kv_buf_printf(&out, ", expires in %llu s\n", (ttl_ms + 999) / 1000);
    }
    return nodes_buf_print(k, &out);
}

/* Asks one node, or any if `node` is 0. NULL: said why, and set *code. */
static json_t *ask(struct kvctl *k, uint32_t node, const struct kv_slice *args, uint32_t count, int *code)
{
    struct kv_result r;
    if (kv_admin(k->kv, node, KV_OP_KVFAULT, args, count, &r) != KV_OK) {
        *code = kvctl_fail(k, &r);
        return NULL;
    }
    json_t *state = json_loadb((const char *)r.value.data, r.value.size, 0, NULL);
    if (state == NULL) kvctl_say(k, "the answer of node %u is not JSON", r.node);
    *code = state == NULL ? EXIT_INTERNAL : EXIT_OK;
    return state;
}

static bool enforces(json_t *state, json_t *wanted)
{
    json_t *have = json_object_get(state, "versions"), *want = json_object_get(wanted, "versions");
    for (size_t i = 0; i < json_array_size(want); i++)
        if (json_integer_value(json_array_get(have, i)) < json_integer_value(json_array_get(want, i))) return false;
    return json_is_true(json_object_get(state, "settled"));
}

static int await_node(struct kvctl *k, uint32_t node, json_t *wanted)
{
    struct kv_slice list = kv_str("list");
    for (uint64_t waited_ms = 0; waited_ms <= k->timeout_ms; waited_ms += POLL_MS) {
        int code;
        json_t *state = ask(k, node, &list, 1, &code);
        bool done = state == NULL || enforces(state, wanted);
        json_decref(state);
        if (done) return code;
        (void)nanosleep(&(struct timespec){.tv_nsec = (long)KV_MS(POLL_MS)}, NULL);
    }
    kvctl_say(k, "the change has not reached node %u yet; next: kvctl fault list", node);
    return EXIT_TIMEOUT;
}

static bool takes_faults(const struct node *n)
{
    return json_is_true(json_object_get(n->json, "enabled"));
}

/* A new fault is refused if any node has faults turned off. Clearing must work regardless. */
static int change(struct kvctl *k, const struct kv_slice *args, uint32_t arg_count, bool is_new_fault)
{
    int code;
    uint32_t count, target = 0;
    struct kv_slice list = kv_str("list");
    struct node *nodes = nodes_read(k, &count, &code);
    if (nodes == NULL) return code;
    nodes_ask(k, nodes, count, KV_OP_KVFAULT, &list, 1, 0);
    for (const struct node *n = nodes; n < nodes + count && code == EXIT_OK; n++) {
        if (takes_faults(n)) {
            target = n->id;
        } else if (n->json != NULL && is_new_fault) {
            kvctl_say(k, "fault injection is off on node %u; start every node with fault.enabled: true", n->id);
            code = EXIT_AUTH;
        }
    }
    json_t *state = code == EXIT_OK ? ask(k, target, args, arg_count, &code) : NULL;
    for (const struct node *n = nodes; n < nodes + count && code == EXIT_OK; n++) {
        if (takes_faults(n)) code = await_node(k, n->id, state);
        else if (n->json == NULL && n->state != KV_NODE_REMOVED && !k->quiet)
            kvctl_say(k, "node %u does not answer; the others will tell it when it is back", n->id);
    }
    if (code == EXIT_OK) code = faults_print(k, state);
    json_decref(state);
    nodes_free(nodes, count);
    return code;
}

static bool milliseconds_parse(const char *text, int64_t *ms)
{
    uint64_t ns;
    if (!kv_parse_duration(text, &ns) || ns < KV_MS(1)) return false;
    *ms = (int64_t)(ns / KV_MS(1));
    return true;
}

/* A partition if `delay_ms` is 0. */
static int inject(struct kvctl *k, const struct args *a, int64_t delay_ms, const char *const *groups, uint32_t count)
{
    const char *ttl = args_get(a, "ttl");
    int64_t ttl_ms = TTL_MS_DEFAULT;
    if (ttl != NULL && !milliseconds_parse(ttl, &ttl_ms))
        return kvctl_usage(k, "--ttl %.40s: not a duration, as 30s", ttl);
    struct kv_buf joined = {0};
    for (uint32_t i = 0; i < count; i++) kv_buf_printf(&joined, "%s%s", i > 0 ? " " : "", groups[i]);
    char ttl_text[21], delay_text[21];
    struct kv_slice args[] = {kv_str(delay_ms == 0 ? "partition" : "delay"),
                              kv_slice(ttl_text, kv_format_i64(ttl_ms, ttl_text)), kv_buf_slice(&joined),
                              kv_slice(delay_text, kv_format_i64(delay_ms, delay_text))};
    if (joined.failed) kvctl_say(k, "out of memory");
    int code = joined.failed ? EXIT_INTERNAL : change(k, args, delay_ms == 0 ? 3 : 4, true);
    kv_buf_free(&joined);
    return code;
}

int fault_partition_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    return inject(k, a, 0, words, count);
}

int fault_delay_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    int64_t delay_ms;
    if (!milliseconds_parse(words[0], &delay_ms))
        return kvctl_usage(k, "%.40s: not a duration; as: kvctl fault delay 50ms 3", words[0]);
    return inject(k, a, delay_ms, words + 1, count - 1);
}

int fault_clear_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)a, (void)words, (void)count;
    struct kv_slice clear = kv_str("clear");
    return change(k, &clear, 1, false);
}

int fault_list_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)a, (void)words, (void)count;
    struct kv_slice list = kv_str("list");
    int code = kvctl_open(k);
    json_t *state = code == EXIT_OK ? ask(k, 0, &list, 1, &code) : NULL;
    if (state != NULL) code = faults_print(k, state);
    json_decref(state);
    return code;
}
