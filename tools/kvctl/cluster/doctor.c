#include <stdlib.h>
#include <time.h>

#include "tools/kvctl/nodes.h"

/* kvctl doctor. The nodes decide what is wrong (admin/monitor/findings.h). This file asks each of them directly,
 * so it needs no quorum, and lists a finding once however many nodes report it. It adds only what no node can know:
 * that a node did not answer, and which side of a dispute about the time agrees with this machine.
 * A node that cannot tell yet, as during an election, is asked again. */
enum { PAUSE_MS = 100, PAUSES_MAX = 50 /* longer than the nodes' grace */, CLOCK_DOUBT_S = 2 };

struct diagnosis {
    json_t *findings;      /* by check and subject, in the order they came */
    json_t *backup_age_ms; /* borrowed: the lowest that a node reports; NULL: none does */
    json_t *archive_age_ms, *standby_age_ms; /* likewise: of the newest moment that each holds */
    json_t *archive_ap_age_ms;               /* and of the archive's newest backup of AP keyspaces */
    uint32_t answered;
    bool is_failed; /* out of memory */
};

static void age_lower(json_t **lowest, json_t *age)
{
    if (json_is_integer(age) && (*lowest == NULL || json_integer_value(age) < json_integer_value(*lowest)))
        *lowest = age;
}

static bool is_critical(json_t *finding)
{
    return strcmp(nodes_text(finding, "severity"), "critical") == 0;
}

static size_t partition_count(json_t *finding)
{
    return json_array_size(json_object_get(finding, "partitions"));
}

static void finding_add(struct diagnosis *d, json_t *finding, uint32_t seen_by) /* 0: by kvctl */
{
    char key[128];
    (void)snprintf(key, sizeof key, "%s %s", nodes_text(finding, "check"), nodes_text(finding, "subject"));
    json_t *known = json_object_get(d->findings, key);
    if (known == NULL || partition_count(finding) > partition_count(known)) { /* a leader knows more than the others */
        json_t *seen = known == NULL ? json_array() : json_incref(json_object_get(known, "seen_by"));
        known = finding;
        d->is_failed |= json_object_set_new(known, "seen_by", seen) != 0;
        d->is_failed |= json_object_set(d->findings, key, known) != 0;
    }
    if (seen_by != 0)
        d->is_failed |= json_array_append_new(json_object_get(known, "seen_by"), json_integer(seen_by)) != 0;
}

static void own_add(struct diagnosis *d, const struct node *n, const char *check, const char *text, const char *advice,
                    const char *command)
{
    char subject[32];
    (void)snprintf(subject, sizeof subject, "node %u", n->id);
    json_t *finding = json_pack("{s:s, s:s, s:s, s:s, s:s, s:s}", "check", check, "severity", "warning", "subject",
                                subject, "text", text, "advice", advice, "command", command);
    if (finding == NULL) d->is_failed = true;
    else finding_add(d, finding, 0);
    json_decref(finding);
}

static void unexamined_add(struct diagnosis *d, const struct node *n, const char *cause, const char *advice)
{
    char text[KV_TEXT_BYTES + 200];
    (void)snprintf(text, sizeof text, "node %u at %s was not examined: %s", n->id, n->addr.host, cause);
    own_add(d, n, "not_examined", text, advice, "kvctl status");
}

static void silence_add(struct diagnosis *d, const struct node *n)
{
    char key[64];
    (void)snprintf(key, sizeof key, "node_unreachable node %u", n->id);
    if (json_object_get(d->findings, key) == NULL)
        unexamined_add(d, n, kv_err_text(n->result.err), "Check that it runs and that this machine reaches it");
}

static bool is_pending(const struct node *n)
{
    return json_is_true(json_object_get(n->json, "pending"));
}

/* The node's wall clock less this machine's; 0 if they agree as far as the wait for the slowest answer lets one see. */
static long long clock_ahead_s(const struct node *n)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_REALTIME, &now);
    long long ahead_s = (long long)(nodes_number(n->json, "wall_ms") / 1000) - now.tv_sec;
    return llabs(ahead_s) <= CLOCK_DOUBT_S ? 0 : ahead_s;
}

/* Nodes go by their majority, which may be wrong. If a node that they blame agrees with this machine, it has a second
 * witness, and those that disagree are named instead. */
static void clocks_arbitrate(struct diagnosis *d, const struct node *nodes, uint32_t count)
{
    char key[64], text[160];
    uint32_t witness = 0, wrong = 0;
    for (const struct node *n = nodes; n < nodes + count; n++) {
        (void)snprintf(key, sizeof key, "clock_wrong node %u", n->id);
        if (json_object_get(n->json, "wall_ms") == NULL) continue;
        if (clock_ahead_s(n) != 0) wrong++;
        else if (json_object_get(d->findings, key) != NULL) witness = n->id;
    }
    for (const struct node *n = nodes; witness != 0 && wrong > 0 && n < nodes + count; n++) {
        if (json_object_get(n->json, "wall_ms") == NULL) continue;
        long long ahead_s = clock_ahead_s(n);
        (void)snprintf(key, sizeof key, "clock_wrong node %u", n->id);
        (void)json_object_del(d->findings, key);
        if (ahead_s == 0) continue;
        (void)snprintf(text, sizeof text, "the wall clock of node %u is %lld s %s those of node %u and of this machine",
                       n->id, llabs(ahead_s), ahead_s < 0 ? "behind" : "ahead of", witness);
        own_add(d, n, "clock_wrong", text, "Set the clock of that machine", "timedatectl set-ntp true");
    }
}

static void diagnosis_collect(struct diagnosis *d, const struct node *nodes, uint32_t count)
{
    for (const struct node *n = nodes; n < nodes + count; n++) {
        json_t *findings = json_object_get(n->json, "findings");
        d->answered += n->json != NULL;
        age_lower(&d->backup_age_ms, json_object_get(n->json, "backup_age_ms"));
        age_lower(&d->archive_age_ms, json_object_get(n->json, "archive_age_ms"));
        age_lower(&d->archive_ap_age_ms, json_object_get(n->json, "archive_ap_age_ms"));
        age_lower(&d->standby_age_ms, json_object_get(n->json, "standby_age_ms"));
        for (size_t i = 0; i < json_array_size(findings); i++) finding_add(d, json_array_get(findings, i), n->id);
    }
    for (const struct node *n = nodes; n < nodes + count; n++)
        if (n->json == NULL) silence_add(d, n);
    clocks_arbitrate(d, nodes, count);
    for (const struct node *n = nodes; n < nodes + count && json_object_size(d->findings) == 0; n++)
        if (is_pending(n))
            unexamined_add(
                d, n, "its partitions keep changing leaders, wait for a merge, or have replicas that do not answer",
                "Check the load and the links of the nodes, and see who answers");
}

static json_t *critical_first(struct diagnosis *d)
{
    json_t *list = json_array();
    for (int pass = 0; pass < 2; pass++)
        for (void *at = json_object_iter(d->findings); at != NULL; at = json_object_iter_next(d->findings, at))
            if (is_critical(json_object_iter_value(at)) == (pass == 0))
                d->is_failed |= json_array_append(list, json_object_iter_value(at)) != 0;
    return list;
}

/* ---- for people ---- */

static void member_print(struct kv_buf *out, const char *before, json_t *finding, const char *name)
{
    kv_buf_append_text(out, before);
    output_escaped(out, kv_str(nodes_text(finding, name)));
}

static void finding_print(struct kv_buf *out, json_t *finding, uint32_t answered)
{
    json_t *seen_by = json_object_get(finding, "seen_by");
    const char *check = nodes_text(finding, "check");
    bool depends_on_view = json_object_get(finding, "partitions") != NULL || strcmp(check, "node_unreachable") == 0;
    member_print(out, is_critical(finding) ? "CRITICAL  " : "warning   ", finding, "text");
    for (size_t i = 0; depends_on_view && json_array_size(seen_by) < answered && i < json_array_size(seen_by); i++)
        kv_buf_printf(out, "%s%lld", i == 0 ? "; seen by node " : ", ", json_integer_value(json_array_get(seen_by, i)));
    member_print(out, "\n          ", finding, "advice");
    member_print(out, ":\n            ", finding, "command");
    if (json_object_get(finding, "risky_command") != NULL) {
        member_print(out, "\n          ", finding, "risky_advice");
        member_print(out, ":\n            ", finding, "risky_command");
    }
    kv_buf_append_text(out, "\n\n");
}

static int diagnosis_print(const struct kvctl *k, const struct diagnosis *d, json_t *list, uint32_t node_count)
{
    struct kv_buf out = {0};
    size_t count = json_array_size(list);
    long long minutes = json_integer_value(d->backup_age_ms) / 60000;
    for (size_t i = 0; i < count; i++) finding_print(&out, json_array_get(list, i), d->answered);
    if (count == 0) kv_buf_append_text(&out, "nothing is wrong");
    else kv_buf_printf(&out, "%zu finding%s", count, count == 1 ? "" : "s");
    kv_buf_printf(&out, "; %u of %u nodes examined; ", d->answered, node_count);
    if (d->archive_age_ms != NULL)
        kv_buf_printf(&out, "archived up to %lld s ago; ", json_integer_value(d->archive_age_ms) / 1000);
    if (d->archive_ap_age_ms != NULL)
        kv_buf_printf(&out, "AP keyspaces up to %lld min ago; ", json_integer_value(d->archive_ap_age_ms) / 60000);
    if (d->standby_age_ms != NULL)
        kv_buf_printf(&out, "a standby, %lld s behind; ", json_integer_value(d->standby_age_ms) / 1000);
    kv_buf_append_text(&out, "last backup: ");
    if (d->backup_age_ms == NULL) kv_buf_append_text(&out, "none recorded\n");
    else if (minutes < 120) kv_buf_printf(&out, "%lld min ago\n", minutes);
    else kv_buf_printf(&out, "%lld hours ago\n", minutes / 60);
    return nodes_buf_print(k, &out);
}

/* ---- the command ---- */

/* All have answered, and none has a finding. */
static bool is_clean(const struct node *nodes, uint32_t count)
{
    for (const struct node *n = nodes; n < nodes + count; n++)
        if (n->json == NULL || json_array_size(json_object_get(n->json, "findings")) > 0) return false;
    return true;
}

/* The nodes are told who answers, so that they can tell a cut link from a dead node. */
static void nodes_examine(struct kvctl *k, struct node *nodes, uint32_t count)
{
    char digits[KV_NODES_MAX][12];
    struct kv_slice alive[KV_NODES_MAX];
    uint32_t alive_count = 0;
    for (uint32_t i = 0; i < count && i < KV_NODES_MAX; i++) {
        (void)snprintf(digits[i], sizeof digits[i], "%u", nodes[i].id);
        if (nodes[i].result.err == KV_OK) alive[alive_count++] = kv_str(digits[i]);
    }
    nodes_ask(k, nodes, nodes_select_answered(nodes, count), KV_OP_KVDOCTOR, alive, alive_count, 0);
    for (uint32_t pauses = 0, at = 0; pauses < PAUSES_MAX && is_clean(nodes, count); pauses++) {
        while (at < count && !is_pending(&nodes[at])) at++;
        if (at == count) return;
        (void)nanosleep(&(struct timespec){.tv_nsec = PAUSE_MS * 1000000L}, NULL);
        for (struct node *n = nodes + at; n < nodes + count; n++) {
            if (!is_pending(n)) continue;
            json_decref(n->json);
            n->json = NULL;
            nodes_ask(k, n, 1, KV_OP_KVDOCTOR, alive, alive_count, 0);
        }
    }
}

static int diagnose(struct kvctl *k, const struct node *nodes, uint32_t count)
{
    struct diagnosis d = {.findings = json_object()};
    diagnosis_collect(&d, nodes, count);
    json_t *list = critical_first(&d);
    int code = EXIT_INTERNAL;
    if (d.is_failed) {
        kvctl_say(k, "out of memory");
    } else if (k->format == FORMAT_JSON) {
        struct kv_buf out = {0};
        struct kv_json json = output_record(&out);
        kv_json_bool(&json, "ok", json_array_size(list) == 0);
        kv_json_u64(&json, "nodes", count);
        kv_json_u64(&json, "examined", d.answered);
        nodes_json_put(&json, "backup_age_ms", d.backup_age_ms != NULL ? d.backup_age_ms : json_null());
        if (d.archive_age_ms != NULL) nodes_json_put(&json, "archive_age_ms", d.archive_age_ms);
        if (d.archive_ap_age_ms != NULL) nodes_json_put(&json, "archive_ap_age_ms", d.archive_ap_age_ms);
        if (d.standby_age_ms != NULL) nodes_json_put(&json, "standby_age_ms", d.standby_age_ms);
        nodes_json_put(&json, "findings", list);
        code = nodes_record_print(k, &json);
    } else {
        code = diagnosis_print(k, &d, list, count);
    }
    if (code == EXIT_OK && json_array_size(list) > 0)
        code = json_object_get(d.findings, "majority_lost cluster") != NULL ? EXIT_NO_QUORUM : EXIT_CONDITION;
    json_decref(list);
    json_decref(d.findings);
    return code;
}

int doctor_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)a, (void)words, (void)count;
    int code;
    uint32_t node_count;
    struct node *nodes = nodes_read_status(k, &node_count, &code);
    if (nodes == NULL) return code;
    nodes_examine(k, nodes, node_count);
    code = nodes_check_right(k, nodes, node_count);
    if (code == EXIT_OK) code = diagnose(k, nodes, node_count);
    nodes_free(nodes, node_count);
    return code;
}
