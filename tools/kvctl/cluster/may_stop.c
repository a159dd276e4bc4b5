#include "tools/kvctl/cluster/may_stop.h"

#include <time.h>

/* kvctl node may-stop: would every partition go on serving without this node? It asks until the deadline. */
enum { PAUSE_MS = 200 };

struct survey *may_stop_survey(const struct node *nodes, uint32_t count)
{
    struct survey *survey = survey_create();
    for (uint32_t i = 0; i < count; i++) survey_add(survey, nodes[i].json);
    return survey;
}

struct survey_answer may_stop_judge(const struct kvctl *k, const struct survey *survey, uint32_t id)
{
    const struct kv_map_info *map = kv_client_map(kv_client_of(k->kv));
    struct survey_catalog catalog = {map->nodes, map->keyspaces, map->node_count, map->keyspace_count};
    return survey_may_stop(survey, id, &catalog);
}

static int ask(struct kvctl *k, uint32_t id, struct survey_answer *answer)
{
    int code;
    uint32_t count, at = 0;
    struct node *nodes = nodes_read_status(k, &count, &code);
    if (nodes == NULL) return code;
    while (at < count && nodes[at].id != id) at++;
    struct survey *survey = may_stop_survey(nodes, count);
    *answer = may_stop_judge(k, survey, id);
    survey_destroy(survey);
    nodes_free(nodes, count);
    return at == count ? nodes_unknown(k, id) : EXIT_OK;
}

/* The first answer to a new handle comes from its address. A node that is down is not waited for. */
static int id_at_address(struct kvctl *k, uint32_t *id)
{
    const struct kv_map_info *map;
    struct kv_result r;
    if (strchr(k->target.addresses, ',') != nullptr) return kvctl_usage(k, "takes an ID, or one address in --addr");
    kvctl_close(k);
    int code = kvctl_open(k);
    if (code != EXIT_OK) return code;
    kv_set_timeout(k->kv, k->timeout_ms < KV_TIMEOUT_MS_DEFAULT ? k->timeout_ms : KV_TIMEOUT_MS_DEFAULT);
    if (kv_map_read(k->kv, true, &map, &r) != KV_OK) return kvctl_fail(k, &r);
    *id = r.node;
    return EXIT_OK;
}

int node_may_stop_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)a;
    struct survey_answer answer = {0};
    uint64_t deadline_ms = kvctl_now_ms() + k->timeout_ms;
    uint32_t id = 0;
    int code = count == 0 ? id_at_address(k, &id) : nodes_id(k, words[0], &id) ? EXIT_OK : EXIT_USAGE;
    if (code != EXIT_OK) return code;
    while ((code = ask(k, id, &answer)) == EXIT_OK && !answer.is_yes && kvctl_now_ms() + PAUSE_MS < deadline_ms)
        (void)nanosleep(&(struct timespec){.tv_nsec = PAUSE_MS * 1000000L}, NULL);
    if (code != EXIT_OK) return code;
    if (k->format == FORMAT_JSON) {
        struct kv_buf line = {0};
        struct kv_json json = output_record(&line);
        kv_json_u64(&json, "node", id);
        kv_json_bool(&json, "ok", answer.is_yes);
        if (!answer.is_yes) kv_json_str(&json, "reason", answer.why);
        code = nodes_record_print(k, &json);
    } else if (answer.is_yes && !k->quiet) {
        printf("node %u may stop: the other nodes can serve all its partitions\n", id);
    }
    if (code != EXIT_OK || answer.is_yes) return code;
    kvctl_say(k, "node %u may not stop: %s; next: kvctl doctor", id, answer.why);
    return EXIT_CONDITION;
}
