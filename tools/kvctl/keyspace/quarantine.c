#include "tools/kvctl/keyspace/quarantine.h"

#include <inttypes.h>
#include <unistd.h>

#include "client/base/text.h"
#include "tools/kvctl/node_call.h"
#include "tools/kvctl/output.h"

enum { POLL_US = 100 * 1000, POLLS_MAX = 300 };

struct survey { /* the status of all nodes, and the entry in question */
    struct node *nodes;
    uint32_t count, partition;
    uint64_t index;
};

static json_t *group_at(json_t *status, size_t i)
{
    return json_array_get(json_object_get(status, "groups"), i);
}

static uint64_t stopped_at(json_t *group) /* 0: it is not quarantined */
{
    return nodes_number(json_object_get(group, "quarantine"), "index");
}

uint32_t quarantine_count(json_t *status)
{
    uint32_t count = 0;
    for (size_t i = 0; group_at(status, i) != NULL; i++) count += stopped_at(group_at(status, i)) != 0;
    return count;
}

/* The node's replica of the partition, or NULL. */
static json_t *replica_of(const struct survey *s, const struct node *n)
{
    for (size_t i = 0; group_at(n->json, i) != NULL; i++)
        if (nodes_number(group_at(n->json, i), "id") == s->partition) return group_at(n->json, i);
    return NULL;
}

static int survey_begin(struct kvctl *k, const char *partition, struct survey *s)
{
    uint64_t id = 0;
    int code = EXIT_OK;
    if (!kv_parse_u64(kv_str(partition), &id) || id > INT32_MAX)
        return kvctl_usage(k, "'%s' is not the id of a partition", partition);
    s->partition = (uint32_t)id;
    s->nodes = nodes_read_status(k, &s->count, &code);
    return s->nodes == NULL ? code : EXIT_OK;
}

static enum kv_err send_step(struct kvctl *k, const struct survey *s, struct node_call *c, const char *step)
{
    char partition[12], index[24];
    (void)snprintf(partition, sizeof partition, "%u", s->partition);
    (void)snprintf(index, sizeof index, "%" PRIu64, s->index);
    node_call_send(k, c, KV_OP_KVQUARANTINE, (struct kv_slice[]){kv_str(step), kv_str(partition), kv_str(index)}, 3);
    enum kv_err err = node_call_wait(k, c);
    kv_buf_free(&c->value);
    return err;
}

/* Waits until the node has applied the entry, and says so. */
static int await_applied(struct kvctl *k, const struct survey *s, struct node *n, const char *outcome)
{
    for (int polls = 0; polls < POLLS_MAX; polls++) {
        json_decref(n->json);
        n->json = NULL;
        nodes_ask(k, n, 1, KV_OP_KVSTATUS, NULL, 0, 0);
        if (nodes_number(replica_of(s, n), "applied") >= s->index) {
            int code = EXIT_OK;
            if (k->format == FORMAT_JSON) {
                struct kv_buf line = {0};
                struct kv_json json = output_record(&line);
                kv_json_u64(&json, "partition", s->partition);
                kv_json_u64(&json, "node", n->id);
                kv_json_u64(&json, "index", s->index);
                kv_json_str(&json, "outcome", outcome);
                code = nodes_record_print(k, &json);
            } else {
                printf("node %u: entry %" PRIu64 " of partition %u is %s\n", n->id, s->index, s->partition, outcome);
            }
            return kvctl_flush(k) == EXIT_OK ? code : EXIT_INTERNAL;
        }
        if (n->json == NULL && n->result.err != KV_TIMEOUT) break;
        usleep(POLL_US);
    }
    kvctl_say(k, "node %u %s entry %" PRIu64 "; next: look into its log", n->id,
              n->json == NULL ? "stopped answering at" : "has not yet applied", s->index);
    return EXIT_NO_QUORUM;
}

/* ---- partition quarantine ---- */

static json_t *rows_of(struct kvctl *k, const struct survey *s)
{
    json_t *rows = json_array(), *g;
    for (const struct node *n = s->nodes; n < s->nodes + s->count; n++) {
        if (n->json == NULL && n->state != KV_NODE_REMOVED) kvctl_say(k, "node %u does not answer", n->id);
        for (size_t i = 0; (g = group_at(n->json, i)) != NULL; i++) {
            if (stopped_at(g) == 0) continue;
            json_t *row = json_pack("{s:O, s:i}", "partition", json_object_get(g, "id"), "node", (int)n->id);
            (void)json_object_update(row, json_object_get(g, "quarantine"));
            (void)json_array_append_new(rows, row);
        }
    }
    return rows;
}

int partition_quarantine_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    static const char *const heads[] = {"PARTITION", "NODE", "INDEX", "DEATHS", "OPERATION", "CAUSE", "VOID"};
    static const char *const members[] = {"partition", "node", "index", "deaths", "operation", "cause", "void"};
    enum { COLUMNS = 7, NUMBERS = 4 };
    (void)a, (void)words, (void)count;
    struct survey s = {0};
    int code;
    s.nodes = nodes_read_status(k, &s.count, &code);
    if (s.nodes == NULL) return code;
    json_t *rows = rows_of(k, &s);
    nodes_free(s.nodes, s.count);
    struct kv_buf out = {0};
    if (k->format == FORMAT_JSON) {
        struct kv_json json = kv_json_writer(&out);
        nodes_json_put(&json, NULL, rows);
        kv_json_line_end(&json);
        json_decref(rows);
        return nodes_buf_print(k, &out);
    }
    struct output_table t;
    output_table_init(&t, COLUMNS, "rrrr...");
    for (int c = 0; c < COLUMNS; c++) output_table_cell(&t, "%s", heads[c]);
    for (size_t i = 0; i < json_array_size(rows); i++) {
        json_t *row = json_array_get(rows, i);
        for (int c = 0; c < NUMBERS; c++) output_table_cell(&t, "%" PRIu64, nodes_number(row, members[c]));
        for (int c = NUMBERS; c < COLUMNS; c++) output_table_cell(&t, "%s", nodes_text(row, members[c]));
    }
    output_table_print(&t, &out);
    json_decref(rows);
    return nodes_buf_print(k, &out);
}

/* ---- partition retry ---- */

/* One node after the other, so that an entry which is still fatal stops only the first. */
int partition_retry_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)a;
    struct survey s = {0};
    uint32_t only = 0, found = 0, left = 0;
    if (count > 1 && !nodes_id(k, words[1], &only)) return EXIT_USAGE;
    int code = survey_begin(k, words[0], &s);
    if (code != EXIT_OK) return code;
    for (struct node *n = s.nodes; n < s.nodes + s.count && code == EXIT_OK; n++) {
        json_t *g = replica_of(&s, n);
        if (only != 0 && n->id != only) continue;
        if (json_is_true(json_object_get(g, "was_quarantined"))) left = n->id;
        if (stopped_at(g) == 0) continue;
        found++;
        s.index = stopped_at(g);
        struct node_call c = {.node = n->id};
        enum kv_err err = send_step(k, &s, &c, "RETRY");
        /* KV_BAD_ARGUMENT: it has left quarantine since the survey, for example by a snapshot. */
        code = err == KV_OK || err == KV_BAD_ARGUMENT ? await_applied(k, &s, n, "applied") : node_call_fail(k, &c);
    }
    nodes_free(s.nodes, s.count);
    if (found > 0) return code;
    if (left != 0) {
        kvctl_say(k, "the replica of partition %u on node %u has left quarantine already", s.partition, left);
        return EXIT_OK;
    }
    kvctl_say(k, "no such replica of partition %u is quarantined; next: kvctl partition quarantine", s.partition);
    return EXIT_NOT_FOUND;
}

/* ---- partition void ---- */

static bool is_member(const struct survey *s, uint32_t node) /* as any replica sees it */
{
    for (const struct node *n = s->nodes; n < s->nodes + s->count; n++) {
        json_t *members = json_object_get(replica_of(s, n), "replicas");
        for (size_t i = 0; i < json_array_size(members); i++)
            if (nodes_number(json_array_get(members, i), "node") == node) return true;
    }
    return false;
}

static bool is_stopped_at_entry(const struct survey *s, const struct node *n)
{
    return stopped_at(replica_of(s, n)) == s->index;
}

/* A member without a replica may have applied the entry and handed the partition to any node. Then all must answer. */
static int check_reach(struct kvctl *k, const struct survey *s)
{
    bool is_quarantined = false, needs_all = false;
    for (const struct node *n = s->nodes; n < s->nodes + s->count; n++) {
        is_quarantined = is_quarantined || is_stopped_at_entry(s, n);
        needs_all = needs_all || (n->json != NULL && is_member(s, n->id) && replica_of(s, n) == NULL);
    }
    if (!is_quarantined) {
        kvctl_say(k, "no replica of partition %u is quarantined at entry %" PRIu64 "; next: kvctl partition quarantine",
                  s->partition, s->index);
        return EXIT_NOT_FOUND;
    }
    for (const struct node *n = s->nodes; n < s->nodes + s->count; n++) {
        if (n->json != NULL || n->state == KV_NODE_REMOVED || !(needs_all || is_member(s, n->id))) continue;
        kvctl_say(k, "node %u does not answer, and may have applied the entry; next: start it, and run this again",
                  n->id);
        return EXIT_NO_QUORUM;
    }
    return EXIT_OK;
}

/* Nodes that are no members are only checked: a replica there would be ahead of the members known here. */
static int ask_all(struct kvctl *k, const struct survey *s, const char *step, bool only_members)
{
    for (const struct node *n = s->nodes; n < s->nodes + s->count; n++) {
        struct node_call c = {.node = n->id};
        if (n->json == NULL || (only_members && !is_member(s, n->id))) continue;
        if (send_step(k, s, &c, step) != KV_OK) return node_call_fail(k, &c);
    }
    return EXIT_OK;
}

int partition_void_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)a, (void)count;
    struct survey s = {0};
    if (!kv_parse_u64(kv_str(words[1]), &s.index) || s.index == 0)
        return kvctl_usage(k, "'%s' is not the index of an entry", words[1]);
    int code = survey_begin(k, words[0], &s);
    if (code != EXIT_OK) return code;
    code = check_reach(k, &s);
    if (code == EXIT_OK) code = ask_all(k, &s, "CHECK", false); /* a promise cannot be taken back */
    if (code == EXIT_OK) code = ask_all(k, &s, "PROMISE", true);
    if (code == EXIT_OK) code = ask_all(k, &s, "VOID", true);
    for (struct node *n = s.nodes; n < s.nodes + s.count && code == EXIT_OK; n++)
        if (is_stopped_at_entry(&s, n)) code = await_applied(k, &s, n, "voided");
    nodes_free(s.nodes, s.count);
    return code;
}
