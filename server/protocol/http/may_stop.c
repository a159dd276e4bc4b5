#include <inttypes.h>
#include <stdlib.h>

#include "server/cluster/keyspaces.h"
#include "server/cluster/nodes.h"
#include "server/cluster/owners.h"
#include "server/protocol/admin/survey.h"
#include "server/protocol/http/exchange.h"

/* /v1/may-stop: would every partition go on serving without a node? It asks the linked nodes one after the other. */
struct inquiry {
    uint32_t node, next; /* next: a place in the list of nodes */
    struct survey *survey;
};

static void inquiry_free(struct http_exchange *x)
{
    struct inquiry *q = x->state;
    survey_destroy(q->survey);
}

static void respond(struct http_exchange *x)
{
    const struct inquiry *q = x->state;
    const struct worker *w = x->connection->w;
    struct kv_node_info nodes[KV_NODES_MAX];
    struct survey_catalog catalog = {.nodes = nodes};
    uint64_t directory;
    catalog.keyspaces = keyspaces_all(w, &catalog.keyspace_count, &directory);
    for (const struct nodes_entry *n; (n = nodes_at(w, catalog.node_count)) != NULL;)
        nodes[catalog.node_count++] = nodes_info(n);
    struct survey_answer answer = survey_may_stop(q->survey, q->node, &catalog);

    struct kv_buf json = {0};
    struct kv_json j = kv_json_writer(&json);
    kv_json_object(&j, NULL);
    kv_json_u64(&j, "node", q->node);
    kv_json_bool(&j, "ok", answer.is_yes);
    if (!answer.is_yes) kv_json_str(&j, "reason", answer.why);
    kv_json_object_end(&j);
    http_respond_json(x, answer.is_yes ? 200 : 503, &json);
}

static void ask_next(struct http_exchange *x);

static void status_arrived(struct http_exchange *x, const struct kv_reply *reply)
{
    struct inquiry *q = x->state;
    struct kv_slice text = reply->err == KV_OK ? http_bulk(reply->value) : kv_str("");
    json_t *status = text.size == 0 ? NULL : json_loadb((const char *)text.data, text.size, 0, NULL);
    survey_add(q->survey, status);
    json_decref(status);
    ask_next(x);
}

static void ask_next(struct http_exchange *x)
{
    const struct worker *w = x->connection->w;
    struct inquiry *q = x->state;
    for (const struct nodes_entry *n; (n = nodes_at(w, q->next++)) != NULL;) {
        if (n->state == KV_NODE_REMOVED || !owners_is_linked(w, n->id)) continue;
        http_ask_node(x, n->id, &(struct kv_request){.op = KV_OP_KVSTATUS}, status_arrived);
        return;
    }
    respond(x);
}

void http_may_stop(struct http_exchange *x)
{
    const struct worker *w = x->connection->w;
    uint64_t node = w->node_id;
    if (!http_admit_read(x, ACCESS_CLUSTER, "KVSTATUS") || !http_field_number(x, HTTP_NODE, UINT32_MAX, &node)) return;
    if (nodes_find(w, (uint32_t)node) == NULL) {
        http_refuse(x, 404, KV_NOT_FOUND, "there is no node %" PRIu64, node);
        return;
    }
    struct inquiry *q = x->state = calloc(1, sizeof *q);
    if (q == NULL) {
        http_refuse(x, 503, KV_NO_MEMORY, "out of memory");
        return;
    }
    *q = (struct inquiry){.node = (uint32_t)node, .survey = survey_create()};
    x->on_end = inquiry_free;
    ask_next(x);
}
