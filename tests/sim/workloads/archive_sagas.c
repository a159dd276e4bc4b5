#include "tests/sim/workloads/archive_sagas.h"

#include <inttypes.h>
#include <stdio.h>

#include "client/base/text.h"
#include "client/wire/resp.h"
#include "client/wire/saga.h"
#include "server/backup/state_classes.h"
#include "storage/format/value.h"

enum { STEPS = 3, NAME_BYTES = 16, POLL_MS = 50 };

static struct kv_slice counter_name(uint32_t number, uint32_t step, char out[NAME_BYTES])
{
    return kv_slice(out, (size_t)snprintf(out, NAME_BYTES, "%c%u", "bfj"[step], number));
}

static void job_encode(struct kv_job job, const struct kv_saga *saga, struct kv_buf *out)
{
    struct kv_buf steps = {0};
    kv_saga_encode(saga, &steps);
    job.saga = kv_buf_slice(&steps);
    kv_job_encode(&job, out);
    kv_buf_free(&steps);
}

void archive_saga_encode(uint32_t keyspace, uint32_t number, struct kv_buf *out)
{
    struct kv_saga saga = {.step_count = STEPS};
    struct kv_buf actions[STEPS] = {0}, compensations[STEPS] = {0}; /* the operator may cancel it */
    char name[NAME_BYTES];
    for (uint32_t i = 0; i < STEPS; i++) {
        struct kv_slice key = counter_name(number, i, name);
        struct kv_txn_command increment = {KV_OP_INCR, &key, 1}, decrement = {KV_OP_DECR, &key, 1};
        kv_txn_encode(&(struct kv_txn_body){.commands = &increment, .command_count = 1}, &actions[i]);
        kv_txn_encode(&(struct kv_txn_body){.commands = &decrement, .command_count = 1}, &compensations[i]);
        saga.steps[i] = (struct kv_saga_step){kv_str("step"), keyspace, .action = kv_buf_slice(&actions[i]),
                                              .compensation = kv_buf_slice(&compensations[i])};
    }
    job_encode((struct kv_job){.kind = KV_JOB_SAGA}, &saga, out);
    for (uint32_t i = 0; i < STEPS; i++) {
        kv_buf_free(&actions[i]);
        kv_buf_free(&compensations[i]);
    }
}

static enum kv_err saga_resume(struct archive_link *l, struct kv_job job, const struct kv_saga *saga)
{
    struct kv_arena arena = {0};
    struct archive_call c = {.op = KV_OP_SAGARESTORE, .arg_count = 2};
    char digits[21];
    job_encode(job, saga, &c.own);
    c.args[0] = kv_str("add");
    c.args[1] = kv_buf_slice(&c.own);
    enum kv_err err;
    while ((err = archive_call_run(l, &c)) == KV_OK) {
        if (kv_job_decode(kv_buf_slice(&c.reply), &arena, &job) != KV_OK)
            err = archive_fail(l, KV_MALFORMED, "a restored saga does not parse");
        if (err != KV_OK || kv_job_has_ended(&job) || (err = archive_pause(l, POLL_MS)) != KV_OK) break;
        c.op = KV_OP_JOBSHOW;
        c.args[0] = kv_slice(digits, kv_format_i64((int64_t)job.id, digits));
        c.arg_count = 1;
    }
    archive_call_free(&c);
    kv_arena_free(&arena);
    return err;
}

static enum kv_err sagas_resume(struct archive_link *l, struct replay *r, uint32_t source, uint32_t copy)
{
    struct kv_arena arena = {0};
    uint32_t cursor = 0;
    enum kv_err err = KV_OK;
    for (const struct archive_row *row = NULL; err == KV_OK && (row = archive_rows_next(&r->catalog, &cursor, row));) {
        struct value v;
        struct kv_job job;
        struct kv_saga saga;
        if (value_read(row->key, row->value, &v) != KV_OK ||
            state_of_catalog_row(value_user_key(KV_KEY_RANGE, row->key, &v)) != STATE_JOB ||
            kv_job_decode(v.payload, &arena, &job) != KV_OK || job.kind != KV_JOB_SAGA || kv_job_has_ended(&job) ||
            kv_saga_decode(job.saga, &arena, &saga) != KV_OK || saga.steps[0].keyspace != source)
            continue;
        for (uint32_t i = 0; i < saga.step_count; i++) saga.steps[i].keyspace = copy;
        err = saga_resume(l, job, &saga);
    }
    kv_arena_free(&arena);
    return err;
}

enum kv_err archive_sagas_check(struct workload_context *x, struct archive_link *l, struct replay *r, uint32_t source,
                                uint32_t copy)
{
    struct archive_call c = {.op = KV_OP_MGET, .arg_count = STEPS};
    enum kv_err err = sagas_resume(l, r, source, copy);
    for (uint32_t number = 0; err == KV_OK && number < ARCHIVE_SAGAS_MAX; number++) {
        char names[STEPS][NAME_BYTES], runs[STEPS + 1] = "";
        struct resp_value v;
        for (uint32_t i = 0; i < STEPS; i++) c.args[i] = counter_name(number, i, names[i]);
        if ((err = archive_call_run(l, &c)) != KV_OK) break;
        struct kv_slice rest = kv_buf_slice(&c.reply);
        (void)resp_next(&rest, SIZE_MAX, &v);
        for (uint32_t i = 0; i < STEPS && resp_next(&rest, SIZE_MAX, &v) == KV_OK; i++)
            runs[i] = (char)(v.type == RESP_BULK && v.text.size > 0 ? v.text.data[0] : '0');
        if (strcmp(runs, "000") != 0 && strcmp(runs, "111") != 0)
            workload_fail(x, "restored to %" PRIu64 ", saga %u has run its steps %s times", r->moment_ms, number, runs);
        x->checked++;
    }
    archive_call_free(&c);
    return err;
}
