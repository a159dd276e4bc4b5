#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/wire/resp.h"
#include "client/wire/saga.h"
#include "server/cluster/keyspaces.h"
#include "server/request/access/access_impl.h"
#include "server/request/request.h"

/* A user sees only the keyspaces that it may read. Some replies describe all of them, and may come from another node.
 * So each has a filter here, which runs on the node that admitted the request, with the rights of that moment. */

struct view;
/* Appends what the caller may see of a reply's value. KV_DENIED: none of it. */
typedef enum kv_err view_filter(struct view *v, struct kv_slice value, struct kv_buf *out);

struct view {
    struct worker_job job;
    struct request_observer observer;
    struct worker *w;
    struct access_caller *caller;
    view_filter *filter;
    struct kv_arena arena;
    struct kv_buf bytes; /* For a feed, this holds its prefix. */
    uint32_t keyspace;
};

static bool sees(const struct view *v, uint32_t keyspace)
{
    if (!access_is_distrusted(v->w)) return access_allows(v->w, v->caller, keyspace, RIGHT_READ);
    /* Clients route by the map, and must still find the nodes that serve their keyspaces. */
    char name[KV_NAME_BYTES_MAX + 1] = ACCESS_ALL;
    const struct kv_keyspace *k = keyspaces_find(v->w, keyspace);
    if (k != nullptr) (void)snprintf(name, sizeof name, "%.*s", (int)k->name.size, (const char *)k->name.data);
    return caller_right_listed(v->w, v->caller, name) >= RIGHT_READ;
}

/* By name, since this node may not know the keyspace yet. Clients expect `default` in every list. */
static bool lists(const struct view *v, const struct kv_keyspace *k)
{
    char name[KV_NAME_BYTES_MAX + 1];
    (void)snprintf(name, sizeof name, "%.*s", (int)k->name.size, (const char *)k->name.data);
    return kv_keyspace_is_default(k) || caller_right_listed(v->w, v->caller, name) >= RIGHT_READ;
}

static enum kv_err bulk_read(struct kv_slice *in, struct kv_slice *out)
{
    struct resp_value item;
    if (resp_next(in, SIZE_MAX, &item) != KV_OK || item.type != RESP_BULK) return KV_MALFORMED;
    *out = item.text;
    return KV_OK;
}

static enum kv_err bytes_put(struct view *v, struct kv_buf *out)
{
    resp_put_bulk(out, kv_buf_slice(&v->bytes));
    return v->bytes.failed ? KV_NO_MEMORY : KV_OK;
}

/* An array whose items pass `item` or are left out. */
static enum kv_err array_filter(struct view *v, struct kv_slice value, view_filter *item, struct kv_buf *out)
{
    struct resp_value head;
    struct kv_buf items = {0};
    size_t count = 0;
    enum kv_err err = resp_next(&value, SIZE_MAX, &head) == KV_OK && head.type == RESP_ARRAY ? KV_OK : KV_MALFORMED;
    while (err == KV_OK && value.size > 0) {
        struct kv_slice rest = value, text;
        kv_arena_reset(&v->arena);
        err = bulk_read(&value, &text);
        if (err == KV_OK) err = item(v, rest, &items);
        count += err == KV_OK;
        if (err == KV_DENIED) err = KV_OK;
    }
    resp_put_array(out, count);
    kv_buf_append_slice(out, kv_buf_slice(&items));
    if (items.failed) err = KV_NO_MEMORY;
    kv_buf_free(&items);
    return err;
}

/* ---- keyspaces ---- */

static enum kv_err keyspace_filter(struct view *v, struct kv_slice value, struct kv_buf *out)
{
    struct kv_slice text;
    struct kv_keyspace k;
    enum kv_err err = bulk_read(&value, &text);
    if (err == KV_OK) err = kv_keyspace_decode(text, &v->arena, &k);
    if (err == KV_OK && !lists(v, &k)) err = KV_DENIED;
    if (err == KV_OK) resp_put_bulk(out, text);
    return err;
}

static enum kv_err keyspaces_filter(struct view *v, struct kv_slice value, struct kv_buf *out)
{
    return array_filter(v, value, keyspace_filter, out);
}

static enum kv_err map_filter(struct view *v, struct kv_slice value, struct kv_buf *out)
{
    struct kv_slice text;
    struct kv_map_info map;
    enum kv_err err = bulk_read(&value, &text);
    if (err == KV_OK) err = kv_map_decode(text, &v->arena, &map);
    if (err != KV_OK) return err;
    struct kv_map_info all = map;
    map.keyspace_count = map.partition_count = 0;
    for (const struct kv_keyspace *k = all.keyspaces; k < all.keyspaces + all.keyspace_count; k++)
        if (lists(v, k)) map.keyspaces[map.keyspace_count++] = *k;
    if (map.keyspace_count > 0 && !sees(v, KV_KEYSPACE_DEFAULT)) map.keyspaces[0].partitions = 0;
    for (const struct kv_partition_info *p = all.partitions; p < all.partitions + all.partition_count; p++)
        if (p->id == KV_PARTITION_SYSTEM || sees(v, p->keyspace)) map.partitions[map.partition_count++] = *p;
    kv_map_encode(&map, &v->bytes);
    return bytes_put(v, out);
}

/* ---- feeds ---- */

static bool reads(const struct view *v, uint32_t keyspace, struct kv_slice prefix)
{
    struct kv_request feed = {.op = KV_OP_KVWATCH, .keyspace = keyspace};
    return access_permits_prefix(v->w, v->caller, nullptr, &feed, prefix, nullptr);
}

/* The request may have waited for its events, and its user may have lost the right to them meanwhile. */
static enum kv_err feed_filter(struct view *v, struct kv_slice value, struct kv_buf *out)
{
    if (!sees(v, v->keyspace) || !reads(v, v->keyspace, kv_buf_slice(&v->bytes))) return KV_DENIED;
    kv_buf_append_slice(out, value);
    return KV_OK;
}

/* ---- jobs ---- */

static bool sees_saga(struct view *v, const struct kv_job *job)
{
    struct kv_saga saga;
    bool is_own = kv_slice_eq(job->before, kv_str(v->caller->name));
    /* A list leaves the steps out, and needs `read` on all keyspaces. The text of a failure may still quote data. */
    if (job->saga.size == 0) return sees(v, ACCESS_CLUSTER) && (is_own || reads(v, RULES_ANY_KEYSPACE, kv_str("")));
    if (kv_saga_decode(job->saga, &v->arena, &saga) != KV_OK || saga.step_count == 0) return false;
    for (uint32_t i = 0; i < saga.step_count; i++)
        if (!sees(v, saga.steps[i].keyspace) || !(is_own || reads(v, saga.steps[i].keyspace, kv_str("")))) return false;
    return true;
}

static bool sees_job(struct view *v, const struct kv_job *job)
{
    if (job->kind == KV_JOB_SAGA) return sees_saga(v, job);
    return sees(v, job->keyspace) && access_may_monitor(v->w, v->caller);
}

static enum kv_err job_filter(struct view *v, struct kv_slice value, struct kv_buf *out)
{
    struct kv_slice text;
    struct kv_job job;
    enum kv_err err = bulk_read(&value, &text);
    if (err == KV_OK) err = kv_job_decode(text, &v->arena, &job);
    if (err == KV_OK && !sees_job(v, &job)) err = KV_DENIED;
    if (err == KV_OK) resp_put_bulk(out, text);
    return err;
}

static enum kv_err jobs_filter(struct view *v, struct kv_slice value, struct kv_buf *out)
{
    return array_filter(v, value, job_filter, out);
}

/* ---- a node's status ---- */

static int json_append(const char *text, size_t size, void *buf)
{
    kv_buf_append(buf, text, size);
    return 0;
}

static void remove_unseen(const struct view *v, json_t *items)
{
    for (size_t i = json_array_size(items); i-- > 0;) {
        json_int_t keyspace = json_integer_value(json_object_get(json_array_get(items, i), "keyspace"));
        if (keyspace != KV_KEYSPACE_SYSTEM && !sees(v, (uint32_t)keyspace)) (void)json_array_remove(items, i);
    }
}

/* The node's totals stay, as in INFO. `partial` tells tools that they cannot judge the node by this. */
static enum kv_err status_filter(struct view *v, struct kv_slice value, struct kv_buf *out)
{
    struct kv_slice text;
    if (bulk_read(&value, &text) != KV_OK) return KV_MALFORMED;
    json_t *status = json_loadb((const char *)text.data, text.size, 0, NULL);
    remove_unseen(v, json_object_get(status, "groups"));
    remove_unseen(v, json_object_get(status, "budgets"));
    remove_unseen(v, json_object_get(status, "ap_partitions"));
    remove_unseen(v, json_object_get(status, "coordinated"));
    bool is_whole = json_object_set_new(status, "partial", json_true()) == 0 &&
                    json_dump_callback(status, json_append, &v->bytes, JSON_COMPACT | JSON_REAL_PRECISION(15)) == 0;
    json_decref(status);
    return is_whole ? bytes_put(v, out) : KV_NO_MEMORY;
}

/* ---- requests ---- */

static view_filter *filter_of(enum kv_op op)
{
    static view_filter *const filters[KV_OP_CODE_MAX + 1] = {
        [KV_OP_KSLIST] = keyspaces_filter, [KV_OP_KVMAP] = map_filter,   [KV_OP_KVWATCH] = feed_filter,
        [KV_OP_JOBLIST] = jobs_filter,     [KV_OP_JOBSHOW] = job_filter, [KV_OP_KVSTATUS] = status_filter};
    return filters[op];
}

static void view_free(struct view *v)
{
    kv_arena_free(&v->arena);
    kv_buf_free(&v->bytes);
    free(v);
}

static void discard(struct worker_job *job)
{
    view_free(container_of(job, struct view, job));
}

static void ended(struct request_observer *o, struct request *r, struct kv_reply *reply)
{
    struct view *v = container_of(o, struct view, observer);
    struct kv_buf *shown = &v->w->access->shown;
    if (reply->err == KV_OK) {
        kv_buf_free(shown);
        enum kv_err err = v->filter(v, reply->value, shown);
        if (err == KV_OK && shown->failed) err = KV_NO_MEMORY;
        reply->value = kv_buf_slice(shown);
        if (err != KV_OK) *reply = (struct kv_reply){.id = reply->id, .err = err, .node = r->w->node_id};
        if (err == KV_DENIED) reply->detail = kv_str("the user may not read the keys of that job or feed");
    }
    worker_job_end(&v->job);
    view_free(v);
}

bool access_view_begin(struct request *r, struct access_caller *caller)
{
    view_filter *filter = filter_of(r->body.op);
    if (filter == NULL) return true;
    /* Rules narrow even a right on all keyspaces. */
    bool shows_keys = filter == feed_filter || filter == job_filter || filter == jobs_filter;
    if (access_allows(r->w, caller, ACCESS_CLUSTER, RIGHT_READ) && !(shows_keys && caller_is_user(r->w, caller)))
        return true;
    struct view *v = malloc(sizeof *v);
    if (v == NULL) {
        request_fail(r, KV_BUSY, "out of memory");
        return false;
    }
    *v = (struct view){.job.discard = discard, .w = r->w, .caller = caller, .filter = filter};
    v->keyspace = need_of(&r->body).keyspace;
    if (filter == feed_filter && r->body.arg_count > 1) kv_buf_append_slice(&v->bytes, r->body.args[1]);
    worker_job_begin(r->w, &v->job);
    request_observe(r, &v->observer, ended);
    return true;
}
