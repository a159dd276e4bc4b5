#include "tools/kvctl/keyspace/repair.h"

#include <inttypes.h>
#include <unistd.h>

#include "client/base/text.h"
#include "tools/kvctl/keyspace/zones.h"
#include "tools/kvctl/output.h"
#include "tools/kvctl/progress.h"

/* kvctl repair: starts anti-entropy for one AP keyspace on every node, and waits until all ranges are compared and all
 * hints are delivered. The nodes do the work, and go on if kvctl is interrupted. */
enum {
    POLL_US = 50 * 1000,
    BLOCKED_SECONDS = 3 /* long enough for links to come back after a split */
};

struct repair {
    struct kvctl *k;
    struct node *nodes;
    uint32_t node_count;
    char keyspace_id[24];
    bool is_full;
    char failure[128]; /* what a node said at the last poll about work that it cannot do */
    struct repair_node {
        bool is_started;
        uint64_t repaired, handed_off; /* the node's counters at its last answer */
    } seen[KV_NODES_MAX];
    uint64_t repaired, handed_off;    /* since the start */
    uint64_t pending, blocked, hints; /* at the last poll */
    const struct node *silent;        /* one that did not answer it */
};

/* How much a node's counter grew. It falls when the node restarts. */
static uint64_t growth(uint64_t *last, uint64_t now)
{
    uint64_t more = now > *last ? now - *last : 0;
    *last = now;
    return more;
}

static void repair_poll(struct repair *r)
{
    const struct kv_slice args[] = {kv_str(r->keyspace_id), kv_str(r->is_full ? "FULL" : "START")};
    r->failure[0] = '\0';
    r->pending = r->blocked = r->hints = 0;
    r->silent = NULL;
    for (uint32_t i = 0; i < r->node_count; i++) {
        struct node *n = &r->nodes[i];
        struct repair_node *seen = &r->seen[i];
        if (n->state == KV_NODE_REMOVED) continue;
        json_decref(n->json);
        n->json = NULL;
        nodes_ask(r->k, n, 1, KV_OP_KVREPAIR, args, seen->is_started ? 1 : 2, 0);
        const char *failure = nodes_text(n->json, "failure");
        if (failure[0] != '\0') (void)snprintf(r->failure, sizeof r->failure, "%s", failure);
        uint64_t repaired = growth(&seen->repaired, nodes_number(n->json, "repaired"));
        uint64_t handed_off = growth(&seen->handed_off, nodes_number(n->json, "handed_off"));
        r->repaired += seen->is_started ? repaired : 0;
        r->handed_off += seen->is_started ? handed_off : 0;
        r->pending += nodes_number(n->json, "pending");
        r->blocked += nodes_number(n->json, "blocked");
        r->hints += nodes_number(n->json, "hints");
        seen->is_started = n->json != NULL;
        if (n->json == NULL) r->silent = n;
    }
}

static int repair_wait(struct repair *r, struct progress *bar)
{
    uint64_t work_max = 1, moved = 0;
    double active_at = 0;
    for (;;) {
        repair_poll(r);
        uint64_t work = r->pending + r->hints;
        double now = progress_seconds(bar);
        if (work == 0 && r->silent == NULL) return EXIT_OK;
        if (r->silent != NULL && !router_retryable(r->silent->result.err))
            return r->silent->result.err == KV_OK ? EXIT_INTERNAL : kvctl_exit(r->silent->result.err, KV_APPLIED_NO);
        if (growth(&moved, r->repaired + r->handed_off) > 0 || r->pending > r->blocked) active_at = now;
        if (now - active_at > BLOCKED_SECONDS) return EXIT_NO_QUORUM;
        if (r->k->timeout_given && now * 1000 > r->k->timeout_ms) return EXIT_TIMEOUT;
        if (work > work_max) work_max = work;
        progress_show(bar, 1 - (double)work / (double)work_max, moved);
        usleep(POLL_US);
    }
}

static void repair_report(const struct repair *r, const char *name, int code, double seconds)
{
    if (r->k->format == FORMAT_JSON) {
        struct kv_buf line = {0};
        struct kv_json json = output_record(&line);
        kv_json_str(&json, "keyspace", name);
        kv_json_bool(&json, "complete", code == EXIT_OK);
        kv_json_u64(&json, "repaired", r->repaired);
        kv_json_u64(&json, "handed_off", r->handed_off);
        kv_json_u64(&json, "pending", r->pending);
        kv_json_u64(&json, "hints", r->hints);
        kv_json_double(&json, "seconds", seconds, 3);
        (void)nodes_record_print(r->k, &json);
    } else if (code == EXIT_OK) {
        printf("%s is repaired: %" PRIu64 " rows updated, %" PRIu64 " hints delivered, %.1f s\n", name, r->repaired,
               r->handed_off, seconds);
    }
    if (r->silent != NULL) kvctl_say(r->k, "incomplete: node %u: %s", r->silent->id, r->silent->result.text);
    else if (r->failure[0] != '\0') kvctl_say(r->k, "incomplete: %s; next: kvctl status", r->failure);
    else if (code != EXIT_OK)
        kvctl_say(r->k, "incomplete: %" PRIu64 " ranges and %" PRIu64 " hints %s; next: kvctl status", r->pending,
                  r->hints, code == EXIT_TIMEOUT ? "are left, and the nodes go on" : "wait for an unreachable owner");
}

static int keyspace_find(struct repair *r, const char *name)
{
    const struct kv_map_info *map = kv_client_map(kv_client_of(r->k->kv));
    for (uint32_t i = 0; i < map->keyspace_count; i++) {
        const struct kv_keyspace *keyspace = &map->keyspaces[i];
        if (!kv_slice_eq(keyspace->name, kv_str(name))) continue;
        if (keyspace->mode != KV_MODE_AP)
            return kvctl_usage(r->k, "%s is a CP keyspace: Raft keeps its replicas equal without repair", name);
        snprintf(r->keyspace_id, sizeof r->keyspace_id, "%u", keyspace->id);
        return EXIT_OK;
    }
    return keyspace_missing(r->k, name);
}

int repair_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)count;
    int code;
    struct repair r = {.k = k, .is_full = args_get(a, "full") != NULL};
    r.nodes = nodes_read(k, &r.node_count, &code);
    if (r.nodes == NULL) return code;
    code = keyspace_find(&r, words[0]);
    if (code == EXIT_OK) {
        struct progress bar;
        progress_start(&bar, k->progress, "repair", 0);
        code = repair_wait(&r, &bar);
        progress_end(&bar);
        repair_report(&r, words[0], code, progress_seconds(&bar));
    }
    nodes_free(r.nodes, r.node_count);
    return code;
}

/* One line, from the node that has been held up longest. */
static void purge_status(const struct node *nodes, uint32_t count, struct kv_buf *out)
{
    enum { WORTH_SAYING_MS = 1000 };
    static const char *const causes[][2] = {
        {"unreachable", "is out of reach, and may hold older rows; next: start it, or kvctl node remove"},
        {"handover", "waits for the last writes of a removed node, at most for ap.handover"},
        {"layout", "knows other owners of some partition"},
        {"checkpoint", "writes no checkpoint; next: check its disk"},
        {"hints", "holds hints, which concerns only their keyspaces; next: kvctl repair"}};
    json_t *longest = NULL;
    for (uint32_t i = 0; i < count; i++) {
        json_t *held = json_object_get(json_object_get(nodes[i].json, "ap"), "purge_held");
        if (nodes_number(held, "for_ms") > nodes_number(longest, "for_ms")) longest = held;
    }
    uint64_t for_ms = nodes_number(longest, "for_ms");
    for (size_t i = 0; for_ms >= WORTH_SAYING_MS && i < sizeof causes / sizeof causes[0]; i++)
        if (strcmp(nodes_text(longest, "reason"), causes[i][0]) == 0)
            kv_buf_printf(out, "purging of tombstones has been held up for %" PRIu64 "s: node %" PRIu64 " %s\n",
                          for_ms / 1000, nodes_number(longest, "node"), causes[i][1]);
}

void repair_status_table(struct kvctl *k, const struct node *nodes, uint32_t count, struct kv_buf *out)
{
    static const char *const heads[] = {"NODE", "HINTS", "HINT SIZE", "HANDED OFF", "REPAIRED", "LAST REPAIR"};
    enum { COLUMNS = sizeof heads / sizeof heads[0] };
    bool has_ap = false;
    for (uint32_t i = 0; i < count; i++) has_ap |= json_object_get(nodes[i].json, "ap") != NULL;
    if (!has_ap) return;
    uint64_t now_ms = kv_client_wall_ms(kv_client_of(k->kv));
    struct output_table t;
    output_table_init(&t, COLUMNS, "rrrrr.");
    for (uint32_t i = 0; i < COLUMNS; i++) output_table_cell(&t, "%s", heads[i]);
    for (uint32_t i = 0; i < count; i++) {
        json_t *ap = json_object_get(nodes[i].json, "ap");
        if (ap == NULL) continue;
        char size[24];
        uint64_t last_ms = nodes_number(ap, "last_repair_ms");
        nodes_size_text(nodes_number(ap, "hint_bytes"), size);
        output_table_cell(&t, "%u", nodes[i].id);
        output_table_cell(&t, "%" PRIu64, nodes_number(ap, "hints"));
        output_table_cell(&t, "%s", size);
        output_table_cell(&t, "%" PRIu64, nodes_number(ap, "handed_off"));
        output_table_cell(&t, "%" PRIu64, nodes_number(ap, "repaired"));
        if (last_ms == 0) output_table_cell(&t, "none since start");
        else output_table_cell(&t, "%" PRIu64 "s ago", now_ms > last_ms ? (now_ms - last_ms) / 1000 : 0);
    }
    kv_buf_append_u8(out, '\n');
    output_table_print(&t, out);
    purge_status(nodes, count, out);
}
