#include <stdlib.h>
#include <unistd.h>

#include "server/commands/catalog/restore_record.h"
#include "server/protocol/admin/survey.h"
#include "tools/kvctl/keyspace/quarantine.h"
#include "tools/kvctl/keyspace/repair.h"
#include "tools/kvctl/nodes.h"
#include "tools/kvctl/output.h"

/* kvctl status: groups put together from what every node says of its own replicas. Those of which nobody says anything are in
 * the map: all nodes that have one are down. */

enum { GROUPS_MAX = 4096, ELECTION_MS = 1000, POLL_US = 50000 };

struct group {
    uint32_t id;
    char keyspace[KV_NAME_BYTES_MAX + 1];
    uint32_t leader;
    uint64_t term, commit, applied_min;
    uint32_t answered;
    bool led;     /* its leader answered */
    bool is_down; /* no majority of its nodes answered */
    bool is_mapped;
    struct survey_counts replicas;
    double ops;
    uint64_t bytes;
    bool sized;
};

static struct group *group_of(struct group *groups, uint32_t *count, uint32_t id)
{
    for (uint32_t i = 0; i < *count; i++)
        if (groups[i].id == id) return &groups[i];
    if (*count == GROUPS_MAX) return NULL;
    groups[*count] = (struct group){.id = id, .applied_min = UINT64_MAX};
    return &groups[(*count)++];
}

/* Of two leaders the one of the later term leads. */
static void group_leader(struct group *g, uint32_t node, json_t *group)
{
    uint64_t term = nodes_number(group, "term");
    if (g->led && term <= g->term) return;
    g->led = true;
    g->leader = node;
    g->term = term;
    g->commit = nodes_number(group, "commit");
    g->bytes = nodes_number(group, "bytes");
    g->sized = json_is_integer(json_object_get(group, "bytes"));
}

static int group_order(const void *a, const void *b)
{
    const struct group *x = a, *y = b;
    return x->id < y->id ? -1 : x->id > y->id;
}

/* Whether or not they have the replica: a new partition appears on one node after another. */
static bool has_majority_up(const struct kv_partition_info *p, const struct node *nodes, uint32_t count)
{
    uint32_t up = 0;
    for (const struct node *n = nodes; n < nodes + count; n++)
        for (uint32_t i = 0; i < p->node_count; i++) up += n->id == p->nodes[i] && n->json != NULL;
    return 2 * up > p->node_count;
}

static uint32_t groups_collect(const struct kv_map_info *map, const struct node *nodes, uint32_t count, struct group *groups)
{
    uint32_t group_count = 0;
    for (uint32_t i = 0; i < count; i++) {
        size_t index;
        json_t *group;
        json_array_foreach(json_object_get(nodes[i].json, "groups"), index, group)
        {
            struct group *g = group_of(groups, &group_count, (uint32_t)nodes_number(group, "id"));
            if (g == NULL) break;
            nodes_keyspace(map, nodes_number(group, "keyspace"), g->keyspace);
            g->answered++;
            g->ops += json_number_value(json_object_get(group, "reads")) + json_number_value(json_object_get(group, "writes"));
            if (nodes_number(group, "applied") < g->applied_min) g->applied_min = nodes_number(group, "applied");
            if (strcmp(nodes_text(group, "role"), "leader") == 0) group_leader(g, nodes[i].id, group);
        }
    }
    struct survey *survey = survey_create();
    for (uint32_t i = 0; i < count; i++) survey_add(survey, nodes[i].json);
    for (uint32_t i = 0; i < group_count; i++) groups[i].replicas = survey_counts(survey, groups[i].id);
    survey_destroy(survey);
    for (uint32_t i = 0; i < map->partition_count; i++) {
        const struct kv_partition_info *p = &map->partitions[i];
        struct group *g = group_of(groups, &group_count, p->id);
        if (g == NULL) continue;
        g->is_mapped = true;
        g->is_down = !has_majority_up(p, nodes, count);
        if (g->answered > 0) continue;
        nodes_keyspace(map, p->keyspace, g->keyspace);
        g->replicas.voters = p->node_count;
    }
    for (uint32_t i = group_count; i-- > 0;)
        if (hidden_name_restore(kv_str(groups[i].keyspace)) != 0) groups[i] = groups[--group_count];
    qsort(groups, group_count, sizeof *groups, group_order);
    return group_count;
}

/* A keyspace with keys in none of the groups, or NULL. Nobody knows of a partition that has no open replica and has had
 * no leader since the nodes started. A group that the map lacks shows that the map is merely behind. */
static const struct kv_keyspace *incomplete_keyspace(struct kvctl *k, const struct group *groups, uint32_t count)
{
    const struct kv_map_info *map = kv_client_map(kv_client_of(k->kv));
    for (uint32_t i = 0; i < map->keyspace_count; i++) {
        bool is_incomplete = !keyspace_is_hidden(&map->keyspaces[i]) && nodes_map_has_gap(map, &map->keyspaces[i]);
        for (const struct group *g = groups; is_incomplete && g < groups + count; g++)
            is_incomplete = g->is_mapped || !kv_slice_eq(kv_str(g->keyspace), map->keyspaces[i].name);
        if (is_incomplete) return &map->keyspaces[i];
    }
    return NULL;
}

/* Some groups are missing or show no quorum, but none is down: they may be new, or changing their leaders just now. */
static bool may_be_electing(struct kvctl *k, const struct group *groups, uint32_t count)
{
    bool is_any = incomplete_keyspace(k, groups, count) != NULL;
    for (const struct group *g = groups; g < groups + count; g++) {
        if (g->replicas.has_quorum) continue;
        if (g->is_down) return false;
        is_any = true;
    }
    return is_any;
}

/* As nodes_read_status(), and fills `groups`. It asks again for up to ELECTION_MS while leaders may be changing. */
static struct node *groups_read(struct kvctl *k, uint32_t *node_count, struct group *groups, uint32_t *group_count,
                                int *code)
{
    for (uint64_t end_ms = 0;; (void)usleep(POLL_US)) {
        struct node *nodes = nodes_read_status(k, node_count, code);
        if (nodes == NULL) return NULL;
        *group_count = groups_collect(kv_client_map(kv_client_of(k->kv)), nodes, *node_count, groups);
        if (end_ms == 0) end_ms = kvctl_now_ms() + kvctl_allow_distance(k, ELECTION_MS);
        if (!may_be_electing(k, groups, *group_count) || kvctl_now_ms() >= end_ms) return nodes;
        nodes_free(nodes, *node_count);
    }
}

static uint64_t lag_of(const struct group *g)
{
    return g->led && g->commit > g->applied_min ? g->commit - g->applied_min : 0;
}

static void uptime_text(uint64_t ms, char out[24])
{
    uint64_t s = ms / 1000;
    if (s < 60) snprintf(out, 24, "%llus", (unsigned long long)s);
    else if (s < 3600) snprintf(out, 24, "%llum%02llus", (unsigned long long)(s / 60), (unsigned long long)(s % 60));
    else if (s < 86400)
        snprintf(out, 24, "%lluh%02llum", (unsigned long long)(s / 3600), (unsigned long long)(s / 60 % 60));
    else snprintf(out, 24, "%llud%02lluh", (unsigned long long)(s / 86400), (unsigned long long)(s / 3600 % 24));
}

static void version_text(json_t *status, char out[64])
{
    json_t *v = json_object_get(status, "version");
    if (json_is_string(v)) snprintf(out, 64, "%s", json_string_value(v));
    else snprintf(out, 64, "%llu", (unsigned long long)nodes_number(status, "version"));
}

static void remark_cell(struct output_table *t, json_t *status)
{
    char stall[64] = "", rollback[64] = "";
    const char *stalled = json_string_value(json_object_get(status, "disk_stall"));
    unsigned long long rolled_back = nodes_number(status, "replicas_rolled_back");
    if (stalled != NULL && strcmp(stalled, "none") != 0)
        snprintf(stall, sizeof stall, "disk stalled (%s), gives up leadership ", stalled);
    if (rolled_back > 0)
        snprintf(rollback, sizeof rollback, "data was rolled back, %llu replicas replaced ", rolled_back);
    bool is_ahead = nodes_number(status, "partition_clock_ahead_s") > 0;
    char quarantine[64] = "";
    if (quarantine_count(status) > 0)
        (void)snprintf(quarantine, sizeof quarantine, "%u replicas quarantined ", quarantine_count(status));
    char behind[64] = "";
    if (nodes_number(status, "replicas_behind") > 0)
        (void)snprintf(behind, sizeof behind, "%llu replicas catching up ",
                       (unsigned long long)nodes_number(status, "replicas_behind"));
    output_table_cell(t, "%s%s%s%s%s%s%s", quarantine, behind,
                      json_is_true(json_object_get(status, "full")) ? "disk full " : "", stall, rollback,
                      is_ahead ? "partition clocks are ahead, see kvctl clock reset " : "",
                      json_is_true(json_object_get(status, "clock_alarm")) ? "clock is off" : "");
}

static void nodes_table(struct node *nodes, uint32_t count, struct kv_buf *out)
{
    struct output_table t;
    output_table_init(&t, 9, "r...rrrr.");
    static const char *const heads[] = {"NODE", "ADDRESS", "STATE", "VERSION", "UPTIME", "LOG", "DISK", "MEMTABLE", "REMARK"};
    for (uint32_t i = 0; i < 9; i++) output_table_cell(&t, "%s", heads[i]);
    for (uint32_t i = 0; i < count; i++) {
        json_t *s = nodes[i].json;
        char version[64] = "", uptime[24] = "", sizes[3][24] = {"", "", ""};
        static const char *const fields[] = {"log_bytes", "disk_bytes", "memtable_bytes"};
        if (s != NULL) {
            version_text(s, version);
            uptime_text(nodes_number(s, "uptime_ms"), uptime);
            for (int f = 0; f < 3; f++) nodes_size_text(nodes_number(s, fields[f]), sizes[f]);
        }
        output_table_cell(&t, "%u", nodes[i].id);
        output_table_address(&t, nodes[i].addr.host, nodes[i].addr.port);
        output_table_cell(&t, "%s", s != NULL ? "up" : "down");
        output_table_cell(&t, "%s", version);
        output_table_cell(&t, "%s", uptime);
        for (int f = 0; f < 3; f++) output_table_cell(&t, "%s", sizes[f]);
        if (s == NULL && nodes[i].result.err == KV_UNAVAILABLE) output_table_cell(&t, "cannot be reached");
        else if (s == NULL) output_table_cell(&t, "%s", kv_err_text(nodes[i].result.err));
        else remark_cell(&t, s);
    }
    output_table_print(&t, out);
}

static void groups_table(const struct group *groups, uint32_t count, struct kv_buf *out)
{
    struct output_table t;
    output_table_init(&t, 10, "r.rrrrrrr.");
    static const char *const heads[] = {"GROUP", "KEYSPACE", "LEADER", "TERM", "COMMIT", "LAG", "OPS/S", "SIZE", "ACTIVE", "QUORUM"};
    for (uint32_t i = 0; i < 10; i++) output_table_cell(&t, "%s", heads[i]);
    for (uint32_t i = 0; i < count; i++) {
        const struct group *g = &groups[i];
        output_table_cell(&t, "%u", g->id);
        output_table_cell(&t, "%s", g->keyspace);
        if (g->led) output_table_cell(&t, "%u", g->leader);
        else output_table_cell(&t, "-");
        output_table_cell(&t, "%llu", (unsigned long long)g->term);
        output_table_cell(&t, "%llu", (unsigned long long)g->commit);
        output_table_cell(&t, "%llu", (unsigned long long)lag_of(g));
        char size[24] = "";
        if (g->sized) nodes_size_text(g->bytes, size);
        output_table_cell(&t, "%.0f", g->ops);
        output_table_cell(&t, "%s", size);
        output_table_cell(&t, "%u/%u", g->replicas.active, g->replicas.voters);
        output_table_cell(&t, "%s", g->replicas.has_quorum ? "yes" : "NO");
    }
    output_table_print(&t, out);
}

static void group_json(struct kv_json *json, const struct group *g)
{
    json_t *ops = json_real(g->ops); /* with all its digits */
    kv_json_object(json, NULL);
    kv_json_u64(json, "id", g->id);
    kv_json_str(json, "keyspace", g->keyspace);
    if (g->led) kv_json_u64(json, "leader", g->leader);
    else kv_json_null(json, "leader");
    kv_json_u64(json, "term", g->term);
    kv_json_u64(json, "commit", g->commit);
    kv_json_u64(json, "lag", lag_of(g));
    nodes_json_put(json, "ops", ops);
    if (g->sized) kv_json_u64(json, "bytes", g->bytes);
    else kv_json_null(json, "bytes");
    kv_json_u64(json, "voters", g->replicas.voters);
    kv_json_u64(json, "active", g->replicas.active);
    kv_json_u64(json, "whole", g->replicas.whole);
    kv_json_bool(json, "quorum", g->replicas.has_quorum);
    kv_json_object_end(json);
    json_decref(ops);
}

static int status_json(const struct kvctl *k, const struct node *nodes, uint32_t node_count, const struct group *groups,
                       uint32_t group_count, bool quorum)
{
    struct kv_buf out = {0};
    struct kv_json json = output_record(&out);
    kv_json_array(&json, "nodes");
    for (uint32_t i = 0; i < node_count; i++) {
        kv_json_object(&json, NULL);
        nodes_json_members(&json, &nodes[i]);
        kv_json_object_end(&json);
    }
    kv_json_array_end(&json);
    kv_json_array(&json, "groups");
    for (uint32_t i = 0; i < group_count; i++) group_json(&json, &groups[i]);
    kv_json_array_end(&json);
    kv_json_bool(&json, "quorum", quorum);
    return nodes_record_print(k, &json);
}

int status_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)a;
    (void)words;
    (void)count;
    int code;
    uint32_t node_count, group_count, without = 0;
    struct group *groups = calloc(GROUPS_MAX, sizeof *groups);
    if (groups == NULL) {
        kvctl_say(k, "out of memory");
        return EXIT_INTERNAL;
    }
    struct node *nodes = groups_read(k, &node_count, groups, &group_count, &code);
    if (nodes == NULL) {
        free(groups);
        return code;
    }
    for (uint32_t i = 0; i < group_count; i++) without += !groups[i].replicas.has_quorum;
    const struct kv_keyspace *incomplete = incomplete_keyspace(k, groups, group_count);
    bool quorum = group_count > 0 && without == 0 && incomplete == NULL;
    if (k->format == FORMAT_JSON) {
        code = status_json(k, nodes, node_count, groups, group_count, quorum);
    } else {
        struct kv_buf out;
        kv_buf_init(&out, 0);
        nodes_table(nodes, node_count, &out);
        kv_buf_append_u8(&out, '\n');
        groups_table(groups, group_count, &out);
        repair_status_table(k, nodes, node_count, &out);
        code = nodes_buf_print(k, &out);
    }
    if (code == EXIT_OK && !quorum) {
        const char *next = "kvctl doctor";
        for (uint32_t i = 0; i < node_count; i++)
            if (nodes[i].json == NULL) next = "start the nodes that are down";
        if (nodes_are_empty(nodes, node_count)) kvctl_say(k, "%s", NODES_BOOTSTRAP_ADVICE);
        else if (without == 0 && incomplete != NULL)
            kvctl_say(k, "some keys of keyspace %.*s are in none of these groups; next: %s", (int)incomplete->name.size,
                      (const char *)incomplete->name.data, next);
        else kvctl_say(k, "%u of %u groups lack a quorum; next: %s", without, group_count, next);
        code = EXIT_NO_QUORUM;
    }
    free(groups);
    nodes_free(nodes, node_count);
    return code;
}
