#include "server/replica/group/ranking.h"

#include "server/replica/group/group.h"
#include "server/request/request.h"

enum { REST_MS = 1000 }; /* after a refusal, as on a full disk */

static void stepped(struct request *r, const struct kv_reply *reply)
{
    struct ranking *ranking = r->owner;
    ranking->is_stepping = false;
    if (reply->err != KV_OK || reply->value.size == 0 || reply->value.data[0] == '-')
        ranking->rest_until_ns = env_now_ns(r->w->env) + KV_MS(REST_MS);
}

void ranking_tick(struct worker *w, uint64_t now_ns)
{
    struct ranking *ranking = &w->replicas->ranking;
    if (!ranking->wanted.is_set || ranking->is_stepping || now_ns < ranking->rest_until_ns) return;
    if (w->stopping || w->poisoned) return;
    struct request *r = request_make(w);
    if (r == NULL) return;
    struct exec_unranked taken = ranking->wanted;
    struct kv_slice key = kv_buf_slice(&taken.key);
    ranking->wanted = (struct exec_unranked){0};
    ranking->is_stepping = true;
    r->body = (struct kv_request){.op = KV_OP_KVRANKSTEP, .args = &key, .arg_count = 1, .keyspace = taken.keyspace};
    r->internal = true;
    r->done = stepped;
    r->owner = ranking;
    request_start(r);
    kv_buf_free(&taken.key);
}
