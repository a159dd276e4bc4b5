#include <time.h>

#include "tools/kvctl/cluster/left_out.h"
#include "tools/kvctl/cluster/upgrade_kept.h"
#include "tools/kvctl/nodes.h"
#include "tools/kvctl/output.h"

/* kvctl upgrade status and kvctl upgrade finalize. */

enum { POLL_MS = 50, FINALIZE_MS = 30000 };

struct survey {
    const struct left_out *left_out; /* NULL: none */
    struct node *nodes;
    uint32_t count;
    uint32_t down, oldest, newest; /* node ids; down is 0 if all answered that are not left out */
    uint32_t level_min, level_max, floor_max, supported_min, supported_max;
};

static uint32_t level_field(const struct node *n, const char *name)
{
    return (uint32_t)nodes_number(n->json, name);
}

static void survey_add(struct survey *s, const struct node *n)
{
    uint32_t level = level_field(n, "feature_level"), supported = level_field(n, "feature_supported");
    if (level < s->level_min) s->level_min = level;
    if (level > s->level_max) s->level_max = level;
    if (level_field(n, "feature_floor") > s->floor_max) s->floor_max = level_field(n, "feature_floor");
    if (supported < s->supported_min) {
        s->supported_min = supported;
        s->oldest = n->id;
    }
    if (supported > s->supported_max) {
        s->supported_max = supported;
        s->newest = n->id;
    }
}

/* Asks every node, replacing the earlier survey in `s`. Returns an exit code. */
static int survey_take(struct kvctl *k, struct survey *s)
{
    int code;
    nodes_free(s->nodes, s->count);
    *s = (struct survey){.left_out = s->left_out, .level_min = UINT32_MAX, .supported_min = UINT32_MAX};
    s->nodes = nodes_read(k, &s->count, &code);
    if (s->nodes == NULL) return code;
    nodes_ask(k, s->nodes, s->count, KV_OP_KVSTATUS, NULL, 0, 0);
    code = nodes_check_right(k, s->nodes, s->count);
    if (code != EXIT_OK) return code;
    for (uint32_t i = 0; i < s->count; i++) {
        if (s->nodes[i].json != NULL) survey_add(s, &s->nodes[i]);
        else if (!left_out_has(s->left_out, s->nodes[i].id)) s->down = s->nodes[i].id;
    }
    if (s->newest != 0) return EXIT_OK;
    kvctl_say(k, "no node answers; next: kvctl status");
    return EXIT_NO_QUORUM;
}

static bool is_finalized(const struct survey *s)
{
    return s->level_min == s->supported_max;
}

/* Returns the state's name and writes what it means for the operator. */
static const char *survey_state(const struct survey *s, char *advice, size_t size)
{
    if (is_finalized(s)) {
        (void)snprintf(advice, size, "all features are available");
        return "finalized";
    }
    if (s->floor_max > s->level_min && s->down == 0) {
        (void)snprintf(advice, size, "rollback is no longer possible; it completes once every node runs the new kvd");
        return "finalizing";
    }
    if (s->down != 0) {
        (void)snprintf(advice, size, "node %u is unreachable; next: start it, or kvctl upgrade finalize --without %u",
                       s->down, s->down);
        return s->floor_max > s->level_min ? "finalizing" : "blocked";
    }
    if (s->supported_min < s->supported_max) {
        (void)snprintf(advice, size, "node %u runs an older kvd; next: upgrade it", s->oldest);
        return "blocked";
    }
    (void)snprintf(advice, size, "rollback is still possible; next: kvctl upgrade finalize");
    return "ready";
}

static int survey_json(const struct kvctl *k, const struct survey *s, const char *state, const struct kept_list *kept)
{
    struct kv_buf out = {0};
    struct kv_json json = output_record(&out);
    kv_json_u64(&json, "level", s->level_max);
    kv_json_str(&json, "state", state);
    kv_json_array(&json, "nodes");
    for (const struct node *n = s->nodes; n < s->nodes + s->count; n++) {
        kv_json_object(&json, NULL);
        kv_json_u64(&json, "id", n->id);
        kv_json_bool(&json, "up", n->json != NULL);
        if (n->json != NULL) kv_json_u64(&json, "supported", level_field(n, "feature_supported"));
        if (n->json != NULL) kv_json_u64(&json, "level", level_field(n, "feature_level"));
        kv_json_object_end(&json);
    }
    kv_json_array_end(&json);
    kept_json(kept, &json);
    return nodes_record_print(k, &json);
}

static int survey_table(struct kvctl *k, const struct survey *s, const char *state, const char *advice,
                        const struct kept_list *kept)
{
    static const char *const heads[] = {"NODE", "STATE", "SUPPORTS", "LEVEL"};
    static const char *const fields[] = {"feature_supported", "feature_level"};
    struct kv_buf out = {0};
    struct output_table t;
    output_table_init(&t, 4, "r.rr");
    for (uint32_t i = 0; i < 4; i++) output_table_cell(&t, "%s", heads[i]);
    for (const struct node *n = s->nodes; n < s->nodes + s->count; n++) {
        output_table_cell(&t, "%u", n->id);
        output_table_cell(&t, "%s", n->json != NULL ? "up" : "down");
        for (uint32_t i = 0; i < 2; i++) {
            if (n->json == NULL) output_table_cell(&t, "-");
            else output_table_cell(&t, "%u", level_field(n, fields[i]));
        }
    }
    output_table_print(&t, &out);
    kept_text(kept, &out);
    kv_buf_printf(&out, "feature level %u, %s: %s\n", s->level_max, state, advice);
    return nodes_buf_print(k, &out);
}

static int survey_print(struct kvctl *k, const struct survey *s)
{
    char advice[128];
    struct kept_list kept;
    const char *state = survey_state(s, advice, sizeof advice);
    kept_read(k, &kept);
    int code = k->format == FORMAT_JSON ? survey_json(k, s, state, &kept) : survey_table(k, s, state, advice, &kept);
    kept_free(&kept);
    return code;
}

int upgrade_status_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)a, (void)words, (void)count;
    struct survey s = {0};
    int code = survey_take(k, &s);
    if (code == EXIT_OK) code = survey_print(k, &s);
    nodes_free(s.nodes, s.count);
    return code;
}

/* Asks again in every round, because the node that took the request may crash before it has prepared. */
static int finalize(struct kvctl *k, struct survey *s)
{
    uint64_t deadline_ms = kvctl_now_ms() + (k->timeout_given ? k->timeout_ms : FINALIZE_MS);
    char advice[128];
    do {
        struct kv_result r;
        int code = survey_take(k, s);
        if (code != EXIT_OK || is_finalized(s)) return code;
        if (strcmp(survey_state(s, advice, sizeof advice), "blocked") == 0) {
            kvctl_say(k, "%s", advice);
            return EXIT_CONDITION;
        }
        /* KV_CONDITION may pass: links to a node that has just restarted take a moment. */
        enum kv_err err = kv_admin(k->kv, s->newest, KV_OP_KVFINALIZE, s->left_out->args, s->left_out->count, &r);
        if (err != KV_OK && (err != KV_CONDITION || kvctl_now_ms() + 2 * POLL_MS >= deadline_ms))
            return kvctl_fail(k, &r);
        nanosleep(&(struct timespec){.tv_nsec = POLL_MS * 1000000L}, NULL);
    } while (kvctl_now_ms() < deadline_ms);
    kvctl_say(k, "not every node has confirmed yet; next: kvctl upgrade status");
    return EXIT_TIMEOUT;
}

int upgrade_finalize_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)words, (void)count;
    struct left_out left_out = {0};
    struct survey s = {.left_out = &left_out};
    if (!left_out_parse(k, args_get(a, "without"), &left_out)) return EXIT_USAGE;
    int code = finalize(k, &s);
    if (code == EXIT_OK) code = survey_print(k, &s);
    nodes_free(s.nodes, s.count);
    return code;
}
