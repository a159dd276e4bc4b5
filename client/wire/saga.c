#include "client/wire/saga.h"

#include <inttypes.h>
#include <stdio.h>

#include "client/base/proto.h"
#include "kv.pb-c.h"

void kv_saga_encode(const struct kv_saga *s, struct kv_buf *out)
{
    Kv__Wire__SagaStep steps[KV_SAGA_STEPS_MAX], *pointers[KV_SAGA_STEPS_MAX];
    assert(s->step_count <= KV_SAGA_STEPS_MAX);
    for (uint32_t i = 0; i < s->step_count; i++) {
        pointers[i] = &steps[i];
        kv__wire__saga_step__init(&steps[i]);
        steps[i].name = kv_proto_bytes(s->steps[i].name);
        steps[i].keyspace = s->steps[i].keyspace;
        steps[i].action = kv_proto_bytes(s->steps[i].action);
        steps[i].has_compensation = s->steps[i].compensation.size > 0;
        steps[i].compensation = kv_proto_bytes(s->steps[i].compensation);
    }
    Kv__Wire__Saga m = KV__WIRE__SAGA__INIT;
    m.steps = pointers;
    m.n_steps = s->step_count;
    uint8_t *room = kv_buf_reserve(out, kv__wire__saga__get_packed_size(&m) + 1);
    if (room != NULL) kv_buf_commit(out, kv__wire__saga__pack(&m, room));
}

enum kv_err kv_saga_decode(struct kv_slice bytes, struct kv_arena *arena, struct kv_saga *out)
{
    enum kv_err err = KV_OK;
    if (bytes.size > KV_SAGA_BYTES_MAX) return KV_TOO_BIG;
    const Kv__Wire__Saga *m = (const Kv__Wire__Saga *)kv_proto_unpack(&kv__wire__saga__descriptor, bytes, arena, &err);
    if (m == NULL) return err;
    if (m->n_steps == 0) return KV_MALFORMED;
    if (m->n_steps > KV_SAGA_STEPS_MAX) return KV_TOO_BIG;
    out->step_count = (uint32_t)m->n_steps;
    for (uint32_t i = 0; i < out->step_count; i++) {
        const Kv__Wire__SagaStep *step = m->steps[i];
        if (step->name.len == 0) return KV_MALFORMED;
        if (step->name.len > KV_NAME_BYTES_MAX) return KV_TOO_BIG;
        out->steps[i] = (struct kv_saga_step){.name = kv_proto_slice(step->name),
                                              .keyspace = step->keyspace,
                                              .action = kv_proto_slice(step->action),
                                              .compensation = kv_proto_slice(step->compensation)};
    }
    return KV_OK;
}

struct kv_slice kv_saga_origin(const struct kv_job *j, char out[KV_SAGA_ORIGIN_BYTES])
{
    if (j->after.size > 0) return j->after;
    return kv_slice(out, (size_t)snprintf(out, KV_SAGA_ORIGIN_BYTES, "saga/%" PRIu64 "/%" PRIu64, j->id, j->opened_ms));
}

const char *kv_saga_state_text(const struct kv_job *j)
{
    if (kv_saga_is_abandoned(j)) return "abandoned";
    if (kv_job_has_ended(j)) return j->state == KV_JOB_DONE ? "done" : "compensated";
    if (j->state == KV_JOB_PAUSED) return kv_saga_is_stuck(j) ? "stuck" : "paused";
    return j->result != 0 || j->state == KV_JOB_CANCELLING ? "compensating" : "running";
}
