#include <assert.h>
#include <stdlib.h>

#include "client/wire/resp.h"
#include "server/ap/operation.h"
#include "server/request/subrequest.h"

/* MGET, MSET, DEL, UNLINK, EXISTS and TOUCH with several keys: one request for each key, in waves. They are not atomic.
 * A wave of writes holds no key twice, so the last value of a key in an MSET wins, and DEL counts it once. */
enum { WAVE_KEYS = 64 };

struct part {
    struct multi *multi;
    struct kv_buf value;
};

struct multi {
    struct worker_job job;
    struct request *parent; /* NULL: abandoned */
    uint32_t step, next;    /* arguments per key; the first of the next wave */
    uint32_t count, open;   /* of this wave */
    bool is_sending, has_written;
    uint64_t sum;
    bool is_unsure;
    struct kv_quorum_receipt receipt; /* of a key whose read was unsure */
    struct kv_buf values;
    struct kv_reply failure; /* the first; its slices lie in `failure_bytes` */
    struct kv_buf failure_bytes;
    bool has_failed;
    struct part parts[WAVE_KEYS];
};

static void multi_free(struct worker_job *j)
{
    struct multi *m = container_of(j, struct multi, job);
    for (uint32_t i = 0; i < WAVE_KEYS; i++) kv_buf_free(&m->parts[i].value);
    kv_buf_free(&m->values);
    kv_buf_free(&m->failure_bytes);
    free(m);
}

static void abandon(struct request *r, void *holder)
{
    ((struct multi *)holder)->parent = NULL;
    request_doubt(r);
}

static void note_failure(struct multi *m, const struct kv_reply *reply)
{
    if (m->has_failed) return;
    m->has_failed = true;
    m->failure = *reply;
    kv_buf_append_slice(&m->failure_bytes, reply->value.size > 0 ? reply->value : reply->detail);
    *(reply->value.size > 0 ? &m->failure.value : &m->failure.detail) = kv_buf_slice(&m->failure_bytes);
    if (reply->value.size > 0) m->failure.detail = kv_slice(NULL, 0);
}

static void reply_to(struct multi *m, struct request *r)
{
    struct kv_buf out = {0};
    request_resume(r, m);
    if (m->has_failed) {
        if (m->has_written) m->failure.applied = KV_APPLIED_MAYBE;
        request_conclude(r, &m->failure);
        return;
    }
    enum ap_reply form = ap_handler_of(r->body.op)->reply;
    assert(form == AP_REPLY_VALUE_ARRAY || form == AP_REPLY_OK || form == AP_REPLY_EXISTS);
    if (form == AP_REPLY_VALUE_ARRAY) resp_put_array(&out, r->body.arg_count);
    else if (form == AP_REPLY_OK) resp_put_status(&out, "OK");
    else resp_put_integer(&out, (int64_t)m->sum);
    kv_buf_append_slice(&out, kv_buf_slice(&m->values));
    struct kv_reply reply = {.applied = KV_APPLIED_YES, .node = r->w->node_id, .value = kv_buf_slice(&out)};
    if (!r->is_write) reply.level = KV_LEVEL_ANY;
    if (m->is_unsure) reply.stale_ms = KV_STALE_UNSURE;
    reply.quorum = m->receipt;
    if (out.failed || m->values.failed) request_fail(r, KV_TOO_BIG, REQUEST_REPLY_TOO_BIG);
    else request_conclude(r, &reply);
    kv_buf_free(&out);
}

static void run(struct multi *m);

static void part_done(struct request *r, const struct kv_reply *reply)
{
    struct part *p = r->owner;
    struct multi *m = p->multi;
    struct kv_slice value = reply->value;
    struct resp_value head;
    m->has_written |= r->is_write && reply->applied != KV_APPLIED_NO;
    m->is_unsure |= kv_reply_is_unsure(reply);
    if (kv_reply_is_unsure(reply)) m->receipt = reply->quorum;
    if (reply->err != KV_OK || resp_next(&value, SIZE_MAX, &head) != KV_OK || head.type == RESP_ERROR)
        note_failure(m, reply);
    else if (head.type == RESP_INTEGER) m->sum += (uint64_t)head.number;
    else if (head.type == RESP_ARRAY) kv_buf_append_slice(&p->value, value);
    if (--m->open == 0 && !m->is_sending) run(m);
}

static bool repeats_key(const struct multi *m, const struct kv_slice *key)
{
    for (uint32_t i = 1; i <= m->count; i++)
        if (kv_slice_eq(*(key - (size_t)i * m->step), *key)) return true;
    return false;
}

static void send_wave(struct multi *m, struct request *parent)
{
    request_update_deadline(parent, DEADLINE_PROGRESSED);
    for (m->count = 0; m->count < WAVE_KEYS && m->next < parent->body.arg_count && !m->has_failed; m->next += m->step) {
        const struct kv_slice *key = &parent->body.args[m->next];
        if (parent->is_write && repeats_key(m, key)) return;
        struct subrequest part = {.op = parent->body.op,
                                  .args = key,
                                  .arg_count = m->step,
                                  .deadline_ns = parent->deadline_ns,
                                  .shares_key = true,
                                  .shares_level = true,
                                  .done = part_done,
                                  .owner = &m->parts[m->count]};
        struct request *r = subrequest_make(parent, part);
        if (r == NULL) {
            note_failure(m, &(struct kv_reply){.err = KV_BUSY, .detail = kv_str("the node is over limit.queue")});
            return;
        }
        r->body.write_quorum = parent->body.write_quorum;
        r->patient_ns = 0; /* After a pause, the parent is retried as a whole. */
        m->count++;
        m->open++;
        request_start(r);
    }
}

static void run(struct multi *m)
{
    while (m->open == 0) {
        for (uint32_t i = 0; i < m->count; i++) {
            kv_buf_append_slice(&m->values, kv_buf_slice(&m->parts[i].value));
            m->values.failed |= m->parts[i].value.failed;
            kv_buf_clear(&m->parts[i].value);
        }
        if (m->parent == NULL || m->has_failed || m->values.failed || m->next >= m->parent->body.arg_count) {
            if (m->parent != NULL) reply_to(m, m->parent);
            worker_job_end(&m->job);
            multi_free(&m->job);
            return;
        }
        m->is_sending = true;
        send_wave(m, m->parent);
        m->is_sending = false;
    }
}

bool ap_multi_start(struct request *r)
{
    const struct kv_op_info *info = kv_op_info(r->body.op);
    if (!kv_op_has(r->body.op, KV_CMD_AP) || info->key_last != -1) return false;
    assert(info->key_first == 1 && info->key_step > 0);
    uint32_t step = (uint32_t)info->key_step;
    if (r->body.arg_count <= step) return false;
    if (!request_own(r)) return true;
    struct multi *m = calloc(1, sizeof *m);
    if (m == NULL) {
        request_fail(r, KV_BUSY, "out of memory");
        return true;
    }
    m->parent = r;
    m->step = step;
    m->job.discard = multi_free;
    kv_buf_init(&m->values, r->w->config->output_max);
    for (uint32_t i = 0; i < WAVE_KEYS; i++) m->parts[i].multi = m;
    worker_job_begin(r->w, &m->job);
    request_suspend(r, m, abandon);
    run(m);
    return true;
}
