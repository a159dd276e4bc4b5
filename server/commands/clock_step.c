#include "server/commands/clock_step.h"

#include "client/base/text.h"
#include "storage/store/store.h"

static void replace_records(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    exec_emit(x, &(struct store_op){.kind = STORE_DELETE_RANGE, .row.class = STORE_DEDUP, .range = {a[0], a[1]}});
    for (uint32_t i = 2; i + 3 <= n; i += 3) {
        struct store_row row = {.class = STORE_DEDUP, .key = a[i], .sub = a[i + 1], .value = a[i + 2]};
        exec_emit(x, &(struct store_op){.kind = STORE_PUT, .row = row});
    }
    exec_seal(x);
}

enum kv_err clock_step_run(struct exec *x, const struct command *c, uint64_t *clock_ms)
{
    uint64_t ms;
    x->op_count = 0;
    x->failed = KV_OK;
    if (c->arg_count < 2) return KV_OK;
    if (kv_slice_eq(c->args[0], kv_str(CLOCK_STEP_KEYS))) {
        x->clock_ms += STORE_PLACEHOLDER_MS; /* placeholders go too: scans know them only by their past deadline */
        return exec_run(x, KV_OP_KVEXPIRE, c->args + 1, c->arg_count - 1);
    }
    if (kv_slice_eq(c->args[0], kv_str(CLOCK_STEP_FIELDS)))
        return exec_run(x, KV_OP_KVEXPIRE, c->args + 1, c->arg_count - 1);
    if (kv_slice_eq(c->args[0], kv_str(CLOCK_STEP_RECORDS)) && c->arg_count >= 3)
        replace_records(x, c->args + 1, c->arg_count - 1);
    else if (kv_slice_eq(c->args[0], kv_str(CLOCK_STEP_SET)) && kv_parse_u64(c->args[1], &ms)) *clock_ms = ms;
    return x->failed;
}
