#include "server/protocol/admin/request_here.h"

#include <stdio.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/ap/census.h"
#include "server/control/jobs.h"
#include "server/protocol/admin/load_hot.h"
#include "server/protocol/admin/status.h"
#include "server/replica/group/group.h"
#include "server/replica/reshape/member.h"
#include "server/request/node_command.h"

/* Questions about this node or the cluster that are answered here, without a partition. */

static void answer(struct request *r, enum kv_err err, const char *why, struct kv_slice text)
{
    struct kv_buf value = {0};
    struct kv_reply reply = {.err = err, .applied = KV_APPLIED_YES, .node = r->w->node_id};
    assert(err != KV_OK || why == NULL);
    if (why != NULL) reply.detail = kv_str(why);
    resp_put_bulk(&value, text);
    reply.value = kv_buf_slice(&value);
    request_finish(r, &reply);
    kv_buf_free(&value);
}

void admin_map_start(struct request *r)
{
    struct kv_buf map = {0};
    status_map(r->w, r, &map);
    answer(r, KV_OK, NULL, kv_buf_slice(&map));
    kv_buf_free(&map);
}

void admin_ping_start(struct request *r)
{
    answer(r, KV_OK, NULL, r->body.arg_count > 0 ? r->body.args[0] : kv_str(""));
}

void admin_log_level_start(struct request *r)
{
    struct kv_slice a = r->body.args[0];
    char levels[256] = "", unknown[256]; /* `why` may point into `levels` */
    const char *why = NULL;
    if (a.size > 0 && a.size < sizeof levels) memcpy(levels, a.data, a.size);
    enum kv_err err = a.size < sizeof levels ? journal_set(r->w->journal, levels, &why) : KV_TOO_BIG;
    if (err == KV_BAD_ARGUMENT) {
        (void)snprintf(unknown, sizeof unknown, "%.*s; " JOURNAL_MODULES_TEXT ", levels error warn info debug",
                       (int)(strcspn(why, ",") < 32 ? strcspn(why, ",") : 32), why);
        why = unknown;
    }
    if (err == KV_OK) answer(r, KV_OK, NULL, kv_str("OK"));
    else answer(r, err, why, kv_str(""));
}

void admin_status_answer(struct request *r, admin_status_writer *write)
{
    struct status_groups groups;
    struct node_status status;
    struct kv_buf out = {0};
    if (!status_groups_collect(r->w, &groups)) {
        request_fail(r, KV_BUSY, "out of memory");
        return;
    }
    status_collect(r->w, groups, &status);
    write(r, &status, &out);
    free(groups.at);
    request_finish_bulk(r, &out);
    kv_buf_free(&out);
}

static void status_write(const struct request *r, const struct node_status *status, struct kv_buf *out)
{
    (void)r;
    status_json(status, out);
}

void admin_status_start(struct request *r)
{
    ap_census_want(r->w);
    admin_status_answer(r, status_write);
}

void admin_hot_start(struct request *r)
{
    static const char usage[] = "KVHOT limit [keyspace]: a number of keys, 1 to 1000, and the id of a keyspace";
    uint64_t limit, keyspace = UINT32_MAX;
    bool is_good = kv_parse_u64(r->body.args[0], &limit) && limit > 0 && limit <= REQUEST_HOT_MAX;
    if (r->body.arg_count > 1) is_good = is_good && kv_parse_u64(r->body.args[1], &keyspace) && keyspace <= UINT32_MAX;
    if (!is_good) {
        answer(r, KV_BAD_ARGUMENT, usage, kv_str(""));
        return;
    }
    struct kv_buf json = {0};
    load_hot_json(r->w, (struct hot_query){.limit = (uint32_t)limit, .keyspace = (uint32_t)keyspace}, &json);
    request_finish_bulk(r, &json);
    kv_buf_free(&json);
}

static void answer_count(struct request *r, uint32_t count)
{
    char digits[21];
    answer(r, KV_OK, NULL, kv_slice(digits, kv_format_i64(count, digits)));
}

void admin_left_start(struct request *r)
{
    uint64_t keyspace;
    if (kv_parse_u64(r->body.args[0], &keyspace) && keyspace <= UINT32_MAX)
        answer_count(r, jobs_left(r->w, (uint32_t)keyspace));
    else answer(r, KV_BAD_ARGUMENT, NULL, kv_str(""));
}

void admin_replace_start(struct request *r)
{
    uint64_t node = 0, id;
    uint32_t count = 0;
    void *g;
    if (!kv_parse_u64(r->body.args[0], &node) || node > UINT32_MAX) node = 0;
    for (uint32_t cursor = 0; kv_map_next(&r->w->groups, &cursor, &id, &g);) count += member_rebuild(g, (uint32_t)node);
    answer_count(r, count);
}
