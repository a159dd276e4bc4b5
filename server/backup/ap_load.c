#include "server/backup/ap_load.h"

#include <stdlib.h>

#include "client/base/text.h"
#include "server/ap/ap.h"
#include "server/cluster/keyspaces.h"
#include "storage/format/backup_record.h"

enum { POLL_MS = 1 };

struct sync_wait {
    struct worker_job job;
    struct env_timer timer;
    struct worker *w;
    struct request *request;
    uint64_t index;      /* in the table's log, */
    uint32_t generation; /* of this generation */
};

static void discard(struct worker_job *j)
{
    struct sync_wait *s = container_of(j, struct sync_wait, job);
    s->w->env->ops->timer_stop(s->w->env, &s->timer);
    free(s);
}

static void abandon(struct request *r, void *holder)
{
    (void)r;
    struct sync_wait *s = holder;
    worker_job_end(&s->job);
    discard(&s->job);
}

static void poll_sync(struct env_timer *t)
{
    struct sync_wait *s = container_of(t, struct sync_wait, timer);
    struct request *r = s->request;
    const struct ap_table *table = &s->w->ap->table;
    bool is_lost = s->w->poisoned || table->generation != s->generation;
    if (!is_lost && table->durable < s->index) {
        s->w->env->ops->timer_start(s->w->env, t, KV_MS(POLL_MS));
        return;
    }
    request_abandon(r, s);
    if (is_lost) request_fail(r, KV_CONDITION, "this node's disk failed");
    else
        request_finish(
            r, &(struct kv_reply){.applied = KV_APPLIED_YES, .node = r->w->node_id, .value = kv_str("+OK\r\n")});
}

static void reply_when_durable(struct request *r)
{
    struct worker *w = r->w;
    if (!request_own(r)) return;
    struct sync_wait *s = malloc(sizeof *s);
    if (s == NULL) {
        request_fail(r, KV_BUSY, "out of memory");
        return;
    }
    *s = (struct sync_wait){.job.discard = discard,
                            .timer.fire = poll_sync,
                            .w = w,
                            .request = r,
                            .index = w->ap->table.applied,
                            .generation = w->ap->table.generation};
    worker_job_begin(w, &s->job);
    w->env->ops->timer_start(w->env, &s->timer, KV_MS(POLL_MS));
    request_suspend(r, s, abandon);
}

static enum kv_err record_merge(struct ap *ap, const struct kv_keyspace *k, uint64_t epoch,
                                const struct backup_record *record)
{
    struct kv_slice stored = backup_body(record->data);
    struct kv_key key;
    struct ap_row row;
    if (record->data.data[0] != BACKUP_AP || stored.size <= AP_STORED_HEADER_BYTES ||
        record->key.size > KV_SHORT_KEY_BYTES_MAX || kv_key_encode(&k->rule, record->key, &key) != KV_OK)
        return KV_BAD_ARGUMENT;
    struct kv_slice bytes = kv_slice(stored.data + AP_STORED_HEADER_BYTES, stored.size - AP_STORED_HEADER_BYTES);
    kv_arena_reset(&ap->scratch);
    if (ap_row_decode(bytes, &ap->scratch, &row) != KV_OK || row.conflict != k->conflict) return KV_BAD_ARGUMENT;
    struct ap_shard *s = ap_layout_find(&ap->layout, kv_key_slice(&key), NULL);
    if (s == NULL || s->epoch != epoch || s->self < 0 || s->is_changing) return KV_CONDITION;
    return ap_replica_merge(ap, s, kv_key_slice(&key), bytes, 0);
}

void ap_load_start(struct request *r)
{
    struct worker *w = r->w;
    struct backup_record record;
    struct kv_slice rest = r->body.args[2];
    uint64_t id, epoch;
    if (!kv_parse_u64(r->body.args[0], &id) || id > UINT32_MAX || !kv_parse_u64(r->body.args[1], &epoch)) {
        request_fail(r, KV_BAD_ARGUMENT, "KVLOADROWS keyspace-id epoch records");
        return;
    }
    const struct kv_keyspace *k = keyspaces_find(w, (uint32_t)id);
    bool serves = w->ap->is_loaded && !w->poisoned;
    enum kv_err err = serves && k != NULL && k->mode == KV_MODE_AP ? KV_OK : KV_CONDITION;
    for (uint32_t count = 0; err == KV_OK && rest.size > 0; count++)
        err = count < AP_LOAD_RECORDS_MAX && backup_record_next(&rest, &record) ? record_merge(w->ap, k, epoch, &record)
                                                                                : KV_BAD_ARGUMENT;
    if (err == KV_OK) reply_when_durable(r);
    else if (err == KV_BAD_ARGUMENT) request_fail(r, err, "not rows of this keyspace, or more than 1024 of them");
    else request_fail(r, err, err == KV_CONDITION ? "this node does not own these keys under that epoch" : NULL);
}
