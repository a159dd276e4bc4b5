#include <inttypes.h>

#include "client/base/text.h"
#include "client/wire/job.h"
#include "client/wire/resp.h"
#include "server/cluster/net/fault.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/nodes.h"
#include "server/protocol/admin/monitor/monitor.h"
#include "server/protocol/gateway/host.h"
#include "server/protocol/http/exchange.h"
#include "server/request/request.h"

/* What operators and the dashboard ask: status, hot keys, jobs, new keyspaces and injected faults. */
enum { RELAY_MS = 1000, HOT_DEFAULT = 20, RECORD_BYTES_MAX = 16 << 20 };

static void respond_bulk_json(struct http_exchange *x, const struct kv_reply *reply)
{
    struct kv_buf json = {0};
    if (http_failed(x, reply)) return;
    kv_buf_append_slice(&json, http_bulk(reply->value));
    http_respond_json(x, 200, &json);
}

static bool refuse_unless(struct http_exchange *x, bool is_allowed)
{
    return is_allowed || http_refuse(x, 403, KV_DENIED, "user %s needs the right to read all keyspaces",
                                     x->connection->gate->caller.name);
}

/* ---- questions to any node ---- */

static void relay_done(struct request *r, const struct kv_reply *reply)
{
    struct gate *g = r->owner;
    if (host_answered(g)) g->ops->reply(g, reply);
}

void http_ask_node(struct http_exchange *x, uint32_t node, const struct kv_request *question,
                   http_reply_handler *on_reply)
{
    struct worker *w = x->connection->w;
    if (node == w->node_id) {
        http_submit(x, question->op, question->args, question->arg_count, on_reply);
        return;
    }
    struct gate *g = x->connection->gate;
    struct kv_reply refusal;
    if (!access_permits(w, &g->caller, &g->peer, question, &refusal)) {
        (void)http_failed(x, &refusal);
        return;
    }
    struct request *r = request_make(w);
    if (r == NULL) {
        http_refuse(x, 503, KV_BUSY, "the node is over limit.queue");
        return;
    }
    r->body = *question;
    r->body.keyspace = KV_KEYSPACE_DEFAULT;
    request_set_timeout(r, KV_MS(RELAY_MS));
    r->partition = UINT32_MAX;
    r->done = relay_done;
    r->owner = x->connection->gate;
    r->owner_id = x->id;
    x->on_reply = on_reply;
    x->connection->gate->pending++;
    if (access_view_begin(r, &x->connection->gate->caller) && request_own(r) &&
        peer_forward(w->peers, node, r) != KV_OK)
        request_fail(r, KV_UNAVAILABLE, "this node has no link to that one");
    worker_turn(w);
}

/* Asks the node that the query names. */
static void ask_node(struct http_exchange *x, enum kv_op op, const struct kv_slice *args, uint32_t count, bool may)
{
    struct worker *w = x->connection->w;
    uint64_t node = w->node_id;
    if (!refuse_unless(x, may) || !http_field_number(x, HTTP_NODE, UINT32_MAX, &node)) return;
    if (node != w->node_id && nodes_find(w, (uint32_t)node) == NULL)
        http_refuse(x, 404, KV_NOT_FOUND, "there is no node %" PRIu64, node);
    else
        http_ask_node(x, (uint32_t)node, &(struct kv_request){.op = op, .args = args, .arg_count = count},
                      respond_bulk_json);
}

void http_status(struct http_exchange *x)
{
    ask_node(x, KV_OP_KVSTATUS, NULL, 0, access_may_monitor(x->connection->w, &x->connection->gate->caller));
}

static void ask_monitor(struct http_exchange *x, enum kv_op op, const struct kv_slice *args, uint32_t count)
{
    if (http_admit_read(x, ACCESS_CLUSTER, kv_op_info(op)->name)) ask_node(x, op, args, count, true);
}

void http_doctor(struct http_exchange *x)
{
    const struct worker *w = x->connection->w;
    char digits[KV_NODES_MAX][21];
    struct kv_slice alive[KV_NODES_MAX];
    uint32_t count = 0;
    for (const struct nodes_entry *n = w->members->list; n < w->members->list + w->members->count; n++) {
        if (n->id != w->node_id && !peer_connected(w->peers, n->id) && !fault_hides(w->peers, n->id)) continue;
        alive[count] = kv_slice(digits[count], kv_format_i64(n->id, digits[count]));
        count++;
    }
    ask_monitor(x, KV_OP_KVDOCTOR, alive, count);
}

void http_history(struct http_exchange *x)
{
    ask_monitor(x, KV_OP_KVHISTORY, NULL, 0);
}

void http_hot(struct http_exchange *x)
{
    uint64_t limit = HOT_DEFAULT;
    char digits[21];
    if (!http_field_number(x, HTTP_LIMIT, REQUEST_HOT_MAX, &limit)) return;
    struct kv_slice arg = kv_slice(digits, kv_format_i64((int64_t)limit, digits));
    ask_node(x, KV_OP_KVHOT, &arg, 1,
             access_allows(x->connection->w, &x->connection->gate->caller, ACCESS_CLUSTER, RIGHT_READ));
}

/* ---- jobs ---- */

void http_jobs_each(struct kv_slice reply, void (*each)(const struct kv_job *job, void *context), void *context)
{
    struct kv_arena arena;
    struct resp_value v;
    struct kv_job job;
    kv_arena_init(&arena, RECORD_BYTES_MAX);
    while (reply.size > 0 && resp_next(&reply, SIZE_MAX, &v) == KV_OK) {
        kv_arena_reset(&arena);
        if (v.type == RESP_BULK && kv_job_decode(v.text, &arena, &job) == KV_OK) each(&job, context);
    }
    kv_arena_free(&arena);
}

static void job_json(const struct kv_job *job, void *context)
{
    struct kv_json *j = context;
    if (j->depth == 0 && j->has_value) return; /* one was asked for, and another node's reply is not an invariant */
    kv_json_object(j, NULL);
    kv_json_u64(j, "id", job->id);
    kv_json_str(j, "kind", kv_job_kind_text(job->kind));
    kv_json_str(j, "state", kv_job_state_text(job->state));
    kv_json_bool(j, "automatic", job->automatic);
    kv_json_u64(j, "keyspace", job->keyspace);
    kv_json_u64(j, "partition", job->partition);
    kv_json_u64(j, "from", job->from);
    kv_json_u64(j, "to", job->to);
    kv_json_u64(j, "runner", job->runner);
    kv_json_u64(j, "done", job->done);
    kv_json_u64(j, "total", job->total);
    kv_json_u64(j, "opened_ms", job->opened_ms);
    kv_json_u64(j, "ended_ms", job->ended_ms);
    kv_json_text(j, "name", job->name);
    kv_json_text(j, "reason", job->reason);
    kv_json_text(j, "unit", job->unit);
    kv_json_text(j, "note", job->note);
    if (job->error != KV_OK) kv_json_str(j, "error", kv_err_name(job->error));
    kv_json_object_end(j);
}

static void jobs_arrived(struct http_exchange *x, const struct kv_reply *reply)
{
    struct kv_buf json = {0};
    bool is_list = !http_has(x, HTTP_NAME);
    if (http_failed(x, reply)) return;
    struct kv_json j = kv_json_writer(&json);
    if (is_list) {
        kv_json_object(&j, NULL);
        kv_json_array(&j, "jobs");
    }
    http_jobs_each(reply->value, job_json, &j);
    if (is_list) {
        kv_json_array_end(&j);
        kv_json_object_end(&j);
    }
    if (json.size > 0) http_respond_json(x, 200, &json);
    else http_refuse(x, 404, KV_NOT_FOUND, "no such job");
}

void http_jobs(struct http_exchange *x)
{
    struct kv_slice id = http_field(x, HTTP_NAME);
    uint64_t number;
    if (!http_has(x, HTTP_NAME)) http_submit(x, KV_OP_JOBLIST, NULL, 0, jobs_arrived);
    else if (http_field_number(x, HTTP_NAME, INT64_MAX, &number)) http_submit(x, KV_OP_JOBSHOW, &id, 1, jobs_arrived);
}

/* ---- keyspaces ---- */

/* x->state is the catalog's refusal to create the keyspace. */
static void name_looked_up(struct http_exchange *x, const struct kv_reply *reply)
{
    enum kv_err err = reply->err == KV_OK ? KV_CONDITION : KV_CONFLICT;
    (void)http_failed(x, &(struct kv_reply){.err = err, .value = kv_str(x->state)});
}

/* The catalog answers KV_CONDITION if the name is taken, but also if it has too few nodes or too many keyspaces. Only a
 * name that is taken fails If-None-Match. */
static void keyspace_created(struct http_exchange *x, const struct kv_reply *reply)
{
    struct kv_arena arena;
    struct kv_keyspace k;
    struct kv_buf json = {0};
    struct kv_reply own = *reply;
    if (own.err == KV_CONDITION && own.value.size > 0 && http_has(x, HTTP_IF_NONE_MATCH))
        x->state = strndup((const char *)own.value.data, own.value.size);
    if (x->state != nullptr) {
        struct kv_slice name = http_field(x, HTTP_NAME);
        http_submit(x, KV_OP_KSSHOW, &name, 1, name_looked_up);
        return;
    }
    if (own.err == KV_CONDITION) own.err = KV_CONFLICT;
    if (http_failed(x, &own)) return;
    kv_arena_init(&arena, RECORD_BYTES_MAX);
    struct kv_json j = kv_json_writer(&json);
    kv_json_object(&j, NULL);
    if (kv_keyspace_decode(http_bulk(reply->value), &arena, &k) == KV_OK) http_keyspace_members(&k, &j);
    kv_json_object_end(&j);
    kv_arena_free(&arena);
    http_respond_json(x, 201, &json);
}

/* These leave `out` alone if the member is absent. False: refused. */
static bool number_member(struct http_exchange *x, const char *name, uint32_t max, uint32_t *out)
{
    const json_t *value = json_object_get(x->json, name);
    if (value == NULL) return true;
    *out = (uint32_t)json_integer_value(value);
    return (json_integer_value(value) >= 1 && json_integer_value(value) <= max) ||
           http_refuse(x, 400, KV_BAD_ARGUMENT, "%s must be a number from 1 to %u", name, max);
}

static struct kv_slice text_member(const struct http_exchange *x, const char *name, const char *fallback)
{
    const json_t *value = json_object_get(x->json, name);
    if (value == NULL) return kv_str(fallback);
    return kv_str(json_is_string(value) ? json_string_value(value) : "");
}

void http_keyspace_create(struct http_exchange *x)
{
    struct kv_keyspace k = {.name = http_field(x, HTTP_NAME), .kind = KV_KEY_HASH, .delimiter = '/'};
    struct kv_slice mode = text_member(x, "mode", "cp");
    struct kv_buf encoded = {0};
    if (!http_json_members(x, x->json, "mode, conflict, sloppy, partitions, replicas") ||
        !number_member(x, "partitions", KV_KEYSPACE_PARTITIONS_MAX, &k.partitions) ||
        !number_member(x, "replicas", KV_REPLICAS_MAX, &k.replicas))
        return;
    k.mode = http_equals_nocase(mode, "ap") ? KV_MODE_AP : KV_MODE_CP;
    bool may_conflict = k.mode == KV_MODE_AP || json_object_get(x->json, "conflict") == NULL;
    if (!http_list_has(kv_str("cp,ap"), mode) || !may_conflict ||
        !kv_conflict_parse(text_member(x, "conflict", "lww"), &k.conflict)) {
        http_refuse(x, 400, KV_BAD_ARGUMENT, "mode is cp or ap; with ap, conflict is lww, siblings, counter or set");
        return;
    }
    const json_t *sloppy = json_object_get(x->json, "sloppy");
    if (sloppy != NULL && (k.mode != KV_MODE_AP || !json_is_boolean(sloppy))) {
        http_refuse(x, 400, KV_BAD_ARGUMENT, "sloppy is true or false, and needs the mode ap");
        return;
    }
    k.sloppy = json_is_true(sloppy);
    kv_keyspace_encode(&k, &encoded);
    struct kv_slice args[2] = {k.name, kv_buf_slice(&encoded)};
    http_submit(x, KV_OP_KSCREATE, args, 2, keyspace_created);
    kv_buf_free(&encoded);
}

/* ---- faults ---- */

void http_faults(struct http_exchange *x)
{
    struct kv_slice verb = kv_str(strcmp(x->route->method, "DELETE") == 0 ? "clear" : "list");
    http_submit(x, KV_OP_KVFAULT, &verb, 1, respond_bulk_json);
}

void http_fault_partition(struct http_exchange *x)
{
    enum { TTL_MS = 10 * 60 * 1000, TTL_MS_MAX = 24 * 3600 * 1000 };
    uint64_t ttl_ms = TTL_MS;
    char digits[21];
    if (!http_json_members(x, x->json, "groups") || !http_field_duration(x, HTTP_TTL, TTL_MS_MAX, &ttl_ms)) return;
    struct kv_slice args[3] = {kv_str("partition"), kv_slice(digits, kv_format_i64((int64_t)ttl_ms, digits)),
                               text_member(x, "groups", "")};
    if (args[2].size == 0) http_refuse(x, 400, KV_BAD_ARGUMENT, "groups must be a string such as \"1,2 3,4,5\"");
    else http_submit(x, KV_OP_KVFAULT, args, 3, respond_bulk_json);
}
