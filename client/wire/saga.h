#ifndef KV_WIRE_SAGA_H
#define KV_WIRE_SAGA_H
#include "client/wire/job.h"
#include "client/wire/txn.h"

/* A saga (docs/guide/sagas.md) is a job of the kind KV_JOB_SAGA. JOBOPEN takes its steps in kv_job.saga, and only
 * JOBSHOW returns them. The other fields of the job mean:
 *
 *   name, key     its name; the caller's idempotency key, if any
 *   done, total   steps that are done and not compensated; all steps
 *   result        0 while it goes forward; then the number, from 1, of the step that failed
 *   reason        why that step failed
 *   after         of a saga that was restored: its kv_saga_origin()
 *   error, note   why the next compensation failed, or what the saga waits for */
enum {
    KV_SAGA_STEPS_MAX = 100,
    KV_SAGA_BYTES_MAX = 64 << 10, /* encoded */
    KV_SAGAS_OPEN_MAX = 96        /* counting all open jobs; the rest of the board stays free for placement */
};

struct kv_saga_step {
    struct kv_slice name; /* up to KV_NAME_BYTES_MAX */
    uint32_t keyspace;
    struct kv_slice action, compensation; /* by kv_txn_encode(); an empty compensation undoes nothing */
};

struct kv_saga {
    struct kv_saga_step steps[KV_SAGA_STEPS_MAX];
    uint32_t step_count;
};

void kv_saga_encode(const struct kv_saga *s, struct kv_buf *out);
/* Slices point into the arena. KV_MALFORMED, also without steps; KV_TOO_BIG: over a limit. */
enum kv_err kv_saga_decode(struct kv_slice bytes, struct kv_arena *arena, struct kv_saga *out);

/* How the idempotency keys of its transactions begin. They stay the same when a restore gives it another id. */
enum { KV_SAGA_ORIGIN_BYTES = 48 };
struct kv_slice kv_saga_origin(const struct kv_job *j, char out[KV_SAGA_ORIGIN_BYTES]);

static inline bool kv_saga_is_stuck(const struct kv_job *j)
{
    return j->state == KV_JOB_PAUSED && j->error != KV_OK;
}
/* It was cancelled while stuck: its first j->done steps stay done. */
static inline bool kv_saga_is_abandoned(const struct kv_job *j)
{
    return j->state == KV_JOB_CANCELLED && j->result != 0 && j->done > 0;
}
/* "running", "paused", "done", "compensating", "stuck", "compensated" or "abandoned" */
const char *kv_saga_state_text(const struct kv_job *j);
#endif
